//! Reads the text of office files: Office Open XML (docx, xlsx, pptx), OpenDocument and HWPX, which are all ZIP files
//! of XML.
//!
//! Invariant: neither the sizes that a file declares nor its XML entities are trusted. Run this code in a sandbox
//! nevertheless.

mod number_format;
mod workbook;
mod xml;

use std::borrow::Cow;

use miniz_oxide::inflate::decompress_to_vec_with_limit;
use rawzip::{CompressionMethod, ZipArchive};

use crate::read::Text;
use crate::read::office::workbook::Workbook;
use crate::read::office::xml::{Node, attribute};
use crate::words::PARAGRAPH;

/// The limit on the unpacked bytes of one ZIP member. `UNPACKED_BYTES_MAX` is the limit for all members together.
const MEMBER_BYTES_MAX: usize = 32 << 20;
const UNPACKED_BYTES_MAX: usize = 128 << 20;

#[derive(Clone, Copy)]
enum Member {
    /// Has its text in elements with the name `t`.
    Runs,
    /// Has runs that all slides show, and placeholders that none shows.
    SlideMaster,
    OpenDocument,
    OpenDocumentStyles,
    Workbook,
    CellStyles,
    SharedStrings,
    Sheet,
}

/// The name prefixes of the members that are read, in lower case and in the order of reading.
const MEMBERS: [(&str, Member); 21] = [
    ("content.xml", Member::OpenDocument),
    ("styles.xml", Member::OpenDocumentStyles),
    ("word/document", Member::Runs),
    ("word/header", Member::Runs),
    ("word/footer", Member::Runs),
    ("word/footnotes", Member::Runs),
    ("word/endnotes", Member::Runs),
    ("word/comments", Member::Runs),
    ("word/diagrams/data", Member::Runs),
    ("xl/workbook", Member::Workbook),
    ("xl/styles", Member::CellStyles),
    ("xl/sharedstrings", Member::SharedStrings),
    ("xl/comments", Member::Runs),
    ("xl/drawings/drawing", Member::Runs),
    ("xl/worksheets/sheet", Member::Sheet),
    ("ppt/slides/slide", Member::Runs),
    ("ppt/diagrams/data", Member::Runs),
    ("ppt/notesslides/notesslide", Member::Runs),
    ("ppt/slidemasters/slidemaster", Member::SlideMaster),
    ("ppt/slidelayouts/slidelayout", Member::SlideMaster),
    ("contents/section", Member::Runs),
];

/// Appends the text of an office file. Of a file that is damaged or too large, it appends as much as can be read,
/// and marks the text as cut.
pub(super) fn append(zip: &[u8], text: &mut Text) {
    let Ok(archive) = ZipArchive::from_slice(zip) else {
        text.is_cut = true;
        return;
    };
    let mut bytes_left = UNPACKED_BYTES_MAX;
    let mut workbook = Workbook::default();
    'all: for (prefix, kind) in MEMBERS {
        let mut members = archive.entries();
        while let Ok(Some(member)) = members.next_entry() {
            // Member names are case-insensitive, and some Windows programs write backslashes.
            let path = member.file_path();
            let name = String::from_utf8_lossy(path.as_ref()).to_ascii_lowercase().replace('\\', "/");
            if !name.ends_with(".xml") || !name.starts_with(prefix) {
                continue;
            }
            let Ok(packed) = archive.get_entry(member.wayfinder()) else {
                text.is_cut = true;
                continue;
            };
            let packed = packed.data();
            let limit = bytes_left.min(MEMBER_BYTES_MAX);
            let unpacked = if member.compression_method() == CompressionMethod::STORE {
                Cow::Borrowed(&packed[..packed.len().min(limit)])
            } else {
                let unpacked = decompress_to_vec_with_limit(packed, limit);
                text.is_cut |= unpacked.is_err();
                Cow::Owned(unpacked.unwrap_or_else(|error| error.output))
            };
            bytes_left = bytes_left.saturating_sub(unpacked.len());
            text.is_cut |= unpacked.len() >= limit;
            let xml = String::from_utf8_lossy(&unpacked);
            match kind {
                Member::Runs => append_runs(&xml, true, text),
                Member::SlideMaster => append_runs(&xml, false, text),
                Member::OpenDocument => append_open_document(&xml, true, text),
                Member::OpenDocumentStyles => append_open_document(&xml, false, text),
                Member::Workbook => workbook.read_sheet_names(&xml, text),
                Member::CellStyles => workbook.read_styles(&xml),
                Member::SharedStrings => workbook.read_strings(&xml),
                Member::Sheet => workbook.read_sheet(&xml, text),
            }
            text.separate(PARAGRAPH);
            if bytes_left == 0 || text.is_full() {
                break 'all;
            }
        }
    }
    workbook.append_unused_strings(text);
}

/// Programs split a word into several runs wherever its style or history changes, so only some elements end a word.
fn append_runs(xml: &str, shows_placeholders: bool, text: &mut Text) {
    let mut text_depth = 0_usize;
    let mut is_shown = true;
    xml::walk(xml, &mut |node| match node {
        Node::Start("ph", _) => is_shown = shows_placeholders,
        Node::End("sp" | "pic" | "graphicFrame") => is_shown = true,
        Node::Start("t", _) => text_depth += 1,
        Node::End("t") => text_depth = text_depth.saturating_sub(1),
        Node::Start("noBreakHyphen", _) => text.push("-"),
        Node::Start("p", _) | Node::End("p" | "comment") => text.separate(PARAGRAPH),
        Node::Start("tab" | "ptab", _) => text.separate('\t'),
        Node::Start("br" | "cr" | "lineBreak" | "fwSpace" | "nbSpace", _) => text.separate(' '),
        Node::Text(piece) if is_shown && text_depth > 0 => text.push(piece),
        _ => {}
    });
}

/// Appends the contents of an OpenDocument file or, of its styles, the headers, footers and the text of master slides.
fn append_open_document(xml: &str, is_content: bool, text: &mut Text) {
    let is_margin = |name: &str| name.starts_with("header") || name.starts_with("footer");
    let has_text = |name: &str| matches!(name, "p" | "h" | "header-decl" | "footer-decl" | "date-time-decl");
    let mut is_shown = is_content;
    let mut text_depth = 0_usize;
    let mut is_spreadsheet = false;
    let mut is_in_cell = false;
    let mut date = None::<String>;
    xml::walk(xml, &mut |node| match node {
        Node::Start(name, start) if !is_content && is_margin(name) => {
            is_shown = attribute(start, "display").is_none_or(|display| display != "false");
        }
        Node::End(name) if !is_content && is_margin(name) => is_shown = false,
        Node::Start(_, start) if !is_content && attribute(start, "layer").as_deref() == Some("backgroundobjects") => {
            // A shape with a class is a placeholder.
            is_shown = attribute(start, "class").is_none_or(|class| is_margin(&class));
        }
        Node::End("master-page") => is_shown = false,
        Node::Start(name, _) if has_text(name) => {
            text_depth += 1;
            text.separate(if is_in_cell { '\t' } else { PARAGRAPH });
        }
        Node::End(name) if has_text(name) => {
            text_depth = text_depth.saturating_sub(1);
            text.separate(if is_in_cell { '\t' } else { PARAGRAPH });
        }
        Node::Start("spreadsheet", _) => is_spreadsheet = true,
        // Only the tables of a spreadsheet show their names.
        Node::Start("table", start) if is_spreadsheet => {
            text.push(&attribute(start, "name").unwrap_or_default());
            text.separate(PARAGRAPH);
        }
        Node::Start("table-cell", start) => {
            is_in_cell = true;
            date = attribute(start, "date-value").and_then(|value| value.get(..10).map(str::to_owned));
        }
        Node::End("table-cell") => {
            is_in_cell = false;
            if let Some(date) = date.take().filter(|date| !text.text.trim_end().ends_with(date.as_str())) {
                text.push(&format!("({date})\t"));
            }
        }
        Node::End("table-row") => text.separate(PARAGRAPH),
        Node::Start("tab", _) => text.separate('\t'),
        Node::Start("s" | "line-break" | "note-citation", _) | Node::End("note-citation") => text.separate(' '),
        Node::Text(piece) if is_shown && text_depth > 0 => text.push(piece),
        _ => {}
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(append: impl Fn(&mut Text)) -> String {
        let mut text = Text::default();
        append(&mut text);
        text.lines()
    }

    fn runs(xml: &str) -> String {
        read(|text| append_runs(xml, true, text))
    }

    #[test]
    fn words_are_joined_and_separated_as_they_are_shown() {
        let word = "<w:p><w:t>bud</w:t><w:t>get</w:t><w:tab/><w:delText>no</w:delText><w:t>R&amp;&#68;</w:t></w:p>";
        assert_eq!(runs(word), "budget\tR&D\n");
        let ruby = "<w:rt><w:t>とう</w:t></w:rt><w:t>東</w:t><w:rt><w:t>きょう</w:t></w:rt><w:t>京</w:t>";
        assert_eq!(runs(ruby), "東京");
        assert_eq!(runs("<hp:p><hp:t>회의<hp:lineBreak/>기록</hp:t></hp:p><hp:p><hp:t"), "회의 기록\n");
    }

    #[test]
    fn open_documents_have_dates_sheet_names_and_footers() {
        let letter = "<text:tracked-changes><text:p>no</text:p></text:tracked-changes><table:table table:name='no'/>\
                      <text:h>a<text:span>b</text:span><text:s/>c</text:h><text:p><text:date>1 May</text:date></text:p>";
        assert_eq!(read(|text| append_open_document(letter, true, text)), "ab c\n1 May\n");
        let sheet = "<office:spreadsheet><table:table table:name='Q1'><table:table-row><table:table-cell><text:p>jar</text:p>\
                     </table:table-cell><table:table-cell office:date-value='2026-03-14'><text:p>14.03.26</text:p>\
                     </table:table-cell></table:table-row>";
        assert_eq!(read(|text| append_open_document(sheet, true, text)), "Q1\njar\t14.03.26\t(2026-03-14)\n");
        let styles = "<text:p>no</text:p><style:header style:display='false'><text:p>no</text:p></style:header>\
                      <style:footer><text:p>Draft</text:p></style:footer>";
        assert_eq!(read(|text| append_open_document(styles, false, text)), "Draft\n");
    }

    #[test]
    fn a_footer_on_a_master_slide_is_read_but_not_its_placeholders() {
        let master =
            "<p:sp><p:ph type='title'/><a:p><a:t>Click</a:t></a:p></p:sp><p:sp><a:p><a:t>Draft</a:t></a:p></p:sp>";
        assert_eq!(read(|text| append_runs(master, false, text)), "Draft\n");
        let styles = "<draw:frame draw:layer='backgroundobjects'><text:p>Draft<text:page-number>no</text:page-number></text:p>\
                      </draw:frame><draw:frame draw:layer='backgroundobjects' presentation:class='title'>\
                      <text:p>Click</text:p></draw:frame>";
        assert_eq!(read(|text| append_open_document(styles, false, text)), "Draft\n");
    }

    #[test]
    fn entities_are_not_expanded() {
        assert_eq!(runs(r#"<!DOCTYPE t [<!ENTITY e "long">]><t>a&e;b</t>"#), "a b");
    }
}
