//! `--json`: one object a line for every record, as `klamm produce --json` reads it back:
//! `{"topic":"t","partition":0,"offset":5,"timestamp":1700000000000,"timestamp_type":"create","headers":[…],"key":"k","value":"v"}`.
//!
//! A key or value that is no UTF-8 comes as Base64, in a field whose name ends in `_base64`.

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::commands::consume::format::push_number;
use crate::commands::consume::record::{ConsumedRecord, TimestampSource};
use crate::commands::consume::schema::DecodedRecord;
use crate::terminal::printable::{has_late_control, printable_json};

/// Appends the record and a line feed to `out`.
pub(crate) fn write(record: &ConsumedRecord<'_>, out: &mut Vec<u8>) {
    write_start(record, out);
    write_bytes(out, "key", record.key);
    out.push(b',');
    write_bytes(out, "value", record.value);
    out.extend_from_slice(b"}\n");
}

/// The same with the key and the value as the console exports them, where JSON is no string.
pub(super) fn write_decoded(
    record: &ConsumedRecord<'_>,
    decoded: &DecodedRecord<'_>,
    out: &mut Vec<u8>,
) {
    write_start(record, out);
    let end = format!(
        "{},{}}}\n",
        decoded.key.json_member("key"),
        decoded.value.json_member("value")
    );
    out.extend_from_slice(printable_json(&end).as_bytes());
}

/// Writes all that stands before the key.
fn write_start(record: &ConsumedRecord<'_>, out: &mut Vec<u8>) {
    out.extend_from_slice(b"{\"topic\":");
    write_text(out, record.topic);
    out.extend_from_slice(b",\"partition\":");
    push_number(out, record.partition.into());
    out.extend_from_slice(b",\"offset\":");
    push_number(out, record.offset);
    out.extend_from_slice(b",\"timestamp\":");
    push_number(out, record.timestamp_ms);
    out.extend_from_slice(match record.timestamp_source {
        TimestampSource::Create => b",\"timestamp_type\":\"create\"",
        TimestampSource::LogAppend => b",\"timestamp_type\":\"log_append\"",
    });

    write_headers(record, out);
    out.push(b',');
}

/// Writes the field `headers`, unless the record has none.
fn write_headers(record: &ConsumedRecord<'_>, out: &mut Vec<u8>) {
    if record.headers.is_empty() {
        return;
    }

    out.extend_from_slice(b",\"headers\":[");
    for (index, (name, value)) in record.headers.iter().enumerate() {
        out.extend_from_slice(if index == 0 {
            b"{\"name\":"
        } else {
            b",{\"name\":"
        });
        write_text(out, name);
        out.push(b',');
        write_bytes(out, "value", *value);
        out.push(b'}');
    }
    out.push(b']');
}

/// Writes `"name":"text"`, `"name_base64":"…"` or `"name":null`.
fn write_bytes(out: &mut Vec<u8>, name: &str, bytes: Option<&[u8]>) {
    out.push(b'"');
    out.extend_from_slice(name.as_bytes());
    match bytes.map(|bytes| (bytes, str::from_utf8(bytes))) {
        None => out.extend_from_slice(b"\":null"),
        Some((_, Ok(text))) => {
            out.extend_from_slice(b"\":");
            write_text(out, text);
        }
        Some((bytes, Err(_))) => {
            out.extend_from_slice(b"_base64\":\"");
            out.extend_from_slice(BASE64_STANDARD.encode(bytes).as_bytes());
            out.push(b'"');
        }
    }
}

fn write_text(out: &mut Vec<u8>, text: &str) {
    let start = out.len();
    serde_json::to_writer(&mut *out, text)
        .expect("text is always JSON, and a vector takes every write");
    // These two checks look at a word at a time, and most text passes them.
    let is_plain = text.is_ascii() && !text.as_bytes().contains(&0x7f);
    if !is_plain && has_late_control(text) {
        let json = String::from_utf8(out.split_off(start)).expect("JSON is UTF-8");
        out.extend_from_slice(printable_json(&json).as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::produce::{json, record::NewRecord};

    fn record<'a>(
        headers: Vec<(&'static str, Option<&'a [u8]>)>,
        value: Option<&'a [u8]>,
    ) -> ConsumedRecord<'a> {
        ConsumedRecord {
            topic: "t",
            partition: 3,
            offset: 42,
            timestamp_ms: 5,
            timestamp_source: TimestampSource::Create,
            headers: headers
                .into_iter()
                .map(|(name, value)| (name.into(), value))
                .collect(),
            key: None,
            value,
        }
    }

    fn written(record: &ConsumedRecord<'_>) -> String {
        let mut out = Vec::new();
        write(record, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn one_object_a_line() {
        let start =
            r#"{"topic":"t","partition":3,"offset":42,"timestamp":5,"timestamp_type":"create","#;
        let table = [
            (record(vec![], None), r#""key":null,"value":null}"#),
            (
                record(vec![], Some(b"a\"\n")),
                r#""key":null,"value":"a\"\n"}"#,
            ),
            (
                record(vec![], Some(b"\xff")),
                r#""key":null,"value_base64":"/w=="}"#,
            ),
            (
                record(vec![("a", Some(b"1")), ("b", None)], Some(b"")),
                r#""headers":[{"name":"a","value":"1"},{"name":"b","value":null}],"key":null,"value":""}"#,
            ),
        ];
        for (record, end) in table {
            assert_eq!(written(&record), format!("{start}{end}\n"));
        }
    }

    #[test]
    fn produce_reads_what_consume_wrote() {
        let line = written(&record(
            vec![("h", Some(b"\xfe")), ("h", None)],
            Some(b"\x00\xff"),
        ));
        let expected = NewRecord {
            key: None,
            value: Some(vec![0, 255]),
            headers: vec![("h".into(), Some(vec![0xfe])), ("h".into(), None)],
            partition: Some(3),
            timestamp_ms: Some(5),
        };
        assert_eq!(json::parse(line.as_bytes()), Ok(expected));
    }
}
