//! Subscriptions by regular expression. The matching topics are resolved periodically, and stored
//! in the log.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::draft::{Draft, GroupContext};
use super::error::Refusal;
use super::record;
use super::state::ResolvedRegex;
use crate::bounds::{REGEX_MATCH_WORK, REGEX_REFRESH_MIN_INTERVAL_MS};
use crate::cluster::ClusterView;
use crate::re2::TopicPattern;

/// All regular expressions of a group with the topics they stand for, not in the log yet.
#[derive(Debug, PartialEq)]
pub(crate) struct RegexRefresh {
    pub(crate) group_id: Arc<str>,
    resolved: BTreeMap<Arc<str>, ResolvedRegex>,
}

/// The change to a member's regular expression.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct RegexChange {
    pub(super) has_changed: bool,
    /// Whether the topics are known already, so that the group can be assigned again.
    pub(super) is_resolved: bool,
    /// Whether no other member subscribes to it.
    is_new: bool,
}

impl Draft<'_> {
    /// Follows a member's change from one regular expression to another. The member's own record is written
    /// already.
    pub(super) fn change_regex(&mut self, old: &str, new: &str) -> Result<RegexChange, Refusal> {
        if old == new {
            return Ok(RegexChange::default());
        }
        if !old.is_empty() && self.state.subscriptions.regex_count(old) == 0 {
            self.write(record::regex_tombstone(self.group_id, old));
        }

        let is_new = !new.is_empty() && self.state.subscriptions.regex_count(new) == 1;
        if is_new {
            TopicPattern::new(new)?;
        }
        let is_resolved = new.is_empty() || self.state.regexes.contains_key(new);
        Ok(RegexChange {
            has_changed: true,
            is_resolved,
            is_new,
        })
    }

    /// Looks up the topics of all regular expressions, if it is time to. `may_see` says which topics the
    /// member may know of.
    pub(super) fn refresh_regexes(
        &self,
        surroundings: &GroupContext<'_>,
        change: RegexChange,
        may_see: &dyn Fn(&str) -> bool,
    ) -> Option<RegexRefresh> {
        let is_subscribed = self.state.subscriptions.regexes().next().is_some();
        let is_due = is_subscribed
            && !self.is_regex_lookup_large(surroundings)
            && self.are_regexes_stale(surroundings, change.is_new);
        is_due
            .then(|| self.resolve_regexes(surroundings.cluster, surroundings.now.wall_ms, may_see))
    }

    /// Whether a heartbeat leaves the lookup to a job. False for a group without expressions.
    pub(crate) fn is_regex_lookup_large(&self, surroundings: &GroupContext<'_>) -> bool {
        let regex_count = self.state.subscriptions.regexes().count();
        let work = regex_count * surroundings.cluster.topic_count() * REGEX_MATCH_WORK;
        work > surroundings.settings.inline_work_max
    }

    pub(crate) fn resolve_regexes(
        &self,
        cluster: &ClusterView,
        resolved_ms: i64,
        may_see: &dyn Fn(&str) -> bool,
    ) -> RegexRefresh {
        let resolved = self.state.subscriptions.regexes().map(|regex| {
            let topics = resolve(regex, cluster, resolved_ms, may_see);
            (Arc::clone(regex), topics)
        });
        RegexRefresh {
            group_id: self.group_id.into(),
            resolved: resolved.collect(),
        }
    }

    pub(crate) fn are_regexes_stale(&self, surroundings: &GroupContext<'_>, is_new: bool) -> bool {
        // All expressions are resolved together, so any one tells when that was.
        let Some(last) = self.state.regexes.values().next() else {
            return true;
        };

        // A time in the future comes from a clock that was ahead, and proves nothing.
        let age_ms = surroundings.now.wall_ms.saturating_sub(last.resolved_ms);
        let is_due = age_ms > REGEX_REFRESH_MIN_INTERVAL_MS;
        age_ms < 0
            || is_due
                && (is_new
                    || self.state.subscriptions.regexes().count() != self.state.regexes.len()
                    || last.metadata_offset < surroundings.cluster.new_topics_offset()
                    || age_ms > surroundings.settings.consumer.regex_refresh_interval_ms)
    }

    /// Writes what was looked up. The group begins a new epoch if that changes its topics.
    pub(crate) fn adopt_regexes(
        mut self,
        cluster: &mut ClusterView,
        refresh: RegexRefresh,
    ) -> Vec<crate::record::CoordinatorRecord<'static>> {
        let mut has_other_topics = false;
        for (regex, resolved) in &refresh.resolved {
            if self.state.subscriptions.regex_count(regex) == 0 {
                continue;
            }
            // A new expression counts even if it matches nothing. Its member has released other topics,
            // and its heartbeat has left the new epoch to this step.
            let old = self.state.regexes.get(regex);
            has_other_topics |= old.is_none_or(|old| old.topics != resolved.topics);
            self.write(record::regex(self.group_id, regex, resolved));
        }

        if !self.records.is_empty() {
            self.advance_epoch(cluster, has_other_topics);
        }
        self.records
    }
}

fn resolve(
    regex: &str,
    cluster: &ClusterView,
    resolved_ms: i64,
    may_see: &dyn Fn(&str) -> bool,
) -> ResolvedRegex {
    let topics = match TopicPattern::new(regex) {
        Ok(pattern) => {
            let names = cluster.topic_names();
            names
                .filter(|name| pattern.matches(name) && may_see(name))
                .cloned()
                .collect()
        }
        // It was checked before it was accepted, but perhaps by other software.
        Err(_) => Default::default(),
    };

    ResolvedRegex {
        topics,
        metadata_offset: cluster.offset(),
        resolved_ms,
    }
}
