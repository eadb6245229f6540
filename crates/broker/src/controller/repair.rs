//! Checks the files of a running node's metadata log, and writes them again if they are damaged.
//!
//! The node needs nobody else for that: it has the image of the committed records in memory, and all later batches. The
//! image becomes a snapshot, which other nodes then get in place of the damaged records. A leader whose new files are
//! damaged too resigns.
//!
//! A check runs when another node could not be served, when a person asks for a scrub, and periodically.

use klamm_config::BrokerConfig;
use klamm_metadata::log_batch::{BatchContents, encode_control_batch, encode_metadata_batch};
use klamm_metadata::snapshot::{Snapshot, SnapshotId};
use klamm_metadata::{MetadataImage, MetadataRecord};
use klamm_net::Backoff;

use super::driver::{Driver, DriverError, Work};
use super::metadata_log::{ExpectedContents, MetadataLogError};
use super::snapshots::quorum_records;
use super::stored::{Contents, Damage};
use crate::environment::Stopped;
use crate::events::{Event, EventKind};
use crate::limits::{
    METADATA_CHECK_INTERVAL_MS_MAX, METADATA_CHECK_PAUSE_MS, METADATA_REWRITE_PAUSE_MS,
};

/// The damage, if the check has found any.
pub(super) type CheckResult = Stopped<Result<Option<Damage>, MetadataLogError>>;

/// When the files are checked, and when they may be written again.
pub(crate) struct Checks {
    /// `None` without periodic checks.
    interval_ms: Option<i64>,
    due_ms: Option<i64>,
    /// Requests that cannot be served start no check before this time.
    not_before_ms: i64,
    /// Whether the running check is for such a request.
    is_for_request: bool,
    /// Damage is left alone until this time, because the last rewrite has not helped.
    rewrite_not_before_ms: i64,
    rewrite_backoff: Backoff,
}

impl Checks {
    pub(crate) fn new(config: &BrokerConfig, now_ms: i64) -> Self {
        let interval_ms = Some(config.klamm_scrub_interval_ms)
            .filter(|interval_ms| *interval_ms > 0)
            .map(|interval_ms| interval_ms.min(METADATA_CHECK_INTERVAL_MS_MAX));
        Self {
            interval_ms,
            due_ms: interval_ms.map(|interval_ms| now_ms + interval_ms),
            not_before_ms: now_ms,
            is_for_request: false,
            rewrite_not_before_ms: now_ms,
            rewrite_backoff: Backoff::from_millis(
                METADATA_REWRITE_PAUSE_MS as u64,
                METADATA_CHECK_INTERVAL_MS_MAX as u64,
            ),
        }
    }

    /// Has a check run at this time at the latest.
    pub(super) fn request(&mut self, at_ms: i64) {
        self.due_ms = Some(self.due_ms.map_or(at_ms, |due_ms| due_ms.min(at_ms)));
    }
}

impl Driver {
    /// Starts a check on a helper thread if one is due. A snapshot that is being written would change the files.
    pub(super) fn start_check(&mut self) {
        if self.check.is_some() || self.snapshot.is_some() {
            return;
        }

        let now_ms = self.now_ms();
        let checks = &mut self.parts.checks;
        // A doubt is the note that a read for another node has failed. It stays in the log until the pause is over.
        let doubt = if now_ms >= checks.not_before_ms {
            self.parts.log.take_doubt()
        } else {
            None
        };
        if doubt.is_none() && checks.due_ms.is_none_or(|due_ms| now_ms < due_ms) {
            return;
        }
        checks.due_ms = checks.interval_ms.map(|interval_ms| now_ms + interval_ms);
        checks.not_before_ms = now_ms + METADATA_CHECK_PAUSE_MS;
        checks.is_for_request = doubt.is_some();

        let log = self.parts.log.clone();
        // Appends go on during the check, so the files must have at least this much.
        let expected = ExpectedContents {
            end_offset: self.parts.quorum.log().end_offset,
            log_bytes: log.log().size(),
            snapshot: self.parts.quorum.log().latest_snapshot,
            doubt,
        };
        let environment = self.parts.environment.clone();
        let check: Work<CheckResult> = Box::pin(async move {
            environment
                .blocking_for_quorum(move || log.check(expected))
                .await
        });
        self.check = Some(check);
    }

    /// Drops a running check, because the log is about to lose what it expects.
    pub(super) fn call_check_off(&mut self) {
        if self.check.take().is_some() {
            let now_ms = self.now_ms();
            self.parts.checks.request(now_ms);
        }
    }

    pub(super) async fn on_checked(
        &mut self,
        checked: Result<Option<Damage>, MetadataLogError>,
    ) -> Result<(), DriverError> {
        self.check = None;
        let now_ms = self.now_ms();
        let checks = &mut self.parts.checks;
        let damage = match checked {
            Ok(Some(damage)) => damage,
            Ok(None) => {
                checks.rewrite_not_before_ms = now_ms;
                checks.rewrite_backoff.reset();
                return Ok(());
            }
            Err(error) => {
                tracing::warn!("the metadata log could not be checked: {error}");
                return Ok(());
            }
        };

        // Each rewrite keeps a copy of the log, so a disk that damages all of them must not be filled.
        let is_for_request = checks.is_for_request;
        if now_ms >= checks.rewrite_not_before_ms {
            let pause = checks.rewrite_backoff.next_pause();
            checks.rewrite_not_before_ms = now_ms + pause.as_millis() as i64;
            if self.rewrite(&damage.to_string()).await? {
                // The next check shows whether the new files are intact.
                self.parts.checks.request(now_ms);
                return Ok(());
            }
        }

        // The damage stays for now. A leader that cannot serve another node because of it lets another voter lead.
        let retry_ms = self.parts.checks.rewrite_not_before_ms;
        self.parts.checks.request(retry_ms);
        let quorum = &self.parts.quorum;
        if is_for_request && quorum.is_leader() && quorum.current_voters().len() > 1 {
            self.tell_of_repair(&format!(
                "this controller is resigning, because it cannot serve its metadata log: {damage}"
            ));
            let outputs = self.parts.quorum.resign(self.now_ms());
            self.carry_out(outputs).await?;
        }
        Ok(())
    }

    /// Replaces the log's files by what is in memory. Returns false if they are left as they are.
    pub(super) async fn rewrite(&mut self, damage: &str) -> Result<bool, DriverError> {
        // The image lacks the records of an open transaction, and they are not among the uncommitted ones either.
        if self.loader.in_transaction() {
            return Ok(false);
        }
        // No other job may be at work on the files while they are replaced.
        self.call_check_off();
        self.finish_flush().await?;
        self.finish_snapshot().await?;

        let contents = self.contents_in_memory()?;
        // The first step writes the snapshot, and keeps the old files in a folder with this number in its name. The
        // log is still usable if that fails.
        let unique = self.parts.environment.random.next_u128();
        let log = self.parts.log.clone();
        let reason = damage.to_owned();
        let prepare = move || {
            let kept = log.prepare_rewrite(&contents, unique, &reason);
            (contents, kept)
        };
        let (contents, kept) = match self.parts.environment.blocking_for_quorum(prepare).await? {
            (contents, Ok(kept)) => (contents, kept),
            (_, Err(error)) => {
                self.tell_of_repair(&format!(
                    "the metadata log is damaged: {damage}. It cannot be rewritten yet: {error}"
                ));
                return Ok(false);
            }
        };

        // The second step replaces `quorum-state` and the segments. A failure here stops the node.
        let log = self.parts.log.clone();
        let quorum = &self.parts.quorum;
        let epoch = quorum.epoch();
        let election = quorum.persisted_election_state().clone();
        let text = quorum.election_state_json(&election);
        let timestamp_ms = self.timestamp_ms();
        let write = move || {
            log.save_election_state(election, &text)?;
            log.rewrite(&contents, epoch, timestamp_ms)?;
            log.state()
        };
        let state = self.parts.environment.blocking_for_quorum(write).await??;
        self.parts.quorum.on_log_rewritten(state);
        self.parts.snapshots.on_log_rewritten();

        let kept = kept.map_or_else(String::new, |folder| {
            format!("; the old files are kept in {}", folder.display())
        });
        self.tell_of_repair(&format!(
            "the metadata log was damaged, and has been rewritten from memory without data loss{kept}. The \
             damage: {damage}"
        ));
        Ok(true)
    }

    /// Encodes the committed image as a snapshot, and the uncommitted batches as the log behind it.
    fn contents_in_memory(&self) -> Result<Contents, DriverError> {
        let quorum = &self.parts.quorum;
        let image = self.loader.image();
        let snapshot = match self.snapshot_in_memory(image) {
            Some((id, records)) => {
                let snapshot = Snapshot {
                    last_contained_log_timestamp_ms: image.provenance.last_timestamp_ms,
                    quorum: quorum_records(quorum, id.end_offset),
                    records,
                };
                let bytes = snapshot.encode(id, self.timestamp_ms(), image.metadata_version())?;
                Some((id, bytes))
            }
            None => None,
        };

        // The version in which a record is written depends on the records before it.
        let mut loader = self.loader.clone();
        let mut batches = Vec::new();
        for batch in &self.unapplied {
            let offset = batch.base_offset;
            let epoch = batch.leader_epoch;
            batches.extend(match &batch.contents {
                BatchContents::Control(records) => {
                    encode_control_batch(offset, epoch, batch.timestamp_ms, records)?
                }
                BatchContents::Metadata(records) => {
                    let version = loader.image().metadata_version();
                    // Only the version is read from this loader, so its provenance does not matter.
                    loader.apply(records, image.provenance)?;
                    encode_metadata_batch(offset, epoch, batch.timestamp_ms, records, version)?
                }
            });
        }

        let end_offset = quorum.log().end_offset;
        let first = self.unapplied.front();
        Ok(Contents {
            snapshot,
            batches,
            offsets: first.map_or(end_offset, |batch| batch.base_offset)..end_offset,
        })
    }

    /// Returns the id and the records of the image's snapshot. Before the first commit that is the formatting's.
    fn snapshot_in_memory(
        &self,
        image: &MetadataImage,
    ) -> Option<(SnapshotId, Vec<MetadataRecord<'static>>)> {
        if image.provenance.last_offset < 0 {
            let formatted = self.parts.quorum.log().latest_snapshot;
            return formatted.map(|_| (SnapshotId::BOOTSTRAP, self.parts.bootstrap.clone()));
        }
        let id = SnapshotId {
            end_offset: image.provenance.last_offset + 1,
            epoch: image.provenance.last_epoch,
        };
        Some((id, image.to_records()))
    }

    pub(super) fn tell_of_repair(&self, text: &str) {
        let own_id = self.parts.quorum.local().key.id;
        let event = Event::new(EventKind::Repair, own_id, text).warning_if(true);
        self.parts.events.tell(self.timestamp_ms(), event);
    }
}
