//! The output of commands: tables for people, JSON for programs, and errors for both.
//!
//! The standard `print!` macros panic on a closed pipe, so the macros of this file replace them in every crate of the
//! command line.
//!
//! Invariant: no text from a user can control the terminal. `println!` and the cells of tables also escape line breaks.
//! Use `print!` for text whose line breaks come from the program.

use std::fmt::Arguments;
use std::io::{self, BufWriter, ErrorKind, Write};
use std::process::ExitCode;

use anyhow::Result;
use onggi_config::ConfigError;
use onggi_config::setting::{ByteSize, Setting};
use onggi_formats::text::counted;
use serde::Serialize;
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::macros::format_description;
use unicode_width::UnicodeWidthStr;

use crate::https::Refused;
use crate::language::pick;

#[macro_export]
macro_rules! print {
    ($($text:tt)*) => { $crate::output::print(format_args!($($text)*)) };
}
#[macro_export]
macro_rules! println {
    () => { $crate::print!("\n") };
    ($($text:tt)*) => { $crate::print!("{}\n", $crate::output::line(&format!($($text)*))) };
}
#[macro_export]
macro_rules! eprint {
    ($($text:tt)*) => { $crate::output::eprint(format_args!($($text)*)) };
}
#[macro_export]
macro_rules! eprintln {
    () => { $crate::eprint!("\n") };
    ($($text:tt)*) => { $crate::eprint!("{}\n", $crate::output::line(&format!($($text)*))) };
}

/// Escapes the characters that would move the cursor, change the terminal's state or reverse the writing direction. The
/// escapes are valid in JSON, too.
fn escaped(text: &str, keeps_lines: bool) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\n' if keeps_lines => shown.push('\n'),
            '\n' => shown.push_str("\\n"),
            '\0'..='\x1f' | '\x7f'..='\u{9f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
                shown.push_str(&format!("\\u{:04x}", u32::from(character)));
            }
            _ => shown.push(character),
        }
    }
    shown
}

/// Escapes the text so that it is one line. Empty lines before and after it are kept.
pub fn line(text: &str) -> String {
    let (start, rest) = text.split_at(text.len() - text.trim_start_matches('\n').len());
    let (middle, end) = rest.split_at(rest.trim_end_matches('\n').len());
    format!("{start}{}{end}", escaped(middle, false))
}

pub fn clear_screen() {
    write_out("\x1b[2J\x1b[H");
}

pub fn print(text: Arguments<'_>) {
    write_out(&escaped(&text.to_string(), true));
}

/// Writes to standard output. Ends the process with success if the reader has closed the pipe, as `head` does.
fn write_out(text: &str) {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::BrokenPipe => std::process::exit(0),
        Err(error) => {
            eprintln!("onggi: cannot write to standard output: {error}");
            std::process::exit(1)
        }
    }
}

/// Writes to standard error. Errors are ignored, because they could not be reported anywhere.
pub fn eprint(text: Arguments<'_>) {
    let _ = std::io::stderr().write_all(escaped(&text.to_string(), true).as_bytes());
}

/// A command succeeded for some items and failed for others.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Incomplete {
    pub message: String,
    /// One JSON object for each failed item, with its `path` and a `message`.
    pub failed: Vec<Value>,
}

/// Reports the error of a command on standard error, as a sentence or as one line of JSON.
pub fn fail(error: &anyhow::Error, json: bool) -> ExitCode {
    if json {
        eprintln!("{}", json!({ "error": error_json(error) }))
    } else if error.chain().any(|cause| cause.is::<ConfigError>()) {
        // A configuration error keeps its line breaks: it has a line for each problem, and contains no text from other
        // users.
        eprint!("onggi: {error:#}\n")
    } else {
        eprintln!("onggi: {error:#}")
    }
    ExitCode::FAILURE
}

/// Converts an error to JSON. If it is a response of the server, its `code` and other fields are included.
pub fn error_json(error: &anyhow::Error) -> Value {
    let refused = error.downcast_ref::<Refused>();
    let mut fields = refused.and_then(|refused| refused.fields.as_object().cloned()).unwrap_or_default();
    if let Some(refused) = refused {
        fields.insert("code".into(), json!(refused.code));
    }
    if let Some(incomplete) = error.downcast_ref::<Incomplete>() {
        fields.insert("code".into(), json!("incomplete"));
        fields.insert("failed".into(), json!(incomplete.failed));
    }
    fields.insert("message".into(), json!(format!("{error:#}")));
    fields.into()
}

/// Returns whether the command line has `--json`, without parsing it.
pub fn is_json_requested() -> bool {
    std::env::args_os().take_while(|argument| argument != "--").any(|argument| argument == "--json")
}

/// Reports a command line that cannot be parsed, or prints the help that it asks for.
pub fn report_usage_error(error: &clap::Error) -> ExitCode {
    if error.use_stderr() && is_json_requested() {
        let text = error.render().to_string();
        eprintln!(
            "{}",
            json!({ "error": { "code": "usage", "message": text.trim_start_matches("error: ").trim_end() } })
        );
    } else {
        // If the output is closed, there is nothing left to do.
        let _ = error.print();
    }
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(1))
}

/// Prints like `print!`, for text that is too long to be held in memory. Each write must consist of whole characters.
struct Printer;

impl Write for Printer {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        print!("{}", String::from_utf8_lossy(text));
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub fn print_json(value: &impl Serialize) -> Result<()> {
    let mut out = BufWriter::new(Printer);
    serde_json::to_writer_pretty(&mut out, value)?;
    writeln!(out)?;
    Ok(out.flush()?)
}

/// Reports the success of a command that has no other result.
pub fn done(json: bool, sentence: &str) -> Result<()> {
    if json {
        print_json(&json!({ "done": sentence }))
    } else {
        println!("{sentence}");
        Ok(())
    }
}

/// The widths of a table's columns. Each is that of its widest cell at a terminal.
struct Columns(Vec<usize>);

impl Columns {
    fn new(header: &[&str]) -> Self {
        Self(header.iter().map(|title| title.width()).collect())
    }

    fn widen_for(&mut self, row: &[String]) {
        for (width, cell) in self.0.iter_mut().zip(row) {
            *width = escaped(cell, false).width().max(*width);
        }
    }

    /// Formats a row. Its last cell is not padded.
    fn line(&self, row: &[impl AsRef<str>]) -> String {
        let padded = row.iter().zip(&self.0).map(|(cell, width)| {
            let cell = escaped(cell.as_ref(), false);
            format!("{cell}{}", " ".repeat(width.saturating_sub(cell.width())))
        });
        padded.collect::<Vec<_>>().join("  ").trim_end().to_string() + "\n"
    }
}

pub fn table(header: &[&str], rows: &[Vec<String>]) -> String {
    let mut columns = Columns::new(header);
    rows.iter().for_each(|row| columns.widen_for(row));
    std::iter::once(columns.line(header)).chain(rows.iter().map(|row| columns.line(row))).collect()
}

/// Prints a `table` without holding its rows in memory. It reads them twice, first for the widths of the columns.
pub fn print_long_table<Rows>(header: &[&str], read_rows: impl Fn() -> Result<Rows>) -> Result<()>
where
    Rows: Iterator<Item = Result<Vec<String>>>,
{
    let mut columns = Columns::new(header);
    for row in read_rows()? {
        columns.widen_for(&row?);
    }
    let mut out = BufWriter::new(Printer);
    out.write_all(columns.line(header).as_bytes())?;
    for row in read_rows()? {
        out.write_all(columns.line(&row?).as_bytes())?;
    }
    Ok(out.flush()?)
}

/// Formats a size for people, like `1.5 GiB`.
pub fn bytes(count: u64) -> String {
    const UNITS: [&str; 6] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    let mut value = count as f64;
    let mut unit = 0;
    while value >= 1024.0 && unit < UNITS.len() - 1 {
        value /= 1024.0;
        unit += 1;
    }
    match unit {
        0 => format!("{count} B"),
        _ => format!("{value:.1} {}", UNITS[unit]),
    }
}

pub fn files(count: u64) -> String {
    pick(counted(count, "file", "files"), format!("파일 {count}개"))
}

pub fn quota(quota_bytes: Option<u64>) -> String {
    quota_bytes.map_or(pick("none", "없음").into(), |bytes| ByteSize(bytes).text())
}

pub fn yes_no(value: bool) -> String {
    String::from(if value { pick("yes", "예") } else { pick("no", "아니요") })
}

pub fn time(unix_ms: u64) -> String {
    let seconds = i64::try_from(unix_ms / 1000).unwrap_or(i64::MAX);
    let format = format_description!("[year]-[month]-[day] [hour]:[minute]:[second]Z");
    let formatted = OffsetDateTime::from_unix_timestamp(seconds).ok().and_then(|time| time.format(&format).ok());
    formatted.unwrap_or_else(|| "?".into())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn columns_line_up() {
        let rows = [vec!["root".into(), "yes".into(), "none".into()], vec!["옹기".into(), "no".into(), "5GiB".into()]];
        expect![[r#"
            NAME  ADMIN  QUOTA
            root  yes    none
            옹기  no     5GiB
        "#]]
        .assert_eq(&table(&["NAME", "ADMIN", "QUOTA"], &rows));
        assert_eq!(table(&["사용자", "앱"], &[vec!["ana".into(), "예".into()]]), "사용자  앱\nana     예\n");
    }

    #[test]
    fn text_of_users_does_not_control_the_terminal() {
        let text = "a\x1b[2J\r\nb\u{9b}\u{202e}";
        let shown = r"a\u001b[2J\u000d\nb\u009b\u202e";
        assert_eq!(table(&["KEY"], &[vec![text.to_owned()]]), format!("KEY\n{shown}\n"));
        assert_eq!(line(&format!("\n{text}\n")), format!("\n{shown}\n"));
        assert_eq!(serde_json::from_str::<String>(&line(&json!(text).to_string())).unwrap(), text);
    }

    #[test]
    fn amounts_and_times_for_people() {
        assert_eq!(bytes(0), "0 B");
        assert_eq!(bytes(1023), "1023 B");
        assert_eq!(bytes(1536), "1.5 KiB");
        assert_eq!(bytes(u64::MAX), "16384.0 PiB");
        assert_eq!(time(0), "1970-01-01 00:00:00Z");
    }
}
