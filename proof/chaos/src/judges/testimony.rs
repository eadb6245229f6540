//! Turns the lines that a foreign client has printed into its part of the history.
//!
//! | Line | Meaning |
//! |---|---|
//! | `sent RECORD` | the broker has acknowledged a record of a transaction |
//! | `committing PRODUCER TRANSACTION` | the commit is about to be asked for |
//! | `committed PRODUCER TRANSACTION` | it was acknowledged |
//! | `stopped` | the writer has committed its last transaction |
//! | `assigned`, `read RECORD`, `saved PARTITION OFFSET` | the steps of the group's consumer |
//! | `delivered RECORD`, `accepted RECORD` | a share consumer got a record; its acknowledgement succeeded |
//!
//! A `RECORD` is `PARTITION OFFSET PRODUCER SEQUENCE`.

use crate::failure::{Failure, Result};
use crate::history::{History, Number, Outcome, Placed, Reading, Step, Transaction};

/// Adds a client's lines. A last line without its end is still being written, and is left out.
pub(super) fn add(history: &mut History, client: &'static str, text: &str) -> Result<()> {
    let mut witness = Witness {
        history,
        sent: Vec::new(),
        steps: Vec::new(),
    };
    for line in text
        .split_inclusive('\n')
        .filter_map(|line| line.strip_suffix('\n'))
    {
        witness
            .hear(line)
            .ok_or_else(|| Failure::new(format!("{client} has printed the line {line:?}")))?;
    }
    let Witness {
        history,
        sent,
        steps,
    } = witness;
    for (partition, placed) in sent {
        let outcome = history
            .transactions
            .get_or_insert_default()
            .get(&placed.number.transaction());
        // An answer to a repeated request may have no offset.
        if outcome == Some(&Outcome::Committed) && placed.offset >= 0 {
            history
                .acknowledged
                .entry(partition)
                .or_default()
                .push(placed);
        }
    }
    history.readings.push(Reading { client, steps });
    Ok(())
}

struct Witness<'h> {
    history: &'h mut History,
    sent: Vec<(i32, Placed)>,
    steps: Vec<Step>,
}

impl Witness<'_> {
    fn hear(&mut self, line: &str) -> Option<()> {
        let (event, rest) = line.split_once(' ').unwrap_or((line, ""));
        match event {
            "sent" => self.sent.push(record(rest)?),
            "committing" | "committed" => {
                let (producer, index) = rest.split_once(' ')?;
                let transaction = Transaction {
                    producer: producer.parse().ok()?,
                    index: index.parse().ok()?,
                };
                let outcome = if event == "committed" {
                    Outcome::Committed
                } else {
                    Outcome::Unknown
                };
                self.history
                    .transactions
                    .get_or_insert_default()
                    .insert(transaction, outcome);
            }
            "stopped" => {}
            "assigned" => self.steps.push(Step::Assigned),
            "read" => self
                .steps
                .push(record(rest).map(|(partition, placed)| Step::Read(partition, placed))?),
            "saved" => {
                let (partition, offset) = rest.split_once(' ')?;
                self.steps
                    .push(Step::Saved(partition.parse().ok()?, offset.parse().ok()?));
            }
            "delivered" => self
                .history
                .shared
                .get_or_insert_default()
                .delivered
                .push(record(rest)?),
            "accepted" => self
                .history
                .shared
                .get_or_insert_default()
                .accepted
                .push(record(rest)?),
            _ => return None,
        }
        Some(())
    }
}

fn record(words: &str) -> Option<(i32, Placed)> {
    let (partition, rest) = words.split_once(' ')?;
    let (offset, value) = rest.split_once(' ')?;
    let placed = Placed {
        offset: offset.parse().ok()?,
        number: Number::from_value(value.as_bytes())?,
    };
    Some((partition.parse().ok()?, placed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_records_of_an_acknowledged_commit_are_promised() {
        let lines = "sent 0 5 1 0\ncommitting 1 0\ncommitted 1 0\nsent 0 7 1 4\ncommitting 1 1\nsent 0 9 1 8\n\
                     assigned\nread 0 5 1 0\nsaved 0 6\nread 0 7 1";
        let mut history = History::default();
        add(&mut history, "Java", lines).unwrap();
        let first = Placed {
            offset: 5,
            number: Number {
                producer: 1,
                sequence: 0,
            },
        };
        assert_eq!(history.acknowledged[&0], [first]);
        assert_eq!(
            history.readings[0].steps,
            [Step::Assigned, Step::Read(0, first), Step::Saved(0, 6)]
        );
        let outcomes = Vec::from_iter(history.transactions.take().unwrap().into_values());
        assert_eq!(outcomes, [Outcome::Committed, Outcome::Unknown]);
        assert!(add(&mut history, "Java", "read 0 7 garbage\n").is_err());
    }
}
