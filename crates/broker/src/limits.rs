//! Every bound of the broker that is not a Kafka setting, and what happens at it.

/// The bounds that a simulation chooses at random, since its few clients and partitions would never
/// reach the real ones.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// Requests of one connection that may wait for their answers at the same time. At the bound the connection
    /// is not read further until the oldest is answered, and TCP holds the peer back.
    pub requests_in_flight_max: usize,
    /// Bytes of answers that may wait in memory for a slow peer. At the bound the connection's requests are not
    /// handled until some of them have left.
    pub unsent_bytes_max: usize,
    /// Idle connections to one other node. At the bound the one that is idle longest is closed.
    /// Many share groups can have dozens of requests in flight, and a lower bound would make them
    /// dial all the time.
    pub peer_connections_idle_max: usize,
    /// Images of the metadata that wait to be published. Beyond the bound those in between are left out, and the
    /// node goes on with the last.
    pub publications_waiting_max: usize,
    /// Leader elections that one balancing step makes. What is left waits for the next.
    pub elections_per_step_max: usize,
    /// Replicas whose directories one request tells the controller. The rest waits for the next.
    pub assignments_per_request_max: usize,
    /// Partitions that one fetcher flushes at the same time. A real node uses the size of its disk pool.
    pub follower_flushes_max: usize,
    /// Fetches that a follower may have in flight on one connection. With 1, it is offered no pipeline.
    pub fetches_in_flight_max: usize,
    /// Bytes of records that may be under way to each fetcher before the leader waits for it. It is less than a
    /// full batch, so that a narrow line has only one of those, behind which the other partitions wait.
    pub fetch_window_bytes_min: usize,
    /// Bytes by which the windows of all fetchers of a node may exceed that. At the bound they stop growing.
    pub fetch_budget_bytes: usize,
    /// Bytes of a request that its connection's worker handles. A larger one goes to the thread for heavy requests.
    pub light_frame_bytes_max: usize,
    /// From this many partitions on, a follower's fetch session is large: the follower does not restart it to
    /// add one.
    pub large_session_partitions: usize,
    /// A beat of the relay with fewer bytes goes directly, since its requests would cost more than its bytes.
    pub relay_object_bytes_min: usize,
    /// A beat with more bytes is split into several.
    pub relay_object_bytes_max: usize,
    /// A batch whose newest record is this old may have waited in its producer, because the relay throttles that.
    pub relay_late_ms: i64,
    /// The relay's objects of so long a time share a folder, which is removed as long after its last one.
    pub relay_slot_ms: i64,
    /// Bytes of a Produce request that a worker compresses with their topic's codec. More go to a helper thread.
    pub light_compressed_bytes_max: usize,
    /// Metadata records or image entries that the quorum thread works on at once. More go to a helper thread.
    pub inline_metadata_entries_max: usize,
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            requests_in_flight_max: 128,
            unsent_bytes_max: 1024 * 1024,
            peer_connections_idle_max: 64,
            publications_waiting_max: 64,
            elections_per_step_max: 1000,
            assignments_per_request_max: 2250,
            follower_flushes_max: BLOCKING_THREADS_MAX,
            fetches_in_flight_max: 96,
            fetch_window_bytes_min: 256 << 10,
            fetch_budget_bytes: 256 << 20,
            light_frame_bytes_max: 64 * 1024,
            large_session_partitions: 64,
            relay_object_bytes_min: 256 << 10,
            relay_object_bytes_max: 16 << 20,
            relay_late_ms: 2000,
            relay_slot_ms: 20_000,
            light_compressed_bytes_max: 4096,
            inline_metadata_entries_max: 4096,
        }
    }
}

/// A connection handles requests of so many bytes before it lets its worker serve the others.
pub(crate) const CONNECTION_TURN_BYTES: usize = 256 << 10;

/// With healthy disks, a thread is stuck once it has made no progress for this many broker sessions.
pub(crate) const STUCK_SESSIONS: i64 = 2;

/// For how long a worker serves one follower's queued fetches before its other connections get a turn.
pub(crate) const FOLLOWER_TURN_MS: u64 = 2;

/// Free receive buffers kept by each worker. Beyond the bound a buffer is freed when its connection has no
/// use for it. It holds a request with full batches for a dozen partitions, whose buffer would else grow again each time.
pub(crate) const FREE_BUFFER_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Threads for work that waits on the disk: flushes, deletions, loading. At the bound such work queues.
/// A node with many workers or log directories has more.
pub(crate) const BLOCKING_THREADS_MAX: usize = 16;

/// Threads for the cold reads and searches of clients and followers. At the bound those queue.
/// A node with many workers or log directories has more.
pub(crate) const READING_THREADS_MAX: usize = 16;

/// Rounds of compaction of users' topics that run at a time, however high `log.cleaner.threads` is.
pub(crate) const CLEANER_THREADS_MAX: usize = 256;

/// How often partitions that wait for a thread of the cleaner look whether `log.cleaner.threads` was raised.
pub(crate) const CLEANER_LOOK_MS: u64 = 1000;

/// A throttled round of compaction sleeps so long at a time. In between it notices a stop, a deletion or a new limit.
pub(crate) const CLEANER_PAUSE_MS: u64 = 20;

/// Compaction may make up for so long a time in which it has stayed below its limit.
pub(crate) const CLEANER_BURST_MS: u64 = 100;

/// How long a blocking thread without work is kept.
pub(crate) const BLOCKING_THREAD_IDLE_MS: u64 = 5_000;

/// How long a stopping process waits for helper threads that are still working. The next start
/// finds and repairs their unfinished work.
pub(crate) const STOP_MS_MAX: u64 = 300;

/// How long a connection that is being shut down may take to receive the answers that are ready.
pub(crate) const SHUTDOWN_GRACE_MS: u64 = 300;

/// Pause after an `accept` that failed, so that running out of descriptors does not spin.
pub(crate) const ACCEPT_RETRY_MS: u64 = 50;

/// Pages of metrics that are being made or sent. Further scrapes wait; probes never do.
pub(crate) const METRICS_SCRAPES_MAX: usize = 8;

/// Topics whose traffic a scrape shows, the first by name. The others count only in the sum.
pub(crate) const METRICS_TOPICS_MAX: usize = 5_000;

/// Users that have their own series. Later ones are counted together.
pub(crate) const METRICS_USERS_MAX: usize = 500;

/// Partitions whose logs a scrape shows, the first by topic and index.
pub(crate) const METRICS_PARTITIONS_MAX: usize = 10_000;

/// Committed offsets that a scrape shows, the first by partition of the offsets topic, group, topic and
/// index.
pub(crate) const METRICS_GROUP_OFFSETS_MAX: usize = 10_000;

/// Bytes of a label or a metric's name that a client chose. A longer one is cut.
pub(crate) const METRICS_LABEL_BYTES_MAX: usize = 255;

/// Memory for the metrics that clients push. A push beyond it is dropped and counted.
pub(crate) const CLIENT_METRICS_BYTES_MAX: usize = 32 << 20;

/// Series that are kept of one push.
pub(crate) const CLIENT_SERIES_MAX: usize = 5_000;

/// Labels that are kept of a pushed series.
pub(crate) const CLIENT_LABELS_MAX: usize = 16;

/// Spans that wait for their export. Further ones are dropped.
pub(crate) const SPANS_QUEUED_MAX: usize = 4096;

/// Batches of a Produce request that are searched for `traceparent` headers, and traces that it joins.
pub(crate) const TRACES_PER_REQUEST_MAX: usize = 64;

/// Bytes of a batch that are decompressed for that search.
pub(crate) const TRACED_BATCH_BYTES_MAX: usize = 1 << 20;

/// How long the controller is asked for an ISR change before the request is built again from the
/// latest proposals.
pub(crate) const ISR_CHANGE_MS_MAX: u64 = 10_000;

/// The wait before in-sync replicas are proposed again that the controller refused or did not answer.
pub(crate) const ISR_CHANGE_RETRY_MS: u64 = 50;

/// The first wait before a leader is asked again after an error; each further one is twice as long, up to
/// `replica.fetch.backoff.ms`.
pub(crate) const REPLICA_RETRY_MS_MIN: u64 = 20;

/// The receive buffer that a busy fetcher keeps from one response to the next. A larger one is freed.
pub(crate) const FETCHER_BUFFER_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A follower with a small session dials again if its leader is silent for so long after it has added a partition.
pub(crate) const FETCHER_PROBE_MS: u64 = 1000;

/// A follower's queued fetches stop waiting when its next one is so late. They would keep a dead follower caught up.
pub(crate) const FOLLOWER_SILENCE_MS: u64 = 1000;

/// An idle partition of a consumer's session is read again after this time, or up to twice as late.
pub(crate) const CONSUMER_PARKING_MS: i64 = 5000;

/// How long after it has begun to lead a partition a broker keeps the waits of large sessions short.
pub(crate) const NEW_LEADERSHIP_MS: i64 = 1000;

/// The longest such wait.
pub(crate) const NEW_LEADERSHIP_WAIT_MS_MAX: u64 = 20;

/// From this many records since the last metadata snapshot on, a stopping node writes one for its next start.
pub(crate) const STOP_SNAPSHOT_RECORDS_MIN: i64 = 10_000;

/// How long the stop waits for that snapshot. After that the next start replays the records.
pub(crate) const STOP_SNAPSHOT_MS_MAX: u64 = 10_000;

/// Log files that are kept open, however many the system allows. Beyond the bound the one that was used least
/// recently is closed.
pub(crate) const OPEN_FILES_MAX: u64 = 1 << 20;

/// One descriptor in so many is kept from clients for the node's threads and for other nodes, up to this number.
pub(crate) const OWN_DESCRIPTORS_SHARE: u64 = 8;
pub(crate) const OWN_DESCRIPTORS_MAX: u64 = 2048;

/// Threads that load partitions on start, and close them on stop, for all log directories together.
pub(crate) const LOAD_THREADS_MAX: usize = 256;

/// How long a stopping broker waits for the controller's permission when no other broker could take
/// its leaderships. After that it stops anyway.
pub(crate) const CONTROLLED_SHUTDOWN_ALONE_MS_MAX: u64 = 400;

/// That wait is a millisecond longer for every so many partitions, since each needs a record.
pub(crate) const CONTROLLED_SHUTDOWN_PARTITIONS_PER_MS: usize = 50;

/// Bytes of an answer from another node, which are received as they come and not reserved. A larger one ends
/// the connection.
pub(crate) const PEER_FRAME_BYTES_MAX: usize = i32::MAX as usize;

/// Other nodes to which idle connections are kept. At the bound those to one node are closed.
pub(crate) const PEERS_IDLE_MAX: usize = 256;

/// How long an idle connection is used without a probe. The network may have silently dropped an
/// older one, and a request on it would wait for its whole time-out.
pub(crate) const PEER_CONNECTION_IDLE_MS_MAX: u64 = 10_000;

/// How long an answer waits for metadata that another node's controller has committed and that is not here
/// yet. After that it is given as far as the metadata is known, and the client asks again.
pub(crate) const METADATA_WAIT_MS_MAX: u64 = 1000;

/// How long an answer that would name a leader whose connection has just ended waits for the election of
/// another. After that it is given as the metadata has it.
pub(crate) const LOST_LEADER_MS_MAX: u64 = 1000;

/// How long an answer to franz-go waits while it would name a leader that cannot be reached. The client would
/// act on an outdated answer for just as long, and gives a request up after twice that time.
pub(crate) const UNVERIFIED_LEADER_MS_MAX: u64 = 5000;

/// How often an unverified broker is dialled, for a third of `klamm.cut.off.timeout.ms` each time.
pub(crate) const DOUBT_DIALS_MAX: usize = 6;

/// How long an answer that has waited for a leader waits on after the election. The new leader needs a moment to apply the same
/// metadata, and a client that it refuses backs off for 100 ms or more.
pub(crate) const NEW_LEADER_MS: u64 = 10;

/// Bytes of a metadata snapshot. A larger one is neither read nor loaded from the leader.
pub(crate) const SNAPSHOT_BYTES_MAX: u64 = 2 * 1024 * 1024 * 1024;

/// Bytes of batches in one answer to a Fetch of the metadata log, which are in memory for their check. The first batch
/// is always sent.
pub(crate) const METADATA_FETCH_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Bytes that a check of the metadata log reads at once.
pub(crate) const METADATA_SCAN_BYTES: usize = 256 * 1024;

/// The longest time between two checks of the metadata log's files. The log is small, and a node can repair it alone
/// only while it runs.
pub(crate) const METADATA_CHECK_INTERVAL_MS_MAX: i64 = 3_600_000;

/// The shortest time between two checks that failed reads cause.
pub(crate) const METADATA_CHECK_PAUSE_MS: i64 = 500;

/// The pause after a rewrite of the metadata log that has not helped. It doubles with each further one.
pub(crate) const METADATA_REWRITE_PAUSE_MS: i64 = 5000;

/// How long something keeps a node out of the metadata quorum before that is logged.
pub(crate) const OBSTACLE_SILENCE_MS: i64 = 5000;

/// The time between two such lines.
pub(crate) const OBSTACLE_REPEAT_MS: i64 = 60_000;

/// How far a recovery of the quorum raises its epoch and the partitions' epochs, beyond any that lost records had.
pub(crate) const RECOVERY_EPOCH_STEP: i32 = 1000;

/// Records in one of the batches with which a recovery of the quorum does that.
pub(crate) const RECOVERY_BATCH_RECORDS: usize = 4096;

/// How many producer ids a recovery of the quorum passes over, since lost records may have given them out.
pub(crate) const RECOVERY_PRODUCER_ID_STEP: i64 = 1_000_000_000;

/// How long a stopping leader of the metadata quorum waits until the others know that it steps
/// down. After that it stops anyway, and they notice by themselves.
pub(crate) const RESIGNATION_MS_MAX: u64 = 200;

/// Users, client ids or addresses whose use of one quota is counted separately. Beyond the bound new ones
/// share one account.
pub(crate) const QUOTA_ACCOUNTS_MAX: usize = 100_000;

/// Connections that are held open for a moment because their address connects too often. Beyond the bound
/// they are closed at once.
pub(crate) const THROTTLED_CONNECTIONS_MAX: usize = 128;

/// Refusals written to the audit log in a second. Further ones are counted, and their number is written with
/// the next line.
pub(crate) const AUDIT_LINES_PER_SECOND_MAX: u64 = 200;

/// Characters of a name in the audit log. A longer one is cut.
pub(crate) const AUDIT_NAME_CHARS_MAX: usize = 256;

/// Names in the audit log's line for one change. The line also has their number.
pub(crate) const AUDIT_SUBJECTS_MAX: usize = 100;

/// Series with an address in the metrics of failed logins, and in those of changes.
pub(crate) const AUDIT_SERIES_MAX: usize = 256;

/// How long the only voter waits at its stop until the observers know that its broker is fenced.
pub(crate) const LAST_COMMIT_MS_MAX: u64 = 1000;

/// How long a client may take for its TLS handshake, and again for its first login.
pub(crate) const AUTHENTICATION_MS_MAX: u64 = 30_000;

/// Requests up to this size fit a connection's smallest buffer, and reserve memory only while that is scarce.
pub(crate) const UNCOUNTED_REQUEST_BYTES_MAX: usize = 64 << 10;

/// While a pool of the memory budget is used up, a client may pause for so long within a request.
pub(crate) const REQUEST_PAUSE_MS_MAX: u64 = 5000;

/// While a pool of the memory budget is used up, a client may take so long to send a request.
pub(crate) const REQUEST_ARRIVAL_MS_MAX: u64 = 30_000;

/// How often a listener that was added at run time is tried again, if it cannot be opened.
pub(crate) const LISTEN_RETRY_MS: u64 = 2000;

/// How often key stores and trust stores are checked for changes.
pub(crate) const STORE_CHECK_MS: u64 = 2000;

/// The pause after a fetch of signing keys, so that tokens with invented key ids cannot flood the identity
/// provider.
pub(crate) const JWKS_FETCH_INTERVAL_MS_MIN: u64 = 10_000;

/// How often a node logs that its authentication with other nodes fails.
pub(crate) const PEER_REFUSAL_LOG_INTERVAL_MS: u64 = 10_000;

/// How often a share coordinator is asked while it moves, loads or cannot be reached. Then the
/// caller gets the error.
pub(crate) const SHARE_COORDINATOR_ATTEMPTS_MAX: usize = 9;

/// The first wait before it is asked again; each further one is twice as long.
pub(crate) const SHARE_COORDINATOR_RETRY_MS_MIN: u64 = 20;

/// How often a record is written to a dead-letter topic: long enough for a failover.
/// Then the failure is reported, and further attempts are made only while the group has members.
pub(crate) const DEAD_LETTER_ATTEMPTS_MAX: usize = 30;

/// The wait before it is written again.
pub(crate) const DEAD_LETTER_RETRY_MS: u64 = 1000;

/// How long a request waits for the sync of a sole in-sync replica, even if its own timeout is shorter. A single Kafka
/// broker commits records at once, and clients rely on that.
pub(crate) const SYNC_WAIT_MS: u64 = 1000;

/// Bytes of records that are copied for dead letters at a time, and one record more.
pub(crate) const DEAD_LETTER_COPY_BYTES_MAX: usize = 32 << 20;

/// Bytes of copied records whose dead letters are being written, for all share partitions together. Each byte is held
/// about three times: in its record, in the batch and in the request.
pub(crate) const DEAD_LETTER_MEMORY_BYTES: u32 = 16 << 20;

/// How often a share partition says that its dead letters cannot be written.
pub(crate) const DEAD_LETTER_WARNING_INTERVAL_MS: i64 = 60_000;

/// Share groups whose counters are kept while they have no member here.
pub(crate) const SHARE_COUNTED_GROUPS_MAX: usize = 1000;

/// The waits of back-off that are remembered for share groups without members, at 24 bytes each.
pub(crate) const SHARE_KEPT_WAITS_MAX: usize = 100_000;

/// Helper threads that tiered storage uses at a time. A larger disk pool gives it more in proportion.
pub(crate) const TIER_DISK_JOBS_MAX: usize = 4;
/// Objects of one segment that are uploaded at a time.
pub(crate) const TIER_REQUESTS_PER_REPLICA_MAX: usize = 4;
/// An upload of fewer bytes holds a core too briefly to delay clients.
pub(crate) const TIER_LARGE_UPLOAD_BYTES: u64 = 1 << 20;
/// A core uploads faster than this, so an upload that takes longer is waiting for the store.
pub(crate) const TIER_CORE_BYTES_PER_SECOND: u64 = 150_000_000;
/// The longest wait of tiered storage for another broker.
pub(crate) const TIER_PEER_WAIT_MS_MAX: u64 = 10_000;
/// The pause before tiered storage looks again at something that was not ready.
pub(crate) const TIER_RETRY_MS: u64 = 1000;
/// Bytes of one partition that a fetch gets from the store, unless one batch is larger.
pub(crate) const TIER_FETCH_BYTES_MAX: i32 = 2 << 20;
/// Partitions of one fetch that are read from the store at a time, so that other consumers get their turn.
pub(crate) const TIER_READS_PER_FETCH_MAX: usize = 16;
/// Blocks from a reader's position on that are loaded before it asks.
pub(crate) const TIER_READ_AHEAD_BLOCKS: usize = 5;
/// How long remote records wait in memory for a consumer that may have stopped.
pub(crate) const TIER_UNCLAIMED_MS_MAX: u64 = 10_000;
/// Records that a partition of `__remote_log_metadata` keeps before that of its oldest segment.
pub(crate) const TIER_HISTORY_RECORDS_MAX: i64 = 10_000;

/// By how much a write of a coordinator's timer may exceed `max.message.bytes`. A transaction that
/// just fitted must still time out, and there is no client to refuse. A larger write is logged and
/// tried again.
pub(crate) const TIMER_WRITE_EXTRA_BYTES_MAX: usize = 1 << 20;

/// Bytes of a Produce or Fetch request that its connection's worker handles. The first has mostly records, and the
/// second names every partition of a client.
pub(crate) const LIGHT_RECORDS_BYTES_MAX: usize = 16 << 20;

/// The same in the bytes that the compressed batches of a Produce or MirrorWrite request inflate to. More go to a helper thread.
pub(crate) const LIGHT_INFLATED_BYTES_MAX: usize = 1 << 20;

/// A compressed batch is expected to inflate by this factor, so that a worker seldom begins one that it must give up.
pub(crate) const INFLATION_EXPECTED: usize = 4;

/// The bytes that a Produce or MirrorWrite request may inflate to on a helper thread. More go to the thread for heavy requests.
pub(crate) const HELPED_INFLATED_BYTES_MAX: usize = 32 << 20;

/// The most array elements, or batches of a mirror's writes, that a worker handles. Long strings count extra.
pub(crate) const LIGHT_ELEMENTS_MAX: usize = 20_000;

/// The same in resources of DescribeConfigs, each of which is answered with dozens of settings.
pub(crate) const LIGHT_CONFIG_RESOURCES_MAX: usize = 100;

/// How often a request that describes things may name something again. Beyond the bound its connection is closed,
/// since each repetition would cost a whole description.
pub(crate) const REPEATS_MAX: usize = 100;

/// Resources other than topics in one DescribeConfigs request. Any name of a group has settings to describe.
pub(crate) const CONFIG_RESOURCES_MAX: usize = 20_000;

/// By how many partitions a client's session may be larger than the cluster, whose metadata may lag here.
pub(crate) const SESSION_UNKNOWN_PARTITIONS_MAX: usize = 100;
/// Segments that are looked for in a store without the marker, before it counts as another store.
pub(crate) const TIER_WITNESSES_MAX: usize = 16;

/// Time that a Produce request waits for the schema registry.
pub(crate) const SCHEMA_LOOKUP_TIMEOUT_MS: u64 = 5000;

/// Schemas that are looked up for one Produce request.
pub(crate) const SCHEMA_LOOKUPS_MAX: usize = 64;

/// Age at which an answer of the registry is renewed, while it still counts.
pub(crate) const SCHEMA_RENEWAL_MS: i64 = 30_000;

/// Age at which an answer of the registry no longer counts.
pub(crate) const SCHEMA_ANSWER_AGE_MAX_MS: i64 = 300_000;

/// Time in which the records of one request are matched with their schemas.
pub(crate) const SCHEMA_CONTENT_MS_MAX: i64 = 10_000;

/// Bytes of a compressed record in a topic that validates, which has it in memory as a whole.
pub(crate) const SCHEMA_RECORD_BYTES_MAX: usize = 64 << 20;

/// Bad records that the answer for a batch lists, and the characters of each reason.
pub(crate) const SCHEMA_FAULTS_MAX: usize = 100;
pub(crate) const SCHEMA_REASON_CHARS_MAX: usize = 300;

/// Batches that were put off and are waited for, and for how long.
pub(crate) const SCHEMA_GAPS_MAX: usize = 10_000;
pub(crate) const SCHEMA_GAP_AGE_MAX_MS: i64 = 60_000;

/// Events of each kind that a node keeps, the bytes of each, and the lines of each kind that it logs in a second.
pub(crate) const EVENTS_OF_KIND_MAX: usize = 1000;
pub(crate) const EVENT_BYTES_MAX: usize = 1000;
pub(crate) const EVENT_LINES_PER_SECOND_MAX: u32 = 50;

/// For how long changes of leaders and ISRs with one cause are summed up into one event.
pub(crate) const EVENT_SUM_MS: i64 = 1000;

/// Users and client ids whose traffic a node tells, and the topics that it names for each.
pub(crate) const BUSIEST_CLIENTS_MAX: usize = 500;
pub(crate) const WRITTEN_TOPICS_MAX: usize = 8;

/// How long a scrape waits for the leaders of the partitions that its groups read.
pub(crate) const METRICS_LAG_MS_MAX: u64 = 2000;

/// The time between two ticks of the watch, in a cluster and on a node that is alone.
pub(crate) const WATCH_MS: i64 = 100;
pub(crate) const WATCH_ALONE_MS: i64 = 1000;

/// The time between two probes of a disk.
pub(crate) const DISK_PROBE_MS: i64 = 500;

/// A disk with less room takes hardly any batch.
pub(crate) const FULL_DISK_BYTES: u64 = 4 << 20;

/// How long the refusal of a full disk is delayed, so that the replica has stepped down by then.
pub(crate) const FULL_DISK_ANSWER_MS: u64 = 1200;

/// A device that completes this much while a probe waits is busy, and not sick. With the default time-out, a
/// slow disk completes fewer than 20 requests and less than 2 MiB a second.
pub(crate) const BUSY_DEVICE_REQUESTS: u64 = 60;
pub(crate) const BUSY_DEVICE_BYTES: u64 = 6 << 20;

/// A write to a slow disk may hang for so many times `klamm.disk.timeout.ms`, before followers leave their ISRs for it.
pub(crate) const SLOW_DISK_TIMEOUTS_MAX: i64 = 3;

/// A disk that falls sick again within this time has to be well for twice as long, up to this factor.
pub(crate) const DISK_RELAPSE_MS: i64 = 600_000;
pub(crate) const DISK_CALM_FACTOR_MAX: u32 = 128;

/// The room on a disk is noted once a minute, for six hours.
pub(crate) const GROWTH_SAMPLE_MS: i64 = 60_000;
pub(crate) const GROWTH_SAMPLES_MAX: usize = 360;

/// Brokers that a broker knocks at in each direction, including fenced ones.
pub(crate) const KNOCKS_EACH_WAY_MAX: usize = 4;

/// A timer that is so late shows that its thread has not run, and so has heard of no other node.
pub(crate) const STALL_MS: i64 = 1000;

/// After a stall of its own, a leader takes no follower out of an ISR for so long.
pub(crate) const LAG_AFTER_STALL_MS: i64 = 2000;

/// How often a node looks for names of other nodes that it has not looked up.
pub(crate) const NAMES_LOOK_MS: u64 = 2000;

/// How often it looks all of them up again.
pub(crate) const NAMES_RENEWAL_MS: u64 = 30_000;

/// For how long a broker counts as unreachable whose neighbours never knock, and so cannot prove the opposite.
pub(crate) const UNREACHABLE_UNCONFIRMED_MS: i64 = 300_000;

/// A disk counts as full for this long after it has refused an append. A follower tries again each second.
pub(crate) const REFUSED_APPEND_MS: i64 = 3000;

/// A disk that has got room back is doubtful for this long. That outlasts the time for which other disks, whose
/// room came back at the same moment, still count as full.
pub(crate) const ROOM_DOUBT_MS: i64 = REFUSED_APPEND_MS + 2 * DISK_PROBE_MS;

/// The time between a sick broker's reports, and the longer one once nothing has changed for a while.
pub(crate) const REPORT_MS: u64 = 100;
pub(crate) const REPORT_CALM_MS: u64 = 1000;
pub(crate) const REPORT_CALM_AFTER_MS: u64 = 5000;

/// A sick broker's wait for one controller's answer, before it asks that controller again, and for any answer.
pub(crate) const REPORT_CALL_MS_MAX: u64 = 1000;
pub(crate) const REPORT_RETRY_MS: u64 = 50;
pub(crate) const REPORT_ROUND_MS_MAX: u64 = 5000;

/// The time that followers get to catch up before a hand-over, how often the leader looks at them meanwhile, and
/// how long it serves as usual before it tries again.
pub(crate) const HAND_OVER_CATCH_UP_MS_MAX: u64 = 200;
pub(crate) const HAND_OVER_LOOK_MS: u64 = 5;
pub(crate) const HAND_OVER_AGAIN_MS: u64 = 2000;

/// The longest time for which a broker with a slow disk appends nothing, while it hands its leaders over.
pub(crate) const HAND_OVER_PAUSE_MS_MAX: u64 = 700;

/// The time that the other brokers get to learn of new leaders, before clients are sent to ask them.
pub(crate) const HAND_OVER_SPREAD_MS: u64 = 100;

/// Clients whose producer ids are counted. Beyond it, the one with the fewest is forgotten.
pub(crate) const PRODUCER_ID_TAKERS_MAX: usize = 1000;
/// Clients, and replicas that hold compaction back, in a node's condition.
pub(crate) const CONDITION_ENTRIES_MAX: usize = 20;
/// The flaws, and the waiting elections, that the fact `copies` names. Further flaws are only counted.
pub(crate) const COPIES_ENTRIES_MAX: usize = 1000;

/// A backup can delay the commits of transactions for this long, and then not for so many times the delay.
pub(crate) const COMMIT_HOLD_MS_MAX: u64 = 500;
pub(crate) const COMMIT_HOLD_REST_FACTOR: u32 = 9;
/// The backups that have metrics, and the bytes of their reports that one read takes.
pub(crate) const METRICS_BACKUPS_MAX: usize = 1000;
pub(crate) const METRICS_BACKUP_READ_BYTES: usize = 1 << 20;
/// Bytes that a batch of such reports is decompressed to. Its further records are skipped.
pub(crate) const METRICS_BACKUP_BATCH_BYTES_MAX: usize = 8 << 20;

/// The time from the announcement of a planned election to the election, and for which its leaders hold `acks=1` back.
pub(crate) const ANNOUNCEMENT_MS: u64 = 500;
pub(crate) const ANNOUNCED_HOLD_MS: u64 = 2000;

/// The pause before a partition that found no room or no descriptor is created again.
pub(crate) const UNOPENED_RETRY_MS: u64 = 1000;
/// The time between two beats of the relay.
pub(crate) const RELAY_BEAT_MS: u64 = 200;
/// The same for a busy broker, whose further requests cost little beside what its bytes save.
pub(crate) const RELAY_BUSY_BEAT_MS: u64 = 125;
/// A broker is busy from this rate of relayed bytes on.
pub(crate) const RELAY_BUSY_BYTES_PER_SECOND: u64 = 5_000_000;
/// A relayed partition is flushed in the background once it has grown by so much, at most once a second by default.
pub(crate) const RELAY_FLUSH_STEP_BYTES: u64 = 2 << 20;
/// The time for a request of the relay to the store. After it, the records go directly.
pub(crate) const RELAY_PATIENCE_MS: u64 = 2000;
/// Bytes of the objects that are being stored. Further beats go directly.
pub(crate) const RELAY_STORING_BYTES_MAX: usize = 256 << 20;
/// How long a follower's request for pointers waits for a beat.
pub(crate) const RELAY_POINTERS_WAIT_MS: u64 = 1000;
/// A follower appends so many bytes before it lets its worker serve other connections.
pub(crate) const FOLLOWER_APPEND_STEP_BYTES: usize = 256 << 10;
/// The pause before a leader that cannot relay is asked for pointers again.
pub(crate) const RELAY_RETRY_MS: u64 = 1000;
/// Failures of the store are reported once they have gone on for this long, and until there is none for thrice as long.
pub(crate) const RELAY_TROUBLE_MS: i64 = 5000;

/// The time between two attempts to repair a suspect copy.
pub(crate) const REPAIR_RETRY_MS: u64 = 500;
/// The time between two attempts while the disk has no space for the missing records.
pub(crate) const REPAIR_NO_SPACE_RETRY_MS: i64 = 5000;
/// How long the copy of a compacted log runs before the other partitions' repairs get a turn.
pub(crate) const REPAIR_TURN_MS: i64 = 5000;
/// How many requests in a row may fail before such a copy gives up its source.
pub(crate) const REPAIR_SOURCE_FAILURES_MAX: u32 = 5;
/// The bytes that a repair fetches at a time. They become one segment.
pub(crate) const REPAIR_FETCH_BYTES: i32 = 32 << 20;
/// How long a repair waits for another replica's answer.
pub(crate) const REPAIR_FETCH_MS_MAX: u64 = 10_000;
/// The bytes that a scrub reads at a time. More than the system reads ahead, so that a step shows whether it was cached.
pub(crate) const SCRUB_STEP_BYTES: u64 = 4 << 20;
/// How often a broker looks whether a scrub is due, and stores the place of one that runs.
pub(crate) const SCRUB_LOOK_MS: u64 = 60_000;

/// How long a connection remembers that it has refused a producer's first batch: the default of `delivery.timeout.ms`.
pub(crate) const REFUSED_FIRST_BATCH_MS: u64 = 120_000;
/// How many such refusals it remembers.
pub(crate) const REFUSED_FIRST_BATCHES_MAX: usize = 256;

/// The folders that one listing of the trash names. The others are counted.
pub(crate) const TRASH_FOLDERS_LISTED_MAX: usize = 10_000;
/// How long an undelete keeps a deleted topic from expiring.
pub(crate) const TRASH_HOLD_MS: i64 = 300_000;
/// How long a broker waits to hear of a topic's deletion, before it reports that the store lacks one of its objects.
pub(crate) const TIER_DELETION_NEWS_MS: u64 = 3000;
