//! Finds the target of a scheduler's inbox that has a name of its own, so that the target's masks reach it.
//!
//! Only the scheduler's totals name that target. An inbox whose totals the visitor cannot read, or that no
//! scheduler has read yet, could hold the records of any topic.
//!
//! An inbox is a topic of records that a scheduler delivers to a target topic later. Its usual name is the target's
//! with a suffix. The scheduler keeps its state in three changelogs: pending records, ids and totals.

use std::collections::BTreeSet;

use klamm_backlog::schedules::{self, Inbox};
use klamm_client::schedule::{CANCEL, DELAY_MS, DELIVER_AT};
use klamm_client::{AclOperation, Record};

use crate::connect::Feeds;
use crate::problem::Result;
use crate::visit::Visit;

/// If `topic` is such an inbox, or holds its dead letters or state, maps it and the inbox to the targets whose masks
/// apply to them. A target of `None` stands for any topic.
pub(super) async fn sources(visit: &Visit, topic: &str) -> Result<Feeds> {
    // Asking for topics by name would log a refusal for each one that the visitor may not see.
    let topics = visit.cluster.topics().await?;
    let is_listed = |name: &str| topics.iter().any(|listed| *listed.name == *name);

    let mut feeds = Feeds::new();
    for inbox in candidates(topic) {
        let [pending, ids, totals] = inbox.changelogs();
        let has_state = is_listed(&pending) && is_listed(&totals);
        // Every name is a candidate, so only visible changelogs prove an inbox. A topic that is named like the
        // changelog of pending records or of ids is examined even without that proof.
        if !has_state && topic != pending && topic != ids {
            continue;
        }

        let rights = visit
            .cluster
            .admin
            .authorized_operations_on_names(std::slice::from_ref(&totals))
            .await?
            .concat();
        let targets = if has_state && rights.contains(&AclOperation::Read) {
            targets(visit, &inbox).await
        } else if !has_state && rights.contains(&AclOperation::Describe) && !is_listed(&totals) {
            // The visitor would see the totals if there were any, so this is some other program's changelog.
            continue;
        } else {
            [None].into()
        };

        for name in [topic, inbox.name()] {
            feeds
                .entry(name.to_owned())
                .or_default()
                .extend(targets.iter().cloned());
        }
    }
    Ok(feeds)
}

/// Returns whether a record has a header for a scheduler. Delivered records have none.
pub(super) fn is_for_scheduler(record: &Record<'_>) -> bool {
    let names = [DELIVER_AT, DELAY_MS, CANCEL].map(str::as_bytes);
    let mut headers = record.headers;
    headers.any(|header| names.contains(&header.key))
}

/// Returns the inboxes without a usual name to which a topic would belong by its name.
fn candidates(topic: &str) -> Vec<Inbox> {
    let nameless = Inbox::named("");
    let suffixes = [String::new(), nameless.dead_letters()]
        .into_iter()
        .chain(nameless.changelogs());
    let inboxes = suffixes.filter_map(|suffix| topic.strip_suffix(&suffix).map(Inbox::named));
    inboxes
        .filter(|inbox| inbox.usual_target().is_none())
        .collect()
}

/// `None` stands for any topic.
async fn targets(visit: &Visit, inbox: &Inbox) -> BTreeSet<Option<String>> {
    let totals = schedules::totals(&visit.cluster.admin, inbox)
        .await
        .unwrap_or_default();
    if totals.is_empty() {
        [None].into()
    } else {
        totals
            .into_values()
            .map(|of_partition| Some(of_partition.target))
            .collect()
    }
}
