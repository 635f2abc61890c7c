//! Brings the change of an owner to the key range that decides it. A change may be addressed to any range of its bucket.
//! It goes there first, so that a bucket that is not divided costs nothing more.
//!
//! Invariant: a change is sent again only after a refusal, which has changed nothing. All proposals and forwards of a
//! chunked blob together take no longer than one proposal may, because the sweep protects the blob only for so long.

use futures::future::BoxFuture;
use tokio::time::Instant;

use crate::client::proposer::Attempts;
use crate::client::ranges::items::has_open_items;
use crate::client::ranges::{InRange, busy_error};
use crate::client::{MetadataClient, Route, unsent_command};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{BlobId, OwnerKey};
use crate::metadata::bucket_range::scope::Scope;
use crate::metadata::bucket_range::{Forward, RangeChange, Replaces, query};
use crate::metadata::command::{Change, Command};
use crate::metadata::key::BucketSpace;
use crate::metadata::notification::EventRequest;
use crate::metadata::object::Content;
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::replication::ReplicaContent;

/// After losing this many races, a forwarded write replaces any version. A name that others keep writing would otherwise
/// never take it.
const LOST_RACES_MAX: u32 = 2;

/// Counts how often others have written a name between the attempts of a write.
#[derive(Default)]
struct Races {
    last_seen: Option<Replaces>,
    lost: u32,
}

impl Races {
    /// Returns what the next attempt may replace.
    fn next_attempt(&mut self, seen: Replaces) -> Replaces {
        if self.last_seen.replace(seen).is_some_and(|last| last != seen) {
            self.lost += 1;
        }
        if self.lost < LOST_RACES_MAX { seen } else { Replaces::Any }
    }
}

/// What a command carries besides its change and its time.
#[derive(Clone, Copy, Default)]
pub(super) struct Envelope<'a> {
    request: Option<&'a EventRequest>,
    other_ranges_bytes: Option<u64>,
    /// When the commit began, if it gives a chunked blob its first reference.
    shared_start: Option<Instant>,
}

impl<'a> Envelope<'a> {
    pub(super) fn new(request: Option<&'a EventRequest>) -> Self {
        Self { request, ..Self::default() }
    }
}

impl MetadataClient {
    /// If a quota refuses the change on the strength of a cached reading, the change is sent once more with a new one. The
    /// reading may count bytes that were deleted since, or that have moved to the group that decides, and so count twice.
    pub(in crate::client) async fn commit_routed(&self, mut command: Box<Command>) -> Result<Outcome> {
        let shared_start = has_new_blob(&mut command.change).then(Instant::now);
        let mut repetition = self.bucket_with_shared_quota(&mut command.change).map(|space| (space, command.clone()));
        loop {
            match (self.commit_addressed(command, shared_start).await?, repetition.take()) {
                (Outcome::Refused(Refusal::QuotaExceeded), Some((space, copy))) => {
                    self.expire_quota_readings(space.bucket.user_key(space.owner), Some(space));
                    command = copy;
                }
                (outcome, _) => return Ok(outcome),
            }
        }
    }

    /// Returns the bucket of a change if one of its quotas also counts bytes in other groups or ranges.
    fn bucket_with_shared_quota(&self, change: &mut Change) -> Option<BucketSpace> {
        let Change::Owner { owner, change } = change else { return None };
        let in_groups = change.quota_mut().map(|(bucket, _)| BucketSpace::new(*owner, bucket));
        let in_ranges = change.scope().bucket().map(|bucket| BucketSpace::new(*owner, bucket));
        in_groups
            .filter(|space| self.has_several_groups(space.bucket.user_key(space.owner)))
            .or_else(|| in_ranges.filter(|space| self.inner.quota_readings.has_quota(*space)))
    }

    async fn commit_addressed(&self, mut command: Box<Command>, shared_start: Option<Instant>) -> Result<Outcome> {
        let mut addressed = None;
        if let Change::Owner { owner, change } = &mut command.change
            && let Some(bucket) = change.scope().bucket()
        {
            let space = BucketSpace::new(*owner, bucket);
            if copied_from(space, change).is_some_and(|source| source != space.owner) {
                return self.follow_up(space, command, None, shared_start).await;
            }
            if self.inner.quota_readings.has_quota(space) {
                command.other_ranges_bytes = self.other_ranges_bytes_for(space, change).await?;
            }
            addressed = Some(space);
        }
        let (outcome, command) = self.commit_with_quota(command, shared_start).await?;
        match addressed {
            Some(space) if needs_follow_up(&command, &outcome) => {
                self.follow_up(space, command, Some(outcome), shared_start).await
            }
            _ => Ok(outcome),
        }
    }

    /// Continues a change that the range `space` cannot complete alone. `first` is its outcome there, if it was sent.
    #[inline(never)]
    fn follow_up(
        &self,
        space: BucketSpace,
        command: Box<Command>,
        first: Option<Outcome>,
        shared_start: Option<Instant>,
    ) -> BoxFuture<'_, Result<Outcome>> {
        Box::pin(async move {
            let Command { event_request, change: Change::Owner { change, .. }, .. } = *command else {
                return Err(Error::new(ErrorKind::Internal, "only the change of an owner has a key range"));
            };
            let request = event_request.as_ref();
            let envelope = Envelope { shared_start, ..Envelope::new(request) };
            match first {
                None => self.commit_in_divided(envelope, space, change).await,
                Some(Outcome::Refused(Refusal::OtherRange { home })) => {
                    self.commit_in_divided(envelope, space.sibling(home), change).await
                }
                Some(outcome) if has_open_items(&outcome) => {
                    self.commit_items(request, space, change, Some(outcome)).await
                }
                Some(outcome) => self.share_changed_settings(space).await.map(|()| outcome),
            }
        })
    }

    /// Looks up the range that decides the change, until one has decided it.
    #[inline(never)]
    fn commit_in_divided<'a>(
        &'a self,
        envelope: Envelope<'a>,
        bucket: BucketSpace,
        change: OwnerChange,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let mut attempts = Attempts::new();
            let mut races = Races::default();
            loop {
                let outcome = match change.scope() {
                    Scope::Items { .. } => return self.commit_items(envelope.request, bucket, change, None).await,
                    Scope::Name { name, .. } | Scope::Rename { target: name, .. } => {
                        match self.locate_target(bucket, name, &mut races).await? {
                            Some(target) => self.commit_for_range(envelope, &target, change.clone()).await?,
                            None => Outcome::Refused(Refusal::NoSuchBucket),
                        }
                    }
                    Scope::Settings { .. } | Scope::Addressee => self.commit_at_home(bucket, change.clone()).await?,
                };
                if !matches!(outcome, Outcome::Refused(Refusal::OtherRange { .. } | Refusal::RangeBusy)) {
                    return Ok(outcome);
                }
                if !attempts.next(true).await {
                    return Err(busy_error());
                }
                // Two opposite renames would otherwise refuse each other at every attempt.
                tokio::time::sleep(self.jitter()).await;
            }
        })
    }

    fn jitter(&self) -> std::time::Duration {
        let mut random = [0];
        self.inner.random.fill(&mut random);
        std::time::Duration::from_millis(u64::from(random[0] % 32))
    }

    pub(super) async fn locate(&self, bucket: BucketSpace, name: &str) -> Result<Option<Box<InRange<()>>>> {
        self.read_name(bucket.into(), name.to_owned(), |_, _, _| Ok(())).await
    }

    /// Finds the range in which a name is written, and what the write may replace if it has to be forwarded there.
    async fn locate_target(
        &self,
        bucket: BucketSpace,
        name: &str,
        races: &mut Races,
    ) -> Result<Option<Box<InRange<Replaces>>>> {
        let wanted = name.to_owned();
        let read = self.read_name(bucket.into(), name.to_owned(), move |view, owner, range| {
            Replaces::read(view, BucketSpace::new(owner, range.id), &wanted)
        });
        let Some(mut target) = read.await? else { return Ok(None) };
        target.found = races.next_attempt(target.found);
        Ok(Some(target))
    }

    async fn commit_at_home(&self, home: BucketSpace, mut change: OwnerChange) -> Result<Outcome> {
        change.readdress(home.bucket);
        let outcome = self.commit_at(Envelope::default(), home.owner, change).await?;
        if !matches!(outcome, Outcome::Refused(_)) {
            self.share_changed_settings(home).await?;
        }
        Ok(outcome)
    }

    /// Commits a change of a name in the range `target`, or forwards it there if its bytes belong to another key.
    async fn commit_for_range(
        &self,
        mut envelope: Envelope<'_>,
        target: &InRange<Replaces>,
        mut change: OwnerChange,
    ) -> Result<Outcome> {
        let space = target.space();
        if target.bucket.quota_bytes.is_some() {
            envelope.other_ranges_bytes = self.other_ranges_bytes_for(space, &mut change).await?;
        }
        change.readdress(space.bucket);
        let holder = match &mut change {
            OwnerChange::RenameObject { bucket, source, .. } => {
                let Some(source) = self.locate(target.home(), source).await? else {
                    return Ok(Outcome::Refused(Refusal::NoSuchBucket));
                };
                *bucket = source.bucket.id;
                source.owner
            }
            OwnerChange::CopyObject { copy, .. } => {
                let Some(source) = self.locate(space.sibling(copy.source_bucket), &copy.source_key).await? else {
                    return Ok(Outcome::Refused(Refusal::CopySourceGone));
                };
                copy.source_bucket = source.bucket.id;
                source.owner
            }
            // The source of such a replica is looked up under the target's key, so its sender has to begin again.
            OwnerChange::PutReplica(put) if matches!(put.content, ReplicaContent::SameAs { bucket } if space.sibling(bucket).owner != space.owner) =>
            {
                return Err(busy_error());
            }
            change => match change.new_content_mut().map(|new| &mut new.content) {
                Some(Content::Blob { blob, .. }) => blob.owner(),
                Some(Content::Inline { blob, .. }) if blob.owner() == space.owner => space.owner,
                // An inline payload travels in its command, so no other key has to lend it.
                Some(inline @ Content::Inline { .. }) => {
                    inline.rename_payload(self.new_payload_id(space.owner));
                    space.owner
                }
                _ => space.owner,
            },
        };
        if holder == space.owner {
            self.commit_at(envelope, holder, change).await
        } else {
            self.forward(envelope, holder, space, change, target.found).await
        }
    }

    fn new_payload_id(&self, owner: OwnerKey) -> BlobId {
        let mut random = [0; 8];
        self.inner.random.fill(&mut random);
        BlobId::new(owner, self.now_ms(), u64::from_be_bytes(random))
    }

    /// Sends a write from the key that has its bytes to `target`, and fetches the answer.
    async fn forward(
        &self,
        envelope: Envelope<'_>,
        holder: OwnerKey,
        target: BucketSpace,
        mut change: OwnerChange,
        replaces: Replaces,
    ) -> Result<Outcome> {
        // A range that has lost its majority would leave the source of a rename locked.
        if !self.reaches_owner(target.owner) {
            return Err(Error::new(ErrorKind::Unavailable, "the key range of the name has no majority"));
        }
        // A delivery may use the space that is reserved for deletes, and these two bring payloads and parts along.
        if matches!(change, OwnerChange::CopyObject { .. }) {
            self.commit_range(target.owner, RangeChange::CheckSpace).await?;
        } else if matches!(change, OwnerChange::RenameObject { .. }) {
            self.commit_range(target.owner, RangeChange::CheckReserve).await?;
        }
        self.share_quota(target.owner, &mut change).await;
        let id = self.new_request_id(self.now_ms());
        let forward = OwnerChange::ChangeRange(RangeChange::Forward(Forward::new(id, target, &change, replaces)));
        match self.commit_at(envelope, holder, forward).await? {
            Outcome::Done => {}
            decided => return Ok(decided),
        }
        let fetch = async {
            self.share_delivery(holder, target.owner).await?;
            let answer = self.read(Route::Owner(target.owner), move |view| query::answer(view, target.owner, id));
            answer.await?.ok_or_else(|| Error::new(ErrorKind::Internal, "its answer is missing"))
        };
        let outcome =
            fetch.await.map_err(|error| Error::caused_by(ErrorKind::OutcomeUnknown, "forward a write", error))?;
        if matches!(change, OwnerChange::RenameObject { .. })
            && let Err(error) = self.share_delivery(target.owner, holder).await
        {
            tracing::debug!(%error, "the source of a rename stays locked until its result is delivered");
        }
        Ok(outcome)
    }

    /// Commits the change under exactly this key.
    pub(super) async fn commit_at(
        &self,
        envelope: Envelope<'_>,
        owner: OwnerKey,
        change: OwnerChange,
    ) -> Result<Outcome> {
        let mut command = unsent_command(envelope.request, Change::Owner { owner, change });
        command.other_ranges_bytes = envelope.other_ranges_bytes;
        Ok(self.commit_with_quota(command, envelope.shared_start).await?.0)
    }

    /// Commits the command with its group's share of the user's quota, and returns it with the whole quota.
    async fn commit_with_quota(
        &self,
        mut command: Box<Command>,
        shared_start: Option<Instant>,
    ) -> Result<(Outcome, Box<Command>)> {
        let whole_quota = match &mut command.change {
            Change::Owner { owner, change } => self.share_quota(*owner, change).await,
            Change::System(_) | Change::Group { .. } => None,
        };
        let (outcome, mut command) = self.commit_until_finished(command, shared_start).await?;
        if let Change::Owner { change, .. } = &mut command.change
            && let Some(((_, quota_bytes), whole_quota)) = change.quota_mut().zip(whole_quota)
        {
            *quota_bytes = whole_quota;
        }
        Ok((outcome, command))
    }

    /// Lowers the user's quota in a change to what the group of `owner` may have. Returns the whole quota.
    async fn share_quota(&self, owner: OwnerKey, change: &mut OwnerChange) -> Option<u64> {
        let (bucket, quota_bytes) = change.quota_mut()?;
        let whole = *quota_bytes;
        *quota_bytes = whole.saturating_sub(self.bytes_in_other_groups(bucket.user_key(owner), owner, whole).await);
        Some(whole)
    }
}

fn has_new_blob(change: &mut Change) -> bool {
    let Change::Owner { change, .. } = change else { return false };
    change.new_content_mut().is_some_and(|new| matches!(new.content, Content::Blob { .. }))
}

fn needs_follow_up(command: &Command, outcome: &Outcome) -> bool {
    let Change::Owner { change, .. } = &command.change else { return false };
    match outcome {
        Outcome::Refused(Refusal::OtherRange { .. }) => true,
        Outcome::Refused(_) => false,
        _ => matches!(change.scope(), Scope::Settings { .. }) || has_open_items(outcome),
    }
}

/// Returns the key of the source of a copy.
fn copied_from(target: BucketSpace, change: &OwnerChange) -> Option<OwnerKey> {
    let OwnerChange::CopyObject { copy, .. } = change else { return None };
    Some(target.sibling(copy.source_bucket).owner)
}

#[cfg(test)]
mod tests {
    use super::{Races, Replaces};
    use crate::id::VersionId;

    #[test]
    fn only_writes_of_others_make_a_forward_replace_any_version() {
        let seen = |clock: u64| Replaces::Seen(Some(VersionId::new(clock, 0)));
        let mut races = Races::default();
        let attempts = [1, 1, 1, 2, 2, 3, 3].map(|clock| races.next_attempt(seen(clock)));
        assert_eq!(attempts, [seen(1), seen(1), seen(1), seen(2), seen(2), Replaces::Any, Replaces::Any]);
    }
}
