//! Shows operators which drives differ from their counterparts in other regions, and why.

use onggi_cluster::Result;
use onggi_metadata::account::{self, UserRecord};
use onggi_metadata::id::{BucketId, ClusterId, UserId};
use onggi_metadata::key::{BucketSpace, TreeSpace};
use onggi_metadata::tree::command::At;
use onggi_metadata::tree::twins::{OtherDriveId, RegionDriveRecord, Side, SideEntry, UnsettledRecord};
use onggi_metadata::view::MetadataView;
use onggi_metadata::{region, tree};

use crate::drive::local::find_drive;

/// Maximum number of unsettled entries that are read.
const UNSETTLED_MAX: usize = 1_000;

/// State of a user's drive in relation to another region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DriveInRegion {
    pub user: UserId,
    pub region: String,
    /// Whether all changes made here have reached the other region.
    pub is_in_sync: bool,
    /// The sequence number that the drive in the other region is known to have reached.
    pub remote_sequence: u64,
    /// The region has answered that it has no drive of this user (`verify_drives`).
    pub is_missing_remotely: bool,
    /// The unsettled entries, each as its path in this region and the reason. The path is empty if the entry exists
    /// only in the other region.
    pub problems: Vec<(String, String)>,
}

/// A region's name and cluster.
pub type NamedRegion = (String, ClusterId);

/// Returns the regions that receive accounts of this cluster, and the users concerned.
pub fn mirrored_regions_and_users(view: &dyn MetadataView) -> Result<(Vec<NamedRegion>, Vec<UserRecord>)> {
    let mut regions = Vec::new();
    for (name, _) in region::query::mirror_targets(view)? {
        let record = region::query::region(view, &name)?;
        regions.extend(record.map(|record| (name, record.region.cluster)));
    }
    let mut users = Vec::new();
    if !regions.is_empty() {
        for user in account::query::users(view)? {
            if region::query::is_mirrored(view, &user)? {
                users.push(user);
            }
        }
    }
    Ok((regions, users))
}

/// Returns one state for each region, or nothing if the user has no drive.
pub fn drive_in_regions(
    view: &dyn MetadataView,
    user: &UserRecord,
    regions: &[NamedRegion],
) -> Result<Vec<DriveInRegion>> {
    let Some((bucket, seq)) = find_drive(view, user)? else { return Ok(Vec::new()) };
    let space = tree_space(user, bucket);
    let known = tree::query::region_drives(view, space)?;
    let in_region = |(region, cluster): &NamedRegion| {
        // The user may have had several drives there. The last one counts.
        let last = known.iter().rfind(|(other, _)| other.starts_with(cluster));
        let (is_in_sync, problems) = match last {
            Some((other, record)) => status(view, space, other, record, seq)?,
            // A drive that has never changed is never reconciled.
            None => (seq == 0, Vec::new()),
        };
        let remote_sequence = last.map_or(0, |(_, record)| record.there);
        Ok(DriveInRegion {
            user: user.id,
            region: region.clone(),
            is_in_sync,
            remote_sequence,
            is_missing_remotely: false,
            problems,
        })
    };
    regions.iter().map(in_region).collect()
}

/// Returns whether the drive is in sync, and its problems.
fn status(
    view: &dyn MetadataView,
    space: TreeSpace,
    other: &OtherDriveId,
    record: &RegionDriveRecord,
    seq: u64,
) -> Result<(bool, Vec<(String, String)>)> {
    let unsettled = tree::query::unsettled(view, space, other, None, UNSETTLED_MAX)?;
    let is_compared = tree::query::comparisons(view, space, other, 1)?.is_empty();
    let is_in_sync = record.here == seq && is_compared && unsettled.is_empty();
    let mut problems = Vec::new();
    for (entry, row) in unsettled {
        problems.extend(problem(view, space, entry, row)?);
    }
    Ok((is_in_sync, problems))
}

fn problem(
    view: &dyn MetadataView,
    space: TreeSpace,
    entry: SideEntry,
    row: UnsettledRecord,
) -> Result<Option<(String, String)>> {
    let Some(reason) = row.problem() else { return Ok(None) };
    let found = match entry.side {
        Side::Here => tree::query::find(view, space, &At::Entry(entry.entry))?,
        Side::There => None,
    };
    Ok(Some((found.map(|found| found.path()).unwrap_or_default(), reason)))
}

fn tree_space(user: &UserRecord, bucket: BucketId) -> TreeSpace {
    TreeSpace(BucketSpace::new(user.id.owner_key(), bucket))
}
