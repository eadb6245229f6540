//! `--filter` and `--max-read`: which of the records that are read get printed.

use clap::Args;
use klamm_filter::{Filter, Record};
use klamm_operations::time;

use crate::commands::consume::record::Consumed;
use crate::terminal::count::counted;
use crate::terminal::failure::note;

#[derive(Args, Debug)]
#[command(next_help_heading = "Which records")]
pub(super) struct SelectionArgs {
    /// Print only records whose JSON fields pass this, as 'amount > 100 and country = "DE"'; see below
    // A share group would accept the other records, and so take them from all its members.
    #[arg(long, value_name = "CONDITION", value_parser = parse, conflicts_with = "share")]
    filter: Option<Filter>,

    /// Stop after the filter has looked at so many records
    #[arg(long, value_name = "N", requires = "filter")]
    max_read: Option<u64>,
}

pub(crate) struct Selection {
    filter: Filter,
    read: u64,
    read_max: Option<u64>,
    has_warned: bool,
}

impl SelectionArgs {
    pub(super) fn selection(&self) -> Option<Selection> {
        let filter = self.filter.clone()?;
        Some(Selection {
            filter,
            read: 0,
            read_max: self.max_read,
            has_warned: false,
        })
    }
}

impl Selection {
    /// Whether the filter admits a record. It takes the record as it would be printed, that is
    /// after decoding.
    pub(super) fn admits(&mut self, record: &Consumed<'_>) -> Result<bool, String> {
        let fields = Record::new(record.key, record.value)
            .at(record.partition, record.offset, record.timestamp_ms)
            .with_headers(
                record
                    .headers
                    .iter()
                    .map(|(name, value)| (name.as_bytes(), *value))
                    .collect(),
            );

        if !self.has_warned && self.filter.is_blind_to(&fields) {
            self.has_warned = true;
            note(&format!(
                "{}-{}, offset {} is not JSON, so the filter finds no fields in it and in others like it; \
                 records with a schema need --schema or --key-schema",
                record.topic, record.partition, record.offset
            ));
        }

        self.read += 1;
        if self.is_spent() {
            note(&format!(
                "--max-read stops the search after {}",
                counted(self.read, "record")
            ));
        }

        self.filter
            .matches(&fields)
            .map_err(|error| error.to_string())
    }

    pub(super) fn is_spent(&self) -> bool {
        self.read_max.is_some_and(|max| self.read >= max)
    }

    pub(super) fn read(&self) -> u64 {
        self.read
    }
}

fn parse(text: &str) -> Result<Filter, klamm_filter::Error> {
    Filter::parse(text, &|text| time::parse_time(text, time::now_ms()).ok())
}
