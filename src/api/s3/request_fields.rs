//! Request fields: the headers, parameters and document elements of all requests of Amazon S3, and how each is handled.
//!
//! This module has the tables of headers and parameters, and all checks. The elements of a document are listed next to
//! its parser. docs/s3/requests.md shows them all, and `tests/clients/test_request_members.py` compares them with
//! Amazon's own model.
//!
//! Invariant: a field that asks for an effect either has that effect or is refused. A field that asks for no effect is
//! ignored, as in Amazon S3. Document elements that are not listed are refused.

use std::collections::HashMap;
use std::sync::LazyLock;

use Treatment::{Ignored, Invalid, Only, Refused, Supported};
use http::{HeaderName, HeaderValue};

use crate::error::{ErrorCode, Result, S3Error};
use crate::router::Operation::{
    self, AbortMultipartUpload, CompleteMultipartUpload, CopyObject, CreateBucket, CreateMultipartUpload, DeleteBucket,
    DeleteObject, DeleteObjectTagging, DeleteObjects, GetObject, GetObjectAcl, GetObjectAttributes, GetObjectLegalHold,
    GetObjectRetention, GetObjectTagging, HeadObject, ListBuckets, ListMultipartUploads, ListObjectVersions,
    ListObjects, ListObjectsV2, ListParts, PutBucketAcl, PutBucketLifecycleConfiguration,
    PutBucketNotificationConfiguration, PutBucketPolicy, PutBucketReplication, PutBucketVersioning, PutObject,
    PutObjectAcl, PutObjectLegalHold, PutObjectLockConfiguration, PutObjectRetention, PutObjectTagging, RenameObject,
    RestoreObject, UploadPart, UploadPartCopy,
};
use crate::router::Query;
use crate::xml::reader::{Element, malformed};

/// How a header or parameter is handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// It is supported.
    Supported,
    /// It is refused with status 501.
    Refused,
    /// It is refused with status 400, as on Amazon S3.
    Invalid,
    /// It is refused with status 501, except for these values, which describe the default behavior.
    Only(&'static [&'static str]),
    /// It is accepted without effect, for this reason.
    Ignored(&'static str),
}

/// A row of a table: the operations (empty means all), the names separated by spaces, and their treatment.
/// `x-amz-meta-` stands for all names with this prefix.
pub type Row = (&'static [Operation], &'static str, Treatment);

const WRITES: &[Operation] = &[PutObject, CopyObject, CreateMultipartUpload];
const READS: &[Operation] = &[GetObject, HeadObject];
/// The operations that accept encryption headers. Parts and completions may repeat the encryption of their upload.
const ENCRYPTED: &[Operation] =
    &[PutObject, CopyObject, CreateMultipartUpload, UploadPart, UploadPartCopy, CompleteMultipartUpload];
const COPIES: &[Operation] = &[CopyObject, UploadPartCopy];
const LISTINGS: &[Operation] = &[ListObjects, ListObjectsV2, ListObjectVersions];
/// The operations that create a new object under a key.
const CREATIONS: &[Operation] = &[PutObject, CopyObject, CreateMultipartUpload, RenameObject];

/// The treatment of a header in operations that it does not apply to. Some clients, such as ClickHouse, send the
/// headers of their uploads with every request.
const NOT_APPLICABLE: Treatment = Ignored("other operations make nothing that it describes");

/// The treatment of each header. The first row that matches the operation and the name applies.
pub const HEADERS: &[Row] = &[
    (&[], "Content-Length Content-MD5 x-amz-sdk-checksum-algorithm x-amz-expected-bucket-owner", Supported),
    (&[], "x-amz-request-payer", Ignored("no request costs anything")),
    (
        &[PutObject, CopyObject, CreateMultipartUpload, CreateBucket, PutBucketAcl, PutObjectAcl],
        "x-amz-acl x-amz-grant-full-control x-amz-grant-read x-amz-grant-read-acp x-amz-grant-write x-amz-grant-write-acp",
        Supported,
    ),
    (&[CreateBucket], "x-amz-object-ownership", Supported),
    (&[RenameObject], "x-amz-acl", Only(&["private", "bucket-owner-full-control", "bucket-owner-read"])),
    (WRITES, "x-amz-storage-class", Supported),
    (&[RenameObject], "x-amz-storage-class", Only(&["STANDARD"])),
    (
        &[RenameObject],
        "x-amz-grant-full-control x-amz-grant-read x-amz-grant-read-acp x-amz-grant-write x-amz-grant-write-acp",
        Refused,
    ),
    (ENCRYPTED, "x-amz-server-side-encryption", Only(&["AES256", "aws:kms"])),
    (ENCRYPTED, "x-amz-server-side-encryption-aws-kms-key-id x-amz-server-side-encryption-context", Supported),
    (ENCRYPTED, "x-amz-server-side-encryption-bucket-key-enabled", Ignored("every named key saves these calls")),
    (
        &[
            PutObject,
            CopyObject,
            CreateMultipartUpload,
            UploadPart,
            UploadPartCopy,
            CompleteMultipartUpload,
            ListParts,
            GetObject,
            HeadObject,
            GetObjectAttributes,
        ],
        "x-amz-server-side-encryption-customer-algorithm x-amz-server-side-encryption-customer-key \
         x-amz-server-side-encryption-customer-key-MD5",
        Supported,
    ),
    (
        COPIES,
        "x-amz-copy-source-server-side-encryption-customer-algorithm x-amz-copy-source-server-side-encryption-customer-key \
         x-amz-copy-source-server-side-encryption-customer-key-MD5",
        Supported,
    ),
    (READS, "x-amz-server-side-encryption", Invalid),
    (
        &[RenameObject],
        "x-amz-server-side-encryption x-amz-server-side-encryption-aws-kms-key-id x-amz-server-side-encryption-context \
         x-amz-object-lock-mode x-amz-object-lock-retain-until-date x-amz-object-lock-legal-hold",
        Refused,
    ),
    (&[PutObject], "x-amz-write-offset-bytes", Refused),
    // Servers that support it unpack an uploaded archive.
    (WRITES, "x-amz-meta-snowball-auto-extract", Only(&["false"])),
    // Objects.
    (
        WRITES,
        "Cache-Control Content-Disposition Content-Encoding Content-Language Content-Type Expires x-amz-meta- x-amz-tagging \
         x-amz-website-redirect-location x-amz-object-lock-mode x-amz-object-lock-retain-until-date x-amz-object-lock-legal-hold",
        Supported,
    ),
    (CREATIONS, "x-amz-object-lock-event-hold", Only(&["OFF"])),
    (CREATIONS, "x-amz-object-lock-event-hold-duration-days x-amz-object-lock-event-hold-duration-years", Refused),
    (
        &[PutObject, UploadPart, CompleteMultipartUpload],
        "x-amz-checksum-crc32 x-amz-checksum-crc32c x-amz-checksum-crc64nvme x-amz-checksum-md5 x-amz-checksum-sha1 \
         x-amz-checksum-sha256 x-amz-checksum-sha512 x-amz-checksum-xxhash3 x-amz-checksum-xxhash64 x-amz-checksum-xxhash128",
        Supported,
    ),
    (&[CopyObject, CreateMultipartUpload], "x-amz-checksum-algorithm", Supported),
    (&[CreateMultipartUpload, CompleteMultipartUpload], "x-amz-checksum-type", Supported),
    (&[CompleteMultipartUpload], "x-amz-mp-object-size", Supported),
    (&[PutObject, CopyObject, CompleteMultipartUpload, RenameObject], "If-Match If-None-Match", Supported),
    (&[AbortMultipartUpload], "x-amz-if-match-initiated-time", Supported),
    (
        COPIES,
        "x-amz-copy-source x-amz-copy-source-if-match x-amz-copy-source-if-none-match x-amz-copy-source-if-modified-since \
         x-amz-copy-source-if-unmodified-since x-amz-source-expected-bucket-owner",
        Supported,
    ),
    (&[UploadPartCopy], "x-amz-copy-source-range", Supported),
    (&[CopyObject], "x-amz-metadata-directive x-amz-tagging-directive", Supported),
    (&[CopyObject], "x-amz-object-annotation-directive", Ignored("no object has annotations")),
    (&[RenameObject], "x-amz-rename-source x-amz-rename-source-if-match x-amz-client-token", Supported),
    (
        &[RenameObject],
        "If-Modified-Since If-Unmodified-Since x-amz-rename-source-if-none-match x-amz-rename-source-if-modified-since \
         x-amz-rename-source-if-unmodified-since",
        Refused,
    ),
    (READS, "If-Match If-None-Match If-Modified-Since If-Unmodified-Since Range x-amz-checksum-mode", Supported),
    (&[GetObjectAttributes], "x-amz-object-attributes x-amz-max-parts x-amz-part-number-marker", Supported),
    (&[DeleteObject], "If-Match", Supported),
    (&[DeleteObject], "x-amz-if-match-last-modified-time x-amz-if-match-size", Refused),
    (&[DeleteObject, DeleteObjects, PutObjectRetention], "x-amz-bypass-governance-retention", Supported),
    (&[DeleteObject, DeleteObjects, PutBucketVersioning], "x-amz-mfa", Ignored("no bucket can ask for it")),
    (LISTINGS, "x-amz-optional-object-attributes", Supported),
    (&[DeleteObject], "x-minio-force-delete", Only(&["false"])),
    (&[PutObject, CreateMultipartUpload, DeleteObject], "x-amz-onggi-origin", Supported),
    (&[], "x-amz-onggi-origin", Refused),
    // Buckets.
    (&[DeleteBucket], "x-minio-force-delete", Supported),
    (&[CreateBucket], "x-amz-bucket-object-lock-enabled", Supported),
    (&[CreateBucket], "x-amz-bucket-namespace", Only(&["global"])),
    (&[PutObjectLockConfiguration, PutBucketReplication], "x-amz-bucket-object-lock-token", Ignored("none is needed")),
    (&[PutBucketPolicy], "x-amz-confirm-remove-self-bucket-access", Ignored("the owner can always change the policy")),
    (&[PutBucketLifecycleConfiguration], "x-amz-transition-default-minimum-object-size", Supported),
    (
        &[PutBucketNotificationConfiguration],
        "x-amz-skip-destination-validation",
        Ignored("no test message is sent to a destination"),
    ),
    // The headers of the rows above, in all other operations.
    (
        &[],
        "x-amz-acl x-amz-grant-full-control x-amz-grant-read x-amz-grant-read-acp x-amz-grant-write x-amz-grant-write-acp \
         x-amz-storage-class x-amz-object-ownership x-amz-object-attributes x-amz-object-annotation-directive \
         x-amz-object-lock-mode x-amz-object-lock-retain-until-date x-amz-object-lock-legal-hold x-amz-object-lock-event-hold \
         x-amz-object-lock-event-hold-duration-days x-amz-object-lock-event-hold-duration-years \
         x-amz-bucket-object-lock-enabled x-amz-bucket-object-lock-token x-amz-bucket-namespace x-amz-bucket-region",
        NOT_APPLICABLE,
    ),
    (
        &[],
        "x-amz-server-side-encryption x-amz-server-side-encryption-aws-kms-key-id x-amz-server-side-encryption-bucket-key-enabled \
         x-amz-server-side-encryption-context x-amz-server-side-encryption-customer-algorithm \
         x-amz-server-side-encryption-customer-key x-amz-server-side-encryption-customer-key-MD5 \
         x-amz-copy-source-server-side-encryption-customer-algorithm x-amz-copy-source-server-side-encryption-customer-key \
         x-amz-copy-source-server-side-encryption-customer-key-MD5",
        NOT_APPLICABLE,
    ),
    (&[], "x-minio-extract", Only(&["false"])),
];

/// Prefixes of headers that change what is stored, kept or deleted. They are refused unless `HEADERS` contains them, so
/// that new headers of AWS are not ignored. The last prefix is that of MinIO's SDKs.
const REFUSED_PREFIXES: [&str; 7] = [
    "x-amz-object-",
    "x-amz-bucket-",
    "x-amz-if-",
    "x-amz-grant-",
    "x-amz-server-side-encryption",
    "x-amz-copy-source-server-side-encryption",
    "x-minio-",
];

/// Parameters of operations. The sub-resources that select an operation are in the router's table.
pub const PARAMETERS: &[Row] = &[
    (&[], "AWSAccessKeyId Signature Expires content-md5 content-type", Supported),
    (
        &[ListObjects, ListObjectsV2, ListObjectVersions, ListMultipartUploads],
        "prefix delimiter encoding-type",
        Supported,
    ),
    (LISTINGS, "max-keys", Supported),
    (&[ListObjects], "marker", Supported),
    (&[ListObjectsV2], "list-type start-after continuation-token fetch-owner", Supported),
    (&[ListObjectVersions, ListMultipartUploads], "key-marker", Supported),
    (&[ListObjectVersions], "version-id-marker", Supported),
    (&[ListMultipartUploads], "upload-id-marker max-uploads", Supported),
    (&[ListBuckets], "prefix continuation-token max-buckets bucket-region", Supported),
    (&[ListParts], "max-parts part-number-marker", Supported),
    (&[ListParts, UploadPart, UploadPartCopy, CompleteMultipartUpload, AbortMultipartUpload], "uploadId", Supported),
    (&[GetObject, HeadObject, UploadPart, UploadPartCopy], "partNumber", Supported),
    (
        &[
            GetObject,
            HeadObject,
            DeleteObject,
            GetObjectAttributes,
            GetObjectAcl,
            PutObjectAcl,
            GetObjectTagging,
            PutObjectTagging,
            DeleteObjectTagging,
            GetObjectRetention,
            PutObjectRetention,
            GetObjectLegalHold,
            PutObjectLegalHold,
            RestoreObject,
        ],
        "versionId",
        Supported,
    ),
    (
        READS,
        "response-cache-control response-content-disposition response-content-encoding response-content-language \
         response-content-type response-expires",
        Supported,
    ),
    // Parameters of clients for other stores.
    (&[], "allow-unordered unsorted", Ignored("any order will do, and keys are sorted")),
    (&[], "metadata", Ignored("`mc` reads the metadata where a listing has none")),
    (&[ListBuckets, ListObjects], "events replication-metrics max-directory-buckets", Refused),
    (READS, "lambdaArn", Refused),
    // In Ceph this parameter appends to the object. Ignoring it would replace the object.
    (&[PutObject], "append", Refused),
];

/// An XML element's name, its supported child elements, and the child elements that Amazon S3 supports but Onggi
/// refuses, as it refuses all unknown elements. Only names with a `*` may be repeated.
pub type DocumentElement = (&'static str, &'static str, &'static str);

/// The elements of a document. The first one is the root.
pub type Document = &'static [DocumentElement];

pub const TAG: DocumentElement = ("Tag", "Key Value", "");

/// Checks the headers of any request, after its authentication.
pub fn check_headers<'a>(
    operation: Operation,
    headers: impl IntoIterator<Item = (&'a HeaderName, &'a HeaderValue)>,
) -> Result<()> {
    for (name, value) in headers {
        let name = name.as_str();
        let is_refused = match treatment(operation, name) {
            Some(Supported | Ignored(_)) => false,
            Some(Refused) => true,
            Some(Invalid) => {
                let message = format!("{name} header is not supported for this operation.");
                return Err(S3Error::invalid_argument(message, name, &String::from_utf8_lossy(value.as_bytes())));
            }
            Some(Only(values)) => !values.iter().any(|accepted| value == accepted),
            None => REFUSED_PREFIXES.iter().any(|prefix| name.starts_with(prefix)),
        };
        if !is_refused {
            continue;
        }
        return Err(match name {
            "x-amz-storage-class" => S3Error::new(ErrorCode::InvalidStorageClass)
                .field("StorageClassRequested", String::from_utf8_lossy(value.as_bytes())),
            _ => S3Error::header_not_implemented(name),
        });
    }
    Ok(())
}

/// The rows of `HEADERS`, indexed by lower-case header name, because every header of every request is looked up.
static ROWS_BY_HEADER: LazyLock<HashMap<String, Vec<&Row>>> = LazyLock::new(|| {
    let mut rows: HashMap<String, Vec<&Row>> = HashMap::new();
    for row in HEADERS {
        row.1.split(' ').for_each(|name| rows.entry(name.to_ascii_lowercase()).or_default().push(row));
    }
    rows
});

/// Returns how an operation treats a header, if the table lists it. `header` must be in lower case.
fn treatment(operation: Operation, header: &str) -> Option<Treatment> {
    let applies = |(operations, ..): &&&Row| operations.is_empty() || operations.contains(&operation);
    ROWS_BY_HEADER.get(header)?.iter().find(applies).map(|(_, _, treatment)| *treatment)
}

/// Returns whether any operation supports a parameter.
pub fn is_parameter(name: &str) -> bool {
    let supports = |(_, names, treatment): &Row| *treatment != Refused && names.split(' ').any(|known| known == name);
    PARAMETERS.iter().any(supports)
}

/// Refuses parameters that only other stores support.
pub fn check_parameters(operation: Operation, query: &Query) -> Result<()> {
    let is_refused = |name: &str| {
        let refuses = |(operations, names, treatment): &Row| {
            *treatment == Refused && operations.contains(&operation) && names.split(' ').any(|known| known == name)
        };
        PARAMETERS.iter().any(refuses)
    };
    match query.iter().find(|(name, _)| is_refused(name)) {
        Some((name, _)) => Err(S3Error::not_implemented(&format!("The parameter {name}"))),
        None => Ok(()),
    }
}

/// How a document says that a feature is off.
#[derive(Clone, Copy, Debug)]
pub enum Off {
    /// The element has this text, and no children.
    Text(&'static str),
    /// The element has `<Status>Disabled</Status>`.
    Disabled,
}

/// The elements of unsupported features, each with its parent. They are accepted if they turn the feature off, because
/// clients send them even then.
pub const ACCEPTED_IF_OFF: &[(&str, &str, Off)] = &[
    ("VersioningConfiguration", "ExcludedPrefixes", Off::Text("")),
    ("VersioningConfiguration", "ExcludeFolders", Off::Text("false")),
    ("LoggingEnabled", "TargetGrants", Off::Text("")),
    ("Retention", "EventHold", Off::Text("OFF")),
    ("Destination", "ReplicationTime", Off::Disabled),
    ("Destination", "Metrics", Off::Disabled),
    ("Rule", "DeleteReplication", Off::Disabled),
];

/// Checks a document whose root should be named `name`, and removes the elements that only turn a feature off. Like
/// Amazon S3, it also accepts other root names, which SDKs derive from their types (`CompletedMultipartUpload`).
pub fn check_document(root: &mut Element, name: &str) -> Result<()> {
    let with_root = |name: &str| {
        let mut documents = Operation::TABLE.iter().filter_map(|row| row.document);
        documents.find(|elements| elements.first().is_some_and(|(root, ..)| *root == name))
    };
    let Some(elements @ [(_, supported, refused), ..]) = with_root(name) else {
        return Err(S3Error::not_implemented(&format!("The document <{name}>")));
    };
    if root.name != name {
        let is_known = |child: &Element| {
            supported.split(' ').chain(refused.split(' ')).any(|name| name.trim_end_matches('*') == child.name)
        };
        // A document that was meant for something else must not replace a setting.
        if with_root(&root.name).is_some() || !root.children.iter().all(is_known) {
            return Err(malformed());
        }
        name.clone_into(&mut root.name);
    }
    remove_features_that_are_off(root);
    check_element(root, elements)
}

fn remove_features_that_are_off(parent: &mut Element) {
    let is_off = |child: &Element| {
        let row =
            ACCEPTED_IF_OFF.iter().find(|(parent_name, name, _)| *parent_name == parent.name && *name == child.name);
        row.is_some_and(|(.., off)| match off {
            Off::Text(text) => child.children.is_empty() && child.text.trim() == *text,
            Off::Disabled => child.text("Status") == Some("Disabled"),
        })
    };
    parent.children.retain(|child| !is_off(child));
    parent.children.iter_mut().for_each(remove_features_that_are_off);
}

fn check_element(element: &Element, elements: &[DocumentElement]) -> Result<()> {
    // An element that is not in the table contains only text.
    let supported = elements.iter().find(|(name, ..)| *name == element.name).map_or("", |(_, supported, _)| supported);
    for (index, child) in element.children.iter().enumerate() {
        match supported.split(' ').find(|name| name.trim_end_matches('*') == child.name) {
            Some(name) if name.ends_with('*') => {}
            Some(name) if element.children[..index].iter().any(|earlier| earlier.name == name) => {
                return Err(malformed());
            }
            Some(_) => {}
            None => return Err(S3Error::not_implemented(&format!("<{}> in <{}>", child.name, element.name))),
        }
        check_element(child, elements)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
