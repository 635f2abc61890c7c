//! The maximum length of every stored text, in one table, and the check that the services run on each command. An API
//! can check a text earlier, to answer with an error of its own protocol.
//! Invariant: each text of each command has a row, and records are changed only by commands. Nothing is checked on
//! reading, so longer texts from an older release can still be read.

use std::collections::HashMap;
use std::sync::LazyLock;

use crate::dialect::Dialect;
use crate::field::Field;
use crate::membership::text::{HOST_PORT_BYTES_MAX, ZONE_CHARS_MAX};

pub const USER_NAME_CHARACTERS: usize = 64;
pub const TEAM_NAME_CHARACTERS: usize = 100;
/// Purpose of a key, a sign-in or an app password, as an operator or user describes it.
pub const DESCRIPTION_BYTES: usize = 256;
/// Names of devices and of OAuth clients.
pub const CLIENT_NAME_CHARACTERS: usize = 100;
/// Users, groups, roles and managed policies of one account, together.
pub const IAM_USERS: usize = 5_000;
/// Once an account has this many limited keys, its IAM users get no further keys. AWS allows two for each IAM user.
pub const IAM_KEYS: usize = 2 * IAM_USERS;
pub const IAM_POLICIES: usize = 100;
/// Groups of an IAM user and policies attached to it, together.
pub const IAM_LINKS: usize = 20;
/// The most versions of a managed policy, as on AWS, where each version can have 6,144 characters.
pub const IAM_POLICY_VERSIONS: usize = 5;
pub const IAM_VERSIONS_BYTES: usize = 32 << 10;
/// Limit for all policies of an IAM user together, and for that of a limited key.
pub const IAM_POLICY_BYTES: usize = 20 << 10;
pub const IAM_NAME_BYTES: usize = 128;
pub const IAM_PATH_BYTES: usize = 512;
pub const NAMED_KEY_NAME_BYTES: usize = 128;
/// The most versions of a named key: enough for weekly rotation over twenty years.
pub const NAMED_KEY_VERSIONS: usize = 1000;
const WRAPPED_KEY_BYTES: usize = 512;
/// The longest encryption context, measured in Base64.
pub const ENCRYPTION_CONTEXT_BYTES: usize = 2048;
/// The longest refresh token of an identity provider. Some providers issue whole JSON Web Tokens.
pub const REFRESH_TOKEN_BYTES: usize = 8 << 10;
pub const REDIRECT_URI_BYTES: usize = 2000;
pub const ACCESS_KEY_BYTES: usize = 128;
pub const MINIO_ACCESS_KEY_BYTES: usize = 255;
/// In MinIO's dialect, the distinguished names of LDAP are names, too.
pub const MINIO_IAM_NAME_BYTES: usize = 512;
pub const SECRET_KEY_BYTES: usize = 256;
/// Argon2id as a PHC string.
pub const PASSWORD_HASH_BYTES: usize = 256;
pub const REGION_NAME_BYTES: usize = 63;
pub const HOST_PORT_BYTES: usize = HOST_PORT_BYTES_MAX;
pub const REGION_URLS: usize = 64;
pub const ZONE_CHARACTERS: usize = ZONE_CHARS_MAX;
pub const RELEASE_CHARACTERS: usize = 64;
pub const NOTIFICATION_TARGET_NAME_BYTES: usize = 64;
pub const TIERS: usize = 64;
pub const REMOTES: usize = 1000;
pub const REMOTE_NAME_BYTES: usize = 63;
/// Leaves half of the length of a key to the objects.
pub const REMOTE_PREFIX_BYTES: usize = OBJECT_KEY_BYTES / 2;

/// All WebDAV properties of an entry together.
pub const DAV_PROPERTIES_BYTES: usize = 8 << 10;
/// One drive holds at most this many WebDAV locks.
pub const DAV_LOCKS: usize = 200;

pub const BUCKET_NAME_BYTES: usize = 63;
/// The longest location constraint. Names of regions of Amazon S3 are a quarter as long.
pub const LOCATION_BYTES: usize = 128;
/// "General purpose bucket quotas" (Amazon S3 User Guide).
pub const BUCKETS_PER_USER: usize = 10_000;
/// "Creating object key names" (Amazon S3 User Guide).
pub const OBJECT_KEY_BYTES: usize = 1024;
/// `x-amz-client-token`.
pub const CLIENT_TOKEN_BYTES: usize = 64;
/// Names and values of `x-amz-meta-*` together ("User-defined object metadata").
pub const USER_METADATA_BYTES: usize = 2048;
/// `Content-Type`, and `mime_type` of a file.
pub const MEDIA_TYPE_BYTES: usize = 1024;
/// Limit for each other header that is returned with an object. Amazon S3 accepts 8 KB of headers in total.
pub const STORED_HEADER_BYTES: usize = 8 << 10;
/// In MinIO's dialect, the limit for each header of an object, and for its user metadata.
pub const MINIO_HEADER_BYTES: usize = 64 << 10;
pub const OBJECT_TAGS: usize = 10;
pub const BUCKET_TAGS: usize = 50;
pub const TAG_KEY_CHARACTERS: usize = 128;
pub const TAG_VALUE_CHARACTERS: usize = 256;
pub const RULE_ID_CHARACTERS: usize = 255;
pub const BUCKET_POLICY_BYTES: usize = 20 << 10;
/// Limit for the document that a client sends.
pub const CORS_BYTES: usize = 64 << 10;

/// Names of files and folders.
pub const ENTRY_NAME_BYTES: usize = 255;
pub const ENTRY_PATH_BYTES: usize = 4096;
pub const ENTRY_PATH_NAMES: usize = 100;
/// A page of a listing ends early when its paths have this many bytes. Only overlong paths, which moves could create
/// before format level 3, reach the limit.
pub const PAGE_PATH_BYTES: usize = 8 << 20;
pub const REVISION_LABEL_CHARACTERS: usize = 200;
pub const COMMENT_CHARACTERS: usize = 2000;

/// Error messages of other regions and notification targets. Longer ones are cut.
pub const FOREIGN_PROBLEM_BYTES: usize = 4096;

struct Row {
    /// Subject of the message "… is too long".
    subject: &'static str,
    bytes: usize,
    /// `Struct.field`, `Variant.field` or `Enum.Variant` of commands. A list counts as a whole.
    fields: &'static [&'static str],
}

const fn row(subject: &'static str, bytes: usize, fields: &'static [&'static str]) -> Row {
    Row { subject, bytes, fields }
}

/// Returns the most bytes that `count` characters take in UTF-8.
const fn characters(count: usize) -> usize {
    4 * count
}

const fn tags(count: usize) -> usize {
    count * characters(TAG_KEY_CHARACTERS + TAG_VALUE_CHARACTERS)
}

/// Number of bytes that sealing may add to a secret (`secret_box`).
const SEAL_BYTES: usize = 64;

// The subjects of the rows that have wider limits in MinIO's dialect.
const ACCESS_KEY: &str = "the access key";
const IAM_NAME: &str = "the name of the IAM user or policy";
const IAM_GROUPS: &str = "the list of IAM groups";

static TABLE: &[Row] = &[
    row("the name of the cluster", 64, &["InitializeCluster.cluster_name"]),
    // The folded form of a name may be longer than the name.
    row("the name of the team", 4 * characters(TEAM_NAME_CHARACTERS), &["TeamName.name", "TeamName.key"]),
    row(
        "the name of the space",
        4 * characters(USER_NAME_CHARACTERS),
        &["SpaceTitleRecord.text", "SpaceTitleRecord.key"],
    ),
    row(
        "the user name",
        characters(USER_NAME_CHARACTERS),
        &["CreateUser.name", "CreateSpace.name", "MirroredUser.name", "SignedIn.name", "CreateKeyAsAdmin.maker"],
    ),
    row(
        ACCESS_KEY,
        ACCESS_KEY_BYTES,
        &[
            "AccessKeyRecord.access_key",
            "UpdateAccessKey.access_key",
            "DeleteAccessKey.access_key",
            "RateSubject.AccessKey",
        ],
    ),
    row("the description", DESCRIPTION_BYTES, &["AccessKeyRecord.description"]),
    row(
        IAM_NAME,
        IAM_NAME_BYTES,
        &[
            "ChangeIamUser.name",
            "Create.id",
            "IamUpdate.name",
            "KeyRights.IamUser",
            "IamUserWithin.name",
            "IamPolicy.name",
            "DeletePolicy.policy",
            "ManagedPolicy.version",
            "SetDefaultVersion.version",
            "Link.to",
            "Unlink.from",
        ],
    ),
    row(
        "the name of the encryption key",
        NAMED_KEY_NAME_BYTES,
        &["ChangeNamedKey.name", "CreateKey.outside", "SealedKey.name"],
    ),
    row("the id of the encryption key", 2 * NAMED_KEY_NAME_BYTES, &["DefaultKey.Named"]),
    row("the wrapped key", WRAPPED_KEY_BYTES, &["CreateKey.wrapped", "RotateKey.first", "SealedKey.sealed"]),
    row("the versions of the key", (NAMED_KEY_VERSIONS + 1) * WRAPPED_KEY_BYTES, &["RotateKey.versions"]),
    row("the encryption context", ENCRYPTION_CONTEXT_BYTES, &["SealedKey.context"]),
    // An issuer, and a subject of up to 255 characters (OpenID Connect Core 1.0 §2).
    row("the subject", 1024, &["SignedIn.subject", "LinkSubject.subject", "SetDirectoryGroups.subject"]),
    row("the name of the directory's group", 4096, &["DirectoryGroup.dn", "DirectoryGroup.names"]),
    row("the refresh token", REFRESH_TOKEN_BYTES + SEAL_BYTES, &["SignedIn.sealed_token", "EndCheck.sealed_token"]),
    row(IAM_GROUPS, IAM_LINKS * IAM_NAME_BYTES, &["SetIamGroups.groups", "LeaveIamGroups.groups"]),
    row("the path of the IAM user", IAM_PATH_BYTES, &["Create.path", "IamUpdate.path"]),
    row(
        "the policy",
        IAM_POLICY_BYTES,
        &[
            "KeyRights.Policy",
            "IamUserWithin.policy",
            "IamPolicy.document",
            "Role.trust",
            "SetTrust.trust",
            "AddVersion.document",
        ],
    ),
    row("the description of the role", characters(1000), &["Create.description", "IamUpdate.description"]),
    row(
        "the list of master keys",
        crate::master_keys::EARLIER_KEYS_MAX * 32 + SEAL_BYTES,
        &["MasterKeysRecord.earlier", "MasterKeysRecord.checks", "MasterKeysRecord.handover"],
    ),
    row("the secret key", SECRET_KEY_BYTES + SEAL_BYTES, &["AccessKeyRecord.sealed_secret"]),
    row(
        "the hash of the password",
        PASSWORD_HASH_BYTES,
        &["PasswordHash.phc", "LinkRecord.password", "LinkUpdate.password"],
    ),
    row("the name of the sign-in", characters(CLIENT_NAME_CHARACTERS), &["GrantRecord.name", "GrantRecord.client"]),
    row("the secret of the authenticator app", 64 + SEAL_BYTES, &["AuthenticatorApp.sealed_secret"]),
    row("the id of the passkey", 1023, &["StoredPasskey.id", "UsePasskey.id", "RemovePasskey.id"]),
    row("the name of the passkey", characters(CLIENT_NAME_CHARACTERS), &["StoredPasskey.name"]),
    row("the origin of the passkey", HOST_PORT_BYTES + 8, &["StoredPasskey.origin"]),
    row("the public key of the passkey", 2048, &["StoredPasskey.public_key"]),
    row("the redirect URI", REDIRECT_URI_BYTES, &["CodeTerms.redirect_uri"]),
    row("the address of the node", HOST_PORT_BYTES, &["NodeAddresses.peer", "NodeAddresses.web", "NodeAddresses.s3"]),
    row("the zone", characters(ZONE_CHARACTERS), &["NewNode.zone", "NodeUpdate.zone", "CreateJoinToken.zone"]),
    row("the release", characters(RELEASE_CHARACTERS), &["NewNode.release", "NodeUpdate.release"]),
    row(
        "the certificate authority",
        64 << 10,
        &["AuthorityRecord.certificate", "AuthorityRecord.sealed_key", "NewRegion.authority"],
    ),
    row(
        "the name of the region",
        REGION_NAME_BYTES,
        &["NewRegion.name", "UpdateRegion.name", "RemoveRegion.name", "AgreeAccounts.region", "ReportAccounts.region"],
    ),
    row("the region or remote of the destination", "remote:".len() + REGION_NAME_BYTES, &["Destination.region"]),
    row("the id of the upload at the remote", 4096, &["MirrorUploadRecord.id"]),
    row("the list of the region's addresses", REGION_URLS * (HOST_PORT_BYTES + 9), &["NewRegion.urls"]),
    row("the name of the notification target", NOTIFICATION_TARGET_NAME_BYTES, &["NotificationTargetRecord.name"]),
    row("the configuration of the broker", (64 << 10) + SEAL_BYTES, &["SetBrokerTarget.sealed_options"]),
    row(
        "the id of the notification target",
        NOTIFICATION_TARGET_NAME_BYTES + ":kafka".len(),
        &["SetBrokerTarget.id", "RemoveNotificationTarget.name", "SettleEvents.target", "QueueEvent.target"],
    ),
    row("the name of the remote", REMOTE_NAME_BYTES, &["AddRemote.name"]),
    row("the address of the remote", HOST_PORT_BYTES + 8, &["RemoteSettings.endpoint"]),
    row("the bucket of the remote", 255, &["RemoteSettings.bucket"]),
    row("the prefix of the remote", REMOTE_PREFIX_BYTES, &["RemoteSettings.prefix"]),
    row("the region of the remote", LOCATION_BYTES, &["RemoteSettings.region"]),
    row("the access key of the remote", MINIO_ACCESS_KEY_BYTES, &["RemoteSettings.access_key"]),
    row("the secret key of the remote", SECRET_KEY_BYTES + SEAL_BYTES, &["RemoteSettings.sealed_secret"]),
    row("the certificate authority of the remote", 32 << 10, &["RemoteSettings.authority"]),
    row("the use of the remote", 64, &["TierOf.class", "SourceOf.name"]),
    row("the address of the notification target", 2048, &["NotificationTargetRecord.url", "SetBrokerTarget.url"]),
    row("the token of the notification target", 4096 + SEAL_BYTES, &["NotificationTargetRecord.sealed_token"]),
    row(
        "the problem",
        FOREIGN_PROBLEM_BYTES,
        &[
            "AccountsReport.refusal",
            "SettleOutbox.refusal",
            "SettleMirror.refusal",
            "SentSettings.refusal",
            "GivenUp.reason",
            "SettleEvents.problem",
            "SourceProgress.problem",
            "Refused.problem",
        ],
    ),
    row(
        "the description of the request",
        256,
        &["EventRequest.principal_id", "EventRequest.source_ip", "EventRequest.request_id"],
    ),
    row("the mail address", 254, &["SetMailAddress.address", "InviteUser.address", "SendMailLink.address"]),
    row(
        "the user name",
        characters(USER_NAME_CHARACTERS),
        &["InviteUser.name", "MailNote.by", "FirstShare.owner_name"],
    ),
    row("the mail", 8 << 10, &["InviteUser.sealed", "SendMailLink.sealed", "MailNote.sealed", "AlarmChange.sealed"]),
    row("the name of the alarm", characters(255), &["AlarmChange.name"]),
    row(
        "the problem",
        FOREIGN_PROBLEM_BYTES,
        &["MailResult.Deferred", "MailResult.Held", "MailResult.Refused", "ReportMailProblem.problem"],
    ),
    // A hundred users, each with a reason.
    row("the list of users that were left out", 256 << 10, &["AccountsReport.left_out"]),
    row(
        "the name of the bucket",
        BUCKET_NAME_BYTES,
        &[
            "ReserveBucketName.name",
            "SourceJob.bucket_name",
            "ConfirmBucketName.name",
            "ReleaseBucketName.name",
            "CreateBucket.name",
            "CreateTree.name",
            "Destination.bucket",
            "MirrorRecord.name",
            "RateSubject.Bucket",
        ],
    ),
    row("the location constraint", LOCATION_BYTES, &["ReserveBucketName.location", "CreateBucket.location"]),
    row(
        "the key",
        OBJECT_KEY_BYTES,
        &[
            "PutObject.key",
            "CopyObject.source_key",
            "CopyObject.key",
            "RenameObject.source",
            "RenameObject.target",
            "ReleaseLock.key",
            "DeleteObject.key",
            "SetObjectTags.key",
            "SetRetention.key",
            "SetLegalHold.key",
            "CreateUpload.key",
            "SetObjectAcl.key",
            "ImportMarker.key",
            "ImportedVersion.key",
            "BodyId.key",
            "ForgetVersion.key",
            "ClearSourceMarks.from",
            "PutPart.key",
            "CompleteUpload.key",
            "AbortUpload.key",
            "CompleteFile.key",
            "Replica.key",
            "UploadChanged.key",
            "SetReplicaTags.key",
            "SetReplicaAlias.key",
            "SetReplicaClass.key",
            "RequeueMirrorKey.key",
            "RestoreObject.key",
            "QueuedVersion.key",
            "ExpireRestore.key",
            "QueueEvent.key",
        ],
    ),
    row("the seal", 1 << 20, &["MinioSeal.seal", "SealedContent.seal"]),
    row("the key at the source", 4 * OBJECT_KEY_BYTES, &["SourcePass.after"]),
    row("the locator", 8 << 10, &["ExternalBody.locator", "ExternalContent.locator"]),
    row("the reason", FOREIGN_PROBLEM_BYTES, &["ExternalBody.left_out", "ExternalContent.left_out", "LeftOut.reason"]),
    row("the client token", CLIENT_TOKEN_BYTES, &["RenameObject.token"]),
    row("the list of versions", 1000 * OBJECT_KEY_BYTES, &["ExpireVersions.versions", "BeginTransitions.versions"]),
    row("the prefix", OBJECT_KEY_BYTES, &["LifecycleFilter.prefix", "RuleFilter.prefix", "NotificationRule.prefix"]),
    row("the suffix", OBJECT_KEY_BYTES, &["NotificationRule.suffix"]),
    row("the list of excluded prefixes", 10 * OBJECT_KEY_BYTES, &["VersioningExclusions.prefixes"]),
    row("the description of the client", 256, &["EventRequest.user_agent", "EventRequest.endpoint"]),
    row("the media type", MEDIA_TYPE_BYTES, &["ObjectHeaders.content_type"]),
    row(
        "a header that is kept with the object",
        STORED_HEADER_BYTES,
        &[
            "ObjectHeaders.content_encoding",
            "ObjectHeaders.content_language",
            "ObjectHeaders.content_disposition",
            "ObjectHeaders.cache_control",
            "ObjectHeaders.expires",
            "ObjectHeaders.website_redirect_location",
        ],
    ),
    row("the user metadata", USER_METADATA_BYTES, &["ObjectHeaders.user_metadata"]),
    row("the checksum", 64, &["Checksum.value"]),
    row(
        "the set of tags",
        tags(OBJECT_TAGS),
        &[
            "PutObject.tags",
            "ImportedObject.tags",
            "CopyObject.tags",
            "SetObjectTags.tags",
            "CreateUpload.tags",
            "NewFile.tags",
            "RevisionRecord.tags",
            "ReplicaObject.tags",
            "ReplicaTags.tags",
        ],
    ),
    row(
        "the set of tags",
        tags(BUCKET_TAGS),
        &[
            "BucketSetting.Tags",
            "InitialSettings.tags",
            "ChangeBucketTags.set",
            "ChangeBucketTags.remove",
            "Create.tags",
            "Tag.set",
            "Tag.remove",
            "MirroredSettings.tags",
            "LifecycleFilter.tags",
            "RuleFilter.tags",
        ],
    ),
    // In canonical form, a document is longer than what was sent.
    row("the CORS configuration", 8 * CORS_BYTES, &["BucketSetting.Cors", "MirroredSettings.cors"]),
    row("the bucket policy", BUCKET_POLICY_BYTES, &["BucketSetting.Policy", "MirroredSettings.policy"]),
    row(
        "the id of the rule",
        characters(RULE_ID_CHARACTERS),
        &["LifecycleRule.id", "NotificationRule.id", "ReplicationRule.id", "QueueEvent.rule"],
    ),
    row("the website configuration", 64 << 10, &["BucketSetting.Website"]),
    row("the target bucket", BUCKET_NAME_BYTES, &["LogTarget.bucket"]),
    row("the target prefix", OBJECT_KEY_BYTES / 2, &["LogTarget.prefix"]),
    row("the ARN of the notification target", 256, &["NotificationRule.arn"]),
    row("the list of events", 1024, &["NotificationRule.events"]),
    row("the name of the event", 64, &["QueueEvent.name"]),
    row("the bucket of the event", BUCKET_NAME_BYTES, &["QueueEvent.bucket"]),
    row("the role", 2048, &["SetReplication.role"]),
    row("the account", 64, &["ReplicationRule.account"]),
    row("the storage class", 64, &["ReplicationRule.storage_class"]),
    // The folded form of a name may be longer than the name.
    row("the name", 4 * ENTRY_NAME_BYTES, &["EntryName.name", "EntryName.key", "ComparisonRecord.after"]),
    row("the comment", characters(COMMENT_CHARACTERS), &["PostComment.text", "EditComment.text", "CommentRecord.text"]),
    row("the label", characters(REVISION_LABEL_CHARACTERS), &["MarkRevision.label", "RevisionRecord.label"]),
    // For a member of a shared folder, it includes the user name.
    row(
        "the name of the device",
        characters(CLIENT_NAME_CHARACTERS + USER_NAME_CHARACTERS + 3),
        &["Author.device", "ReleaseDevice.device"],
    ),
    row("the details of the upload", 64 << 10, &["CreateSession.details"]),
    row("the position to continue at", 4096, &["ClearBucket.from"]),
    // One hash for each 4 MiB of the piece.
    row("the hashes of the piece", 1 << 20, &["AppendSession.state"]),
    row("the property", DAV_PROPERTIES_BYTES, &["DavProperty.namespace", "DavProperty.name", "DavProperty.content"]),
    row("the path", ENTRY_PATH_BYTES, &["DavLock.path"]),
    row("the owner of the lock", 1024, &["DavLock.owner"]),
    // A boundary may be the name of an object, followed by a zero byte.
    row(
        "the boundary of the key range",
        OBJECT_KEY_BYTES + 1,
        &["NameRange.from", "NameRange.to", "Goal.Boundary", "MappedRange.from"],
    ),
    row(
        "the message between key ranges",
        16 << 20,
        &[
            "Deliver.messages",
            "Forward.change",
            "SettingsCopy.bucket",
            "SettingsCopy.policy",
            "SettingsCopy.lifecycle",
            "SettingsCopy.notifications",
            "SettingsCopy.replication",
        ],
    ),
    row("the record of the backup", 64 << 20, &["StoredRow.key", "StoredRow.value", "InlinePayload.payload"]),
];

/// Limit for a field without a row.
const UNLISTED_BYTES: usize = 128 << 10;

static ROWS: LazyLock<HashMap<&'static str, &'static Row>> =
    LazyLock::new(|| TABLE.iter().flat_map(|row| row.fields.iter().map(move |field| (*field, row))).collect());

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{subject} is too long: it has {bytes} bytes, and the limit is {bytes_max}")]
pub struct TooLong {
    /// Name of the field, as in the table.
    pub field: &'static str,
    subject: &'static str,
    bytes: usize,
    bytes_max: usize,
}

/// Checks the length of one text. `field` is its name in the table.
pub fn check_text(field: &'static str, bytes: usize) -> Result<(), TooLong> {
    // A field without a row still gets a limit. A test ensures that there is no such field.
    let (subject, bytes_max) = ROWS.get(field).map_or((field, UNLISTED_BYTES), |row| (row.subject, row.bytes));
    if bytes <= bytes_max { Ok(()) } else { Err(TooLong { field, subject, bytes, bytes_max }) }
}

/// Checks all texts of a change, or of a part of one, and returns the first one that is too long.
pub fn check_texts(value: &impl Field, dialect: Dialect) -> Result<(), TooLong> {
    let mut checked = Ok(());
    value.visit_texts("", &mut |field, bytes| {
        if checked.is_ok() {
            checked = check_text(field, bytes).or_else(|too_long| check_in_dialect(too_long, dialect));
        }
    });
    checked
}

/// Checks a text that exceeds the limit of its row against the wider limit that the dialect may have.
fn check_in_dialect(too_long: TooLong, dialect: Dialect) -> Result<(), TooLong> {
    let bytes_max = match too_long.subject {
        _ if !dialect.is_minio() => return Err(too_long),
        _ if too_long.field.starts_with("ObjectHeaders.") => MINIO_HEADER_BYTES,
        ACCESS_KEY => MINIO_ACCESS_KEY_BYTES,
        IAM_NAME => MINIO_IAM_NAME_BYTES,
        IAM_GROUPS => IAM_LINKS * MINIO_IAM_NAME_BYTES,
        _ => return Err(too_long),
    };
    if too_long.bytes <= bytes_max { Ok(()) } else { Err(TooLong { bytes_max, ..too_long }) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::command::{Change, Command};
    use crate::field::Sample as _;
    use crate::system_change::SystemChange;

    #[test]
    fn every_text_of_every_command_has_one_row() {
        let mut met = BTreeSet::new();
        for command in Command::samples() {
            command.visit_texts("", &mut |field, _| {
                met.insert(field);
            });
            assert_eq!(check_texts(&command.change, Dialect::Onggi), Ok(()));
        }
        let rows: Vec<_> = TABLE.iter().flat_map(|row| row.fields).copied().collect();
        let listed: BTreeSet<_> = rows.iter().copied().collect();
        assert_eq!(rows.len(), listed.len(), "a field has two rows");
        assert_eq!(met.difference(&listed).collect::<Vec<_>>(), Vec::<&&str>::new(), "without a row");
    }

    #[test]
    fn only_minios_dialect_has_longer_headers() {
        let headers =
            |bytes| crate::object::ObjectHeaders { content_type: Some("x".repeat(bytes)), ..Default::default() };
        assert!(check_texts(&headers(MEDIA_TYPE_BYTES + 1), Dialect::Onggi).is_err());
        assert_eq!(check_texts(&headers(MINIO_HEADER_BYTES), Dialect::MINIO), Ok(()));
        assert!(check_texts(&headers(MINIO_HEADER_BYTES + 1), Dialect::MINIO).is_err());
    }

    #[test]
    fn an_overlong_text_is_refused_with_the_reason() {
        for row in TABLE {
            for field in row.fields {
                assert_eq!(check_text(field, row.bytes), Ok(()));
                assert!(check_text(field, row.bytes + 1).is_err());
            }
        }
        let change = |location: usize| {
            let name = "photos".to_owned();
            let owner = crate::id::UserId(2);
            let location = "x".repeat(location);
            Change::System(SystemChange::ReserveBucketName {
                name,
                owner,
                location,
                object_lock: false,
                spreads: false,
                settings: None,
            })
        };
        assert_eq!(check_texts(&change(LOCATION_BYTES), Dialect::Onggi), Ok(()));
        let refused = check_texts(&change(4 << 20), Dialect::Onggi).unwrap_err();
        assert_eq!(
            refused.to_string(),
            "the location constraint is too long: it has 4194304 bytes, and the limit is 128"
        );
    }
}
