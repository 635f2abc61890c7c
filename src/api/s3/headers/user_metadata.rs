//! User metadata: `x-amz-meta-*`.
//! Amazon S3 User Guide, "User-defined object metadata": at most 2 KB, names in lower case, repeated names joined.
//! Values that are not printable US-ASCII are transferred as encoded words (RFC 2047).

use http::{HeaderMap, HeaderName, HeaderValue};
use onggi_cluster::metadata::limits;
use onggi_cluster::metadata::object::Pairs;
use onggi_formats::http::encoded_word::{decode, encode};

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

#[cfg(test)]
mod tests {
    use http::{HeaderMap, HeaderName, HeaderValue};
    use onggi_formats::http::encoded_word::{decode, encode};
    use proptest::prelude::{ProptestConfig, proptest};

    use crate::error::ErrorCode;
    use crate::headers::user_metadata::{parse, write};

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
