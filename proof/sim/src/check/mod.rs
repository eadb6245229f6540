//! What must hold, checked while it happens.
//!
//! The model is a map: for each partition, which record is at which offset, as far as the broker has said so,
//! by an acknowledgement or by showing it. What it has said once must stay so. A power loss takes what was
//! not flushed, where flushing was not asked for; from then on the model begins anew
//! ([`Checks::forgive_losses`]), and what was under way counts for nothing.
//!
//! Nothing is promised in these cases:
//! - After a power loss without flushing, anything unsynced may be gone. By default a single node
//!   flushes before it commits, so it loses only records that were written with `acks=1` or `acks=0`.
//! - A crash may undo a deletion of records that was not acknowledged yet, so a reader whose place it had deleted
//!   begins anywhere.
//! - Without flushing, power losses of several nodes may take committed records. Only the suite
//!   [`outages`](crate::outages) has those, with its own model of the records.
//! - A reader that begins at an offset without an epoch may be sent back once by a leader that was succeeded
//!   without knowing it. A reader whose log was cut below its position goes back to where the logs part
//!   (KIP-320).
//!
//! A cluster is in sync at the end if every partition's ISR is whole, then takes a record with `acks=all`,
//! and is whole after it. The ISR alone keeps a replica that stands still as long as the leader's proposals
//! hang.

mod commits;
mod compacted;
mod durability;
mod followers;
mod groups;
pub(crate) mod journal;
mod leaders;
mod nodes;
mod owners;
mod partition;
mod pipeline;
mod replicas;
mod share_state;
mod shares;
mod transactions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_broker::Observer;
use klamm_client::TopicPartition;
use klamm_log::disk::simulated::SimulatedDisk;
use klamm_metadata::MetadataImage;
use klamm_protocol::{Decode, Reader, Uuid};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use tokio::time::Instant;

use crate::call::Call;
use crate::names::{INPUT, partitions};
use crate::shape::{Party, name, node_named};
use crate::suite::Suite;
use crate::trace::Trace;
pub(crate) use compacted::lost_by_compaction;
use durability::Durability;
use followers::Followers;
use groups::Groups;
use leaders::Leaders;
use nodes::Nodes;
use owners::Owners;
use partition::Partition;
pub(crate) use partition::{Promise, Reading, Stamp};
use pipeline::Pipeline;
pub(crate) use pipeline::{EMPTY_TALLY, Visible, key_of, tally};
pub(crate) use replicas::{differences, read as stored_batches, read_file};
use shares::Shares;
pub(crate) use transactions::Holder;
use transactions::Transactions;

/// How often the nodes are looked into.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The model and its checks. Clones share it.
#[derive(Clone)]
pub(crate) struct Checks(Arc<Mutex<Checkers>>);

struct Checkers {
    trace: Trace,
    /// Counts the losses that were forgiven.
    era: u32,
    /// Counts the broker's processes.
    life: u32,
    partitions: BTreeMap<TopicPartition, Partition>,
    durability: Durability,
    followers: Followers,
    groups: Groups,
    leaders: Leaders,
    nodes: Nodes,
    owners: Owners,
    shares: Shares,
    transactions: Transactions,
    pipeline: Pipeline,
    acknowledged: u64,
    seen: u64,
}

/// How much was checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Records acknowledged with an offset.
    pub acknowledged: u64,
    /// Records that consumers got.
    pub seen: u64,
    /// Commits of offsets that succeeded.
    pub commits: u64,
    /// Assignments of groups' members.
    pub assignments: u64,
    /// Committed transactions of the writers.
    pub transactions: u64,
    /// Records whose acknowledgement a share group has committed.
    pub shared: u64,
}

impl Checks {
    /// Nothing has happened.
    pub(crate) fn new(trace: Trace, min_isr: usize) -> Self {
        let (partitions, groups) = (BTreeMap::new(), Groups::default());
        Self(Arc::new(Mutex::new(Checkers {
            trace,
            era: 0,
            life: 0,
            partitions,
            groups,
            durability: Durability::default(),
            followers: Followers::default(),
            leaders: Leaders::default(),
            nodes: Nodes::new(min_isr),
            owners: Owners::default(),
            shares: Shares::default(),
            transactions: Transactions::default(),
            pipeline: Pipeline::default(),
            acknowledged: 0,
            seen: 0,
        })))
    }

    /// All nodes are to flush each record before they acknowledge it.
    pub(crate) fn expect_flushes(&self) {
        self.0.lock().followers.expects_flushes = true;
    }

    /// All nodes are to follow the rules of `klamm.durable.writes.enable`.
    pub(crate) fn expect_durable_writes(&self) {
        self.0.lock().durability.is_promised = true;
    }

    /// Nodes with those rules are to flush in time from this moment on; `None` while a fault may delay them.
    pub(crate) fn expect_timely_flushes(&self, from: Option<Instant>) {
        self.0.lock().durability.timely_from = from;
    }

    /// Leaders are to send replicas that lag no more bytes a second than this, from now on.
    pub(crate) fn expect_throttle(&self, bytes_per_second: Option<u64>) {
        self.0.lock().followers.throttle = bytes_per_second;
    }

    /// The number of losses forgiven so far; what began in an earlier era is not held against the broker.
    pub(crate) fn era(&self) -> u32 {
        self.0.lock().era
    }

    /// Records and commits may have been lost, and rightly so.
    pub(crate) fn forgive_losses(&self) {
        let mut state = self.0.lock();
        state.era += 1;
        state.partitions.values_mut().for_each(Partition::forget);
        state.groups.lose_commits();
    }

    /// From now on a topic may lose committed records, so its high watermarks may go back.
    pub(crate) fn allow_losses_in(&self, topic_id: Uuid) {
        let mut state = self.0.lock();
        state.nodes.lossy_topics.insert(topic_id);
        state.leaders.lossy_topics.insert(topic_id);
    }

    /// Returns the id of the last node that has announced itself as the quorum's leader.
    pub(crate) fn quorum_leader(&self) -> Option<i32> {
        self.0.lock().leaders.quorum_leader()
    }

    /// A node is up and can be looked into.
    pub(crate) fn process_runs(&self, node: usize, observer: Observer) {
        self.0.lock().nodes.runs(node, observer);
    }

    /// Looks into all nodes that are up, until the run is over. `stretch` lengthens the time between two looks.
    pub(crate) async fn keep_looking(self, stretch: u64) {
        loop {
            tokio::time::sleep(LOOK_EVERY * stretch as u32).await;
            let mut state = self.0.lock();
            let Checkers {
                nodes, durability, ..
            } = &mut *state;
            let said = nodes.look().and_then(|()| durability.look(nodes));
            state.judge(said, || "a look into the nodes".to_owned());
        }
    }

    /// A broker's process is gone.
    pub(crate) fn process_ended(&self, node: usize, disk: &SimulatedDisk) {
        let mut state = self.0.lock();
        let voter = name(Party::Node(node));
        state
            .trace
            .judge(&voter, state.leaders.check_vote_stored(&voter, disk));
        state.life += 1;
        state.nodes.ended(node);
        state.durability.ended(node);
    }

    /// A machine lost its power: offsets of which nobody was told may be missing in its logs.
    pub(crate) fn power_lost(&self) {
        self.0
            .lock()
            .partitions
            .values_mut()
            .for_each(Partition::power_lost);
    }

    /// A node's files were damaged. Offsets of which nobody was told may be missing, as after a power loss.
    pub(crate) fn note_damage(&self, node: usize, hits_metadata: bool) {
        self.power_lost();
        if hits_metadata {
            self.0.lock().leaders.note_damaged(name(Party::Node(node)));
        }
    }

    /// Whether a client was told of a record at one of these offsets.
    pub(crate) fn has_told_of(
        &self,
        topic: &str,
        index: i32,
        offsets: std::ops::Range<i64>,
    ) -> bool {
        let state = self.0.lock();
        let partition = state.partitions.get(&TopicPartition::new(topic, index));
        partition.is_some_and(|partition| partition.has_any_of(offsets))
    }

    /// A reader begins, at an offset if it knows one.
    pub(crate) fn reading(&self, partition: &TopicPartition, next: Option<i64>) -> Reading {
        let mut state = self.0.lock();
        let (era, life) = (state.era, state.life);
        let from = state.partition(partition).deleted_below();
        Reading {
            era,
            next,
            from,
            life,
            has_outlived_one: false,
            may_begin_again: false,
        }
    }

    /// A record is about to be sent.
    pub(crate) fn sent(&self, partition: &TopicPartition, stamp: Stamp, promise: Promise) {
        let mut state = self.0.lock();
        let now = state.groups.tick();
        state.shares.produced_at.entry(stamp).or_insert(now);
        state.partition(partition).sent(stamp, promise);
    }

    /// A record was acknowledged; it was sent in the era given.
    pub(crate) fn acknowledged(
        &self,
        partition: &TopicPartition,
        stamp: Stamp,
        offset: i64,
        era: u32,
    ) {
        let mut state = self.0.lock();
        if state.era == era {
            state.acknowledged += 1;
            let said = state.partition(partition).acknowledged(offset, stamp);
            state.judge(said, || {
                format!("acknowledged {stamp} at {partition} {offset}")
            });
        }
    }

    /// A reader got a record.
    pub(crate) fn seen(
        &self,
        reading: &mut Reading,
        who: &str,
        partition: &TopicPartition,
        offset: i64,
        value: &[u8],
    ) {
        let mut state = self.0.lock();
        if state.era != reading.era {
            return;
        }
        if state.life != reading.life {
            (reading.life, reading.has_outlived_one) = (state.life, true);
        }
        if reading.has_outlived_one {
            let next = reading.next.unwrap_or_default();
            reading.may_begin_again |= state.partition(partition).is_deletable(next);
        }
        state.seen += 1;
        let said = match Stamp::parse(value) {
            Some(stamp) => state.partition(partition).seen(reading, offset, stamp),
            None => Err("it is no record of this run".to_owned()),
        };
        state.judge(said, || {
            format!(
                "{who} got {:?} at {partition} {offset}",
                Stamp::parse(value)
            )
        });
    }

    /// All readable records from the start on were read, up to the end: nothing that was promised may be
    /// missing.
    pub(crate) fn read_to_end(&self, partition: &TopicPartition, end: i64) {
        let mut state = self.0.lock();
        let said = state.partition(partition).complete_below(end);
        state.judge(said, || format!("{partition} ends at {end}"));
    }

    /// Somebody asks for the records below an offset to be deleted.
    pub(crate) fn delete_requested(&self, partition: &TopicPartition, before: i64) {
        self.0.lock().partition(partition).delete_requested(before);
    }

    /// Records below this are gone for good.
    pub(crate) fn deleted(&self, partition: &TopicPartition, low: i64) {
        self.0.lock().partition(partition).deleted(low);
    }

    /// A random offset that was readable at some time.
    pub(crate) fn some_offset(&self, partition: &TopicPartition, random: u64) -> Option<i64> {
        self.0.lock().partition(partition).some_offset(random)
    }

    /// A `read_committed` consumer got its record number `index` of a partition.
    pub(crate) fn visible(
        &self,
        who: &str,
        partition: &TopicPartition,
        index: usize,
        record: &Visible,
    ) {
        let mut state = self.0.lock();
        state.seen += 1;
        let said = match state.pipeline.seen(partition, index, record) {
            Ok(true) if &*partition.topic == INPUT => state
                .transactions
                .visible(partition.partition, record.stamp),
            seen => seen.map(drop),
        };
        state.judge(said, || {
            format!(
                "{who} got {} at {partition} {}",
                record.stamp, record.offset
            )
        });
    }

    /// Locks the model of transactions.
    pub(crate) fn transactions(&self) -> MappedMutexGuard<'_, Transactions> {
        MutexGuard::map(self.0.lock(), |state| &mut state.transactions)
    }

    /// Locks the model of exactly-once processing.
    pub(crate) fn pipeline(&self) -> MappedMutexGuard<'_, Pipeline> {
        MutexGuard::map(self.0.lock(), |state| &mut state.pipeline)
    }

    /// Locks the model of the share group.
    pub(crate) fn shares(&self) -> MappedMutexGuard<'_, Shares> {
        MutexGuard::map(self.0.lock(), |state| &mut state.shares)
    }

    /// Checks that the share group is done with every record that is known.
    pub(crate) fn check_all_shared(&self) -> Result<(), String> {
        let state = self.0.lock();
        state.partitions.iter().try_for_each(|(at, known)| {
            known
                .records()
                .try_for_each(|(offset, stamp)| state.shares.check_done(at, offset, stamp))
        })
    }

    /// Returns the metadata of the node of that name; `None` if it is not up.
    pub(crate) fn image_of(&self, server: &str) -> Option<Arc<MetadataImage>> {
        self.0.lock().nodes.image(node_named(server)?)
    }

    /// Returns the newest metadata that a running node has.
    pub(crate) fn newest_image(&self) -> Option<Arc<MetadataImage>> {
        self.0.lock().nodes.newest_running()
    }

    /// Returns the present moment: a number greater than all before.
    pub(crate) fn moment(&self) -> u64 {
        self.0.lock().groups.tick()
    }

    /// A request that will be answered has left, at the moment that stands in it.
    pub(crate) fn asked(&self, call: &Call) {
        let mut state = self.0.lock();
        state.groups.sent(call);
        state.owners.sent(call);
        state.shares.sent(call);
        state.durability.sent(call);
        let Checkers {
            followers, nodes, ..
        } = &mut *state;
        followers.note_window(call);
        let early = followers.acknowledged_before_flush(call, nodes);
        let said = early.map_or_else(|| state.leaders.sent(call), Err);
        state.judge(said, || format!("{} asks", call.client));
    }

    /// A request was answered.
    pub(crate) fn answered(&self, call: &Call, response: &[u8]) {
        let mut state = self.0.lock();
        let Checkers {
            trace,
            groups,
            nodes,
            owners,
            shares,
            leaders,
            durability,
            ..
        } = &mut *state;
        let said = groups.answered(call, response, nodes, trace);
        let now = groups.tick();
        let said = said
            .and_then(|()| leaders.answered(call, response, now))
            .and_then(|()| durability.answered(call, response, nodes))
            .and_then(|()| owners.answered(call, response, nodes, now))
            .and_then(|()| shares.answered(call, response, nodes, groups));
        let said = state.followers.excess(call, response).map_or(said, Err);
        state.judge(said, || format!("{} was answered", call.client));
    }

    /// A member of a group begins to read a partition at an offset. It was assigned after the moment given.
    pub(crate) fn starts_at(
        &self,
        group: &str,
        partition: &TopicPartition,
        offset: i64,
        era: u32,
        assigned_after: u64,
    ) {
        let mut state = self.0.lock();
        if state.era == era {
            let deletable_below = state.partition(partition).deletable_below();
            let said =
                state
                    .groups
                    .starts_at(group, partition, offset, deletable_below, assigned_after);
            state.judge(said, || {
                format!("group {group} goes on at {partition} {offset}")
            });
        }
    }

    /// Returns numbers that all grow while the clients of a suite are served, each with what it counts.
    pub(crate) fn progress(&self, suite: Suite) -> Vec<(String, u64)> {
        let counts = self.counts();
        let mut state = self.0.lock();
        let mut progress = Vec::new();
        for at in partitions() {
            let known = match suite.is_transactional() {
                true => state.pipeline.visible(&at.topic, at.partition).len(),
                false => state.partition(&at).records().count(),
            };
            progress.push((format!("the records of {at}"), known as u64));
        }
        let own = match suite {
            Suite::Records | Suite::Tiered | Suite::Groups => {
                Some(("the commits of groups", counts.commits))
            }
            Suite::Shares => Some(("the acknowledgements of the share group", counts.shared)),
            _ => None,
        };
        progress.extend(own.map(|(what, count)| (what.to_owned(), count)));
        progress
    }

    /// How much was checked.
    pub(crate) fn counts(&self) -> Counts {
        let state = self.0.lock();
        let (commits, assignments) = state.groups.counts();
        Counts {
            acknowledged: state.acknowledged,
            seen: state.seen,
            commits,
            assignments: assignments + state.owners.assignments,
            transactions: state.transactions.count(),
            shared: state.shares.count(),
        }
    }
}

impl Checkers {
    fn partition(&mut self, partition: &TopicPartition) -> &mut Partition {
        self.partitions.entry(partition.clone()).or_default()
    }

    fn judge(&self, said: Result<(), String>, what: impl FnOnce() -> String) {
        match said {
            Ok(()) => {}
            Err(wrong) => self.trace.violation(format_args!("{}: {wrong}", what())),
        }
    }
}

/// Decodes the request or the response of a call; `None` if it is malformed.
pub(crate) fn read<'a, T: Decode<'a>>(body: &'a [u8], call: &Call) -> Option<T> {
    T::decode(&mut Reader::new(body), call.version).ok()
}
