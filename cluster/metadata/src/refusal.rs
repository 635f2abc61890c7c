//! The reasons why `apply` changes nothing, each with a message for people. A retry would be refused again, so the
//! request has to change. Error codes for programs are in the error module of each API.

use crate::field::Field;
use crate::id::{BucketId, EntryId, GroupId, NodeId};

/// The one table of refusals. Each has a number in its encoding, which never changes, its fields, and its message.
macro_rules! refusals {
    ($($(#[$doc:meta])* $number:literal => $name:ident $({ $($field:ident: $type:ty),* })? ($($message:tt)*),)*) => {
        #[derive(Clone, Debug, PartialEq, thiserror::Error, Field)]
        pub enum Refusal {
            $($(#[$doc])* #[tag($number)] #[error($($message)*)] $name $({ $($field: $type),* })?,)*
        }
    };
}

refusals! {
    1 => AlreadyInitialized ("the cluster already has its root user"),
    2 => NoSuchUser ("there is no such user"),
    3 => RootUser ("the root user cannot be disabled or deleted"),
    4 => UserExists ("there is already a user with this name"),
    5 => UserOwnsBuckets (
        "the user owns buckets or has files: add `--with-files` to `onggi admin user delete`, or disable the user"
    ),
    6 => NoSuchAccessKey ("there is no such access key"),
    7 => AccessKeyExists ("this access key already exists"),
    8 => BucketNameTaken ("the bucket name is taken by another user"),
    9 => BucketOwnedByYou ("you already own a bucket with this name"),
    10 => StaleReservation ("the bucket name is reserved for another request"),
    11 => NoSuchBucket ("there is no such bucket"),
    12 => BucketNotEmpty ("the bucket is not empty"),
    13 => NoSuchKey ("there is no such key"),
    14 => NoSuchVersion ("there is no such version"),
    15 => DeleteMarker ("the version is a delete marker"),
    /// The version was removed after the proposer read it. The proposer then resolves the source again.
    16 => CopySourceGone ("the version to copy was deleted"),
    17 => NoSuchUpload ("there is no such upload"),
    18 => InvalidPart { number: u16 } ("part {number} is missing, or its ETag does not match"),
    19 => InvalidPartOrder ("the parts are not in ascending order"),
    /// Each part except the last one must have at least 5 MiB.
    20 => PartTooSmall { number: u16, bytes: u64 } ("part {number} is too small: {bytes} bytes"),
    21 => ObjectTooLarge ("the object would be too large"),
    22 => SizeMismatch ("the number of bytes differs from the declared size"),
    23 => ChecksumMismatch ("the checksum does not match"),
    24 => ChecksumAlgorithmMismatch (
        "the checksum's algorithm or type differs from that of the upload, or a part was uploaded without it"
    ),
    25 => PreconditionFailed ("a condition of the request is not met"),
    26 => QuotaExceeded (
        "the quota of the owner or the bucket would be exceeded: empty the trash, delete old versions, or ask an operator for more"
    ),
    27 => RequestTooOld ("the request is too old to tell whether it was executed"),
    28 => StalePartitionMap ("the groups were changed in the meantime; try again"),
    29 => FounderKnown ("the cluster already has disks, and this disk is not one of them: join with a token instead"),
    30 => AuthorityExists ("the cluster already has a certificate authority"),
    31 => TokenExists ("there is already a token with this ID"),
    32 => NoSuchToken (
        "unknown join token: it was revoked, or belongs to another cluster; create a new one with `onggi admin token create`"
    ),
    33 => TokenExpired ("the join token has expired; create a new one with `onggi admin token create`"),
    34 => TokenUsed { by: NodeId } (
        "disk {} has used the join token; each machine needs its own (`onggi admin token create`)", by.0
    ),
    /// `node` may have been removed.
    35 => DiskKnown { node: NodeId } (
        "the disk is already a member as disk {0}; to join as a new disk, remove disk {0} and start with an empty data directory", node.0
    ),
    36 => NoSuchNode ("there is no such disk; `onggi admin node list` shows them"),
    37 => NodeRemoved (
        "the disk was removed; it can only join again as a new one, with an empty data directory and a new token"
    ),
    38 => NodeHoldsGroups { groups: u32 } (
        "{groups} groups are on the disk or being moved to it; drain it and wait until it is empty"
    ),
    /// Each group has `needed` copies.
    39 => TooFewNodes { needed: u32 } ("{}", too_few_nodes(*needed)),
    40 => StaleGroup ("the group's record was changed in the meantime"),
    41 => InvalidGroup ("a group's disks must be members, each named once, and spread over machines"),
    /// Never leaves the metadata client, which then asks the other group.
    42 => OwnerElsewhere ("another group is responsible for the owner"),
    43 => NoSuchGroup ("there is no such group; `onggi admin group list` shows them"),
    44 => SplitUnderWay { child: GroupId } (
        "another split is in progress (the new group is {}); try again when it is finished", child.0
    ),
    45 => InvalidBoundary ("a group cannot be split at a user that it does not have, or that is its first one"),
    46 => StaleSplit ("the split is outdated, or was planned for a range that the group does not have"),
    /// The operation needs a tree and the bucket is none, or vice versa.
    47 => WrongBucketKind ("this operation is not possible in a bucket of this kind"),
    48 => NoSuchEntry ("there is no file or folder at this path"),
    49 => EntryExists { entry: EntryId, is_folder: bool } (
        "a {} has this name already", if *is_folder { "folder" } else { "file" }
    ),
    50 => NotAFolder ("this is a file, but a folder is needed"),
    51 => NotAFile ("this is a folder, but a file is needed"),
    52 => StaleRevision { head: u64 } ("the file was changed after this revision was read"),
    53 => NoSuchRevision ("the file has no such revision"),
    54 => IntoItself ("a folder cannot be moved or copied into itself, and the root cannot be moved"),
    /// Limits what one command copies, and what one download contains.
    55 => TooManyEntries { limit: u64 } ("more than {limit} entries at once"),
    56 => PathTooDeep ("the path has too many folders"),
    57 => ParentGone ("the original folder was deleted: choose where to restore to"),
    58 => NoSuchTrashItem ("there is no such item in the trash"),
    59 => NoSuchSession ("there is no such upload: it expired, or was never begun"),
    60 => IncorrectOffset { expected: u64 } ("wrong offset: the upload continues at {expected}"),
    61 => SessionClosed ("the upload is closed and accepts no more data"),
    62 => SessionNotClosed ("the upload must be closed first"),
    /// Pieces of a concurrent session are missing or overlap.
    63 => SessionIncomplete { missing_at: u64 } ("the upload is incomplete: data is missing at offset {missing_at}"),
    64 => TooManyParts ("the upload has too many pieces: send larger ones"),
    65 => NoSuchLink ("there is no such link"),
    /// Also returned if the link has no downloads left.
    66 => LinkExpired ("the link has expired"),
    67 => NoSuchCopy ("the copy is finished, or was abandoned and deleted"),
    68 => NotAMember ("there is no such shared folder, or you do not have access to it"),
    69 => RoleForbids ("your role in this folder does not allow this"),
    70 => NoSuchGrant ("there is no such sign-in, or it was revoked"),
    71 => GrantExists ("this sign-in already exists"),
    72 => GrantExpired ("the sign-in has expired"),
    73 => TooManyGrants { max: u64 } ("a user cannot have more than {max} app passwords"),
    /// The password was changed after the old one had been checked.
    74 => PasswordChanged ("the password was changed in the meantime"),
    /// The bytes were stored while the group had other voters, so they have to be sent again.
    75 => TooFewCopies ("the data is not stored on a majority of the group's current voters; send it again"),
    76 => PathTooLong ("the path, or that of something in the folder, would be too long"),
    /// The history begins at `earliest_ms`.
    80 => TooFarBack { earliest_ms: u64 } ("the history of the drive does not go back that far"),
    231 => FolderSealed ("the folder is just being given to another owner: try again"),
    232 => NoSuchTransfer ("there is no such transfer"),
    233 => StaleTransfer ("the transfer is past the point at which this was possible"),
    234 => TransferExists ("this folder is already being given to somebody: cancel that first"),
    235 => TooManyTransfers ("too many transfers are open: cancel one, or wait until one has ended"),
    81 => DeviceHeld (
        "this device deleted most of the drive within a minute: the owner can allow its deletions on the web page"
    ),
    82 => NoSuchDevice ("deletions from this device are not blocked"),
    225 => NoSuchComment ("the file has no such comment"),
    226 => NotYourComment ("this is the comment of somebody else"),
    227 => TooManyComments { max: u64 } ("a file cannot have more than {max} comments: delete some first"),
    228 => TooManyOwnComments { max: u64 } ("you cannot have more than {max} comments on one file: delete some first"),
    229 => CommentsTooLarge { mebibytes: u64 } (
        "your comments in this drive and its trash would exceed {mebibytes} MiB: delete some first"
    ),
    90 => NotVersioned ("replication requires versioning, which the bucket does not have"),
    91 => ReplicationStands ("remove the bucket's replication rules first"),
    92 => ClockAhead ("the clock of the source is more than an hour ahead"),
    93 => NoSuchDestination (
        "no rule replicates the bucket to this destination; `onggi admin region status` shows the destinations"
    ),
    100 => NoSuchRegion ("there is no such region; `onggi admin region list` shows them"),
    101 => RegionExists ("another region has this name: choose another one, or remove that region first"),
    102 => RegionKnown { name: String } (
        "the cluster is already known as the region `{name}`: use this name, or remove that region first"
    ),
    103 => NoSuchRegionToken ("unknown region token; create a new one with `onggi admin region token create`"),
    104 => RegionTokenExpired ("the region token has expired; create a new one with `onggi admin region token create`"),
    /// The token was used by another cluster, or by this one before it was removed.
    105 => RegionTokenUsed ("the region token was already used; create a new one with `onggi admin region token create`"),
    106 => AccountsNotTaken (
        "this cluster does not accept users of the region; an operator can allow it with `onggi admin region accounts`"
    ),
    107 => StaleAccounts ("the region has already sent newer data about its users"),
    108 => StaleTwins ("another machine has synced the two drives in the meantime"),
    110 => NoSuchNotificationTarget ("there is no such target; `onggi admin notification-target list` shows them"),
    111 => NoSuchRemote ("there is no such remote; `onggi admin remote list` shows them"),
    112 => RemoteExists ("there is already a remote with this name"),
    113 => RemoteInUse { used_by: String } ("the remote is still {used_by}: end that first"),
    114 => StaleRemote ("the remote was changed in the meantime; try again"),
    115 => RemotePlaceFixed ("the bucket and the prefix of a remote cannot change: add another remote"),
    116 => TooManyRemotes { max: u64 } ("there cannot be more than {max} remotes"),
    117 => RestoreOverRemotes ("this cluster has remotes: remove them, or restore into a new cluster"),
    215 => NoSuchMailLink ("the link has expired, or was used or replaced"),
    216 => TooManyMails { wait_ms: u64 } ("too many mails were asked for; try again in {wait_ms} ms"),
    120 => VersionLocked ("the version is protected by a retention period or legal hold"),
    121 => NoObjectLock ("the bucket does not have Object Lock"),
    122 => LockNeedsVersioning ("Object Lock requires versioning"),
    123 => ObjectLockStands (
        "the bucket has Object Lock, so its versioning cannot be suspended and it cannot be replicated"
    ),
    130 => TooManyBuckets { max: u64 } ("a user cannot own more than {max} buckets"),
    131 => TooManyToCheck { max: u64 } (
        "the bucket has Object Lock and more than {max} versions: delete those that are not locked first"
    ),
    132 => NoSuchClass ("there is no such storage class; `onggi admin tier list` shows those that are configured"),
    133 => NotArchived ("the object has the storage class STANDARD, so there is nothing to restore"),
    134 => RestoreInProgress ("the object is already being restored"),
    140 => TokenReused ("the client token was already used for a request with other parameters"),
    141 => TooManyTags { limit: u64 } ("a bucket cannot have more than {limit} tags"),
    142 => NoSuchIamUser ("there is no such IAM user, group, role or policy"),
    143 => IamUserExists ("the name is taken"),
    144 => IamUserInUse ("it is still in use: first delete its access keys and policies, and detach it"),
    145 => NoSuchIamPolicy ("there is no such policy"),
    146 => IamLimit { max: u64 } ("the limit of {max} is reached"),
    190 => NoSuchTeam ("there is no such team"),
    191 => TeamExists ("there is already a team with this name"),
    192 => NotInTeam ("the user is not in this team"),
    193 => TooManyTeams { max: u64 } ("there cannot be more than {max} teams"),
    194 => TeamFull { max: u64 } ("a team cannot have more than {max} members"),
    195 => InTooManyTeams { max: u64 } ("a user cannot be in more than {max} teams"),
    196 => NoSuchTier ("the storage class has no tier; `onggi admin tier list` shows them"),
    197 => TierExists ("the storage class already has another location: drain and remove its tier first"),
    198 => StaleTier ("the tier was changed in the meantime; try again"),
    199 => InvalidTier ("STANDARD cannot have a tier, and a code needs 2 to 12 data shards and 1 to 4 parity shards"),
    200 => TooManyTiers { max: u64 } ("there cannot be more than {max} tiers"),
    /// The record was changed after the proposer read it.
    150 => StaleVolume ("the volume's record was changed in the meantime"),
    151 => InvalidVolume ("a volume's disks must be members, each named once, or twice for shards"),
    152 => NodeHoldsVolumes { volumes: u32 } (
        "{volumes} volumes are on the disk or being moved to it; drain it and wait until it is empty"
    ),
    154 => MirrorBehind (
        "the bucket's mirror has not sent all deletes yet: try again later, or remove the replication rule to drop them"
    ),
    160 => NoSuchNamedKey ("there is no such encryption key; `onggi admin encryption-key list` shows them"),
    161 => NamedKeyExists ("there is already an encryption key with this name"),
    162 => StaleNamedKey ("the encryption key was changed in the meantime; try again"),
    163 => NamedKeyEnabled ("objects under a deleted key are lost: disable it first, and see that nothing needs it"),
    164 => TooManyKeyVersions { max: u64 } ("an encryption key cannot have more than {max} versions: create another one"),
    171 => LastManager ("a space must keep a manager: make somebody else a manager first"),
    201 => NameReserved ("at the top of a drive, this name is reserved for what others share with you"),
    204 => StaleFactors ("the password or the second factors were changed in the meantime"),
    205 => TooManyCodes { wait_ms: u64 } ("too many codes were wrong; try again in {wait_ms} ms"),
    206 => TooManyPasskeys { max: u64 } ("a user cannot have more than {max} passkeys"),
    207 => LastFactor ("the user must keep a second factor"),
    /// Another node is checking the person, or a sign-in changed the record first.
    170 => StalePerson ("the record of the person was changed in the meantime"),
    180 => Restoring ("a backup is being restored: repeat `onggi admin backup restore` with it until it is done"),
    181 => NoRestore ("no backup is being restored, or this step of it is over"),
    182 => ClusterInUse (
        "this cluster has had users, or has buckets (signing in on the web page makes one): restore into a new one"
    ),
    183 => InvalidRestore ("these are no records of a backup"),
    /// The proposer copies the body in, and tries again.
    240 => ExternalBody ("the object is still being copied from the store that is taken over; try again"),
    /// The metadata client then finds the range that decides, and gives it what it needs.
    241 => OtherRange { home: BucketId } ("another key range of bucket {} is responsible; try again", home.0),
    242 => RangeBusy ("the key range is being split or merged; try again"),
    243 => InvalidMove ("the bucket has no such key range, or the range cannot be split or merged there"),
    244 => TooManyRanges { max: u64 } ("a bucket cannot have more than {max} key ranges"),
    /// Never leaves the metadata client, which then deletes the bucket range by range.
    245 => BucketDivided ("the bucket is divided into key ranges"),
}

fn too_few_nodes(needed: u32) -> String {
    match needed {
        1 => "no other active disk would be left".to_owned(),
        _ => format!(
            "fewer than {needed} machines with active disks, or disks of the only machine, would be left, but the copies and \
             shards of data need {needed}, so that any one may fail; add one first"
        ),
    }
}
