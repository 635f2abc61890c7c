//! Brings one key of a mirror to its latest state, or checks that it still has that state. A job reads the state after
//! its rows were written, and asks the remote what it has before it writes anything.

use std::sync::Arc;

use futures::FutureExt;
use onggi_cluster::client::Route;
use onggi_cluster::remote::{KeyChange, RemoteError, RemoteErrorKind, RemoteHead, RemoteStore};
use onggi_cluster::{Error, Result};
use onggi_metadata::id::VersionId;
use onggi_metadata::owner_change::OwnerChange;
use onggi_metadata::replication::mirror::{
    self, Checks, MirrorCheckRecord, MirrorKeyRecord, MirrorResult, MirrorUploadRecord, NO_VERSION, Wanted,
};
use onggi_metadata::replication::{self, OutboxRecord, Settlement, source};
use onggi_metadata::upload::PartRecord;
use onggi_metadata::view::{MetadataView, record};
use onggi_metadata::{bucket, bucket_range};

use crate::sender::offsite::object::{
    Found, Likeness, Mirrored, find, is_listed, may_be_rewritten, namesake, stamp_of,
};
use crate::sender::offsite::upload::{self, SINGLE_BYTES_MAX, Transfer};
use crate::sender::offsite::{Target, is_leased_to};
use crate::sender::tiers::{ObjectTiers, TIER_IS_DOWN};

const OTHER_KEY: &str = "the remote would store this key under another name";
const CUSTOMER_KEY: &str = "the object is encrypted with a key that only its client has (SSE-C)";
const NEWER: &str = "the remote has a newer object than this bucket, as after a restore: copy it into the bucket, or run \
                     `onggi admin remote resync --replace-newer`";
const NAMESAKE_IS_UNAVAILABLE: &str =
    "this key may have overwritten another object at the remote; its repair waits for an unavailable key range";
const LEFT_OUT: &str = "the bytes of the object were left out of its import";

pub struct Job {
    pub(super) target: Arc<Target>,
    pub key: String,
    /// The clocks of rows, or the numbers of checks.
    pub numbers: Vec<u64>,
}

pub enum JobResult {
    Done(Vec<MirrorResult>),
    /// The rows stay, and nothing is wrong with the remote.
    Later,
    /// Like `Later`, with a reason for the status.
    Waiting(&'static str),
    Failed(Setback),
}

pub enum Failure {
    /// The state has changed, and is read again by a later job.
    Later,
    /// The bytes of the object cannot be read at the moment.
    Waiting(&'static str),
    /// The cause is this object. It is given up after some attempts.
    Object(String),
    /// The object can never be sent.
    Hopeless(&'static str),
    /// The cause may be the remote or this cluster. The object is never given up.
    Other(Setback),
}

/// A failure that slows the mirror down.
pub struct Setback {
    pub reason: String,
    pub is_overloaded: bool,
    /// Whether the job has sent parts that the next job need not send again.
    pub has_advanced: bool,
}

impl Failure {
    fn other(reason: String, is_overloaded: bool) -> Self {
        Self::Other(Setback { reason, is_overloaded, has_advanced: false })
    }

    pub fn after_progress(self) -> Self {
        match self {
            Self::Other(setback) => Self::Other(Setback { has_advanced: true, ..setback }),
            other => other,
        }
    }
}

impl From<RemoteError> for Failure {
    fn from(error: RemoteError) -> Self {
        match error.kind {
            RemoteErrorKind::Rejected => Self::Object(error.message),
            RemoteErrorKind::NotFound | RemoteErrorKind::PreconditionFailed => Self::Later,
            RemoteErrorKind::Throttled | RemoteErrorKind::Unavailable | RemoteErrorKind::Unreachable => {
                Self::other(error.message, true)
            }
            _ => Self::other(error.message, false),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let reason = error.to_string();
        if error.kind().is_loss() { Self::Object(reason) } else { Self::other(reason, false) }
    }
}

impl From<Failure> for JobResult {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Later | Failure::Object(_) | Failure::Hopeless(_) => Self::Later,
            Failure::Waiting(reason) => Self::Waiting(reason),
            Failure::Other(setback) => Self::Failed(setback),
        }
    }
}

/// Everything about the key, from one read.
struct KeyState {
    /// The job's rows or checks that still exist.
    rows: Vec<(u64, OutboxRecord)>,
    checks: Vec<(u64, MirrorCheckRecord)>,
    changes: Option<MirrorKeyRecord>,
    wanted: Wanted,
    parts: Vec<PartRecord>,
    fallbacks: source::Fallbacks,
    upload: Option<MirrorUploadRecord>,
}

/// What a job has achieved.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sent {
    /// The remote should keep what it has.
    Nothing,
    /// The remote had no such key, and got an object whose tags have never changed.
    FirstWrite,
    Current,
}

impl KeyState {
    fn object(&self) -> Option<Mirrored<'_>> {
        match &self.wanted {
            Wanted::Latest(version) | Wanted::Hidden(version) => Mirrored::new(version),
            Wanted::Anything | Wanted::Absent { .. } => None,
        }
    }

    /// Returns the version or delete marker that the remote should show.
    fn version(&self) -> Option<VersionId> {
        match &self.wanted {
            Wanted::Latest(version) | Wanted::Hidden(version) => Some(version.version),
            Wanted::Absent { marker, .. } => Some(*marker),
            Wanted::Anything => None,
        }
    }

    /// Returns whether the remote's object is newer than the hidden object that is wanted.
    fn is_outdated_by(&self, head: &RemoteHead) -> bool {
        matches!(&self.wanted, Wanted::Hidden(hidden) if stamp_of(&head.headers) > Some(hidden.version))
    }

    /// Returns the stamp of the remote's object, if it is newer than every version that the key is known to have had.
    fn unknown_stamp(&self, head: &RemoteHead) -> Option<VersionId> {
        let own = match &self.wanted {
            Wanted::Latest(version) | Wanted::Hidden(version) => version.version,
            Wanted::Absent { hidden, .. } => *hidden,
            Wanted::Anything => NO_VERSION,
        };
        let removed = self.changes.iter().map(|changes| changes.removed);
        let newest = removed.chain(self.checks.iter().map(|(_, check)| check.newest)).fold(own, VersionId::max);
        stamp_of(&head.headers).filter(|stamp| *stamp > newest)
    }

    fn may_have_uploads(&self) -> bool {
        self.upload.is_some()
            || self.changes.as_ref().is_some_and(|changes| changes.bytes_max > SINGLE_BYTES_MAX)
            || self.rows.iter().any(|(_, row)| row.bytes > SINGLE_BYTES_MAX)
            || self.object().is_some_and(|wanted| wanted.object.bytes > SINGLE_BYTES_MAX)
    }
}

impl Job {
    pub async fn send(&self) -> JobResult {
        self.try_to_send().await.map_or_else(JobResult::from, JobResult::Done)
    }

    pub async fn check(&self) -> JobResult {
        self.try_to_check().await.map_or_else(JobResult::from, JobResult::Done)
    }

    async fn try_to_send(&self) -> Result<Vec<MirrorResult>, Failure> {
        let offsite = &self.target.offsite;
        // Until the last write of the key has expired, the remote's answers prove nothing.
        if self.target.state.fence.holds(&self.key) {
            return Err(Failure::Later);
        }
        let state = self.read_state(false).await?.filter(|state| !state.rows.is_empty()).ok_or(Failure::Later)?;
        let store = offsite.sender.metadata.remotes().open(self.target.remote).await?;
        let backoff = &offsite.sender.backoff;
        let is_last_attempt =
            || state.rows.iter().take(1).any(|row| backoff.record_failure(offsite.destination_key, row.0));
        let sent = match self.bring_up_to_date(&*store, &state).await {
            Ok(sent) => Ok(sent),
            Err(Failure::Hopeless(reason)) => Err(reason.to_owned()),
            Err(Failure::Object(reason)) if is_last_attempt() => Err(reason),
            Err(failure) => return Err(failure),
        };
        let mut results = Vec::new();
        if state.may_have_uploads() {
            self.require_lease()?;
            upload::abort_all(&*store, &self.key, state.upload.as_ref()).await?;
            results.push(MirrorResult::UploadChanged { key: self.key.clone(), upload: None });
        }
        if sent.is_err() {
            self.requeue_namesake(&*store, &state).await?;
        }
        backoff.forget(offsite.destination_key, self.numbers.iter().copied());
        if let Err(reason) = &sent {
            tracing::warn!(reason, "an object could not be sent to the mirror of its bucket");
        }
        results.extend(settlements(&state, sent));
        Ok(results)
    }

    /// Queues the object that a failed key may have overwritten at the remote. It may lie in another key range, so this
    /// is a command of its own, and the failed key keeps its rows until that has succeeded.
    async fn requeue_namesake(&self, store: &dyn RemoteStore, state: &KeyState) -> Result<(), Failure> {
        let Some(key) = namesake(&self.key) else { return Ok(()) };
        let stamp = match find_unless_refused(store, &key).await? {
            Found::Object(head) => stamp_of(&head.headers),
            Found::Nothing | Found::OtherKey => None,
        };
        // Any other stamp may come from a history that the bucket has lost.
        let foreign = stamp.filter(|stamp| Some(*stamp) == state.version());
        let offsite = &self.target.offsite;
        let bucket = offsite.space().bucket;
        let change = OwnerChange::RequeueMirrorKey { bucket, destination: offsite.id(), key, foreign };
        offsite.clone().commit(change).await.map(drop).map_err(|error| {
            tracing::debug!(%error, "could not queue an object whose copy may have been overwritten");
            Failure::Waiting(NAMESAKE_IS_UNAVAILABLE)
        })
    }

    async fn bring_up_to_date(&self, store: &dyn RemoteStore, state: &KeyState) -> Result<Sent, Failure> {
        let key = self.key.as_str();
        if state.wanted == Wanted::Anything {
            return Ok(Sent::Nothing);
        }
        // A late request could still complete the upload of another version.
        if let Some(outdated) = state.upload.as_ref().filter(|upload| Some(upload.version) != state.version()) {
            self.require_lease()?;
            upload::abort(store, key, &outdated.id).await?;
        }
        let Some(wanted) = state.object() else {
            // A versioned remote would add a delete marker for each call.
            if let Found::Object(head) = find_unless_refused(store, key).await? {
                self.require_not_newer(state, &head).await?;
                self.change(store, || KeyChange::Delete).await?;
            }
            return Ok(Sent::Current);
        };
        if wanted.version.options.customer_key.is_needed() {
            return Err(Failure::Hopeless(CUSTOMER_KEY));
        }
        // From here on, an overwrite does not free the bytes.
        let contents = || state.parts.iter().map(|part| &part.content).chain([&wanted.object.content]);
        let sender = &self.target.offsite.sender;
        let _pin = sender.data.pin(contents());
        let bucket = self.target.offsite.destination_key.0;
        let tiers = ObjectTiers::new(&wanted.object.content, &state.parts, &state.fallbacks);
        if sender.is_any_tier_down(bucket, &tiers) {
            return Err(Failure::Waiting(TIER_IS_DOWN));
        }
        let existing = match find(store, key).await? {
            Found::Nothing => None,
            Found::Object(head) if state.is_outdated_by(&head) => return Ok(Sent::Nothing),
            Found::Object(head) => Some(head),
            Found::OtherKey => return Err(Failure::Hopeless(OTHER_KEY)),
        };
        let has_changed_tags = wanted.version.replication.tags_clock != 0;
        if existing.as_ref().is_none_or(|head| wanted.likeness(head) != Likeness::Same) {
            if let Some(head) = &existing {
                self.require_not_newer(state, head).await?;
            }
            // Reading would not always fail, because such an object has no bytes if its size is not known.
            if contents().any(|content| content.left_out().is_some()) {
                return Err(Failure::Hopeless(LEFT_OUT));
            }
            let transfer = Transfer::new(self, store, wanted, &state.parts, &state.fallbacks).await?;
            let sending = transfer.send(existing.as_deref(), state.upload.as_ref()).boxed();
            sender.unless_tier_is_down(bucket, &tiers, sending).await.ok_or(Failure::Waiting(TIER_IS_DOWN))??;
            if may_be_rewritten(key) && !is_listed(store, key).await? {
                return Err(Failure::Hopeless(OTHER_KEY));
            }
            if !has_changed_tags {
                return Ok(if existing.is_none() { Sent::FirstWrite } else { Sent::Current });
            }
            // A resumed upload has the tags with which it began.
        }
        if wanted.has_other_tags(store, key).await? {
            let tags = &wanted.object.tags;
            self.change(store, move || KeyChange::SetTags(tags)).await?;
        }
        Ok(Sent::Current)
    }

    /// Gives up the key if the remote's object comes from a history that this bucket has lost, unless an admin has
    /// allowed to replace it.
    async fn require_not_newer(&self, state: &KeyState, head: &RemoteHead) -> Result<(), Failure> {
        let Some(stamp) = state.unknown_stamp(head) else { return Ok(()) };
        let remote = self.target.remote;
        let read = move |view: &dyn MetadataView| mirror::mirror_of(view, remote);
        let assigned = self.target.offsite.sender.metadata.read(Route::System, read).await?;
        let written_ms = stamp.clock() >> 16;
        if assigned.is_some_and(|assigned| written_ms < assigned.replaces_before_ms) {
            Ok(())
        } else {
            Err(Failure::Hopeless(NEWER))
        }
    }

    async fn try_to_check(&self) -> Result<Vec<MirrorResult>, Failure> {
        let state = self.read_state(true).await?.filter(|state| !state.checks.is_empty()).ok_or(Failure::Later)?;
        let store = self.target.offsite.sender.metadata.remotes().open(self.target.remote).await?;
        let is_current = match self.is_current(&*store, &state).await {
            Err(error) if error.kind == RemoteErrorKind::Rejected => true,
            other => other?,
        };
        if state.upload.is_none() && state.checks.iter().any(|(_, check)| check.has_uploads) {
            self.require_lease()?;
            upload::abort_all(&*store, &self.key, None).await?;
        }
        // One row is enough, however many checks were due.
        let result = |(at, (due, _)): (usize, &(u64, MirrorCheckRecord))| MirrorResult::KeyChecked {
            due: *due,
            is_current: is_current || at > 0,
        };
        Ok(state.checks.iter().enumerate().map(result).collect())
    }

    async fn is_current(&self, store: &dyn RemoteStore, state: &KeyState) -> Result<bool, RemoteError> {
        if state.wanted == Wanted::Anything {
            return Ok(true);
        }
        Ok(match (state.object(), find(store, &self.key).await?) {
            (_, Found::OtherKey) | (None, Found::Nothing) => true,
            // A later check is about that version, or it is none that this bucket has sent.
            (_, Found::Object(head)) if state.unknown_stamp(&head).is_some() => true,
            (None, Found::Object(_)) | (Some(_), Found::Nothing) => false,
            (Some(_), Found::Object(head)) if state.is_outdated_by(&head) => true,
            (Some(wanted), Found::Object(head)) => {
                wanted.likeness(&head) != Likeness::Different && !wanted.has_other_tags(store, &self.key).await?
            }
        })
    }

    /// Returns `None` if the range does not have all of the key at the moment, so that an absent object proves nothing.
    /// So it does if the key may have arrived from another sender since the lease was renewed.
    async fn read_state(&self, is_check: bool) -> Result<Option<KeyState>> {
        let offsite = &self.target.offsite;
        let space = offsite.space();
        let id = offsite.id();
        let key = self.key.clone();
        let numbers = self.numbers.clone();
        let sender = offsite.sender.remote_states.sender;
        let read = move |view: &dyn MetadataView| {
            let Some(range) = bucket::query::bucket_by_id(view, space.owner, space.bucket)? else { return Ok(None) };
            if !bucket_range::query::holds(view, space.owner, &range, &key)?
                || bucket_range::query::is_partial(&range, &key)
                || !is_leased_to(view, space, sender)?
            {
                return Ok(None);
            }
            let rules = replication::query::replication(view, space.owner, space.bucket)?.unwrap_or_default();
            let mut state = KeyState {
                rows: Vec::new(),
                checks: Vec::new(),
                changes: record(view, &space.mirror_key(id, &key))?,
                wanted: mirror::wanted(view, space, &rules, id, &key)?,
                parts: Vec::new(),
                fallbacks: source::Fallbacks::new(),
                upload: record(view, &space.mirror_upload(id, &key))?,
            };
            for number in numbers.iter().copied() {
                if is_check {
                    let check: Option<MirrorCheckRecord> = record(view, &space.mirror_check(id, number))?;
                    state.checks.extend(check.filter(|check| check.key == key).map(|check| (number, check)));
                } else {
                    let row: Option<OutboxRecord> = record(view, &space.outbox_row(id, number))?;
                    state.rows.extend(row.map(|row| (number, row)));
                }
            }
            if !is_check && let Some(wanted) = state.object() {
                let fallbacks = source::fallbacks(view, space.owner, wanted.version)?;
                state.parts = source::parts(view, space.owner, &wanted.object.content)?;
                state.fallbacks = fallbacks;
            }
            Ok(Some(state))
        };
        offsite.sender.metadata.read(Route::Owner(space.owner), read).await
    }

    pub fn require_lease(&self) -> Result<(), Failure> {
        if self.target.has_lease() { Ok(()) } else { Err(Failure::Later) }
    }
}

/// Like `find`, but a remote that refuses the key cannot have it.
async fn find_unless_refused(store: &dyn RemoteStore, key: &str) -> Result<Found, RemoteError> {
    match find(store, key).await {
        Err(error) if error.kind == RemoteErrorKind::Rejected => Ok(Found::Nothing),
        other => other,
    }
}

/// Returns the result of each row. `Err` says why the key is given up.
fn settlements(state: &KeyState, sent: Result<Sent, String>) -> Vec<MirrorResult> {
    let names_wanted = |row: &OutboxRecord| Some(row.version) == state.version();
    let changed = state.changes.as_ref().map_or(0, |changes| changes.changed);
    let has_changed_once = state.changes.as_ref().is_none_or(|changes| changes.row == Some(changed));
    // Only after the first write can no request with another state of the key be on its way.
    let is_first_write =
        sent == Ok(Sent::FirstWrite) && has_changed_once && state.rows.iter().all(|(_, row)| names_wanted(row));
    // Even a key that is not wanted any more is checked, because its next object may count as a first write.
    let checks = if sent.is_err() {
        Checks::Nothing
    } else if state.may_have_uploads() {
        Checks::ObjectAndUploads
    } else if is_first_write {
        Checks::Nothing
    } else {
        Checks::Object
    };
    let dead_letter = state.rows.iter().position(|(_, row)| names_wanted(row)).unwrap_or(0);
    let settle = |(at, (clock, row)): (usize, &(u64, OutboxRecord))| {
        let result = match &sent {
            Ok(Sent::FirstWrite | Sent::Current) if names_wanted(row) => Settlement::Delivered,
            Err(reason) if at == dead_letter => Settlement::GivenUp { reason: reason.clone() },
            Ok(_) | Err(_) => Settlement::Dropped,
        };
        MirrorResult::RowSettled {
            clock: *clock,
            changed,
            result,
            checks: if at == 0 { checks } else { Checks::Nothing },
        }
    };
    state.rows.iter().enumerate().map(settle).collect()
}
