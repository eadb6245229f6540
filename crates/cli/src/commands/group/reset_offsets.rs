//! `klamm group reset-offsets`.

use std::path::PathBuf;

use clap::Args;
use klamm_backlog::offsets::{GroupOffsets, Offsets};
use klamm_backlog::time;
use klamm_client::{Admin, TopicPartition};
use klamm_operations::reset::{self, Reset, Target};
use klamm_text::encoding;
use serde_json::{Value, json};

use crate::commands::group::offsets_file;
use crate::commands::topic::partitions_of;
use crate::connection::Connection;
use crate::terminal::advice::sort_out;
use crate::terminal::arguments::TopicPartitions;
use crate::terminal::failure::{Context, Failure, note};
use crate::terminal::nearest::nearest_name;
use crate::terminal::output::Output;
use crate::terminal::quantities::recent_time;
use crate::terminal::question::{Consent, listed};
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Examples:
  klamm group reset-offsets billing --topic orders --to-earliest
  klamm group reset-offsets billing --all-topics --execute \\
      --to-datetime 2026-03-31T18:00:00Z
  klamm group reset-offsets billing --topic orders:0,3-5 --shift-by -100
  # save the current offsets, and restore them later
  klamm group reset-offsets billing --all-topics --to-current --export > today
  klamm group reset-offsets billing --from-file today --execute

The group must have no members: stop its consumers first.";

/// Reset the offsets of an inactive group
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES, override_usage = "klamm group reset-offsets <GROUP> <--topic <TOPIC>|--all-topics|--from-file <FILE>> <WHERE TO> [OPTIONS]")]
pub(crate) struct ResetOffsets {
    /// Name of the group
    group: String,

    /// A topic, or some partitions of one, such as orders:0,2-4; may be repeated
    #[arg(short, long, value_name = "TOPIC[:PARTITIONS]", value_parser = TopicPartitions::parse, required_unless_present_any = ["all_topics", "from_file"])]
    topic: Vec<TopicPartitions>,

    /// All topics for which the group has committed offsets
    #[arg(long, conflicts_with = "topic")]
    all_topics: bool,

    /// Execute the plan
    #[arg(short = 'x', long)]
    execute: bool,

    /// Print the plan and change nothing; this is the default
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,

    /// Print the plan as lines of topic,partition,offset, which --from-file reads
    #[arg(long, conflicts_with = "json")]
    export: bool,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    target: TargetArgs,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
#[command(next_help_heading = "Target offset (choose one)")]
struct TargetArgs {
    /// Reset to the earliest available offset
    #[arg(long)]
    to_earliest: bool,

    /// Reset to the latest offset, so that only new records are consumed
    #[arg(long)]
    to_latest: bool,

    /// Keep the current offset, or use the latest offset for partitions without one
    #[arg(long)]
    to_current: bool,

    /// Reset to this offset
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,

    /// Reset to the first record at or after this time; UTC unless a time zone is given
    #[arg(long, value_name = "TIME", value_parser = recent_time)]
    to_datetime: Option<i64>,

    /// Reset to the first record that is not older than this, such as 2h, 7d or PT2H
    #[arg(long, value_name = "DURATION", value_parser = time::parse_duration)]
    by_duration: Option<i64>,

    /// Shift the offsets forwards by N, or backwards with -N
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    shift_by: Option<i64>,

    /// Reset to the offsets in this file, which has lines of topic,partition,offset
    #[arg(long, value_name = "FILE", conflicts_with_all = ["topic", "all_topics"])]
    from_file: Option<PathBuf>,
}

impl TargetArgs {
    /// Returns the target that was given. Ages count back from `now_ms`.
    fn target(&self, now_ms: i64, listed: Option<Offsets>) -> Target {
        let flags = [
            (self.to_earliest, Target::Earliest),
            (self.to_latest, Target::Latest),
            (self.to_current, Target::Current),
        ];
        let given = flags
            .into_iter()
            .find_map(|(given, target)| given.then_some(target));
        given
            .or(self.to_offset.map(Target::Offset))
            .or(self.to_datetime.map(Target::Time))
            .or(self
                .by_duration
                .map(|age_ms| Target::Time(now_ms.saturating_sub(age_ms))))
            .or(self.shift_by.map(Target::ShiftBy))
            .or(listed.map(Target::Listed))
            .expect("the command line has exactly one of the targets")
    }
}

impl ResetOffsets {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let target = self.target.target(time::now_ms(), self.listed()?);
        let offsets = GroupOffsets::of(&admin, &self.group).await?;
        let committed = offsets.list().await?;
        if committed.is_empty() {
            self.note_if_new(&admin).await?;
        }

        let partitions = match &target {
            Target::Listed(listed) => listed.keys().cloned().collect(),
            _ => self.partitions(&admin, &committed).await?,
        };
        // This changes nothing. An offset outside of a partition's range becomes the nearest end of that range.
        let plan = reset::prepare(&admin, &target, &partitions, &committed).await?;

        for reset in &plan {
            if let Some(wanted) = reset.out_of_range {
                let Reset {
                    partition, after, ..
                } = reset;
                note(&format!(
                    "offset {wanted} is out of range for {partition}; using {after} instead"
                ));
            }
        }

        if self.execute {
            self.consent.confirm(|| {
                let before = |reset: &Reset| {
                    reset
                        .before
                        .map_or_else(|| "none".to_owned(), |offset| offset.to_string())
                };
                let resets = plan.iter().map(|reset| {
                    format!("{}: {} -> {}", reset.partition, before(reset), reset.after)
                });
                format!(
                    "The offsets of group {} will be overwritten:{}",
                    self.group,
                    listed(resets)
                )
            })?;
            let outcomes = offsets.alter(reset::offsets_of(&plan)).await?;
            let (_, refused) = sort_out(outcomes, ToString::to_string);
            refused?;
        }

        let mut output = Output::stdout();
        self.print(&mut output, &plan)?;
        output.flush()
    }

    /// Returns the offsets of `--from-file`, if it is given.
    fn listed(&self) -> Result<Option<Offsets>, Failure> {
        let Some(file) = &self.target.from_file else {
            return Ok(None);
        };
        let shown = file.display();
        let text = encoding::read_file(file).context(|| format!("cannot read {shown}"))?;
        offsets_file::parse(&text, &self.group)
            .map(Some)
            .context(|| format!("{shown}"))
    }

    /// Warns if the group does not exist. Setting offsets creates a group, even if its name is a
    /// typing error.
    async fn note_if_new(&self, admin: &Admin) -> Result<(), Failure> {
        let groups = admin.list_groups(&[], &[]).await?;
        if groups.iter().all(|group| group.id != self.group) {
            let nearest = nearest_name(&self.group, groups.iter().map(|group| group.id.as_str()));
            let hint =
                nearest.map_or_else(String::new, |nearest| format!("; did you mean {nearest}?"));
            note(&format!(
                "group {} does not exist yet: --execute creates it{hint}",
                self.group
            ));
        }
        Ok(())
    }

    /// Returns the partitions that were asked for.
    async fn partitions(
        &self,
        admin: &Admin,
        committed: &Offsets,
    ) -> Result<Vec<TopicPartition>, Failure> {
        if self.all_topics {
            if committed.is_empty() {
                return Err(Failure::new(format!(
                    "group {} has no offsets; specify topics with --topic",
                    self.group
                )));
            }
            return Ok(committed.keys().cloned().collect());
        }
        Ok(partitions_of(admin, &self.topic)
            .await?
            .into_keys()
            .collect())
    }

    fn print(&self, output: &mut Output, plan: &[Reset]) -> Result<(), Failure> {
        if self.json {
            let line = |reset: &Reset| {
                json!({
                    "topic": *reset.partition.topic,
                    "partition": reset.partition.partition,
                    "before": reset.before,
                    "after": reset.after,
                })
            };
            let resets: Value = plan.iter().map(line).collect();
            return output.json(
                &json!({ "group": self.group, "executed": self.execute, "offsets": resets }),
            );
        }

        if self.export {
            for reset in plan {
                let partition = &reset.partition;
                output.line(format!(
                    "{},{},{}",
                    partition.topic, partition.partition, reset.after
                ))?;
            }
            return Ok(());
        }

        let mut table = Table::new(&["TOPIC", ">PARTITION", ">BEFORE", ">AFTER"]);
        for reset in plan {
            table.row([
                reset.partition.topic.to_string(),
                reset.partition.partition.to_string(),
                reset
                    .before
                    .map_or_else(|| "-".to_owned(), |before| before.to_string()),
                reset.after.to_string(),
            ]);
        }
        output.bytes(table.render().as_bytes())?;
        if self.execute {
            Ok(())
        } else {
            output.line("Nothing was changed; add --execute to do it.")
        }
    }
}
