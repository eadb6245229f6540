//! Brings a deleted topic back, in three steps:
//!
//! 1. Each broker holds what it has of the topic, so that none of it expires, and describes it.
//! 2. The coordinators get the groups' offsets. A consumer that still runs must not find the topic without them.
//! 3. The controller puts the topic back into the metadata, with the replicas that have all records in sync.
//!
//! A deleted topic stays in the brokers' trash for a time. A copy is the log of one partition there.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, ErrorCode, RequestError};
use klamm_protocol::Uuid;
use klamm_protocol::extensions::hold_deleted_topic_response::HeldCopy;
use klamm_protocol::extensions::restore_offsets_request::{RestoredGroup, RestoredOffset};
use klamm_protocol::extensions::undelete_topic_request::{
    Holder, UndeletedConfig, UndeletedPartition,
};
use klamm_protocol::extensions::{
    HoldDeletedTopicRequest, HoldDeletedTopicResponse, RestoreOffsetsRequest, UndeleteTopicRequest,
};
use tokio::time::{Instant, sleep};

use super::leaders::{Choice, choose};
use super::{DeletedTopic, brokers, call, check};
use crate::names::names;
use crate::queues::Queue;

/// How long a broker may need to learn of the deletion, or to load a coordinator.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(30);
/// How long a broker may need to recover its replicas of the topic.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(1800);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The answers of the brokers that have a trash, by id. One that has nothing of the topic has an error code.
type Holds = BTreeMap<i32, HoldDeletedTopicResponse<'static>>;

/// The plan to undelete a topic. The brokers keep the topic for five minutes after it was made.
#[derive(Debug, Clone)]
pub struct Undeletion {
    request: UndeleteTopicRequest<'static>,
    groups: Vec<RestoredGroup<'static>>,
    losses: Vec<String>,
    notes: Vec<String>,
}

impl Undeletion {
    /// Has the brokers hold a topic, and plans with their answers.
    #[inline(never)]
    pub fn plan<'a>(admin: &'a Admin, topic: &'a DeletedTopic) -> Operation<'a, Self> {
        Box::pin(async move {
            // The hold comes first, so that the topic does not expire while a person removes an obstacle.
            let brokers = brokers(admin).await?;
            hold_all(admin, &brokers, topic.id).await?;

            let existing = admin.list_topics(/* include_internal */ true).await?;
            if existing.iter().any(|other| *other.name == *topic.name) {
                let obstacle = format!(
                    "a new topic {} exists, so the deleted one cannot be restored; stop its clients so that \
                     auto.create.topics.enable does not recreate it, and delete it. The brokers keep the old topic for \
                     five minutes",
                    topic.name
                );
                return Err(Error::Obstacles(vec![obstacle]));
            }

            // The first round has waited for the slowest recovery. This one renews all holds at the same time.
            let holds = hold_all(admin, &brokers, topic.id).await?;
            let mut plan = Self::of(topic, &brokers, &holds)?;

            // A share group's state was deleted with the topic, and a queue's workers begin with the oldest job.
            // A queue is a topic with a share group of its name. A failure to look that up does not stop the undelete.
            if Queue::named(&*topic.name)
                .is_defined(admin)
                .await
                .unwrap_or(false)
            {
                plan.losses.push(format!(
                    "queue {} has lost track of its finished jobs, so they will run again; stop its workers, and set \
                     their start offsets with `klamm group reset-offsets` afterwards",
                    topic.name
                ));
            }
            Ok(plan)
        })
    }

    /// `brokers` says whether each one is fenced.
    fn of(
        topic: &DeletedTopic,
        brokers: &BTreeMap<i32, bool>,
        holds: &Holds,
    ) -> Result<Self, Error> {
        // A broker that has missed an undelete and a further deletion describes the first deletion, so the highest
        // partition epoch wins. A broker that has nothing of the topic lists no partitions.
        let epoch_of = |hold: &HoldDeletedTopicResponse<'_>| {
            hold.partitions.first().map(|first| first.partition_epoch)
        };
        let described = holds.values().filter(|hold| epoch_of(hold).is_some());
        let Some(latest) = described.max_by_key(|hold| epoch_of(hold)) else {
            let obstacle = format!("topic {} is no longer in the trash", topic.name);
            return Err(Error::Obstacles(vec![obstacle]));
        };

        let configs = latest.configs.iter().map(|config| UndeletedConfig {
            name: config.name.clone(),
            value: config.value.clone(),
        });
        // A restart ends a broker's hold, so the controller refuses the request if one of these epochs has changed.
        let holders = holds.iter().map(|(id, hold)| Holder {
            broker_id: *id,
            broker_epoch: hold.broker_epoch,
        });
        let current = holds
            .values()
            .filter(|hold| epoch_of(hold) == epoch_of(latest));
        let mut plan = Self {
            request: UndeleteTopicRequest {
                name: topic.name.clone().into(),
                topic_id: topic.id,
                configs: configs.collect(),
                partitions: Vec::new(),
                holders: holders.collect(),
            },
            groups: groups_of(current),
            losses: Vec::new(),
            notes: Vec::new(),
        };

        plan.add_partitions(latest, holds)?;
        plan.note_absent_brokers(latest.is_tiered, brokers, holds);
        Ok(plan)
    }

    /// Adds each partition to the request, with an ISR that is chosen from the brokers' copies.
    fn add_partitions(
        &mut self,
        described: &HoldDeletedTopicResponse<'_>,
        holds: &Holds,
    ) -> Result<(), Error> {
        let mut obstacles = Vec::new();
        for (index, former) in (0..).zip(&described.partitions) {
            let name = format!("{}-{index}", self.request.name);
            let copies: BTreeMap<i32, Option<&HeldCopy>> = holds
                .iter()
                .map(|(id, hold)| (*id, copy_of(hold, index)))
                .collect();

            let isr = match choose(former, &copies) {
                Choice::Complete(isr) => isr,
                Choice::Best(id) => {
                    self.losses.push(format!(
                        "{name} may lack records: no formerly in-sync replica is intact, and the most complete one \
                         is on broker {id}"
                    ));
                    vec![id]
                }
                Choice::Empty(id) => {
                    let loss = format!("{name} would be empty: no reachable broker has a replica");
                    self.losses.push(loss);
                    vec![id]
                }
                Choice::Nobody => {
                    let brokers = names(&former.replicas);
                    obstacles.push(format!(
                        "no broker that held {name} is reachable: {brokers}"
                    ));
                    continue;
                }
            };

            // The ISR is never empty, and has only brokers that have answered. Its first member leads.
            if copies[&isr[0]].is_some_and(|copy| copy.has_open_transaction) {
                self.notes.push(format!(
                    "{name} was deleted during a transaction, and may never receive its commit or abort marker"
                ));
            }
            self.request.partitions.push(UndeletedPartition {
                replicas: former.replicas.clone(),
                adding_replicas: former.adding_replicas.clone(),
                removing_replicas: former.removing_replicas.clone(),
                isr,
                leader_epoch: former.leader_epoch,
                partition_epoch: former.partition_epoch,
            });
        }

        if obstacles.is_empty() {
            Ok(())
        } else {
            Err(Error::Obstacles(obstacles))
        }
    }

    /// Any broker may have coordinated groups, and any that runs may be the one that removes the remote segments.
    fn note_absent_brokers(
        &mut self,
        is_tiered: bool,
        brokers: &BTreeMap<i32, bool>,
        holds: &Holds,
    ) {
        for (id, is_fenced) in brokers {
            if holds
                .get(id)
                .is_some_and(|hold| !hold.error_code.is_error())
            {
                continue;
            }

            let state = if *is_fenced {
                "is fenced"
            } else {
                "has no data for the topic"
            };
            self.notes.push(format!(
                "broker {id} {state}: offsets cannot be restored for the groups that it coordinated when the topic \
                 was deleted"
            ));
            if is_tiered && !is_fenced {
                let loss = format!("broker {id} may have removed the topic's remote segments");
                self.losses.push(loss);
            }
        }
    }

    /// Returns a sentence for each part of the topic's records that may not come back.
    pub fn losses(&self) -> &[String] {
        &self.losses
    }

    /// Returns a sentence for each other thing that a person should know.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// Returns the number of partitions.
    pub fn partition_count(&self) -> usize {
        self.request.partitions.len()
    }

    /// Returns the number of groups that have offsets in the topic.
    pub fn group_count(&self) -> usize {
        self.groups.len()
    }

    /// Gives the groups their offsets back. Returns those that no coordinator has taken, each with its last error.
    #[inline(never)]
    pub fn restore_offsets<'a>(
        &'a self,
        admin: &'a Admin,
    ) -> Operation<'a, BTreeMap<String, ErrorCode>> {
        Box::pin(async move {
            let mut request = RestoreOffsetsRequest {
                topic_name: self.request.name.clone(),
                topic_id: self.request.topic_id,
                groups: self.groups.clone(),
            };
            let ids = self.groups.iter().map(|group| group.group_id.to_string());
            let mut left: BTreeMap<_, _> = ids.map(|id| (id, ErrorCode::NOT_COORDINATOR)).collect();

            // No coordinator is looked up: each broker gets all groups that are left, and takes those that it
            // coordinates. The other brokers' `NOT_COORDINATOR` must not hide the coordinator's own error.
            let deadline = Instant::now() + CATCH_UP_TIME_MAX;
            while !left.is_empty() && Instant::now() < deadline {
                for holder in &self.request.holders {
                    let response = call(admin, holder.broker_id, &request).await?;
                    check(
                        "the groups' offsets",
                        response.error_code,
                        /* message */ None,
                    )?;
                    for group in response.groups {
                        match group.error_code {
                            ErrorCode::NOT_COORDINATOR => {}
                            ErrorCode::NONE => _ = left.remove(&*group.group_id),
                            code => _ = left.insert(group.group_id.into(), code),
                        }
                    }
                    let groups = &mut request.groups;
                    groups.retain(|group| left.contains_key(&*group.group_id));
                }
                if !left.is_empty() {
                    sleep(RETRY_PAUSE).await;
                }
            }
            Ok(left)
        })
    }

    /// Puts the topic back into the metadata. Call [`Self::restore_offsets`] first.
    #[inline(never)]
    pub fn finish<'a>(&'a self, admin: &'a Admin) -> Operation<'a, ()> {
        Box::pin(async move {
            // A broker that has held the topic knows this request, and forwards it to the controller.
            let broker = self.request.holders.first().map(|holder| holder.broker_id);
            let response = admin.connection(broker).await?.call(&self.request).await?;
            let message = response.error_message.map(String::from);
            let item = format!("topic {}", self.request.name);
            check(&item, response.error_code, message)
        })
    }
}

/// Asks the brokers that are not fenced. Apache Kafka and earlier releases are left out.
async fn hold_all(
    admin: &Admin,
    brokers: &BTreeMap<i32, bool>,
    topic_id: Uuid,
) -> Result<Holds, Error> {
    let serving = brokers.iter().filter(|(_, is_fenced)| !**is_fenced);
    let asked = serving.map(|(id, _)| async move { (*id, hold(admin, *id, topic_id).await) });

    let mut holds = Holds::new();
    for (id, answer) in join_all(asked).await {
        match answer {
            Err(RequestError::Unsupported { .. }) => {}
            Err(error) => return Err(error.into()),
            Ok(response) => {
                let has_nothing = [ErrorCode::UNKNOWN_TOPIC_ID, ErrorCode::KAFKA_STORAGE_ERROR]
                    .contains(&response.error_code);
                if !has_nothing {
                    check(&format!("broker {id}"), response.error_code, None)?;
                }
                holds.insert(id, response);
            }
        }
    }
    Ok(holds)
}

async fn hold(
    admin: &Admin,
    broker: i32,
    topic_id: Uuid,
) -> Result<HoldDeletedTopicResponse<'static>, RequestError> {
    let began = Instant::now();
    loop {
        let answer = call(admin, broker, &HoldDeletedTopicRequest { topic_id }).await;
        let patience = match &answer {
            Ok(hold) if hold.error_code == ErrorCode::TOPIC_ALREADY_EXISTS => CATCH_UP_TIME_MAX,
            // The broker goes on with the recovery, and the next request waits for the rest.
            Err(RequestError::TimedOut { .. }) => RECOVERY_TIME_MAX,
            _ => return answer,
        };
        if began.elapsed() >= patience {
            return answer;
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// A broker lists its copies in the order of their partitions.
fn copy_of<'h>(hold: &'h HoldDeletedTopicResponse<'_>, index: i32) -> Option<&'h HeldCopy> {
    let found = hold
        .copies
        .binary_search_by_key(&index, |copy| copy.partition_index);
    hold.copies.get(found.ok()?)
}

/// Two brokers have a group's offsets if its coordinator was just moving. The higher ones are the later ones.
fn groups_of<'h>(
    holds: impl Iterator<Item = &'h HoldDeletedTopicResponse<'static>>,
) -> Vec<RestoredGroup<'static>> {
    let mut offsets = Vec::from_iter(holds.flat_map(|hold| &hold.offsets));
    offsets.sort_by_key(|former| former.offset);

    let mut groups: BTreeMap<&str, BTreeMap<i32, RestoredOffset<'static>>> = BTreeMap::new();
    for former in offsets {
        let restored = RestoredOffset {
            partition_index: former.partition_index,
            offset: former.offset,
            leader_epoch: former.leader_epoch,
            metadata: former.metadata.clone(),
        };
        let partitions = groups.entry(&former.group_id).or_default();
        partitions.insert(former.partition_index, restored);
    }

    let groups = groups.into_iter().map(|(id, partitions)| RestoredGroup {
        group_id: id.to_owned().into(),
        partitions: partitions.into_values().collect(),
    });
    groups.collect()
}
