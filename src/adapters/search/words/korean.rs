//! Removes the particle from a Korean noun, so that `예산을` finds `예산`.

use crate::words::fold::is_hangul;

/// The particles that follow a final consonant, a vowel, and either. Longer particles come first.
const AFTER_CONSONANT: [&str; 7] = ["으로는", "으로", "이나", "을", "은", "이", "과"];
const AFTER_VOWEL: [&str; 5] = ["를", "는", "가", "와", "로"];
const AFTER_EITHER: [&str; 9] = ["에서는", "에서의", "에서", "에게", "에는", "부터", "까지", "의", "에"];
/// Syllables are ordered by their final consonant last, of which there are 27 (Unicode, chapter 3.12).
const FINALS: u32 = 28;
const FINAL_RIEUL: u32 = 8;

pub(super) fn is_particle(word: &str) -> bool {
    AFTER_CONSONANT.contains(&word) || AFTER_VOWEL.contains(&word) || AFTER_EITHER.contains(&word)
}

/// Returns a word without what may be its particle. Many nouns of two syllables end like one, such as `회의`.
pub(super) fn stem(word: &str) -> Option<&str> {
    AFTER_EITHER.iter().chain(&AFTER_CONSONANT).chain(&AFTER_VOWEL).find_map(|particle| {
        let stem = word.strip_suffix(particle)?;
        let last = stem.chars().next_back().filter(|last| is_hangul(*last))?;
        let fits = match (u32::from(last) - u32::from('가')) % FINALS {
            0 => !AFTER_CONSONANT.contains(particle),
            FINAL_RIEUL if *particle == "로" => true,
            _ => !AFTER_VOWEL.contains(particle),
        };
        let is_long_enough = stem.chars().nth(1).is_some() || matches!(*particle, "을" | "를");
        (fits && is_long_enough).then_some(stem)
    })
}
