//! `kafka-topics`.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_client::{
    Admin, ConfigEntry, ConfigResource, ErrorCode, NewPartitions, NewTopic, Outcomes,
    PartitionDescription, Reassignment, Topic,
};
use klamm_metadata::partition::effective_min_isr;
use klamm_operations::health::is_under_replicated;
use klamm_text::pattern::Pattern;

use super::flags::Flags;
use super::{joined, print};
use crate::terminal::advice::explain;
use crate::terminal::failure::{Context, Failure};

pub(super) const OPTIONS: &str = "create list describe alter delete topic= topic-id= partitions= \
    replication-factor= replica-assignment= config= if-exists if-not-exists exclude-internal topics-with-overrides \
    under-replicated-partitions unavailable-partitions under-min-isr-partitions at-min-isr-partitions";

const FILTERS: [&str; 4] = [
    "under-replicated-partitions",
    "unavailable-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
];
const COLLISION: &str = "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') \
    could collide. To avoid issues it is best to use either, but not both.";

pub(super) async fn run(flags: &Flags) -> Result<(), Failure> {
    let action = flags.action(&["list", "describe", "create", "alter", "delete"])?;
    if action != "create" && (flags.has("config") || flags.has("replication-factor")) {
        return Err(Failure::new(
            "--config and --replication-factor require --create; use kafka-configs to change settings",
        ));
    }
    flags.only_with(&["partitions", "replica-assignment"], &["create", "alter"])?;
    flags.only_with(
        &["topic-id", "topics-with-overrides"],
        &["describe", "list"],
    )?;
    flags.only_with(&FILTERS, &["describe"])?;
    if ["create", "alter", "delete"].contains(&action) {
        flags.required("topic")?;
    }

    let admin = flags.connection()?.admin()?;
    let result = match action {
        "create" => create(&admin, flags).await,
        _ => on_existing(&admin, flags, action).await,
    };

    // Kafka's tool reports on standard output, and scripts search that for "already exists".
    if let Err(Failure::Failed(reason)) = &result {
        print([format!("Error while executing topic command : {reason}")])?;
    }
    result
}

async fn create(admin: &Admin, flags: &Flags) -> Result<(), Failure> {
    let name = flags.required("topic")?;
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: flags.number("partitions")?,
        replication_factor: flags.number("replication-factor")?,
        assignment: (0..).zip(assignment(flags)?.unwrap_or_default()).collect(),
        configs: flags
            .pairs(&["config"])?
            .into_iter()
            .map(|(name, value)| (name, value.trim().to_owned()))
            .collect(),
    };

    print(name.contains(['.', '_']).then_some(COLLISION))?;
    for (_, outcome) in admin.create_topics(&[topic], false).await? {
        match outcome {
            Ok(_) => print([format!("Created topic {name}.")])?,
            Err(refusal) if refusal.code != ErrorCode::TOPIC_ALREADY_EXISTS => {
                return Err(Failure::new(
                    refusal.message.clone().unwrap_or_else(|| explain(&refusal)),
                ));
            }
            Err(_) if flags.has("if-not-exists") => {}
            Err(_) => return Err(Failure::new(format!("Topic '{name}' already exists."))),
        }
    }
    Ok(())
}

/// Lists, describes, deletes or alters the topics that the options name. `--topic-id` overrides `--topic`.
async fn on_existing(admin: &Admin, flags: &Flags, action: &str) -> Result<(), Failure> {
    let pattern = flags.value("topic")?;
    let id = flags.value("topic-id")?;
    let pattern = if id.is_none() { pattern } else { None };
    let mut topics = matching(admin, pattern, !flags.has("exclude-internal")).await?;
    topics.retain(|topic| id.is_none_or(|id| topic.id.to_string() == id));

    let lacks_expected_topic = action != "list" && !flags.has("if-exists") && topics.is_empty();
    if let Some(name) = id.or(pattern)
        && lacks_expected_topic
    {
        return Err(Failure::new(format!(
            "Topic '{name}' does not exist as expected"
        )));
    }

    let names: Vec<&str> = topics.iter().map(|topic| &*topic.name).collect();
    match action {
        "list" => print([names.join("\n")]),
        _ if topics.is_empty() => Ok(()),
        "describe" => describe(admin, flags, &topics).await,
        "delete" => all_done(admin.delete_topics(names).await?).map(drop),
        _ => {
            let total = flags
                .number("partitions")?
                .ok_or_else(|| Failure::new("--alter needs --partitions"))?;
            let assignment = assignment(flags)?;
            // The option lists the replicas of all partitions, and the request takes only those of the new ones.
            let grown = |topic: &Arc<Topic>| {
                let assignment = assignment
                    .clone()
                    .map(|all| all.into_iter().skip(topic.partitions.len()).collect());
                (topic.name.to_string(), NewPartitions { total, assignment })
            };
            all_done(
                admin
                    .create_partitions(
                        &topics.iter().map(grown).collect(),
                        /* validate_only */ false,
                    )
                    .await?,
            )
            .map(drop)
        }
    }
}

/// Returns the topics whose whole name matches a regular expression, in which a comma stands for `|`.
pub(super) async fn matching(
    admin: &Admin,
    pattern: Option<&str>,
    with_internal: bool,
) -> Result<Vec<Arc<Topic>>, Failure> {
    let pattern = pattern_of(pattern.unwrap_or(".*"))?;
    let mut found = Vec::new();
    for topic in admin.list_topics(with_internal).await? {
        if pattern
            .matches(&topic.name)
            .context(|| "--topic".to_owned())?
        {
            found.push(topic);
        }
    }
    Ok(found)
}

pub(super) fn pattern_of(text: &str) -> Result<Pattern, Failure> {
    let source = text.replace(',', "|").replace(' ', "");
    Pattern::new(source.trim_matches(['"', '\'']))
        .context(|| format!("{text} is no regular expression"))
}

/// Returns the results, or the first refusal in the broker's words.
pub(super) fn all_done<K, T>(outcomes: Outcomes<K, T>) -> Result<Vec<(K, T)>, Failure> {
    let done = outcomes.into_iter().map(|(key, outcome)| match outcome {
        Ok(result) => Ok((key, result)),
        Err(refusal) => Err(Failure::new(
            refusal.message.clone().unwrap_or_else(|| explain(&refusal)),
        )),
    });
    done.collect()
}

/// Reads `1:2,2:3`, the replicas of each partition.
fn assignment(flags: &Flags) -> Result<Option<Vec<Vec<i32>>>, Failure> {
    let replicas = |list: &str| {
        list.split(':')
            .map(|id| id.trim().parse())
            .collect::<Result<Vec<i32>, _>>()
    };
    let parsed = flags
        .value("replica-assignment")?
        .map(|text| text.split(',').map(replicas).collect());
    Option::<Result<_, std::num::ParseIntError>>::transpose(parsed)
        .context(|| "--replica-assignment".to_owned())
}

async fn describe(admin: &Admin, flags: &Flags, topics: &[Arc<Topic>]) -> Result<(), Failure> {
    let resources: Vec<_> = topics
        .iter()
        .map(|topic| ConfigResource::topic(&*topic.name))
        .collect();
    let configs: BTreeMap<_, _> = all_done(
        admin
            .describe_configs(&resources, /* include_documentation */ false)
            .await?,
    )?
    .into_iter()
    .collect();

    let mut partitions: BTreeMap<Arc<str>, Vec<_>> = BTreeMap::new();
    for partition in admin
        .describe_partitions(topics.iter().map(|topic| &topic.name))
        .await?
    {
        partitions
            .entry(partition.partition.topic.clone())
            .or_default()
            .push(partition);
    }

    // A user who may describe topics and not the cluster still gets the rest, as from Kafka's tool.
    let moves = admin
        .list_partition_reassignments(/* partitions */ None)
        .await
        .unwrap_or_default();

    let filters: Vec<_> = FILTERS
        .into_iter()
        .filter(|filter| flags.has(filter))
        .collect();
    let only_heads = flags.has("topics-with-overrides");
    let mut lines = Vec::new();
    for (topic, resource) in topics.iter().zip(&resources) {
        let entries = configs.get(resource).map_or(&[][..], Vec::as_slice);
        let mut partitions = partitions.remove(&topic.name).unwrap_or_default();
        partitions.sort_by_key(|partition| partition.partition.partition);
        // The replicas that a reassignment is adding do not count toward the replication factor.
        let factor = |partition: &PartitionDescription| {
            moves
                .get(&partition.partition)
                .map_or(partition.replicas.len(), |moving| {
                    partition.replicas.len().saturating_sub(moving.adding.len())
                })
        };

        // The head is the topic's own line, which a filter on partitions leaves out. A setting counts as an override
        // unless its source is Kafka's default.
        if filters.is_empty() && (!only_heads || entries.iter().any(ConfigEntry::is_set)) {
            lines.push(head(topic, partitions.first().map_or(0, factor), entries));
        }

        let min_insync_replicas = entries
            .iter()
            .find(|entry| entry.name == "min.insync.replicas");
        let min_insync_replicas = min_insync_replicas
            .and_then(|entry| entry.value.as_ref()?.parse().ok())
            .unwrap_or(1);

        if only_heads {
            continue;
        }
        for partition in &partitions {
            let in_sync = partition.isr.len();
            let min_isr = effective_min_isr(min_insync_replicas, partition.replicas.len());
            let holds = |filter: &&str| match *filter {
                "under-replicated-partitions" => is_under_replicated(
                    &partition.replicas,
                    &partition.isr,
                    moves.get(&partition.partition),
                ),
                "under-min-isr-partitions" => partition.leader.is_none() || in_sync < min_isr,
                "at-min-isr-partitions" => in_sync == min_isr,
                _ => partition.leader.is_none(),
            };
            if filters.is_empty() || filters.iter().any(holds) {
                lines.push(line(partition, moves.get(&partition.partition)));
            }
        }
    }
    print(lines)
}

fn head(topic: &Topic, factor: usize, entries: &[ConfigEntry]) -> String {
    let set = entries.iter().filter(|entry| entry.is_set());
    let set: Vec<_> = set
        .map(|entry| {
            format!(
                "{}={}",
                entry.name,
                entry.value.as_deref().unwrap_or("null")
            )
        })
        .collect();
    let Topic { name, id, .. } = topic;
    let count = topic.partitions.len();
    let set = joined(&set);
    format!(
        "Topic: {name}\tTopicId: {id}\tPartitionCount: {count}\tReplicationFactor: {factor}\tConfigs: {set}"
    )
}

fn line(partition: &PartitionDescription, moving: Option<&Reassignment>) -> String {
    let leader = partition
        .leader
        .map_or_else(|| "none".to_owned(), |id| id.to_string());
    let moving = moving.map_or_else(String::new, |reassignment| {
        format!(
            "\tAdding Replicas: {}\tRemoving Replicas: {}",
            joined(&reassignment.adding),
            joined(&reassignment.removing)
        )
    });
    let [replicas, isr, elr, last] = [
        &partition.replicas,
        &partition.isr,
        &partition.eligible_leaders,
        &partition.last_known_eligible,
    ]
    .map(|ids| joined(ids));

    let topic = &partition.partition.topic;
    let index = partition.partition.partition;
    format!(
        "\tTopic: {topic}\tPartition: {index}\tLeader: {leader}\tReplicas: {replicas}\tIsr: {isr}{moving}\t\
         Elr: {elr}\tLastKnownElr: {last}"
    )
}
