//! The file source: follows the files of a folder that match a pattern, through rotations.
//!
//! A file is known by its inode, so it keeps its position when it is renamed, also while the task is stopped.
//! The file with the oldest change is read first, which keeps the lines of a rotated log in order.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::Map;
use klamm_connect_api::{Context, Error, Outbox, Reader, SourceRecord, SourceTaskContext};
use regex::Regex;

use super::Format;
use super::cursor::{Cursor, Rules, Version};
use super::encoding::Encoding;
use crate::blocking;
use crate::text_format::TextFormat;

const ARCHIVES: [&str; 5] = [".gz", ".zst", ".xz", ".bz2", ".zip"];
/// A file without a change for this time is closed. After a rotation, its writer is then assumed to
/// have left it.
const QUIET: Duration = Duration::from_secs(5);
/// Files that stay open between two scans of the folder, so that their last lines can be read after
/// a deletion.
const OPEN_FILES_MAX: usize = 64;

pub(crate) struct FileSource {
    folder: PathBuf,
    pattern: Regex,
    /// How the names of rotated files begin.
    stem: String,
    interval: Duration,
    rules: Rules,
    /// By inode.
    cursors: BTreeMap<u64, Cursor>,
    open: BTreeMap<u64, File>,
}

#[derive(Clone)]
struct MatchedFile {
    path: PathBuf,
    metadata: Metadata,
    /// Whether its name does not match, or it no longer has one. Such a file is read to its end if
    /// it was begun, but is never begun.
    is_rotated: bool,
}

impl Reader for FileSource {
    fn config() -> ConfigDef {
        let encoding = Setting::string("file.encoding").default("UTF-8").one_of(&[
            "UTF-8",
            "windows-1252",
            "ISO-8859-1",
        ]);
        ConfigDef::new()
            .define(
                Setting::string("file").non_empty().doc(
                    "Path of the files to tail; the file name may contain the wildcards * and ?.",
                ),
            )
            .define(
                Setting::string("topic")
                    .non_empty()
                    .doc("Topic for the lines."),
            )
            .and(Format::config())
            .define(encoding.doc("The encoding of files without a byte-order mark."))
            .define(
                Setting::int("skip.lines")
                    .default("0")
                    .at_least(0)
                    .doc("Lines to ignore at the start of each file."),
            )
            .define(
                Setting::string("malformed.topic")
                    .optional()
                    .doc("Topic for lines that cannot be parsed."),
            )
            .define(
                Setting::long("last.line.wait.ms")
                    .optional()
                    .at_least(0)
                    .doc("Time after which an unterminated line is read."),
            )
            .define(
                Setting::long("poll.interval.ms")
                    .default("250")
                    .at_least(1)
                    .doc("Interval between directory scans."),
            )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let path = std::path::absolute(config.get::<String>("file")?)?;
        let folder = path.parent().unwrap_or(&path);
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if path.is_dir() || folder.to_string_lossy().contains('*') {
            return Err(Error::config(
                "file must match files in a single directory, as in /var/log/app/*.log",
            ));
        }

        let format = Format::new(config)?;
        let rules = Rules {
            format,
            encoding: if config.get::<String>("file.encoding")? == "UTF-8" {
                Encoding::Utf8
            } else {
                // This serves ISO-8859-1 too, which differs only in having control characters from 0x80 to 0x9f.
                Encoding::Windows1252
            },
            skipped_lines: config.get("skip.lines")?,
            topic: config.get::<String>("topic")?.into(),
            malformed_topic: config.get("malformed.topic")?,
            // By default, a last line of JSON or CSV without a line end is read once the file is quiet. Plain text
            // keeps waiting, since half a line of it cannot be told from a whole one.
            settle_time: config
                .get::<Option<_>>("last.line.wait.ms")?
                .or((format != Format::Lines(TextFormat::Text)).then_some(QUIET)),
        };

        let pattern = format!(
            "^{}$",
            regex::escape(&name)
                .replace("\\*", ".*")
                .replace("\\?", ".")
        );
        Ok(Self {
            folder: folder.to_owned(),
            pattern: Regex::new(&pattern).context("file is not a valid pattern")?,
            // For `app.log` this is `app`, which covers `app.log.1` and `app-20260131.log`.
            stem: name
                .split(['*', '?', '.'])
                .next()
                .unwrap_or_default()
                .to_owned(),
            interval: config.get("poll.interval.ms")?,
            rules,
            cursors: BTreeMap::new(),
            open: BTreeMap::new(),
        })
    }

    async fn run(mut self, context: SourceTaskContext, mut outbox: Outbox) -> Result<(), Error> {
        let mut is_first_look = true;
        loop {
            let found;
            (found, self) = blocking(move || (self.look(), self)).await?;
            for file in found.context(format!("could not list {}", self.folder.display()))? {
                if is_first_look || !file.is_rotated {
                    self.adopt(&file, &context).await?;
                }
                self = self.catch_up(file, &mut outbox).await?;
            }
            is_first_look = false;
            tokio::time::sleep(self.interval).await;
        }
    }
}

impl FileSource {
    /// Lists the files that may have to be read, the oldest change first, and forgets those that are gone.
    fn look(&mut self) -> io::Result<Vec<MatchedFile>> {
        // An open file counts as rotated, unless the folder still lists it under a matching name.
        let mut found = BTreeMap::new();
        for (inode, file) in &self.open {
            found.insert(
                *inode,
                MatchedFile {
                    path: self.cursors[inode].path.clone(),
                    metadata: file.metadata()?,
                    is_rotated: true,
                },
            );
        }

        for entry in fs::read_dir(&self.folder)? {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if !name.starts_with(&self.stem) || ARCHIVES.iter().any(|ending| name.ends_with(ending))
            {
                continue;
            }
            // The entry may be a folder, or may have been renamed or deleted since it was listed.
            let Some(metadata) = if_present(fs::metadata(&path))?.filter(Metadata::is_file) else {
                continue;
            };

            // A link may give a file a second name. A name that matches the pattern wins.
            if found
                .get(&metadata.ino())
                .is_none_or(|other| other.is_rotated)
            {
                found.insert(
                    metadata.ino(),
                    MatchedFile {
                        is_rotated: !self.pattern.is_match(&name),
                        path,
                        metadata,
                    },
                );
            }
        }

        self.cursors.retain(|inode, _| found.contains_key(inode));
        let mut found: Vec<_> = found.into_values().collect();
        // With equal times of change, a rotated file comes before its successor. The path makes the order
        // repeatable.
        found.sort_by_cached_key(|file| {
            (
                file.metadata.modified().ok(),
                !file.is_rotated,
                file.metadata.created().ok(),
                file.path.clone(),
            )
        });
        Ok(found)
    }

    /// Creates the file's cursor from its stored offset.
    async fn adopt(
        &mut self,
        file: &MatchedFile,
        context: &SourceTaskContext,
    ) -> Result<(), Error> {
        let inode = file.metadata.ino();
        if self.cursors.contains_key(&inode) {
            return Ok(());
        }

        let partition = Map::from([("inode", inode.to_string().into())]);
        let stored = context.offset(&partition).await?;
        if stored.is_some() || !file.is_rotated {
            self.cursors
                .insert(inode, Cursor::new(partition, &stored.unwrap_or_default()));
        }
        Ok(())
    }

    /// Sends the file's new lines. It takes and returns `self`, since the reading moves to another
    /// thread.
    async fn catch_up(mut self, found: MatchedFile, outbox: &mut Outbox) -> Result<Self, Error> {
        let inode = found.metadata.ino();
        let changed = found.metadata.modified()?;
        let age = changed.elapsed().unwrap_or_default();
        let is_settled = self
            .rules
            .settle_time
            .or(found.is_rotated.then_some(QUIET))
            .is_some_and(|time| age >= time);
        let version = (found.metadata.len(), changed, is_settled);

        let mut has_more = self
            .cursors
            .get(&inode)
            .is_some_and(|cursor| cursor.finished != Some(version));
        while has_more {
            let file = found.clone();
            let mut records = Vec::new();
            let outcome;
            (outcome, records, self) =
                blocking(move || (self.read(&file, version, &mut records), records, self)).await?;
            outbox.send(records).await?;
            has_more = outcome.context(format!("could not read {}", found.path.display()))?;
        }

        if age >= QUIET || self.open.len() > OPEN_FILES_MAX {
            self.open.remove(&inode);
        }
        Ok(self)
    }

    /// Reads one batch and returns whether this version of the file has more.
    fn read(
        &mut self,
        found: &MatchedFile,
        version: Version,
        records: &mut Vec<SourceRecord>,
    ) -> Result<bool, Error> {
        let inode = found.metadata.ino();
        let (size, _, is_settled) = version;
        let file = match self.open.remove(&inode) {
            Some(file) => Some(file),
            None => open(&found.path, inode)?,
        };
        let (Some(file), Some(cursor)) = (file, self.cursors.get_mut(&inode)) else {
            return Ok(false);
        };
        if found.is_rotated && !cursor.fits(&file)? {
            // The inode now belongs to a file that the pattern does not mean.
            self.cursors.remove(&inode);
            return Ok(false);
        }

        cursor.path.clone_from(&found.path);
        let is_unchanged = file.metadata()?.len() == size;
        let has_more = cursor.read(&file, &self.rules, is_settled && is_unchanged, records)?;
        cursor.finished = (!has_more).then_some(version);
        self.open.insert(inode, file);
        // A file that grows all the time must not keep the others waiting.
        Ok(has_more && is_unchanged)
    }
}

/// `None` if the file was renamed or deleted since it was listed.
fn open(path: &Path, inode: u64) -> io::Result<Option<File>> {
    let Some(file) = if_present(File::open(path))? else {
        return Ok(None);
    };
    Ok((file.metadata()?.ino() == inode).then_some(file))
}

fn if_present<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
