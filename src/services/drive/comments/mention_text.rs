//! Finds the mentions in the text of a comment, such as `@ben`, `@지우님` and `この件は@benさんに`.
//!
//! Invariant: a longer name wins over a shorter one, and a name never matches the mere beginning of a word, as `ben` in
//! `@benjamin` or in `@ben.smith`.

use onggi_cluster::metadata::limits::USER_NAME_CHARACTERS;
use onggi_cluster::metadata::tree::comments::MENTIONS_MAX;
use onggi_formats::text;

use crate::accounts::user_name;
use crate::drive::name::normalize_part;

/// Names may contain these characters, but at the end of a word they more likely belong to the sentence.
const PUNCTUATION: [char; 5] = ['.', '-', '_', '@', '+'];
/// Honorifics and titles that Korean, Japanese and Chinese attach to a name. Anything may follow them, as in `님에게`.
const OPEN_ENDINGS: [&str; 27] = [
    "님",
    "씨",
    "께",
    "에게",
    "한테",
    "대리",
    "과장",
    "차장",
    "부장",
    "팀장",
    "대표",
    "선임",
    "책임",
    "매니저",
    "선생",
    "さん",
    "さま",
    "くん",
    "ちゃん",
    "様",
    "殿",
    "氏",
    "先生",
    "課長",
    "部長",
    "社長",
    "老师",
];
/// Particles count only if the word ends with them, because they are also syllables of names.
const PARTICLES: [&str; 29] = [
    "이", "가", "은", "는", "을", "를", "의", "과", "와", "도", "만", "랑", "아", "야", "요", "하고", "부터", "까지",
    "보다", "처럼", "に", "へ", "は", "が", "を", "の", "と", "も", "から",
];

/// A word that follows an `@`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Mention {
    /// The word without the punctuation at its end.
    pub word: String,
    /// The name with which the word begins, if it has one.
    pub name: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Script {
    Hangul,
    Hiragana,
    Katakana,
    Han,
}

/// Returns the distinct mentions, and stops at the first one beyond `MENTIONS_MAX`. `is_name` says whether a user has
/// a name.
pub(crate) fn mentions(comment: &str, is_name: impl Fn(&str) -> bool) -> Vec<Mention> {
    // Japanese keyboards type a full-width sign, and macOS may paste decomposed letters.
    let comment = normalize_part(&text::plain(comment)).name.replace('＠', "@");
    let mut found = Vec::<Mention>::new();
    let mut end_of_name = 0;
    for (at, _) in comment.match_indices('@') {
        if at < end_of_name || !can_precede_mention(&comment[..at]) {
            continue;
        }
        let typed = comment[at + 1..].split(|c: char| !c.is_alphanumeric() && !PUNCTUATION.contains(&c)).next();
        let typed = typed.unwrap_or_default();
        let word = typed.trim_end_matches(PUNCTUATION);
        if word.is_empty() || typed.starts_with('@') {
            continue;
        }
        let name = possible_names(typed).into_iter().find(|name| is_name(name));
        end_of_name = at + 1 + name.map_or(0, str::len);
        if !found.iter().any(|known| user_name::is_same(known.name_or_word(), name.unwrap_or(word))) {
            found.push(Mention { word: word.to_owned(), name: name.map(str::to_owned) });
        }
        if found.len() > MENTIONS_MAX {
            break;
        }
    }
    found
}

impl Mention {
    fn name_or_word(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.word)
    }
}

/// Returns false if an `@` after this text is part of a mail address or a URL.
fn can_precede_mention(before: &str) -> bool {
    if before.ends_with(|c: char| c.is_alphanumeric() && script_of(c).is_none()) {
        return false;
    }
    let last_word = before.rsplit(char::is_whitespace).next().unwrap_or_default();
    !(last_word.contains("://") && last_word.ends_with(['/', '?', '=', '&', '#']))
}

/// Returns the beginnings of a word that may be a name, longest first.
fn possible_names(word: &str) -> Vec<&str> {
    let ends = word.char_indices().skip(1).map(|(at, _)| at).chain([word.len()]).take(USER_NAME_CHARACTERS);
    let splits = ends.map(|at| word.split_at(at));
    let mut names: Vec<&str> =
        splits.filter(|(name, rest)| can_follow_name(name, rest)).map(|(name, _)| name).collect();
    names.reverse();
    names
}

fn can_follow_name(name: &str, rest: &str) -> bool {
    if rest.starts_with("..") || rest.starts_with("--") {
        return true;
    }
    // These scripts put no space between words, so a word ends where the script changes.
    let next_script = rest.trim_start_matches('.').chars().next().and_then(script_of);
    if next_script.is_some() && next_script != script_of_last(name) {
        return true;
    }
    // Another mention may follow without a space.
    let ending = match rest.split_once('@') {
        Some((ending, _)) if script_of_last(ending).is_some() => ending,
        _ => rest.trim_end_matches(PUNCTUATION),
    };
    OPEN_ENDINGS.iter().any(|open| ending.starts_with(open)) || has_only_particles(ending)
}

fn has_only_particles(mut ending: &str) -> bool {
    while let Some(rest) = PARTICLES.iter().find_map(|particle| ending.strip_prefix(particle)) {
        ending = rest;
    }
    ending.is_empty()
}

fn script_of_last(text: &str) -> Option<Script> {
    text.chars().next_back().and_then(script_of)
}

/// Returns the script of a Korean, Japanese or Chinese character.
fn script_of(c: char) -> Option<Script> {
    match c {
        '\u{ac00}'..='\u{d7a3}' | '\u{3131}'..='\u{318e}' => Some(Script::Hangul),
        '\u{3041}'..='\u{309f}' => Some(Script::Hiragana),
        '\u{30a0}'..='\u{30ff}' => Some(Script::Katakana),
        '\u{3400}'..='\u{9fff}' | '々' => Some(Script::Han),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::{mentions, user_name};

    const NAMES: [&str; 11] =
        ["ana", "ben", "ben_o", "j.r", "ninja.", "zoe", "zoë", "지우", "田中", "ana@example.com", "민수@example.com"];

    /// Checks the names that each text mentions. A word that names nobody has a question mark.
    fn check(cases: &[(&str, &str)]) {
        for (text, expected) in cases {
            let found = mentions(text, |typed| NAMES.iter().any(|name| user_name::is_same(name, typed)));
            let found: Vec<String> =
                found.into_iter().map(|mention| mention.name.unwrap_or_else(|| format!("{}?", mention.word))).collect();
            assert_eq!(found.join(" "), *expected, "{text}");
        }
    }

    #[test]
    fn punctuation_ends_a_name() {
        check(&[
            ("@ana, ask (@ben) or @Ana.", "ana ben"),
            ("@ana/@ben's _@zoe_ @ben_o", "ana ben zoe ben_o"),
            ("@ana...see @ben--or @j.r. @ninja.", "ana ben j.r ninja."),
            ("@ noon @. @@", ""),
        ]);
    }

    #[test]
    fn an_ending_is_not_part_of_the_name() {
        for word in ["지우님", "지우님께.", "지우가", "지우와는", "지우도요", "지우팀장님"] {
            check(&[(format!("@{word}").as_str(), "지우")]);
        }
        check(&[("@ben에게 @anaさん @田中に @zoe.확인", "ben ana 田中 zoe"), ("@田中部長へ", "田中")]);
    }

    #[test]
    fn a_mention_needs_no_space_in_korean_japanese_and_chinese() {
        check(&[
            ("この件は@benさんに", "ben"),
            ("交给@ben处理", "ben"),
            ("@田中さん＠benさん", "田中 ben"),
            ("@지우와@ana", "지우 ana"),
        ]);
    }

    #[test]
    fn the_beginning_of_a_word_is_no_name() {
        check(&[
            ("@benjamin @ben.smith @ben@example.com", "benjamin? ben.smith? ben@example.com?"),
            ("@지우개 @지우이야기", "지우개? 지우이야기?"),
            ("@zoe\u{308}", "zoë"),
            ("@ana@example.com's @민수@example.com", "ana@example.com 민수@example.com"),
        ]);
    }

    #[test]
    fn addresses_and_urls_mention_nobody() {
        check(&[
            ("write to zoe@ana", ""),
            ("https://blog.example/@ben/post https://a.example/?by=@ana", ""),
            ("https://a.example/x,@ben", "ben"),
        ]);
    }
}
