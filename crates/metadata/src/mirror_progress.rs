//! The record of an exact mirror's progress: the committed offsets of a group of its own on the target.
//!
//! Their metadata has the source's end offset, so that a promotion can say what is missing when the source
//! is gone.

/// The name of the group is this and the source's alias.
pub const GROUP_PREFIX: &str = "__klamm-exact-mirror.";
/// A mirror counts as stopped when it has recorded no answer of the source for this long.
pub const SILENCE_MS_MAX: i64 = 15_000;

/// The metadata of a partition's offset: these fields, with a blank between them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedProgress {
    /// When the source last answered.
    pub seen_ms: i64,
    /// The end of the source's log at that time.
    pub source_end_offset: i64,
    /// The reason why the partition is not being copied.
    pub problem: Option<String>,
}

impl RecordedProgress {
    /// Returns `None` for metadata that no mirror has written.
    pub fn parse(metadata: &str) -> Option<Self> {
        let mut fields = metadata.splitn(3, ' ');
        Some(Self {
            seen_ms: fields.next()?.parse().ok()?,
            source_end_offset: fields.next()?.parse().ok()?,
            problem: fields
                .next()
                .filter(|text| !text.is_empty())
                .map(str::to_owned),
        })
    }
}
