//! Shares with users and teams in Nextcloud's API, and the search for recipients. Nextcloud's groups are teams. This
//! module assigns numbers to such shares, and maps permissions to roles.

use std::collections::BTreeSet;
use std::sync::Arc;

use http::Method;
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::MemberRole;
use onggi_cluster::metadata::tree::command::At;
use onggi_services::Error;
use onggi_services::drive::entries::Entry;
use onggi_services::drive::shares::FolderMember;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::compat::webdav::mounts::{EntryHome, Mount, ResolvedPath};
use crate::compat::webdav::shares::{CREATE, DELETE, MISSING_SETTINGS, READ, ShareCall, UPDATE, WITH_TEAM, WITH_USER};
use crate::compat::webdav::{not_allowed, not_implemented};
use crate::error::{DriveError, Result};

/// The kinds of recipients. Clients expect a list for each kind, although only the first two have entries in Onggi.
const SHAREE_KINDS: [&str; 8] = ["users", "groups", "remotes", "remote_groups", "emails", "circles", "rooms", "lookup"];

/// Returns the number by which Nextcloud's API identifies a member's share. Apps store it as a signed 32-bit number.
/// Entry ids repeat from drive to drive, so a space's id is hashed too.
fn number_of(home: &EntryHome, entry: EntryId, user: UserId) -> u32 {
    let digest = Sha256::digest(match home {
        EntryHome::Shared(mount) => format!("{} {} {}", entry.0, user.0, mount.shared.root.owner.0),
        EntryHome::Own | EntryHome::Index => format!("{} {}", entry.0, user.0),
    });
    u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]) >> 1
}

impl ShareCall<'_> {
    /// Finds the member's share with this number. Returns `None` if there is none; the number may then be that of a
    /// link.
    pub(super) async fn find_member(&self, number: &str) -> Result<Option<(Entry, FolderMember)>> {
        let mut all = self.api.drive().all_members(&self.actor).await?;
        all.retain(|(entry, user)| number.parse() == Ok(number_of(&self.home, *entry, *user)));
        let Some(&(entry, user)) = all.first() else { return Ok(None) };
        if all.len() > 1 || self.find(number).await.is_ok() {
            return Err(DriveError::conflict("conflict", "two shares have this number: use the web page"));
        }
        let entry = self.api.drive().entry(&self.actor, At::Entry(entry)).await?;
        let members = self.api.shares().members(&self.actor, At::Entry(entry.record.id)).await?;
        Ok(members.into_iter().find(|member| member.id == user).map(|member| (entry, member)))
    }

    pub(super) async fn handle_member(&self, method: &Method, (entry, member): (Entry, FolderMember)) -> Result<Value> {
        match *method {
            Method::GET => Ok(json!([self.member_json(&entry, &member)])),
            Method::PUT => self.set_member(&entry, &member.name, member.is_team, member.member.role).await,
            Method::DELETE => {
                let shares = self.api.shares();
                let at = At::Entry(entry.record.id);
                if member.is_team {
                    shares.remove_team(&self.actor, at, &member.name).await?
                } else {
                    shares.remove_member(&self.actor, at, &member.name).await?
                }
                Ok(json!([]))
            }
            _ => Err(not_allowed("one share takes GET, PUT and DELETE")),
        }
    }

    pub(super) async fn add_member(&self, at: At, is_team: bool) -> Result<Value> {
        let user = self.field("shareWith").ok_or_else(|| DriveError::invalid("`shareWith` is missing"))?;
        self.set_member(&self.api.drive().entry(&self.actor, at).await?, user, is_team, MemberRole::Viewer).await
    }

    /// Adds a member or changes their role. `role` applies unless the request has permissions.
    async fn set_member(&self, entry: &Entry, user: &str, is_team: bool, role: MemberRole) -> Result<Value> {
        if let Some(name) = MISSING_SETTINGS.iter().chain(&["expireDate", "password"]).find(|name| self.is_set(name)) {
            return Err(not_implemented(&format!("shares with users and groups have no setting `{name}`")));
        }
        let role = match (self.member_role(entry)?, role) {
            // Managers are shown with the permissions of editors, which clients send back.
            (Some(MemberRole::Editor), MemberRole::Manager) | (None, _) => role,
            (Some(requested), _) => requested,
        };
        let shares = self.api.shares();
        let at = At::Entry(entry.record.id);
        let member = if is_team {
            shares.set_team(&self.actor, at, user, role).await?
        } else {
            shares.set_member(&self.actor, at, user, role).await?
        };
        Ok(self.member_json(entry, &member))
    }

    /// Returns the role for the request's permission bits. The update bit decides, because the desktop client's switch
    /// for editing changes only that bit.
    fn member_role(&self, entry: &Entry) -> Result<Option<MemberRole>> {
        let Some(bits) = self.field("permissions").filter(|bits| !["", "-1"].contains(bits)) else { return Ok(None) };
        let bits: u32 = bits.parse().map_err(|_| DriveError::invalid("`permissions` must be a number"))?;
        let is_partial = entry.record.is_folder() && (bits & CREATE == 0) != (bits & DELETE == 0);
        if is_partial || bits & READ == 0 {
            return Err(not_implemented("a user may either read, or read, change, create and delete"));
        }
        Ok(Some(if bits & UPDATE == 0 { MemberRole::Viewer } else { MemberRole::Editor }))
    }

    /// Returns the members of one entry, or of all that are wanted.
    pub(super) async fn list_members(
        &self,
        entry_filter: Option<At>,
        is_wanted: impl Fn(&Entry) -> bool,
    ) -> Result<Vec<Value>> {
        let drive = self.api.drive();
        let mut shares = Vec::new();
        let entries: BTreeSet<EntryId> = match entry_filter {
            Some(at) => [drive.entry(&self.actor, at).await?.record.id].into(),
            None => {
                // The members of a whole space are not what its manager has shared.
                let members = drive.all_members(&self.actor).await?;
                members.into_iter().map(|(entry, _)| entry).filter(|entry| *entry != EntryId::ROOT).collect()
            }
        };
        for id in entries {
            let entry = match drive.entry(&self.actor, At::Entry(id)).await {
                // The entry is in the trash.
                Err(Error::Refused(Refusal::NoSuchEntry)) => continue,
                entry => entry?,
            };
            if is_wanted(&entry) {
                let members = self.api.shares().members(&self.actor, At::Entry(id)).await?;
                shares.extend(members.iter().map(|member| self.member_json(&entry, member)));
            }
        }
        Ok(shares)
    }

    /// Returns what others share with the user: all of it, or what is mounted at `path`.
    pub(super) async fn list_received(&self) -> Result<Value> {
        let mounts = match self.at()? {
            Some(At::Path(path)) if !path.is_empty() => match self.mounts().resolve(&path).await? {
                ResolvedPath::Shared(mount, path) if mount.is_top(&path) => vec![mount],
                _ => Vec::new(),
            },
            _ => self.mounts().all().await?,
        };
        let user = &self.user.principal;
        let teams: BTreeSet<UserId> =
            mounts.iter().filter_map(|mount| mount.shared.actor.member.as_ref()?.team).collect();
        let teams = self.api.shares().team_names(teams).await?;
        let to_json = |mount: Arc<Mount>| {
            let shared = &mount.shared;
            let home = EntryHome::Shared(mount.clone());
            let mut entry = Entry { path: mount.path.clone(), ..shared.top.clone() };
            entry.record.id = EntryId(home.file_id(&shared.top));
            let team = shared.actor.member.as_ref().and_then(|member| teams.get(&member.team?));
            let name = team.unwrap_or(&user.name).clone();
            let member = FolderMember { id: user.user, name, is_team: team.is_some(), member: shared.member };
            let mut share = self.member_json(&entry, &member);
            for field in ["uid_owner", "displayname_owner", "uid_file_owner", "displayname_file_owner"] {
                share[field] = shared.owner.clone().into();
            }
            (share["can_edit"], share["can_delete"]) = (false.into(), false.into());
            share
        };
        Ok(mounts.into_iter().map(to_json).collect())
    }

    fn member_json(&self, entry: &Entry, FolderMember { id, name, is_team, member }: &FolderMember) -> Value {
        let permissions = match member.role {
            MemberRole::Viewer => READ,
            MemberRole::Editor | MemberRole::Manager if entry.record.is_folder() => READ | UPDATE | CREATE | DELETE,
            MemberRole::Editor | MemberRole::Manager => READ | UPDATE,
        };
        let kind = if *is_team { WITH_TEAM } else { WITH_USER };
        let share = json!({
            "id": number_of(&self.home, entry.record.id, *id).to_string(),
            "share_type": kind,
            "permissions": permissions,
            "stime": member.since_ms / 1000,
            "expiration": null,
            "token": null,
            "share_with": name,
            "share_with_displayname": name,
        });
        self.with_entry(share, entry)
    }

    /// Returns the possible recipients; clients share only with those. If suggestions are off, it returns the typed
    /// text as a user, and also as a group if a team has that name.
    pub(super) async fn sharees(&self) -> Result<Value> {
        let typed = self.field("search").unwrap_or("").trim();
        let shares = self.api.shares();
        let (users, teams) = if typed.is_empty() || self.field("page").is_some_and(|page| page != "1") {
            (Vec::new(), Vec::new())
        } else if self.api.suggests_users() {
            (shares.suggest(self.user, typed).await?, shares.suggest_teams(typed).await?)
        } else {
            let mut teams = shares.suggest_teams(typed).await?;
            teams.retain(|name| name == typed);
            (vec![typed.to_owned()], teams)
        };
        let lists = |is_exact: bool| {
            let mut lists: Value = SHAREE_KINDS.into_iter().map(|kind| (kind, json!([]))).collect();
            for (list, kind, names) in [("users", WITH_USER, &users), ("groups", WITH_TEAM, &teams)] {
                let found = names.iter().filter(|name| (*name == typed) == is_exact);
                let sharee = |name| json!({ "label": name, "value": { "shareType": kind, "shareWith": name } });
                lists[list] = found.map(sharee).collect();
            }
            lists
        };
        let mut response = lists(false);
        response["exact"] = lists(true);
        Ok(response)
    }
}
