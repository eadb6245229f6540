//! Topics that are created without having been asked for: the internal ones, those that a client uses, and
//! those for dead letters.

use klamm_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use klamm_replica::tier::METADATA_TOPIC;

use crate::controller::Failures;
use crate::coordinators::Coordinators;
use crate::internal_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use crate::tier::new_metadata_topic;

impl Coordinators {
    /// Creates topics with the defaults that the settings give. Returns why others were not created, which is
    /// also logged.
    pub(crate) async fn create_topics_automatically(&self, names: Vec<String>) -> Failures {
        self.replicas()
            .controller_client()
            .create_topics(
                names
                    .into_iter()
                    .map(|name| self.automatic_topic(name))
                    .collect(),
            )
            .await
    }

    /// Creates a topic that takes the dead letters of share groups.
    pub(crate) async fn create_dead_letter_topic(&self, name: &str) {
        let configs = vec![
            setting("errors.deadletterqueue.group.enable", true),
            setting("message.timestamp.type", "CreateTime"),
        ];
        self.replicas()
            .controller_client()
            .create_topics(vec![topic(name.to_owned(), -1, -1, configs)])
            .await;
    }

    fn automatic_topic(&self, name: String) -> CreatableTopic<'static> {
        let config = self.node().config();
        match name.as_str() {
            CONSUMER_OFFSETS => topic(
                name,
                config.offsets_topic_num_partitions,
                config.offsets_topic_replication_factor,
                vec![
                    setting("cleanup.policy", "compact"),
                    setting("compression.type", "producer"),
                    setting("segment.bytes", config.offsets_topic_segment_bytes),
                ],
            ),
            SHARE_GROUP_STATE => topic(
                name,
                config.share_coordinator_state_topic_num_partitions,
                config.share_coordinator_state_topic_replication_factor,
                vec![
                    setting("cleanup.policy", "delete"),
                    setting("compression.type", "producer"),
                    setting(
                        "segment.bytes",
                        config.share_coordinator_state_topic_segment_bytes,
                    ),
                    setting(
                        "min.insync.replicas",
                        config.share_coordinator_state_topic_min_isr,
                    ),
                    setting("retention.ms", -1),
                ],
            ),
            // This is `__remote_log_metadata`, the topic of tiered storage.
            METADATA_TOPIC => {
                new_metadata_topic(&klamm_config::RemoteConfig::new(&self.node().layers()))
            }
            TRANSACTION_STATE => topic(
                name,
                config.transaction_state_log_num_partitions,
                config.transaction_state_log_replication_factor,
                vec![
                    setting("cleanup.policy", "compact"),
                    setting("compression.type", "uncompressed"),
                    setting("min.insync.replicas", config.transaction_state_log_min_isr),
                    setting("segment.bytes", config.transaction_state_log_segment_bytes),
                    setting("unclean.leader.election.enable", false),
                ],
            ),
            _ => {
                // Settings that this broker does not set are left to the controller's defaults.
                let is_set = |setting| self.node().layers().text(setting).is_some();
                let partitions = if is_set("num.partitions") {
                    config.num_partitions
                } else {
                    -1
                };
                let replicas = if is_set("default.replication.factor") {
                    config.default_replication_factor
                } else {
                    -1
                };
                topic(
                    name,
                    partitions,
                    i16::try_from(replicas).unwrap_or(i16::MAX),
                    Vec::new(),
                )
            }
        }
    }
}

/// −1 stands for what the settings give.
fn topic(
    name: String,
    num_partitions: i32,
    replication_factor: i16,
    configs: Vec<CreatableTopicConfig<'static>>,
) -> CreatableTopic<'static> {
    let name = name.into();
    CreatableTopic {
        name,
        num_partitions,
        replication_factor,
        configs,
        ..CreatableTopic::default()
    }
}

fn setting(name: &'static str, value: impl ToString) -> CreatableTopicConfig<'static> {
    CreatableTopicConfig {
        name: name.into(),
        value: Some(value.to_string().into()),
    }
}
