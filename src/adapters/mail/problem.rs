//! The problems of sending mail, as the outbox stores them: `ADDRESS: WHY`, where the address is that of the server or
//! of the recipient. The stored format has only this text, and `lettre` tells most of its errors apart only by their
//! text, so `diagnose` parses a problem to give it its reason.
//!
//! Invariant: Onggi's own sentences are compared with what the code that writes them returns, so they may be reworded.

use std::time::Duration;

use onggi_formats::reason::{Message, Reason};
use onggi_formats::text::Unreadable;
use onggi_outbound::quoted;

use crate::compose::LINK_PAGE;

pub const UNDECRYPTABLE: &str = "the mail cannot be decrypted";

pub fn no_response(time: Duration) -> String {
    format!("no response within {} s", time.as_secs())
}

/// Formats a problem with a server or a recipient. It removes mailed links, which are secrets and which a spam filter
/// may quote in its reply.
pub fn describe(address: &str, why: &str) -> String {
    let words: Vec<&str> = why.split_whitespace().filter(|word| !word.contains(LINK_PAGE)).collect();
    format!("{address}: {}", quoted(&words.join(" ")))
}

/// Parses a text that `describe` has returned.
pub fn diagnose(problem: &str) -> Message {
    match problem.split_once(": ") {
        Some((address, why)) if !address.contains(' ') => {
            let cause = Message::new(why.to_owned(), own_reason(why).or_else(|| lettre_reason(why)));
            Reason::FailedAt { address: address.to_owned(), cause }.message(problem)
        }
        _ => problem.into(),
    }
}

fn own_reason(why: &str) -> Option<Reason> {
    if why == UNDECRYPTABLE {
        return Some(Reason::MailUndecryptable);
    }
    if let Some(seconds) = first_number(why)
        && why == no_response(Duration::from_secs(seconds))
    {
        return Some(Reason::NoResponse { seconds });
    }
    // This is the form of `onggi_outbound::read_secret`, as a test checks.
    let (path, cause) = why.strip_prefix("read ")?.split_once(": ")?;
    let line = first_number(cause).unwrap_or(0) as usize;
    let faults = [Unreadable::NotUtf8 { line }, Unreadable::BrokenUtf16, Unreadable::Binary, Unreadable::RichText];
    let known = faults.into_iter().map(Message::from).find(|fault| fault.text == cause);
    Some(Reason::CannotReadFile { path: path.to_owned(), cause: known.unwrap_or_else(|| cause.into()) })
}

fn lettre_reason(why: &str) -> Option<Reason> {
    let after = |beginning: &str| why.strip_prefix(beginning).map(str::to_owned);
    let reasons = [
        after("Connection error: ").map(|cause| Reason::CannotConnect { cause }),
        after("network error: ").map(|cause| Reason::NetworkError { cause }),
        after("tls error: ").map(|cause| Reason::TlsError { cause }),
        after("response error: ").map(|cause| Reason::SmtpInvalidResponse { cause }),
        after("transient error ").map(|response| Reason::SmtpTransientError { response }),
        after("permanent error ").map(|response| Reason::SmtpPermanentError { response }),
        after("internal client error: STARTTLS is not supported").and(Some(Reason::SmtpNoStartTls)),
        after("internal client error: No compatible authentication").and(Some(Reason::SmtpNoAuthentication)),
    ];
    reasons.into_iter().flatten().next()
}

fn first_number(text: &str) -> Option<u64> {
    text.split(' ').find_map(|word| word.parse().ok())
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use onggi_formats::language::Language::{English, Korean};
    use onggi_formats::text::Unreadable;
    use onggi_outbound::read_secret;

    use super::{UNDECRYPTABLE, describe, diagnose, no_response};

    #[test]
    fn a_stored_problem_is_translated_and_keeps_quoted_server_text() {
        let not_utf8 = format!("read /p: {}", Unreadable::NotUtf8 { line: 3 });
        let problems = [
            (describe("[::1]:25", &no_response(Duration::from_secs(20))), "[::1]:25: 20초 안에 응답이 없습니다."),
            (describe("a@b.kr", UNDECRYPTABLE), "a@b.kr: 메일을 복호화할 수 없습니다."),
            (describe("a@b.kr", "permanent error (550): no"), "a@b.kr: 메일 서버가 거부했습니다 (550): no"),
            (describe("b:25", &not_utf8), "b:25: /p 파일을 읽을 수 없습니다: 3번째 줄이 UTF-8이 아닙니다."),
            (describe("b:25", "something new"), "b:25: something new"),
        ];
        for (problem, korean) in problems {
            assert_eq!(English.diagnosis(&diagnose(&problem)), problem);
            assert!(Korean.diagnosis(&diagnose(&problem)).starts_with(korean), "{problem}");
        }
    }

    #[tokio::test]
    async fn an_unreadable_password_file_keeps_its_reason() {
        let error = read_secret(Path::new("/no/such/file")).await.unwrap_err();
        let said = Korean.diagnosis(&diagnose(&describe("b:25", &error.text)));
        assert_eq!(said, format!("b:25: {}", Korean.diagnosis(&error)));
        assert!(said.contains("파일을 읽을 수 없습니다"), "{said}");
    }
}
