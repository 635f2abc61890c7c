//! `GET /account`: the signed-in user and the used storage.

use axum::Json;
use axum::extract::State;
use onggi_cluster::metadata::tree::MemberRole;
use serde::Serialize;
use utoipa::ToSchema;

use crate::error::Result;
use crate::operations::rewind::HeldDevice;
use crate::request::{Origin, OwnDriveOrSpace, SpaceRoot};
use crate::router::DriveApi;

#[derive(Serialize, ToSchema)]
pub struct AccountJson {
    user: String,
    /// The title of a renamed space, and otherwise the name.
    display_name: String,
    quota: QuotaJson,
    /// The drive's bucket in S3.
    bucket: String,
    /// The address of S3.
    s3: String,
    /// Devices whose deletions are refused until the user allows them.
    held: Vec<HeldDevice>,
}

/// Storage, in bytes.
#[derive(Serialize, ToSchema)]
pub struct QuotaJson {
    /// `null` if there is no limit.
    limit: Option<u64>,
    /// Everything that counts towards the limit, including other buckets.
    used: u64,
    live: u64,
    versions: u64,
    trash: u64,
}

/// Get the signed-in user and the used storage
///
/// With `root`, all fields are those of the team space.
#[utoipa::path(
    get, path = "/account", tag = "account", params(SpaceRoot),
    responses((status = 200, description = "The user.", body = AccountJson)),
)]
pub async fn account(
    State(api): State<DriveApi>,
    OwnDriveOrSpace(actor): OwnDriveOrSpace,
    Origin(origin): Origin,
) -> Result<Json<AccountJson>> {
    let actor = api.drive().as_owner(actor, MemberRole::Viewer).await?;
    let held = api.drive().held_devices(&actor).await?.into_iter().map(HeldDevice::from).collect();
    let usage = api.drive().usage(&actor).await?;
    let quota = QuotaJson {
        limit: actor.principal.quota_bytes,
        used: usage.total,
        live: usage.live,
        versions: usage.versions,
        trash: usage.trash,
    };
    let display_name = api.shares().title_of(&actor.principal).await?;
    Ok(Json(AccountJson {
        user: actor.principal.name,
        display_name,
        quota,
        bucket: usage.bucket,
        s3: api.s3_address(&origin),
        held,
    }))
}
