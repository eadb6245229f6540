//! `--latest`: a topic as a table, with the last value of each key.

use std::collections::HashMap;
use std::sync::Arc;

use klamm_client::{Consumer, TopicPartition};
use klamm_filter::evident_integer;
use klamm_reader::{Ranges, Scan};

use crate::commands::consume::printer::Printer;
use crate::commands::consume::reader::failure;
use crate::commands::consume::record::{ConsumedRecord, TimestampSource, damaged};
use crate::terminal::count::counted;
use crate::terminal::failure::{Failure, note};
use crate::terminal::progress_line::ProgressLine;

/// The memory of the table, and what an entry takes besides its data.
const TABLE_BYTES_MAX: usize = 2 << 30;
const ENTRY_BYTES: usize = 200;

/// The last record of each key in each partition. Tombstones stay in it, since a key may have older records in
/// another partition.
#[derive(Default)]
struct Table {
    entries: HashMap<TableKey, Vec<Entry>>,
    bytes: usize,
    keyless: u64,
}

/// A topic and a key.
type TableKey = (Arc<str>, Vec<u8>);

struct Entry {
    partition: i32,
    offset: i64,
    timestamp_ms: i64,
    timestamp_source: TimestampSource,
    headers: Vec<(String, Option<Vec<u8>>)>,
    value: Option<Vec<u8>>,
}

/// Reads the ranges, and then prints each key that no tombstone has deleted, in the order of the log.
pub(super) async fn print(
    mut consumer: Consumer,
    ranges: &Ranges,
    mut printer: Printer,
) -> Result<(), Failure> {
    let table = read(&mut consumer, ranges).await?;
    let latest = table
        .entries
        .iter()
        .filter_map(|(key, entries)| Some((key, newest(entries)?)));
    let mut entries: Vec<_> = latest.filter(|(_, entry)| entry.value.is_some()).collect();
    entries.sort_unstable_by_key(|((topic, _), entry)| (topic, entry.partition, entry.offset));

    for ((topic, key), entry) in entries {
        if !printer.wants_more() {
            break;
        }
        printer.print_one(&entry.record(topic, key)).await?;
    }
    printer.finish()?;

    if table.keyless > 0 {
        note(&format!(
            "skipped {} without a key",
            counted(table.keyless, "record")
        ));
    }
    if let Some(warning) = table.split_keys() {
        note(&warning);
    }
    Ok(())
}

/// Only time orders the records of different partitions. Of two with the same time, that of the higher partition counts.
fn newest(entries: &[Entry]) -> Option<&Entry> {
    entries
        .iter()
        .max_by_key(|entry| (entry.timestamp_ms, entry.partition))
}

async fn read(consumer: &mut Consumer, ranges: &Ranges) -> Result<Table, Failure> {
    let mut table = Table::default();
    let mut progress = ProgressLine::new(true);
    let mut scan = Scan::begin(consumer, ranges).map_err(failure)?;

    while let Some((records, end)) = scan.next(consumer).await.map_err(failure)? {
        for record in &records {
            let record = record.map_err(|error| damaged(&records, &error))?;
            if record.offset < end {
                table.add(records.partition(), &ConsumedRecord::new(&records, &record));
            }
        }

        if table.bytes > TABLE_BYTES_MAX {
            return Err(Failure::new(format!(
                "the latest values take more than {} GiB of memory; select fewer partitions with --partitions",
                TABLE_BYTES_MAX >> 30
            )));
        }
        progress.show(|| {
            format!(
                "reading to the end of the topic: {} so far",
                counted(table.entries.len() as u64, "key")
            )
        });
    }
    Ok(table)
}

impl Table {
    fn add(&mut self, partition: &TopicPartition, record: &ConsumedRecord<'_>) {
        let Some(key) = record.key else {
            self.keyless += 1;
            return;
        };
        let name = (partition.topic.clone(), key.to_vec());

        let entries = self
            .entries
            .entry(name)
            .or_insert_with(|| Vec::with_capacity(1));
        if let Some(at) = entries
            .iter()
            .position(|known| known.partition == record.partition)
        {
            self.bytes -= key.len() + entries.swap_remove(at).size();
        }

        let entry = Entry::new(record);
        self.bytes += key.len() + entry.size();
        entries.push(entry);
    }

    /// Returns a warning if a key is in several partitions, and one of them has a value for it that is not shown.
    fn split_keys(&self) -> Option<String> {
        let hides_value = |entries: &[Entry]| {
            let shown = newest(entries).map(|entry| entry.partition);
            entries
                .iter()
                .any(|entry| Some(entry.partition) != shown && entry.value.is_some())
        };
        let split: Vec<_> = self
            .entries
            .iter()
            .filter(|(_, entries)| hides_value(entries))
            .collect();
        let ((topic, key), entries) = split.iter().min_by_key(|(key, _)| key)?;

        let mut partitions: Vec<_> = entries.iter().map(|entry| entry.partition).collect();
        partitions.sort_unstable();
        let shown_key = evident_integer(key).map_or_else(
            || String::from_utf8_lossy(key).into_owned(),
            |number| number.to_string(),
        );
        Some(format!(
            "warning: found {} in several partitions, such as {shown_key} in partitions {partitions:?} of \
             {topic}. The newest record is shown here, but compaction keeps the value in each partition, \
             so a deleted key can come back. Delete an old value with a tombstone in its own partition \
             (klamm produce --partition)",
            counted(split.len() as u64, "key")
        ))
    }
}

impl Entry {
    fn new(record: &ConsumedRecord<'_>) -> Self {
        let headers = record.headers.iter();
        let headers = headers.map(|(name, value)| (name.to_string(), value.map(<[u8]>::to_vec)));
        Self {
            partition: record.partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            timestamp_source: record.timestamp_source,
            headers: headers.collect(),
            value: record.value.map(<[u8]>::to_vec),
        }
    }

    fn size(&self) -> usize {
        let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let headers = self
            .headers
            .iter()
            .map(|(name, value)| name.len() + length(value));
        ENTRY_BYTES + length(&self.value) + headers.sum::<usize>()
    }

    fn record<'e>(&'e self, topic: &'e str, key: &'e [u8]) -> ConsumedRecord<'e> {
        let headers = self.headers.iter();
        let headers = headers.map(|(name, value)| (name.as_str().into(), value.as_deref()));
        ConsumedRecord {
            topic,
            partition: self.partition,
            offset: self.offset,
            timestamp_ms: self.timestamp_ms,
            timestamp_source: self.timestamp_source,
            headers: headers.collect(),
            key: Some(key),
            value: self.value.as_deref(),
        }
    }
}
