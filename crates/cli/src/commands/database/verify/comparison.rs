//! Runs the comparison of one target, and prints its findings and its progress.
//!
//! A copy of a database is a source connector with up to two sinks. A target is named by the `Role` of the connector
//! that writes it, so `Role::Source` stands for the topics.

use futures_util::future::BoxFuture;
use klamm_backlog::tables::QUERY;
use klamm_client::ConsumerConfig;
use klamm_connect::Error;
use klamm_connect::config::{HIDDEN, Settings};
use klamm_connect::unstable::CopyConnectors;
use klamm_operations::databases::{DatabaseCopy, Role, Table};
use klamm_verify::{
    Access, ComparisonEvent, Finding, Login, TableName, TargetComparison, TargetRequest,
};
use serde_json::Value;

use super::{Pass, Verify, shown};
use crate::commands::connect::Api;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::progress_line::ProgressLine;

/// The tables outside of the copy that a note names.
const NAMED_TABLES_MAX: usize = 10;

/// The connectors as the worker's REST API shows them. Their topics are read with the command's own credentials.
struct RemoteConnectors<'a> {
    api: &'a Api,
    consumer: ConsumerConfig,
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
        let request = self.request(copy, role, tables, pass)?;
        let connectors = RemoteConnectors {
            api: &self.api,
            consumer: self.connection.consumer_config(&[])?,
        };
        let mut comparison = TargetComparison::start(&connectors, copy, request)?;

        let mut findings = Vec::new();
        let mut waiting = ProgressLine::new(/* is_quiet_terminal */ true);
        while let Some(event) = comparison.next().await? {
            match event {
                ComparisonEvent::OtherTables(others) => note_other_tables(&others),
                ComparisonEvent::Waiting { table, reason } => {
                    waiting.show(|| format!("waiting for {table}: {reason}"));
                }
                ComparisonEvent::Finding(finding) => {
                    waiting.clear();
                    // The pass during a rebuild only waits for the new table, and another pass follows it.
                    if !self.json && pass != Pass::DuringRebuild {
                        shown::print(&finding, output)?;
                    }
                    findings.push(*finding);
                }
            }
        }
        Ok(findings)
    }

    fn request(
        &self,
        copy: &DatabaseCopy,
        role: Role,
        tables: &[Table],
        pass: Pass,
    ) -> Result<TargetRequest, Failure> {
        let mut target_login = Login::default();
        match (role, &copy.sql, &copy.iceberg) {
            (Role::Sql, Some(sink), _) => {
                target_login = self.target_login()?;
                check_known(&sink.settings, &["connection."], &target_login, "to")?;
            }
            (Role::Iceberg, _, Some(sink)) => {
                check_known(&sink.settings, &["iceberg.", "s3."], &target_login, "")?;
            }
            _ => {}
        }
        let source_login = self.source_login()?;
        check_known(
            &copy.source.settings,
            &["database.", "mongodb."],
            &source_login,
            "from",
        )?;

        // The note on tables outside of the copy is shown once in a command, and only if all tables are compared.
        let is_first = self.roles(copy)?.first() == Some(&role);
        Ok(TargetRequest {
            role,
            tables: tables.to_vec(),
            options: self.options(pass),
            source: Access {
                login: source_login,
                context: "the source (use --from to specify another URL)",
            },
            target: Access {
                login: target_login,
                context: "the SQL target (use --to to specify another URL)",
            },
            lists_other_tables: self.tables.is_empty() && is_first && pass == Pass::First,
            allowance: None,
        })
    }
}

impl CopyConnectors for RemoteConnectors<'_> {
    fn describe(&self) -> BoxFuture<'_, Result<Value, Error>> {
        Box::pin(async {
            let response = self.api.call("GET", &["connectors"], QUERY, None).await;
            response.map_err(|failure| Error::new(failure.to_string()))
        })
    }

    fn offsets<'a>(&'a self, sink: &'a str) -> BoxFuture<'a, Result<Value, Error>> {
        Box::pin(async move {
            let response = self.api.get(&["connectors", sink, "offsets"]).await;
            response.map_err(|failure| Error::new(failure.to_string()))
        })
    }

    fn consumer_config(&self, _: &str) -> Result<ConsumerConfig, Error> {
        Ok(self.consumer.clone())
    }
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
