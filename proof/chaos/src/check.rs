//! Whether a history keeps Kafka's promises.
//!
//! The violations cover the anomalies that Jepsen's reports on Kafka-like systems name: lost writes, aborted
//! reads, duplicates, torn transactions, inconsistent offsets, and sends or polls that skip or go back.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::history::{
    History, Number, Outcome, Placed, Reading, Step, TRANSACTION_RECORDS, Transaction, records,
};

const SHARE_GROUP: &str = "the share group";
/// The consumer that reads the topic after the last fault.
const LAST_READER: &str = "the last reader";

/// The stored records by partition and offset.
type Log = BTreeMap<(i32, i64), Number>;

/// A promise that was broken.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Violation {
    /// Acknowledged, and not there.
    Lost { partition: i32, placed: Placed },
    /// There twice.
    Twice {
        partition: i32,
        number: Number,
        offsets: (i64, i64),
    },
    /// Behind a record that its producer sent later.
    OutOfOrder {
        partition: i32,
        before: Placed,
        after: Placed,
    },
    /// Seen by a consumer, and no longer there.
    Unseen {
        client: &'static str,
        partition: i32,
        placed: Placed,
    },
    /// There, and not seen by a consumer that read along.
    NotDelivered {
        client: &'static str,
        partition: i32,
        placed: Placed,
    },
    /// Seen with `read_committed`, though its transaction was never to be committed.
    AbortedRead {
        client: &'static str,
        partition: i32,
        placed: Placed,
    },
    /// Only so many of a transaction's records are there: some, or none though it was committed.
    Torn {
        transaction: Transaction,
        stored: u64,
    },
    /// A consumer jumped over this offset, which has a record.
    Skipped {
        client: &'static str,
        partition: i32,
        offset: i64,
    },
    /// A consumer got an offset below its position, or after an assignment below its acknowledged commit.
    WentBack {
        client: &'static str,
        partition: i32,
        from: i64,
        to: i64,
    },
    /// A share group accepted it twice, so the first acknowledgement was forgotten.
    AcceptedTwice { partition: i32, placed: Placed },
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let record =
            |number: &Number| format!("record {} of producer {}", number.sequence, number.producer);
        let at = |partition: &i32, placed: &Placed| {
            format!(
                "{} at offset {} of partition {partition}",
                record(&placed.number),
                placed.offset
            )
        };
        match self {
            Self::Lost { partition, placed } => {
                write!(f, "lost: {} was acknowledged", at(partition, placed))
            }
            Self::Twice {
                partition,
                number,
                offsets: (first, second),
            } => {
                write!(
                    f,
                    "twice: {} is at offsets {first} and {second} of partition {partition}",
                    record(number)
                )
            }
            Self::OutOfOrder {
                partition,
                before,
                after,
            } => {
                write!(
                    f,
                    "out of order: {} follows {}",
                    at(partition, after),
                    record(&before.number)
                )
            }
            Self::Unseen {
                client,
                partition,
                placed,
            } => {
                write!(f, "taken back: {client} saw {}", at(partition, placed))
            }
            Self::NotDelivered {
                client,
                partition,
                placed,
            } => {
                write!(
                    f,
                    "not delivered: {client} missed {}",
                    at(partition, placed)
                )
            }
            Self::AbortedRead {
                client,
                partition,
                placed,
            } => {
                write!(f, "aborted read: {client} saw {}", at(partition, placed))
            }
            Self::Torn {
                transaction: Transaction { producer, index },
                stored,
            } => {
                write!(
                    f,
                    "torn: transaction {index} of producer {producer} has {stored} of {TRANSACTION_RECORDS} records"
                )
            }
            Self::Skipped {
                client,
                partition,
                offset,
            } => {
                write!(
                    f,
                    "skipped: {client} jumped over offset {offset} of partition {partition}"
                )
            }
            Self::WentBack {
                client,
                partition,
                from,
                to,
            } => {
                write!(
                    f,
                    "went back: {client} went from offset {from} to {to} of partition {partition}"
                )
            }
            Self::AcceptedTwice { partition, placed } => {
                write!(
                    f,
                    "accepted twice: {SHARE_GROUP} accepted {} again",
                    at(partition, placed)
                )
            }
        }
    }
}

/// Everything that is wrong with the history.
pub(crate) fn check(history: &History) -> Vec<Violation> {
    let log = log_of(records(&history.stored));
    let lost = records(&history.acknowledged).filter(|record| lacks(&log, *record));
    let mut violations =
        Vec::from_iter(lost.map(|(partition, placed)| Violation::Lost { partition, placed }));
    for (partition, stored) in &history.stored {
        violations.extend(check_sequences(*partition, stored));
    }
    violations.extend(check_transactions(history));
    violations.extend(check_seen(
        history,
        &log,
        LAST_READER,
        &Vec::from_iter(records(&history.stored)),
    ));
    for reading in &history.readings {
        violations.extend(check_seen(
            history,
            &log,
            reading.client,
            &Vec::from_iter(reading.records()),
        ));
        violations.extend(check_order(&log, reading));
    }
    if let Some(shared) = &history.shared {
        violations.extend(check_seen(history, &log, SHARE_GROUP, &shared.delivered));
        // A deposed leader may deliver a record again, as in Kafka, but it cannot store an acknowledgement.
        let mut accepted = BTreeSet::new();
        let again = shared
            .accepted
            .iter()
            .filter(|(partition, it)| !accepted.insert((*partition, it.offset)));
        violations.extend(
            again.map(|&(partition, placed)| Violation::AcceptedTwice { partition, placed }),
        );
    }
    violations
}

fn log_of(records: impl Iterator<Item = (i32, Placed)>) -> Log {
    records
        .map(|(partition, placed)| ((partition, placed.offset), placed.number))
        .collect()
}

fn lacks(log: &Log, (partition, placed): (i32, Placed)) -> bool {
    log.get(&(partition, placed.offset)) != Some(&placed.number)
}

/// A consumer sees all that is stored, and nothing else.
fn check_seen(
    history: &History,
    log: &Log,
    client: &'static str,
    seen: &[(i32, Placed)],
) -> Vec<Violation> {
    let mut violations = Vec::new();
    for &(partition, placed) in seen {
        if history
            .transactions
            .as_ref()
            .is_some_and(|all| !all.contains_key(&placed.number.transaction()))
        {
            violations.push(Violation::AbortedRead {
                client,
                partition,
                placed,
            });
        } else if lacks(log, (partition, placed)) {
            violations.push(Violation::Unseen {
                client,
                partition,
                placed,
            });
        }
    }
    let seen = log_of(seen.iter().copied());
    let missed = records(&history.stored).filter(|record| lacks(&seen, *record));
    violations.extend(missed.map(|(partition, placed)| Violation::NotDelivered {
        client,
        partition,
        placed,
    }));
    violations
}

/// A consumer gets each partition's records one after the other, and resumes at or behind its last commit.
fn check_order(log: &Log, Reading { client, steps }: &Reading) -> Vec<Violation> {
    let mut violations = Vec::new();
    // By partition: behind the last record, behind the last commit, and the least offset that may come.
    let (mut positions, mut saved, mut least) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    for step in steps {
        match *step {
            Step::Saved(partition, offset) => _ = saved.insert(partition, offset),
            Step::Assigned => least.clone_from(&saved),
            Step::Read(partition, Placed { offset, .. }) => {
                let position = positions.insert(partition, offset + 1).unwrap_or(0);
                if let Some(from) = least
                    .insert(partition, offset + 1)
                    .filter(|from| offset < *from)
                {
                    violations.push(Violation::WentBack {
                        client,
                        partition,
                        from,
                        to: offset,
                    });
                }
                let mut passed =
                    log.range((partition, position)..(partition, offset.max(position)));
                if let Some((&(_, offset), _)) = passed.next() {
                    violations.push(Violation::Skipped {
                        client,
                        partition,
                        offset,
                    });
                }
            }
        }
    }
    violations
}

/// A transaction is there whole or not at all, and a committed one is there.
fn check_transactions(history: &History) -> Vec<Violation> {
    let mut counts = BTreeMap::<Transaction, u64>::new();
    for number in BTreeSet::from_iter(records(&history.stored).map(|(_, placed)| placed.number)) {
        *counts.entry(number.transaction()).or_default() += 1;
    }
    let torn = |(&transaction, outcome): (&Transaction, &Outcome)| {
        let stored = counts.get(&transaction).copied().unwrap_or(0);
        let is_whole = stored == TRANSACTION_RECORDS || (stored, *outcome) == (0, Outcome::Unknown);
        (!is_whole).then_some(Violation::Torn {
            transaction,
            stored,
        })
    };
    history
        .transactions
        .iter()
        .flatten()
        .filter_map(torn)
        .collect()
}

fn check_sequences(partition: i32, stored: &[Placed]) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut offsets: BTreeMap<Number, i64> = BTreeMap::new();
    let mut last: BTreeMap<u8, Placed> = BTreeMap::new();
    for placed in stored {
        let number = placed.number;
        if let Some(first) = offsets.insert(number, placed.offset) {
            violations.push(Violation::Twice {
                partition,
                number,
                offsets: (first, placed.offset),
            });
            continue;
        }
        match last.insert(number.producer, *placed) {
            Some(before) if before.number.sequence > number.sequence => {
                violations.push(Violation::OutOfOrder {
                    partition,
                    before,
                    after: *placed,
                });
            }
            _ => {}
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Shared;

    const CLIENT: &str = "a consumer";

    fn placed(offset: i64, producer: u8, sequence: u64) -> Placed {
        Placed {
            offset,
            number: Number { producer, sequence },
        }
    }

    fn history(acknowledged: &[Placed], tailed: &[Placed], stored: &[Placed]) -> History {
        let one = |records: &[Placed]| BTreeMap::from([(0, records.to_vec())]);
        let readings = vec![Reading::of(CLIENT, &one(tailed))];
        History {
            acknowledged: one(acknowledged),
            readings,
            stored: one(stored),
            ..History::default()
        }
    }

    #[test]
    fn a_clean_history_has_nothing_to_say() {
        // The record at offset 1 was never acknowledged, and may be there or not.
        let stored = [placed(0, 1, 1), placed(1, 2, 1), placed(3, 1, 4)];
        assert_eq!(
            check(&history(&[stored[0], stored[2]], &stored, &stored)),
            []
        );
    }

    #[test]
    fn each_broken_promise_is_named() {
        let (a, b, c) = (placed(0, 1, 1), placed(1, 1, 2), placed(2, 1, 3));
        let table = [
            (
                history(&[a, b], &[a], &[a]),
                Violation::Lost {
                    partition: 0,
                    placed: b,
                },
            ),
            (
                history(&[a], &[a, b], &[a]),
                Violation::Unseen {
                    client: CLIENT,
                    partition: 0,
                    placed: b,
                },
            ),
            (
                history(&[a], &[a], &[a, b]),
                Violation::NotDelivered {
                    client: CLIENT,
                    partition: 0,
                    placed: b,
                },
            ),
        ];
        for (history, violation) in table {
            assert_eq!(check(&history), [violation]);
        }
        let again = placed(2, 1, 1);
        let twice = [a, b, again];
        let expected = Violation::Twice {
            partition: 0,
            number: a.number,
            offsets: (0, 2),
        };
        assert_eq!(check(&history(&[], &twice, &twice)), [expected]);
        let swapped = [placed(0, 1, 3), placed(1, 1, 2)];
        let expected = Violation::OutOfOrder {
            partition: 0,
            before: swapped[0],
            after: swapped[1],
        };
        assert_eq!(check(&history(&[], &swapped, &swapped)), [expected]);
        assert!(
            check(&history(&[c], &[c], &[placed(2, 1, 9)])).len() > 1,
            "another record took its place"
        );
    }

    /// The records of producer 1's transaction `index`, with room for a marker behind them.
    fn transaction(index: u64) -> Vec<Placed> {
        let sequences = index * TRANSACTION_RECORDS..(index + 1) * TRANSACTION_RECORDS;
        sequences
            .map(|sequence| placed((sequence + index) as i64, 1, sequence))
            .collect()
    }

    /// A history whose transaction 0 has this outcome, and whose other transactions were aborted.
    fn transactional(outcome: Outcome, tailed: &[Placed], stored: &[Placed]) -> History {
        let transactions = Some(BTreeMap::from([(FIRST, outcome)]));
        History {
            transactions,
            ..history(&[], tailed, stored)
        }
    }

    const FIRST: Transaction = Transaction {
        producer: 1,
        index: 0,
    };

    #[test]
    fn a_commit_without_an_answer_may_have_happened_or_not() {
        let all = transaction(0);
        assert_eq!(check(&transactional(Outcome::Unknown, &all, &all)), []);
        assert_eq!(check(&transactional(Outcome::Unknown, &[], &[])), []);
        assert_eq!(check(&transactional(Outcome::Committed, &all, &all)), []);
    }

    #[test]
    fn a_torn_or_lost_transaction_is_named() {
        let part = &transaction(0)[..3];
        for outcome in [Outcome::Committed, Outcome::Unknown] {
            let torn = Violation::Torn {
                transaction: FIRST,
                stored: 3,
            };
            assert_eq!(check(&transactional(outcome, part, part)), [torn]);
        }
        let lost = Violation::Torn {
            transaction: FIRST,
            stored: 0,
        };
        assert_eq!(check(&transactional(Outcome::Committed, &[], &[])), [lost]);
    }

    #[test]
    fn an_aborted_read_is_named_whether_the_record_stays_or_not() {
        let placed = transaction(1)[0];
        let aborted = |client| Violation::AbortedRead {
            client,
            partition: 0,
            placed,
        };
        assert_eq!(
            check(&transactional(Outcome::Unknown, &[placed], &[])),
            [aborted(CLIENT)]
        );
        let stays = transactional(Outcome::Unknown, &[placed], &[placed]);
        assert_eq!(check(&stays), [aborted(LAST_READER), aborted(CLIENT)]);
    }

    /// Checks a consumer's steps over the offsets 0, 1 and 5.
    fn check_steps(steps: &[Step]) -> Vec<Violation> {
        let readings = vec![Reading {
            client: CLIENT,
            steps: steps.to_vec(),
        }];
        check(&History {
            readings,
            ..history(&[], &[], &[0, 1, 5].map(|at| placed(at, 1, at as u64)))
        })
    }

    fn read(offset: i64) -> Step {
        Step::Read(0, placed(offset, 1, offset as u64))
    }

    #[test]
    fn a_skip_is_named_even_if_the_record_comes_later() {
        assert_eq!(check_steps(&[read(0), read(1), read(5)]), []);
        let skipped = Violation::Skipped {
            client: CLIENT,
            partition: 0,
            offset: 1,
        };
        assert_eq!(
            check_steps(&[read(0), read(5), Step::Assigned, read(1), read(5)]),
            [skipped]
        );
    }

    #[test]
    fn a_consumer_goes_back_only_after_an_assignment_and_not_below_its_commit() {
        let back = |from, to| {
            [Violation::WentBack {
                client: CLIENT,
                partition: 0,
                from,
                to,
            }]
        };
        assert_eq!(
            check_steps(&[read(0), read(1), read(1), read(5)]),
            back(2, 1)
        );
        let resumed = |at| {
            check_steps(&[
                read(0),
                Step::Saved(0, at),
                read(1),
                Step::Assigned,
                read(1),
                read(5),
            ])
        };
        assert_eq!(resumed(1), []);
        assert_eq!(resumed(2), back(2, 1));
    }

    #[test]
    fn a_share_group_gets_every_record_and_accepts_it_once() {
        let record = placed(0, 1, 0);
        let check_counts = |delivered, accepted| {
            let shared = Shared {
                delivered: vec![(0, record); delivered],
                accepted: vec![(0, record); accepted],
            };
            check(&History {
                shared: Some(shared),
                ..history(&[], &[record], &[record])
            })
        };
        assert_eq!(check_counts(2, 1), []);
        assert_eq!(
            check_counts(2, 2),
            [Violation::AcceptedTwice {
                partition: 0,
                placed: record
            }]
        );
        let missed = Violation::NotDelivered {
            client: SHARE_GROUP,
            partition: 0,
            placed: record,
        };
        assert_eq!(check_counts(0, 0), [missed]);
    }
}
