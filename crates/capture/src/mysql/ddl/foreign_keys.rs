//! Reads the foreign keys that change the rows of their table.

use super::tokens::{self, Session, Tokens};
use crate::engine::Name;

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ForeignKey {
    /// In lower case, as the parent's columns are.
    pub(crate) columns: Vec<String>,
    pub(crate) parent: Name,
    pub(crate) parent_columns: Vec<String>,
    /// `None` if the key refuses the change of its parent.
    pub(crate) on_delete: Option<Action>,
    pub(crate) on_update: Option<Action>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Action {
    Cascade,
    SetNull,
}

/// Returns the keys with an action in the text of SHOW CREATE TABLE. The session's database is the table's.
pub(crate) fn cascading_keys(text: &str, session: &Session) -> Vec<ForeignKey> {
    let all = tokens::split(text, session);
    let mut tokens = Tokens {
        rest: &all,
        session,
    };

    let mut keys = Vec::new();
    while !tokens.is_empty() {
        if tokens.eat("FOREIGN KEY") {
            keys.extend(foreign_key(&mut tokens));
        } else {
            tokens.next();
        }
    }
    keys.retain(|key| key.on_delete.or(key.on_update).is_some());
    keys
}

/// The server always shows `ON DELETE` first.
fn foreign_key(tokens: &mut Tokens<'_>) -> Option<ForeignKey> {
    let columns = column_list(tokens)?;
    tokens.eat("REFERENCES");
    Some(ForeignKey {
        columns,
        parent: tokens.table()?,
        parent_columns: column_list(tokens)?,
        on_delete: action(tokens, "ON DELETE"),
        on_update: action(tokens, "ON UPDATE"),
    })
}

fn column_list(tokens: &mut Tokens<'_>) -> Option<Vec<String>> {
    let parts = tokens.group()?.list().into_iter();
    parts
        .map(|mut part| Some(part.identifier()?.to_lowercase()))
        .collect()
}

fn action(tokens: &mut Tokens<'_>, keywords: &str) -> Option<Action> {
    if !tokens.eat(keywords) || tokens.eat_any(&["RESTRICT", "NO ACTION", "SET DEFAULT"]) {
        return None;
    }
    if tokens.eat("SET NULL") {
        return Some(Action::SetNull);
    }
    tokens.eat("CASCADE").then_some(Action::Cascade)
}
