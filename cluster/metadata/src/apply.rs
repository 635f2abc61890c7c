//! Applies commands to the metadata. It is pure: the same state and command give the same writes and outcome on every
//! node. Every rule that concurrent requests could break is enforced here: conditions, versions, quotas, counters and
//! reference counts. The services authorize requests, and `raft::state_machine` stores the writes.
//! Invariant: a refused command changes no record. Time and random numbers come from the command alone.

use bytes::Bytes;

use crate::apply::request_ring::DecisionsRecord;
use crate::bucket::{self, Versioning};
use crate::command::{Change, Command};
use crate::error::{Error, Result};
use crate::id::{BlobId, GroupId, OwnerKey};
use crate::key::{BucketSpace, SystemSpace};
use crate::membership::RangeRecord;
use crate::membership::groups::VoterSets;
use crate::object::lock::LockTarget;
use crate::object::rename::Rename;
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::system_change::SystemChange;
use crate::tree::apply::member;
use crate::upload::apply::{NewUpload, UploadLocator};
use crate::view::MetadataView;
use crate::{
    account, acl, backup, bucket_range, lifecycle, membership, named_key, notification, object, region, replication,
    tree, upload, volume,
};

mod applier;
mod draft;
pub mod request_ring;

pub use crate::upload::complete::OBJECT_BYTES_MAX;
pub use applier::{Applied, Applier};
pub(crate) use draft::Draft;

/// A write that results from a command. All writes of a command are stored in one batch with the applied position of
/// its log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    Put {
        key: Vec<u8>,
        value: Bytes,
    },
    Delete {
        key: Vec<u8>,
    },
    PutInline {
        blob: BlobId,
        payload: Bytes,
    },
    DeleteInline {
        blob: BlobId,
    },
    /// The blob got its first reference: every replica must have its chunks. `bytes` is the size of its body, after
    /// compression and before encryption.
    ReferenceBlob {
        blob: BlobId,
        bytes: u64,
        chunk_bytes: u32,
    },
    /// The blob lost its last reference: its chunks are freed after the grace period.
    FreeBlob {
        blob: BlobId,
    },
    /// Creates a group. Its metadata records are among the other writes, but only `raft` knows how its log begins.
    CreateGroup {
        group: GroupId,
    },
}

/// Result of a command: what to write, the outcome, and the group's clock afterwards.
pub(super) struct Decided {
    pub(super) writes: Vec<Write>,
    pub(super) outcome: Outcome,
    pub(super) clock: u64,
}

/// Decides one command. `decisions` is the group's state after the commands before it.
pub(super) fn apply(
    view: &dyn MetadataView,
    decisions: &DecisionsRecord,
    voters: &VoterSets,
    range: Option<RangeRecord>,
    command: &Command,
) -> Result<Decided> {
    let mut draft = Draft::new(view, decisions, voters, range, command);
    let decision = match &command.change {
        Change::System(change) => system_change(&mut draft, change),
        Change::Owner { owner, change } => owner_change(&mut draft, *owner, change),
        // The applier decides changes of its own group, so this one is meant for another group.
        Change::Group { .. } => Err(Refusal::NoSuchGroup.into()),
    };
    match decision {
        Ok(outcome) => {
            let (writes, clock) = draft.finish();
            Ok(Decided { writes, outcome, clock })
        }
        Err(Stop::Refused(refusal)) => {
            Ok(Decided { writes: Vec::new(), outcome: Outcome::Refused(refusal), clock: decisions.clock })
        }
        Err(Stop::Unfinished(rows)) => {
            let writes = rows.into_iter().map(|(key, value)| Write::Put { key, value }).collect();
            Ok(Decided { writes, outcome: Outcome::Unfinished, clock: decisions.clock })
        }
        Err(Stop::Failed(error)) => Err(error),
    }
}

fn system_change(draft: &mut Draft<'_>, change: &SystemChange) -> Decision<Outcome> {
    let outcome = decide_system_change(draft, change)?;
    region::accounts::note_change(draft, change)?;
    Ok(outcome)
}

fn decide_system_change(draft: &mut Draft<'_>, change: &SystemChange) -> Decision<Outcome> {
    match change {
        SystemChange::InitializeCluster { cluster_name, root_key } => {
            account::apply::initialize_cluster(draft, cluster_name, root_key)
        }
        SystemChange::CreateUser { name, admin, quota_bytes } => {
            account::apply::create_user(draft, name, *admin, *quota_bytes)
        }
        SystemChange::CreateSpace { name, quota_bytes } => account::space::create(draft, name, *quota_bytes),
        SystemChange::RenameSpace { space, title } => account::space::rename(draft, *space, title),
        SystemChange::AnnounceFullSpace(notice) => crate::mail::apply::announce_full_space(draft, notice),
        SystemChange::UpdateUser { user, enabled, quota_bytes } => {
            account::apply::update_user(draft, *user, *enabled, *quota_bytes)
        }
        SystemChange::DeleteUser { user } => account::apply::delete_user(draft, *user),
        SystemChange::CreateAccessKey { key } => account::apply::create_access_key(draft, key),
        SystemChange::UpdateAccessKey { access_key, enabled } => {
            account::apply::update_access_key(draft, access_key, *enabled)
        }
        SystemChange::DeleteAccessKey { access_key } => account::apply::delete_access_key(draft, access_key),
        SystemChange::ChangeIamUser { account, name, change } => {
            account::iam::change_iam_user(draft, *account, name, change)
        }
        SystemChange::CreateLimitedKey { key } => account::iam::create_limited_key(draft, key),
        SystemChange::ChangeTeam(change) => account::team::change(draft, change),
        SystemChange::CreateKeyAsAdmin { key, rights, expires_ms, maker } => {
            account::apply::create_key_as_admin(draft, key, rights.clone(), *expires_ms, maker)
        }
        SystemChange::ReplaceKey { key, rights, expires_ms } => {
            account::iam::replace_key(draft, key, rights.clone(), *expires_ms)
        }
        SystemChange::ChangeMail(change) => crate::mail::apply::change(draft, change),
        SystemChange::SetMasterKeys(record) => crate::master_keys::set(draft, record),
        SystemChange::ChangeNamedKey { name, change } => named_key::change(draft, name, change),
        SystemChange::ChangeRemote(change) => crate::remote::change(draft, change),
        SystemChange::AssignMirror { remote, mirror } => {
            replication::apply::mirror::assign(draft, *remote, mirror.as_ref())
        }
        SystemChange::SetSourceJob(set) => crate::source::apply::set_job(draft, set),
        SystemChange::SetDialect { dialect, expected } => crate::dialect::set(draft, *dialect, *expected),
        SystemChange::SetRateLimit(limit) => crate::rate_limit::set(draft, limit),
        SystemChange::ChangePerson(change) => account::person::change(draft, change),
        SystemChange::Restore(change) => backup::change_cluster(draft, change),
        SystemChange::ReserveBucketName { name, owner, location, object_lock, spreads, settings } => {
            bucket::name::reserve(draft, name, *owner, location, *object_lock, *spreads, settings.clone())
        }
        SystemChange::ConfirmBucketName { name, reservation } => bucket::name::confirm(draft, name, *reservation),
        SystemChange::ReleaseBucketName { name, reservation } => bucket::name::release(draft, name, *reservation),
        SystemChange::SetPartitionMap { map } => membership::groups::set_partition_map(draft, map),
        SystemChange::RegisterFounder { founder } => membership::apply::register_founder(draft, founder),
        SystemChange::SetAuthority { authority } => membership::apply::set_authority(draft, authority),
        SystemChange::CreateJoinToken { token, expires_ms, zone } => {
            membership::apply::create_token(draft, *token, *expires_ms, zone.as_ref())
        }
        SystemChange::RevokeJoinToken { token } => membership::apply::revoke_token(draft, *token),
        SystemChange::AdmitNode { token, node } => membership::apply::admit_node(draft, *token, node),
        SystemChange::UpdateNode { node, update } => membership::apply::update_node(draft, *node, update),
        SystemChange::AdmitDisk { beside, node } => membership::apply::admit_disk(draft, *beside, node),
        SystemChange::UpdateHost { host, update } => membership::apply::update_host(draft, *host, update),
        SystemChange::ReportLevel { node, newest } => membership::apply::report_level(draft, *node, *newest),
        SystemChange::ReportDiskKind(record) => membership::disk_kind::report(draft, record),
        SystemChange::SetGroup { record, expected_step } => {
            membership::groups::set_group(draft, record, *expected_step)
        }
        SystemChange::BeginSplit { parent, boundary, epoch } => {
            membership::groups::begin_split(draft, *parent, *boundary, *epoch)
        }
        SystemChange::FinishSplit { child, voters, floor } => {
            membership::groups::finish_split(draft, *child, voters, *floor)
        }
        SystemChange::CreateVolumes { last, data_shards, holders } => {
            volume::create_in(draft, None, *last, *data_shards, holders)
        }
        SystemChange::ChangeTier(change) => crate::tier::change(draft, change),
        SystemChange::DetachBytes { group, owners, parts } => volume::detach(draft, *group, *owners, *parts),
        SystemChange::SetVolumeTarget { volume, target, expected_step } => {
            volume::set_target(draft, *volume, target, *expected_step)
        }
        SystemChange::JoinPlacement { volume, node, expected_step } => {
            volume::join_placement(draft, *volume, *node, *expected_step)
        }
        SystemChange::SetTolerance { failures } => volume::set_tolerance(draft, *failures),
        SystemChange::SetDomainTolerance { tolerance } => volume::set_domain_tolerance(draft, *tolerance),
        SystemChange::BeginRecoding { volume, data_shards, parity_shards, expected_step } => {
            volume::recoding::begin(draft, *volume, (*data_shards, *parity_shards), *expected_step)
        }
        SystemChange::SetRecodingTarget { volume, target, expected_step } => {
            volume::recoding::set_target(draft, *volume, target, *expected_step)
        }
        SystemChange::FinishRecoding { volume, node, target_step } => {
            volume::recoding::finish(draft, *volume, *node, *target_step)
        }
        SystemChange::SwitchCode { volume, expected_step } => volume::recoding::switch(draft, *volume, *expected_step),
        SystemChange::SetPassword(change) => account::apply::set_password(draft, change),
        SystemChange::ChangeFactors(change) => account::factor::change(draft, change),
        SystemChange::MarkReplicated { user, bucket } => {
            draft.put_mark(SystemSpace.replicated_bucket(*user, *bucket));
            Ok(Outcome::Done)
        }
        SystemChange::UnmarkReplicated { user, bucket } => {
            draft.delete(SystemSpace.replicated_bucket(*user, *bucket));
            Ok(Outcome::Done)
        }
        SystemChange::MarkLifecycle { user, bucket, has_changed } => {
            lifecycle::apply::mark(draft, *user, *bucket, *has_changed)
        }
        SystemChange::UnmarkLifecycle { user, bucket } => {
            draft.delete(SystemSpace.lifecycle_bucket(*user, *bucket));
            Ok(Outcome::Done)
        }
        SystemChange::SetNotificationTarget { target } => {
            draft.put(SystemSpace.notification_target(&target.name), target);
            Ok(Outcome::Done)
        }
        SystemChange::SetBrokerTarget { id, url, sealed_options } => {
            notification::apply::set_broker_target(draft, id, url, sealed_options)
        }
        SystemChange::RemoveNotificationTarget { name } => notification::apply::remove_target(draft, name),
        SystemChange::MarkNotified { user } => {
            draft.put_mark(SystemSpace.notified_user(*user));
            Ok(Outcome::Done)
        }
        SystemChange::MarkDropped { user, bucket } => {
            draft.put_mark(SystemSpace.dropped_bucket(*user, *bucket));
            Ok(Outcome::Done)
        }
        SystemChange::UnmarkDropped { user, bucket } => {
            draft.delete(SystemSpace.dropped_bucket(*user, *bucket));
            Ok(Outcome::Done)
        }
        SystemChange::ChangeRangeMap { user, home, change } => bucket_range::map::change(draft, *user, *home, change),
        SystemChange::Transfer(change) => crate::transfer::change(draft, change),
        SystemChange::CreateRegionToken { token, expires_ms } => {
            region::apply::create_token(draft, *token, *expires_ms)
        }
        SystemChange::AdmitRegion { token, region } => region::apply::admit(draft, *token, region),
        SystemChange::AddRegion { region } => region::apply::add(draft, region),
        SystemChange::UpdateRegion { name, update } => region::apply::update(draft, name, update),
        SystemChange::RemoveRegion { name } => region::apply::remove(draft, name),
        SystemChange::AgreeAccounts { region, sends, takes } => {
            region::accounts::set_agreement(draft, region, *sends, *takes)
        }
        SystemChange::ReportAccounts { region, agreement, report } => {
            region::accounts::report(draft, region, *agreement, report)
        }
        SystemChange::HearAccounts { from } => region::accounts::accept_revision(draft, *from),
        SystemChange::MirrorUser(change) => region::accounts::mirror_user(draft, change),
        SystemChange::ForgetUser { from, number } => region::accounts::forget_user(draft, *from, *number),
        SystemChange::IdentifyHome { home, founded_ms } => region::succession::identify_home(draft, home, *founded_ms),
    }
}

fn owner_change(draft: &mut Draft<'_>, owner: OwnerKey, change: &OwnerChange) -> Decision<Outcome> {
    let outcome = decide_owner_change(draft, owner, change)?;
    bucket_range::apply::complete_command(draft, owner)?;
    Ok(outcome)
}

pub(crate) fn decide_owner_change(draft: &mut Draft<'_>, owner: OwnerKey, change: &OwnerChange) -> Decision<Outcome> {
    match change {
        OwnerChange::CreateBucket { spread, name, location, object_lock, settings } => {
            let created = match spread {
                Some(bucket) => {
                    bucket::apply::create_spread(draft, BucketSpace::new(owner, *bucket), name, location, *object_lock)?
                }
                None if *object_lock => bucket::apply::create_locked(draft, owner, name, location)?,
                None => bucket::apply::create(draft, owner, name, location, Versioning::Never)?,
            };
            if let (Outcome::BucketCreated { bucket }, Some(settings)) = (&created, settings) {
                for setting in settings.changes() {
                    setting.apply(draft, owner, *bucket)?;
                }
            }
            Ok(created)
        }
        OwnerChange::ForgetUsage => bucket::apply::forget_key(draft, owner),
        OwnerChange::DeleteBucket { bucket } => {
            bucket_range::apply::check_undivided(draft, owner, *bucket)?;
            bucket::apply::delete(draft, owner, *bucket)
        }
        OwnerChange::DropBucket { bucket } => {
            bucket_range::apply::check_undivided(draft, owner, *bucket)?;
            bucket::removal::drop_bucket(draft, owner, *bucket)
        }
        OwnerChange::ChangeRange(change) => bucket_range::apply::change(draft, owner, change),
        OwnerChange::ClearBucket(clear) => bucket::removal::clear(draft, owner, clear),
        OwnerChange::Restore(change) => backup::change_owner(draft, owner, change),
        OwnerChange::SetBucketSetting { bucket, setting } => setting.apply(draft, owner, *bucket),
        OwnerChange::ChangeBucketTags { bucket, set, remove } => {
            bucket::apply::change_tags(draft, owner, *bucket, set, remove)
        }
        OwnerChange::PutObject { options, event, put } => object::apply::put_object(draft, owner, *event, put, options),
        OwnerChange::CopyObject { options, copy } => object::apply::copy_object(draft, owner, copy, options),
        OwnerChange::ImportMarker { bucket, key, origin } => {
            object::import::import_marker(draft, owner, *bucket, key, *origin)
        }
        OwnerChange::ImportVersions { bucket, versions } => {
            object::external::apply::import_versions(draft, owner, *bucket, versions)
        }
        OwnerChange::SettleBody(settle) => object::external::apply::settle_body(draft, owner, settle),
        OwnerChange::AdoptVersion(adopt) => crate::source::apply::adopt_version(draft, owner, adopt),
        OwnerChange::ForgetVersion(forget) => crate::source::apply::forget_version(draft, owner, forget),
        OwnerChange::ClearSourceMarks { bucket, from } => {
            crate::source::apply::clear_marks(draft, owner, *bucket, from)
        }
        OwnerChange::SetObjectAcl { bucket, key, version, acl } => {
            acl::set_object_acl(draft, owner, *bucket, key, *version, acl.as_ref())
        }
        OwnerChange::RenameObject { token, bucket, source, target, source_condition, target_condition, random } => {
            let rename = Rename { source, target, source_condition, target_condition, random: *random };
            match token {
                Some(token) => object::rename::rename_once(draft, owner, *bucket, token, &rename),
                None => object::rename::rename_object(draft, owner, *bucket, &rename),
            }
        }
        OwnerChange::DeleteObjects { bucket, deletes, bypass_governance } => {
            object::apply::delete_objects(draft, owner, *bucket, deletes, *bypass_governance)
        }
        OwnerChange::SetObjectTags { bucket, key, version, tags } => {
            object::apply::set_object_tags(draft, owner, *bucket, key, *version, tags)
        }
        OwnerChange::SetRetention { bucket, key, version, retention, bypass_governance } => {
            let at = LockTarget { bucket: *bucket, key, version: *version };
            object::lock::set_retention(draft, owner, &at, *retention, *bypass_governance)
        }
        OwnerChange::SetLegalHold { bucket, key, version, is_on } => {
            let at = LockTarget { bucket: *bucket, key, version: *version };
            object::lock::set_legal_hold(draft, owner, &at, *is_on)
        }
        OwnerChange::CreateUpload {
            options,
            is_encrypted,
            initiator,
            bucket,
            upload,
            key,
            headers,
            tags,
            checksum,
            lock,
        } => {
            let new = NewUpload {
                upload: *upload,
                key,
                headers,
                tags,
                checksum: *checksum,
                lock: *lock,
                initiator: *initiator,
                options: options.clone(),
                is_encrypted: *is_encrypted,
            };
            upload::apply::create_upload(draft, owner, *bucket, &new)
        }
        OwnerChange::PutPart { sealed_key, bucket, key, upload, part, quota_bytes } => {
            let at = UploadLocator { key, upload: *upload };
            upload::apply::put_part(draft, owner, *bucket, at, part, sealed_key.as_ref(), *quota_bytes)
        }
        OwnerChange::CompleteUpload(complete) => upload::complete::complete_upload(draft, owner, complete),
        OwnerChange::AbortUpload { bucket, key, upload } => {
            upload::apply::abort_upload(draft, owner, *bucket, UploadLocator { key, upload: *upload })
        }
        OwnerChange::CreateTree { name } => tree::apply::create(draft, owner, name),
        OwnerChange::Tree { origin, bucket, author, quota_bytes, change } => {
            let change = tree::apply::Change { bucket: *bucket, author, quota_bytes: *quota_bytes, origin, change };
            tree::apply::change(draft, owner, &change)
        }
        OwnerChange::NoteShared { by, folder, first } => {
            member::note_shared(draft, owner, *by, *folder, first.as_ref())
        }
        OwnerChange::ForgetShared { by, folder, noted_ms } => {
            member::forget_shared(draft, owner, *by, *folder, *noted_ms)
        }
        OwnerChange::CreateGrant { grant } => account::apply::create_grant(draft, owner, grant),
        OwnerChange::RenewGrant(change) => account::apply::renew_grant(draft, owner, change),
        OwnerChange::TouchGrant(change) => account::apply::touch_grant(draft, owner, change),
        OwnerChange::RevokeGrant { grant } => account::apply::revoke_grant(draft, owner, *grant),
        OwnerChange::SetReplication(set) => replication::apply::set_rules(draft, owner, set),
        OwnerChange::PutReplica(put) => replication::apply::put_replica(draft, owner, put, None),
        OwnerChange::RepairReplica { lost, put } => replication::apply::put_replica(draft, owner, put, Some(lost)),
        OwnerChange::SetReplicaTags(set) => replication::apply::set_replica_tags(draft, owner, set),
        OwnerChange::SetReplicaAlias { bucket, key, version, alias } => {
            object::alias::set_replica_alias(draft, owner, *bucket, key, (*version, *alias))
        }
        OwnerChange::ChangeMarks { bucket, change } => replication::apply::change_marks(draft, owner, *bucket, change),
        OwnerChange::SettleOutbox(settle) => replication::apply::settle(draft, owner, settle),
        OwnerChange::SettleMirror(settle) => replication::apply::mirror::settle(draft, owner, settle),
        OwnerChange::RequeueMirrorKey { bucket, destination, key, foreign } => {
            replication::apply::mirror::requeue(draft, owner, *bucket, *destination, key, *foreign)
        }
        OwnerChange::RefillOutbox { bucket, refill } => replication::apply::refill(draft, owner, *bucket, refill),
        OwnerChange::MirrorBucket { mirror, policy_level } => {
            region::accounts::mirror_bucket(draft, owner, mirror, *policy_level)
        }
        OwnerChange::SetLifecycle(set) => lifecycle::apply::set_rules(draft, owner, set),
        OwnerChange::ExpireVersions(expire) => lifecycle::apply::expire_versions(draft, owner, expire),
        OwnerChange::RestoreObject(restore) => crate::transition::apply::restore_object(draft, owner, restore),
        OwnerChange::SetReplicaClass { bucket, key, version, class } => {
            crate::transition::apply::set_replica_class(draft, owner, *bucket, key, (*version, *class))
        }
        OwnerChange::MoveVersions { bucket, step } => crate::transition::apply::step(draft, owner, *bucket, step),
        OwnerChange::SetNotifications(set) => notification::apply::set_rules(draft, owner, set),
        OwnerChange::QueueEvent(event) => notification::apply::queue(draft, owner, event),
        OwnerChange::SettleEvents(settle) => notification::apply::settle(draft, owner, settle),
    }
}

/// Why a decision ends early.
pub(crate) enum Stop {
    Refused(Refusal),
    /// The decision needs more work than one command may do. Only these rows are written, so that the next command can
    /// continue.
    Unfinished(Vec<(Vec<u8>, Bytes)>),
    /// The state cannot be read.
    Failed(Error),
}

pub(crate) type Decision<T> = std::result::Result<T, Stop>;

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}
