//! Forwards a write from the key that has its bytes to the range that holds its name, and renames between two ranges.
//! Cost: linear in the parts of the object.
//! Invariant: a forwarded write is decided once. The source of a rename stays locked until it knows the decision.

use bytes::Bytes;
use onggi_types::format::{Decoder, Encoder, Level};

use crate::apply::{self, Decision, Draft};
use crate::bucket::Versioning;
use crate::bucket::draft::BucketDraft;
use crate::bucket_range::cargo::{self, Cargo};
use crate::bucket_range::message::{self, Message};
use crate::bucket_range::scope::Scope;
use crate::bucket_range::{NameLockRecord, query};
use crate::field::{Field, Record};
use crate::id::{BucketId, OwnerKey, RequestId, VersionId};
use crate::key::{BucketSpace, OwnerSpace};
use crate::notification::{EventKind, EventRequest};
use crate::object::command::{CopyObject, NewContent, PutObject, VersionSelector, WriteCondition};
use crate::object::lock::ObjectLock;
use crate::object::rename::{self, Rename};
use crate::object::{self, Content, ObjectRecord, VersionKind, VersionOptions, VersionRecord, external, references};
use crate::outcome::{ObjectWritten, Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::transition::SharedTiering;
use crate::view::{KeyRange, MetadataView};

/// How long a forwarded write may take to arrive. A later one could replace what its client has written since.
const DELIVERY_MS_MAX: u64 = 10_000;
/// How long the proposer can read the answer.
const ANSWER_KEPT_MS: u64 = 10 * 60 * 1000;

/// Sends a write to the range `target_bucket`, with bytes of the key that applies this command. The outcome is `Done`,
/// unless the write is decided at once.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct Forward {
    /// The key of the answer.
    pub id: RequestId,
    pub target: OwnerKey,
    pub target_bucket: BucketId,
    /// An encoded `OwnerChange`: a copy, a rename, or a change with new bytes.
    change: Bytes,
    replaces: Replaces,
}

impl Forward {
    pub fn new(id: RequestId, target: BucketSpace, change: &OwnerChange, replaces: Replaces) -> Self {
        Self { id, target: target.owner, target_bucket: target.bucket, change: encode(change), replaces }
    }
}

/// The object that a forwarded write may replace. If the name has another one, the write is refused with `RangeBusy`: its
/// client may have got an error, and have written that object since.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub enum Replaces {
    /// The latest version that the proposer has found, or `None` if the name had no version.
    #[tag(1)]
    Seen(Option<VersionId>),
    #[tag(2)]
    Any,
}

impl Replaces {
    /// Reads the latest version of the name, and returns it as `Seen`.
    pub fn read(view: &dyn MetadataView, range: BucketSpace, name: &str) -> crate::error::Result<Self> {
        let latest = object::query::version(view, range.owner, range.bucket, name, VersionSelector::Latest)?;
        Ok(Self::Seen(latest.map(|(record, _)| record.version)))
    }
}

#[derive(Clone, Debug, PartialEq, Field)]
pub struct ForwardedWrite {
    id: RequestId,
    deadline_ms: u64,
    bucket: BucketId,
    /// An encoded `OwnerChange`, whose new content is replaced by that of the cargo.
    change: Bytes,
    cargo: Cargo,
    /// The plain size of the cargo.
    bytes: u64,
    /// Whether the bytes were uploaded for this write.
    is_new: bool,
    /// See `VersionRecord::may_be_tiered`.
    is_tiered: bool,
    /// See `SharedTiering::archived`.
    archived: Option<Cargo>,
    event_request: Option<EventRequest>,
    other_ranges_bytes: Option<u64>,
    /// The bytes that the source of a rename frees afterwards.
    freed_bytes: u64,
    /// The range and the name that a rename has locked.
    renamed: Option<(BucketId, String)>,
    replaces: Replaces,
}

impl ForwardedWrite {
    pub(super) fn is_rename(&self) -> bool {
        self.renamed.is_some()
    }

    pub(super) fn contents_mut(&mut self) -> Vec<(&mut Content, u64)> {
        [&mut self.cargo].into_iter().chain(&mut self.archived).flat_map(Cargo::contents_mut).collect()
    }
}

/// The decision about the target of a rename.
#[derive(Clone, Debug, PartialEq, Field)]
pub struct RenameResult {
    id: RequestId,
    bucket: BucketId,
    source: String,
    /// `None` if it was refused.
    written: Option<ObjectWritten>,
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("answer record")]
pub struct AnswerRecord {
    pub outcome: Outcome,
}

fn encode(change: &OwnerChange) -> Bytes {
    let mut encoder = Encoder::at(Level(4));
    change.write(&mut encoder);
    encoder.finish()
}

/// Refuses what cannot be decoded, because an error would stop the group.
fn decode(bytes: &Bytes) -> Result<OwnerChange, Refusal> {
    OwnerChange::read(&mut Decoder::shared(bytes)).map_err(|_| Refusal::InvalidMove)
}

pub(super) fn send(draft: &mut Draft<'_>, owner: OwnerKey, forward: &Forward) -> Decision<Outcome> {
    if forward.target == owner {
        return Err(Refusal::InvalidMove.into());
    }
    let mut write = ForwardedWrite {
        id: forward.id,
        deadline_ms: draft.earliest_ms + DELIVERY_MS_MAX,
        bucket: forward.target_bucket,
        change: Bytes::new(),
        cargo: Cargo::None,
        bytes: 0,
        is_new: false,
        is_tiered: false,
        archived: None,
        event_request: draft.event_request.clone(),
        other_ranges_bytes: draft.other_ranges_bytes,
        freed_bytes: 0,
        renamed: None,
        replaces: forward.replaces,
    };
    let mut change = match decode(&forward.change)? {
        OwnerChange::CopyObject { options, copy } => load_copy(draft, owner, &mut write, options, copy)?,
        OwnerChange::RenameObject { token, bucket, source, target, source_condition, target_condition, random } => {
            let space = BucketSpace::new(owner, bucket);
            let rename = Rename {
                source: &source,
                target: &target,
                source_condition: &source_condition,
                target_condition: &target_condition,
                random,
            };
            if let Some(token) = &token
                && let Some(written) = rename::repeated(draft, space, token, &rename)?
            {
                return Ok(Outcome::ObjectWritten(written));
            }
            begin_rename(draft, space, &mut write, token, &rename)?
        }
        mut change => {
            let new = change.new_content_mut().ok_or(Refusal::InvalidMove)?;
            write.cargo = cargo::load_new(draft, owner, new)?;
            write.bytes = new.bytes;
            write.is_new = true;
            *new = NewContent::empty();
            change
        }
    };
    change.readdress(forward.target_bucket);
    write.change = encode(&change);
    message::send(draft, owner, forward.target, Message::Write(Box::new(write)))?;
    Ok(Outcome::Done)
}

/// Adds the bytes of a version to the write, and returns its object.
fn load_version(
    draft: &mut Draft<'_>,
    space: BucketSpace,
    write: &mut ForwardedWrite,
    (key, source): (&str, &VersionRecord),
) -> Decision<ObjectRecord> {
    let VersionKind::Object(object) = &source.kind else { return Err(Refusal::CopySourceGone.into()) };
    external::apply::check_shareable(draft, space, key, source.version, &object.content)?;
    let mut lend = |content| {
        references::add_reference(draft, space.owner, content)?;
        cargo::load(draft, space.owner, content, object.bytes)
    };
    let tiering = SharedTiering::from(source);
    write.cargo = lend(&object.content)?;
    write.archived = tiering.archived.as_ref().map(lend).transpose()?;
    write.bytes = object.bytes;
    write.is_tiered = tiering.may_be_tiered;
    Ok(object.clone())
}

/// Returns an unconditional PUT that writes the object again.
fn put_of(bucket: BucketId, key: String, object: ObjectRecord, random: u64) -> PutObject {
    PutObject {
        bucket,
        key,
        condition: WriteCondition::None,
        content: NewContent::empty(),
        etag: object.etag,
        checksum: object.checksum,
        headers: object.headers,
        tags: object.tags,
        lock: ObjectLock::NONE,
        random,
        quota_bytes: None,
    }
}

fn load_copy(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    write: &mut ForwardedWrite,
    options: VersionOptions,
    copy: CopyObject,
) -> Decision<OwnerChange> {
    let selector = VersionSelector::Id(copy.source_version);
    let found = object::query::version(draft.view(), owner, copy.source_bucket, &copy.source_key, selector)?;
    let (source, _) = found.ok_or(Refusal::CopySourceGone)?;
    let object = load_version(draft, BucketSpace::new(owner, copy.source_bucket), write, (&copy.source_key, &source))?;
    let same = put_of(copy.bucket, copy.key, object, copy.random);
    let put = PutObject {
        condition: copy.condition,
        checksum: copy.checksum.or(same.checksum),
        headers: copy.headers.unwrap_or(same.headers),
        tags: copy.tags.unwrap_or(same.tags),
        lock: copy.lock,
        quota_bytes: copy.quota_bytes,
        ..same
    };
    Ok(OwnerChange::PutObject { options, event: EventKind::Copy, put })
}

/// Locks the source, and returns the write of the target.
fn begin_rename(
    draft: &mut Draft<'_>,
    space: BucketSpace,
    write: &mut ForwardedWrite,
    token: Option<String>,
    rename: &Rename<'_>,
) -> Decision<OwnerChange> {
    let Some(home) = query::home_or_own_id(draft.view(), space)? else { return Err(Refusal::NoSuchBucket.into()) };
    let other_range = Refusal::OtherRange { home };
    if !draft.exists(&space.bucket())? {
        return Err(other_range.into());
    }
    let mut bucket = BucketDraft::open_objects(draft, space.owner, space.bucket)?;
    bucket.check_name(rename.source)??;
    let mut range = bucket.record.range.as_deref().cloned().ok_or(other_range)?;
    object::apply::check_condition(rename.source_condition, bucket.current_etag(rename.source)?.as_ref())?;
    let source = bucket.object(rename.source)?.ok_or(Refusal::NoSuchKey)?;
    let object = load_version(bucket.draft, space, write, (rename.source, &source))?;
    if bucket.record.versioning != Versioning::Enabled || bucket.record.excludes(rename.source) {
        // Deleting the source removes its null version.
        let view = bucket.draft.view();
        let null = object::query::version(view, space.owner, space.bucket, rename.source, VersionSelector::Null)?;
        if let Some(VersionKind::Object(removed)) = null.map(|(null, _)| null.kind) {
            write.freed_bytes = removed.bytes;
        }
    }
    let lock = NameLockRecord {
        forward: write.id,
        random: rename.random,
        token: token.map(|token| (token, rename.digest())),
        event_request: write.event_request.clone(),
    };
    bucket.draft.put(space.name_lock(rename.source), &lock);
    range.locked_names += 1;
    bucket.put_range(range);
    write.renamed = Some((space.bucket, rename.source.to_owned()));
    let same = put_of(write.bucket, rename.target.to_owned(), object, rename.random);
    let put = PutObject { condition: rename.target_condition.clone(), ..same };
    Ok(OwnerChange::PutObject {
        options: VersionOptions { origin: None, ..source.options },
        event: EventKind::Copy,
        put,
    })
}

/// Decides a forwarded write, and stores the answer. An abandoned write is refused, because its client may have got an
/// error, and have written the name since.
pub(super) fn receive(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    from: OwnerKey,
    write: ForwardedWrite,
    is_abandoned: bool,
) -> Decision<()> {
    let ForwardedWrite { id, bytes, .. } = write;
    // The retry of a rename waits for the lock on its source, so it cannot overtake the first attempt.
    let may_be_overtaken = is_abandoned && !write.is_rename();
    let range = BucketSpace::new(owner, write.bucket);
    let content = cargo::unload(draft, range, write.cargo)?;
    let archived = write.archived.map(|cargo| cargo::unload(draft, range, cargo)).transpose()?;
    let mut change = decode(&write.change)?;
    if let Some(new) = change.new_content_mut() {
        *new = NewContent { bytes, content: content.clone(), ..NewContent::empty() };
    }
    let is_overtaken = match (&change, write.replaces) {
        (OwnerChange::PutObject { put, .. }, seen @ Replaces::Seen(_)) => {
            Replaces::read(draft.view(), range, &put.key)? != seen
        }
        _ => false,
    };
    let decided = if is_overtaken || may_be_overtaken || draft.earliest_ms > write.deadline_ms {
        Err(Refusal::RangeBusy)
    } else {
        draft.attempt(change.scope(), |draft| {
            draft.event_request = write.event_request;
            draft.other_ranges_bytes = write.other_ranges_bytes;
            draft.freed_elsewhere_bytes = write.freed_bytes;
            draft.is_content_stored = true;
            draft.shared_tiering = SharedTiering { may_be_tiered: write.is_tiered, archived: archived.clone() };
            apply::decide_owner_change(draft, owner, &change)
        })?
    };
    // The new version has references of its own.
    if let Some(archived) = &archived {
        references::release(draft, owner, archived, bytes)?;
    }
    if matches!(content, Content::Blob { .. }) {
        references::release_blob(draft, owner, &content, bytes, write.is_new)?;
    } else {
        references::release(draft, owner, &content, bytes)?;
    }
    let outcome = decided.unwrap_or_else(Outcome::Refused);
    if let Some((bucket, source)) = write.renamed {
        let written = if let Outcome::ObjectWritten(written) = &outcome { Some(written.clone()) } else { None };
        message::send(draft, owner, from, Message::Renamed(RenameResult { id, bucket, source, written }))?;
    }
    draft.put(OwnerSpace(owner).answer(&id.0), &AnswerRecord { outcome });
    Ok(())
}

/// Unlocks the source of a rename, and deletes it if the target was written.
pub(super) fn finish_rename(draft: &mut Draft<'_>, owner: OwnerKey, result: &RenameResult) -> Decision<()> {
    let space = BucketSpace::new(owner, result.bucket);
    let lock_key = space.name_lock(&result.source);
    let lock = draft.get::<NameLockRecord>(&lock_key)?.filter(|lock| lock.forward == result.id);
    let Some(lock) = lock else { return Ok(()) };
    if !draft.exists(&space.bucket())? {
        return Ok(());
    }
    let finished = draft.attempt(Scope::Addressee, |draft| {
        draft.event_request = lock.event_request;
        draft.delete(lock_key);
        let mut bucket = BucketDraft::open_objects(draft, owner, result.bucket)?;
        if let Some(mut range) = bucket.record.range.as_deref().cloned() {
            range.locked_names = range.locked_names.saturating_sub(1);
            bucket.put_range(range);
        }
        let Some(written) = &result.written else { return Ok(()) };
        bucket.delete_latest(&result.source, lock.random)?;
        if let Some((token, asked)) = &lock.token {
            rename::remember(bucket.draft, space, token, (*asked, &result.source), written)?;
        }
        bucket.close(None)
    });
    Ok(finished??)
}

/// Ends a rename whose messages were lost, as if its target had been refused.
pub(super) fn release_lock(draft: &mut Draft<'_>, space: BucketSpace, name: &str, id: RequestId) -> Decision<Outcome> {
    let result = RenameResult { id, bucket: space.bucket, source: name.to_owned(), written: None };
    finish_rename(draft, space.owner, &result)?;
    Ok(Outcome::Done)
}

/// Returns the keys of the answers that nobody asks for any more. The id of a forward begins with its time.
pub(super) fn expired_answers(owner: OwnerKey, now_ms: u64) -> KeyRange {
    let mut first_kept = [0; 16];
    first_kept[..6].copy_from_slice(&now_ms.saturating_sub(ANSWER_KEPT_MS).to_be_bytes()[2..]);
    KeyRange { from: OwnerSpace(owner).answers().from, to: OwnerSpace(owner).answer(&first_kept) }
}
