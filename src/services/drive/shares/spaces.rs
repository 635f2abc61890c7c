//! Team spaces are users that nobody can sign in as, and whose whole drive has members (docs/files/teams.md). This
//! module creates and finds them, and decides which roles an entry can give. Their quota and deletion work as for any
//! user (`identity`).

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Instant;

use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::account::{UserRecord, query, space, team};
use onggi_cluster::metadata::bucket::{self, BucketRecord};
use onggi_cluster::metadata::key::SystemSpace;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::tree::MemberRole;
use onggi_cluster::metadata::view::KeyRange;
use onggi_formats::reason::Reason;

use super::{Result, ShareError, ShareService};
use crate::accounts::user_name;
use crate::drive::actor::Actor;
use crate::drive::{bucket_names, name};
use crate::{CredentialCheck, Error, Principal};

/// The most managers who get mail about one upload. Each mail costs a command.
const NOTIFIED_MANAGERS_MAX: usize = 20;

impl ShareService {
    /// Creates a team space. The name must have passed `check_user_name`. The drive is created at its first use.
    pub async fn create_space(&self, name: &str, quota_bytes: Option<u64>) -> Result<()> {
        if name::entry_name(name).is_err() {
            return Err(ShareError::Invalid(
                Reason::SpaceNameNotFolderName.message("the name of a space must also be valid for a folder"),
            ));
        }
        let typed = name.to_owned();
        if self.metadata.read_system(move |view| user_name::exists_in_other_spelling(view, &typed)).await? {
            return Err(Error::Refused(Refusal::UserExists).into());
        }
        self.metadata.commit_system(SystemChange::CreateSpace { name: name.to_owned(), quota_bytes }).await?;
        self.has_spaces.clear();
        Ok(())
    }

    /// Returns all spaces, in the order of their names.
    pub async fn spaces(&self) -> crate::Result<Vec<UserRecord>> {
        let mut spaces = self.metadata.read_system(space::spaces).await?;
        spaces.sort_by_cached_key(|space| name::folded(&space.name));
        Ok(spaces)
    }

    /// Finds a space by its name as people type it, for example in a different case.
    pub async fn space_by_name(&self, name: &str) -> crate::Result<Option<UserRecord>> {
        let typed = name.to_owned();
        self.metadata.read_system(move |view| user_name::find_space(view, &typed)).await
    }

    /// Returns the buckets of the spaces that the user is a member of.
    pub async fn buckets_of_spaces(&self, principal: &Principal) -> crate::Result<Vec<BucketRecord>> {
        if !self.has_spaces().await? {
            return Ok(Vec::new());
        }
        let notes = self.share_notes(principal.user).await?;
        let mut buckets = Vec::new();
        for (id, folder) in notes.into_keys() {
            if folder != EntryId::ROOT {
                continue;
            }
            let found = self.metadata.read_system(move |view| query::user(view, id)).await?;
            let Some(found) = found.filter(|found| found.enabled) else { continue };
            let owner = Principal::new(found, CredentialCheck::none());
            match self.drive.check_role(&owner, principal.user, MemberRole::Viewer).await {
                Err(Error::Refused(Refusal::NotAMember)) => continue,
                checked => checked?,
            }
            let key = id.owner_key();
            let names = bucket_names(&owner);
            let read = self.metadata.read_owner(key, move |view| {
                let mut found: Vec<BucketRecord> = Vec::new();
                for name in &names {
                    found.extend(bucket::query::bucket(view, key, name)?);
                }
                Ok(found)
            });
            buckets.extend(read.await?);
        }
        Ok(buckets)
    }

    /// Returns whether the cluster has any team space. The answer is cached, so that listing buckets costs nothing
    /// extra in a cluster without spaces. Other nodes therefore list the bucket of the very first space up to half a
    /// second late.
    async fn has_spaces(&self) -> crate::Result<bool> {
        let now = Instant::now();
        if let Some(cached) = self.has_spaces.get(&(), now) {
            return Ok(cached);
        }
        let read = self.metadata.read_system(|view| {
            let from = SystemSpace.team_space(UserId(0));
            let to = SystemSpace.team_space(UserId(u64::MAX));
            let marks = KeyRange { from, to };
            let mut is_found = false;
            view.scan(marks.bounds(), &mut |_, _| {
                is_found = true;
                ControlFlow::Break(())
            })?;
            Ok(is_found)
        });
        let has_spaces: bool = read.await?;
        self.has_spaces.put(now, (), has_spaces);
        Ok(has_spaces)
    }

    /// Checks that the entry can be shared with this role. Only a space can share its whole drive, and only such a
    /// share can have managers.
    pub(super) async fn check_shareable(&self, actor: &Actor, entry: EntryId, role: MemberRole) -> Result<()> {
        match (entry == EntryId::ROOT, role) {
            (true, _) if self.is_space(actor.principal.user).await? => Ok(()),
            (true, _) => {
                Err(ShareError::Invalid(Reason::ShareWholeDrive.message("share a folder, not the whole drive")))
            }
            (false, MemberRole::Manager) => {
                Err(ShareError::Invalid(Reason::ManagerOfFolder.message("only a whole team space has managers")))
            }
            (false, MemberRole::Viewer | MemberRole::Editor) => Ok(()),
        }
    }

    pub(super) async fn is_space(&self, user: UserId) -> crate::Result<bool> {
        self.metadata.read_system(move |view| space::is_space(view, user)).await
    }

    /// Returns up to `NOTIFIED_MANAGERS_MAX` enabled people who manage the actor's space, directly or through a team.
    pub(super) async fn managers(&self, actor: &Actor) -> crate::Result<BTreeSet<UserId>> {
        let mut members = self.drive.members(actor, EntryId::ROOT).await?;
        members.retain(|(_, member)| member.role == MemberRole::Manager);
        let read = self.metadata.read_system(move |view| {
            let mut people: BTreeSet<UserId> = BTreeSet::new();
            for (grantee, _) in &members {
                for user in team::members(view, *grantee, NOTIFIED_MANAGERS_MAX)?.into_iter().chain([*grantee]) {
                    if people.len() == NOTIFIED_MANAGERS_MAX {
                        return Ok(people);
                    }
                    people.extend(query::user(view, user)?.filter(|user| user.enabled).map(|user| user.id));
                }
            }
            Ok(people)
        });
        read.await
    }
}
