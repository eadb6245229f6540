//! The rules that apply to one record, and the hiding of its fields.

use std::sync::Arc;

use klamm_filter::{Json, Part, Path};
use klamm_registry::{KEY_HEADER, VALUE_HEADER};

use super::rules::{Rule, plain};
use crate::dead_letter;
use crate::limits::{EMBEDDED_JSON_DEPTH_MAX, WAY_NAMES_MAX};

/// Stands in the place of hidden data.
pub(crate) const MASKED: &str = "[masked]";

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
        self.0.iter().map(|rule| format!("/masks/{}", rule.name)).collect()
    }

    pub(crate) fn shows_key(&self) -> bool {
        self.0.iter().all(|rule| rule.shows_key)
    }

    pub(crate) fn shows_header(&self, name: &str) -> bool {
        let is_harmless = [KEY_HEADER, VALUE_HEADER].contains(&name) || dead_letter::is_place(name);
        is_harmless || self.0.iter().all(|rule| rule.shows_header(name)) && !self.hides_names([name])
    }

    /// Returns whether a filter would find only the mark at this path.
    pub(crate) fn hides(&self, path: &Path) -> bool {
        match path.part() {
            Part::Key if !self.shows_key() => true,
            Part::Key | Part::Value => self.hides_names(path.names()),
            Part::Header(name) => !self.shows_header(name),
            _ => false,
        }
    }

    /// Returns a value with its fields masked; `None` if it has no fields, or all are masked.
    pub(crate) fn value(&self, text: &str) -> Option<String> {
        let mut json = Json::parse(text).filter(has_fields).filter(|_| !self.hides_names([]))?;
        self.cover(&mut json, &mut Vec::new(), 0);
        Some(json.to_string())
    }

    /// Returns a key or header that the rules show, if it holds fields to be masked.
    pub(crate) fn shown_text(&self, text: &str) -> Option<String> {
        self.embedded(text, &mut Vec::new(), 0)
    }

    fn hides_names<'n>(&self, names: impl IntoIterator<Item = &'n str>) -> bool {
        self.hides_way(&Vec::from_iter(names.into_iter().flat_map(|name| name.split('.')).map(plain)))
    }

    /// Other names may stand between those of a field, since envelopes and unions add levels. A flattened
    /// record has all of them in one name.
    fn hides_way(&self, way: &[String]) -> bool {
        self.fields().any(|field| {
            let (mut rest, joined) = (way.iter(), field.concat());
            field.iter().all(|name| rest.any(|it| it == name))
                || way.contains(&joined)
                || way.windows(2).any(|pair| joined.strip_prefix(&pair[0]) == Some(&pair[1]))
        })
    }

    fn fields(&self) -> impl Iterator<Item = &Vec<String>> {
        self.0.iter().flat_map(|rule| &rule.fields)
    }

    /// Returns whether anything was masked. `way` has the names above `json`.
    fn cover(&self, json: &mut Json<'_>, way: &mut Vec<String>, depth: usize) -> bool {
        let mut is_changed = false;
        match json {
            Json::Object(members) => {
                for (name, member) in members {
                    let above = way.len();
                    way.extend(name.split('.').map(plain));
                    if way.len() > WAY_NAMES_MAX || self.hides_way(way) {
                        (*member, is_changed) = (Json::Text(MASKED.into()), true);
                    } else {
                        is_changed |= self.cover(member, way, depth);
                    }
                    way.truncate(above);
                }
            }
            Json::List(items) => items.iter_mut().for_each(|item| is_changed |= self.cover(item, way, depth)),
            Json::Text(text) => {
                if let Some(masked) = self.embedded(text, way, depth) {
                    (*text, is_changed) = (masked.into(), true);
                }
            }
            _ => {}
        }
        is_changed
    }

    /// Change events and logs carry whole documents as strings. Returns the text if it has to change.
    fn embedded(&self, text: &str, way: &mut Vec<String>, depth: usize) -> Option<String> {
        let start = text.trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        if !start.starts_with(['{', '[', '"']) {
            return None;
        }
        if let Some(mut json) = Json::parse(text).filter(|_| depth < EMBEDDED_JSON_DEPTH_MAX) {
            return self.cover(&mut json, way, depth + 1).then(|| json.to_string());
        }
        let letters = plain(text);
        let names_field = self.fields().any(|field| field.last().is_none_or(|name| letters.contains(name)));
        names_field.then(|| MASKED.to_owned())
    }
}

fn has_fields(json: &Json<'_>) -> bool {
    match json {
        Json::List(items) => items.iter().all(has_fields),
        other => matches!(other, Json::Object(_)),
    }
}

#[cfg(test)]
mod tests {
    use klamm_random::Random;

    use super::*;
    use crate::Masks;

    fn mask(fields: &str) -> Mask {
        let file = format!("a.topics=t\na.fields={fields}\na.shown=@header.*");
        Mask(Masks::parse(file.as_bytes()).unwrap().0)
    }

    #[test]
    fn fields_are_found_however_they_are_spelled_and_wrapped() {
        let mask = mask("e_mail, card.number");
        for text in [
            r#"{"email":"X","email":"X","E-Mail":["X"],"e\u006dail":{"a":"X"},"e.mail":"X"}"#,
            r#"[{"after":{"card":{"shop.Card":{"number":"X"}}}},{"cards":{"card":[{"number":"X"}]}}]"#,
            r#"{"card.number":"X","cardNumber":"X","after.email":"X"}"#,
            r#"{"after":"{\"email\":\"X\"}","card":"{\"number\":\"X\"}","cut":"{\"email\":\"X"}"#,
        ] {
            assert!(!mask.value(text).unwrap().contains('X'), "{text}");
        }
        let others = r#"{"number":1.10,"card":{"kind":"[INFO] a"},"emails":"{ \"a\": 1 }"}"#;
        assert_eq!(mask.value(others).unwrap(), others);
        for whole in ["X", "\"X\"", "[\"X\"]", "[{},\"X\"]", "{\"email\":\"X\"", "7"] {
            assert_eq!(mask.value(whole), None);
        }
        assert_eq!(self::mask("*").value("{}"), None);
        assert!(mask.shows_header("trace") && !mask.shows_header("user.email") && !mask.shows_key());
    }

    #[test]
    fn no_wrapping_uncovers_a_field() {
        let (mask, mut random) = (mask("email"), Random::new(1));
        for _ in 0..1000 {
            let mut text = r#"{"email":"SECRET"}"#.to_owned();
            for _ in 0..random.below(9) {
                text = match random.below(5) {
                    0 => format!("[{text}]"),
                    1 => format!(r#"{{"a.b":1, "": {text}}}"#),
                    2 => serde_json::to_string(&text).unwrap(),
                    3 => format!(r#"{{"cut":{}}}"#, serde_json::to_string(&text[..text.len() - 1]).unwrap()),
                    _ => format!(" {text}\n"),
                };
            }
            assert!(!mask.value(&text).unwrap_or_default().contains("SECRET"), "{text}");
            assert!(!mask.shown_text(&text).unwrap().contains("SECRET"), "{text}");
        }
    }
}
