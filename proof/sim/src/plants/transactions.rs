//! Bugs of transactions.

use klamm_protocol::ApiKey;
use klamm_protocol::messages::{
    EndTxnRequest, EndTxnResponse, FetchRequest, FetchResponse, InitProducerIdResponse,
    OffsetFetchRequest, ProduceRequest, TxnOffsetCommitRequest, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};

use super::rewrite::{change, change_producers};
use super::{Plant, Plants};
use crate::call::Call;
use crate::check::read;

/// No real producer id has this bit, so a marker with it ends no transaction.
const NOBODY: i64 = 1 << 40;

impl Plants {
    pub(super) fn on_transaction_request(&self, key: ApiKey, version: i16, body: &mut Vec<u8>) {
        match key {
            ApiKey::EndTxn if self.strikes(Plant::AbortCommits, 30) => {
                change::<EndTxnRequest<'_>>(body, version, |request| request.committed = true);
            }
            ApiKey::Fetch if self.is(Plant::OpenTransactionServed) => {
                change::<FetchRequest<'_>>(body, version, |request| request.isolation_level = 0);
            }
            ApiKey::OffsetFetch if self.is(Plant::UnstableOffsetServed) => {
                change::<OffsetFetchRequest<'_>>(body, version, |request| {
                    request.require_stable = false
                });
            }
            ApiKey::WriteTxnMarkers if self.strikes(Plant::MarkerLost, 50) => {
                change::<WriteTxnMarkersRequest<'_>>(body, version, |request| {
                    let after_failover = request
                        .markers
                        .iter_mut()
                        .filter(|it| it.coordinator_epoch > 0);
                    after_failover.for_each(|marker| marker.producer_id |= NOBODY);
                });
            }
            ApiKey::WriteTxnMarkers if self.strikes(Plant::HalfCommitted, 5) => {
                change::<WriteTxnMarkersRequest<'_>>(body, version, |request| {
                    request
                        .markers
                        .iter_mut()
                        .for_each(|marker| marker.transaction_result = false);
                });
            }
            _ => self.defeat_fencing(key, version, body),
        }
    }

    fn defeat_fencing(&self, key: ApiKey, version: i16, body: &mut Vec<u8>) {
        let newest = |id, epoch| {
            self.producer_epochs
                .lock()
                .get(&id)
                .copied()
                .unwrap_or(epoch)
        };
        match key {
            ApiKey::Produce if self.is(Plant::FencedProducerWrites) => {
                change::<ProduceRequest<'_>>(body, version, |request| {
                    change_producers(request, |(id, epoch, sequence)| {
                        (id, newest(id, epoch), sequence)
                    });
                });
            }
            ApiKey::TxnOffsetCommit if self.is(Plant::FencedProducerCommits) => {
                change::<TxnOffsetCommitRequest<'_>>(body, version, |request| {
                    request.producer_epoch = newest(request.producer_id, request.producer_epoch);
                });
            }
            ApiKey::TxnOffsetCommit
                if self.is(Plant::FencedMemberCommits) || self.is(Plant::FencedInstanceCommits) =>
            {
                change::<TxnOffsetCommitRequest<'_>>(body, version, |request| {
                    (request.member_id, request.generation_id_or_member_epoch) = ("".into(), -1);
                });
            }
            _ => {}
        }
    }

    pub(super) fn on_transaction_response(&self, call: &Call, body: &mut Vec<u8>) {
        match call.key {
            ApiKey::InitProducerId => {
                let told = read::<InitProducerIdResponse>(body, call);
                self.producer_epochs
                    .lock()
                    .extend(told.map(|it| (it.producer_id, it.producer_epoch)));
            }
            ApiKey::EndTxn => {
                let told = read::<EndTxnResponse>(body, call);
                self.producer_epochs
                    .lock()
                    .extend(told.map(|it| (it.producer_id, it.producer_epoch)));
            }
            ApiKey::Fetch if self.forgets_aborts_for(call) => {
                change::<FetchResponse<'_>>(body, call.version, |response| {
                    let partitions = response
                        .responses
                        .iter_mut()
                        .flat_map(|topic| &mut topic.partitions);
                    partitions.for_each(|partition| partition.aborted_transactions = None);
                });
            }
            ApiKey::WriteTxnMarkers if self.is(Plant::MarkerLost) => {
                change::<WriteTxnMarkersResponse<'_>>(body, call.version, |response| {
                    response
                        .markers
                        .iter_mut()
                        .for_each(|marker| marker.producer_id &= !NOBODY);
                });
            }
            _ => {}
        }
    }

    fn forgets_aborts_for(&self, call: &Call) -> bool {
        self.strikes(Plant::AbortForgotten, 10)
            || self.is(Plant::AbortedCounted) && call.client.starts_with("instance")
    }
}
