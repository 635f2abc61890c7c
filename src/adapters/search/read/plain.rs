//! Decodes plain text, in linear time and piece by piece. The encoding is guessed from the bytes that follow the first
//! character outside ASCII, wherever in the file that is.

use std::ops::Range;

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{
    BIG5, EUC_KR, Encoding, ISO_2022_JP, SHIFT_JIS, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1251, WINDOWS_1252,
};

use crate::read::{HEAD_BYTES, Text};

/// The encoding is guessed from this many bytes.
const WINDOW_BYTES: usize = 256 << 10;
/// The window begins this many bytes early, because the guess weighs the letters before an accent.
const LEAD_BYTES: usize = 16;
/// The detector is slow, so it gets only the lines with characters outside ASCII, and only this much of them.
const SAMPLE_BYTES_MAX: usize = 32 << 10;
const ESCAPE: u8 = 0x1B;

/// Decodes a range of a file's text from the file's bytes, and keeps only that range in memory.
pub struct Decoder {
    wanted: Range<usize>,
    /// `None` while the encoding is not known.
    decoder: Option<encoding_rs::Decoder>,
    undecoded: Vec<u8>,
    /// The bytes of text so far, including those before the range.
    decoded_bytes: usize,
    text: String,
}

impl Decoder {
    /// `head` is the beginning of the file, which must be pushed like the rest.
    pub fn new(head: &[u8], wanted: Range<usize>) -> Self {
        let decoder = unicode_encoding(head).map(Encoding::new_decoder_with_bom_removal);
        Self { wanted, decoder, undecoded: Vec::new(), decoded_bytes: 0, text: String::new() }
    }

    /// Returns how many bytes of the file are enough. UTF-16 has two bytes for a letter.
    pub fn source_bytes_max(&self) -> u64 {
        (2 * self.wanted.end + 2 * WINDOW_BYTES) as u64
    }

    pub fn is_full(&self) -> bool {
        self.decoded_bytes > self.wanted.end
    }

    pub fn push(&mut self, bytes: &[u8]) {
        self.undecoded.extend_from_slice(bytes);
        if self.decoder.is_none() {
            let ascii: Vec<u8> = self.undecoded.drain(..window_start(&self.undecoded)).collect();
            self.keep(&String::from_utf8_lossy(&ascii));
        }
        if self.decoder.is_some() || self.undecoded.len() >= WINDOW_BYTES {
            self.decode(false);
        }
    }

    /// Returns the range of the text, and the name of its encoding in browsers.
    pub fn finish(mut self) -> (Text, &'static str) {
        let encoding = self.decode(true);
        (Text { is_cut: self.is_full(), text: self.text }, encoding.name())
    }

    fn decode(&mut self, is_last: bool) -> &'static Encoding {
        let bytes = std::mem::take(&mut self.undecoded);
        let decoder = self.decoder.get_or_insert_with(|| guess(&bytes, None).new_decoder_without_bom_handling());
        let mut piece = String::with_capacity(decoder.max_utf8_buffer_length(bytes.len()).unwrap_or_default());
        let _ = decoder.decode_to_string(&bytes, &mut piece, is_last);
        let encoding = decoder.encoding();
        self.keep(&piece);
        encoding
    }

    fn keep(&mut self, piece: &str) {
        let [start, end] = [self.wanted.start, self.wanted.end]
            .map(|offset| piece.floor_char_boundary(offset.saturating_sub(self.decoded_bytes)));
        self.text.push_str(&piece[start..end]);
        self.decoded_bytes += piece.len();
    }
}

/// Decodes a whole file. A declared encoding counts unless the bytes are Unicode, because programs that convert a file
/// seldom change what it declares.
pub(super) fn decode(bytes: &[u8], declared: Option<&'static Encoding>) -> String {
    let encoding = unicode_encoding(bytes).unwrap_or_else(|| guess(&bytes[window_start(bytes)..], declared));
    encoding.decode_with_bom_removal(bytes).0.into_owned()
}

/// Returns the name in browsers of the encoding in which the search would read a text that begins with `bytes`.
pub fn encoding_name(bytes: &[u8]) -> &'static str {
    unicode_encoding(bytes).unwrap_or_else(|| guess(&bytes[window_start(bytes)..], None)).name()
}

/// Decodes the ASCII in the beginning of a file, which is enough to tell its format.
pub(super) fn preview(head: &[u8]) -> String {
    unicode_encoding(head).unwrap_or(UTF_8).decode_with_bom_removal(head).0.into_owned()
}

pub(super) fn is_binary(head: &[u8]) -> bool {
    if unicode_encoding(head).is_some() {
        return false;
    }
    let zeros = head.iter().filter(|byte| **byte == 0).count();
    // DOS ends a text with the byte 26.
    let controls = head.iter().rev().skip(1).filter(|byte| matches!(**byte, 1..=8 | 14..=26)).count();
    // Exports and logs may be padded with zeros, and some separate their fields with control characters.
    let is_odd = zeros > 0 || std::str::from_utf8(head).is_err_and(|error| error.error_len().is_some());
    let zero_runs = head.windows(2).filter(|pair| pair[0] != 0 && pair[1] == 0).count();
    head.first() == Some(&0) || (is_odd && controls * 100 > head.len()) || (zero_runs > 1 && zeros * 2 > head.len())
}

/// Returns the encoding that a byte order mark names, or that of UTF-16 without a mark. In UTF-16, spaces and Latin
/// letters all have their zero byte in the same position, and no character has two zero bytes.
fn unicode_encoding(bytes: &[u8]) -> Option<&'static Encoding> {
    if let Some((encoding, _)) = Encoding::for_bom(bytes) {
        return Some(encoding);
    }
    let units = bytes[..bytes.len().min(HEAD_BYTES)].as_chunks::<2>().0;
    let zeros = |half: usize| units.iter().filter(|unit| unit[half] == 0).count();
    let first = zeros(0);
    let second = zeros(1);
    let is_text = !units.contains(&[0, 0]) && first.max(second) > (units.len() / 10).max(4 * first.min(second));
    is_text.then_some(if first > second { UTF_16BE } else { UTF_16LE })
}

/// Returns how many of the first bytes are the same in all encodings, less the lead.
fn window_start(bytes: &[u8]) -> usize {
    let first = bytes.iter().position(|byte| !byte.is_ascii() || *byte == ESCAPE);
    first.unwrap_or(bytes.len()).saturating_sub(LEAD_BYTES)
}

fn guess(bytes: &[u8], declared: Option<&'static Encoding>) -> &'static Encoding {
    let window = &bytes[..bytes.len().min(WINDOW_BYTES)];
    let is_whole = window.len() < WINDOW_BYTES;
    let non_ascii = window.iter().filter(|byte| !byte.is_ascii()).count();
    if non_ascii == 0 && window.windows(3).any(|bytes| bytes == b"\x1b$B") {
        return ISO_2022_JP;
    }
    let is_cut = |error: std::str::Utf8Error| error.error_len().is_none() && !is_whole;
    let invalid = || window.utf8_chunks().map(|chunk| chunk.invalid().len()).sum::<usize>();
    if std::str::from_utf8(window).err().is_none_or(is_cut) || invalid() * 10 < non_ascii {
        return UTF_8;
    }
    if let Some(declared) = declared.filter(|declared| declared.output_encoding() != UTF_8) {
        return declared;
    }
    let lines = window.split_inclusive(|byte| *byte == b'\n').filter(|line| !line.is_ascii());
    let sample: Vec<u8> = lines.flatten().copied().take(SAMPLE_BYTES_MAX).collect();
    if is_half_width_kana(&sample) {
        return SHIFT_JIS;
    }
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(&sample, is_whole && sample.len() < SAMPLE_BYTES_MAX);
    let guessed = detector.guess(None, Utf8Detection::Deny);
    if guessed.is_single_byte() && has_only_signs(&sample) {
        return WINDOWS_1252;
    }
    // One or two Korean words are too little for the detector. Russian in capitals has the same bytes, and Big5 has
    // the bytes of CP949's rare syllables only in its extension for Hong Kong.
    let may_be_korean = if guessed == BIG5 {
        sample.iter().any(|byte| (0x81..=0xA0).contains(byte)) && !EUC_KR.decode_without_bom_handling(&sample).1
    } else {
        guessed.is_single_byte() && guessed != WINDOWS_1251 && is_korean(&sample)
    };
    if may_be_korean && non_ascii < 16 { EUC_KR } else { guessed }
}

/// Returns whether all that is outside ASCII are signs like `£` that touch no letter. The detector weighs only letters.
fn has_only_signs(bytes: &[u8]) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_alphabetic() || !byte.is_ascii();
    let mut words = bytes.split(|byte| !is_letter(*byte));
    words.all(|word| word.is_ascii() || matches!(word, [0xA1..=0xBF]))
}

/// Returns whether a text is Shift JIS with words in half-width katakana, as in the files of Japanese banks and in lists
/// of names. The detector takes them for Cyrillic or Chinese.
fn is_half_width_kana(bytes: &[u8]) -> bool {
    let Some(text) = SHIFT_JIS.decode_without_bom_handling_and_without_replacement(bytes) else { return false };
    let is_voiced = |pair: &(char, char)| matches!(pair, ('ｳ' | 'ｶ'..='ﾄ', 'ﾞ') | ('ﾊ'..='ﾎ', 'ﾞ' | 'ﾟ'));
    let marks = text.matches(['ﾞ', 'ﾟ']).count();
    // Chinese and Korean have two bytes for each character, and seldom several marks that all fit. Russian capitals
    // begin at 0xC0.
    let is_only_kana = |word: &[u8]| {
        word.len() >= 3
            && (word.len() % 2 == 1 || marks >= 3)
            && word.iter().all(|byte| (0xA1..=0xDF).contains(byte))
            && word.iter().any(|byte| *byte < 0xC0)
    };
    marks > 0
        && marks == text.chars().zip(text.chars().skip(1)).filter(is_voiced).count()
        && bytes.split(u8::is_ascii).any(is_only_kana)
}

/// Returns whether all that is outside ASCII are words of two or more Hangul syllables in KS X 1001.
fn is_korean(bytes: &[u8]) -> bool {
    bytes
        .split(u8::is_ascii)
        .filter(|word| !word.is_empty())
        .all(|word| word.len() >= 4 && word.chunks(2).all(|syllable| matches!(syllable, [0xB0..=0xC8, 0xA1..=0xFE])))
}

#[cfg(test)]
mod tests {
    use encoding_rs::{GBK, WINDOWS_1250};

    use super::*;

    fn read(bytes: &[u8], wanted: Range<usize>, piece_bytes: usize) -> Text {
        let mut decoder = Decoder::new(bytes, wanted);
        bytes.chunks(piece_bytes).for_each(|piece| decoder.push(piece));
        decoder.finish().0
    }

    fn text(bytes: &[u8]) -> String {
        assert!(!is_binary(bytes));
        let text = decode(bytes, None);
        assert_eq!(read(bytes, 0..1000, 3), Text { text: text.clone(), is_cut: false });
        text
    }

    #[test]
    fn common_text_encodings_are_decoded() {
        let korean = "3월 회의록을 보냅니다, 똠방각하";
        let western = "Ärger über Größe im café";
        let little = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
        let big = |text: &str| text.encode_utf16().flat_map(u16::to_be_bytes).collect::<Vec<u8>>();
        for written in [korean, western] {
            let marked = format!("\u{feff}{written}");
            for bytes in [written.as_bytes().to_vec(), marked.as_bytes().to_vec(), little(&marked), big(&marked)] {
                assert_eq!(text(&bytes), written);
            }
        }
        assert_eq!([text(&little(western)), text(&big(western))], [western; 2]);
        for (encoding, written) in [
            (EUC_KR, korean),
            (EUC_KR, "id,서울"),
            (EUC_KR, "옹기 똠"),
            (WINDOWS_1252, western),
            (WINDOWS_1252, "café"),
            (WINDOWS_1252, "INFORMAÇÕES DA OPERAÇÃO"),
            (WINDOWS_1252, "ÄÖÜ ÄRGER ÜBER ÖL"),
            (WINDOWS_1250, "Łódź, żółć"),
            (WINDOWS_1251, "СЧЕТ НА ОПЛАТУ"),
            (SHIFT_JIS, "氏名,金額\n山田,100"),
            (SHIFT_JIS, "1,ﾔﾏﾀﾞ ﾀﾛｳ,100\r\n2,ｽｽﾞｷ ﾊﾅｺ,200"),
            (SHIFT_JIS, "ｶﾌﾞｼｷｶﾞｲｼｬ ﾔﾏﾀﾞ,山田"),
            (WINDOWS_1252, "£100 TOTAL"),
            (ISO_2022_JP, "請求書です"),
            (GBK, "你好，世界"),
            (BIG5, "預算報告"),
        ] {
            assert_eq!(text(&encoding.encode(written).0), written);
        }
        assert_eq!(text(b"kiln\0\0\0\0jar"), "kiln\0\0\0\0jar");
        assert_eq!(text(&[korean.as_bytes(), b"\xff"].concat()), format!("{korean}\u{fffd}"));
    }

    #[test]
    fn a_range_is_decoded_however_late_the_first_accent_is() {
        let ascii = "1,jar\n".repeat(100_000);
        let bytes = [ascii.as_bytes(), &SHIFT_JIS.encode("請求書です\n").0, ascii.as_bytes()].concat();
        for piece_bytes in [1001, bytes.len()] {
            let text = read(&bytes, ascii.len() - 4..ascii.len() + 10, piece_bytes);
            assert_eq!(text, Text { text: "jar\n請求書".to_owned(), is_cut: true });
        }
    }
}
