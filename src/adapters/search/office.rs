//! Extracts the text of office files: Office Open XML (docx, xlsx, pptx), OpenDocument and HWPX, which are all ZIP
//! files of XML.
//!
//! Invariant: neither the sizes that a file declares nor its XML entities are trusted. Run this code in a sandbox
//! nevertheless.

use std::borrow::Cow;

use miniz_oxide::inflate::decompress_to_vec_with_limit;
use quick_xml::Reader;
use quick_xml::escape::resolve_predefined_entity;
use quick_xml::events::{BytesStart, Event};
use rawzip::{CompressionMethod, ZipArchive};

use crate::TEXT_BYTES_MAX;

/// The limit on the unpacked bytes of one ZIP member. `UNPACKED_BYTES_MAX` is the limit for all members together.
const MEMBER_BYTES_MAX: usize = 32 << 20;
const UNPACKED_BYTES_MAX: usize = 128 << 20;
const OPEN_DOCUMENT: &str = "content.xml";
/// The name prefixes of the members that contain text, in lower case. They are read in this order, so that the limits
/// cut off a workbook's numbers and not its words, which programs store after the sheets.
const MEMBERS: [&str; 16] = [
    OPEN_DOCUMENT,
    "word/document",
    "word/header",
    "word/footer",
    "word/footnotes",
    "word/endnotes",
    "word/comments",
    "word/diagrams/data",
    "xl/sharedstrings",
    "xl/comments",
    "xl/drawings/drawing",
    "xl/worksheets/sheet",
    "ppt/slides/slide",
    "ppt/diagrams/data",
    "ppt/notesslides/notesslide",
    "contents/section",
];

/// Returns the text of an office file. For a file that is damaged or too large, it returns as much as can be read.
pub fn text(zip: &[u8]) -> String {
    let mut text = String::new();
    let mut bytes_left = UNPACKED_BYTES_MAX;
    let Ok(archive) = ZipArchive::from_slice(zip) else { return text };
    'all: for prefix in MEMBERS {
        let mut members = archive.entries();
        while let Ok(Some(member)) = members.next_entry() {
            // Member names are case-insensitive, and some Windows programs write backslashes.
            let path = member.file_path();
            let name = String::from_utf8_lossy(path.as_ref()).to_ascii_lowercase().replace('\\', "/");
            if !name.ends_with(".xml") || !name.starts_with(prefix) {
                continue;
            }
            let Ok(packed) = archive.get_entry(member.wayfinder()) else { continue };
            let packed = packed.data();
            let limit = bytes_left.min(MEMBER_BYTES_MAX);
            let xml = if member.compression_method() == CompressionMethod::STORE {
                Cow::Borrowed(&packed[..packed.len().min(limit)])
            } else {
                Cow::Owned(decompress_to_vec_with_limit(packed, limit).unwrap_or_else(|error| error.output))
            };
            bytes_left = bytes_left.saturating_sub(xml.len());
            append(&String::from_utf8_lossy(&xml), name == OPEN_DOCUMENT, &mut text);
            if bytes_left == 0 || text.len() >= TEXT_BYTES_MAX {
                break 'all;
            }
        }
    }
    text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
    // Excel writes a carriage return as `_x000D_`.
    text.replace("_x000D_", "\r")
}

/// Appends the text of one XML document. Programs split a word into several elements wherever its style or history
/// changes, so only some elements end a word.
fn append(xml: &str, is_open_document: bool, text: &mut String) {
    let has_text = |name: &str| if is_open_document { matches!(name, "p" | "h") } else { matches!(name, "t" | "v") };
    let mut reader = Reader::from_str(xml);
    // The number of open elements that contain text, and the depth inside a skipped element.
    let mut text_depth = 0_usize;
    let mut skip_depth = 0_usize;
    let mut is_shared_string = false;
    while text.len() < TEXT_BYTES_MAX {
        match reader.read_event() {
            Ok(Event::Eof) | Err(_) => return,
            Ok(Event::Start(_)) if skip_depth > 0 => skip_depth += 1,
            Ok(Event::End(_)) if skip_depth > 0 => skip_depth -= 1,
            Ok(_) if skip_depth > 0 => {}
            Ok(Event::Start(start)) => {
                let name = start.local_name();
                let name: &str = name.as_ref();
                match name {
                    "c" => is_shared_string = names_shared_string(&start),
                    "v" if is_shared_string => skip_depth = 1,
                    // Skip pronunciations, deleted text, pictures, and the author and date of comments.
                    "rPh" | "rt" | "ruby-text" | "tracked-changes" | "binary-data" | "creator" | "date" => {
                        skip_depth = 1
                    }
                    _ => text_depth += usize::from(has_text(name)),
                }
                separate(name, text);
            }
            Ok(Event::End(end)) => {
                text_depth = text_depth.saturating_sub(usize::from(has_text(end.local_name().as_ref())));
                separate(end.local_name().as_ref(), text);
            }
            Ok(Event::Empty(empty)) => separate(empty.local_name().as_ref(), text),
            Ok(Event::Text(piece)) if text_depth > 0 => text.push_str(&piece.xml10_content()),
            Ok(Event::CData(piece)) if text_depth > 0 => text.push_str(&piece.xml10_content()),
            Ok(Event::GeneralRef(name)) if text_depth > 0 => match name.resolve_char_ref() {
                Ok(Some(character)) => text.push(character),
                _ => text.push_str(resolve_predefined_entity(&name.xml10_content()).unwrap_or(" ")),
            },
            Ok(_) => {}
        }
    }
}

/// Returns whether a cell's value is only the index of a shared string.
fn names_shared_string(cell: &BytesStart<'_>) -> bool {
    cell.try_get_attribute("t").ok().flatten().is_some_and(|kind| kind.value == "s")
}

fn separate(element: &str, text: &mut String) {
    let separator = match element {
        "p" | "h" | "si" | "row" | "comment" => '\n',
        "c" | "s" | "tab" | "ptab" | "br" | "cr" | "line-break" | "note-citation" => ' ',
        "lineBreak" | "fwSpace" | "nbSpace" => ' ',
        "noBreakHyphen" => '-',
        _ => return,
    };
    if !text.is_empty() && !text.ends_with(['\n', separator]) {
        text.push(separator);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(xml: &str, is_open_document: bool) -> String {
        let mut text = String::new();
        append(xml, is_open_document, &mut text);
        text
    }

    #[test]
    fn words_are_joined_and_separated_as_they_are_shown() {
        let word = "<w:p><w:t>bud</w:t><w:t>get</w:t><w:tab/><w:delText>no</w:delText><w:t>R&amp;&#68;</w:t></w:p>";
        assert_eq!(read(word, false), "budget R&D\n");
        let ruby =
            "<w:rt><w:t>とう</w:t></w:rt><w:t>東</w:t><w:rt><w:t>きょう</w:t></w:rt><w:t>京</w:t><w:ptab/><w:t>1</w:t>";
        assert_eq!(read(ruby, false), "東京 1");
        let sheet = r#"<row><c t="s"><v>7</v></c><c><f>A1</f><v>4711</v></c><c><is><t>kiln</t></is></c></row>"#;
        assert_eq!(read(sheet, false), "4711 kiln \n");
        let open = "<text:tracked-changes><text:p>no</text:p></text:tracked-changes>\
                    <text:h>a<text:span>b</text:span><text:s/>c</text:h><text:p>d</text:p>";
        assert_eq!(read(open, true), "ab c\nd\n");
        assert_eq!(read("<hp:p><hp:t>회의<hp:lineBreak/>기록</hp:t></hp:p><hp:p><hp:t", false), "회의 기록\n");
    }

    #[test]
    fn entities_are_not_expanded() {
        assert_eq!(read(r#"<!DOCTYPE t [<!ENTITY e "long">]><t>a&e;b</t>"#, false), "a b");
    }
}
