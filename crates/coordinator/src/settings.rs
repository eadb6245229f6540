//! Settings of groups and offsets.

use crate::assignor::ConsumerAssignor;
use crate::bounds::INLINE_WORK_MAX;

/// The settings of one shard, under the names Kafka gives them (dots as underscores, units last).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSettings {
    /// `group.min.session.timeout.ms`: shorter session timeouts are refused.
    pub group_min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`: longer session timeouts are refused.
    pub group_max_session_timeout_ms: i32,
    /// `group.initial.rebalance.delay.ms`: how long the first rebalance of an empty group waits for more
    /// members.
    pub group_initial_rebalance_delay_ms: i32,
    /// `group.max.size`: the most members of one classic group.
    pub group_max_size: usize,
    /// `offset.metadata.max.bytes`: the longest metadata string of a committed offset, in UTF-16 units.
    pub offset_metadata_max_bytes: usize,
    /// `offsets.retention.minutes`, in milliseconds: how long the offsets of a group without members are
    /// kept.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`: how often expired offsets are looked for.
    pub offsets_retention_check_interval_ms: i64,
    /// `offsets.commit.timeout.ms`: how long an answer waits for its records to be committed.
    pub offsets_commit_timeout_ms: i64,
    /// The most work that a heartbeat does itself; more becomes a [`GroupJob`](crate::GroupJob).
    /// An assignment counts its partitions, plus its members times its topics. That of a streams
    /// group counts its tasks, times its members if it has warm-ups. Kafka has no such setting.
    pub inline_work_max: usize,
    /// The settings of consumer groups.
    pub consumer: ConsumerGroupSettings,
    /// The settings of share groups.
    pub share: ShareGroupSettings,
    /// The settings of streams groups.
    pub streams: StreamsGroupSettings,
}

/// The settings `group.share.…` that groups depend on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupSettings {
    /// `session.timeout.ms`: a member without a heartbeat for this long leaves the group.
    pub session_timeout_ms: BoundedSetting,
    /// `heartbeat.interval.ms`: how often members are told to send heartbeats.
    pub heartbeat_interval_ms: BoundedSetting,
    /// `assignment.interval.ms`: the shortest time between two assignments.
    pub assignment_interval_ms: BoundedSetting,
    /// `max.size`: the most members of a group.
    pub max_size: usize,
    /// `initialize.retry.interval.ms`: how long to wait for a partition's state to be initialised
    /// before trying again.
    pub initialize_retry_interval_ms: i64,
}

impl Default for ShareGroupSettings {
    fn default() -> Self {
        Self {
            session_timeout_ms: BoundedSetting {
                default: 45_000,
                min: 45_000,
                max: 60_000,
            },
            heartbeat_interval_ms: BoundedSetting {
                default: 5_000,
                min: 5_000,
                max: 15_000,
            },
            assignment_interval_ms: BoundedSetting {
                default: 1_000,
                min: 0,
                max: 15_000,
            },
            max_size: 200,
            initialize_retry_interval_ms: 30_000,
        }
    }
}

/// The settings `group.consumer.…`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerGroupSettings {
    /// `session.timeout.ms`: a member without a heartbeat for this long leaves the group.
    pub session_timeout_ms: BoundedSetting,
    /// `heartbeat.interval.ms`: how often members are told to send heartbeats.
    pub heartbeat_interval_ms: BoundedSetting,
    /// `assignment.interval.ms`: the shortest time between two assignments.
    pub assignment_interval_ms: BoundedSetting,
    /// `max.size`: the most members of a group.
    pub max_size: usize,
    /// `assignors`: those that members may ask for; the first is the default.
    pub assignors: Vec<ConsumerAssignor>,
    /// `migration.policy`.
    pub migration_policy: MigrationPolicy,
    /// `regex.refresh.interval.ms`: how often topics are matched with regular expressions when no topics are
    /// new.
    pub regex_refresh_interval_ms: i64,
}

/// The settings `group.streams.…`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsGroupSettings {
    /// `session.timeout.ms`: a member without a heartbeat for this long leaves the group.
    pub session_timeout_ms: BoundedSetting,
    /// `heartbeat.interval.ms`: how often members are told to send heartbeats.
    pub heartbeat_interval_ms: BoundedSetting,
    /// `assignment.interval.ms`: the shortest time between two assignments.
    pub assignment_interval_ms: BoundedSetting,
    /// `initial.rebalance.delay.ms`: how long the first assignment of an empty group waits for more members.
    pub initial_rebalance_delay_ms: BoundedSetting,
    /// `task.offset.interval.ms`: how often members are told to say how far their copies of state are.
    pub task_offset_interval_ms: BoundedSetting,
    /// `num.standby.replicas`: how many copies of a task's state are kept beside the one in use.
    pub standby_replicas: BoundedSetting,
    /// `acceptable.recovery.lag`: how far behind its changelog a copy may be to count as complete.
    pub acceptable_recovery_lag: i64,
    /// `rack.aware.assignment.tags`: the client tags that members should have.
    pub rack_aware_tags: Vec<String>,
    /// `max.size`: the most members of a group.
    pub max_size: usize,
}

/// An operator's overrides for one group, named after the settings. `None` keeps the shard's
/// setting.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupOverrides {
    /// `consumer.session.timeout.ms`.
    pub consumer_session_timeout_ms: Option<i32>,
    /// `consumer.heartbeat.interval.ms`.
    pub consumer_heartbeat_interval_ms: Option<i32>,
    /// `consumer.assignment.interval.ms`.
    pub consumer_assignment_interval_ms: Option<i32>,
    /// `share.session.timeout.ms`.
    pub share_session_timeout_ms: Option<i32>,
    /// `share.heartbeat.interval.ms`.
    pub share_heartbeat_interval_ms: Option<i32>,
    /// `share.assignment.interval.ms`.
    pub share_assignment_interval_ms: Option<i32>,
    /// `streams.session.timeout.ms`.
    pub streams_session_timeout_ms: Option<i32>,
    /// `klamm.streams.session.timeout.ms`, which the broker's bounds do not limit.
    pub streams_short_session_timeout_ms: Option<i32>,
    /// `streams.heartbeat.interval.ms`.
    pub streams_heartbeat_interval_ms: Option<i32>,
    /// `streams.assignment.interval.ms`.
    pub streams_assignment_interval_ms: Option<i32>,
    /// `streams.task.offset.interval.ms`.
    pub streams_task_offset_interval_ms: Option<i32>,
    /// `streams.initial.rebalance.delay.ms`.
    pub streams_initial_rebalance_delay_ms: Option<i32>,
    /// `streams.num.standby.replicas`.
    pub streams_standby_replicas: Option<i32>,
    /// `streams.acceptable.recovery.lag`.
    pub streams_acceptable_recovery_lag: Option<i64>,
    /// `streams.rack.aware.assignment.tags`.
    pub streams_rack_aware_tags: Option<Vec<String>>,
}

/// Returns the overrides of a group in the metadata. The caller owns the table of settings, and so their parser.
pub type ReadOverrides = fn(&klamm_metadata::MetadataImage, &str) -> GroupOverrides;

/// A setting that a group may override, and the range that the broker allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BoundedSetting {
    /// The value for groups that set nothing.
    pub default: i32,
    /// The lowest value that a group gets.
    pub min: i32,
    /// The highest value that a group gets.
    pub max: i32,
}

impl BoundedSetting {
    /// Returns the value for a group whose override is `own`. The override is clamped, since the
    /// range may have changed after it was set.
    #[must_use]
    pub fn with_override(self, own: Option<i32>) -> i32 {
        own.map_or(self.default, |own| own.min(self.max).max(self.min))
    }
}

/// Which conversions between classic and consumer groups are allowed while a group has members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MigrationPolicy {
    /// None, and no members of both protocols in one group.
    Disabled,
    /// Classic groups become consumer groups when a member of that protocol joins.
    Upgrade,
    /// Consumer groups become classic groups when the last member of their protocol leaves.
    Downgrade,
    /// Both.
    Bidirectional,
}

impl MigrationPolicy {
    /// Returns the policy with this name, ignoring case.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [
            ("disabled", Self::Disabled),
            ("upgrade", Self::Upgrade),
            ("downgrade", Self::Downgrade),
            ("bidirectional", Self::Bidirectional),
        ];
        all.into_iter()
            .find(|(known, _)| known.eq_ignore_ascii_case(name))
            .map(|(_, policy)| policy)
    }

    pub(crate) fn allows_upgrade(self) -> bool {
        matches!(self, Self::Upgrade | Self::Bidirectional)
    }

    pub(crate) fn allows_downgrade(self) -> bool {
        matches!(self, Self::Downgrade | Self::Bidirectional)
    }
}

impl Default for ConsumerGroupSettings {
    fn default() -> Self {
        Self {
            session_timeout_ms: BoundedSetting {
                default: 45_000,
                min: 45_000,
                max: 60_000,
            },
            heartbeat_interval_ms: BoundedSetting {
                default: 5_000,
                min: 5_000,
                max: 15_000,
            },
            assignment_interval_ms: BoundedSetting {
                default: 1_000,
                min: 0,
                max: 15_000,
            },
            max_size: i32::MAX as usize,
            assignors: vec![ConsumerAssignor::Uniform, ConsumerAssignor::Range],
            migration_policy: MigrationPolicy::Bidirectional,
            regex_refresh_interval_ms: 600_000,
        }
    }
}

impl Default for StreamsGroupSettings {
    fn default() -> Self {
        Self {
            session_timeout_ms: BoundedSetting {
                default: 45_000,
                min: 45_000,
                max: 60_000,
            },
            heartbeat_interval_ms: BoundedSetting {
                default: 5_000,
                min: 5_000,
                max: 15_000,
            },
            assignment_interval_ms: BoundedSetting {
                default: 1_000,
                min: 0,
                max: 15_000,
            },
            initial_rebalance_delay_ms: BoundedSetting {
                default: 3_000,
                min: 0,
                max: i32::MAX,
            },
            task_offset_interval_ms: BoundedSetting {
                default: 60_000,
                min: 15_000,
                max: i32::MAX,
            },
            standby_replicas: BoundedSetting {
                default: 0,
                min: 0,
                max: 2,
            },
            acceptable_recovery_lag: 10_000,
            rack_aware_tags: Vec::new(),
            max_size: i32::MAX as usize,
        }
    }
}

impl Default for GroupSettings {
    fn default() -> Self {
        Self {
            group_min_session_timeout_ms: 6_000,
            group_max_session_timeout_ms: 1_800_000,
            group_initial_rebalance_delay_ms: 3_000,
            group_max_size: i32::MAX as usize,
            offset_metadata_max_bytes: 4_096,
            offsets_retention_ms: 7 * 24 * 60 * 60 * 1_000,
            offsets_retention_check_interval_ms: 600_000,
            offsets_commit_timeout_ms: 5_000,
            inline_work_max: INLINE_WORK_MAX,
            consumer: ConsumerGroupSettings::default(),
            share: ShareGroupSettings::default(),
            streams: StreamsGroupSettings::default(),
        }
    }
}
