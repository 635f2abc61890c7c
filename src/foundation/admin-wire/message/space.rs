//! Messages about team spaces.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::{Showable, audited};

/// A new team space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateSpace {
    /// The permanent name, which may contain spaces.
    pub name: String,
    /// The most bytes that the space may hold. Default: no limit.
    pub quota_bytes: Option<u64>,
}

audited!(CreateSpace { shown: [name, quota_bytes] });

/// A change to a team space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UpdateSpace {
    /// The new quota. If it is null or left out, the quota is removed.
    pub quota_bytes: Option<u64>,
}

audited!(UpdateSpace { shown: [quota_bytes] });

/// The new title of a team space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RenameSpace {
    pub title: String,
}

audited!(RenameSpace { shown: [title] });

/// A team space, which is a drive that belongs to no single user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Space {
    pub id: u64,
    /// The name that the space was created with. Its bucket and its WebDAV folder are named after it.
    pub name: String,
    /// What people see. It is the name until the space is renamed.
    #[serde(default)]
    #[schema(required)]
    pub title: String,
    /// It is false if the deletion of the space was interrupted.
    pub enabled: bool,
    /// The most bytes that the space may hold, or null if there is no limit.
    #[schema(required)]
    pub quota_bytes: Option<u64>,
    /// The bytes that count towards the quota.
    pub used_bytes: u64,
    pub created_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Spaces {
    pub spaces: Vec<Space>,
}

/// What a member may do in a space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum SpaceRole {
    Viewer,
    Editor,
    Manager,
}

impl Showable for SpaceRole {}

/// A new member of a space, or the new role of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetSpaceMember {
    /// The name of the user or team.
    pub name: String,
    /// Whether `name` names a team instead of a user. Default: false.
    #[serde(default)]
    pub team: bool,
    pub role: SpaceRole,
}

audited!(SetSpaceMember { shown: [name, team, role] });

/// A member of a space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceMember {
    /// The name of the user or team.
    pub name: String,
    /// Whether `name` names a team instead of a user.
    #[serde(default)]
    #[schema(required)]
    pub team: bool,
    pub role: SpaceRole,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceMembers {
    pub members: Vec<SpaceMember>,
}
