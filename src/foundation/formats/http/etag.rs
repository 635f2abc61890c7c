//! Entity tags: quoted in headers and most documents, unquoted in GetObjectAttributes.

use std::fmt::Write;

use onggi_metadata::object::ETag;

/// Returns a tag like `"9bb58f26192e4ba00f01e2e7b136bbd8"`, with the suffix `-N` for an object of N parts.
pub fn quoted(etag: &ETag) -> String {
    ["\"", &bare(etag), "\""].concat()
}

pub fn bare(etag: &ETag) -> String {
    // `hex::encode` goes through characters, which takes several times as long. This fails only if the sizes differ.
    let mut digits = [0; 32];
    let _ = hex::encode_to_slice(etag.md5, &mut digits);
    let mut text = str::from_utf8(&digits).unwrap_or_default().to_owned();
    if let Some(parts) = etag.parts {
        // Writing to a String cannot fail.
        let _ = write!(text, "-{parts}");
    }
    text
}

/// Parses a tag that is quoted, unquoted or weak, because clients send all three forms. Returns `None` if it cannot be
/// a tag of this server.
pub fn parse(text: &str) -> Option<ETag> {
    let text = text.trim();
    let text = text.strip_prefix("W/").unwrap_or(text);
    let text = text.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(text);
    let (digest, parts) = match text.split_once('-') {
        Some((digest, count)) => (digest, Some(parse_count(count)?)),
        None => (text, None),
    };
    let mut md5 = [0; 16];
    hex::decode_to_slice(digest, &mut md5).ok()?;
    Some(ETag { md5, parts })
}

/// Parses a number without sign and leading zeros, because `-01` is not the same as `-1`.
fn parse_count(text: &str) -> Option<u32> {
    let plain = !text.starts_with('0') && text.bytes().all(|byte| byte.is_ascii_digit());
    plain.then(|| text.parse().ok())?
}

/// The value of an If-Match or If-None-Match header.
#[derive(Clone, Debug, PartialEq)]
pub enum ETagList {
    Any,
    /// Tags that cannot be from this server are omitted, because they match nothing.
    Tags(Vec<ETag>),
}

impl ETagList {
    pub fn parse(text: &str) -> Self {
        if text.trim() == "*" { Self::Any } else { Self::Tags(text.split(',').filter_map(parse).collect()) }
    }

    pub fn matches(&self, etag: &ETag) -> bool {
        match self {
            ETagList::Any => true,
            ETagList::Tags(tags) => tags.contains(etag),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::http::etag::{ETagList, bare, parse, quoted};

    const DIGEST: &str = "9bb58f26192e4ba00f01e2e7b136bbd8";

    #[test]
    fn all_forms_that_clients_send() {
        let simple = parse(DIGEST).unwrap();
        assert_eq!(bare(&simple), DIGEST);
        assert_eq!(parse(&quoted(&simple)), Some(simple));
        assert_eq!(parse(&format!("W/\"{DIGEST}\"")), Some(simple));
        assert_eq!(parse(&DIGEST.to_uppercase()), Some(simple));
        let multipart = parse(&format!("\"{DIGEST}-12\"")).unwrap();
        assert_eq!(multipart.parts, Some(12));
        assert_eq!(quoted(&multipart), format!("\"{DIGEST}-12\""));
        assert_ne!(simple, multipart);
        for bad in [
            "",
            "\"\"",
            "abc",
            &DIGEST[1..],
            &format!("{DIGEST}-"),
            &format!("{DIGEST}-x"),
            &format!("{DIGEST}-01"),
            &format!("{DIGEST}-+1"),
            &format!("{DIGEST}00"),
        ] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn lists() {
        let etag = parse(DIGEST).unwrap();
        assert!(ETagList::parse(" * ").matches(&etag));
        assert!(ETagList::parse(&format!("\"zzz\", W/\"{DIGEST}\"")).matches(&etag));
        assert!(!ETagList::parse("\"zzz\"").matches(&etag));
        assert!(!ETagList::parse(&format!("\"{DIGEST}-1\"")).matches(&etag));
    }
}
