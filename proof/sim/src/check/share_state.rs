//! The log of share groups' state, as leaders show it to followers: its start never passes the last committed
//! snapshot of a share partition. A later snapshot that is only appended may still be truncated.

use std::collections::{BTreeMap, BTreeSet};

use klamm_protocol::Uuid;
use klamm_protocol::coordinator_record::ShareKey;
use klamm_protocol::messages::FetchResponse;
use klamm_protocol::messages::fetch_response::PartitionData;
use klamm_records::{DecompressLimits, batches};

use super::read;
use crate::call::Call;

const TOPIC: &str = "__share_group_state";

/// The topic id and the index of a share partition.
type Shared = (Uuid, i32);

#[derive(Default)]
pub(super) struct ShareState {
    /// Share partitions that have delivered a record, so their first snapshot is committed.
    pub(super) in_use: BTreeSet<Shared>,
    logs: BTreeMap<i32, Log>,
}

#[derive(Default)]
struct Log {
    /// The highest that any leader has told; a new leader may know less at first.
    high_watermark: i64,
    /// The offsets that any leader has shown. A leader that is alone in its ISR may commit others.
    shown: BTreeSet<i64>,
    /// The offsets at which any leader has shown a snapshot.
    snapshots: BTreeMap<Shared, BTreeSet<i64>>,
}

impl ShareState {
    /// A follower's fetch is answered.
    pub(super) fn fetched(&mut self, call: &Call, body: &[u8]) -> Result<(), String> {
        let Some(response) = read::<FetchResponse<'_>>(body, call) else {
            return Ok(());
        };
        let id = call
            .server_image
            .as_ref()
            .and_then(|image| Some(image.topics.by_name(TOPIC)?.id));
        let topics = response
            .responses
            .iter()
            .filter(|topic| Some(topic.topic_id) == id);
        for data in topics
            .flat_map(|topic| &topic.partitions)
            .filter(|data| !data.error_code.is_error())
        {
            let log = self.logs.entry(data.partition_index).or_default();
            log.note(data);
            let (start, end) = (data.log_start_offset, log.high_watermark);
            if !(start..end).all(|offset| log.shown.contains(&offset)) {
                continue;
            }
            let is_lost = |offsets: &BTreeSet<i64>| {
                offsets
                    .range(..end)
                    .next_back()
                    .is_some_and(|at| *at < start)
            };
            let lost = log
                .snapshots
                .iter()
                .find(|(shared, at)| self.in_use.contains(shared) && is_lost(at));
            if let Some(((topic, index), _)) = lost {
                return Err(format!(
                    "{TOPIC}-{} starts at {start}, behind all snapshots of {topic}-{index} below its high watermark {end}",
                    data.partition_index
                ));
            }
        }
        Ok(())
    }
}

impl Log {
    fn note(&mut self, data: &PartitionData<'_>) {
        self.high_watermark = self.high_watermark.max(data.high_watermark);
        let bytes = data
            .records
            .as_ref()
            .and_then(|records| records.as_bytes())
            .unwrap_or_default();
        for batch in batches(bytes).map_while(Result::ok) {
            let Ok(mut records) = batch.records(DecompressLimits::default()) else {
                continue;
            };
            while let Ok(Some(record)) = records.next_record() {
                self.shown.insert(record.offset);
                if let Some(Ok(ShareKey::ShareSnapshot(key))) = record.key.map(ShareKey::decode) {
                    self.snapshots
                        .entry((key.topic_id, key.partition))
                        .or_default()
                        .insert(record.offset);
                }
            }
        }
    }
}
