//! A topic of one partition on three nodes, and what clients do with it.

use std::collections::BTreeSet;

use klamm_harness::in_process::{Cluster, Role, requests};
use klamm_harness::waiting::until;
use klamm_protocol::messages::fetch_response::PartitionData;
use klamm_protocol::{ErrorCode, Uuid};
use klamm_records::batches;

const THREE: &[Role] = &[Role::Both, Role::Both, Role::Both];
/// The acks of a record that all in sync are to have.
pub(crate) const ALL: i16 = -1;
/// The acks of one that the leader is to have.
pub(crate) const LEADER: i16 = 1;

/// A topic of one partition on three nodes.
pub(crate) struct ReplicatedTopic {
    pub(crate) cluster: Cluster,
    topic_id: Uuid,
}

/// Who leads, and who is in sync, as a node knows it.
#[derive(Debug, PartialEq)]
pub(crate) struct LeaderAndIsr {
    pub(crate) leader: i32,
    pub(crate) isr: BTreeSet<i32>,
}

impl ReplicatedTopic {
    pub(crate) fn new(min_insync_replicas: &'static str) -> Self {
        Self::with(&[], min_insync_replicas)
    }

    /// The same on nodes with settings of their own.
    pub(crate) fn with(set: &[&str], min_insync_replicas: &'static str) -> Self {
        Self::among(1, set, min_insync_replicas)
    }

    /// The same as the first of so many partitions, of which the others stay idle.
    pub(crate) fn among(
        num_partitions: i32,
        set: &[&str],
        min_insync_replicas: &'static str,
    ) -> Self {
        let cluster = Cluster::started_with(THREE, set);
        until("all brokers are alive", || cluster.alive(1) == [1, 2, 3]);

        let settings = [("min.insync.replicas", min_insync_replicas)];
        let created = cluster
            .client(1)
            .create(requests::topic("t", num_partitions, 3, &settings));
        // After an election the broker repeats the request, and the topic may exist by then.
        assert!(
            matches!(
                created.error_code,
                ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS
            ),
            "{created:?}"
        );

        let topic = until("the topic is known", || cluster.metadata(1).topics.pop());
        let replicated = Self {
            cluster,
            topic_id: topic.topic_id,
        };
        for id in 1..=3 {
            until("the topic is led", || {
                replicated.seen(id).is_some_and(|seen| seen.leader > 0)
            });
        }
        replicated
    }

    pub(crate) fn seen(&self, by: i32) -> Option<LeaderAndIsr> {
        let metadata = self.cluster.metadata(by);
        let topic = metadata
            .topics
            .iter()
            .find(|topic| topic.topic_id == self.topic_id)?;
        let partition = topic
            .partitions
            .iter()
            .find(|partition| partition.partition_index == 0)?;
        let isr = partition.isr_nodes.iter().copied().collect();
        Some(LeaderAndIsr {
            leader: partition.leader_id,
            isr,
        })
    }

    pub(crate) fn leader(&self, by: i32) -> i32 {
        self.seen(by).map_or(-1, |seen| seen.leader)
    }

    /// Asks a node to take records; the offset they got.
    pub(crate) fn produce(&self, to: i32, acks: i16, values: &[String]) -> Result<i64, ErrorCode> {
        let batch = requests::batch(1000, values);
        let mut request = requests::produce("", 0, &batch);
        request.acks = acks;
        request.timeout_ms = 5000;
        request.topic_data[0].topic_id = self.topic_id;

        let response = self.cluster.ask(to, &request, 13);
        let answer = &response.responses[0].partition_responses[0];
        answer.error_code.check().map(|()| answer.base_offset)
    }

    /// Has records acknowledged by all in sync, by whoever leads.
    pub(crate) fn produce_until_acknowledged(&self, by: i32, value: &str) {
        let values = [value.to_owned()];
        until("a record is acknowledged", || {
            let leader = self.leader(by);
            leader > 0 && self.cluster.is_up(leader) && self.produce(leader, ALL, &values).is_ok()
        });
    }

    /// What a node answers to a consumer in a rack.
    pub(crate) fn fetch(
        &self,
        from: i32,
        offset: i64,
        rack: &'static str,
    ) -> PartitionData<'static> {
        let mut request = requests::fetch("", offset);
        request.rack_id = rack.into();
        request.topics[0].topic_id = self.topic_id;

        let response = self.cluster.ask(from, &request, 16);
        let topic = response
            .responses
            .into_iter()
            .next()
            .expect("the topic is answered");
        topic
            .partitions
            .into_iter()
            .next()
            .expect("the partition is answered")
    }

    /// The bytes that a node gives a consumer, up to its high watermark; leader or not.
    pub(crate) fn read(&self, from: i32) -> (i64, Vec<u8>) {
        let mut bytes = Vec::new();
        let mut offset = 0;
        loop {
            let answer = self.fetch(from, offset, "");
            let records = answer
                .records
                .as_ref()
                .and_then(|records| records.as_bytes())
                .unwrap_or_default();
            if answer.error_code.is_error() || records.is_empty() {
                return (answer.high_watermark, bytes);
            }
            // The last batch may be cut short.
            for batch in batches(records) {
                let batch = batch.unwrap();
                bytes.extend_from_slice(&batch.header().write());
                bytes.extend_from_slice(batch.body());
                offset = batch.header().next_offset();
            }
        }
    }

    pub(crate) fn values(&self, from: i32) -> Vec<String> {
        let (_, bytes) = self.read(from);
        let mut values = Vec::new();
        for batch in batches(&bytes) {
            let batch = batch.unwrap();
            let mut records = batch.records(Default::default()).unwrap();
            while let Some(record) = records.next_record().unwrap() {
                values.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
            }
        }
        values
    }

    /// Waits until all are in sync and what they hold is the same.
    pub(crate) fn settles(&self) {
        let all: BTreeSet<i32> = [1, 2, 3].into();
        until("all are in sync", || {
            (1..=3).all(|id| {
                self.seen(id)
                    .is_some_and(|seen| seen.isr == all && seen.leader > 0)
            })
        });
        until("all replicas are equal", || {
            let first = self.read(1);
            first.0 >= 0 && first == self.read(2) && first == self.read(3)
        })
    }
}
