//! One request for each row of the router's table, and the buckets and objects that it needs to succeed. Requests are
//! generated from the rows. An operation is named here only if it needs something more, such as a body.

use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::{ByteStream, DateTime};
use aws_sdk_s3::types::{
    BucketLifecycleConfiguration, BucketVersioningStatus, CorsConfiguration, CorsRule, DeleteMarkerReplication,
    DeleteMarkerReplicationStatus, Destination, ExpirationStatus, IndexDocument, LifecycleExpiration, LifecycleRule,
    LifecycleRuleFilter, ObjectLockLegalHoldStatus, ObjectLockMode, ObjectOwnership, OwnershipControls,
    OwnershipControlsRule, PublicAccessBlockConfiguration, ReplicationConfiguration, ReplicationRule,
    ReplicationRuleFilter, ReplicationRuleStatus, RestoreRequest, ServerSideEncryption, ServerSideEncryptionByDefault,
    ServerSideEncryptionConfiguration, ServerSideEncryptionRule, StorageClass, Tag, Tagging, VersioningConfiguration,
    WebsiteConfiguration,
};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use onggi_harness::until::until;
use onggi_s3::router::Operation;
use onggi_s3::router::operation::{Marker, Row, Scope, Support, Verb};

use super::wire::Wire;
use crate::support::{pattern, unique};

pub const BUCKET: &str = "bucket-one";
pub const OTHER_BUCKET: &str = "bucket-two";
const EMPTY_BUCKET: &str = "bucket-empty";
/// A bucket with replication, which prevents its versioning from being suspended. The versioning of `BUCKET` is
/// suspended.
const REPLICATED_BUCKET: &str = "bucket-followed";
/// A bucket with Object Lock, which also prevents its versioning from being suspended.
const LOCKED_BUCKET: &str = "bucket-locked";
const ROLE: &str = "arn:aws:iam::0:role/any";
const KEY: &str = "dir/key";
/// An object with a restored copy. A further restore of it leaves no work for a job, which would change records later.
const RESTORED_KEY: &str = "dir/restored";
const YEAR_2100_S: i64 = 4_102_444_800;
/// A lifecycle rule that applies only to keys which no test uses.
const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><Prefix>none/</Prefix><Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
/// A policy that allows access only to the owner.
const POLICY: &str = r#"{"Statement": {"Effect": "Allow", "Principal": {"AWS": "000000000001"}, "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket-one/*"}}"#;
const PART: &[u8] = b"part";

/// Ids that the requests of some rows need.
pub struct Fixture {
    pub upload: String,
    pub version: String,
}

impl Fixture {
    /// Creates the buckets and objects. Call it again after a request has deleted something that the next request
    /// needs.
    pub async fn prepare(client: &Client) -> Self {
        for bucket in [BUCKET, OTHER_BUCKET, EMPTY_BUCKET, REPLICATED_BUCKET] {
            let _ = client.create_bucket().bucket(bucket).send().await;
        }
        let default = ServerSideEncryptionByDefault::builder().sse_algorithm(ServerSideEncryption::Aes256).build();
        let rule =
            ServerSideEncryptionRule::builder().apply_server_side_encryption_by_default(default.unwrap()).build();
        let rules = ServerSideEncryptionConfiguration::builder().rules(rule).build().unwrap();
        for bucket in [BUCKET, REPLICATED_BUCKET] {
            let put = client.put_bucket_encryption().bucket(bucket).server_side_encryption_configuration(rules.clone());
            put.send().await.unwrap();
        }
        for bucket in [BUCKET, REPLICATED_BUCKET] {
            let enabled = VersioningConfiguration::builder().status(BucketVersioningStatus::Enabled).build();
            client.put_bucket_versioning().bucket(bucket).versioning_configuration(enabled).send().await.unwrap();
        }
        let markers = DeleteMarkerReplication::builder().status(DeleteMarkerReplicationStatus::Disabled).build();
        let rule = ReplicationRule::builder()
            .priority(1)
            .status(ReplicationRuleStatus::Enabled)
            .filter(ReplicationRuleFilter::builder().prefix("").build())
            .delete_marker_replication(markers)
            .destination(Destination::builder().bucket(format!("arn:aws:s3:::{BUCKET}")).build().unwrap());
        let rules = ReplicationConfiguration::builder().role(ROLE).rules(rule.build().unwrap()).build().unwrap();
        let put = client.put_bucket_replication().bucket(REPLICATED_BUCKET).replication_configuration(rules);
        put.send().await.unwrap();
        let _ = client.create_bucket().bucket(LOCKED_BUCKET).object_lock_enabled_for_bucket(true).send().await;
        let locked = client.put_object().bucket(LOCKED_BUCKET).key(KEY).body(ByteStream::from_static(b"locked"));
        let locked = locked
            .object_lock_mode(ObjectLockMode::Governance)
            .object_lock_retain_until_date(DateTime::from_secs(YEAR_2100_S));
        locked.object_lock_legal_hold_status(ObjectLockLegalHoldStatus::Off).send().await.unwrap();
        let body = ByteStream::from_static(b"an object");
        let put = client.put_object().bucket(BUCKET).key(KEY).tagging("a=1").body(body).send().await.unwrap();
        let version = put.version_id.unwrap();
        prepare_restored(client).await;
        let tag = Tag::builder().key("a").value("1").build().unwrap();
        let tags = Tagging::builder().tag_set(tag).build().unwrap();
        client.put_bucket_tagging().bucket(BUCKET).tagging(tags).send().await.unwrap();
        let rule = CorsRule::builder().allowed_methods("GET").allowed_origins("https://a.example").build().unwrap();
        let cors = CorsConfiguration::builder().cors_rules(rule).build().unwrap();
        client.put_bucket_cors().bucket(BUCKET).cors_configuration(cors).send().await.unwrap();
        let rule = LifecycleRule::builder()
            .status(ExpirationStatus::Enabled)
            .filter(LifecycleRuleFilter::builder().prefix("none/").build())
            .expiration(LifecycleExpiration::builder().days(1).build());
        let rules = BucketLifecycleConfiguration::builder().rules(rule.build().unwrap()).build().unwrap();
        let put = client.put_bucket_lifecycle_configuration().bucket(BUCKET).lifecycle_configuration(rules);
        put.send().await.unwrap();
        client.put_bucket_policy().bucket(BUCKET).policy(POLICY).send().await.unwrap();
        let block = PublicAccessBlockConfiguration::builder().block_public_acls(true).build();
        let put = client.put_public_access_block().bucket(BUCKET).public_access_block_configuration(block);
        put.send().await.unwrap();
        let rule = OwnershipControlsRule::builder().object_ownership(ObjectOwnership::BucketOwnerEnforced).build();
        let controls = OwnershipControls::builder().rules(rule.unwrap()).build().unwrap();
        client.put_bucket_ownership_controls().bucket(BUCKET).ownership_controls(controls).send().await.unwrap();
        let index = IndexDocument::builder().suffix("index.html").build().unwrap();
        let website = WebsiteConfiguration::builder().index_document(index).build();
        client.put_bucket_website().bucket(BUCKET).website_configuration(website).send().await.unwrap();
        let upload = client.create_multipart_upload().bucket(BUCKET).key(KEY).send().await.unwrap();
        let upload = upload.upload_id().unwrap().to_owned();
        let part = ByteStream::from_static(PART);
        let parts = client.upload_part().bucket(BUCKET).key(KEY).upload_id(&upload).part_number(1);
        parts.body(part).send().await.unwrap();
        Self { upload, version }
    }

    /// Returns the unsigned request of a row. Returns `None` for requests with another kind of authentication (forms
    /// and preflight requests), and for requests that are never sent to this endpoint.
    pub fn request(&self, row: &Row, host: &str) -> Option<Wire> {
        if matches!(row.marker, Marker::Form | Marker::OtherEndpoint) || row.operation == Operation::Preflight {
            return None;
        }
        let bucket = match row.operation {
            Operation::CreateBucket => unique("new-bucket"),
            Operation::DeleteBucket => EMPTY_BUCKET.to_owned(),
            Operation::PutBucketReplication | Operation::GetBucketReplication | Operation::DeleteBucketReplication => {
                REPLICATED_BUCKET.to_owned()
            }
            Operation::GetObjectLockConfiguration
            | Operation::PutObjectLockConfiguration
            | Operation::GetObjectRetention
            | Operation::PutObjectRetention
            | Operation::GetObjectLegalHold
            | Operation::PutObjectLegalHold => LOCKED_BUCKET.to_owned(),
            _ => BUCKET.to_owned(),
        };
        let key = match row.operation {
            Operation::CopyObject | Operation::RenameObject => "dir/target",
            Operation::RestoreObject => RESTORED_KEY,
            _ => KEY,
        };
        let mut wire = Wire { method: format!("{:?}", row.verb).to_ascii_uppercase(), ..Wire::default() };
        wire.path = match row.scope {
            Scope::Service => "/".to_owned(),
            Scope::Bucket => format!("/{bucket}"),
            Scope::Object => format!("/{bucket}/{key}"),
        };
        wire.set_header("host", host);
        let named = |name: &str| if name == "uploadId" { self.upload.clone() } else { String::new() };
        match row.marker {
            Marker::Query(name) | Marker::CopySource(Some(name)) => wire.set_parameter(name, named(name)),
            Marker::QueryWith(name, second) => {
                wire.set_parameter(name, "");
                wire.set_parameter(second, "1");
            }
            Marker::ListType2 => wire.set_parameter("list-type", "2"),
            Marker::TagsByArn => {
                wire.path = format!("/v20180820/tags/arn%3Aaws%3As3%3A%3A%3A{bucket}");
                wire.set_header("x-amz-account-id", "000000000000");
            }
            Marker::Plain | Marker::CopySource(None) | Marker::Form | Marker::OtherEndpoint => {}
        }
        if matches!(row.marker, Marker::CopySource(_)) {
            wire.set_header("x-amz-copy-source", format!("/{BUCKET}/{KEY}"));
        }
        match row.operation {
            Operation::UploadPart => wire.set_parameter("partNumber", "1"),
            Operation::UploadPartCopy => wire.set_parameter("partNumber", "2"),
            Operation::GetObjectAttributes => wire.set_header("x-amz-object-attributes", "ETag"),
            Operation::RenameObject => wire.set_header("x-amz-rename-source", format!("/{BUCKET}/{KEY}")),
            Operation::PutObject => wire.set_header("x-amz-meta-color", "blue"),
            Operation::UntagResource => wire.set_parameter("tagKeys", "a"),
            Operation::PutBucketAcl | Operation::PutObjectAcl => wire.set_header("x-amz-acl", "private"),
            _ => {}
        }
        wire.body = body(row.operation);
        let is_document = row.support == Support::Enforced && matches!(row.verb, Verb::Put | Verb::Post);
        if is_document && matches!(wire.body.first(), Some(b'<' | b'{')) {
            wire.set_header("content-md5", STANDARD.encode(Md5::digest(&wire.body)));
        }
        Some(wire)
    }
}

async fn prepare_restored(client: &Client) {
    let head = || client.head_object().bucket(BUCKET).key(RESTORED_KEY).send();
    if head().await.is_err() {
        client.put_object().bucket(BUCKET).key(RESTORED_KEY).storage_class(StorageClass::Glacier).send().await.unwrap();
    }
    let request = RestoreRequest::builder().days(1).build();
    client.restore_object().bucket(BUCKET).key(RESTORED_KEY).restore_request(request).send().await.unwrap();
    until("the object is restored", async || head().await.unwrap().restore.unwrap().contains("expiry-date")).await;
}

fn body(operation: Operation) -> Vec<u8> {
    let document = match operation {
        // Two whole chunks and a part of one.
        Operation::PutObject | Operation::UploadPart => return pattern(20_000, 7),
        Operation::DeleteObjects => format!("<Delete><Object><Key>{KEY}</Key></Object></Delete>"),
        Operation::PutBucketVersioning => {
            "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>".to_owned()
        }
        Operation::PutBucketTagging | Operation::PutObjectTagging => {
            "<Tagging><TagSet><Tag><Key>b</Key><Value>2</Value></Tag></TagSet></Tagging>".to_owned()
        }
        Operation::TagResource => {
            "<TagResourceRequest><Tags><Tag><Key>c</Key><Value>3</Value></Tag></Tags></TagResourceRequest>".to_owned()
        }
        Operation::PutBucketCors => {
            let rule = "<AllowedMethod>PUT</AllowedMethod><AllowedOrigin>*</AllowedOrigin>";
            format!("<CORSConfiguration><CORSRule>{rule}</CORSRule></CORSConfiguration>")
        }
        Operation::PutBucketLifecycleConfiguration => LIFECYCLE.to_owned(),
        Operation::PutBucketNotificationConfiguration => "<NotificationConfiguration/>".to_owned(),
        Operation::PutBucketPolicy => POLICY.to_owned(),
        Operation::PutBucketLogging => {
            let target = format!("<TargetBucket>{OTHER_BUCKET}</TargetBucket><TargetPrefix/>");
            format!("<BucketLoggingStatus><LoggingEnabled>{target}</LoggingEnabled></BucketLoggingStatus>")
        }
        Operation::PutBucketWebsite => {
            let index = "<IndexDocument><Suffix>i.html</Suffix></IndexDocument>";
            format!("<WebsiteConfiguration>{index}</WebsiteConfiguration>")
        }
        Operation::PutBucketAccelerateConfiguration => {
            "<AccelerateConfiguration><Status>Suspended</Status></AccelerateConfiguration>".to_owned()
        }
        Operation::PutBucketRequestPayment => {
            "<RequestPaymentConfiguration><Payer>BucketOwner</Payer></RequestPaymentConfiguration>".to_owned()
        }
        Operation::PutPublicAccessBlock => "<PublicAccessBlockConfiguration/>".to_owned(),
        Operation::PutBucketEncryption => {
            let default = "<SSEAlgorithm>AES256</SSEAlgorithm>";
            let rule = format!("<ApplyServerSideEncryptionByDefault>{default}</ApplyServerSideEncryptionByDefault>");
            format!("<ServerSideEncryptionConfiguration><Rule>{rule}</Rule></ServerSideEncryptionConfiguration>")
        }
        Operation::PutBucketOwnershipControls => {
            let rule = "<Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule>";
            format!("<OwnershipControls>{rule}</OwnershipControls>")
        }
        Operation::PutBucketReplication => {
            let destination = format!("<Destination><Bucket>arn:aws:s3:::{BUCKET}</Bucket></Destination>");
            let rule = format!("<Rule><Prefix>a</Prefix><Status>Enabled</Status>{destination}</Rule>");
            format!("<ReplicationConfiguration><Role>{ROLE}</Role>{rule}</ReplicationConfiguration>")
        }
        Operation::PutObjectLockConfiguration => {
            "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>"
                .to_owned()
        }
        Operation::PutObjectRetention => {
            let until = "<RetainUntilDate>2100-01-01T00:00:00Z</RetainUntilDate>";
            format!("<Retention><Mode>GOVERNANCE</Mode>{until}</Retention>")
        }
        Operation::RestoreObject => "<RestoreRequest><Days>2</Days></RestoreRequest>".to_owned(),
        Operation::PutObjectLegalHold => "<LegalHold><Status>OFF</Status></LegalHold>".to_owned(),
        Operation::CompleteMultipartUpload => {
            let etag = hex::encode(Md5::digest(PART));
            let part = format!("<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>");
            format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>")
        }
        _ => String::new(),
    };
    document.into_bytes()
}
