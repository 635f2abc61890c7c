//! Search filters (RFC 4515).
//! Invariant: names and DNs enter a filter only escaped, and nothing enters a DN.

use ldap3::ldap_escape;

/// Returns the filter with `%s` replaced by the escaped name and `%d` by the escaped DN.
pub fn fill_template(template: &str, name: &str, dn: &str) -> String {
    substitute(template, &ldap_escape(name), &ldap_escape(dn))
}

/// Returns the filter that matches everybody whom the template finds under any name.
pub fn with_wildcards(template: &str) -> String {
    substitute(template, "*", "*")
}

pub fn equal(attribute: &str, value: &[u8]) -> String {
    let escaped: Vec<String> = value.iter().map(|byte| format!("\\{byte:02x}")).collect();
    format!("({attribute}={})", escaped.concat())
}

/// Substitutes the placeholders. A `%s` or `%d` inside a substituted value stays as it is.
fn substitute(template: &str, name: &str, dn: &str) -> String {
    let parts: Vec<String> = template.trim().split("%s").map(|part| part.replace("%d", dn)).collect();
    let filter = parts.join(name);
    if filter.starts_with('(') { filter } else { format!("({filter})") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_values_are_escaped() {
        assert_eq!(fill_template("uid=%s", "*)(uid=\0\\", ""), r"(uid=\2a\29\28uid=\00\5c)");
        assert_eq!(
            fill_template("(|(a=%s)(b=%d))", "%d", r"cn=Kim\, %s (서울)"),
            r"(|(a=%d)(b=cn=Kim\5c, %s \28서울\29))"
        );
        assert_eq!(with_wildcards("(&(uid=%s)(o=a))"), "(&(uid=*)(o=a))");
        assert_eq!(equal("objectguid", b"\0*\xff"), r"(objectguid=\00\2a\ff)");
    }
}
