//! The object sink on a local folder: interrupted commits, a second writer, and the formats.

use std::fs;
use std::path::Path;

use klamm_connect_api::TopicPartition;
use klamm_connect_api::config::Report;
#[cfg(feature = "parquet")]
use klamm_connect_api::data::SchemaAndValue;
use serde_json::json as j;

use super::*;
use crate::objects::ObjectSink;

type ObjectTask = <ObjectSink as SinkConnector>::Task;

/// Returns a task that has opened its partition, and the offset that it continues at.
async fn open(folder: &Path, settings: &str) -> (ObjectTask, Option<i64>) {
    let mut task =
        sink::<ObjectSink>(&format!("store.url={} & {settings}", folder.display())).await;
    task.open(&[TopicPartition::new("t", 0)]).await.unwrap();
    let offsets = task
        .pre_commit([(TopicPartition::new("t", 0), 99)].into())
        .await
        .unwrap();
    (task, offsets.into_values().next())
}

/// Returns the contents of all files below a path, by name.
fn contents(path: &Path) -> Vec<Vec<u8>> {
    let Ok(entries) = fs::read_dir(path) else {
        return vec![fs::read(path).unwrap()];
    };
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
    assert_fails(
        task.put(records(0, j!([{ "p": "/../.." }, { "p": "b" }])))
            .await,
        "could not write",
    );
    fs::remove_file(topic.join("p=b")).unwrap();

    assert_eq!(open(folder.path(), settings).await.1, Some(2));
    assert_eq!(
        contents(&topic).concat(),
        b"{\"p\":\"/../..\"}\n{\"p\":\"b\"}\n"
    );
}

#[tokio::test]
async fn a_task_that_lost_its_partition_publishes_nothing() {
    for commits in 1..=2 {
        let folder = tempfile::tempdir().unwrap();
        let ((mut old, _), (mut new, _)) = (
            open(folder.path(), "flush.size=1").await,
            open(folder.path(), "flush.size=1").await,
        );
        new.put(records(0, vec![1; commits].into())).await.unwrap();
        assert_fails(old.put(records(0, j!([2]))).await, "another task");

        assert_eq!(
            open(folder.path(), "flush.size=1").await.1,
            Some(commits as i64)
        );
        assert_eq!(
            contents(&folder.path().join("t")).concat(),
            b"1\n".repeat(commits)
        );
        assert_eq!(contents(&folder.path().join("_journal")).len(), 1);
    }
}

#[tokio::test]
async fn s3_needs_an_endpoint_and_credentials() {
    for (settings, missing) in [
        (
            "aws.access.key.id=a & aws.secret.access.key=b",
            "s3.endpoint",
        ),
        ("s3.endpoint=http://127.0.0.1:0", "aws.access.key.id"),
    ] {
        let mut report = Report::default();
        ObjectSink::validate(
            config(
                ObjectSink::config(),
                &format!("store.url=s3://b & {settings}"),
            )
            .settings(),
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
        let values = j!([{ "a": null }, { "a": [[1, null], [], [2.5]], "b c": { "d": true } }, { "a": "text" }]);
        open(folder.path(), &format!("flush.size=3 & format={format}"))
            .await
            .0
            .put(records(0, values))
            .await
            .unwrap();
        let [first, _] = contents(&folder.path().join("t")).try_into().unwrap();
        first
    }
    let parquet = parquet::file::reader::SerializedFileReader::new(bytes::Bytes::from(
        first_file("parquet").await,
    ))
    .unwrap();
    let rows: Vec<_> = parquet::record::reader::RowIter::from_file_into(Box::new(parquet))
        .map(|row| row.unwrap().to_string())
        .collect();
    assert_eq!(
        rows,
        [
            "{a: null, b c: null}",
            "{a: [[1.0, null], [], [2.5]], b c: {d: true}}"
        ]
    );

    let avro = first_file("avro").await;
    let rows: Vec<serde_json::Value> = apache_avro::Reader::new(&avro[..])
        .unwrap()
        .map(|row| row.unwrap().try_into().unwrap())
        .collect();
    assert_eq!(
        rows,
        [
            j!({ "a": null, "b_c": null }),
            j!({ "a": [[1.0, null], [], [2.5]], "b_c": { "d": true } })
        ]
    );
}

async fn open_topic(folder: &Path, topic_id: &str) -> Result<ObjectTask, Error> {
    let (context, settings) = (
        SinkTaskContext::detached(),
        format!("store.url={} & flush.size=1", folder.display()),
    );
    context.set_topic_id("t", topic_id.to_owned());
    let mut task = ObjectTask::start(config(ObjectSink::config(), &settings), context).await?;
    task.open(&[TopicPartition::new("t", 0)])
        .await
        .map(|()| task)
}

#[tokio::test]
async fn a_journal_adopts_its_first_topic_and_halts_at_another_until_it_is_reset() {
    let folder = tempfile::tempdir().unwrap();
    let (journal, partition) = (
        folder.path().join("_journal/test/t-0"),
        TopicPartition::new("t", 0),
    );
    fs::create_dir_all(&journal).unwrap();
    fs::write(
        journal.join("00000000000000000001.commit"),
        r#"{"next_offset":3,"files":[]}"#,
    )
    .unwrap();
    let mut task = open_topic(folder.path(), "first").await.unwrap();
    assert_eq!(
        task.pre_commit([(partition.clone(), 9)].into())
            .await
            .unwrap()[&partition],
        3
    );
    task.put(records(3, j!([1]))).await.unwrap();
    assert!(
        open_topic(folder.path(), "second")
            .await
            .is_err_and(|error| error.is_halt())
    );

    let settings = config(
        ObjectSink::config(),
        &format!("name=test & store.url={}", folder.path().display()),
    );
    ObjectSink::reset_offsets(settings.settings())
        .await
        .unwrap();
    open_topic(folder.path(), "second").await.unwrap();
}

#[tokio::test]
async fn the_files_of_another_journal_are_not_overwritten() {
    let folder = tempfile::tempdir().unwrap();
    for value in [1, 2] {
        open_topic(folder.path(), "id")
            .await
            .unwrap()
            .put(records(0, j!([value])))
            .await
            .unwrap();
        fs::remove_dir_all(folder.path().join("_journal")).unwrap();
    }
    let mut files = contents(&folder.path().join("t"));
    files.sort();
    assert_eq!(files.concat(), b"1\n2\n");
}

#[tokio::test]
async fn a_folder_has_one_equals_sign() {
    let folder = tempfile::tempdir().unwrap();
    let (mut task, _) = open(folder.path(), "flush.size=1 & partition.fields=p").await;
    task.put(records(0, j!([{ "p": "x=y%" }]))).await.unwrap();
    assert!(folder.path().join("t/p=x%3Dy%25").is_dir());
}

#[cfg(feature = "avro")]
#[tokio::test]
async fn files_keep_the_fields_and_types_of_earlier_tasks_or_the_status_says_otherwise() {
    let folder = tempfile::tempdir().unwrap();
    let settings = format!(
        "store.url={} & flush.size=1 & format=avro",
        folder.path().display()
    );
    let steps = [
        (
            j!({ "ä": 0.5, "ö": { "n": [1] } }),
            j!({ "_": 0.5, "__": { "n": [1] } }),
            "",
        ),
        (j!({ "ä": 10 }), j!({ "_": 10.0, "__": null }), ""),
        (
            j!({ "ö": { "n": [0.5] } }),
            j!({ "_": null, "__": { "n": [0.5] } }),
            "t.ö.n had only integers",
        ),
        (
            j!({ "ä": 9_007_199_254_740_993_i64 }),
            j!({ "_": 9_007_199_254_740_993_i64 }),
            "a file of t has different types",
        ),
        (
            j!({ "x": null }),
            j!({ "_": null, "__": null, "x": null }),
            "",
        ),
        (
            j!({ "x": 1 }),
            j!({ "_": null, "__": null, "x": 1 }),
            "t.x had only integers or nulls",
        ),
    ];
    for ((value, stored, warning), offset) in steps.into_iter().zip(0..) {
        let context = SinkTaskContext::detached();
        let mut task = ObjectTask::start(config(ObjectSink::config(), &settings), context.clone())
            .await
            .unwrap();
        task.open(&[TopicPartition::new("t", 0)]).await.unwrap();
        task.put(records(offset, j!([value]))).await.unwrap();
        let file = contents(&folder.path().join("t")).pop().unwrap();
        let row = apache_avro::Reader::new(&file[..])
            .unwrap()
            .next()
            .unwrap()
            .unwrap();
        assert_eq!(serde_json::Value::try_from(row).unwrap(), stored);
        let warnings = context.warnings().messages().concat();
        assert!(
            warnings.starts_with(warning) && warnings.is_empty() == warning.is_empty(),
            "{warnings}"
        );
    }
}

/// Writes each value into a Parquet file with a task of its own, and returns the files' rows.
#[cfg(feature = "parquet")]
async fn parquet_rows(values: Vec<SchemaAndValue>) -> Vec<String> {
    let folder = tempfile::tempdir().unwrap();
    for (value, offset) in values.into_iter().zip(0..) {
        let (mut task, _) = open(folder.path(), "flush.size=1 & format=parquet").await;
        let record = SinkRecord::new("t", 0, offset, value);
        task.put(vec![record]).await.unwrap();
    }

    let row = |file: Vec<u8>| {
        let file = parquet::file::reader::SerializedFileReader::new(bytes::Bytes::from(file));
        let mut rows = parquet::record::reader::RowIter::from_file_into(Box::new(file.unwrap()));
        rows.next().unwrap().unwrap().to_string()
    };
    contents(&folder.path().join("t"))
        .into_iter()
        .map(row)
        .collect()
}

#[cfg(feature = "parquet")]
#[tokio::test]
async fn a_column_of_parquet_files_keeps_its_type_and_other_values_go_beside_it() {
    let values = j!([
        { "n": 1, "o": [{ "x": 1 }] },
        { "n": 1.5, "o": [{ "x": 2.0 }, { "x": 2.5 }] },
        { "n": 3.0 },
        { "n": "four" },
    ]);
    let values = records(0, values)
        .into_iter()
        .map(|record| record.value.clone());
    assert_eq!(
        parquet_rows(values.collect()).await,
        [
            "{n: 1, o: [{x: 1}]}",
            "{n: null, o: [{x: 2, x__double: null}, {x: null, x__double: 2.5}], n__double: 1.5}",
            "{n: 3, o: null, n__double: null}",
            "{n: null, o: null, n__double: null, n__text: \"four\"}",
        ]
    );
}

#[cfg(feature = "parquet")]
#[tokio::test]
async fn a_renamed_column_stays_one_column_of_the_files() {
    use klamm_columns::ids::{Series, describe};
    use klamm_connect_api::data::{Schema, Struct};

    let row = |fields: &[(&str, u32)]| {
        let mut schema = Series::default().add_to(Schema::structure());
        for (name, id) in fields {
            schema = describe(
                schema.field(*name, Schema::int64()),
                name,
                Some(*id),
                "bigint",
            );
        }
        let values = fields.iter().map(|(_, id)| i64::from(*id).into());
        SchemaAndValue::from(Struct::from_values(&schema, values.collect()))
    };
    let values = vec![
        row(&[("a", 1)]),
        row(&[("b", 1)]),
        row(&[("b", 1), ("a", 2)]),
    ];
    assert_eq!(
        parquet_rows(values).await,
        ["{a: 1}", "{a: 1}", "{a: 1, a__2: 2}"]
    );
}
