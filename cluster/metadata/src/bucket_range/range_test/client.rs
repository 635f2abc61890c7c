//! Brings the requests of the model to the range that decides them, as the metadata client does, and compares each
//! answer with that of the whole bucket.

use std::collections::BTreeSet;

use super::groups::{MAIN, SIBLING, SKEW_MS_MAX};
use super::model::{Case, Run};
use super::rows::{plain_id, plain_written};
use crate::bucket;
use crate::bucket_range::scope::Scope;
use crate::bucket_range::{Forward, RangeChange, Replaces, query};
use crate::id::{BlobId, BucketId, OwnerKey, RequestId, VersionId};
use crate::key::BucketSpace;
use crate::notification::EventRequest;
use crate::object::Content;
use crate::object::command::{DeleteObject, VersionSelector, WriteCondition};
use crate::object::query::{ListVersions, ListedVersion, list_versions};
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::test_group::owner;
use crate::view::MetadataView;

/// A forwarded write that has waited this long must be refused, whatever the clocks of both groups say.
const EXPIRED_MS: u64 = 10_000 + SKEW_MS_MAX;

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) number: u64,
    /// The change as the whole bucket gets it.
    pub(super) change: OwnerChange,
    /// The key for which the body was stored. `None` stands for the range that holds the name.
    pub(super) stored_for: Option<OwnerKey>,
}

impl Request {
    pub(super) fn event_request(&self) -> EventRequest {
        EventRequest { request_id: self.number.to_string(), ..EventRequest::default() }
    }
}

pub(super) struct Forwarded {
    id: RequestId,
    target: OwnerKey,
    sent_ms: u64,
    request: Request,
}

fn plain_outcome(outcome: Outcome) -> Outcome {
    match outcome {
        Outcome::ObjectWritten(written) => Outcome::ObjectWritten(plain_written(written)),
        Outcome::TagsSet { version, is_null } => Outcome::TagsSet { version: plain_id(version), is_null },
        Outcome::ObjectsDeleted(mut results) => {
            results.iter_mut().flatten().for_each(|deleted| deleted.version = deleted.version.map(plain_id));
            Outcome::ObjectsDeleted(results)
        }
        other => other,
    }
}

pub(super) fn versions_of(view: &dyn MetadataView, space: BucketSpace, name: &str) -> Vec<ListedVersion> {
    let list = ListVersions { prefix: name.to_owned(), limit: usize::MAX, ..ListVersions::default() };
    let mut versions = list_versions(view, space.owner, space.bucket, &list).unwrap().versions;
    versions.retain(|listed| listed.key == name);
    versions
}

/// Gives the body of the change an id under `key`, if it has a body.
fn store_body_for(change: &mut OwnerChange, key: OwnerKey) {
    let content = change.new_content_mut().map(|new| &mut new.content);
    let Some(Content::Inline { blob, .. } | Content::Blob { blob, .. }) = content else { return };
    let plain = BlobId::new(key, blob.created_ms(), 0);
    *blob = if blob.is_encrypted() { plain.encrypted() } else { plain };
}

impl Run {
    /// Returns the range that holds the name, and waits while the name is on its way or locked.
    pub(super) fn locate(&mut self, bucket: BucketId, name: &str) -> BucketSpace {
        if bucket == SIBLING {
            return BucketSpace::new(owner(), SIBLING);
        }
        self.deliver_until(|run| run.divided.holder(name).is_some());
        self.divided.holder(name).unwrap()
    }

    /// Waits until all forwarded writes are decided, and all renames finished.
    pub(super) fn finish_writes(&mut self) {
        self.deliver_until(|run| {
            let has_locks = |space| run.divided.range(space).is_some_and(|range| range.locked_names > 0);
            run.forwarded.is_empty() && !run.divided.ranges().into_iter().any(|(space, _)| has_locks(space))
        });
    }

    /// Replaces the id that a version has in the whole bucket by its id in the range.
    fn translate_version(&self, space: BucketSpace, name: &str, version: &mut VersionId) {
        let versions = versions_of(self.divided.view(space.owner), space, name);
        if let Some(listed) = versions.iter().find(|listed| plain_id(listed.record.version) == plain_id(*version)) {
            *version = listed.record.version;
        }
    }

    fn translate(&self, change: &OwnerChange, space: BucketSpace) -> OwnerChange {
        let mut change = change.clone();
        change.readdress(space.bucket);
        match &mut change {
            OwnerChange::SetObjectTags { key, version: VersionSelector::Id(version), .. }
            | OwnerChange::SetRetention { key, version, .. }
            | OwnerChange::SetLegalHold { key, version, .. } => self.translate_version(space, key, version),
            OwnerChange::SetReplicaTags(set) => self.translate_version(space, &set.key, &mut set.version),
            OwnerChange::DeleteObjects { deletes, .. } => {
                for DeleteObject { key, version, .. } in deletes {
                    if let VersionSelector::Id(version) = version {
                        self.translate_version(space, key, version);
                    }
                }
            }
            _ => {}
        }
        change
    }

    pub(super) fn has_quota(&self) -> bool {
        self.whole.bucket(self.whole.home).is_some_and(|record| record.quota_bytes.is_some())
    }

    fn commit_request(
        &mut self,
        key: OwnerKey,
        change: OwnerChange,
        request: &Request,
        target: BucketSpace,
    ) -> Outcome {
        let mut command = self.divided.command(key, change);
        command.event_request = Some(request.event_request());
        if self.has_quota() {
            let others = self.divided.ranges().into_iter().filter(|(space, _)| *space != target);
            let counters = |space: BucketSpace| {
                bucket::query::counters(self.divided.view(space.owner), space.owner, space.bucket).unwrap()
            };
            command.other_ranges_bytes = Some(others.map(|(space, _)| counters(space).bytes).sum());
        }
        self.divided.apply(command)
    }

    pub(super) fn submit(&mut self, mut request: Request) {
        let (bucket, name) = match request.change.scope() {
            Scope::Name { bucket, name } | Scope::Rename { bucket, target: name, .. } => (bucket, name.to_owned()),
            Scope::Items { bucket } => return self.submit_items(bucket, &request),
            scope => panic!("{scope:?}"),
        };
        // The whole bucket reads the source of a copy when it writes the target, so nothing may change it in between.
        let is_copy = matches!(request.change, OwnerChange::CopyObject { .. });
        if is_copy {
            self.finish_writes();
        }
        // A quota is exact only while nothing is on its way.
        if self.has_quota() {
            self.deliver_until(|run| run.divided.waiting_links().is_empty());
        }
        let target = self.locate(bucket, &name);
        self.try_other_range(&request, target);
        let mut change = self.translate(&request.change, target);
        let sender = match &mut change {
            OwnerChange::RenameObject { bucket, source, .. } => {
                let holder = self.locate(*bucket, source);
                *bucket = holder.bucket;
                holder.owner
            }
            OwnerChange::CopyObject { copy, .. } => {
                let holder = self.locate(copy.source_bucket, &copy.source_key);
                copy.source_bucket = holder.bucket;
                self.translate_version(holder, &copy.source_key, &mut copy.source_version);
                holder.owner
            }
            change => {
                let key = *request.stored_for.get_or_insert(target.owner);
                store_body_for(change, key);
                match change.new_content_mut().map(|new| &mut new.content) {
                    Some(Content::Blob { .. }) => key,
                    Some(inline @ &mut Content::Inline { blob, .. }) if key != target.owner => {
                        self.note(Case::RenamedPayload, blob.is_encrypted());
                        inline.rename_payload(BlobId::new(target.owner, blob.created_ms(), 0));
                        target.owner
                    }
                    _ => target.owner,
                }
            }
        };
        if sender == target.owner {
            let outcome = self.commit_request(sender, change, &request, target);
            return self.compare(&request, outcome);
        }
        let id = self.divided.new_request_id();
        let forward = OwnerChange::ChangeRange(RangeChange::Forward(Forward::new(id, target, &change, Replaces::Any)));
        match self.commit_request(sender, forward, &request, target) {
            Outcome::Done => {}
            decided => return self.compare_early_answer(&request, decided),
        }
        self.forwarded.push(Forwarded { id, target: target.owner, sent_ms: self.divided.now_ms, request });
        if self.has_quota() {
            self.finish_writes();
        } else if is_copy {
            self.work_a_little();
            self.finish_writes();
        }
    }

    /// Sometimes sends the request to a range that does not hold its name, as a client with an old map does.
    fn try_other_range(&mut self, request: &Request, target: BucketSpace) {
        let has_source = matches!(request.change, OwnerChange::CopyObject { .. } | OwnerChange::RenameObject { .. });
        let other = self.pick_known_range();
        if has_source || target.bucket == SIBLING || other == target || !self.dice.one_in(4) {
            return;
        }
        let mut change = self.translate(&request.change, other);
        store_body_for(&mut change, other.owner);
        let refusal = Refusal::OtherRange { home: self.divided.home.bucket };
        assert_eq!(self.divided.commit(other.owner, change), Outcome::Refused(refusal));
    }

    pub(super) fn pick_known_range(&mut self) -> BucketSpace {
        let known: Vec<BucketSpace> = self.known_ranges.iter().copied().collect();
        self.dice.pick(&known)
    }

    /// Sends all open items to the range of the first one, until each is decided.
    fn submit_items(&mut self, bucket: BucketId, request: &Request) {
        let mut open = request.change.clone();
        loop {
            let name = match &open {
                OwnerChange::DeleteObjects { deletes, .. } => deletes.first().map(|item| item.key.clone()),
                OwnerChange::ImportVersions { versions, .. } => versions.first().map(|item| item.key.clone()),
                other => panic!("{other:?}"),
            };
            let Some(name) = name else { return };
            let target = self.locate(bucket, &name);
            let mut outcome = self.commit_request(target.owner, self.translate(&open, target), request, target);
            let mut decided = open.clone();
            match (&mut open, &mut decided, &mut outcome) {
                (
                    OwnerChange::DeleteObjects { deletes: open, .. },
                    OwnerChange::DeleteObjects { deletes: decided, .. },
                    Outcome::ObjectsDeleted(results),
                ) => separate_items(open, decided, results),
                (
                    OwnerChange::ImportVersions { versions: open, .. },
                    OwnerChange::ImportVersions { versions: decided, .. },
                    Outcome::VersionsImported(results),
                ) => separate_items(open, decided, results),
                other => panic!("{other:?}"),
            }
            self.compare(&Request { change: decided, ..request.clone() }, outcome);
        }
    }

    fn compare(&mut self, request: &Request, outcome: Outcome) {
        let is_over_quota = outcome == Outcome::Refused(Refusal::QuotaExceeded);
        self.note(Case::QuotaExceeded, is_over_quota);
        let expected = self.commit_whole(request);
        assert_eq!(plain_outcome(outcome), plain_outcome(expected), "{request:?}");
    }

    /// Compares the answer of the source of a copy or a rename. If the target's condition fails as well, the whole bucket
    /// may report that instead.
    fn compare_early_answer(&mut self, request: &Request, outcome: Outcome) {
        let has_condition = match &request.change {
            OwnerChange::CopyObject { copy, .. } => copy.condition != WriteCondition::None,
            OwnerChange::RenameObject { target_condition, .. } => *target_condition != WriteCondition::None,
            other => panic!("{outcome:?} for {other:?}"),
        };
        if has_condition && matches!(outcome, Outcome::Refused(Refusal::NoSuchKey | Refusal::ExternalBody)) {
            let expected = self.commit_whole(request);
            assert!(matches!(expected, Outcome::Refused(_)), "{outcome:?} instead of {expected:?}");
        } else {
            self.compare(request, outcome);
        }
    }

    /// Applies the forwarded writes that were just decided to the whole bucket.
    pub(super) fn collect_answers(&mut self) {
        for write in std::mem::take(&mut self.forwarded) {
            let Some(answer) = query::answer(self.divided.view(write.target), write.target, write.id).unwrap() else {
                self.forwarded.push(write);
                continue;
            };
            if self.divided.now_ms > write.sent_ms + EXPIRED_MS {
                assert_eq!(answer, Outcome::Refused(Refusal::RangeBusy));
                self.note(Case::ExpiredForward, true);
            }
            let mut request = write.request;
            if matches!(answer, Outcome::Refused(Refusal::OtherRange { .. } | Refusal::RangeBusy)) {
                if let Some(Content::Blob { blob, .. }) = request.change.new_content_mut().map(|new| &new.content) {
                    self.swept_blobs.insert(blob.created_ms());
                }
                self.retries.push(request);
                continue;
            }
            self.reached.insert(match (&request.change, &answer) {
                (_, Outcome::Refused(_)) => Case::RefusedForward,
                (OwnerChange::CopyObject { .. }, _) => Case::ForwardedCopy,
                (OwnerChange::RenameObject { .. }, _) => Case::ForwardedRename,
                _ => Case::ForwardedPut,
            });
            self.compare(&request, answer);
        }
    }

    pub(super) fn change_settings(&mut self, change: OwnerChange) {
        // A write that overlaps the change may see either settings.
        self.finish_writes();
        let mut space = BucketSpace::new(owner(), SIBLING);
        if change.scope().bucket() == Some(MAIN) {
            space = self.divided.home;
            let other = self.pick_known_range();
            if other != space {
                let refused = self.divided.commit(other.owner, self.translate(&change, other));
                assert_eq!(refused, Outcome::Refused(Refusal::OtherRange { home: space.bucket }));
            }
        }
        let outcome = self.divided.commit(space.owner, self.translate(&change, space));
        self.compare(&Request { number: 0, change, stored_for: None }, outcome);
        self.share_settings();
    }

    /// Copies the settings of the home to all ranges, while moves go on.
    pub(super) fn share_settings(&mut self) {
        let Some((version, settings)) = self.divided.unshared_settings() else { return };
        let home = self.divided.home;
        let mut reached = BTreeSet::from([home.bucket]);
        loop {
            let mut ids = self.divided.map().ids();
            ids.retain(|id| reached.insert(*id));
            if ids.is_empty() {
                break;
            }
            while !ids.is_empty() {
                self.work_a_little();
                let bucket = ids.swap_remove(self.dice.below(ids.len()));
                let adopt = RangeChange::AdoptSettings { bucket, settings: settings.clone() };
                assert_eq!(self.commit_repeatable(home.sibling(bucket).owner, adopt), Outcome::Done);
            }
        }
        self.commit_repeatable(home.owner, RangeChange::ConfirmSettings { home: home.bucket, version });
    }
}

/// Leaves in `open` the items that another range has to decide, and in `decided` and `results` all others.
fn separate_items<T, R>(open: &mut Vec<T>, decided: &mut Vec<T>, results: &mut Vec<Result<R, Refusal>>) {
    let is_open = |result: &Result<R, Refusal>| matches!(result, Err(Refusal::OtherRange { .. }));
    assert!(results.len() == open.len() && !is_open(&results[0]));
    let mut each = results.iter();
    open.retain(|_| each.next().is_some_and(is_open));
    let mut each = results.iter();
    decided.retain(|_| !each.next().is_some_and(is_open));
    results.retain(|result| !is_open(result));
}
