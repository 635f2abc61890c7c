//! Distinguished names (RFC 4514), which are compared ignoring case and the spaces around separators.

pub fn is_same(one: &str, other: &str) -> bool {
    key(one) == key(other)
}

/// Returns the normalized form that all spellings of a DN share.
pub fn key(dn: &str) -> String {
    let folded = |part: &str| part.split('=').map(str::trim).collect::<Vec<_>>().join("=").to_lowercase();
    dn.split(',').map(folded).collect::<Vec<_>>().join(",")
}

/// Returns the DN of the entry's container.
pub fn parent(dn: &str) -> &str {
    split_first(dn).1
}

/// Returns whether the entry is `base`, or lies below it.
pub fn is_within(dn: &str, base: &str) -> bool {
    let mut ancestors = std::iter::successors(Some(dn), |dn| Some(parent(dn))).take_while(|dn| !dn.is_empty());
    ancestors.any(|ancestor| is_same(ancestor, base))
}

/// Returns whether the entry is named by this value of the attribute.
pub fn is_named_by(dn: &str, attribute: &str, value: &str) -> bool {
    let wanted = format!("{attribute}={value}");
    split_first(dn).0.split('+').any(|part| is_same(part, &wanted))
}

/// Returns the `dc` components at the end of a DN (RFC 2247), or the whole DN if it has none.
pub fn domain(dn: &str) -> &str {
    let is_domain_component = |part: &str| key(part).starts_with("dc=");
    let mut rest = dn;
    let mut domain = None;
    while !rest.is_empty() {
        let (first, parent) = split_first(rest);
        domain = if is_domain_component(first) { domain.or(Some(rest)) } else { None };
        rest = parent;
    }
    domain.unwrap_or(dn)
}

/// Splits at the first comma that is not escaped.
fn split_first(dn: &str) -> (&str, &str) {
    let mut is_escaped = false;
    for (index, character) in dn.char_indices() {
        if character == ',' && !is_escaped {
            return (&dn[..index], dn[index + 1..].trim_start());
        }
        is_escaped = character == '\\' && !is_escaped;
    }
    (dn, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_domain_is_the_end_of_a_base() {
        for base in ["DC=a,dc=b", "ou=people,DC=a,dc=b", "ou=서울,ou=people, DC=a,dc=b", r"ou=x\,dc=y,DC=a,dc=b"] {
            assert_eq!(domain(base), "DC=a,dc=b", "{base}");
        }
        assert_eq!(domain("ou=people,o=kiln"), "ou=people,o=kiln");
    }

    #[test]
    fn spellings_of_a_name_are_the_same() {
        assert!(is_same("UID=Ann, OU = People,dc=a", "uid=ann,ou=people,DC=A"));
        assert!(!is_same("uid=ann,dc=a", "uid=anna,dc=a"));
        assert_eq!(parent(r"cn=Kim\, Ann,ou=people"), "ou=people");
        assert!(
            is_within("cn=x,OU=Groups, dc=a", "ou=groups,dc=a")
                && !is_within(r"cn=x\,ou=groups,dc=a", "ou=groups,dc=a")
        );
        assert!(is_named_by("cn=x+UID=Ann,dc=a", "uid", "ann") && !is_named_by("cn=x,uid=ann", "uid", "ann"));
    }
}
