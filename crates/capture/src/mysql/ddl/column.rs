//! Reads the definition of a column or of a key.

use super::tokens::{Token, Tokens};
use crate::mysql::schema::definition::{Column, Family};

/// The text that stands for the present time in a default, as in Debezium.
pub(crate) const NOW: &str = "1970-01-01 00:00:00";
/// The words with which an item of CREATE TABLE or ADD begins if it is no column.
pub(super) const NO_COLUMN: &[&str] = &[
    "CONSTRAINT",
    "PRIMARY",
    "UNIQUE",
    "KEY",
    "INDEX",
    "FULLTEXT",
    "SPATIAL",
    "FOREIGN",
    "CHECK",
    "PERIOD FOR",
    "VECTOR INDEX",
    "VECTOR KEY",
    "PARTITION",
];

/// A primary or unique key.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Key {
    pub(crate) index: String,
    pub(crate) columns: Vec<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Position {
    First,
    After(String),
}

/// A column, and what its definition says about the table.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ColumnDeclaration {
    pub(crate) column: Column,
    pub(crate) key: Option<Key>,
    pub(crate) position: Option<Position>,
    /// Its default is an expression, which [`Column::default`] lacks.
    pub(crate) has_computed_default: bool,
    pub(crate) is_generated: bool,
}

/// Returns the key that an item defines. `None` for other indexes and constraints, and for keys of expressions.
pub(super) fn key(mut tokens: Tokens<'_>) -> Option<Key> {
    let has_name = tokens.eat("CONSTRAINT") && !tokens.is_at(NO_COLUMN);
    let mut index = if has_name { tokens.identifier() } else { None };
    if tokens.eat("PRIMARY KEY") {
        index = Some("PRIMARY".to_owned());
    } else if tokens.eat("UNIQUE") {
        tokens.eat_any(&["KEY", "INDEX"]);
        tokens.eat("IF NOT EXISTS");
        index = if tokens.is_at(&["USING"]) {
            index
        } else {
            tokens.identifier().or(index)
        };
    } else {
        return None;
    }

    let columns = key_columns(tokens)?;
    Some(Key {
        index: index.or_else(|| columns.first().cloned())?,
        columns,
    })
}

/// Reads the names in the next parentheses.
pub(super) fn key_columns(mut tokens: Tokens<'_>) -> Option<Vec<String>> {
    while tokens.rest.first()? != &Token::Sign('(') {
        tokens.next();
    }
    tokens
        .group()?
        .list()
        .iter_mut()
        .map(Tokens::identifier)
        .collect()
}

pub(super) fn column(mut tokens: Tokens<'_>) -> Option<ColumnDeclaration> {
    let name = tokens.column()?;
    let is_serial = tokens.is_at(&["SERIAL"]);
    let mut declared = ColumnDeclaration {
        column: data_type(&mut tokens, name)?,
        key: None,
        position: None,
        has_computed_default: false,
        is_generated: false,
    };

    if is_serial {
        make_serial(&mut declared);
    }
    // No comma stands between the last clause and the partitioning.
    while !tokens.is_empty() && !tokens.is_at(&["PARTITION BY"]) {
        attribute(&mut tokens, &mut declared)?;
    }
    Some(declared)
}

/// Reads a type with its arguments, and resolves its aliases as the server does. `None` if it is not understood.
fn data_type(tokens: &mut Tokens<'_>, name: String) -> Option<Column> {
    let mut column = Column {
        name,
        is_nullable: true,
        ..Column::default()
    };
    let is_national = tokens.eat("NATIONAL") || tokens.is_at(&["NCHAR", "NVARCHAR"]);
    column.charset = is_national.then(|| "utf8".to_owned());

    let written = tokens.identifier()?.to_uppercase();
    // In MariaDB's Oracle mode the names of types have other meanings, so no type is understood.
    if tokens.session.is_oracle() {
        return None;
    }
    let type_name = match written.as_str() {
        "CHAR" | "CHARACTER" | "NCHAR" if tokens.eat_any(&["VARYING", "VARCHAR"]) => "VARCHAR",
        "CHARACTER" | "NCHAR" => "CHAR",
        "NVARCHAR" | "VARCHARACTER" => "VARCHAR",
        "LONG" if tokens.eat("VARBINARY") => "MEDIUMBLOB",
        "LONG" => "MEDIUMTEXT",
        "REAL" if tokens.session.has_real_as_float() => "FLOAT",
        "SERIAL" => "BIGINT",
        "JSON" if tokens.session.is_mariadb => {
            column.charset = Some("utf8mb4".to_owned());
            "LONGTEXT"
        }
        other => other,
    };
    column.type_name = type_name.to_owned();
    column.is_unsigned = written == "SERIAL";
    // Skips the rest of `DOUBLE PRECISION`, `LONG VARCHAR` and `LONG CHAR VARYING`.
    tokens.eat_any(&["PRECISION", "VARCHAR", "CHAR VARYING"]);

    let mut arguments = tokens
        .group()
        .map(Tokens::list)
        .unwrap_or_default()
        .into_iter();
    let mut number = || {
        arguments
            .next()
            .and_then(|mut argument| argument.identifier()?.parse::<u32>().ok())
    };

    // As in the server, options lose their trailing blanks, and the defaults are `DECIMAL(10,0)` and `BIT(1)`.
    match column.family() {
        Some(Family::Enum | Family::Set) => {
            let option =
                |mut argument: Tokens<'_>| Some(argument.text()?.trim_end_matches(' ').to_owned());
            column.options = arguments.map(option).collect::<Option<_>>()?;
        }
        Some(Family::Decimal) => {
            column.length = number().filter(|precision| *precision > 0).or(Some(10));
            column.scale = number().or(Some(0));
        }
        Some(Family::Bits) => column.length = number().or(Some(1)),
        _ => {
            column.length = number();
            column.scale = number();
        }
    }
    Some(column)
}

/// Reads one attribute. Any that decides nothing here is skipped word by word.
fn attribute(tokens: &mut Tokens<'_>, declared: &mut ColumnDeclaration) -> Option<()> {
    let column = &mut declared.column;
    let own_key = |index: &str| {
        Some(Key {
            index: index.to_owned(),
            columns: vec![column.name.clone()],
        })
    };

    if let Some(charset) = tokens.charset() {
        // The first `CHARACTER SET` or `COLLATE` decides. The name is empty for a collation of several sets.
        column.charset = column
            .charset
            .take()
            .or(Some(charset).filter(|name| !name.is_empty()));
    } else if tokens.eat_any(&["PRIMARY KEY", "KEY"]) {
        declared.key = own_key("PRIMARY");
    } else if tokens.eat_any(&["UNIQUE KEY", "UNIQUE"]) {
        declared.key = declared.key.take().or(own_key(&column.name));
    } else if tokens.eat("SERIAL DEFAULT VALUE") {
        make_serial(declared);
    } else if tokens.eat("NOT NULL") {
        column.is_nullable = false;
    } else if tokens.eat("DEFAULT") {
        let is_null = tokens.is_at(&["NULL"]);
        column.default = default(tokens);
        declared.has_computed_default = column.default.is_none() && !is_null;
    } else if tokens.eat("AS") {
        declared.is_generated = true;
        let expression = tokens.group().map(|group| group.rest).unwrap_or_default();
        let words = expression.iter().filter_map(|token| match token {
            Token::Word(word) | Token::Quoted(word) => Some(word.clone()),
            Token::Text(_) | Token::Sign(_) => None,
        });
        column.expression_words = words.collect();
    } else if tokens.eat("UNSIGNED") {
        column.is_unsigned = true;
    } else if tokens.eat("ZEROFILL") {
        column.is_unsigned = true;
        column.is_zerofill = true;
    } else if tokens.eat("REFERENCES") {
        // The table's name is skipped, so that it is not taken for a keyword.
        tokens.table()?;
    } else if tokens.eat_any(&[
        "SET NULL",
        "SET DEFAULT",
        "ON UPDATE CASCADE",
        "ON UPDATE RESTRICT",
        "ON UPDATE NO",
    ]) || tokens.eat_any(&[
        "ON UPDATE SET NULL",
        "COLUMN_FORMAT DEFAULT",
        "STORAGE DEFAULT",
    ]) {
        // These are skipped whole, or their `DEFAULT` or `ON UPDATE` would be read as an attribute.
    } else if tokens.eat_any(&["AUTO_INCREMENT", "ON UPDATE"]) {
        column.is_automatic = true;
    } else if tokens.eat("FIRST") {
        declared.position = Some(Position::First);
    } else if tokens.eat("AFTER") {
        declared.position = Some(Position::After(tokens.identifier()?));
    } else if tokens.eat("ASCII") {
        column.charset = Some("latin1".to_owned());
    } else if tokens.eat("UNICODE") {
        column.charset = Some("ucs2".to_owned());
    } else if tokens.eat("BYTE") {
        column.charset = Some("binary".to_owned());
    } else {
        tokens.skip();
    }
    Some(())
}

fn make_serial(declared: &mut ColumnDeclaration) {
    let column = &mut declared.column;
    column.is_nullable = false;
    column.is_automatic = true;
    declared.key.get_or_insert(Key {
        index: column.name.clone(),
        columns: vec![column.name.clone()],
    });
}

/// Reads what follows DEFAULT. `None` for NULL and for an expression. Binary constants are returned as `b'101'` or
/// `x'ff'`, also if they are written as `0b101` or `0xff`.
pub(super) fn default(tokens: &mut Tokens<'_>) -> Option<String> {
    if tokens.eat_any(&["CURRENT_TIMESTAMP", "NOW", "LOCALTIME", "LOCALTIMESTAMP"]) {
        return Some(NOW.to_owned());
    }

    let mut constant = String::new();
    match tokens.rest {
        [Token::Word(mark), Token::Text(digits), ..]
            if ["b", "x"].contains(&&*mark.to_lowercase()) =>
        {
            tokens.rest = &tokens.rest[2..];
            return Some(format!("{}'{digits}'", mark.to_lowercase()));
        }
        // A character set or a type precedes the string.
        [Token::Word(_), Token::Text(_), ..] => tokens.skip(),
        [Token::Word(word), ..] if word.starts_with("0x") || word.starts_with("0b") => {
            return tokens
                .next()
                .map(|_| format!("{}'{}'", &word[1..2], &word[2..]));
        }
        _ if tokens.is_at(&["TRUE", "FALSE"]) => {
            return Some(u8::from(tokens.eat("TRUE")).to_string());
        }
        _ => {}
    }

    if let Some(first) = tokens.text() {
        // Adjacent strings are one string.
        return Some(first + &String::from_iter(std::iter::from_fn(|| tokens.text())));
    }

    // A number such as `-1.5` consists of several tokens.
    loop {
        match tokens.rest.first() {
            Some(Token::Sign(sign @ ('-' | '+' | '.'))) => constant.push(*sign),
            Some(Token::Word(word)) if word.starts_with(|c: char| c.is_ascii_digit()) => {
                constant += word
            }
            _ => return Some(constant).filter(|constant| !constant.is_empty()),
        }
        tokens.next();
    }
}
