//! Listeners, connections, requests, threads.

use crate::setting::settings;

settings! { pub(super) NETWORK:
    int "message.max.bytes" = "1048588", at_least(0), cluster_wide, done:
        "Largest record batch accepted, after compression; a topic overrides it with `max.message.bytes`.";
    int "max.decompressed.message.bytes" = "2147483639", between(1, 2_147_483_639), cluster_wide, done:
        "Maximum decompressed size of one record; it is checked whenever the broker has to decompress a batch.";
    int "num.io.threads" = "8", at_least(1), cluster_wide, moot:
        "Kafka's request handler threads; Klamm handles a request on the thread that read it (`klamm.worker.threads`).";
    int "num.replica.alter.log.dirs.threads" = null, any, read_only, moot:
        "Kafka's threads for moving replicas between log directories; Klamm moves one replica at a time.";
    int "background.threads" = "10", at_least(1), cluster_wide, moot:
        "Number of threads that Kafka uses for background tasks.";
    int "request.timeout.ms" = "30000", any, read_only, done:
        "How long a request of this broker to another node waits for a response.";
    long "socket.connection.setup.timeout.ms" = "10000", any, read_only, done:
        "Initial timeout for establishing a connection to another node.";
    long "socket.connection.setup.timeout.max.ms" = "30000", any, read_only, done:
        "Maximum timeout for establishing a connection; after each failure, the timeout doubles up to this value.";
    list "early.start.listeners" = null, any, read_only, moot:
        "Listeners that Kafka starts before its authorizer is ready; Klamm does not need this, because its ACLs are in \
         the metadata log.";
    int "max.incremental.fetch.session.cache.slots" = "1000", at_least(0), read_only, done:
        "Maximum number of cached fetch sessions; a client without a session lists all its partitions in every fetch \
         request.";
    int "max.partitions.per.fetch.session" = "10000", at_least(1), read_only, done:
        "Maximum number of partitions in a consumer's fetch session; a consumer that reads more from this broker lists \
         them all in every fetch request. Unlike in Kafka, it does not apply to followers.";
    int "fetch.max.bytes" = "57671680", at_least(1024), read_only, done:
        "Maximum record bytes in one fetch response; one batch is sent even when it is larger.";
    int "max.request.partition.size.limit" = "2000", at_least(1), read_only, done:
        "Maximum number of partitions in one DescribeTopicPartitions response.";
    list "listeners" = "PLAINTEXT://:9092", not_empty, per_broker, done:
        "Addresses to listen on, as `NAME://host:port,…`; an empty host means every interface.";
    list "advertised.listeners" = null, not_empty, read_only, done:
        "Addresses that clients are told to connect to. If unset, `listeners` applies.";
    string "listener.security.protocol.map" = "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT", any, per_broker, done:
        "Security protocol of each listener name, as `NAME:PROTOCOL,…`.";
    int "socket.send.buffer.bytes" = "102400", any, read_only, done:
        "Socket send buffer size (SO_SNDBUF), except for the connections of followers. If it is -1 or not set, the \
         system sizes the buffer.";
    int "socket.receive.buffer.bytes" = "102400", any, read_only, done:
        "Receive buffer of a socket. If it is -1 or not set, the system sizes the buffer.";
    int "socket.request.max.bytes" = "104857600", at_least(1), read_only, done:
        "Largest request; a larger one closes the connection.";
    int "socket.listen.backlog.size" = "50", at_least(1), read_only, done:
        "Maximum number of pending connections that the operating system queues until the broker accepts them.";
    int "max.connections.per.ip" = "2147483647", at_least(0), cluster_wide, done:
        "Maximum number of connections from one address; more are closed.";
    string "max.connections.per.ip.overrides" = "", host_counts, cluster_wide, done:
        "Per-host overrides of `max.connections.per.ip`, as `host:count,…`.";
    int "max.connections" = "2147483647", at_least(0), cluster_wide, done, run_time_min(1):
        "Maximum number of concurrent connections; at the limit new ones wait, except inter-broker connections.";
    int "max.connection.creation.rate" = "2147483647", at_least(0), cluster_wide, done, run_time_min(1):
        "Maximum number of new connections per second.";
    long "connections.max.idle.ms" = "600000", any, read_only, done:
        "A connection without traffic for this long is closed; a negative value keeps it.";
    int "connection.failed.authentication.delay.ms" = "100", at_least(0), read_only, done:
        "Delay before responding to a failed authentication.";
    int "queued.max.requests" = "500", at_least(1), read_only, moot:
        "Kafka's queue between network and handler threads; Klamm has none. `queued.max.request.bytes` limits request memory.";
    long "queued.max.request.bytes" = "-1", any, read_only, done:
        "Maximum total memory for clients' large requests that are being read at the same time; -1 derives it from \
         the node's memory limit.";
    int "num.network.threads" = "3", at_least(1), cluster_wide, moot:
        "Kafka's network threads; Klamm runs `klamm.worker.threads`.";
}
