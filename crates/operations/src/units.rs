//! Sizes with units: in settings, as `7d` and `1GiB`, and for people to read.

use klamm_backlog::time::parse_duration;
use klamm_config::setting::{Kind, Scope};
use klamm_config::table;
use klamm_config::topic_rules::{self, RANGE};

/// Decimal units as disks and networks count, binary ones with an i.
const BYTES: [(&str, i64); 11] = [
    ("B", 1),
    ("kB", 1_000),
    ("KB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
    ("PiB", 1 << 50),
];

/// The names of Kafka's quotas.
pub const QUOTAS: [&str; 5] = [
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
];

/// The unit of a setting's number, which the last part of its name gives.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Counts {
    Time { unit_ms: i64 },
    Bytes,
}

impl Counts {
    fn of(name: &str) -> Option<Self> {
        match name.rsplit('.').next()? {
            "ms" => Some(Self::Time { unit_ms: 1 }),
            "seconds" | "secs" => Some(Self::Time { unit_ms: 1_000 }),
            "minutes" => Some(Self::Time { unit_ms: 60_000 }),
            "hours" => Some(Self::Time { unit_ms: 3_600_000 }),
            "bytes" | "size" => Some(Self::Bytes),
            _ => None,
        }
    }
}

/// Returns the value of a setting as a broker takes it: `7d` of `retention.ms` as `604800000`.
/// Anything else stays as it is.
pub fn without_unit(scope: Scope, name: &str, value: &str) -> String {
    if let Some((_, clause)) = topic_rules::split(name)
        && scope == Scope::Broker
    {
        return bound_without_units(clause, value);
    }

    let is_number = table::find(scope, name)
        .is_none_or(|setting| matches!(setting.kind, Kind::Short | Kind::Int | Kind::Long));
    let is_plain = value.parse::<f64>().is_ok();
    if !is_number || is_plain {
        return value.to_owned();
    }
    let number = match Counts::of(name) {
        Some(Counts::Time { unit_ms }) => parse_duration(value)
            .ok()
            .filter(|ms| ms % unit_ms == 0)
            .map(|ms| ms / unit_ms),
        Some(Counts::Bytes) => parse_bytes(value),
        None => None,
    };
    number.map_or_else(|| value.to_owned(), |number| number.to_string())
}

/// Converts each number in the range or list of a rule's clause. Blanks stay, so that an export gives the same text.
fn bound_without_units(clause: &str, bound: &str) -> String {
    let separator = if bound.contains(RANGE) { RANGE } else { "," };
    let numbers = bound.split(separator).map(|part| {
        let number = without_unit(Scope::Topic, clause, part.trim());
        part.replacen(part.trim(), &number, 1)
    });
    numbers.collect::<Vec<_>>().join(separator)
}

/// Parses a number with a unit of bytes, as `1GiB` or `500 MB`.
pub fn parse_bytes(text: &str) -> Option<i64> {
    let end = text
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(text.len());
    let number = text[..end].parse::<i64>().ok()?;
    let unit = text[end..].trim_start();
    let (_, factor) = BYTES.iter().find(|(name, _)| *name == unit)?;
    number.checked_mul(*factor)
}

/// Parses the value of a quota. A rate of bytes may have a unit.
pub fn parse_quota(name: &str, value: &str) -> Result<f64, &'static str> {
    let bytes = if name.ends_with("byte_rate") {
        parse_bytes(value).map(|bytes| bytes as f64)
    } else {
        None
    };
    let number = bytes
        .or(value.parse().ok())
        .filter(|number| number.is_finite() && *number > 0.0);
    number.ok_or("expected a positive number; sizes may have a unit, such as 10MB")
}

/// Formats a size for people: three digits and a decimal unit.
pub fn shown_bytes(bytes: u64) -> String {
    let units = ["kB", "MB", "GB", "TB", "PB", "EB"];
    let mut size = bytes as f64;
    let mut unit = "B";
    for next in units {
        if size < 999.5 {
            break;
        }
        size /= 1_000.0;
        unit = next;
    }

    match unit {
        "B" => format!("{bytes} B"),
        _ if size < 9.995 => format!("{size:.2} {unit}"),
        _ if size < 99.95 => format!("{size:.1} {unit}"),
        _ => format!("{size:.0} {unit}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_take_units() {
        let table = [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", "1h30m", "5400000"),
            ("retention.ms", "-1", "-1"),
            ("retention.ms", "soon", "soon"),
            ("retention.bytes", "1GB", "1000000000"),
            ("segment.bytes", "64 MiB", "67108864"),
            ("segment.bytes", "64", "64"),
            ("cleanup.policy", "7d", "7d"),
            ("no.such.thing", "7d", "7d"),
        ];
        for (name, value, expected) in table {
            assert_eq!(
                without_unit(Scope::Topic, name, value),
                expected,
                "{name}={value}"
            );
        }
        assert_eq!(
            without_unit(Scope::Broker, "log.retention.hours", "2d"),
            "48"
        );
        assert_eq!(
            without_unit(Scope::Broker, "log.retention.hours", "90m"),
            "90m"
        );
    }

    #[test]
    fn sizes_have_three_digits() {
        let table = [
            (0, "0 B"),
            (999, "999 B"),
            (1_000, "1.00 kB"),
            (12_345, "12.3 kB"),
            (999_499, "999 kB"),
            (999_500, "1.00 MB"),
            (1_500_000_000, "1.50 GB"),
        ];
        for (bytes, expected) in table {
            assert_eq!(shown_bytes(bytes), expected);
        }
    }
}
