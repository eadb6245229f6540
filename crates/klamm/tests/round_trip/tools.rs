//! Runs each tool with a crash, and compares what it promises to carry.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use klamm_harness::process::Process;
use klamm_harness::waiting::{equal, until};
use serde_json::{Value, json};

use super::Trip;
use super::facts::{self, Facts, StoredRecord};
use super::site::Site;
use super::tripwire::Steps;
use super::untidy::{EVENTS, ORDERS, USERS};

type Observer = fn(&Site) -> Facts;

/// What a cluster is without its records.
const DEFINITIONS: [Observer; 5] = [
    facts::topics,
    facts::queue_settings,
    facts::acls,
    facts::quotas,
    facts::registry,
];

impl Trip {
    /// Runs a command against the target, kills it at one of its first `steps_max` writes, and then repeats it.
    #[track_caller]
    fn write_with_crash(&mut self, line: &str, steps_max: u64) {
        let command = self.target.command(line);
        match self.target.interrupt(
            command,
            (Steps::Writes, steps_max),
            &mut self.random,
            || false,
        ) {
            Some(run) => assert_eq!(run.code, 0, "{line}: {run:?}"),
            // A promotion that was killed after its last write is complete, and is not repeated.
            None => {
                let run = self.target.run(line);
                assert!(
                    run.code == 0 || run.err.contains("is already promoted"),
                    "{line}: {run:?}"
                );
            }
        }
    }

    #[track_caller]
    fn assert_equal(&self, observers: &[Observer]) {
        for observe in observers {
            facts::assert_equal(&observe(&self.source), &observe(&self.target));
        }
    }

    /// Checks the records with their offsets, and where the consumers and the workers continue.
    #[track_caller]
    fn assert_equal_data(&self) {
        self.assert_equal(&[facts::records, facts::group_offsets]);
        assert_eq!(facts::take_jobs(&self.target), self.untidy.unfinished_jobs);
    }
}

pub(super) fn back_up_and_restore(trip: &mut Trip) {
    let location = trip.source.directory().join("backup").display().to_string();
    let backup = format!("backup --to {location} --once");
    let command = trip.source.command(&backup);
    match trip
        .source
        .interrupt(command, (Steps::Requests, 60), &mut trip.random, || false)
    {
        Some(run) => assert_eq!(run.code, 0, "{run:?}"),
        None => drop(trip.source.succeed(&backup)),
    }

    let registry = &trip.target.registry_url;
    trip.write_with_crash(
        &format!("restore --from {location} --registry {registry} --execute"),
        50,
    );
    trip.assert_equal(&DEFINITIONS);
    trip.assert_equal(&[facts::topic_rules]);
    trip.assert_equal_data();
}

pub(super) fn migrate(trip: &mut Trip) {
    let Trip { source, target, .. } = &trip;
    let clusters = format!(
        "--from {} --from-registry {} --to {} --to-registry {}",
        source.address, source.registry_url, target.address, target.registry_url
    );
    trip.write_with_crash(&format!("migrate --execute --once {clusters}"), 60);
    trip.write_with_crash(&format!("migrate finish {clusters}"), 40);

    trip.assert_equal(&DEFINITIONS);
    trip.assert_equal_data();
}

pub(super) fn mirror_and_promote(trip: &mut Trip) {
    let file = format!(
        "clusters=A,B\nA.bootstrap.servers={}\nB.bootstrap.servers={}\nA->B.enabled=true\nA->B.topics.exclude=_.*\n",
        trip.source.address, trip.target.address
    );
    fs::write(trip.target.directory().join("mm2.properties"), file).unwrap();

    // The mirror is stopped as soon as it has created the topics, so the promotion has records left to copy.
    let topics = facts::partition_counts(&trip.source);
    let has_topics = || equal(facts::partition_counts(&trip.target), topics.clone());
    let mirror = || {
        trip.target
            .command("mirror --exact --config mm2.properties")
    };
    let ended = trip
        .target
        .interrupt(mirror(), (Steps::Writes, 12), &mut trip.random, || {
            has_topics().is_ok()
        });
    assert!(ended.is_none(), "{ended:?}");
    let restarted = Process::spawn_with_input(&mut mirror(), b"").unwrap();
    until("the mirror has created all topics", has_topics);
    drop(restarted);

    trip.write_with_crash("mirror promote --config mm2.properties", 40);
    trip.assert_equal(&[facts::topics]);
    // A grant by prefix would also open the target's own topics, so a mirror leaves it out.
    let mut literal = facts::acls(&trip.source);
    literal.retain(|acl, _| !acl.contains("Prefixed"));
    facts::assert_equal(&literal, &facts::acls(&trip.target));
    trip.assert_equal_data();
}

pub(super) fn export_and_apply(trip: &mut Trip) {
    let exported = trip
        .source
        .succeed(&format!("export --registry {}", trip.source.registry_url));
    fs::write(trip.target.directory().join("cluster.yaml"), exported).unwrap();

    let registry = &trip.target.registry_url;
    trip.write_with_crash(
        &format!("apply cluster.yaml --registry {registry} --execute"),
        35,
    );
    trip.assert_equal(&DEFINITIONS);
    trip.assert_equal(&[facts::topic_rules]);
}

pub(super) fn copy_topics(trip: &mut Trip) {
    let Trip { source, target, .. } = &trip;
    source.succeed(&format!(
        "profile create target -b {} --registry {}",
        target.address, target.registry_url
    ));
    // These take the source's ids, so that all schemas get other ones.
    for number in 0..6 {
        let schema = json!({"type": "fixed", "name": "Other", "size": number}).to_string();
        target.ask_registry(
            "POST",
            &format!("subjects/other-{number}/versions"),
            json!({"schema": schema}),
        );
    }

    let limits_retention = trip.random.percent(25);
    if limits_retention {
        let rules = json!({"topic-rules": {"short": {"topics": ".*events", "settings": {"retention.ms": "1h..30d"}}}});
        fs::write(
            trip.target.directory().join("rules.json"),
            rules.to_string(),
        )
        .unwrap();
        trip.target.succeed("apply rules.json --execute");
    }

    for topic in [USERS, EVENTS, ORDERS] {
        let options = *trip.random.pick(&[
            "",
            " --to-partitions 7",
            " --to-partitions 1",
            " --partitioner crc32",
        ]);
        let has_key_schema = topic == USERS && trip.untidy.has_key_schema;
        let places_keys =
            !options.is_empty() && !keeps_count(trip, topic, options) || has_key_schema;
        let expected_flag = match topic {
            USERS if places_keys && trip.untidy.has_unordered_key => Some("--allow-reordering"),
            EVENTS if limits_retention => Some("--allow-data-loss"),
            _ => None,
        };

        let line = format!(
            "topic copy {topic} --to-profile target --registry {}{options}",
            trip.source.registry_url
        );
        match expected_flag {
            Some(flag) => assert_stopped(trip, topic, &line, flag),
            None => {
                copy_with_crash(trip, topic, &line);
                assert_copied(trip, topic, places_keys);
            }
        }
    }
}

fn keeps_count(trip: &Trip, topic: &str, options: &str) -> bool {
    options
        == format!(
            " --to-partitions {}",
            facts::partition_counts(&trip.source)[topic]
        )
}

/// A dry run and the copy give the same verdict, and neither creates the topic.
fn assert_stopped(trip: &Trip, topic: &str, line: &str, flag: &str) {
    for line in [line, &format!("{line} --dry-run")] {
        let run = trip.source.run(line);
        assert!(run.code == 1 && run.err.contains(flag), "{line}: {run:?}");
    }
    assert!(!facts::partition_counts(&trip.target).contains_key(topic));
}

/// A copy does not continue. It rejects a target with records, which the user then deletes.
fn copy_with_crash(trip: &mut Trip, topic: &str, line: &str) {
    let command = trip.source.command(line);
    let ended = trip
        .target
        .interrupt(command, (Steps::Writes, 8), &mut trip.random, || false);
    let run = ended.unwrap_or_else(|| trip.source.run(line));
    if run.code != 0 {
        assert!(run.err.contains("has records already"), "{line}: {run:?}");
        trip.target.succeed(&format!("topic delete {topic}"));
        trip.source.succeed(line);
    }
}

fn assert_copied(trip: &Trip, topic: &str, places_keys: bool) {
    let Trip {
        source,
        target,
        untidy,
        ..
    } = trip;
    let mut originals = facts::read(source, topic);
    let copies = facts::read(target, topic);
    if places_keys {
        let places: BTreeSet<_> = copies
            .iter()
            .map(|copy| (&copy.key, copy.partition))
            .collect();
        let keys: BTreeSet<_> = copies.iter().map(|copy| &copy.key).collect();
        assert_eq!(
            places.len(),
            keys.len(),
            "a key of {topic} is in several partitions"
        );
        // The generator's clock only advances. Only one partition has each key of `ORDERS`, whose timestamps may repeat.
        originals.sort_by_key(|record| record.timestamp_ms);
    }

    let histories = |site: &Site, records: &[StoredRecord]| {
        let mut schemas = SchemaTexts {
            site,
            texts: BTreeMap::new(),
        };
        let mut facts = Facts::new();
        for record in records {
            let key = schemas.describe(&record.key, topic == USERS && untidy.has_key_schema);
            let value = schemas.describe(&record.value, topic == ORDERS);
            let partition = (!places_keys).then_some(record.partition);
            let history = facts
                .entry(format!("{topic}, key {key}, partition {partition:?}"))
                .or_default();
            // The source's cleaner keeps running, so only the last record of a compacted key is certain.
            if topic == USERS {
                history.clear();
            }
            *history += &format!("{} {value} {}; ", record.timestamp_ms, record.headers);
        }
        facts
    };
    facts::assert_equal(&histories(source, &originals), &histories(target, &copies));
    facts::assert_equal(
        &facts::topic_settings(source, topic),
        &facts::topic_settings(target, topic),
    );

    let subject = |site: &Site| {
        let get = |path: String| site.ask_registry("GET", &path, Value::Null);
        let latest = get(format!("subjects/{topic}-value/versions/latest"));
        let latest = latest.map(|latest| [latest["version"].clone(), latest["schema"].clone()]);
        (latest, get(format!("config/{topic}-value")))
    };
    assert_eq!(subject(source), subject(target));
}

/// Replaces schema ids with what they mean in one registry.
struct SchemaTexts<'a> {
    site: &'a Site,
    texts: BTreeMap<u32, String>,
}

impl SchemaTexts<'_> {
    fn describe(&mut self, data: &Option<Vec<u8>>, has_schema: bool) -> String {
        let data = match data {
            Some(data) if has_schema => data,
            _ => return format!("{:?}", data.as_deref().map(String::from_utf8_lossy)),
        };
        let id = u32::from_be_bytes(data[1..5].try_into().unwrap());
        let text = self.texts.entry(id).or_insert_with(|| {
            let schema = self
                .site
                .ask_registry("GET", &format!("schemas/ids/{id}"), Value::Null);
            schema.unwrap()["schema"].to_string()
        });
        format!("{text} {:?}", &data[5..])
    }
}
