//! HTML pages that the server renders. Text is escaped, and a content security policy limits each page to its purpose.
//!
//! Invariant: a page has no images or external resources, and no scripts or frames except those of `with_frame` and
//! `with_script`. The only style sheet is in the page itself.

use std::fmt::Write as _;

use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
};
use http::{HeaderValue, StatusCode};
use serde::Serialize;
use sha2::{Digest, Sha256};

pub struct Page<'a> {
    pub title: &'a str,
    pub style: &'a str,
    /// Where a form may be sent: `'none'`, or the sources of a Content-Security-Policy.
    pub form_action: &'a str,
    /// HTML, in which all text from outside is escaped.
    pub body: &'a str,
}

impl Page<'_> {
    pub fn response(&self, status: StatusCode) -> Response {
        self.render(status, "")
    }

    /// Returns a page whose script submits its form into a frame. The frame may show the sources in `form_action`.
    pub fn with_frame(&self, script: &str) -> Response {
        let hash = STANDARD.encode(Sha256::digest(script));
        let body = format!("{}<script>{script}</script>", self.body);
        let allowed = format!("; script-src 'sha256-{hash}'; frame-src {}", self.form_action);
        let mut response = Page { body: &body, ..*self }.render(StatusCode::OK, &allowed);
        // Without a referrer, the form would come from the origin `null`.
        response.headers_mut().insert(REFERRER_POLICY, HeaderValue::from_static("strict-origin"));
        response
    }

    pub fn with_script(&self, status: StatusCode, script: &str) -> Response {
        let hash = STANDARD.encode(Sha256::digest(script));
        let body = format!("{}<script>{script}</script>", self.body);
        Page { body: &body, ..*self }.render(status, &format!("; script-src 'sha256-{hash}'"))
    }

    /// Renders the page, with `extra_policy` appended to the content security policy.
    fn render(&self, status: StatusCode, extra_policy: &str) -> Response {
        let Self { title, style, form_action, body } = self;
        let html = format!(
            "<!doctype html><html lang=\"en\"><head><meta charset=\"utf-8\"><title>{}</title>\
             <meta name=\"viewport\" content=\"width=device-width\"><style>{style}</style></head><body>{body}</body></html>",
            escaped(title)
        );
        let style_hash = STANDARD.encode(Sha256::digest(style));
        let policy = format!(
            "default-src 'none'; style-src 'sha256-{style_hash}'; form-action {form_action}; base-uri 'none'; frame-ancestors 'none'{extra_policy}"
        );
        let policy = HeaderValue::try_from(policy).unwrap_or(HeaderValue::from_static("default-src 'none'"));
        let headers = [
            (CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8")),
            (CONTENT_SECURITY_POLICY, policy),
            (CACHE_CONTROL, HeaderValue::from_static("no-store")),
            (REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
            (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
            (X_FRAME_OPTIONS, HeaderValue::from_static("DENY")),
        ];
        (status, headers, html).into_response()
    }
}

pub fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\'' => out.push_str("&#39;"),
            c => out.push(c),
        }
    }
    out
}

// JSON for headers: everything except printable ASCII is written as `\uXXXX`, as Dropbox's SDKs do.

/// Returns a value as JSON for a header, or `None` if it cannot be serialized.
pub fn header_value(value: &impl Serialize) -> Option<HeaderValue> {
    let text = serde_json::to_string(value).ok()?;
    HeaderValue::from_str(&ascii_json(&text)).ok()
}

/// Escapes all characters outside printable ASCII. They occur only in JSON strings, where the escapes have the same
/// meaning.
fn ascii_json(json: &str) -> String {
    let mut ascii_json = String::with_capacity(json.len());
    for c in json.chars() {
        if matches!(c, ' '..='~') {
            ascii_json.push(c);
            continue;
        }
        for unit in c.encode_utf16(&mut [0; 2]) {
            // Writing to a string does not fail.
            let _ = write!(ascii_json, "\\u{unit:04x}");
        }
    }
    ascii_json
}

#[cfg(test)]
mod tests {
    use http::StatusCode;
    use http::header::CONTENT_SECURITY_POLICY;
    use serde_json::{Value, json};

    use crate::html::{Page, escaped, header_value};

    #[test]
    fn untrusted_text_is_escaped() {
        assert_eq!(escaped("<script>'\"&"), "&lt;script&gt;&#39;&quot;&amp;");
    }

    #[test]
    fn a_page_loads_nothing_and_cannot_be_framed() {
        let page = Page { title: "x", style: "p{color:red}", form_action: "'none'", body: "" };
        let response = page.response(StatusCode::OK);
        let policy = response.headers()[CONTENT_SECURITY_POLICY].to_str().unwrap();
        let fixed = policy.starts_with("default-src 'none'; style-src 'sha256-") && !policy.contains("unsafe");
        assert!(
            fixed && policy.contains("frame-ancestors 'none'") && policy.contains("form-action 'none'"),
            "{policy}"
        );
    }

    #[test]
    fn every_character_round_trips() {
        let value = json!({"path": "/Größe/사과 🍎\u{7f}.txt", "quote": "\"\\\n"});
        let header = header_value(&value).unwrap();
        let text = header.to_str().unwrap();
        assert_eq!(text, r#"{"path":"/Gr\u00f6\u00dfe/\uc0ac\uacfc \ud83c\udf4e\u007f.txt","quote":"\"\\\n"}"#);
        assert_eq!(serde_json::from_str::<Value>(text).unwrap(), value);
    }
}
