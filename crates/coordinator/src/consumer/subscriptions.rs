//! Counts of a group's subscriptions. Joins and leaves update them, so that no step walks over all members.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::member::{Member, Subscription};
use crate::assignor::ConsumerAssignor;
use crate::settings::ConsumerGroupSettings;

/// How often a topic is subscribed to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct SubscriberCounts {
    /// Members that name it.
    by_name: usize,
    /// Resolved regular expressions that match it.
    by_regex: usize,
}

/// The counts over all members of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Subscriptions {
    members: usize,
    topics: BTreeMap<Arc<str>, SubscriberCounts>,
    /// By regular expression: members that subscribe to it.
    regexes: BTreeMap<Arc<str>, usize>,
    /// By assignor: members that would like it.
    assignors: BTreeMap<Box<str>, usize>,
    classic_members: usize,
    /// By assignor: members of the classic protocol that offer it.
    classic_protocols: BTreeMap<Box<str>, usize>,
}

impl Subscriptions {
    pub(super) fn topic_count(&self) -> usize {
        self.topics.len()
    }

    pub(super) fn add(&mut self, subscription: &Subscription) {
        self.members += 1;
        for topic in subscription.topics.iter() {
            self.topics.entry(Arc::clone(topic)).or_default().by_name += 1;
        }
        if subscription.has_regex() {
            *self
                .regexes
                .entry(Arc::clone(&subscription.regex))
                .or_default() += 1;
        }
        if let Some(assignor) = &subscription.assignor {
            *self.assignors.entry(assignor.clone()).or_default() += 1;
        }
        if let Some(classic) = &subscription.classic {
            self.classic_members += 1;
            for (name, _) in &classic.protocols {
                *self.classic_protocols.entry(name.clone()).or_default() += 1;
            }
        }
    }

    pub(super) fn remove(&mut self, subscription: &Subscription) {
        self.members -= 1;
        for topic in subscription.topics.iter() {
            self.change_topic(topic, |wanted| wanted.by_name -= 1);
        }
        if subscription.has_regex() {
            decrement(&mut self.regexes, &*subscription.regex);
        }
        if let Some(assignor) = &subscription.assignor {
            decrement(&mut self.assignors, &**assignor);
        }
        if let Some(classic) = &subscription.classic {
            self.classic_members -= 1;
            for (name, _) in &classic.protocols {
                decrement(&mut self.classic_protocols, &**name);
            }
        }
    }

    /// A regular expression was resolved to `topics`.
    pub(super) fn add_resolved<'t>(&mut self, topics: impl IntoIterator<Item = &'t Arc<str>>) {
        for topic in topics {
            self.topics.entry(Arc::clone(topic)).or_default().by_regex += 1;
        }
    }

    /// Stops counting the topics that a regular expression was resolved to.
    pub(super) fn remove_resolved<'t>(&mut self, topics: impl IntoIterator<Item = &'t Arc<str>>) {
        for topic in topics {
            self.change_topic(topic, |wanted| wanted.by_regex -= 1);
        }
    }

    fn change_topic(&mut self, topic: &str, change: impl FnOnce(&mut SubscriberCounts)) {
        if let Some(wanted) = self.topics.get_mut(topic) {
            change(wanted);
            if *wanted == SubscriberCounts::default() {
                self.topics.remove(topic);
            }
        }
    }

    /// All topics that somebody wants, in order.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &str> {
        self.topics.keys().map(|topic| &**topic)
    }

    pub(crate) fn is_subscribed(&self, topic: &str) -> bool {
        self.topics.contains_key(topic)
    }

    /// The regular expressions that somebody subscribes to.
    pub(crate) fn regexes(&self) -> impl Iterator<Item = &Arc<str>> {
        self.regexes.keys()
    }

    /// How many members subscribe to a regular expression.
    pub(crate) fn regex_count(&self, regex: &str) -> usize {
        self.regexes.get(regex).copied().unwrap_or(0)
    }

    /// Whether all members want the same: the same names, or the same regular expression and no names.
    pub(crate) fn is_uniform(&self) -> bool {
        match self.regexes.values().next() {
            None => self
                .topics
                .values()
                .all(|wanted| wanted.by_name == self.members),
            Some(&count) => {
                let alone = SubscriberCounts {
                    by_name: 0,
                    by_regex: 1,
                };
                count == self.members && self.topics.values().all(|wanted| *wanted == alone)
            }
        }
    }

    /// Returns the configured assignor that most members want; among equals the first in the settings.
    pub(crate) fn preferred_assignor(&self, settings: &ConsumerGroupSettings) -> ConsumerAssignor {
        let votes = |assignor: &ConsumerAssignor| self.assignors.get(assignor.name()).copied();
        let configured = settings.assignors.iter().copied();
        configured
            .min_by_key(|assignor| Reverse(votes(assignor)))
            .unwrap_or(ConsumerAssignor::Uniform)
    }

    /// How many members use the classic protocol.
    pub(crate) fn classic_members(&self) -> usize {
        self.classic_members
    }

    /// Whether all members of the classic protocol offer this assignor.
    pub(crate) fn is_offered_by_classic_members(&self, protocol: &str) -> bool {
        self.classic_protocols.get(protocol).copied().unwrap_or(0) == self.classic_members
    }

    /// Counts from scratch, to check the running counts.
    pub(super) fn count<'m>(
        members: impl Iterator<Item = &'m Member>,
        resolved: impl Iterator<Item = &'m Arc<str>>,
    ) -> Self {
        let mut subscriptions = Self::default();
        for member in members {
            subscriptions.add(&member.subscription);
        }
        subscriptions.add_resolved(resolved);
        subscriptions
    }
}

fn decrement<K: Ord + std::borrow::Borrow<Q>, Q: Ord + ?Sized>(
    counts: &mut BTreeMap<K, usize>,
    key: &Q,
) {
    if let Some(count) = counts.get_mut(key) {
        *count -= 1;
        if *count == 0 {
            counts.remove(key);
        }
    }
}
