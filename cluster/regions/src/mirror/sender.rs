//! Sends this cluster's users to other regions while this node leads the system group. A region gets something after a
//! change, and when it is time to compare everything again. `AccountSync` decides what is sent, and in which steps.
//! Invariant: while nothing changes, it only offers digests, and neither side writes anything for those that agree.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use onggi_cluster::client::{MetadataClient, Route};
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::command::Change;
use onggi_metadata::field::Field;
use onggi_metadata::id::UserId;
use onggi_metadata::region::{self, AccountsReport, MirrorDigest, RegionAccountsRecord};
use onggi_metadata::secret_box::SecretBox;
use onggi_metadata::system_change::SystemChange;
use onggi_metadata::view::MetadataView;
use onggi_metadata::{account, backup};
use onggi_tasks::jobs::record_failure;
use onggi_types::format::{Encoder, Record};
use sha2::{Digest, Sha256};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::fault::RegionFault;
use crate::link::{RegionCall, RegionLink, RegionMethod};
use crate::message::{CompareUsers, ComparedUsers, IdentifyHome, PutUsers, UsersPut};
use crate::mirror::account::Account;

/// Interval for checking the system group while it changes all the time.
const PAUSE: Duration = Duration::from_secs(1);

/// Interval for comparing all users again. Until then, a deleted key works in a region that was rolled back.
const COMPARE_INTERVAL: Duration = Duration::from_secs(5);

/// The interval for comparing all users with a region that runs an older release, which writes to its Raft log for
/// every comparison.
const OLDER_RELEASE_INTERVAL: Duration = Duration::from_secs(60);

/// Interval for telling a region the lineage of this cluster. The answer also shows whether the region was upgraded.
const IDENTIFY_INTERVAL: Duration = Duration::from_secs(60);

/// The job that mirrors users to other regions. Cheap to clone.
#[derive(Clone)]
pub struct MirrorSender {
    pub(crate) metadata: MetadataClient,
    pub(crate) secrets: Arc<SecretBox>,
    pub(crate) link: Arc<dyn RegionLink>,
    pub(crate) compare_interval: Duration,
}

/// The state of each region, by name. `None` while a task is sending to it.
type RegionSyncs = HashMap<String, Option<AccountSync>>;

impl MirrorSender {
    pub fn new(metadata: MetadataClient, secrets: Arc<SecretBox>, link: Arc<dyn RegionLink>) -> Self {
        Self { metadata, secrets, link, compare_interval: COMPARE_INTERVAL }
    }

    pub async fn run(self, stop: CancellationToken) {
        let mut running = JoinSet::new();
        let mut syncs = RegionSyncs::new();
        let mut seen_index = None;
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                Some(ended) = running.join_next() => {
                    match ended {
                        Ok((region, sync)) => _ = syncs.insert(region, Some(sync)),
                        // The error does not say which region the task was for, so all of them start again.
                        Err(error) => {
                            record_failure("account mirror", &format!("a task for one region failed: {error}"));
                            running.abort_all();
                            syncs.clear();
                        }
                    }
                    // More may have changed in the meantime.
                    seen_index = None;
                }
                applied = self.wait_for_change(seen_index, due(&syncs)) => {
                    seen_index = applied;
                    self.start_due_syncs(&mut syncs, &mut running).await;
                }
            }
        }
        running.shutdown().await;
    }

    /// Waits for a change of the system group, or until `due`. Returns the log position up to which changes were seen.
    async fn wait_for_change(&self, seen_index: Option<u64>, due: Option<Instant>) -> Option<u64> {
        tokio::time::sleep(PAUSE).await;
        let is_due = async {
            match due {
                Some(due) => tokio::time::sleep_until(due).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            applied = self.metadata.wait_for_system_index_after(seen_index) => Some(applied),
            () = is_due => seen_index,
        }
    }

    async fn start_due_syncs(&self, syncs: &mut RegionSyncs, running: &mut JoinSet<(String, AccountSync)>) {
        if !self.metadata.leads_system() {
            // The node that leads the group finds out itself what it has to send.
            syncs.retain(|_, sync| sync.is_none());
            return;
        }
        let read = |view: &dyn onggi_metadata::view::MetadataView| {
            Ok((region::query::accounts_revision(view)?, region::query::mirror_targets(view)?))
        };
        let (revision, regions) = match self.metadata.read(Route::System, read).await {
            Ok(read) => read,
            Err(error) => return tracing::debug!(%error, "cannot list the regions that receive accounts"),
        };
        syncs.retain(|name, sync| sync.is_none() || regions.iter().any(|(region, _)| region == name));
        for (region, accounts) in regions {
            let sync = syncs.entry(region.clone()).or_insert_with(|| Some(AccountSync::new(accounts.agreement)));
            if let Some(sync) = sync.take_if(|sync| sync.should_send(revision, &accounts)) {
                let sender = self.clone();
                running.spawn(async move { (region.clone(), sync.send(&sender, &region, accounts).await) });
            }
        }
    }
}

/// Returns when the first region is due if nothing changes.
fn due(syncs: &RegionSyncs) -> Option<Instant> {
    syncs.values().flatten().filter_map(AccountSync::due).min()
}

// Sends changed users to one region, page by page, and remembers between runs what the region has. A region that
// refused is left alone for a while.
// Invariant: a revision is reported as sent only after each of its pages was confirmed. If the remembered state is
// lost, more is compared.

/// User numbers on one page. Some of the users may have been deleted.
const PAGE_NUMBERS: u64 = 512;

/// Maximum size and number of users in one call. It contains at least one user.
const PUT_BYTES_MAX: usize = 256 << 10;

const PUT_USERS_MAX: usize = 128;

/// Enough for more than a thousand access keys. Users with more are left out, because calls and log entries have a
/// limited size.
const ACCOUNT_BYTES_MAX: usize = 1 << 20;

/// Maximum number of left-out users that are reported by name.
const REPORTED_MAX: usize = 100;

const PAUSE_MIN: Duration = Duration::from_secs(1);

/// The longest pause after a failure. It is short, because a region that did not answer may come back with deleted
/// keys.
const PAUSE_MAX: Duration = Duration::from_secs(4);

/// Replaces the revision in the report while the region has newer users than this cluster. No revision is offered
/// meanwhile, because this cluster's would soon pass the one that the region has seen.
const HELD_BACK: u64 = u64::MAX;

const HELD_BACK_TEXT: &str = "this cluster was rolled back, and the region has newer data about its users, so no changes \
    of users or keys reach it; delete what must not come back, then repeat `onggi admin region accounts` there";

const WITHHELD_KEYS_TEXT: &str = "access keys with spaces, with letters beyond ASCII or with more than 128 bytes wait \
    until all machines of the region are upgraded";

/// Reading all users takes at most one part in `READING_SHARE` of the time, however often one changes.
const READING_SHARE: u32 = 20;

pub struct AccountSync {
    /// The agreement for which the other fields are valid.
    agreement: u64,
    /// Pages that the region has, by number: their digest, and the users that it left out.
    confirmed: HashMap<u64, (MirrorDigest, LeftOut)>,
    /// Nothing is sent before this time.
    backoff_until: Instant,
    /// When all pages are compared again, and users who were left out are sent again. `None`: this is in progress.
    compares_at: Option<Instant>,
    backoff: Duration,
    /// When to check again if nothing changes before.
    due: Option<Instant>,
    /// When the region last answered `IdentifyHome`. `None`: it has not since the last failure.
    identified_at: Option<Instant>,
    is_older_release: bool,
}

/// Users with consecutive numbers, as they are compared.
struct Page {
    revision: u64,
    users: Vec<(UserId, Option<MirrorDigest>)>,
    is_last: bool,
    /// The users of whom some access keys are not sent, because the region runs an older release.
    withheld: LeftOut,
}

/// Progress of one run.
#[derive(Default)]
struct Progress {
    /// Revision of the first page, so that later changes do not count as sent.
    revision: Option<u64>,
    left_out: LeftOut,
    read_time: Duration,
}

/// Users and reasons. Only the first users are listed by name.
#[derive(Default)]
struct LeftOut {
    named: Vec<(String, String)>,
    count: u64,
}

impl AccountSync {
    pub fn new(agreement: u64) -> Self {
        let now = Instant::now();
        let confirmed = HashMap::new();
        Self {
            agreement,
            confirmed,
            backoff_until: now,
            compares_at: None,
            backoff: PAUSE_MIN,
            due: None,
            identified_at: None,
            is_older_release: false,
        }
    }

    /// Returns whether there is something to send, and whether it is time to do so.
    pub fn should_send(&mut self, revision: u64, accounts: &RegionAccountsRecord) -> bool {
        let RegionAccountsRecord { agreement, report, .. } = accounts;
        if *agreement != self.agreement {
            return true;
        }
        let is_behind = report.sent_revision != revision || !report.refusal.is_empty();
        self.due = match self.compares_at {
            Some(compares_at) if !is_behind => Some(compares_at.max(self.backoff_until)),
            _ => Some(self.backoff_until),
        };
        self.due.is_some_and(|due| due <= Instant::now())
    }

    pub fn due(&self) -> Option<Instant> {
        self.due
    }

    pub async fn send(mut self, sender: &MirrorSender, region: &str, accounts: RegionAccountsRecord) -> Self {
        if self.agreement != accounts.agreement {
            self = Self::new(accounts.agreement);
        }
        let mut progress = Progress::default();
        let started_at = Instant::now();
        if self.compares_at.take_if(|at| *at <= started_at).is_some() {
            self.confirmed.clear();
        }
        // The names may belong to users of a cluster that this one has just been restored from.
        if accounts.report.left_out_count > 0 && self.confirmed.is_empty() {
            self.identified_at = None;
        }
        let sent = if accounts.report.sent_revision == HELD_BACK {
            self.confirmed.clear();
            offer_revision_zero(sender, region).await
        } else {
            self.send_pages(sender, region, &mut progress).await
        };
        let now = Instant::now();
        let report = match sent {
            Ok(()) => {
                self.backoff_until = now + progress.read_time * READING_SHARE;
                let interval_min = if self.is_older_release { OLDER_RELEASE_INTERVAL } else { Duration::ZERO };
                let interval = sender.compare_interval.max(interval_min);
                self.compares_at.get_or_insert(now + interval.max(started_at.elapsed() * READING_SHARE));
                self.backoff = PAUSE_MIN;
                progress.into_report()
            }
            Err(error) => {
                self.identified_at = None;
                self.backoff_until = now + self.backoff;
                self.backoff = (self.backoff * 2).min(PAUSE_MAX);
                if is_rolled_back(sender, &error, progress.revision).await {
                    AccountsReport {
                        sent_revision: HELD_BACK,
                        refusal: HELD_BACK_TEXT.to_owned(),
                        ..accounts.report.clone()
                    }
                } else {
                    AccountsReport { refusal: error.to_string(), ..accounts.report.clone() }
                }
            }
        };
        if report != accounts.report {
            let report = SystemChange::ReportAccounts { region: region.to_owned(), agreement: self.agreement, report };
            if let Err(error) = sender.metadata.commit(Change::System(report)).await {
                // The next run compares again, and records the result then.
                tracing::debug!(%error, region, "cannot record which accounts a region has");
            }
        }
        self
    }

    /// Tells the region the lineage of this cluster, unless it has heard it lately.
    async fn identify(&mut self, sender: &MirrorSender, region: &str) -> Result<()> {
        if self.identified_at.is_some_and(|at| at.elapsed() < IDENTIFY_INTERVAL) {
            return Ok(());
        }
        let root = sender.metadata.read(Route::System, |view| account::query::user(view, UserId::ROOT)).await?;
        let root = root.ok_or_else(|| Error::new(ErrorKind::Unavailable, "the cluster is starting"))?;
        let head = IdentifyHome { founded_ms: root.created_ms }.to_bytes();
        let call = RegionCall { method: RegionMethod::IdentifyHome, head, body: None };
        self.is_older_release = match sender.link.call(region, call).await {
            Ok(_) => false,
            Err(error) if RegionFault::UnknownMethod.is_cause_of(&error) => true,
            Err(error) => return Err(error),
        };
        self.identified_at = Some(Instant::now());
        Ok(())
    }

    async fn send_pages(&mut self, sender: &MirrorSender, region: &str, progress: &mut Progress) -> Result<()> {
        self.identify(sender, region).await?;
        let is_older_release = self.is_older_release;
        for number in 0.. {
            let started_at = Instant::now();
            let page =
                sender.metadata.read(Route::System, move |view| Page::read(view, number, is_older_release)).await?;
            progress.left_out.extend(&page.withheld);
            progress.read_time += started_at.elapsed();
            progress.revision.get_or_insert(page.revision);
            let digest = page.digest();
            let is_last = page.is_last;
            let left_out =
                match self.confirmed.remove(&number).filter(|(confirmed_digest, _)| *confirmed_digest == digest) {
                    Some((_, left_out)) => left_out,
                    None => send_page(sender, region, number, page, is_older_release).await?,
                };
            progress.left_out.extend(&left_out);
            self.confirmed.insert(number, (digest, left_out));
            if is_last {
                break;
            }
        }
        Ok(())
    }
}

/// Offers revision 0 without any user, which succeeds once the region has forgotten which revision it has seen. No user
/// has the number 0.
async fn offer_revision_zero(sender: &MirrorSender, region: &str) -> Result<()> {
    let compare = CompareUsers { revision: 0, first: 0, last: 0, users: Vec::new() };
    call::<ComparedUsers>(sender, region, RegionMethod::CompareUsers, &compare).await.map(drop)
}

/// Returns whether the region has seen a revision that this cluster has not reached. `offered` may also be refused
/// because another node has sent a later one meanwhile.
async fn is_rolled_back(sender: &MirrorSender, error: &Error, offered: Option<u64>) -> bool {
    if !RegionFault::StaleAccounts.is_cause_of(error) {
        return false;
    }
    let Some(offered) = offered else { return true };
    let current = sender.metadata.read(Route::System, region::query::accounts_revision).await;
    current.is_ok_and(|current| current == offered)
}

async fn send_page(
    sender: &MirrorSender,
    region: &str,
    number: u64,
    page: Page,
    is_older_release: bool,
) -> Result<LeftOut> {
    let mut left_out = LeftOut::default();
    let first = number * PAGE_NUMBERS;
    let last = first + PAGE_NUMBERS - 1;
    let revision = page.revision;
    let compare = CompareUsers { revision, first, last, users: page.users };
    let compared: ComparedUsers = call(sender, region, RegionMethod::CompareUsers, &compare).await?;
    let mut wanted = compared.wanted;
    wanted.retain(|wanted| (first..=last).contains(&wanted.0));
    wanted.truncate(PAGE_NUMBERS as usize);
    while !wanted.is_empty() {
        let remaining = wanted.clone();
        let (revision, processed, accounts) =
            sender.metadata.read(Route::System, move |view| next_accounts(view, &remaining)).await?;
        wanted.drain(..processed);
        let mut names = Vec::new();
        let mut users = Vec::new();
        for mut account in accounts {
            if is_older_release {
                account.withhold_newer_keys();
            }
            let name = account.name().to_owned();
            if account.bytes() > ACCOUNT_BYTES_MAX {
                left_out.add(name, "too many access keys".to_owned());
                continue;
            }
            match account.open(&sender.secrets) {
                Ok(user) => {
                    names.push(name);
                    users.push(user);
                }
                Err(error) => left_out.add(name, error.to_string()),
            }
        }
        if users.is_empty() {
            continue;
        }
        let put: UsersPut = call(sender, region, RegionMethod::PutUsers, &PutUsers { revision, users }).await?;
        for (name, reason) in names.into_iter().zip(put.left_out) {
            if let Some(reason) = reason {
                left_out.add(name, reason);
            }
        }
    }
    Ok(left_out)
}

/// Returns the first of the wanted accounts: their revision, how many numbers were processed, and the accounts. Users
/// who were deleted or are not replicated are omitted, whatever the region asks for.
fn next_accounts(view: &dyn MetadataView, wanted: &[UserId]) -> Result<(u64, usize, Vec<Account>)> {
    let mut processed = 0;
    let mut bytes = 0;
    let mut accounts = Vec::new();
    for number in wanted.iter().take(PUT_USERS_MAX) {
        let account = Account::find(view, *number)?;
        let more = account.as_ref().map_or(0, Account::bytes);
        if !accounts.is_empty() && bytes + more > PUT_BYTES_MAX {
            break;
        }
        bytes += more;
        processed += 1;
        accounts.extend(account);
    }
    Ok((region::query::accounts_revision(view)?, processed, accounts))
}

async fn call<R: Record>(
    sender: &MirrorSender,
    region: &str,
    method: RegionMethod,
    message: &impl Record,
) -> Result<R> {
    let call = RegionCall { method, head: message.to_bytes(), body: None };
    Ok(R::from_bytes(&sender.link.call(region, call).await?)?)
}

impl Page {
    fn read(view: &dyn MetadataView, number: u64, is_older_release: bool) -> Result<Self> {
        // The region would forget the users who have not been restored yet.
        if backup::restore(view)?.is_some() {
            return Err(Error::new(ErrorKind::Unavailable, "a backup is being restored in this cluster"));
        }
        let first = number * PAGE_NUMBERS;
        let last_user = account::query::cluster(view)?.map_or(0, |cluster| cluster.last_user);
        let mut users = Vec::new();
        let mut withheld = LeftOut::default();
        for user in region::query::users_between(view, first..=first + PAGE_NUMBERS - 1)? {
            let number = user.id;
            let mut account = Account::read(view, user)?;
            if is_older_release
                && let Some(account) = &mut account
                && account.withhold_newer_keys()
            {
                withheld.add(account.name().to_owned(), WITHHELD_KEYS_TEXT.to_owned());
            }
            users.push((number, account.map(|account| account.digest())));
        }
        let is_last = last_user < first + PAGE_NUMBERS;
        Ok(Self { revision: region::query::accounts_revision(view)?, users, is_last, withheld })
    }

    fn digest(&self) -> MirrorDigest {
        let mut encoder = Encoder::new();
        self.users.write(&mut encoder);
        Sha256::digest(encoder.into_vec()).into()
    }
}

impl Progress {
    fn into_report(self) -> AccountsReport {
        let LeftOut { named, count } = self.left_out;
        let sent_revision = self.revision.unwrap_or(0);
        AccountsReport { sent_revision, refusal: String::new(), left_out: named, left_out_count: count }
    }
}

impl LeftOut {
    fn add(&mut self, user: String, reason: String) {
        self.extend(&Self { named: vec![(user, reason)], count: 1 });
    }

    fn extend(&mut self, more: &Self) {
        let free_slots = REPORTED_MAX - self.named.len();
        self.named.extend(more.named.iter().take(free_slots).cloned());
        self.count += more.count;
    }
}
