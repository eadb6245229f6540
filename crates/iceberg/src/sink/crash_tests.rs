//! The sink of a database copy crashes at a random step, again and again, while its table is rebuilt and some rows are
//! refused. After each crash, readers must find the same table with the rows of one moment outside of any rebuild.
//!
//! `SEEDS=0..300` chooses the seeds.

#![allow(
    clippy::print_stdout,
    reason = "a long run reports how many crashes it covered"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use klamm_columns::copy::Definition;
use klamm_connect_api::data::{Schema, SchemaAndValue, Struct, Value};
use klamm_connect_api::{SinkRecord, SinkTaskContext};
use klamm_random::Random;

use super::feed::Feed;
use super::rebuilding::Rebuild;
use super::settings::Settings;
use crate::crash_tests::{fused, seeds};
use crate::data::read;
use crate::format::row::{Cell, Fields};
use crate::limits::REFUSED_KEYS_MAX;
use crate::table::Target;
use crate::table::view::View;
use crate::upkeep::Upkeep;
use crate::waiter::fuse::Fuse;
use crate::waiter::{Job, Waiter};

const TOPIC: &str = "copy-shop.public.t";
const TOPIC_ID: &str = "id";
/// No Iceberg time has this many microseconds.
const BAD_TIME: i64 = 1 << 40;

/// A topic, and what its table must hold at each offset.
#[derive(Default)]
struct History {
    records: Vec<SinkRecord>,
    /// The content after each record.
    contents: Vec<Content>,
    /// The offsets at which a rebuild lacks rows.
    rebuilds: Vec<Range<usize>>,
    /// The offset at which the user has asked for a rebuild.
    requested_at: usize,
}

#[derive(Debug, Clone, Default, PartialEq)]
struct Content {
    /// The name of the key's column.
    key: &'static str,
    times: BTreeMap<i64, i64>,
    refused: BTreeSet<i64>,
}

impl History {
    /// Returns a first load and three rebuilds. The key changes, and changes back, possibly within a rebuild.
    fn random(random: &mut Random) -> Self {
        let mut history = Self::default();
        let mut incomplete_since = None;
        for (round, key) in ["a", "b", "a", "a"].into_iter().enumerate() {
            let start = history.records.len();
            history.requested_at = start;
            history.begin(key);
            history.change_randomly(random);
            if round > 0 {
                incomplete_since.get_or_insert(start + 1);
            }
            if round == 1 && random.percent(50) {
                continue;
            }

            history.define(/* is_complete */ true);
            let rebuild = incomplete_since.take();
            let rebuild = rebuild.map(|start| start..history.records.len());
            history.rebuilds.extend(rebuild);
            history.change_randomly(random);
        }
        history
    }

    fn begin(&mut self, key: &'static str) {
        let content = Content {
            key,
            ..Content::default()
        };
        self.push(definition(key, /* is_complete */ false), content);
    }

    fn define(&mut self, is_complete: bool) {
        let content = self.contents.last().unwrap().clone();
        self.push(definition(content.key, is_complete), content);
    }

    fn change_randomly(&mut self, random: &mut Random) {
        for _ in 0..random.below(15) {
            let time = match random.below(10) {
                0 | 1 => None,
                2 => Some(BAD_TIME),
                _ => Some(self.records.len() as i64),
            };
            self.change(random.below(8) as i64, time);
        }
    }

    /// A time of `None` deletes the row.
    fn change(&mut self, id: i64, time: Option<i64>) {
        let mut content = self.contents.last().unwrap().clone();
        content.refused.remove(&id);
        match time {
            Some(BAD_TIME) => content.refused.extend([id]),
            Some(time) => content.times.extend([(id, time)]),
            None => content.times.retain(|other, _| *other != id),
        }
        self.push(change(content.key, id, time), content);
    }

    fn push(&mut self, [key, value]: [SchemaAndValue; 2], content: Content) {
        let mut record = SinkRecord::new(TOPIC, 0, self.records.len() as i64, value);
        record.key = key;
        self.records.push(record);
        self.contents.push(content);
    }
}

/// Returns the schemas of the key and the row. The columns' order, and so their ids, depend on the key.
fn schemas(key: &str) -> [Schema; 2] {
    let time = Schema::int64().named("io.debezium.time.MicroTime");
    let nested = Schema::structure().field("n", Schema::int64().optional());
    let row = Schema::structure()
        .field("a", Schema::int64().optional())
        .field("b", Schema::int64().optional())
        .field("time", time.optional())
        .field(format!("list_{key}"), Schema::array(nested).optional());
    [Schema::structure().field(key, Schema::int64()), row]
}

fn definition(key: &str, is_complete: bool) -> [SchemaAndValue; 2] {
    let [key, row] = &schemas(key);
    let record = Definition { key, row }.record(TOPIC, is_complete);
    [record.key.clone(), record.value.clone()]
}

fn change(key: &str, id: i64, time: Option<i64>) -> [SchemaAndValue; 2] {
    let [key, row] = schemas(key);
    let after = time.map_or(Value::Null, |time| {
        let nested = row.fields()[3].schema.value_schema().unwrap();
        let list = vec![Value::from(Struct::from_values(nested, vec![id.into()]))];
        let values = vec![id.into(), id.into(), time.into(), Value::Array(list)];
        Struct::from_values(&row, values).into()
    });
    let op = if time.is_some() { "u" } else { "d" };
    let envelope = Schema::structure()
        .field("after", row.optional())
        .field("op", Schema::string());
    [
        Struct::from_values(&key, vec![id.into()]).into(),
        Struct::from_values(&envelope, vec![after, op.into()]).into(),
    ]
}

fn settings(folder: &Path, requested_at: Option<usize>) -> Arc<Settings> {
    let starts = requested_at.map(|offset| format!("{TOPIC}:{TOPIC_ID}:{offset}"));
    let given = [
        ("iceberg.catalog.warehouse", folder.to_str().unwrap()),
        ("mode", "upsert"),
        ("value.envelope", "debezium"),
        ("database.copy", "shop"),
        ("database.copy.home", "public"),
        ("database.copy.starts", &starts.unwrap_or_default()),
    ];
    let given = given.map(|(name, value)| (name.to_owned(), value.to_owned()));
    Arc::new(Settings::parse(&given.into()).unwrap())
}

fn target(settings: &Settings, waiter: &Waiter) -> Target {
    settings.target(TOPIC, &settings.open_catalog(waiter).unwrap(), waiter)
}

fn feed(settings: &Arc<Settings>, target: Target) -> Feed {
    let context = SinkTaskContext::detached();
    context.set_topic_id(TOPIC, TOPIC_ID.to_owned());
    let mut feed = Feed::new(settings, &context, target);
    feed.partitions.insert(0);
    feed
}

/// Does one round of a task, with up to `count` records. Returns whether the served table has all records.
async fn step(feed: &mut Feed, records: &[SinkRecord], count: usize) -> bool {
    let next = feed.span.to.get(&0).map_or(0, |offset| *offset as usize);
    let end = records.len().min(next + count);
    if feed.rows.is_none() {
        feed.load_due = Instant::now();
    } else if next < end {
        feed.accept(&records[next..end]).await.unwrap();
        if feed.rows.is_some() {
            feed.span.to.insert(0, end as i64);
        }
    } else if feed.span.from != feed.span.to {
        feed.write();
    }

    // Some rounds leave their rows uncommitted.
    if !feed.is_busy() && feed.memory() > 0 && count.is_multiple_of(2) {
        feed.write();
    }
    feed.advance().await.unwrap();
    feed.collect(Duration::MAX).await.unwrap();
    feed.rebuild.is_none() && feed.span.from.get(&0) == Some(&(records.len() as i64))
}

/// Checks the table that readers see, and returns its UUID and its offset. `None` before its first commit.
fn check(target: &Target, history: &History) -> Option<(String, usize)> {
    let mut table = target.open_unchecked().unwrap()?;
    let mark = table.mark().unwrap();
    let offset = *mark.offsets.get(&0)? as usize;
    let is_half_filled = history.rebuilds.iter().any(|range| range.contains(&offset));
    assert!(!is_half_filled, "offset {offset}");

    let wanted = &history.contents[offset - 1];
    let schema = table.metadata.schema().clone();
    let column = |name: &str| schema.fields.iter().find(|field| field.name == name);
    let key = column(wanted.key).unwrap().id;
    let time = column("time").unwrap().id;
    let list = column(&format!("list_{}", wanted.key)).unwrap();
    let nested = list.of.parts()[0].of.parts()[0].id;
    assert_eq!(schema.identifier_field_ids, [key]);
    assert_eq!(schema.fields.len(), 4);

    let mut view = View::default();
    view.refresh(&mut table).unwrap();
    let mut found = Vec::new();
    for live in view.data.values() {
        let mut visit = |position, _: &_, row: &[u8]| {
            let cells = [key, time, list.id].map(|id| Fields(row).get(id));
            let [Cell::Long(id), Cell::Long(time), Cell::List(mut items)] = cells else {
                panic!("a row has the cells {cells:?}");
            };
            assert!(
                matches!(items.next(), Some(Cell::Struct(item)) if item.get(nested) == Cell::Long(id))
            );
            found.extend((!live.deleted.contains(position)).then_some((id, time)));
            Ok(())
        };
        read::scan(&table.files, &live.file, None, &mut visit).unwrap();
    }
    found.sort_unstable();
    assert_eq!(
        found,
        Vec::from_iter(wanted.times.clone()),
        "offset {offset}"
    );

    let report = mark.refusals.report();
    match wanted.refused.first() {
        None => assert_eq!(report, None),
        Some(first) => {
            let report = report.unwrap();
            assert!(
                report.contains(&format!("store {} row", wanted.refused.len())),
                "{report}"
            );
            assert!(report.ends_with(&format!("(key {first})")), "{report}");
        }
    }
    Some((table.metadata.table_uuid, offset))
}

/// Writes a history, and returns the number of crashes.
async fn run(seed: u64) -> u64 {
    let folder = tempfile::tempdir().unwrap();
    let (waiter, _owner) = Waiter::new();
    let mut random = Random::new(seed);
    let history = Arc::new(History::random(&mut random));

    let mut crashes = 0;
    let mut seen: Option<(String, usize)> = None;
    for requested_at in [None, Some(history.requested_at)] {
        let settings = settings(folder.path(), requested_at);
        let served = target(&settings, &waiter);
        let end = requested_at.map_or(history.requested_at, |_| history.records.len());

        let mut is_done = false;
        while !is_done {
            assert!(crashes < 500, "the table makes no progress");
            let fuse = Fuse::after(random.below(40 + 5 * crashes));
            let mut feed = feed(&settings, fused(&served, &fuse));
            for round in 0.. {
                assert!(round < 1000, "{}", feed.facts());
                let count = random.within(1..8) as usize;
                is_done = step(&mut feed, &history.records[..end], count).await;

                let written = random.percent(20).then(|| feed.written().clone());
                let (served, history) = (served.clone(), Arc::clone(&history));
                let checking = move || {
                    // This merges files, and removes those of failed commits. The fuse may stop it.
                    let _ = written.map(|table| Upkeep::new(table, Some(Duration::ZERO)).run());
                    check(&served, &history)
                };
                let now = Job::start(checking).outcome().await.unwrap();
                if let Some((uuid, offset)) = seen {
                    assert!(
                        now.as_ref()
                            .is_some_and(|now| now.0 == uuid && now.1 >= offset)
                    );
                }
                seen = now;
                if is_done || fuse.is_blown() {
                    break;
                }
            }
            crashes += u64::from(fuse.is_blown());
        }

        assert_eq!(seen.as_ref().unwrap().1, end);
        let shadow = Rebuild::new(&served).shadow;
        assert!(shadow.open_unchecked().unwrap().is_none());
    }
    crashes
}

#[tokio::test]
async fn readers_never_see_a_rebuild_in_progress_after_any_crash() {
    let mut crashes = 0;
    for seed in seeds() {
        println!("seed {seed}");
        crashes += run(seed).await;
    }
    println!(
        "iceberg copy: seeds {:?} passed with {crashes} crashes",
        seeds()
    );
    assert!(crashes > 0);
}

#[tokio::test]
async fn a_table_with_too_many_refused_rows_waits_for_a_rebuild() {
    let folder = tempfile::tempdir().unwrap();
    let (waiter, _owner) = Waiter::new();
    let mut history = History::default();
    history.begin("a");
    for time in [Some(BAD_TIME), None] {
        for id in 0..=REFUSED_KEYS_MAX as i64 {
            history.change(id, time);
        }
    }
    let requested_at = history.records.len();
    history.begin("a");
    history.define(/* is_complete */ true);

    for (start, end) in [(None, requested_at), (Some(requested_at), requested_at + 2)] {
        let settings = settings(folder.path(), start);
        let mut feed = feed(&settings, target(&settings, &waiter));
        let mut rounds = 0..20;
        while !step(&mut feed, &history.records[..end], 5000).await {
            assert!(rounds.next().is_some(), "{}", feed.facts());
        }
        let error = feed.facts()["error"].to_string();
        assert_eq!(error.contains("--rebuild"), start.is_none(), "{error}");
    }
}
