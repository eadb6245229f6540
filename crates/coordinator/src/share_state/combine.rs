//! Merges batches of record states.

use std::collections::BinaryHeap;

use super::state::ShareStateBatch;

/// Returns the states of all records from `start_offset` on (all, if it is −1), without overlaps.
/// If two batches cover a record, the one with more deliveries wins, and then the one with the
/// higher state.
pub(super) fn combine(
    known: &[ShareStateBatch],
    new: &[ShareStateBatch],
    start_offset: i64,
) -> Vec<ShareStateBatch> {
    let mut batches: Vec<_> = known.iter().chain(new).copied().collect();
    // Batches below the start offset are dropped, and so are those with an empty range.
    batches.retain(|batch| {
        batch.last_offset >= start_offset && batch.first_offset <= batch.last_offset
    });
    for batch in &mut batches {
        batch.first_offset = batch.first_offset.max(start_offset);
    }
    batches.sort_by_key(|batch| batch.first_offset);

    let mut combined: Vec<ShareStateBatch> = Vec::with_capacity(batches.len());
    // A sweep over the offsets. `open` holds the batches that have begun at `at`, the winner on
    // top.
    let mut open = BinaryHeap::new();
    let mut ahead = batches.into_iter().peekable();
    let mut at = i64::MIN;
    loop {
        // A batch that has ended is removed only when it comes to the top, since it decides nothing before.
        while open
            .peek()
            .is_some_and(|(_, _, last_offset)| *last_offset < at)
        {
            open.pop();
        }
        // If no batch is open, the sweep jumps to the next one.
        if open.is_empty() {
            let Some(next) = ahead.peek() else {
                return combined;
            };
            at = at.max(next.first_offset);
        }

        while let Some(batch) = ahead.next_if(|batch| batch.first_offset <= at) {
            open.push((
                batch.delivery_count,
                batch.delivery_state,
                batch.last_offset,
            ));
        }

        // Both checks are only defensive: the steps above leave a batch on top that covers `at`.
        let Some(&(delivery_count, delivery_state, last_offset)) = open.peek() else {
            continue;
        };
        if last_offset < at {
            continue;
        }

        // The piece ends where the next batch begins, since that batch may win from there on.
        let until = ahead
            .peek()
            .map_or(last_offset, |next| last_offset.min(next.first_offset - 1));
        let piece = ShareStateBatch {
            first_offset: at,
            last_offset: until,
            delivery_state,
            delivery_count,
        };

        match combined.last_mut() {
            Some(last) if last.is_continued_by(&piece) => last.last_offset = until,
            _ => combined.push(piece),
        }

        // A batch may end at `i64::MAX`, and no offset follows that.
        let Some(next) = until.checked_add(1) else {
            return combined;
        };
        at = next;
    }
}

impl ShareStateBatch {
    fn is_continued_by(&self, next: &Self) -> bool {
        self.last_offset + 1 == next.first_offset
            && (self.delivery_state, self.delivery_count)
                == (next.delivery_state, next.delivery_count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Batches from `first-last:state*count` words.
    fn batches(text: &str) -> Vec<ShareStateBatch> {
        let number = |text: &str| text.parse::<i64>().unwrap();
        let batch = |word: &str| {
            let (range, state) = word.split_once(':').unwrap();
            let (first, last) = range.split_once('-').unwrap();
            let (state, count) = state.split_once('*').unwrap();
            ShareStateBatch {
                first_offset: number(first),
                last_offset: number(last),
                delivery_state: number(state) as i8,
                delivery_count: number(count) as i16,
            }
        };
        text.split_whitespace().map(batch).collect()
    }

    #[test]
    fn the_later_state_counts() {
        for (known, new, start_offset, expected) in [
            ("", "", -1, ""),
            ("0-9:0*1", "3-5:2*1", -1, "0-2:0*1 3-5:2*1 6-9:0*1"),
            ("0-9:2*1", "3-5:0*1", 0, "0-9:2*1"),
            ("0-9:2*1", "3-5:0*2", 4, "4-5:0*2 6-9:2*1"),
            ("0-4:0*1", "5-9:0*1", 0, "0-9:0*1"),
            ("0-4:0*1 8-9:0*1", "2-8:4*1", 0, "0-1:0*1 2-8:4*1 9-9:0*1"),
            ("0-4:0*1", "7-9:0*1", 5, "7-9:0*1"),
            (
                "0-20:0*1",
                "2-3:2*2 3-9:0*3 5-6:4*3",
                0,
                "0-1:0*1 2-2:2*2 3-4:0*3 5-6:4*3 7-9:0*3 10-20:0*1",
            ),
        ] {
            let combined = combine(&batches(known), &batches(new), start_offset);
            assert_eq!(
                combined,
                batches(expected),
                "{known} with {new} from {start_offset}"
            );
        }
    }

    #[test]
    fn the_greatest_offset_is_no_trouble() {
        let all = ShareStateBatch {
            first_offset: 0,
            last_offset: i64::MAX,
            delivery_state: 0,
            delivery_count: 1,
        };
        assert_eq!(combine(&[all], &[all], 0), [all]);
    }
}
