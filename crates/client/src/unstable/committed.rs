//! One fetch of a partition as a `read_committed` consumer sees it.

use klamm_protocol::ErrorCode;
use klamm_records::{DecompressLimits, Record, RecordError};

use super::{Fetch, FetchFrom};
use crate::consumer::aborted::{AbortedFilter, AbortedTransaction};
use crate::{BrokerConnection, RequestError};

/// Batches below a partition's last stable offset.
#[derive(Debug)]
pub struct Committed {
    from_offset: i64,
    bytes: Vec<u8>,
    aborted: Vec<AbortedTransaction>,
}

impl Committed {
    /// Fetches without waiting for new records. The inner error is the leader's refusal.
    pub async fn fetch(
        leader: &BrokerConnection,
        from: FetchFrom<'_>,
        max_bytes: i32,
    ) -> Result<Result<Self, ErrorCode>, RequestError> {
        let fetch = Fetch {
            is_committed_only: true,
            ..Fetch::new(vec![from], max_bytes, 0)
        };
        let fetched = fetch.send(leader, Vec::new()).await?;

        Ok(fetched.error_code.check().and_then(|()| {
            let answer = fetched
                .partitions
                .first()
                .ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
            answer.error_code.check()?;
            let aborted = answer.aborted.iter();
            let aborted = aborted.map(|run| AbortedTransaction {
                producer_id: run.producer_id,
                first_offset: run.first_offset,
            });
            Ok(Self {
                from_offset: from.offset,
                bytes: fetched.batches(answer).to_vec(),
                aborted: aborted.collect(),
            })
        }))
    }

    /// Returns the size of the batches.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Visits each committed record, and returns the offset behind the batches.
    pub fn read(self, visit: &mut (dyn FnMut(&Record<'_>) + Send)) -> Result<i64, RecordError> {
        let mut filter = AbortedFilter::new(self.aborted);
        let mut next_offset = self.from_offset;
        // Apache Kafka may cut the last batch short.
        for batch in klamm_records::batches(&self.bytes).map_while(Result::ok) {
            next_offset = batch.header().next_offset();
            if filter.is_aborted(&batch) || batch.header().attributes.is_control() {
                continue;
            }

            let mut records = batch.records(DecompressLimits::default())?;
            while let Some(record) = records.next_record()? {
                if record.offset >= self.from_offset {
                    visit(&record);
                }
            }
        }
        Ok(next_offset)
    }
}
