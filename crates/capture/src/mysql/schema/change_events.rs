//! Debezium's events about changes of tables, which go to the topic that is named by the prefix alone.
//!
//! The table of a `Name` is empty in an event about a database, and both parts are empty in one
//! about the server.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use klamm_connect_api::data::{Schema, Struct, Type, Value};
use klamm_connect_api::{Error, SourceRecord};

use super::definition::{Column, Definition, Family};
use crate::engine::{Name, Phase, logical};
use crate::mysql::database::{CurrentTable, Database};
use crate::mysql::settings::{Capture, Origin};
use crate::mysql::table::qualified;
use crate::mysql::wire::{literal, quoted};

static COLUMN: LazyLock<Schema> = LazyLock::new(|| {
    let text = Schema::string().optional();
    let number = Schema::int32().optional();
    let flag = Schema::boolean().optional();
    (logical(Type::Struct, "connector.schema.Column").field("name", Schema::string()))
        .field("jdbcType", Schema::int32())
        .field("nativeType", number.clone())
        .field("typeName", Schema::string())
        .field("typeExpression", text.clone())
        .field("charsetName", text.clone())
        .field("length", number.clone())
        .field("scale", number)
        .field("position", Schema::int32())
        .field("optional", flag.clone())
        .field("autoIncremented", flag.clone())
        .field("generated", flag)
        .field("comment", text.clone())
        .field("defaultValueExpression", text)
        .field("enumValues", Schema::array(Schema::string()).optional())
});

static TABLE: LazyLock<Schema> = LazyLock::new(|| {
    (logical(Type::Struct, "connector.schema.Table").optional())
        .field("defaultCharsetName", Schema::string().optional())
        .field(
            "primaryKeyColumnNames",
            Schema::array(Schema::string()).optional(),
        )
        .field("columns", Schema::array(COLUMN.clone()))
        .field("comment", Schema::string().optional())
});

static CHANGE: LazyLock<Schema> = LazyLock::new(|| {
    (logical(Type::Struct, "connector.schema.Change").field("type", Schema::string()))
        .field("id", Schema::string())
        .field("table", TABLE.clone())
});

/// Returns the event about a statement. `changes` are made by [`change`].
pub(crate) fn record(
    capture: &Capture,
    source: Struct,
    database: &str,
    statement: &str,
    changes: Vec<Value>,
) -> SourceRecord {
    let named = |part| {
        logical(
            Type::Struct,
            &format!("connector.{}.SchemaChange{part}", capture.common.connector),
        )
    };
    let value = (named("Value").field("source", capture.source.clone()))
        .field("ts_ms", Schema::int64())
        .field("databaseName", Schema::string().optional())
        .field("schemaName", Schema::string().optional())
        .field("ddl", Schema::string().optional())
        .field("tableChanges", Schema::array(CHANGE.clone()));

    let now_ms = jiff::Timestamp::now().as_millisecond();
    let schema_name = Value::Null;
    let values = vec![
        source.into(),
        now_ms.into(),
        database.into(),
        schema_name,
        statement.into(),
        changes.into(),
    ];
    let key = Struct::from_values(
        &named("Key").field("databaseName", Schema::string()),
        vec![database.into()],
    );

    let mut record = SourceRecord::new(
        capture.common.prefix.as_str(),
        Struct::from_values(&value, values),
    )
    .key(key);
    // One partition keeps the statements of all databases in order.
    record.partition = Some(0);
    record
}

/// Returns the records with which a snapshot begins. As in Debezium, their statements would create
/// all tables again.
pub(crate) async fn snapshot(
    database: &mut Database<'_>,
    tables: &BTreeMap<Name, CurrentTable>,
    origin: Origin<'_>,
) -> Result<Vec<SourceRecord>, Error> {
    let capture = database.capture;
    let mut records = Vec::new();
    let mut add = |name: &Name, statement: &str, changes| {
        records.push(record(
            capture,
            capture.source(name, Phase::Snapshot, origin),
            &name.0,
            statement,
            changes,
        ));
    };

    let [charset, collation] = database
        .connection
        .first("SELECT @@character_set_server, @@collation_server")
        .await?;
    add(
        &Name::default(),
        &format!("SET character_set_server={charset}, collation_server={collation}"),
        Vec::new(),
    );

    let tables = Vec::from_iter(
        tables
            .iter()
            .filter(|(name, _)| capture.announces(name) == Ok(true)),
    );
    for (name, _) in &tables {
        add(
            name,
            &format!("DROP TABLE IF EXISTS {}", qualified(name)),
            vec![change("DROP", name, None)],
        );
    }

    for same_database in tables.chunk_by(|(one, _), (other, _)| one.0 == other.0) {
        let ((database_name, _), _) = same_database[0];
        let name = (database_name.clone(), String::new());
        let query = "SELECT default_character_set_name, default_collation_name FROM information_schema.schemata";
        let [charset, collation] = database
            .connection
            .first(&format!("{query} WHERE schema_name = {}", literal(&name.0)))
            .await?;

        let quoted = quoted(&name.0);
        add(
            &name,
            &format!("DROP DATABASE IF EXISTS {quoted}"),
            Vec::new(),
        );
        add(
            &name,
            &format!("CREATE DATABASE {quoted} CHARSET {charset} COLLATE {collation}"),
            Vec::new(),
        );
        add(&name, &format!("USE {quoted}"), Vec::new());

        for (name, shown) in same_database {
            add(
                name,
                &shown.statement,
                vec![change("CREATE", name, shown.definition.as_ref())],
            );
        }
    }
    Ok(records)
}

/// Returns an entry of `tableChanges`. `kind` is `CREATE`, `ALTER` or `DROP`.
pub(crate) fn change(
    kind: &str,
    (database, name): &Name,
    definition: Option<&Definition>,
) -> Value {
    let table = definition.map(|table| {
        let key = Value::Array(table.key.iter().map(|name| name.as_str().into()).collect());
        let columns = Value::Array(table.columns.iter().zip(1..).map(column).collect());
        Struct::from_values(
            &TABLE,
            vec![table.charset.as_deref().into(), key, columns, Value::Null],
        )
    });

    Struct::from_values(
        &CHANGE,
        vec![
            kind.into(),
            format!("\"{database}\".\"{name}\"").into(),
            table.into(),
        ],
    )
    .into()
}

fn column((column, position): (&Column, i32)) -> Value {
    let options = Vec::from_iter(
        column
            .options
            .iter()
            .map(|option| Value::from(format!("'{}'", option.replace('\'', "''")))),
    );
    let values = vec![
        column.name.as_str().into(),
        jdbc_type(column).into(),
        Value::Null,
        column.full_type_name().into(),
        column.full_type_name().into(),
        column.charset.as_deref().into(),
        column.shown_length().into(),
        column.scale.map(|scale| scale as i32).into(),
        position.into(),
        column.is_nullable.into(),
        column.is_automatic.into(),
        column.is_automatic.into(),
        Value::Null,
        column.default.as_deref().map(digits).into(),
        Some(options).filter(|options| !options.is_empty()).into(),
    ];
    Struct::from_values(&COLUMN, values).into()
}

/// Returns a default without the quotes of `b'101'` or `x'ff'`.
fn digits(default: &str) -> &str {
    default
        .strip_prefix(['b', 'x'])
        .and_then(|rest| rest.strip_prefix('\'')?.strip_suffix('\''))
        .unwrap_or(default)
}

/// Returns the number that `java.sql.Types` has for a column.
fn jdbc_type(column: &Column) -> i32 {
    match column.family() {
        Some(Family::Boolean) => 16,
        Some(Family::Integer { width: 1 }) => -6,
        Some(Family::Integer { width: 2 }) => 5,
        Some(Family::Integer { width: 8 }) => -5,
        Some(Family::Integer { .. } | Family::Year) => 4,
        Some(Family::Float) => 6,
        Some(Family::Double) => 8,
        Some(Family::Decimal) if column.type_name == "NUMERIC" => 2,
        Some(Family::Decimal) => 3,
        Some(Family::Bits) => -7,
        Some(Family::Date) => 91,
        Some(Family::Time) => 92,
        Some(Family::DateTime) => 93,
        Some(Family::Timestamp) => 2014,
        Some(Family::Char | Family::Enum | Family::Set) => 1,
        Some(Family::VarChar | Family::Text) => 12,
        Some(Family::Binary) => -2,
        Some(Family::VarBinary) => -3,
        Some(Family::Blob) => 2004,
        _ => 1111,
    }
}
