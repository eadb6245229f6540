//! `klamm transaction abort`.

use clap::Args;
use klamm_client::{Admin, OpenTransaction, TopicPartition, TransactionFilter};

use crate::advice::sort_out;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::Output;
use crate::printable::printable;

const EXAMPLES: &str = "\
A transaction that its coordinator knows is aborted on all of its partitions, and its producer is
fenced. A hanging one (klamm transaction find-hanging) is aborted on the given partition.

Examples:
  klamm transaction abort --transactional-id billing-1
  klamm transaction abort orders 3                     all that are open on the partition
  klamm transaction abort orders 3 --producer-id 4000";

/// Abort open transactions
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Abort {
    /// The topic
    #[arg(required_unless_present = "transactional_id", requires = "partition")]
    topic: Option<String>,

    /// The partition
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,

    /// Only the transaction of this producer
    #[arg(long, value_name = "ID")]
    producer_id: Option<i64>,

    /// The transaction of this transactional id, instead of those of a partition
    #[arg(long, value_name = "ID", conflicts_with_all = ["topic", "producer_id"])]
    transactional_id: Option<String>,

    #[command(flatten)]
    connection: Connection,
}

impl Abort {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let mut output = Output::stdout();
        if let Some(id) = &self.transactional_id {
            output.line(fence(&admin, id).await?)?;
        }
        if let Some((topic, index)) = self.topic.as_ref().zip(self.partition) {
            let open = self.open(&admin, TopicPartition::new(topic, index)).await?;
            if open.is_empty() {
                return Err(Failure::new(format!("{topic}-{index} has no such transaction")));
            }
            for transaction in open {
                output.line(abort(&admin, transaction).await?)?;
                output.flush()?;
            }
        }
        output.flush()
    }

    async fn open(&self, admin: &Admin, partition: TopicPartition) -> Result<Vec<OpenTransaction>, Failure> {
        let outcomes = admin.describe_producers(std::slice::from_ref(&partition)).await?;
        let (described, result) = sort_out(outcomes, |partition| partition.to_string());
        result?;
        let producers = described.into_iter().flat_map(|(_, producers)| producers);
        let open = producers.filter(|producer| {
            producer.current_transaction_start_offset.is_some()
                && self.producer_id.is_none_or(|id| id == producer.producer_id)
        });
        let transaction = |producer: klamm_client::ProducerState| OpenTransaction {
            partition: partition.clone(),
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch as i16,
            coordinator_epoch: producer.coordinator_epoch,
        };
        Ok(open.map(transaction).collect())
    }
}

/// Aborts through the coordinator if it knows the transaction. A marker behind its back would let
/// the producer commit the other partitions.
async fn abort(admin: &Admin, open: OpenTransaction) -> Result<String, Failure> {
    let filter = TransactionFilter { producer_ids: vec![open.producer_id], ..TransactionFilter::default() };
    for listed in admin.list_transactions(&filter).await? {
        let known = admin.describe_transaction(&listed.transactional_id).await?;
        if known.partitions.contains(&open.partition) {
            return fence(admin, &known.transactional_id).await;
        }
    }
    let outcomes = admin.abort_transactions(std::slice::from_ref(&open)).await?;
    sort_out(outcomes, |partition| partition.to_string()).1?;
    Ok(format!("{}: aborted the hanging transaction of producer {}", open.partition, open.producer_id))
}

async fn fence(admin: &Admin, transactional_id: &str) -> Result<String, Failure> {
    let state = admin.describe_transaction(transactional_id).await?.state;
    let name = printable(transactional_id);
    if state != "Ongoing" {
        return Err(Failure::new(format!("{name} has no transaction to abort: its state is {state}")));
    }
    admin.fence_producer(transactional_id).await?;
    Ok(format!("aborted the transaction of {name} and fenced its producer"))
}
