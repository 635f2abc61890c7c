//! Lists the replicated buckets, with the system group's data about their owners and the regions. It is read once for
//! all of them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use onggi_cluster::Result;
use onggi_metadata::account;
use onggi_metadata::id::{OwnerKey, UserId};
use onggi_metadata::region::{self, MirrorDigest, MirroredSettings};
use onggi_metadata::replication::{self, Destination};
use onggi_metadata::view::MetadataView;
use onggi_storage_engine::format::Record;
use parking_lot::Mutex;

use crate::link::{RegionCall, RegionLink, RegionMethod};
use crate::message::{MatchBucket, Target};
use crate::mirror::account::digest;
use crate::sender::recipient::Backoff;
use crate::sender::{Bucket, Place};

#[derive(Default)]
pub struct BucketList {
    pub buckets: HashSet<Bucket>,
    pub owners: HashMap<UserId, Arc<Owner>>,
    /// Regions that an operator has paused.
    pub paused_regions: HashSet<String>,
}

#[derive(Default)]
pub struct Owner {
    pub name: String,
    /// Regions that receive this account and the settings of its buckets, with the number of the agreement.
    pub settings_to: HashMap<String, u64>,
}

impl BucketList {
    /// Reads the buckets whose group this node leads.
    pub fn read(view: &dyn MetadataView, leads: impl Fn(OwnerKey) -> bool) -> Result<Self> {
        let buckets: HashSet<Bucket> = replication::query::replicated_buckets(view)?
            .into_iter()
            .filter(|(user, bucket)| leads(user.key_of(*bucket)))
            .collect();
        let told: HashMap<String, u64> = region::query::told_regions(view)?
            .into_iter()
            .map(|(region, accounts)| (region, accounts.agreement))
            .collect();
        let mut owners = HashMap::new();
        for (user, _) in &buckets {
            if !owners.contains_key(user) {
                owners.insert(*user, Arc::new(Owner::read(view, *user, &told)?));
            }
        }
        let paused = region::query::regions(view)?.into_iter().filter(|region| region.paused);
        Ok(Self { buckets, owners, paused_regions: paused.map(|region| region.name().to_owned()).collect() })
    }
}

impl Owner {
    fn read(view: &dyn MetadataView, user: UserId, told: &HashMap<String, u64>) -> Result<Self> {
        let Some(user) = account::query::user(view, user)? else { return Ok(Self::default()) };
        let follows = !told.is_empty() && region::query::follows(view, &user)?;
        Ok(Self { name: user.name, settings_to: if follows { told.clone() } else { HashMap::new() } })
    }
}

// Creates the destination bucket of a rule in a region that receives the accounts, and gives it the settings of the
// source.
// Owns: the settings that each destination has confirmed, and how long a destination that refused them is left alone.
// Does not own: versions (`rows`). Where no settings are sent, versions go to a bucket that somebody has created
// there.

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct BucketSettings {
    told: Arc<Mutex<HashMap<Place, SettingsResult>>>,
    backoff: Backoff,
}

#[derive(Clone, PartialEq)]
enum SettingsResult {
    /// Confirmed under this agreement. Another agreement may be with another cluster of the same name.
    Confirmed(u64, MirrorDigest),
    Refused(String),
}

/// A bucket and one of its destinations.
pub struct MirroredBucket<'a> {
    pub place: Place,
    pub owner_name: &'a str,
    pub location: &'a str,
    pub settings: &'a MirroredSettings,
    pub destination: &'a Destination,
    pub agreement: u64,
}

impl BucketSettings {
    /// Sends the settings, unless the destination has confirmed the same ones before. Returns `true` if it has just
    /// confirmed them.
    pub async fn send(&self, link: &dyn RegionLink, mirrored: MirroredBucket<'_>) -> bool {
        if self.is_confirmed(&mirrored) || !self.backoff.is_due(mirrored.place) {
            return false;
        }
        let MirroredBucket { place, owner_name, location, settings, destination, agreement } = mirrored;
        let matched = MatchBucket {
            target: Target { owner: owner_name.to_owned(), bucket: destination.bucket.clone() },
            location: location.to_owned(),
            settings: settings.clone(),
        };
        let call = RegionCall { method: RegionMethod::MatchBucket, head: matched.to_bytes(), body: None };
        let now = match link.call(&destination.region, call).await {
            Ok(_) => {
                self.backoff.goes_on(place);
                SettingsResult::Confirmed(agreement, digest(settings))
            }
            Err(error) => {
                self.backoff.pause(place);
                SettingsResult::Refused(error.to_string())
            }
        };
        let is_confirmed = matches!(now, SettingsResult::Confirmed(..));
        self.with(|told| told.insert(place, now));
        is_confirmed
    }

    /// Returns whether the destination has confirmed these settings.
    pub fn is_confirmed(&self, mirrored: &MirroredBucket<'_>) -> bool {
        let confirmed = SettingsResult::Confirmed(mirrored.agreement, digest(mirrored.settings));
        self.with(|told| told.get(&mirrored.place) == Some(&confirmed))
    }

    /// Returns why the settings were refused.
    pub fn refusal(&self, place: Place) -> Option<String> {
        self.with(|told| match told.get(&place) {
            Some(SettingsResult::Refused(refusal)) => Some(refusal.clone()),
            _ => None,
        })
    }

    /// Has the settings sent again to all destinations of the bucket.
    pub fn forget(&self, bucket: Bucket) {
        self.with(|told| told.retain(|(known, _), _| *known != bucket));
    }

    pub fn keep_only(&self, buckets: &HashSet<Bucket>) {
        self.with(|told| told.retain(|(bucket, _), _| buckets.contains(bucket)));
    }

    fn with<T>(&self, change: impl FnOnce(&mut HashMap<Place, SettingsResult>) -> T) -> T {
        change(&mut self.told.lock())
    }
}
