//! The topics of a copy, as a reader sees them who keeps the last record of each key.
//!
//! A topic has no index, so each look at some rows reads it whole. Its last records are found in temporary files.
//!
//! A copy's topic has the change events of one table of a database, which is the source.

mod events;

use std::time::Duration;

use klamm_client::{Consumer, ConsumerConfig, Event, StartAt, TopicPartition};
use klamm_connect_api::{Context, Error};
use tokio::runtime::Handle;
use tokio::time::timeout;

use self::events::{Entry, Events};
use super::{Column, Layout, Projection, RowVisitor, TableName, Tables};
use crate::limits::SPILL_FILE_BYTES_MAX;
use crate::spill::{SPILL_FAILED, Spill, Spills};
use crate::values::{Kind, Value};

const FETCH_TIMEOUT: Duration = Duration::from_secs(60);

struct Topics {
    consumer: Consumer,
    runtime: Handle,
}

/// The consumer has to read only committed records, and to report the ends of partitions.
pub(super) fn open(config: ConsumerConfig) -> Result<Box<dyn Tables>, Error> {
    Ok(Box::new(Topics {
        consumer: Consumer::new(config).context("the client's settings are not valid")?,
        runtime: Handle::current(),
    }))
}

impl Tables for Topics {
    fn describe(&mut self, _: &TableName) -> Result<Option<Layout>, Error> {
        Err(Error::new(
            "a topic can only be compared as the target of a copy",
        ))
    }

    /// Each record names its own fields. So a topic has the columns of its source, and a record lacks some at most.
    fn describe_copy(
        &mut self,
        table: &TableName,
        source: &Layout,
    ) -> Result<Option<Layout>, Error> {
        let carried = source.columns.iter().filter(|column| !column.is_generated);
        let columns = carried.map(|column| Column {
            kind: Kind::Text,
            ..column.clone()
        });
        Ok(Some(Layout {
            columns: columns.collect(),
            key: Vec::new(),
            from: table.table.clone(),
        }))
    }

    fn read(
        &mut self,
        reading: &Projection,
        _condition: Option<&str>,
        visit: RowVisitor<'_>,
    ) -> Result<(), Error> {
        let Layout { columns, from, .. } = &reading.layout;
        let names = reading
            .columns
            .iter()
            .map(|index| columns[*index].name.clone());
        let mut events = Events::new(names.collect());

        let mut spill = Spill::new();
        // A key's form is the names of its fields, and which of them are texts. This is the form of the
        // newest row's key.
        let mut present_form = Vec::new();
        let mut encoded = Vec::new();
        let mut on_record = |key: Option<&[u8]>, value: Option<&[u8]>| {
            // A record that has only the table's definition changes no row.
            let Some(Entry { key, row }) = events.read(key, value)? else {
                return Ok(());
            };
            // An empty payload stands for a deleted row. A row begins with an extra null, so that one without
            // columns is not empty.
            encoded.clear();
            if let Some(row) = row {
                Value::Null.encode(&mut encoded);
                row.iter().for_each(|value| value.encode(&mut encoded));
                present_form.clone_from(&key.form);
            }
            spill
                .add(&[key.form, key.values].concat(), &encoded)
                .context(SPILL_FAILED)
        };
        self.runtime
            .block_on(consume(&mut self.consumer, from, &mut on_record))?;

        // After a change of the key, the source sends all rows again. The rows under keys of the old form are void.
        // `Spills` takes the files of two sides, of which the second is empty here, and returns the keys in portions.
        let mut spills =
            Spills::new(spill, Spill::new(), SPILL_FILE_BYTES_MAX).context(SPILL_FAILED)?;
        while let Some(last) = spills.take_last_payloads().context(SPILL_FAILED)? {
            for (key, encoded) in last {
                if key.starts_with(&present_form) && !encoded.is_empty() {
                    let mut row =
                        Value::decode_all(&encoded).ok_or_else(|| Error::new(SPILL_FAILED))?;
                    // This is the extra null.
                    row.remove(0);
                    visit(row)?;
                }
            }
        }
        Ok(())
    }
}

type OnRecord<'v> = &'v mut dyn FnMut(Option<&[u8]>, Option<&[u8]>) -> Result<(), Error>;

/// Visits the keys and values of a topic, up to the end that it had when its first records arrived.
async fn consume(
    consumer: &mut Consumer,
    topic: &str,
    on_record: OnRecord<'_>,
) -> Result<(), Error> {
    let failed = format!("could not fetch from {topic}");
    let found = consumer.topic(topic).await.context(&failed)?;
    if found.partitions.len() != 1 {
        return Err(Error::new(format!(
            "{topic} has several partitions, but the topics of a database copy must have exactly one"
        )));
    }

    let partition = TopicPartition::new(topic, 0);
    consumer
        .assign([(partition.clone(), StartAt::Earliest)])
        .context(&failed)?;
    let mut end = None;
    loop {
        let event = timeout(FETCH_TIMEOUT, consumer.next()).await;
        match event.context(&failed)?.context(&failed)? {
            Event::Records(records) => {
                for record in &records {
                    let record = record.context(&failed)?;
                    on_record(record.key, record.value)
                        .context(format!("the record at offset {}", record.offset))?;
                }
                // The first high watermark stays the end, or a busy topic might never be finished.
                end = end.or(consumer.high_watermark(&partition));
                if end.is_some_and(|end| records.next_offset() >= end) {
                    break;
                }
            }
            Event::EndOfPartition { .. } => break,
            _ => {}
        }
    }
    // The consumer is kept for the next read, and must not fetch meanwhile.
    consumer.assign([]).context(failed)
}
