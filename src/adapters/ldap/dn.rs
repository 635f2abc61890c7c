//! Distinguished names (RFC 4514), which are compared ignoring case and the spaces around separators.

pub fn is_same(one: &str, other: &str) -> bool {
    key(one) == key(other)
}

/// Returns the normalized form that all spellings of a DN share.
pub fn key(dn: &str) -> String {
    let folded = |part: &str| part.split('=').map(str::trim).collect::<Vec<_>>().join("=").to_lowercase();
    dn.split(',').map(folded).collect::<Vec<_>>().join(",")
}

/// Like `key`, for DNs from different programs, which escape differently. OpenLDAP writes a comma as `\2C` and Active
/// Directory as `\,`, and MinIO escapes each byte that is not ASCII.
pub fn portable_key(dn: &str) -> String {
    let digit = |byte: &u8| char::from(*byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
    let mut bytes = Vec::new();
    let mut rest = dn.as_bytes();
    while let Some((&first, after)) = rest.split_first() {
        let (b'\\', Some(&next)) = (first, after.first()) else {
            bytes.push(first);
            rest = after;
            continue;
        };
        let pair = digit(&next).zip(after.get(1).and_then(digit));
        let (byte, length) = pair.map_or((next, 1), |(high, low)| (high * 16 + low, 2));
        // These stay escaped, so that a value cannot pass for several parts, or lose its spaces.
        if br",+\ ".contains(&byte) {
            bytes.extend_from_slice(format!("\\{byte:02x}").as_bytes());
        } else {
            bytes.push(byte);
        }
        rest = &after[length..];
    }
    key(std::str::from_utf8(&bytes).unwrap_or(dn))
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
    fn escapes_do_not_change_the_portable_key() {
        for dn in [r"cn=김\2C Ann,dc=a", r"CN=김\, ANN, DC=a", r"cn=\ea\b9\80\, Ann,dc=a"] {
            assert_eq!(portable_key(dn), r"cn=김\2c ann,dc=a", "{dn}");
        }
        for dn in [r"cn=x\,ou=b,dc=a", r"cn=x\2Cou=b,dc=a", r"cn=\ x,ou=b,dc=a", r"cn=x\ff,ou=b,dc=a", r"cn=x\"] {
            assert_ne!(portable_key(dn), portable_key("cn=x,ou=b,dc=a"), "{dn}");
        }
        assert_ne!(portable_key(r"cn=x\\2c"), portable_key(r"cn=x\2c"));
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
