//! Streams groups.

use crate::setting::settings;

settings! { pub(super) STREAMS_GROUPS:
    int "group.streams.session.timeout.ms" = "45000", at_least(1), read_only, done:
        "A streams client without a heartbeat for this long leaves its group.";
    int "group.streams.min.session.timeout.ms" = "45000", at_least(1), read_only, done:
        "Shortest `streams.session.timeout.ms` of a group.";
    int "group.streams.max.session.timeout.ms" = "60000", at_least(1), read_only, done:
        "Longest `streams.session.timeout.ms` of a group.";
    int "group.streams.heartbeat.interval.ms" = "5000", at_least(1), read_only, done:
        "Heartbeat interval sent to streams clients.";
    int "group.streams.min.heartbeat.interval.ms" = "5000", at_least(1), read_only, done:
        "Shortest `streams.heartbeat.interval.ms` of a group.";
    int "group.streams.max.heartbeat.interval.ms" = "15000", at_least(1), read_only, done:
        "Longest `streams.heartbeat.interval.ms` of a group.";
    int "group.streams.max.size" = "2147483647", at_least(1), read_only, done:
        "Maximum number of members of a streams group.";
    int "group.streams.num.standby.replicas" = "0", at_least(0), read_only, done:
        "Standby replicas of each stateful task.";
    int "group.streams.max.standby.replicas" = "2", at_least(0), read_only, done:
        "Maximum `streams.num.standby.replicas` of a group.";
    int "group.streams.initial.rebalance.delay.ms" = "3000", at_least(0), read_only, done:
        "How long a new streams group waits for more members before its first rebalance.";
    int "group.streams.assignment.interval.ms" = "1000", at_least(0), cluster_wide, done:
        "Minimum interval between two assignment computations for a streams group.";
    int "group.streams.min.assignment.interval.ms" = "0", at_least(0), read_only, done:
        "Minimum `streams.assignment.interval.ms` of a group.";
    int "group.streams.max.assignment.interval.ms" = "15000", at_least(0), read_only, done:
        "Maximum `streams.assignment.interval.ms` of a group.";
    list "group.streams.assignors" = "sticky", not_empty, read_only, java:
        "Task assignors for streams groups. Klamm always uses `sticky`, the only one built into Kafka.";
    boolean "group.streams.assignor.offload.enable" = "true", any, cluster_wide, moot, internal():
        "In Kafka, whether assignments are computed on a background thread. Klamm always computes them in the \
         coordinator.";
    int "group.streams.task.offset.interval.ms" = "60000", at_least(1), read_only, done, internal():
        "How often streams clients report the offsets of their tasks.";
    int "group.streams.min.task.offset.interval.ms" = "15000", at_least(1), read_only, done, internal():
        "Minimum `streams.task.offset.interval.ms` of a group.";
    int "group.streams.num.warmup.replicas" = "2", at_least(0), read_only, moot, internal():
        "Kafka's limit on a streams group's warm-up replicas. Klamm ignores it: it assigns one warm-up replica for \
         each task that moves, and only to clients of its `klamm-streams` library.";
    int "group.streams.max.warmup.replicas" = "20", at_least(0), read_only, moot, internal():
        "Kafka's limit on a streams group's warm-up replicas. Klamm ignores it: it assigns one warm-up replica for \
         each task that moves, and only to clients of its `klamm-streams` library.";
    list "group.streams.rack.aware.assignment.tags" = "", any, read_only, done:
        "Client tags for rack-aware task assignment. Klamm only warns members that lack these tags; its assignor does \
         not use them.";
    class "group.streams.topology.description.plugin.class" = null, any, read_only, java:
        "Class that receives descriptions of streams topologies.";
    long "group.streams.acceptable.recovery.lag" = "10000", at_least(0), read_only, done, internal():
        "Maximum changelog lag, in records, at which a streams client counts as caught up and may take over a stateful \
         task.";
}
