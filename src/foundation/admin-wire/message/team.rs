//! Messages about teams.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::audited;

/// A new team.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateTeam {
    pub name: String,
}

audited!(CreateTeam { shown: [name] });

/// A new member of a team.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddTeamMember {
    /// The name of the user.
    pub user: String,
}

audited!(AddTeamMember { shown: [user] });

/// A team of users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Team {
    pub id: u64,
    pub name: String,
    /// Whether the team was created for a group of a directory or an identity provider.
    pub from_group: bool,
    pub member_count: u64,
    pub created_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Teams {
    pub teams: Vec<Team>,
}

/// A member of a team.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TeamMember {
    /// The name of the user.
    pub user: String,
    /// Whether the user is enabled.
    pub enabled: bool,
    /// Whether the membership comes from a group, so that it ends when the user leaves that group.
    pub from_group: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TeamMembers {
    pub members: Vec<TeamMember>,
}
