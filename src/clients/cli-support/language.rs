//! The language of a command. It is chosen once, before the command runs, and is English until then.
//! Invariant: text that is stored, sent or used as a file name does not come through here.
//! The Korean half of each `say!` and `pick` was translated by a language model.

use std::io::IsTerminal;
use std::sync::OnceLock;

use onggi_formats::language::Language;
use onggi_formats::reason::Message;

use crate::output;

static CHOSEN: OnceLock<Language> = OnceLock::new();

/// Like `format!`, with an English and a Korean format string.
#[macro_export]
macro_rules! say {
    ($english:literal, $korean:literal $(, $argument:expr)* $(,)?) => {
        if $crate::language::is_korean() {
            format!($korean $(, $argument)*)
        } else {
            format!($english $(, $argument)*)
        }
    };
}

/// Returns the English or the Korean value, according to the language of the command.
pub fn pick<T>(english: T, korean: T) -> T {
    if is_korean() { korean } else { english }
}

/// Translates the kind of a table row, such as "user" or "folder". Roles stay in English, because people type them.
pub fn kind(english: &str) -> String {
    let korean = match english {
        "user" => "사용자",
        "team" => "팀",
        "space" => "팀 공간",
        "folder" => "폴더",
        "file" => "파일",
        other => other,
    };
    pick(english, korean).to_owned()
}

/// Translates the `problem` of an admin response by its `problem_detail`, which servers up to format level 3 do not send.
pub fn diagnosis(problem: &str, detail: Option<&Message>) -> String {
    detail.map_or_else(|| problem.to_owned(), |detail| current().diagnosis(detail))
}

pub fn current() -> Language {
    CHOSEN.get().copied().unwrap_or(Language::English)
}

pub fn is_korean() -> bool {
    current() == Language::Korean
}

/// Selects the user's language for the command's output. Commands that are not translated do not call this.
pub fn use_user_language() {
    let variable = |name: &str| std::env::var(name).ok();
    CHOSEN.get_or_init(|| choose(variable, std::io::stdout().is_terminal(), output::is_json_requested()));
}

/// Chooses the language. The locale applies only at a terminal, so that scripts which read the output work under any
/// locale.
fn choose(variable: impl Fn(&str) -> Option<String>, is_terminal: bool, is_json: bool) -> Language {
    let locale = ["LC_ALL", "LC_MESSAGES", "LANG"].into_iter().filter_map(&variable).find(|value| !value.is_empty());
    let is_korean = match variable("ONGGI_LANGUAGE").as_deref() {
        Some("ko") => true,
        Some("en") => false,
        _ => is_terminal && locale.is_some_and(|locale| shows_korean(&locale)),
    };
    if is_korean && !is_json { Language::Korean } else { Language::English }
}

/// Returns whether a locale, `language[_territory][.encoding][@modifier]`, is Korean with UTF-8. The output is always
/// UTF-8.
fn shows_korean(locale: &str) -> bool {
    let locale = locale.split_once('@').map_or(locale, |(locale, _)| locale);
    let (name, encoding) = locale.split_once('.').unwrap_or((locale, "UTF-8"));
    (name == "ko" || name.starts_with("ko_")) && encoding.replace('-', "").eq_ignore_ascii_case("utf8")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chooses_korean(environment: &str, is_terminal: bool, is_json: bool) -> bool {
        let variable = |name: &str| {
            environment.split(' ').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).map(str::to_owned)
        };
        choose(variable, is_terminal, is_json) == Language::Korean
    }

    #[test]
    fn the_first_locale_that_is_set_decides_at_a_terminal() {
        for (environment, is_korean) in [
            ("", false),
            ("LANG=ko", true),
            ("LANG=ko_KR", true),
            ("LANG=ko_KR.UTF-8", true),
            ("LANG=ko_KR.utf8@dict", true),
            ("LANG=ko_KR.eucKR", false),
            ("LANG=kok_IN.UTF-8", false),
            ("LC_ALL=C LC_MESSAGES=ko LANG=ko", false),
            ("LC_MESSAGES=en_US.UTF-8 LANG=ko", false),
            ("LC_ALL= LC_MESSAGES=ko LANG=C", true),
            ("ONGGI_LANGUAGE= LANG=ko", true),
        ] {
            assert_eq!(chooses_korean(environment, true, false), is_korean, "{environment}");
            assert!(!chooses_korean(environment, false, false), "{environment}");
        }
    }

    #[test]
    fn the_variable_overrides_the_locale_and_json_overrides_both() {
        assert!(chooses_korean("ONGGI_LANGUAGE=ko LC_ALL=C", false, false));
        assert!(!chooses_korean("ONGGI_LANGUAGE=en LANG=ko", true, false));
        assert!(!chooses_korean("ONGGI_LANGUAGE=ko LANG=ko", true, true));
    }
}
