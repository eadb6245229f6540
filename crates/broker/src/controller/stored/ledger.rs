//! The ledger: what a node has promised about its copy of the metadata log, in a file beside the log's folder.
//!
//! The folder cannot vouch for itself. A damaged last batch looks like a torn write, a removed segment leaves no trace,
//! and `quorum-state` has no checksum. So the ledger has the end that was last flushed, and a copy of the election
//! state. It is written after what it describes is durable, and before another node is told.
//!
//! A voter among several syncs it, since its votes depend on it. All other nodes leave that to the system.
//! Apache Kafka and earlier releases ignore the file, so it may be older than the folder.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_log::disk::{self, Access, Disk, File};
use klamm_protocol::Uuid;
use klamm_quorum::{ElectionState, OffsetAndEpoch, Quorum};
use serde_json::{Value, json};

use super::is_evidence;
use crate::condition::reserve::is_full;
use crate::controller::MetadataLogError;

/// The file in the directory of the metadata log.
pub(crate) const LEDGER_FILE: &str = ".klamm-quorum";

/// The first line is padded to this length plus that of the cluster's id, so that a write in place never changes the size.
const LINE_BYTES: usize = 400;
const FILE_BYTES_MAX: u64 = 64 * 1024;

/// The content of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ledger {
    pub(crate) cluster_id: String,
    pub(crate) directory_id: Uuid,
    /// The node has acknowledged nothing behind it. `None` if that is not known.
    pub(crate) end: Option<OffsetAndEpoch>,
    /// How many voters there were at that end; 0 if this node was none of them.
    pub(crate) voter_count: usize,
    /// The records before it are committed.
    pub(crate) committed_offset: i64,
    pub(crate) election: ElectionState,
    /// Whether the node may have been in a later election state.
    pub(crate) is_vote_lost: bool,
}

/// The state to write to the ledger once the log is flushed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LedgerUpdate {
    /// `None` while the log lacks records that the ledger knows of.
    end: Option<OffsetAndEpoch>,
    voter_count: usize,
    is_vote_lost: bool,
}

impl LedgerUpdate {
    pub(crate) fn by(quorum: &Quorum) -> Self {
        let loss = quorum.loss();
        let voter_count = if quorum.is_voter() {
            quorum.current_voters().len()
        } else {
            0
        };
        Self {
            end: Some(quorum.log().end()).filter(|end| loss.is_covered_by(*end)),
            voter_count,
            is_vote_lost: loss.is_vote_lost,
        }
    }
}

/// Whether two states are the same as far as both versions of `quorum-state` store them.
pub(crate) fn is_same_election(one: &ElectionState, other: &ElectionState) -> bool {
    let voted_id = |state: &ElectionState| state.voted.map(|voted| voted.id);
    one.epoch == other.epoch && one.leader_id == other.leader_id && voted_id(one) == voted_id(other)
}

impl Ledger {
    /// Returns the ledger of a node that has promised nothing.
    pub(crate) fn new(cluster_id: &str, directory_id: Uuid) -> Self {
        Self {
            cluster_id: cluster_id.to_owned(),
            directory_id,
            end: Some(OffsetAndEpoch::default()),
            voter_count: 0,
            committed_offset: 0,
            election: ElectionState::default(),
            is_vote_lost: false,
        }
    }

    /// Reads the file in a log directory. `None` if it is missing or damaged: a power loss may have torn it.
    pub(crate) fn read(disk: &dyn Disk, log_dir: &Path) -> Result<Option<Self>, MetadataLogError> {
        let path = log_dir.join(LEDGER_FILE);
        match disk::read_file(disk, &path, FILE_BYTES_MAX) {
            Ok(bytes) => Ok(Self::parse(&bytes)),
            Err(error) if is_evidence(&error) => Ok(None),
            Err(source) => Err(MetadataLogError::File { path, source }),
        }
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let (line, rest) = str::from_utf8(bytes).ok()?.split_once('\n')?;
        if rest != checksum_line(line) {
            return None;
        }
        let fields: Value = serde_json::from_str(line).ok()?;
        if fields["version"] != 1 {
            return None;
        }

        let end = match fields["endOffset"].as_i64() {
            Some(offset) => Some(OffsetAndEpoch {
                offset,
                epoch: fields["endEpoch"].as_i64()?.try_into().ok()?,
            }),
            None => None,
        };
        Some(Self {
            cluster_id: fields["clusterId"].as_str()?.to_owned(),
            directory_id: fields["directoryId"].as_str()?.parse().ok()?,
            end,
            voter_count: fields["voters"].as_u64()?.try_into().ok()?,
            committed_offset: fields["committed"].as_i64()?,
            election: ElectionState::from_json(fields["election"].as_str()?.as_bytes()).ok()?,
            is_vote_lost: fields["voteLost"].as_bool()?,
        })
    }

    fn text(&self) -> String {
        let fields = json!({
            "version": 1,
            "clusterId": self.cluster_id,
            "directoryId": self.directory_id.to_string(),
            "endOffset": self.end.map(|end| end.offset),
            "endEpoch": self.end.map(|end| end.epoch),
            "voters": self.voter_count,
            "committed": self.committed_offset,
            "election": self.election.to_json(1, &[]),
            "voteLost": self.is_vote_lost,
        });
        let width = LINE_BYTES + self.cluster_id.len();
        let line = format!("{:width$}", fields.to_string());
        format!("{line}\n{}", checksum_line(&line))
    }
}

fn checksum_line(line: &str) -> String {
    format!("crc32c {:08x}\n", crc32c::crc32c(line.as_bytes()))
}

/// A ledger and its file.
pub(crate) struct LedgerFile {
    disk: Arc<dyn Disk>,
    log_dir: PathBuf,
    ledger: Ledger,
    /// Whether the log lacks records that the ledger knows of. The file is the only evidence then.
    is_short: bool,
    /// Open from the first write on, so that a flush needs no new descriptor.
    file: Option<Box<dyn File>>,
}

impl LedgerFile {
    /// Writes nothing yet.
    pub(crate) fn new(disk: Arc<dyn Disk>, log_dir: &Path, ledger: Ledger, is_short: bool) -> Self {
        Self {
            disk,
            log_dir: log_dir.to_owned(),
            ledger,
            is_short,
            file: None,
        }
    }

    pub(crate) fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// Notes that the log is flushed as far as it had `reached`.
    pub(crate) fn note_flush(
        &mut self,
        reached: LedgerUpdate,
        committed_offset: i64,
    ) -> Result<(), MetadataLogError> {
        let Some(end) = reached.end else {
            return Ok(());
        };
        self.is_short = false;
        self.ledger.end = Some(end);
        self.ledger.voter_count = reached.voter_count;
        self.ledger.is_vote_lost = reached.is_vote_lost;
        self.ledger.committed_offset = self.ledger.committed_offset.max(committed_offset);
        self.save(self.ledger.voter_count > 1)
    }

    /// Notes the state that `quorum-state` has just got.
    pub(crate) fn note_election(&mut self, state: ElectionState) -> Result<(), MetadataLogError> {
        self.ledger.election = state;
        self.save(self.ledger.voter_count > 1)
    }

    /// Notes that the log is about to be cut to `end`. The next start would otherwise take the cut for damage.
    pub(crate) fn note_cut(&mut self, end: OffsetAndEpoch) -> Result<(), MetadataLogError> {
        if self.is_short || self.ledger.end <= Some(end) {
            return Ok(());
        }
        self.ledger.end = Some(end);
        self.ledger.committed_offset = self.ledger.committed_offset.min(end.offset);
        self.save(/* is_synced */ true)
    }

    /// Keeps the node from voting and leading until it has caught up with a leader.
    pub(crate) fn forget_end(&mut self) -> Result<(), MetadataLogError> {
        self.is_short = true;
        self.ledger.end = None;
        self.replace()
    }

    /// Writes the file again if it differs from the ledger. Returns whether it did.
    pub(crate) fn restore(&mut self) -> Result<bool, MetadataLogError> {
        if Ledger::read(&*self.disk, &self.log_dir)?.as_ref() == Some(&self.ledger) {
            return Ok(false);
        }
        self.replace().map(|()| true)
    }

    /// Replaces the file in one step. It is durable on return.
    pub(crate) fn replace(&mut self) -> Result<(), MetadataLogError> {
        self.file = None;
        let path = self.log_dir.join(LEDGER_FILE);
        disk::replace_file(
            &*self.disk,
            &path,
            self.ledger.text().as_bytes(),
            /* sync */ true,
        )
        .map_err(|source| MetadataLogError::File { path, source })
    }

    fn save(&mut self, is_synced: bool) -> Result<(), MetadataLogError> {
        // A torn write must not take the only evidence of a loss.
        if self.is_short || self.ledger.is_vote_lost {
            return self.replace();
        }

        let path = self.log_dir.join(LEDGER_FILE);
        match self.overwrite(&path, is_synced) {
            // A node works without a ledger, but not with a wrong one.
            Err(error) if is_full(&error) => {
                self.file = None;
                match self.disk.remove(&path) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                    removed => removed,
                }
            }
            written => written,
        }
        .map_err(|source| MetadataLogError::File { path, source })
    }

    fn overwrite(&mut self, path: &Path, is_synced: bool) -> io::Result<()> {
        let text = self.ledger.text();
        let file = match &mut self.file {
            Some(file) => file,
            closed => {
                let size = self.disk.metadata(path).map(|found| found.size);
                if size.ok() != Some(text.len() as u64) {
                    return disk::replace_file(&*self.disk, path, text.as_bytes(), is_synced);
                }
                // The file may have been made without a sync.
                if is_synced {
                    self.disk.sync_dir(&self.log_dir)?;
                }
                closed.insert(self.disk.open(path, Access::Write)?)
            }
        };

        disk::write_all_at(&**file, &mut [IoSlice::new(text.as_bytes())], 0)?;
        if is_synced {
            file.sync_data()?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use klamm_quorum::ReplicaKey;

    use super::*;

    fn largest() -> Ledger {
        Ledger {
            end: Some(OffsetAndEpoch {
                offset: i64::MAX,
                epoch: i32::MAX,
            }),
            voter_count: 99,
            committed_offset: i64::MAX,
            election: ElectionState {
                epoch: i32::MAX,
                leader_id: Some(i32::MAX),
                voted: Some(ReplicaKey::new(i32::MAX, Uuid([1; 16]))),
            },
            ..Ledger::new("cluster", Uuid([2; 16]))
        }
    }

    #[test]
    fn all_contents_have_one_size_and_are_read_back() {
        let unknown = Ledger {
            end: None,
            is_vote_lost: true,
            ..Ledger::new("cluster", Uuid::ZERO)
        };
        assert_eq!(unknown.text().len(), largest().text().len());
        for ledger in [unknown, largest()] {
            assert_eq!(Ledger::parse(ledger.text().as_bytes()), Some(ledger));
        }
    }

    #[test]
    fn no_wrong_bit_is_believed() {
        let text = largest().text().into_bytes();
        for bit in 0..text.len() * 8 {
            let mut bytes = text.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Ledger::parse(&bytes), None, "bit {bit}");
        }
    }
}
