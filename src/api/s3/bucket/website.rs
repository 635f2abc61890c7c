//! Static websites: the setting of a bucket, and browsers' requests to the website's host name
//! (docs/s3/access-control.md).
//!
//! This module decides which object, redirect or error page answers a path. It does not decide who may read an object:
//! every request runs as an anonymous GetObject, even if it has credentials.

use std::borrow::Cow;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{ALLOW, CONTENT_TYPE, LOCATION};
use http::{HeaderValue, Method, StatusCode, Uri};
use onggi_cluster::metadata::bucket::BucketSetting;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::Services;

use crate::error::{ErrorCode, Result, S3Error};
use crate::reply::{self, APPLICATION_XML, Reply, ReplyBody};
use crate::request::Request;
use crate::request_body::DocumentChecksum;
use crate::request_fields::Document;
use crate::router::target::{host_without_port, virtual_host_bucket};
use crate::xml::KeyEncoding;
use crate::xml::reader::{Element, malformed, parse};

pub const DOCUMENT: Document = &[
    ("WebsiteConfiguration", "IndexDocument ErrorDocument RedirectAllRequestsTo RoutingRules", ""),
    ("IndexDocument", "Suffix", ""),
    ("ErrorDocument", "Key", ""),
    ("RedirectAllRequestsTo", "HostName Protocol", ""),
    ("RoutingRules", "RoutingRule*", ""),
    ("RoutingRule", "Condition Redirect", ""),
    ("Condition", "KeyPrefixEquals HttpErrorCodeReturnedEquals", ""),
    ("Redirect", "Protocol HostName ReplaceKeyPrefixWith ReplaceKeyWith HttpRedirectCode", ""),
];

/// The most routing rules (Amazon S3 User Guide, "Routing rules").
const RULES_MAX: usize = 50;

#[derive(Debug, PartialEq)]
enum Website {
    RedirectAll(RedirectTarget),
    Pages { index: String, error: Option<String>, rules: Vec<Rule> },
}

#[derive(Debug, PartialEq)]
struct Rule {
    prefix: Option<String>,
    /// The error status on which the rule applies. If it is `None`, the rule applies before the object is read.
    status: Option<u16>,
    target: RedirectTarget,
    key: NewKey,
    redirect_status: StatusCode,
}

/// The protocol and host of a redirect. A field that is `None` is taken from the request.
#[derive(Debug, Default, PartialEq)]
struct RedirectTarget {
    protocol: Option<String>,
    host: Option<String>,
}

#[derive(Debug, PartialEq)]
enum NewKey {
    Same,
    Whole(String),
    /// Replaces the prefix of the rule.
    Prefix(String),
}

fn text(element: &Element, name: &str) -> Option<String> {
    element.child(name).map(|child| child.text.clone()).filter(|text| !text.is_empty())
}

impl RedirectTarget {
    fn parse(element: &Element) -> Result<Self> {
        let protocol = text(element, "Protocol");
        let host = text(element, "HostName");
        if protocol.as_ref().is_some_and(|protocol| protocol != "http" && protocol != "https") {
            let message = "Invalid protocol, protocol can be http or https. If not defined the protocol will be selected automatically.";
            return Err(S3Error::invalid_request(message));
        }
        let is_host_char = |character: char| character.is_ascii_alphanumeric() || ".-:[]_".contains(character);
        if host.as_ref().is_none_or(|host| host.chars().all(is_host_char)) {
            Ok(Self { protocol, host })
        } else {
            Err(S3Error::invalid_request("The host name of a redirect is not valid."))
        }
    }

    fn write(&self, xml: &mut XmlWriter) {
        xml.text_if("Protocol", self.protocol.as_deref());
        xml.text_if("HostName", self.host.as_deref());
    }

    /// Returns the URL of a key. A redirect to the same host omits the host name, because only a proxy may know how
    /// this server is reached.
    fn url(&self, site: &SiteRequest<'_>, key: &str) -> String {
        let key = KeyEncoding::Url.encode(key);
        // A browser would read `//a` as another host.
        if *self == Self::default() && !key.starts_with('/') {
            return format!("/{key}");
        }
        let protocol = self.protocol.as_deref().unwrap_or(if site.tls { "https" } else { "http" });
        format!("{protocol}://{}/{key}", self.host.as_deref().unwrap_or(site.host))
    }
}

impl Rule {
    fn parse(rule: &Element) -> Result<Self> {
        let to = rule.require("Redirect")?;
        let status = |element: &Element, name: &str| {
            text(element, name).map(|code| code.trim().parse::<u16>().map_err(|_| malformed())).transpose()
        };
        let condition = rule.child("Condition");
        let key = match (text(to, "ReplaceKeyWith"), text(to, "ReplaceKeyPrefixWith")) {
            (None, None) => NewKey::Same,
            (Some(key), None) => NewKey::Whole(key),
            (None, Some(prefix)) => NewKey::Prefix(prefix),
            (Some(_), Some(_)) => {
                let message = "You can only define ReplaceKeyPrefix or ReplaceKey but not both.";
                return Err(S3Error::invalid_request(message));
            }
        };
        let redirect = status(to, "HttpRedirectCode")?.unwrap_or(301);
        let redirect = StatusCode::from_u16(redirect).ok().filter(|code| (301..400).contains(&code.as_u16()));
        let no_redirect = || {
            S3Error::invalid_request("The provided HTTP redirect code is not valid. Valid codes are 3XX except 300.")
        };
        Ok(Self {
            prefix: condition.and_then(|condition| text(condition, "KeyPrefixEquals")),
            status: condition.map_or(Ok(None), |condition| status(condition, "HttpErrorCodeReturnedEquals"))?,
            target: RedirectTarget::parse(to)?,
            key,
            redirect_status: redirect.ok_or_else(no_redirect)?,
        })
    }

    fn write(&self, xml: &mut XmlWriter) {
        xml.nest("RoutingRule", |xml| {
            if self.prefix.is_some() || self.status.is_some() {
                xml.nest("Condition", |xml| {
                    xml.text_if("KeyPrefixEquals", self.prefix.as_deref());
                    xml.text_if("HttpErrorCodeReturnedEquals", self.status.map(|code| code.to_string()).as_deref());
                });
            }
            xml.nest("Redirect", |xml| {
                self.target.write(xml);
                match &self.key {
                    NewKey::Same => {}
                    NewKey::Whole(key) => xml.text("ReplaceKeyWith", key),
                    NewKey::Prefix(prefix) => xml.text("ReplaceKeyPrefixWith", prefix),
                }
                xml.text("HttpRedirectCode", self.redirect_status.as_str());
            });
        });
    }

    /// Returns whether the rule matches. `status` is the status of the failed read, or `None` before the object is
    /// read.
    fn applies(&self, key: &str, status: Option<StatusCode>) -> bool {
        self.status == status.map(|status| status.as_u16())
            && self.prefix.as_ref().is_none_or(|prefix| key.starts_with(prefix.as_str()))
    }

    fn answer(&self, site: &SiteRequest<'_>, key: &str) -> Reply {
        let key = match &self.key {
            NewKey::Same => Cow::Borrowed(key),
            NewKey::Whole(key) => Cow::Borrowed(key.as_str()),
            NewKey::Prefix(new) => {
                let rest = key.get(self.prefix.as_ref().map_or(0, String::len)..).unwrap_or("");
                Cow::Owned(format!("{new}{rest}"))
            }
        };
        redirect(self.redirect_status, &self.target.url(site, &key))
    }
}

impl Website {
    fn parse(document: &[u8]) -> Result<Self> {
        let root = parse(document, "WebsiteConfiguration")?;
        if let Some(all) = root.child("RedirectAllRequestsTo") {
            if root.children.len() > 1 {
                let message = "RedirectAllRequestsTo cannot be provided in conjunction with other Routing Rules.";
                return Err(S3Error::invalid_request(message));
            }
            let to = RedirectTarget::parse(all)?;
            return if to.host.is_some() { Ok(Self::RedirectAll(to)) } else { Err(malformed()) };
        }
        let index = root.child("IndexDocument").and_then(|index| text(index, "Suffix"));
        let index = index.filter(|index| !index.contains('/')).ok_or_else(|| {
            S3Error::invalid_argument("The IndexDocument Suffix is not well formed", "IndexDocument", "")
        })?;
        let error = root.child("ErrorDocument").map(|error| text(error, "Key").ok_or_else(malformed)).transpose()?;
        let rules = root.child("RoutingRules").map_or(&[][..], |rules| &rules.children);
        if rules.len() > RULES_MAX {
            let message = format!(
                "{} routing rules provided, the number of routing rules in a website configuration is limited to {RULES_MAX}.",
                rules.len()
            );
            return Err(S3Error::invalid_request(message));
        }
        Ok(Self::Pages { index, error, rules: rules.iter().map(Rule::parse).collect::<Result<_>>()? })
    }

    fn to_xml(&self) -> String {
        XmlWriter::root("WebsiteConfiguration", |xml| match self {
            Self::RedirectAll(to) => xml.nest("RedirectAllRequestsTo", |xml| to.write(xml)),
            Self::Pages { index, error, rules } => {
                xml.nest("IndexDocument", |xml| xml.text("Suffix", index));
                if let Some(error) = error {
                    xml.nest("ErrorDocument", |xml| xml.text("Key", error));
                }
                if !rules.is_empty() {
                    xml.nest("RoutingRules", |xml| rules.iter().for_each(|rule| rule.write(xml)));
                }
            }
        })
    }
}

pub async fn get_bucket_website(services: &Services, request: Request) -> Result<Reply> {
    let bucket = services.buckets.get(&request.principal, request.bucket()?).await?;
    if bucket.website.is_empty() {
        return Err(ErrorCode::NoSuchWebsiteConfiguration.into());
    }
    let mut reply = reply::with_body(StatusCode::OK, ReplyBody::Whole(bucket.website));
    reply.headers_mut().insert(CONTENT_TYPE, APPLICATION_XML);
    Ok(reply)
}

pub async fn put_bucket_website(services: &Services, request: Request) -> Result<Reply> {
    let bucket = request.bucket()?.clone();
    let document = request.body.into_document(&request.headers, DocumentChecksum::IfSent).await?;
    let setting = BucketSetting::Website(Website::parse(&document)?.to_xml().into());
    services.buckets.set_bucket_setting(&request.principal, &bucket, setting).await?;
    Ok(reply::empty(StatusCode::OK))
}

pub async fn delete_bucket_website(services: &Services, request: Request) -> Result<Reply> {
    let setting = BucketSetting::Website(Bytes::new());
    services.buckets.set_bucket_setting(&request.principal, request.bucket()?, setting).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

// Requests of browsers.

/// Returns the bucket whose website is served under `host`: either `BUCKET.DOMAIN`, or the bucket that is named like
/// the domain.
pub fn bucket_for_host<'a>(host: &'a str, domains: &'a [String]) -> Option<&'a str> {
    let matches_host = |domain: &&String| domain.eq_ignore_ascii_case(host_without_port(host));
    domains.iter().find(matches_host).map(String::as_str).or_else(|| virtual_host_bucket(host, domains))
}

/// A request for a website.
pub struct SiteRequest<'a> {
    pub method: &'a Method,
    /// The host and port, as the browser sent them.
    pub host: &'a str,
    pub uri: &'a Uri,
    pub tls: bool,
    /// Decoded path without its first slash.
    pub key: &'a str,
}

/// Whether a read applies the request's conditional and `Range` headers. These headers apply only to the object that
/// the request names (RFC 9110 §13.2.1, §14.2).
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WebsiteReadMode {
    Conditional,
    Unconditional,
}

impl SiteRequest<'_> {
    /// Answers the request according to the website's configuration. `read` runs an anonymous GetObject or HeadObject
    /// for a key.
    pub async fn answer<'r>(
        &self,
        website: &[u8],
        read: impl Fn(Method, String, WebsiteReadMode) -> BoxFuture<'r, Result<Reply>>,
    ) -> Result<Reply> {
        if !matches!(*self.method, Method::GET | Method::HEAD) {
            return Err(S3Error::new(ErrorCode::MethodNotAllowed).header(ALLOW, HeaderValue::from_static("GET, HEAD")));
        }
        if website.is_empty() {
            return Err(ErrorCode::NoSuchWebsiteConfiguration.into());
        }
        let (index, error_page, rules) = match Website::parse(website)? {
            Website::RedirectAll(to) => {
                let query = self.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
                return Ok(redirect(StatusCode::MOVED_PERMANENTLY, &(to.url(self, self.key) + &query)));
            }
            Website::Pages { index, error, rules } => (index, error, rules),
        };
        let routed =
            |status| rules.iter().find(|rule| rule.applies(self.key, status)).map(|rule| rule.answer(self, self.key));
        if let Some(reply) = routed(None) {
            return Ok(reply);
        }
        let is_folder = self.key.is_empty() || self.key.ends_with('/');
        let key = if is_folder { format!("{}{index}", self.key) } else { self.key.to_owned() };
        let mut error = match read(self.method.clone(), key.clone(), WebsiteReadMode::Conditional).await {
            Ok(reply) => return Ok(apply_object_redirect(reply)),
            Err(error) => error,
        };
        let is_missing = matches!(error.code, ErrorCode::NoSuchKey | ErrorCode::AccessDenied);
        if is_missing && !is_folder {
            match read(Method::HEAD, format!("{key}/{index}"), WebsiteReadMode::Unconditional).await {
                Ok(_) => {
                    return Ok(redirect(StatusCode::FOUND, &RedirectTarget::default().url(self, &format!("{key}/"))));
                }
                // The folder may exist, in a key range that is unavailable. Browsers and proxies would cache a 404.
                Err(failure) if failure.code.status().is_server_error() => error = failure,
                Err(_) => {}
            }
        }
        let status = error.code.status();
        if let Some(reply) = routed(Some(status)) {
            return Ok(reply);
        }
        if let Some(page) = error_page
            && status.is_client_error()
            && let Ok(mut reply) = read(self.method.clone(), page, WebsiteReadMode::Unconditional).await
        {
            *reply.status_mut() = status;
            reply.headers_mut().extend(error.headers);
            return Ok(reply);
        }
        Err(error)
    }
}

/// Replaces the reply by a redirect if the object has `x-amz-website-redirect-location`.
fn apply_object_redirect(reply: Reply) -> Reply {
    let location = reply.headers().get("x-amz-website-redirect-location").and_then(|location| location.to_str().ok());
    match location {
        Some(location) => redirect(StatusCode::MOVED_PERMANENTLY, location),
        None => reply,
    }
}

fn redirect(status: StatusCode, location: &str) -> Reply {
    let mut reply = reply::empty(status);
    reply::insert(reply.headers_mut(), LOCATION, location);
    reply
}

/// Renders an error as an HTML page.
pub fn error_page(error: S3Error, request_id: &str, is_head: bool) -> Reply {
    let title = error.code.status().to_string();
    let mut page = XmlWriter::fragment();
    page.nest("html", |page| {
        page.nest("head", |page| page.text("title", &title));
        page.nest("body", |page| {
            page.text("h1", &title);
            page.nest("ul", |page| {
                page.text("li", &format!("Code: {}", error.code.as_str()));
                page.text("li", &format!("Message: {}", error.message));
                page.text("li", &format!("RequestId: {request_id}"));
            });
        });
    });
    let body = if is_head { ReplyBody::empty() } else { ReplyBody::Whole(page.finish().into()) };
    let mut reply = reply::with_body(error.code.status(), body);
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
    reply.headers_mut().extend(error.headers);
    reply.extensions_mut().insert(error.code);
    reply
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(content: &str) -> String {
        let document = format!("<WebsiteConfiguration>{content}</WebsiteConfiguration>");
        match Website::parse(document.as_bytes()) {
            Ok(website) => {
                assert_eq!(Website::parse(website.to_xml().as_bytes()).unwrap(), website);
                "ok".to_owned()
            }
            Err(error) => error.code.as_str().to_owned(),
        }
    }

    #[test]
    fn settings() {
        let index = "<IndexDocument><Suffix>index.html</Suffix></IndexDocument>";
        let rule = |content: &str| format!("{index}<RoutingRules><RoutingRule>{content}</RoutingRule></RoutingRules>");
        let all =
            "<RedirectAllRequestsTo><HostName>a.example</HostName><Protocol>https</Protocol></RedirectAllRequestsTo>";
        assert_eq!(checked(index), "ok");
        assert_eq!(checked(all), "ok");
        assert_eq!(checked(&format!("{index}<ErrorDocument><Key>404.html</Key></ErrorDocument>")), "ok");
        let condition = "<Condition><KeyPrefixEquals>a/</KeyPrefixEquals><HttpErrorCodeReturnedEquals>404</HttpErrorCodeReturnedEquals></Condition>";
        let to = "<Redirect><ReplaceKeyPrefixWith>b/</ReplaceKeyPrefixWith><HttpRedirectCode>307</HttpRedirectCode></Redirect>";
        assert_eq!(checked(&rule(&format!("{condition}{to}"))), "ok");
        assert_eq!(checked(&format!("{index}{all}")), "InvalidRequest");
        assert_eq!(checked(""), "InvalidArgument");
        assert_eq!(checked("<IndexDocument><Suffix>a/b</Suffix></IndexDocument>"), "InvalidArgument");
        assert_eq!(checked(&rule("<Redirect><HttpRedirectCode>200</HttpRedirectCode></Redirect>")), "InvalidRequest");
        assert_eq!(checked(&rule("<Redirect><Protocol>javascript</Protocol></Redirect>")), "InvalidRequest");
        assert_eq!(checked(&rule("<Redirect><HostName>a/b</HostName></Redirect>")), "InvalidRequest");
        assert_eq!(checked(&rule(condition)), "MalformedXML");
    }

    #[test]
    fn hosts() {
        let domains = ["s3-website.example".to_owned(), "www.example".to_owned()];
        let bucket = |host| bucket_for_host(host, &domains);
        assert_eq!(bucket("jars.s3-website.example:9000"), Some("jars"));
        assert_eq!(bucket("WWW.example"), Some("www.example"));
        assert_eq!(bucket("s3.example"), None);
        assert_eq!(bucket("127.0.0.1:9000"), None);
        assert_eq!(bucket("[::1]:9000"), None);
    }
}
