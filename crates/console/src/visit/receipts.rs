//! The dead letters that are known to have been sent back.
//!
//! The console stores nothing, so this memory ends with it. Each copy also names its letter in the header
//! `klamm.sent.from`, by which another console, or this one after a restart, finds it again.

use std::collections::{HashMap, VecDeque};

use klamm_backlog::dead_letters::LetterId;
use parking_lot::Mutex;

use crate::limits::RECEIPTS_MAX;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Receipt {
    /// The copy is on its way, or the broker's answer was lost.
    Unconfirmed,
    /// The copy is in the topic that the letter came from.
    Sent {
        partition: i32,
        offset: Option<i64>,
        time_ms: i64,
    },
}

#[derive(Default)]
pub(crate) struct Receipts(Mutex<Memory>);

#[derive(Default)]
struct Memory {
    /// `None` after a refusal. The entry stays, so that `order` has each letter once.
    by_letter: HashMap<LetterId, Option<Receipt>>,
    order: VecDeque<LetterId>,
}

impl Receipts {
    pub(crate) fn get(&self, letter: &LetterId) -> Option<Receipt> {
        self.0.lock().by_letter.get(letter).copied().flatten()
    }

    /// Returns the letter's receipt, or marks it as on its way if it has none. Of two requests that send the
    /// same letter at once, only one gets `None`.
    pub(crate) fn claim(&self, letter: &LetterId) -> Option<Receipt> {
        let mut memory = self.0.lock();
        let entry = memory.entry(letter);
        let before = *entry;
        *entry = before.or(Some(Receipt::Unconfirmed));
        before
    }

    pub(crate) fn set(&self, letter: &LetterId, receipt: Option<Receipt>) {
        *self.0.lock().entry(letter) = receipt;
    }
}

impl Memory {
    fn entry(&mut self, letter: &LetterId) -> &mut Option<Receipt> {
        if !self.by_letter.contains_key(letter) {
            self.order.push_back(letter.clone());
            if self.order.len() > RECEIPTS_MAX
                && let Some(oldest) = self.order.pop_front()
            {
                self.by_letter.remove(&oldest);
            }
        }
        self.by_letter.entry(letter.clone()).or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_letter_is_claimed_once_and_the_oldest_is_forgotten() {
        let (receipts, letter) = (Receipts::default(), |offset| {
            LetterId::new("dead", 0, offset, 5)
        });
        assert_eq!(receipts.claim(&letter(0)), None);
        assert_eq!(receipts.claim(&letter(0)), Some(Receipt::Unconfirmed));
        receipts.set(&letter(0), None);
        for offset in 0..=RECEIPTS_MAX as i64 {
            assert_eq!(receipts.claim(&letter(offset)), None);
        }
        assert_eq!(
            [0, 1].map(|offset| receipts.get(&letter(offset))),
            [None, Some(Receipt::Unconfirmed)]
        );
    }
}
