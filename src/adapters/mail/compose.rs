//! The text of each mail, in English and in Korean (translated by a language model).
//!
//! Invariant: whatever a name contains, it cannot add a line or reorder text.

use onggi_metadata::mail::{MailKind, MailLanguage};
use serde::{Deserialize, Serialize};

use crate::alarm_advice;

/// The page that opens mailed links. The token is in the URL's fragment, which browsers do not send to any server.
pub const LINK_PAGE: &str = "/mail#";

const SUBJECT_CHARS_MAX: usize = 150;
const LINE_CHARS_MAX: usize = 2000;

/// An event that a mail reports. It waits in the outbox as encrypted JSON, so the names of variants and fields must
/// never change. Each `link` is a path on the web port.
#[derive(Clone, Serialize, Deserialize)]
pub enum Note {
    Invitation { link: String },
    Password { link: String },
    Address { link: String },
    PasswordSet,
    Share { by: String, file: String },
    Space { name: String },
    Upload { folder: String, file: String, link: String },
    Mention { by: String, file: String, text: String, link: String },
    Offer { by: String, folder: String },
    FullSpace { space: String, percent: u64, link: String },
    AlarmRaised { host: u64, name: String, text: String, time: String },
    AlarmOver { host: u64, name: String, time: String },
    Test,
}

/// The subject and the plain-text body of a mail.
pub struct MailContent {
    pub subject: String,
    pub body: String,
}

pub struct MailComposer<'a> {
    pub user: &'a str,
    pub language: MailLanguage,
    /// The origin at which the recipient's browser reaches the web page.
    pub origin: &'a str,
}

/// Returns the text as one line of `chars_max` characters at most, without the characters that reorder text.
pub fn sanitize_line(text: &str, chars_max: usize) -> String {
    let sanitize = |character: char| match character {
        '\u{2028}' | '\u{2029}' => ' ',
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => '\u{fffd}',
        _ if character.is_control() => ' ',
        _ => character,
    };
    let is_cut = text.chars().nth(chars_max).is_some();
    text.chars().take(chars_max - usize::from(is_cut)).map(sanitize).chain(is_cut.then_some('…')).collect()
}

impl MailComposer<'_> {
    /// Composes the mail for these notes. `unlisted` is the kind and number of further events, which are only counted.
    pub fn compose(&self, notes: &[Note], unlisted: Option<(MailKind, u64)>) -> MailContent {
        let origin = self.origin;
        let mut paragraphs: Vec<Vec<String>> = notes.iter().map(|note| self.paragraph(note)).collect();
        paragraphs.extend(unlisted.map(|(kind, count)| self.count_paragraph(kind, count)));
        let more = unlisted.map_or(0, |(_, count)| count);
        let heading = paragraphs.first().and_then(|lines| lines.first());
        // Mail programs would decode an encoded word (RFC 2047) that a name contains.
        let mut subject = sanitize_line(&heading.map_or("", String::as_str).replace("=?", "= ?"), SUBJECT_CHARS_MAX);
        let others = if notes.is_empty() { 0 } else { notes.len() as u64 - 1 + more };
        if others > 0 {
            subject += &self.localized(format!(" (and {others} more)"), format!(" 외 {others}건"));
        }
        let is_transactional = matches!(
            notes.first(),
            Some(
                Note::Invitation { .. } | Note::Password { .. } | Note::Address { .. } | Note::PasswordSet | Note::Test
            )
        );
        if !is_transactional {
            let english = "Choose which mail you get:";
            let korean = "받을 메일을 선택할 수 있습니다:";
            paragraphs.push(vec![self.localized(english, korean), format!("{origin}/settings/mail")]);
        }
        let text = |lines: &Vec<String>| {
            lines.iter().map(|text| sanitize_line(text, LINE_CHARS_MAX) + "\n").collect::<String>()
        };
        MailContent { subject, body: paragraphs.iter().map(text).collect::<Vec<_>>().join("\n") }
    }

    fn localized(&self, english: impl Into<String>, korean: impl Into<String>) -> String {
        match self.language {
            MailLanguage::English => english.into(),
            MailLanguage::Korean => korean.into(),
        }
    }

    /// Returns the paragraph about events that are only counted. A mail may contain nothing else, so it names their
    /// kind and links to a page that shows them.
    fn count_paragraph(&self, kind: MailKind, count: u64) -> Vec<String> {
        let (english, korean, page) = match kind {
            MailKind::Shares => ("shares", "공유", "/with-me"),
            MailKind::Uploads => ("uploads", "업로드", "/recent"),
            MailKind::Mentions => ("mentions", "언급", "/mentions"),
            MailKind::Alarms => ("changes of alarms", "경보 변동", "/server/cluster"),
            _ => ("events", "알림", "/"),
        };
        vec![
            self.localized(format!("More {english}: {count}"), format!("그 밖의 {korean}: {count}건")),
            format!("{}{page}", self.origin),
        ]
    }

    /// Returns the lines for one note. The first line also serves as the subject.
    fn paragraph(&self, note: &Note) -> Vec<String> {
        let user = self.user;
        let origin = self.origin;
        let ignore_hint =
            || self.localized("If you did not ask for this, do nothing.", "요청한 적이 없다면 이 메일을 무시하세요.");
        match note {
            Note::Invitation { link } => vec![
                self.localized("You are invited to Onggi", "Onggi에 초대되었습니다"),
                self.localized(
                    format!("Your user name is {user}. Choose your password within seven days:"),
                    format!("사용자 이름은 {user}입니다. 7일 안에 비밀번호를 정하세요:"),
                ),
                format!("{origin}{link}"),
            ],
            Note::Password { link } => vec![
                self.localized("Choose a new password", "새 비밀번호를 정하세요"),
                self.localized(
                    format!("This link sets the password of {user}. It works once, within an hour:"),
                    format!("{user} 계정의 비밀번호를 정하는 링크입니다. 한 시간 안에 한 번만 쓸 수 있습니다:"),
                ),
                format!("{origin}{link}"),
                ignore_hint(),
            ],
            Note::Address { link } => vec![
                self.localized("Confirm your address", "메일 주소를 확인하세요"),
                self.localized(
                    format!("To get the mail of the user {user} at this address, open this link within a day:"),
                    format!("{user} 계정의 메일을 이 주소로 받으려면 하루 안에 링크를 여세요:"),
                ),
                format!("{origin}{link}"),
                ignore_hint(),
            ],
            Note::PasswordSet => vec![
                self.localized("Your password was changed", "비밀번호가 변경되었습니다"),
                self.localized(
                    format!("A mailed link has set the password of {user}. If that was not you, tell your admin."),
                    format!("메일로 보낸 링크로 {user} 계정의 비밀번호가 변경되었습니다. 본인이 아니라면 관리자에게 알리세요."),
                ),
            ],
            Note::Share { by, file } => vec![
                self.localized(
                    format!("{by} shared “{file}” with you"),
                    format!("{by} 님이 “{file}” 항목을 공유했습니다"),
                ),
                format!("{origin}/with-me"),
            ],
            Note::Space { name } => vec![
                self.localized(
                    format!("You were added to the space “{name}”"),
                    format!("“{name}” 팀 공간의 구성원이 되었습니다"),
                ),
                format!("{origin}/with-me"),
            ],
            Note::Upload { folder, file, link } => vec![
                self.localized(format!("New upload in “{folder}”"), format!("“{folder}” 폴더에 파일이 올라왔습니다")),
                format!("> {file}"),
                format!("{origin}{link}"),
            ],
            Note::Mention { by, file, text, link } => vec![
                self.localized(
                    format!("{by} mentioned you on “{file}”"),
                    format!("{by} 님이 “{file}”에서 나를 언급했습니다"),
                ),
                format!("> {text}"),
                format!("{origin}{link}"),
            ],
            Note::Offer { by, folder } => vec![
                self.localized(
                    format!("{by} offers you the folder “{folder}”"),
                    format!("{by} 님이 “{folder}” 폴더를 넘겨주려고 합니다"),
                ),
                self.localized("Accept or decline it within 14 days:", "14일 안에 수락하거나 거절하세요:"),
                format!("{origin}/drive"),
            ],
            Note::FullSpace { space, percent, link } => vec![
                self.localized(
                    format!("The space “{space}” is too full for an upload"),
                    format!("“{space}” 팀 공간의 용량이 부족해 파일을 올리지 못했습니다"),
                ),
                self.localized(
                    format!("It uses {percent}% of its quota. Empty its trash, or ask your admin for a larger quota."),
                    format!("할당량의 {percent}%를 쓰고 있습니다. 휴지통을 비우거나 관리자에게 할당량을 늘려 달라고 요청하세요."),
                ),
                format!("{origin}{link}"),
            ],
            Note::AlarmRaised { host, name, text, time } => {
                let heading = self.localized(format!("Alarm on machine {host}: {name}"), format!("장비 {host} 경보: {name}"));
let advice = if self.language == MailLanguage::Korean { alarm_advice::korean(name) } else { None };
                let mut lines = vec![heading];
                lines.extend(advice.map(str::to_owned));
                lines.extend([format!("{time} {text}"), format!("{origin}/server/cluster")]);
                lines
            }
            Note::AlarmOver { host, name, time } => vec![
                self.localized(format!("Alarm over on machine {host}: {name}"), format!("장비 {host} 경보 해제: {name}")),
                time.clone(),
            ],
            Note::Test => vec![
                self.localized("A test from Onggi", "Onggi 테스트 메일"),
                self.localized("Mail works. Its links lead here:", "메일이 전송됩니다. 링크는 이 주소로 연결됩니다:"),
                format!("{origin}/"),
            ],
        }
    }
}

#[cfg(test)]
mod tests {
    use onggi_metadata::mail::{MailKind, MailLanguage};

    use crate::compose::{MailComposer, Note, SUBJECT_CHARS_MAX};

    const ANN: MailComposer<'static> =
        MailComposer { user: "ann", language: MailLanguage::English, origin: "https://a.example" };

    fn mention(file: &str, text: &str) -> Note {
        Note::Mention { by: "ben".into(), file: file.into(), text: text.into(), link: "/drive".into() }
    }

    #[test]
    fn names_are_escaped() {
        let letter = ANN.compose(
            &[mention("a\r\nBcc: \u{202e}=?utf-8?q?x?=", "see\nhttps://b.example")],
            Some((MailKind::Mentions, 2)),
        );
        assert_eq!(letter.subject, "ben mentioned you on “a  Bcc: \u{fffd}= ?utf-8?q?x?=” (and 2 more)");
        let lines: Vec<&str> = letter.body.lines().skip(1).take(4).collect();
        assert_eq!(lines, ["> see https://b.example", "https://a.example/drive", "", "More mentions: 2"]);
    }

    #[test]
    fn a_korean_alarm_has_advice_before_its_details() {
        let name = "OnggiDriveFull, disk 2".to_owned();
        let notes = [Note::AlarmRaised { host: 1, name, text: "it is full".into(), time: "noon".into() }];
        let korean = MailComposer { language: MailLanguage::Korean, ..ANN }.compose(&notes, None);
        let lines: Vec<&str> = korean.body.lines().skip(1).take(2).collect();
        assert_eq!(lines, ["디스크가 가득 찼습니다. 디스크를 추가하거나 데이터를 삭제하세요.", "noon it is full"]);
        assert_eq!(ANN.compose(&notes, None).body.lines().nth(1), Some("noon it is full"));
    }

    #[test]
    fn every_mail_has_a_short_subject() {
        assert_eq!(ANN.compose(&[mention(&"옹".repeat(255), "")], None).subject.chars().count(), SUBJECT_CHARS_MAX);
        assert_eq!(ANN.compose(&[], Some((MailKind::Shares, 5))).subject, "More shares: 5");
    }
}
