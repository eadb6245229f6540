//! Seeded topologies with windows behind repartition topics give the results of a plain computation,
//! both live and on a backlog. Grace is short, partitions are skewed, and instances are killed.
//!
//! `STREAMS_LIVE_SEEDS=FROM..TO` chooses other seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_client::partition_for_key;
use klamm_harness::waiting::PATIENCE;
use klamm_random::Random;
use klamm_streams::{
    Buffer, Consumed, EmitStrategy, JoinWindows, KStream, KTable, Materialized, SessionWindows,
    SlidingWindows, StreamsBuilder, TimeWindows, Topology, Windowed,
};

use crate::embedded::Outcome;
use crate::mortal::Mortal;
use crate::site::Site;

const CLICKS: i64 = 1500;
const PRICES: i64 = 200;
const SPAN_MS: i64 = 900_000;
/// The prefix of the last pages of each partition, which close all windows before them.
const END: &str = "end";
/// The input is sent in so many parts.
const PARTS: i64 = 8;

#[derive(Clone, Copy, Debug)]
enum Query {
    Suppressed,
    Hopping,
    Sliding,
    Sessions,
    TwoStages,
    OuterJoin,
    VersionedTable,
}

const QUERIES: [Query; 7] = [
    Query::Suppressed,
    Query::Hopping,
    Query::Sliding,
    Query::Sessions,
    Query::TwoStages,
    Query::OuterJoin,
    Query::VersionedTable,
];

/// A click lies on any partition. A price lies on that of its page. No two have the same time.
#[derive(Clone)]
struct Event {
    is_click: bool,
    partition: i32,
    page: String,
    time: i64,
    /// Orders the events of a partition. It is at most the grace period after `time`.
    sent_at: i64,
}

struct Case {
    partitions: i32,
    size_ms: i64,
    grace_ms: i64,
    queries: Vec<Query>,
    events: Vec<Event>,
}

impl Case {
    /// The seed's own query is always among those that are drawn.
    fn draw(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let partitions = random.within(2..5) as i32;
        let size_ms = *random.pick(&[6_000, 12_000, 30_000]);
        let grace_ms = *random.pick(&[0, 0, 500, 4000]);
        let queries =
            (0..QUERIES.len()).filter(|index| *index as u64 % 2 == seed % 2 || random.percent(25));
        let queries = queries.map(|index| QUERIES[index]).collect();

        let mut times = BTreeSet::new();
        let mut events = Vec::new();
        while (events.len() as i64) < CLICKS + PRICES {
            let is_click = (events.len() as i64) < CLICKS;
            let page = format!("page{}", random.below(12));
            // The first partition has most clicks, so a backlog of the last is read much faster.
            let skewed = random
                .below(partitions as u64)
                .min(random.below(partitions as u64));
            let by_page = partition_for_key(page.as_bytes(), partitions);
            let time = size_ms + random.below(SPAN_MS as u64) as i64;
            if times.insert(time) {
                events.push(Event {
                    is_click,
                    partition: if is_click { skewed as i32 } else { by_page },
                    page,
                    time,
                    sent_at: time + random.below(grace_ms as u64 + 1) as i64,
                });
            }
        }

        // As in Java, every task needs a later record, and the second stage needs a second wave.
        for reader in 0..partitions {
            let mut pages = (0..1000).map(|number| format!("{END}{number}"));
            let page = pages.find(|page| partition_for_key(page.as_bytes(), partitions) == reader);
            for time in [2 * SPAN_MS, 3 * SPAN_MS] {
                events.extend([true, false].map(|is_click| Event {
                    is_click,
                    partition: reader,
                    page: page.clone().unwrap(),
                    time,
                    sent_at: time,
                }));
            }
        }
        events.sort_by_key(|event| (event.sent_at, event.time));
        Self {
            partitions,
            size_ms,
            grace_ms,
            queries,
            events,
        }
    }

    fn topology(&self, site: &Site) -> Topology {
        let builder = StreamsBuilder::new();
        let clicks = builder.stream::<String, String>(site.topic("clicks"));
        let by_page = clicks.map(|_, click| {
            let (page, time) = click.split_once(' ').unwrap();
            (page.to_owned(), time.to_owned())
        });
        for query in &self.queries {
            let results = self.add_query(*query, &builder, &by_page, site);
            let name = format!("{query:?}");
            results
                .filter(|page, _| page.is_some_and(|page| !page.starts_with(END)))
                .map(move |page, result| {
                    (String::new(), format!("{name} {} {result}", page.unwrap()))
                })
                .to(site.topic("out"));
        }
        builder.build().unwrap()
    }

    fn add_query(
        &self,
        query: Query,
        builder: &StreamsBuilder,
        by_page: &KStream<String, String>,
        site: &Site,
    ) -> KStream<String, String> {
        let size = Duration::from_millis(self.size_ms as u64);
        let grace = Duration::from_millis(self.grace_ms as u64);
        let tumbling = TimeWindows::of_size(size).grace(grace);
        let grouped = by_page.group_by_key();
        let name = format!("{query:?}");
        let on_close = EmitStrategy::OnWindowClose;
        let start_ms = site.start_ms;
        let shown = |counts: KTable<Windowed<String>, i64>| {
            counts.to_stream().map(move |key, count| {
                let Windowed { key, window } = key.unwrap();
                (key.clone(), format!("{} {count}", window.start - start_ms))
            })
        };
        let suppressed = || {
            let counts = grouped.windowed_by(tumbling).count(&*name);
            counts.suppress_until_window_closes(Buffer::unbounded())
        };

        match query {
            Query::Suppressed => shown(suppressed()),
            Query::Hopping => {
                let hopping = grouped.windowed_by(tumbling.advance_by(size / 3));
                shown(hopping.emit_strategy(on_close).count(&*name))
            }
            Query::Sliding => {
                let sliding = grouped.windowed_by(SlidingWindows::of_difference(size).grace(grace));
                shown(sliding.emit_strategy(on_close).count(&*name))
            }
            Query::Sessions => {
                let windows = SessionWindows::of_inactivity_gap(size).grace(grace);
                shown(
                    grouped
                        .windowed_by_sessions(windows)
                        .emit_strategy(on_close)
                        .count(&*name),
                )
            }
            Query::TwoStages => {
                let totals = suppressed().to_stream().group_by(|key, _| {
                    let page = key.unwrap().key.as_str();
                    if page.starts_with(END) { page } else { "all" }.to_owned()
                });
                let totals = totals
                    .windowed_by(TimeWindows::of_size(size))
                    .emit_strategy(on_close);
                shown(totals.reduce(|sum, count| sum + count, "totals"))
            }
            Query::OuterJoin => {
                let prices = builder.stream::<String, String>(site.topic("prices"));
                let pair =
                    |click: Option<&String>, price: Option<&String>| format!("{click:?} {price:?}");
                by_page.outer_join(&prices, pair, JoinWindows::of_difference(size).grace(grace))
            }
            Query::VersionedTable => {
                let history = Materialized::named("history").versioned(size + grace);
                let prices = builder.table_with(&site.topic("table"), Consumed::new(), history);
                let pair = |_: Option<&String>, click: Option<&String>, price: Option<&String>| {
                    Ok(Some(format!("{click:?} {price:?}")))
                };
                by_page.try_join_table(&prices, pair, true, Some(grace))
            }
        }
    }

    /// Returns the times of each page's clicks or prices, in ascending order.
    fn times(&self, of_clicks: bool) -> BTreeMap<&str, Vec<i64>> {
        let mut times = BTreeMap::<_, Vec<_>>::new();
        for event in self
            .events
            .iter()
            .filter(|event| !event.page.starts_with(END))
        {
            let of_page = times.entry(&*event.page).or_default();
            of_page.extend((event.is_click == of_clicks).then_some(event.time));
            of_page.sort_unstable();
        }
        times
    }

    fn expected(&self) -> Vec<String> {
        let prices = self.times(false);
        let mut results = Vec::new();
        for &query in &self.queries {
            let mut clicks = self.times(true);
            if matches!(query, Query::TwoStages) {
                clicks = [("all", clicks.into_values().flatten().collect())].into();
            }
            for (page, clicks) in clicks {
                let prices = prices.get(page).map_or(&[][..], Vec::as_slice);
                let computed = self.compute(query, &clicks, prices).into_iter();
                results.extend(computed.map(|result| format!("{query:?} {page} {result}")));
            }
        }
        results.sort();
        results
    }

    fn compute(&self, query: Query, clicks: &[i64], prices: &[i64]) -> Vec<String> {
        let size = self.size_ms;
        let counts = |starts: BTreeSet<i64>, length: i64| {
            let count = |start: i64| {
                clicks
                    .iter()
                    .filter(|time| (start..start + length).contains(time))
                    .count()
            };
            let filled = starts.into_iter().filter(|start| count(*start) > 0);
            filled
                .map(|start| format!("{start} {}", count(start)))
                .collect()
        };
        let grid = |step: i64| (0..2 * SPAN_MS).step_by(step as usize).collect();
        let pair = |click: Option<&i64>, price: Option<&i64>| {
            format!(
                "{:?} {:?}",
                click.map(i64::to_string),
                price.map(i64::to_string)
            )
        };

        match query {
            Query::Suppressed | Query::TwoStages => counts(grid(size), size),
            Query::Hopping => counts(grid(size / 3), size),
            Query::Sliding => {
                let starts = clicks.iter().flat_map(|time| [time - size, time + 1]);
                counts(starts.collect(), size + 1)
            }
            Query::Sessions => {
                let sessions = clicks.chunk_by(|before, after| after - before <= size);
                sessions
                    .map(|session| format!("{} {}", session[0], session.len()))
                    .collect()
            }
            Query::OuterJoin => {
                let near = |time: i64, others: &[i64]| {
                    Vec::from_iter(
                        others
                            .iter()
                            .copied()
                            .filter(|other| (other - time).abs() <= size),
                    )
                };
                let mut pairs = Vec::new();
                for click in clicks {
                    let partners = near(*click, prices);
                    pairs.extend(partners.iter().map(|price| pair(Some(click), Some(price))));
                    pairs.extend(partners.is_empty().then(|| pair(Some(click), None)));
                }
                let lonely = prices
                    .iter()
                    .filter(|price| near(**price, clicks).is_empty());
                pairs.extend(lonely.map(|price| pair(None, Some(price))));
                pairs
            }
            Query::VersionedTable => {
                let priced = |click| pair(Some(click), prices.iter().rfind(|price| *price < click));
                clicks.iter().map(priced).collect()
            }
        }
    }

    async fn send(&self, site: &Site, part: i64) -> Outcome {
        let length = self.events.len().div_ceil(PARTS as usize);
        for event in self
            .events
            .chunks(length)
            .nth(part as usize)
            .unwrap_or_default()
        {
            let Event { page, time, .. } = event;
            let partition = Some(event.partition);
            if event.is_click {
                site.send(
                    "clicks",
                    partition,
                    ("user", &format!("{page} {time}")),
                    *time,
                )
                .await?;
                continue;
            }
            for topic in ["prices", "table"] {
                site.send(topic, partition, (page, &time.to_string()), *time)
                    .await?;
            }
        }
        site.flush().await
    }

    /// Two instances run, and one of them is killed and started again after some of the parts.
    async fn run(&self, is_live: bool, random: &mut Random) -> Outcome {
        let topics = ["clicks", "prices", "table"].map(|topic| (topic, self.partitions));
        let site = Site::with(&topics).await?;
        if !is_live {
            for part in 0..PARTS {
                self.send(&site, part).await?;
            }
        }

        // A slow machine must not make an input look idle. The low limit makes the tasks wait for each
        // other, so that the kills meet them at work.
        let settings = [
            ("klamm.input.idle.ms", "3600000"),
            ("klamm.max.records.ahead", "100"),
        ];
        let start = async |instance: usize| {
            Mortal::start(
                self.topology(&site),
                site.config(&instance.to_string(), &settings)?,
            )
            .await
        };
        let mut instances = vec![start(0).await?, start(1).await?];
        for part in 0..PARTS {
            if is_live {
                self.send(&site, part).await?;
            }
            tokio::time::sleep(Duration::from_millis(random.below(250))).await;
            if random.percent(35) {
                let victim = random.index(2);
                instances.remove(victim).kill();
                instances.insert(victim, start(victim).await?);
            }
        }

        let expected = self.expected();
        let mut found = site.results_up_to(expected.len(), PATIENCE).await?;
        let stalls = Vec::from_iter(
            instances
                .iter()
                .flat_map(|instance| instance.streams.stalls()),
        );
        for instance in instances {
            instance.streams.close().await?;
        }
        found.extend(site.further_results().await?);

        let missing = Vec::from_iter(
            expected
                .iter()
                .filter(|result| !found.contains(result))
                .take(12),
        );
        let wrong = Vec::from_iter(
            found
                .iter()
                .filter(|result| !expected.contains(result))
                .take(12),
        );
        if found != expected {
            return Err(format!(
                "{} of {}; missing {missing:?}; wrong {wrong:?}; {stalls:?}",
                found.len(),
                expected.len()
            )
            .into());
        }
        Ok(())
    }
}

async fn run_seeds(is_live: bool) {
    let chosen = std::env::var("STREAMS_LIVE_SEEDS").unwrap_or_else(|_| "0..2".to_owned());
    let (from, to) = chosen.split_once("..").unwrap();
    for seed in from.parse().unwrap()..to.parse().unwrap() {
        let case = Case::draw(seed);
        if let Err(error) = case.run(is_live, &mut Random::of_part(seed, "kills")).await {
            panic!("seed {seed}, {:?}: {error}", case.queries);
        }
    }
}

#[tokio::test]
async fn a_backlog_gives_the_results_of_a_plain_computation() {
    run_seeds(false).await;
}

#[tokio::test]
async fn live_traffic_gives_the_results_of_a_plain_computation() {
    run_seeds(true).await;
}
