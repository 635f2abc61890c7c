//! Signature Version 2. boto3 uses it by default for presigned URLs in AWS regions, and old clients in the header.
//! Amazon S3 User Guide, "Signing and authenticating REST requests (AWS Signature Version 2)".

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use onggi_formats::http::timestamp::{parse_date, unix_seconds};

use crate::auth::signature::{hmac_sha1, matches, mismatch};
use crate::auth::sigv4::expired;
use crate::auth::{AuthOptions, CLOCK_SKEW_MAX, SecretKey, SignedRequest};
use crate::error::{ErrorCode, Result, S3Error};
use crate::router::{Operation, Query, Target};

/// The query parameters that Version 2 signs. Anyone with the URL could add others.
pub const SIGNED_PARAMETERS: &[&str] = &[
    "accelerate",
    "acl",
    "analytics",
    "cors",
    "delete",
    "encryption",
    "inventory",
    "legal-hold",
    "lifecycle",
    "location",
    "logging",
    "metrics",
    "notification",
    "object-lock",
    "partNumber",
    "policy",
    "policyStatus",
    "publicAccessBlock",
    "replication",
    "requestPayment",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "restore",
    "retention",
    "select",
    "select-type",
    "tagging",
    "torrent",
    "uploadId",
    "uploads",
    "versionId",
    "versioning",
    "versions",
    "website",
];

pub const UNSUPPORTED: &str =
    "The authorization mechanism you have provided is not supported. Please use AWS4-HMAC-SHA256.";

pub struct SignatureV2 {
    access_key: String,
    signature: String,
    /// The signed time: `Expires` from the query, or the `Date` header. It is empty if the request has `x-amz-date`.
    time: String,
    is_in_query: bool,
}

/// Returns the error for a Version 2 signature, which names the `setting` that would allow it. Clients recognize the
/// first two sentences, which are the same as in AWS.
pub fn disabled_error(setting: &str) -> S3Error {
    S3Error::invalid_request(format!(
        "{UNSUPPORTED} An operator can allow Signature Version 2 with the setting {setting}."
    ))
}

/// An `Authorization` header of Version 2 is `AWS KEY:SIGNATURE`.
pub const HEADER_PREFIX: &str = "AWS ";

impl SignatureV2 {
    pub fn in_header(request: &SignedRequest<'_>) -> Result<Self> {
        let proof = super::authorization(request.headers).and_then(|header| header.strip_prefix(HEADER_PREFIX));
        let Some((access_key, signature)) = proof.and_then(|proof| proof.trim().rsplit_once(':')) else {
            let message = "AWS authorization header is invalid.  Expected AwsAccessKeyId:signature";
            return Err(S3Error::invalid_argument(message, "Authorization", ""));
        };
        let text = |name: &str| request.headers.get(name).and_then(|value| value.to_str().ok());
        let amz_date = text("x-amz-date");
        let date = text("date");
        let signed_s = amz_date.or(date).and_then(parse_date);
        let signed_s = signed_s
            .ok_or_else(|| S3Error::access_denied("AWS authentication requires a valid Date or x-amz-date header"))?;
        if unix_seconds(request.now).abs_diff(signed_s) > CLOCK_SKEW_MAX.as_secs() {
            return Err(ErrorCode::RequestTimeTooSkewed.into());
        }
        check_parameters(request)?;
        let time = if amz_date.is_some() { "" } else { date.unwrap_or("") };
        let time = time.to_owned();
        Ok(Self { access_key: access_key.to_owned(), signature: signature.to_owned(), time, is_in_query: false })
    }

    pub fn in_query(request: &SignedRequest<'_>, options: &AuthOptions) -> Result<Self> {
        if !options.sigv2_presigned {
            return Err(disabled_error("s3.sigv2"));
        }
        let parameter = |name: &str| {
            request.query.get(name).filter(|value| !value.is_empty()).map(str::to_owned).ok_or_else(|| {
                S3Error::access_denied(
                    "Query-string authentication requires the Signature, Expires and AWSAccessKeyId parameters",
                )
            })
        };
        let parsed = Self {
            access_key: parameter("AWSAccessKeyId")?,
            // A `+` of base64 that was not percent-encoded is decoded as a space.
            signature: parameter("Signature")?.replace(' ', "+"),
            time: parameter("Expires")?,
            is_in_query: true,
        };
        let Ok(valid_until) = parsed.time.parse::<u64>() else {
            return Err(S3Error::access_denied("Invalid date (should be seconds since epoch)"));
        };
        let now = request.latest.unix_seconds();
        if now > valid_until {
            return Err(expired(now, valid_until));
        }
        check_parameters(request)?;
        Ok(parsed)
    }

    pub fn access_key(&self) -> &str {
        &self.access_key
    }

    pub fn verify(&self, request: &SignedRequest<'_>, secret: &SecretKey) -> Result<()> {
        let forms = path_forms(request);
        // Only a presigned request takes headers from its query, so only there may the query stand in for them.
        let no_query = Query::default();
        let header_source =
            &SignedRequest { query: if self.is_in_query { request.query } else { &no_query }, ..*request };
        let signed = |form: &String| {
            let string_to_sign = string_to_sign(request, header_source, &self.time, form);
            matches(&sign(secret, &string_to_sign), &self.signature)
        };
        if forms.iter().any(signed) {
            return Ok(());
        }
        let string_to_sign = string_to_sign(request, header_source, &self.time, &forms[0]);
        Err(mismatch(&self.access_key, &string_to_sign, &self.signature))
    }
}

/// Refuses parameters that would change the meaning of a request without changing its signature.
fn check_parameters(request: &SignedRequest<'_>) -> Result<()> {
    let unsigned = Operation::TABLE
        .iter()
        .filter_map(|row| row.marker.sub_resource())
        .find(|name| request.query.has(name) && !SIGNED_PARAMETERS.contains(name));
    if let Some(name) = unsigned {
        let message = format!("The sub-resource {name:?} cannot be signed with Signature Version 2.");
        return Err(S3Error::access_denied(message));
    }
    if let Some((name, _)) = request.query.iter().find(|(name, value)| is_ambiguous_value(name, value)) {
        let message =
            format!("The value of {name:?} contains another parameter, which Signature Version 2 cannot distinguish.");
        return Err(S3Error::access_denied(message));
    }
    Ok(())
}

/// Returns whether a value could be confused with several parameters. Version 2 signs decoded values:
/// `response-expires=0%26versionId%3D1` has the same signature as `response-expires=0&versionId=1`, which would give
/// access to another version. Line breaks separate the other signed parts.
fn is_ambiguous_value(name: &str, value: &str) -> bool {
    let is_parameter = |text: &str| text.split('=').next().is_some_and(|name| SIGNED_PARAMETERS.contains(&name));
    value.contains('\n') || (SIGNED_PARAMETERS.contains(&name) && value.split('&').skip(1).any(is_parameter))
}

/// Returns the base64 of an HMAC-SHA1. The policies of POST forms are signed in the same way.
pub fn sign(secret: &SecretKey, string_to_sign: &str) -> String {
    STANDARD.encode(hmac_sha1(secret.expose().as_bytes(), string_to_sign.as_bytes()))
}

fn string_to_sign(request: &SignedRequest<'_>, header_source: &SignedRequest<'_>, time: &str, path: &str) -> String {
    let mut out = String::with_capacity(256);
    out.extend([request.method.as_str(), "\n"]);
    out.extend([&header_or_parameter(header_source, "content-md5"), "\n"]);
    out.extend([&header_or_parameter(header_source, "content-type"), "\n"]);
    out.extend([time, "\n"]);
    for (name, value) in amz_headers(header_source) {
        out.extend([name.as_str(), ":", value.as_str(), "\n"]);
    }
    out.push_str(path);
    push_parameters(&mut out, request);
    out
}

fn header_or_parameter(request: &SignedRequest<'_>, name: &str) -> String {
    let header = request.headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).trim().to_owned());
    // An empty header is treated as missing (`headers::remove_unset`).
    header
        .filter(|value| !value.is_empty())
        .or_else(|| request.query.get_ignore_case(name).map(str::to_owned))
        .unwrap_or_default()
}

/// Returns all `x-amz-*` from the headers and from the query, where boto3 puts them. They are sorted by name, and
/// repeated ones are joined.
fn amz_headers(request: &SignedRequest<'_>) -> BTreeMap<String, String> {
    let headers = request
        .headers
        .iter()
        .map(|(name, value)| (name.as_str().to_owned(), String::from_utf8_lossy(value.as_bytes()).trim().to_owned()));
    let parameters = request.query.iter().map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned()));
    let mut signed: BTreeMap<String, String> = BTreeMap::new();
    for (name, value) in headers.chain(parameters).filter(|(name, _)| name.starts_with("x-amz-")) {
        match signed.entry(name) {
            Entry::Occupied(mut joined) => joined.get_mut().extend([",", value.as_str()]),
            Entry::Vacant(first) => drop(first.insert(value)),
        }
    }
    signed
}

/// Returns the possible signed forms of the path `/bucket/key`. For a bucket alone, boto3 signs a trailing slash that
/// is not in the request.
fn path_forms(request: &SignedRequest<'_>) -> Vec<String> {
    let raw_path = request.uri.path();
    if let Ok(bucket) = request.target.bucket()
        && is_virtual_host(raw_path, request.target)
    {
        return vec![format!("/{}{raw_path}", bucket.as_str())];
    }
    let mut forms = vec![raw_path.to_owned()];
    if raw_path.len() > 1 && !raw_path[1..].contains('/') {
        forms.push(format!("{raw_path}/"));
    }
    forms
}

/// Appends the signed query parameters, sorted by name and with decoded values.
fn push_parameters(out: &mut String, request: &SignedRequest<'_>) {
    let mut parameters: Vec<_> = request.query.iter().filter(|(name, _)| SIGNED_PARAMETERS.contains(name)).collect();
    parameters.sort_unstable();
    for (index, (name, value)) in parameters.into_iter().enumerate() {
        out.extend([if index == 0 { "?" } else { "&" }, name]);
        if !value.is_empty() {
            out.extend(["=", value]);
        }
    }
}

/// Returns whether the bucket is part of the host name, so that the path only contains the key.
fn is_virtual_host(raw_path: &str, target: &Target) -> bool {
    let path_style = Target::parse(raw_path, "", &[]);
    path_style.as_ref().ok() != Some(target)
}
