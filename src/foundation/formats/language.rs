//! The languages in which people are addressed, and the Korean for what the server says in English.
//! The web page reads the same list by the same rules (console/app/src/words/ko-refusals.ts).
//!
//! A translation is found by the code of its [reason](crate::reason), or else by the error code, and never by the English
//! text. In a translation, `{name}` stands for the argument with that name.
//! Invariant: an argument is inserted as it is, even if it looks like a placeholder.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;
use serde_json::Value;

use crate::reason::Message;

/// The Korean translations. The tests fail if the file cannot be parsed.
static KOREAN: LazyLock<Translations> =
    LazyLock::new(|| serde_json::from_str(include_str!("language/refusals.ko.json")).unwrap_or_default());

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Translations {
    /// Translations by the code of a `Reason`.
    by_reason: BTreeMap<String, String>,
    /// Translations by the error code, for codes that say enough without a reason.
    by_code: BTreeMap<String, String>,
    /// General translations by the error code. The English message is appended, because only it says what is wrong.
    general: BTreeMap<String, String>,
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

    /// Translates an error of the API, which has the error code `code`.
    pub fn refusal(self, code: &str, message: &Message) -> String {
        if self == Self::English {
            return message.text.clone();
        }
        translate(message).or_else(|| KOREAN.by_code.get(code).cloned()).unwrap_or_else(|| {
            format!("{} ({message})", KOREAN.general.get(code).map_or("요청에 실패했습니다.", String::as_str))
        })
    }

    /// Translates what is wrong with the mail server, the directory or the identity provider. Their own words, those of
    /// the operating system, and texts with an unknown reason stay as they are.
    pub fn diagnosis(self, message: &Message) -> String {
        match self {
            Self::English => message.text.clone(),
            Self::Korean => translate(message).unwrap_or_else(|| message.text.clone()),
        }
    }
}

/// Returns the Korean text of a message, or `None` if its reason is unknown or one of its arguments is missing.
fn translate(message: &Message) -> Option<String> {
    let mut rest = KOREAN.by_reason.get(message.reason.as_ref()?)?.as_str();
    let mut text = String::new();
    while let Some((before, placeholder)) = rest.split_once('{')
        && let Some((name, after)) = placeholder.split_once('}')
    {
        text.push_str(before);
        text.push_str(&translate_argument(message.arguments.get(name)?));
        rest = after;
    }
    Some(text + rest)
}

fn translate_argument(argument: &Value) -> String {
    match argument {
        Value::String(text) => text.clone(),
        Value::Array(causes) => causes.iter().map(translate_argument).collect::<Vec<_>>().join("; "),
        Value::Object(_) => {
            let english = argument["message"].as_str().unwrap_or_default();
            Language::Korean.diagnosis(&Message::from_fields(english, argument))
        }
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::json;

    use super::KOREAN;
    use super::Language::{English, Korean};
    use crate::reason::{self, Message, Reason};

    #[test]
    fn a_refusal_is_found_by_its_reason_or_else_by_its_code() {
        let received = |fields| Message::from_fields("text", &fields);
        let refusals = [
            ("not_found", Reason::NoSuchTeam.message("in any words"), "그런 팀이 없습니다."),
            ("Conflict", Reason::TeamFull { max: 500 }.message("at most 7"), "팀 구성원은 500명까지입니다."),
            ("Denied", Reason::NotAnAdmin { name: "{name}".into() }.message("no"), "{name} 님은 관리자가 아닙니다."),
            ("link_expired", "the link has expired".into(), "만료된 링크입니다."),
            ("NotFound", "there is no such team".into(), "찾을 수 없습니다. (there is no such team)"),
            ("denied", received(json!({"reason": "new"})), "허용되지 않는 작업입니다. (text)"),
            ("new", received(json!({"reason": "team_full"})), "요청에 실패했습니다. (text)"),
        ];
        for (code, message, korean) in refusals {
            assert_eq!(English.refusal(code, &message), message.text);
            assert_eq!(Korean.refusal(code, &message), korean);
        }
    }

    #[test]
    fn a_diagnosis_translates_its_causes_and_keeps_foreign_text() {
        let at = |address: &str, cause| Reason::FailedAt { address: address.into(), cause }.message("");
        let causes = vec![
            at("ldap://a", Reason::NetworkError { cause: "no; yes".into() }.message("")),
            at("ldaps://b", "something new".into()),
        ];
        let message = Reason::AllServersFailed { causes }.message("all failed");
        assert_eq!(English.diagnosis(&message), "all failed");
        assert_eq!(Korean.diagnosis(&message), "ldap://a: 통신 오류: no; yes; ldaps://b: something new");
    }

    #[test]
    fn each_reason_has_one_translation_with_all_its_arguments() {
        for (code, arguments) in reason::ALL {
            let korean = KOREAN.by_reason.get(*code).unwrap_or_else(|| panic!("`{code}` has no translation"));
            let placeholders: BTreeSet<&str> =
                korean.split('{').skip(1).map(|part| part.split_once('}').unwrap().0).collect();
            assert_eq!(placeholders, arguments.iter().copied().collect::<BTreeSet<_>>(), "{code}");
        }
        let mut codes: Vec<&str> = reason::ALL.iter().map(|(code, _)| *code).collect();
        codes.sort_unstable();
        assert_eq!(KOREAN.by_reason.keys().map(String::as_str).collect::<Vec<_>>(), codes);
        assert!(!KOREAN.by_code.is_empty() && KOREAN.by_code.values().all(|korean| !korean.contains('{')));
    }
}
