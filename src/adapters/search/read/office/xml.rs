//! Walks through the XML of an office file, and leaves out the elements that its program does not show.

use quick_xml::escape::resolve_predefined_entity;
use quick_xml::events::{BytesStart, Event};
use quick_xml::{Reader, XmlVersion};

/// Elements have their local names. An empty element has a start and an end.
#[derive(Clone, Copy)]
pub(super) enum Node<'a> {
    Start(&'a str, &'a BytesStart<'a>),
    End(&'a str),
    Text(&'a str),
}

/// Visits the nodes up to the end of the document, or up to its first error.
pub(super) fn walk(xml: &str, visit: &mut dyn FnMut(Node<'_>)) {
    let mut reader = Reader::from_str(xml);
    reader.config_mut().expand_empty_elements = true;
    let mut skip_depth = 0_usize;
    loop {
        match reader.read_event() {
            Ok(Event::Eof) | Err(_) => return,
            Ok(Event::Start(start)) if skip_depth > 0 || is_unshown(&start) => skip_depth += 1,
            Ok(Event::End(_)) if skip_depth > 0 => skip_depth -= 1,
            Ok(_) if skip_depth > 0 => {}
            Ok(Event::Start(start)) => visit(Node::Start(start.local_name().as_ref(), &start)),
            Ok(Event::End(end)) => visit(Node::End(end.local_name().as_ref())),
            Ok(Event::Text(piece)) => visit(Node::Text(&piece.xml10_content())),
            Ok(Event::CData(piece)) => visit(Node::Text(&piece.xml10_content())),
            Ok(Event::GeneralRef(name)) => match name.resolve_char_ref() {
                Ok(Some(character)) => visit(Node::Text(character.encode_utf8(&mut [0; 4]))),
                _ => visit(Node::Text(resolve_predefined_entity(&name.xml10_content()).unwrap_or(" "))),
            },
            Ok(_) => {}
        }
    }
}

/// Pronunciations, deleted text, pictures, the stand-ins for page numbers, and the author and date of comments.
fn is_unshown(start: &BytesStart<'_>) -> bool {
    let local_name = start.local_name();
    let local_name: &str = local_name.as_ref();
    let name = start.name();
    let name: &str = name.as_ref();
    matches!(local_name, "rPh" | "rt" | "ruby-text" | "tracked-changes" | "binary-data" | "creator" | "page-number")
        || name == "dc:date"
}

/// Returns the value of the attribute with a local name.
pub(super) fn attribute(start: &BytesStart<'_>, name: &str) -> Option<String> {
    let mut attributes = start.attributes();
    attributes.with_checks(false);
    let found = attributes.map_while(Result::ok).find(|one| {
        let local_name = one.key.local_name();
        let local_name: &str = local_name.as_ref();
        local_name == name
    })?;
    Some(found.normalized_value(XmlVersion::Implicit1_0).ok()?.into_owned())
}
