//! Points in time, as term files and learning platforms write them.
//!
//! A wrong time can cost a student points, so a text that could be read in two ways is not read at
//! all. Time zones are fixed offsets, in minutes east of UTC.

mod words;

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use time::{Date, Month, OffsetDateTime, Time, Weekday};
use toml::value::{Datetime, Offset};
use unicode_normalization::UnicodeNormalization as _;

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

/// The years that a text may name. Later ones belong to other calendars: 2026 is 2569 in Thailand.
const YEARS: RangeInclusive<i32> = 1970..=2499;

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
        let time = time_of_day(time.hour, time.minute, time.second.unwrap_or(0))?;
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
        if words::has_ambiguous_capitals(text) {
            return None;
        }
        let lower: String = text.to_lowercase().nfc().collect();
        let (date, time_and_zone) = split_before_hour(&lower)?;
        let (time, rest) = parse_time(time_and_zone)?;
        let zone = if rest.is_empty() { zone } else { parse_zone(rest)? };

        let seconds = unix_seconds(parse_date(date, time.hour())?, time, zone)?;
        Some(Moment { seconds, text: text.to_owned() })
    }
}

/// Separates the date from the time of day, whose hour is the number before the first colon.
fn split_before_hour(text: &str) -> Option<(&str, &str)> {
    let (date_and_hour, _) = text.split_once(':')?;
    let date = date_and_hour.trim_end_matches(|c: char| c.is_ascii_digit());

    // `2026-10-09-04:00` may be a date with a time zone, and without a time.
    let may_be_zone =
        date.ends_with('-') && !date.contains('.') && parse_zone(&text[date.len() - 1..]).is_some();
    (!may_be_zone).then(|| text.split_at(date.len()))
}

/// Reads `friday, 9 october 2026`, `2026-10-09` or `09.10.2026`, unless one of its words could
/// change the meaning of the date or of the `hour` that follows it.
fn parse_date(text: &str, hour: u8) -> Option<Date> {
    let named_month = named_month(text, hour);
    for word in words::split(text) {
        // `de` is "of" before the name of a Spanish month, but AM in Hungarian.
        let word = if word == "de" && named_month.is_none() { "am" } else { word };
        let is_month = named_month.is_some() && parse_month(word) == named_month;
        if !is_month && !words::can_skip(word, hour) {
            return None;
        }
    }

    let numbers = text.split(|c: char| !c.is_ascii_digit()).filter(|digits| !digits.is_empty());
    let numbers: Vec<i32> = numbers.map(|digits| digits.parse().ok()).collect::<Option<_>>()?;
    match (&numbers[..], named_month) {
        (&[day, year], Some(month)) | (&[year, month, day], None) if YEARS.contains(&year) => {
            calendar_date(year, month, day)
        }
        (&[day, month, year], None) if YEARS.contains(&year) && is_day_first(text, day, month) => {
            calendar_date(year, month, day)
        }
        _ => None,
    }
}

/// The month that a date names. A word such as `mar`, which is also Tuesday in several languages,
/// counts only if there is no other.
fn named_month(text: &str, hour: u8) -> Option<i32> {
    let clear_words = words::split(text).filter(|word| !words::can_skip(word, hour));
    clear_words.chain(words::split(text)).find_map(parse_month)
}

/// Whether a numeric date that ends with its year begins with its `day`. A dot after that number
/// shows it. Another dot, as in `fri. 10/9/2026`, counts only if the order is not in doubt.
fn is_day_first(text: &str, day: i32, month: i32) -> bool {
    let from_day = text.trim_start_matches(|c: char| !c.is_ascii_digit());
    let after_day = from_day.trim_start_matches(|c: char| c.is_ascii_digit());
    after_day.trim_start().starts_with('.') || (text.contains('.') && (day > 12 || day == month))
}

/// The month, from 1, that a word names or abbreviates. A word that merely begins like a month does
/// not count: `mardi` means Tuesday.
fn parse_month(word: &str) -> Option<i32> {
    const SHORTEST_ABBREVIATION: usize = 3;
    let is_only_letters = word.chars().all(char::is_alphabetic);
    let word = fold(word);
    if !is_only_letters || word.len() < SHORTEST_ABBREVIATION {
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
            // `23:59 pm` is clear, but `23:59 am` contradicts itself.
            if hour > 12 && hour % 12 + hours != hour {
                return None;
            }
            hour = hour % 12 + hours;
            rest = after.trim();
            break;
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
    if offset.len() != "+hhmm".len() || !offset.starts_with(['+', '-']) {
        return None;
    }
    let hhmm: i64 = offset.parse().ok()?;
    let (hours, minutes) = (hhmm / 100, hhmm % 100);
    (hours.abs() <= 14 && minutes % 15 == 0 && minutes.abs() < 60).then_some(hours * 60 + minutes)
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
    Time::from_hms(hour, minute, if second == 60 { 59 } else { second }).ok()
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
    fn a_toml_time_may_leave_out_its_seconds() {
        let read = |text: &str| Moment::of_toml(&text.parse().unwrap()).unwrap().seconds;
        assert_eq!(read("2026-10-09T23:59-04:00"), DEADLINE);
        assert_eq!(read("2026-10-09T23:59:30-04:00"), DEADLINE + 30);
    }

    #[test]
    fn unclear_times_are_not_read() {
        assert_eq!(seconds("tiistai, 3. marraskuuta 2026, 9:00"), None, "November in Finnish");
        for text in ["9/10/2026 23:59", "2026-10-09", "2026-02-30 1:00", "2026-10-09 1:00 PST", ":"]
        {
            assert_eq!(seconds(text), None, "{text}");
        }
    }

    #[test]
    fn words_that_make_no_difference_are_skipped() {
        for text in [
            "2026年10月9日星期五 23:59",
            "2026年 10月 9日(金曜日) 23:59",
            "2026年 10月 09日(五) 23:59",
            "OCTOBER 9TH, 2026 AT 11:59 PM",
            "2026. 10. 9. (금) 오후 23:59",
            "pt., 9.10.2026, godz. 23:59",
            "perjantai 9.10.2026 klo 23:59",
            "пятница, 09.10.2026 г., 23:59",
            "am 9. Oktober 2026 um 23:59",
            "October 9th, 2026 at 23:59 PM",
            "2026-10-09-23:59",
        ] {
            assert_eq!(seconds(text), Some(DEADLINE), "{text}");
        }

        for (text, plain) in [
            ("2026-10-10 오전 11:30", "2026-10-10 11:30"),
            ("2026/10/10 下午12:30", "2026-10-10 12:30"),
            ("09.10.2026-12:00", "2026-10-09 12:00"),
            ("1° ottobre 2026, 9:00", "2026-10-01 9:00"),
            ("OCTOBER 2ND, 2026, 9:00", "2026-10-02 9:00"),
            ("10 de octubre de 2026, 12:30", "2026-10-10 12:30"),
            ("6 oct 2026 (mar) 9:00", "2026-10-06 9:00"),
            ("mar, 3 mar 2026, 9:00", "2026-03-03 9:00"),
            ("vie., 16/10/2026 9:00", "2026-10-16 9:00"),
        ] {
            assert_eq!(seconds(text), Some(seconds(plain).unwrap()), "{text}");
        }
    }

    #[test]
    fn no_word_or_sign_is_skipped_that_could_change_the_meaning() {
        for text in [
            // Parts of the day.
            "2026-10-10 오전 12:30",
            "2026/10/10 下午 11:30",
            "2026年10月10日晚上12:30",
            "2026. 10. 10. de. 12:30",
            "10.10.2026 gece 11:30",
            "PM 2026-10-10 11:30",
            "2026-10-10 p. m. 11:30",
            "evening of 10 October 2026, 11:30",
            "2026-10-10 23:30 AM",
            // Time zones.
            "UTC 2026-10-10 23:30",
            "2026-10-10 PT 23:30",
            "2026年10月10日 协调世界时 23:30",
            "2026-10-10+05:30",
            "2026-10-10 -04:00",
            "2026-10-10 23:30 12345",
            // Other dates.
            "2569-10-10 23:30",
            "mar., 6 ian. 2026, 23:30",
            "9 October November 2026 23:30",
            "Fri. 10/9/2026 23:30",
            "< 2026-10-10 23:30",
        ] {
            assert_eq!(seconds(text), None, "{text}");
        }
    }
}
