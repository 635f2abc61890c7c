//! Shows the number in a cell as its format code says (ECMA-376, part 1, 18.8.31). Colours, currencies and conditions
//! are left out. A date is followed by its ISO date, because what people see of it depends on their country.

use time::{Date, PlainDateTime, SignedDuration};

const ISO_DATE: &str = "yyyy-mm-dd";
const SECONDS_PER_DAY: f64 = 86_400.0;
/// Excel keeps this many digits.
const DIGITS_MAX: usize = 15;

/// The day from which a workbook counts, as a Julian day.
#[derive(Clone, Copy, Default)]
pub(super) enum Epoch {
    #[default]
    Year1900 = 2_415_019,
    Year1904 = 2_416_481,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Token {
    /// A letter or a placeholder in lower case, and how often it is repeated.
    Code(char, usize),
    Literal(char),
    HalfOfDay,
}

/// Returns the code of a format that files only name by its number.
pub(super) fn built_in(id: u32) -> &'static str {
    match id {
        1 => "0",
        2 => "0.00",
        3 | 5 | 6 | 37 | 38 | 41 | 42 => "#,##0",
        4 | 7 | 8 | 39 | 40 | 43 | 44 => "#,##0.00",
        9 => "0%",
        10 => "0.00%",
        14 | 27..=31 | 34..=36 | 50..=58 => ISO_DATE,
        15 => "d-mmm-yy",
        16 => "d-mmm",
        17 => "mmm-yy",
        18 => "h:mm AM/PM",
        19 => "h:mm:ss AM/PM",
        20 | 32 => "h:mm",
        21 | 33 => "h:mm:ss",
        22 => "yyyy-mm-dd h:mm",
        45 | 47 => "mm:ss",
        46 => "[h]:mm:ss",
        _ => "",
    }
}

pub(super) fn shown(value: &str, code: &str, epoch: Epoch) -> String {
    let Some(number) = value.parse::<f64>().ok().filter(|number| number.is_finite()) else { return value.to_owned() };
    let tokens = tokens(code);
    let is_time = tokens.iter().any(|token| matches!(token, Token::Code('y' | 'm' | 'd' | 'h' | 'H' | 's', _)));
    let formatted = if is_time { shown_time(number, &tokens, epoch) } else { shown_number(number, &tokens) };
    formatted.unwrap_or_else(|| {
        // The file has 17 digits, such as 0.30000000000000004.
        let rounded = format!("{number:.precision$e}", precision = DIGITS_MAX - 1).parse::<f64>().unwrap_or(number);
        if value.contains('.') && rounded.abs() < 1e15 { rounded.to_string() } else { value.to_owned() }
    })
}

/// Parses the section for positive numbers. Elapsed hours become the code `H`.
fn tokens(code: &str) -> Vec<Token> {
    let mut tokens = Vec::new();
    let mut characters = code.chars();
    loop {
        let rest = characters.as_str();
        if rest.get(..5).is_some_and(|word| word.eq_ignore_ascii_case("am/pm")) {
            tokens.push(Token::HalfOfDay);
            characters = rest[5..].chars();
            continue;
        }
        match characters.next().map(|character| character.to_ascii_lowercase()) {
            None | Some(';') => return tokens,
            Some('"') => tokens.extend(characters.by_ref().take_while(|next| *next != '"').map(Token::Literal)),
            Some('\\') => tokens.extend(characters.next().map(Token::Literal)),
            Some('_' | '*') => tokens.extend(characters.next().map(|_| Token::Literal(' '))),
            Some('[') => {
                let inside: String = characters.by_ref().take_while(|next| *next != ']').collect();
                if matches!(inside.as_str(), "h" | "hh" | "H" | "HH") {
                    tokens.push(Token::Code('H', inside.len()));
                }
            }
            Some(letter) => match tokens.last_mut() {
                Some(Token::Code(last, count)) if *last == letter => *count += 1,
                _ => tokens.push(Token::Code(letter, 1)),
            },
        }
    }
}

/// Returns `None` for the general format, and for fractions, exponents and numbers in thousands.
fn shown_number(number: f64, tokens: &[Token]) -> Option<String> {
    let mut pattern = String::new();
    for token in tokens {
        if let Token::Code(sign, count) = token {
            pattern.extend(std::iter::repeat_n(*sign, *count));
        }
    }
    if !pattern.contains(['0', '#']) || pattern.contains(['e', '/']) || pattern.trim_end().ends_with(',') {
        return None;
    }
    let (whole, fraction) = pattern.split_once('.').unwrap_or((&pattern, ""));
    let percent = if pattern.contains('%') { "%" } else { "" };
    let decimals = fraction.matches(['0', '#']).count().min(DIGITS_MAX);
    let scale = 10_f64.powi(decimals as i32);
    let value = if percent.is_empty() { number.abs() } else { 100.0 * number.abs() };
    let digits = format!("{:.decimals$}", (value * scale).round() / scale);
    let (integer, decimal) = digits.split_once('.').unwrap_or((&digits, ""));
    let integer = format!("{integer:0>width$}", width = whole.matches('0').count().min(2 * DIGITS_MAX));
    let is_digit = |token: &Token| matches!(token, Token::Code('0' | '#', _));
    let mut shown = String::from(if number < 0.0 { "-" } else { "" });
    shown.push_str(label(tokens.split(is_digit).next()?).trim_start());
    for (index, digit) in integer.char_indices() {
        if index > 0 && whole.contains(',') && (integer.len() - index).is_multiple_of(3) {
            shown.push(',');
        }
        shown.push(digit);
    }
    let kept = decimal.trim_end_matches('0').len().max(fraction.matches('0').count()).min(decimal.len());
    let point = if kept > 0 { "." } else { "" };
    let unit = label(tokens.rsplit(is_digit).next()?);
    Some(format!("{shown}{point}{}{percent}{}", &decimal[..kept], unit.trim_end()))
}

/// Returns the text before or after a number, such as `INV-` or ` kg`, unless it has only signs.
fn label(tokens: &[Token]) -> String {
    let character = |token: &Token| match *token {
        Token::Literal(character) | Token::Code(character @ ('-' | ' '), _) => Some(character),
        _ => None,
    };
    let label: String = tokens.iter().filter_map(character).collect();
    if label.contains(char::is_alphanumeric) { label } else { String::new() }
}

fn shown_time(days: f64, tokens: &[Token], epoch: Epoch) -> Option<String> {
    if days < 0.0 || days.is_nan() {
        return None;
    }
    let seconds = (days * SECONDS_PER_DAY).round() as i64;
    let first_day = Date::from_julian_day(epoch as i32).ok()?;
    let time = first_day.midnight().checked_add(SignedDuration::seconds(seconds))?;
    let has_half_of_day = tokens.contains(&Token::HalfOfDay);
    let is_field = |token: &&Token| matches!(token, Token::Code('y' | 'm' | 'd' | 'h' | 'H' | 's', _));
    let mut shown = String::new();
    let mut has_date = false;
    for (index, token) in tokens.iter().enumerate() {
        let is_minute = || {
            matches!(tokens[..index].iter().rfind(is_field), Some(Token::Code('h' | 'H', _)))
                || matches!(tokens[index + 1..].iter().find(is_field), Some(Token::Code('s', _)))
        };
        let padded = |number: i64, count: usize| format!("{number:0width$}", width = count.min(2));
        let piece = match *token {
            Token::Code('m', count) if is_minute() => padded(time.minute().into(), count),
            Token::Code(letter @ ('y' | 'm' | 'd'), count) => {
                has_date = true;
                date_field(time, letter, count)
            }
            Token::Code('h', count) if has_half_of_day => padded(((time.hour() + 11) % 12 + 1).into(), count),
            Token::Code('h', count) => padded(time.hour().into(), count),
            Token::Code('H', count) => padded(seconds / 3600, count),
            Token::Code('s', count) => padded(time.second().into(), count),
            Token::HalfOfDay => String::from(if time.hour() < 12 { "AM" } else { "PM" }),
            // Eras and the names of days in other languages.
            Token::Code(letter, _) if letter.is_ascii_alphabetic() => String::new(),
            Token::Code(sign, _) | Token::Literal(sign) => sign.to_string(),
        };
        shown.push_str(&piece);
    }
    let iso = format!("{:04}-{:02}-{:02}", time.year(), u8::from(time.month()), time.day());
    Some(if has_date && !shown.contains(&iso) { format!("{shown} ({iso})") } else { shown })
}

fn date_field(time: PlainDateTime, letter: char, count: usize) -> String {
    let (number, name) = match letter {
        'y' if count > 2 => return time.year().to_string(),
        'y' => return format!("{:02}", time.year() % 100),
        'm' => (u8::from(time.month()), time.month().to_string()),
        _ => (time.day(), time.weekday().to_string()),
    };
    match count {
        1 | 2 => format!("{number:0count$}"),
        3 => name[..3].to_owned(),
        _ => name,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_dates_are_shown_by_their_codes() {
        for (value, code, expected) in [
            ("0.30000000000000004", "General", "0.3"),
            ("8801234567890123456", "", "8801234567890123456"),
            ("-1234.5", r#"#,##0.00\ "€";[Red]\-#,##0.00"#, "-1,234.50"),
            ("1250000", r#"_-[$₩-412]* #,##0_-"#, "1,250,000"),
            ("77", r#""INV-2026-"0000"#, "INV-2026-0077"),
            ("1000", r#"#,##0"원"_)"#, "1,000원"),
            ("2.5", "0.0##", "2.5"),
            ("0.195", "0.0%", "19.5%"),
            ("1012345678", r"000\-0000\-0000", "01012345678"),
            ("46095", "DD.MM.YYYY", "14.03.2026 (2026-03-14)"),
            ("46095", r#"[$-412]yyyy"년" m"월" d"일""#, "2026년 3월 14일 (2026-03-14)"),
            ("46095.5625", "ddd, mmmm d h:mm AM/PM", "Sat, March 14 1:30 PM (2026-03-14)"),
            ("1.5", "[h]:mm:ss", "36:00:00"),
            ("1e300", ISO_DATE, "1e300"),
        ] {
            assert_eq!(shown(value, code, Epoch::Year1900), expected);
        }
        assert_eq!(shown("44633", ISO_DATE, Epoch::Year1904), "2026-03-14");
    }
}
