//! The actions that a policy can allow or deny. Actions marked `reserved` are available only to the account that owns
//! the bucket.

use std::sync::LazyLock;

use onggi_types::format::Level;

use crate::wildcard;

macro_rules! actions {
    (@level) => { Level::FIRST };
    (@level $level:literal) => { Level($level) };
    (@reserved) => { false };
    (@reserved $reserved:ident) => { true };
    ($($name:ident $scope:ident $(level $level:literal)? $(, $reserved:ident)?;)*) => {
        /// Actions have the names that AWS gives them, without `s3:`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Action { $($name,)* }

        impl Action {
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            pub fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }

            pub fn scope(self) -> Scope {
                match self { $(Self::$name => Scope::$scope,)* }
            }

            /// Returns the format level of the first release that knows the action.
            pub fn level(self) -> Level {
                match self { $(Self::$name => actions!(@level $($level)?),)* }
            }

            /// Returns whether the action is reserved for the bucket's account. A policy can deny it to the owner, but
            /// cannot grant it to anybody else.
            pub fn is_reserved(self) -> bool {
                match self { $(Self::$name => actions!(@reserved $($reserved)?),)* }
            }
        }
    };
}

/// The resource that an action applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    Object,
    Bucket,
    /// The bucket, filtered by a prefix and a delimiter.
    Listing,
    /// Actions that a bucket cannot decide, because it need not exist yet.
    Service,
    /// These actions begin with `kms:`.
    NamedKey,
    /// These actions begin with `sts:`.
    Role,
}

actions! {
    GetObject Object;
    GetObjectVersion Object;
    GetObjectAttributes Object;
    GetObjectVersionAttributes Object;
    GetObjectTagging Object;
    GetObjectVersionTagging Object;

    PutObject Object;
    PutObjectTagging Object;
    PutObjectVersionTagging Object;
    AbortMultipartUpload Object;
    ListMultipartUploadParts Object;

    DeleteObject Object;
    DeleteObjectVersion Object;
    DeleteObjectTagging Object;
    DeleteObjectVersionTagging Object;

    ListBucket Listing;
    ListBucketVersions Listing;
    ListBucketMultipartUploads Listing;
    GetBucketLocation Bucket;

    GetBucketAcl Bucket level 2;
    PutBucketAcl Bucket level 2;
    GetObjectAcl Object level 2;
    GetObjectVersionAcl Object level 2;
    PutObjectAcl Object level 2;
    PutObjectVersionAcl Object level 2;
    RestoreObject Object level 4;

    BypassGovernanceRetention Object level 2, reserved;
    GetObjectLegalHold Object level 2, reserved;
    GetObjectRetention Object level 2, reserved;
    PutObjectLegalHold Object level 2, reserved;
    PutObjectRetention Object level 2, reserved;
    RenameObject Object level 2, reserved;

    // No request needs these actions. Denying one of them forbids a replication rule.
    GetObjectVersionForReplication Object level 3, reserved;
    ReplicateDelete Object level 3, reserved;
    ReplicateObject Object level 3, reserved;
    ReplicateTags Object level 3, reserved;

    ListTagsForResource Bucket level 3, reserved;
    TagResource Bucket level 3, reserved;
    UntagResource Bucket level 3, reserved;

    // For watching the events of one bucket, and of all. Amazon S3 has neither.
    ListenBucketNotification Bucket level 3, reserved;
    ListenNotification Service level 3, reserved;

    AssumeRole Role level 3, reserved;
    AssumeRoleWithWebIdentity Role level 3, reserved;
    TagSession Role level 3, reserved;
    GetFederationToken Role level 4, reserved;

    Decrypt NamedKey level 2, reserved;
    GenerateDataKey NamedKey level 2, reserved;

    CreateBucket Service level 2, reserved;
    ListAllMyBuckets Service level 2, reserved;

    DeleteBucket Bucket level 2, reserved;
    DeleteBucketPolicy Bucket level 2, reserved;
    DeleteBucketWebsite Bucket level 2, reserved;
    GetAccelerateConfiguration Bucket level 2, reserved;
    GetBucketCORS Bucket level 2, reserved;
    GetBucketLogging Bucket level 2, reserved;
    GetBucketNotification Bucket level 2, reserved;
    GetBucketObjectLockConfiguration Bucket level 2, reserved;
    GetBucketOwnershipControls Bucket level 2, reserved;
    GetBucketPolicy Bucket level 2, reserved;
    GetBucketPolicyStatus Bucket level 2, reserved;
    GetBucketPublicAccessBlock Bucket level 2, reserved;
    GetBucketRequestPayment Bucket level 2, reserved;
    GetBucketTagging Bucket level 2, reserved;
    GetBucketVersioning Bucket level 2, reserved;
    GetBucketWebsite Bucket level 2, reserved;
    GetEncryptionConfiguration Bucket level 2, reserved;
    GetLifecycleConfiguration Bucket level 2, reserved;
    GetReplicationConfiguration Bucket level 2, reserved;
    PutAccelerateConfiguration Bucket level 4, reserved;
    PutBucketCORS Bucket level 2, reserved;
    PutBucketLogging Bucket level 2, reserved;
    PutBucketNotification Bucket level 2, reserved;
    PutBucketObjectLockConfiguration Bucket level 2, reserved;
    PutBucketOwnershipControls Bucket level 2, reserved;
    PutBucketPolicy Bucket level 2, reserved;
    PutBucketPublicAccessBlock Bucket level 2, reserved;
    PutBucketRequestPayment Bucket level 4, reserved;
    PutBucketTagging Bucket level 2, reserved;
    PutBucketVersioning Bucket level 2, reserved;
    PutBucketWebsite Bucket level 2, reserved;
    PutEncryptionConfiguration Bucket level 2, reserved;
    PutLifecycleConfiguration Bucket level 2, reserved;
    PutReplicationConfiguration Bucket level 2, reserved;
}

impl Action {
    /// Returns whether the action writes, renames or deletes an object, and not only changes its details.
    pub fn changes_object(self) -> bool {
        matches!(self, Self::PutObject | Self::RenameObject | Self::DeleteObject | Self::DeleteObjectVersion)
    }

    /// Returns whether policies could name the action in any statement before a request needed it.
    pub fn was_unused(self) -> bool {
        matches!(self, Self::PutAccelerateConfiguration | Self::PutBucketRequestPayment | Self::RestoreObject)
    }

    fn service(self) -> &'static str {
        match self.scope() {
            Scope::NamedKey => "kms",
            Scope::Role => "sts",
            Scope::Object | Scope::Bucket | Scope::Listing | Scope::Service => "s3",
        }
    }

    /// Returns the actions that match `SERVICE:NAME` or `*`. Case is ignored, so that a Deny in lower case is effective.
    pub fn matching(pattern: &str) -> Vec<Self> {
        static NAMES: LazyLock<Vec<(Action, String)>> = LazyLock::new(|| {
            let named =
                |action: &Action| (*action, format!("{}:{}", action.service(), action.name().to_ascii_lowercase()));
            Action::ALL.iter().map(named).collect()
        });
        let pattern = pattern.to_ascii_lowercase();
        let has_wildcards = pattern.contains(['*', '?']);
        let is_named = |name: &str| if has_wildcards { wildcard::matches(&pattern, name) } else { pattern == name };
        NAMES.iter().filter(|(_, name)| is_named(name)).map(|(action, _)| *action).collect()
    }
}

/// Amazon S3 actions on buckets and objects whose operations Onggi does not implement, or authorizes with another
/// action.
const UNUSED: &str = "CreateBucketMetadataTableConfiguration DeleteBucketMetadataTableConfiguration \
    GetAnalyticsConfiguration GetBucketAbac GetBucketMetadataTableConfiguration GetIntelligentTieringConfiguration \
    GetInventoryConfiguration GetMetricsConfiguration GetObjectTorrent GetObjectVersionTorrent InitiateReplication \
    ObjectOwnerOverrideToBucketOwner PauseReplication PutAnalyticsConfiguration PutBucketAbac \
    PutIntelligentTieringConfiguration \
    PutInventoryConfiguration PutMetricsConfiguration UpdateObjectEncryption";

/// Returns whether the pattern names an action of Amazon S3 that no request needs here.
pub fn is_unused(pattern: &str) -> bool {
    let pattern = pattern.to_ascii_lowercase();
    UNUSED.split(' ').any(|name| wildcard::matches(&pattern, &format!("s3:{}", name.to_ascii_lowercase())))
}
