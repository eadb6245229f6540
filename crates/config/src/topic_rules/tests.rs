//! Rules and topics, without a cluster.

use super::*;

/// Reads `name=value;name=value`.
fn values(text: &str) -> Values {
    let pairs = text.split(';').filter_map(|pair| pair.split_once('='));
    pairs
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Returns the settings of the rule `r`, which covers all topics unless it says otherwise.
fn stored(clauses: &str) -> Values {
    let clauses = values(&format!("topics=.*;{clauses}")).into_iter();
    clauses
        .map(|(clause, text)| (setting_name("r", &clause), text))
        .collect()
}

fn rules(clauses: &str) -> TopicRules {
    let rules = TopicRules::read(&stored(clauses));
    assert_eq!(rules.faults(), []);
    rules
}

fn topic(name: &str, partitions: usize, own: &str) -> TopicFacts {
    TopicFacts {
        name: name.to_owned(),
        partitions: Some(partitions),
        replicas: [1].into(),
        own: values(own),
        inherited: values("retention.ms=700;local.retention.ms=-2;cleanup.policy=delete"),
    }
}

#[test]
fn a_value_is_judged_by_its_meaning() {
    let cases = [
        ("retention.ms=..700", "", true),
        ("retention.ms=..699", "", false),
        ("retention.ms=5 .. 9", "retention.ms= +5", true),
        ("retention.ms=5..9", "retention.ms=4", false),
        ("retention.ms=..700", "retention.ms=-1", false),
        ("retention.ms=700..", "retention.ms=-1", true),
        ("retention.bytes=..9", "retention.bytes=-7", false),
        ("retention.bytes=-1", "retention.bytes=-7", true),
        ("local.retention.ms=..9", "retention.ms=9", true),
        ("local.retention.ms=..9", "retention.ms=-1", false),
        ("remote.copy.lag.ms=..9", "remote.copy.lag.ms=-1", false),
        (
            "segment.bytes=2000000..",
            "internal.segment.bytes=99",
            false,
        ),
        (
            "min.cleanable.dirty.ratio=0.1..0.5",
            "min.cleanable.dirty.ratio=.05",
            false,
        ),
        (
            "cleanup.policy=delete",
            "cleanup.policy=delete,compact",
            false,
        ),
        ("cleanup.policy=delete", "cleanup.policy=", false),
        (
            "cleanup.policy=delete,compact",
            "cleanup.policy=compact",
            true,
        ),
        ("compression.type=lz4, zstd", "compression.type=zstd", true),
        (
            "unclean.leader.election.enable=false",
            "unclean.leader.election.enable=TRUE",
            false,
        ),
        ("confluent.value.schema.validation=true", "", false),
        ("name=sh", "", false),
        ("name=^sh", "", true),
        (r"name=[a-z]{1,4}\w*", "", true),
        ("partitions=3,6;except=shop", "", true),
        ("partitions=3,6;topics=shop", "", false),
    ];
    for (clauses, own, is_allowed) in cases {
        let outcome = rules(clauses).check(None, &topic("shop", 1, own));
        assert_eq!(outcome.is_ok(), is_allowed, "{clauses} on {own}");
    }
}

#[test]
fn an_older_topic_changes_only_towards_the_rule() {
    let cases = [
        ("retention.ms", "5..9", "-1", "20", true),
        ("retention.ms", "5..9", "20", "20", true),
        ("retention.ms", "5..9", "20", "21", false),
        ("retention.ms", "5..9", "20", "4", false),
        ("retention.ms", "5..9", "1", "4", true),
        ("retention.ms", "5..9", "9", "10", false),
        ("retention.ms", "5", "1", "4", true),
        (
            "cleanup.policy",
            "delete",
            "compact",
            "compact,delete",
            true,
        ),
        (
            "cleanup.policy",
            "delete",
            "compact,delete",
            "compact",
            false,
        ),
        ("cleanup.policy", "delete", "compact", "", false),
        ("compression.type", "lz4", "gzip", "zstd", false),
    ];
    for (setting, bound, old, new, is_allowed) in cases {
        let with = |value| topic("shop", 1, &format!("{setting}={value}"));
        let outcome =
            rules(&format!("name=other;{setting}={bound}")).check(Some(&with(old)), &with(new));
        assert_eq!(outcome.is_ok(), is_allowed, "{setting}: {old} to {new}");
    }
}

#[test]
fn a_name_alone_makes_no_topic_internal() {
    let rules = rules("name=shop;partitions=2;cleanup.policy=delete;max.message.bytes=..9");
    let compact = "cleanup.policy=compact";
    let cases = [
        ("__consumer_offsets", 50, compact, true),
        ("_schemas", 1, compact, true),
        ("mm2-offsets.a.internal", 25, compact, true),
        ("mm2-offsets.a.internal", 26, compact, false),
        ("_schemas", 1, "", false),
        (
            "_schemas",
            1,
            "cleanup.policy=compact;max.message.bytes=10",
            false,
        ),
        ("__mine", 1, compact, false),
        ("app-store-changelog", 1, compact, false),
    ];
    for (name, partitions, own, is_spared) in cases {
        let outcome = rules.check(None, &topic(name, partitions, own));
        assert_eq!(outcome.is_ok(), is_spared, "{name} {partitions} {own}");
    }
}

#[test]
fn a_wrong_rule_is_refused_with_its_cause() {
    let cases = [
        ("topics=", "matches no name"),
        ("topics=*", "write .*"),
        ("topics=shop-*", "write .*"),
        (r"topics=shop\.*", "write .*"),
        ("topics=shop[.]*", "write .*"),
        ("topics=a,b", "separate names with |"),
        (r"topics=a\\.b", "a single backslash"),
        ("name=a-z+", "lost its brackets"),
        ("except=(", "except: '(' is not a valid regular expression"),
        ("name=(?!a).*", "backtracking"),
        ("partitions=1-12", "MIN..MAX"),
        ("partitions=..", "a minimum, a maximum or both"),
        ("partitions=0", "at least 1"),
        ("retention.ms=-1..5", "at least unlimited and at most 5"),
        ("retention.ms=86,400,000", "without commas"),
        (
            "local.retention.ms=-2..",
            "is a special value that stands for",
        ),
        ("replication.factor=3", "did you mean replication-factor?"),
        ("retention.mss=3", "did you mean retention.ms?"),
        ("cleanup.policy=keep", "compact"),
        ("deletable=never", "true or false"),
        ("leader.replication.throttled.replicas=*", "reassignments"),
    ];
    let refusal = |after: &Values, is_of_cluster| {
        check_change(&Values::new(), after, is_of_cluster)
            .unwrap_err()
            .to_string()
    };
    for (clauses, cause) in cases {
        let refusal = refusal(&stored(clauses), true);
        assert!(refusal.contains(cause), "{clauses}: {refusal}");
    }
    assert!(refusal(&stored(""), false).contains("whole cluster"));
    assert!(refusal(&values("klamm.topic.rules=x"), true).contains("RULE.CLAUSE"));
    assert!(refusal(&values("klamm.topic.rule.r.name=x"), true).contains("needs a topics clause"));
}

#[test]
fn a_stored_fault_leaves_the_other_clauses_in_force() {
    let before = stored("partitions=many;deletable=false");
    let rules = TopicRules::read(&before);
    assert_eq!(rules.faults().len(), 1);
    assert!(rules.check_deletion("shop").is_err());

    let mut after = before.clone();
    after.insert(setting_name("other", "topics"), "shop".to_owned());
    assert_eq!(check_change(&before, &after, true), Ok(()));
}
