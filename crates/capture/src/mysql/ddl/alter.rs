//! The clauses of ALTER TABLE, and what they make of a definition.

use super::column::{self, ColumnDeclaration, Key, NO_COLUMN, Position};
use super::tokens::Tokens;
use crate::engine::Name;
use crate::mysql::schema::definition::{Column, Definition};

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Change {
    Add {
        declared: ColumnDeclaration,
        if_missing: bool,
    },
    Replace {
        old: String,
        declared: ColumnDeclaration,
        if_exists: bool,
    },
    Drop {
        old: String,
        if_exists: bool,
    },
    RenameColumn {
        old: String,
        new: String,
    },
    Default {
        old: String,
        default: Option<String>,
    },
    AddKey(Key),
    DropIndex(String),
    RenameIndex {
        old: String,
        new: String,
    },
    /// The default for new columns; with `converts`, also the set of all others.
    Charset {
        name: String,
        converts: bool,
    },

    RenameTable(Name),
    /// Rows come or go without events, as with DROP PARTITION.
    MovesRows,
    /// Rows pass between a partition and this other table.
    Exchanges(Name),
}

/// Reads one clause. `None` if it may change columns in a way that is not known here.
pub(super) fn clause(mut tokens: Tokens<'_>, changes: &mut Vec<Change>) -> Option<()> {
    if tokens.is_at(&["ADD SYSTEM VERSIONING", "DROP SYSTEM VERSIONING"]) {
        return None;
    } else if tokens.is_at(&["EXCHANGE PARTITION", "CONVERT PARTITION", "CONVERT TABLE"]) {
        while !tokens.eat("TABLE") {
            tokens.next()?;
        }
        changes.push(Change::Exchanges(tokens.table()?));
    } else if tokens.eat_any(&["DROP PARTITION", "TRUNCATE PARTITION", "DISCARD", "IMPORT"]) {
        changes.push(Change::MovesRows);
    } else if tokens.eat("ADD") {
        add(tokens, changes)?;
    } else if tokens.eat("DROP") {
        changes.extend(drop(tokens)?);
    } else if tokens.is_at(&["CHANGE", "MODIFY"]) {
        // This consumes either keyword. Only CHANGE has an old and a new name.
        let renames = tokens.eat("CHANGE") || !tokens.eat("MODIFY");
        tokens.eat("COLUMN");
        let if_exists = tokens.eat("IF EXISTS");
        let old = if renames {
            tokens.column()?
        } else {
            // MODIFY has the name only once. A copy of the tokens reads it, so that the definition
            // can read it again.
            { tokens }.column()?
        };
        changes.push(Change::Replace {
            old,
            declared: column::column(tokens)?,
            if_exists,
        });
    } else if tokens.eat("RENAME") {
        changes.push(rename(tokens)?);
    } else if tokens.eat_any(&["ALTER COLUMN", "ALTER"]) {
        let old = tokens.identifier()?;
        // Other clauses, such as `ALTER INDEX` or `SET VISIBLE`, do not change the definition.
        if tokens.eat_any(&["SET DEFAULT", "DROP DEFAULT"]) {
            changes.push(Change::Default {
                old,
                default: column::default(&mut tokens),
            });
        }
    } else {
        options(tokens, changes)?;
    }
    Some(())
}

/// Reads an item of CREATE TABLE, or what follows ADD.
pub(super) fn add(mut tokens: Tokens<'_>, changes: &mut Vec<Change>) -> Option<()> {
    if tokens.is_at(NO_COLUMN) {
        changes.extend(column::key(tokens).map(Change::AddKey));
        return Some(());
    }

    tokens.eat("COLUMN");
    let if_missing = tokens.eat("IF NOT EXISTS");
    for item in tokens.group().map_or_else(|| vec![tokens], Tokens::list) {
        if item.is_at(NO_COLUMN) {
            changes.extend(column::key(item).map(Change::AddKey));
        } else {
            changes.push(Change::Add {
                declared: column::column(item)?,
                if_missing,
            });
        }
    }
    Some(())
}

/// Reads what follows DROP. The inner `None` is a clause that changes neither columns nor the key.
fn drop(mut tokens: Tokens<'_>) -> Option<Option<Change>> {
    if tokens.eat("PRIMARY KEY") {
        return Some(Some(Change::DropIndex("PRIMARY".to_owned())));
    }
    let is_index = tokens.eat_any(&["INDEX", "KEY", "CONSTRAINT"]);
    if !is_index && tokens.is_at(NO_COLUMN) {
        return Some(None);
    }

    tokens.eat("COLUMN");
    let if_exists = tokens.eat("IF EXISTS");
    let old = tokens.column()?;
    Some(Some(if is_index {
        Change::DropIndex(old)
    } else {
        Change::Drop { old, if_exists }
    }))
}

fn rename(mut tokens: Tokens<'_>) -> Option<Change> {
    let is_column = tokens.eat("COLUMN");
    if !is_column && !tokens.eat_any(&["INDEX", "KEY"]) {
        tokens.eat_any(&["TO", "AS"]);
        return tokens.table().map(Change::RenameTable);
    }

    let old = tokens.identifier()?;
    if !tokens.eat("TO") {
        return None;
    }
    let new = tokens.identifier()?;
    Some(if is_column {
        Change::RenameColumn { old, new }
    } else {
        Change::RenameIndex { old, new }
    })
}

/// Reads a table's options. `None` if a query adds columns.
pub(super) fn options(mut tokens: Tokens<'_>, changes: &mut Vec<Change>) -> Option<()> {
    let converts = tokens.eat("CONVERT TO");
    while !tokens.is_empty() && !tokens.is_at(&["PARTITION BY"]) {
        if let Some(name) = tokens.charset() {
            if !name.is_empty() {
                changes.push(Change::Charset { name, converts });
            }
        } else if tokens.eat("ENGINE") {
            tokens.sign('=');
            let engine = tokens.identifier().or_else(|| tokens.text());
            // This engine discards the table's rows.
            if engine.is_some_and(|engine| engine.eq_ignore_ascii_case("BLACKHOLE")) {
                changes.push(Change::MovesRows);
            }
        } else if tokens.is_at(&["SELECT"]) {
            return None;
        } else {
            tokens.skip();
        }
    }
    Some(())
}

impl Definition {
    /// Returns the definition that CREATE TABLE makes.
    pub(crate) fn created(items: &[Change], database_charset: Option<&String>) -> Option<Self> {
        Self {
            charset: database_charset.cloned(),
            ..Self::default()
        }
        .altered(items, database_charset)
    }

    /// Returns the definition after one statement, or `None` if the statement does not fit this one.
    ///
    /// As in the server, all clauses name the old columns, and the new and moved columns are placed afterwards.
    pub(crate) fn altered(
        &self,
        changes: &[Change],
        database_charset: Option<&String>,
    ) -> Option<Self> {
        let mut table = self.clone();
        // The table's character set and the old key come first, since the columns and a new key depend on them.
        for change in changes {
            match change {
                Change::Charset { name, .. } if name == "default" => {
                    table.charset = database_charset.cloned()
                }
                Change::Charset { name, .. } => table.charset = Some(name.clone()),

                Change::DropIndex(index) if index.eq_ignore_ascii_case(&self.key_index) => {
                    table.key.clear()
                }
                Change::RenameIndex { old, new } if old.eq_ignore_ascii_case(&self.key_index) => {
                    table.key_index.clone_from(new);
                }
                _ => {}
            }
        }

        let placed = table.change_columns(changes)?;
        for declared in placed {
            let at = match &declared.position {
                None => table.columns.len(),
                Some(Position::First) => 0,
                Some(Position::After(name)) => table.index_of(name)? + 1,
            };
            table.columns.insert(at, table.completed(declared));
        }

        // New keys and `CONVERT TO` apply to the new columns too, so they come last.
        for change in changes {
            match change {
                Change::AddKey(key)
                | Change::Add {
                    declared: ColumnDeclaration { key: Some(key), .. },
                    ..
                }
                | Change::Replace {
                    declared: ColumnDeclaration { key: Some(key), .. },
                    ..
                } => table.add_key(key)?,
                Change::Charset {
                    name,
                    converts: true,
                } => {
                    // Another clause may give the table another default.
                    let charset = if name == "default" {
                        database_charset
                    } else {
                        Some(name)
                    };
                    for column in table.columns.iter_mut().filter(|column| column.has_text()) {
                        column.charset = charset.cloned();
                    }
                }
                _ => {}
            }
        }

        // The server makes the columns of a primary key NOT NULL.
        for index in table
            .key
            .iter()
            .map(|name| table.index_of(name))
            .collect::<Option<Vec<_>>>()?
        {
            table.columns[index].is_nullable &= table.key_index != "PRIMARY";
        }
        Some(table)
    }

    /// Drops and changes the old columns, and returns the columns that are still to be placed. `None` if a clause
    /// names a column that the table lacks.
    fn change_columns<'c>(&mut self, changes: &'c [Change]) -> Option<Vec<&'c ColumnDeclaration>> {
        // Both lists keep the old indexes. A moved column is `None` in `columns`, but keeps its
        // name for the key.
        let mut columns = Vec::from_iter(self.columns.iter().cloned().map(Some));
        let mut names = Vec::from_iter(self.columns.iter().map(|column| Some(column.name.clone())));
        let mut placed = Vec::new();

        for change in changes {
            match change {
                Change::Add {
                    declared,
                    if_missing,
                } => {
                    let exists = *if_missing && self.index_of(&declared.column.name).is_some();
                    if !exists {
                        placed.push(declared);
                    }
                }
                Change::Drop {
                    old,
                    if_exists: true,
                }
                | Change::Replace {
                    old,
                    if_exists: true,
                    ..
                } if self.index_of(old).is_none() => {}
                Change::Drop { old, .. } => {
                    let index = self.index_of(old)?;
                    columns[index] = None;
                    names[index] = None;
                }
                Change::Replace { old, declared, .. } => {
                    let index = self.index_of(old)?;
                    names[index] = Some(declared.column.name.clone());
                    if declared.position.is_none() {
                        columns[index] = Some(self.completed(declared));
                    } else {
                        columns[index] = None;
                        placed.push(declared);
                    }
                }
                Change::RenameColumn { old, new } => {
                    names[self.index_of(old)?] = Some(new.clone());
                    columns[self.index_of(old)?].as_mut()?.name.clone_from(new);
                }
                Change::Default { old, default } => columns[self.index_of(old)?]
                    .as_mut()?
                    .default
                    .clone_from(default),
                _ => {}
            }
        }

        // The key follows the renames of its columns, and loses the dropped ones.
        self.key = self
            .key
            .iter()
            .filter_map(|name| names[self.index_of(name)?].clone())
            .collect();
        self.columns = columns.into_iter().flatten().collect();
        Some(placed)
    }

    /// Returns the declared column, with the table's character set if it names none.
    fn completed(&self, declared: &ColumnDeclaration) -> Column {
        let mut column = declared.column.clone();
        if column.has_text() && column.charset.is_none() {
            column.charset.clone_from(&self.charset);
        }
        column
    }

    /// Adopts a primary key, or a unique key without NULLs if the table has no key yet. `None` if a
    /// column is unknown.
    fn add_key(&mut self, key: &Key) -> Option<()> {
        let columns = key
            .columns
            .iter()
            .map(|name| Some(&self.columns[self.index_of(name)?]));
        let columns = columns.collect::<Option<Vec<_>>>()?;

        if key.index == "PRIMARY"
            || (self.key.is_empty() && columns.iter().all(|column| !column.is_nullable))
        {
            self.key = columns.iter().map(|column| column.name.clone()).collect();
            self.key_index.clone_from(&key.index);
        }
        Some(())
    }

    /// Returns the definition before one statement, or `None` if the statement has destroyed a part of it.
    pub(crate) fn before(mut self, changes: &[Change]) -> Option<Self> {
        for change in changes {
            match change {
                Change::Add {
                    declared:
                        ColumnDeclaration {
                            column, key: None, ..
                        },
                    if_missing: false,
                } => {
                    self.columns.remove(self.index_of(&column.name)?);
                }
                Change::AddKey(Key { index, .. }) | Change::DropIndex(index)
                    if self.key_index == "PRIMARY" && !index.eq_ignore_ascii_case("PRIMARY") => {}
                Change::RenameIndex { .. } | Change::MovesRows | Change::Exchanges(_) => {}
                _ => return None,
            }
        }
        Some(self)
    }
}
