//! Names, record formats, offset syncs and translations, compared with MirrorMaker's without a broker.

use klamm_client::TopicPartition;
use klamm_connect::config::{Config, ConfigDef, Settings};
use klamm_mirror::{
    Checkpoint, Checkpoints, Heartbeat, OffsetPair, OffsetSync, ReplicationPolicy, SyncHistory,
    SyncSchedule,
};
use klamm_random::Random;
use serde_json::{Value, json};

use crate::golden::files::flow;
use crate::golden::{hex, items, lines, number, offsets, text};

#[test]
fn topics_have_mirror_makers_names() {
    let filter = flow("").unwrap().topics;
    for case in lines("names") {
        let mut settings: Settings = serde_json::from_value(case["config"].clone()).unwrap();
        settings.insert(
            "replication.policy.class".into(),
            format!("org.apache.kafka.connect.mirror.{}", text(&case["policy"])),
        );
        let policy =
            ReplicationPolicy::new(&Config::new(ConfigDef::new(), settings).unwrap()).unwrap();
        assert_eq!(case["heartbeats_topic"], ReplicationPolicy::HEARTBEATS);
        assert_eq!(
            case["offset_syncs_topic(B)"],
            policy.offset_syncs_topic("B")
        );
        assert_eq!(case["checkpoints_topic(A)"], policy.checkpoints_topic("A"));
        for (topic, recorded) in case["topics"].as_object().unwrap() {
            let actual = json!({
                "remote(A)": policy.remote_topic("A", topic),
                "source": policy.topic_source(topic),
                "upstream": policy.upstream_topic(topic),
                "original": policy.original_topic(topic),
                "heartbeats": policy.is_heartbeats_topic(topic),
                "checkpoints": policy.is_checkpoints_topic(topic),
                "mm2_internal": policy.is_mirror_internal_topic(topic),
                "internal": policy.is_internal_topic(topic),
                "default_filter": filter.allows(topic),
            });
            assert_eq!(*recorded, actual, "{} {topic}", case["id"]);
        }
    }
}

#[test]
fn default_filters_are_mirror_makers() {
    let flow = flow("").unwrap();
    for case in lines("filters") {
        let filter = match text(&case["id"]) {
            "filter-settings" => &flow.topic_configs,
            "filter-groups" => &flow.groups,
            _ => &flow.topics,
        };
        for (name, passes) in case["replicated"].as_object().unwrap() {
            assert_eq!(*passes, filter.allows(name), "{name}");
        }
    }
}

#[test]
fn records_have_mirror_makers_bytes_and_cut_ones_are_refused() {
    let files = [
        ("records", ""),
        ("live-offset-syncs", "offset_sync"),
        ("live-checkpoints", "checkpoint"),
        ("live-heartbeats", "heartbeat"),
    ];
    for (file, kind) in files {
        for case in lines(file) {
            let (kind, key, value) = (
                case["kind"].as_str().unwrap_or(kind),
                hex(&case["key"]),
                hex(&case["value"]),
            );
            let meant = case.get("means").map(|means| encode(kind, means));
            assert_eq!(recode(kind, &key, &value), meant, "{case}");
            if let Some(meant) = meant {
                assert!((0..key.len()).all(|end| recode(kind, &key[..end], &value).is_none()));
                assert!((0..value.len()).all(|end| recode(kind, &key, &value[..end]).is_none()));
                assert_eq!(meant, (key, value), "{case}");
            }
        }
    }
}

fn encode(kind: &str, means: &Value) -> (Vec<u8>, Vec<u8>) {
    let [source, target] =
        ["source_cluster_alias", "target_cluster_alias"].map(|name| text(&means[name]).to_owned());
    match kind {
        "offset_sync" => OffsetSync {
            partition: partition(means),
            offsets: offsets(means),
        }
        .encode(),
        "checkpoint" => checkpoint(means).encode(),
        _ => Heartbeat {
            source,
            target,
            timestamp_ms: number(&means["timestamp"]),
        }
        .encode(),
    }
}

fn recode(kind: &str, key: &[u8], value: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    Some(match kind {
        "offset_sync" => OffsetSync::decode(key, value).ok()?.encode(),
        "checkpoint" => Checkpoint::decode(key, value).ok()?.encode(),
        _ => Heartbeat::decode(key, value).ok()?.encode(),
    })
}

pub(crate) fn partition(means: &Value) -> TopicPartition {
    TopicPartition::new(text(&means["topic"]), number(&means["partition"]) as i32)
}

fn checkpoint(means: &Value) -> Checkpoint {
    let (group, metadata) = (
        text(&means["group"]).into(),
        text(&means["metadata"]).into(),
    );
    Checkpoint {
        group,
        partition: partition(means),
        offsets: offsets(means),
        metadata,
    }
}

fn pairs(list: &Value) -> Vec<OffsetPair> {
    items(list)
        .iter()
        .map(|it| OffsetPair {
            upstream: number(&it[0]),
            downstream: number(&it[1]),
        })
        .collect()
}

#[test]
fn the_same_records_get_offset_syncs() {
    for case in lines("emit") {
        let mut schedule = SyncSchedule::new(number(&case["offset_lag_max"]));
        let records = items(&case["runs"]).iter().flat_map(|run| {
            let [up, down, count, step] = [0, 1, 2, 3].map(|at| number(&run[at]));
            (0..count).map(move |index| OffsetPair {
                upstream: up + index * step,
                downstream: down + index,
            })
        });
        assert_eq!(
            records
                .filter(|it| schedule.copied(*it))
                .collect::<Vec<_>>(),
            pairs(&case["syncs"]),
            "{}",
            case["id"]
        );
    }
}

/// Returns the history after each of the syncs.
pub(crate) fn histories(syncs: &[OffsetPair]) -> Vec<SyncHistory> {
    let mut all = Vec::from_iter(syncs.first().copied().map(SyncHistory::new));
    for (index, sync) in syncs.iter().enumerate().skip(1) {
        all.push(all[index - 1].clone());
        all[index].add(*sync);
    }
    all
}

#[test]
fn the_same_syncs_are_kept_and_translate_alike() {
    for case in lines("translate") {
        let before = pairs(&case["syncs_before_start"]);
        let skipped = if case["must_read_to_end"] == true {
            before.len().saturating_sub(1)
        } else {
            0
        };
        let history = histories(&[&before[skipped..], &pairs(&case["syncs_live"])].concat()).pop();
        assert_eq!(
            history
                .iter()
                .flat_map(SyncHistory::syncs)
                .collect::<Vec<_>>(),
            pairs(&case["store"]),
            "{}",
            case["id"]
        );
        for row in items(&case["translate"]) {
            let translated = history
                .as_ref()
                .map(|it| it.translate(number(&row[0])).unwrap_or(-1));
            assert_eq!(translated, row[1].as_i64(), "{} {row}", case["id"]);
        }
    }
}

/// The recordings don't say how many syncs MirrorMaker had read when it wrote a checkpoint.
#[test]
fn each_checkpoint_of_a_real_mirror_follows_from_its_syncs() {
    let check = |syncs: &[Value], topic: &str, upstream: i64, recorded: Option<i64>| {
        let own: Vec<_> = syncs
            .iter()
            .filter(|it| it["topic"] == topic && it["partition"] == 0)
            .map(offsets)
            .collect();
        assert!(
            histories(&own)
                .iter()
                .any(|it| it.translate(upstream) == recorded),
            "{topic} {upstream} {recorded:?}"
        );
    };
    let syncs: Vec<_> = lines("live-offset-syncs")
        .iter()
        .map(|it| it["means"].clone())
        .collect();
    for (file, syncs) in [
        ("live-translation", &syncs),
        ("live2-identity", &lines("live2-identity")),
    ] {
        for row in lines(file)
            .iter()
            .filter(|it| it.get("checkpoint").is_some())
        {
            check(
                syncs,
                text(&row["topic"]),
                number(&row["committed_on_A"]),
                row["checkpoint"].as_i64(),
            );
        }
    }
    for it in lines("live-checkpoints")
        .iter()
        .map(|it| checkpoint(&it["means"]))
    {
        check(
            &syncs,
            &it.partition.topic["A.".len()..],
            it.offsets.upstream,
            Some(it.offsets.downstream),
        );
    }
}

#[test]
fn a_checkpoint_goes_back_only_with_its_group() {
    let mut checkpoints = Checkpoints::default();
    for (upstream, offset, is_written) in [
        (1000, 910, true),
        (1000, 910, false),
        (1001, 809, false),
        (10, 1, true),
        (200, 102, true),
    ] {
        let means = json!({ "group": "g", "topic": "t", "partition": 0, "upstream_offset": upstream, "offset": offset });
        assert_eq!(
            checkpoints.advance(&checkpoint(&means), 0),
            is_written,
            "{means}"
        );
    }
}

/// The source has gaps, and the mirror crashes now and then and copies records again.
#[test]
fn a_translation_never_skips_a_record() {
    let mut numbers = Random::new(18);
    let mut random = |below: usize| numbers.index(below);
    for lag_max in 0..40 {
        let source: Vec<i64> = (0..200).filter(|_| random(10) > 0).collect();
        let (mut schedule, mut next, mut target, mut syncs) =
            (SyncSchedule::new(lag_max), 0, Vec::new(), Vec::new());
        while let Some(&upstream) = source.get(next) {
            let record = OffsetPair {
                upstream,
                downstream: target.len() as i64,
            };
            syncs.extend(schedule.copied(record).then_some(record));
            target.push(upstream);
            next += 1;
            if random(80) == 0 {
                (schedule, next) = (SyncSchedule::new(lag_max), next.saturating_sub(random(30)));
            }
        }
        for history in histories(&syncs) {
            let committed = random(201) as i64;
            let read = &target[history.translate(committed).unwrap_or(0) as usize..];
            assert!(
                source
                    .iter()
                    .all(|offset| *offset < committed || read.contains(offset)),
                "{lag_max}"
            );
        }
    }
}
