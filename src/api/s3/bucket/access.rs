//! Access settings of a bucket: public access block, ownership controls and policy. The rules of policies are in
//! `services::access::policy`.

use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, StatusCode};
use onggi_cluster::metadata::bucket::{BucketSetting, Ownership, PublicAccessBlock};
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_formats::text;
use onggi_services::Services;
use onggi_services::access::policy::{Access, AccessTarget, Action, Requester, minio};
use onggi_services::error::Error;

use crate::error::{ErrorCode, Result, S3Error};
use crate::reply::{self, Reply, ReplyBody};
use crate::request::Request;
use crate::request_body::DocumentChecksum;
use crate::request_fields::Document;
use crate::xml::reader::{Element, malformed, parse};

pub const BLOCK_DOCUMENT: Document = &[(
    "PublicAccessBlockConfiguration",
    "BlockPublicAcls IgnorePublicAcls BlockPublicPolicy RestrictPublicBuckets",
    "",
)];

pub const OWNERSHIP_DOCUMENT: Document = &[("OwnershipControls", "Rule*", ""), ("Rule", "ObjectOwnership", "")];

const OWNERSHIPS: [(Ownership, &str); 3] = [
    (Ownership::BucketOwnerEnforced, "BucketOwnerEnforced"),
    (Ownership::BucketOwnerPreferred, "BucketOwnerPreferred"),
    (Ownership::ObjectWriter, "ObjectWriter"),
];

pub fn parse_public_access_block(document: &[u8]) -> Result<PublicAccessBlock> {
    const KNOWN: [&str; 4] = ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"];
    let root = parse(document, "PublicAccessBlockConfiguration")?;
    let is_on = |name| match root.text(name) {
        Some("true" | "TRUE") => Ok(true),
        Some("false" | "FALSE") | None => Ok(false),
        Some(_) => Err(malformed()),
    };
    let [block_public_acls, ignore_public_acls, block_public_policy, restrict_public_buckets] = KNOWN.map(is_on);
    Ok(PublicAccessBlock {
        block_public_acls: block_public_acls?,
        ignore_public_acls: ignore_public_acls?,
        block_public_policy: block_public_policy?,
        restrict_public_buckets: restrict_public_buckets?,
    })
}

pub fn public_access_block(block: PublicAccessBlock) -> String {
    XmlWriter::root("PublicAccessBlockConfiguration", |xml| {
        for (name, is_on) in [
            ("BlockPublicAcls", block.block_public_acls),
            ("IgnorePublicAcls", block.ignore_public_acls),
            ("BlockPublicPolicy", block.block_public_policy),
            ("RestrictPublicBuckets", block.restrict_public_buckets),
        ] {
            xml.text(name, if is_on { "true" } else { "false" });
        }
    })
}

fn parse_ownership(name: &str) -> Option<Ownership> {
    OWNERSHIPS.iter().find(|(_, known)| *known == name).map(|(ownership, _)| *ownership)
}

pub fn parse_ownership_controls(document: &[u8]) -> Result<Ownership> {
    let root = parse(document, "OwnershipControls")?;
    let [rule] = &root.children[..] else { return Err(malformed()) };
    Element::text(rule, "ObjectOwnership").and_then(parse_ownership).ok_or_else(malformed)
}

/// Parses the header of CreateBucket.
pub fn ownership_from_header(headers: &HeaderMap) -> Result<Option<Ownership>> {
    let name = "x-amz-object-ownership";
    let Some(text) = headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes())) else { return Ok(None) };
    let invalid = || S3Error::invalid_argument("Invalid x-amz-object-ownership header", name, &text);
    parse_ownership(&text).ok_or_else(invalid).map(Some)
}

pub fn ownership_name(ownership: Ownership) -> Option<&'static str> {
    OWNERSHIPS.iter().find(|(known, _)| *known == ownership).map(|(_, name)| *name)
}

/// Writes the ownership controls document. Returns `None` if the owner of the bucket did not choose an ownership.
pub fn ownership_controls(ownership: Ownership) -> Option<String> {
    let name = ownership_name(ownership)?;
    Some(XmlWriter::root("OwnershipControls", |xml| xml.nest("Rule", |xml| xml.text("ObjectOwnership", name))))
}

pub async fn get_public_access_block(services: &Services, request: Request) -> Result<Reply> {
    let access = services.policies.access(&request.principal, request.bucket()?).await?;
    let block = access.public_access_block.ok_or(ErrorCode::NoSuchPublicAccessBlockConfiguration)?;
    Ok(reply::xml(public_access_block(block)))
}

pub async fn put_public_access_block(services: &Services, request: Request) -> Result<Reply> {
    let bucket = request.bucket()?.clone();
    let document = request.body.into_document(&request.headers, DocumentChecksum::IfSent).await?;
    let block = parse_public_access_block(&document)?;
    let setting = BucketSetting::PublicAccessBlock(Some(block));
    services.buckets.set_bucket_setting(&request.principal, &bucket, setting).await?;
    Ok(reply::empty(StatusCode::OK))
}

pub async fn delete_public_access_block(services: &Services, request: Request) -> Result<Reply> {
    let setting = BucketSetting::PublicAccessBlock(None);
    services.buckets.set_bucket_setting(&request.principal, request.bucket()?, setting).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

pub async fn get_bucket_ownership_controls(services: &Services, request: Request) -> Result<Reply> {
    let access = services.policies.access(&request.principal, request.bucket()?).await?;
    // Terraform waits for this error after it has deleted the ownership controls.
    let controls = ownership_controls(access.ownership).ok_or(ErrorCode::OwnershipControlsNotFoundError)?;
    Ok(reply::xml(controls))
}

pub async fn put_bucket_ownership_controls(services: &Services, request: Request) -> Result<Reply> {
    let bucket = request.bucket()?.clone();
    let document = request.body.into_document(&request.headers, DocumentChecksum::IfSent).await?;
    let ownership = parse_ownership_controls(&document)?;
    let access = services.policies.bucket_access(&request.principal, &bucket, None).await?;
    if ownership == Ownership::BucketOwnerEnforced
        && access.effective_bucket_acl().grants_to_others_than(&[access.owner()])
    {
        return Err(ErrorCode::InvalidBucketAclWithObjectOwnership.into());
    }
    let setting = BucketSetting::OwnershipControls(ownership);
    services.buckets.set_bucket_setting(&request.principal, &bucket, setting).await?;
    Ok(reply::empty(StatusCode::OK))
}

pub async fn delete_bucket_ownership_controls(services: &Services, request: Request) -> Result<Reply> {
    let setting = BucketSetting::OwnershipControls(Ownership::Unset);
    services.buckets.set_bucket_setting(&request.principal, request.bucket()?, setting).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

/// Returns the policy exactly as it was set, because tools compare the two. One of MinIO's has the form that MinIO gives it.
pub async fn get_bucket_policy(services: &Services, request: Request) -> Result<Reply> {
    let document = services.policies.document(&request.principal, request.bucket()?).await?;
    if document.is_empty() {
        return Err(ErrorCode::NoSuchBucketPolicy.into());
    }
    let mut reply = reply::with_body(StatusCode::OK, ReplyBody::Whole(document.into()));
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Ok(reply)
}

pub async fn put_bucket_policy(services: &Services, request: Request) -> Result<Reply> {
    let bucket = request.bucket()?.clone();
    // Content-MD5 and checksum are optional, because MinIO's `mc anonymous set` sends neither.
    let document = request.body.into_document(&request.headers, DocumentChecksum::IfSent).await?;
    let unreadable = |reason: text::Unreadable| {
        S3Error::with_message(ErrorCode::MalformedPolicy, format!("The policy cannot be read: {reason}"))
    };
    let document = text::straightened(&text::decode(&document).map_err(unreadable)?);
    if document.is_empty() {
        // An empty document would remove the policy.
        return Err(ErrorCode::MalformedPolicy.into());
    }
    let document = if services.dialect().has_minio_rights() && minio::unmarked(&document).is_none() {
        minio::mark_new(&document, Some(bucket.as_str())).map_err(Error::from)?
    } else {
        document
    };
    services.buckets.set_bucket_setting(&request.principal, &bucket, BucketSetting::Policy(document)).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

pub async fn delete_bucket_policy(services: &Services, request: Request) -> Result<Reply> {
    let setting = BucketSetting::Policy(String::new());
    services.buckets.set_bucket_setting(&request.principal, request.bucket()?, setting).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

pub async fn get_bucket_policy_status(services: &Services, request: Request) -> Result<Reply> {
    let policy = services.policies.policy(&request.principal, request.bucket()?).await?;
    let is_public = if services.dialect().has_minio_rights() {
        // For MinIO, a bucket is public only if everybody may both list it and write to it.
        let anybody = Requester { bucket: request.bucket()?.as_str(), ..Requester::for_user(None) };
        let accesses = [Action::ListBucket, Action::PutObject].map(|action| Access::new(action, AccessTarget::BUCKET));
        let is_public = policy.is_some_and(|policy| accesses.iter().all(|access| policy.allows(anybody, access)));
        if is_public { "TRUE" } else { "FALSE" }
    } else if policy.ok_or(ErrorCode::NoSuchBucketPolicy)?.is_public() {
        "true"
    } else {
        "false"
    };
    Ok(reply::xml(XmlWriter::root("PolicyStatus", |xml| xml.text("IsPublic", is_public))))
}

#[cfg(test)]
mod tests {
    use onggi_cluster::metadata::bucket::{Ownership, PublicAccessBlock};

    use crate::bucket::access::{
        OWNERSHIPS, ownership_controls, parse_ownership_controls, parse_public_access_block, public_access_block,
    };
    use crate::error::ErrorCode;

    #[test]
    fn a_public_access_block_round_trips() {
        let block = PublicAccessBlock { block_public_policy: true, ignore_public_acls: true, ..Default::default() };
        assert_eq!(parse_public_access_block(public_access_block(block).as_bytes()).unwrap(), block);
        let code = |inner: &str| {
            let document =
                format!("<PublicAccessBlockConfiguration>{inner}</PublicAccessBlockConfiguration>").into_bytes();
            parse_public_access_block(&document).map_err(|error| error.code)
        };
        assert_eq!(code(""), Ok(PublicAccessBlock::default()));
        assert_eq!(code("<BlockPublicAcls>yes</BlockPublicAcls>"), Err(ErrorCode::MalformedXML));
        assert_eq!(code("<BlockEverything>true</BlockEverything>"), Err(ErrorCode::NotImplemented));
    }

    #[test]
    fn ownership_controls_round_trip() {
        for (ownership, name) in OWNERSHIPS {
            let document = ownership_controls(ownership).unwrap();
            assert!(document.contains(&format!("<ObjectOwnership>{name}</ObjectOwnership>")), "{document}");
            assert_eq!(parse_ownership_controls(document.as_bytes()).unwrap(), ownership);
            let other = document.replace(name, "Everybody");
            assert_eq!(parse_ownership_controls(other.as_bytes()).unwrap_err().code, ErrorCode::MalformedXML);
        }
        assert_eq!(ownership_controls(Ownership::Unset), None);
    }
}
