//! Decides the commands of mirrors: which bucket may write to a remote, which keys wait for it, and which are checked
//! again (docs/internals/mirror.md).
//! Cost: a change of a key is linear in the bucket's mirrors, and a settlement in its results.
//! Invariant: every change of the latest version of a key leaves a row for each mirror that should follow it.

use crate::apply::{Decision, Draft};
use crate::bucket::draft::BucketDraft;
use crate::bucket_range::query::{holds, is_partial};
use crate::error::Result;
use crate::id::{BucketId, OwnerKey, VersionId};
use crate::key::SystemSpace;
use crate::object::command::VersionSelector;
use crate::object::{self, VersionKind, VersionRecord};
use crate::outcome::{Outcome, Refusal};
use crate::remote::{self, RemoteId, RemoteRecord, RemoteUse};
use crate::replication::apply::rows::{SEARCHED_MAX, take_dead_letter};
use crate::replication::mirror::{
    CHECK_DELAYS_MS, Checks, MirrorCheckRecord, MirrorKeyRecord, MirrorLeaseRecord, MirrorRecord, MirrorResult,
    NO_VERSION, SettleMirror, Wanted, is_sent, mirror_of, uploads, wanted,
};
use crate::replication::{DeadLetterRecord, DestinationId, OutboxRecord, Settlement, query};

/// Assigns a remote to a bucket, or to none. Refused if the bucket could overwrite objects that serve something else.
/// That includes its own source, whose objects may be the only copies of its older versions.
pub(crate) fn assign(draft: &mut Draft<'_>, id: RemoteId, mirror: Option<&MirrorRecord>) -> Decision<Outcome> {
    let Some(mirror) = mirror else {
        draft.delete_if_present(SystemSpace.mirror(id))?;
        return Ok(Outcome::Done);
    };
    for other in overlapping(draft, id)? {
        if let Some(known) = mirror_of(draft.view(), other.id)?
            && (other.id != id || (known.user, known.bucket) != (mirror.user, mirror.bucket))
        {
            return Err(in_use(id, &other, format!("the mirror of the bucket {}", known.name)).into());
        }
        if let Some(used_by) = remote::uses(draft.view(), other.id, 1)?.pop() {
            return Err(in_use(id, &other, used_by.to_string()).into());
        }
    }
    draft.put_mark(SystemSpace.replicated_bucket(mirror.user, mirror.bucket));
    draft.put(SystemSpace.mirror(id), mirror);
    Ok(Outcome::Done)
}

/// Refuses a use of a remote whose objects a mirror could overwrite. A bucket may have the mirror of another bucket as
/// its source.
pub(crate) fn check_not_mirror(draft: &Draft<'_>, id: RemoteId, used_by: &RemoteUse) -> Decision<()> {
    for other in overlapping(draft, id)? {
        if let Some(mirror) = mirror_of(draft.view(), other.id)?
            && conflicts(used_by, &mirror)
        {
            return Err(in_use(id, &other, format!("the mirror of the bucket {}", mirror.name)).into());
        }
    }
    Ok(())
}

fn conflicts(used_by: &RemoteUse, mirror: &MirrorRecord) -> bool {
    match used_by {
        RemoteUse::TierOf { .. } => true,
        RemoteUse::SourceOf { user, bucket, .. } => (*user, *bucket) == (mirror.user, mirror.bucket),
    }
}

/// Returns the remotes that have keys in common with this one, including itself.
fn overlapping(draft: &Draft<'_>, id: RemoteId) -> Decision<Vec<RemoteRecord>> {
    let own = remote::existing(draft, id)?.settings;
    let mut remotes = remote::remotes(draft.view())?;
    remotes.retain(|RemoteRecord { settings: other, .. }| {
        let is_nested = other.prefix.starts_with(&own.prefix) || own.prefix.starts_with(&other.prefix);
        other.endpoint == own.endpoint && other.bucket == own.bucket && is_nested
    });
    Ok(remotes)
}

fn in_use(id: RemoteId, other: &RemoteRecord, used_by: String) -> Refusal {
    if other.id == id {
        return Refusal::RemoteInUse { used_by };
    }
    Refusal::RemoteInUse { used_by: format!("in the same place as the remote {}, which is {used_by}", other.name) }
}

impl BucketDraft<'_, '_> {
    /// Queues the key for each mirror, after its latest version or its tags have changed. It rewrites the records of
    /// versions, so the caller must have stored its own changes.
    pub(crate) fn enqueue_for_mirrors(&mut self, key: &str) -> Result<()> {
        self.enqueue_removal_for_mirrors(key, NO_VERSION)
    }

    /// Like `enqueue_for_mirrors`, after the version `removed` was deleted or hidden. The mirrors may then replace it
    /// with an older one.
    pub(crate) fn enqueue_removal_for_mirrors(&mut self, key: &str, removed: VersionId) -> Result<()> {
        self.mirrors().into_iter().try_for_each(|mirror| self.enqueue_for_mirror(mirror, key, removed))
    }

    /// Like `enqueue_removal_for_mirrors`, for a delete marker. A mirror that has followed the delete keeps nothing that
    /// the marker has hidden, so an object there is one that this bucket has never known.
    pub(crate) fn enqueue_marker_removal_for_mirrors(&mut self, key: &str, marker: VersionId) -> Result<()> {
        for mirror in self.mirrors() {
            let has_followed = self.rules.as_ref().is_some_and(|rules| rules.mirrors_delete(mirror, key));
            self.enqueue_for_mirror(mirror, key, if has_followed { NO_VERSION } else { marker })?;
        }
        Ok(())
    }

    /// Returns the version of the object that a delete would remove from the mirrors. Reads nothing without mirrors.
    pub(crate) fn mirrored_version(&self, key: &str) -> Result<VersionId> {
        let object = if self.record.has_mirror { self.object(key)? } else { None };
        Ok(object.map_or(NO_VERSION, |object| object.version))
    }

    fn mirrors(&self) -> Vec<DestinationId> {
        if !self.record.has_mirror {
            return Vec::new();
        }
        let known = self.rules.iter().flat_map(|rules| &rules.destinations);
        known.filter(|known| known.destination.remote().is_some()).map(|known| known.id).collect()
    }

    /// Queues a key that the mirror lacks, even if a delete marker hides the object by now.
    pub(crate) fn enqueue_again(&mut self, mirror: DestinationId, key: &str, removed: VersionId) -> Result<()> {
        let Some(rules) = &self.rules else { return Ok(()) };
        match wanted(self.draft.view(), self.space, rules, mirror, key)? {
            Wanted::Hidden(hidden) => self.put_mirror_row(mirror, key, Some(*hidden), removed),
            _ => self.enqueue_for_mirror(mirror, key, removed),
        }
    }

    pub(crate) fn enqueue_for_mirror(&mut self, mirror: DestinationId, key: &str, removed: VersionId) -> Result<()> {
        let space = self.space;
        let latest =
            object::query::version(self.draft.view(), space.owner, space.bucket, key, VersionSelector::Latest)?;
        let Some(rules) = &self.rules else { return Ok(()) };
        let is_wanted = match &latest {
            Some((latest, _)) => is_sent(self.draft.view(), space, rules, mirror, key, latest)?,
            None => rules.mirrors_delete(mirror, key),
        };
        if !is_wanted {
            return Ok(());
        }
        self.put_mirror_row(mirror, key, latest.map(|(latest, _)| latest), removed)
    }

    /// Makes the row of the key name this version. A row that waits already keeps its place and its age.
    fn put_mirror_row(
        &mut self,
        mirror: DestinationId,
        key: &str,
        record: Option<VersionRecord>,
        removed: VersionId,
    ) -> Result<()> {
        let space = self.space;
        let changed = self.draft.next_clock();
        let known: Option<MirrorKeyRecord> = self.draft.get(&space.mirror_key(mirror, key))?;
        let known = known.unwrap_or(MirrorKeyRecord { row: None, changed, removed, bytes_max: 0 });
        let clock = known.row.unwrap_or(changed);
        let old: Option<OutboxRecord> = match known.row {
            Some(clock) => self.draft.get(&space.outbox_row(mirror, clock))?,
            None => None,
        };
        let version = record.as_ref().map_or(NO_VERSION, |record| record.version);
        let bytes = match record.as_ref().map(|record| &record.kind) {
            Some(VersionKind::Object(object)) => object.bytes,
            Some(VersionKind::DeleteMarker) | None => 0,
        };
        if old.as_ref().is_none_or(|old| old.version != version) {
            if let Some(old) = &old {
                self.settle_version(old, &Settlement::Dropped)?;
            }
            if let Some(mut record) = record {
                record.replication.state.add_rows(1);
                self.replace_in_place(key, &record)?;
            }
        }
        self.update_outbox_counts(mirror, |counts| {
            counts.rows += u64::from(old.is_none());
            counts.bytes = counts.bytes.saturating_sub(old.as_ref().map_or(0, |old| old.bytes)) + bytes;
        })?;
        let since_ms = old.map_or(self.draft.time_ms, |old| old.since_ms);
        let row = OutboxRecord { key: key.to_owned(), version, tags: None, bytes, since_ms };
        self.draft.put(space.outbox_row(mirror, clock), &row);
        let removed = known.removed.max(removed);
        let known = MirrorKeyRecord { row: Some(clock), changed, removed, bytes_max: known.bytes_max.max(bytes) };
        self.draft.put(space.mirror_key(mirror, key), &known);
        Ok(())
    }

    /// Records the result of a row in the version that it names, if that still exists.
    fn settle_version(&mut self, row: &OutboxRecord, result: &Settlement) -> Result<()> {
        let selector = VersionSelector::Id(row.version);
        let found = object::query::version(self.draft.view(), self.space.owner, self.space.bucket, &row.key, selector)?;
        let Some((mut version, _)) = found else { return Ok(()) };
        version.replication.state.settle(result);
        self.replace_in_place(&row.key, &version)
    }

    /// Deletes the record of a key whose row was deleted, unless it belongs to another row.
    pub(super) fn forget_mirror_key(&mut self, mirror: DestinationId, key: &str, clock: u64) -> Result<()> {
        let record_key = self.space.mirror_key(mirror, key);
        let known: Option<MirrorKeyRecord> = self.draft.get(&record_key)?;
        if known.is_some_and(|known| known.row.is_none_or(|row| row == clock)) {
            self.draft.delete(record_key);
        }
        Ok(())
    }

    /// Returns whether a mirror may still lack the latest object of the key, so that it must not expire. The version
    /// itself does not know that before a refill has reached it, or if it is a replica.
    pub(crate) fn is_awaited_by_mirror(&self, key: &str, latest: &VersionRecord) -> Result<bool> {
        let Some(rules) = &self.rules else { return Ok(false) };
        for mirror in self.mirrors() {
            if !rules.mirrors(mirror, key, &latest.kind) {
                continue;
            }
            let refill = query::resync(self.draft.view(), self.space, mirror)?;
            let is_ahead = refill.is_some_and(|refill| refill.after.is_none_or(|(after, _)| after.as_str() < key));
            if is_ahead || self.draft.exists(&self.space.mirror_key(mirror, key))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Refuses to delete the bucket while a mirror has deletes to send, or an upload to abort.
    pub(super) fn check_mirrors_are_done(&self) -> Decision<()> {
        let view = self.draft.view();
        for mirror in self.mirrors() {
            let follows_deletes = self.rules.as_ref().is_some_and(|rules| rules.mirrors_any_delete(mirror));
            let has_deletes = follows_deletes && !query::outbox(view, self.space, mirror, None, 1)?.is_empty();
            if has_deletes || !uploads(view, self.space, mirror, 1)?.is_empty() {
                return Err(Refusal::MirrorBehind.into());
            }
        }
        Ok(())
    }

    /// Makes the sender wait, because another one may just have written the names that arrive from its range.
    pub(crate) fn end_mirror_lease(&mut self) {
        if self.record.has_mirror {
            let lease = MirrorLeaseRecord { sender: 0, renewed_ms: self.draft.time_ms };
            self.draft.put(self.space.mirror_lease(), &lease);
        }
    }

    fn take_mirror_lease(&mut self, sender: u64, wait_ms: u64) -> Result<()> {
        let now_ms = self.draft.time_ms;
        let lease: Option<MirrorLeaseRecord> = self.draft.get(&self.space.mirror_lease())?;
        // A renewal that lies far in the future comes from a wrong clock, and must not stop the mirror.
        if lease.is_none_or(|lease| lease.sender == sender || now_ms.abs_diff(lease.renewed_ms) >= wait_ms) {
            self.draft.put(self.space.mirror_lease(), &MirrorLeaseRecord { sender, renewed_ms: now_ms });
        }
        Ok(())
    }

    pub(crate) fn is_mirror(&self, destination: DestinationId) -> bool {
        self.rules.as_ref().is_some_and(|rules| rules.mirror(destination).is_some())
    }

    /// Returns a stored key for a check that is due at `due`, or just after it.
    pub(crate) fn free_check_key(&mut self, destination: DestinationId, due: u64) -> Result<Vec<u8>> {
        // The clock counts within a millisecond, so the checks of one command do not compete for a number.
        let mut due = (due & !0xFFFF) | (self.draft.next_clock() & 0xFFFF);
        while self.draft.exists(&self.space.mirror_check(destination, due))? {
            due += 1;
        }
        Ok(self.space.mirror_check(destination, due))
    }

    /// Schedules a check, unless the key has had its last one.
    fn schedule_check(&mut self, destination: DestinationId, check: &MirrorCheckRecord) -> Result<()> {
        let Some(delay_ms) = CHECK_DELAYS_MS.get(usize::from(check.step)) else { return Ok(()) };
        if self.is_mirror(destination) {
            let check_key = self.free_check_key(destination, (self.draft.time_ms + delay_ms) << 16)?;
            self.draft.put(check_key, check);
        }
        Ok(())
    }
}

/// Records the results. A row or check that is missing was settled before, or has moved to another key range.
pub(crate) fn settle(draft: &mut Draft<'_>, owner: OwnerKey, settle: &SettleMirror) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, settle.bucket)?;
    let destination = settle.destination;
    let mut dead_letters = query::dead_letters(bucket.draft.view(), bucket.space, destination, SEARCHED_MAX)?;
    for result in &settle.results {
        match result {
            MirrorResult::RowSettled { clock, changed, result, checks } => {
                let settled = settle_row(&mut bucket, destination, *clock, *changed, result)?;
                let Some((key, newest)) = settled else { continue };
                // The row was about the latest state of the key, so its result replaces earlier failures.
                for (clock, letter) in dead_letters.extract_if(.., |(_, letter)| letter.row.key == key) {
                    if let Some(version) = take_dead_letter(&mut bucket, destination, clock, &letter.row)? {
                        bucket.replace_in_place(&key, &version)?;
                    }
                }
                if *checks != Checks::Nothing {
                    let has_uploads = *checks == Checks::ObjectAndUploads;
                    bucket.schedule_check(destination, &MirrorCheckRecord { key, step: 0, has_uploads, newest })?;
                }
            }
            MirrorResult::KeyChecked { due, is_current } => settle_check(&mut bucket, destination, *due, *is_current)?,
            MirrorResult::UploadChanged { key, upload } => {
                let upload_key = bucket.space.mirror_upload(destination, key);
                match upload {
                    None => bucket.draft.delete_if_present(upload_key)?,
                    Some(upload) if holds(bucket.draft.view(), owner, &bucket.record, key)? => {
                        bucket.draft.put(upload_key, upload);
                    }
                    // The range that has the key now finds the upload in the remote's list.
                    Some(_) => {}
                }
            }
            MirrorResult::LeaseWanted { sender, wait_ms } => bucket.take_mirror_lease(*sender, *wait_ms)?,
        }
    }
    if let Some(refusal) = &settle.refusal {
        bucket.update_outbox_counts(destination, |counts| counts.refusal.clone_from(refusal))?;
    }
    Ok(Outcome::Done)
}

/// Adds a row for an object. An absent key gets none, because the remote may have an object that is not ours to delete.
pub(crate) fn requeue(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    bucket: BucketId,
    destination: DestinationId,
    key: &str,
    foreign: Option<VersionId>,
) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, bucket)?;
    if bucket.is_mirror(destination) && bucket.object(key)?.is_some() {
        bucket.enqueue_again(destination, key, foreign.unwrap_or(NO_VERSION))?;
    }
    Ok(Outcome::Done)
}

/// Returns the key of the row and the newest version that it was about, if the row was settled now.
fn settle_row(
    bucket: &mut BucketDraft<'_, '_>,
    destination: DestinationId,
    clock: u64,
    changed: u64,
    result: &Settlement,
) -> Result<Option<(String, VersionId)>> {
    let space = bucket.space;
    let row = bucket.draft.get::<OutboxRecord>(&space.outbox_row(destination, clock))?;
    let Some(row) = row.filter(|row| !is_partial(&bucket.record, &row.key)) else { return Ok(None) };
    let key = row.key.clone();
    let known: Option<MirrorKeyRecord> = bucket.draft.get(&space.mirror_key(destination, &key))?;
    let newest = known.as_ref().map_or(row.version, |known| known.removed.max(row.version));
    if let Some(known) = known.filter(|known| known.row == Some(clock) && known.changed != changed) {
        let later = bucket.draft.next_clock();
        let since_ms = row.since_ms.max(known.changed >> 16);
        bucket.draft.delete(space.outbox_row(destination, clock));
        bucket.draft.put(space.outbox_row(destination, later), &OutboxRecord { since_ms, ..row });
        bucket.draft.put(space.mirror_key(destination, &key), &MirrorKeyRecord { row: Some(later), ..known });
        return Ok(Some((key, newest)));
    }
    let result = if bucket.has_destination(destination) { result } else { &Settlement::Dropped };
    bucket.take_row(destination, clock)?;
    bucket.settle_version(&row, result)?;
    // A delete can be given up too, so a dead letter need not have a version.
    if let Settlement::GivenUp { reason } = result {
        let dead_letter = DeadLetterRecord { row, reason: reason.clone(), given_up_ms: bucket.draft.time_ms };
        bucket.draft.put(space.dead_letter(destination, clock), &dead_letter);
        bucket.update_outbox_counts(destination, |counts| counts.dead_letters += 1)?;
    }
    Ok(Some((key, newest)))
}

fn settle_check(
    bucket: &mut BucketDraft<'_, '_>,
    destination: DestinationId,
    due: u64,
    is_current: bool,
) -> Result<()> {
    let check_key = bucket.space.mirror_check(destination, due);
    let check = bucket.draft.get::<MirrorCheckRecord>(&check_key)?;
    let Some(check) = check.filter(|check| !is_partial(&bucket.record, &check.key)) else { return Ok(()) };
    bucket.draft.delete(check_key);
    if !is_current {
        bucket.enqueue_again(destination, &check.key, check.newest)?;
    }
    bucket.schedule_check(destination, &MirrorCheckRecord { step: check.step.saturating_add(1), ..check })
}
