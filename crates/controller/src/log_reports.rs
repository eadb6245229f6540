//! The brokers' reports about their logs.
//!
//! A heartbeat names the broker's suspect logs, and its logs of partitions without a leader. The reports are not in
//! the metadata log: each heartbeat repeats them, so a new controller has them within a moment.

use std::collections::BTreeMap;

use klamm_metadata::TopicIdPartition;
use klamm_metadata::cluster::BrokerRegistration;
use klamm_protocol::messages::BrokerHeartbeatRequest;
use klamm_protocol::messages::broker_heartbeat_request::KlammLog;

/// The reports of all brokers.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogReports {
    pub(crate) by_broker: BTreeMap<i32, BrokerLogs>,
    /// The time of the latest heartbeat of any broker.
    pub(crate) now_ms: i64,
}

/// The latest heartbeat of one broker.
#[derive(Clone, Debug)]
pub(crate) struct BrokerLogs {
    pub(crate) broker_epoch: i64,
    /// `None` for Apache Kafka, which reports nothing.
    pub(crate) logs: Option<BTreeMap<TopicIdPartition, KlammLog>>,
}

impl LogReports {
    /// Keeps the reports of a heartbeat of the broker's present incarnation.
    pub(crate) fn keep(
        &mut self,
        broker: &BrokerRegistration,
        request: &BrokerHeartbeatRequest,
        now_ms: i64,
    ) {
        let logs = request
            .klamm_logs
            .iter()
            .map(|log| (id_of(log), log.clone()));
        let report = BrokerLogs {
            broker_epoch: broker.epoch,
            logs: request.klamm_reports_logs.then(|| logs.collect()),
        };
        self.by_broker.insert(broker.id, report);
        self.now_ms = now_ms;
    }

    pub(crate) fn forget(&mut self, broker_id: i32) {
        self.by_broker.remove(&broker_id);
    }
}

pub(crate) fn id_of(log: &KlammLog) -> TopicIdPartition {
    TopicIdPartition {
        topic_id: log.topic_id,
        partition: log.partition_index,
    }
}
