//! Replicas that lack or doubt records, the offsets that are lost, and the scrubs that look for damage.
//!
//! Brokers repair their copies by themselves. [`survey`] says what is not repaired yet, [`scrub`] looks for damage at
//! once, and [`losses`] lets a person accept what cannot be repaired. Apache Kafka and releases before 0.3.0 report
//! none of this, which is no error.

pub mod losses;
pub mod scrub;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use klamm_backlog::time::shown_duration;
use klamm_backlog::{Error, Operation};
use klamm_client::unstable::alter_copies;
use klamm_client::{Admin, AdminError, ErrorCode, Refusal, TopicPartition};
use klamm_protocol::extensions::{AlterCopiesRequest, facts};
use serde::{Deserialize, Serialize};

use crate::names::names;
use crate::nodes::{self, Answer, Answers};

/// A scrub is never overdue sooner, since a round over a large disk outlasts a short interval.
const OVERDUE_MS_MIN: i64 = 86_400_000;

/// What one node says of its copies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Copies {
    /// The moment, by the node's wall clock.
    pub at_ms: i64,
    /// Its first thousand flaws. Accepted losses are not among them.
    pub flaws: Vec<Flaw>,
    /// The number of all its flaws.
    pub flaw_count: usize,
    /// Whether a repair is running, which `repaired_offsets` may not count yet.
    #[serde(default)]
    pub is_repairing: bool,
    /// The offsets that it has fetched from other replicas since its start.
    pub repaired_offsets: u64,
    /// The elections that wait, if it is the active controller.
    pub elections: Vec<WaitingElection>,
    /// The coordinators that it cannot load.
    #[serde(default)]
    pub load_failures: Vec<LoadFailure>,
    /// Its scrub.
    pub scrub: Scrub,
}

/// Offsets that one replica lacks, or may lack.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Flaw {
    /// The replica's broker.
    pub broker: i32,
    /// The topic.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// One of `doubted`, `missing`, `gap`, `unexplained`, `short` and `lost`.
    pub kind: String,
    /// The first offset.
    pub start_offset: i64,
    /// The offset after the last.
    pub end_offset: i64,
    /// The evidence, in words.
    pub cause: String,
    /// The brokers that may have the offsets, and have not answered.
    pub awaited: Vec<i32>,
    /// Whether tiered storage may have the offsets.
    pub awaits_tier: bool,
}

/// A partition without a leader, whose best log may be on a broker that has not reported.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WaitingElection {
    /// The topic.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The brokers that the controller waits for.
    pub awaited: Vec<i32>,
}

/// A partition of an internal topic with a record that has a right CRC, and that its coordinator cannot replay.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LoadFailure {
    /// The partition's leader.
    pub broker: i32,
    /// The topic.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// What is wrong with the record.
    pub cause: String,
}

/// The state of a broker's scrub.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Scrub {
    /// `klamm.scrub.interval.ms`; 0 if it scrubs only on request.
    pub interval_ms: i64,
    /// When the last whole round ended, by the broker's wall clock.
    pub finished_ms: Option<i64>,
    /// The time since then. Without such a round, the time since the broker first ran.
    pub age_ms: i64,
    /// Whether a round was asked for, and has not begun yet.
    pub is_requested: bool,
    /// The running round, or else the latest one since the broker started.
    pub round: Option<Round>,
}

/// One round of a scrub over all logs of a broker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Round {
    /// When it began, by the broker's wall clock.
    pub began_ms: i64,
    /// Whether it is still reading.
    pub is_running: bool,
    /// The size of the logs when it began.
    pub total_bytes: u64,
    /// The bytes that it has checked.
    pub done_bytes: u64,
    /// The segments in which it has found something wrong.
    pub doubted_segments: u64,
}

/// The copies of all nodes that have answered.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Survey {
    /// The flaws that are not repaired yet, by partition.
    pub suspects: Vec<Flaw>,
    /// The lost offsets that nobody has accepted, by partition.
    pub losses: Vec<Flaw>,
    /// The number of further flaws, which the brokers have only counted.
    pub unlisted_flaws: usize,
    /// The elections that wait. They are known only if the active controller was asked.
    pub waiting_elections: Vec<WaitingElection>,
    /// The coordinators that cannot be loaded.
    pub load_failures: Vec<LoadFailure>,
    /// The scrub of each broker.
    pub scrubs: BTreeMap<i32, Scrub>,
}

/// Returns what each broker says of its copies.
#[inline(never)]
pub fn of_brokers(admin: &Admin) -> Operation<'_, Answers<Copies>> {
    Box::pin(nodes::ask_all(admin, facts::COPIES))
}

/// Returns the waiting elections of a node that is only a controller. `admin` is a client of that node alone.
#[inline(never)]
pub fn elections_of_controller(
    admin: &Admin,
    id: i32,
) -> Operation<'_, Answer<Vec<WaitingElection>>> {
    Box::pin(async move {
        Ok(
            match nodes::ask::<Copies>(admin, None, id, facts::COPIES).await {
                Answer::Known(copies) => Answer::Known(copies.elections),
                Answer::NotAvailable => Answer::NotAvailable,
                Answer::Denied => Answer::Denied,
                Answer::Failed(reason) => Answer::Failed(reason),
            },
        )
    })
}

/// Merges the answers of the brokers.
pub fn survey(answers: &Answers<Copies>) -> Survey {
    let mut survey = Survey::default();
    for (broker, answer) in answers {
        let Some(copies) = answer.known() else {
            continue;
        };
        for flaw in &copies.flaws {
            if flaw.is_lost() {
                survey.losses.push(flaw.clone());
            } else {
                survey.suspects.push(flaw.clone());
            }
        }
        survey.unlisted_flaws += copies.flaw_count.saturating_sub(copies.flaws.len());
        survey
            .waiting_elections
            .extend_from_slice(&copies.elections);
        survey
            .load_failures
            .extend_from_slice(&copies.load_failures);
        survey.scrubs.insert(*broker, copies.scrub.clone());
    }

    // The sort is stable, so the flaws of a partition stay in the order of their brokers and offsets.
    survey.suspects.sort_by_cached_key(Flaw::name);
    survey.losses.sort_by_cached_key(Flaw::name);
    survey
}

/// Sends a change to one broker.
async fn alter(admin: &Admin, broker: i32, request: &AlterCopiesRequest) -> Result<(), Error> {
    let connection = admin.connection(Some(broker)).await?;
    let code = alter_copies(&connection, request).await?;
    if code == ErrorCode::NONE {
        return Ok(());
    }

    Err(Error::Admin(AdminError::Refused {
        what: format!("broker {broker}"),
        refusal: Refusal {
            code,
            message: None,
        },
    }))
}

impl Survey {
    /// Whether no copy is suspect, and no loss waits for a person.
    pub fn is_whole(&self) -> bool {
        self.suspects.is_empty() && self.losses.is_empty() && self.unlisted_flaws == 0
    }

    /// Returns the number of replicas that are suspect.
    pub fn suspect_replica_count(&self) -> usize {
        let replicas = self.suspects.iter().map(|flaw| (flaw.broker, flaw.name()));
        replicas.collect::<BTreeSet<_>>().len()
    }

    /// Returns the partitions of which a replica has lost offsets.
    pub fn partitions_with_losses(&self) -> Vec<TopicPartition> {
        let mut partitions: Vec<_> = self.losses.iter().map(Flaw::name).collect();
        partitions.dedup();
        partitions
    }

    /// Returns the scrub of the broker whose logs have gone unchecked for longest.
    pub fn oldest_scrub(&self) -> Option<(i32, &Scrub)> {
        let scrubs = self.scrubs.iter().map(|(broker, scrub)| (*broker, scrub));
        scrubs.max_by_key(|(_, scrub)| scrub.age_ms)
    }
}

impl Flaw {
    /// Returns its partition.
    pub fn name(&self) -> TopicPartition {
        TopicPartition::new(&self.topic, self.partition)
    }

    /// Whether the replica has given the offsets up, so that reads pass over them.
    pub fn is_lost(&self) -> bool {
        self.kind == "lost"
    }

    /// Whether its repair cannot go on until a broker or tiered storage answers.
    pub fn is_waiting(&self) -> bool {
        !self.awaited.is_empty() || self.awaits_tier
    }

    /// Returns the offsets, as `10 to 19`. They are `unknown` if an only replica was lost with its disk.
    pub fn offsets(&self) -> String {
        if self.start_offset == self.end_offset {
            return "unknown".to_owned();
        }
        format!("{} to {}", self.start_offset, self.end_offset - 1)
    }

    /// Returns how far its repair has come, as `waits for broker 3`.
    pub fn state(&self) -> String {
        match self.kind.as_str() {
            "lost" => "lost".to_owned(),
            "doubted" => "being inspected".to_owned(),
            _ if !self.awaited.is_empty() => format!("waits for broker {}", names(&self.awaited)),
            _ if self.awaits_tier => "waits for tiered storage".to_owned(),
            _ => "being fetched again".to_owned(),
        }
    }
}

/// As `orders-0 on broker 2, offsets 10 to 19: waits for broker 3 (CAUSE)`.
impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} on broker {}, offsets {}: {} ({})",
            self.name(),
            self.broker,
            self.offsets(),
            self.state(),
            self.cause
        )
    }
}

/// As `orders-0 waits for broker 3`.
impl fmt::Display for WaitingElection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let awaited = names(&self.awaited);
        write!(
            f,
            "{}-{} waits for broker {awaited}",
            self.topic, self.partition
        )
    }
}

/// As `__consumer_offsets-3 on broker 2 (CAUSE)`.
impl fmt::Display for LoadFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}-{} on broker {} ({})",
            self.topic, self.partition, self.broker, self.cause
        )
    }
}

impl Scrub {
    /// Whether no round has ended for two intervals, and for more than a day.
    pub fn is_overdue(&self) -> bool {
        self.interval_ms > 0 && self.age_ms > self.interval_ms.saturating_mul(2).max(OVERDUE_MS_MIN)
    }

    /// Returns the round that is under way.
    pub fn running_round(&self) -> Option<&Round> {
        self.round.as_ref().filter(|round| round.is_running)
    }

    /// Returns when the last round ended, as `3d4h ago` or `none in 2h`.
    pub fn shown_age(&self) -> String {
        let age = shown_duration(self.age_ms);
        match self.finished_ms {
            Some(_) => format!("{age} ago"),
            None => format!("none in {age}"),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    const DAY_MS: i64 = 86_400_000;

    /// Returns a flaw of the offsets 10 to 19 in partition 0.
    pub(crate) fn flaw(broker: i32, topic: &str, kind: &str, awaited: &[i32]) -> Flaw {
        Flaw {
            broker,
            topic: topic.to_owned(),
            partition: 0,
            kind: kind.to_owned(),
            start_offset: 10,
            end_offset: 20,
            cause: "wrong CRC".to_owned(),
            awaited: awaited.to_vec(),
            awaits_tier: false,
        }
    }

    /// Returns the survey of the brokers 1 to 3 with these flaws.
    pub(crate) fn survey_of(flaws: &[Flaw]) -> Survey {
        let answer = |broker| {
            let mut flaws = flaws.to_vec();
            flaws.retain(|flaw| flaw.broker == broker);
            let copies = Copies {
                flaw_count: flaws.len(),
                flaws,
                ..Copies::default()
            };
            (broker, Answer::Known(copies))
        };
        survey(&(1..=3).map(answer).collect())
    }

    #[test]
    fn replicas_and_partitions_are_counted_once() {
        let survey = survey_of(&[
            flaw(1, "b", "lost", &[]),
            flaw(1, "a", "doubted", &[]),
            flaw(1, "a", "missing", &[3]),
            flaw(2, "a", "short", &[]),
            flaw(2, "a", "lost", &[]),
            flaw(3, "b", "lost", &[]),
        ]);

        assert_eq!(survey.suspect_replica_count(), 2);
        assert_eq!(
            survey.partitions_with_losses(),
            ["a", "b"].map(|topic| TopicPartition::new(topic, 0))
        );
        assert_eq!(
            survey.suspects[1].to_string(),
            "a-0 on broker 1, offsets 10 to 19: waits for broker 3 (wrong CRC)"
        );
    }

    #[test]
    fn a_log_that_is_lost_with_its_disk_has_unknown_offsets() {
        let loss = Flaw {
            start_offset: 0,
            end_offset: 0,
            ..flaw(1, "a", "lost", &[])
        };
        assert_eq!(
            loss.to_string(),
            "a-0 on broker 1, offsets unknown: lost (wrong CRC)"
        );
    }

    #[test]
    fn a_broker_without_the_fact_is_no_flaw_and_an_unlisted_flaw_is_one() {
        let mut answers = Answers::from([(1, Answer::NotAvailable)]);
        assert!(survey(&answers).is_whole());

        let counted = Copies {
            flaw_count: 1,
            ..Copies::default()
        };
        answers.insert(2, Answer::Known(counted));
        assert!(!survey(&answers).is_whole());
    }

    #[test]
    fn a_scrub_is_overdue_after_two_intervals_and_a_day() {
        let is_overdue = |interval_ms, age_ms| {
            let scrub = Scrub {
                interval_ms,
                age_ms,
                ..Scrub::default()
            };
            scrub.is_overdue()
        };

        assert!(!is_overdue(7 * DAY_MS, 14 * DAY_MS));
        assert!(is_overdue(7 * DAY_MS, 14 * DAY_MS + 1));
        assert!(!is_overdue(1000, DAY_MS));
        assert!(!is_overdue(0, 100 * DAY_MS));
    }
}
