//! The SQL sink writes to SQLite, and the SQL source reads it back.

use klamm_connect_api::data::{Map, Schema, Struct, Value};
use klamm_connect_api::{Writer, WriterConnector, WriterTask};
use serde_json::json as j;

use super::*;
use crate::sql::{DebeziumSink, JdbcSink, JdbcSource, SqlSink, SqlSource};

const MIRROR: &str = "insert.mode=upsert & pk.mode=record_key & pk.fields=id & delete.enabled=true & auto.create=true";

fn database() -> (tempfile::NamedTempFile, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    let setting = format!("connection.url=jdbc:sqlite:{}", file.path().display());
    (file, setting)
}

#[tokio::test]
async fn rows_are_upserted_and_deleted_and_text_stays_text() {
    let (_file, url) = database();
    let last = j!({ "id": 1, "n": 0.1 + 0.2, "a`\"; --": "'); DROP TABLE t; --\\\0?" });
    let mut batch = records(
        0,
        j!([{ "id": 1, "n": 0.5 }, { "id": 2, "n": null }, { "id": 1, "n": 1.5 }, last, { "id": 2 }]),
    );
    batch[4].value = SchemaAndValue::null();
    assert_fails(
        sink::<WriterConnector<SqlSink>>(&url)
            .await
            .put(batch.clone())
            .await,
        "the table `t` does not exist",
    );
    assert_fails(
        deliver(
            &mut sink::<WriterConnector<SqlSink>>(&format!("{url} & {MIRROR}")).await,
            batch.clone(),
        )
        .await,
        "auto.evolve=true",
    );
    sink::<WriterConnector<SqlSink>>(&format!("{url} & {MIRROR} & auto.evolve=true"))
        .await
        .put(batch)
        .await
        .unwrap();

    let mut task = source::<SqlSource>(
        &format!("{url} & tables=t & mode=incrementing & incrementing.column.name=id"),
        &[],
    )
    .await;
    assert_eq!(
        texts(&take(&mut task, 1).await.unwrap()),
        [last.to_string()]
    );
}

#[tokio::test]
async fn a_page_that_ends_within_one_timestamp_loses_no_row() {
    let (_file, url) = database();
    let rows: Vec<_> = [1, 2, 2, 2, 3]
        .into_iter()
        .zip(0..)
        .map(|(day, id)| j!({ "id": id, "at": format!("2020-01-0{day} 00:00:00") }))
        .collect();
    sink::<WriterConnector<SqlSink>>(&format!("{url} & {MIRROR}"))
        .await
        .put(records(0, rows.clone().into()))
        .await
        .unwrap();
    for mode in ["timestamp", "timestamp+incrementing"] {
        let settings = format!(
            "{url} & tables=t & mode={mode} & timestamp.column.name=at & incrementing.column.name=id & batch.max.rows=2"
        );
        let mut read = Vec::new();
        while read.len() < rows.len() {
            read.extend(
                take(&mut source::<SqlSource>(&settings, &read).await, 1)
                    .await
                    .unwrap(),
            );
        }
        assert_eq!(
            texts(&read),
            rows.iter().map(ToString::to_string).collect::<Vec<_>>()
        );
    }
}

async fn rows(url: &str, count: usize) -> Result<Vec<String>, Error> {
    let settings = format!("{url} & tables=t & mode=incrementing & incrementing.column.name=id");
    Ok(texts(
        &take(&mut source::<SqlSource>(&settings, &[]).await, count).await?,
    ))
}

#[tokio::test]
async fn a_value_is_stored_exactly_or_refused_and_a_placeholder_keeps_the_old_one() {
    let (_file, url) = database();
    let task = async |more| {
        sink::<WriterConnector<SqlSink>>(&format!("{url} & {MIRROR} & rounding.enabled={more}"))
            .await
    };
    let first = j!({ "id": 1, "real": 0.5, "text": "a", "body": "large" });
    let update =
        j!({ "id": 1, "real": 2, "text": 0.1 + 0.2, "body": "__debezium_unavailable_value" });
    deliver(&mut task(false).await, records(0, j!([first, update])))
        .await
        .unwrap();
    let stored = j!({ "id": 1, "real": 2.0, "text": "0.30000000000000004", "body": "large" });
    assert_eq!(rows(&url, 1).await.unwrap(), [stored.to_string()]);

    let too_long = records(2, j!([{ "id": 2, "real": 9_007_199_254_740_993_i64 }]));
    assert_fails(
        deliver(&mut task(false).await, too_long.clone()).await,
        "would round",
    );
    deliver(&mut task(true).await, too_long).await.unwrap();
}

#[tokio::test]
async fn debezium_types_are_understood_and_an_integer_column_keeps_its_counts() {
    let (_file, url) = database();
    let time = |name: &str| Schema::int64().named(format!("io.debezium.time.{name}"));
    let decimal = Schema::structure().named("io.debezium.data.VariableScaleDecimal");
    let decimal = decimal
        .field("scale", Schema::int32())
        .field("value", Schema::bytes());
    let amount = Struct::from_values(&decimal, vec![2.into(), Value::Bytes(vec![0x30, 0x39])]);
    let schema = Schema::structure()
        .field("old", time("Timestamp"))
        .field("at", time("Timestamp"));
    let schema = schema
        .field("opens", time("NanoTime"))
        .field("amount", decimal);
    let values = vec![
        Value::Int64(5),
        Value::Int64(1_704_130_200_123),
        Value::Int64(34_200_000_000_001),
        amount.into(),
    ];
    let mut batch = records(0, j!([{ "id": 1, "old": 0 }, { "id": 1 }]));
    batch[1].value = Struct::from_values(&schema, values).into();
    let mut task =
        sink::<WriterConnector<SqlSink>>(&format!("{url} & {MIRROR} & auto.evolve=true")).await;
    deliver(&mut task, batch).await.unwrap();
    let stored = j!({ "id": 1, "old": 5, "at": "2024-01-01T17:30:00.123000", "opens": "09:30:00.000000001", "amount": "123.45" });
    assert_eq!(rows(&url, 1).await.unwrap(), [stored.to_string()]);
}

#[tokio::test]
async fn tables_whose_names_make_one_topic_are_refused() {
    let (_file, url) = database();
    for table in ["größe", "grüße"] {
        let settings = format!("{url} & {MIRROR} & table.name.format={table}");
        sink::<WriterConnector<SqlSink>>(&settings)
            .await
            .put(records(0, j!([{ "id": 1 }])))
            .await
            .unwrap();
    }
    let source =
        JdbcSource::new(&config(JdbcSource::config(), &format!("{url} & mode=bulk"))).unwrap();
    assert_fails(source.check().await, "would share a topic");
}

#[tokio::test]
async fn an_offset_is_adopted_once_and_then_bound_to_its_database_and_column() {
    async fn check<R: Reader>(tables: &str) {
        let ((_file, url), (_other_file, other)) = (database(), database());
        for url in [&url, &other] {
            let rows = records(
                0,
                j!([{ "id": 1, "n": 1 }, { "id": 2, "n": 2 }, { "id": 3, "n": 3 }]),
            );
            sink::<WriterConnector<SqlSink>>(&format!("{url} & {MIRROR}"))
                .await
                .put(rows)
                .await
                .unwrap();
        }
        let next = async |url: &str, more: &str, read: &[SourceRecord]| {
            let settings = format!(
                "{url} & {tables} & mode=incrementing & batch.max.rows=1 & incrementing.column.name={more}"
            );
            take(&mut source::<R>(&settings, read).await, 1).await
        };
        // Confluent's connector and earlier releases store nothing else.
        let mut old = next(&url, "id", &[]).await.unwrap();
        old[0].source_offset = Map::from([("incrementing", Value::Int64(1))]);
        let read = next(&url, "id", &old).await.unwrap();
        assert_eq!(texts(&read), [r#"{"id":2,"n":2}"#]);
        assert!(next(&other, "id", &read).await.unwrap_err().is_halt());
        assert_fails(next(&url, "n", &read).await, "has klamm_incrementing id");
        for (url, more) in [(&url, "id"), (&other, "id & klamm.identity.check=false")] {
            assert_eq!(
                texts(&next(url, more, &read).await.unwrap()),
                [r#"{"id":3,"n":3}"#]
            );
        }
    }
    check::<SqlSource>("tables=t").await;
    check::<JdbcSource>("validate.non.null=false").await;
}

#[tokio::test]
async fn skipped_deletes_and_a_counter_that_went_back_are_reported() {
    let (_file, url) = database();
    let mut batch = records(0, j!([{ "id": 1 }, { "id": 1 }]));
    batch[1].value = SchemaAndValue::null();
    let (settings, context) = (
        format!("{url} & auto.create=true"),
        SinkTaskContext::detached(),
    );
    let settings = config(WriterConnector::<SqlSink>::config(), &settings);
    WriterTask::<SqlSink>::start(settings, context.clone())
        .await
        .unwrap()
        .put(batch)
        .await
        .unwrap();
    assert!(context.warnings().messages()[0].contains("delete.enabled=true"));

    let offset = (
        Map::from([("table", "t".into())]),
        Map::from([("incrementing", Value::Int64(7))]),
    );
    let context = SourceTaskContext::detached(OffsetReader::fixed([offset]));
    let settings = format!("{url} & tables=t & mode=incrementing & incrementing.column.name=id");
    let mut task =
        ReaderTask::<SqlSource>::start(config(SqlSource::config(), &settings), context.clone())
            .await
            .unwrap();
    for _ in 0..60 {
        if context.warnings().messages().is_empty() {
            assert!(task.poll().await.unwrap().is_empty());
        }
    }
    assert!(context.warnings().messages()[0].contains("than its offset 7"));
}

#[tokio::test]
async fn errors_name_the_settings_of_the_key_as_each_sink_has_them() {
    async fn check<W: Writer>(prefix: &str) {
        let (_file, url) = database();
        let new = |more: &str| W::new(&config(W::config(), &format!("{url} & {more}")));

        assert_fails(new("insert.mode=upsert"), &format!("set {prefix}.mode"));
        assert_fails(
            new("delete.enabled=true"),
            &format!("needs {prefix}.mode=record_key"),
        );
        assert_fails(
            new(&format!("{prefix}.mode=kafka & {prefix}.fields=a")),
            &format!("{prefix}.fields cannot have 1 names with {prefix}.mode=kafka"),
        );

        let creates = "auto.create=true & schema.evolution=basic";
        let keyed = format!("{prefix}.mode=record_value & {prefix}.fields=code & {creates}");
        let mut sink = new(&keyed).unwrap();
        assert_fails(
            sink.write(&records(0, j!([{ "id": 1 }]))).await,
            &format!("check {prefix}.mode and {prefix}.fields"),
        );
    }

    check::<SqlSink>("pk").await;
    check::<JdbcSink>("pk").await;
    check::<DebeziumSink>("primary.key").await;
}
