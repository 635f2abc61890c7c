//! Settings of LDAP and Active Directory.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::section::section;
use crate::setting::{ByteSize, Setting};

const USER_FILTER: &str =
    "(&(|(objectClass=person)(objectClass=posixAccount))(|(uid=%s)(sAMAccountName=%s)(userPrincipalName=%s)))";

section! {
    /// Sign-in through [LDAP or Active Directory](../ldap.md).
    LdapConfig in "ldap" {
        /// Servers of one directory, like `ldaps://dc1.example`. If one fails, the next is asked.
        servers: Vec<LdapUrl> = Vec::new();
        /// Use StartTLS with `ldap://`.
        start_tls: bool = true;
        /// Allow connections without TLS to servers that are not on loopback.
        plain: bool = false;
        /// PEM file with a certificate authority to trust besides the system's.
        ca: Option<PathBuf> = None;
        /// DN of the account with which Onggi searches the directory. If empty, searches are anonymous.
        bind_dn: String = String::new();
        /// File with the password of `bind_dn`.
        bind_password_file: Option<PathBuf> = None;
        /// Base DN under which people are searched. Separate several with `;`.
        base: String = String::new();
        /// Filter that finds a person, where `%s` is the typed name. The default matches `uid`, `sAMAccountName` or
        /// `userPrincipalName`.
        user_filter: String = String::new();
        /// Attributes for the name of a new user. The first one that the person has is used.
        name_attributes: Vec<String> = ["sAMAccountName", "uid", "cn"].map(String::from).into();
        /// Attributes that identify a person permanently. The first one that the person has is used.
        id_attributes: Vec<String> = ["objectGUID", "entryUUID", "nsUniqueId"].map(String::from).into();
        /// Attribute that has the e-mail address.
        mail_attribute: String = "mail".into();
        /// Base DN under which groups are searched, if not `base`.
        group_base: String = String::new();
        /// Filter that finds a member's groups, where `%d` is the DN and `%s` the name. The default matches `member`,
        /// `uniqueMember` or `memberUid`. With `none`, no groups are searched.
        group_filter: String = String::new();
        /// Also count groups that a person is in through other groups.
        nested_groups: bool = true;
        /// Only members of these groups can sign in; `*` allows everybody. This setting is required.
        allowed_groups: Vec<String> = Vec::new();
        /// Members of these groups are admins. If empty, the directory does not decide who is an admin.
        admin_groups: Vec<String> = Vec::new();
        /// These groups become teams.
        team_groups: Vec<String> = Vec::new();
        /// Quota of new users.
        quota: Option<ByteSize> = None;
        /// Give a person the existing user of the same name, except `root`. That user's own password stops working.
        adopt_users: bool = false;
        /// Whether people can sign in on the web page. If false, they get only S3 credentials.
        web_sign_in: bool = true;
        /// The user in whose account the S3 credentials of people act. They get the rights of that account's IAM groups
        /// that have the same names as the person's groups.
        account: String = String::new();
        /// How often each machine checks every person in the directory.
        check_interval: Duration = Duration::from_secs(5 * 60);
        /// Timeout for a connection, and for each answer.
        timeout: Duration = Duration::from_secs(5);
    }
    problems: |ldap| {
        let is_exposed = !ldap.start_tls && !ldap.plain && ldap.servers.iter().any(LdapUrl::needs_start_tls);
        let checks = [
            (ldap.user_bases().is_empty(), "`ldap.servers` needs `ldap.base`, like `dc=example,dc=com`"),
            (
                ldap.allowed_groups.is_empty(),
                "`ldap.servers` needs `ldap.allowed_groups`: name them, or `*` for everybody whom the directory knows",
            ),
            (is_exposed, "without `ldap.start_tls`, passwords cross the network as they are: use `ldaps://`, or set `ldap.plain`"),
            (
                ldap.bind_dn.is_empty() != ldap.bind_password_file.is_none(),
                "`ldap.bind_dn` and `ldap.bind_password_file` belong together: set both",
            ),
            (!ldap.effective_user_filter().contains("%s"), "`ldap.user_filter` needs `%s` for the typed name"),
            (
                ldap.effective_group_filter().is_some_and(|filter| !filter.contains("%s") && !filter.contains("%d")),
                "`ldap.group_filter` needs `%d` or `%s`: otherwise everybody would be in its groups",
            ),
            (ldap.check_interval < Duration::from_secs(1), "`ldap.check_interval` must be at least 1s"),
            (ldap.timeout.is_zero(), "`ldap.timeout` must be more than 0"),
        ];
        let found = checks.into_iter().filter(|(is_wrong, _)| *is_wrong && !ldap.servers.is_empty());
        found.map(|(_, problem)| problem.into()).collect()
    }
}

impl LdapConfig {
    pub fn user_bases(&self) -> Vec<String> {
        bases(&self.base)
    }

    pub fn group_bases(&self) -> Vec<String> {
        bases(if self.group_base.is_empty() { &self.base } else { &self.group_base })
    }

    pub fn effective_user_filter(&self) -> &str {
        if self.user_filter.is_empty() { USER_FILTER } else { &self.user_filter }
    }

    pub fn effective_group_filter(&self) -> Option<&str> {
        match self.group_filter.as_str() {
            "" => Some("(|(member=%d)(uniqueMember=%d)(memberUid=%s))"),
            "none" => None,
            filter => Some(filter),
        }
    }
}

/// Splits a list of base DNs at `;`. A DN has commas, so it cannot be an item of an ordinary list.
fn bases(text: &str) -> Vec<String> {
    text.split(';').map(str::trim).filter(|base| !base.is_empty()).map(String::from).collect()
}

/// `ldaps://HOST` or `ldap://HOST`, with or without a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LdapUrl(pub String);

impl LdapUrl {
    fn needs_start_tls(&self) -> bool {
        let uri = self.0.parse::<http::Uri>().unwrap_or_default();
        let host = uri.host().unwrap_or("").trim_matches(['[', ']']);
        let is_loopback = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
        self.0.starts_with("ldap://") && !is_loopback
    }
}

impl Setting for LdapUrl {
    fn parse(text: &str) -> Result<Self, String> {
        let url = text.trim_end_matches('/').to_ascii_lowercase();
        let address = url.strip_prefix("ldaps://").or(url.strip_prefix("ldap://")).unwrap_or("");
        let is_known = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte);
        if !address.is_empty() && !address.starts_with(':') && address.bytes().all(is_known) {
            Ok(Self(url))
        } else {
            Err("expected a URL like `ldaps://dc1.example` or `ldap://dc1.example:389`".into())
        }
    }

    fn text(&self) -> String {
        self.0.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::section::Section;

    #[test]
    fn passwords_cross_no_network_in_plain_unless_that_is_turned_on() {
        let problems = |server: &str, start_tls: bool, plain: bool| {
            let servers = vec![LdapUrl::parse(server).unwrap()];
            let base = "dc=a".into();
            let allowed_groups = vec!["*".into()];
            LdapConfig { servers, base, allowed_groups, start_tls, plain, ..LdapConfig::default() }.problems().len()
        };
        assert_eq!(problems("LDAP://dc.example/", false, false), 1);
        assert_eq!(problems("ldap://localhost.example:389", false, false), 1);
        assert_eq!(problems("ldap://dc.example", false, true), 0);
        assert_eq!(problems("ldap://dc.example", true, false), 0);
        for safe in ["ldaps://dc.example", "ldap://127.0.0.1:3890", "ldap://[::1]", "ldap://localhost"] {
            assert_eq!(problems(safe, false, false), 0, "{safe}");
        }
        for bad in ["dc.example", "ldap://", "ldap://:389", "ldapi://a", "ldap://a/dc=a", "ldap://localhost@a"] {
            assert!(LdapUrl::parse(bad).is_err(), "{bad}");
        }
    }
}
