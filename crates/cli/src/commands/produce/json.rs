//! Records as JSON lines, the same objects that `klamm consume --json` writes: `{"key": …, "value": …,
//! "headers": [{"name": …, "value": …}], "partition": 0, "timestamp": 1700000000000}`.
//!
//! Every field may be left out; left out and `null` are the same. Text is itself, any other JSON is stored
//! byte for byte as it is written, and bytes that are no text come as Base64 in `key_base64`, `value_base64`.
//! The fields that name a record's origin (topic, offset, …) are ignored; other unknown fields are refused.
//!
//! The lines of `kcat -J` are accepted too. They have `payload` and `ts`, and their headers are a flat list of names and
//! values.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use klamm_backlog::time;
use serde_json::value::RawValue;

use crate::commands::produce::record::{Header, NewRecord};

/// Padding may be left out.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// The fields of an object, each as it is written.
type Fields<'l> = BTreeMap<String, &'l RawValue>;

/// Why a line is no record.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum JsonError {
    #[error("the line is not valid JSON: {0}")]
    Syntax(String),
    #[error(
        "character {0} is not valid UTF-8, which JSON requires; convert the file with iconv -t UTF-8"
    )]
    Encoding(usize),
    #[error("each JSON object must be on a single line; convert the file with jq -c . FILE")]
    SeveralLines,
    #[error(
        "the input is a JSON array, not one record per line; convert the file with jq -c '.[]' FILE"
    )]
    Array,
    #[error("the line is not a JSON object such as {{\"key\": \"k\", \"value\": \"v\"}}")]
    NotAnObject,
    #[error(
        "unknown field '{0}': valid fields are key, value, headers, partition, timestamp, key_base64, \
         value_base64; without --json each line is used as the value unchanged"
    )]
    UnknownField(String),
    #[error("'{field}' is {found}, not {wanted}")]
    WrongType {
        field: &'static str,
        wanted: &'static str,
        found: String,
    },
    #[error("both '{0}' and '{0}_base64' are present; use only one")]
    Twice(&'static str),
}

pub(crate) fn parse(line: &[u8]) -> Result<NewRecord, JsonError> {
    match str::from_utf8(line) {
        Ok(text) => parse_text(text),
        Err(error) => parse_binary_kcat(line).ok_or(JsonError::Encoding(error.valid_up_to() + 1)),
    }
}

/// kcat writes the bytes of binary data into its strings as they are, and escapes only control characters. Each byte
/// is therefore read as one character, and turned back afterwards. `None` if the line is not kcat's.
fn parse_binary_kcat(line: &[u8]) -> Option<NewRecord> {
    let text: String = line.iter().map(|byte| char::from(*byte)).collect();
    if !is_of_kcat(&serde_json::from_str(&text).ok()?) {
        return None;
    }

    let bytes = |text: &[u8]| -> Option<Vec<u8>> {
        let characters = str::from_utf8(text).ok()?.chars();
        characters
            .map(|character| u8::try_from(character).ok())
            .collect()
    };
    let mut record = parse_text(&text).ok()?;
    for (name, _) in &mut record.headers {
        *name = String::from_utf8(bytes(name.as_bytes())?).ok()?;
    }
    let values = record.headers.iter_mut().map(|(_, value)| value);
    for data in values.chain([&mut record.key, &mut record.value]).flatten() {
        *data = bytes(data)?;
    }
    Some(record)
}

/// Connect's envelope has a `payload` too, and is no record.
fn is_of_kcat(fields: &Fields<'_>) -> bool {
    fields.contains_key("payload")
        && ["tstype", "ts", "broker", "offset"]
            .iter()
            .any(|name| fields.contains_key(*name))
}

/// Gives kcat's fields their names in this format.
fn rename_kcat_fields(fields: &mut Fields<'_>) {
    for (theirs, ours) in [("payload", "value"), ("ts", "timestamp")] {
        if !fields.contains_key(ours)
            && let Some(value) = fields.remove(theirs)
        {
            fields.insert(ours.to_owned(), value);
        }
    }
    fields.remove("tstype");
    fields.remove("broker");
}

fn parse_text(text: &str) -> Result<NewRecord, JsonError> {
    let line = text.as_bytes();
    let object: &RawValue = serde_json::from_str(text).map_err(|error| syntax(line, &error))?;
    let mut fields = fields_of(object).ok_or_else(|| not_an_object(object))?;
    if is_of_kcat(&fields) {
        rename_kcat_fields(&mut fields);
    }

    let record = NewRecord {
        key: take_bytes(&mut fields, "key", "key_base64")?,
        value: take_bytes(&mut fields, "value", "value_base64")?,
        headers: take_headers(&mut fields)?,
        partition: take_partition(&mut fields)?,
        timestamp_ms: take_timestamp(&mut fields)?,
    };

    for origin in ["topic", "offset", "timestamp_type", "leader_epoch"] {
        fields.remove(origin);
    }
    match fields.into_iter().next() {
        Some((unknown, _)) => Err(JsonError::UnknownField(unknown)),
        None => Ok(record),
    }
}

/// Converts a syntax error. Its line number is left out: within one line it is always 1, which only
/// confuses.
fn syntax(line: &[u8], error: &serde_json::Error) -> JsonError {
    if error.is_eof() {
        return match line.trim_ascii_start().first() {
            Some(b'[') => JsonError::Array,
            _ => JsonError::SeveralLines,
        };
    }
    let message = error.to_string();
    let column = error.column();
    let what = message.split(" at line ").next().unwrap_or_default();
    JsonError::Syntax(format!("{what} at character {column}"))
}

fn not_an_object(value: &RawValue) -> JsonError {
    if value.get().starts_with('[') {
        JsonError::Array
    } else {
        JsonError::NotAnObject
    }
}

fn fields_of(value: &RawValue) -> Option<Fields<'_>> {
    serde_json::from_str(value.get()).ok()
}

fn text_of(value: &RawValue) -> Option<String> {
    serde_json::from_str(value.get()).ok()
}

fn take_bytes(
    fields: &mut Fields<'_>,
    plain: &'static str,
    coded: &'static str,
) -> Result<Option<Vec<u8>>, JsonError> {
    match (take(fields, plain), take(fields, coded)) {
        (Some(_), Some(_)) => Err(JsonError::Twice(plain)),
        (Some(value), None) if value.get().starts_with('"') => {
            let text = text_of(value).ok_or_else(|| wrong(plain, "Unicode", value))?;
            Ok(Some(text.into_bytes()))
        }
        (Some(value), None) => Ok(Some(value.get().as_bytes().to_vec())),
        (None, Some(value)) => {
            let decoded = text_of(value).and_then(|text| BASE64.decode(&*text).ok());
            decoded
                .map(Some)
                .ok_or_else(|| wrong(coded, "Base64", value))
        }
        (None, None) => Ok(None),
    }
}

/// Takes the headers: a list of `{"name": …, "value": …}`, kcat's list of names and values in turn, or an object if
/// no name repeats.
fn take_headers(fields: &mut Fields<'_>) -> Result<Vec<Header>, JsonError> {
    let Some(headers) = take(fields, "headers") else {
        return Ok(Vec::new());
    };
    if let Some(map) = fields_of(headers) {
        return map.into_iter().map(header_of_pair).collect();
    }
    let list: Result<Vec<&RawValue>, _> = serde_json::from_str(headers.get());
    let list = list.map_err(|_| wrong("headers", "a list or an object", headers))?;
    if list.len().is_multiple_of(2) && list.iter().step_by(2).all(|name| text_of(name).is_some()) {
        let (pairs, _) = list.as_chunks();
        return pairs
            .iter()
            .map(|&[name, value]| header_of_pair((text_of(name).unwrap_or_default(), value)))
            .collect();
    }
    list.into_iter().map(header_of_object).collect()
}

fn header_of_pair((name, value): (String, &RawValue)) -> Result<Header, JsonError> {
    let mut fields = Fields::from([("value".to_owned(), value)]);
    Ok((name, take_bytes(&mut fields, "value", "value_base64")?))
}

fn header_of_object(header: &RawValue) -> Result<Header, JsonError> {
    let no_header = || wrong("headers", "a list of objects with name and value", header);
    let mut fields = fields_of(header).ok_or_else(no_header)?;
    let name = take(&mut fields, "name")
        .and_then(text_of)
        .ok_or_else(no_header)?;
    let value = take_bytes(&mut fields, "value", "value_base64")?;
    match fields.into_iter().next() {
        Some((unknown, _)) => Err(JsonError::UnknownField(unknown)),
        None => Ok((name, value)),
    }
}

fn take_partition(fields: &mut Fields<'_>) -> Result<Option<i32>, JsonError> {
    let Some(value) = take(fields, "partition") else {
        return Ok(None);
    };
    let partition = value.get().parse().ok().filter(|partition| *partition >= 0);
    partition
        .map(Some)
        .ok_or_else(|| wrong("partition", "a partition number", value))
}

/// Takes the timestamp: milliseconds since 1970, or a datetime.
fn take_timestamp(fields: &mut Fields<'_>) -> Result<Option<i64>, JsonError> {
    let Some(value) = take(fields, "timestamp") else {
        return Ok(None);
    };
    let datetime = || time::parse_datetime(&text_of(value)?);
    let timestamp = value.get().parse().ok().or_else(datetime);
    timestamp
        .map(Some)
        .ok_or_else(|| wrong("timestamp", "milliseconds since 1970 or a datetime", value))
}

/// Removes and returns a field. `None` also if it is null.
fn take<'l>(fields: &mut Fields<'l>, name: &str) -> Option<&'l RawValue> {
    fields.remove(name).filter(|value| value.get() != "null")
}

fn wrong(field: &'static str, wanted: &'static str, found: &RawValue) -> JsonError {
    JsonError::WrongType {
        field,
        wanted,
        found: found.get().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(key: Option<&[u8]>, value: Option<&[u8]>) -> NewRecord {
        NewRecord {
            key: key.map(Into::into),
            value: value.map(Into::into),
            ..NewRecord::default()
        }
    }

    #[test]
    fn keys_and_values() {
        let table = [
            (r#"{}"#, record(None, None)),
            (r#"{"key":null,"value":null}"#, record(None, None)),
            (
                r#"{"key":"k","value":"ü"}"#,
                record(Some(b"k"), Some("ü".as_bytes())),
            ),
            (
                r#"{"value": {"b": 1.10, "a":12345678901234567890123} }"#,
                record(None, Some(br#"{"b": 1.10, "a":12345678901234567890123}"#)),
            ),
            (r#"{"value":1e3}"#, record(None, Some(b"1e3"))),
            (
                r#"{"key":7,"value":true}"#,
                record(Some(b"7"), Some(b"true")),
            ),
            (
                r#"{"key_base64":"/w==","value_base64":""}"#,
                record(Some(&[255]), Some(b"")),
            ),
            (
                r#"{"topic":"t","offset":5,"timestamp_type":"create","leader_epoch":0}"#,
                record(None, None),
            ),
        ];
        for (line, expected) in table {
            assert_eq!(parse(line.as_bytes()), Ok(expected), "{line}");
        }
    }

    #[test]
    fn headers_partition_and_timestamp() {
        let line = r#"{"headers":[{"name":"a","value":"1"},{"name":"a"},{"name":"b","value_base64":"AP8="}],"partition":3,"timestamp":-1}"#;
        let parsed = parse(line.as_bytes()).unwrap();
        let headers = [
            ("a", Some(b"1".to_vec())),
            ("a", None),
            ("b", Some(vec![0, 255])),
        ];
        assert_eq!(
            parsed.headers,
            headers.map(|(name, value)| (name.to_owned(), value))
        );
        assert_eq!((parsed.partition, parsed.timestamp_ms), (Some(3), Some(-1)));
        assert_eq!(
            parse(b"{\"key\":\"M\xfcnchen\"}"),
            Err(JsonError::Encoding(10))
        );
        let datetime = parse(br#"{"timestamp":"1970-01-01T00:00:01Z"}"#).unwrap();
        assert_eq!(datetime.timestamp_ms, Some(1000));
        let short = parse(br#"{"headers":{"a":"1","b":null}}"#).unwrap();
        assert_eq!(
            short.headers,
            [
                ("a".to_owned(), Some(b"1".to_vec())),
                ("b".to_owned(), None)
            ]
        );
    }

    #[test]
    fn the_lines_of_kcat_keep_their_bytes() {
        let start =
            br#"{"topic":"t","partition":2,"offset":0,"tstype":"create","ts":5,"broker":1,"#;
        let parse_end = |end: &[u8]| parse(&[start, end].concat()).unwrap();
        let expected = |key, value, headers| NewRecord {
            partition: Some(2),
            timestamp_ms: Some(5),
            headers,
            ..record(key, value)
        };

        assert_eq!(
            parse_end(r#""headers":["a","1","a",null],"key":"ü","payload":null}"#.as_bytes()),
            expected(
                Some("ü".as_bytes()),
                None,
                vec![("a".into(), Some(b"1".into())), ("a".into(), None)]
            )
        );
        assert_eq!(
            parse_end(b"\"headers\":[\"\xc3\xbc\",\"\xfe\"],\"key\":\"\xc3\xbc\",\"payload\":\"\xff\\u0000\\\"\"}"),
            expected(Some("ü".as_bytes()), Some(b"\xff\0\""), vec![("ü".into(), Some(vec![0xfe]))])
        );
        assert_eq!(
            parse(br#"{"payload":1,"schema":{}}"#),
            Err(JsonError::UnknownField("payload".into()))
        );
    }

    #[test]
    fn any_damage_to_a_line_of_kcat_is_a_record_or_an_error() {
        let line = b"{\"ts\":5,\"headers\":[\"a\",\"\xfe\",\"b\",null],\"key\":\"\\u00ff\",\"payload\":\"\xff\"}";
        assert!(parse(line).is_ok());
        for at in 0..line.len() {
            assert!(parse(&line[..at]).is_err());
            for byte in 0..=u8::MAX {
                let mut damaged = line.to_vec();
                damaged[at] = byte;
                drop(parse(&damaged));
            }
        }
    }

    #[test]
    fn what_is_wrong_is_named() {
        let table = [
            ("7", "the line is not a JSON object"),
            ("[]", "jq -c '.[]'"),
            ("[", "jq -c '.[]'"),
            ("{", "on a single line"),
            (
                "key: 1",
                "the line is not valid JSON: expected value at character 1",
            ),
            (r#"{"vlaue":"x"}"#, "unknown field 'vlaue'"),
            (
                r#"{"key":"a","key_base64":"YQ=="}"#,
                "both 'key' and 'key_base64'",
            ),
            (
                r#"{"value_base64":"!"}"#,
                "'value_base64' is \"!\", not Base64",
            ),
            (
                r#"{"value":"\ud800"}"#,
                "'value' is \"\\ud800\", not Unicode",
            ),
            (r#"{"value_base64":1}"#, "'value_base64' is 1, not Base64"),
            (r#"{"partition":-1}"#, "'partition' is -1"),
            (r#"{"partition":"0"}"#, "'partition' is \"0\""),
            (
                r#"{"timestamp":1.5}"#,
                "'timestamp' is 1.5, not milliseconds",
            ),
            (r#"{"headers":"a"}"#, "'headers' is \"a\""),
            (r#"{"headers":["a"]}"#, "'headers' is \"a\""),
            (
                r#"{"headers":[{"value":"a"}]}"#,
                "'headers' is {\"value\":\"a\"}",
            ),
            (r#"{"headers":[{"name":"a","x":1}]}"#, "unknown field 'x'"),
        ];
        for (line, message) in table {
            let error = parse(line.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(message), "{line}: {error}");
        }
    }

    #[test]
    fn base64_needs_no_padding() {
        for (plain, coded) in [
            ("", ""),
            ("f", "Zg=="),
            ("fo", "Zm8="),
            ("foo", "Zm9v"),
            ("foob", "Zm9vYg=="),
        ] {
            assert_eq!(BASE64.decode(coded).unwrap(), plain.as_bytes());
            assert_eq!(
                BASE64.decode(coded.trim_end_matches('=')).unwrap(),
                plain.as_bytes()
            );
        }
    }

    #[test]
    fn what_is_no_base64_is_refused() {
        for text in ["A", "AB=C", "A===", "a b=", "ä"] {
            assert!(BASE64.decode(text).is_err(), "{text}");
        }
    }
}
