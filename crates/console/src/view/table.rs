//! Tables and their pages. On a phone each row becomes a card, so every cell carries its column's label.

use maud::{Html, html};

use super::empty;
use crate::limits::PAGE_ROWS;
use crate::text::count;
use crate::visit::Visit;

/// Renders each value as a cell.
macro_rules! cells {
    ($($cell:expr),+ $(,)?) => { [$(maud::ToHtml::to_html(&$cell)),+] };
}
pub(crate) use cells;

#[derive(Clone, Copy)]
pub(crate) enum Column {
    /// Names and other long texts, which may wrap anywhere.
    Long(&'static str),
    Short(&'static str),
    Number(&'static str),
    /// Buttons.
    Action,
}

/// The rows of a list that one page shows.
pub(crate) struct PageOfRows<'a, T> {
    pub(crate) items: &'a [T],
    visit: &'a Visit,
    field: &'static str,
    number: usize,
    total: usize,
}

impl Column {
    pub(super) fn class_and_label(self) -> (&'static str, &'static str) {
        match self {
            Self::Long(label) => ("long", label),
            Self::Short(label) => ("short", label),
            Self::Number(label) => ("number", label),
            Self::Action => ("action", "Actions"),
        }
    }
}

pub(crate) fn table<const N: usize>(
    columns: [Column; N],
    rows: impl IntoIterator<Item = [Html; N]>,
) -> Html {
    let heads = html! {
        @for (class, label) in columns.iter().map(|column| column.class_and_label()) { th.(class) scope="col" { (label) } }
    };
    frame(
        heads,
        html! { @for cells in rows { (row(&columns, &cells)) } },
        N > 2,
    )
}

pub(super) fn frame(heads: Html, rows: Html, has_cards: bool) -> Html {
    html! { div.card.scrolls { table.cards[has_cards] { thead { tr { (heads) } } tbody { (rows) } } } }
}

pub(crate) fn row(columns: &[Column], cells: &[Html]) -> Html {
    let cells = columns
        .iter()
        .map(|column| column.class_and_label())
        .zip(cells);
    html! { tr { @for ((class, label), cell) in cells { td.(class) data-label=(label) { (cell) } } } }
}

impl<'a, T> PageOfRows<'a, T> {
    pub(crate) fn new(visit: &'a Visit, all: &'a [T]) -> Self {
        Self::by("page", visit, all)
    }

    /// Takes the page's number from another field, for the second list of a page.
    pub(crate) fn by(field: &'static str, visit: &'a Visit, all: &'a [T]) -> Self {
        let number = visit
            .fields
            .get(field)
            .parse()
            .unwrap_or(1)
            .min(all.len().div_ceil(PAGE_ROWS))
            .max(1);
        Self {
            items: all.chunks(PAGE_ROWS).nth(number - 1).unwrap_or_default(),
            visit,
            field,
            number,
            total: all.len(),
        }
    }

    /// Renders the table with links to other pages, or `nothing` for an empty list.
    pub(crate) fn table<const N: usize>(
        &self,
        columns: [Column; N],
        nothing: Html,
        cells: impl FnMut(&'a T) -> [Html; N],
    ) -> Html {
        self.around(nothing, || table(columns, self.items.iter().map(cells)))
    }

    pub(super) fn around(&self, nothing: Html, table: impl FnOnce() -> Html) -> Html {
        match self.total {
            0 if self.visit.fields.has("q") => empty(
                "Nothing matches the filter",
                html! { a href=(self.visit.link(&[("q", "")])) { "Show all" } },
            ),
            0 => nothing,
            _ => html! { (table()) (self.links()) },
        }
    }

    fn links(&self) -> Html {
        let before = (self.number - 1) * PAGE_ROWS;
        let link = |number: usize| self.visit.link(&[(self.field, &number.to_string())]);
        html! {
            @if self.total > PAGE_ROWS {
                nav.pager aria-label="Pages" {
                    span {
                        (count(before + 1)) "–" (count(before + self.items.len())) " of " (count(self.total))
                    }
                    @if before > 0 { a.button rel="prev" href=(link(self.number - 1)) { "Previous" } }
                    @if before + PAGE_ROWS < self.total {
                        a.button rel="next" href=(link(self.number + 1)) { "Next" }
                    }
                }
            }
        }
    }
}
