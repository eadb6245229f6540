//! Bugs of followers that keep several fetches in flight, and of their leaders.

use std::collections::BTreeMap;

use klamm_protocol::messages::fetch_response::{KlammRun, PartitionData};
use klamm_protocol::messages::{FetchRequest, FetchResponse, IncrementalAlterConfigsRequest};
use klamm_protocol::{ApiKey, Records, Uuid};
use klamm_records::batches;

use super::relay::continuing;
use super::rewrite::change;
use super::{Plant, Plants};
use crate::call::Call;
use crate::check::read;

/// By follower, topic and partition.
pub(super) type Pipelined = BTreeMap<(i32, Uuid, i32), Sent>;

/// What leaders have sent to one replica.
#[derive(Default)]
pub(super) struct Sent {
    /// The run of the latest answer.
    run: KlammRun,
    /// Where its log ended when it was told to truncate.
    diverged_end_offset: Option<i64>,
    /// The latest records.
    records: Vec<u8>,
}

impl Plants {
    pub(super) fn on_pipeline_request(&self, key: ApiKey, version: i16, body: &mut Vec<u8>) {
        match key {
            ApiKey::Fetch if self.is(Plant::AckBeforeAppend) => {
                change::<FetchRequest<'_>>(body, version, |request| {
                    self.acknowledge_all_sent(request)
                });
            }
            ApiKey::Fetch if self.is(Plant::WindowIgnored) => {
                change::<FetchRequest<'_>>(body, version, |request| {
                    if request.klamm_pipeline.fetches > 0 {
                        request.klamm_pipeline.window_bytes = i32::MAX;
                    }
                });
            }
            ApiKey::IncrementalAlterConfigs if self.is(Plant::ThrottleIgnored) => {
                change::<IncrementalAlterConfigsRequest<'_>>(body, version, |request| {
                    let configs = request
                        .resources
                        .iter_mut()
                        .flat_map(|resource| &mut resource.configs);
                    for rate in configs.filter(|config| config.name.ends_with(".throttled.rate")) {
                        rate.value = Some("1000000000".into());
                    }
                });
            }
            _ => {}
        }
    }

    pub(super) fn on_pipeline_response(&self, call: &Call, body: &mut Vec<u8>) {
        let plant: fn(&mut Sent, &mut PartitionData<'_>) = match self.plant {
            Some(Plant::AckBeforeAppend) => note_run,
            Some(Plant::TruncationVoidsNothing) => go_on_behind_truncation,
            Some(Plant::OldEpochInFlight) => deliver_old_epoch,
            _ => return,
        };
        if call.key != ApiKey::Fetch {
            return;
        }
        let Some(request) = read::<FetchRequest<'_>>(&call.request, call) else {
            return;
        };

        let follower = request.replica_state.replica_id;
        let mut pipelined = self.pipelined.lock();
        change::<FetchResponse<'_>>(body, call.version, |response| {
            for topic in &mut response.responses {
                for data in &mut topic.partitions {
                    if data.klamm_run.number != 0 {
                        let replica = (follower, topic.topic_id, data.partition_index);
                        plant(pipelined.entry(replica).or_default(), data);
                    }
                }
            }
        });
    }

    fn acknowledge_all_sent(&self, request: &mut FetchRequest<'_>) {
        let follower = request.replica_state.replica_id;
        let pipelined = self.pipelined.lock();
        for topic in &mut request.topics {
            for asked in &mut topic.partitions {
                let sent = pipelined.get(&(follower, topic.topic_id, asked.partition));
                if let Some(sent) = sent.filter(|sent| sent.run.number == asked.klamm_run) {
                    asked.fetch_offset = asked.fetch_offset.max(sent.run.next_offset);
                }
            }
        }
    }
}

fn note_run(sent: &mut Sent, data: &mut PartitionData<'_>) {
    sent.run = data.klamm_run.clone();
}

/// Leaves the batches before the follower's former end out of the answer that reaches beyond it.
fn go_on_behind_truncation(sent: &mut Sent, data: &mut PartitionData<'_>) {
    if data.diverging_epoch.end_offset >= 0 {
        sent.diverged_end_offset = Some(data.klamm_run.fetch_offset);
    }
    let Some(former_end_offset) = sent.diverged_end_offset else {
        return;
    };

    let mut kept = Vec::new();
    for batch in batches(records_of(data)).map_while(Result::ok) {
        if batch.header().base_offset >= former_end_offset {
            kept.extend(batch.header().write());
            kept.extend(batch.body());
        }
    }
    if !kept.is_empty() {
        sent.diverged_end_offset = None;
        data.records = Some(Records::Bytes(kept.into()));
    }
}

/// Replaces the first records of a new epoch by the last ones of the epoch before it.
fn deliver_old_epoch(sent: &mut Sent, data: &mut PartitionData<'_>) {
    let Some(epoch) = first_epoch(records_of(data)) else {
        return;
    };

    let earlier = std::mem::replace(&mut sent.records, records_of(data).to_vec());
    if first_epoch(&earlier).is_some_and(|earlier_epoch| earlier_epoch < epoch) {
        let forged = continuing(data.klamm_run.fetch_offset, epoch, &earlier);
        data.records = Some(Records::Bytes(forged.into()));
    }
}

fn first_epoch(records: &[u8]) -> Option<i32> {
    let first = batches(records).next()?.ok()?;
    Some(first.header().partition_leader_epoch)
}

fn records_of<'d>(data: &'d PartitionData<'_>) -> &'d [u8] {
    let records = data.records.as_ref();
    records.and_then(Records::as_bytes).unwrap_or_default()
}
