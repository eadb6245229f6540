//! Checks the server's settings, the user's rights and the tables, and says which statements would
//! fix their problems.

use klamm_connect_api::{Error, Problem};

use super::binlog::ReadOptions;
use super::database::Database;
use super::ddl;
use super::settings::Capture;
use super::table::{dotted, qualified};
use super::wire::{columns, literal, quoted};
use crate::engine::{Name, Topics};

const DAY_S: u64 = 86_400;

/// Returns the problems of the server. An error among them keeps the task from starting.
pub(super) async fn server(database: &mut Database<'_>) -> Result<Vec<Problem>, Error> {
    let set = if database.is_mariadb() {
        "SET GLOBAL"
    } else {
        "SET PERSIST"
    };
    let mut problems = Vec::new();
    if database.variable("log_bin") != "ON" {
        let remedy = "-- add log-bin and server-id to the server's configuration, and restart it";
        return Ok(vec![
            Problem::error("log_bin is OFF, so the server writes no binlog").remedy(remedy),
        ]);
    }

    for (name, needed) in [
        ("binlog_format", "ROW"),
        ("binlog_row_image", "FULL"),
        ("binlog_row_value_options", ""),
    ] {
        let value = database.variable(name);
        if value != needed {
            let problem = Problem::error(format!(
                "{name} is {value}, and change capture needs full row images in the binlog"
            ));
            problems.push(problem.remedy(format!(
                "{set} {name} = '{needed}'; -- open sessions keep the old value"
            )));
        }
    }

    let logs_replicated = ["log_slave_updates", "log_replica_updates"]
        .iter()
        .any(|name| database.variable(name) == "ON");
    if !logs_replicated && database.is_replica().await {
        let problem = Problem::error(
            "the server is a replica, and leaves the changes that it replicates out of its binlog",
        );
        problems.push(
            problem
                .remedy("-- add log-slave-updates to the server's configuration, and restart it"),
        );
    }

    if let Err(error) = read_log(database).await? {
        let problem = Problem::error(format!("the user may not read the binlog: {error}"));
        problems.push(
            problem.remedy(grant(database, "REPLICATION SLAVE, REPLICATION CLIENT", "*.*").await?),
        );
    } else if let Some(name) = unlogged(database).await? {
        let problem = Problem::error(format!(
            "the server leaves the database {name} out of its binlog"
        ));
        problems.push(problem.remedy(
            "-- change binlog-do-db or binlog-ignore-db in the server's configuration, and restart it",
        ));
    }
    Ok(problems)
}

/// Returns all problems.
pub(super) async fn all(database: &mut Database<'_>) -> Result<Vec<Problem>, Error> {
    let mut problems = server(database).await?;
    let set = if database.is_mariadb() {
        "SET GLOBAL"
    } else {
        "SET PERSIST"
    };

    if !database.has_gtids() {
        let problem =
            Problem::warning("gtid_mode is not ON, so the connector cannot follow a failover");
        // MySQL changes the mode only one step at a time.
        let steps = ["OFF_PERMISSIVE", "ON_PERMISSIVE", "ON"]
            .map(|mode| format!("SET PERSIST gtid_mode = {mode};"));
        problems.push(steps.into_iter().fold(
            problem.remedy("SET PERSIST enforce_gtid_consistency = ON;"),
            Problem::remedy,
        ));
    }
    // The value 0 means that the binlog never expires.
    if database
        .variable("binlog_expire_logs_seconds")
        .parse()
        .is_ok_and(|seconds| (1..DAY_S).contains(&seconds))
    {
        let problem = Problem::warning(
            "the server keeps its binlog for less than a day; a longer pause needs a new snapshot",
        );
        problems.push(problem.remedy(format!("{set} binlog_expire_logs_seconds = {};", 7 * DAY_S)));
    }

    let tables = database.tables(Capture::reads).await?;
    if tables.is_empty() {
        problems.push(lack_of_tables(database).await?);
    }

    let mut topics = Topics::default();
    for (name, engine) in &tables {
        // Two tables must not share a topic.
        if let Err(error) = database.capture.claim_topic(&mut topics, name) {
            problems.push(Problem::error(format!(
                "{} cannot be captured: {error}",
                dotted(name)
            )));
        }
        problems.extend(table(database, name).await?);
        if engine != "InnoDB" {
            let problem = Problem::warning(format!(
                "{} has the engine {engine}, so its snapshot is not consistent",
                dotted(name)
            ));
            problems
                .push(problem.remedy(format!("ALTER TABLE {} ENGINE = InnoDB;", qualified(name))));
        }
    }

    problems.extend(cascades(database).await?.map(Problem::warning));
    Ok(problems)
}

/// A copy may begin with an empty database, but one of a misspelled or hidden database would look current.
async fn lack_of_tables(database: &mut Database<'_>) -> Result<Problem, Error> {
    let name = database
        .capture
        .databases
        .sole_name()
        .map(|name| quoted(&name));
    let mut problem = Problem::warning("the settings match no table that is visible to the user");
    if let Some(name) = &name
        && database.capture.common.coverage.is_copy()
        && let Err(error) = database.connection.query(&format!("USE {name}")).await
    {
        problem = Problem::error(format!(
            "the database {name} does not exist, or the user may not read it: {error}"
        ));
    }

    let tables = format!("{}.*", name.as_deref().unwrap_or("DATABASE"));
    Ok(problem.remedy(grant(database, "SELECT", &tables).await?))
}

/// Returns a warning if foreign keys change captured tables without events.
pub(super) async fn cascades(database: &mut Database<'_>) -> Result<Option<String>, Error> {
    if database.logs_cascades() {
        return Ok(None);
    }

    // MariaDB hides its tables of constraints from a user who may only read.
    let query = "SELECT DISTINCT table_schema, table_name FROM information_schema.key_column_usage \
                 WHERE referenced_table_name IS NOT NULL";
    let mut tables = Vec::new();
    for name in database
        .connection
        .query(query)
        .await?
        .into_iter()
        .map(columns::<2>)
        .map(Name::from)
    {
        if !database.capture.includes(&name)? {
            continue;
        }
        let shown = match database.show(&name).await {
            // A table that the server refuses to show is skipped here. `table` reports it.
            Err(_) if database.connection.error_code != 0 => None,
            shown => shown?,
        };
        if shown.is_some_and(|shown| ddl::has_cascade(&shown.statement)) {
            tables.push(dotted(&name));
        }
    }

    let remedy = if database.capture.common.coverage.is_copy() {
        "; the database copy reads such a table again after a cascading change"
    } else {
        ""
    };
    let message = || {
        format!(
            "the binlog lacks the changes that cascading foreign keys make in {}{remedy}",
            tables.join(", ")
        )
    };
    Ok((!tables.is_empty()).then(message))
}

/// Returns a database with captured tables whose changes the server does not log.
async fn unlogged(database: &mut Database<'_>) -> Result<Option<String>, Error> {
    let [only, never] = database.log_filters().await?;
    if only.is_empty() && never.is_empty() {
        return Ok(None);
    }

    let has = |list: &str, name: &str| {
        list.split(',')
            .any(|listed| listed.eq_ignore_ascii_case(name))
    };
    let mut names = database
        .tables(Capture::reads)
        .await?
        .into_keys()
        .map(|(name, _)| name);
    Ok(names.find(|name| {
        if only.is_empty() {
            has(&never, name)
        } else {
            !has(&only, name)
        }
    }))
}

/// Tries to read the binlog. The inner error is the server's refusal.
async fn read_log(database: &mut Database<'_>) -> Result<Result<(), Error>, Error> {
    let end = match database.end().await {
        Err(error) if database.connection.error_code != 0 => return Ok(Err(error)),
        end => end?,
    };

    let mut log = database.log(&end, None, ReadOptions::default()).await?;
    match log.next().await {
        Err(error) if log.connection.error_code != 0 => Ok(Err(error)),
        first => first.map(|_| Ok(())),
    }
}

/// Returns the problem of one table, if it has any.
async fn table(database: &mut Database<'_>, name: &Name) -> Result<Option<Problem>, Error> {
    // A copy starts with the tables that are fit, and the others wait.
    let is_copy = database.capture.common.coverage.is_copy();
    let unfit = if is_copy {
        Problem::warning
    } else {
        Problem::error
    };
    match try_table(database, name).await {
        Ok(true) => Ok(None),
        Ok(false) => {
            let result = if is_copy {
                "each change causes the whole table to be read again"
            } else {
                "its records have none"
            };
            let problem = Problem::warning(format!("{} has no key, so {result}", dotted(name)));
            Ok(Some(problem.remedy(format!(
                "ALTER TABLE {} ADD PRIMARY KEY (...);",
                qualified(name)
            ))))
        }
        Err(error) if error.is_data() => Ok(Some(unfit(format!(
            "{} cannot be captured: {error}",
            dotted(name)
        )))),
        Err(error) if database.connection.error_code != 0 => {
            let problem = Problem::error(format!("{} cannot be read: {error}", dotted(name)));
            Ok(Some(problem.remedy(
                grant(database, "SELECT", &qualified(name)).await?,
            )))
        }
        Err(error) => Err(error),
    }
}

/// Returns whether the table's records have a key.
async fn try_table(database: &mut Database<'_>, name: &Name) -> Result<bool, Error> {
    let definition = database
        .show(name)
        .await?
        .and_then(|shown| shown.definition);
    let table = database
        .table(
            name,
            &definition.ok_or_else(|| Error::data("its table definition cannot be parsed"))?,
        )
        .await?;

    database
        .connection
        .query(&format!("{} LIMIT 0", table.select(None, &Vec::new())))
        .await?;
    Ok(!table.events.key_columns().is_empty())
}

async fn grant(database: &mut Database<'_>, rights: &str, object: &str) -> Result<String, Error> {
    let [account] = database.connection.first("SELECT CURRENT_USER()").await?;
    let (user, host) = account
        .rsplit_once('@')
        .unwrap_or((&database.capture.server.user, "%"));
    Ok(format!(
        "GRANT {rights} ON {object} TO {}@{};",
        literal(user),
        literal(host)
    ))
}
