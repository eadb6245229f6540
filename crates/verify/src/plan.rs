//! Pairs the columns of a table with those of its copy, and reads both sides as rows of the same form.
//!
//! The source is a database. A copy is a table or topic that connectors keep equal to one of its tables.

use klamm_connect_api::{Context, Error};
use ring::digest::{SHA256, digest};

use crate::hidden::HiddenColumns;
use crate::limits::LOOKUP_KEYS_MAX;
use crate::sides::{Column, Layout, Projection, TableName, Tables};
use crate::values::{Kind, Value};

/// The start of the names of the columns that a sink adds for itself.
const OWN_COLUMNS: &str = "_klamm_";

/// A table and its copy.
#[derive(Debug, Clone)]
pub struct Pair {
    /// The name in the source.
    pub source: TableName,
    /// The name in the copy.
    pub copy: TableName,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Plan {
    /// The source's columns that are compared. The first `key_length` of them are the key.
    pub(crate) columns: Vec<Column>,
    /// Without a key, a row is known by the hash of all its values.
    pub(crate) key_length: usize,
    pub(crate) source: SidePlan,
    pub(crate) copy: SidePlan,
    pub(crate) skipped: Vec<String>,
    pub(crate) notes: Vec<String>,
}

/// The plan for one side.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct SidePlan {
    /// "the source" or "the copy", for errors.
    role: &'static str,
    /// `None` if the side lacks the table.
    reading: Option<Projection>,
    /// The places of the compared columns that the side lacks, in rising order. Their values count as nulls.
    lacking: Vec<usize>,
}

/// A row in the form in which it is compared.
pub(crate) struct Row<'r> {
    /// The encoded values of the key.
    pub(crate) key: &'r [u8],
    /// The first half of the SHA-256 of all values.
    pub(crate) hash: u128,
    pub(crate) values: &'r [Value],
}

pub(crate) type OnRow<'v> = &'v mut dyn FnMut(Row<'_>) -> Result<(), Error>;

impl Plan {
    /// Reads the columns of both sides, and decides which are compared and which are the key. `hidden` has
    /// the columns that the connectors leave out or mask.
    pub(crate) fn new(
        pair: &Pair,
        source: &mut dyn Tables,
        copy: &mut dyn Tables,
        hidden: &HiddenColumns,
    ) -> Result<Self, Error> {
        let own = source
            .describe(&pair.source)
            .context("could not read the source")?;
        let own = own.ok_or_else(|| {
            Error::new("the source has no such table, or hides it from this user")
        })?;
        // A topic has no columns of its own, and takes the source's. `None` means that the copy lacks the table.
        let copied = copy
            .describe_copy(&pair.copy, &own)
            .context("could not read the copy")?;
        let of_copy = copied.as_ref().map_or(&[][..], |layout| &layout.columns);
        let place_in_copy = |column: &Column| {
            of_copy.iter().position(|other| {
                other.name == column.name
                    || !copy.has_cased_names() && other.name.eq_ignore_ascii_case(&column.name)
            })
        };

        let mut compared = Vec::new();
        let mut skipped = Vec::new();
        for (index, column) in own.columns.iter().enumerate() {
            if hidden.covers(&pair.source.to_string(), &column.name)? {
                skipped.push(format!("{} (hidden)", column.name));
            } else if column.is_generated && place_in_copy(column).is_none() {
                // Change events need not carry generated columns, so a copy without one is not wrong.
                skipped.push(format!("{} (generated)", column.name));
            } else {
                compared.push(index);
            }
        }

        // The key comes first. If one of its columns is skipped or is missing in the copy, the rest identifies no
        // row, and the table counts as one without a key. A copy that lacks the whole table does not spoil the key.
        let is_usable = |index: &usize| {
            compared.contains(index) && place_in_copy(&own.columns[*index]).is_some()
        };
        let key = if copied.is_none() && own.key.iter().all(|index| compared.contains(index))
            || own.key.iter().all(is_usable)
        {
            own.key.clone()
        } else {
            Vec::new()
        };
        compared.retain(|index| !key.contains(index));
        let compared = [&key[..], &compared].concat();

        let mut columns = Vec::from_iter(compared.iter().map(|index| own.columns[*index].clone()));
        let places = Vec::from_iter(columns.iter().map(place_in_copy));
        for (column, place) in columns.iter_mut().zip(&places) {
            // MariaDB's JSON is a text, and a JSON column of the copy keeps none of its blanks. So both are
            // compared as JSON.
            if column.kind == Kind::Text
                && place.is_some_and(|place| of_copy[place].kind == Kind::Json)
            {
                column.kind = Kind::Json;
            }
        }

        let paired = Vec::from_iter(own.columns.iter().filter_map(place_in_copy));
        Ok(Self {
            notes: notes(&columns, &places, copied.as_ref(), &paired),
            columns,
            key_length: key.len(),
            source: SidePlan::new(
                "the source",
                &pair.source,
                Some(own),
                &Vec::from_iter(compared.into_iter().map(Some)),
            ),
            copy: SidePlan::new("the copy", &pair.copy, copied, &places),
            skipped,
        })
    }

    /// Visits all rows of one side.
    pub(crate) fn read_all(
        &self,
        side: &SidePlan,
        tables: &mut dyn Tables,
        on_row: OnRow<'_>,
    ) -> Result<(), Error> {
        self.read(side, tables, None, on_row)
    }

    /// Returns the conditions that find these keys on one side. `None` if it has to be read whole for them.
    pub(crate) fn lookups(
        &self,
        side: &SidePlan,
        tables: &dyn Tables,
        keys: &[&[u8]],
    ) -> Option<Vec<String>> {
        keys.chunks(LOOKUP_KEYS_MAX)
            .map(|keys| self.condition(side, tables, keys))
            .collect()
    }

    pub(crate) fn condition(
        &self,
        side: &SidePlan,
        tables: &dyn Tables,
        keys: &[&[u8]],
    ) -> Option<String> {
        if self.key_length == 0 {
            return None;
        }
        let reading = side.reading.as_ref()?;
        let keys: Vec<_> = keys
            .iter()
            .map(|key| Value::decode_all(key))
            .collect::<Option<_>>()?;
        tables.condition(reading, &keys)
    }

    /// Visits each row of one side that has one of these keys, once. The keys are sorted.
    pub(crate) fn read_keys(
        &self,
        side: &SidePlan,
        tables: &mut dyn Tables,
        keys: &[&[u8]],
        on_row: OnRow<'_>,
    ) -> Result<(), Error> {
        // A collation may find a row under another key too, so each query keeps only the rows of its own keys.
        let mut read = |tables: &mut dyn Tables, condition, keys: &[&[u8]]| {
            self.read(
                side,
                tables,
                condition,
                &mut |row| match keys.binary_search(&row.key) {
                    Ok(_) => on_row(row),
                    Err(_) => Ok(()),
                },
            )
        };
        let lookups = self.lookups(side, tables, keys);
        let Some(conditions) = &lookups else {
            return read(tables, None, keys);
        };
        for (condition, keys) in conditions.iter().zip(keys.chunks(LOOKUP_KEYS_MAX)) {
            read(tables, Some(condition), keys)?;
        }
        Ok(())
    }

    /// Visits the rows of one side that meet `condition`, or all, each with its key and hash.
    fn read(
        &self,
        side: &SidePlan,
        tables: &mut dyn Tables,
        condition: Option<&str>,
        on_row: OnRow<'_>,
    ) -> Result<(), Error> {
        let Some(reading) = &side.reading else {
            return Ok(());
        };

        let mut bytes = Vec::new();
        let outcome = tables.read(reading, condition, &mut |mut values| {
            for place in &side.lacking {
                values.insert(*place, Value::Null);
            }

            bytes.clear();
            let mut key_end = 0;
            for (place, (column, value)) in self.columns.iter().zip(&mut values).enumerate() {
                // The copy may use another type, such as a text for a number. Both sides convert to the
                // plan's kind, so that equal values get equal bytes.
                *value = column.kind.adopt(std::mem::replace(value, Value::Null));
                value.encode(&mut bytes);
                if place < self.key_length {
                    key_end = bytes.len();
                }
            }

            let hash = hash_of(&bytes);
            let whole = hash.to_le_bytes();
            let key = if self.key_length == 0 {
                &whole
            } else {
                &bytes[..key_end]
            };
            on_row(Row {
                key,
                hash,
                values: &values,
            })
        });
        outcome.context(format!("could not read {}", side.role))
    }
}

impl SidePlan {
    /// `places` has the side's index of each compared column.
    fn new(
        role: &'static str,
        table: &TableName,
        layout: Option<Layout>,
        places: &[Option<usize>],
    ) -> Self {
        Self {
            role,
            reading: layout.map(|layout| Projection {
                table: table.clone(),
                layout,
                columns: places.iter().flatten().copied().collect(),
            }),
            lacking: (0..places.len())
                .filter(|place| places[*place].is_none())
                .collect(),
        }
    }
}

/// `paired` has the indexes of the copy's columns that the source has too.
fn notes(
    compared: &[Column],
    places: &[Option<usize>],
    copied: Option<&Layout>,
    paired: &[usize],
) -> Vec<String> {
    let Some(copied) = copied else {
        return vec!["the copy has no such table, so it is compared as an empty table".to_owned()];
    };

    let lacking = compared
        .iter()
        .zip(places)
        .filter(|(_, place)| place.is_none());
    let lacking = lacking.map(|(column, _)| {
        format!(
            "the copy has no column {}, so it is compared as NULL",
            column.name
        )
    });
    let further = copied.columns.iter().enumerate();
    let further = further
        .filter(|(index, column)| !paired.contains(index) && !column.name.starts_with(OWN_COLUMNS));
    let further =
        further.map(|(_, column)| format!("only the copy has the column {}", column.name));
    lacking.chain(further).collect()
}

fn hash_of(bytes: &[u8]) -> u128 {
    let whole = digest(&SHA256, bytes);
    let half = whole.as_ref().first_chunk().expect("SHA-256 has 32 bytes");
    u128::from_le_bytes(*half)
}
