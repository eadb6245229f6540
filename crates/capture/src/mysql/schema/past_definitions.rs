//! Proves the definitions that tables had at a position, where no stored definition says so.
//!
//! The server shows only the present definition. It held at the position if no statement between there and the end
//! of the binlog names the table, so that part of the log is read ahead. Statements that only add are undone.

use std::collections::BTreeMap;

use klamm_connect_api::Error;

use super::catalog::renamed;
use super::definition::Definition;
use crate::engine::Name;
use crate::mysql::binlog::{Begin, FilePosition, Query, ReadOptions, kind};
use crate::mysql::database::Database;
use crate::mysql::ddl::Statement;
use crate::mysql::position::Position;

const ATTEMPTS: usize = 5;

#[derive(Debug, Default, PartialEq)]
pub(crate) struct ProvenDefinitions {
    /// `None` for a table whose definition cannot be proven. A table that did not exist yet is missing.
    pub(crate) tables: BTreeMap<Name, Option<Definition>>,
    pub(crate) databases: BTreeMap<String, String>,
}

/// Returns the definitions of `names` at the position `from`. For a reader within a transaction,
/// `passed` is the end of the events that count as being before that position.
pub(crate) async fn prove(
    database: &mut Database<'_>,
    names: &[Name],
    from: &Position,
    passed: &FilePosition,
) -> Result<ProvenDefinitions, Error> {
    for _ in 0..ATTEMPTS {
        let end = database.end().await?;
        let mut proven = ProvenDefinitions {
            tables: BTreeMap::new(),
            databases: database.databases().await?,
        };
        for name in names {
            proven.tables.insert(
                name.clone(),
                database
                    .show(name)
                    .await?
                    .and_then(|shown| shown.definition),
            );
        }

        let statements = statements_ahead(database, &proven, from, passed).await?;
        // A statement after `end` may or may not be in what the server has shown, so it takes another attempt.
        if statements
            .last()
            .is_none_or(|(place, _)| place.rank() <= end.rank())
        {
            for (_, statement) in statements.iter().rev() {
                proven.undo(statement);
            }
            return Ok(proven);
        }
    }

    Err(Error::new(
        "the tables keep changing while their definitions are read",
    ))
}

/// Returns the statements that concern what is to be proven, each with its end.
async fn statements_ahead(
    database: &mut Database<'_>,
    proven: &ProvenDefinitions,
    from: &Position,
    passed: &FilePosition,
) -> Result<Vec<(FilePosition, Statement)>, Error> {
    let mut log = database
        .log(&from.place, from.gtids.as_ref(), ReadOptions::default())
        .await?;
    let mut statements = Vec::new();
    let mut is_notice = false;
    while let Some(event) = log.next().await? {
        if let Some(begin) = Begin::parse(&event)? {
            is_notice = begin.is_notice;
        } else if event.kind == kind::QUERY && !is_notice && log.place.rank() > passed.rank() {
            let query = Query::parse(&event)?;
            if query.text != b"BEGIN" {
                let (_, statement) = database.statement(&query).await?;
                if proven.is_concerned(&statement) {
                    statements.push((log.place.clone(), statement));
                }
            }
        }
    }
    Ok(statements)
}

impl ProvenDefinitions {
    fn is_concerned(&self, statement: &Statement) -> bool {
        match statement {
            Statement::CreateDatabase { .. } | Statement::AlterDatabase { .. } => true,
            Statement::DropDatabase(_) | Statement::Unreadable => true,
            _ => redefined(statement)
                .iter()
                .any(|name| self.tables.contains_key(name)),
        }
    }

    /// Turns the definitions back to their state before a statement. One that cannot be restored
    /// becomes `None`.
    pub(crate) fn undo(&mut self, statement: &Statement) {
        match statement {
            // If it did create the table, no row comes before it, and the definition does no harm there.
            Statement::Create {
                if_missing: true, ..
            }
            | Statement::CreateDatabase {
                if_missing: true, ..
            } => {}
            Statement::Create { name, .. } => drop(self.tables.remove(name)),
            Statement::Alter {
                name,
                changes: Some(changes),
            } if renamed(name, Some(changes)) == name => {
                if let Some(definition) = self.tables.get_mut(name) {
                    // `before` undoes added columns and indexes. It returns `None` if the old state is lost.
                    *definition = definition.take().and_then(|later| later.before(changes));
                }
            }
            Statement::DropDatabase(name)
            | Statement::CreateDatabase {
                name,
                replaces: true,
                ..
            } => {
                // Today's tables of that database were all created after this statement.
                self.databases.remove(name);
                self.tables.retain(|(database, _), _| database != name);
            }
            Statement::CreateDatabase { name, .. } | Statement::AlterDatabase { name, .. } => {
                // The database's earlier character set is not known.
                drop(self.databases.remove(name))
            }
            Statement::Unreadable => {
                for definition in self.tables.values_mut() {
                    *definition = None;
                }
            }
            _ => {
                for name in redefined(statement) {
                    if let Some(definition) = self.tables.get_mut(name) {
                        *definition = None;
                    }
                }
            }
        }
    }
}

/// Returns the tables that a statement makes, changes or drops.
pub(crate) fn redefined(statement: &Statement) -> Vec<&Name> {
    let mut names = match statement {
        Statement::Create { name, .. } => vec![name],
        Statement::Alter { name, changes } => vec![name, renamed(name, changes.as_deref())],
        Statement::Rename(pairs) => pairs.iter().flat_map(|(old, new)| [old, new]).collect(),
        Statement::Drop(names) => names.iter().collect(),
        _ => Vec::new(),
    };
    names.dedup();
    names
}
