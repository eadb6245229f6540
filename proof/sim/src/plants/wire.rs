//! Bugs of the wire: records, classic groups and replication.

use std::borrow::Cow;

use klamm_protocol::messages::fetch_response::EpochEndOffset;
use klamm_protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerRegistrationRequest,
    BrokerRegistrationResponse, DeleteRecordsRequest, FetchRequest, FetchResponse,
    MetadataResponse, ProduceRequest, ProduceResponse, SyncGroupRequest, SyncGroupResponse,
    VoteResponse, alter_partition_request,
};
use klamm_protocol::{ApiKey, Decode, Reader, Uuid};

use super::rewrite::{alter, change, change_producers};
use super::{Plant, Plants};
use crate::call::Call;

/// The metadata log's topic id.
const METADATA: Uuid = Uuid::from_u128(1);

impl Plants {
    /// Changes a request on its way to the broker.
    pub(crate) fn on_request(
        &self,
        key: ApiKey,
        version: i16,
        is_from_node: bool,
        body: &mut Vec<u8>,
    ) {
        self.on_transaction_request(key, version, body);
        self.on_group_request(key, version, body);
        self.on_mirror_request(key, version, body);
        self.on_queue_request(key, version, body);
        self.on_remedy_request(key, version, body);
        self.on_pipeline_request(key, version, body);
        match is_from_node {
            true => self.on_request_of_node(key, version, body),
            false => self.on_request_of_client(key, version, body),
        }
        if key == ApiKey::Produce && self.is(Plant::DuplicateAccepted) {
            change::<ProduceRequest<'_>>(body, version, |request| {
                change_producers(request, |_| (-1, -1, -1))
            });
        }
        if key == ApiKey::Produce && self.strikes(Plant::WrongPartition, 1) {
            change::<ProduceRequest<'_>>(body, version, |request| {
                let partitions = request
                    .topic_data
                    .iter_mut()
                    .flat_map(|topic| &mut topic.partition_data);
                partitions.for_each(|partition| partition.index ^= 1);
            });
        }
        if key == ApiKey::Produce && self.is(Plant::AcksAllAsOne) {
            change::<ProduceRequest<'_>>(body, version, |request| {
                request.acks = if request.acks == 0 { 0 } else { 1 }
            });
        }
        if key == ApiKey::DeleteRecords && self.is(Plant::DeletedTooFar) {
            change::<DeleteRecordsRequest<'_>>(body, version, |request| {
                let partitions = request
                    .topics
                    .iter_mut()
                    .flat_map(|topic| &mut topic.partitions);
                partitions.for_each(|partition| partition.offset += 1);
            });
        }
    }

    fn on_request_of_node(&self, key: ApiKey, version: i16, body: &mut Vec<u8>) {
        if key == ApiKey::Fetch && self.is(Plant::DivergenceUnchecked) {
            change::<FetchRequest<'_>>(body, version, |request| {
                let partitions = request
                    .topics
                    .iter_mut()
                    .flat_map(|topic| &mut topic.partitions);
                partitions.for_each(|partition| partition.last_fetched_epoch = -1);
            });
        }
        if key == ApiKey::AlterPartition && self.is(Plant::StaleIsr) {
            change::<AlterPartitionRequest>(body, version, |request| {
                let partitions = request
                    .topics
                    .iter_mut()
                    .flat_map(|topic| &mut topic.partitions);
                partitions.for_each(claim_all_in_sync);
            });
        }
        if key == ApiKey::BrokerRegistration && self.is(Plant::CrashUnnoticed) {
            change::<BrokerRegistrationRequest<'_>>(body, version, |request| {
                let known = self.broker_epochs.lock().get(&request.broker_id).copied();
                request.previous_broker_epoch = known.unwrap_or(request.previous_broker_epoch);
            });
        }
    }

    fn on_response_in_cluster(&self, call: &Call, body: &mut Vec<u8>) {
        if call.key == ApiKey::Vote && self.is(Plant::VoteTwice) {
            change::<VoteResponse<'_>>(body, call.version, |response| {
                let partitions = response
                    .topics
                    .iter_mut()
                    .flat_map(|topic| &mut topic.partitions);
                partitions.for_each(|partition| partition.vote_granted = true);
            });
        }
        if call.key == ApiKey::AlterPartition && self.is(Plant::LeaderLeftOut) {
            change::<AlterPartitionResponse>(body, call.version, |response| {
                for topic in &mut response.topics {
                    for partition in &mut topic.partitions {
                        partition.isr.retain(|id| *id != partition.leader_id);
                    }
                }
            });
        }
        if call.key == ApiKey::Metadata && self.strikes(Plant::TwoLeaders, 2) {
            change::<MetadataResponse<'_>>(body, call.version, |response| {
                let partitions = response
                    .topics
                    .iter_mut()
                    .flat_map(|topic| &mut topic.partitions);
                let led = partitions.filter(|partition| partition.leader_id >= 0);
                led.for_each(|partition| partition.leader_id = partition.leader_id % 3 + 1);
            });
        }
        if call.key == ApiKey::Fetch && self.strikes(Plant::HighWatermarkBack, 2) {
            change::<FetchResponse<'_>>(body, call.version, |response| {
                let partitions = response
                    .responses
                    .iter_mut()
                    .flat_map(|topic| &mut topic.partitions);
                partitions.for_each(|partition| {
                    partition.high_watermark = (partition.high_watermark - 1).max(0)
                });
            });
        }
        if call.key == ApiKey::Fetch && call.is_from_node && self.strikes(Plant::ReplicaAltered, 5)
        {
            change::<FetchResponse<'_>>(body, call.version, |response| {
                let partitions = response
                    .responses
                    .iter_mut()
                    .flat_map(|topic| &mut topic.partitions);
                partitions.for_each(|partition| alter(&mut partition.records));
            });
        }
        // A follower that hears of removed tombstones would copy the log again.
        if call.key == ApiKey::Fetch && call.is_from_node && self.is(Plant::TombstoneMissed) {
            change::<FetchResponse<'_>>(body, call.version, |response| {
                let partitions = response
                    .responses
                    .iter_mut()
                    .flat_map(|topic| &mut topic.partitions);
                for partition in partitions {
                    partition.klamm_purged_offset = partition.klamm_purged_offset.min(0);
                }
            });
        }
        if call.key == ApiKey::Fetch && call.is_from_node && self.is(Plant::TruncateToHighWatermark)
        {
            self.cut_to_high_watermark(call, body);
        }
        if call.key == ApiKey::BrokerRegistration && self.is(Plant::CrashUnnoticed) {
            let request =
                BrokerRegistrationRequest::decode(&mut Reader::new(&call.request), call.version);
            let response = BrokerRegistrationResponse::decode(&mut Reader::new(body), call.version);
            if let (Ok(request), Ok(response)) = (request, response) {
                self.broker_epochs
                    .lock()
                    .insert(request.broker_id, response.broker_epoch);
            }
        }
    }

    /// Who asks in a new leader's epoch is told to cut what is behind the high watermark that it was told
    /// last.
    fn cut_to_high_watermark(&self, call: &Call, body: &mut Vec<u8>) {
        let Ok(request) = FetchRequest::decode(&mut Reader::new(&call.request), call.version)
        else {
            return;
        };
        let mut following = self.following.lock();
        change::<FetchResponse<'_>>(body, call.version, |response| {
            for topic in response
                .responses
                .iter_mut()
                .filter(|topic| topic.topic_id != METADATA)
            {
                let asked = request
                    .topics
                    .iter()
                    .find(|asked| asked.topic_id == topic.topic_id);
                for partition in topic
                    .partitions
                    .iter_mut()
                    .filter(|it| !it.error_code.is_error())
                {
                    let index = partition.partition_index;
                    let key = (call.client.clone(), topic.topic_id, index);
                    let known = following.entry(key).or_default();
                    let told =
                        std::mem::replace(&mut known.high_watermark, partition.high_watermark);
                    // Within a session who asks as before is not named.
                    let mut asked = asked.into_iter().flat_map(|asked| &asked.partitions);
                    let Some(asked) = asked.find(|asked| asked.partition == index) else {
                        continue;
                    };
                    let epoch =
                        std::mem::replace(&mut known.leader_epoch, asked.current_leader_epoch);
                    if epoch < known.leader_epoch && told < asked.fetch_offset {
                        partition.records = None;
                        partition.diverging_epoch = EpochEndOffset {
                            epoch: asked.last_fetched_epoch,
                            end_offset: told,
                        };
                    }
                }
            }
        });
    }

    /// Changes the response to a call on its way to the client.
    pub(crate) fn on_response(&self, call: &Call, body: &mut Vec<u8>) {
        self.on_response_in_cluster(call, body);
        self.on_transaction_response(call, body);
        self.on_group_response(call, body);
        self.on_mirror_response(call, body);
        self.on_queue_response(call, body);
        self.on_remedy_response(call, body);
        self.on_relay_response(call, body);
        self.on_pipeline_response(call, body);
        if !call.is_from_node {
            self.on_response_to_client(call, body);
        }
        self.on_answer_under_way(call, body);
        if call.key == ApiKey::SyncGroup && self.is(Plant::TwoOwners) {
            self.give_first_assignment(call, body);
        }
        if call.key == ApiKey::Produce && self.strikes(Plant::WrongOffset, 5) {
            change::<ProduceResponse<'_>>(body, call.version, |response| {
                let partitions = response
                    .responses
                    .iter_mut()
                    .flat_map(|topic| &mut topic.partition_responses);
                let fine = partitions.filter(|partition| !partition.error_code.is_error());
                fine.for_each(|partition| partition.base_offset += 1);
            });
        }
    }

    fn give_first_assignment(&self, call: &Call, body: &mut Vec<u8>) {
        let request = SyncGroupRequest::decode(&mut Reader::new(&call.request), call.version);
        let Ok(request) = request else { return };
        let generation = (request.group_id.to_string(), request.generation_id);
        change::<SyncGroupResponse<'_>>(body, call.version, |response| {
            if !response.error_code.is_error() {
                let mut assignments = self.assignments.lock();
                let first = assignments
                    .entry(generation)
                    .or_insert_with(|| response.assignment.to_vec());
                response.assignment = Cow::Owned(first.clone());
            }
        });
    }
}

/// The leader says that all nodes are in sync.
fn claim_all_in_sync(partition: &mut alter_partition_request::PartitionData) {
    let is_shrinking = partition.new_isr_with_epochs.len() < 3;
    if is_shrinking {
        let state = |broker_id| alter_partition_request::BrokerState {
            broker_id,
            broker_epoch: -1,
        };
        partition.new_isr_with_epochs = (1..=3).map(state).collect();
    }
}
