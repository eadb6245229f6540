//! A standalone worker's offsets file: a serialized `java.util.HashMap` of byte arrays, as Kafka Connect
//! writes it.
//!
//! The file is replaced atomically, and a lock keeps a second worker away from it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use serde_json::Value;

use super::StoreRecord;
use crate::{Context, Error};

/// The stream's magic number, the description of `HashMap`, and a load factor of 0.75.
const HEAD: &[u8] =
    b"\xac\xed\0\x05sr\0\x11java.util.HashMap\x05\x07\xda\xc1\xc3\x16\x60\xd1\x03\0\x02\
    F\0\x0aloadFactorI\0\x09thresholdxp\x3f\x40\0\0";
/// Announces the eight bytes of capacity and size.
const SIZES: &[u8] = b"w\x08";
/// The first array describes `byte[]`; later ones refer to that description.
const FIRST_ARRAY: &[u8] = b"ur\0\x02[B\xac\xf3\x17\xf8\x06\x08\x54\xe0\x02\0\0xp";
const ARRAY: &[u8] = b"uq\0\x7e\0\x02";
const NULL: &[u8] = b"p";
const END: &[u8] = b"x";

pub(super) struct OffsetsFile {
    path: PathBuf,
    lock: File,
}

impl OffsetsFile {
    /// Locks and reads the file. A missing or empty one holds no offsets.
    pub(super) fn open(path: &Path) -> Result<(Self, Vec<StoreRecord>), Error> {
        let path = std::path::absolute(path)?;
        let lock = File::create(path.with_added_extension("lock"))?;
        lock.try_lock().context(
            "the offsets file is in use by another worker; set offset.storage.file.filename",
        )?;

        let bytes = if path.try_exists()? {
            fs::read(&path)?
        } else {
            Vec::new()
        };
        let entries = if bytes.is_empty() {
            Some(Vec::new())
        } else {
            decode(&bytes)
        };
        let damaged = || {
            Error::new(
                "the offsets file is damaged; restore it, or delete it to read all sources from their start",
            )
        };
        Ok((Self { path, lock }, entries.ok_or_else(damaged)?))
    }

    pub(super) fn save(&self, entries: &[&StoreRecord]) -> Result<(), Error> {
        self.replace(&encode(entries)).context(format!(
            "Cannot write the offsets file {}",
            self.path.display()
        ))
    }

    pub(super) fn unlock(&self) {
        // The lock also ends when the file is closed.
        let _ = self.lock.unlock();
    }

    fn replace(&self, bytes: &[u8]) -> io::Result<()> {
        let temporary = self.path.with_added_extension("tmp");
        let mut file = File::create(&temporary)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&temporary, &self.path)?;
        if let Some(folder) = self.path.parent() {
            File::open(folder)?.sync_all()?;
        }
        Ok(())
    }
}

fn encode(entries: &[&StoreRecord]) -> Vec<u8> {
    let capacity = (entries.len() as u32 * 4)
        .div_ceil(3)
        .next_power_of_two()
        .max(16);
    let mut out = HEAD.to_vec();
    out.put_u32(capacity / 4 * 3);
    out.put_slice(SIZES);
    out.put_u32(capacity);
    out.put_u32(entries.len() as u32);

    for (index, text) in entries
        .iter()
        .flat_map(|(key, value)| [key.clone(), value.to_string()])
        .enumerate()
    {
        out.put_slice(if index == 0 { FIRST_ARRAY } else { ARRAY });
        out.put_u32(text.len() as u32);
        out.put_slice(text.as_bytes());
    }
    out.put_slice(END);
    out
}

fn decode(bytes: &[u8]) -> Option<Vec<StoreRecord>> {
    let mut rest = bytes
        .strip_prefix(HEAD)?
        .get(4..)?
        .strip_prefix(SIZES)?
        .get(4..)?;

    let mut entries = Vec::new();
    for _ in 0..rest.try_get_u32().ok()? {
        entries.push((
            array(&mut rest)?.to_owned(),
            array(&mut rest)?.parse::<Value>().ok()?,
        ));
    }
    (rest == END).then_some(entries)
}

/// Takes one array as JSON text.
fn array<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    if let Some(behind) = rest.strip_prefix(NULL) {
        *rest = behind;
        return Some("null");
    }
    *rest = rest
        .strip_prefix(FIRST_ARRAY)
        .or(rest.strip_prefix(ARRAY))?;
    let length = rest.try_get_u32().ok()? as usize;
    str::from_utf8(rest.split_off(..length)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_whole_or_not_at_all() {
        let entries: Vec<StoreRecord> = (0..3)
            .map(|n| (format!("[\"c\",{n}]"), serde_json::json!({ "n": n })))
            .collect();
        let bytes = encode(&entries.iter().collect::<Vec<_>>());
        assert_eq!(decode(&bytes).as_ref(), Some(&entries));
        for at in 0..bytes.len() {
            assert_eq!(decode(&bytes[..at]), None);
            let mut damaged = bytes.clone();
            damaged[at] = 0xff;
            assert!(decode(&damaged).is_none_or(|read| read == entries));
        }
    }
}
