//! Searches for people and their groups.

use std::collections::{BTreeMap, BTreeSet, btree_map};

use futures::future::BoxFuture;
use ldap3::parse_filter;
use onggi_config::ldap::LdapConfig;
use onggi_formats::reason::Reason;
use onggi_outbound::quoted;

use crate::entry::{Person, person_attributes};
use crate::{Connection, Error, Result, dn, filter};

const NAME_BYTES_MAX: usize = 256;
/// The most groups of one person. An access token of Active Directory holds about as many.
const GROUPS_MAX: usize = 1000;
/// The most groups that are listed, which is OpenLDAP's default limit for one search.
const LISTED_MAX: usize = 500;
/// The number of members whose groups are found by one search.
const MEMBERS_AT_ONCE: usize = 50;
pub const GROUP_NAME: &str = "cn";
/// Asks for no attributes (RFC 4511 §4.5.1.8).
pub const NO_ATTRIBUTES: &str = "1.1";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    pub dn: String,
    /// The values of its `cn`.
    pub names: Vec<String>,
}

/// Groups by the `dn::key` of their DN.
pub type Groups = BTreeMap<String, Group>;

impl Connection {
    /// Finds a person by the name as people type it.
    pub fn by_name<'a>(&'a mut self, name: &'a str) -> BoxFuture<'a, Result<Option<Person>>> {
        Box::pin(async move {
            let Some(search_filter) = person_filter(self.directory.config(), name) else { return Ok(None) };
            self.only_person(search_filter).await
        })
    }

    /// Finds a person by id, but only as long as the user filter matches them.
    pub fn by_id<'a>(&'a mut self, id: &'a str) -> BoxFuture<'a, Result<Option<Person>>> {
        Box::pin(async move {
            let any_user_filter = filter::with_wildcards(self.directory.config().effective_user_filter());
            self.with_id(id, any_user_filter).await
        })
    }

    /// Finds the person that a typed name refers to. `id` identifies the person whose user has this name. After a
    /// rename in the directory, the old name refers to that person only until somebody else gets it, because the
    /// namesake's password would otherwise lock them out.
    pub fn by_name_of_user<'a>(&'a mut self, name: &'a str, id: &'a str) -> BoxFuture<'a, Result<Option<Person>>> {
        Box::pin(async move {
            if let Some(search_filter) = person_filter(self.directory.config(), name) {
                if let Some(person) = self.with_id(id, search_filter.clone()).await? {
                    return Ok(Some(person));
                }
                if let Some(same_name) = self.only_person(search_filter).await? {
                    return Ok(Some(same_name));
                }
            }
            self.by_id(id).await
        })
    }

    async fn with_id(&mut self, id: &str, condition: String) -> Result<Option<Person>> {
        let (attribute, value) = split_id(id)?;
        let found = self.only_person(format!("(&{}{condition})", filter::equal(attribute, &value))).await?;
        // Keep the id that was asked for, because the settings may prefer another attribute by now.
        Ok(found.map(|mut person| {
            id.clone_into(&mut person.id);
            person
        }))
    }

    async fn only_person(&mut self, search_filter: String) -> Result<Option<Person>> {
        let directory = self.directory.clone();
        let config = directory.config();
        let mut found = self.search(config.user_bases(), search_filter, person_attributes(config), 2).await?;
        if let [one, other, ..] = found.as_slice() {
            let one = quoted(&one.dn);
            let other = quoted(&other.dn);
            let text = format!("`ldap.user_filter` finds both {one} and {other}");
            return Err(Error::Unusable(Reason::LdapAmbiguousUser { one, other }.message(text)));
        }
        found.pop().map(|entry| entry.into_person(config)).transpose()
    }

    /// Returns the person's groups, given that they are in the `assumed` ones. Each group is asked about once, so a
    /// cycle ends.
    pub(crate) fn resolve_groups<'a>(
        &'a mut self,
        person: &'a Person,
        assumed: Groups,
        config: &'a LdapConfig,
    ) -> BoxFuture<'a, Result<Groups>> {
        Box::pin(async move {
            let Some(template) = config.effective_group_filter() else { return Ok(Groups::new()) };
            let mut pending_filters: Vec<String> =
                person.names.iter().map(|name| filter::fill_template(template, name, &person.dn)).collect();
            if let Some(sid) = &person.primary_group {
                pending_filters.push(filter::equal("objectSid", sid));
            }
            // Use the group's DN as its name too. With its real name, a group would get the groups of a person who has
            // the same name.
            let containing = |dn: &str| config.nested_groups.then(|| filter::fill_template(template, dn, dn));
            pending_filters.extend(assumed.values().filter_map(|group| containing(&group.dn)));
            let mut groups = assumed;
            while !pending_filters.is_empty() {
                let members = pending_filters.split_off(pending_filters.len().saturating_sub(MEMBERS_AT_ONCE));
                let search_filter = format!("(|{})", members.concat());
                let found =
                    self.search(config.group_bases(), search_filter, vec![GROUP_NAME.into()], GROUPS_MAX + 1).await?;
                for entry in found {
                    if let btree_map::Entry::Vacant(vacant) = groups.entry(dn::key(&entry.dn)) {
                        pending_filters.extend(containing(&entry.dn));
                        let names = entry.texts(GROUP_NAME).map(String::from).collect();
                        vacant.insert(Group { dn: entry.dn, names });
                    }
                }
                if groups.len() > GROUPS_MAX {
                    let dn = quoted(&person.dn);
                    let text = format!("{dn} is in over {GROUPS_MAX} groups: narrow `ldap.group_base`");
                    return Err(Error::Unusable(Reason::LdapTooManyGroups { dn, max: GROUPS_MAX }.message(text)));
                }
            }
            Ok(groups)
        })
    }

    /// Returns the names of the groups in `ldap.team_groups` that have members, up to `LISTED_MAX` of each base.
    pub fn team_groups(&mut self) -> BoxFuture<'_, Result<Vec<String>>> {
        Box::pin(async move {
            let directory = self.directory.clone();
            let config = directory.config();
            let Some(template) = config.effective_group_filter() else { return Ok(Vec::new()) };
            let members = with_members(template);
            let names: Vec<String> = config.team_groups.iter().map(|name| group_name_filter(name)).collect();
            let search_filter = format!("(&(|{}){members})", names.concat());
            let found = self.search(config.group_bases(), search_filter, vec![GROUP_NAME.into()], LISTED_MAX).await?;
            Ok(found.iter().flat_map(|group| group.texts(GROUP_NAME)).map(String::from).collect())
        })
    }

    /// Fails unless the settings find somebody, and groups can be searched.
    pub fn try_searches(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let directory = self.directory.clone();
            let config = directory.config();
            let any_user_filter = filter::with_wildcards(config.effective_user_filter());
            let found = self.search(config.user_bases(), any_user_filter, vec![NO_ATTRIBUTES.into()], 1).await?;
            let Some(sample) = found.first() else {
                let reason = "nobody is found: check `ldap.base`, `ldap.user_filter` and what `ldap.bind_dn` may read";
                return Err(Error::Unusable(Reason::LdapFindsNobody.message(reason)));
            };
            if let Some(template) = config.effective_group_filter() {
                let search_filter = filter::fill_template(template, &sample.dn, &sample.dn);
                self.search(config.group_bases(), search_filter, vec![NO_ATTRIBUTES.into()], 1).await?;
            }
            Ok(())
        })
    }
}

/// Returns all names of the groups, sorted.
pub fn names(groups: &Groups) -> Vec<String> {
    let names: BTreeSet<&String> = groups.values().flat_map(|group| &group.names).collect();
    names.into_iter().cloned().collect()
}

/// Returns the filter for the person with this name, or `None` if nobody can have the name.
fn person_filter(config: &LdapConfig, name: &str) -> Option<String> {
    let name = name.trim();
    if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
        return None;
    }
    Some(filter::fill_template(config.effective_user_filter(), name, ""))
}

/// Returns the filter for the groups in which the template finds any member.
pub fn with_members(template: &str) -> String {
    let members = filter::with_wildcards(template);
    // A matching rule, like Active Directory's for nested groups, takes no `*`.
    if parse_filter(&members).is_ok() { members } else { "(member=*)".to_owned() }
}

/// Returns the filter for a group name from the settings. A name that ends in `*` is a prefix.
pub fn group_name_filter(name: &str) -> String {
    match name.strip_suffix('*') {
        Some(prefix) => filter::fill_template(&format!("({GROUP_NAME}=%s*)"), prefix, ""),
        None => filter::equal(GROUP_NAME, name.as_bytes()),
    }
}

/// Returns the attribute and the value of a person's id.
pub fn split_id(id: &str) -> Result<(&str, Vec<u8>)> {
    let (attribute, digits) = id.split_once(':').unwrap_or_default();
    let value = hex::decode(digits).map_err(|_| Error::Unusable(format!("`{id}` is not an id").into()))?;
    Ok((attribute, value))
}
