//! Finds content that may hold any field, in a form in which the console cannot tell its fields apart.

use std::borrow::Cow;

use klamm_filter::Json;

/// In Base64: the starts of JSON objects, of a list of them, and of gzip. A JWT begins with the first.
const ENCODED_STARTS: [&str; 8] = [
    "eyJ", "eyAi", "ewog", "ewoJ", "ewoi", "ew0K", "W3si", "H4sI",
];
/// Shorter text with such a start is a word or an id.
const ENCODED_BYTES_MIN: usize = 12;

/// Returns whether a member's name says that it holds bytes, as `data_base64` of CloudEvents does.
pub(super) fn is_name_of_bytes(plain_name: &str) -> bool {
    plain_name.ends_with("base64")
}

/// Returns whether an object is a Protobuf `Any` that has its message in `value`, as bytes.
pub(super) fn is_packed(members: &[(Cow<'_, str>, Json<'_>)]) -> bool {
    let text = |wanted: &str| {
        members.iter().find_map(|(name, member)| match member {
            Json::Text(text) if name == wanted => Some(text),
            _ => None,
        })
    };
    // The well-known types are always decoded, and some of them to a text.
    let is_decoded = |url: &str| url.contains("/google.protobuf.") && !url.ends_with(".BytesValue");
    let url = text("@type")
        .or_else(|| text("type_url"))
        .or_else(|| text("typeUrl"));
    members.len() == 2 && text("value").is_some() && url.is_some_and(|url| !is_decoded(url))
}

/// Returns whether a text that is not JSON itself holds a document: among other words, cut off, or in Base64.
pub(super) fn holds_document(text: &str) -> bool {
    let opens_object = |after_brace: &str| {
        // A document that was escaped more than once has `\n` and `\"` in the place of line breaks and quotes.
        let start = after_brace
            .trim_start_matches(|c: char| c.is_whitespace() || matches!(c, '\\' | 'n' | 'r' | 't'));
        start.starts_with(['"', '\''])
    };
    let is_encoded = |word: &str| {
        word.len() >= ENCODED_BYTES_MIN
            && ENCODED_STARTS.iter().any(|start| word.starts_with(start))
    };
    text.split('{').skip(1).any(opens_object) || text.split([' ', ',']).any(is_encoded)
}
