//! `/members/*` and `/shared/*`: folders and files that users share with each other, for their owners and for members
//! (docs/files/sharing.md).

use std::collections::{BTreeMap, BTreeSet};

use axum::Json;
use axum::extract::State;
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::MemberRole;
use onggi_cluster::metadata::tree::command::At;
use onggi_formats::reason::Reason;
use onggi_services::Error;
use onggi_services::drive::name;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::entry_json::{Done, EntryJson};
use crate::error::{DriveError, Result};
use crate::request::{Document, EntryReference, ManagedDrive, OwnDrive, SpaceRoot, shared_root};
use crate::router::DriveApi;
use crate::text_form;
use onggi_services::drive::shares::{FolderMember, ShareError, SharedWithMe};

const COUNTED_PATHS_MAX: usize = 100;

/// A `viewer` can read, an `editor` can also make changes. The `manager` of a team space can do what an owner can.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = MemberRole)]
enum Role {
    #[default]
    Viewer,
    Editor,
    Manager,
}

#[derive(Deserialize, ToSchema)]
#[schema(as = SetMember)]
pub struct Set {
    #[serde(flatten)]
    folder: EntryReference,
    /// The name or the mail address of the user.
    user: String,
    #[serde(default)]
    role: Role,
}

#[derive(Deserialize, ToSchema)]
#[schema(as = RemoveMember)]
pub struct Remove {
    #[serde(flatten)]
    folder: EntryReference,
    user: String,
}

#[derive(Deserialize, ToSchema)]
pub struct SetTeam {
    #[serde(flatten)]
    folder: EntryReference,
    /// The name of the team.
    team: String,
    #[serde(default)]
    role: Role,
}

#[derive(Deserialize, ToSchema)]
pub struct RemoveTeam {
    #[serde(flatten)]
    folder: EntryReference,
    team: String,
}

#[derive(Serialize, ToSchema)]
pub struct TeamShareJson {
    team: String,
    role: Role,
    #[schema(format = DateTime)]
    since: String,
}

#[derive(Serialize, ToSchema)]
pub struct MemberJson {
    user: String,
    role: Role,
    #[schema(format = DateTime)]
    since: String,
}

#[derive(Serialize, ToSchema)]
pub struct Members {
    members: Vec<MemberJson>,
    teams: Vec<TeamShareJson>,
}

#[derive(Deserialize, ToSchema)]
pub struct CountMembers {
    /// At most 100.
    #[serde(default)]
    paths: Vec<String>,
}

#[derive(Serialize, ToSchema)]
pub struct MemberCounts {
    /// In the order of `paths`. 0 if nothing is at a path.
    counts: Vec<u64>,
}

#[derive(Serialize, ToSchema)]
pub struct SharedFolders {
    folders: Vec<SharedFolderJson>,
    files: Vec<SharedFileJson>,
}

#[derive(Serialize, ToSchema)]
struct SharedFileJson {
    #[serde(flatten)]
    shared: SharedFolderJson,
    /// The only entry below `root`.
    entry: EntryJson,
}

#[derive(Deserialize, ToSchema)]
pub struct SuggestUsers {
    /// The beginning of a name, or a whole mail address.
    query: String,
}

#[derive(Serialize, ToSchema)]
pub struct SuggestedUsers {
    users: Vec<String>,
    teams: Vec<String>,
}

#[derive(Serialize, ToSchema)]
struct SharedFolderJson {
    /// The `root` parameter for other operations.
    root: String,
    /// For a space, the name that it was created with, which never changes.
    name: String,
    owner: String,
    /// What to show in place of `name`. It differs for a space that was renamed.
    title: String,
    /// What to show in place of `owner`.
    owner_title: String,
    /// `true` for a whole team space, which is its own owner.
    #[serde(skip_serializing_if = "Option::is_none")]
    space: Option<bool>,
    /// The best role among the user's own and those of their teams.
    role: Role,
    /// The team that has this role, unless the user has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    team: Option<String>,
    #[schema(format = DateTime)]
    since: String,
}

#[derive(Deserialize, ToSchema)]
#[schema(as = LeaveFolder)]
pub struct Leave {
    root: String,
}

/// Share a folder or a file with a user, or change their role
#[utoipa::path(
    post, path = "/members/set", tag = "members", operation_id = "set_member", params(SpaceRoot), request_body = Set,
    responses((status = 200, description = "The member.", body = MemberJson)),
)]
pub async fn set(
    State(api): State<DriveApi>,
    ManagedDrive(actor): ManagedDrive,
    Document(arguments): Document<Set>,
) -> Result<Json<MemberJson>> {
    let member =
        api.shares().set_member(&actor, arguments.folder.at()?, &arguments.user, arguments.role.into()).await?;
    Ok(Json(member.into()))
}

/// Share a folder or a file with a team, or change its role
#[utoipa::path(
    post, path = "/members/set_team", tag = "members", operation_id = "set_team", params(SpaceRoot),
    request_body = SetTeam,
    responses((status = 200, description = "The team as a member.", body = TeamShareJson)),
)]
pub async fn set_team(
    State(api): State<DriveApi>,
    ManagedDrive(actor): ManagedDrive,
    Document(arguments): Document<SetTeam>,
) -> Result<Json<TeamShareJson>> {
    let team = api.shares().set_team(&actor, arguments.folder.at()?, &arguments.team, arguments.role.into()).await?;
    Ok(Json(team.into()))
}

/// Stop sharing with a team
#[utoipa::path(
    post, path = "/members/remove_team", tag = "members", operation_id = "remove_team", params(SpaceRoot),
    request_body = RemoveTeam,
    responses((status = 200, description = "The team was removed.", body = Done)),
)]
pub async fn remove_team(
    State(api): State<DriveApi>,
    ManagedDrive(actor): ManagedDrive,
    Document(arguments): Document<RemoveTeam>,
) -> Result<Json<Done>> {
    api.shares().remove_team(&actor, arguments.folder.at()?, &arguments.team).await?;
    Ok(Json(Done {}))
}

/// Find users and teams to share with
///
/// At most ten of each are named, and none if the setting `drive.suggest_users` is off.
#[utoipa::path(
    post, path = "/members/suggest", tag = "members", operation_id = "suggest_users", request_body = SuggestUsers,
    responses((status = 200, description = "Names of other users, and of teams.", body = SuggestedUsers)),
)]
pub async fn suggest(
    State(api): State<DriveApi>,
    OwnDrive(actor): OwnDrive,
    Document(arguments): Document<SuggestUsers>,
) -> Result<Json<SuggestedUsers>> {
    if arguments.query.is_empty() {
        return Err(DriveError::invalid(Reason::NamePrefixEmpty.message("`query` must have the beginning of a name")));
    }
    let users = if api.suggests_users() { api.shares().suggest(&actor, &arguments.query).await? } else { Vec::new() };
    let teams = if api.suggests_users() { api.shares().suggest_teams(&arguments.query).await? } else { Vec::new() };
    Ok(Json(SuggestedUsers { users, teams }))
}

/// List the members of a folder or a file
#[utoipa::path(
    post, path = "/members/list", tag = "members", operation_id = "list_members", params(SpaceRoot),
    request_body = EntryReference,
    responses((status = 200, description = "All members.", body = Members)),
)]
pub async fn list(
    State(api): State<DriveApi>,
    ManagedDrive(actor): ManagedDrive,
    Document(arguments): Document<EntryReference>,
) -> Result<Json<Members>> {
    let members = api.shares().members(&actor, arguments.at()?).await?;
    let (teams, users): (Vec<_>, Vec<_>) = members.into_iter().partition(|member| member.is_team);
    let teams = teams.into_iter().map(TeamShareJson::from).collect();
    Ok(Json(Members { members: users.into_iter().map(MemberJson::from).collect(), teams }))
}

/// Count the members of several folders and files
#[utoipa::path(
    post, path = "/members/count", tag = "members", operation_id = "count_members", params(SpaceRoot),
    request_body = CountMembers,
    responses((status = 200, description = "The numbers, without members of parent folders.", body = MemberCounts)),
)]
pub async fn count(
    State(api): State<DriveApi>,
    ManagedDrive(actor): ManagedDrive,
    Document(arguments): Document<CountMembers>,
) -> Result<Json<MemberCounts>> {
    if arguments.paths.len() > COUNTED_PATHS_MAX {
        return Err(DriveError::invalid(format!("`paths` can have at most {COUNTED_PATHS_MAX} paths")));
    }
    let mut entries = Vec::with_capacity(arguments.paths.len());
    for path in &arguments.paths {
        entries.push(At::Path(name::tree_path(path)?));
    }
    let counts = api.shares().count_members(&actor, entries).await?;
    Ok(Json(MemberCounts { counts: counts.into_iter().map(|members| members as u64).collect() }))
}

/// Remove a member
#[utoipa::path(
    post, path = "/members/remove", tag = "members", operation_id = "remove_member", params(SpaceRoot),
    request_body = Remove,
    responses((status = 200, description = "The member was removed.", body = Done)),
)]
pub async fn remove(
    State(api): State<DriveApi>,
    ManagedDrive(actor): ManagedDrive,
    Document(arguments): Document<Remove>,
) -> Result<Json<Done>> {
    api.shares().remove_member(&actor, arguments.folder.at()?, &arguments.user).await?;
    Ok(Json(Done {}))
}

/// List the folders and files that others share with the user
#[utoipa::path(
    post, path = "/shared/list", tag = "members", operation_id = "list_shared_folders",
    responses((status = 200, description = "All that is shared.", body = SharedFolders)),
)]
pub async fn shared_with_me(State(api): State<DriveApi>, OwnDrive(actor): OwnDrive) -> Result<Json<SharedFolders>> {
    let mut listed = SharedFolders { folders: Vec::new(), files: Vec::new() };
    let all = api.shares().shared_with(&actor, None).await?;
    let teams: BTreeSet<UserId> = all.iter().filter_map(team_of).collect();
    let names = api.shares().team_names(teams).await?;
    let owners: BTreeSet<UserId> = all.iter().map(|shared| shared.root.owner).collect();
    let titles = api.shares().titles(owners).await?;
    for shared in all {
        let team = team_of(&shared).and_then(|team| names.get(&team).cloned());
        match (!shared.top.record.is_folder()).then(|| EntryJson::new(&shared.actor, &shared.top)) {
            Some(entry) => {
                listed.files.push(SharedFileJson { shared: SharedFolderJson::new(shared, team, &titles), entry })
            }
            None => listed.folders.push(SharedFolderJson::new(shared, team, &titles)),
        }
    }
    Ok(Json(listed))
}

/// Leave a shared folder or file
///
/// The last manager of a space gets 409 with the reason `last_manager`.
#[utoipa::path(
    post, path = "/shared/leave", tag = "members", operation_id = "leave_shared_folder", request_body = Leave,
    responses((status = 200, description = "You left the folder. Only its owner can add you again.", body = Done)),
)]
pub async fn leave(
    State(api): State<DriveApi>,
    OwnDrive(actor): OwnDrive,
    Document(arguments): Document<Leave>,
) -> Result<Json<Done>> {
    api.shares().leave(&actor, shared_root(&arguments.root)?).await?;
    Ok(Json(Done {}))
}

#[derive(Deserialize, Serialize, ToSchema)]
pub struct SpaceTitle {
    title: String,
}

/// Rename a team space that you manage
///
/// This sets the title that people see. The space's bucket and its WebDAV folder keep their names.
#[utoipa::path(
    post, path = "/shared/rename", tag = "members", operation_id = "rename_space", params(SpaceRoot),
    request_body = SpaceTitle,
    responses((status = 200, description = "The title as it is stored.", body = SpaceTitle)),
)]
pub async fn rename_space(
    State(api): State<DriveApi>,
    ManagedDrive(actor): ManagedDrive,
    Document(arguments): Document<SpaceTitle>,
) -> Result<Json<SpaceTitle>> {
    match api.shares().rename_space(&actor, &arguments.title).await {
        Err(ShareError::Service(Error::Refused(Refusal::UserExists))) => Err(DriveError::conflict(
            "exists",
            Reason::UserOrSpaceExists.message("there is already a user or space with this name"),
        )),
        renamed => Ok(Json(SpaceTitle { title: renamed? })),
    }
}

impl From<FolderMember> for MemberJson {
    fn from(FolderMember { name, member, .. }: FolderMember) -> Self {
        Self { user: name, role: member.role.into(), since: text_form::time(member.since_ms) }
    }
}

impl From<FolderMember> for TeamShareJson {
    fn from(FolderMember { name: team, member, .. }: FolderMember) -> Self {
        Self { team, role: member.role.into(), since: text_form::time(member.since_ms) }
    }
}

fn team_of(shared: &SharedWithMe) -> Option<UserId> {
    shared.actor.member.as_ref()?.team
}

impl SharedFolderJson {
    fn new(
        SharedWithMe { root, name, owner, member, .. }: SharedWithMe,
        team: Option<String>,
        titles: &BTreeMap<UserId, String>,
    ) -> Self {
        let since = text_form::time(member.since_ms);
        let space = (root.folder == EntryId::ROOT).then_some(true);
        let owner_title = titles.get(&root.owner).unwrap_or(&owner).clone();
        let title = if space.is_some() { owner_title.clone() } else { name.clone() };
        Self {
            root: text_form::shared_root(root),
            name,
            owner,
            title,
            owner_title,
            space,
            role: member.role.into(),
            team,
            since,
        }
    }
}

impl From<Role> for MemberRole {
    fn from(role: Role) -> Self {
        match role {
            Role::Viewer => Self::Viewer,
            Role::Editor => Self::Editor,
            Role::Manager => Self::Manager,
        }
    }
}

impl From<MemberRole> for Role {
    fn from(role: MemberRole) -> Self {
        match role {
            MemberRole::Viewer => Self::Viewer,
            MemberRole::Editor => Self::Editor,
            MemberRole::Manager => Self::Manager,
        }
    }
}
