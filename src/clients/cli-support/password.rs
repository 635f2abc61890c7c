//! Reads passwords from the terminal or standard input. Passwords are never arguments, because other users of the
//! machine can see arguments. The input is hidden, and the terminal is restored afterwards, even after Ctrl-C.

use std::fs::File;
use std::io::{IsTerminal, Read, Write};

use anyhow::{Context, Result, ensure};
use onggi_formats::text::first_line;
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr};

use crate::language::pick;

/// Longest line that a Linux terminal accepts; longer than any password.
const BYTES_MAX: usize = 4096;
/// The byte that Ctrl-C enters when it does not send a signal.
const INTERRUPT: u8 = 3;

/// Reads the current password of a user.
pub fn read_current(from_stdin: bool, user: &str) -> Result<String> {
    match read_from_stdin(from_stdin)? {
        Some(password) => Ok(password),
        None => prompt_hidden(&say!("Password for {user}: ", "{user} 비밀번호: ")),
    }
}

/// Reads the code of a second factor. On standard input, it is the line after the password.
pub fn code(from_stdin: bool) -> Result<String> {
    let missing = pick(
        "the user has a second factor: put its code on the second line of standard input",
        "2단계 인증이 설정된 사용자입니다. 표준 입력의 둘째 줄에 코드를 넣으세요",
    );
    next_code(
        from_stdin,
        pick("Code from your authenticator app, or a recovery code: ", "인증 앱의 코드 또는 복구 코드: "),
        missing,
    )
}

/// Reads the first code of a new authenticator app.
pub fn first_code(from_stdin: bool) -> Result<String> {
    next_code(
        from_stdin,
        pick("Code from the new app: ", "새 앱의 코드: "),
        pick(
            "put a code of the new app on the next line of standard input",
            "표준 입력의 다음 줄에 새 앱의 코드를 넣으세요",
        ),
    )
}

/// Reads a link from a mail. The link is as secret as a password.
pub fn link(from_stdin: bool) -> Result<String> {
    next_code(
        from_stdin,
        pick("Link from the mail: ", "메일로 받은 링크: "),
        pick("put the link on the first line of standard input", "표준 입력의 첫 줄에 링크를 넣으세요"),
    )
}

fn next_code(from_stdin: bool, question: &str, missing: &str) -> Result<String> {
    let stdin = std::io::stdin();
    if !from_stdin || stdin.is_terminal() {
        return prompt_hidden(question);
    }
    let code = first_line(stdin.lock(), BYTES_MAX as u64)
        .context(pick("cannot read the code from standard input", "표준 입력에서 코드를 읽을 수 없습니다"))?;
    ensure!(!code.is_empty(), "{missing}");
    Ok(code)
}

/// Reads a new password. At a terminal it must be typed twice, because the input is hidden.
pub fn read_new(from_stdin: bool, of: &str) -> Result<String> {
    if let Some(password) = read_from_stdin(from_stdin)? {
        return Ok(password);
    }
    let password = prompt_hidden(&say!("New password for {of}: ", "{of} 새 비밀번호: "))?;
    ensure!(
        prompt_hidden(pick("Repeat the password: ", "비밀번호 확인: "))? == password,
        pick("the passwords do not match; nothing was changed", "비밀번호가 일치하지 않아 아무것도 바꾸지 않았습니다")
    );
    Ok(password)
}

/// Reads the first line of standard input, without its line break. Returns `None` if the password must be asked for.
fn read_from_stdin(from_stdin: bool) -> Result<Option<String>> {
    let stdin = std::io::stdin();
    if !from_stdin || stdin.is_terminal() {
        return Ok(None);
    }
    let password = first_line(stdin.lock(), BYTES_MAX as u64)
        .context(pick("cannot read the password from standard input", "표준 입력에서 비밀번호를 읽을 수 없습니다"))?;
    ensure!(
        !password.is_empty(),
        pick(
            "--password-stdin: the first line of standard input is empty",
            "--password-stdin: 표준 입력의 첫 줄이 비어 있습니다"
        )
    );
    Ok(Some(password))
}

/// Asks at the terminal, even if standard input is redirected.
fn prompt_hidden(question: &str) -> Result<String> {
    let terminal = File::options().read(true).write(true).open("/dev/tty");
    let terminal = &terminal.context(pick(
        "there is no terminal to ask for the password; use --password-stdin instead",
        "비밀번호를 물어볼 터미널이 없습니다. --password-stdin을 쓰세요",
    ))?;
    let silent = HiddenInput::begin(terminal)?;
    let mut terminal = terminal;
    terminal.write_all(question.as_bytes())?;
    let mut line = [0; BYTES_MAX];
    // One read returns one line, because the terminal is in canonical mode.
    let read = terminal.read(&mut line);
    drop(silent);
    terminal.write_all(b"\n")?;
    let line = &line[..read.context(pick("cannot read the password", "비밀번호를 읽을 수 없습니다"))?];
    ensure!(line.last() != Some(&INTERRUPT), pick("interrupted", "중단했습니다"));
    let password = std::str::from_utf8(line)
        .context(pick("the password is not valid UTF-8", "비밀번호가 올바른 UTF-8이 아닙니다"))?
        .trim_end_matches(['\r', '\n']);
    ensure!(!password.is_empty(), pick("the password is empty", "비밀번호가 비어 있습니다"));
    Ok(password.to_owned())
}

/// A terminal with hidden input. Dropping this restores its settings.
struct HiddenInput<'a> {
    terminal: &'a File,
    original: Termios,
}

impl<'a> HiddenInput<'a> {
    fn begin(terminal: &'a File) -> Result<Self> {
        let original = tcgetattr(terminal)
            .context(pick("cannot read the terminal's settings", "터미널 설정을 읽을 수 없습니다"))?;
        let mut silent = original.clone();
        // Ctrl-C ends the line instead of the process, because a killed process would leave the input hidden.
        silent.local_modes.remove(LocalModes::ECHO | LocalModes::ISIG);
        silent.special_codes[SpecialCodeIndex::VEOL] = INTERRUPT;
        tcsetattr(terminal, OptionalActions::Flush, &silent)
            .context(pick("cannot hide the input of the terminal", "터미널의 입력을 숨길 수 없습니다"))?;
        Ok(Self { terminal, original })
    }
}

impl Drop for HiddenInput<'_> {
    fn drop(&mut self) {
        // If the terminal is gone, there is nothing to restore.
        let _ = tcsetattr(self.terminal, OptionalActions::Now, &self.original);
    }
}
