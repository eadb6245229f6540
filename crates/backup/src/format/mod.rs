//! The objects of a backup: their names, and how manifests and catalogs are encoded.
//!
//! | Name | Content |
//! |---|---|
//! | `klamm-backup` | the format and the cluster's id |
//! | `manifests/NUMBER.json.zst` | a [`Manifest`] |
//! | `newest` | the number of a manifest that was written, so that its loss is noticed |
//! | `accepted` | the number of the last manifest whose gaps a person has accepted |
//! | `damaged` | the objects in which a check has found damage, one on each line |
//! | `data/NUMBER/WRITER/N.batches` | the batches of one fetch |
//! | `data/NUMBER/WRITER/N.json.zst` | a [`Catalog`] of such objects |
//!
//! `NUMBER` in `data` is the manifest that the object was written for.

mod catalog;
mod manifest;
mod shares;

use std::io::{Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use self::catalog::{Catalog, CatalogRef, Extent, Pack, checksum, checksum_after};
pub(crate) use self::manifest::{
    Gap, Gone, Group, Hold, LastBatch, Log, Manifest, Notice, Policy, SCHEMAS_TOPIC, Setback,
    TopicState,
};
use crate::Error;
use crate::limits::JSON_BYTES_MAX;

pub(crate) const MARKER: &str = "klamm-backup";
/// The first line of the marker. The second is the cluster's id.
pub(crate) const FORMAT: &str = "klamm-backup 1";
/// The same for an encrypted backup, whose marker has the key's id as a third line.
pub(crate) const ENCRYPTED_FORMAT: &str = "klamm-backup 2";
pub(crate) const NEWEST: &str = "newest";
pub(crate) const ACCEPTED: &str = "accepted";
pub(crate) const DAMAGED: &str = "damaged";
pub(crate) const MANIFESTS: &str = "manifests";
pub(crate) const DATA: &str = "data";
pub(crate) const JSON_SUFFIX: &str = ".json.zst";
const ZSTD_LEVEL: i32 = 3;

pub(crate) fn manifest_key(number: u64) -> String {
    format!("{MANIFESTS}/{number:012}{JSON_SUFFIX}")
}

pub(crate) fn manifest_number(key: &str) -> Option<u64> {
    let number = key
        .strip_prefix(MANIFESTS)?
        .strip_prefix('/')?
        .strip_suffix(JSON_SUFFIX)?
        .parse()
        .ok()?;
    (manifest_key(number) == key).then_some(number)
}

/// Returns the folder of all writers' objects for a manifest.
pub(crate) fn data_folder(number: u64) -> String {
    format!("{DATA}/{number:012}")
}

/// Returns the value as JSON in one zstd frame with a checksum.
pub(crate) fn encode(value: &impl Serialize) -> Result<Vec<u8>, Error> {
    let encode = || {
        let mut encoder = zstd::Encoder::new(Vec::new(), ZSTD_LEVEL)?;
        encoder.include_checksum(true)?;
        encoder.write_all(&serde_json::to_vec(value)?)?;
        encoder.finish()
    };
    encode().map_err(|error| {
        Error::Refused(format!(
            "the backup's metadata (a manifest or catalog) cannot be encoded: {error}"
        ))
    })
}

pub(crate) fn decode<T: DeserializeOwned>(key: &str, bytes: &[u8]) -> Result<T, Error> {
    let mut json = Vec::new();
    let inflated = zstd::Decoder::with_buffer(bytes)
        .and_then(|decoder| decoder.take(JSON_BYTES_MAX).read_to_end(&mut json));
    inflated.map_err(|error| Error::damaged(key, format!("cannot be decompressed: {error}")))?;
    serde_json::from_slice(&json)
        .map_err(|error| Error::damaged(key, format!("cannot be read: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_manifest_is_refused_or_read_unchanged() {
        let manifest = Manifest {
            number: 7,
            cluster_id: "cluster".to_owned(),
            ..Manifest::default()
        };
        let bytes = encode(&manifest).unwrap();
        assert_eq!(decode::<Manifest>("key", &bytes).unwrap(), manifest);
        for at in 0..bytes.len() {
            assert!(
                decode::<Manifest>("key", &bytes[..at]).is_err(),
                "cut at {at}"
            );
            for bit in 0..8 {
                let mut damaged = bytes.clone();
                damaged[at] ^= 1 << bit;
                assert!(
                    decode::<Manifest>("key", &damaged)
                        .ok()
                        .is_none_or(|it| it == manifest),
                    "{at}"
                );
            }
        }
    }

    #[test]
    fn only_a_manifests_own_name_has_a_number() {
        assert_eq!(manifest_number(&manifest_key(42)), Some(42));
        for key in [
            "manifests/42.json.zst",
            "manifests/000000000042.json.zst.bak",
            "manifests/.DS_Store",
        ] {
            assert_eq!(manifest_number(key), None, "{key}");
        }
    }
}
