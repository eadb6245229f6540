//! The ACLs that restored topics get: sans-IO.
//!
//! A cluster that has kept running since the backup has the newer rights, so no right that it has
//! revoked is restored. The restore of selected topics never grants anything on other topics.

use std::collections::BTreeSet;

use klamm_operations::definitions::{AclEntry, acls};

use super::{Plan, Step};
use crate::cluster::abridged;

type Acls = BTreeSet<AclEntry>;

/// Returns the ACLs to add. `stored` are the backup's, and `present` those of a cluster that has gone on since.
/// `is_whole` says that the whole cluster is restored. A topic's `source` is its name in the backup.
pub(super) fn wanted(
    stored: &Acls,
    present: Option<&Acls>,
    is_whole: bool,
    plan: &mut Plan,
) -> Acls {
    let mut wanted = if is_whole && present.is_none() {
        stored.clone()
    } else {
        Acls::new()
    };

    let mut widening = Vec::new();
    for topic in &plan.topics {
        for acl in present
            .unwrap_or(stored)
            .iter()
            .filter(|acl| applies(acl, &topic.source))
        {
            // The topic needs no ACL of its own if this one also covers the new name, and is restored or present.
            if !(applies(acl, &topic.name) && (is_whole || present.is_some())) {
                wanted.insert(acls::literal(acl, &topic.name));
            }
        }

        // Denials are often deleted with their topic, and its records must not return without them.
        if let Some(present) = present
            && topic.step != Step::Done
        {
            let deleted = stored.difference(present);
            let denials = deleted.filter(|acl| acl.denies() && applies(acl, &topic.source));
            wanted.extend(denials.map(|acl| acls::literal(acl, &topic.name)));
        }

        let only_new = present
            .into_iter()
            .flatten()
            .filter(|acl| applies(acl, &topic.name) && !applies(acl, &topic.source));
        // Rights on the new name alone open the records to more users, so the plan warns of them. Those in `wanted`
        // are the source's own, which an earlier run of this restore has added.
        let foreign = only_new.filter(|acl| !acl.denies() && !wanted.contains(acl));
        widening.extend(foreign.map(|acl| {
            format!(
                "{} has a permission that {} lacks: {acl}",
                topic.name, topic.source
            )
        }));
    }
    plan.warnings.extend(abridged(widening));

    let is_concerned =
        |acl: &&AclEntry| is_whole || plan.topics.iter().any(|topic| applies(acl, &topic.source));
    let removed = present
        .into_iter()
        .flat_map(|present| stored.difference(present))
        .filter(is_concerned)
        .filter(|acl| !wanted.contains(acl));
    let removed = removed.map(|acl| {
        format!("this ACL has since been deleted, and is restored only with --old-rights: {acl}")
    });
    let removed = abridged(removed.collect());
    plan.warnings.extend(removed);
    wanted
}

fn applies(acl: &AclEntry, topic: &str) -> bool {
    acls::applies(acl, "TOPIC", topic)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TopicPlan;

    /// `+name` allows and `-name` denies; a name that ends in a dot is a prefix.
    fn acls(words: &str) -> Acls {
        let acl = |word: &str| AclEntry {
            principal: "User:reader".to_owned(),
            permission: if word.starts_with('+') {
                "ALLOW"
            } else {
                "DENY"
            }
            .to_owned(),
            resource_type: "TOPIC".to_owned(),
            pattern_type: if word.ends_with('.') {
                "PREFIXED"
            } else {
                "LITERAL"
            }
            .to_owned(),
            name: word[1..].to_owned(),
            host: "*".to_owned(),
            operation: "READ".to_owned(),
        };
        words.split_whitespace().map(acl).collect()
    }

    #[test]
    fn a_copy_gets_the_rights_on_its_source_and_no_other_topic_gets_any() {
        // The backup's ACLs, the cluster's if it has gone on, and the new name; then the added ACLs and the warnings.
        let cases = [
            ("+pay. +other", None, "pay.orders", "+pay.orders", 0),
            ("+pay. -*", None, "old", "+old -old", 0),
            ("+pay.", Some(""), "pay.old", "", 1),
            ("+pay.", Some("+pay. -pay.orders"), "pay.old", "-pay.old", 0),
            ("+* -pay.orders", Some("+*"), "pay.orders", "-pay.orders", 0),
            ("", Some("+pay. +public."), "public.old", "+public.old", 1),
        ];
        for (stored, present, name, expected, warnings) in cases {
            let (name, source) = (name.to_owned(), "pay.orders".to_owned());
            let topics = vec![TopicPlan {
                name,
                source,
                partitions: 1,
                bytes: 0,
                step: Step::Create,
            }];
            let mut plan = Plan {
                topics,
                ..Plan::default()
            };
            let added = wanted(&acls(stored), present.map(acls).as_ref(), false, &mut plan);
            assert_eq!(
                (added, plan.warnings.len()),
                (acls(expected), warnings),
                "{stored} and {present:?}"
            );
        }
    }
}
