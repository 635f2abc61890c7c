//! Encryption at rest: the setting of a bucket, and what requests and replies say about an object (docs/s3/encryption.md).

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use onggi_cluster::key_ring::KeyChoice;
use onggi_cluster::metadata::bucket::{BucketEncryption, BucketSetting, DefaultKey};
use onggi_cluster::metadata::limits::ENCRYPTION_CONTEXT_BYTES;
use onggi_cluster::metadata::named_key;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::access::authorization::RestrictedCaller;
use onggi_services::access::policy::{Action, RequestOrigin};
use onggi_services::objects::encryption::{CustomerKey, CustomerKeyFault, Encryption};
use onggi_services::{Error, Services};

use crate::error::{ErrorCode, Result, S3Error};
use crate::headers::first_value;
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::request_body::DocumentChecksum;
use crate::request_fields::Document;
use crate::xml::reader::{malformed, parse};

const HEADER: HeaderName = HeaderName::from_static("x-amz-server-side-encryption");

const KEY_ID: HeaderName = HeaderName::from_static("x-amz-server-side-encryption-aws-kms-key-id");
const CONTEXT: HeaderName = HeaderName::from_static("x-amz-server-side-encryption-context");

const AES256: &str = "AES256";
const KMS: &str = "aws:kms";

pub const DOCUMENT: Document = &[
    ("ServerSideEncryptionConfiguration", "Rule*", ""),
    ("Rule", "ApplyServerSideEncryptionByDefault BucketKeyEnabled BlockedEncryptionTypes", ""),
    ("ApplyServerSideEncryptionByDefault", "SSEAlgorithm KMSMasterKeyID", ""),
    ("BlockedEncryptionTypes", "EncryptionType*", ""),
];

const CUSTOMER_ALGORITHM: &str = "x-amz-server-side-encryption-customer-algorithm";
const CUSTOMER_KEY: &str = "x-amz-server-side-encryption-customer-key";
const CUSTOMER_KEY_MD5: &str = "x-amz-server-side-encryption-customer-key-md5";

/// The headers that carry a customer's key (SSE-C) for the object. `SOURCE_KEY_HEADERS` carry the key for the source of
/// a copy.
const OBJECT_KEY_HEADERS: [&str; 3] = [CUSTOMER_ALGORITHM, CUSTOMER_KEY, CUSTOMER_KEY_MD5];
const SOURCE_KEY_HEADERS: [&str; 3] = [
    "x-amz-copy-source-server-side-encryption-customer-algorithm",
    "x-amz-copy-source-server-side-encryption-customer-key",
    "x-amz-copy-source-server-side-encryption-customer-key-md5",
];

/// Returns the encryption that a request asks for its new object. Unsupported kinds were already refused when the
/// headers were checked.
pub fn from_headers(headers: &HeaderMap, origin: RequestOrigin) -> Result<Encryption> {
    let text = |name| headers.get(name).map_or("", |value| value.to_str().unwrap_or("?"));
    let kind = text(HEADER);
    let key_id = text(KEY_ID);
    let context = text(CONTEXT);
    if kind != KMS && !(key_id.is_empty() && context.is_empty()) {
        let message = "Server Side Encryption with AWS KMS managed key requires HTTP header x-amz-server-side-encryption : aws:kms";
        return Err(S3Error::invalid_argument(message, HEADER.as_str(), kind));
    }
    match (kind, customer_key(headers, origin)?) {
        ("", key) => Ok(key.map_or(Encryption::None, Encryption::Customer)),
        (_, Some(_)) => {
            let message = "Server Side Encryption with Customer provided key is incompatible with the encryption method specified";
            Err(S3Error::invalid_argument(message, HEADER.as_str(), kind))
        }
        (KMS, None) => {
            Ok(Encryption::Named(KeyChoice { name: key_name(key_id)?.into(), context: validate_context(context)? }))
        }
        (_, None) => Ok(Encryption::Cluster),
    }
}

/// Checks that a part or a completion that repeats encryption headers agrees with its upload.
pub async fn require_same_as_upload(services: &Services, request: &Request) -> Result<()> {
    if [HEADER, KEY_ID, CONTEXT].iter().all(|name| !request.headers.contains_key(name)) {
        return Ok(());
    }
    let repeated = from_headers(&request.headers, request.origin)?;
    let target = request.upload()?;
    // The operation itself reports a missing upload.
    let Some(upload) = Box::pin(services.multipart.find(&request.principal, &target)).await? else { return Ok(()) };
    let agrees = match (repeated, Encryption::from_upload(&upload)) {
        (Encryption::Named(repeated), Encryption::Named(chosen)) => {
            (!names_key(&request.headers) || repeated.name == chosen.name)
                && (repeated.context.is_empty() || repeated.context == chosen.context)
        }
        (Encryption::Cluster, Encryption::Cluster) => !upload.options.customer_key.is_needed(),
        // The headers are empty.
        (Encryption::None | Encryption::Customer(_), _) => true,
        _ => false,
    };
    if agrees {
        Ok(())
    } else {
        Err(S3Error::invalid_request("The encryption headers differ from those that began the upload."))
    }
}

pub fn names_key(headers: &HeaderMap) -> bool {
    headers.get(KEY_ID).is_some_and(|id| !id.is_empty())
}

fn key_name(id: &str) -> Result<&str> {
    let invalid = || S3Error::with_message(ErrorCode::KmsNotFound, format!("Invalid keyId '{id}'"));
    Some(named_key::name_from_key_id(id)).filter(|name| named_key::is_key_name(name)).ok_or_else(invalid)
}

/// Validates an encryption context, which must be a JSON object of strings in Base64.
fn validate_context(context: &str) -> Result<String> {
    let is_string_map = |json: Vec<u8>| serde_json::from_slice::<BTreeMap<String, String>>(&json).is_ok();
    if context.is_empty()
        || context.len() <= ENCRYPTION_CONTEXT_BYTES && STANDARD.decode(context).is_ok_and(is_string_map)
    {
        return Ok(context.to_owned());
    }
    let message =
        format!("The context must be a JSON object of texts, in at most {ENCRYPTION_CONTEXT_BYTES} bytes of Base64.");
    Err(S3Error::invalid_argument(message, CONTEXT.as_str(), context))
}

/// Checks the permission to use the named key that will encrypt a new object, even if that key is the bucket's default.
pub fn require_for_new(restricted: Option<&RestrictedCaller>, requested: &Encryption) -> Result<()> {
    let name = match requested {
        Encryption::None => restricted.and_then(|restricted| restricted.access.default_key.as_deref()),
        requested => requested.named_key(),
    };
    require_key(restricted, Action::GenerateDataKey, name)
}

/// Checks the permission for a named key, if there is one. Without `restricted`, the user needs none.
pub fn require_key(restricted: Option<&RestrictedCaller>, action: Action, name: Option<&str>) -> Result<()> {
    match restricted.zip(name) {
        Some((restricted, name)) if !restricted.may_use_key(action, name) => {
            Err(S3Error::access_denied(match restricted.user() {
                Some(_) => format!("The access key needs kms:{} on {}", action.name(), named_key::arn_of(name)),
                None => "Objects that are encrypted with aws:kms need a signed request".to_owned(),
            }))
        }
        _ => Ok(()),
    }
}

/// Returns the key that the client sends with an object, or to read one.
pub fn customer_key(headers: &HeaderMap, origin: RequestOrigin) -> Result<Option<CustomerKey>> {
    parse_customer_key(OBJECT_KEY_HEADERS, headers, origin)
}

/// Returns the key of the source of a copy.
pub fn source_key(headers: &HeaderMap, origin: RequestOrigin) -> Result<Option<CustomerKey>> {
    parse_customer_key(SOURCE_KEY_HEADERS, headers, origin)
}

/// Parses a customer's key (SSE-C) from the three headers in `names`. The errors are the same as in AWS, and never
/// contain the key.
fn parse_customer_key(
    names: [&'static str; 3],
    headers: &HeaderMap,
    origin: RequestOrigin,
) -> Result<Option<CustomerKey>> {
    let [algorithm, key, md5] = names.map(|name| first_value(headers, name).map(|value| value.to_str().unwrap_or("?")));
    if (algorithm, key, md5) == (None, None, None) {
        return Ok(None);
    }
    let refuse = |index: usize, requirement: &str| {
        let message =
            format!("Requests specifying Server Side Encryption with Customer provided keys must {requirement}.");
        S3Error::invalid_argument(message, names[index], "")
    };
    if !origin.over_tls {
        return Err(refuse(0, "be made over a secure connection"));
    }
    match algorithm {
        Some(AES256) => {}
        Some(_) => return Err(ErrorCode::InvalidEncryptionAlgorithmError.into()),
        None => return Err(refuse(0, "provide a valid encryption algorithm")),
    }
    let key = key.ok_or_else(|| refuse(1, "provide an appropriate secret key"))?;
    let key: Option<[u8; 32]> = STANDARD.decode(key).ok().and_then(|key| key.try_into().ok());
    let invalid = || S3Error::invalid_argument("The secret key was invalid for the specified algorithm.", names[1], "");
    let key = CustomerKey::new(&key.ok_or_else(invalid)?);
    match md5 {
        None => Err(refuse(2, "provide the client calculated MD5 of the secret key")),
        Some(md5) if md5 != key.md5 => {
            let message = "The calculated MD5 hash of the key did not match the hash that was provided.";
            Err(S3Error::invalid_argument(message, names[2], md5))
        }
        Some(_) => Ok(Some(key)),
    }
}

/// Converts an error of a copy or of a part upload. In these operations, a wrong customer key gives 400 instead of 403.
pub fn copy_or_part_error(error: Error) -> S3Error {
    match error {
        Error::CustomerKey(CustomerKeyFault::Wrong) => {
            S3Error::invalid_request("The provided encryption parameters did not match the ones used originally.")
        }
        error => error.into(),
    }
}

/// Adds the response headers that say how an object is encrypted.
pub fn write(encryption: &Encryption, headers: &mut HeaderMap) {
    match encryption {
        Encryption::None => {}
        Encryption::Cluster => drop(headers.insert(HEADER, HeaderValue::from_static(AES256))),
        Encryption::Named(key) => {
            headers.insert(HEADER, HeaderValue::from_static(KMS));
            reply::insert(headers, KEY_ID, named_key::arn_of(&key.name));
            if !key.context.is_empty() {
                reply::insert(headers, CONTEXT, key.context.as_str());
            }
        }
        Encryption::Customer(key) => {
            headers.insert(HeaderName::from_static(CUSTOMER_ALGORITHM), HeaderValue::from_static(AES256));
            reply::insert(headers, HeaderName::from_static(CUSTOMER_KEY_MD5), key.md5.as_str());
        }
    }
}

pub fn parse_configuration(document: &[u8]) -> Result<BucketEncryption> {
    let root = parse(document, "ServerSideEncryptionConfiguration")?;
    let [rule] = &root.children[..] else { return Err(malformed()) };
    let has_bucket_key = rule.text("BucketKeyEnabled").map_or(Ok(false), str::parse).map_err(|_| malformed())?;
    let blocked = rule.child("BlockedEncryptionTypes");
    let mut blocks_customer_keys = false;
    for kind in blocked.iter().flat_map(|blocked| &blocked.children) {
        match kind.text.trim() {
            "SSE-C" => blocks_customer_keys = true,
            "NONE" => {}
            _ => return Err(malformed()),
        }
    }
    let default = rule.child("ApplyServerSideEncryptionByDefault");
    let key_id = default.and_then(|default| default.text("KMSMasterKeyID")).unwrap_or("");
    let default_key = match default.map(|default| default.text("SSEAlgorithm")) {
        None if blocked.is_some() => DefaultKey::None,
        Some(Some(AES256)) if key_id.is_empty() => DefaultKey::Cluster,
        Some(Some(AES256)) => {
            let message = "a KMSMasterKeyID is not applicable if the default sse algorithm is not aws:kms";
            return Err(S3Error::invalid_argument(message, "ApplyServerSideEncryptionByDefault", key_id));
        }
        Some(Some(KMS)) => key_name(key_id).map(|_| DefaultKey::Named(key_id.to_owned()))?,
        Some(Some("aws:kms:dsse")) => return Err(S3Error::not_implemented("Encryption in two layers")),
        _ => return Err(malformed()),
    };
    Ok(BucketEncryption { default_key, has_bucket_key, blocks_customer_keys })
}

fn configuration(encryption: &BucketEncryption) -> String {
    let default = match &encryption.default_key {
        DefaultKey::None => None,
        DefaultKey::Cluster => Some((AES256, "")),
        DefaultKey::Named(id) => Some((KMS, id.as_str())),
    };
    XmlWriter::root("ServerSideEncryptionConfiguration", |xml| {
        xml.nest("Rule", |xml| {
            if let Some((algorithm, key_id)) = default {
                xml.nest("ApplyServerSideEncryptionByDefault", |xml| {
                    xml.text("SSEAlgorithm", algorithm);
                    xml.text_if("KMSMasterKeyID", Some(key_id).filter(|id| !id.is_empty()));
                });
            }
            xml.number("BucketKeyEnabled", encryption.has_bucket_key);
            if encryption.blocks_customer_keys {
                xml.nest("BlockedEncryptionTypes", |xml| xml.text("EncryptionType", "SSE-C"));
            }
        });
    })
}

pub async fn get_bucket_encryption(services: &Services, request: Request) -> Result<Reply> {
    let mut encryption = services.buckets.get(&request.principal, request.bucket()?).await?.encryption;
    if encryption.default_key == DefaultKey::None && services.objects.encrypts_all() {
        encryption.default_key = DefaultKey::Cluster;
    }
    if encryption == BucketEncryption::default() {
        Err(ErrorCode::ServerSideEncryptionConfigurationNotFoundError.into())
    } else if request.dialect.is_minio() {
        Ok(reply::xml(configuration(&encryption).replace("<BucketKeyEnabled>false</BucketKeyEnabled>", "")))
    } else {
        Ok(reply::xml(configuration(&encryption)))
    }
}

pub async fn put_bucket_encryption(services: &Services, request: Request) -> Result<Reply> {
    let bucket = request.bucket()?.clone();
    let document = request.body.into_document(&request.headers, DocumentChecksum::IfSent).await?;
    let encryption = parse_configuration(&document)?;
    if let Some(name) = encryption.named_key() {
        services.encryption.require_key(request.principal.user, name).await?;
    }
    services.buckets.set_bucket_setting(&request.principal, &bucket, BucketSetting::Encryption(encryption)).await?;
    Ok(reply::empty(StatusCode::OK))
}

pub async fn delete_bucket_encryption(services: &Services, request: Request) -> Result<Reply> {
    let setting = BucketSetting::Encryption(BucketEncryption::default());
    services.buckets.set_bucket_setting(&request.principal, request.bucket()?, setting).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn customer_key_headers() {
        let key = STANDARD.encode([7; 32]);
        let md5 = CustomerKey::new(&[7; 32]).md5;
        let parse = |over_tls, values: [&str; 3]| {
            let named = OBJECT_KEY_HEADERS.iter().zip(values).filter(|(_, value)| !value.is_empty());
            let headers = named.map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap())).collect();
            match from_headers(
                &headers,
                RequestOrigin { over_tls, tls_version: None, source: None, is_peer_trusted: false },
            ) {
                Ok(Encryption::Customer(key)) => key.md5,
                Ok(_) => "none".to_owned(),
                Err(error) => {
                    assert!(!error.to_xml("", "").contains(&key), "an error repeats the key");
                    error.code.as_str().to_owned()
                }
            }
        };
        assert_eq!(parse(true, ["AES256", &key, &md5]), md5);
        assert_eq!(parse(false, ["", "", ""]), "none");
        assert_eq!(parse(false, ["AES256", &key, &md5]), "InvalidArgument", "plain HTTP");
        assert_eq!(parse(true, ["aws:kms", &key, &md5]), "InvalidEncryptionAlgorithmError");
        for incomplete in [["", &key, &md5], ["AES256", "", &md5], ["AES256", &key, ""]] {
            assert_eq!(parse(true, incomplete), "InvalidArgument", "{incomplete:?}");
        }
        assert_eq!(parse(true, ["AES256", &key, "1B2M2Y8AsgTpgAmY7PhCfg=="]), "InvalidArgument", "another MD5");
        assert_eq!(parse(true, ["AES256", &key[4..], &md5]), "InvalidArgument", "a short key");
    }

    #[test]
    fn settings_of_buckets() {
        for default_key in [DefaultKey::None, DefaultKey::Cluster, DefaultKey::Named("alias/k".to_owned())] {
            let encryption = BucketEncryption { default_key, has_bucket_key: true, blocks_customer_keys: true };
            assert_eq!(parse_configuration(configuration(&encryption).as_bytes()).unwrap(), encryption);
        }
        let rule = |rule: &str| {
            let document =
                format!("<ServerSideEncryptionConfiguration><Rule>{rule}</Rule></ServerSideEncryptionConfiguration>");
            parse_configuration(document.as_bytes())
                .map(|encryption| encryption.default_key)
                .map_err(|error| error.code)
        };
        let by_default = |algorithm: &str| {
            rule(&format!(
                "<ApplyServerSideEncryptionByDefault><SSEAlgorithm>{algorithm}</SSEAlgorithm></ApplyServerSideEncryptionByDefault>"
            ))
        };
        assert_eq!(by_default("AES256"), Ok(DefaultKey::Cluster));
        assert_eq!(by_default("aws:kms"), Ok(DefaultKey::Named(String::new())));
        assert_eq!(by_default("aws:kms:dsse"), Err(ErrorCode::NotImplemented));
        assert_eq!(by_default("ROT13"), Err(ErrorCode::MalformedXML));
        assert_eq!(rule("<BucketKeyEnabled>true</BucketKeyEnabled>"), Err(ErrorCode::MalformedXML));
    }
}
