//! The messages of a replication stream with version 1 of `pgoutput`, which sends only committed
//! transactions.

use bytes::{Buf, Bytes};
use klamm_connect_api::Error;

use crate::engine::{Name, Op};

/// PostgreSQL counts time from the year 2000.
const EPOCH_US: i64 = 946_684_800_000_000;
/// The bytes after a column's name in a `RowDescription`: its table, number, type, size, modifier
/// and format.
const COLUMN_DETAILS_BYTES: usize = 18;

pub(crate) enum Message {
    /// All transactions that committed before `lsn` were sent.
    Keepalive {
        lsn: i64,
        wants_reply: bool,
    },
    Begin {
        lsn: i64,
        transaction: Transaction,
    },
    /// Follows the begin of a transaction that this server got from another.
    Origin {
        lsn: i64,
        name: String,
    },
    /// A call of `pg_logical_emit_message`, within a transaction or between two.
    Logical {
        lsn: i64,
        prefix: String,
        content: Vec<u8>,
    },
    Commit {
        end_lsn: i64,
    },
    /// Precedes the first change of a table, and the first after its columns have changed.
    Relation(Relation),
    /// An insert has only `new`, a delete only `old`. An update has `old` only if the replica identity calls
    /// for it.
    Change {
        op: Op,
        lsn: i64,
        table: u32,
        old: Option<Row>,
        new: Option<Row>,
    },
    Truncate {
        lsn: i64,
        tables: Vec<u32>,
    },
    Other,
}

#[derive(Clone, Copy)]
pub(crate) struct Transaction {
    pub(crate) commit_lsn: i64,
    pub(crate) time_us: i64,
    pub(crate) id: u32,
}

#[derive(Clone)]
pub(crate) struct Relation {
    pub(crate) id: u32,
    pub(crate) name: Name,
    /// The kind of replica identity: `d` for the primary key, `i` for another index, `f` for all columns, or `n`.
    pub(crate) identity: u8,
    pub(crate) columns: Vec<Column>,
}

#[derive(Clone, PartialEq)]
pub(crate) struct Column {
    /// It belongs to the replica identity.
    pub(crate) is_key: bool,
    pub(crate) name: String,
    pub(crate) type_id: u32,
    pub(crate) modifier: i32,
}

#[derive(Clone)]
pub(crate) struct Row(pub(crate) Vec<Cell>);

#[derive(Clone, PartialEq)]
pub(crate) enum Cell {
    Null,
    /// A large value that an update did not change is not in the log.
    Unchanged,
    Text(String),
}

impl Message {
    pub(crate) fn parse(bytes: Bytes) -> Result<Self, Error> {
        Input(bytes).message().ok_or_else(|| malformed(()))
    }
}

impl Relation {
    pub(crate) fn has_full_identity(&self) -> bool {
        self.identity == b'f'
    }

    pub(crate) fn place_of(&self, column: &str) -> Option<usize> {
        self.columns.iter().position(|known| known.name == column)
    }
}

impl Row {
    /// Parses a `DataRow`.
    pub(crate) fn from_query(bytes: Bytes) -> Result<Self, Error> {
        Input(bytes)
            .list(Input::sized_cell)
            .map(Self)
            .ok_or_else(|| malformed(()))
    }

    pub(crate) fn has_gaps(&self) -> bool {
        self.0.iter().any(|cell| matches!(cell, Cell::Unchanged))
    }

    /// Estimates the bytes that its values take in memory.
    pub(crate) fn size(&self) -> usize {
        (0..self.0.len())
            .map(|index| size_of::<Cell>() + self.text(index).len())
            .sum()
    }

    /// Takes the texts of the cells from `start` on.
    pub(crate) fn split_texts(&mut self, start: usize) -> Vec<String> {
        let text = |cell| {
            if let Cell::Text(text) = cell {
                text
            } else {
                String::new()
            }
        };
        self.0.drain(start.min(self.0.len())..).map(text).collect()
    }

    /// Returns a cell's text; empty if it has none.
    pub(crate) fn text(&self, index: usize) -> &str {
        if let Some(Cell::Text(text)) = self.0.get(index) {
            text
        } else {
            ""
        }
    }
}

/// Parses a `RowDescription`.
pub(crate) fn column_names(bytes: Bytes) -> Result<Vec<String>, Error> {
    Input(bytes)
        .list(|input| {
            let name = input.name()?;
            input.skip(COLUMN_DETAILS_BYTES)?;
            Some(name)
        })
        .ok_or_else(|| malformed(()))
}

/// Returns the status update that lets the slot advance to `stored_lsn`, unless that is 0.
pub(crate) fn status_update(received_lsn: i64, stored_lsn: i64, wants_reply: bool) -> Vec<u8> {
    let numbers = [
        received_lsn,
        stored_lsn,
        stored_lsn,
        jiff::Timestamp::now().as_microsecond() - EPOCH_US,
    ];
    [
        b"r",
        numbers.map(i64::to_be_bytes).as_flattened(),
        &[wants_reply.into()],
    ]
    .concat()
}

pub(crate) fn malformed<E>(_: E) -> Error {
    Error::new("the server sent a message that does not follow PostgreSQL's protocol")
}

struct Input(Bytes);

impl Input {
    fn message(&mut self) -> Option<Message> {
        let tag = self.byte()?;
        let lsn = self.long()?;
        if tag == b'k' {
            // The server's time is skipped.
            return Some(Message::Keepalive {
                lsn,
                wants_reply: self.skip(8)?.byte()? == 1,
            });
        }

        // This is `XLogData`. The end of the log and the server's time precede the message of
        // `pgoutput`.
        Some(match self.skip(16)?.byte()? {
            b'B' => {
                let commit_lsn = self.long()?;
                let time_us = self.long()?.checked_add(EPOCH_US)?;
                Message::Begin {
                    lsn,
                    transaction: Transaction {
                        commit_lsn,
                        time_us,
                        id: self.int()?,
                    },
                }
            }
            b'O' => Message::Origin {
                lsn: self.long()?,
                name: self.name()?,
            },
            b'M' => {
                // The flags are skipped.
                let lsn = self.skip(1)?.long()?;
                let prefix = self.name()?;
                let size = self.int()?;
                Message::Logical {
                    lsn,
                    prefix,
                    content: self.0.get(..size as usize)?.to_vec(),
                }
            }
            // The flags and the commit's own position are skipped.
            b'C' => Message::Commit {
                end_lsn: self.skip(9)?.long()?,
            },
            b'R' => Message::Relation(self.relation()?),
            b'I' => self.change(Op::Create, lsn)?,
            b'U' => self.change(Op::Update, lsn)?,
            b'D' => self.change(Op::Delete, lsn)?,
            b'T' => {
                let count = self.int()?;
                // The options, such as `CASCADE`, are skipped.
                self.skip(1)?;
                Message::Truncate {
                    lsn,
                    tables: (0..count).map(|_| self.int()).collect::<Option<_>>()?,
                }
            }
            // The description of a custom type is not needed.
            b'Y' => Message::Other,
            _ => return None,
        })
    }

    fn change(&mut self, op: Op, lsn: i64) -> Option<Message> {
        Some(Message::Change {
            op,
            lsn,
            table: self.int()?,
            old: self.row(b"KO")?,
            new: self.row(b"N")?,
        })
    }

    fn relation(&mut self) -> Option<Relation> {
        let column = |input: &mut Self| {
            Some(Column {
                is_key: input.byte()? & 1 == 1,
                name: input.name()?,
                type_id: input.int()?,
                modifier: input.int()? as i32,
            })
        };
        Some(Relation {
            id: self.int()?,
            name: (self.name()?, self.name()?),
            identity: self.byte()?,
            columns: self.list(column)?,
        })
    }

    /// Reads a row if one of the tags comes next.
    fn row(&mut self, tags: &[u8]) -> Option<Option<Row>> {
        if self.0.first().is_none_or(|tag| !tags.contains(tag)) {
            return Some(None);
        }
        let cells = self.skip(1)?.list(|input| match input.byte()? {
            b'n' => Some(Cell::Null),
            b'u' => Some(Cell::Unchanged),
            b't' => input.sized_cell(),
            _ => None,
        });
        Some(Some(Row(cells?)))
    }

    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let count = usize::from(self.0.try_get_u16().ok()?);
        let mut items = Vec::with_capacity(count.min(self.0.len()));
        for _ in 0..count {
            items.push(item(self)?);
        }
        Some(items)
    }

    fn sized_cell(&mut self) -> Option<Cell> {
        match self.int()? {
            u32::MAX => Some(Cell::Null),
            size => self.text(size as usize).map(Cell::Text),
        }
    }

    fn name(&mut self) -> Option<String> {
        let name = self.text(self.0.iter().position(|byte| *byte == 0)?)?;
        self.skip(1).map(|_| name)
    }

    fn text(&mut self, size: usize) -> Option<String> {
        let text = str::from_utf8(self.0.get(..size)?).ok()?.to_owned();
        self.skip(size).map(|_| text)
    }

    fn skip(&mut self, size: usize) -> Option<&mut Self> {
        if size > self.0.len() {
            return None;
        }
        self.0.advance(size);
        Some(self)
    }

    fn byte(&mut self) -> Option<u8> {
        self.0.try_get_u8().ok()
    }

    fn int(&mut self) -> Option<u32> {
        self.0.try_get_u32().ok()
    }

    fn long(&mut self) -> Option<i64> {
        self.0.try_get_i64().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_is_parsed_and_no_damage_to_it_panics() {
        let update = [
            &b"w"[..],
            &7i64.to_be_bytes(),
            &[0; 16],
            b"U\0\0\0\x09K\0\x02t\0\0\0\x011nN\0\x02t\0\0\0\x012u",
        ]
        .concat();
        let Ok(Message::Change {
            op: Op::Update,
            lsn: 7,
            table: 9,
            old: Some(old),
            new: Some(new),
        }) = Message::parse(update.clone().into())
        else {
            panic!("no update");
        };
        assert!(
            old.0 == [Cell::Text("1".into()), Cell::Null]
                && new.0 == [Cell::Text("2".into()), Cell::Unchanged]
        );
        for at in 0..update.len() {
            assert!(!matches!(
                Message::parse(update[..at].to_vec().into()),
                Ok(Message::Change { new: Some(_), .. })
            ));
            for byte in 0..=255 {
                let _ = Message::parse([&update[..at], &[byte], &update[at + 1..]].concat().into());
            }
        }
    }
}
