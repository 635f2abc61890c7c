//! Settings of the mail server.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::section::section;
use crate::setting::{HostPort, Origin, Setting};

section! {
    /// [Mail](../cookbook/mail.md), which is sent by SMTP. Use the same values on all machines.
    MailConfig in "mail" {
        /// The mail server, like `smtp.example.com:587`.
        server: Option<HostPort> = None;
        /// `starttls`, `tls` or `none`. `auto` means `tls` on port 465, `none` on another port of loopback, and
        /// `starttls` otherwise.
        security: Security = Security::Auto;
        /// PEM file with a certificate authority to trust besides the system's.
        ca: Option<PathBuf> = None;
        /// User name for the mail server.
        user: String = String::new();
        /// File with the password for the mail server. It is read for each mail.
        password_file: Option<PathBuf> = None;
        /// The sender, like `Onggi <onggi@example.com>`.
        from: String = String::new();
        /// Address of the web page to which links in mail lead, like `https://drive.example.com`.
        web_origin: Option<Origin> = None;
        /// How long an alarm must have been firing, or have been resolved, before admins get a mail about it.
        alarm_delay: Duration = Duration::from_secs(60);
    }
    problems: |mail| {
        let has_server = mail.server.is_some();
        let checks = [
            (has_server && mail.from.is_empty(), "`mail.server` needs `mail.from`"),
            (has_server && mail.web_origin.is_none(), "`mail.server` needs `mail.web_origin`, where links in mail lead"),
            (
                mail.user.is_empty() == mail.password_file.is_some(),
                "`mail.user` and `mail.password_file` need each other: set both or neither",
            ),
        ];
        checks.into_iter().filter(|(is_wrong, _)| *is_wrong).map(|(_, problem)| problem.into()).collect()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Security {
    Auto,
    StartTls,
    Tls,
    Plain,
}

impl Security {
    /// Returns what `Auto` means for this server.
    pub fn resolve_for(self, server: &HostPort) -> Self {
        let host = server.host().trim_matches(['[', ']']);
        let is_loopback = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
        match self {
            Self::Auto if server.0.ends_with(":465") => Self::Tls,
            Self::Auto if is_loopback => Self::Plain,
            Self::Auto => Self::StartTls,
            chosen => chosen,
        }
    }
}

impl Setting for Security {
    fn parse(text: &str) -> Result<Self, String> {
        let mut known = [Self::Auto, Self::StartTls, Self::Tls, Self::Plain].into_iter();
        let found = known.find(|known| known.text().eq_ignore_ascii_case(text));
        found.ok_or_else(|| "expected `auto`, `starttls`, `tls` or `none`".into())
    }

    fn text(&self) -> String {
        match self {
            Self::Auto => "auto",
            Self::StartTls => "starttls",
            Self::Tls => "tls",
            Self::Plain => "none",
        }
        .into()
    }
}

#[cfg(test)]
mod tests {
    use crate::mail::Security;
    use crate::setting::HostPort;

    #[test]
    fn only_loopback_goes_without_tls_by_default() {
        let of = |server: &str| Security::Auto.resolve_for(&HostPort(server.to_owned()));
        assert_eq!(["localhost:25", "127.0.0.1:587", "[::1]:25"].map(of), [Security::Plain; 3]);
        assert_eq!(["localhost.example:25", "192.0.2.1:587"].map(of), [Security::StartTls; 2]);
        assert_eq!(of("smtp.example:465"), Security::Tls);
    }
}
