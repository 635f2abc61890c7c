use expect_test::{Expect, expect};
use proptest::prelude::*;

use crate::id::VersionId;
use crate::lifecycle::{
    DAY_MS, Expiration, FilterForm, LifecycleFilter, LifecycleRecord, LifecycleRule, NoncurrentExpiration,
    ObjectTraits, VersionPosition, midnight_after,
};
use crate::object::lock::ObjectLock;
use crate::object::{Content, ETag, ObjectHeaders, ObjectRecord, Pairs, VersionKind, VersionOptions, VersionRecord};
use crate::replication::{Replication, ReplicationState};

/// 2014-01-15, 10:30 UTC.
const WRITTEN_MS: u64 = 1_389_781_800_000;

fn rule(id: &str) -> LifecycleRule {
    LifecycleRule {
        id: id.to_owned(),
        enabled: true,
        filter: LifecycleFilter::default(),
        expiration: None,
        noncurrent: None,
        upload_days: None,
        transitions: Vec::new(),
    }
}

fn rules(rules: Vec<LifecycleRule>) -> LifecycleRecord {
    LifecycleRecord { rules, ..LifecycleRecord::default() }
}

fn days_after_midnight(at_ms: u64) -> u64 {
    assert_eq!(at_ms % DAY_MS, 0, "not at midnight");
    at_ms / DAY_MS - WRITTEN_MS / DAY_MS
}

#[test]
fn days_end_at_the_next_midnight() {
    let of_three = rules(vec![LifecycleRule {
        expiration: Some(Expiration::Days(3)),
        upload_days: Some(1),
        ..rule("three days")
    }]);
    let object = ObjectTraits { bytes: 1, tags: &Pairs::new() };
    let expiry = of_three.object_expiry("k", object, WRITTEN_MS).unwrap();
    assert_eq!((days_after_midnight(expiry.at_ms), expiry.rule), (4, "three days"), "the example of Amazon S3");
    assert_eq!(days_after_midnight(of_three.upload_expiry("k", WRITTEN_MS).unwrap().at_ms), 2);
}

#[test]
fn the_earliest_expiry_wins_and_disabled_rules_are_ignored() {
    let date = WRITTEN_MS / DAY_MS * DAY_MS;
    let of = |id, expiration| LifecycleRule { expiration: Some(expiration), ..rule(id) };
    let late = of("late", Expiration::Days(9));
    let off = LifecycleRule { enabled: false, ..of("off", Expiration::Days(1)) };
    let early = of("early", Expiration::Date(date));
    let object = ObjectTraits { bytes: 1, tags: &Pairs::new() };
    let first = |existing: &[&LifecycleRule]| {
        let rules = rules(existing.iter().map(|rule| (*rule).clone()).collect());
        rules.object_expiry("k", object, WRITTEN_MS).map(|expiry| expiry.rule.to_owned())
    };
    assert_eq!(first(&[&late, &off]).as_deref(), Some("late"));
    assert_eq!(first(&[&late, &off, &early]).as_deref(), Some("early"));
    assert_eq!(first(&[&off]), None);
}

fn matched(filter: &LifecycleFilter) -> String {
    let tags = vec![("a".to_owned(), "1".to_owned()), ("b".to_owned(), "2".to_owned())];
    let none = Pairs::new();
    let subjects = [
        ("logs/10 tagged", "logs/x", Some(ObjectTraits { bytes: 10, tags: &tags })),
        ("logs/10", "logs/x", Some(ObjectTraits { bytes: 10, tags: &none })),
        ("logs/20", "logs/x", Some(ObjectTraits { bytes: 20, tags: &none })),
        ("logs/marker", "logs/x", None),
        ("other/10", "other", Some(ObjectTraits { bytes: 10, tags: &none })),
    ];
    let matching = subjects.into_iter().filter(|(_, key, object)| filter.matches(key, *object));
    matching.map(|(name, ..)| name).collect::<Vec<_>>().join(", ")
}

#[test]
fn a_filter_needs_all_its_conditions_to_match() {
    let check = |filter: LifecycleFilter, expected: Expect| expected.assert_eq(&matched(&filter));
    let tags = vec![("b".to_owned(), "2".to_owned())];
    let prefix = Some("logs/".to_owned());
    check(LifecycleFilter::default(), expect!["logs/10 tagged, logs/10, logs/20, logs/marker, other/10"]);
    check(
        LifecycleFilter { prefix: prefix.clone(), ..LifecycleFilter::default() },
        expect!["logs/10 tagged, logs/10, logs/20, logs/marker"],
    );
    check(LifecycleFilter { tags: tags.clone(), ..LifecycleFilter::default() }, expect!["logs/10 tagged"]);
    let larger = LifecycleFilter { larger_than_bytes: Some(10), ..LifecycleFilter::default() };
    check(larger, expect!["logs/20"]);
    let smaller = LifecycleFilter { smaller_than_bytes: Some(20), ..LifecycleFilter::default() };
    check(smaller.clone(), expect!["logs/10 tagged, logs/10, other/10"]);
    check(LifecycleFilter { form: FilterForm::And, prefix, tags, ..smaller }, expect!["logs/10 tagged"]);
}

#[test]
fn the_newest_noncurrent_versions_are_kept() {
    let noncurrent = NoncurrentExpiration { days: 1, kept: Some(2) };
    let rule = LifecycleRule { noncurrent: Some(noncurrent), ..rule("r") };
    assert_eq!(
        [0, 1, 2, 3].map(|newer| rule.noncurrent_expires_ms(WRITTEN_MS, newer, DAY_MS).is_some()),
        [false, false, true, true]
    );
}

#[test]
fn versions_that_are_locked_or_await_replication_do_not_expire() {
    let rules = rules(vec![LifecycleRule {
        expiration: Some(Expiration::Date(0)),
        noncurrent: Some(NoncurrentExpiration { days: 1, kept: None }),
        ..rule("r")
    }]);
    let object = ObjectRecord {
        bytes: 1,
        etag: ETag { md5: [0; 16], parts: None },
        content: Content::Empty,
        checksum: None,
        headers: ObjectHeaders::default(),
        tags: Pairs::new(),
    };
    let goes = |state, legal_hold| {
        let version = VersionRecord {
            version: VersionId::new(1, 1),
            is_null: false,
            modified_ms: WRITTEN_MS,
            kind: VersionKind::Object(object.clone()),
            replication: Replication { state, tags_clock: 0 },
            lock: ObjectLock { retention: None, legal_hold },
            options: VersionOptions::default(),
            tiering: None,
        };
        let places = [
            VersionPosition::Latest { is_alone: true },
            VersionPosition::Noncurrent { since_ms: WRITTEN_MS, newer: 0 },
        ];
        places.map(|place| rules.may_delete("k", &version, place, WRITTEN_MS + 2 * DAY_MS))
    };
    assert_eq!(goes(ReplicationState::None, None), [true, true]);
    assert_eq!(goes(ReplicationState::None, Some(true)), [true, false], "a delete marker removes nothing");
    let sent = |rows, dead_letters| ReplicationState::Sent { rows, dead_letters, has_arrived: true };
    assert_eq!(goes(sent(1, 0), None), [false, false]);
    assert_eq!(goes(sent(0, 1), None), [false, false]);
    assert_eq!(goes(sent(0, 0), None), [true, true]);
}

fn a_rule() -> impl Strategy<Value = LifecycleRule> {
    let expiration = prop::option::of((1u32..5).prop_map(Expiration::Days));
    ("[ab]{0,3}", any::<bool>(), expiration).prop_map(|(prefix, enabled, expiration)| LifecycleRule {
        enabled,
        filter: LifecycleFilter { prefix: Some(prefix), ..LifecycleFilter::default() },
        expiration,
        ..rule("r")
    })
}

proptest! {
    #[test]
    fn nothing_expires_early_or_more_than_a_day_late(from_ms in 0..u64::MAX / 4, days in 1u32..40_000) {
        let end = midnight_after(from_ms, days, DAY_MS);
        let full = u64::from(days) * DAY_MS;
        prop_assert!(end > from_ms + full && end <= from_ms + full + DAY_MS);
        prop_assert_eq!(end % DAY_MS, 0);
    }

    /// Versions that a rule may expire are covered by exactly one prefix.
    #[test]
    fn one_prefix_covers_what_a_rule_matches(standing in prop::collection::vec(a_rule(), 0..5), key in "[ab]{0,5}") {
        let rules = rules(standing);
        let covering = rules.version_prefixes().iter().filter(|prefix| key.starts_with(prefix.as_str())).count();
        let object = ObjectTraits { bytes: 1, tags: &Pairs::new() };
        prop_assert_eq!(covering, usize::from(rules.object_expiry(&key, object, WRITTEN_MS).is_some()));
    }
}
