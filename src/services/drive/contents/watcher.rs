//! Detects which drives have changed, through any node or protocol, and schedules them for indexing. While nothing
//! changes, a round costs one read from memory for each group that has a drive, and one for the system group.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use bytes::Bytes;
use onggi_cluster::Route;
use onggi_cluster::id::{GroupId, UserId};
use onggi_cluster::metadata::bucket;
use onggi_cluster::metadata::names::DRIVE_SUFFIX;
use tokio::time::{Instant, sleep};

use crate::drive::contents::progress::DriveState;
use crate::drive::contents::schedule::Lane;
use crate::drive::contents::{ContentSearch, key, run_blocking};
use crate::metadata_access::MetadataAccess;
use crate::{Result, Services};

const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// A pause is this many times as long as the round before it, so that many drives in busy groups cost little. A search
/// does not wait for a round: it enqueues its drives itself.
const PAUSE_FACTOR: u32 = 50;
const NAMES_PAGE: usize = 1000;

/// What the rounds so far have seen.
#[derive(Default)]
struct WatcherState {
    key: [u8; 32],
    system_position: Option<Bytes>,
    /// The drives by owner, with the names of their buckets. `None` until they have been listed.
    drives: Option<BTreeMap<UserId, String>>,
    group_positions: HashMap<GroupId, Option<Bytes>>,
    states: HashMap<UserId, Option<DriveState>>,
}

impl ContentSearch {
    pub(super) async fn watch(&self, services: &Services) {
        let metadata = &services.drive.metadata;
        let mut seen = WatcherState::default();
        loop {
            let started = Instant::now();
            if seen.key != key(services) {
                seen = WatcherState { key: key(services), ..WatcherState::default() };
            }
            if let Err(error) = self.list_drives(metadata, &mut seen).await {
                tracing::debug!(%error, "the drives could not be listed for the search indexes");
            }
            let mut groups = BTreeMap::<GroupId, Vec<(UserId, String)>>::new();
            for (owner, name) in seen.drives.iter().flatten() {
                groups.entry(metadata.group_of(owner.owner_key())).or_default().push((*owner, name.clone()));
            }
            for (group, drives) in groups {
                if let Err(error) = self.check_group(metadata, &mut seen, group, drives).await {
                    tracing::debug!(%error, group = group.0, "a group could not be checked for the search indexes");
                }
            }
            let due = self.0.schedule.lock().take_due(Instant::now());
            for owner in due {
                self.enqueue(owner, Lane::Background);
            }
            sleep((started.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        }
    }

    async fn list_drives(&self, metadata: &MetadataAccess, seen: &mut WatcherState) -> Result<()> {
        let position = metadata.log_position(Route::System).await?;
        if seen.drives.is_some() && seen.system_position == position {
            return Ok(());
        }
        let mut drives = BTreeMap::new();
        let mut after = None::<String>;
        loop {
            let page =
                metadata.read_system(move |view| bucket::query::bucket_names(view, after.as_deref(), NAMES_PAGE));
            let page = page.await?;
            let Some((last, _)) = page.last() else { break };
            after = Some(last.clone());
            let drive_buckets =
                page.into_iter().filter(|(name, record)| name.ends_with(DRIVE_SUFFIX) && !record.pending);
            drives.extend(drive_buckets.map(|(name, record)| (record.owner, name)));
        }
        if seen.drives.as_ref() != Some(&drives) {
            let indexes = self.0.disks.current().indexes.clone();
            let mut known: Vec<UserId> =
                run_blocking(move || indexes.drives()).await?.into_iter().map(UserId).collect();
            known.extend(seen.states.keys().copied());
            // The turn of a deleted drive removes its index.
            for owner in known.into_iter().filter(|owner| !drives.contains_key(owner)) {
                seen.states.remove(&owner);
                self.enqueue(owner, Lane::Background);
            }
            seen.group_positions.clear();
        }
        (seen.system_position, seen.drives) = (position, Some(drives));
        Ok(())
    }

    async fn check_group(
        &self,
        metadata: &MetadataAccess,
        seen: &mut WatcherState,
        group: GroupId,
        drives: Vec<(UserId, String)>,
    ) -> Result<()> {
        let Some((first, _)) = drives.first() else { return Ok(()) };
        // The position is read before the drives, so that a change in between causes another check.
        let position = metadata.log_position(Route::Owner(first.owner_key())).await?;
        if seen.group_positions.get(&group) == Some(&position) {
            return Ok(());
        }
        for (owner, name) in drives {
            let key = owner.owner_key();
            let names = [name];
            let state = metadata.read_owner(key, move |view| DriveState::read(view, key, &names)).await?;
            if seen.states.insert(owner, state) != Some(state) {
                self.enqueue(owner, Lane::Background);
            }
        }
        seen.group_positions.insert(group, position);
        Ok(())
    }
}
