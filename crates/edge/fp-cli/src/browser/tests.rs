//! Tests for the keys and the layout of the workspace browser.

use expect_test::expect;
use fp_base::ClusterPath;

use super::state::Key::{self, Collapse, Down, Enter, Expand, Quit, Toggle, Up};
use super::state::{Browser, Content, Outcome, Row};
use super::view::render;

fn row(text: &str) -> Row {
    let path = ClusterPath::parse(text).expect("a path");
    Row { path, label: text.to_owned(), summary: text.to_owned(), content: None }
}

/// Presses keys in a tree in which every workspace has the children `a` and `b`.
fn after(keys: &[Key]) -> Browser {
    let mut browser = Browser::new(row("root"));
    for key in keys {
        if let Some(path) = browser.needs_content() {
            let children = ["a", "b"].map(|name| row(&format!("{path}:{name}"))).into();
            browser.set_content(Content { children, details: vec!["\x1bdetail".to_owned(); 9] });
        }
        assert_eq!(browser.press(*key), None);
    }
    browser
}

#[test]
fn keys_move_expand_and_collapse() {
    for (keys, rows, selected) in [
        (&[Up, Down, Collapse][..], 1, "root"),
        (&[Expand, Expand, Down, Down, Down], 3, "root:b"),
        (&[Toggle, Down, Toggle, Down], 5, "root:a:a"),
        (&[Expand, Down, Expand, Collapse, Down], 3, "root:b"),
        (&[Expand, Down, Expand, Up, Toggle], 1, "root"),
    ] {
        let mut browser = after(keys);
        assert_eq!(browser.rows.len(), rows);
        assert_eq!(browser.press(Enter), Some(Outcome::Enter(row(selected).path)));
        assert_eq!(browser.press(Quit), Some(Outcome::Quit));
    }
}

#[test]
fn scrolls_and_clips_to_the_terminal() {
    let browser = after(&[Expand, Down, Expand, Down, Down, Expand]);
    expect![[r#"
        kcp Workspaces  root:a:b
              ▶ root:a:a
        →     ▼ root:a:b
                ▶ root:a:b:a
        ─ 4/7 ────────────────────────
        detail
        detail
          ...
        ↑/↓: navigate  →/←/Space: expa"#]]
    .assert_eq(&render(&browser, 30, 9).join("\n"));
    for size in 0..20 {
        let lines = render(&browser, size, size);
        assert_eq!(lines.len(), size);
        assert!(lines.iter().all(|line| line.chars().count() <= size));
    }
}
