//! When the offsets of a group begin to age. Each kind of group has its own rule.

/// From when on the retention time of a group's offsets runs (KIP-211).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expiry {
    /// Never, as things are: the group's members may come back for them.
    Never,
    /// From when the group lost its last member.
    Since(i64),
    /// From each offset's commit.
    SinceCommit,
}
