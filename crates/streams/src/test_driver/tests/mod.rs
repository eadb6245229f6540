//! Compares the final results of the operators with a plain computation.
//!
//! Equality with Kafka's library cannot find that library's faults. Here internal topics are delayed, tasks
//! restart, and every value has other bytes each time that it is written.

mod cluster;
mod lookups;
mod over_time;
mod reshaping;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use klamm_random::Random;

use self::cluster::Cluster;
use crate::*;

const CHANGES: i64 = 40;
const WINDOW_MS: i64 = 50;
const WINDOW: Duration = Duration::from_millis(WINDOW_MS as u64);
/// No record is late.
const GRACE: Duration = Duration::from_secs(3600);

/// A value. `id` is unique in a run.
#[derive(Clone, Debug, PartialEq)]
struct Row {
    owner: Option<String>,
    id: i64,
}

/// Writes a counter with every row, so that equal rows never have equal bytes.
struct Unstable;

impl Serde<Row> for Unstable {
    fn serialize(&self, row: &Row, bytes: &mut Vec<u8>) -> Result<(), SerdeError> {
        static WRITTEN: AtomicU64 = AtomicU64::new(0);
        JsonSerde.serialize(
            &(
                row.owner.clone(),
                row.id,
                WRITTEN.fetch_add(1, Ordering::Relaxed),
            ),
            bytes,
        )
    }

    fn deserialize(&self, bytes: &[u8]) -> Result<Row, SerdeError> {
        let (owner, id, _): (_, _, u64) = JsonSerde.deserialize(bytes)?;
        Ok(Row { owner, id })
    }
}

impl HasSerde for Row {
    fn serde() -> SharedSerde<Self> {
        Arc::new(Unstable)
    }
}

/// A record of the topic `left` or `right`.
struct Change {
    topic: &'static str,
    key: String,
    row: Option<Row>,
    time: i64,
}

struct Input(Vec<Change>);

/// The last value of each key, as text.
type Results = BTreeMap<String, String>;

impl Input {
    /// Few keys, so that changes of one key often overtake the answers to earlier ones.
    fn draw(random: &mut Random) -> Self {
        let change = |id| {
            let owner = random.percent(85).then(|| format!("k{}", random.below(5)));
            Change {
                topic: if random.percent(65) { "left" } else { "right" },
                key: format!("k{}", random.below(4)),
                row: random.percent(70).then_some(Row { owner, id }),
                time: 1000 + random.below(600) as i64,
            }
        };
        Self((0..CHANGES).map(change).collect())
    }

    /// Returns the records of a topic that have a value.
    fn stream(&self, topic: &str) -> Vec<(&Change, &Row)> {
        let of_topic = self.0.iter().filter(|change| change.topic == topic);
        of_topic
            .filter_map(|change| Some((change, change.row.as_ref()?)))
            .collect()
    }

    fn table(&self, topic: &str) -> BTreeMap<String, Row> {
        let of_topic = self.0.iter().filter(|change| change.topic == topic);
        let last: BTreeMap<_, _> = of_topic
            .map(|change| (change.key.clone(), change.row.clone()))
            .collect();
        last.into_iter()
            .filter_map(|(key, row)| Some((key, row?)))
            .collect()
    }

    /// Returns the times of the left records by their owners, in ascending order.
    fn times_by_owner(&self) -> BTreeMap<String, Vec<i64>> {
        let mut times = BTreeMap::<_, Vec<_>>::new();
        self.stream("left")
            .iter()
            .for_each(|(change, row)| times.entry(owner(row)).or_default().push(change.time));
        times.values_mut().for_each(|times| times.sort_unstable());
        times
    }
}

fn owner(row: &Row) -> String {
    row.owner.clone().unwrap_or_default()
}

fn pair(left: Option<&Row>, right: Option<&Row>) -> String {
    format!("{:?}/{:?}", left.map(|row| row.id), right.map(|row| row.id))
}

fn sums(terms: impl IntoIterator<Item = (String, i64)>) -> Results {
    let mut sums = BTreeMap::<String, i64>::new();
    terms
        .into_iter()
        .for_each(|(key, term)| *sums.entry(key).or_default() += term);
    sums.into_iter()
        .map(|(key, sum)| (key, sum.to_string()))
        .collect()
}

/// When the records of a run arrive.
#[derive(Clone, Copy, PartialEq)]
enum Arrival {
    /// Those of both topics in one random order.
    Mixed,
    /// Those of `right` are processed before the first of `left`.
    RightFirst,
    /// Mixed. Then much later records close all windows; results whose keys begin with `z` stem from those.
    ThenTimePasses,
}

fn append(
    cluster: &mut Cluster,
    Change {
        topic,
        key,
        row,
        time,
    }: &Change,
) {
    let (key, value) = (Some(key.clone()), row.clone());
    let record = TestRecord {
        key,
        value,
        timestamp: *time,
        headers: Headers::default(),
    };
    cluster.append(record.to_raw(topic).unwrap(), None);
}

/// Moves stream time on in every task. A task that has just restarted needs a further record for that.
fn let_time_pass(cluster: &mut Cluster, random: &mut Random) {
    for round in 1..=3 {
        for (number, topic) in (0..6).flat_map(|number| [(number, "left"), (number, "right")]) {
            let (key, time) = (format!("z{number}"), 2 * round * GRACE.as_millis() as i64);
            let row = Some(Row {
                owner: Some(key.clone()),
                id: CHANGES,
            });
            append(
                cluster,
                &Change {
                    topic,
                    key,
                    row,
                    time,
                },
            );
        }
        cluster.settle(random);
    }
}

/// Returns how many seeds each test runs. `.ci/run` sets `STREAMS_SEEDS` to run more.
fn seed_count() -> u64 {
    std::env::var("STREAMS_SEEDS").map_or(10, |count| count.parse().unwrap())
}

fn compare(
    build: impl Fn(&StreamsBuilder) -> KStream<String, String>,
    expected: impl Fn(&Input) -> Results,
) {
    compare_with(Arrival::Mixed, build, expected);
}

/// Runs a topology on the inputs of all seeds. Its results must end as `expected` computes them.
fn compare_with(
    arrival: Arrival,
    build: impl Fn(&StreamsBuilder) -> KStream<String, String>,
    expected: impl Fn(&Input) -> Results,
) {
    let seeds = seed_count();
    let mut compared = 0;
    for seed in 0..seeds {
        let (builder, mut random) = (StreamsBuilder::new(), Random::new(seed));
        build(&builder).to("out");
        let mut config = StreamsConfig::new("app", "");
        config.cache_size_max = *random.pick(&[0, 100, 1 << 20]);
        let mut cluster = Cluster::new(builder.build().unwrap(), config);
        let (input, steps_max) = (Input::draw(&mut random), *random.pick(&[1, 3, 8]));
        let is_early = |change: &&Change| arrival == Arrival::RightFirst && change.topic == "right";
        let (early, late): (Vec<_>, Vec<_>) = input.0.iter().partition(is_early);
        for changes in [early, late] {
            for change in changes {
                append(&mut cluster, change);
                (0..random.below(steps_max + 1)).for_each(|_| cluster.step(&mut random));
            }
            cluster.settle(&mut random);
        }
        if arrival == Arrival::ThenTimePasses {
            let_time_pass(&mut cluster, &mut random);
        }
        let mut results = Results::new();
        for record in cluster.records("out") {
            assert!(
                record.headers.is_empty(),
                "seed {seed}: an internal header has reached the output"
            );
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            let key = text(record.key.as_deref().unwrap());
            match record.value.as_deref() {
                Some(value) => results.insert(key, text(value)),
                None => results.remove(&key),
            };
        }
        results.retain(|key, _| !key.starts_with('z'));
        assert_eq!(results, expected(&input), "seed {seed}");
        compared += results.len() as u64;
    }
    assert!(
        compared >= seeds / 2,
        "the inputs give too few results to compare"
    );
}

fn tables(builder: &StreamsBuilder) -> (KTable<String, Row>, KTable<String, Row>) {
    (builder.table("left"), builder.table("right"))
}

fn by_owner(builder: &StreamsBuilder, topic: &str) -> KGroupedStream<String, Row> {
    builder
        .stream::<String, Row>(topic)
        .group_by(|_, row| owner(row))
}

/// Returns counts under keys of the form `owner@start`.
fn by_start(counts: &KTable<Windowed<String>, i64>) -> KStream<String, String> {
    let name = |key: Option<&Windowed<String>>, _: Option<&i64>| {
        Ok(key.map(|windowed| format!("{}@{}", windowed.key, windowed.window.start)))
    };
    counts
        .to_stream()
        .try_select_key(name)
        .map_values(i64::to_string)
}

fn joined_by_owner(
    left: BTreeMap<String, Row>,
    right: &BTreeMap<String, Row>,
    is_left: bool,
) -> Results {
    let join = |(key, row): (String, Row)| {
        let other = right.get(&owner(&row));
        (is_left || other.is_some()).then(|| (key, pair(Some(&row), other)))
    };
    left.into_iter().filter_map(join).collect()
}

#[test]
fn inner_join_by_a_foreign_key() {
    let build = |builder: &StreamsBuilder| {
        let (left, right) = tables(builder);
        left.join_by(
            &right,
            |_, row| row.owner.clone(),
            |left, right| pair(Some(left), Some(right)),
        )
        .to_stream()
    };
    compare(build, |input| {
        joined_by_owner(input.table("left"), &input.table("right"), false)
    });
}

#[test]
fn left_join_by_a_foreign_key() {
    let build = |builder: &StreamsBuilder| {
        let (left, right) = tables(builder);
        left.left_join_by(
            &right,
            |_, row| row.owner.clone(),
            |left, right| pair(Some(left), right),
        )
        .to_stream()
    };
    compare(build, |input| {
        joined_by_owner(input.table("left"), &input.table("right"), true)
    });
}

#[test]
fn join_by_a_foreign_key_of_tables_without_stores() {
    let is_kept = |row: &Row| row.id % 5 != 0;
    let build = |builder: &StreamsBuilder| {
        let (left, right) = tables(builder);
        let left = left
            .map_values(Row::clone)
            .filter(move |_, row| is_kept(row));
        let right = right.map_values(Row::clone);
        left.join_by(
            &right,
            |_, row| row.owner.clone(),
            |left, right| pair(Some(left), Some(right)),
        )
        .to_stream()
    };
    compare(build, |input| {
        let left = input
            .table("left")
            .into_iter()
            .filter(|(_, row)| is_kept(row))
            .collect();
        joined_by_owner(left, &input.table("right"), false)
    });
}

#[test]
fn joins_of_tables_by_their_keys() {
    for kind in [JoinType::Inner, JoinType::Left, JoinType::Outer] {
        let build = |builder: &StreamsBuilder| {
            let (left, right) = tables(builder);
            let joined = match kind {
                JoinType::Inner => left.join(&right, |left, right| pair(Some(left), Some(right))),
                JoinType::Left => left.left_join(&right, |left, right| pair(Some(left), right)),
                JoinType::Outer => left.outer_join(&right, pair),
            };
            joined.to_stream()
        };
        compare(build, |input| {
            let (left, right) = (input.table("left"), input.table("right"));
            let has_result = |key: &&String| match kind {
                JoinType::Inner => left.contains_key(*key) && right.contains_key(*key),
                JoinType::Left => left.contains_key(*key),
                JoinType::Outer => true,
            };
            let keys = left.keys().chain(right.keys()).filter(has_result);
            keys.map(|key| (key.clone(), pair(left.get(key), right.get(key))))
                .collect()
        });
    }
}

#[test]
fn aggregate_of_a_regrouped_table() {
    let build = |builder: &StreamsBuilder| {
        let groups = builder
            .table::<String, Row>("left")
            .group_by(|_, row| (owner(row), row.clone()));
        let sums = groups.aggregate(
            || 0_i64,
            |_, row, sum| sum + row.id + 1,
            |_, row, sum| sum - row.id - 1,
            "sums",
        );
        // A group whose rows have all left keeps the sum 0.
        sums.filter(|_, sum| *sum != 0)
            .to_stream()
            .map_values(i64::to_string)
    };
    compare(build, |input| {
        sums(
            input
                .table("left")
                .values()
                .map(|row| (owner(row), row.id + 1)),
        )
    });
}

#[test]
fn aggregate_of_a_join_of_tables() {
    for is_stored in [false, true] {
        let build = |builder: &StreamsBuilder| {
            let (left, right) = tables(builder);
            let join = |left: Option<&Row>, right: Option<&Row>| {
                Ok(left.zip(right).map(|(left, right)| Row {
                    id: left.id * right.id + 1,
                    ..right.clone()
                }))
            };
            let joined = left.try_join(
                JoinType::Inner,
                &right,
                join,
                is_stored.then(|| "joined".into()),
            );
            let groups = joined.group_by(|_, row| (owner(row), row.id));
            let sums = groups.aggregate(
                || 0_i64,
                |_, term, sum| sum + term,
                |_, term, sum| sum - term,
                "sums",
            );
            sums.filter(|_, sum| *sum != 0)
                .to_stream()
                .map_values(i64::to_string)
        };
        compare(build, |input| {
            let left = input.table("left");
            let term = |(key, right): (String, Row)| {
                Some((owner(&right), left.get(&key)?.id * right.id + 1))
            };
            sums(input.table("right").into_iter().filter_map(term))
        });
    }
}

#[test]
fn reduce_of_a_regrouped_stream() {
    let build = |builder: &StreamsBuilder| {
        let sums = by_owner(builder, "left").reduce(
            |sum, row| Row {
                id: sum.id + row.id,
                ..sum
            },
            "sums",
        );
        sums.to_stream().map_values(|sum| sum.id.to_string())
    };
    compare(build, |input| {
        sums(
            input
                .stream("left")
                .iter()
                .map(|(_, row)| (owner(row), row.id)),
        )
    });
}

#[test]
fn cogroup_of_two_streams() {
    let build = |builder: &StreamsBuilder| {
        let left = by_owner(builder, "left")
            .named("left")
            .cogroup(|_, row, sum: i64| sum + row.id);
        let both = left.cogroup(
            &builder.stream::<String, Row>("right").group_by_key(),
            |_, row, sum| sum - row.id,
        );
        both.aggregate(|| Some(0), "sums")
            .to_stream()
            .map_values(i64::to_string)
    };
    compare(build, |input| {
        let left = input
            .stream("left")
            .into_iter()
            .map(|(_, row)| (owner(row), row.id));
        sums(
            left.chain(
                input
                    .stream("right")
                    .into_iter()
                    .map(|(change, row)| (change.key.clone(), -row.id)),
            ),
        )
    });
}

#[test]
fn counts_in_tumbling_and_hopping_windows() {
    for advance_ms in [WINDOW_MS, 10] {
        let windows = TimeWindows::of_size(WINDOW)
            .grace(GRACE)
            .advance_by(Duration::from_millis(advance_ms as u64));
        let build = |builder: &StreamsBuilder| {
            by_start(
                &by_owner(builder, "left")
                    .windowed_by(windows)
                    .count("counts"),
            )
        };
        compare(build, |input| hopping_counts(input, advance_ms));
    }
}

fn hopping_counts(input: &Input, advance_ms: i64) -> Results {
    sums(input.stream("left").into_iter().flat_map(|(change, row)| {
        let starts = (change.time - WINDOW_MS + 1..=change.time)
            .filter(move |start| start % advance_ms == 0);
        starts.map(move |start| (format!("{}@{start}", owner(row)), 1))
    }))
}

#[test]
fn counts_in_sliding_windows() {
    let windows = SlidingWindows::of_difference(WINDOW).grace(GRACE);
    let build = |builder: &StreamsBuilder| {
        by_start(
            &by_owner(builder, "left")
                .windowed_by(windows)
                .count("counts"),
        )
    };
    compare(build, sliding_counts);
}

fn sliding_counts(input: &Input) -> Results {
    let mut counted = Vec::new();
    for (owner, times) in input.times_by_owner() {
        // One window ends at each record, and one begins right after it.
        for start in BTreeSet::from_iter(times.iter().flat_map(|time| [time - WINDOW_MS, time + 1]))
        {
            let inside = times
                .iter()
                .filter(|time| (start..=start + WINDOW_MS).contains(time));
            counted.extend(inside.map(|_| (format!("{owner}@{start}"), 1)));
        }
    }
    sums(counted)
}

#[test]
fn counts_in_sessions() {
    let windows = SessionWindows::of_inactivity_gap(WINDOW).grace(GRACE);
    let build = |builder: &StreamsBuilder| {
        by_session(
            &by_owner(builder, "left")
                .windowed_by_sessions(windows)
                .count("counts"),
        )
    };
    compare(build, session_counts);
}

/// Returns counts under keys of the form `owner@start-end`.
fn by_session(counts: &KTable<Windowed<String>, i64>) -> KStream<String, String> {
    let name = |key: Option<&Windowed<String>>, _: Option<&i64>| {
        Ok(key.map(|Windowed { key, window }| format!("{key}@{}-{}", window.start, window.end)))
    };
    counts
        .to_stream()
        .try_select_key(name)
        .map_values(i64::to_string)
}

fn session_counts(input: &Input) -> Results {
    let mut counts = Vec::new();
    for (owner, times) in input.times_by_owner() {
        for session in times.chunk_by(|earlier, later| later - earlier <= WINDOW_MS) {
            let (start, end) = (session[0], session[session.len() - 1]);
            counts.push((format!("{owner}@{start}-{end}"), session.len() as i64));
        }
    }
    sums(counts)
}

#[test]
fn join_of_streams_gives_each_pair_once() {
    let build = |builder: &StreamsBuilder| {
        let left = builder
            .stream::<String, Row>("left")
            .select_key(|_, row| owner(row));
        let windows = JoinWindows::of_difference(WINDOW).grace(GRACE);
        let pairs = left.join(
            &builder.stream::<String, Row>("right"),
            |left, right| pair(Some(left), Some(right)),
            windows,
        );
        pairs
            .group_by(|_, pair| pair.clone())
            .count("pairs")
            .to_stream()
            .map_values(i64::to_string)
    };
    compare(build, |input| {
        let mut pairs = Vec::new();
        for (left, left_row) in input.stream("left") {
            for (right, right_row) in input.stream("right") {
                if owner(left_row) == right.key && (left.time - right.time).abs() <= WINDOW_MS {
                    pairs.push((pair(Some(left_row), Some(right_row)), 1));
                }
            }
        }
        sums(pairs)
    });
}

#[test]
fn async_calls_before_and_behind_a_cache() {
    let slowly = |_: Option<&String>, row: &Row| {
        let row = row.clone();
        async move {
            for _ in 0..row.id % 7 * 20 {
                tokio::task::yield_now().await;
            }
            Ok::<_, BoxError>(row)
        }
    };
    let build = |builder: &StreamsBuilder| {
        let rows = builder
            .stream::<String, Row>("left")
            .map_values_async(AsyncCalls::at_most(4), slowly);
        // The order of each key shows in the result.
        let folded = rows.group_by_key().reduce(
            |all, row| Row {
                id: (all.id * 3 + row.id) % 1009,
                ..all
            },
            "folded",
        );
        folded
            .to_stream()
            .map_values_async(AsyncCalls::at_most(3), slowly)
            .map_values(|all| all.id.to_string())
    };
    compare(build, |input| {
        let mut folded = BTreeMap::<String, i64>::new();
        for (change, row) in input.stream("left") {
            let all = folded.entry(change.key.clone()).or_default();
            *all = (*all * 3 + row.id) % 1009;
        }
        sums(folded)
    });
}

#[test]
fn a_key_whose_bytes_vary_is_refused() {
    let builder = StreamsBuilder::new();
    builder
        .stream::<Row, String>("left")
        .group_by_key()
        .count("counts");
    let mut driver =
        TopologyTestDriver::new(&builder.build().unwrap(), StreamsConfig::new("app", "")).unwrap();
    let error = driver
        .pipe(
            "left",
            TestRecord::new(Row { owner: None, id: 1 }, String::new(), 0),
        )
        .unwrap_err();
    assert!(
        error
            .to_string()
            .contains("store counts writes equal keys as different bytes"),
        "{error}"
    );
}
