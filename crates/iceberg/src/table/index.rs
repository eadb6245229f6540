//! The index of keys: for a key's hash, the rows that have the key.
//!
//! Entries wait in memory, and then go to sorted runs in temporary files, which are merged as they grow. Nothing is
//! ever updated: the entry of a deleted row is passed over, and left out of the next merge. A run whose data files
//! are all gone is dropped unread. The runs vanish with the process, and the next one builds the index from the table.
//!
//! Each run has a Bloom filter in memory, so a key costs a read only in the runs that have it. That makes many runs
//! cheap, and an entry is written again only once for each eightfold growth.

use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BTreeSet, BinaryHeap};
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use super::stamp::Stamp;
use crate::limits::{INDEX_BLOCK_ENTRIES, INDEX_FILTER_BYTES_MAX, INDEX_MERGE_ENTRIES};

/// 128 bits with random seeds, so that two keys with one hash are not to be expected, and cannot be made up.
pub(super) type Hash = [u64; 2];

const ENTRY_BYTES: usize = 32;
const WRITE_BUFFER_BYTES: usize = 256 << 10;
/// This many runs of one level become one run of the next.
const MERGED_RUNS: usize = 8;
/// All runs are merged once they have this many entries for each live one.
const ENTRIES_PER_LIVE_MAX: usize = 3;
/// With 12 bits for a key and 5 set by it, about one absent key in a hundred passes a filter.
const FILTER_BITS_PER_KEY: usize = 12;
const FILTER_PROBES: u32 = 5;

/// The row of one key: the number of its file in the view, and its position in that file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    pub(super) hash: Hash,
    pub(super) file: u32,
    pub(super) position: u32,
    /// The timestamp and the partition of the row's record, packed into one number.
    pub(super) stamp: Stamp,
}

pub(super) struct Index {
    folder: PathBuf,
    buffer: Vec<Entry>,
    buffer_max: usize,
    /// The files of the buffer's entries.
    buffered_files: BTreeSet<u32>,
    /// No run has a higher level than the one before it.
    runs: Vec<Run>,
    /// The entries that the last merge of all runs has left.
    survivors: usize,
}

struct Run {
    file: File,
    count: usize,
    level: u32,
    /// The first hash of each block.
    firsts: Vec<Hash>,
    filter: Filter,
    /// The files of its entries, except those that are known to be gone.
    data_files: BTreeSet<u32>,
}

/// A Bloom filter in which a hash sets bits of one word. The words are in the hashes' order, so sorted hashes pass
/// through its memory once.
struct Filter(Vec<u64>);

type Block = Vec<[u8; ENTRY_BYTES]>;

impl Index {
    pub(super) fn new(folder: PathBuf, buffer_max: usize) -> Self {
        Self {
            folder,
            buffer: Vec::new(),
            buffer_max,
            buffered_files: BTreeSet::new(),
            runs: Vec::new(),
            survivors: 0,
        }
    }

    /// After an error the index still has all earlier entries.
    pub(super) fn add(&mut self, entry: Entry, is_live: &dyn Fn(&Entry) -> bool) -> io::Result<()> {
        if self
            .buffer
            .last()
            .is_none_or(|last| last.file != entry.file)
        {
            self.buffered_files.insert(entry.file);
        }
        self.buffer.push(entry);
        if self.buffer.len() < self.buffer_max {
            Ok(())
        } else {
            self.spill(is_live)
        }
    }

    /// Drops the runs that have only entries of files which are gone, as after the upkeep has merged these.
    pub(super) fn keep_files(&mut self, is_there: &dyn Fn(u32) -> bool) {
        for run in &mut self.runs {
            run.data_files.retain(|file| is_there(*file));
        }
        self.runs.retain(|run| !run.data_files.is_empty());
    }

    /// Makes the buffer a run.
    fn spill(&mut self, is_live: &dyn Fn(&Entry) -> bool) -> io::Result<()> {
        self.buffer.sort_unstable_by_key(|entry| entry.hash);
        // Few of these entries are dead yet, and the next merge leaves those out.
        let run = self.write_run(self.buffer.iter().copied().map(Ok), self.buffer.len(), 0)?;
        self.runs.push(Run {
            data_files: std::mem::take(&mut self.buffered_files),
            ..run
        });
        self.buffer.clear();

        while let Some([oldest, .., newest]) = self.runs.last_chunk::<MERGED_RUNS>()
            && oldest.level == newest.level
        {
            self.merge(self.runs.len() - MERGED_RUNS, newest.level + 1, is_live)?;
        }
        Ok(())
    }

    /// Call it after the entries of a commit were added. Merges all runs if most of their entries
    /// are dead, as after many updates of the same keys.
    pub(super) fn settle(
        &mut self,
        live_count: usize,
        is_live: &dyn Fn(&Entry) -> bool,
    ) -> io::Result<()> {
        // A run that ends with a commit's files is more likely to be dropped whole, and is sorted only once.
        if self.buffer.len() > self.buffer_max / 2 {
            self.spill(is_live)?;
        }

        let count: usize = self.runs.iter().map(|run| run.count).sum();
        if count > ENTRIES_PER_LIVE_MAX * live_count.max(self.survivors).max(self.buffer_max) {
            self.merge(0, self.runs[0].level, is_live)?;
            self.survivors = self.runs[0].count;
        }
        Ok(())
    }

    /// Visits the entries of these hashes, which are sorted.
    pub(super) fn find(&mut self, hashes: &[Hash], visit: &mut dyn FnMut(Entry)) -> io::Result<()> {
        // This sort is quick for a list whose beginning is sorted already.
        self.buffer.sort();
        for hash in hashes {
            let first = self.buffer.partition_point(|entry| entry.hash < *hash);
            for entry in self.buffer[first..]
                .iter()
                .take_while(|entry| entry.hash == *hash)
            {
                visit(*entry);
            }
        }

        for run in &self.runs {
            let mut block = Block::new();
            let mut loaded = None;
            for hash in hashes.iter().filter(|hash| run.filter.may_have(hash)) {
                // The entries of one hash may begin in the block before the first that starts with
                // it.
                let first = run
                    .firsts
                    .partition_point(|block_first| block_first < hash)
                    .saturating_sub(1);
                for at in (first..run.firsts.len()).take_while(|at| run.firsts[*at] <= *hash) {
                    // Sorted hashes often fall into the block that was read last.
                    if loaded.replace(at) != Some(at) {
                        run.read(at * INDEX_BLOCK_ENTRIES, INDEX_BLOCK_ENTRIES, &mut block)?;
                    }
                    let start = block.partition_point(|bytes| Entry::decode(bytes).hash < *hash);
                    let entries = block[start..].iter().map(Entry::decode);
                    for entry in entries.take_while(|entry| entry.hash == *hash) {
                        visit(entry);
                    }
                }
            }
        }
        Ok(())
    }

    /// Replaces the runs from `first` on by one.
    fn merge(
        &mut self,
        first: usize,
        level: u32,
        is_live: &dyn Fn(&Entry) -> bool,
    ) -> io::Result<()> {
        // The heap has the next entry of each run, the least one on top.
        let mut sources = Vec::from_iter(self.runs[first..].iter().map(Run::entries));
        let mut heads = BinaryHeap::new();
        for (index, source) in sources.iter_mut().enumerate() {
            if let Some(entry) = source.next().transpose()? {
                heads.push(Reverse((entry, index)));
            }
        }

        let merged = std::iter::from_fn(move || {
            let mut head = heads.peek_mut()?;
            let Reverse((least, index)) = *head;
            match sources[index].next() {
                Some(Ok(next)) => *head = Reverse((next, index)),
                Some(Err(error)) => return Some(Err(error)),
                None => drop(PeekMut::pop(head)),
            }
            Some(Ok(least))
        });

        let count_max = self.runs[first..].iter().map(|run| run.count).sum();
        // Read errors pass the filter, so that they fail the write before any old run is dropped.
        let run = self.write_run(
            merged.filter(|entry| entry.as_ref().map_or(true, is_live)),
            count_max,
            level,
        )?;
        let data_files = self
            .runs
            .drain(first..)
            .flat_map(|run| run.data_files)
            .collect();
        self.runs.push(Run { data_files, ..run });
        Ok(())
    }

    /// Writes sorted entries as a run, whose `data_files` the caller sets. `count_max` sizes the filter.
    fn write_run(
        &self,
        entries: impl Iterator<Item = io::Result<Entry>>,
        count_max: usize,
        level: u32,
    ) -> io::Result<Run> {
        let mut out =
            BufWriter::with_capacity(WRITE_BUFFER_BYTES, tempfile::tempfile_in(&self.folder)?);
        let mut count = 0;
        let mut firsts = Vec::new();
        let mut filter = Filter::new(count_max);

        for entry in entries {
            let Entry {
                hash,
                file,
                position,
                stamp: Stamp(stamp),
            } = entry?;
            if count % INDEX_BLOCK_ENTRIES == 0 {
                firsts.push(hash);
            }
            filter.add(&hash);
            let words = [
                hash[0],
                hash[1],
                u64::from(file) << 32 | u64::from(position),
                stamp as u64,
            ];
            out.write_all(words.map(u64::to_le_bytes).as_flattened())?;
            count += 1;
        }

        Ok(Run {
            file: out.into_inner()?,
            count,
            level,
            firsts,
            filter,
            data_files: BTreeSet::new(),
        })
    }
}

impl Entry {
    #[inline]
    fn decode(bytes: &[u8; ENTRY_BYTES]) -> Self {
        let [a, b, place, stamp] =
            std::array::from_fn(|index| u64::from_le_bytes(bytes.as_chunks().0[index]));
        Self {
            hash: [a, b],
            file: (place >> 32) as u32,
            position: place as u32,
            stamp: Stamp(stamp as i64),
        }
    }
}

impl Run {
    fn read(&self, start: usize, count_max: usize, block: &mut Block) -> io::Result<()> {
        block.resize((self.count - start).min(count_max), [0; ENTRY_BYTES]);
        self.file
            .read_exact_at(block.as_flattened_mut(), (start * ENTRY_BYTES) as u64)
    }

    fn entries(&self) -> impl Iterator<Item = io::Result<Entry>> {
        let mut block = Block::new();
        (0..self.count).map(move |index| {
            if index % INDEX_MERGE_ENTRIES == 0 {
                self.read(index, INDEX_MERGE_ENTRIES, &mut block)?;
            }
            Ok(Entry::decode(&block[index % INDEX_MERGE_ENTRIES]))
        })
    }
}

impl Filter {
    fn new(keys: usize) -> Self {
        let bytes = (keys * FILTER_BITS_PER_KEY / 8).min(INDEX_FILTER_BYTES_MAX);
        Self(vec![0; bytes / size_of::<u64>() + 1])
    }

    fn add(&mut self, hash: &Hash) {
        let (word, bits) = self.place(hash);
        self.0[word] |= bits;
    }

    #[inline]
    fn may_have(&self, hash: &Hash) -> bool {
        let (word, bits) = self.place(hash);
        self.0[word] & bits == bits
    }

    /// The first half of a hash chooses the word, and each six bits of the second half choose a bit.
    #[inline]
    fn place(&self, [first, second]: &Hash) -> (usize, u64) {
        let word = (u128::from(*first) * self.0.len() as u128) >> u64::BITS;
        (
            word as usize,
            (0..FILTER_PROBES).fold(0, |bits, probe| bits | 1 << ((second >> (6 * probe)) % 64)),
        )
    }
}

#[cfg(test)]
mod tests {
    use klamm_random::Random;

    use super::*;

    #[test]
    fn every_live_entry_is_found_through_runs_and_merges() {
        let (mut index, mut random, mut all) = (
            Index::new(std::env::temp_dir(), 100),
            Random::new(1),
            Vec::new(),
        );
        let is_live = |entry: &Entry| !entry.position.is_multiple_of(5);
        for position in 0..5050 {
            // One hash has more entries than a block.
            let hash = if position % 7 == 0 {
                400
            } else {
                random.next_u64() % 900
            };
            all.push(Entry {
                hash: [hash, 0],
                file: 1,
                position,
                stamp: Stamp(position.into()),
            });
            index.add(all[position as usize], &is_live).unwrap();
        }
        let mut found = Vec::new();
        index
            .find(
                &Vec::from_iter((0..450).map(|it| [it * 2, 0])),
                &mut |entry| found.push(entry),
            )
            .unwrap();
        found.retain(is_live);
        all.retain(|entry| is_live(entry) && entry.hash[0] % 2 == 0);
        found.sort();
        all.sort();
        assert_eq!(found, all);
        assert_eq!(
            Vec::from_iter(index.runs.iter().map(|run| run.level)),
            [1, 1, 1, 1, 1, 1, 0, 0]
        );

        index.settle(1000, &is_live).unwrap();
        assert_eq!(
            Vec::from_iter(index.runs.iter().map(|run| run.count)),
            [4000]
        );
        let mut after = Vec::new();
        index
            .find(
                &Vec::from_iter((0..450).map(|it| [it * 2, 0])),
                &mut |entry| after.push(entry),
            )
            .unwrap();
        after.retain(is_live);
        after.sort();
        assert_eq!(after, all);
    }

    #[test]
    fn a_run_is_dropped_only_when_all_of_its_files_are_gone() {
        let mut index = Index::new(std::env::temp_dir(), 10);
        // The first eight runs are merged, and have the files 0 to 5. The next has the file 5, and the last one 6.
        for position in 0..100 {
            let entry = Entry {
                hash: [position.into(), 0],
                file: position / 15,
                position,
                stamp: Stamp(0),
            };
            index.add(entry, &|_| true).unwrap();
        }
        let mut counts_with = |files: &[u32]| {
            index.keep_files(&|file| files.contains(&file));
            Vec::from_iter(index.runs.iter().map(|run| run.count))
        };
        assert_eq!(counts_with(&[0, 5, 6]), [80, 10, 10]);
        assert_eq!(counts_with(&[0, 5]), [80, 10]);
        assert_eq!(counts_with(&[0]), [80]);
        assert_eq!(counts_with(&[]), [0; 0]);
    }

    #[test]
    fn a_filter_passes_its_own_hashes_and_few_others() {
        let (mut filter, mut random) = (Filter::new(10_000), Random::new(1));
        let hashes = Vec::from_iter((0..20_000).map(|_| [random.next_u64(), random.next_u64()]));
        let (own, others) = hashes.split_at(10_000);
        own.iter().for_each(|hash| filter.add(hash));
        assert!(own.iter().all(|hash| filter.may_have(hash)));
        assert!(others.iter().filter(|hash| filter.may_have(hash)).count() < 200);
    }
}
