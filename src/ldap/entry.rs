//! Entries of the directory, and what their attributes say about a person.

use std::collections::HashMap;

use ldap3::ResultEntry;
use onggi_base::config::ldap::LdapConfig;
use onggi_base::outside::quoted;

use crate::{Error, Result};

/// Most are operational attributes, which a server sends only if they are named.
const STATE_ATTRIBUTES: [&str; 8] = [
    "userAccountControl",
    "accountExpires",
    "pwdAccountLockedTime",
    "pwdFailureTime",
    "nsAccountLock",
    "shadowExpire",
    "objectSid",
    "primaryGroupID",
];

/// `ACCOUNTDISABLE` in `userAccountControl`.
const DISABLED: i64 = 2;
/// `accountExpires` counts 100 ns since 1601.
const TICKS_PER_MS: i64 = 10_000;
const FROM_1601_TO_1970_MS: i64 = 11_644_473_600_000;
const DAY_MS: i64 = 86_400_000;
/// The time of a lock that only an administrator ends (draft-behera-ldap-password-policy).
const LOCKED_FOR_GOOD: &str = "00000101";
const ID_BYTES_MAX: usize = 256;

pub struct Entry {
    pub dn: String,
    /// The first value of each attribute, by its name in lower case.
    values: HashMap<String, Vec<u8>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Person {
    /// The same after a rename or a move, and another for a later namesake: an attribute, `:` and its value in hex.
    pub id: String,
    pub dn: String,
    pub name: String,
    pub mail: Option<String>,
    is_disabled: bool,
    expires_ms: Option<i64>,
    /// The SID of the primary group in Active Directory, which does not list the person as a member.
    pub(crate) primary_group: Option<Vec<u8>>,
}

impl Person {
    /// Returns whether the account is disabled or has expired.
    pub fn is_locked(&self, now_ms: u64) -> bool {
        self.is_disabled || self.expires_ms.is_some_and(|expires_ms| i128::from(expires_ms) <= i128::from(now_ms))
    }
}

/// Returns the attributes that `Entry::into_person` reads.
pub fn person_attributes(config: &LdapConfig) -> Vec<String> {
    let named = config.id_attributes.iter().chain(&config.name_attributes).chain([&config.mail_attribute]);
    named.filter(|name| !name.is_empty()).cloned().chain(STATE_ATTRIBUTES.map(String::from)).collect()
}

impl Entry {
    /// The parser of `ldap3` panics if an entry is malformed, and takes a GUID for text if it happens to be UTF-8.
    pub fn parse(entry: ResultEntry) -> Option<Self> {
        let mut parts = entry.0.expect_constructed()?.into_iter();
        let dn = String::from_utf8(parts.next()?.expect_primitive()?).ok()?;
        let mut values = HashMap::new();
        for attribute in parts.next()?.expect_constructed()? {
            let mut parts = attribute.expect_constructed()?.into_iter();
            let name = String::from_utf8(parts.next()?.expect_primitive()?).ok()?;
            if let Some(first) = parts.next()?.expect_constructed()?.into_iter().next() {
                values.insert(name.to_ascii_lowercase(), first.expect_primitive()?);
            }
        }
        Some(Self { dn, values })
    }

    fn bytes(&self, attribute: &str) -> Option<&[u8]> {
        self.values.get(&attribute.to_ascii_lowercase()).map(Vec::as_slice).filter(|value| !value.is_empty())
    }

    pub fn text(&self, attribute: &str) -> Option<&str> {
        std::str::from_utf8(self.bytes(attribute)?).ok()
    }

    fn number(&self, attribute: &str) -> Option<i64> {
        self.text(attribute)?.parse().ok()
    }

    pub fn into_person(self, config: &LdapConfig) -> Result<Person> {
        let lacks = |setting: &str| {
            Error::Unusable(format!("`ldap.bind_dn` can read no attribute in {setting} of {}", quoted(&self.dn)))
        };
        let id = config.id_attributes.iter().find_map(|attribute| {
            let value = self.bytes(attribute).filter(|value| value.len() <= ID_BYTES_MAX)?;
            Some(format!("{}:{}", attribute.to_ascii_lowercase(), hex::encode(value)))
        });
        let id = id.ok_or_else(|| lacks("`ldap.id_attributes`"))?;
        let name = config.name_attributes.iter().find_map(|attribute| self.text(attribute));
        let name = name.ok_or_else(|| lacks("`ldap.name_attributes`"))?.to_owned();
        // In Active Directory, the person would otherwise never count as disabled.
        let is_of_domain = ["objectGUID", "objectSid", "sAMAccountName"].iter().all(|name| self.bytes(name).is_some());
        if is_of_domain && self.number("userAccountControl").is_none() {
            let dn = quoted(&self.dn);
            return Err(Error::Unusable(format!("`ldap.bind_dn` can read no userAccountControl of {dn}")));
        }
        Ok(Person {
            id,
            name,
            mail: self.text(&config.mail_attribute).map(String::from),
            is_disabled: self.is_disabled(),
            expires_ms: self.expires_ms(),
            primary_group: self.primary_group(),
            dn: self.dn,
        })
    }

    /// A lock after wrong passwords does not count: anybody could cause it, and so stop the person's keys.
    fn is_disabled(&self) -> bool {
        let is_by_hand = |time: &str| time.starts_with(LOCKED_FOR_GOOD) || self.bytes("pwdFailureTime").is_none();
        self.number("userAccountControl").is_some_and(|flags| flags & DISABLED != 0)
            || self.text("nsAccountLock").is_some_and(|value| value.eq_ignore_ascii_case("true"))
            || self.text("pwdAccountLockedTime").is_some_and(is_by_hand)
    }

    /// 0 and -1 mean never.
    fn expires_ms(&self) -> Option<i64> {
        let positive = |attribute: &str| self.number(attribute).filter(|number| *number > 0);
        let of_domain = positive("accountExpires").map(|ticks| ticks / TICKS_PER_MS - FROM_1601_TO_1970_MS);
        let of_unix = positive("shadowExpire").map(|days| days.saturating_mul(DAY_MS));
        of_domain.into_iter().chain(of_unix).min()
    }

    /// It is the person's SID with another last number.
    fn primary_group(&self) -> Option<Vec<u8>> {
        let number = u32::try_from(self.number("primaryGroupID")?).ok()?;
        let (domain, _) = self.bytes("objectSid")?.split_last_chunk::<4>()?;
        Some([domain, number.to_le_bytes().as_slice()].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2001-09-09, which is 126444736000000000 in `accountExpires`, and day 11574.
    const NOW_MS: u64 = 1_000_000_000_000;

    fn person(attributes: &str) -> Result<Person> {
        let pairs = attributes.split(' ').filter_map(|pair| pair.split_once('='));
        let values = pairs.map(|(name, value)| (name.to_ascii_lowercase(), value.as_bytes().to_vec())).collect();
        Entry { dn: "uid=ann".into(), values }.into_person(&LdapConfig::default())
    }

    #[test]
    fn each_kind_of_directory_locks_in_its_own_way() {
        let cases = [
            ("", false),
            ("userAccountControl=66048 accountExpires=9223372036854775807", false),
            ("userAccountControl=514", true),
            ("accountExpires=0", false),
            ("accountExpires=126444736000000000", true),
            ("accountExpires=126444736000010000", false),
            ("nsAccountLock=TRUE", true),
            ("nsAccountLock=false", false),
            ("shadowExpire=11574", true),
            ("shadowExpire=11575", false),
            ("shadowExpire=-1", false),
            ("pwdAccountLockedTime=20010101000000Z", true),
            ("pwdAccountLockedTime=20010101000000Z pwdFailureTime=20010101000000Z", false),
            ("pwdAccountLockedTime=000001010000Z pwdFailureTime=20010101000000Z", true),
        ];
        for (state, is_locked) in cases {
            assert_eq!(
                person(&format!("entryUUID=1 uid=ann {state}")).unwrap().is_locked(NOW_MS),
                is_locked,
                "{state}"
            );
        }
    }

    #[test]
    fn nobody_is_admitted_who_could_not_be_locked_out() {
        assert!(person("uid=ann").is_err());
        let of_domain = "objectGUID=ab objectSid=SID-user sAMAccountName=ann uid=other primaryGroupID=513";
        assert!(person(of_domain).is_err());
        let ann = person(&format!("{of_domain} userAccountControl=512")).unwrap();
        assert_eq!((ann.id.as_str(), ann.name.as_str()), ("objectguid:6162", "ann"));
        assert_eq!(ann.primary_group.unwrap(), b"SID-\x01\x02\0\0");
    }
}
