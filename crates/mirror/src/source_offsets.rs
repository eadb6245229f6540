//! The source partitions and offsets that the connectors store in Connect's offsets topic.

use klamm_client::TopicPartition;
use klamm_connect::Error;
use klamm_connect::data::{Map, Value};

/// Returns the source partition for a partition of a `cluster` or of a `group`.
pub(crate) fn source_partition(scope: &str, name: &str, partition: &TopicPartition) -> Map {
    Map::from([
        ("topic", (&*partition.topic).into()),
        ("partition", partition.partition.into()),
        (scope, name.into()),
    ])
}

/// Checks offsets that a user wants to set. A reset always passes, so that junk can be removed.
pub(crate) fn check(
    offsets: &[(Map, Option<Map>)],
    keys: &[&str],
    offset_max: i64,
) -> Result<bool, Error> {
    for (partition, offset) in offsets {
        let Some(offset) = offset else { continue };
        for &key in keys {
            if key == "partition" {
                check_number(partition, key, i32::MAX.into())?;
            } else if partition.get(key).and_then(Value::as_str).is_none() {
                return Err(Error::new(format!(
                    "Each source partition needs the key '{key}' with a string value"
                )));
            }
        }
        check_number(offset, "offset", offset_max)?;
    }
    Ok(true)
}

fn check_number(map: &Map, key: &str, max: i64) -> Result<(), Error> {
    match map.get(key).and_then(Value::as_i64) {
        Some(number) if (0..=max).contains(&number) => Ok(()),
        _ => Err(Error::new(format!(
            "Each source {key} needs the key '{key}' with an integer from 0 to {max}"
        ))),
    }
}
