//! The result of a table's comparison.

use std::fmt;

/// The result for one table.
#[derive(Debug, PartialEq)]
#[non_exhaustive]
pub struct Report {
    /// The table's index among those that were compared.
    pub index: usize,
    /// The rows that the source had.
    pub rows: u64,
    /// The rows that the source kept changing, so that they could not be compared.
    pub in_flight: u64,
    /// The source's columns that were not compared, each with the reason.
    pub skipped: Vec<String>,
    /// Remarks on the copy's columns.
    pub notes: Vec<String>,
    /// The verdict on all other rows and columns.
    pub verdict: Verdict,
}

impl Report {
    /// Returns the report of a table that could not be compared.
    pub fn failed(index: usize, reason: String) -> Self {
        Self {
            index,
            rows: 0,
            in_flight: 0,
            skipped: Vec::new(),
            notes: Vec::new(),
            verdict: Verdict::Failed(reason),
        }
    }
}

/// The verdict on a table.
#[derive(Debug, PartialEq)]
#[non_exhaustive]
pub enum Verdict {
    /// Each row was seen equal on both sides.
    Equal,
    /// The copy has caught up, and these rows differ all the same.
    Differs(Differences),
    /// The copy has not caught up, so nobody knows whether these rows will become equal.
    Behind {
        /// The least number of rows that are not equal yet.
        rows: u64,
        /// The pipeline's reason.
        reason: String,
    },
    /// The table could not be compared, for this reason.
    Failed(String),
}

/// The rows of a table that differ.
#[derive(Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Differences {
    /// The rows that have other values in the copy.
    pub changed: u64,
    /// The rows that the copy lacks.
    pub missing: u64,
    /// The rows that only the copy has, or that it has too often.
    pub extra: u64,
    /// The comparison has stopped early, so the counts are lower bounds.
    pub is_cut: bool,
    /// A sentence on each of the first rows.
    pub named: Vec<String>,
    /// A condition in the source's language that all these rows meet. `None` if there are too many, or if their key
    /// allows none.
    pub condition: Option<String>,
}

impl fmt::Display for Differences {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bound = if self.is_cut { "at least " } else { "" };
        write!(
            f,
            "{bound}{} changed, {} missing and {} extra",
            self.changed, self.missing, self.extra
        )
    }
}
