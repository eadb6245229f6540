//! Each judgement, on facts that call for it and on facts that do not.

use std::sync::Arc;

use klamm_client::{
    Broker, ClusterDescription, ClusterNode, GroupListing, LogDirReplica, Partition, Topic,
    TopicPartition, Uuid,
};

use super::*;
use crate::definitions::Settings;
use crate::lag::{GroupLag, Position};
use crate::nodes::{Answer, Certificate, Condition, Disk, Event};

const DAY_MS: i64 = 86_400_000;

/// A topic of one partition: its name, its replicas, and its ISR, whose first member leads.
type Shape<'s> = (&'s str, &'s [i32], &'s [i32]);

/// Returns a cluster of the brokers 1 to 3.
fn cluster(fenced: &[i32], topics: &[Shape<'_>]) -> Picture {
    let node = |id| ClusterNode {
        broker: Broker {
            id,
            host: "h".into(),
            port: 1,
            rack: None,
        },
        is_fenced: fenced.contains(&id),
    };
    let topic = |(name, replicas, isr): &Shape<'_>| {
        let (leader, replicas, isr) = (isr.first().copied(), replicas.to_vec(), isr.to_vec());
        let partition = Partition {
            index: 0,
            leader,
            leader_epoch: 0,
            replicas,
            isr,
            offline: Vec::new(),
        };
        Arc::new(Topic {
            name: (*name).into(),
            id: Uuid::ZERO,
            is_internal: false,
            partitions: vec![partition],
        })
    };
    Picture {
        cluster: ClusterDescription {
            cluster_id: "c".into(),
            controller: Some(1),
            brokers: [1, 2, 3].map(node).into(),
        },
        quorum: Quorum {
            leader: 1,
            leader_epoch: 1,
            high_watermark: 1,
            voters: Vec::new(),
            observers: Vec::new(),
            endpoints: BTreeMap::new(),
        },
        topics: topics.iter().map(topic).collect(),
        expectations: Expectations::default(),
    }
}

fn directory(sizes: &[(&str, i32, i64)]) -> LogDir {
    let replica = |&(topic, index, size_bytes): &(&str, i32, i64)| LogDirReplica {
        partition: TopicPartition::new(topic, index),
        size_bytes,
        offset_lag: 0,
        is_future: false,
    };
    let replicas = sizes.iter().map(replica).collect();
    LogDir {
        path: "/d".into(),
        state: Ok(()),
        replicas,
        total_bytes: 0,
        usable_bytes: 0,
        is_cordoned: false,
    }
}

fn settings(resources: &[(&str, &str)]) -> BTreeMap<String, Settings> {
    let parse = |text: &str| {
        text.split(' ')
            .filter_map(|it| it.split_once('='))
            .map(|(a, b)| (a.into(), b.into()))
            .collect()
    };
    resources
        .iter()
        .map(|(name, text)| ((*name).to_owned(), parse(text)))
        .collect()
}

fn checks(findings: impl IntoIterator<Item = Finding>) -> Vec<&'static str> {
    let check = |it: Finding| {
        assert!(
            super::checks().contains(&it.check)
                && it.why.ends_with('.')
                && it.mend.iter().any(|line| line.contains("klamm ")),
            "{it:?}"
        );
        it.check
    };
    findings.into_iter().map(check).collect()
}

#[test]
fn a_partition_is_named_with_its_worst_fault_and_its_absent_brokers() {
    let all = &[1, 2, 3];
    assert_eq!(
        partitions::judge(&cluster(&[], &[("a", all, all)]), &BTreeMap::new()),
        []
    );
    let mut picture = cluster(
        &[3],
        &[("a", &[3], &[]), ("b", all, &[1]), ("c", all, &[2, 1])],
    );
    picture.expectations.min_isr.insert("b".into(), 2);
    let directories = [
        (1, vec![directory(&[("b", 0, 5_000)])]),
        (2, vec![directory(&[("b", 0, 1_000)])]),
    ];
    let found = partitions::judge(&picture, &directories.into());
    assert_eq!(
        found[2].why,
        "They reject writes with acks=all. Broker 2 is running, but is about 4.00 kB behind. Broker 3 is unavailable."
    );
    assert_eq!(found[3].what, "1 partition has replicas out of sync: c-0");
    let expected = [
        "broker-fenced",
        "partitions-offline",
        "partitions-below-minimum",
        "partitions-out-of-sync",
        "leaders-displaced",
    ];
    assert_eq!(checks(found), expected);
}

#[test]
fn failing_name_servers_are_one_finding_for_a_node() {
    let troubles = ["a", "b"].map(|host| format!("the DNS lookup of {host} took 5000 ms"));
    assert_eq!(disks::judge_look_ups(2, &[]), None);
    assert_eq!(
        disks::judge_look_ups(2, &troubles).unwrap().what,
        "DNS lookups on node 2 are slow or failing: the DNS lookup of a took 5000 ms"
    );
}

#[test]
fn clocks_are_compared_with_each_other() {
    let judge = |times: [i64; 3]| {
        let answers = times.map(|at_ms| {
            Answer::Known(Condition {
                at_ms,
                ..Condition::default()
            })
        });
        disks::judge_clocks(&(1..).zip(answers).collect()).map(|finding| finding.what)
    };
    assert_eq!(judge([0, 3000, 59_999]), None);
    assert_eq!(
        judge([7_200_000, 0, 7_201_000]).unwrap(),
        "The clock of node 2 is 7201 s behind that of node 3"
    );
}

#[test]
fn a_disk_is_reported_by_its_room_and_by_its_growth() {
    let directory = directory(&[("small", 0, 1), ("large", 0, 9), ("connect-configs", 0, 99)]);
    let judge = |usable_bytes, growth_bytes| {
        let disk = Disk {
            total_bytes: 1000,
            usable_bytes,
            growth_bytes,
            growth_ms: DAY_MS,
            ..Disk::default()
        };
        disks::judge_disk(1, &directory, &disk, 0)
    };
    assert_eq!(
        (judge(500, 0), judge(500, 50), judge(500, -900)),
        (None, None, None)
    );
    assert_eq!(
        judge(100, 0).unwrap().what,
        "The disk under /d of broker 1 is 90 % full"
    );
    let filling = judge(500, 250).unwrap();
    assert_eq!(
        filling.what,
        "The disk under /d of broker 1 will be full in 2d, at 1970-01-03T00:00Z"
    );
    let advice = |total_bytes| {
        let disk = Disk {
            total_bytes,
            ..Disk::default()
        };
        let compacted = ["connect-configs".to_owned()].into();
        let advised = disks::advise_deletion(filling.clone(), &directory, &disk, &compacted);
        let parts = ["other files", "why connect-configs", "--topic large"];
        parts.map(|part| advised.mend.iter().any(|step| step.contains(part)))
    };
    assert_eq!(advice(110), [false, true, true]);
    assert_eq!(advice(100_000), [true, false, false]);
    assert_eq!(
        [judge(500, 250), judge(500, 5000), judge(10, 0)].map(|it| it.unwrap().severity.name()),
        ["warning", "critical", "critical"]
    );
}

#[test]
fn a_certificate_is_reported_a_month_before_its_end() {
    let judge = |days: i64| {
        disks::judge_certificate(
            1,
            &Certificate {
                expires_ms: days * DAY_MS,
                ..Certificate::default()
            },
            0,
        )
    };
    let expected = [
        None,
        Some(Severity::Warning),
        Some(Severity::Critical),
        Some(Severity::Critical),
    ];
    assert_eq!(
        [31, 29, 6, -1].map(|days| judge(days).map(|it| it.severity)),
        expected
    );
}

#[test]
fn a_group_is_behind_by_time_and_not_by_records() {
    let group = |id: &str, state: &str, lags: &[(i64, i64)]| {
        let position = |(index, &(lag, ms)): (usize, &(i64, i64))| Position {
            partition: TopicPartition::new("t", index as i32),
            offset: Some(10),
            end: Some(10 + lag),
            lag: Some(lag),
            behind_ms: Some(ms),
        };
        let group = GroupListing {
            id: id.into(),
            protocol_type: String::new(),
            state: state.into(),
            kind: String::new(),
            coordinator: 1,
        };
        GroupLag {
            group,
            positions: lags.iter().enumerate().map(position).collect(),
            error: None,
        }
    };
    assert_eq!(
        groups::judge_lag(&group("g", "Stable", &[(1_000_000, 500)]), 1000),
        None
    );
    let stuck =
        groups::judge_lag(&group("g", "Stable", &[(0, 0), (1, 90_000), (2, 5)]), 1000).unwrap();
    assert_eq!(
        stuck.what,
        "Group g is 1m30s and 3 records behind, with the largest lag on t-1"
    );
    assert!(stuck.why.contains("a member is stuck"));
    let gone = group("-it's; x", "Empty", &[(9, 2000)]);
    assert_eq!(
        groups::judge_lag(&gone, 1000).unwrap().mend[1],
        r"klamm group delete -- '-it'\''s; x'"
    );
    let starts = |start| [(TopicPartition::new("t", 0), start)].into();
    assert_eq!(groups::judge_loss(&gone, &starts(10)), None);
    assert!(
        groups::judge_loss(&gone, &starts(14))
            .unwrap()
            .what
            .ends_with("up to 4 records of t-0")
    );
}

#[test]
fn a_deployment_is_no_flapping() {
    let flaps = |step_ms: i64, now_ms| {
        let event = |n| Event {
            at_ms: n * step_ms,
            kind: "rebalance".into(),
            subject: "g".into(),
            ..Event::default()
        };
        checks(groups::flapping(&(0..8).map(event).collect::<Vec<_>>(), now_ms).into_values())
    };
    assert_eq!(
        [
            flaps(3_000, 300_000),
            flaps(30_000, 300_000),
            flaps(30_000, DAY_MS)
        ],
        [vec![], vec!["group-flapping"], vec![]]
    );
}

#[test]
fn unsafe_topics_get_their_command() {
    let all = &[1, 2, 3];
    let picture = cluster(
        &[],
        &[
            ("good", all, all),
            ("high", &[1, 2], &[1, 2]),
            ("low", all, all),
            ("one", &[1], &[1]),
        ],
    );
    let values = [
        ("good", "min.insync.replicas=2"),
        (
            "high",
            "min.insync.replicas=2 unclean.leader.election.enable=true",
        ),
        (
            "low",
            "min.insync.replicas=1 leader.replication.throttled.replicas=0:1",
        ),
        ("one", "min.insync.replicas=1"),
    ];
    let mends: Vec<_> = settings::judge_topics(&picture, &settings(&values))
        .into_iter()
        .flat_map(|it| it.mend)
        .collect();
    let expected = [
        "klamm partition reassign --topic one --to 1,2,3 --replication-factor 3 --execute",
        "klamm config set --topic low min.insync.replicas=2",
        "klamm partition reassign --topic high --to 1,2,3 --replication-factor 3 --execute",
        "klamm config set --topic high unclean.leader.election.enable=false",
    ];
    assert_eq!(mends, expected);
    let throttles = |rate| {
        checks(settings::judge_throttles(
            &picture,
            &settings(&values),
            &settings(&[("1", rate)]),
        ))
    };
    assert_eq!(
        [
            throttles("leader.replication.throttled.rate=5"),
            throttles("")
        ],
        [vec!["throttle-left"], vec![]]
    );
}

#[test]
fn a_topic_that_begins_with_a_hyphen_is_no_option() {
    let picture = cluster(&[], &[("-x", &[1], &[])]);
    assert!(settings::judge_topics(&picture, &settings(&[]))[0].mend[0].contains(" --topic=-x "));
    let picture = cluster(&[2], &[("-x", &[1, 2], &[])]);
    let offline = &partitions::judge(&picture, &BTreeMap::new())[1];
    assert_eq!(
        offline.mend.last().unwrap(),
        "klamm partition elect-leader --unclean -- -x:0"
    );
}

#[test]
fn an_unclean_election_is_advised_only_where_it_replaces_an_unavailable_broker() {
    let is_advised = |fenced: &[i32], replicas: &[i32]| {
        let picture = cluster(fenced, &[("t", replicas, &[])]);
        let findings = partitions::judge(&picture, &BTreeMap::new());
        let mut steps = findings.iter().flat_map(|finding| &finding.mend);
        steps.any(|step| step.contains("--unclean"))
    };
    assert!(is_advised(&[2], &[1, 2]));
    assert!(!is_advised(&[], &[1, 2]), "the election is under way");
    assert!(!is_advised(&[2], &[2]), "there is no other replica");
    assert!(!is_advised(&[1, 2], &[1, 2]), "no replica could lead");
}

#[test]
fn unsafe_brokers_are_found() {
    let table: [(&str, &[&str]); 6] = [
        (
            "listeners=PLAINTEXT://127.0.0.1:1 log.dirs=/var/tmp/k offsets.topic.replication.factor=3",
            &[],
        ),
        (
            "listeners=PLAINTEXT://:1 authorizer.class.name=",
            &["open-listener"],
        ),
        ("listeners=PLAINTEXT://:1 authorizer.class.name=A", &[]),
        (
            "listeners=OUT://:1 listener.security.protocol.map=OUT:SASL_SSL",
            &[],
        ),
        (
            "listeners=OUT://h:1 listener.security.protocol.map=OUT:PLAINTEXT",
            &["open-listener"],
        ),
        ("log.dirs=/a,/tmp/k", &["data-in-tmp"]),
    ];
    for (text, expected) in table {
        assert_eq!(
            checks(settings::judge_brokers(
                &cluster(&[], &[]),
                &settings(&[("1", text)])
            )),
            expected,
            "{text}"
        );
    }
}

#[test]
fn each_internal_topic_that_cannot_be_created_is_named_as_urgently_as_it_is_needed() {
    use Severity::{Critical, Notice};
    let tier = "rlmm.config.remote.log.metadata.topic.replication.factor=4";
    let table: [(&str, bool, &[Severity]); 7] = [
        ("offsets.topic.replication.factor=4", false, &[Critical]),
        ("offsets.topic.replication.factor=3", false, &[]),
        (
            "share.coordinator.state.topic.replication.factor=4",
            true,
            &[Critical],
        ),
        (
            "share.coordinator.state.topic.replication.factor=4",
            false,
            &[Notice],
        ),
        (
            "transaction.state.log.replication.factor=4",
            false,
            &[Notice],
        ),
        (tier, false, &[]),
        (
            &format!("{tier} remote.log.storage.system.enable=true"),
            false,
            &[Critical],
        ),
    ];
    for (text, has_share_groups, expected) in table {
        let brokers = settings(&[("1", text)]);
        let findings = internal_topics::judge(&cluster(&[], &[]), &brokers, has_share_groups);
        let severities: Vec<_> = findings.iter().map(|finding| finding.severity).collect();
        assert_eq!(severities, expected, "{text}");
    }
}

#[test]
fn only_a_large_partition_is_uneven() {
    let judge = |sizes: &[_]| checks(skew::of_partitions(&[(1, vec![directory(sizes)])].into()));
    assert_eq!(
        judge(&[("t", 0, 9 << 30), ("t", 1, 1 << 30)]),
        ["partitions-uneven"]
    );
    assert!(
        judge(&[
            ("t", 0, 9 << 30),
            ("t", 1, 4 << 30),
            ("u", 0, 9 << 30),
            ("v", 0, 900),
            ("v", 1, 0)
        ])
        .is_empty()
    );
}

#[test]
fn a_suspect_leader_and_a_loss_are_critical_and_only_a_waiting_repair_is_given_up() {
    use crate::copies::tests::{flaw, survey_of};

    let picture = cluster(&[], &[("t", &[1, 2, 3], &[1, 2, 3])]);
    let judged = |flaws: &[_]| {
        let findings = copies::judge(&survey_of(flaws), &picture).into_iter();
        let last_step = |finding: &Finding| finding.mend.last().unwrap().clone();
        Vec::from_iter(
            findings.map(|finding| (finding.check, finding.severity, last_step(&finding))),
        )
    };
    let accept = || "klamm partition accept-loss --execute t:0".to_owned();
    let wait = "until klamm cluster health; do sleep 5; done".to_owned();

    assert_eq!(judged(&[]), []);
    assert_eq!(
        judged(&[flaw(2, "t", "missing", &[])]),
        [("replicas-suspect", Severity::Warning, wait)]
    );
    assert_eq!(
        judged(&[flaw(1, "t", "missing", &[3])]),
        [("replicas-suspect", Severity::Critical, accept())]
    );
    assert_eq!(
        judged(&[flaw(1, "t", "lost", &[])]),
        [("offsets-lost", Severity::Critical, accept())]
    );
}

#[test]
fn an_overdue_scrub_is_named_with_its_age() {
    let mut survey = crate::copies::tests::survey_of(&[]);
    for (broker, scrub) in &mut survey.scrubs {
        scrub.interval_ms = 7 * DAY_MS;
        scrub.age_ms = i64::from(*broker) * 6 * DAY_MS;
    }

    let findings = copies::judge(&survey, &cluster(&[], &[]));
    assert_eq!(findings.len(), 1);
    assert_eq!(
        findings[0].what,
        "Broker 3 has not finished a scrub for 18d; a scrub checks its logs for corruption"
    );
}

#[test]
fn the_guide_has_a_paragraph_for_each_alert_and_a_row_for_each_check() {
    let read = |path| {
        std::fs::read_to_string(format!("{}/../../{path}", env!("CARGO_MANIFEST_DIR"))).unwrap()
    };
    let (rules, guide) = (
        read("monitoring/alerts.yml"),
        read("docs/guides/monitor/on-call.md"),
    );
    let alerts: Vec<_> = rules
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "))
        .collect();
    let paragraphs: Vec<_> = guide
        .split("\n### ")
        .skip(1)
        .filter_map(|it| it.split_once("\n\n"))
        .collect();
    assert_eq!(
        paragraphs
            .iter()
            .map(|(heading, _)| *heading)
            .collect::<Vec<_>>(),
        alerts
    );
    for (alert, text) in paragraphs {
        assert!(
            text.split("\n\n").next().unwrap().contains("`klamm "),
            "the paragraph on {alert} names no command"
        );
    }
    let rows = guide
        .split("## Checks")
        .nth(1)
        .unwrap()
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    assert_eq!(rows.collect::<Vec<_>>(), super::checks());

    for rule in health::RULES {
        assert!(alerts.contains(&rule.alert), "{rule:?}");
        assert!(super::checks().contains(&rule.check), "{rule:?}");
    }
}

#[test]
fn a_group_beyond_the_end_is_reported() {
    let ahead = |offset| {
        let position = Position::new(TopicPartition::new("t", 0), Some(offset), Some(10), Some(0));
        let (protocol_type, state, kind) = Default::default();
        let group = GroupListing {
            id: "g".into(),
            protocol_type,
            state,
            kind,
            coordinator: 1,
        };
        checks(groups::judge_lead(&GroupLag {
            group,
            positions: vec![position],
            error: None,
        }))
    };
    assert_eq!([ahead(10), ahead(11)], [vec![], vec!["group-ahead"]]);
}

#[test]
fn a_move_is_reported_if_its_throttle_or_its_target_keeps_it_from_ending() {
    let judge = |fenced: &[i32], list: &str, rate: u64| {
        let mut picture = cluster(fenced, &[("t", &[1, 3], &[1])]);
        let moving = klamm_client::Reassignment {
            replicas: vec![3, 1],
            adding: vec![3],
            removing: vec![1],
        };
        picture
            .expectations
            .moves
            .insert(TopicPartition::new("t", 0), moving);
        let directories = [(1, vec![directory(&[("t", 0, 20_000_000)])])].into();
        let topics = settings(&[(
            "t",
            &format!("follower.replication.throttled.replicas={list}"),
        )]);
        let brokers = settings(&[("3", &format!("follower.replication.throttled.rate={rate}"))]);
        checks(operations::judge_moves(
            &picture,
            &directories,
            &topics,
            &brokers,
        ))
    };
    assert_eq!(
        [judge(&[], "0:3", 1), judge(&[3], "", 1_000)],
        [["move-stalled"]; 2]
    );
    assert!(judge(&[], "0:3", 1_000).is_empty() && judge(&[], "1:3", 1).is_empty());
}

#[test]
fn a_drain_is_reported_until_it_has_ended() {
    let judge = |list: &str| {
        let brokers = settings(&[("1", &format!("klamm.balance.draining.brokers={list}"))]);
        operations::judge_drains(&cluster(&[], &[("t", &[3], &[3])]), &brokers)
    };
    assert!(judge("").is_empty());
    let found = judge("3:1000,9");
    assert_eq!(
        found[0].what,
        "Broker 3 is being decommissioned, and still holds replicas: 1"
    );
    assert_eq!(found[1].mend, ["klamm broker decommission 9 --cancel"]);
    assert_eq!(checks(found), ["broker-draining"; 2]);
}

#[test]
fn a_restore_that_has_not_ended_is_told_from_a_mirror() {
    use klamm_metadata::mirror_state::{MIRROR_STATE, MirrorRole, MirrorState, RESTORE_PEER};

    let judge = |role, peer: &str| {
        let state = MirrorState {
            role,
            epoch: 0,
            peer_topic_id: Uuid::ZERO,
            peer_cluster_id: peer.to_owned(),
            peer_alias: "backup-east".to_owned(),
        };
        let topics = [(
            "t".to_owned(),
            [(MIRROR_STATE.to_owned(), state.to_string())].into(),
        )]
        .into();
        checks(
            operations::judge_restores(&topics)
                .into_iter()
                .chain(operations::judge_switches(&topics)),
        )
    };
    assert_eq!(
        judge(MirrorRole::Copy, RESTORE_PEER),
        ["restore-unfinished"]
    );
    assert!(
        judge(MirrorRole::Promoted, RESTORE_PEER).is_empty()
            && judge(MirrorRole::Copy, "east").is_empty()
    );
    assert_eq!(judge(MirrorRole::Promoting, "east"), ["switch-unfinished"]);
    assert_eq!(judge(MirrorRole::Fenced, "east"), ["topic-fenced"]);
}

#[test]
fn the_code_of_a_refusal_says_whether_a_fact_is_withheld() {
    let refused = |code| {
        let message = Some("topic AUTHORIZATION_FAILED".to_owned());
        let refusal = klamm_client::Refusal { code, message };
        Error::Refused(vec![("orders".to_owned(), refusal)])
    };

    assert!(is_withheld(&refused(ErrorCode::TOPIC_AUTHORIZATION_FAILED)));
    assert!(is_withheld(&refused(ErrorCode::GROUP_AUTHORIZATION_FAILED)));
    assert!(is_withheld(&refused(ErrorCode::UNSUPPORTED_VERSION)));
    assert!(!is_withheld(&refused(ErrorCode::KAFKA_STORAGE_ERROR)));
}

#[test]
fn a_node_reports_its_connection_limit_and_its_dropped_audit_records() {
    let limit = |connections_used, connections_max| {
        let condition = Condition {
            connections_used,
            connections_max,
            ..Condition::default()
        };
        checks(connections::judge_limit(1, &condition))
    };
    assert_eq!(limit(91, 100), ["connection-limit"]);
    assert!(limit(90, 100).is_empty() && limit(0, 0).is_empty());

    let severity = |dropped_audit_records, dropped_log_lines| {
        let condition = Condition {
            dropped_audit_records,
            dropped_log_lines,
            ..Condition::default()
        };
        node_setup::judge_log(1, &condition).map(|finding| finding.severity)
    };
    assert_eq!(severity(0, 0), None);
    assert_eq!(severity(0, 7), Some(Severity::Notice));
    assert_eq!(severity(1, 7), Some(Severity::Warning));
}
