//! `--filter` and `--max-read`: which of the records that are read get printed or copied.

use clap::Args;
use klamm_backlog::time;
use klamm_filter::{Census, Filter};

use crate::commands::consume::record::ConsumedRecord;
use crate::commands::consume::schema::DecodedRecord;
use crate::terminal::count::counted;
use crate::terminal::failure::{Context, Failure, note};

/// A search without an end and without a match names its unknown fields after this many records.
const CENSUS_RECORDS: u64 = 1000;

#[derive(Args, Debug)]
#[command(next_help_heading = "Which records")]
pub(super) struct SelectionArgs {
    /// Print only records whose decoded fields match this condition, such as 'amount > 100 and country = "DE"'; see
    /// below
    // A share group would accept the other records, and so take them from all its members.
    #[arg(long, value_name = "CONDITION", value_parser = parse_filter, conflicts_with = "share")]
    filter: Option<Filter>,

    /// Stop after the filter has examined this many records
    #[arg(long, value_name = "N", requires = "filter")]
    max_read: Option<u64>,
}

pub(crate) struct Selection {
    filter: Filter,
    /// Tracks the filter's fields that no record has had, which may be misspelt. `None` once it has named them.
    census: Option<Census>,
    read: u64,
    read_max: Option<u64>,
    /// Whether the search goes on until it is stopped, and has had no match.
    is_endless_miss: bool,
    /// Whether the note on a key or value that is not JSON was shown.
    has_warned: bool,
}

impl SelectionArgs {
    pub(super) fn selection(&self, has_end: bool) -> Option<Selection> {
        Some(Selection {
            read_max: self.max_read,
            is_endless_miss: !has_end,
            ..Selection::new(self.filter.clone()?)
        })
    }
}

impl Selection {
    pub(crate) fn new(filter: Filter) -> Self {
        Self {
            census: Some(Census::new(&filter)),
            filter,
            read: 0,
            read_max: None,
            is_endless_miss: false,
            has_warned: false,
        }
    }

    /// Whether the filter admits a record.
    pub(crate) fn admits(
        &mut self,
        record: &ConsumedRecord<'_>,
        decoded: &DecodedRecord<'_>,
    ) -> Result<bool, Failure> {
        let headers = record.headers.iter();
        let fields = klamm_reader::fields(&decoded.key, &decoded.value)
            .at(record.partition, record.offset, record.timestamp_ms)
            .with_headers(
                headers
                    .map(|(name, value)| (name.as_bytes(), *value))
                    .collect(),
            );

        if !self.has_warned && self.filter.is_blind_to(&fields) {
            self.has_warned = true;
            let reason = self
                .decoding_failure(decoded)
                .map(|reason| format!(": {reason}"));
            note(&format!(
                "{} is not JSON, so the filter finds no fields in it or in similar records{}",
                record.place(),
                reason.unwrap_or_default()
            ));
        }
        if let Some(census) = &mut self.census {
            census.observe(&fields);
        }

        let is_match = self.filter.matches(&fields).context(|| record.place())?;
        self.read += 1;
        self.is_endless_miss &= !is_match;
        if self.is_endless_miss && self.read == CENSUS_RECORDS {
            self.name_unknown_fields();
        }
        if self.is_spent() {
            note(&format!(
                "--max-read stopped the search after {}",
                counted(self.read, "record")
            ));
        }
        Ok(is_match)
    }

    /// Whether the filter looks at this part of a record.
    pub(super) fn looks_at(&self, part: &klamm_filter::Part) -> bool {
        self.filter.paths().iter().any(|path| path.part() == part)
    }

    /// Returns the reason if the filter looks into a key or value that could not be decoded.
    pub(crate) fn decoding_failure<'d>(&self, decoded: &'d DecodedRecord<'_>) -> Option<&'d str> {
        self.filter
            .paths()
            .iter()
            .find_map(|path| match path.part() {
                klamm_filter::Part::Key => decoded.key.decoding_failure(),
                klamm_filter::Part::Value => decoded.value.decoding_failure(),
                _ => None,
            })
    }

    /// Names the filter's fields that no record has had, once.
    pub(crate) fn name_unknown_fields(&mut self) {
        let findings = self
            .census
            .as_ref()
            .map(Census::findings)
            .unwrap_or_default();
        for finding in findings {
            note(&finding);
            self.census = None;
        }
    }

    /// Whether `--max-read` is reached.
    pub(super) fn is_spent(&self) -> bool {
        self.read_max.is_some_and(|max| self.read >= max)
    }

    pub(super) fn read(&self) -> u64 {
        self.read
    }
}

pub(crate) fn parse_filter(text: &str) -> Result<Filter, klamm_filter::Error> {
    Filter::parse(text, &|text| time::parse_time(text, time::now_ms()).ok())
}
