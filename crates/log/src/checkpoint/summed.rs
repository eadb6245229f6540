//! Klamm's own small files in a partition's folder: a version, lines of text, and their checksum.
//!
//! They are the evidence against damaged segments, so their own damage must not pass for evidence.

use std::io::IoSlice;
use std::path::Path;
use std::str::Lines;

use super::{read_replaceable_text, write_text};
use crate::disk::{self, Access, Disk};
use crate::error::StorageError;

const VERSION: &str = "1";

/// Returns each line as `parse` reads it. `None` if there is no such file.
pub(crate) fn read<T>(
    disk: &dyn Disk,
    path: &Path,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<Vec<T>>, StorageError> {
    let Some(text) = read_replaceable_text(disk, path)? else {
        return Ok(None);
    };
    let damaged = |what: &str| StorageError::damaged("read", path, what);

    let entries: Option<Vec<T>> = lines(&text).map_err(damaged)?.map(parse).collect();
    entries
        .map(Some)
        .ok_or_else(|| damaged("a line cannot be parsed"))
}

/// Returns the lines between the version and the checksum, or what is wrong with those two.
pub(crate) fn lines(text: &str) -> Result<Lines<'_>, &'static str> {
    let (body, _) = text
        .trim_end()
        .rsplit_once('\n')
        .filter(|(body, last)| *last == checksum(body))
        .ok_or("its checksum is wrong")?;

    let mut lines = body.lines();
    if lines.next() != Some(VERSION) {
        return Err("it was written by a newer release");
    }
    Ok(lines)
}

/// Splits a file of several such texts after its first checksum.
pub(crate) fn split_section(text: &str) -> Option<(&str, &str)> {
    let checksum_start = text.find("\ncrc32c ")? + 1;
    let line_bytes = text[checksum_start..].find('\n')? + 1;
    Some(text.split_at(checksum_start + line_bytes))
}

/// Replaces the file in one step. It is durable on return.
pub(crate) fn replace(
    disk: &dyn Disk,
    path: &Path,
    lines: impl IntoIterator<Item = String>,
) -> Result<(), StorageError> {
    write_text(disk, path, &text(lines), /* sync */ true)
}

/// Writes a file that does not exist, without waiting for the device. A crash may leave it damaged.
pub(crate) fn create(
    disk: &dyn Disk,
    path: &Path,
    lines: impl IntoIterator<Item = String>,
) -> Result<(), StorageError> {
    let text = text(lines);
    disk.open(path, Access::Create)
        .and_then(|file| disk::write_all_at(&*file, &mut [IoSlice::new(text.as_bytes())], 0))
        .map_err(|error| StorageError::new("write", path, error))
}

pub(crate) fn text(lines: impl IntoIterator<Item = String>) -> String {
    let mut body = VERSION.to_owned();
    for line in lines {
        body.push('\n');
        body.push_str(&line);
    }
    format!("{body}\n{}\n", checksum(&body))
}

fn checksum(body: &str) -> String {
    format!("crc32c {:08x}", crc32c::crc32c(body.as_bytes()))
}
