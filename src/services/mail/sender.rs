//! Sends the mail in the outbox, on the node that leads the system group, and reports the status to operators.
//!
//! Invariant: a mail leaves the outbox only after the mail server has responded to it, so a crash may send it twice.

use std::time::Duration;

use onggi_cluster::MetadataClient;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::mail::query::{self, Recipient};
use onggi_cluster::metadata::mail::{
    MailChange, MailKind, MailLanguage, MailResult, MailStateRecord, QueuedMailRecord,
};
use onggi_cluster::metadata::view::MetadataView;
use onggi_formats::reason::{Message, Reason};
use onggi_mail::MailAddress;
use onggi_mail::compose::{MailComposer, Note};
use onggi_mail::problem;
use onggi_mail::smtp::{Failure, Smtp};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::mail::{MailService, commit};
use crate::{Result, fresh};

/// The shortest time between two polls of the outbox. It doubles while nothing can be sent.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
const MAILS_PER_POLL: usize = 100;
/// The timeout for a test mail, which is shorter than that of the admin API's clients.
const TEST_TIME_MAX: Duration = Duration::from_secs(25);

/// The gauges of the outbox. All are 0 on a node that does not send.
#[derive(Clone, Copy, Debug, Default)]
pub struct MailGauges {
    pub waiting: u64,
    /// How long ago the oldest mail should have been sent.
    pub late_seconds: u64,
    pub refused: u64,
}

pub struct MailStatus {
    pub server: Option<String>,
    pub waiting: u64,
    pub late_seconds: u64,
    /// Why mail waits.
    pub problem: Option<String>,
    pub state: MailStateRecord,
}

/// A queued mail, with its recipient and address unless the mail is obsolete.
type Addressed = (QueuedMailRecord, Option<(Recipient, String)>);

impl MailService {
    pub fn gauges(&self) -> MailGauges {
        *self.gauges.lock()
    }

    pub async fn status(&self) -> Result<MailStatus> {
        let now_ms = self.metadata.earliest_ms();
        let read =
            self.metadata.read_system(move |view| Ok((query::backlog(view, now_ms, 0)?, query::mail_state(view)?)));
        let (backlog, state) = read.await?;
        Ok(MailStatus {
            server: self.options.smtp.as_ref().map(|smtp| smtp.server().to_owned()),
            waiting: backlog.waiting,
            late_seconds: backlog.late_ms / 1000,
            problem: if backlog.waiting > 0 { state.problem.clone().or(backlog.problem) } else { None },
            state,
        })
    }

    /// Sends a test mail from this node at once, bypassing the outbox. The error says why it was not accepted.
    pub async fn send_test(&self, to: &MailAddress) -> Result<(), Message> {
        let missing = || Reason::NoMailServer.message("there is no mail server: set `mail.server`");
        let smtp = self.options.smtp.as_ref().ok_or_else(missing)?;
        let composer = MailComposer { user: "", language: MailLanguage::English, origin: &self.options.origin };
        let id = format!("{:x}", fresh::random());
        match timeout(TEST_TIME_MAX, smtp.send(to, composer.compose(&[Note::Test], None), &id)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(
                Failure::Server(reason) | Failure::Held(reason) | Failure::Deferred(reason) | Failure::Refused(reason),
            )) => Err(problem::diagnose(&reason)),
            Err(_) => Err(problem::diagnose(&problem::describe(smtp.server(), &problem::no_response(TEST_TIME_MAX)))),
        }
    }

    pub async fn run(self, cluster: MetadataClient, stop: CancellationToken) {
        if let Some(smtp) = &self.options.smtp {
            stop.run_until_cancelled(self.keep_sending(smtp, &cluster)).await;
        }
    }

    async fn keep_sending(&self, smtp: &Smtp, cluster: &MetadataClient) {
        let mut pause = PAUSE_MIN;
        let mut pending_result = None;
        loop {
            sleep(pause).await;
            let is_server_accepting = self.send_due(smtp, cluster, &mut pending_result).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot read or change the outbox of mail; it is tried again");
                false
            });
            pause = if is_server_accepting { PAUSE_MIN } else { PAUSE_MAX.min(2 * pause) };
        }
    }

    /// Sends the mail that is due. Returns false if the mail server accepts no mail.
    async fn send_due(
        &self,
        smtp: &Smtp,
        cluster: &MetadataClient,
        pending_result: &mut Option<MailChange>,
    ) -> Result<bool> {
        self.commit_result(pending_result).await?;
        if !cluster.leads_system() {
            *self.gauges.lock() = MailGauges::default();
            return Ok(true);
        }
        let now_ms = self.metadata.earliest_ms();
        let read = self.metadata.read_system_local_copy(move |view| {
            Ok((query::backlog(view, now_ms, MAILS_PER_POLL)?, query::mail_state(view)?))
        });
        let (backlog, state) = read.await?;
        *self.gauges.lock() =
            MailGauges { waiting: backlog.waiting, late_seconds: backlog.late_ms / 1000, refused: state.refused };
        for (to, kind) in backlog.due {
            // The read is linearizable, so a leader that was cut off sends nothing more.
            let read = self.metadata.read_system(move |view| read_addressed_mail(view, to, kind)).await?;
            let Some((mail, recipient)) = read else { continue };
            if !cluster.leads_system() {
                continue;
            }
            let result = match recipient {
                None => MailResult::Obsolete,
                Some((recipient, address)) => match self.send(smtp, &mail, &recipient, &address).await {
                    Ok(()) => MailResult::Sent,
                    Err(Failure::Held(why)) if self.metadata.level() >= MailResult::HELD_LEVEL => {
                        tracing::warn!(why, "the mail server does not take a mail, which waits until that is mended");
                        MailResult::Held(why)
                    }
                    Err(Failure::Held(why) | Failure::Deferred(why)) => {
                        if mail.is_at_last_attempt() {
                            tracing::warn!(why, "a mail is given up, because the server has deferred it for four days");
                        }
                        MailResult::Deferred(why)
                    }
                    Err(Failure::Refused(why)) => {
                        tracing::warn!(why, "the mail server has refused a mail");
                        MailResult::Refused(why)
                    }
                    Err(Failure::Server(problem)) => {
                        tracing::warn!(why = problem, "the mail server takes no mail; it is tried again");
                        if state.problem.as_ref() != Some(&problem) {
                            commit(&self.metadata, MailChange::ReportMailProblem { problem }).await?;
                        }
                        return Ok(false);
                    }
                },
            };
            let number = mail.number;
            let notes = mail.notes.len() as u32;
            let more = mail.more;
            *pending_result = Some(MailChange::SettleMail { to, kind, number, notes, more, result });
            self.commit_result(pending_result).await?;
        }
        Ok(true)
    }

    /// Commits the pending result of the last mail. Nothing else is sent until it is stored, because on a full disk the
    /// same mail would otherwise go out again and again.
    async fn commit_result(&self, pending_result: &mut Option<MailChange>) -> Result<()> {
        if let Some(change) = pending_result.clone() {
            commit(&self.metadata, change).await?;
        }
        *pending_result = None;
        Ok(())
    }

    async fn send(&self, smtp: &Smtp, mail: &QueuedMailRecord, to: &Recipient, address: &str) -> Result<(), Failure> {
        let notes: Option<Vec<Note>> = mail.notes.iter().map(|note| self.unseal(&note.sealed)).collect();
        let notes = notes.ok_or_else(|| Failure::Deferred(problem::describe(address, problem::UNDECRYPTABLE)))?;
        let id = format!("{:x}.{}", mail.number, notes.len() as u64 + mail.more);
        let unlisted = (mail.more > 0).then_some((mail.kind, mail.more));
        self.send_notes(smtp, to, address, &notes, unlisted, &id).await
    }

    pub(super) async fn send_notes(
        &self,
        smtp: &Smtp,
        to: &Recipient,
        address: &str,
        notes: &[Note],
        unlisted: Option<(MailKind, u64)>,
        id: &str,
    ) -> Result<(), Failure> {
        let parsed = MailAddress::parse(address).map_err(|reason| Failure::Refused(reason.text))?;
        let composer =
            MailComposer { user: &to.user.name, language: to.contact.language, origin: &self.options.origin };
        smtp.send(&parsed, composer.compose(notes, unlisted), id).await
    }
}

/// Reads a queued mail and its recipient. Whether the user gets the mail is decided again, because it may have waited
/// for days.
fn read_addressed_mail(
    view: &dyn MetadataView,
    to: UserId,
    kind: MailKind,
) -> onggi_cluster::Result<Option<Addressed>> {
    let Some(mail) = query::queued_mail(view, to, kind)? else { return Ok(None) };
    let Some(recipient) = query::recipient(view, to)? else { return Ok(Some((mail, None))) };
    let address = if kind.is_link() {
        query::mail_link(view, &recipient, kind)?.map(|link| link.address)
    } else {
        recipient.address_for(kind).map(str::to_owned)
    };
    Ok(Some((mail, address.map(|address| (recipient, address)))))
}
