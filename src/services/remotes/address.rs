//! Parses the URL of a remote. Errors do not repeat the URL, because it may contain a key.

use http::uri::Authority;
use percent_encoding::percent_decode_str;

use crate::remotes::RemoteFault;

#[derive(Debug, PartialEq, Eq)]
pub struct RemoteAddress {
    pub endpoint: String,
    pub bucket: String,
    /// Empty, or ends with `/`.
    pub prefix: String,
}

impl RemoteAddress {
    /// Parses `https://HOST[:PORT]/BUCKET[/PREFIX]`. The prefix may have escapes such as `%20`.
    pub fn parse(url: &str) -> Result<Self, RemoteFault> {
        let invalid = |problem: &str| {
            RemoteFault::Invalid(format!("the URL of the remote {problem}: write it like https://HOST/BUCKET/PREFIX"))
        };
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let default_port = match scheme {
            "https" => 443,
            "http" => 80,
            _ => return Err(invalid("must begin with https:// or http://")),
        };
        if rest.contains(['@', '?', '#']) || rest.contains(char::is_control) {
            return Err(invalid("must not contain a key, `@`, `?`, `#` or control characters"));
        }
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let authority = authority.to_ascii_lowercase().parse::<Authority>().ok();
        let is_complete = |authority: &Authority| {
            !authority.host().is_empty() && (authority.host() == authority.as_str() || authority.port_u16().is_some())
        };
        let authority = authority.filter(is_complete).ok_or_else(|| invalid("has no valid host and port"))?;
        let host = if authority.port_u16() == Some(default_port) { authority.host() } else { authority.as_str() };

        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if !bucket.starts_with(|first: char| first.is_ascii_alphanumeric()) || !bucket.bytes().all(is_allowed) {
            return Err(invalid("names no valid bucket"));
        }
        let prefix = percent_decode_str(prefix).decode_utf8().map_err(|_| invalid("has escapes that are not UTF-8"))?;
        if prefix.contains(char::is_control) {
            return Err(invalid("must not contain control characters"));
        }
        if prefix.split_terminator('/').any(|name| matches!(name, "" | "." | "..")) {
            return Err(invalid("has `//`, `.` or `..` in its prefix"));
        }
        Ok(Self {
            endpoint: format!("{scheme}://{host}"),
            bucket: bucket.to_owned(),
            prefix: prefix.split_terminator('/').map(|name| format!("{name}/")).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_has_a_host_a_bucket_and_perhaps_a_prefix() {
        let parts = |url| RemoteAddress::parse(url).map(|at| format!("{} {} {}", at.endpoint, at.bucket, at.prefix));
        assert_eq!(parts("https://S3.Example:443/b").unwrap(), "https://s3.example b ");
        assert_eq!(parts("http://[fd00::1]:9000/b/").unwrap(), "http://[fd00::1]:9000 b ");
        assert_eq!(parts("https://a.example/b/x y/ü%20%2520%40").unwrap(), "https://a.example b x y/ü %20@/");
        for bad in ["https://a/b/%2E%2E", "https://a/b/x%2F%2Fy", "https://a/b/%0A", "https://a/b/%FF"] {
            assert!(parts(bad).is_err(), "{bad}");
        }
        assert_eq!(parts("https://a.example/b/x/").unwrap(), "https://a.example b x/");
        for bad in ["a.example/b", "s3://b", "https://a.example", "https:///b", "https://a:x/b", "https://a:99999/b"] {
            assert!(parts(bad).is_err(), "{bad}");
        }
        for bad in ["https://a/..", "https://a//b", "https://a/b//", "https://a/b/x/../y", "https://a/b?x=1"] {
            assert!(parts(bad).is_err(), "{bad}");
        }
        assert!(!parts("https://key:hid/den@a.example/b").unwrap_err().to_string().contains("hid"));
    }
}
