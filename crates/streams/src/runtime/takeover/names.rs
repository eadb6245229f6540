//! Finds the earlier names of stores and repartition topics that the application has not named.
//!
//! A generated name has the number of its operator, so a filter in front of it renames it. Such names
//! keep their order though. If a version has as many of a kind as its predecessor, they are probably the
//! same ones. A store takes its earlier rows only if its description leaves no [`doubt`] about that.
//!
//! A store's description is committed with the offsets. It has the kind of its rows, and its input and output topics.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::Subtopology;

use super::{EarlierState, describe};
use crate::config::StreamsConfig;
use crate::task::{NameHash, StoreDescription};
use crate::topology::{RecordFlow, StoreEntry, Topology};

/// The digits of a generated name's number.
const DIGITS: usize = 10;
const CHANGELOG: &str = "-changelog";

/// Returns the earlier name of each store and repartition topic whose number has shifted.
/// `known` is the topology that the group has. `earlier` has the cluster's topics and the committed descriptions.
pub(super) fn former(
    topology: &Topology,
    config: &StreamsConfig,
    known: &[Subtopology],
    earlier: &EarlierState,
) -> BTreeMap<String, String> {
    let changelogs = topology.logged_stores();
    let changelogs = changelogs.map(|store| format!("{}{CHANGELOG}", store.spec.name()));
    let own = BTreeSet::from_iter(changelogs.chain(topology.internal_topics.keys().cloned()));

    let of_group = known
        .iter()
        .flat_map(|part| part.changelogs.iter().chain(&part.repartition_sources));
    let mut topics = Vec::from_iter(of_group.map(|topic| &topic.name));
    if known.is_empty() {
        // After a reset of its topology the group knows no names, but their topics are still there.
        topics.extend(earlier.topics.keys());
    }

    // The cluster's topics include changelogs that an earlier reset has abandoned, which would spoil the counts.
    // No commit describes their stores. That tells them apart only if there are descriptions at all.
    let is_abandoned = |topic: &str| {
        let descriptions = &earlier.descriptions;
        let store = topic.strip_suffix(CHANGELOG).map(NameHash::of);
        known.is_empty()
            && !descriptions.is_empty()
            && store.is_some_and(|store| !descriptions.contains_key(&store))
    };
    let prefix = format!("{}-", config.application_id);
    let former_topics = topics
        .iter()
        .filter_map(|topic| topic.strip_prefix(&prefix));
    let former_topics = former_topics.filter(|topic| !is_abandoned(topic));

    let mut names = BTreeMap::new();
    for (now, before) in pair_up(own.iter().map(String::as_str), former_topics) {
        tracing::info!(
            "a topology change has renumbered the generated name to {now}; continuing to use topic {prefix}{before}"
        );
        let store = |topic: &str| topic.strip_suffix(CHANGELOG).unwrap_or(topic).to_owned();
        names.insert(store(now), store(before));
    }
    names
}

/// Returns why a store whose name has shifted may be another one than that whose rows it would get.
/// One store may have been removed and another added, which leaves their count as it was.
pub(super) fn doubt(
    topology: &Topology,
    flow: &RecordFlow,
    store: &StoreEntry,
    before: Option<&StoreDescription>,
) -> Option<String> {
    let name = store.spec.name();
    let former = topology.stored_name(name);
    // The name of a table's store has its topic in it, so it cannot be taken for another.
    if former == name || topology.table_of(store).is_some() {
        return None;
    }

    let now = describe(topology, flow, store);
    // The first node that uses a store is the one that writes it.
    let writer = |store: &StoreEntry| topology.users_of(store).first().copied();
    let may_be_confused = |other: &StoreEntry| {
        if other.spec.name() == name || generated_kind(other.spec.name()) != generated_kind(name) {
            return false;
        }
        // Stores that feed each other cannot change places. Without descriptions, all others can.
        let are_chained = writer(store)
            .zip(writer(other))
            .is_some_and(|(own, other)| flow.leads(own, other) || flow.leads(other, own));
        !are_chained && (before.is_none() || is_alike(&now, &describe(topology, flow, other)))
    };

    let is_certain = before.is_none_or(|before| is_alike(before, &now))
        && !topology.logged_stores().any(may_be_confused);
    (!is_certain).then(|| {
        format!(
            "the topology change has renumbered this unnamed store, and it may or may not be the store that was called \
             {former}. If it is, give it the explicit name {former}"
        )
    })
}

/// Returns why a store that has kept its generated name has taken another's place. Two stores on
/// one input differ only in their outputs. A store whose output is new, and was no other's, is the same.
pub(super) fn swap(
    topology: &Topology,
    store: &StoreEntry,
    now: &StoreDescription,
    earlier: &EarlierState,
) -> Option<String> {
    let own = earlier.description(topology, store)?;
    if is_alike(own, now) {
        return None;
    }

    let had_these_topics = |other: &&StoreEntry| {
        let before = earlier.description(topology, other);
        before.is_some_and(|before| !before.sinks.is_empty() && is_alike(before, now))
    };
    let other = topology.logged_stores().find(had_these_topics)?;
    Some(format!(
        "this store now feeds the output topics that the store {} used to feed, so the two have swapped names; \
         explicitly give the affected stores their previous names",
        topology.stored_name(other.spec.name())
    ))
}

fn is_alike(left: &StoreDescription, right: &StoreDescription) -> bool {
    let overlap = |left: &[NameHash], right: &[NameHash]| {
        left.is_empty() || right.is_empty() || left.iter().any(|topic| right.contains(topic))
    };
    left.holds == right.holds
        && overlap(&left.source, &right.source)
        && overlap(&left.sinks, &right.sinks)
}

/// Pairs the generated names that differ, for each kind of which both versions have as many.
fn pair_up<'n>(
    now: impl Iterator<Item = &'n str>,
    before: impl Iterator<Item = &'n str>,
) -> Vec<(&'n str, &'n str)> {
    let before = by_kind(before);
    let mut pairs = Vec::new();
    for (kind, names) in by_kind(now) {
        if let Some(former) = before
            .get(&kind)
            .filter(|former| former.len() == names.len())
        {
            let zipped = names.into_iter().zip(former.iter().copied());
            pairs.extend(zipped.filter(|(name, former)| name != former));
        }
    }
    pairs
}

/// Returns the generated names of each kind, in the order of their numbers.
fn by_kind<'n>(names: impl Iterator<Item = &'n str>) -> BTreeMap<Vec<&'n str>, Vec<&'n str>> {
    let mut kinds = BTreeMap::<_, Vec<_>>::new();
    for name in names {
        if let Some(kind) = generated_kind(name) {
            kinds.entry(kind).or_default().push(name);
        }
    }
    for names in kinds.values_mut() {
        names.sort_by_key(|name| name.split('-').find(is_number));
    }
    kinds
}

/// Returns the words of a generated name without its number; `None` for a chosen name. A chosen one may
/// have such a number too, but not behind one of the DSL's own words.
pub(super) fn generated_kind(name: &str) -> Option<Vec<&str>> {
    let (numbers, words): (Vec<_>, Vec<_>) = name.split('-').partition(is_number);
    let is_of_dsl = ["KSTREAM-", "KTABLE-", "STATE-STORE-"]
        .iter()
        .any(|word| name.contains(word));
    if !is_of_dsl || numbers.is_empty() {
        return None;
    }

    // The repartition topic of a join is named after whatever operator stands before it.
    let is_before_join = name.ends_with("-repartition") && !name.contains("STATE-STORE-");
    let is_own = matches!(words[0], "KSTREAM" | "KTABLE");
    Some(if is_before_join && is_own {
        vec!["repartition"]
    } else {
        words
    })
}

fn is_number(word: &&str) -> bool {
    word.len() == DIGITS && word.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_generated_names_of_an_unchanged_count_are_paired_in_their_order() {
        let now = [
            "KSTREAM-AGGREGATE-STATE-STORE-0000000003",
            "KSTREAM-AGGREGATE-STATE-STORE-0000000011",
            "KSTREAM-REDUCE-STATE-STORE-0000000005",
            "KSTREAM-REDUCE-STATE-STORE-0000000007",
            "names-STATE-STORE-0000000000",
            "counts-1700000002",
            "KSTREAM-FILTER-0000000008-repartition",
        ];
        let before = [
            "KSTREAM-AGGREGATE-STATE-STORE-0000000009",
            "KSTREAM-AGGREGATE-STATE-STORE-0000000002",
            "KSTREAM-REDUCE-STATE-STORE-0000000004",
            "names-STATE-STORE-0000000000",
            "counts-1700000001",
            "KSTREAM-KEY-SELECT-0000000007-repartition",
        ];
        assert_eq!(
            pair_up(now.into_iter(), before.into_iter()),
            [
                (now[0], before[1]),
                (now[1], before[0]),
                (now[6], before[5])
            ]
        );
    }
}
