//! Bugs of the scheduler, and of share groups as work queues.

use std::borrow::Cow;
use std::ops::Range;

use klamm_protocol::messages::{FetchResponse, ProduceRequest, ShareFetchResponse};
use klamm_protocol::{ApiKey, Records};
use klamm_records::BatchHeader;

use super::rewrite::{PRODUCER_AT, change, seal};
use super::{Plant, Plants};
use crate::call::Call;

/// The low byte of a batch's attributes, and its bit for transactions.
const ATTRIBUTES_AT: usize = 22;
const TRANSACTIONAL: u8 = 1 << 4;
/// Where a batch has its largest timestamp, which is its append time in an inbox.
const MAX_TIMESTAMP_AT: Range<usize> = 35..43;
const HOUR_MS: i64 = 3_600_000;
/// The last offset within 100 locks of the record that always fails.
const LAST_OFFSET_IN_SPAN: i64 = 100;
/// A steady share group reaches this offset after its first successes.
const WITHHELD_OFFSET: i64 = 50;

impl Plants {
    pub(super) fn on_queue_request(&self, key: ApiKey, version: i16, body: &mut Vec<u8>) {
        if key == ApiKey::Produce && self.is(Plant::DeliveredOutsideTransaction) {
            change::<ProduceRequest<'_>>(body, version, |request| {
                for partition in request
                    .topic_data
                    .iter_mut()
                    .flat_map(|topic| &mut topic.partition_data)
                {
                    for batch in batches(&mut partition.records)
                        .into_iter()
                        .filter(|batch| find(batch, "klamm-due-at").is_some())
                    {
                        batch[ATTRIBUTES_AT] &= !TRANSACTIONAL;
                        batch[PRODUCER_AT].fill(u8::MAX);
                        seal(batch);
                    }
                }
            });
        }
    }

    pub(super) fn on_queue_response(&self, call: &Call, body: &mut Vec<u8>) {
        let is_for_scheduler = call.key == ApiKey::Fetch && call.client.starts_with("scheduler");
        match self.plant {
            Some(Plant::OneClockTrusted) if is_for_scheduler => {
                change_fetched(call, body, |batches| {
                    for batch in batches.into_iter().filter(|batch| is_tick(batch)) {
                        let Ok(header) = BatchHeader::parse(batch) else {
                            continue;
                        };
                        batch[MAX_TIMESTAMP_AT]
                            .copy_from_slice(&(header.max_timestamp + HOUR_MS).to_be_bytes());
                        seal(batch);
                    }
                })
            }
            // A cancellation that comes together with a later tick was unread when a timer would have fired.
            Some(Plant::UnreadCancellationIgnored) if is_for_scheduler => {
                change_fetched(call, body, |batches| {
                    let from_last_tick = batches
                        .into_iter()
                        .rev()
                        .skip_while(|batch| !is_tick(batch));
                    for batch in
                        from_last_tick.filter(|batch| find(batch, "klamm-cancel").is_some())
                    {
                        if let Some(at) = find(batch, "id-") {
                            batch[at] = b'x';
                            seal(batch);
                        }
                    }
                })
            }
            Some(Plant::SpanCounted) => withhold(call, body, LAST_OFFSET_IN_SPAN + 1..i64::MAX),
            Some(Plant::ShareGroupStalled) => withhold(call, body, WITHHELD_OFFSET..i64::MAX),
            Some(Plant::JobSkipped) => withhold(call, body, WITHHELD_OFFSET..WITHHELD_OFFSET + 1),
            _ => {}
        }
    }
}

/// Removes the acquired ranges that begin at one of these offsets from a ShareFetch response.
fn withhold(call: &Call, body: &mut Vec<u8>, offsets: Range<i64>) {
    if call.key != ApiKey::ShareFetch {
        return;
    }
    change::<ShareFetchResponse<'_>>(body, call.version, |response| {
        for partition in response
            .responses
            .iter_mut()
            .flat_map(|topic| &mut topic.partitions)
        {
            partition
                .acquired_records
                .retain(|range| !offsets.contains(&range.first_offset));
        }
    });
}

fn change_fetched(call: &Call, body: &mut Vec<u8>, alter: impl Fn(Vec<&mut [u8]>)) {
    change::<FetchResponse<'_>>(body, call.version, |response| {
        let partitions = response
            .responses
            .iter_mut()
            .flat_map(|topic| &mut topic.partitions);
        partitions.for_each(|partition| alter(batches(&mut partition.records)));
    });
}

fn batches<'b>(records: &'b mut Option<Records<'_>>) -> Vec<&'b mut [u8]> {
    let Some(Records::Bytes(bytes)) = records else {
        return Vec::new();
    };
    let (mut rest, mut batches) = (Cow::to_mut(bytes).as_mut_slice(), Vec::new());
    while let Some(size) = BatchHeader::parse(rest)
        .ok()
        .map(|header| header.size())
        .filter(|size| *size <= rest.len())
    {
        let (batch, behind) = rest.split_at_mut(size);
        batches.push(batch);
        rest = behind;
    }
    batches
}

fn is_tick(batch: &[u8]) -> bool {
    find(batch, "klamm-tick").is_some()
}

fn find(batch: &[u8], text: &str) -> Option<usize> {
    batch
        .windows(text.len())
        .position(|window| window == text.as_bytes())
}
