//! Operations on buckets, with their XML documents. Each setting of a bucket has a module: get, put, delete and the
//! document.

pub mod access;
pub mod acl;
pub mod cors;
pub mod encryption;
pub mod fixed;
pub mod lifecycle;
pub mod logging;
pub mod notification;
pub mod replication;
pub(crate) mod rules;
pub mod tagging;
pub mod versioning;
pub mod website;

use http::header::LOCATION;
use http::{HeaderName, HeaderValue, StatusCode};
use onggi_cluster::client::bucket_steps::NewBucket;
use onggi_cluster::metadata::bucket::{BucketRecord, Ownership, Versioning};
use onggi_cluster::metadata::object::Pairs;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_formats::http::timestamp::iso_8601;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::access::authorization::RestrictedCaller;
use onggi_services::access::policy::{Action, Facts};
use onggi_services::access::{BucketAccess, CannedAcl, RequestedAcl};
use onggi_services::buckets::BucketPage;
use onggi_services::buckets::live_events::{BUCKET_CREATED, BUCKET_REMOVED};
use onggi_services::{BucketName, Error, Principal, Services};

use crate::api::S3Options;
use crate::condition_keys;
use crate::dialect::headers::FORCE_CREATE;
use crate::error::{ErrorCode, Result, S3Error};
use crate::object::tagging::check_bucket_tags_in;
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::request_body::DocumentChecksum;
use crate::request_fields::{Document, TAG};
use crate::service_error::OperationError;
use crate::xml::reader::{malformed, parse};
use crate::xml::{Owner, parse_tags, write_tags};
use crate::{authorize, listing, object_lock, owner};

/// The body of CreateBucket.
pub const DOCUMENT: Document =
    &[("CreateBucketConfiguration", "LocationConstraint Tags", "Location Bucket"), ("Tags", "Tag*", ""), TAG];

// The small documents of buckets: ListBuckets, location, versioning, tags (also those of objects).

pub struct BucketEntry<'a> {
    pub name: &'a str,
    pub created_ms: u64,
    pub region: &'a str,
}

pub struct BucketListing<'a> {
    pub owner: &'a Owner,
    pub buckets: Vec<BucketEntry<'a>>,
    /// The prefix of the request, if it had one.
    pub prefix: Option<&'a str>,
    /// Token for the next page, if there is one.
    pub continuation_token: Option<&'a str>,
}

impl BucketListing<'_> {
    pub fn to_xml(&self) -> String {
        XmlWriter::root("ListAllMyBucketsResult", |xml| {
            self.owner.write(xml, "Owner");
            xml.nest("Buckets", |xml| {
                for bucket in &self.buckets {
                    xml.nest("Bucket", |xml| {
                        xml.text("Name", bucket.name);
                        xml.text("CreationDate", &iso_8601(bucket.created_ms));
                        xml.text("BucketRegion", bucket.region);
                    });
                }
            });
            xml.text_if("ContinuationToken", self.continuation_token);
            xml.text_if("Prefix", self.prefix);
        })
    }
}

/// Parses the location and tags of CreateBucket. The body may be empty. The caller must check the tags.
pub fn parse_create_bucket(document: &[u8]) -> Result<NewBucket> {
    if document.iter().all(u8::is_ascii_whitespace) {
        return Ok(NewBucket::default());
    }
    let root = parse(document, "CreateBucketConfiguration")?;
    for element in ["Location", "Bucket"] {
        if root.child(element).is_some() {
            return Err(S3Error::not_implemented(&format!("<{element}> in CreateBucketConfiguration")));
        }
    }
    Ok(NewBucket {
        location: root.text("LocationConstraint").unwrap_or_default().to_owned(),
        tags: root.child("Tags").map_or(Ok(Pairs::new()), parse_tags)?,
        ..NewBucket::default()
    })
}

/// Writes the location. It is empty for the default region, as AWS does for us-east-1.
pub fn location(constraint: &str) -> String {
    let mut xml = XmlWriter::document();
    let attributes = format!(" xmlns=\"{}\"", onggi_formats::http::xml_writer::NAMESPACE);
    xml.text_with_attributes("LocationConstraint", &attributes, constraint);
    xml.finish()
}

pub fn parse_versioning(document: &[u8]) -> Result<Versioning> {
    let root = parse(document, "VersioningConfiguration")?;
    if root.text("MfaDelete").is_some_and(|mfa| mfa != "Disabled") {
        return Err(S3Error::not_implemented("MfaDelete"));
    }
    match root.text("Status") {
        Some("Enabled") => Ok(Versioning::Enabled),
        Some("Suspended") => Ok(Versioning::Suspended),
        Some(_) => Err(malformed()),
        None => Err(ErrorCode::IllegalVersioningConfigurationException.into()),
    }
}

/// Writes the status, which is omitted if versioning was never configured.
pub fn versioning(versioning: Versioning) -> String {
    XmlWriter::root("VersioningConfiguration", |xml| match versioning {
        Versioning::Never => {}
        // Each write of a file in a drive creates a version, which is what clients need to know.
        Versioning::Enabled | Versioning::Revisions => xml.text("Status", "Enabled"),
        Versioning::Suspended => xml.text("Status", "Suspended"),
    })
}

/// Parses tags. The caller must check them (`tagging::check_object_tags`, `check_bucket_tags`).
pub fn parse_tagging(document: &[u8]) -> Result<Pairs> {
    let root = parse(document, "Tagging")?;
    parse_tags(root.require("TagSet")?)
}

pub fn tagging(tags: &Pairs) -> String {
    XmlWriter::root("Tagging", |xml| {
        xml.nest("TagSet", |xml| write_tags(xml, tags));
    })
}

/// The only region in which an owner may create an existing bucket again (Amazon S3 API Reference,
/// "BucketAlreadyOwnedByYou").
const LENIENT_REGION: &str = "us-east-1";

pub async fn create_bucket(services: &Services, request: Request) -> Result<Reply> {
    let bucket = request.bucket()?.clone();
    // A store with literal keys has always accepted the repetition, so its clients may rely on that.
    let may_exist = !request.dialect.is_minio()
        || request.dialect.has_literal_keys()
        || request.header(FORCE_CREATE) == Some("true");
    let object_lock = object_lock::is_enabled(&request.headers)?;
    let default = if bucket.is_drive() { Ownership::Unset } else { request.options.ownership };
    let requested_ownership = access::ownership_from_header(&request.headers)?;
    let ownership = requested_ownership.unwrap_or(default);
    let access = BucketAccess::for_new_bucket(request.principal.user, ownership);
    let (requested_acl, acl) = acl::for_new_bucket(services, &request.headers, &access).await?;
    let document = request.body.into_document(&request.headers, DocumentChecksum::IfSent).await?;
    let new = NewBucket { object_lock, ownership, acl, ..parse_create_bucket(&document)? };
    check_bucket_tags_in(request.dialect, &new.tags)?;
    if let Some(restricted) = &request.restricted {
        authorize_creation(restricted, &new, requested_acl.as_ref(), requested_ownership)?;
    }
    let may_repeat =
        || may_be_created_again(services, &request.options, &request.principal, &bucket, &new, requested_acl.is_some());
    match services.buckets.create(&request.principal, &bucket, new.clone()).await {
        Err(Error::Refused(Refusal::BucketOwnedByYou)) if may_exist && may_repeat().await? => {}
        created => {
            created?;
            services.live_events.bucket_changed(BUCKET_CREATED, &request.principal, bucket.as_str());
        }
    }
    let mut reply = reply::empty(StatusCode::OK);
    reply::insert(reply.headers_mut(), LOCATION, format!("/{bucket}"));
    Ok(reply)
}

/// Checks that a limited access key may create the bucket with these settings.
fn authorize_creation(
    restricted: &RestrictedCaller,
    new: &NewBucket,
    acl: Option<&RequestedAcl>,
    ownership: Option<Ownership>,
) -> Result<()> {
    let mut facts = Facts::default();
    acl::add_facts(&mut facts, acl);
    condition_keys::add_request_tags(&mut facts, &new.tags);
    if let Some(name) = ownership.and_then(access::ownership_name) {
        facts.add("s3:x-amz-object-ownership", name);
    }
    if !new.location.is_empty() {
        facts.add("s3:locationconstraint", &new.location);
    }
    let create = authorize::resolved_access(restricted, &facts)?;
    let needed = [
        (true, Action::CreateBucket),
        (acl.is_some_and(|acl| *acl != RequestedAcl::Canned(CannedAcl::Private)), Action::PutBucketAcl),
        (ownership.is_some(), Action::PutBucketOwnershipControls),
        (new.object_lock, Action::PutBucketObjectLockConfiguration),
    ];
    for (_, action) in needed.into_iter().filter(|(is_needed, _)| *is_needed) {
        authorize::require(Some(restricted), &create.with_action(action))?;
    }
    let implied = [(new.object_lock, Action::PutBucketVersioning), (!new.tags.is_empty(), Action::PutBucketTagging)];
    let mut implied = implied.into_iter().filter(|(is_implied, _)| *is_implied);
    implied.try_for_each(|(_, action)| authorize::refuse_denied(Some(restricted), &create.with_action(action)))
}

async fn may_be_created_again(
    services: &Services,
    options: &S3Options,
    principal: &Principal,
    name: &BucketName,
    new: &NewBucket,
    is_acl_requested: bool,
) -> Result<bool> {
    let existing = services.buckets.find_with_settings(principal, name, new, is_acl_requested).await?;
    let requested_region = if new.location.is_empty() { &options.region } else { &new.location };
    Ok(requested_region == LENIENT_REGION
        && existing.is_some_and(|bucket| options.region_of(&bucket) == LENIENT_REGION))
}

const FORCE: &str = "x-minio-force-delete";

pub async fn delete_bucket(services: &Services, request: Request) -> Result<Reply> {
    let with_objects = is_forced(&request)?;
    // `remove_bucket` denies a restricted caller, who must not learn the settings of the bucket first.
    if with_objects && request.restricted.is_none() {
        check_forced_deletion(services, &request.principal, request.bucket()?).await?;
    }
    remove_bucket(services, &request, with_objects).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

/// Runs DeleteBucket without writing its response.
pub async fn remove_bucket(services: &Services, request: &Request, with_objects: bool) -> Result<(), OperationError> {
    let bucket = request.bucket()?;
    if with_objects {
        if authorize::may_force_deletion(request.restricted.as_ref()) {
            check_forced_deletion(services, &request.principal, bucket).await?;
        } else {
            authorize::require_unlimited(request.restricted.as_ref())?;
        }
        services.buckets.force_delete_own(&request.principal, bucket).await?;
    } else {
        services.buckets.delete(&request.principal, bucket).await?;
    }
    services.live_events.bucket_changed(BUCKET_REMOVED, &request.principal, bucket.as_str());
    Ok(())
}

/// Returns whether a MinIO client wants to delete a bucket with all objects, or all keys with a prefix.
pub(crate) fn is_forced(request: &Request) -> Result<bool> {
    match request.header(FORCE) {
        None | Some("" | "false") => Ok(false),
        Some("true") => Ok(true),
        Some(other) => Err(S3Error::invalid_argument("The header must be `true` or `false`.", FORCE, other)),
    }
}

/// Refuses the buckets that MinIO's header for a forced deletion must not delete.
async fn check_forced_deletion(services: &Services, principal: &Principal, name: &BucketName) -> Result<()> {
    let bucket = services.buckets.get(principal, name).await?;
    if bucket.object_lock.is_some() {
        // This is MinIO's response.
        return Err(ErrorCode::MethodNotAllowed.into());
    }
    if bucket.versioning == Versioning::Revisions {
        return Err(Error::Refused(Refusal::WrongBucketKind).into());
    }
    Ok(())
}

const BUCKET_REGION: HeaderName = HeaderName::from_static("x-amz-bucket-region");

const ACCESS_POINT_ALIAS: HeaderName = HeaderName::from_static("x-amz-access-point-alias");

pub async fn head_bucket(services: &Services, request: Request) -> Result<Reply> {
    let bucket = services.buckets.get(&request.principal, request.bucket()?).await?;
    let mut reply = reply::empty(StatusCode::OK);
    reply::insert(reply.headers_mut(), BUCKET_REGION, request.options.region_of(&bucket));
    reply.headers_mut().insert(ACCESS_POINT_ALIAS, HeaderValue::from_static("false"));
    Ok(reply)
}

/// Maximum page size, which is also the default.
const BUCKETS_MAX: u32 = 10_000;

pub async fn list_buckets(services: &Services, request: Request) -> Result<Reply> {
    let page = read_bucket_page(services, &request).await?;
    let options = &request.options;
    let prefix = request.query.get("prefix").filter(|prefix| !prefix.is_empty());
    let only_region = request.query.get("bucket-region").filter(|region| !region.is_empty());
    let entry = |bucket| entry(options, bucket);
    let in_region = |bucket: &&BucketRecord| only_region.is_none_or(|only| only == options.region_of(bucket));
    let next = if page.is_truncated { page.buckets.last().map(|bucket| listing::token(&bucket.name)) } else { None };
    let document = BucketListing {
        owner: &owner::for_listing(&request),
        buckets: page.buckets.iter().filter(in_region).map(entry).collect(),
        prefix,
        continuation_token: next.as_deref(),
    };
    Ok(reply::xml(document.to_xml()))
}

/// Returns the page of buckets that ListBuckets shows to the caller.
pub async fn read_bucket_page(services: &Services, request: &Request) -> Result<BucketPage> {
    if !request.options.always_lists_buckets {
        authorize::refuse_denied_bucket_list(request.restricted.as_ref())?;
    }
    let limit = listing::limit(&request.query, "max-buckets", BUCKETS_MAX)?;
    if limit == 0 {
        let message = "Argument max-buckets must be an integer between 1 and 10000";
        return Err(S3Error::invalid_argument(message, "max-buckets", "0"));
    }
    let prefix = request.query.get("prefix").filter(|prefix| !prefix.is_empty());
    let after = request.query.get("continuation-token").map(listing::parse_token).transpose()?;
    // Buckets that a limited key may not see are removed before the page is truncated, because the continuation token
    // names the page's last bucket.
    let fetch_limit = if request.restricted.is_some() { BUCKETS_MAX } else { limit };
    let mut space_buckets = Box::pin(services.shares.buckets_of_spaces(&request.principal)).await?;
    space_buckets.retain(|bucket| {
        bucket.name.starts_with(prefix.unwrap_or(""))
            && after.as_deref().is_none_or(|after| bucket.name.as_str() > after)
    });
    let mut page = services.buckets.list(&request.principal, prefix.unwrap_or(""), after, fetch_limit as usize).await?;
    page.buckets.extend(space_buckets);
    page.buckets.sort_by(|one, other| one.name.cmp(&other.name));
    page.buckets.retain(|bucket| authorize::is_bucket_visible(request.restricted.as_ref(), &bucket.name));
    authorize::require_budget(request.restricted.as_ref())?;
    if page.buckets.is_empty() && prefix.is_none() && !request.query.has("continuation-token") {
        authorize::refuse_empty_bucket_list(services, request.restricted.as_ref())?;
    }
    page.is_truncated |= page.buckets.len() > limit as usize;
    page.buckets.truncate(limit as usize);
    Ok(page)
}

fn entry<'a>(options: &'a S3Options, bucket: &'a BucketRecord) -> BucketEntry<'a> {
    BucketEntry { name: &bucket.name, created_ms: bucket.created_ms, region: options.region_of(bucket) }
}

/// Returns the location given to CreateBucket. Empty means the default region.
pub async fn get_bucket_location(services: &Services, request: Request) -> Result<Reply> {
    let bucket = services.buckets.get(&request.principal, request.bucket()?).await?;
    // MinIO has one region, and reports it for every bucket.
    let region = request.options.region_of(&bucket);
    let is_reported = request.dialect.is_minio() && region != "us-east-1";
    Ok(reply::xml(location(if is_reported { region } else { &bucket.location })))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use onggi_cluster::metadata::bucket::Versioning;

    use crate::bucket::{
        BucketEntry, BucketListing, location, parse_create_bucket, parse_tagging, parse_versioning, tagging, versioning,
    };
    use crate::error::ErrorCode;
    use crate::xml::Owner;

    #[test]
    fn list_buckets() {
        let listing = BucketListing {
            owner: &Owner { id: "1".to_owned(), display_name: "root".to_owned() },
            buckets: vec![BucketEntry { name: "photos", created_ms: 1_255_369_830_999, region: "us-east-1" }],
            prefix: Some("ph"),
            continuation_token: Some("photos"),
        };
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <ListAllMyBucketsResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Owner><ID>1</ID><DisplayName>root</DisplayName></Owner><Buckets><Bucket><Name>photos</Name><CreationDate>2009-10-12T17:50:30.000Z</CreationDate><BucketRegion>us-east-1</BucketRegion></Bucket></Buckets><ContinuationToken>photos</ContinuationToken><Prefix>ph</Prefix></ListAllMyBucketsResult>"#]].assert_eq(&listing.to_xml());
    }

    #[test]
    fn locations() {
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <LocationConstraint xmlns="http://s3.amazonaws.com/doc/2006-03-01/"></LocationConstraint>"#]]
        .assert_eq(&location(""));
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <LocationConstraint xmlns="http://s3.amazonaws.com/doc/2006-03-01/">eu-north-1</LocationConstraint>"#]]
        .assert_eq(&location("eu-north-1"));
        assert_eq!(parse_create_bucket(b"").unwrap().location, "");
        assert_eq!(parse_create_bucket(b"<CreateBucketConfiguration/>").unwrap().location, "");
        let given = b"<CreateBucketConfiguration><LocationConstraint> eu-north-1 </LocationConstraint></CreateBucketConfiguration>";
        assert_eq!(parse_create_bucket(given).unwrap().location, "eu-north-1");
        let directory =
            b"<CreateBucketConfiguration><Bucket><Type>Directory</Type></Bucket></CreateBucketConfiguration>";
        assert_eq!(parse_create_bucket(directory).unwrap_err().code, ErrorCode::NotImplemented);
        assert!(parse_create_bucket(b"nonsense").is_err());
    }

    #[test]
    fn versioning_states() {
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <VersioningConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/"></VersioningConfiguration>"#]]
        .assert_eq(&versioning(Versioning::Never));
        for state in [Versioning::Enabled, Versioning::Suspended] {
            assert_eq!(parse_versioning(versioning(state).as_bytes()).unwrap(), state);
        }
        let code = |document: &[u8]| parse_versioning(document).unwrap_err().code;
        assert_eq!(code(b"<VersioningConfiguration/>"), ErrorCode::IllegalVersioningConfigurationException);
        assert_eq!(
            code(b"<VersioningConfiguration><Status>on</Status></VersioningConfiguration>"),
            ErrorCode::MalformedXML
        );
        let mfa = b"<VersioningConfiguration><Status>Enabled</Status><MfaDelete>Enabled</MfaDelete></VersioningConfiguration>";
        assert_eq!(code(mfa), ErrorCode::NotImplemented);
    }

    #[test]
    fn tag_sets() {
        let tags = vec![("a".to_owned(), "1 & 2".to_owned()), ("b".to_owned(), String::new())];
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <Tagging xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><TagSet><Tag><Key>a</Key><Value>1 &amp; 2</Value></Tag><Tag><Key>b</Key><Value></Value></Tag></TagSet></Tagging>"#]].assert_eq(&tagging(&tags));
        assert_eq!(parse_tagging(tagging(&tags).as_bytes()).unwrap(), tags);
        assert_eq!(parse_tagging(b"<Tagging><TagSet/></Tagging>").unwrap(), []);
        for bad in [&b""[..], b"<Tagging/>", b"<Tagging><TagSet><Tag><Key>a</Key></Tag></TagSet></Tagging>"] {
            assert_eq!(parse_tagging(bad).unwrap_err().code, ErrorCode::MalformedXML);
        }
    }
}
