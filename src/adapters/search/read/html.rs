//! Reads the text of HTML: no tags, attributes, comments, scripts or styles.

use encoding_rs::Encoding;
use html5gum::{DefaultEmitter, State, Token, Tokenizer};

use crate::read::{HEAD_BYTES, Text};
use crate::words::PARAGRAPH;

const UNSHOWN: &str = "script style template noscript iframe noembed rt rp";
const BLOCKS: &str = "address article aside blockquote body caption center dd details dialog div dl dt fieldset \
                      figcaption figure footer form h1 h2 h3 h4 h5 h6 header hr legend li main menu nav ol option p \
                      pre section select summary table text textarea title tr ul";

/// Returns whether a text in lower case begins like a web page.
pub(super) fn is_html(beginning: &str) -> bool {
    let mut rest = beginning.trim_start();
    // Browsers put a comment before a page that they save.
    while rest.starts_with("<!--") || rest.starts_with("<?xml") {
        let end = if rest.starts_with("<!--") { "-->" } else { "?>" };
        rest = rest.split_once(end).map_or("", |(_, after)| after.trim_start());
    }
    ["<!doctype html", "<html", "<head>", "<body", "<meta ", "<table", "<title>"]
        .iter()
        .any(|start| rest.starts_with(start))
}

pub(super) fn declared_encoding(bytes: &[u8]) -> Option<&'static Encoding> {
    let head = String::from_utf8_lossy(&bytes[..bytes.len().min(HEAD_BYTES)]).to_ascii_lowercase();
    let label = head.split_once("charset=")?.1.trim_start_matches(['"', '\'', ' ']);
    Encoding::for_label_no_replacement(label.split(['"', '\'', ' ', ';', '/', '>']).next()?.as_bytes())
}

pub(super) fn append(html: &str, text: &mut Text) {
    let is_in = |list: &str, name: &[u8]| list.split(' ').any(|known| known.as_bytes() == name);
    let mut emitter = DefaultEmitter::default();
    emitter.naively_switch_states(true);
    let mut unshown = None::<Vec<u8>>;
    let mut is_preformatted = false;
    let mut follows_text = false;
    let mut tokenizer = Tokenizer::new_with_emitter(html, emitter);
    while let Some(Ok(token)) = tokenizer.next() {
        let is_in_sentence = std::mem::replace(&mut follows_text, matches!(token, Token::String(_)));
        let is_empty = matches!(&token, Token::StartTag(tag) if tag.self_closing);
        if is_empty {
            // XHTML and SVG have `<script/>` and `<title/>`, which no end tag follows.
            tokenizer.set_state(State::Data);
        }
        let (name, is_start) = match token {
            Token::StartTag(tag) => (tag.name.0, true),
            Token::EndTag(tag) => (tag.name.0, false),
            Token::String(piece) if unshown.is_none() => {
                let piece = String::from_utf8_lossy(&piece.value.0);
                if is_preformatted {
                    text.push(&piece)
                } else {
                    push_collapsed(&piece, text)
                }
                continue;
            }
            _ => continue,
        };
        if let Some(open) = &unshown {
            // The end tag of a pronunciation may be left out.
            let is_end = if is_start { name == b"rb" } else { name == *open || name == b"ruby" };
            if is_end {
                unshown = None;
            }
            continue;
        }
        match name.as_slice() {
            b"td" | b"th" => text.separate('\t'),
            // Mail programs wrap their lines with it, so a phrase may go on.
            b"br" => text.separate('\n'),
            // A link may begin inside a word, and Japanese has no spaces around it.
            b"a" if is_in_sentence => {}
            // Only styles separate the links of a menu.
            b"a" | b"button" | b"label" | b"img" | b"input"
                if is_start && text.text.ends_with(char::is_alphanumeric) =>
            {
                text.separate(' ');
            }
            block if is_in(BLOCKS, block) => text.separate(PARAGRAPH),
            _ => {}
        }
        if name == b"pre" {
            is_preformatted = is_start;
        }
        if is_start && !is_empty && is_in(UNSHOWN, &name) {
            unshown = Some(name);
        }
        if text.is_full() {
            return;
        }
    }
}

/// Appends text whose white space is collapsed. The end of a line is no space between Chinese or Japanese characters.
fn push_collapsed(piece: &str, text: &mut Text) {
    let is_ideographic = |character: char| ('\u{3000}'..='\u{9FFF}').contains(&character);
    for (number, line) in piece.split('\n').enumerate() {
        let continues =
            number > 0 && text.text.ends_with(is_ideographic) && line.trim_start().starts_with(is_ideographic);
        let line = if continues { line.trim_start() } else { line };
        for (index, word) in line.split([' ', '\t', '\r', '\u{C}']).enumerate() {
            if index > 0 || (number > 0 && !continues) {
                text.separate(' ');
            }
            text.push(word);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::read::{Format, Text};

    #[test]
    fn only_what_a_browser_shows_is_read() {
        let read = |html: &[u8]| Text::extract(html, Format::Html).lines();
        let page = "<title>A</title><style>p{}</style><script>if (a<b) x='</p>'</script><!-- no -->\
                    <p class=no>Bud<b>get</b>\n  R&amp;D caf&eacute;<table><tr><td>1<td>2</table>\
                    <a href=no>x</a><a>y</a><br>预\n  算<ruby>東<rt>とう</ruby>京";
        assert_eq!(read(page.as_bytes()), "A\nBudget R&D café\n1\t2\nx y\n预算東京");
        assert_eq!(read(b"<meta charset='ISO-8859-2'>\xb3"), "ł");
        assert_eq!(read("<meta charset=euc-kr>회의".as_bytes()), "회의");
    }

    #[test]
    fn an_empty_script_or_title_does_not_swallow_the_page() {
        let page = b"<html><head><title/><script src='a.js'/></head><body><p>kiln</p></body></html>";
        assert_eq!(Text::extract(page, Format::Html).lines(), "kiln\n");
    }

    #[test]
    fn old_blocks_end_a_word_and_a_pronunciation_ends_at_the_next_character() {
        let page = "<center>a</center><center>b</center><ruby>漢<rt>かん<rb>字</ruby>";
        assert_eq!(Text::extract(page.as_bytes(), Format::Html).lines(), "a\nb\n漢字");
    }

    #[test]
    fn a_link_does_not_split_a_word() {
        let page = "<p>東京<a href=x>都庁</a>, un<a href=y>break</a>able</p>";
        assert_eq!(Text::extract(page.as_bytes(), Format::Html).lines(), "東京都庁, unbreakable\n");
    }
}
