//! Checks the server before a connector starts, and finds the statements that would fix its
//! problems. It changes nothing.

use klamm_connect_api::{Error, Problem};
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::catalog::{self, qualified};
use super::identity::{Publication, SelectedTable, invalid_slot};
use super::publication::{self, table_defects};
use super::settings::{Capture, PublicationMode, SnapshotMode};
use super::start::FAILOVER_VERSION;
use super::table::Table;
use super::wire::connection::{Connection, TOO_MANY_SESSIONS};
use super::wire::pgoutput::{Column, Relation, malformed};
use crate::engine::Name;

const OLDEST_VERSION: u32 = 13;
const RESTART: &str = "-- then restart the server";

pub(super) async fn run(capture: &Capture) -> Result<Vec<Problem>, Error> {
    let is_replication = false;
    let connection = Connection::open(&capture.server, is_replication).await?;
    let mut check = Check {
        capture,
        connection,
        role: escape_identifier(&capture.server.user),
        problems: Vec::new(),
    };

    let version = catalog::version(&mut check.connection).await?;
    if version < OLDEST_VERSION {
        return Ok(vec![Problem::error(format!(
            "change capture needs PostgreSQL {OLDEST_VERSION}, and this is {version}"
        ))]);
    }

    let found = publication::read(&mut check.connection, capture).await?;
    // A snapshot alone needs neither a slot nor a publication.
    if capture.snapshot_mode != SnapshotMode::InitialOnly {
        check.server(version).await?;
        check.publication(&found).await?;
    }
    for (name, table) in &found.tables {
        if (table.is_published || found.is_managed) && capture.includes(&name.0, &name.1)? {
            check.table(name, *table).await?;
        }
    }

    // Reading the tables has left the warnings that a task would have.
    check.problems.extend(
        capture
            .warnings
            .messages()
            .into_iter()
            .map(Problem::warning),
    );
    check.connection.close().await;
    Ok(check.problems)
}

struct Check<'c> {
    capture: &'c Capture,
    connection: Connection,
    /// The user's name in quotes.
    role: String,
    problems: Vec<Problem>,
}

impl Check<'_> {
    async fn is_true(&mut self, condition: &str) -> Result<bool, Error> {
        Ok(self
            .connection
            .query(&format!("SELECT {condition}"))
            .await?
            .pop()
            .is_some_and(|row| row.text(0) == "t"))
    }

    /// Checks the server's settings, the role's right to replicate, and the slot.
    async fn server(&mut self, version: u32) -> Result<(), Error> {
        let Capture {
            slot,
            slot_fails_over,
            server,
            ..
        } = self.capture;
        // The cells 1 and 3 are the limits that the remedies suggest: ten more than today.
        let query = format!(
            "SELECT current_setting('wal_level'), current_setting('max_replication_slots')::int + 10,
                 (SELECT count(*) FROM pg_replication_slots) >= current_setting('max_replication_slots')::int,
                 current_setting('max_wal_senders')::int + 10, current_setting('synchronous_standby_names'),
                 current_setting('synchronized_standby_slots', true),
                 (SELECT active FROM pg_replication_slots WHERE slot_name = '{slot}')"
        );
        let row = self
            .connection
            .query(&query)
            .await?
            .pop()
            .ok_or_else(|| malformed(()))?;

        if row.text(0) != "logical" {
            let problem = Problem::error(format!(
                "wal_level is {}, and change capture needs wal_level=logical",
                row.text(0)
            ));
            self.problems
                .push(problem.remedy(format!("ALTER SYSTEM SET wal_level = logical; {RESTART}")));
        }

        // `true` asks for a replication connection.
        match Connection::open(server, true).await {
            Ok(connection) => connection.close().await,
            Err(error) => {
                let lacks_senders = error
                    .chain()
                    .any(|cause| cause.class() == TOO_MANY_SESSIONS);
                let remedy = if lacks_senders {
                    format!(
                        "ALTER SYSTEM SET max_wal_senders = {}; {RESTART}",
                        row.text(3)
                    )
                } else {
                    format!("ALTER ROLE {} REPLICATION;", self.role)
                };
                self.problems.push(
                    Problem::error(format!("the role cannot replicate: {error}")).remedy(remedy),
                );
            }
        }

        let slot_problem = match catalog::slot(&mut self.connection, slot).await {
            Err(error) => Some(Problem::error(error.to_string())),
            Ok(None) => (row.text(2) == "t").then(|| {
                Problem::error("all replication slots are in use").remedy(format!(
                    "ALTER SYSTEM SET max_replication_slots = {}; {RESTART}",
                    row.text(1)
                ))
            }),
            Ok(Some(found)) if found.is_invalid => Some(
                Problem::error(invalid_slot(slot))
                    .remedy(format!("SELECT pg_drop_replication_slot('{slot}');")),
            ),
            Ok(Some(_)) if self.capture.common.coverage.is_new_copy() => Some(
                Problem::error(format!(
                    "the slot {slot} already exists; choose another name, or drop the slot if no other copy uses it"
                ))
                .remedy(format!("SELECT pg_drop_replication_slot('{slot}');")),
            ),
            // The slot of a copy that is being changed is used by that copy.
            Ok(Some(_)) if self.capture.common.coverage.is_copy() => None,
            Ok(Some(_)) => (row.text(6) == "t").then(|| {
                Problem::warning(format!(
                    "the slot {slot} is in use; two connectors cannot share one"
                ))
            }),
        };
        self.problems.extend(slot_problem);

        if row.text(4).contains('*') {
            self.problems.push(Problem::warning(
                "synchronous_standby_names has *, so while no standby is connected, this connector can count as a \
                 synchronous standby and acknowledge commits; list the standbys by name",
            ));
        }

        if *slot_fails_over && version < FAILOVER_VERSION {
            self.problems.push(Problem::warning(format!(
                "slot.failover needs PostgreSQL 17, and this is {version}"
            )));
        } else if *slot_fails_over && row.text(5).is_empty() {
            let problem = Problem::warning(
                "changes may be delivered before a standby has them, and a failover then stops the task",
            );
            let remedy = "ALTER SYSTEM SET synchronized_standby_slots = 'SLOT_OF_THE_STANDBY'; SELECT pg_reload_conf();";
            self.problems.push(problem.remedy(remedy));
        }
        Ok(())
    }

    /// Checks the chosen tables for defects, and that the publication has them or can get them.
    async fn publication(&mut self, found: &Publication) -> Result<(), Error> {
        let capture = self.capture;
        // Without an include list, a publication that the user manages chooses the tables alone.
        let is_wanted = |_: &Name, table: SelectedTable| {
            table.is_published || found.is_managed || !capture.common.tables.includes_all()
        };
        // A copy starts with the tables that are fit, even with none.
        let is_copy = capture.common.coverage.is_copy();
        let mut missing = Vec::new();
        for (name, defect) in
            table_defects::find(&mut self.connection, capture, found, is_wanted).await?
        {
            let will_be_full = capture
                .full_identities
                .matches(&format!("{}.{}", name.0, name.1))?;
            // The only remedy of a defect is `REPLICA IDENTITY FULL`, which the task will set by itself for these
            // tables.
            let defect = defect.filter(|defect| !will_be_full || defect.remedy.is_none());
            if defect.as_ref().is_none_or(|defect| !defect.is_fatal)
                && !found.tables[&name].is_published
            {
                missing.push(name);
            }
            if let Some(defect) = defect {
                // A copy, and a connector under Debezium's name, start without the table.
                let mut problem = if defect.is_fatal && !capture.is_debezium() && !is_copy {
                    Problem::error(defect.message)
                } else {
                    Problem::warning(defect.message)
                };
                if let Some(remedy) = defect.remedy {
                    problem = problem.remedy(remedy);
                }
                self.problems.push(problem);
            }
        }

        if found.tables.is_empty() {
            let problem = if is_copy {
                Problem::warning
            } else {
                Problem::error
            };
            self.problems.push(problem(publication::no_table(capture)));
        }
        // The publication may leave out operations, such as deletes.
        if let Some((problem, statement)) = publication::omission(capture, found) {
            self.problems
                .push(Problem::warning(problem).remedy(format!("{statement};")));
        }

        for table in capture.common.signal_tables() {
            if !found
                .tables
                .keys()
                .any(|(schema, name)| format!("{schema}.{name}") == *table)
            {
                let remedy = format!(
                    "CREATE TABLE {table} (id text PRIMARY KEY, type text NOT NULL, data text);"
                );
                self.problems.push(
                    Problem::warning(format!("the signal table {table} does not exist"))
                        .remedy(remedy),
                );
            }
        }

        // The rest checks that the task can create or extend the publication, if that is needed.
        let Some(statement) = publication::statement(capture, found, &missing) else {
            return Ok(());
        };
        let may_run = found.is_managed
            || (capture.publication_mode == PublicationMode::NoTables && found.id.is_none());
        if may_run && self.may_publish(found, &missing).await? {
            return Ok(());
        }

        let reason = if may_run {
            "the connector's role is not allowed to change the publication; run this as the owner of the tables"
        } else {
            "with this publication.autocreate.mode, you must change the publication yourself"
        };

        let lack = if found.id.is_some() {
            "lacks selected tables"
        } else {
            "does not exist"
        };
        // With one published table, the connector has something to capture.
        let problem = if found.tables.values().any(|table| table.is_published) {
            Problem::warning
        } else {
            Problem::error
        };
        let message = format!(
            "the publication {} {lack}, and {reason}",
            capture.publication
        );
        self.problems
            .push(problem(message).remedy(format!("{statement};")));
        Ok(())
    }

    async fn may_publish(&mut self, found: &Publication, missing: &[Name]) -> Result<bool, Error> {
        let ids =
            Vec::from_iter(missing.iter().map(|name| found.tables[name].id.to_string())).join(",");
        let right = match found.id {
            Some(id) => {
                format!(
                    "(SELECT pg_has_role(pubowner, 'USAGE') FROM pg_publication WHERE oid = {id})"
                )
            }
            None => "has_database_privilege(current_database(), 'CREATE')".to_owned(),
        };
        let foreign = format!(
            "SELECT FROM pg_class WHERE oid = ANY ('{{{ids}}}') AND NOT pg_has_role(relowner, 'USAGE')"
        );
        self.is_true(&format!("{right} AND NOT EXISTS ({foreign})"))
            .await
    }

    /// Checks that the settings can be obeyed for a table, and that the role may read the columns of its events.
    async fn table(
        &mut self,
        name: &Name,
        SelectedTable { id, .. }: SelectedTable,
    ) -> Result<(), Error> {
        let capture = self.capture;
        let role = self.role.clone();
        let quoted = qualified(name);
        let streamed_relation = None;
        let description =
            catalog::describe(&mut self.connection, capture, id, streamed_relation).await?;

        // Builds the table as the stream would describe it. Its replica identity is all columns (`f`), or else the
        // index (`i`) whose columns `order` returns.
        let is_full = self
            .is_true(&format!(
                "relreplident = 'f' FROM pg_class WHERE oid = {id}"
            ))
            .await?;
        let columns = description.attributes.iter().map(|attribute| Column {
            is_key: is_full || description.order().contains(&attribute.column.name),
            ..attribute.column.clone()
        });
        let identity = if is_full { b'f' } else { b'i' };
        let relation = Relation {
            id,
            name: name.clone(),
            identity,
            columns: columns.collect(),
        };

        let earlier_version = None;
        let table = match Table::new(capture, relation, &description, earlier_version) {
            Ok(table) => table,
            Err(error) => {
                self.problems.push(Problem::error(error.to_string()));
                return Ok(());
            }
        };

        let wanted = table
            .relation
            .columns
            .iter()
            .enumerate()
            .filter(|(index, _)| table.wants(*index));
        let rights = wanted.map(|(_, column)| {
            format!(
                " AND has_column_privilege({id}::oid, {}, 'SELECT')",
                escape_literal(&column.name)
            )
        });
        // Without a first snapshot, the task can start without reading the table.
        let problem = if capture.snapshot_mode == SnapshotMode::NoData {
            Problem::warning
        } else {
            Problem::error
        };
        let condition = format!(
            "has_schema_privilege({}, 'USAGE'){}",
            escape_literal(&name.0),
            String::from_iter(rights)
        );

        if !self.is_true(&condition).await? {
            let remedy = format!(
                "GRANT USAGE ON SCHEMA {} TO {role}; GRANT SELECT ON {quoted} TO {role};",
                escape_identifier(&name.0)
            );
            self.problems
                .push(problem(format!("the role may not read {quoted}")).remedy(remedy));
        }

        if self
            .is_true(&format!("row_security_active({id}::oid)"))
            .await?
        {
            let message = format!("row-level security would hide rows of {quoted} from a snapshot");
            self.problems
                .push(problem(message).remedy(format!("ALTER ROLE {role} BYPASSRLS;")));
        }
        Ok(())
    }
}
