//! Points in time, as term files and learning platforms write them.
//!
//! A wrong time can cost a student points, so a text that could be read in two ways is not read at
//! all. Time zones are fixed offsets, in minutes east of UTC.

use serde::{Deserialize, Serialize};
use time::{Date, Month, OffsetDateTime, Time, Weekday};
use toml::value::{Datetime, Offset};

use crate::grade::students::names::fold;

/// The months in English, German, French, Spanish, Italian, Portuguese and Dutch, without accents.
const MONTHS: [&str; 12] = [
    "january januar janner janvier enero gennaio janeiro januari",
    "february februar fevrier febrero febbraio fevereiro februari",
    "march marz mars marzo marco maart",
    "april avril abril aprile",
    "may mai mayo maggio maio mei",
    "june juni juin junio giugno junho",
    "july juli juillet julio luglio julho",
    "august aout agosto augustus",
    "september septembre septiembre settembre setembro",
    "october oktober octobre octubre ottobre outubro",
    "november novembre noviembre novembro",
    "december dezember decembre diciembre dicembre dezembro",
];

// Lengths of time, in seconds. A late day always has 24 hours.
pub const MINUTE: u64 = 60;
pub const HOUR: u64 = 60 * MINUTE;
pub const DAY: u64 = 24 * HOUR;

/// A point in time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    /// Seconds since the Unix epoch.
    pub seconds: u64,
    /// The time as it was written in the source.
    pub text: String,
}

impl Moment {
    /// Converts a TOML time. Returns `None` unless it has a date, a time of day and a time zone.
    pub fn of_toml(value: &Datetime) -> Option<Moment> {
        let date = value.date?;
        let date = calendar_date(date.year.into(), date.month.into(), date.day.into())?;
        let time = value.time?;
        let time = time_of_day(time.hour, time.minute, time.second)?;
        let seconds = unix_seconds(date, time, zone_of(value)?)?;
        Some(Moment { seconds, text: value.to_string() })
    }

    /// Whether `text` lacks a time zone, in which case its meaning depends on the zone assumed.
    pub fn is_local(&self) -> bool {
        // Any two different zones would do.
        Moment::parse(&self.text, 0) != Moment::parse(&self.text, 60)
    }

    /// Reads a date with a time: `2026-10-09 23:59:00 -0400`, `09.10.2026 23:59`, or Moodle's
    /// `Friday, 9 October 2026, 11:59 PM`. Without a time zone, it is in `zone`, which is in
    /// minutes east of UTC. `None` for other forms, such as the ambiguous `9/10/2026`.
    pub fn parse(text: &str, zone: i64) -> Option<Moment> {
        let lower = text.to_lowercase();
        let (date, time_and_zone) = split_before_hour(&lower)?;
        let (time, rest) = parse_time(time_and_zone)?;
        let zone = if rest.is_empty() { zone } else { parse_zone(rest)? };

        let seconds = unix_seconds(parse_date(date)?, time, zone)?;
        Some(Moment { seconds, text: text.to_owned() })
    }
}

/// Separates the date from the time of day, whose hour is the number before the first colon.
fn split_before_hour(text: &str) -> Option<(&str, &str)> {
    let (date_and_hour, _) = text.split_once(':')?;
    let date = date_and_hour.trim_end_matches(|c: char| c.is_ascii_digit());
    Some(text.split_at(date.len()))
}

/// Reads `friday, 9 october 2026`, `2026-10-09` or `09.10.2026`.
fn parse_date(text: &str) -> Option<Date> {
    let numbers: Vec<i32> = text
        .split(|c: char| !c.is_ascii_digit())
        .filter_map(|digits| digits.parse().ok())
        .collect();
    let named_month = text.rsplit(|c: char| !c.is_alphabetic()).find_map(parse_month);

    match (&numbers[..], named_month) {
        (&[day, year @ 1970..=9999], Some(month)) | (&[year @ 1970..=9999, month, day], None) => {
            calendar_date(year, month, day)
        }
        (&[day, month, year @ 1970..=9999], None) if text.contains('.') => {
            calendar_date(year, month, day)
        }
        _ => None,
    }
}

/// The month, from 1, that a word names or abbreviates. A word that merely begins like a month does
/// not count: `mardi` means Tuesday.
fn parse_month(word: &str) -> Option<i32> {
    const SHORTEST_ABBREVIATION: usize = 3;
    let word = fold(word);
    if word.len() < SHORTEST_ABBREVIATION {
        return None;
    }

    let mut matches =
        (1..).zip(MONTHS).filter(|(_, names)| names.split(' ').any(|name| name.starts_with(&word)));
    match (matches.next(), matches.next()) {
        (Some((month, _)), None) => Some(month),
        _ => None,
    }
}

/// Reads `23:59:00.365`, `11:59 pm` or `23:59 uhr`. Also returns the text that follows it.
fn parse_time(text: &str) -> Option<(Time, &str)> {
    let end = text.find(|c: char| !c.is_ascii_digit() && !":.".contains(c));
    let (clock, rest) = text.split_at(end.unwrap_or(text.len()));
    let mut fields = clock.split([':', '.']);
    let mut hour: u8 = fields.next()?.parse().ok()?;
    let minute = fields.next()?.parse().ok()?;
    let second = fields.next().unwrap_or("0").parse().ok()?;

    let mut rest = rest.trim().trim_end_matches("uhr");
    for (half, hours) in [("am", 0), ("pm", 12)] {
        if let Some(after) = rest.strip_prefix(half) {
            hour = hour % 12 + hours;
            rest = after.trim();
        }
    }
    Some((time_of_day(hour, minute, second)?, rest))
}

/// Reads `utc`, `-0400` or `+05:30`. Abbreviations such as `pst` are ambiguous.
fn parse_zone(text: &str) -> Option<i64> {
    if ["z", "utc", "gmt"].contains(&text) {
        return Some(0);
    }
    let offset = text.replace(':', "");
    if offset.len() != "+hhmm".len() {
        return None;
    }
    let hhmm: i64 = offset.parse().ok()?;
    Some(hhmm / 100 * 60 + hhmm % 100)
}

/// Whether daylight saving time ends somewhere between two times, in seconds since 1970. It does on
/// the last Sunday of October in Europe, the first of November in North America, and the first of
/// April in Australia and New Zealand. A term file names no region, so all three count.
pub fn clocks_may_go_back(from: u64, to: u64) -> bool {
    // The days here are UTC days. Sunday morning in New Zealand is still Saturday in UTC, so extend
    // the range by half a day to include that Sunday. There is no need to search more than a year.
    let first_day = from / DAY;
    let last_day = to.saturating_add(DAY / 2) / DAY;
    (first_day..=last_day).take(366).filter_map(date_of_day).any(ends_daylight_saving)
}

/// The date of a day that is counted from 1 January 1970.
fn date_of_day(day: u64) -> Option<Date> {
    let seconds = i64::try_from(day * DAY).ok()?;
    Some(OffsetDateTime::from_unix_timestamp(seconds).ok()?.date())
}

fn ends_daylight_saving(date: Date) -> bool {
    let is_week_of_change = match date.month() {
        Month::October => (25..=31).contains(&date.day()),
        Month::November | Month::April => (1..=7).contains(&date.day()),
        _ => false,
    };
    is_week_of_change && date.weekday() == Weekday::Sunday
}

/// The time zone of a value, in minutes east of UTC.
pub fn zone_of(value: &Datetime) -> Option<i64> {
    Some(match value.offset? {
        Offset::Z => 0,
        Offset::Custom { minutes } => minutes.into(),
    })
}

fn calendar_date(year: i32, month: i32, day: i32) -> Option<Date> {
    let month = Month::try_from(u8::try_from(month).ok()?).ok()?;
    Date::from_calendar_date(year, month, day.try_into().ok()?).ok()
}

/// A leap second counts as the second before it.
fn time_of_day(hour: u8, minute: u8, second: u8) -> Option<Time> {
    Time::from_hms(hour, minute, second.min(59)).ok()
}

/// The seconds since 1970 of a local time in `zone`.
fn unix_seconds(date: Date, time: Time, zone: i64) -> Option<u64> {
    u64::try_from(date.with_time(time).assume_utc().unix_timestamp() - 60 * zone).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-10-09 23:59 at UTC-4.
    const DEADLINE: u64 = 1_791_604_740;

    /// Parses a time, which is at UTC-4 unless it names a zone.
    fn seconds(text: &str) -> Option<u64> {
        Moment::parse(text, -4 * 60).map(|moment| moment.seconds)
    }

    #[test]
    fn the_times_of_platforms_are_read() {
        for text in [
            "2026-10-09 23:59",
            "2026-10-09T20:59:00.365935-07:00",
            "2026-10-10 09:29:00 +0530",
            "2026-10-10 03:59:00.000000000 Z",
            "Friday, 9 October 2026, 11:59 PM",
            "Friday, October 9, 2026, 11:59\u{202f}pm",
            "09.10.2026 23:59",
            "Freitag, 9. Oktober 2026, 23:59 Uhr",
            "vendredi 9 octobre 2026, 23:59",
            "viernes, 9 de octubre de 2026, 23:59",
        ] {
            assert_eq!(seconds(text), Some(DEADLINE), "{text}");
        }

        assert_eq!(seconds("mardi 7 avril 2026, 9:00"), seconds("2026-04-07 9:00"));
        assert_eq!(seconds("10 Oct 2026 12:00 AM"), Some(DEADLINE + MINUTE));
    }

    #[test]
    fn unclear_times_are_not_read() {
        assert_eq!(seconds("tiistai, 3. marraskuuta 2026, 9:00"), None, "November in Finnish");
        for text in ["9/10/2026 23:59", "2026-10-09", "2026-02-30 1:00", "2026-10-09 1:00 PST", ":"]
        {
            assert_eq!(seconds(text), None, "{text}");
        }
    }
}
