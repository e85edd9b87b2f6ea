//! The `workspaces` scenario: a random tree of workspaces.

use std::time::Instant;

use fp_base::ClusterPath;

use super::options::TreeShape;
use super::runner::Runner;

/// The number of workspaces between two progress lines.
const PROGRESS_STEP: usize = 25;

/// Runs the scenario and returns the path of the organization workspace.
pub fn run(runner: &mut Runner<'_>, shape: TreeShape) -> anyhow::Result<ClusterPath> {
    let TreeShape { depth, count, seed } = shape;
    let org = runner.start("workspaces", 2)?;
    let title = format!("Creating {count} workspaces (max depth {depth}, seed {seed})");
    runner.step(&title, |runner| create_tree(runner, &org, shape))?;
    let summary = format!(
        "
        +-- {count} child workspaces in a random tree (max depth {depth}, seed {seed})

  Org path: {org}

  Explore:
    kubectl ws :{org}
    kubectl get workspaces"
    );
    runner.finish(&summary, "--scenario workspaces --cleanup")?;
    Ok(org)
}

fn create_tree(runner: &mut Runner<'_>, org: &ClusterPath, shape: TreeShape) -> anyhow::Result<()> {
    let count = shape.count;
    if count == 0 {
        writeln!(runner.out, "  No child workspaces to create (count=0)")?;
    }
    let started = Instant::now();
    let mut paths = vec![org.clone()];
    let mut deepest = 0;
    for Node { number, parent, depth } in plan(shape) {
        let name = format!("{}-ws-{number}", runner.prefix);
        runner.create_workspace(&paths[parent], &name)?;
        paths.push(paths[parent].join(&name)?);
        deepest = depth.max(deepest);
        if number.is_multiple_of(PROGRESS_STEP) || number == count {
            let rate = number as f64 / started.elapsed().as_secs_f64();
            writeln!(
                runner.out,
                "  Progress: {number}/{count} workspaces created ({rate:.1} ws/s, depth so far: {deepest})"
            )?;
        }
    }
    Ok(())
}

/// A workspace to create. The organization workspace has the number 0.
#[derive(Debug, PartialEq, Eq)]
struct Node {
    number: usize,
    parent: usize,
    depth: usize,
}

/// Picks a random parent for each workspace from the earlier ones that can still have children.
fn plan(shape: TreeShape) -> impl Iterator<Item = Node> {
    let mut random = fastrand::Rng::with_seed(shape.seed.cast_unsigned());
    let mut candidates = vec![(0, 1)];
    (1..=shape.count).map(move |number| {
        let (parent, depth) = candidates[random.usize(..candidates.len())];
        if depth < shape.depth {
            candidates.push((number, depth + 1));
        }
        Node { number, parent, depth }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tree_follows_seed_and_depth() {
        let tree = |depth, seed| plan(TreeShape { depth, count: 50, seed }).collect::<Vec<_>>();
        assert_eq!(tree(3, 1), tree(3, 1));
        assert_ne!(tree(3, 1), tree(3, 2));
        assert_eq!(tree(3, 1).iter().map(|node| node.depth).max(), Some(3));
        assert!(tree(3, 1).iter().all(|node| node.parent < node.number));
        assert!(tree(1, 1).iter().all(|node| node.parent == 0));
    }
}
