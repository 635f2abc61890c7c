//! The IAM groups of a person from the directory, and the owners of such people's service accounts. In MinIO's dialect,
//! the policies that are mapped to a DN are those of the IAM group that has the DN as its name.
//!
//! Invariant: a service account follows its person: it has the person's current groups, and no rights while the person
//! is absent or locked. A failed query changes nothing.

use std::collections::BTreeSet;

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::iam::{self, IamChange, IamPolicy, IamUserRecord, Term};
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_formats::minio_identity::{DENY_ALL, EXTERNAL_PATH, GROUP_PATH, LDAP_NAME_TAG, is_dn};
use onggi_ldap::{Connection, dn_key};

use crate::accounts::group_links::{changes_to, groups_matching, groups_named};
use crate::accounts::identity::{DirectoryEntry, IdentityService, all_identities};
use crate::accounts::ldap::{LdapService, Profile, Verdict};
use crate::{Error, Result};

/// The inline policy of an owner whose person the directory does not admit.
const NOT_ADMITTED: &str = "not-admitted-by-the-directory";

impl LdapService {
    /// Returns the stored names of the person's IAM groups in `account`.
    pub(super) async fn iam_groups(&self, account: UserId, profile: &Profile) -> Result<Vec<String>> {
        let names = profile.groups.clone();
        if !self.metadata.dialect().is_minio() {
            return self.metadata.read_system(move |view| groups_named(view, account, &names)).await;
        }
        let names: BTreeSet<String> = names.iter().map(|name| name.to_lowercase()).collect();
        let dns: BTreeSet<String> = profile.group_dns.iter().chain([&profile.person.dn]).map(|dn| dn_key(dn)).collect();
        let ignores_built_in = self.metadata.dialect_state.has_only_directory_users();
        let read = self.metadata.read_system(move |view| {
            let is_named = |group: &IamUserRecord| {
                let name = group.shown_name();
                !is_dn(name) && names.contains(&name.to_lowercase()) && !(ignores_built_in && group.path == GROUP_PATH)
            };
            let mut groups = groups_matching(view, account, |group| dns.contains(&dn_key(group.shown_name())))?;
            for group in groups_matching(view, account, is_named)? {
                // A built-in group that was imported below format level 4 is known only by its members.
                let mut is_built_in = false;
                if ignores_built_in {
                    let members = iam::find(view, account, Term::LinkedTo(&group), "", usize::MAX)?;
                    is_built_in = members.iter().any(|member| !is_dn(member));
                }
                if !is_built_in {
                    groups.push(group);
                }
            }
            Ok(groups)
        });
        read.await
    }

    /// Creates or updates the IAM user who owns the service accounts of the person with this name, and returns the
    /// user's name. If `dn` is given, the person must have it.
    pub async fn ensure_key_owner(
        &self,
        identity: &IdentityService,
        account: UserId,
        name: &str,
        dn: Option<&str>,
    ) -> Result<String> {
        let mut connection = self.directory.connect().await.map_err(unavailable)?;
        let profile =
            self.admitted(&mut connection, name, dn).await.map_err(unavailable)?.ok_or(Error::AccessDenied)?;
        let owners = all_identities(&self.metadata, account, "", EXTERNAL_PATH).await?;
        let known = owners.into_iter().find(|owner| dn_key(&owner.name) == dn_key(&profile.person.dn));
        let owner = known.map_or_else(|| profile.person.dn.clone(), |owner| owner.name);
        let tags = vec![(LDAP_NAME_TAG.to_owned(), name.to_owned())];
        identity.ensure_external_user(account, &owner, tags, &self.iam_groups(account, &profile).await?).await?;
        Ok(owner)
    }

    async fn admitted(
        &self,
        connection: &mut Connection,
        name: &str,
        dn: Option<&str>,
    ) -> onggi_ldap::Result<Option<Profile>> {
        let found = connection.by_name(name).await?;
        let Some(person) = found.filter(|person| dn.is_none_or(|dn| dn_key(dn) == dn_key(&person.dn))) else {
            return Ok(None);
        };
        let profile = self.profile(connection, person).await?;
        Ok(matches!(profile.verdict, Verdict::Admitted { .. }).then_some(profile))
    }

    /// Makes the owners of service accounts in root's account follow the directory.
    pub async fn sync_key_owners(&self) -> Result<()> {
        if !self.metadata.dialect().is_minio() {
            return Ok(());
        }
        let owners = all_identities(&self.metadata, UserId::ROOT, "", EXTERNAL_PATH).await?;
        let entries: Vec<DirectoryEntry> = owners.iter().filter_map(DirectoryEntry::from_owner).collect();
        if entries.is_empty() {
            return Ok(());
        }
        let mut connection = self.directory.connect().await.map_err(unavailable)?;
        let mut outcome = Ok(());
        for entry in entries {
            // One owner's failure must not leave the others their rights.
            outcome = outcome.and(self.sync_key_owner(&mut connection, entry).await);
        }
        outcome
    }

    async fn sync_key_owner(&self, connection: &mut Connection, entry: DirectoryEntry) -> Result<()> {
        let profile = self.admitted(connection, &entry.name, Some(&entry.dn)).await.map_err(unavailable)?;
        let name = entry.dn.clone();
        let owner = self.metadata.read_system(move |view| iam::iam_user(view, UserId::ROOT, &name)).await?;
        let Some(owner) = owner else { return Ok(()) };
        let is_denied = owner.policy(NOT_ADMITTED).is_some();
        let mut changes = Vec::new();
        if let Some(profile) = profile {
            if !profile.are_groups_hidden {
                changes = changes_to(&owner, &self.iam_groups(UserId::ROOT, &profile).await?);
            }
            changes.extend(is_denied.then(|| IamChange::DeletePolicy { policy: NOT_ADMITTED.to_owned() }));
        } else if !is_denied {
            changes
                .push(IamChange::PutPolicy(IamPolicy { name: NOT_ADMITTED.to_owned(), document: DENY_ALL.to_owned() }));
        }
        for change in changes {
            let change = SystemChange::ChangeIamUser { account: UserId::ROOT, name: entry.dn.clone(), change };
            self.metadata.commit_system(change).await?;
        }
        Ok(())
    }
}

fn unavailable(error: onggi_ldap::Error) -> Error {
    tracing::warn!(%error, "cannot ask the directory; see `onggi admin ldap check`");
    onggi_cluster::Error::new(onggi_cluster::ErrorKind::Unavailable, "the directory cannot be asked").into()
}
