//! Authentication: identifies the sender of a request, and decides how its body must be verified.
//!
//! The methods are Signature Versions 4 and 2, each in the header and in the query, and POST policies. Permissions and
//! the storage of secrets belong to the services.
//!
//! Invariant: a signature is accepted only if it matches. The comparison takes constant time.

pub mod body;
pub mod chunked_body;
pub mod post_form;
pub mod post_policy;
pub mod sha256;
pub mod signature;
pub mod sigv2;
pub mod sigv4;

use std::future::Future;
use std::time::{Duration, SystemTime};

use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderName, Method, Uri};
use onggi_admission::ticket::{self, Sender};
use onggi_cluster::metadata::expiry::LatestTime;
use onggi_observability::access;
use onggi_services::accounts::identity::{Credentials, SESSION_KEY_PREFIX};
use onggi_services::{Error, Principal, Services};

use crate::auth::body::{BodyIntegrity, UNSIGNED_PAYLOAD, has_signed_chunks};
use crate::auth::signature::{SignatureV4, SigningKeys};
use crate::auth::sigv2::SignatureV2;
use crate::condition_keys::Signature;
use crate::error::{ErrorCode, Result, S3Error};
use crate::router::{Query, Target};

pub use onggi_services::Secret as SecretKey;

#[derive(Clone, Debug)]
pub struct AuthOptions {
    /// Service in the scope of Version 4 signatures. A signature for one API is not valid for another.
    pub service: &'static str,
    /// The only accepted region of signatures. `None` accepts any.
    pub region: Option<String>,
    /// Whether SigV2 is accepted in presigned URLs and POST forms, which boto3 still creates by default.
    pub sigv2_presigned: bool,
    pub sigv2_headers: bool,
}

impl Default for AuthOptions {
    fn default() -> Self {
        Self { service: "s3", region: None, sigv2_presigned: true, sigv2_headers: false }
    }
}

/// Maximum difference to the client's clock (Amazon S3 API Reference, "RequestTimeTooSkewed").
pub const CLOCK_SKEW_MAX: Duration = Duration::from_secs(15 * 60);

const AMZ_DATE: HeaderName = HeaderName::from_static("x-amz-date");
const CONTENT_SHA256: HeaderName = HeaderName::from_static("x-amz-content-sha256");
const SECURITY_TOKEN: HeaderName = HeaderName::from_static("x-amz-security-token");

/// The signed parts of a request, as they were received.
#[derive(Clone, Copy, Debug)]
pub struct SignedRequest<'a> {
    pub method: &'a Method,
    pub uri: &'a Uri,
    pub headers: &'a HeaderMap,
    pub query: &'a Query,
    pub target: &'a Target,
    /// The wall clock, with which the client's clock must agree.
    pub now: SystemTime,
    /// The clock by which presigned URLs expire.
    pub latest: LatestTime,
}

#[derive(Clone, Debug)]
pub struct Authenticated {
    pub access_key: String,
    pub body: BodyIntegrity,
    /// The signature is in the query. `headers::hoisted::add_to` may then take headers from the query, because they are
    /// signed.
    pub presigned: bool,
    pub signature: Signature,
}

#[derive(Debug)]
pub struct Authenticator {
    options: AuthOptions,
    signing_keys: SigningKeys,
}

impl Authenticator {
    pub fn new(options: AuthOptions) -> Self {
        Self { options, signing_keys: SigningKeys::default() }
    }

    /// Verifies the signature, and charges the request to the sender that `look_up_secret` has found. `lookup` returns
    /// the secret of an access key that exists and is enabled.
    pub async fn authenticate<L, F>(&self, request: SignedRequest<'_>, lookup: L) -> Result<Authenticated>
    where
        L: FnOnce(String) -> F,
        F: Future<Output = Result<Option<SecretKey>>>,
    {
        refuse_repeated_headers(request.headers)?;
        let parsed_signature = RequestSignature::find(&request, &self.options)?;
        let access_key = parsed_signature.access_key().to_owned();
        let secret = lookup(access_key.clone()).await?.ok_or_else(|| unknown_access_key(&access_key))?;
        let (body, presigned) = match &parsed_signature {
            RequestSignature::Header(parsed_signature) => {
                (parsed_signature.verify(&request, &secret, &self.signing_keys)?, false)
            }
            RequestSignature::Query(parsed_signature) => {
                (parsed_signature.verify(&request, &secret, &self.signing_keys)?, true)
            }
            RequestSignature::QueryV2(parsed_signature) => {
                parsed_signature.verify(&request, &secret)?;
                (BodyIntegrity::Unsigned, true)
            }
            RequestSignature::HeaderV2(parsed_signature) => {
                parsed_signature.verify(&request, &secret)?;
                (unsigned_body(request.headers)?, false)
            }
        };
        if session_token(request.headers, request.query).is_some() && !access_key.starts_with(SESSION_KEY_PREFIX) {
            return Err(ErrorCode::InvalidToken.into());
        }
        ticket::admit_claimed().await?;
        let signature = Signature {
            auth_type: if presigned { "REST-QUERY-STRING" } else { "REST-HEADER" },
            signed_at_s: match &parsed_signature {
                RequestSignature::Header(parsed_signature) | RequestSignature::Query(parsed_signature) => {
                    Some(parsed_signature.signed_at_s)
                }
                RequestSignature::QueryV2(_) | RequestSignature::HeaderV2(_) => None,
            },
            is_payload_unsigned: matches!(body, BodyIntegrity::Unsigned),
        };
        Ok(Authenticated { access_key, body, presigned, signature })
    }
}

/// Headers with lists, where several lines mean the same as one with commas (RFC 9110 §5.3).
const LIST_HEADERS: &[&str] = &["x-amz-trailer", "x-amz-object-attributes", "x-amz-optional-object-attributes"];

/// Refuses repeated headers. Signatures cover them joined with commas, but operations read only the first one. Somebody
/// could split a signed value at a comma and change its meaning.
fn refuse_repeated_headers(headers: &HeaderMap) -> Result<()> {
    if headers.len() == headers.keys_len() {
        return Ok(());
    }
    let is_single = |name: &str| match name {
        "authorization" | "content-md5" | "content-type" => true,
        _ => name.starts_with("x-amz-") && !name.starts_with("x-amz-meta-") && !LIST_HEADERS.contains(&name),
    };
    let repeated = |name: &&str| is_single(name) && headers.get_all(*name).iter().nth(1).is_some();
    let repeated = headers.keys().map(|name| name.as_str()).find(repeated);
    match repeated {
        Some(name) => Err(S3Error::invalid_argument("The header was specified more than once.", name, "")),
        None => Ok(()),
    }
}

pub(crate) fn unknown_access_key(access_key: &str) -> S3Error {
    S3Error::new(ErrorCode::InvalidAccessKeyId).field("AWSAccessKeyId", access_key)
}

enum RequestSignature<'a> {
    Header(SignatureV4<'a>),
    Query(SignatureV4<'a>),
    HeaderV2(SignatureV2),
    QueryV2(SignatureV2),
}

impl<'a> RequestSignature<'a> {
    fn find(request: &SignedRequest<'a>, options: &AuthOptions) -> Result<Self> {
        let in_header = request.headers.contains_key(AUTHORIZATION);
        let authorization = authorization(request.headers).unwrap_or("");
        let is_v2_header = authorization.starts_with(sigv2::HEADER_PREFIX);
        let in_query = request.query.has("X-Amz-Algorithm") || request.query.has("X-Amz-Signature");
        let in_query_v2 = request.query.has("AWSAccessKeyId") || request.query.has("Signature");
        match (in_header, in_query, in_query_v2) {
            (true, false, false) if options.sigv2_headers && is_v2_header => {
                Ok(Self::HeaderV2(SignatureV2::in_header(request)?))
            }
            // Services other than S3 never accept Version 2.
            (true, false, false) if options.service == "s3" && is_v2_header => {
                Err(sigv2::disabled_error("s3.sigv2_headers"))
            }
            (true, false, false) => Ok(Self::Header(SignatureV4::in_header(request, authorization, options)?)),
            (false, true, false) => Ok(Self::Query(SignatureV4::in_query(request, options)?)),
            (false, false, true) => Ok(Self::QueryV2(SignatureV2::in_query(request, options)?)),
            (false, false, false) => Err(ErrorCode::AccessDenied.into()),
            _ => {
                let message = "Only one auth mechanism allowed; only the X-Amz-Algorithm query parameter, Signature query string parameter or the Authorization header should be specified";
                Err(S3Error::invalid_argument(message, "Authorization", ""))
            }
        }
    }

    fn access_key(&self) -> &str {
        match self {
            RequestSignature::Header(parsed_signature) | RequestSignature::Query(parsed_signature) => {
                parsed_signature.access_key()
            }
            RequestSignature::HeaderV2(parsed_signature) | RequestSignature::QueryV2(parsed_signature) => {
                parsed_signature.access_key()
            }
        }
    }
}

// Anonymous requests, which contain no credentials.
// Invariant: a request with any trace of credentials must authenticate. If an invalid signature made a request
// anonymous, it would get access to public buckets, and the client would not notice that its key is wrong.

/// The query parameters that carry a Version 2 signature. The parameters of Version 4 begin with `X-Amz-`.
const SIGV2_PARAMETERS: &[&str] = &["awsaccesskeyid", "signature", "expires"];

/// Returns whether the headers or the query contain any trace of credentials.
pub fn claims_identity(headers: &HeaderMap, query: &Query) -> bool {
    let is_auth_parameter = |name: &str| {
        let name = name.to_ascii_lowercase();
        name.starts_with("x-amz-") || SIGV2_PARAMETERS.contains(&name.as_str())
    };
    headers.contains_key(AUTHORIZATION)
        || headers.contains_key(SECURITY_TOKEN)
        || query.iter().any(|(name, _)| is_auth_parameter(name))
}

/// Returns how the body of an anonymous request is verified, or `None` if the request has credentials.
pub fn anonymous_body_integrity(request: &SignedRequest<'_>) -> Result<Option<BodyIntegrity>> {
    let headers = request.headers;
    if claims_identity(headers, request.query) {
        return Ok(None);
    }
    refuse_repeated_headers(headers)?;
    unsigned_body(headers).map(Some)
}

/// Returns how to verify a body that no Version 4 signature covers.
fn unsigned_body(headers: &HeaderMap) -> Result<BodyIntegrity> {
    let payload_hash = headers.get(CONTENT_SHA256).map(|value| value.to_str().unwrap_or(""));
    let payload_hash = payload_hash.unwrap_or(UNSIGNED_PAYLOAD);
    if has_signed_chunks(payload_hash) {
        // The chunks are signed, but the request does not say by whom.
        return Err(ErrorCode::AccessDenied.into());
    }
    BodyIntegrity::from_payload_hash(payload_hash, None)
}

// Credentials: looks up the secret of an access key, and the principal that it belongs to.

/// Returns the secret of an access key that exists and is enabled. `token` is the session token of temporary
/// credentials. The key's principal is stored in `principal_slot`, and may only be trusted after the signature has been
/// verified.
pub async fn look_up_secret(
    services: &Services,
    access_key: String,
    token: Option<&str>,
    principal_slot: &mut Option<Principal>,
) -> Result<Option<SecretKey>> {
    access::note_access_key(&access_key);
    let token = if access_key.starts_with(SESSION_KEY_PREFIX) { token } else { None };
    let looked_up = match token {
        Some(token) => Box::pin(services.identity.session_credentials(&access_key, token)).await,
        None => services.identity.credentials(&access_key).await,
    };
    if let Ok(credentials) = &looked_up {
        // Otherwise a key could escape its rate limit by requesting sessions.
        let parent = token.and_then(|token| services.identity.parent_access_key(&access_key, token));
        ticket::claim(Sender::Key(credentials.principal.user, parent.unwrap_or(access_key)));
    }
    extract_secret(looked_up, principal_slot)
}

/// Returns the `Authorization` header. It is read as UTF-8, because MinIO's access keys may be in any script.
fn authorization(headers: &HeaderMap) -> Option<&str> {
    std::str::from_utf8(headers.get(http::header::AUTHORIZATION)?.as_bytes()).ok()
}

/// Returns the token that temporary credentials need with every request.
pub fn session_token<'a>(headers: &'a HeaderMap, query: &'a Query) -> Option<&'a str> {
    let header = headers.get(SECURITY_TOKEN).map(|value| value.to_str().unwrap_or(""));
    header.or_else(|| query.get_ignore_case("X-Amz-Security-Token"))
}

pub fn extract_secret(
    looked_up: Result<Credentials, Error>,
    principal_slot: &mut Option<Principal>,
) -> Result<Option<SecretKey>> {
    match looked_up {
        Ok(credentials) => {
            *principal_slot = Some(credentials.principal);
            Ok(Some(credentials.secret))
        }
        Err(Error::UnknownAccessKey | Error::Disabled) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod auth_test;
