//! Renames and drops the columns of the sinks' own tables, as the planner says.
//!
//! A column's mark has the id of its source column, by which it is recognized after a rename. The mark is the
//! column's comment, so the two change together. A column that has another comment is known only by its name. Each
//! statement leaves a table from which the next plan continues.

use klamm_columns::plan::{self, FieldTarget, Fields, Mark, Moment, Plan, Policy};
use klamm_connect_api::{Error, SinkTaskContext};

use super::database::Database;
use super::dialect::{Dialect, TableName};
use super::table::{Column, Table};

/// The start of a mark, which goes on with `SERIES:ID:TIME:OFFSET:TOPIC`. This is a stored format.
const MARK: &str = "Klamm's column ";

/// The fields of a topic's record, and what its table may do for them.
pub(super) struct Following<'f> {
    pub(super) topic: &'f str,
    pub(super) fields: Fields,
    pub(super) policy: Policy,
}

impl Following<'_> {
    /// `None` if the table follows another topic, whose ids mean other columns.
    pub(super) fn plan(&self, dialect: Dialect, table: &Table) -> Option<Plan> {
        let mut columns = Vec::new();
        for column in table.columns() {
            let marked = parse(&column.comment);
            if marked.is_some_and(|(_, topic)| topic != self.topic) {
                return None;
            }

            // The planner compares names exactly, and MySQL does not.
            let folded = dialect.folded(&column.name);
            let mut names = self.fields.list.iter().map(|field| &field.name);
            let spelled = names.find(|name| dialect.folded(name) == folded);
            columns.push(plan::Column {
                name: spelled.unwrap_or(&column.name).clone(),
                mark: marked.map(|(mark, _)| mark),
            });
        }
        Some(Plan::new(&columns, &self.fields, self.policy))
    }

    /// Returns the statements that carry out a plan for this table, except for its new columns.
    pub(super) fn statements(
        &self,
        dialect: Dialect,
        name: &TableName,
        table: &Table,
        plan: &Plan,
    ) -> Vec<String> {
        let name = dialect.table(name);
        let mut statements = Vec::new();
        for column in &plan.drops {
            let column = dialect.name(column);
            statements.push(format!("ALTER TABLE {name} DROP COLUMN {column}"));
        }
        for (old, new) in &plan.renames {
            let [old, new] = [old, new].map(|column| dialect.name(column));
            statements.push(format!("ALTER TABLE {name} RENAME COLUMN {old} TO {new}"));
        }

        let columns = Vec::from_iter(table.columns());
        let mut comments = Vec::new();
        // A target is the column of one field. It has a mark only if that has to be stored.
        for target in &plan.targets {
            let FieldTarget::Column {
                index,
                name: column,
                mark: Some(mark),
            } = target
            else {
                continue;
            };
            let known = columns[*index];
            // A user's own comment is never overwritten.
            if !known.comment.is_empty() && parse(&known.comment).is_none() {
                continue;
            }

            let comment = dialect.string(&self.comment(*mark));
            let column = dialect.name(column);
            comments.push(if dialect == Dialect::Postgres {
                format!("COMMENT ON COLUMN {name}.{column} IS {comment}")
            } else {
                let of = mysql_type(known, table.requires(&known.name));
                format!("MODIFY {column} {of} COMMENT {comment}")
            });
        }

        match dialect {
            _ if comments.is_empty() => {}
            Dialect::Postgres => statements.push(comments.join("; ")),
            _ => statements.push(format!("ALTER TABLE {name} {}", comments.join(", "))),
        }
        statements
    }

    /// Renames, drops and marks the columns of the table as it is now, and returns it afterwards.
    pub(super) async fn apply(
        &self,
        database: &mut Database,
        name: &TableName,
        context: &SinkTaskContext,
    ) -> Result<Table, Error> {
        let dialect = database.dialect;
        let dropped = || Error::retriable(format!("{} was dropped", dialect.table(name)));
        let table = Table::read(database, name).await?.ok_or_else(dropped)?;
        let statements = match self.plan(dialect, &table) {
            Some(plan) => self.statements(dialect, name, &table, &plan),
            None => Vec::new(),
        };
        if statements.is_empty() {
            return Ok(table);
        }

        for statement in statements {
            alter(database, statement, context).await?;
        }
        Table::read(database, name).await?.ok_or_else(dropped)
    }

    fn comment(&self, Mark { series, id, since }: Mark) -> String {
        let Moment { time_ms, offset } = since;
        format!("{MARK}{series}:{id}:{time_ms}:{offset}:{}", self.topic)
    }
}

/// Runs a statement outside of a write's transaction, whose limits the rewrite of a large table would outlast.
async fn alter(
    database: &mut Database,
    statement: String,
    context: &SinkTaskContext,
) -> Result<(), Error> {
    context.confirm_assignment().await?;
    tracing::info!("running {statement:?}");
    database.query(statement).await.map(drop)
}

/// Returns the mark in a comment, with its topic.
pub(super) fn parse(comment: &str) -> Option<(Mark, &str)> {
    let mut parts = comment.strip_prefix(MARK)?.splitn(5, ':');
    let mark = Mark {
        series: parts.next()?.parse().ok()?,
        id: parts.next()?.parse().ok()?,
        since: Moment {
            time_ms: parts.next()?.parse().ok()?,
            offset: parts.next()?.parse().ok()?,
        },
    };
    Some((mark, parts.next()?))
}

/// MySQL sets a comment only together with the rest of its column.
fn mysql_type(column: &Column, is_required: bool) -> String {
    let mut of = column.column_type.clone();
    if !column.collation.is_empty() {
        of += &format!(" COLLATE {}", column.collation);
    }
    if is_required {
        of += " NOT NULL";
    }
    of
}
