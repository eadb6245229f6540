//! A captured table: its key, its columns' types, and its rows of text as values.
//!
//! In a `Relation`, which describes a table as the stream does, `is_key` marks the columns of the
//! replica identity.

use klamm_connect_api::data::Value;
use klamm_connect_api::{Error, SourceRecord};

use super::catalog::Description;
use super::settings::Capture;
use super::source_block::{self, Origin};
use super::types::column_type::ColumnType;
use super::types::forms::Form;
use super::types::{column_ids, defaults, native};
use super::wire::pgoutput::{self, Cell, Relation, Row, malformed};
use crate::engine::{self, Change, Column, Ids, Op, TransactionCounts, TypeFidelity};

pub(super) struct Table<'c> {
    capture: &'c Capture,
    pub(super) relation: Relation,
    /// `SCHEMA.TABLE`.
    pub(super) name: String,
    columns: Vec<Column>,
    primary_key: Vec<usize>,
    /// Two rows may have one key within a transaction. Only a copy notes that.
    pub(super) has_deferrable_key: bool,
    ids: Option<Ids>,
    pub(super) enums: native::Enums,
    /// The number of columns that the copy left out when this was prepared.
    withheld_count: usize,
    /// `None` for a column that no event has.
    parsers: Vec<Option<Parser>>,
    pub(super) events: engine::Table,
    source_blocks: source_block::SourceBlocks,
}

enum Parser {
    /// The types of `postgres-source`.
    Released(ColumnType),
    Debezium(Form),
}

impl<'c> Table<'c> {
    /// `description` is from the catalog of today, and `earlier` is the table's version before this one. An error
    /// about [data](Error::data) means that the settings cannot be obeyed for this table.
    pub(super) fn new(
        capture: &'c Capture,
        relation: Relation,
        description: &Description,
        earlier: Option<&Self>,
    ) -> Result<Self, Error> {
        let name = format!("{}.{}", relation.name.0, relation.name.1);
        let common = &capture.common;
        let primary_key = primary_key(capture, &relation, description, earlier);

        let fidelity = common.coverage.type_fidelity(&relation.name)?;
        let withheld_count = common.withheld.count();

        let mut enums = native::Enums::default();
        let mut labels = Vec::new();
        let mut columns = Vec::new();
        let mut parsers = Vec::new();
        for (index, column) in relation.columns.iter().enumerate() {
            let (described, parser) = describe(
                capture,
                column,
                description,
                primary_key.contains(&index),
                fidelity,
            );
            if described.native.is_some() {
                labels.extend(
                    enums
                        .add(index, column, description)
                        .map(|list| (index, list)),
                );
            }
            if parser.is_none()
                && common.includes_column(&relation.name.0, &relation.name.1, &column.name)?
            {
                let message = format!(
                    "{name}.{} has the type {}, which is omitted from change events; set \
                     include.unknown.datatypes=true, or name it in column.exclude.list",
                    column.name, described.type_name
                );
                capture.warnings.set(&format!("types of {name}"), &message);
            }
            columns.push(described);
            parsers.push(parser);
        }

        // If the settings ask for them, the schema has column ids, by which sinks follow renames.
        let ids = common.coverage.has_ids().then(|| Ids {
            labels,
            ..column_ids::of(&relation, description)
        });
        let events = engine::Table::new(
            common,
            &relation.name,
            &columns,
            &primary_key,
            ids.as_ref(),
            source_block::schema(capture),
        )?;
        for (index, parser) in parsers.iter_mut().enumerate() {
            if !events.wants(index) {
                *parser = None;
            }
        }

        // A delete has only the columns of the replica identity. Without one, PostgreSQL refuses deletes.
        let has_identity = relation.columns.iter().any(|column| column.is_key);
        if has_identity
            && events
                .key_columns()
                .iter()
                .any(|index| !relation.columns[*index].is_key)
        {
            let message = format!(
                "the delete events of {name} lack a key column; give the table REPLICA IDENTITY FULL"
            );
            capture.warnings.set(&format!("key of {name}"), &message);
        }

        Ok(Self {
            capture,
            relation,
            name,
            columns,
            primary_key,
            // A replica identity with its own index takes the place of the primary key.
            has_deferrable_key: common.coverage.is_copy()
                && description.is_primary_deferrable
                && description.identity.is_empty(),
            ids,
            enums,
            withheld_count,
            parsers,
            source_blocks: source_block::SourceBlocks::default(),
            events,
        })
    }

    /// Whether the copy has begun to leave out a column, which may be one of this table's.
    pub(super) fn is_outdated(&self) -> bool {
        self.capture.common.withheld.count() != self.withheld_count
    }

    pub(super) fn wants(&self, column: usize) -> bool {
        self.parsers[column].is_some()
    }

    /// Keeps large values that no event will have from being looked up. The role may lack the right to read them.
    pub(super) fn skip_unwanted(&self, row: &mut Row) {
        for (cell, parser) in row.0.iter_mut().zip(&self.parsers) {
            if *cell == Cell::Unchanged && parser.is_none() {
                *cell = Cell::Null;
            }
        }
    }

    /// Whether a value is missing whose type has no placeholder.
    pub(super) fn lacks_placeholder(&self, row: &Row) -> bool {
        row.0.iter().zip(&self.parsers).any(|(cell, parser)| {
            *cell == Cell::Unchanged
                && parser
                    .as_ref()
                    .is_some_and(|parser| self.placeholder(parser).is_null())
        })
    }

    pub(super) fn is_new_key(&self, old: Option<&Row>, new: &Row) -> bool {
        old.is_some_and(|old| {
            self.events
                .key_columns()
                .iter()
                .any(|index| old.0.get(*index) != new.0.get(*index))
        })
    }

    /// Appends the records of a change, without offsets.
    pub(super) fn change(
        &mut self,
        op: Op,
        old: Option<Row>,
        new: Option<Row>,
        origin: Origin<'_>,
        counts: Option<&mut TransactionCounts>,
        out: &mut Vec<SourceRecord>,
    ) -> Result<(), Error> {
        let common = &self.capture.common;
        // Under Debezium's name, a skipped update may still be a delete and a create.
        if common.skips(op) && (op != Op::Update || !self.capture.is_debezium()) {
            return Ok(());
        }
        let change = self.convert(op, [old, new], origin, common.tolerates_values)?;
        self.emit(change, origin, counts, out);
        Ok(())
    }

    /// Appends only the delete that a change is or begins with.
    pub(super) fn deletion(
        &mut self,
        op: Op,
        old: Option<Row>,
        new: Option<Row>,
        origin: Origin<'_>,
        counts: Option<&mut TransactionCounts>,
        out: &mut Vec<SourceRecord>,
    ) -> Result<(), Error> {
        if new.is_none_or(|new| self.is_new_key(old.as_ref(), &new)) {
            let change = self.convert(
                if op == Op::Update { Op::Delete } else { op },
                [old, None],
                origin,
                true,
            )?;
            self.emit(change, origin, counts, out);
        }
        Ok(())
    }

    fn emit(
        &self,
        change: Change,
        origin: Origin<'_>,
        mut counts: Option<&mut TransactionCounts>,
        out: &mut Vec<SourceRecord>,
    ) {
        let block = || match (&mut counts, origin.transaction) {
            (Some(counts), Some(id)) => counts.block(&format!("{id}:{}", origin.lsn), &self.name),
            _ => Value::Null,
        };
        self.events
            .records(&self.capture.common, change, block, out);
    }

    fn convert(
        &mut self,
        op: Op,
        [old, new]: [Option<Row>; 2],
        origin: Origin<'_>,
        is_tolerant: bool,
    ) -> Result<Change, Error> {
        let mut before = old.map(|row| self.values(row, is_tolerant)).transpose()?;
        let mut after = new.map(|row| self.values(row, is_tolerant)).transpose()?;
        if self.capture.is_debezium() {
            self.fill_or_relax(&mut before, &mut after)?;
        }
        Ok(Change {
            op,
            before,
            after,
            source: self
                .source_blocks
                .get(self.capture, &self.relation.name, origin),
        })
    }

    fn values(&self, row: Row, is_tolerant: bool) -> Result<Vec<Value>, Error> {
        if row.0.len() != self.parsers.len() {
            return Err(malformed(()));
        }
        let mut values = Vec::with_capacity(row.0.len());
        for (index, (cell, parser)) in row.0.into_iter().zip(&self.parsers).enumerate() {
            let value = match (cell, parser) {
                (Cell::Null, _) | (_, None) => Value::Null,
                (Cell::Unchanged, Some(parser)) => self.placeholder(parser),
                (Cell::Text(text), Some(parser)) if parser.is_text() => Value::String(text),
                (Cell::Text(text), Some(parser)) => {
                    let parsed = match parser {
                        Parser::Released(kind) => kind.parse(&text),
                        Parser::Debezium(form) => {
                            form.parse(&text, self.capture).ok_or_else(|| form.remedy())
                        }
                    };
                    parsed.or_else(|setting| {
                        self.inexpressible(index, &text, setting, is_tolerant)
                            .map_err(|error| self.events.with_key(error, &values))
                    })?
                }
            };
            values.push(value);
        }
        Ok(values)
    }

    /// Gives required fields that the old row lacks their default or a zero, as Debezium does. A real null makes its
    /// field optional instead: the column may have become `NOT NULL` after the change.
    fn fill_or_relax(
        &mut self,
        before: &mut Option<Vec<Value>>,
        after: &mut Option<Vec<Value>>,
    ) -> Result<(), Error> {
        let mut is_relaxed = false;
        for (index, column) in self.columns.iter_mut().enumerate() {
            let Some(schema) = column
                .schema
                .as_ref()
                .filter(|schema| !schema.is_optional())
            else {
                continue;
            };
            let Some(Parser::Debezium(form)) = &self.parsers[index] else {
                continue;
            };

            // An old row has only the columns of the replica identity, so a null in any other is no real one.
            if let Some(value) = before
                .as_mut()
                .map(|row| &mut row[index])
                .filter(|value| value.is_null())
                && !self.relation.columns[index].is_key
            {
                *value = schema
                    .default_value()
                    .cloned()
                    .unwrap_or_else(|| defaults::zero(form, self.capture));
            }

            if [&*before, &*after]
                .into_iter()
                .flatten()
                .any(|row| row[index].is_null())
            {
                column.schema = Some(schema.clone().optional());
                is_relaxed = true;
            }
        }

        if is_relaxed {
            let common = &self.capture.common;
            let source = source_block::schema(self.capture);
            self.events = engine::Table::new(
                common,
                &self.relation.name,
                &self.columns,
                &self.primary_key,
                self.ids.as_ref(),
                source,
            )?;
        }
        Ok(())
    }

    fn placeholder(&self, parser: &Parser) -> Value {
        match parser {
            Parser::Released(kind) => kind.placeholder(),
            Parser::Debezium(form) => form.placeholder(self.capture),
        }
    }

    /// Handles a value that its schema cannot express. The value stays in the log even after its
    /// row is corrected, so only a setting gets the stream past it.
    fn inexpressible(
        &self,
        index: usize,
        text: &str,
        setting: &str,
        is_tolerant: bool,
    ) -> Result<Value, Error> {
        let column = format!("{}.{}", self.name, self.columns[index].name);
        let is_key = self.events.key_columns().contains(&index);
        if is_tolerant && !is_key {
            let message = format!(
                "values of {column} that its Connect schema cannot represent were sent as null; set {setting}"
            );
            self.capture.warnings.set(&column, &message);
            return Ok(Value::Null);
        }

        // A copy refuses errors.tolerance, and reads the table again by itself.
        let advice = if self.capture.common.coverage.is_copy() {
            format!("correct the value, or add the setting source.{setting} to the database copy")
        } else if is_key {
            format!("set {setting}")
        } else {
            format!("set {setting}, or errors.tolerance=all to send null instead")
        };
        Err(Error::data(format!(
            "{column} holds {text:.40}, which its schema cannot express; {advice}"
        )))
    }
}

impl Parser {
    /// Whether a value is its text, which then need not be copied.
    fn is_text(&self) -> bool {
        match self {
            Self::Released(kind) => kind.is_text(),
            Self::Debezium(form) => matches!(form, Form::Text(_)),
        }
    }
}

/// Returns a column's field and its parser, which is `None` for a type that events leave out. Under the short name
/// all columns outside of the key are optional, and have no default.
fn describe(
    capture: &Capture,
    column: &pgoutput::Column,
    description: &Description,
    is_key: bool,
    fidelity: TypeFidelity,
) -> (Column, Option<Parser>) {
    if !capture.is_debezium() {
        // `root` resolves a domain to its base type. The types are read only for events with column ids, so in other
        // events a domain stays unknown, and is sent as text.
        let (type_id, modifier) = description.types.root(column.type_id, column.modifier);
        let kind = ColumnType::new(
            &pgoutput::Column {
                type_id,
                modifier,
                ..column.clone()
            },
            capture,
            fidelity,
        );
        let native = if fidelity == TypeFidelity::Portable {
            None
        } else {
            native::type_text(column, kind, description)
                .map(|text| (klamm_columns::native::POSTGRES, text))
        };
        let schema = Some(kind.schema().set_optional(!is_key));
        return (
            Column {
                name: column.name.clone(),
                schema,
                native,
                ..Column::default()
            },
            Some(Parser::Released(kind)),
        );
    }

    let attribute = description
        .attributes
        .iter()
        .find(|attribute| attribute.column.name == column.name);
    // A default belongs to the type that the column has today.
    let default = attribute
        .filter(|attribute| attribute.column.type_id == column.type_id)
        .and_then(|attribute| attribute.default.as_deref());
    let (mut described, form) = description.types.describe(column, default, capture);

    if let Some(form) = &form {
        // A column that was dropped or renamed since is required only if it is in the key.
        let is_required = attribute.map_or(is_key, |attribute| attribute.is_required);
        let schema = form.schema(capture);
        let schema = if is_required {
            schema
        } else {
            schema.optional()
        };
        described.schema = Some(
            match default.and_then(|text| defaults::parse(form, text, capture)) {
                Some(value) => schema.with_default(value),
                None => schema,
            },
        );
    }
    (described, form.map(Parser::Debezium))
}

/// Returns the indexes of the key's columns: in the table's order under the short name, and else in
/// the order of the key's index.
///
/// The stream marks the columns of the replica identity as it was at the time, so these marks
/// override the catalog.
fn primary_key(
    capture: &Capture,
    relation: &Relation,
    description: &Description,
    earlier: Option<&Table<'_>>,
) -> Vec<usize> {
    let places = |names: &[String]| {
        names
            .iter()
            .map(|name| relation.place_of(name))
            .collect::<Option<Vec<_>>>()
    };

    let mut marked =
        Vec::from_iter((0..relation.columns.len()).filter(|at| relation.columns[*at].is_key));
    // `listed` is the key by today's catalog. `order` is the replica identity's own index, or else the primary key.
    let listed = match description {
        _ if !capture.is_debezium() => description.order(),
        Description { primary, .. } if !primary.is_empty() => primary,
        _ if !description.order().is_empty() => description.order(),
        _ => &description.unique,
    };

    // A table that was dropped keeps its last key.
    let earlier = if description.attributes.is_empty() {
        earlier
    } else {
        None
    };
    let earlier = earlier.map(|table| {
        Vec::from_iter(
            table
                .primary_key
                .iter()
                .map(|at| table.columns[*at].name.clone()),
        )
    });
    // The list is unusable, and becomes empty, if the stream lacks one of its columns.
    let mut listed = places(earlier.as_deref().unwrap_or(listed)).unwrap_or_default();
    // The replica identity is an index (`i`) with all listed columns, so deletes have that key too.
    let is_in_index = relation.identity == b'i'
        && !listed.is_empty()
        && listed.iter().all(|at| marked.contains(at));

    // A full identity marks all columns, so only the catalog can name the key.
    if !capture.is_debezium() {
        listed.sort_unstable();
        return if relation.has_full_identity() {
            listed
        } else {
            marked
        };
    }

    if relation.has_full_identity() || marked.is_empty() || is_in_index {
        return listed;
    }
    marked.sort_by_key(|at| listed.iter().position(|place| place == at));
    marked
}
