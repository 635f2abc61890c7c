//! Reads passwords from the terminal or standard input. Passwords are never arguments, because other users of the
//! machine see those.
//! Owns: hiding the input, and restoring the terminal afterwards, even after Ctrl-C.

use std::fs::File;
use std::io::{IsTerminal, Read, Write};

use anyhow::{Context, Result, ensure};
use onggi_base::text::first_line;
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr};

/// Longest line that a Linux terminal accepts; longer than any password.
const BYTES_MAX: usize = 4096;
/// The byte that Ctrl-C enters when it does not send a signal.
const INTERRUPT: u8 = 3;

/// Reads the current password of a user.
pub fn known(from_stdin: bool, user: &str) -> Result<String> {
    match piped(from_stdin)? {
        Some(password) => Ok(password),
        None => typed(&format!("Password for {user}: ")),
    }
}

/// Reads the code of a second factor. On standard input, it is the line after the password.
pub fn code(from_stdin: bool) -> Result<String> {
    let missing = "the user has a second factor: put its code on the second line of standard input";
    next_code(from_stdin, "Code from your authenticator app, or a recovery code: ", missing)
}

/// Reads the first code of a new authenticator app.
pub fn first_code(from_stdin: bool) -> Result<String> {
    next_code(from_stdin, "Code from the new app: ", "put a code of the new app on the next line of standard input")
}

/// Reads a mailed link, which is as secret as a password.
pub fn link(from_stdin: bool) -> Result<String> {
    next_code(from_stdin, "Link from the mail: ", "put the link on the first line of standard input")
}

fn next_code(from_stdin: bool, question: &str, missing: &str) -> Result<String> {
    let stdin = std::io::stdin();
    if !from_stdin || stdin.is_terminal() {
        return typed(question);
    }
    let code = first_line(stdin.lock(), BYTES_MAX as u64).context("cannot read the code from standard input")?;
    ensure!(!code.is_empty(), "{missing}");
    Ok(code)
}

/// Reads a new password. At a terminal it must be typed twice, because the input is hidden.
pub fn new(from_stdin: bool, of: &str) -> Result<String> {
    if let Some(password) = piped(from_stdin)? {
        return Ok(password);
    }
    let password = typed(&format!("New password for {of}: "))?;
    ensure!(typed("Repeat the password: ")? == password, "the passwords do not match; nothing was changed");
    Ok(password)
}

/// Reads the first line of standard input, without its line break. Returns `None` if the password must be asked for.
fn piped(from_stdin: bool) -> Result<Option<String>> {
    let stdin = std::io::stdin();
    if !from_stdin || stdin.is_terminal() {
        return Ok(None);
    }
    let password =
        first_line(stdin.lock(), BYTES_MAX as u64).context("cannot read the password from standard input")?;
    ensure!(!password.is_empty(), "--password-stdin: the first line of standard input is empty");
    Ok(Some(password))
}

/// Asks at the terminal, even if standard input is redirected.
fn typed(question: &str) -> Result<String> {
    let terminal = File::options().read(true).write(true).open("/dev/tty");
    let terminal = &terminal.context("there is no terminal to ask for the password; use --password-stdin instead")?;
    let (silent, mut terminal) = (HiddenInput::begin(terminal)?, terminal);
    terminal.write_all(question.as_bytes())?;
    let mut line = [0; BYTES_MAX];
    // One read returns one line, because the terminal is in canonical mode.
    let read = terminal.read(&mut line);
    drop(silent);
    terminal.write_all(b"\n")?;
    let line = &line[..read.context("cannot read the password")?];
    ensure!(line.last() != Some(&INTERRUPT), "interrupted");
    let password = std::str::from_utf8(line).context("the password is not valid UTF-8")?.trim_end_matches(['\r', '\n']);
    ensure!(!password.is_empty(), "the password is empty");
    Ok(password.to_owned())
}

/// A terminal with hidden input. Dropping this restores its settings.
struct HiddenInput<'a> {
    terminal: &'a File,
    before: Termios,
}

impl<'a> HiddenInput<'a> {
    fn begin(terminal: &'a File) -> Result<Self> {
        let before = tcgetattr(terminal).context("cannot read the terminal's settings")?;
        let mut silent = before.clone();
        // Ctrl-C ends the line instead of the process, because a killed process would leave the input hidden.
        silent.local_modes.remove(LocalModes::ECHO | LocalModes::ISIG);
        silent.special_codes[SpecialCodeIndex::VEOL] = INTERRUPT;
        tcsetattr(terminal, OptionalActions::Flush, &silent).context("cannot hide the input of the terminal")?;
        Ok(Self { terminal, before })
    }
}

impl Drop for HiddenInput<'_> {
    fn drop(&mut self) {
        // If the terminal is gone, there is nothing to restore.
        let _ = tcsetattr(self.terminal, OptionalActions::Now, &self.before);
    }
}
