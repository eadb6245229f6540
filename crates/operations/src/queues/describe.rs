//! The jobs of a queue by where they stand.
//!
//! A queue is a topic of jobs with a share group of workers. A job is ready if a worker may get it now. Delayed jobs go
//! to the queue's inbox, from which a scheduler delivers them.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use klamm_backlog::age::age_ms;
use klamm_backlog::offsets::look_up;
use klamm_backlog::schedules::{self, Schedule, State};
use klamm_backlog::shares::{self, Counts, PartitionState, States};
use klamm_backlog::topics::{find_topic, partitions_of};
use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, AdminError, ErrorCode, IsolationLevel, OffsetSpec, Topic};

use super::Queue;

/// A queue at one moment.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Jobs {
    /// The members of its group.
    pub workers: usize,
    /// The jobs that are not finished.
    pub counts: Counts,
    /// The age of the oldest job that is ready; `None` if it cannot be read.
    pub ready_age_ms: Option<i64>,
    /// The letters in its dead-letter topic.
    pub dead: i64,
    /// Each partition of its topic.
    pub states: States,
    /// Its inbox, if it has one.
    pub schedule: Option<Schedule>,
    /// A sentence for each thing that needs a person.
    pub problems: Vec<String>,
}

/// Describes a queue at this time. It needs Describe and DescribeConfigs on the group, and Describe on the topics.
#[inline(never)]
pub fn describe<'a>(admin: &'a Admin, queue: &'a Queue, now_ms: i64) -> Operation<'a, Jobs> {
    Box::pin(async move {
        let topic = queue.find(admin).await?;
        let states = states(admin, queue, &topic).await?;
        let mut problems = problems_of(&states);
        if queue.is_compacted(admin).await? {
            problems.push(format!(
                "its topic is compacted, which deletes unfinished jobs that share a key; `klamm queue create {} \
                 --config cleanup.policy=delete` stops that",
                queue.name()
            ));
        }

        // One partition whose age is unknown makes the oldest age unknown.
        let mut ready_age_ms = Some(0);
        for (partition, state) in states.iter().filter(|(_, state)| state.counts().ready > 0) {
            let offset = state.first_ready_offset();
            let age_ms = age_ms(admin, &topic, partition, offset, state.end_offset, now_ms).await;
            ready_age_ms = ready_age_ms
                .zip(age_ms)
                .map(|(oldest_ms, age_ms)| oldest_ms.max(age_ms));
        }

        let dead = count_offsets(admin, &queue.dead_letters()).await?;
        if dead.is_none() {
            problems.push(format!("the topic {} is missing", queue.dead_letters()));
        }

        let mut schedule = None;
        if queue.has_inbox(admin).await? {
            let described = schedules::describe(admin, &queue.inbox(), now_ms).await?;
            if described.state() != State::Ok {
                problems.push(format!(
                    "its inbox {} is {}",
                    described.inbox,
                    described.state().name()
                ));
            }
            // That count covers the inbox's whole life, so the topic decides whether any are left.
            if described.dead_letters > 0 {
                problems.extend(refused_jobs(admin, queue).await?);
            }
            schedule = Some(described);
        }

        Ok(Jobs {
            workers: workers(admin, queue).await?,
            counts: states.values().map(PartitionState::counts).sum(),
            ready_age_ms,
            dead: dead.unwrap_or(0),
            states,
            schedule,
            problems,
        })
    })
}

/// Returns a problem while the inbox has dead letters. Their jobs never reached the queue, so no count shows them.
async fn refused_jobs(admin: &Admin, queue: &Queue) -> Result<Option<String>, Error> {
    let letters = queue.inbox().dead_letters();
    if count_offsets(admin, &letters).await?.unwrap_or(0) == 0 {
        return Ok(None);
    }

    Ok(Some(format!(
        "the scheduler has rejected delayed jobs; `klamm consume {letters} --from-beginning --until-end --json` \
         shows them with their reasons, and `klamm topic delete-records {letters} --before end --execute` discards \
         them"
    )))
}

/// Returns how many offsets a topic holds; `None` if it does not exist.
async fn count_offsets(admin: &Admin, name: &str) -> Result<Option<i64>, Error> {
    let Some(topic) = find_topic(admin, name).await? else {
        return Ok(None);
    };
    let states = unbegun(admin, &topic).await?;
    Ok(Some(
        states.values().map(|state| state.counts().ready).sum(),
    ))
}

/// Returns the group's state in each partition of the topic, also in those that it has not begun.
async fn states(admin: &Admin, queue: &Queue, topic: &Topic) -> Result<States, Error> {
    let mut begun = shares::read(admin, queue.name()).await?;
    begun.retain(|partition, _| partition.topic == topic.name);
    if begun.len() == topic.partitions.len() {
        return Ok(begun);
    }

    let mut states = unbegun(admin, topic).await?;
    states.extend(begun);
    Ok(states)
}

/// Returns the states of a group that has all of a topic before it.
async fn unbegun(admin: &Admin, topic: &Topic) -> Result<States, Error> {
    let partitions = partitions_of(topic);
    let isolation = IsolationLevel::ReadUncommitted;
    let starts = look_up(admin, &partitions, OffsetSpec::Earliest, isolation).await?;
    let ends = look_up(admin, &partitions, OffsetSpec::Latest, isolation).await?;

    let states = ends.into_iter().map(|(partition, end_offset)| {
        let mut state = PartitionState::default();
        state.start_offset = starts.get(&partition).copied().unwrap_or(0);
        state.end_offset = end_offset;
        (partition, state)
    });
    Ok(states.collect())
}

fn problems_of(states: &States) -> Vec<String> {
    let mut problems = Vec::new();
    for (partition, state) in states {
        if let Some(problem) = &state.dead_letter_problem {
            let consequence = if state.is_held_up() {
                ", so it delivers no new jobs"
            } else {
                ""
            };
            problems.push(format!(
                "dead-letter records for {partition} cannot be written{consequence}: {problem}"
            ));
        }
        let deleted = state.log_start_offset - state.start_offset;
        if deleted > 0 {
            problems.push(format!(
                "up to {deleted} jobs of {partition} were deleted before they were finished"
            ));
        }
    }
    problems
}

pub(super) async fn workers(admin: &Admin, queue: &Queue) -> Result<usize, Error> {
    match admin.describe_group(queue.name()).await {
        Ok(group) => Ok(group.members.len()),
        Err(AdminError::Refused { refusal, .. })
            if refusal.code == ErrorCode::GROUP_ID_NOT_FOUND =>
        {
            Ok(0)
        }
        Err(error) => Err(error.into()),
    }
}
