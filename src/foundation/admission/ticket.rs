//! A ticket records what one request holds. The request's API calls the functions here to say who sends it and what it
//! will buffer (docs/internals/admission.md). They do nothing outside of a request, as in background work.
//! Invariant: a request has at most one charge for buffers, and waits for no other, apart from a `Reservation`.

mod waits;

use std::net::{IpAddr, Ipv6Addr};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use http::StatusCode;
use onggi_metadata::id::UserId;
use onggi_metadata::rate_limit::RateSubject;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::task_local;

use crate::ledger::{Charge, LIGHT_MAX, Ledger, Party};
use crate::memory::REQUEST_BYTES;
use crate::ticket::waits::Reader;
use crate::{Admission, Connection, Overload, SessionMemory, WaitLimitExceeded, WaitingSlot};

/// Buffers up to this size are part of `REQUEST_BYTES`, so small requests never wait behind uploads.
const INCLUDED_BYTES: u64 = 128 << 10;
/// A document is in memory as text, as a tree, and as the command that is made of it.
const DOCUMENT_FACTOR: u64 = 4;
/// An upload is in memory with its parity, or with its encrypted form.
const UPLOAD_FACTOR: u64 = 2;
/// How often long work is noted on its connection. It is well below any useful `gateway.stall_timeout`.
const WORK_NOTED_EVERY: Duration = Duration::from_millis(250);

task_local! {
    static CURRENT: Option<RequestSlot>;
}

/// What the gateway knows of a request from its head.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    pub address: IpAddr,
    /// Whether its body can stay unread without holding up other requests.
    pub may_wait: bool,
    /// Whether the request monitors or manages the store. No limit of a user applies to it, so that an admin can always
    /// lift a limit.
    pub is_for_operators: bool,
}

/// Whom a request counts for.
#[derive(Clone, Debug)]
pub enum Sender {
    User(UserId),
    /// A user and their access key. For temporary credentials, it is the key that requested them.
    Key(UserId, String),
    /// Somebody without credentials, at a share link or a public bucket of this user.
    VisitorOf(UserId),
}

/// The ticket of a request, in its extensions. A handler that has to wait for a change exchanges its slot for a
/// `WaitingSlot`. Memory is returned when the last clone is dropped.
#[derive(Clone)]
pub struct RequestSlot(Arc<Ticket>);

pub(super) struct Ticket {
    pub admission: Arc<Admission>,
    pub connection: Arc<dyn Connection>,
    arrival: Arrival,
    is_body_read: AtomicBool,
    /// Whether the connection has a piece of the response, and has not asked for the next.
    is_sending: AtomicBool,
    state: Mutex<State>,
    /// Locked during the wait, so that parts of a request that run at once share one charge.
    buffers: tokio::sync::Mutex<Option<(Content, Charge)>>,
}

struct State {
    party: Party,
    slot: Option<Charge>,
    open: Option<Charge>,
    claimed: Option<Sender>,
    /// The subjects whose rate limits count the request.
    subjects: Vec<RateSubject>,
    /// How many of the first `subjects` are the sender's own.
    own_subjects: usize,
    /// Subjects that count the request only once the ACL of the object has allowed it.
    deferred: Vec<RateSubject>,
    is_over_rate: bool,
    upload_bytes: Option<u64>,
    reader: Reader,
}

/// Memory that a part of a request holds for a short time.
#[must_use]
pub struct Reservation {
    _charge: Option<Charge>,
}

impl State {
    /// Removes the subjects that are not the sender's own.
    fn take_others(&mut self) -> Vec<RateSubject> {
        self.subjects.split_off(self.own_subjects)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Content {
    Document,
    Upload,
    Listing,
}

/// Runs the API's part of a request, with `slot` as the current ticket.
pub fn with_ticket<F: Future>(slot: Option<RequestSlot>, future: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(slot, future)
}

/// Runs `part` with the current ticket. Use it for a part of the request that runs in a task of its own, or while the
/// response is sent.
pub fn with_current_ticket<F: Future>(part: F) -> impl Future<Output = F::Output> {
    with_ticket(current(), part)
}

/// Runs work during which no bytes pass the connection, such as a copy. The connection does not count as stalled meanwhile.
pub async fn keeping_connection<F: Future>(mut work: Pin<Box<F>>) -> F::Output {
    let Some(slot) = current() else { return work.await };
    loop {
        match tokio::time::timeout(WORK_NOTED_EVERY, &mut work).await {
            Ok(outcome) => return outcome,
            Err(_still_working) => slot.0.connection.note_work(),
        }
    }
}

fn current() -> Option<RequestSlot> {
    CURRENT.try_with(Clone::clone).ok().flatten()
}

/// Charges the request to its sender, who must have been verified. A second call counts nothing again.
pub async fn admit(sender: Sender) -> Result<(), Overload> {
    let Some(RequestSlot(ticket)) = current().filter(|slot| !slot.0.arrival.is_for_operators) else { return Ok(()) };
    let (party, user, key) = match sender {
        Sender::User(user) => (Party::User(user), user, None),
        Sender::Key(user, key) => (Party::User(user), user, Some(RateSubject::AccessKey(key))),
        Sender::VisitorOf(user) => (Party::Visitors(user), user, None),
    };
    ticket.join(party)?;
    ticket.count([RateSubject::User(user)].into_iter().chain(key), matches!(party, Party::User(_)))?;
    ticket.take_turn(party).await;
    Ok(())
}

/// Notes whose signature the request claims to have. Nothing is charged before `admit_claimed`.
pub fn claim(sender: Sender) {
    if let Some(RequestSlot(ticket)) = current() {
        ticket.state.lock().claimed = Some(sender);
    }
}

/// Like `admit`, for the sender of `claim`, once the signature is verified.
pub async fn admit_claimed() -> Result<(), Overload> {
    let Some(sender) = current().and_then(|slot| slot.take_claim()) else { return Ok(()) };
    admit(sender).await
}

/// Counts the request for a bucket. Call it after authorization, so that strangers cannot use up the bucket's limit.
pub fn enter_bucket(name: &str) -> Result<(), Overload> {
    current().map_or(Ok(()), |slot| slot.0.count([RateSubject::Bucket(name.to_owned())], false))
}

/// Like `enter_bucket`, for a request that the ACL of its object may still deny. It counts only from `object_allows`
/// on. The user is the owner of the bucket, and is given if the sender has no credentials.
pub async fn enter_bucket_later(name: &str, visited_owner: Option<UserId>) -> Result<(), Overload> {
    let Some(RequestSlot(ticket)) = current() else { return Ok(()) };
    if let Some(party) = visited_owner.map(Party::Visitors) {
        ticket.join(party)?;
        ticket.take_turn(party).await;
    }
    let subjects = visited_owner.map(RateSubject::User).into_iter().chain([RateSubject::Bucket(name.to_owned())]);
    ticket.state.lock().deferred = subjects.collect();
    Ok(())
}

/// Counts the request for the subjects that `enter_bucket_later` deferred. Call it when the ACL of an object has
/// allowed the request.
pub fn object_allows() -> Result<(), Overload> {
    let Some(RequestSlot(ticket)) = current() else { return Ok(()) };
    let deferred = std::mem::take(&mut ticket.state.lock().deferred);
    ticket.count(deferred, false)
}

/// Returns whether a rate limit has refused the request.
pub fn is_over_rate() -> bool {
    current().is_some_and(|slot| slot.is_over_rate())
}

/// Charges the request to its address if it has no party yet. Call it before reading a small body that may come from
/// anybody, because the client decides how long that takes.
pub fn await_body() -> Result<(), Overload> {
    current().map_or(Ok(()), |slot| slot.0.known_party().map(|_party| ()))
}

/// Takes the memory for a document of at most `bytes`. Call it before the document is read.
pub async fn buffer_document(bytes: u64) -> Result<(), Overload> {
    let Some(RequestSlot(ticket)) = current() else { return Ok(()) };
    ticket.buffer(Content::Document, bytes.saturating_mul(DOCUMENT_FACTOR)).await
}

/// Notes the size of what the request will store, which makes `buffer_upload` cheaper for a small body.
pub fn expect_upload(bytes: Option<u64>) {
    if let Some(RequestSlot(ticket)) = current() {
        ticket.state.lock().upload_bytes = bytes;
    }
}

/// Takes the memory for an upload. Call it before a body is stored. `window` is the most memory that the body takes at
/// once, however long it is.
pub async fn buffer_upload(window: u64) -> Result<(), Overload> {
    let Some(RequestSlot(ticket)) = current() else { return Ok(()) };
    let whole = ticket.state.lock().upload_bytes.map_or(window, |bytes| bytes.saturating_mul(UPLOAD_FACTOR));
    ticket.buffer(Content::Upload, whole.min(window)).await
}

/// Takes the memory for a listing that stays in memory until the response ends. Call it before the listing is made,
/// with its usual maximum size.
pub async fn buffer_listing(bytes: u64) -> Result<(), Overload> {
    let Some(RequestSlot(ticket)) = current() else { return Ok(()) };
    ticket.buffer(Content::Listing, bytes).await
}

/// Corrects the charge of `buffer_listing`. The listing is in memory already, so more is refused rather than waited for.
pub async fn resize_listing_buffer(bytes: u64) -> Result<(), Overload> {
    let Some(RequestSlot(ticket)) = current() else { return Ok(()) };
    let shares = &ticket.admission.shares;
    let mut buffers = ticket.buffers.lock().await;
    let Some((_, mut charge)) = buffers.take() else { return Ok(()) };
    if bytes <= charge.amount() {
        charge.shrink_to(bytes);
    } else {
        let more = shares.buffers.take(charge.party(), bytes - charge.amount(), Duration::ZERO).await;
        charge.join(more.ok_or_else(|| shares.refuse(Overload::Memory))?);
    }
    *buffers = (bytes > INCLUDED_BYTES).then_some((Content::Listing, charge));
    Ok(())
}

/// Reserves `bytes` of memory. Call it before work that never waits for a client.
pub async fn reserve(bytes: u64) -> Result<Reservation, Overload> {
    let Some(RequestSlot(ticket)) = current() else { return Ok(Reservation { _charge: None }) };
    let party = ticket.known_party()?;
    let mut charge = Box::pin(ticket.wait_for_buffers(party, bytes)).await?;
    charge.grow(bytes - charge.amount());
    Ok(Reservation { _charge: Some(charge) })
}

/// Returns the memory for the sessions of the request's connection, which outlast the request. Call it after `admit`.
pub fn session_memory() -> Option<SessionMemory> {
    let RequestSlot(ticket) = current()?;
    let party = ticket.state.lock().party;
    Some(SessionMemory::new(ticket.admission.shares.clone(), party, ticket.connection.share()))
}

impl Ticket {
    /// Moves the request and its connection to a party.
    fn join(self: &Arc<Self>, party: Party) -> Result<(), Overload> {
        let Admission { shares, slots, connections, .. } = &*self.admission;
        while let Err(overload) = self.move_to(party) {
            let ledger = match overload {
                Overload::Connections => connections,
                Overload::Slots => slots,
                Overload::Memory | Overload::Rate => &shares.open,
            };
            if !shares.stalls.reclaim(ledger, party, 1) {
                return Err(shares.refuse(overload));
            }
        }
        Ok(())
    }

    fn move_to(self: &Arc<Self>, party: Party) -> Result<(), Overload> {
        let mut state = self.state.lock();
        if state.party == party {
            return Ok(());
        }
        if !self.connection.share().join(self, party) {
            return Err(Overload::Connections);
        }
        let cannot_move = |charge: &mut Charge| charge.party() != party && !charge.move_to(party);
        if state.slot.as_mut().is_some_and(cannot_move) {
            return Err(Overload::Slots);
        }
        if state.open.as_mut().is_some_and(cannot_move) {
            return Err(Overload::Memory);
        }
        state.party = party;
        Ok(())
    }

    async fn take_turn(&self, party: Party) {
        if self.needs_turn(party) {
            self.admission.shares.turns.take(party).await;
        }
    }

    fn needs_turn(&self, party: Party) -> bool {
        let Admission { shares, connections, .. } = &*self.admission;
        shares.turns.is_contended(party) && shares.open.held_by(party).max(connections.held_by(party)) > LIGHT_MAX
    }

    /// Returns the party of the request, which becomes its address if it has none yet.
    fn known_party(self: &Arc<Self>) -> Result<Party, Overload> {
        let party = self.state.lock().party;
        if party != Party::Unknown {
            return Ok(party);
        }
        let by_address = Party::Unauthenticated(match self.arrival.address.to_canonical() {
            // One client usually has a whole /64.
            IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64))),
            address => address,
        });
        self.join(by_address).map(|()| by_address)
    }

    fn count(&self, subjects: impl IntoIterator<Item = RateSubject>, are_own: bool) -> Result<(), Overload> {
        let shares = &self.admission.shares;
        let mut state = self.state.lock();
        let counted = state.subjects.len();
        for subject in subjects {
            if !state.subjects.contains(&subject) {
                state.subjects.push(subject);
            }
        }
        if !shares.rates.admit(&state.subjects[counted..]) {
            state.subjects.truncate(counted);
            state.is_over_rate = true;
            // Visitors whom a bucket refuses must not use up the limit of its owner.
            shares.rates.refund(&state.take_others());
            return Err(shares.refuse(Overload::Rate));
        }
        if are_own {
            state.own_subjects = state.subjects.len();
        }
        Ok(())
    }

    async fn buffer(self: &Arc<Self>, content: Content, bytes: u64) -> Result<(), Overload> {
        let party = self.known_party()?;
        if bytes <= INCLUDED_BYTES {
            return Ok(());
        }
        let mut buffers = self.buffers.lock().await;
        // The parts of an upload, and the files of a copy, use the same memory one after the other.
        if buffers.as_ref().is_some_and(|(held, _)| *held == content) {
            return Ok(());
        }
        *buffers = None;
        // Boxed, because most requests never get here.
        *buffers = Some((content, Box::pin(self.wait_for_buffers(party, bytes)).await?));
        Ok(())
    }
}

impl RequestSlot {
    pub(super) fn new(admission: &Arc<Admission>, connection: Arc<dyn Connection>, arrival: Arrival) -> Option<Self> {
        let shares = &admission.shares;
        let take = |ledger: &Arc<Ledger>, overload: Overload| {
            shares.take_one(ledger).ok_or_else(|| shares.refuse(overload)).ok()
        };
        let slot = take(&admission.slots, Overload::Slots)?;
        let open = take(&shares.open, Overload::Memory)?;
        let state = Mutex::new(State {
            party: Party::Unknown,
            slot: Some(slot),
            open: Some(open),
            claimed: None,
            subjects: Vec::new(),
            own_subjects: 0,
            deferred: Vec::new(),
            is_over_rate: false,
            upload_bytes: None,
            reader: Reader::Working,
        });
        let admission = admission.clone();
        let buffers = tokio::sync::Mutex::new(None);
        let is_body_read = AtomicBool::new(false);
        let is_sending = AtomicBool::new(false);
        Some(Self(Arc::new(Ticket { admission, connection, arrival, is_body_read, is_sending, state, buffers })))
    }

    fn is_over_rate(&self) -> bool {
        self.0.state.lock().is_over_rate
    }

    fn take_claim(&self) -> Option<Sender> {
        self.0.state.lock().claimed.take()
    }

    /// Moves the request to those that wait for a change, so that another one can be processed.
    pub fn wait(&self, user: UserId) -> Result<WaitingSlot, WaitLimitExceeded> {
        let waiting = self.0.admission.waiting.enter(user, self.0.connection.clone())?;
        self.release_slot();
        self.0.state.lock().open = None;
        if let Ok(mut buffers) = self.0.buffers.try_lock() {
            *buffers = None;
        }
        Ok(waiting)
    }

    /// Frees the slot, although clones may remain in the extensions.
    pub fn release_slot(&self) {
        self.0.state.lock().slot = None;
    }

    /// Releases the slot and settles the rate limits. Call it once the response is ready. `document_bytes` is how much
    /// of the response is in memory until the client has read it.
    pub fn on_response_ready(&self, status: StatusCode, document_bytes: u64) {
        let rates = &self.0.admission.shares.rates;
        let mut state = self.0.state.lock();
        state.slot = None;
        if state.party == Party::Unknown {
            // Nobody could be refused for slow reads of these responses, which are short or static.
            state.open = None;
        }
        if let Some(open) = state.open.as_mut()
            && document_bytes >= REQUEST_BYTES
        {
            open.grow(document_bytes / REQUEST_BYTES);
        }
        if matches!(state.reader, Reader::Waiting(..)) {
            state.reader = Reader::Working;
        }
        // Some requests are denied only once their body or their source is known.
        let was_allowed = matches!(status, StatusCode::NOT_FOUND | StatusCode::PRECONDITION_FAILED);
        if status.is_client_error() && !was_allowed && rates.is_in_use() {
            rates.refund(&state.take_others());
        } else if !state.deferred.is_empty() && (status.is_success() || was_allowed) {
            // No ACL was checked, as for a missing key. It is too late to refuse.
            rates.admit(&state.deferred);
        }
    }

    /// Returns the turn that a long body must wait for before it continues, if its party is busy and not alone. It is a
    /// task of its own, because a body that is not polled again would keep the turn from the party's other requests.
    pub fn next_turn(&self) -> Option<JoinHandle<()>> {
        let shares = &self.0.admission.shares;
        if !shares.turns.was_contended() {
            return None;
        }
        let party = self.0.state.lock().party;
        if party == Party::Unknown || !self.0.needs_turn(party) {
            return None;
        }
        let shares = shares.clone();
        Some(tokio::spawn(async move { shares.turns.take(party).await }))
    }

    /// Counts the next piece of a body of `bytes`. Returns the size of the piece, and how long it must wait.
    pub fn pace(&self, bytes: usize) -> (usize, Duration) {
        let rates = &self.0.admission.shares.rates;
        if rates.is_in_use() { rates.pace(&self.0.state.lock().subjects, bytes) } else { (bytes, Duration::ZERO) }
    }
}
