//! Builds an untidy cluster from a seed: topics that have grown, two partitioners, tombstones, aborted transactions, old
//! timestamps, schemas with references and settings, a half-finished queue, groups, ACLs, a quota and a topic rule.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use klamm_backlog::time::now_ms;
use klamm_client::{
    Acknowledgement, ConsumerConfig, GroupOffset, Header, IsolationLevel, OffsetSpec, Producer,
    ProducerConfig, ProducerRecord, ShareConsumer, TopicPartition, crc32_partition_for_key,
    partition_for_key,
};
use klamm_harness::waiting::{equal, soon, until};
use klamm_random::Random;
use serde_json::{Value, json};

use super::site::Site;

/// A compacted topic, whose keys have a schema for some seeds.
pub(super) const USERS: &str = "shop.users";
/// A topic that keeps its old records for ever.
pub(super) const EVENTS: &str = "shop.events";
/// A topic that is written in transactions, and whose values have schemas.
pub(super) const ORDERS: &str = "shop.orders";
pub(super) const QUEUE: &str = "jobs";
pub(super) const GROUP: &str = "billing";

const HOUR_MS: i64 = 3_600_000;

/// What the generator knows of the cluster that it has built.
pub(super) struct Untidy {
    /// The values of the jobs that a worker must still get.
    pub(super) unfinished_jobs: BTreeSet<String>,
    /// Whether a key of `USERS` has records with the same timestamp in two partitions.
    pub(super) has_unordered_key: bool,
    /// Whether the keys of `USERS` have a schema.
    pub(super) has_key_schema: bool,
}

/// The ids of the schemas that records have.
struct SchemaIds {
    user_key: Option<u32>,
    orders: [u32; 2],
}

/// Writes the records of a keyed topic, whose timestamps begin weeks ago.
struct KeyedWriter<'a> {
    site: &'a Site,
    topic: &'a str,
    key_schema: Option<u32>,
    partition_count: i32,
    clock_ms: i64,
}

impl Untidy {
    pub(super) fn build(site: &Site, random: &mut Random) -> Self {
        let partitions = [(); 3].map(|()| random.within(2..5) as i32);
        define(site, partitions, random);
        let ids = register_schemas(site, random);

        let writer = |topic, key_schema, partition_count| KeyedWriter {
            site,
            topic,
            key_schema,
            partition_count,
            clock_ms: now_ms() - 40 * 24 * HOUR_MS,
        };
        let mut users = writer(USERS, ids.user_key, partitions[0]);
        users.write_history(random);
        let has_unordered_key = random.percent(15);
        if has_unordered_key {
            users.write_unordered_key();
        }
        writer(EVENTS, None, partitions[1]).write_history(random);
        if random.percent(50) {
            site.succeed(&format!(
                "topic delete-records {EVENTS}:0 --before 1 --execute"
            ));
        }

        write_transactions(site, ids.orders, partitions[2], random);
        commit_offsets(site, random);
        Self {
            unfinished_jobs: work_on_queue(site, random),
            has_unordered_key,
            has_key_schema: ids.user_key.is_some(),
        }
    }
}

fn define(site: &Site, [users, events, orders]: [i32; 3], random: &mut Random) {
    let compression = random.pick(&["producer", "lz4", "zstd"]);
    let rate = random.within(50_000_000..90_000_000);
    let file = json!({
        "topic-rules": {"shop": {"topics": r"shop\..*", "partitions": "1..40"}},
        "topics": {
            USERS: {"partitions": users, "settings": {
                "cleanup.policy": "compact", "segment.ms": 2 * HOUR_MS, "min.cleanable.dirty.ratio": 0.01,
            }},
            EVENTS: {"partitions": events, "settings": {"retention.ms": -1, "compression.type": compression}},
            ORDERS: {"partitions": orders},
        },
    });
    fs::write(site.directory().join("untidy.json"), file.to_string()).unwrap();
    site.succeed("apply untidy.json --execute");

    site.succeed(&format!(
        "acl add --allow ann --operation read,describe --topic {ORDERS} --group {GROUP}"
    ));
    site.succeed("acl add --allow bob --operation write --topic shop. --prefixed");
    site.succeed(&format!(
        "acl add --deny eve --operation read --topic {}",
        random.pick(&[USERS, EVENTS])
    ));
    site.succeed(&format!("quota set --user ann producer_byte_rate={rate}"));
    site.succeed(&format!(
        "queue create {QUEUE} --partitions 1 --config klamm.share.retry.backoff.ms=0"
    ));
}

fn register_schemas(site: &Site, random: &mut Random) -> SchemaIds {
    let put = |path: &str, body: Value| site.ask_registry("PUT", path, body).unwrap();
    let register = |subject: &str, schema: Value, references: &Value| {
        let body = json!({"schema": schema.to_string(), "references": references});
        let registered = site.ask_registry("POST", &format!("subjects/{subject}/versions"), body);
        registered.unwrap()["id"].as_u64().unwrap() as u32
    };
    let none = json!([]);

    register("retired-value", json!("double"), &none);
    site.ask_registry("DELETE", "subjects/retired-value", Value::Null)
        .unwrap();
    let money =
        json!({"type": "record", "name": "Money", "fields": [{"name": "cents", "type": "long"}]});
    register("money", money, &none);

    let references = json!([{"name": "Money", "subject": "money", "version": 1}]);
    let price = json!({"name": "price", "type": "Money"});
    let note = json!({"name": "note", "type": "string", "default": ""});
    let orders = [json!([price]), json!([price, note])].map(|fields| {
        let order = json!({"type": "record", "name": "Order", "fields": fields});
        register(&format!("{ORDERS}-value"), order, &references)
    });
    // Two subjects share this id.
    register("planned-value", json!("string"), &none);
    let user_key = random
        .percent(50)
        .then(|| register(&format!("{USERS}-key"), json!("string"), &none));

    let levels = ["FULL", "FORWARD", "FULL_TRANSITIVE", "NONE"];
    put("config", json!({"compatibility": random.pick(&levels)}));
    put(
        &format!("config/{ORDERS}-value"),
        json!({"compatibility": random.pick(&levels), "normalize": true}),
    );
    put("config/cash", json!({"alias": "money"}));
    if random.percent(50) {
        put("mode/planned-value", json!({"mode": "READONLY"}));
    }
    SchemaIds { user_key, orders }
}

fn with_schema(id: u32, data: &[u8]) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), data].concat()
}

fn producer(site: &Site, more: &[(&str, &str)]) -> Producer {
    let settings = [("bootstrap.servers", &*site.address)]
        .into_iter()
        .chain(more.iter().copied());
    Producer::new(ProducerConfig::from_properties(settings).unwrap()).unwrap()
}

impl KeyedWriter<'_> {
    /// Writes in rounds. Between them the topic may grow, and its producers may change their partitioner.
    fn write_history(&mut self, random: &mut Random) {
        let partitioners = [partition_for_key, crc32_partition_for_key];
        let mut partitioner = *random.pick(&partitioners);
        for round in 0..random.within(2..5) {
            if round > 0 && random.percent(40) {
                self.partition_count += random.within(1..3) as i32;
                self.site.succeed(&format!(
                    "topic alter {} --partitions {}",
                    self.topic, self.partition_count
                ));
            }
            if random.percent(20) {
                partitioner = *random.pick(&partitioners);
            }

            self.site.runtime.block_on(async {
                let producer = producer(
                    self.site,
                    &[("compression.type", random.pick::<&str>(&["none", "gzip"]))],
                );
                let mut deliveries = Vec::new();
                for _ in 0..random.within(20..60) {
                    self.clock_ms += random.within(1..1000) as i64;
                    let key = self.key(&format!("user-{}", random.below(25)));
                    let value = random
                        .percent(75)
                        .then(|| format!("value at {}", self.clock_ms));
                    let trace = random.bytes(4);
                    let record = ProducerRecord {
                        topic: self.topic,
                        partition: Some(partitioner(&key, self.partition_count)),
                        timestamp_ms: Some(self.clock_ms),
                        key: Some(&key),
                        value: value.as_deref().map(str::as_bytes),
                        headers: &[Header {
                            key: b"trace",
                            value: Some(&trace),
                        }],
                    };
                    deliveries.push(producer.send(record).await.unwrap());
                }
                producer.flush().await;
                for delivery in deliveries {
                    delivery.await.unwrap();
                }
            });
            // The next round begins a new segment, so that the cleaner compacts this one.
            self.clock_ms += 3 * HOUR_MS;
        }
    }

    fn write_unordered_key(&self) {
        self.site.runtime.block_on(async {
            let producer = producer(self.site, &[]);
            let key = self.key("twin");
            for (partition, value) in [(0, "left"), (1, "right")] {
                let record = ProducerRecord::new(self.topic).key(&key).value(value);
                let record = record.partition(partition).timestamp_ms(self.clock_ms);
                producer.send(record).await.unwrap().await.unwrap();
            }
        });
    }

    fn key(&self, name: &str) -> Vec<u8> {
        match self.key_schema {
            // Avro writes a short string as twice its length, and its bytes.
            Some(id) => with_schema(id, &[&[2 * name.len() as u8], name.as_bytes()].concat()),
            None => name.as_bytes().to_vec(),
        }
    }
}

fn write_transactions(site: &Site, schemas: [u32; 2], partition_count: i32, random: &mut Random) {
    site.runtime.block_on(async {
        let producer = producer(site, &[("transactional.id", "orders"), ("linger.ms", "0")]);
        producer.init_transactions().await.unwrap();
        for transaction in 0..random.within(3..6) {
            producer.begin_transaction().unwrap();
            for _ in 0..random.within(1..8) {
                let key = format!("order-{}", random.below(10));
                let cents = 2 * random.below(60) as u8;
                let value = match random.index(2) {
                    0 => with_schema(schemas[0], &[cents]),
                    _ => with_schema(schemas[1], &[cents, 0]),
                };
                drop(
                    producer
                        .send(ProducerRecord::new(ORDERS).key(&key).value(&value))
                        .await
                        .unwrap(),
                );
            }
            producer.flush().await;

            if transaction == 1 || transaction > 1 && random.percent(30) {
                producer.abort_transaction().await.unwrap();
            } else {
                producer.commit_transaction().await.unwrap();
            }
        }
    });

    until("the last markers are written", || {
        let [stable, ends] = [
            IsolationLevel::ReadCommitted,
            IsolationLevel::ReadUncommitted,
        ]
        .map(|isolation| ends(site, ORDERS, partition_count, isolation));
        equal(stable, ends)
    });
}

fn ends(
    site: &Site,
    topic: &str,
    count: i32,
    isolation: IsolationLevel,
) -> Vec<(TopicPartition, i64)> {
    let specs = (0..count)
        .map(|index| (TopicPartition::new(topic, index), OffsetSpec::Latest))
        .collect();
    let listed = site
        .runtime
        .block_on(site.admin.list_offsets(&specs, isolation))
        .unwrap();
    let ends = listed
        .into_iter()
        .map(|(partition, end)| (partition, end.unwrap().offset.unwrap()));
    ends.collect()
}

fn commit_offsets(site: &Site, random: &mut Random) {
    let ends = ends(site, ORDERS, 2, IsolationLevel::ReadCommitted).into_iter();
    let offsets = ends.map(|(partition, end)| {
        (
            partition,
            GroupOffset::new(random.below(end as u64 + 1) as i64),
        )
    });
    let offsets: BTreeMap<_, _> = offsets.collect();
    for (_, outcome) in site
        .runtime
        .block_on(site.admin.alter_group_offsets(GROUP, &offsets))
        .unwrap()
    {
        outcome.unwrap();
    }
}

/// Finishes, rejects and releases jobs, and returns the unfinished ones. The last job is among them.
fn work_on_queue(site: &Site, random: &mut Random) -> BTreeSet<String> {
    let mut unfinished: BTreeSet<_> = (0..random.within(5..20))
        .map(|number| format!("job-{number}"))
        .collect();
    site.runtime.block_on(async {
        let producer = producer(site, &[("linger.ms", "1000")]);
        for job in &unfinished {
            drop(
                producer
                    .send(ProducerRecord::new(QUEUE).value(job))
                    .await
                    .unwrap(),
            );
        }
        producer.flush().await;

        let mut worker = worker(site);
        let jobs = soon(worker.next()).await.unwrap();
        for job in jobs.batches().iter().flatten() {
            let job = job.unwrap();
            let choices = [
                Acknowledgement::Accept,
                Acknowledgement::Reject,
                Acknowledgement::Release,
            ];
            let acknowledgement = *random.pick(&choices);
            if acknowledgement != Acknowledgement::Release {
                unfinished.remove(str::from_utf8(job.value.unwrap()).unwrap());
            }
            worker.acknowledge(job.offset, acknowledgement);
        }
        worker.close().await.unwrap();

        let last = producer
            .send(ProducerRecord::new(QUEUE).value("last"))
            .await
            .unwrap();
        producer.flush().await;
        last.await.unwrap();
    });

    until("the dead letters are written", || {
        let states = site
            .runtime
            .block_on(klamm_backlog::shares::read(&site.admin, QUEUE))
            .unwrap();
        states.values().all(|state| state.counts().unwritten == 0)
    });
    unfinished.insert("last".to_owned());
    unfinished
}

pub(super) fn worker(site: &Site) -> ShareConsumer {
    let settings = [("bootstrap.servers", &*site.address), ("group.id", QUEUE)];
    let worker = ShareConsumer::new(ConsumerConfig::from_properties(settings).unwrap()).unwrap();
    worker.subscribe([QUEUE]);
    worker
}
