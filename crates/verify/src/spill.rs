//! The keys of a table's rows, each with a payload such as the row's hash, in temporary files, so that memory does not grow with the table.
//!
//! Two databases order keys differently, and Iceberg does not order them at all. So each side divides its rows among
//! files by a hash of their keys, and two files of the same number are compared in memory. A file that is too large
//! for that is divided again.

use std::collections::HashMap;
use std::fs::File;
use std::hash::{DefaultHasher, Hasher};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};

use crate::limits::SPILL_FILES;

pub(crate) const SPILL_FAILED: &str =
    "could not use a temporary file; check the directory in TMPDIR";
/// Equal rows of a table without a key stay in one file however often it is divided. They take one entry in memory.
const DIVISIONS_MAX: u8 = 5;

/// The rows that one side has under one key. The default stands for none.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Digest {
    pub(crate) rows: u64,
    /// The sum of their hashes.
    sum: u128,
}

/// A key whose rows were not the same on both sides.
pub(crate) struct Mismatch {
    pub(crate) key: Vec<u8>,
    pub(crate) source: Digest,
}

pub(crate) type Payloads = HashMap<Vec<u8>, Vec<u8>>;

/// The rows of one side.
pub(crate) struct Spill {
    /// A file is created for its first row, so a small table needs few.
    files: Vec<Option<BufWriter<File>>>,
    divisions: u8,
}

/// The files of both sides that have not been compared yet.
pub(crate) struct Spills {
    parts: Vec<Part>,
    file_bytes_max: u64,
}

struct Part {
    /// The source's file, and the copy's.
    files: [Option<File>; 2],
    divisions: u8,
}

impl Digest {
    pub(crate) fn add(&mut self, hash: u128) {
        self.rows += 1;
        self.sum = self.sum.wrapping_add(hash);
    }
}

impl Spill {
    pub(crate) fn new() -> Self {
        Self::after(0)
    }

    fn after(divisions: u8) -> Self {
        Self {
            files: (0..SPILL_FILES).map(|_| None).collect(),
            divisions,
        }
    }

    pub(crate) fn add(&mut self, key: &[u8], payload: &[u8]) -> io::Result<()> {
        // Each division has to scatter the keys that the one before has put together.
        let mut hasher = DefaultHasher::new();
        hasher.write_u8(self.divisions);
        hasher.write(key);
        let file = match &mut self.files[hasher.finish() as usize % SPILL_FILES] {
            Some(file) => file,
            none => none.insert(BufWriter::new(tempfile::tempfile()?)),
        };

        for part in [key, payload] {
            file.write_all(&(part.len() as u32).to_le_bytes())?;
            file.write_all(part)?;
        }
        Ok(())
    }
}

impl Spills {
    pub(crate) fn new(source: Spill, copy: Spill, file_bytes_max: u64) -> io::Result<Self> {
        let mut spills = Self {
            parts: Vec::new(),
            file_bytes_max,
        };
        spills.push(source, copy)?;
        Ok(spills)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Compares further files, until they have given at least `count` keys or none is left.
    pub(crate) fn take_mismatches(&mut self, count: usize) -> io::Result<Vec<Mismatch>> {
        let mut found = Vec::new();
        while found.len() < count
            && let Some(part) = self.next_part()?
        {
            part.compare(&mut found)?;
        }
        Ok(found)
    }

    /// Returns further keys, each with the payload that it got last. `None` once all were returned.
    pub(crate) fn take_last_payloads(&mut self) -> io::Result<Option<Payloads>> {
        let Some(part) = self.next_part()? else {
            return Ok(None);
        };
        let mut last = Payloads::new();
        for file in part.files {
            for_each_row(file, |key, payload| {
                last.insert(key.to_vec(), payload.to_vec());
                Ok(())
            })?;
        }
        Ok(Some(last))
    }

    /// Returns a part whose keys fit into memory.
    fn next_part(&mut self) -> io::Result<Option<Part>> {
        while let Some(part) = self.parts.pop() {
            if part.bytes()? <= self.file_bytes_max || part.divisions == DIVISIONS_MAX {
                return Ok(Some(part));
            }
            self.divide(part)?;
        }
        Ok(None)
    }

    fn divide(&mut self, part: Part) -> io::Result<()> {
        let [source, copy] = part.files.map(|file| {
            let mut spill = Spill::after(part.divisions + 1);
            for_each_row(file, |key, payload| spill.add(key, payload)).map(|()| spill)
        });
        self.push(source?, copy?)
    }

    fn push(&mut self, source: Spill, copy: Spill) -> io::Result<()> {
        let finish = |file: Option<BufWriter<File>>| file.map(BufWriter::into_inner).transpose();
        for (of_source, of_copy) in source.files.into_iter().zip(copy.files) {
            if of_source.is_some() || of_copy.is_some() {
                self.parts.push(Part {
                    files: [finish(of_source)?, finish(of_copy)?],
                    divisions: source.divisions,
                });
            }
        }
        Ok(())
    }
}

impl Part {
    /// Returns the size of the larger file.
    fn bytes(&self) -> io::Result<u64> {
        let mut files = self.files.iter().flatten();
        files.try_fold(0, |larger, file| Ok(file.metadata()?.len().max(larger)))
    }

    fn compare(self, found: &mut Vec<Mismatch>) -> io::Result<()> {
        let mut digests = HashMap::<Vec<u8>, [Digest; 2]>::new();
        for (side, file) in self.files.into_iter().enumerate() {
            for_each_row(file, |key, payload| {
                let hash = u128::from_le_bytes(payload.try_into().map_err(io::Error::other)?);
                digests.entry(key.to_vec()).or_default()[side].add(hash);
                Ok(())
            })?;
        }

        let differing = digests
            .into_iter()
            .filter(|(_, [source, copy])| source != copy);
        found.extend(differing.map(|(key, [source, _])| Mismatch { key, source }));
        Ok(())
    }
}

fn for_each_row(
    file: Option<File>,
    mut visit: impl FnMut(&[u8], &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let Some(mut file) = file else {
        return Ok(());
    };
    file.rewind()?;
    let mut reader = BufReader::new(file);

    let mut key = Vec::new();
    let mut payload = Vec::new();
    while !reader.fill_buf()?.is_empty() {
        for part in [&mut key, &mut payload] {
            let mut length = [0; 4];
            reader.read_exact(&mut length)?;
            part.resize(u32::from_le_bytes(length) as usize, 0);
            reader.read_exact(part)?;
        }
        visit(&key, &payload)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_that_are_divided_again_give_the_same_keys() {
        let mut source = Spill::new();
        let mut copy = Spill::new();
        for number in 0..3000_u32 {
            let key = number.to_be_bytes();
            source.add(&key, &[1; 16]).unwrap();
            match number {
                7 => {}
                8 => copy.add(&key, &[2; 16]).unwrap(),
                _ => copy.add(&key, &[1; 16]).unwrap(),
            }
        }
        // These rows never fit into a small file.
        for _ in 0..100 {
            copy.add(&9_u32.to_be_bytes(), &[1; 16]).unwrap();
        }

        let mut spills = Spills::new(source, copy, 1000).unwrap();
        let found = spills.take_mismatches(usize::MAX).unwrap();
        let mut keys = Vec::from_iter(found.iter().map(|mismatch| mismatch.key[3]));
        keys.sort_unstable();
        assert_eq!(keys, [7, 8, 9]);
        assert!(spills.is_empty());
    }

    #[test]
    fn a_division_keeps_the_order_of_a_keys_payloads() {
        let mut spill = Spill::new();
        for number in 0..5000_u32 {
            spill
                .add(&[(number % 100) as u8], &number.to_be_bytes())
                .unwrap();
        }

        let mut spills = Spills::new(spill, Spill::new(), 1000).unwrap();
        let all = std::iter::from_fn(|| spills.take_last_payloads().unwrap()).flatten();
        let mut last =
            Vec::from_iter(all.map(|(_, payload)| u32::from_be_bytes(payload.try_into().unwrap())));
        last.sort_unstable();
        assert_eq!(last, Vec::from_iter(4900..5000));
    }
}
