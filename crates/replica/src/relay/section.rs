//! A follower's part of an object: entries, one after the other, with big-endian numbers.
//!
//! | Bytes | Field |
//! |---|---|
//! | 16 + 4 | the topic id and the partition |
//! | 4 | the leader epoch |
//! | 8 | the offset at which the follower's log has to end |
//! | 4 | the leader epoch of the record before that offset, or −1 |
//! | 4 + n | the batches, with their length |
//!
//! The format is that of version 0 of RelayPointers. No object is read after a restart, so it is no stored format.

use klamm_protocol::{DecodeError, Reader};

use crate::{FetchKey, Position};

/// The size of an entry without its batches.
pub const HEAD_BYTES: usize = 40;

/// The place of an entry's batches in their partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Head {
    /// The partition.
    pub key: FetchKey,
    /// The epoch in which the leader has read them.
    pub leader_epoch: i32,
    /// The offset from which it has read.
    pub start_offset: i64,
    /// The leader epoch of its record before that offset, or −1.
    pub previous_epoch: i32,
}

impl Head {
    /// Whether the leader would answer a Fetch at this position with the entry's batches. Two logs that have a record
    /// of one epoch at one offset are equal up to there.
    pub fn continues(&self, position: Position) -> bool {
        position.leader_epoch == self.leader_epoch
            && position.fetch_offset == self.start_offset
            && position.last_fetched_epoch == self.previous_epoch
    }

    /// Adds the head of an entry, which so many bytes of batches have to follow.
    pub fn write(&self, batch_bytes: usize, section: &mut Vec<u8>) {
        section.extend_from_slice(&self.key.topic_id.0);
        section.extend_from_slice(&self.key.partition.to_be_bytes());
        section.extend_from_slice(&self.leader_epoch.to_be_bytes());
        section.extend_from_slice(&self.start_offset.to_be_bytes());
        section.extend_from_slice(&self.previous_epoch.to_be_bytes());
        section.extend_from_slice(&(batch_bytes as u32).to_be_bytes());
    }
}

/// Returns the checksum that a pointer has for a section.
pub fn checksum(section: &[u8]) -> u32 {
    crc32c::crc32c(section)
}

/// Returns the head and the batches of each entry.
///
/// # Errors
/// If the bytes end within an entry.
pub fn entries(section: &[u8]) -> Result<Vec<(Head, &[u8])>, DecodeError> {
    let mut reader = Reader::new(section);
    let mut entries = Vec::new();
    while !reader.remaining().is_empty() {
        let head = Head {
            key: FetchKey {
                topic_id: reader.uuid()?,
                partition: reader.i32()?,
            },
            leader_epoch: reader.i32()?,
            start_offset: reader.i64()?,
            previous_epoch: reader.i32()?,
        };
        let batch_bytes = reader.u32()? as usize;
        entries.push((head, reader.take(batch_bytes)?));
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use klamm_protocol::Uuid;
    use klamm_random::Random;

    use super::*;

    const HEAD: Head = Head {
        key: FetchKey {
            topic_id: Uuid([7; 16]),
            partition: 4,
        },
        leader_epoch: 5,
        start_offset: 100,
        previous_epoch: 3,
    };

    fn section() -> Vec<u8> {
        let mut section = Vec::new();
        for batches in [&b"first"[..], b"second"] {
            HEAD.write(batches.len(), &mut section);
            section.extend_from_slice(batches);
        }
        section
    }

    #[test]
    fn entries_are_read_as_they_were_written() {
        assert_eq!(section().len(), 2 * HEAD_BYTES + 11);
        assert_eq!(
            entries(&section()).unwrap(),
            [(HEAD, &b"first"[..]), (HEAD, b"second")]
        );
    }

    #[test]
    fn damaged_bytes_are_refused_or_read_whole() {
        let mut dice = Random::new(1);
        for _ in 0..10_000 {
            let mut damaged = section();
            let at = dice.below(damaged.len() as u64) as usize;
            damaged[at] = dice.next_u64() as u8;
            damaged.truncate(dice.below(2 * damaged.len() as u64) as usize);
            if let Ok(read) = entries(&damaged) {
                let bytes: usize = read
                    .iter()
                    .map(|(_, batches)| HEAD_BYTES + batches.len())
                    .sum();
                assert_eq!(bytes, damaged.len());
            }
        }
    }

    #[test]
    fn an_entry_continues_only_the_log_that_it_was_read_from() {
        let at = Position {
            leader_epoch: 5,
            fetch_offset: 100,
            last_fetched_epoch: 3,
            log_start_offset: 0,
        };
        let others = [
            Position {
                leader_epoch: 6,
                ..at
            },
            Position {
                fetch_offset: 99,
                ..at
            },
            Position {
                last_fetched_epoch: 4,
                ..at
            },
        ];
        assert!(HEAD.continues(at));
        assert!(!others.into_iter().any(|other| HEAD.continues(other)));
    }
}
