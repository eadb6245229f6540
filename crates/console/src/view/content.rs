//! Keys, values and their fields as they stand in a list. Each takes a bounded space.

use klamm_filter::Json;
use klamm_reader::{Column, Content, MASKED, Operation};
use maud::{Html, html};

use super::{Tone, badge, json};
use crate::limits::PREVIEW_BYTES;
use crate::text::{cut, hex};

/// One field of one record.
#[derive(Default)]
pub(crate) struct Cell {
    pub(crate) markup: Html,
    /// The class that colours and aligns it.
    pub(crate) kind: &'static str,
}

pub(crate) fn preview(content: &Content<'_>) -> Html {
    html! {
        @match content {
            Content::Null => span.muted { "null" },
            Content::Masked => span.masked { (MASKED) },
            Content::Text("") => span.muted { "empty" },
            Content::Bytes(bytes, _) => {
                @if let Some(number) = content.integer() { (number) " " }
                span.muted { (cut(&hex(&bytes[..bytes.len().min(PREVIEW_BYTES / 2)]), PREVIEW_BYTES)) }
            }
            _ => (line(content.text().unwrap_or_default())),
        }
    }
}

pub(crate) fn operation(operation: Operation) -> Html {
    let tone = match operation {
        Operation::Insert => Tone::Good,
        Operation::Update => Tone::Warning,
        Operation::Delete | Operation::Truncate => Tone::Bad,
        Operation::Read | Operation::Masked => Tone::Plain,
    };
    badge(tone, operation.name())
}

impl Cell {
    pub(crate) fn of(json: &Json<'_>) -> Self {
        let (kind, markup) = match json {
            Json::Null => ("", preview(&Content::Null)),
            Json::Text(text) if text == MASKED => ("", preview(&Content::Masked)),
            Json::Text(text) => ("string", preview(&Content::Text(text))),
            Json::Number(digits) => ("number", line(digits)),
            Json::Bool(_) => ("literal", line(&json.text())),
            Json::List(_) | Json::Object(_) => ("", line(&json.text())),
        };
        Self { markup, kind }
    }

    /// A column of a change event also shows the value that it had before.
    pub(crate) fn of_column(column: &Column<'_>) -> Self {
        let new = Self::of(&column.value);
        let Some(old) = &column.old else {
            return new;
        };
        Self {
            markup: html! { del { (Self::of(old).markup) } " " ins { (new.markup) } },
            ..new
        }
    }

    pub(crate) fn is_number(&self) -> bool {
        self.kind == "number"
    }
}

fn line(text: &str) -> Html {
    json::line(text, PREVIEW_BYTES).unwrap_or_else(|| html! { (cut(text, PREVIEW_BYTES)) })
}
