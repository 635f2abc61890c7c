use serde_json::{Value, json};

use super::tests::{ANA, on_key, requester, statement};
use super::*;

const ARN: &str = "arn:aws:iam:::team/Sales EU";
const SALES: UserId = UserId(7);

fn pinned(statements: &[Value]) -> Policy {
    let stored = format!("{}\0{ARN} {}\n", json!({"Statement": statements}), SALES.0);
    Policy::parse_stored(&stored, &BucketName::parse("jars").unwrap(), Level::NEWEST).unwrap()
}

/// Returns whether a member, somebody of another team, and an anonymous caller may read.
fn readers(policy: &Policy) -> [bool; 3] {
    let member = Requester { teams: &[UserId(5), SALES], ..requester(Some(ANA)) };
    let other = Requester { teams: &[UserId(8)], ..requester(Some(ANA)) };
    [member, other, requester(None)].map(|asker| policy.allows(asker, &on_key(Action::GetObject, "k")))
}

#[test]
fn a_team_stands_for_its_members_and_is_not_public() {
    let policy = pinned(&[statement(&json!({"Principal": {"AWS": ARN}}))]);
    assert_eq!(readers(&policy), [true, false, false]);
    assert!(policy.names_teams() && !policy.is_public());
    let may_read = |teams: &[UserId]| policy.may_allow(Some(ANA), teams, &[Action::GetObject]);
    assert!(may_read(&[SALES]) && !may_read(&[]));
}

#[test]
fn a_deny_holds_for_a_team_or_for_all_others_and_may_hit_the_owner() {
    for (deny, expected) in [
        (json!({"Effect": "Deny", "Principal": {"AWS": ARN}}), [false, true, true]),
        (json!({"Effect": "Deny", "Principal": null, "NotPrincipal": {"AWS": ARN}}), [true, false, false]),
    ] {
        let policy = pinned(&[statement(&json!({})), statement(&deny)]);
        assert_eq!(readers(&policy), expected, "{deny}");
        assert!(policy.may_deny(ANA), "{deny}");
    }
}
