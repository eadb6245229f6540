//! Finds the columns in which an ALTER TABLE may give existing rows other values. The binlog has no rows for that.
//!
//! A column counts unless its values surely stay. In a strict mode the server refuses to cut a value, to clamp a number
//! or to replace a NULL, but it still rounds.

use super::Change;
use super::column::ColumnDeclaration;
use crate::mysql::schema::definition::{Column, Definition, Family, plain};

/// STRICT_TRANS_TABLES and STRICT_ALL_TABLES.
const STRICT_MODES: u64 = 0b11 << 21;

/// Returns the columns' new names. `definitions` are those before and after the statement, if they are known.
pub(crate) fn changed_columns(
    definitions: Option<(&Definition, &Definition)>,
    changes: &[Change],
    sql_mode: u64,
) -> Vec<String> {
    let Some((old, new)) = definitions else {
        return changes.iter().filter_map(suspect).collect();
    };

    let is_changed = |column: &&Column| {
        // `namesake` is the old column with this name, and `origin` is the one whose values this column has.
        let namesake = old.index_of(&column.name);
        let mut origin = namesake;
        for change in changes {
            match change {
                Change::Add {
                    declared,
                    if_missing,
                } if column.is_named(&declared.column.name)
                    && !(*if_missing && namesake.is_some()) =>
                {
                    // With a namesake, the added column replaces one that the statement drops or renames.
                    return namesake.is_some() || fills_rows(declared);
                }
                Change::Replace {
                    old: name,
                    declared,
                    ..
                } if column.is_named(&declared.column.name) => {
                    if declared.is_generated {
                        // Its expression may have changed, and definitions do not keep expressions.
                        return true;
                    }
                    origin = old.index_of(name);
                }
                Change::RenameColumn { old: name, new } if column.is_named(new) => {
                    origin = old.index_of(name)
                }
                _ => {}
            }
        }

        // Earlier records have another column's values under this name.
        let has_taken_name = namesake.is_some() && namesake != origin;
        has_taken_name
            || origin.is_none_or(|index| {
                !keeps_values(&old.columns[index], column, sql_mode & STRICT_MODES != 0)
            })
    };

    new.columns
        .iter()
        .filter(is_changed)
        .map(|column| column.name.clone())
        .collect()
}

/// Returns the new names of the columns that are renamed. Events have the names in their own case.
pub(crate) fn renamed_columns(changes: &[Change]) -> Vec<String> {
    let new_name = |change: &Change| {
        let (old, new) = match change {
            Change::RenameColumn { old, new } => (old, new),
            Change::Replace { old, declared, .. } => (old, &declared.column.name),
            _ => return None,
        };
        (old != new).then(|| new.clone())
    };
    changes.iter().filter_map(new_name).collect()
}

/// Returns the column that a clause may change in a table whose definition is not known.
fn suspect(change: &Change) -> Option<String> {
    match change {
        Change::Add { declared, .. } if fills_rows(declared) => Some(declared.column.name.clone()),
        Change::Replace { declared, .. } => Some(declared.column.name.clone()),
        Change::Charset { converts: true, .. } => Some("its texts".to_owned()),
        _ => None,
    }
}

/// Whether a new column has other values than NULL in the existing rows.
fn fills_rows(
    ColumnDeclaration {
        column,
        key,
        has_computed_default,
        is_generated,
        ..
    }: &ColumnDeclaration,
) -> bool {
    let is_primary = key.as_ref().is_some_and(|key| key.index == "PRIMARY");
    let has_default = column.default.is_some() || *has_computed_default;
    has_default || *is_generated || is_primary || !column.is_nullable || is_counter(column)
}

fn keeps_values(old: &Column, new: &Column, is_strict: bool) -> bool {
    // Even in a strict mode, a NULL in a TIMESTAMP becomes the present time, and a counter replaces zeros.
    let refuses_nulls = is_strict && new.family() != Some(Family::Timestamp);
    let keeps_nulls = new.is_nullable || !old.is_nullable || refuses_nulls;
    let [old_charset, new_charset] = [old, new].map(|column| column.charset.as_deref().map(plain));
    let keeps_characters =
        !new.has_text() || old_charset == new_charset || new_charset == Some("utf8mb4");
    keeps_nulls
        && keeps_characters
        && (is_counter(old) || !is_counter(new))
        && holds(new, old, is_strict)
}

/// Whether each value of the old type stays the same in the new one, or fails the statement.
fn holds(new: &Column, old: &Column, is_strict: bool) -> bool {
    use Family::*;
    let [old_length, new_length] = [old, new].map(|column| u64::from(column.length.unwrap_or(0)));
    let [old_scale, new_scale] = [old, new].map(|column| u64::from(column.scale.unwrap_or(0)));
    let keeps_sign = old.is_unsigned || !new.is_unsigned;
    let family = |column: &Column| {
        column.family().map(|family| {
            if family == Boolean {
                Integer { width: 1 }
            } else {
                family
            }
        })
    };

    match (family(old), family(new)) {
        (Some(Integer { width: from }), Some(Integer { width: to })) => {
            is_strict
                || (keeps_sign && to > from)
                || (to == from && old.is_unsigned == new.is_unsigned)
        }
        (Some(Decimal), Some(Decimal)) => {
            // The digits before the point, which are the length minus the scale, must not become fewer.
            let has_room = keeps_sign && new_length + old_scale >= old_length + new_scale;
            new_scale >= old_scale && (is_strict || has_room)
        }
        // CHAR drops trailing blanks and BINARY adds zeros, so no other type passes into them unchanged.
        (Some(Char), Some(Char))
        | (Some(Char | VarChar | Text), Some(VarChar | Text))
        | (Some(Binary | VarBinary | Blob), Some(VarBinary | Blob)) => {
            is_strict || capacity(new) >= capacity(old)
        }
        // The length of these types is their digits after the second.
        (Some(Time), Some(Time))
        | (Some(DateTime), Some(DateTime))
        | (Some(Timestamp), Some(Timestamp)) => new_length >= old_length,
        (Some(Enum), Some(Enum)) | (Some(Set), Some(Set)) => {
            // The old options must all remain, in their order.
            let mut options = new.options.iter();
            old.options
                .iter()
                .all(|option| options.any(|other| other == option))
        }
        (Some(Year), Some(Year)) => true,
        // Neither type is known here.
        (None, None) => old.type_name == new.type_name,
        (from, to) => {
            from == to && keeps_sign && (old.length, old.scale) == (new.length, new.scale)
        }
    }
}

/// Returns the longest value of a type of texts or bytes.
fn capacity(column: &Column) -> u32 {
    let of_large = match column.type_name.as_str() {
        "TINYTEXT" | "TINYBLOB" => u8::MAX.into(),
        "TEXT" | "BLOB" => u16::MAX.into(),
        "MEDIUMTEXT" | "MEDIUMBLOB" => (1 << 24) - 1,
        "LONGTEXT" | "LONGBLOB" => u32::MAX,
        _ => 1,
    };
    column.length.unwrap_or(of_large)
}

/// Whether it has AUTO_INCREMENT.
fn is_counter(column: &Column) -> bool {
    column.is_automatic && matches!(column.family(), Some(Family::Integer { .. }))
}

#[cfg(test)]
mod tests {
    use super::super::{Body, Session, Statement, parse};
    use super::*;

    const CREATE: &str = "CREATE TABLE t (id int PRIMARY KEY, n int, price decimal(9,2), name varchar(20), \
                          at datetime(3), kind enum('a', 'b'), flag tinyint(1)) CHARSET=utf8mb3";

    fn changed(clauses: &str, sql_mode: u64) -> String {
        let [create, alter] =
            [CREATE, &format!("ALTER TABLE t {clauses}")].map(|it| parse(it, &Session::default()));
        let (
            Statement::Create {
                body: Body::Items(items),
                ..
            },
            Statement::Alter {
                changes: Some(changes),
                ..
            },
        ) = (create, alter)
        else {
            panic!("{clauses} is not understood")
        };
        let old = Definition::created(&items, None).unwrap();
        changed_columns(
            Some((&old, &old.altered(&changes, None).unwrap())),
            &changes,
            sql_mode,
        )
        .join(" ")
    }

    #[test]
    fn a_column_counts_unless_its_values_surely_stay() {
        for (clauses, if_strict, otherwise) in [
            (
                "ADD c int, ADD d int DEFAULT NULL, ADD IF NOT EXISTS n int DEFAULT 1, DROP at",
                "",
                "",
            ),
            (
                "CHANGE n m bigint FIRST, MODIFY price decimal(12,4), MODIFY name text, MODIFY flag boolean",
                "",
                "",
            ),
            (
                "MODIFY at datetime(6), MODIFY kind enum('a', 'c', 'b'), ALTER n SET DEFAULT 5",
                "",
                "",
            ),
            ("CONVERT TO CHARACTER SET utf8mb4", "", ""),
            ("ADD c int DEFAULT 0, ADD d int NOT NULL", "c d", "c d"),
            (
                "ADD c json DEFAULT (json_array()), ADD d int AS (n + 1)",
                "c d",
                "c d",
            ),
            (
                "MODIFY price decimal(9,1), MODIFY at datetime",
                "price at",
                "price at",
            ),
            (
                "MODIFY n int NOT NULL, MODIFY name varchar(5)",
                "",
                "n name",
            ),
            (
                "MODIFY n int unsigned, MODIFY price decimal(9,4)",
                "",
                "n price",
            ),
            (
                "MODIFY name char(20), MODIFY kind enum('A', 'b')",
                "name kind",
                "name kind",
            ),
            (
                "MODIFY id int AUTO_INCREMENT, MODIFY n text",
                "id n",
                "id n",
            ),
            ("CONVERT TO CHARACTER SET latin1", "name kind", "name kind"),
            ("CHANGE n m int, ADD n int", "n", "n"),
            (
                "RENAME COLUMN n TO flag, RENAME COLUMN flag TO n",
                "flag n",
                "flag n",
            ),
        ] {
            assert_eq!(
                [changed(clauses, STRICT_MODES), changed(clauses, 0)],
                [if_strict, otherwise],
                "{clauses}"
            );
        }
    }
}
