//! Splits a growing text into lines and counts positions as Kafka does, in UTF-16 units.
//!
//! Kafka resumes by skipping that many bytes, which repeats text beyond ASCII. Here the same units are
//! skipped that were counted, at the price of reading the file from its start.

use std::io::{self, Read};

const CHUNK_BYTES: usize = 128 << 10;
const LINE_BYTES_MAX: usize = 64 << 20;

pub(super) struct Lines<R> {
    input: R,
    chunk: Vec<u8>,
    /// The beginning of a line whose end has not been read yet.
    pending: Vec<u8>,
    position: i64,
    start: i64,
}

impl<R: Read> Lines<R> {
    /// Leaves out the text before the position `start`.
    pub(super) fn new(input: R, start: i64) -> Self {
        Self {
            input,
            chunk: vec![0; CHUNK_BYTES],
            pending: Vec::new(),
            position: 0,
            start,
        }
    }

    /// Reads once and returns the finished lines, each with the position after it. `None` if there are no new
    /// bytes.
    pub(super) fn read(&mut self) -> io::Result<Option<Vec<(String, i64)>>> {
        if self.pending.len() > LINE_BYTES_MAX {
            return Err(io::Error::other(format!(
                "the line at position {} is longer than 64 MiB",
                self.position
            )));
        }

        let count = self.input.read(&mut self.chunk)?;
        let searched = self.pending.len().saturating_sub(1);
        self.pending.extend_from_slice(&self.chunk[..count]);

        // A carriage return at the very end may be the first half of a line end.
        let fresh = &self.pending[searched..];
        let last = fresh
            .strip_suffix(b"\r")
            .unwrap_or(fresh)
            .iter()
            .rposition(|byte| b"\r\n".contains(byte));
        let rest = self
            .pending
            .split_off(last.map_or(0, |last| searched + last + 1));

        let finished = String::from_utf8(std::mem::replace(&mut self.pending, rest));
        let finished =
            finished.unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned());
        Ok((count > 0).then(|| self.split(&finished)))
    }

    fn split(&mut self, text: &str) -> Vec<(String, i64)> {
        let mut lines = Vec::new();
        for mut part in text.split_inclusive('\n') {
            while let Some(at) = part
                .find('\r')
                .filter(|at| !matches!(&part[at + 1..], "" | "\n"))
            {
                lines.extend(self.count(&part[..=at]));
                part = &part[at + 1..];
            }
            lines.extend(self.count(part));
        }
        lines
    }

    fn count(&mut self, line: &str) -> Option<(String, i64)> {
        let skipped = self.start - self.position;
        self.position += if line.is_ascii() {
            line.len()
        } else {
            line.encode_utf16().count()
        } as i64;

        let line = line.trim_end_matches(['\r', '\n']);
        match skipped {
            ..=0 => Some((line.to_owned(), self.position)),
            _ if self.position <= self.start => None,
            _ => Some((
                String::from_utf16_lossy(
                    &line
                        .encode_utf16()
                        .skip(skipped as usize)
                        .collect::<Vec<_>>(),
                ),
                self.position,
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resumes_after_any_line_however_the_bytes_arrive() {
        let text = "größe\r\nb\r😀\n\nno end".as_bytes();
        let all = [("größe", 7), ("b", 9), ("😀", 12), ("", 13)]
            .map(|(line, end)| (line.to_owned(), end));
        for cut in 0..text.len() {
            for (done, start) in [0, 7, 9, 12, 13].into_iter().enumerate() {
                let mut lines = Lines::new(text[..cut].chain(&text[cut..]), start);
                let read: Vec<_> = std::iter::from_fn(|| lines.read().unwrap())
                    .flatten()
                    .collect();
                assert_eq!(read, all[done..]);
            }
        }
    }
}
