//! Looks up limited access keys and the IAM users that may have them, and validates both before they are stored
//! (docs/reference/accounts.md). `key_limits` decides what they may do.

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::iam::{
    self, IamChange, IamKind, IamPolicy, IamUserRecord, IdentityPage, KeyRights, LimitedKeyRecord, ListIdentities, Term,
};
use onggi_cluster::metadata::account::{self, AccessKeyRecord, UserRecord};
use onggi_cluster::metadata::expiry::LatestTime;
use onggi_cluster::metadata::field::Field;
use onggi_cluster::metadata::object::Pairs;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::view::MetadataView;
use onggi_formats::minio_identity::ALL_RIGHTS;
use onggi_formats::text::straightened;
use onggi_observability::access;
use onggi_types::format::Level;
use serde_json::json;

use crate::access::key_limits::{AccessKeyScope, KeyLimits};
use crate::access::policy::Policy;
use crate::access::policy::pins::{self, PinnedPolicy};
use crate::access::policy::spelling::with_corrected_case;
use crate::access::principal::{Principal, Secret, identity_arn};
use crate::access::trust::Trust;
use crate::accounts::identity::IdentityService;
use crate::error::{Error, Result};
use crate::fresh::{self, KeyPair};

/// The format level from which a stored trust policy pins the identities that it names.
const PINNED_TRUST_LEVEL: Level = Level(3);

/// An access key in a list, without its secret.
#[derive(Clone, Debug)]
pub struct KeyEntry {
    pub key: AccessKeyRecord,
    /// `None`: the key has all rights of its user.
    pub rights: Option<KeyRights>,
    pub expires_ms: Option<u64>,
    /// The admin who created the key for its user. It is set only in lists of keys.
    pub created_by: Option<String>,
}

impl From<AccessKeyRecord> for KeyEntry {
    fn from(key: AccessKeyRecord) -> Self {
        Self { key, rights: None, expires_ms: None, created_by: None }
    }
}

impl From<LimitedKeyRecord> for KeyEntry {
    fn from(limited: LimitedKeyRecord) -> Self {
        Self { key: limited.key, rights: Some(limited.rights), expires_ms: limited.expires_ms, created_by: None }
    }
}

impl KeyEntry {
    pub(super) fn read(view: &dyn MetadataView, access_key: &str) -> onggi_cluster::Result<Option<Self>> {
        Ok(match account::query::access_key(view, access_key)? {
            Some(key) => Some(key.into()),
            None => iam::limited_key(view, access_key)?.map(Self::from),
        })
    }
}

/// The records that authorize a request with an access key.
pub(super) struct FoundKey {
    pub key: AccessKeyRecord,
    pub user: UserRecord,
    pub limits: Option<FoundLimits>,
}

pub(super) struct FoundLimits {
    rights: KeyRights,
    expires_ms: Option<u64>,
    /// `None` if the key belongs to no IAM user.
    pub iam_user: Option<IamUserRecord>,
}

impl FoundKey {
    pub fn read(view: &dyn MetadataView, access_key: &str) -> onggi_cluster::Result<Option<Self>> {
        let Some(KeyEntry { key, rights, expires_ms, .. }) = KeyEntry::read(view, access_key)? else { return Ok(None) };
        let Some(user) = account::query::user(view, key.user)? else { return Ok(None) };
        let limits = match rights {
            None => None,
            Some(rights) => {
                let iam_user = match rights.iam_user() {
                    Some(name) => iam::iam_identity(view, key.user, name)?,
                    None => None,
                };
                Some(FoundLimits { rights, expires_ms, iam_user })
            }
        };
        Ok(Some(Self { key, user, limits }))
    }
}

impl FoundLimits {
    pub fn into_limits(self, now: LatestTime) -> Result<KeyLimits> {
        if self.expires_ms.is_some_and(|expires_ms| now.has_reached(expires_ms)) {
            return Err(Error::Disabled);
        }
        let limits = match (self.rights, self.iam_user) {
            (KeyRights::Policy(document), _) => KeyLimits::from_key_policy(&document),
            (KeyRights::IamUser(_), Some(user)) => KeyLimits::for_iam_user(user),
            (KeyRights::IamUserWithin { policy, .. }, Some(user)) => {
                KeyLimits::for_iam_user(user).and_then(|limits| limits.restrict_to(&policy))
            }
            (KeyRights::IamUser(_) | KeyRights::IamUserWithin { .. }, None) => return Err(Error::Disabled),
        };
        limits.map_err(|fault| {
            tracing::warn!(%fault, "a stored policy is not understood, so its access key is refused");
            Error::AccessDenied
        })
    }
}

pub struct NewIamUser {
    /// The stored name.
    pub name: String,
    pub path: String,
    pub tags: Pairs,
    pub description: String,
    pub kind: IamKind,
    /// The first version of a managed policy.
    pub policies: Vec<IamPolicy>,
}

/// The limits of a new access key.
#[derive(Clone, Debug)]
pub struct KeyTerms {
    pub policy: String,
    /// `None`: valid until it is deleted.
    pub expires_ms: Option<u64>,
}

impl KeyTerms {
    /// Returns the limits for the chosen options, or `None` if the key gets all rights of its user. `policy` and
    /// `scope` exclude each other.
    pub fn choose(
        scope: &AccessKeyScope,
        policy: Option<String>,
        expires_ms: Option<u64>,
    ) -> std::result::Result<Option<Self>, &'static str> {
        if expires_ms.is_some_and(|expires_ms| expires_ms <= fresh::unix_ms()) {
            return Err("the key would have expired already");
        }
        // A wildcard for the bucket would also match the beginning of keys.
        if !scope.prefix.is_empty() && scope.buckets.is_empty() {
            return Err("name the buckets in which the prefix limits the key");
        }
        let has_scope = *scope != AccessKeyScope::default();
        match policy {
            Some(_) if has_scope => Err("choose either a policy, or buckets, a prefix and reading"),
            None if !has_scope && expires_ms.is_none() => Ok(None),
            None if !has_scope => Ok(Some(Self { policy: ALL_RIGHTS.to_owned(), expires_ms })),
            None => Ok(Some(Self { policy: scope.to_policy(), expires_ms })),
            Some(policy) => Ok(Some(Self { policy: with_corrected_case(&straightened(&policy)), expires_ms })),
        }
    }
}

impl IdentityService {
    /// Creates an access key that may do what the policy allows. Its secret cannot be shown again.
    pub async fn create_limited_key(&self, user: UserId, description: &str, terms: KeyTerms) -> Result<KeyPair> {
        let pair = KeyPair::generate();
        self.add_key(user, &pair, description, (Some(KeyRights::Policy(terms.policy)), terms.expires_ms), None).await?;
        Ok(pair)
    }

    /// Creates an access key of an IAM user.
    pub async fn create_iam_key(&self, account: UserId, iam_user: &str) -> Result<KeyPair> {
        let pair = KeyPair::generate();
        self.add_key(account, &pair, "", (Some(KeyRights::IamUser(iam_user.to_owned())), None), None).await?;
        Ok(pair)
    }

    /// Stores a new access key. Without `rights`, the key has all rights of its user and never expires. `admin` is the
    /// admin who creates it through the admin API.
    pub async fn add_key(
        &self,
        user: UserId,
        pair: &KeyPair,
        description: &str,
        terms: (Option<KeyRights>, Option<u64>),
        admin: Option<&Principal>,
    ) -> Result<()> {
        self.store_key(self.seal_key(user, pair, description)?, terms, admin).await
    }

    /// Like `add_key`, but the key signs nothing until it is enabled.
    pub async fn add_disabled_key(
        &self,
        user: UserId,
        pair: &KeyPair,
        description: &str,
        terms: (Option<KeyRights>, Option<u64>),
        admin: Option<&Principal>,
    ) -> Result<()> {
        self.store_key(AccessKeyRecord { enabled: false, ..self.seal_key(user, pair, description)? }, terms, admin)
            .await
    }

    async fn store_key(
        &self,
        key: AccessKeyRecord,
        (rights, expires_ms): (Option<KeyRights>, Option<u64>),
        admin: Option<&Principal>,
    ) -> Result<()> {
        let user = key.user;
        self.check_rights(rights.as_ref()).await?;
        add_audit_details(&key.access_key, rights.as_ref(), expires_ms);
        let creator =
            admin.filter(|admin| admin.user != user && self.metadata.level() >= SystemChange::KEY_MAKER_LEVEL);
        let change = match (creator, rights) {
            (Some(creator), rights) => {
                SystemChange::CreateKeyAsAdmin { key, rights, expires_ms, maker: creator.name.clone() }
            }
            (None, Some(rights)) => {
                SystemChange::CreateLimitedKey { key: LimitedKeyRecord { key, rights, expires_ms } }
            }
            (None, None) => SystemChange::CreateAccessKey { key },
        };
        self.commit(change).await.map(drop)
    }

    /// Replaces a key's record in one commit. Without a `secret`, the key keeps its current secret.
    pub async fn replace_key(
        &self,
        mut key: AccessKeyRecord,
        secret: Option<Secret>,
        (rights, expires_ms): (Option<KeyRights>, Option<u64>),
    ) -> Result<()> {
        // Check the level now, so that a refused change does not invalidate the password.
        self.require_level(SystemChange::REPLACE_KEY_LEVEL).await?;
        self.check_rights(rights.as_ref()).await?;
        if let Some(secret) = secret {
            let pair = KeyPair { access_key: key.access_key.clone(), secret };
            key.sealed_secret = self.seal_key(key.user, &pair, "")?.sealed_secret;
            self.invalidate_matching_password(&key.access_key, None).await?;
        }
        self.commit(SystemChange::ReplaceKey { key, rights, expires_ms }).await.map(drop)
    }

    async fn check_rights(&self, rights: Option<&KeyRights>) -> Result<()> {
        // Wait for the level now, because it decides whether the maker of a key is recorded.
        self.require_level(rights.map_or(Level::FIRST, KeyRights::needed_level)).await?;
        match rights {
            Some(KeyRights::Policy(policy) | KeyRights::IamUserWithin { policy, .. }) => {
                self.check_policy(policy).await
            }
            Some(KeyRights::IamUser(_)) | None => Ok(()),
        }
    }

    /// Checks the policy of an identity, a key or a session, and that all nodes understand it.
    pub async fn check_policy(&self, document: &str) -> Result<()> {
        self.require_level(Policy::identity_policy_level(document)?).await
    }

    pub async fn require_level(&self, level: Level) -> Result<()> {
        self.metadata.require_level(level).await
    }

    pub async fn iam_user(&self, account: UserId, name: &str) -> Result<IamUserRecord> {
        let name = name.to_owned();
        let user = self.metadata.read_system(move |view| iam::iam_user(view, account, &name)).await?;
        user.ok_or(Error::Refused(Refusal::NoSuchIamUser))
    }

    pub async fn list_identities(&self, account: UserId, list: ListIdentities) -> Result<IdentityPage> {
        self.metadata.read_system(move |view| iam::list_identities(view, account, &list)).await
    }

    /// Returns a page of the members of a group, or of the identities to which a managed policy is attached.
    pub async fn list_linked(&self, account: UserId, name: &str, after: &str, limit: usize) -> Result<IdentityPage> {
        let name = name.to_owned();
        let after = after.to_owned();
        self.metadata.read_system(move |view| iam::list_linked(view, account, &name, &after, limit)).await
    }

    /// Returns the identities that exist under these stored names, sorted by name.
    pub async fn identities_named(&self, account: UserId, mut names: Vec<String>) -> Result<Vec<IamUserRecord>> {
        names.sort_unstable();
        let read = move |view: &dyn MetadataView| {
            let mut found = Vec::new();
            for name in &names {
                found.extend(iam::iam_user(view, account, name)?);
            }
            Ok(found)
        };
        self.metadata.read_system(read).await
    }

    /// Returns how many identities have each of these managed policies.
    pub async fn attachments(&self, account: UserId, policies: Vec<String>) -> Result<Vec<usize>> {
        self.metadata.read_system(move |view| iam::attachments(view, account, &policies)).await
    }

    /// Returns up to `limit` access keys that sort after `after`. They belong to `iam_user`, or to the account's owner
    /// if that is `None`.
    pub async fn keys_of(
        &self,
        account: UserId,
        iam_user: Option<&str>,
        after: &str,
        limit: usize,
    ) -> Result<Vec<AccessKeyRecord>> {
        let iam_user = iam_user.map(str::to_owned);
        let after = after.to_owned();
        let read = move |view: &dyn MetadataView| {
            let mut keys = if iam_user.is_none() { account::query::access_keys(view, account)? } else { Vec::new() };
            keys.retain(|key| key.access_key > after);
            for access_key in iam::find(view, account, Term::KeyOf(iam_user.as_deref()), &after, limit)? {
                keys.extend(iam::limited_key(view, &access_key)?.map(|limited| limited.key));
            }
            keys.sort_by(|left, right| left.access_key.cmp(&right.access_key));
            keys.truncate(limit);
            Ok(keys)
        };
        self.metadata.read_system(read).await
    }

    /// Returns an IAM user or role with all policies that apply to it.
    pub async fn iam_identity(&self, account: UserId, name: &str) -> Result<IamUserRecord> {
        let name = name.to_owned();
        let user = self.metadata.read_system(move |view| iam::iam_identity(view, account, &name)).await?;
        user.ok_or(Error::Refused(Refusal::NoSuchIamUser))
    }

    pub async fn create_iam_user(&self, account: UserId, new: NewIamUser) -> Result<IamUserRecord> {
        let NewIamUser { name, path, tags, description, kind, policies } = new;
        let id = fresh::iam_id(match kind {
            IamKind::User => "AIDA",
            IamKind::Role { .. } => "AROA",
            IamKind::Group => "AGPA",
            IamKind::ManagedPolicy { .. } => "ANPA",
        });
        let create = IamChange::Create { path, id, tags, description, kind, policies };
        self.change_iam_user(account, &name, create).await?;
        self.iam_user(account, &name).await
    }

    pub async fn change_iam_user(&self, account: UserId, name: &str, mut change: IamChange) -> Result<()> {
        // Wait for the level now. If it rose only during the commit, the trust policies would be left without pins.
        self.require_level(change.needed_level()).await?;
        let new_name = match &change {
            IamChange::Create { .. } => Some(name),
            IamChange::Update(update) => update.name.as_deref(),
            _ => None,
        };
        // Stored policies of buckets name the owner of an account as one of its users.
        if new_name.is_some() && new_name == Some(&self.user(account).await?.name) {
            return Err(Error::Refused(Refusal::IamUserExists));
        }
        match &mut change {
            IamChange::PutPolicy(IamPolicy { document, .. }) | IamChange::AddVersion { document, .. } => {
                self.check_policy(document).await?;
            }
            IamChange::Create { kind: IamKind::Role { trust }, .. } | IamChange::SetTrust { trust } => {
                *trust = self.stored_trust(trust.clone()).await?;
            }
            IamChange::Create { policies, .. } => {
                for policy in policies {
                    self.check_policy(&policy.document).await?;
                }
            }
            IamChange::Delete | IamChange::Update(_) => self.pin_in_trust_policies(account, name).await?,
            _ => {}
        }
        self.commit_iam(account, name, change).await
    }

    async fn commit_iam(&self, account: UserId, name: &str, change: IamChange) -> Result<()> {
        self.commit(SystemChange::ChangeIamUser { account, name: name.to_owned(), change }).await.map(drop)
    }

    /// Validates a new trust policy, and returns its stored form. An older release that cannot read a trust policy
    /// admits nobody by it.
    async fn stored_trust(&self, document: String) -> Result<String> {
        let stored = self.metadata.read_system(move |view| pins::pin(view, &document)).await??;
        Trust::parse(&stored)?;
        Ok(if self.metadata.level() < PINNED_TRUST_LEVEL {
            PinnedPolicy::from_stored(&stored).document.to_owned()
        } else {
            stored
        })
    }

    /// Pins an IAM user in those trust policies of the account that refer to it only by name, as policies from older
    /// releases do. This runs before the user is deleted or renamed.
    async fn pin_in_trust_policies(&self, account: UserId, name: &str) -> Result<()> {
        if name.contains('/') || self.metadata.level() < PINNED_TRUST_LEVEL {
            return Ok(());
        }
        let user = self.iam_user(account, name).await?;
        let unpinned = move |view: &dyn MetadataView| iam::find(view, account, Term::Unpinned, "", usize::MAX);
        for role in self.metadata.read_system(unpinned).await? {
            // The roles are read one at a time, because together they may have hundreds of megabytes.
            let Some(role) = self.identities_named(account, vec![role]).await?.pop() else { continue };
            if let IamKind::Role { trust } = &role.kind
                && let Some(trust) = PinnedPolicy::from_stored(trust).with_pin(&identity_arn(account, &user), &user.id)
            {
                self.commit_iam(account, &role.name, IamChange::SetTrust { trust }).await?;
            }
        }
        Ok(())
    }

    /// Returns the record with its trust policy, if it has one, as a client sees it.
    pub async fn with_client_trust_policy(&self, mut identity: IamUserRecord) -> Result<IamUserRecord> {
        if let IamKind::Role { trust } = &mut identity.kind
            && PinnedPolicy::from_stored(trust).has_pins()
        {
            let stored = trust.clone();
            *trust = self
                .metadata
                .read_system(move |view| PinnedPolicy::from_stored(&stored).to_client_document(view))
                .await?;
        }
        Ok(identity)
    }
}

/// Tells the audit log the id and the limits of a new key, whichever API makes it.
fn add_audit_details(access_key: &str, rights: Option<&KeyRights>, expires_ms: Option<u64>) {
    let key = json!({
        "access_key": access_key,
        "policy": rights.and_then(KeyRights::policy),
        "iam_user": rights.and_then(KeyRights::iam_user),
        "expires_ms": expires_ms,
    });
    access::append_detail("new_keys", key);
}
