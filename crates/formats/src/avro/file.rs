//! Avro's container files: a header with the schema, and then blocks of records. A marker follows each.

use std::borrow::Cow;
use std::hash::{BuildHasher, RandomState};
use std::io::{Read, Write};

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;

use super::binary::{take_bytes, take_item_count};
use super::{Avro, Datum, Encode, take_long};
use crate::limits::{BLOCK_BYTES, INFLATED_BLOCK_BYTES_MAX};

const MAGIC: &[u8] = b"Obj\x01";
const MARKER_BYTES: usize = 16;
const SCHEMA: &str = "avro.schema";
const CODEC: &str = "avro.codec";
const DAMAGED: &str = "the file is corrupt or truncated";

/// The compression of blocks. Every reader of Avro has these two.
#[derive(Clone, Copy, PartialEq)]
#[allow(missing_docs)]
pub enum Codec {
    Null,
    Deflate,
}

/// Writes a container file into memory.
pub struct FileWriter {
    file: Vec<u8>,
    codec: Codec,
    marker: Vec<u8>,
    block: Vec<u8>,
    block_records: i64,
}

impl FileWriter {
    /// Begins a file. `notes` are further entries of its header.
    pub fn new(schema: &str, codec: Codec, notes: &[(&str, String)]) -> Self {
        // Readers that split a file search for the marker, so no record may be able to foresee it. `RandomState` has
        // random keys, so two of its hashes give 16 unpredictable bytes.
        let marker = [0, 1]
            .map(|half: u8| RandomState::new().hash_one(half).to_le_bytes())
            .concat();

        let mut entries = vec![
            (SCHEMA, schema),
            (
                CODEC,
                if codec == Codec::Deflate {
                    "deflate"
                } else {
                    "null"
                },
            ),
        ];
        entries.extend(notes.iter().map(|(name, value)| (*name, value.as_str())));

        let mut file = MAGIC.to_vec();
        file.put_items(&entries, |file, (name, value)| {
            file.put_bytes(name.as_bytes());
            file.put_bytes(value.as_bytes());
        });
        file.extend_from_slice(&marker);

        Self {
            file,
            codec,
            marker,
            block: Vec::new(),
            block_records: 0,
        }
    }

    /// Returns the buffer to which the caller appends exactly one record.
    pub fn next_record(&mut self) -> &mut Vec<u8> {
        if self.block.len() >= BLOCK_BYTES {
            self.end_block();
        }
        self.block_records += 1;
        &mut self.block
    }

    /// Returns the whole file.
    pub fn finish(mut self) -> Vec<u8> {
        if self.block_records > 0 {
            self.end_block();
        }
        self.file
    }

    fn end_block(&mut self) {
        self.file.put_long(std::mem::take(&mut self.block_records));
        match self.codec {
            Codec::Null => self.file.put_bytes(&self.block),
            Codec::Deflate => {
                let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
                let deflated = encoder
                    .write_all(&self.block)
                    .and_then(|()| encoder.finish());
                self.file
                    .put_bytes(&deflated.expect("writing to memory does not fail"));
            }
        }
        self.file.extend_from_slice(&self.marker);
        self.block.clear();
    }
}

/// Calls `visit` with each record of a container file, decoded with the file's own schema.
///
/// # Errors
/// The file is damaged or has another codec, or `visit` has failed.
pub fn read_file(
    file: &[u8],
    visit: &mut dyn FnMut(&Datum<'_>) -> Result<(), String>,
) -> Result<(), String> {
    let mut rest = file.strip_prefix(MAGIC).ok_or("it is not an Avro file")?;
    let header = Header::take(&mut rest).ok_or(DAMAGED)?;
    let imports = [];
    let avro = Avro::parse(header.schema, &imports)
        .map_err(|error| format!("its schema cannot be used: {error}"))?;

    while !rest.is_empty() {
        // A block is the count of its records, their bytes with a length, and the marker.
        let count = take_long(&mut rest)
            .and_then(|count| usize::try_from(count).ok())
            .ok_or(DAMAGED)?;
        let stored = take_bytes(&mut rest).ok_or(DAMAGED)?;
        rest = rest.strip_prefix(header.marker).ok_or(DAMAGED)?;

        let block = match header.codec {
            "null" => Cow::Borrowed(stored),
            "deflate" => Cow::Owned(inflate(stored)?),
            other => {
                return Err(format!(
                    "its codec is {other:.20}; only null and deflate can be read"
                ));
            }
        };

        // Records of zero bytes would let a short file demand endless work.
        if count > block.len() {
            return Err(DAMAGED.to_owned());
        }

        let mut records = &block[..];
        for _ in 0..count {
            visit(
                &avro
                    .take_datum(&mut records)
                    .ok_or("a record does not match the file's schema")?,
            )?;
        }
        if !records.is_empty() {
            return Err("a block has more bytes than its records".to_owned());
        }
    }
    Ok(())
}

struct Header<'f> {
    schema: &'f str,
    codec: &'f str,
    marker: &'f [u8],
}

impl<'f> Header<'f> {
    fn take(input: &mut &'f [u8]) -> Option<Self> {
        let mut schema = None;
        let mut codec = "null";
        while let count @ 1.. = take_item_count(input)? {
            for _ in 0..count {
                let name = take_bytes(input)?;
                let value = take_bytes(input)?;
                match str::from_utf8(name) {
                    Ok(SCHEMA) => schema = str::from_utf8(value).ok(),
                    Ok(CODEC) => codec = str::from_utf8(value).ok()?,
                    _ => {}
                }
            }
        }

        Some(Self {
            schema: schema?,
            codec,
            marker: input.split_off(..MARKER_BYTES)?,
        })
    }
}

fn inflate(stored: &[u8]) -> Result<Vec<u8>, String> {
    let mut block = Vec::new();
    let mut bounded = DeflateDecoder::new(stored).take(INFLATED_BLOCK_BYTES_MAX as u64 + 1);
    match bounded.read_to_end(&mut block) {
        Ok(..=INFLATED_BLOCK_BYTES_MAX) => Ok(block),
        Ok(_) => Err(format!(
            "a block has more than {INFLATED_BLOCK_BYTES_MAX} bytes"
        )),
        Err(error) => Err(format!("a block cannot be decompressed: {error}")),
    }
}
