//! Position deletes: their files, and the deleted rows of one data file in memory.

use std::path::Path;

use bytes::Bytes;
use klamm_connect_api::Error;

use super::metrics::Mode;
use super::read;
use super::write::{FileWriter, Layout, WrittenFile};
use crate::files::Files;
use crate::format::manifest::{Content, DataFile};
use crate::format::metadata::Metadata;
use crate::format::row::{Cell, Fields};
use crate::format::schema::{Field, Primitive, Schema};

const PATH_ID: i32 = 2_147_483_546;
const POSITION_ID: i32 = 2_147_483_545;

/// A set of positions, with one bit for each row up to the last of them.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Positions {
    words: Vec<u64>,
    count: u64,
}

impl Positions {
    pub(crate) fn insert(&mut self, position: u64) {
        let at = (position / 64) as usize;
        if at >= self.words.len() {
            self.words.resize(at + 1, 0);
        }
        self.count += u64::from(!self.contains(position));
        self.words[at] |= 1 << (position % 64);
    }

    pub(crate) fn contains(&self, position: u64) -> bool {
        self.words
            .get((position / 64) as usize)
            .is_some_and(|word| word & 1 << (position % 64) != 0)
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn is_within(&self, other: &Self) -> bool {
        self.words
            .iter()
            .enumerate()
            .all(|(at, word)| word & !other.words.get(at).unwrap_or(&0) == 0)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = u64> {
        let words = (0_u64..).zip(&self.words).filter(|(_, word)| **word != 0);
        words.flat_map(|(at, word)| {
            (0..64)
                .filter(move |bit| word & 1 << bit != 0)
                .map(move |bit| at * 64 + bit)
        })
    }
}

pub(crate) fn layout(table: &Metadata, scratch: &Path) -> Result<Layout, Error> {
    let fields = vec![
        Field::required(PATH_ID, "file_path", Primitive::String),
        Field::required(POSITION_ID, "pos", Primitive::Long),
    ];
    // Readers find the data files of a delete file by the bounds of the paths, so those bounds are
    // not truncated.
    Layout::new(
        table,
        &Schema {
            fields,
            ..Schema::default()
        },
        &|_| Ok(Mode::Bounds(usize::MAX)),
        scratch,
    )
}

/// Writes the deletes of data files that are in one partition.
pub(crate) fn write(
    layout: &Layout,
    mut deletes: Vec<(&str, &Positions)>,
) -> Result<WrittenFile, Error> {
    deletes.sort_unstable_by_key(|(path, _)| *path);
    let mut writer = FileWriter::new(layout)?;
    for (path, positions) in deletes {
        let path = Bytes::copy_from_slice(path.as_bytes());
        for position in positions.iter() {
            writer.add_cells(&path, &[Cell::Bytes(&path), Cell::Long(position as i64)])?;
        }
    }

    let mut written = writer.finish()?;
    written.file.content = Content::PositionDeletes;
    Ok(written)
}

/// Visits the data file's path and the position of each delete.
pub(crate) fn scan(
    files: &Files,
    file: &DataFile,
    visit: &mut dyn FnMut(&str, u64),
) -> Result<(), Error> {
    read::scan(
        files,
        file,
        Some(&[PATH_ID, POSITION_ID]),
        &mut |_, _, row| {
            if let (Cell::Bytes(path), Cell::Long(position @ 0..)) =
                (Fields(row).get(PATH_ID), Fields(row).get(POSITION_ID))
                && let Ok(path) = std::str::from_utf8(path)
            {
                visit(path, position as u64);
                return Ok(());
            }
            Err(Error::new(format!(
                "{} has a delete without a path or a position",
                file.path
            )))
        },
    )
}
