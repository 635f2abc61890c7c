//! People from LDAP or Active Directory (docs/ldap.md).
//! Owns: whom the directory's answers admit, and as what. Does not own: asking it (`onggi-ldap`), what its word does to
//! a user (`apply`).
//! Invariant: a person is known by the id of their entry, never by name. A question that fails locks nobody out.

mod checks;
mod sign_in;

use std::sync::Arc;

use futures::future::join_all;
use onggi_base::config::ldap::LdapConfig;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::UserRecord;
use onggi_cluster::metadata::account::iam::GROUP;
use onggi_cluster::metadata::account::person::{self, DIRECTORY, PersonRecord};
use onggi_ldap::{Connection, Directory, Person};
use onggi_mail::MailAddress;
use tokio::sync::Semaphore;

use crate::accounts::teams::TeamService;
use crate::metadata_access::MetadataAccess;
use crate::{Result, fresh, mail};

pub(super) use sign_in::Compared;
pub use sign_in::LdapIdentity;

/// Sign-ins that ask the directory at once, and that may wait for it. Checks do not count, so sign-ins cannot delay them.
const AT_ONCE_MAX: usize = 8;
const WAITING_MAX: usize = 64;

/// By default, there is no directory.
#[derive(Clone, Default)]
pub struct LdapOptions(Option<Directory>);

impl LdapOptions {
    pub fn new(config: &LdapConfig) -> anyhow::Result<Self> {
        Ok(Self(if config.servers.is_empty() { None } else { Some(Directory::new(config)?) }))
    }
}

/// Cheap to clone.
#[derive(Clone)]
pub struct LdapService {
    directory: Directory,
    metadata: MetadataAccess,
    teams: TeamService,
    running: Arc<Semaphore>,
    admitted: Arc<Semaphore>,
}

/// What the directory says about a person.
pub struct Profile {
    pub person: Person,
    /// Not asked for if the person is locked.
    pub groups: Vec<String>,
    /// Those of the groups that become teams.
    pub teams: Vec<String>,
    pub verdict: Verdict,
    /// When the directory said so.
    said_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// `admin` is `None` if the directory does not decide that.
    In {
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
            running: Arc::new(Semaphore::new(AT_ONCE_MAX)),
            admitted: Arc::new(Semaphore::new(AT_ONCE_MAX + WAITING_MAX)),
        })
    }

    pub fn config(&self) -> &LdapConfig {
        self.directory.config()
    }

    /// Returns what is wrong with each server, in the order of the settings.
    pub async fn try_servers(&self) -> Vec<Option<String>> {
        let mut tries = Vec::new();
        for server in 0..self.config().servers.len() {
            tries.push(self.try_server(server));
        }
        join_all(tries).await.into_iter().map(|tried| tried.err().map(|error| error.to_string())).collect()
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
        Ok(self.record_of(profile).await?.map(|record| record.user))
    }

    async fn record_of(&self, profile: &Profile) -> Result<Option<PersonRecord>> {
        let subject = profile.subject();
        self.metadata.read_system(move |view| person::person_of(view, &subject)).await
    }

    /// Also returns the record of a person of single sign-on.
    async fn record_of_user(&self, user: Option<UserId>) -> Result<Option<PersonRecord>> {
        let Some(user) = user else { return Ok(None) };
        self.metadata.read_system(move |view| person::of_user(view, user)).await
    }

    async fn profile(&self, connection: &mut Connection, person: Person) -> onggi_ldap::Result<Profile> {
        let said_ms = fresh::unix_ms();
        // The earliest time lags for a day after downtime, and follows a clock that was reset.
        if person.is_locked(self.metadata.latest_ms()) {
            return Ok(Profile { person, groups: Vec::new(), teams: Vec::new(), verdict: Verdict::Locked, said_ms });
        }
        let groups = connection.groups(&person).await?;
        let teams = groups.iter().filter(|group| is_named(group, &self.config().team_groups)).cloned().collect();
        Ok(Profile { person, verdict: verdict_of(&groups, self.config()), groups, teams, said_ms })
    }

    /// Takes over what the directory says about a person who is in, at each sign-in and each check. The next one
    /// repeats what fails.
    async fn follow(&self, user: UserId, profile: &Profile) {
        if let Err(error) = self.teams.follow_groups(user, profile.teams.clone()).await {
            tracing::warn!(user = user.0, %error, "cannot make a person's teams follow the directory");
        }
        let followed = match profile.person.mail.as_deref().filter(|address| MailAddress::parse(address).is_ok()) {
            Some(address) => mail::follow_address(&self.metadata, user, address).await,
            None => mail::forget_followed_address(&self.metadata, user).await,
        };
        if let Err(error) = followed {
            tracing::warn!(user = user.0, %error, "cannot store the mail address of a person");
        }
    }
}

impl Profile {
    fn subject(&self) -> String {
        format!("{DIRECTORY}{}", self.person.id)
    }

    /// Returns the stored names that IAM groups have if they are named like the person's groups.
    fn iam_groups(&self) -> Vec<String> {
        self.groups.iter().map(|group| format!("{GROUP}{group}")).collect()
    }
}

/// Returns whether the records of a person who is in need no change.
fn is_current(record: &PersonRecord, user: &UserRecord, admin: Option<bool>) -> bool {
    !record.is_out && admin.is_none_or(|admin| admin == user.admin)
}

fn verdict_of(groups: &[String], config: &LdapConfig) -> Verdict {
    let is_in = |names: &[String]| groups.iter().any(|group| is_named(group, names));
    match is_in(&config.allowed_groups) || config.allowed_groups.iter().any(|name| name == "*") {
        true => Verdict::In { admin: (!config.admin_groups.is_empty()).then(|| is_in(&config.admin_groups)) },
        false => Verdict::NotAllowed,
    }
}

/// Case does not count, as in the directory. A `*` at the end of a name stands for any ending.
fn is_named(group: &str, names: &[String]) -> bool {
    let group = group.to_lowercase();
    names.iter().map(|name| name.to_lowercase()).any(|name| match name.strip_suffix('*') {
        Some(beginning) => group.starts_with(beginning),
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
            verdict_of(&list(groups), &config)
        };
        assert_eq!(verdict("", "*", ""), Verdict::In { admin: None });
        assert_eq!(verdict("STAFF ops2", "Staff", "ops"), Verdict::In { admin: Some(false) });
        assert_eq!(verdict("team-a ops", "team-*", "ops"), Verdict::In { admin: Some(true) });
        assert_eq!(verdict("ops staff2 *", "staff", "ops"), Verdict::NotAllowed);
    }
}
