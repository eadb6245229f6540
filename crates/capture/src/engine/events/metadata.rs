//! The parts of events that are not rows: the `source` block, heartbeats, and the marks of transactions.

use std::sync::LazyLock;

use klamm_connect_api::SourceRecord;
use klamm_connect_api::data::{Map, Schema, Struct, Type, Value};

use crate::engine::{CommonSettings, logical};

pub(crate) static TRANSACTION_BLOCK: LazyLock<Schema> = LazyLock::new(|| {
    (Schema::structure()
        .optional()
        .named("event.block")
        .version(1))
    .field("id", Schema::string())
    .field("total_order", Schema::int64())
    .field("data_collection_order", Schema::int64())
});

static COLLECTION: LazyLock<Schema> = LazyLock::new(|| {
    (Schema::structure()
        .optional()
        .named("event.collection")
        .version(1))
    .field("data_collection", Schema::string())
    .field("event_count", Schema::int64())
});

static TRANSACTION: LazyLock<[Schema; 2]> = LazyLock::new(|| {
    let value = logical(Type::Struct, "connector.common.TransactionMetadataValue")
        .field("status", Schema::string())
        .field("id", Schema::string())
        .field("event_count", Schema::int64().optional())
        .field(
            "data_collections",
            Schema::array(COLLECTION.clone()).optional(),
        )
        .field("ts_ms", Schema::int64());
    [
        logical(Type::Struct, "connector.common.TransactionMetadataKey")
            .field("id", Schema::string()),
        value,
    ]
});

static HEARTBEAT: LazyLock<[Schema; 2]> = LazyLock::new(|| {
    [
        logical(Type::Struct, "connector.common.ServerNameKey")
            .field("serverName", Schema::string()),
        logical(Type::Struct, "connector.common.Heartbeat").field("ts_ms", Schema::int64()),
    ]
});

/// The value of `source.snapshot`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Phase {
    Snapshot,
    First,
    FirstInTable,
    LastInTable,
    Last,
    Stream,
    Incremental,
}

/// The text of each [`Phase`], in the order of its variants.
const PHASES: [&str; 7] = [
    "true",
    "first",
    "first_in_data_collection",
    "last_in_data_collection",
    "last",
    "false",
    "incremental",
];

/// Returns the fields that every `source` block begins with. `name` is the connector's package, such as `postgresql`.
pub(crate) fn source_schema(name: &str) -> Schema {
    let phase = logical(Type::String, "data.Enum").parameter("allowed", PHASES.join(","));
    logical(Type::Struct, &format!("connector.{name}.Source"))
        .field("version", Schema::string())
        .field("connector", Schema::string())
        .field("name", Schema::string())
        .field("ts_ms", Schema::int64())
        .field("snapshot", phase.optional().with_default("false"))
        .field("db", Schema::string())
        .field("sequence", Schema::string().optional())
        .field("ts_us", Schema::int64().optional())
        .field("ts_ns", Schema::int64().optional())
}

/// Returns the values of [`source_schema`], with room for the connector's own.
pub(crate) fn source_values(
    common: &CommonSettings,
    time_us: i64,
    phase: Phase,
    db: &str,
    sequence: Value,
) -> Vec<Value> {
    source_values_of(
        common.connector,
        &common.prefix,
        time_us,
        phase,
        db,
        sequence,
    )
}

/// Returns the values of [`source_schema`] for a connector without [`CommonSettings`].
pub(crate) fn source_values_of(
    connector: &str,
    prefix: &str,
    time_us: i64,
    phase: Phase,
    db: &str,
    sequence: Value,
) -> Vec<Value> {
    let mut values = Vec::with_capacity(18);
    values.extend([
        env!("CARGO_PKG_VERSION").into(),
        connector.into(),
        prefix.into(),
        (time_us / 1000).into(),
        PHASES[phase as usize].into(),
        db.into(),
        sequence,
        time_us.into(),
        time_us.checked_mul(1000).into(),
    ]);
    values
}

impl CommonSettings {
    /// Returns a heartbeat, without an offset.
    pub(crate) fn heartbeat(&self) -> SourceRecord {
        let [key, value] = &*HEARTBEAT;
        let now_ms = jiff::Timestamp::now().as_millisecond();
        let mut record = SourceRecord::new(
            &*self.naming.heartbeat_topic,
            Struct::from_values(value, vec![now_ms.into()]),
        );
        record.partition = Some(0);
        record.key(Struct::from_values(key, vec![self.prefix.as_str().into()]))
    }
}

/// Counts the events of one transaction, for `provide.transaction.metadata`.
#[derive(Clone, Default)]
pub(crate) struct TransactionCounts {
    total: i64,
    tables: Map,
}

impl TransactionCounts {
    /// Resets the counts, and returns the record `BEGIN`, without an offset.
    pub(crate) fn begin(
        &mut self,
        common: &CommonSettings,
        id: &str,
        time_ms: i64,
    ) -> SourceRecord {
        *self = Self::default();
        mark(
            common,
            id,
            vec![
                "BEGIN".into(),
                id.into(),
                Value::Null,
                Value::Null,
                time_ms.into(),
            ],
        )
    }

    /// Counts an event of `SCHEMA.TABLE`, and returns its `transaction` block.
    pub(crate) fn block(&mut self, id: &str, table: &str) -> Value {
        let order = self.tables.get(table).and_then(Value::as_i64).unwrap_or(0) + 1;
        self.tables.insert(table, order);
        self.total += 1;
        Struct::from_values(
            &TRANSACTION_BLOCK,
            vec![id.into(), self.total.into(), order.into()],
        )
        .into()
    }

    /// Returns the record `END`, without an offset.
    pub(crate) fn end(&mut self, common: &CommonSettings, id: &str, time_ms: i64) -> SourceRecord {
        let Self { total, tables } = std::mem::take(self);
        let entry = |(table, count)| Struct::from_values(&COLLECTION, vec![table, count]).into();
        let tables = Value::Array(tables.in_java_order().into_iter().map(entry).collect());
        mark(
            common,
            id,
            vec![
                "END".into(),
                id.into(),
                total.into(),
                tables,
                time_ms.into(),
            ],
        )
    }
}

fn mark(common: &CommonSettings, id: &str, values: Vec<Value>) -> SourceRecord {
    let [key, value] = &*TRANSACTION;
    SourceRecord::new(
        &*common.naming.transaction_topic,
        Struct::from_values(value, values),
    )
    .key(Struct::from_values(key, vec![id.into()]))
}
