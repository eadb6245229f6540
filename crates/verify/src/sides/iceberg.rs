//! Iceberg tables as a copy. They have no index, so each look at some rows reads the whole table.

use klamm_connect_api::Error;
use klamm_connect_api::config::Settings;
use klamm_iceberg::unstable::{Reader, Stored};

use super::{Column, Layout, Projection, RowVisitor, TableName, Tables};
use crate::values::time::DAY_US;
use crate::values::{Kind, Value, number, to_hex};

struct Iceberg(Reader);

pub(super) fn open(settings: &Settings) -> Result<Box<dyn Tables>, Error> {
    Ok(Box::new(Iceberg(Reader::open(settings)?)))
}

impl Tables for Iceberg {
    fn describe(&mut self, table: &TableName) -> Result<Option<Layout>, Error> {
        // The files' values carry their own types, so no text has to be read by a kind.
        let column = |name| Column {
            name,
            kind: Kind::Text,
            type_name: String::new(),
            is_generated: false,
        };
        let from = table.to_string();
        Ok(self.0.columns(&from)?.map(|names| Layout {
            columns: names.into_iter().map(column).collect(),
            key: Vec::new(),
            from,
        }))
    }

    fn read(
        &mut self,
        reading: &Projection,
        _: Option<&str>,
        visit: RowVisitor<'_>,
    ) -> Result<(), Error> {
        let Layout { columns, from, .. } = &reading.layout;
        let names = Vec::from_iter(
            reading
                .columns
                .iter()
                .map(|index| columns[*index].name.as_str()),
        );
        self.0.scan(from, &names, &mut |row| {
            let values = row.into_iter().map(value).collect::<Option<_>>();
            visit(values.ok_or_else(|| {
                Error::new("the copy has a column of a type that cannot be compared")
            })?)
        })
    }
}

fn value(stored: Stored<'_>) -> Option<Value> {
    // Query engines take the largest integer and its negative for the infinite dates.
    let infinity =
        |sign: i64| Value::Text(if sign < 0 { "-infinity" } else { "infinity" }.to_owned());
    Some(match stored {
        Stored::Null => Value::Null,
        Stored::Boolean(truth) => Value::truth(truth),
        Stored::Exact { unscaled, scale } => Value::Number(number::scaled(unscaled, scale.into())?),
        Stored::Float(number) => Value::float(number),
        Stored::Date(days) if days.abs() == i64::from(i32::MAX) => infinity(days),
        Stored::Date(days) => Value::Moment(i128::from(days) * DAY_US),
        Stored::Time(us) => Value::Clock(us.into()),
        Stored::Timestamp(us) if us.checked_abs() == Some(i64::MAX) => infinity(us),
        Stored::Timestamp(us) => Value::Moment(us.into()),
        Stored::Text(bytes) => Value::text(bytes),
        Stored::Uuid(bytes) => {
            let groups =
                [0..4, 4..6, 6..8, 8..10, 10..16].map(|group| bytes.get(group).map(to_hex));
            Value::Text(groups.into_iter().collect::<Option<Vec<_>>>()?.join("-"))
        }
        Stored::Bytes(bytes) => Value::Bytes(bytes.to_vec()),
        Stored::List(items) => Value::List(items.into_iter().map(value).collect::<Option<_>>()?),
        Stored::Struct(fields) => shape(&fields)?,
        _ => return None,
    })
}

/// The only structs that a database's columns become are MySQL's shapes.
fn shape(fields: &[(&str, Stored<'_>)]) -> Option<Value> {
    let field = |wanted| {
        fields
            .iter()
            .find(|(name, _)| *name == wanted)
            .map(|(_, field)| field)
    };
    let Stored::Bytes(binary) = field("wkb")? else {
        return None;
    };
    let reference_system = match field("srid") {
        Some(Stored::Exact { unscaled, .. }) => i64::try_from(*unscaled).ok()?,
        _ => 0,
    };
    Kind::geometry(reference_system, binary)
}
