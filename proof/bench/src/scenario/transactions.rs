//! Small transactions, one after another: the cost of a commit.

use std::time::SystemTime;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use klamm_protocol::messages::{EndTxnRequest, InitProducerIdRequest, ProduceRequest};
use klamm_records::{BatchBuilder, NewRecord};

use super::Goal::AtLeast;
use super::{Figures, Metric, Scenario, Stage};
use crate::failure::Result;
use crate::load::{Tally, Worker, measure};
use crate::wire::{Connection, Coordinator, PRODUCE_VERSION, Topic, retrying};

const PRODUCERS: usize = 32;
const PARTITIONS: i32 = 2;
const VALUE_BYTES: usize = 100;
const TIMEOUT_MS: i32 = 60_000;
/// The version of InitProducerId and EndTxn that producers of transaction version 2 send.
const VERSION: i16 = 5;

pub(super) fn scenario() -> Scenario {
    Scenario {
        name: "transactions".to_owned(),
        about: format!(
            "{PRODUCERS} producers commit transactions of one {VALUE_BYTES}-byte record on each of \
             {PARTITIONS} partitions, transaction.version 2"
        ),
        floor: None,
        is_quick: false,
        metrics: vec![
            Metric::new("commits/CPU s").against_kafka(AtLeast(4.0)),
            Metric::new("commits/s"),
        ],
        rounds_max: u32::MAX,
        run: Box::new(run),
    }
}

fn run(stage: &Stage<'_>) -> Result<Figures> {
    let node = stage.node()?;
    stage.with_topic(&node, PARTITIONS, &[], |topic| {
        let mut workers: Vec<Worker<'_>> = Vec::new();
        for number in 0..PRODUCERS {
            let mut producer = Producer::init(
                Connection::open(node.address())?,
                format!("{}-{number}", topic.name),
            )?;
            workers.push(Box::new(move |tally: &Tally| {
                while !tally.is_stopped() {
                    producer.produce(topic)?;
                    producer.commit()?;
                    tally.add(1, VALUE_BYTES * PARTITIONS as usize);
                }
                Ok(())
            }));
        }
        let reading = measure(&[node.pid()], stage.warm_up(), stage.counted(), workers)?;
        Ok(Figures::of(
            &reading,
            [
                reading.requests_per_cpu_second(),
                reading.requests / reading.seconds,
            ],
        ))
    })
}

struct Producer {
    connection: Connection,
    transactional_id: String,
    id: i64,
    epoch: i16,
}

impl Producer {
    fn init(mut connection: Connection, transactional_id: String) -> Result<Self> {
        Coordinator::Transaction.find(&mut connection, &transactional_id)?;
        let request = InitProducerIdRequest {
            transactional_id: Some(transactional_id.clone().into()),
            transaction_timeout_ms: TIMEOUT_MS,
            ..Default::default()
        };
        let answer = retrying("InitProducerId", || {
            connection
                .call(&request, VERSION)
                .map(|it| (it.error_code, it))
        })?;
        Ok(Self {
            connection,
            transactional_id,
            id: answer.producer_id,
            epoch: answer.producer_epoch,
        })
    }

    fn produce(&mut self, topic: &Topic) -> Result<()> {
        let timestamp = SystemTime::UNIX_EPOCH
            .elapsed()
            .unwrap_or_default()
            .as_millis() as i64;
        let mut batch = BatchBuilder::new(0)
            .producer(self.id, self.epoch, 0)
            .transactional(true);
        batch.append(&NewRecord {
            timestamp,
            value: Some(&[b'v'; VALUE_BYTES]),
            ..NewRecord::default()
        });
        let batch = batch.build();
        let data = |index| PartitionProduceData {
            index,
            records: Some(batch.as_slice().into()),
        };
        let partition_data = (0..PARTITIONS).map(data).collect();
        let request = ProduceRequest {
            transactional_id: Some(self.transactional_id.as_str().into()),
            acks: -1,
            timeout_ms: TIMEOUT_MS,
            topic_data: vec![TopicProduceData {
                topic_id: topic.id,
                partition_data,
                ..Default::default()
            }],
        };
        retrying("Produce", || {
            let answer = self.connection.call(&request, PRODUCE_VERSION)?;
            let partitions = answer
                .responses
                .iter()
                .flat_map(|topic| &topic.partition_responses);
            let error = partitions
                .map(|partition| partition.error_code)
                .find(|code| code.is_error());
            Ok((error.unwrap_or(ErrorCode::NONE), ()))
        })
    }

    fn commit(&mut self) -> Result<()> {
        let request = EndTxnRequest {
            transactional_id: self.transactional_id.as_str().into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed: true,
        };
        let answer = retrying("EndTxn", || {
            self.connection
                .call(&request, VERSION)
                .map(|it| (it.error_code, it))
        })?;
        (self.id, self.epoch) = (answer.producer_id, answer.producer_epoch);
        Ok(())
    }
}
