//! Writes XML response documents to a string, and escapes their text.
//! Invariant: text is preserved when the document is parsed. Characters that XML 1.0 does not support (§2.2) become
//! numeric references, as in AWS. Clients with such keys use `encoding-type=url`.

use std::fmt::{Display, Write};

/// The namespace of all S3 documents except `<Error>`.
pub const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";
const DECLARATION: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n";

pub struct XmlWriter {
    out: String,
}

impl XmlWriter {
    /// Creates a document with an XML declaration.
    pub fn document() -> Self {
        Self { out: String::from(DECLARATION) }
    }

    /// Creates a document without a declaration, which has already been sent.
    pub fn fragment() -> Self {
        Self { out: String::new() }
    }

    /// Returns a document with one root element in the S3 namespace.
    pub fn root(name: &str, content: impl FnOnce(&mut XmlWriter)) -> String {
        let mut xml = Self::document();
        xml.nest_with_attributes(name, &format!(" xmlns=\"{NAMESPACE}\""), content);
        xml.finish()
    }

    pub fn nest(&mut self, name: &str, content: impl FnOnce(&mut XmlWriter)) {
        self.nest_with_attributes(name, "", content);
    }

    /// Writes an element with attributes and children. `attributes` is not escaped, so it must not contain text of
    /// clients.
    pub fn nest_with_attributes(&mut self, name: &str, attributes: &str, content: impl FnOnce(&mut XmlWriter)) {
        self.out.extend(["<", name, attributes, ">"]);
        content(self);
        self.out.extend(["</", name, ">"]);
    }

    pub fn text(&mut self, name: &str, text: &str) {
        self.text_with_attributes(name, "", text);
    }

    /// Writes an element with attributes and text. `attributes` is not escaped, as in `nest_with_attributes`.
    pub fn text_with_attributes(&mut self, name: &str, attributes: &str, text: &str) {
        self.out.extend(["<", name, attributes, ">"]);
        escape_into(&mut self.out, text);
        self.out.extend(["</", name, ">"]);
    }

    pub fn text_if(&mut self, name: &str, text: Option<&str>) {
        if let Some(text) = text {
            self.text(name, text);
        }
    }

    /// Writes a number or boolean, which needs no escaping.
    pub fn number(&mut self, name: &str, value: impl Display) {
        self.out.extend(["<", name, ">"]);
        // Writing to a String cannot fail.
        let _ = write!(self.out, "{value}");
        self.out.extend(["</", name, ">"]);
    }

    pub fn finish(self) -> String {
        self.out
    }
}

fn escape_into(out: &mut String, text: &str) {
    let mut plain_from = 0;
    for (at, character) in text.char_indices() {
        let replacement = match character {
            '&' => "&amp;",
            '<' => "&lt;",
            '>' => "&gt;",
            '"' => "&quot;",
            '\r' => "&#13;",
            '\t' | '\n' | ' '..='\u{FFFD}' | '\u{10000}'.. => continue,
            _ => "",
        };
        out.push_str(&text[plain_from..at]);
        if replacement.is_empty() {
            let _ = write!(out, "&#x{:x};", u32::from(character));
        } else {
            out.push_str(replacement);
        }
        plain_from = at + character.len_utf8();
    }
    out.push_str(&text[plain_from..]);
}

#[cfg(test)]
mod tests {
    use crate::http::xml_writer::{XmlWriter, escape_into};

    fn escaped(text: &str) -> String {
        let mut out = String::new();
        escape_into(&mut out, text);
        out
    }

    #[test]
    fn escapes_what_xml_cannot_hold() {
        assert_eq!(escaped("plain/ключ 🎉\t\n"), "plain/ключ 🎉\t\n");
        assert_eq!(escaped("<&>\"'"), "&lt;&amp;&gt;&quot;'");
        assert_eq!(escaped("a\rb"), "a&#13;b");
        assert_eq!(escaped("\0\u{1f}\u{fffe}"), "&#x0;&#x1f;&#xfffe;");
    }

    #[test]
    fn elements_nest() {
        let mut xml = XmlWriter::fragment();
        xml.nest("A", |xml| {
            xml.text("B", "1<2");
            xml.number("C", 3);
            xml.number("D", true);
            xml.text_if("E", None);
        });
        assert_eq!(xml.finish(), "<A><B>1&lt;2</B><C>3</C><D>true</D></A>");
    }
}
