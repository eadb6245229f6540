//! Runs the comparison of one target. It blocks, so it has a thread of its own, and sends its questions and its
//! reports to the command's thread.
//!
//! A copy of a database is a source connector with up to two sinks. A target is named by the `Role` of the connector
//! that writes it, so `Role::Source` stands for the topics.

use std::sync::mpsc as blocking;
use std::time::Duration;

use klamm_client::ConsumerConfig;
use klamm_connect::config::{HIDDEN, Settings};
use klamm_connect::{Context, Error};
use klamm_operations::databases::{DatabaseCopy, Role, Table};
use klamm_operations::time::now_ms;
use klamm_verify::{
    Comparison, HiddenColumns, Login, Options, Pair, Pipeline, Progress, Report, Side, TableName,
};
use tokio::sync::mpsc;

use super::barrier::Barrier;
use super::{Finding, Pass, Verify, shown};
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::progress_line::ProgressLine;

const LOOK_PAUSE: Duration = Duration::from_millis(200);
/// The tables outside of the copy that a note names.
const NAMED_TABLES_MAX: usize = 10;

/// A message of the comparison's thread. It names a table by its index in `Job::pairs`.
enum Message {
    /// Notes the present moment for a table.
    Mark(usize),
    /// Asks whether the target has all changes of the table from before that moment.
    Progress(usize, blocking::Sender<Progress>),
    Report(Report),
}

struct Asker(mpsc::UnboundedSender<Message>);

/// All that the comparison's thread needs.
struct Job {
    source: Settings,
    source_login: Login,
    target: Target,
    pairs: Vec<Pair>,
    options: Options,
    /// All tables of the copy, if the source's other tables are worth a note.
    all_tables: Option<Vec<TableName>>,
}

enum Target {
    Sql(Settings, Login),
    Iceberg(Settings),
    Topics(Box<ConsumerConfig>),
}

impl Verify {
    /// Compares these tables with one target, and prints each result unless JSON is asked for.
    pub(super) async fn compare(
        &self,
        copy: &DatabaseCopy,
        role: Role,
        tables: &[Table],
        pass: Pass,
        output: &mut Output,
    ) -> Result<Vec<Finding>, Failure> {
        let mut findings = Vec::new();
        let mut add_finding = |table: &Table, report| {
            let finding = Finding {
                table: table.clone(),
                role,
                report,
            };
            // The pass during a rebuild only waits for the new table, and another pass follows it.
            if !self.json && pass != Pass::DuringRebuild {
                shown::print(&finding, output)?;
            }
            findings.push(finding);
            Ok::<_, Failure>(())
        };

        let mut present = Vec::new();
        let mut pairs = Vec::new();
        for table in tables {
            match pair(table, role) {
                Some(pair) => {
                    present.push(table.clone());
                    pairs.push(pair);
                }
                None => add_finding(table, unwritten(table))?,
            }
        }

        let job = self.job(copy, role, pairs, pass)?;
        let (sender, mut messages) = mpsc::unbounded_channel();
        let running = tokio::task::spawn_blocking(move || job.run(sender));

        // The barrier answers from the connectors' states and offsets. The loop ends when the thread drops its senders.
        let mut barrier = Barrier::new(self, role);
        let mut waiting = ProgressLine::new(/* is_quiet_terminal */ true);
        while let Some(message) = messages.recv().await {
            match message {
                Message::Mark(index) => barrier.mark(&present[index]),
                Message::Progress(index, answer) => {
                    let progress = barrier.progress(&present[index]).await;
                    if let Progress::Behind(reason) = &progress {
                        waiting.show(|| format!("waiting for {}: {reason}", present[index].name()));
                    }
                    let _ = answer.send(progress);
                }
                Message::Report(report) => {
                    waiting.clear();
                    add_finding(&present[report.index], report)?;
                }
            }
        }

        running
            .await
            .context("the comparison ended without a result")??;
        Ok(findings)
    }

    fn job(
        &self,
        copy: &DatabaseCopy,
        role: Role,
        pairs: Vec<Pair>,
        pass: Pass,
    ) -> Result<Job, Failure> {
        let writer = copy.connectors().find(|(own, _)| *own == role);
        let lost = || {
            Failure::new(format!(
                "the database copy no longer has a {} target",
                role.word()
            ))
        };
        let (_, connector) = writer.ok_or_else(lost)?;
        let settings = connector.settings.clone();
        let target = match role {
            Role::Sql => {
                let login = self.target_login()?;
                check_known(&settings, &["connection."], &login, "to")?;
                Target::Sql(settings, login)
            }
            Role::Iceberg => {
                check_known(&settings, &["iceberg.", "s3."], &Login::default(), "")?;
                Target::Iceberg(settings)
            }
            _ => Target::Topics(Box::new(self.consumer_config()?)),
        };

        // The note on tables outside of the copy is shown once in a command, and only if all tables are compared.
        let is_first = self.roles(copy)?.first() == Some(&role);
        let is_whole = self.tables.is_empty() && is_first && pass == Pass::First;
        let job = Job {
            source: copy.source.settings.clone(),
            source_login: self.source_login()?,
            target,
            pairs,
            options: self.options(pass),
            all_tables: is_whole.then(|| {
                copy.status(now_ms())
                    .tables
                    .iter()
                    .map(source_name)
                    .collect()
            }),
        };
        check_known(
            &job.source,
            &["database.", "mongodb."],
            &job.source_login,
            "from",
        )?;
        Ok(job)
    }
}

impl Job {
    fn run(self, sender: mpsc::UnboundedSender<Message>) -> Result<(), Error> {
        let source = Side::source(&self.source, &self.source_login);
        let mut source = source.context("the source (use --from to specify another URL)")?;
        let mut copy = match self.target {
            Target::Sql(settings, login) => Side::sql(&settings, &login)
                .context("the SQL target (use --to to specify another URL)")?,
            Target::Iceberg(settings) => Side::iceberg(&settings).context("the Iceberg target")?,
            Target::Topics(config) => Side::topics(*config)?,
        };
        if let Some(known) = &self.all_tables {
            note_other_tables(&source.other_tables(known)?);
        }

        Comparison {
            source: &mut source,
            copy: &mut copy,
            pipeline: &mut Asker(sender.clone()),
            hidden: &HiddenColumns::of(&self.source)?,
            options: self.options,
        }
        .run(&self.pairs, &mut |report| {
            drop(sender.send(Message::Report(report)))
        });
        Ok(())
    }
}

impl Pipeline for Asker {
    fn mark(&mut self, table: usize) {
        let _ = self.0.send(Message::Mark(table));
    }

    fn progress(&mut self, table: usize) -> Result<Progress, Error> {
        let (answer, answered) = blocking::channel();
        let _ = self.0.send(Message::Progress(table, answer));
        answered.recv().context("the command has exited")
    }

    fn pause(&mut self) {
        std::thread::sleep(LOOK_PAUSE);
    }
}

/// `None` if the sink does not say where it writes the table.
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

fn unwritten(table: &Table) -> Report {
    let state = table.reason.as_deref().unwrap_or(table.state.word());
    Report::failed(
        0,
        format!(
            "the sink connector has not reported a target table for this source table yet ({state})"
        ),
    )
}

/// Refuses settings whose value only the worker knows. A variable is never resolved here, since a connector's author
/// could then have this machine's files sent to any host.
///
/// `families` are the prefixes of the settings that a connection needs. `side` is `from` or `to`, as in the options
/// that replace them with `login`. It is empty for Iceberg, which has no such options.
fn check_known(
    settings: &Settings,
    families: &[&str],
    login: &Login,
    side: &str,
) -> Result<(), Failure> {
    let is_needed = |name: &str| {
        let is_replaced =
            login.url.is_some() || login.password.is_some() && name.ends_with(".password");
        // The settings under `database.copy` share the prefix, but describe the copy and not the connection.
        families.iter().any(|start| name.starts_with(start))
            && !name.starts_with("database.copy")
            && !is_replaced
    };
    let is_unknown = |value: &str| value == HIDDEN || value.contains("${");
    let Some((name, _)) = settings
        .iter()
        .find(|(name, value)| is_needed(name) && is_unknown(value))
    else {
        return Ok(());
    };

    let advice = match side {
        "" => "compare with --target sql, or authenticate with permission to edit the connector"
            .to_owned(),
        _ if name.ends_with(".password") => {
            format!("specify --{side}-password-file or --{side}-password-variable")
        }
        _ => format!("specify --{side} URL"),
    };
    Err(Failure::new(format!(
        "the Connect worker does not show the value of {name}; {advice}"
    )))
}

/// A table that the capture has missed has no state, so only the source's catalog can tell of it.
fn note_other_tables(others: &[TableName]) {
    if others.is_empty() {
        return;
    }
    let names = Vec::from_iter(
        others
            .iter()
            .take(NAMED_TABLES_MAX)
            .map(TableName::to_string),
    );
    let more = match others.len().saturating_sub(NAMED_TABLES_MAX) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    note(&format!(
        "these source tables are not part of the database copy, and so not compared: {}{more}",
        names.join(", ")
    ));
}
