//! The media types of requests and responses.

pub(crate) use klamm_serdes::unstable::MEDIA_TYPE;

/// The preferred one first.
const SERVED: [&str; 3] = [
    MEDIA_TYPE,
    "application/vnd.schemaregistry+json",
    "application/json",
];

/// Returns the type of the response; `None` if the client accepts none of ours.
pub(super) fn negotiate(accept: Option<&str>) -> Option<&'static str> {
    let accepted: Vec<_> = accept.unwrap_or_default().split(',').map(essence).collect();
    let takes_any = accepted
        .iter()
        .any(|range| matches!(range.as_str(), "" | "*" | "*/*" | "application/*"));
    SERVED
        .into_iter()
        .find(|ours| accepted.iter().any(|range| range == ours))
        .or(takes_any.then_some(MEDIA_TYPE))
}

pub(super) fn is_readable(content_type: Option<&str>) -> bool {
    content_type
        .map(essence)
        .is_none_or(|given| SERVED.contains(&given.as_str()) || given == "application/octet-stream")
}

fn essence(media_type: &str) -> String {
    media_type
        .split(';')
        .next()
        .unwrap_or_default()
        .trim()
        .to_lowercase()
}
