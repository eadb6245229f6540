//! Chooses the replicas with which a partition comes back.
//!
//! A copy is the log of a deleted partition that a broker still holds in its trash.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use klamm_protocol::extensions::hold_deleted_topic_response::{FormerPartition, HeldCopy};

/// The in-sync replicas of a partition that is undeleted. The first one leads.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Choice {
    /// Each has all committed records.
    Complete(Vec<i32>),
    /// The best copy, which may lack some.
    Best(i32),
    /// No copy is left, and this broker begins an empty log.
    Empty(i32),
    /// None of the partition's brokers has answered.
    Nobody,
}

/// `former` is the partition's state at the deletion. `copies` has an entry for each broker that has answered, which is
/// `None` if the broker has no copy.
pub(super) fn choose(
    former: &FormerPartition,
    copies: &BTreeMap<i32, Option<&HeldCopy>>,
) -> Choice {
    let held = former
        .replicas
        .iter()
        .filter_map(|id| Some((*id, (*copies.get(id)?)?)));
    let mut held = Vec::from_iter(held);
    // The newest log leads, since it may have acknowledged records that no other replica has. Of equal logs, the former
    // leader's comes first, and then the order of the replicas counts.
    held.sort_by_key(|(id, copy)| {
        Reverse((copy.last_epoch, copy.end_offset, *id == former.leader))
    });

    // `complete_replicas` are the former ISR and the eligible leader replicas. One of them may have been damaged since,
    // or have lost its end in a crash.
    let committed = held.iter().map(|(_, copy)| copy.high_watermark).max();
    let complete = held.iter().filter(|(id, copy)| {
        former.complete_replicas.contains(id)
            && copy.is_intact
            && Some(copy.end_offset) >= committed
    });
    let complete = Vec::from_iter(complete.map(|(id, _)| *id));
    if !complete.is_empty() {
        return Choice::Complete(complete);
    }

    let answered = former.replicas.iter().find(|id| copies.contains_key(id));
    match (held.first(), answered) {
        (Some((id, _)), _) => Choice::Best(*id),
        (None, Some(id)) => Choice::Empty(*id),
        (None, None) => Choice::Nobody,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(end_offset: i64, high_watermark: i64) -> HeldCopy {
        HeldCopy {
            end_offset,
            high_watermark,
            is_intact: true,
            ..HeldCopy::default()
        }
    }

    /// Broker 2 led, and broker 3 was out of sync.
    fn chosen(copies: &[(i32, Option<HeldCopy>)]) -> Choice {
        let former = FormerPartition {
            replicas: vec![1, 2, 3],
            complete_replicas: vec![1, 2],
            leader: 2,
            ..FormerPartition::default()
        };
        let copies = copies.iter().map(|(id, copy)| (*id, copy.as_ref()));
        choose(&former, &copies.collect())
    }

    #[test]
    fn only_replicas_that_were_in_sync_and_still_have_all_are_complete() {
        let whole = || Some(copy(10, 10));
        let all = [(1, whole()), (2, whole()), (3, whole())];
        assert_eq!(chosen(&all), Choice::Complete(vec![2, 1]));

        let cut_short = [(1, whole()), (2, Some(copy(4, 4)))];
        assert_eq!(chosen(&cut_short), Choice::Complete(vec![1]));

        let damaged = HeldCopy {
            is_intact: false,
            ..copy(10, 10)
        };
        let only_damaged = [(1, None), (2, Some(damaged)), (3, Some(copy(7, 7)))];
        assert_eq!(chosen(&only_damaged), Choice::Best(2));
        assert_eq!(chosen(&[(1, None), (3, whole())]), Choice::Best(3));
    }

    #[test]
    fn without_a_copy_a_broker_that_answers_begins_anew() {
        assert_eq!(chosen(&[(3, None), (4, None)]), Choice::Empty(3));
        assert_eq!(chosen(&[(4, None)]), Choice::Nobody);
    }
}
