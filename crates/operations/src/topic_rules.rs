//! A cluster's rules for topics, and the topics that break them. The controller judges with the same code.
//!
//! A rule covers topics by their names, and has clauses that limit their partitions, replicas or settings. Each clause
//! is stored as a default setting of all brokers.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use std::collections::BTreeMap;

use klamm_backlog::error::all;
use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, ConfigResource, ErrorCode, TopicPartition};
use klamm_config::Source;
use klamm_config::topic_rules::{TopicFacts, TopicRules, by_rule, is_clause};
use klamm_metadata::configs::ConfigResourceType;
use klamm_protocol::messages::DescribeConfigsRequest;
use klamm_protocol::messages::describe_configs_request::DescribeConfigsResource;

/// Values by the name of their setting or clause.
type Settings = BTreeMap<String, String>;

/// The rules of a cluster, and how its topics meet them.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Survey {
    /// The rules, by their names.
    pub rules: BTreeMap<String, Rule>,
    /// Each clause that a topic does not meet, sorted by topic.
    pub violations: Vec<Violation>,
    /// Sentences on the stored clauses that are faulty, and so have no effect.
    pub faults: Vec<String>,
    /// The topics whose settings the cluster did not show. They are not judged.
    pub unread: Vec<String>,
}

/// A rule for topics.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Rule {
    /// Its clauses, such as `topics` and `retention.ms`.
    pub clauses: Settings,
    /// The number of topics that it covers.
    pub topic_count: usize,
}

/// A clause that a topic does not meet.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Violation {
    /// The topic's name.
    pub topic: String,
    /// The rule's name.
    pub rule: String,
    /// Such as `partitions must be at most 12`.
    pub demand: String,
    /// The value that the topic has instead.
    pub found: String,
}

/// Reads the rules, and judges the topics that the user may describe.
#[inline(never)]
pub fn survey(admin: &Admin) -> Operation<'_, Survey> {
    Box::pin(async move {
        let mut survey = Survey::default();
        let stored = stored(admin).await?;
        if stored.is_empty() {
            return Ok(survey);
        }

        let rules = TopicRules::read(&stored);
        survey.faults = rules.faults().iter().map(ToString::to_string).collect();
        for (name, clauses) in by_rule(&stored) {
            survey.rules.entry(name).or_default().clauses = clauses;
        }

        let topics = covered_topics(admin, &rules, &mut survey.unread).await?;
        // The name alone decides whether a rule covers a topic, so the unread topics count too.
        for name in topics.keys().chain(&survey.unread) {
            for rule in rules.covering(name) {
                survey.rules.entry(rule.to_owned()).or_default().topic_count += 1;
            }
        }
        for topic in topics.values() {
            for violation in rules.violations(topic) {
                survey.violations.push(Violation {
                    topic: topic.name.clone(),
                    rule: violation.rule.to_owned(),
                    demand: violation.demand(),
                    found: violation.found(),
                });
            }
        }
        Ok(survey)
    })
}

/// Returns why partitions must not be added to a topic, although brokers allow it. `None` for an ordinary topic.
pub fn growth_risk(topic: &str) -> Option<String> {
    let state = match topic {
        "__consumer_offsets" => "existing groups and their committed offsets",
        "__transaction_state" => "existing transactions",
        "__share_group_state" => "the progress of existing share groups",
        _ => return None,
    };
    Some(format!(
        "cannot add partitions to {topic}: brokers find {state} by a hash that depends on its partition count, and \
         would lose them"
    ))
}

/// Fails if a rule protects one of these topics from deletion. DeleteTopics has no dry run, so a command asks this
/// before its first step. It passes for a user who may not read the rules; the controller still refuses the deletion.
#[inline(never)]
pub fn check_deletion<'a>(admin: &'a Admin, topics: &'a [String]) -> Operation<'a, ()> {
    Box::pin(async move {
        let rules = TopicRules::read(&stored_if_shown(admin).await?);
        let refusals = topics
            .iter()
            .filter_map(|topic| rules.check_deletion(topic).err());
        let refusals: Vec<_> = refusals.map(|refusal| refusal.to_string()).collect();
        if refusals.is_empty() {
            Ok(())
        } else {
            Err(Error::Obstacles(refusals))
        }
    })
}

/// Returns the cluster's settings that hold its rules. A cluster that does not know rules shows none.
#[inline(never)]
pub fn stored(admin: &Admin) -> Operation<'_, Settings> {
    Box::pin(async move {
        let described = admin
            .describe_configs(&[ConfigResource::broker(None)], false)
            .await?;
        let described = all(described, |_| "the settings of the cluster".to_owned())?;
        let entries = described.into_iter().flat_map(|(_, entries)| entries);
        Ok(entries
            .filter(|entry| is_clause(&entry.name))
            .filter_map(|entry| Some((entry.name, entry.value?)))
            .collect())
    })
}

/// Like [`stored`], but without rules if the cluster refuses to show them.
pub(crate) async fn stored_if_shown(admin: &Admin) -> Result<Settings, Error> {
    match stored(admin).await {
        Err(Error::Refused(_)) => Ok(Settings::new()),
        outcome => outcome,
    }
}

/// Returns the topics that a rule covers, by name. Those whose settings are not shown go into `unread`.
pub(crate) async fn covered_topics(
    admin: &Admin,
    rules: &TopicRules,
    unread: &mut Vec<String>,
) -> Result<BTreeMap<String, TopicFacts>, Error> {
    let mut topics = layouts(admin).await?;
    topics.retain(|name, _| !rules.covering(name).is_empty());

    // All settings of all topics would be megabytes.
    let needed = rules.needed_settings();
    let resources = topics.keys().map(|name| DescribeConfigsResource {
        resource_type: ConfigResourceType::Topic.code(),
        resource_name: name.clone().into(),
        configuration_keys: Some(needed.iter().map(|name| (*name).into()).collect()),
    });
    let request = DescribeConfigsRequest {
        resources: resources.collect(),
        ..Default::default()
    };

    for result in admin
        .connection(/* broker */ None)
        .await?
        .call(&request)
        .await?
        .results
    {
        // Each topic is taken out, and put back only if its settings were shown. One that was deleted meanwhile is
        // dropped.
        let Some(mut topic) = topics.remove(&*result.resource_name) else {
            continue;
        };
        for config in result.configs {
            let values = if config.config_source == Source::Topic.code() {
                &mut topic.own
            } else {
                &mut topic.inherited
            };
            if let Some(value) = config.value {
                values.insert(config.name.into_owned(), value.into_owned());
            }
        }

        if !result.error_code.is_error() {
            topics.insert(topic.name.clone(), topic);
        } else if result.error_code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
            unread.push(topic.name);
        }
    }
    Ok(topics)
}

/// Returns the topics with their numbers of partitions and replicas, and without settings.
pub(crate) async fn layouts(admin: &Admin) -> Result<BTreeMap<String, TopicFacts>, Error> {
    let topics = admin.list_topics(false).await?;
    // A partition that is moving has both its old and its new replicas. Few users have the right to list moves.
    let moves = admin
        .list_partition_reassignments(None)
        .await
        .unwrap_or_default();

    let layouts = topics.iter().map(|topic| {
        let replicas = topic.partitions.iter().map(|partition| {
            let moving = moves.get(&TopicPartition::new(&topic.name, partition.index));
            moving.map_or(partition.replicas.len(), |reassignment| {
                reassignment.target().len()
            })
        });
        let layout = TopicFacts {
            name: topic.name.to_string(),
            partitions: Some(topic.partitions.len()),
            replicas: replicas.collect(),
            ..TopicFacts::default()
        };
        (layout.name.clone(), layout)
    });
    Ok(layouts.collect())
}
