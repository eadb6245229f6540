//! Carries out the quorum's outputs. Each is finished before the next begins, which is how a vote
//! is durable before it is sent.

use std::sync::Arc;

use klamm_metadata::loader::MetadataLoader;
use klamm_metadata::log_batch::{BatchContents, LogBatch, encode_control_batch};
use klamm_metadata::snapshot::SnapshotId;
use klamm_metadata::{ApplyError, ControlRecord, MetadataDelta, MetadataImage};
use klamm_quorum::{Output, VoterSet};

use super::active::ControllerState;
use super::download::{Download, LoadedSnapshot, Source};
use super::driver::{Driver, DriverError};
use super::fetched::control_records;
use super::history::is_unrelated;
use super::offload;
use super::replay::{apply, record_count};
use crate::limits::RECOVERY_EPOCH_STEP;

impl Driver {
    pub(super) async fn carry_out(&mut self, outputs: Vec<Output>) -> Result<(), DriverError> {
        for output in outputs {
            match output {
                Output::PersistElectionState(state) => {
                    let text = self.parts.quorum.election_state_json(&state);
                    let log = self.parts.log.clone();
                    self.parts
                        .environment
                        .blocking_for_quorum(move || log.save_election_state(state, &text))
                        .await??;
                }
                Output::Truncate { end_offset } => self.truncate(end_offset).await?,
                Output::AppendControl {
                    base_offset,
                    epoch,
                    records,
                } => {
                    self.append_control(base_offset, epoch, records)?;
                }
                Output::AppendFetched { end_offset, .. } => self.append_fetched(end_offset)?,
                Output::Send { to, mut request } => {
                    // A node's first Fetch asks for a committed batch again, to compare the leader's history.
                    self.history.redirect(&mut request);
                    self.outbound
                        .send(to, request, self.parts.quorum.current_voters());
                }
                Output::FetchSnapshot { from, id } => self.download(from, id),
                Output::HighWatermark(high_watermark) => self.commit(high_watermark)?,
                // This starts or stops the active controller.
                Output::Leadership(leadership) => {
                    self.parts.status.activity().leader_changed();
                    self.follow(leadership)?;
                }
                Output::CommittedIsMissing { high_watermark, .. } => {
                    return Err(self.refuse_leader(high_watermark).await);
                }
            }
        }
        Ok(())
    }

    /// Returns the error that stops a node whose leader lacks committed records.
    pub(super) async fn refuse_leader(&mut self, high_watermark: i64) -> DriverError {
        // Voters that a recovery has left behind are in its epoch by now, and could outvote it after a restart.
        if self.parts.quorum.is_voter() {
            if let Err(error) = self.finish_flush().await {
                return error;
            }
            let log = self.parts.log.clone();
            let withdrawn = self
                .parts
                .environment
                .blocking_for_quorum(move || log.withdraw_vote());
            if let Ok(Err(error)) = withdrawn.await {
                tracing::warn!("{error}");
            }
        }

        // Only a recovery raises the epoch this far. The leader then has the history that an operator has chosen, and
        // another recovery from this node's copy would discard it.
        let quorum = &self.parts.quorum;
        let is_recovered = quorum.epoch() - quorum.log().last_epoch() >= RECOVERY_EPOCH_STEP;
        let advice = if is_recovered {
            self.parts.log.left_behind_advice()
        } else {
            self.parts.log.last_copy_advice()
        };
        DriverError::CommittedIsMissing {
            high_watermark,
            advice,
        }
    }

    /// Removes uncommitted records that the current leader does not have.
    async fn truncate(&mut self, end_offset: i64) -> Result<(), DriverError> {
        tracing::info!("truncated the metadata log to offset {end_offset} to match its leader");
        self.unapplied
            .retain(|batch| batch.last_offset < end_offset);
        self.call_check_off();
        self.finish_flush().await?;

        let log = self.parts.log.clone();
        let end = self.parts.quorum.log().end();
        let timestamp_ms = self.timestamp_ms();
        let truncate = move || {
            log.note_cut(end)?;
            log.truncate(end_offset, timestamp_ms)
        };
        match self.parts.environment.blocking_for_quorum(truncate).await? {
            // The batches in memory are truncated already.
            Err(error) if error.may_be_damage() && self.rewrite(&error.to_string()).await? => {
                Ok(())
            }
            truncated => Ok(truncated?),
        }
    }

    fn append_control(
        &mut self,
        base_offset: i64,
        epoch: i32,
        records: Vec<ControlRecord>,
    ) -> Result<(), DriverError> {
        let timestamp_ms = self.timestamp_ms();
        let bytes = encode_control_batch(base_offset, epoch, timestamp_ms, &records)?;
        self.parts.log.append(&bytes, epoch, timestamp_ms)?;

        let batch = LogBatch {
            base_offset,
            last_offset: base_offset + records.len() as i64 - 1,
            leader_epoch: epoch,
            timestamp_ms,
            contents: BatchContents::Control(records),
        };
        self.note_voters(&batch);
        self.unapplied.push_back(Arc::new(batch));
        Ok(())
    }

    fn append_fetched(&mut self, end_offset: i64) -> Result<(), DriverError> {
        let timestamp_ms = self.timestamp_ms();
        let (bytes, batches) = self.fetched.take_before(end_offset);
        self.parts
            .log
            .append(bytes, self.parts.quorum.epoch(), timestamp_ms)?;

        for batch in batches {
            self.parts.status.activity().fetched(record_count(&batch));
            for (offset, record) in control_records(&batch) {
                self.parts.quorum.on_control_record(offset, record);
            }
            self.note_voters(&batch);
            self.unapplied.push_back(Arc::new(batch));
        }
        Ok(())
    }

    fn note_voters(&mut self, batch: &LogBatch) {
        let is_voters =
            |(_, record): (i64, &ControlRecord)| matches!(record, ControlRecord::Voters(_));
        if control_records(batch).any(is_voters) {
            let voters = self.parts.quorum.current_voters();
            self.outbound.voters_changed(voters);
            // Voter changes wait for the running step, so an active controller is ready here.
            if let ControllerState::Ready(decider) = &mut self.controller {
                decider.controller.follow_voters(voters.ids().collect());
            }
        }
    }

    fn download(&mut self, from: i32, id: SnapshotId) {
        let quorum = &self.parts.quorum;
        let is_same = |download: &Download| {
            (download.id, download.from, download.epoch) == (id, from, quorum.epoch())
        };
        if self.download.as_ref().is_some_and(is_same) {
            return;
        }

        tracing::info!("loading snapshot {id} of the metadata log from node {from}");
        let source = Source {
            id,
            from,
            epoch: quorum.epoch(),
            address: self.outbound.address(from, quorum.current_voters()),
            replica: quorum.local().key,
            piece_bytes_max: self.parts.snapshot_piece_bytes_max,
        };
        self.download = Some(Download::start(
            &self.outbound,
            self.parts.log.clone(),
            source,
        ));
    }

    /// Has a snapshot replace the log and the image.
    pub(super) async fn install(
        &mut self,
        id: SnapshotId,
        snapshot: LoadedSnapshot,
    ) -> Result<(), DriverError> {
        self.finish_replay().await?;
        let image = snapshot.image?;
        // A snapshot that knows neither this node's brokers nor its topics has another history, as after the
        // controllers were formatted again. It must not replace what may be the last copy of the metadata.
        if let Some(end_offset) = self.unrelated_end_offset(&image).await? {
            return Err(self.refuse_leader(end_offset).await);
        }
        self.history.confirm();

        // A running check of the files and a running flush are about the log that is replaced now.
        self.unapplied.clear();
        self.call_check_off();
        self.finish_flush().await?;
        let log = self.parts.log.clone();
        let timestamp_ms = self.timestamp_ms();
        let published = self.has_published.then(|| self.loader.image().clone());
        let new = image.clone();
        let install = move || {
            let installed = log.install_snapshot(id, timestamp_ms);
            installed.map(|()| published.map(|old| MetadataDelta::between(&old, &new)))
        };
        let delta = self
            .parts
            .environment
            .blocking_for_quorum(install)
            .await??;

        self.loader = MetadataLoader::new(image.clone());
        // This checks the invariants of the new image.
        self.check_image();
        let voters = snapshot.quorum.voters.as_ref().map(VoterSet::from_record);
        let kraft_version = snapshot.quorum.kraft_version;
        let outputs =
            self.parts
                .quorum
                .on_snapshot_loaded(self.now_ms(), id, kraft_version, voters);
        self.outbound
            .voters_changed(self.parts.quorum.current_voters());

        if delta.is_some() {
            self.publish(image, delta);
        } else {
            self.publish_first();
        }
        self.carry_out(outputs).await
    }

    /// Returns the end of this node's committed records, if a snapshot's image has another history.
    async fn unrelated_end_offset(
        &self,
        image: &MetadataImage,
    ) -> Result<Option<i64>, DriverError> {
        // An earlier run may have seen more batches committed than this one has.
        let committed: Vec<_> = self
            .unapplied
            .iter()
            .take_while(|batch| batch.last_offset < self.parts.committed_offset)
            .cloned()
            .collect();
        let mut loader = self.loader.clone();
        let node_id = self.parts.quorum.local().key.id;
        let entry_count = offload::entry_count(image);
        let image = image.clone();

        let compare = move || -> Result<_, ApplyError> {
            for batch in &committed {
                apply(&mut loader, batch)?;
            }
            let own = loader.image();
            Ok(is_unrelated(own, &image, Some(node_id)).then_some(own.provenance.last_offset + 1))
        };
        Ok(offload::run(&self.parts.environment, entry_count, compare).await??)
    }
}
