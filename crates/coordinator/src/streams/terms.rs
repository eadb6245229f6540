//! The settings that hold for one group: the broker's, unless an operator set others for it.

use std::borrow::Cow;

use klamm_protocol::messages::streams_group_metadata_value::LastAssignmentConfig;

use crate::cluster::ClusterView;
use crate::settings::StreamsGroupSettings;

/// Shorter sessions would end at every small pause of a member.
const SHORT_SESSION_MS_MIN: i32 = 1000;
/// A member keeps its session although it loses two heartbeats in a row.
const HEARTBEATS_PER_SHORT_SESSION: i32 = 4;

/// The settings of one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EffectiveSettings {
    pub(crate) session_timeout_ms: i64,
    pub(super) heartbeat_interval_ms: i32,
    pub(super) task_offset_interval_ms: i32,
    pub(super) assignment_interval_ms: i64,
    pub(super) initial_rebalance_delay_ms: i64,
    pub(super) acceptable_recovery_lag: i64,
    pub(super) standby_replicas: i32,
    /// The client tags that every member should have.
    pub(super) tags: Vec<String>,
}

impl EffectiveSettings {
    /// Returns a group's settings. `with_override` clamps the group's own value to the broker's range.
    pub(crate) fn of(group_id: &str, broker: &StreamsGroupSettings, cluster: &ClusterView) -> Self {
        let own = cluster.overrides(group_id);
        let mut session_timeout_ms = broker
            .session_timeout_ms
            .with_override(own.streams_session_timeout_ms);
        let mut heartbeat_interval_ms = broker
            .heartbeat_interval_ms
            .with_override(own.streams_heartbeat_interval_ms);
        // `klamm.streams.session.timeout.ms` takes precedence, and may be below the broker's minimum.
        if let Some(short_ms) = own.streams_short_session_timeout_ms {
            session_timeout_ms = short_ms.max(SHORT_SESSION_MS_MIN);
            heartbeat_interval_ms =
                heartbeat_interval_ms.min(session_timeout_ms / HEARTBEATS_PER_SHORT_SESSION);
        }
        Self {
            session_timeout_ms: session_timeout_ms.into(),
            heartbeat_interval_ms,
            task_offset_interval_ms: broker
                .task_offset_interval_ms
                .with_override(own.streams_task_offset_interval_ms),
            assignment_interval_ms: broker
                .assignment_interval_ms
                .with_override(own.streams_assignment_interval_ms)
                .into(),
            initial_rebalance_delay_ms: broker
                .initial_rebalance_delay_ms
                .with_override(own.streams_initial_rebalance_delay_ms)
                .into(),
            standby_replicas: broker
                .standby_replicas
                .with_override(own.streams_standby_replicas),
            acceptable_recovery_lag: own
                .streams_acceptable_recovery_lag
                .unwrap_or(broker.acceptable_recovery_lag),
            tags: own
                .streams_rack_aware_tags
                .unwrap_or_else(|| broker.rack_aware_tags.clone()),
        }
    }

    /// Returns the settings that the assignment depends on, as stored in the group's record.
    pub(super) fn assignment_configs(&self) -> Vec<LastAssignmentConfig<'static>> {
        let config = |key: &'static str, value: String| LastAssignmentConfig {
            key: Cow::Borrowed(key),
            value: Cow::Owned(value),
        };
        let mut configs = vec![config(
            "num.standby.replicas",
            self.standby_replicas.to_string(),
        )];
        if !self.tags.is_empty() {
            configs.push(config("rack.aware.assignment.tags", self.tags.join(",")));
        }
        configs
    }
}
