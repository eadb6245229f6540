//! The cluster's list of remote segments, read from `__remote_log_metadata` as a consumer.

use std::collections::BTreeSet;
use std::time::Duration;

use klamm_client::{Consumer, Event, StartAt, TopicPartition};
use klamm_replica::tier::{Catalog, METADATA_TOPIC};

use crate::connection::Connection;
use crate::terminal::advice::sort_out;
use crate::terminal::failure::{Context, Failure};

/// The longest wait for the next records.
const PATIENCE: Duration = Duration::from_secs(15);

pub(crate) async fn read_catalog(connection: &Connection) -> Result<Catalog, Failure> {
    let what = || format!("cannot read {METADATA_TOPIC}");
    let options = [
        ("enable.partition.eof", "true"),
        ("enable.auto.commit", "false"),
        ("auto.offset.reset", "earliest"),
    ];
    let config =
        connection.consumer_config(&options.map(|(name, value)| (name, value.to_owned())))?;
    let mut consumer = Consumer::new(config).context(what)?;

    let (found, missing) = sort_out(
        consumer.admin().describe_topics([METADATA_TOPIC]).await?,
        |_| what(),
    );
    missing?;
    let mut open = BTreeSet::<i32>::new();
    open.extend(
        found
            .iter()
            .flat_map(|(_, topic)| topic.partitions.iter())
            .map(|partition| partition.index),
    );

    let all = open.iter().map(|index| {
        (
            TopicPartition::new(METADATA_TOPIC, *index),
            StartAt::Earliest,
        )
    });
    consumer.assign(all).context(what)?;

    let mut catalog = Catalog::default();
    while !open.is_empty() {
        let event = tokio::time::timeout(PATIENCE, consumer.next()).await;
        match event
            .context(|| format!("partitions {open:?} of {METADATA_TOPIC} are not responding"))?
            .context(what)?
        {
            Event::Records(records) => {
                for record in &records {
                    let record = record.context(what)?;
                    let metadata_partition = records.partition().partition;
                    // A record that cannot be decoded or applied is skipped, as brokers do.
                    let _ = catalog.replay(
                        metadata_partition,
                        record.offset,
                        record.value.unwrap_or_default(),
                    );
                }
            }
            Event::EndOfPartition { partition, .. } => _ = open.remove(&partition.partition),
            _ => {}
        }
    }
    Ok(catalog)
}
