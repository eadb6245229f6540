//! The key and the columns of a copy's table, and those that a definition asks for.

use std::collections::BTreeSet;

use klamm_columns::copy::{Definition, signature};
use klamm_columns::ids;
use klamm_columns::plan::{self, Fields, Mark};
use klamm_connect_api::data::Value;
use klamm_connect_api::{Error, Warnings};
use serde::{Deserialize, Serialize};

use super::native;
use crate::change::Typed;
use crate::sql::dialect::{Dialect, TableName};
use crate::sql::sink::SqlSink;
use crate::sql::table::Table;

/// No schema has this signature.
pub(super) const UNKNOWN_SIGNATURE: u32 = 0;

/// This is a stored format.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Layout {
    pub(super) key_signature: u32,
    /// The names of the primary key's columns.
    pub(super) key: Vec<String>,
    pub(super) columns: Vec<Column>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Column {
    pub(super) name: String,
    /// The source's column that it has the values of.
    pub(super) mark: Option<Mark>,
    /// Its type, as `CREATE TABLE` has it. With an unknown signature, it is as the catalog prints it.
    #[serde(rename = "type")]
    pub(super) of: String,
    /// The signature of its field. The source resends a table when that changes, and only then.
    pub(super) signature: u32,
    /// Its type is the source's own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_native: bool,
}

impl Layout {
    /// Returns the row's columns in their order, and then those that only the key has. Creates the enums that they need.
    pub(super) async fn of_definition(
        sink: &mut SqlSink,
        definition: Definition<'_>,
        warnings: &Warnings,
    ) -> Result<Self, Error> {
        let Definition { key, row } = definition;
        let fields = Fields::of_definition(definition);
        let only_in_key = key.fields().iter();
        let only_in_key = only_in_key.filter(|field| row.field_index(&field.name).is_none());

        let mut columns = Vec::new();
        for field in row.fields().iter().chain(only_in_key) {
            let is_key = key.field_index(&field.name).is_some();
            let null = Typed {
                schema: Some(&field.schema),
                value: &Value::Null,
            };
            let portable = sink.layout.cell(&field.name, null, is_key)?.column_type;

            let database = &mut sink.database;
            let native =
                native::column_type(database, row, &field.schema, is_key, warnings).await?;
            columns.push(Column {
                name: field.name.clone(),
                mark: ids::id(row, &field.name).map(|id| fields.mark(id)),
                signature: signature(&field.schema),
                is_native: native.is_some(),
                of: database
                    .unpadded(&native.or(portable).unwrap_or_default())
                    .await?,
            });
        }

        Ok(Self {
            key_signature: signature(key),
            key: key
                .fields()
                .iter()
                .map(|field| field.name.clone())
                .collect(),
            columns,
        })
    }

    /// Returns the first of the columns that a table lacks.
    pub(super) fn missing_in(&self, table: &Table) -> Option<&str> {
        let mut names = self.columns.iter().map(|column| column.name.as_str());
        names.find(|name| table.column_type(name).is_none())
    }

    pub(super) fn is_key(&self, column: &Column) -> bool {
        self.key.contains(&column.name)
    }

    /// Returns this layout with the names that its key's columns have in an `earlier` one. `None` if the key consists
    /// of other columns there, or another column has taken one of those names.
    pub(super) fn with_key_names_of(&self, earlier: &Self) -> Option<Self> {
        let names = |layout: &Self| BTreeSet::from_iter(layout.key.clone());
        let mut renamed = self.clone();
        if names(self) == names(earlier) {
            return Some(renamed);
        }

        let id = |column: &Column| column.mark.map(|mark| (mark.series, mark.id));
        renamed.key.clear();
        for column in renamed
            .columns
            .iter_mut()
            .filter(|column| self.is_key(column))
        {
            let own = id(column)?;
            let old = earlier.columns.iter().find(|old| id(old) == Some(own))?;
            column.name.clone_from(&old.name);
            renamed.key.push(old.name.clone());
        }
        let distinct = BTreeSet::from_iter(renamed.columns.iter().map(|column| &column.name));
        let is_valid = distinct.len() == self.columns.len() && names(&renamed) == names(earlier);
        is_valid.then_some(renamed)
    }

    /// Returns the columns for the planner. Without `marks_key`, those of the key are known only by their names.
    pub(super) fn planned(&self, marks_key: bool) -> Vec<plan::Column> {
        let planned = |column: &Column| plan::Column {
            name: column.name.clone(),
            mark: if marks_key || !self.is_key(column) {
                column.mark
            } else {
                None
            },
        };
        self.columns.iter().map(planned).collect()
    }

    /// Returns the quoted names of all columns, between commas.
    pub(super) fn column_list(&self, dialect: Dialect) -> String {
        let names = self.columns.iter().map(|column| dialect.name(&column.name));
        Vec::from_iter(names).join(", ")
    }

    pub(super) fn key_clause(&self, dialect: Dialect) -> String {
        let names = self.key.iter().map(|name| dialect.name(name));
        format!("PRIMARY KEY ({})", Vec::from_iter(names).join(", "))
    }

    /// Returns a column's name and type, as `CREATE TABLE` has them.
    pub(super) fn declaration(&self, dialect: Dialect, column: &Column) -> String {
        // Without NULL, some servers of MySQL make a TIMESTAMP required, and give it the time of each update.
        let nullability = match dialect {
            Dialect::MySql if self.is_key(column) => " NOT NULL",
            Dialect::MySql => " NULL",
            _ => "",
        };
        format!("{} {}{nullability}", dialect.name(&column.name), column.of)
    }

    pub(super) fn creation(&self, dialect: Dialect, table: &TableName) -> String {
        let columns = self.columns.iter();
        let mut parts = Vec::from_iter(columns.map(|column| self.declaration(dialect, column)));
        parts.push(self.key_clause(dialect));
        format!(
            "CREATE TABLE {} ({})",
            dialect.table(table),
            parts.join(", ")
        )
    }
}
