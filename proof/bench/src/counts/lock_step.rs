//! The requests of the everyday load in a fixed order. Each is sent only when all nodes have come to rest.
//!
//! One of 20 idempotent producers sends a keyed record with `acks=all`. In each of two groups, one of three
//! members gets it from a fetch that was waiting in a session, and fetches again.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use klamm_harness::waiting::Wait;
use klamm_protocol::Records;
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use klamm_protocol::messages::{FetchRequest, InitProducerIdRequest};
use klamm_random::Random;
use klamm_records::{BatchBuilder, NewRecord};

use crate::failure::{Failure, Result, accepted};
use crate::process::is_asleep;
use crate::target::Cluster;
use crate::wire::{
    Acks, Connection, FETCH_VERSION, PreparedBatch, Topic, check_produced, now_ms, produce_frame,
    retrying,
};

/// The records of one pass.
pub(super) const RECORDS: usize = 500;
const PRODUCERS: usize = 20;
const GROUPS: usize = 2;
const MEMBERS: i32 = 3;
const VALUE: [u8; 1000] = [0; 1000];
const INIT_VERSION: i16 = 4;
/// No fetch is to end by its time.
const FETCH_WAIT_MS: i32 = 3_600_000;
const LOOK: Duration = Duration::from_millis(1);
/// A node that is sent many requests a second counts as busy, and then acts by the clock.
const PAUSE: Duration = Duration::from_millis(3);
const REST_TIME_MAX: Duration = Duration::from_secs(60);

/// The clients' connections, and their positions.
pub(super) struct LockStep<'a> {
    topic: &'a Topic,
    pids: Vec<u32>,
    leaders: Vec<usize>,
    end_offsets: Vec<i64>,
    producers: Vec<Producer>,
    /// By group, member and node.
    sessions: BTreeMap<(usize, i32, usize), Session>,
}

struct Producer {
    id: i64,
    /// One for each node.
    connections: Vec<Connection>,
    sequences: Vec<i32>,
}

/// A fetch session, in which a request is always waiting.
struct Session {
    connection: Connection,
    id: i32,
    epoch: i32,
}

impl<'a> LockStep<'a> {
    /// Connects to an empty topic.
    pub(super) fn start(cluster: &Cluster, topic: &'a Topic) -> Result<Self> {
        let (nodes, partitions) = (cluster.addresses(), topic.partitions as usize);
        let leaders = topic.leaders(nodes[0])?;
        let producer = |_| {
            let mut connections = nodes
                .iter()
                .map(|node| Connection::open(*node))
                .collect::<Result<Vec<_>>>()?;
            let request = InitProducerIdRequest {
                transactional_id: None,
                ..Default::default()
            };
            let id = retrying("InitProducerId", || {
                let response = connections[0].call(&request, INIT_VERSION)?;
                Ok((response.error_code, response.producer_id))
            })?;
            Ok(Producer {
                id,
                connections,
                sequences: vec![0; partitions],
            })
        };
        let producers = (0..PRODUCERS).map(producer).collect::<Result<_>>()?;
        let mut assigned: BTreeMap<_, Vec<(i32, i64)>> = BTreeMap::new();
        for (group, partition) in
            (0..GROUPS).flat_map(|group| (0..topic.partitions).map(move |at| (group, at)))
        {
            let key = (
                group,
                member_of(topic, partition),
                leaders[partition as usize],
            );
            assigned.entry(key).or_default().push((partition, 0));
        }
        let mut sessions = BTreeMap::new();
        for (key, positions) in assigned {
            sessions.insert(
                key,
                Session::open(Connection::open(nodes[key.2])?, topic, &positions)?,
            );
        }
        Ok(Self {
            topic,
            pids: cluster.pids(),
            leaders,
            end_offsets: vec![0; partitions],
            producers,
            sessions,
        })
    }

    /// Sends and reads [`RECORDS`] records, from the same producers to the same partitions in every pass.
    pub(super) fn pass(&mut self) -> Result<()> {
        let mut random = Random::new(1);
        for number in 0..RECORDS {
            let partition = random.index(self.leaders.len());
            self.produce(number % PRODUCERS, partition)?;
            for group in 0..GROUPS {
                self.wait_for_rest()?;
                let key = (
                    group,
                    member_of(self.topic, partition as i32),
                    self.leaders[partition],
                );
                let session = self
                    .sessions
                    .get_mut(&key)
                    .expect("every partition is in a session");
                session.read(self.topic, partition as i32, self.end_offsets[partition])?;
            }
            self.end_offsets[partition] += 1;
            thread::sleep(PAUSE);
            self.wait_for_rest()?;
        }
        Ok(())
    }

    fn produce(&mut self, producer: usize, partition: usize) -> Result<()> {
        let Producer {
            id,
            connections,
            sequences,
        } = &mut self.producers[producer];
        let mut builder = BatchBuilder::new(0).producer(*id, 0, sequences[partition]);
        sequences[partition] += 1;
        builder.append(&NewRecord {
            timestamp: now_ms(),
            key: Some(b"123456"),
            value: Some(&VALUE),
            headers: &[],
        });
        let batch = PreparedBatch {
            bytes: builder.build(),
            records: 1,
            payload_bytes: VALUE.len(),
        };
        let connection = &mut connections[self.leaders[partition]];
        connection.send(&produce_frame(
            self.topic,
            &[partition as i32],
            &batch,
            Acks::All,
        )?)?;
        check_produced(connection.receive()?)
    }

    fn wait_for_rest(&self) -> Result<()> {
        let wait = Wait::new("the nodes to come to rest").within(REST_TIME_MAX);
        wait.every(LOOK).until(|| {
            // A thread may wake one that was already looked at, so all are looked at twice.
            let mut twice = self.pids.iter().chain(&self.pids);
            Ok(twice.all(|pid| is_asleep(*pid)))
        })
    }
}

fn member_of(topic: &Topic, partition: i32) -> i32 {
    partition * MEMBERS / topic.partitions
}

impl Session {
    fn open(connection: Connection, topic: &Topic, positions: &[(i32, i64)]) -> Result<Self> {
        let mut session = Self {
            connection,
            id: 0,
            epoch: 0,
        };
        session.ask(topic, positions, 0)?;
        let response = session
            .connection
            .answer::<FetchRequest<'_>>(FETCH_VERSION)?;
        accepted("Fetch", response.error_code)?;
        if response.session_id == 0 {
            return Err(Failure::Other(
                "the broker has opened no fetch session".to_owned(),
            ));
        }
        session.id = response.session_id;
        session.ask(topic, &[], FETCH_WAIT_MS).map(|()| session)
    }

    /// Fails unless the next records are those at this offset, and then fetches from the one after it.
    fn read(&mut self, topic: &Topic, partition: i32, offset: i64) -> Result<()> {
        loop {
            let response = self.connection.answer::<FetchRequest<'_>>(FETCH_VERSION)?;
            accepted("Fetch", response.error_code)?;
            for part in response
                .responses
                .iter()
                .flat_map(|topic| &topic.partitions)
            {
                accepted("Fetch", part.error_code)?;
                let records = part
                    .records
                    .as_ref()
                    .and_then(Records::as_bytes)
                    .unwrap_or_default();
                if part.partition_index == partition && records.starts_with(&offset.to_be_bytes()) {
                    return self.ask(topic, &[(partition, offset + 1)], FETCH_WAIT_MS);
                } else if !records.is_empty() {
                    return Err(Failure::Other(format!(
                        "a fetch gave other records than {partition}@{offset}"
                    )));
                }
            }
            self.ask(topic, &[], FETCH_WAIT_MS)?;
        }
    }

    fn ask(&mut self, topic: &Topic, changed: &[(i32, i64)], max_wait_ms: i32) -> Result<()> {
        let position = |&(partition, fetch_offset): &(i32, i64)| FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let partitions = changed.iter().map(position).collect();
        let topic = FetchTopic {
            topic_id: topic.id,
            partitions,
            ..Default::default()
        };
        let request = FetchRequest {
            max_wait_ms,
            min_bytes: 1,
            session_id: self.id,
            session_epoch: self.epoch,
            topics: if changed.is_empty() {
                Vec::new()
            } else {
                vec![topic]
            },
            ..Default::default()
        };
        self.epoch += 1;
        self.connection.ask(&request, FETCH_VERSION)
    }
}
