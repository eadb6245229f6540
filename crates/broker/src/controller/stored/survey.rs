//! Finds what is intact in a folder of the metadata log. It changes nothing, and uses no index or checkpoint.
//!
//! The usable part of a copy is its newest intact snapshot, and the batches that continue it without a gap. A batch's
//! CRC leaves out its offset and its epoch. So each batch must begin where its predecessor ends, and only a control
//! batch may begin a new epoch, as every leader's first batch is one.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use klamm_layout::names::{FileKind, KEPT_SUFFIX, parse_file_name};
use klamm_log::disk::{Access, Disk};
use klamm_metadata::ControlRecord;
use klamm_metadata::log_batch::{BatchContents, decode_batch};
use klamm_metadata::snapshot::SnapshotId;
use klamm_quorum::log_state::EpochStart;
use klamm_quorum::{LogState, OffsetAndEpoch};
use klamm_records::{Batch, batches};

use super::is_evidence;
use super::scan::{Piece, scan};
use crate::controller::MetadataLogError;

/// The damage found in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Damage {
    pub(crate) path: PathBuf,
    pub(crate) what: String,
}

impl Damage {
    pub(crate) fn new(path: &Path, what: impl Into<String>) -> Self {
        Self {
            path: path.to_owned(),
            what: what.into(),
        }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path.display(), self.what)
    }
}

/// The usable part of a copy, and its damage.
#[derive(Clone, Debug, Default)]
pub(crate) struct Survey {
    /// The newest intact snapshot and its file.
    pub(crate) snapshot: Option<(SnapshotId, PathBuf)>,
    /// The batches that continue the snapshot.
    pub(crate) batches: Vec<u8>,
    /// The start offset of those batches.
    pub(crate) start_offset: i64,
    /// The end of those batches, or of the snapshot if there are none.
    pub(crate) end: OffsetAndEpoch,
    /// The start of each epoch, including epochs of batches that the snapshot replaces.
    epochs: Vec<EpochStart>,
    /// Whether the cluster's first records are in the usable part, so that the snapshot of the formatting is not needed.
    pub(crate) has_metadata: bool,
    /// The first damage that no torn write explains.
    pub(crate) damage: Option<Damage>,
    /// The damage after the last usable batch. After a crash it may be a torn write.
    pub(crate) tail: Option<Damage>,
    /// The names of the files show that the log has reached this offset.
    pub(crate) named_offset: i64,
    /// The bytes of all batches that are in order, also of those that the snapshot replaces.
    pub(crate) intact_bytes: u64,
    /// The last segment that has bytes.
    pub(crate) last_segment: Option<PathBuf>,
}

impl Survey {
    /// Reads a folder, which may be missing, or one that was kept aside. No batch may have an epoch above `epoch_max`.
    ///
    /// # Errors
    /// Only those that say nothing about the files' content.
    pub(crate) fn of(
        disk: &dyn Disk,
        dir: &Path,
        epoch_max: Option<i32>,
    ) -> Result<Self, MetadataLogError> {
        let Files {
            snapshots,
            segments,
        } = Files::of(disk, dir)?;
        let mut survey = Self::default();

        // The oldest comes first, so the newest intact snapshot remains.
        for (id, path) in snapshots {
            survey.named_offset = id.end_offset;
            match Self::check_snapshot(disk, &path)? {
                None => survey.snapshot = Some((id, path)),
                Some(damage) => survey.damage = Some(damage),
            }
        }
        // `BOOTSTRAP` is the id of the formatting's snapshot, which ends at offset 0.
        let id = survey.snapshot_id().unwrap_or(SnapshotId::BOOTSTRAP);
        survey.start_offset = id.end_offset;
        survey.end = OffsetAndEpoch {
            offset: id.end_offset,
            epoch: id.epoch,
        };
        survey.has_metadata = id != SnapshotId::BOOTSTRAP;

        let mut walk = Walk {
            survey,
            epoch_max: epoch_max.unwrap_or(i32::MAX),
            next_offset: None,
            epoch: None,
            before_epoch: None,
        };
        if let Some((base_offset, path)) = segments.first() {
            walk.check_first_segment(*base_offset, path);
        }
        for (base_offset, path) in &segments {
            walk.begin_segment(*base_offset, path);
            let failure = scan_file(disk, path, |piece| walk.take(path, piece))?;
            if let Some(what) = failure {
                walk.take(path, Piece::Damage(what));
            }
        }
        Ok(walk.survey)
    }

    /// Returns this copy with the intact batches that follow its last one in another folder, which may be damaged
    /// before them. Two logs that have the same batch have the same batches before it, so the result is that folder's
    /// log as it was.
    pub(crate) fn continued_from(
        &self,
        disk: &dyn Disk,
        dir: &Path,
    ) -> Result<Self, MetadataLogError> {
        // Without a batch, nothing can show that the two logs are the same.
        let Some(last) = batches(&self.batches).flatten().last() else {
            return Ok(self.clone());
        };
        let mut walk = Walk {
            survey: self.clone(),
            epoch_max: i32::MAX,
            next_offset: Some(self.end.offset),
            epoch: Some(self.end.epoch),
            before_epoch: None,
        };

        let mut stage = Stage::Searching;
        for (_, path) in &Files::of(disk, dir)?.segments {
            // An unreadable segment is skipped. If batches were being taken, the next one is then out of order.
            scan_file(disk, path, |piece| {
                stage = match (stage, piece) {
                    (Stage::Searching, Piece::Batch(batch)) if batch.bytes() == last.bytes() => {
                        Stage::Taking
                    }
                    (Stage::Searching, _) => Stage::Searching,
                    (Stage::Taking, Piece::Batch(batch)) => match walk.take_batch(&batch) {
                        None => Stage::Taking,
                        Some(_) => Stage::Done,
                    },
                    _ => Stage::Done,
                };
            })?;
        }

        // No election state limits the epochs here, so only a successor shows that a new one is right.
        walk.drop_unconfirmed_epoch();
        Ok(walk.survey)
    }

    /// Returns what is wrong with a snapshot's file.
    pub(crate) fn check_snapshot(
        disk: &dyn Disk,
        path: &Path,
    ) -> Result<Option<Damage>, MetadataLogError> {
        let mut wrong = None;
        let mut is_finished = false;
        let failure = scan_file(disk, path, |piece| match piece {
            Piece::Batch(batch) => is_finished = is_footer(&batch),
            Piece::Damage(what) => drop(wrong.get_or_insert(what)),
        })?;

        let unfinished = || "it does not end with a snapshot footer".to_owned();
        let what = wrong
            .or(failure)
            .or_else(|| (!is_finished).then(unfinished));
        Ok(what.map(|what| Damage::new(path, what)))
    }

    pub(crate) fn snapshot_id(&self) -> Option<SnapshotId> {
        self.snapshot.as_ref().map(|(id, _)| *id)
    }

    /// Whether the folder has neither a snapshot nor a record, nor the remains of one.
    pub(crate) fn is_blank(&self) -> bool {
        self.snapshot.is_none() && self.last_segment.is_none() && self.finding().is_none()
    }

    /// Whether a log has the epochs of the batches. It takes them from a checkpoint without a checksum.
    pub(crate) fn has_epochs_of(&self, log: &LogState) -> bool {
        let first = self
            .epochs
            .partition_point(|start| start.offset <= log.start_offset);
        let within = self.epochs[first.saturating_sub(1)..]
            .iter()
            .map(|start| EpochStart {
                epoch: start.epoch,
                offset: start.offset.max(log.start_offset),
            })
            .filter(|start| start.offset < log.end_offset);
        within.eq(log.epochs.iter().copied()) || log.start_offset == log.end_offset
    }

    /// Returns the first thing that is wrong.
    pub(crate) fn finding(&self) -> Option<&Damage> {
        self.damage.as_ref().or(self.tail.as_ref())
    }
}

/// How far another folder's batches have been read, to continue a copy with them.
#[derive(Clone, Copy)]
enum Stage {
    /// The copy's last batch has not come yet.
    Searching,
    Taking,
    /// A batch behind it was damaged or out of order.
    Done,
}

/// The snapshots and segments of a folder, the oldest first.
#[derive(Default)]
struct Files {
    snapshots: Vec<(SnapshotId, PathBuf)>,
    segments: Vec<(i64, PathBuf)>,
}

impl Files {
    fn of(disk: &dyn Disk, dir: &Path) -> Result<Self, MetadataLogError> {
        let entries = match disk.list(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            listed => listed.map_err(|source| MetadataLogError::file(dir, source))?,
        };

        let mut files = Self::default();
        for entry in entries {
            let path = dir.join(&entry.name);
            let name = entry.name.strip_suffix(KEPT_SUFFIX).unwrap_or(&entry.name);
            if let Some(id) = SnapshotId::from_file_name(name) {
                files.snapshots.push((id, path));
            } else if let Some((base_offset, FileKind::Log, "")) = parse_file_name(name) {
                files.segments.push((base_offset, path));
            }
        }
        Ok(files)
    }
}

/// Returns why the file cannot be read at all, if that is so.
fn scan_file(
    disk: &dyn Disk,
    path: &Path,
    visit: impl FnMut(Piece<'_>),
) -> Result<Option<String>, MetadataLogError> {
    let opened = disk.open(path, Access::Read);
    match opened.and_then(|file| scan(&*file, visit)) {
        Ok(()) => Ok(None),
        Err(error) if is_evidence(&error) => Ok(Some(format!("it cannot be read: {error}"))),
        Err(source) => Err(MetadataLogError::file(path, source)),
    }
}

fn is_footer(batch: &Batch<'_>) -> bool {
    batch.header().attributes.is_control()
        && decode_batch(batch).is_ok_and(|decoded| match decoded.contents {
            BatchContents::Control(records) => {
                matches!(records[..], [ControlRecord::SnapshotFooter(_)])
            }
            BatchContents::Metadata(_) => false,
        })
}

/// Goes through the segments in their order.
struct Walk {
    survey: Survey,
    epoch_max: i32,
    /// The offset at which the next batch must begin. `None` after damage.
    next_offset: Option<i64>,
    /// The epoch of the batch before. `None` behind damage.
    epoch: Option<i32>,
    /// The end and the bytes of the usable batches without their last one, while no successor has confirmed its epoch.
    before_epoch: Option<(OffsetAndEpoch, usize)>,
}

impl Walk {
    fn check_first_segment(&mut self, base_offset: i64, path: &Path) {
        let end_offset = self.survey.end.offset;
        self.survey.named_offset = self.survey.named_offset.max(base_offset);
        if base_offset > end_offset {
            let what = format!(
                "the log begins at offset {base_offset}, but the newest intact snapshot ends at {end_offset}"
            );
            self.note(path, what);
        }
    }

    fn begin_segment(&mut self, base_offset: i64, path: &Path) {
        if let Some(end_offset) = self.next_offset.filter(|end| *end != base_offset) {
            self.note(
                path,
                format!("the previous segment ends at offset {end_offset}"),
            );
        }
        self.next_offset = Some(base_offset);
    }

    fn take(&mut self, path: &Path, piece: Piece<'_>) {
        if self.survey.last_segment.as_deref() != Some(path) {
            self.survey.last_segment = Some(path.to_owned());
        }

        let taken = match piece {
            Piece::Batch(batch) => self.take_batch(&batch),
            Piece::Damage(what) => {
                self.next_offset = None;
                Some(what)
            }
        };
        if let Some(what) = taken {
            self.note(path, what);
        }
    }

    /// Adds a batch to the usable part if it continues that. Returns what is wrong with its offset or its epoch.
    fn take_batch(&mut self, batch: &Batch<'_>) -> Option<String> {
        let header = batch.header();
        let epoch = header.partition_leader_epoch;
        let is_control = header.attributes.is_control();
        let base_offset = self.next_offset.unwrap_or(header.base_offset);
        let next_offset = base_offset.saturating_add(i64::from(header.last_offset_delta) + 1);
        self.next_offset = Some(next_offset);
        if header.base_offset != base_offset {
            return Some(format!(
                "the batch at offset {base_offset} has the wrong base offset {}",
                header.base_offset
            ));
        }

        // A snapshot from the leader replaces a log of an earlier epoch as a whole, however long that is.
        let end = self.survey.end;
        let is_first = self.survey.batches.is_empty();
        let is_replaced = is_first && (next_offset <= end.offset || epoch < end.epoch);
        // The first usable batch may begin before the snapshot's end.
        let continues =
            !is_replaced && (base_offset == end.offset || is_first && base_offset < end.offset);

        let before = if continues {
            Some(end.epoch)
        } else {
            self.epoch
        };
        let is_in_order =
            before.is_none_or(|before| epoch == before || epoch > before && is_control);
        if !is_in_order || epoch > self.epoch_max {
            if continues {
                self.drop_unconfirmed_epoch();
            }
            return Some(format!(
                "the batch at offset {base_offset} has out-of-order leader epoch {epoch}"
            ));
        }

        self.epoch = Some(epoch);
        self.survey.intact_bytes += batch.bytes().len() as u64;
        let epochs = &mut self.survey.epochs;
        if epochs.last().is_none_or(|last| last.epoch != epoch) {
            epochs.push(EpochStart {
                epoch,
                offset: base_offset,
            });
        }

        if continues {
            self.extend(batch, next_offset);
        } else if !is_replaced {
            return Some(format!("offset {} is missing", end.offset));
        }
        // Intact batches follow, so what was wrong before them is not the log's end.
        let passed = self.survey.tail.take();
        self.survey.damage = self.survey.damage.take().or(passed);
        None
    }

    fn extend(&mut self, batch: &Batch<'_>, next_offset: i64) {
        let survey = &mut self.survey;
        let header = batch.header();
        let epoch = header.partition_leader_epoch;
        if survey.batches.is_empty() {
            survey.start_offset = header.base_offset;
        }

        // A wrong bit may give an epoch's first batch the epoch before, so every control batch is in doubt.
        let may_begin_epoch = header.attributes.is_control();
        self.before_epoch = may_begin_epoch.then_some((survey.end, survey.batches.len()));

        survey.batches.extend_from_slice(batch.bytes());
        survey.has_metadata |= !header.attributes.is_control();
        survey.end = OffsetAndEpoch {
            offset: next_offset,
            epoch,
        };
    }

    /// Of two batches whose epochs do not fit, the first may be the wrong one if it is a control batch.
    fn drop_unconfirmed_epoch(&mut self) {
        if let Some((end, length)) = self.before_epoch.take() {
            self.survey.end = end;
            self.survey.batches.truncate(length);
        }
    }

    fn note(&mut self, path: &Path, what: String) {
        self.epoch = None;
        self.survey
            .tail
            .get_or_insert_with(|| Damage::new(path, what));
    }
}

#[cfg(test)]
mod tests {
    use klamm_layout::names::file_name;
    use klamm_log::disk::simulated::SimulatedDisk;
    use klamm_log::disk::{self, Disk};
    use klamm_metadata::log_batch::{encode_control_batch, encode_metadata_batch};
    use klamm_metadata::snapshot::{QuorumRecords, Snapshot};
    use klamm_metadata::{MetadataRecord, MetadataVersion};
    use klamm_protocol::messages::NoOpRecord;
    use klamm_protocol::messages::leader_change_message::LeaderChangeMessage;

    use super::*;

    const DIR: &str = "/data/__cluster_metadata-0";
    /// The epoch of each offset. Each batch has one record.
    const EPOCHS: [i32; 9] = [1, 1, 1, 4, 4, 4, 9, 9, 9];

    fn batch(offset: usize) -> Vec<u8> {
        let epoch = EPOCHS[offset];
        let encoded = if offset.is_multiple_of(3) {
            let record = ControlRecord::LeaderChange(LeaderChangeMessage::default());
            encode_control_batch(offset as i64, epoch, 0, &[record])
        } else {
            let record = MetadataRecord::NoOp(NoOpRecord::default());
            encode_metadata_batch(offset as i64, epoch, 0, &[record], MetadataVersion::LATEST)
        };
        encoded.unwrap()
    }

    fn log(offsets: std::ops::Range<usize>) -> Vec<u8> {
        offsets.flat_map(batch).collect()
    }

    fn snapshot(end_offset: usize) -> (String, Vec<u8>) {
        let id = SnapshotId {
            end_offset: end_offset as i64,
            epoch: EPOCHS[end_offset - 1],
        };
        let version = MetadataVersion::LATEST;
        let snapshot = Snapshot::bootstrap(version, 0, QuorumRecords::default());
        (id.to_string(), snapshot.encode(id, 0, version).unwrap())
    }

    fn segment(base_offset: i64, bytes: Vec<u8>) -> (String, Vec<u8>) {
        (file_name(base_offset, FileKind::Log), bytes)
    }

    fn disk_with(files: &[(String, Vec<u8>)]) -> SimulatedDisk {
        let disk = SimulatedDisk::seeded(1);
        disk.create_dir(Path::new(DIR)).unwrap();
        for (name, bytes) in files {
            disk::replace_file(&disk, &Path::new(DIR).join(name), bytes, true).unwrap();
        }
        disk
    }

    fn survey(files: &[(String, Vec<u8>)]) -> Survey {
        Survey::of(&disk_with(files), Path::new(DIR), Some(9)).unwrap()
    }

    #[test]
    fn no_wrong_bit_is_in_the_usable_part_and_none_passes_unnoticed() {
        let whole = log(0..9);
        let intact = survey(&[segment(0, whole.clone())]);
        assert_eq!((intact.finding(), &intact.batches), (None, &whole));

        for bit in 0..whole.len() * 8 {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let found = survey(&[segment(0, bytes)]);
            assert!(found.finding().is_some(), "bit {bit}");
            assert_eq!(
                found.batches,
                log(0..found.end.offset as usize),
                "bit {bit}"
            );
        }
    }

    #[test]
    fn damage_that_a_snapshot_replaces_loses_nothing() {
        for position in 0..log(0..3).len() {
            let mut bytes = log(0..9);
            bytes[position] ^= 0x10;
            let found = survey(&[snapshot(5), segment(0, bytes)]);
            assert!(found.damage.is_some(), "byte {position}");
            assert_eq!(found.batches, log(5..9), "byte {position}");
        }
    }

    #[test]
    fn an_older_snapshot_stands_in_for_a_damaged_one() {
        let (name, mut bytes) = snapshot(7);
        bytes.truncate(bytes.len() - 1);
        let found = survey(&[snapshot(2), (name.clone(), bytes), segment(0, log(0..9))]);
        assert!(found.damage.unwrap().path.ends_with(name));
        assert_eq!((found.batches, found.named_offset), (log(2..9), 7));
    }

    #[test]
    fn missing_files_end_the_usable_part() {
        let found = survey(&[segment(0, log(0..2)), segment(5, log(5..9))]);
        assert_eq!((found.end.offset, found.tail.is_some()), (2, true));

        let found = survey(&[segment(5, log(5..9))]);
        assert_eq!((found.end.offset, found.named_offset), (0, 5));
        assert!(survey(&[segment(0, Vec::new())]).is_blank());
    }

    #[test]
    fn another_copy_continues_one_only_from_the_same_batch_and_up_to_its_own_damage() {
        let short = survey(&[segment(0, log(0..3))]);
        for damaged in 0..9 {
            let mut bytes = log(0..9);
            bytes[log(0..damaged + 1).len() - 1] ^= 1;
            let disk = disk_with(&[segment(0, bytes)]);
            let continued = short.continued_from(&disk, Path::new(DIR)).unwrap();

            let end = [9, 9, 3, 3, 3, 5, 6, 6, 8][damaged];
            assert_eq!(continued.batches, log(0..end), "batch {damaged}");
            assert_eq!(continued.end.offset, end as i64);
        }
    }

    #[test]
    fn an_unreadable_sector_is_damage() {
        let (name, bytes) = segment(0, log(0..9));
        let disk = disk_with(&[(name.clone(), bytes)]);
        disk.make_unreadable(&Path::new(DIR).join(name), 512..513);

        let found = Survey::of(&disk, Path::new(DIR), None).unwrap();
        assert!(
            found
                .tail
                .unwrap()
                .what
                .starts_with("byte 512 cannot be read")
        );
        assert!((1..=512).contains(&found.batches.len()));
    }
}
