//! Checks the invariants of kine's table, row by row.

use std::fmt;

use crate::record::{COMPACT_KEY, is_key};

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inconsistency {
    /// The id of the affected row, or `None` if the problem concerns the whole table.
    pub id: Option<i64>,
    pub key: String,
    pub message: String,
}

impl fmt::Display for Inconsistency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.id {
            Some(id) => write!(f, "row {id} ({}): {}", self.key, self.message),
            None => f.write_str(&self.message),
        }
    }
}

/// A table row without its values. NULL numbers are read as zero.
#[derive(Clone, Debug, Default)]
pub(crate) struct RawRow {
    pub(crate) id: i64,
    pub(crate) name: Option<String>,
    pub(crate) created: i64,
    pub(crate) deleted: i64,
    pub(crate) create_revision: i64,
    pub(crate) previous: i64,
    pub(crate) lease: i64,
}

/// Checks rows, which must be added in order of name and then id.
pub(crate) struct Checker {
    head: i64,
    compacted: i64,
    before: RawRow,
    n_compact_rows: u64,
    pub(crate) n_rows: u64,
    pub(crate) n_live: u64,
    pub(crate) problems: Vec<Inconsistency>,
}

impl Checker {
    pub(crate) fn new(head: i64, compacted: i64) -> Self {
        let before = RawRow::default();
        let (n_rows, n_live, n_compact_rows) = (0, 0, 0);
        Self { head, compacted, before, n_compact_rows, n_rows, n_live, problems: Vec::new() }
    }

    pub(crate) fn add_row(&mut self, row: RawRow) {
        self.n_rows += 1;
        let same = row.name.is_some() && row.name == self.before.name;
        if !same {
            self.count_live();
        }
        let before = same.then_some(&self.before);
        let key = row.name.clone().unwrap_or_default();
        let mut messages = Vec::new();
        if row.id < 1 || row.id > self.head {
            messages.push(format!("its id is beyond the head {}", self.head));
        }
        if row.name.is_none() {
            messages.push("it has no name".to_owned());
        } else if key == COMPACT_KEY {
            self.n_compact_rows += 1;
        } else if is_key(&key) {
            let (compacted, head) = (self.compacted, self.head);
            check_flags(&row, &mut messages);
            check_chain(&row, before, compacted, &mut messages);
            check_lifecycle(&row, before, head, &mut messages);
        }
        let id = Some(row.id);
        self.problems.extend(messages.into_iter().map(|message| Inconsistency {
            id,
            key: key.clone(),
            message,
        }));
        self.before = row;
    }

    /// Runs the table-wide checks. Call this after the last row.
    pub(crate) fn finish(&mut self) {
        self.count_live();
        let mut report =
            |message| self.problems.push(Inconsistency { id: None, key: String::new(), message });
        if self.n_compact_rows != 1 {
            report(format!("there are {} compact rows instead of one", self.n_compact_rows));
        }
        if self.compacted > self.head {
            let (compacted, head) = (self.compacted, self.head);
            report(format!("the compact revision {compacted} is beyond the head {head}"));
        }
    }

    fn count_live(&mut self) {
        let newest = &self.before;
        let live = newest.deleted == 0 && newest.name.as_deref().is_some_and(is_key);
        self.n_live += u64::from(live);
    }
}

fn check_flags(row: &RawRow, messages: &mut Vec<String>) {
    let RawRow { created, deleted, lease, .. } = row;
    if !matches!((created, deleted), (0, 0) | (0, 1) | (1, 0)) {
        messages.push(format!("created is {created} and deleted is {deleted}"));
    }
    if *lease < 0 {
        messages.push(format!("its lease is {lease}"));
    }
}

/// Checks that `prev_revision` is the id of the key's previous row, unless that was compacted.
fn check_chain(row: &RawRow, before: Option<&RawRow>, compacted: i64, messages: &mut Vec<String>) {
    let previous = row.previous;
    match before {
        _ if previous < 0 || previous >= row.id => {
            messages.push(format!("its prev_revision {previous} is not less than its id"));
        }
        Some(before) if previous != before.id => {
            messages.push(format!(
                "its prev_revision is {previous}, the row before it is {}",
                before.id
            ));
        }
        None if previous > compacted => {
            let message = "is missing, and the compact revision is";
            messages.push(format!("the row before it, {previous}, {message} {compacted}"));
        }
        _ => {}
    }
}

/// Checks that creates, updates and deletes occur in a valid order.
fn check_lifecycle(row: &RawRow, before: Option<&RawRow>, head: i64, messages: &mut Vec<String>) {
    let was_live = before.map(|before| before.deleted == 0);
    match (row.created != 0, was_live, before) {
        (true, Some(true), Some(before)) => {
            messages.push(format!("it creates a key that already exists in row {}", before.id));
        }
        (false, Some(false), Some(before)) => {
            messages.push(format!("it changes a key that was deleted in row {}", before.id));
        }
        _ => {}
    }
    let updates = row.created == 0 && row.deleted == 0;
    if updates && (row.create_revision < 1 || row.create_revision >= row.id.min(head + 1)) {
        messages.push(format!("its create_revision is {}", row.create_revision));
    }
    if let Some(before) = before.filter(|before| updates && before.deleted == 0) {
        let expected = if before.created != 0 { before.id } else { before.create_revision };
        if expected != row.create_revision {
            let found = row.create_revision;
            messages.push(format!(
                "its create_revision is {found}, but the previous row has {expected}"
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    /// Checks rows given one per line as `id name created deleted create_revision prev_revision`.
    fn check(head: i64, compacted: i64, rows: &str, want: Expect) {
        let mut checker = Checker::new(head, compacted);
        checker.add_row(RawRow { id: 1, name: Some(COMPACT_KEY.into()), ..RawRow::default() });
        for line in rows.lines() {
            let fields: Vec<_> = line.split(' ').collect();
            let number = |i: usize| fields[i].parse().expect("a number");
            checker.add_row(RawRow {
                id: number(0),
                name: Some(fields[1].to_owned()),
                created: number(2),
                deleted: number(3),
                create_revision: number(4),
                previous: number(5),
                lease: 0,
            });
        }
        checker.finish();
        let problems: String =
            checker.problems.iter().map(|problem| format!("{problem}\n")).collect();
        want.assert_eq(&format!("{problems}{} live", checker.n_live));
    }

    #[test]
    fn accepts_valid_rows() {
        let rows = "2 a 1 0 0 0\n3 a 0 0 2 2\n4 a 0 1 0 3\n5 a 1 0 0 4\n7 b 0 0 2 4\n8 c 0 1 2 3\n9 gap-9 0 1 0 0";
        check(9, 4, rows, expect!["2 live"]);
    }

    #[test]
    fn reports_invalid_rows() {
        check(
            5,
            6,
            "9 a 1 0 0 0\n10 a 1 1 0 10",
            expect![[r#"
                row 9 (a): its id is beyond the head 5
                row 10 (a): its id is beyond the head 5
                row 10 (a): created is 1 and deleted is 1
                row 10 (a): its prev_revision 10 is not less than its id
                row 10 (a): it creates a key that already exists in row 9
                the compact revision 6 is beyond the head 5
                0 live"#]],
        );
        check(
            20,
            1,
            "2 a 1 0 0 0\n3 a 0 0 1 0\n4 a 0 1 2 3\n5 a 0 0 2 4\n6 b 0 0 0 4",
            expect![[r#"
                row 3 (a): its prev_revision is 0, the row before it is 2
                row 3 (a): its create_revision is 1, but the previous row has 2
                row 5 (a): it changes a key that was deleted in row 4
                row 6 (b): the row before it, 4, is missing, and the compact revision is 1
                row 6 (b): its create_revision is 0
                2 live"#]],
        );
        let mut checker = Checker::new(1, 0);
        checker.add_row(RawRow { id: 1, ..RawRow::default() });
        checker.finish();
        let problems: Vec<_> = checker.problems.iter().map(Inconsistency::to_string).collect();
        expect![[r#"
            row 1 (): it has no name
            there are 0 compact rows instead of one"#]]
        .assert_eq(&problems.join("\n"));
    }
}
