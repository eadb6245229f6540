//! Answers to Fetch at their limits, for generated partitions, batches and limits.
//!
//! A client takes a piece of a batch for a record that is larger than it allows, so a limit may only cut
//! between batches.

use std::cell::Cell;

use klamm_harness::in_process::{Node, requests};
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use klamm_protocol::{ErrorCode, Records};
use proptest::collection::vec;
use proptest::prelude::*;

/// What a client reads, and within which limits.
#[derive(Debug)]
struct Case {
    /// The bytes in each batch's only record, by partition.
    values: Vec<Vec<usize>>,
    partition_max_bytes: i32,
    max_bytes: i32,
}

fn cases() -> impl Strategy<Value = Case> {
    (vec(vec(1..3000usize, 0..7), 1..7), 0..8000, 0..12_000).prop_map(
        |(values, partition_max_bytes, max_bytes)| Case {
            values,
            partition_max_bytes,
            max_bytes,
        },
    )
}

/// A client with a fetch session.
struct Client<'a> {
    node: &'a Node,
    case: &'a Case,
    topic: String,
    session_id: i32,
    session_epoch: i32,
    /// The sizes of the batches that each partition still has for it.
    left: Vec<Vec<usize>>,
    /// For how many answers in a row each partition has had records and yielded none.
    passed_over: Vec<usize>,
}

#[test]
fn a_limit_cuts_between_batches_and_is_not_waited_at() {
    let disk = klamm_log::disk::simulated::SimulatedDisk::seeded(1);
    let mut node = Node::on_disk(&disk, &["log.dirs=/a"]).started();
    let config = ProptestConfig {
        cases: 40,
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    let number = Cell::new(0);
    proptest!(config, |(case in cases())| {
        number.set(number.get() + 1);
        let mut client = Client::new(&node, &case, format!("topic-{}", number.get()));
        while client.left.iter().any(|left| !left.is_empty()) {
            client.fetch();
        }
    });
    node.stop();
}

impl<'a> Client<'a> {
    /// Writes what the case has, for a client that has read nothing of it.
    fn new(node: &'a Node, case: &'a Case, topic: String) -> Self {
        let count = case.values.len();
        let new = requests::topic(&topic, count as i32, 1, &[]);
        assert_eq!(node.client().create(new).error_code, ErrorCode::NONE);
        let mut left = vec![Vec::new(); count];
        for (index, values) in case.values.iter().enumerate() {
            left[index].extend(
                values
                    .iter()
                    .map(|value| write(node, &topic, index as i32, *value)),
            );
        }
        Self {
            node,
            case,
            topic,
            session_id: 0,
            session_epoch: 0,
            left,
            passed_over: vec![0; count],
        }
    }

    /// Fetches once and checks what comes.
    fn fetch(&mut self) {
        let response = self.node.ask(&self.request(), 12);
        assert_eq!(response.error_code, ErrorCode::NONE);
        (self.session_id, self.session_epoch) = (response.session_id, self.session_epoch + 1);
        let had: Vec<bool> = self.left.iter().map(|left| !left.is_empty()).collect();
        let mut yielded = vec![0; self.left.len()];
        for partition in response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions)
        {
            let index = partition.partition_index as usize;
            yielded[index] = self.take(
                index,
                partition.records.as_ref().and_then(Records::as_bytes),
            );
        }
        assert!(
            yielded.iter().any(|bytes| *bytes > 0),
            "the first partition with records yields a batch"
        );
        for (index, passed_over) in self.passed_over.iter_mut().enumerate() {
            *passed_over = if had[index] && yielded[index] == 0 {
                *passed_over + 1
            } else {
                0
            };
            assert!(*passed_over < had.len(), "partition {index} starves");
        }
    }

    /// The request; it asks for a wait of weeks where the limits let through less than there is. One batch
    /// passes whatever they are.
    fn request(&self) -> FetchRequest<'static> {
        let Case {
            partition_max_bytes,
            max_bytes,
            ..
        } = *self.case;
        let is_cut = |sizes: &[usize], limit: i32| {
            sizes.len() > 1 && sizes.iter().sum::<usize>() > limit as usize
        };
        let is_cut = self
            .left
            .iter()
            .any(|left| is_cut(left, partition_max_bytes))
            || is_cut(&self.left.concat(), max_bytes);
        let partition = |(index, left): (usize, &Vec<usize>)| FetchPartition {
            partition: index as i32,
            fetch_offset: (self.case.values[index].len() - left.len()) as i64,
            partition_max_bytes,
            ..FetchPartition::default()
        };
        let partitions = self.left.iter().enumerate().map(partition).collect();
        FetchRequest {
            max_wait_ms: i32::MAX,
            min_bytes: if is_cut { i32::MAX } else { 1 },
            max_bytes,
            session_id: self.session_id,
            session_epoch: self.session_epoch,
            topics: vec![FetchTopic {
                topic: self.topic.clone().into(),
                partitions,
                ..FetchTopic::default()
            }],
            ..FetchRequest::default()
        }
    }

    /// Takes whole batches off what is left of a partition; their bytes.
    fn take(&mut self, index: usize, bytes: Option<&[u8]>) -> usize {
        let bytes = bytes.unwrap_or_default();
        let sizes: Vec<usize> = klamm_records::batches(bytes)
            .map(|batch| batch.unwrap().header().size())
            .collect();
        assert_eq!(
            sizes.iter().sum::<usize>(),
            bytes.len(),
            "a piece of a batch came"
        );
        let taken: Vec<usize> = self.left[index].drain(..sizes.len()).collect();
        assert_eq!(sizes, taken);
        bytes.len()
    }
}

/// Writes a batch with one record; its size.
fn write(node: &Node, topic: &str, index: i32, value_bytes: usize) -> usize {
    let batch = requests::batch(0, &[vec![7; value_bytes]]);
    node.client().produce(topic, index, &batch).unwrap();
    batch.len()
}
