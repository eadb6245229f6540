//! The times that a task commits beside each offset, in the format of Kafka Streams.
//!
//! Base64 of: the version, 8 bytes of partition time, and in version 2 the number of entries, each a
//! length, a store's name and 8 bytes of time. Klamm's [`Notes`] follow the last entry.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::notes::Notes;

const VERSION: u8 = 2;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The highest timestamp of the partition; −1 before its first record.
    pub partition_time: i64,
    /// The close time up to which the final results of each store were sent.
    pub emitted: BTreeMap<String, i64>,
    /// `None` if Java's library or a release before 0.3 has committed the offset.
    pub notes: Option<Notes>,
}

impl Progress {
    pub(crate) fn encode(&self) -> String {
        let mut bytes = vec![VERSION];
        bytes.extend(self.partition_time.to_be_bytes());
        if !self.emitted.is_empty() || self.notes.is_some() {
            bytes.extend((self.emitted.len() as u32).to_be_bytes());
        }
        for (store, time) in &self.emitted {
            bytes.extend((store.len() as u32).to_be_bytes());
            bytes.extend(store.bytes().chain(time.to_be_bytes()));
        }
        bytes.extend(self.notes.iter().flat_map(Notes::encode));
        STANDARD.encode(bytes)
    }

    /// `None` if the offset was committed by something else, such as a reset.
    pub(crate) fn decode(text: &str) -> Option<Self> {
        let bytes = STANDARD.decode(text).ok()?;
        let [1 | VERSION, rest @ ..] = &bytes[..] else {
            return None;
        };

        let (time, rest) = rest.split_first_chunk()?;

        // The number of entries is missing in version 1, and if there are none.
        let (count, mut rest) = rest.split_first_chunk().unwrap_or((&[0; 4], &[]));
        let mut emitted = BTreeMap::new();
        for _ in 0..u32::from_be_bytes(*count) {
            let (length, entry) = rest.split_first_chunk()?;
            let (store, entry) = entry.split_at_checked(u32::from_be_bytes(*length) as usize)?;
            let (time, after) = entry.split_first_chunk()?;
            emitted.insert(
                String::from_utf8_lossy(store).into_owned(),
                i64::from_be_bytes(*time),
            );
            rest = after;
        }

        Some(Self {
            partition_time: i64::from_be_bytes(*time),
            emitted,
            notes: Notes::decode(rest),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_read_back_and_damage_never_passes_for_it() {
        assert_eq!(
            Progress {
                partition_time: 1,
                emitted: BTreeMap::new(),
                notes: None,
            }
            .encode(),
            "AgAAAAAAAAAB"
        );
        let progress = Progress {
            partition_time: 99,
            emitted: [("a".into(), 5), ("bc".into(), -1)].into(),
            notes: Some(Notes {
                kept: Some(7),
                ..Notes::default()
            }),
        };
        assert_eq!(
            Progress::decode(&progress.encode()).as_ref(),
            Some(&progress)
        );
        let bytes = STANDARD.decode(progress.encode()).unwrap();
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 0xff;
            for damaged in [&changed[..], &bytes[..at]] {
                assert_ne!(
                    Progress::decode(&STANDARD.encode(damaged)).as_ref(),
                    Some(&progress)
                );
            }
        }
    }
}
