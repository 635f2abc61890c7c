//! Lists the commands that are translated to Korean, and translates their help and usage errors. The translations were
//! made by a language model.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::Command;
use clap::builder::StyledStr;

/// The commands under `admin` that are translated. All commands under `drive` are translated, too.
const ADMIN_NOUNS: [&str; 5] = ["team", "space", "ldap", "mail", "user"];

const HELP: &str = include_str!("korean_help.txt");

/// The English phrases of clap and of the value parsers, with their translations. They are replaced in this order.
const CLAP_PHRASES: [(&str, &str); 39] = [
    ("Usage:", "사용법:"),
    ("Commands:", "명령:"),
    ("Arguments:", "인수:"),
    ("Options:", "옵션:"),
    ("Print this message or the help of the given subcommand(s)", "이 도움말이나 지정한 명령의 도움말을 표시합니다"),
    ("Print help", "도움말을 표시합니다"),
    ("[default:", "[기본값:"),
    ("[env:", "[환경 변수:"),
    ("[possible values:", "[가능한 값:"),
    ("error: the argument ", "오류: "),
    ("error:", "오류:"),
    (" cannot be used with:", " 인수와 함께 쓸 수 없습니다:"),
    (" cannot be used with", " 인수와 함께 쓸 수 없습니다:"),
    (" cannot be used multiple times", " 인수는 한 번만 쓸 수 있습니다"),
    ("the following required arguments were not provided", "필수 인수가 빠졌습니다"),
    ("unrecognized subcommand", "알 수 없는 명령입니다:"),
    ("unexpected argument", "알 수 없는 인수입니다:"),
    ("' found", "'"),
    ("invalid value", "잘못된 값입니다:"),
    ("' for '", "', 인수 '"),
    ("a value is required for", "값이 필요합니다:"),
    (" but none was supplied", ""),
    ("unexpected value", "값을 받지 않는 인수에 값을 주었습니다:"),
    ("; no more were expected", ""),
    ("expected a whole number with a unit", "정수와 단위를 입력하세요"),
    ("expected a whole number", "정수를 입력하세요"),
    ("invalid digit found in string", "정수를 입력하세요"),
    ("cannot parse integer from empty string", "정수를 입력하세요"),
    (" is not in ", " 값은 이 범위를 벗어납니다: "),
    (", like `", ". 예: `"),
    (", or `none`", ". 없애려면 `none`"),
    ("tip: to pass", "tip:"),
    (" as a value, use", " 자체를 값으로 쓰려면:"),
    ("tip:", "참고:"),
    ("a similar subcommand exists", "비슷한 명령"),
    ("some similar subcommands exist", "비슷한 명령"),
    ("a similar argument exists", "비슷한 인수"),
    ("a similar value exists", "비슷한 값"),
    ("For more information, try '--help'.", "자세한 내용은 '--help'로 확인하세요."),
];

/// Returns whether the arguments, which begin with the program, name a translated command. They are not parsed yet,
/// because parsing prints the help.
pub fn is_translated(arguments: &[OsString]) -> bool {
    let mut words = Vec::new();
    let mut rest = arguments.iter().skip(1).map(|argument| argument.to_str().unwrap_or_default());
    while let Some(argument) = rest.next() {
        if !argument.starts_with('-') {
            words.push(argument);
        } else if argument != "--json" && !argument.contains('=') {
            // Skip the value of the option.
            rest.next();
        }
    }
    words.retain(|word| *word != "help");
    match words[..] {
        ["drive", ..] => true,
        ["admin", noun, ..] => ADMIN_NOUNS.contains(&noun),
        _ => false,
    }
}

fn pairs() -> impl Iterator<Item = (&'static str, &'static str)> {
    HELP.split("\n\n").filter(|pair| !pair.starts_with('#')).filter_map(|pair| pair.trim_end().split_once('\n'))
}

fn translation(text: Option<&StyledStr>) -> Option<&'static str> {
    let text = text?.to_string();
    pairs().find(|(english, _)| *english == text).map(|(_, korean)| korean)
}

/// Replaces the help texts of the command, its arguments and its subcommands.
pub fn with_help(command: Command) -> Command {
    let command = match translation(command.get_about()) {
        Some(about) => command.about(about),
        None => command,
    };
    let translated = |argument: clap::Arg| match translation(argument.get_help()) {
        Some(help) => argument.help(help),
        None => argument,
    };
    command.mut_args(translated).mut_subcommands(with_help)
}

/// Like `output::report_usage_error`, in Korean.
pub fn report_usage_error(error: &clap::Error) -> ExitCode {
    let text = rendered(error);
    if error.use_stderr() {
        eprint!("{text}")
    } else {
        print!("{text}")
    }
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(1))
}

fn rendered(error: &clap::Error) -> String {
    CLAP_PHRASES.into_iter().fold(error.render().to_string(), |text, (english, korean)| text.replace(english, korean))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    /// Returns all help texts of a command. The long help is included so that a text with paragraphs, which `with_help`
    /// would leave in English, fails the test.
    fn texts_of(command: &Command) -> Vec<String> {
        let of_arguments = command.get_arguments().flat_map(|argument| [argument.get_help(), argument.get_long_help()]);
        let own = [command.get_about(), command.get_long_about()].into_iter().chain(of_arguments);
        own.flatten().map(ToString::to_string).chain(command.get_subcommands().flat_map(texts_of)).collect()
    }

    #[test]
    fn each_help_text_has_a_translation_and_none_is_stale() {
        let cli = Cli::command();
        let admin = cli.find_subcommand("admin").unwrap();
        let mut texts = BTreeSet::from_iter(texts_of(cli.find_subcommand("drive").unwrap()));
        texts.extend(admin.get_arguments().filter_map(|argument| argument.get_help()).map(ToString::to_string));
        texts.extend(ADMIN_NOUNS.into_iter().flat_map(|noun| texts_of(admin.find_subcommand(noun).unwrap())));
        let translated: BTreeSet<String> = pairs().map(|(english, _)| english.to_owned()).collect();
        let missing: Vec<_> = texts.difference(&translated).collect();
        let stale: Vec<_> = translated.difference(&texts).collect();
        assert!(missing.is_empty() && stale.is_empty(), "korean_help.txt lacks {missing:#?}\nand has stale {stale:#?}");
        assert!(pairs().all(|(_, korean)| !korean.is_ascii() && !korean.contains('\n')));
    }

    #[test]
    fn help_and_usage_errors_are_korean() {
        for (typed, expected) in [
            ("onggi admin team --help", "팀과 구성원을 관리합니다\n\n사용법: onggi admin team"),
            ("onggi drive put --help", "로컬 파일과 폴더"),
            ("onggi drive mkdir", "오류: 필수 인수가 빠졌습니다:"),
            ("onggi admin team list --all", "참고: '--all' 자체를 값으로 쓰려면: '-- --all'"),
            ("onggi admin user quota a lots", "정수와 단위를 입력하세요 (B,"),
            ("onggi admin user quota a lots", "TB). 예: `64MiB`. 없애려면 `none`"),
            ("onggi drive search a --limit x", "'--limit <LIMIT>': 정수를 입력하세요"),
            ("onggi drive fly", "오류: 알 수 없는 명령입니다: 'fly'"),
        ] {
            let text = rendered(&with_help(Cli::command()).try_get_matches_from(typed.split(' ')).unwrap_err());
            assert!(text.contains(expected), "{text}");
        }
    }

    #[test]
    fn the_other_commands_of_operators_are_not_translated() {
        for (typed, expected) in [
            ("onggi drive ls", true),
            ("onggi help drive", true),
            ("onggi admin --endpoint https://a --ca=b team list", true),
            ("onggi admin --data-dir mail status", false),
            ("onggi admin key create user", false),
            ("onggi server drive", false),
            ("onggi completion bash", false),
        ] {
            let arguments: Vec<OsString> = typed.split(' ').map(OsString::from).collect();
            assert_eq!(is_translated(&arguments), expected, "{typed}");
        }
    }
}
