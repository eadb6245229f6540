//! Replicas, elections, and the traffic between brokers.

use crate::setting::settings;

settings! { pub(super) REPLICATION:
    int "controller.socket.timeout.ms" = "30000", any, read_only, done:
        "Socket timeout for connections to the controller.";
    long "replica.lag.time.max.ms" = "30000", any, read_only, done:
        "A follower that has not caught up for this long leaves the in-sync replicas.";
    int "replica.socket.timeout.ms" = "30000", any, read_only, done:
        "Socket timeout of a follower's fetches.";
    int "replica.socket.receive.buffer.bytes" = "65536", any, read_only, moot:
        "Socket receive buffer of Kafka's replica fetchers. In Klamm, the kernel sizes it automatically; for a \
         high-latency link, raise the maximum in `net.ipv4.tcp_rmem`.";
    int "replica.fetch.max.bytes" = "1048576", at_least(0), read_only, done:
        "Maximum bytes of a partition in one fetch of a follower; one batch is sent even when it is larger.";
    int "replica.fetch.wait.max.ms" = "500", any, read_only, done:
        "Maximum time that a follower's fetch request waits for data; keep it below `replica.lag.time.max.ms`.";
    int "replica.fetch.backoff.ms" = "1000", at_least(0), read_only, done:
        "How long a follower waits before it retries a failed fetch.";
    int "replica.fetch.min.bytes" = "1", any, read_only, done:
        "A follower's fetch waits for this many bytes.";
    int "replica.fetch.response.max.bytes" = "10485760", at_least(0), read_only, done:
        "Maximum bytes in one fetch response to a follower; one batch is sent even when it is larger.";
    int "num.replica.fetchers" = "1", at_least(1), cluster_wide, done:
        "Number of connections over which a follower fetches from each leader. Replicas outside the ISR use a separate \
         set of the same size.";
    long "replica.high.watermark.checkpoint.interval.ms" = "5000", any, read_only, done:
        "How often high watermarks are written.";
    int "fetch.purgatory.purge.interval.requests" = "1000", any, read_only, moot:
        "How often Kafka purges completed fetch requests; Klamm drops them at once.";
    int "producer.purgatory.purge.interval.requests" = "1000", any, read_only, moot:
        "How often Kafka purges completed produce requests; Klamm drops them at once.";
    int "delete.records.purgatory.purge.interval.requests" = "1", any, read_only, moot:
        "How often Kafka purges completed DeleteRecords requests; Klamm drops them at once.";
    boolean "auto.leader.rebalance.enable" = "true", any, read_only, done:
        "Give leadership back to preferred replicas in the background.";
    long "leader.imbalance.check.interval.seconds" = "300", at_least(1), read_only, done:
        "How often the controller checks whether partitions are led by their preferred replicas.";
    long "unclean.leader.election.interval.ms" = "300000", at_least(1), read_only, done, internal():
        "How often to check whether leaderless partitions need an unclean election.";
    boolean "unclean.leader.election.enable" = "false", any, cluster_wide, done:
        "Let a replica that is not in sync become leader when no other is left; records may be lost.";
    string "security.inter.broker.protocol" = "PLAINTEXT", one_of("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"), read_only, done:
        "Security protocol between brokers; an alternative to `inter.broker.listener.name`.";
    string "inter.broker.listener.name" = null, any, read_only, done:
        "Listener that brokers use between themselves.";
    string "replica.selector.class" = null, any, read_only, done:
        "Selects the replica that a consumer fetches from: `org.apache.kafka.common.replica.RackAwareReplicaSelector`, \
         or the leader if unset.";
    boolean "follower.fetch.last.tiered.offset.enable" = "false", any, cluster_wide, done:
        "Whether a follower that is behind its leader's local log starts replicating after the last offset in tiered \
         storage.";
    int "min.insync.replicas" = "1", at_least(1), cluster_wide, done:
        "Replicas that must have a record before `acks=all` is acknowledged.";
}
