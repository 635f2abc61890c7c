//! The current master key and the earlier ones, which still decrypt what they sealed (docs/internals/master-key.md).
//! This module defines the record of a key change and how a node learns the keys from it. Where a node stores its key
//! is decided elsewhere.
//! Invariant: no key is ever dropped. The newest key decrypts all earlier ones. An earlier key decrypts the newest only
//! while a change is under way.

use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};

use bytes::Bytes;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use crate::apply::{Decision, Draft};
use crate::backup;
use crate::error::Result;
use crate::field::{Field, Record};
use crate::key::SystemSpace;
use crate::outcome::{Outcome, Refusal};
use crate::secret_box::{MASTER_KEY_BYTES, MasterKey, SecretBox};
use crate::view::{MetadataView, record};

pub type KeyBytes = [u8; MASTER_KEY_BYTES];

/// The most earlier master keys. A read may have to try each of them.
pub const EARLIER_KEYS_MAX: usize = 100;

// The names under which keys are sealed.
const EARLIER: &str = "earlier master keys";
const NEWEST: &str = "newest master key";

/// The history of master keys. The record does not exist until the master key is changed for the first time.
#[derive(Clone, Debug, PartialEq, Eq, Field, Record)]
#[record("master keys record")]
pub struct MasterKeysRecord {
    /// Increases with every change of the record.
    pub step: u64,
    /// The earlier keys, oldest first, sealed under the newest.
    pub earlier: Bytes,
    /// The fingerprint (`fingerprint`) of each earlier key.
    pub checks: Bytes,
    /// While a change is under way: the newest key, sealed under the one before it.
    pub handover: Option<Bytes>,
}

impl MasterKeysRecord {
    /// Returns whether `key` is an earlier master key that has been replaced.
    pub fn has_replaced(&self, key: &KeyBytes) -> bool {
        self.checks.as_chunks().0.contains(&fingerprint(key))
    }
}

/// Returns a fingerprint that shows whether two keys are the same, and reveals nothing else about them.
pub fn fingerprint(key: &KeyBytes) -> KeyBytes {
    mac(key, "onggi backup check v1")
}

fn mac(key: &KeyBytes, purpose: &str) -> KeyBytes {
    let mut tag = [0; MASTER_KEY_BYTES];
    // HMAC takes keys of any length.
    if let Ok(mut mac) = Hmac::<Sha256>::new_from_slice(key) {
        mac.update(purpose.as_bytes());
        tag.copy_from_slice(&mac.finalize().into_bytes());
    }
    tag
}

/// The master keys as a process knows them, or keys that are derived from them. Clones see every change. Never printed.
#[derive(Clone)]
pub struct MasterKeys {
    known: Arc<RwLock<KnownKeys>>,
    purpose: Option<&'static str>,
    has_earlier: bool,
}

#[derive(Clone)]
struct KnownKeys {
    newest: KeyBytes,
    /// Oldest first.
    earlier: Vec<KeyBytes>,
    /// Whether a key change is under way. The newest key then seals and signs nothing yet, because other nodes may not
    /// have it.
    is_changing: bool,
    step: u64,
    /// Whether the key failed to decrypt the cluster's secrets. It may still turn out to be a newer master key.
    is_suspect: bool,
}

impl MasterKeys {
    /// Returns the keys for one purpose, which tell nothing about the master keys or those of another purpose.
    pub fn derived(&self, purpose: &'static str) -> Self {
        Self { purpose: Some(purpose), ..self.clone() }
    }

    /// Returns keys that leave out the replaced master keys. Use them for what a client presents, so that nobody can
    /// forge it with a replaced key.
    pub fn without_earlier(self) -> Self {
        Self { has_earlier: false, ..self }
    }

    fn read<T>(&self, read: impl FnOnce(&KnownKeys) -> T) -> T {
        read(&self.known.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn for_purpose(&self, key: &KeyBytes) -> KeyBytes {
        self.purpose.map_or(*key, |purpose| mac(key, purpose))
    }

    /// Returns the key that seals and signs.
    pub fn current(&self) -> KeyBytes {
        self.read(|known| match known.earlier.last() {
            Some(previous) if known.is_changing => self.for_purpose(previous),
            _ => self.for_purpose(&known.newest),
        })
    }

    /// Returns the keys that open and verify, newest first.
    pub fn all(&self) -> Vec<KeyBytes> {
        self.read(|known| {
            let count = if self.has_earlier { usize::MAX } else { usize::from(known.is_changing) };
            let earlier = known.earlier.iter().rev().take(count);
            [&known.newest].into_iter().chain(earlier).map(|key| self.for_purpose(key)).collect()
        })
    }

    /// Returns the newest key, which is the one that a node stores.
    pub fn newest(&self) -> MasterKey {
        MasterKey(self.read(|known| known.newest))
    }

    /// Marks the key as possibly not the cluster's. Learning a record that the key decrypts clears the mark.
    pub fn mark_suspect(&self) {
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        known.is_suspect = known.step == 0;
    }

    pub fn is_suspect(&self) -> bool {
        self.read(|known| known.is_suspect)
    }

    /// Takes over the keys of the record, unless it is older than what is known. Returns whether a known key opens it.
    pub fn learn(&self, record: &MasterKeysRecord) -> bool {
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        if record.step <= known.step {
            return true;
        }
        let handed_over_key =
            record.handover.as_ref().and_then(|sealed| SecretBox::new(&known.newest).open(NEWEST, sealed).ok());
        let newest = handed_over_key.and_then(|key| key.try_into().ok()).unwrap_or(known.newest);
        let Ok(earlier) = SecretBox::new(&newest).open(EARLIER, &record.earlier) else { return false };
        let earlier = earlier.as_chunks().0.to_vec();
        let is_changing = record.handover.is_some();
        *known = KnownKeys { newest, earlier, is_changing, step: record.step, is_suspect: false };
        true
    }

    /// Returns the record that begins a change to `new`. The stored record must have been passed to `learn` first.
    pub fn changed_to(&self, new: &MasterKey) -> Result<MasterKeysRecord> {
        let KnownKeys { newest, mut earlier, step, .. } = self.read(KnownKeys::clone);
        earlier.push(newest);
        Ok(MasterKeysRecord {
            step: step + 1,
            earlier: SecretBox::new(&new.0).seal(EARLIER, earlier.as_flattened())?,
            checks: earlier.iter().flat_map(fingerprint).collect(),
            handover: Some(SecretBox::new(&newest).seal(NEWEST, &new.0)?),
        })
    }
}

impl From<&KeyBytes> for MasterKeys {
    fn from(key: &KeyBytes) -> Self {
        let known = KnownKeys { newest: *key, earlier: Vec::new(), is_changing: false, step: 0, is_suspect: false };
        Self { known: Arc::new(RwLock::new(known)), purpose: None, has_earlier: true }
    }
}

impl From<MasterKey> for MasterKeys {
    fn from(key: MasterKey) -> Self {
        Self::from(&key.0)
    }
}

impl From<&Self> for MasterKeys {
    fn from(keys: &Self) -> Self {
        keys.clone()
    }
}

impl PartialEq for MasterKeys {
    fn eq(&self, other: &Self) -> bool {
        self.all() == other.all()
    }
}

impl Eq for MasterKeys {}

impl fmt::Debug for MasterKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MasterKeys(…)")
    }
}

pub fn stored_record(view: &dyn MetadataView) -> Result<Option<MasterKeysRecord>> {
    record(view, &SystemSpace.master_keys())
}

/// Stores the record. Refused unless its `step` is one more than that of the stored record.
pub(crate) fn set(draft: &mut Draft<'_>, record: &MasterKeysRecord) -> Decision<Outcome> {
    backup::check_not_restoring(draft)?;
    if record.step != stored_record(draft.view())?.map_or(0, |stored| stored.step) + 1 {
        return Err(Refusal::StaleGroup.into());
    }
    draft.put(SystemSpace.master_keys(), record);
    Ok(Outcome::Done)
}

#[cfg(test)]
mod tests {
    use crate::master_keys::{MasterKeys, MasterKeysRecord};
    use crate::secret_box::{MasterKey, SecretBox};

    fn finished(record: &MasterKeysRecord) -> MasterKeysRecord {
        MasterKeysRecord { step: record.step + 1, handover: None, ..record.clone() }
    }

    #[test]
    fn the_new_key_decrypts_everything_and_the_old_one_nothing_new() {
        let keys = MasterKeys::from(&[1; 32]);
        let stored = SecretBox::new(&keys);
        let signed = SecretBox::new(keys.derived("tokens").without_earlier());
        let secret = stored.seal("a", b"secret").unwrap();
        let token = signed.seal("a", b"token").unwrap();

        let begun = keys.changed_to(&MasterKey([2; 32])).unwrap();
        assert!(keys.learn(&begun));
        assert_eq!((keys.current(), keys.newest().0), ([1; 32], [2; 32]), "others may not have it yet");
        assert!(signed.open("a", &token).is_ok());
        assert!([[1; 32], [2; 32]].iter().all(|key| MasterKeys::from(key).learn(&begun)));

        assert!(keys.learn(&finished(&begun)) && keys.learn(&begun));
        assert_eq!(keys.current(), [2; 32], "an older record changes nothing");
        assert!(stored.open("a", &secret).is_ok() && signed.open("a", &token).is_err());
        assert!(SecretBox::new(&[1; 32]).open("a", &stored.seal("a", b"new").unwrap()).is_err());
        assert!(!MasterKeys::from(&[1; 32]).learn(&finished(&begun)) && begun.has_replaced(&[1; 32]));

        let third = finished(&keys.changed_to(&MasterKey([3; 32])).unwrap());
        let started = MasterKeys::from(&[3; 32]);
        assert!(started.learn(&third) && !third.has_replaced(&[3; 32]));
        assert_eq!(started.all(), [[3; 32], [2; 32], [1; 32]]);
    }
}
