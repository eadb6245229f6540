//! How topics keep their records: retention, compaction, tiers and mirrors.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use std::collections::BTreeMap;

use klamm_backlog::Operation;
use klamm_client::{AclOperation, Admin};
use klamm_metadata::mirror_state::{MIRROR_STATE, MirrorState};
use klamm_protocol::messages::DescribeConfigsRequest;
use klamm_protocol::messages::describe_configs_request::DescribeConfigsResource;

const NAMES: [&str; 4] = [
    "cleanup.policy",
    "retention.ms",
    "remote.storage.enable",
    MIRROR_STATE,
];
const TOPICS_PER_REQUEST: usize = 1000;
/// The resource type of a topic's settings.
const TOPIC: i8 = 2;

/// The settings of a topic that decide where its records are.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Policy {
    /// Whether older records of a key are removed.
    pub is_compacted: bool,
    /// The age at which records are deleted; `None` if they are not deleted by age.
    pub retention_ms: Option<i64>,
    /// Whether its segments are copied to a remote store.
    pub is_tiered: bool,
    /// Its role in an exact mirror.
    pub mirror: Option<MirrorState>,
}

/// Policies by topic.
pub type Policies = BTreeMap<String, Policy>;

/// Returns the policies of the topics whose settings this client may see. The others are not asked for, since
/// each refusal is a line in the brokers' audit log.
#[inline(never)]
pub fn of_topics<'a>(admin: &'a Admin, topics: &'a [String]) -> Operation<'a, Policies> {
    Box::pin(async move {
        let mut policies = Policies::new();
        for names in topics.chunks(TOPICS_PER_REQUEST) {
            let rights = names
                .iter()
                .zip(admin.authorized_operations_on_names(names).await?);
            let allowed =
                rights.filter(|(_, rights)| rights.contains(&AclOperation::DescribeConfigs));
            let resources = allowed.map(|(name, _)| DescribeConfigsResource {
                resource_type: TOPIC,
                resource_name: name.clone().into(),
                configuration_keys: Some(NAMES.map(Into::into).into()),
            });
            let request = DescribeConfigsRequest {
                resources: resources.collect(),
                ..Default::default()
            };
            let results = admin
                .connection(/* broker */ None)
                .await?
                .call(&request)
                .await?
                .results;

            // A topic that is refused all the same, such as a missing one, is left out.
            for result in results
                .iter()
                .filter(|result| result.error_code.check().is_ok())
            {
                let value = |name: &str| {
                    let entry = result.configs.iter().find(|config| config.name == name);
                    entry
                        .and_then(|config| config.value.as_deref())
                        .unwrap_or_default()
                };
                let [cleanup, retention, remote, mirror] = NAMES.map(value);
                let policy = Policy {
                    is_compacted: cleanup.contains("compact"),
                    retention_ms: retention
                        .parse()
                        .ok()
                        .filter(|ms| *ms >= 0 && cleanup.contains("delete")),
                    is_tiered: remote.eq_ignore_ascii_case("true"),
                    // The setting is empty for a topic without a role in a mirror, and then does not parse.
                    mirror: mirror.parse().ok(),
                };
                policies.insert(result.resource_name.to_string(), policy);
            }
        }
        Ok(policies)
    })
}
