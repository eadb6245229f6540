//! Kills the start after each step that leaves a trace, in the server or in the offsets. The next start must still
//! come to the same conclusions as one that was not killed.

use std::collections::{BTreeMap, BTreeSet};

use klamm_connect_api::OffsetReader;
use klamm_connect_api::config::Config;

use super::*;
use crate::engine::Style;
use crate::postgres::hidden_columns::Layout;
use crate::postgres::identity::SelectedTable;
use crate::postgres::publication::membership::Membership;
use crate::postgres::rewrites::Storage;

/// A server and a worker's offsets.
#[derive(Clone, Default)]
struct World {
    /// The end of the log. Each step advances it, so it also provides new ids.
    end_lsn: i64,
    /// The slot's position, and whether it is invalid.
    slot: Option<(i64, bool)>,
    publication: Option<i64>,
    /// The id of each table, and whether it is published.
    tables: BTreeMap<&'static str, (u32, bool)>,
    offsets: Vec<(Map, Map)>,
    written_topics: Vec<String>,
    /// The task is killed when it has taken this many more steps.
    steps_left: Option<usize>,
}

/// The result of one start of the task.
#[derive(Debug, PartialEq)]
struct Outcome {
    takes_snapshot: bool,
    backlog: Vec<String>,
    tables: Vec<String>,
    has_gap: bool,
}

fn outcome(takes_snapshot: bool, backlog: &[&str], tables: &[&str], has_gap: bool) -> Outcome {
    let owned = |names: &[&str]| names.iter().copied().map(str::to_owned).collect();
    Outcome {
        takes_snapshot,
        backlog: owned(backlog),
        tables: owned(tables),
        has_gap,
    }
}

impl World {
    fn new() -> Self {
        Self {
            end_lsn: 100,
            tables: [("orders", (20_000, false))].into(),
            ..Self::default()
        }
    }

    /// Returns a world in which a task has started and finished its snapshot.
    async fn streaming() -> Self {
        let mut world = Self::new();
        world.start("initial").await.unwrap();
        world.set_position(Map::from([("commit_lsn", world.end_lsn.into())]));
        world
    }

    fn set_position(&mut self, position: Map) {
        self.set_offset(capture("initial").common.partition(), position);
    }

    fn set_offset(&mut self, partition: Map, offset: Map) {
        self.offsets.retain(|(known, _)| *known != partition);
        self.offsets.push((partition, offset));
    }

    fn step(&mut self) -> Result<(), Error> {
        if let Some(left) = &mut self.steps_left {
            *left = left.checked_sub(1).ok_or_else(|| Error::new("killed"))?;
        }
        self.end_lsn += 1;
        Ok(())
    }

    async fn start(&mut self, snapshot_mode: &str) -> Result<Outcome, Error> {
        let context = SourceTaskContext::detached(OffsetReader::fixed(self.offsets.clone()));
        context
            .written_topics()
            .set_earlier(self.written_topics.clone());
        let mut capture = capture(snapshot_mode);
        capture.common.attach(&context).await?;

        let start = decide(&capture, &context, self).await?;
        Ok(Outcome {
            takes_snapshot: start.snapshot.is_some(),
            backlog: start
                .backlog
                .jobs()
                .map(|job| job.table.1.clone())
                .collect(),
            tables: start
                .identity
                .tables
                .into_keys()
                .map(|(_, table)| table)
                .collect(),
            has_gap: context.gauges().gaps().is_some_and(|count| count > 0),
        })
    }

    /// Kills two starts in a row, at each pair of places, and checks the start after them.
    async fn assert_survives_kills(&self, snapshot_mode: &str, expected: &Outcome) {
        let mut whole = self.clone();
        assert_eq!(whole.start(snapshot_mode).await.unwrap(), *expected);
        let step_count = (whole.end_lsn - self.end_lsn) as usize;
        assert!(step_count > 1, "there is no place between two steps");

        for first in 0..=step_count {
            for second in 0..=step_count {
                let mut world = self.clone();
                for steps in [first, second] {
                    world.steps_left = Some(steps);
                    if let Err(error) = world.start(snapshot_mode).await {
                        assert_eq!(error.to_string(), "killed");
                    }
                }

                world.steps_left = None;
                let found = world.start(snapshot_mode).await.unwrap();
                assert_eq!(
                    found, *expected,
                    "killed after {first} and then after {second} steps"
                );
            }
        }
    }
}

fn capture(snapshot_mode: &str) -> Capture {
    let pairs = [
        ("topic.prefix", "shop"),
        ("database.hostname", "localhost"),
        ("database.user", "klamm"),
        ("database.dbname", "shop"),
        ("database.sslmode", "disable"),
        ("snapshot.mode", snapshot_mode),
    ];
    let settings = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let config = Config::new(
        Capture::config(Style::Debezium),
        settings.into_iter().collect(),
    )
    .unwrap();
    Capture::new(&config, Style::Debezium).unwrap()
}

impl Steps for World {
    async fn system(&mut self) -> Result<System, Error> {
        Ok(System {
            id: "71".to_owned(),
            timeline: 1,
            end_lsn: self.end_lsn,
        })
    }

    async fn version(&mut self) -> Result<u32, Error> {
        Ok(FAILOVER_VERSION)
    }

    async fn slot(&mut self) -> Result<Option<Slot>, Error> {
        Ok(self.slot.map(|(confirmed_lsn, is_invalid)| Slot {
            confirmed_lsn,
            is_invalid,
            fails_over: false,
        }))
    }

    async fn publication(&mut self) -> Result<Publication, Error> {
        let mut publication = Publication {
            id: self.publication,
            ..Publication::default()
        };
        for (table, &(id, is_published)) in &self.tables {
            let name = ("public".to_owned(), (*table).to_owned());
            if is_published {
                publication
                    .memberships
                    .insert(name.clone(), Membership::default());
            }
            let chosen = SelectedTable {
                id,
                is_published,
                is_implied: false,
                is_rewritten: false,
                key_version: 0,
            };
            publication.tables.insert(name, chosen);
        }
        Ok(publication)
    }

    async fn storage(&mut self, _: &Publication) -> Result<Storage, Error> {
        Ok(Storage::default())
    }

    async fn empty_among(&mut self, _: Vec<Name>) -> BTreeSet<Name> {
        BTreeSet::new()
    }

    async fn layouts(&mut self, _: &[u32]) -> Result<Vec<Layout>, Error> {
        Ok(Vec::new())
    }

    async fn prepare_publication(
        &mut self,
        _: &Publication,
        _: &Identity,
        _: bool,
    ) -> Result<(), Error> {
        self.step()?;
        self.publication.get_or_insert(self.end_lsn);
        for (_, is_published) in self.tables.values_mut() {
            *is_published = true;
        }
        Ok(())
    }

    async fn drop_slot(&mut self) -> Result<(), Error> {
        self.step()?;
        self.slot = None;
        Ok(())
    }

    async fn enable_failover(&mut self) -> Result<(), Error> {
        self.step()
    }

    async fn begin_snapshot(&mut self) -> Result<(), Error> {
        Ok(())
    }

    async fn create_slot(&mut self, _: bool) -> Result<(), Error> {
        assert!(self.slot.is_none(), "the slot exists");
        assert!(
            self.publication.is_some(),
            "the publication must be older than the slot"
        );
        self.step()?;
        self.slot = Some((self.end_lsn, false));
        Ok(())
    }

    async fn send(&mut self, records: Vec<SourceRecord>) -> Result<(), Error> {
        self.store(records).await
    }

    async fn store(&mut self, records: Vec<SourceRecord>) -> Result<(), Error> {
        for record in records {
            self.step()?;
            self.set_offset(record.source_partition, record.source_offset);
        }
        Ok(())
    }

    async fn store_before_halt(&mut self, records: Vec<SourceRecord>, halt: Error) -> Error {
        self.store(records).await.err().unwrap_or(halt)
    }
}

#[tokio::test]
async fn the_first_start_takes_a_snapshot() {
    let expected = outcome(true, &[], &["orders"], false);
    World::new()
        .assert_survives_kills("initial", &expected)
        .await;
}

#[tokio::test]
async fn a_new_table_is_read_once() {
    let mut world = World::streaming().await;
    world.tables.insert("refunds", (20_001, false));

    let expected = outcome(false, &["refunds"], &["orders", "refunds"], false);
    world.assert_survives_kills("initial", &expected).await;
}

#[tokio::test]
async fn a_dropped_table_is_a_gap() {
    let mut world = World::streaming().await;
    world.tables.clear();

    let expected = outcome(false, &[], &["orders"], true);
    world.assert_survives_kills("initial", &expected).await;
}

#[tokio::test]
async fn a_reset_of_offsets_and_slot_is_a_gap() {
    let mut world = World::streaming().await;
    world.offsets.clear();
    world.slot = None;
    world.written_topics.push("shop.public.orders".to_owned());

    let expected = outcome(true, &[], &["orders"], true);
    world.assert_survives_kills("initial", &expected).await;
}

#[tokio::test]
async fn a_lost_log_is_a_gap_and_needs_a_snapshot() {
    let losses: [fn(&mut World); 4] = [
        |world| world.slot = None,
        |world| world.slot = Some((0, true)),
        |world| {
            world.slot = None;
            world.publication = None;
        },
        // Debezium's offsets have no identity that could show that the slot is a new one.
        |world| {
            world.slot = None;
            world.offsets.clear();
            world.set_position(Map::from([
                ("lsn", 50_i64.into()),
                ("lsn_commit", 50_i64.into()),
            ]));
        },
    ];
    for lose in losses {
        let mut world = World::streaming().await;
        lose(&mut world);

        let expected = outcome(true, &[], &["orders"], true);
        world.assert_survives_kills("when_needed", &expected).await;

        // The other modes halt, and leave the evidence as it is.
        let end_lsn = world.end_lsn;
        assert!(world.start("initial").await.is_err());
        assert_eq!(world.end_lsn, end_lsn);
    }
}
