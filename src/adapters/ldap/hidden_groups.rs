//! Tells a group that a person has left, or that was deleted, from one that access control hides.
//! Invariant: a group counts as hidden only on evidence that it still exists. If a server hides an entry so well that
//! nothing tells it from a deleted one, its members lose it.

use futures::future::BoxFuture;

use crate::absence::HAS_MEMBERS;
use crate::connection::SUCCESS;
use crate::entry::{Entry, Person};
use crate::searches::{Group, Groups, NO_ATTRIBUTES, names, with_members};
use crate::{Connection, Result, dn, filter};

const CLASS: &str = "objectClass";
const ANY_ENTRY: &str = "(objectClass=*)";
/// Names no entry, so it shows how a server answers for one that does not exist.
const ABSENT_RDN: &str = "cn=onggi-absent-5c1e9a7d";
/// The attribute in which each class of groups lists its members.
const MEMBER_ATTRIBUTES: [(&str, &str); 5] = [
    ("group", "member"),
    ("groupOfMembers", "member"),
    ("groupOfNames", "member"),
    ("groupOfUniqueNames", "uniqueMember"),
    ("posixGroup", "memberUid"),
];

/// The groups of a person.
#[derive(Default)]
pub struct Memberships {
    /// All groups, including the hidden ones and the groups that contain those.
    pub groups: Vec<Group>,
    /// The names of the groups in which the directory shows the person, sorted.
    pub visible: Vec<String>,
    /// The names of the remaining groups, which the directory hides, sorted.
    pub hidden: Vec<String>,
}

impl Connection {
    /// Returns the person's groups. Those of the `earlier` ones that are hidden now still count.
    pub fn memberships<'a>(
        &'a mut self,
        person: &'a Person,
        earlier: &'a [Group],
    ) -> BoxFuture<'a, Result<Memberships>> {
        Box::pin(async move {
            let directory = self.directory.clone();
            let config = directory.config();
            let found = self.resolve_groups(person, Groups::new(), config).await?;
            let visible = names(&found);
            let mut assumed = found.clone();
            let mut is_any_missing = false;
            for group in earlier {
                let key = dn::key(&group.dn);
                let is_hidden = match found.get(&key) {
                    Some(current) if current.names.is_empty() && !group.names.is_empty() => true,
                    Some(_) => continue,
                    None => self.is_hidden(group, person).await?,
                };
                is_any_missing = true;
                if is_hidden {
                    assumed.insert(key, group.clone());
                }
            }
            // The second search also finds a group that was hidden only during the first one.
            let groups = if is_any_missing { self.resolve_groups(person, assumed, config).await? } else { assumed };
            let mut hidden = names(&groups);
            hidden.retain(|name| !visible.contains(name));
            Ok(Memberships { groups: groups.into_values().collect(), visible, hidden })
        })
    }

    /// Returns whether a group that the search has missed, or the list of its members, is hidden.
    async fn is_hidden(&mut self, group: &Group, person: &Person) -> Result<bool> {
        let directory = self.directory.clone();
        let config = directory.config();
        let Some(template) = config.effective_group_filter() else { return Ok(false) };
        // The settings no longer ask for a group outside the bases.
        let Some(base) = config.group_bases().into_iter().find(|base| dn::is_within(&group.dn, base)) else {
            return Ok(false);
        };
        let has_members = format!("(|{HAS_MEMBERS}{})", with_members(template));
        if self.look_up(&group.dn, &has_members, NO_ATTRIBUTES).await?.entry.is_some() {
            return Ok(false);
        }
        // Active Directory answers as if what it hides did not exist, but it derives `memberOf` from all groups.
        // Elsewhere, `memberOf` is stored, and may be stale.
        if person.primary_group.is_some() {
            let bases = [config.user_bases(), config.group_bases()].concat();
            return self.has_match(bases, filter::equal("memberOf", group.dn.as_bytes())).await;
        }
        match self.look_up(&group.dn, ANY_ENTRY, CLASS).await?.entry {
            Some(entry) => {
                let empty_filter = without_members(&entry, &has_members);
                Ok(self.look_up(&group.dn, &empty_filter, NO_ATTRIBUTES).await?.entry.is_none())
            }
            None => self.is_concealed(&group.dn, &base).await,
        }
    }

    /// Returns whether the server answers for an invisible entry, or for one of its containers below `base`, otherwise
    /// than for a name that does not exist. OpenLDAP refuses the search, or leaves out the matched DN.
    async fn is_concealed(&mut self, invisible: &str, base: &str) -> Result<bool> {
        let mut name = invisible;
        while !name.is_empty() && !dn::is_same(name, base) {
            let parent = dn::parent(name);
            let answer = self.look_up(name, ANY_ENTRY, NO_ATTRIBUTES).await?;
            if name != invisible && answer.code == SUCCESS {
                return Ok(false);
            }
            let if_absent = self.look_up(&format!("{ABSENT_RDN},{parent}"), ANY_ENTRY, NO_ATTRIBUTES).await?;
            if answer.code != if_absent.code || !dn::is_same(&answer.matched_dn, &if_absent.matched_dn) {
                return Ok(true);
            }
            if dn::is_same(&answer.matched_dn, parent) {
                return Ok(false);
            }
            name = parent;
        }
        Ok(false)
    }
}

/// Returns a filter that matches the group if it is empty, but not if its members are hidden (RFC 4511 §4.5.1.7). It
/// tests only the attributes of the group's classes, because the account that searches may have no right to others.
fn without_members(group: &Entry, has_members: &str) -> String {
    let has_class = |wanted: &str| group.texts(CLASS).any(|class| class.eq_ignore_ascii_case(wanted));
    let attributes = MEMBER_ATTRIBUTES.iter().filter(|(class, _)| has_class(class));
    let absences: Vec<String> = attributes.map(|(_, attribute)| format!("(!({attribute}=*))")).collect();
    if absences.is_empty() { format!("(!{has_members})") } else { format!("(&{})", absences.concat()) }
}
