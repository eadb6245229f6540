//! The prefix of a value in a store's row, and which parts of it go into the changelog record.

use crate::record::{Header, Headers};

/// What a row holds beside the value. In the changelog, a timestamp is the record's own, and so are
/// headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueFormat {
    /// Nothing.
    Plain,
    /// 8 bytes of timestamp.
    Timestamped,
    /// 4 bytes of length, the headers, then the timestamp.
    Headers,
    /// Nothing; the value is a list that grows with each put.
    List,
}

/// A row taken apart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Parts<'r> {
    pub timestamp: Option<i64>,
    pub headers: Option<Headers>,
    pub value: &'r [u8],
}

impl ValueFormat {
    /// Appends the prefix that comes before the value.
    pub(crate) fn write_prefix(self, timestamp: i64, headers: &Headers, row: &mut Vec<u8>) {
        if self == Self::Headers {
            let start = row.len();
            row.extend_from_slice(&[0; 4]);
            write_headers(headers, row);
            let length = (row.len() - start - 4) as u32;
            row[start..start + 4].copy_from_slice(&length.to_be_bytes());
        }
        if matches!(self, Self::Headers | Self::Timestamped) {
            row.extend_from_slice(&timestamp.to_be_bytes());
        }
    }

    /// Takes a row apart; `None` if it is damaged.
    pub(crate) fn read(self, row: &[u8]) -> Option<Parts<'_>> {
        let (headers, row) = match self {
            Self::Headers => {
                let (length, rest) = row.split_first_chunk()?;
                let (headers, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
                (Some(read_headers(headers)?), rest)
            }
            _ => (None, row),
        };

        match self {
            Self::Headers | Self::Timestamped => {
                let (timestamp, value) = row.split_first_chunk()?;
                Some(Parts {
                    timestamp: Some(i64::from_be_bytes(*timestamp)),
                    headers,
                    value,
                })
            }
            Self::Plain | Self::List => Some(Parts {
                timestamp: None,
                headers,
                value: row,
            }),
        }
    }
}

/// Appends headers: each as length and name, length and value, with length −1 for a null value.
pub(crate) fn write_headers(headers: &Headers, bytes: &mut Vec<u8>) {
    for header in headers {
        bytes.extend_from_slice(&(header.name.len() as i32).to_be_bytes());
        bytes.extend_from_slice(header.name.as_bytes());
        let length = header.value.as_ref().map_or(-1, |value| value.len() as i32);
        bytes.extend_from_slice(&length.to_be_bytes());
        bytes.extend_from_slice(header.value.as_deref().unwrap_or_default());
    }
}

/// Reads headers up to the end of the bytes.
fn read_headers(mut bytes: &[u8]) -> Option<Headers> {
    let mut headers = Vec::new();
    while !bytes.is_empty() {
        let (header, rest) = read_header(bytes)?;
        headers.push(header);
        bytes = rest;
    }
    Some(headers.into_iter().collect())
}

pub(crate) fn read_header(bytes: &[u8]) -> Option<(Header, &[u8])> {
    let (name, rest) = read_nullable(bytes)?;
    let (value, rest) = read_nullable(rest)?;
    let name = String::from_utf8_lossy(name?).into_owned();
    Some((
        Header {
            name,
            value: value.map(<[u8]>::to_vec),
        },
        rest,
    ))
}

/// Reads a length of 4 bytes and that many bytes; length −1 is null.
pub(crate) fn read_nullable(bytes: &[u8]) -> Option<(Option<&[u8]>, &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    match i32::from_be_bytes(*length) {
        -1 => Some((None, rest)),
        length => {
            let (value, rest) = rest.split_at_checked(usize::try_from(length).ok()?)?;
            Some((Some(value), rest))
        }
    }
}
