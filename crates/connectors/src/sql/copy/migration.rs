//! Creates, alters and rebuilds a copy's table, together with its state.
//!
//! A rebuild fills a shadow table, and never drops the one that readers use. PostgreSQL then replaces that table's rows
//! in one transaction. In MySQL the shadow table starts as an empty clone of it, and takes its name in one statement.
//! Either way, grants, indexes, views and comments stay. A table that has other dependents (`dependents.rs`) is merged
//! with the shadow table instead, which needs the same key in both.

use klamm_connect_api::Error;

use super::alteration::{Alteration, Contents};
use super::layout::Layout;
use super::state::{Rebuild, Refusals, State, Tables};
use super::{catalog, dependents};
use crate::sql::database::Database;
use crate::sql::dialect::{Dialect, TableName};
use crate::sql::table::Table;

/// The classes of SQLSTATE for a lost connection and an interrupted statement, which may have taken effect.
const INTERRUPTIONS: [&str; 2] = ["08", "70"];

const HIDDEN_REFERENCE: &str = "a foreign key that the database user cannot see references it; drop that key, and run \
    klamm database resync --rebuild for the table";

/// Gives each column exactly its wanted type, in a table whose key needs no constraint to be dropped by name.
const EXACT: Contents<'static> = Contents::Absent { key_constraint: "" };

/// A planned change of a table.
pub(super) struct Migration {
    statements: Vec<String>,
    /// These run instead if the first statements cannot convert a value.
    fallback: Option<Vec<String>>,
    /// These change rows after the statements, in one transaction with the state even in MySQL.
    writes: Vec<String>,
    /// The state's tables afterwards.
    tables: Tables,
    /// The written table starts empty, so its refusals no longer apply.
    is_fresh: bool,
    /// A table that is dropped afterwards.
    leftover: Option<TableName>,
    /// The statement that gives the leftover table its name back, if a foreign key turns out to reference it.
    undo: Option<String>,
}

impl Migration {
    /// Plans the change that lets the topic's records have this layout. `name` is that of the served table.
    pub(super) async fn to_layout(
        database: &mut Database,
        state: &State,
        name: &TableName,
        wanted: Layout,
    ) -> Result<Self, Error> {
        let dialect = database.dialect;
        let mut migration = Self::new(state);
        match (&state.tables.served, state.written()) {
            (None, _) => {
                if let TableName(Some(schema), _) = name {
                    catalog::ensure_schema(database, schema).await?;
                }
                migration.statements.push(wanted.creation(dialect, name));
                migration.tables.served = Some(wanted);
            }
            (Some(_), Some(written)) if written.key_signature == wanted.key_signature => {
                let name = state.written_name(name);
                let table = read(database, &name).await?;
                // Otherwise the column would be added again, without its values.
                if let Some(column) = written.missing_in(&table) {
                    return Err(Error::new(format!("the column {column} was dropped")));
                }
                let plan = |contents| alter(dialect, &name, &table, written, &wanted, contents);

                let (statements, layout) = plan(Contents::Converted);
                let (fallback, _) = plan(Contents::Discarded);
                migration.fallback = (fallback != statements).then_some(fallback);
                migration.statements = statements;
                match &mut migration.tables.rebuild {
                    Some(rebuild) => rebuild.shadow = Some(layout),
                    None => migration.tables.served = Some(layout),
                }
            }
            (Some(served), _) => {
                migration
                    .add_shadow(database, state, name, served, wanted)
                    .await?
            }
        }
        Ok(migration)
    }

    /// Plans the end of a rebuild, in which the rows of the shadow table replace the served ones, or a step towards it.
    pub(super) async fn to_shadow(
        database: &mut Database,
        state: &State,
        name: &TableName,
        served: &Layout,
        shadow: &Layout,
    ) -> Result<Self, Error> {
        let dialect = database.dialect;
        let table = dialect.table(name);
        let new = dialect.table(&state.written_name(name));
        let found = read(database, name).await?;

        let obstacle = match &state.tables.rebuild {
            Some(rebuild) if rebuild.is_referenced => Some(HIDDEN_REFERENCE.to_owned()),
            _ => dependents::obstacle(database, name).await?,
        };
        // MySQL hides the foreign keys of tables that the account may not use, so a safe merge is preferred.
        let is_merge_safe = dialect == Dialect::MySql
            && alter(dialect, name, &found, served, shadow, EXACT)
                .0
                .is_empty()
            && !dependents::has_unique_index(database, name).await?;
        if obstacle.is_some() || is_merge_safe {
            if let Some(migration) = Self::in_place(dialect, state, name, &found, served, shadow) {
                return Ok(migration);
            }
            if let Some(obstacle) = obstacle {
                return Err(Error::new(format!(
                    "the table {table} needs another primary key, but {obstacle}"
                )));
            }
        }

        let mut migration = Self::new(state);
        migration.tables.rebuild = None;
        if dialect == Dialect::MySql {
            let leftover = state.helper_name(name, "old");
            let old = dialect.table(&leftover);
            database
                .query(format!("DROP TABLE IF EXISTS {old}"))
                .await?;
            migration.statements = vec![format!("RENAME TABLE {table} TO {old}, {new} TO {table}")];
            migration.tables.served = Some(shadow.clone());
            migration.leftover = Some(leftover);
            migration.undo = Some(format!("RENAME TABLE {table} TO {new}, {old} TO {table}"));
            return Ok(migration);
        }

        let key_constraint = &catalog::key_constraint(database, name).await?;
        let (changes, layout) = alter(
            dialect,
            name,
            &found,
            served,
            shadow,
            Contents::Absent { key_constraint },
        );

        // Readers are blocked only if the columns change. The lock comes first, so that a timeout wastes no work.
        let statements = &mut migration.statements;
        statements.extend((!changes.is_empty()).then(|| format!("LOCK TABLE {table}")));
        statements.push(format!("DELETE FROM {table}"));
        statements.extend(changes);
        let columns = shadow.column_list(dialect);
        statements.push(format!(
            "INSERT INTO {table} ({columns}) SELECT {columns} FROM {new}"
        ));
        statements.push(format!("DROP TABLE {new}"));
        migration.tables.served = Some(layout);
        Ok(migration)
    }

    /// Plans the next step of a rebuild that keeps the served table's rows where it can. The table first gets the
    /// columns of the shadow table, and then its rows. `table` is the served one. `None` if the keys differ.
    fn in_place(
        dialect: Dialect,
        state: &State,
        name: &TableName,
        table: &Table,
        served: &Layout,
        shadow: &Layout,
    ) -> Option<Self> {
        // An ordinary migration copes with old values that do not convert, but cannot rename the key's columns.
        let ordinary = shadow.with_key_names_of(served)?;
        let plan = |contents| alter(dialect, name, table, served, &ordinary, contents);
        let (statements, mut layout) = plan(Contents::Converted);
        let (fallback, _) = plan(Contents::Discarded);

        let mut migration = Self::new(state);
        migration.fallback = (fallback != statements).then_some(fallback);
        migration.statements = statements;
        if migration.statements.is_empty() {
            (migration.statements, layout) = alter(dialect, name, table, &layout, shadow, EXACT);
        }

        if migration.statements.is_empty() {
            let shadow_name = state.written_name(name);
            let [table, new] = [name, &shadow_name].map(|name| dialect.table(name));
            migration.writes = dependents::merge(dialect, &table, &new, shadow);
            migration.tables.rebuild = None;
            migration.leftover = Some(shadow_name);
        }
        migration.tables.served = Some(layout);
        Some(migration)
    }

    fn new(state: &State) -> Self {
        Self {
            statements: Vec::new(),
            fallback: None,
            writes: Vec::new(),
            tables: state.tables.clone(),
            is_fresh: false,
            leftover: None,
            undo: None,
        }
    }

    /// Adds the statements that create an empty shadow table.
    async fn add_shadow(
        &mut self,
        database: &mut Database,
        state: &State,
        name: &TableName,
        served: &Layout,
        mut wanted: Layout,
    ) -> Result<(), Error> {
        let dialect = database.dialect;
        let shadow = state.helper_name(name, "new");
        let quoted = dialect.table(&shadow);
        self.statements
            .push(format!("DROP TABLE IF EXISTS {quoted}"));

        if dialect == Dialect::Postgres {
            self.statements.push(wanted.creation(dialect, &shadow));
        } else {
            let table = read(database, name).await?;
            let changes;
            (changes, wanted) = alter(dialect, &shadow, &table, served, &wanted, EXACT);
            self.statements.push(format!(
                "CREATE TABLE {quoted} LIKE {}",
                dialect.table(name)
            ));
            self.statements.extend(changes);
        }

        let earlier = self.tables.rebuild.take().unwrap_or_default();
        self.tables.rebuild = Some(Rebuild {
            shadow: Some(wanted),
            end_offset: earlier.end_offset,
            is_complete: false,
            is_referenced: false,
        });
        self.is_fresh = true;
        Ok(())
    }

    /// Whether it changes a table that exists, which may take long or wait for its readers.
    pub(super) fn may_be_slow(&self, state: &State) -> bool {
        let has_work = !self.statements.is_empty() || !self.writes.is_empty();
        has_work && state.tables.served.is_some()
    }

    /// Carries the change out, and returns the state afterwards. The table has all records before `offset`.
    pub(super) async fn run(
        self,
        database: &mut Database,
        mut state: State,
        offset: i64,
    ) -> Result<State, Error> {
        if self.statements.is_empty() && self.tables == state.tables {
            return Ok(state);
        }

        let before = state.tables.clone();
        let mut outcome = self
            .attempt(database, &mut state, offset, &self.statements)
            .await;
        if let (Err(error), Some(fallback)) = (&outcome, &self.fallback)
            && error.is_data()
        {
            outcome = self.attempt(database, &mut state, offset, fallback).await;
        }
        outcome?;

        self.drop_leftover(database, &mut state, offset, before)
            .await?;
        Ok(state)
    }

    /// `before` has the state's tables from before this migration.
    async fn drop_leftover(
        &self,
        database: &mut Database,
        state: &mut State,
        offset: i64,
        mut before: Tables,
    ) -> Result<(), Error> {
        let Some(leftover) = &self.leftover else {
            return Ok(());
        };
        let name = database.dialect.table(leftover);
        let Err(error) = database.query(format!("DROP TABLE {name}")).await else {
            return Ok(());
        };

        // MySQL's foreign keys follow a renamed table, and only this refusal reveals a hidden one. With the swap
        // undone, the next step merges the two tables instead.
        if let (Some(undo), Some(rebuild)) = (&self.undo, &mut before.rebuild)
            && error.to_string().contains("foreign key")
        {
            rebuild.is_referenced = true;
            run_alone(database, state, offset, std::slice::from_ref(undo)).await?;
            return state
                .store(database, String::new(), offset, Some(before))
                .await;
        }
        tracing::warn!("{name} is left over from a rebuild, and could not be dropped: {error}");
        Ok(())
    }

    async fn attempt(
        &self,
        database: &mut Database,
        state: &mut State,
        offset: i64,
        statements: &[String],
    ) -> Result<(), Error> {
        let dialect = database.dialect;
        let text = statements.join("; ");
        let mut transactional = String::new();
        if !statements.is_empty() {
            tracing::info!("running {text:?}");
            if dialect == Dialect::Postgres {
                transactional = format!("; {text}");
            } else {
                run_alone(database, state, offset, statements).await?;
            }
        }

        for write in &self.writes {
            transactional += &format!("; {write}");
        }
        if self.is_fresh {
            transactional += &Refusals::clearing(dialect, &state.topic);
        } else if !statements.is_empty() || !self.writes.is_empty() {
            // The stored statements name the table and the columns of before.
            transactional += &Refusals::ending_retries(dialect, &state.topic);
        }
        state
            .store(database, transactional, offset, Some(self.tables.clone()))
            .await
    }
}

/// Runs MySQL's DDL, which cannot be part of a transaction. The state says meanwhile that it cannot be trusted.
async fn run_alone(
    database: &mut Database,
    state: &mut State,
    offset: i64,
    statements: &[String],
) -> Result<(), Error> {
    let before = state.tables.clone();
    let changing = Tables {
        is_changing: true,
        ..before.clone()
    };
    state
        .store(database, String::new(), offset, Some(changing))
        .await?;

    let Err(error) = database.query(statements.join("; ")).await else {
        return Ok(());
    };
    // A single statement that the server has refused has changed nothing.
    let is_definite = |code: &String| !INTERRUPTIONS.iter().any(|class| code.starts_with(class));
    if statements.len() == 1 && database.refusal.as_ref().is_some_and(is_definite) {
        state
            .store(database, String::new(), offset, Some(before))
            .await?;
    }
    Err(error)
}

fn alter(
    dialect: Dialect,
    name: &TableName,
    table: &Table,
    stored: &Layout,
    wanted: &Layout,
    contents: Contents<'_>,
) -> (Vec<String>, Layout) {
    let alteration = Alteration {
        dialect,
        table: name,
        present: &catalog::reconciled(stored, table),
        wanted,
        comment: &|column| table.comment(column).to_owned(),
    };
    alteration.plan(contents)
}

async fn read(database: &mut Database, name: &TableName) -> Result<Table, Error> {
    let found = Table::read(database, name).await?;
    found.ok_or_else(|| Error::retriable(format!("{} was dropped", database.dialect.table(name))))
}
