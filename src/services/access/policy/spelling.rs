//! Handles upper and lower case in the element names of a policy. Amazon S3 and IAM accept only one spelling, and so do
//! these APIs in Onggi. This module provides the hint in their error messages, and corrects the policies that people
//! type for their access keys.

const ELEMENTS: [&str; 12] = [
    "Version",
    "Id",
    "Statement",
    "Sid",
    "Effect",
    "Principal",
    "NotPrincipal",
    "Action",
    "NotAction",
    "Resource",
    "NotResource",
    "Condition",
];
const EFFECTS: [&str; 2] = ["Allow", "Deny"];

fn find_ignoring_case(words: &[&'static str], typed: &str) -> Option<&'static str> {
    words.iter().copied().find(|word| word.eq_ignore_ascii_case(typed))
}

/// Returns a hint to append to an error message about an element or effect. The hint is empty unless the case is wrong.
pub fn hint(typed: &str) -> String {
    let correct_spelling = find_ignoring_case(&ELEMENTS, typed)
        .or_else(|| find_ignoring_case(&EFFECTS, typed))
        .filter(|correct_spelling| *correct_spelling != typed);
    correct_spelling
        .map(|correct_spelling| format!(": case matters, so write {correct_spelling} instead of {typed}"))
        .unwrap_or_default()
}

/// Corrects the case of element names and effects. All other bytes, including those in conditions, stay unchanged.
pub fn with_corrected_case(document: &str) -> String {
    let mut corrected = document.to_owned();
    let mut depth = 0_usize;
    let mut start = None;
    let mut is_escaped = false;
    let mut element = None;
    for (index, byte) in document.bytes().enumerate() {
        match (start, byte) {
            (None, b'{') => depth += 1,
            (None, b'}') => depth = depth.saturating_sub(1),
            (None, b'"') => start = Some(index + 1),
            (Some(from), b'"') if !is_escaped => {
                let typed = &document[from..index];
                let correct_spelling = if document[index + 1..].trim_start().starts_with(':') {
                    element = if depth <= 2 { find_ignoring_case(&ELEMENTS, typed) } else { None };
                    element
                } else {
                    if element == Some("Effect") { find_ignoring_case(&EFFECTS, typed) } else { None }
                };
                corrected.replace_range(from..index, correct_spelling.unwrap_or(typed));
                start = None;
            }
            _ => {}
        }
        is_escaped = byte == b'\\' && !is_escaped;
    }
    corrected
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_elements_and_effects_are_respelled() {
        let rest = r#""Sid": "deny", "Resource": "é\"{action", "Condition": {"StringEquals": {"effect": "allow"}}}]}"#;
        let typed = [r#"{"statement" : [{"EFFECT": "allow", "#, rest].concat();
        assert_eq!(with_corrected_case(&typed), [r#"{"Statement" : [{"Effect": "Allow", "#, rest].concat());
        assert_eq!(["Sids", "Sid"].map(hint), ["", ""]);
    }
}
