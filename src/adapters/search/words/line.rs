//! Chooses the line of a text that is shown for a hit, and cuts it to the width of a phone.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use icu_normalizer::ComposingNormalizer;

use crate::words::{PARAGRAPH, Query, Words};

/// The length of a line. `LEAD_CHARS_MAX` is the length of its part before the match.
const LINE_CHARS_MAX: usize = 160;
const LEAD_CHARS_MAX: usize = 20;
/// A line is shown from an earlier match if the longest match then still fits.
const EARLIER_BYTES_MAX: usize = 80;
const LINE_ENDS: [char; 4] = ['\n', '\r', '\u{C}', PARAGRAPH];

/// The matches in one line.
struct Matches {
    /// The length of the clauses that match.
    weight: usize,
    /// Where the longest clause matches. It begins earlier if another match is near.
    shown: Range<usize>,
}

impl Query {
    /// Returns the first of the lines that match most of the query, or `None` if no clause matches.
    pub fn line_in(&self, text: &str) -> Option<String> {
        let words = Words::new(text);
        let terms = words.terms();
        let source_of = |position: usize| text.floor_char_boundary(words.source_of(position));
        let line_ends: Vec<usize> = text.match_indices(LINE_ENDS).map(|(offset, _)| offset).collect();
        let mut lines = BTreeMap::<usize, Matches>::new();
        for clause in &self.clauses {
            let mut counted_line = None;
            for position in clause.positions_in(&terms) {
                let start = source_of(position as usize);
                let line = line_ends.partition_point(|end| *end < start);
                if counted_line.replace(line) == Some(line) {
                    continue;
                }
                let end = source_of(position as usize + clause.bytes - 1).max(start);
                let matches = lines.entry(line).or_insert(Matches { weight: 0, shown: start..end });
                matches.weight += clause.bytes;
                if start < matches.shown.start && matches.shown.end - start <= EARLIER_BYTES_MAX {
                    matches.shown.start = start;
                }
            }
        }
        let best = lines.into_values().min_by_key(|matches| Reverse(matches.weight))?;
        Some(line_around(text, best.shown))
    }
}

/// Returns the line with a match. A match that the end of a line cuts is shown with both lines.
fn line_around(text: &str, shown: Range<usize>) -> String {
    let before = text[..shown.start].rsplit(LINE_ENDS).next().unwrap_or_default();
    let line_end = text[shown.end..].find(LINE_ENDS).map_or(text.len(), |offset| shown.end + offset);
    let after = &text[shown.start..line_end];
    let lead = match before.char_indices().nth_back(LEAD_CHARS_MAX) {
        Some((start, _)) => {
            let cut = &before[start..];
            format!("…{}", cut.split_once([' ', '\t']).map_or(cut, |(_, whole_words)| whole_words))
        }
        None => before.to_owned(),
    };
    let rest = match after.char_indices().nth(LINE_CHARS_MAX - LEAD_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &after[..end]),
        None => after.to_owned(),
    };
    // Browsers end a line of a PDF at each soft hyphen, and print the hyphen that shows as a line of its own.
    let line = format!("{lead}{rest}").replace("\u{AD}\n\u{2010}\n", "").replace("\u{AD}\n", "");
    let line = line.replace(char::is_control, " ");
    ComposingNormalizer::new_nfc().normalize(&line.split_whitespace().collect::<Vec<_>>().join(" ")).into_owned()
}
