//! The steps of a backup, `/backup…`, and of a restore, `/restores/{backup_ms}…` (docs/internals/backup.md). If a
//! request has no `user`, its packs hold the accounts, which are the records of the system group.

use std::collections::HashSet;
use std::sync::Arc;

use axum::Json;
use axum::body::{Body, to_bytes};
use axum::extract::{Path, Query, State};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http::StatusCode;
use onggi_cluster::backup::{MissingNames, NextPack, PackName, Packs};
use onggi_cluster::id::{BlobId, UserId};
use onggi_cluster::metadata::backup::{Pack, PackPayloads, ReferencedBlob};
use onggi_cluster::metadata::master_keys;
use onggi_cluster::{Error as ClusterError, ErrorKind};
use onggi_types::format::Record;
use onggi_web_middleware::routes;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::backup::{BackupSource, MissingRange, PIECE_BYTES, RestoreBegun, blob_text, parse_blob};
use crate::operations::{Subject, wire};

/// The largest request body. It fits the pack names of a terabyte of records.
const BODY_BYTES_MAX: usize = 96 << 20;

pub fn subject() -> Subject {
    Subject {
        name: "Backups",
        description: "These routes are the steps of `onggi admin backup`. A pack holds records, and a blob holds object data.",
        routes: vec![
            routes!(source),
            routes!(packs),
            routes!(partial_packs),
            routes!(read_blob),
            routes!(renew_lease),
            routes!(begin, finish),
            routes!(missing),
            routes!(put_blob),
            routes!(put_pack),
            routes!(reconcile),
            routes!(name_buckets),
        ],
    }
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct PackOwnerQuery {
    /// The ID of the user. Without it, the packs hold the accounts.
    user: Option<u64>,
    /// Whether to leave out the accounts' records that only the backup's master key can decrypt.
    #[serde(default)]
    without_master_key: bool,
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct UserQuery {
    /// The ID of the user.
    user: u64,
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct Layout {
    /// The size of the blob, after compression and before encryption.
    bytes: u64,
    /// The size of a compressed blob before compression. A restore chooses the volume by it.
    plain_bytes: Option<u64>,
    /// The size of the blob's chunks.
    chunk_bytes: u32,
    /// The number of the piece of 8 MiB to read, counted from 0. A restore ignores it.
    #[serde(default)]
    piece: u64,
}

impl PackOwnerQuery {
    fn user(&self) -> Result<UserId> {
        self.user.map(UserId).ok_or_else(|| AdminError::invalid("`user` is missing".into()))
    }
}

impl Layout {
    fn referenced_blob(&self, blob: &str) -> Result<ReferencedBlob> {
        let plain_bytes = self.plain_bytes.unwrap_or(self.bytes);
        Ok(ReferencedBlob { blob: blob_id(blob)?, bytes: self.bytes, plain_bytes, chunk_bytes: self.chunk_bytes })
    }
}

fn blob_id(text: &str) -> Result<BlobId> {
    parse_blob(text).ok_or_else(|| AdminError::invalid("a blob is named by 44 hex digits".into()))
}

async fn read(body: Body) -> Result<Bytes> {
    to_bytes(body, BODY_BYTES_MAX).await.map_err(|_| AdminError::invalid("the body is unreadable or too long".into()))
}

/// Describe the cluster for a backup
#[utoipa::path(
    get, path = "/backup", operation_id = "get_backup_source", responses((status = 200, body = BackupSource)),
)]
pub async fn source(State(api): State<AdminApi>) -> Result<Json<BackupSource>> {
    let (founded_ms, restoring_ms) = api.services.backups.state().await?;
    let missing_ranges = missing_ranges(&api.services.backups.missing_names().await?);
    let keys = &api.services.master_keys;
    let check = |key| hex::encode(master_keys::fingerprint(&key));
    Ok(Json(BackupSource {
        founded_ms,
        restoring_ms,
        cluster: api.services.identity.cluster_name().await?,
        release: env!("CARGO_PKG_VERSION").into(),
        level: api.services.backups.level().await?.0,
        master_key_check: check(keys.newest().0),
        known_key_checks: keys.all().into_iter().map(check).collect(),
        missing_ranges,
        is_reconciling: api.services.backups.is_reconciling().await?,
    }))
}

fn missing_ranges(missing: &[MissingNames]) -> Vec<MissingRange> {
    let range = |MissingNames { bucket, names }| MissingRange { bucket, from: names.from, to: names.to };
    missing.iter().cloned().map(range).collect()
}

/// Read the packs of a user or of the accounts
///
/// The request body lists the names of the packs that the caller already has.
#[utoipa::path(
    post, path = "/backup/packs", operation_id = "read_packs", request_body(content(("application/octet-stream"))),
    params(PackOwnerQuery), responses((status = 200, content(("application/octet-stream")))),
)]
pub async fn packs(State(api): State<AdminApi>, Query(owner): Query<PackOwnerQuery>, body: Body) -> Result<Body> {
    let known = read(body).await?;
    stream_packs(api.services.backups.packs(owner.user.map(UserId)).await?, &known)
}

/// Read the packs of those groups of a user that are available
///
/// The request body lists the names of the packs that the caller already has. The response ends with the key ranges that
/// the packs lack.
#[utoipa::path(
    post, path = "/backup/partial-packs", operation_id = "read_partial_packs",
    request_body(content(("application/octet-stream"))),
    params(UserQuery), responses((status = 200, content(("application/octet-stream")))),
)]
pub async fn partial_packs(State(api): State<AdminApi>, Query(query): Query<UserQuery>, body: Body) -> Result<Body> {
    let known = read(body).await?;
    stream_packs(api.services.backups.partial_packs(UserId(query.user)).await?, &known)
}

fn stream_packs(packs: Packs, known_names: &[u8]) -> Result<Body> {
    let known: Arc<HashSet<PackName>> = Arc::new(known_names.as_chunks().0.iter().copied().collect());
    let end = last_frame(packs.missing_names())?;
    let frames = stream::try_unfold(packs, move |mut packs| {
        let known = known.clone();
        async move { Ok::<_, ClusterError>(packs.next(&known).await?.map(|next| (frame(next), packs))) }
    });
    let frames = frames.inspect_err(|error| tracing::warn!(%error, "a backup could not read the records of a user"));
    Ok(Body::from_stream(frames.chain(stream::iter([Ok(end)]))))
}

fn frame(NextPack { name, files }: NextPack) -> Vec<u8> {
    let (records, payloads) = files.unwrap_or_default();
    let sizes = [&records, &payloads].map(|file| (file.len() as u32).to_be_bytes());
    [&name[..], sizes.as_flattened(), &records, &payloads].concat()
}

fn last_frame(missing: &[MissingNames]) -> Result<Vec<u8>> {
    let mut list = Vec::new();
    if !missing.is_empty() {
        serde_json::to_writer(&mut list, &missing_ranges(missing))
            .map_err(|error| ClusterError::caused_by(ErrorKind::Internal, "list the missing ranges", error))?;
    }
    Ok(frame(NextPack { name: PackName::default(), files: Some((list.into(), Bytes::new())) }))
}

/// Read one piece of a blob
#[utoipa::path(
    get, path = "/backup/blobs/{blob}",
    params(("blob" = String, Path, description = "The ID of the blob, as 44 hex digits."), Layout),
    responses((status = 200, content(("application/octet-stream")))),
)]
pub async fn read_blob(
    State(api): State<AdminApi>,
    Path(blob): Path<String>,
    Query(layout): Query<Layout>,
) -> Result<Body> {
    let referenced = layout.referenced_blob(&blob)?;
    let start = layout.piece.saturating_mul(PIECE_BYTES);
    if start >= referenced.stored_bytes() {
        return Err(AdminError::invalid("the blob has no such piece".into()));
    }
    // The piece is read before the response begins, so that lost data results in an error status. It is copied, so that
    // the readers' buffers are released.
    let mut pieces =
        api.services.backups.read_blob(referenced, start..referenced.stored_bytes().min(start + PIECE_BYTES));
    let mut stored = Vec::with_capacity((referenced.stored_bytes() - start).min(PIECE_BYTES) as usize);
    while let Some(piece) = pieces.try_next().await? {
        stored.extend_from_slice(&piece);
    }
    Ok(stored.into())
}

/// Keep the deleted blobs of a user for a backup
///
/// The blobs that a backup may still need are kept for a minute after its last read, or after this request.
#[utoipa::path(
    post, path = "/backup/lease", operation_id = "renew_backup_lease", params(UserQuery), responses((status = 204)),
)]
pub async fn renew_lease(State(api): State<AdminApi>, Query(query): Query<UserQuery>) -> StatusCode {
    api.services.backups.renew_lease(UserId(query.user));
    StatusCode::NO_CONTENT
}

/// Begin or resume a restore
#[utoipa::path(
    put, path = "/restores/{backup_ms}", operation_id = "begin_restore",
    params(("backup_ms" = u64, Path, description = "The time of the backup.")),
    responses((status = 200, body = RestoreBegun)),
)]
pub async fn begin(State(api): State<AdminApi>, Path(backup_ms): Path<u64>) -> Result<Json<RestoreBegun>> {
    Ok(Json(RestoreBegun { has_accounts: api.services.backups.begin(backup_ms).await? }))
}

/// Find the blobs that a restore still needs
///
/// The request lists the IDs of blobs, and needs `user`. The response has the IDs of the blobs that the cluster lacks.
#[utoipa::path(
    post, path = "/restores/{backup_ms}/missing", operation_id = "list_missing_blobs", request_body = Vec<String>,
    params(("backup_ms" = u64, Path, description = "The time of the backup."), PackOwnerQuery),
    responses((status = 200, body = Vec<String>)),
)]
pub async fn missing(
    State(api): State<AdminApi>,
    Query(of): Query<PackOwnerQuery>,
    body: Body,
) -> Result<Json<Vec<String>>> {
    let blobs: Vec<String> = wire::parse(&read(body).await?)?;
    let blobs = blobs.iter().map(|blob| blob_id(blob)).collect::<Result<_>>()?;
    Ok(Json(api.services.backups.missing_blobs(of.user()?, blobs).await?.into_iter().map(blob_text).collect()))
}

/// Restore a blob
#[utoipa::path(
    put, path = "/restores/{backup_ms}/blobs/{blob}", operation_id = "restore_blob",
    request_body(content(("application/octet-stream"))),
    params(
        ("backup_ms" = u64, Path, description = "The time of the backup."),
        ("blob" = String, Path, description = "The ID of the blob, as 44 hex digits."),
        Layout,
    ),
    responses((status = 204)),
)]
pub async fn put_blob(
    State(api): State<AdminApi>,
    Path((backup_ms, blob)): Path<(u64, String)>,
    Query(layout): Query<Layout>,
    body: Body,
) -> Result<StatusCode> {
    let broken = |error| ClusterError::caused_by(ErrorKind::Unavailable, "the body broke off", error);
    api.services
        .backups
        .put_blob(backup_ms, layout.referenced_blob(&blob)?, body.into_data_stream().map_err(broken))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Restore a pack
///
/// The body has the size of the records (4 bytes, big endian), the records, and the payloads.
#[utoipa::path(
    post, path = "/restores/{backup_ms}/packs", operation_id = "restore_pack",
    request_body(content(("application/octet-stream"))),
    params(("backup_ms" = u64, Path, description = "The time of the backup."), PackOwnerQuery),
    responses((status = 204)),
)]
pub async fn put_pack(
    State(api): State<AdminApi>,
    Path(backup_ms): Path<u64>,
    Query(of): Query<PackOwnerQuery>,
    body: Body,
) -> Result<StatusCode> {
    let body = read(body).await?;
    let files =
        body.split_first_chunk().and_then(|(size, rest)| rest.split_at_checked(u32::from_be_bytes(*size) as usize));
    let decode =
        |(records, payloads)| Some((Pack::from_bytes(records).ok()?, PackPayloads::from_bytes(payloads).ok()?));
    let (pack, payloads) = files.and_then(decode).ok_or_else(|| AdminError::invalid("the body is no pack".into()))?;
    match of.user {
        Some(user) => api.services.backups.put_records(backup_ms, UserId(user), pack, payloads).await?,
        None => api.services.backups.put_accounts(backup_ms, pack, !of.without_master_key).await?,
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Begin to reconcile the key ranges of a partial backup
///
/// Call it after the bucket names of the users who are whole. Those of the others follow when the cluster's `is_reconciling`
/// is false.
#[utoipa::path(
    post, path = "/restores/{backup_ms}/reconciliation", operation_id = "reconcile_restore",
    params(("backup_ms" = u64, Path, description = "The time of the backup.")), responses((status = 204)),
)]
pub async fn reconcile(State(api): State<AdminApi>, Path(backup_ms): Path<u64>) -> Result<StatusCode> {
    api.services.backups.begin_reconciliation(backup_ms).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Restore the names of a user's buckets
///
/// The request needs `user`. The response has the names that another user has already taken.
#[utoipa::path(
    post, path = "/restores/{backup_ms}/buckets", operation_id = "restore_bucket_names",
    params(("backup_ms" = u64, Path, description = "The time of the backup."), PackOwnerQuery),
    responses((status = 200, body = Vec<String>)),
)]
pub async fn name_buckets(
    State(api): State<AdminApi>,
    Path(backup_ms): Path<u64>,
    Query(of): Query<PackOwnerQuery>,
) -> Result<Json<Vec<String>>> {
    Ok(Json(api.services.backups.restore_bucket_names(backup_ms, of.user()?).await?))
}

/// Finish a restore
#[utoipa::path(
    delete, path = "/restores/{backup_ms}", operation_id = "finish_restore",
    params(("backup_ms" = u64, Path, description = "The time of the backup.")), responses((status = 204)),
)]
pub async fn finish(State(api): State<AdminApi>, Path(backup_ms): Path<u64>) -> Result<StatusCode> {
    // Reading the state makes this machine load the earlier master keys, which decrypt the restored secrets.
    api.services.cluster.master_key_state().await?;
    api.services.backups.finish(backup_ms).await?;
    Ok(StatusCode::NO_CONTENT)
}
