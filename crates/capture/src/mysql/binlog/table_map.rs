//! The event that precedes a table's rows, and says how they are stored.
//!
//! It always has the types. MySQL 8 adds signs and character sets, and `binlog_row_metadata=FULL` adds the names,
//! the options of ENUM and SET, and the primary key.

use super::Storage;
use crate::engine::Name;
use crate::mysql::cell::code;
use crate::mysql::wire::{Cursor, Malformed, is_set, text};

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
    pub(crate) fn split(body: &[u8]) -> Result<(u64, &[u8]), Malformed> {
        let mut body = Cursor(body);
        Ok((body.little(6)?, body.0.get(2..).ok_or(Malformed)?))
    }

    pub(crate) fn name(description: &mut Cursor<'_>) -> Result<Name, Malformed> {
        let mut part = || Ok((text(description.prefixed(1)?), description.byte()?).0);
        Ok((part()?, part()?))
    }

    /// Reads what follows the name. `None` if a column has a type that is not known here.
    pub(crate) fn parse(mut body: Cursor<'_>, is_mariadb: bool) -> Result<Option<Self>, Malformed> {
        let kinds = body.counted()?;
        let mut metadata = Cursor(body.counted()?);
        let mut map = Self::default();
        let nullable = body.take(kinds.len().div_ceil(8))?;
        for (index, kind) in kinds.iter().enumerate() {
            let Some(storage) = Storage::parse(*kind, &mut metadata)? else {
                return Ok(None);
            };
            let is_nullable = is_set(nullable, index);
            let options = Vec::new();
            let (is_unsigned, collation, name, is_point) = Default::default();
            map.columns.push(MappedColumn {
                storage,
                is_nullable,
                is_unsigned,
                collation,
                name,
                options,
                is_point,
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

    /// Each optional field has an item for each column of some types.
    fn add(&mut self, field: u8, mut items: Cursor<'_>, is_mariadb: bool) -> Result<(), Malformed> {
        let is_meant = |storage: Storage| match (field, storage) {
            (
                1,
                Storage::Integer { .. }
                | Storage::Float
                | Storage::Double
                | Storage::Decimal { .. },
            ) => true,
            (1, Storage::Year)
            | (4, _)
            | (
                7,
                Storage::Large {
                    code: code::GEOMETRY,
                    ..
                },
            ) => true,
            (
                2 | 3,
                Storage::Large {
                    code: code::GEOMETRY,
                    ..
                },
            ) => is_mariadb,
            (2 | 3, Storage::Large { code, .. }) => code != code::JSON,
            (2 | 3, Storage::Char { .. } | Storage::VarChar { .. }) => true,
            (5 | 10 | 11, Storage::Set { .. }) | (6 | 10 | 11, Storage::Enum { .. }) => true,
            _ => false,
        };
        let mut columns = Vec::from_iter(
            self.columns
                .iter_mut()
                .filter(|column| is_meant(column.storage)),
        );
        let default = if matches!(field, 2 | 10) {
            items.packed()?
        } else {
            0
        };
        for (index, column) in columns.iter_mut().enumerate() {
            match field {
                1 => {
                    column.is_unsigned = items
                        .0
                        .get(index / 8)
                        .map(|byte| byte << (index % 8) & 0x80 != 0)
                }
                2 | 10 => column.collation = Some(default as u16),
                3 | 11 => column.collation = Some(items.packed()? as u16),
                4 => column.name = Some(text(items.counted()?)),
                7 => column.is_point = items.packed()? == 1,
                _ => {
                    column.options = (0..items.packed()?)
                        .map(|_| items.counted().map(Vec::from))
                        .collect::<Result<_, _>>()?
                }
            }
        }
        while matches!(field, 2 | 8 | 9 | 10) && !items.is_empty() {
            let index = items.packed()?;
            let second = if field == 8 { 0 } else { items.packed()? };
            match field {
                8 | 9 => self.primary_key.push(index),
                _ => columns.get_mut(index).ok_or(Malformed)?.collation = Some(second as u16),
            }
        }
        Ok(())
    }
}
