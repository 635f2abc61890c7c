//! Parses the XML of WebDAV requests, with its namespaces, which the XML reader of S3 ignores.
//!
//! Invariant: any XML that is written back from a parsed document is well-formed, and declares its own namespaces.

use onggi_formats::http::xml_reference::resolve;
use onggi_web_middleware::html::escaped;
use quick_xml::NsReader;
use quick_xml::events::{BytesStart, Event};
use quick_xml::name::ResolveResult;

use crate::error::{DriveError, Result};

pub const DAV: &str = "DAV:";
const BYTES_MAX: usize = 64 << 10;
const DEPTH_MAX: usize = 32;
/// The longest namespace. It is limited because each element has its own copy.
const NAMESPACE_BYTES_MAX: usize = 256;

#[derive(Debug, Default)]
pub struct Node {
    pub namespace: String,
    pub name: String,
    /// The attributes as XML, with a space before each.
    attributes: String,
    /// The text before each child, and after the last one.
    texts: Vec<String>,
    pub children: Vec<Node>,
}

impl Node {
    /// Parses a document whose root element must be `root` in the WebDAV namespace.
    pub fn parse(document: &[u8], root: &str) -> Result<Self> {
        let node = Self::parse_any(document).filter(|node| node.is(root));
        node.ok_or_else(|| DriveError::invalid(format!("the body is no well-formed `{root}` in UTF-8 of up to 64 KiB")))
    }

    pub fn parse_any(document: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(document).ok().filter(|text| text.len() <= BYTES_MAX)?;
        read(text.trim_start_matches('\u{feff}'))
    }

    pub fn text(&self) -> String {
        self.texts.concat()
    }

    pub fn has_attribute(&self, name: &str, value: &str) -> bool {
        self.attributes.contains(&format!(" {name}=\"{value}\""))
    }

    pub fn is(&self, name: &str) -> bool {
        self.namespace == DAV && self.name == name
    }

    pub fn child(&self, name: &str) -> Option<&Node> {
        self.children.iter().find(|child| child.is(name))
    }

    /// Returns the element's content as XML.
    pub fn content(&self) -> String {
        let mut xml = String::new();
        for (text, child) in self.texts.iter().zip(self.children.iter().map(Some).chain([None])) {
            xml += &escaped(text);
            if let Some(child @ Node { namespace, name, attributes, .. }) = child {
                xml += &format!("<{name} xmlns=\"{}\"{attributes}>{}</{name}>", escaped(namespace), child.content());
            }
        }
        xml
    }

    fn add_text(&mut self, text: &str) -> Option<()> {
        is_text(text).then(|| self.texts.last_mut().map(|last| last.push_str(text))).flatten()
    }
}

fn is_text(text: &str) -> bool {
    text.chars().all(|c| (c >= ' ' || "\t\r\n".contains(c)) && !['\u{fffe}', '\u{ffff}'].contains(&c))
}

fn is_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

fn read(text: &str) -> Option<Node> {
    let mut reader = NsReader::from_str(text);
    reader.config_mut().expand_empty_elements = true;
    // An artificial parent of the root.
    let mut open_elements = vec![Node { texts: vec![String::new()], ..Node::default() }];
    loop {
        match reader.read_resolved_event().ok()? {
            (ResolveResult::Unknown(_), _) | (_, Event::DocType(_)) => return None,
            (_, Event::Start(_)) if open_elements.len() > DEPTH_MAX => return None,
            (ResolveResult::Bound(namespace), Event::Start(start)) => {
                open_elements.push(node_from_start_tag(namespace.as_ref(), &start)?)
            }
            (ResolveResult::Unbound, Event::Start(start)) => open_elements.push(node_from_start_tag("", &start)?),
            (_, Event::End(_)) => {
                let node = open_elements.pop()?;
                let parent = open_elements.last_mut()?;
                parent.children.push(node);
                parent.texts.push(String::new());
            }
            (_, Event::Text(text)) => open_elements.last_mut()?.add_text(&text.xml10_content())?,
            (_, Event::CData(text)) => open_elements.last_mut()?.add_text(&text.xml10_content())?,
            (_, Event::GeneralRef(name)) => open_elements.last_mut()?.add_text(&resolve(&name)?.to_string())?,
            (_, Event::Eof) => {
                return open_elements
                    .pop()
                    .filter(|top| open_elements.is_empty() && top.children.len() == 1)?
                    .children
                    .pop();
            }
            _ => {}
        }
    }
}

/// Creates the node for a start tag. Attributes in a namespace other than XML's own are refused, because their prefixes
/// would be lost.
fn node_from_start_tag(namespace: &str, start: &BytesStart<'_>) -> Option<Node> {
    let namespace = quick_xml::escape::unescape(namespace).ok()?.into_owned();
    let name = start.local_name().as_ref().to_owned();
    let mut attributes = String::new();
    for attribute in start.attributes() {
        let attribute = attribute.ok()?;
        let key = attribute.key.as_ref();
        let value = quick_xml::escape::unescape(&attribute.value).ok()?;
        match key.split_once(':') {
            Some(("xmlns", _)) if value.is_empty() => return None,
            Some(("xmlns", _)) => {}
            None if key == "xmlns" => {}
            _ if is_name(key.strip_prefix("xml:").unwrap_or(key)) && is_text(&value) => {
                attributes += &format!(" {key}=\"{}\"", escaped(&value));
            }
            _ => return None,
        }
    }
    let is_reserved = ["http://www.w3.org/XML/1998/namespace", "http://www.w3.org/2000/xmlns/"].contains(&&*namespace);
    let is_valid = !is_reserved && is_name(&name) && is_text(&namespace) && namespace.len() <= NAMESPACE_BYTES_MAX;
    is_valid.then(|| Node { namespace, name, attributes, texts: vec![String::new()], children: Vec::new() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn element_content_is_serialized_with_its_own_namespaces() {
        let content = |inside: &str| {
            let document = format!("\u{feff}<d:prop xmlns:d='DAV:' xmlns:k='urn:a&amp;b'>{inside}</d:prop>");
            Node::parse(document.as_bytes(), "prop").ok().map(|node| node.content())
        };
        let expected = r#"1 &lt; <jar xmlns="urn:a&amp;b" size="&quot;">2<lid xmlns=""></lid></jar>&amp;"#;
        assert_eq!(content(r#"1 &lt; <k:jar size='"'>2<lid/></k:jar><![CDATA[&]]>"#).as_deref(), Some(expected));
        for bad in [
            "<x:jar/>",
            "<xml:jar/>",
            "<jar xml:xml:a='1'/>",
            "<jar k:size='1'/>",
            "&#1;",
            "&own;",
            "<a>",
            &"<a>".repeat(99),
        ] {
            assert_eq!(content(bad), None, "{bad}");
        }
    }
}
