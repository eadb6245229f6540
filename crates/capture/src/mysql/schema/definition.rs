//! A table's columns and key, as its CREATE TABLE and later statements have made them.
//!
//! Definitions are stored with the offsets, so their serialized form is a stored format.

use serde::{Deserialize, Serialize};

use super::column_ids::Numbering;
use super::compatibility::ColumnHistory;
use crate::mysql::binlog::{MappedColumn, Storage, TableMap};
use crate::mysql::types::cell::code;
use crate::mysql::types::charset::Charsets;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Definition {
    pub(crate) columns: Vec<Column>,
    /// The primary key, or else the first unique key without NULLs.
    pub(crate) key: Vec<String>,
    /// The name of that key's index.
    pub(crate) key_index: String,
    pub(crate) charset: Option<String>,
    /// `None` while the columns are numbered by their places.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) numbering: Option<Numbering>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Column {
    pub(crate) name: String,
    /// In capitals, as in `INT`.
    pub(crate) type_name: String,
    pub(crate) length: Option<u32>,
    pub(crate) scale: Option<u32>,
    pub(crate) is_unsigned: bool,
    pub(crate) is_zerofill: bool,
    /// `None` for types without text, and where the database's default was not known.
    pub(crate) charset: Option<String>,
    /// The options of an ENUM or SET.
    pub(crate) options: Vec<String>,
    /// The options are from SHOW CREATE TABLE, which has `?` for each character of four bytes.
    pub(crate) may_have_lost_options: bool,
    pub(crate) is_nullable: bool,
    /// A constant as text; the bits of `b'101'` and the digits of `x'ff'` keep their quotes.
    pub(crate) default: Option<String>,
    /// It has AUTO_INCREMENT or ON UPDATE.
    pub(crate) is_automatic: bool,
    /// The words and names in the expression of a generated column, which include the columns that it reads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) expression_words: Vec<String>,
    #[serde(default, skip_serializing_if = "ColumnHistory::is_same")]
    pub(crate) past: ColumnHistory,
}

/// Types whose values are read and converted alike.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Family {
    Boolean,
    Integer { width: u8 },
    Float,
    Double,
    Decimal,
    Bits,
    Year,
    Date,
    Time,
    DateTime,
    Timestamp,
    Char,
    VarChar,
    Text,
    Binary,
    VarBinary,
    Blob,
    Enum,
    Set,
    Json,
    Point,
    Geometry,
    Vector,
    Uuid,
    Address { width: u8 },
}

impl Column {
    /// `None` for a type that is not known here.
    pub(crate) fn family(&self) -> Option<Family> {
        let is_binary = self.charset.as_deref() == Some("binary");
        Some(match self.type_name.as_str() {
            "BOOL" | "BOOLEAN" => Family::Boolean,
            "TINYINT" | "INT1" => Family::Integer { width: 1 },
            "SMALLINT" | "INT2" => Family::Integer { width: 2 },
            "MEDIUMINT" | "MIDDLEINT" | "INT3" => Family::Integer { width: 3 },
            "INT" | "INTEGER" | "INT4" => Family::Integer { width: 4 },
            "BIGINT" | "INT8" => Family::Integer { width: 8 },
            // The server makes `FLOAT(p)` a DOUBLE if it has more than 24 bits of precision.
            "FLOAT" | "FLOAT4"
                if self.scale.is_some() || self.length.is_none_or(|precision| precision <= 24) =>
            {
                Family::Float
            }
            "FLOAT" | "FLOAT4" | "FLOAT8" | "DOUBLE" | "REAL" => Family::Double,
            "DECIMAL" | "DEC" | "NUMERIC" | "FIXED" => Family::Decimal,
            "BIT" => Family::Bits,
            "YEAR" => Family::Year,
            "DATE" => Family::Date,
            "TIME" => Family::Time,
            "DATETIME" => Family::DateTime,
            "TIMESTAMP" => Family::Timestamp,
            "CHAR" if !is_binary => Family::Char,
            "VARCHAR" if !is_binary => Family::VarChar,
            "TINYTEXT" | "TEXT" | "MEDIUMTEXT" | "LONGTEXT" if !is_binary => Family::Text,
            "CHAR" | "BINARY" => Family::Binary,
            "VARCHAR" | "VARBINARY" => Family::VarBinary,
            "TINYTEXT" | "TEXT" | "MEDIUMTEXT" | "LONGTEXT" => Family::Blob,
            "TINYBLOB" | "BLOB" | "MEDIUMBLOB" | "LONGBLOB" => Family::Blob,
            "ENUM" => Family::Enum,
            "SET" => Family::Set,
            "JSON" => Family::Json,
            "POINT" => Family::Point,
            "GEOMETRY" | "LINESTRING" | "POLYGON" | "MULTIPOINT" | "MULTILINESTRING"
            | "MULTIPOLYGON" => Family::Geometry,
            "GEOMETRYCOLLECTION" | "GEOMCOLLECTION" => Family::Geometry,
            "VECTOR" => Family::Vector,
            "UUID" => Family::Uuid,
            "INET4" => Family::Address { width: 4 },
            "INET6" => Family::Address { width: 16 },
            _ => return None,
        })
    }

    pub(crate) fn has_text(&self) -> bool {
        matches!(
            self.family(),
            Some(Family::Char | Family::VarChar | Family::Text | Family::Enum | Family::Set)
        )
    }

    /// Whether its values are stored as text, which needs the character set.
    pub(crate) fn stores_text(&self) -> bool {
        matches!(
            self.family(),
            Some(Family::Char | Family::VarChar | Family::Text)
        )
    }

    pub(crate) fn is_named(&self, name: &str) -> bool {
        self.name == name || self.name.to_lowercase() == name.to_lowercase()
    }

    /// Returns the type's name as Debezium shows it.
    pub(crate) fn full_type_name(&self) -> String {
        let sign = if self.is_unsigned { " UNSIGNED" } else { "" };
        format!(
            "{}{sign}{}",
            self.type_name,
            if self.is_zerofill { " ZEROFILL" } else { "" }
        )
    }

    /// Returns the length as Debezium shows it.
    pub(crate) fn shown_length(&self) -> Option<i32> {
        match self.family()? {
            Family::Enum => Some(1),
            Family::Set => Some(self.options.len() as i32 * 2 - 1),
            _ => self.length.map(|length| length.min(i32::MAX as u32) as i32),
        }
    }

    fn agrees_with(&self, other: &Self) -> bool {
        let has_options = self.may_have_lost_options
            || other.may_have_lost_options
            || self.options == other.options;
        let has_charset = self.charset.as_deref().map(plain) == other.charset.as_deref().map(plain);
        self.is_named(&other.name)
            && self.is_unsigned == other.is_unsigned
            && has_options
            && (has_charset || !self.stores_text())
    }

    /// Whether the binlog may store this column's type in that way.
    fn is_stored_as(&self, storage: Storage) -> bool {
        let Some(family) = self.family() else {
            return false;
        };
        let length = self.length.unwrap_or(0);
        match (family, storage) {
            (Family::Integer { width }, Storage::Integer { width: stored }) => width == stored,
            (Family::Decimal, Storage::Decimal { precision, scale }) => {
                (self.length, self.scale) == (Some(precision.into()), Some(scale.into()))
            }
            (Family::Bits, Storage::Bits { count }) => length == u32::from(count),
            (Family::Time, Storage::Time(digits))
            | (Family::DateTime, Storage::DateTime(digits))
            | (Family::Timestamp, Storage::Timestamp(digits)) => length == u32::from(digits),
            // MariaDB's old forms with fractions have the same codes but other bytes, which are not read here. So
            // only a column without fractional digits fits.
            (Family::Time, Storage::OldTime)
            | (Family::DateTime, Storage::OldDateTime)
            | (Family::Timestamp, Storage::OldTimestamp) => length == 0,
            (Family::Boolean, Storage::Integer { width: 1 })
            | (Family::Float, Storage::Float)
            | (Family::Double, Storage::Double)
            | (Family::Year, Storage::Year)
            | (Family::Date, Storage::Date)
            | (Family::Char | Family::Binary | Family::Uuid | Family::Address { .. }, Storage::Char { .. })
            | (Family::VarChar | Family::VarBinary | Family::Vector, Storage::VarChar { .. })
            // Without a strict mode, a long VARCHAR becomes TEXT.
            | (Family::VarChar | Family::VarBinary | Family::Text | Family::Blob, Storage::Large { code: code::BLOB, .. })
            | (Family::Enum, Storage::Enum { .. })
            | (Family::Set, Storage::Set { .. })
            | (Family::Json, Storage::Large { code: code::JSON, .. })
            | (Family::Point | Family::Geometry, Storage::Large { code: code::GEOMETRY, .. })
            | (Family::Vector, Storage::Large { code: code::VECTOR, .. }) => true,
            _ => false,
        }
    }
}

impl Definition {
    pub(crate) fn index_of(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|column| column.is_named(name))
    }

    /// Whether both give the same names, keys and values to rows whose types fit them. The binlog does not show these.
    pub(crate) fn agrees_with(&self, other: &Self) -> bool {
        let key = |table: &Self| Vec::from_iter(table.key.iter().map(|name| table.index_of(name)));
        self.columns.len() == other.columns.len()
            && self
                .columns
                .iter()
                .zip(&other.columns)
                .all(|(own, other)| own.agrees_with(other))
            && key(self) == key(other)
    }

    /// Returns the server's definition with the `BOOLEAN` columns of this one, which the server shows as numbers.
    pub(crate) fn corrected_by(&self, mut proven: Self) -> Self {
        for column in proven
            .columns
            .iter_mut()
            .filter(|column| column.family() == Some(Family::Integer { width: 1 }))
        {
            let own = self
                .index_of(&column.name)
                .map(|index| &self.columns[index]);
            if let Some(own) = own.filter(|own| own.family() == Some(Family::Boolean)) {
                column.type_name.clone_from(&own.type_name);
            }
        }
        proven.adopt_past(self);
        proven.adopt_ids(self);
        proven
    }

    /// Returns it as the server shows it, without its past and its ids.
    pub(crate) fn as_shown(&self) -> Self {
        let mut shown = self.clone();
        shown.numbering = None;
        for column in &mut shown.columns {
            column.past = ColumnHistory::Same;
        }
        shown
    }

    /// Whether the binlog's table map agrees with this definition. Its signs, names, options and
    /// collations are optional, and are compared only if it has them.
    pub(crate) fn fits(&self, map: &TableMap, is_mariadb: bool, charsets: &Charsets) -> bool {
        // MariaDB keeps the hash of each long unique key in a column that it does not show.
        let is_hash = |mapped: &MappedColumn| {
            is_mariadb
                && mapped.storage == Storage::Integer { width: 8 }
                && mapped
                    .name
                    .as_ref()
                    .is_none_or(|name| name.starts_with("DB_ROW_HASH_"))
        };

        let agrees = |column: &Column, mapped: &MappedColumn| {
            // A definition may allow NULL needlessly.
            let has_null = column.is_nullable || !mapped.is_nullable;
            let has_name = mapped
                .name
                .as_ref()
                .is_none_or(|name| column.is_named(name));

            // Only an integer's bytes are read differently if it is unsigned.
            let is_integer = matches!(mapped.storage, Storage::Integer { .. });
            let has_sign = !is_integer
                || mapped
                    .is_unsigned
                    .is_none_or(|is_unsigned| is_unsigned == column.is_unsigned);

            // The map has the options in the column's character set, and the definition may have lost characters of
            // them. So only their number is compared, and another order goes unnoticed here.
            let has_options =
                mapped.options.is_empty() || mapped.options.len() == column.options.len();

            // A text cannot be decoded without its character set. A collation whose id is not known contradicts none.
            let logged_charset = mapped.collation.and_then(|id| charsets.name_of(id));
            let is_logged =
                |own: &String| logged_charset.is_none_or(|logged| plain(logged) == plain(own));
            let has_charset =
                !column.stores_text() || column.charset.as_ref().is_some_and(is_logged);

            column.is_stored_as(mapped.storage)
                && has_null
                && has_name
                && has_sign
                && has_options
                && has_charset
        };

        let Some(further) = map.columns.get(self.columns.len()..) else {
            return false;
        };
        let mut pairs = self.columns.iter().zip(&map.columns);
        further.iter().all(is_hash) && pairs.all(|(column, mapped)| agrees(column, mapped))
    }

    /// Returns the definition that full metadata give, which has no defaults. `None` without such metadata.
    pub(crate) fn of_map(map: &TableMap, charsets: &Charsets) -> Option<Self> {
        let mut columns = Vec::new();
        for mapped in &map.columns {
            let charset = mapped.collation.and_then(|id| charsets.name_of(id));
            let (type_name, length, scale) =
                type_of(mapped.storage, mapped.is_point, charset == Some("binary"));
            let option = |bytes: &Vec<u8>| charsets.get(charset?)?.decode(bytes);
            columns.push(Column {
                name: mapped.name.clone()?,
                type_name: type_name.to_owned(),
                length,
                scale,
                // The map has a sign for YEAR too, but a definition from a statement has none.
                is_unsigned: mapped.is_unsigned == Some(true) && mapped.storage != Storage::Year,
                charset: charset.map(str::to_owned),
                options: mapped.options.iter().map(option).collect::<Option<_>>()?,
                is_nullable: mapped.is_nullable,
                ..Column::default()
            });
        }

        let key = map
            .primary_key
            .iter()
            .map(|index| Some(columns.get(*index)?.name.clone()))
            .collect::<Option<_>>()?;
        Some(Self {
            columns,
            key,
            key_index: "PRIMARY".to_owned(),
            ..Self::default()
        })
    }
}

/// Returns one name for a character set that has two.
pub(crate) fn plain(charset: &str) -> &str {
    if charset == "utf8mb3" {
        "utf8"
    } else {
        charset
    }
}

/// Returns the name, length and scale of a type with this storage.
fn type_of(
    storage: Storage,
    is_point: bool,
    is_binary: bool,
) -> (&'static str, Option<u32>, Option<u32>) {
    let name = match storage {
        Storage::Decimal { precision, scale } => {
            return ("DECIMAL", Some(precision.into()), Some(scale.into()));
        }
        Storage::Bits { count } => return ("BIT", Some(count.into()), None),
        Storage::Time(digits) => return ("TIME", Some(digits.into()), None),
        Storage::DateTime(digits) => return ("DATETIME", Some(digits.into()), None),
        Storage::Timestamp(digits) => return ("TIMESTAMP", Some(digits.into()), None),
        Storage::Char { bytes_max } if is_binary => {
            return ("BINARY", Some(bytes_max.into()), None);
        }
        Storage::Integer { width: 1 } => "TINYINT",
        Storage::Integer { width: 2 } => "SMALLINT",
        Storage::Integer { width: 3 } => "MEDIUMINT",
        Storage::Integer { width: 4 } => "INT",
        Storage::Integer { .. } => "BIGINT",
        Storage::Float => "FLOAT",
        Storage::Double => "DOUBLE",
        Storage::Year => "YEAR",
        Storage::Date => "DATE",
        // The map does not say whether these have fractions. The empty name makes them unknown types.
        Storage::OldTime | Storage::OldDateTime | Storage::OldTimestamp => "",
        // With the character set `binary`, `family` reads VARCHAR and TEXT as VARBINARY and BLOB.
        Storage::Char { .. } => "CHAR",
        Storage::VarChar { .. } => "VARCHAR",
        Storage::Enum { .. } => "ENUM",
        Storage::Set { .. } => "SET",
        Storage::Large {
            code: code::JSON, ..
        } => "JSON",
        Storage::Large {
            code: code::VECTOR, ..
        } => "VECTOR",
        Storage::Large {
            code: code::GEOMETRY,
            ..
        } if is_point => "POINT",
        Storage::Large {
            code: code::GEOMETRY,
            ..
        } => "GEOMETRY",
        Storage::Large { .. } => "TEXT",
    };
    (name, None, None)
}
