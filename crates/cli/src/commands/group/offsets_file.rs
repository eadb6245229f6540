//! Offsets of a group as lines of `topic,partition,offset`, the format of Kafka's kafka-consumer-groups.
//! Spreadsheets add a header, a line `sep=,`, quotes, empty cells and empty rows.

use std::collections::BTreeMap;

use klamm_client::TopicPartition;

/// Reads a file's text. A line may begin with the name of a group. The lines of other groups are
/// skipped.
pub(super) fn parse(text: &str, group: &str) -> Result<BTreeMap<TopicPartition, i64>, String> {
    let mut offsets = BTreeMap::new();
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    for (at, line) in text.lines().enumerate() {
        let mut cells: Vec<&str> = line.split([',', ';', '\t']).map(unquoted).collect();
        while cells.pop_if(|cell| cell.is_empty()).is_some() {}
        let cells = match cells.as_slice() {
            [] => continue,
            [first, ..] if at == 0 && first.starts_with("sep=") => continue,
            ["topic", "partition", ..] | [_, "topic", "partition", ..] if at == 0 => continue,
            [other, _, _, _] if *other != group => continue,
            [_, cells @ ..] if cells.len() == 3 => cells,
            cells => cells,
        };

        let (partition, offset) = entry(cells).ok_or_else(|| {
            format!(
                "line {} is '{line}', but should be a topic, a partition and an offset, such as orders,0,42",
                at + 1
            )
        })?;
        offsets.insert(partition, offset);
    }

    if offsets.is_empty() {
        Err(format!("the file has no offsets for group {group}"))
    } else {
        Ok(offsets)
    }
}

fn unquoted(cell: &str) -> &str {
    let cell = cell.trim();
    cell.strip_prefix('"')
        .and_then(|cell| cell.strip_suffix('"'))
        .unwrap_or(cell)
}

fn entry(cells: &[&str]) -> Option<(TopicPartition, i64)> {
    let [topic, partition, offset] = cells else {
        return None;
    };
    let partition = partition.parse().ok().filter(|partition| *partition >= 0)?;
    let offset = offset.parse().ok().filter(|offset| *offset >= 0)?;
    (!topic.is_empty()).then(|| (TopicPartition::new(topic, partition), offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_of_kafka_and_of_spreadsheets_are_read() {
        let expected = BTreeMap::from([
            (TopicPartition::new("a", 0), 5),
            (TopicPartition::new("b", 1), 7),
        ]);
        let texts = [
            "a,0,5\nb,1,7\n",
            "\"a\",0,5\r\n\"b\",1,7\r\n\r\n",
            "topic;partition;offset\na; 0; 5\nb;1;7",
            "g,a,0,5\nother,a,0,6\ng,b,1,7\n",
            "sep=,\ra,0,5,\r,,\rb,1,7,\r",
        ];
        for text in texts {
            assert_eq!(parse(text, "g"), Ok(expected.clone()), "{text}");
        }
    }

    #[test]
    fn what_is_no_offset_names_its_line() {
        for text in [
            "a,0,5\na,0\n",
            "a,0,5\na,x,5\n",
            "a,0,5\na,0,-1\n",
            "a,0,5\n,0,1\n",
        ] {
            let error = parse(text, "g").unwrap_err();
            assert!(error.starts_with("line 2 is"), "{text}: {error}");
        }
        assert!(
            parse("other,a,0,6\n", "g")
                .unwrap_err()
                .contains("no offsets")
        );
    }
}
