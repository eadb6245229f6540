//! `kafka-get-offsets`.

use klamm_backlog::offsets::look_up;
use klamm_client::{IsolationLevel, OffsetSpec, TopicPartition};

use super::flags::Flags;
use super::print;
use super::topics::matching;
use crate::terminal::arguments::partition_list;
use crate::terminal::failure::{Context, Failure};

pub(super) const OPTIONS: &str = "broker-list= topic= partitions= time= exclude-internal-topics";

pub(super) async fn run(flags: &Flags) -> Result<(), Failure> {
    let spec = match flags.value("time")?.unwrap_or("latest") {
        "latest" | "-1" => OffsetSpec::Latest,
        "earliest" | "-2" => OffsetSpec::Earliest,
        "max-timestamp" | "-3" => OffsetSpec::MaxTimestamp,
        "earliest-local" | "-4" => OffsetSpec::EarliestLocal,
        "latest-tiered" | "-5" => OffsetSpec::LatestTiered,
        // The option is given here, so the default is never used.
        _ => OffsetSpec::Timestamp(flags.number("time")?.unwrap_or_default()),
    };
    let numbers = flags
        .value("partitions")?
        .map(partition_list)
        .transpose()
        .context(|| "--partitions".to_owned())?;

    let admin = flags.connection()?.admin()?;
    let mut partitions = Vec::new();
    for topic in matching(
        &admin,
        flags.value("topic")?,
        !flags.has("exclude-internal-topics"),
    )
    .await?
    {
        let indexes = topic.partitions.iter().map(|partition| partition.index);
        let wanted = indexes.filter(|index| {
            numbers
                .as_ref()
                .is_none_or(|numbers| numbers.contains(index))
        });
        partitions.extend(wanted.map(|index| TopicPartition::new(&topic.name, index)));
    }
    if partitions.is_empty() {
        return Err(Failure::new(
            "no partition matches --topic and --partitions",
        ));
    }

    let offsets = look_up(&admin, &partitions, spec, IsolationLevel::ReadUncommitted).await?;
    print(
        offsets.iter().map(|(partition, offset)| {
            format!("{}:{}:{offset}", partition.topic, partition.partition)
        }),
    )
}
