//! XML: parses request documents within limits, writes response documents with escaped text, and has the elements that
//! several documents share.

pub mod reader;

use std::borrow::Cow;

use onggi_cluster::metadata::object::{Checksum, ChecksumAlgorithm, ChecksumType, Pairs};
use onggi_formats::http::xml_writer::XmlWriter;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::checksum::{algorithm_name, element_name, text, type_name};
use crate::error::{Result, S3Error};
use crate::xml::reader::Element;

// Elements that several documents share: owners, checksums, encoded keys.

/// A user in documents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    pub id: String,
    pub display_name: String,
}

impl Owner {
    /// Writes the user as `Owner` or `Initiator`.
    pub fn write(&self, xml: &mut XmlWriter, element: &str) {
        xml.nest(element, |xml| self.write_content(xml));
    }

    pub(crate) fn write_content(&self, xml: &mut XmlWriter) {
        xml.text("ID", &self.id);
        xml.text("DisplayName", &self.display_name);
    }
}

/// With `encoding-type=url`, keys, prefixes, delimiters and markers are percent-encoded, but tokens are not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyEncoding {
    Plain,
    Url,
    /// MinIO's variant of `Url`, in which a space becomes `+`.
    Form,
}

/// A space becomes `%20`, which is decoded correctly even by clients that treat `+` as a space.
const ENCODED_IN_KEYS: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/').remove(b'*');

impl KeyEncoding {
    pub fn parse(encoding_type: Option<&str>) -> Result<Self> {
        match encoding_type {
            None | Some("") => Ok(Self::Plain),
            Some("url") => Ok(Self::Url),
            Some(other) => {
                let message = "Invalid Encoding Method specified in Request";
                Err(S3Error::invalid_argument(message, "encoding-type", other))
            }
        }
    }

    pub fn encode(self, key: &str) -> Cow<'_, str> {
        match self {
            Self::Plain => Cow::Borrowed(key),
            Self::Url => utf8_percent_encode(key, ENCODED_IN_KEYS).into(),
            Self::Form => Self::Url.encode(key).replace("%20", "+").replace('~', "%7E").into(),
        }
    }

    pub(crate) fn write(self, xml: &mut XmlWriter) {
        if self != Self::Plain {
            xml.text("EncodingType", "url");
        }
    }

    pub(crate) fn write_common_prefixes(self, xml: &mut XmlWriter, prefixes: &[String]) {
        for prefix in prefixes {
            xml.nest("CommonPrefixes", |xml| xml.text("Prefix", &self.encode(prefix)));
        }
    }
}

/// Parses all `Tag` elements. The caller must check the tags (`tagging::check_object_tags`, `check_bucket_tags`).
pub(crate) fn parse_tags(parent: &Element) -> Result<Pairs> {
    let tag = |tag: &Element| Ok((tag.require("Key")?.text.clone(), tag.require("Value")?.text.clone()));
    parent.children("Tag").map(tag).collect()
}

pub(crate) fn write_tags(xml: &mut XmlWriter, tags: &Pairs) {
    for (key, value) in tags {
        xml.nest("Tag", |xml| {
            xml.text("Key", key);
            xml.text("Value", value);
        });
    }
}

/// Writes an element like `<ChecksumCRC32>`. A composite checksum gets the suffix `-N` from `parts`.
pub(crate) fn write_checksum(xml: &mut XmlWriter, checksum: Option<&Checksum>, parts: Option<u32>) {
    if let Some(checksum) = checksum {
        xml.text(element_name(checksum.algorithm), &text(checksum, parts));
    }
}

pub(crate) fn write_checksum_kind(xml: &mut XmlWriter, kind: Option<(ChecksumAlgorithm, ChecksumType)>) {
    if let Some((algorithm, kind)) = kind {
        xml.text("ChecksumAlgorithm", algorithm_name(algorithm));
        xml.text("ChecksumType", type_name(kind));
    }
}

#[cfg(test)]
mod tests {
    use crate::xml::KeyEncoding;

    #[test]
    fn url_encoding() {
        assert_eq!(KeyEncoding::Url.encode("a b/c+d&é\u{1}"), "a%20b/c%2Bd%26%C3%A9%01");
        assert_eq!(KeyEncoding::Form.encode("a b/+~*%20"), "a+b/%2B%7E*%2520");
        assert_eq!(KeyEncoding::Plain.encode("a b"), "a b");
        assert!(KeyEncoding::parse(Some("base64")).is_err());
        assert_eq!(KeyEncoding::parse(Some("url")).unwrap(), KeyEncoding::Url);
    }
}
