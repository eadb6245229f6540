//! Bugs of tiered storage.

use klamm_layout::store::Bytes;

use super::{Plant, Plants};
use crate::names::RELAY_FOLDER;

/// The last byte of the producer id in a transaction index's first entry.
const PRODUCER_ID_END: usize = 9;

impl Plants {
    /// Returns the content that an upload leaves in the store.
    pub(crate) fn stored(&self, key: &str, content: Bytes) -> Option<Bytes> {
        if key.contains(RELAY_FOLDER) {
            self.note_relayed(key, &content);
            return Some(content);
        }
        if key.ends_with(".txnindex") && self.is(Plant::RemoteAbortForgotten) {
            let mut changed = content.to_vec();
            changed[PRODUCER_ID_END] ^= 0x55;
            return Some(changed.into());
        }
        (!self.strikes(Plant::FinishedBeforeUpload, 10)).then_some(content)
    }

    /// Returns how the keys begin that the removal of a folder takes.
    pub(crate) fn removed_prefix(&self, folder: &str) -> String {
        match self.plant {
            Some(Plant::LiveSegmentRemoved) => folder
                .rsplit_once('/')
                .map_or(folder, |(above, _)| above)
                .to_owned(),
            Some(Plant::OrphanLeft) => format!("{folder}/0"),
            _ => format!("{folder}/"),
        }
    }
}
