//! The last push of each client instance, within a bound on memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_protocol::Uuid;

use super::series::Series;
use crate::limits::{CLIENT_METRICS_BYTES_MAX, CLIENT_SERIES_MAX};
use crate::metrics::exposition::{Kind, Page};

/// A push is shown for three intervals, and at least this long, as Kafka remembers its client.
const KEPT_MS_MIN: i64 = 60_000;
const SWEEP_INTERVAL_MS: i64 = 1000;

pub(super) struct Push {
    /// The labels that name the client.
    pub(super) client: Vec<(&'static str, String)>,
    pub(super) series: Vec<Series>,
    pub(super) subscription_id: i32,
    pub(super) at_ms: i64,
    pub(super) interval_ms: i64,
}

impl Push {
    /// Keeps the counters that only the last push had: franz-go leaves out those that have not changed.
    fn inherit_counters(&mut self, last: &Self) {
        if self.subscription_id != last.subscription_id {
            return;
        }

        let present: BTreeSet<_> = self.series.iter().map(Series::key).collect();
        let missing = last
            .series
            .iter()
            .filter(|series| series.kind == Kind::Counter && !present.contains(&series.key()));
        let missing: Vec<_> = missing
            .take(CLIENT_SERIES_MAX - self.series.len())
            .cloned()
            .collect();
        self.series.extend(missing);
    }

    /// The client's labels count for each series, because the page repeats them.
    fn bytes(&self) -> usize {
        let client: usize = self
            .client
            .iter()
            .map(|(name, value)| name.len() + value.len())
            .sum();
        size_of::<Self>()
            + client
            + self
                .series
                .iter()
                .map(|series| client + series.bytes())
                .sum::<usize>()
    }
}

#[derive(Default)]
pub(super) struct Pushes {
    by_instance: BTreeMap<Uuid, Arc<Push>>,
    bytes: usize,
    swept_ms: i64,
    /// Pushes that found no room.
    pub(super) dropped: u64,
}

impl Pushes {
    /// Clients may shorten an interval by half, to spread their pushes.
    pub(super) fn is_too_early(&self, instance: Uuid, interval_ms: i64, now_ms: i64) -> bool {
        self.by_instance
            .get(&instance)
            .is_some_and(|last| now_ms - last.at_ms < interval_ms / 2)
    }

    pub(super) fn keep(&mut self, instance: Uuid, mut push: Push) {
        self.expire(push.at_ms);
        if let Some(last) = self.by_instance.remove(&instance) {
            self.bytes -= last.bytes();
            push.inherit_counters(&last);
        }

        let bytes = self.bytes + push.bytes();
        if bytes > CLIENT_METRICS_BYTES_MAX {
            self.dropped += 1;
            return;
        }
        self.bytes = bytes;
        self.by_instance.insert(instance, Arc::new(push));
    }

    pub(super) fn current(&mut self, now_ms: i64) -> Vec<Arc<Push>> {
        self.expire(now_ms);
        self.by_instance.values().cloned().collect()
    }

    fn expire(&mut self, now_ms: i64) {
        if now_ms - self.swept_ms >= SWEEP_INTERVAL_MS {
            self.swept_ms = now_ms;
            let expired = self.by_instance.extract_if(.., |_, push| {
                now_ms - push.at_ms > KEPT_MS_MIN.max(3 * push.interval_ms)
            });
            self.bytes -= expired.map(|(_, push)| push.bytes()).sum::<usize>();
        }
    }
}

/// Writes the series of all clients, grouped into families.
pub(super) fn write(page: &mut Page, pushes: &[Arc<Push>]) {
    let mut all: Vec<_> = pushes
        .iter()
        .flat_map(|push| push.series.iter().map(move |series| (series, push)))
        .collect();
    all.sort_by_key(|(series, _)| &series.name);

    for same in all.chunk_by(|(one, _), (next, _)| one.name == next.name) {
        let (first, _) = same[0];
        let mut family = page.family(&first.name, first.kind, "Pushed by clients.");
        for (series, push) in same {
            let client = push
                .client
                .iter()
                .map(|(name, value)| (*name, value.as_str()));
            let own = series
                .labels
                .iter()
                .map(|(name, value)| (name.as_str(), value.as_str()));
            family.sample(&client.chain(own).collect::<Vec<_>>(), series.value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_that_is_left_out_stays_until_the_subscription_changes() {
        let mut pushes = Pushes::default();
        let mut shown = |subscription_id, sent: &[(&str, Kind, f64)]| {
            let series = sent
                .iter()
                .map(|&(name, kind, value)| Series {
                    name: name.into(),
                    labels: Vec::new(),
                    kind,
                    value,
                })
                .collect();
            pushes.keep(
                Uuid::ZERO,
                Push {
                    client: Vec::new(),
                    series,
                    subscription_id,
                    at_ms: 0,
                    interval_ms: 1,
                },
            );
            pushes.current(0)[0]
                .series
                .iter()
                .map(|it| it.value)
                .collect::<Vec<_>>()
        };
        shown(
            1,
            &[
                ("a", Kind::Counter, 1.0),
                ("b", Kind::Counter, 2.0),
                ("c", Kind::Gauge, 3.0),
            ],
        );
        assert_eq!(shown(1, &[("a", Kind::Counter, 4.0)]), [4.0, 2.0]);
        assert_eq!(shown(2, &[("a", Kind::Counter, 5.0)]), [5.0]);
    }

    #[test]
    fn a_push_without_room_is_dropped_until_another_expires() {
        let large = |at_ms| {
            let client = vec![("client_id", "x".repeat(CLIENT_METRICS_BYTES_MAX / 2))];
            Push {
                client,
                series: Vec::new(),
                subscription_id: 1,
                at_ms,
                interval_ms: 1000,
            }
        };
        let (mut pushes, [first, second]) = (Pushes::default(), [5, 6].map(Uuid::from_u128));
        for (instance, at_ms) in [(first, 0), (first, 1000), (second, 2000)] {
            pushes.keep(instance, large(at_ms));
        }
        assert_eq!((pushes.current(2000)[0].at_ms, pushes.dropped), (1000, 1));
        assert_eq!(
            [1499, 1500].map(|now_ms| pushes.is_too_early(first, 1000, now_ms)),
            [true, false]
        );
        pushes.keep(second, large(62_000));
        assert_eq!(
            (pushes.current(62_000)[0].at_ms, pushes.dropped),
            (62_000, 1)
        );
        assert_eq!((pushes.current(200_000).len(), pushes.bytes), (0, 0));
    }
}
