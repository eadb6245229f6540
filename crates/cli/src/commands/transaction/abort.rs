//! `klamm transaction abort`.

use clap::Args;
use klamm_client::TopicPartition;
use klamm_operations::hanging;

use crate::connection::Connection;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::printable::printable;
use crate::terminal::question::{Caution, listed};

const EXAMPLES: &str = "\
If the coordinator knows the transaction, it is aborted on all of its
partitions, and its producer is fenced. A hanging transaction (see klamm
transaction find-hanging) is aborted only on the given partition.

Examples:
  klamm transaction abort --transactional-id billing-1
  klamm transaction abort orders 3    # all that are open on the partition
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
    caution: Caution,

    #[command(flatten)]
    connection: Connection,
}

impl Abort {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let mut output = Output::stdout();

        if let Some(id) = &self.transactional_id {
            self.caution.confirm(|| {
                let id = printable(id);
                format!("The open transaction of {id} will be aborted, and its producer fenced.")
            })?;
            hanging::fence(&admin, id).await?;
            output.line(fenced(id))?;
        }

        if let Some((topic, index)) = self.topic.as_ref().zip(self.partition) {
            let mut open = hanging::open(&admin, TopicPartition::new(topic, index)).await?;
            open.retain(|transaction| {
                self.producer_id
                    .is_none_or(|id| id == transaction.producer_id)
            });
            if open.is_empty() {
                return Err(Failure::new(format!(
                    "{topic}-{index} has no such transaction"
                )));
            }

            self.caution.confirm(|| {
                let producers = listed(open.iter().map(|transaction| transaction.producer_id));
                format!(
                    "A transaction that its coordinator knows is aborted on all of its partitions, and \
                     its producer is fenced. The open transactions of these producers on {topic}-{index} \
                     will be aborted:{producers}"
                )
            })?;
            // `abort` returns the transactional id if a coordinator knew the transaction.
            for transaction in open {
                output.line(match hanging::abort(&admin, &transaction).await? {
                    Some(id) => fenced(&id),
                    None => format!(
                        "{topic}-{index}: aborted the hanging transaction of producer {}",
                        transaction.producer_id
                    ),
                })?;
                output.flush()?;
            }
        }
        output.flush()
    }
}

fn fenced(transactional_id: &str) -> String {
    format!(
        "aborted the transaction of {} and fenced its producer",
        printable(transactional_id)
    )
}
