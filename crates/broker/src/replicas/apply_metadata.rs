//! Makes this broker's partitions follow the metadata: created, led, configured and deleted as it says.
//!
//! New partitions exist before the image that names them is published. Deleted ones leave the image
//! before their files go. No partition is led or followed before the image has this incarnation of
//! the broker. Older leadership may be stale, and a stale leader could make followers truncate
//! committed records.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use klamm_config::BrokerConfig;
use klamm_layout::names::TopicPartition;
use klamm_log::{Claim, CreateError, LogDirs, Replica};
use klamm_metadata::configs::{ConfigResource, ConfigResourceType};
use klamm_metadata::{MetadataDelta, MetadataImage, Topic, TopicIdPartition, directory_id};
use klamm_protocol::Uuid;

use crate::controller::Publisher;
use crate::controller::config_rules::values;
use crate::events::{Event, EventKind};
use crate::internal_topics::is_internal;
use crate::replicas::catching_up::is_announcement;
use crate::replicas::partition::{HostedTopic, HostedTopics, Partition, PartitionSettings};
use crate::replicas::replication::key_of;
use crate::replicas::trash::{self, PendingRemovals};
use crate::replicas::{
    Dependents, Replicas, catching_up, directory_assignments, offline_directories, repair,
};

/// Applies each committed image to this broker's replicas, and then publishes it to the request
/// handlers.
pub(crate) struct MetadataPublisher {
    replicas: Arc<Replicas>,
    dependents: Arc<dyn Dependents>,
    /// Whether the latest metadata had this incarnation of the broker.
    is_registered: bool,
    /// Whether the image that is being applied gives this broker logs to report to the controller.
    has_reports: bool,
    /// Each image tries these again.
    unopened: UnopenedPartitions,
    /// The replicas that were created empty because their log directory is gone, until the metadata
    /// has this incarnation. An earlier image may be too old to show which are only replicas.
    recreated: BTreeSet<TopicIdPartition>,
}

/// The partitions that could not be created for lack of room or descriptors, each with the path that failed.
type UnopenedPartitions = BTreeMap<TopicIdPartition, PathBuf>;

/// A partition that this broker should host.
struct AssignedPartition {
    name: Arc<str>,
    id: TopicIdPartition,
    directory: Uuid,
    /// Whether no other broker has a replica.
    is_alone: bool,
    settings: Arc<PartitionSettings>,
}

/// This broker has gained or lost the leadership of a partition of an internal topic.
struct LeadershipChange {
    partition: Arc<Partition>,
    is_led: bool,
}

impl Publisher for MetadataPublisher {
    fn publish(
        &mut self,
        image: Arc<MetadataImage>,
        delta: Option<MetadataDelta>,
    ) -> Pin<Box<dyn Future<Output = ()> + '_>> {
        let is_first = delta.is_none();
        let delta = delta.unwrap_or_else(|| everything(&image));
        Box::pin(self.follow(image, delta, is_first))
    }

    fn is_unfinished(&self) -> bool {
        !self.unopened.is_empty()
    }
}

/// Returns the delta from an empty image to this one.
fn everything(image: &MetadataImage) -> MetadataDelta {
    let partitions = image.topics.iter().flat_map(|topic| {
        topic.partitions().map(|(partition, _)| TopicIdPartition {
            topic_id: topic.id,
            partition,
        })
    });
    MetadataDelta {
        created_topics: image.topics.iter().map(|topic| topic.id).collect(),
        changed_partitions: partitions.collect(),
        configs: image
            .configs
            .iter()
            .map(|(resource, _)| resource.clone())
            .collect(),
        ..MetadataDelta::default()
    }
}

impl MetadataPublisher {
    pub(crate) fn new(replicas: Arc<Replicas>, dependents: Arc<dyn Dependents>) -> Self {
        Self {
            replicas,
            dependents,
            is_registered: false,
            has_reports: false,
            unopened: UnopenedPartitions::new(),
            recreated: BTreeSet::new(),
        }
    }

    /// Applies one image. The order of the steps is what the module's head promises. `is_first` marks an image that has
    /// come without a delta, as after a start.
    async fn follow(
        &mut self,
        image: Arc<MetadataImage>,
        mut delta: MetadataDelta,
        is_first: bool,
    ) {
        // Partitions that could not be created count as changed, so that they are tried again.
        delta.changed_partitions.extend(
            self.unopened
                .keys()
                .filter(|id| image.topics.partition(**id).is_some()),
        );
        let replicas = self.replicas.clone();
        // Tasks that compare the folders with the published image wait until both agree again.
        let _following = replicas.hold_metadata().await;

        // Settings come first: a partition that is created or led below must start with the new
        // ones.
        self.follow_configs(&image, &delta.configs);

        // Requests keep using the old table until the copy is stored. A partition that is removed
        // from the copy is retired at once, so they get an error from it.
        let mut hosted = HostedTopics::clone(&self.replicas.hosted());
        hosted.settings_changed(&delta.configs);
        let mut given_up = self.delete_topics(&mut hosted, &delta.deleted_topics);
        given_up.extend(self.leave_reassigned(&image, &delta.changed_partitions, &mut hosted));
        // This only lists the folders that leave the broker. `carry_out` moves them to the trash, which keeps them for
        // an undelete.
        let mut leaving =
            PendingRemovals::of(&replicas, &*self.dependents, &image, given_up, is_first);

        // The folders of a topic that was created again must be out of the way before the new ones
        // are made. All others are removed last, so that the image does not wait for the disk.
        let renewed = leaving.split_off_renewed(&image);
        renewed.carry_out(&replicas).await;
        self.create_missing(&image, &delta.changed_partitions, &mut hosted)
            .await;
        self.replicas
            .node()
            .condition()
            .set_refused_partitions(self.unopened.values().cloned().collect());

        self.note_lost_logs(&image, &hosted).await;
        self.skip_lost_ends(&image, &delta.changed_partitions, &hosted)
            .await;

        // Replicas in a failed directory are dropped before any of them can be given a leadership.
        offline_directories::leave_replicas(&self.replicas, &*self.dependents, &mut hosted);
        let coordinating = self.follow_leaders(&image, &delta.changed_partitions, &hosted);
        if !delta.brokers.is_empty() {
            // `follow_leaders` has told the changed partitions already.
            let told = self.is_registered.then_some(&delta.changed_partitions);
            tell_of_brokers(&image, &hosted, told);
            // The fetch sessions of these brokers read their idle partitions again, so that they can rejoin the ISRs.
            self.replicas.parking.brokers_changed(&delta.brokers);
        }

        // The partitions are served before the image names them, so a client never finds a leader
        // that does not know its partition yet. The authorizer gets the new ACLs before the image,
        // too.
        self.replicas.hosted.store(Arc::new(hosted));
        self.dependents.image_is_coming(&image);
        self.replicas.node().publish_image(image.clone());
        self.dependents.image_is_published(&image, &delta);
        if std::mem::take(&mut self.has_reports) {
            self.replicas.node().heartbeat_soon();
        }

        // A coordinator starts loading only now, because it reads the published image.
        for LeadershipChange { partition, is_led } in coordinating {
            if is_led {
                self.dependents.led(&partition)
            } else {
                self.dependents.lost(partition.topic(), partition.index())
            }
        }

        leaving.carry_out(&replicas).await;
        // An undeleted topic appears as a created one, and the trash no longer needs its description.
        trash::forget_undeleted(&replicas, delta.created_topics.iter().copied()).await;
        // The controller learns of replicas that are in other directories than the metadata says (KIP-858).
        directory_assignments::report(&self.replicas, &image, &delta.changed_partitions);
    }

    /// Rebuilds the settings that a change touches: the broker's with all topics', or single topics'.
    fn follow_configs(&self, image: &MetadataImage, changed: &BTreeSet<ConfigResource>) {
        if changed
            .iter()
            .any(|resource| resource.kind == ConfigResourceType::Broker)
        {
            self.follow_broker_config(image);
            let hosted = self.replicas.hosted();
            for topic in hosted.topics() {
                self.configure(image, topic);
            }
            return self.replicas.fetchers().spread_again(
                &self.replicas,
                image,
                hosted.partitions(),
            );
        }

        let hosted = self.replicas.hosted();
        for resource in changed
            .iter()
            .filter(|resource| resource.kind == ConfigResourceType::Topic)
        {
            if let Some(topic) = hosted.by_name(&resource.name) {
                self.configure(image, topic);
                self.replicas
                    .fetchers()
                    .spread_again(&self.replicas, image, topic.partitions());
            }
        }
    }

    /// Applies the dynamic broker settings. The layers hold the values by their source, and the `BrokerConfig` those in
    /// force. An invalid value is left out; a conflict between values keeps the former `BrokerConfig`.
    fn follow_broker_config(&self, image: &MetadataImage) {
        let dynamic = |resource| {
            image
                .configs
                .of(&resource)
                .map(|settings| values(settings.iter()))
                .unwrap_or_default()
        };
        let cluster = dynamic(ConfigResource::all_brokers());
        let own = dynamic(ConfigResource::broker(self.replicas.node().node_id()));
        let (layers, refused) = self.replicas.node().layers().with_dynamic(&cluster, &own);

        self.tell_of_settings(image);
        for error in refused {
            tracing::warn!("ignoring a broker setting from the metadata log: {error}");
        }

        match BrokerConfig::new(&layers) {
            Ok(config) => {
                self.replicas.throttles().follow(&config);
                self.replicas.node().set_config(config);
            }
            Err(conflict) => {
                tracing::warn!("ignoring the broker settings from the metadata log: {conflict}")
            }
        }

        self.replicas.node().set_layers(layers);
        self.dependents.settings_changed();
        // `cordoned.log.dirs` may have changed.
        offline_directories::cordon(&self.replicas);
    }

    /// Names the settings that differ from the published image's. Their values may be secret.
    fn tell_of_settings(&self, image: &MetadataImage) {
        let node = self.replicas.node();
        let mut names = BTreeSet::new();
        let before = node.image();
        for resource in [
            ConfigResource::all_brokers(),
            ConfigResource::broker(node.node_id()),
        ] {
            let all = [&**before, image]
                .into_iter()
                .filter_map(|image| image.configs.of(&resource))
                .flat_map(|settings| settings.keys());
            let changed = all.filter(|name| {
                before.configs.get(&resource, name) != image.configs.get(&resource, name)
            });
            names.extend(changed.map(ToString::to_string));
        }

        if self.is_registered && !names.is_empty() {
            let names = Vec::from_iter(names).join(", ");
            let text = format!(
                "the broker has reloaded its settings, because these were changed: {names}"
            );
            node.tell(Event::new(EventKind::Reload, node.node_id(), &text));
        }
    }

    /// A topic that the image has deleted keeps its settings. Under the defaults, or those of a new topic with its name,
    /// its logs would give up their remote segments or old records on their way to the trash.
    fn configure(&self, image: &MetadataImage, topic: &HostedTopic) {
        if image.topics.by_id(topic.id()).is_none() {
            return;
        }

        let settings = self.settings_of(image, topic.name());
        for partition in topic.partitions() {
            partition.configurator().set_settings(settings.clone());
        }
    }

    fn settings_of(&self, image: &MetadataImage, topic: &str) -> Arc<PartitionSettings> {
        let layers = self.replicas.node().layers();
        let config = self.replicas.node().config();
        let (settings, refused) = PartitionSettings::stored(image, topic, &layers, &config);
        for error in refused {
            tracing::warn!("topic {topic}: ignoring a setting: {error}");
        }
        Arc::new(settings)
    }

    fn delete_topics(
        &self,
        hosted: &mut HostedTopics,
        deleted: &BTreeMap<Uuid, Arc<Topic>>,
    ) -> Vec<TopicPartition> {
        let mut gone = Vec::new();
        for (id, topic) in deleted {
            for partition in &hosted.remove(*id) {
                give_up(&self.replicas, partition);
            }
            self.replicas.topic_traffic().remove(*id);

            // The list comes from the metadata and not from `hosted`, which lacks the partitions
            // whose folders could not be loaded.
            let here = topic
                .partitions()
                .filter(|(_, state)| state.replicas.contains(&self.replicas.node().node_id()));
            gone.extend(here.map(|(index, _)| name_of(&topic.name, index)));
        }
        gone
    }

    /// Gives up the partitions that were reassigned to other brokers.
    fn leave_reassigned(
        &self,
        image: &MetadataImage,
        changed: &BTreeSet<TopicIdPartition>,
        hosted: &mut HostedTopics,
    ) -> Vec<TopicPartition> {
        let node_id = self.replicas.node().node_id();
        let elsewhere = with_topics(image, hosted, changed).filter_map(|(id, topic, local)| {
            (local.is_some() && !topic.partition(id.partition)?.replicas.contains(&node_id))
                .then_some(id)
        });
        let elsewhere: Vec<_> = elsewhere.collect();

        let mut left = Vec::new();
        for id in elsewhere {
            let Some(partition) = hosted.remove_partition(id.topic_id, id.partition) else {
                continue;
            };
            give_up(&self.replicas, &partition);
            self.dependents.lost(partition.topic(), id.partition);
            left.push(name_of(partition.topic(), id.partition));
        }
        left
    }

    /// Opens or creates the partitions that this broker should host and does not yet.
    async fn create_missing(
        &mut self,
        image: &MetadataImage,
        changed: &BTreeSet<TopicIdPartition>,
        hosted: &mut HostedTopics,
    ) {
        let wanted = self.missing(image, changed, hosted);
        let failed_before = std::mem::take(&mut self.unopened);
        if wanted.is_empty() {
            return;
        }

        let dirs = self.replicas.log_dirs().clone();
        let is_gone = |wanted: &&AssignedPartition| {
            directory_assignments::is_lost(&dirs, wanted.directory)
                && dirs
                    .get(&name_of(&wanted.name, wanted.id.partition))
                    .is_none()
        };
        self.recreated
            .extend(wanted.iter().filter(is_gone).map(|wanted| wanted.id));

        let clock = self.replicas.node().environment().clock.clone();
        let opened = self
            .replicas
            .node()
            .environment()
            .blocking(move || open_all(&dirs, wanted, &failed_before, clock.now_ms()))
            .await;

        let mut by_topic: BTreeMap<(Arc<str>, Uuid), Vec<Arc<Partition>>> = BTreeMap::new();
        // The helper thread gives no result only if the broker stops.
        let (opened, unopened) = opened.unwrap_or_default();
        self.unopened = unopened;
        for (wanted, replica) in opened {
            let AssignedPartition {
                name, id, settings, ..
            } = wanted;
            let environment = self.replicas.node().environment().clone();
            let dirs = self.replicas.log_dirs().clone();
            let topic_id = id.topic_id;
            let index = id.partition;
            let queues = self.replicas.flush_queues.clone();
            let partition = Partition::new(
                name.clone(),
                id,
                replica.log,
                settings,
                dirs,
                queues,
                environment,
            );

            self.replicas
                .topic_traffic()
                .add(&name, topic_id, index, partition.traffic().clone());
            by_topic
                .entry((name, id.topic_id))
                .or_default()
                .push(Arc::new(partition));
        }

        for ((name, id), partitions) in by_topic {
            hosted.insert(&name, id, partitions);
        }
    }

    /// Returns the changed partitions that are assigned to this broker and not hosted yet.
    fn missing(
        &self,
        image: &MetadataImage,
        changed: &BTreeSet<TopicIdPartition>,
        hosted: &HostedTopics,
    ) -> Vec<AssignedPartition> {
        let mut settings: BTreeMap<Uuid, Arc<PartitionSettings>> = BTreeMap::new();
        let mut wanted = Vec::new();
        for (id, topic, _) in
            with_topics(image, hosted, changed).filter(|(_, _, local)| local.is_none())
        {
            let Some(partition) = topic.partition(id.partition) else {
                continue;
            };
            // The metadata has a directory entry only for a broker that has a replica.
            let Some(directory) = partition.directory(self.replicas.node().node_id()) else {
                continue;
            };

            let settings = settings
                .entry(id.topic_id)
                .or_insert_with(|| self.settings_of(image, &topic.name));
            let name = topic.name.clone();
            let is_alone = partition.replicas.len() == 1;
            wanted.push(AssignedPartition {
                name,
                id,
                directory,
                is_alone,
                settings: settings.clone(),
            });
        }
        wanted
    }

    /// Whether the image has this incarnation of the broker.
    fn is_registered_in(&self, image: &MetadataImage) -> bool {
        let node = self.replicas.node();
        let own = image.cluster.broker(node.node_id());
        own.is_some_and(|own| own.incarnation_id == node.incarnation_id())
    }

    /// Stores a loss in each only replica that was lost with its log directory. Its offsets are
    /// unknown, so the new log starts at 0, as in Kafka.
    async fn note_lost_logs(&mut self, image: &MetadataImage, hosted: &HostedTopics) {
        if self.recreated.is_empty() || !self.is_registered_in(image) {
            return;
        }

        let recreated = std::mem::take(&mut self.recreated);
        let lost = with_topics(image, hosted, &recreated).filter_map(|(id, topic, local)| {
            let local = local?;
            let is_lost = topic.partition(id.partition)?.replicas.len() == 1
                && local.log().log_end_offset() == 0
                // A mirror copies the records again.
                && !local.settings().is_mirrored();
            is_lost.then(|| Arc::clone(local))
        });
        let lost: Vec<_> = lost.collect();

        let replicas = self.replicas.clone();
        let note = move || {
            for partition in &lost {
                repair::note_lost_log(&replicas, partition);
            }
        };
        // The helper thread gives no result only if the broker stops.
        let _ = self.replicas.node().environment().blocking(note).await;
    }

    /// Moves the logs that this broker is about to lead past their lost offsets. The first append
    /// would do that too, but until then a consumer at one of those offsets would be out of range.
    async fn skip_lost_ends(
        &self,
        image: &MetadataImage,
        changed: &BTreeSet<TopicIdPartition>,
        hosted: &HostedTopics,
    ) {
        if !self.is_registered_in(image) {
            return;
        }

        let node = self.replicas.node();
        let all = (!self.is_registered).then(|| everything(image).changed_partitions);
        for (id, topic, local) in with_topics(image, hosted, all.as_ref().unwrap_or(changed)) {
            let (Some(local), Some(state)) = (local, topic.partition(id.partition)) else {
                continue;
            };
            if state.leader != node.node_id() || !local.transitions().must_skip_lost_end(state) {
                continue;
            }

            // Another fetch from the former leader would truncate the log again.
            self.replicas.fetchers().leave(key_of(local));
            let partition = local.clone();
            let state = state.clone();
            let skip = move || partition.transitions().skip_lost_end(&state);
            if let Ok(Some(loss)) = node.environment().blocking(skip).await {
                repair::tell_of_loss(&self.replicas, local, &loss);
            }
        }
    }

    /// Applies the leaders and ISRs of the changed partitions, and starts or stops their fetchers.
    /// Returns the changes that the coordinators must learn of.
    fn follow_leaders(
        &mut self,
        image: &MetadataImage,
        changed: &BTreeSet<TopicIdPartition>,
        hosted: &HostedTopics,
    ) -> Vec<LeadershipChange> {
        let mut coordinating = Vec::new();
        if !self.is_registered_in(image) {
            // The image predates this incarnation's registration, so its leaderships are stale. The
            // first image with the registration is applied to all partitions.
            self.is_registered = false;
            return coordinating;
        }

        let mut expects_followers = false;
        let mut has_reports = false;
        let mut announced = Vec::new();
        let all = (!self.is_registered).then(|| everything(image).changed_partitions);
        self.is_registered = true;

        for (id, topic, local) in with_topics(image, hosted, all.as_ref().unwrap_or(changed)) {
            let (Some(local), Some(state)) = (local, topic.partition(id.partition)) else {
                continue;
            };
            let had_lead = local.leadership().is_here;
            let has_lead = state.leader == self.replicas.node().node_id();
            if has_lead {
                self.count_isr_change(id, state.isr.len());
                // The published image is still the former one. The controller announces a planned election by raising
                // nothing but the partition epoch.
                let before = self.replicas.node().image();
                if before
                    .topics
                    .partition(id)
                    .is_some_and(|before| is_announcement(before, state))
                {
                    announced.push(local.clone());
                }
            }

            let transition =
                local
                    .transitions()
                    .apply(self.replicas.node().node_id(), state, &image.cluster);
            if let Some(proposal) = transition.proposal {
                self.replicas.isr_changes().propose(local.clone(), proposal);
            }
            // This broker begins to lead without records that were committed.
            if let Some(loss) = &transition.loss {
                repair::tell_of_loss(&self.replicas, local, loss);
            }

            // The controller may need this log's end, or its flaws (missing or unverified offsets), to choose a leader.
            // Heartbeats report the watched logs; for a replica outside the ISR the next one is sent at once.
            let is_leaderless = !state.has_leader() && state.replicas.len() > 1;
            if is_leaderless || !local.log().damage().is_empty() {
                self.replicas.repairs.watch(local);
                has_reports |= !state.isr.contains(&self.replicas.node().node_id());
            }

            expects_followers |= has_lead && (transition.is_new_epoch || state.is_reassigning());
            if has_lead || !state.has_leader() {
                self.replicas.fetchers().leave(key_of(local));
            } else if transition.is_new_epoch {
                self.replicas
                    .fetchers()
                    .follow(&self.replicas, image, local.clone(), state.leader);
            } else {
                // Replicas in and outside the ISR have separate fetchers, so this one may have to change over.
                self.replicas
                    .fetchers()
                    .follow_isr(&self.replicas, image, local);
            }

            // Images were skipped, and another broker may have led in one of them. So the
            // coordinator loads the partition again.
            let is_led_again = all.is_some() && has_lead && transition.is_new_epoch;
            if (had_lead != has_lead || is_led_again) && is_internal(local.topic()) {
                coordinating.push(LeadershipChange {
                    partition: local.clone(),
                    is_led: has_lead,
                });
            }
        }

        // Until their elections these partitions acknowledge only committed records, which the next leader has too.
        catching_up::prepare_announced_hand_over(&self.replicas, announced);
        self.has_reports = has_reports;
        // Followers are about to add partitions to their fetch sessions, which must not wait behind a long poll.
        if expects_followers {
            self.replicas
                .parking
                .expect_new_partitions(self.replicas.node().environment().clock.monotonic_ms());
        }
        coordinating
    }

    fn count_isr_change(&self, id: TopicIdPartition, isr_len: usize) {
        let before = self
            .replicas
            .node()
            .image()
            .topics
            .partition(id)
            .map_or(isr_len, |state| state.isr.len());
        self.replicas
            .counts()
            .isr_shrinks
            .fetch_add((isr_len < before).into(), Relaxed);
        self.replicas
            .counts()
            .isr_expands
            .fetch_add((isr_len > before).into(), Relaxed);
    }
}

/// Each partition with its topic and its replica on this broker. A topic is looked up once.
fn with_topics<'a>(
    image: &'a MetadataImage,
    hosted: &'a HostedTopics,
    ids: &'a BTreeSet<TopicIdPartition>,
) -> impl Iterator<Item = (TopicIdPartition, &'a Arc<Topic>, Option<&'a Arc<Partition>>)> {
    let mut topic_id = None;
    let mut topic = None;
    let mut here = None;
    ids.iter().filter_map(move |&id| {
        if topic_id.replace(id.topic_id) != Some(id.topic_id) {
            topic = image.topics.by_id(id.topic_id);
            here = hosted.by_id(id.topic_id);
        }
        Some((
            id,
            topic?,
            here.and_then(|here| here.partition(id.partition)),
        ))
    })
}

fn tell_of_brokers(
    image: &MetadataImage,
    hosted: &HostedTopics,
    told: Option<&BTreeSet<TopicIdPartition>>,
) {
    for (topic_id, here) in hosted.topics().map(|topic| (topic.id(), topic)) {
        let states = image
            .topics
            .by_id(topic_id)
            .into_iter()
            .flat_map(|topic| topic.partitions());
        for (partition, state) in states {
            let is_told = told.is_some_and(|told| {
                told.contains(&TopicIdPartition {
                    topic_id,
                    partition,
                })
            });
            if let Some(local) = here.partition(partition)
                && !is_told
            {
                local.leader().brokers_changed(state, &image.cluster);
            }
        }
    }
}

/// Stops fetching and serving a partition.
pub(crate) fn give_up(replicas: &Replicas, partition: &Arc<Partition>) {
    replicas.fetchers().leave(key_of(partition));
    partition.transitions().retire();
}

fn name_of(topic: &Arc<str>, partition: i32) -> TopicPartition {
    TopicPartition {
        topic: topic.to_string(),
        partition,
    }
}

/// Opens or creates each; what fails is logged and left out, so that requests for it are refused.
/// Also returns the partitions that are worth another try. The errors of `failed_before` are not logged again.
fn open_all(
    dirs: &LogDirs,
    wanted: Vec<AssignedPartition>,
    failed_before: &UnopenedPartitions,
    now_ms: i64,
) -> (Vec<(AssignedPartition, Replica)>, UnopenedPartitions) {
    let mut opened = Vec::with_capacity(wanted.len());
    let mut unopened = UnopenedPartitions::new();
    // Each directory can go offline only once, so all partitions share these attempts.
    let mut attempts_left = dirs.directories().len();

    for wanted in wanted {
        let mut outcome = open(dirs, &wanted, now_ms);
        // The attempt has found a directory broken, and another one may take the partition.
        while matches!(&outcome, Err(CreateError::Storage(error)) if dirs.directories().is_offline(&error.path))
            && attempts_left > 0
        {
            attempts_left -= 1;
            outcome = open(dirs, &wanted, now_ms);
        }

        match outcome {
            Ok(replica) => opened.push((wanted, replica)),
            // The error was logged when the directory went offline.
            Err(CreateError::NoDirectory) => {
                tracing::debug!(
                    "{}-{} has no usable log directory",
                    wanted.name,
                    wanted.id.partition
                )
            }
            Err(CreateError::Storage(error)) if error.is_full() || error.is_shortage() => {
                if !failed_before.contains_key(&wanted.id) {
                    let name = &wanted.name;
                    let index = wanted.id.partition;
                    tracing::error!(
                        "{name}-{index} cannot be opened; retrying every second: {error}"
                    );
                }
                unopened.insert(wanted.id, error.path);
            }
            Err(error) => {
                tracing::error!(
                    "{}-{} cannot be opened: {error}",
                    wanted.name,
                    wanted.id.partition
                )
            }
        }
    }
    (opened, unopened)
}

fn open(dirs: &LogDirs, wanted: &AssignedPartition, now_ms: i64) -> Result<Replica, CreateError> {
    let mirror = wanted.settings.mirror.as_ref();
    let claim = Claim {
        partition: name_of(&wanted.name, wanted.id.partition),
        topic_id: wanted.id.topic_id,
        directory: Some(wanted.directory).filter(|id| !is_left_to_us(dirs, *id)),
        is_alone: wanted.is_alone,
        is_mirrored: mirror.is_some_and(|state| state.role.is_mirrored()),
        config: wanted.settings.log.clone(),
    };
    dirs.claim(&claim, now_ms)
}

/// Whether this broker chooses a replica's log directory itself. It does if the metadata names
/// none, or one that no longer exists because its disk was replaced. An offline directory could be
/// the named one, so it rules that out.
pub(crate) fn is_left_to_us(dirs: &LogDirs, directory: Uuid) -> bool {
    let mut others = dirs.directories().iter();
    directory_id::is_reserved(directory)
        || others.all(|ours| ours.is_online() && ours.id() != Some(directory))
}

#[cfg(test)]
mod tests {
    use klamm_log::disk::RealDisk;

    use super::*;

    #[test]
    fn a_directory_that_is_gone_leaves_the_choice_to_the_broker() {
        let folder = tempfile::tempdir().unwrap();
        let dirs = LogDirs::open(Arc::new(RealDisk), &[folder.path().to_owned()], 10).unwrap();
        dirs.directories()
            .format("cluster", 1, || Uuid::from_u128(7 << 64))
            .unwrap();
        let ours = dirs.directories()[0].id().unwrap();
        assert!(!is_left_to_us(&dirs, ours));
        assert!(is_left_to_us(&dirs, directory_id::UNASSIGNED));
        assert!(
            is_left_to_us(&dirs, Uuid::from_u128(8 << 64)),
            "the disk was replaced"
        );
    }
}
