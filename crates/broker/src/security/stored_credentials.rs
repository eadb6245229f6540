//! The SCRAM credentials in this node's metadata folder, for logins before the metadata is published.
//!
//! Metadata is published once the quorum has committed it, and the quorum forms only once its members have
//! logged in to each other. Until then they are checked against the snapshot and the whole local log.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_metadata::log_batch::{BatchContents, LogBatch};
use klamm_metadata::security::ScramKey;
use klamm_metadata::{MetadataImage, MetadataRecord};
use klamm_protocol::messages::UserScramCredentialRecord;

type Credential = Arc<UserScramCredentialRecord<'static>>;

/// The credentials that were on disk when the node started.
#[derive(Default)]
pub(crate) struct StoredCredentials {
    credentials: BTreeMap<ScramKey, Credential>,
    /// Epoch and offset of the last record that was on disk.
    last: (i32, i64),
}

impl StoredCredentials {
    pub(crate) fn new(
        image: &MetadataImage,
        batches: &[LogBatch],
        bootstrap: &[MetadataRecord<'static>],
    ) -> Self {
        let credentials = image
            .scram
            .iter()
            .map(|(key, record)| (key.clone(), record.clone()))
            .collect();
        let mut stored = Self {
            credentials,
            last: position(image),
        };

        if is_empty(image) {
            for record in bootstrap {
                stored.replay(record);
            }
        }
        for batch in batches {
            stored.last = (batch.leader_epoch, batch.last_offset);
            if let BatchContents::Metadata(records) = &batch.contents {
                for record in records {
                    stored.replay(record);
                }
            }
        }
        stored
    }

    /// Returns a credential: from the published image as soon as that is no older than the disk was.
    pub(super) fn find<'c>(
        &'c self,
        image: &'c MetadataImage,
        key: &ScramKey,
    ) -> Option<&'c Credential> {
        if is_empty(image) || position(image) < self.last {
            self.credentials.get(key)
        } else {
            image.scram.get(key)
        }
    }

    fn replay(&mut self, record: &MetadataRecord<'static>) {
        let key = |mechanism, user: &str| ScramKey {
            mechanism,
            user: user.into(),
        };
        match record {
            MetadataRecord::UserScramCredential(set) => {
                self.credentials
                    .insert(key(set.mechanism, &set.name), Arc::new(set.clone()));
            }
            MetadataRecord::RemoveUserScramCredential(removed) => {
                self.credentials
                    .remove(&key(removed.mechanism, &removed.name));
            }
            _ => {}
        }
    }
}

fn is_empty(image: &MetadataImage) -> bool {
    image.features.metadata_version_if_set().is_none()
}

/// The epoch comes first: a later leader may have truncated the log.
fn position(image: &MetadataImage) -> (i32, i64) {
    (image.provenance.last_epoch, image.provenance.last_offset)
}
