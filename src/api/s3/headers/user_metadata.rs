//! User metadata: `x-amz-meta-*`.
//! Amazon S3 User Guide, "User-defined object metadata": at most 2 KB, names in lower case, repeated names joined.
//! Values that are not printable US-ASCII are transferred as encoded words (RFC 2047).

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderName, HeaderValue};
use onggi_cluster::metadata::limits;
use onggi_cluster::metadata::object::Pairs;

use crate::error::{ErrorCode, Result, S3Error};
use crate::headers::value_text;

const PREFIX: &str = "x-amz-meta-";

/// Maximum size of all names (without prefix) and values.
const BYTES_MAX: usize = limits::USER_METADATA_BYTES;

pub fn parse(headers: &HeaderMap) -> Result<Pairs> {
    let mut pairs = Pairs::new();
    for (name, value) in headers {
        let Some(name) = name.as_str().strip_prefix(PREFIX) else { continue };
        let value = decode(&value_text(value));
        match pairs.iter_mut().find(|(existing, _)| existing == name) {
            Some((_, joined)) => joined.extend([",", value.as_str()]),
            None => pairs.push((name.to_owned(), value)),
        }
    }
    let bytes: usize = pairs.iter().map(|(name, value)| name.len() + value.len()).sum();
    if bytes > BYTES_MAX {
        return Err(S3Error::new(ErrorCode::MetadataTooLarge)
            .field("Size", bytes.to_string())
            .field("MaxSizeAllowed", BYTES_MAX.to_string()));
    }
    Ok(pairs)
}

pub fn write(pairs: &Pairs, reply: &mut HeaderMap) {
    for (name, value) in pairs {
        let name = HeaderName::try_from(format!("{PREFIX}{name}"));
        let value = HeaderValue::try_from(encode(value).as_ref());
        // Names come from headers, and encoded values are printable, so the conversion succeeds.
        if let (Ok(name), Ok(value)) = (name, value) {
            reply.append(name, value);
        }
    }
}

// Encoded words: non-ASCII text in a header (RFC 2047).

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

#[cfg(test)]
mod tests {
    use http::{HeaderMap, HeaderName, HeaderValue};
    use proptest::prelude::{ProptestConfig, proptest};

    use crate::error::ErrorCode;
    use crate::headers::user_metadata::{decode, encode, parse, write};

    fn headers(pairs: &[(&str, &[u8])]) -> HeaderMap {
        let mut map = HeaderMap::new();
        for (name, value) in pairs {
            map.append(HeaderName::from_bytes(name.as_bytes()).unwrap(), HeaderValue::from_bytes(value).unwrap());
        }
        map
    }

    fn pair(name: &str, value: &str) -> (String, String) {
        (name.to_owned(), value.to_owned())
    }

    #[test]
    fn names_are_lower_case_and_repeats_are_joined() {
        let given =
            headers(&[("X-Amz-Meta-A", b" 1 "), ("x-amz-meta-b", b"x"), ("x-amz-meta-a", b"2"), ("x-other", b"")]);
        assert_eq!(parse(&given).unwrap(), [pair("a", "1,2"), pair("b", "x")]);
    }

    #[test]
    fn non_ascii_values_are_returned_as_encoded_words() {
        let given = headers(&[
            ("x-amz-meta-raw", "Grüße".as_bytes()),
            ("x-amz-meta-latin", b"Gr\xfc\xdfe"),
            ("x-amz-meta-word", b"=?UTF-8?B?R3LDvMOfZQ==?="),
        ]);
        let stored = parse(&given).unwrap();
        assert_eq!(stored, [pair("raw", "Grüße"), pair("latin", "Grüße"), pair("word", "Grüße")]);
        let mut reply = HeaderMap::new();
        write(&stored, &mut reply);
        for name in ["x-amz-meta-raw", "x-amz-meta-latin", "x-amz-meta-word"] {
            assert_eq!(reply[name], "=?UTF-8?B?R3LDvMOfZQ==?=");
        }
        assert_eq!(parse(&reply).unwrap(), stored);
    }

    #[test]
    fn a_decoded_line_break_cannot_split_the_reply() {
        let stored = parse(&headers(&[("x-amz-meta-a", b"=?UTF-8?Q?a=0D=0Ab?=")])).unwrap();
        assert_eq!(stored, [pair("a", "a\r\nb")]);
        let mut reply = HeaderMap::new();
        write(&stored, &mut reply);
        assert_eq!(reply["x-amz-meta-a"], "=?UTF-8?B?YQ0KYg==?=");
    }

    #[test]
    fn user_metadata_is_limited_to_two_kilobytes() {
        let fits = vec![b'v'; 2044];
        assert!(parse(&headers(&[("x-amz-meta-name", &fits)])).is_ok());
        let over = headers(&[("x-amz-meta-name", &fits), ("x-amz-meta-b", b"")]);
        assert_eq!(parse(&over).unwrap_err().code, ErrorCode::MetadataTooLarge);
    }

    #[test]
    fn encoded_words_are_decoded() {
        assert_eq!(decode("plain = ? text"), "plain = ? text");
        assert_eq!(decode("=?UTF-8?Q?Gr=C3=BC=C3=9Fe_an?= Bob"), "Grüße an Bob");
        assert_eq!(decode("=?utf-8*de?b?R3LDvMOfZQ==?="), "Grüße");
        assert_eq!(decode("=?ISO-8859-1?Q?Gr=FC=DFe?="), "Grüße");
        assert_eq!(decode("=?UTF-8?Q?a?=  =?UTF-8?Q?b?= =?UTF-8?Q?c?="), "abc");
        assert_eq!(decode("=?UTF-8?Q?a?= x =?UTF-8?Q?b?="), "a x b");
    }

    #[test]
    fn malformed_encoded_words_stay_unchanged() {
        for text in [
            "=?",
            "=?UTF-8?",
            "=?UTF-8?B?!!!?=",
            "=?UTF-8?Q?=C3?=",
            "=?KOI8-R?B?aGk=?=",
            "=?UTF-8?X?a?=",
            "=?UTF-8?Q?=zz?=",
        ] {
            assert_eq!(decode(text), text);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(200))]
        #[test]
        fn any_text_round_trips(text in "[^=]{0,40}") {
            assert_eq!(decode(&encode(&text)), text);
        }

        #[test]
        fn decoding_never_panics(text in "[=?BQutf8 \\-_0-9é]{0,60}") {
            decode(&text);
        }
    }
}
