//! Settings of a topic; most fall back to a setting of the broker.

use crate::setting::settings;

settings! { pub(super) TOPIC:
    list "cleanup.policy" = "delete", list_of("compact", "delete"), per_resource, done, broker("log.cleanup.policy"):
        "How old records are cleaned up: `delete` removes them by age and size, and `compact` keeps the latest record \
         of each key. Both can be combined; an empty list disables cleanup.";
    int "compression.gzip.level" = "-1", gzip_level, per_resource, done, broker("compression.gzip.level"):
        "Level used when recompressing with gzip; -1 is the codec's default.";
    int "compression.lz4.level" = "9", between(1, 17), per_resource, done, broker("compression.lz4.level"):
        "Level used when recompressing with lz4.";
    string "compression.type" = "producer", one_of("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"), per_resource, done, broker("compression.type"):
        "Compression of stored batches: `producer` keeps the producer's codec, `uncompressed` stores them \
         uncompressed, and a codec name recompresses them.";
    int "compression.zstd.level" = "3", between(-131_072, 22), per_resource, done, broker("compression.zstd.level"):
        "Level used when recompressing with zstd.";
    boolean "confluent.key.schema.validation" = "false", any, per_resource, done, when_set():
        "Reject a record whose key lacks the id of a schema that is registered under its subject.";
    string "confluent.key.subject.name.strategy" = "io.confluent.kafka.serializers.subject.TopicNameStrategy", one_of("io.confluent.kafka.serializers.subject.TopicNameStrategy", "io.confluent.kafka.serializers.subject.RecordNameStrategy", "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy"), per_resource, done, when_set():
        "Subject name strategy used to validate the schemas of record keys.";
    boolean "confluent.value.schema.validation" = "false", any, per_resource, done, when_set():
        "Reject a record whose value lacks the id of a schema that is registered under its subject.";
    string "confluent.value.subject.name.strategy" = "io.confluent.kafka.serializers.subject.TopicNameStrategy", one_of("io.confluent.kafka.serializers.subject.TopicNameStrategy", "io.confluent.kafka.serializers.subject.RecordNameStrategy", "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy"), per_resource, done, when_set():
        "Subject name strategy used to validate the schemas of record values.";
    boolean "klamm.schema.validation.content" = "false", any, per_resource, done, when_set():
        "When schema ids are validated, also reject a key or value that does not match its schema.";
    boolean "klamm.replication.relay" = "false", any, per_resource, done, when_set():
        "Send the records to followers in other racks [through the object store](zones.md#relay-replication), which \
         saves cross-zone traffic costs but increases latency.";
    long "delete.retention.ms" = "86400000", at_least(0), per_resource, done, broker("log.cleaner.delete.retention.ms"):
        "How long a tombstone stays in a compacted topic.";
    boolean "errors.deadletterqueue.group.enable" = "false", any, per_resource, done:
        "Let share groups use this topic as a dead-letter topic.";
    long "file.delete.delay.ms" = "60000", at_least(0), per_resource, done, broker("log.segment.delete.delay.ms"):
        "Delay before a deleted segment file is removed from disk.";
    long "flush.messages" = "9223372036854775807", at_least(1), per_resource, done, broker("log.flush.interval.messages"):
        "Flush a partition to disk after this many records; 1 flushes before every acknowledgement.";
    long "flush.ms" = "9223372036854775807", at_least(0), per_resource, done, broker("log.flush.interval.ms"):
        "Longest time a record stays unflushed.";
    list "follower.replication.throttled.replicas" = "", throttled_replicas, per_resource, done:
        "Replicas whose fetching is throttled, as `partition:broker,…` or `*`.";
    int "index.interval.bytes" = "4096", at_least(0), per_resource, done, broker("log.index.interval.bytes"):
        "Approximate number of bytes of records between two offset index entries.";
    string "klamm.mirror.state" = null, any, per_resource, done, internal():
        "The topic's state in an offset-preserving (exact) mirror, such as read-only copy or promoted; `klamm mirror` \
         sets it.";
    int "internal.segment.bytes" = null, any, per_resource, done, internal():
        "For tests only: a segment size that may be below the usual minimum.";
    list "leader.replication.throttled.replicas" = "", throttled_replicas, per_resource, done:
        "Replicas that are throttled on the leader side, as `partition:broker,…` or `*`.";
    long "local.retention.bytes" = "-2", at_least(-2), per_resource, done, broker("log.local.retention.bytes"):
        "Local size above which a partition's segments that are in tiered storage are deleted from the local disk; -2 \
         means `retention.bytes`.";
    long "local.retention.ms" = "-2", at_least(-2), per_resource, done, broker("log.local.retention.ms"):
        "Age at which a segment that is in tiered storage is deleted from the local disk; -2 means `retention.ms`.";
    long "max.compaction.lag.ms" = "9223372036854775807", at_least(1), per_resource, done, broker("log.cleaner.max.compaction.lag.ms"):
        "Maximum time before a record becomes eligible for compaction.";
    int "max.decompressed.message.bytes" = "2147483639", between(1, 2_147_483_639), per_resource, done, broker("max.decompressed.message.bytes"):
        "Maximum decompressed size of one record; it is checked whenever the broker has to decompress a batch.";
    int "max.message.bytes" = "1048588", at_least(0), per_resource, done, broker("message.max.bytes"):
        "Largest record batch accepted, after compression.";
    long "message.timestamp.after.max.ms" = "3600000", at_least(0), per_resource, done, broker("log.message.timestamp.after.max.ms"):
        "How far in the future a producer's timestamp may lie.";
    long "message.timestamp.before.max.ms" = "9223372036854775807", at_least(0), per_resource, done, broker("log.message.timestamp.before.max.ms"):
        "How far in the past a producer's timestamp may lie.";
    string "message.timestamp.type" = "CreateTime", one_of("CreateTime", "LogAppendTime"), per_resource, done, broker("log.message.timestamp.type"):
        "Which time records carry: the producer's (`CreateTime`) or the broker's (`LogAppendTime`).";
    double "min.cleanable.dirty.ratio" = "0.5", fraction(0.0, 1.0), per_resource, done, broker("log.cleaner.min.cleanable.ratio"):
        "A partition is compacted when this fraction of it has been written since the last compaction.";
    long "min.compaction.lag.ms" = "0", at_least(0), per_resource, done, broker("log.cleaner.min.compaction.lag.ms"):
        "A record stays uncompacted for at least this long.";
    int "min.insync.replicas" = "1", at_least(1), per_resource, done, broker("min.insync.replicas"):
        "Replicas that must have a record before `acks=all` is acknowledged.";
    boolean "preallocate" = "false", any, per_resource, moot, broker("log.preallocate"):
        "Whether to preallocate new segment files, which matters only on Windows; on Unix, Kafka reserves no space \
         either.";
    long "remote.copy.lag.bytes" = "-1", at_least(-1), per_resource, done, broker("log.remote.copy.lag.bytes"):
        "A closed segment is uploaded to tiered storage once this many bytes follow it; 0 means immediately, and -1 \
         uses the local retention size.";
    long "remote.copy.lag.ms" = "0", at_least(-1), per_resource, done, broker("log.remote.copy.lag.ms"):
        "Age at which a closed segment is uploaded to tiered storage; 0 means immediately, and -1 uses the local \
         retention time.";
    boolean "remote.log.copy.disable" = "false", any, per_resource, done:
        "Stop uploading segments to tiered storage; those already uploaded stay readable.";
    boolean "remote.log.delete.on.disable" = "false", any, per_resource, done:
        "Whether the topic's remote segments are deleted when tiered storage is disabled for it.";
    boolean "remote.storage.enable" = "false", any, per_resource, done:
        "Turn tiered storage on.";
    long "retention.bytes" = "-1", any, per_resource, done, broker("log.retention.bytes"):
        "A partition's oldest segments are deleted once it exceeds this size; -1 means no size limit.";
    long "retention.ms" = "604800000", at_least(-1), per_resource, done, broker("log.retention.ms"):
        "A segment is deleted once its newest record is older than this; -1 means no time limit.";
    int "segment.bytes" = "1073741824", at_least(1_048_576), per_resource, done, broker("log.segment.bytes"):
        "Size at which the active segment is closed and a new one is rolled.";
    int "segment.index.bytes" = "10485760", at_least(4), per_resource, done, broker("log.index.size.max.bytes"):
        "Largest size of an index file; a full index closes its segment.";
    long "segment.jitter.ms" = "0", at_least(0), per_resource, done, broker("log.roll.jitter.ms"):
        "Maximum random jitter subtracted from `segment.ms`, so that partitions do not roll all at once.";
    long "segment.ms" = "604800000", at_least(1), per_resource, done, broker("log.roll.ms"):
        "A segment is rolled once its first record is this old.";
    boolean "unclean.leader.election.enable" = "false", any, per_resource, done, broker("unclean.leader.election.enable"):
        "Let a replica that is not in sync become leader when no other is left; records may be lost.";
}
