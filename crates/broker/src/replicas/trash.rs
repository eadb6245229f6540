//! Puts the folders of replicas that have left this broker into the trash, and empties it.
//!
//! A folder expires only with a [proof](crate::controller::Deletion). Any other becomes a stray. Every broker keeps
//! the description of a deleted topic, also one without a replica: it may have coordinated groups that read the topic,
//! and may have to remove its remote segments.
//!
//! The *proof* is the committed record that has deleted the topic or moved the replica away. A *stray* is set aside,
//! and does not expire. A *description* has what an undelete needs: the settings, the replicas and the groups' offsets.

use std::collections::BTreeMap;

use klamm_config::TopicConfig;
use klamm_layout::names::TopicPartition;
use klamm_log::bounds::ROOM_BYTES_MIN;
use klamm_log::{DeletedTopic, LogDirs, Removal, RemovalCause};
use klamm_metadata::configs::ConfigMap;
use klamm_metadata::{MetadataImage, Topic};
use klamm_protocol::extensions::HoldDeletedTopicResponse;
use klamm_protocol::extensions::hold_deleted_topic_response::{
    FormerConfig, FormerOffset, FormerPartition,
};
use klamm_protocol::{Encode, Uuid, Writer};

use crate::condition::room::wanted_bytes;
use crate::controller::config_rules::values;
use crate::controller::{DeletedResource, Deletion};
use crate::events::{Event, EventKind};
use crate::replicas::{Dependents, Replicas};

/// A topic's description is stored as the response of HoldDeletedTopic in this version.
pub(crate) const DESCRIPTION_VERSION: i16 = 0;

const STRAY_REASON: &str = "the cluster metadata does not assign this replica to this broker, and the broker has no \
    record of it being deleted or moved";

/// The groups' committed offsets, by topic id.
pub(crate) type FormerOffsets = BTreeMap<Uuid, Vec<FormerOffset<'static>>>;

/// The topics and replicas that one metadata image removes from this broker.
#[derive(Default)]
pub(super) struct PendingRemovals {
    topics: Vec<(DeletedTopic, HoldDeletedTopicResponse<'static>)>,
    removals: Vec<Removal>,
    /// The partitions that this broker has stopped serving. What is left of them after the removals has no proof.
    given_up: Vec<TopicPartition>,
}

impl PendingRemovals {
    /// Takes the proofs of an image. It must come before the coordinators learn of the image, since they then delete
    /// the offsets. `is_catching_up` says that the records may be old, because the broker has just started.
    pub(super) fn of(
        replicas: &Replicas,
        dependents: &dyn Dependents,
        image: &MetadataImage,
        mut given_up: Vec<TopicPartition>,
        is_catching_up: bool,
    ) -> Self {
        let node = replicas.node();
        let status = replicas.controller_client().handle().status();
        let deletions = status.deletions().take(node.node_id(), image);
        // A controller without replicas takes the proofs too, so that they do not pile up.
        if !node.roles().broker {
            return Self::default();
        }

        // If the image has a new replica of the same name here, opening that one decides about the old folders.
        given_up.retain(|name| !has_replica(image, node.node_id(), name));
        let mut leaving = Self {
            given_up,
            ..Self::default()
        };

        let now_ms = node.environment().clock.now_ms();
        for deletion in deletions {
            // A running broker goes by its own clock, so that the controller's cannot shorten the time.
            let deleted_ms = if is_catching_up {
                deletion.timestamp_ms.min(now_ms)
            } else {
                now_ms
            };
            leaving.add(replicas, deletion, deleted_ms, now_ms);
        }

        if !leaving.topics.is_empty() {
            let topics = leaving.topics.iter();
            let names = Vec::from_iter(topics.map(|(topic, _)| (topic.topic_id, &*topic.name)));
            let mut offsets = dependents.committed_offsets(&names);
            for (topic, description) in &mut leaving.topics {
                description.offsets = offsets.remove(&topic.topic_id).unwrap_or_default();
            }
        }
        leaving
    }

    /// Lists the folders that one proof removes. A deleted topic also gets a description, unless it has expired
    /// already.
    fn add(&mut self, replicas: &Replicas, deletion: Deletion, deleted_ms: i64, now_ms: i64) {
        let (topic, settings) = match deletion.deleted {
            DeletedResource::Topic { topic, settings } => (topic, settings),
            DeletedResource::Replica { name, id } => {
                return self.removals.push(Removal {
                    partition: TopicPartition::new(&*name, id.partition),
                    topic_id: id.topic_id,
                    cause: RemovalCause::Moved,
                });
            }
        };

        let node = replicas.node();
        let defaults = TopicConfig::defaults(&node.layers());
        let (config, _) = defaults.with_valid_overrides(&values(settings.iter()));
        let delay_ms = config
            .file_delete_delay_ms
            .max(node.config().klamm_trash_retention_ms);
        let expires_ms = deleted_ms.saturating_add(delay_ms);

        // All partitions are listed, and not only this broker's. The folder of a replica that has moved away may still
        // be here, if the broker has learned of the move from a snapshot, which is no proof.
        let removals = topic.partitions().map(|(index, _)| Removal {
            partition: TopicPartition::new(&*topic.name, index),
            topic_id: topic.id,
            cause: RemovalCause::Deleted {
                deleted_ms,
                expires_ms,
            },
        });
        self.removals.extend(removals);

        if expires_ms > now_ms {
            let deleted = DeletedTopic {
                name: topic.name.to_string(),
                topic_id: topic.id,
                metadata_offset: deletion.metadata_offset,
                deleted_ms,
                expires_ms,
            };
            let description = describe(&topic, &settings, config.remote_storage_enable);
            self.topics.push((deleted, description));
        }
    }

    /// Takes out the folders whose names the image gives to another topic.
    pub(super) fn split_off_renewed(&mut self, image: &MetadataImage) -> Self {
        let is_renewed =
            |removal: &mut Removal| image.topics.by_name(&removal.partition.topic).is_some();
        Self {
            removals: self.removals.extract_if(.., is_renewed).collect(),
            ..Self::default()
        }
    }

    /// Puts it all into the trash, on a helper thread.
    pub(super) async fn carry_out(self, replicas: &Replicas) {
        if self.topics.is_empty() && self.removals.is_empty() && self.given_up.is_empty() {
            return;
        }
        let dirs = replicas.log_dirs().clone();
        let environment = replicas.node().environment();
        let clock = environment.clock.clone();
        let _ = environment
            .blocking(move || self.move_folders(&dirs, clock.now_ms()))
            .await;
    }

    fn move_folders(self, dirs: &LogDirs, now_ms: i64) {
        for (topic, description) in &self.topics {
            keep_description(dirs, topic, description);
        }

        let mut errors = dirs.delete_all(&self.removals, now_ms);
        for name in &self.given_up {
            errors.extend(dirs.set_aside(name, |_| true, STRAY_REASON, now_ms).err());
        }
        for error in errors {
            tracing::error!("cannot move a partition to the trash: {error}");
        }
    }
}

fn describe(
    topic: &Topic,
    settings: &ConfigMap,
    is_tiered: bool,
) -> HoldDeletedTopicResponse<'static> {
    let configs = settings.iter().map(|(name, value)| FormerConfig {
        name: name.to_string().into(),
        value: value.to_string().into(),
    });
    let partitions = topic.partitions().map(|(_, state)| FormerPartition {
        replicas: state.replicas.to_vec(),
        adding_replicas: state.adding_replicas.to_vec(),
        removing_replicas: state.removing_replicas.to_vec(),
        complete_replicas: [&*state.isr, &*state.elr].concat(),
        leader: state.leader,
        leader_epoch: state.leader_epoch,
        partition_epoch: state.partition_epoch,
    });
    HoldDeletedTopicResponse {
        is_tiered,
        configs: configs.collect(),
        partitions: partitions.collect(),
        ..HoldDeletedTopicResponse::default()
    }
}

/// A full disk must not keep a topic from being deleted, so a failure is only logged.
fn keep_description(
    dirs: &LogDirs,
    topic: &DeletedTopic,
    description: &HoldDeletedTopicResponse<'_>,
) {
    let name = &topic.name;
    let mut writer = Writer::new();
    if let Err(error) = description.encode(&mut writer, DESCRIPTION_VERSION) {
        return tracing::warn!(
            "cannot save the metadata of deleted topic {name}, so this broker will not be able to undelete it: {error}"
        );
    }
    if let Err(error) = dirs.trash().keep_deleted_topic(topic, &writer.into_bytes()) {
        tracing::warn!(
            "cannot save the metadata of deleted topic {name}, so this broker will not be able to undelete it: {error}"
        );
    }
}

fn has_replica(image: &MetadataImage, node_id: i32, name: &TopicPartition) -> bool {
    let topic = image.topics.by_name(&name.topic);
    let state = topic.and_then(|topic| topic.partition(name.partition));
    state.is_some_and(|state| state.replicas.contains(&node_id))
}

/// Forgets the descriptions of those of these topics that were in the trash.
pub(super) async fn forget_undeleted(replicas: &Replicas, created: impl Iterator<Item = Uuid>) {
    let dirs = replicas.log_dirs().clone();
    let undeleted = Vec::from_iter(created.filter(|id| dirs.trash().has_deleted_topic(*id)));
    if undeleted.is_empty() {
        return;
    }

    let forget = move || {
        for topic_id in undeleted {
            dirs.trash().forget_deleted_topic(topic_id);
        }
    };
    let _ = replicas.node().environment().blocking(forget).await;
}

/// Makes strays of the folders that the start has loaded and the metadata has not claimed. No data is removed.
pub(crate) fn set_strays_aside(replicas: &Replicas) {
    let node = replicas.node();
    let dirs = replicas.log_dirs();
    let image = node.image();
    let now_ms = node.environment().clock.now_ms();

    for name in dirs.catalog().partitions_with_folders() {
        if !has_replica(&image, node.node_id(), &name)
            && let Err(error) = dirs.set_aside(&name, |_| true, STRAY_REASON, now_ms)
        {
            replicas.note_storage_error(&error);
        }
    }
}

/// Removes what has expired, and more from a disk that fills.
pub(super) fn sweep(replicas: &Replicas) {
    let node = replicas.node();
    let dirs = replicas.log_dirs();
    let now_ms = node.environment().clock.now_ms();
    if let Err(error) = dirs.trash().remove_deleted(now_ms) {
        replicas.note_storage_error(&error);
    }

    let free_bytes_min = node.config().klamm_disk_free_bytes_min.max(0) as u64;
    let bytes_wanted = |total_bytes| wanted_bytes(total_bytes, free_bytes_min).max(ROOM_BYTES_MIN);
    for directory in dirs.directories() {
        let count = dirs.trash().free_room(directory, bytes_wanted, now_ms);
        if count > 0 {
            let text = format!(
                "removed {count} deleted or moved replicas from the trash early, because the disk of {} is filling up",
                directory.path().display()
            );
            node.tell(Event::new(EventKind::Topic, node.node_id(), &text));
        }
    }
}
