//! Reads the text of a mail, or of all mails in an mbox file: the headers that mail programs show, the body, and the
//! names and texts of the attachments. Attached PDFs are handed out, because another program reads them.

use std::borrow::Cow;

use mail_parser::mailbox::mbox::MessageIterator;
use mail_parser::{Encoding, MessageParser, MessagePart, MessageRef, PartKind};

use crate::read::{Format, Text, html, plain};
use crate::words::PARAGRAPH;

/// The most mails that are read inside each other.
const DEPTH_MAX: usize = 8;
/// A text with `Received:` among this many headers is a mail, even if `From:` comes too late to be seen.
const RELAYED_HEADERS_MIN: usize = 5;
const ATTACHMENT: &str = "Attachment";
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Returns whether a text in lower case begins with the headers of a mail. A memo may begin with `From:` too, so unless
/// the file claims to be a mail, it needs a header that only programs write.
pub(super) fn is_mail(beginning: &str, is_claimed: bool) -> bool {
    let beginning = beginning.trim_start();
    let lines = beginning.lines().skip(usize::from(beginning.starts_with("from ")));
    let unfolded = lines.take_while(|line| !line.is_empty()).filter(|line| !line.starts_with([' ', '\t']));
    let names: Vec<&str> =
        unfolded.map_while(|line| Some(line.split_once(':')?.0).filter(|name| !name.contains(' '))).collect();
    let has = |name: &str| names.contains(&name);
    if is_claimed {
        return !names.is_empty();
    }
    let has_sender = has("from") || has("return-path") || (has("received") && names.len() >= RELAYED_HEADERS_MIN);
    has_sender && (has("received") || has("message-id") || has("mime-version"))
}

pub(super) fn append(bytes: &[u8], text: &mut Text, depth: usize) {
    each_message(bytes, &mut |message| append_message(message, text, depth));
}

/// Returns one of the PDFs that are attached to the mails of a file, counted from 0. It must run in a sandbox.
pub fn attached_pdf(bytes: &[u8], mut number: usize) -> Option<Vec<u8>> {
    let mut wanted = None;
    each_message(bytes, &mut |message| {
        let pdfs = attached_pdfs(message, 0);
        if wanted.is_none() {
            wanted = pdfs.get(number).map(|pdf| pdf.to_vec());
            number = number.saturating_sub(pdfs.len());
        }
    });
    wanted
}

fn attached_pdfs(message: MessageRef<'_>, depth: usize) -> Vec<Cow<'_, [u8]>> {
    let mut pdfs = Vec::new();
    for part in message.parts() {
        match part.kind() {
            PartKind::Message(attached) if depth < DEPTH_MAX => pdfs.extend(attached_pdfs(attached, depth + 1)),
            PartKind::Binary | PartKind::InlineBinary => {
                let bytes = part.decoded();
                if format_of(part, &bytes) == Some(Format::Pdf) {
                    pdfs.push(bytes);
                }
            }
            _ => {}
        }
    }
    pdfs
}

fn format_of(part: MessagePart<'_>, bytes: &[u8]) -> Option<Format> {
    Format::detect(bytes, Format::claimed(part.attachment_name().unwrap_or_default(), ""))
}

fn each_message(bytes: &[u8], visit: &mut dyn FnMut(MessageRef<'_>)) {
    let mut parse = |mail: &[u8]| {
        if let Some(message) = MessageParser::default().parse(mail) {
            visit(message.root());
        }
    };
    let bytes = bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(bytes).trim_ascii_start();
    if bytes.starts_with(b"\xff\xfe") || bytes.starts_with(b"\xfe\xff") {
        return parse(plain::decode(bytes, None).as_bytes());
    }
    if !bytes.starts_with(b"From ") {
        return parse(bytes);
    }
    for mail in MessageIterator::new(bytes).map_while(Result::ok) {
        parse(mail.contents());
    }
}

/// Returns whether the text of a mail names an attachment.
pub fn has_attachments(text: &Text) -> bool {
    text.text.contains(&format!("{ATTACHMENT}: "))
}

fn append_message(message: MessageRef<'_>, text: &mut Text, depth: usize) {
    if depth >= DEPTH_MAX || text.is_full() {
        text.is_cut = true;
        return;
    }
    let decoded = decoded_headers(message);
    let parsed_again = decoded.as_ref().and_then(|headers| MessageParser::default().parse_headers(headers.as_bytes()));
    match &parsed_again {
        Some(headers) => append_headers(headers.root(), headers.subject(), text),
        None => append_headers(message, repaired_subject(message).as_deref().or(message.subject()), text),
    }
    // The plain body is often only a note that the mail is in HTML, so both are read if they differ.
    let mut last_body = String::new();
    for part in message.parts() {
        if let Some(name) = part.attachment_name() {
            append_header(ATTACHMENT, Some(name), text);
        }
        if part.in_html_body() || part.in_text_body() {
            let mut body = Text::default();
            append_part(part, &mut body, depth);
            if !last_body.split_whitespace().eq(body.text.split_whitespace()) {
                text.push(&body.text);
                text.is_cut |= body.is_cut;
            }
            last_body = body.text;
        } else {
            append_part(part, text, depth);
        }
        text.separate(PARAGRAPH);
    }
}

/// Decodes the headers if they are not UTF-8. Old programs write them in the encoding of the body, and do not say so.
fn decoded_headers(message: MessageRef<'_>) -> Option<String> {
    let raw = message.root_part().raw_headers();
    std::str::from_utf8(raw).is_err().then(|| plain::decode(raw, message.parts().find_map(declared_encoding)))
}

fn declared_encoding(part: MessagePart<'_>) -> Option<&'static encoding_rs::Encoding> {
    encoding_rs::Encoding::for_label_no_replacement(part.content_type()?.attribute("charset")?.as_bytes())
}

/// Decodes a subject again if it has broken characters. Some programs give its encoding a name of their own.
fn repaired_subject(message: MessageRef<'_>) -> Option<String> {
    if !message.subject()?.contains(char::REPLACEMENT_CHARACTER) {
        return None;
    }
    let mut bytes = Vec::new();
    let mut follows_encoded = false;
    for word in std::str::from_utf8(message.headers().get("Subject")?.raw_value()).ok()?.split_whitespace() {
        let decoded = encoded_word(word);
        if !bytes.is_empty() && (!follows_encoded || decoded.is_none()) {
            bytes.push(b' ');
        }
        follows_encoded = decoded.is_some();
        bytes.extend_from_slice(decoded.as_deref().unwrap_or(word.as_bytes()));
    }
    Some(plain::decode(&bytes, message.parts().find_map(declared_encoding)))
}

/// Returns the bytes of a word like `=?utf-8?B?7KeA?=`.
fn encoded_word(word: &str) -> Option<Vec<u8>> {
    let (_charset, rest) = word.strip_prefix("=?")?.strip_suffix("?=")?.split_once('?')?;
    Some(match rest.split_once('?')? {
        ("B" | "b", encoded) => Encoding::Base64.decode(encoded.as_bytes()).into_owned(),
        (_, encoded) => Encoding::QuotedPrintable.decode(encoded.replace('_', "=20").as_bytes()).into_owned(),
    })
}

fn append_headers(message: MessageRef<'_>, subject: Option<&str>, text: &mut Text) {
    append_header("Subject", subject, text);
    for (name, addresses) in [
        ("From", message.from()),
        ("Reply-To", message.reply_to()),
        ("To", message.to()),
        ("Cc", message.cc()),
        ("Bcc", message.bcc()),
    ] {
        let people = addresses.into_iter().flat_map(|addresses| addresses.mailboxes());
        let people: Vec<String> =
            people.map(|one| one.name().into_iter().chain(one.address()).collect::<Vec<_>>().join(" ")).collect();
        append_header(name, Some(&people.join(", ")), text);
    }
    let date = message
        .date()
        .map(|at| format!("{:04}-{:02}-{:02} {:02}:{:02}", at.year, at.month, at.day, at.hour, at.minute));
    append_header("Date", date.as_deref(), text);
}

fn append_header(name: &str, value: Option<&str>, text: &mut Text) {
    if let Some(value) = value.filter(|value| !value.is_empty()) {
        text.push(&format!("{name}: {value}"));
        text.separate(PARAGRAPH);
    }
}

fn append_part(part: MessagePart<'_>, text: &mut Text, depth: usize) {
    match part.kind() {
        PartKind::Text => append_plain(part, &text_of(part), text),
        PartKind::Html => html::append(&text_of(part), text),
        PartKind::Message(attached) => append_message(attached, text, depth + 1),
        PartKind::Binary | PartKind::InlineBinary => {
            let bytes = part.decoded();
            if let Some(format) = format_of(part, &bytes) {
                text.append_file(&bytes, format, depth + 1);
            }
        }
        PartKind::Multipart => {}
    }
}

/// With `delsp=yes`, a space at the end of a line says that the line was wrapped, perhaps inside a word (RFC 3676).
fn append_plain(part: MessagePart<'_>, body: &str, text: &mut Text) {
    let deletes_spaces = part.content_type().and_then(|content_type| content_type.attribute("delsp"));
    if deletes_spaces.is_some_and(|value| value.eq_ignore_ascii_case("yes")) {
        text.push(&body.replace(" \r\n", "").replace(" \n", ""));
    } else {
        text.push(body);
    }
}

/// Returns the text of a part. Guesses its encoding if it declares none or the wrong one, as attached CSV files often do.
fn text_of(part: MessagePart<'_>) -> Cow<'_, str> {
    let as_declared = part.text().unwrap_or_default();
    let is_broken = as_declared.contains(char::REPLACEMENT_CHARACTER);
    // Any bytes are text in an encoding like Latin-1, also those of UTF-8.
    let may_be_utf8 =
        !as_declared.is_ascii() && declared_encoding(part).is_some_and(encoding_rs::Encoding::is_single_byte);
    if !is_broken && !may_be_utf8 {
        return as_declared;
    }
    let bytes = part.decoded();
    if is_broken || std::str::from_utf8(&bytes).is_ok() { plain::decode(&bytes, None).into() } else { as_declared }
}

#[cfg(test)]
mod tests {
    use crate::read::{Format, Text};

    #[test]
    fn headers_bodies_and_attachments_are_decoded() {
        let mail = "From: =?utf-8?B?7KeA7Jqw?= <jiu@example.org>\nSubject: =?iso-8859-1?Q?Gr=F6=DFe?=\nX-Unseen: no\n\
                    Date: Sat, 14 Mar 2026 10:30:00 +0900\nContent-Type: multipart/mixed; boundary=b\n\n\
                    --b\nContent-Type: text/html\nContent-Transfer-Encoding: quoted-printable\n\n<p>caf=C3=A9 ki=\nln</p>\n\
                    --b\nContent-Type: text/csv; name=a.csv\nContent-Transfer-Encoding: base64\n\nY2Fm6Q==\n--b--\n";
        let shown =
            "Subject: Größe\nFrom: 지우 jiu@example.org\nDate: 2026-03-14 10:30\ncafé kiln\nAttachment: a.csv\ncafé\n";
        assert_eq!(Text::extract(mail.as_bytes(), Format::Mail).lines(), shown);
        let mbox = format!("From a\n{mail}From b\n{mail}");
        assert_eq!(Text::extract(mbox.as_bytes(), Format::Mail).lines(), shown.repeat(2));
    }

    fn read(mail: &str) -> String {
        Text::extract(mail.as_bytes(), Format::Mail).lines()
    }

    #[test]
    fn a_character_that_two_encoded_words_share_is_whole() {
        assert_eq!(
            read("Subject: Re: =?utf-8?B?R3LD?=\n =?utf-8?Q?=BC=C3=9Fe_an?= Ann\n\n"),
            "Subject: Re: Grüße an Ann\n"
        );
    }

    #[test]
    fn utf8_that_claims_to_be_latin1_is_read_as_utf8() {
        assert_eq!(read("Content-Type: text/plain; charset=iso-8859-1\n\nKöln"), "Köln\n");
    }

    #[test]
    fn flowed_lines_do_not_split_a_word() {
        assert_eq!(
            read("Content-Type: text/plain; format=flowed; DelSp=Yes\n\nstone \nware  \njar"),
            "stoneware jar\n"
        );
    }

    #[test]
    fn raw_headers_are_read_in_the_encoding_of_the_body() {
        let mail = b"Subject: Gr\xfc\xdfe\r\nContent-Type: text/plain; charset=iso-8859-1\r\n\r\nK\xe4se";
        assert_eq!(Text::extract(mail, Format::Mail).lines(), "Subject: Grüße\nKäse\n");
    }
}
