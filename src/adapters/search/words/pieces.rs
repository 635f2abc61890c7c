//! Splits a query into the pieces that may be anywhere in a file: phrases in quotes, identifiers that people type with
//! spaces, and single words.

use crate::words::{Words, is_digit};

const QUOTES: [char; 11] = ['"', '“', '”', '„', '＂', '«', '»', '「', '」', '『', '』'];
/// The length of the groups in which an IBAN is printed (ISO 13616). Other long numbers have no longer groups.
pub(super) const GROUP_BYTES: usize = 4;
const IBAN_GROUPS_MIN: usize = 4;
/// Fewer digits are more often several numbers than one.
const GROUPED_DIGITS_MIN: usize = 7;

/// Returns the pieces, and tells which of them were in quotes. A quote without a partner is an ordinary sign.
pub(super) fn pieces(text: &str) -> Vec<(String, bool)> {
    let between_quotes: Vec<&str> = text.split(QUOTES).collect();
    let mut pieces = Vec::new();
    for (index, piece) in between_quotes.iter().enumerate() {
        if index % 2 == 1 && index + 1 < between_quotes.len() {
            pieces.push((piece.trim().to_owned(), true));
            continue;
        }
        let words: Vec<&str> = piece.split_whitespace().collect();
        let mut rest = words.as_slice();
        while !rest.is_empty() {
            let count = date_words(rest).or_else(|| iban_words(rest)).or_else(|| number_words(rest));
            let (together, after) = rest.split_at(count.unwrap_or(1));
            pieces.push((together.join(" "), false));
            rest = after;
        }
    }
    pieces
}

/// Returns whether a word begins with the code of a country and two check digits.
pub(super) fn begins_like_iban(word: &str) -> bool {
    word.as_bytes().get(..GROUP_BYTES).is_some_and(|start| {
        start[..2].iter().all(u8::is_ascii_alphabetic) && start[2..].iter().all(u8::is_ascii_digit)
    })
}

/// Counts the first words if they are a date like `14 March 2026`.
fn date_words(words: &[&str]) -> Option<usize> {
    let date = words.get(..3)?;
    Words::new(&date.join(" ")).as_date().map(|_| date.len())
}

/// Counts the first words if they are an IBAN. Only the second group, the code of a bank, may have no digit.
fn iban_words(words: &[&str]) -> Option<usize> {
    let mut count = 0;
    for (index, word) in words.iter().enumerate() {
        if word.len() > GROUP_BYTES || (index != 1 && !word.contains(is_digit)) {
            break;
        }
        count += 1;
        if word.len() < GROUP_BYTES {
            break;
        }
    }
    (count >= IBAN_GROUPS_MIN && begins_like_iban(words[0])).then_some(count)
}

/// Counts the first words if they are one number, like `+49 30 123456`, `(415) 555-2671` or `010 1234 5678`.
fn number_words(words: &[&str]) -> Option<usize> {
    let digits = |word: &&str| word.matches(is_digit).count();
    let has_code = words.first().is_some_and(|code| code.starts_with(['+', '(']) && digits(code) < GROUPED_DIGITS_MIN);
    let is_group = |word: &str| {
        if has_code {
            word.chars().all(|sign| is_digit(sign) || "+()-/".contains(sign))
        } else {
            word.len() <= GROUP_BYTES && word.chars().all(is_digit)
        }
    };
    let groups = &words[..words.iter().take_while(|word| is_group(word)).count()];
    let years = groups.iter().filter(|group| group.len() == 4 && group.starts_with("20")).count();
    let is_one_number = has_code || (groups.len() >= 3 && years < 2);
    (is_one_number && groups.iter().map(digits).sum::<usize>() >= GROUPED_DIGITS_MIN).then_some(groups.len())
}
