//! Reads the part `records` of a file, each entry of which lists the first records of a topic.

use serde::de::IgnoredAny;

use super::super::Settings;
use super::Result;
use super::parse::Loader;
use super::tree::Node;

/// A record for a topic that has never had one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FirstRecord {
    /// Its key: text as it was written, or a list or a map as JSON.
    pub key: Option<String>,
    /// Its value, in the same way. `None` is a tombstone.
    pub value: Option<String>,
    /// Its headers.
    pub headers: Settings,
    /// `None` leaves the partition to the key.
    pub partition: Option<i32>,
}

/// Reads the records of one topic. An entry with `file` gives a record for each line that is not blank, all with the
/// entry's key, headers and partition. `load` returns a file's text.
pub(super) fn read(node: &Node, load: Loader<'_>) -> Result<Vec<FirstRecord>> {
    let mut records = Vec::new();
    for item in node.list()? {
        let fields = item.fields(&["key", "value", "file", "headers", "partition"])?;
        let mut record = FirstRecord {
            key: fields.get("key").and_then(|node| content(node)),
            partition: fields
                .get("partition")
                .copied()
                .map(partition)
                .transpose()?,
            ..FirstRecord::default()
        };
        if let Some(headers) = fields.get("headers") {
            for (name, value) in headers.entries()? {
                record
                    .headers
                    .insert(name.clone(), value.text()?.to_owned());
            }
        }

        match (fields.get("value"), fields.get("file")) {
            (Some(value), None) => records.push(FirstRecord {
                value: content(value),
                ..record
            }),
            (None, Some(file)) => {
                let name = file.text()?;
                let text = load(name)
                    .map_err(|error| file.error(format!("cannot read {name}: {error}")))?;
                if is_indented_json(&text) {
                    return Err(file.error(format!(
                        "{name} contains multi-line JSON, but each line becomes a record; write one value per line, \
                         as jq -c does"
                    )));
                }

                let lines = text
                    .split(['\n', '\r'])
                    .filter(|line| !line.trim().is_empty());
                records.extend(lines.map(|line| FirstRecord {
                    value: Some(line.to_owned()),
                    ..record.clone()
                }));
            }
            _ => {
                return Err(item.error(
                    "a record needs exactly one of value and file (with one value per line)",
                ));
            }
        }
    }
    Ok(records)
}

/// Whether a text begins with a JSON value that goes on in the next line.
fn is_indented_json(text: &str) -> bool {
    let text = text.trim_start();
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    matches!(values.next(), Some(Ok(_))) && text[..values.byte_offset()].contains(['\n', '\r'])
}

fn content(node: &Node) -> Option<String> {
    let text = || node.text().map_or_else(|_| node.to_json(), str::to_owned);
    (!node.is_null()).then(text)
}

fn partition(node: &Node) -> Result<i32> {
    let text = node.text()?;
    let index = text.trim().parse().ok().filter(|index| *index >= 0);
    index.ok_or_else(|| {
        node.error(format!(
            "expected a partition number of 0 or more, not {text}"
        ))
    })
}

#[cfg(test)]
mod tests {
    use klamm_random::Random;

    use super::super::File;

    fn parse(text: &str) -> super::Result<File> {
        File::parse(text, &|_| Ok("one\r\n\r\ntwo\r\n".to_owned()))
    }

    #[test]
    fn values_keep_their_types_and_digits() {
        let file = parse(
            "connectors: {copy: {connector.class: FileStreamSink, topics: [a, b]}}
records:
  orders:
    - key: 007
      value: {id: 12345678901234567890123, price: 1.10, zip: 01067, code: \"7\", paid: True, tags: [no, ~]}
    - {key: gone, value: null, partition: 0, headers: {by: ann}}
    - file: more.txt
",
        )
        .unwrap();
        assert_eq!(file.connectors.as_ref().unwrap()["copy"]["topics"], "a,b");

        let records = &file.records.as_ref().unwrap()["orders"];
        let values: Vec<_> = records
            .iter()
            .map(|record| record.value.as_deref())
            .collect();
        let order = r#"{"id":12345678901234567890123,"price":1.10,"zip":"01067","code":"7","paid":true,"tags":["no",null]}"#;
        assert_eq!(values, [Some(order), None, Some("one"), Some("two")]);
        assert_eq!(records[0].key.as_deref(), Some("007"));
        assert_eq!(parse(&file.to_yaml()).unwrap(), file);
    }

    #[test]
    fn a_damaged_file_is_refused_or_written_as_it_was_read() {
        let sample = include_str!("../../../../../examples/definitions/stack.yaml");
        let mut random = Random::new(3);
        for _ in 0..300 {
            let mut bytes = sample.as_bytes().to_vec();
            let at = random.index(bytes.len());
            bytes[at] = *random.pick(b" \n:-*&[]{}\"'|#~0");

            if let Ok(file) = parse(&String::from_utf8_lossy(&bytes)) {
                let again = parse(&file.to_yaml()).unwrap();
                assert_eq!(again.records, file.records);
                assert_eq!(again.connectors, file.connectors);
            }
        }
    }

    #[test]
    fn indented_json_is_not_cut_into_lines() {
        let read = |values: &str| {
            File::parse("records: {a: [{file: a.json}]}", &|_| Ok(values.to_owned()))
        };
        for indented in ["[\n{\"id\": 1},\n{\"id\": 2}\n]", "\n{\r\n\"id\": 1}\r\n{}"] {
            let error = read(indented).unwrap_err().to_string();
            assert!(error.contains("multi-line JSON"), "{error}");
        }
        for lines in ["\n{\"id\": 1}\n{\"id\": 2}\n", "1\n2", "[warn] a\n[warn] b"] {
            assert_eq!(read(lines).unwrap().records.unwrap()["a"].len(), 2);
        }
    }

    #[test]
    fn incomplete_entries_are_refused() {
        for (text, problem) in [
            ("records: {a: [{key: k}]}", "exactly one of value"),
            ("records: {a: [{id: 1}]}", "unknown key"),
            ("records: {a: [{value: v, partition: -1}]}", "of 0 or more"),
            ("connectors: {a: {topics: b}}", "needs connector.class"),
            (
                "connectors: {a: {connector.class: c, name: b}}",
                "a different name, b",
            ),
        ] {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.contains(problem), "{text}: {error}");
        }
    }
}
