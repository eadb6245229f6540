//! Text tables: columns as wide as their widest cell, two spaces apart, no trailing blanks.

use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use crate::terminal::printable::printable;

/// How the cells of a column are aligned.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Align {
    Left,
    Right,
}

/// A table that grows row by row and is rendered at the end.
pub(crate) struct Table {
    columns: Vec<Align>,
    rows: Vec<Vec<String>>,
}

impl Table {
    /// `header` names the columns; a name that starts with `>` makes its column right-aligned.
    pub(crate) fn new(header: &[&str]) -> Self {
        let columns = header.iter().map(|name| align_of(name)).collect();
        let names = header
            .iter()
            .map(|name| name.trim_start_matches('>').to_owned())
            .collect();
        Self {
            columns,
            rows: vec![names],
        }
    }

    pub(crate) fn row<const N: usize>(&mut self, cells: [String; N]) {
        assert_eq!(N, self.columns.len(), "a row has one cell for each column");
        self.rows
            .push(cells.map(|cell| printable(&cell).into_owned()).into());
    }

    pub(crate) fn render(&self) -> String {
        let widths = self.widths();
        self.rows
            .iter()
            .map(|row| self.render_row(row, &widths) + "\n")
            .collect()
    }

    /// Renders the table with its lines cut at `width` columns of a terminal, for tables whose first columns
    /// matter most.
    pub(crate) fn render_within(&self, width: usize) -> String {
        let rendered = self.render();
        rendered
            .lines()
            .map(|line| cut(line, width) + "\n")
            .collect()
    }

    /// Leaves out these columns, one after the other, until the table fits into `width` characters.
    pub(crate) fn narrow(&mut self, width: usize, dispensable: &[&str]) {
        for name in dispensable {
            let column = self.rows[0].iter().position(|header| header == name);
            if let Some(column) = column
                && self.width() > width
            {
                self.columns.remove(column);
                for row in &mut self.rows {
                    row.remove(column);
                }
            }
        }
    }

    /// Renders the table. If it is wider than `width`, each row becomes a paragraph with a line for each cell.
    pub(crate) fn render_or_list(&self, width: usize) -> String {
        if self.width() <= width {
            return self.render();
        }

        let header = &self.rows[0];
        let name_width = header.iter().map(String::len).max().unwrap_or(0);
        let paragraph = |row: &Vec<String>| -> String {
            let line = |(name, cell)| format!("{name:name_width$}  {cell}\n");
            header.iter().zip(row).map(line).collect()
        };
        Vec::from_iter(self.rows[1..].iter().map(paragraph)).join("\n")
    }

    fn width(&self) -> usize {
        let widths = self.widths().into_iter().map(|width| width + 2);
        widths.sum::<usize>().saturating_sub(2)
    }

    fn widths(&self) -> Vec<usize> {
        (0..self.columns.len())
            .map(|column| {
                self.rows
                    .iter()
                    .map(|row| row[column].width())
                    .max()
                    .unwrap_or(0)
            })
            .collect()
    }

    fn render_row(&self, row: &[String], widths: &[usize]) -> String {
        let cells = row
            .iter()
            .zip(widths)
            .zip(&self.columns)
            .map(|((cell, &width), align)| {
                // `format!` cannot pad this, since it panics at a width above 65,535.
                let padding = " ".repeat(width - cell.width());
                match align {
                    Align::Left => format!("{cell}{padding}"),
                    Align::Right => format!("{padding}{cell}"),
                }
            });
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    }
}

/// Shortens a line to `width` columns, the last of which then shows that it was cut.
fn cut(line: &str, width: usize) -> String {
    if line.width() <= width {
        return line.to_owned();
    }

    let mut used = 0;
    let fitting = line.chars().take_while(|character| {
        used += character.width().unwrap_or(0);
        used < width
    });
    fitting.chain(['…']).collect()
}

fn align_of(name: &str) -> Align {
    if name.starts_with('>') {
        Align::Right
    } else {
        Align::Left
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let mut table = Table::new(&["TOPIC", ">PARTITIONS", "STATE"]);
        table.row(["a".into(), "1".into(), "ok".into()]);
        table.row(["größer".into(), "12".into(), String::new()]);
        table.row(["a\n\u{1b}[1m".into(), "1".into(), String::new()]);
        let expected = "TOPIC       PARTITIONS  STATE\n\
                        a                    1  ok\n\
                        größer              12\n\
                        a\\n\\x1b[1m           1\n";
        assert_eq!(table.render(), expected);
    }

    #[test]
    fn wide_and_combining_characters_keep_the_columns_aligned() {
        let mut table = Table::new(&["USER", "RATE"]);
        table.row(["山田太郎".into(), "1".into()]);
        table.row(["e\u{301}".into(), "2".into()]);
        assert_eq!(
            table.render(),
            "USER      RATE\n山田太郎  1\ne\u{301}         2\n"
        );
        assert_eq!(table.render_within(6), "USER …\n山田…\ne\u{301}    …\n");
    }

    #[test]
    fn long_lines_are_cut_where_asked() {
        let mut table = Table::new(&["A", "B"]);
        table.row(["größer".into(), "1234".into()]);
        assert_eq!(table.render_within(12), "A       B\ngrößer  1234\n");
        assert_eq!(table.render_within(11), "A       B\ngrößer  12…\n");
    }

    #[test]
    fn a_narrow_terminal_gets_fewer_columns_or_a_list() {
        let mut table = Table::new(&["A", "LONG", "C"]);
        table.row(["1".into(), "2".into(), "3".into()]);
        assert_eq!(table.render_or_list(10), table.render());
        assert_eq!(table.render_or_list(9), "A     1\nLONG  2\nC     3\n");
        table.narrow(9, &["LONG", "C"]);
        assert_eq!(table.render(), "A  C\n1  3\n");
    }

    #[test]
    fn a_table_without_rows_is_its_header() {
        assert_eq!(Table::new(&["A", "B"]).render(), "A  B\n");
    }

    #[test]
    fn a_huge_cell_is_rendered() {
        let cell = "x".repeat(70_000);
        let mut table = Table::new(&["A"]);
        table.row([cell.clone()]);
        assert_eq!(table.render(), format!("A\n{cell}\n"));
    }
}
