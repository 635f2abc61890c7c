//! The languages in which people are addressed, and the Korean for what the server says in English.
//! The web page reads the same list by the same rules (console/app/src/words/ko-refusals.ts).
//!
//! A key of the list is the beginning of an English text, and `{}` in it stands for any value. The longest key that fits
//! counts. In the Korean text, `{0}` and `{1}` are those values, `{rest}` is what follows the beginning, `{count}` is the
//! first number in the rest, and `{cause}` is the rest as a diagnosis.
//! Invariant: a value is inserted as it is, even if it looks like a placeholder.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;

/// The longest diagnosis that is translated, which is more than the server writes. It limits how deep causes nest.
const DIAGNOSIS_BYTES_MAX: usize = 2000;
/// The separator between the diagnoses of a directory's servers, each of which begins with its URL.
const NEXT_SERVER: &str = "; ldap";

/// The Korean translations. The tests fail if the file cannot be parsed.
static KOREAN: LazyLock<List> =
    LazyLock::new(|| serde_json::from_str(include_str!("language/refusals.ko.json")).unwrap_or_default());

type Texts = BTreeMap<String, String>;

/// The tables of translations. tests/console/browser/looks.test.mjs checks that the server still has the keys of
/// `by_message` and `diagnoses`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct List {
    /// Translations by the English message, for refusals that share their code.
    by_message: Texts,
    /// Translations by the rule that a name breaks, or else by the error code.
    by_code: Texts,
    /// General translations by the error code. The English message is appended, because only it says what is wrong.
    general: Texts,
    diagnoses: Texts,
    /// Translations of the messages of `lettre` and `ldap3`.
    of_libraries: Texts,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    English,
    Korean,
}

impl Language {
    pub fn say<'t>(self, english: &'t str, korean: &'t str) -> &'t str {
        match self {
            Self::English => english,
            Self::Korean => korean,
        }
    }

    /// Translates an error of the API. For a name that is refused, `code` is the error's `rule`.
    pub fn refusal(self, code: &str, message: &str) -> String {
        if self == Self::English {
            return message.to_owned();
        }
        let by_code = || KOREAN.by_code.get(code).map(|korean| fill_placeholders(korean, &[], message));
        translated(&[&KOREAN.by_message], message).or_else(by_code).unwrap_or_else(|| {
            format!("{} ({message})", KOREAN.general.get(code).map_or("요청에 실패했습니다.", String::as_str))
        })
    }

    /// Translates what is wrong with the mail server, the directory or the identity provider. Their own words, those of
    /// the operating system, and unknown texts stay as they are.
    pub fn diagnosis(self, text: &str) -> String {
        match self {
            Self::English => text.to_owned(),
            Self::Korean => text.split(NEXT_SERVER).map(one_diagnosis).collect::<Vec<_>>().join(NEXT_SERVER),
        }
    }
}

/// Translates one diagnosis, which may begin with the address of a server or a recipient.
fn one_diagnosis(text: &str) -> String {
    if text.len() > DIAGNOSIS_BYTES_MAX {
        return text.to_owned();
    }
    let tables = [&KOREAN.diagnoses, &KOREAN.of_libraries];
    let after_address = || {
        let (address, why) = text.split_once(": ").filter(|(address, _)| !address.contains(' '))?;
        Some(format!("{address}: {}", translated(&tables, why)?))
    };
    translated(&tables, text).or_else(after_address).unwrap_or_else(|| text.to_owned())
}

fn translated(tables: &[&Texts], text: &str) -> Option<String> {
    let entries = tables.iter().flat_map(|table| table.iter());
    let fitting = entries.filter_map(|(key, korean)| Some((key.len(), korean, match_key(key, text)?)));
    let (_, korean, (values, rest)) = fitting.max_by_key(|found| found.0)?;
    Some(fill_placeholders(korean, &values, rest))
}

/// Returns the values for each `{}` of the key, and the rest of the text.
fn match_key<'t>(key: &str, text: &'t str) -> Option<(Vec<&'t str>, &'t str)> {
    let mut pieces = key.split("{}");
    let mut rest = text.strip_prefix(pieces.next()?)?;
    let mut values = Vec::new();
    for piece in pieces {
        // A name in backticks was typed, and may contain the words that follow it.
        let (value, after) = if piece.starts_with('`') { rest.rsplit_once(piece) } else { rest.split_once(piece) }?;
        values.push(value);
        rest = after;
    }
    Some((values, rest))
}

fn fill_placeholders(mut korean: &str, values: &[&str], rest: &str) -> String {
    let mut text = String::new();
    while let Some((before, placeholder)) = korean.split_once('{')
        && let Some((name, after)) = placeholder.split_once('}')
    {
        text.push_str(before);
        match name {
            "rest" => text.push_str(rest),
            "cause" => text.push_str(&Language::Korean.diagnosis(rest)),
            "count" => text.extend(rest.chars().skip_while(|c| !c.is_ascii_digit()).take_while(char::is_ascii_digit)),
            _ => text.push_str(name.parse::<usize>().ok().and_then(|at| values.get(at).copied()).unwrap_or("")),
        }
        korean = after;
    }
    text + korean
}

#[cfg(test)]
mod tests {
    use super::KOREAN;
    use super::Language::{English, Korean};

    #[test]
    fn a_refusal_is_found_by_its_message_or_else_by_its_code() {
        let refusals = [
            ("not_found", "there is no such team", "그런 팀이 없습니다."),
            ("Conflict", "a team cannot have more than 500 members", "팀 구성원은 500명까지입니다."),
            ("too_many_entries", "more than 20 entries at once", "한 번에 20개까지만 처리할 수 있습니다."),
            ("invalid_grant", "the code or the passkey is wrong", "코드나 패스키가 틀렸거나 이미 사용되었습니다."),
            ("Denied", "ana is not an admin", "ana 님은 관리자가 아닙니다."),
            ("NotFound", "there is no such node", "찾을 수 없습니다. (there is no such node)"),
            ("denied", "something new", "허용되지 않는 작업입니다. (something new)"),
            ("new", "{count} {rest}", "요청에 실패했습니다. ({count} {rest})"),
        ];
        for (code, message, korean) in refusals {
            assert_eq!([English.refusal(code, message), Korean.refusal(code, message)], [message, korean]);
        }
    }

    #[test]
    fn a_diagnosis_keeps_the_words_of_others() {
        let diagnoses = [
            ("[::1]:25: no response within 20 s", "[::1]:25: 20초 안에 응답이 없습니다."),
            (
                "a@b.kr: permanent error (550): it is rich text",
                "a@b.kr: 메일 서버가 거부했습니다 (550): it is rich text",
            ),
            (
                "b:25: read /p: it is rich text (RTF)",
                "b:25: /p 파일을 읽을 수 없습니다: 서식 있는 텍스트(RTF)입니다. 일반 텍스트로 저장하세요.",
            ),
            ("the search in o={1} failed: it failed: {0}", "o={1}에서 검색하지 못했습니다: it failed: {0}"),
            (
                "ldap://a: I/O error: no; yes; ldaps://b: the server has closed the connection",
                "ldap://a: 통신 오류: no; yes; ldaps://b: 서버가 연결을 끊었습니다.",
            ),
            ("b:25: something new", "b:25: something new"),
            ("", ""),
        ];
        for (text, korean) in diagnoses {
            assert_eq!([English.diagnosis(text), Korean.diagnosis(text)], [text, korean]);
        }
        let said = Korean.refusal("Conflict", "the mail was not sent: b:25: no response within 25 s");
        assert!(said.ends_with("확인하세요. (b:25: 25초 안에 응답이 없습니다.)"), "{said}");
    }

    #[test]
    fn a_typed_name_does_not_change_the_refusal() {
        let rule = "` is not a valid user name: use 1 to";
        assert!(Korean.refusal("Invalid", &format!("`7{rule} 8{rule} 64 letters")).contains(" 64자까지"));
    }

    #[test]
    fn each_placeholder_has_a_value() {
        for table in [&KOREAN.by_message, &KOREAN.by_code, &KOREAN.diagnoses, &KOREAN.of_libraries] {
            assert!(!table.is_empty());
            for (key, korean) in table {
                let is_value = |name: &str| name.parse::<usize>().is_ok_and(|at| at < key.matches("{}").count());
                for part in korean.split('{').skip(1) {
                    let (name, _) = part.split_once('}').unwrap();
                    assert!(["rest", "count", "cause"].contains(&name) || is_value(name), "{key}");
                }
            }
        }
    }
}
