//! Topics: listing, creating, deleting, adding partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use klamm_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use klamm_protocol::messages::delete_topics_request::DeleteTopicState;
use klamm_protocol::messages::{CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest};
use klamm_protocol::{ErrorCode, Uuid};

use super::{Admin, AdminError, Outcomes, Refusal, owned};
use crate::cluster::{Topic, Topics};
use crate::erased::erased;

/// A topic to be created.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// Number of partitions; `None` leaves it to the broker's `num.partitions`.
    pub partitions: Option<i32>,
    /// Replicas of each partition; `None` leaves it to `default.replication.factor`.
    pub replication_factor: Option<i16>,
    /// The brokers of each partition, instead of the two numbers above.
    pub assignment: BTreeMap<i32, Vec<i32>>,
    /// Topic settings.
    pub configs: BTreeMap<String, String>,
}

impl NewTopic {
    /// Returns a topic with the broker's defaults.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            ..Self::default()
        }
    }
}

/// A topic as the cluster has created it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatedTopic {
    /// Its id; zero if the broker is too old to say.
    pub id: Uuid,
    /// Number of partitions; −1 if the broker does not say.
    pub partitions: i32,
    /// Replicas of each partition; −1 if the broker does not say.
    pub replication_factor: i16,
}

/// Partitions to be added to a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewPartitions {
    /// The total number of partitions afterwards.
    pub total: i32,
    /// The brokers of each new partition; `None` leaves it to the cluster.
    pub assignment: Option<Vec<Vec<i32>>>,
}

/// Validates the creation of a topic, and returns all settings that it would have, including the cluster's defaults.
/// They are empty without the permission DescribeConfigs.
pub async fn try_creation(
    admin: &Admin,
    topic: &NewTopic,
) -> Result<Result<BTreeMap<String, String>, Refusal>, AdminError> {
    let request = CreateTopicsRequest {
        topics: vec![creatable(topic)],
        timeout_ms: admin.operation_timeout_ms(),
        validate_only: true,
    };
    let mut response = admin
        .cluster
        .call_controller(&request, |response| {
            first_code(response.topics.iter().map(|topic| topic.error_code))
        })
        .await?;

    let Some(result) = response.topics.pop() else {
        return Ok(Err(Refusal {
            code: ErrorCode::UNKNOWN_SERVER_ERROR,
            message: Some("the response does not include the topic".to_owned()),
        }));
    };
    let configs = result.configs.into_iter().flatten();
    let settings =
        configs.filter_map(|config| Some((config.name.into_owned(), config.value?.into_owned())));
    Ok(Refusal::check(result.error_code, result.error_message).map(|()| settings.collect()))
}

erased!(
    /// Topics.
    impl Admin {
        /// Returns all topics with their partitions, sorted by name. Internal topics are included
        /// only if asked for.
        ///
        /// ```
        /// # use klamm_client::*;
        /// # async fn example(admin: Admin) -> Result<(), Box<dyn std::error::Error>> {
        /// for topic in admin.list_topics(false).await? {
        ///     println!("{} has {} partitions", topic.name, topic.partitions.len());
        /// }
        /// # Ok(()) }
        /// ```
        pub async fn list_topics(
            &self,
            include_internal: bool,
        ) -> Result<Vec<Arc<Topic>>, AdminError> {
            let retriable = |error: &AdminError| error.is_retriable();
            let metadata = self
                .cluster
                .retrying(self.cluster.api_deadline(), retriable, || async {
                    Ok(self
                        .cluster
                        .refresh(Topics::All, /* allow_auto_topic_creation */ false)
                        .await?)
                })
                .await?;

            let wanted = metadata
                .topics()
                .filter(|topic| include_internal || !topic.is_internal);
            let mut topics: Vec<Arc<Topic>> = wanted.cloned().collect();
            topics.sort_by(|left, right| left.name.cmp(&right.name));
            Ok(topics)
        }

        async fn describe_named(
            &self,
            names: &[Arc<str>],
        ) -> Result<Outcomes<String, Arc<Topic>>, AdminError> {
            let retriable = |error: &AdminError| error.is_retriable();
            let metadata = self
                .cluster
                .retrying(self.cluster.api_deadline(), retriable, || async {
                    // The cached metadata may be older than a topic that was just created or
                    // deleted.
                    Ok(self.cluster.fetch_topics(names).await?)
                })
                .await?;

            let describe = |name: &Arc<str>| {
                let code = metadata
                    .topic_error(name)
                    .unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
                metadata.topic(name).cloned().ok_or(Refusal {
                    code,
                    message: None,
                })
            };
            Ok(names
                .iter()
                .map(|name| (name.to_string(), describe(name)))
                .collect())
        }

        /// Creates topics; with `validate_only` the cluster only says whether it would.
        ///
        /// # Errors
        /// No controller answered. A topic that is refused has its reason in its own outcome.
        ///
        /// # Examples
        /// ```
        /// # use klamm_client::*;
        /// # async fn example(admin: Admin) -> Result<(), Box<dyn std::error::Error>> {
        /// let orders = NewTopic { partitions: Some(6), ..NewTopic::new("orders") };
        /// for (name, outcome) in admin.create_topics(&[orders], false).await? {
        ///     println!("{name}: {outcome:?}");
        /// }
        /// # Ok(()) }
        /// ```
        pub async fn create_topics(
            &self,
            topics: &[NewTopic],
            validate_only: bool,
        ) -> Result<Outcomes<String, CreatedTopic>, AdminError> {
            let request = CreateTopicsRequest {
                topics: topics.iter().map(creatable).collect(),
                timeout_ms: self.operation_timeout_ms(),
                validate_only,
            };

            let response = self
                .cluster
                .call_controller(&request, |response| {
                    first_code(response.topics.iter().map(|topic| topic.error_code))
                })
                .await?;

            let results = response.topics.into_iter().map(|topic| {
                let created = CreatedTopic {
                    id: topic.topic_id,
                    partitions: topic.num_partitions,
                    replication_factor: topic.replication_factor,
                };
                let checked =
                    Refusal::check(topic.error_code, topic.error_message).map(|()| created);
                (topic.name.into_owned(), checked)
            });
            Ok(results.collect())
        }

        /// Adds partitions to topics.
        pub async fn create_partitions(
            &self,
            topics: &BTreeMap<String, NewPartitions>,
            validate_only: bool,
        ) -> Result<Outcomes<String, ()>, AdminError> {
            let topic = |(name, new): (&String, &NewPartitions)| CreatePartitionsTopic {
                name: name.clone().into(),
                count: new.total,
                assignments: new.assignment.as_ref().map(|partitions| {
                    partitions
                        .iter()
                        .map(|ids| CreatePartitionsAssignment {
                            broker_ids: ids.clone(),
                        })
                        .collect()
                }),
            };
            let request = CreatePartitionsRequest {
                topics: topics.iter().map(topic).collect(),
                timeout_ms: self.operation_timeout_ms(),
                validate_only,
            };

            let response = self
                .cluster
                .call_controller(&request, |response| {
                    first_code(response.results.iter().map(|result| result.error_code))
                })
                .await?;

            let results = response.results.into_iter();
            Ok(results
                .map(|result| {
                    (
                        result.name.into_owned(),
                        Refusal::check(result.error_code, result.error_message),
                    )
                })
                .collect())
        }
    }
);

impl Admin {
    /// Returns these topics with their partitions.
    pub async fn describe_topics<S: AsRef<str>>(
        &self,
        names: impl IntoIterator<Item = S>,
    ) -> Result<Outcomes<String, Arc<Topic>>, AdminError> {
        let names: Vec<Arc<str>> = names
            .into_iter()
            .map(|name| Arc::from(name.as_ref()))
            .collect();
        self.describe_named(&names).await
    }

    /// Deletes topics with all their records.
    pub async fn delete_topics<S: AsRef<str>>(
        &self,
        names: impl IntoIterator<Item = S>,
    ) -> Result<Outcomes<String, ()>, AdminError> {
        let names: Vec<String> = names
            .into_iter()
            .map(|name| name.as_ref().to_owned())
            .collect();
        let state = |name: &String| DeleteTopicState {
            name: Some(name.clone().into()),
            topic_id: Uuid::ZERO,
        };
        // Newer versions of the request encode `topics`, and older ones `topic_names`.
        let request = DeleteTopicsRequest {
            topics: names.iter().map(state).collect(),
            topic_names: names.iter().map(|name| name.into()).collect(),
            timeout_ms: self.operation_timeout_ms(),
        };

        let response = self
            .cluster
            .call_controller(&request, |response| {
                first_code(response.responses.iter().map(|topic| topic.error_code))
            })
            .await?;

        let results = response.responses.into_iter().map(|topic| {
            (
                // The name can be null only for a topic that was asked for by id.
                owned(topic.name).unwrap_or_default(),
                Refusal::check(topic.error_code, topic.error_message),
            )
        });
        Ok(results.collect())
    }
}

/// Returns the first topic's code. A node that is not the controller says so for every topic, and
/// `call_controller` then looks the controller up and retries.
fn first_code(mut codes: impl Iterator<Item = ErrorCode>) -> ErrorCode {
    codes.next().unwrap_or(ErrorCode::NONE)
}

fn creatable(topic: &NewTopic) -> CreatableTopic<'_> {
    let is_assigned = !topic.assignment.is_empty();
    let assignment = |(partition, brokers): (&i32, &Vec<i32>)| CreatableReplicaAssignment {
        partition_index: *partition,
        broker_ids: brokers.clone(),
    };
    let config = |(name, value): (&'_ String, &'_ String)| CreatableTopicConfig {
        name: name.clone().into(),
        value: Some(value.clone().into()),
    };
    CreatableTopic {
        name: topic.name.as_str().into(),
        num_partitions: if is_assigned {
            -1
        } else {
            topic.partitions.unwrap_or(-1)
        },
        replication_factor: if is_assigned {
            -1
        } else {
            topic.replication_factor.unwrap_or(-1)
        },
        assignments: topic.assignment.iter().map(assignment).collect(),
        configs: topic.configs.iter().map(config).collect(),
    }
}
