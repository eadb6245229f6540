//! Hides the fields that rules name, wherever they are in a key, a value or a header.

use klamm_backlog::dead_letters;
use klamm_filter::Json;
use klamm_serdes::{KEY_HEADER, VALUE_HEADER};

use super::rules::{Field, PAYLOAD, plain};
use super::{EnvelopeFields, MASKED, Mask, PayloadSchema, opaque};
use crate::limits::{EMBEDDED_JSON_DEPTH_MAX, WAY_NAMES_MAX};

/// A mask, ready for one part of one record.
pub(crate) struct Cover<'m> {
    mask: &'m Mask,
    /// The schema of this part.
    described: Option<&'m PayloadSchema>,
    /// The fields to hide: those of the rules, and those that schemas mark.
    fields: Vec<&'m Field>,
    /// The envelope that this part was taken out of.
    wrapping: Option<&'m EnvelopeFields>,
}

impl<'m> Cover<'m> {
    pub(crate) fn new(mask: &'m Mask, described: Option<&'m PayloadSchema>) -> Self {
        let named = mask.0.iter().flat_map(|rule| &rule.fields);
        let marked = described
            .into_iter()
            .flat_map(|own| tagged(mask, own).chain(&own.marks.bytes));
        Self {
            mask,
            described,
            fields: named.chain(marked).collect(),
            wrapping: None,
        }
    }

    /// Takes the part as the payload of an envelope, if it has one.
    pub(crate) fn within(mut self, wrapping: Option<&'m EnvelopeFields>) -> Self {
        self.fields
            .extend(wrapping.into_iter().flat_map(|wrapping| &wrapping.bytes));
        Self { wrapping, ..self }
    }

    /// Also hides the names that are tagged in the schema of the value, since keys and headers repeat its fields.
    pub(crate) fn beside(mut self, value: Option<&'m PayloadSchema>) -> Self {
        let mask = self.mask;
        let of_value = value.into_iter().flat_map(|value| tagged(mask, value));
        self.fields
            .extend(of_value.filter(|field| !field.names.is_empty()));
        self
    }

    pub(crate) fn shows_header(&self, name: &str) -> bool {
        let is_harmless =
            [KEY_HEADER, VALUE_HEADER].contains(&name) || dead_letters::is_place(name);
        is_harmless
            || self.mask.0.iter().all(|rule| rule.shows_header(name)) && !self.hides_names([name])
    }

    /// Returns a value with its fields masked; `None` if it has no fields, or all are masked.
    pub(crate) fn value(&self, text: &str) -> Option<String> {
        // Without a schema, any field could be one that has the tag elsewhere.
        let lacks_tags =
            self.described.is_none() && self.mask.0.iter().any(|rule| !rule.hidden_tags.is_empty());
        if lacks_tags || self.hides_way(&self.top()) {
            return None;
        }

        let mut json = Json::parse(text).filter(has_fields)?;
        // The lists come second, because they replace members by which an `Any` is known.
        self.cover(&mut json, &mut self.top(), 0);
        for only in self.mask.0.iter().filter_map(|rule| rule.only.as_ref()) {
            only.restrict(&mut json, self.described, self.wrapping.is_some());
        }
        (!matches!(json, Json::Text(_))).then(|| json.to_string())
    }

    /// Returns a key or header that the rules show, if it holds fields to be masked.
    pub(crate) fn shown_text(&self, text: &str) -> Option<String> {
        let is_whole = |field: &Field| field.names.is_empty();
        match self.described {
            Some(own) if tagged(self.mask, own).chain(&own.marks.bytes).any(is_whole) => {
                Some(MASKED.to_owned())
            }
            _ if self.wrapping.is_some() && self.hides_way(&self.top()) => Some(MASKED.to_owned()),
            _ => self.embedded(text, &mut self.top(), 0),
        }
    }

    /// Returns the names above the part, as the record has them.
    fn top(&self) -> Vec<String> {
        Vec::from_iter(self.wrapping.map(|_| PAYLOAD.to_owned()))
    }

    pub(super) fn hides_names<'n>(&self, names: impl IntoIterator<Item = &'n str>) -> bool {
        self.hides_way(&Vec::from_iter(
            names
                .into_iter()
                .flat_map(|name| name.split('.'))
                .map(plain),
        ))
    }

    /// Other names may stand between those of a field, since envelopes and unions add levels. A flattened
    /// record has all of them in one name.
    fn hides_way(&self, way: &[String]) -> bool {
        let is_at = |Field { names, joined }: &Field| {
            let mut rest = way.iter();
            names.iter().all(|name| rest.any(|step| step == name))
                || way.contains(joined)
                || way
                    .windows(2)
                    .any(|pair| joined.strip_prefix(&pair[0]) == Some(&pair[1]))
        };
        way.last()
            .is_some_and(|name| opaque::is_name_of_bytes(name))
            || self.fields.iter().copied().any(is_at)
    }

    /// Masks the hidden fields in `json`, and returns whether there were any. `way` has the names above `json`,
    /// reduced by `plain` to small letters and digits. `depth` counts the strings with JSON around it.
    fn cover(&self, json: &mut Json<'_>, way: &mut Vec<String>, depth: usize) -> bool {
        let mut is_changed = false;
        match json {
            Json::Object(members) => {
                // A Protobuf `Any` that is not decoded has its message as bytes in `value`, where any field may be.
                let is_packed = opaque::is_packed(members);
                for (name, member) in members {
                    let above = way.len();
                    // A flattened record has several names in one, with dots between them.
                    way.extend(name.split('.').map(plain));
                    // A member that is nested too deeply is masked without a check.
                    if way.len() > WAY_NAMES_MAX
                        || self.hides_way(way)
                        || is_packed && name == "value"
                    {
                        *member = Json::Text(MASKED.into());
                        is_changed = true;
                    } else {
                        is_changed |= self.cover(member, way, depth);
                    }
                    way.truncate(above);
                }
            }
            Json::List(items) => {
                for item in items {
                    is_changed |= self.cover(item, way, depth);
                }
            }
            Json::Text(text) => {
                if let Some(masked) = self.embedded(text, way, depth) {
                    *text = masked.into();
                    is_changed = true;
                }
            }
            _ => {}
        }
        is_changed
    }

    /// Change events and logs carry whole documents as strings. Returns the text if it has to change.
    fn embedded(&self, text: &str, way: &mut Vec<String>, depth: usize) -> Option<String> {
        let start = text.trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        if start.starts_with(['{', '[', '"']) {
            if let Some(mut json) = Json::parse(text)
                && depth < EMBEDDED_JSON_DEPTH_MAX
            {
                return self
                    .cover(&mut json, way, depth + 1)
                    .then(|| json.to_string());
            }

            // JSON that cannot be parsed, or is nested too deeply, is masked whole if it may name a
            // hidden field.
            let letters = plain(text);
            if self
                .fields
                .iter()
                .any(|field| field.names.last().is_none_or(|name| letters.contains(name)))
            {
                return Some(MASKED.to_owned());
            }
        }
        (opaque::holds_document(text) || self.has_label(text)).then(|| MASKED.to_owned())
    }

    /// Returns whether a text labels a hidden field, as `Customer(email=…)`, `email: …` and `<email>` do.
    fn has_label(&self, text: &str) -> bool {
        let names = || self.fields.iter().filter_map(|field| field.names.last());
        // The last piece has no sign after it.
        let mut labels = text.rsplit(['=', ':', '>']).skip(1).map(plain);
        labels.any(|label| names().any(|name| label.ends_with(name)))
    }
}

fn tagged<'m>(mask: &'m Mask, described: &'m PayloadSchema) -> impl Iterator<Item = &'m Field> {
    let tags = mask.0.iter().flat_map(|rule| &rule.hidden_tags);
    tags.filter_map(|tag| described.marks.tagged.get(tag))
        .flatten()
}

pub(super) fn has_fields(json: &Json<'_>) -> bool {
    match json {
        Json::List(items) => items.iter().all(has_fields),
        other => matches!(other, Json::Object(_)),
    }
}

#[cfg(test)]
mod tests {
    use klamm_filter::Path;
    use klamm_random::Random;

    use super::*;
    use crate::Masks;

    fn mask(line: &str) -> Mask {
        let file = format!("a.topics=t\na.{line}\na.shown=@header.*");
        Mask(Masks::parse(file.as_bytes()).unwrap().0)
    }

    fn value(mask: &Mask, text: &str) -> Option<String> {
        Cover::new(mask, None).value(text)
    }

    #[test]
    fn fields_are_found_however_they_are_spelled_and_wrapped() {
        let mask = mask("fields=e_mail, card.number");
        for text in [
            r#"{"email":"X","email":"X","E-Mail":["X"],"e\u006dail":{"a":"X"},"e.mail":"X"}"#,
            r#"[{"after":{"card":{"shop.Card":{"number":"X"}}}},{"cards":{"card":[{"number":"X"}]}}]"#,
            r#"{"card.number":"X","cardNumber":"X","after.email":"X"}"#,
            r#"{"after":"{\"email\":\"X\"}","card":"{\"number\":\"X\"}","cut":"{\"email\":\"X"}"#,
            r#"{"java":"Customer(id=1, eMail=X)","log":"bad email: X","xml":"<a><email>X</email></a>"}"#,
        ] {
            assert!(!value(&mask, text).unwrap().contains('X'), "{text}");
        }
        let others = r#"{"number":1.10,"card":{"kind":"[INFO] a"},"emails":"{ \"a\": 1 }","via":"sent: email"}"#;
        assert_eq!(value(&mask, others).unwrap(), others);
        for whole in [
            "X",
            "\"X\"",
            "[\"X\"]",
            "[{},\"X\"]",
            "{\"email\":\"X\"",
            "7",
        ] {
            assert_eq!(value(&mask, whole), None);
        }
        assert_eq!(value(&self::mask("fields=*"), "{}"), None);
        assert_eq!(
            value(&self::mask("fields=@tag.PII"), r#"{"a":1}"#),
            None,
            "it has no schema"
        );
        assert!(
            mask.shows_header("trace") && !mask.shows_header("user.email") && !mask.shows_key()
        );
    }

    #[test]
    fn what_cannot_be_decoded_is_hidden_under_either_kind_of_rule() {
        for mask in [mask("fields=email"), mask("only=a")] {
            for inner in [
                r#"{"@type":"type.googleapis.com/shop.Customer","value":"CgX"}"#,
                r#"{"@type":"type.googleapis.com/google.protobuf.BytesValue","value":"CgX"}"#,
                r#"{"data_base64":"CgX"}"#,
                r#""failed: {\"e\\u006dail\":\"X\"}""#,
                r#""failed: {\\n  \\\"mail\\\": \\\"X\\\"}""#,
                r#"["eyJlbWFpbCI6IlX9"]"#,
                r#""Bearer eyJlbWFpbCI6IlX9""#,
            ] {
                assert!(
                    !value(&mask, &format!(r#"{{"a":{inner}}}"#))
                        .unwrap()
                        .contains('X'),
                    "{inner}"
                );
            }
            let readable = r#"{"a":[{"@type":"x/google.protobuf.Duration","value":"1s"},"/users/{name}","eyJ"]}"#;
            assert_eq!(value(&mask, readable).unwrap(), readable);
        }
    }

    #[test]
    fn a_list_of_fields_to_show_hides_all_else() {
        let mask = mask("only=order_id, items.sku, *.country, total\na.fields=total.note");
        let text = r#"{"orderId":7,"sku":"X","items":[{"sku":"a","orderId":"X"},"X"],"total":{"eur":1.10,"note":"X"},
            "from":{"country":"DE","by":{"country":"X","X":1}},"to.country":"FR","after":"{\"country\":\"IT\",\"n\":\"X\"}"}"#;
        let expected = r#"{"orderId":7,"sku":"-","items":[{"sku":"a","orderId":"-"},"-"],"total":{"eur":1.10,"note":"-"},"from":{"country":"DE","by":"-"},"to.country":"FR","after":"{\"country\":\"IT\",\"n\":\"-\"}"}"#;
        assert_eq!(value(&mask, text).unwrap().replace(MASKED, "-"), expected);
        assert_eq!(
            value(&self::mask("only=@tag.PUBLIC"), text),
            None,
            "it has no schema"
        );

        let paths =
            Path::parse_list("order_id, items[0].sku, total.eur, items.price, a.b, total.note")
                .unwrap();
        assert_eq!(
            Vec::from_iter(paths.iter().map(|path| mask.hides(path))),
            [false, false, false, true, true, true]
        );
    }

    #[test]
    fn no_wrapping_uncovers_a_field() {
        let (hiding, showing, mut random) =
            (mask("fields=email"), mask("only=id, *.id"), Random::new(1));
        for _ in 0..1000 {
            let mut text = r#"{"email":"SECRET"}"#.to_owned();
            for _ in 0..random.below(9) {
                text = match random.below(6) {
                    0 => format!("[{text}]"),
                    1 => format!(r#"{{"a.b":1, "": {text}}}"#),
                    2 => serde_json::to_string(&text).unwrap(),
                    3 => format!(
                        r#"{{"cut":{}}}"#,
                        serde_json::to_string(&text[..text.len() - 1]).unwrap()
                    ),
                    4 => {
                        format!(
                            r#"{{"log":{}}}"#,
                            serde_json::to_string(&format!("failed {text}")).unwrap()
                        )
                    }
                    _ => format!(" {text}\n"),
                };
            }
            for mask in [&hiding, &showing] {
                assert!(
                    !value(mask, &text).unwrap_or_default().contains("SECRET"),
                    "{text}"
                );
            }
            assert!(
                !Cover::new(&hiding, None)
                    .shown_text(&text)
                    .unwrap()
                    .contains("SECRET"),
                "{text}"
            );
        }
    }
}
