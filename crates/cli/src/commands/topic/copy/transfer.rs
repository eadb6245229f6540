//! Reads the ranges of a copy, and writes each record that the filter admits.

use std::collections::VecDeque;

use klamm_client::{
    Acks, Consumer, Delivery, DeliveryError, Header, Producer, ProducerConfig, ProducerRecord,
    Record, Records,
};
use klamm_reader::{Ranges, Scan};
use klamm_registry::{KEY_HEADER, Payload, VALUE_HEADER};

use super::copied_keys::CopiedKeys;
use super::schemas::Schemas;
use super::{Plan, not_read};
use crate::commands::consume::record::{Consumed, damaged};
use crate::commands::consume::schema::Decoding;
use crate::commands::consume::selection::Selection;
use crate::commands::produce::placement::{Partitioner, Placement};
use crate::signals::asked_to_stop;
use crate::terminal::count::counted;
use crate::terminal::failure::{Context, Failure, note};
use crate::terminal::progress_line::ProgressLine;

/// The largest record that is copied. The target's own limit usually is far lower.
const RECORD_BYTES_MAX: usize = 128 << 20;
/// The numbers by which `Schemas` tells keys from values.
const KEY_PART: usize = 0;
const VALUE_PART: usize = 1;

pub(super) struct Transfer {
    filter: Option<(Selection, Decoding)>,
    /// The keys that a filtered copy of a compacted topic has written. Their tombstones are copied despite the filter.
    keys: Option<CopiedKeys>,
    /// `None` in a dry run.
    route: Option<Route>,
    counts: Counts,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) read: u64,
    /// The records that the target has acknowledged; in a dry run, those that it would get.
    pub(super) copied: u64,
}

/// The way into the target.
pub(super) struct Route {
    producer: Producer,
    topic: String,
    partition_count: i32,
    partitioner: Partitioner,
    /// Whether the user has named the partitioner.
    is_chosen: bool,
    has_placed_keys: bool,
    /// Whether a record stays in the partition with its number.
    keeps_partitions: bool,
    /// How the source's keys are placed.
    placement: Placement,
    pending: VecDeque<Delivery>,
}

impl Transfer {
    pub(super) fn new(
        filter: Option<(Selection, Decoding)>,
        keys: Option<CopiedKeys>,
        route: Option<Route>,
    ) -> Self {
        Self {
            filter,
            keys,
            route,
            counts: Counts::default(),
        }
    }

    pub(super) async fn run(
        &mut self,
        consumer: &mut Consumer,
        ranges: &Ranges,
        schemas: &mut Schemas,
    ) -> Result<(), Failure> {
        let total: i64 = ranges.values().map(|range| range.end - range.start).sum();
        let mut progress = ProgressLine::new(/* is_quiet_terminal */ true);
        let mut scan = Scan::begin(consumer, ranges).map_err(not_read)?;

        while let Some((records, end)) = scan.next(consumer).await.map_err(not_read)? {
            for record in &records {
                let record = record.map_err(|error| damaged(&records, &error))?;
                // A batch may reach beyond the end of its partition's range.
                if record.offset >= end {
                    break;
                }
                self.counts.read += 1;
                let passes = self.passes_filter(&records, &record).await?;
                let keys = self.keys.as_mut();
                if !keys.map_or(passes, |keys| keys.admits(&record, passes)) {
                    continue;
                }

                match &mut self.route {
                    Some(route) => {
                        let place = || Consumed::new(&records, &record).place();
                        let partition = records.partition().partition;
                        route
                            .send(partition, &record, schemas)
                            .await
                            .context(place)?;
                    }
                    None => self.counts.copied += 1,
                }
            }

            self.count_acknowledged().map_err(not_written)?;
            progress.show(|| format!("{} of at most {total} records read", self.counts.read));
        }
        Ok(())
    }

    /// Waits for the records that were sent. A failure says how many the target has got.
    pub(super) async fn finish(
        mut self,
        mut outcome: Result<(), Failure>,
        target: &str,
    ) -> Result<Counts, Failure> {
        if let Some(route) = &self.route {
            tokio::select! {
                biased;
                () = route.producer.flush() => {}
                Ok(()) = asked_to_stop() => outcome = outcome.and(Err(Failure::new("interrupted"))),
            }
            // Counting goes on behind each failed record. `and` keeps the first failure.
            while let Err(error) = self.count_acknowledged() {
                outcome = outcome.and(Err(not_written(error)));
            }
        }

        match (outcome, self.route) {
            (Err(failure), Some(_)) => {
                let written = counted(self.counts.copied, "record");
                return Err(Failure::new(format!(
                    "{failure}; the copy is incomplete, and {target} has acknowledged {written}"
                )));
            }
            (Err(failure), None) => return Err(failure),
            (Ok(()), Some(route)) => route.close().await,
            (Ok(()), None) => {}
        }

        // The user is warned of filter fields that no record had, and of copied keys whose latest value was filtered
        // out.
        if let Some((selection, _)) = &mut self.filter {
            selection.name_unknown_fields();
        }
        if let Some(keys) = &self.keys {
            keys.note_outdated();
        }
        Ok(self.counts)
    }

    /// A record that cannot be decoded might pass the filter, so it ends the copy.
    async fn passes_filter(
        &mut self,
        records: &Records,
        record: &Record<'_>,
    ) -> Result<bool, Failure> {
        let Some((selection, decoding)) = &mut self.filter else {
            return Ok(true);
        };
        let record = Consumed::new(records, record);
        let Some(decoded) = decoding.decode(&record).await? else {
            return Ok(false);
        };

        match selection.decoding_failure(&decoded) {
            Some(reason) => Err(Failure::new(format!(
                "{}: the filter cannot read the record: {reason}",
                record.place()
            ))),
            None => selection.admits(&record, &decoded),
        }
    }

    /// Counts the known outcomes in their order, up to the first failure.
    fn count_acknowledged(&mut self) -> Result<(), DeliveryError> {
        let Some(Route { pending, .. }) = &mut self.route else {
            return Ok(());
        };
        while let Some(outcome) = pending.front().and_then(Delivery::try_get) {
            pending.pop_front();
            outcome?;
            self.counts.copied += 1;
        }
        Ok(())
    }
}

impl Route {
    /// `chosen` is the partitioner that the user has named.
    pub(super) fn new(plan: &Plan, chosen: Option<Partitioner>) -> Result<Self, Failure> {
        let config = plan
            .destination
            .connection
            .producer_config(/* options */ &[])?;
        // A client's file cannot make the copy lose, repeat or reorder records.
        let config = ProducerConfig {
            acks: Acks::All,
            enable_idempotence: Some(true),
            transactional_id: None,
            compression: plan.sample.compression,
            max_request_size: RECORD_BYTES_MAX,
            buffer_memory: RECORD_BYTES_MAX,
            ..config
        };

        let producer = Producer::new(config).map_err(|error| Failure::new(error.to_string()))?;
        // If the target is deleted meanwhile, a write must not create it again with default settings.
        producer.never_create(&plan.destination.topic);

        let target = &plan.target;
        Ok(Self {
            producer,
            topic: plan.destination.topic.clone(),
            partition_count: target.partition_count,
            partitioner: chosen
                .or(plan.sample.partitioner)
                .unwrap_or(Partitioner::Murmur2),
            is_chosen: chosen.is_some(),
            has_placed_keys: false,
            keeps_partitions: chosen.is_none()
                && target.partition_count == target.source_partition_count,
            placement: Placement::new(target.source_partition_count),
            pending: VecDeque::new(),
        })
    }

    async fn send(
        &mut self,
        partition: i32,
        record: &Record<'_>,
        schemas: &mut Schemas,
    ) -> Result<(), Failure> {
        let key = Renumbered::of(schemas, KEY_PART, Payload::key_of(record)).await?;
        let value = Renumbered::of(schemas, VALUE_PART, Payload::value_of(record)).await?;

        // A schema id may be in a header instead of the data. The last header of that name gets the new id.
        let mut headers: Vec<Header<'_>> = record.headers.collect();
        for (name, part) in [(KEY_HEADER, &key), (VALUE_HEADER, &value)] {
            if let Some(new) = &part.header
                && let Some(header) = headers
                    .iter_mut()
                    .rfind(|header| header.key == name.as_bytes())
            {
                header.value = Some(new);
            }
        }

        // A key with another schema id has another hash, and the target's producers will use that.
        let new_key = key.bytes.as_deref().or(record.key);
        let new_partition = match new_key {
            Some(new_key) if !self.keeps_partitions || key.bytes.is_some() => {
                self.has_placed_keys = true;
                self.partitioner.partition(new_key, self.partition_count)
            }
            // Records without a key stay together, and so in order, also if the target has fewer partitions.
            _ => partition % self.partition_count,
        };
        // `close` warns if no usual partitioner explains where the source has its keys.
        if let Some(key) = record.key {
            self.placement.observe(key, partition);
        }

        let copy = ProducerRecord {
            topic: &self.topic,
            partition: Some(new_partition),
            timestamp_ms: Some(record.timestamp),
            key: new_key,
            value: value.bytes.as_deref().or(record.value),
            headers: &headers,
        };
        let delivery = self.producer.send(copy).await;
        self.pending
            .push_back(delivery.map_err(|error| Failure::new(error.to_string()))?);
        Ok(())
    }

    async fn close(self) {
        if self.placement.partitioner().is_none() {
            let consequence = if !self.has_placed_keys {
                "The copy has them in the same partitions; --partitioner murmur2 puts each key into one"
            } else {
                "The records of a key that lay in two partitions may have changed their order"
            };
            note(&format!(
                "the source's keys are not placed as producers do by default, as after partitions were added. {consequence}"
            ));
        }

        // A source with one partition, for example, does not show how its producers place keys.
        let is_guessed = !self.is_chosen && !self.placement.proves(self.partitioner);
        if is_guessed
            && self.partitioner == Partitioner::Murmur2
            && self.has_placed_keys
            && self.partition_count > 1
        {
            note(
                "the source did not show its producers' partitioner, so keys are placed as Java's client does it; \
                 if librdkafka will write to the copy, create it again with --partitioner crc32",
            );
        }
        self.producer.close().await;
    }
}

/// The parts of a key or value that have got the target's schema id.
#[derive(Default)]
struct Renumbered {
    bytes: Option<Vec<u8>>,
    header: Option<Vec<u8>>,
}

impl Renumbered {
    async fn of(
        schemas: &mut Schemas,
        part: usize,
        payload: Option<Payload<'_>>,
    ) -> Result<Self, Failure> {
        let Some(payload) = payload else {
            return Ok(Self::default());
        };
        let Some(prefix) = schemas.new_prefix(part, payload).await? else {
            return Ok(Self::default());
        };

        let renumbered = |old: &[u8]| [&prefix, &old[prefix.len()..]].concat();
        Ok(Self {
            bytes: payload.header.is_none().then(|| renumbered(payload.bytes)),
            header: payload.header.map(renumbered),
        })
    }
}

fn not_written(error: DeliveryError) -> Failure {
    Failure::new(error.to_string())
}
