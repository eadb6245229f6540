//! Dates with a time of day. One moment has many spellings, whose order as text is not that of time.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

/// Reads `2025-01-31 14:00`, also with `T`, seconds, a fraction, and `Z` or an offset. Without one it is UTC.
pub(crate) fn parse(text: &str) -> Option<Timestamp> {
    // The library also reads a date alone, and one without hyphens, which may be any number.
    let [
        _,
        _,
        _,
        _,
        b'-',
        _,
        _,
        b'-',
        _,
        _,
        b'T' | b' ',
        _,
        _,
        b':',
        ..,
    ] = text.as_bytes()
    else {
        return None;
    };
    text.parse().ok().or_else(|| {
        Offset::UTC
            .to_timestamp(text.parse::<DateTime>().ok()?)
            .ok()
    })
}
