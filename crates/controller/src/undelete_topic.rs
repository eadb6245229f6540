//! UndeleteTopic: a deleted topic comes back with its id, settings and replicas.
//!
//! Brokers keep the logs of a deleted topic in their trash, of which the controller knows nothing. The request says
//! which replicas have all records, and names the holders: the incarnations of brokers that have promised to keep them.
//! Each partition goes on in a later leader epoch, so that replicas and clients take it for the same log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_metadata::MetadataRecord;
use klamm_metadata::configs::ConfigResource;
use klamm_metadata::partition::Partition;
use klamm_protocol::ErrorCode;
use klamm_protocol::extensions::undelete_topic_request::UndeletedPartition;
use klamm_protocol::extensions::{UndeleteTopicRequest, UndeleteTopicResponse};
use klamm_protocol::messages::TopicRecord;

use crate::create_topics::CLUSTER_METADATA;
use crate::refusal::{Refusal, error_fields};
use crate::state::{Controller, Decision};

impl Controller {
    /// Undeletes a topic. A request that is repeated changes nothing.
    pub fn undelete_topic(
        &self,
        request: &UndeleteTopicRequest<'_>,
    ) -> Decision<UndeleteTopicResponse<'static>> {
        let records = self.undeletion_records(request);
        let (error_code, error_message) = error_fields(&records);
        let response = UndeleteTopicResponse {
            error_code,
            error_message,
            ..UndeleteTopicResponse::default()
        };
        Decision::new(records.unwrap_or_default(), response)
    }

    fn undeletion_records(
        &self,
        request: &UndeleteTopicRequest<'_>,
    ) -> Result<Vec<MetadataRecord<'static>>, Refusal> {
        let name = &*request.name;
        let topic_id = request.topic_id;
        match self.image.topics.by_id(topic_id) {
            Some(topic) if *topic.name == *name => return Ok(Vec::new()),
            Some(topic) => {
                return Err(invalid(format!(
                    "topic '{}' already has the topic id of the topic to undelete",
                    topic.name
                )));
            }
            None => {}
        }
        if name == CLUSTER_METADATA || topic_id.is_zero() || request.partitions.is_empty() {
            return Err(invalid(
                "the request does not contain a valid topic description".to_owned(),
            ));
        }
        let other_new_names = BTreeMap::new();
        self.check_name(name, &other_new_names)?;

        let mut holders = BTreeSet::new();
        for holder in &request.holders {
            // A holder that has restarted is no longer bound by its promise, so the request fails.
            self.broker_of_epoch(holder.broker_id, holder.broker_epoch)?;
            holders.insert(holder.broker_id);
        }
        let partitions = (0..)
            .zip(&request.partitions)
            .map(|(index, former)| self.undeleted_partition(index, former, &holders))
            .collect::<Result<Vec<_>, _>>()?;

        let overrides: BTreeMap<Arc<str>, Arc<str>> = request
            .configs
            .iter()
            .map(|config| ((*config.name).into(), (*config.value).into()))
            .collect();
        let settings = overrides
            .iter()
            .map(|(name, value)| (name.clone(), Some(value.clone())));
        let config_records = self.config_records(
            &ConfigResource::topic(name),
            settings.collect(),
            /* forwarded */ true,
        )?;
        // The operator's rules for topics apply as to a new one.
        self.check_new_topic(name, &partitions, &overrides)?;

        let topic = TopicRecord {
            name: name.to_owned().into(),
            topic_id,
        };
        let mut records = vec![MetadataRecord::Topic(topic)];
        records.extend(config_records);
        records.extend(self.partition_records(topic_id, /* first */ 0, &partitions));
        Ok(records)
    }

    fn undeleted_partition(
        &self,
        index: i32,
        former: &UndeletedPartition,
        holders: &BTreeSet<i32>,
    ) -> Result<Partition, Refusal> {
        // The partition comes from the request, so it is checked: each list names distinct replicas, and each epoch
        // is not negative and can be raised.
        let replicas = BTreeSet::from_iter(&former.replicas);
        let is_subset = |ids: &&Vec<i32>| {
            let distinct = BTreeSet::from_iter(ids.iter());
            distinct.len() == ids.len() && distinct.is_subset(&replicas)
        };
        let lists = [
            &former.replicas,
            &former.isr,
            &former.adding_replicas,
            &former.removing_replicas,
        ];
        let next_epoch = |epoch: i32| epoch.checked_add(1).filter(|next| *next > 0);
        let epochs = next_epoch(former.leader_epoch).zip(next_epoch(former.partition_epoch));
        let (leader_epoch, partition_epoch) = match epochs {
            Some(epochs) if lists.iter().all(is_subset) => epochs,
            _ => {
                return Err(invalid(format!(
                    "the saved state of partition {index} is inconsistent"
                )));
            }
        };

        let may_lead = |id: &i32| holders.contains(id) && self.is_active(*id);
        let isr: Box<[i32]> = former.isr.iter().copied().filter(may_lead).collect();
        let Some(&leader) = isr.first() else {
            let message = format!("no active broker has the records of partition {index}");
            return Err(Refusal::new(ErrorCode::BROKER_NOT_AVAILABLE, message));
        };

        // The request has no directories, so each replica begins as a new one would.
        let directories = former.replicas.iter().map(|id| self.default_directory(*id));
        Ok(Partition {
            replicas: former.replicas.as_slice().into(),
            directories: directories.collect(),
            adding_replicas: former.adding_replicas.as_slice().into(),
            removing_replicas: former.removing_replicas.as_slice().into(),
            isr,
            leader,
            leader_epoch,
            partition_epoch,
            ..Partition::default()
        })
    }
}

fn invalid(message: String) -> Refusal {
    Refusal::new(ErrorCode::INVALID_REQUEST, message)
}
