//! Reads a cluster with plain clients and plain requests to its registry. It shares no code with the tools.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use klamm_client::{
    AclFilter, ConfigResource, ConfigSource, Consumer, ConsumerConfig, Event, ResourceType,
    StartAt, TopicPartition,
};
use klamm_harness::waiting::soon;
use serde_json::Value;

use super::site::Site;
use super::untidy::{self, GROUP, QUEUE, USERS};

/// Descriptions of a part of a cluster, by the name of what they describe.
pub(super) type Facts = BTreeMap<String, String>;

/// A committed record.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct StoredRecord {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp_ms: i64,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: String,
}

/// Fails with only the facts that differ.
#[track_caller]
pub(super) fn assert_equal(source: &Facts, target: &Facts) {
    assert!(!source.is_empty(), "there is nothing to compare");
    let names: BTreeSet<_> = source.keys().chain(target.keys()).collect();
    let differing = names
        .into_iter()
        .filter(|name| source.get(*name) != target.get(*name));
    let lines = differing.map(|name| {
        format!(
            "{name}\n  source: {:?}\n  target: {:?}\n",
            source.get(name),
            target.get(name)
        )
    });
    let differences: String = lines.take(10).collect();
    assert!(
        differences.is_empty(),
        "the clusters differ in\n{differences}"
    );
}

fn fact(name: String, value: impl Debug) -> (String, String) {
    (name, format!("{value:?}"))
}

/// Returns the partition count of each topic that is not the cluster's or the registry's own.
pub(super) fn partition_counts(site: &Site) -> BTreeMap<String, i32> {
    let topics = site
        .runtime
        .block_on(site.admin.list_topics(false))
        .unwrap();
    let own = topics.iter().filter(|topic| !topic.name.starts_with('_'));
    own.map(|topic| (topic.name.to_string(), topic.partitions.len() as i32))
        .collect()
}

/// Returns a topic's records by partition and offset.
pub(super) fn read(site: &Site, topic: &str) -> Vec<StoredRecord> {
    let count = partition_counts(site)[topic];
    let settings = [
        ("bootstrap.servers", &*site.address),
        ("isolation.level", "read_committed"),
        ("enable.partition.eof", "true"),
        ("fetch.max.wait.ms", "5"),
    ];

    let mut stored = Vec::new();
    site.runtime.block_on(async {
        let mut consumer =
            Consumer::new(ConsumerConfig::from_properties(settings).unwrap()).unwrap();
        let mut open: BTreeSet<_> = (0..count)
            .map(|index| TopicPartition::new(topic, index))
            .collect();
        consumer
            .assign(
                open.iter()
                    .map(|partition| (partition.clone(), StartAt::Earliest)),
            )
            .unwrap();
        while !open.is_empty() {
            match soon(consumer.next()).await.unwrap() {
                Event::Records(records) => stored.extend(records.iter().map(|record| {
                    let record = record.unwrap();
                    StoredRecord {
                        partition: records.partition().partition,
                        offset: record.offset,
                        timestamp_ms: record.timestamp,
                        key: record.key.map(Vec::from),
                        value: record.value.map(Vec::from),
                        headers: format!("{:?}", record.headers.collect::<Vec<_>>()),
                    }
                })),
                Event::EndOfPartition { partition, .. } => open.retain(|other| *other != partition),
                _ => {}
            }
        }
    });
    stored.sort_by_key(|record| (record.partition, record.offset));
    stored
}

/// Describes every record with its position. Of a compacted topic only each key's last record in a partition counts,
/// since the source's cleaner keeps running.
pub(super) fn records(site: &Site) -> Facts {
    let mut facts = Facts::new();
    for topic in partition_counts(site).keys() {
        facts.extend(read(site, topic).into_iter().map(|record| {
            let name = match topic.as_str() {
                USERS => format!("{topic}-{}, key {:?}", record.partition, record.key),
                _ => format!("{topic}-{}, offset {}", record.partition, record.offset),
            };
            fact(name, record)
        }));
    }
    facts
}

/// Describes the values that are in force for a topic.
pub(super) fn topic_settings(site: &Site, topic: &str) -> Facts {
    let mut facts = settings(site, ConfigResource::topic(topic), |_| true);
    facts.retain(|name, _| !name.ends_with("klamm.mirror.state"));
    facts
}

pub(super) fn topics(site: &Site) -> Facts {
    let mut facts = Facts::new();
    for (topic, count) in partition_counts(site) {
        facts.extend(topic_settings(site, &topic));
        facts.extend([fact(format!("partitions of {topic}"), count)]);
    }
    facts
}

pub(super) fn topic_rules(site: &Site) -> Facts {
    let defaults = ConfigResource {
        kind: ResourceType::Broker,
        name: String::new(),
    };
    settings(site, defaults, |source| {
        source == ConfigSource::DynamicDefaultBroker
    })
}

pub(super) fn queue_settings(site: &Site) -> Facts {
    settings(site, ConfigResource::group(QUEUE), |source| {
        source == ConfigSource::Group
    })
}

fn settings(site: &Site, resource: ConfigResource, is_wanted: fn(ConfigSource) -> bool) -> Facts {
    let mut described = site
        .runtime
        .block_on(site.admin.describe_configs(&[resource], false))
        .unwrap();
    let (resource, entries) = described.pop().unwrap();
    let wanted = entries
        .unwrap()
        .into_iter()
        .filter(|entry| is_wanted(entry.source));
    wanted
        .map(|entry| fact(format!("{}: {}", resource.name, entry.name), entry.value))
        .collect()
}

pub(super) fn group_offsets(site: &Site) -> Facts {
    let offsets = site
        .runtime
        .block_on(site.admin.list_group_offsets(GROUP, None))
        .unwrap();
    let facts = offsets
        .into_iter()
        .map(|(partition, offset)| fact(format!("{GROUP} in {partition}"), offset.offset));
    facts.collect()
}

pub(super) fn acls(site: &Site) -> Facts {
    let acls = site
        .runtime
        .block_on(site.admin.describe_acls(&AclFilter::default()))
        .unwrap();
    acls.iter()
        .map(|acl| fact(format!("{acl:?}"), "exists"))
        .collect()
}

pub(super) fn quotas(site: &Site) -> Facts {
    let quotas = site
        .runtime
        .block_on(site.admin.describe_client_quotas())
        .unwrap();
    quotas
        .into_iter()
        .map(|(entity, limits)| fact(format!("{entity:?}"), limits))
        .collect()
}

/// Describes all versions with their ids and deletion marks, and all configs and modes.
pub(super) fn registry(site: &Site) -> Facts {
    let get = |path: &str| site.ask_registry("GET", path, Value::Null);
    let mut paths = ["subjects", "config", "mode", "config/cash"]
        .map(str::to_owned)
        .to_vec();
    for subject in get("subjects?deleted=true").unwrap().as_array().unwrap() {
        let subject = subject.as_str().unwrap();
        paths.extend([
            format!("config/{subject}"),
            format!("mode/{subject}"),
            format!("subjects/{subject}/versions"),
        ]);

        let versions = get(&format!("subjects/{subject}/versions?deleted=true")).unwrap();
        let versions = versions.as_array().unwrap().iter();
        paths.extend(
            versions.map(|version| format!("subjects/{subject}/versions/{version}?deleted=true")),
        );
    }

    let describe = |path: String| {
        let mut response = get(&path).unwrap_or_default();
        // The time of a registration is the target's own.
        if let Value::Object(members) = &mut response {
            members.remove("ts");
        }
        (path, response.to_string())
    };
    paths.into_iter().map(describe).collect()
}

/// Works off the queue up to its last job, and returns the jobs that it got. Jobs come in the order of their offsets.
pub(super) fn take_jobs(site: &Site) -> BTreeSet<String> {
    site.runtime.block_on(async {
        let mut worker = untidy::worker(site);
        let mut jobs = BTreeSet::new();
        while !jobs.contains("last") {
            for job in soon(worker.next())
                .await
                .unwrap()
                .batches()
                .iter()
                .flatten()
            {
                let value = String::from_utf8_lossy(job.unwrap().value.unwrap());
                assert!(
                    jobs.insert(value.into_owned()),
                    "a job is in the queue twice"
                );
            }
        }
        jobs
    })
}
