//! Dates as clients write them. Their libraries follow RFC 1123, RFC 5322 or ISO 8601 loosely, and a condition whose date
//! is not understood is ignored. A date without a zone is in UTC.

use time::format_description::well_known::Iso8601;
use time::{Date, Month, OffsetDateTime, PrimitiveDateTime, Time, UtcOffset};

const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

/// Names of zones with their hours east of Greenwich (RFC 5322 §4.3). Other names are ambiguous.
const ZONES: [(&str, i8); 12] = [
    ("gmt", 0),
    ("utc", 0),
    ("ut", 0),
    ("z", 0),
    ("edt", -4),
    ("est", -5),
    ("cdt", -5),
    ("cst", -6),
    ("mdt", -6),
    ("mst", -7),
    ("pdt", -7),
    ("pst", -8),
];

pub(super) fn parse(text: &str) -> Option<OffsetDateTime> {
    parse_with_month_name(text).or_else(|| parse_iso_8601(text))
}

/// Parses `Tue, 3 Mar 2020 10:00:00 +0000`, whatever the order of its words. The weekday is not checked.
pub(super) fn parse_with_month_name(text: &str) -> Option<OffsetDateTime> {
    // JavaScript appends the name of the zone in parentheses, and old browsers append `; length=…`.
    let text = text.split(['(', ';']).next()?.to_ascii_lowercase();
    let mut numbers = Vec::new();
    let mut month = None;
    let mut time = None;
    let mut zone = None;
    for word in words(&text) {
        let abbreviates = |name: &&str| word.len() >= 3 && name.starts_with(word);
        let is_repeated = if WEEKDAYS.iter().any(abbreviates) {
            false
        } else if let Some(index) = MONTHS.iter().position(abbreviates) {
            month.replace(Month::January.nth_next(u8::try_from(index).ok()?)).is_some()
        } else if !begins_with_digit(word) {
            zone.replace(parse_zone(word)?).is_some()
        } else if word.contains(':') {
            time.replace(parse_time(word)?).is_some()
        } else {
            numbers.push(word);
            false
        };
        if is_repeated {
            return None;
        }
    }
    let [day, year] = numbers[..] else { return None };
    let date = Date::from_calendar_date(parse_year(year)?, month?, day.parse().ok()?).ok()?;
    Some(date.with_time(time?).assume_offset(zone.unwrap_or(UtcOffset::UTC)))
}

/// Splits a date into words. RFC 850 joins day, month and year with hyphens. Elsewhere, a hyphen is the sign of a zone.
fn words(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split([' ', '\t', ',']).filter(|word| !word.is_empty());
    words.flat_map(|word| word.splitn(if begins_with_digit(word) { 3 } else { 1 }, '-'))
}

fn begins_with_digit(word: &str) -> bool {
    word.starts_with(|first: char| first.is_ascii_digit())
}

fn parse_year(text: &str) -> Option<i32> {
    let year: i32 = text.parse().ok()?;
    match text.len() {
        2 if year < 70 => Some(2000 + year),
        2 => Some(1900 + year),
        4 => Some(year),
        _ => None,
    }
}

/// Parses a time of day. The seconds may be missing, or have a fraction.
fn parse_time(text: &str) -> Option<Time> {
    let (hour, rest) = text.split_once(':')?;
    let (minute, second) = rest.split_once(':').unwrap_or((rest, "0"));
    Time::parse(&format!("T{hour:0>2}:{minute:0>2}:{second:0>2}"), &Iso8601::DEFAULT).ok()
}

/// Parses `gmt`, `+0900`, `+09:00`, `+09` or `gmt+0900`.
fn parse_zone(text: &str) -> Option<UtcOffset> {
    if let Some((_, hours)) = ZONES.iter().find(|(name, _)| *name == text) {
        return UtcOffset::from_hms(*hours, 0, 0).ok();
    }
    let offset = text.strip_prefix("gmt").or(text.strip_prefix("utc")).unwrap_or(text);
    let sign = if offset.starts_with('-') { -1 } else { 1 };
    let digits = offset.strip_prefix(['+', '-'])?.replacen(':', "", 1);
    if !matches!(digits.len(), 2 | 4) || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let (hours, minutes) = digits.split_at(2);
    let minutes: i8 = if minutes.is_empty() { 0 } else { minutes.parse().ok()? };
    UtcOffset::from_hms(sign * hours.parse::<i8>().ok()?, sign * minutes, 0).ok()
}

/// Parses the basic and the extended format. The time and the zone may be missing, and a space may stand for the `T`.
fn parse_iso_8601(text: &str) -> Option<OffsetDateTime> {
    // Java appends the name of the zone in brackets.
    let text = text.split('[').next()?.trim().to_ascii_lowercase();
    let Some((date, rest)) = text.split_once(['t', ' ']) else {
        // A date without hyphens could be any number, so it is refused.
        let date = Date::parse(&text, &Iso8601::DEFAULT).ok()?;
        return text.contains('-').then(|| date.midnight().assume_utc());
    };
    let is_in_time = |character: char| character.is_ascii_digit() || matches!(character, ':' | '.' | ',');
    let (time, zone) = rest.split_at(rest.find(|character| !is_in_time(character)).unwrap_or(rest.len()));
    // Go appends the name of the zone to its offset.
    let zone = zone.split_whitespace().next().map_or(Some(UtcOffset::UTC), parse_zone)?;
    Some(PrimitiveDateTime::parse(&format!("{date}T{time}"), &Iso8601::DEFAULT).ok()?.assume_offset(zone))
}

#[cfg(test)]
mod tests {
    use crate::http::timestamp::{parse_date, parse_date_rounding_up};

    /// 3 March 2020, 10:00 UTC.
    const MOMENT: u64 = 1_583_229_600;

    #[test]
    fn each_library_spells_the_same_moment() {
        for text in [
            "Tue, 03 Mar 2020 10:00:00 GMT",
            "Tue, 3 Mar 2020 10:00:00 GMT",
            "Tue,  3 Mar 2020 10:00:00 GMT",
            "Tue, 03 Mar 2020 10:00:00 +0000",
            "Tue, 03 Mar 2020 10:00:00 -0000",
            "Tue, 03 Mar 2020 10:00:00 UTC",
            "Tue, 03 Mar 2020 10:00:00 GMT+00:00",
            "Tue, 03 Mar 2020 19:00:00 +0900",
            "Tue, 03 Mar 2020 6:30:00 -0330",
            "Tue, 03 Mar 2020 05:00:00 EST",
            "Tue, 03 Mar 2020 10:00:00.250 GMT",
            "Tue, 03 Mar 2020 10:00:00 GMT; length=5",
            "Mon, 03 MARCH 2020 10:00 gmt",
            "3 Mar 2020 10:00:00",
            "Tuesday, 03-Mar-20 10:00:00 GMT",
            "Tue Mar  3 10:00:00 2020",
            "Tue Mar 03 10:00:00 UTC 2020",
            "Tue Mar 03 2020 11:00:00 GMT+0100 (Central European Standard Time)",
            "2020-03-03T10:00:00Z",
            "2020-03-03T10:00:00",
            "2020-03-03T10:00Z",
            "2020-03-03T10:00:00.123456789Z",
            "2020-03-03T19:00:00+0900",
            "2020-03-03T05:00:00-05",
            "2020-03-03T19:00:00+09:00[Asia/Seoul]",
            "2020-03-03 10:00:00+00:00",
            "2020-03-03 10:00:00 +0000 UTC",
            "20200303T100000Z",
        ] {
            assert_eq!(parse_date(text), Some(MOMENT), "{text}");
        }
        assert_eq!(parse_date("2020-03-03"), Some(MOMENT - 10 * 3600));
        assert_eq!(parse_date("Fri, 01 Jan 1960 00:00:00 GMT"), Some(0));
        assert_eq!(parse_date_rounding_up("2020-03-03T10:00:00.001"), Some(MOMENT + 1));
    }

    #[test]
    fn ambiguous_dates_are_refused() {
        for text in [
            "",
            "yesterday",
            "20200303",
            "03/03/2020 10:00:00",
            "Tue, 03 Mar 2020",
            "Tue, 30 Feb 2020 10:00:00 GMT",
            "Tue, 03 Mar 2020 25:00:00 GMT",
            "Tue, 03 Mar 2020 10:00:00 IST",
            "Tue, 03 Mar 2020 10:00:00 PM",
            "Tue, 03 Mar 2020 10:00:00 +é0",
            "Tue, 03 Mar 2020 10:00:00 GMT,Wed, 04 Mar 2020 10:00:00 GMT",
            "2020-03-03T10:00:00+9999",
            "9bb58f26192e4ba00f01e2e7b136bbd8-2",
        ] {
            assert_eq!(parse_date(text), None, "{text}");
        }
    }
}
