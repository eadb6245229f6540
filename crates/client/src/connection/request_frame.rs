//! An encoded request. Large batches stay in their own buffers, so that they are not copied into it.

use std::sync::Arc;

use klamm_protocol::Writer;

/// Position of the correlation id: behind size, API key and version.
const CORRELATION_ID_AT: usize = 8;

/// Memory that the caller of a request provides.
#[derive(Debug, Default)]
pub(crate) struct Buffers {
    /// The expected size of the request without its external batches.
    pub(crate) capacity: usize,
    /// The batches that the request names as `Records::External`, in their order.
    pub(crate) external: Vec<Arc<Vec<u8>>>,
    /// The buffer of an earlier response, which the response may be read into.
    pub(crate) response: Vec<u8>,
}

#[derive(Debug)]
pub(super) struct RequestFrame {
    bytes: Vec<u8>,
    /// Each belongs before the byte with this index.
    external: Vec<(usize, Arc<Vec<u8>>)>,
}

impl RequestFrame {
    pub(super) fn new(writer: Writer, external: Vec<Arc<Vec<u8>>>) -> Self {
        let (bytes, gaps) = writer.into_parts();
        debug_assert!(
            gaps.iter()
                .map(|gap| gap.len)
                .eq(external.iter().map(|batch| batch.len()))
        );
        Self {
            bytes,
            external: gaps.iter().map(|gap| gap.position).zip(external).collect(),
        }
    }

    pub(super) fn set_correlation_id(&mut self, id: i32) {
        self.bytes[CORRELATION_ID_AT..CORRELATION_ID_AT + 4].copy_from_slice(&id.to_be_bytes());
    }

    /// Returns the next contiguous bytes after `written` ones; `None` at the end.
    pub(super) fn after(&self, mut written: usize) -> Option<&[u8]> {
        let mut start = 0;
        for (position, batch) in &self.external {
            for part in [&self.bytes[start..*position], batch.as_slice()] {
                if written < part.len() {
                    return Some(&part[written..]);
                }
                written -= part.len();
            }
            start = *position;
        }
        self.bytes
            .get(start + written..)
            .filter(|rest| !rest.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn external_batches_leave_in_their_places_however_writes_are_cut() {
        let external =
            [(2, "XYZ"), (3, "UV"), (5, "W")].map(|(at, text)| (at, Arc::new(text.into())));
        let frame = RequestFrame {
            bytes: b"abcde".into(),
            external: external.into(),
        };
        for step in 1..5 {
            let mut sent: Vec<u8> = Vec::new();
            while let Some(part) = frame.after(sent.len()) {
                sent.extend(part.iter().take(step));
            }
            assert_eq!(sent, b"abXYZcUVdeW");
        }
    }
}
