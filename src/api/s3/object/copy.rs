//! CopyObject, UploadPartCopy, and how requests name the object to copy.
//!
//! Invariant: a response begins only when its outcome is known. Amazon S3 may send status 200 and white space earlier.
//! In Onggi the commit decides the version id and the conditions, so an early response would lack headers or have the
//! wrong status.

use http::{HeaderMap, HeaderName};
use onggi_admission::ticket;
use onggi_cluster::metadata::acl::Acl;
use onggi_cluster::metadata::bucket::Versioning;
use onggi_cluster::metadata::object::StorageClass;
use onggi_cluster::metadata::object::command::VersionSelector;
use onggi_cluster::metadata::object::{Checksum, ETag};
use onggi_cluster::metadata::outcome::ObjectWritten;
use onggi_formats::http::etag;
use onggi_formats::http::timestamp::iso_8601;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::access::authorization::{Admission, RestrictedCaller};
use onggi_services::access::policy::{Action, Facts};
use onggi_services::objects::CopyOptions;
use onggi_services::objects::encryption::Encryption;
use onggi_services::{
    BucketName, Error, FoundObject, ObjectKey, ObjectTarget, Principal, RESOLVE_ATTEMPTS_MAX, Services,
};

use crate::bucket::{encryption, lifecycle, logging, versioning};
use crate::checksum::request::requested_algorithm;
use crate::checksum::type_name;
use crate::conditional::{self, ReadConditions};
use crate::error::{Result, S3Error};
use crate::object::new_object::NewObject;
use crate::range::copy_source_range;
use crate::reply::{self, Reply, write_new_version};
use crate::request::Request;
use crate::router::query::{Query, decode_form};
use crate::router::target::check_key;
use crate::xml::write_checksum;
use crate::{authorize, dialect, headers, object_lock, owner};

#[derive(Clone, Debug, PartialEq)]
pub struct CopySource {
    pub bucket: BucketName,
    pub key: String,
    pub version: VersionSelector,
}

impl CopySource {
    /// Parses `[/]bucket/key[?versionId=…]`. It is encoded like a query, so a plus is a space, as Go and Java encode
    /// it. The `?` is searched before decoding, because the key may contain an encoded one.
    pub fn parse(header: &str) -> Result<Self> {
        let (path, query) = header.split_once('?').unwrap_or((header, ""));
        let malformed = || {
            let message = "Copy Source must mention the source bucket and key: sourcebucket/sourcekey";
            S3Error::invalid_argument(message, "x-amz-copy-source", header)
        };
        if path.starts_with("arn:") {
            return Err(S3Error::not_implemented("An ARN as copy source"));
        }
        // Some clients also encode the slash between bucket and key.
        let path = decode_form(path).map_err(|_| malformed())?;
        let (bucket, key) = path.strip_prefix('/').unwrap_or(&path).split_once('/').ok_or_else(malformed)?;
        if key.is_empty() {
            return Err(malformed());
        }
        let bucket = BucketName::parse(bucket)?;
        check_key(key)?;
        let version = versioning::parse_id(Query::parse(query)?.get("versionId"))?;
        Ok(Self { bucket, key: key.to_owned(), version })
    }

    async fn from_request(services: &Services, request: &Request) -> Result<Self> {
        let Self { bucket, key, version } = Self::parse(request.header("x-amz-copy-source").unwrap_or(""))?;
        bucket.check_reserved(services.dialect())?;
        let key = dialect::keys::resolve_for_read(services, &bucket, key).await.map_err(dialect::keys::outside_path)?;
        Ok(Self { bucket, key, version })
    }

    /// Returns the condition key `s3:x-amz-copy-source` in normalized form, however the client encoded the source.
    pub fn facts(&self) -> Facts {
        let mut facts = Facts::default();
        facts.add("s3:x-amz-copy-source", format!("{}/{}", self.bucket, self.key));
        facts
    }
}

/// Parses `x-amz-rename-source`: a key of the same bucket, encoded like a copy source, with an optional prefix
/// `/bucket/`.
pub fn rename_source(header: &str, bucket: &BucketName) -> Result<String> {
    let path = decode_form(header)?;
    let key = path
        .strip_prefix('/')
        .and_then(|path| path.strip_prefix(bucket.as_str()))
        .and_then(|path| path.strip_prefix('/'))
        .unwrap_or(&path);
    if key.is_empty() {
        return Err(S3Error::invalid_argument("The source key is empty", "x-amz-rename-source", header));
    }
    check_key(key)?;
    Ok(key.to_owned())
}

// CopyObject, UploadPartCopy and the response to a form upload.

pub fn object_copied(etag: &ETag, modified_ms: u64, checksum: Option<&Checksum>) -> String {
    XmlWriter::root("CopyObjectResult", |xml| {
        xml.text("LastModified", &iso_8601(modified_ms));
        xml.text("ETag", &etag::quoted(etag));
        xml.text_if("ChecksumType", checksum.map(|checksum| type_name(checksum.kind)));
        write_checksum(xml, checksum, etag.parts);
    })
}

pub fn part_copied(md5: [u8; 16], modified_ms: u64, checksum: Option<&Checksum>) -> String {
    XmlWriter::root("CopyPartResult", |xml| {
        xml.text("LastModified", &iso_8601(modified_ms));
        xml.text("ETag", &etag::quoted(&ETag::from_digest(md5)));
        write_checksum(xml, checksum, None);
    })
}

/// Writes the response for `success_action_status=201`.
pub fn form_uploaded(location: &str, bucket: &str, key: &str, etag: &ETag) -> String {
    let mut xml = XmlWriter::document();
    xml.nest("PostResponse", |xml| {
        xml.text("Location", location);
        xml.text("Bucket", bucket);
        xml.text("Key", key);
        xml.text("ETag", &etag::quoted(etag));
    });
    xml.finish()
}

const COPY_SOURCE_VERSION_ID: HeaderName = HeaderName::from_static("x-amz-copy-source-version-id");

/// Maximum size for one CopyObject or UploadPartCopy (Amazon S3 User Guide, "Copying objects").
const SOURCE_BYTES_MAX: u64 = 5 * 1024 * 1024 * 1024;

pub async fn copy_object(services: &Services, mut request: Request) -> Result<Reply> {
    ticket::keeping_connection(Box::pin(copy(services, &mut request))).await
}

async fn copy(services: &Services, request: &mut Request) -> Result<Reply> {
    let target = request.object()?;
    let mut options = options(request)?;
    let copy_source = CopySource::from_request(services, request).await?;
    // A client that specifies a storage class wants the object to be rewritten, even if the class stays the same.
    let has_changes = options.headers.is_some()
        || options.redirect.is_some()
        || options.checksum.is_some()
        || options.encryption != Encryption::None
        || request.header("x-amz-storage-class").is_some_and(|class| !class.is_empty());
    // In MinIO, `REDUCED_REDUNDANCY` is part of the metadata, but the name of a tier is not.
    let inherits_class =
        request.dialect.is_minio() && options.headers.is_none() && request.header("x-amz-storage-class").is_none();
    for _ in 0..RESOLVE_ATTEMPTS_MAX {
        let source = find_source(services, request, &copy_source, options.tags.is_none()).await?;
        if inherits_class {
            let is_reduced = source.storage_class == StorageClass::ReducedRedundancy;
            options.storage_class = is_reduced.then_some(source.storage_class);
        }
        let mut facts = copy_source.facts();
        if let Some(directive) = request.header("x-amz-metadata-directive") {
            facts.add("s3:x-amz-metadata-directive", directive);
        }
        let actor = (&mut request.principal, request.restricted.as_ref());
        options.acl = admit_copy(services, actor, (&source, &target), &options, facts, &request.headers).await?;
        if source.object.bytes > SOURCE_BYTES_MAX && request.body.is_size_limited() {
            let message =
                "The specified copy source is larger than the maximum allowable size for a copy source: 5368709120";
            return Err(S3Error::invalid_request(message));
        }
        if !has_changes {
            refuse_copy_to_itself(&source, &target)?;
        }
        match services.objects.copy(&request.principal, &source, target.clone(), options.clone()).await {
            Err(Error::Vanished) => continue,
            outcome => {
                let written = outcome?;
                let mut reply = copy_reply(&source, &written.object);
                if request.dialect.is_minio() {
                    dialect::write_result_headers(reply.headers_mut(), &written.object);
                }
                lifecycle::write(written.expiry.as_ref(), reply.headers_mut());
                encryption::write(&written.encryption, reply.headers_mut());
                return Ok(reply);
            }
        }
    }
    Err(Error::Vanished.into())
}

/// Authorizes the write of a copy by what it will store, which may be inherited from the source. Returns the ACL of the
/// copy.
pub async fn admit_copy(
    services: &Services,
    (principal, restricted): (&mut Principal, Option<&RestrictedCaller>),
    (source, target): (&FoundObject, &ObjectTarget),
    options: &CopyOptions,
    facts: Facts,
    headers: &HeaderMap,
) -> Result<Option<Acl>> {
    let CopyOptions { tags, lock, condition, encryption, redirect, .. } = options;
    let tags = tags.as_ref().unwrap_or(&source.object.tags);
    let new =
        NewObject { tags, lock: *lock, condition: Some(condition), encryption, redirect: redirect.as_deref(), facts };
    let acl = new.admit(services, (&mut *principal, restricted), target, headers).await?;
    let keeps_key = *encryption == Encryption::None
        && source.is_owned_by(principal)
        && !target.bucket.is_drive()
        && restricted.is_some_and(|restricted| !restricted.access.encrypts);
    if keeps_key {
        encryption::require_key(restricted, Action::GenerateDataKey, source.encryption().named_key())?;
    }
    Ok(acl)
}

fn options(request: &Request) -> Result<CopyOptions> {
    let replaces = |name: &'static str| match request.header(name) {
        None | Some("COPY") => Ok(false),
        Some("REPLACE") => Ok(true),
        Some(other) => Err(S3Error::invalid_argument(format!("Unknown directive in {name}."), name, other)),
    };
    let replaces_headers = replaces("x-amz-metadata-directive")?;
    let replaces_tags = replaces("x-amz-tagging-directive")?;
    Ok(CopyOptions {
        headers: if replaces_headers { Some(request.object_headers()?) } else { None },
        redirect: headers::redirect_location(&request.headers)?,
        tags: if replaces_tags { Some(request.tags()?) } else { None },
        condition: conditional::write_condition(&request.headers)?,
        checksum: requested_algorithm(&request.headers)?,
        lock: object_lock::from_headers(&request.headers)?,
        acl: None,
        encryption: encryption::from_headers(&request.headers, request.origin)?,
        storage_class: headers::storage_class(&request.headers)?,
    })
}

/// Finds the source of a copy and checks its conditions. It is read in the name of the caller, not in that of the
/// target's owner.
async fn find_source(
    services: &Services,
    request: &Request,
    source: &CopySource,
    with_tags: bool,
) -> Result<FoundObject> {
    let target = ObjectTarget { bucket: source.bucket.clone(), key: ObjectKey::parse(source.key.as_str())? };
    let admission = services.policies.admit(request.sender(), &target.bucket, Some(target.key.as_str())).await?;
    logging::note_source(&admission, &target, source.version, request.query.has("uploadId"));
    let Admission { mut principal, restricted, .. } = admission;
    let mut read = authorize::version_access(authorize::READ, &target.key, source.version);
    if let Some(restricted) = &restricted {
        read = authorize::with_existing_tags(services, &mut principal, restricted, (&target, source.version), read)
            .await?;
    }
    principal.required_grant = authorize::required_grant(restricted.as_ref(), &read)?;
    owner::check_expected(&request.headers, "x-amz-source-expected-bucket-owner", &principal)?;
    let customer_key = encryption::source_key(&request.headers, request.origin)?;
    let mut found = match services.objects.find(&principal, &target, source.version).await {
        Err(Error::DeleteMarker { is_explicit_version: true, .. }) => {
            let message = "The source of a copy request may not specifically refer to a delete marker by version id.";
            return Err(S3Error::invalid_request(message));
        }
        Err(error) if authorize::hides_missing(restricted.as_ref(), &source.key) => {
            return Err(authorize::mask_missing_key(error.into()));
        }
        found => found?,
    };
    found.unlock(customer_key).map_err(|fault| {
        if request.dialect.is_minio() { S3Error::from(fault) } else { encryption::copy_or_part_error(fault.into()) }
    })?;
    encryption::require_key(restricted.as_ref(), Action::Decrypt, found.encryption().named_key())?;
    if with_tags && !found.object.tags.is_empty() {
        let read_tags = authorize::version_access(authorize::READ_TAGS, &target.key, source.version);
        authorize::require(restricted.as_ref(), &read_tags.with_existing_tags(&found.object.tags).implied_in_minio())?;
    }
    ReadConditions::for_copy_source(&request.headers).require(&found.object.etag, found.modified_ms)?;
    Ok(found)
}

/// Refuses to copy an object to itself without changes, unless this creates a new version.
fn refuse_copy_to_itself(source: &FoundObject, target: &ObjectTarget) -> Result<()> {
    let is_same_object = source.bucket.name == target.bucket.as_str() && source.key == target.key && source.is_latest;
    let makes_versions = matches!(source.bucket.versioning, Versioning::Enabled | Versioning::Revisions);
    if is_same_object && !makes_versions {
        return Err(S3Error::invalid_request(
            "This copy request is illegal because it is trying to copy an object to itself without changing the object's metadata, storage class, website redirect location or encryption attributes.",
        ));
    }
    Ok(())
}

fn copy_reply(source: &FoundObject, written: &ObjectWritten) -> Reply {
    let document = object_copied(&written.etag, written.modified_ms, written.checksum.as_ref());
    let mut reply = reply::xml(document);
    write_new_version(reply.headers_mut(), written);
    write_source_version(&mut reply, source);
    reply
}

pub(crate) fn write_source_version(reply: &mut Reply, source: &FoundObject) {
    if source.bucket.versioning != Versioning::Never {
        reply::insert(reply.headers_mut(), COPY_SOURCE_VERSION_ID, source.id_text());
    }
}

/// Maximum size of a part (Amazon S3 User Guide, "Multipart upload limits").
const PART_BYTES_MAX: u64 = 5 * 1024 * 1024 * 1024;

pub async fn upload_part_copy(services: &Services, mut request: Request) -> Result<Reply> {
    ticket::keeping_connection(Box::pin(copy_part(services, &mut request))).await
}

async fn copy_part(services: &Services, request: &mut Request) -> Result<Reply> {
    let target = request.upload()?;
    let number = request.required_part_number()?;
    let customer_key = encryption::customer_key(&request.headers, request.origin)?;
    let copy_source = CopySource::from_request(services, request).await?;
    let actor = (&mut request.principal, request.restricted.as_ref());
    authorize::authorize_copied_part(services, actor, &copy_source.facts())?;
    encryption::require_same_as_upload(services, request).await?;
    for _ in 0..RESOLVE_ATTEMPTS_MAX {
        let source = find_source(services, request, &copy_source, false).await?;
        let range = match request.header("x-amz-copy-source-range") {
            Some(header) => copy_source_range(header, source.object.bytes)?,
            None => 0..source.object.bytes,
        };
        if range.end - range.start > PART_BYTES_MAX {
            let message =
                "The specified copy source is larger than the maximum allowable size for a copy source: 5368709120";
            return Err(S3Error::invalid_request(message));
        }
        let key = customer_key.as_ref();
        let part = match services.multipart.copy_part(&request.principal, &source, range, &target, number, key).await {
            Err(Error::Vanished) => continue,
            part => part.map_err(encryption::copy_or_part_error)?,
        };
        let mut reply = reply::xml(part_copied(part.md5, part.modified_ms, part.checksum.as_ref()));
        encryption::write(&part.encryption, reply.headers_mut());
        write_source_version(&mut reply, &source);
        return Ok(reply);
    }
    Err(Error::Vanished.into())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use onggi_cluster::metadata::object::command::VersionSelector;
    use onggi_cluster::metadata::object::{Checksum, ChecksumAlgorithm, ChecksumType, ETag};

    use crate::object::copy::{CopySource, form_uploaded, object_copied, part_copied, rename_source};
    use onggi_services::BucketName;

    fn source(header: &str) -> String {
        match CopySource::parse(header) {
            Ok(CopySource { bucket, key, version }) => format!("{bucket} {key:?} {version:?}"),
            Err(error) => error.code.as_str().to_owned(),
        }
    }

    #[test]
    fn forms() {
        assert_eq!(source("bucket/key"), r#"bucket "key" Latest"#);
        assert_eq!(source("/bucket/a/b"), r#"bucket "a/b" Latest"#);
        assert_eq!(source("bucket//a"), r#"bucket "/a" Latest"#);
        assert_eq!(source("bucket%2Fa%20b%3Fc+d%2B"), r#"bucket "a b?c d+" Latest"#);
        assert_eq!(source("bucket/key?versionId=null"), r#"bucket "key" Null"#);
        assert_eq!(source("bucket/key%3FversionId=null"), r#"bucket "key?versionId=null" Latest"#);
        assert_eq!(source("bucket/key?versionId=xyz"), "InvalidArgument");
        assert_eq!(source("bucket"), "InvalidArgument");
        assert_eq!(source("bucket/"), "InvalidArgument");
        assert_eq!(source("bucket/%zz"), "InvalidArgument");
        assert_eq!(source("Bucket/key"), "InvalidBucketName");
        assert_eq!(source("arn:aws:s3:::bucket/key"), "NotImplemented");
        let version = CopySource::parse("bucket/k?versionId=00112233445566778899aabbccddeeff").unwrap().version;
        assert!(matches!(version, VersionSelector::Id(_)));
    }

    #[test]
    fn renames_stay_in_the_bucket() {
        let bucket = BucketName::parse("bucket").unwrap();
        assert_eq!(rename_source("a%20b+c%2B", &bucket).unwrap(), "a b c+");
        assert_eq!(rename_source("/bucket/a", &bucket).unwrap(), "a");
        assert_eq!(rename_source("bucket/a", &bucket).unwrap(), "bucket/a");
        assert!(rename_source("/bucket/", &bucket).is_err());
    }

    #[test]
    fn replies() {
        let etag = ETag { md5: [7; 16], parts: None };
        let checksum =
            Checksum { algorithm: ChecksumAlgorithm::Crc32c, kind: ChecksumType::FullObject, value: vec![0; 4] };
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <CopyObjectResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><LastModified>2009-10-12T17:50:30.000Z</LastModified><ETag>&quot;07070707070707070707070707070707&quot;</ETag><ChecksumType>FULL_OBJECT</ChecksumType><ChecksumCRC32C>AAAAAA==</ChecksumCRC32C></CopyObjectResult>"#]].assert_eq(&object_copied(&etag, 1_255_369_830_999, Some(&checksum)));
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <CopyPartResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><LastModified>2009-10-12T17:50:30.000Z</LastModified><ETag>&quot;07070707070707070707070707070707&quot;</ETag></CopyPartResult>"#]].assert_eq(&part_copied([7; 16], 1_255_369_830_999, None));
        expect![[r#"
            <?xml version="1.0" encoding="UTF-8"?>
            <PostResponse><Location>http://localhost/b/k%20</Location><Bucket>b</Bucket><Key>k </Key><ETag>&quot;07070707070707070707070707070707&quot;</ETag></PostResponse>"#]].assert_eq(&form_uploaded("http://localhost/b/k%20", "b", "k ", &etag));
    }
}
