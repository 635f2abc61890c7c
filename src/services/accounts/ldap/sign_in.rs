//! Checks passwords against the directory, for sign-ins and for S3 credentials.
//!
//! Invariants: a local user's password works without the directory, and is sent to it only with `ldap.adopt_users`. The
//! locally stored password of a person from the directory gives no access.

use std::time::Instant;

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::person::{PersonChange, PersonRecord};
use onggi_cluster::metadata::account::{SetPassword, UserRecord};
use onggi_cluster::metadata::names::check_user_name;
use onggi_cluster::metadata::outcome::{Outcome, Refusal};
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_formats::reason::Reason;
use onggi_types::format::Level;
use tokio::time::timeout;

use crate::accounts::identity::{DirectoryEntry, IdentityService};
use crate::accounts::ldap::{LdapService, Profile, Verdict, is_current};
use crate::accounts::{AccountError, AccountService, Result, SignIn, user_name};
use crate::{CredentialCheck, Error, KeyPair};

pub(in crate::accounts) enum DirectoryPasswordCheck {
    /// The stored password decides.
    Local,
    Wrong,
    Correct(UserRecord),
}

/// A person who gave the correct directory password in a request for S3 credentials.
pub struct LdapIdentity {
    pub user: UserRecord,
    pub entry: DirectoryEntry,
    /// If `ldap.account` is set: that account, and the stored names of the person's IAM groups in it.
    pub links: Option<(UserId, Vec<String>)>,
}

impl AccountService {
    pub(crate) fn with_ldap(self, ldap: Option<LdapService>) -> Self {
        Self { ldap, ..self }
    }

    /// Returns whether the directory manages the user's password. Once `[ldap]` is removed from the settings, operators
    /// can set a local password.
    pub async fn is_directory_user(&self, user: UserId) -> Result<bool> {
        let Some(ldap) = &self.ldap else { return Ok(false) };
        Ok(ldap.record_of_user(Some(user)).await?.is_some_and(|record| record.directory_id().is_some()))
    }

    pub(in crate::accounts) async fn require_local_password(&self, user: UserId) -> Result<()> {
        if self.is_directory_user(user).await? {
            Err(AccountError::PasswordRule(
                Reason::PasswordInDirectory.message("the directory has this password: change it there"),
            ))
        } else {
            Ok(())
        }
    }

    /// Checks the password against the directory, unless the stored password decides. `local_user` is the local user with
    /// the typed name, and `matches_stored_password` says whether the typed password matches their stored password.
    pub(in crate::accounts) async fn check_directory_password(
        &self,
        check: &CredentialCheck,
        sign_in: &SignIn,
        local_user: Option<UserId>,
        matches_stored_password: bool,
    ) -> Result<DirectoryPasswordCheck> {
        let Some(ldap) = &self.ldap else { return Ok(DirectoryPasswordCheck::Local) };
        let record = ldap.record_of_user(local_user).await?;
        let id = record.as_ref().and_then(PersonRecord::directory_id);
        let is_local = local_user.is_some() && id.is_none();
        let may_adopt = ldap.config().adopt_users && record.is_none() && local_user != Some(UserId::ROOT);
        if is_local && (matches_stored_password || !may_adopt) {
            return Ok(DirectoryPasswordCheck::Local);
        }
        if !ldap.config().web_sign_in {
            return Ok(DirectoryPasswordCheck::Wrong);
        }
        let profile = match self.bind_as(ldap, sign_in, id).await {
            // Report a wrong password. An error would not count as a failed attempt, although the stored password was
            // tried.
            Err(_) if is_local => None,
            profile => profile?,
        };
        match profile {
            Some(profile) => self.admit_person(check, ldap, &profile).await.map(DirectoryPasswordCheck::Correct),
            None => Ok(DirectoryPasswordCheck::Wrong),
        }
    }

    /// Checks a password for `AssumeRoleWithLDAPIdentity`, with the budget of attempts that sign-ins have.
    pub async fn ldap_identity(&self, identity: &IdentityService, sign_in: &SignIn) -> Result<LdapIdentity> {
        let result = Box::pin(self.prove_ldap_identity(identity, sign_in)).await;
        if let Err(error) = &result {
            let user = sign_in.user.escape_debug();
            let address = sign_in.address;
            tracing::warn!(target: "onggi::audit", %user, %address, %error, "temporary credentials refused");
        }
        result
    }

    async fn prove_ldap_identity(&self, identity: &IdentityService, sign_in: &SignIn) -> Result<LdapIdentity> {
        let ldap =
            self.ldap.as_ref().ok_or_else(|| AccountError::Denied("this server has no LDAP directory".into()))?;
        let attempt = self.failures.begin(&sign_in.user, sign_in.address, Instant::now()).map_err(too_many_attempts)?;
        let bound = self.bind_as_named(ldap, sign_in).await;
        // An error is not a wrong password.
        if !matches!(bound, Ok(None)) {
            attempt.succeeded();
        }
        let profile = bound?.ok_or(AccountError::WrongPassword)?;
        let links = match ldap.config().account.as_str() {
            "" => None,
            account => Some(iam_group_links(ldap, identity, account, &profile).await?),
        };
        let user = self.admit_person(&CredentialCheck::none(), ldap, &profile).await?;
        // Only now is the user known: they may be new or adopted, or have another name than the typed one.
        if self.needs_second_factor(user.id).await? {
            return Err(AccountError::Denied(
                "you need a second factor, which this call cannot take: use an access key".into(),
            ));
        }
        if let Some((_, groups)) = &links
            && ldap.record_of_user(Some(user.id)).await?.is_none_or(|record| record.iam_groups != *groups)
        {
            let change = PersonChange::SetIamGroups { user: user.id, groups: groups.clone() };
            self.commit_system(SystemChange::ChangePerson(change)).await?;
        }
        Ok(LdapIdentity {
            user,
            entry: DirectoryEntry { dn: profile.person.dn, name: sign_in.user.trim().to_owned() },
            links,
        })
    }

    async fn bind_as_named(&self, ldap: &LdapService, sign_in: &SignIn) -> Result<Option<Profile>> {
        let local_user = self.account_by_name(&sign_in.user).await?.map(|account| account.user.id);
        let record = ldap.record_of_user(local_user).await?;
        let id = record.as_ref().and_then(PersonRecord::directory_id);
        self.bind_as(ldap, sign_in, id).await
    }

    /// Binds to the directory as the person, and returns `None` if the name or the password is wrong. `id` identifies
    /// the person whose user has the typed name, because they may have been renamed in the directory.
    async fn bind_as(&self, ldap: &LdapService, sign_in: &SignIn, id: Option<&str>) -> Result<Option<Profile>> {
        let _admitted = ldap.queue_permits.try_acquire().map_err(|_| AccountError::Busy)?;
        let _running =
            timeout(ldap.config().timeout, ldap.running_permits.acquire()).await.map_err(|_| AccountError::Busy)?;
        let mut connection = ldap.directory.connect().await.map_err(unavailable)?;
        let found = match id {
            Some(id) => connection.by_name_of_user(&sign_in.user, id).await,
            None => connection.by_name(&sign_in.user).await,
        };
        let Some(person) = found.map_err(unavailable)? else { return Ok(None) };
        // A directory accepts several names and spellings for one person, and they must share one budget of attempts.
        let attempt = if user_name::is_same(&sign_in.user, &person.name) {
            None
        } else {
            Some(self.failures.begin(&person.name, sign_in.address, Instant::now()).map_err(too_many_attempts)?)
        };
        // A missing answer counts as a wrong password, because a server may delay only the answers to wrong passwords.
        let bind_result = connection.check_password(&person, sign_in.password.expose()).await;
        if let Err(error) = &bind_result {
            tracing::warn!(%error, "the directory has not accepted a password");
        }
        if !matches!(bind_result, Ok(true)) {
            return Ok(None);
        }
        if let Some(attempt) = attempt {
            attempt.succeeded();
        }
        ldap.profile(&mut connection, person).await.map(Some).map_err(unavailable)
    }

    /// Returns the user of a person whose password was correct. The user is created at the first sign-in.
    pub(super) async fn admit_person(
        &self,
        check: &CredentialCheck,
        ldap: &LdapService,
        profile: &Profile,
    ) -> Result<UserRecord> {
        let admin = match profile.verdict {
            Verdict::Admitted { .. } => profile.admin(),
            Verdict::Locked => return Err(AccountError::Disabled),
            Verdict::NotAllowed => {
                return Err(AccountError::Denied(
                    Reason::NoAllowedGroup.message("you are in no group that may use this server"),
                ));
            }
        };
        let user = match ldap.record_of(&profile.person).await? {
            Some(record) => {
                let user = self.account(record.user).await?.ok_or(AccountError::Disabled)?.user;
                if is_current(&record, &user, admin) {
                    user.id
                } else {
                    self.commit_person(ldap, profile, record.subject, user.name).await?
                }
            }
            None => {
                let name = self.prepare_name(ldap, &profile.person.name).await?;
                self.commit_person(ldap, profile, profile.subject(), name).await?
            }
        };
        ldap.sync_user(check, user, profile).await;
        let user = self.account(user).await?.map(|account| account.user);
        user.filter(|user| user.enabled).ok_or(AccountError::Disabled)
    }

    /// Returns the user name for a new person, and invalidates the password of an existing user whom they will adopt.
    /// The password is invalidated first, so that repeating an interrupted sign-in completes it.
    async fn prepare_name(&self, ldap: &LdapService, name: &str) -> Result<String> {
        if check_user_name(name).is_err() {
            return Err(AccountError::Denied(
                Reason::InvalidDirectoryName
                    .message("your name in the directory is not a valid user name: ask an operator"),
            ));
        }
        // Older releases would mistake the person for a user of single sign-on.
        self.metadata.require_level(Level(3)).await?;
        let typed = name.to_owned();
        let read = self.metadata.read_system(move |view| {
            Ok((user_name::find(view, &typed)?, user_name::is_taken_otherwise(view, &typed)?))
        });
        let user = match read.await? {
            (Some(user), _) => user,
            (None, true) => return Err(name_taken()),
            (None, false) => return Ok(name.to_owned()),
        };
        if ldap.config().adopt_users && user.id != UserId::ROOT && ldap.record_of_user(Some(user.id)).await?.is_none() {
            self.invalidate_stored_password(user.id).await?;
        }
        Ok(user.name)
    }

    /// Replaces a person's stored password by a random one. Other regions get the stored password, and would accept it.
    pub(super) async fn invalidate_stored_password(&self, user: UserId) -> Result<()> {
        let hash = self.hasher.hash(KeyPair::generate().secret).await?;
        let change = SetPassword { user, hash, ends_app_passwords: false, expected: None };
        self.commit_system(SystemChange::SetPassword(change)).await.map(drop)
    }

    async fn commit_person(
        &self,
        ldap: &LdapService,
        profile: &Profile,
        subject: String,
        name: String,
    ) -> Result<UserId> {
        let change = PersonChange::SignedIn {
            subject,
            name,
            quota_bytes: ldap.config().quota.map(|quota| quota.0),
            adopts: ldap.config().adopt_users,
            admin: profile.admin(),
            sealed_token: None,
            issued_ms: profile.queried_ms,
        };
        match self.commit_system(SystemChange::ChangePerson(change)).await {
            Ok(Outcome::UserCreated { user }) => Ok(user),
            Ok(outcome) => Err(Error::unexpected(outcome).into()),
            Err(AccountError::Service(Error::Refused(Refusal::UserExists))) => Err(name_taken()),
            Err(error) => Err(error),
        }
    }
}

async fn iam_group_links(
    ldap: &LdapService,
    identity: &IdentityService,
    account: &str,
    profile: &Profile,
) -> Result<(UserId, Vec<String>)> {
    let account = match identity.user_by_name(account).await {
        Err(Error::Refused(_)) => return Err(AccountError::Denied("`ldap.account` names no user".into())),
        account => account?.id,
    };
    let groups = ldap.iam_groups(account, profile).await?;
    let links = identity.links_with_policies(account, groups).await?;
    if links.is_empty() {
        Err(AccountError::Denied("none of your groups is an IAM group with a policy".into()))
    } else {
        Ok((account, links))
    }
}

fn too_many_attempts(retry_after: std::time::Duration) -> AccountError {
    AccountError::TooManyAttempts { retry_after }
}

fn name_taken() -> AccountError {
    AccountError::Denied(Reason::DirectoryNameTaken.message("somebody else has your name here: ask an operator"))
}

/// Converts a directory error to `Unavailable`. The cause is only logged, because the caller is not authenticated.
pub(super) fn unavailable(error: onggi_ldap::Error) -> AccountError {
    tracing::warn!(%error, "cannot ask the directory; see `onggi admin ldap check`");
    let error = onggi_cluster::Error::new(onggi_cluster::ErrorKind::Unavailable, "the directory cannot be asked");
    AccountError::Service(error.into())
}
