//! Lists the data that cannot be read, and declares lost the data that only lost disks had (docs/internals/losses.md).

use axum::Json;
use axum::extract::{Query, State};
use bytes::Bytes;
use onggi_cluster::id::{NodeId, UserId};
use onggi_cluster::losses::{LostContent, LostKind};
use onggi_web_middleware::routes;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::Users;
use crate::message::backup::{blob_text, parse_blob};
use crate::message::lost::{DeclareLost, KEY_RANGE, LostItem, LostPage, NextDeclareLost};
use crate::operations::{Subject, wire};

pub fn subject() -> Subject {
    Subject {
        name: "Lost data",
        description: "Data is lost when all disks that had it are lost.",
        routes: vec![routes!(owners), routes!(list), routes!(declare)],
    }
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct Page {
    /// The ID of the user or team space.
    user: u64,
    /// The `next` of the previous page. Default: the first page.
    from: Option<String>,
}

/// List everybody who can own data
///
/// The list has all users and all team spaces.
#[utoipa::path(get, path = "/lost/owners", operation_id = "list_owners", responses((status = 200, body = Users)))]
pub async fn owners(State(api): State<AdminApi>) -> Result<Json<Users>> {
    let records = api.services.identity.users().await?;
    Ok(Json(Users { users: records.into_iter().map(wire::user).collect() }))
}

/// List an owner's objects and files that cannot be read
#[utoipa::path(
    get, path = "/lost", operation_id = "list_lost", params(Page), responses((status = 200, body = LostPage)),
)]
pub async fn list(State(api): State<AdminApi>, Query(page): Query<Page>) -> Result<Json<LostPage>> {
    let invalid = |_| AdminError::invalid("`from` is not the `next` of a page".into());
    let from = page.from.map(hex::decode).transpose().map_err(invalid)?;
    let user = api.services.identity.user(UserId(page.user)).await?;
    let (lost, next) = api.services.losses.page(user.id, from).await?;
    let item = |LostContent { bucket, name, kind, bytes }| {
        let (kind, version, to) = match kind {
            LostKind::Object => ("object", None, None),
            LostKind::OlderVersion(id) => ("older version", Some(id), None),
            LostKind::File => ("file", None, None),
            LostKind::OlderRevision => ("older revision", None, None),
            LostKind::InTrash => ("in the trash", None, None),
            LostKind::KeyRange { to } => (KEY_RANGE, None, to),
        };
        LostItem { user: user.name.clone(), bucket, name, kind: kind.into(), version, to, bytes }
    };
    Ok(Json(LostPage { lost: lost.into_iter().map(item).collect(), next: next.map(hex::encode) }))
}

/// Declare lost the data that only lost disks had
///
/// The work is done in steps. Send each response as the next request, until the response is null.
#[utoipa::path(
    post, path = "/lost/declare", operation_id = "declare_lost", request_body = DeclareLost,
    responses((status = 200, body = Option<NextDeclareLost>)),
)]
pub async fn declare(State(api): State<AdminApi>, body: Bytes) -> Result<Json<Option<NextDeclareLost>>> {
    let DeclareLost { nodes, at_node, after_blob } = wire::parse(&body)?;
    let invalid = || AdminError::invalid("`after_blob` is not that of an earlier step".into());
    let after = after_blob.map(|text| parse_blob(&text).ok_or_else(invalid)).transpose()?;
    let lost: Vec<NodeId> = nodes.iter().copied().map(NodeId).collect();
    let next = api.services.losses.declare(&lost, Some((NodeId(at_node), after))).await?;
    if next.is_none() {
        tracing::warn!(?nodes, "what only these disks had was declared lost");
    }
    Ok(Json(next.map(|(node, after)| NextDeclareLost { nodes, at_node: node.0, after_blob: after.map(blob_text) })))
}
