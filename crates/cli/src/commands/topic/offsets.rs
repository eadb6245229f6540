//! `klamm topic offsets`.

use std::collections::BTreeMap;

use clap::Args;
use klamm_backlog::time::format_time;
use klamm_client::{Admin, IsolationLevel, OffsetSpec, TopicPartition};
use serde_json::{Value, json};

use crate::commands::topic::named_partitions;
use crate::connection::Connection;
use crate::terminal::advice::sort_out;
use crate::terminal::arguments::TopicPartitions;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::quantities::time;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Examples:
  klamm topic offsets orders
  klamm topic offsets orders:0,2-4 --json
  # the first record of the last two hours in every partition
  klamm topic offsets orders --at 2h
  klamm topic offsets --at 2026-03-31T18:00:00Z";

/// Show the start and end offsets of partitions, or the offset at a given time
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Offsets {
    /// Topics, ^PATTERN, or some partitions of a topic, such as orders:0,2-4 [default: all but the internal ones]
    #[arg(value_name = "TOPIC[:PARTITIONS]", value_parser = TopicPartitions::parse)]
    topics: Vec<TopicPartitions>,

    /// Show the offset of the first record at or after this time: a datetime, milliseconds since 1970 or an age such as
    /// 2h; max-timestamp finds the record with the highest timestamp
    #[arg(long, value_name = "TIME", value_parser = spec)]
    at: Option<OffsetSpec>,

    /// Exclude records of transactions that are not committed yet
    #[arg(long)]
    read_committed: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

fn spec(text: &str) -> Result<OffsetSpec, String> {
    match text {
        "earliest" => Ok(OffsetSpec::Earliest),
        "latest" => Ok(OffsetSpec::Latest),
        "max-timestamp" => Ok(OffsetSpec::MaxTimestamp),
        other => time(other)
            .map(OffsetSpec::Timestamp)
            .map_err(|error| error.to_string()),
    }
}

/// An offset, and the time of its record where one was asked for.
type OffsetAndTimestamp = (Option<i64>, Option<i64>);

impl Offsets {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let partitions = named_partitions(&admin, &self.topics).await?;
        let mut output = Output::stdout();
        match self.at {
            Some(spec) => {
                self.print_at(&mut output, &self.list(&admin, &partitions, spec).await?)?
            }
            None => {
                let first = self.list(&admin, &partitions, OffsetSpec::Earliest).await?;
                let end = self.list(&admin, &partitions, OffsetSpec::Latest).await?;
                self.print_range(&mut output, &first, &end)?;
            }
        }
        output.flush()
    }

    async fn list(
        &self,
        admin: &Admin,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
    ) -> Result<BTreeMap<TopicPartition, OffsetAndTimestamp>, Failure> {
        let level = if self.read_committed {
            IsolationLevel::ReadCommitted
        } else {
            IsolationLevel::ReadUncommitted
        };

        let mut specs = BTreeMap::new();
        specs.extend(partitions.iter().map(|partition| (partition.clone(), spec)));
        let (listed, refused) = sort_out(
            admin.list_offsets(&specs, level).await?,
            ToString::to_string,
        );
        refused?;

        let mut offsets = BTreeMap::new();
        offsets.extend(
            listed
                .into_iter()
                .map(|(name, found)| (name, (found.offset, found.timestamp_ms))),
        );
        Ok(offsets)
    }

    fn print_range(
        &self,
        output: &mut Output,
        first: &BTreeMap<TopicPartition, OffsetAndTimestamp>,
        end: &BTreeMap<TopicPartition, OffsetAndTimestamp>,
    ) -> Result<(), Failure> {
        let rows = first.iter().filter_map(|(name, (first, _))| {
            let (end, _) = end.get(name)?;
            Some((name, (*first)?, (*end)?))
        });
        if self.json {
            let row = |(name, first, end): (&TopicPartition, i64, i64)| json!({ "topic": *name.topic, "partition": name.partition, "first": first, "end": end });
            return output.json(&rows.map(row).collect::<Value>());
        }

        let mut table = Table::new(&["TOPIC", ">PARTITION", ">FIRST", ">END", ">OFFSETS"]);
        for (name, first, end) in rows {
            let numbers = [i64::from(name.partition), first, end, end - first]
                .map(|number| number.to_string());
            let [partition, first, end, count] = numbers;
            table.row([name.topic.to_string(), partition, first, end, count]);
        }
        output.bytes(table.render().as_bytes())
    }

    /// Prints the offsets at a time. A partition without such a record shows a dash, or null.
    fn print_at(
        &self,
        output: &mut Output,
        found: &BTreeMap<TopicPartition, OffsetAndTimestamp>,
    ) -> Result<(), Failure> {
        if self.json {
            let row = |(name, (offset, time)): (&TopicPartition, &OffsetAndTimestamp)| json!({ "topic": *name.topic, "partition": name.partition, "offset": offset, "timestamp": time });
            return output.json(&found.iter().map(row).collect::<Value>());
        }

        let mut table = Table::new(&["TOPIC", ">PARTITION", ">OFFSET", "TIME"]);
        let dash = || "-".to_owned();
        for (name, (offset, time)) in found {
            table.row([
                name.topic.to_string(),
                name.partition.to_string(),
                offset.map_or_else(dash, |offset| offset.to_string()),
                time.map_or_else(dash, format_time),
            ]);
        }
        output.bytes(table.render().as_bytes())
    }
}
