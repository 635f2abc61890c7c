//! Lists the data that cannot be read, and declares lost the data that only lost disks had (docs/internals/losses.md).

use axum::Json;
use axum::extract::{Query, State};
use bytes::Bytes;
use onggi_cluster::id::{NodeId, UserId};
use onggi_cluster::losses::{LostContent, LostKind};
use serde::Deserialize;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::Users;
use crate::message::backup::{blob_text, parse_blob};
use crate::message::lost::{DeclareLost, LostItem, LostPage};
use crate::operations::wire;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Page {
    user: u64,
    from: Option<String>,
}

/// Returns everybody who can own data: all users, and all team spaces.
pub async fn owners(State(api): State<AdminApi>) -> Result<Json<Users>> {
    let records = api.services.identity.users().await?;
    Ok(Json(Users { users: records.into_iter().map(wire::user).collect() }))
}

pub async fn list(State(api): State<AdminApi>, Query(page): Query<Page>) -> Result<Json<LostPage>> {
    let invalid = |_| AdminError::invalid("`from` is not the `next` of a page".into());
    let from = page.from.map(hex::decode).transpose().map_err(invalid)?;
    let user = api.services.identity.user(UserId(page.user)).await?;
    let (lost, next) = api.services.losses.page(user.id, from).await?;
    let item = |LostContent { bucket, name, kind, bytes }| {
        let (kind, version) = match kind {
            LostKind::Object => ("object", None),
            LostKind::OlderVersion(id) => ("older version", Some(id)),
            LostKind::File => ("file", None),
            LostKind::OlderRevision => ("older revision", None),
            LostKind::InTrash => ("in the trash", None),
        };
        LostItem { user: user.name.clone(), bucket, name, kind: kind.into(), version, bytes }
    };
    Ok(Json(LostPage { lost: lost.into_iter().map(item).collect(), next: next.map(hex::encode) }))
}

pub async fn declare(State(api): State<AdminApi>, body: Bytes) -> Result<Json<Option<DeclareLost>>> {
    let DeclareLost { nodes, at_node, after_blob } = wire::parse(&body)?;
    let invalid = || AdminError::invalid("`after_blob` is not that of an earlier step".into());
    let after = after_blob.map(|text| parse_blob(&text).ok_or_else(invalid)).transpose()?;
    let lost: Vec<NodeId> = nodes.iter().copied().map(NodeId).collect();
    let next = api.services.losses.declare(&lost, Some((NodeId(at_node), after))).await?;
    if next.is_none() {
        tracing::warn!(?nodes, "what only these nodes had was declared lost");
    }
    Ok(Json(next.map(|(node, after)| DeclareLost { nodes, at_node: node.0, after_blob: after.map(blob_text) })))
}
