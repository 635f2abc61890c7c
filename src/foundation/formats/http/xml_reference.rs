//! References in XML text, such as `&amp;` and `&#65;`.

use quick_xml::events::BytesRef;

/// Resolves numeric references and the five predefined entities of XML 1.0 §4.6. Others would require a document type
/// declaration.
pub fn resolve(reference: &BytesRef<'_>) -> Option<char> {
    if let Some(character) = reference.resolve_char_ref().ok()? {
        return Some(character);
    }
    match reference.xml10_content().as_ref() {
        "lt" => Some('<'),
        "gt" => Some('>'),
        "amp" => Some('&'),
        "apos" => Some('\''),
        "quot" => Some('"'),
        _ => None,
    }
}
