//! Asks the partitions' leaders how far the groups that are coordinated here are behind, at each scrape.
//!
//! ListOffsets tells the ends, and ListRecordTimes the times. A leader that is Apache Kafka lacks the second, and
//! its partitions have no lag in seconds.
//!
//! [`LagQuery::new`] and [`LagResults::fill`] visit every committed offset, so they run on a helper thread.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use klamm_metadata::MetadataImage;
use klamm_net::peer::PeerError;
use klamm_protocol::extensions::list_record_times_request::{PartitionOffset, TopicOffsets};
use klamm_protocol::extensions::list_record_times_response::{PartitionTime, TopicTimes};
use klamm_protocol::extensions::{ListRecordTimesRequest, ListRecordTimesResponse};
use klamm_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use klamm_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use tokio::time::Instant;

use super::groups::OffsetSample;
use crate::limits::{METRICS_GROUP_OFFSETS_MAX, METRICS_LAG_MS_MAX};
use crate::replicas::Replicas;

/// The timestamp that stands for the end of a log.
const LATEST: i64 = -1;

/// A topic, a partition, and [`LATEST`] for its end or an offset for the time of its record.
type Question = (Arc<str>, i32, i64);
/// An offset and a timestamp for each question that was answered.
type Answers = BTreeMap<Question, (i64, i64)>;

/// At most one question for each partition.
type Round = BTreeMap<(Arc<str>, i32), i64>;

/// The questions of one scrape, by leader.
pub(super) struct LagQuery(BTreeMap<i32, LeaderQuery>);

#[derive(Default)]
struct LeaderQuery {
    ends: BTreeSet<Question>,
    /// The samples that need a lag in seconds.
    timed: Vec<OffsetSample>,
}

/// The end offsets and timestamps that the leaders have returned in time.
pub(super) struct LagResults {
    answers: Answers,
    now_ms: i64,
}

impl LagQuery {
    pub(super) fn new<'s>(
        image: &MetadataImage,
        samples: impl Iterator<Item = &'s OffsetSample>,
    ) -> Self {
        let mut by_leader: BTreeMap<i32, LeaderQuery> = BTreeMap::new();
        for sample in samples {
            let state = image
                .topics
                .by_name(&sample.topic)
                .and_then(|topic| topic.partition(sample.partition));
            let Some(state) = state.filter(|state| state.has_leader()) else {
                continue;
            };

            let query = by_leader.entry(state.leader).or_default();
            query.ends.insert(end_question(sample));
            if sample.is_timed {
                query.timed.push(sample.clone());
            }
        }
        Self(by_leader)
    }

    /// Asks all leaders concurrently, so that a slow one does not use up the time of the others.
    pub(super) async fn run(self, replicas: &Arc<Replicas>) -> LagResults {
        let queries = self
            .0
            .into_iter()
            .map(|(leader_id, query)| query.run(replicas, leader_id));
        LagResults {
            answers: join_all(queries).await.into_iter().flatten().collect(),
            now_ms: replicas.node().environment().clock.now_ms(),
        }
    }
}

impl LeaderQuery {
    /// Asks for the ends of the partitions, and then for the times at the offsets that are behind.
    async fn run(self, replicas: &Arc<Replicas>, leader_id: i32) -> Answers {
        let deadline = Instant::now() + Duration::from_millis(METRICS_LAG_MS_MAX);
        let mut answers = ask(replicas, leader_id, self.ends, deadline).await;

        let mut times = BTreeSet::new();
        for mut sample in self.timed {
            sample.end_offset = end_offset(&answers, &sample);
            if sample.lag().is_some_and(|lag| lag > 0) {
                times.insert(time_question(&sample));
            }
        }
        answers.append(&mut ask(replicas, leader_id, times, deadline).await);
        answers
    }
}

impl LagResults {
    /// Fills in a sample's end offset and lag in milliseconds, as far as they are known.
    pub(super) fn fill(&self, sample: &mut OffsetSample) {
        sample.end_offset = end_offset(&self.answers, sample);
        if !sample.is_timed {
            return;
        }
        sample.lag_ms = match self.answers.get(&time_question(sample)) {
            _ if sample.lag() == Some(0) => Some(0),
            // A negative offset says that the leader has found no records there, as when only markers follow.
            Some((..0, _)) => Some(0),
            Some(&(_, timestamp @ 0..)) => Some((self.now_ms - timestamp).max(0)),
            // The leader has not answered, or the batch has no timestamp.
            _ => None,
        };
    }
}

fn end_offset(answers: &Answers, sample: &OffsetSample) -> Option<i64> {
    answers
        .get(&end_question(sample))
        .map(|(offset, _)| *offset)
}

fn end_question(sample: &OffsetSample) -> Question {
    (sample.topic.clone(), sample.partition, LATEST)
}

fn time_question(sample: &OffsetSample) -> Question {
    // A negative offset could be taken for `LATEST`.
    (
        sample.topic.clone(),
        sample.partition,
        sample.committed.max(0),
    )
}

/// Splits questions into rounds, since a request may name each partition only once. The lowest offsets come first, so
/// the deadline only leaves out the smallest lags.
fn rounds(questions: BTreeSet<Question>) -> Vec<Round> {
    let mut rounds: Vec<Round> = Vec::new();
    for (topic, index, asked) in questions {
        let partition = (topic, index);
        let free = rounds.partition_point(|round| round.contains_key(&partition));
        if free == rounds.len() {
            rounds.push(Round::new());
        }
        rounds[free].insert(partition, asked);
    }
    rounds
}

/// Returns the answers that the leader gives by the deadline. A failure only leaves answers out, so that the scrape
/// goes on.
async fn ask(
    replicas: &Arc<Replicas>,
    leader_id: i32,
    questions: BTreeSet<Question>,
    deadline: Instant,
) -> Answers {
    if leader_id == replicas.node().node_id() {
        return ask_locally(replicas, questions, deadline).await;
    }

    let mut answers = Answers::new();
    let Some((host, port)) = replicas.node().peer_address(leader_id) else {
        return answers;
    };
    for round in rounds(questions) {
        let Ok(response) = call(replicas, &host, port, &round, deadline).await else {
            break;
        };
        for topic in &response.topics {
            let name: Arc<str> = (*topic.name).into();
            for found in topic
                .partitions
                .iter()
                .filter(|found| !found.error_code.is_error())
            {
                if let Some(time) = round.get(&(name.clone(), found.index)) {
                    let question = (name.clone(), found.index, *time);
                    answers.insert(question, (found.offset, found.timestamp));
                }
            }
        }
    }
    answers
}

/// Works in batches, so that the deadline ends the reads and keeps the answers so far. The number
/// of share partitions has no limit, and each can cost a read.
async fn ask_locally(
    replicas: &Arc<Replicas>,
    questions: BTreeSet<Question>,
    deadline: Instant,
) -> Answers {
    let environment = replicas.node().environment();
    let mut answers = Answers::new();
    let mut questions = questions.into_iter().peekable();
    while questions.peek().is_some() {
        let batch = questions.by_ref().take(METRICS_GROUP_OFFSETS_MAX).collect();
        let here = replicas.clone();
        let answered = environment.blocking(move || answer(&here, batch));
        let Ok(Ok(found)) = tokio::time::timeout_at(deadline, answered).await else {
            break;
        };
        answers.extend(found);
    }
    answers
}

/// Asks a round whose questions are all for ends, or all for times.
async fn call(
    replicas: &Replicas,
    host: &str,
    port: u16,
    round: &Round,
    deadline: Instant,
) -> Result<ListRecordTimesResponse<'static>, PeerError> {
    let left = deadline.saturating_duration_since(Instant::now());
    let peers = replicas.peers();
    if round.values().all(|asked| *asked == LATEST) {
        let ends = peers.call(host, port, &ends_request(round), left).await?;
        Ok(as_times(ends))
    } else {
        peers.call(host, port, &times_request(round), left).await
    }
}

/// Gives the ends the form of the times, so that one loop reads both.
fn as_times(ends: ListOffsetsResponse<'_>) -> ListRecordTimesResponse<'_> {
    let topics = ends.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|end| PartitionTime {
            index: end.partition_index,
            error_code: end.error_code,
            offset: end.offset,
            timestamp: end.timestamp,
        });
        TopicTimes {
            partitions: partitions.collect(),
            name: topic.name,
        }
    });
    ListRecordTimesResponse {
        throttle_time_ms: ends.throttle_time_ms,
        topics: topics.collect(),
    }
}

fn times_request(round: &Round) -> ListRecordTimesRequest<'static> {
    let mut topics: Vec<TopicOffsets<'static>> = Vec::new();
    for ((name, index), offset) in round {
        let asked = PartitionOffset {
            index: *index,
            offset: *offset,
        };
        match topics.last_mut().filter(|topic| *topic.name == **name) {
            Some(topic) => topic.partitions.push(asked),
            None => topics.push(TopicOffsets {
                name: name.to_string().into(),
                partitions: vec![asked],
            }),
        }
    }
    ListRecordTimesRequest { topics }
}

fn ends_request(round: &Round) -> ListOffsetsRequest<'static> {
    let topics = times_request(round).topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|asked| ListOffsetsPartition {
            partition_index: asked.index,
            current_leader_epoch: -1,
            timestamp: LATEST,
        });
        ListOffsetsTopic {
            partitions: partitions.collect(),
            name: topic.name,
        }
    });
    ListOffsetsRequest {
        replica_id: -1,
        topics: topics.collect(),
        ..ListOffsetsRequest::default()
    }
}

/// Answers for the partitions that are led here. Waits for the disk.
fn answer(replicas: &Replicas, questions: BTreeSet<Question>) -> Answers {
    let hosted = replicas.hosted();
    let answered = questions.into_iter().filter_map(|question| {
        let (topic, index, asked) = &question;
        let partition = hosted.partition(topic, *index)?;
        let found = match *asked {
            LATEST => (partition.high_watermark(), -1),
            offset => partition.batch_reader().first_waiting_batch(offset)?,
        };
        Some((question, found))
    });
    answered.collect()
}
