//! Lets an operator link an existing user to a directory entry. This is needed when an entry was deleted and created
//! again, because it then has another id.

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::UserRecord;
use onggi_cluster::metadata::account::person::PersonChange;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_formats::reason::Reason;

use crate::access::credential_check::CredentialCheck;
use crate::accounts::ldap::sign_in::unavailable;
use crate::accounts::ldap::{LdapService, Profile, Verdict};
use crate::accounts::{AccountError, AccountService, Result};

impl AccountService {
    /// Links the user to the entry that `name` finds, as at a sign-in. The user keeps files, keys and shares; their
    /// sign-ins end.
    pub async fn link_to_directory(
        &self,
        check: &CredentialCheck,
        ldap: &LdapService,
        user: &UserRecord,
        name: &str,
    ) -> Result<Profile> {
        if user.id == UserId::ROOT {
            return Err(AccountError::Invalid(
                Reason::RootCannotBeLinked.message("root cannot be linked to the directory"),
            ));
        }
        let profile = ldap.look_up(name).await.map_err(unavailable)?;
        let profile = profile.ok_or_else(|| {
            AccountError::Invalid(Reason::NoSuchPerson.message("the directory has nobody with this name"))
        })?;
        if ldap.user_of(&profile).await?.is_some_and(|holder| holder != user.id) {
            return Err(AccountError::Invalid(
                Reason::PersonHasUser.message("this person has another user already: delete that user first"),
            ));
        }
        let change = PersonChange::LinkSubject { user: user.id, subject: profile.subject() };
        self.commit_system(SystemChange::ChangePerson(change)).await?;
        self.invalidate_stored_password(user.id).await?;
        let dn = profile.person.dn.escape_debug();
        tracing::info!(target: "onggi::audit", user = %user.name, %dn, "the user was linked to an entry of the directory");
        // If the person is not admitted, the next check disables the user.
        if matches!(profile.verdict, Verdict::Admitted { .. }) {
            match self.admit_person(check, ldap, &profile).await {
                // A user whom an operator has disabled stays disabled.
                Ok(_) | Err(AccountError::Disabled) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(profile)
    }
}
