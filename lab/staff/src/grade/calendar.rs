//! Points in time, as term files and learning platforms write them.

use time::{Date, Month};
use toml::value::{Datetime, Offset};

/// The seconds of a late day.
pub const DAY: u64 = 24 * 60 * 60;

/// A point in time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Moment {
    /// Since 1970.
    pub seconds: u64,
    /// As its source wrote it.
    pub text: String,
}

impl Moment {
    /// `None` unless the value has a date, a time and a time zone.
    pub fn of_toml(value: &Datetime) -> Option<Moment> {
        let (date, time) = (value.date?, value.time?);
        let clock = [time.hour, time.minute, time.second];
        let seconds = seconds(date.year.into(), date.month, date.day, clock, zone_of(value)?)?;
        Some(Moment { seconds, text: value.to_string() })
    }
}

/// The time zone of a value, in minutes east of UTC.
pub fn zone_of(value: &Datetime) -> Option<i64> {
    Some(match value.offset? {
        Offset::Z => 0,
        Offset::Custom { minutes } => minutes.into(),
    })
}

/// The seconds since 1970. `clock` has hour, minute and second; `zone` is in minutes east of UTC.
fn seconds(year: i32, month: u8, day: u8, clock: [u8; 3], zone: i64) -> Option<u64> {
    let date = Date::from_calendar_date(year, Month::try_from(month).ok()?, day).ok()?;
    let local = date.with_hms(clock[0], clock[1], clock[2].min(59)).ok()?;
    u64::try_from(local.assume_utc().unix_timestamp() - 60 * zone).ok()
}
