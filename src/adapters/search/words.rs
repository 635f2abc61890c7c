//! Splits texts and queries into the terms of the index, and finds the line that a query matches. Case, width, accents
//! and Unicode forms are folded. Korean attaches particles to its words, and Chinese, Japanese and Thai have no spaces,
//! so these scripts are indexed as overlapping pairs of characters (bigrams).

use std::collections::{BTreeSet, HashSet};

use icu_casemap::CaseMapper;
use icu_normalizer::{ComposingNormalizer, DecomposingNormalizer};

/// Longer words are cut.
const WORD_BYTES_MAX: usize = 40;
/// Query words with fewer characters must match whole words, because too many words begin with them.
const PREFIX_CHARS_MIN: usize = 3;
/// The most terms of one text. This limits the memory for indexing.
const TERMS_MAX: usize = 200_000;
const QUERY_WORDS_MAX: usize = 64;
/// The length of a context line, which must fit on a phone. `LEAD_CHARS_MAX` is the length of its part before the word.
const LINE_CHARS_MAX: usize = 160;
const LEAD_CHARS_MAX: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Script {
    Spaced,
    Bigram,
}

fn script_of(character: char) -> Option<Script> {
    match character {
        '\u{0E00}'..='\u{0EFF}'
        | '\u{1000}'..='\u{109F}'
        | '\u{1100}'..='\u{11FF}'
        | '\u{1780}'..='\u{17FF}'
        | '\u{3005}'
        | '\u{3041}'..='\u{30FA}'
        | '\u{30FC}'..='\u{30FF}'
        | '\u{3400}'..='\u{9FFF}'
        | '\u{AC00}'..='\u{D7FF}'
        | '\u{20000}'..='\u{3FFFF}' => Some(Script::Bigram),
        _ => character.is_alphanumeric().then_some(Script::Spaced),
    }
}

/// Returns whether a character is a combining accent, a soft hyphen or a joiner, which are ignored.
fn is_ignored(character: char) -> bool {
    matches!(character, '\u{0300}'..='\u{036F}' | '\u{00AD}' | '\u{200C}' | '\u{200D}' | '\u{2060}')
}

/// Splits a text at spaces and punctuation, without folding it.
fn runs(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character| script_of(character).is_none() && !is_ignored(character)).filter(|run| !run.is_empty())
}

fn folded(run: &str) -> String {
    if run.chars().all(|character| character.is_ascii() || ('가'..='힣').contains(&character)) {
        return run.to_ascii_lowercase();
    }
    let decomposed = DecomposingNormalizer::new_nfkd().normalize(run);
    let mut bare = CaseMapper::new().fold_string(&decomposed).into_owned();
    bare.retain(|character| !is_ignored(character));
    ComposingNormalizer::new_nfc().normalize(&bare).into_owned()
}

/// Visits the folded words of a run. A word ends where the script changes, as in `API를`.
fn each_word(run: &str, visit: &mut dyn FnMut(&str, Script)) {
    let folded = folded(run);
    let mut rest = folded.as_str();
    while let Some(first) = rest.chars().next() {
        let script = script_of(first);
        let (word, after) = rest.split_at(rest.find(|next| script_of(next) != script).unwrap_or(rest.len()));
        match script {
            Some(Script::Spaced) => visit(&word[..word.floor_char_boundary(WORD_BYTES_MAX)], Script::Spaced),
            Some(Script::Bigram) => visit(word, Script::Bigram),
            None => {}
        }
        rest = after;
    }
}

fn each_term(word: &str, script: Script, visit: &mut dyn FnMut(&str)) {
    if script == Script::Spaced || word.chars().nth(1).is_none() {
        return visit(word);
    }
    for ((start, _), (at, second)) in word.char_indices().zip(word.char_indices().skip(1)) {
        visit(&word[start..at + second.len_utf8()]);
    }
}

/// Returns the distinct terms of a text, each followed by a space.
pub fn terms(text: &str) -> String {
    let mut seen = HashSet::<String>::new();
    let mut terms = String::new();
    let mut add = |term: &str| {
        if seen.len() < TERMS_MAX && !seen.contains(term) {
            seen.insert(term.to_owned());
            terms.push_str(term);
            terms.push(' ');
        }
    };
    for run in runs(text) {
        each_word(run, &mut |word, script| {
            each_term(word, script, &mut add);
            // A query of one character finds the pairs that begin with it. No pair begins with the last character, so
            // add it alone.
            if script == Script::Bigram {
                add(&word[word.floor_char_boundary(word.len() - 1)..]);
            }
        });
    }
    terms
}

/// A search for texts that contain all of the given words. A query has no operators.
#[derive(Clone, Debug)]
pub struct Query {
    words: Vec<(String, Script)>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct QueryTerm {
    pub text: String,
    is_prefix: bool,
}

impl QueryTerm {
    pub(crate) fn matches(&self, term: &[u8]) -> bool {
        if self.is_prefix { term.starts_with(self.text.as_bytes()) } else { term == self.text.as_bytes() }
    }
}

fn is_prefix(word: &str, script: Script) -> bool {
    script == Script::Bigram || word.chars().nth(PREFIX_CHARS_MIN - 1).is_some()
}

impl Query {
    /// Returns `None` if the text has no word.
    pub fn new(text: &str) -> Option<Self> {
        let mut words = Vec::new();
        for run in runs(text) {
            each_word(run, &mut |word, script| words.push((word.to_owned(), script)));
        }
        words.truncate(QUERY_WORDS_MAX);
        (!words.is_empty()).then_some(Self { words })
    }

    pub(crate) fn terms(&self) -> BTreeSet<QueryTerm> {
        let mut terms = BTreeSet::new();
        for (word, script) in &self.words {
            each_term(word, *script, &mut |term| {
                terms.insert(QueryTerm { text: term.to_owned(), is_prefix: is_prefix(word, *script) });
            });
        }
        terms
    }

    /// Returns the line with the first word of the query, or `None` unless the text has all words. This is stricter
    /// than the index, which does not know whether two pairs of characters are adjacent.
    pub fn line_in(&self, text: &str) -> Option<String> {
        let mut missing = self.words.iter().enumerate().collect::<Vec<_>>();
        let mut offset = 0;
        for run in runs(text) {
            each_word(run, &mut |word, _| {
                missing.retain(|(number, (query_word, script))| {
                    let is_found = match script {
                        Script::Bigram => word.contains(query_word.as_str()),
                        Script::Spaced if is_prefix(query_word, *script) => word.starts_with(query_word.as_str()),
                        Script::Spaced => word == query_word.as_str(),
                    };
                    if is_found && *number == 0 {
                        offset =
                            run.as_ptr().addr() - text.as_ptr().addr() + run.find(query_word.as_str()).unwrap_or(0);
                    }
                    !is_found
                });
            });
            if missing.is_empty() {
                return Some(line_at(text, offset));
            }
        }
        None
    }
}

fn line_at(text: &str, offset: usize) -> String {
    let is_break = |character: char| matches!(character, '\n' | '\r' | '\u{C}');
    let (before, after) = text.split_at(offset);
    let before = before.rsplit(is_break).next().unwrap_or_default();
    let after = after.split(is_break).next().unwrap_or_default();
    let mut lead = before.to_owned();
    let mut rest = after.to_owned();
    if let Some((start, _)) = before.char_indices().nth_back(LEAD_CHARS_MAX) {
        let cut = &before[start..];
        lead = format!("…{}", cut.split_once(' ').map_or(cut, |(_, whole_words)| whole_words));
    }
    if let Some((end, _)) = after.char_indices().nth(LINE_CHARS_MAX - LEAD_CHARS_MAX) {
        rest = format!("{}…", &after[..end]);
    }
    let line = format!("{lead}{rest}").replace(char::is_control, " ");
    ComposingNormalizer::new_nfc().normalize(&line.split_whitespace().collect::<Vec<_>>().join(" ")).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(query: &str, text: &str) -> Option<String> {
        Query::new(query).unwrap().line_in(text)
    }

    #[test]
    fn terms_are_folded() {
        assert_eq!(terms("Straße, CAFÉ cafe\u{301} ＡＢＣ１ ﬁle Ton\u{ad}krug"), "strasse cafe abc1 file tonkrug ");
        assert_eq!(terms("회의록을 API를 3월 東京都"), "회의 의록 록을 을 api 를 3 월 東京 京都 都 ");
        assert_eq!(terms(&DecomposingNormalizer::new_nfd().normalize("회의록 がっこう")), terms("회의록 がっこう"));
        assert!(Query::new(" *?! ").is_none());
    }

    #[test]
    fn a_line_needs_all_words() {
        assert_eq!(line("회의록 BUDGET", "budgets\n주간회의록을\t\u{1b}보냄\nend").unwrap(), "주간회의록을 보냄");
        assert_eq!(line("회의록 kiln", "회의록"), None);
        assert_eq!(line("대학교", "대학 학교"), None);
        assert_eq!(line("ki", "kiln"), None);
        let long = format!("{}kiln {}", "before ".repeat(50), "가".repeat(500));
        assert_eq!(line("kiln", &long).unwrap(), format!("…before before kiln {}…", "가".repeat(135)));
    }
}
