//! Share groups and their coordinator.

use crate::setting::settings;

settings! { pub(super) SHARE_GROUPS:
    int "group.share.session.timeout.ms" = "45000", at_least(1), read_only, done:
        "A share consumer without a heartbeat for this long leaves its group.";
    int "group.share.min.session.timeout.ms" = "45000", at_least(1), read_only, done:
        "Shortest `share.session.timeout.ms` of a group.";
    int "group.share.max.session.timeout.ms" = "60000", at_least(1), read_only, done:
        "Longest `share.session.timeout.ms` of a group.";
    int "group.share.heartbeat.interval.ms" = "5000", at_least(1), read_only, done:
        "Heartbeat interval sent to share consumers.";
    int "group.share.min.heartbeat.interval.ms" = "5000", at_least(1), read_only, done:
        "Shortest `share.heartbeat.interval.ms` of a group.";
    int "group.share.max.heartbeat.interval.ms" = "15000", at_least(1), read_only, done:
        "Longest `share.heartbeat.interval.ms` of a group.";
    int "group.share.max.size" = "200", between(1, 1000), read_only, done:
        "Maximum number of members of a share group.";
    list "group.share.assignors" = "simple", not_empty, read_only, java:
        "Assignors for share groups. Klamm always uses `simple`, the only one built into Kafka.";
    int "group.share.assignment.interval.ms" = "1000", at_least(0), cluster_wide, done:
        "Minimum interval between two assignment computations for a share group.";
    int "group.share.min.assignment.interval.ms" = "0", at_least(0), read_only, done:
        "Minimum `share.assignment.interval.ms` of a group.";
    int "group.share.max.assignment.interval.ms" = "15000", at_least(0), read_only, done:
        "Maximum `share.assignment.interval.ms` of a group.";
    boolean "group.share.assignor.offload.enable" = "true", any, cluster_wide, moot, internal():
        "In Kafka, whether assignments are computed on a background thread. Klamm always computes them in the \
         coordinator.";
    int "group.share.initialize.retry.interval.ms" = "30000", at_least(1), read_only, done, internal():
        "Backoff before a failed initialisation of share group state is retried.";
    boolean "errors.deadletterqueue.auto.create.topics.enable" = "false", any, cluster_wide, done:
        "Create a share group's dead-letter topic when it does not exist.";
    string "errors.deadletterqueue.topic.name.prefix" = "dlq.", any, cluster_wide, done:
        "Required prefix of dead-letter topic names; if empty, any name is allowed.";
    int "group.share.delivery.count.limit" = "5", between(2, 10), read_only, done:
        "Maximum number of delivery attempts for a record in a share group.";
    int "group.share.max.delivery.count.limit" = "10", between(5, 25), read_only, done:
        "Maximum `share.delivery.count.limit` of a group.";
    int "group.share.min.delivery.count.limit" = "2", between(2, 5), read_only, done:
        "Minimum `share.delivery.count.limit` of a group.";
    int "group.share.record.lock.duration.ms" = "30000", between(1000, 3_600_000), read_only, done:
        "How long a share consumer holds a record before it is delivered again.";
    int "group.share.min.record.lock.duration.ms" = "15000", between(1000, 30_000), read_only, done:
        "Shortest `share.record.lock.duration.ms` of a group.";
    int "group.share.max.record.lock.duration.ms" = "60000", between(30_000, 3_600_000), read_only, done:
        "Longest `share.record.lock.duration.ms` of a group.";
    int "group.share.partition.max.record.locks" = "2000", between(100, 10_000), read_only, done:
        "Maximum number of in-flight records per partition for a share group.";
    int "group.share.max.partition.max.record.locks" = "4000", between(2000, 10_000), read_only, done:
        "Maximum `share.partition.max.record.locks` of a group.";
    int "group.share.min.partition.max.record.locks" = "100", between(100, 2000), read_only, done:
        "Minimum `share.partition.max.record.locks` of a group.";
    int "share.fetch.purgatory.purge.interval.requests" = "1000", any, read_only, moot:
        "How often Kafka purges completed share fetch requests; Klamm drops them at once.";
    int "group.share.max.share.sessions" = "2000", at_least(1), read_only, done:
        "Maximum number of share sessions on a broker.";
    string "group.share.persister.class.name" = "org.apache.kafka.server.share.persister.DefaultStatePersister", any, read_only, moot, internal():
        "Class that keeps the state of share groups.";
    string "group.share.dlq.manager.class.name" = "org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager", any, read_only, moot, internal():
        "Class that writes dead-letter records of share groups.";
    int "share.coordinator.state.topic.num.partitions" = "50", at_least(1), read_only, done:
        "Partitions of `__share_group_state`; must not change once the topic exists.";
    short "share.coordinator.state.topic.replication.factor" = "3", at_least(1), read_only, done:
        "Replicas of `__share_group_state`.";
    short "share.coordinator.state.topic.min.isr" = "2", at_least(1), read_only, done:
        "`min.insync.replicas` of `__share_group_state`.";
    int "share.coordinator.state.topic.segment.bytes" = "104857600", at_least(1), read_only, done:
        "Segment size of `__share_group_state`.";
    int "share.coordinator.threads" = "1", at_least(1), read_only, moot:
        "Number of share coordinator threads in Kafka.";
    int "share.coordinator.snapshot.update.records.per.snapshot" = "500", between(0, 500), read_only, done:
        "Number of updates to a share partition's state between two snapshots.";
    int "share.coordinator.load.buffer.size" = "5242880", at_least(1), read_only, moot:
        "Size of the buffer with which Kafka loads share group state; Klamm does not need one.";
    int "share.coordinator.state.topic.compression.codec" = "0", any, read_only, done:
        "Compresses the share coordinator's batches of 1 KiB or more. 0 is none, 1 gzip, 2 Snappy, 3 LZ4 and 4 Zstandard.";
    int "share.coordinator.append.linger.ms" = "-1", at_least(-1), read_only, moot:
        "Kafka's linger time for batching records; Klamm appends them at once.";
    int "share.coordinator.write.timeout.ms" = "5000", at_least(1), read_only, done:
        "How long a write of share state waits for its replicas.";
    int "share.coordinator.state.topic.prune.interval.ms" = "300000", at_least(1), read_only, moot, internal():
        "How often superseded records of `__share_group_state` are deleted.";
    int "share.coordinator.cold.partition.snapshot.interval.ms" = "300000", at_least(1), read_only, done, internal():
        "How often to check whether idle share partitions need a snapshot.";
    int "share.coordinator.cached.buffer.max.bytes" = "1048588", at_least(524_288), cluster_wide, moot:
        "Maximum size of the write buffer that Kafka's share coordinator caches for reuse.";
}
