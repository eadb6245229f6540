//! Validates each record of one batch.

use std::sync::Arc;

use klamm_config::TopicConfig;
use klamm_records::{BatchHeader, Record};

use super::{Answers, Validation};
use crate::limits::{
    SCHEMA_CONTENT_MS_MAX, SCHEMA_FAULTS_MAX, SCHEMA_LOOKUPS_MAX, SCHEMA_REASON_CHARS_MAX,
};
use crate::replicas::partition::Partition;
use crate::schemas::{Answer, Question, SchemaId};

/// The result for a batch.
pub(crate) enum Verdict {
    Passed,
    /// Some records are bad: their indexes, with the reasons.
    Refused(Vec<(i32, String)>),
    /// The registry has to be asked first.
    Unknown(Vec<Question>),
    /// The producer has to try again, for this reason.
    PutOff(String),
}

pub(crate) struct Inspection<'i> {
    validation: &'i Arc<Validation>,
    partition: &'i Partition,
    config: &'i TopicConfig,
    /// `None` until the request has waited for the registry, which it does once.
    answers: Option<&'i Answers>,
    /// For values and for keys, the last id if it needs no check. Most batches have no other.
    plain: [Option<SchemaId>; 2],
    deadline_ms: i64,
    index: i32,
    faults: Vec<(i32, String)>,
    unknown: Vec<Question>,
    obstacle: Option<String>,
}

impl<'i> Inspection<'i> {
    /// `began_ms` is the time at which the checks of the request began, on the monotonic clock.
    pub(crate) fn new(
        validation: &'i Arc<Validation>,
        partition: &'i Partition,
        config: &'i TopicConfig,
        answers: Option<&'i Answers>,
        began_ms: i64,
    ) -> Self {
        Self {
            validation,
            partition,
            config,
            answers,
            plain: [None; 2],
            deadline_ms: began_ms + SCHEMA_CONTENT_MS_MAX,
            index: 0,
            faults: Vec::new(),
            unknown: Vec::new(),
            obstacle: None,
        }
    }

    /// Looks at the next record. A missing key or value passes, since a tombstone has no schema.
    #[inline]
    pub(crate) fn see(&mut self, record: &Record<'_>) {
        let is_plain = record.headers.is_empty()
            && (!self.config.validates_values
                || self.is_plain(record.value, /* is_key */ false))
            && (!self.config.validates_keys || self.is_plain(record.key, /* is_key */ true));
        if !is_plain {
            self.see_closely(record);
        }
        self.index += 1;
    }

    /// Returns whether a key or value begins with the number that has passed last.
    #[inline]
    fn is_plain(&self, bytes: Option<&[u8]>, is_key: bool) -> bool {
        matches!(
            (bytes, self.plain[usize::from(is_key)]),
            (Some(&[0, a, b, c, d, ..]), Some(SchemaId::Id(id))) if i32::from_be_bytes([a, b, c, d]) == id
        )
    }

    #[inline(never)]
    fn see_closely(&mut self, record: &Record<'_>) {
        let is_faulty = self.config.validates_keys && self.refuses(record, /* is_key */ true);
        if !is_faulty && self.config.validates_values {
            self.refuses(record, /* is_key */ false);
        }
    }

    pub(crate) fn verdict(self, header: &BatchHeader) -> Verdict {
        let verdict = match self.obstacle {
            _ if self.answers.is_none() && !self.unknown.is_empty() => {
                return Verdict::Unknown(self.unknown);
            }
            _ if !self.faults.is_empty() => Verdict::Refused(self.faults),
            Some(reason) => Verdict::PutOff(reason),
            // The answers so far are remembered, so each attempt gets further.
            None if !self.unknown.is_empty() => Verdict::PutOff(
                "more schemas must be fetched from the schema registry first".to_owned(),
            ),
            None => Verdict::Passed,
        };

        let validation = self.validation;
        let place = (self.partition.topic_id(), self.partition.index());
        let is_put_off = matches!(verdict, Verdict::PutOff(_));
        if validation
            .gaps
            .is_behind(place, header, is_put_off, || validation.now_ms())
            && !is_put_off
        {
            Verdict::PutOff(
                "an earlier batch is still waiting for schema validation by the schema registry"
                    .to_owned(),
            )
        } else {
            verdict
        }
    }

    #[inline]
    fn refuses(&mut self, record: &Record<'_>, is_key: bool) -> bool {
        let Some(bytes) = (if is_key { record.key } else { record.value }) else {
            return false;
        };

        let name: &[u8] = if is_key {
            b"__key_schema_id"
        } else {
            b"__value_schema_id"
        };
        let header = match record.headers.len() {
            0 => None,
            _ => record
                .headers
                .filter(|header| header.key == name)
                .last()
                .and_then(|header| header.value),
        };

        let id = schema_id(header.unwrap_or(bytes));
        if id.is_some() && id == self.plain[usize::from(is_key)] {
            return false;
        }
        self.refuses_slowly(is_key, id, header, bytes)
    }

    #[inline(never)]
    fn refuses_slowly(
        &mut self,
        is_key: bool,
        id: Option<SchemaId>,
        header: Option<&[u8]>,
        bytes: &[u8],
    ) -> bool {
        if self.faults.len() >= SCHEMA_FAULTS_MAX {
            return true;
        }

        let checked = match id {
            Some(id) => self.check(is_key, id, header, bytes),
            None if header.is_some() => {
                Err("the record's schema id header has no schema id".to_owned())
            }
            None => Err("it does not begin with a schema id".to_owned()),
        };
        let Err(reason) = checked else { return false };
        let part = if is_key { "key" } else { "value" };
        self.faults.push((
            self.index,
            format!("the {part} is refused: {reason:.SCHEMA_REASON_CHARS_MAX$}"),
        ));
        true
    }

    /// Checks a key or value against the registry's answer for its schema id, and returns the reason of a refusal. If
    /// it cannot tell yet, it returns `Ok`, and notes a question or an obstacle for the verdict.
    fn check(
        &mut self,
        is_key: bool,
        id: SchemaId,
        header: Option<&[u8]>,
        bytes: &[u8],
    ) -> Result<(), String> {
        let config = self.config;
        let strategy = if is_key {
            config.key_subject_strategy
        } else {
            config.value_subject_strategy
        };
        let topic = self.partition.topic().clone();
        let question = Question {
            topic,
            is_key,
            strategy,
            checks_content: config.validates_content,
            id,
        };

        // The answers that this request has waited for come before the broker's cache.
        let own = self
            .answers
            .and_then(|answers| answers.get(&question))
            .cloned();
        match own.or_else(|| self.validation.remembered(&question)) {
            // The schema has no check of the content, so further records with this id take the fast path.
            Some(Answer::Registered(None)) => self.plain[usize::from(is_key)] = Some(id),
            Some(Answer::Registered(Some(check)))
                if self.validation.now_ms() < self.deadline_ms =>
            {
                return check(header, bytes);
            }
            Some(Answer::Registered(Some(_))) => {
                self.obstacle.get_or_insert_with(|| {
                    format!("checking the records takes more than {SCHEMA_CONTENT_MS_MAX} ms; send smaller requests")
                });
            }
            Some(Answer::Refused(reason)) => return Err(reason),
            Some(Answer::Unavailable(reason)) => {
                self.obstacle.get_or_insert_with(|| {
                    format!("the schema registry is not available: {reason}")
                });
            }
            // A question beyond the limit is asked when the producer tries again.
            None if self.unknown.len() >= SCHEMA_LOOKUPS_MAX
                || self.unknown.contains(&question) => {}
            None => self.unknown.push(question),
        }
        Ok(())
    }
}

#[inline]
fn schema_id(bytes: &[u8]) -> Option<SchemaId> {
    match bytes.split_first()? {
        (0, rest) => Some(SchemaId::Id(i32::from_be_bytes(*rest.first_chunk()?))),
        (1, rest) => Some(SchemaId::Guid(*rest.first_chunk()?)),
        _ => None,
    }
}
