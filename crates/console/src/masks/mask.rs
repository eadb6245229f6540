//! The rules that apply to one record.

use std::borrow::Cow;
use std::sync::Arc;

use klamm_filter::{Part, Path};

use super::rules::Rule;
use super::{Cover, MASKED};

/// The default hides nothing.
#[derive(Clone, Default)]
pub(crate) struct Mask(pub(crate) Vec<Arc<Rule>>);

impl Mask {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether this mask has every rule of the other.
    pub(crate) fn includes(&self, other: &Self) -> bool {
        other.0.iter().all(|rule| self.0.contains(rule))
    }

    /// Returns the names in the ACLs that would lift this mask.
    pub(crate) fn resources(&self) -> Vec<String> {
        self.0
            .iter()
            .map(|rule| format!("/masks/{}", rule.name))
            .collect()
    }

    pub(crate) fn shows_key(&self) -> bool {
        self.0.iter().all(|rule| rule.shows_key)
    }

    pub(crate) fn shows_header(&self, name: &str) -> bool {
        Cover::new(self, None).shows_header(name)
    }

    /// Returns whether a filter would find only the mark at this path, in every record. What tags hide depends on
    /// each record's schema.
    pub(crate) fn hides(&self, path: &Path) -> bool {
        let is_named = || Cover::new(self, None).hides_names(path.names());
        let mut lists = self.0.iter().filter_map(|rule| rule.only.as_ref());
        match path.part() {
            Part::Key => !self.shows_key() || is_named(),
            Part::Value => is_named() || lists.any(|only| only.excludes(path)),
            Part::Header(name) => !self.shows_header(name),
            _ => false,
        }
    }

    /// Returns the text of a key or header that the rules show, where no schema is at hand to decode it.
    pub(crate) fn shown_bytes<'b>(&self, bytes: &'b [u8]) -> Cow<'b, str> {
        match str::from_utf8(bytes) {
            _ if self.is_empty() => String::from_utf8_lossy(bytes),
            Ok(text) if !text.contains('\0') => Cover::new(self, None)
                .shown_text(text)
                .map_or(text.into(), Cow::Owned),
            _ => MASKED.into(),
        }
    }
}
