//! Entries of the directory, and what their attributes say about a person.
//! Invariant: nothing depends on the order in which a server sends values, or on the case of an attribute's name.

use std::collections::{BTreeMap, BTreeSet};

use ldap3::ResultEntry;
use onggi_config::ldap::LdapConfig;
use onggi_formats::reason::Reason;
use onggi_outbound::quoted;

use crate::validity::{self, Validity};
use crate::{Error, Result, dn};

const ID_BYTES_MAX: usize = 256;
/// The most values of one attribute that count as a person's names or ids.
const VALUES_MAX: usize = 16;

pub struct Entry {
    pub dn: String,
    /// By the name of the attribute in lower case, with its options.
    values: BTreeMap<String, BTreeSet<Vec<u8>>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Person {
    /// The person's id: an attribute, `:` and its value in hex. It stays the same after a rename or a move, and differs
    /// for a later person of the same name.
    pub id: String,
    /// Every id that the entry has. An existing user may be known by any of them.
    pub ids: Vec<String>,
    pub dn: String,
    pub name: String,
    /// All values of the attribute that `name` comes from. A group may list any of them.
    pub(crate) names: Vec<String>,
    pub mail_addresses: Vec<String>,
    validity: Validity,
    /// The SID of the primary group in Active Directory, which does not list the person as a member.
    pub(crate) primary_group: Option<Vec<u8>>,
}

impl Person {
    /// Returns whether the account is disabled, has expired, or is not valid yet.
    pub fn is_locked(&self, now_ms: u64) -> bool {
        !self.validity.includes(now_ms)
    }
}

/// Returns the attributes that `Entry::into_person` reads.
pub fn person_attributes(config: &LdapConfig) -> Vec<String> {
    let named = config.id_attributes.iter().chain(&config.name_attributes).chain([&config.mail_attribute]);
    let fixed = validity::attributes().chain(["objectSid", "primaryGroupID"]).map(String::from);
    named.filter(|name| !name.is_empty()).cloned().chain(fixed).collect()
}

impl Entry {
    /// Parses an entry. The parser of `ldap3` is not used, because it panics on a malformed entry and treats a GUID as
    /// text if it happens to be UTF-8.
    pub fn parse(entry: ResultEntry) -> Option<Self> {
        let mut parts = entry.0.expect_constructed()?.into_iter();
        let dn = String::from_utf8(parts.next()?.expect_primitive()?).ok()?;
        let mut entry = Self { dn, values: BTreeMap::new() };
        for attribute in parts.next()?.expect_constructed()? {
            let mut parts = attribute.expect_constructed()?.into_iter();
            let name = String::from_utf8(parts.next()?.expect_primitive()?).ok()?;
            for value in parts.next()?.expect_constructed()? {
                entry.add(&name, value.expect_primitive()?);
            }
        }
        Some(entry)
    }

    /// Builds an entry for tests. `pairs` is like `uid=ann mail=ann@example.com`.
    #[cfg(test)]
    pub fn from_pairs(dn: &str, pairs: &str) -> Self {
        let mut entry = Self { dn: dn.to_owned(), values: BTreeMap::new() };
        for (name, value) in pairs.split(' ').filter_map(|pair| pair.split_once('=')) {
            entry.add(name, value.as_bytes().to_vec());
        }
        entry
    }

    fn add(&mut self, attribute: &str, value: Vec<u8>) {
        if !value.is_empty() {
            self.values.entry(attribute.to_ascii_lowercase()).or_default().insert(value);
        }
    }

    /// Returns the values of an attribute, sorted, and then those with options like `;binary` or `;lang-ko`, which
    /// belong to it too (RFC 4512 §2.5.2).
    fn values(&self, attribute: &str) -> impl Iterator<Item = &[u8]> + use<'_> {
        let attribute = attribute.to_ascii_lowercase();
        let is_wanted = move |name: &str| {
            name.strip_prefix(&attribute).is_some_and(|rest| rest.is_empty() || rest.starts_with(';'))
        };
        self.values.iter().filter(move |(name, _)| is_wanted(name)).flat_map(|(_, values)| values).map(Vec::as_slice)
    }

    pub fn texts(&self, attribute: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.values(attribute).filter_map(|value| std::str::from_utf8(value).ok())
    }

    pub fn numbers(&self, attribute: &str) -> impl Iterator<Item = i64> + use<'_> {
        self.texts(attribute).filter_map(|text| text.parse().ok())
    }

    fn has(&self, attribute: &str) -> bool {
        self.values(attribute).next().is_some()
    }

    pub fn into_person(self, config: &LdapConfig) -> Result<Person> {
        let missing_attribute = |setting: &str| {
            let dn = quoted(&self.dn);
            let text = format!("`ldap.bind_dn` can read no attribute in {setting} of {dn}");
            Error::Unusable(Reason::LdapAttributeUnreadable { setting: setting.to_owned(), dn }.message(text))
        };
        let ids = self.ids(config);
        let id = ids.first().cloned().ok_or_else(|| missing_attribute("`ldap.id_attributes`"))?;
        let names = self.names(config);
        let name = names.first().cloned().ok_or_else(|| missing_attribute("`ldap.name_attributes`"))?;
        // Without this attribute, a person in Active Directory would never count as disabled.
        let is_active_directory = ["objectGUID", "objectSid", "sAMAccountName"].iter().all(|name| self.has(name));
        if is_active_directory && self.numbers("userAccountControl").next().is_none() {
            let dn = quoted(&self.dn);
            let text = format!("`ldap.bind_dn` can read no userAccountControl of {dn}");
            return Err(Error::Unusable(Reason::LdapAccountControlUnreadable { dn }.message(text)));
        }
        let mail_addresses = self.texts(&config.mail_attribute).map(String::from).collect();
        let validity = Validity::from_entry(&self);
        let primary_group = self.primary_group();
        Ok(Person { id, ids, dn: self.dn, name, names, mail_addresses, validity, primary_group })
    }

    fn ids(&self, config: &LdapConfig) -> Vec<String> {
        let mut ids = Vec::new();
        for attribute in &config.id_attributes {
            let values = self.values(attribute).filter(|value| value.len() <= ID_BYTES_MAX).take(VALUES_MAX);
            ids.extend(values.map(|value| format!("{}:{}", attribute.to_ascii_lowercase(), hex::encode(value))));
        }
        ids
    }

    /// Returns the person's names. If there are several, the name in the DN comes first.
    fn names(&self, config: &LdapConfig) -> Vec<String> {
        let Some(attribute) = config.name_attributes.iter().find(|name| self.texts(name).next().is_some()) else {
            return Vec::new();
        };
        let mut names: Vec<String> = self.texts(attribute).map(String::from).collect();
        names.sort_by_cached_key(|name| !dn::is_named_by(&self.dn, attribute, name));
        names.truncate(VALUES_MAX);
        names
    }

    /// Returns the SID of the primary group, which is the person's SID with `primaryGroupID` as its last number.
    fn primary_group(&self) -> Option<Vec<u8>> {
        let number = u32::try_from(self.numbers("primaryGroupID").next()?).ok()?;
        let (domain, _) = self.values("objectSid").next()?.split_last_chunk::<4>()?;
        Some([domain, number.to_le_bytes().as_slice()].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn person(attributes: &str) -> Result<Person> {
        Entry::from_pairs("UID=Ann,dc=a", attributes).into_person(&LdapConfig::default())
    }

    #[test]
    fn values_are_unordered_and_attribute_names_ignore_case() {
        let ann = person("entryUUID=1 uid=a.lee uid=ann mail=b@a mail=a@a").unwrap();
        assert_eq!(person("MAIL=a@a Uid=ann ENTRYUUID;binary=1 mail=b@a UID=a.lee").unwrap(), ann);
        assert_eq!(ann.names, ["ann", "a.lee"]);
        assert_eq!(person("entryUUID=1 uidNumber=0 cn;lang-de=A cn=Z").unwrap().name, "Z");
    }

    #[test]
    fn an_entry_without_an_id_or_a_lock_state_is_refused() {
        assert!(person("uid=ann").is_err());
        let of_domain = "objectGUID=ab objectSid=SID-user sAMAccountName=ann uid=other primaryGroupID=513";
        assert!(person(of_domain).is_err());
        let ann = person(&format!("{of_domain} userAccountControl=512")).unwrap();
        assert_eq!((ann.id.as_str(), ann.name.as_str()), ("objectguid:6162", "ann"));
        assert_eq!(ann.primary_group.unwrap(), b"SID-\x01\x02\0\0");
    }
}
