//! Sends what one destination of a bucket lacks, in turns with other buckets. It decides when rows are read and how
//! many pages are in progress, and sends large versions in parallel to the pages. `recipient` decides the result of
//! each row.

use std::collections::HashSet;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use onggi_cluster::{ErrorKind, Result};
use onggi_metadata::replication::source::Source;
use onggi_types::format::Record;
use tokio::time::{Instant, sleep};

use crate::comparison::NamedVersion;
use crate::link::{CallPermits, RegionMethod};
use crate::message::{FindVersions, VersionsFound};
use crate::sender::bucket_state::BucketState;
use crate::sender::delivery::{Delivery, SMALL_BYTES_MAX};
use crate::sender::recipient::Recipient;
use crate::sender::tasks::SenderTask;
use crate::sender::{BucketDestination, RegionSender};

/// The most pages in progress. Several pages keep a link with a long round trip busy, while the last answers to one
/// arrive and it is settled.
const PAGES_AT_ONCE: usize = 4;

/// After this time others have their turn, if they wait for one.
pub const TURN: Duration = Duration::from_secs(10);

/// After this time the state of the bucket is read again in any case, because its rules may have changed and failed
/// rows are due again. It is not shorter, because the link is idle between the last answer and the first call of the
/// next turn.
const TURN_MAX: Duration = Duration::from_secs(60);

/// Interval for finding rows that were written during a turn. It is short, because an idle connection has to start
/// slowly again.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long a turn continues after the last row was found, if no other bucket waits.
const LINGER: Duration = Duration::from_millis(500);

/// Large versions of one destination that are in progress or waiting. Any further ones are found again later.
const LARGE_MAX: usize = 256;

#[derive(Clone)]
pub struct Rows {
    pub sender: RegionSender,
    pub destination_key: BucketDestination,
    /// Empty for this cluster.
    pub region: String,
}

impl Rows {
    /// Takes turns until nothing is left that can be sent immediately.
    pub async fn send(self) {
        let permits = self.sender.permits.for_region(&self.region);
        loop {
            // The semaphore is never closed, and admits whoever waits longest.
            let _permit = permits.turns.acquire().await;
            match self.take_turn(&permits).await {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => return self.warn(&error),
            }
        }
    }

    async fn take_turn(&self, permits: &CallPermits) -> Result<bool> {
        let Some(bucket_state) = BucketState::read(&self.sender, self.destination_key.0).await? else {
            return Ok(false);
        };
        let Some(recipient) = self.recipient(&bucket_state) else { return Ok(false) };
        recipient.match_settings().await;
        if !recipient.backlog.has_work() || !recipient.is_due().await? {
            return Ok(false);
        }
        let mut started_at = Instant::now();
        let mut pages = FuturesUnordered::new();
        let mut after = None;
        let mut idle_since = None::<Instant>;
        let mut is_refilling = recipient.backlog.is_refilling;
        let mut is_refused = false;
        loop {
            let (turn, linger) = match permits.turns.available_permits() {
                0 => (TURN, Duration::ZERO),
                _ => (TURN_MAX, LINGER),
            };
            let is_drained = idle_since.is_some_and(|since| since.elapsed() >= linger);
            let is_over = is_refused || is_drained || started_at.elapsed() >= turn;
            if is_over && pages.is_empty() {
                return Ok(!is_refused && !is_drained);
            }
            if !is_over && pages.len() < PAGES_AT_ONCE {
                let read_at = Instant::now();
                let page = run_while_sending(recipient.page(after), &mut pages, &mut is_refused).await?;
                if let Some(last) = page.last {
                    after = Some(last);
                    if page.small.is_empty() && page.large.is_empty() {
                        // The turn must get past the rows that wait for a tier, however many they are.
                        started_at += read_at.elapsed();
                    }
                    if self.start_large_transfers(page.large) || !page.small.is_empty() {
                        idle_since = None;
                    }
                    if !page.small.is_empty() {
                        pages.push(recipient.send_and_settle(page.small));
                    }
                    continue;
                }
                // New writes do not wait for versions from before the rules, which follow when there is nothing else to
                // send.
                if is_refilling && self.sender.tasks.large_count(self.destination_key) < LARGE_MAX / 2 {
                    is_refilling = run_while_sending(recipient.refill(), &mut pages, &mut is_refused).await?;
                    idle_since = None;
                    continue;
                }
                idle_since.get_or_insert_with(Instant::now);
            }
            tokio::select! {
                biased;
                Some(taken) = pages.next() => is_refused |= !taken?,
                () = sleep(POLL_INTERVAL), if !is_over => {}
            }
        }
    }

    /// Sends large versions in parallel, so that nothing waits for them. Returns `true` if one of them is new.
    fn start_large_transfers(&self, large: Vec<u64>) -> bool {
        let mut has_begun = false;
        for clock in large {
            if self.sender.tasks.large_count(self.destination_key) >= LARGE_MAX {
                break;
            }
            has_begun |=
                self.sender.tasks.begin(SenderTask::Large(self.destination_key, clock), self.clone().send_large(clock));
        }
        has_begun
    }

    async fn send_large(self, clock: u64) {
        let permits = self.sender.permits.for_region(&self.region);
        // The semaphore is never closed.
        let _permit = permits.large.acquire().await;
        if let Err(error) = self.try_to_send_large(clock).await {
            self.warn(&error);
        }
    }

    async fn try_to_send_large(&self, clock: u64) -> Result<()> {
        let Some(bucket_state) = BucketState::read(&self.sender, self.destination_key.0).await? else { return Ok(()) };
        let Some(recipient) = self.recipient(&bucket_state) else { return Ok(()) };
        // Otherwise a later turn finds the row again.
        if recipient.is_due().await? {
            recipient.send_and_settle(recipient.row(clock).await?).await?;
        }
        Ok(())
    }

    fn recipient<'a>(&'a self, bucket_state: &'a BucketState) -> Option<Recipient<'a>> {
        let backlog = bucket_state.destinations.get(&self.destination_key.1)?;
        Some(Recipient { sender: &self.sender, destination_key: self.destination_key, bucket_state, backlog })
    }

    fn warn(&self, error: &onggi_cluster::Error) {
        let ((user, bucket), _) = self.destination_key;
        tracing::warn!(%error, user = user.0, bucket = bucket.0, region = self.region, "cannot send an outbox");
    }
}

/// Runs `steps` while pages in progress continue, because others may wait for what they hold.
async fn run_while_sending<T>(
    steps: impl Future<Output = Result<T>>,
    pages: &mut FuturesUnordered<impl Future<Output = Result<bool>>>,
    is_refused: &mut bool,
) -> Result<T> {
    let mut steps = std::pin::pin!(steps);
    loop {
        tokio::select! {
            biased;
            result = &mut steps => return result,
            Some(taken) = pages.next() => *is_refused |= !taken?,
        }
    }
}

// Asks a destination which versions it has, before any content is sent. A resync covers all versions, and most of them
// may be there.

impl Delivery<'_> {
    /// Returns whether the region answers at all. The request names no versions.
    pub(crate) async fn probe(&self) -> bool {
        match self.find_versions(Vec::new()).await {
            Ok(_) => true,
            Err(error) => !matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::OutcomeUnknown),
        }
    }

    /// Returns the clocks of versions that the destination has, and all other versions. It only asks for versions that
    /// are older than their row, because a new version cannot be there yet.
    pub(crate) async fn find(&self, sources: Vec<(u64, Source)>) -> (Vec<u64>, Vec<(u64, Source)>) {
        let mut clocks = Vec::new();
        let mut versions = Vec::new();
        for (clock, source) in &sources {
            let Source::Version(source) = source else { continue };
            let replica = &source.replica;
            // Large versions are offered separately, and versions without content are sent just as quickly.
            if replica.version.clock() != *clock && (1..=SMALL_BYTES_MAX).contains(&source.bytes()) {
                clocks.push(*clock);
                versions.push(((replica.key.clone(), replica.version), replica.tags_clock));
            }
        }
        if clocks.is_empty() {
            return (clocks, sources);
        }
        // Without an answer all versions are sent, and the result of that shows the problem.
        let exist = self.find_versions(versions).await.unwrap_or_default();
        let found: HashSet<u64> =
            clocks.into_iter().zip(exist).filter_map(|(clock, exists)| exists.then_some(clock)).collect();
        let others = sources.into_iter().filter(|(clock, _)| !found.contains(clock)).collect();
        (found.into_iter().collect(), others)
    }

    /// Returns for each version whether the destination has it.
    async fn find_versions(&self, versions: Vec<(NamedVersion, u64)>) -> Result<Vec<bool>> {
        let find = FindVersions { target: self.target(), versions };
        let found: VersionsFound = self.call(RegionMethod::FindVersions, find.to_bytes()).await?;
        Ok(found.stand)
    }
}
