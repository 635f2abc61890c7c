//! Limited access keys, and the IAM users that may have them (docs/accounts.md).
//! Owns: looking them up, and what is checked before they are stored. Does not own: what they may do (`key_limits`).

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::iam::{
    self, IamChange, IamKind, IamPolicy, IamUserRecord, KeyRights, LimitedKeyRecord,
};
use onggi_cluster::metadata::account::{self, AccessKeyRecord, UserRecord};
use onggi_cluster::metadata::object::Pairs;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::view::MetadataView;
use onggi_storage_engine::format::Level;

use crate::services::bucket_policy::Policy;
use crate::services::error::{Error, Result};
use crate::services::fresh::{self, KeyPair};
use crate::services::identity_service::IdentityService;
use crate::services::key_limits::{KeyLimits, Reach};
use crate::services::trust::Trust;

/// An access key in a list, without its secret.
#[derive(Clone, Debug)]
pub struct KeyEntry {
    pub key: AccessKeyRecord,
    /// `None`: the key has all rights of its user.
    pub rights: Option<KeyRights>,
    pub expires_ms: Option<u64>,
}

impl From<AccessKeyRecord> for KeyEntry {
    fn from(key: AccessKeyRecord) -> Self {
        Self { key, rights: None, expires_ms: None }
    }
}

impl From<LimitedKeyRecord> for KeyEntry {
    fn from(limited: LimitedKeyRecord) -> Self {
        Self { key: limited.key, rights: Some(limited.rights), expires_ms: limited.expires_ms }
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
    iam_user: Option<IamUserRecord>,
}

impl FoundKey {
    pub fn read(view: &dyn MetadataView, access_key: &str) -> onggi_cluster::Result<Option<Self>> {
        let Some(KeyEntry { key, rights, expires_ms }) = KeyEntry::read(view, access_key)? else { return Ok(None) };
        let Some(user) = account::query::user(view, key.user)? else { return Ok(None) };
        let limits = match rights {
            None => None,
            Some(rights) => {
                let iam_user = match &rights {
                    KeyRights::IamUser(name) => iam::iam_identity(view, key.user, name)?,
                    KeyRights::Policy(_) => None,
                };
                Some(FoundLimits { rights, expires_ms, iam_user })
            }
        };
        Ok(Some(Self { key, user, limits }))
    }
}

impl FoundLimits {
    pub fn into_limits(self) -> Result<KeyLimits> {
        if self.expires_ms.is_some_and(|expires_ms| expires_ms <= fresh::unix_ms()) {
            return Err(Error::Disabled);
        }
        let limits = match (self.rights, self.iam_user) {
            (KeyRights::Policy(document), _) => KeyLimits::of_key(&document),
            (KeyRights::IamUser(_), Some(user)) => KeyLimits::of_iam_user(user),
            (KeyRights::IamUser(_), None) => return Err(Error::Disabled),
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
    /// Returns the terms for what was chosen, or `None` if the key gets all rights of its user. `policy` replaces `reach`.
    pub fn choose(
        reach: &Reach,
        policy: Option<String>,
        expires_ms: Option<u64>,
    ) -> std::result::Result<Option<Self>, &'static str> {
        if expires_ms.is_some_and(|expires_ms| expires_ms <= fresh::unix_ms()) {
            return Err("the key would have expired already");
        }
        // A wildcard for the bucket would also match the beginning of keys.
        if !reach.prefix.is_empty() && reach.buckets.is_empty() {
            return Err("name the buckets in which the prefix limits the key");
        }
        let has_reach = *reach != Reach::default();
        match policy {
            Some(_) if has_reach => Err("choose either a policy, or buckets, a prefix and reading"),
            None if !has_reach && expires_ms.is_none() => Ok(None),
            None if !has_reach => Ok(Some(Self { policy: ALL_RIGHTS.to_owned(), expires_ms })),
            None => Ok(Some(Self { policy: reach.to_policy(), expires_ms })),
            Some(policy) => Ok(Some(Self { policy, expires_ms })),
        }
    }
}

/// For a key whose only limit is its end.
const ALL_RIGHTS: &str = r#"{"Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}"#;

impl IdentityService {
    /// Creates an access key that may do what the policy allows. Its secret cannot be shown again.
    pub async fn create_limited_key(&self, user: UserId, description: &str, terms: KeyTerms) -> Result<KeyPair> {
        let pair = KeyPair::generate();
        self.add_key(user, &pair, description, Some(KeyRights::Policy(terms.policy)), terms.expires_ms).await?;
        Ok(pair)
    }

    /// Creates an access key of an IAM user.
    pub async fn create_iam_key(&self, account: UserId, iam_user: &str) -> Result<KeyPair> {
        let pair = KeyPair::generate();
        self.add_key(account, &pair, "", Some(KeyRights::IamUser(iam_user.to_owned())), None).await?;
        Ok(pair)
    }

    /// Without `rights`, the key has all of its user's, and no end.
    pub async fn add_key(
        &self,
        user: UserId,
        pair: &KeyPair,
        description: &str,
        rights: Option<KeyRights>,
        expires_ms: Option<u64>,
    ) -> Result<()> {
        let key = self.sealed(user, pair, description)?;
        let Some(rights) = rights else { return self.commit(SystemChange::CreateAccessKey { key }).await.map(drop) };
        if let KeyRights::Policy(policy) = &rights {
            Policy::parse_of_identity(policy)?;
        }
        self.metadata.require_level(Level(2)).await?;
        self.commit(SystemChange::CreateLimitedKey { key: LimitedKeyRecord { key, rights, expires_ms } })
            .await
            .map(drop)
    }

    pub async fn iam_user(&self, account: UserId, name: &str) -> Result<IamUserRecord> {
        let name = name.to_owned();
        let user = self.metadata.read_system(move |view| iam::iam_user(view, account, &name)).await?;
        user.ok_or(Error::Refused(Refusal::NoSuchIamUser))
    }

    pub async fn iam_users(&self, account: UserId) -> Result<Vec<IamUserRecord>> {
        self.metadata.read_system(move |view| iam::iam_users(view, account)).await
    }

    /// Returns an IAM user or role with all policies that count for it.
    pub(super) async fn iam_identity(&self, account: UserId, name: &str) -> Result<IamUserRecord> {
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

    pub async fn change_iam_user(&self, account: UserId, name: &str, change: IamChange) -> Result<()> {
        self.metadata.require_level(Level(2)).await?;
        match &change {
            IamChange::PutPolicy(IamPolicy { document, .. }) | IamChange::AddVersion { document, .. } => {
                drop(Policy::parse_of_identity(document)?);
            }
            IamChange::Create { kind: IamKind::ManagedPolicy { .. }, policies, .. } => {
                policies.iter().try_for_each(|policy| Policy::parse_of_identity(&policy.document).map(drop))?;
            }
            IamChange::Create { kind: IamKind::Role { trust }, .. } | IamChange::SetTrust { trust } => {
                drop(Trust::parse(trust)?);
            }
            // Stored policies of buckets name the owner of an account as one of its users.
            IamChange::Create { .. } if self.user(account).await?.name == name => {
                return Err(Error::Refused(Refusal::IamUserExists));
            }
            _ => {}
        }
        let change = SystemChange::ChangeIamUser { account, name: name.to_owned(), change };
        self.commit(change).await.map(drop)
    }
}
