//! Users from LDAP or Active Directory (docs/ldap.md). This module decides from the directory's answers who is
//! admitted, and whether as an admin. `onggi-ldap` queries the directory, and `apply` updates the user from the result.
//!
//! Invariants: a person is identified by the id of their entry, never by name. A failed query locks nobody out.

mod absence;
mod checks;
mod hidden_groups;
mod link;
mod mappings;
mod sign_in;

use std::sync::Arc;

use futures::future::join_all;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::UserRecord;
use onggi_cluster::metadata::account::person::{self, DIRECTORY, PersonRecord};
use onggi_config::ldap::LdapConfig;
use onggi_formats::reason::Message;
use onggi_ldap::{Connection, Directory, Group, Person};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::accounts::teams::TeamService;
use crate::metadata_access::MetadataAccess;
use crate::{CredentialCheck, Result, mail};

pub use onggi_ldap::dn_key;
pub(super) use sign_in::DirectoryPasswordCheck;
pub use sign_in::LdapIdentity;

/// The most sign-ins that query the directory concurrently; `WAITING_MAX` more may wait. Periodic checks do not count,
/// so sign-ins cannot delay them.
const CONCURRENT_SIGN_INS_MAX: usize = 8;
const WAITING_MAX: usize = 64;

/// The directory to use. By default, there is none.
#[derive(Clone, Default)]
pub struct LdapOptions(Option<Directory>);

impl LdapOptions {
    pub fn new(config: &LdapConfig) -> anyhow::Result<Self> {
        Ok(Self(if config.servers.is_empty() { None } else { Some(Directory::new(config)?) }))
    }
}

/// The service that looks up and checks people in the directory. It is cheap to clone.
#[derive(Clone)]
pub struct LdapService {
    directory: Directory,
    metadata: MetadataAccess,
    teams: TeamService,
    running_permits: Arc<Semaphore>,
    queue_permits: Arc<Semaphore>,
    /// The groups that the last check has found hidden.
    hidden_groups: Arc<Mutex<Vec<String>>>,
}

/// What the directory says about a person.
pub struct Profile {
    pub person: Person,
    /// The person's groups. They are not queried if the person is locked.
    pub groups: Vec<String>,
    /// The DNs of `groups`.
    group_dns: Vec<String>,
    /// The groups that become teams.
    pub teams: Vec<String>,
    pub verdict: Verdict,
    /// The person's groups that the directory currently hides. The person keeps the rights that these groups gave, but
    /// gains no new ones.
    hidden_groups: Vec<String>,
    /// Whether the person is admitted only through a group that the directory hides.
    is_admitted_by_hidden_group: bool,
    /// All groups of the person, if they differ from those on record.
    changed_groups: Option<Vec<Group>>,
    /// Whether the directory shows no group at all. If so, the person's empty list of groups removes no rights.
    are_groups_hidden: bool,
    /// When the directory gave this answer.
    queried_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The person is admitted. `admin` is `None` if the directory does not decide who is an admin.
    Admitted {
        admin: Option<bool>,
    },
    /// Disabled or expired.
    Locked,
    NotAllowed,
}

impl LdapService {
    pub(crate) fn new(options: LdapOptions, metadata: MetadataAccess) -> Option<Self> {
        Some(Self {
            directory: options.0?,
            teams: TeamService::new(metadata.clone()),
            metadata,
            running_permits: Arc::new(Semaphore::new(CONCURRENT_SIGN_INS_MAX)),
            queue_permits: Arc::new(Semaphore::new(CONCURRENT_SIGN_INS_MAX + WAITING_MAX)),
            hidden_groups: Arc::default(),
        })
    }

    pub fn config(&self) -> &LdapConfig {
        self.directory.config()
    }

    /// Tests each server, and returns its error, if any, in the order of the settings.
    pub async fn try_servers(&self) -> Vec<Option<Message>> {
        let mut checks = Vec::new();
        for server in 0..self.config().servers.len() {
            checks.push(self.try_server(server));
        }
        join_all(checks).await.into_iter().map(|tried| tried.err().map(Message::from)).collect()
    }

    async fn try_server(&self, server: usize) -> onggi_ldap::Result<()> {
        let mut connection = self.directory.connect_to(server).await?;
        connection.try_searches().await
    }

    /// Looks a person up for an operator, and changes nothing.
    pub async fn look_up(&self, name: &str) -> onggi_ldap::Result<Option<Profile>> {
        let mut connection = self.directory.connect().await?;
        let Some(person) = connection.by_name(name).await? else { return Ok(None) };
        self.profile(&mut connection, person).await.map(Some)
    }

    /// Returns the person's user, if they have one.
    pub async fn user_of(&self, profile: &Profile) -> Result<Option<UserId>> {
        Ok(self.record_of(&profile.person).await?.map(|record| record.user))
    }

    async fn record_of(&self, person: &Person) -> Result<Option<PersonRecord>> {
        let subjects: Vec<String> =
            [&person.id].into_iter().chain(&person.ids).map(|id| format!("{DIRECTORY}{id}")).collect();
        let read = self.metadata.read_system(move |view| {
            subjects.iter().find_map(|subject| person::person_of(view, subject).transpose()).transpose()
        });
        read.await
    }

    /// Returns the person record of a user, who may come from the directory or from single sign-on.
    async fn record_of_user(&self, user: Option<UserId>) -> Result<Option<PersonRecord>> {
        let Some(user) = user else { return Ok(None) };
        self.metadata.read_system(move |view| person::find_by_user(view, user)).await
    }

    async fn profile(&self, connection: &mut Connection, person: Person) -> onggi_ldap::Result<Profile> {
        let queried_ms = self.metadata.latest_time().unix_ms;
        let mut profile = Profile {
            person,
            groups: Vec::new(),
            group_dns: Vec::new(),
            teams: Vec::new(),
            verdict: Verdict::Locked,
            hidden_groups: Vec::new(),
            is_admitted_by_hidden_group: false,
            changed_groups: None,
            are_groups_hidden: false,
            queried_ms,
        };
        if profile.person.is_locked(queried_ms) {
            return Ok(profile);
        }
        let config = self.config();
        let last_seen = self.last_seen(&profile.person).await;
        let last_seen = last_seen.map_err(|error| onggi_ldap::Error::Unusable(error.to_string().into()))?;
        let mut found = connection.memberships(&profile.person, &last_seen.groups).await?;
        if found.visible.is_empty() && admits_everybody(config) && groups_give_rights(config) {
            let shows_groups = connection.shows_groups().await?;
            // Query the groups again, because they may have been hidden until a moment ago.
            found = connection.memberships(&profile.person, &last_seen.groups).await?;
            profile.are_groups_hidden = !shows_groups && found.visible.is_empty();
        }
        profile.verdict = hidden_groups::verdict(&found, last_seen.is_locked_out, config);
        profile.is_admitted_by_hidden_group =
            profile.verdict != Verdict::NotAllowed && verdict_for_groups(&found.visible, config) == Verdict::NotAllowed;
        profile.groups = [found.visible.as_slice(), &found.hidden].concat();
        profile.teams =
            profile.groups.iter().filter(|group| matches_any_name(group, &config.team_groups)).cloned().collect();
        profile.group_dns = found.groups.iter().map(|group| group.dn.clone()).collect();
        profile.hidden_groups = found.hidden;
        if found.groups != last_seen.groups {
            profile.changed_groups = Some(found.groups);
        }
        Ok(profile)
    }

    /// Updates the teams and the mail address of an admitted person from the directory. This runs at each sign-in and
    /// each check, so the next run retries what fails.
    async fn sync_user(&self, check: &CredentialCheck, user: UserId, profile: &Profile) {
        self.remember_groups(user, profile).await;
        if !profile.are_groups_hidden
            && let Err(error) =
                self.teams.sync_directory_teams(check, user, profile.teams.clone(), profile.hidden_groups.clone()).await
        {
            tracing::warn!(user = user.0, %error, "cannot make a person's teams follow the directory");
        }
        if let Err(error) = mail::sync_addresses(&self.metadata, user, &profile.person.mail_addresses).await {
            tracing::warn!(user = user.0, %error, "cannot store the mail address of a person");
        }
    }
}

impl Profile {
    fn subject(&self) -> String {
        format!("{DIRECTORY}{}", self.person.id)
    }

    /// Returns whether the person is an admin, or `None` if the directory does not decide or show that.
    fn admin(&self) -> Option<bool> {
        match self.verdict {
            Verdict::Admitted { admin } if !self.are_groups_hidden => admin,
            Verdict::Admitted { .. } | Verdict::Locked | Verdict::NotAllowed => None,
        }
    }
}

/// Returns whether the records of an admitted person need no change.
fn is_current(record: &PersonRecord, user: &UserRecord, admin: Option<bool>) -> bool {
    !record.is_out && admin.is_none_or(|admin| admin == user.admin)
}

fn verdict_for_groups(groups: &[String], config: &LdapConfig) -> Verdict {
    let is_in = |names: &[String]| groups.iter().any(|group| matches_any_name(group, names));
    if !admits_everybody(config) && !is_in(&config.allowed_groups) {
        return Verdict::NotAllowed;
    }
    Verdict::Admitted { admin: (!config.admin_groups.is_empty()).then(|| is_in(&config.admin_groups)) }
}

fn admits_everybody(config: &LdapConfig) -> bool {
    config.allowed_groups.iter().any(|name| name == "*")
}

fn groups_give_rights(config: &LdapConfig) -> bool {
    !config.admin_groups.is_empty() || !config.team_groups.is_empty() || !config.account.is_empty()
}

/// Returns whether the group matches one of the names, ignoring case as the directory does. A name that ends in `*` is
/// a prefix.
fn matches_any_name(group: &str, names: &[String]) -> bool {
    let group = group.to_lowercase();
    names.iter().map(|name| name.to_lowercase()).any(|name| match name.strip_suffix('*') {
        Some(prefix) => group.starts_with(prefix),
        None => group == name,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_decide_who_is_in_and_who_is_an_admin() {
        let list = |names: &str| names.split_whitespace().map(String::from).collect::<Vec<_>>();
        let verdict = |groups: &str, allowed: &str, admins: &str| {
            let config = LdapConfig { allowed_groups: list(allowed), admin_groups: list(admins), ..Default::default() };
            verdict_for_groups(&list(groups), &config)
        };
        assert_eq!(verdict("", "*", ""), Verdict::Admitted { admin: None });
        assert_eq!(verdict("STAFF ops2", "Staff", "ops"), Verdict::Admitted { admin: Some(false) });
        assert_eq!(verdict("team-a ops", "team-*", "ops"), Verdict::Admitted { admin: Some(true) });
        assert_eq!(verdict("ops staff2 *", "staff", "ops"), Verdict::NotAllowed);
    }
}
