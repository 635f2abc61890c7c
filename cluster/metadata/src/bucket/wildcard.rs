//! The wildcards of policies and of bucket settings. `*` matches any text, including empty text, and `?` matches one
//! character.
//! Invariant: `apply` decides by the result and by the number of steps, so neither changes.

/// Placeholders for a literal `*` and `?`. A policy cannot contain the placeholder characters.
const LITERALS: [(char, char); 2] = [('*', '\u{10FFFE}'), ('?', '\u{10FFFF}')];

/// Returns whether `text` contains a placeholder, which a pattern would take for a literal `*` or `?`.
pub fn has_placeholders(text: &str) -> bool {
    text.contains(LITERALS.map(|(_, stand_in)| stand_in))
}

/// Maps a placeholder back to its literal `*` or `?`. Other characters are returned unchanged.
#[inline]
pub fn literal_of(wanted: char) -> char {
    LITERALS.iter().find(|(_, stand_in)| *stand_in == wanted).map_or(wanted, |(literal, _)| *literal)
}

/// Replaces each `*` and `?` with its placeholder, which matches only that character.
pub fn escape_wildcards(text: &str) -> String {
    LITERALS.iter().fold(text.to_owned(), |text, (literal, stand_in)| text.replace(*literal, &stand_in.to_string()))
}

/// Returns whether `text` matches `pattern`, without a step limit. Use it only for text that no client chooses.
pub fn matches(pattern: &str, text: &str) -> bool {
    let mut unlimited = usize::MAX;
    matches_within(pattern, text, &mut unlimited)
}

/// Returns whether `text` matches `pattern`, or false if the steps run out. The number of steps is at most the product
/// of both lengths, because only the last `*` is retried.
pub fn matches_within(pattern: &str, text: &str, steps_left: &mut usize) -> bool {
    let mut pattern = pattern.chars();
    let mut text = text.chars();
    // The pattern after the last `*`, and where in the text it was tried.
    let mut retry = None;
    while *steps_left > 0 {
        *steps_left -= 1;
        let text_here = text.clone();
        match (pattern.next(), text.next()) {
            (None, None) => return true,
            (Some('*'), _) if pattern.as_str().is_empty() => return true,
            (Some('*'), _) => {
                text = text_here;
                retry = Some((pattern.clone(), text.clone()));
            }
            (Some('?'), Some(_)) => {}
            (Some(wanted), Some(found)) if literal_of(wanted) == found => {}
            _ => {
                let Some((behind, tried)) = &mut retry else { return false };
                if tried.next().is_none() {
                    return false;
                }
                (pattern, text) = (behind.clone(), tried.clone());
            }
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::matches;

    /// Follows the definition, in exponential time.
    fn matches_by_definition(pattern: &[char], text: &[char]) -> bool {
        match (pattern, text) {
            ([], text) => text.is_empty(),
            (['*', rest @ ..], text) => (0..=text.len()).any(|skipped| matches_by_definition(rest, &text[skipped..])),
            (['?', rest @ ..], [_, text @ ..]) => matches_by_definition(rest, text),
            ([wanted, rest @ ..], [found, text @ ..]) => wanted == found && matches_by_definition(rest, text),
            _ => false,
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 5_000, ..ProptestConfig::default() })]

        #[test]
        fn matching_follows_the_definition(pattern in "[abé/*?]{0,8}", text in "[abé/*?]{0,10}") {
            let chars = |text: &str| text.chars().collect::<Vec<_>>();
            prop_assert_eq!(matches(&pattern, &text), matches_by_definition(&chars(&pattern), &chars(&text)));
        }
    }

    /// This would take an hour if every `*` were tried again.
    #[test]
    fn no_pattern_takes_long() {
        assert!(!matches(&"*a".repeat(400), &format!("{}b", "a".repeat(1023))));
    }
}
