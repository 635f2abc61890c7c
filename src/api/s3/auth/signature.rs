//! Signatures: HMAC, the derivation of Signature Version 4 keys and the cache of derived keys.
//! AWS IAM User Guide, "Create a signed AWS API request".

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;

use hmac::{Hmac, KeyInit, Mac};
use http::header::HOST;
use onggi_formats::http::host_of;
use onggi_formats::percent;
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use ring::hmac::{HMAC_SHA256, Key, Tag};
use subtle::ConstantTimeEq;

use crate::auth::body::{BodyIntegrity, ChunkSigner, has_signed_chunks};
use crate::auth::sha256::HexDigest;
use crate::auth::sigv4::Credential;
use crate::auth::{SecretKey, SignedRequest};
use crate::error::{ErrorCode, Result, S3Error};

pub const EMPTY_SHA256: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// The most derived keys in the cache, which is enough for a day's keys and regions. Beyond it, the cache is cleared,
/// and each key must be derived again with four HMACs.
const SIGNING_KEYS_MAX: usize = 4096;

/// A key derived from a secret, valid for one day, region and service. It holds the state of an HMAC that has already
/// hashed the key, which saves two of the six blocks of a signature.
#[derive(Clone)]
pub struct SigningKey(Arc<Key>);

impl SigningKey {
    pub fn derive(secret: &SecretKey, date: &str, region: &str, service: &str) -> Self {
        let date_key = hmac_sha256(format!("AWS4{}", secret.expose()).as_bytes(), date);
        let region_key = hmac_sha256(date_key.as_ref(), region);
        let service_key = hmac_sha256(region_key.as_ref(), service);
        let signing_key = hmac_sha256(service_key.as_ref(), "aws4_request");
        Self(Arc::new(Key::new(HMAC_SHA256, signing_key.as_ref())))
    }

    pub fn sign(&self, string_to_sign: &str) -> HexDigest {
        HexDigest::new(ring::hmac::sign(&self.0, string_to_sign.as_bytes()).as_ref())
    }
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKey(…)")
    }
}

/// Cache of derived keys. Its key includes the secret, so a changed secret never finds an old entry.
#[derive(Default)]
pub struct SigningKeys {
    derived: Mutex<HashMap<String, SigningKey>>,
}

impl SigningKeys {
    pub fn get(&self, secret: &SecretKey, credential: &Credential<'_>) -> SigningKey {
        // A scope has exactly four parts, so it is clear where the secret begins.
        let cache_key = [credential.scope, secret.expose()].join("/");
        let mut derived = self.derived.lock();
        if let Some(key) = derived.get(&cache_key) {
            return key.clone();
        }
        if derived.len() >= SIGNING_KEYS_MAX {
            derived.clear();
        }
        let key = SigningKey::derive(secret, credential.date, credential.region, credential.service);
        derived.insert(cache_key, key.clone());
        key
    }
}

impl fmt::Debug for SigningKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKeys(…)")
    }
}

/// Compares signatures in constant time.
pub fn matches(computed: &str, provided: &str) -> bool {
    // Each comparison passes an optimization barrier, so words are faster than bytes.
    let (computed_words, computed_rest) = computed.as_bytes().as_chunks::<8>();
    let (provided_words, provided_rest) = provided.as_bytes().as_chunks::<8>();
    let mut is_equal = computed_rest.ct_eq(provided_rest);
    for (one, other) in computed_words.iter().zip(provided_words) {
        is_equal &= u64::from_ne_bytes(*one).ct_eq(&u64::from_ne_bytes(*other));
    }
    computed.len() == provided.len() && bool::from(is_equal)
}

/// Returns a 403 error with the signed text, which helps authors of clients to find the difference. It contains no
/// secrets.
pub fn mismatch(access_key: &str, string_to_sign: &str, provided: &str) -> S3Error {
    S3Error::new(ErrorCode::SignatureDoesNotMatch)
        .field("AWSAccessKeyId", access_key)
        .field("StringToSign", string_to_sign)
        .field("SignatureProvided", provided)
}

pub fn sha256_hex(bytes: &[u8]) -> String {
    HexDigest::sha256(bytes).as_str().to_owned()
}

fn hmac_sha256(key: &[u8], message: &str) -> Tag {
    ring::hmac::sign(&Key::new(HMAC_SHA256, key), message.as_bytes())
}

#[expect(clippy::expect_used, reason = "HMAC takes keys of any length: RFC 2104 §2")]
pub fn hmac_sha1(key: &[u8], message: &[u8]) -> [u8; 20] {
    let mut mac = Hmac::<sha1::Sha1>::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.update(message);
    mac.finalize().into_bytes().into()
}

// Canonical requests: the normalized form of a request that is signed. AWS IAM User Guide, "Create a canonical
// request". For S3, each path segment is encoded once and not normalized.

/// Builds the canonical request. `signed_headers` is in the client's order. `skip_parameter` names the query parameter
/// that carries the signature, if there is one.
pub fn canonical_request(
    request: &SignedRequest<'_>,
    signed_headers: &[Cow<'_, str>],
    skip_parameter: Option<&str>,
    payload_hash: &str,
    sorts_values: bool,
) -> String {
    let mut out = String::with_capacity(512);
    out.extend([request.method.as_str(), "\n"]);
    push_path(&mut out, request.uri.path());
    out.push('\n');
    push_query(&mut out, request, skip_parameter, sorts_values);
    out.push('\n');
    for name in signed_headers {
        out.push_str(name);
        out.push(':');
        push_header_value(&mut out, request, name);
        out.push('\n');
    }
    out.push('\n');
    for (index, name) in signed_headers.iter().enumerate() {
        if index > 0 {
            out.push(';');
        }
        out.push_str(name);
    }
    out.extend(["\n", payload_hash]);
    out
}

/// Decodes and re-encodes each segment, because clients may leave different characters unencoded. `%2F` is not a
/// separator.
fn push_path(out: &mut String, raw: &str) {
    if raw.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'/' | b'-' | b'.' | b'_' | b'~')) {
        return out.push_str(raw);
    }
    for (index, segment) in raw.split('/').enumerate() {
        if index > 0 {
            out.push('/');
        }
        // The router has already refused invalid UTF-8.
        let decoded = percent_decode_str(segment).decode_utf8_lossy();
        out.extend(percent::segment(&decoded));
    }
}

fn push_query(out: &mut String, request: &SignedRequest<'_>, skip: Option<&str>, sorts_values: bool) {
    let mut pairs: Vec<(Cow<'_, str>, Cow<'_, str>)> = request
        .query
        .iter()
        .filter(|(name, _)| Some(*name) != skip)
        .map(|(name, value)| (Cow::from(percent::segment(name)), Cow::from(percent::segment(value))))
        .collect();
    pairs.sort_by(|one, other| if sorts_values { one.cmp(other) } else { one.0.cmp(&other.0) });
    for (index, (name, value)) in pairs.iter().enumerate() {
        if index > 0 {
            out.push('&');
        }
        out.push_str(name);
        out.push('=');
        out.push_str(value);
    }
}

/// Appends all values of a header, joined with commas, with white space trimmed and collapsed. Appends nothing if the
/// header is missing.
fn push_header_value(out: &mut String, request: &SignedRequest<'_>, name: &str) {
    if name == HOST.as_str() {
        return out.push_str(host_of(request.uri, request.headers));
    }
    for (index, value) in request.headers.get_all(name).iter().enumerate() {
        out.extend((index > 0).then_some(','));
        for (index, word) in String::from_utf8_lossy(value.as_bytes()).split_ascii_whitespace().enumerate() {
            out.extend([if index > 0 { " " } else { "" }, word]);
        }
    }
}

/// Returns the names in `SignedHeaders` in lower case. A repeated name is refused with `code`, because each repetition
/// would add the header's value to the canonical request, which is computed before the client is authenticated.
pub fn signed_header_names(list: &str, code: ErrorCode) -> Result<Vec<Cow<'_, str>>> {
    let names: Vec<Cow<'_, str>> =
        list.split(';').map(str::trim).filter(|name| !name.is_empty()).map(lower_case).collect();
    // Clients sort the names, which proves that they differ without hashing them.
    let all_differ =
        names.is_sorted_by(|one, next| one < next) || names.iter().collect::<HashSet<_>>().len() == names.len();
    if all_differ {
        Ok(names)
    } else {
        Err(S3Error::with_message(code, "SignedHeaders names a header more than once."))
    }
}

fn lower_case(name: &str) -> Cow<'_, str> {
    if name.bytes().any(|byte| byte.is_ascii_uppercase()) {
        Cow::Owned(name.to_ascii_lowercase())
    } else {
        Cow::Borrowed(name)
    }
}

/// The `x-amz-*` headers that need no signature. CDNs add `x-amz-cf-id` in transit, and it has no meaning here. The
/// payload hash is signed on a line of its own.
const NEED_NOT_BE_SIGNED: &[&str] = &["x-amz-cf-id", "x-amz-content-sha256"];

/// Returns headers that are not signed although they must be, because they change the meaning of the request: `host`
/// and every `x-amz-*`.
pub fn unsigned_headers(request: &SignedRequest<'_>, signed: &[Cow<'_, str>]) -> Vec<String> {
    let present = request.headers.keys().map(|name| name.as_str());
    let must_be_signed = present.filter(|name| name.starts_with("x-amz-") && !NEED_NOT_BE_SIGNED.contains(name));
    std::iter::once("host")
        .chain(must_be_signed)
        .filter(|name| !signed.iter().any(|signed_name| signed_name == name))
        .map(str::to_owned)
        .collect()
}

// Verification of Signature Version 4, independent of its place in the request.
// Does not own: parsing it from the Authorization header and from the query (`sigv4`).
// Invariant: a `SignatureV4` exists only if all checks that do not need the secret have succeeded.

const ALGORITHM: &str = "AWS4-HMAC-SHA256";

const ALGORITHM_V4A: &str = "AWS4-ECDSA-P256-SHA256";

pub struct SignatureV4<'a> {
    pub(crate) credential: Credential<'a>,
    pub(crate) signed_headers: Vec<Cow<'a, str>>,
    pub(crate) signature: &'a str,
    /// `YYYYMMDDTHHMMSSZ`.
    pub(crate) date_time: Cow<'a, str>,
    /// `date_time` in Unix seconds.
    pub(crate) signed_at_s: u64,
    pub(crate) payload_hash: Cow<'a, str>,
    /// The query parameter with the signature, which is not signed itself.
    pub(crate) signature_parameter: Option<&'static str>,
}

impl SignatureV4<'_> {
    pub fn access_key(&self) -> &str {
        self.credential.access_key
    }

    pub fn verify(&self, request: &SignedRequest<'_>, secret: &SecretKey, keys: &SigningKeys) -> Result<BodyIntegrity> {
        let names = &self.signed_headers;
        let hash: &str = &self.payload_hash;
        let date_time: &str = &self.date_time;
        let scope = self.credential.scope;
        let canonical = canonical_request(request, names, self.signature_parameter, hash, true);
        // minio-go signs the values of a repeated parameter in the order in which it sends them.
        let unsorted = || {
            string_to_sign(date_time, scope, &canonical_request(request, names, self.signature_parameter, hash, false))
        };
        let string_to_sign = string_to_sign(date_time, scope, &canonical);
        let key = keys.get(secret, &self.credential);
        let is_signed = |text: &str| matches(key.sign(text).as_str(), self.signature);
        if !is_signed(&string_to_sign) && !is_signed(&unsorted()) {
            return Err(
                mismatch(self.access_key(), &string_to_sign, self.signature).field("CanonicalRequest", canonical)
            );
        }
        let signer = has_signed_chunks(hash)
            .then(|| ChunkSigner::new(key, date_time.to_owned(), scope.to_owned(), self.signature.to_owned()));
        BodyIntegrity::from_payload_hash(hash, signer)
    }
}

fn string_to_sign(date_time: &str, scope: &str, canonical_request: &str) -> String {
    [ALGORITHM, date_time, scope, HexDigest::sha256(canonical_request.as_bytes()).as_str()].join("\n")
}

pub(crate) fn require_signed(request: &SignedRequest<'_>, signed_headers: &[Cow<'_, str>]) -> Result<()> {
    let unsigned = unsigned_headers(request, signed_headers);
    if unsigned.is_empty() {
        return Ok(());
    }
    let message = "There were headers present in the request which were not signed";
    Err(S3Error::access_denied(message).field("HeadersNotSigned", unsigned.join(", ")))
}

/// Refuses unsupported algorithms.
pub(crate) fn check_algorithm(algorithm: &str) -> Result<()> {
    match algorithm {
        ALGORITHM => Ok(()),
        ALGORITHM_V4A => Err(S3Error::not_implemented("Signature Version 4A (AWS4-ECDSA-P256-SHA256)")),
        _ => Err(S3Error::invalid_argument("Unsupported Authorization Type", "Authorization", algorithm)),
    }
}

#[cfg(test)]
mod tests {
    use crate::auth::SecretKey;
    use crate::auth::signature::{EMPTY_SHA256, SIGNING_KEYS_MAX, SigningKey, SigningKeys, hmac_sha256, matches};
    use crate::auth::sigv4::Credential;

    /// AWS General Reference, "Deriving a signing key: examples".
    #[test]
    fn derived_key_of_the_documentation() {
        let secret = SecretKey::new("wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY");
        let key = SigningKey::derive(&secret, "20120215", "us-east-1", "iam");
        let documented = hex::decode("f4780e2d9f65fa895f9c67b32ce1baf0b0d8a43505a000a1a9e090d414db404d").unwrap();
        assert_eq!(key.sign("text").as_str(), hex::encode(hmac_sha256(&documented, "text")));
        assert_eq!(format!("{key:?} {secret:?}"), "SigningKey(…) Secret(…)");
    }

    #[test]
    fn a_signature_matches_only_in_every_byte_and_in_length() {
        // The lengths of Versions 4 and 2.
        for computed in [EMPTY_SHA256, &EMPTY_SHA256[..28]] {
            assert!(matches(computed, computed));
            assert!(!matches(computed, &computed.repeat(3)));
            for at in 0..computed.len() {
                let mut changed = computed.to_owned();
                changed.replace_range(at..=at, "x");
                assert!(!matches(computed, &changed), "{changed}");
                assert!(!matches(computed, &computed[..at]), "{at}");
            }
        }
    }

    #[test]
    fn the_cache_is_bounded_and_depends_on_the_secret() {
        let keys = SigningKeys::default();
        let one = SecretKey::new("one");
        let other = SecretKey::new("other");
        let sign = |secret: &SecretKey, region: &str| {
            let text = format!("a/20130524/{region}/s3/aws4_request");
            keys.get(secret, &Credential::parse(&text).unwrap()).sign("text").as_str().to_owned()
        };
        let of_one = sign(&one, "r");
        assert_eq!(sign(&one, "r"), of_one);
        assert_ne!(sign(&one, "s"), of_one);
        assert_ne!(sign(&other, "r"), of_one);
        for region in 0..SIGNING_KEYS_MAX + 10 {
            sign(&one, &region.to_string());
        }
        assert!(keys.derived.lock().len() <= SIGNING_KEYS_MAX);
    }
}
