//! The transfer service gives a folder to another owner, with its history, links and members (docs/files/sharing.md).
//! It decides who may give, accept and cancel; `job` runs the steps.
//!
//! Invariant: nothing is stored in a drive before its owner has accepted, unless `needs_no_offer` allows it.

mod follow;
mod job;
pub(super) mod mirror;
pub(super) mod side;

use std::collections::BTreeMap;

use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::account::{self, UserRecord};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::transfer::{self, TransferChange, TransferEnd, TransferRecord, TransferState};
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::{self, CopyRecord, MemberRole, Totals};
use onggi_cluster::metadata::view::record;
use onggi_formats::reason::Reason;

use crate::accounts::address::Candidates;
use crate::accounts::user_name;
use crate::drive::actor::Actor;
use crate::drive::shares::ShareError;
use crate::drive::{DriveService, name};
use crate::error::{Error, Result};
use crate::mail::{MailService, Notice};
use crate::{CredentialCheck, Principal, fresh};

/// Name of the device in the trash.
const DEVICE: &str = "transfer";
/// An offer also covers data that is written in the meantime: a tenth more, and at least this many bytes.
const GROWTH_BYTES: u64 = 100 << 20;
/// The most attempts at a cancel, which conflicts if the job changes the record at the same moment.
const CANCEL_ATTEMPTS_MAX: u32 = 5;
/// How long an offer stays open, and how long a transfer that has ended is listed.
const RETENTION_MS: u64 = 14 * 24 * 60 * 60 * 1000;
/// How long the record of a completed transfer tells sync clients where the folder went. Cursors last as long.
const DONE_RETENTION_MS: u64 = 180 * 24 * 60 * 60 * 1000;

/// The service that transfers folders between owners. It is cheap to clone.
#[derive(Clone)]
pub struct TransferService {
    drive: DriveService,
    mail: MailService,
}

/// A transfer as its parties see it.
pub struct Transfer {
    pub record: TransferRecord,
    /// The names of the owners; empty for a deleted user.
    pub from: String,
    pub to: String,
    /// The titles of those owners that are renamed spaces.
    pub from_title: Option<String>,
    pub to_title: Option<String>,
    /// What has been copied.
    pub copied: Totals,
}

/// Returns whether the giver may put a folder into the drive of `to` without an offer. Nobody can accept for a space,
/// so only admins and its editors can give to it at all.
fn needs_no_offer(giver: &Principal, to: &UserRecord, is_space: bool) -> bool {
    giver.admin || giver.user == to.id || is_space
}

/// Returns how much of a quota the contents use, including old revisions.
pub fn bytes_with_history(totals: Totals) -> u64 {
    totals.bytes + totals.revision_bytes
}

/// Returns an actor for reads and for the job, which outlives the credentials of those who asked for the transfer.
fn actor_of(user: UserRecord) -> Actor {
    Actor::new(Principal::new(user, CredentialCheck::none()), DEVICE.to_owned())
}

fn is_party(user: UserId, job: &TransferRecord) -> bool {
    [job.giver, job.from, job.to].contains(&user)
}

impl TransferService {
    pub(crate) fn new(drive: DriveService, mail: MailService) -> Self {
        Self { drive, mail }
    }

    /// Offers or gives a folder of the drive of `source` to the user named `to`. The caller has checked that `giver`
    /// may dispose of that drive.
    pub async fn give(&self, giver: &Principal, source: &Actor, at: At, to: &str) -> Result<Transfer, ShareError> {
        if source.member.is_some() {
            return Err(Error::Refused(Refusal::RoleForbids).into());
        }
        let entry = self.drive.entry(source, at).await?;
        let totals = entry.record.folder().ok_or(Error::Refused(Refusal::NotAFolder))?.totals;
        if entry.record.id == EntryId::ROOT {
            return Err(ShareError::Invalid(Reason::TransferWholeDrive.message("give a folder, not the whole drive")));
        }
        let typed = to.to_owned();
        let found = self.drive.metadata.read_system(move |view| {
            let people = Candidates::read(view, &typed)?;
            let space = if people.all().next().is_none() { user_name::find_space(view, &typed)? } else { None };
            Ok((people, space))
        });
        let (people, space) = found.await?;
        let is_space = space.is_some();
        let to = people.only().map_err(ShareError::Invalid)?.or(space);
        let to = to.filter(|to| to.enabled).ok_or(Error::Refused(Refusal::NoSuchUser))?;
        if to.id == source.principal.user {
            return Err(ShareError::Invalid(
                Reason::TransferToOwner.message("the folder already belongs to this user"),
            ));
        }
        if is_space && !giver.admin {
            match self.drive.check_role(&actor_of(to.clone()).principal, giver.user, MemberRole::Editor).await {
                // Strangers do not learn which spaces exist.
                Err(Error::Refused(Refusal::NotAMember)) => return Err(Error::Refused(Refusal::NoSuchUser).into()),
                checked => checked?,
            }
        }
        let is_offer = !needs_no_offer(giver, &to, is_space);
        let bytes = bytes_with_history(totals);
        if !is_offer {
            self.drive.check_space(&actor_of(to.clone()), Some(bytes)).await?;
        }
        let now_ms = self.drive.metadata.latest_time().unix_ms;
        let drive = self.drive.read_existing(source, |view, tree| tree::query::tree(view, tree.0.owner, tree.0.bucket));
        let drive = drive.await?.flatten().ok_or(Error::Refused(Refusal::NoSuchEntry))?;
        let job = TransferRecord {
            id: fresh::random(),
            step: 0,
            giver: giver.user,
            from: source.principal.user,
            to: to.id,
            folder: entry.record.id,
            name: name::normalize_part(entry.path.rsplit('/').next().unwrap_or_default()),
            totals,
            bytes_max: is_offer.then_some(bytes + GROWTH_BYTES.max(bytes / 10)),
            state: if is_offer { TransferState::Offered } else { TransferState::Copying },
            run: 0,
            copy: None,
            // A drive that is younger than the transfer counts as a different drive. Clocks differ, so the transfer
            // must not be dated before the drive.
            created_ms: now_ms.max(drive.created_ms),
            changed_ms: now_ms,
        };
        self.commit(TransferChange::Create(job.clone())).await?;
        self.audit(Some(giver), "give a folder", &job).await;
        if is_offer {
            let notice = Notice::Offer { by: giver.name.clone(), folder: job.name.name.clone() };
            if let Err(error) = self.mail.notify(job.to, notice).await {
                tracing::warn!(%error, "cannot store the mail about an offer");
            }
        }
        Ok(self.describe(job).await?)
    }

    /// Returns the transfers from, to and by a user, oldest first.
    pub async fn list(&self, caller: &Principal) -> Result<Vec<Transfer>> {
        let mut jobs = self.drive.metadata.read_system(transfer::transfers).await?;
        let oldest_ms = self.drive.metadata.earliest_ms().saturating_sub(RETENTION_MS);
        jobs.retain(|job| is_party(caller.user, job) && (job.state.is_running() || job.changed_ms > oldest_ms));
        let mut transfers = Vec::with_capacity(jobs.len());
        for job in jobs {
            transfers.push(self.describe(job).await?);
        }
        Ok(transfers)
    }

    /// Accepts an offer. An offer that does not fit into the quota stays open.
    pub async fn accept(&self, caller: &Actor, id: u64) -> Result<Transfer> {
        let offer = self.offer_to(&caller.principal, id).await?;
        // Check the expiry here, because the job deletes an offer only when it has expired for certain.
        if self.drive.metadata.latest_time().has_reached(offer.created_ms.saturating_add(RETENTION_MS)) {
            return Err(Error::Refused(Refusal::StaleTransfer));
        }
        self.check_giver(&offer).await?;
        self.drive.check_space(caller, Some(bytes_with_history(offer.totals))).await?;
        self.change_state(&caller.principal, "accept a folder", offer, TransferState::Copying).await
    }

    /// Checks that the giver is still enabled and manages the source space. An offer or a transfer out of a space is
    /// valid only as long as that holds.
    async fn check_giver(&self, offer: &TransferRecord) -> Result<()> {
        let giver = offer.giver;
        let from = offer.from;
        if giver == from {
            return Ok(());
        }
        let read = self.drive.metadata.read_system(move |view| {
            let is_enabled = account::query::user(view, giver)?.is_some_and(|giver| giver.enabled);
            let user = account::query::user(view, from)?;
            Ok(if is_enabled { user } else { None })
        });
        let space = actor_of(read.await?.ok_or(Error::Refused(Refusal::StaleTransfer))?);
        match self.drive.check_role(&space.principal, giver, MemberRole::Manager).await {
            Err(Error::Refused(_)) => Err(Error::Refused(Refusal::StaleTransfer)),
            checked => checked,
        }
    }

    /// Returns whether links and members are transferred too. If the target is a space, they are only if the giver may
    /// share there.
    async fn keeps_shares(&self, giver: UserId, to: &Principal) -> Result<bool> {
        let owner = to.user;
        let read = self.drive.metadata.read_system(move |view| {
            let is_admin = account::query::user(view, giver)?.is_some_and(|giver| giver.admin);
            Ok(is_admin || !account::space::is_space(view, owner)?)
        });
        if read.await? {
            return Ok(true);
        }
        match self.drive.check_role(to, giver, MemberRole::Manager).await {
            Ok(()) => Ok(true),
            Err(Error::Refused(Refusal::NotAMember | Refusal::RoleForbids)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    pub async fn decline(&self, caller: &Principal, id: u64) -> Result<Transfer> {
        let offer = self.offer_to(caller, id).await?;
        self.change_state(caller, "decline a folder", offer, TransferState::Ended(TransferEnd::Declined)).await
    }

    /// Cancels a transfer. Either side may do so until the source is sealed.
    pub async fn cancel(&self, caller: &Principal, id: u64) -> Result<Transfer> {
        let mut attempts = 1;
        loop {
            let job = self.job_of(caller, id).await?;
            let state = match job.state {
                TransferState::Offered => TransferState::Ended(TransferEnd::Cancelled),
                state if state.is_copying() => TransferState::Stopping(TransferEnd::Cancelled),
                _ => return Err(Error::Refused(Refusal::StaleTransfer)),
            };
            match self.change_state(caller, "cancel a transfer", job, state).await {
                Err(Error::Refused(Refusal::StaleTransfer)) if attempts < CANCEL_ATTEMPTS_MAX => attempts += 1,
                result => return result,
            }
        }
    }

    async fn job_of(&self, caller: &Principal, id: u64) -> Result<TransferRecord> {
        let job = self.drive.metadata.read_system(move |view| transfer::transfer(view, id)).await?;
        job.filter(|job| is_party(caller.user, job)).ok_or(Error::Refused(Refusal::NoSuchTransfer))
    }

    async fn offer_to(&self, caller: &Principal, id: u64) -> Result<TransferRecord> {
        let job = self.job_of(caller, id).await?;
        match (job.to == caller.user, job.state) {
            (false, _) => Err(Error::AccessDenied),
            (true, TransferState::Offered) => Ok(job),
            (true, _) => Err(Error::Refused(Refusal::StaleTransfer)),
        }
    }

    async fn change_state(
        &self,
        caller: &Principal,
        action: &'static str,
        job: TransferRecord,
        state: TransferState,
    ) -> Result<Transfer> {
        let job = self.replace(TransferRecord { state, ..job }).await?;
        self.audit(Some(caller), action, &job).await;
        self.describe(job).await
    }

    /// Stores a changed record, unless the stored one has changed since it was read.
    async fn replace(&self, mut job: TransferRecord) -> Result<TransferRecord> {
        job.step += 1;
        self.commit(TransferChange::Replace(job.clone())).await?;
        Ok(job)
    }

    async fn commit(&self, change: TransferChange) -> Result<()> {
        self.drive.metadata.commit_system(SystemChange::Transfer(change)).await.map(drop)
    }

    /// Returns the users of the source and the target, as far as they still exist.
    async fn owners(&self, job: &TransferRecord) -> Result<BTreeMap<UserId, UserRecord>> {
        let users = [job.from, job.to];
        let owners = self.drive.metadata.read_system(move |view| {
            let mut owners = BTreeMap::new();
            for user in users {
                owners.extend(account::query::user(view, user)?.map(|found| (user, found)));
            }
            Ok(owners)
        });
        owners.await
    }

    async fn describe(&self, mut job: TransferRecord) -> Result<Transfer> {
        let mut owners = self.owners(&job).await?;
        let from = owners.remove(&job.from);
        let to = owners.remove(&job.to);
        if job.state == TransferState::Offered && (from.is_none() || to.is_none()) {
            job.state = TransferState::Ended(TransferEnd::Gone);
        }
        let copied = match (job.state, job.copy, &to) {
            (TransferState::Switching | TransferState::Ended(TransferEnd::Done), _, _) => job.totals,
            (state, Some(copy), Some(to)) if state.is_copying() => {
                self.copied_totals(to.clone(), copy).await.unwrap_or_default()
            }
            _ => Totals::default(),
        };
        let name_of = |user: Option<UserRecord>| user.map(|user| user.name).unwrap_or_default();
        let parties = [job.from, job.to];
        let titles = self.drive.metadata.read_system(move |view| {
            let title_of =
                |owner: UserId| account::space::title(view, owner).map(|title| title.map(|title| title.text));
            Ok((title_of(parties[0])?, title_of(parties[1])?))
        });
        let (from_title, to_title) = titles.await?;
        Ok(Transfer { record: job, from: name_of(from), to: name_of(to), from_title, to_title, copied })
    }

    /// Returns the totals of what has been copied. Returns `None` if the target's group does not answer, so that the
    /// transfer can still be seen and cancelled.
    async fn copied_totals(&self, to: UserRecord, copy: EntryId) -> Option<Totals> {
        let actor = actor_of(to);
        let found = self.drive.read_existing(&actor, move |view, tree| record::<CopyRecord>(view, &tree.copy(copy)));
        let found = found.await.ok().flatten().flatten()?;
        found.folder.folder().map(|folder| folder.totals)
    }

    /// Writes an entry to the audit log, even if the owners' names cannot be read. `caller` is `None` if the background
    /// job acts.
    async fn audit(&self, caller: Option<&Principal>, action: &'static str, job: &TransferRecord) {
        let owners = self.owners(job).await.unwrap_or_default();
        let name_of = |user: UserId| owners.get(&user).map(|owner| owner.name.as_str());
        let outcome = match job.state {
            TransferState::Ended(end) => Some(tracing::field::debug(end)),
            _ => None,
        };
        tracing::info!(
            target: "onggi::audit",
            user = caller.map(|caller| caller.name.as_str()),
            action,
            transfer = job.id,
            from = job.from.0,
            from_name = name_of(job.from),
            to = job.to.0,
            to_name = name_of(job.to),
            folder = job.folder.0,
            folder_name = job.name.name.as_str(),
            outcome,
            "transfer"
        );
    }
}
