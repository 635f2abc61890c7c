//! Recognises the ways in which people write a date, so that each of them finds the others.

use std::ops::RangeInclusive;

use crate::words::{Gap, Word, Words, is_digit};

/// Begins the term of a date.
pub(super) const DATE_SIGN: char = '#';
const YEARS: RangeInclusive<u32> = 1800..=2199;
/// A year of two digits is the first such year from this one on.
const FIRST_SHORT_YEAR: u32 = 1970;
/// The folded names of the months in English, German and French.
const MONTHS: [&str; 12] = [
    "january jan januar janvier",
    "february feb februar fevrier",
    "march mar marz mars",
    "april apr avril",
    "may mai",
    "june jun juni juin",
    "july jul juli juillet",
    "august aug aout",
    "september sep sept septembre",
    "october oct oktober okt octobre",
    "november nov novembre",
    "december dec dezember dez decembre",
];

#[derive(Clone, Copy)]
pub(super) struct Date {
    pub year: u32,
    pub month: u32,
    pub day: u32,
    /// Whether month and day may be the other way round, as in `3/4/2026`. `month` is then the first number.
    pub is_ambiguous: bool,
}

impl Date {
    fn new(year: u32, month: u32, day: u32) -> Option<Self> {
        let is_valid = YEARS.contains(&year) && (1..=12).contains(&month) && (1..=31).contains(&day);
        is_valid.then_some(Self { year, month, day, is_ambiguous: false })
    }

    /// Returns the date with month and day exchanged, if that is another date.
    pub(super) fn swapped(self) -> Option<Self> {
        if self.month == self.day { None } else { Self::new(self.year, self.day, self.month) }
    }

    pub(super) fn term(self) -> String {
        format!("{DATE_SIGN}{:04}{:02}{:02}", self.year, self.month, self.day)
    }
}

impl Words {
    /// Returns the date with which `words` begin.
    pub(super) fn leading_date(&self, words: &[Word]) -> Option<Date> {
        let [first, second, third, ..] = words else { return None };
        let has_number = self.text_of(first).starts_with(is_digit) || self.text_of(second).starts_with(is_digit);
        if !has_number || second.gap == Gap::Paragraph || third.gap == Gap::Paragraph {
            return None;
        }
        self.date_in_numbers(words).or_else(|| self.date_with_name(words)).or_else(|| self.date_with_units(words))
    }

    /// Returns the date, if the words are a date and nothing else.
    pub(super) fn as_date(&self) -> Option<Date> {
        match &self.words[..] {
            [_, _, _] => self.leading_date(&self.words),
            [_, _, _, _, _, unit] if self.text_of(unit).chars().count() == 1 => self.date_with_units(&self.words),
            _ => None,
        }
    }

    /// Reads `2026-03-14`, `14.3.2026`, `2026. 3. 14.` or `3/14/26`.
    fn date_in_numbers(&self, words: &[Word]) -> Option<Date> {
        let [first, second, third, after @ ..] = words else { return None };
        let gap = second.gap;
        if third.gap != gap || !matches!(gap, Gap::Hyphen | Gap::Slash | Gap::Dot | Gap::DotAndSpace) {
            return None;
        }
        let one = number(self.text_of(first))?;
        let two = number(self.text_of(second))?;
        let three = number(self.text_of(third))?;
        // Versions and IP addresses have short numbers, too.
        let stands_alone = first.gap != gap && after.first().is_none_or(|next| next.gap != gap);
        let year = match [first, second, third].map(|word| word.letters.len()) {
            [4, 1 | 2, 1 | 2] => return Date::new(one, two, three),
            [1 | 2, 1 | 2, 4] => three,
            [1 | 2, 1 | 2, 2] if stands_alone && gap == Gap::Slash => full_year(three),
            [2, 2, 2] if stands_alone && gap == Gap::Dot => full_year(three),
            _ => return None,
        };
        let day_first = Date::new(year, two, one);
        if matches!(gap, Gap::Dot | Gap::DotAndSpace) {
            return day_first;
        }
        Date::new(year, one, two).map(|date| Date { is_ambiguous: date.swapped().is_some(), ..date }).or(day_first)
    }

    /// Reads `14 March 2026`, `March 14th, 2026` or `14-Mar-26`.
    fn date_with_name(&self, words: &[Word]) -> Option<Date> {
        let [first, second, third, ..] = words else { return None };
        let year = match (number(self.text_of(third))?, third.letters.len()) {
            (year, 4) => year,
            (year, 2) if second.gap == Gap::Hyphen && third.gap == Gap::Hyphen => full_year(year),
            _ => return None,
        };
        let (day, name) = if self.text_of(first).starts_with(is_digit) { (first, second) } else { (second, first) };
        let day = self.text_of(day);
        let day = ["st", "nd", "rd", "th", "er"].into_iter().find_map(|end| day.strip_suffix(end)).unwrap_or(day);
        let name = self.text_of(name);
        if name.starts_with(is_digit) || !YEARS.contains(&year) {
            return None;
        }
        let month = MONTHS.iter().position(|names| names.split(' ').any(|known| known == name))?;
        Date::new(year, month as u32 + 1, number(day)?)
    }

    /// Reads `2026년 3월 14일` or `2026年3月14日`.
    fn date_with_units(&self, words: &[Word]) -> Option<Date> {
        let [year, year_unit, month, month_unit, day, day_unit, ..] = words else { return None };
        let counted = |count: &Word, unit: &Word, signs: [char; 2]| {
            if self.text_of(unit).starts_with(signs) { number(self.text_of(count)) } else { None }
        };
        Date::new(
            counted(year, year_unit, ['년', '年'])?,
            counted(month, month_unit, ['월', '月'])?,
            counted(day, day_unit, ['일', '日'])?,
        )
    }
}

fn number(word: &str) -> Option<u32> {
    word.parse().ok()
}

fn full_year(short: u32) -> u32 {
    FIRST_SHORT_YEAR + (short + 100 - FIRST_SHORT_YEAR % 100) % 100
}
