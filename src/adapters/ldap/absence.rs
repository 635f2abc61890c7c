//! Searches that distinguish people who have left from people who are hidden by wrong settings or permissions.
//!
//! Invariant: access control hides entries silently (RFC 4511 §4.5.1), so an empty result proves something only while a
//! similar entry is visible.

use futures::future::BoxFuture;
use onggi_config::ldap::LdapConfig;

use crate::entry::{Person, person_attributes};
use crate::searches::{GROUP_NAME, Groups, NO_ATTRIBUTES, group_name_filter, names, split_id, with_members};
use crate::{Connection, Error, Result, dn, filter};

pub const HAS_MEMBERS: &str = "(|(member=*)(uniqueMember=*)(memberUid=*))";
const IS_GROUP: &str = "(|(objectClass=group)(objectClass=posixGroup)(objectClass=groupOfMembers)\
                        (objectClass=groupOfNames)(objectClass=groupOfUniqueNames))";
/// The number of entries that are sampled to find a visible person.
const SAMPLE: usize = 100;

impl Connection {
    /// Looks for a person in the whole domain, without the filter of users. Fails if a base cannot be read.
    pub fn by_id_in_domain<'a>(&'a mut self, id: &'a str) -> BoxFuture<'a, Result<Option<Person>>> {
        Box::pin(async move {
            let directory = self.directory.clone();
            let config = directory.config();
            let (attribute, value) = split_id(id)?;
            // A base has an id too, so a base without people passes this check.
            for base in config.user_bases() {
                if !self.has_match(vec![base.clone()], format!("({attribute}=*)")).await? {
                    return Err(Error::Unusable(format!("no entry in {base} shows its {attribute}").into()));
                }
            }
            let search_filter = filter::equal(attribute, &value);
            let mut found =
                self.search(config.user_bases(), search_filter.clone(), person_attributes(config), 1).await?;
            if found.is_empty() {
                let domains: Vec<String> = config.user_bases().iter().map(|base| dn::domain(base).to_owned()).collect();
                found = match self.search(domains, search_filter, person_attributes(config), 1).await {
                    // The search account may be confined to the bases.
                    Err(Error::Unusable(_)) => Vec::new(),
                    elsewhere => elsewhere?,
                };
            }
            found.pop().map(|entry| entry.into_person(config)).transpose()
        })
    }

    /// Returns whether people are visible: somebody with one of these ids, or anybody whom the user filter finds. The
    /// search account itself does not count, because it may always see itself. Nor do unknown entries in its container,
    /// which may be other service accounts.
    pub fn shows_people<'a>(&'a mut self, ids: &'a [String]) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let own_dn = self.own_dn().await?;
            for id in ids {
                if self.by_id_in_domain(id).await?.is_some_and(|person| !dn::is_same(&person.dn, &own_dn)) {
                    return Ok(true);
                }
            }
            let directory = self.directory.clone();
            let config = directory.config();
            let has_id: String = config.id_attributes.iter().map(|attribute| format!("({attribute}=*)")).collect();
            let search_filter = format!("(&(|{has_id}){})", filter::with_wildcards(config.effective_user_filter()));
            let found = self.search(config.user_bases(), search_filter, vec![NO_ATTRIBUTES.into()], SAMPLE).await?;
            Ok(found.iter().any(|entry| !dn::is_same(dn::parent(&entry.dn), dn::parent(&own_dn))))
        })
    }

    /// Returns whether the name and the members of any group are visible, or groups are not searched at all.
    pub fn shows_groups(&mut self) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let directory = self.directory.clone();
            let config = directory.config();
            let Some(template) = config.effective_group_filter() else { return Ok(true) };
            let search_filter = format!("(&({GROUP_NAME}=*)(|{}{}))", with_members(template), empty_group());
            let found = self.search(config.group_bases(), search_filter, vec![GROUP_NAME.into()], 1).await?;
            Ok(found.iter().any(|group| group.texts(GROUP_NAME).next().is_some()))
        })
    }

    /// Returns whether the name and the members of each of `ldap.allowed_groups` are visible.
    pub fn shows_allowed_groups(&mut self, may_be_empty: bool) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let directory = self.directory.clone();
            let config = directory.config();
            let or_empty = if may_be_empty { empty_group() } else { String::new() };
            for name in &config.allowed_groups {
                let search_filter = format!("(&{}(|{HAS_MEMBERS}{or_empty}))", group_name_filter(name));
                let found = self.search(config.group_bases(), search_filter, vec![GROUP_NAME.into()], 1).await?;
                if found.iter().all(|group| group.texts(GROUP_NAME).next().is_none()) {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }

    /// Returns the names of the person's groups, by the default filter and with nested groups.
    pub fn groups_with_default_filter<'a>(&'a mut self, person: &'a Person) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            let config =
                LdapConfig { group_filter: String::new(), nested_groups: true, ..self.directory.config().clone() };
            Ok(names(&self.resolve_groups(person, Groups::new(), &config).await?))
        })
    }

    /// Returns the DN of the search account. Active Directory also accepts `name@domain` and `DOMAIN\name` as
    /// `bind_dn`, so such a name is looked up.
    async fn own_dn(&mut self) -> Result<String> {
        let bind_dn = self.directory.config().bind_dn.clone();
        if bind_dn.contains('=') {
            return Ok(bind_dn);
        }
        let name = bind_dn.rsplit('\\').next().and_then(|name| name.split('@').next()).unwrap_or_default();
        Ok(self.by_name(name).await?.map(|person| person.dn).unwrap_or_default())
    }

    pub(crate) async fn has_match(&mut self, bases: Vec<String>, search_filter: String) -> Result<bool> {
        Ok(!self.search(bases, search_filter, vec![NO_ATTRIBUTES.into()], 1).await?.is_empty())
    }
}

/// Returns the filter for an empty group. It does not match a group whose members are hidden, because a test of a
/// hidden attribute is undefined, and so is its negation (RFC 4511 §4.5.1.7).
fn empty_group() -> String {
    format!("(&{IS_GROUP}(!{HAS_MEMBERS}))")
}
