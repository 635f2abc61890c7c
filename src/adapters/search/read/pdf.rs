//! Makes one text of what `pdftotext` prints, in which the words that a page's end cuts are whole.

use crate::read::Text;
use crate::words::{PARAGRAPH, SOFT_HYPHEN};

const PAGE_END: char = '\u{C}';
/// `pdftotext` puts it before a word that is written from the right.
const RIGHT_TO_LEFT_EMBEDDING: char = '\u{202B}';
/// The most lines of headers and footers at each end of a page. Programs draw both before the body, or after it.
const MARGIN_LINES_MAX: usize = 6;
/// Left and right pages may have different headers, so a header comes again within this many pages.
const MARGIN_PERIOD: usize = 2;
/// Lines are repeated from each side of a page's end until they have this many bytes.
const REPEATED_BYTES: usize = 100;

impl Text {
    /// Joins the two texts that `pdftotext` makes of a PDF. The order of drawing keeps vertical text and the cells of
    /// tables together. The order of reading is right for programs that draw in another order, or draw bold text twice.
    /// A page is kept in both orders if they differ. Hebrew and Arabic are drawn backwards, and kept only as read.
    pub fn from_pdf(as_drawn: &Self, as_read: &Self) -> Self {
        let mut text = Self { text: String::new(), is_cut: as_drawn.is_cut };
        let mut read_pages = as_read.text.split(PAGE_END);
        let mut pages = Vec::new();
        let mut other_pages = Vec::new();
        for drawn in as_drawn.text.split(PAGE_END) {
            let read = read_pages.next().unwrap_or(drawn);
            let first = if drawn.contains(RIGHT_TO_LEFT_EMBEDDING) && !as_read.is_cut { read } else { drawn };
            text.push(first);
            text.push("\u{C}");
            pages.push(first);
            if !first.split_whitespace().eq(read.split_whitespace()) {
                other_pages.push(read);
            }
        }
        for passage in (1..pages.len()).filter_map(|next| across_margins(&pages, next)) {
            text.separate(PARAGRAPH);
            text.push(&passage);
        }
        for page in other_pages {
            text.separate(PARAGRAPH);
            text.push(page);
        }
        text
    }
}

/// Returns the lines around the beginning of the page `next` without the footer and the header between them, or `None`
/// if there are neither.
fn across_margins(pages: &[&str], next: usize) -> Option<String> {
    let footer = lines(pages[next - 1]).rev().take(MARGIN_LINES_MAX);
    let footer_lines = footer.take_while(|line| is_margin(pages, next - 1, line)).count();
    let header = lines(pages[next]).take(MARGIN_LINES_MAX);
    let header_lines = header.take_while(|line| is_margin(pages, next, line)).count();
    let mut before = first_lines(lines(pages[next - 1]).rev().skip(footer_lines));
    before.reverse();
    let after = first_lines(lines(pages[next]).skip(header_lines));
    let is_needed = footer_lines + header_lines > 0 && !before.is_empty() && !after.is_empty();
    is_needed.then(|| [before, after].concat().join("\n"))
}

/// Returns whether a line is the number of its page, or is also at an end of a page nearby, with any numbers.
fn is_margin(pages: &[&str], page: usize, line: &str) -> bool {
    if letters(line).next().is_none() {
        return true;
    }
    let nearby = page.saturating_sub(MARGIN_PERIOD)..pages.len().min(page + MARGIN_PERIOD + 1);
    let ends = |other: usize| {
        lines(pages[other]).take(MARGIN_LINES_MAX).chain(lines(pages[other]).rev().take(MARGIN_LINES_MAX))
    };
    // Browsers print each syllable of a hyphenated word as a line, and syllables repeat.
    !line.ends_with(SOFT_HYPHEN)
        && nearby.filter(|other| *other != page).flat_map(ends).any(|other| letters(other).eq(letters(line)))
}

fn lines(page: &str) -> impl DoubleEndedIterator<Item = &str> {
    page.lines().filter(|line| !line.trim().is_empty())
}

fn letters(line: &str) -> impl Iterator<Item = char> {
    line.chars().filter(|character| character.is_alphabetic())
}

fn first_lines<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut taken = Vec::new();
    let mut bytes = 0;
    for line in lines {
        taken.push(line);
        bytes += line.len();
        if bytes >= REPEATED_BYTES {
            break;
        }
    }
    taken
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joined(as_drawn: &str, as_read: &str) -> String {
        let text = |text: &str| Text { text: text.to_owned(), is_cut: false };
        Text::from_pdf(&text(as_drawn), &text(as_read)).lines()
    }

    #[test]
    fn a_page_is_kept_twice_only_if_its_orders_differ() {
        assert_eq!(joined("a b\u{C}d c", "a\n\nb\u{C}c d"), "a b\nd c\n\nc d");
        assert_eq!(joined("\u{202B}ב א", "א ב"), "א ב\n");
    }

    #[test]
    fn headers_and_footers_do_not_split_a_word() {
        let pages = "Report\nour under-\nPage 1 of 3\n\u{C}Kilns\nstanding\n손해\nPage 2 of 3\n\u{C}Report\n- 3 -\n배상\n\u{C}Kilns\nend";
        let text = joined(pages, pages);
        assert!(text.contains("under-\nstanding") && text.contains("손해\n배상"), "{text}");
    }
}
