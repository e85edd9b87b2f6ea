//! Aligns the columns of tables.

/// Turns tabs into aligned columns. As in Go's text/tabwriter, a column ends at the first line that
/// lacks it.
pub fn align(text: &str, gap: usize) -> String {
    let rows: Vec<Vec<&str>> = text.lines().map(|line| line.split('\t').collect()).collect();
    let mut out = String::with_capacity(text.len() * 2);
    let mut start = 0;
    while start < rows.len() {
        let n_columns = rows[start].len();
        let end = rows[start..]
            .iter()
            .position(|r| r.len() != n_columns)
            .map_or(rows.len(), |n| start + n);
        let widths: Vec<usize> = (0..n_columns)
            .map(|c| rows[start..end].iter().map(|r| r[c].chars().count()).max().unwrap_or(0) + gap)
            .collect();
        for row in &rows[start..end] {
            for (cell, width) in row.iter().zip(&widths).take(n_columns - 1) {
                out.push_str(&format!("{cell:<width$}"));
            }
            out.push_str(row[n_columns - 1]);
            out.push('\n');
        }
        start = end;
    }
    out
}
