//! `klamm topic copy`: the committed records of a topic into another, in the same cluster or in that
//! of another profile.

use std::ops::Range;

use clap::Args;
use klamm_client::{ConsumerConfig, IsolationLevel, Record, Records};
use klamm_copy::{Counts, Error, Options, Plan, RecordFilter, Side, TargetOptions};
use klamm_filter::Filter;
use klamm_reader::{Boundary, Partitioner, Ranges};
use serde_json::json;

use crate::commands::consume::assignment;
use crate::commands::consume::position::Position;
use crate::commands::consume::reader;
use crate::commands::consume::record::ConsumedRecord;
use crate::commands::consume::schema::RecordDecoder;
use crate::commands::consume::selection::{Selection, parse_filter};
use crate::commands::produce::placement::partitioner_parser;
use crate::commands::registry::RegistryAddress;
use crate::connection::{Connection, Profile};
use crate::runtime::noting_delay;
use crate::signals::asked_to_stop;
use crate::terminal::arguments::{key_value, partition_list};
use crate::terminal::count::counted;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::progress_line::ProgressLine;

/// The records between two looks at the clock for the progress line.
const PROGRESS_RECORDS: u64 = 256;

const EXAMPLES: &str = "\
Examples:
  klamm topic copy orders orders-test
  klamm topic copy orders orders-wide --to-partitions 12
  # yesterday's orders from Germany, with their schemas, to another cluster
  klamm topic copy orders --profile production --to-profile staging \\
      --from 2d --until 1d --filter 'country = \"DE\"'

Records keep their keys, values, headers, timestamps and order, and get new
offsets. Aborted records are skipped. When repartitioning, a key that is in
several partitions is merged by timestamp. If the copy would lose, reorder or
resurrect records, the command stops before writing. To keep a copy up to date,
use klamm mirror.";

/// Copy a topic's committed records, with its settings and schemas
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct CopyTopic {
    /// The topic to read
    #[arg(value_name = "TOPIC")]
    source: String,

    /// The topic to write, which is created if it is missing [default with --to-profile: the same name]
    #[arg(value_name = "TARGET", required_unless_present = "to_profile")]
    target: Option<String>,

    /// The profile of the target's cluster [default: the source's cluster]
    #[arg(long, value_name = "NAME")]
    to_profile: Option<String>,

    /// Where to start: an offset, -N for the last N records of each partition, or a time such as 2h or a datetime
    /// [default: the beginning]
    #[arg(long, value_name = "WHERE", allow_hyphen_values = true, value_parser = Position::parse)]
    from: Option<Position>,

    /// Stop before this offset or time [default: the current end]
    #[arg(long, value_name = "WHERE", value_parser = Position::parse_boundary)]
    until: Option<Boundary>,

    /// Only these partitions of the source, such as 0,2-4
    #[arg(short, long, value_name = "LIST", value_parser = partition_list)]
    partitions: Option<Partitions>,

    /// Only records whose decoded fields match this condition, as for klamm consume
    #[arg(long, value_name = "CONDITION", value_parser = parse_filter)]
    filter: Option<Filter>,

    /// Repartition all keys with this partitioner [default: records keep their partition if both topics have the
    /// same partition count; otherwise the source's partitioner is used]
    #[arg(long, value_name = "NAME", value_parser = partitioner_parser())]
    partitioner: Option<Partitioner>,

    /// Copy keys and values byte for byte, and register no schema for the target
    #[arg(long)]
    no_schemas: bool,

    /// Only check the copy, and report what it would do
    #[arg(long)]
    dry_run: bool,

    /// Print the result as JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    shape: TargetArgs,

    #[command(flatten)]
    risks: RiskArgs,

    #[command(flatten)]
    registry: RegistryAddress,

    #[command(flatten)]
    connection: Connection,
}

/// Named, so that clap does not take it for an option that repeats.
type Partitions = Vec<i32>;

#[derive(Args, Debug)]
#[command(next_help_heading = "The target")]
struct TargetArgs {
    /// The partition count of a new target topic [default: the source's]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    to_partitions: Option<i32>,

    /// The replication factor of a new target topic [default: the source's; in another cluster, that cluster's
    /// default]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,

    /// A setting for a new target topic, overriding the source's; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = key_value)]
    config: Vec<(String, String)>,

    /// Write to the target even if it already contains records
    #[arg(long)]
    append: bool,
}

#[derive(Args, Debug)]
#[command(next_help_heading = "Accepted risks")]
struct RiskArgs {
    /// Copy even if the target would delete records that the source keeps, or replace their timestamps, or if
    /// --until would miss records whose timestamps are out of order
    #[arg(long)]
    allow_data_loss: bool,

    /// Copy even if timestamps cannot order the records of a key that is in several partitions
    #[arg(long)]
    allow_reordering: bool,

    /// Copy even if the filter leaves keys of a compacted topic with an outdated value
    #[arg(long, requires = "filter")]
    allow_stale_values: bool,
}

/// `--filter`, with the decoding that it needs.
struct DecodingFilter {
    selection: Selection,
    decoding: RecordDecoder,
}

impl CopyTopic {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let from = self.connection.clone().for_all_clients();
        let source = noting_delay(side(&self.source, &from, &self.registry)).await?;
        let name = self.target.as_ref().unwrap_or(&self.source);
        let (to, destination) = match &self.to_profile {
            Some(profile) => {
                let profile = Profile::named(profile)?;
                let to = Connection::of_profile(&profile).for_all_clients();
                let destination =
                    noting_delay(side(name, &to, &RegistryAddress::of_profile(&profile))).await?;
                (to, destination)
            }
            None => (from.clone(), side(name, &from, &self.registry).await?),
        };

        // A client's file cannot make the copy read aborted records, or commit offsets.
        let config = ConsumerConfig {
            isolation_level: IsolationLevel::ReadCommitted,
            ..assignment::for_scanning(from.consumer_config(&[])?)
        };
        let ranges = noting_delay(self.ranges(&source, &config)).await?;
        let total: i64 = ranges.values().map(|range| range.end - range.start).sum();

        let options = self.options();
        let mut filter = self
            .filter
            .clone()
            .map(|filter| DecodingFilter::new(filter, &source));
        let sides = [&source, &destination];
        let planning = Plan::make(sides, config, ranges, filter.as_mut(), &options, note);
        let mut plan = noting_delay(async { planning.await.map_err(failure) }).await?;

        let mut line = ProgressLine::new(/* is_quiet_terminal */ true);
        let mut progress = |read: u64, is_writing: bool| {
            if read.is_multiple_of(PROGRESS_RECORDS) {
                let step = if is_writing { "copying" } else { "checking" };
                line.show(|| match is_writing || options.times_ms.is_none() {
                    true => format!("{step}: {read} of at most {total} records read"),
                    // The check of a time range also reads beyond its end.
                    false => format!("{step}: {read} records read"),
                });
            }
        };
        let counts = if self.dry_run {
            let checked = plan.check(/* needs_counts */ true, &mut progress).await;
            checked.map(Option::unwrap_or_default)
        } else {
            let interrupted = async || {
                if asked_to_stop().await.is_err() {
                    std::future::pending().await
                }
            };
            plan.execute(to.producer_config(&[])?, interrupted, &mut progress)
                .await
        };
        line.clear();

        self.report(&plan, &destination, counts.map_err(failure)?)?;
        drop(plan);
        if let Some(filter) = &mut filter {
            filter.selection.name_unknown_fields();
        }
        Ok(())
    }

    async fn ranges(&self, source: &Side, config: &ConsumerConfig) -> Result<Ranges, Failure> {
        let from = self.from.unwrap_or(Position::Beginning);
        let until = self.until.unwrap_or(Boundary::End);
        from.check_before(until)?;

        let topics = std::slice::from_ref(&source.topic);
        let partitions =
            assignment::partitions(&source.admin, topics, self.partitions.as_deref()).await?;
        let ranges = assignment::ranges(&source.admin, config, &partitions, from, until).await?;
        if ranges.iter().all(|(_, range)| range.is_empty()) {
            note(&format!(
                "{0} has no record in this range; klamm topic offsets {0} shows the available offsets",
                source.topic
            ));
        }
        assignment::note_open_transactions(&source.admin, &partitions).await?;
        Ok(ranges)
    }

    fn times_ms(&self) -> Option<Range<i64>> {
        match (self.from, self.until?) {
            (Some(Position::Time(from_ms)), Boundary::Time(until_ms)) => Some(from_ms..until_ms),
            // A negative timestamp is none.
            (_, Boundary::Time(until_ms)) => Some(0..until_ms),
            _ => None,
        }
    }

    fn options(&self) -> Options {
        Options {
            target: TargetOptions {
                partitions: self.shape.to_partitions,
                replication_factor: self.shape.replication_factor,
                settings: self.shape.config.clone(),
                appends: self.shape.append,
            },
            partitioner: self.partitioner,
            times_ms: self.times_ms(),
            skips_schemas: self.no_schemas,
            allows_data_loss: self.risks.allow_data_loss,
            allows_reordering: self.risks.allow_reordering,
            allows_stale_values: self.risks.allow_stale_values,
        }
    }

    fn report(
        &self,
        plan: &Plan<'_, DecodingFilter>,
        destination: &Side,
        counts: Counts,
    ) -> Result<(), Failure> {
        let mut output = Output::stdout();
        let subjects = plan.subjects();

        if self.json {
            output.json(&json!({
                "source": self.source,
                "target": destination.topic,
                "dry_run": self.dry_run,
                "created": plan.creates_target(),
                "partitions": plan.partition_count(),
                "subjects": subjects,
                "read": counts.read,
                "copied": counts.copied,
            }))?;
            return output.flush();
        }

        let [create, register, copy] = match self.dry_run {
            true => ["would create", "would register", "would copy"],
            false => ["created", "registered", "copied"],
        };
        if plan.creates_target() {
            output.line(format!(
                "{create} {}: partitions {}",
                destination.topic,
                plan.partition_count()
            ))?;
        }
        if !subjects.is_empty() {
            output.line(format!("{register} the schemas of {}", subjects.join(", ")))?;
        }

        let of_read = self.filter.as_ref().map(|_| format!(" of {}", counts.read));
        output.line(format!(
            "{copy} {}{} from {} to {} on {}",
            counted(counts.copied, "record"),
            of_read.unwrap_or_default(),
            self.source,
            destination.topic,
            destination.cluster_name
        ))?;
        output.flush()
    }
}

impl DecodingFilter {
    fn new(filter: Filter, source: &Side) -> Self {
        let selection = Selection::new(filter);
        let decoding = RecordDecoder::new(
            source.registry.as_ref(),
            source.is_registry_named,
            Some(&selection),
        );
        Self {
            selection,
            decoding,
        }
    }
}

impl RecordFilter for DecodingFilter {
    async fn passes(
        &mut self,
        batch: &Records,
        record: &Record<'_>,
    ) -> Result<bool, Box<dyn std::error::Error + Send + Sync>> {
        let record = ConsumedRecord::new(batch, record);
        let Some(decoded) = self.decoding.decode(&record).await? else {
            return Ok(false);
        };

        // A record that cannot be decoded might pass the filter, so it ends the copy.
        if let Some(reason) = self.selection.decoding_failure(&decoded) {
            return Err(format!(
                "{}: the filter cannot read the record: {reason}",
                record.place()
            )
            .into());
        }
        Ok(self.selection.admits(&record, &decoded)?)
    }
}

async fn side(
    topic: &str,
    connection: &Connection,
    registry: &RegistryAddress,
) -> Result<Side, Failure> {
    let side = Side::connect(topic, connection.cluster_name(), connection.admin()?).await;
    let mut side = side.map_err(failure)?;
    side.registry = registry.client_if_known()?;
    side.is_registry_named = registry.is_named();
    Ok(side)
}

/// Adds the command line's advice to an error of the copy.
fn failure(error: Error) -> Failure {
    match error {
        Error::Cluster(error) => error.into(),
        Error::Consume(error) => reader::failure(error),
        Error::Filter(error) => Failure::recover(error),
        Error::IntoItself(_) => Failure::usage(error.to_string()),
        Error::Incomplete {
            source,
            target,
            copied,
        } => {
            let source = Box::new(Error::Failed(failure(*source).to_string()));
            Failure::new(
                Error::Incomplete {
                    source,
                    target,
                    copied,
                }
                .to_string(),
            )
        }
        Error::Risks(_) | Error::Failed(_) => Failure::new(error.to_string()),
    }
}
