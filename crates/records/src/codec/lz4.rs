//! LZ4 frames with independent blocks, as Kafka's clients read and write them.
//!
//! The encoder writes blocks of 64 KiB without checksums. The decoder reads all block sizes,
//! verifies block checksums and skips a content checksum. It refuses frames whose blocks depend on
//! each other, since Java clients cannot read them.

mod high;

use std::cell::RefCell;

use lz4_flex::block::{
    CompressTable, compress_into_with_table, decompress_into, get_maximum_output_size,
};
use twox_hash::XxHash32;

use super::InflateError;

const MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];
/// Magic, version 1 with independent blocks, blocks of 64 KiB, and the checksum of those two bytes.
const HEADER: [u8; 7] = [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82];
const BLOCK_BYTES: usize = 64 * 1024;
/// The bit of a block's length that says that it is not compressed.
const STORED: u32 = 0x8000_0000;
/// Flags of the frame descriptor.
const INDEPENDENT_BLOCKS: u8 = 0x20;
const BLOCK_CHECKSUMS: u8 = 0x10;
const CONTENT_SIZE: u8 = 0x08;
/// A block cannot grow by more: a byte of match length stands for 255.
const EXPANSION_MAX: usize = 256;

thread_local! {
    static TABLE: RefCell<CompressTable> = RefCell::new(CompressTable::small());
}

/// The level at which Kafka takes the fast encoder.
const FAST_LEVEL: i32 = 9;

pub(super) fn compress(input: &[u8], level: i32, out: &mut Vec<u8>) {
    begin(out);
    write(input, level, out);
    end(out);
}

pub(super) fn begin(out: &mut Vec<u8>) {
    out.extend_from_slice(&HEADER);
}

pub(super) fn write(input: &[u8], level: i32, out: &mut Vec<u8>) {
    let mut high = (level != FAST_LEVEL).then(|| high::Encoder::new(level));
    for block in input.chunks(BLOCK_BYTES) {
        compress_block(block, high.as_mut(), out);
    }
}

pub(super) fn end(out: &mut Vec<u8>) {
    // A length of 0 ends the frame.
    out.extend_from_slice(&[0; 4]);
}

fn compress_block(block: &[u8], high: Option<&mut high::Encoder>, out: &mut Vec<u8>) {
    let length_at = out.len();
    let start = length_at + 4;
    let size = match high {
        Some(encoder) => {
            out.resize(start, 0);
            encoder.encode(block, out);
            out.len() - start
        }
        None => {
            out.resize(start + get_maximum_output_size(block.len()), 0);
            let size = TABLE
                .with_borrow_mut(|table| compress_into_with_table(block, &mut out[start..], table));
            size.expect("the buffer holds the largest possible block")
        }
    };

    // A block that compression has not made smaller is stored as it is.
    let length = if size < block.len() {
        out.truncate(start + size);
        size as u32
    } else {
        out.truncate(start);
        out.extend_from_slice(block);
        block.len() as u32 | STORED
    };
    out[length_at..start].copy_from_slice(&length.to_le_bytes());
}

pub(crate) struct Inflate<'a> {
    input: &'a [u8],
    block_bytes_max: usize,
    block_checksums: bool,
    finished: bool,
}

impl<'a> Inflate<'a> {
    pub(super) fn new(input: &'a [u8], check_header: bool) -> Result<Self, InflateError> {
        let mut inflate = Self {
            input,
            block_bytes_max: 0,
            block_checksums: false,
            finished: false,
        };
        inflate.read_header(check_header)?;
        Ok(inflate)
    }

    fn read_header(&mut self, check: bool) -> Result<(), InflateError> {
        if self.take(4)? != MAGIC {
            return Err("lz4: not a valid frame".to_owned());
        }

        let descriptor = self.input;
        let [flags, sizes]: [u8; 2] = self.array()?;
        // Supported are version 1, no dictionary, no reserved bits, and the block size codes 4 to
        // 7.
        if flags >> 6 != 1 || flags & 0x03 != 0 || sizes & 0x8f != 0 || sizes >> 4 < 4 {
            return Err(format!(
                "lz4: frame descriptor {flags:02x} {sizes:02x} is not supported"
            ));
        }
        if flags & INDEPENDENT_BLOCKS == 0 {
            return Err("lz4: dependent blocks are not supported".to_owned());
        }

        self.block_checksums = flags & BLOCK_CHECKSUMS != 0;
        self.block_bytes_max = 1 << (8 + 2 * (sizes >> 4));
        let content_size = if flags & CONTENT_SIZE != 0 { 8 } else { 0 };
        self.take(content_size)?;

        let [checksum] = self.array()?;
        let computed = (XxHash32::oneshot(0, &descriptor[..2 + content_size]) >> 8) as u8;
        if check && checksum != computed {
            return Err("lz4: the frame descriptor is corrupted".to_owned());
        }
        Ok(())
    }

    pub(super) fn fill(&mut self, out: &mut Vec<u8>) -> Result<(), InflateError> {
        let before = out.len();
        while out.len() == before && !self.finished {
            self.next_block(out)?;
        }
        Ok(())
    }

    fn next_block(&mut self, out: &mut Vec<u8>) -> Result<(), InflateError> {
        let length = u32::from_le_bytes(self.array()?);
        let size = (length & !STORED) as usize;
        if size == 0 {
            self.finished = true;
            return Ok(());
        }
        if size > self.block_bytes_max {
            return Err(format!(
                "lz4: a block of {size} bytes exceeds {}",
                self.block_bytes_max
            ));
        }

        let block = self.take(size)?;
        if self.block_checksums && u32::from_le_bytes(self.array()?) != XxHash32::oneshot(0, block)
        {
            return Err("lz4: block checksum mismatch".to_owned());
        }
        if length & STORED == 0 {
            return self.append_block(block, out);
        }
        out.extend_from_slice(block);
        Ok(())
    }

    fn append_block(&self, block: &[u8], out: &mut Vec<u8>) -> Result<(), InflateError> {
        let start = out.len();
        out.resize(
            start + self.block_bytes_max.min(block.len() * EXPANSION_MAX),
            0,
        );
        let size =
            decompress_into(block, &mut out[start..]).map_err(|error| format!("lz4: {error}"))?;
        out.truncate(start + size);
        Ok(())
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8], InflateError> {
        let (taken, rest) = self
            .input
            .split_at_checked(len)
            .ok_or("lz4: unexpected end of stream")?;
        self.input = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], InflateError> {
        let mut array = [0; N];
        array.copy_from_slice(self.take(N)?);
        Ok(array)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_constant_header_has_the_right_checksum() {
        assert_eq!(HEADER[6], (XxHash32::oneshot(0, &HEADER[4..6]) >> 8) as u8);
    }

    #[test]
    fn a_wrong_header_checksum_passes_in_old_batches_only() {
        let mut frame = Vec::new();
        compress(b"old", FAST_LEVEL, &mut frame);
        frame[6] ^= 1;
        assert!(Inflate::new(&frame, true).is_err());
        assert!(Inflate::new(&frame, false).is_ok());
    }

    #[test]
    fn dependent_blocks_are_refused() {
        let mut frame = Vec::new();
        compress(b"linked", FAST_LEVEL, &mut frame);
        frame[4] = 0x40;
        frame[6] = (XxHash32::oneshot(0, &frame[4..6]) >> 8) as u8;
        let error = Inflate::new(&frame, true).err().unwrap();
        assert_eq!(error, "lz4: dependent blocks are not supported");
    }
}
