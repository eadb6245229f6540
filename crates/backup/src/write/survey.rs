//! Reads a cluster at the beginning of a round: everything but its records.
//!
//! The offsets of groups are read before the ends of the partitions, so a restored group skips no record. The
//! transactions are read before and after both. If they are the same, none has committed in between, and each
//! is either committed in all its partitions and groups or in none.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::{StreamExt, stream};
use klamm_client::{Admin, AdminError, ErrorCode, GroupListing, TopicPartition, TransactionFilter};
use klamm_exact::PINNED;
use klamm_operations::backups;
use klamm_operations::definitions::{self, Definitions};
use klamm_protocol::messages::DescribeTransactionsRequest;
use tokio::time::Instant;

use crate::cluster::{self, Configs, Led, TOPIC_SOURCE};
use crate::format::{Group, Manifest, TopicState};
use crate::limits::{CONCURRENCY_MAX, LEADER_PATIENCE, SETTLING_PATIENCE};
use crate::{Error, Selection, users};

/// Topics and groups that describe one cluster's own workings.
const OWN_PREFIXES: [&str; 3] = ["__klamm", "__remote_log_metadata", backups::TOPIC];

pub(super) struct Survey {
    pub(super) topics: BTreeMap<String, Surveyed>,
    /// The time after the ends were read.
    pub(super) taken_ms: i64,
}

pub(super) struct Surveyed {
    pub(super) id: String,
    /// Without partitions.
    pub(super) state: Result<TopicState, ErrorCode>,
    pub(super) partitions: Vec<(Led, Result<Range<i64>, String>)>,
}

/// The state, epoch and start time of each transactional id.
type Transactions = BTreeMap<String, (String, i16, i64)>;

/// Returns the topics, and puts all other parts into the draft. A part that fails stays as the draft has it.
pub(super) async fn take(
    admin: &Admin,
    selection: &Selection,
    draft: &mut Manifest,
) -> Result<Survey, Error> {
    (draft.problems, draft.unread) = Default::default();
    read_definitions(admin, draft).await;
    match users::read(admin).await {
        Ok((users, unread)) => {
            draft.users = users;
            draft.unread.extend(unread);
        }
        Err(error) => draft.problems.push(format!("the users cannot be read: {error}")),
    }
    let began = Instant::now();
    loop {
        let mut topics = read_topics(admin, selection).await?;
        let problems = read_cut(admin, &mut topics, draft).await;
        let mut partitions = topics.values().flat_map(|topic| &topic.partitions);
        let is_waiting =
            partitions.any(|(_, range)| range.as_ref().is_err_and(|it| !it.contains("AUTHORIZATION")));
        if !is_waiting || began.elapsed() > LEADER_PATIENCE {
            let unmatched = selection.unmatched(topics.keys().map(String::as_str));
            draft.problems.extend(unmatched.iter().map(|name| format!("the cluster has no topic {name}")));
            draft.problems.extend(problems);
            return Ok(Survey { topics, taken_ms: klamm_operations::time::now_ms() });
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
        ("subscriptions to metrics", |to, from| to.client_metrics = from.client_metrics),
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
    for (name, take) in parts {
        let mut like = Definitions::default();
        take(&mut like, all.clone());
        match Definitions::read_like(definitions::Cluster { admin, registry: None }, &like).await {
            Ok(mut read) => {
                draft.unread.append(&mut read.unread);
                take(&mut draft.definitions, read);
            }
            Err(error) => draft.problems.push(format!("the {name} cannot be read: {error}")),
        }
    }
}

async fn read_topics(admin: &Admin, selection: &Selection) -> Result<BTreeMap<String, Surveyed>, Error> {
    let mut topics = cluster::topics(admin).await?;
    topics.retain(|name, _| selection.has(name) && !is_own(name));
    let names: Vec<_> = topics.keys().map(|name| &**name).collect();
    let mut states = cluster::configs(admin, &names, None, state_of).await?;
    let surveyed = topics.values().map(|topic| {
        let replicas = topic.partitions.iter().map(|it| it.replicas.len()).min().unwrap_or(1) as i16;
        let state = states.remove(&*topic.name).unwrap_or(Err(ErrorCode::UNKNOWN_SERVER_ERROR));
        let unread = match &state {
            Ok(_) => Ok(0..0),
            Err(code) => Err(format!("its settings cannot be read: {code}")),
        };
        let partitions = cluster::partitions_of(topic).into_iter().map(|led| (led, unread.clone())).collect();
        let state = state.map(|state| TopicState { replicas, ..state });
        (topic.name.to_string(), Surveyed { id: topic.id.to_string(), state, partitions })
    });
    Ok(surveyed.collect())
}

fn is_own(name: &str) -> bool {
    OWN_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

fn state_of(configs: Configs) -> TopicState {
    let mut state = TopicState::default();
    for config in configs.into_iter().filter(|config| definitions::is_managed(&config.name)) {
        let settings = match config.config_source {
            TOPIC_SOURCE => &mut state.settings,
            _ if PINNED.contains(&&*config.name) => &mut state.inherited,
            _ => continue,
        };
        settings.extend(config.value.map(|value| (config.name.into_owned(), value.into_owned())));
    }
    state
}

/// Reads the groups and the ends, if it can at a moment between commits of transactions. Returns the problems.
async fn read_cut(
    admin: &Admin,
    topics: &mut BTreeMap<String, Surveyed>,
    draft: &mut Manifest,
) -> Vec<String> {
    let (began, listed) = (Instant::now(), admin.list_groups(&[], &[]).await);
    let readable = topics.values_mut().filter(|topic| topic.state.is_ok());
    let mut partitions: Vec<_> = readable.flat_map(|topic| &mut topic.partitions).collect();
    let mut before = transactions(admin).await;
    loop {
        let mut problems = match &listed {
            Ok(listed) => read_groups(admin, listed, &mut draft.groups).await,
            Err(error) => vec![format!("the groups cannot be listed: {error}")],
        };
        let ranges = cluster::ranges(admin, &partitions.iter().map(|(led, _)| led).collect::<Vec<_>>()).await;
        partitions.iter_mut().zip(ranges).for_each(|(partition, range)| partition.1 = range);
        let after = transactions(admin).await;
        let outcome = before.as_ref().and_then(|before| Ok(committing(before, after.as_ref()?)));
        if outcome.as_ref().is_ok_and(Vec::is_empty) || began.elapsed() > SETTLING_PATIENCE {
            problems
                .extend(outcome.as_ref().err().map(|it| format!("the transactions cannot be read: {it}")));
            draft.committing = cluster::abridged(outcome.unwrap_or_default());
            return problems;
        }
        if outcome.is_err() {
            cluster::pause_after(began).await;
        }
        before = after;
    }
}

/// Returns the transactional ids that may have written commit markers between the two readings.
fn committing(before: &Transactions, after: &Transactions) -> Vec<String> {
    let moving = after.iter().filter(|(id, now)| before.get(*id) != Some(now) || now.0 == "PrepareCommit");
    moving.map(|(id, _)| id.clone()).collect()
}

async fn transactions(admin: &Admin) -> Result<Transactions, Error> {
    let mut by_coordinator: BTreeMap<i32, Vec<_>> = BTreeMap::new();
    for listed in admin.list_transactions(&TransactionFilter::default()).await? {
        by_coordinator.entry(listed.coordinator).or_default().push(listed.transactional_id.into());
    }
    let mut transactions = Transactions::new();
    for (coordinator, transactional_ids) in by_coordinator {
        let request = DescribeTransactionsRequest { transactional_ids };
        for it in admin.connection(Some(coordinator)).await?.call(&request).await?.transaction_states {
            if it.error_code.is_error() && it.error_code != ErrorCode::TRANSACTIONAL_ID_NOT_FOUND {
                return Err(Error::Cluster(format!("{}: {}", it.transactional_id, it.error_code)));
            }
            let state = (it.transaction_state.into_owned(), it.producer_epoch, it.transaction_start_time_ms);
            transactions.insert(it.transactional_id.into_owned(), state);
        }
    }
    Ok(transactions)
}

/// Returns the problems. A group that fails keeps its earlier offsets.
async fn read_groups(
    admin: &Admin,
    listed: &[GroupListing],
    groups: &mut BTreeMap<String, Group>,
) -> Vec<String> {
    let (mut earlier, mut problems) = (std::mem::take(groups), Vec::new());
    let listed = stream::iter(listed.iter().filter(|group| !is_own(&group.id)));
    let mut read = listed.map(async |it| (&it.id, read_group(admin, it).await)).buffered(CONCURRENCY_MAX);
    while let Some((name, group)) = read.next().await {
        match group {
            Ok(group) => groups.extend((!group.offsets.is_empty()).then(|| (name.clone(), group))),
            Err(AdminError::Refused { refusal, .. }) if refusal.code == ErrorCode::GROUP_ID_NOT_FOUND => {}
            Err(error) => {
                groups.extend(earlier.remove_entry(name));
                problems.push(format!("the offsets of group {name} cannot be read: {error}"));
            }
        }
    }
    cluster::abridged(problems)
}

async fn read_group(admin: &Admin, listed: &GroupListing) -> Result<Group, AdminError> {
    let mut group = Group { is_share_group: listed.protocol_type == "share", ..Group::default() };
    let offsets: Vec<(TopicPartition, (i64, String))> = if group.is_share_group {
        let offsets = admin.list_share_group_offsets(&listed.id).await?.into_iter();
        offsets.filter_map(|(name, it)| Some((name, (it.start_offset?, String::new())))).collect()
    } else {
        let offsets = admin.list_group_offsets(&listed.id, None).await?.into_iter();
        offsets.map(|(name, it)| (name, (it.offset, it.metadata))).collect()
    };
    for (name, offset) in offsets.into_iter().filter(|(_, (offset, _))| *offset >= 0) {
        group.offsets.entry(name.topic.to_string()).or_default().insert(name.partition, offset);
    }
    Ok(group)
}
