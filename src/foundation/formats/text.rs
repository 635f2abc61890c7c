//! Decodes text that people save or paste, and formats counts in messages to them. It handles byte order marks, UTF-16,
//! line endings, and what word processors and web pages do to spaces and quotes.
//! Invariant: no encoding is guessed. Text that is not certain is refused, with the cause.

use std::fmt::Display;
use std::io::{self, BufRead, Read};
use std::path::Path;

use crate::reason::{Message, Reason};

const BYTE_ORDER_MARK: char = '\u{feff}';
const PEM_BEGIN: &str = "-----BEGIN ";

/// Why bytes are not text. The message follows the name of the file or input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    #[error("line {line} is not UTF-8, but perhaps in a Windows code page: save the text as UTF-8")]
    NotUtf8 { line: usize },
    #[error("it is UTF-16 that is cut off or mixed with another encoding: save the text as UTF-8")]
    BrokenUtf16,
    #[error("it has NUL bytes, so it is binary, UTF-32 or a mix of encodings: save the text as UTF-8")]
    Binary,
    #[error("it is rich text (RTF): save it as plain text")]
    RichText,
    #[error("no line begins with `-----BEGIN`: restore the five hyphens, or convert DER or PKCS #12 to PEM")]
    NotPem,
}

impl From<Unreadable> for Message {
    fn from(fault: Unreadable) -> Self {
        let reason = match fault {
            Unreadable::NotUtf8 { line } => Some(Reason::TextNotUtf8 { line }),
            Unreadable::BrokenUtf16 => Some(Reason::TextBrokenUtf16),
            Unreadable::Binary => Some(Reason::TextIsBinary),
            Unreadable::RichText => Some(Reason::TextIsRtf),
            Unreadable::NotPem => None,
        };
        Self::new(fault.to_string(), reason)
    }
}

impl From<Unreadable> for io::Error {
    fn from(reason: Unreadable) -> Self {
        Self::new(io::ErrorKind::InvalidData, reason)
    }
}

/// Reads UTF-8 or UTF-16, with or without a byte order mark. Lines of the result end with `\n`.
pub fn read(bytes: &[u8]) -> Result<String, Unreadable> {
    let text = decode(bytes)?.replace("\r\n", "\n").replace('\r', "\n");
    // TextEdit's default format.
    if text.starts_with("{\\rtf1") {
        return Err(Unreadable::RichText);
    }
    // Files that were joined have a mark at the beginning of each.
    Ok(text.replace("\n\u{feff}", "\n"))
}

/// Like `read`, but keeps the line endings.
pub fn decode(bytes: &[u8]) -> Result<String, Unreadable> {
    let text = match bytes {
        [0xff, 0xfe, ..] => utf16(bytes, u16::from_le_bytes)?,
        [0xfe, 0xff, ..] => utf16(bytes, u16::from_be_bytes)?,
        _ if bytes.contains(&0) => unmarked_utf16(bytes)?,
        _ => String::from_utf8(bytes.to_vec()).map_err(|error| {
            let before = &bytes[..error.utf8_error().valid_up_to()];
            Unreadable::NotUtf8 { line: before.split(|byte| *byte == b'\n').count() }
        })?,
    };
    if text.contains('\0') { Err(Unreadable::Binary) } else { Ok(text.trim_start_matches(BYTE_ORDER_MARK).to_owned()) }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, Unreadable> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    // A line that a shell has appended in UTF-8 would be read as Chinese.
    let ends_in_ascii = matches!(pairs.last(), Some([b'\r' | b' '..=b'~', b'\n'])) && bytes.starts_with(&[0xff, 0xfe]);
    if !rest.is_empty() || ends_in_ascii {
        return Err(Unreadable::BrokenUtf16);
    }
    char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<_, _>>().map_err(|_| Unreadable::BrokenUtf16)
}

/// Decodes UTF-16 without a byte order mark. That is only certain if most of it is Latin, and none of it looks like
/// ASCII, as it does after PowerShell has appended to a file.
fn unmarked_utf16(bytes: &[u8]) -> Result<String, Unreadable> {
    let (pairs, _) = bytes.as_chunks::<2>();
    let is_mostly_zero = |at: usize| 2 * pairs.iter().filter(|pair| pair[at] == 0).count() > pairs.len();
    let is_ascii = |pair: &[u8; 2]| pair.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace());
    match (is_mostly_zero(0), is_mostly_zero(1), pairs.iter().any(is_ascii)) {
        (false, true, false) => utf16(bytes, u16::from_le_bytes),
        (true, false, false) => utf16(bytes, u16::from_be_bytes),
        _ => Err(Unreadable::Binary),
    }
}

pub fn read_file(path: &Path) -> io::Result<String> {
    Ok(read(&std::fs::read(path)?)?)
}

/// Returns the first line without its ending. Only in UTF-16 does this wait for the end of the input.
pub fn first_line(input: impl BufRead, bytes_max: u64) -> io::Result<String> {
    let mut input = input.take(bytes_max);
    let mut bytes = Vec::new();
    input.read_until(b'\n', &mut bytes)?;
    if bytes.contains(&0) || matches!(bytes.first(), Some(0xfe | 0xff)) {
        input.read_to_end(&mut bytes)?;
    }
    Ok(read(&bytes)?.lines().next().unwrap_or_default().to_owned())
}

/// Makes all spaces ordinary ones and removes invisible characters, for formats in which neither has a meaning.
pub fn plain(text: &str) -> String {
    text.chars().filter_map(plain_char).collect()
}

fn plain_char(c: char) -> Option<char> {
    match c {
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | BYTE_ORDER_MARK => None,
        c if c.is_whitespace() && !c.is_ascii() => Some(' '),
        c => Some(c),
    }
}

/// Repairs pasted JSON or TOML: outside of strings it is made `plain`, and typographic quotes around a string become
/// straight ones. Valid JSON does not change.
pub fn straightened(text: &str) -> String {
    let mut repaired = String::with_capacity(text.len());
    // The straight quote of the string that is open, and whether it was typed as a typographic one.
    let mut open: Option<(char, bool)> = None;
    let mut is_escaped = false;
    for c in text.chars() {
        let straight = match c {
            '“' | '”' | '„' | '«' | '»' => '"',
            '‘' | '’' | '‚' => '\'',
            c => c,
        };
        match open {
            None if matches!(straight, '"' | '\'') => {
                open = Some((straight, straight != c));
                repaired.push(straight);
            }
            None => repaired.extend(plain_char(c)),
            Some((quote, is_typographic)) if !is_escaped && (c == quote || (is_typographic && straight == quote)) => {
                open = None;
                repaired.push(quote);
            }
            Some(_) => {
                if c == '\n' {
                    open = None;
                }
                repaired.push(c);
            }
        }
        is_escaped = c == '\\' && !is_escaped;
    }
    repaired
}

/// Returns certificates or keys in the form that a strict PEM parser takes.
pub fn pem(bytes: &[u8]) -> Result<String, Unreadable> {
    let text = match read(bytes) {
        // Only comments can have other characters than ASCII.
        Err(Unreadable::NotUtf8 { .. } | Unreadable::Binary) => String::from_utf8_lossy(bytes).into_owned(),
        text => text?,
    };
    // Joined files may lack the line break between them.
    let text = plain(&text).replace("----------BEGIN ", "-----\n-----BEGIN ");
    let lines: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let is_pem = lines.is_empty() || lines.iter().any(|line| line.starts_with(PEM_BEGIN));
    if is_pem { Ok(lines.join("\n") + "\n") } else { Err(Unreadable::NotPem) }
}

pub fn read_pem_file(path: &Path) -> io::Result<String> {
    Ok(pem(&std::fs::read(path)?)?)
}

/// Formats a count with the words that fit it: `1 file`, `2 files`.
pub fn counted(count: impl Display, singular: &str, plural: &str) -> String {
    let count = count.to_string();
    format!("{count} {}", if count == "1" { singular } else { plural })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn little(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    }

    fn big(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_be_bytes).collect()
    }

    #[test]
    fn every_way_of_saving_gives_the_same_text() {
        for text in ["café\nключ.txt\n", "\u{feff}café\r\nключ.txt\r\n", "café\r\u{feff}ключ.txt\r"] {
            for bytes in [text.as_bytes().to_vec(), little(text), big(text)] {
                assert_eq!(read(&bytes).unwrap(), "café\nключ.txt\n", "{bytes:?}");
                assert_eq!(first_line(&bytes[..], 100).unwrap(), "café", "{bytes:?}");
            }
        }
        assert_eq!(first_line(&little("\u{feff}上海\r\n")[..], 100).unwrap(), "上海");
    }

    #[test]
    fn an_ambiguous_encoding_is_refused_with_the_cause() {
        assert_eq!(read(b"a\ncaf\xe9\n"), Err(Unreadable::NotUtf8 { line: 2 }));
        assert_eq!(read(b"secrets\0"), Err(Unreadable::Binary));
        assert_eq!(read(b"{\\rtf1\\ansi *.env}"), Err(Unreadable::RichText));
        assert_eq!(read(b"\xff\xfe\0\0a\0\0\0"), Err(Unreadable::Binary));
        assert_eq!(read(&[b"*.iso\n".to_vec(), little("secrets.env\r\n")].concat()), Err(Unreadable::Binary));
        assert_eq!(read(&[little("\u{feff}a\r\n"), b"*.iso\n".to_vec()].concat()), Err(Unreadable::BrokenUtf16));
    }

    #[test]
    fn quotes_and_spaces_are_corrected_only_outside_of_strings() {
        assert_eq!(straightened("\u{feff}{\u{a0}“a”:\u{200b} „it’s“}"), "{ \"a\": \"it’s\"}");
        let valid = "{\"a\": \"“b”\u{a0}\\\" ‘c’\\\\\", \"d\": \"'“\"}\r\n";
        assert_eq!(straightened(valid), valid);
        assert_eq!(straightened("# Ana's\na = ‘7d’"), "# Ana's\na = '7d'");
    }

    #[test]
    fn pasted_pem() {
        let block = "-----BEGIN A-----\nQQ==\n-----END A-----\n";
        let pasted = "\u{feff}  -----BEGIN\u{a0}A-----\u{a0}\r\n\r\n  QQ==\r\n  -----END A-----";
        assert_eq!(pem(&little(pasted)).unwrap(), block);
        assert_eq!(pem(block.trim().repeat(2).as_bytes()).unwrap(), block.repeat(2));
        assert_eq!(pem("—–BEGIN A—–\n".as_bytes()), Err(Unreadable::NotPem));
        assert_eq!(pem(b"\x30\x82\x01\0"), Err(Unreadable::NotPem));
    }

    #[test]
    fn counts_use_singular_and_plural() {
        assert_eq!([0, 1, 2].map(|count| counted(count, "file", "files")), ["0 files", "1 file", "2 files"]);
    }
}
