//! Tiered storage.

use crate::setting::settings;

settings! { pub(super) TIERED:
    boolean "remote.log.storage.system.enable" = "false", any, read_only, done:
        "Turn tiered storage on. Controllers need it too, to accept tiered topics.";
    string "klamm.remote.store" = null, any, read_only, done, when_set():
        "Type of object store for tiered storage: `s3`, `gcs`, `azure` or `folder`.";
    string "klamm.remote.folder" = null, not_empty, read_only, done, when_set():
        "Directory for tiered storage when `klamm.remote.store` is `folder`. It must exist, and be shared by all \
         brokers.";
    string "klamm.remote.bucket" = null, not_empty, read_only, done, when_set():
        "The bucket, or Azure container, for tiered storage. It must exist.";
    string "klamm.remote.prefix" = "", any, read_only, done, when_set():
        "Path prefix for tiered storage within the bucket or directory.";
    string "klamm.remote.endpoint" = null, not_empty, read_only, done, when_set():
        "URL of the object store, without the bucket; the default is the cloud provider's endpoint.";
    string "klamm.remote.region" = null, not_empty, read_only, done, when_set():
        "The S3 region; the default is `us-east-1`.";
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
        "Timeout of a request to the object store. A request that times out is retried up to three times.";
    int "klamm.remote.object.bytes" = "8388608", at_least(1024), read_only, done, when_set():
        "Segments are stored in objects of this size, rounded down to a power of two.";
    long "klamm.remote.cache.bytes" = "67108864", at_least(0), read_only, done, when_set():
        "Memory for caching records and indexes read from tiered storage.";
    long "klamm.remote.sweep.interval.ms" = "3600000", at_least(1), read_only, done, when_set():
        "How often the object store is scanned for orphaned objects whose upload finished after their segment was \
         deleted.";
    string "remote.log.storage.manager.impl.prefix" = "rsm.config.", not_empty, read_only, moot:
        "Prefix of the settings handed to the storage plugin.";
    string "remote.log.metadata.manager.impl.prefix" = "rlmm.config.", not_empty, read_only, moot:
        "Prefix of the remote log metadata manager's settings. Klamm reads them only with the prefix `rlmm.config.`, \
         so rename any that use a different prefix.";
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
        "Maximum size of the custom metadata that the storage plugin may add to a segment.";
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
        "Number of threads with which Kafka's followers track the segments that leaders have uploaded.";
    long "remote.log.manager.task.interval.ms" = "30000", at_least(1), read_only, done:
        "How often segments are uploaded to and deleted from tiered storage.";
    long "remote.log.manager.task.retry.backoff.ms" = "500", at_least(1), read_only, moot, internal():
        "Initial backoff after a tiered storage task fails.";
    long "remote.log.manager.task.retry.backoff.max.ms" = "30000", at_least(1), read_only, moot, internal():
        "Maximum backoff after a tiered storage task fails.";
    double "remote.log.manager.task.retry.jitter" = "0.2", fraction(0.0, 0.5), read_only, moot, internal():
        "Random jitter applied to the backoff after a tiered storage task fails.";
    int "remote.log.reader.threads" = "10", at_least(1), cluster_wide, done:
        "Maximum number of reads from tiered storage at a time.";
    int "remote.log.reader.max.pending.tasks" = "100", at_least(1), read_only, done:
        "Maximum number of waiting reads from tiered storage; while this queue is full, further fetches return no \
         remote records.";
    long "log.local.retention.ms" = "-2", at_least(-2), cluster_wide, done:
        "Age at which a segment that is in tiered storage is deleted from the local disk; -2 means `log.retention.ms`.";
    long "log.local.retention.bytes" = "-2", at_least(-2), cluster_wide, done:
        "Local size above which a partition's segments that are in tiered storage are deleted from the local disk; -2 \
         means `log.retention.bytes`.";
    long "log.remote.copy.lag.ms" = "0", at_least(-1), cluster_wide, done:
        "Age at which a closed segment is uploaded to tiered storage; 0 means immediately, and -1 uses the local \
         retention time.";
    long "log.remote.copy.lag.bytes" = "-1", at_least(-1), cluster_wide, done:
        "A closed segment is uploaded to tiered storage once this many bytes follow it; 0 means immediately, and -1 \
         uses the local retention size.";
    long "remote.log.manager.copy.max.bytes.per.second" = "9223372036854775807", at_least(1), cluster_wide, done:
        "Maximum bytes per second copied to tiered storage.";
    int "remote.log.manager.copy.quota.window.num" = "11", at_least(1), read_only, done:
        "Number of samples kept for the tiered storage upload quota.";
    int "remote.log.manager.copy.quota.window.size.seconds" = "1", at_least(1), read_only, done:
        "Duration of each sample for the tiered storage upload quota.";
    long "remote.log.manager.fetch.max.bytes.per.second" = "9223372036854775807", at_least(1), cluster_wide, done:
        "Maximum bytes per second fetched from tiered storage.";
    int "remote.log.manager.fetch.quota.window.num" = "11", at_least(1), read_only, done:
        "Number of samples kept for the tiered storage fetch quota.";
    int "remote.log.manager.fetch.quota.window.size.seconds" = "1", at_least(1), read_only, done:
        "Duration of each sample for the tiered storage fetch quota.";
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
        "How long Kafka's remote log metadata manager waits to read back an event that it has written.";
    long "rlmm.config.remote.log.metadata.initialization.retry.max.timeout.ms" = "120000", at_least(0), read_only, moot, when_set():
        "How long to keep retrying the initialisation of the remote log metadata manager.";
    long "rlmm.config.remote.log.metadata.initialization.retry.interval.ms" = "100", at_least(0), read_only, moot, when_set():
        "Interval between attempts to start the remote log metadata plugin.";
}
