//! Reads the ends of the partitions and the offsets of groups as a consistent cut.
//!
//! Positions are read before the data that they point into, so a restored group or connector skips no record. Schemas
//! are read last, so every record finds its own.
//!
//! The transactions are read before and after all that. If they are the same, none has committed in between, and each
//! is either committed in all its partitions and groups or in none. Where commits leave no such moment, Klamm's brokers
//! are asked to hold them. The check does not rely on that.
//!
//! Positions are the offsets of groups, and the topics that say how far a program has written others, as Connect's
//! offsets do. The draft is the manifest that the backup writes next.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use klamm_backlog::shares;
use klamm_client::unstable::hold_commits;
use klamm_client::{Admin, AdminError, ErrorCode, GroupListing, TransactionFilter};
use klamm_protocol::messages::DescribeTransactionsRequest;
use tokio::time::{Instant, timeout};

use super::survey::{SurveyedTopic, is_own};
use crate::format::{Group, Manifest, SCHEMAS_TOPIC};
use crate::limits::{
    CONCURRENCY_MAX, HOLD_AFTER, HOLD_MAX, SETTLING_PATIENCE, SETTLING_PATIENCE_IF_ALLOWED,
};
use crate::{ClusterError, Error, cluster};

/// The transactions by their transactional ids.
type Transactions = BTreeMap<String, Transaction>;

#[derive(PartialEq)]
struct Transaction {
    state: String,
    producer_epoch: i16,
    started_ms: i64,
}

/// An id that nobody uses, so only a right on all transactional ids covers it.
const UNUSED_TRANSACTIONAL_ID: &str = "~klamm-backup-asks-for-its-rights";

/// The order in which the ends of topics are read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Turn {
    Positions,
    /// It may hold positions under a name that does not say so.
    Compacted,
    Data,
    Schemas,
}

/// Fills in the offsets of the topics and the draft's groups, and returns the problems. The draft's `committing` is
/// empty if the cut is consistent.
pub(super) async fn read(
    admin: &Admin,
    topics: &mut BTreeMap<String, SurveyedTopic>,
    draft: &mut Manifest,
) -> Vec<String> {
    let began = Instant::now();
    let listed = admin.list_groups(/* states */ &[], /* kinds */ &[]).await;
    // A backup that accepts partly committed transactions delays no producer, and gives up sooner.
    let may_hold = !draft.allows_torn_transactions();
    let patience = if may_hold {
        SETTLING_PATIENCE
    } else {
        SETTLING_PATIENCE_IF_ALLOWED
    };

    let mut before = transactions(admin).await;
    let mut hold = None::<Hold>;
    loop {
        let mut problems = match &listed {
            Ok(listed) => read_groups(admin, listed, &mut draft.groups).await,
            Err(error) => vec![format!("the groups cannot be listed: {error}")],
        };
        read_ends(admin, topics).await;
        let after = transactions(admin).await;

        let outcome = before
            .as_ref()
            .and_then(|before| Ok(committing(before, after.as_ref()?)));
        if outcome.as_ref().is_ok_and(Vec::is_empty) || began.elapsed() > patience {
            if let Some(hold) = hold {
                hold.end(admin).await;
            }
            if let Err(error) = &outcome {
                problems.push(format!("the transactions cannot be read: {error}"));
            }
            draft.committing = cluster::abridged(outcome.unwrap_or_default());
            return problems;
        }

        // The brokers have ended an older hold by themselves.
        hold = hold.filter(|hold| hold.began.elapsed() < HOLD_MAX);
        // The next attempt follows at once and reuses this reading while commits are held, or until `HOLD_AFTER`.
        // Otherwise it begins a hold or pauses first, and needs a new reading.
        before = if hold.is_some() || outcome.is_ok() && began.elapsed() < HOLD_AFTER {
            after
        } else {
            if may_hold && outcome.is_ok() {
                hold = Hold::begin(admin).await;
            }
            if hold.is_none() {
                cluster::pause_after(began).await;
            }
            transactions(admin).await
        };
    }
}

async fn read_ends(admin: &Admin, topics: &mut BTreeMap<String, SurveyedTopic>) {
    let mut turns: BTreeMap<Turn, Vec<_>> = BTreeMap::new();
    for (name, topic) in topics {
        let turn = match &topic.state {
            Err(_) => continue,
            Ok(_) if name == SCHEMAS_TOPIC => Turn::Schemas,
            Ok(state) if state.holds_positions(name) => Turn::Positions,
            Ok(state) if state.is_compacted() => Turn::Compacted,
            Ok(_) => Turn::Data,
        };
        turns.entry(turn).or_default().extend(&mut topic.partitions);
    }

    for partitions in turns.into_values() {
        let ranges = cluster::ranges(
            admin,
            &partitions.iter().map(|(led, _)| led).collect::<Vec<_>>(),
        )
        .await;
        for ((_, offsets), range) in partitions.into_iter().zip(ranges) {
            *offsets = range;
        }
    }
}

/// Brokers that hold their commits. They resume by themselves after [`HOLD_MAX`].
struct Hold {
    brokers: Vec<i32>,
    began: Instant,
}

impl Hold {
    /// `None` unless all brokers agree: a hold on only some would delay their producers for
    /// nothing.
    async fn begin(admin: &Admin) -> Option<Self> {
        let all: Vec<_> = admin
            .describe_cluster(/* include_fenced */ false)
            .await
            .ok()?
            .brokers
            .iter()
            .map(|node| node.broker.id)
            .collect();

        let began = Instant::now();
        let hold = Self {
            brokers: ask(admin, &all, HOLD_MAX.as_millis() as i32).await,
            began,
        };
        if hold.brokers == all {
            return Some(hold);
        }
        hold.end(admin).await;
        None
    }

    async fn end(self, admin: &Admin) {
        ask(admin, &self.brokers, 0).await;
    }
}

/// Asks brokers to hold their commits for this time, and returns those that have agreed.
async fn ask(admin: &Admin, brokers: &[i32], duration_ms: i32) -> Vec<i32> {
    let ask_one = async |broker: i32| {
        hold_commits(&admin.connection(Some(broker)).await.ok()?, duration_ms)
            .await
            .ok()
    };
    let answers = join_all(
        brokers
            .iter()
            .map(|broker| timeout(HOLD_MAX, ask_one(*broker))),
    )
    .await;
    let agreed = brokers
        .iter()
        .zip(answers)
        .filter(|(_, answer)| matches!(answer, Ok(Some(ErrorCode::NONE))));
    agreed.map(|(broker, _)| *broker).collect()
}

/// Whether this user may describe every transactional id. A list leaves the others out without an error.
pub(super) async fn sees_all_transactions(admin: &Admin) -> Result<bool, Error> {
    let request = DescribeTransactionsRequest {
        transactional_ids: vec![UNUSED_TRANSACTIONAL_ID.into()],
    };
    let states = admin
        .connection(None)
        .await?
        .call(&request)
        .await?
        .transaction_states;
    Ok(states
        .iter()
        .all(|state| state.error_code != ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED))
}

/// Returns the transactional ids that may have written commit markers between the two readings.
fn committing(before: &Transactions, after: &Transactions) -> Vec<String> {
    let moving = after
        .iter()
        .filter(|(id, now)| before.get(*id) != Some(now) || now.state == "PrepareCommit");
    moving.map(|(id, _)| id.clone()).collect()
}

/// Returns the state of every transactional id. The list lacks the epoch and the start time, which tell one
/// transaction from the next, so each id is described too.
async fn transactions(admin: &Admin) -> Result<Transactions, Error> {
    let mut by_coordinator: BTreeMap<i32, Vec<_>> = BTreeMap::new();
    for listed in admin
        .list_transactions(&TransactionFilter::default())
        .await?
    {
        by_coordinator
            .entry(listed.coordinator)
            .or_default()
            .push(listed.transactional_id.into());
    }

    let mut transactions = Transactions::new();
    for (coordinator, transactional_ids) in by_coordinator {
        let request = DescribeTransactionsRequest { transactional_ids };
        let connection = admin.connection(Some(coordinator)).await?;
        for described in connection.call(&request).await?.transaction_states {
            let code = described.error_code;
            // An id may have expired since it was listed.
            if code.is_error() && code != ErrorCode::TRANSACTIONAL_ID_NOT_FOUND {
                let error = ClusterError::from(code);
                return Err(error
                    .after(format!("{}: ", described.transactional_id))
                    .into());
            }

            let transaction = Transaction {
                state: described.transaction_state.into_owned(),
                producer_epoch: described.producer_epoch,
                started_ms: described.transaction_start_time_ms,
            };
            transactions.insert(described.transactional_id.into_owned(), transaction);
        }
    }
    Ok(transactions)
}

/// Reads the offsets of the groups, and returns the problems. A group that fails keeps its earlier
/// offsets.
async fn read_groups(
    admin: &Admin,
    listed: &[GroupListing],
    groups: &mut BTreeMap<String, Group>,
) -> Vec<String> {
    let mut earlier = std::mem::take(groups);
    let mut problems = Vec::new();
    let listed = stream::iter(listed.iter().filter(|group| !is_own(&group.id)));
    let mut read = listed
        .map(async |listing| (&listing.id, read_group(admin, listing).await))
        .buffered(CONCURRENCY_MAX);

    while let Some((name, group)) = read.next().await {
        match group {
            Ok(group) if group.offsets.is_empty() => {}
            Ok(group) => {
                groups.insert(name.clone(), group);
            }
            Err(klamm_backlog::Error::Admin(AdminError::Refused { refusal, .. }))
                if refusal.code == ErrorCode::GROUP_ID_NOT_FOUND => {}
            Err(error) => {
                groups.extend(earlier.remove_entry(name));
                problems.push(format!(
                    "the offsets of group {name} cannot be read: {error}"
                ));
            }
        }
    }
    cluster::abridged(problems)
}

async fn read_group(admin: &Admin, listed: &GroupListing) -> Result<Group, klamm_backlog::Error> {
    if listed.protocol_type == shares::PROTOCOL_TYPE {
        return Ok(Group::of_share_group(
            &shares::read(admin, &listed.id).await?,
        ));
    }

    let mut group = Group::default();
    let committed = admin.list_group_offsets(&listed.id, None).await?;
    for (name, committed) in committed {
        if committed.offset >= 0 {
            let offsets = group.offsets.entry(name.topic.to_string()).or_default();
            offsets.insert(name.partition, (committed.offset, committed.metadata));
        }
    }
    Ok(group)
}
