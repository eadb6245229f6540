//! Tests of writers and the upkeep on a folder, and of the parsers with random text and damaged files.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_random::Random;

use crate::catalog::{self, TableName};
use crate::data::read;
use crate::format::metadata::{NewTable, Properties, Reference, Update};
use crate::format::row::{Cell, Fields};
use crate::format::schema::{Field, Primitive, Schema};
use crate::format::{manifest, manifest_list};
use crate::records::declared;
use crate::table::Target;
use crate::table::stamp::Origin;
use crate::table::view::View;
use crate::table::writer::{Batch, Columns, Progress, Row, Span, Writer};
use crate::upkeep::Upkeep;
use crate::waiter::{Job, Waiter};

pub(crate) fn create(folder: &std::path::Path, waiter: Waiter) -> Target {
    let remote = klamm_remote::settings([]).unwrap();
    let properties = Properties::from([("warehouse".to_owned(), folder.display().to_string())]);
    let catalog = catalog::open(&properties, &remote, &waiter).unwrap();
    let name = TableName {
        namespace: vec!["n".to_owned()],
        name: "t".to_owned(),
    };
    let fields = vec![
        Field::required(1, "id", Primitive::Long),
        Field::required(2, "n", Primitive::Long),
    ];
    let schema = Schema {
        schema_id: 0,
        identifier_field_ids: vec![1],
        fields,
    };
    let table = NewTable {
        schema,
        partition_spec: Default::default(),
        location: None,
        properties: Properties::new(),
    };
    catalog.create(&name, &table).unwrap();
    Target {
        topic: "t".to_owned(),
        name,
        catalog: Arc::from(catalog),
        remote,
        waiter,
        scratch: folder.to_owned(),
    }
}

/// A record of a partition with its timestamp. A value of `None` deletes the key.
struct Stamped {
    id: i64,
    value: Option<i64>,
    timestamp_ms: i64,
}

/// Commits the changes as the offset `round`. `None` deletes a key.
fn commit(writer: &mut Writer, round: i64, changes: &[(i64, Option<i64>)]) -> Progress {
    let records = changes.iter().map(|(id, value)| Stamped {
        id: *id,
        value: *value,
        timestamp_ms: 0,
    });
    commit_of(writer, 0, round, &Vec::from_iter(records))
}

fn commit_of(writer: &mut Writer, partition: i32, round: i64, records: &[Stamped]) -> Progress {
    let columns = Columns::of(writer.load().unwrap().unwrap(), &Arc::default()).unwrap();
    let mut batch = Batch::default();
    for Stamped {
        id,
        value,
        timestamp_ms,
    } in records
    {
        let start = batch.bytes.len() as u32;
        Cell::Long(*id).write_field(1, &mut batch.bytes);
        Cell::Long(value.unwrap_or(0)).write_field(2, &mut batch.bytes);
        Origin::of("t")
            .stamp(partition, Some(*timestamp_ms))
            .write(&mut batch.bytes);
        batch.rows.push(Row {
            place: start..batch.bytes.len() as u32,
            is_delete: value.is_none(),
        });
    }
    let from = (round > 0)
        .then_some((partition, round))
        .into_iter()
        .collect();
    let span = Span {
        from,
        to: [(partition, round + 1)].into(),
        ..Span::default()
    };
    writer
        .write(batch, &columns, span, true, &|_| Ok(()))
        .unwrap()
}

pub(crate) fn rows(target: &Target) -> Vec<(i64, i64)> {
    let (mut table, mut view, mut rows) = (
        target.open_unchecked().unwrap().unwrap(),
        View::default(),
        Vec::new(),
    );
    view.refresh(&mut table).unwrap();
    for live in view.data.values() {
        read::scan(&table.files, &live.file, None, &mut |position, _, row| {
            if let (Cell::Long(id), Cell::Long(n)) = (Fields(row).get(1), Fields(row).get(2)) {
                rows.extend((!live.deleted.contains(position)).then_some((id, n)));
            }
            Ok(())
        })
        .unwrap();
    }
    rows.sort_unstable();
    rows
}

#[tokio::test]
async fn two_writers_and_the_upkeep_leave_each_key_its_latest_row() {
    let (folder, (waiter, _owner)) = (tempfile::tempdir().unwrap(), Waiter::new());
    let work = move || {
        let target = create(folder.path(), waiter);
        let mut writers = [(); 2].map(|()| Writer::new(target.clone(), true));
        let mut upkeep = Upkeep::new(target.clone(), Some(Duration::from_secs(3600)));
        let (mut random, mut latest) = (Random::new(1), BTreeMap::new());
        for round in 0..10 {
            let mut change = |_| {
                (
                    (random.next_u64() % 40) as i64,
                    (!random.next_u64().is_multiple_of(5)).then_some(round),
                )
            };
            let changes = Vec::from_iter((0..20).map(&mut change));
            latest.extend(changes.iter().copied());
            // The merge runs beside the commit, so deletes may come late for it.
            std::thread::scope(|scope| {
                scope.spawn(|| upkeep.run().unwrap());
                assert!(matches!(
                    commit(&mut writers[round as usize % 2], round, &changes),
                    Progress::Committed(_)
                ));
            });
            assert_eq!(
                rows(&target),
                Vec::from_iter(latest.iter().filter_map(|(id, n)| Some((*id, (*n)?))))
            );
        }
        let before = rows(&target);
        assert!(matches!(
            commit(&mut writers[0], 9, &[(99, Some(0))]),
            Progress::Outdated
        ));
        assert_eq!(
            rows(&target),
            before,
            "a writer that is behind changes nothing"
        );
    };
    Job::start(work).outcome().await.unwrap();
}

#[tokio::test]
async fn a_key_in_several_partitions_gets_its_latest_change_in_any_order_of_reading() {
    let (folder, (waiter, _owner)) = (tempfile::tempdir().unwrap(), Waiter::new());
    let work = move || {
        let target = create(folder.path(), waiter);
        let (mut random, mut latest) = (Random::new(1), BTreeMap::new());
        let mut partitions: [Vec<Stamped>; 3] = Default::default();
        for timestamp_ms in 1..=180 {
            let (id, value) = (
                random.below(30) as i64,
                random.percent(60).then_some(timestamp_ms),
            );
            partitions[random.index(3)].push(Stamped {
                id,
                value,
                timestamp_ms,
            });
            latest.insert(id, value);
        }
        // Each partition is read to its end before the next, with new writers and merges in between.
        for (partition, records) in (0..).zip(&partitions) {
            let mut writers = [(); 2].map(|()| Writer::new(target.clone(), true));
            for (round, batch) in (0..).zip(records.chunks(12)) {
                let progress = commit_of(&mut writers[round as usize % 2], partition, round, batch);
                assert!(matches!(progress, Progress::Committed(_)));
            }
            Upkeep::new(target.clone(), Some(Duration::ZERO))
                .run()
                .unwrap();
        }
        assert_eq!(
            rows(&target),
            Vec::from_iter(latest.iter().filter_map(|(id, n)| Some((*id, (*n)?))))
        );
    };
    Job::start(work).outcome().await.unwrap();
}

#[tokio::test]
async fn within_a_partition_the_later_offset_wins_whatever_its_timestamp_is() {
    let (folder, (waiter, _owner)) = (tempfile::tempdir().unwrap(), Waiter::new());
    let work = move || {
        let target = create(folder.path(), waiter);
        let mut writer = Writer::new(target.clone(), true);
        for (partition, round, timestamp_ms, expected) in [
            (0, 0, 50, 50),
            (0, 1, 10, 10),
            (1, 0, 30, 10),
            (1, 1, 60, 60),
        ] {
            commit_of(
                &mut writer,
                partition,
                round,
                &[Stamped {
                    id: 1,
                    value: Some(timestamp_ms),
                    timestamp_ms,
                }],
            );
            assert_eq!(rows(&target), [(1, expected)]);
        }
    };
    Job::start(work).outcome().await.unwrap();
}

#[tokio::test]
async fn a_row_that_a_rollback_brings_back_is_replaced_again() {
    let (folder, (waiter, _owner)) = (tempfile::tempdir().unwrap(), Waiter::new());
    let work = move || {
        let target = create(folder.path(), waiter);
        let mut writer = Writer::new(target.clone(), true);
        commit(&mut writer, 0, &[(1, Some(0)), (2, Some(0))]);
        let mut table = target.open_unchecked().unwrap().unwrap();
        let (reference, updates) = (
            table.metadata.refs["main"].clone(),
            table.metadata.properties.clone(),
        );
        commit(&mut writer, 1, &[(1, Some(1))]);
        // This writer never indexes the row that is deleted at its start.
        let mut writer = Writer::new(target.clone(), true);
        writer.load().unwrap();
        let back = Update::SetSnapshotRef {
            ref_name: "main".to_owned(),
            reference,
        };
        assert!(
            table
                .update(Vec::new(), &[back, Update::SetProperties { updates }])
                .unwrap()
        );
        commit(&mut writer, 1, &[(1, Some(2))]);
        assert_eq!(rows(&target), [(1, 2), (2, 0)]);
    };
    Job::start(work).outcome().await.unwrap();
}

#[tokio::test]
async fn nothing_expires_in_a_table_that_gives_no_age() {
    let (folder, (waiter, _owner)) = (tempfile::tempdir().unwrap(), Waiter::new());
    let work = move || {
        let target = create(folder.path(), waiter);
        let mut writer = Writer::new(target.clone(), true);
        (0..4).for_each(|round| drop(commit(&mut writer, round, &[(round, Some(0))])));
        let mut table = target.open_unchecked().unwrap().unwrap();
        crate::upkeep::expire::Reach::default()
            .expire(&mut table, crate::now_ms() + 365 * 86_400_000)
            .unwrap();
        assert_eq!(table.metadata.snapshots.len(), 4);
    };
    Job::start(work).outcome().await.unwrap();
}

#[tokio::test]
async fn expiry_removes_only_the_files_that_no_snapshot_and_no_tag_needs() {
    let (folder, (waiter, _owner)) = (tempfile::tempdir().unwrap(), Waiter::new());
    let work = move || {
        let target = create(folder.path(), waiter);
        let (mut writer, mut files) = (Writer::new(target.clone(), true), Vec::new());
        let open = || target.open_unchecked().unwrap().unwrap();
        for round in 0..3 {
            commit(&mut writer, round, &[(1, Some(round))]);
            let (mut table, mut view) = (open(), View::default());
            view.refresh(&mut table).unwrap();
            let newest = view
                .data
                .values()
                .find(|it| it.deleted.count() == 0)
                .unwrap();
            files.push(newest.file.path.clone());
            if round == 0 {
                let reference = Reference {
                    kind: "tag".to_owned(),
                    ..table.metadata.refs["main"].clone()
                };
                let updates = [(
                    "history.expire.max-snapshot-age-ms".to_owned(),
                    "0".to_owned(),
                )]
                .into();
                let tag = Update::SetSnapshotRef {
                    ref_name: "first".to_owned(),
                    reference,
                };
                assert!(
                    table
                        .update(Vec::new(), &[tag, Update::SetProperties { updates }])
                        .unwrap()
                );
            }
        }
        Upkeep::new(target.clone(), Some(Duration::from_secs(3600)))
            .run()
            .unwrap();
        let table = open();
        assert_eq!(table.metadata.snapshots.len(), 2);
        assert_eq!(
            Vec::from_iter(files.iter().map(|it| table.files.read(it).is_ok())),
            [true, false, true]
        );
        // The writer's snapshot has expired, and with it the one that has the offsets.
        assert!(matches!(
            commit(&mut writer, 3, &[(1, Some(3))]),
            Progress::Committed(_)
        ));
        assert_eq!(rows(&target), [(1, 3)]);
    };
    Job::start(work).outcome().await.unwrap();
}

#[tokio::test]
async fn the_readers_bear_damaged_avro_and_parquet() {
    read_damaged_files(100).await;
}

#[tokio::test]
#[ignore = "stress: many inputs"]
async fn stress_the_readers_bear_damaged_avro_and_parquet() {
    read_damaged_files(500).await;
}

async fn read_damaged_files(count_per_kind: usize) {
    let (folder, (waiter, _owner)) = (tempfile::tempdir().unwrap(), Waiter::new());
    let work = move || {
        let target = create(folder.path(), waiter);
        let mut table = target.open_unchecked().unwrap().unwrap();
        // Compression would hide most damage from the decoders of pages.
        let updates = [(
            "write.parquet.compression-codec".to_owned(),
            "uncompressed".to_owned(),
        )]
        .into();
        assert!(
            table
                .update(Vec::new(), &[Update::SetProperties { updates }])
                .unwrap()
        );
        commit(
            &mut Writer::new(target, true),
            0,
            &Vec::from_iter((0..20).map(|id| (id, Some(id % 3)))),
        );
        table.refresh().unwrap();
        let first = table.manifests().unwrap()[0].clone();
        let mut data = table.live_entries(&first).unwrap().remove(0).file;
        let paths = [
            &table.metadata.current().unwrap().manifest_list,
            &first.path,
            &data.path,
        ];
        let whole = paths.map(|it| table.files.read(it).unwrap());
        data.path = folder.path().join("damaged").display().to_string();
        let (mut random, mut refused) = (Random::new(1), [0; 3]);
        for round in 0..3 * count_per_kind {
            let (kind, mut bytes) = (round % 3, whole[round % 3].to_vec());
            for _ in 0..random.within(1..4) {
                // Most of an Avro file is its schema, and the records are at its end.
                let reach = if kind < 2 && random.percent(70) {
                    250
                } else {
                    bytes.len()
                };
                let at = bytes.len() - 1 - random.index(reach);
                bytes[at] = if random.percent(50) {
                    bytes[at] ^ 1 << random.below(8)
                } else {
                    random.bytes(1)[0]
                };
            }
            let outcome = match kind {
                0 => manifest_list::decode(&bytes).map(drop),
                1 => manifest::decode(&bytes, &first).map(drop),
                _ => {
                    std::fs::write(&data.path, bytes).unwrap();
                    read::scan(&table.files, &data, None, &mut |_, _, _| Ok(()))
                }
            };
            refused[kind] += usize::from(outcome.is_err());
        }
        assert!(
            refused
                .iter()
                .all(|count| (count_per_kind / 10..count_per_kind).contains(count)),
            "{refused:?}"
        );
        for length in (1..whole[1].len()).rev().take(300) {
            assert!(
                manifest::decode(&whole[1][..length], &first).is_err(),
                "{length} of {}",
                whole[1].len()
            );
        }
    };
    Job::start(work).outcome().await.unwrap();
}

#[test]
fn the_parsers_bear_any_text_and_json_agrees_with_serde() {
    let pieces = [
        "{",
        "}",
        "[",
        "]",
        ",",
        ":",
        "\"",
        "\"a\"",
        "\\",
        "\\u00e4",
        "\"\\ud800\"",
        "ä",
        "0",
        "-1",
        ".",
        "5e1",
        "null",
        "true",
        " ",
        "a ",
        "list<",
        "struct<",
        ">",
        "long",
        "bucket(",
        ")",
        "`",
    ];
    let (mut random, mut tape, mut valid) =
        (Random::new(1), klamm_formats::json::Tape::default(), 0);
    for _ in 0..20_000 {
        let count = random.next_u64() % 7;
        let text: String = (0..count)
            .map(|_| pieces[random.next_u64() as usize % pieces.len()])
            .collect();
        let _ = (declared::columns(&text), declared::partitioning(&text));
        // Serde refuses a number that is too large for a double, and the tape keeps its digits.
        let is_json = serde_json::from_str::<serde_json::Value>(&text)
            .map_err(|it| it.to_string().contains("range"));
        if !matches!(is_json, Err(true)) {
            assert_eq!(
                tape.parse(text.as_bytes(), 64).is_ok(),
                is_json.is_ok(),
                "{text}"
            );
            valid += usize::from(is_json.is_ok());
        }
    }
    assert!(valid > 100);
    assert!(tape.parse("[".repeat(100_000).as_bytes(), 64).is_err());
}
