//! When the offsets of a group begin to age. Each kind of group has its own rule.

/// When the retention time of a group's offsets starts (KIP-211).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expiry {
    /// Not in the group's present state, since its members may still need them.
    Never,
    /// From when the group lost its last member.
    Since(i64),
    /// From each offset's commit.
    SinceCommit,
}
