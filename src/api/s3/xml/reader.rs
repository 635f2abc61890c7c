//! Parses a request document into a small tree, within a limit on its size.
//!
//! Invariant: the tree only contains elements that `request_fields` allows.

use onggi_formats::http::xml_reader::{MalformedXml, parse_tree};

use crate::error::{ErrorCode, Result, S3Error};
use crate::request_fields;

pub use onggi_formats::http::xml_reader::Element;

/// The largest document: twice the size of 1,000 keys in DeleteObjects, or of 10,000 parts with checksums.
pub const DOCUMENT_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Parses a request document, and checks it against the schema that the table of operations has for the root element
/// `root`.
pub fn parse(document: &[u8], root: &str) -> Result<Element> {
    let mut element = read(document)?;
    request_fields::check_document(&mut element, root)?;
    Ok(element)
}

fn read(document: &[u8]) -> Result<Element> {
    if document.len() > DOCUMENT_BYTES_MAX {
        return Err(S3Error::new(ErrorCode::MaxMessageLengthExceeded)
            .field("MaxMessageLengthBytes", DOCUMENT_BYTES_MAX.to_string()));
    }
    let text = std::str::from_utf8(document).map_err(|_| malformed())?;
    Ok(parse_tree(text.trim_start_matches('\u{feff}'))?)
}

pub fn malformed() -> S3Error {
    ErrorCode::MalformedXML.into()
}

impl From<MalformedXml> for S3Error {
    fn from(_: MalformedXml) -> Self {
        malformed()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{ProptestConfig, proptest};

    use crate::error::ErrorCode;
    use crate::xml::reader::{DOCUMENT_BYTES_MAX, read};
    use onggi_formats::http::xml_reader::ELEMENTS_MAX;
    use onggi_formats::http::xml_writer::XmlWriter;

    #[test]
    fn text_is_kept_as_written() {
        let document = "\u{feff}<?xml version='1.0'?><!-- c --><s3:A xmlns:s3='urn:x' b='1'>\n<Key> a&amp;&#x41;&#10;<![CDATA[<b>]]> </Key><E/></s3:A>\n";
        let root = read(document.as_bytes()).unwrap();
        assert_eq!(root.child("Key").unwrap().text, " a&A\n<b> ");
        assert_eq!(root.text("E"), Some(""));
        assert_eq!(root.text("F"), None);
    }

    #[test]
    fn malformed_documents_are_refused() {
        let deep = format!("{}{}", "<A>".repeat(1000), "</A>".repeat(1000));
        let wide = format!("<A>{}</A>", "<A/>".repeat(ELEMENTS_MAX));
        let bomb = r#"<!DOCTYPE A [<!ENTITY a "aaaa"><!ENTITY b "&a;&a;">]><A>&b;</A>"#;
        let external = r#"<!DOCTYPE A SYSTEM "file:///etc/passwd"><A/>"#;
        for document in [
            "",
            " ",
            "A",
            "<A>",
            "</A>",
            "<A></B>",
            "<A/><A/>",
            "<A/>x",
            "x<A/>",
            "<A>&b;</A>",
            "<A>&#0;</A>",
            "<A>&#xD800;</A>",
            "<A><B></A></B>",
            "<A",
            "<A>&lt</A>",
            &deep,
            &wide,
            bomb,
            external,
        ] {
            let error = read(document.as_bytes()).unwrap_err();
            assert_eq!(error.code, ErrorCode::MalformedXML, "{}", &document[..document.len().min(60)]);
        }
        assert!(read(b"<A>\xff</A>").is_err());
        let long = vec![b' '; DOCUMENT_BYTES_MAX + 1];
        assert_eq!(read(&long).unwrap_err().code, ErrorCode::MaxMessageLengthExceeded);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(200))]
        #[test]
        fn written_xml_is_read_back(text in "[\\t\\n\\r -~é🎉]{0,40}") {
            let document = XmlWriter::root("A", |xml| xml.text("B", &text));
            assert_eq!(&read(document.as_bytes()).unwrap().child("B").unwrap().text, &text);
        }

        #[test]
        fn reading_never_panics(text in "[<>/A&;#x!\\[\\]CDAT\"'= -]{0,60}") {
            let _ = read(text.as_bytes());
        }
    }
}
