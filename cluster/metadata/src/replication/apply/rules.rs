//! Rules: which destinations get a version.
//! If several matching rules have the same destination, the one with the greatest priority decides (Amazon S3,
//! "Replication configuration", "Priority"). A delete marker has no tags, so no rule with tags matches it.
//! Cost: setting rules is linear in the destinations, and in the dead letters that it drops, up to a limit.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::apply::{Decision, Draft};
use crate::bucket::Versioning;
use crate::bucket::draft::BucketDraft;
use crate::id::OwnerKey;
use crate::object::{Pairs, StorageClass, VersionKind};
use crate::outcome::{Outcome, Refusal};
use crate::replication::apply::rows;
use crate::replication::{
    Destination, DestinationId, ReplicationRecord, ReplicationRule, ReplicationState, RuleDestination, SetReplication,
    query,
};

pub fn set_rules(draft: &mut Draft<'_>, owner: OwnerKey, set: &SetReplication) -> Decision<Outcome> {
    let mut bucket = BucketDraft::open_objects(draft, owner, set.bucket)?;
    if !bucket.record.has_mirror && set.rules.iter().any(ReplicationRule::is_mirror) {
        bucket.record.has_mirror = true;
        bucket.draft.put(bucket.space.bucket(), &bucket.record);
    }
    let sends_versions = set.rules.iter().any(|rule| !rule.is_mirror());
    if bucket.record.versioning != Versioning::Enabled && (sends_versions || !bucket.record.has_mirror) {
        return Err(Refusal::NotVersioned.into());
    }
    // Replicas would lack the locks, and later changes of locks would not follow.
    if bucket.record.object_lock.is_some() && sends_versions {
        return Err(Refusal::ObjectLockStands.into());
    }
    let before: ReplicationRecord = bucket.draft.get(&bucket.space.replication())?.unwrap_or_default();
    let mut record = ReplicationRecord { role: set.role.clone(), rules: set.rules.clone(), ..before.clone() };
    let view = bucket.draft.view();
    let space = bucket.space;
    let with_backlog: Vec<_> = query::outbox_counts(view, space)?.into_iter().map(|(id, _)| id).collect();
    let mut refilling = Vec::new();
    for known in &record.destinations {
        refilling.extend(query::resync(view, space, known.id)?.map(|_| known.id));
    }
    // Another key range may have a backlog under any ID.
    let is_divided = bucket.record.range.is_some();
    number_destinations(&mut record, |id| is_divided || with_backlog.contains(&id) || refilling.contains(&id));
    let to_fill = record.newly_filled(&before);
    bucket.draft.put(bucket.space.replication(), &record);
    bucket.rules = Some(record);
    rows::drop_orphaned_dead_letters(&mut bucket)?;
    for destination in to_fill {
        rows::begin(&mut bucket, destination, false)?;
    }
    Ok(Outcome::Done)
}

/// Assigns a destination ID to each rule. A destination that is still named keeps its IDs and their rows. `is_needed`
/// says whether something is still to be sent under an ID.
fn number_destinations(record: &mut ReplicationRecord, is_needed: impl Fn(DestinationId) -> bool) {
    let ReplicationRecord { rules, destinations, last_destination, .. } = record;
    let has_rule = |known: &RuleDestination| rules.iter().any(|rule| known.belongs_to(rule));
    destinations.retain(|known| rules.iter().any(|rule| rule.destination == known.destination));
    for rule in rules.iter() {
        if destinations.iter().any(|known| known.belongs_to(rule)) {
            continue;
        }
        // A remote has one number, so that no two tasks write the same key.
        if rule.is_mirror() && destinations.iter().any(|known| known.destination == rule.destination && has_rule(known))
        {
            continue;
        }
        // A renamed rule keeps its number and rows.
        let orphaned = destinations.iter_mut().find(|known| known.destination == rule.destination && !has_rule(known));
        if let Some(orphaned) = orphaned {
            orphaned.rule.clone_from(&rule.id);
            continue;
        }
        *last_destination += 1;
        let id = DestinationId(*last_destination);
        let destination = rule.destination.clone();
        destinations.push(RuleDestination { id, rule: rule.id.clone(), destination });
    }
    destinations.retain(|known| has_rule(known) || is_needed(known.id));
}

impl RuleDestination {
    fn belongs_to(&self, rule: &ReplicationRule) -> bool {
        self.rule == rule.id && self.destination == rule.destination
    }
}

impl ReplicationRecord {
    /// Returns the destination with this ID. A destination has several IDs if several rules name it.
    pub(crate) fn destination(&self, id: DestinationId) -> Option<&Destination> {
        self.destinations.iter().find(|known| known.id == id).map(|known| &known.destination)
    }

    fn number_of(&self, rule: &ReplicationRule) -> Option<DestinationId> {
        self.destinations.iter().find(|known| known.belongs_to(rule)).map(|known| known.id)
    }

    /// Returns whether the destination's rule still exists. If not, the entry is only kept for what that rule has left
    /// to send.
    pub fn has_rule(&self, known: &RuleDestination) -> bool {
        self.rules.iter().any(|rule| known.belongs_to(rule))
    }

    /// Returns the one ID of this destination under which a refill runs, so that each version is checked once,
    /// whichever rules send it.
    pub(crate) fn refill_id(&self, id: DestinationId) -> Option<DestinationId> {
        let destination_bucket = self.destination(id)?;
        self.destinations.iter().find(|known| known.destination == *destination_bucket).map(|known| known.id)
    }

    /// Returns the destinations that get existing versions under these rules, but did not under the rules `before`.
    fn newly_filled(&self, before: &ReplicationRecord) -> Vec<DestinationId> {
        let is_new = |known: &&RuleDestination| {
            if known.destination.remote().is_some() {
                return self
                    .rules_that_fill(&known.destination)
                    .any(|rule| !before.rules_that_fill(&known.destination).any(|old| old.filter == rule.filter));
            }
            let is_first = self.refill_id(known.id) == Some(known.id);
            is_first && self.sends_existing_to(&known.destination) && !before.sends_existing_to(&known.destination)
        };
        self.destinations.iter().filter(is_new).map(|known| known.id).collect()
    }

    /// Returns the rules that send existing objects to a mirror, which is their default.
    fn rules_that_fill<'a>(&'a self, mirror: &'a Destination) -> impl Iterator<Item = &'a ReplicationRule> {
        let fills = |rule: &ReplicationRule| rule.enabled && rule.existing_objects != Some(false);
        self.rules.iter().filter(move |rule| rule.destination == *mirror && fills(rule))
    }

    fn sends_existing_to(&self, destination: &Destination) -> bool {
        let fills = |rule: &ReplicationRule| rule.enabled && rule.existing_objects == Some(true);
        self.rules.iter().any(|rule| rule.destination == *destination && fills(rule))
    }

    /// Returns the rules with the disabled ones enabled. Those that are enabled still decide first.
    pub(super) fn with_all_enabled(&self) -> Self {
        let mut record = self.clone();
        for rule in &mut record.rules {
            rule.priority = if rule.enabled { rule.priority.saturating_add(1) } else { 0 };
            rule.enabled = true;
        }
        record
    }

    /// Returns whether any rule sends the version to the destination of `id`.
    pub fn sends_to(&self, id: DestinationId, key: &str, kind: &VersionKind) -> bool {
        let destination_bucket = self.destination(id);
        self.destinations_for(key, kind).into_iter().any(|wanted| self.destination(wanted) == destination_bucket)
    }

    /// Returns the destinations of a version that was just written.
    pub fn destinations_for(&self, key: &str, kind: &VersionKind) -> Vec<DestinationId> {
        match kind {
            VersionKind::Object(object) => self.select_destinations(key, Some(&object.tags), |_| true),
            VersionKind::DeleteMarker => self.select_destinations(key, None, ReplicationRule::sends_delete_markers),
        }
    }

    /// Returns the destinations of changed tags: all that the old or the new tags select. A destination that lacks the
    /// version does not get it this way. As in Amazon S3, the tags at the time of the write decide that.
    pub fn destinations_for_tags(
        &self,
        key: &str,
        old: &Pairs,
        new: &Pairs,
        state: ReplicationState,
    ) -> Vec<DestinationId> {
        let sends = |rule: &ReplicationRule| match state {
            ReplicationState::Replica { .. } => rule.replica_modifications == Some(true),
            _ => true,
        };
        let mut wanted = self.select_destinations(key, Some(old), sends);
        wanted.extend(self.select_destinations(key, Some(new), sends));
        wanted.sort_unstable();
        wanted.dedup();
        wanted
    }

    /// Returns the storage class that the deciding rule names for the copies of an object.
    pub fn class_for(&self, destination: &Destination, key: &str, tags: &Pairs) -> Option<StorageClass> {
        let matching =
            self.rules.iter().filter(|rule| rule.destination == *destination && rule.matches(key, Some(tags)));
        StorageClass::parse(matching.min_by_key(|rule| Reverse(rule.priority))?.storage_class.as_deref()?)
    }

    /// Returns the destinations for which `sends` is true of the matching rule with the greatest priority. Mirrors are
    /// left out, because they get no versions.
    fn select_destinations(
        &self,
        key: &str,
        tags: Option<&Pairs>,
        sends: impl Fn(&ReplicationRule) -> bool,
    ) -> Vec<DestinationId> {
        let mut matching: Vec<_> =
            self.rules.iter().filter(|rule| !rule.is_mirror() && rule.matches(key, tags)).collect();
        matching.sort_by_key(|rule| Reverse(rule.priority));
        let mut decided = BTreeSet::new();
        matching.retain(|rule| decided.insert((&rule.destination.region, &rule.destination.bucket)) && sends(rule));
        let mut numbers: Vec<_> = matching.into_iter().filter_map(|rule| self.number_of(rule)).collect();
        numbers.sort_unstable();
        numbers
    }
}

impl ReplicationRule {
    pub(crate) fn matches(&self, key: &str, tags: Option<&Pairs>) -> bool {
        let has_tags = self.filter.tags.iter().all(|tag| tags.is_some_and(|tags| tags.contains(tag)));
        self.enabled && key.starts_with(&self.filter.prefix) && has_tags
    }

    fn sends_delete_markers(&self) -> bool {
        self.filter.is_first_form || self.delete_markers == Some(true)
    }
}

#[cfg(test)]
mod tests {
    use crate::bucket::BucketSetting;
    use crate::id::BucketId;
    use crate::key::BucketSpace;
    use crate::owner_change::OwnerChange;
    use crate::replication::RefillOutbox;
    use crate::replication::RuleFilter;
    use crate::replication::apply::rules::*;
    use crate::test_group::{TestGroup, owner};
    use crate::testing::put_object;

    fn rule(bucket: &str, priority: u32, prefix: &str, tags: &[(&str, &str)]) -> ReplicationRule {
        let tags = tags.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        ReplicationRule {
            id: format!("{bucket}-{priority}"),
            priority,
            enabled: true,
            filter: RuleFilter { is_first_form: false, prefix: prefix.to_owned(), tags },
            destination: Destination { region: String::new(), bucket: bucket.to_owned() },
            account: None,
            storage_class: None,
            owner_translated: false,
            delete_markers: None,
            existing_objects: None,
            replica_modifications: None,
        }
    }

    fn record(rules: Vec<ReplicationRule>) -> ReplicationRecord {
        let mut record = ReplicationRecord { rules, ..ReplicationRecord::default() };
        number_destinations(&mut record, |_| false);
        record
    }

    fn objects(record: &ReplicationRecord, key: &str, tags: &[(&str, &str)]) -> Vec<u32> {
        let tags = tags.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        record.select_destinations(key, Some(&tags), |_| true).iter().map(|number| number.0).collect()
    }

    fn markers(record: &ReplicationRecord, key: &str) -> Vec<u32> {
        record.destinations_for(key, &VersionKind::DeleteMarker).iter().map(|number| number.0).collect()
    }

    #[test]
    fn prefix_and_all_tags_must_match_and_the_rule_be_enabled() {
        let off = ReplicationRule { enabled: false, ..rule("off", 1, "", &[]) };
        let record = record(vec![rule("all", 1, "", &[]), rule("logs", 2, "logs/", &[("keep", "1"), ("a", "b")]), off]);
        assert_eq!(objects(&record, "x", &[]), [1]);
        assert_eq!(objects(&record, "logs/x", &[("keep", "1")]), [1]);
        assert_eq!(objects(&record, "logs/x", &[("a", "b"), ("keep", "1"), ("c", "d")]), [1, 2]);
        assert_eq!(objects(&record, "log", &[("a", "b"), ("keep", "1")]), [1]);
    }

    #[test]
    fn of_two_rules_with_one_destination_the_greater_priority_decides() {
        let with_markers = |rule: ReplicationRule, sent| ReplicationRule { delete_markers: Some(sent), ..rule };
        let all = rule("there", 1, "", &[]);
        let logs = rule("there", 2, "logs/", &[]);
        let record = record(vec![with_markers(logs, false), with_markers(all, true)]);
        assert_eq!(markers(&record, "x"), [2]);
        assert_eq!(markers(&record, "logs/x"), [] as [u32; 0]);
        assert_eq!((objects(&record, "x", &[]), objects(&record, "logs/x", &[])), (vec![2], vec![1]));
    }

    #[test]
    fn delete_markers_follow_rules_of_the_first_form_and_none_with_tags() {
        let mut first_form = rule("first", 0, "a", &[]);
        first_form.filter.is_first_form = true;
        let tagged = ReplicationRule { delete_markers: Some(true), ..rule("tagged", 1, "", &[("a", "b")]) };
        let record = record(vec![first_form, tagged, rule("silent", 2, "", &[])]);
        assert_eq!(markers(&record, "a"), [1]);
        assert_eq!(markers(&record, "b"), [] as [u32; 0]);
    }

    #[test]
    fn tag_changes_go_to_the_destinations_of_the_old_and_the_new_tags() {
        let pair = |value: &str| vec![("to".to_owned(), value.to_owned())];
        let two_way = ReplicationRule { replica_modifications: Some(true), ..rule("c", 3, "", &[("to", "a")]) };
        let record = record(vec![rule("a", 1, "", &[("to", "a")]), rule("b", 2, "", &[("to", "b")]), two_way]);
        let at = |state| record.destinations_for_tags("k", &pair("a"), &pair("b"), state);
        assert_eq!(at(ReplicationState::None), [1, 2, 3].map(DestinationId));
        assert_eq!(at(ReplicationState::Replica { arrived_ms: 1 }), [3].map(DestinationId));
    }

    fn numbers(record: &ReplicationRecord) -> Vec<(u32, &str, &str)> {
        let known = record.destinations.iter();
        known.map(|known| (known.id.0, known.rule.as_str(), known.destination.bucket.as_str())).collect()
    }

    #[test]
    fn a_number_is_never_given_to_another_destination() {
        let mut record = record(vec![rule("a", 1, "", &[]), rule("b", 2, "", &[])]);
        record.rules = vec![rule("c", 1, "", &[]), rule("b", 2, "x", &[])];
        number_destinations(&mut record, |_| true);
        record.rules.push(rule("a", 3, "", &[]));
        number_destinations(&mut record, |_| true);
        assert_eq!(numbers(&record), [(2, "b-2", "b"), (3, "c-1", "c"), (4, "a-3", "a")]);
    }

    #[test]
    fn the_backlog_of_a_removed_rule_stays_while_other_rules_use_its_destination() {
        let mut record = record(vec![rule("a", 1, "", &[]), rule("a", 2, "logs/", &[]), rule("b", 3, "", &[])]);
        assert_eq!(numbers(&record), [(1, "a-1", "a"), (2, "a-2", "a"), (3, "b-3", "b")]);
        // One rule is renamed, and another is removed.
        record.rules = vec![rule("a", 7, "", &[])];
        number_destinations(&mut record, |id| id == DestinationId(2));
        assert_eq!(numbers(&record), [(1, "a-7", "a"), (2, "a-2", "a")]);
        assert_eq!(objects(&record, "logs/x", &[]), [1]);
        assert_eq!(record.destinations.iter().map(|known| record.has_rule(known)).collect::<Vec<_>>(), [true, false]);
        number_destinations(&mut record, |_| false);
        assert_eq!(numbers(&record), [(1, "a-7", "a")]);
    }

    fn with_bucket() -> (TestGroup, BucketId) {
        let mut group = TestGroup::new();
        let created = group.commit(OwnerChange::create_bucket("b".to_owned(), String::new()));
        let Outcome::BucketCreated { bucket } = created else { panic!("{created:?}") };
        group.commit(OwnerChange::SetBucketSetting { bucket, setting: BucketSetting::Versioning(Versioning::Enabled) });
        (group, bucket)
    }

    #[test]
    fn each_rule_has_its_own_outbox_rows_and_a_resync_uses_the_first_rule() {
        let (mut group, bucket) = with_bucket();
        let rules = vec![rule("there", 1, "", &[]), rule("there", 2, "logs/", &[])];
        group.commit(OwnerChange::SetReplication(SetReplication { bucket, role: String::new(), rules }));
        for key in ["x", "logs/x", "logs/y"] {
            group.commit(OwnerChange::put_object(put_object(bucket, key)));
        }
        let rows = |group: &TestGroup| {
            let counts = query::outbox_counts(&group.records, BucketSpace::new(owner(), bucket)).unwrap();
            counts.into_iter().map(|(id, counts)| (id.0, counts.rows, counts.rows_max)).collect::<Vec<_>>()
        };
        assert_eq!(rows(&group), [(1, 1, 1), (2, 2, 2)]);
        // Either rule can be named, because both are refilled together.
        let begin = RefillOutbox::Begin { destination: DestinationId(2), with_replicas: true };
        for refill in [begin, RefillOutbox::Step { destination: DestinationId(1), versions: 10 }] {
            group.commit(OwnerChange::RefillOutbox { bucket, refill });
        }
        assert_eq!(rows(&group), [(1, 4, 4), (2, 2, 2)]);
    }

    /// Returns the destinations that are being refilled, and ends their refills.
    fn filled_by(group: &mut TestGroup, bucket: BucketId, rules: Vec<ReplicationRule>) -> Vec<u32> {
        let set = SetReplication { bucket, role: String::new(), rules };
        assert_eq!(group.commit(OwnerChange::SetReplication(set)), Outcome::Done);
        let space = BucketSpace::new(owner(), bucket);
        let is_filled = |number: &u32| query::resync(&group.records, space, DestinationId(*number)).unwrap().is_some();
        let filled: Vec<u32> = (1..=9).filter(is_filled).collect();
        for number in &filled {
            group.records.delete(&space.resync(DestinationId(*number)));
        }
        filled
    }

    #[test]
    fn existing_objects_are_queued_once_for_each_rule_that_newly_asks_for_them() {
        let (mut group, bucket) = with_bucket();
        let existing = |rule: ReplicationRule| ReplicationRule { existing_objects: Some(true), ..rule };
        let off = |rule: ReplicationRule| ReplicationRule { enabled: false, ..rule };
        let a = || existing(rule("a", 1, "", &[]));
        let b = || existing(rule("b", 2, "", &[]));
        assert_eq!(filled_by(&mut group, bucket, vec![a(), off(b()), rule("c", 3, "", &[])]), [1]);
        assert_eq!(filled_by(&mut group, bucket, vec![a(), off(b())]), [] as [u32; 0], "not newly asked for");
        assert_eq!(filled_by(&mut group, bucket, vec![a(), b()]), [2]);
        assert_eq!(filled_by(&mut group, bucket, vec![]), [] as [u32; 0]);
        assert_eq!(filled_by(&mut group, bucket, vec![a()]), [4], "added again, with a new number");
    }
}
