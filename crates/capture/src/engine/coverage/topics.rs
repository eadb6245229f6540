//! Finds the gaps that arise on Kafka's side: a topic is deleted, or the offsets are reset while the topics stay.
//!
//! Either way the copies may keep rows that no later event deletes, and no snapshot knows all of their keys.

use twox_hash::XxHash3_64;

use super::{ALL_TABLES, Coverage};
use crate::limits::KEYED_TABLES_MAX;

impl Coverage {
    /// Notes that the task begins without a position in the log. That is a gap if the connector has written before.
    pub(crate) fn note_beginning(&self) {
        let is_noted = self.state().gaps.iter().any(|gap| gap.table == ALL_TABLES);
        let has_written = self
            .topics
            .earlier()
            .iter()
            .any(|topic| self.table_of(topic).is_some());
        let is_restarted = self
            .copy
            .as_ref()
            .is_some_and(|copy| copy.release.is_some());
        if !is_noted && (has_written || is_restarted) {
            let reason = "the offsets were reset, so the rows that were deleted before the new beginning may have no \
                          events";
            self.open_gap_now(ALL_TABLES, reason);
        }
    }

    /// Compares the ids that the worker has found with the stored ones.
    pub(super) fn check_topics(&self) {
        let Some(found) = self.topics.take_ids() else {
            return;
        };
        for (topic, id) in &found.topics {
            let Some(table) = self.table_of(topic) else {
                continue;
            };

            let name_hash = XxHash3_64::oneshot(format!("{} {topic}", found.cluster_id).as_bytes());
            let id_hash = id
                .as_ref()
                .map(|id| XxHash3_64::oneshot(id.as_bytes()) as u32);
            if let Some(earlier) = self.replace_topic_id(name_hash, id_hash) {
                let reason = format!(
                    "its topic {topic} was deleted, so the table's earlier records are gone, and a snapshot cannot \
                     send delete events for rows that no longer exist in the table"
                );
                self.open_lasting_gap(table, &format!("topic {earlier}"), &reason);
                if let Some(gap) = self
                    .state()
                    .gaps
                    .last_mut()
                    .filter(|gap| gap.table == table && gap.is_lasting)
                {
                    gap.is_of_topic = self.is_copy();
                }
            }
        }
    }

    /// Stores a topic's id, and returns the earlier id if it differs.
    fn replace_topic_id(&self, name_hash: u64, id_hash: Option<u32>) -> Option<u32> {
        let state = &mut *self.state();
        let earlier = state.topic_ids.get(&name_hash).copied();
        if earlier == id_hash || (earlier.is_none() && state.topic_ids.len() >= KEYED_TABLES_MAX) {
            return None;
        }

        state.is_unstored = true;
        match id_hash {
            Some(id_hash) => state.topic_ids.insert(name_hash, id_hash),
            None => state.topic_ids.remove(&name_hash),
        }
    }

    /// Returns what follows the prefix and its delimiter. `None` for other topics, such as that of heartbeats.
    fn table_of<'t>(&self, topic: &'t str) -> Option<&'t str> {
        topic
            .strip_prefix(&self.prefix)?
            .strip_prefix(['.', '_', '-'])
    }
}

#[cfg(test)]
mod tests {
    use klamm_connect_api::unstable::TopicIds;

    use super::super::tests::start;

    #[tokio::test]
    async fn a_topic_with_another_id_is_a_gap_unless_it_is_in_another_cluster() {
        let (mut stored, mut counts) = (None, Vec::new());
        for (cluster, id) in [
            ("a", Some("1")),
            ("b", Some("2")),
            ("b", Some("3")),
            ("b", None),
            ("b", Some("4")),
        ] {
            let (coverage, context) = start(&[], stored.clone()).await;
            let topics = [format!("{}.d.t", coverage.prefix), "heartbeats".to_owned()];
            let topics = topics.map(|topic| (topic, id.map(str::to_owned))).into();
            context.written_topics().set_ids(TopicIds {
                cluster_id: cluster.to_owned(),
                topics,
            });
            stored = coverage.take_record().or(stored);
            counts.extend(context.gauges().gaps());
        }
        assert_eq!(counts, [0, 0, 1, 2, 2]);
    }
}
