//! Plans the statements that give a table another layout. Nothing here talks to a database.
//!
//! A column whose signature stays keeps all its values, because the source will not send them again. It is only widened.

use klamm_columns::native::varchar_length;
use klamm_columns::plan::{FieldTarget, Fields, Plan, Policy, Retyping};

use super::catalog::retyping;
use super::layout::{Column, Layout, UNKNOWN_SIGNATURE};
use crate::sql::dialect::{Dialect, TableName};

pub(super) struct Alteration<'a> {
    pub(super) dialect: Dialect,
    pub(super) table: &'a TableName,
    pub(super) present: &'a Layout,
    pub(super) wanted: &'a Layout,
    /// Returns a column's comment, which MySQL forgets unless a change of the column repeats it.
    pub(super) comment: &'a (dyn Fn(&str) -> String + Sync),
}

/// The treatment of a column's values when its type changes.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Contents<'c> {
    /// They are converted, since that serves readers better than nulls until the source has resent the rows.
    Converted,
    /// They become null, except in the key.
    Discarded,
    /// The table is empty, so its key can change too. PostgreSQL needs the name of the key's constraint.
    Absent { key_constraint: &'c str },
}

#[derive(Clone, Copy, PartialEq)]
enum TypeChange {
    None,
    Widening,
    Conversion,
}

/// A column that is kept.
struct Pair<'p> {
    old: &'p Column,
    new: &'p Column,
    change: TypeChange,
}

impl Alteration<'_> {
    /// Returns the statements, and the table's layout after them. For MySQL there is one statement at most, so that a
    /// failure changes nothing.
    pub(super) fn plan(&self, contents: Contents<'_>) -> (Vec<String>, Layout) {
        // A table with rows has the same key as before, and that key's columns must stay whatever their ids are.
        let is_empty = matches!(contents, Contents::Absent { .. });
        let fields = Fields::of_columns(&self.wanted.planned(is_empty));
        let plan = Plan::new(&self.present.planned(is_empty), &fields, Policy::Mirror);

        let mut layout = self.wanted.clone();
        let mut pairs = Vec::new();
        let mut added = Vec::new();
        for (at, new) in self.wanted.columns.iter().enumerate() {
            let FieldTarget::Column { index, .. } = plan.targets[at] else {
                added.push(new);
                continue;
            };
            let old = &self.present.columns[index];
            let change = self.type_change(old, new, is_empty);

            let column = &mut layout.columns[at];
            column.mark = new.mark.or(old.mark);
            if change == TypeChange::None
                && keeps_type(&old.of, &new.of, old.signature == new.signature)
            {
                column.of.clone_from(&old.of);
            }
            pairs.push(Pair { old, new, change });
        }

        let is_in_both_keys =
            |pair: &&Pair<'_>| self.present.is_key(pair.old) && self.wanted.is_key(pair.new);
        let kept_key = pairs.iter().filter(is_in_both_keys).count();
        let has_new_key =
            is_empty && (kept_key != self.present.key.len() || kept_key != self.wanted.key.len());

        let statements = if self.dialect == Dialect::Postgres {
            self.for_postgres(&plan, &pairs, &added, contents, has_new_key)
        } else {
            self.for_mysql(&plan, &pairs, &added, contents, has_new_key)
        };
        (statements, layout)
    }

    fn type_change(&self, old: &Column, new: &Column, is_empty: bool) -> TypeChange {
        let is_adopted = old.signature == UNKNOWN_SIGNATURE && !new.is_native;
        if old.of == new.of {
            TypeChange::None
        } else if is_adopted {
            match retyping(self.dialect, &old.of, &new.of) {
                Retyping::None => TypeChange::None,
                Retyping::Widen => TypeChange::Widening,
                Retyping::Convert => TypeChange::Conversion,
            }
        } else if is_empty || old.signature != new.signature {
            TypeChange::Conversion
        } else if capacity(&new.of) > capacity(&old.of) && capacity(&old.of).is_some() {
            TypeChange::Widening
        } else {
            TypeChange::None
        }
    }

    fn for_postgres(
        &self,
        plan: &Plan,
        pairs: &[Pair<'_>],
        added: &[&Column],
        contents: Contents<'_>,
        has_new_key: bool,
    ) -> Vec<String> {
        let quoted = |name: &str| self.dialect.name(name);
        let mut steps = Vec::new();
        if let Contents::Absent { key_constraint } = contents
            && has_new_key
            && !key_constraint.is_empty()
        {
            steps.push(format!("DROP CONSTRAINT {}", quoted(key_constraint)));
        }
        steps.extend(
            plan.drops
                .iter()
                .map(|name| format!("DROP COLUMN {}", quoted(name))),
        );
        for (old, new) in &plan.renames {
            steps.push(format!("RENAME COLUMN {} TO {}", quoted(old), quoted(new)));
        }

        // One statement rewrites the table only once.
        let mut clauses = Vec::new();
        for Pair { old, new, change } in pairs {
            let name = quoted(&new.name);
            let retype = format!("ALTER {name} TYPE {}", new.of);
            let is_key = self.wanted.is_key(new);
            match change {
                TypeChange::None => {}
                TypeChange::Widening => clauses.push(retype),
                TypeChange::Conversion if contents == Contents::Discarded && !is_key => {
                    clauses.push(format!("{retype} USING NULL"));
                }
                TypeChange::Conversion => {
                    clauses.push(format!("{retype} USING {name}::text::{}", new.of))
                }
            }
            if has_new_key && self.present.is_key(old) && !is_key {
                clauses.push(format!("ALTER {name} DROP NOT NULL"));
            }
        }
        clauses.extend(added.iter().map(|column| self.addition(column)));
        if has_new_key {
            clauses.push(format!("ADD {}", self.wanted.key_clause(self.dialect)));
        }

        steps.extend((!clauses.is_empty()).then(|| clauses.join(", ")));
        steps.iter().map(|step| self.statement(step)).collect()
    }

    fn for_mysql(
        &self,
        plan: &Plan,
        pairs: &[Pair<'_>],
        added: &[&Column],
        contents: Contents<'_>,
        has_new_key: bool,
    ) -> Vec<String> {
        let quoted = |name: &str| self.dialect.name(name);
        let drop = |name: &str| format!("DROP COLUMN {}", quoted(name));
        let mut clauses = Vec::from_iter(has_new_key.then(|| "DROP PRIMARY KEY".to_owned()));
        clauses.extend(plan.drops.iter().map(|name| drop(name)));

        for Pair { old, new, change } in pairs {
            let is_key = self.wanted.is_key(new);
            let is_redeclared =
                *change != TypeChange::None || (has_new_key && self.present.is_key(old) != is_key);
            if *change == TypeChange::Conversion && contents == Contents::Discarded && !is_key {
                clauses.extend([drop(&old.name), self.addition(new)]);
            } else if is_redeclared {
                // A comment must be a plain literal, in which a backslash depends on the SQL mode.
                let comment = (self.comment)(&old.name)
                    .replace('\\', "/")
                    .replace('\'', "''");
                let declaration = self.wanted.declaration(self.dialect, new);
                clauses.push(format!(
                    "CHANGE {} {declaration} COMMENT '{comment}'",
                    quoted(&old.name)
                ));
            } else if old.name != new.name {
                clauses.push(format!(
                    "RENAME COLUMN {} TO {}",
                    quoted(&old.name),
                    quoted(&new.name)
                ));
            }
        }
        clauses.extend(added.iter().map(|column| self.addition(column)));
        if has_new_key {
            clauses.push(format!("ADD {}", self.wanted.key_clause(self.dialect)));
        }

        Vec::from_iter((!clauses.is_empty()).then(|| self.statement(&clauses.join(", "))))
    }

    fn addition(&self, column: &Column) -> String {
        format!(
            "ADD COLUMN {}",
            self.wanted.declaration(self.dialect, column)
        )
    }

    fn statement(&self, clauses: &str) -> String {
        format!("ALTER TABLE {} {clauses}", self.dialect.table(self.table))
    }
}

/// Whether a column that is left alone has another type than the wanted one, which its layout must remember.
fn keeps_type(old: &str, new: &str, has_same_signature: bool) -> bool {
    has_same_signature || capacity(old) > capacity(new)
}

/// Orders the integers, and the texts. `None` for a type that is never widened.
fn capacity(column_type: &str) -> Option<u32> {
    let lower = column_type.to_ascii_lowercase();
    match lower.split(['[', '(']).next().unwrap_or_default() {
        "smallint" => Some(2),
        "int" | "integer" => Some(4),
        "bigint" => Some(8),
        "text" => Some(u32::MAX),
        _ => varchar_length(&lower),
    }
}

#[cfg(test)]
mod tests {
    use klamm_columns::plan::{Mark, Moment};

    use super::Dialect::{MySql, Postgres};
    use super::*;

    const EMPTY: Contents<'_> = Contents::Absent {
        key_constraint: "k",
    };

    /// Returns a layout whose key is its first column. A column is written as `NAME:ID:SIGNATURE:TYPE`.
    fn layout(columns: &str) -> Layout {
        let columns = Vec::from_iter(columns.split(' ').map(|column| {
            let parts = Vec::from_iter(column.split(':'));
            Column {
                name: parts[0].to_owned(),
                mark: Some(Mark {
                    series: 1,
                    id: parts[1].parse().unwrap(),
                    since: Moment::default(),
                }),
                signature: parts[2].parse().unwrap(),
                of: parts[3].to_owned(),
                is_native: false,
            }
        }));
        Layout {
            key_signature: 1,
            key: vec![columns[0].name.clone()],
            columns,
        }
    }

    fn plan(dialect: Dialect, wanted: &str, contents: Contents<'_>) -> (String, Layout) {
        let alteration = Alteration {
            dialect,
            table: &TableName(None, "t".to_owned()),
            present: &layout("id:1:1:bigint a:2:2:varchar(9)"),
            wanted: &layout(wanted),
            comment: &|_| "it's mine".to_owned(),
        };
        let (statements, layout) = alteration.plan(contents);
        let text = statements.join("; ").replace(['"', '`'], "");
        (text.replace("ALTER TABLE t ", ""), layout)
    }

    #[test]
    fn a_column_with_its_old_signature_is_never_narrowed_or_emptied() {
        for dialect in [Postgres, MySql] {
            let (statements, after) = plan(
                dialect,
                "id:1:1:integer a:2:2:varchar(5)",
                Contents::Discarded,
            );
            assert_eq!(statements, "");
            assert_eq!(after, layout("id:1:1:bigint a:2:2:varchar(9)"));
        }

        let (statements, _) = plan(Postgres, "id:1:1:bigint a:2:2:text", Contents::Discarded);
        assert_eq!(statements, "ALTER a TYPE text");
    }

    #[test]
    fn columns_are_followed_by_their_ids() {
        for (dialect, wanted, contents, expected) in [
            (
                Postgres,
                "id:7:1:bigint b:2:2:varchar(9)",
                Contents::Converted,
                "RENAME COLUMN a TO b",
            ),
            (
                Postgres,
                "id:1:1:bigint a:3:2:text",
                Contents::Converted,
                "DROP COLUMN a; ADD COLUMN a text",
            ),
            (
                Postgres,
                "id:1:1:bigint a:2:3:inet",
                Contents::Converted,
                "ALTER a TYPE inet USING a::text::inet",
            ),
            (
                Postgres,
                "id:1:1:bigint a:2:3:inet",
                Contents::Discarded,
                "ALTER a TYPE inet USING NULL",
            ),
            (
                Postgres,
                "n:1:1:bigint a:2:2:varchar(9)",
                EMPTY,
                "RENAME COLUMN id TO n",
            ),
            (
                Postgres,
                "a:2:2:varchar(9) id:1:1:bigint",
                EMPTY,
                "DROP CONSTRAINT k; ALTER id DROP NOT NULL, ADD PRIMARY KEY (a)",
            ),
            (
                MySql,
                "id:1:1:bigint b:2:3:year",
                Contents::Converted,
                "CHANGE a b year NULL COMMENT 'it''s mine'",
            ),
            (
                MySql,
                "id:1:1:bigint b:2:3:year",
                Contents::Discarded,
                "DROP COLUMN a, ADD COLUMN b year NULL",
            ),
        ] {
            assert_eq!(plan(dialect, wanted, contents).0, expected);
        }
    }
}
