//! Days and times in UTC by the Gregorian calendar.
//!
//! jiff ends at the year 9999, and Java's dates do not. The calendar repeats every 400 years, so jiff computes
//! within the 400 years from 1970 on, and whole periods are added.

use jiff::SignedDuration;
use jiff::civil::{Date, date};

/// Milliseconds of a day.
pub const DAY_MS: i64 = 86_400_000;

const EPOCH: Date = date(1970, 1, 1);
const PERIOD_YEARS: i64 = 400;
const PERIOD_DAYS: i64 = 146_097;

/// A moment in UTC as people write it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Civil {
    pub year: i64,
    /// From 1.
    pub month: u32,
    /// From 1.
    pub day: u32,
    pub hour: u32,
    pub minute: u32,
    pub second: u32,
    pub ms: u32,
    /// Days since Monday.
    pub weekday: u32,
}

pub(super) const WEEKDAYS: [&str; 7] = [
    "Monday",
    "Tuesday",
    "Wednesday",
    "Thursday",
    "Friday",
    "Saturday",
    "Sunday",
];
pub(super) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

impl Civil {
    /// Returns the weekday's English name.
    pub fn weekday_name(&self) -> &'static str {
        WEEKDAYS[self.weekday as usize % 7]
    }

    /// Returns the month's English name.
    pub fn month_name(&self) -> &'static str {
        MONTHS[(self.month as usize + 11) % 12]
    }

    /// Returns the day's number in its year, from 1.
    pub fn day_of_year(&self) -> i64 {
        days_from_civil(self.year, self.month.into(), self.day.into())
            - days_from_civil(self.year, 1, 1)
            + 1
    }
}

/// Returns the moment this many milliseconds after the beginning of 1970.
pub fn civil_from_ms(ms: i64) -> Civil {
    let days = ms.div_euclid(DAY_MS);
    let of_day = ms.rem_euclid(DAY_MS);
    let day = EPOCH + SignedDuration::from_hours(days.rem_euclid(PERIOD_DAYS) * 24);
    Civil {
        year: i64::from(day.year()) + days.div_euclid(PERIOD_DAYS) * PERIOD_YEARS,
        month: day.month() as u32,
        day: day.day() as u32,
        hour: (of_day / 3_600_000) as u32,
        minute: (of_day / 60_000 % 60) as u32,
        second: (of_day / 1000 % 60) as u32,
        ms: (of_day % 1000) as u32,
        // 1 January 1970 was a Thursday.
        weekday: (days + 3).rem_euclid(7) as u32,
    }
}

/// Returns the milliseconds since 1970 of a moment. Numbers beyond their range roll over: February
/// 30 is March 1 or 2.
pub fn ms_from_civil(year: i64, month: i64, day: i64, [hour, minute, second, ms]: [i64; 4]) -> i64 {
    let days = days_from_civil(year, month, day);
    days * DAY_MS + hour * 3_600_000 + minute * 60_000 + second * 1000 + ms
}

fn days_from_civil(year: i64, month: i64, day: i64) -> i64 {
    let years = year - 1970 + (month - 1).div_euclid(12);
    let month = (month - 1).rem_euclid(12) + 1;
    let first = date(1970 + years.rem_euclid(PERIOD_YEARS) as i16, month as i8, 1);
    years.div_euclid(PERIOD_YEARS) * PERIOD_DAYS + first.duration_since(EPOCH).as_hours() / 24 + day
        - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn years_beyond_9999_are_those_of_java() {
        let day =
            |ms| Some(civil_from_ms(ms)).map(|at| (at.year, at.month, at.day, at.weekday_name()));
        assert_eq!(day(i64::MAX), Some((292_278_994, 8, 17, "Sunday")));
        assert_eq!(day(i64::MIN), Some((-292_275_055, 5, 16, "Sunday")));
        assert_eq!(
            ms_from_civil(292_278_994, 8, 17, [7, 12, 55, 807]),
            i64::MAX
        );
        assert_eq!(ms_from_civil(10_000, 1, 1, [0; 4]), 253_402_300_800_000);
        assert_eq!(ms_from_civil(1, 1, 1, [0; 4]), -62_135_596_800_000);
        assert_eq!(ms_from_civil(1970, 0, 32, [0; 4]), 0);
    }

    #[test]
    fn there_and_back() {
        for ms in (-3_000_000_000_000..3_000_000_000_000).step_by(7_654_321_987) {
            let at = civil_from_ms(ms);
            let time = [at.hour, at.minute, at.second, at.ms].map(i64::from);
            assert_eq!(
                ms_from_civil(at.year, at.month.into(), at.day.into(), time),
                ms
            );
        }
        assert_eq!(civil_from_ms(0).weekday_name(), "Thursday");
        assert_eq!(
            ms_from_civil(2024, 2, 30, [0; 4]),
            ms_from_civil(2024, 3, 1, [0; 4])
        );
    }
}
