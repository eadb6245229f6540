//! The header by which a response names the foreign key that it is about.
//!
//! Kafka takes a response only if the left value still has the hash that asked for it. Equal values need not
//! have equal bytes, as two `HashMap`s show, and a dropped response may have been the only one. So the right
//! side adds this header, and the left side removes it. A response of Kafka's library has none.

use super::murmur3::hash128;
use crate::error::SerdeError;
use crate::record::Headers;
use crate::serde::{SharedSerde, to_bytes};

const HEADER: &str = "klamm.foreign.key";

/// What a response is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The right row whose key has this hash.
    ForeignKey([u8; 16]),
    /// A left row that was deleted or had no foreign key.
    NoForeignKey,
}

impl Origin {
    pub(super) fn of<F>(
        serde: &SharedSerde<F>,
        foreign_key: Option<&F>,
    ) -> Result<Self, SerdeError> {
        let bytes = foreign_key.map(|key| to_bytes(&**serde, key)).transpose()?;
        Ok(bytes.map_or(Self::NoForeignKey, |bytes| {
            Self::ForeignKey(hash128(&bytes))
        }))
    }

    /// Returns the headers with this origin as their last.
    pub(super) fn added_to(self, headers: &Headers) -> Headers {
        let mut headers = headers.clone();
        match self {
            Self::ForeignKey(hash) => headers.add(HEADER, Some(&hash)),
            Self::NoForeignKey => headers.add(HEADER, None),
        }
        headers
    }

    /// Returns the origin of a response, if it names one, and its other headers.
    pub(super) fn split_off(headers: &Headers) -> (Option<Self>, Headers) {
        let origin = headers
            .last(HEADER)
            .and_then(|header| match header.value.as_deref() {
                Some(hash) => hash.try_into().ok().map(Self::ForeignKey),
                None => Some(Self::NoForeignKey),
            });
        (
            origin,
            headers
                .iter()
                .filter(|header| header.name != HEADER)
                .cloned()
                .collect(),
        )
    }
}
