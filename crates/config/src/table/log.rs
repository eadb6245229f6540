//! Topics as a broker makes them, segments, flushing, retention, compaction.

use crate::setting::settings;

settings! { pub(super) TOPICS:
    boolean "delete.topic.enable" = "true", any, read_only, done:
        "Allow topics to be deleted.";
    int "default.replication.factor" = "1", any, read_only, done:
        "Default replication factor of new topics.";
    int "num.partitions" = "1", at_least(1), read_only, done:
        "Default number of partitions of new topics.";
    boolean "auto.create.topics.enable" = "true", any, read_only, done:
        "Create a topic when a client asks for one that does not exist.";
    class "create.topic.policy.class.name" = null, any, read_only, java:
        "Java topic creation policy. A node does not start if it is set; use [topic rules](topic-rules.md) instead.";
    class "alter.config.policy.class.name" = null, any, read_only, java:
        "Java configuration change policy. A node does not start if it is set; use [topic rules](topic-rules.md) instead.";
}

settings! { pub(super) LOG:
    string "compression.type" = "producer", one_of("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"), cluster_wide, done:
        "Compression of stored batches: `producer` keeps the producer's codec, `uncompressed` stores them \
         uncompressed, and a codec name recompresses them.";
    int "compression.gzip.level" = "-1", gzip_level, cluster_wide, done:
        "Level used when recompressing with gzip; -1 is the codec's default.";
    int "compression.lz4.level" = "9", between(1, 17), cluster_wide, done:
        "Level used when recompressing with lz4.";
    int "compression.zstd.level" = "3", between(-131_072, 22), cluster_wide, done:
        "Level used when recompressing with zstd.";
    list "log.dir" = "/tmp/kafka-logs", not_empty, read_only, done:
        "Log directory, used when `log.dirs` is not set.";
    list "log.dirs" = null, not_empty, read_only, done:
        "Log directories; partitions are spread over them.";
    list "cordoned.log.dirs" = "", any, per_broker, done:
        "Log directories that get no new partitions; `*` is all of them.";
    int "log.segment.bytes" = "1073741824", at_least(1_048_576), cluster_wide, done:
        "Size at which the active segment is closed and a new one is rolled.";
    long "log.roll.ms" = null, any, cluster_wide, done, or("log.roll.hours", 3_600_000):
        "A segment is rolled once its first record is this old. If unset, `log.roll.hours` applies.";
    int "log.roll.hours" = "168", at_least(1), read_only, done:
        "Segment roll time in hours, used if `log.roll.ms` is unset.";
    long "log.roll.jitter.ms" = null, any, cluster_wide, done, or("log.roll.jitter.hours", 3_600_000):
        "Maximum random jitter subtracted from `log.roll.ms`, so that partitions do not roll all at once. If unset, \
         `log.roll.jitter.hours` applies.";
    int "log.roll.jitter.hours" = "0", at_least(0), read_only, done:
        "Segment roll jitter in hours, used if `log.roll.jitter.ms` is unset.";
    list "log.cleanup.policy" = "delete", list_of("compact", "delete"), cluster_wide, done:
        "How old records are cleaned up: `delete` removes them by age and size, and `compact` keeps the latest record \
         of each key. Both can be combined; an empty list disables cleanup.";
    int "log.index.size.max.bytes" = "10485760", at_least(4), cluster_wide, done:
        "Largest size of an index file; a full index closes its segment.";
    int "log.index.interval.bytes" = "4096", at_least(0), cluster_wide, done:
        "Approximate number of bytes of records between two offset index entries.";
    long "log.flush.interval.messages" = "9223372036854775807", at_least(1), cluster_wide, done:
        "Flush a partition to disk after this many records; 1 flushes before every acknowledgement.";
    long "log.segment.delete.delay.ms" = "60000", at_least(0), cluster_wide, done:
        "Delay before a deleted segment file is removed from disk.";
    long "log.flush.scheduler.interval.ms" = "9223372036854775807", any, read_only, done:
        "How often to check for partitions that are due for a flush.";
    long "log.flush.interval.ms" = null, any, cluster_wide, done, or("log.flush.scheduler.interval.ms", 1):
        "Maximum time before a record is flushed to disk. If unset, `log.flush.scheduler.interval.ms` applies.";
    int "log.flush.offset.checkpoint.interval.ms" = "60000", at_least(0), read_only, done:
        "How often recovery points are written; recovery starts from them.";
    int "log.flush.start.offset.checkpoint.interval.ms" = "60000", at_least(0), read_only, done:
        "How often log start offsets are written.";
    boolean "log.preallocate" = "false", any, cluster_wide, moot:
        "Whether to preallocate new segment files, which matters only on Windows; on Unix, Kafka reserves no space \
         either.";
    int "num.recovery.threads.per.data.dir" = "2", at_least(1), cluster_wide, done:
        "Threads per log directory that recover partitions at startup.";
    string "log.message.timestamp.type" = "CreateTime", one_of("CreateTime", "LogAppendTime"), cluster_wide, done:
        "Which time records carry: the producer's (`CreateTime`) or the broker's (`LogAppendTime`).";
    long "log.message.timestamp.before.max.ms" = "9223372036854775807", at_least(0), cluster_wide, done:
        "How far in the past a producer's timestamp may lie.";
    long "log.message.timestamp.after.max.ms" = "3600000", at_least(0), cluster_wide, done:
        "How far in the future a producer's timestamp may lie.";
    long "log.dir.failure.timeout.ms" = "30000", at_least(1), read_only, done:
        "A broker shuts down if it cannot report a failed log directory to the controller for this long.";
    long "log.initial.task.delay.ms" = "30000", at_least(0), read_only, done, internal():
        "Delay after startup before retention, flushing and checkpointing begin.";
}

settings! { pub(super) RETENTION:
    long "log.retention.ms" = null, any, cluster_wide, done, or("log.retention.minutes", 60_000):
        "A segment is deleted once its newest record is older than this; -1 means no time limit. If unset, \
         `log.retention.minutes` applies.";
    int "log.retention.minutes" = null, any, read_only, done, or("log.retention.hours", 60):
        "Retention time in minutes, used if `log.retention.ms` is unset. If this is unset too, `log.retention.hours` \
         applies.";
    int "log.retention.hours" = "168", any, read_only, done:
        "Retention time in hours, used if `log.retention.ms` and `log.retention.minutes` are unset.";
    long "log.retention.bytes" = "-1", any, cluster_wide, done:
        "A partition's oldest segments are deleted once it exceeds this size; -1 means no size limit.";
    long "log.retention.check.interval.ms" = "300000", at_least(1), read_only, done:
        "How often to check for segments that have exceeded their retention.";
}

settings! { pub(super) CLEANER:
    int "log.cleaner.threads" = "1", at_least(0), cluster_wide, done, run_time_min(1):
        "Number of concurrent compactions of user topics; the internal topics have one more thread.";
    double "log.cleaner.io.max.bytes.per.second" = "1.7976931348623157E308", any, cluster_wide, done:
        "Maximum bytes per second that all compactions together read and write; 0 or less is no limit.";
    long "log.cleaner.dedupe.buffer.size" = "134217728", any, cluster_wide, done:
        "Total memory for the log cleaner's deduplication maps, divided among `log.cleaner.threads`; the thread for \
         internal topics may use one extra share.";
    int "log.cleaner.io.buffer.size" = "524288", at_least(0), cluster_wide, done:
        "Total memory for the log cleaner's I/O buffers.";
    double "log.cleaner.io.buffer.load.factor" = "0.9", any, cluster_wide, done:
        "Load factor of the log cleaner's deduplication map, from 0.1 to 0.99; a higher value compacts more per pass, \
         with more hash collisions.";
    long "log.cleaner.backoff.ms" = "15000", at_least(0), cluster_wide, done:
        "How long the log cleaner sleeps when there is nothing to compact.";
    double "log.cleaner.min.cleanable.ratio" = "0.5", fraction(0.0, 1.0), cluster_wide, done:
        "A partition is compacted when this fraction of it has been written since the last compaction.";
    boolean "log.cleaner.enable" = "true", any, read_only, done:
        "Turn compaction on.";
    long "log.cleaner.delete.retention.ms" = "86400000", at_least(0), cluster_wide, done:
        "How long a tombstone stays in a compacted partition.";
    long "log.cleaner.min.compaction.lag.ms" = "0", at_least(0), cluster_wide, done:
        "A record stays uncompacted for at least this long.";
    long "log.cleaner.max.compaction.lag.ms" = "9223372036854775807", at_least(1), cluster_wide, done:
        "Maximum time before a record becomes eligible for compaction.";
}
