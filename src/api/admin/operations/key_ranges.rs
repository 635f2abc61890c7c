//! The key ranges of a bucket, and their splits and merges.

use axum::extract::{Path, State};
use axum::{Extension, Json};
use bytes::Bytes;
use onggi_cluster::metadata::bucket_range::{Goal, NameRange, RangeMove};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_services::buckets::key_ranges::{RangeSummary, UnavailableRange};
use onggi_services::{BucketName, Error, ObjectKey, Principal};
use onggi_web_middleware::routes;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::{KeyRange, KeyRangeMove, KeyRanges, MergeKeyRanges, SplitKeyRange};
use crate::operations::{Subject, wire};

pub fn subject() -> Subject {
    Subject {
        name: "Key ranges",
        description: "A large or busy bucket is divided into key ranges, which can lie in different groups.",
        routes: vec![routes!(list_key_ranges), routes!(split_key_range), routes!(merge_key_ranges)],
    }
}

/// List the key ranges of a bucket
#[utoipa::path(
    get, path = "/buckets/{name}/ranges",
    params(("name" = String, Path, description = "The name of the bucket.")),
    responses((status = 200, body = KeyRanges)),
)]
pub async fn list_key_ranges(State(api): State<AdminApi>, Path(name): Path<String>) -> Result<Json<KeyRanges>> {
    let layout = api.services.key_ranges.layout(&BucketName::parse(&name)?).await?;
    let describe_range = |range: &RangeSummary| KeyRange {
        id: range.id.0,
        home: range.id == layout.home.bucket,
        from: range.names.from.clone(),
        to: range.names.to.clone(),
        available: true,
        objects: Some(range.counters.objects),
        entries: Some(range.entries()),
        bytes: Some(range.counters.bytes),
        group: range.group.0,
    };
    let describe_unavailable = |range: &UnavailableRange| {
        let NameRange { from, to } = range.names.clone()?;
        Some(KeyRange {
            id: range.id.0,
            home: range.id == layout.home.bucket,
            from,
            to,
            available: false,
            objects: None,
            entries: None,
            bytes: None,
            group: range.group.0,
        })
    };
    let with_progress = |range_move: &RangeMove| {
        let source = layout.ranges.iter().find(|range| range.id == range_move.source);
        let takes_part = |range: &UnavailableRange| range.id == range_move.source || range.id == range_move.target;
        KeyRangeMove {
            moved_entries: source.map_or(0, |source| source.moved_entries),
            stalled: layout.unavailable.iter().any(takes_part),
            ..describe_move(range_move)
        }
    };
    let mut ranges: Vec<KeyRange> = layout.ranges.iter().map(describe_range).collect();
    ranges.extend(layout.unavailable.iter().filter_map(describe_unavailable));
    ranges.sort_by(|one, other| one.from.cmp(&other.from));
    Ok(Json(KeyRanges { ranges, moves: layout.moves.iter().map(with_progress).collect() }))
}

/// Split a key range of a bucket
///
/// The request starts the split. It has ended when `GET /buckets/{name}/ranges` no longer lists its move.
#[utoipa::path(
    post, path = "/buckets/{name}/split", request_body = SplitKeyRange,
    params(("name" = String, Path, description = "The name of the bucket.")),
    responses((status = 200, body = KeyRangeMove)),
)]
pub async fn split_key_range(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<KeyRangeMove>> {
    let SplitKeyRange { at } = wire::parse(&body)?;
    let name = divisible_bucket(&name)?;
    let at = at.map(ObjectKey::parse).transpose()?;
    let impossible = if at.is_some() {
        "a key range already begins at this name"
    } else {
        "the bucket has too few objects to find their middle: name the boundary with `--at`"
    };
    begun(api.services.key_ranges.split(&admin.credential_check, &name, at.as_ref()).await, impossible)
}

/// Merge two key ranges of a bucket
///
/// The request starts the merge. It has ended when `GET /buckets/{name}/ranges` no longer lists its move.
#[utoipa::path(
    post, path = "/buckets/{name}/merge", request_body = MergeKeyRanges,
    params(("name" = String, Path, description = "The name of the bucket.")),
    responses((status = 200, body = KeyRangeMove)),
)]
pub async fn merge_key_ranges(
    State(api): State<AdminApi>,
    Extension(admin): Extension<Principal>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<KeyRangeMove>> {
    let MergeKeyRanges { at } = wire::parse(&body)?;
    let name = divisible_bucket(&name)?;
    let impossible = "no two key ranges meet at this name: run `onggi admin bucket ranges` to see the boundaries";
    begun(api.services.key_ranges.merge(&admin.credential_check, &name, &at).await, impossible)
}

fn divisible_bucket(name: &str) -> Result<BucketName> {
    let name = BucketName::parse(name)?;
    if name.is_drive() {
        return Err(AdminError::conflict("the bucket is the drive of a user, which is never divided into key ranges"));
    }
    Ok(name)
}

/// `impossible` explains why the bucket has no such move.
fn begun(result: onggi_services::Result<RangeMove>, impossible: &str) -> Result<Json<KeyRangeMove>> {
    match result {
        Ok(range_move) => Ok(Json(describe_move(&range_move))),
        Err(Error::Refused(Refusal::InvalidMove)) => Err(AdminError::invalid(impossible.to_owned())),
        Err(error) => Err(error.into()),
    }
}

fn describe_move(range_move: &RangeMove) -> KeyRangeMove {
    KeyRangeMove {
        id: range_move.epoch,
        merge: range_move.goal == Goal::All,
        source: range_move.source.0,
        target: range_move.target.0,
        moved_entries: 0,
        stalled: false,
    }
}
