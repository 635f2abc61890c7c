//! Operations on one entry: look up, create, move and copy.

use axum::Json;
use axum::extract::State;
use onggi_cluster::metadata::tree::MemberRole;
use onggi_formats::reason::Reason;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::annotations::{Annotations, Authors, author_of};
use crate::entry_json::{Done, EntryJson, TrashJson};
use crate::error::{DriveError, Result};
use crate::request::{
    self, Document, DriveAndOwn, EntryReference, ManagedDrive, OwnDriveOrSpace, OwnOrSharedDrive, Root, SpaceRoot,
};
use crate::router::DriveApi;
use crate::text_form;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::copy::Relocation;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::name;

/// Get an entry
#[utoipa::path(
    post, path = "/files/metadata", tag = "entries", params(Root), request_body = EntryReference,
    responses((status = 200, description = "The entry.", body = EntryJson)),
)]
pub async fn metadata(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<EntryReference>,
) -> Result<Json<EntryJson>> {
    let entry = api.drive().entry(&actor, arguments.at()?).await?;
    let annotations = Annotations::read(&api, &actor, vec![&entry]).await?;
    Ok(Json(annotations.entry_json(&actor, &entry)))
}

#[derive(Serialize, ToSchema)]
pub struct ContentsCheck {
    /// `false` if the server has lost the bytes, or cannot reach them at present. An upload of the same contents then stores
    /// them again.
    intact: bool,
}

/// Check that the server still has the bytes of a file, without reading them
#[utoipa::path(
    post, path = "/files/check", tag = "entries", params(Root), request_body = EntryReference,
    responses((status = 200, description = "The state of the current revision.", body = ContentsCheck)),
)]
pub async fn check_contents(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<EntryReference>,
) -> Result<Json<ContentsCheck>> {
    let file = api.drive().file(&actor, arguments.at()?, None).await?;
    Ok(Json(ContentsCheck { intact: api.drive().is_intact(&actor, &file.revision).await }))
}

#[derive(Deserialize, ToSchema)]
pub struct CreateFolder {
    path: String,
    /// If the name is taken, use another one instead of failing.
    #[serde(default)]
    autorename: bool,
}

/// Create a folder, and missing folders above it
#[utoipa::path(
    post, path = "/files/create_folder", tag = "entries", params(Root), request_body = CreateFolder,
    responses((status = 200, description = "The folder.", body = EntryJson)),
)]
pub async fn create_folder(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<CreateFolder>,
) -> Result<Json<EntryJson>> {
    let path = name::tree_path(&arguments.path)?;
    let entry = api.drive().create_folder(&actor, path, arguments.autorename).await?;
    Ok(Json(EntryJson::new(&actor, &entry)))
}

#[derive(Deserialize, ToSchema)]
pub struct Relocate {
    /// A path or an ID.
    from: String,
    /// The new path. It may also be sent as `to_path`, which earlier releases refuse instead of ignoring `to_root`.
    #[serde(alias = "to_path")]
    to: String,
    /// The drive or shared folder that `to` is in: a `root` from `/shared/list`, or `own` for your own drive. Default:
    /// the same as for `from`.
    to_root: Option<String>,
    /// With `to_root` and an ID in `from`: take the entry from the trash if it has been deleted.
    #[serde(default)]
    include_trash: bool,
    /// The revision to copy, without `to_root`. Default: the current one.
    rev: Option<String>,
    /// If the name is taken, use another one instead of failing.
    #[serde(default)]
    autorename: bool,
}

/// The `to_root` for the caller's own drive.
const OWN_DRIVE: &str = "own";

/// Moves or copies an entry to the drive or shared folder that `to_root` names.
async fn relocate(
    api: &DriveApi,
    (from, own): (Actor, Actor),
    arguments: Relocate,
    is_move: bool,
) -> Result<Json<EntryJson>> {
    if arguments.rev.is_some() {
        return Err(DriveError::invalid("`rev` cannot be combined with `to_root`"));
    }
    let to = match arguments.to_root.as_deref() {
        None | Some(OWN_DRIVE) => own,
        Some(root) => api.shares().enter(&own.principal, &own.device, request::shared_root(root)?).await?,
    };
    let relocation = Relocation {
        from,
        source: request::at(&arguments.from)?,
        includes_trash: arguments.include_trash,
        to: to.clone(),
        path: name::tree_path(&arguments.to)?,
        autorename: arguments.autorename,
        is_move,
    };
    let entry = Box::pin(api.drive().relocate(relocation)).await?;
    Ok(Json(EntryJson::new(&to, &entry)))
}

/// Move or rename an entry, with everything below it
///
/// With `to_root`, the entry goes to another drive or shared folder, with its revisions and comments, and gets a new
/// ID. The original goes to the trash, and keeps its links and members. The move is completed even if the connection
/// breaks off. If the source keeps changing, the answer is `stale_revision`, and the source stays.
#[utoipa::path(
    post, path = "/files/move", tag = "entries", operation_id = "move", params(Root), request_body = Relocate,
    responses((status = 200, description = "The entry, with its new path.", body = EntryJson)),
)]
pub async fn move_entry(
    State(api): State<DriveApi>,
    DriveAndOwn(actor, own): DriveAndOwn,
    Document(arguments): Document<Relocate>,
) -> Result<Json<EntryJson>> {
    if arguments.to_root.is_some() {
        return relocate(&api, (actor, own), arguments, true).await;
    }
    let from = request::at(&arguments.from)?;
    let to = name::tree_path(&arguments.to)?;
    let entry = api.drive().move_entry(&actor, from, to, arguments.autorename).await?;
    Ok(Json(EntryJson::new(&actor, &entry)))
}

/// Copy an entry, with everything below it
///
/// The copy shows a folder as it was at one moment. Copying a hundred thousand files takes some seconds, and is
/// completed even if the connection breaks off. `/files/list_copies` shows the progress.
///
/// With `to_root`, the copy goes to another drive or shared folder, with all revisions that you may read.
#[utoipa::path(
    post, path = "/files/copy", tag = "entries", operation_id = "copy", params(Root), request_body = Relocate,
    responses((status = 200, description = "The copy.", body = EntryJson)),
)]
pub async fn copy_entry(
    State(api): State<DriveApi>,
    DriveAndOwn(actor, own): DriveAndOwn,
    Document(arguments): Document<Relocate>,
) -> Result<Json<EntryJson>> {
    if arguments.to_root.is_some() {
        return relocate(&api, (actor, own), arguments, false).await;
    }
    let from = request::at(&arguments.from)?;
    let to = name::tree_path(&arguments.to)?;
    let rev = arguments.rev.as_deref().map(request::revision).transpose()?;
    let entry = api.drive().copy_entry(&actor, from, rev, to, arguments.autorename).await?;
    Ok(Json(EntryJson::new(&actor, &entry)))
}

#[derive(Serialize, ToSchema)]
pub struct CopiesUnderWay {
    copies: Vec<CopyUnderWay>,
}

#[derive(Serialize, ToSchema)]
struct CopyUnderWay {
    /// The ID that the copy will have.
    id: String,
    /// The path that was asked for.
    to: String,
    /// Files and folders.
    entries: u64,
    entries_done: u64,
}

/// Show the progress of copies
///
/// These are the copies of folders with more than 1,000 entries that any node is making.
#[utoipa::path(
    post, path = "/files/list_copies", tag = "entries", params(SpaceRoot),
    responses((status = 200, description = "The copies that are not complete.", body = CopiesUnderWay)),
)]
pub async fn list_copies(
    State(api): State<DriveApi>,
    OwnDriveOrSpace(actor): OwnDriveOrSpace,
) -> Result<Json<CopiesUnderWay>> {
    let actor = api.drive().as_owner(actor, MemberRole::Editor).await?;
    let mut copies = Vec::new();
    for copy in api.drive().copies_in_progress(&actor).await? {
        let entries_done = copy.folder.folder().map_or(0, |folder| folder.totals.files + folder.totals.folders);
        // Before format level 3, the size of the original is not stored.
        let entries = entries_done.max(copy.original.files + copy.original.folders);
        let id = text_form::entry_id(copy.folder.id);
        let to = name::path_text(&copy.to);
        copies.push(CopyUnderWay { id, to, entries, entries_done });
    }
    Ok(Json(CopiesUnderWay { copies }))
}

// The trash: delete entries, list, restore and purge them.

const PAGE_ITEMS: usize = 200;

const PAGE_ITEMS_MAX: usize = 2000;

/// The ID of an item in the trash. It is a string, because JavaScript's numbers cannot hold all IDs.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(transparent)]
pub struct TrashNumber(String);

impl TrashNumber {
    fn seq(self) -> Result<u64> {
        self.0
            .parse()
            .map_err(|_| DriveError::not_found(Reason::NoSuchTrashItem.message("there is no such item in the trash")))
    }
}

#[derive(Deserialize, ToSchema)]
pub struct Delete {
    #[serde(flatten)]
    entry: EntryReference,
    /// Delete only if this is the current revision of the file or, for a folder, its `etag`, which changes with
    /// anything below it.
    rev: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct Deleted {
    /// The ID of the item in the trash.
    trashed: Option<String>,
    entry: EntryJson,
}

/// Move an entry to the trash, with everything below it
#[utoipa::path(
    post, path = "/files/delete", tag = "trash", params(Root), request_body = Delete,
    responses((status = 200, description = "The deleted entry.", body = Deleted)),
)]
pub async fn delete(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<Delete>,
) -> Result<Json<Deleted>> {
    let rev = arguments.rev.as_deref().map(request::revision).transpose()?;
    let changed = api.drive().trash_entry(&actor, arguments.entry.at()?, rev).await?;
    let trashed = changed.trashed.map(|seq| seq.to_string());
    Ok(Json(Deleted { trashed, entry: EntryJson::new(&actor, &Entry::from(changed)) }))
}

#[derive(Deserialize, ToSchema)]
pub struct ListTrash {
    /// From the previous page.
    cursor: Option<TrashNumber>,
    #[schema(default = json!(PAGE_ITEMS))]
    limit: Option<usize>,
}

#[derive(Serialize, ToSchema)]
pub struct TrashPage {
    items: Vec<TrashJson>,
    cursor: Option<String>,
    has_more: bool,
}

/// List the trash, newest first
#[utoipa::path(
    post, path = "/files/list_trash", tag = "trash", params(SpaceRoot), request_body = ListTrash,
    responses((status = 200, description = "A page of items.", body = TrashPage)),
)]
pub async fn list_trash(
    State(api): State<DriveApi>,
    OwnDriveOrSpace(actor): OwnDriveOrSpace,
    Document(arguments): Document<ListTrash>,
) -> Result<Json<TrashPage>> {
    let actor = api.drive().as_owner(actor, MemberRole::Editor).await?;
    let limit = arguments.limit.unwrap_or(PAGE_ITEMS).clamp(1, PAGE_ITEMS_MAX);
    let mut items = api.drive().trash(&actor, arguments.cursor.map(TrashNumber::seq).transpose()?, limit + 1).await?;
    let has_more = items.len() > limit;
    items.truncate(limit);
    let cursor = items.last().map(|item| item.seq.to_string());
    let users = items.iter().flat_map(|item| author_of(&item.entry).into_iter().chain([item.by.user])).collect();
    let authors = Authors::read(&api, &actor, users).await?;
    let items = items.iter().map(|item| TrashJson::new(&actor, item, api.trash_retention(), &authors)).collect();
    Ok(Json(TrashPage { items, cursor, has_more }))
}

#[derive(Deserialize, ToSchema)]
pub struct Undelete {
    trashed: TrashNumber,
    /// Default: the folder from which it was deleted. If that is gone, the folders of the old path are created again.
    to: Option<String>,
}

/// Restore an entry from the trash
#[utoipa::path(
    post, path = "/files/undelete", tag = "trash", params(Root), request_body = Undelete,
    responses((status = 200, description = "The entry, with its new path.", body = EntryJson)),
)]
pub async fn undelete(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<Undelete>,
) -> Result<Json<EntryJson>> {
    let to = arguments.to.as_deref().map(name::tree_path).transpose()?;
    let entry = api.drive().untrash(&actor, arguments.trashed.seq()?, to).await?;
    Ok(Json(EntryJson::new(&actor, &entry)))
}

/// Set either `trashed` or `all`.
#[derive(Deserialize, ToSchema)]
pub struct Purge {
    trashed: Option<TrashNumber>,
    #[serde(default)]
    all: bool,
}

/// Delete an item of the trash, or all of them, permanently
#[utoipa::path(
    post, path = "/files/purge", tag = "trash", params(SpaceRoot), request_body = Purge,
    responses((status = 200, description = "The items were deleted.", body = Done)),
)]
pub async fn purge(
    State(api): State<DriveApi>,
    ManagedDrive(actor): ManagedDrive,
    Document(arguments): Document<Purge>,
) -> Result<Json<Done>> {
    match (arguments.trashed, arguments.all) {
        (Some(trashed), false) => api.drive().purge(&actor, trashed.seq()?).await?,
        (None, true) => api.drive().empty_trash(&actor).await?,
        _ => return Err(DriveError::invalid("set either `trashed` or `all`")),
    }
    Ok(Json(Done {}))
}
