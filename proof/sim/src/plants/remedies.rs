//! Bugs of the remedies for sick nodes. They change the requests between brokers and controllers on other nodes.

use klamm_protocol::ApiKey;
use klamm_protocol::extensions::ReportHealthRequest;
use klamm_protocol::messages::{BrokerHeartbeatRequest, FetchResponse};

use super::rewrite::change;
use super::{Plant, Plants};
use crate::call::Call;

/// The broker whose reports still arrive when each node judges only itself.
const HEARD_BROKER: i32 = 4;

impl Plants {
    pub(super) fn on_remedy_request(&self, key: ApiKey, version: i16, body: &mut Vec<u8>) {
        if key == ApiKey::ReportHealth && self.plant.is_some() {
            change::<ReportHealthRequest>(body, version, |report| self.change_report(report));
        }
        if key == ApiKey::BrokerHeartbeat && self.is(Plant::SickNodeStaysAway) {
            change::<BrokerHeartbeatRequest>(body, version, |heartbeat| {
                heartbeat.want_fence |= self.once_sick.lock().contains(&heartbeat.broker_id);
            });
        }
    }

    fn change_report(&self, report: &mut ReportHealthRequest) {
        if report.is_prepared {
            self.once_sick.lock().insert(report.broker_id);
        }
        if self.is(Plant::SharedFaultUnseen) && report.broker_id != HEARD_BROKER {
            (report.health, report.is_stale, report.directories) = (0, false, Vec::new());
        }
        if self.is(Plant::HandOverUnprepared) {
            report.lagging.clear();
        }
    }

    pub(super) fn on_remedy_response(&self, call: &Call, body: &mut Vec<u8>) {
        if call.key == ApiKey::Fetch && call.is_from_node && self.is(Plant::FullReplicaUntold) {
            change::<FetchResponse<'_>>(body, call.version, |response| {
                let partitions = response
                    .responses
                    .iter_mut()
                    .flat_map(|topic| &mut topic.partitions);
                partitions.for_each(|partition| partition.log_start_offset = 0);
            });
        }
    }
}
