//! A large structure as one short text, since Connect's offsets are flat and each is one record.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) fn pack(value: &impl Serialize) -> String {
    let json = serde_json::to_vec(value).expect("stored structures have only texts as keys");
    BASE64_STANDARD.encode(zstd::bulk::compress(&json, 3).expect("the level is valid"))
}

/// `None` if the text is malformed.
pub(crate) fn unpack<T: DeserializeOwned>(text: &str) -> Option<T> {
    let packed = BASE64_STANDARD.decode(text).ok()?;
    serde_json::from_reader(std::io::BufReader::new(
        zstd::Decoder::with_buffer(&packed[..]).ok()?,
    ))
    .ok()
}
