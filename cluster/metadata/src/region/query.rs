//! Queries for other regions, their tokens, and the users that are mirrored between regions.
//! Cost: lists are linear in what they return, and `is_mirrored` is linear in the regions.

use std::ops::{ControlFlow, RangeInclusive};

use onggi_types::format::Record;

use crate::account::{UserRecord, space};
use crate::error::Result;
use crate::id::{ClusterId, UserId};
use crate::key::{self, Key, SystemKey, SystemSpace};
use crate::membership::query::records;
use crate::region::{
    AccountsRecord, HomeLineageRecord, MirroredUserRecord, RegionAccountsRecord, RegionRecord, RegionTokenRecord,
    UserHomeRecord,
};
use crate::view::{MetadataView, record};

// Other regions, and the tokens that introduce them, read from the system group.

/// Returns all regions, ordered by name.
pub fn regions(view: &dyn MetadataView) -> Result<Vec<RegionRecord>> {
    records(view, &SystemSpace.regions())
}

pub fn region(view: &dyn MetadataView, name: &str) -> Result<Option<RegionRecord>> {
    record(view, &SystemSpace.region(name))
}

pub fn region_tokens(view: &dyn MetadataView) -> Result<Vec<RegionTokenRecord>> {
    records(view, &SystemSpace.region_tokens())
}

// Users who are mirrored to or from other regions, read from the system group.

pub fn accounts_revision(view: &dyn MetadataView) -> Result<u64> {
    let accounts: Option<AccountsRecord> = record(view, &SystemSpace.accounts())?;
    Ok(accounts.unwrap_or_default().revision)
}

/// Returns the agreement about users with a region, or `None` if users are mirrored in neither direction.
pub fn region_accounts(view: &dyn MetadataView, region: &str) -> Result<Option<RegionAccountsRecord>> {
    record(view, &SystemSpace.region_accounts(region))
}

/// Returns the region of this name with its agreement, if its users are accepted here.
pub fn accepted_home(view: &dyn MetadataView, name: &str) -> Result<Option<(RegionRecord, RegionAccountsRecord)>> {
    let accounts = region_accounts(view, name)?.filter(|accounts| accounts.takes);
    Ok(region(view, name)?.zip(accounts))
}

/// Returns the regions to which this cluster's users are mirrored, except paused ones.
pub fn mirror_targets(view: &dyn MetadataView) -> Result<Vec<(String, RegionAccountsRecord)>> {
    let mut targets = Vec::new();
    for region in regions(view)?.into_iter().filter(|region| !region.paused) {
        let accounts = region_accounts(view, region.name())?.filter(|accounts| accounts.sends);
        targets.extend(accounts.map(|accounts| (region.region.name, accounts)));
    }
    Ok(targets)
}

/// Returns whether the user is mirrored to other regions. Admins are not, nor are users whose home is a region on
/// record, nor team spaces, whose members would stay behind.
pub fn is_mirrored(view: &dyn MetadataView, user: &UserRecord) -> Result<bool> {
    if user.admin || space::is_space(view, user.id)? {
        return Ok(false);
    }
    Ok(match home_of(view, user.id)? {
        Some(home) => regions(view)?.iter().all(|region| region.region.cluster != home),
        None => true,
    })
}

/// Returns the cluster that the user came from, or `None` if that is this cluster.
pub fn home_of(view: &dyn MetadataView, user: UserId) -> Result<Option<ClusterId>> {
    let home: Option<UserHomeRecord> = record(view, &SystemSpace.user_home(user))?;
    Ok(home.map(|home| home.cluster))
}

/// Returns a removed region that had the same name and lineage as this one.
pub fn predecessor(view: &dyn MetadataView, home: &HomeLineageRecord) -> Result<Option<ClusterId>> {
    let connected = regions(view)?;
    let lineages: Vec<HomeLineageRecord> = records(view, &SystemSpace.home_lineages())?;
    let is_predecessor = |former: &HomeLineageRecord| {
        let is_removed = connected.iter().all(|known| known.region.cluster != former.cluster);
        is_removed && former.region == home.region && former.founded_ms == home.founded_ms
    };
    Ok(lineages.into_iter().find(is_predecessor).map(|former| former.cluster))
}

/// Returns the mirrored users of another region, by their numbers there.
pub fn mirrored_users(
    view: &dyn MetadataView,
    home: &ClusterId,
    numbers: RangeInclusive<u64>,
) -> Result<Vec<(UserId, MirroredUserRecord)>> {
    first_mirrored_users(view, home, numbers, usize::MAX)
}

pub(super) fn first_mirrored_users(
    view: &dyn MetadataView,
    home: &ClusterId,
    numbers: RangeInclusive<u64>,
    limit: usize,
) -> Result<Vec<(UserId, MirroredUserRecord)>> {
    let range = SystemSpace.mirrored_users(home, numbers);
    let mut users = Vec::new();
    view.scan(range.bounds(), &mut |key, value| {
        users.push(key::parse(key).and_then(|key| match key {
            Key::System(SystemKey::MirroredUser { number, .. }) => Ok((number, MirroredUserRecord::from_bytes(value)?)),
            other => Err(key::out_of_place(&other)),
        }));
        if users.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    users.into_iter().collect()
}

/// Returns this cluster's users with these numbers.
pub fn users_between(view: &dyn MetadataView, numbers: RangeInclusive<u64>) -> Result<Vec<UserRecord>> {
    let range = SystemSpace.users_between(numbers);
    let mut users = Vec::new();
    view.scan(range.bounds(), &mut |_, value| {
        users.push(UserRecord::from_bytes(value));
        ControlFlow::Continue(())
    })?;
    Ok(users.into_iter().collect::<Result<_, _>>()?)
}
