//! Receives users of another region, and the settings of their buckets. It validates the data, and encrypts secrets
//! with this cluster's master key. `apply` decides whether the region may make a change, and what the change does.
//! Invariant: commands never contain a plain secret.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use onggi_cluster::client::{MetadataClient, Route};
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::account::{self, AccessKeyRecord};
use onggi_metadata::command::Change;
use onggi_metadata::id::{BucketId, ClusterId, UserId};
use onggi_metadata::key::{BucketSpace, SystemSpace};
use onggi_metadata::outcome::{Outcome, Refusal};
use onggi_metadata::owner_change::OwnerChange;
use onggi_metadata::region::{
    self, HomeLineageRecord, HomeRevision, MirrorBucket, MirrorDigest, MirrorUser, MirroredBucketRecord,
    MirroredSettings, MirroredUser, RegionAccountsRecord,
};
use onggi_metadata::secret_box::SecretBox;
use onggi_metadata::system_change::SystemChange;
use onggi_metadata::view::{MetadataView, record};
use onggi_types::format::Level;

use crate::fault::RegionFault;
use crate::marks::require_level;
use crate::message::{
    CheckPolicy, CompareUsers, ComparedUsers, IdentifyHome, MatchBucket, PutUsers, SentKey, SentUser, Target, UsersPut,
};
use crate::mirror::account::{SentPolicy, TranslatePolicy, TranslatedPolicy};
use crate::mirror::check::{check_bucket, check_user};

/// Maximum number of concurrent changes in one call. They share syncs of the log.
const AT_ONCE_MAX: usize = 64;
/// Maximum range of user numbers in one call, because all of them are read here.
const NUMBERS_MAX: u64 = 4096;
/// The digest that is stored for a user who is no longer mirrored.
const SUSPENDED: MirrorDigest = [0; 32];

/// Serves the calls with which other regions mirror users and buckets. Cheap to clone.
#[derive(Clone)]
pub struct MirrorReceiver {
    metadata: MetadataClient,
    secrets: Arc<SecretBox>,
    translate_policy: TranslatePolicy,
}

impl MirrorReceiver {
    pub fn new(metadata: MetadataClient, secrets: Arc<SecretBox>, translate_policy: TranslatePolicy) -> Self {
        Self { metadata, secrets, translate_policy }
    }

    /// Records the lineage of the region, and makes it the home of the users of a removed region that it was restored
    /// from. It writes nothing if both are done.
    pub async fn identify_home(&self, region: &str, identify: IdentifyHome) -> Result<()> {
        require_level(&self.metadata, SystemChange::IDENTIFY_HOME_LEVEL).await?;
        let IdentifyHome { founded_ms } = identify;
        let home = self.home(region).await?;
        let lineage = HomeLineageRecord { cluster: home, region: region.to_owned(), founded_ms };
        let read = move |view: &dyn MetadataView| {
            let recorded: Option<HomeLineageRecord> = record(view, &SystemSpace.home_lineage(&home))?;
            Ok((recorded.as_ref() == Some(&lineage), region::query::predecessor(view, &lineage)?.is_some()))
        };
        let (is_recorded, has_predecessor) = self.metadata.read(Route::System, read).await?;
        if has_predecessor || !is_recorded {
            self.commit_system_change(SystemChange::IdentifyHome { home, founded_ms }).await?;
        }
        if has_predecessor {
            tracing::info!(target: "onggi::audit", region, "a restored region took over the users of its original");
        }
        Ok(())
    }

    /// Returns the users whose digests differ here. Users who are missing on the page are forgotten here before the
    /// answer is sent.
    pub async fn compare_users(&self, region: &str, compare: CompareUsers) -> Result<ComparedUsers> {
        let CompareUsers { revision, first, last, users } = compare;
        if first > last || last - first >= NUMBERS_MAX {
            return Err(Error::new(ErrorKind::Conflict, "the range of users to compare is empty or too large"));
        }
        let (home, accounts) = self.agreement(region).await?;
        let from = HomeRevision { home, revision };
        if revision < accounts.heard {
            return Err(refused(&Outcome::Refused(Refusal::StaleAccounts)));
        }
        if revision > accounts.heard {
            // After this, older revisions are refused.
            self.commit_system_change(SystemChange::HearAccounts { from }).await?;
        }
        let read = self
            .metadata
            .read(Route::System, move |view| region::query::mirrored_users(view, &from.home, first..=last));
        let known: BTreeMap<_, _> = read.await?.into_iter().collect();
        let listed: BTreeSet<UserId> = users.iter().map(|(number, _)| *number).collect();
        let deleted = known.keys().filter(|number| !listed.contains(number)).copied();
        let forgotten = stream::iter(deleted.collect::<Vec<_>>())
            .map(|number| self.commit_system_change(SystemChange::ForgetUser { from, number }))
            .buffered(AT_ONCE_MAX);
        forgotten.try_for_each(|_| std::future::ready(Ok(()))).await?;
        for (number, _) in users.iter().filter(|(_, digest)| digest.is_none()) {
            if let Some(known) = known.get(number).filter(|known| known.digest != SUSPENDED) {
                self.suspend(from, *number, known.user).await?;
            }
        }
        let is_wanted = |(number, digest): &(UserId, Option<_>)| {
            let known = known.get(number);
            digest.is_some_and(|digest| {
                known.is_none_or(|mirrored| mirrored.digest != digest || !mirrored.keys_taken.is_empty())
            })
        };
        Ok(ComparedUsers { wanted: users.iter().filter(|user| is_wanted(user)).map(|(number, _)| *number).collect() })
    }

    /// Disables a user who is no longer mirrored, for example after becoming an admin, because the home region would
    /// not report a deleted key. The user is restored when mirroring resumes.
    async fn suspend(&self, from: HomeRevision, number: UserId, user: UserId) -> Result<()> {
        let Some(user) = self.metadata.read(Route::System, move |view| account::query::user(view, user)).await? else {
            return Ok(());
        };
        // The other region may not change an admin of this cluster.
        if user.admin {
            return Ok(());
        }
        let user = MirroredUser {
            number,
            name: user.name,
            enabled: false,
            quota_bytes: user.quota_bytes,
            password: None,
            keys: Vec::new(),
            digest: SUSPENDED,
        };
        match self.metadata.commit(Change::System(SystemChange::MirrorUser(MirrorUser { from, user }))).await? {
            Outcome::UserMirrored { .. } => Ok(()),
            outcome => Err(refused(&outcome)),
        }
    }

    pub async fn put_users(&self, region: &str, put: PutUsers) -> Result<UsersPut> {
        let from = HomeRevision { home: self.home(region).await?, revision: put.revision };
        let decided = stream::iter(put.users).map(|user| self.put_user(from, user)).buffered(AT_ONCE_MAX);
        Ok(UsersPut { left_out: decided.try_collect().await? })
    }

    /// Stores a mirrored user. Returns a description of what was not taken over, if anything.
    async fn put_user(&self, from: HomeRevision, user: SentUser) -> Result<Option<String>> {
        if let Err(problem) = check_user(&user) {
            return Ok(Some(problem));
        }
        let SentUser { number, digest, .. } = user;
        self.free_number(from, number, user.name.clone()).await?;
        let name = user.name.clone();
        let read = move |view: &dyn MetadataView| unchanged_conflict(view, from.home, number, &name, digest);
        let outcome = match self.metadata.read(Route::System, read).await? {
            Some(outcome) => outcome,
            None => {
                let change = SystemChange::MirrorUser(MirrorUser { from, user: self.sealed(user)? });
                self.metadata.commit(Change::System(change)).await?
            }
        };
        match outcome {
            Outcome::UserMirrored { keys_taken } if keys_taken.is_empty() => Ok(None),
            Outcome::UserMirrored { keys_taken } => {
                Ok(Some(format!("access keys that belong to another user: {}", keys_taken.join(", "))))
            }
            Outcome::Refused(Refusal::UserExists) => Ok(Some("the name belongs to another user".to_owned())),
            outcome => Err(refused(&outcome)),
        }
    }

    /// Forgets the user who had this number before, if the home region has given the number to another user. A home
    /// that was restored or rolled back reuses numbers, and the earlier user must not keep its keys here.
    async fn free_number(&self, from: HomeRevision, number: UserId, name: String) -> Result<()> {
        let is_reused = move |view: &dyn MetadataView| {
            let Some((_, known)) = region::query::mirrored_users(view, &from.home, number.0..=number.0)?.pop() else {
                return Ok(false);
            };
            Ok(account::query::user(view, known.user)?.is_some_and(|user| user.name != name && !user.admin))
        };
        if self.metadata.read(Route::System, is_reused).await? {
            self.commit_system_change(SystemChange::ForgetUser { from, number }).await?;
        }
        Ok(())
    }

    fn sealed(&self, user: SentUser) -> Result<MirroredUser> {
        let SentUser { number, name, enabled, quota_bytes, password, keys, digest } = user;
        let seal = |key: SentKey| {
            let sealed_secret = self.secrets.seal(&key.access_key, &key.secret.0)?;
            let SentKey { access_key, created_ms, enabled, description, .. } = key;
            Ok(AccessKeyRecord { access_key, user: number, created_ms, enabled, description, sealed_secret })
        };
        let keys = keys.into_iter().map(seal).collect::<Result<_>>()?;
        Ok(MirroredUser { number, name, enabled, quota_bytes, password, keys, digest })
    }

    /// Creates the bucket if it is missing. If the policy cannot be translated, the bucket gets the other settings and
    /// what the policy denies, and the call fails, so that it is made again.
    pub async fn match_bucket(&self, region: &str, request: MatchBucket) -> Result<()> {
        check_bucket(&request).map_err(conflict)?;
        let home = self.home(region).await?;
        let MatchBucket { target, location, settings } = request;
        let user = self.owner(home, &target).await?;
        let bucket = self.find_or_create_bucket(user, target.bucket.clone(), location).await?;
        let (policy, problem) = match self.policy(home, user, target.bucket, settings.policy).await {
            Ok(policy) => {
                let problem = policy.problem.clone().map(policy_replaced);
                (policy, problem)
            }
            Err(error) if error.kind() == ErrorKind::Conflict => (TranslatedPolicy::none(), Some(error)),
            Err(error) => return Err(error),
        };
        self.apply_settings(user, bucket, MirroredSettings { policy: policy.document, ..settings }, policy.level)
            .await?;
        problem.map_or(Ok(()), Err)
    }

    pub async fn check_policy(&self, region: &str, check: CheckPolicy) -> Result<()> {
        let home = self.home(region).await?;
        let user = self.owner(home, &check.target).await?;
        let policy = self.policy(home, user, check.target.bucket, check.policy).await?;
        policy.problem.map(policy_replaced).map_or(Ok(()), Err)
    }

    /// Returns the owner of the target. `Conflict`: no user of this name came from `home`.
    async fn owner(&self, home: ClusterId, target: &Target) -> Result<UserId> {
        let name = target.owner.clone();
        let read = self.metadata.read(Route::System, move |view| {
            let Some(user) = account::query::user_by_name(view, &name)? else { return Ok(None) };
            let user_home = region::query::home_of(view, user.id)?;
            Ok(Some((user.id, user_home)))
        });
        match read.await? {
            Some((user, Some(user_home))) if user_home == home => Ok(user),
            Some(_) => Err(conflict(format!("user {} is not an account of the calling region", target.owner))),
            None => Err(conflict(format!("there is no user {} here", target.owner))),
        }
    }

    async fn policy(
        &self,
        home: ClusterId,
        owner: UserId,
        bucket: String,
        document: String,
    ) -> Result<TranslatedPolicy> {
        if document.is_empty() {
            return Ok(TranslatedPolicy::none());
        }
        // Older releases store every replicated policy at the first level.
        let stores_level = self.metadata.has_reached_level(OwnerChange::MIRRORED_POLICY_LEVEL).await;
        let level_max = if stores_level { self.metadata.level() } else { Level::FIRST };
        let sent = SentPolicy { document, bucket, owner, level_max };
        let translate = self.translate_policy;
        let read = self.metadata.read(Route::System, move |view| {
            translate(&sent, &|number| crate::mirror::account::local_user_id(view, &home, number))
        });
        read.await
    }

    async fn apply_settings(
        &self,
        user: UserId,
        bucket: BucketId,
        settings: MirroredSettings,
        policy_level: Level,
    ) -> Result<()> {
        let owner = user.key_of(bucket);
        let digest = crate::mirror::account::digest(&settings);
        let read = move |view: &dyn MetadataView| record(view, &BucketSpace::new(owner, bucket).mirrored());
        let mirrored_bucket: Option<MirroredBucketRecord> = self.metadata.read(Route::Owner(owner), read).await?;
        if mirrored_bucket.is_some_and(|mirrored_bucket| mirrored_bucket.digest == digest) {
            // An earlier call may have failed before the settings had reached every key range.
            return self.metadata.share_settings(BucketSpace::new(owner, bucket)).await;
        }
        let has_rules = !settings.lifecycle.rules.is_empty();
        let mark = |has_changed| SystemChange::MarkLifecycle { user, bucket, has_changed };
        // The bucket is marked before and after the change, as when a client sets rules (docs/s3/lifecycle.md).
        if has_rules {
            self.commit_system_change(mark(false)).await?;
        }
        let mirror = MirrorBucket { bucket, settings, digest };
        let change = OwnerChange::MirrorBucket { mirror, policy_level };
        match self.metadata.commit(Change::Owner { owner, change }).await? {
            Outcome::Done if has_rules => self.commit_system_change(mark(true)).await,
            Outcome::Done => Ok(()),
            outcome => Err(refused(&outcome)),
        }
    }

    async fn find_or_create_bucket(&self, user: UserId, name: String, location: String) -> Result<BucketId> {
        if let Some((_, existing)) = self.metadata.find_bucket(user, &name).await? {
            return Ok(existing.id);
        }
        match self.metadata.create_bucket(user, name.clone(), location).await? {
            Outcome::BucketCreated { bucket } => Ok(bucket),
            Outcome::Refused(Refusal::BucketNameTaken) => {
                Err(conflict(format!("the bucket name {name} belongs to another user here")))
            }
            outcome => Err(refused(&outcome)),
        }
    }

    /// Returns the cluster that is recorded under this name. Fails with `Conflict` if its accounts are not accepted
    /// here.
    async fn home(&self, region: &str) -> Result<ClusterId> {
        Ok(self.agreement(region).await?.0)
    }

    async fn agreement(&self, region: &str) -> Result<(ClusterId, RegionAccountsRecord)> {
        let name = region.to_owned();
        let home = self.metadata.read(Route::System, move |view| region::query::accepted_home(view, &name)).await?;
        let (home, accounts) = home.ok_or_else(|| refused(&Outcome::Refused(Refusal::AccountsNotTaken)))?;
        Ok((home.region.cluster, accounts))
    }

    async fn commit_system_change(&self, change: SystemChange) -> Result<()> {
        match self.metadata.commit(Change::System(change)).await? {
            Outcome::Done => Ok(()),
            outcome => Err(refused(&outcome)),
        }
    }
}

/// Returns the outcome of sending a user whose name or keys belong to somebody else here, if it would change nothing.
/// Such users are sent with every comparison, which must not make an idle cluster write to its log.
fn unchanged_conflict(
    view: &dyn MetadataView,
    home: ClusterId,
    number: UserId,
    name: &str,
    digest: MirrorDigest,
) -> Result<Option<Outcome>> {
    let Some((_, known)) = region::query::mirrored_users(view, &home, number.0..=number.0)?.pop() else {
        let is_taken = account::query::user_by_name(view, name)?.is_some();
        return Ok(is_taken.then_some(Outcome::Refused(Refusal::UserExists)));
    };
    if known.digest != digest || known.keys_taken.is_empty() || account::query::user(view, known.user)?.is_none() {
        return Ok(None);
    }
    for key in &known.keys_taken {
        let is_limited = account::iam::limited_key(view, key)?.is_some();
        if !is_limited && account::query::access_key(view, key)?.is_none_or(|key| key.user == known.user) {
            return Ok(None);
        }
    }
    Ok(Some(Outcome::UserMirrored { keys_taken: known.keys_taken }))
}

fn conflict(problem: impl Into<String>) -> Error {
    Error::new(ErrorKind::Conflict, problem.into())
}

fn policy_replaced(problem: String) -> Error {
    RegionFault::PolicyReplaced.into_error(problem)
}

fn refused(outcome: &Outcome) -> Error {
    match outcome {
        Outcome::Refused(refusal @ Refusal::StaleAccounts) => {
            RegionFault::StaleAccounts.into_error(refusal.to_string())
        }
        Outcome::Refused(refusal) => conflict(refusal.to_string()),
        other => conflict(format!("unexpected outcome: {other:?}")),
    }
}
