//! The lock order of a broker's storage. A thread that holds a lock may only take later ones.

/// A lock's position in the order.
pub trait Rank {
    /// The position.
    const LEVEL: Level;
}

macro_rules! ranks {
    ($($(#[$doc:meta])+ $name:ident,)+) => {
        /// The ranks in ascending order.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Level {
            $($(#[$doc])+ $name,)+
        }

        $(
            $(#[$doc])+
            #[derive(Debug)]
            pub enum $name {}

            impl Rank for $name {
                const LEVEL: Level = Level::$name;
            }
        )+
    };
}

ranks! {
    /// The replacement of a partition's settings or log.
    PartitionSettings,
    /// A partition's leader machine, and a follower's changes to its log.
    PartitionRole,
    /// A follower's policy for a hole in its log.
    GapPolicy,
    /// The reopening of a deleted topic's log.
    Undelete,
    /// The start or end of a move, or the removal of a replica.
    CatalogChange,
    /// A log directory's checkpoint files.
    Checkpoints,
    /// The folders of kept segments.
    CutFolders,
    /// The map from partitions to logs.
    Catalog,
    /// The folders and topics in the trash.
    TrashContents,
    /// A compaction or repair of a log.
    LogRewrite,
    /// A flush of a log, or a change that must not overlap with one.
    LogFlush,
    /// Any change of a log.
    LogState,
    /// A log's manifest.
    LogManifest,
    /// The segment copy for a truncation.
    PreparedTruncation,
    /// A log's leader epochs.
    LogEpochs,
    /// The files of a log directory's journal.
    JournalFiles,
    /// A segment's time index or transaction index.
    SegmentIndex,
    /// The renaming of a log's directory or of a file in it.
    FileRename,
    /// The sync of a whole volume.
    VolumeSync,
    /// No other lock is taken while this one is held.
    Leaf,
}
