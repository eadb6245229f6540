//! A writer and the upkeep crash at a random step, again and again. After each crash the table must hold exactly the
//! records before its stored offset, and a new writer continues from there.
//!
//! A step is a request to the store, or either side of a commit to the catalog. `SEEDS=0..300` chooses the seeds.

#![allow(
    clippy::print_stdout,
    reason = "a long run reports how many crashes it covered"
)]

use std::collections::BTreeMap;
use std::env;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use klamm_connect_api::Error;
use klamm_random::Random;

use crate::catalog::{Catalog, DropOutcome, LoadedTable, TableName};
use crate::format::metadata::{Metadata, NewTable, Requirement, Update};
use crate::format::row::Cell;
use crate::table::Target;
use crate::table::stamp::Origin;
use crate::table::writer::{Batch, Columns, Progress, Row, Span, Writer};
use crate::tests::{create, rows};
use crate::upkeep::Upkeep;
use crate::waiter::fuse::Fuse;
use crate::waiter::{Job, Waiter};

/// A catalog whose changes are steps. One may fail before it happens, or after.
struct FusedCatalog {
    inner: Arc<dyn Catalog>,
    fuse: Fuse,
}

/// A record of the topic, whose offset is its position in a list. A value of `None` deletes the key.
struct Change {
    id: i64,
    value: Option<i64>,
}

impl Catalog for FusedCatalog {
    fn load(&self, name: &TableName) -> Result<Option<LoadedTable>, Error> {
        self.fuse.step()?;
        self.inner.load(name)
    }

    fn commit(
        &self,
        name: &TableName,
        requirements: &[Requirement],
        updates: &[Update],
    ) -> Result<Option<Metadata>, Error> {
        self.fuse.step()?;
        let committed = self.inner.commit(name, requirements, updates)?;
        self.fuse.step().map(|()| committed)
    }

    fn create(&self, name: &TableName, table: &NewTable) -> Result<(), Error> {
        self.fuse.step()?;
        self.inner.create(name, table)?;
        self.fuse.step()
    }

    fn remove(&self, name: &TableName, purges: bool) -> Result<DropOutcome, Error> {
        self.fuse.step()?;
        let outcome = self.inner.remove(name, purges)?;
        self.fuse.step().map(|()| outcome)
    }

    fn replace(
        &self,
        name: &TableName,
        successor: &TableName,
        kept: &TableName,
    ) -> Result<(), Error> {
        self.inner.replace(name, successor, kept)
    }
}

#[tokio::test]
async fn a_table_has_the_records_before_its_offset_after_any_crash() {
    let mut crashes = 0;
    for seed in seeds() {
        let (waiter, _owner) = Waiter::new();
        crashes += Job::start(move || run(seed, waiter))
            .outcome()
            .await
            .unwrap();
    }
    println!("iceberg: seeds {:?} passed with {crashes} crashes", seeds());
    assert!(crashes > 0);
}

pub(crate) fn seeds() -> Range<u64> {
    let chosen = env::var("SEEDS").unwrap_or("0..4".to_owned());
    let (first, end) = chosen.split_once("..").expect("SEEDS is FIRST..END");
    first.parse().unwrap()..end.parse().unwrap()
}

/// Returns the table as a process sees it that crashes when the fuse blows.
pub(crate) fn fused(table: &Target, fuse: &Fuse) -> Target {
    let mut doomed = table.clone();
    doomed.waiter.fuse = fuse.clone();
    doomed.catalog = Arc::new(FusedCatalog {
        inner: Arc::clone(&table.catalog),
        fuse: fuse.clone(),
    });
    doomed
}

/// Writes a topic into a table, and returns the number of crashes.
fn run(seed: u64, waiter: Waiter) -> u64 {
    let directory = tempfile::tempdir().unwrap();
    let table = create(directory.path(), waiter);
    let mut random = Random::new(seed);
    let is_upsert = seed.is_multiple_of(2);
    let change = |offset| Change {
        id: random.below(15) as i64,
        value: (!is_upsert || random.percent(75)).then_some(offset),
    };
    let topic: Vec<_> = (0..60).map(change).collect();

    let mut crashes = 0;
    while stored_offset(&table) < topic.len() {
        // A new writer first reads the table's files, so later ones need more steps to get anywhere.
        let fuse = Fuse::after(random.below(40 + 5 * crashes));
        let doomed = fused(&table, &fuse);

        let mut acknowledged = stored_offset(&table);
        if let Err(error) = write(&doomed, &topic, is_upsert, &mut acknowledged, &mut random) {
            assert!(fuse.is_blown(), "seed {seed}: {error}");
            crashes += 1;
        }

        let offset = stored_offset(&table);
        assert!(offset >= acknowledged, "seed {seed}: a commit is lost");
        assert_eq!(
            rows(&table),
            expected_rows(&topic[..offset], is_upsert),
            "seed {seed}, offset {offset}"
        );
    }
    crashes
}

/// Writes the rest of the topic from `acknowledged` on, which it advances with each commit.
fn write(
    table: &Target,
    topic: &[Change],
    is_upsert: bool,
    acknowledged: &mut usize,
    random: &mut Random,
) -> Result<(), Error> {
    let mut writer = Writer::new(table.clone(), is_upsert);
    let columns = Columns::of(writer.load()?.unwrap(), &Arc::default())?;

    while *acknowledged < topic.len() {
        let start = *acknowledged;
        let end = topic.len().min(start + random.within(1..10) as usize);
        let span = Span {
            from: (start > 0)
                .then_some((0, start as i64))
                .into_iter()
                .collect(),
            to: [(0, end as i64)].into(),
            ..Span::default()
        };
        let progress = writer.write(
            batch(&topic[start..end]),
            &columns,
            span,
            /* is_due */ true,
            &|_| Ok(()),
        )?;
        assert!(matches!(progress, Progress::Committed(_)));
        *acknowledged = end;

        // This merges files, expires all old snapshots, and removes their files.
        if random.percent(30) {
            Upkeep::new(table.clone(), Some(Duration::ZERO)).run()?;
        }
    }
    Ok(())
}

fn batch(changes: &[Change]) -> Batch {
    let mut batch = Batch::default();
    for change in changes {
        let start = batch.bytes.len() as u32;
        Cell::Long(change.id).write_field(1, &mut batch.bytes);
        Cell::Long(change.value.unwrap_or(0)).write_field(2, &mut batch.bytes);
        Origin::of("t").stamp(0, Some(0)).write(&mut batch.bytes);
        batch.rows.push(Row {
            place: start..batch.bytes.len() as u32,
            is_delete: change.value.is_none(),
        });
    }
    batch
}

fn stored_offset(table: &Target) -> usize {
    let mark = table.open_unchecked().unwrap().unwrap().mark().unwrap();
    mark.offsets.get(&0).map_or(0, |offset| *offset as usize)
}

fn expected_rows(changes: &[Change], is_upsert: bool) -> Vec<(i64, i64)> {
    let mut kept: Vec<_> = changes
        .iter()
        .map(|change| (change.id, change.value))
        .collect();
    if is_upsert {
        kept = BTreeMap::from_iter(kept).into_iter().collect();
    }
    let mut rows: Vec<_> = kept
        .into_iter()
        .filter_map(|(id, value)| Some((id, value?)))
        .collect();
    rows.sort_unstable();
    rows
}
