//! The machine that decides how far the slot may advance, and that notices a log which is not the one that was read.
//!
//! The stream tells it of each begin, commit and keepalive. From time to time it asks for an
//! *announcement*: a log position that goes to the worker as an offset, after all earlier records.
//! Only a stored announcement is confirmed to PostgreSQL. So a slot that is ahead of the stored
//! position was moved by another client.

use std::collections::VecDeque;

/// A transaction, as exactly as the stream names it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Commit {
    pub(crate) lsn: i64,
    pub(crate) time_us: i64,
}

/// The log has passed the position of the last delivered transaction, and does not have it.
#[derive(Debug, PartialEq)]
pub(crate) struct LogDivergence;

pub(crate) struct Checkpoints {
    /// The last delivered transaction, until the stream has repeated it.
    awaited: Option<Commit>,
    is_in_transaction: bool,
    /// All transactions that committed before this position were received.
    received_lsn: i64,
    /// Announcements with the count of records up to and including each. The worker's back-pressure bounds them.
    announced: VecDeque<(u64, i64)>,
    confirmed_lsn: i64,
}

impl Checkpoints {
    /// The stream starts at `delivered`, so that transaction comes first unless the slot has passed
    /// it.
    pub(crate) fn new(slot_lsn: i64, delivered: Option<Commit>) -> Self {
        Self {
            awaited: delivered.filter(|commit| slot_lsn <= commit.lsn),
            is_in_transaction: false,
            received_lsn: slot_lsn,
            announced: VecDeque::new(),
            confirmed_lsn: slot_lsn,
        }
    }

    pub(crate) fn on_begin(&mut self, commit: Commit) -> Result<(), LogDivergence> {
        self.is_in_transaction = true;
        if self.awaited.take().is_some_and(|awaited| awaited != commit) {
            Err(LogDivergence)
        } else {
            Ok(())
        }
    }

    pub(crate) fn on_commit(&mut self, end_lsn: i64) {
        self.is_in_transaction = false;
        self.received_lsn = self.received_lsn.max(end_lsn);
    }

    /// Without keepalives, the slot of quiet tables would keep the log of all others.
    pub(crate) fn on_keepalive(&mut self, lsn: i64) -> Result<(), LogDivergence> {
        if self.awaited.is_some_and(|awaited| lsn > awaited.lsn) {
            return Err(LogDivergence);
        }
        if !self.is_in_transaction {
            self.received_lsn = self.received_lsn.max(lsn);
        }
        Ok(())
    }

    /// Returns the position to send as the next record, after `sent` others; `None` if there is no progress.
    pub(crate) fn announce(&mut self, sent: u64) -> Option<i64> {
        let last = self
            .announced
            .back()
            .map_or(self.confirmed_lsn, |(_, lsn)| *lsn);
        if self.received_lsn <= last {
            return None;
        }

        self.announced.push_back((sent + 1, self.received_lsn));
        Some(self.received_lsn)
    }

    /// Returns the position that the slot may advance to, now that the offsets of `stored` records are stored.
    pub(crate) fn confirm(&mut self, stored: u64) -> i64 {
        while let Some((_, lsn)) = self.announced.pop_front_if(|(count, _)| *count <= stored) {
            self.confirmed_lsn = lsn;
        }
        self.confirmed_lsn
    }

    pub(crate) fn received_lsn(&self) -> i64 {
        self.received_lsn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAST: Commit = Commit {
        lsn: 50,
        time_us: 7,
    };

    #[test]
    fn only_a_stored_announcement_is_confirmed() {
        let mut machine = Checkpoints::new(10, None);
        assert_eq!(machine.announce(0), None);
        machine.on_begin(LAST).unwrap();
        machine.on_commit(60);
        assert_eq!(machine.confirm(3), 10);
        assert_eq!([machine.announce(3), machine.announce(4)], [Some(60), None]);
        machine.on_keepalive(90).unwrap();
        assert_eq!(machine.announce(4), Some(90));
        assert_eq!(
            [3, 4, 5].map(|stored| machine.confirm(stored)),
            [10, 60, 90]
        );
        assert_eq!(machine.announce(5), None);
    }

    #[test]
    fn keepalives_count_neither_within_a_transaction_nor_backwards() {
        let mut machine = Checkpoints::new(10, None);
        machine.on_keepalive(5).unwrap();
        machine.on_begin(LAST).unwrap();
        machine.on_keepalive(70).unwrap();
        assert_eq!(machine.announce(1), None);
    }

    #[test]
    fn the_last_delivered_transaction_must_come_first() {
        let resumed = || Checkpoints::new(10, Some(LAST));
        assert_eq!(
            resumed().on_begin(Commit { lsn: 51, ..LAST }),
            Err(LogDivergence)
        );
        assert_eq!(
            resumed().on_begin(Commit { time_us: 8, ..LAST }),
            Err(LogDivergence)
        );
        assert_eq!(resumed().on_keepalive(51), Err(LogDivergence));

        let mut same = resumed();
        assert_eq!(
            [
                same.on_keepalive(50),
                same.on_begin(LAST),
                same.on_keepalive(99)
            ],
            [Ok(()), Ok(()), Ok(())]
        );
        assert_eq!(Checkpoints::new(51, Some(LAST)).on_keepalive(99), Ok(()));
    }
}
