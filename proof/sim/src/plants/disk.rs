//! Bugs of the disk's view.

use std::path::Path;

use super::{Plant, Plants};
use crate::journal::is_journal;
use crate::names::PLAIN_TOPIC;

impl Plants {
    pub(crate) fn swallows_write(&self, path: &Path) -> bool {
        let is_swallowed = is(path, "topic-", "log") && self.strikes(Plant::AckBeforeWrite, 10);
        is_swallowed
            || is(path, "__consumer_offsets-", "log") && self.strikes(Plant::OffsetRegress, 20)
    }

    pub(crate) fn swallows_truncation(&self, path: &Path) -> bool {
        is(path, "topic-", "log") && self.is(Plant::TailKept)
    }

    pub(crate) fn swallows_sync(&self, path: &Path) -> bool {
        let is_lost = is(path, "topic-", "log") && self.is(Plant::LostFsync);
        is_lost
            || is(path, PLAIN_TOPIC, "log") && self.is(Plant::DurableOffsetWrong)
            || is_journal(path) && self.is(Plant::DurableOffsetWrong)
            || is_journal(path) && self.is(Plant::JournalNotSynced)
            || is(path, "__cluster_metadata-", "log") && self.is(Plant::MetadataNotFlushed)
    }

    pub(crate) fn swallows_rename(&self, to: &Path) -> bool {
        to.ends_with("quorum-state") && self.is(Plant::VoteForgotten)
    }

    pub(crate) fn swallows_folder_sync(&self) -> bool {
        self.is(Plant::LostName)
    }

    pub(crate) fn after_read(&self, path: &Path, bytes: &mut [u8]) {
        if is(path, "topic-", "log") && bytes.len() > 100 && self.strikes(Plant::TornBatchServed, 2)
        {
            let half = bytes.len() / 2;
            bytes[half..].fill(0);
        }
    }
}

/// A file of this kind in the folder of a partition of such a topic.
fn is(path: &Path, topic: &str, extension: &str) -> bool {
    let folder = path
        .parent()
        .and_then(Path::file_name)
        .and_then(|folder| folder.to_str());
    folder.is_some_and(|folder| folder.starts_with(topic))
        && path.extension().is_some_and(|found| found == extension)
}
