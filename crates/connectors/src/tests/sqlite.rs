//! The SQL sink writes to SQLite, and the SQL source reads it back.

use klamm_connect_api::WriterConnector;
use serde_json::json as j;

use super::*;
use crate::sql::{SqlSink, SqlSource};

const MIRROR: &str =
    "insert.mode=upsert & pk.mode=record_key & pk.fields=id & delete.enabled=true & auto.create=true";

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
        sink::<WriterConnector<SqlSink>>(&url).await.put(batch.clone()).await,
        "the table `t` does not exist",
    );
    assert_fails(
        deliver(&mut sink::<WriterConnector<SqlSink>>(&format!("{url} & {MIRROR}")).await, batch.clone())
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
    assert_eq!(texts(&take(&mut task, 1).await.unwrap()), [last.to_string()]);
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
            read.extend(take(&mut source::<SqlSource>(&settings, &read).await, 1).await.unwrap());
        }
        assert_eq!(texts(&read), rows.iter().map(ToString::to_string).collect::<Vec<_>>());
    }
}
