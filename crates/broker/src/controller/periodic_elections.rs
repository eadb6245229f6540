//! Periodic elections: leadership goes back to the preferred replicas and leaves brokers in maintenance
//! and damaged logs, and leaderless partitions get an unclean leader if their topic allows it.
//!
//! An announcement is a record that warns a leader of its replacement. The leader then lets its followers catch up,
//! so that no record with `acks=1` is lost.

use klamm_config::BrokerConfig;
use klamm_controller::{Controller, Decision};
use klamm_metadata::MetadataRecord;

use crate::limits::ANNOUNCEMENT_MS;

/// Between two looks for leaders on brokers in maintenance, and for leaders with damaged logs.
const MAINTENANCE_INTERVAL_MS: i64 = 1000;

/// The times at which the elections are due.
#[derive(Clone)]
pub(crate) struct PeriodicElections {
    /// None without `auto.leader.rebalance.enable`.
    balance_interval_ms: Option<i64>,
    unclean_interval_ms: i64,
    balance: ElectionSchedule,
    next_unclean_ms: i64,
    maintenance: ElectionSchedule,
    damage: ElectionSchedule,
}

/// Elections that replace working leaders, and so are announced first.
#[derive(Clone)]
struct ElectionSchedule {
    next_ms: i64,
    is_announced: bool,
}

impl ElectionSchedule {
    fn at(next_ms: i64) -> Self {
        Self {
            next_ms,
            is_announced: false,
        }
    }

    /// Returns the announcements of a decision, or its own records if those are out.
    fn step(
        &mut self,
        controller: &Controller,
        Decision {
            records,
            response: may_be_more,
        }: Decision<bool>,
        now_ms: i64,
        interval_ms: i64,
    ) -> Vec<MetadataRecord<'static>> {
        let announcements = controller.announcements(&records);
        if !self.is_announced && !announcements.is_empty() {
            *self = Self {
                next_ms: now_ms + ANNOUNCEMENT_MS as i64,
                is_announced: true,
            };
            return announcements;
        }
        *self = Self::at(now_ms.saturating_add(if may_be_more { 0 } else { interval_ms }));
        records
    }
}

impl PeriodicElections {
    pub(crate) fn new(config: &BrokerConfig) -> Self {
        let seconds = config.leader_imbalance_check_interval_seconds;
        Self {
            balance_interval_ms: config
                .auto_leader_rebalance_enable
                .then(|| seconds.saturating_mul(1000)),
            unclean_interval_ms: config.unclean_leader_election_interval_ms,
            balance: ElectionSchedule::at(i64::MAX),
            next_unclean_ms: i64::MAX,
            maintenance: ElectionSchedule::at(i64::MAX),
            damage: ElectionSchedule::at(i64::MAX),
        }
    }

    /// A controller takes over: the intervals begin.
    pub(super) fn begin(&mut self, now_ms: i64) {
        self.balance = ElectionSchedule::at(
            self.balance_interval_ms
                .map_or(i64::MAX, |ms| now_ms.saturating_add(ms)),
        );
        self.next_unclean_ms = now_ms.saturating_add(self.unclean_interval_ms);
        self.maintenance = ElectionSchedule::at(now_ms);
        self.damage = ElectionSchedule::at(now_ms);
    }

    /// Returns the records of one kind of election that is due. A step elects a limited number of leaders, and stays
    /// due if there may be more.
    pub(super) fn hold(
        &mut self,
        now_ms: i64,
        controller: &Controller,
    ) -> Option<Vec<MetadataRecord<'static>>> {
        if let Some(interval_ms) = self.balance_interval_ms
            && now_ms >= self.balance.next_ms
        {
            return Some(self.balance.step(
                controller,
                controller.balance_leaders(),
                now_ms,
                interval_ms,
            ));
        }

        if now_ms >= self.next_unclean_ms {
            let elected = controller.elect_unclean_leaders();
            let may_be_more = elected.response;
            let wait_ms = if may_be_more {
                0
            } else {
                self.unclean_interval_ms
            };
            self.next_unclean_ms = now_ms.saturating_add(wait_ms);
            return Some(elected.records);
        }

        if now_ms >= self.maintenance.next_ms {
            let moved = controller.move_leaders_out_of_maintenance();
            let records = self
                .maintenance
                .step(controller, moved, now_ms, MAINTENANCE_INTERVAL_MS);
            if !records.is_empty() {
                return Some(records);
            }
        }

        if now_ms >= self.damage.next_ms {
            let moved = controller.move_leaders_off_damage();
            let records = self
                .damage
                .step(controller, moved, now_ms, MAINTENANCE_INTERVAL_MS);
            return Some(records).filter(|records| !records.is_empty());
        }
        None
    }
}
