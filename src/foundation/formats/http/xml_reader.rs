//! The XML reader parses a document into a small tree.
//!
//! It limits the depth and the number of elements. It refuses document type declarations, and all entities except the
//! five that XML predefines. Namespaces are ignored.

use quick_xml::Reader;
use quick_xml::events::Event;

use crate::http::xml_reference::resolve;

const DEPTH_MAX: usize = 16;
/// The most elements in a document. This is enough for 10,000 parts with number, ETag and all types of checksums. The
/// limit is needed because an empty element takes four bytes in a document but over a hundred in memory.
pub const ELEMENTS_MAX: usize = 100_000;

/// The document is not well-formed, exceeds a limit, or lacks a required element.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the XML document is malformed")]
pub struct MalformedXml;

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

    pub fn require(&self, name: &str) -> Result<&Element, MalformedXml> {
        self.child(name).ok_or(MalformedXml)
    }
}

/// Parses any document, such as the response of another store.
pub fn parse_tree(text: &str) -> Result<Element, MalformedXml> {
    let mut reader = Reader::from_str(text);
    let mut elements = 0;
    // An artificial parent of the root element.
    let mut open = vec![Element::default()];
    loop {
        let event = reader.read_event().map_err(|_| MalformedXml)?;
        elements += usize::from(matches!(event, Event::Start(_) | Event::Empty(_)));
        if elements > ELEMENTS_MAX {
            return Err(MalformedXml);
        }
        match event {
            Event::Start(start) => {
                if open.len() > DEPTH_MAX {
                    return Err(MalformedXml);
                }
                open.push(Element { name: start.local_name().as_ref().to_owned(), ..Element::default() });
            }
            Event::Empty(start) => {
                let element = Element { name: start.local_name().as_ref().to_owned(), ..Element::default() };
                last(&mut open)?.children.push(element);
            }
            // The reader has checked that the tag matches the last open element.
            Event::End(_) => {
                let element = open.pop().ok_or(MalformedXml)?;
                last(&mut open)?.children.push(element);
            }
            Event::Text(text) => last(&mut open)?.text.push_str(&text.xml10_content()),
            Event::CData(text) => last(&mut open)?.text.push_str(&text.xml10_content()),
            Event::GeneralRef(reference) => last(&mut open)?.text.push(resolve(&reference).ok_or(MalformedXml)?),
            Event::DocType(_) => return Err(MalformedXml),
            Event::Decl(_) | Event::Comment(_) | Event::PI(_) => {}
            Event::Eof => break,
        }
    }
    let (Some(holder), true) = (open.pop(), open.is_empty()) else { return Err(MalformedXml) };
    let mut roots = holder.children.into_iter();
    match (roots.next(), roots.next(), holder.text.trim()) {
        (Some(root), None, "") => Ok(root),
        _ => Err(MalformedXml),
    }
}

fn last(open: &mut [Element]) -> Result<&mut Element, MalformedXml> {
    open.last_mut().ok_or(MalformedXml)
}
