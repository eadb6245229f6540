//! Tables that sort by their heads, and show one page of their rows.
//!
//! The field `sort` names a column. Names ascend and numbers descend, and a `-` in front turns that round.
//! Rows without a value come last either way, and equal rows keep the order in which they were given.

use std::cmp::Ordering;

use maud::{Html, ToHtml, html};

use super::table::{Column, PageOfRows, frame};
use crate::visit::Visit;

/// A phone has room for this many columns. A table with more turns each row into a card.
const PHONE_COLUMNS_MAX: usize = 3;

type Of<'a, T, V> = Box<dyn Fn(&'a T) -> V + 'a>;

/// The value by which a row is sorted.
#[derive(PartialEq, PartialOrd)]
pub(crate) enum Key {
    Number(f64),
    Text(String),
    Unknown,
}

/// A table under construction. Only the cells of the page that is shown are rendered.
pub(crate) struct Listing<'a, T> {
    visit: &'a Visit,
    rows: Vec<&'a T>,
    columns: Vec<ListedColumn<'a, T>>,
    page_field: &'static str,
    default_order: &'static str,
}

struct ListedColumn<'a, T> {
    column: Column,
    order: Option<(&'static str, Of<'a, T, Key>)>,
    cell: Of<'a, T, Html>,
    is_minor: bool,
}

impl<'a, T> Listing<'a, T> {
    pub(crate) fn new(visit: &'a Visit, rows: impl IntoIterator<Item = &'a T>) -> Self {
        let rows = rows.into_iter().collect();
        Self {
            visit,
            rows,
            columns: Vec::new(),
            page_field: "page",
            default_order: "",
        }
    }

    /// Takes the page from the field `name` and the order from `name-sort`, for the second list of a page.
    pub(crate) fn named(self, name: &'static str) -> Self {
        Self {
            page_field: name,
            ..self
        }
    }

    /// Sorts by this column until the visitor chooses another.
    pub(crate) fn first_by(self, order: &'static str) -> Self {
        Self {
            default_order: order,
            ..self
        }
    }

    /// Adds a column that does not sort.
    pub(crate) fn column<C: ToHtml>(
        mut self,
        column: Column,
        cell: impl Fn(&'a T) -> C + 'a,
    ) -> Self {
        let cell = Box::new(move |row| cell(row).to_html());
        self.columns.push(ListedColumn {
            column,
            order: None,
            cell,
            is_minor: false,
        });
        self
    }

    /// Makes the last column sort by a key. `name` stands for it in addresses.
    pub(crate) fn by<K: Into<Key>>(
        mut self,
        name: &'static str,
        key: impl Fn(&'a T) -> K + 'a,
    ) -> Self {
        if let Some(last) = self.columns.last_mut() {
            last.order = Some((name, Box::new(move |row| key(row).into())));
        }
        self
    }

    /// Leaves the last column out on a phone.
    pub(crate) fn minor(mut self) -> Self {
        if let Some(last) = self.columns.last_mut() {
            last.is_minor = true;
        }
        self
    }

    /// Renders the table with links to other pages, or `nothing` for an empty list.
    pub(crate) fn or(mut self, nothing: Html) -> Html {
        let field = if self.page_field == "page" {
            "sort".to_owned()
        } else {
            format!("{}-sort", self.page_field)
        };
        let order = Some(self.visit.fields.get(&field))
            .filter(|order| !order.is_empty())
            .unwrap_or(self.default_order);
        let (chosen, is_turned) = order
            .strip_prefix('-')
            .map_or((order, false), |name| (name, true));
        let ascends = self.sort(chosen, is_turned);

        let heads = html! {
            @for entry in &self.columns {
                @let (class, label) = entry.column.class_and_label();
                @let name = entry.order.as_ref().map(|(name, _)| *name);
                @let direction = if name == Some(chosen) { ascends } else { None };
                th.(class).minor[entry.is_minor] scope="col"
                    aria-sort=[direction.map(|up| if up { "ascending" } else { "descending" })] {
                    @if let Some(name) = name {
                        // A click on the sorted column turns its order round. Any click returns to the first page.
                        @let next = if direction.is_some() && !is_turned { format!("-{name}") } else { name.into() };
                        a href=(self.visit.link(&[(&field, &next), (self.page_field, "")])) { (label) }
                    } @else {
                        (label)
                    }
                }
            }
        };

        let has_cards =
            self.columns.iter().filter(|entry| !entry.is_minor).count() > PHONE_COLUMNS_MAX;
        let page = PageOfRows::by(self.page_field, self.visit, &self.rows);
        // `around` adds the links to other pages, and calls the closure only if there are rows.
        page.around(nothing, || {
            frame(
                heads,
                html! { @for row in page.items { (self.row(row)) } },
                has_cards,
            )
        })
    }

    /// Returns whether the rows ascend; `None` if no column has this name.
    fn sort(&mut self, chosen: &str, is_turned: bool) -> Option<bool> {
        let mut orders = self.columns.iter().filter_map(|entry| entry.order.as_ref());
        let (_, key) = orders.find(|(name, _)| *name == chosen)?;
        let mut keyed: Vec<_> = self.rows.iter().map(|row| (key(row), *row)).collect();
        let ascends = keyed.iter().any(|(key, _)| matches!(key, Key::Text(_))) != is_turned;
        keyed.sort_by(|(first, _), (second, _)| first.compare(second, ascends));
        self.rows = keyed.into_iter().map(|(_, row)| row).collect();
        Some(ascends)
    }

    fn row(&self, row: &'a T) -> Html {
        html! { tr { @for entry in &self.columns {
            @let (class, label) = entry.column.class_and_label();
            td.(class).minor[entry.is_minor] data-label=(label) { ((entry.cell)(row)) }
        } } }
    }
}

impl Key {
    fn compare(&self, other: &Self, ascends: bool) -> Ordering {
        let order = self.partial_cmp(other).unwrap_or(Ordering::Equal);
        if ascends || [self, other].contains(&&Self::Unknown) {
            order
        } else {
            order.reverse()
        }
    }
}

impl From<&str> for Key {
    fn from(text: &str) -> Self {
        Self::Text(text.to_lowercase())
    }
}

impl From<&String> for Key {
    fn from(text: &String) -> Self {
        text.as_str().into()
    }
}

impl From<String> for Key {
    fn from(text: String) -> Self {
        text.as_str().into()
    }
}

impl From<f64> for Key {
    fn from(number: f64) -> Self {
        if number.is_nan() {
            Self::Unknown
        } else {
            Self::Number(number)
        }
    }
}

macro_rules! whole_numbers {
    ($($type:ty),*) => {
        $(impl From<$type> for Key {
            fn from(number: $type) -> Self {
                Self::Number(number as f64)
            }
        })*
    };
}
whole_numbers!(i32, i64, u64, usize);

impl<K: Into<Key>> From<Option<K>> for Key {
    fn from(key: Option<K>) -> Self {
        key.map_or(Self::Unknown, Into::into)
    }
}
