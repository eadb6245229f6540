//! The live tail. If a topic is faster than a person can read, the tail jumps to its end and says so.

use std::collections::VecDeque;

use klamm_backlog::offsets::look_up;
use klamm_client::{Consumer, Event, OffsetSpec, StartAt};
use klamm_http::budget::Share;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::query::{Query, read_cursor, write_cursor};
use super::{Layout, Row, consumer, oversize_note};
use crate::cluster::Offsets;
use crate::limits::{PAGE_ROWS, TAIL_BYTES_MAX, TAIL_INTERVAL};
use crate::problem::Result;
use crate::visit::Visit;

pub(crate) struct Tail {
    query: Query,
    layout: Layout,
    consumer: Consumer,
    positions: Offsets,
    _share: Share,
}

#[derive(Default)]
pub(crate) struct News {
    /// The newest first.
    pub(crate) rows: VecDeque<Row>,
    pub(crate) layout: Layout,
    /// Whether records after these were skipped.
    pub(crate) has_gap: bool,
    /// Names a batch after these that is too large to show.
    pub(crate) oversize_note: Option<String>,
}

impl Tail {
    /// Begins at `resumed`, or else at the address's cursor. Partitions that neither names begin at their end.
    pub(crate) async fn open(visit: &Visit, topic: &str, resumed: &str) -> Result<Self> {
        super::picker::require_committed(visit)?;
        let _share = visit.take(&visit.console.budgets.tails)?;
        let query = Query::new(visit, &*visit.cluster.topic(topic).await?).await?;
        let consumer = consumer(visit, query.isolation, TAIL_INTERVAL.as_millis() as i32)?;

        let mut tail = Self {
            query,
            layout: Layout::of(&visit.fields, &[])?,
            consumer,
            positions: Offsets::new(),
            _share,
        };
        tail.seek(read_cursor(
            topic,
            if resumed.is_empty() {
                visit.fields.get("cursor")
            } else {
                resumed
            },
        )?)
        .await?;
        Ok(tail)
    }

    pub(crate) fn cursor(&self) -> String {
        write_cursor(
            self.positions
                .iter()
                .map(|(partition, offset)| (partition, *offset)),
        )
    }

    /// Returns the matches of the next interval, which may be none.
    pub(crate) async fn next(mut self, visit: &Visit) -> Result<(Self, News)> {
        visit
            .scan(async move { self.read().await.map(|news| (self, news)) })
            .await?
    }

    async fn read(&mut self) -> Result<News> {
        // The visitor may lose the right to see masked fields while the tail runs.
        self.query.reader.refresh().await?;

        let deadline = Instant::now() + TAIL_INTERVAL;
        let mut news = News {
            layout: self.layout.clone(),
            ..News::default()
        };
        let mut bytes = 0;
        while !news.has_gap && Instant::now() < deadline {
            let Ok(event) = timeout_at(deadline, self.consumer.next()).await else {
                break;
            };
            let Event::Records(records) = event? else {
                continue;
            };

            // The batch is skipped. Its note stands after all rows of this interval, so no more are read.
            if let Some(note) = oversize_note(&records) {
                news.oversize_note = Some(note);
                self.positions
                    .insert(records.partition().clone(), records.next_offset());
                break;
            }

            for record in &records {
                let Some(row) = self
                    .query
                    .row(records.partition().partition, &record?)
                    .await
                else {
                    continue;
                };
                if news.rows.len() == PAGE_ROWS {
                    news.has_gap = true;
                    break;
                }
                news.rows.push_front(row);
            }

            // The check comes before the batch is counted, so one large batch alone makes no gap.
            news.has_gap |= bytes > TAIL_BYTES_MAX;
            bytes += records.size();
            self.positions
                .insert(records.partition().clone(), records.next_offset());
        }

        // A busy topic gets one update per interval too. After a gap, the seek without offsets takes all partitions
        // to their ends.
        sleep_until(deadline).await;
        if news.has_gap {
            self.seek(Offsets::new()).await?;
        }
        Ok(news)
    }

    async fn seek(&mut self, wanted: Offsets) -> Result<()> {
        let admin = self.consumer.admin();
        let query = &self.query;
        self.positions = look_up(
            &admin,
            &query.partitions,
            OffsetSpec::Latest,
            query.isolation,
        )
        .await?;

        for (partition, end) in &mut self.positions {
            *end = wanted
                .get(partition)
                .map_or(*end, |offset| (*offset).min(*end));
        }
        Ok(self.consumer.assign(
            self.positions
                .iter()
                .map(|(name, at)| (name.clone(), StartAt::Offset(*at))),
        )?)
    }
}
