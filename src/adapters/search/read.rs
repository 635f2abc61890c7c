//! Reads the text that people see in a file, for search and for previews. This module tells the format of a file from
//! its first bytes, and bounds the text.
//!
//! Invariant: a reader that leaves out text because of a limit says so.

mod html;
pub mod mail;
mod office;
mod pdf;
pub mod plain;

use crate::words::PARAGRAPH;

/// No more of a file's text is read.
pub const TEXT_BYTES_MAX: usize = 16 << 20;
/// The format of a file is told from this many of its first bytes.
pub const HEAD_BYTES: usize = 8 << 10;

const OFFICE_ENDINGS: &str = "docx docm dotx xlsx xlsm xltx pptx pptm ppsx potx odt ods odp odg ott ots otp hwpx";
/// The beginnings of the names that programs give the first member of an office file.
const OFFICE_MEMBERS: [&str; 7] = ["[Content_Types]", "_rels/", "docProps/", "word/", "xl/", "ppt/", "mimetype"];
/// Where that name is in a ZIP file.
const FIRST_NAME_OFFSET: usize = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Plain = 0,
    Office = 1,
    Pdf = 2,
    Html = 3,
    Mail = 4,
}

impl Format {
    /// Returns the format that a file claims to have. The ending takes precedence, because many clients send no media
    /// type, or the same one for all files.
    pub fn claimed(name: &str, media_type: &str) -> Self {
        let ending = name.rsplit_once('.').map_or("", |(_, ending)| ending).to_ascii_lowercase();
        match (ending.as_str(), media_type.split(';').next().unwrap_or_default()) {
            (ending, _) if OFFICE_ENDINGS.split(' ').any(|known| known == ending) => Self::Office,
            ("html" | "htm" | "xhtml", _) => Self::Html,
            ("eml" | "mbox" | "mht" | "mhtml", _) | (_, "message/rfc822") => Self::Mail,
            ("pdf", _) | (_, "application/pdf") => Self::Pdf,
            _ => Self::Plain,
        }
    }

    /// Returns the format of a file that begins with `head`, or `None` if it has no text. The claimed format decides
    /// only what the bytes leave open, such as a piece of HTML without a doctype.
    pub fn detect(head: &[u8], claimed: Self) -> Option<Self> {
        let head = &head[..head.len().min(HEAD_BYTES)];
        if head.starts_with(b"%PDF-") || (claimed == Self::Pdf && head.windows(5).any(|bytes| bytes == b"%PDF-")) {
            return Some(Self::Pdf);
        }
        if head.starts_with(b"PK\x03\x04") {
            let name = head.get(FIRST_NAME_OFFSET..).unwrap_or_default();
            let is_office = OFFICE_MEMBERS.iter().any(|member| name.starts_with(member.as_bytes()));
            return (is_office || claimed == Self::Office).then_some(Self::Office);
        }
        if plain::is_binary(head) {
            // A document that is damaged or has a password is read nevertheless, so that searches report it.
            return matches!(claimed, Self::Office | Self::Pdf).then_some(claimed);
        }
        let beginning = plain::preview(head).to_ascii_lowercase();
        Some(if mail::is_mail(&beginning, claimed == Self::Mail) {
            Self::Mail
        } else if claimed == Self::Html || html::is_html(&beginning) {
            Self::Html
        } else {
            Self::Plain
        })
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Text {
    pub text: String,
    /// Whether the file has more text, or may have.
    pub is_cut: bool,
}

impl Text {
    /// Reads a whole file. It must run in a sandbox. A PDF needs another program, and has no text here.
    pub fn extract(bytes: &[u8], format: Format) -> Self {
        let mut text = Self::default();
        text.append_file(bytes, format, 0);
        text
    }

    /// `depth` is the number of mails that the file is attached to.
    fn append_file(&mut self, bytes: &[u8], format: Format, depth: usize) {
        match format {
            Format::Plain => self.push(&plain::decode(bytes, None)),
            Format::Office => office::append(bytes, self),
            Format::Html => html::append(&plain::decode(bytes, html::declared_encoding(bytes)), self),
            Format::Mail => mail::append(bytes, self, depth),
            Format::Pdf => {}
        }
    }

    /// Appends another text as a new paragraph.
    pub fn append(&mut self, other: &Self) {
        self.separate(PARAGRAPH);
        self.push(&other.text);
        self.is_cut |= other.is_cut;
    }

    pub fn truncate(&mut self, bytes: usize) {
        self.is_cut |= self.text.len() > bytes;
        self.text.truncate(self.text.floor_char_boundary(bytes));
    }

    /// Returns the text with ordinary line ends.
    pub fn lines(&self) -> String {
        self.text.replace([PARAGRAPH, '\u{C}'], "\n")
    }

    fn is_full(&self) -> bool {
        self.is_cut && self.text.len() + size_of::<char>() > TEXT_BYTES_MAX
    }

    fn push(&mut self, piece: &str) {
        let fitting = piece.floor_char_boundary(TEXT_BYTES_MAX.saturating_sub(self.text.len()));
        self.is_cut |= fitting < piece.len();
        self.text.push_str(&piece[..fitting]);
    }

    /// Ends a word with a space, a cell with a tab, a line, or a paragraph. The stronger of two separators in a row is kept.
    fn separate(&mut self, separator: char) {
        if self.text.is_empty() || self.text.ends_with([PARAGRAPH, separator]) {
            return;
        }
        if self.text.ends_with([' ', '\t', '\n']) {
            if separator == ' ' {
                return;
            }
            self.text.pop();
        }
        self.push(separator.encode_utf8(&mut [0; 4]));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_contents_tell_the_format() {
        let detect = |name: &str, head: &[u8]| Format::detect(head, Format::claimed(name, ""));
        assert_eq!(detect("Makefile", b"all: kiln\n"), Some(Format::Plain));
        assert_eq!(detect("prices.xlsx", b"jar;2\n"), Some(Format::Plain));
        assert_eq!(detect("scan", b"%PDF-1.7\n"), Some(Format::Pdf));
        assert_eq!(detect("export.xls", b"\xef\xbb\xbf\r\n<HTML><table>"), Some(Format::Html));
        assert_eq!(detect("piece.HTM", b"<p>kiln"), Some(Format::Html));
        assert_eq!(detect("export.xls", b"<meta charset=utf-8><table>"), Some(Format::Html));
        assert_eq!(detect("export.xls", b"<table border=1>"), Some(Format::Html));
        assert_eq!(detect("saved.eml", b"\r\nFrom: ann\r\n\r\nHello"), Some(Format::Mail));
        let long_headers = format!("Received: by a\n{}From: ann\n\nHello", "X-Spam: no\n".repeat(1000));
        assert_eq!(detect("1712.M2", long_headers.as_bytes()), Some(Format::Mail));
        assert_eq!(detect("readme.md", b"<p align=center>"), Some(Format::Plain));
        assert_eq!(detect("1712.M1", b"Received: by a\n\tfor b\nFrom: ann\n\nHello"), Some(Format::Mail));
        assert_eq!(detect("memo.txt", b"From: Ann\nRoom: 7\nSubject: kiln\n"), Some(Format::Plain));
        assert_eq!(detect("a.txt", b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR"), None);
        let zip = |member: &str| [&b"PK\x03\x04"[..], &[0; 26], member.as_bytes()].concat();
        assert_eq!(detect("letter.bak", &zip("[Content_Types].xml")), Some(Format::Office));
        assert_eq!(detect("photos.zip", &zip("a.jpg")), None);
    }

    #[test]
    fn a_document_that_cannot_be_opened_is_cut() {
        let with_password = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1\0\0\0\0\x3e\0\x03\0";
        assert_eq!(Format::detect(with_password, Format::Office), Some(Format::Office));
        assert!(Text::extract(with_password, Format::Office).is_cut);
    }
}
