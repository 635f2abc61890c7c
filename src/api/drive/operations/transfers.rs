//! `/transfers/*`: folders that are given to another owner (docs/files/sharing.md).

use axum::Json;
use axum::extract::State;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::transfer::{TransferEnd, TransferState};
use onggi_cluster::metadata::tree::MemberRole;
use onggi_cluster::metadata::tree::command::At;
use onggi_services::Error;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::transfer::{Transfer, bytes_with_history};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::entry_json::EntryJson;
use crate::error::{DriveError, Result};
use crate::request::{
    self, Document, EntryReference, ManagedDriveNoAppPassword, OwnDrive, OwnDriveNoAppPassword, SpaceRoot,
};
use crate::router::DriveApi;
use crate::text_form;

#[derive(Deserialize, ToSchema)]
pub struct CreateTransfer {
    #[serde(flatten)]
    folder: EntryReference,
    /// The name of the new owner: a user, or a team space in which the caller may edit.
    user: String,
}

#[derive(Deserialize, ToSchema)]
pub struct TransferReference {
    /// The `id` of a transfer.
    transfer: String,
}

#[derive(Serialize, ToSchema)]
pub struct TransferJson {
    id: String,
    /// The name of the folder.
    name: String,
    from: String,
    to: String,
    /// What people call the two owners: the title of a renamed space, and otherwise the name.
    from_title: String,
    to_title: String,
    /// Whether the folder goes to the caller.
    incoming: bool,
    state: TransferStateJson,
    reason: Option<TransferFailure>,
    /// Whether the server's disks are full: a transfer that is `copying` waits for space, and one that has `failed` has
    /// waited too long.
    no_space: bool,
    files: u64,
    files_done: u64,
    /// With all revisions.
    bytes: u64,
    bytes_done: u64,
    #[schema(format = DateTime)]
    created: String,
}

/// The state of a transfer. It ends as `done`, `declined`, `cancelled` or `failed`.
#[derive(Serialize, ToSchema)]
#[schema(as = TransferState)]
#[serde(rename_all = "snake_case")]
enum TransferStateJson {
    Offered,
    Copying,
    Switching,
    Stopping,
    Done,
    Declined,
    Cancelled,
    Failed,
}

/// Why a transfer has failed. `grown`: the folder has grown beyond the offer. `gone`: the folder or a user was deleted.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum TransferFailure {
    QuotaExceeded,
    Grown,
    Gone,
    Other,
}

#[derive(Serialize, ToSchema)]
pub struct Transfers {
    transfers: Vec<TransferJson>,
}

/// Give a folder to another user, with its history, links and members
///
/// The user gets an offer, unless the caller is an admin. The folder then appears whole in their drive, and goes to the
/// caller's trash. Links and members end if a team space gets the folder from somebody who is neither its manager nor
/// an admin. An app password is not sufficient.
#[utoipa::path(
    post, path = "/transfers/create", tag = "transfers", operation_id = "create_transfer", params(SpaceRoot),
    request_body = CreateTransfer,
    responses((status = 200, description = "The transfer.", body = TransferJson)),
)]
pub async fn create(
    State(api): State<DriveApi>,
    ManagedDriveNoAppPassword(actor, giver): ManagedDriveNoAppPassword,
    Document(arguments): Document<CreateTransfer>,
) -> Result<Json<TransferJson>> {
    let transfer = api.services().transfers.give(&giver, &actor, arguments.folder.at()?, &arguments.user).await?;
    Ok(Json(TransferJson::new(&actor, transfer)))
}

/// List offers and transfers with their progress, oldest first
///
/// Offers, and transfers that have ended, are forgotten after 14 days.
#[utoipa::path(
    post, path = "/transfers/list", tag = "transfers", operation_id = "list_transfers",
    responses((status = 200, description = "The transfers from and to the user.", body = Transfers)),
)]
pub async fn list(State(api): State<DriveApi>, OwnDrive(actor): OwnDrive) -> Result<Json<Transfers>> {
    let transfers = api.services().transfers.list(&actor.principal).await?;
    Ok(Json(Transfers {
        transfers: transfers.into_iter().map(|transfer| TransferJson::new(&actor, transfer)).collect(),
    }))
}

/// Accept an offer
///
/// An app password is not sufficient.
#[utoipa::path(
    post, path = "/transfers/accept", tag = "transfers", operation_id = "accept_transfer",
    request_body = TransferReference,
    responses((status = 200, description = "The transfer, which has begun.", body = TransferJson)),
)]
pub async fn accept(
    State(api): State<DriveApi>,
    OwnDriveNoAppPassword(actor): OwnDriveNoAppPassword,
    Document(arguments): Document<TransferReference>,
) -> Result<Json<TransferJson>> {
    let transfer = api.services().transfers.accept(&actor, arguments.id()?).await?;
    Ok(Json(TransferJson::new(&actor, transfer)))
}

/// Decline an offer
#[utoipa::path(
    post, path = "/transfers/decline", tag = "transfers", operation_id = "decline_transfer",
    request_body = TransferReference,
    responses((status = 200, description = "The transfer, which has ended.", body = TransferJson)),
)]
pub async fn decline(
    State(api): State<DriveApi>,
    OwnDrive(actor): OwnDrive,
    Document(arguments): Document<TransferReference>,
) -> Result<Json<TransferJson>> {
    let transfer = api.services().transfers.decline(&actor.principal, arguments.id()?).await?;
    Ok(Json(TransferJson::new(&actor, transfer)))
}

/// Cancel an offer, or a transfer that is still copying
#[utoipa::path(
    post, path = "/transfers/cancel", tag = "transfers", operation_id = "cancel_transfer",
    request_body = TransferReference,
    responses((status = 200, description = "The transfer. The folder stays as it is.", body = TransferJson)),
)]
pub async fn cancel(
    State(api): State<DriveApi>,
    OwnDrive(actor): OwnDrive,
    Document(arguments): Document<TransferReference>,
) -> Result<Json<TransferJson>> {
    let transfer = api.services().transfers.cancel(&actor.principal, arguments.id()?).await?;
    Ok(Json(TransferJson::new(&actor, transfer)))
}

#[derive(Deserialize, ToSchema)]
pub struct FollowTransfer {
    /// The shared folder in which the entry was. Default: your own drive.
    root: Option<String>,
    /// The ID that the entry had.
    from: String,
}

#[derive(Serialize, ToSchema)]
pub struct FollowedEntry {
    /// The shared folder in which the entry is now, or `null` for your own drive.
    root: Option<String>,
    entry: EntryJson,
}

/// Find an entry again after its folder was given away
///
/// The answer is 404 unless the entry has left with a transfer, and you have access to it at its new place.
#[utoipa::path(
    post, path = "/transfers/follow", tag = "transfers", operation_id = "follow_transfer",
    request_body = FollowTransfer,
    responses((status = 200, description = "The entry at its new place.", body = FollowedEntry)),
)]
pub async fn follow(
    State(api): State<DriveApi>,
    OwnDrive(actor): OwnDrive,
    Document(arguments): Document<FollowTransfer>,
) -> Result<Json<FollowedEntry>> {
    let not_found = || DriveError::from(Error::Refused(Refusal::NoSuchEntry));
    let root = arguments.root.as_deref().map(request::shared_root).transpose()?;
    let owner = root.map_or(actor.user(), |root| root.owner);
    let entry = text_form::parse_entry_id(&arguments.from).ok_or_else(not_found)?;
    let transfers = &api.services().transfers;
    let mut followed = transfers.follow(owner, entry).await?;
    if followed.is_none() && transfers.is_purged(owner, entry).await? {
        // Without the original, only the caller's shares remember where they came from.
        let shares = api.shares().first_shared_by(&actor, owner).await?;
        let share = shares.iter().find(|shared| shared.first_root().folder == entry);
        followed = share.map(|shared| (shared.root.owner, shared.root.folder));
    }
    let (owner, entry) = followed.ok_or_else(not_found)?;
    let places = if owner == actor.user() {
        vec![actor]
    } else {
        let mut shares = api.shares().shared_with(&actor, Some(owner)).await?;
        shares.sort_by_key(|shared| shared.member.role == MemberRole::Viewer);
        shares.into_iter().map(|shared| shared.actor).collect()
    };
    for place in places {
        let found = match api.drive().entry(&place, At::Entry(entry)).await {
            Err(Error::Refused(Refusal::NoSuchEntry)) => continue,
            found => found?,
        };
        return Ok(Json(FollowedEntry { root: request::root_of(&place), entry: EntryJson::new(&place, &found) }));
    }
    Err(not_found())
}

impl TransferReference {
    fn id(&self) -> Result<u64> {
        u64::from_str_radix(&self.transfer, 16).map_err(|_| DriveError::not_found(Refusal::NoSuchTransfer.to_string()))
    }
}

impl TransferJson {
    fn new(actor: &Actor, Transfer { record, from, to, from_title, to_title, copied }: Transfer) -> Self {
        let (state, reason) = match record.state {
            TransferState::Offered => (TransferStateJson::Offered, None),
            TransferState::Copying | TransferState::WaitingForSpace => (TransferStateJson::Copying, None),
            TransferState::Switching => (TransferStateJson::Switching, None),
            TransferState::Stopping(_) => (TransferStateJson::Stopping, None),
            TransferState::Ended(TransferEnd::Done) => (TransferStateJson::Done, None),
            TransferState::Ended(TransferEnd::Declined) => (TransferStateJson::Declined, None),
            TransferState::Ended(TransferEnd::Cancelled) => (TransferStateJson::Cancelled, None),
            TransferState::Ended(TransferEnd::QuotaExceeded) => {
                (TransferStateJson::Failed, Some(TransferFailure::QuotaExceeded))
            }
            TransferState::Ended(TransferEnd::Grown) => (TransferStateJson::Failed, Some(TransferFailure::Grown)),
            TransferState::Ended(TransferEnd::Gone) => (TransferStateJson::Failed, Some(TransferFailure::Gone)),
            TransferState::Ended(TransferEnd::Failed | TransferEnd::NoSpace) => {
                (TransferStateJson::Failed, Some(TransferFailure::Other))
            }
        };
        Self {
            id: format!("{:016x}", record.id),
            name: record.name.name,
            from_title: from_title.unwrap_or_else(|| from.clone()),
            to_title: to_title.unwrap_or_else(|| to.clone()),
            from,
            to,
            incoming: record.to == actor.user(),
            state,
            reason,
            no_space: matches!(
                record.state,
                TransferState::WaitingForSpace | TransferState::Ended(TransferEnd::NoSpace)
            ),
            files: record.totals.files.max(copied.files),
            files_done: copied.files,
            bytes: bytes_with_history(record.totals).max(bytes_with_history(copied)),
            bytes_done: bytes_with_history(copied),
            created: text_form::time(record.created_ms),
        }
    }
}
