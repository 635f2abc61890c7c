//! Defines which fields of a user are replicated to another region, and their digest.

use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::account::{self, AccessKeyRecord, PasswordHash, UserRecord};
use onggi_metadata::field::Field;
use onggi_metadata::id::{ClusterId, UserId};
use onggi_metadata::region::{self, MirrorDigest, MirroredSettings};
use onggi_metadata::secret_box::SecretBox;
use onggi_metadata::view::MetadataView;
use onggi_types::format::{Encoder, Level};
use sha2::{Digest, Sha256};

use crate::message::{OpenSecret, SentKey, SentUser};
use crate::mirror::check::fits_older_release;

/// A user with everything that is replicated. The secrets of the access keys are still encrypted.
pub struct Account {
    user: UserRecord,
    password: Option<PasswordHash>,
    keys: Vec<AccessKeyRecord>,
}

impl Account {
    /// Returns `None` if the user does not exist or is not replicated.
    pub fn find(view: &dyn MetadataView, number: UserId) -> Result<Option<Self>> {
        match account::query::user(view, number)? {
            Some(user) => Self::read(view, user),
            None => Ok(None),
        }
    }

    /// Returns `None` if the user is not replicated.
    pub fn read(view: &dyn MetadataView, user: UserRecord) -> Result<Option<Self>> {
        if !region::query::is_mirrored(view, &user)? {
            return Ok(None);
        }
        let mut password = account::query::password(view, user.id)?.map(|password| password.hash);
        // A user whom the directory has adopted still has the hash of an earlier password, which no longer signs in
        // here.
        let person = account::person::find_by_user(view, user.id)?;
        let is_directory_user = person.is_some_and(|person| person.directory_id().is_some());
        if is_directory_user || account::factor::needs_second_factor(view, user.id)? {
            password = password.as_ref().map(unmatchable);
        }
        let keys = account::query::access_keys(view, user.id)?;
        Ok(Some(Self { user, password, keys }))
    }

    /// Removes the access keys for which an older release would refuse the whole user, and returns whether there were
    /// any. The digest changes with them, so they are sent once the region is upgraded.
    pub fn withhold_newer_keys(&mut self) -> bool {
        let before = self.keys.len();
        self.keys.retain(|key| fits_older_release(&key.access_key));
        self.keys.len() < before
    }

    pub fn name(&self) -> &str {
        &self.user.name
    }

    pub fn bytes(&self) -> usize {
        self.encode().len()
    }

    pub fn digest(&self) -> MirrorDigest {
        Sha256::digest(self.encode()).into()
    }

    /// Decrypts the secrets. This is the only place on the sending side that does so.
    pub fn open(self, secrets: &SecretBox) -> Result<SentUser> {
        let digest = self.digest();
        let open = |key: AccessKeyRecord| {
            let secret = OpenSecret(secrets.open(&key.access_key, &key.sealed_secret)?);
            let AccessKeyRecord { access_key, created_ms, enabled, description, .. } = key;
            Ok(SentKey { access_key, secret, created_ms, enabled, description })
        };
        Ok(SentUser {
            number: self.user.id,
            name: self.user.name,
            enabled: self.user.enabled,
            quota_bytes: self.user.quota_bytes,
            password: self.password,
            keys: self.keys.into_iter().map(open).collect::<Result<_>>()?,
            digest,
        })
    }

    /// Encodes the account for its digest. This encoding must never change, or every user would seem to have changed in
    /// the home region, and changes made elsewhere would be undone.
    fn encode(&self) -> Vec<u8> {
        let UserRecord { id, name, enabled, quota_bytes, created_ms: _, admin: _ } = &self.user;
        let mut encoder = Encoder::new();
        id.write(&mut encoder);
        name.write(&mut encoder);
        enabled.write(&mut encoder);
        quota_bytes.write(&mut encoder);
        self.password.write(&mut encoder);
        for key in &self.keys {
            let AccessKeyRecord { access_key, enabled, description, sealed_secret, user: _, created_ms: _ } = key;
            access_key.write(&mut encoder);
            enabled.write(&mut encoder);
            description.write(&mut encoder);
            sealed_secret.write(&mut encoder);
        }
        encoder.into_vec()
    }
}

/// Returns a hash that no password has. The other region knows nothing of second factors or the directory, and without
/// a hash it would keep the one that it has. The salt stays, so that a new password still ends sign-ins there.
fn unmatchable(hash: &PasswordHash) -> PasswordHash {
    let parameters_and_salt = hash.phc.rsplit_once('$').map_or("", |(parameters_and_salt, _)| parameters_and_salt);
    // 32 bytes of zeros.
    PasswordHash { phc: format!("{parameters_and_salt}${}", "A".repeat(43)) }
}

// The settings of a bucket that are replicated to another region: their digest, by which both sides detect a change,
// and the translation of user numbers. `TranslatePolicy` knows the format of policies.

/// The policy of a bucket in another region. It contains the bucket's name and the users' numbers of that region.
pub struct SentPolicy {
    pub document: String,
    /// Name of the bucket here.
    pub bucket: String,
    /// Number of the owner here.
    pub owner: UserId,
    /// The highest format level at which a policy can be stored here.
    pub level_max: Level,
}

/// The policy that a bucket here gets.
#[derive(Debug)]
pub struct TranslatedPolicy {
    pub document: String,
    /// The lowest format level that can express the document.
    pub level: Level,
    /// Why the policy cannot have the same meaning here. The document then allows nothing, and denies at least what the
    /// policy denies.
    pub problem: Option<String>,
}

impl TranslatedPolicy {
    pub fn none() -> Self {
        Self { document: String::new(), level: Level::FIRST, problem: None }
    }
}

/// Returns the policy as the owner would have set it here. The function argument translates user numbers. `Conflict`:
/// no policy can be set here.
pub type TranslatePolicy = fn(&SentPolicy, &dyn Fn(UserId) -> Result<UserId>) -> Result<TranslatedPolicy>;

/// Encodes the settings for their digest. This encoding must never change, or every bucket would seem to have changed.
pub fn encode(settings: &MirroredSettings) -> Vec<u8> {
    let mut encoder = Encoder::new();
    settings.write(&mut encoder);
    encoder.into_vec()
}

pub fn digest(settings: &MirroredSettings) -> MirrorDigest {
    Sha256::digest(encode(settings)).into()
}

/// Returns the number here of the user `number` of `home`.
pub fn local_user_id(view: &dyn MetadataView, home: &ClusterId, number: UserId) -> Result<UserId> {
    if let [(_, known)] = &region::query::mirrored_users(view, home, number.0..=number.0)?[..]
        && account::query::user(view, known.user)?.is_some()
    {
        return Ok(known.user);
    }
    let problem = format!("the policy names user number {}, which does not exist here", number.0);
    Err(Error::new(ErrorKind::Conflict, problem))
}
