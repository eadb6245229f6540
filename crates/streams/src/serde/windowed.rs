//! Windowed keys: the key, then the window.
//!
//! On a topic, a time window is its start, and the reader must know its size. A session is its end
//! and its start.

use std::sync::Arc;

use super::{HasSerde, Serde, SerdeContext, SharedSerde};
use crate::error::SerdeError;
use crate::windows::{Window, Windowed};

/// Keys of time windows: the key, then 8 bytes of window start.
pub struct TimeWindowed<K> {
    key: SharedSerde<K>,
    size_ms: i64,
}

impl<K> TimeWindowed<K> {
    /// Windows of the size; it is not on the topic, so a reader must know it.
    pub fn new(key: SharedSerde<K>, size_ms: i64) -> Self {
        Self { key, size_ms }
    }

    fn split<'b>(&self, bytes: &'b [u8]) -> Result<(&'b [u8], Window), SerdeError> {
        let (key, start) = split_i64(bytes)?;
        Ok((
            key,
            Window {
                start,
                end: start.saturating_add(self.size_ms),
            },
        ))
    }
}

impl<K> Serde<Windowed<K>> for TimeWindowed<K> {
    fn serialize(&self, windowed: &Windowed<K>, bytes: &mut Vec<u8>) -> Result<(), SerdeError> {
        self.key.serialize(&windowed.key, bytes)?;
        bytes.extend_from_slice(&windowed.window.start.to_be_bytes());
        Ok(())
    }

    fn serialize_in(
        &self,
        context: &mut SerdeContext<'_>,
        windowed: &Windowed<K>,
        bytes: &mut Vec<u8>,
    ) -> Result<(), SerdeError> {
        self.key.serialize_in(context, &windowed.key, bytes)?;
        bytes.extend_from_slice(&windowed.window.start.to_be_bytes());
        Ok(())
    }

    fn deserialize(&self, bytes: &[u8]) -> Result<Windowed<K>, SerdeError> {
        let (key, window) = self.split(bytes)?;
        Ok(Windowed {
            key: self.key.deserialize(key)?,
            window,
        })
    }

    fn deserialize_in(
        &self,
        context: &SerdeContext<'_>,
        bytes: &[u8],
    ) -> Result<Windowed<K>, SerdeError> {
        let (key, window) = self.split(bytes)?;
        Ok(Windowed {
            key: self.key.deserialize_in(context, key)?,
            window,
        })
    }

    fn partition_prefix(&self, bytes: &[u8]) -> Option<usize> {
        bytes.len().checked_sub(8)
    }

    fn schema_prefix<'b>(&self, context: &SerdeContext<'_>, bytes: &'b [u8]) -> Option<&'b [u8]> {
        self.key.schema_prefix(context, bytes)
    }

    fn stored_prefix(&self) -> Result<Option<Vec<u8>>, SerdeError> {
        self.key.stored_prefix()
    }

    fn keep_prefix(&self, earlier: &[u8]) -> Result<(), SerdeError> {
        self.key.keep_prefix(earlier)
    }

    fn built_in_format(&self) -> Option<&'static str> {
        self.key.built_in_format()
    }
}

/// Keys of sessions: the key, then 8 bytes of session end and 8 of its start.
pub struct SessionWindowed<K> {
    key: SharedSerde<K>,
}

impl<K> SessionWindowed<K> {
    /// Sessions of such keys.
    pub fn new(key: SharedSerde<K>) -> Self {
        Self { key }
    }
}

impl<K> Serde<Windowed<K>> for SessionWindowed<K> {
    fn serialize(&self, windowed: &Windowed<K>, bytes: &mut Vec<u8>) -> Result<(), SerdeError> {
        self.key.serialize(&windowed.key, bytes)?;
        write_session(windowed.window, bytes);
        Ok(())
    }

    fn serialize_in(
        &self,
        context: &mut SerdeContext<'_>,
        windowed: &Windowed<K>,
        bytes: &mut Vec<u8>,
    ) -> Result<(), SerdeError> {
        self.key.serialize_in(context, &windowed.key, bytes)?;
        write_session(windowed.window, bytes);
        Ok(())
    }

    fn deserialize(&self, bytes: &[u8]) -> Result<Windowed<K>, SerdeError> {
        let (key, window) = split_session(bytes)?;
        Ok(Windowed {
            key: self.key.deserialize(key)?,
            window,
        })
    }

    fn deserialize_in(
        &self,
        context: &SerdeContext<'_>,
        bytes: &[u8],
    ) -> Result<Windowed<K>, SerdeError> {
        let (key, window) = split_session(bytes)?;
        Ok(Windowed {
            key: self.key.deserialize_in(context, key)?,
            window,
        })
    }

    fn partition_prefix(&self, bytes: &[u8]) -> Option<usize> {
        bytes.len().checked_sub(16)
    }

    fn schema_prefix<'b>(&self, context: &SerdeContext<'_>, bytes: &'b [u8]) -> Option<&'b [u8]> {
        self.key.schema_prefix(context, bytes)
    }

    fn stored_prefix(&self) -> Result<Option<Vec<u8>>, SerdeError> {
        self.key.stored_prefix()
    }

    fn keep_prefix(&self, earlier: &[u8]) -> Result<(), SerdeError> {
        self.key.keep_prefix(earlier)
    }

    fn built_in_format(&self) -> Option<&'static str> {
        self.key.built_in_format()
    }
}

fn write_session(window: Window, bytes: &mut Vec<u8>) {
    bytes.extend_from_slice(&window.end.to_be_bytes());
    bytes.extend_from_slice(&window.start.to_be_bytes());
}

fn split_session(bytes: &[u8]) -> Result<(&[u8], Window), SerdeError> {
    let (rest, start) = split_i64(bytes)?;
    let (key, end) = split_i64(rest)?;
    Ok((key, Window { start, end }))
}

fn split_i64(bytes: &[u8]) -> Result<(&[u8], i64), SerdeError> {
    let (rest, number) = bytes
        .split_last_chunk()
        .ok_or_else(|| SerdeError::Unreadable("windowed key is too short".to_owned()))?;
    Ok((rest, i64::from_be_bytes(*number)))
}

/// The serde of time windows. A reader that needs the window's end must use [`TimeWindowed`] with
/// the size instead.
impl<K: HasSerde> HasSerde for Windowed<K> {
    fn serde() -> SharedSerde<Self> {
        Arc::new(TimeWindowed::new(K::serde(), i64::MAX))
    }
}
