//! The starting offset of a share group, and the ISO 8601 durations that can give it.

/// The starting offset of a share group in a partition that it has never consumed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetReset {
    /// At the log start.
    Earliest,
    /// At the log end.
    Latest,
    /// At the first record that is no older than a duration.
    ByDuration {
        /// The duration.
        ms: i64,
    },
}

impl OffsetReset {
    /// The duration is read as Java reads it: in any case, and with a comma or a point before a fraction.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            _ => {
                let duration = text
                    .strip_prefix("by_duration:")?
                    .to_ascii_uppercase()
                    .replace(',', ".");
                Some(Self::ByDuration {
                    ms: duration_ms(&duration)?,
                })
            }
        }
    }
}

/// Returns the milliseconds of an ISO 8601 duration of days, hours, minutes and seconds, such as
/// `P1DT2H30M0.5S`. `None` for any other text.
pub fn duration_ms(text: &str) -> Option<i64> {
    let rest = text.strip_prefix('P')?;
    let (days, time) = match rest.split_once('T') {
        Some((days, time)) => (days, Some(time)),
        None => (rest, None),
    };

    let days_ms = if days.is_empty() {
        0
    } else {
        units_ms(days, &[('D', 86_400_000)])?
    };
    match time {
        Some(time) => Some(days_ms.saturating_add(units_ms(
            time,
            &[('H', 3_600_000), ('M', 60_000), ('S', 1_000)],
        )?)),
        None => (!days.is_empty()).then_some(days_ms),
    }
}

/// Returns the milliseconds of one or more numbers with units. The units must be in the order of
/// `units`, and only seconds may have a fraction.
fn units_ms(text: &str, units: &[(char, i64)]) -> Option<i64> {
    let mut units = units.iter();
    let mut rest = text;
    let mut total_ms = 0_i64;
    while let Some(end) = rest.find(|c: char| c.is_ascii_alphabetic()) {
        let number = &rest[..end];
        let unit = rest.as_bytes()[end] as char;
        let (_, unit_ms) = units.find(|(known, _)| *known == unit)?;

        let is_whole = !number.is_empty() && number.bytes().all(|b| b.is_ascii_digit());
        let has_fraction = unit == 'S' && number.starts_with(|c: char| c.is_ascii_digit());
        let ms = match number.parse::<f64>() {
            // Too large a number saturates.
            Ok(count) if is_whole || has_fraction => (count * *unit_ms as f64) as i64,
            _ => return None,
        };

        total_ms = total_ms.saturating_add(ms);
        rest = &rest[end + 1..];
    }
    (rest.is_empty() && !text.is_empty()).then_some(total_ms)
}
