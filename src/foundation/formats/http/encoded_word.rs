//! Encoded words: text in a header that is not printable US-ASCII (RFC 2047).

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// Encodes text as one `=?UTF-8?B?…?=`, unless it is printable US-ASCII. Text with spaces at its ends is encoded as
/// well, because headers would lose them.
pub fn encode(text: &str) -> Cow<'_, str> {
    let printable = text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    if printable && text.trim() == text {
        return Cow::Borrowed(text);
    }
    Cow::Owned(format!("=?UTF-8?B?{}?=", STANDARD.encode(text)))
}

/// Decodes the encoded words in a value. Malformed words and unknown charsets stay unchanged.
pub fn decode(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    let mut after_word = false;
    while let Some(start) = rest.find("=?") {
        let (before, candidate) = rest.split_at(start);
        let Some((word, bytes)) = decode_word(candidate) else {
            out.push_str(&rest[..start + 2]);
            rest = &candidate[2..];
            after_word = false;
            continue;
        };
        // White space between two encoded words is ignored (RFC 2047 §6.2).
        if !(after_word && before.trim().is_empty()) {
            out.push_str(before);
        }
        out.push_str(&word);
        rest = &candidate[bytes..];
        after_word = true;
    }
    out.push_str(rest);
    out
}

/// Decodes a word `=?charset?encoding?text?=` at the start of `text`. Returns its text and its encoded length.
fn decode_word(text: &str) -> Option<(String, usize)> {
    let mut fields = text.strip_prefix("=?")?.splitn(3, '?');
    let charset = fields.next()?;
    let encoding = fields.next()?;
    let tail = fields.next()?;
    let (payload, _) = tail.split_once("?=")?;
    let bytes = match encoding {
        "B" | "b" => STANDARD.decode(payload).ok()?,
        "Q" | "q" => decode_q(payload)?,
        _ => return None,
    };
    // The charset may have a language suffix (RFC 2231 §5).
    let charset_name = charset.split('*').next().unwrap_or(charset);
    let word = if charset_name.eq_ignore_ascii_case("utf-8") || charset_name.eq_ignore_ascii_case("us-ascii") {
        String::from_utf8(bytes).ok()?
    } else if charset_name.eq_ignore_ascii_case("iso-8859-1") {
        bytes.into_iter().map(char::from).collect()
    } else {
        return None;
    };
    let length = "=?".len() + charset.len() + 1 + encoding.len() + 1 + payload.len() + "?=".len();
    Some((word, length))
}

fn decode_q(payload: &str) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(payload.len());
    let mut bytes = payload.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'_' => out.push(b' '),
            b'=' => {
                let mut decoded = [0];
                hex::decode_to_slice([bytes.next()?, bytes.next()?], &mut decoded).ok()?;
                out.extend(decoded);
            }
            b' ' => return None,
            _ => out.push(byte),
        }
    }
    Some(out)
}
