//! CORS: finds the rule of a bucket that allows a browser's request, and builds the response headers.
//! Amazon S3 User Guide, "How does Amazon S3 evaluate the CORS configuration on a bucket?"; Fetch standard, "CORS
//! protocol".

use bytes::Bytes;
use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use onggi_cluster::metadata::bucket::BucketSetting;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::Services;

use crate::S3Options;
use crate::error::{ErrorCode, Result, S3Error};
use crate::reply::{self, APPLICATION_XML, Reply, ReplyBody};
use crate::request::Request;
use crate::request_body::DocumentChecksum;
use crate::request_fields::Document;
use crate::router::Target;
use crate::xml::reader::{Element, malformed, parse};

pub const DOCUMENT: Document = &[
    ("CORSConfiguration", "CORSRule*", ""),
    ("CORSRule", "ID AllowedOrigin* AllowedMethod* AllowedHeader* ExposeHeader* MaxAgeSeconds", ""),
];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CorsRule {
    pub id: Option<String>,
    /// Patterns of origins. Each may contain one `*`.
    pub allowed_origins: Vec<String>,
    pub allowed_methods: Vec<String>,
    /// Patterns of header names. Each may contain one `*`.
    pub allowed_headers: Vec<String>,
    pub expose_headers: Vec<String>,
    pub max_age_seconds: Option<u32>,
}

// CORS preflight requests of browsers, and the CORS headers of actual requests. Preflight requests are not
// authenticated.

/// Responds to a preflight according to the first rule that allows the origin, the method and all requested headers.
pub fn preflight(rules: &[CorsRule], request: &HeaderMap) -> Result<HeaderMap> {
    let text = |name: &HeaderName| request.get(name).and_then(|value| value.to_str().ok());
    let Some(origin) = text(&ORIGIN) else {
        return Err(bad_request("Insufficient information. Origin request header needed."));
    };
    let Some(method) = text(&ACCESS_CONTROL_REQUEST_METHOD) else {
        return Err(bad_request("Invalid Access-Control-Request-Method: null"));
    };
    let requested_headers = text(&ACCESS_CONTROL_REQUEST_HEADERS).unwrap_or("");
    let headers: Vec<&str> = requested_headers.split(',').map(str::trim).filter(|header| !header.is_empty()).collect();
    let rule = rules.iter().find(|rule| rule.allows(origin, method) && rule.allows_headers(&headers));
    let rule = rule.ok_or_else(|| forbidden(method))?;
    let mut reply = rule.reply_headers(origin, method);
    if !headers.is_empty() {
        insert(&mut reply, ACCESS_CONTROL_ALLOW_HEADERS, &headers.join(", ").to_ascii_lowercase());
    }
    if let Some(seconds) = rule.max_age_seconds {
        insert(&mut reply, ACCESS_CONTROL_MAX_AGE, &seconds.to_string());
    }
    Ok(reply)
}

/// Returns the CORS headers for the response to an actual request. They are empty if no rule allows it or if it is not
/// from a browser. The request is processed anyway, but the browser does not show the response to the page.
pub fn actual_request_headers(rules: &[CorsRule], method: &Method, request: &HeaderMap) -> HeaderMap {
    let Some(origin) = request.get(ORIGIN).and_then(|value| value.to_str().ok()) else { return HeaderMap::new() };
    let rule = rules.iter().find(|rule| rule.allows(origin, method.as_str()));
    rule.map_or_else(HeaderMap::new, |rule| rule.reply_headers(origin, method.as_str()))
}

impl CorsRule {
    fn allows(&self, origin: &str, method: &str) -> bool {
        self.allowed_methods.iter().any(|allowed| allowed == method)
            && self.allowed_origins.iter().any(|pattern| matches(pattern, origin))
    }

    fn allows_headers(&self, headers: &[&str]) -> bool {
        let allows = |header: &str| {
            let header = header.to_ascii_lowercase();
            self.allowed_headers.iter().any(|pattern| matches(&pattern.to_ascii_lowercase(), &header))
        };
        headers.iter().all(|header| allows(header))
    }

    fn reply_headers(&self, origin: &str, method: &str) -> HeaderMap {
        let mut reply = HeaderMap::new();
        // A rule for all origins does not name the origin and does not allow credentials.
        let allows_any_origin = self.allowed_origins.iter().any(|pattern| pattern == "*");
        if allows_any_origin {
            insert(&mut reply, ACCESS_CONTROL_ALLOW_ORIGIN, "*");
        } else {
            insert(&mut reply, ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            insert(&mut reply, ACCESS_CONTROL_ALLOW_CREDENTIALS, "true");
        }
        let methods = if self.allowed_methods.is_empty() { method.to_owned() } else { self.allowed_methods.join(", ") };
        insert(&mut reply, ACCESS_CONTROL_ALLOW_METHODS, &methods);
        if !self.expose_headers.is_empty() {
            insert(&mut reply, ACCESS_CONTROL_EXPOSE_HEADERS, &self.expose_headers.join(", "));
        }
        insert(&mut reply, VARY, "Origin, Access-Control-Request-Headers, Access-Control-Request-Method");
        reply
    }
}

/// Matches a pattern in which one `*` stands for any text, including an empty one.
fn matches(pattern: &str, text: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == text,
        Some((start, end)) => text.len() >= start.len() + end.len() && text.starts_with(start) && text.ends_with(end),
    }
}

fn insert(headers: &mut HeaderMap, name: HeaderName, value: &str) {
    // Rules are checked when they are set, so this should not fail. Invalid values are omitted.
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}

fn bad_request(message: &'static str) -> S3Error {
    S3Error::with_message(ErrorCode::BadRequest, message)
}

fn forbidden(method: &str) -> S3Error {
    S3Error::new(ErrorCode::AccessForbidden).field("Method", method).field("ResourceType", "OBJECT")
}

// The CORS configuration of a bucket. It is checked when it is set, and stored in the form that `to_xml` writes.

const RULES_MAX: usize = 100;

/// The largest CORS document (Amazon S3 User Guide, "CORS configuration"). The stored configuration is read for every
/// request of a browser.
const CONFIGURATION_BYTES_MAX: usize = 64 * 1024;

const ID_CHARACTERS_MAX: usize = 255;

const METHODS: &[&str] = &["GET", "PUT", "POST", "DELETE", "HEAD"];

/// Parses the document of a client.
pub fn parse_request(document: &[u8]) -> Result<Vec<CorsRule>> {
    if document.len() > CONFIGURATION_BYTES_MAX {
        return Err(S3Error::new(ErrorCode::MaxMessageLengthExceeded)
            .field("MaxMessageLengthBytes", CONFIGURATION_BYTES_MAX.to_string()));
    }
    let rules = parse_configuration(document)?;
    let is_long = |id: &&String| id.chars().count() > ID_CHARACTERS_MAX;
    match rules.iter().filter_map(|rule| rule.id.as_ref()).find(is_long) {
        Some(id) => {
            let message = format!("The ID of a CORS rule must have at most {ID_CHARACTERS_MAX} characters.");
            Err(S3Error::invalid_argument(message, "ID", id))
        }
        None => Ok(rules),
    }
}

/// Parses the stored document, which may be longer than the client's.
pub fn parse_configuration(document: &[u8]) -> Result<Vec<CorsRule>> {
    let root = parse(document, "CORSConfiguration")?;
    let rules: Vec<_> = root.children("CORSRule").map(parse_rule).collect::<Result<_>>()?;
    if rules.is_empty() || rules.len() > RULES_MAX {
        return Err(malformed());
    }
    Ok(rules)
}

fn parse_rule(element: &Element) -> Result<CorsRule> {
    let list = |name: &str| element.children(name).map(|item| item.text.trim().to_owned()).collect::<Vec<_>>();
    let max_age_seconds = element.text("MaxAgeSeconds").map(str::parse).transpose().map_err(|_| malformed())?;
    let rule = CorsRule {
        id: element.text("ID").map(str::to_owned),
        allowed_origins: list("AllowedOrigin"),
        allowed_methods: list("AllowedMethod"),
        allowed_headers: list("AllowedHeader"),
        expose_headers: list("ExposeHeader"),
        max_age_seconds,
    };
    if rule.allowed_origins.is_empty() || rule.allowed_methods.is_empty() {
        return Err(malformed());
    }
    if let Some(method) = rule.allowed_methods.iter().find(|method| !METHODS.contains(&method.as_str())) {
        return Err(S3Error::invalid_request(format!(
            "Found unsupported HTTP method in CORS config. Unsupported method is {method}"
        )));
    }
    let patterns = rule.allowed_origins.iter().chain(&rule.allowed_headers);
    if let Some(pattern) = patterns.into_iter().find(|pattern| pattern.matches('*').count() > 1) {
        return Err(S3Error::invalid_request(format!("\"{pattern}\" can not have more than one wildcard.")));
    }
    if let Some(header) = rule.expose_headers.iter().find(|header| header.contains('*')) {
        return Err(S3Error::invalid_request(format!(
            "ExposeHeader \"{header}\" contains wildcard. We currently do not support wildcard for ExposeHeader."
        )));
    }
    Ok(rule)
}

pub fn to_xml(rules: &[CorsRule]) -> String {
    XmlWriter::root("CORSConfiguration", |xml| {
        for rule in rules {
            xml.nest("CORSRule", |xml| {
                let mut list = |name: &str, items: &[String]| items.iter().for_each(|item| xml.text(name, item));
                list("ID", rule.id.as_slice());
                list("AllowedOrigin", &rule.allowed_origins);
                list("AllowedMethod", &rule.allowed_methods);
                list("AllowedHeader", &rule.allowed_headers);
                list("ExposeHeader", &rule.expose_headers);
                if let Some(seconds) = rule.max_age_seconds {
                    xml.number("MaxAgeSeconds", seconds);
                }
            });
        }
    })
}

pub async fn put_bucket_cors(services: &Services, request: Request) -> Result<Reply> {
    let bucket = request.bucket()?.clone();
    let document = request.body.into_document(&request.headers, DocumentChecksum::Required).await?;
    let rules = parse_request(&document)?;
    let setting = BucketSetting::Cors(to_xml(&rules).into());
    services.buckets.set_bucket_setting(&request.principal, &bucket, setting).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// Returns the stored document unchanged, because it was validated and normalized when it was set.
pub async fn get_bucket_cors(services: &Services, request: Request) -> Result<Reply> {
    let bucket = services.buckets.get(&request.principal, request.bucket()?).await?;
    if bucket.cors.is_empty() {
        return Err(ErrorCode::NoSuchCORSConfiguration.into());
    }
    let mut reply = reply::with_body(http::StatusCode::OK, ReplyBody::Whole(bucket.cors));
    reply.headers_mut().insert(http::header::CONTENT_TYPE, APPLICATION_XML);
    Ok(reply)
}

pub async fn delete_bucket_cors(services: &Services, request: Request) -> Result<Reply> {
    let setting = BucketSetting::Cors(Bytes::new());
    services.buckets.set_bucket_setting(&request.principal, request.bucket()?, setting).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

/// Answers a preflight request. A bucket without rules allows only `cors_origins`. A missing bucket gets the same
/// response, so that a preflight does not reveal whether a bucket exists.
pub async fn answer_preflight(
    services: &Services,
    options: &S3Options,
    target: &Target,
    headers: &HeaderMap,
) -> Result<Reply> {
    let rules = rules(services, options, target).await?;
    let mut reply = reply::empty(StatusCode::OK);
    reply.headers_mut().extend(preflight(&rules, headers)?);
    Ok(reply)
}

/// Returns the headers for the response to a request with an `Origin`, whether it succeeds or not. `Vary` prevents
/// caches from mixing up origins.
pub async fn response_headers(
    services: &Services,
    options: &S3Options,
    target: &Target,
    method: &Method,
    headers: &HeaderMap,
) -> HeaderMap {
    let rules = rules(services, options, target).await.unwrap_or_default();
    let mut reply = actual_request_headers(&rules, method, headers);
    if !rules.is_empty() && reply.is_empty() {
        reply.insert(VARY, HeaderValue::from_static("Origin"));
    }
    reply
}

async fn rules(services: &Services, options: &S3Options, target: &Target) -> Result<Vec<CorsRule>> {
    let Ok(bucket) = target.bucket() else { return Ok(default_rules(services, options)) };
    match services.buckets.cors_for_preflight(bucket, target.key()).await.map_err(Into::into) {
        Ok(stored) if stored.is_empty() => Ok(default_rules(services, options)),
        Ok(stored) => parse_configuration(&stored),
        Err(error) if is_missing(&error) => Ok(default_rules(services, options)),
        Err(error) => Err(error),
    }
}

fn default_rules(services: &Services, options: &S3Options) -> Vec<CorsRule> {
    let changed = services.dialect_state().cors_origins.lock().clone();
    let origins = changed.unwrap_or_else(|| options.cors_origins.clone());
    if origins.is_empty() {
        return Vec::new();
    }
    let texts = |texts: &[&str]| texts.iter().map(ToString::to_string).collect();
    let rule = CorsRule {
        allowed_origins: origins,
        allowed_methods: texts(METHODS),
        allowed_headers: texts(&["*"]),
        // Browsers ignore the wildcard in requests with credentials.
        expose_headers: texts(&["ETag", "Content-Range", "Content-Disposition", "Location", "x-amz-version-id", "*"]),
        ..CorsRule::default()
    };
    vec![rule]
}

fn is_missing(error: &crate::error::S3Error) -> bool {
    error.code == ErrorCode::NoSuchBucket
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use http::{HeaderMap, HeaderValue, Method};

    use crate::bucket::cors::{CorsRule, actual_request_headers, matches, preflight};

    fn rules() -> Vec<CorsRule> {
        let list = |items: &[&str]| items.iter().map(|&item| item.to_owned()).collect();
        vec![
            CorsRule {
                allowed_origins: list(&["https://*.example.com"]),
                allowed_methods: list(&["PUT", "POST"]),
                allowed_headers: list(&["Content-*", "x-amz-date"]),
                expose_headers: list(&["ETag", "x-amz-version-id"]),
                max_age_seconds: Some(3000),
                id: None,
            },
            CorsRule { allowed_origins: list(&["*"]), allowed_methods: list(&["GET"]), ..CorsRule::default() },
        ]
    }

    fn request(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.insert(*name, HeaderValue::from_static(value));
        }
        headers
    }

    fn show(headers: &HeaderMap) -> String {
        let mut lines: Vec<_> =
            headers.iter().map(|(name, value)| format!("{name}: {}\n", value.to_str().unwrap())).collect();
        lines.sort();
        lines.concat()
    }

    fn answer(origin: &'static str, method: &'static str, headers: &'static str) -> String {
        let pairs = [
            ("origin", origin),
            ("access-control-request-method", method),
            ("access-control-request-headers", headers),
        ];
        preflight(&rules(), &request(&pairs)).map_or_else(|error| error.code.as_str().to_owned(), |reply| show(&reply))
    }

    #[test]
    fn preflights() {
        expect![[r#"
            access-control-allow-credentials: true
            access-control-allow-headers: content-type, x-amz-date
            access-control-allow-methods: PUT, POST
            access-control-allow-origin: https://app.example.com
            access-control-expose-headers: ETag, x-amz-version-id
            access-control-max-age: 3000
            vary: Origin, Access-Control-Request-Headers, Access-Control-Request-Method
        "#]]
        .assert_eq(&answer("https://app.example.com", "PUT", "content-type, X-Amz-Date"));
        expect![[r#"
            access-control-allow-methods: GET
            access-control-allow-origin: *
            vary: Origin, Access-Control-Request-Headers, Access-Control-Request-Method
        "#]]
        .assert_eq(&answer("https://anywhere", "GET", ""));
        assert_eq!(answer("https://app.example.com", "PUT", "x-other"), "AccessForbidden");
        assert_eq!(answer("https://app.example.com", "DELETE", ""), "AccessForbidden");
        assert_eq!(answer("https://example.com.evil", "PUT", ""), "AccessForbidden");
        assert_eq!(answer("https://anywhere", "GET", "x-other"), "AccessForbidden");
        assert!(preflight(&rules(), &request(&[("origin", "https://a")])).is_err());
        assert!(preflight(&rules(), &request(&[("access-control-request-method", "GET")])).is_err());
        assert!(
            preflight(&[], &request(&[("origin", "https://a"), ("access-control-request-method", "GET")])).is_err()
        );
    }

    #[test]
    fn actual_requests() {
        let from = |origin| request(&[("origin", origin)]);
        let allowed = actual_request_headers(&rules(), &Method::PUT, &from("https://app.example.com"));
        assert_eq!(allowed["access-control-allow-origin"], "https://app.example.com");
        assert_eq!(allowed["access-control-expose-headers"], "ETag, x-amz-version-id");
        assert!(actual_request_headers(&rules(), &Method::DELETE, &from("https://app.example.com")).is_empty());
        assert!(actual_request_headers(&rules(), &Method::GET, &HeaderMap::new()).is_empty());
    }

    #[test]
    fn one_wildcard_matches_any_text() {
        assert!(matches("*", "") && matches("a*", "a") && matches("a*b", "ab") && matches("a*b", "axxb"));
        assert!(!matches("ab*ba", "aba") && !matches("a", "A") && !matches("", "a"));
    }
}

#[cfg(test)]
mod cors_tests {
    use expect_test::expect;

    use crate::bucket::cors::{parse_configuration, parse_request, to_xml};

    fn checked(rule: &str) -> String {
        let document = format!("<CORSConfiguration><CORSRule>{rule}</CORSRule></CORSConfiguration>");
        parse_configuration(document.as_bytes())
            .map_or_else(|error| error.code.as_str().to_owned(), |rules| to_xml(&rules))
    }

    #[test]
    fn rules() {
        let rule = "<ID>r</ID><AllowedMethod>GET</AllowedMethod><AllowedMethod>PUT</AllowedMethod><AllowedOrigin>https://*.a</AllowedOrigin><AllowedHeader>*</AllowedHeader><ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>5</MaxAgeSeconds>";
        let canonical = checked(rule);
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <CORSConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><CORSRule><ID>r</ID><AllowedOrigin>https://*.a</AllowedOrigin><AllowedMethod>GET</AllowedMethod><AllowedMethod>PUT</AllowedMethod><AllowedHeader>*</AllowedHeader><ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>5</MaxAgeSeconds></CORSRule></CORSConfiguration>"#]].assert_eq(&canonical);
        assert_eq!(to_xml(&parse_configuration(canonical.as_bytes()).unwrap()), canonical);
    }

    #[test]
    fn invalid_rules_are_refused() {
        let get = "<AllowedMethod>GET</AllowedMethod>";
        let any = "<AllowedOrigin>*</AllowedOrigin>";
        assert_eq!(checked(get), "MalformedXML");
        assert_eq!(checked(any), "MalformedXML");
        assert_eq!(checked(&format!("{any}<AllowedMethod>PATCH</AllowedMethod>")), "InvalidRequest");
        assert_eq!(checked(&format!("{get}<AllowedOrigin>*.*</AllowedOrigin>")), "InvalidRequest");
        assert_eq!(checked(&format!("{get}{any}<ExposeHeader>*</ExposeHeader>")), "InvalidRequest");
        assert_eq!(checked(&format!("{get}{any}<MaxAgeSeconds>x</MaxAgeSeconds>")), "MalformedXML");
        assert!(parse_configuration(b"<CORSConfiguration/>").is_err());
        let long = format!("<CORSConfiguration><CORSRule>{get}{}</CORSRule></CORSConfiguration>", any.repeat(3000));
        assert_eq!(parse_request(long.as_bytes()).unwrap_err().code.as_str(), "MaxMessageLengthExceeded");
        let long_id = format!(
            "<CORSConfiguration><CORSRule><ID>{}</ID>{get}{any}</CORSRule></CORSConfiguration>",
            "i".repeat(256)
        );
        assert_eq!(parse_request(long_id.as_bytes()).unwrap_err().code.as_str(), "InvalidArgument");
        let many = format!(
            "<CORSConfiguration>{}</CORSConfiguration>",
            format!("<CORSRule>{get}{any}</CORSRule>").repeat(101)
        );
        assert!(parse_configuration(many.as_bytes()).is_err());
    }
}
