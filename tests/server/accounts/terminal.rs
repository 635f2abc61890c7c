//! Passwords at a terminal, which `script` (util-linux) provides: commands ask for them and never show them.

use std::io::{Read, Write};
use std::process::{Command, Stdio};

use tempfile::TempDir;

use super::web::PASSWORD;
use crate::node::{ACCESS_KEY, Node, SECRET_KEY, onggi};

#[test]
fn a_password_is_asked_for_and_not_shown() {
    let node = Node::start(&[]);
    let right = format!("{PASSWORD}\n");
    let new = "New password for ana: ";
    let again = "Repeat the password: ";
    let create = node.admin_command(ACCESS_KEY, SECRET_KEY, &["user", "create", "ana", "--password"]);
    for (answers, outcome) in [
        (vec![(new, right.as_str()), (again, "another\n")], "the passwords do not match"),
        (vec![(new, "\x03")], "interrupted"),
        (vec![(new, &right), (again, &right)], "QUOTA"),
    ] {
        let shown = at_terminal(&create, &answers);
        assert!(shown.contains(outcome) && !shown.contains(PASSWORD), "{shown}");
    }
    let home = TempDir::new().unwrap();
    let mut login = onggi();
    login.args(["drive", "login", &node.web, "--user", "ana", "--home"]).arg(home.path());
    login.arg("--ca").arg(node.authority());
    let shown = at_terminal(&login, &[("Password for ana: ", &right)]);
    assert!(shown.contains("signed in") && !shown.contains(PASSWORD), "{shown}");
}

/// Returns everything that the terminal showed. Each answer is typed after its question, because earlier input is
/// discarded.
fn at_terminal(command: &Command, answers: &[(&str, &str)]) -> String {
    let words = [command.get_program()].into_iter().chain(command.get_args());
    let line = words.map(|word| word.to_str().unwrap()).collect::<Vec<_>>().join(" ");
    let mut script = Command::new("script");
    script.args(["--quiet", "--flush", "--command", &line, "/dev/null"]).current_dir(std::env::temp_dir());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => script.env(name, value),
            None => script.env_remove(name),
        };
    }
    let mut script = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut keyboard = script.stdin.take().unwrap();
    let mut screen = script.stdout.take().unwrap();
    let mut shown = Vec::new();
    for (question, answer) in answers {
        while !shown.ends_with(question.as_bytes()) {
            let mut byte = [0];
            let read = screen.read(&mut byte).unwrap();
            assert_eq!(read, 1, "never asked `{question}`: {}", String::from_utf8_lossy(&shown));
            shown.extend(byte);
        }
        keyboard.write_all(answer.as_bytes()).unwrap();
    }
    screen.read_to_end(&mut shown).unwrap();
    script.wait().unwrap();
    String::from_utf8(shown).unwrap()
}
