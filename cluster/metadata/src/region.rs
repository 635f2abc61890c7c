//! Records of regions, which are other clusters, and of the users that are mirrored between them
//! (docs/internals/regions.md).

pub(crate) mod accounts;
pub(crate) mod apply;
pub mod query;
pub(crate) mod succession;

use bytes::Bytes;

use crate::account::{AccessKeyRecord, PasswordHash};
use crate::field::{Field, Record};
use crate::id::{BucketId, ClusterId, TokenId, UserId};
use crate::lifecycle::LifecycleRecord;
use crate::object::Pairs;

/// Another region that an operator added.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("region record")]
pub struct RegionRecord {
    pub region: NewRegion,
    /// The bandwidth limit for sending to the region, for all nodes together.
    pub bytes_per_second: Option<u64>,
    /// While paused, nothing is sent to the region. What it sends is still accepted.
    pub paused: bool,
    /// When the region was added. With the cluster's id it identifies a peering, so a region that was removed and added
    /// again is a new one.
    pub added_ms: u64,
}

impl RegionRecord {
    pub fn name(&self) -> &str {
        &self.region.name
    }
}

// Other regions, and the tokens with which they are peered.

/// The description by which a region introduces itself to another one.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("region")]
pub struct NewRegion {
    /// The name that replication rules use.
    pub name: String,
    pub cluster: ClusterId,
    /// Each is `https://HOST:PORT`; any of them will do.
    pub urls: Vec<String>,
    /// The certificate (DER) of its authority. Only holders of certificates from it are accepted as this region.
    pub authority: Bytes,
}

/// A token that introduces one region. The secret half is only in the token's text.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("region token record")]
pub struct RegionTokenRecord {
    pub token: TokenId,
    pub created_ms: u64,
    pub expires_ms: u64,
    pub used_by: Option<ClusterId>,
}

/// `None` leaves a value as it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Field)]
pub struct RegionUpdate {
    pub paused: Option<bool>,
    pub bytes_per_second: Option<Option<u64>>,
}

/// SHA-256 of what the home region sends about a user or a bucket. An equal digest means that nothing changed.
pub type MirrorDigest = [u8; 32];

/// The state of this cluster's users, keys and passwords as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field, Record)]
#[record("accounts record")]
pub struct AccountsRecord {
    /// Incremented by every change of users, keys and passwords.
    pub revision: u64,
}

/// The agreement with another region about mirroring users. The record does not exist while users are mirrored in
/// neither direction.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("region accounts record")]
pub struct RegionAccountsRecord {
    /// Whether users of this cluster are mirrored to that region.
    pub sends: bool,
    /// Whether users of that region are accepted here.
    pub takes: bool,
    /// Changes each time that an operator sets the agreement.
    pub agreement: u64,
    pub report: AccountsReport,
    /// The greatest revision that the region has sent. Older ones are refused.
    pub heard: u64,
}

/// How far a region has mirrored this cluster's users, and the problems that it had.
#[derive(Clone, Debug, Default, PartialEq, Eq, Field)]
pub struct AccountsReport {
    /// The revision of this cluster's accounts that the region has received.
    pub sent_revision: u64,
    /// Why the region accepts no users. Empty if it accepts them.
    pub refusal: String,
    /// The first users that were left out there, and why.
    pub left_out: Pairs,
    /// The number of all users that were left out.
    pub left_out_count: u64,
}

/// A user of another region, by its number there.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("mirrored user record")]
pub struct MirroredUserRecord {
    /// The user's number here, even if the user was deleted here.
    pub user: UserId,
    /// The digest that the home region sent last.
    pub digest: MirrorDigest,
    /// The access keys that came from the home region.
    pub keys: Vec<String>,
    /// Access keys from the home region that belong to somebody else here.
    pub keys_taken: Vec<String>,
}

/// The cluster that a user came from.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("user home record")]
pub struct UserHomeRecord {
    pub cluster: ClusterId,
}

/// The history of a cluster whose users were accepted here. It outlives the region, so that a cluster that is restored
/// from its backup is recognized. Needs format level 4.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("home lineage record")]
pub struct HomeLineageRecord {
    pub cluster: ClusterId,
    /// The name that the cluster had here.
    pub region: String,
    /// When its root user was created. A restore keeps this time.
    pub founded_ms: u64,
}

/// The settings of a bucket that are mirrored, besides its versioning.
#[derive(Clone, Debug, Default, PartialEq, Field)]
pub struct MirroredSettings {
    pub tags: Pairs,
    pub cors: Bytes,
    /// The bucket policy, or empty if there is none.
    pub policy: String,
    pub lifecycle: LifecycleRecord,
}

/// Marks a bucket whose settings are mirrored from a bucket in another region.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("mirrored bucket record")]
pub struct MirroredBucketRecord {
    pub digest: MirrorDigest,
}

// Commands that mirror users and buckets between regions (docs/internals/regions.md).

/// The home region that sends its users, and the revision of its accounts. A command with it is refused if users of
/// that region are not accepted here, or a newer revision was seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct HomeRevision {
    pub home: ClusterId,
    pub revision: u64,
}

/// Creates or updates the mirror of a user from another region. An unchanged digest changes nothing. Refused if
/// somebody else has the name here.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct MirrorUser {
    pub from: HomeRevision,
    pub user: MirroredUser,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct MirroredUser {
    /// The user's number in the home region, which `keys` also use.
    pub number: UserId,
    pub name: String,
    pub enabled: bool,
    pub quota_bytes: Option<u64>,
    /// With `None`, the user has no password in the home region, and keeps any password that was set here.
    pub password: Option<PasswordHash>,
    /// The user's access keys, sealed under the master key of this cluster.
    pub keys: Vec<AccessKeyRecord>,
    pub digest: MirrorDigest,
}

/// The settings that the bucket takes from one in another region, besides versioning. An unchanged digest changes
/// nothing.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct MirrorBucket {
    pub bucket: BucketId,
    pub settings: MirroredSettings,
    pub digest: MirrorDigest,
}

#[cfg(test)]
pub(crate) mod mirror_test;
#[cfg(test)]
pub(crate) mod region_test;
