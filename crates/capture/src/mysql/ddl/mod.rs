//! Reads the statements of the binlog and of SHOW CREATE TABLE, as far as they decide columns and keys.
//!
//! A statement that is not understood is never guessed at: its table loses its definition, which then has to be
//! proven again (`schema/past_definitions.rs`).

mod alter;
mod column;
mod foreign_keys;
mod tokens;
mod values;
mod writes;

pub(super) use self::alter::Change;
pub(super) use self::column::NOW;
pub(super) use self::foreign_keys::{Action, ForeignKey, cascading_keys};
pub(super) use self::tokens::Session;
use self::tokens::Tokens;
pub(super) use self::values::{changed_columns, renamed_columns};
pub(super) use self::writes::Target;
use crate::engine::Name;

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Statement {
    Create {
        name: Name,
        if_missing: bool,
        body: Body,
    },
    /// `changes` is `None` if they are not understood.
    Alter {
        name: Name,
        changes: Option<Vec<Change>>,
    },
    Rename(Vec<(Name, Name)>),
    Drop(Vec<Name>),
    Truncate(Name),
    CreateDatabase {
        name: String,
        if_missing: bool,
        /// It drops a database of that name first.
        replaces: bool,
        charset: Option<String>,
    },
    AlterDatabase {
        name: String,
        charset: Option<String>,
    },
    DropDatabase(String),
    /// A change of rows that was logged as a statement, with the tables that it may write itself.
    Write(Vec<Target>),
    /// It is about tables, and their names could not be read.
    Unreadable,
    Other,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Body {
    /// The changes that turn an empty table into this one.
    Items(Vec<Change>),
    Like(Name),
    /// A query gives it columns and rows. The binlog has that only in place of the rows.
    Query,
    Unreadable,
}

pub(super) fn parse(text: &str, session: &Session) -> Statement {
    let all = tokens::split(text, session);
    let mut tokens = Tokens {
        rest: &all,
        session,
    };
    if tokens.eat("SET STATEMENT") {
        while !tokens.is_empty() && !tokens.eat("FOR") {
            tokens.skip();
        }
    }
    statement(tokens).unwrap_or(Statement::Unreadable)
}

/// Whether a statement defines a foreign key that changes the rows of its table.
pub(super) fn has_cascade(text: &str) -> bool {
    has_any(
        text,
        &[
            "ON DELETE CASCADE",
            "ON DELETE SET NULL",
            "ON UPDATE CASCADE",
            "ON UPDATE SET NULL",
        ],
    )
}

/// Whether an ALTER TABLE may drop a foreign key.
pub(super) fn may_drop_foreign_key(text: &str) -> bool {
    has_any(text, &["DROP FOREIGN KEY", "DROP CONSTRAINT"])
}

/// Whether an ALTER TABLE may add a constraint that existing rows violate.
pub(super) fn may_refuse_rows(text: &str) -> bool {
    has_any(
        text,
        &[
            "UNIQUE",
            "PRIMARY KEY",
            "CHECK",
            "REFERENCES",
            "PARTITION",
            "COLLATE",
        ],
    )
}

/// Whether a statement drops a table before it creates it.
pub(super) fn replaces_table(text: &str) -> bool {
    has_any(text, &["CREATE OR REPLACE TABLE"])
}

/// Whether one of these runs of keywords stands outside of strings and comments.
fn has_any(text: &str, choices: &[&str]) -> bool {
    let session = &Session::default();
    let all = tokens::split(text, session);
    (0..all.len()).any(|start| {
        Tokens {
            rest: &all[start..],
            session,
        }
        .is_at(choices)
    })
}

fn statement(mut tokens: Tokens<'_>) -> Option<Statement> {
    Some(if tokens.eat("CREATE") {
        create(tokens)?
    } else if tokens.eat("ALTER") {
        alter(tokens)?
    } else if tokens.eat_any(&["RENAME TABLE", "RENAME TABLES"]) {
        tokens.eat("IF EXISTS");
        let pair = |mut clause: Tokens<'_>| {
            let old = clause.table()?;
            skip_wait(&mut clause);
            if !clause.eat("TO") {
                return None;
            }
            Some((old, clause.table()?))
        };
        Statement::Rename(tokens.list().into_iter().map(pair).collect::<Option<_>>()?)
    } else if tokens.eat("DROP") {
        drop(tokens)?
    } else if tokens.eat_any(&["TRUNCATE TABLE", "TRUNCATE"]) {
        Statement::Truncate(tokens.table()?)
    } else if tokens.is_at(&[
        "INSERT", "REPLACE", "UPDATE", "DELETE", "LOAD", "WITH", "SELECT", "DO",
    ]) {
        Statement::Write(writes::targets(tokens))
    } else {
        Statement::Other
    })
}

/// Reads what follows CREATE. `None` if a name cannot be read.
fn create(mut tokens: Tokens<'_>) -> Option<Statement> {
    let replaces = tokens.eat("OR REPLACE");
    if tokens.eat_any(&["DATABASE", "SCHEMA"]) {
        let if_missing = tokens.eat("IF NOT EXISTS");
        let name = tokens.database()?;
        let charset = database_charset(tokens).or_else(|| tokens.session.server_charset.clone());
        return Some(Statement::CreateDatabase {
            name,
            if_missing,
            replaces,
            charset,
        });
    }

    let is_unique = tokens.eat("UNIQUE");
    tokens.eat_any(&["FULLTEXT", "SPATIAL", "VECTOR"]);
    // A new index counts as an ALTER TABLE. Only a unique one changes anything, since it may become the key.
    if tokens.eat_any(&["INDEX IF NOT EXISTS", "INDEX"]) {
        let index = tokens.identifier()?;
        while !tokens.eat("ON") {
            tokens.next()?;
        }
        let name = tokens.table()?;
        let key = if is_unique {
            column::key_columns(tokens).map(|columns| column::Key { index, columns })
        } else {
            None
        };
        return Some(Statement::Alter {
            name,
            changes: Some(key.map(Change::AddKey).into_iter().collect()),
        });
    }

    if !tokens.eat("TABLE") {
        return Some(Statement::Other);
    }
    let if_missing = tokens.eat("IF NOT EXISTS");
    let name = tokens.table()?;
    Some(Statement::Create {
        name,
        if_missing,
        body: body(tokens).unwrap_or(Body::Unreadable),
    })
}

fn body(mut tokens: Tokens<'_>) -> Option<Body> {
    if has_query(tokens) {
        return Some(Body::Query);
    }
    let mut items = tokens.group().unwrap_or(tokens);
    if items.eat("LIKE") {
        return items.table().map(Body::Like);
    }

    let mut changes = Vec::new();
    alter::options(tokens, &mut changes)?;
    if items.is_at(&["SELECT", "AS", "WITH"]) {
        return None;
    }
    for clause in items.list() {
        alter::add(clause, &mut changes)?;
    }
    Some(Body::Items(changes))
}

/// The words that begin a query are reserved, so elsewhere they stand only after a dot or in a partition's bounds.
fn has_query(mut tokens: Tokens<'_>) -> bool {
    while !tokens.is_empty() {
        if tokens.is_at(&["SELECT", "TABLE", "VALUES"])
            && !tokens.is_at(&["VALUES LESS", "VALUES IN"])
        {
            return true;
        }
        tokens.sign('.');
        tokens.next();
    }
    false
}

/// Reads what follows ALTER. `None` if the tables that it changes are not known.
fn alter(mut tokens: Tokens<'_>) -> Option<Statement> {
    if tokens.eat_any(&["DATABASE", "SCHEMA"]) {
        // Without a name, the statement is about the session's database.
        let is_current = tokens.is_at(&["DEFAULT", "CHARACTER", "CHARSET", "COLLATE"]);
        let name = if is_current {
            tokens.session.database.clone()
        } else {
            tokens.database()?
        };
        return Some(Statement::AlterDatabase {
            name,
            charset: database_charset(tokens),
        });
    }

    // With IGNORE, the rows that do not fit a new key are deleted.
    let deletes_rows = tokens.is_at(&["IGNORE", "ONLINE IGNORE"]);
    while tokens.eat_any(&["ONLINE", "IGNORE"]) {}
    if !tokens.eat_any(&["TABLE IF EXISTS", "TABLE"]) {
        return Some(Statement::Other);
    }

    let name = tokens.table()?;
    let mut changes = Vec::from_iter(deletes_rows.then_some(Change::MovesRows));
    skip_wait(&mut tokens);
    let mut is_understood = true;
    for clause in tokens.list() {
        is_understood &= alter::clause(clause, &mut changes).is_some();
    }

    // A statement that is not understood costs only its table the definition. If it also renames the table, the new
    // name would be lost with `changes`, so the whole statement counts as unreadable.
    let renames = changes
        .iter()
        .any(|change| matches!(change, Change::RenameTable(_)));
    (is_understood || !renames).then_some(Statement::Alter {
        name,
        changes: is_understood.then_some(changes),
    })
}

fn drop(mut tokens: Tokens<'_>) -> Option<Statement> {
    Some(if tokens.eat_any(&["DATABASE", "SCHEMA"]) {
        tokens.eat("IF EXISTS");
        Statement::DropDatabase(tokens.database()?)
    } else if tokens.eat_any(&["TABLE", "TABLES"]) {
        tokens.eat("IF EXISTS");
        Statement::Drop(
            tokens
                .list()
                .iter_mut()
                .map(Tokens::table)
                .collect::<Option<_>>()?,
        )
    } else if tokens.eat_any(&["INDEX IF EXISTS", "INDEX"]) {
        let changes = Some(vec![Change::DropIndex(tokens.identifier()?)]);
        if !tokens.eat("ON") {
            return None;
        }
        Statement::Alter {
            name: tokens.table()?,
            changes,
        }
    } else {
        Statement::Other
    })
}

fn skip_wait(tokens: &mut Tokens<'_>) {
    if !tokens.eat("NOWAIT") && tokens.eat("WAIT") {
        tokens.next();
    }
}

fn database_charset(tokens: Tokens<'_>) -> Option<String> {
    let mut changes = Vec::new();
    alter::options(tokens, &mut changes);
    changes.into_iter().find_map(|change| {
        if let Change::Charset { name, .. } = change {
            Some(name)
        } else {
            None
        }
    })
}
