//! How MinIO's users and groups are stored as IAM identities (docs/internals/minio-dialect.md). The server and the
//! import share these conventions.

/// The name of the inline policy that disables a user, or all members of a group. Its document is `DENY_ALL`.
pub const DISABLED: &str = "disabled-by-mc";
pub const DENY_ALL: &str = r#"{"Statement":[{"Effect":"Deny","Action":"*","Resource":"*"}]}"#;
/// The policy of a key that has all rights of its user, except for Onggi's admin API.
pub const ALL_RIGHTS: &str = r#"{"Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}"#;

/// The description of imported keys.
pub const IMPORTED: &str = "imported from MinIO";

/// The path of MinIO's groups. A group of a directory gets nothing from such a group for having the same name.
pub const GROUP_PATH: &str = "/minio/";
/// The path of an IAM user who owns the service accounts of a person from a directory or an identity provider.
pub const EXTERNAL_PATH: &str = "/minio/external/";
/// The tag of such a user that has the person's name in the directory. The user's own name is the DN.
pub const LDAP_NAME_TAG: &str = "ldap-username";

/// Stands for a slash in the name of a policy in an ARN, where a slash would end the path.
pub const ESCAPED_SLASH: &str = "%2F";

const NAME_BYTES_MAX: usize = 500;
/// The beginnings by which stored names tell groups, policies and roles from users.
const RESERVED_PREFIXES: [&str; 4] = ["aws/", "group/", "policy/", "role/"];

pub const NAME_RULE: &str = "must have 1 to 500 bytes, no control characters, no %2F and no space at either end, and \
    must not begin with aws/, group/, policy/ or role/";

/// Returns whether a user, group or policy can have this name in MinIO's dialect.
pub fn is_valid_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.trim() == name
        && is_text(name)
        && !name.contains(ESCAPED_SLASH)
        && !RESERVED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns whether a name can be a distinguished name of LDAP. MinIO refuses `=` in new names of its own users and
/// groups.
pub fn is_dn(name: &str) -> bool {
    name.contains('=')
}

pub(crate) fn is_text(text: &str) -> bool {
    !text.chars().any(|character| character.is_control() && character != '\t')
}

#[cfg(test)]
mod tests {
    use super::is_valid_name;
    use crate::key_pair::KeyPair;

    #[test]
    fn the_names_of_minio_are_valid() {
        for name in ["a b c", "한", "a/b/c", "a:b*?", "a<&\"'>", "a\tb", "a%20b", &"x".repeat(200)] {
            assert!(is_valid_name(name), "{name}");
            assert!(KeyPair::validated_as_minio(name.to_owned(), "한 글 한".to_owned(), ["", ""]).is_ok(), "{name}");
        }
    }

    #[test]
    fn no_name_passes_for_another_kind_or_breaks_a_line() {
        for name in ["", " a", "a\nb", "group/a", "policy/a", "role/a", "aws/AmazonS3FullAccess", "a%2Fb"] {
            assert!(!is_valid_name(name), "{name}");
        }
    }
}
