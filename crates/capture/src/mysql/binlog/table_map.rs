//! The event that precedes a table's rows, and says how they are stored.
//!
//! It always has the types. MySQL 8 adds signs and character sets, and `binlog_row_metadata=FULL` adds the names,
//! the options of ENUM and SET, and the primary key.

use super::Storage;
use crate::engine::Name;
use crate::mysql::types::cell::code;
use crate::mysql::wire::{Cursor, DecodeError, is_set, text};

// The types of the optional fields.
const SIGNEDNESS: u8 = 1;
const DEFAULT_CHARSET: u8 = 2;
const COLUMN_CHARSET: u8 = 3;
const COLUMN_NAME: u8 = 4;
const SET_OPTIONS: u8 = 5;
const ENUM_OPTIONS: u8 = 6;
const GEOMETRY_TYPE: u8 = 7;
const SIMPLE_KEY: u8 = 8;
const KEY_WITH_PREFIX: u8 = 9;
const OPTIONS_DEFAULT_CHARSET: u8 = 10;
const OPTIONS_COLUMN_CHARSET: u8 = 11;

#[derive(Debug, Clone)]
pub(crate) struct MappedColumn {
    pub(crate) storage: Storage,
    pub(crate) is_nullable: bool,
    pub(crate) is_unsigned: Option<bool>,
    pub(crate) collation: Option<u16>,
    pub(crate) name: Option<String>,
    /// In the column's character set.
    pub(crate) options: Vec<Vec<u8>>,
    pub(crate) is_point: bool,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct TableMap {
    pub(crate) columns: Vec<MappedColumn>,
    pub(crate) primary_key: Vec<usize>,
}

impl TableMap {
    /// Returns the number by which rows refer to the table, and the bytes that describe it.
    pub(crate) fn split(body: &[u8]) -> Result<(u64, &[u8]), DecodeError> {
        let mut body = Cursor(body);
        Ok((body.little(6)?, body.0.get(2..).ok_or(DecodeError)?))
    }

    pub(crate) fn name(description: &mut Cursor<'_>) -> Result<Name, DecodeError> {
        let mut part = || -> Result<String, DecodeError> {
            let name = text(description.prefixed(1)?);
            let _terminator = description.byte()?;
            Ok(name)
        };
        Ok((part()?, part()?))
    }

    /// Reads what follows the name. `None` if a column has a type that is not known here.
    pub(crate) fn parse(
        mut body: Cursor<'_>,
        is_mariadb: bool,
    ) -> Result<Option<Self>, DecodeError> {
        let kinds = body.counted()?;
        let mut metadata = Cursor(body.counted()?);
        let mut map = Self::default();
        let nullable = body.take(kinds.len().div_ceil(8))?;

        for (index, kind) in kinds.iter().enumerate() {
            let Some(storage) = Storage::parse(*kind, &mut metadata)? else {
                return Ok(None);
            };
            map.columns.push(MappedColumn {
                storage,
                is_nullable: is_set(nullable, index),
                is_unsigned: None,
                collation: None,
                name: None,
                options: Vec::new(),
                is_point: false,
            });
        }

        while !body.is_empty() {
            map.add(body.byte()?, Cursor(body.counted()?), is_mariadb)?;
        }
        Ok(Some(map))
    }

    /// Whether the columns are those in which MariaDB keeps the state of a sequence.
    pub(crate) fn is_like_a_sequence(&self) -> bool {
        let storages = [8, 8, 8, 8, 8, 8, 1, 8].map(|width| Storage::Integer { width });
        self.columns
            .iter()
            .map(|column| column.storage)
            .eq(storages)
            && self.columns.iter().all(|column| !column.is_nullable)
    }

    /// Reads an optional field. It has an item for each column of certain types.
    fn add(
        &mut self,
        field: u8,
        mut items: Cursor<'_>,
        is_mariadb: bool,
    ) -> Result<(), DecodeError> {
        // Whether the server writes an item of this field for such a column. Unknown fields match no column.
        let is_meant = |storage: Storage| match (field, storage) {
            (
                SIGNEDNESS,
                Storage::Integer { .. }
                | Storage::Float
                | Storage::Double
                | Storage::Decimal { .. },
            ) => true,
            (SIGNEDNESS, Storage::Year)
            | (COLUMN_NAME, _)
            | (
                GEOMETRY_TYPE,
                Storage::Large {
                    code: code::GEOMETRY,
                    ..
                },
            ) => true,
            (
                DEFAULT_CHARSET | COLUMN_CHARSET,
                Storage::Large {
                    code: code::GEOMETRY,
                    ..
                },
            ) => is_mariadb,
            (DEFAULT_CHARSET | COLUMN_CHARSET, Storage::Large { code, .. }) => code != code::JSON,
            (DEFAULT_CHARSET | COLUMN_CHARSET, Storage::Char { .. } | Storage::VarChar { .. }) => {
                true
            }
            (
                SET_OPTIONS | OPTIONS_DEFAULT_CHARSET | OPTIONS_COLUMN_CHARSET,
                Storage::Set { .. },
            )
            | (
                ENUM_OPTIONS | OPTIONS_DEFAULT_CHARSET | OPTIONS_COLUMN_CHARSET,
                Storage::Enum { .. },
            ) => true,
            _ => false,
        };

        let mut columns = Vec::from_iter(
            self.columns
                .iter_mut()
                .filter(|column| is_meant(column.storage)),
        );
        let has_default = matches!(field, DEFAULT_CHARSET | OPTIONS_DEFAULT_CHARSET);
        let default = if has_default { items.packed()? } else { 0 };

        for (index, column) in columns.iter_mut().enumerate() {
            match field {
                SIGNEDNESS => {
                    // This is a bitmap with the highest bit first.
                    column.is_unsigned = items
                        .0
                        .get(index / 8)
                        .map(|byte| byte << (index % 8) & 0x80 != 0)
                }
                DEFAULT_CHARSET | OPTIONS_DEFAULT_CHARSET => {
                    column.collation = Some(default as u16)
                }
                COLUMN_CHARSET | OPTIONS_COLUMN_CHARSET => {
                    column.collation = Some(items.packed()? as u16)
                }
                COLUMN_NAME => column.name = Some(text(items.counted()?)),
                // The geometry type 1 is POINT.
                GEOMETRY_TYPE => column.is_point = items.packed()? == 1,
                // Only `SET_OPTIONS` and `ENUM_OPTIONS` are left.
                _ => {
                    column.options = (0..items.packed()?)
                        .map(|_| items.counted().map(Vec::from))
                        .collect::<Result<_, _>>()?
                }
            }
        }

        // These fields list single columns: those of the key, or those whose collation is not the
        // default.
        let is_key = matches!(field, SIMPLE_KEY | KEY_WITH_PREFIX);
        while (is_key || has_default) && !items.is_empty() {
            let index = items.packed()?;
            // The second number is a collation, or the length of a key's prefix, which is not needed.
            let second = if field == SIMPLE_KEY {
                0
            } else {
                items.packed()?
            };
            if is_key {
                self.primary_key.push(index);
            } else {
                columns.get_mut(index).ok_or(DecodeError)?.collation = Some(second as u16);
            }
        }
        Ok(())
    }
}
