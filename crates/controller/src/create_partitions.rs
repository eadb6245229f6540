//! CreatePartitions: topics grow, never shrink.

use klamm_metadata::partition::Partition;
use klamm_metadata::{MetadataRecord, Topic};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use klamm_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use klamm_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};

use crate::RECORDS_PER_DECISION_MAX;
use crate::mutation_quota::{MutationQuota, charge};
use crate::refusal::{Refusal, error_fields};
use crate::repeated::first_of_each;
use crate::state::{Controller, Decision, Step};

/// The limit of most file systems. A new topic cannot reach it, since one request creates too few partitions.
const FILE_NAME_BYTES_MAX: usize = 255;

impl Controller {
    /// Adds partitions to topics.
    pub fn create_partitions(
        &self,
        step: &mut Step<'_>,
        request: &CreatePartitionsRequest<'_>,
        quota: MutationQuota<'_>,
    ) -> Decision<CreatePartitionsResponse<'static>> {
        let mut records: Vec<MetadataRecord<'static>> = Vec::new();
        let mut response = CreatePartitionsResponse::default();
        for (wanted, is_repeated) in first_of_each(&request.topics, |topic| topic.name.as_ref()) {
            let result = if is_repeated {
                let message = format!(
                    "topic '{}' appears more than once in the request",
                    wanted.name
                );
                Err(Refusal::new(ErrorCode::INVALID_REQUEST, message))
            } else {
                self.grow_topic(
                    step,
                    wanted,
                    RECORDS_PER_DECISION_MAX - records.len(),
                    quota,
                )
            };

            let (error_code, error_message) = error_fields(&result);
            records.extend(result.unwrap_or_default());
            let name = wanted.name.to_string().into();
            response.results.push(CreatePartitionsTopicResult {
                name,
                error_code,
                error_message,
            });
        }

        if request.validate_only {
            records.clear();
        }
        Decision::new(records, response)
    }

    fn grow_topic(
        &self,
        step: &mut Step<'_>,
        wanted: &CreatePartitionsTopic<'_>,
        partitions_max: usize,
        quota: MutationQuota<'_>,
    ) -> Result<Vec<MetadataRecord<'static>>, Refusal> {
        let topic = self.topic(&wanted.name)?;
        let present = topic.partition_count();
        // A negative count is refused like any other that is too low.
        let additional = usize::try_from(wanted.count)
            .unwrap_or(0)
            .saturating_sub(present);
        if additional == 0 {
            let message = format!(
                "topic '{}' already has {present} partitions; the requested count of {} must be higher",
                topic.name, wanted.count
            );
            return Err(Refusal::new(ErrorCode::INVALID_PARTITIONS, message));
        }
        let directory_name = format!("{}-{}", topic.name, wanted.count - 1);
        if directory_name.len() > FILE_NAME_BYTES_MAX {
            let message = format!(
                "the directory name of partition {} would be longer than {FILE_NAME_BYTES_MAX} bytes; use fewer \
                 partitions or a shorter topic name",
                wanted.count - 1
            );
            return Err(Refusal::new(ErrorCode::INVALID_PARTITIONS, message));
        }
        if additional > partitions_max {
            let message =
                format!("a request can create at most {RECORDS_PER_DECISION_MAX} partitions");
            return Err(Refusal::new(ErrorCode::POLICY_VIOLATION, message));
        }

        // New partitions get as many replicas as partition 0 has.
        let replicas = topic
            .partition(0)
            .map_or(1, |partition| partition.replicas.len());
        let partitions = match &wanted.assignments {
            Some(assignments) => self.assigned_growth(topic, additional, assignments, replicas)?,
            None => self.place_partitions(step, additional, replicas)?,
        };

        // The operator's rules for topics come first, so that a refusal costs no mutation quota.
        self.check_growth(topic, &partitions)?;
        charge(quota, additional)?;
        Ok(self
            .partition_records(topic.id, present as i32, &partitions)
            .collect())
    }

    fn assigned_growth(
        &self,
        topic: &Topic,
        additional: usize,
        assignments: &[CreatePartitionsAssignment],
        replicas: usize,
    ) -> Result<Vec<Partition>, Refusal> {
        if assignments.len() != additional {
            let message = format!(
                "the request adds {additional} partitions, but has replica assignments for {}",
                assignments.len()
            );
            return Err(Refusal::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message));
        }

        let indexes = topic.partition_count() as i32..;
        let partition = |(index, assignment): (i32, &CreatePartitionsAssignment)| {
            self.assigned_partition(index, &assignment.broker_ids, replicas)
        };
        indexes.zip(assignments).map(partition).collect()
    }
}
