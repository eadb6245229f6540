//! The follower machine: it finds where its log diverges from the leader's, and the offset to fetch next.
//!
//! A follower fetches from its log end, and names the epoch of its last record. The leader answers
//! with records, or with the point at which the logs diverge (KIP-595). The follower then truncates
//! and fetches again. It never truncates to its high watermark, which may lag behind what is
//! committed (KIP-101).

use crate::epoch_end::EpochEnd;

/// The point to which a follower truncates its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Truncation {
    /// The log end offset after the truncation.
    pub offset: i64,
    /// False when the leader has to be asked once more, whether the logs agree up to there.
    pub is_final: bool,
}

/// Returns where a follower truncates a log that ends at `end_offset`, after the leader has
/// reported a divergence at `leader`. `own` is the follower's largest epoch at or below the
/// leader's, with its end.
pub fn truncation(leader: EpochEnd, own: Option<EpochEnd>, end_offset: i64) -> Truncation {
    match own {
        Some(own) if own.epoch == leader.epoch => Truncation {
            offset: own.end_offset.min(leader.end_offset).min(end_offset),
            is_final: true,
        },
        // The epoch that both may have is below the one that the leader named.
        Some(own) => Truncation {
            offset: own.end_offset.min(end_offset),
            is_final: false,
        },
        None => Truncation {
            offset: leader.end_offset.min(end_offset),
            is_final: true,
        },
    }
}

/// A follower's action when its log end offset is outside the leader's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutOfRange {
    /// The leader has fewer records than the follower, since it was elected uncleanly. The follower
    /// removes the excess.
    Truncate {
        /// The log end offset after the truncation.
        offset: i64,
    },
    /// The leader deleted what the follower would need next: nothing of the follower's log is of use.
    StartOver {
        /// The start offset of the new, empty log.
        offset: i64,
    },
    /// The log end is inside the leader's log by now.
    GoOn,
}

/// Returns what a follower does whose log ends at `end_offset`, if the leader's log spans
/// `leader_start` to `leader_end`.
pub fn out_of_range(end_offset: i64, leader_start: i64, leader_end: i64) -> OutOfRange {
    if leader_end < end_offset {
        OutOfRange::Truncate { offset: leader_end }
    } else if leader_start > end_offset {
        OutOfRange::StartOver {
            offset: leader_start,
        }
    } else {
        OutOfRange::GoOn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(epoch: i32, end_offset: i64) -> EpochEnd {
        EpochEnd { epoch, end_offset }
    }

    #[test]
    fn logs_are_cut_where_they_part() {
        let table = [
            // Both know the epoch: the shorter of the two counts.
            (end(3, 50), Some(end(3, 70)), 70, (50, true)),
            (end(3, 70), Some(end(3, 50)), 60, (50, true)),
            (end(3, 70), Some(end(3, 70)), 60, (60, true)),
            // The follower has nothing of the leader's epoch: back to the end of the one before, and ask
            // again.
            (end(4, 90), Some(end(2, 40)), 80, (40, false)),
            (end(4, 20), Some(end(2, 40)), 30, (30, false)),
            // No epochs are known.
            (end(4, 20), None, 30, (20, true)),
            (end(4, 40), None, 30, (30, true)),
        ];
        for (leader, own, log_end, (offset, is_final)) in table {
            assert_eq!(
                truncation(leader, own, log_end),
                Truncation { offset, is_final },
                "{leader:?} {own:?} {log_end}"
            );
        }
    }

    #[test]
    fn who_is_outside_of_the_leaders_log_comes_back_into_it() {
        assert_eq!(out_of_range(50, 0, 40), OutOfRange::Truncate { offset: 40 });
        assert_eq!(
            out_of_range(50, 60, 90),
            OutOfRange::StartOver { offset: 60 }
        );
        assert_eq!(out_of_range(50, 50, 90), OutOfRange::GoOn);
        assert_eq!(out_of_range(50, 0, 50), OutOfRange::GoOn);
    }
}
