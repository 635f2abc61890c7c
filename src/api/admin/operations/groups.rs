//! The size and load of groups, and their splits.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::{Path, State};
use bytes::Bytes;
use onggi_cluster::id::{GroupId, NodeId, OwnerKey};
use onggi_cluster::placement::{GroupReport, LoadReporter, SplitPoint, Survey};
use onggi_web_middleware::routes;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::{GroupKeyRanges, GroupSplit, OwnersGroup, OwnersGroups, SplitBy, SplitGroup};
use crate::operations::{Subject, wire};
use onggi_services::buckets::key_ranges::DividedBucket;
use onggi_services::{BucketName, Error};

const BUCKETS_SHOWN_MAX: usize = 100;

pub fn subject() -> Subject {
    Subject {
        name: "Groups",
        description: "A group is a Raft group, which holds the metadata of some buckets and drives.",
        routes: vec![routes!(list_groups), routes!(split_group)],
    }
}

/// List groups, with their size and load
#[utoipa::path(get, path = "/groups", responses((status = 200, body = OwnersGroups)))]
pub async fn list_groups(State(api): State<AdminApi>) -> Result<Json<OwnersGroups>> {
    let reports = load_reporter(&api)?.reports().await;
    // Errors are ignored here, because operators need the list of groups most when something is wrong with this node.
    let spread = api.services.buckets.spread_buckets().await.unwrap_or_default();
    let divided = api.services.key_ranges.divided_buckets().await.unwrap_or_default();
    Ok(Json(OwnersGroups { groups: reports.into_iter().map(|report| group(report, &spread, &divided)).collect() }))
}

pub(crate) fn load_reporter(api: &AdminApi) -> Result<LoadReporter> {
    api.system.load_reporter().ok_or_else(|| AdminError::unavailable("no disk of this process is in service"))
}

fn group(report: GroupReport, spread: &BTreeMap<OwnerKey, String>, divided: &[DividedBucket]) -> OwnersGroup {
    let numbers = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    let key = |owner: OwnerKey| format!("{:016x}", owner.0);
    let survey: Option<&Survey> = report.survey.as_ref();
    let keys = report.range.first..=report.range.last;
    let buckets = spread.range(keys.clone()).take(BUCKETS_SHOWN_MAX);
    let key_ranges = divided.iter().map(|bucket| GroupKeyRanges {
        bucket: bucket.name.clone(),
        ranges: bucket.keys.iter().filter(|owner| keys.contains(*owner)).count() as u64,
        all_ranges: bucket.keys.len() as u64,
    });
    OwnersGroup {
        id: report.group.0,
        first: key(report.range.first),
        last: key(report.range.last),
        voters: numbers(&report.voters),
        target: numbers(&report.target),
        leader: survey.and_then(|survey| survey.leader).map(|leader| leader.0),
        users: survey.map(|survey| survey.load.owners),
        objects: survey.map(|survey| survey.load.totals.objects),
        entries: survey.map(|survey| survey.load.entries()),
        bytes: survey.map(|survey| survey.load.totals.bytes),
        operations: report.work.map(|work| work.operations),
        splitting_off: report.child.map(|child| child.0),
        spread_buckets: buckets.map(|(_, name)| name.clone()).collect(),
        key_ranges: key_ranges.filter(|held| held.ranges > 0).take(BUCKETS_SHOWN_MAX).collect(),
    }
}

/// Split a group
///
/// The request starts the split. `GET /groups` shows when the split has finished.
#[utoipa::path(
    post, path = "/groups/{id}/split", request_body = SplitGroup,
    params(("id" = u32, Path, description = "The ID of the group.")), responses((status = 200, body = GroupSplit)),
)]
pub async fn split_group(State(api): State<AdminApi>, Path(id): Path<String>, body: Bytes) -> Result<Json<GroupSplit>> {
    let id: u32 = id.parse().map_err(|_| AdminError::invalid("a group ID must be a number".into()))?;
    let point = match wire::parse(&body)? {
        SplitGroup { at_bucket: Some(name), at: None, by: None } => {
            let Some(key) = api.services.buckets.spread_key(&BucketName::parse(&name)?).await? else {
                return Err(AdminError::invalid(format!(
                    "bucket {name} is not spread, so no split separates it from its user: split at the user with \
                     `--at`, divide the bucket with `onggi admin bucket split`, or copy the bucket into a new one, \
                     which is spread if the cluster has several disks or `cluster.spread_buckets` is `always`"
                )));
            };
            SplitPoint::Owner(key)
        }
        SplitGroup { at_bucket: Some(_), .. } => {
            return Err(AdminError::invalid("`at_bucket` excludes `at` and `by`: send one".into()));
        }
        SplitGroup { at: Some(name), by: None, .. } => {
            let owner = match api.services.shares.space_by_name(&name).await? {
                Some(space) => space,
                None => api.services.identity.user_by_name(&name).await?,
            };
            SplitPoint::Owner(owner.id.owner_key())
        }
        SplitGroup { at: Some(_), by: Some(_), .. } => {
            return Err(AdminError::invalid("`at` and `by` exclude each other: send one".into()));
        }
        SplitGroup { at: None, by: Some(SplitBy::Load), .. } => SplitPoint::Work,
        SplitGroup { at: None, by: Some(SplitBy::Size) | None, .. } => SplitPoint::Entries,
    };
    let begun = load_reporter(&api)?.begin_split(GroupId(id), point).await.map_err(Error::from)?;
    let child = begun.map_err(Error::Refused)?;
    Ok(Json(GroupSplit { id, new_group: child.0 }))
}
