//! The fields of the message browser: which partitions to read, which records to show, and which of their fields.

use klamm_client::{IsolationLevel, Record, Topic, TopicPartition};
use klamm_filter::{Census, Filter, Json, Part, Path};
use klamm_reader::{Boundary, Ranges};

use super::phrase::Phrase;
use super::reader::is_masked_at;
use super::terms::Terms;
use super::{MaskedRecord, Reader, Row};
use crate::address::Fields;
use crate::cluster::Offsets;
use crate::limits::{COLUMNS_MAX, READ_RECORDS_DEFAULT, SEARCH_PARTITIONS_MAX};
use crate::masks::{MASKED, Mask};
use crate::problem::{Problem, Result};
use crate::view::time;
use crate::visit::Visit;

pub(super) struct Query {
    pub(super) partitions: Vec<TopicPartition>,
    pub(super) isolation: IsolationLevel,
    pub(super) reader: Reader,
    /// The fields that are shown in the place of the value.
    pub(super) columns: Vec<Path>,
    pub(super) filter: Option<Filter>,
    /// A search with a filter pauses after this many records, and an export takes no more.
    pub(super) read_max: usize,
    /// Reasons why the result may be incomplete.
    pub(super) warnings: Vec<String>,
    decoding_failure: Option<String>,
    /// The reason if the filter had no verdict on a record.
    given_up: Option<String>,
    /// Whether the filter has asked for fields of a key or value that is not JSON.
    has_opaque_records: bool,
    /// A searched key or field that was hidden from the visitor in some records, which were left out.
    masked_in_some: Option<String>,
    key: Option<String>,
    texts: Vec<Phrase>,
    /// Tracks the fields of the filter that no record has had, which may be misspelt.
    census: Option<Census>,
    /// How the search line was read, if that may surprise.
    doubt: Option<String>,
}

impl Query {
    pub(super) async fn new(visit: &Visit, topic: &Topic) -> Result<Self> {
        let fields = &visit.fields;
        let (mut partitions, offline): (Vec<_>, Vec<_>) =
            partitions(topic, fields.get("partitions"))?
                .into_iter()
                .partition(|name| {
                    topic
                        .partitions
                        .get(name.partition as usize)
                        .is_some_and(|partition| partition.leader.is_some())
                });

        let mut warnings = Vec::new();
        if !offline.is_empty() {
            warnings.push(format!(
                "Partitions without a leader are left out: {}.",
                offline.len()
            ));
        }
        if let Some(next) = partitions
            .get(SEARCH_PARTITIONS_MAX)
            .map(|name| name.partition)
        {
            let remedy =
                format!("To see the next partitions, enter “{next}-” in the partitions field.");
            warnings.push(format!(
                "{SEARCH_PARTITIONS_MAX} partitions are read at a time. {remedy}"
            ));
            partitions.truncate(SEARCH_PARTITIONS_MAX);
        }

        let terms = Terms::of(fields)?;
        let query = Self {
            partitions,
            isolation: if fields.has("uncommitted") {
                IsolationLevel::ReadUncommitted
            } else {
                IsolationLevel::ReadCommitted
            },
            columns: columns(fields)?,
            census: terms.filter.as_ref().map(Census::new),
            filter: terms.filter,
            read_max: fields.number("max")?.unwrap_or(READ_RECORDS_DEFAULT).max(1),
            reader: Reader::new(visit, &topic.name).await?,
            warnings,
            decoding_failure: None,
            given_up: None,
            has_opaque_records: false,
            masked_in_some: None,
            key: fields.has("key").then(|| fields.get("key").to_owned()),
            texts: terms.texts.into_iter().map(Phrase::new).collect(),
            doubt: terms.doubt,
        };

        match query.masked_part(query.reader.mask()) {
            Some(part) => Err(Problem::forbidden(format!(
                "The {part} is masked for you, so it cannot be searched."
            ))),
            None => Ok(query),
        }
    }

    /// Names the first masked thing that the search asks about. It could only find nothing there, which would
    /// look like an answer.
    fn masked_part(&self, mask: &Mask) -> Option<String> {
        let path = self
            .filter
            .iter()
            .flat_map(Filter::paths)
            .find(|path| mask.hides(path));
        let key = (self.key.is_some() && !mask.shows_key()).then(|| "key".to_owned());
        path.map(|path| format!("field {path}")).or(key)
    }

    pub(super) fn is_filtered(&self) -> bool {
        self.key.is_some() || !self.texts.is_empty() || self.filter.is_some()
    }

    /// Returns the offsets that the whole search covers, over all its pages.
    pub(super) async fn ranges(&self, visit: &Visit) -> Result<Ranges> {
        let from = match visit.fields.get("from") {
            "time" => Boundary::Time(time::parse(visit.fields.get("at"))?),
            "offset" => Boundary::Offset(visit.fields.number("at")?.unwrap_or(0)),
            _ => Boundary::Beginning,
        };
        let admin = &visit.cluster.admin;
        Ok(
            klamm_reader::ranges(admin, &self.partitions, self.isolation, from, Boundary::End)
                .await?,
        )
    }

    /// Returns the record's row if it matches.
    pub(super) async fn row(&mut self, partition: i32, record: &Record<'_>) -> Option<Row> {
        let seen = self.reader.read(partition, record).await;
        self.admits(&seen).then(|| Row::new(&seen, &self.columns))
    }

    /// Returns whether a record matches the key, all texts and the filter. It also notes the reasons for
    /// `into_warnings`.
    pub(super) fn admits(&mut self, seen: &MaskedRecord<'_>) -> bool {
        // Dead letters bring masks that their topic does not have.
        if !seen.mask.is_empty()
            && let Some(part) = self.masked_part(&seen.mask)
        {
            self.masked_in_some = Some(part);
            return false;
        }

        for content in [&seen.key, &seen.value] {
            if let Some(reason) = content.decoding_failure() {
                self.decoding_failure
                    .get_or_insert_with(|| reason.to_owned());
            }
        }

        let headers = seen
            .headers
            .iter()
            .flat_map(|(name, value)| [Some(*name), value.bytes()]);
        let parts = [seen.key.bytes(), seen.value.bytes()]
            .into_iter()
            .chain(headers)
            .flatten();
        self.key
            .as_ref()
            .is_none_or(|wanted| seen.key.is_typed_as(wanted))
            && (self.texts.iter()).all(|text| {
                text.is_number_of(&seen.key)
                    || text.is_number_of(&seen.value)
                    || parts.clone().any(|part| text.is_in(part))
            })
            && self.filter.as_ref().is_none_or(|filter| {
                let fields = seen.fields();
                // A field can be masked in only some records: by a tag in their schema, or if decoding fails.
                let is_masked = |path: &&Path| !seen.mask.is_empty() && is_masked_at(&fields, path);
                if let Some(path) = filter.paths().iter().find(is_masked) {
                    self.masked_in_some = Some(format!("field {path}"));
                    return false;
                }

                if let Some(census) = &mut self.census {
                    census.observe(&fields);
                }
                self.has_opaque_records |= filter.is_blind_to(&fields);
                match filter.matches(&fields) {
                    Ok(is_match) => is_match,
                    Err(error) => {
                        self.given_up = Some(error.to_string());
                        false
                    }
                }
            })
    }

    /// Returns the first reason why [`Self::admits`] has left a record out without a verdict.
    pub(super) fn omission(&self) -> Option<String> {
        let masked = self
            .masked_in_some
            .as_ref()
            .map(|part| format!("the {part} is masked for you"));
        masked.or_else(|| self.given_up.clone())
    }

    /// Returns the likely mistakes in a search that has found nothing.
    pub(super) fn doubts(&self) -> Vec<String> {
        let unknown_fields = self.census.iter().flat_map(Census::findings);
        let may_be_misread = self.filter.is_none() || self.has_opaque_records;
        let doubt = if may_be_misread {
            self.doubt.clone()
        } else {
            None
        };
        unknown_fields.chain(doubt).collect()
    }

    /// Returns all reasons why the result may be incomplete.
    pub(super) fn into_warnings(mut self) -> Vec<String> {
        // An outage of the registry explains more than the failure of one record, so it is preferred.
        let failure = self
            .reader
            .decoder
            .outage()
            .map(str::to_owned)
            .or(self.decoding_failure);
        self.warnings
            .extend(failure.map(|reason| format!("Some records are not decoded: {reason}.")));

        let left_out =
            |part| format!("Some records are left out, since their {part} is masked for you.");
        self.warnings.extend(self.masked_in_some.map(left_out));
        self.warnings.extend(
            self.given_up
                .map(|reason| format!("Some records are left out: {reason}.")),
        );
        if self.has_opaque_records {
            self.warnings.push(
                "Some records are not JSON, so the condition finds no fields in them.".into(),
            );
        }

        // Masks need the tags of a schema's fields. A record whose tags could not be fetched is hidden whole.
        let unmarked = self.reader.schemas.failure.take();
        self.warnings.extend(
            unmarked.map(|reason| format!("Some records are fully masked, because {reason}.")),
        );
        // A scheduler's inbox has the masks of the topic that it delivers to, and dead letters those of the topic
        // that they come from. If that topic is unknown, it could be any.
        if self.reader.sight.lacks_target() {
            let reason = "No scheduler has read this inbox yet, or you are not authorized to read the scheduler's \
                totals topic";
            self.warnings.push(format!(
                "{reason}. Its target topic is therefore unknown, and all masking rules apply."
            ));
        }
        if self.reader.sight.is_guessing() {
            let reason = "Connect did not report its dead-letter topics";
            self.warnings.push(format!(
                "{reason}, so all masking rules apply to all topics."
            ));
        }
        self.warnings
    }
}

pub(crate) fn columns(fields: &Fields) -> Result<Vec<Path>> {
    match Path::parse_list(fields.get("columns")) {
        Ok(columns) if columns.len() <= COLUMNS_MAX => Ok(columns),
        Ok(_) => Err(Problem::invalid(format!(
            "Choose at most {COLUMNS_MAX} columns."
        ))),
        Err(error) => Err(Problem::invalid(format!(
            "The column list is invalid {error}."
        ))),
    }
}

/// Returns a field's value, or a list if it has several. A value that is masked whole has the mark in all fields.
pub(super) fn selected<'r>(record: &klamm_filter::Record<'r>, path: &Path) -> Option<Json<'r>> {
    if *path.part() == Part::Value && matches!(record.value(), Json::Text(text) if text == MASKED) {
        return Some(record.value().clone());
    }
    let mut found: Vec<_> = record
        .select(path)
        .into_iter()
        .map(|json| json.into_owned())
        .collect();
    if found.len() > 1 {
        Some(Json::List(found))
    } else {
        found.pop()
    }
}

/// Returns the partitions of a list such as `0, 4-7, 12-`; all for an empty text.
pub(crate) fn partitions(topic: &Topic, list: &str) -> Result<Vec<TopicPartition>> {
    let last = topic.partitions.len() as i32 - 1;
    let range = |item: &str| {
        let (from, to) = item.split_once('-').unwrap_or((item, item));
        let from = from.parse().ok()?;
        let to = if to.is_empty() {
            last
        } else {
            to.parse().ok()?
        };
        (from <= to && to <= last).then_some(from..=to)
    };

    let ranges: Option<Vec<_>> = list
        .split([',', ' '])
        .filter(|item| !item.is_empty())
        .map(range)
        .collect();
    // Each partition is compared with each range below, so their number is bounded.
    let ranges = ranges
        .filter(|ranges| ranges.len() <= SEARCH_PARTITIONS_MAX)
        .ok_or_else(|| {
            Problem::invalid(format!(
                "{} has partitions 0 to {last}. Specify them like this: 0, 4-7.",
                topic.name
            ))
        })?;

    let chosen = (0..=last)
        .filter(|index| ranges.is_empty() || ranges.iter().any(|range| range.contains(index)));
    Ok(chosen
        .map(|partition| TopicPartition {
            topic: topic.name.clone(),
            partition,
        })
        .collect())
}

/// Writes positions for an address, as `partition-offset` with dots between them.
pub(super) fn write_cursor<'p>(
    positions: impl Iterator<Item = (&'p TopicPartition, i64)>,
) -> String {
    positions
        .map(|(name, offset)| format!("{}-{offset}", name.partition))
        .collect::<Vec<_>>()
        .join(".")
}

pub(super) fn read_cursor(topic: &str, cursor: &str) -> Result<Offsets> {
    let position = |item: &str| {
        let (partition, offset) = item.split_once('-')?;
        Some((
            TopicPartition::new(topic, partition.parse().ok()?),
            offset.parse().ok().filter(|offset| *offset >= 0)?,
        ))
    };
    let positions: Option<_> = cursor.split_terminator('.').map(position).collect();
    positions.ok_or_else(|| Problem::invalid("The position in this URL is invalid. Search again."))
}
