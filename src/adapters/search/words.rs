//! Splits a text into words, and its words into the terms of the index (docs/internals/search.md).
//!
//! Invariant: the position of a term is the number of bytes in the folded words before it. Signs and spaces do not
//! count, so `e-mail` and `email` are equally long, and a phrase matches through either. The end of a paragraph counts
//! as one byte, so no phrase matches across it.

mod dates;
mod fold;
mod korean;
mod line;
mod pieces;
pub(crate) mod query;

use std::ops::Range;

use crate::words::fold::{ascii_sign, is_hangul, is_in_word, is_invisible};

pub use fold::fold;
pub use query::{NameQuery, Query};

/// Longer terms are cut.
const TERM_BYTES_MAX: usize = 64;
/// The term at the end of a Korean word, and before its particle.
const WORD_END: &str = "$";
/// A compound is also found without its first words, such as the code of a country, up to this many.
const SKIPPED_WORDS_MAX: usize = 2;
/// A word with more changes between letters and digits is a hash, whose numbers mean nothing.
const NUMBER_RUNS_MAX: usize = 4;
pub(crate) const SOFT_HYPHEN: char = '\u{AD}';

/// Ends a paragraph. Unlike the end of a line, it never cuts a word.
pub(crate) const PARAGRAPH: char = '\u{2029}';

/// What stands between a word and the word before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Gap {
    /// Only the script changes, as in `API를`.
    Empty,
    Space,
    LineEnd,
    /// A hyphen, also at the end of a line, an underscore or an apostrophe.
    Hyphen,
    Slash,
    Dot,
    /// As in the date `2026. 3. 14.`
    DotAndSpace,
    Comma,
    /// The `@` of a mail address.
    At,
    /// The end of a paragraph.
    Paragraph,
    Other,
}

impl Gap {
    fn classify(text: &str) -> Self {
        if text == " " {
            return Self::Space;
        }
        if text == ". " {
            return Self::DotAndSpace;
        }
        let is_sign = |character: &char| !character.is_whitespace() && !is_invisible(*character);
        let mut signs = text.chars().filter(is_sign).map(ascii_sign);
        let ends_line = text.contains(['\n', '\r', '\u{C}']);
        match (signs.next(), signs.next()) {
            _ if text.contains(PARAGRAPH) => Self::Paragraph,
            _ if text.contains('\t') => Self::Other,
            (None | Some('-'), None) if ends_line && text.starts_with(SOFT_HYPHEN) => Self::Hyphen,
            (Some('-'), None) if ends_line && !text.starts_with(char::is_whitespace) => Self::Hyphen,
            (None, _) if ends_line => Self::LineEnd,
            // Telephone numbers have brackets or ` / ` where others have spaces.
            (None | Some('(' | ')'), None) if !ends_line => Self::Space,
            _ if text == " / " => Self::Space,
            _ if text.contains(char::is_whitespace) => Self::Other,
            (Some('-' | '_' | '\''), None) => Self::Hyphen,
            (Some('/'), None) => Self::Slash,
            (Some('.'), None) => Self::Dot,
            (Some(','), None) => Self::Comma,
            (Some('@'), None) => Self::At,
            _ => Self::Other,
        }
    }
}

/// Returns whether a script leaves out the spaces between words, or attaches particles to its words as Korean does.
fn is_unspaced(character: char) -> bool {
    matches!(
        character,
        '\u{0E00}'..='\u{0EFF}'
            | '\u{1000}'..='\u{109F}'
            | '\u{1100}'..='\u{11FF}'
            | '\u{1780}'..='\u{17FF}'
            | '\u{3005}'..='\u{3007}'
            | '\u{3041}'..='\u{30FF}'
            | '\u{3400}'..='\u{9FFF}'
            | '\u{AC00}'..='\u{D7FF}'
            | '\u{20000}'..='\u{3FFFF}'
    )
}

struct Word {
    /// Where the word is in `Words::letters`.
    letters: Range<usize>,
    /// Where it begins in the text.
    source: usize,
    gap: Gap,
    is_unspaced: bool,
    /// The signs that are part of the names `C++` and `C#`.
    suffix: Option<&'static str>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Term<'a> {
    pub text: &'a str,
    /// A marked term is a compound without its signs, an ambiguous date or, in an unspaced script, the first character of
    /// a word.
    pub is_marked: bool,
    pub position: usize,
}

struct DateTerm {
    text: String,
    is_ambiguous: bool,
    position: usize,
}

pub(crate) struct Words {
    /// The folded words, with nothing between them but a space for the end of a paragraph.
    letters: String,
    words: Vec<Word>,
    dates: Vec<DateTerm>,
}

impl Words {
    pub(crate) fn new(text: &str) -> Self {
        let mut words = Self { letters: String::with_capacity(text.len()), words: Vec::new(), dates: Vec::new() };
        let mut gap_start = 0;
        for run in text.split(|character| !is_in_word(character)) {
            let run = run.trim_matches(is_invisible);
            if run.is_empty() {
                continue;
            }
            let source = run.as_ptr().addr() - text.as_ptr().addr();
            let gap = if gap_start == 0 { Gap::Other } else { Gap::classify(&text[gap_start..source]) };
            gap_start = source + run.len();
            let is_letter = run.len() == 1 && !run.starts_with(is_digit);
            let suffix = ["++", "#"].into_iter().find(|suffix| is_letter && text[gap_start..].starts_with(suffix));
            words.push_run(run, source, gap, suffix);
        }
        for index in 0..words.words.len() {
            if let Some(date) = words.leading_date(&words.words[index..]) {
                let position = words.words[index].letters.start;
                words.dates.push(DateTerm { text: date.term(), is_ambiguous: date.is_ambiguous, position });
            }
        }
        words
    }

    /// Adds the words of a run of letters. A word ends where the script changes, and at the signs that folding makes of
    /// a character like `½`.
    fn push_run(&mut self, run: &str, source: usize, mut gap: Gap, suffix: Option<&'static str>) {
        let class = |character: char| is_in_word(character).then(|| is_unspaced(character));
        let folded = fold(run);
        let mut rest = folded.as_str();
        while let Some(first) = rest.chars().next().map(class) {
            let source = source + run.floor_char_boundary(folded.len() - rest.len());
            let (word, after) = rest.split_at(rest.find(|next| class(next) != first).unwrap_or(rest.len()));
            rest = after;
            let Some(is_unspaced) = first else {
                gap = if word == "'" { Gap::Hyphen } else { Gap::Other };
                continue;
            };
            if gap == Gap::Paragraph {
                self.letters.push(' ');
            }
            let start = self.letters.len();
            self.letters.push_str(word);
            self.words.push(Word { letters: start..self.letters.len(), source, gap, is_unspaced, suffix });
            gap = Gap::Empty;
        }
    }

    fn text_of(&self, word: &Word) -> &str {
        &self.letters[word.letters.clone()]
    }

    /// Returns about where a position is in the text. Folding may have changed the length of its word.
    fn source_of(&self, position: usize) -> usize {
        let after = self.words.partition_point(|word| word.letters.start <= position);
        self.words[..after].last().map_or(0, |word| word.source + position - word.letters.start)
    }

    /// Returns the words in groups that people also type as one word, like `e-mail`, `1,250,000` or `010 1234 5678`.
    /// Most groups have one word.
    fn compounds(&self) -> impl Iterator<Item = &[Word]> {
        self.words.chunk_by(move |left, right| self.are_joined(left, right))
    }

    fn are_joined(&self, left_word: &Word, right_word: &Word) -> bool {
        if left_word.is_unspaced || right_word.is_unspaced {
            return false;
        }
        let left = self.text_of(left_word);
        let right = self.text_of(right_word);
        let are_numbers = left.ends_with(is_digit) && right.starts_with(is_digit);
        // Abbreviations, and titles that are spaced out.
        let are_letters = is_one_letter(left) && is_one_letter(right);
        match right_word.gap {
            Gap::Hyphen => true,
            Gap::Slash => left.ends_with(is_digit) || right.starts_with(is_digit),
            // `9.90` is not `990`.
            Gap::Dot => are_letters || (are_numbers && right.len() >= 3),
            Gap::Comma => are_numbers && left.len() <= 3 && right.len() == 3,
            // A single digit may follow the code of a country, as in `+33 6 12 34 56 78`.
            Gap::Space => are_letters || (are_numbers && matches!((left.len(), right.len()), (..=5, 2..) | (2 | 3, 1))),
            Gap::LineEnd => are_letters,
            Gap::Empty | Gap::DotAndSpace | Gap::At | Gap::Paragraph | Gap::Other => false,
        }
    }

    /// Returns a compound without its signs, unless that would mean something else, as `1-2` and `12` do.
    fn joined(&self, compound: &[Word]) -> Option<&str> {
        let [first, .., last] = compound else { return None };
        let joined = cut(&self.letters[first.letters.start..last.letters.end]);
        let is_short_number = joined.len() < 6 && last.letters.len() != 3 && joined.chars().all(is_digit);
        (joined.len() >= 3 && !is_short_number).then_some(joined)
    }

    /// Returns the sign before a word, if that is a term: the `@` of a mail address, or a dot between digits.
    fn sign_before(&self, word: &Word) -> Option<&'static str> {
        let (before, from_word) = self.letters.split_at(word.letters.start);
        match word.gap {
            Gap::At => Some("@"),
            Gap::Dot if before.ends_with(is_digit) && from_word.starts_with(is_digit) => Some("."),
            _ => None,
        }
    }

    /// Returns all terms. The positions of equal terms ascend, as the index requires.
    pub(crate) fn terms(&self) -> Vec<Term<'_>> {
        let mut terms = Vec::new();
        for compound in self.compounds() {
            for (index, word) in compound.iter().enumerate() {
                let position = word.letters.start;
                if let Some(text) = self.sign_before(word) {
                    terms.push(Term { text, is_marked: false, position });
                }
                if word.is_unspaced {
                    self.push_characters(word, &mut terms);
                    continue;
                }
                // A space may also stand between two telephone numbers.
                let is_hyphenated = compound.get(index + 1).is_some_and(|next| next.gap == Gap::Hyphen);
                if (index <= SKIPPED_WORDS_MAX || (is_hyphenated && word.gap != Gap::Hyphen))
                    && let Some(text) = self.joined(&compound[index..])
                {
                    terms.push(Term { text, is_marked: true, position });
                }
                terms.push(Term { text: cut(self.text_of(word)), is_marked: false, position });
                self.push_numbers(word, &mut terms);
                if let Some(text) = word.suffix {
                    terms.push(Term { text, is_marked: false, position: word.letters.end });
                }
            }
        }
        for date in &self.dates {
            terms.push(Term { text: &date.text, is_marked: date.is_ambiguous, position: date.position });
        }
        terms
    }

    /// Adds the numbers in a word like `RE20260042` or `v1`, or `14T10` of a time.
    fn push_numbers<'a>(&'a self, word: &Word, terms: &mut Vec<Term<'a>>) {
        let text = self.text_of(word);
        let runs = text.as_bytes().chunk_by(|left, right| left.is_ascii_digit() == right.is_ascii_digit());
        if !(2..=NUMBER_RUNS_MAX).contains(&runs.clone().count()) {
            return;
        }
        let mut start = 0;
        for run in runs {
            let is_version = start == 1 && text.starts_with('v');
            if (run.len() >= 2 || is_version) && run[0].is_ascii_digit() {
                let number = cut(&text[start..start + run.len()]);
                terms.push(Term { text: number, is_marked: false, position: word.letters.start + start });
            }
            start += run.len();
        }
    }

    fn push_characters<'a>(&'a self, word: &Word, terms: &mut Vec<Term<'a>>) {
        let letters = self.text_of(word);
        // These scripts break their lines anywhere, so a line may begin a word or continue one.
        let may_continue = matches!(word.gap, Gap::Empty | Gap::LineEnd | Gap::Hyphen);
        for (offset, character) in letters.char_indices() {
            let text = &letters[offset..offset + character.len_utf8()];
            let position = word.letters.start + offset;
            if offset == 0 {
                terms.push(Term { text, is_marked: true, position });
            }
            if offset > 0 || may_continue {
                terms.push(Term { text, is_marked: false, position });
            }
        }
        if letters.ends_with(is_hangul) {
            for ended in korean::stem(letters).into_iter().chain([letters]) {
                terms.push(Term { text: WORD_END, is_marked: false, position: word.letters.start + ended.len() });
            }
        }
    }
}

fn cut(term: &str) -> &str {
    &term[..term.floor_char_boundary(TERM_BYTES_MAX)]
}

fn is_digit(character: char) -> bool {
    character.is_ascii_digit()
}

fn is_one_letter(word: &str) -> bool {
    word.chars().nth(1).is_none() && !word.starts_with(is_digit)
}

#[cfg(test)]
pub(crate) mod words_test;
