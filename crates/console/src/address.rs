//! Paths, queries and forms. Every name survives the way into an address and back.

use std::str::FromStr;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::limits::FORM_FIELDS_MAX;
use crate::problem::{Problem, Result};

const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// Returns the path of these segments. Browsers resolve `.` and `..` even when they are percent-encoded, so
/// such names get a `~` in front.
pub(crate) fn path(segments: &[&str]) -> String {
    let encode = |segment: &&str| {
        let is_marked = matches!(*segment, "" | "." | "..") || segment.starts_with('~');
        format!(
            "{}{}",
            if is_marked { "~" } else { "" },
            utf8_percent_encode(segment, ENCODED)
        )
    };
    format!(
        "/{}",
        segments.iter().map(encode).collect::<Vec<_>>().join("/")
    )
}

pub(crate) fn segments(path: &str) -> Vec<String> {
    let decode = |segment: &str| {
        percent_decode_str(segment.strip_prefix('~').unwrap_or(segment))
            .decode_utf8_lossy()
            .into_owned()
    };
    path.split('/')
        .filter(|segment| !segment.is_empty())
        .map(decode)
        .collect()
}

/// The fields of a query and a form. A missing field reads as an empty one.
#[derive(Clone, Default)]
pub(crate) struct Fields {
    query: Vec<(String, String)>,
    form: Vec<(String, String)>,
}

impl Fields {
    pub(crate) fn parse(query: &str, form: &[u8]) -> Self {
        let parse = |bytes| {
            form_urlencoded::parse(bytes)
                .into_owned()
                .take(FORM_FIELDS_MAX)
                .collect()
        };
        Self {
            query: parse(query.as_bytes()),
            form: parse(form),
        }
    }

    /// Returns fields that the console fills in itself.
    pub(crate) fn of(pairs: &[(&str, &str)]) -> Self {
        let query = pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        Self {
            query: query.collect(),
            form: Vec::new(),
        }
    }

    /// Returns the fields of the form alone, on which no link has an influence.
    pub(crate) fn posted(&self) -> impl Iterator<Item = (&str, &str)> {
        self.form
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }

    pub(crate) fn forget_query(&mut self) {
        self.query.clear();
    }

    pub(crate) fn get(&self, name: &str) -> &str {
        self.form
            .iter()
            .chain(&self.query)
            .find(|(key, _)| key == name)
            .map_or("", |(_, value)| value)
    }

    /// Whether the request has the field at all, even an empty one.
    pub(crate) fn contains(&self, name: &str) -> bool {
        self.form
            .iter()
            .chain(&self.query)
            .any(|(key, _)| key == name)
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        !self.get(name).is_empty()
    }

    pub(crate) fn required(&self, name: &str) -> Result<&str> {
        let text = Some(self.get(name).trim()).filter(|text| !text.is_empty());
        text.ok_or_else(|| Problem::invalid(format!("Fill in the field “{name}”.")))
    }

    pub(crate) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        let text = self.get(name).trim();
        let wrong = |_| {
            Problem::invalid(format!(
                "The field “{name}” must be an integer, not “{text}”."
            ))
        };
        (!text.is_empty())
            .then(|| text.parse().map_err(wrong))
            .transpose()
    }

    /// Returns the lines `name=value` of a text area.
    pub(crate) fn pairs(&self, name: &str) -> Result<Vec<(&str, &str)>> {
        let lines = self
            .get(name)
            .lines()
            .zip(1..)
            .filter(|(line, _)| !line.trim().is_empty());
        let pairs = lines.map(|(line, number): (&str, u32)| match line.split_once('=') {
            Some((key, value)) => Ok((key.trim(), value.trim())),
            None => Err(Problem::invalid(format!(
                "Write line {number} of “{name}” as name=value."
            ))),
        });
        pairs.collect()
    }

    /// Returns whether a name passes the filter of a list.
    pub(crate) fn selects(&self, name: &str) -> bool {
        !self.has("q")
            || name
                .to_lowercase()
                .contains(&self.get("q").trim().to_lowercase())
    }

    /// Returns the query with some fields replaced. Posted fields may be passwords and are left out.
    pub(crate) fn query_with(&self, changes: &[(&str, &str)]) -> String {
        let own = self
            .query
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        let kept = own.filter(|(name, _)| {
            *name != "done" && changes.iter().all(|(changed, _)| changed != name)
        });
        let all = kept
            .chain(changes.iter().copied())
            .filter(|(_, value)| !value.is_empty());

        let query = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(all)
            .finish();
        if query.is_empty() {
            query
        } else {
            format!("?{query}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_survive_a_browsers_url_parser() {
        let parts = [
            "", ".", "~", "/", "\\", "%2e", "?", "#", " ", "\n", "\0", "ä",
        ];
        for name in parts
            .iter()
            .flat_map(|first| parts.map(|second| format!("{first}{second}")))
        {
            let url =
                reqwest::Url::parse(&format!("http://h{}", path(&["groups", &name, "reset"])))
                    .unwrap();
            assert_eq!(segments(url.path()), ["groups", &name, "reset"]);
        }
    }

    #[test]
    fn links_hold_no_posted_field() {
        let fields = Fields::parse("q=a+b&page=2&done=saved", b"password=secret");
        assert_eq!(fields.query_with(&[("page", "3")]), "?q=a+b&page=3");
    }
}
