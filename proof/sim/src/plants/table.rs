//! All bugs that can be planted, and the runs in which each one shows.

use crate::focus::Focus;
use crate::shape::Shape;
use crate::suite::Suite;

/// A bug, and where to look for it.
#[derive(Clone, Copy, Debug)]
pub struct Description {
    /// The bug.
    pub plant: Plant,
    /// Its name on the command line.
    pub name: &'static str,
    /// The fault that it stands for.
    pub about: &'static str,
    /// The clients that notice it.
    pub suite: Suite,
    /// The smallest cluster in which it shows.
    pub shape: Shape,
    /// The misfortunes that bring it out soonest.
    pub focus: Focus,
}

macro_rules! plants {
    ($($plant:ident, $name:literal, $suite:ident, $shape:ident, $focus:ident, $about:literal;)*) => {
        /// A bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Plant {
            $(#[doc = $about] $plant,)*
        }

        /// All bugs, in the order of [`Plant`].
        pub const ALL: &[Description] = &[$(Description {
            plant: Plant::$plant,
            name: $name,
            about: $about,
            suite: Suite::$suite,
            shape: Shape::$shape,
            focus: Focus::$focus,
        }),*];
    };
}

plants! {
    AckBeforeWrite, "ack-before-write", Records, One, Mixed,
        "an acknowledged batch was never written";
    LostFsync, "lost-fsync", Records, One, Power,
        "a flush returns before the records are durable";
    JournalNotSynced, "journal-not-synced", Records, One, Power,
        "the sync of the journal does nothing";
    JournalReusedEarly, "journal-reused-early", Records, One, Power,
        "a file of the journal is used again before its logs are synced";
    JournalVoidLost, "journal-void-lost", Records, Three, Failover,
        "the journal keeps its entries for records that are truncated or compacted";
    JournalOldTopicId, "journal-old-topic-id", Records, One, Power,
        "the journal gives the records of a topic that is made again the id of the earlier one";
    LostName, "lost-name", Records, One, Power,
        "a new segment is flushed and its folder is not";
    FlushIgnored, "flush-ignored", Records, One, Power,
        "the high watermark rises before the flush that was asked for";
    SoleReplicaUnflushed, "sole-replica-unflushed", Records, One, Unflushed,
        "the only in-sync replica commits records before it has flushed them";
    BackgroundFlushMissing, "background-flush-missing", Records, Three, Unflushed,
        "replicated records stay unflushed for more than a second";
    DurableOffsetWrong, "durable-offset-wrong", Outages, Three, Mixed,
        "a replica reports records as durable that a power loss takes";
    IndexOffByOne, "index-off-by-one", Records, One, Mixed,
        "a look-up in the index finds the batch behind the one wanted";
    TornBatchServed, "torn-batch-served", Records, One, Mixed,
        "a batch is served half";
    ColdReadOnWorker, "cold-read-on-worker", Records, Three, Failover,
        "a worker reads a log without asking whether it is cached";
    TailKept, "tail-kept", Records, One, Unflushed,
        "a torn batch is not cut off before the next append";
    OffsetRegress, "offset-regress", Records, One, Failover,
        "committed offsets go back when they are restored";
    StaleGeneration, "stale-generation", Records, One, Mixed,
        "a commit of an earlier generation is accepted";
    TwoOwners, "two-owners", Records, One, Mixed,
        "a partition belongs to two members of one generation";
    DuplicateAccepted, "duplicate-accepted", Records, One, Failover,
        "a retry is appended a second time";
    DeletedTooFar, "deleted-too-far", Records, One, Mixed,
        "DeleteRecords deletes records that it was not asked to";
    WrongOffset, "wrong-offset", Records, One, Mixed,
        "an acknowledgement names the offset behind the record";
    WrongPartition, "wrong-partition", Records, One, Mixed,
        "records are appended to another partition";
    AcksAllAsOne, "acks-all-as-one", Records, Three, Failover,
        "acks=all is answered before the followers have the records";
    DivergenceUnchecked, "divergence-unchecked", Records, Three, Failover,
        "followers keep what the new leader does not have";
    TruncateToHighWatermark, "truncate-to-hw", Records, Three, Failover,
        "followers of a new leader cut their logs to the high watermark they know";
    VoteTwice, "vote-twice", Records, Three, Failover,
        "a voter grants every vote it is asked for";
    TwoLeaders, "two-leaders", Records, Three, Mixed,
        "two brokers lead in one epoch";
    HighWatermarkBack, "high-watermark-back", Records, Three, Mixed,
        "a consumer is told a lower high watermark than before";
    ReplicaAltered, "replica-altered", Records, Three, Mixed,
        "a follower stores something else than its leader";
    UncleanElection, "unclean-election", Records, Separate, Dwindling,
        "a replica that is not in sync is elected";
    MinIsrIgnored, "min-isr-ignored", Records, Separate, Dwindling,
        "acks=all needs one replica in sync where two were asked for";
    MetadataNotFlushed, "metadata-not-flushed", Records, Three, Power,
        "metadata counts before it is durable";
    VoteForgotten, "vote-forgotten", Records, Three, Mixed,
        "a vote is not stored before it is given";
    CrashUnnoticed, "crash-unnoticed", Records, Separate, Dwindling,
        "a broker that lost records stays in the ISR when it returns";
    StaleIsr, "stale-isr", Records, Three, Failover,
        "the ISR keeps replicas that are behind";
    LeaderLeftOut, "leader-left-out", Records, Three, Failover,
        "a leader believes in an ISR that lacks it, which breaks an invariant of its machine";
    AbortCommits, "abort-commits", Transactions, One, Mixed,
        "an aborted transaction is committed";
    AbortForgotten, "abort-forgotten", Transactions, One, Mixed,
        "a fetch does not name the aborted transactions";
    OpenTransactionServed, "open-transaction-served", Transactions, One, Mixed,
        "read_committed reads beyond the last stable offset";
    FencedProducerWrites, "fenced-producer-writes", Transactions, One, Mixed,
        "records of a fenced producer are accepted";
    FencedProducerCommits, "fenced-producer-commits", Transactions, One, Mixed,
        "an offset is committed by a fenced producer";
    FencedMemberCommits, "fenced-member-commits", Transactions, One, Mixed,
        "a transaction commits offsets of a member that its group has dropped";
    UnstableOffsetServed, "unstable-offset-served", Transactions, One, Mixed,
        "OffsetFetch does not wait for an open transaction";
    MarkerLost, "marker-lost", Transactions, Three, Failover,
        "markers are lost after a failover of the coordinator";
    HalfCommitted, "half-committed", Transactions, Three, Mixed,
        "a committed transaction is aborted on one broker";
    StaleMemberEpoch, "stale-member-epoch", Groups, One, Mixed,
        "a commit with a stale member epoch is accepted";
    RevocationSkipped, "revocation-skipped", Groups, One, Mixed,
        "a partition is assigned before its owner has given it up";
    TwoOwnersInEpoch, "two-owners-in-epoch", Groups, One, Mixed,
        "a partition belongs to two members of one epoch";
    ReleasedRecordLost, "released-record-lost", Shares, One, Mixed,
        "a released record is never delivered again";
    AcceptanceForgotten, "acceptance-forgotten", Shares, One, Mixed,
        "an accepted record is delivered again";
    DeliveryLimitIgnored, "delivery-limit-ignored", Shares, One, Mixed,
        "a record is delivered more often than its group allows";
    ShareStateLost, "share-state-lost", Shares, Three, Failover,
        "a new leader loads a share partition without its acknowledgements";
    ShareStatePruned, "share-state-pruned", Shares, Three, Failover,
        "share state is deleted from its log as soon as a snapshot is appended";
    ShareGroupStalled, "share-group-stalled", Outages, One, Mixed,
        "a share group stops getting records";
    JobSkipped, "job-skipped", Outages, One, Mixed,
        "a share group never gets one of its records";
    MirrorSkips, "mirror-skips", Mirrors, One, Mixed,
        "a mirror leaves out a batch";
    OffsetBeyondCopy, "offset-beyond-copy", Mirrors, One, Mixed,
        "a mirror commits a group's offset beyond the end of the copy";
    ProducersNotReset, "producers-not-reset", Mirrors, One, Mixed,
        "a promotion keeps the source's producer state, so new records pass for duplicates";
    TransactionLeftOpen, "transaction-left-open", Mirrors, One, Mixed,
        "a promotion does not abort the source's open transactions";
    DivergedTailKept, "diverged-tail-kept", Mirrors, One, Mixed,
        "the old source becomes a copy and keeps its diverged tail";
    TaskActiveTwice, "task-active-twice", Streams, One, Mixed,
        "a task is active on two members of one epoch";
    FencedInstanceCommits, "fenced-instance-commits", Streams, One, Mixed,
        "a fenced Streams instance commits its transaction";
    AbortedCounted, "aborted-counted", Streams, One, Mixed,
        "a Streams application processes aborted records";
    OldOffsetsResumed, "old-offsets-resumed", Streams, One, Mixed,
        "a task resumes at the offset that a deposed coordinator remembers";
    RestoreEndsEarly, "restore-ends-early", Streams, One, Mixed,
        "a store counts as restored before the end of its changelog";
    DeposedCoordinatorKept, "deposed-coordinator-kept", Streams, Three, Stranded,
        "clients stay with a coordinator that is cut off";
    OldMetadataKept, "old-metadata-kept", Records, Three, Stranded,
        "clients ask only the bootstrap server that is cut off";
    RefusalUnreported, "refusal-unreported", Transactions, Three, Failover,
        "a refused record is dropped without a sign";
    RetentionTooEager, "retention-too-eager", Policies, One, Mixed,
        "retention deletes records that it has to keep";
    AclIgnored, "acl-ignored", Policies, One, Mixed,
        "a read is served against an ACL";
    TruncationUnnoticed, "truncation-unnoticed", Policies, Separate, Dwindling,
        "a consumer does not go back to where an unclean election has cut the log";
    TombstoneMissed, "tombstone-missed", Policies, Three, Deposed,
        "a tombstone is removed while a replica that lacks it is away";
    FinishedBeforeUpload, "finished-before-upload", Tiered, One, Mixed,
        "a segment counts as copied before all its objects are stored";
    LiveSegmentRemoved, "live-segment-removed", Tiered, One, Mixed,
        "the removal of a remote segment takes its neighbours along";
    OrphanLeft, "orphan-left", Tiered, One, Mixed,
        "an object of a deleted segment stays in the store";
    RemoteAbortForgotten, "remote-abort-forgotten", TieredTransactions, One, Mixed,
        "a fetch from the store misses an aborted transaction";
    OtherStoreTrusted, "other-store-trusted", Tiered, Three, Failover,
        "a broker with a store of its own takes it for the cluster's, and evicts";
    LogStartGuessed, "log-start-guessed", Tiered, One, Power,
        "a start takes the first local segment for the log start";
    AnswerChanged, "answer-changed", Mirrors, One, Mixed,
        "an answer to a consumer gets intact batches of another history on its way";
    DeliveredOutsideTransaction, "outside-transaction", Queues, One, Mixed,
        "the scheduler delivers a record outside of its transaction";
    OneClockTrusted, "one-clock-trusted", Queues, One, Mixed,
        "the scheduler delivers by its own clock alone, which jumps";
    UnreadCancellationIgnored, "unread-cancellation-ignored", Queues, One, Mixed,
        "a timer delivers a record whose cancellation is not read yet";
    SpanCounted, "span-counted", Queues, One, Mixed,
        "a share group with back-off limits the span of offsets, and not its unfinished records";
    SickNodeStaysAway, "sick-node-stays-away", Remedies, Separate, Mixed,
        "a node that has stepped down stays fenced, although it works and is needed";
    SharedFaultUnseen, "shared-fault-unseen", Remedies, Separate, Mixed,
        "a node is judged alone, and steps down for a fault that all nodes have";
    HandOverUnprepared, "hand-over-unprepared", Remedies, Separate, Stranded,
        "a leader steps down for a follower that lacks acknowledged records";
    FullReplicaUntold, "full-replica-untold", Remedies, Separate, Sick,
        "a replica on a full disk does not learn of deleted records";
    ConnectionsUnbounded, "connections-unbounded", Records, One, Storm,
        "connections take the descriptors of the logs";
    OtherObjectTaken, "other-object-taken", Relay, Three, Calm,
        "a follower appends the bytes of another object";
    OldEpochRelayed, "old-epoch-relayed", Relay, Three, Failover,
        "a follower appends what a leader of an earlier epoch has relayed";
    AckBeforeAppend, "ack-before-append", Records, Three, Distant,
        "a follower acknowledges records that are still under way to it";
    AckBeforeFlush, "ack-before-flush", Records, Three, Distant,
        "a follower acknowledges records before the flush that was asked for";
    TruncationVoidsNothing, "truncation-voids-nothing", Records, Three, Distant,
        "after a truncation, a follower gets the records from its former end on";
    OldEpochInFlight, "old-epoch-in-flight", Records, Three, Distant,
        "a follower appends an answer that was in flight when its epoch ended";
    WindowIgnored, "window-ignored", Records, Three, Distant,
        "a leader sends more than the follower's window";
    ThrottleIgnored, "throttle-ignored", Records, Three, Throttled,
        "a leader sends ahead of its replication throttle";
}

impl Plant {
    /// Returns the bug of that name.
    pub fn named(name: &str) -> Option<Self> {
        ALL.iter()
            .find(|known| known.name == name)
            .map(|known| known.plant)
    }

    /// Returns its row of [`ALL`].
    pub fn description(self) -> &'static Description {
        &ALL[self as usize]
    }
}
