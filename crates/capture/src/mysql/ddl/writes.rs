//! Finds the tables that a logged INSERT, UPDATE or DELETE may write. A table counts unless it is surely only read.

use super::tokens::{Token, Tokens};
use crate::engine::Name;

const MODIFIERS: &[&str] = &["LOW_PRIORITY", "QUICK", "IGNORE"];

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Target {
    pub(crate) table: Name,
    /// If there are any, the table is written only if it has one of these columns.
    pub(crate) columns: Vec<String>,
}

/// A name that may be a table's, and the word that follows it.
struct Reference {
    table: Name,
    alias: Option<String>,
}

pub(super) fn targets(mut tokens: Tokens<'_>) -> Vec<Target> {
    let is_update = tokens.is_at(&["UPDATE"]);
    let is_insert = tokens.is_at(&["INSERT", "REPLACE"]);
    let deleted = deleted_names(tokens);
    let mut references = Vec::new();
    read_references(&mut tokens, is_insert, &mut references);

    let (qualifiers, columns) = match deleted {
        Some(names) => (names, Vec::new()),
        None if is_update && tokens.eat("SET") => assignments(tokens),
        None => Default::default(),
    };

    let is_narrowed = !qualifiers.is_empty() || !columns.is_empty();
    let target = |Reference { table, alias }: Reference| {
        let is_qualifier = |name: &String| qualifiers.contains(&name.to_lowercase());
        if !is_narrowed || is_qualifier(&table.1) || alias.as_ref().is_some_and(is_qualifier) {
            return Some(Target {
                table,
                columns: Vec::new(),
            });
        }
        (!columns.is_empty()).then(|| Target {
            table,
            columns: columns.clone(),
        })
    };

    references.into_iter().filter_map(target).collect()
}

/// Reads every name before the statement's values or conditions. Keywords are among them, which does no harm.
fn read_references(tokens: &mut Tokens<'_>, is_insert: bool, references: &mut Vec<Reference>) {
    let mut depth = 0;
    while !tokens.is_empty() && (depth > 0 || !tokens.is_at(&["SELECT", "VALUES", "SET", "WHERE"]))
    {
        match tokens.rest.first() {
            Some(Token::Word(_) | Token::Quoted(_)) => {
                let table = tokens.table();
                if let Some(table) = table {
                    references.push(Reference {
                        table,
                        alias: alias(*tokens),
                    });
                }
            }
            Some(Token::Sign('(')) if is_insert => break,
            // Parentheses hold a query, which is only read, or further tables.
            Some(Token::Sign('(')) if is_query(*tokens) => tokens.skip(),
            _ => {
                let token = tokens.next();
                depth += i32::from(token == Some(&Token::Sign('(')))
                    - i32::from(token == Some(&Token::Sign(')')));
            }
        }
    }
}

fn is_query(mut tokens: Tokens<'_>) -> bool {
    tokens.sign('(') && tokens.is_at(&["SELECT", "WITH"])
}

fn alias(mut tokens: Tokens<'_>) -> Option<String> {
    if tokens.eat("PARTITION") {
        tokens.skip();
    }
    tokens.eat("AS");
    tokens.identifier()
}

/// Returns the `a` and `b` of `DELETE a, d.b.* FROM`, in lower case. `None` for any other form.
fn deleted_names(mut tokens: Tokens<'_>) -> Option<Vec<String>> {
    if !tokens.eat("DELETE") {
        return None;
    }
    while tokens.eat_any(MODIFIERS) {}

    // MariaDB's DELETE HISTORY names no table before FROM.
    let mut names = Vec::new();
    while !tokens.is_at(&["FROM", "HISTORY FROM"]) {
        if let Token::Word(name) | Token::Quoted(name) = tokens.next()? {
            names.push(name.to_lowercase());
        }
    }
    (!names.is_empty()).then_some(names)
}

/// Returns the tables or aliases that the columns after SET name, in lower case, and the columns that name none.
fn assignments(tokens: Tokens<'_>) -> (Vec<String>, Vec<String>) {
    let mut qualifiers = Vec::new();
    let mut columns = Vec::new();
    for mut assignment in tokens.list() {
        let mut parts = Vec::from_iter(assignment.identifier());
        while assignment.sign('.') {
            parts.extend(assignment.identifier());
        }
        match (parts.pop(), parts.pop()) {
            (_, Some(qualifier)) => qualifiers.push(qualifier.to_lowercase()),
            (column, None) => columns.extend(column),
        }
    }
    (qualifiers, columns)
}
