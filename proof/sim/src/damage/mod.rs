//! Disks that return wrong bytes, and people who remove files or put back old copies.
//!
//! The rule: while an intact copy of a record exists, the record is not lost, and the cluster becomes whole without a
//! person. All other checks stay as strict as without damage, so a run must leave each committed record an intact
//! copy. It does that in one of two ways, see [`Reach`].

mod copies;
mod files;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::ops::Range;
use std::path::{Path, PathBuf};

use klamm_layout::names::{TopicPartition, parse_folder_name};
use klamm_log::bounds::SECTOR_BYTES;

use self::copies::Copies;
pub(crate) use self::copies::checkpointed_high_watermark;
use self::files::METADATA_FOLDER;
pub(crate) use self::files::{Files, Target, files_of};
use crate::machine::Machine;
use crate::random::Dice;
use crate::shape::LOG_DIRS;

const LEDGER_FILE: &str = ".klamm-quorum";

/// How many files are tried before a damage is left out.
const TRIES_MAX: usize = 8;

/// The longest time between two scrubs.
pub(crate) const SCRUB_INTERVAL_MS_MAX: u64 = 10_000;

/// Returns the settings of all nodes. With rare scrubs, most damage is met by a reader or a start first.
pub(crate) fn settings(seed: u64) -> Vec<String> {
    let interval_ms = *Dice::new(seed, "scrub").pick(&[2000, SCRUB_INTERVAL_MS_MAX]);
    vec![format!("klamm.scrub.interval.ms={interval_ms}")]
}

/// Which nodes a run damages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// Anything happens to this node, and nothing to the others. A committed record is on two nodes.
    Node(usize),
    /// All nodes are damaged, but no offset on two of them.
    Scattered,
}

/// One accident of one node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Damage {
    pub(crate) accident: Accident,
    pub(crate) reach: Reach,
    /// Chooses the file and the place in it.
    pub(crate) seed: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Accident {
    File(Target, Harm),
    /// Somebody removes all indexes of a partition, which is a common remedy on Apache Kafka.
    IndexesRemoved,
    FolderRemoved,
    /// Somebody copies the disk. That harms nothing yet.
    DiskCopied,
    /// The latest such copy replaces the disk.
    OldCopyPutBack,
    /// The second log directory is gone for good, and is taken out of `log.dirs`.
    SecondDiskLost,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Harm {
    BitFlipped,
    SectorZeroed,
    SectorUnreadable,
    CutShort,
    Removed,
}

impl Damage {
    /// Whether it may take a voter's memory of its vote.
    pub(crate) fn hits_metadata(&self) -> bool {
        matches!(self.accident, Accident::File(Target::Metadata, _))
    }
}

impl std::fmt::Display for Damage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}", self.accident)
    }
}

/// What a damage may look at, to leave each record an intact copy.
pub(crate) struct Scene<'s> {
    pub(crate) victim: &'s mut Machine,
    pub(crate) is_running: bool,
    /// The files of the other nodes.
    pub(crate) others: Vec<Files>,
}

/// The damage that a run has done so far.
#[derive(Default)]
pub(crate) struct Decay {
    copies: Copies,
    old_copies: BTreeMap<usize, Files>,
    /// For each dynamic voter, the one of its two memories that may be damaged.
    forgotten: BTreeMap<usize, Memory>,
}

/// A voter knows from these files which metadata records it has acknowledged.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Memory {
    Log,
    Ledger,
}

impl Decay {
    /// Returns what has happened, in words. `None` if the node has no file that may be damaged so.
    pub(crate) fn apply(&mut self, damage: Damage, scene: Scene<'_>) -> Option<String> {
        let dice = Dice::new(damage.seed, "damage");
        let files = files_of(scene.victim);
        let disk = scene.victim.disk.clone();
        scene.victim.is_damaged = true;

        match damage.accident {
            Accident::File(target, harm) => {
                let candidates = target.candidates(&files);
                (0..TRIES_MAX).find_map(|_| {
                    let path = pick(&dice, &candidates)?;
                    let bytes = harm.draw_bytes(&dice, files[path].len());
                    let is_admitted = if target == Target::Segment {
                        self.copies
                            .admit(damage.reach, &scene, &files, path, &bytes)
                    } else {
                        self.admit_to_voter(scene.victim, path)
                    };
                    is_admitted
                        .then(|| harm.apply(scene.victim, &dice, path, &files[path], bytes))?
                })
            }
            Accident::IndexesRemoved => {
                let indexes = Target::Index.candidates(&files);
                let folder = pick(&dice, &indexes)?.parent()?;
                for path in files.keys().filter(|path| path.parent() == Some(folder)) {
                    if path.to_string_lossy().ends_with("index") {
                        disk.erase(path).ok()?;
                    }
                }
                Some(format!("the indexes of {} are removed", folder.display()))
            }
            Accident::FolderRemoved => {
                let segments = Target::Segment.candidates(&files);
                let folder = pick(&dice, &segments)?.parent()?;
                disk.erase(folder).ok()?;
                Some(format!("{} is removed", folder.display()))
            }
            Accident::DiskCopied => {
                self.old_copies.insert(scene.victim.node, files);
                Some("its disk is copied".to_owned())
            }
            Accident::OldCopyPutBack => {
                put_back(
                    scene.victim,
                    &files,
                    self.old_copies.get(&scene.victim.node)?,
                );
                Some("an old copy of its disk is put back".to_owned())
            }
            Accident::SecondDiskLost => {
                disk.erase(Path::new(LOG_DIRS[1])).ok()?;
                self.old_copies.remove(&scene.victim.node);
                scene
                    .victim
                    .settings
                    .push(format!("log.dirs={}", LOG_DIRS[0]));
                Some(format!("{} is lost", LOG_DIRS[1]))
            }
        }
    }

    /// Leaves a dynamic voter its metadata log or its ledger. It may be one of only two voters. Without both it cannot
    /// know that, since the lost records may have added a third, and so it must not vote.
    fn admit_to_voter(&mut self, victim: &Machine, path: &Path) -> bool {
        let memory = if path.ends_with(LEDGER_FILE) {
            Memory::Ledger
        } else if path.iter().any(|name| name == METADATA_FOLDER) {
            Memory::Log
        } else {
            return true;
        };

        let mut settings = victim.settings.iter();
        let is_static = settings.any(|setting| setting.starts_with("controller.quorum.voters="));
        is_static
            || !is_voter(victim)
            || *self.forgotten.entry(victim.node).or_insert(memory) == memory
    }
}

fn is_voter(machine: &Machine) -> bool {
    let mut settings = machine.settings.iter();
    settings.any(|setting| setting.starts_with("process.roles=") && setting.contains("controller"))
}

impl Harm {
    /// Returns the bytes that it hits in a file of this size.
    fn draw_bytes(self, dice: &Dice, size: usize) -> Range<usize> {
        let position = dice.below(size as u64) as usize;
        let sector = position - position % SECTOR_BYTES;
        match self {
            Self::BitFlipped => position..position + 1,
            Self::SectorZeroed | Self::SectorUnreadable => sector..size.min(sector + SECTOR_BYTES),
            Self::CutShort => position..size,
            Self::Removed => 0..size,
        }
    }

    fn apply(
        self,
        victim: &Machine,
        dice: &Dice,
        path: &Path,
        content: &[u8],
        bytes: Range<usize>,
    ) -> Option<String> {
        let disk = &victim.disk;
        let start = bytes.start as u64;
        let done = match self {
            Self::BitFlipped => {
                disk.corrupt(path, start, &[content[bytes.start] ^ (1 << dice.below(8))])
            }
            Self::SectorZeroed => disk.corrupt(path, start, &vec![0; bytes.len()]),
            Self::SectorUnreadable => {
                disk.make_unreadable(path, start..bytes.end as u64);
                Ok(())
            }
            Self::CutShort => disk.cut_short(path, start),
            Self::Removed => disk.erase(path),
        };
        done.ok()?;
        Some(format!(
            "{}: {self:?} at {bytes:?} of {} bytes",
            path.display(),
            content.len()
        ))
    }
}

fn pick<'p>(dice: &Dice, paths: &[&'p PathBuf]) -> Option<&'p PathBuf> {
    paths.get(dice.below(paths.len() as u64) as usize).copied()
}

/// Replaces a node's files. A voter keeps its metadata log, because no quorum is safe from a voter that forgets what
/// it has acknowledged and cannot know that.
fn put_back(victim: &Machine, present: &Files, old: &Files) {
    let is_voter = is_voter(victim);
    let is_of_quorum = |name: &OsStr| name == METADATA_FOLDER || name == LEDGER_FILE;
    let is_replaced = |path: &Path| !is_voter || !path.iter().any(is_of_quorum);

    // The entries of a log directory are its files and the partitions' folders.
    for path in present.keys().filter(|path| is_replaced(path)) {
        let entry: PathBuf = path.iter().take(3).collect();
        let _ = victim.disk.erase(&entry);
    }

    let mut old = old.clone();
    old.retain(|path, _| is_replaced(path));
    victim
        .disk
        .put_back(&old)
        .expect("the files have been removed");
}

/// Returns a flaw that a node has stored and has not repaired, with its file.
///
/// A named loss counts only if `is_promised` says so of the partition's offsets. Damage may take records of which no
/// other node has a copy yet.
pub(crate) fn open_flaw(
    machine: &Machine,
    is_promised: impl Fn(&TopicPartition, Range<i64>) -> bool,
) -> Option<String> {
    let files = files_of(machine);
    let stored = Target::PartitionFile.candidates(&files).into_iter();
    stored
        .filter(|path| {
            path.extension().is_none() && path.to_string_lossy().contains(".klamm-manifest")
        })
        .find_map(|path| {
            let (partition, _) = parse_folder_name(path.parent()?.file_name()?.to_str()?)?;
            let is_open = |line: &&str| {
                lost_offsets(line).is_none_or(|offsets| is_promised(&partition, offsets))
            };

            let text = String::from_utf8_lossy(&files[path]);
            let mut flaws = text.lines().filter_map(|line| line.strip_prefix("damage "));
            let flaw = flaws.find(is_open)?;
            Some(format!(
                "{} of node {}: {flaw}",
                path.display(),
                machine.node
            ))
        })
}

fn lost_offsets(line: &str) -> Option<Range<i64>> {
    let mut fields = line.strip_prefix("lost ")?.split(' ');
    Some(fields.next()?.parse().ok()?..fields.next()?.parse().ok()?)
}
