//! The file of rules. A line that is not understood is refused, since it could leave a field unmasked.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_text::properties::{self, Property};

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
    /// The fields to hide.
    pub(super) fields: Vec<Field>,
    /// The tags of further fields to hide.
    pub(super) hidden_tags: Vec<String>,
    /// `None` if the rule shows all fields that it does not name.
    pub(super) only: Option<Only>,
    pub(super) shows_key: bool,
    shown_headers: Vec<String>,
}

/// A field to hide. The default is the whole value.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Field {
    /// The [`plain`] names on its way.
    pub(super) names: Vec<String>,
    /// All of them as one, as a flattened record has them.
    pub(super) joined: String,
}

/// The fields to show.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Only {
    /// Each field as the [`plain`] names from the top of the value, or [`ANY_NAME`].
    pub(super) paths: Vec<Vec<String>>,
    pub(super) tags: Vec<String>,
}

pub(super) const ANY_NAME: &str = "*";
/// The member of Connect's envelope that holds the data. A rule may name it or leave it out.
pub(super) const PAYLOAD: &str = "payload";

impl Masks {
    /// Reads a properties file. Each rule has `NAME.topics`, at least one of `NAME.fields` and `NAME.only`, and
    /// optionally `NAME.shown`.
    pub fn parse(bytes: &[u8]) -> Result<Self, MasksError> {
        let properties = properties::parse(bytes).map_err(|error| MasksError(error.to_string()))?;
        let mut rules = BTreeMap::<&str, Rule>::new();
        let mut lines = BTreeMap::new();
        for Property { key, value, line } in &properties {
            let wrong = |problem| MasksError(format!("line {line}: {problem}"));
            if let Some(first) = lines.insert(key, line) {
                return Err(wrong(format!(
                    "{key} is already set on line {first}; combine the values into one list"
                )));
            }
            // A key without a dot gives two empty texts, which `set` refuses.
            let (name, part) = key.rsplit_once('.').unwrap_or_default();
            rules
                .entry(name)
                .or_default()
                .set(name, part, &as_utf8(value))
                .map_err(wrong)?;
        }

        let hides_nothing = |rule: &Rule| {
            rule.fields.is_empty() && rule.hidden_tags.is_empty() && rule.only.is_none()
        };
        match rules
            .values()
            .find(|rule| rule.topics.is_empty() || hides_nothing(rule))
        {
            Some(Rule { name, .. }) => Err(MasksError(format!(
                "a masking rule needs {name}.topics and {name}.fields, or {name}.topics and {name}.only"
            ))),
            None if rules.is_empty() => Err(MasksError("the file contains no rules".to_owned())),
            None => Ok(Self(rules.into_values().map(Arc::new).collect())),
        }
    }

    /// Returns whether nothing is masked.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the tags by which any rule hides fields.
    pub(crate) fn hidden_tags(&self) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .flat_map(|rule| &rule.hidden_tags)
            .map(String::as_str)
    }
}

impl Field {
    pub(super) fn named(name: &str) -> Self {
        let names: Vec<String> = name.split('.').map(plain).collect();
        Self {
            joined: names.concat(),
            names,
        }
    }
}

impl Rule {
    fn set(&mut self, name: &str, part: &str, list: &str) -> Result<(), String> {
        let add = match part {
            "topics" => Some(Self::add_topic as fn(&mut Self, &str) -> Result<(), String>),
            "fields" => Some(Self::add_hidden as _),
            "only" => Some(Self::add_only as _),
            "shown" => Some(Self::add_shown as _),
            _ => None,
        };
        let add = if is_made_of(name, "_-.") { add } else { None };
        let add = add.ok_or("expected NAME.topics, NAME.fields, NAME.only or NAME.shown")?;

        name.clone_into(&mut self.name);
        for item in list
            .split(',')
            .map(str::trim)
            .filter(|item| !item.is_empty())
        {
            add(self, item)?;
        }

        if part == "only" && self.only.is_none() {
            Err(format!(
                "{name}.only is empty; to show nothing, write {name}.fields=*"
            ))
        } else {
            Ok(())
        }
    }

    fn add_topic(&mut self, item: &str) -> Result<(), String> {
        if !is_made_of(item, "_-.*") {
            return Err(format!(
                "“{item}” is not a valid topic name; the only wildcard is *"
            ));
        }
        self.topics.push(item.to_owned());
        Ok(())
    }

    fn add_hidden(&mut self, item: &str) -> Result<(), String> {
        match tag(item) {
            Some(tag) => self.hidden_tags.push(tag),
            None if item == "*" => self.fields.push(Field::default()),
            None if item.split('.').all(is_name) => self.fields.push(Field::named(item)),
            None => {
                return Err(format!(
                    "“{item}” is not a valid field; examples: email, first_name, card.number, @tag.PII or *"
                ));
            }
        }
        Ok(())
    }

    fn add_only(&mut self, item: &str) -> Result<(), String> {
        let only = self.only.get_or_insert_default();
        let step = |name: &str| {
            if name == ANY_NAME {
                Some(name.to_owned())
            } else {
                is_name(name).then(|| plain(name))
            }
        };

        match (
            tag(item),
            item.split('.').map(step).collect::<Option<Vec<_>>>(),
        ) {
            (Some(tag), _) => only.tags.push(tag),
            (None, Some(path)) => only.paths.push(path),
            (None, None) => {
                return Err(format!(
                    "“{item}” is not a valid field; examples: amount, customer.country, *.id or @tag.PUBLIC"
                ));
            }
        }
        Ok(())
    }

    fn add_shown(&mut self, item: &str) -> Result<(), String> {
        match item.strip_prefix("@header.") {
            Some(header) => self.shown_headers.push(header.to_owned()),
            None if item == "@key" => self.shows_key = true,
            None => {
                return Err(format!(
                    "“{item}” is neither @key nor @header.NAME; fields to show belong in NAME.only"
                ));
            }
        }
        Ok(())
    }

    pub(crate) fn covers(&self, topic: &str) -> bool {
        self.topics.iter().any(|pattern| fits(pattern, topic))
    }

    /// Returns whether the rule could cover a topic that begins with this text, or the target of
    /// such an inbox.
    pub(crate) fn may_cover_below(&self, prefix: &str) -> bool {
        self.topics.iter().any(|pattern| {
            let start = pattern.split('*').next().unwrap_or_default();
            start.starts_with(prefix) || prefix.starts_with(start)
        })
    }

    pub(super) fn shows_header(&self, name: &str) -> bool {
        self.shown_headers.iter().any(|pattern| fits(pattern, name))
    }
}

/// Returns a name in small letters and digits alone. Serializers spell one field `card_number` or `cardNumber`.
pub(super) fn plain(name: &str) -> String {
    name.chars()
        .filter(|c| c.is_alphanumeric())
        .flat_map(char::to_lowercase)
        .collect()
}

/// Properties are Latin-1, but editors save UTF-8, and a misread name would match no field.
fn as_utf8(text: &str) -> String {
    let bytes: Option<Vec<u8>> = text.chars().map(|c| u8::try_from(c).ok()).collect();
    bytes
        .and_then(|bytes| String::from_utf8(bytes).ok())
        .unwrap_or_else(|| text.to_owned())
}

fn tag(item: &str) -> Option<String> {
    item.strip_prefix("@tag.")
        .filter(|tag| is_made_of(tag, "_-.:"))
        .map(str::to_owned)
}

fn is_name(name: &str) -> bool {
    name.chars()
        .all(|c| c.is_alphanumeric() || "_-$".contains(c))
        && !plain(name).is_empty()
}

fn is_made_of(text: &str, signs: &str) -> bool {
    !text.is_empty()
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || signs.contains(c))
}

/// `*` stands for any text.
fn fits(pattern: &str, name: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else {
        return pattern == name;
    };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = name
        .strip_prefix(start)
        .and_then(|name| name.strip_suffix(end));
    inner
        .and_then(|inner| {
            middle
                .split('*')
                .try_fold(inner, |left, part| Some(left.split_once(part)?.1))
        })
        .is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_that_could_be_misread_is_refused() {
        for (text, expected) in [
            ("# nothing", "the file contains no rules"),
            ("a.topics=t", "a masking rule needs a.topics and a.fields"),
            ("a.topics=t\na.fields=", "a masking rule needs"),
            ("a.topics=t\na.field=x", "line 2: expected NAME.topics"),
            ("topics=t", "line 1: expected NAME.topics"),
            (
                "a.fields=x\na.fields=y",
                "line 2: a.fields is already set on line 1",
            ),
            ("a.topics=t;u", "line 1: “t;u” is not a valid topic name"),
            ("a.topics=^t.+", "line 1: “^t.+” is not a valid topic name"),
            (
                "a.fields=email # personal",
                "line 1: “email # personal” is not a valid field",
            ),
            (
                "a.fields=\"email\"",
                "line 1: “\"email\"” is not a valid field",
            ),
            ("a.fields=$.email", "line 1: “$.email” is not a valid field"),
            ("a.fields=card.*", "line 1: “card.*” is not a valid field"),
            ("a.fields=@tag.", "line 1: “@tag.” is not a valid field"),
            ("a.fields=@tag.P*", "line 1: “@tag.P*” is not a valid field"),
            ("a.topics=t\na.fields=x\na.only=", "line 3: a.only is empty"),
            ("a.only=id*", "line 1: “id*” is not a valid field"),
            ("a.only=@key", "line 1: “@key” is not a valid field"),
            ("a.shown=key", "line 1: “key” is neither"),
        ] {
            let error = Masks::parse(text.as_bytes()).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{text}: {error}");
        }
    }

    #[test]
    fn names_are_read_in_both_encodings_and_with_wildcards() {
        for file in [
            "a.topics=t, *.eu*x*\r\na.fields=Straße".as_bytes(),
            b"a.topics=t,*.eu*x*\na.fields=Stra\xdfe",
        ] {
            let rule = Masks::parse(file).unwrap().0.remove(0);
            assert_eq!(rule.fields[0].names, ["straße"]);
            let covered = ["t", "tt", "a.eu-x1", ".eux", "x.eu"].map(|topic| rule.covers(topic));
            assert_eq!(covered, [true, false, true, true, false]);
        }
        assert!(!fits("ab*ba", "aba"));
    }
}
