//! Changes of a topic's part in an exact mirror.
//!
//! An exact mirror copies a topic of another cluster with the same offsets. The topic's setting `MIRROR_STATE`
//! holds its role, such as a read-only copy or a promoted one, and an epoch.

use klamm_metadata::configs::{ConfigResource, ConfigResourceType};
use klamm_metadata::mirror_state::{MIRROR_STATE, MirrorState};
use klamm_metadata::{MetadataRecord, TopicIdPartition};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::PartitionChangeRecord;

use crate::config_rules::ConfigChanges;
use crate::partition_change::unchanged;
use crate::refusal::Refusal;
use crate::state::Controller;

impl Controller {
    /// Checks a change of the mirror state, and starts a new leader epoch for each partition. The logs then
    /// refuse appends that began in the old state, and followers notice a truncation of their leader.
    pub(crate) fn mirror_state_records(
        &self,
        resource: &ConfigResource,
        changes: &ConfigChanges,
    ) -> Result<Vec<MetadataRecord<'static>>, Refusal> {
        if resource.kind != ConfigResourceType::Topic {
            return Ok(Vec::new());
        }
        let Some(change) = changes.get(MIRROR_STATE) else {
            return Ok(Vec::new());
        };
        self.check_mirror_state(&resource.name, change.as_deref())
            .map_err(|message| Refusal::new(ErrorCode::INVALID_CONFIG, message))?;

        // A topic that is being created is not in the image yet, and needs no new epochs.
        let Some(topic) = self.image.topics.by_name(&resource.name) else {
            return Ok(Vec::new());
        };

        // A record that names the same leader raises the leader epoch. A partition without a leader gets a new
        // epoch with its election.
        let led = topic.partitions().filter(|(_, state)| state.has_leader());
        let records = led.map(|(partition, state)| {
            let id = TopicIdPartition {
                topic_id: topic.id,
                partition,
            };
            MetadataRecord::PartitionChange(PartitionChangeRecord {
                leader: state.leader,
                ..unchanged(id, state)
            })
        });
        Ok(records.collect())
    }

    fn check_mirror_state(&self, topic: &str, text: Option<&str>) -> Result<(), String> {
        let present = MirrorState::of(&self.image, topic);
        // The setting is being removed. That would let producers into a log that a mirror or a restore still owns.
        let Some(text) = text else {
            return match present.filter(|state| state.role.is_mirrored()) {
                Some(state) if state.is_being_restored() => Err(format!(
                    "topic {topic} is being restored: run its `klamm restore` again, or delete the topic"
                )),
                Some(_) => Err(format!(
                    "topic {topic} is a read-only mirror: make it writable with `klamm mirror promote`"
                )),
                None => Ok(()),
            };
        };

        let state = text
            .parse::<MirrorState>()
            .map_err(|error| error.to_string())?;
        if topic.starts_with("__") {
            return Err(format!(
                "topic {topic} begins with `__`: internal topics cannot be mirrored exactly"
            ));
        }

        // A new topic may begin in any state. An existing one needs a role that may follow its present one, and a
        // higher epoch.
        if self.image.topics.by_name(topic).is_none() || state.may_follow(present.as_ref()) {
            return Ok(());
        }
        let present = present.map_or_else(|| "none".to_owned(), |state| state.to_string());
        Err(format!(
            "{MIRROR_STATE} of topic {topic} cannot change from `{present}` to `{state}`"
        ))
    }
}
