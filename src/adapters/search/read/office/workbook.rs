//! Reads an Excel workbook as it is shown: the names of its sheets, each row as a line with formatted numbers and
//! dates, and the headers and footers.

use std::collections::HashMap;

use crate::read::office::number_format::{self, Epoch};
use crate::read::office::xml::{self, Node, attribute};
use crate::read::{TEXT_BYTES_MAX, Text};
use crate::words::PARAGRAPH;

#[derive(Default)]
pub(super) struct Workbook {
    epoch: Epoch,
    /// The code of the number format of each cell style.
    styles: Vec<String>,
    /// The shared strings, and whether a cell that was read has used them.
    strings: Vec<(String, bool)>,
    /// The room that the unused strings need. Rows leave it free, so that the limit cuts off numbers and not words.
    unused_bytes: usize,
}

#[derive(Default)]
struct Cell {
    kind: String,
    style: usize,
    value: String,
}

impl Workbook {
    pub(super) fn read_sheet_names(&mut self, xml: &str, text: &mut Text) {
        xml::walk(xml, &mut |node| match node {
            Node::Start("workbookPr", start)
                if matches!(attribute(start, "date1904").as_deref(), Some("1" | "true")) =>
            {
                self.epoch = Epoch::Year1904;
            }
            Node::Start("sheet", start) => {
                text.push(&attribute(start, "name").unwrap_or_default());
                text.separate(PARAGRAPH);
            }
            _ => {}
        });
    }

    pub(super) fn read_styles(&mut self, xml: &str) {
        let mut codes = HashMap::<String, String>::new();
        let mut is_in_cell_styles = false;
        xml::walk(xml, &mut |node| match node {
            Node::Start("numFmt", start) => {
                codes.extend(attribute(start, "numFmtId").zip(attribute(start, "formatCode")))
            }
            Node::Start("cellXfs", _) => is_in_cell_styles = true,
            Node::End("cellXfs") => is_in_cell_styles = false,
            Node::Start("xf", start) if is_in_cell_styles => {
                let id = attribute(start, "numFmtId").unwrap_or_default();
                let built_in = || number_format::built_in(id.parse().unwrap_or(0)).to_owned();
                self.styles.push(codes.get(&id).cloned().unwrap_or_else(built_in));
            }
            _ => {}
        });
    }

    pub(super) fn read_strings(&mut self, xml: &str) {
        let mut string = String::new();
        let mut is_in_text = false;
        xml::walk(xml, &mut |node| match node {
            Node::Start("t", _) => is_in_text = true,
            Node::End("t") => is_in_text = false,
            Node::Text(piece) if is_in_text => string.push_str(piece),
            Node::End("si") => {
                let shown = cell_text(&std::mem::take(&mut string));
                self.unused_bytes += shown.len() + PARAGRAPH.len_utf8();
                self.strings.push((shown, false));
            }
            _ => {}
        });
    }

    pub(super) fn read_sheet(&mut self, xml: &str, text: &mut Text) {
        let is_margin = |name: &str| name.ends_with("Header") || (name.ends_with("Footer") && name != "headerFooter");
        let mut cell = Cell::default();
        let mut is_in_value = false;
        xml::walk(xml, &mut |node| match node {
            Node::Start("c", start) => {
                let style = attribute(start, "s").and_then(|style| style.parse().ok()).unwrap_or(0);
                cell = Cell { kind: attribute(start, "t").unwrap_or_default(), style, value: String::new() };
            }
            Node::Start(name, _) if matches!(name, "v" | "t") || is_margin(name) => is_in_value = true,
            Node::Text(piece) if is_in_value => cell.value.push_str(piece),
            Node::End("v" | "t") => is_in_value = false,
            Node::End("c") => self.append_cell(&std::mem::take(&mut cell), text),
            Node::End("row") => text.separate(PARAGRAPH),
            Node::End(name) if is_margin(name) => {
                is_in_value = false;
                text.push(&margin_text(&std::mem::take(&mut cell).value));
                text.separate(PARAGRAPH);
            }
            _ => {}
        });
    }

    fn append_cell(&mut self, cell: &Cell, text: &mut Text) {
        if cell.value.is_empty() {
            return;
        }
        if text.text.len() + self.unused_bytes + cell.value.len() > TEXT_BYTES_MAX {
            text.is_cut = true;
            return;
        }
        match cell.kind.as_str() {
            "s" => {
                let index = cell.value.trim().parse::<usize>().ok();
                let Some((string, is_used)) = index.and_then(|index| self.strings.get_mut(index)) else { return };
                if !std::mem::replace(is_used, true) {
                    self.unused_bytes -= string.len() + PARAGRAPH.len_utf8();
                }
                text.push(string);
            }
            "" | "n" => {
                let code = self.styles.get(cell.style).map_or("", String::as_str);
                text.push(&number_format::shown(&cell.value, code, self.epoch));
            }
            "b" => text.push(if cell.value == "0" { "FALSE" } else { "TRUE" }),
            _ => text.push(&cell_text(&cell.value)),
        }
        text.separate('\t');
    }

    pub(super) fn append_unused_strings(&self, text: &mut Text) {
        for (string, _) in self.strings.iter().filter(|(_, is_used)| !is_used) {
            text.push(string);
            text.separate(PARAGRAPH);
        }
    }
}

/// Puts the lines of a cell on the line of its row. Excel writes a carriage return as `_x000D_`.
fn cell_text(value: &str) -> String {
    value.replace("_x000D_", "").replace('\n', " ")
}

/// Removes the codes from a header or footer, such as `&L`, `&12`, `&KFF0000` and `&"Arial,Bold"`.
fn margin_text(coded: &str) -> String {
    let mut text = String::new();
    let mut rest = coded;
    while let Some((before, code)) = rest.split_once('&') {
        text.push_str(before);
        let mut characters = code.chars();
        let first = characters.next();
        rest = characters.as_str();
        match first {
            Some('&') => text.push('&'),
            Some('"') => rest = rest.split_once('"').map_or("", |(_, after)| after),
            Some('K') => rest = rest.get(6..).unwrap_or_default(),
            Some('0'..='9') => rest = rest.trim_start_matches(|digit: char| digit.is_ascii_digit()),
            Some('B' | 'I' | 'U' | 'E' | 'S' | 'X' | 'Y') => {}
            _ => text.push(' '),
        }
    }
    text + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_a_line_with_its_strings_dates_and_numbers() {
        let mut workbook = Workbook::default();
        let mut text = Text::default();
        workbook.read_sheet_names("<sheets><sheet name='R&amp;D'/></sheets>", &mut text);
        workbook.read_styles(
            "<numFmt numFmtId='164' formatCode='0.00'/><cellStyleXfs><xf numFmtId='9'/></cellStyleXfs>\
             <cellXfs><xf numFmtId='0'/><xf numFmtId='14'/><xf numFmtId='164'/></cellXfs>",
        );
        workbook.read_strings("<si><t>unused</t></si><si><r><t>ki</t></r><r><t>ln</t></r><rPh><t>no</t></rPh></si>");
        workbook.read_sheet(
            "<row><c t='s'><v>1</v></c><c s='1'><v>46095</v></c><c s='2'><f>A1</f><v>9.9</v></c><c s='1'/></row>\
             <row><c t='inlineStr'><is><t>jar</t></is></c></row>\
             <headerFooter><oddFooter>&amp;\"Arial,Bold\"&amp;12&amp;KFF0000Draft&amp;R&amp;&amp;</oddFooter></headerFooter>",
            &mut text,
        );
        workbook.append_unused_strings(&mut text);
        assert_eq!(text.lines(), "R&D\nkiln\t2026-03-14\t9.90\njar\nDraft &\nunused\n");
    }
}
