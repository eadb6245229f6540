//! Input: a line with a filter, and then a record's value.

use klamm_filter::{Filter, Json, Path, Record};

/// A filter and its negation never agree, and JSON that was read stays the same when it is shown and read again.
/// Returns whether the line is a filter.
pub fn run(input: &[u8]) -> bool {
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    let text = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let value = parts.next();
    if let Some(json) = value.and_then(|value| Json::parse(str::from_utf8(value).ok()?)) {
        let shown = json.to_string();
        assert_eq!(
            Json::parse(&shown)
                .expect("what is shown is JSON")
                .to_string(),
            shown
        );
    }

    let record = Record::new(Some(b"key"), value)
        .at(1, 2, 3)
        .with_headers(vec![(&b"header"[..], value)]);
    for path in Path::parse_list(&text).unwrap_or_default() {
        record.select(&path);
    }
    let parse = |text: &str| Filter::parse(text, &|time| time.parse().ok());
    let Ok(filter) = parse(&text) else {
        return false;
    };
    // The negation may be too long or too deep, and a regular expression may be given up.
    let negated = parse(&format!("not ({text})"))
        .ok()
        .and_then(|negation| negation.matches(&record).ok());
    if let Some((passes, negated)) = filter.matches(&record).ok().zip(negated) {
        assert_ne!(passes, negated, "{text}");
    }
    true
}
