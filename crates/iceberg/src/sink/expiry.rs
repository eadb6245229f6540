//! Notices when compaction may have removed a tombstone that an upsert's table still needed.
//!
//! Compaction first removes a deleted key's records, and its tombstone no sooner than `delete.retention.ms` later. So
//! a row can stay behind only if the task passes offsets without records, and has been behind for that long. The
//! finding is stored with the table's offsets, since only a rebuild removes such rows.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use klamm_connect_api::{SinkRecord, SinkTaskContext};

use crate::limits::{CHECK_INTERVAL, PAUSE_MIN, TOMBSTONE_AGE};
use crate::table::Target;
use crate::table::mark::{Mark, Witness};

pub(super) struct Expiry {
    partitions: BTreeMap<i32, Reading>,
    /// The topic's retention of tombstones, and when it was looked up.
    retention: Option<(Option<Duration>, Instant)>,
    /// The last step of the task, and the first one after its last pause.
    stepped: Instant,
    steady_since: Instant,
}

#[derive(Default)]
struct Reading {
    /// No tombstone that matters and is still unread is older than this.
    caught_up_ms: i64,
    /// The records since the last position, and the last one's timestamp.
    count: i64,
    last_ms: Option<i64>,
    /// Offsets without records that were not judged yet.
    hole: Option<Hole>,
    missed_from: Option<i64>,
}

#[derive(Clone, Copy)]
struct Hole {
    from: i64,
    /// The time for which it may have been unread.
    age: Duration,
}

impl Expiry {
    pub(super) fn new(mark: &Mark, partitions: impl Iterator<Item = i32>) -> Self {
        let reading = |partition: i32| match mark.witnesses.get(&partition) {
            Some(last) => Reading {
                caught_up_ms: last.caught_up_ms.or(last.timestamp_ms).unwrap_or(0),
                missed_from: last.missed_from,
                ..Reading::default()
            },
            // The table has no rows of it, or an operator has set its offset.
            None => Reading {
                caught_up_ms: crate::now_ms(),
                ..Reading::default()
            },
        };

        let partitions: BTreeMap<_, _> = partitions
            .map(|partition| (partition, reading(partition)))
            .collect();
        let now = Instant::now();
        Self {
            partitions,
            retention: None,
            stepped: now,
            steady_since: now,
        }
    }

    /// Takes the records of one partition that follow its `position`.
    pub(super) fn on_records(&mut self, position: i64, records: &[SinkRecord]) {
        let Some((first, last)) = records.first().zip(records.last()) else {
            return;
        };
        let reading = self.partitions.entry(last.original_partition).or_default();
        // A partition that was idle has no tombstone before its first new record.
        if let Some(first_ms) = first.timestamp_ms
            && first.offset == position
        {
            reading.caught_up_ms = reading.caught_up_ms.max(first_ms.min(crate::now_ms()));
        }
        reading.count += records.len() as i64;
        reading.last_ms = last.timestamp_ms;
    }

    /// Takes a partition's move from its `last` position. `end` is its high watermark.
    pub(super) fn on_position(
        &mut self,
        partition: i32,
        last: Option<i64>,
        position: i64,
        end: Option<i64>,
    ) {
        let now = Instant::now();
        let now_ms = crate::now_ms();
        // A long gap between two calls means that the task was paused.
        if now - std::mem::replace(&mut self.stepped, now) > PAUSE_MIN {
            self.steady_since = now;
        }

        let reading = self.partitions.entry(partition).or_default();
        let count = std::mem::take(&mut reading.count);
        // The position has passed more offsets than there were records.
        if let Some(from) = last.filter(|last| position - last > count) {
            let age = Duration::from_millis((now_ms - reading.caught_up_ms).max(0) as u64);
            reading.hole.get_or_insert(Hole { from, age });
        }

        // Right after a pause the high watermark may be stale, so reaching it proves nothing.
        let is_at_end =
            now - self.steady_since > PAUSE_MIN && end.is_some_and(|end| position >= end);
        // Before the end, the task has caught up only to its last record's timestamp, which a producer may have set
        // in the future. Without a record, 0 changes nothing.
        let reached_ms = reading
            .last_ms
            .take()
            .map_or(0, |last_ms| last_ms.min(now_ms));
        reading.caught_up_ms =
            reading
                .caught_up_ms
                .max(if is_at_end { now_ms } else { reached_ms });
    }

    /// Finds the holes that were unread for longer than tombstones are kept. The findings go into the `witnesses`,
    /// the notes on each partition's last record that the next commit stores.
    pub(super) async fn judge(
        &mut self,
        context: &SinkTaskContext,
        target: &Target,
        witnesses: &mut BTreeMap<i32, Witness>,
    ) {
        let has_holes = self
            .partitions
            .values()
            .any(|reading| reading.hole.is_some());
        if has_holes
            && self
                .retention
                .is_none_or(|(_, asked)| asked.elapsed() > CHECK_INTERVAL)
        {
            // Without the right to see the settings, the topic may be compacted with Kafka's default.
            let retention = context
                .tombstone_retention(&target.topic)
                .await
                .unwrap_or(Some(TOMBSTONE_AGE));
            self.retention = Some((retention, Instant::now()));
        }

        // A topic that is not compacted has no such retention, and its holes are harmless.
        let retention = self.retention.and_then(|(retention, _)| retention);
        for (partition, reading) in &mut self.partitions {
            let hole = reading
                .hole
                .take()
                .filter(|hole| retention.is_some_and(|kept| hole.age > kept));
            reading.missed_from = reading.missed_from.or(hole.map(|hole| hole.from));
            if let Some(witness) = witnesses.get_mut(partition) {
                witness.caught_up_ms = Some(reading.caught_up_ms);
                witness.missed_from = reading.missed_from;
            }
        }

        if let Some((partition, offset)) = self
            .partitions
            .iter()
            .find_map(|(partition, reading)| Some((partition, reading.missed_from?)))
        {
            let table = &target.name;
            let topic = &target.topic;
            let message = format!(
                "the table {table} may keep deleted rows: its task was behind for longer than delete.retention.ms, and \
                 {topic}-{partition} lacks records after offset {offset}, which may have been tombstones. Run klamm \
                 table rebuild {topic}"
            );
            context
                .warnings()
                .set(&format!("tombstones of {topic}"), &message);
        }
    }
}
