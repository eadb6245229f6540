//! The one way from a fetched record to what a visitor sees of it: decoded first, then masked.

use klamm_client::Record;
use klamm_filter::{Part, Path};
use klamm_registry::Payload;

use super::content::{Content, Decoder};
use super::sight::Sight;
use crate::limits::HEADERS_MAX;
use crate::masks::{MASKED, Mask};
use crate::problem::Result;
use crate::visit::Visit;

/// Reads the records of one topic for one visitor.
pub(crate) struct Reader {
    pub(crate) sight: Sight,
    /// The mask of all records of the topic. A dead letter may have more rules.
    pub(crate) mask: Mask,
    pub(super) decoder: Decoder,
    topic: String,
}

/// A record without anything that its visitor must not see.
pub(crate) struct Seen<'r> {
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
        let (sight, decoder) = (Sight::of(visit).await?, Decoder::new(visit.registry()));
        Ok(Self { mask: sight.of_topic(topic), sight, decoder, topic: topic.to_owned() })
    }

    /// Takes notice of changed rights.
    pub(super) async fn refresh(&mut self) -> Result<()> {
        self.sight.refresh().await?;
        self.mask = self.sight.of_topic(&self.topic);
        Ok(())
    }

    pub(crate) fn mask_of(&self, record: &Record<'_>) -> Mask {
        self.sight.of_record(&self.mask, record)
    }

    pub(crate) async fn read<'r>(&mut self, partition: i32, record: &Record<'r>) -> Seen<'r> {
        // Decoding rarely waits, and other requests share this thread.
        tokio::task::consume_budget().await;
        let mask = self.mask_of(record);
        let key = self.decoder.decode(Payload::key_of(record)).await;
        let value = self.decoder.decode(Payload::value_of(record)).await;
        let headers = record.headers.take(HEADERS_MAX).map(|header| {
            let is_shown = mask.is_empty() || mask.shows_header(&header.key_str());
            (header.key, beside_value(&mask, Content::plain(header.value), is_shown))
        });
        Seen {
            partition,
            offset: record.offset,
            timestamp_ms: record.timestamp,
            is_key_undecoded: key.decoding_failure().is_some(),
            is_value_undecoded: value.decoding_failure().is_some(),
            key: beside_value(&mask, key, mask.shows_key()),
            value: masked_value(&mask, value),
            headers: headers.collect(),
            has_more_headers: record.headers.len() > HEADERS_MAX,
            mask,
        }
    }
}

impl Seen<'_> {
    /// Returns whether this is a field of a key or value that could not be decoded, and so only seems missing.
    pub(super) fn cannot_read(&self, path: &Path) -> bool {
        let is_undecoded =
            if *path.part() == Part::Key { self.is_key_undecoded } else { self.is_value_undecoded };
        is_undecoded && path.names().next().is_some()
    }

    /// Returns the record for filters and columns.
    pub(crate) fn fields(&self) -> klamm_filter::Record<'_> {
        klamm_filter::Record::new(self.key.bytes(), self.value.bytes())
            .at(self.partition, self.offset, self.timestamp_ms)
            .with_headers(self.headers.iter().map(|(name, value)| (*name, value.bytes())).collect())
    }
}

fn masked_value<'r>(mask: &Mask, value: Content<'r>) -> Content<'r> {
    match value {
        _ if mask.is_empty() => value,
        Content::Null => value,
        _ => value.text().and_then(|text| mask.value(text)).map_or(Content::Masked, Content::Decoded),
    }
}

/// Masks a key or a header.
fn beside_value<'r>(mask: &Mask, content: Content<'r>, is_shown: bool) -> Content<'r> {
    match content {
        _ if mask.is_empty() => content,
        Content::Null => content,
        _ if !is_shown => Content::Masked,
        // Data that failed to decode may hold any field, and the reason may quote it.
        Content::Bytes(bytes, _) if content.integer().is_some() => Content::Bytes(bytes, None),
        Content::Bytes(..) => Content::Masked,
        _ => match content.text().and_then(|text| mask.shown_text(text)) {
            Some(text) if text == MASKED => Content::Masked,
            Some(text) => Content::Decoded(text),
            None => content,
        },
    }
}
