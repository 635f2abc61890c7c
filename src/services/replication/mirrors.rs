//! Mirrors: replication rules whose destination is a remote (docs/operate/mirror.md). This file decides who may name a
//! remote in a rule, and writes the rule for an admin.
//! Invariant: only an admin assigns a remote to a bucket, and a rule is stored only after that.

use onggi_cluster::id::{BucketId, UserId};
use onggi_cluster::metadata::bucket::{self, BucketRecord};
use onggi_cluster::metadata::key::BucketSpace;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::remote::{self, RemoteRecord};
use onggi_cluster::metadata::replication::mirror::{MirrorRecord, mirror_of};
use onggi_cluster::metadata::replication::{
    self, Destination, RefillOutbox, ReplicationRecord, ReplicationRule, RuleFilter, SetReplication,
};
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::view::MetadataView;

use crate::access::credential_check::CredentialCheck;
use crate::error::{Error, Result};
use crate::fresh;
use crate::name::BucketName;
use crate::objects::bucket_view;
use crate::remotes::Role;
use crate::replication::{DestinationFault, ReplicationService};

/// The role of a configuration that an admin's command has begun. Roles have no effect.
const ROLE: &str = "arn:aws:iam:::role/mirror";

/// A remote, the bucket that it is assigned to, and what the first enabled rule for it says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mirror {
    pub remote: String,
    pub bucket: String,
    pub prefix: String,
    pub deletes: bool,
}

/// A bucket with its rules.
struct RuledBucket {
    user: UserId,
    record: BucketRecord,
    rules: ReplicationRecord,
}

impl RuledBucket {
    fn is(&self, mirror: &MirrorRecord) -> bool {
        (mirror.user, mirror.bucket) == (self.user, self.record.id)
    }
}

impl ReplicationService {
    /// Returns each remote that is assigned to a bucket, and whether a rule of that bucket sends to it.
    pub async fn mirrors(&self) -> Result<Vec<(Mirror, bool)>> {
        let read = |view: &dyn MetadataView| {
            let mut assigned = Vec::new();
            for remote in remote::remotes(view)? {
                assigned.extend(mirror_of(view, remote.id)?.map(|mirror| (remote.name, mirror)));
            }
            Ok(assigned)
        };
        let mut mirrors = Vec::new();
        for (remote, MirrorRecord { user, bucket, name, .. }) in self.metadata.read_system(read).await? {
            let Some(RuledBucket { rules, .. }) = self.assigned_bucket(user, bucket).await? else { continue };
            let destination = Destination::from_remote(&remote);
            let rule = rules.rules.into_iter().find(|rule| rule.destination == destination && rule.enabled);
            let deletes = rule.as_ref().is_some_and(|rule| rule.delete_markers == Some(true));
            let is_enabled = rule.is_some();
            let prefix = rule.map(|rule| rule.filter.prefix).unwrap_or_default();
            mirrors.push((Mirror { remote, bucket: name, prefix, deletes }, is_enabled));
        }
        Ok(mirrors)
    }

    /// Assigns the remote to the bucket, and replaces the bucket's rules for it by one.
    pub async fn set_mirror(&self, check: &CredentialCheck, mirror: &Mirror) -> Result<()> {
        let bucket = self.ruled_bucket(&BucketName::parse(&mirror.bucket)?).await?;
        self.assign_remote(check, &bucket, &mirror.remote).await?;
        let destination = Destination::from_remote(&mirror.remote);
        let mut rules = bucket.rules.rules.clone();
        rules.retain(|rule| rule.destination != destination);
        // The two forms of rules cannot be mixed.
        for (priority, rule) in (1..).zip(&mut rules).filter(|(_, rule)| rule.filter.is_first_form) {
            rule.filter.is_first_form = false;
            rule.priority = priority;
            rule.delete_markers = Some(!rule.is_mirror());
        }
        let mut id = format!("mirror-{}", mirror.remote);
        for number in 2..=rules.len() + 1 {
            if rules.iter().any(|rule| rule.id == id) {
                id = format!("mirror-{}-{number}", mirror.remote);
            }
        }
        rules.push(ReplicationRule {
            id,
            priority: rules.iter().map(|rule| rule.priority).max().map_or(1, |last| (last + 1).min(i32::MAX as u32)),
            enabled: true,
            filter: RuleFilter { is_first_form: false, prefix: mirror.prefix.clone(), tags: Vec::new() },
            destination,
            account: None,
            storage_class: None,
            owner_translated: false,
            delete_markers: Some(mirror.deletes),
            existing_objects: Some(true),
            replica_modifications: None,
        });
        self.store_rules(check, bucket, rules).await
    }

    /// Removes the rules for the remote, and frees it for another bucket. `name` is needed if the remote was removed.
    pub async fn stop_mirror(&self, check: &CredentialCheck, remote: &str, name: Option<&BucketName>) -> Result<()> {
        let assigned = self.remote_with_mirror(remote).await?.and_then(|(remote, mirror)| Some((remote.id, mirror?)));
        let bucket = match (name, &assigned) {
            (Some(name), _) => Some(self.ruled_bucket(name).await?),
            (None, Some((_, mirror))) => self.assigned_bucket(mirror.user, mirror.bucket).await?,
            (None, None) => None,
        };
        let assigned = assigned.filter(|(_, mirror)| bucket.as_ref().is_none_or(|bucket| bucket.is(mirror)));
        let destination = Destination::from_remote(remote);
        match bucket {
            Some(bucket) if bucket.rules.rules.iter().any(|rule| rule.destination == destination) => {
                let rules = bucket.rules.rules.iter().filter(|rule| rule.destination != destination).cloned().collect();
                self.store_rules(check, bucket, rules).await?;
            }
            _ if assigned.is_none() => return Err(Error::Refused(Refusal::NoSuchDestination)),
            Some(bucket) => self.metadata.share_settings(BucketSpace::for_user(bucket.user, bucket.record.id)).await?,
            None => {}
        }
        if let Some((remote, _)) = assigned {
            self.metadata.commit_system(SystemChange::AssignMirror { remote, mirror: None }).await?;
        }
        Ok(())
    }

    /// Allows the mirrors of a bucket to replace or delete the newer objects that their remotes have now. With `region`,
    /// it applies only to that destination.
    pub async fn allow_replacing_newer(&self, name: &BucketName, region: Option<&str>) -> Result<()> {
        let bucket = self.ruled_bucket(name).await?;
        let destinations = bucket.rules.destinations.iter().map(|known| &known.destination);
        let selected = destinations.filter(|destination| region.is_none_or(|region| destination.region == region));
        let remotes: Vec<&str> = selected.filter_map(Destination::remote).collect();
        if remotes.is_empty() {
            return Err(Error::Refused(Refusal::NoSuchDestination));
        }
        for name in remotes {
            let Some((remote, Some(mirror))) = self.remote_with_mirror(name).await? else { continue };
            if bucket.is(&mirror) {
                let mirror = Some(MirrorRecord { replaces_before_ms: fresh::unix_ms(), ..mirror });
                self.metadata.commit_system(SystemChange::AssignMirror { remote: remote.id, mirror }).await?;
            }
        }
        Ok(())
    }

    /// Checks that a rule of the bucket may name the remote. An admin's rule assigns the remote to the bucket.
    pub(super) async fn check_remote(
        &self,
        check: &CredentialCheck,
        name: &BucketName,
        remote: &str,
        is_admin: bool,
    ) -> Result<()> {
        let bucket = self.ruled_bucket(name).await?;
        if is_admin {
            return self.assign_remote(check, &bucket, remote).await;
        }
        // The answer does not say whether the remote exists.
        let mirror = self.remote_with_mirror(remote).await?.and_then(|(_, mirror)| mirror);
        if mirror.is_some_and(|mirror| bucket.is(&mirror)) {
            return Ok(());
        }
        Err(DestinationFault::RemoteNotAssigned(remote.to_owned()).into())
    }

    async fn assign_remote(&self, check: &CredentialCheck, bucket: &RuledBucket, name: &str) -> Result<()> {
        self.metadata.require_level(SystemChange::MIRRORS_LEVEL).await?;
        let missing = || DestinationFault::NoSuchRemote(name.to_owned());
        let (remote, mirror) = self.remote_with_mirror(name).await?.ok_or_else(missing)?;
        if mirror.is_some_and(|mirror| bucket.is(&mirror)) {
            return Ok(());
        }
        if remote.is_read_only {
            return Err(DestinationFault::ReadOnlyRemote(remote.name).into());
        }
        let RuledBucket { user, record, rules } = bucket;
        self.places.check(&remote, Role::Mirror(BucketSpace::for_user(*user, record.id))).await?;
        // A rule that names the remote already has sent its objects to an earlier remote of this name.
        if let Some(known) = rules.destinations.iter().find(|known| known.destination.remote() == Some(name)) {
            let refill = RefillOutbox::Begin { destination: known.id, with_replicas: true };
            let change = OwnerChange::RefillOutbox { bucket: record.id, refill };
            self.metadata.commit(check, user.key_of(record.id), change).await?;
        }
        let mirror =
            Some(MirrorRecord { user: *user, bucket: record.id, name: record.name.clone(), replaces_before_ms: 0 });
        self.metadata.commit_system(SystemChange::AssignMirror { remote: remote.id, mirror }).await.map(drop)
    }

    async fn remote_with_mirror(&self, name: &str) -> Result<Option<(RemoteRecord, Option<MirrorRecord>)>> {
        let name = name.to_owned();
        let read = move |view: &dyn MetadataView| {
            let Some(remote) = remote::remote_by_name(view, &name)? else { return Ok(None) };
            let mirror = mirror_of(view, remote.id)?;
            Ok(Some((remote, mirror)))
        };
        self.metadata.read_system(read).await
    }

    async fn ruled_bucket(&self, name: &BucketName) -> Result<RuledBucket> {
        let user = self.metadata.bucket_name(name).await?.ok_or(Error::Refused(Refusal::NoSuchBucket))?.owner;
        let read = |view: &dyn MetadataView, owner, bucket: &BucketRecord| {
            replication::query::replication(view, owner, bucket.id)
        };
        let found = self.metadata.read_bucket_of(user, name, read).await?;
        if bucket_view::is_drive(&found.bucket) {
            return Err(Error::Refused(Refusal::WrongBucketKind));
        }
        Ok(RuledBucket { user, record: found.bucket, rules: found.found.unwrap_or_default() })
    }

    async fn assigned_bucket(&self, user: UserId, id: BucketId) -> Result<Option<RuledBucket>> {
        let owner = user.key_of(id);
        let read = move |view: &dyn MetadataView| {
            let Some(record) = bucket::query::bucket_by_id(view, owner, id)? else { return Ok(None) };
            let rules = replication::query::replication(view, owner, id)?.unwrap_or_default();
            Ok(Some(RuledBucket { user, record, rules }))
        };
        self.metadata.read_owner(owner, read).await
    }

    async fn store_rules(
        &self,
        check: &CredentialCheck,
        bucket: RuledBucket,
        rules: Vec<ReplicationRule>,
    ) -> Result<()> {
        let id = bucket.record.id;
        let role = if bucket.rules.role.is_empty() { ROLE.to_owned() } else { bucket.rules.role };
        let change = OwnerChange::SetReplication(SetReplication { bucket: id, role, rules });
        self.metadata.commit(check, bucket.user.key_of(id), change).await.map(drop)
    }
}
