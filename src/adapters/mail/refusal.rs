//! Decides whether an answer of the mail server refuses one mail for good, for a while, or until an operator acts.
//! Invariant: a mail is dropped only if the answer blames its recipient or its content. Many servers refuse the client
//! or the sender only in their answer to the recipient or to the content, and each in words of its own.

/// Phrases by which servers blame this client or its sender, whatever status code they choose.
const CLIENT_PHRASES: [&str; 25] = [
    "relaying",
    "relay not permitted",
    "relay access",
    "to relay",
    "rcpthosts",
    "authenticat",
    "not authorized",
    "helo",
    "client host",
    "your ip",
    "listed",
    "spamhaus",
    "sender",
    "sending",
    "send as",
    "sendas",
    "mail from",
    "from address",
    "from header",
    "not verified",
    "spf",
    "dkim",
    "dmarc",
    // Microsoft 365, about the quota and the reputation of the sending account.
    "submission",
    "outbound",
];

const RECIPIENT_PHRASES: [&str; 10] = [
    "recipient",
    "mailbox",
    "no such",
    "user unknown",
    "unknown user",
    "not exist",
    "not found",
    "not local",
    "unrouteable",
    "invalid address",
];

const CONTENT_PHRASES: [&str; 7] = ["spam", "virus", "content", "too large", "too big", "size", "malware"];

/// Enhanced status codes (RFC 3463) for a bad address of the sender.
const SENDER_STATUSES: [&str; 4] = ["4.1.7", "4.1.8", "5.1.7", "5.1.8"];
/// Enhanced status codes (RFC 3463, RFC 7505) for a bad address or mailbox of the recipient.
const RECIPIENT_STATUSES: [&str; 8] = ["5.1.1", "5.1.2", "5.1.3", "5.1.4", "5.1.6", "5.1.10", "5.2.1", "5.2.2"];
/// Enhanced status codes for a message that is too large. All codes in 5.6 also concern the content.
const SIZE_STATUSES: [&str; 2] = ["5.2.3", "5.3.4"];

/// The SMTP step that the server has replied to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Recipient,
    /// The command `DATA`, before the content.
    Data,
    Content,
}

pub struct Refusal<'a> {
    pub stage: Stage,
    pub code: u16,
    pub text: &'a str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A change of the settings, here or on the server, may get the mail through.
    Settings,
    /// The cause is expected to end by itself, like a full mailbox.
    Transient,
    /// No change of the settings would get the mail through.
    Permanent,
}

impl Refusal<'_> {
    pub fn cause(&self, sender: &str, recipient: &str) -> Cause {
        // An address may contain any word.
        let text = self.text.to_lowercase().replace(&recipient.to_lowercase(), "");
        let mentions_any = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));
        let status = text.split(|c: char| !c.is_ascii_digit() && c != '.').find(|word| is_status(word)).unwrap_or("");
        let blames_sender = self.code == 530 || mentions_any(&CLIENT_PHRASES) || text.contains(&sender.to_lowercase());
        if blames_sender || SENDER_STATUSES.contains(&status) {
            return Cause::Settings;
        }
        if self.code < 500 {
            return Cause::Transient;
        }
        let blames_recipient =
            RECIPIENT_STATUSES.contains(&status) || (!status.starts_with("5.7.") && mentions_any(&RECIPIENT_PHRASES));
        let blames_content =
            SIZE_STATUSES.contains(&status) || status.starts_with("5.6.") || mentions_any(&CONTENT_PHRASES);
        match self.stage {
            Stage::Recipient if blames_recipient => Cause::Permanent,
            Stage::Content if blames_recipient || blames_content => Cause::Permanent,
            Stage::Recipient | Stage::Data | Stage::Content => Cause::Settings,
        }
    }
}

fn is_status(word: &str) -> bool {
    (word.starts_with("4.") || word.starts_with("5.")) && word.split('.').count() == 3
}

#[cfg(test)]
mod tests {
    use super::Stage::{Content, Data, Recipient};
    use super::*;

    fn cause((stage, code, text): (Stage, u16, &str)) -> Cause {
        Refusal { stage, code, text }.cause("onggi@example.com", "sender@relay.example")
    }

    #[test]
    fn mail_waits_if_the_settings_may_be_at_fault() {
        let answers = [
            (Recipient, 554, "5.7.1 <a@example.com>: Relay access denied"),
            (Recipient, 550, "5.7.54 SMTP; Unable to accept recipient in non-accepted domain"),
            (Recipient, 550, "relay not permitted"),
            (Recipient, 530, "Must issue a STARTTLS command first"),
            (Recipient, 550, "SMTP authentication is required"),
            (Recipient, 550, "5.1.0 <onggi@example.com>: Sender address rejected: User unknown"),
            (Recipient, 553, "5.1.8 domain does not exist for Onggi@example.com"),
            (Recipient, 553, "5.1.8 Domain not found"),
            (Recipient, 501, "5.1.7 Invalid address"),
            (Content, 554, "5.2.0 STOREDRV.Submission.Exception:OutboundSpamException"),
            (Content, 554, "5.2.2 mailbox full; STOREDRV.Submission.Exception:QuotaExceededException"),
            (Recipient, 550, "Administrative prohibition"),
            (Recipient, 450, "4.1.8 Domain not found"),
            (Data, 554, "5.5.1 no valid recipients"),
            (Content, 554, "Message rejected: Email address is not verified."),
            (Content, 554, "5.2.252 SendAsDenied; the user may not use this mailbox"),
            (Content, 550, "The from address does not match a verified Sender Identity."),
            (Content, 550, "5.7.26 This is spam by the DMARC policy"),
            (Content, 550, "5.4.5 Daily user sending limit exceeded."),
            (Content, 554, "Transaction failed"),
        ];
        for answer in answers {
            assert_eq!(cause(answer), Cause::Settings, "{answer:?}");
        }
        assert_eq!(cause((Recipient, 452, "4.2.2 the mailbox is full")), Cause::Transient);
    }

    #[test]
    fn mail_is_dropped_for_its_recipient_or_content() {
        let answers = [
            (
                Recipient,
                550,
                "5.1.1 <sender@relay.example>: Recipient address rejected: User unknown in relay recipient table",
            ),
            (Recipient, 550, "no such mailbox"),
            (Recipient, 556, "5.1.10 null MX"),
            (Content, 554, "5.7.1 this is spam"),
            (Content, 552, "5.3.4 no room"),
        ];
        for answer in answers {
            assert_eq!(cause(answer), Cause::Permanent, "{answer:?}");
        }
    }
}
