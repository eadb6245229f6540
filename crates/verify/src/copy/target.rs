//! Compares some tables of a copy with one target.
//!
//! The comparison blocks, so it has a thread of its own. It sends its reports and its requests about the connectors'
//! progress to the caller's task, which answers them in [`TargetComparison::next`].

use std::sync::mpsc as blocking;
use std::time::Duration;

use klamm_backlog::time::now_ms;
use klamm_client::ConsumerConfig;
use klamm_connect_api::config::Settings;
use klamm_connect_api::unstable::{CopyConnectors, ReadAllowance};
use klamm_connect_api::{Context, Error};
use klamm_operations::databases::{DatabaseCopy, Role, Table};
use tokio::sync::mpsc;

use super::barrier::Barrier;
use super::{Finding, consumer_config};
use crate::{
    Comparison, HiddenColumns, Login, Options, Pair, Pipeline, Progress, Report, Side, TableName,
};

/// The pause between two looks at the rows that differed. Each look queries the source, so the worker takes its time.
const LOOK_PAUSE: Duration = Duration::from_millis(200);
const BACKGROUND_LOOK_PAUSE: Duration = Duration::from_secs(1);

/// The tables to compare with one target, and the options for that.
pub struct TargetRequest {
    /// The connector that writes the target.
    pub role: Role,
    /// The tables, from the copy's status.
    pub tables: Vec<Table>,
    /// How long to wait.
    pub options: Options,
    /// The connection to the source.
    pub source: Access,
    /// The connection to a SQL target.
    pub target: Access,
    /// Whether to report the source's tables that are not part of the copy.
    pub lists_other_tables: bool,
    /// The limit of a background verification.
    pub allowance: Option<ReadAllowance>,
}

/// How to connect to a database.
pub struct Access {
    /// Overrides the connector's settings.
    pub login: Login,
    /// Precedes the error if the connection fails.
    pub context: &'static str,
}

/// A running comparison. Dropping it ends its thread at the next request.
pub struct TargetComparison<'c> {
    role: Role,
    /// The tables that the thread compares, in the order of its pairs.
    tables: Vec<Table>,
    /// The tables that the sink has not created yet.
    unwritten: std::vec::IntoIter<Table>,
    barrier: Barrier<'c>,
    messages: mpsc::UnboundedReceiver<Message>,
}

/// News from a comparison.
pub enum ComparisonEvent {
    /// A table has its result.
    Finding(Box<Finding>),
    /// The target has not caught up yet.
    Waiting {
        /// The table, as `SCHEMA.TABLE`.
        table: String,
        /// The reason why the target is still behind.
        reason: String,
    },
    /// These tables of the source are not part of the copy.
    OtherTables(Vec<TableName>),
}

/// A message of the comparison's thread. It identifies a table by its index in `Job::pairs`.
enum Message {
    /// Notes the present moment for a table.
    Mark(usize),
    /// Asks whether the target has all changes of the table from before that moment.
    Progress(usize, blocking::Sender<Progress>),
    Report(Report),
    OtherTables(Vec<TableName>),
    End(Result<(), Error>),
}

/// All that the comparison's thread needs.
struct Job {
    source_settings: Settings,
    source: Access,
    target: Target,
    pairs: Vec<Pair>,
    options: Options,
    /// All tables of the copy, if the source's other tables are to be reported.
    all_tables: Option<Vec<TableName>>,
    allowance: Option<ReadAllowance>,
}

enum Target {
    Sql(Settings, Access),
    Iceberg(Settings),
    Topics(Box<ConsumerConfig>),
}

/// The thread's end of the channel.
struct RemotePipeline {
    messages: mpsc::UnboundedSender<Message>,
    pause: Duration,
}

impl<'c> TargetComparison<'c> {
    /// Starts the comparison.
    pub fn start(
        connectors: &'c dyn CopyConnectors,
        copy: &DatabaseCopy,
        request: TargetRequest,
    ) -> Result<Self, Error> {
        let role = request.role;
        let Some((_, writer)) = copy.connectors().find(|(own, _)| *own == role) else {
            return Err(Error::new(format!(
                "the database copy no longer has a {} target",
                role.word()
            )));
        };
        let consumer = consumer_config(connectors, &writer.name)?;
        let target = match role {
            Role::Sql => Target::Sql(writer.settings.clone(), request.target),
            Role::Iceberg => Target::Iceberg(writer.settings.clone()),
            _ => Target::Topics(Box::new(consumer.clone())),
        };

        let has_pair = |table: &Table| pair(table, role).is_some();
        let (tables, unwritten): (Vec<_>, Vec<_>) = request.tables.into_iter().partition(has_pair);
        let all_tables = || Vec::from_iter(copy.status(now_ms()).tables.iter().map(source_name));
        let job = Job {
            source_settings: copy.source.settings.clone(),
            source: request.source,
            target,
            pairs: Vec::from_iter(tables.iter().filter_map(|table| pair(table, role))),
            options: request.options,
            all_tables: request.lists_other_tables.then(all_tables),
            allowance: request.allowance,
        };

        let (sender, messages) = mpsc::unbounded_channel();
        std::thread::Builder::new()
            .name("verify".to_owned())
            .spawn(move || drop(sender.send(Message::End(job.run(&sender)))))
            .context("cannot start the comparison's thread")?;
        Ok(Self {
            role,
            tables,
            unwritten: unwritten.into_iter(),
            barrier: Barrier::new(connectors, &copy.name, role, consumer),
            messages,
        })
    }

    /// Returns `None` once every table has had its finding. It must not be called again after that.
    pub async fn next(&mut self) -> Result<Option<ComparisonEvent>, Error> {
        if let Some(table) = self.unwritten.next() {
            let state = table.reason.as_deref().unwrap_or(table.state.word());
            let reason = format!(
                "the sink connector has not reported a target table for this source table yet ({state})"
            );
            return Ok(Some(self.finding(table, Report::failed(0, reason))));
        }

        loop {
            let message = self.messages.recv().await;
            match message.ok_or_else(|| Error::new("the comparison ended without a result"))? {
                Message::Mark(index) => self.barrier.mark(&self.tables[index]),
                Message::Progress(index, response) => {
                    let table = &self.tables[index];
                    let progress = self.barrier.progress(table).await;
                    let _ = response.send(progress.clone());
                    if let Progress::Behind(reason) = progress {
                        let table = table.name();
                        return Ok(Some(ComparisonEvent::Waiting { table, reason }));
                    }
                }
                Message::Report(report) => {
                    let table = self.tables[report.index].clone();
                    return Ok(Some(self.finding(table, report)));
                }
                Message::OtherTables(names) => {
                    return Ok(Some(ComparisonEvent::OtherTables(names)));
                }
                Message::End(outcome) => return outcome.map(|()| None),
            }
        }
    }

    fn finding(&self, table: Table, report: Report) -> ComparisonEvent {
        ComparisonEvent::Finding(Box::new(Finding {
            table,
            role: self.role,
            report,
        }))
    }
}

impl Job {
    fn run(self, messages: &mpsc::UnboundedSender<Message>) -> Result<(), Error> {
        // With a runtime of its own, a slow query can neither delay the shutdown of the caller's nor outlive it.
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .context("cannot start the comparison's runtime")?;
        let _entered = runtime.enter();

        let source = Side::source(&self.source_settings, &self.source.login);
        let mut source = source.context(self.source.context)?;
        let mut copy = match self.target {
            Target::Sql(settings, access) => {
                Side::sql(&settings, &access.login).context(access.context)?
            }
            Target::Iceberg(settings) => Side::iceberg(&settings).context("the Iceberg target")?,
            Target::Topics(config) => Side::topics(*config)?,
        };
        if let Some(known) = &self.all_tables {
            let _ = messages.send(Message::OtherTables(source.other_tables(known)?));
        }

        let mut pause = LOOK_PAUSE;
        if let Some(allowance) = self.allowance {
            (source, copy) = Side::in_background(source, copy, allowance);
            pause = BACKGROUND_LOOK_PAUSE;
        }
        Comparison {
            source: &mut source,
            copy: &mut copy,
            pipeline: &mut RemotePipeline {
                messages: messages.clone(),
                pause,
            },
            hidden: &HiddenColumns::of(&self.source_settings)?,
            options: self.options,
        }
        .run(&self.pairs, &mut |report| {
            drop(messages.send(Message::Report(report)));
        });
        Ok(())
    }
}

impl Pipeline for RemotePipeline {
    fn mark(&mut self, table: usize) {
        let _ = self.messages.send(Message::Mark(table));
    }

    fn progress(&mut self, table: usize) -> Result<Progress, Error> {
        let (sender, response) = blocking::channel();
        let _ = self.messages.send(Message::Progress(table, sender));
        response.recv().context("the comparison was cancelled")
    }

    fn pause(&mut self) {
        std::thread::sleep(self.pause);
    }
}

/// `None` if the sink has not reported where it writes the table.
fn pair(table: &Table, role: Role) -> Option<Pair> {
    let (schema, name) = match role {
        Role::Sql => table.sql_table.clone()?,
        Role::Iceberg => (None, table.iceberg_table.clone()?),
        _ => (None, table.topic.clone()),
    };
    Some(Pair {
        source: source_name(table),
        copy: TableName {
            schema,
            table: name,
        },
    })
}

fn source_name(table: &Table) -> TableName {
    TableName {
        schema: Some(table.schema.clone()),
        table: table.table.clone(),
    }
}
