//! Lists the replicated buckets, with the system group's data about their owners and the regions. It is read once for
//! all of them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use onggi_cluster::Result;
use onggi_metadata::id::{OwnerKey, UserId};
use onggi_metadata::region::{self, MirrorDigest, MirroredSettings};
use onggi_metadata::replication::marks::SentSettings;
use onggi_metadata::replication::{self, Destination};
use onggi_metadata::view::MetadataView;
use onggi_metadata::{account, bucket_range};
use onggi_types::format::Record;
use parking_lot::Mutex;

use crate::fault::RegionFault;
use crate::link::{RegionCall, RegionLink, RegionMethod};
use crate::message::{MatchBucket, Target};
use crate::mirror::account::digest;
use crate::policy::{WITHHELD_TEXT, denials, reduced_settings};
use crate::sender::backoff::Backoff;
use crate::sender::{Bucket, BucketDestination};

#[derive(Default)]
pub struct BucketList {
    /// The key ranges whose outboxes are sent. A bucket that is not divided is its own only range.
    pub ranges: HashSet<Bucket>,
    /// The buckets to which these ranges belong.
    pub homes: HashSet<Bucket>,
    pub owners: HashMap<UserId, Arc<Owner>>,
    /// Regions that an operator has paused.
    pub paused_regions: HashSet<String>,
}

#[derive(Default)]
pub struct Owner {
    pub name: String,
    /// Regions that receive this account and the settings of its buckets, with the number of the agreement.
    pub mirror_regions: HashMap<String, u64>,
}

impl BucketList {
    /// Reads the key ranges whose group this node leads.
    pub fn read(view: &dyn MetadataView, leads: impl Fn(OwnerKey) -> bool) -> Result<Self> {
        let mut ranges = HashSet::new();
        let mut homes = HashSet::new();
        for (user, home) in replication::query::replicated_buckets(view)? {
            for range in bucket_range::query::range_ids(view, user, home)? {
                if leads(user.key_of(range)) {
                    ranges.insert((user, range));
                    homes.insert((user, home));
                }
            }
        }
        let agreements: HashMap<String, u64> = region::query::mirror_targets(view)?
            .into_iter()
            .map(|(region, accounts)| (region, accounts.agreement))
            .collect();
        let mut owners = HashMap::new();
        for (user, _) in &homes {
            if !owners.contains_key(user) {
                owners.insert(*user, Arc::new(Owner::read(view, *user, &agreements)?));
            }
        }
        let paused = region::query::regions(view)?.into_iter().filter(|region| region.paused);
        Ok(Self { ranges, homes, owners, paused_regions: paused.map(|region| region.name().to_owned()).collect() })
    }
}

impl Owner {
    fn read(view: &dyn MetadataView, user: UserId, agreements: &HashMap<String, u64>) -> Result<Self> {
        let Some(user) = account::query::user(view, user)? else { return Ok(Self::default()) };
        let is_mirrored = !agreements.is_empty() && region::query::is_mirrored(view, &user)?;
        Ok(Self { name: user.name, mirror_regions: if is_mirrored { agreements.clone() } else { HashMap::new() } })
    }
}

// Creates the destination bucket of a rule in a region that receives the accounts, and gives it the settings of the
// source. It remembers the settings that each destination has confirmed, and backs off from a destination that refused
// them. Where no settings are sent, versions go to a bucket that somebody has created there.

/// The state of the bucket settings at each destination. Cheap to clone.
#[derive(Clone, Default)]
pub struct BucketSettings {
    last_attempts: Arc<Mutex<HashMap<BucketDestination, LastAttempt>>>,
    backoff: Backoff,
}

struct LastAttempt {
    /// Another agreement may be with another cluster of the same name.
    agreement: u64,
    digest: MirrorDigest,
    result: SettingsResult,
}

#[derive(Clone, PartialEq)]
enum SettingsResult {
    Confirmed,
    /// The destination has the other settings, and denies at least what the policy denies.
    PolicyReplaced,
    /// The destination runs an older release, and has the settings that it can read.
    Reduced,
    Refused(String),
}

/// A bucket and one of its destinations.
pub struct MirroredBucket<'a> {
    pub destination_key: BucketDestination,
    pub owner_name: &'a str,
    pub location: &'a str,
    pub settings: &'a MirroredSettings,
    pub destination: &'a Destination,
    pub agreement: u64,
}

impl MirroredBucket<'_> {
    /// Returns what the home of a divided bucket records once it has sent these settings.
    pub fn sent(&self, refusal: Option<String>) -> SentSettings {
        let policy = denials(&self.settings.policy).unwrap_or_default();
        let only_denials = MirroredSettings { policy, ..MirroredSettings::default() };
        SentSettings { agreement: self.agreement, denials: digest(&only_denials), refusal }
    }
}

impl BucketSettings {
    /// Sends the settings, unless the destination has confirmed the same ones before. Returns `true` if it has just
    /// stored them.
    pub async fn send(&self, link: &dyn RegionLink, mirrored: &MirroredBucket<'_>) -> bool {
        // Changed settings do not wait for the pause after a refusal, because they may deny more.
        let before = self.result(mirrored);
        if before == Some(SettingsResult::Confirmed)
            || (before.is_some() && !self.backoff.is_due(mirrored.destination_key))
        {
            return false;
        }
        let MirroredBucket { destination_key, owner_name, location, settings, destination, agreement } = *mirrored;
        let call = |settings: MirroredSettings| {
            let target = Target { owner: owner_name.to_owned(), bucket: destination.bucket.clone() };
            let head = MatchBucket { target, location: location.to_owned(), settings }.to_bytes();
            link.call(&destination.region, RegionCall { method: RegionMethod::MatchBucket, head, body: None })
        };
        let sent = match reduced_settings(link, &destination.region, settings).await {
            Ok(None) => call(settings.clone()).await.map(|_| SettingsResult::Confirmed),
            Ok(Some(_)) if before == Some(SettingsResult::Reduced) => Ok(SettingsResult::Reduced),
            Ok(Some(reduced)) => call(reduced).await.map(|_| SettingsResult::Reduced),
            Err(error) => Err(error),
        };
        let result = match sent {
            Ok(SettingsResult::Reduced) => {
                if before != Some(SettingsResult::Reduced) {
                    tracing::warn!(region = destination.region, bucket = destination.bucket, "{WITHHELD_TEXT}");
                }
                // After the pause, the region is asked again whether it was upgraded.
                self.backoff.pause(destination_key);
                SettingsResult::Reduced
            }
            Ok(_) => {
                self.backoff.reset(destination_key);
                SettingsResult::Confirmed
            }
            Err(error) => {
                self.backoff.pause(destination_key);
                if RegionFault::PolicyReplaced.is_cause_of(&error) {
                    SettingsResult::PolicyReplaced
                } else {
                    SettingsResult::Refused(error.to_string())
                }
            }
        };
        let is_stored = !matches!(result, SettingsResult::Refused(_)) && before.as_ref() != Some(&result);
        self.with(|attempts| {
            attempts.insert(destination_key, LastAttempt { agreement, digest: digest(settings), result })
        });
        is_stored
    }

    /// Returns `None` if these settings have not been sent under this agreement.
    fn result(&self, mirrored: &MirroredBucket<'_>) -> Option<SettingsResult> {
        let digest = digest(mirrored.settings);
        let is_current = |last: &&LastAttempt| last.agreement == mirrored.agreement && last.digest == digest;
        self.with(|attempts| attempts.get(&mirrored.destination_key).filter(is_current).map(|last| last.result.clone()))
    }

    /// Returns the result for the other key ranges, or `None` if these settings have not been sent.
    pub fn sent(&self, mirrored: &MirroredBucket<'_>) -> Option<SentSettings> {
        let refusal = match self.result(mirrored)? {
            SettingsResult::Refused(refusal) => Some(refusal),
            SettingsResult::Confirmed | SettingsResult::PolicyReplaced | SettingsResult::Reduced => None,
        };
        Some(mirrored.sent(refusal))
    }

    /// Returns whether the destination has confirmed these settings.
    pub fn is_confirmed(&self, mirrored: &MirroredBucket<'_>) -> bool {
        self.result(mirrored) == Some(SettingsResult::Confirmed)
    }

    /// Returns whether the policy denies something that the destination is not known to deny.
    pub fn lacks_denials(&self, mirrored: &MirroredBucket<'_>) -> bool {
        let is_stored = self.result(mirrored).is_some_and(|result| !matches!(result, SettingsResult::Refused(_)));
        !is_stored && denials(&mirrored.settings.policy).is_some()
    }

    /// Returns why the settings were refused.
    pub fn refusal(&self, destination_key: BucketDestination) -> Option<String> {
        self.with(|attempts| match &attempts.get(&destination_key)?.result {
            SettingsResult::Refused(refusal) => Some(refusal.clone()),
            SettingsResult::Confirmed | SettingsResult::PolicyReplaced | SettingsResult::Reduced => None,
        })
    }

    /// Forgets what the destinations of the bucket have confirmed, so that the settings are sent again.
    pub fn forget(&self, bucket: Bucket) {
        self.with(|attempts| attempts.retain(|(known, _), _| *known != bucket));
    }

    pub fn keep_only(&self, buckets: &HashSet<Bucket>) {
        self.with(|attempts| attempts.retain(|(bucket, _), _| buckets.contains(bucket)));
    }

    fn with<T>(&self, change: impl FnOnce(&mut HashMap<BucketDestination, LastAttempt>) -> T) -> T {
        change(&mut self.last_attempts.lock())
    }
}
