//! `klamm topic copy`: the committed records of a topic into another, in the same cluster or in that
//! of another profile.
//!
//! All that can be checked is checked before the target is created. The copy itself is no
//! transaction, so one that is broken off says how far it came.

mod copied_keys;
mod identity;
mod sample;
mod schemas;
mod target;
mod transfer;

use std::collections::BTreeSet;

use clap::Args;
use klamm_client::{
    Admin, AutoOffsetReset, ConsumeError, Consumer, ConsumerConfig, ErrorCode, IsolationLevel,
};
use klamm_filter::Filter;
use klamm_reader::{Boundary, Ranges};
use klamm_registry::Client;
use serde_json::json;

use self::copied_keys::CopiedKeys;
use self::identity::Identity;
use self::sample::Sample;
use self::schemas::Schemas;
use self::target::{Target, TargetArgs};
use self::transfer::{Counts, Route, Transfer};
use crate::commands::consume::assignment;
use crate::commands::consume::position::Position;
use crate::commands::consume::reader::failure;
use crate::commands::consume::schema::Decoding;
use crate::commands::consume::selection::{Selection, parse_filter};
use crate::commands::produce::placement::Partitioner;
use crate::commands::registry::RegistryAddress;
use crate::connection::{Connection, Profile};
use crate::runtime::noting_delay;
use crate::signals::asked_to_stop;
use crate::terminal::arguments::partition_list;
use crate::terminal::count::counted;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;

const EXAMPLES: &str = "\
Examples:
  klamm topic copy orders orders-test
  klamm topic copy orders orders-wide --to-partitions 12
  # yesterday's orders from Germany, with their schemas, to another cluster
  klamm topic copy orders --profile production --to-profile staging \\
      --from 2d --until 1d --filter 'country = \"DE\"'

Records keep their keys, values, headers, timestamps and their order, and get
new offsets. Aborted ones are left out. klamm mirror keeps a copy up to date.";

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

    /// Begin at: an offset, -N for the last N of each partition, or a time as 2h or a datetime
    #[arg(long, value_name = "WHERE", allow_hyphen_values = true, value_parser = Position::parse)]
    from: Option<Position>,

    /// Stop before this offset or time [default: the end, as it is now]
    #[arg(long, value_name = "WHERE", value_parser = Position::parse_boundary)]
    until: Option<Boundary>,

    /// Only these partitions of the source, as 0,2-4
    #[arg(short, long, value_name = "LIST", value_parser = partition_list)]
    partitions: Option<Partitions>,

    /// Only records whose decoded fields pass this, as for klamm consume
    #[arg(long, value_name = "CONDITION", value_parser = parse_filter)]
    filter: Option<Filter>,

    /// Place all keys anew [default: a record keeps its partition if both topics have as many;
    /// otherwise keys are placed as the source's producers do it]
    #[arg(long, value_name = "NAME")]
    partitioner: Option<Partitioner>,

    /// Copy keys and values byte for byte, and register no schema for the target
    #[arg(long)]
    no_schemas: bool,

    /// Only say what would be copied
    #[arg(long)]
    dry_run: bool,

    /// Print the result as JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    shape: TargetArgs,

    #[command(flatten)]
    registry: RegistryAddress,

    #[command(flatten)]
    connection: Connection,
}

/// Named, so that clap does not take it for an option that repeats.
type Partitions = Vec<i32>;

/// A topic, and the way to it.
struct Side {
    topic: String,
    connection: Connection,
    admin: Admin,
    cluster_id: String,
    /// The brokers' addresses, as the cluster names them.
    brokers: BTreeSet<String>,
    registry: Option<Client>,
    /// Whether the user has named the registry. One that is only a default may not run.
    is_registry_named: bool,
}

/// All that is known before the first change.
struct Plan {
    source: Side,
    /// The name of the topic to write, with the clients of its cluster.
    destination: Side,
    consumer: Consumer,
    ranges: Ranges,
    /// The partitioner, the compression and the schema ids of the newest records.
    sample: Sample,
    /// The partitions and settings that the destination's topic has, or is created with.
    target: Target,
    schemas: Schemas,
    /// Whether the tombstones of copied keys are copied too. They have no fields to pass a filter with, so the copy of
    /// a compacted topic would otherwise bring deleted keys back.
    follows_keys: bool,
}

impl CopyTopic {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let mut plan = noting_delay(self.plan()).await?;
        plan.target.note_differences();

        // An identity remembers a topic's id. Clients know only names, and would not notice that a topic is deleted and
        // created again.
        let mut identities = vec![Identity::of(&plan.source).await?];
        // The route has the producer. Without one, the transfer only counts the records.
        let route = if self.dry_run {
            None
        } else {
            plan.schemas.register_subjects().await?;
            noting_delay(plan.target.create(&plan.destination)).await?;
            identities.push(Identity::of(&plan.destination).await?);
            Some(Route::new(&plan, self.partitioner)?)
        };
        let filter = self.filter.clone().map(|filter| {
            let selection = Selection::new(filter);
            let source = &plan.source;
            let decoding = Decoding::new(
                source.registry.as_ref(),
                source.is_registry_named,
                Some(&selection),
            );
            (selection, decoding)
        });

        let keys = plan.follows_keys.then(CopiedKeys::default);
        let copying = async {
            let mut transfer = Transfer::new(filter, keys, route);
            let copied = tokio::select! {
                biased;
                Ok(()) = asked_to_stop() => Err(Failure::new("interrupted")),
                copied = transfer.run(&mut plan.consumer, &plan.ranges, &mut plan.schemas) => copied,
            };
            // This waits for the records in flight also after a failure, to say how many the target has got.
            transfer.finish(copied, &plan.destination.topic).await
        };
        let counts = tokio::select! {
            counts = copying => counts?,
            failure = identity::lost(&identities) => return Err(failure),
        };
        // `lost` only polls, so it may have missed a deletion just before the end.
        identity::check(&identities).await?;

        plan.schemas.note_unknown_ids();
        self.report(&plan, counts)
    }

    async fn plan(&self) -> Result<Plan, Failure> {
        let source = Side::new(&self.source, self.connection.clone(), &self.registry).await?;
        let name = self.target.as_ref().unwrap_or(&self.source);
        let destination = match &self.to_profile {
            Some(profile) => {
                let profile = Profile::named(profile)?;
                let registry = RegistryAddress::of_profile(&profile);
                Side::new(name, Connection::of_profile(&profile), &registry).await?
            }
            None => Side::new(name, self.connection.clone(), &self.registry).await?,
        };
        if source.is_beside(&destination) && source.topic == destination.topic {
            return Err(Failure::usage(format!(
                "{name} cannot be copied into itself"
            )));
        }

        let topics = std::slice::from_ref(&source.topic);
        let partitions =
            assignment::partitions(&source.admin, topics, self.partitions.as_deref()).await?;
        let target = Target::plan(&source, &destination, &self.shape).await?;

        let config = source.consumer_config()?;
        let from = self.from.unwrap_or(Position::Beginning);
        let until = self.until.unwrap_or(Boundary::End);
        if let (Position::Time(first), Boundary::Time(last))
        | (Position::Offset(first), Boundary::Offset(last)) = (from, until)
            && first > last
        {
            return Err(Failure::usage("--from lies behind --until; swap them"));
        }
        let ranges = assignment::ranges(&source.admin, &config, &partitions, from, until).await?;
        if ranges.iter().all(|(_, range)| range.is_empty()) {
            note(&format!(
                "{0} has no record in this range; klamm topic offsets {0} shows what is not deleted yet",
                source.topic
            ));
        }
        assignment::note_open_transactions(&source.admin, &partitions).await?;

        let mut consumer =
            Consumer::new(config).map_err(|error| Failure::new(error.to_string()))?;
        let sample = Sample::read(&mut consumer, &ranges, target.source_partition_count).await?;
        let schemas = if self.no_schemas {
            Schemas::Ignored
        } else {
            Schemas::plan(&source, &destination, &sample).await?
        };

        let follows_keys = self.filter.is_some() && target::may_be_compacted(&source).await?;

        Ok(Plan {
            source,
            destination,
            consumer,
            ranges,
            sample,
            target,
            schemas,
            follows_keys,
        })
    }

    fn report(&self, plan: &Plan, counts: Counts) -> Result<(), Failure> {
        let mut output = Output::stdout();
        let Plan {
            source,
            destination,
            target,
            ..
        } = plan;
        let subjects = plan.schemas.subjects();

        if self.json {
            output.json(&json!({
                "source": source.topic,
                "target": destination.topic,
                "dry_run": self.dry_run,
                "created": target.is_new(),
                "partitions": target.partition_count,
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
        if target.is_new() {
            output.line(format!(
                "{create} {}: partitions {}",
                destination.topic, target.partition_count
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
            source.topic,
            destination.topic,
            destination.connection.cluster_name()
        ))?;
        output.flush()
    }
}

impl Side {
    async fn new(
        topic: &str,
        connection: Connection,
        registry: &RegistryAddress,
    ) -> Result<Self, Failure> {
        let connection = connection.for_all_clients();
        let admin = connection.admin()?;
        let cluster = admin.describe_cluster(false).await?;
        let brokers = cluster.brokers.iter();
        let brokers = brokers.map(|node| format!("{}:{}", node.broker.host, node.broker.port));
        Ok(Self {
            topic: topic.to_owned(),
            connection,
            admin,
            cluster_id: cluster.cluster_id,
            brokers: brokers.collect(),
            registry: registry.client_if_known()?,
            is_registry_named: registry.is_named(),
        })
    }

    /// Whether both are in one cluster. Images give many clusters one id, so the brokers count too.
    fn is_beside(&self, other: &Self) -> bool {
        self.cluster_id == other.cluster_id && self.brokers == other.brokers
    }

    /// A client's file cannot make the copy read aborted records, or commit offsets.
    fn consumer_config(&self) -> Result<ConsumerConfig, Failure> {
        Ok(ConsumerConfig {
            isolation_level: IsolationLevel::ReadCommitted,
            // A reset would skip deleted records without a word.
            auto_offset_reset: AutoOffsetReset::None,
            ..assignment::for_scanning(self.connection.consumer_config(&[])?)
        })
    }
}

/// Returns the failure for a source that cannot be read.
fn not_read(error: ConsumeError) -> Failure {
    match error {
        ConsumeError::NoOffset { partition }
        | ConsumeError::Partition {
            partition,
            code: ErrorCode::OFFSET_OUT_OF_RANGE,
        } => Failure::new(format!(
            "{partition}: records were deleted before they were copied; a later --from keeps ahead of retention"
        )),
        other => failure(other),
    }
}
