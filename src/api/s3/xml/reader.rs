//! The XML reader parses a request document into a small tree.
//!
//! It limits depth and size. It refuses document type declarations, and all entities except the five that XML
//! predefines. Namespaces are ignored.
//!
//! Invariant: the tree only contains elements that `request_fields` allows.

use onggi_formats::http::xml_reference::resolve;
use quick_xml::Reader;
use quick_xml::events::Event;

use crate::error::{ErrorCode, Result, S3Error};
use crate::request_fields;

/// The largest document: twice the size of 1,000 keys in DeleteObjects, or of 10,000 parts with checksums.
pub const DOCUMENT_BYTES_MAX: usize = 4 * 1024 * 1024;
const DEPTH_MAX: usize = 16;
/// The most elements in a document. This is enough for 10,000 parts with number, ETag and all types of checksums. The
/// limit is needed because an empty element takes four bytes in a document but over a hundred in memory.
const ELEMENTS_MAX: usize = 100_000;

#[derive(Debug, Default, PartialEq)]
pub struct Element {
    /// The element's name, without the namespace prefix.
    pub name: String,
    /// All text directly in the element. White space is kept, because it may be part of a key.
    pub text: String,
    pub children: Vec<Element>,
}

impl Element {
    pub fn child(&self, name: &str) -> Option<&Element> {
        self.children.iter().find(|child| child.name == name)
    }

    pub fn children<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Element> {
        self.children.iter().filter(move |child| child.name == name)
    }

    /// Returns the text of a child, with surrounding white space removed.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.child(name).map(|child| child.text.trim())
    }

    pub fn require(&self, name: &str) -> Result<&Element> {
        self.child(name).ok_or_else(malformed)
    }
}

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
    parse_tree(text.trim_start_matches('\u{feff}'))
}

pub fn malformed() -> S3Error {
    ErrorCode::MalformedXML.into()
}

/// Parses any document, such as the response of another store.
pub fn parse_tree(text: &str) -> Result<Element> {
    let mut reader = Reader::from_str(text);
    let mut elements = 0;
    // An artificial parent of the root element.
    let mut open = vec![Element::default()];
    loop {
        let event = reader.read_event().map_err(|_| malformed())?;
        elements += usize::from(matches!(event, Event::Start(_) | Event::Empty(_)));
        if elements > ELEMENTS_MAX {
            return Err(malformed());
        }
        match event {
            Event::Start(start) => {
                if open.len() > DEPTH_MAX {
                    return Err(malformed());
                }
                open.push(Element { name: start.local_name().as_ref().to_owned(), ..Element::default() });
            }
            Event::Empty(start) => {
                let element = Element { name: start.local_name().as_ref().to_owned(), ..Element::default() };
                last(&mut open)?.children.push(element);
            }
            // The reader has checked that the tag matches the last open element.
            Event::End(_) => {
                let element = open.pop().ok_or_else(malformed)?;
                last(&mut open)?.children.push(element);
            }
            Event::Text(text) => last(&mut open)?.text.push_str(&text.xml10_content()),
            Event::CData(text) => last(&mut open)?.text.push_str(&text.xml10_content()),
            Event::GeneralRef(reference) => last(&mut open)?.text.push(resolve(&reference).ok_or_else(malformed)?),
            Event::DocType(_) => return Err(malformed()),
            Event::Decl(_) | Event::Comment(_) | Event::PI(_) => {}
            Event::Eof => break,
        }
    }
    let (Some(holder), true) = (open.pop(), open.is_empty()) else { return Err(malformed()) };
    let mut roots = holder.children.into_iter();
    match (roots.next(), roots.next(), holder.text.trim()) {
        (Some(root), None, "") => Ok(root),
        _ => Err(malformed()),
    }
}

fn last(open: &mut [Element]) -> Result<&mut Element> {
    open.last_mut().ok_or_else(malformed)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{ProptestConfig, proptest};

    use crate::error::ErrorCode;
    use crate::xml::reader::{DOCUMENT_BYTES_MAX, read};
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
    fn refused() {
        let deep = format!("{}{}", "<A>".repeat(1000), "</A>".repeat(1000));
        let wide = format!("<A>{}</A>", "<A/>".repeat(crate::xml::reader::ELEMENTS_MAX));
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
        fn what_is_written_is_read(text in "[\\t\\n\\r -~é🎉]{0,40}") {
            let document = XmlWriter::root("A", |xml| xml.text("B", &text));
            assert_eq!(&read(document.as_bytes()).unwrap().child("B").unwrap().text, &text);
        }

        #[test]
        fn reading_never_panics(text in "[<>/A&;#x!\\[\\]CDAT\"'= -]{0,60}") {
            let _ = read(text.as_bytes());
        }
    }
}
