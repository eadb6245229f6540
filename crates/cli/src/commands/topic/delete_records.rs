//! `klamm topic delete-records`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use klamm_backlog::offsets::look_up;
use klamm_client::{Admin, IsolationLevel, OffsetSpec, TopicPartition};
use serde_json::{Value, json};

use crate::commands::topic::partitions_of;
use crate::connection::Connection;
use crate::terminal::advice::sort_out;
use crate::terminal::arguments::TopicPartitions;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::plan_file;
use crate::terminal::quantities::time_unless_number;
use crate::terminal::question::{Consent, listed};
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
A deleted record is gone for every consumer.

Examples:
  # all current records
  klamm topic delete-records orders --before end --execute
  # records older than 30 days
  klamm topic delete-records orders --before 30d
  klamm topic delete-records orders:0,3 --before 1200 --execute
  # a file in the format of kafka-delete-records
  klamm topic delete-records --plan offsets.json --execute";

/// Delete the oldest records of partitions
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct DeleteRecords {
    /// Topics, ^PATTERN, or some partitions of a topic, such as orders:0,2-4
    #[arg(value_name = "TOPIC[:PARTITIONS]", value_parser = TopicPartitions::parse, required_unless_present = "plan", requires = "before")]
    topics: Vec<TopicPartitions>,

    /// Delete the records before this position: an offset, end, a datetime, an age such as 30d, or @ followed by ms
    /// since 1970
    #[arg(long, value_name = "WHERE", value_parser = Before::parse)]
    before: Option<Before>,

    /// Partitions and offsets as JSON, in the format of kafka-delete-records
    #[arg(short, long, value_name = "FILE", alias = "offset-json-file", conflicts_with_all = ["topics", "before"])]
    plan: Option<PathBuf>,

    /// Execute the plan
    #[arg(short = 'x', long)]
    execute: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    connection: Connection,
}

/// The first record to keep.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Before {
    End,
    Offset(i64),
    Time(i64),
}

impl Before {
    fn parse(text: &str) -> Result<Self, String> {
        if let Some(ms) = time_unless_number(text) {
            return Ok(Self::Time(ms));
        }
        match text.parse() {
            Ok(offset) if offset >= 0 => Ok(Self::Offset(offset)),
            _ if matches!(text, "end" | "latest") => Ok(Self::End),
            _ => Err("expected an offset, end, or a time such as 30d or 2026-03-31".to_owned()),
        }
    }
}

/// A partition's first offset and its end.
type Range = (i64, i64);

/// The planned deletion in one partition.
#[derive(Clone, Debug, PartialEq)]
struct Deletion {
    partition: TopicPartition,
    first: i64,
    /// The first offset that stays.
    keeps_from: i64,
}

impl DeleteRecords {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let wanted = match &self.plan {
            Some(file) => plan_file::read(file, parse_plan)?,
            None => self.offsets(&admin).await?,
        };
        let ranges = ranges(&admin, wanted.keys()).await?;
        let plan = plan(&wanted, &ranges)?;

        if self.execute && !plan.is_empty() {
            self.consent.confirm(|| {
                let range = |deletion: &Deletion| {
                    format!(
                        "{}: offsets {} to {}",
                        deletion.partition,
                        deletion.first,
                        deletion.keeps_from - 1
                    )
                };
                format!(
                    "These records will be deleted:{}",
                    listed(plan.iter().map(range))
                )
            })?;

            let mut before = BTreeMap::new();
            before.extend(
                plan.iter()
                    .map(|deletion| (deletion.partition.clone(), Some(deletion.keeps_from))),
            );
            let (_, refused) = sort_out(admin.delete_records(&before).await?, ToString::to_string);
            refused?;
        }

        let mut output = Output::stdout();
        self.print(&mut output, &plan)?;
        output.flush()
    }

    /// Returns the first offset to keep of each partition; `None` for the end.
    async fn offsets(
        &self,
        admin: &Admin,
    ) -> Result<BTreeMap<TopicPartition, Option<i64>>, Failure> {
        let partitions = partitions_of(admin, &self.topics).await?.into_keys();
        match self.before {
            Some(Before::Offset(offset)) => Ok(partitions
                .map(|partition| (partition, Some(offset)))
                .collect()),
            Some(Before::Time(ms)) => {
                // If no record is that young, all are deleted. The ends are read first, so that a record that is
                // written after the lookup by time stays.
                let mut offsets = list(admin, partitions, OffsetSpec::Latest).await?;
                let young = list(admin, offsets.keys().cloned(), OffsetSpec::Timestamp(ms)).await?;
                offsets.extend(young.into_iter().filter(|(_, offset)| offset.is_some()));
                Ok(offsets)
            }
            _ => Ok(partitions.map(|partition| (partition, None)).collect()),
        }
    }

    fn print(&self, output: &mut Output, plan: &[Deletion]) -> Result<(), Failure> {
        if self.json {
            // The JSON has the form of the file of `kafka-delete-records`, so `--plan` reads it.
            let row = |deletion: &Deletion| {
                let topic = &*deletion.partition.topic;
                let partition = deletion.partition.partition;
                json!({ "topic": topic, "partition": partition, "first": deletion.first, "offset": deletion.keeps_from })
            };
            let partitions: Value = plan.iter().map(row).collect();
            return output.json(
                &json!({ "version": 1, "executed": self.execute, "partitions": partitions }),
            );
        }

        if plan.is_empty() {
            return output.line("there are no such records");
        }

        let mut table = Table::new(&[
            "TOPIC",
            ">PARTITION",
            ">FIRST NOW",
            ">FIRST THEN",
            ">DELETES",
        ]);
        for Deletion {
            partition,
            first,
            keeps_from,
        } in plan
        {
            let numbers = [
                i64::from(partition.partition),
                *first,
                *keeps_from,
                keeps_from - first,
            ];
            let [index, first, then, count] = numbers.map(|number| number.to_string());
            table.row([partition.topic.to_string(), index, first, then, count]);
        }
        output.bytes(table.render().as_bytes())?;
        if self.execute {
            Ok(())
        } else {
            output.line("Nothing was deleted; add --execute to do it.")
        }
    }
}

async fn list(
    admin: &Admin,
    partitions: impl Iterator<Item = TopicPartition>,
    spec: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, Option<i64>>, Failure> {
    let partitions: Vec<_> = partitions.collect();
    let found = look_up(admin, &partitions, spec, IsolationLevel::ReadUncommitted).await?;
    let mut offsets = BTreeMap::new();
    offsets.extend(
        partitions
            .iter()
            .map(|partition| (partition.clone(), found.get(partition).copied())),
    );
    Ok(offsets)
}

async fn ranges(
    admin: &Admin,
    partitions: impl Iterator<Item = &TopicPartition> + Clone,
) -> Result<BTreeMap<TopicPartition, Range>, Failure> {
    let first = list(admin, partitions.clone().cloned(), OffsetSpec::Earliest).await?;
    let end = list(admin, partitions.cloned(), OffsetSpec::Latest).await?;

    let range = |(partition, first): (TopicPartition, Option<i64>)| {
        let end = end.get(&partition).copied().flatten();
        Some((partition, (first?, end?)))
    };
    let mut ranges = BTreeMap::new();
    ranges.extend(first.into_iter().filter_map(range));
    Ok(ranges)
}

/// Returns the deletions of the partitions that lose records. An offset beyond the end is a
/// mistake, and is refused.
fn plan(
    wanted: &BTreeMap<TopicPartition, Option<i64>>,
    ranges: &BTreeMap<TopicPartition, Range>,
) -> Result<Vec<Deletion>, Failure> {
    let mut plan = Vec::new();
    for (partition, offset) in wanted {
        let Some(&(first, end)) = ranges.get(partition) else {
            continue;
        };
        let keeps_from = offset.unwrap_or(end);
        if keeps_from > end {
            return Err(Failure::new(format!(
                "{partition} ends at {end}, before offset {keeps_from}"
            )));
        }
        if keeps_from > first {
            plan.push(Deletion {
                partition: partition.clone(),
                first,
                keeps_from,
            });
        }
    }
    Ok(plan)
}

/// Parses `{"partitions": [{"topic": "t", "partition": 0, "offset": 5}]}`. An offset of −1 is the
/// end.
pub(crate) fn parse_plan(text: &str) -> Result<BTreeMap<TopicPartition, Option<i64>>, String> {
    plan_file::partitions(text, |_, entry| match entry["offset"].as_i64() {
        Some(-1) => Ok(None),
        Some(offset @ 0..) => Ok(Some(offset)),
        _ => Err("\"offset\" must be an integer without quotes; -1 means the end".to_owned()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_there_is_deleted() {
        let partition = |index| TopicPartition::new("t", index);
        let ranges = BTreeMap::from([(partition(0), (5, 10)), (partition(1), (0, 0))]);
        let planned = |offset: Option<i64>| {
            let wanted = BTreeMap::from([
                (partition(0), offset),
                (partition(1), offset.filter(|o| *o == 0)),
            ]);
            plan(&wanted, &ranges)
                .ok()
                .map(|plan| plan.iter().map(|d| d.keeps_from).collect::<Vec<_>>())
        };
        assert_eq!(planned(None), Some(vec![10]));
        assert_eq!(planned(Some(7)), Some(vec![7]));
        assert_eq!(planned(Some(3)), Some(vec![]));
        assert_eq!(planned(Some(11)), None);
    }

    #[test]
    fn files_of_kafkas_tool_are_read() {
        let text = r#"{"partitions":[{"topic":"t","partition":1,"offset":-1},{"topic":"t","partition":0,"offset":3}],"version":1}"#;
        let expected = [
            (TopicPartition::new("t", 0), Some(3)),
            (TopicPartition::new("t", 1), None),
        ];
        assert_eq!(parse_plan(text), Ok(expected.into()));
        for text in ["[", "{}", r#"{"partitions":[{"topic":"t","partition":1}]}"#] {
            assert!(parse_plan(text).is_err(), "{text}");
        }
    }

    #[test]
    fn places_to_begin() {
        assert_eq!(Before::parse("12"), Ok(Before::Offset(12)));
        assert_eq!(Before::parse("end"), Ok(Before::End));
        assert_eq!(Before::parse("@1970-01-02"), Ok(Before::Time(86_400_000)));
        for text in ["-1", "start", "@", "2 moons"] {
            assert!(Before::parse(text).is_err(), "{text}");
        }
    }
}
