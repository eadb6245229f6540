//! Looks for rows that polling passes over, and warns of them.
//!
//! A feed is a polled table or query, and its position is the ordering value of the last row that was read.

use std::time::Instant;

use klamm_connect_api::data::Value;
use klamm_connect_api::{Context, Error, Warnings};

use super::database::cell_text;
use super::feed::{Feed, INCREMENTING, Pager};

/// The state of a feed's probes.
#[derive(Default)]
pub(super) struct Probes {
    pub(super) last: Option<Instant>,
    /// The rows that the feed has read.
    pub(super) rows: usize,
    /// The position and `rows` at the last two recounts, the older first. So each row is counted again for at least
    /// one whole interval.
    marks: Vec<(Option<Value>, usize)>,
}

impl Pager {
    /// Fails if the feed cannot be read, and warns of rows that have no position in its order.
    pub(super) async fn probe(&mut self, feed: &Feed, warnings: &Warnings) -> Result<(), Error> {
        let name = &feed.name;
        let from = &feed.from;
        let column = feed
            .order
            .first()
            .map_or_else(|| "1".to_owned(), |(_, columns)| self.expression(columns));
        let query = format!("SELECT 1 FROM {from} WHERE {column} IS NULL LIMIT 1");
        if self.number(feed, query).await? > 0 {
            warnings.set(
                name,
                &format!("{name} has rows in which {column} is null; they are not read"),
            );
        }
        Ok(())
    }

    /// Warns of rows below the position of `mode=incrementing` that were not read. Times have a delay instead, and
    /// do not go back with a restore.
    pub(super) async fn recount(
        &mut self,
        feed: &mut Feed,
        warnings: &Warnings,
    ) -> Result<(), Error> {
        let [(INCREMENTING, columns)] = feed.order.as_slice() else {
            return Ok(());
        };

        let column = self.expression(columns);
        let position = feed.position.get(INCREMENTING).cloned();
        // The count begins at the older mark. If no row was read since then, there is nothing to count.
        let oldest = feed
            .probes
            .marks
            .first()
            .cloned()
            .filter(|(_, rows)| *rows < feed.probes.rows);
        // Only the newer mark stays, beside the one of this recount.
        feed.probes
            .marks
            .drain(..feed.probes.marks.len().saturating_sub(1));
        feed.probes.marks.push((position.clone(), feed.probes.rows));
        // `bound` gives the position as an SQL literal. A feed that has never read a row has none.
        let Some(last) = position.map(|position| self.bound(&position)) else {
            return Ok(());
        };

        let name = &feed.name;
        let from = &feed.from;
        // The first check finds a table that ends below the position. It sorts, because PostgreSQL has no MAX of
        // every type that it can order.
        let top = format!(
            "SELECT {column} AS top FROM {from} WHERE {column} IS NOT NULL ORDER BY 1 DESC LIMIT 1"
        );
        let query = format!("SELECT 1 FROM ({top}) AS counted WHERE top < {last}");
        if self.number(feed, query).await? > 0 {
            let message = format!(
                "all rows of {name} have a lower {column} than its offset {last}. If the table was restored or its \
                 sequence was reset, reset the offsets, because new rows up to that value are not read. If only its \
                 newest rows were deleted, nothing is missed, and a restart of the task ends this warning"
            );
            warnings.set(&format!("{name} behind"), &message);
        }

        // The second check finds more rows between the mark and the position than the feed has read there.
        let Some((first, rows)) = oldest else {
            return Ok(());
        };
        let above = first
            .map(|first| format!("{column} > {} AND ", self.bound(&first)))
            .unwrap_or_default();
        let range = format!("{above}{column} <= {last}");
        let query = format!("SELECT COUNT(*) FROM {from} WHERE {range}");
        let rows_read = feed.probes.rows - rows;
        if self.number(feed, query).await? > rows_read {
            let message = format!(
                "{name} has rows with {range} that were not read, because they committed after a row with a higher \
                 value. Set the offset back to read them; to avoid this, use timestamp+incrementing with a delay, or \
                 change data capture"
            );
            warnings.set(&format!("{name} late"), &message);
        }
        Ok(())
    }

    /// Returns 0 if the query finds no row.
    async fn number(&mut self, feed: &Feed, query: String) -> Result<usize, Error> {
        let failed = format!("could not read {}", feed.name);
        let rows = self.database.query(query).await.context(&failed)?.rows;
        rows.first().map_or(Ok(0), |row| {
            cell_text(row, 0).parse::<usize>().context(failed)
        })
    }
}
