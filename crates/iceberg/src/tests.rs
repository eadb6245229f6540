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
use crate::table::view::View;
use crate::table::writer::{Batch, Columns, Progress, Row, Span, Writer};
use crate::upkeep::Upkeep;
use crate::waiter::{Job, Waiter};

fn create(folder: &std::path::Path, waiter: Waiter) -> Target {
    let remote = klamm_remote::settings([]).unwrap();
    let properties = Properties::from([("warehouse".to_owned(), folder.display().to_string())]);
    let catalog = catalog::open(&properties, &remote, &waiter).unwrap();
    let name = TableName { namespace: vec!["n".to_owned()], name: "t".to_owned() };
    let fields = vec![Field::required(1, "id", Primitive::Long), Field::required(2, "n", Primitive::Long)];
    let schema = Schema { schema_id: 0, identifier_field_ids: vec![1], fields };
    let table = NewTable { schema, partition_spec: Default::default(), properties: Properties::new() };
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

/// Commits the changes as the offset `round`. `None` deletes a key.
fn commit(writer: &mut Writer, round: i64, changes: &[(i64, Option<i64>)]) -> Progress {
    let (columns, mut batch) = (Columns::of(writer.load().unwrap().unwrap()), Batch::default());
    for (id, n) in changes {
        let start = batch.bytes.len() as u32;
        Cell::Long(*id).write_field(1, &mut batch.bytes);
        Cell::Long(n.unwrap_or(0)).write_field(2, &mut batch.bytes);
        batch.rows.push(Row { place: start..batch.bytes.len() as u32, is_delete: n.is_none() });
    }
    let from = (round > 0).then_some((0, round)).into_iter().collect();
    let span = Span { topic_id: None, from, to: [(0, round + 1)].into() };
    writer.write(batch, &columns, span, true, &|_| Ok(())).unwrap()
}

fn rows(target: &Target) -> Vec<(i64, i64)> {
    let (mut table, mut view, mut rows) =
        (target.open_unchecked().unwrap().unwrap(), View::default(), Vec::new());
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
        let mut upkeep = Upkeep::new(target.clone(), Duration::from_secs(3600));
        let (mut random, mut latest) = (Random::new(1), BTreeMap::new());
        for round in 0..10 {
            let mut change = |_| {
                ((random.next_u64() % 40) as i64, (!random.next_u64().is_multiple_of(5)).then_some(round))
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
            assert_eq!(rows(&target), Vec::from_iter(latest.iter().filter_map(|(id, n)| Some((*id, (*n)?)))));
        }
        let before = rows(&target);
        assert!(matches!(commit(&mut writers[0], 9, &[(99, Some(0))]), Progress::Outdated));
        assert_eq!(rows(&target), before, "a writer that is behind changes nothing");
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
            let newest = view.data.values().find(|it| it.deleted.count() == 0).unwrap();
            files.push(newest.file.path.clone());
            if round == 0 {
                let reference = Reference { kind: "tag".to_owned(), ..table.metadata.refs["main"].clone() };
                let updates = [("history.expire.max-snapshot-age-ms".to_owned(), "0".to_owned())].into();
                let tag = Update::SetSnapshotRef { ref_name: "first".to_owned(), reference };
                assert!(table.update(Vec::new(), &[tag, Update::SetProperties { updates }]).unwrap());
            }
        }
        Upkeep::new(target.clone(), Duration::from_secs(3600)).run().unwrap();
        let table = open();
        assert_eq!(table.metadata.snapshots.len(), 2);
        assert_eq!(Vec::from_iter(files.iter().map(|it| table.files.read(it).is_ok())), [true, false, true]);
        // The writer's snapshot has expired, and with it the one that has the offsets.
        assert!(matches!(commit(&mut writer, 3, &[(1, Some(3))]), Progress::Committed(_)));
        assert_eq!(rows(&target), [(1, 3)]);
    };
    Job::start(work).outcome().await.unwrap();
}

#[tokio::test]
async fn the_readers_bear_damaged_avro_and_parquet() {
    let (folder, (waiter, _owner)) = (tempfile::tempdir().unwrap(), Waiter::new());
    let work = move || {
        let target = create(folder.path(), waiter);
        let mut table = target.open_unchecked().unwrap().unwrap();
        // Compression would hide most damage from the decoders of pages.
        let updates = [("write.parquet.compression-codec".to_owned(), "uncompressed".to_owned())].into();
        assert!(table.update(Vec::new(), &[Update::SetProperties { updates }]).unwrap());
        commit(&mut Writer::new(target, true), 0, &Vec::from_iter((0..20).map(|id| (id, Some(id % 3)))));
        table.refresh().unwrap();
        let first = table.manifests().unwrap()[0].clone();
        let mut data = table.live_entries(&first).unwrap().remove(0).file;
        let paths = [&table.metadata.current().unwrap().manifest_list, &first.path, &data.path];
        let whole = paths.map(|it| table.files.read(it).unwrap());
        data.path = folder.path().join("damaged").display().to_string();
        let (mut random, mut refused) = (Random::new(1), [0; 3]);
        for round in 0..1500 {
            let (kind, mut bytes) = (round % 3, whole[round % 3].to_vec());
            for _ in 0..random.within(1..4) {
                // Most of an Avro file is its schema, and the records are at its end.
                let reach = if kind < 2 && random.percent(70) { 250 } else { bytes.len() };
                let at = bytes.len() - 1 - random.index(reach);
                bytes[at] =
                    if random.percent(50) { bytes[at] ^ 1 << random.below(8) } else { random.bytes(1)[0] };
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
        assert!(refused.iter().all(|count| (50..500).contains(count)), "{refused:?}");
        for length in (1..whole[1].len()).rev().take(300) {
            assert!(manifest::decode(&whole[1][..length], &first).is_err(), "{length} of {}", whole[1].len());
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
    let (mut random, mut tape, mut valid) = (Random::new(1), klamm_formats::json::Tape::default(), 0);
    for _ in 0..20_000 {
        let count = random.next_u64() % 7;
        let text: String = (0..count).map(|_| pieces[random.next_u64() as usize % pieces.len()]).collect();
        let _ = (declared::columns(&text), declared::partitioning(&text));
        // Serde refuses a number that is too large for a double, and the tape keeps its digits.
        let is_json =
            serde_json::from_str::<serde_json::Value>(&text).map_err(|it| it.to_string().contains("range"));
        if !matches!(is_json, Err(true)) {
            assert_eq!(tape.parse(text.as_bytes(), 64).is_ok(), is_json.is_ok(), "{text}");
            valid += usize::from(is_json.is_ok());
        }
    }
    assert!(valid > 100);
    assert!(tape.parse("[".repeat(100_000).as_bytes(), 64).is_err());
}
