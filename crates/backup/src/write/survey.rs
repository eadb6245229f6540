//! Reads a cluster at the beginning of a round: everything but its records.
//!
//! The draft is the next manifest. Its `problems` name the parts that could not be read in this round, and `unread`
//! those that the cluster never shows to this client.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use futures_util::future::join_all;
use klamm_client::{Admin, ErrorCode, TopicPartition};
use klamm_exact::PINNED;
use klamm_metadata::mirror_state::MIRROR_STATE;
use klamm_operations::backups;
use klamm_operations::definitions::{self, Definitions};
use klamm_operations::doctor::word;
use tokio::time::{Instant, timeout};

use super::cut;
use crate::cluster::{self, Configs, PartitionLeader, TOPIC_SOURCE};
use crate::format::{Manifest, TopicState};
use crate::limits::LEADER_PATIENCE;
use crate::{ClusterError, Error, Selection, users};

/// Topics and groups that describe one cluster's own workings.
const OWN_PREFIXES: [&str; 3] = ["__klamm", "__remote_log_metadata", backups::TOPIC];

/// Kafka's own topics, which are never copied.
const INTERNAL_TOPICS: [&str; 4] = [
    "__cluster_metadata",
    "__consumer_offsets",
    "__share_group_state",
    TRANSACTIONS_TOPIC,
];
const TRANSACTIONS_TOPIC: &str = "__transaction_state";

pub(super) struct Survey {
    pub(super) topics: BTreeMap<String, SurveyedTopic>,
    /// The time after the ends were read.
    pub(super) taken_ms: i64,
}

pub(super) struct SurveyedTopic {
    pub(super) id: String,
    /// Without partitions.
    pub(super) state: Result<TopicState, ErrorCode>,
    /// Whether a mirror or a restore has created it.
    pub(super) is_copy: bool,
    pub(super) partitions: Vec<(PartitionLeader, Result<Range<i64>, ClusterError>)>,
}

/// Returns the topics, and puts all other parts into the draft. A part that fails stays as the draft has it.
pub(super) async fn take(
    admin: &Admin,
    selection: &Selection,
    draft: &mut Manifest,
) -> Result<Survey, Error> {
    draft.problems = Vec::new();
    draft.unread = Vec::new();
    read_definitions(admin, draft).await;
    match users::read(admin).await {
        Ok((users, unread)) => {
            draft.users = users;
            draft.unread.extend(unread);
        }
        Err(error) => draft
            .problems
            .push(format!("the users cannot be read: {error}")),
    }

    let began = Instant::now();
    loop {
        let mut topics = read_topics(admin, selection).await?;
        // This reads the offsets of the partitions and the groups, at a moment when no transaction commits.
        let problems = cut::read(admin, &mut topics, draft).await;

        // All is read again while a partition waits, as for its leader, so that the offsets are of one moment.
        let mut partitions = topics.values().flat_map(|topic| &topic.partitions);
        let is_waiting =
            partitions.any(|(_, range)| range.as_ref().is_err_and(ClusterError::is_retriable));
        if !is_waiting || began.elapsed() > LEADER_PATIENCE {
            let unmatched = selection.unmatched(topics.keys().map(String::as_str));
            draft.problems.extend(
                unmatched
                    .iter()
                    .map(|name| format!("the cluster has no topic {name}")),
            );
            draft.problems.extend(problems);

            let taken_ms = klamm_backlog::time::now_ms();
            if let Err(error) = check_rights(admin, selection, &topics, draft).await {
                draft.problems.push(format!("the lists of topics and groups cannot be checked, which needs Describe on the cluster: {error}"));
            }
            return Ok(Survey { topics, taken_ms });
        }
        cluster::pause_after(began).await;
    }
}

/// Reads each part on its own, so that a missing right costs only that part.
async fn read_definitions(admin: &Admin, draft: &mut Manifest) {
    type Part = (&'static str, fn(&mut Definitions, Definitions));
    let parts: [Part; 5] = [
        ("settings of brokers", |to, from| to.brokers = from.brokers),
        ("settings of groups", |to, from| to.groups = from.groups),
        ("subscriptions to metrics", |to, from| {
            to.client_metrics = from.client_metrics
        }),
        ("ACLs", |to, from| to.acls = from.acls),
        ("quotas", |to, from| to.quotas = from.quotas),
    ];

    let all = Definitions {
        brokers: Some(Default::default()),
        groups: Some(Default::default()),
        client_metrics: Some(Default::default()),
        acls: Some(Default::default()),
        quotas: Some(Default::default()),
        ..Definitions::default()
    };

    for (name, move_part) in parts {
        // `read_like` reads only the parts that are `Some` in its pattern.
        let mut like = Definitions::default();
        move_part(&mut like, all.clone());
        let cluster = definitions::Cluster {
            admin,
            registry: None,
        };
        match Definitions::read_like(cluster, &like).await {
            Ok(mut read) => {
                draft.unread.append(&mut read.unread);
                move_part(&mut draft.definitions, read);
            }
            Err(error) => draft
                .problems
                .push(format!("the {name} cannot be read: {error}")),
        }
    }
}

async fn read_topics(
    admin: &Admin,
    selection: &Selection,
) -> Result<BTreeMap<String, SurveyedTopic>, Error> {
    let mut topics = cluster::topics(admin).await?;
    topics.retain(|name, _| selection.has(name) && !is_own(name));
    let names: Vec<_> = topics.keys().map(|name| &**name).collect();
    let mut states = cluster::configs(admin, &names, /* names */ None, |configs| {
        (is_copy(&configs), state_of(configs))
    })
    .await?;

    // A partition that is being reassigned lists its old and its new replicas, so its target counts instead. `None`
    // asks for all reassignments. If that fails, the replicas count as they are listed.
    let moves = admin
        .list_partition_reassignments(None)
        .await
        .unwrap_or_default();
    let surveyed = topics.values().map(|topic| {
        let replicas = topic.partitions.iter().map(|partition| {
            let moving = moves.get(&TopicPartition::new(&topic.name, partition.index));
            moving.map_or(partition.replicas.len(), |reassignment| {
                reassignment.target().len()
            })
        });
        let replicas = replicas.min().unwrap_or(1) as i16;

        let state = states
            .remove(&*topic.name)
            .unwrap_or(Err(ErrorCode::UNKNOWN_SERVER_ERROR));
        // `cut::read` replaces the empty range, and skips a topic without settings.
        let offsets = match &state {
            Ok(_) => Ok(0..0),
            Err(code) => Err(ClusterError::from(*code).after("its settings cannot be read: ")),
        };
        let partitions = cluster::partitions_of(topic)
            .into_iter()
            .map(|led| (led, offsets.clone()))
            .collect();

        let is_copy = state.as_ref().is_ok_and(|(is_copy, _)| *is_copy);
        let state = state.map(|(_, state)| TopicState { replicas, ..state });
        (
            topic.name.to_string(),
            SurveyedTopic {
                id: topic.id.to_string(),
                state,
                is_copy,
                partitions,
            },
        )
    });
    Ok(surveyed.collect())
}

/// Notes the selected topics and the transactions that this user may not see. A list of topics leaves those out
/// without an error, and the log directories name all. The right to read these also makes the list of groups whole.
async fn check_rights(
    admin: &Admin,
    selection: &Selection,
    visible: &BTreeMap<String, SurveyedTopic>,
    draft: &mut Manifest,
) -> Result<(), Error> {
    let brokers = admin
        .describe_cluster(/* include_fenced */ false)
        .await?
        .brokers;
    let asked = brokers
        .iter()
        .map(|node| timeout(LEADER_PATIENCE, admin.describe_log_dirs(node.broker.id)));

    let mut unlisted = BTreeSet::new();
    let mut has_answer = false;
    let mut failure = Error::not_ready("no broker responded");
    // A broker that times out is skipped.
    for answer in join_all(asked).await.into_iter().flatten() {
        match answer {
            Ok(directories) => {
                has_answer = true;
                let replicas = directories.iter().flat_map(|directory| &directory.replicas);
                let names = replicas.map(|replica| &*replica.partition.topic);
                unlisted.extend(
                    names
                        .filter(|name| !visible.contains_key(*name))
                        .map(str::to_owned),
                );
            }
            Err(error) => failure = error.into(),
        }
    }

    if !has_answer {
        return Err(failure);
    }

    // The topic exists once the cluster has had a transaction. An entry in `committing` says that the point may have
    // a transaction in only some of its partitions.
    if unlisted.contains(TRANSACTIONS_TOPIC) && !cut::sees_all_transactions(admin).await? {
        draft
            .committing
            .push("each transactional id that this user is not authorized to describe".to_owned());
    }

    unlisted.retain(|name| {
        selection.has(name) && !is_own(name) && !INTERNAL_TOPICS.contains(&name.as_str())
    });
    if unlisted.is_empty() {
        return Ok(());
    }

    // Asking by name tells them from topics that were created or deleted in between.
    let outcomes = admin
        .describe_topics(Vec::from_iter(unlisted))
        .await?
        .into_iter();
    let denied = outcomes.filter(|(_, outcome)| {
        outcome
            .as_ref()
            .is_err_and(|refusal| refusal.code == ErrorCode::TOPIC_AUTHORIZATION_FAILED)
    });

    // The options of a run replace the whole stored selection, so the advice repeats it, quoted for a shell.
    let (included, excluded) = selection.names();
    let options = included
        .iter()
        .map(|name| ("topic", name))
        .chain(excluded.iter().map(|name| ("exclude", name)));
    let stored: String = options
        .map(|(option, name)| format!(" --{option} {}", word(name)))
        .collect();

    let sentence = |(name, _)| {
        format!(
            "topic {name} is not backed up: this user is not authorized to describe it; grant DESCRIBE on it, or add \
             --exclude {name}{stored}"
        )
    };
    draft
        .problems
        .extend(cluster::abridged(denied.map(sentence).collect()));
    Ok(())
}

pub(super) fn is_own(name: &str) -> bool {
    OWN_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

fn is_copy(configs: &Configs) -> bool {
    let has_value = |value: &str| !value.is_empty();
    configs
        .iter()
        .any(|config| config.name == MIRROR_STATE && config.value.as_deref().is_some_and(has_value))
}

fn state_of(configs: Configs) -> TopicState {
    let mut state = TopicState::default();
    for config in configs
        .into_iter()
        .filter(|config| definitions::is_managed(&config.name))
    {
        let settings = match config.config_source {
            TOPIC_SOURCE => &mut state.settings,
            _ if PINNED.contains(&&*config.name) => &mut state.inherited,
            _ => continue,
        };
        if let Some(value) = config.value {
            settings.insert(config.name.into_owned(), value.into_owned());
        }
    }
    state
}
