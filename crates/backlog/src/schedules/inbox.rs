//! The names of an inbox's topics, and how inboxes are distinguished from other topics.

use std::collections::BTreeSet;

use klamm_client::schedule::{CANCEL, DELAY_MS, DELIVER_AT, INBOX_SUFFIX, inbox_of};
use klamm_client::{Admin, Headers, Topic};

use super::format::{IDS, PENDING, TOTALS};
use crate::topics::Reader;
use crate::{Error, Operation};

/// How many offsets at each end of a partition are searched for a scheduling header.
const SAMPLE_OFFSETS: i64 = 16;

/// The topic that takes records for later delivery. The names of the scheduler's group, of its transactional
/// ids and of its other topics all begin with this topic's name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Inbox(String);

impl Inbox {
    /// Returns the inbox with this name.
    pub fn named(name: impl Into<String>) -> Self {
        Self(name.into())
    }

    /// Returns the usual inbox of a topic.
    pub fn of_target(target: &str) -> Self {
        Self(inbox_of(target))
    }

    /// Returns the topic's name, which is also that of the scheduler's group.
    pub fn name(&self) -> &str {
        &self.0
    }

    /// Returns the topic whose usual inbox this is; `None` if it has another name.
    pub fn usual_target(&self) -> Option<&str> {
        self.0
            .strip_suffix(INBOX_SUFFIX)
            .filter(|target| !target.is_empty())
    }

    /// Returns the name of the topic for records that cannot be delivered.
    pub fn dead_letters(&self) -> String {
        format!("{}.dlq", self.0)
    }

    /// Returns the names of the topics that hold the scheduler's state.
    pub fn changelogs(&self) -> [String; 3] {
        [PENDING, IDS, TOTALS].map(|store| self.changelog(store))
    }

    pub(super) fn changelog(&self, store: &str) -> String {
        format!("{}-{store}-changelog", self.0)
    }
}

/// Returns the inboxes of a cluster, in the order of their names.
///
/// A name such as `meeting.scheduled` may be that of an ordinary topic of events. So a topic is an inbox only if
/// it has the scheduler's topics beside it, or has that suffix and records with the scheduler's headers.
pub fn list(admin: &Admin) -> Operation<'_, Vec<Inbox>> {
    Box::pin(async move {
        let topics = admin.list_topics(/* include_internal */ false).await?;
        let names: BTreeSet<&str> = topics.iter().map(|topic| &*topic.name).collect();
        let mut inboxes = Vec::new();
        for topic in &topics {
            let inbox = Inbox::named(&*topic.name);
            // These changelogs hold the scheduler's pending records and its counters.
            let is_prepared = [PENDING, TOTALS]
                .iter()
                .all(|store| names.contains(&*inbox.changelog(store)));
            // A topic that this user may not read is not known to be an inbox.
            if is_prepared
                || (inbox.usual_target().is_some()
                    && has_scheduled_records(admin, topic).await.unwrap_or(false))
            {
                inboxes.push(inbox);
            }
        }

        // Records stay pending when their inbox is deleted, and must not vanish from sight.
        let pending_suffix = Inbox::named("").changelog(PENDING);
        let orphans = names
            .iter()
            .filter_map(|name| name.strip_suffix(&pending_suffix))
            .map(Inbox::named);
        // Any stream application may have a changelog with that suffix, so the dead-letter topic must be there too.
        inboxes.extend(orphans.filter(|inbox| {
            !names.contains(inbox.name()) && names.contains(&*inbox.dead_letters())
        }));
        inboxes.sort();
        Ok(inboxes)
    })
}

/// Returns whether one of the first or last records of a partition has a header for the scheduler.
pub(super) async fn has_scheduled_records(admin: &Admin, topic: &Topic) -> Result<bool, Error> {
    let mut is_found = false;
    for reader in Reader::of_topic(admin, topic).await? {
        let start = reader.start_offset;
        let end = reader.end_offset;
        for offsets in [
            start..end.min(start + SAMPLE_OFFSETS),
            start.max(end - SAMPLE_OFFSETS)..end,
        ] {
            reader
                .read(offsets, usize::MAX, &mut |record| {
                    is_found |= [DELIVER_AT, DELAY_MS, CANCEL]
                        .iter()
                        .any(|name| Headers::last(&record.headers, name).is_some());
                })
                .await?;
            if is_found {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
