//! Transactions, as their producers and `read_committed` consumers see them.
//!
//! - A record or an offset is visible only if its producer asked for the commit before it was fenced.
//! - A transaction is committed once its producer was told so, or once any part of it was visible.
//!   In the end all of it is visible: each record once, in the order of sending.
//! - A fenced producer gets no record and no offset acknowledged.
//!
//! A commit without an answer may end either way. So may one that is answered with "fenced", because
//! an earlier attempt may have arrived.

use std::collections::{BTreeMap, BTreeSet};

use super::Stamp;

/// The model of all transactions. A record's [`Stamp::producer`] is the number of its transaction.
#[derive(Default)]
pub(crate) struct Transactions {
    ids: BTreeMap<&'static str, TransactionalId>,
    all: Vec<Transaction>,
}

/// One of the producers that have had a transactional id.
#[derive(Clone, Copy)]
pub(crate) struct Holder {
    id: &'static str,
    number: usize,
}

#[derive(Default)]
struct TransactionalId {
    holders: usize,
    fenced_below: usize,
    /// By partition: the last visible record.
    last: BTreeMap<i32, Stamp>,
}

struct Transaction {
    holder: Holder,
    fate: Fate,
    /// Partition and sequence of the records that were sent and are not visible yet.
    unseen: BTreeSet<(i32, u64)>,
    has_offset: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Open,
    Committing,
    Committed,
    Aborted,
    Fenced,
}

impl Transactions {
    /// Returns how many producers have had this id. An InitProducerId that leaves now fences them all.
    pub(crate) fn holders(&self, id: &str) -> usize {
        self.ids.get(id).map_or(0, |known| known.holders)
    }

    /// A producer has taken an id over that had `holders_before` when it asked.
    pub(crate) fn initialized(&mut self, id: &'static str, holders_before: usize) -> Holder {
        let known = self.ids.entry(id).or_default();
        known.fenced_below = known.fenced_below.max(holders_before);
        known.holders += 1;
        Holder {
            id,
            number: known.holders - 1,
        }
    }

    /// Whether a later producer has certainly taken the id over.
    pub(crate) fn is_fenced(&self, holder: Holder) -> bool {
        holder.number < self.ids[holder.id].fenced_below
    }

    /// Returns the number of a new transaction.
    pub(crate) fn begin(&mut self, holder: Holder) -> u32 {
        self.all.push(Transaction {
            holder,
            fate: Fate::Open,
            unseen: BTreeSet::new(),
            has_offset: false,
        });
        self.all.len() as u32 - 1
    }

    /// The producer has accepted a record.
    pub(crate) fn sent(&mut self, partition: i32, stamp: Stamp) {
        self.all[stamp.producer as usize]
            .unseen
            .insert((partition, stamp.sequence));
    }

    /// The transaction commits its number as an offset of the group that is named like its id.
    pub(crate) fn offset_sent(&mut self, number: u32) {
        self.all[number as usize].has_offset = true;
    }

    /// The producer is about to ask for the commit.
    pub(crate) fn committing(&mut self, number: u32) {
        let is_fenced = self.is_fenced(self.all[number as usize].holder);
        self.all[number as usize].fate = if is_fenced {
            Fate::Fenced
        } else {
            Fate::Committing
        };
    }

    /// The commit was acknowledged, or a part of the transaction is visible.
    pub(crate) fn committed(&mut self, number: u32) -> Result<(), String> {
        let transaction = self
            .all
            .get_mut(number as usize)
            .ok_or("nobody began this transaction")?;
        match std::mem::replace(&mut transaction.fate, Fate::Committed) {
            Fate::Committing | Fate::Committed => Ok(()),
            fate => Err(format!(
                "transaction {number} counts as committed, and is {fate:?}"
            )),
        }
    }

    /// The producer aborts, by its own choice or because it was told that it must.
    pub(crate) fn aborted(&mut self, number: u32) -> Result<(), String> {
        match std::mem::replace(&mut self.all[number as usize].fate, Fate::Aborted) {
            Fate::Committed => Err(format!(
                "transaction {number} must be aborted, and is visible"
            )),
            _ => Ok(()),
        }
    }

    /// The next record of a partition has become visible.
    pub(super) fn visible(&mut self, partition: i32, stamp: Stamp) -> Result<(), String> {
        self.committed(stamp.producer)?;
        let transaction = &mut self.all[stamp.producer as usize];
        if !transaction.unseen.remove(&(partition, stamp.sequence)) {
            return Err("it is there twice, or was sent to another partition".to_owned());
        }
        match self
            .ids
            .entry(transaction.holder.id)
            .or_default()
            .last
            .insert(partition, stamp)
        {
            Some(last) if last > stamp => {
                Err(format!("{last} was sent after it, and is before it"))
            }
            _ => Ok(()),
        }
    }

    /// Everything was read: no part of a committed transaction may be missing.
    pub(crate) fn check_whole(&self) -> Result<(), String> {
        match self
            .all_committed()
            .find(|(_, transaction)| !transaction.unseen.is_empty())
        {
            Some((number, Transaction { unseen, .. })) => Err(format!(
                "transaction {number} is committed without (partition, sequence) {unseen:?}"
            )),
            None => Ok(()),
        }
    }

    /// Everything was read: the group's offset must be that of the last committed transaction.
    pub(crate) fn check_offset(&self, id: &str, offset: Option<i64>) -> Result<(), String> {
        let last = self
            .all_committed()
            .filter(|(_, it)| it.holder.id == id && it.has_offset)
            .last();
        match last.map(|(number, _)| number) {
            last if last == offset => Ok(()),
            last => Err(format!(
                "{id} has committed offset {last:?} last, and {offset:?} is there"
            )),
        }
    }

    /// Returns how many transactions are committed.
    pub(super) fn count(&self) -> u64 {
        self.all_committed().count() as u64
    }

    fn all_committed(&self) -> impl Iterator<Item = (i64, &Transaction)> {
        (0..)
            .zip(&self.all)
            .filter(|(_, transaction)| transaction.fate == Fate::Committed)
    }
}
