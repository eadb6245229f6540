//! Idempotent and transactional producers, and quotas.

use crate::setting::settings;

settings! { pub(super) TRANSACTIONS:
    int "transaction.state.log.min.isr" = "2", at_least(1), read_only, done:
        "`min.insync.replicas` of `__transaction_state`.";
    int "transaction.state.log.load.buffer.size" = "5242880", at_least(1), read_only, moot:
        "Size of the buffer with which Kafka loads transactions; Klamm does not need one.";
    short "transaction.state.log.replication.factor" = "3", at_least(1), read_only, done:
        "Replicas of `__transaction_state`.";
    int "transaction.state.log.num.partitions" = "50", at_least(1), read_only, done:
        "Partitions of `__transaction_state`; must not change once the topic exists.";
    int "transaction.state.log.segment.bytes" = "104857600", at_least(1), read_only, done:
        "Segment size of `__transaction_state`.";
    boolean "transaction.partition.verification.enable" = "true", any, cluster_wide, done:
        "Whether a partition verifies with the coordinator that a transaction is open before it accepts the \
         transaction's first record.";
    int "producer.id.expiration.ms" = "86400000", at_least(1), cluster_wide, done:
        "A partition discards an idempotent producer's state this long after its last write.";
    int "producer.id.expiration.check.interval.ms" = "600000", at_least(1), read_only, done, internal():
        "How often to check for expired producer ids.";
    int "transactional.id.expiration.ms" = "604800000", at_least(1), read_only, done:
        "A transactional id without activity for this long is forgotten.";
    int "transaction.max.timeout.ms" = "900000", at_least(1), read_only, done:
        "Longest transaction timeout that a producer may ask for.";
    int "transaction.abort.timed.out.transaction.cleanup.interval.ms" = "10000", at_least(1), read_only, done:
        "How often to check for timed-out transactions.";
    int "transaction.remove.expired.transaction.cleanup.interval.ms" = "3600000", at_least(1), read_only, done:
        "How often to check for expired transactional ids.";
    boolean "transaction.two.phase.commit.enable" = "false", any, read_only, done:
        "Allow two-phase commit, in which an external coordinator decides a transaction's outcome.";
    int "add.partitions.to.txn.retry.backoff.max.ms" = "100", at_least(0), read_only, done:
        "Longest time over which the broker retries adding a partition to a transaction.";
    int "add.partitions.to.txn.retry.backoff.ms" = "20", at_least(1), read_only, done:
        "Backoff between attempts to add a partition to a transaction.";
}

settings! { pub(super) QUOTAS:
    int "quota.window.num" = "11", at_least(1), read_only, done:
        "Number of samples kept for client quotas.";
    int "replication.quota.window.num" = "11", at_least(1), read_only, done:
        "Number of samples kept for replication quotas.";
    int "alter.log.dirs.replication.quota.window.num" = "11", at_least(1), read_only, done:
        "Number of samples kept for the quota on replica moves between log directories.";
    int "controller.quota.window.num" = "11", at_least(1), read_only, done:
        "Number of samples kept for controller mutation quotas.";
    int "quota.window.size.seconds" = "1", at_least(1), read_only, done:
        "Duration of each sample for client quotas.";
    int "replication.quota.window.size.seconds" = "1", at_least(1), read_only, done:
        "Duration of each sample for replication quotas.";
    int "alter.log.dirs.replication.quota.window.size.seconds" = "1", at_least(1), read_only, done:
        "Duration of each sample for the quota on replica moves between log directories.";
    int "controller.quota.window.size.seconds" = "1", at_least(1), read_only, done:
        "Duration of each sample for controller mutation quotas.";
    class "client.quota.callback.class" = null, any, read_only, java:
        "Java class that computes custom quotas. A node does not start if it is set; use [quotas](quotas.md) instead.";
    string "klamm.balance.replication.throttled.rates" = "", any, cluster_wide, done:
        "Internal record of the replication throttle rates that the automatic partition balancer has set, so that it \
         can remove them afterwards.";
    long "leader.replication.throttled.rate" = "9223372036854775807", at_least(0), cluster_wide, done, when_set():
        "Maximum bytes per second sent for throttled replicas.";
    long "follower.replication.throttled.rate" = "9223372036854775807", at_least(0), cluster_wide, done, when_set():
        "Maximum bytes per second fetched for throttled replicas.";
    long "replica.alter.log.dirs.io.max.bytes.per.second" = "9223372036854775807", at_least(0), cluster_wide, done, when_set():
        "Maximum bytes per second moved between log directories.";
}
