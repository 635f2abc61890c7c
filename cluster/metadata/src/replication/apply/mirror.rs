//! Decides the commands of mirrors: which bucket may write to a remote, which keys wait for it, and which are checked
//! again (docs/internals/mirror.md).
//! Cost: a change of a key is linear in the bucket's mirrors, and a settlement in its results.
//! Invariant: every change of the latest version of a key adds a row for each mirror that should follow it.

use crate::apply::{Decision, Draft};
use crate::bucket::draft::BucketDraft;
use crate::bucket_range::query::{holds, is_partial};
use crate::error::Result;
use crate::id::OwnerKey;
use crate::key::SystemSpace;
use crate::object;
use crate::object::command::VersionSelector;
use crate::outcome::{Outcome, Refusal};
use crate::remote::{self, RemoteId, RemoteRecord, RemoteUse};
use crate::replication::apply::outbox::NewOutboxRow;
use crate::replication::apply::rows::{SEARCHED_MAX, take_dead_letter};
use crate::replication::mirror::{
    CHECK_DELAYS_MS, Checks, MirrorCheckRecord, MirrorRecord, MirrorResult, NO_VERSION, SettleMirror, Wanted, is_sent,
    mirror_of, wanted,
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
    /// Adds a row for each mirror, after the latest version of the key or its tags have changed. It rewrites the record
    /// of that version, so the caller must have stored its own changes.
    pub(crate) fn enqueue_for_mirrors(&mut self, key: &str) -> Result<()> {
        if !self.record.has_mirror {
            return Ok(());
        }
        let known = self.rules.iter().flat_map(|rules| &rules.destinations);
        let mirrors: Vec<DestinationId> =
            known.filter(|known| known.destination.remote().is_some()).map(|known| known.id).collect();
        mirrors.into_iter().try_for_each(|mirror| self.enqueue_for_mirror(mirror, key))
    }

    /// Adds a row for a key that the mirror lacks, even if a delete marker hides the object by now.
    pub(crate) fn enqueue_again(&mut self, mirror: DestinationId, key: &str) -> Result<()> {
        let Some(rules) = &self.rules else { return Ok(()) };
        let Wanted::Hidden(mut hidden) = wanted(self.draft.view(), self.space, rules, mirror, key)? else {
            return self.enqueue_for_mirror(mirror, key);
        };
        let row = NewOutboxRow::for_version(self.draft.next_clock());
        self.enqueue(key, &mut hidden, &[mirror], row)?;
        self.replace_in_place(key, &hidden)
    }

    fn enqueue_for_mirror(&mut self, mirror: DestinationId, key: &str) -> Result<()> {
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
        let clock = self.draft.next_clock();
        if let Some((mut latest, _)) = latest {
            self.enqueue(key, &mut latest, &[mirror], NewOutboxRow::for_version(clock))?;
            return self.replace_in_place(key, &latest);
        }
        let since_ms = self.draft.time_ms;
        let row = OutboxRecord { key: key.to_owned(), version: NO_VERSION, tags: None, bytes: 0, since_ms };
        self.draft.put(space.outbox_row(mirror, clock), &row);
        self.update_outbox_counts(mirror, |counts| counts.rows += 1)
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
            MirrorResult::RowSettled { clock, result, checks } => {
                let Some(key) = settle_row(&mut bucket, destination, *clock, result)? else { continue };
                // The row was about the latest state of the key, so its result replaces earlier failures.
                for (clock, letter) in dead_letters.extract_if(.., |(_, letter)| letter.row.key == key) {
                    if let Some(version) = take_dead_letter(&mut bucket, destination, clock, &letter.row)? {
                        bucket.replace_in_place(&key, &version)?;
                    }
                }
                if matches!(result, Settlement::GivenUp { .. }) {
                    enqueue_namesake(&mut bucket, destination, &key)?;
                }
                if *checks != Checks::Nothing {
                    let has_uploads = *checks == Checks::ObjectAndUploads;
                    bucket.schedule_check(destination, &MirrorCheckRecord { key, step: 0, has_uploads })?;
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
        }
    }
    if let Some(refusal) = &settle.refusal {
        bucket.update_outbox_counts(destination, |counts| counts.refusal.clone_from(refusal))?;
    }
    Ok(Outcome::Done)
}

/// Adds a row for the object that a failed key may have overwritten: some stores write `/a//b` and `a\b` to `a/b`.
fn enqueue_namesake(bucket: &mut BucketDraft<'_, '_>, destination: DestinationId, key: &str) -> Result<()> {
    let mut path = key.split(['/', '\\']).filter(|segment| !segment.is_empty()).collect::<Vec<_>>().join("/");
    if key.ends_with(['/', '\\']) {
        path.push('/');
    }
    let is_held = holds(bucket.draft.view(), bucket.space.owner, &bucket.record, &path)?;
    if path != key && is_held && !is_partial(&bucket.record, &path) && bucket.object(&path)?.is_some() {
        bucket.enqueue_again(destination, &path)?;
    }
    Ok(())
}

/// Returns the key of the row, if the row was settled now.
fn settle_row(
    bucket: &mut BucketDraft<'_, '_>,
    destination: DestinationId,
    clock: u64,
    result: &Settlement,
) -> Result<Option<String>> {
    let space = bucket.space;
    let row = bucket.draft.get::<OutboxRecord>(&space.outbox_row(destination, clock))?;
    let Some(row) = row.filter(|row| !is_partial(&bucket.record, &row.key)) else { return Ok(None) };
    let result = if bucket.has_destination(destination) { result } else { &Settlement::Dropped };
    bucket.take_row(destination, clock)?;
    let selector = VersionSelector::Id(row.version);
    let found = object::query::version(bucket.draft.view(), space.owner, space.bucket, &row.key, selector)?;
    if let Some((mut version, _)) = found {
        version.replication.state.settle(result);
        bucket.replace_in_place(&row.key, &version)?;
    }
    let key = row.key.clone();
    // A delete can be given up too, so a dead letter need not have a version.
    if let Settlement::GivenUp { reason } = result {
        let dead_letter = DeadLetterRecord { row, reason: reason.clone(), given_up_ms: bucket.draft.time_ms };
        bucket.draft.put(space.dead_letter(destination, clock), &dead_letter);
        bucket.update_outbox_counts(destination, |counts| counts.dead_letters += 1)?;
    }
    Ok(Some(key))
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
        bucket.enqueue_again(destination, &check.key)?;
    }
    bucket.schedule_check(destination, &MirrorCheckRecord { step: check.step.saturating_add(1), ..check })
}
