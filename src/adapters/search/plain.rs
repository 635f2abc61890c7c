//! Decodes plain text files, guessing their encoding in linear time.

use encoding_rs::{EUC_KR, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

/// Returns the decoded text, which is empty for a binary file. The bytes may end in the middle of a character.
pub fn text(bytes: &[u8]) -> String {
    // `decode` follows a byte order mark, if there is one.
    encoding_of(bytes).map_or_else(String::new, |encoding| encoding.decode(bytes).0.into_owned())
}

fn encoding_of(bytes: &[u8]) -> Option<&'static Encoding> {
    if let Some((encoding, _)) = Encoding::for_bom(bytes) {
        return Some(encoding);
    }
    if bytes.contains(&0) {
        // Exports and logs may be padded with zeros. Binary files have other control characters, too.
        let wide = detect_utf_16(bytes);
        let controls = bytes.iter().filter(|byte| matches!(**byte, 1..=8 | 14..=26)).count();
        if wide.is_some() || controls * 100 > bytes.len() {
            return wide;
        }
    }
    let non_ascii = bytes.iter().filter(|byte| !byte.is_ascii()).count();
    let is_cut = |error: std::str::Utf8Error| error.error_len().is_none() && bytes.len() >= crate::TEXT_BYTES_MAX;
    let invalid = || bytes.utf8_chunks().map(|chunk| chunk.invalid().len()).sum::<usize>();
    if std::str::from_utf8(bytes).err().is_none_or(is_cut) || invalid() * 10 < non_ascii {
        return Some(UTF_8);
    }
    // The web's EUC-KR is CP949, and its Windows-1252 includes Latin-1.
    Some(if 4 * common_syllables(bytes) > non_ascii { EUC_KR } else { WINDOWS_1252 })
}

/// Detects UTF-16 without a byte order mark. Spaces and Latin letters all have their zero byte in the same position,
/// and no character has two zero bytes.
fn detect_utf_16(bytes: &[u8]) -> Option<&'static Encoding> {
    let units = bytes.as_chunks::<2>().0;
    let zeros = |half: usize| units.iter().filter(|unit| unit[half] == 0).count();
    let first = zeros(0);
    let second = zeros(1);
    let is_text = !units.contains(&[0, 0]) && first.max(second) > (units.len() / 10).max(4 * first.min(second));
    is_text.then_some(if first > second { UTF_16BE } else { UTF_16LE })
}

/// Counts the byte pairs that are Hangul syllables in KS X 1001. Western text rarely has two accented letters in a row.
fn common_syllables(mut bytes: &[u8]) -> usize {
    let mut count = 0;
    while let [first, second, ..] = bytes {
        count += usize::from((0xB0..=0xC8).contains(first) && (0xA1..=0xFE).contains(second));
        bytes = &bytes[if first.is_ascii() { 1 } else { 2 }..];
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert_eq!(text(&EUC_KR.encode(korean).0), korean);
        for bytes in [WINDOWS_1252.encode(western).0.into_owned(), little(western), big(western)] {
            assert_eq!(text(&bytes), western);
        }
        assert_eq!(text(b"caf\xe9"), "café");
        assert_eq!(text(b"kiln\0\0\0\0jar"), "kiln\0\0\0\0jar");
        assert_eq!(text(&[korean.as_bytes(), b"\xff"].concat()), format!("{korean}\u{fffd}"));
        assert_eq!(text(b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR"), "");
    }
}
