//! Ways and findings for clusters that no test starts.

use klamm_client::{Partition, Uuid};
use klamm_metadata::mirror_state::{MirrorRole, MirrorState};

use super::*;
use crate::doctor::Severity;

fn kafka(settings: &[(&str, &str)]) -> Inventory {
    let partition = Partition {
        index: 0,
        leader: Some(1),
        leader_epoch: 0,
        replicas: vec![1],
        isr: vec![1],
        offline: Vec::new(),
    };
    let topic = Topic {
        name: "orders".into(),
        id: Uuid::from_u128(7),
        is_internal: false,
        partitions: vec![partition],
    };
    Inventory {
        cluster_id: "old".to_owned(),
        brokers: 1,
        topics: vec![Arc::new(topic)],
        sizes: [("orders".to_owned(), 100)].into(),
        fetch_version: 18,
        settings: settings
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect(),
        set: settings
            .iter()
            .map(|(name, _)| (*name).to_owned())
            .collect(),
        ..Inventory::default()
    }
}

fn klamm() -> Inventory {
    Inventory {
        cluster_id: "new".to_owned(),
        is_klamm: true,
        brokers: 3,
        usable_bytes: Some(300),
        ..Inventory::default()
    }
}

fn checks(source: &Inventory, target: Option<&Inventory>) -> Vec<&'static str> {
    source
        .check(target)
        .findings
        .iter()
        .map(|it| it.check)
        .collect()
}

#[test]
fn the_way_follows_from_the_release_and_from_tiers() {
    let tiers = [("remote.log.storage.system.enable", "true")];
    assert_eq!(
        Inventory {
            is_same_release: true,
            ..kafka(&[])
        }
        .way(),
        Way::NodeByNode
    );
    assert_eq!(
        Inventory {
            is_same_release: true,
            ..kafka(&tiers)
        }
        .way(),
        Way::ExactMirror
    );
    let old = Inventory {
        fetch_version: 12,
        ..kafka(&[])
    };
    assert_eq!(
        (old.way(), checks(&old, None)),
        (Way::MirrorMaker, vec!["too-old", "old-clients"])
    );
}

#[test]
fn only_foreign_classes_are_plug_ins() {
    let own = (
        "authorizer.class.name",
        "kafka.security.authorizer.AclAuthorizer",
    );
    assert_eq!(checks(&kafka(&[own]), None), [""; 0]);
    let reporters = (
        "metric.reporters",
        "org.apache.kafka.common.metrics.JmxReporter, com.example.Reporter",
    );
    let report = kafka(&[reporters]).check(None);
    assert_eq!(
        report.findings[0].what,
        "metric.reporters specifies the plug-in com.example.Reporter"
    );
}

#[test]
fn a_target_needs_room_free_names_and_the_same_defaults() {
    let source = kafka(&[]);
    assert_eq!(checks(&source, Some(&klamm())), [""; 0]);
    assert_eq!(
        checks(
            &source,
            Some(&Inventory {
                is_klamm: false,
                ..klamm()
            })
        ),
        ["wrong-target"]
    );
    assert_eq!(
        checks(
            &source,
            Some(&Inventory {
                usable_bytes: Some(299),
                ..klamm()
            })
        ),
        ["no-room"]
    );
    assert_eq!(
        checks(
            &source,
            Some(&Inventory {
                topics: source.topics.clone(),
                ..klamm()
            })
        ),
        ["name-taken"]
    );
    assert_eq!(
        checks(&kafka(&[("num.partitions", "6")]), Some(&klamm())),
        ["other-defaults"]
    );
}

#[test]
fn topics_that_the_user_may_not_see_forbid_the_move() {
    let report = Inventory {
        denied_topics: vec!["pay".to_owned()],
        ..kafka(&[])
    }
    .check(None);
    let found = &report.findings[0];
    assert_eq!(
        (found.severity, &*found.what),
        (
            Severity::Critical,
            "1 topic has ACLs that deny this user: pay"
        )
    );
}

#[test]
fn the_copies_of_another_move_forbid_the_move() {
    let with_copy = |alias: &str, cluster_id: &str| {
        let state = MirrorState {
            role: MirrorRole::Promoted,
            epoch: 3,
            peer_alias: alias.to_owned(),
            peer_cluster_id: cluster_id.to_owned(),
            peer_topic_id: Uuid::from_u128(8),
        };
        let target = Inventory {
            copies: [("other".to_owned(), state.to_string())].into(),
            ..klamm()
        };
        checks(&kafka(&[]), Some(&target))
    };
    assert_eq!(with_copy(SOURCE_ALIAS, "third"), ["other-move"]);
    assert_eq!(
        [with_copy(SOURCE_ALIAS, "old"), with_copy("east", "third")],
        [[""; 0]; 2]
    );
}

#[test]
fn rules_of_schemas_and_a_new_authorizer_are_named() {
    let parse = |text: &str| Definitions::parse(text, &|_| unreachable!()).unwrap();
    let with_rules = |rules: &str| {
        let text = format!(
            "schemas: {{subjects: {{a: {{versions: [{{schema: '1', rules: '{rules}'}}]}}}}}}"
        );
        checks(
            &Inventory {
                definitions: parse(&text),
                ..kafka(&[])
            },
            None,
        )
    };
    assert_eq!(
        with_rules(r#"{"domainRules": [{"type": "ENCRYPT"}]}"#),
        ["schema-rules"]
    );
    assert_eq!(with_rules(r#"{"domainRules": []}"#), [""; 0]);
    assert_eq!(
        checks(
            &kafka(&[]),
            Some(&Inventory {
                definitions: parse("acls: []"),
                ..klamm()
            })
        ),
        ["authorizer"]
    );
}
