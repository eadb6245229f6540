//! Tests of the sink's commits, and of its messages about settings and records that fit no row.

use std::sync::Arc;
use std::time::{Duration, Instant};

use klamm_connect_api::data::{SchemaAndValue, json};
use klamm_connect_api::{SinkRecord, SinkTaskContext, config};

use super::feed::Feed;
use super::rows::{AddOutcome, Rows};
use super::settings::Settings;
use crate::records::shape::Shape;
use crate::table::mark::Offsets;
use crate::waiter::Waiter;

const ADVICE: &str = ". Set rescue.column to keep such values in a separate JSON column";

fn record(key: &str, value: &str) -> SinkRecord {
    let data = |text: &str| SchemaAndValue::schemaless(json::from_slice(text.as_bytes()).unwrap());
    let mut record = SinkRecord::new("t", 0, 0, data(value));
    record.key = data(key);
    record
}

/// Returns the error of a record in the table that an upsert of a first record makes.
fn misfit(more: &[(&str, &str)], key: &str, value: &str) -> String {
    let usual = [
        ("iceberg.catalog.warehouse", "/unused"),
        ("mode", "upsert"),
        ("value.envelope", "none"),
    ];
    let given = usual
        .iter()
        .chain(more)
        .map(|(name, value)| (name.to_string(), value.to_string()));
    let settings = Arc::new(Settings::parse(&given.collect()).unwrap());

    let first = record(r#"{"id": 1}"#, r#"{"n": 1, "a": {"list": [{"b": 1}]}}"#);
    let AddOutcome::Needs(wanted) = Rows::new(Arc::clone(&settings), "t", None)
        .add(&[first])
        .unwrap()
    else {
        panic!("the first record asks for no table");
    };
    let shape = wanted
        .applied_to(&Shape::empty(&settings.declared))
        .unwrap();

    let record = record(key, value);
    let mut tapes = Default::default();
    let change = settings
        .shaping
        .change(&record, None, &mut tapes)
        .unwrap()
        .unwrap();
    let error = change.write(&shape, false, &mut Vec::new()).unwrap_err();
    assert!(error.is_data(), "{error}");
    error.to_string()
}

#[test]
fn a_misfit_names_the_whole_path_of_its_field() {
    assert_eq!(
        misfit(&[], r#"{"id": 2}"#, r#"{"a": {"list": [{"b": "x"}]}}"#),
        format!("field a.list.b: a column of type long cannot hold the value exactly{ADVICE}")
    );
    assert_eq!(
        misfit(&[], r#"{"id": 2}"#, r#"{"a": {"new": 1}}"#),
        "field a.new: the table has no such column"
    );
}

#[test]
fn the_rescue_column_is_advised_only_where_it_is_missing_and_would_take_the_value() {
    let wrong_value = "field n: a column of type long cannot hold the value exactly";
    assert_eq!(
        misfit(&[], r#"{"id": 2}"#, r#"{"n": "x"}"#),
        format!("{wrong_value}{ADVICE}")
    );
    assert_eq!(
        misfit(
            &[("rescue.column", "rest")],
            r#"{"id": 2}"#,
            r#"{"n": "x"}"#
        ),
        wrong_value
    );

    // A key is never rescued.
    assert_eq!(
        misfit(&[], r#"{"id": "x"}"#, r#"{"n": 1}"#),
        "field id: a column of type long cannot hold the value exactly"
    );
}

#[test]
fn a_later_record_that_does_not_fit_adds_no_nested_field() {
    let given = [
        ("iceberg.catalog.warehouse", "/unused"),
        ("mode", "upsert"),
        ("value.envelope", "none"),
    ];
    let given = given.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let settings = Arc::new(Settings::parse(&config::Settings::from(given)).unwrap());
    let records = [
        r#"{"n": 1, "a": {"list": [{"b": 1}]}}"#,
        r#"{"n": "x", "a": {"stray": 1, "list": [{"stray": 1}]}}"#,
        r#"{"n": 3, "a": {"list": [{"welcome": 1}]}}"#,
    ]
    .map(|value| record(r#"{"id": 1}"#, value));

    let AddOutcome::Needs(wanted) = Rows::new(settings, "t", None).add(&records).unwrap() else {
        panic!("the first record asks for no table");
    };
    let found = format!("{:?}", wanted.found);
    assert!(found.contains("welcome"), "{found}");
    assert!(!found.contains("stray"), "{found}");
}

#[test]
fn an_unknown_setting_is_reported() {
    let settings = config::Settings::from([("colour".to_owned(), "blue".to_owned())]);
    assert_eq!(super::plugin().review(&settings).len(), 1);
}

#[tokio::test]
async fn appends_are_committed_before_columns_move() {
    for is_staged in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let warehouse = folder.path().display().to_string();
        let given = config::Settings::from([("iceberg.catalog.warehouse".to_owned(), warehouse)]);
        let settings = Arc::new(Settings::parse(&given).unwrap());
        let (waiter, _owner) = Waiter::new();
        let catalog = settings.open_catalog(&waiter).unwrap();
        let target = settings.target("t", &catalog, &waiter);
        let mut feed = Feed::new(&settings, &SinkTaskContext::detached(), target);
        feed.rows = Some(Rows::new(settings, "t", None));

        let mut first = record("1", r#"{"n": 1}"#);
        first.timestamp_ms = Some(1);
        feed.accept_rows(&[first]).await.unwrap();
        if is_staged {
            feed.span.to.insert(0, 1);
            feed.write();
        }

        let reached = Offsets::from([(0, 1)]);
        feed.commit_before(&reached).await.unwrap();
        assert_eq!(feed.span.from, reached);
        assert_eq!(feed.facts()["rows"], 1);
    }
}

#[tokio::test]
async fn a_delete_from_before_the_table_is_read_again() {
    let change = |partition: i32, timestamp_ms: i64, value: &str| {
        let mut change = record(r#"{"id": 1}"#, value);
        change.original_partition = partition;
        change.timestamp_ms = Some(timestamp_ms);
        [change]
    };
    let row = change(0, 1, r#"{"n": 1}"#);
    let delete = change(1, 2, "null");

    for is_idle in [true, false] {
        let folder = tempfile::tempdir().unwrap();
        let given = [
            ("iceberg.catalog.warehouse", folder.path().to_str().unwrap()),
            ("mode", "upsert"),
            ("value.envelope", "none"),
        ];
        let given = given.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let settings = Arc::new(Settings::parse(&config::Settings::from(given)).unwrap());
        let (waiter, _owner) = Waiter::new();
        let catalog = settings.open_catalog(&waiter).unwrap();
        let [mut creator, mut early] = [0, 1].map(|partition| {
            let target = settings.target("t", &catalog, &waiter);
            let mut feed = Feed::new(&settings, &SinkTaskContext::detached(), target);
            feed.partitions.insert(partition);
            feed
        });

        load(&mut early).await;
        early.accept_rows(&delete).await.unwrap();
        load(&mut early).await;
        assert!(early.rows.is_some(), "it rewinds without a table");

        load(&mut creator).await;
        creator.accept_rows(&row).await.unwrap();
        creator
            .commit_before(&Offsets::from([(0, 1)]))
            .await
            .unwrap();
        assert_eq!(creator.facts()["rows"], 1);

        // The feed finds the table at its next check, or with its first row.
        if is_idle {
            load(&mut early).await;
        } else {
            let mut later = record(r#"{"id": 2}"#, r#"{"n": 2}"#);
            later.original_partition = 1;
            later.offset = 1;
            early.accept_rows(&[later]).await.unwrap();
        }
        assert!(early.rows.is_none(), "it does not rewind");

        load(&mut early).await;
        early.accept_rows(&delete).await.unwrap();
        early.commit_before(&Offsets::from([(1, 1)])).await.unwrap();
        assert_eq!(early.facts()["rows"], 0);
    }
}

/// Makes a feed load its table now, and waits for that.
async fn load(feed: &mut Feed) {
    feed.load_due = Instant::now();
    feed.advance().await.unwrap();
    feed.collect(Duration::MAX).await.unwrap();
}
