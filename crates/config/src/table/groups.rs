//! Offsets, classic groups and KIP-848 consumer groups.

use crate::setting::settings;

settings! { pub(super) CLASSIC_GROUPS:
    list "group.coordinator.rebalance.protocols" = "classic,consumer,streams", some_of("consumer", "classic", "share", "streams"), read_only, done:
        "The enabled group rebalance protocols.";
    int "group.coordinator.threads" = "4", at_least(1), read_only, moot:
        "Number of group coordinator threads in Kafka.";
    int "group.coordinator.background.threads" = "2", at_least(1), read_only, moot:
        "Number of threads that Kafka's group coordinator uses for regular expressions and assignments.";
    int "group.coordinator.append.linger.ms" = "-1", at_least(-1), read_only, moot:
        "Kafka's linger time for batching records; Klamm appends them at once.";
    int "offsets.commit.timeout.ms" = "5000", at_least(1), read_only, done:
        "How long an offset commit waits to be replicated.";
    int "offsets.load.buffer.size" = "5242880", at_least(1), read_only, moot:
        "Size of the buffer with which Kafka loads groups; Klamm does not need one.";
    short "offsets.topic.replication.factor" = "3", at_least(1), read_only, done:
        "Replicas of `__consumer_offsets`.";
    int "offsets.topic.num.partitions" = "50", at_least(1), read_only, done:
        "Partitions of `__consumer_offsets`; must not change once the topic exists.";
    int "offsets.topic.segment.bytes" = "104857600", at_least(1), read_only, done:
        "Segment size of `__consumer_offsets`.";
    int "offsets.topic.compression.codec" = "0", any, read_only, done:
        "Compresses the group coordinator's batches of 1 KiB or more, so that a large group fits into `message.max.bytes`. 0 is none, 1 gzip, 2 Snappy, 3 LZ4 and 4 Zstandard.";
    int "group.coordinator.cached.buffer.max.bytes" = "1048588", at_least(524_288), cluster_wide, moot:
        "Maximum size of the write buffer that Kafka's group coordinator caches for reuse.";
    int "offset.metadata.max.bytes" = "4096", any, read_only, done:
        "Maximum size of the metadata string in an offset commit.";
    int "offsets.retention.minutes" = "10080", at_least(1), read_only, done:
        "Committed offsets are dropped this long after their group became empty.";
    long "offsets.retention.check.interval.ms" = "600000", at_least(1), read_only, done:
        "How often to check for expired offsets.";
    int "group.min.session.timeout.ms" = "6000", any, read_only, done:
        "Shortest session timeout that a member of a classic group may ask for.";
    int "group.max.session.timeout.ms" = "1800000", any, read_only, done:
        "Longest session timeout that a member of a classic group may ask for.";
    int "group.initial.rebalance.delay.ms" = "3000", any, read_only, done:
        "How long a new classic group waits for more members before its first rebalance.";
    int "group.max.size" = "2147483647", at_least(1), read_only, done:
        "Maximum number of members of a classic group.";
}

settings! { pub(super) CONSUMER_GROUPS:
    int "group.consumer.session.timeout.ms" = "45000", at_least(1), read_only, done:
        "A consumer without a heartbeat for this long leaves its group.";
    int "group.consumer.min.session.timeout.ms" = "45000", at_least(1), read_only, done:
        "Shortest `consumer.session.timeout.ms` of a group.";
    int "group.consumer.max.session.timeout.ms" = "60000", at_least(1), read_only, done:
        "Longest `consumer.session.timeout.ms` of a group.";
    int "group.consumer.heartbeat.interval.ms" = "5000", at_least(1), read_only, done:
        "Heartbeat interval sent to consumers.";
    int "group.consumer.min.heartbeat.interval.ms" = "5000", at_least(1), read_only, done:
        "Shortest `consumer.heartbeat.interval.ms` of a group.";
    int "group.consumer.max.heartbeat.interval.ms" = "15000", at_least(1), read_only, done:
        "Longest `consumer.heartbeat.interval.ms` of a group.";
    int "group.consumer.max.size" = "2147483647", at_least(1), read_only, done:
        "Maximum number of members of a consumer group.";
    list "group.consumer.assignors" = "uniform,range", not_empty, read_only, done:
        "Assignors for consumer groups; the first is the default.";
    string "group.consumer.migration.policy" = "bidirectional", one_of_any_case("DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"), read_only, done:
        "Which conversions between classic and consumer groups are allowed while the group has members.";
    int "group.consumer.assignment.interval.ms" = "1000", at_least(0), cluster_wide, done:
        "Minimum interval between two assignment computations for a consumer group.";
    int "group.consumer.min.assignment.interval.ms" = "0", at_least(0), read_only, done:
        "Minimum `consumer.assignment.interval.ms` of a group.";
    int "group.consumer.max.assignment.interval.ms" = "15000", at_least(0), read_only, done:
        "Maximum `consumer.assignment.interval.ms` of a group.";
    boolean "group.consumer.assignor.offload.enable" = "true", any, cluster_wide, moot, internal():
        "In Kafka, whether assignments are computed on a background thread. Klamm always computes them in the \
         coordinator.";
    int "group.consumer.regex.refresh.interval.ms" = "600000", at_least(10_000), read_only, done, internal():
        "How often the regular expression subscriptions of consumer groups are re-evaluated against the existing \
         topics.";
}
