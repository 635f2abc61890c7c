//! Messages between regions, in versioned bytes that different releases can exchange.

mod drive;
pub mod marks;

use std::fmt;

use bytes::Bytes;
use onggi_metadata::account::PasswordHash;
use onggi_metadata::field::{Field, Record};
use onggi_metadata::id::{UserId, VersionId};
use onggi_metadata::object::alias::VersionAlias;
use onggi_metadata::object::{Checksum, ETag};
use onggi_metadata::region::{MirrorDigest, MirroredSettings};
use onggi_metadata::replication::{Replica, ReplicaTags};
use onggi_metadata::storage_class::StorageClass;
use onggi_metadata::upload::PartReference;

use crate::comparison::NamedVersion;

pub use drive::{
    ChangeDrive, DriveChange, DriveChangeResults, DriveChanged, DriveList, DriveQuery, DriveSnapshot, DriveUpload,
    DriveUser, FolderPage, ListDrives, LookAtDrive, MarkDrive, OpenDriveUpload, Place, PutDrivePiece, ReadDrive,
    ReplacedFile, UploadSource,
};

/// A bucket of the other region, and the user who must own it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Field)]
pub struct Target {
    /// The name of the user, because user numbers differ between clusters.
    pub owner: String,
    pub bucket: String,
}

/// Sends small versions, tags and aliases. Answered by `VersionsPut`.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("put versions")]
pub struct PutVersions {
    pub target: Target,
    pub versions: Vec<SentVersion>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum SentVersion {
    /// A version with all of its bytes. A delete marker has none.
    #[tag(0)]
    Whole { replica: Replica, payload: Bytes },
    /// Changed tags of a version that was sent before, or came from another region.
    #[tag(1)]
    Tags { key: String, version: VersionId, tags: ReplicaTags },
    /// The alias of a version that has arrived. Older releases refuse the whole message, so it holds nothing else.
    #[tag(2)]
    Alias { key: String, version: VersionId, alias: VersionAlias },
    /// Like `Whole`, for a version whose ETag is not the MD5 of its bytes. It is sent only to format level 4 or higher.
    #[tag(3)]
    Opaque { replica: Replica, payload: Bytes, md5: [u8; 16] },
    /// The storage class of a version that has arrived. It is sent only to format level 4 or higher.
    #[tag(4)]
    Class { key: String, version: VersionId, class: StorageClass },
}

impl SentVersion {
    /// Returns the version, unless this is only a detail of one.
    pub fn replica(&self) -> Option<&Replica> {
        match self {
            Self::Whole { replica, .. } | Self::Opaque { replica, .. } => Some(replica),
            Self::Tags { .. } | Self::Alias { .. } | Self::Class { .. } => None,
        }
    }
}

/// One entry for each version, in order: why it was refused, or `None` if it exists there.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("versions put")]
pub struct VersionsPut {
    pub failures: Vec<Option<String>>,
}

/// Asks whether a large version exists, and which of its pieces have arrived. Answered by `VersionOffered`.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("offer version")]
pub struct OfferVersion {
    pub target: Target,
    pub replica: Replica,
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("version offered")]
pub enum VersionOffered {
    #[tag(0)]
    /// The destination already has the version, or has permanently deleted it.
    Exists,
    /// `pieces` have already arrived: number, bytes and MD5.
    #[tag(1)]
    Wanted { pieces: Vec<(u16, (u64, [u8; 16]))> },
}

/// Sends one piece of a large version. The bytes follow as the body. Answered by `PieceStored`.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("put piece")]
pub struct PutPiece {
    pub target: Target,
    pub key: String,
    pub version: VersionId,
    /// Starts at 1.
    pub number: u16,
    /// The MD5, if the source knows it. It does for a part, but not for a piece of a single PUT.
    pub md5: Option<[u8; 16]>,
    pub checksum: Option<Checksum>,
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("piece stored")]
pub struct PieceStored {
    pub md5: [u8; 16],
}

/// Creates a large version from its pieces. The answer is empty, and means that the version exists there.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("finish version")]
pub struct FinishVersion {
    pub target: Target,
    pub replica: Replica,
    pub pieces: Vec<PartReference>,
}

/// Asks for a page of the versions in the target. Answered by `ComparedVersions`.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("compare versions")]
pub struct CompareVersions {
    pub target: Target,
    /// The version after which the page begins. `None` begins with the first version of the first key.
    pub after: Option<NamedVersion>,
}

/// A page of the versions in the target, by key and then newest first.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("compared versions")]
pub struct ComparedVersions {
    pub versions: Vec<KnownVersion>,
    pub more: bool,
}

/// Asks which of these versions the target has. Answered by `VersionsFound`.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("find versions")]
pub struct FindVersions {
    pub target: Target,
    /// The versions, each with the clock of its tags.
    pub versions: Vec<(NamedVersion, u64)>,
}

/// One entry for each version, in order: whether it exists there, with tags that are not older.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("versions found")]
pub struct VersionsFound {
    pub stand: Vec<bool>,
}

/// The properties by which two regions recognize the same version.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct KnownVersion {
    pub key: String,
    pub version: VersionId,
    pub tags_clock: u64,
    /// Size and ETag. `None`: a delete marker.
    pub content: Option<(u64, ETag)>,
}

/// Tells a region the lineage of the caller. The answer is empty.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("identify home")]
pub struct IdentifyHome {
    /// When the caller's root user was created. A cluster has this in common with all that are restored from its backups.
    pub founded_ms: u64,
}

/// Asks whether a region can apply a policy, and changes nothing. The answer is empty.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("check policy")]
pub struct CheckPolicy {
    pub target: Target,
    pub policy: String,
}

/// All users of the caller with numbers from `first` to `last`, in order. Users who are missing were deleted. Answered
/// by `ComparedUsers`.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("compare users")]
pub struct CompareUsers {
    /// Revision of the caller's accounts when they were read.
    pub revision: u64,
    pub first: u64,
    pub last: u64,
    /// Each user with its digest, which is `None` if the user exists but is not replicated.
    pub users: Vec<(UserId, Option<MirrorDigest>)>,
}

/// Users who are missing at the other side, or differ there.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("compared users")]
pub struct ComparedUsers {
    pub wanted: Vec<UserId>,
}

/// Sends users with their access keys and passwords. Answered by `UsersPut`.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("put users")]
pub struct PutUsers {
    pub revision: u64,
    pub users: Vec<SentUser>,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct SentUser {
    pub number: UserId,
    pub name: String,
    pub enabled: bool,
    pub quota_bytes: Option<u64>,
    pub password: Option<PasswordHash>,
    pub keys: Vec<SentKey>,
    pub digest: MirrorDigest,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct SentKey {
    pub access_key: String,
    pub secret: OpenSecret,
    pub created_ms: u64,
    pub enabled: bool,
    pub description: String,
}

/// The plain secret of an access key, between decryption with one master key and encryption with the other. It is never
/// printed and never part of a record.
#[derive(Clone, PartialEq, Eq, Field)]
pub struct OpenSecret(pub Vec<u8>);

impl fmt::Debug for OpenSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OpenSecret(…)")
    }
}

/// One entry for each user, in order: what was not taken over, or `None`.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("users put")]
pub struct UsersPut {
    pub left_out: Vec<Option<String>>,
}

/// Gives a bucket of the other region the settings of this one. The answer is empty: the bucket has these settings, or
/// had them and was changed there since.
#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("match bucket")]
pub struct MatchBucket {
    pub target: Target,
    pub location: String,
    /// The policy has the names and numbers of the caller's region.
    pub settings: MirroredSettings,
}

#[cfg(test)]
mod tests {
    use std::fmt::{Debug, Write as _};

    use bytes::Bytes;
    use expect_test::expect_file;

    use onggi_types::format::Record;

    use onggi_metadata::account::PasswordHash;
    use onggi_metadata::id::{UserId, VersionId};

    use crate::message::{
        CompareUsers, CompareVersions, ComparedUsers, ComparedVersions, FindVersions, FinishVersion, KnownVersion,
        MatchBucket, OfferVersion, OpenSecret, PieceStored, PutPiece, PutUsers, PutVersions, SentKey, SentUser,
        SentVersion, Target, UsersPut, VersionOffered, VersionsFound, VersionsPut,
    };
    use onggi_metadata::lifecycle::LifecycleRecord;
    use onggi_metadata::object::{ETag, ObjectHeaders};
    use onggi_metadata::region::MirroredSettings;
    use onggi_metadata::replication::{Replica, ReplicaObject, ReplicaTags};
    use onggi_metadata::upload::PartReference;

    /// Returns the fixture's line for a message, and checks that the message can be decoded.
    pub(crate) fn line<R: Record + PartialEq + Debug>(message: &R) -> String {
        let bytes = message.to_bytes();
        assert_eq!(&R::from_bytes(&bytes).unwrap(), message);
        format!("{}: {}", R::NAME, hex::encode(bytes))
    }

    fn compare_users() -> CompareUsers {
        let users = vec![(UserId(300), Some([0x77; 32])), (UserId(301), None)];
        CompareUsers { revision: 300, first: 0, last: 511, users }
    }

    fn put_users() -> PutUsers {
        let key = SentKey {
            access_key: "OGKEY".to_owned(),
            secret: OpenSecret(b"secret".to_vec()),
            created_ms: 300,
            enabled: true,
            description: "laptop".to_owned(),
        };
        let user = SentUser {
            number: UserId(300),
            name: "ann".to_owned(),
            enabled: true,
            quota_bytes: Some(300),
            password: Some(PasswordHash { phc: "$argon2id$".to_owned() }),
            keys: vec![key],
            digest: [0x77; 32],
        };
        PutUsers { revision: 300, users: vec![user] }
    }

    fn match_bucket(target: Target) -> MatchBucket {
        let tags = vec![("a".to_owned(), "b".to_owned())];
        let cors = Bytes::from_static(b"<cors/>");
        let policy = "{}".to_owned();
        let settings = MirroredSettings { tags, cors, policy, lifecycle: LifecycleRecord::default() };
        MatchBucket { target, location: "eu".to_owned(), settings }
    }

    #[test]
    fn bytes_of_level_4_stay_as_they_are() {
        assert_eq!(line(&super::IdentifyHome { founded_ms: 300 }), "identify home: 01ac02");
        let target = Target { owner: "o".to_owned(), bucket: "t".to_owned() };
        assert_eq!(line(&super::CheckPolicy { target, policy: "{}".to_owned() }), "check policy: 01016f0174027b7d");
    }

    #[test]
    fn no_secret_is_printed() {
        let shown = format!("{:?}", put_users());
        assert!(shown.contains("OGKEY") && !shown.contains("secret\"") && !shown.contains("115, 101"), "{shown}");
        assert!(shown.contains("OpenSecret(…)") && !shown.contains("argon2id"), "{shown}");
    }

    #[test]
    fn bytes_of_version_1_stay_as_they_are() {
        let target = Target { owner: "ann".to_owned(), bucket: "there".to_owned() };
        let version = VersionId::new(0x0199_0000_0000_0001, 7);
        let md5 = [0xBB; 16];
        let object = ReplicaObject {
            bytes: 300,
            etag: ETag { md5, parts: None },
            checksum: None,
            headers: ObjectHeaders::default(),
            tags: vec![("a".to_owned(), "b".to_owned())],
        };
        let replica = Replica { key: "k".to_owned(), version, modified_ms: 300, tags_clock: 300, object: Some(object) };
        let tags = ReplicaTags { clock: 300, tags: Vec::new() };
        let versions = vec![
            SentVersion::Whole { replica: replica.clone(), payload: Bytes::from_static(b"body") },
            SentVersion::Tags { key: "k".to_owned(), version, tags },
        ];
        let piece = PutPiece {
            target: target.clone(),
            key: "k".to_owned(),
            version,
            number: 300,
            md5: Some(md5),
            checksum: None,
        };
        let pieces = vec![PartReference { number: 1, md5, checksum: None }];
        let known = |content| KnownVersion { key: "k".to_owned(), version, tags_clock: 300, content };
        let compared = vec![known(Some((300, ETag { md5, parts: None }))), known(None)];
        let lines = [
            line(&PutVersions { target: target.clone(), versions }),
            line(&VersionsPut { failures: vec![None, Some("no".to_owned())] }),
            line(&OfferVersion { target: target.clone(), replica: replica.clone() }),
            line(&VersionOffered::Exists),
            line(&VersionOffered::Wanted { pieces: vec![(1, (300, md5))] }),
            line(&piece),
            line(&PieceStored { md5 }),
            line(&FinishVersion { target: target.clone(), replica: replica.clone(), pieces }),
            line(&CompareVersions { target: target.clone(), after: Some(("k".to_owned(), version)) }),
            line(&ComparedVersions { versions: compared, more: true }),
            line(&FindVersions { target: target.clone(), versions: vec![(("k".to_owned(), version), 300)] }),
            line(&VersionsFound { stand: vec![true, false] }),
            line(&compare_users()),
            line(&ComparedUsers { wanted: vec![UserId(300)] }),
            line(&put_users()),
            line(&UsersPut { left_out: vec![None, Some("no".to_owned())] }),
            line(&match_bucket(target)),
        ];
        let text = lines.iter().fold(String::new(), |mut text, line| {
            writeln!(text, "{line}").unwrap();
            text
        });
        expect_file!["../../tests/fixtures/v1/regions.txt"].assert_eq(&text);
    }
}
