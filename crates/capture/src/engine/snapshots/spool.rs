//! Holds the rows of a copy's table without a key, from the one query that reads them to their chunks.
//!
//! No query can continue such a table where another has ended. And a query that stayed open would
//! keep its lock while the snapshot waits for the brokers or for its budget. So the rows are received
//! at once, and all but the last page go to a temporary file. A restart reads the table again.

use std::collections::BTreeMap;
use std::io::SeekFrom;

use bytes::{Buf, BufMut, Bytes};
use klamm_columns::copy::ROW_NUMBER;
use klamm_connect_api::{Context, Error};
use tokio::fs::File;
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};

use crate::engine::{Backlog, Job, Name};
use crate::limits::{EVENT_BATCH_BYTES, SPOOL_PAGE_ROWS};

const FAILED: &str =
    "cannot use the temporary file that buffers the rows of a table without a key; check TMPDIR";

/// The spools by their tables, each with the definition `D` that its rows have.
pub(crate) struct Spools<D>(BTreeMap<Name, (D, Spool)>);

#[derive(Default)]
pub(crate) struct Spool {
    /// Tells it from the spools of earlier attempts, whose pages a job may name.
    id: String,
    file: Option<File>,
    /// The end of each page in the file, and the count of the rows up to there.
    ends: Vec<(u64, usize)>,
    /// The page after those. Each row follows its length.
    last: Vec<u8>,
    rows: usize,
}

/// The rows of one chunk, as the database has sent them.
pub(crate) struct Page {
    pub(crate) rows: Vec<Bytes>,
    /// The number of its first row in the table, from 1.
    pub(crate) first_number: i64,
    pub(crate) table_rows: u64,
    /// The job's [`after`](Job::after) for the next page. `None` for the last one.
    pub(crate) after: Option<Vec<(String, String)>>,
}

impl<D> Default for Spools<D> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<D: PartialEq> Spools<D> {
    /// Returns an empty spool for all rows of a job's table. `None` if the job continues in the one
    /// that it has.
    pub(crate) fn begin(&mut self, job: &Job, definition: D) -> Option<&mut Spool> {
        if let Some((known, spool)) = self.0.get(&job.table)
            && *known == definition
            && spool.next_page(job).is_some()
        {
            return None;
        }

        let spool = Spool {
            id: jiff::Timestamp::now().as_nanosecond().to_string(),
            ..Spool::default()
        };
        self.0.insert(job.table.clone(), (definition, spool));
        self.0.get_mut(&job.table).map(|(_, spool)| spool)
    }

    /// Returns a job's next page, after [`Self::begin`]. It is the same one until the job advances.
    pub(crate) async fn page(&mut self, job: &Job) -> Result<Page, Error> {
        let (_, spool) = self.0.get_mut(&job.table).expect("the spool has begun");
        let index = spool.next_page(job).unwrap_or(0);
        spool.page(index).await.context(FAILED)
    }

    /// Frees the spools of the tables that no job reads.
    pub(crate) fn prune(&mut self, backlog: &Backlog) {
        self.0
            .retain(|table, _| backlog.jobs().any(|job| job.table == *table));
    }
}

impl Spool {
    pub(crate) async fn push(&mut self, row: &[u8]) -> Result<(), Error> {
        let (_, written_rows) = self.start_of(self.ends.len());
        if self.rows - written_rows >= SPOOL_PAGE_ROWS || self.last.len() >= EVENT_BATCH_BYTES {
            self.write_page().await.context(FAILED)?;
        }

        self.last.put_u64(row.len() as u64);
        self.last.extend(row);
        self.rows += 1;
        Ok(())
    }

    async fn write_page(&mut self) -> std::io::Result<()> {
        let (start, _) = self.start_of(self.ends.len());
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(File::from_std(tempfile::tempfile()?)),
        };
        file.write_all(&self.last).await?;
        file.flush().await?;

        self.ends.push((start + self.last.len() as u64, self.rows));
        self.last.clear();
        Ok(())
    }

    /// Returns where a page begins in the file, and the count of the rows before it.
    fn start_of(&self, index: usize) -> (u64, usize) {
        index
            .checked_sub(1)
            .map_or((0, 0), |before| self.ends[before])
    }

    /// `None` unless the job's last chunk came from this spool.
    fn next_page(&self, job: &Job) -> Option<usize> {
        let (id, index) = job.after.first()?.1.split_once(':')?;
        if id != self.id {
            return None;
        }
        index.parse().ok()
    }

    async fn page(&mut self, index: usize) -> std::io::Result<Page> {
        let (start, earlier_rows) = self.start_of(index);
        let mut bytes = match self.ends.get(index).zip(self.file.as_mut()) {
            Some(((end, _), file)) => {
                let mut bytes = vec![0; (end - start) as usize];
                file.seek(SeekFrom::Start(start)).await?;
                file.read_exact(&mut bytes).await?;
                Bytes::from(bytes)
            }
            None => Bytes::copy_from_slice(&self.last),
        };

        let mut rows = Vec::new();
        while !bytes.is_empty() {
            let size = bytes.get_u64() as usize;
            rows.push(bytes.split_to(size));
        }

        let next = (ROW_NUMBER.to_owned(), format!("{}:{}", self.id, index + 1));
        Ok(Page {
            rows,
            first_number: earlier_rows as i64 + 1,
            table_rows: self.rows as u64,
            after: (index < self.ends.len()).then(|| vec![next]),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_row_comes_once_with_its_number_unless_the_definition_changes() {
        let count = 2 * SPOOL_PAGE_ROWS as i64 + 1;
        let mut job = Job::whole(Name::default(), Default::default());
        let mut spools = Spools::default();
        let spool = spools.begin(&job, "old").unwrap();
        for number in 1..=count {
            spool.push(&number.to_be_bytes()).await.unwrap();
        }

        let mut seen = 0_i64;
        loop {
            let page = spools.page(&job).await.unwrap();
            for (row, number) in page.rows.iter().zip(page.first_number..) {
                seen += 1;
                assert_eq!((number, &row[..]), (seen, &seen.to_be_bytes()[..]));
            }
            let Some(after) = page.after else { break };
            job.after = after;
            assert!(spools.begin(&job, "old").is_none());
        }
        assert_eq!(seen, count);

        spools
            .begin(&job, "new")
            .unwrap()
            .push(b"only")
            .await
            .unwrap();
        let page = spools.page(&job).await.unwrap();
        assert_eq!((page.first_number, page.rows.len()), (1, 1));
    }
}
