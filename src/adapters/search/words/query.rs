//! Parses what people type into a query, and decides where it matches. The index, the line of a hit and the search by
//! name all evaluate the same clauses, each from its own positions of terms.

use std::cmp::Reverse;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use crate::words::dates::{DATE_SIGN, Date};
use crate::words::fold::is_in_word;
use crate::words::pieces::{GROUP_BYTES, begins_like_iban, pieces};
use crate::words::{Gap, Term, WORD_END, Word, Words, cut, fold, is_digit, korean};

/// Query words with fewer characters must match whole words, because too many words begin with them.
const PREFIX_CHARS_MIN: usize = 3;
/// The same limit for the beginning of a compound without its signs.
const JOINED_PREFIX_BYTES_MIN: usize = 5;
/// Fewer characters of an unspaced script often meet by chance across a space, as `의사` does in `회의 사항`.
const ACROSS_SPACES_CHARS_MIN: usize = 4;
/// The index keeps a bit for each clause.
pub(crate) const CLAUSES_MAX: usize = 63;
/// A number with this many digits is the same number however they are grouped.
const REGROUPED_DIGITS_MIN: usize = 9;
/// A code like `PO4500` with this many digits is also written `PO 4500`.
const CODE_DIGITS_MIN: usize = 4;
const IBAN_BYTES: RangeInclusive<usize> = 15..=34;
/// The length of a short date, like `4.3.2026`. A date in a text may be shorter than the one in the query.
const DATE_BYTES: usize = 6;

/// A search for texts that match all of its clauses.
#[derive(Clone, Debug)]
pub struct Query {
    /// The longest comes first.
    pub(crate) clauses: Vec<Clause>,
}

/// A phrase in quotes, an identifier, or what was typed without a space. Its words must follow each other.
#[derive(Clone, Debug)]
pub(crate) struct Clause {
    /// All groups must match. A group matches if one of its spellings does.
    groups: Vec<Vec<Spelling>>,
    /// The length of the folded words.
    pub bytes: usize,
}

/// Terms that must all be there.
type Spelling = Vec<Probe>;

/// Asks for a term at an offset from the beginning of a clause.
#[derive(Clone, Debug)]
pub(crate) struct Probe {
    pub text: String,
    pub offset: usize,
    pub is_prefix: bool,
    mark: Mark,
}

/// Whether a probe asks for [marked](Term::is_marked) terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mark {
    Without,
    With,
    Either,
}

impl Probe {
    fn new(text: &str, offset: usize, mark: Mark) -> Self {
        Self { text: cut(text).to_owned(), offset, is_prefix: false, mark }
    }

    pub(crate) fn matches(&self, term: &[u8], is_marked: bool) -> bool {
        let refused = if is_marked { Mark::Without } else { Mark::With };
        let is_prefix = self.is_prefix && (!is_marked || self.text.len() >= JOINED_PREFIX_BYTES_MIN);
        self.mark != refused
            && if is_prefix { term.starts_with(self.text.as_bytes()) } else { term == self.text.as_bytes() }
    }
}

impl Query {
    /// Returns `None` if the text has no word.
    pub fn new(text: &str) -> Option<Self> {
        let mut clauses = Vec::new();
        for (piece, is_quoted) in pieces(text) {
            if is_quoted {
                clauses.extend(Clause::new(&piece, true));
            } else {
                clauses.extend(list_items(&piece).filter_map(|item| Clause::new(item, false)));
            }
        }
        clauses.sort_by_key(|clause| Reverse(clause.bytes));
        clauses.truncate(CLAUSES_MAX);
        (!clauses.is_empty()).then_some(Self { clauses })
    }
}

/// Splits `kiln,glaze`, but not `9,90`.
fn list_items(text: &str) -> impl Iterator<Item = &str> {
    let has_digit = text.contains(char::is_numeric);
    text.split(move |sign| matches!(sign, '、' | '。') || (!has_digit && matches!(sign, ',' | ';' | '，')))
}

impl Clause {
    fn new(text: &str, is_quoted: bool) -> Option<Self> {
        let mut words = Words::new(text);
        if !is_quoted
            && let [.., noun, last] = &words.words[..]
            && last.gap == Gap::Empty
            && !words.text_of(noun).ends_with(is_digit)
            && korean::is_particle(words.text_of(last))
        {
            words.words.pop();
        }
        let last = words.words.last()?;
        let bytes = last.letters.end;
        if let Some(date) = words.as_date() {
            return Some(Self { groups: vec![date_spellings(&words, date)], bytes: DATE_BYTES });
        }
        if let Some(spellings) = iban_spellings(&words) {
            return Some(Self { groups: vec![spellings], bytes });
        }
        // `INV-42` is not the beginning of `INV-421`.
        let ends_identifier = words.words.len() > 1 && words.text_of(last).ends_with(is_digit);
        // Nor is `ann@example.co` the beginning of `ann@example.com`.
        let ends_address = last.gap == Gap::Dot && text.contains('@');
        let is_complete = is_quoted || ends_identifier || ends_address || !text.ends_with(is_in_word);
        let is_open = text.ends_with('*') || !is_complete;
        let group = |compound: &[Word]| {
            let is_last = compound.last().is_some_and(|word| word.letters.end == bytes);
            match compound {
                [word] if word.is_unspaced => unspaced_spellings(&words, word, is_last && !is_quoted),
                _ => spaced_spellings(&words, compound, is_last && is_open),
            }
        };
        let mut groups: Vec<Vec<Spelling>> = words.compounds().map(group).collect();
        if let Some(last_group) = groups.last_mut() {
            last_group.extend(padded_decimal(&words));
        }
        if let [only_group] = &mut groups[..]
            && text.starts_with('+')
        {
            only_group.extend(with_trunk_prefix(&words));
        }
        let signs = required_signs(&words);
        if !signs.is_empty() {
            groups.push(vec![signs]);
        }
        Some(Self { groups, bytes })
    }

    /// Returns whether any text with the term of the only probe matches, wherever the term is.
    pub(crate) fn is_one_term(&self) -> bool {
        self.groups.iter().flatten().flatten().nth(1).is_none()
    }

    /// Returns the places at which the clause matches. `places_of` returns those at which it would begin for one probe.
    /// Both are sorted, without duplicates.
    pub(crate) fn places<E>(&self, places_of: &mut dyn FnMut(&Probe) -> Result<Vec<u64>, E>) -> Result<Vec<u64>, E> {
        let mut of_clause = None::<Vec<u64>>;
        for group in &self.groups {
            let mut of_group = Vec::new();
            for spelling in group {
                let mut of_spelling = of_clause.clone();
                for probe in spelling {
                    if of_spelling.as_ref().is_some_and(Vec::is_empty) {
                        break;
                    }
                    let mut places = places_of(probe)?;
                    if let Some(earlier) = &of_spelling {
                        places.retain(|place| earlier.binary_search(place).is_ok());
                    }
                    of_spelling = Some(places);
                }
                of_group.extend(of_spelling.unwrap_or_default());
            }
            of_group.sort_unstable();
            of_group.dedup();
            of_clause = Some(of_group);
        }
        Ok(of_clause.unwrap_or_default())
    }

    /// Returns the positions at which the clause matches the terms of one text.
    pub(super) fn positions_in(&self, terms: &[Term<'_>]) -> Vec<u64> {
        let Ok(positions) = self.places::<!>(&mut |probe| {
            let matching = terms.iter().filter(|term| probe.matches(term.text.as_bytes(), term.is_marked));
            let mut positions: Vec<u64> =
                matching.filter_map(|term| (term.position as u64).checked_sub(probe.offset as u64)).collect();
            positions.sort_unstable();
            positions.dedup();
            Ok(positions)
        });
        positions
    }
}

/// Returns the signs that a text must have where the query has them: the `@` of a mail address, and the dots of an IP
/// address or a version. Without its dots, `10.0.3.7` would find any row of a table with these four numbers.
fn required_signs(words: &Words) -> Spelling {
    let mut signs = Spelling::new();
    for dotted in words.words.chunk_by(|_, right| words.sign_before(right) == Some(".")) {
        let needs_dots = is_address_or_version(words, dotted);
        for word in dotted {
            if let Some(sign) = words.sign_before(word)
                && (word.gap == Gap::At || needs_dots)
            {
                signs.push(Probe::new(sign, word.letters.start, Mark::Without));
            }
        }
    }
    signs
}

/// Tells `10.0.3.7` and `1.12.3` from numbers that people also write with other signs: `9.90`, `1.250.000`, and
/// telephone numbers like `06.12.34.56.78`.
fn is_address_or_version(words: &Words, dotted: &[Word]) -> bool {
    let numbers: Vec<&str> = dotted.iter().map(|word| words.text_of(word)).collect();
    let has_leading_zero = numbers.iter().any(|number| number.len() > 1 && number.starts_with('0'));
    let has_short_group = numbers.iter().skip(1).any(|number| number.len() < 3);
    (numbers.len() > 2 && has_short_group && !has_leading_zero) || numbers.join(".").parse::<Ipv4Addr>().is_ok()
}

/// Spells the last digit of `98765.4` as `40`, because prices are shown with two decimals.
fn padded_decimal(words: &Words) -> Option<Spelling> {
    let [whole @ .., decimal] = &words.words[..] else { return None };
    let is_decimal = decimal.letters.len() == 1
        && matches!(decimal.gap, Gap::Dot | Gap::Comma)
        && whole.iter().all(|word| word.gap != decimal.gap)
        && words.letters.chars().all(is_digit);
    let padded = format!("{}0", words.text_of(decimal));
    is_decimal.then(|| vec![Probe::new(&padded, decimal.letters.start, Mark::Without)])
}

/// Spells `+49 30 123456` as `+49 (0)30 123456`.
fn with_trunk_prefix(words: &Words) -> Option<Spelling> {
    let (country, rest) = words.words.split_first()?;
    let mut spelling =
        vec![Probe::new(words.text_of(country), 0, Mark::Without), Probe::new("0", country.letters.end, Mark::Without)];
    spelling.extend(rest.iter().map(|word| Probe::new(words.text_of(word), word.letters.start + 1, Mark::Either)));
    (!rest.is_empty()).then_some(spelling)
}

/// Spells an IBAN as one word, in groups of four, and as it was typed. Returns `None` unless the words look like one.
fn iban_spellings(words: &Words) -> Option<Vec<Spelling>> {
    let iban = words.letters.as_str();
    let is_iban = IBAN_BYTES.contains(&iban.len())
        && begins_like_iban(iban)
        && iban.bytes().all(|byte| byte.is_ascii_alphanumeric())
        && 2 * iban.matches(is_digit).count() > iban.len()
        && words.words[1..].iter().all(|word| matches!(word.gap, Gap::Space));
    if !is_iban {
        return None;
    }
    let group = |start: usize| Probe::new(&iban[start..iban.len().min(start + GROUP_BYTES)], start, Mark::Without);
    let whole = Probe { is_prefix: true, ..Probe::new(iban, 0, Mark::Either) };
    Some(vec![vec![whole], (0..iban.len()).step_by(GROUP_BYTES).map(group).collect(), as_typed(words)])
}

fn as_typed(words: &Words) -> Spelling {
    words.words.iter().map(|word| Probe::new(words.text_of(word), word.letters.start, Mark::Without)).collect()
}

/// Spells `PO4500` as `PO 4500`.
fn split_code(words: &Words, compound: &[Word]) -> Option<Spelling> {
    let [word] = compound else { return None };
    let text = words.text_of(word);
    let (letters, number) = text.split_at(text.find(is_digit)?);
    let start = word.letters.start;
    (!letters.is_empty() && number.len() >= CODE_DIGITS_MIN && number.chars().all(is_digit)).then(|| {
        vec![Probe::new(letters, start, Mark::Without), Probe::new(number, start + letters.len(), Mark::Either)]
    })
}

/// Spells a compound word by word, and as one word. `is_open` means that its last word may be only a beginning.
fn spaced_spellings(words: &Words, compound: &[Word], is_open: bool) -> Vec<Spelling> {
    let mut by_word = Spelling::new();
    for word in compound {
        by_word.push(Probe::new(words.text_of(word), word.letters.start, Mark::Either));
        by_word.extend(word.suffix.map(|suffix| Probe::new(suffix, word.letters.end, Mark::Without)));
    }
    let mut spellings = vec![by_word];
    if let Some(text) = words.joined(compound) {
        // Other compounds match only a long number: `4-1-11` is not `4-11-1`.
        let is_long_number = text.len() >= REGROUPED_DIGITS_MIN && text.chars().all(is_digit);
        let mark = if is_long_number { Mark::Either } else { Mark::Without };
        spellings.push(vec![Probe::new(text, compound[0].letters.start, mark)]);
    }
    spellings.extend(split_code(words, compound));
    for last in spellings.iter_mut().filter_map(|spelling| spelling.last_mut()) {
        last.is_prefix = is_open && last.text.chars().nth(PREFIX_CHARS_MIN - 1).is_some();
    }
    spellings
}

fn unspaced_spellings(words: &Words, word: &Word, may_have_particle: bool) -> Vec<Spelling> {
    let text = words.text_of(word);
    let start = word.letters.start;
    let mut spellings = character_spellings(text, start);
    if may_have_particle && let Some(stem) = korean::stem(text) {
        // The stem must end a word, so that `고양이` does not find `고양시`.
        for mut spelling in character_spellings(stem, start) {
            spelling.push(Probe::new(WORD_END, start + stem.len(), Mark::Without));
            spellings.push(spelling);
        }
    }
    spellings
}

/// Spells a text character by character. A short text may cross a space only if it begins a word.
fn character_spellings(text: &str, start: usize) -> Vec<Spelling> {
    let spell = |first: Mark, others: Mark| -> Spelling {
        let probe = |(offset, character): (usize, char)| {
            let mark = if offset == 0 { first } else { others };
            Probe::new(&text[offset..offset + character.len_utf8()], start + offset, mark)
        };
        text.char_indices().map(probe).collect()
    };
    if (2..ACROSS_SPACES_CHARS_MIN).contains(&text.chars().count()) {
        vec![spell(Mark::Either, Mark::Without), spell(Mark::With, Mark::Either)]
    } else {
        vec![spell(Mark::Either, Mark::Either)]
    }
}

/// Spells a date as it was typed, by its term, and as in timestamps and the names of photos. An ambiguous date matches
/// another one only in the same order, so that `3/4/2026` does not find `4/3/2026`.
fn date_spellings(words: &Words, date: Date) -> Vec<Spelling> {
    let by_term = |date: Date, mark: Mark| vec![Probe::new(&date.term(), 0, mark)];
    let mut spellings = vec![[as_typed(words), required_signs(words)].concat(), by_term(date, Mark::Either)];
    let mut readings = vec![date];
    match date.swapped() {
        Some(swapped) if date.is_ambiguous => {
            spellings.push(by_term(swapped, Mark::Without));
            readings.push(swapped);
        }
        Some(swapped) => spellings.push(by_term(swapped, Mark::With)),
        None => {}
    }
    for Date { year, month, day, .. } in readings {
        let iso = format!("{year:04}{month:02}{day:02}");
        spellings.push([0..4, 4..6, 6..8].map(|part| Probe::new(&iso[part.clone()], part.start, Mark::Without)).into());
        spellings.push(vec![Probe::new(&iso, 0, Mark::Without)]);
    }
    spellings
}

/// A search for names. A word matches anywhere in a name, and wherever it would match in a text.
#[derive(Clone, Debug)]
pub struct NameQuery {
    words: Vec<(String, Option<Clause>)>,
}

impl NameQuery {
    pub fn new(text: &str) -> Self {
        let word = |(piece, is_quoted): (String, bool)| {
            // Any part of a name matches, so a star adds nothing.
            let starless = if piece.contains(is_in_word) { piece.trim_matches('*') } else { piece.as_str() };
            // The dot of `.pdf` and the brackets of `(1)` must be in the name, but not those of a telephone number.
            let is_bare = starless.starts_with(is_in_word) && starless.ends_with(is_in_word);
            let is_identifier = !is_quoted && piece.contains(' ');
            (fold(starless), if is_bare || is_identifier { Clause::new(&piece, is_quoted) } else { None })
        };
        let mut pieces = pieces(text);
        pieces.retain(|(piece, _)| !piece.is_empty());
        if pieces.is_empty() {
            // Quotes around nothing are ordinary signs. An empty query matches all names.
            pieces.push((text.trim().to_owned(), false));
        }
        Self { words: pieces.into_iter().map(word).collect() }
    }

    pub fn matches(&self, name: &str) -> bool {
        let folded = fold(name);
        self.words.iter().all(|(word, clause)| {
            folded.contains(word.as_str()) || clause.as_ref().is_some_and(|clause| matches_words(clause, &folded))
        })
    }
}

fn matches_words(clause: &Clause, folded_name: &str) -> bool {
    // Most names lack a character of each spelling, which is cheaper to find out than their terms are.
    let is_possible = |probe: &Probe| match probe.text.strip_prefix(DATE_SIGN) {
        // Every way to write a date has the last two digits of its year.
        Some(date) => folded_name.contains(date.get(2..4).unwrap_or_default()),
        None => probe.text == WORD_END || probe.text.chars().all(|one| folded_name.contains(one)),
    };
    if !clause.groups.iter().all(|group| group.iter().any(|spelling| spelling.iter().all(is_possible))) {
        return false;
    }
    !clause.positions_in(&Words::new(folded_name).terms()).is_empty()
}
