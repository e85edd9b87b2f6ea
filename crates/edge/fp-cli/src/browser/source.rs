//! Fetches the workspaces and APIs that the browser shows.

use fp_base::ClusterPath;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::state::{Browser, Content, Key, Row};
use crate::binding::{API_BINDINGS, API_EXPORTS, Binding, Export, ExportReference};
use crate::client::{Client, Error, Resource};
use crate::path;
use crate::session::{List, Metadata, WORKSPACES, Workspace};
use crate::tree::{self, Style};

const ENDPOINT_SLICES: Resource = Resource("apis.kcp.io", "v1alpha1", "apiexportendpointslices");

pub struct Source<'a> {
    pub client: &'a Client,
    pub style: Style,
}

impl Source<'_> {
    /// Returns a browser with the cursor on `current`. The tree starts at the highest ancestor from
    /// which the user can list the way down.
    pub fn open(&self, current: &ClusterPath) -> Result<Browser, Error> {
        let mut top = current.clone();
        let mut way_down = Vec::new();
        while let Some((parent, _)) = path::split(&top) {
            match self.list::<IgnoredAny>(&parent, WORKSPACES) {
                Ok(_) => way_down.insert(0, std::mem::replace(&mut top, parent)),
                Err(error) if error.is_forbidden() => break,
                Err(error) => return Err(error),
            }
        }
        let mut browser = Browser::new(self.row(top, None));
        let mut way_down = way_down.into_iter();
        loop {
            if let Some(path) = browser.needs_content() {
                browser.set_content(self.content(path));
            }
            browser.press(Key::Expand);
            match way_down.next().and_then(|path| browser.rows.iter().position(|r| r.path == path))
            {
                Some(index) => browser.cursor = index,
                None => return Ok(browser),
            }
        }
    }

    /// Fetches the children and APIs of a workspace. Errors become part of the details.
    pub fn content(&self, path: &ClusterPath) -> Content {
        let mut details = Vec::new();
        let workspaces = self.list::<Workspace>(path, WORKSPACES).unwrap_or_else(|error| {
            details.push(format!("Workspaces: {error}"));
            Vec::new()
        });
        let children = workspaces
            .iter()
            .filter(|w| w.metadata.deletion_timestamp.is_none())
            .filter_map(|w| Some(self.row(path.join(&w.metadata.name).ok()?, Some(w))))
            .collect();
        details.extend(section("APIExports", self.list(path, API_EXPORTS), export_lines));
        let slices = self.list(path, ENDPOINT_SLICES);
        details.extend(section("APIExportEndpointSlices", slices, slice_lines));
        details.extend(section("APIBindings", self.list(path, API_BINDINGS), binding_lines));
        Content { children, details }
    }

    fn row(&self, path: ClusterPath, workspace: Option<&Workspace>) -> Row {
        let name =
            workspace.filter(|_| !self.style.full).map_or(path.as_str(), |w| &w.metadata.name);
        let summary = match workspace {
            Some(w) => format!("{path} | {} | cluster:{}", w.type_name(), w.spec.cluster),
            None => path.to_string(),
        };
        // Another server provides the content of a mount, so show it as a leaf.
        if workspace.is_some_and(|w| w.spec.mount.is_some()) {
            let label = format!("{name} [m]");
            return Row { path, label, summary, content: Some(Content::default()) };
        }
        let phase = workspace.map_or("", |w| &w.status.phase);
        let label = tree::label(self.client, &path, name, phase, self.style);
        Row { path, label, summary, content: None }
    }

    fn list<T: DeserializeOwned>(
        &self,
        path: &ClusterPath,
        resource: Resource,
    ) -> Result<Vec<T>, Error> {
        match self.client.get::<List<T>>(path, resource, "") {
            Err(error) if error.is_not_found() => Ok(Vec::new()),
            result => result.map(|list| list.items),
        }
    }
}

#[derive(Deserialize)]
struct EndpointSlice {
    metadata: Metadata,
    #[serde(default)]
    spec: ExportReference,
    #[serde(default)]
    status: serde_json::Value,
}

fn section<T>(
    title: &str,
    items: Result<Vec<T>, Error>,
    lines: fn(&T) -> Vec<String>,
) -> Vec<String> {
    match items {
        Ok(items) if items.is_empty() => Vec::new(),
        Ok(items) => {
            let heading = format!("{title} ({}):", items.len());
            [heading].into_iter().chain(items.iter().flat_map(lines)).collect()
        }
        Err(error) => vec![format!("{title}: {error}")],
    }
}

fn export_lines(export: &Export) -> Vec<String> {
    vec![format!("  • {}", export.metadata.name)]
}

fn slice_lines(slice: &EndpointSlice) -> Vec<String> {
    let export = slice.spec.export.qualified_name();
    let count = slice.status["endpoints"].as_array().map_or(0, Vec::len);
    vec![format!("  • {} → {export} ({count} endpoints)", slice.metadata.name)]
}

fn binding_lines(binding: &Binding) -> Vec<String> {
    let export = binding.spec.reference.export.qualified_name();
    let mut lines = vec![format!("  • {} → {export}", binding.metadata.name)];
    lines.extend(binding.status.bound_resources.iter().map(|r| format!("    └─ {}", r.name())));
    lines
}
