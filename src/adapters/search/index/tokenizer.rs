//! Splits a text into parts, and hands the terms of a part to tantivy. Each part is a document of its own, so that the
//! memory for indexing and for finding a hit's line does not grow with the file.

use std::ops::Range;

use tantivy::tokenizer::{Token, TokenStream, Tokenizer};

use crate::words::Words;

pub(super) const NAME: &str = "words";
/// Follows a marked term in the dictionary.
pub(super) const MARK: u8 = b'~';

const STEP_BYTES: usize = 128 << 10;
/// A part reaches this far into the next one, which is more than the longest phrase.
const OVERLAP_BYTES: usize = 4 << 10;
/// A part is moved by up to this much, so that it does not cut a word.
const SHIFT_BYTES_MAX: usize = 256;
pub const PART_BYTES_MAX: usize = STEP_BYTES + OVERLAP_BYTES + SHIFT_BYTES_MAX;

/// Returns the parts of a text. An empty text has one.
pub(super) fn parts(text: &str) -> impl Iterator<Item = Range<usize>> {
    let boundary = move |offset: usize| {
        let start = text.ceil_char_boundary(offset);
        let nearby = &text[start..text.floor_char_boundary(offset + SHIFT_BYTES_MAX).max(start)];
        start + nearby.find(char::is_whitespace).or_else(|| nearby.find([',', ';'])).unwrap_or(0)
    };
    (0..text.len().max(1)).step_by(STEP_BYTES).map(move |offset| {
        let start = if offset == 0 { 0 } else { boundary(offset) };
        start..boundary(offset + STEP_BYTES + OVERLAP_BYTES)
    })
}

#[derive(Clone)]
pub(super) struct WordTokenizer;

pub(super) struct TermStream {
    /// The terms, with nothing between them.
    texts: String,
    /// Where each term is in `texts`, and its position.
    terms: std::vec::IntoIter<(Range<usize>, usize)>,
    token: Token,
}

impl Tokenizer for WordTokenizer {
    type TokenStream<'a> = TermStream;

    fn token_stream<'a>(&'a mut self, text: &'a str) -> TermStream {
        let mut texts = String::new();
        let mut terms = Vec::new();
        for term in Words::new(text).terms() {
            let start = texts.len();
            texts.push_str(term.text);
            if term.is_marked {
                texts.push(char::from(MARK));
            }
            terms.push((start..texts.len(), term.position));
        }
        TermStream { texts, terms: terms.into_iter(), token: Token::default() }
    }
}

impl TokenStream for TermStream {
    fn advance(&mut self) -> bool {
        let Some((text, position)) = self.terms.next() else { return false };
        self.token.text.clear();
        self.token.text.push_str(&self.texts[text]);
        self.token.position = position;
        true
    }

    fn token(&self) -> &Token {
        &self.token
    }

    fn token_mut(&mut self) -> &mut Token {
        &mut self.token
    }
}
