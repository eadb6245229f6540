//! The findings of `--verify`: each is shown at its place and counted for the exit code.

use std::io::{self, IsTerminal};
use std::path::Path;

use klamm_log::disk::RealDisk;
use klamm_log::has_journal;
use serde_json::{Value, json};

use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::printable::printable_json;
use crate::terminal::progress_line::ProgressLine;

/// The output of a dump, with the number of problems found so far.
pub(crate) struct Report {
    pub(crate) output: Output,
    /// Whether each entry is a line of JSON.
    is_json: bool,
    problems: usize,
    progress: ProgressLine,
}

impl Report {
    pub(crate) fn new(output: Output, is_json: bool) -> Self {
        Self {
            output,
            is_json,
            problems: 0,
            progress: ProgressLine::new(!io::stdout().is_terminal()),
        }
    }

    /// Prints one entry, as a line of text or of JSON. Its JSON begins with its `type`.
    pub(crate) fn entry(
        &mut self,
        text: impl AsRef<str>,
        json: impl FnOnce() -> Value,
    ) -> Result<(), Failure> {
        if self.is_json {
            return self
                .output
                .bytes(printable_json(&format!("{}\n", json())).as_bytes());
        }
        self.output.line(text)
    }

    /// Prints a line that has no structure.
    pub(crate) fn line(&mut self, line: impl AsRef<str>) -> Result<(), Failure> {
        let line = line.as_ref();
        self.entry(
            line,
            || json!({ "type": "text", "text": line.trim_start() }),
        )
    }

    /// Prints the heading of a file.
    pub(crate) fn file(&mut self, path: &Path) -> Result<(), Failure> {
        self.progress.show(|| path.display().to_string());
        let path = path.display().to_string();
        self.entry(&path, || json!({ "type": "file", "path": path }))
    }

    /// Prints a note if the log directory of this path has a journal, which explains a damaged end
    /// of a segment.
    pub(crate) fn note_journal(&mut self, path: &Path) -> Result<(), Failure> {
        let path = std::path::absolute(path).unwrap_or_default();
        // The path is a log directory, a partition's folder in one, or a file in that folder.
        let Some(directory) = path
            .ancestors()
            .take(3)
            .find(|folder| has_journal(&RealDisk, folder))
        else {
            return Ok(());
        };
        self.line(format!(
            "{} has a journal (a write-ahead log), so its node is running or has not stopped cleanly. The next \
             startup restores the latest records of its segments from the journal; do not delete anything before then.",
            directory.display()
        ))
    }

    /// Prints and counts a problem.
    pub(crate) fn problem(&mut self, what: impl AsRef<str>) -> Result<(), Failure> {
        self.problems += 1;
        let what = what.as_ref();
        self.entry(
            format!("  WRONG: {what}"),
            || json!({ "type": "WRONG", "problem": what }),
        )
    }

    /// Ends the dump. Fails if there was a problem.
    pub(crate) fn finish(mut self) -> Result<(), Failure> {
        self.output.flush()?;
        match self.problems {
            0 => Ok(()),
            1 => Err(Failure::new(
                "found 1 problem in these files; see the line that begins with WRONG",
            )),
            count => Err(Failure::new(format!(
                "found {count} problems in these files; see the lines that begin with WRONG"
            ))),
        }
    }
}
