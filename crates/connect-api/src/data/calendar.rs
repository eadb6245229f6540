//! Days and times in UTC by the Gregorian calendar.

/// Milliseconds of a day.
pub const DAY_MS: i64 = 86_400_000;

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

pub(super) const WEEKDAYS: [&str; 7] =
    ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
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
    /// The weekday's English name.
    pub fn weekday_name(&self) -> &'static str {
        WEEKDAYS[self.weekday as usize % 7]
    }

    /// The month's English name.
    pub fn month_name(&self) -> &'static str {
        MONTHS[(self.month as usize + 11) % 12]
    }

    /// The day's number in its year, from 1.
    pub fn day_of_year(&self) -> i64 {
        days_from_civil(self.year, self.month.into(), self.day.into()) - days_from_civil(self.year, 1, 1) + 1
    }
}

/// The moment this many milliseconds after the beginning of 1970.
pub fn civil_from_ms(ms: i64) -> Civil {
    let (days, of_day) = (ms.div_euclid(DAY_MS), ms.rem_euclid(DAY_MS));
    // Years begin in March here, so that the leap day is a year's last one.
    let shifted = days + 719_468;
    let era = shifted.div_euclid(146_097);
    let of_era = shifted.rem_euclid(146_097);
    let year_of_era = (of_era - of_era / 1460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * of_year + 2) / 153;
    let month = if month_from_march < 10 { month_from_march + 3 } else { month_from_march - 9 };
    Civil {
        year: year_of_era + era * 400 + i64::from(month <= 2),
        month: month as u32,
        day: (of_year - (153 * month_from_march + 2) / 5 + 1) as u32,
        hour: (of_day / 3_600_000) as u32,
        minute: (of_day / 60_000 % 60) as u32,
        second: (of_day / 1000 % 60) as u32,
        ms: (of_day % 1000) as u32,
        weekday: (days + 3).rem_euclid(7) as u32,
    }
}

/// Milliseconds since 1970 of a moment. Numbers beyond their range count on: February 30 is March 1 or 2.
pub fn ms_from_civil(year: i64, month: i64, day: i64, [hour, minute, second, ms]: [i64; 4]) -> i64 {
    let days = days_from_civil(year, month, day);
    days * DAY_MS + hour * 3_600_000 + minute * 60_000 + second * 1000 + ms
}

fn days_from_civil(year: i64, month: i64, day: i64) -> i64 {
    let (year, month) = (year + (month - 1).div_euclid(12), (month - 1).rem_euclid(12) + 1);
    let year = year - i64::from(month <= 2);
    let (era, year_of_era) = (year.div_euclid(400), year.rem_euclid(400));
    let of_year = (153 * (if month > 2 { month - 3 } else { month + 9 }) + 2) / 5 + day - 1;
    era * 146_097 + year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + of_year - 719_468
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_and_back() {
        for ms in (-3_000_000_000_000..3_000_000_000_000).step_by(7_654_321_987) {
            let at = civil_from_ms(ms);
            let time = [at.hour, at.minute, at.second, at.ms].map(i64::from);
            assert_eq!(ms_from_civil(at.year, at.month.into(), at.day.into(), time), ms);
        }
        assert_eq!(civil_from_ms(0).weekday_name(), "Thursday");
        assert_eq!(ms_from_civil(2024, 2, 30, [0; 4]), ms_from_civil(2024, 3, 1, [0; 4]));
    }
}
