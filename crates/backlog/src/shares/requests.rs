//! Reads and writes the state of a share group, with Kafka's own requests where a broker offers no others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::try_join_all;
use klamm_client::unstable::Backoff;
use klamm_client::unstable::offers;
use klamm_client::{
    Admin, AdminError, BrokerConnection, ErrorCode, IsolationLevel, OffsetSpec, Refusal,
    ShareGroupOffset, TopicPartition, Uuid,
};
use klamm_protocol::ApiKey;
use klamm_protocol::extensions::alter_share_state_request::{
    AlteredPartition, AlteredRange, AlteredTopic,
};
use klamm_protocol::extensions::describe_share_state_request::AskedTopic;
use klamm_protocol::extensions::describe_share_state_response::{
    DescribedPartition, DescribedRange,
};
use klamm_protocol::extensions::{
    AlterShareStateRequest, DescribeShareStateRequest, EndShareWaitsRequest,
};
use tokio::time::sleep;

use super::state::{Carried, PartitionState, Range, Standing};
use crate::error::all;
use crate::{Error, Operation};

/// How often a request is sent while leaders or coordinators move. The pause doubles each time.
const ATTEMPTS_MAX: u32 = 5;
const BACKOFF: Backoff = Backoff::unlimited(Duration::from_millis(100));

/// The delivery states on the wire.
const AVAILABLE: i8 = 0;
const ACQUIRED: i8 = 1;
const ACKNOWLEDGED: i8 = 2;
const ARCHIVING: i8 = 3;
const ARCHIVED: i8 = 4;

/// The partitions that a group has begun.
pub type States = BTreeMap<TopicPartition, PartitionState>;

/// The new state of one partition.
#[derive(Clone, Debug)]
pub struct Destination {
    partition: TopicPartition,
    state: Carried,
    /// Zero, and -1 for the epoch, unless `of_mirror` has asked the broker to check them.
    topic_id: Uuid,
    mirror_epoch: i32,
}

impl Destination {
    /// The state must not reach beyond the partition's end; see [`Carried::up_to`].
    pub fn new(partition: TopicPartition, state: Carried) -> Self {
        Self {
            partition,
            state,
            topic_id: Uuid::ZERO,
            mirror_epoch: -1,
        }
    }

    /// Has the broker refuse the state unless the topic still has this id and mirror epoch.
    #[must_use]
    pub fn of_mirror(self, topic_id: Uuid, mirror_epoch: i32) -> Self {
        Self {
            topic_id,
            mirror_epoch,
            ..self
        }
    }
}

/// Returns a share group's state in each partition that it has begun; none if the group does not exist. It needs
/// Describe on the group and its topics.
#[inline(never)]
pub fn read<'a>(admin: &'a Admin, group: &'a str) -> Operation<'a, States> {
    Box::pin(async move {
        let partitions: Vec<_> = summaries(admin, group).await?.into_keys().collect();
        if partitions.is_empty() {
            return Ok(States::new());
        }

        let mut attempt = 0;
        loop {
            match read_once(admin, group, &partitions).await {
                Err(error) if waits_after(&error, &mut attempt).await => {}
                outcome => return outcome,
            }
        }
    })
}

/// Gives a group without members these states, and creates it if need be. Returns false if the cluster has taken
/// only the start offsets. It needs Read on the group and the topics.
#[inline(never)]
pub fn write<'a>(
    admin: &'a Admin,
    group: &'a str,
    destinations: &'a [Destination],
) -> Operation<'a, bool> {
    Box::pin(async move {
        if destinations.is_empty() {
            return Ok(true);
        }

        let mut attempt = 0;
        loop {
            match write_once(admin, group, destinations).await {
                Err(error) if waits_after(&error, &mut attempt).await => {}
                outcome => return outcome,
            }
        }
    })
}

/// Has the waiting records of a partition between two offsets delivered now, and returns their number.
#[inline(never)]
pub fn end_waits<'a>(
    admin: &'a Admin,
    group: &'a str,
    partition: &'a TopicPartition,
    offsets: std::ops::RangeInclusive<i64>,
) -> Operation<'a, i64> {
    Box::pin(async move {
        let request = EndShareWaitsRequest {
            group_id: group.into(),
            topic_name: (*partition.topic).into(),
            partition_index: partition.partition,
            first_offset: *offsets.start(),
            last_offset: *offsets.end(),
        };

        let mut attempt = 0;
        loop {
            match end_waits_once(admin, partition, &request).await {
                Err(error) if waits_after(&error, &mut attempt).await => {}
                outcome => return outcome,
            }
        }
    })
}

/// Returns whether another attempt is worth making, and if so only after its pause.
async fn waits_after(error: &Error, attempt: &mut u32) -> bool {
    let may_pass = match error {
        Error::Admin(AdminError::Request(error)) => error.is_retriable(),
        Error::Admin(AdminError::Refused { refusal, .. }) => refusal.code.is_retriable(),
        _ => false,
    };
    if !may_pass || *attempt + 1 >= ATTEMPTS_MAX {
        return false;
    }

    sleep(BACKOFF.pause_after(*attempt)).await;
    *attempt += 1;
    true
}

async fn summaries(
    admin: &Admin,
    group: &str,
) -> Result<BTreeMap<TopicPartition, ShareGroupOffset>, Error> {
    match admin.list_share_group_offsets(group).await {
        Err(AdminError::Refused { refusal, .. })
            if refusal.code == ErrorCode::GROUP_ID_NOT_FOUND =>
        {
            Ok(BTreeMap::new())
        }
        listed => Ok(listed?),
    }
}

async fn read_once(
    admin: &Admin,
    group: &str,
    partitions: &[TopicPartition],
) -> Result<States, Error> {
    let mut detailed = Vec::new();
    let mut others = Vec::new();
    for (leader, led) in by_leader(admin, partitions).await? {
        let connection = admin.connection(Some(leader)).await?;
        if offers(&connection, ApiKey::DescribeShareState) {
            detailed.push(describe(connection, group, led));
        } else {
            others.extend(led);
        }
    }

    let mut states: States = try_join_all(detailed)
        .await?
        .into_iter()
        .flatten()
        .collect();
    if !others.is_empty() {
        states.extend(estimate(admin, group, &others).await?);
    }
    Ok(states)
}

/// Leaves out the partitions of topics that were deleted meanwhile.
async fn by_leader(
    admin: &Admin,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<i32, Vec<TopicPartition>>, Error> {
    let wanted: BTreeSet<_> = partitions.iter().collect();
    let names: BTreeSet<_> = partitions
        .iter()
        .map(|partition| partition.topic.to_string())
        .collect();
    let mut described = admin.describe_topics(names).await?;
    described.retain(|(_, topic)| {
        !matches!(topic, Err(refusal) if refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    });

    let mut by_leader = BTreeMap::<_, Vec<_>>::new();
    for (_, topic) in all(described, |name| format!("topic {name}"))? {
        for partition in &topic.partitions {
            let name = TopicPartition::new(&topic.name, partition.index);
            match partition.leader {
                _ if !wanted.contains(&name) => {}
                Some(leader) => by_leader.entry(leader).or_default().push(name),
                None => return Err(refused(name.to_string(), ErrorCode::LEADER_NOT_AVAILABLE)),
            }
        }
    }
    Ok(by_leader)
}

/// Asks the leader of these partitions, of which those of one topic are neighbours.
async fn describe(
    leader: BrokerConnection,
    group: &str,
    led: Vec<TopicPartition>,
) -> Result<States, Error> {
    let topics = led.chunk_by(|one, next| one.topic == next.topic);
    let topics = topics.map(|of_topic| AskedTopic {
        name: of_topic[0].topic.to_string().into(),
        partitions: of_topic.iter().map(|name| name.partition).collect(),
    });
    let request = DescribeShareStateRequest {
        group_id: group.into(),
        topics: topics.collect(),
    };
    let response = leader.call(&request).await?;
    check(response.error_code, || format!("group {group}"))?;

    let mut states = States::new();
    for topic in response.topics {
        for partition in topic.partitions {
            let name = TopicPartition::new(&topic.name, partition.index);
            check(partition.error_code, || format!("{name} in group {group}"))?;
            if partition.start_offset >= 0 {
                states.insert(name, state_of(partition));
            }
        }
    }
    Ok(states)
}

fn state_of(partition: DescribedPartition<'_>) -> PartitionState {
    let range_of = |range: &DescribedRange| Range {
        first_offset: range.first_offset,
        last_offset: range.last_offset,
        // A state that a later release adds counts as unfinished, so that no record is skipped.
        standing: match range.delivery_state {
            ACQUIRED => Standing::Running,
            ACKNOWLEDGED | ARCHIVED => Standing::Finished,
            ARCHIVING => Standing::Unwritten,
            _ if range.wait_ms > 0 => Standing::Waiting,
            _ => Standing::Ready,
        },
        delivery_count: range.delivery_count,
        wait_ms: range.wait_ms,
    };
    PartitionState {
        start_offset: partition.start_offset,
        end_offset: partition.end_offset,
        ranges: partition.ranges.iter().map(range_of).collect(),
        is_detailed: true,
        unnamed_finished_count: 0,
        is_full: partition.is_full,
        dead_letter_problem: partition.dead_letter_problem.map(Into::into),
        log_start_offset: partition.log_start_offset,
    }
}

/// Returns what a start offset and a lag tell.
async fn estimate(
    admin: &Admin,
    group: &str,
    partitions: &[TopicPartition],
) -> Result<States, Error> {
    // The ends come first, so that a lag of 0 covers all records below them.
    let specs: BTreeMap<_, _> = partitions
        .iter()
        .map(|name| (name.clone(), OffsetSpec::Latest))
        .collect();
    let ends = admin
        .list_offsets(&specs, IsolationLevel::ReadUncommitted)
        .await?;
    let ends = all(ends, ToString::to_string)?;
    let summaries = summaries(admin, group).await?;

    let states = ends.into_iter().filter_map(|(name, end)| {
        let state = estimated(*summaries.get(&name)?, end.offset?)?;
        Some((name, state))
    });
    Ok(states.collect())
}

fn estimated(summary: ShareGroupOffset, end_offset: i64) -> Option<PartitionState> {
    let stored_start = summary.start_offset?;
    let end_offset = end_offset.max(stored_start);
    // The stored start offset is the one from before the last acknowledgement, also when all is finished.
    let start_offset = match summary.lag {
        Some(0) => end_offset,
        _ => stored_start,
    };

    let finished = summary.lag.map_or(0, |lag| end_offset - start_offset - lag);
    Some(PartitionState {
        start_offset,
        end_offset,
        unnamed_finished_count: finished.max(0),
        ..PartitionState::default()
    })
}

/// Makes one attempt of `write`. Returns false if only the start offsets were written.
async fn write_once(
    admin: &Admin,
    group: &str,
    destinations: &[Destination],
) -> Result<bool, Error> {
    let coordinator = admin.find_group_coordinator(group).await?;
    let coordinator = admin.connection(Some(coordinator)).await?;
    // AlterShareState is Klamm's own request. Kafka's cannot carry the states of the records above the start offset.
    if !offers(&coordinator, ApiKey::AlterShareState) {
        let starts = destinations.iter().map(|destination| {
            (
                destination.partition.clone(),
                destination.state.start_offset(),
            )
        });
        let starts: BTreeMap<_, _> = starts.collect();
        let outcomes = admin.alter_share_group_offsets(group, &starts).await?;
        return all(outcomes, ToString::to_string).map(|_| false);
    }

    let response = coordinator.call(&alteration(group, destinations)).await?;
    if response.error_code.is_error() {
        let refusal = Refusal {
            code: response.error_code,
            message: response.error_message.map(Into::into),
        };
        let what = format!("group {group}");
        return Err(AdminError::Refused { what, refusal }.into());
    }

    for topic in &response.topics {
        for partition in &topic.partitions {
            check(partition.error_code, || {
                format!("{}-{} in group {group}", topic.name, partition.index)
            })?;
        }
    }
    Ok(true)
}

fn alteration<'a>(group: &'a str, destinations: &'a [Destination]) -> AlterShareStateRequest<'a> {
    let mut topics = BTreeMap::new();
    for destination in destinations {
        let ranges = destination.state.ranges().iter().map(|range| AlteredRange {
            first_offset: range.first_offset,
            last_offset: range.last_offset,
            delivery_state: match range.standing {
                Standing::Finished => ARCHIVED,
                // These records were given up, and their dead letters have yet to be written.
                Standing::Unwritten => ARCHIVING,
                // A member's lock and the wait for a retry are not carried over.
                Standing::Ready | Standing::Running | Standing::Waiting => AVAILABLE,
            },
            delivery_count: range.delivery_count,
        });

        let name = &*destination.partition.topic;
        let topic = topics.entry(name).or_insert_with(|| AlteredTopic {
            name: name.into(),
            topic_id: destination.topic_id,
            partitions: Vec::new(),
        });
        topic.partitions.push(AlteredPartition {
            index: destination.partition.partition,
            mirror_epoch: destination.mirror_epoch,
            start_offset: destination.state.start_offset(),
            ranges: ranges.collect(),
        });
    }

    AlterShareStateRequest {
        group_id: group.into(),
        topics: topics.into_values().collect(),
    }
}

async fn end_waits_once(
    admin: &Admin,
    partition: &TopicPartition,
    request: &EndShareWaitsRequest<'_>,
) -> Result<i64, Error> {
    let leaders = by_leader(admin, std::slice::from_ref(partition)).await?;
    let Some(leader) = leaders.into_keys().next() else {
        return Err(Error::Obstacles(vec![format!(
            "there is no partition {partition}"
        )]));
    };

    let response = admin.connection(Some(leader)).await?.call(request).await?;
    check(response.error_code, || {
        format!("{partition} in group {}", request.group_id)
    })?;
    Ok(response.record_count)
}

fn check(code: ErrorCode, what: impl FnOnce() -> String) -> Result<(), Error> {
    code.check().map_err(|code| refused(what(), code))
}

fn refused(what: String, code: ErrorCode) -> Error {
    let refusal = Refusal {
        code,
        message: None,
    };
    AdminError::Refused { what, refusal }.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_offset_and_a_lag_tell_how_many_records_a_copy_repeats() {
        let estimate = |start_offset, lag| {
            let state = estimated(ShareGroupOffset { start_offset, lag }, 1000)?;
            Some((state.start_offset, state.unnamed_finished_count))
        };
        assert_eq!(estimate(Some(500), Some(0)), Some((1000, 0)));
        assert_eq!(estimate(Some(500), Some(1)), Some((500, 499)));
        assert_eq!(
            estimate(Some(500), Some(600)),
            Some((500, 0)),
            "more has arrived"
        );
        assert_eq!(estimate(None, None), None);
    }
}
