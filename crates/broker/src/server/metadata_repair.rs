//! Opens the metadata log at a start, and repairs it first if it is damaged.
//!
//! The folder is judged before anything in it changes, since the log's own recovery cuts off all that follows a bad
//! batch. Damaged files are kept aside, and the folder keeps their usable part. If that lacks records, the quorum gets the
//! [`Loss`] and fetches them again. The only voter has nobody to fetch from, so its start is refused.
//!
//! A `Survey` reads the folder without changing it. It has the `end` of the usable part, the `tail` (bad bytes behind
//! that end, which may be a torn write), and the first `damage` that no torn write explains.
//!
//! The `Ledger` is a file beside the folder. It has the last flushed end of the log, a copy of the election state, and
//! the number of voters, which is 0 on an observer. Only a voter among several syncs it at each flush. Apache Kafka
//! ignores it, so it may be missing or older than the folder.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_config::NodeConfig;
use klamm_log::disk::Disk;
use klamm_log::{LogConfig, LogDirectory, LogDirs, read_offsets};
use klamm_metadata::log_batch::LogBatch;
use klamm_protocol::Uuid;
use klamm_quorum::{ElectionState, Loss, LostEnd, ReplicaKey};

use crate::controller::stored::{
    Contents, Damage, Ledger, LedgerFile, Survey, is_evidence, is_same_election, keep_aside,
};
use crate::controller::{
    KAFKA_BOOTSTRAP_FILE, MetadataLog, MetadataLogError, QUORUM_STATE_FILE, make_private,
    metadata_name, read_election_state,
};
use crate::environment::Environment;
use crate::server::StartError;
use crate::server::storage::DirectoryError;

/// The metadata directory of a node that starts.
pub(super) struct MetadataLogOpener<'o> {
    pub(super) environment: &'o Environment,
    pub(super) node: &'o NodeConfig,
    pub(super) dirs: &'o Arc<LogDirs>,
    pub(super) directory: &'o Arc<LogDirectory>,
    pub(super) cluster_id: &'o str,
    pub(super) log_config: Arc<LogConfig>,
    /// Whether any log directory has a partition's folder.
    pub(super) has_partitions: bool,
    /// Whether the settings name another controller.
    pub(super) names_others: bool,
}

/// The result of checking the metadata log at startup.
pub(super) struct CheckedLog {
    /// The batches behind the latest snapshot.
    pub(super) batches: Vec<LogBatch>,
    pub(super) election: ElectionState,
    /// Whether `quorum-state` has yet to get that state.
    pub(super) is_election_unsaved: bool,
    pub(super) loss: Loss,
    pub(super) committed_offset: i64,
    /// Describes the damage and how it was repaired.
    pub(super) repair: Option<String>,
}

/// The election state, by `quorum-state` and the ledger's copy of it.
#[derive(Debug, Default, PartialEq)]
struct Election {
    state: ElectionState,
    is_unsaved: bool,
    is_lost: bool,
    /// Whether the file is in a later epoch than the ledger, as after a run of other software.
    is_ledger_stale: bool,
    /// The latest epoch of both, if both can be read.
    epoch_max: Option<i32>,
    /// Describes the damage to the file.
    damage: Option<String>,
}

impl MetadataLogOpener<'_> {
    pub(super) fn open(&self) -> Result<(MetadataLog, CheckedLog), StartError> {
        let disk = &**self.dirs.disk();
        let dir = self.dir();
        let stored = self.own_ledger()?;
        let election = self.election(stored.as_ref())?;
        let survey = Survey::of(disk, &dir, election.epoch_max)?;

        let lost_end = self.lost_end(&survey, stored.as_ref(), election.is_ledger_stale);
        // After a crash, the log's own recovery cuts a torn write off.
        let is_torn = lost_end.is_none() && !self.directory.was_clean();
        let damage = match (&survey.damage, &survey.tail) {
            (_, Some(tail)) if !is_torn => Some(tail.clone()),
            (damage, _) => damage.clone(),
        };

        // Missing records matter more than the election state, which a removed folder takes with it.
        let shortness = lost_end.map(|_| shortness(&dir, &survey));
        let state_file = dir.join(QUORUM_STATE_FILE);
        let of_election = election.damage.as_ref();
        let of_election = of_election.map(|what| Damage::new(&state_file, what));
        // The finding is reported. It counts as damage, for which the folder is rebuilt, only if a file is bad.
        let mut finding = damage.clone().or(shortness).or(of_election.clone());
        let damage = damage.or(of_election).and(finding.clone());

        if let Some(finding) = &finding
            && lost_end.is_some()
            && self.is_only_voter(stored.as_ref())
        {
            return Err(DirectoryError::OnlyVoterDamaged {
                finding: finding.to_string(),
                end_offset: survey.end.offset,
            }
            .into());
        }

        // A controller that has lost both folder and ledger may have forgotten a vote. A node without a controller has
        // neither voted nor counted towards a commit, so the quorum need not know of its loss.
        let is_all_gone = stored.is_none() && survey.is_blank() && lost_end.is_some();
        let loss = Loss {
            end: if self.node.roles.controller {
                lost_end
            } else {
                None
            },
            is_vote_lost: self.node.roles.controller && (election.is_lost || is_all_gone),
        };
        let ledger = self.next_ledger(stored, &survey, &election, loss);
        // The loss is durable before the files go that show it.
        if !loss.is_none() {
            self.ledger_file(&ledger, loss).replace()?;
        }

        let mut kept = None;
        if let Some(damage) = &damage {
            kept = self.rebuild(&survey, damage)?;
        }
        let (log, batches) = match self.open_log(&survey, &ledger, loss, damage.is_some()) {
            // The records are intact, so an index or a checkpoint is at fault.
            Err(error) if damage.is_none() && error.may_be_damage() => {
                let damage = Damage::new(&dir, error.to_string());
                kept = self.rebuild(&survey, &damage)?;
                finding = Some(damage);
                self.open_log(&survey, &ledger, loss, /* is_rebuilt */ true)?
            }
            opened => opened?,
        };

        let checked = CheckedLog {
            batches,
            election: election.state,
            is_election_unsaved: election.is_unsaved,
            loss,
            committed_offset: ledger.committed_offset,
            repair: finding
                .map(|finding| report(&finding, kept, lost_end.map(|_| survey.end.offset))),
        };
        Ok((log, checked))
    }

    fn dir(&self) -> PathBuf {
        self.directory.path().join(metadata_name().to_string())
    }

    fn directory_id(&self) -> Uuid {
        self.directory.id().unwrap_or(Uuid::ZERO)
    }

    /// Reads the ledger, unless it is of another cluster or directory. It is a hidden file, which
    /// may outlive the emptying of its directory.
    fn own_ledger(&self) -> Result<Option<Ledger>, MetadataLogError> {
        let ledger = Ledger::read(&**self.dirs.disk(), self.directory.path())?;
        Ok(ledger.filter(|ledger| {
            ledger.cluster_id == self.cluster_id && ledger.directory_id == self.directory_id()
        }))
    }

    fn election(&self, ledger: Option<&Ledger>) -> Result<Election, MetadataLogError> {
        let local = ReplicaKey::of_id(self.node.node_id);
        let what = match read_election_state(&**self.dirs.disk(), &self.dir()) {
            Ok(state) => return Ok(Election::of_file(state, ledger, local)),
            Err(MetadataLogError::ElectionState { source, .. }) => source.to_string(),
            Err(MetadataLogError::File { source, .. }) if is_evidence(&source) => {
                source.to_string()
            }
            Err(error) => return Err(error),
        };
        Ok(Election::without_file(what, ledger))
    }

    /// Returns where the log has ended, if its usable part may lack records that were flushed.
    fn lost_end(
        &self,
        survey: &Survey,
        ledger: Option<&Ledger>,
        is_ledger_stale: bool,
    ) -> Option<LostEnd> {
        if let Some(ledger) = ledger {
            let voter_count = ledger.voter_count;
            match ledger.end {
                Some(end) if survey.end >= end => {}
                Some(end) if !is_ledger_stale => return Some(LostEnd::At { end, voter_count }),
                // The ledger does not know the end, or the log may have grown since the ledger was written.
                _ => return Some(LostEnd::Unknown),
            }
        }

        if self.lacks_beginning(survey) {
            return Some(LostEnd::Unknown);
        }
        // This ledger was synced, and the log has all that it names.
        if ledger.is_some_and(|ledger| ledger.voter_count > 1) && !is_ledger_stale {
            return None;
        }

        // Without a ledger that is synced, the other files have to tell.
        let end_offset = survey.end.offset;
        let is_below_checkpoint =
            end_offset < self.checkpointed("recovery-point-offset-checkpoint");
        let is_cut = match (ledger, &survey.tail) {
            // The log reaches the ledger's end, and ends with a whole batch.
            (Some(_), None) => false,
            // A clean stop leaves no torn write, so a bad tail was once intact.
            (None, Some(_)) => is_below_checkpoint || self.directory.was_clean(),
            _ => is_below_checkpoint,
        };
        // The names of the segments and snapshots show that the log has reached `named_offset`.
        (is_cut || end_offset < survey.named_offset).then_some(LostEnd::Unknown)
    }

    /// Whether a controller has neither the cluster's first records nor the snapshot that it was formatted with.
    fn lacks_beginning(&self, survey: &Survey) -> bool {
        if !self.node.roles.controller || survey.has_metadata || survey.snapshot.is_some() {
            return false;
        }
        let of_kafka = self.directory.path().join(KAFKA_BOOTSTRAP_FILE);
        let is_from_kafka = self.dirs.disk().metadata(&of_kafka).is_ok();
        !is_from_kafka || self.has_partitions || survey.damage.is_some()
    }

    /// Returns the metadata log's entry in one of the directory's checkpoints, or 0.
    fn checkpointed(&self, file: &str) -> i64 {
        let offsets = read_offsets(&**self.dirs.disk(), &self.directory.path().join(file));
        let offsets = offsets.unwrap_or_default();
        offsets.get(&metadata_name()).copied().unwrap_or(0)
    }

    fn is_only_voter(&self, ledger: Option<&Ledger>) -> bool {
        let is_static = !self.node.voters.is_empty();
        match ledger.map_or(0, |ledger| ledger.voter_count) {
            _ if !self.node.roles.controller => false,
            1 => true,
            // The settings of a dynamic quorum need not name its voters.
            2.. if !is_static => false,
            _ => !self.names_others,
        }
    }

    fn next_ledger(
        &self,
        stored: Option<Ledger>,
        survey: &Survey,
        election: &Election,
        loss: Loss,
    ) -> Ledger {
        let ledger = stored.unwrap_or_else(|| Ledger::new(self.cluster_id, self.directory_id()));
        let end = match loss.end {
            Some(LostEnd::At { end, .. }) => Some(end),
            Some(LostEnd::Unknown) => None,
            None => ledger
                .end
                .map(|end| end.min(survey.end))
                .or(Some(survey.end)),
        };
        Ledger {
            end,
            committed_offset: ledger.committed_offset.min(survey.end.offset),
            election: election.state.clone(),
            is_vote_lost: loss.is_vote_lost,
            ..ledger
        }
    }

    fn ledger_file(&self, ledger: &Ledger, loss: Loss) -> LedgerFile {
        let disk = self.dirs.disk().clone();
        LedgerFile::new(
            disk,
            self.directory.path(),
            ledger.clone(),
            loss.end.is_some(),
        )
    }

    /// Keeps the files aside, and leaves only the usable part in the folder. Returns where they are kept.
    fn rebuild(&self, survey: &Survey, damage: &Damage) -> Result<Option<PathBuf>, StartError> {
        let disk = &**self.dirs.disk();
        let contents = Contents::of(disk, survey)?;
        self.dirs
            .checkpointer()
            .forget_separate(self.directory, &metadata_name())?;

        let unique = self.environment.random.next_u128();
        let kept = keep_aside(disk, &self.dir(), unique, &damage.to_string())?;
        contents.replace(disk, &self.dir())?;
        Ok(kept)
    }

    /// Opens the log, and fails unless it has what the survey has found.
    fn open_log(
        &self,
        survey: &Survey,
        ledger: &Ledger,
        loss: Loss,
        is_rebuilt: bool,
    ) -> Result<(MetadataLog, Vec<LogBatch>), MetadataLogError> {
        let name = metadata_name();
        let now_ms = self.environment.clock.now_ms();
        let snapshot_end = survey.snapshot_id().map_or(0, |id| id.end_offset);
        // A log start after the snapshot's end would delete records that nothing replaces. So the log's entries are
        // removed from the directory's checkpoints.
        if self.checkpointed("log-start-offset-checkpoint") > snapshot_end {
            self.dirs
                .checkpointer()
                .forget_separate(self.directory, &name)?;
        }

        let config = self.log_config.clone();
        let (log, report) = self
            .dirs
            .open_separately(self.directory, &name, config, now_ms)?;
        // A rebuild has a report of its own.
        if !report.is_empty() && !is_rebuilt {
            tracing::warn!("{name} was recovered: {report}");
        }
        let disk: Arc<dyn Disk> = self.dirs.disk().clone();
        make_private(&*disk, &log.dir());
        let ledger = self.ledger_file(ledger, loss);
        let log = MetadataLog::new(disk, self.dirs.clone(), log, ledger, now_ms)?;

        // The open log trusts its indexes and checkpoints, while the survey has read the batches. If they differ, one
        // of those derived files is wrong.
        let state = log.state()?;
        let has_epochs = is_rebuilt || survey.has_epochs_of(&state);
        if state.end() != survey.end || state.start_offset > snapshot_end || !has_epochs {
            return Err(MetadataLogError::Derived { dir: self.dir() });
        }
        let batches = log.batches_from(snapshot_end)?;
        Ok((log, batches))
    }
}

impl Election {
    /// Compares `quorum-state` with the ledger's copy; `file` is `None` if it is missing. The file has no checksum, so
    /// it may be wrong although it can be parsed.
    fn of_file(file: Option<ElectionState>, ledger: Option<&Ledger>, local: ReplicaKey) -> Self {
        let Some(ledger) = ledger else {
            return Self {
                state: file.unwrap_or_default(),
                ..Self::default()
            };
        };

        let copy = &ledger.election;
        let file = match file {
            Some(file) => file,
            // A node that has never seen an election needs no file.
            None if *copy == ElectionState::default() => copy.clone(),
            None => return Self::without_file("the file is missing".to_owned(), Some(ledger)),
        };

        let epoch = file.epoch.max(copy.epoch);
        let agreed = Self {
            state: copy.clone(),
            is_lost: ledger.is_vote_lost,
            epoch_max: Some(epoch),
            ..Self::default()
        };
        if is_same_election(&file, copy) {
            return agreed;
        }

        // The file is written first, so it may be the newer one. A voter is safe whichever is right if it takes the
        // later epoch and gives no new vote in it. So it keeps a known vote, or counts as having voted for itself.
        let latest = [copy, &file]
            .into_iter()
            .filter(|state| state.epoch == epoch);
        let voted = latest.filter_map(|state| state.voted).next();
        let state = if ledger.voter_count == 0 && voted.is_none() {
            // An observer forgets its state. With too high an epoch it would wait for ever, since it cannot raise
            // the quorum's.
            ElectionState::default()
        } else {
            ElectionState {
                epoch,
                leader_id: None,
                voted: voted.or(Some(local)),
            }
        };

        let went_back = || {
            format!(
                "the quorum state has epoch {}, but previously had epoch {}",
                file.epoch, copy.epoch
            )
        };
        Self {
            state,
            is_unsaved: true,
            is_ledger_stale: file.epoch > copy.epoch,
            damage: (file.epoch < copy.epoch).then(went_back),
            ..agreed
        }
    }

    fn without_file(what: String, ledger: Option<&Ledger>) -> Self {
        Self {
            state: ledger
                .map(|ledger| ledger.election.clone())
                .unwrap_or_default(),
            is_unsaved: true,
            is_lost: ledger.is_none_or(|ledger| ledger.is_vote_lost),
            damage: Some(what),
            ..Self::default()
        }
    }
}

/// Describes a loss that has left no damaged file.
fn shortness(dir: &Path, survey: &Survey) -> Damage {
    let what = if survey.is_blank() {
        "the metadata log is missing".to_owned()
    } else {
        format!(
            "the log has lost records after offset {}",
            survey.end.offset - 1
        )
    };
    Damage::new(survey.last_segment.as_deref().unwrap_or(dir), what)
}

fn report(finding: &Damage, kept: Option<PathBuf>, lost_from: Option<i64>) -> String {
    let outcome = match lost_from {
        Some(offset) => format!("its records from offset {offset} onward will be fetched again"),
        None => "it has been repaired without data loss".to_owned(),
    };
    let kept = kept.map_or_else(String::new, |folder| {
        format!("; the old files are kept in {}", folder.display())
    });
    format!("the metadata log was damaged, and {outcome}{kept}. The damage: {finding}")
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCAL: i32 = 1;

    fn state(epoch: i32, leader_id: Option<i32>, voted: Option<i32>) -> ElectionState {
        ElectionState {
            epoch,
            leader_id,
            voted: voted.map(ReplicaKey::of_id),
        }
    }

    fn judged(file: Option<ElectionState>, copy: ElectionState, voter_count: usize) -> Election {
        let ledger = Ledger {
            election: copy,
            voter_count,
            ..Ledger::new("cluster", Uuid::ZERO)
        };
        Election::of_file(file, Some(&ledger), ReplicaKey::of_id(LOCAL))
    }

    #[test]
    fn a_voter_is_bound_by_the_file_and_by_its_copy() {
        let copy = state(5, None, Some(2));
        let table = [
            (Some(copy.clone()), copy.clone(), false),
            (None, copy.clone(), true),
            (Some(state(4, None, Some(2))), copy.clone(), true),
            (Some(state(5, None, Some(3))), copy.clone(), false),
            (
                Some(state(7, Some(3), None)),
                state(7, None, Some(LOCAL)),
                false,
            ),
        ];
        for (file, expected, is_damaged) in table {
            let election = judged(file.clone(), copy.clone(), 3);
            assert_eq!(election.state, expected, "{file:?}");
            assert_eq!(election.damage.is_some(), is_damaged, "{file:?}");
            assert!(!election.is_lost);
        }
    }

    #[test]
    fn an_observer_does_not_believe_a_higher_epoch_in_the_file() {
        let election = judged(Some(state(7, Some(2), None)), state(3, Some(2), None), 0);
        assert_eq!(election.state, ElectionState::default());
    }
}
