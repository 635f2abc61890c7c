//! Sends one mail to the server in `[mail]`, on its own connection (RFC 5321, 3207 and 4954). This module sets the
//! timeouts; `refusal` decides whether a refusal is final.
//!
//! Invariant: where TLS is required, neither the password nor a mail is sent without it.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use lettre::Message;
use lettre::message::Mailbox;
use lettre::message::header::{ContentType, HeaderName, HeaderValue};
use lettre::transport::smtp::Error;
use lettre::transport::smtp::authentication::{Credentials, Mechanism};
use lettre::transport::smtp::client::{AsyncSmtpConnection, Certificate, TlsParameters};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::ClientId;
use onggi_config::mail::{MailConfig, Security};
use onggi_formats::text::read_pem_file;
use onggi_outbound::read_secret;
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::MailAddress;
use crate::compose::MailContent;
use crate::problem;
use crate::refusal::{Cause, Refusal, Stage};

// The library has a time limit only for connecting.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(20);
/// The timeout for the steps before the recipient, until a server has exceeded it once. It is short so that operators
/// learn early of a server that hangs.
const OPEN_TIME_FIRST: Duration = Duration::from_secs(45);
/// The timeout for those steps after that. A server may delay its greeting this long, under load or to deter spammers
/// (RFC 5321 §4.5.3.2).
const OPEN_TIME_MAX: Duration = Duration::from_secs(5 * 60);
/// The timeout for the recipient and the content. It is long, because a server that scans the mail may already have
/// accepted it (RFC 5321 §4.5.3.2.6).
const TRANSFER_TIME_MAX: Duration = Duration::from_secs(10 * 60);
const QUIT_TIME_MAX: Duration = Duration::from_secs(1);

/// Why a mail was not sent. Each variant has a message for the operator.
#[derive(Debug)]
pub enum Failure {
    /// The server accepts no mail at all: it is down, or refuses TLS, the password or the sender.
    Server(String),
    /// The mail may be accepted once an operator has corrected the settings.
    Held(String),
    /// The mail may be accepted later.
    Deferred(String),
    Refused(String),
}

pub struct Smtp {
    /// `HOST:PORT`
    server: String,
    /// The TLS settings. TLS begins with the connection, unless `starts_plain` is set (STARTTLS).
    tls: Option<TlsParameters>,
    starts_plain: bool,
    /// The user, and the file with the password.
    login: Option<(String, PathBuf)>,
    from: Mailbox,
    ehlo_name: ClientId,
    open_timeout: Mutex<Duration>,
}

impl Smtp {
    /// Creates the client. Returns `None` if no server is configured.
    pub fn new(config: &MailConfig) -> Result<Option<Self>, String> {
        let (Some(server), Some(origin)) = (&config.server, &config.web_origin) else { return Ok(None) };
        let from = config.from.parse::<Mailbox>().ok().filter(|from| from.email.to_string().is_ascii());
        let from = from.ok_or("`mail.from` must be like `onggi@example.com` or `Onggi <onggi@example.com>`")?;
        let security = config.security.resolve_for(server);
        let host = server.host().trim_matches(['[', ']']);
        let tls = (security != Security::Plain).then(|| tls_parameters(host, config)).transpose()?;
        let login = config.password_file.clone().map(|file| (config.user.clone(), file));
        let starts_plain = security != Security::Tls;
        let open_timeout = Mutex::new(OPEN_TIME_FIRST);
        Ok(Some(Self {
            server: server.0.clone(),
            tls,
            starts_plain,
            login,
            from,
            ehlo_name: ehlo_name(&origin.0),
            open_timeout,
        }))
    }

    pub fn server(&self) -> &str {
        &self.server
    }

    /// Sends one mail. `id` must be the same for each attempt with the same content, so that mail programs show a
    /// duplicate only once.
    pub async fn send(&self, to: &MailAddress, content: MailContent, id: &str) -> Result<(), Failure> {
        let message = self.message(to, content, id).map_err(Failure::Refused)?;
        let mut connection = self
            .open_with_timeout()
            .await
            .map_err(|detail| Failure::Server(problem::describe(&self.server, &detail)))?;
        let sent = timeout(TRANSFER_TIME_MAX, transfer(&mut connection, to, &message)).await;
        let _closed = timeout(QUIT_TIME_MAX, connection.abort()).await;
        let (stage, error) = match sent {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(failed)) => failed,
            Err(_) => {
                return Err(Failure::Deferred(problem::describe(&to.text(), &problem::no_response(TRANSFER_TIME_MAX))));
            }
        };
        // Any reply from here on may concern only this mail, which must not hold up the others.
        let text = error.to_string();
        let refusal = error.status().map(|code| Refusal { stage, code: u16::from(code), text: &text });
        let cause = refusal.map(|refusal| refusal.cause(self.from.email.as_ref(), &to.text()));
        let detail = problem::describe(&to.text(), &text);
        Err(match cause {
            Some(Cause::Permanent) => Failure::Refused(detail),
            Some(Cause::Settings) => Failure::Held(detail),
            Some(Cause::Transient) | None => Failure::Deferred(detail),
        })
    }

    fn message(&self, to: &MailAddress, content: MailContent, id: &str) -> Result<Vec<u8>, String> {
        // RFC 3834: no automatic replies.
        let automatic = HeaderValue::new(HeaderName::new_from_ascii_str("Auto-Submitted"), "auto-generated".to_owned());
        let message = Message::builder()
            .from(self.from.clone())
            .to(Mailbox::new(None, to.0.clone()))
            .subject(content.subject)
            .message_id(Some(format!("<{id}@{}>", self.from.email.domain())))
            .raw_header(automatic)
            .header(ContentType::TEXT_PLAIN)
            .body(content.body);
        message.map(|message| message.formatted()).map_err(|error| problem::describe(&to.text(), &error.to_string()))
    }

    async fn open_with_timeout(&self) -> Result<AsyncSmtpConnection, String> {
        let time_max = *self.open_timeout.lock().await;
        let Ok(opened) = timeout(time_max, self.open()).await else {
            *self.open_timeout.lock().await = OPEN_TIME_MAX;
            return Err(problem::no_response(time_max));
        };
        opened
    }

    /// Connects, and takes all steps that are the same for every mail, up to `MAIL FROM`.
    async fn open(&self) -> Result<AsyncSmtpConnection, String> {
        let implicit_tls = if self.starts_plain { None } else { self.tls.clone() };
        let connecting = AsyncSmtpConnection::connect_tokio1(
            self.server.clone(),
            Some(CONNECT_TIME_MAX),
            &self.ehlo_name,
            implicit_tls,
            None,
        );
        let mut connection = connecting.await.map_err(reason)?;
        if let Some(tls) = self.tls.clone()
            && self.starts_plain
        {
            connection.starttls(tls, &self.ehlo_name).await.map_err(reason)?;
        }
        if let Some((user, file)) = &self.login {
            let password = read_secret(file).await.map_err(|detail| detail.text)?;
            let credentials = Credentials::new(user.clone(), password);
            connection.auth(&[Mechanism::Plain, Mechanism::Login], &credentials).await.map_err(reason)?;
        }
        connection.command(Mail::new(Some(self.from.email.clone()), Vec::new())).await.map_err(reason)?;
        Ok(connection)
    }
}

async fn transfer(
    connection: &mut AsyncSmtpConnection,
    to: &MailAddress,
    message: &[u8],
) -> Result<(), (Stage, Error)> {
    connection.command(Rcpt::new(to.0.clone(), Vec::new())).await.map_err(|error| (Stage::Recipient, error))?;
    connection.command(Data).await.map_err(|error| (Stage::Data, error))?;
    connection.message(message).await.map(drop).map_err(|error| (Stage::Content, error))
}

fn tls_parameters(host: &str, config: &MailConfig) -> Result<TlsParameters, String> {
    let mut builder = TlsParameters::builder(host.to_owned());
    if let Some(file) = &config.ca {
        let unusable = |detail: String| format!("`mail.ca`: cannot use {}: {detail}", file.display());
        let pem = read_pem_file(file).map_err(|error| unusable(error.to_string()))?;
        let authority = Certificate::from_pem(pem.as_bytes()).map_err(|error| unusable(error.to_string()))?;
        builder = builder.add_root_certificate(authority);
    }
    builder.build().map_err(reason)
}

/// Returns the name for `EHLO`, which is the host of the web page. Relays refuse `localhost` and the host names of
/// containers.
fn ehlo_name(origin: &str) -> ClientId {
    let authority = origin.split_once("://").map_or(origin, |(_, authority)| authority);
    let host = match authority.strip_prefix('[') {
        Some(rest) => rest.split(']').next(),
        None => authority.split(':').next(),
    };
    let host = host.unwrap_or(authority);
    match host.parse::<IpAddr>() {
        Ok(IpAddr::V4(address)) => ClientId::Ipv4(address),
        Ok(IpAddr::V6(address)) => ClientId::Ipv6(address),
        Err(_) => ClientId::Domain(host.to_owned()),
    }
}

fn reason(error: Error) -> String {
    error.to_string()
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;
    use std::time::Duration;

    use lettre::transport::smtp::extension::ClientId;
    use onggi_formats::language::Language;

    use super::{Mutex, OPEN_TIME_FIRST, Smtp, problem};

    fn client(listener: &TcpListener, open_timeout: Duration) -> Smtp {
        Smtp {
            server: listener.local_addr().unwrap().to_string(),
            tls: None,
            starts_plain: true,
            login: None,
            from: "onggi@example.com".parse().unwrap(),
            ehlo_name: ClientId::Domain("example.com".into()),
            open_timeout: Mutex::new(open_timeout),
        }
    }

    /// `problem::diagnose` knows these by the words of the library.
    #[tokio::test]
    async fn a_refusal_of_the_server_is_translated_into_korean() {
        let greetings = [
            ("554 no service\r\n", "메일 서버가 거부했습니다 (554): no service"),
            ("421 busy\r\n", "메일 서버가 일시적으로 거부했습니다 (421): busy"),
            ("* OK IMAP\r\n", "응답을 해석할 수 없습니다: "),
        ];
        for (greeting, korean) in greetings {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let smtp = client(&listener, OPEN_TIME_FIRST);
            let greeter = std::thread::spawn(move || listener.accept().unwrap().0.write_all(greeting.as_bytes()));
            let Err(detail) = smtp.open().await else { panic!("{greeting} was taken for a welcome") };
            let said = Language::Korean.diagnosis(&problem::diagnose(&problem::describe("a:25", &detail)));
            assert!(said.starts_with(&format!("a:25: {korean}")), "{detail}");
            greeter.join().unwrap().unwrap();
        }
    }

    #[tokio::test]
    async fn a_server_that_greets_slowly_gets_more_time() {
        let first_time = Duration::from_millis(10);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let smtp = client(&listener, first_time);
        assert!(smtp.open_with_timeout().await.is_err());
        // The server greets every connection, because the first attempt may time out before it has connected.
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                std::thread::sleep(10 * first_time);
                let _ = stream.write_all(b"220 here\r\n");
                for _ in BufReader::new(&stream).lines().map_while(Result::ok) {
                    let _ = (&stream).write_all(b"250 ok\r\n");
                }
            }
        });
        assert_eq!(smtp.open_with_timeout().await.err(), None);
    }
}
