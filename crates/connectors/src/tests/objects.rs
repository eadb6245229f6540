//! The object sink on a local folder: interrupted commits, a second writer, and the formats.

use std::fs;
use std::path::Path;

use klamm_connect_api::TopicPartition;
use klamm_connect_api::config::Report;
use serde_json::json as j;

use super::*;
use crate::objects::{ObjectSink, ObjectTask};

/// Returns a task that has opened its partition, and the offset that it continues at.
async fn open(folder: &Path, settings: &str) -> (ObjectTask, Option<i64>) {
    let mut task = sink::<ObjectSink>(&format!("store.url={} & {settings}", folder.display())).await;
    task.open(&[TopicPartition::new("t", 0)]).await.unwrap();
    let offsets = task.pre_commit([(TopicPartition::new("t", 0), 99)].into()).await.unwrap();
    (task, offsets.into_values().next())
}

/// Returns the contents of all files below a path, by name.
fn contents(path: &Path) -> Vec<Vec<u8>> {
    let Ok(entries) = fs::read_dir(path) else { return vec![fs::read(path).unwrap()] };
    let paths: std::collections::BTreeSet<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.iter().flat_map(|path| contents(path)).collect()
}

#[tokio::test]
async fn a_commit_that_was_half_published_is_completed() {
    let folder = tempfile::tempdir().unwrap();
    let (topic, settings) = (folder.path().join("t"), "flush.size=2 & partition.fields=p");
    fs::create_dir(&topic).unwrap();
    fs::write(topic.join("p=b"), "in the way").unwrap();
    let (mut task, _) = open(folder.path(), settings).await;
    assert_fails(task.put(records(0, j!([{ "p": "/../.." }, { "p": "b" }]))).await, "could not write");
    fs::remove_file(topic.join("p=b")).unwrap();

    assert_eq!(open(folder.path(), settings).await.1, Some(2));
    assert_eq!(contents(&topic).concat(), b"{\"p\":\"/../..\"}\n{\"p\":\"b\"}\n");
}

#[tokio::test]
async fn a_task_that_lost_its_partition_publishes_nothing() {
    for commits in 1..=2 {
        let folder = tempfile::tempdir().unwrap();
        let ((mut old, _), (mut new, _)) =
            (open(folder.path(), "flush.size=1").await, open(folder.path(), "flush.size=1").await);
        new.put(records(0, vec![1; commits].into())).await.unwrap();
        assert_fails(old.put(records(0, j!([2]))).await, "another task");

        assert_eq!(open(folder.path(), "flush.size=1").await.1, Some(commits as i64));
        assert_eq!(contents(&folder.path().join("t")).concat(), b"1\n".repeat(commits));
        assert_eq!(contents(&folder.path().join("_journal")).len(), 1);
    }
}

#[tokio::test]
async fn s3_needs_an_endpoint_and_credentials() {
    for (settings, missing) in [
        ("aws.access.key.id=a & aws.secret.access.key=b", "s3.endpoint"),
        ("s3.endpoint=http://127.0.0.1:0", "aws.access.key.id"),
    ] {
        let mut report = Report::default();
        ObjectSink::validate(
            config(ObjectSink::config(), &format!("store.url=s3://b & {settings}")).settings(),
            &mut report,
        )
        .await;
        assert_eq!(report.values()[0].name, missing);
    }
}

#[cfg(all(feature = "avro", feature = "parquet"))]
#[tokio::test]
async fn nested_records_share_a_file_until_their_types_conflict() {
    async fn first_file(format: &str) -> Vec<u8> {
        let folder = tempfile::tempdir().unwrap();
        let values =
            j!([{ "a": null }, { "a": [[1, null], [], [2.5]], "b c": { "d": true } }, { "a": "text" }]);
        open(folder.path(), &format!("flush.size=3 & format={format}"))
            .await
            .0
            .put(records(0, values))
            .await
            .unwrap();
        let [first, _] = contents(&folder.path().join("t")).try_into().unwrap();
        first
    }
    let parquet =
        parquet::file::reader::SerializedFileReader::new(bytes::Bytes::from(first_file("parquet").await))
            .unwrap();
    let rows: Vec<_> = parquet::record::reader::RowIter::from_file_into(Box::new(parquet))
        .map(|row| row.unwrap().to_string())
        .collect();
    assert_eq!(rows, ["{a: null, b c: null}", "{a: [[1.0, null], [], [2.5]], b c: {d: true}}"]);

    let avro = first_file("avro").await;
    let rows: Vec<serde_json::Value> =
        apache_avro::Reader::new(&avro[..]).unwrap().map(|row| row.unwrap().try_into().unwrap()).collect();
    assert_eq!(
        rows,
        [j!({ "a": null, "b_c": null }), j!({ "a": [[1.0, null], [], [2.5]], "b_c": { "d": true } })]
    );
}
