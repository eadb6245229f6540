//! Reads the present rows of a table as its files store them, for `klamm database verify`.
//!
//! It uses none of the code that turns records into rows, so that a comparison can see that code's faults.

use std::sync::Arc;

use klamm_connect_api::{Error, config};

use crate::catalog::{Catalog, TableName};
use crate::data::read;
use crate::format::row::{Cell, Fields};
use crate::format::schema::{Field, Primitive, Type};
use crate::records::names::field_name;
use crate::sink::settings::Settings;
use crate::table::view::View;
use crate::table::{Table, Target};
use crate::waiter::{Owner, Waiter};

/// The tables of a catalog. All methods but [`Reader::open`] block, and need the runtime to run on another thread.
pub struct Reader {
    settings: Settings,
    catalog: Arc<dyn Catalog>,
    waiter: Waiter,
    _owner: Owner,
}

/// A value with the meaning that its column's type gives it.
#[derive(Debug, PartialEq)]
#[non_exhaustive]
pub enum Stored<'r> {
    /// No value.
    Null,
    /// A truth value.
    Boolean(bool),
    /// An integer, with a scale of 0, or a decimal.
    Exact {
        /// The digits.
        unscaled: i128,
        /// The number of digits behind the point.
        scale: u32,
    },
    /// A `double`, or a `float` that was widened.
    Float(f64),
    /// Days since 1970.
    Date(i64),
    /// Microseconds since midnight.
    Time(i64),
    /// Microseconds since 1970, with or without a zone.
    Timestamp(i64),
    /// The UTF-8 of a `string`.
    Text(&'r [u8]),
    /// The 16 bytes of a `uuid`.
    Uuid(&'r [u8]),
    /// A `binary` or a `fixed`.
    Bytes(&'r [u8]),
    /// A list's items, or a map's keys and values in turn.
    List(Vec<Stored<'r>>),
    /// A struct's fields, with their names.
    Struct(Vec<(&'r str, Stored<'r>)>),
}

impl Reader {
    /// Opens the catalog that the settings of an `iceberg-sink` name, without contacting it.
    pub fn open(settings: &config::Settings) -> Result<Self, Error> {
        let settings = Settings::parse(settings)?;
        let (waiter, _owner) = Waiter::new();
        Ok(Self {
            catalog: settings.open_catalog(&waiter)?,
            settings,
            waiter,
            _owner,
        })
    }

    /// Returns the names of the columns of `NAMESPACE.TABLE`, as its records have them. `None` if it does not exist.
    pub fn columns(&self, table: &str) -> Result<Option<Vec<String>>, Error> {
        Ok(self.table(table)?.map(|table| {
            let fields = table.metadata.schema().fields.iter();
            fields.map(|field| field_name(field).to_owned()).collect()
        }))
    }

    /// Visits these columns of each row in the table's current snapshot.
    pub fn scan(
        &self,
        name: &str,
        columns: &[&str],
        visit: &mut dyn FnMut(Vec<Stored<'_>>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let gone = || Error::new(format!("the table {name} does not exist"));
        let mut table = self.table(name)?.ok_or_else(gone)?;
        // The view gets the snapshot's data files, each with the positions of its deleted rows.
        let mut view = View::default();
        view.refresh(&mut table)?;
        if view.has_equality_deletes() {
            return Err(Error::new(format!(
                "another writer has left equality deletes in {name}, which Klamm cannot apply; have it rewrite the files"
            )));
        }

        let all = &table.metadata.schema().fields;
        // The caller has the names of the records' fields, which a column's own name may differ from.
        let field_of = |column: &&str| {
            let found = all.iter().find(|field| field_name(field) == *column);
            found.ok_or_else(|| Error::new(format!("the table {name} has no column {column}")))
        };
        let fields: Vec<&Field> = columns.iter().map(field_of).collect::<Result<_, _>>()?;
        let ids = Vec::from_iter(fields.iter().map(|field| field.id));

        for live in view.data.values() {
            read::scan(
                &table.files,
                &live.file,
                Some(&ids),
                &mut |position, _, row| {
                    if live.deleted.contains(position) {
                        return Ok(());
                    }
                    let cells = fields
                        .iter()
                        .map(|field| stored(field, Fields(row).get(field.id)));
                    visit(cells.collect::<Result<_, _>>()?)
                },
            )?;
        }
        Ok(())
    }

    fn table(&self, name: &str) -> Result<Option<Table>, Error> {
        let target = Target {
            name: TableName::parse(name)?,
            ..self.settings.target("", &self.catalog, &self.waiter)
        };
        target.open_unchecked()
    }
}

fn stored<'r>(field: &'r Field, cell: Cell<'r>) -> Result<Stored<'r>, Error> {
    let misfit = || {
        let name = &field.name;
        Error::new(format!(
            "a file has a value that does not fit the type of {name}"
        ))
    };
    Ok(match (&field.of, cell) {
        (_, Cell::Null) => Stored::Null,
        (Type::Primitive(of), _) => primitive(*of, cell).ok_or_else(misfit)?,
        (Type::Struct(parts), Cell::Struct(cells)) => {
            let named = |part: &'r Field| Ok((field_name(part), stored(part, cells.get(part.id))?));
            Stored::Struct(parts.iter().map(named).collect::<Result<_, Error>>()?)
        }
        (Type::List(_) | Type::Map(_), Cell::List(cells)) => {
            let items = field.of.parts().iter().cycle().zip(cells);
            let items = items.map(|(part, item)| stored(part, item));
            Stored::List(items.collect::<Result<_, _>>()?)
        }
        _ => return Err(misfit()),
    })
}

fn primitive(of: Primitive, cell: Cell<'_>) -> Option<Stored<'_>> {
    use Primitive as P;
    Some(match (of, cell) {
        (P::Boolean, Cell::Boolean(truth)) => Stored::Boolean(truth),
        (P::Int | P::Long, Cell::Long(number)) => Stored::Exact {
            unscaled: number.into(),
            scale: 0,
        },
        (P::Decimal { scale, .. }, Cell::Decimal(unscaled)) => Stored::Exact { unscaled, scale },
        (P::Float | P::Double, Cell::Double(number)) => Stored::Float(number),
        (P::Date, Cell::Long(days)) => Stored::Date(days),
        (P::Time, Cell::Long(us)) => Stored::Time(us),
        (P::Timestamp | P::Timestamptz, Cell::Long(us)) => Stored::Timestamp(us),
        (P::String, Cell::Bytes(bytes)) => Stored::Text(bytes),
        (P::Uuid, Cell::Bytes(bytes)) => Stored::Uuid(bytes),
        (P::Binary | P::Fixed(_), Cell::Bytes(bytes)) => Stored::Bytes(bytes),
        _ => return None,
    })
}
