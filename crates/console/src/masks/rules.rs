//! The file of rules. A line that is not understood is refused, since it could leave a field unmasked.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_config::properties::{self, Property};

/// Rules by which the console masks fields of records. The default has none.
#[derive(Clone, Debug, Default)]
pub struct Masks(pub(crate) Vec<Arc<Rule>>);

/// Why a file of rules cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct MasksError(String);

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Rule {
    pub(crate) name: String,
    topics: Vec<String>,
    /// Each field as the [`plain`] names on its way; none of them for `*`.
    pub(super) fields: Vec<Vec<String>>,
    pub(super) shows_key: bool,
    shown_headers: Vec<String>,
}

impl Masks {
    /// Reads a properties file with `NAME.topics`, `NAME.fields` and optionally `NAME.shown` for each rule.
    pub fn parse(bytes: &[u8]) -> Result<Self, MasksError> {
        let properties = properties::parse(bytes).map_err(|error| MasksError(error.to_string()))?;
        let (mut rules, mut lines) = (BTreeMap::<&str, Rule>::new(), BTreeMap::new());
        for Property { key, value, line } in &properties {
            let wrong = |problem| MasksError(format!("line {line}: {problem}"));
            if let Some(first) = lines.insert(key, line) {
                return Err(wrong(format!("{key} is set in line {first} already; put all in one list")));
            }
            let (name, part) = key.rsplit_once('.').unwrap_or_default();
            rules.entry(name).or_default().set(name, part, &as_utf8(value)).map_err(wrong)?;
        }
        match rules.values().find(|rule| rule.topics.is_empty() || rule.fields.is_empty()) {
            Some(Rule { name, .. }) => {
                Err(MasksError(format!("a rule needs {name}.topics and {name}.fields")))
            }
            None if rules.is_empty() => Err(MasksError("the file has no rule".to_owned())),
            None => Ok(Self(rules.into_values().map(Arc::new).collect())),
        }
    }

    /// Returns whether nothing is masked.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Rule {
    fn set(&mut self, name: &str, part: &str, list: &str) -> Result<(), String> {
        if !is_made_of(name, "_-.") || !matches!(part, "topics" | "fields" | "shown") {
            return Err("expected NAME.topics, NAME.fields or NAME.shown".to_owned());
        }
        name.clone_into(&mut self.name);
        for item in list.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            let names: Vec<_> = item.split('.').map(plain).collect();
            let is_field = item.chars().all(|c| c.is_alphanumeric() || "_-.$".contains(c))
                && names.iter().all(|name| !name.is_empty());
            match (part, item.strip_prefix("@header.")) {
                ("topics", _) if is_made_of(item, "_-.*") => self.topics.push(item.to_owned()),
                ("topics", _) => return Err(format!("“{item}” is no name of a topic; only * is a wildcard")),
                ("fields", _) if item == "*" => self.fields.push(Vec::new()),
                ("fields", _) if is_field => self.fields.push(names),
                ("fields", _) => {
                    return Err(format!("“{item}” is no field; write email, first_name, card.number or *"));
                }
                (_, None) if item == "@key" => self.shows_key = true,
                (_, Some(header)) => self.shown_headers.push(header.to_owned()),
                (_, None) => return Err(format!("“{item}” is neither @key nor @header.NAME")),
            }
        }
        Ok(())
    }

    pub(crate) fn covers(&self, topic: &str) -> bool {
        self.topics.iter().any(|pattern| fits(pattern, topic))
    }

    pub(super) fn shows_header(&self, name: &str) -> bool {
        self.shown_headers.iter().any(|pattern| fits(pattern, name))
    }
}

/// Returns a name in small letters and digits alone. Serializers spell one field `card_number` or `cardNumber`.
pub(super) fn plain(name: &str) -> String {
    name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// Properties are Latin-1, but editors save UTF-8, and a misread name would match no field.
fn as_utf8(text: &str) -> String {
    let bytes: Option<Vec<u8>> = text.chars().map(|c| u8::try_from(c).ok()).collect();
    bytes.and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_else(|| text.to_owned())
}

fn is_made_of(text: &str, signs: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || signs.contains(c))
}

/// `*` stands for any text.
fn fits(pattern: &str, name: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = name.strip_prefix(start).and_then(|name| name.strip_suffix(end));
    inner
        .and_then(|inner| middle.split('*').try_fold(inner, |it, part| Some(it.split_once(part)?.1)))
        .is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_that_could_be_misread_is_refused() {
        for (text, expected) in [
            ("# nothing", "the file has no rule"),
            ("a.topics=t", "a rule needs a.topics and a.fields"),
            ("a.topics=t\na.fields=", "a rule needs"),
            ("a.topics=t\na.field=x", "line 2: expected NAME.topics"),
            ("topics=t", "line 1: expected NAME.topics"),
            ("a.fields=x\na.fields=y", "line 2: a.fields is set in line 1"),
            ("a.topics=t;u", "line 1: “t;u” is no name"),
            ("a.topics=^t.+", "line 1: “^t.+” is no name"),
            ("a.fields=email # personal", "line 1: “email # personal” is no field"),
            ("a.fields=\"email\"", "line 1: “\"email\"” is no field"),
            ("a.fields=$.email", "line 1: “$.email” is no field"),
            ("a.fields=card.*", "line 1: “card.*” is no field"),
            ("a.shown=key", "line 1: “key” is neither"),
        ] {
            let error = Masks::parse(text.as_bytes()).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{text}: {error}");
        }
    }

    #[test]
    fn names_are_read_in_both_encodings_and_with_wildcards() {
        for file in
            ["a.topics=t, *.eu*x*\r\na.fields=Straße".as_bytes(), b"a.topics=t,*.eu*x*\na.fields=Stra\xdfe"]
        {
            let rule = Masks::parse(file).unwrap().0.remove(0);
            assert_eq!(rule.fields, [["straße"]]);
            let covered = ["t", "tt", "a.eu-x1", ".eux", "x.eu"].map(|topic| rule.covers(topic));
            assert_eq!(covered, [true, false, true, true, false]);
        }
        assert!(!fits("ab*ba", "aba"));
    }
}
