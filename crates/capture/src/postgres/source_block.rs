//! The `source` block of events, and the events of logical decoding messages.

use std::fmt::Write;
use std::sync::LazyLock;

use klamm_connect_api::SourceRecord;
use klamm_connect_api::data::{Schema, Struct, Type, Value};

use super::settings::Capture;
use crate::engine::{Name, Phase, TRANSACTION_BLOCK, logical, source_schema, source_values};
use crate::names::topic_name;

static RELEASED: LazyLock<Schema> = LazyLock::new(|| {
    let texts = [
        "version",
        "connector",
        "name",
        "snapshot",
        "db",
        "schema",
        "table",
    ];
    let schema = Schema::structure().named("io.debezium.connector.postgresql.Source");
    texts
        .into_iter()
        .fold(schema, |schema, name| schema.field(name, Schema::string()))
        .field("ts_ms", Schema::int64())
        .field("ts_us", Schema::int64())
        .field("txId", Schema::int64().optional())
        .field("lsn", Schema::int64().optional())
});

static DEBEZIUM: LazyLock<Schema> = LazyLock::new(|| {
    source_schema("postgresql")
        .field("schema", Schema::string())
        .field("table", Schema::string())
        .field("txId", Schema::int64().optional())
        .field("lsn", Schema::int64().optional())
        .field("xmin", Schema::int64().optional())
        .field("origin", Schema::string().optional())
        .field("origin_lsn", Schema::int64().optional())
});

/// An event's position in the database's history.
#[derive(Clone, Copy)]
pub(super) struct Origin<'o> {
    pub(super) lsn: i64,
    pub(super) time_us: i64,
    pub(super) transaction: Option<i64>,
    pub(super) phase: Phase,
    /// The end of the transaction before.
    pub(super) previous_lsn: Option<i64>,
    /// The name and position of the server from which this one got the change.
    pub(super) upstream: Option<&'o (String, i64)>,
}

impl Origin<'_> {
    pub(super) fn of_snapshot(lsn: i64, transaction: Option<i64>, phase: Phase) -> Self {
        let time_us = jiff::Timestamp::now().as_microsecond();
        Self {
            lsn,
            time_us,
            transaction,
            phase,
            previous_lsn: None,
            upstream: None,
        }
    }
}

/// Builds the `source` blocks of one table. The rows of a snapshot share one, which a converter then writes only once.
#[derive(Default)]
pub(super) struct SourceBlocks {
    /// The block of the last snapshot row, and the time of its snapshot.
    of_snapshot: Option<(i64, Struct)>,
}

impl SourceBlocks {
    pub(super) fn get(&mut self, capture: &Capture, name: &Name, origin: Origin<'_>) -> Struct {
        if origin.phase != Phase::Snapshot {
            return block(capture, name, origin);
        }
        self.of_snapshot
            .take_if(|(time_us, _)| *time_us != origin.time_us);
        let shared = || (origin.time_us, block(capture, name, origin).into_shared());
        self.of_snapshot.get_or_insert_with(shared).1.clone()
    }
}

pub(super) fn schema(capture: &Capture) -> &'static Schema {
    if capture.is_debezium() {
        &DEBEZIUM
    } else {
        &RELEASED
    }
}

/// Returns an event's `source` block, with the values in the order of its schema. That is `RELEASED` for
/// `postgres-source`, and `DEBEZIUM` under Debezium's class name.
fn block(capture: &Capture, (schema, table): &Name, origin: Origin<'_>) -> Struct {
    let Origin {
        lsn,
        time_us,
        transaction,
        phase,
        previous_lsn,
        upstream,
    } = origin;
    let common = &capture.common;
    let database = capture.server.database.as_str();
    // A row of an incremental snapshot has no position in the log.
    let lsn = (phase != Phase::Incremental).then_some(lsn);

    if !capture.is_debezium() {
        let snapshot = if phase == Phase::Stream {
            "false"
        } else {
            "true"
        };
        let texts = [
            env!("CARGO_PKG_VERSION"),
            "postgresql",
            &common.prefix,
            snapshot,
            database,
            schema,
            table,
        ];
        let numbers = [Some(time_us / 1000), Some(time_us), transaction, lsn];
        let values = texts
            .map(Value::from)
            .into_iter()
            .chain(numbers.map(Value::from));
        return Struct::from_values(&RELEASED, values.collect());
    }

    // Debezium's `sequence` is a JSON array as text. The capacity fits two positions, and the write cannot fail.
    let mut sequence = String::with_capacity(48);
    let _ = match (previous_lsn, lsn) {
        (Some(previous), Some(lsn)) => write!(sequence, "[\"{previous}\",\"{lsn}\"]"),
        (None, Some(lsn)) => write!(sequence, "[null,\"{lsn}\"]"),
        (_, None) => write!(sequence, "[null,null]"),
    };

    let mut values = source_values(common, time_us, phase, database, sequence.into());
    let xmin = Value::Null;
    values.extend([
        schema.as_str().into(),
        table.as_str().into(),
        transaction.into(),
        lsn.into(),
        xmin,
        upstream.map(|(name, _)| name.as_str()).into(),
        upstream.map(|(_, lsn)| *lsn).into(),
    ]);
    Struct::from_values(&DEBEZIUM, values)
}

/// Returns the event of a call of `pg_logical_emit_message`.
pub(super) fn message(
    capture: &Capture,
    prefix: &str,
    content: Vec<u8>,
    origin: Origin<'_>,
    transaction: Value,
) -> SourceRecord {
    let modes = capture.common.modes;
    let named = |name| logical(Type::Struct, &format!("connector.postgresql.{name}"));
    let key = named("MessageKey").field("prefix", Schema::string().optional());
    let body = named("Message")
        .field("prefix", Schema::string().optional())
        .field("content", modes.binary_schema().optional());
    let value = named("MessageValue")
        .field("op", Schema::string())
        .field("ts_ms", Schema::int64().optional())
        .field("source", DEBEZIUM.clone())
        .field("transaction", TRANSACTION_BLOCK.clone())
        .field("message", body.clone());

    let values = vec![
        "m".into(),
        jiff::Timestamp::now().as_millisecond().into(),
        block(capture, &Name::default(), origin).into(),
        transaction,
        Struct::from_values(&body, vec![prefix.into(), modes.binary(content)]).into(),
    ];
    SourceRecord::new(message_topic(capture), Struct::from_values(&value, values))
        .key(Struct::from_values(&key, vec![prefix.into()]))
}

pub(super) fn message_topic(capture: &Capture) -> String {
    topic_name(&format!("{}.message", capture.common.prefix))
}
