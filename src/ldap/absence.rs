//! Searches that tell people who have left from people whom wrong settings or permissions hide.
//! Invariant: none of them uses the filters of the settings.

use futures::future::BoxFuture;
use onggi_base::config::ldap::LdapConfig;

use crate::entry::{Person, person_attributes};
use crate::searches::{NO_ATTRIBUTES, named_group, parts_of};
use crate::{Connection, Error, Result, filter};

impl Connection {
    /// Returns whether the person's entry is locked, or is nowhere in the domain although each base can be read.
    pub fn is_gone<'a>(&'a mut self, id: &'a str, now_ms: u64) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let directory = self.directory.clone();
            let config = directory.config();
            let (attribute, value) = parts_of(id)?;
            // A base has an id too, so an empty one passes.
            for base in config.user_bases() {
                if !self.finds(vec![base], format!("({attribute}=*)")).await? {
                    return Ok(false);
                }
            }
            let wanted = filter::equal(attribute, &value);
            let mut found = self.search(config.user_bases(), wanted.clone(), person_attributes(config), 1).await?;
            if found.is_empty() {
                let domains: Vec<String> = config.user_bases().iter().map(|base| domain_of(base).to_owned()).collect();
                found = match self.search(domains, wanted, person_attributes(config), 1).await {
                    // The account that searches may be confined to the bases.
                    Err(Error::Unusable(_)) => Vec::new(),
                    elsewhere => elsewhere?,
                };
            }
            match found.pop() {
                Some(entry) => Ok(entry.into_person(config)?.is_locked(now_ms)),
                None => Ok(true),
            }
        })
    }

    /// Returns whether each of `ldap.allowed_groups` is found.
    pub fn shows_allowed_groups(&mut self, may_be_empty: bool) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let config = with_default_groups(self.directory.config());
            let members = config.filter_of_groups().filter(|_| !may_be_empty).map(filter::anybody).unwrap_or_default();
            for name in &config.allowed_groups {
                let named = named_group(name);
                if !self.finds(config.group_bases(), format!("(&{named}{members})")).await? {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }

    /// Like `groups`, with the default filter and with nested groups.
    pub fn groups_by_default<'a>(&'a mut self, person: &'a Person) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            let config = with_default_groups(self.directory.config());
            self.groups_by(person, &config).await
        })
    }

    async fn finds(&mut self, bases: Vec<String>, wanted: String) -> Result<bool> {
        Ok(!self.search(bases, wanted, vec![NO_ATTRIBUTES.into()], 1).await?.is_empty())
    }
}

fn with_default_groups(config: &LdapConfig) -> LdapConfig {
    LdapConfig { group_filter: String::new(), nested_groups: true, ..config.clone() }
}

/// Returns the `dc` components at the end of a DN (RFC 2247), or the whole DN if it has none.
fn domain_of(dn: &str) -> &str {
    let mut domain = dn;
    for (comma, _) in dn.rmatch_indices(',') {
        let rest = dn[comma + 1..].trim_start();
        if dn[..comma].ends_with('\\') || !rest.to_ascii_lowercase().starts_with("dc=") {
            return domain;
        }
        domain = rest;
    }
    if dn.to_ascii_lowercase().starts_with("dc=") { dn } else { domain }
}

#[cfg(test)]
mod tests {
    use super::domain_of;

    #[test]
    fn the_domain_is_the_end_of_a_base() {
        for base in ["DC=a,dc=b", "ou=people,DC=a,dc=b", "ou=서울,ou=people, DC=a,dc=b", r"ou=x\,dc=y,DC=a,dc=b"] {
            assert_eq!(domain_of(base), "DC=a,dc=b", "{base}");
        }
        assert_eq!(domain_of("ou=people,o=kiln"), "ou=people,o=kiln");
    }
}
