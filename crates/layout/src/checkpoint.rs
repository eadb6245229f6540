//! The text of a checkpoint file: a line with the version, a line with the number of entries, and a line for each.

/// The only version that Kafka has written.
pub const VERSION: &str = "0";

/// An entry of a checkpoint file.
pub trait CheckpointLine: Sized {
    /// Reads an entry from the fields of its line; `None` if they are not valid.
    fn parse(fields: &[&str]) -> Option<Self>;

    /// Appends the entry's line, without its end.
    fn write(&self, out: &mut String);
}

/// Why a text is no checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CheckpointError {
    /// The first line is another version, or is missing.
    #[error("line 1: version {VERSION} expected, found {0:?}")]
    Version(Option<String>),
    /// The second line is no number.
    #[error("line 2: expected the number of entries")]
    NoCount,
    /// A line is no entry.
    #[error("line {number}: invalid entry: {line:?}")]
    Entry {
        /// The line's number, from 1.
        number: usize,
        /// The start of the line.
        line: String,
    },
    /// The file has more or fewer entries than its second line says.
    #[error("expected {announced} entries, found {found}")]
    WrongCount {
        /// The number in the second line.
        announced: usize,
        /// The number of entries.
        found: usize,
    },
}

/// Returns the content of a checkpoint.
pub fn text<L: CheckpointLine>(entries: &[L]) -> String {
    let mut text = format!("{VERSION}\n{}\n", entries.len());
    for entry in entries {
        entry.write(&mut text);
        text.push('\n');
    }
    text
}

/// Returns the entries of a checkpoint.
pub fn parse<L: CheckpointLine>(text: &str) -> Result<Vec<L>, CheckpointError> {
    let mut entries = Vec::new();
    parse_lines(text, |fields| {
        entries.push(L::parse(fields)?);
        Some(())
    })?;
    Ok(entries)
}

/// Hands the fields of each entry to `take`, which returns `None` if they are not valid.
pub fn parse_lines(
    text: &str,
    mut take: impl FnMut(&[&str]) -> Option<()>,
) -> Result<(), CheckpointError> {
    const FIRST_ENTRY_LINE: usize = 3;

    let mut lines = text.lines();
    let version = lines.next().map(str::trim);
    if version != Some(VERSION) {
        return Err(CheckpointError::Version(version.map(excerpt)));
    }
    let announced = lines
        .next()
        .and_then(|line| line.trim().parse().ok())
        .ok_or(CheckpointError::NoCount)?;

    let mut found = 0;
    let mut fields = Vec::new();
    for line in lines {
        fields.clear();
        fields.extend(line.split_ascii_whitespace());
        if take(&fields).is_none() {
            return Err(CheckpointError::Entry {
                number: FIRST_ENTRY_LINE + found,
                line: excerpt(line),
            });
        }
        found += 1;
    }

    if found != announced {
        return Err(CheckpointError::WrongCount { announced, found });
    }
    Ok(())
}

/// Shortens a line for an error, since a damaged file may be one long line.
fn excerpt(line: &str) -> String {
    const CHARACTERS_MAX: usize = 300;
    line.chars().take(CHARACTERS_MAX).collect()
}
