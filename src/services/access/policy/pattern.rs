//! Patterns are policy strings with wildcards and variables. `*` matches any text, including empty text, and `?`
//! matches one character.
//!
//! Invariant: wildcards in the value of a variable match only themselves, because clients choose the value.

use std::borrow::Cow;

use onggi_formats::wildcard::{escape_wildcards, has_placeholders, literal_of, matches_within};

use crate::access::policy::budget::LOOKUP_STEPS;
use crate::access::policy::document::{Language, PolicyFault};
use crate::access::policy::facts::Key;
use crate::access::policy::{Access, Requester};
use crate::drive::name::folded;

/// The longest value of a variable. Longer values count as unknown, which bounds the time of a comparison.
const VALUE_BYTES_MAX: usize = 256;

/// The budget cost of case-folding one byte of non-ASCII text, which is normalised four times.
const FOLDED_BYTE_STEPS: usize = 16;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Pattern {
    pieces: Vec<Piece>,
}

#[derive(Clone, Debug, PartialEq)]
enum Piece {
    Text(String),
    /// `${key}`, or `${key, 'default'}`.
    Variable {
        key: Key,
        default: Option<String>,
    },
}

/// How a text is compared with a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Match {
    Like,
    /// Without wildcards.
    Equals,
    EqualsIgnoreCase,
    /// Each of the six parts of an ARN is compared alone, so that no wildcard spans two.
    Arn,
    /// The pattern must match all strings that begin with the given text.
    AllWithPrefix,
    SomeWithPrefix,
}

impl Match {
    /// Like `Pattern::compare`, for a pattern whose variables have been substituted.
    pub fn compare(self, pattern: &str, text: &str, ignores_case: bool, requester: Requester<'_>) -> Option<bool> {
        let holds = |pattern: &str, text: &str| {
            let before = requester.steps_left();
            let mut left = before;
            let holds = self.matches(pattern, text, &mut left);
            requester.spend(before - left).map(|()| holds)
        };
        Some(
            holds(pattern, text)?
                || (ignores_case
                    && holds(&fold(pattern, requester)?, &requester.fold_cached(text, || fold(text, requester))?)?),
        )
    }

    /// Returns whether `text` matches `pattern`. The result is meaningless if `steps_left` is 0 afterwards.
    fn matches(self, pattern: &str, text: &str, steps_left: &mut usize) -> bool {
        if matches!(self, Self::Equals | Self::EqualsIgnoreCase | Self::SomeWithPrefix) {
            *steps_left = steps_left.saturating_sub(pattern.len() + text.len());
        }
        let plain = || pattern.chars().map(literal_of);
        match self {
            Self::Like => matches_within(pattern, text, steps_left),
            Self::Equals => plain().eq(text.chars()),
            Self::EqualsIgnoreCase => plain().collect::<String>().to_lowercase() == text.to_lowercase(),
            Self::Arn => {
                let expected = pattern.splitn(6, ':');
                let found = text.splitn(6, ':');
                expected.clone().count() == found.clone().count()
                    && expected.zip(found).all(|(part, text)| matches_within(part, text, steps_left))
            }
            Self::AllWithPrefix => pattern.ends_with('*') && matches_within(pattern, text, steps_left),
            Self::SomeWithPrefix => {
                let fixed = pattern.split('*').next().unwrap_or(pattern);
                let is_alike = |(expected, found)| expected == '?' || literal_of(expected) == found;
                let is_long_enough = fixed.len() < pattern.len() || fixed.chars().count() >= text.chars().count();
                is_long_enough && fixed.chars().zip(text.chars()).all(is_alike)
            }
        }
    }
}

/// Case-folds the text. Returns `None` if the budget is spent.
fn fold(text: &str, requester: Requester<'_>) -> Option<String> {
    if text.is_ascii() {
        requester.spend(text.len() / 8).map(|()| text.to_ascii_lowercase())
    } else {
        requester.spend(FOLDED_BYTE_STEPS * text.len()).map(|()| folded(text))
    }
}

impl Pattern {
    pub fn parse(text: &str, language: Language) -> Result<Self, PolicyFault> {
        if has_placeholders(text) {
            return Err(PolicyFault::malformed("A policy contains characters that are none"));
        }
        let mut pieces = Vec::new();
        let mut rest = text;
        while let Some((before, variable)) = rest.split_once("${") {
            if !language.has_variables {
                return Err(PolicyFault::not_enforced("A variable in a policy without \"Version\": \"2012-10-17\""));
            }
            let unclosed = || PolicyFault::malformed("Policy has a variable without an end");
            let (variable, after) = variable.split_once('}').ok_or_else(unclosed)?;
            pieces.push(Piece::Text(before.to_owned()));
            pieces.push(Piece::parse(variable, language)?);
            rest = after;
        }
        pieces.push(Piece::Text(rest.to_owned()));
        pieces.retain(|piece| *piece != Piece::Text(String::new()));
        Ok(Self { pieces })
    }

    /// Returns whether `text` matches the pattern, or `None` if the budget is spent or the value of a variable is
    /// unknown. A variable without a value matches nothing. With `ignores_case`, the text names a file in a drive, and is
    /// compared regardless of case and Unicode composition.
    pub fn compare(
        &self,
        match_kind: Match,
        text: &str,
        ignores_case: bool,
        requester: Requester<'_>,
        access: &Access,
    ) -> Option<bool> {
        requester.spend(LOOKUP_STEPS * self.pieces.len().max(1))?;
        let Some(pattern) = self.expand(requester, access)? else { return Some(false) };
        match_kind.compare(&pattern, text, ignores_case, requester)
    }

    pub fn variables(&self) -> impl Iterator<Item = &Key> {
        self.pieces.iter().filter_map(|piece| match piece {
            Piece::Text(_) => None,
            Piece::Variable { key, .. } => Some(key),
        })
    }

    /// Substitutes the variables. Returns `None` if the value of a variable is unknown, and `Some(None)` if a variable
    /// has no value.
    fn expand(&self, requester: Requester<'_>, access: &Access) -> Option<Option<Cow<'_, str>>> {
        if let [Piece::Text(text)] = &self.pieces[..] {
            return Some(Some(Cow::Borrowed(text)));
        }
        let mut expanded = String::new();
        for piece in &self.pieces {
            let (key, default) = match piece {
                Piece::Text(text) => {
                    expanded.push_str(text);
                    continue;
                }
                Piece::Variable { key, default } => (key, default),
            };
            let values = key.values(requester, access)?;
            let value: &str = match (&values[..], default) {
                ([value], _) => value,
                ([], Some(default)) => default,
                ([], None) => return Some(None),
                _ => return None,
            };
            if value.len() > VALUE_BYTES_MAX || has_placeholders(value) {
                return None;
            }
            expanded.push_str(&escape_wildcards(value));
        }
        Some(Some(Cow::Owned(expanded)))
    }

    /// Returns the length of the pattern after the first `*`, which may be compared again at every character of a text.
    pub fn retried_bytes(&self) -> usize {
        let mut bytes = 0;
        let mut is_after_star = false;
        for piece in &self.pieces {
            match piece {
                Piece::Text(text) if is_after_star => bytes += text.len(),
                Piece::Text(text) => {
                    if let Some((_, after_star)) = text.split_once('*') {
                        (bytes, is_after_star) = (after_star.len(), true);
                    }
                }
                Piece::Variable { .. } => bytes += if is_after_star { VALUE_BYTES_MAX } else { 0 },
            }
        }
        bytes
    }

    /// Returns the text, if it has neither wildcards nor variables.
    pub fn as_text(&self) -> Option<&str> {
        match &self.pieces[..] {
            [] => Some(""),
            [Piece::Text(text)] => Some(text).filter(|text| !text.contains(['*', '?'])).map(String::as_str),
            _ => None,
        }
    }
}

impl Piece {
    fn parse(variable: &str, language: Language) -> Result<Self, PolicyFault> {
        let (name, default) = variable.split_once(',').map_or((variable, None), |(name, rest)| (name, Some(rest)));
        if matches!(name, "*" | "?" | "$") && default.is_none() {
            return Ok(Self::Text(escape_wildcards(name)));
        }
        let unquoted = |text: &str| text.trim().strip_prefix('\'')?.strip_suffix('\'').map(str::to_owned);
        let invalid = || PolicyFault::malformed(format!("Invalid variable in policy: {variable}"));
        let default = default.map(|text| unquoted(text).ok_or_else(invalid)).transpose()?;
        Ok(Self::Variable { key: Key::parse(name.trim(), language)?, default })
    }
}

#[cfg(test)]
mod tests {
    use onggi_formats::wildcard::matches;
    use proptest::prelude::*;

    use crate::access::policy::pattern::Match;

    proptest! {
        #[test]
        fn a_prefix_covers_all_keys_that_begin_with_it(
            pattern in "[ab*?]{0,4}", prefix in "[ab]{0,3}", rest in "[ab]{0,3}",
        ) {
            let is_matched = matches(&pattern, &format!("{prefix}{rest}"));
            let mut steps_left = usize::MAX;
            prop_assert!(is_matched || !Match::AllWithPrefix.matches(&pattern, &prefix, &mut steps_left));
            prop_assert!(!is_matched || Match::SomeWithPrefix.matches(&pattern, &prefix, &mut steps_left));
        }
    }
}
