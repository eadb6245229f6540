//! Tiered storage.

use crate::setting::settings;

settings! { pub(super) TIERED:
    boolean "remote.log.storage.system.enable" = "false", any, read_only, done:
        "Turn tiered storage on. Controllers need it too, to accept tiered topics.";
    string "klamm.remote.store" = null, any, read_only, done, when_set():
        "Kind of the store: `s3`, `gcs`, `azure` or `folder`.";
    string "klamm.remote.folder" = null, not_empty, read_only, done, when_set():
        "The store of kind `folder`: a folder that exists and that all brokers share.";
    string "klamm.remote.bucket" = null, not_empty, read_only, done, when_set():
        "The bucket, or Azure's container. It must exist.";
    string "klamm.remote.prefix" = "", any, read_only, done, when_set():
        "Path within the bucket or folder.";
    string "klamm.remote.endpoint" = null, not_empty, read_only, done, when_set():
        "URL of the service, without the bucket; unset is the cloud provider's own.";
    string "klamm.remote.region" = null, not_empty, read_only, done, when_set():
        "The S3 region; unset is `us-east-1`.";
    string "klamm.remote.access.key.id" = null, not_empty, read_only, done, when_set():
        "The S3 access key, or the name of the Azure storage account.";
    password "klamm.remote.secret.access.key" = null, any, read_only, done, when_set():
        "The secret of the S3 access key, or the key of the Azure storage account.";
    string "klamm.remote.credentials.file" = null, not_empty, read_only, done, when_set():
        "File with credentials: a service account's JSON key for `gcs`, else lines of `name=value`.";
    boolean "klamm.remote.credentials.from.environment" = "false", any, read_only, done, when_set():
        "Take credentials from the provider's environment variables, or else from the machine's identity.";
    string "klamm.remote.ca.file" = null, not_empty, read_only, done, when_set():
        "PEM file of additional CAs to trust for the endpoint.";
    long "klamm.remote.request.timeout.ms" = "30000", at_least(1), read_only, done, when_set():
        "Longest time of one request to the store. A request that times out is repeated up to three times.";
    int "klamm.remote.object.bytes" = "8388608", at_least(1024), read_only, done, when_set():
        "Segments are stored in objects of this size, rounded down to a power of two.";
    long "klamm.remote.cache.bytes" = "67108864", at_least(0), read_only, done, when_set():
        "Memory for records and indexes read from the store.";
    long "klamm.remote.sweep.interval.ms" = "3600000", at_least(1), read_only, done, when_set():
        "How often the store is listed for objects that arrived after their segment was deleted.";
    string "remote.log.storage.manager.impl.prefix" = "rsm.config.", not_empty, read_only, moot:
        "Prefix of the settings handed to the storage plugin.";
    string "remote.log.metadata.manager.impl.prefix" = "rlmm.config.", not_empty, read_only, moot:
        "Prefix of the metadata plugin's settings. Klamm reads them only with the prefix `rlmm.config.`, so rename any that have another.";
    string "remote.log.storage.manager.class.name" = null, not_empty, read_only, moot:
        "Class of the storage plugin.";
    string "remote.log.storage.manager.class.path" = null, any, read_only, moot:
        "Class path of the storage plugin.";
    string "remote.log.metadata.manager.class.name" = "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager", not_empty, read_only, moot:
        "Class of the metadata plugin.";
    string "remote.log.metadata.manager.class.path" = null, any, read_only, moot:
        "Class path of the metadata plugin.";
    string "remote.log.metadata.manager.listener.name" = null, not_empty, read_only, moot:
        "Listener that the metadata plugin connects to.";
    int "remote.log.metadata.custom.metadata.max.bytes" = "128", at_least(0), read_only, moot:
        "Maximum bytes of its own that the storage plugin may add to a segment's metadata.";
    long "remote.log.index.file.cache.total.size.bytes" = "1073741824", at_least(1), cluster_wide, moot:
        "Kafka's disk cache for indexes from tiered storage; Klamm caches in memory, within `klamm.remote.cache.bytes`.";
    long "remote.log.index.file.cache.ttl.ms" = "900000", at_least(-1), read_only, moot, internal():
        "A cached index that is not used for this long is dropped.";
    int "remote.log.manager.thread.pool.size" = "2", at_least(1), read_only, moot:
        "Old name of `remote.log.manager.follower.thread.pool.size`.";
    int "remote.log.manager.copier.thread.pool.size" = "10", at_least(1), cluster_wide, done:
        "Maximum number of objects that are uploaded at a time.";
    int "remote.log.manager.expiration.thread.pool.size" = "10", at_least(1), cluster_wide, done:
        "Maximum number of segments that are deleted from tiered storage at a time.";
    int "remote.log.manager.follower.thread.pool.size" = "2", at_least(1), cluster_wide, moot:
        "Threads that follow what leaders have copied.";
    long "remote.log.manager.task.interval.ms" = "30000", at_least(1), read_only, done:
        "How often segments are copied and deleted.";
    long "remote.log.manager.task.retry.backoff.ms" = "500", at_least(1), read_only, moot, internal():
        "First wait after such a task failed.";
    long "remote.log.manager.task.retry.backoff.max.ms" = "30000", at_least(1), read_only, moot, internal():
        "Longest wait after such a task failed.";
    double "remote.log.manager.task.retry.jitter" = "0.2", fraction(0.0, 0.5), read_only, moot, internal():
        "Random jitter of that wait.";
    int "remote.log.reader.threads" = "10", at_least(1), cluster_wide, done:
        "Maximum number of reads from tiered storage at a time.";
    int "remote.log.reader.max.pending.tasks" = "100", at_least(1), read_only, done:
        "Maximum number of waiting reads from tiered storage; further fetches get no remote records yet.";
    long "log.local.retention.ms" = "-2", at_least(-2), cluster_wide, done:
        "Age at which a copied segment leaves the local disk; -2 is `log.retention.ms`.";
    long "log.local.retention.bytes" = "-2", at_least(-2), cluster_wide, done:
        "Size beyond which copied segments leave the local disk; -2 is `log.retention.bytes`.";
    long "log.remote.copy.lag.ms" = "0", at_least(-1), cluster_wide, done:
        "A closed segment is copied at this age; 0 at once, -1 is the local retention.";
    long "log.remote.copy.lag.bytes" = "-1", at_least(-1), cluster_wide, done:
        "A closed segment is copied when this many bytes follow it; 0 at once, -1 is the local retention.";
    long "remote.log.manager.copy.max.bytes.per.second" = "9223372036854775807", at_least(1), cluster_wide, done:
        "Maximum bytes per second copied to tiered storage.";
    int "remote.log.manager.copy.quota.window.num" = "11", at_least(1), read_only, done:
        "Samples kept for that limit.";
    int "remote.log.manager.copy.quota.window.size.seconds" = "1", at_least(1), read_only, done:
        "Length of a sample for that limit.";
    long "remote.log.manager.fetch.max.bytes.per.second" = "9223372036854775807", at_least(1), cluster_wide, done:
        "Maximum bytes per second fetched from tiered storage.";
    int "remote.log.manager.fetch.quota.window.num" = "11", at_least(1), read_only, done:
        "Samples kept for that limit.";
    int "remote.log.manager.fetch.quota.window.size.seconds" = "1", at_least(1), read_only, done:
        "Length of a sample for that limit.";
    int "remote.fetch.max.wait.ms" = "500", at_least(1), cluster_wide, done:
        "Longest wait of a fetch from tiered storage.";
    long "remote.list.offsets.request.timeout.ms" = "30000", at_least(1), cluster_wide, done:
        "Longest wait of an offset lookup in tiered storage.";
    short "rlmm.config.remote.log.metadata.topic.replication.factor" = "3", at_least(1), read_only, done, when_set():
        "Replicas of `__remote_log_metadata`.";
    int "rlmm.config.remote.log.metadata.topic.num.partitions" = "50", at_least(1), read_only, done, when_set():
        "Partitions of `__remote_log_metadata`.";
    long "rlmm.config.remote.log.metadata.topic.retention.ms" = "-1", any, read_only, done, when_set():
        "Retention of `__remote_log_metadata`; -1 keeps everything.";
    short "rlmm.config.remote.log.metadata.topic.min.isr" = "2", at_least(1), read_only, done, when_set():
        "`min.insync.replicas` of `__remote_log_metadata`.";
    long "rlmm.config.remote.log.metadata.consume.wait.ms" = "120000", at_least(0), read_only, moot, when_set():
        "How long to wait until an event that was written is read back.";
    long "rlmm.config.remote.log.metadata.initialization.retry.max.timeout.ms" = "120000", at_least(0), read_only, moot, when_set():
        "Longest time over which starting the metadata plugin is retried.";
    long "rlmm.config.remote.log.metadata.initialization.retry.interval.ms" = "100", at_least(0), read_only, moot, when_set():
        "Wait between two such tries.";
}
