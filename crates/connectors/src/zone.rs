//! The time zone of a setting, for times that are stored without one.

use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};
use klamm_connect_api::Error;
use klamm_connect_api::config::Config;
use klamm_connect_api::unstable::given;

/// The most that a database's clock may be ahead of the worker's.
const CLOCK_ERROR_SECONDS: i64 = 60;

/// `None` is UTC. Times are microseconds since 1970; a local one counts as if its zone were UTC.
#[derive(Clone, Default)]
pub(crate) struct Zone(Option<TimeZone>);

impl Zone {
    pub(crate) fn new(config: &Config, setting: &str) -> Result<Self, Error> {
        let Some(name) = given(config, setting)? else {
            return Ok(Self(None));
        };
        if ["UTC", "Etc/UTC", "GMT", "Z"]
            .iter()
            .any(|utc| utc.eq_ignore_ascii_case(&name))
        {
            return Ok(Self(None));
        }

        let zone = TimeZone::get(&name).ok().or_else(|| fixed(&name));
        let unknown = || {
            Error::config(format!(
                "{setting} is not a time zone known to this machine; is tzdata installed?"
            ))
        };
        zone.map(|zone| Self(Some(zone))).ok_or_else(unknown)
    }

    pub(crate) fn into_time_zone(self) -> TimeZone {
        self.0.unwrap_or(TimeZone::UTC)
    }

    pub(crate) fn is_utc(&self) -> bool {
        self.0.is_none()
    }

    /// `None` beyond the year 9999, unless the zone is UTC.
    pub(crate) fn local(&self, instant_us: i64) -> Option<i64> {
        let Some(zone) = &self.0 else {
            return Some(instant_us);
        };
        let offset = zone.to_offset(Timestamp::from_microsecond(instant_us).ok()?);
        Some(instant_us + i64::from(offset.seconds()) * 1_000_000)
    }

    /// A time that occurs twice is the later one, as in JDBC drivers.
    pub(crate) fn instant(&self, local_us: i64) -> Option<i64> {
        let Some(zone) = &self.0 else {
            return Some(local_us);
        };
        let civil = Offset::UTC.to_datetime(Timestamp::from_microsecond(local_us).ok()?);
        Some(
            zone.to_ambiguous_timestamp(civil)
                .later()
                .ok()?
                .as_microsecond(),
        )
    }

    /// Returns by how much the earliest local time that is still to come is ahead of this second of UTC. Before the
    /// clocks are put back that is less than the zone's offset, because the last hour comes again.
    pub(crate) fn lead_seconds(&self, second: i64) -> i64 {
        let (Some(zone), Ok(now)) = (&self.0, Timestamp::from_second(second)) else {
            return 0;
        };
        let lead = i64::from(zone.to_offset(now).seconds());
        zone.following(now).next().map_or(lead, |change| {
            let wait = change.timestamp().as_second() - second - CLOCK_ERROR_SECONDS;
            lead.min(wait + i64::from(change.offset().seconds()))
        })
    }
}

/// Reads `+08:00`, `GMT+8` and the like.
fn fixed(name: &str) -> Option<TimeZone> {
    let text = name.trim_start_matches("GMT").trim_start_matches("UTC");
    let digits = text.strip_prefix(['+', '-'])?;
    let (hours, minutes) = digits.split_once(':').unwrap_or((digits, "0"));
    let seconds =
        i32::from(hours.parse::<u8>().ok()?) * 3600 + i32::from(minutes.parse::<u8>().ok()?) * 60;
    Offset::from_seconds(if text.starts_with('-') {
        -seconds
    } else {
        seconds
    })
    .ok()
    .map(TimeZone::fixed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_local_time_counts_as_past_while_it_can_come_again() {
        let zone = Zone(Some(TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap()));
        let change = "2024-10-27T01:00:00Z"
            .parse::<Timestamp>()
            .unwrap()
            .as_second();
        for now in (change - 7200..change).step_by(60) {
            assert!(now + zone.lead_seconds(now) <= change + 3600);
        }
        assert_eq!(
            [zone.lead_seconds(change - 7200), zone.lead_seconds(change)],
            [7200, 3600]
        );
    }
}
