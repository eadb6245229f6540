//! The fetches between brokers, as the wire shows them.
//!
//! - A follower acknowledges no record before the flush that was asked for.
//! - A leader sends no records while the follower's window is full.
//! - A leader sends replicas that lag no more than its throttle allows.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use klamm_metadata::TopicIdPartition;
use klamm_protocol::messages::fetch_response::PartitionData;
use klamm_protocol::messages::{FetchRequest, FetchResponse};
use klamm_protocol::{ApiKey, Uuid};
use tokio::time::Instant;

use super::nodes::Nodes;
use super::read;
use crate::call::Call;
use crate::names::TOPICS;
use crate::shape::node_named;

/// A throttle remembers at least this time, and allows the bytes of one second more.
const THROTTLE_SECONDS: u64 = 10;
/// A replica that has just changed its fetcher may get an answer as one that is in sync, which no throttle holds.
const THROTTLE_SLACK_BYTES: u64 = 20_000;

/// What is expected of replication, and what each connection has carried.
#[derive(Default)]
pub(super) struct Followers {
    pub(super) expects_flushes: bool,
    /// The bytes a second of `leader.replication.throttled.rate`.
    pub(super) throttle: Option<u64>,
    /// By connection.
    windows: BTreeMap<u64, Window>,
    /// By connection: the recent answers that have left their follower behind, with their bytes.
    throttled: BTreeMap<u64, VecDeque<(Instant, u64)>>,
}

/// A session with several fetches in flight.
#[derive(Default)]
struct Window {
    /// The largest that the follower has told. The leader may not have read the latest yet.
    bytes_max: u64,
    /// The bytes of records in each answer.
    answers: Vec<u64>,
    taken_answers: usize,
}

impl Followers {
    /// Notes what a request says of the window.
    pub(super) fn note_window(&mut self, call: &Call) {
        let Some(request) = fetch_of_node(call) else {
            return;
        };
        if request.session_epoch == 0 {
            self.windows.remove(&call.link);
        }

        let pipeline = request.klamm_pipeline;
        if pipeline.fetches > 0 {
            let window = self.windows.entry(call.link).or_default();
            window.bytes_max = window.bytes_max.max(pipeline.window_bytes as u64);
            window.taken_answers = pipeline.taken_answers as usize;
        }
    }

    /// Returns what a request acknowledges too early, if anything.
    pub(super) fn acknowledged_before_flush(&self, call: &Call, nodes: &Nodes) -> Option<String> {
        if !self.expects_flushes {
            return None;
        }
        // A session's first request has waited for its connection, and the log may have changed meanwhile.
        let request = fetch_of_node(call).filter(|request| request.session_epoch > 0)?;
        let node = node_named(&call.client)?;

        for topic in &request.topics {
            for asked in &topic.partitions {
                let id = TopicIdPartition {
                    topic_id: topic.topic_id,
                    partition: asked.partition,
                };
                let Some(replica) = nodes.replica(node, id) else {
                    continue;
                };

                let unflushed = replica.durable_offset + 1..=replica.log_end_offset;
                if replica.leader_epoch == asked.current_leader_epoch
                    && unflushed.contains(&asked.fetch_offset)
                {
                    return Some(format!(
                        "it acknowledges {}-{} up to {}, and has flushed up to {}",
                        id.topic_id, id.partition, asked.fetch_offset, replica.durable_offset
                    ));
                }
            }
        }
        None
    }

    /// Notes an answer, and returns the bound that it exceeds, if any.
    pub(super) fn excess(&mut self, call: &Call, body: &[u8]) -> Option<String> {
        if call.key != ApiKey::Fetch || !self.windows.contains_key(&call.link) {
            return None;
        }
        let response = read::<FetchResponse<'_>>(body, call)?;
        // This leader has offered no pipeline.
        if response.klamm_offer.fetches_max == 0 {
            return None;
        }

        let mut bytes = 0;
        let mut throttled_bytes = 0;
        for topic in &response.responses {
            for data in &topic.partitions {
                bytes += record_bytes(data);
                // No member of the ISR ends below the high watermark.
                let lags = data.klamm_run.next_offset < data.high_watermark;
                if lags && is_throttled(call, topic.topic_id) {
                    throttled_bytes += record_bytes(data);
                }
            }
        }

        self.beyond_window(call.link, bytes)
            .or(self.beyond_throttle(call.link, throttled_bytes))
    }

    fn beyond_window(&mut self, link: u64, bytes: u64) -> Option<String> {
        let window = self.windows.get_mut(&link)?;
        let under_way: u64 = window.answers.get(window.taken_answers..)?.iter().sum();
        window.answers.push(bytes);

        let bytes_max = window.bytes_max;
        (bytes > 0 && under_way >= bytes_max.max(1)).then(|| {
            format!("it gets records with {under_way} bytes under way, in a window of {bytes_max}")
        })
    }

    fn beyond_throttle(&mut self, link: u64, bytes: u64) -> Option<String> {
        let rate = self.throttle.filter(|_| bytes > 0)?;
        let recent = self.throttled.entry(link).or_default();
        recent.retain(|(at, _)| at.elapsed() < Duration::from_secs(THROTTLE_SECONDS));
        let sent: u64 = recent.iter().map(|(_, bytes)| bytes).sum();
        recent.push_back((Instant::now(), bytes));

        (sent > rate * (THROTTLE_SECONDS + 1) + THROTTLE_SLACK_BYTES).then(|| {
            format!("it lags, and gets more than {sent} bytes in {THROTTLE_SECONDS} s at {rate} bytes a second")
        })
    }
}

pub(super) fn fetch_of_node(call: &Call) -> Option<FetchRequest<'_>> {
    if call.key == ApiKey::Fetch && call.is_from_node {
        read(&call.request, call)
    } else {
        None
    }
}

fn is_throttled(call: &Call, topic_id: Uuid) -> bool {
    let image = call.server_image.as_ref();
    let topic = image.and_then(|image| image.topics.by_id(topic_id));
    topic.is_some_and(|topic| TOPICS.contains(&&*topic.name))
}

fn record_bytes(data: &PartitionData<'_>) -> u64 {
    let records = data.records.as_ref().and_then(|records| records.as_bytes());
    records.map_or(0, |records| records.len() as u64)
}
