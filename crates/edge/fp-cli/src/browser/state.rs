//! The state of the workspace browser, and how each key changes it.

use fp_base::ClusterPath;

#[derive(Clone, Copy)]
pub enum Key {
    Up,
    Down,
    Expand,
    Collapse,
    Toggle,
    Enter,
    Quit,
}

/// The way in which the user left the browser.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    Enter(ClusterPath),
    Quit,
}

/// A workspace in the tree.
#[derive(Clone)]
pub struct Row {
    pub path: ClusterPath,
    pub label: String,
    /// The path, type and logical cluster, for the header.
    pub summary: String,
    /// `None` until the cursor first reaches the row.
    pub content: Option<Content>,
}

#[derive(Clone, Default)]
pub struct Content {
    pub children: Vec<Row>,
    /// The lines of the details pane.
    pub details: Vec<String>,
}

/// The expanded part of the tree in display order, and the index of the selected row.
pub struct Browser {
    pub rows: Vec<Row>,
    pub cursor: usize,
}

impl Browser {
    pub fn new(top: Row) -> Self {
        Self { rows: vec![top], cursor: 0 }
    }

    pub fn selected(&self) -> &Row {
        &self.rows[self.cursor]
    }

    /// Returns the selected workspace if the caller has yet to fetch its content.
    pub fn needs_content(&self) -> Option<&ClusterPath> {
        self.selected().content.is_none().then_some(&self.selected().path)
    }

    pub fn set_content(&mut self, content: Content) {
        self.rows[self.cursor].content = Some(content);
    }

    /// Returns the number of levels between the top row and the row at `index`.
    pub fn depth(&self, index: usize) -> usize {
        self.rows[index].path.segments().count() - self.rows[0].path.segments().count()
    }

    pub fn is_expanded(&self, index: usize) -> bool {
        self.descendants(index).next().is_some()
    }

    /// Applies a key. Returns an outcome if the key closes the browser.
    pub fn press(&mut self, key: Key) -> Option<Outcome> {
        let next = self.cursor + 1;
        match (key, self.is_expanded(self.cursor)) {
            (Key::Up, _) => self.cursor = self.cursor.saturating_sub(1),
            (Key::Down, _) => self.cursor = next.min(self.rows.len() - 1),
            (Key::Expand | Key::Toggle, false) => {
                let children = self.selected().content.as_ref()?.children.clone();
                self.rows.splice(next..next, children);
            }
            (Key::Collapse | Key::Toggle, true) => {
                self.rows.drain(next..next + self.descendants(self.cursor).count());
            }
            (Key::Expand, true) | (Key::Collapse, false) => {}
            (Key::Enter, _) => return Some(Outcome::Enter(self.selected().path.clone())),
            (Key::Quit, _) => return Some(Outcome::Quit),
        }
        None
    }

    fn descendants(&self, index: usize) -> impl Iterator<Item = usize> {
        (index + 1..self.rows.len()).take_while(move |&other| self.depth(other) > self.depth(index))
    }
}
