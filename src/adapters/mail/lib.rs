//! Writes mail and sends it by SMTP (docs/cookbook/mail.md). This crate has the wording, the message format and the
//! SMTP client. `services::mail` decides who gets mail, and when.

pub mod compose;
pub mod problem;
mod refusal;
pub mod smtp;

mod alarm_advice;

use lettre::Address;
use onggi_formats::reason::{Message, Reason};

/// The longest address by RFC 5321 §4.5.3.1.3, without the angle brackets.
const ADDRESS_BYTES_MAX: usize = 254;

/// An address that every mail server accepts: in ASCII, without a display name, quotes or an IP address in brackets.
/// An international domain is kept in punycode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MailAddress(Address);

impl MailAddress {
    pub fn parse(text: &str) -> Result<Self, Message> {
        let text = with_ascii_domain(text.trim()).unwrap_or_default();
        let is_plain = text.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"\\[]<>:,".contains(&byte));
        let address = if is_plain && text.len() <= ADDRESS_BYTES_MAX { text.parse::<Address>().ok() } else { None };
        address.map(Self).ok_or_else(|| {
            Reason::InvalidMailAddress.message("this is not a mail address: write it like ann@example.com")
        })
    }

    pub fn text(&self) -> String {
        self.0.to_string()
    }

    /// Returns a stored address as people write it, with its domain in Unicode. `parse` turns the result into the same
    /// address again.
    pub fn for_display(stored: &str) -> String {
        let Some((local_part, domain)) = stored.rsplit_once('@') else { return stored.to_owned() };
        let decoded = format!("{local_part}@{}", idna::domain_to_unicode(domain).0);
        if !decoded.is_ascii() && Self::key(&decoded) == Self::key(stored) { decoded } else { stored.to_owned() }
    }

    /// Returns the form that all spellings of an address share: in lower case, with the domain in punycode. Returns
    /// `None` if the text is not an address.
    pub fn key(text: &str) -> Option<String> {
        with_ascii_domain(text.trim()).map(|address| address.to_ascii_lowercase())
    }
}

fn with_ascii_domain(text: &str) -> Option<String> {
    // A character of the typed form has at most four bytes, and at least one in punycode.
    if text.len() > 4 * ADDRESS_BYTES_MAX {
        return None;
    }
    let (local_part, domain) = text.rsplit_once('@')?;
    if domain.is_ascii() {
        return Some(text.to_owned());
    }
    Some(format!("{local_part}@{}", idna::domain_to_ascii_strict(domain).ok()?))
}

#[cfg(test)]
mod tests {
    use crate::MailAddress;

    #[test]
    fn an_address_has_one_key_in_all_its_spellings() {
        assert_eq!(MailAddress::parse("Ann@Bücher.example").unwrap().text(), "Ann@xn--bcher-kva.example");
        for typed in ["ann@bücher.example", " ANN@BU\u{308}CHER.Example", "Ann@XN--BCHER-KVA.example"] {
            assert_eq!(MailAddress::key(typed).unwrap(), "ann@xn--bcher-kva.example");
        }
        assert_eq!(MailAddress::key("ann"), None);
        assert!(MailAddress::parse("ann@bü cher.example").is_err());
    }

    #[test]
    fn only_valid_punycode_is_decoded_for_display() {
        assert_eq!(MailAddress::for_display("Ann@xn--bcher-kva.example"), "Ann@bücher.example");
        for unchanged in ["Ann@Example.com", "ann@xn--a.example", "xn--bcher-kva@example.com"] {
            assert_eq!(MailAddress::for_display(unchanged), unchanged);
        }
    }

    #[test]
    fn an_address_cannot_name_several_recipients() {
        assert_eq!(MailAddress::parse(" o'hara+x@example.com\n").unwrap().text(), "o'hara+x@example.com");
        for bad in ["", "ann", "a@b\r\nBcc: c@d", "a@b,c@d", "Ann <a@b>", "\"a b\"@c", "a@[127.0.0.1]", "안@b.kr"] {
            assert!(MailAddress::parse(bad).is_err(), "{bad}");
        }
    }
}
