//! Folds the letters of names, texts and queries for search: case, width, accents and Unicode forms make no difference.
//!
//! Invariant: nothing stores the result except the index, which is rebuilt. The keys of names in the tree are folded
//! less, because `résumé` and `resume` are two files.

use icu_casemap::CaseMapper;
use icu_normalizer::{ComposingNormalizer, DecomposingNormalizer};
use icu_properties::props::{DefaultIgnorableCodePoint, GeneralCategory, GeneralCategoryGroup, Script};
use icu_properties::{CodePointMapData, CodePointSetData};

const ARABIC_TATWEEL: char = '\u{0640}';
/// The Latin letters that Unicode does not decompose, such as those with a stroke or a hook, by the ASCII that people
/// type for them. These are all such letters of ICU's transform `Latin-ASCII` (ICU 72), in lower case. The ICU crates
/// that fold case and accents have no transforms.
const LATIN_LETTERS: [(&str, &str); 46] = [
    ("a", "ᴀᶏⱥ"),
    ("aa", "ꜳ"),
    ("ae", "æᴁ"),
    ("ao", "ꜵ"),
    ("au", "ꜷ"),
    ("av", "ꜹꜻ"),
    ("ay", "ꜽ"),
    ("b", "ƀƃɓʙᴃᵬᶀ"),
    ("c", "ƈȼɕᴄꞓ"),
    ("d", "ðđƌȡɖɗᴅᴆᵭᶁᶑꝱꝺ"),
    ("db", "ȸ"),
    ("dz", "ʣʥ"),
    ("e", "ɇɛᴇᶒᶓⱸ"),
    ("f", "ƒᵮᶂꜰꝼ"),
    ("g", "ǥɠɡɢʛᶃꞡ"),
    ("h", "ħɦɧʜⱨ"),
    ("hv", "ƕ"),
    ("i", "ıɨɩɪᵻᶖ"),
    ("j", "ȷɉɟʝᴊ"),
    ("k", "ƙᴋᶄⱪꝁꝃꝅꞣ"),
    ("l", "łƚȴɫɬɭʟᴌᶅⱡꝇꝉꝲ"),
    ("ll", "ỻ"),
    ("ls", "ʪ"),
    ("lz", "ʫ"),
    ("m", "ɱᴍᵯᶆꝳ"),
    ("n", "ŋƞȵɲɳɴᵰᶇꝴꞑꞥ"),
    ("o", "øᴏⱺꝋꝍ"),
    ("oe", "œɶ"),
    ("oi", "ƣ"),
    ("oo", "ꝏ"),
    ("p", "ƥᴘᵱᵽᶈꝑꝓꝕ"),
    ("q", "ĸʠꝗꝙ"),
    ("qp", "ȹ"),
    ("r", "ɍɼɽɾʀᵲᵳᶉꝵꝶꞧ"),
    ("s", "ȿʂᵴᶊẜẝꜱꞩ"),
    ("t", "ŧƫƭȶʈᴛᵵⱦꝷꞇ"),
    ("th", "þᵺꝥꝧ"),
    ("ts", "ʦ"),
    ("u", "ʉᴜᵾᶙ"),
    ("ue", "ᵫ"),
    ("v", "ʋᴠᶌỽⱱⱴꝟ"),
    ("vy", "ꝡ"),
    ("w", "ᴡⱳ"),
    ("x", "ᶍ"),
    ("y", "ƴɏʏỿ"),
    ("z", "ƶȥɀʐʑᴢᵶᶎⱬ"),
];

pub fn fold(text: &str) -> String {
    if text.chars().all(|character| character.is_ascii() || is_hangul(character)) {
        return text.to_ascii_lowercase();
    }
    let decomposed = DecomposingNormalizer::new_nfkd().normalize(text);
    let mut bare = String::with_capacity(text.len());
    for character in CaseMapper::new().fold_string(&decomposed).chars() {
        match base_letters(character) {
            Some(letters) => bare.push_str(letters),
            None if is_accent(character) || is_invisible(character) => {}
            None => bare.push(ascii_digit(character).unwrap_or_else(|| ascii_sign(character))),
        }
    }
    ComposingNormalizer::new_nfc().normalize(&bare).into_owned()
}

pub(super) fn is_hangul(character: char) -> bool {
    ('가'..='힣').contains(&character)
}

/// Returns whether a character can be in a word. Marks are, such as the vowel signs of Hindi and Thai.
pub(super) fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || is_mark(character) || is_invisible(character)
}

/// Returns whether a character is a soft hyphen, a joiner, a mark of direction or the like.
pub(super) fn is_invisible(character: char) -> bool {
    !character.is_ascii() && CodePointSetData::new::<DefaultIgnorableCodePoint>().contains(character)
}

/// Returns the sign that people type for a typographic or wide one.
pub(super) fn ascii_sign(character: char) -> char {
    match character {
        '\u{2010}'..='\u{2013}' | '\u{2212}' => '-',
        '\u{2018}' | '\u{2019}' | '\u{02B9}' | '\u{02BB}'..='\u{02BD}' => '\'',
        '\u{FF01}'..='\u{FF5E}' => char::from_u32(u32::from(character) - 0xFEE0).unwrap_or(character),
        _ => character,
    }
}

fn is_mark(character: char) -> bool {
    !character.is_ascii()
        && GeneralCategoryGroup::Mark.contains(CodePointMapData::<GeneralCategory>::new().get(character))
}

/// Returns whether people leave a mark out when they type. The voicing marks of kana make another letter.
fn is_accent(character: char) -> bool {
    if !is_mark(character) || matches!(character, '\u{3099}' | '\u{309A}') {
        return character == ARABIC_TATWEEL;
    }
    [Script::Inherited, Script::Hebrew, Script::Arabic].contains(&CodePointMapData::<Script>::new().get(character))
}

/// Returns what people type for a letter that their keyboard lacks.
fn base_letters(character: char) -> Option<&'static str> {
    match character {
        // Persian keyboards have their own yeh and kaf.
        '\u{06CC}' => Some("\u{064A}"),
        '\u{06A9}' => Some("\u{0643}"),
        _ if character.is_ascii() || CodePointMapData::<Script>::new().get(character) != Script::Latin => None,
        _ => LATIN_LETTERS.iter().find(|(_, letters)| letters.contains(character)).map(|(base, _)| *base),
    }
}

/// Converts the digits of Arabic, Persian, Hindi, Bengali and Thai.
fn ascii_digit(character: char) -> Option<char> {
    let value = |zero: u32| char::from_digit(u32::from(character).checked_sub(zero)?, 10);
    [0x0660, 0x06F0, 0x0966, 0x09E6, 0x0E50].into_iter().find_map(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_are_folded_as_people_type_them() {
        assert_eq!(
            fold("Straße, CAFÉ cafe\u{301} ＡＢＣ－１ ﬁle Ton\u{ad}krug"),
            "strasse, cafe cafe abc-1 file tonkrug"
        );
        assert_eq!(fold("Łódź Ærø Đà Nẵng İstanbul ışık Œuvre"), "lodz aero da nang istanbul isik oeuvre");
        assert_eq!(fold("Ɗanjuma ƙasa Ɛʋe Ǥ Oʻzbek"), "danjuma kasa eve g o'zbek");
        assert_eq!(fold("ΟΔΌΣ ёж ٢٠٢٦ كِتَاب שָׁלוֹם"), "οδοσ еж 2026 كتاب שלום");
        assert_eq!(fold(&DecomposingNormalizer::new_nfd().normalize("회의록 がっこう ﾃﾞｰﾀ")), "회의록 がっこう データ");
        assert_eq!(fold("हिन्दी"), "हिन्दी");
    }
}
