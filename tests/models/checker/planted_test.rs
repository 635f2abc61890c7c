//! Histories with one fault each, written by hand. The checker must find the fault, and accept the same history without
//! it.

use std::collections::BTreeMap;

use super::{Action, Condition, History, Keeps, Listed, Listing, Operation, Reply, Value, Violation, check};

const KEY: &str = "key";

/// Returns a history of one client whose operations start every ten ticks and take five ticks.
fn in_order(keeps: Keeps, steps: &[(Action, Reply)]) -> History {
    let mut history = History::new(keeps);
    for (number, (action, reply)) in steps.iter().enumerate() {
        let called = number as u64 * 10;
        add(&mut history, called, called + 5, action.clone(), reply.clone());
    }
    history
}

fn add(history: &mut History, called: u64, replied: u64, action: Action, reply: Reply) {
    history.operations.push((KEY.to_owned(), Operation { client: 1, called, replied, action, reply }));
}

fn put(value: Value) -> Action {
    Action::Put { value, condition: Condition::None }
}

fn create(value: Value) -> Action {
    Action::Put { value, condition: Condition::Absent }
}

fn replace(value: Value, condition: Value) -> Action {
    Action::Put { value, condition: Condition::Is(condition) }
}

const DELETE: Action = Action::Delete { marker: 900 };

fn listing(called: u64, replied: u64, after: Option<&str>, until: Option<&str>, found: &[(&str, Value)]) -> Listing {
    Listing {
        client: 9,
        called,
        replied,
        prefix: String::new(),
        after: after.map(str::to_owned),
        until: until.map(str::to_owned),
        found: found.iter().map(|(key, value)| ((*key).to_owned(), *value)).collect::<BTreeMap<_, _>>(),
    }
}

#[track_caller]
fn assert_passes(history: &History) {
    assert_eq!(check(history).map(|_| ()), Ok(()));
}

#[track_caller]
fn assert_violation(history: &History) {
    assert!(matches!(check(history), Err(Violation::NotLinearizable { .. })), "{:?}", check(history));
}

#[test]
fn a_stale_read() {
    let steps = |seen| [(put(1), Reply::Done), (put(2), Reply::Done), (Action::Read, Reply::Holds(seen))];
    assert_passes(&in_order(Keeps::Latest, &steps(2)));
    assert_violation(&in_order(Keeps::Latest, &steps(1)));
}

#[test]
fn a_read_that_goes_back_while_the_write_is_in_flight() {
    let history = |first, second| {
        let mut history = History::new(Keeps::Latest);
        add(&mut history, 0, 5, put(1), Reply::Done);
        add(&mut history, 10, 100, put(2), Reply::Done);
        add(&mut history, 20, 25, Action::Read, Reply::Holds(first));
        add(&mut history, 30, 35, Action::Read, Reply::Holds(second));
        history
    };
    assert_passes(&history(1, 1));
    assert_passes(&history(1, 2));
    assert_passes(&history(2, 2));
    assert_violation(&history(2, 1));
}

#[test]
fn a_lost_acknowledged_write() {
    let steps = |reply| [(put(1), Reply::Done), (Action::Read, reply)];
    assert_passes(&in_order(Keeps::Latest, &steps(Reply::Holds(1))));
    assert_violation(&in_order(Keeps::Latest, &steps(Reply::Absent)));
    let unknown = |reply| [(put(1), Reply::Unknown), (Action::Read, reply)];
    assert_passes(&in_order(Keeps::Latest, &unknown(Reply::Holds(1))));
    assert_passes(&in_order(Keeps::Latest, &unknown(Reply::Absent)));
}

#[test]
fn a_write_with_unknown_outcome_that_was_read_must_stay() {
    let steps = |last| {
        [(put(1), Reply::Unknown), (Action::Read, Reply::Absent), (Action::Read, Reply::Holds(1)), (Action::Read, last)]
    };
    assert_passes(&in_order(Keeps::Latest, &steps(Reply::Holds(1))));
    assert_violation(&in_order(Keeps::Latest, &steps(Reply::Absent)));
}

#[test]
fn a_resurrected_delete() {
    let steps =
        |last| [(put(1), Reply::Done), (DELETE, Reply::Done), (Action::Read, Reply::Absent), (Action::Read, last)];
    assert_passes(&in_order(Keeps::Latest, &steps(Reply::Absent)));
    assert_violation(&in_order(Keeps::Latest, &steps(Reply::Holds(1))));
    assert_passes(&in_order(Keeps::Versions, &steps(Reply::Absent)));
    assert_violation(&in_order(Keeps::Versions, &steps(Reply::Holds(1))));
}

#[test]
fn two_winners_of_a_conditional_put() {
    let history = |second| {
        let mut history = History::new(Keeps::Latest);
        add(&mut history, 0, 10, create(1), Reply::Done);
        add(&mut history, 0, 10, create(2), second);
        history
    };
    assert_passes(&history(Reply::Refused));
    assert_passes(&history(Reply::Unknown));
    assert_violation(&history(Reply::Done));

    let update = |second| {
        let mut history = in_order(Keeps::Latest, &[(put(1), Reply::Done)]);
        add(&mut history, 10, 20, replace(2, 1), Reply::Done);
        add(&mut history, 10, 20, replace(3, 1), second);
        history
    };
    assert_passes(&update(Reply::Refused));
    assert_violation(&update(Reply::Done));
    assert_violation(&update(Reply::Absent));
}

#[test]
fn a_conditional_write_that_is_refused_without_cause() {
    assert_violation(&in_order(Keeps::Latest, &[(create(1), Reply::Refused)]));
    assert_violation(&in_order(
        Keeps::Latest,
        &[(put(1), Reply::Done), (DELETE, Reply::Done), (create(2), Reply::Refused)],
    ));
    assert_violation(&in_order(Keeps::Latest, &[(put(1), Reply::Done), (replace(2, 1), Reply::Refused)]));
    assert_passes(&in_order(Keeps::Latest, &[(put(1), Reply::Unknown), (create(2), Reply::Refused)]));
}

#[test]
fn a_write_that_is_applied_twice() {
    // The write is applied again after a later one, so that the older value comes back.
    let steps =
        |last| [(put(1), Reply::Done), (put(2), Reply::Done), (Action::Read, Reply::Holds(2)), (Action::Read, last)];
    assert_passes(&in_order(Keeps::Latest, &steps(Reply::Holds(2))));
    assert_violation(&in_order(Keeps::Latest, &steps(Reply::Holds(1))));
    // A versioned bucket then has two versions of the write, even if the client never got a response.
    for reply in [Reply::Done, Reply::Unknown] {
        let steps =
            |versions: &[Listed]| [(put(1), reply.clone()), (Action::ReadVersions, Reply::Versions(versions.to_vec()))];
        assert_passes(&in_order(Keeps::Versions, &steps(&[Listed::Value(1)])));
        assert_violation(&in_order(Keeps::Versions, &steps(&[Listed::Value(1), Listed::Value(1)])));
    }
}

#[test]
fn versions_that_vanish_change_places_or_come_back() {
    let versions = |listed: &[Listed]| {
        let steps = [
            (put(1), Reply::Done),
            (put(2), Reply::Done),
            (DELETE, Reply::Done),
            (Action::ReadVersions, Reply::Versions(listed.to_vec())),
        ];
        in_order(Keeps::Versions, &steps)
    };
    let one = Listed::Value(1);
    let two = Listed::Value(2);
    let marker = Listed::Marker(Some(900));
    assert_passes(&versions(&[marker, two, one]));
    assert_passes(&versions(&[Listed::Marker(None), two, one]));
    assert_violation(&versions(&[marker, one, two]));
    assert_violation(&versions(&[two, one]));
    assert_violation(&versions(&[marker, two]));

    let deleted = |last| {
        [
            (put(1), Reply::Done),
            (put(2), Reply::Done),
            (Action::DeleteVersion { of: 2 }, Reply::Done),
            (Action::Read, Reply::Holds(1)),
            (Action::ReadVersion { of: 2 }, last),
        ]
    };
    assert_passes(&in_order(Keeps::Versions, &deleted(Reply::Absent)));
    assert_violation(&in_order(Keeps::Versions, &deleted(Reply::Holds(2))));
}

#[test]
fn a_key_missing_in_a_listing_and_one_too_many() {
    let history = |listing: Listing| {
        let mut history = in_order(Keeps::Latest, &[(put(1), Reply::Done)]);
        history.listings.push(listing);
        history
    };
    assert_passes(&history(listing(10, 15, None, None, &[(KEY, 1)])));
    assert_violation(&history(listing(10, 15, None, None, &[])));
    assert_violation(&history(listing(10, 15, None, Some("kez"), &[])));
    assert_passes(&history(listing(3, 15, None, None, &[])));
    assert_passes(&history(listing(10, 15, None, Some("kex"), &[])));
    assert_passes(&history(listing(10, 15, Some(KEY), None, &[])));
    let phantom = history(listing(10, 15, None, None, &[(KEY, 1), ("other", 7)]));
    assert_eq!(check(&phantom), Err(Violation::Phantom { key: "other".to_owned() }));
    let mut deleted = in_order(Keeps::Latest, &[(put(1), Reply::Done), (DELETE, Reply::Done)]);
    deleted.listings.push(listing(20, 25, None, None, &[(KEY, 1)]));
    assert_violation(&deleted);
}

#[test]
fn a_violation_is_described() {
    let history = in_order(Keeps::Latest, &[(put(1), Reply::Done), (Action::Read, Reply::Holds(7))]);
    let told = check(&history).expect_err("is found").to_string();
    for part in ["key: not linearizable", "after 1 of 2 operations", "client 1 at 10–15: Read → Holds(7)"] {
        assert!(told.contains(part), "{part} is not in {told}");
    }
}
