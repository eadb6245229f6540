//! The one way from a fetched record to what a visitor sees of it: decoded first, then masked.

use std::time::Instant;

use klamm_client::Record;
use klamm_filter::{Json, Part, Path};
use klamm_reader::{Bounds, Content, Decoder};
use klamm_serdes::Payload;

use super::schemas::Schemas;
use super::sight::{Reach, Sight};
use crate::limits::{
    CALL_TIMEOUT, DECODED_BYTES_MAX, DECODED_MEMORY_MAX, HEADERS_MAX, SCAN_SLICE,
    UNKNOWN_SCHEMAS_MAX,
};
use crate::masks::{Cover, EnvelopeFields, MASKED, Mask, PayloadSchema};
use crate::problem::Result;
use crate::visit::Visit;

const NO_REGISTRY: &str =
    "the console has no schema registry configured (--registry, klamm.console.registry.url)";

/// Reads the records of one topic for one visitor.
pub(crate) struct Reader {
    pub(crate) sight: Sight,
    reach: Reach,
    pub(super) decoder: Decoder,
    pub(super) schemas: Schemas,
    topic: String,
    /// When it last let other work run.
    paused: Instant,
}

/// A record without anything that its visitor must not see.
pub(crate) struct MaskedRecord<'r> {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) timestamp_ms: i64,
    pub(crate) key: Content<'r>,
    pub(crate) value: Content<'r>,
    pub(crate) headers: Vec<(&'r [u8], Content<'r>)>,
    pub(crate) has_more_headers: bool,
    pub(crate) mask: Mask,
    is_key_undecoded: bool,
    is_value_undecoded: bool,
}

impl Reader {
    pub(crate) async fn new(visit: &Visit, topic: &str) -> Result<Self> {
        let sight = Sight::for_reading(visit, topic).await?;
        let bounds = Bounds {
            patience: CALL_TIMEOUT / 2,
            stored_bytes_max: DECODED_BYTES_MAX,
            decoded_bytes_max: Some(DECODED_MEMORY_MAX),
            unknown_schemas_max: UNKNOWN_SCHEMAS_MAX,
        };
        Ok(Self {
            reach: sight.reach(topic),
            sight,
            decoder: Decoder::new(visit.registry(), NO_REGISTRY, bounds),
            schemas: Schemas::new(visit),
            topic: topic.to_owned(),
            paused: Instant::now(),
        })
    }

    /// Takes notice of changed rights.
    pub(super) async fn refresh(&mut self) -> Result<()> {
        self.sight.refresh().await?;
        self.reach = self.sight.reach(&self.topic);
        Ok(())
    }

    /// Returns the mask of all records of the topic. A dead letter may have more rules.
    pub(crate) fn mask(&self) -> &Mask {
        &self.reach.hidden
    }

    /// Returns a record's mask. Every use of a record begins here, so this also writes the audit line for a
    /// visitor who sees through a rule.
    pub(crate) fn mask_of(&self, record: &Record<'_>) -> Mask {
        self.sight.open(&self.topic, &self.reach, record)
    }

    pub(crate) async fn read<'r>(
        &mut self,
        partition: i32,
        record: &Record<'r>,
    ) -> MaskedRecord<'r> {
        // Decoding rarely waits. Other work shares this thread, and time limits act only at a pause.
        if self.paused.elapsed() > SCAN_SLICE {
            tokio::task::yield_now().await;
            self.paused = Instant::now();
        }

        let key_payload = Payload::key_of(record);
        let value_payload = Payload::value_of(record);
        let key = self.decoder.decode(key_payload).await;
        let value = self.decoder.decode(value_payload).await;
        let headers = record
            .headers
            .take(HEADERS_MAX)
            .map(|header| (header.key, Content::plain(header.value)));
        let mut seen = MaskedRecord {
            partition,
            offset: record.offset,
            timestamp_ms: record.timestamp,
            is_key_undecoded: key.decoding_failure().is_some(),
            is_value_undecoded: value.decoding_failure().is_some(),
            key,
            value,
            headers: headers.collect(),
            has_more_headers: record.headers.len() > HEADERS_MAX,
            mask: self.mask_of(record),
        };

        // The mask is the set of rules that hide fields from this visitor. They may name tags, which are in the
        // schemas. A key that is hidden whole needs no schema.
        if !seen.mask.is_empty() {
            let shown_key = if seen.mask.shows_key() {
                key_payload
            } else {
                None
            };
            let key_schema = self.describe(shown_key, &mut seen.key).await;
            let value_schema = self.describe(value_payload, &mut seen.value).await;
            seen.hide(key_schema.as_ref(), value_schema.as_ref());
        }
        seen
    }

    /// Returns the schema of decoded content, or else hides that content whole.
    async fn describe(
        &mut self,
        payload: Option<Payload<'_>>,
        content: &mut Content<'_>,
    ) -> Option<PayloadSchema> {
        let payload = payload?;
        if !matches!(content, Content::Decoded(_)) {
            return None;
        }
        let described = self.schemas.describe(payload).await;
        if described.is_none() {
            *content = Content::Masked;
        }
        described
    }
}

impl MaskedRecord<'_> {
    fn hide(&mut self, key_schema: Option<&PayloadSchema>, value_schema: Option<&PayloadSchema>) {
        if !matches!(self.value, Content::Null) {
            let wrapping = EnvelopeFields::of(&self.value);
            let cover = Cover::new(&self.mask, value_schema).within(wrapping.as_ref());
            let masked = self.value.text().and_then(|text| cover.value(text));
            self.value = masked.map_or(Content::Masked, Content::Decoded);
        }

        let wrapping = EnvelopeFields::of(&self.key);
        let cover = Cover::new(&self.mask, key_schema)
            .within(wrapping.as_ref())
            .beside(value_schema);
        hide_beside_value(&cover, &mut self.key, self.mask.shows_key());
        let cover = Cover::new(&self.mask, None).beside(value_schema);
        for (name, value) in &mut self.headers {
            hide_beside_value(
                &cover,
                value,
                cover.shows_header(&String::from_utf8_lossy(name)),
            );
        }
    }

    /// Returns whether this is a field of a key or value that could not be decoded, and so only seems missing.
    pub(super) fn cannot_read(&self, path: &Path) -> bool {
        let is_undecoded = if *path.part() == Part::Key {
            self.is_key_undecoded
        } else {
            self.is_value_undecoded
        };
        is_undecoded && path.names().next().is_some()
    }

    /// Returns the record for filters and columns.
    pub(crate) fn fields(&self) -> klamm_filter::Record<'_> {
        klamm_reader::fields(&self.key, &self.value)
            .at(self.partition, self.offset, self.timestamp_ms)
            .with_headers(
                self.headers
                    .iter()
                    .map(|(name, value)| (*name, value.bytes()))
                    .collect(),
            )
    }
}

/// Returns whether a field of a masked record, or one on the way to it, has the mark in its place.
pub(super) fn is_masked_at(record: &klamm_filter::Record<'_>, path: &Path) -> bool {
    fn is_marked(json: &Json<'_>, names: &[&str]) -> bool {
        match (json, names) {
            (Json::Text(text), _) => text == MASKED,
            (Json::List(items), _) => items.iter().any(|item| is_marked(item, names)),
            (Json::Object(members), [wanted, rest @ ..]) => members
                .iter()
                .any(|(name, member)| name == wanted && is_marked(member, rest)),
            _ => false,
        }
    }

    // A value that is masked whole counts as one that is not JSON.
    let names: Vec<&str> = path.names().collect();
    *path.part() == Part::Value
        && !names.is_empty()
        && !matches!(record.value(), Json::Text(_))
        && is_marked(record.value(), &names)
}

/// Masks a key or a header.
fn hide_beside_value(cover: &Cover<'_>, content: &mut Content<'_>, is_shown: bool) {
    *content = match *content {
        Content::Null | Content::Masked => return,
        _ if !is_shown => Content::Masked,
        // Data that failed to decode may hold any field, and the reason may quote it.
        Content::Bytes(bytes, _) if content.integer().is_some() => Content::Bytes(bytes, None),
        Content::Bytes(..) => Content::Masked,
        _ => match content.text().and_then(|text| cover.shown_text(text)) {
            Some(text) if text == MASKED => Content::Masked,
            Some(text) => Content::Decoded(text),
            // The envelope is dropped, since its schema has the defaults of fields.
            None => match content {
                Content::Enveloped(envelope) => Content::Decoded(envelope.payload().to_owned()),
                _ => return,
            },
        },
    };
}
