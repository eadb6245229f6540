//! An hour of figures for charts, in a bounded number of series and points.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet, VecDeque};
use std::ops::Range;

use klamm_backlog::time::now_ms;

use super::Sample;
use super::past::RequestedTopics;
use crate::limits::{HISTORY, SAMPLED_NAMES_MAX, SERIES_POINTS_MAX, SHOWN_NAMES_MAX};

#[derive(Default)]
pub(crate) struct History {
    pub(crate) records: Series,
    pub(crate) bytes: Series,
    pub(crate) lag: Series,
    pub(super) topics: HashMap<String, Series>,
    pub(super) groups: HashMap<String, Series>,
    /// The age of each group's oldest unread record, in milliseconds.
    pub(crate) delays: HashMap<String, Series>,
    /// Bytes in and out per second, by broker.
    pub(crate) brokers: HashMap<i32, [Series; 2]>,
    /// Names of topics and groups that pages have shown, the latest first.
    shown: VecDeque<String>,
    pub(super) asked: RequestedTopics,
}

/// Times in milliseconds since 1970 with their values, the oldest first.
#[derive(Clone, Default)]
pub(crate) struct Series {
    pub(crate) points: Vec<(i64, f64)>,
    /// Points that were not sampled but worked out. All lie before the first of [`Self::points`].
    pub(crate) past: Vec<(i64, f64)>,
    /// When a figure last covered only some of the partitions.
    pub(crate) partial_at_ms: Option<i64>,
}

impl History {
    /// Returns a topic's records per second.
    pub(crate) fn of_topic(&mut self, name: &str) -> Series {
        self.note_shown(name);
        self.topics.get(name).cloned().unwrap_or_default()
    }

    /// Returns a group's lag.
    pub(crate) fn of_group(&mut self, name: &str) -> Series {
        self.note_shown(name);
        self.groups.get(name).cloned().unwrap_or_default()
    }

    /// Returns the time that all charts cover, so that they can be compared: from the first figure
    /// of any of them until now.
    pub(crate) fn span(&self) -> Range<i64> {
        let named = [&self.topics, &self.groups, &self.delays];
        let all = [&self.records, &self.bytes, &self.lag]
            .into_iter()
            .chain(named.into_iter().flat_map(HashMap::values))
            .chain(self.brokers.values().flatten());

        let now_ms = now_ms();
        let start_ms = all.filter_map(Series::start_ms).min().unwrap_or(now_ms);
        start_ms.max(now_ms - HISTORY.as_millis() as i64)..now_ms
    }

    pub(super) fn shown(&self) -> HashSet<String> {
        self.shown.iter().cloned().collect()
    }

    /// Adds a point to each series whose figure the sample knows. An unknown figure must not be drawn as zero.
    pub(super) fn add(&mut self, sample: &Sample) {
        let now_ms = now_ms();
        let rates = sample
            .topics
            .iter()
            .filter_map(|(name, topic)| Some((&**name, topic.records_per_second?)));
        let mut rates: Vec<_> = rates.collect();
        // A rate needs two samples. Without any rate, the total is known only for a cluster without topics.
        if !rates.is_empty() || sample.topics.is_empty() {
            self.records
                .push(now_ms, rates.iter().map(|(_, rate)| rate).sum());
            // Byte rates come from the sizes in the log directories, which the user may not be allowed to see.
            if !sample.log_dirs.is_empty() {
                self.bytes.push(
                    now_ms,
                    sample
                        .topics
                        .values()
                        .filter_map(|topic| topic.bytes_per_second)
                        .sum(),
                );
            }
        }

        // The number of series is bounded: the topics that pages have shown come first, and then the busiest.
        let shown = self.shown();
        rates.sort_by_cached_key(|(name, rate)| {
            (!shown.contains(*name), Reverse(rate.ceil() as u64), *name)
        });
        rates.truncate(SAMPLED_NAMES_MAX);
        extend(&mut self.topics, &rates, now_ms);

        // If a coordinator has not answered, the total lag would be too low.
        if sample.has_groups() {
            let lags: Vec<_> = sample
                .groups
                .keys()
                .filter_map(|id| Some((&**id, sample.lag(id)? as f64)))
                .collect();
            self.lag.push(now_ms, lags.iter().map(|(_, lag)| lag).sum());
            extend(&mut self.groups, &lags, now_ms);
            let delays = sample.groups.iter().filter_map(|(id, group)| {
                let (behind_ms, _) = group.behind()?;
                Some((&**id, behind_ms as f64))
            });
            extend(&mut self.delays, &Vec::from_iter(delays), now_ms);
            self.note_partial(sample, now_ms);
        }

        for (id, rates) in &sample.nodes.traffic {
            let of_broker = self.brokers.entry(*id).or_default();
            for (series, rate) in of_broker.iter_mut().zip(rates) {
                series.push(now_ms, *rate);
            }
        }
    }

    /// Marks the series of lags and ages for which this sample lacks partitions.
    fn note_partial(&mut self, sample: &Sample, now_ms: i64) {
        if sample.group_count > Some(sample.groups.len()) {
            self.lag.partial_at_ms = Some(now_ms);
        }

        for (id, group) in &sample.groups {
            if group.is_partial {
                self.lag.partial_at_ms = Some(now_ms);
                if let Some(series) = self.groups.get_mut(id) {
                    series.partial_at_ms = Some(now_ms);
                }
            }

            let lacks_ages = group.behind().is_some_and(|(_, is_whole)| !is_whole);
            if (group.is_partial || lacks_ages)
                && let Some(series) = self.delays.get_mut(id)
            {
                series.partial_at_ms = Some(now_ms);
            }
        }
    }

    fn note_shown(&mut self, name: &str) {
        self.shown.retain(|known| known != name);
        self.shown.push_front(name.to_owned());
        self.shown.truncate(SHOWN_NAMES_MAX);
    }
}

/// Adds a point to each named series. Series without a new value stay while there is room, so that
/// an outage does not erase them.
fn extend(all: &mut HashMap<String, Series>, values: &[(&str, f64)], now_ms: i64) {
    for (name, value) in values {
        all.entry((*name).to_owned())
            .or_default()
            .push(now_ms, *value);
    }
    if all.len() > SAMPLED_NAMES_MAX {
        all.retain(|_, series| {
            series
                .points
                .last()
                .is_some_and(|(time_ms, _)| *time_ms == now_ms)
        });
    }
}

impl Series {
    /// Adds a figure that a page has found itself, so that its chart ends with the same one.
    pub(crate) fn ending_with(mut self, now_ms: i64, value: f64) -> Self {
        self.points.retain(|(time_ms, _)| *time_ms < now_ms);
        self.points.push((now_ms, value));
        self
    }

    /// Leaves out the zeros with which the past of a young cluster begins, all but the last. They
    /// would squeeze a steady load into a spike.
    fn start_ms(&self) -> Option<i64> {
        let first_figure = self.past.iter().position(|(_, value)| *value > 0.0);
        let first = first_figure.map(|at| &self.past[at.saturating_sub(1)]);
        first.or(self.points.first()).map(|(time_ms, _)| *time_ms)
    }

    pub(super) fn set_past(&mut self, mut past: Vec<(i64, f64)>) {
        past.retain(|(time_ms, _)| {
            self.points
                .first()
                .is_none_or(|(first_ms, _)| time_ms < first_ms)
        });
        self.past = past;
    }

    /// A full series merges its two closest points. The newest point always stays as it was measured.
    fn push(&mut self, now_ms: i64, value: f64) {
        let is_kept = |(time_ms, _): &(i64, f64)| {
            (now_ms - HISTORY.as_millis() as i64..now_ms).contains(time_ms)
        };
        self.past.retain(is_kept);
        let points = &mut self.points;
        points.retain(is_kept);

        if points.len() >= SERIES_POINTS_MAX {
            let at = (2..points.len())
                .min_by_key(|at| points[*at].0 - points[at - 2].0)
                .expect("it is full");
            let [(start_ms, _), (middle_ms, first), (end_ms, second)] =
                [points[at - 2], points[at - 1], points[at]];
            // The merged value is the mean of the two, weighted by the time that each covers.
            points[at].1 = second
                + (first - second) * (middle_ms - start_ms) as f64 / (end_ms - start_ms) as f64;
            points.remove(at - 1);
        }

        points.push((now_ms, value));
    }
}

#[cfg(test)]
mod tests {
    use klamm_client::{GroupListing, TopicPartition};
    use klamm_operations::lag::Position;
    use tokio::time::Instant;

    use super::*;
    use crate::cluster::groups::GroupSample;

    #[test]
    fn a_lag_that_lacks_a_partition_is_marked() {
        let listing = GroupListing {
            id: "g".to_owned(),
            protocol_type: String::new(),
            state: String::new(),
            kind: String::new(),
            coordinator: 1,
        };
        let mut sample = Sample::default();
        let mut history = History::default();

        for end in [Some(9), None] {
            let positions = vec![
                Position::new(TopicPartition::new("t", 0), Some(0), Some(5), Some(5)),
                Position::new(TopicPartition::new("t", 1), Some(0), end, end),
            ];
            let group = GroupSample::new(&listing, positions, None, Instant::now());
            sample.groups.insert(listing.id.clone(), group);
            sample.group_count = Some(1);
            history.add(&sample);

            assert_eq!(history.of_group("g").partial_at_ms.is_some(), end.is_none());
            assert_eq!(history.lag.partial_at_ms.is_some(), end.is_none());
        }
    }

    #[test]
    fn a_lag_that_lacks_a_partition_is_never_0() {
        let listing = GroupListing {
            id: "g".to_owned(),
            protocol_type: "share".to_owned(),
            state: String::new(),
            kind: String::new(),
            coordinator: 1,
        };
        for (end, expected) in [(0, Some(0)), (9, None)] {
            let positions = vec![
                Position::new(TopicPartition::new("t", 0), Some(5), Some(5), Some(0)),
                Position::new(TopicPartition::new("t", 1), None, Some(end), None),
            ];
            let group = GroupSample::new(&listing, positions, None, Instant::now());
            assert_eq!(group.lag(), expected);
            assert_eq!(group.lags.get("t").copied(), expected);
            assert_eq!(group.behind().map(|(ms, _)| ms), expected);
        }
    }

    #[test]
    fn a_series_covers_an_hour_evenly_in_bounded_points() {
        let mut series = Series::default();
        (0..=5000).for_each(|step| series.push(step * 2000, (step % 2 * 10) as f64));
        let points = series.points;
        assert!(points.len() <= SERIES_POINTS_MAX);
        assert!((6_400_000..6_500_000).contains(&points[0].0));
        assert!(
            points
                .windows(2)
                .all(|pair| pair[1].0 - pair[0].0 <= 90_000)
        );
        assert!(
            points[..100]
                .iter()
                .all(|(_, mean)| (4.0..=6.0).contains(mean)),
            "{points:?}"
        );
    }
}
