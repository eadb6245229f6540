//! Why a step of a move failed. The texts name no command or flag; the caller adds its own advice.

/// The failure of a step of a move.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// One of the clusters cannot be examined.
    #[error("the {alias} cluster: {source}")]
    Cluster {
        /// `old` or `new`.
        alias: &'static str,
        /// The failure.
        source: klamm_backlog::Error,
    },
    /// The new cluster has not taken all definitions.
    #[error("the topic settings, ACLs and other definitions could not be copied: {0}")]
    Definitions(#[source] klamm_backlog::Error),
    /// A step of the mirror failed.
    #[error(transparent)]
    Mirror(#[from] crate::Error),
    /// These reasons forbid the move.
    #[error("the cluster cannot be migrated in its current state: {}", .0.join("; "))]
    Forbidden(Vec<String>),
    /// There is nothing left to copy, because the new cluster takes the writes.
    #[error("the migration is already finished")]
    AlreadyFinished,
    /// The old cluster must stay fenced, because the new one takes the writes.
    #[error(
        "the migration is finished and cannot be cancelled, because the new cluster may have records that the \
         old one lacks"
    )]
    TooLateToCancel,
    /// The new cluster has copies of these topics, which were deleted. A copy may be the last one, so a person
    /// deletes it.
    #[error("these topics were deleted in the old cluster after they were copied: {}", .0.join(", "))]
    OutdatedCopies(Vec<String>),
    /// The mirror has had these problems for too long.
    #[error("the mirrored topics are not catching up: {}", .0.join("; "))]
    NotCatchingUp(Vec<String>),
    /// A switch was asked for before the copying.
    #[error("nothing has been copied yet")]
    NothingCopied,
    /// These groups have members in the old cluster.
    #[error("these groups have members: {}", .0.join(", "))]
    ActiveGroups(Vec<String>),
    /// Share groups would get finished records again. The text lists them.
    #[error("{0}")]
    RepeatedRecords(String),
    /// Topics would stay behind in the old cluster. The text lists them.
    #[error("{0}")]
    TopicsLeftBehind(String),
    /// The two sides have this many differences.
    #[error("the comparison found {0} difference{plural}", plural = if *.0 == 1 { "" } else { "s" })]
    Differences(usize),
    /// The switch has stopped on its way, and the old cluster may be fenced. It can be continued.
    #[error("the switchover to the new cluster gave up: {0}")]
    GaveUp(#[source] Box<Error>),
    /// The new cluster takes the writes, but has these problems.
    #[error("the new cluster accepts writes, but its clients must not start yet: {}", .0.join("; "))]
    Unsettled(Vec<String>),
}

impl Error {
    pub(super) fn gave_up(reason: impl Into<Self>) -> Self {
        Self::GaveUp(Box::new(reason.into()))
    }
}
