//! The controller's state, and how records change it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use klamm_config::Values;
use klamm_config::topic_rules::TopicRules;
use klamm_metadata::cluster::BrokerRegistration;
use klamm_metadata::features::VersionRange;
use klamm_metadata::partition::Partition;
use klamm_metadata::{
    ApplyError, MetadataDelta, MetadataImage, MetadataRecord, Topic, TopicIdPartition, record_runs,
};
use klamm_protocol::{ErrorCode, Uuid};

use crate::config_rules::ConfigRules;
use crate::health::Reports;
use crate::heartbeats::Heartbeats;
use crate::index::PartitionIndex;
use crate::log_reports::LogReports;
use crate::partition_change::ChangeRules;
use crate::refusal::Refusal;
use klamm_metadata::topic_name::collision_key;

/// The controller's startup settings.
#[derive(Clone, Debug, PartialEq)]
pub struct ControllerConfig {
    /// This node.
    pub node_id: i32,
    /// The cluster brokers must belong to.
    pub cluster_id: String,
    /// `num.partitions`.
    pub default_partitions: i32,
    /// `default.replication.factor`.
    pub default_replication_factor: i16,
    /// `broker.session.timeout.ms`.
    pub session_timeout_ms: i64,
    /// Leader elections one balancing step makes at most.
    pub elections_per_step_max: usize,
    /// The feature levels this node supports.
    pub features: BTreeMap<String, VersionRange>,
    /// Nodes of the quorum: all of them have to support a feature before it is raised.
    pub quorum_node_ids: BTreeSet<i32>,
}

/// The inputs that a decision gets from its driver: time, offset and randomness.
pub struct Step<'a> {
    /// The time in milliseconds, on the monotonic clock that measures the brokers' sessions.
    pub now_ms: i64,
    /// The offset the decision's first record will get.
    pub next_offset: i64,
    /// Source of random numbers.
    pub random: &'a mut dyn FnMut() -> u64,
}

/// The offset and time at which a record was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendPosition {
    /// Its offset.
    pub offset: i64,
    /// Its batch's timestamp, by the wall clock.
    pub timestamp_ms: i64,
    /// The time on the clock of [`Step::now_ms`].
    pub now_ms: i64,
}

/// The result of a request.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision<R> {
    /// To be appended in one batch, all or none.
    pub records: Vec<MetadataRecord<'static>>,
    /// To be sent once the records are committed.
    pub response: R,
}

impl<R> Decision<R> {
    pub(crate) fn new(records: Vec<MetadataRecord<'static>>, response: R) -> Self {
        Self { records, response }
    }

    /// A response that nothing has to be written for.
    pub(crate) fn nothing(response: R) -> Self {
        Self {
            records: Vec::new(),
            response,
        }
    }
}

impl Step<'_> {
    /// Returns a random id of version 4. Its text does not begin with a dash, which command lines
    /// would take for a flag.
    pub(crate) fn random_id(&mut self) -> Uuid {
        loop {
            let bits = u128::from((self.random)()) << 64 | u128::from((self.random)());
            let versioned = bits & !(0xf << 76 | 0x3 << 62) | 0x4 << 76 | 0x2 << 62;
            let id = Uuid::from_u128(versioned);
            if !id.to_string().starts_with('-') {
                return id;
            }
        }
    }
}

/// The controller of a node that leads the quorum.
pub struct Controller {
    pub(crate) config: ControllerConfig,
    pub(crate) rules: Arc<dyn ConfigRules>,
    /// With every record applied, committed or not.
    pub(crate) image: MetadataImage,
    pub(crate) index: PartitionIndex,
    pub(crate) heartbeats: Heartbeats,
    pub(crate) reports: Reports,
    pub(crate) log_reports: LogReports,
    /// The names of topics, by their collision key: the name with `_` for each `.`. A name with neither
    /// character has no key.
    pub(crate) collisions: BTreeMap<String, BTreeSet<Arc<str>>>,
    /// The log offset of each broker's latest registration.
    pub(crate) registration_offsets: BTreeMap<i32, i64>,
    /// The image's rules for topics, compiled when a decision first needs them.
    pub(crate) topic_rules: OnceLock<TopicRules>,
    /// The inherited values that those rules judge, read when a decision first needs them.
    pub(crate) topic_defaults: OnceLock<Values>,
}

impl Controller {
    /// A controller that takes over at `image`. Each registered broker gets a whole session from `now_ms` on.
    pub fn new(
        config: ControllerConfig,
        rules: Arc<dyn ConfigRules>,
        image: MetadataImage,
        now_ms: i64,
    ) -> Self {
        let mut heartbeats = Heartbeats::default();
        for broker in image.cluster.brokers() {
            // A broker counts as alive only after its first heartbeat here. Until then, a new incarnation may
            // register in its place.
            heartbeats.begin(broker.id, broker.epoch, now_ms, /* is_alive */ false);
        }

        let mut controller = Self {
            index: PartitionIndex::of(&image),
            // The image has no such offsets. A broker's epoch is the offset at which its registration began.
            registration_offsets: image
                .cluster
                .brokers()
                .map(|broker| (broker.id, broker.epoch))
                .collect(),
            collisions: BTreeMap::new(),
            topic_rules: OnceLock::new(),
            topic_defaults: OnceLock::new(),
            config,
            rules,
            heartbeats,
            reports: Reports::default(),
            log_reports: LogReports::default(),
            image: image.clone(),
        };

        for topic in image.topics.iter() {
            controller.index_name(topic);
        }
        controller
    }

    /// The metadata with every record applied so far, committed or not.
    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// Sets the voters of the metadata quorum.
    pub fn follow_voters(&mut self, node_ids: BTreeSet<i32>) {
        self.config.quorum_node_ids = node_ids;
    }

    /// Applies a record. An error leaves the state unchanged. The log then holds a record that this
    /// software cannot apply, and the node has to stop.
    pub fn apply(
        &mut self,
        appended: AppendPosition,
        record: &MetadataRecord<'_>,
    ) -> Result<(), ApplyError> {
        self.apply_run(appended, std::slice::from_ref(record))
    }

    /// Applies the records of a batch, of which the first is at `appended.offset`. After an error the
    /// controller must be dropped.
    pub fn apply_all(
        &mut self,
        mut appended: AppendPosition,
        records: &[MetadataRecord<'_>],
    ) -> Result<(), ApplyError> {
        for run in record_runs(records) {
            self.apply_run(appended, run)?;
            appended.offset += run.len() as i64;
        }
        Ok(())
    }

    fn apply_run(
        &mut self,
        appended: AppendPosition,
        run: &[MetadataRecord<'_>],
    ) -> Result<(), ApplyError> {
        let before = self.image.clone();
        let mut delta = MetadataDelta::default();
        self.image.replay_all(run, &mut delta)?;
        self.image.provenance.last_offset = appended.offset + run.len() as i64 - 1;
        self.image.provenance.last_timestamp_ms = appended.timestamp_ms;
        self.follow_topics(&before, &delta);
        self.follow_topic_rules(run);
        self.follow_brokers(&before, &delta, appended, &run[0]);
        Ok(())
    }

    /// Panics if the derived state does not match the image; for tests and simulation.
    pub fn check_invariants(&self) {
        self.image.check_invariants();
        assert_eq!(self.index, PartitionIndex::of(&self.image));

        let names: usize = self.collisions.values().map(BTreeSet::len).sum();
        assert_eq!(
            names,
            self.image
                .topics
                .iter()
                .filter(|topic| collision_key(&topic.name).is_some())
                .count()
        );

        let sessions: Vec<_> = self
            .heartbeats
            .iter()
            .map(|(id, session)| (id, session.epoch))
            .collect();
        let brokers: Vec<_> = self
            .image
            .cluster
            .brokers()
            .map(|broker| (broker.id, broker.epoch))
            .collect();
        assert_eq!(sessions, brokers);
        assert!(
            self.registration_offsets
                .keys()
                .eq(brokers.iter().map(|(id, _)| id))
        );
    }

    pub(crate) fn topic(&self, name: &str) -> Result<&Arc<Topic>, Refusal> {
        self.image.topics.by_name(name).ok_or_else(|| {
            Refusal::new(
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                format!("there is no topic '{name}'"),
            )
        })
    }

    pub(crate) fn partition<'t>(
        &self,
        topic: &'t Topic,
        index: i32,
    ) -> Result<&'t Arc<Partition>, Refusal> {
        topic.partition(index).ok_or_else(|| {
            let message = format!("topic '{}' has no partition {index}", topic.name);
            Refusal::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message)
        })
    }

    /// Returns the broker, if the request comes from its present incarnation.
    pub(crate) fn broker_of_epoch(
        &self,
        id: i32,
        epoch: i64,
    ) -> Result<&Arc<BrokerRegistration>, Refusal> {
        let stale = |message| Refusal::new(ErrorCode::STALE_BROKER_EPOCH, message);
        let broker = self.image.cluster.broker(id);
        let broker = broker.ok_or_else(|| stale(format!("broker {id} is not registered")))?;
        if broker.epoch != epoch {
            return Err(stale(format!(
                "broker {id} has epoch {}, not {epoch}",
                broker.epoch
            )));
        }
        Ok(broker)
    }

    /// Whether a broker is registered, unfenced and not shutting down.
    pub(crate) fn is_active(&self, broker_id: i32) -> bool {
        self.image
            .cluster
            .broker(broker_id)
            .is_some_and(|broker| broker.is_active())
    }

    /// Whether a broker may lead the partition. `is_active` says whether the broker counts as
    /// active.
    pub(crate) fn may_lead(&self, partition: &Partition, broker_id: i32, is_active: bool) -> bool {
        let Some(broker) = self.image.cluster.broker(broker_id) else {
            return false;
        };
        let directory = partition.directory(broker_id);
        is_active && directory.is_some_and(|directory| broker.has_online_directory(directory))
    }

    /// Calls `decide` with what a change of this partition has to know.
    pub(crate) fn with_rules<T>(
        &self,
        topic: &Topic,
        is_acceptable_leader: &dyn Fn(i32) -> bool,
        decide: impl FnOnce(&ChangeRules<'_>) -> T,
    ) -> T {
        decide(&ChangeRules {
            version: self.image.metadata_version(),
            elr_enabled: self.image.features.eligible_leader_replicas_enabled(),
            min_insync_replicas: self.min_insync_replicas(topic),
            is_acceptable_leader,
            default_directory: &|id| self.default_directory(id),
            logs: self,
        })
    }

    /// The directory a new replica on a broker starts with.
    pub(crate) fn default_directory(&self, broker_id: i32) -> Uuid {
        use klamm_metadata::directory_id::{MIGRATING, UNASSIGNED};
        if !self
            .image
            .metadata_version()
            .supports_directory_assignment()
        {
            return MIGRATING;
        }
        self.image
            .cluster
            .broker(broker_id)
            .map_or(UNASSIGNED, |broker| broker.default_directory())
    }

    fn index_name(&mut self, topic: &Topic) {
        if let Some(key) = collision_key(&topic.name) {
            self.collisions
                .entry(key)
                .or_default()
                .insert(topic.name.clone());
        }
    }

    fn forget_name(&mut self, topic: &Topic) {
        let Some(key) = collision_key(&topic.name) else {
            return;
        };
        if let Some(names) = self.collisions.get_mut(&key) {
            names.remove(&topic.name);
            if names.is_empty() {
                self.collisions.remove(&key);
            }
        }
    }

    /// Updates the names and the partition index, whose `update` takes a partition's old and new state.
    fn follow_topics(&mut self, before: &MetadataImage, delta: &MetadataDelta) {
        for topic in delta.deleted_topics.values() {
            self.forget_name(topic);
            for (partition, old) in topic.partitions() {
                self.index.update(
                    TopicIdPartition {
                        topic_id: topic.id,
                        partition,
                    },
                    Some(old),
                    None,
                );
            }
        }

        let created: Vec<_> = delta
            .created_topics
            .iter()
            .filter_map(|&id| self.image.topics.by_id(id).cloned())
            .collect();
        for topic in &created {
            self.index_name(topic);
        }

        // New partitions are among the changed ones. The chunks save a look-up of the topic for each partition.
        let changed: Vec<_> = delta.changed_partitions.iter().copied().collect();
        for of_topic in changed.chunk_by(|one, next| one.topic_id == next.topic_id) {
            let topics =
                [before, &self.image].map(|image| image.topics.by_id(of_topic[0].topic_id));
            for &id in of_topic {
                let [old, new] = topics.map(|topic| Some(&**topic?.partition(id.partition)?));
                self.index.update(id, old, new);
            }
        }
    }

    /// Begins and ends the sessions of the brokers that have changed. `record` is the first of its run. Only
    /// records about partitions share a run, so a record about a broker is always this one.
    fn follow_brokers(
        &mut self,
        before: &MetadataImage,
        delta: &MetadataDelta,
        appended: AppendPosition,
        record: &MetadataRecord<'_>,
    ) {
        for &id in &delta.brokers {
            let Some(broker) = self.image.cluster.broker(id) else {
                self.heartbeats.end(id);
                self.log_reports.forget(id);
                self.registration_offsets.remove(&id);
                continue;
            };

            if before
                .cluster
                .broker(id)
                .is_none_or(|old| old.epoch != broker.epoch)
            {
                self.heartbeats
                    .begin(id, broker.epoch, appended.now_ms, /* is_alive */ true);
            }
            if matches!(record, MetadataRecord::RegisterBroker(_)) {
                self.registration_offsets.insert(id, appended.offset);
            }

            // Fencing ends a controlled shutdown, and lets a new incarnation register at once.
            let was_fenced = before.cluster.broker(id).is_none_or(|old| old.fenced);
            if let Some(session) = self.heartbeats.get_mut(id)
                && broker.fenced
                && !was_fenced
            {
                session.shutdown_offset = None;
                session.is_alive = false;
            }
        }
    }
}
