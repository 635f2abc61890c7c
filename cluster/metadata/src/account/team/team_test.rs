use super::{
    Plan, TEAMS_PER_USER_MAX, TeamChange, TeamName, members, missing, plan, shares, team, team_by_key, teams_of,
};
use crate::backup::RestoreCluster;
use crate::id::{EntryId, UserId};
use crate::outcome::{Outcome, Refusal};
use crate::system_change::SystemChange;
use crate::test_group::TestGroup;
use crate::testing::initialization;

const ANN: UserId = UserId(2);

fn group() -> TestGroup {
    let mut group = TestGroup::new();
    group.commit_system(initialization());
    group.commit_system(SystemChange::CreateUser { name: "ann".to_owned(), admin: false, quota_bytes: None });
    group
}

fn named(name: &str) -> TeamName {
    TeamName { name: name.to_owned(), key: name.to_lowercase() }
}

fn commit(group: &mut TestGroup, change: TeamChange) -> Outcome {
    group.commit_system(SystemChange::ChangeTeam(change))
}

fn id_of(group: &TestGroup, key: &str) -> UserId {
    team_by_key(&group.records, key).unwrap().unwrap().id
}

fn create(group: &mut TestGroup, name: &str) -> UserId {
    assert_eq!(commit(group, TeamChange::CreateTeam { name: named(name) }), Outcome::Done);
    id_of(group, name)
}

/// Returns the names of ann's teams afterwards.
fn follow(group: &mut TestGroup, names: &[&str]) -> Vec<String> {
    let groups: Vec<TeamName> = names.iter().map(|name| named(name)).collect();
    assert_eq!(commit(group, TeamChange::FollowGroups { user: ANN, groups: groups.clone() }), Outcome::Done);
    assert_eq!(plan(&group.records, ANN, &groups).unwrap(), Plan::default(), "a repetition would write");
    let teams = teams_of(&group.records, ANN).unwrap();
    teams.into_iter().map(|(id, _)| team(&group.records, id).unwrap().unwrap().name).collect()
}

#[test]
fn group_sync_changes_only_memberships_that_came_from_groups() {
    let mut group = group();
    let choir = create(&mut group, "choir");
    create(&mut group, "board");
    commit(&mut group, TeamChange::AddToTeam { team: choir, user: ANN });
    assert_eq!(follow(&mut group, &["board", "ops", "sales"]), ["choir", "ops", "sales"]);
    let sales = id_of(&group, "sales");
    commit(&mut group, TeamChange::AddToTeam { team: sales, user: ANN });
    assert_eq!(follow(&mut group, &["OPS"]), ["choir", "sales"]);
    assert_eq!(follow(&mut group, &["OPS", "ops"]), ["choir", "ops", "sales"]);
    assert_eq!(team(&group.records, sales).unwrap().unwrap().members, 1);
}

#[test]
fn groups_become_teams_before_they_have_members() {
    let mut group = group();
    create(&mut group, "board");
    let groups = ["board", "ops", "OPS"].map(named).to_vec();
    assert_eq!(missing(&group.records, &groups).unwrap(), [named("ops")]);
    assert_eq!(commit(&mut group, TeamChange::CreateForGroups { groups: groups.clone() }), Outcome::Done);
    assert!(missing(&group.records, &groups).unwrap().is_empty(), "a repetition would write");
    let ops = id_of(&group, "ops");
    assert_eq!(follow(&mut group, &["board", "ops"]), ["ops"]);
    assert_eq!(members(&group.records, ops, 9).unwrap(), [ANN]);
}

#[test]
fn a_restore_replaces_only_unused_teams_that_came_from_groups() {
    let ops = UserId(2);
    let in_use = || Outcome::Refused(Refusal::ClusterInUse);
    let of_group = |name: &str| SystemChange::ChangeTeam(TeamChange::CreateForGroups { groups: vec![named(name)] });
    let cases = [
        (of_group("sales"), Outcome::Done),
        (SystemChange::ChangeTeam(TeamChange::CreateTeam { name: named("choir") }), in_use()),
        (SystemChange::ChangeTeam(TeamChange::AddToTeam { team: ops, user: UserId::ROOT }), in_use()),
        (SystemChange::CreateUser { name: "ann".to_owned(), admin: false, quota_bytes: None }, in_use()),
    ];
    for (change, outcome) in cases {
        let mut group = TestGroup::new();
        group.commit_system(initialization());
        group.commit_system(of_group("ops"));
        group.commit_system(change);
        assert_eq!(group.commit_system(SystemChange::Restore(RestoreCluster::BeginRestore { backup_ms: 1 })), outcome);
        assert_eq!(team(&group.records, ops).unwrap().is_none(), outcome == Outcome::Done);
    }
}

#[test]
fn too_many_groups_are_left_out_and_too_many_teams_refused() {
    let mut group = group();
    let names: Vec<String> = (0..=TEAMS_PER_USER_MAX).map(|number| format!("g{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    assert_eq!(follow(&mut group, &names).len(), TEAMS_PER_USER_MAX);
    let choir = create(&mut group, "choir");
    let too_many = Refusal::InTooManyTeams { max: TEAMS_PER_USER_MAX as u64 };
    assert_eq!(commit(&mut group, TeamChange::AddToTeam { team: choir, user: ANN }), Outcome::Refused(too_many));
    assert_eq!(follow(&mut group, &["other"]), ["other"]);
}

#[test]
fn nothing_is_left_of_a_deleted_team_or_member() {
    let mut group = group();
    let old = create(&mut group, "choir");
    let taken = commit(&mut group, TeamChange::CreateTeam { name: named("Choir") });
    assert_eq!(taken, Outcome::Refused(Refusal::TeamExists));
    commit(&mut group, TeamChange::AddToTeam { team: old, user: ANN });
    commit(&mut group, TeamChange::NoteShare { team: old, by: UserId::ROOT, folder: EntryId(9), first: None });
    assert_eq!(shares(&group.records, old).unwrap().len(), 1);
    assert_eq!(commit(&mut group, TeamChange::DeleteTeam { team: old }), Outcome::Done);
    assert!(shares(&group.records, old).unwrap().is_empty() && teams_of(&group.records, ANN).unwrap().is_empty());

    let new = create(&mut group, "choir");
    assert_ne!(new, old);
    let nested = commit(&mut group, TeamChange::AddToTeam { team: new, user: new });
    assert_eq!(nested, Outcome::Refused(Refusal::NoSuchUser));
    commit(&mut group, TeamChange::AddToTeam { team: new, user: ANN });
    assert_eq!(members(&group.records, new, 9).unwrap(), [ANN]);
    assert_eq!(group.commit_system(SystemChange::DeleteUser { user: ANN }), Outcome::Done);
    assert!(members(&group.records, new, 9).unwrap().is_empty());
    assert_eq!(team(&group.records, new).unwrap().unwrap().members, 0);
}
