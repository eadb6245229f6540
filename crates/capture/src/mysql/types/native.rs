//! The [native](klamm_columns::native) types of a copy's columns, for a MySQL or MariaDB target.
//!
//! A definition may come from a statement or from the server, which spell some types differently. The text here is the
//! same for both, since another text makes the copy resend the table.

use crate::mysql::schema::definition::{Column, Family};

/// `None` if the column's Connect type already gives it this type, or one that holds the same values.
pub(crate) fn type_text(column: &Column, is_key: bool) -> Option<String> {
    let sized = |name: &str, default: u32| format!("{name}({})", column.length.unwrap_or(default));
    Some(match column.family()? {
        Family::Boolean => "tinyint".to_owned(),
        Family::Integer { width } => integer(width, column.is_unsigned)?,
        Family::Bits => sized("bit", 1),
        Family::Year => "year".to_owned(),
        Family::Time => sized("time", 0),
        Family::DateTime => sized("datetime", 0),
        // Some servers give a required TIMESTAMP the time of each update.
        Family::Timestamp if !is_key => sized("timestamp", 0),
        Family::Char => with_charset(sized("char", 1), column)?,
        Family::VarChar => with_charset(sized("varchar", 1), column)?,
        Family::Binary => sized("binary", 1),
        Family::VarBinary => sized("varbinary", 1),
        Family::Enum => with_options("enum", column)?,
        Family::Set => with_options("set", column)?,
        _ => return None,
    })
}

fn integer(width: u8, is_unsigned: bool) -> Option<String> {
    let name = match (width, is_unsigned) {
        (1, _) => "tinyint",
        (3, _) => "mediumint",
        (_, false) => return None,
        (2, true) => "smallint",
        (4, true) => "int",
        (_, true) => "bigint",
    };
    let sign = if is_unsigned { " unsigned" } else { "" };
    Some(format!("{name}{sign}"))
}

fn with_charset(sized: String, column: &Column) -> Option<String> {
    let charset = match column.charset.as_deref()? {
        "utf8" => "utf8mb3",
        charset => charset,
    };
    Some(format!("{sized} CHARACTER SET {charset}"))
}

/// `None` if an option has a character whose quoting depends on the target's SQL mode, or one that the server may show
/// as `?`. The binlog has the real character then, and both must give the same type.
fn with_options(name: &str, column: &Column) -> Option<String> {
    let is_awkward = |letter: char| matches!(letter, '\\' | '\0' | '?') || letter.len_utf8() == 4;
    if column.options.concat().contains(is_awkward) {
        return None;
    }

    let options = column.options.iter();
    let quoted = Vec::from_iter(options.map(|option| format!("'{}'", option.replace('\'', "''"))));
    // The binary collation keeps options apart that differ only in case or accents.
    Some(format!("{name}({}) COLLATE utf8mb4_bin", quoted.join(",")))
}
