//! One page of a topic's records, newest or oldest first.
//!
//! Kafka reads only forwards, so each partition is read in windows that grow away from the start, and the
//! matches are merged by timestamp. A page ends when it is full or its time is up. Its cursor holds each
//! partition's position, so following the pages shows every match exactly once.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use klamm_client::{Consumer, Event, Records, StartAt, Topic, TopicPartition};
use tokio::time::Instant;

use super::query::{Query, read_cursor, write_cursor};
use super::{Row, SHORT_WAIT_MS, consumer, oversize_note};
use crate::limits::{FILTER_STEP, PAGE_ROWS, SEARCH_TIME};
use crate::masks::Mask;
use crate::problem::Result;
use crate::visit::Visit;

/// The first window is small, since records may be huge and partitions many.
const WINDOW_FIRST: i64 = 4;
const WINDOW_GROWTH: i64 = 4;
/// Windows stop growing after a round of this many bytes, since an unfinished window is read again.
const ROUND_BYTES: usize = 4 << 20;
/// `ROUND_BYTES` is divided by at most this, so that windows still grow in a topic with many partitions.
const ROUND_SHARES_MAX: usize = 16;

#[derive(Default)]
pub(crate) struct SearchResult {
    pub(crate) rows: Vec<Row>,
    pub(crate) records_read: usize,
    /// The start of the next page; empty after the last one.
    pub(crate) cursor: String,
    /// The partitions' ends, where a live tail takes over.
    pub(crate) ends: String,
    pub(crate) warnings: Vec<String>,
    /// Likely mistakes in the search, which matter only if it finds nothing.
    pub(crate) doubts: Vec<String>,
    pub(crate) is_filtered: bool,
    pub(crate) has_condition: bool,
    /// The offsets of the whole search, and those that its later pages have to read.
    pub(crate) offsets_total: i64,
    pub(crate) offsets_left: i64,
    /// Whether the search has read as many records as it may in one go.
    pub(crate) is_at_bound: bool,
    /// The mask of all records of the topic.
    pub(crate) mask: Mask,
}

struct Search {
    query: Query,
    consumer: Consumer,
    lanes: BTreeMap<TopicPartition, Lane>,
    is_backward: bool,
    /// The records that a search with a condition may still read; the field `read` has those of its last pages.
    read_max: usize,
    found: SearchResult,
}

/// One partition's part in a search.
struct Lane {
    unread: Range<i64>,
    /// Matches that are not on the page yet, the next one first.
    matches: VecDeque<Row>,
    window_size: i64,
}

/// Offsets that are being read. The range shrinks so that it holds at most a page of matches.
struct Window {
    range: Range<i64>,
    matches: VecDeque<Row>,
}

pub(crate) async fn search(visit: &Visit, topic: &Topic) -> Result<SearchResult> {
    let _turn = visit.search_turn().await;
    let query = Query::new(visit, topic).await?;
    let read_before = visit.fields.number("read")?.unwrap_or(0);
    let mut search = Search {
        consumer: consumer(visit, query.isolation, SHORT_WAIT_MS)?,
        read_max: query
            .filter
            .as_ref()
            .map_or(usize::MAX, |_| query.read_max.saturating_sub(read_before)),
        query,
        lanes: BTreeMap::new(),
        is_backward: !matches!(visit.fields.get("from"), "oldest" | "offset" | "time"),
        found: SearchResult::default(),
    };
    search.position(visit, &topic.name).await?;

    let deadline = Instant::now() + SEARCH_TIME;
    let scan = async move {
        tokio::time::timeout_at(deadline, search.fill_page())
            .await
            .unwrap_or(Ok(()))?;
        Ok(search.finish())
    };
    visit.scan(scan).await?
}

impl Search {
    async fn position(&mut self, visit: &Visit, topic: &str) -> Result<()> {
        let ranges = self.query.ranges(visit).await?;
        let cursor = visit
            .fields
            .has("cursor")
            .then(|| read_cursor(topic, visit.fields.get("cursor")));
        let cursor = cursor.transpose()?;
        self.found.ends = write_cursor(
            ranges
                .iter()
                .map(|(partition, range)| (partition, range.end)),
        );

        for (partition, Range { start, end }) in ranges {
            self.found.offsets_total += end - start;
            let unread = match cursor.as_ref().map(|cursor| cursor.get(&partition)) {
                None => start..end,
                // The cursor leaves out the partitions that earlier pages have finished.
                Some(None) => continue,
                Some(Some(&position)) if self.is_backward => start..position.min(end),
                // The position is not raised to `start`. The start of a search by age moves on between its pages,
                // and records would be skipped.
                Some(Some(&position)) => position..end,
            };
            self.lanes.insert(
                partition,
                Lane {
                    unread,
                    matches: VecDeque::new(),
                    window_size: WINDOW_FIRST,
                },
            );
        }
        Ok(())
    }

    /// Cancel safe: a lane changes only when its window is complete.
    async fn fill_page(&mut self) -> Result<()> {
        // A search with a condition reports its progress in short steps. It pauses only between rounds.
        let pause = self
            .query
            .filter
            .as_ref()
            .map(|_| Instant::now() + FILTER_STEP);

        while self.found.rows.len() < PAGE_ROWS {
            if self.lanes.values().any(|lane| lane.lacks(1)) {
                self.found.is_at_bound = self.found.records_read >= self.read_max;
                if self.found.is_at_bound || pause.is_some_and(|pause| Instant::now() > pause) {
                    break;
                }
                self.read_round().await?;
            } else if !self.take_next() {
                break;
            }
        }
        Ok(())
    }

    /// Moves the next match onto the page. Returns whether there was one.
    fn take_next(&mut self) -> bool {
        let ready = self
            .lanes
            .values_mut()
            .filter(|lane| !lane.matches.is_empty());
        let time = |lane: &&mut Lane| lane.matches[0].timestamp_ms;
        let Some(lane) = (if self.is_backward {
            ready.max_by_key(time)
        } else {
            ready.min_by_key(time)
        }) else {
            return false;
        };
        self.found.rows.extend(lane.matches.pop_front());
        true
    }

    /// Reads one window of each lane that lacks matches. The caller has checked that there is such a lane, and that
    /// `read_max` is not reached.
    async fn read_round(&mut self) -> Result<()> {
        // With a filter the time may run out in other partitions, so each one collects a whole page.
        let wanted = if self.query.is_filtered() {
            PAGE_ROWS
        } else {
            1
        };
        let lacking = || self.lanes.iter().filter(|(_, lane)| lane.lacks(wanted));
        let size_max = (self.read_max - self.found.records_read).div_ceil(lacking().count());
        let mut windows: BTreeMap<_, _> = lacking()
            .map(|(partition, lane)| (partition.clone(), lane.window(self.is_backward, size_max)))
            .collect();

        self.consumer.assign(
            windows
                .iter()
                .map(|(name, window)| (name.clone(), StartAt::Offset(window.range.start))),
        )?;
        // Earlier rounds have paused the partitions whose windows were complete.
        self.consumer.resume(&self.consumer.assignment())?;

        let mut bytes = BTreeMap::<_, usize>::new();
        let share = ROUND_BYTES / windows.len().min(ROUND_SHARES_MAX);
        while !windows.is_empty() {
            // This yields a partition whose window is complete.
            let partition = match self.consumer.next().await? {
                Event::Records(records) => {
                    let Some(window) = windows.get_mut(records.partition()) else {
                        continue;
                    };
                    *bytes.entry(records.partition().partition).or_default() +=
                        self.scan(&records, window).await?;
                    if records.next_offset() < window.range.end {
                        continue;
                    }
                    records.partition().clone()
                }
                Event::EndOfPartition { partition, .. } => partition,
                _ => continue,
            };

            if let Some((window, lane)) = windows
                .remove(&partition)
                .zip(self.lanes.get_mut(&partition))
            {
                lane.absorb(window, self.is_backward);
                if bytes
                    .get(&partition.partition)
                    .is_none_or(|bytes| *bytes < share)
                {
                    lane.window_size = lane.window_size.saturating_mul(WINDOW_GROWTH);
                }
            }

            // The seek only frees the batches that were fetched ahead. The next round sets the offset again.
            self.consumer.seek(&partition, StartAt::Offset(0))?;
            self.consumer.pause(&[partition])?;
        }
        Ok(())
    }

    /// Collects a batch's matches. Returns the bytes that it looked at.
    async fn scan(&mut self, records: &Records, window: &mut Window) -> Result<usize> {
        if let Some(note) = oversize_note(records) {
            let notes = &mut self.query.warnings;
            if !notes.contains(&note) && notes.len() < PAGE_ROWS {
                notes.push(note);
            }
            // Decompression never waits, so the search's time limit needs a chance to act.
            tokio::task::yield_now().await;
            return Ok(0);
        }

        let mut bytes = 0;
        for record in records {
            let record = record?;
            if !window.range.contains(&record.offset) {
                continue;
            }
            self.found.records_read += 1;
            bytes += size_of_val(&record) + record.value.map_or(0, <[u8]>::len);
            if let Some(row) = self.query.row(records.partition().partition, &record).await {
                window.add(row, self.is_backward);
            }
        }
        Ok(bytes)
    }

    fn finish(mut self) -> SearchResult {
        while self.found.rows.len() < PAGE_ROWS && self.take_next() {}

        let open = self
            .lanes
            .iter()
            .filter_map(|(name, lane)| Some((name, lane.position(self.is_backward)?)));
        let offsets_left = self
            .lanes
            .values()
            .map(|lane| lane.left(self.is_backward))
            .sum();
        let cursor = write_cursor(open);
        let mask = self.query.reader.mask().clone();
        SearchResult {
            cursor,
            offsets_left,
            mask,
            doubts: self.query.doubts(),
            is_filtered: self.query.is_filtered(),
            has_condition: self.query.filter.is_some(),
            warnings: self.query.into_warnings(),
            ..self.found
        }
    }
}

impl Lane {
    fn lacks(&self, matches: usize) -> bool {
        self.matches.len() < matches && !self.unread.is_empty()
    }

    fn window(&self, is_backward: bool, size_max: usize) -> Window {
        let Range { start, end } = self.unread;
        let size = self
            .window_size
            .min(end - start)
            .min(size_max.try_into().unwrap_or(i64::MAX));
        Window {
            range: if is_backward {
                end - size..end
            } else {
                start..start + size
            },
            matches: VecDeque::new(),
        }
    }

    fn absorb(&mut self, window: Window, is_backward: bool) {
        if is_backward {
            self.unread.end = window.range.start;
            self.matches.extend(window.matches.into_iter().rev());
        } else {
            self.unread.start = window.range.end;
            self.matches.extend(window.matches);
        }
    }

    /// Returns how many offsets the next pages have to read.
    fn left(&self, is_backward: bool) -> i64 {
        let distance = |position| {
            if is_backward {
                position - self.unread.start
            } else {
                self.unread.end - position
            }
        };
        self.position(is_backward).map_or(0, distance)
    }

    /// Returns where the next page begins; `None` if the partition has no more to show.
    fn position(&self, is_backward: bool) -> Option<i64> {
        match self.matches.front() {
            Some(row) => Some(row.offset + i64::from(is_backward)),
            None if self.unread.is_empty() => None,
            None => Some(if is_backward {
                self.unread.end
            } else {
                self.unread.start
            }),
        }
    }
}

impl Window {
    fn add(&mut self, row: Row, is_backward: bool) {
        if self.matches.len() < PAGE_ROWS {
            self.matches.push_back(row);
        } else if is_backward {
            self.matches.pop_front();
            self.matches.push_back(row);
            self.range.start = self.matches[0].offset;
        } else {
            self.range.end = row.offset;
        }
    }
}
