//! The table of all operations of Amazon S3: how a request selects each operation, and how Onggi answers it. The router
//! uses this table, and docs/s3/compatibility.md is generated from it.
//!
//! Invariant: requests that are not in the table are refused, and never handled by a write or a listing.

use Marker::{CopySource, Form, ListType2, OtherEndpoint, Plain, Query, QueryWith, TagsByArn};
use Support::{AlwaysEmpty, Enforced, NotImplemented};
use futures::future::BoxFuture;
use onggi_formats::http::xml_writer::XmlWriter;
use onggi_services::Services;
use onggi_services::access::policy::Action;

use crate::bucket::{
    self, access, acl, cors, encryption, fixed, lifecycle, logging, notification, replication, tagging, versioning,
    website,
};
use crate::error::{Result, S3Error};
use crate::object::{self, attributes, copy, delete, list, list_uploads, list_versions, multipart, read, write};
use crate::object_lock;
use crate::reply::{self, Reply};
use crate::request::Request;
use crate::request_fields::Document;

/// The kind of resource that the path names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    Service,
    Bucket,
    Object,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Get,
    Head,
    Put,
    Post,
    Delete,
    Options,
}

/// The part of a request that distinguishes an operation from others with the same verb and scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Marker {
    /// The query has no sub-resource.
    Plain,
    /// The query has this sub-resource.
    Query(&'static str),
    /// The query has both names.
    QueryWith(&'static str, &'static str),
    /// `list-type=2`.
    ListType2,
    /// The request has an `x-amz-copy-source` header (and the sub-resource, if one is given).
    CopySource(Option<&'static str>),
    /// The body is a `multipart/form-data` form.
    Form,
    /// A request of S3 Control that specifies the bucket by its ARN (`router::target`).
    TagsByArn,
    /// No request to this endpoint selects the operation, because AWS serves it under another host name.
    OtherEndpoint,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    Enforced,
    /// The operation reads a setting that Onggi does not support, so the response is an empty document with this root
    /// element.
    AlwaysEmpty(&'static str),
    NotImplemented,
}

#[derive(Clone, Copy, Debug)]
pub struct Row {
    pub operation: Operation,
    pub verb: Verb,
    pub scope: Scope,
    pub marker: Marker,
    pub support: Support,
    /// The actions that a bucket policy or an ACL must allow a restricted caller: for the latest version, and for a
    /// specified one if that differs. Empty if nothing can allow the operation.
    pub policy: &'static [&'static [Action]],
    /// The XML document in the body, if there is one.
    pub document: Option<Document>,
}

/// Each operation is one row: its name, verb, scope and marker; then `=>` and its function, with its `policy` and
/// `document` (see `Row`). A row without a function has its `Support`, and may have a `policy`.
macro_rules! operations {
    (@support) => { Support::Enforced };
    (@support $support:expr) => { $support };
    (@document) => { None };
    (@document $document:path) => { Some($document) };
    ($(
        $name:ident $verb:ident $scope:ident $marker:expr $(, $support:expr $(, policy [$($reserved:ident)*])?)?
        $(=> $run:path $(, policy $([$($action:ident)*])+)? $(, document $document:path)?)?;
    )*) => {
        /// The names are those of AWS. `PostObject` and `Preflight` are HTTP requests without an SDK operation.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Operation { $($name,)* }

        impl Operation {
            pub const TABLE: &'static [Row] = &[$(Row {
                operation: Operation::$name,
                verb: Verb::$verb,
                scope: Scope::$scope,
                marker: $marker,
                support: operations!(@support $($support)?),
                policy: &[$($(&[$(Action::$reserved,)*],)?)? $($($(&[$(Action::$action,)*],)+)?)?],
                document: operations!(@document $($($document)?)?),
            },)*];

            pub fn name(self) -> &'static str {
                match self { $(Operation::$name => stringify!($name),)* }
            }

            /// Runs the operation for an authenticated principal. PostObject and Preflight are handled elsewhere,
            /// because they authenticate differently. Each future is boxed, so that not every request has to move a
            /// future of the largest operation's size.
            pub fn run(self, services: &Services, request: Request) -> BoxFuture<'_, Result<Reply>> {
                match self {
                    $($(Operation::$name => Box::pin($run(services, request)),)?)*
                    unsupported => Box::pin(answer_unsupported(services, unsupported, request)),
                }
            }
        }
    };
}

operations! {
    // Service.
    ListBuckets Get Service Plain => bucket::list_buckets;
    ListDirectoryBuckets Get Service OtherEndpoint, NotImplemented;

    // Buckets.
    CreateBucket Put Bucket Plain => bucket::create_bucket, document bucket::DOCUMENT;
    HeadBucket Head Bucket Plain => bucket::head_bucket, policy [ListBucket];
    DeleteBucket Delete Bucket Plain => bucket::delete_bucket, policy [DeleteBucket];
    ListObjects Get Bucket Plain => list::list_objects, policy [ListBucket];
    ListObjectsV2 Get Bucket ListType2 => list::list_objects_v2, policy [ListBucket];
    ListObjectVersions Get Bucket Query("versions") => list_versions::list_object_versions, policy [ListBucketVersions];
    ListMultipartUploads Get Bucket Query("uploads")
        => list_uploads::list_multipart_uploads, policy [ListBucketMultipartUploads];
    DeleteObjects Post Bucket Query("delete") => delete::delete_objects, policy [], document delete::DOCUMENT;
    PostObject Post Bucket Form, Enforced;
    GetBucketLocation Get Bucket Query("location") => bucket::get_bucket_location, policy [GetBucketLocation];
    GetBucketVersioning Get Bucket Query("versioning")
        => versioning::get_bucket_versioning, policy [GetBucketVersioning];
    PutBucketVersioning Put Bucket Query("versioning")
        => versioning::put_bucket_versioning, policy [PutBucketVersioning], document versioning::DOCUMENT;
    GetBucketTagging Get Bucket Query("tagging") => tagging::get_bucket_tagging, policy [GetBucketTagging];
    PutBucketTagging Put Bucket Query("tagging")
        => tagging::put_bucket_tagging, policy [PutBucketTagging], document tagging::DOCUMENT;
    DeleteBucketTagging Delete Bucket Query("tagging") => tagging::delete_bucket_tagging, policy [PutBucketTagging];
    ListTagsForResource Get Bucket TagsByArn => tagging::list_tags_for_resource, policy [GetBucketTagging];
    TagResource Post Bucket TagsByArn
        => tagging::tag_resource, policy [PutBucketTagging], document tagging::RESOURCE_DOCUMENT;
    UntagResource Delete Bucket TagsByArn => tagging::untag_resource, policy [PutBucketTagging];
    GetBucketCors Get Bucket Query("cors") => cors::get_bucket_cors, policy [GetBucketCORS];
    PutBucketCors Put Bucket Query("cors") => cors::put_bucket_cors, policy [PutBucketCORS], document cors::DOCUMENT;
    DeleteBucketCors Delete Bucket Query("cors") => cors::delete_bucket_cors, policy [PutBucketCORS];
    GetBucketPolicy Get Bucket Query("policy") => access::get_bucket_policy, policy [GetBucketPolicy];
    PutBucketPolicy Put Bucket Query("policy") => access::put_bucket_policy, policy [PutBucketPolicy];
    DeleteBucketPolicy Delete Bucket Query("policy") => access::delete_bucket_policy, policy [DeleteBucketPolicy];
    GetBucketPolicyStatus Get Bucket Query("policyStatus")
        => access::get_bucket_policy_status, policy [GetBucketPolicyStatus];
    GetPublicAccessBlock Get Bucket Query("publicAccessBlock")
        => access::get_public_access_block, policy [GetBucketPublicAccessBlock];
    PutPublicAccessBlock Put Bucket Query("publicAccessBlock")
        => access::put_public_access_block, policy [PutBucketPublicAccessBlock], document access::BLOCK_DOCUMENT;
    DeletePublicAccessBlock Delete Bucket Query("publicAccessBlock")
        => access::delete_public_access_block, policy [PutBucketPublicAccessBlock];
    GetBucketOwnershipControls Get Bucket Query("ownershipControls")
        => access::get_bucket_ownership_controls, policy [GetBucketOwnershipControls];
    PutBucketOwnershipControls Put Bucket Query("ownershipControls")
        => access::put_bucket_ownership_controls,
        policy [PutBucketOwnershipControls], document access::OWNERSHIP_DOCUMENT;
    DeleteBucketOwnershipControls Delete Bucket Query("ownershipControls")
        => access::delete_bucket_ownership_controls, policy [PutBucketOwnershipControls];
    GetBucketLifecycleConfiguration Get Bucket Query("lifecycle")
        => lifecycle::get_bucket_lifecycle_configuration, policy [GetLifecycleConfiguration];
    PutBucketLifecycleConfiguration Put Bucket Query("lifecycle")
        => lifecycle::put_bucket_lifecycle_configuration,
        policy [PutLifecycleConfiguration], document lifecycle::DOCUMENT;
    DeleteBucketLifecycle Delete Bucket Query("lifecycle")
        => lifecycle::delete_bucket_lifecycle, policy [PutLifecycleConfiguration];
    GetBucketNotificationConfiguration Get Bucket Query("notification")
        => notification::get_bucket_notification_configuration, policy [GetBucketNotification];
    PutBucketNotificationConfiguration Put Bucket Query("notification")
        => notification::put_bucket_notification_configuration,
        policy [PutBucketNotification], document notification::DOCUMENT;
    GetBucketReplication Get Bucket Query("replication")
        => replication::get_bucket_replication, policy [GetReplicationConfiguration];
    PutBucketReplication Put Bucket Query("replication")
        => replication::put_bucket_replication, policy [PutReplicationConfiguration], document replication::DOCUMENT;
    DeleteBucketReplication Delete Bucket Query("replication")
        => replication::delete_bucket_replication, policy [PutReplicationConfiguration];
    GetObjectLockConfiguration Get Bucket Query("object-lock")
        => object_lock::get_object_lock_configuration, policy [GetBucketObjectLockConfiguration];
    PutObjectLockConfiguration Put Bucket Query("object-lock")
        => object_lock::put_object_lock_configuration,
        policy [PutBucketObjectLockConfiguration], document object_lock::DOCUMENT;
    GetBucketEncryption Get Bucket Query("encryption")
        => encryption::get_bucket_encryption, policy [GetEncryptionConfiguration];
    PutBucketEncryption Put Bucket Query("encryption")
        => encryption::put_bucket_encryption, policy [PutEncryptionConfiguration], document encryption::DOCUMENT;
    DeleteBucketEncryption Delete Bucket Query("encryption")
        => encryption::delete_bucket_encryption, policy [PutEncryptionConfiguration];
    GetBucketLogging Get Bucket Query("logging") => logging::get_bucket_logging, policy [GetBucketLogging];
    PutBucketLogging Put Bucket Query("logging")
        => logging::put_bucket_logging, policy [PutBucketLogging], document logging::DOCUMENT;
    GetBucketWebsite Get Bucket Query("website") => website::get_bucket_website, policy [GetBucketWebsite];
    PutBucketWebsite Put Bucket Query("website")
        => website::put_bucket_website, policy [PutBucketWebsite], document website::DOCUMENT;
    DeleteBucketWebsite Delete Bucket Query("website")
        => website::delete_bucket_website, policy [DeleteBucketWebsite];
    GetBucketAcl Get Bucket Query("acl") => acl::get_bucket_acl, policy [GetBucketAcl];
    PutBucketAcl Put Bucket Query("acl")
        => acl::put_bucket_acl, policy [PutBucketAcl], document acl::DOCUMENT;
    GetBucketRequestPayment Get Bucket Query("requestPayment")
        => fixed::get_bucket_request_payment, policy [GetBucketRequestPayment];
    PutBucketRequestPayment Put Bucket Query("requestPayment")
        => fixed::put_bucket_request_payment, policy [PutBucketRequestPayment], document fixed::PAYMENT_DOCUMENT;

    // Objects.
    GetObject Get Object Plain => read::get_object, policy [GetObject] [GetObjectVersion];
    HeadObject Head Object Plain => read::head_object, policy [GetObject] [GetObjectVersion];
    PutObject Put Object Plain => write::put_object, policy [PutObject];
    // Access to the source of a copy is authorized later, once the source is known.
    CopyObject Put Object CopySource(None) => copy::copy_object, policy [PutObject];
    DeleteObject Delete Object Plain => delete::delete_object, policy [DeleteObject] [DeleteObjectVersion];
    GetObjectAttributes Get Object Query("attributes")
        => attributes::get_object_attributes,
        policy [GetObject GetObjectAttributes] [GetObjectVersion GetObjectVersionAttributes];
    GetObjectTagging Get Object Query("tagging")
        => object::tagging::get_object_tagging, policy [GetObjectTagging] [GetObjectVersionTagging];
    PutObjectTagging Put Object Query("tagging")
        => object::tagging::put_object_tagging,
        policy [PutObjectTagging] [PutObjectVersionTagging], document tagging::DOCUMENT;
    DeleteObjectTagging Delete Object Query("tagging")
        => object::tagging::delete_object_tagging, policy [DeleteObjectTagging] [DeleteObjectVersionTagging];
    RestoreObject Post Object Query("restore")
        => object::restore::restore_object, policy [RestoreObject], document object::restore::DOCUMENT;
    RenameObject Put Object Query("renameObject") => write::rename_object, policy [RenameObject PutObject DeleteObject];
    GetObjectRetention Get Object Query("retention") => object_lock::get_object_retention, policy [GetObjectRetention];
    PutObjectRetention Put Object Query("retention")
        => object_lock::put_object_retention, policy [PutObjectRetention], document object_lock::RETENTION_DOCUMENT;
    GetObjectLegalHold Get Object Query("legal-hold")
        => object_lock::get_object_legal_hold, policy [GetObjectLegalHold];
    PutObjectLegalHold Put Object Query("legal-hold")
        => object_lock::put_object_legal_hold, policy [PutObjectLegalHold], document object_lock::LEGAL_HOLD_DOCUMENT;
    GetObjectAcl Get Object Query("acl") => acl::get_object_acl, policy [GetObjectAcl] [GetObjectVersionAcl];
    PutObjectAcl Put Object Query("acl")
        => acl::put_object_acl, policy [PutObjectAcl] [PutObjectVersionAcl], document acl::DOCUMENT;

    // Multipart uploads.
    CreateMultipartUpload Post Object Query("uploads") => multipart::create_multipart_upload, policy [PutObject];
    UploadPart Put Object Query("uploadId") => multipart::upload_part, policy [PutObject];
    UploadPartCopy Put Object CopySource(Some("uploadId")) => copy::upload_part_copy, policy [PutObject];
    CompleteMultipartUpload Post Object Query("uploadId")
        => multipart::complete_multipart_upload, policy [PutObject], document multipart::DOCUMENT;
    AbortMultipartUpload Delete Object Query("uploadId")
        => multipart::abort_multipart_upload, policy [AbortMultipartUpload];
    ListParts Get Object Query("uploadId") => multipart::list_parts, policy [ListMultipartUploadParts];

    // Browsers send this before the actual request (Fetch standard, "CORS-preflight request").
    Preflight Options Object Plain, Enforced;

    // A setting that is not supported. Reading behaves as if it was never made, and it can only be turned off.
    GetBucketAccelerateConfiguration Get Bucket Query("accelerate"), AlwaysEmpty("AccelerateConfiguration"), policy [GetAccelerateConfiguration];
    PutBucketAccelerateConfiguration Put Bucket Query("accelerate")
        => fixed::put_bucket_accelerate_configuration,
        policy [PutAccelerateConfiguration], document fixed::ACCELERATE_DOCUMENT;

    // Not implemented: buckets.
    GetBucketAbac Get Bucket Query("abac"), NotImplemented;
    PutBucketAbac Put Bucket Query("abac"), NotImplemented;
    GetBucketDefaultStorageClass Get Bucket Query("default-storage-class"), NotImplemented;
    PutBucketDefaultStorageClass Put Bucket Query("default-storage-class"), NotImplemented;
    GetBucketAnalyticsConfiguration Get Bucket QueryWith("analytics", "id"), NotImplemented;
    ListBucketAnalyticsConfigurations Get Bucket Query("analytics"), NotImplemented;
    PutBucketAnalyticsConfiguration Put Bucket Query("analytics"), NotImplemented;
    DeleteBucketAnalyticsConfiguration Delete Bucket Query("analytics"), NotImplemented;
    GetBucketIntelligentTieringConfiguration Get Bucket QueryWith("intelligent-tiering", "id"), NotImplemented;
    ListBucketIntelligentTieringConfigurations Get Bucket Query("intelligent-tiering"), NotImplemented;
    PutBucketIntelligentTieringConfiguration Put Bucket Query("intelligent-tiering"), NotImplemented;
    DeleteBucketIntelligentTieringConfiguration Delete Bucket Query("intelligent-tiering"), NotImplemented;
    GetBucketInventoryConfiguration Get Bucket QueryWith("inventory", "id"), NotImplemented;
    ListBucketInventoryConfigurations Get Bucket Query("inventory"), NotImplemented;
    PutBucketInventoryConfiguration Put Bucket Query("inventory"), NotImplemented;
    DeleteBucketInventoryConfiguration Delete Bucket Query("inventory"), NotImplemented;
    GetBucketMetricsConfiguration Get Bucket QueryWith("metrics", "id"), NotImplemented;
    ListBucketMetricsConfigurations Get Bucket Query("metrics"), NotImplemented;
    PutBucketMetricsConfiguration Put Bucket Query("metrics"), NotImplemented;
    DeleteBucketMetricsConfiguration Delete Bucket Query("metrics"), NotImplemented;
    CreateBucketMetadataConfiguration Post Bucket Query("metadataConfiguration"), NotImplemented;
    GetBucketMetadataConfiguration Get Bucket Query("metadataConfiguration"), NotImplemented;
    DeleteBucketMetadataConfiguration Delete Bucket Query("metadataConfiguration"), NotImplemented;
    CreateBucketMetadataTableConfiguration Post Bucket Query("metadataTable"), NotImplemented;
    GetBucketMetadataTableConfiguration Get Bucket Query("metadataTable"), NotImplemented;
    DeleteBucketMetadataTableConfiguration Delete Bucket Query("metadataTable"), NotImplemented;
    UpdateBucketMetadataInventoryTableConfiguration Put Bucket Query("metadataInventoryTable"), NotImplemented;
    UpdateBucketMetadataAnnotationTableConfiguration Put Bucket Query("metadataAnnotationTable"), NotImplemented;
    UpdateBucketMetadataJournalTableConfiguration Put Bucket Query("metadataJournalTable"), NotImplemented;
    CreateSession Get Bucket Query("session"), NotImplemented;

    // Not implemented: objects.
    GetObjectAnnotation Get Object QueryWith("annotation", "annotationName"), NotImplemented;
    ListObjectAnnotations Get Object Query("annotation"), NotImplemented;
    PutObjectAnnotation Put Object Query("annotation"), NotImplemented;
    DeleteObjectAnnotation Delete Object Query("annotation"), NotImplemented;
    GetPart Get Object QueryWith("uploadId", "part"), NotImplemented;
    GetObjectTorrent Get Object Query("torrent"), NotImplemented;
    SelectObjectContent Post Object Query("select"), NotImplemented;
    UpdateObjectEncryption Put Object Query("encryption"), NotImplemented;
    WriteGetObjectResponse Post Service OtherEndpoint, NotImplemented;
}

/// Older names of AWS for the same requests.
pub const OLD_NAMES: &[(&str, Operation)] = &[
    ("GetBucketLifecycle", Operation::GetBucketLifecycleConfiguration),
    ("PutBucketLifecycle", Operation::PutBucketLifecycleConfiguration),
    ("GetBucketNotification", Operation::GetBucketNotificationConfiguration),
    ("PutBucketNotification", Operation::PutBucketNotificationConfiguration),
];

impl Operation {
    pub fn row(self) -> &'static Row {
        &Self::TABLE[self as usize]
    }

    /// Returns whether policy conditions may compare the values that the operation writes. Its function then authorizes
    /// it a second time, once those values are known (`authorize::reauthorize`).
    pub fn is_reauthorized(self) -> bool {
        matches!(
            self,
            Self::CreateBucket
                | Self::PutBucketAcl
                | Self::PutObject
                | Self::CopyObject
                | Self::CreateMultipartUpload
                | Self::UploadPartCopy
                | Self::PutObjectAcl
                | Self::PutObjectTagging
                | Self::PutObjectRetention
                | Self::PutObjectLegalHold
        )
    }

    /// Returns whether the operation belongs to S3 Control, which has a different error format.
    pub fn is_s3_control(self) -> bool {
        self.row().marker == TagsByArn
    }
}

/// Responds for settings that are not supported: reads behave as if the setting was never made, and everything else gets
/// status 501.
async fn answer_unsupported(services: &Services, operation: Operation, request: Request) -> Result<Reply> {
    let AlwaysEmpty(root) = operation.row().support else { return Err(S3Error::not_implemented(operation.name())) };
    services.buckets.get(&request.principal, request.bucket()?).await?;
    Ok(reply::xml(XmlWriter::root(root, |_| ())))
}

impl Marker {
    /// Returns the query parameter that is sufficient to select this marker.
    pub fn sub_resource(self) -> Option<&'static str> {
        match self {
            Query(name) | QueryWith(name, _) | CopySource(Some(name)) => Some(name),
            Plain | ListType2 | CopySource(None) | Form | TagsByArn | OtherEndpoint => None,
        }
    }
}
