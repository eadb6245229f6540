//! Applies outages to a cluster, and keeps the models of its losses and absences up to date.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use klamm_broker::Observer;
use klamm_log::disk::Disk;
use klamm_log::disk::simulated::Crash;
use klamm_metadata::MetadataImage;
use tokio::time::Instant;

use super::absences::Absences;
use super::disks::{self, stored_logs};
use super::losses::{Cause, DiskChange, LossModel};
use super::plan::Failure;
use crate::check::LOOK_EVERY;
use crate::cluster::Cluster;
use crate::machine::Machine;
use crate::network::Cut;
use crate::shape::LOG_DIRS;
use crate::states::{self, States};
use crate::workload::Workload;
use crate::workload::steady::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};

/// Longer than any run.
const DOWN_MS: u64 = 86_400_000;

/// The machines of a run, and what has happened to them.
pub(super) struct Site {
    pub(super) cluster: Cluster,
    pub(super) losses: LossModel,
    pub(super) absences: Absences,
    /// The newest metadata that any node has had.
    pub(super) image: Arc<MetadataImage>,
    pub(super) states: States,
    /// Whether removed files may have taken the only records of a group.
    pub(super) may_have_lost_groups: bool,
    /// The offset of the last image whose states were noted.
    noted_offset: i64,
    workload: Workload,
}

impl Site {
    pub(super) fn new(cluster: Cluster, workload: &Workload) -> Self {
        Self {
            cluster,
            losses: LossModel::new(workload.layout.min_isr),
            absences: Absences::new(workload.layout),
            image: Arc::default(),
            states: States::new(),
            may_have_lost_groups: false,
            noted_offset: -1,
            workload: workload.clone(),
        }
    }

    /// Lets the cluster run. Fails if a check has failed meanwhile.
    pub(super) async fn wait(&mut self, time: Duration) -> Result<(), String> {
        let deadline = Instant::now() + time;
        loop {
            let next = deadline.min(Instant::now() + LOOK_EVERY);
            if self.cluster.until(next).await? {
                return Err("the run ends early".to_owned());
            }
            self.note_states();
            if next == deadline {
                break;
            }
        }

        if let Some(image) = self.workload.checks.newest_image()
            && image.provenance.last_offset >= self.image.provenance.last_offset
        {
            let now_ms = self.workload.trace.now_ms();
            self.absences.note_image(&image, &self.cluster, now_ms);
            self.image = image;
        }
        Ok(())
    }

    fn note_states(&mut self) {
        if let Some(image) = self.workload.checks.newest_image()
            && image.provenance.last_offset != self.noted_offset
        {
            self.noted_offset = image.provenance.last_offset;
            states::note(&mut self.states, &image, self.workload.trace.now_ms());
        }
    }

    pub(super) fn start(&mut self, node: usize) {
        self.absences.end(node);
        self.cluster.start_soon(node);
    }

    pub(super) async fn fail(&mut self, node: usize, failure: Failure) {
        self.note_present_batches();
        self.absences.begin(node);

        let is_up = self.cluster.observer(node).is_some();
        match failure {
            Failure::Shutdown if is_up => self.cluster.stop(node, None),
            Failure::Shutdown | Failure::Kill => self.kill(node, Cut::Reset).await,
            Failure::PowerLoss | Failure::TornPowerLoss => {
                self.kill(node, Cut::Deaf).await;
                self.change_disk(node, Cause::PowerLoss, |machine| {
                    disks::lose_power(machine, failure == Failure::TornPowerLoss);
                });
            }
        }
    }

    async fn kill(&mut self, node: usize, cut: Cut) {
        self.cluster
            .kill(node, Crash::Process, Some(cut), DOWN_MS)
            .await;
    }

    pub(super) fn write_back(&self) -> Result<(), String> {
        self.cluster
            .machines()
            .try_for_each(|machine| machine.disk.sync_volume(Path::new(LOG_DIRS[0])))
            .map_err(|error| error.to_string())
    }

    /// Does nothing unless the node is down.
    pub(super) fn remove_segment(&mut self, node: usize, choice: u64) {
        if self.cluster.is_down(node) {
            let remove = |machine: &mut Machine| disks::remove_segment(machine, choice);
            let removed = self.change_disk(node, Cause::Removal, remove);
            self.workload
                .trace
                .note(format_args!("node {node} loses {removed:?}"));
        }
    }

    /// Does nothing unless the node is down.
    pub(super) fn replace_disk(&mut self, node: usize) -> Result<(), String> {
        if !self.cluster.is_down(node) {
            return Ok(());
        }
        self.absences.note_disk_replacement();
        self.change_disk(node, Cause::Removal, Machine::replace_second_disk)
    }

    fn change_disk<T>(
        &mut self,
        node: usize,
        cause: Cause,
        change: impl FnOnce(&mut Machine) -> T,
    ) -> T {
        self.note_present_batches();
        let Workload {
            checks,
            trace,
            layout,
            ..
        } = &self.workload;
        let machine = self.cluster.machine_mut(node);
        let before = stored_logs(machine);
        let outcome = change(machine);

        let affected = self.losses.note_change(&DiskChange {
            node,
            cause,
            before,
            after: stored_logs(machine),
            at_ms: trace.now_ms(),
        });
        // The lost batches were not committed yet.
        if cause == Cause::PowerLoss && layout.survives_power_losses() {
            return outcome;
        }
        for partition in affected {
            trace.note(format_args!("{partition} may lose records"));
            let (name, _) = partition.rsplit_once('-').unwrap_or_default();
            if let Some(topic) = self.image.topics.by_name(name) {
                checks.allow_losses_in(topic.id);
            }
            if name == OFFSETS_TOPIC {
                checks.forgive_losses();
                self.may_have_lost_groups |= cause == Cause::Removal;
            }
            if name == SHARE_STATE_TOPIC {
                checks.shares().is_state_lossy = true;
            }
        }
        outcome
    }

    fn note_present_batches(&mut self) {
        for machine in self.cluster.machines() {
            if let Some(observer) = self.cluster.observer(machine.node) {
                let durable_offsets = durable_offsets(&observer);
                self.losses
                    .note_present(machine.node, &stored_logs(machine), &durable_offsets);
            }
        }
    }
}

/// Returns the durable offsets of a node's replicas, by partition name.
fn durable_offsets(observer: &Observer) -> BTreeMap<String, i64> {
    let image = observer.image().unwrap_or_default();
    let replicas = observer.replicas().into_iter();
    replicas
        .filter_map(|(id, replica)| {
            let topic = image.topics.by_id(id.topic_id)?;
            Some((
                format!("{}-{}", topic.name, id.partition),
                replica.durable_offset,
            ))
        })
        .collect()
}
