//! The identity service manages users and their access keys. It creates keys and decides which keys are valid. Each API
//! verifies signatures itself, the cluster's secret box encrypts secrets, and the access rule is in
//! `access::authorization`.

use std::sync::Arc;
use std::time::Instant;

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::{self, AccessKeyRecord, UserRecord, iam};
use onggi_cluster::metadata::limits;
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_cluster::metadata::outcome::{Outcome, Refusal};
use onggi_cluster::metadata::secret_box::SecretBox;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::view::MetadataView;

use crate::access::credential_check::CredentialCheck;
use crate::access::principal::{Principal, Secret};
use crate::accounts::{self, AccountError, AccountService, Caller, user_name};
use crate::drive::drive_bucket::DriveKeys;
use crate::error::{Error, Result};
use crate::fresh::{self, KeyPair};
use crate::metadata_access::{Lookup, MetadataAccess};
use crate::short_cache::ShortCache;

mod limited;
mod minio;
mod sessions;

use limited::FoundKey;
pub use limited::{KeyEntry, KeyTerms, NewIamUser};
pub(crate) use minio::all_identities;
pub use minio::{DirectoryEntry, KeyOrigin, KeyOwner};
pub use onggi_formats::minio_identity::ALL_RIGHTS;
pub use sessions::{
    FederatedUser, SESSION_KEY_PREFIX, SessionClaims, SessionParent, SessionRole, SessionTerms, TemporaryCredentials,
};

/// The description of the access key that a cluster was created with. Root can sign in by its name.
pub const ROOT_KEY: &str = "root";

/// Each request keeps a clone for its credential check, so the parts that hold many pointers are behind one.
#[derive(Clone)]
pub struct IdentityService {
    metadata: Arc<MetadataAccess>,
    secret_box: Arc<SecretBox>,
    drive_keys: DriveKeys,
    accounts: Arc<AccountService>,
    cache: Arc<ShortCache<String, Credentials>>,
    /// Seals the tokens of temporary credentials.
    session_box: Arc<SecretBox>,
}

/// The data that a front end needs to check a signature.
#[derive(Clone, Debug)]
pub struct Credentials {
    pub principal: Principal,
    pub secret: Secret,
}

pub struct NewUser {
    pub name: String,
    pub admin: bool,
    pub quota_bytes: Option<u64>,
}

impl IdentityService {
    pub(crate) fn new(metadata: MetadataAccess, master_key: &MasterKeys, accounts: AccountService) -> Self {
        let secret_box = Arc::new(SecretBox::new(master_key));
        let drive_keys = DriveKeys::derive(master_key);
        let session_box = Arc::new(SecretBox::new(master_key.derived("onggi session token v1").without_earlier()));
        let metadata = Arc::new(metadata);
        let accounts = Arc::new(accounts);
        Self { metadata, secret_box, drive_keys, accounts, cache: Arc::default(), session_box }
    }

    /// Returns the key with which the drive presigns URLs for this user.
    pub fn drive_key(&self, user: UserId) -> KeyPair {
        self.drive_keys.key_of(user)
    }

    /// Returns the principal and the secret of an access key. The key and its user must be enabled, and the
    /// principal can commit only while they are.
    pub async fn credentials(&self, access_key: &str) -> Result<Credentials> {
        Ok(self.with_credential_check(self.cached_credentials(access_key).await?))
    }

    /// Like `credentials`, but the principal has no checks, because requests share the cached value.
    async fn cached_credentials(&self, access_key: &str) -> Result<Credentials> {
        if let Some(credentials) = self.cache.get(access_key, Instant::now()) {
            return Ok(credentials);
        }
        let (credentials, read_at) = Box::pin(self.look_up(access_key)).await?;
        self.cache.put(read_at, access_key.to_owned(), credentials.clone());
        Ok(credentials)
    }

    /// Returns the credentials, and the time at which they were current.
    async fn look_up(&self, access_key: &str) -> Result<(Credentials, Instant)> {
        if let Some(user) = DriveKeys::user_of(access_key) {
            return self.look_up_drive_key(user).await;
        }
        let wanted = access_key.to_owned();
        let is_enabled =
            |found: &Option<FoundKey>| found.as_ref().is_some_and(|found| found.key.enabled && found.user.enabled);
        let key = self.metadata.look_up(move |view| FoundKey::read(view, &wanted), is_enabled).await?;
        Ok((self.decrypt_credentials(key.found)?, key.read_at))
    }

    /// Like `credentials`, but reads this node's own copy of the records, which may be stale. An administrator must be
    /// able to diagnose a node that cannot reach a majority.
    pub async fn credentials_from_local_copy(&self, access_key: &str) -> Result<Credentials> {
        let wanted = access_key.to_owned();
        let found = self.metadata.read_system_local_copy(move |view| FoundKey::read(view, &wanted)).await?;
        Ok(self.with_credential_check(self.decrypt_credentials(found)?))
    }

    fn decrypt_credentials(&self, found: Option<FoundKey>) -> Result<Credentials> {
        let FoundKey { key, user, limits } = found.ok_or(Error::UnknownAccessKey)?;
        if !key.enabled || !user.enabled {
            return Err(Error::Disabled);
        }
        let limits = limits.map(|limits| self.limits_in_dialect(key.user, limits)).transpose()?.map(Arc::new);
        let secret = self.unseal_secret(&key)?;
        let principal =
            Principal { access_key: key.access_key, limits, ..Principal::new(user, CredentialCheck::none()) };
        Ok(Credentials { principal, secret })
    }

    async fn look_up_drive_key(&self, user: UserId) -> Result<(Credentials, Instant)> {
        let query = move |view: &dyn MetadataView| {
            if account::space::is_space(view, user)? { Ok(None) } else { account::query::user(view, user) }
        };
        let Lookup { found, read_at, .. } = self.metadata.look_up(query, accounts::is_enabled).await?;
        let user = found.ok_or(Error::UnknownAccessKey)?;
        if !user.enabled {
            return Err(Error::Disabled);
        }
        let KeyPair { access_key, secret } = self.drive_keys.key_of(user.id);
        // A presigned URL gives access to the drive, and never to the admin API.
        let principal = Principal { admin: false, access_key, ..Principal::new(user, CredentialCheck::none()) };
        Ok((Credentials { principal, secret }, read_at))
    }

    /// Creates the root user with this key in a new cluster. If this was done before, changes nothing and returns
    /// `Before`.
    pub async fn initialize(&self, cluster_name: &str, root_key: &KeyPair) -> Result<Initialized> {
        let root_key = self.seal_key(UserId::ROOT, root_key, ROOT_KEY)?;
        let change = SystemChange::InitializeCluster { cluster_name: cluster_name.to_owned(), root_key };
        match self.commit(change).await {
            Ok(_) => Ok(Initialized::Now),
            Err(Error::Refused(Refusal::AlreadyInitialized)) => Ok(Initialized::Before),
            Err(error) => Err(error),
        }
    }

    /// Returns the name that was given at the first start, or an empty one before that.
    pub async fn cluster_name(&self) -> Result<String> {
        let cluster = self.metadata.read_system(account::query::cluster).await?;
        Ok(cluster.map(|cluster| cluster.name).unwrap_or_default())
    }

    pub async fn create_user(&self, user: NewUser) -> Result<UserId> {
        let NewUser { name, admin, quota_bytes } = user;
        if self.is_name_taken_otherwise(&name).await? {
            return Err(Error::Refused(Refusal::UserExists));
        }
        match self.commit(SystemChange::CreateUser { name, admin, quota_bytes }).await? {
            Outcome::UserCreated { user } => Ok(user),
            outcome => Err(Error::unexpected(outcome)),
        }
    }

    /// Returns whether another user has this name in another spelling, or a space has it as its title. Two such names
    /// that are given concurrently are not detected.
    pub(super) async fn is_name_taken_otherwise(&self, name: &str) -> Result<bool> {
        let name = name.to_owned();
        self.metadata.read_system(move |view| user_name::is_taken_otherwise(view, &name)).await
    }

    pub async fn people(&self) -> Result<Vec<UserRecord>> {
        self.metadata.read_system(account::space::people).await
    }

    /// Returns all users, including team spaces.
    pub async fn users(&self) -> Result<Vec<UserRecord>> {
        self.metadata.read_system(account::query::users).await
    }

    pub async fn user(&self, user: UserId) -> Result<UserRecord> {
        let user = self.metadata.read_system(move |view| account::query::user(view, user)).await?;
        user.ok_or(Error::Refused(Refusal::NoSuchUser))
    }

    /// Finds a user by the exact name, for operations that cannot be undone: once `Ana` is deleted, a lenient lookup of
    /// her name would find an older user `ana`.
    pub async fn user_by_exact_name(&self, name: &str) -> Result<UserRecord> {
        let user = self.user_by_name(name).await?;
        if user.name == name { Ok(user) } else { Err(Error::InexactUserName(user.name)) }
    }

    /// Like `user_by_exact_name`, but also finds a team space.
    pub async fn owner_by_exact_name(&self, name: &str) -> Result<UserRecord> {
        let exact = name.to_owned();
        let owner = self.metadata.read_system(move |view| account::query::user_by_name(view, &exact)).await?;
        match owner {
            Some(owner) => Ok(owner),
            None => self.user_by_exact_name(name).await,
        }
    }

    /// Finds a user by the name as people type it, for example in a different case.
    pub async fn user_by_name(&self, name: &str) -> Result<UserRecord> {
        let name = name.to_owned();
        let user = self.metadata.read_system(move |view| user_name::find(view, &name)).await?;
        user.ok_or(Error::Refused(Refusal::NoSuchUser))
    }

    pub async fn set_user_enabled(&self, user: UserId, enabled: bool) -> Result<()> {
        let change = SystemChange::UpdateUser { user, enabled: Some(enabled), quota_bytes: None };
        self.commit(change).await.map(drop)
    }

    pub async fn set_quota(&self, user: UserId, quota_bytes: Option<u64>) -> Result<()> {
        let change = SystemChange::UpdateUser { user, enabled: None, quota_bytes: Some(quota_bytes) };
        self.commit(change).await.map(drop)
    }

    /// Deletes a user. With `with_files`, also deletes the user's buckets and their content; otherwise fails if there
    /// are any buckets.
    pub async fn delete_user(&self, user: UserId, with_files: bool) -> Result<()> {
        let removed = self.metadata.remove_user(user, with_files).await;
        self.clear_caches();
        removed
    }

    /// Creates an access key, whose secret cannot be shown again.
    pub async fn create_access_key(&self, user: UserId, description: &str) -> Result<KeyPair> {
        let pair = KeyPair::generate();
        self.add_key(user, &pair, description, (None, None), None).await?;
        Ok(pair)
    }

    /// Returns the access keys of a user: those with all rights first, and then the limited ones.
    pub async fn access_keys(&self, user: UserId) -> Result<Vec<KeyEntry>> {
        let read = move |view: &dyn MetadataView| {
            let all = account::query::access_keys(view, user)?.into_iter().map(KeyEntry::from);
            let all = all.chain(iam::limited_keys(view, user)?.into_iter().map(KeyEntry::from));
            all.map(|entry| {
                Ok(KeyEntry { created_by: account::query::key_maker(view, &entry.key.access_key)?, ..entry })
            })
            .collect()
        };
        self.metadata.read_system(read).await
    }

    /// Returns an access key, limited or not.
    pub async fn access_key(&self, access_key: &str) -> Result<KeyEntry> {
        let wanted = access_key.to_owned();
        let key = self.metadata.read_system(move |view| KeyEntry::read(view, &wanted)).await?;
        key.ok_or(Error::Refused(Refusal::NoSuchAccessKey))
    }

    /// Enables or disables an access key. `console_user` is the user who requests this on the web page, signed in with a
    /// password.
    pub async fn set_access_key_enabled(
        &self,
        access_key: &str,
        enabled: bool,
        console_user: Option<UserId>,
    ) -> Result<()> {
        if !enabled {
            self.invalidate_matching_password(access_key, console_user).await?;
        }
        let change = SystemChange::UpdateAccessKey { access_key: access_key.to_owned(), enabled };
        self.commit(change).await.map(drop)
    }

    /// Deletes an access key. `console_user` is the user who requests this on the web page, signed in with a password.
    pub async fn delete_access_key(&self, access_key: &str, console_user: Option<UserId>) -> Result<()> {
        self.invalidate_matching_password(access_key, console_user).await?;
        let change = SystemChange::DeleteAccessKey { access_key: access_key.to_owned() };
        self.commit(change).await.map(drop)
    }

    /// Invalidates the user's password if it is the secret of this key, as root's first password is. Removing or
    /// disabling a key must end all access with its secret, including on the web port. Callers do this before they
    /// change the key, so that repeating an interrupted request completes it.
    async fn invalidate_matching_password(&self, access_key: &str, console_user: Option<UserId>) -> Result<()> {
        let key = self.access_key(access_key).await?.key;
        // A key whose secret cannot be decrypted, because the master key was lost, can still be deleted.
        let Ok(secret) = self.unseal_secret(&key) else { return Ok(()) };
        if !self.accounts.is_password_of(key.user, secret).await.map_err(map_account_error)? {
            return Ok(());
        }
        if console_user == Some(key.user) {
            return Err(Error::SecretIsPassword);
        }
        tracing::warn!(
            access_key,
            "the secret of this key was also its user's password, which is not valid any more: set another one with \
             `onggi admin user set-password`"
        );
        self.accounts.invalidate_password(key.user).await.map_err(map_account_error)
    }

    /// Gives the root user an access key whose secret is also its password, for an operator who has the disk but no key
    /// (`onggi recover root`), and removes its second factors. Can be repeated.
    pub async fn recover_root(&self, key: &KeyPair) -> Result<()> {
        let sealed = self.seal_key(UserId::ROOT, key, "recovered")?;
        match self.commit(SystemChange::CreateAccessKey { key: sealed }).await {
            Ok(_) | Err(Error::Refused(Refusal::AccessKeyExists)) => {}
            Err(error) => return Err(error),
        }
        let root = self.metadata.read_system(|view| account::query::user(view, UserId::ROOT)).await?;
        let name = root.ok_or(Error::Refused(Refusal::NoSuchUser))?.name;
        self.accounts.set_password(UserId::ROOT, &name, key.secret.clone()).await.map_err(map_account_error)?;
        // The factors are removed last, so that the old password alone is never enough.
        self.accounts.reset_factors(UserId::ROOT).await.map_err(map_account_error)
    }

    /// Clears the cached access keys and tokens, so that a change takes effect on this node at once.
    fn clear_caches(&self) {
        self.cache.clear();
        self.accounts.clear_caller_cache();
    }

    /// Commits a change, and clears what was cached before it.
    pub(crate) async fn commit(&self, change: SystemChange) -> Result<Outcome> {
        let outcome = self.metadata.commit_system(change).await;
        self.clear_caches();
        outcome
    }

    /// Returns whether `secret` is the key's secret. Returns false if the stored secret cannot be decrypted.
    pub fn has_secret(&self, key: &AccessKeyRecord, secret: &Secret) -> bool {
        self.unseal_secret(key).is_ok_and(|stored| stored == *secret)
    }

    fn unseal_secret(&self, key: &AccessKeyRecord) -> Result<Secret> {
        let opened =
            self.secret_box.open(&key.access_key, &key.sealed_secret).map_err(|error| Error::Secret(error.into()))?;
        let text = String::from_utf8(opened).map_err(|error| Error::Secret(error.utf8_error().into()))?;
        Ok(Secret::new(text))
    }

    fn seal_key(&self, user: UserId, pair: &KeyPair, description: &str) -> Result<AccessKeyRecord> {
        let sealed_secret = self
            .secret_box
            .seal(&pair.access_key, pair.secret.expose().as_bytes())
            .map_err(|error| Error::Secret(error.into()))?;
        Ok(AccessKeyRecord {
            access_key: pair.access_key.clone(),
            user,
            created_ms: fresh::unix_ms(),
            enabled: true,
            description: description.to_owned(),
            sealed_secret,
        })
    }
}

fn map_account_error(error: AccountError) -> Error {
    match error {
        AccountError::Service(error) => error,
        AccountError::Busy => {
            onggi_cluster::Error::new(onggi_cluster::ErrorKind::Overloaded, "too many passwords at once").into()
        }
        error => Error::Secret(error.into()),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Initialized {
    Now,
    Before,
}

// Access keys that users create for themselves. Only a person on the web page can do this, and the number of keys is
// limited. Operators can create keys for any user (`admin`).

/// A user who has this many access keys cannot create more, because every node holds all keys in its copy of the system
/// group.
const KEYS_MAX: usize = 100;

const NAME_BYTES_MAX: usize = limits::DESCRIPTION_BYTES;

impl IdentityService {
    pub async fn own_access_keys(&self, caller: &Caller) -> accounts::Result<Vec<KeyEntry>> {
        if !caller.is_console_session() {
            return Err(AccountError::Denied("access keys can only be managed on the web page".into()));
        }
        Ok(self.access_keys(caller.principal.user).await?)
    }

    /// Creates an access key, whose secret cannot be shown again.
    pub async fn create_own_access_key(
        &self,
        caller: &Caller,
        name: &str,
        terms: Option<KeyTerms>,
    ) -> accounts::Result<KeyPair> {
        let count = self.own_access_keys(caller).await?.len();
        if name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control) {
            return Err(AccountError::Invalid("the name must be plain text of at most 256 bytes".into()));
        }
        if count >= KEYS_MAX {
            return Err(AccountError::TooMany { max: KEYS_MAX as u64 });
        }
        let key_pair = match terms {
            Some(terms) => self.create_limited_key(caller.principal.user, name, terms).await?,
            None => self.create_access_key(caller.principal.user, name).await?,
        };
        audit(caller, "create access key", &key_pair.access_key);
        Ok(key_pair)
    }

    pub async fn delete_own_access_key(&self, caller: &Caller, access_key: &str) -> accounts::Result<()> {
        if !self.own_access_keys(caller).await?.iter().any(|entry| entry.key.access_key == access_key) {
            return Err(AccountError::NotFound);
        }
        let deleted = self.delete_access_key(access_key, Some(caller.principal.user)).await;
        deleted.map_err(|error| match error {
            Error::SecretIsPassword => AccountError::Denied(
                "the secret of this key is your password, too: choose another password first".into(),
            ),
            error => error.into(),
        })?;
        audit(caller, "delete access key", access_key);
        Ok(())
    }
}

fn audit(caller: &Caller, action: &'static str, access_key: &str) {
    let user = &caller.principal.name;
    tracing::info!(target: "onggi::audit", %user, action, access_key, "account changed");
}
