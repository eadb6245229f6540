//! Gives a column the source's [own type](klamm_columns::native) if the target is of the same engine and has it.
//!
//! Whoever can write the topic chooses these texts, so one becomes part of a statement only if it is a single type.

use klamm_columns::native::{LABELS, MYSQL, POSTGRES};
use klamm_connect_api::data::Schema;
use klamm_connect_api::{Error, Warnings};

use super::catalog::{ensure_schema, first_text};
use crate::sql::database::{Database, cell_text};
use crate::sql::dialect::{Dialect, PADDED_COLLATION};

/// `None` if the field's Connect type decides the column's type.
pub(super) async fn column_type(
    database: &mut Database,
    row: &Schema,
    field: &Schema,
    is_key: bool,
    warnings: &Warnings,
) -> Result<Option<String>, Error> {
    let dialect = database.dialect;
    let parameter = if dialect == Dialect::Postgres {
        POSTGRES
    } else {
        MYSQL
    };
    let Some(native) = field.parameters().get(parameter) else {
        return Ok(None);
    };
    if !is_single_type(dialect, native) {
        return Err(Error::new(format!(
            "a record has the invalid type {native:.100}"
        )));
    }

    if dialect == Dialect::MySql {
        // The source's collation may take two keys for one that its records keep apart.
        return Ok(Some(match native.split_once(") CHARACTER SET ") {
            Some((text, _)) if is_key => format!("{text}) COLLATE {PADDED_COLLATION}"),
            _ => native.clone(),
        }));
    }

    let scalar = native.strip_suffix("[]").unwrap_or(native);
    let is_present = match row.parameters().get(&format!("{LABELS}{scalar}")) {
        Some(labels) => {
            let invalid = |_| {
                Error::new(format!(
                    "a record's schema has invalid labels for the enum type {scalar}"
                ))
            };
            let labels: Vec<String> = serde_json::from_str(labels).map_err(invalid)?;
            ensure_enum(database, scalar, &labels).await?
        }
        // A composite type of this name is another type, such as that of a table's rows.
        None => !["", "c"].contains(&kind_of_type(database, scalar).await?.as_str()),
    };

    let subject = format!("type {scalar}");
    if is_present {
        warnings.clear(&subject);
    } else {
        let message = format!(
            "the target lacks the type {scalar}, so columns of that type are created as text; to change that, create \
             the type or its extension, and resync their tables with --rebuild"
        );
        warnings.set(&subject, &message);
    }
    Ok(is_present.then(|| native.clone()))
}

/// Returns the `typtype` of a PostgreSQL type, which is empty if there is no such type.
async fn kind_of_type(database: &mut Database, name: &str) -> Result<String, Error> {
    let name = database.dialect.string(name);
    let query = format!("SELECT typtype::text FROM pg_type WHERE oid = to_regtype({name})");
    first_text(database, query).await
}

/// Creates an enum, or adds the labels that it lacks. Returns false if the name belongs to another kind of type.
///
/// No label is removed, since the target's rows may still have it.
async fn ensure_enum(
    database: &mut Database,
    name: &str,
    labels: &[String],
) -> Result<bool, Error> {
    let dialect = database.dialect;
    let literal = dialect.string(name);
    match kind_of_type(database, name).await?.as_str() {
        "e" => {}
        "" => {
            let query = format!(
                "SELECT parts[1] FROM parse_ident({literal}) parts WHERE cardinality(parts) = 2"
            );
            let schema = first_text(database, query).await?;
            if !schema.is_empty() {
                ensure_schema(database, &schema).await?;
            }
            let quoted = Vec::from_iter(labels.iter().map(|label| dialect.string(label)));
            let creation = format!("CREATE TYPE {name} AS ENUM ({})", quoted.join(", "));
            return database.query(creation).await.map(|_| true);
        }
        _ => return Ok(false),
    }

    let query = format!(
        "SELECT enumlabel::text FROM pg_enum WHERE enumtypid = to_regtype({literal}) ORDER BY enumsortorder"
    );
    let rows = database.query(query).await?.rows;
    let present = Vec::from_iter(rows.iter().map(|row| cell_text(row, 0)));

    // A new label goes after the one that precedes it in the source.
    let mut place = present
        .first()
        .map(|first| format!("BEFORE {}", dialect.string(first)));
    for label in labels {
        let quoted = dialect.string(label);
        if !present.contains(label) {
            let place = place.unwrap_or_default();
            let addition = format!("ALTER TYPE {name} ADD VALUE IF NOT EXISTS {quoted} {place}");
            database.query(addition).await?;
        }
        place = Some(format!("AFTER {quoted}"));
    }
    Ok(true)
}

/// Whether a text has only words, quoted parts and balanced arguments, so that it cannot end a column's declaration.
fn is_single_type(dialect: Dialect, text: &str) -> bool {
    let quote = if dialect == Dialect::Postgres {
        '"'
    } else {
        '\''
    };
    let mut is_quoted = false;
    let mut is_argument = false;
    for letter in text.chars() {
        match letter {
            '\0' => return false,
            '\\' if dialect == Dialect::MySql => return false,
            _ if letter == quote => is_quoted = !is_quoted,
            _ if is_quoted => {}
            '(' if !is_argument => is_argument = true,
            ')' if is_argument => is_argument = false,
            ',' if is_argument => {}
            // This is the negative scale of a numeric.
            '-' if is_argument && !text.contains("--") => {}
            ' ' | '_' | '.' | '[' | ']' => {}
            _ if letter.is_ascii_alphanumeric() => {}
            _ => return false,
        }
    }
    !text.is_empty() && !is_quoted && !is_argument
}

#[cfg(test)]
mod tests {
    use super::Dialect::{MySql, Postgres};
    use super::*;

    #[test]
    fn a_text_that_could_end_a_declaration_is_no_type() {
        for (dialect, text, expected) in [
            (Postgres, "timestamp(3) with time zone[]", true),
            (Postgres, "numeric(5,-2)", true),
            (Postgres, r#""Shop"."a;""b""#, true),
            (Postgres, "int, DROP COLUMN a", false),
            (Postgres, "int); DROP TABLE a", false),
            (Postgres, "numeric(1--)", false),
            (Postgres, r#""open"#, false),
            (MySql, "enum('a''b','c);') COLLATE utf8mb4_bin", true),
            (MySql, r"enum('a\'), DROP a -- ')", false),
            (MySql, "int /*!, DROP a */", false),
        ] {
            assert_eq!(is_single_type(dialect, text), expected, "{text}");
        }
    }
}
