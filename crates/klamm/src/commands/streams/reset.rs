//! `klamm streams reset`.

use std::time::Duration;

use clap::Args;
use klamm_client::{
    Admin, Consumer, ErrorCode, Event, GroupOffset, OffsetSpec, StreamsApplication,
};
use klamm_operations::time;

use super::offsets;
use crate::connection::Connection;
use crate::terminal::advice::sort_out;
use crate::terminal::count::counted;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;
use crate::terminal::question::{Consent, listed};

const EXAMPLES: &str = "\
Stop all instances first.

Examples:
  # forget all state, and process the input again
  klamm streams reset word-count --execute
  # the same with the input of the last two days
  klamm streams reset word-count --from 2d --execute
  # keep offsets and the stores whose names stay, and accept a version with other topics
  klamm streams reset word-count --topology-only --execute

Output topics are kept. Rust instances discard their local stores by themselves; Java ones need cleanUp().";

/// How long the group may take to turn into a classic one.
const CONVERSION_TIME_MAX: Duration = Duration::from_secs(60);

/// Reset a stopped application: delete its internal topics and rewind its input
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Reset {
    /// The application.id
    application: String,

    /// Rewind to a time instead of the oldest records: a datetime, or an age such as 2h
    #[arg(long, value_name = "TIME", value_parser = |text: &str| time::parse_time(text, time::now_ms()))]
    from: Option<i64>,

    /// Only make the group forget its topology; offsets and topics stay
    #[arg(long, conflicts_with = "from")]
    topology_only: bool,

    /// Carry the plan out
    #[arg(short = 'x', long)]
    execute: bool,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    connection: Connection,
}

impl Reset {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let application = admin
            .describe_streams_application(&self.application)
            .await?;
        if !application.members.is_empty() {
            return Err(Failure::new(format!(
                "{} still has {}: stop all instances, or wait until the sessions of crashed ones end",
                self.application,
                counted(application.members.len() as u64, "thread")
            )));
        }
        let inputs: Vec<_> = application
            .subtopologies
            .iter()
            .flat_map(|part| &part.source_topics)
            .collect();
        let mut output = Output::stdout();
        output.line(format!("forget the topology of {}", self.application))?;
        if !self.topology_only {
            self.begin_anew(&admin, &application, &inputs, &mut output)
                .await?;
        } else {
            self.keep_state(&application, &inputs, &mut output).await?;
        }
        output.line(if self.execute {
            "Done."
        } else {
            "Nothing was changed; add --execute to do it."
        })?;
        output.flush()
    }

    /// Only the next version knows which stores it keeps, so this names them all.
    async fn keep_state(
        &self,
        application: &StreamsApplication,
        inputs: &[&String],
        output: &mut Output,
    ) -> Result<(), Failure> {
        let changelogs = application
            .subtopologies
            .iter()
            .flat_map(|part| &part.changelogs);
        let changelogs: Vec<_> = changelogs.map(|topic| topic.name.as_str()).collect();
        for topic in &changelogs {
            output.line(format!(
                "keep topic {topic}; a version without that store abandons its state"
            ))?;
        }
        output.flush()?;
        if !self.execute {
            return Ok(());
        }
        if !changelogs.is_empty() {
            self.consent.confirm(|| {
                format!(
                    "The next version of {} starts a store empty if its name has changed. An unnamed store gets \
                     another name when an operator is added before it. The present changelogs are:{}",
                    self.application,
                    listed(&changelogs)
                )
            })?;
        }
        let converted =
            tokio::time::timeout(CONVERSION_TIME_MAX, self.forget_topology(inputs)).await;
        converted.context(|| format!("cannot join group {}", self.application))?
    }

    async fn begin_anew(
        &self,
        admin: &Admin,
        application: &StreamsApplication,
        inputs: &[&String],
        output: &mut Output,
    ) -> Result<(), Failure> {
        let internal = application
            .subtopologies
            .iter()
            .flat_map(|it| it.repartition_sources.iter().chain(&it.changelogs));
        // A Java application lists an input topic among its changelogs if a table is restored from it.
        let is_own = |topic: &&String| {
            topic.starts_with(&format!("{}-", self.application)) && !inputs.contains(topic)
        };
        let internal: Vec<_> = internal.map(|topic| &topic.name).filter(is_own).collect();
        let mut starts = offsets(admin, inputs, OffsetSpec::Latest).await?;
        starts.extend(
            offsets(
                admin,
                inputs,
                self.from.map_or(OffsetSpec::Earliest, |time| {
                    OffsetSpec::Timestamp(time.max(0))
                }),
            )
            .await?,
        );
        internal
            .iter()
            .try_for_each(|topic| output.line(format!("delete topic {topic}")))?;
        starts.iter().try_for_each(|(partition, offset)| {
            output.line(format!("read {partition} from offset {offset}"))
        })?;
        output.flush()?;
        if !self.execute {
            return Ok(());
        }
        self.consent.confirm(|| {
            format!(
                "Application {} loses its state and its offsets.",
                self.application
            )
        })?;
        // The topics go before the group that names them, so that an interrupted reset can be repeated.
        let mut deleted = admin.delete_topics(internal).await?;
        deleted.retain(|(_, it)| {
            !it.as_ref()
                .is_err_and(|it| it.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
        });
        sort_out(deleted, ToString::to_string).1?;
        sort_out(
            admin.delete_groups([&self.application]).await?,
            ToString::to_string,
        )
        .1?;
        let starts = starts
            .into_iter()
            .map(|(partition, offset)| (partition, GroupOffset::new(offset)));
        sort_out(
            admin
                .alter_group_offsets(&self.application, &starts.collect())
                .await?,
            ToString::to_string,
        )
        .1
    }

    /// Joins and leaves as a classic consumer. That converts the empty group, which keeps only its offsets.
    async fn forget_topology(&self, inputs: &[&String]) -> Result<(), Failure> {
        let mut config = self
            .connection
            .consumer_config(&[("group.id", self.application.clone())])?;
        config.group_protocol = klamm_client::GroupProtocol::Classic;
        (
            config.enable_auto_commit,
            config.allow_auto_create_topics,
            config.group_instance_id,
        ) = (false, false, None);
        let what = || format!("group {}", self.application);
        let mut consumer = Consumer::new(config).context(what)?;
        consumer.subscribe(inputs).context(what)?;
        while !matches!(consumer.next().await.context(what)?, Event::Assigned(_)) {}
        consumer.close().await.context(what)
    }
}
