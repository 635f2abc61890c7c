//! Tests recovery plans, with reports and plans written as text.

use expect_test::{Expect, expect};

use super::*;

/// Parses a report of the form `node: group=voters@term.index …`. A joint configuration has two sets of voters:
/// `1,2,3/1,4,5`.
fn report(text: &str) -> DiskReport {
    let (node, replicas) = text.split_once(':').unwrap();
    let set = |text: &str| text.split(',').map(|node| node.parse().unwrap()).collect::<BTreeSet<u64>>();
    let replica = |text: &str| {
        let (group, rest) = text.split_once('=').unwrap();
        let (voters, end) = rest.split_once('@').unwrap();
        let (term, index) = end.split_once('.').unwrap();
        let term = term.parse().unwrap();
        ReplicaReport {
            group: group.parse().unwrap(),
            voters: voters.split('/').map(set).collect(),
            term,
            end: LogPosition { term, leader: 9, index: index.parse().unwrap() },
            is_behind: false,
        }
    };
    let replicas: Vec<ReplicaReport> = replicas.split_whitespace().map(replica).collect();
    DiskReport {
        cluster: "c".into(),
        node: node.parse().unwrap(),
        replicas,
        placed: Vec::new(),
        volumes: Vec::new(),
        level: 0,
    }
}

fn plan_for_reports(reports: &[&str], lost: &[u64]) -> String {
    let reports: Vec<DiskReport> = reports.iter().map(|text| report(text)).collect();
    plan_text(&reports, lost)
}

fn plan_text(reports: &[DiskReport], lost: &[u64]) -> String {
    let plan = match plan(reports, &lost.iter().copied().collect()) {
        Ok(plan) => plan,
        Err(refusal) => return format!("{refusal}\n"),
    };
    let taken = plan.takeovers.iter().map(|Takeover { group, node, end, term, lost, others }| {
        format!(
            "{group}: node {node} behind {}.{} in term {term}; lost {lost:?}, others {others:?}\n",
            end.term, end.index
        )
    });
    let gone = plan.without_replica.iter().map(|group| format!("{}: gone, was on {:?}\n", group.group, group.voters));
    let untouched = plan.untouched.iter().map(|group| format!("{group}: untouched\n"));
    taken.chain(gone).chain(untouched).collect()
}

fn check(reports: &[&str], lost: &[u64], expected: Expect) {
    expected.assert_eq(&plan_for_reports(reports, lost));
}

#[test]
fn a_replica_is_outdated_if_a_longer_log_has_taken_its_vote() {
    let reports = ["1: 0=1,2@2.9 1=1,2@2.5 2=2@3.1", "2: 0=2@3.4 1=1,2@3.8 2=2@3.7"].map(report);
    assert_eq!(outdated_voters(&reports), [(1, [(0, 4)].into())].into());
}

#[test]
fn the_sole_survivor_takes_over_groups_without_a_majority() {
    check(
        &["1: 0=1,2,3@7.90 3=1,2,3@2.5 4=1@1.8"],
        &[2, 3],
        expect![[r#"
            0: node 1 behind 7.90 in term 8; lost {2, 3}, others {}
            3: node 1 behind 2.5 in term 3; lost {2, 3}, others {}
            4: untouched
        "#]],
    );
}

#[test]
fn the_survivor_with_the_longest_log_takes_over() {
    // A later term beats a longer log.
    check(
        &["1: 3=1,2,3,4,5@2.50", "2: 3=1,2,3,4,5@3.40"],
        &[3, 4, 5],
        expect![[r#"
            3: node 2 behind 3.40 in term 4; lost {3, 4, 5}, others {1}
        "#]],
    );
    check(
        &["1: 3=1,2,3@3.50", "4: 3=1,2,3,4@3.70"],
        &[2, 3],
        expect![[r#"
            3: node 4 behind 3.70 in term 4; lost {2, 3}, others {1}
        "#]],
    );
}

#[test]
fn a_surviving_majority_needs_no_takeover() {
    check(
        &["1: 3=1,2,3@2.5", "2: 3=1,2,3@2.9"],
        &[3],
        expect![[r#"
            3: untouched
        "#]],
    );
    // While one set of voters replaces another, both need a majority.
    check(
        &["1: 3=1,2,3/1,4,5@2.5", "2: 3=1,2,3/1,4,5@2.5"],
        &[3, 4, 5],
        expect![[r#"
            3: node 2 behind 2.5 in term 3; lost {3, 4, 5}, others {1}
        "#]],
    );
    // The voters according to an outdated replica do not count.
    check(
        &["1: 3=1,8,9@1.5", "2: 3=2,3,4@2.9", "3: 3=2,3,4@2.7"],
        &[4],
        expect![[r#"
            3: untouched
        "#]],
    );
}

#[test]
fn the_new_term_exceeds_a_higher_vote_even_on_a_short_log() {
    let mut voted = report("2: 3=1,2,3,4,5@2.4");
    voted.replicas[0].term = 11;
    expect![[r#"
        3: node 1 behind 2.50 in term 12; lost {3, 4, 5}, others {2}
    "#]]
    .assert_eq(&plan_text(&[report("1: 3=1,2,3,4,5@2.50"), voted], &[3, 4, 5]));
}

#[test]
fn learners_do_not_take_over_a_group_of_owners_and_groups_without_a_replica_are_named() {
    let mut one = report("1: 0=1,2,3@7.90 3=2,3,4@2.5");
    let group = |group, voters: [u64; 3]| PlacedGroup { group, voters: voters.into() };
    one.placed = vec![group(0, [1, 2, 3]), group(3, [2, 3, 4]), group(5, [2, 3, 4])];
    expect![[r#"
        0: node 1 behind 7.90 in term 8; lost {2, 3}, others {}
        3: gone, was on {2, 3, 4}
        5: gone, was on {2, 3, 4}
    "#]]
    .assert_eq(&plan_text(std::slice::from_ref(&one), &[2, 3, 4]));
    expect![[r#"
        disk 4 votes in group 3, but has no report and is not named in --lost. It may have the newest data: add its report, or name it in --lost if it is permanently lost
    "#]]
    .assert_eq(&plan_text(&[one], &[2, 3]));
}

#[test]
fn the_longest_log_of_the_system_group_takes_over_even_without_a_vote() {
    let ahead = ["1: 0=1,2,3@7.90", "4: 0=1,2,3@7.95"];
    let texts = [
        plan_for_reports(&ahead, &[2, 3]),
        plan_for_reports(&["1: 0=1,2,3@7.95", "4: 0=1,2,3@7.95"], &[2, 3]),
        plan_for_reports(&["4: 0=1,2,3@7.95", "5: 0=1,2,3@7.90"], &[1, 2, 3]),
        plan_for_reports(&["1: 0=1,2,3@7.90", "2: 0=1,2,3@7.90", "4: 0=1,2,3@7.95"], &[3]),
    ];
    expect![[r#"
        0: node 4 behind 7.95 in term 8; lost {2, 3}, others {1}
        0: node 1 behind 7.95 in term 8; lost {2, 3}, others {}
        0: node 4 behind 7.95 in term 8; lost {1, 2, 3}, others {}
        0: untouched
    "#]]
    .assert_eq(&texts.concat());
    let halved = ["1: 0=1,2@7.90", "4: 0=1,2@7.95"].map(report);
    assert_eq!(plan_without_loss(&halved, &[2].into()).unwrap().takeovers, [], "only an operator may decide that");
}

#[test]
fn inconsistent_reports_are_refused() {
    let two = "2: 3=1,2,3@2.5";
    let mut other = report(two);
    other.cluster = "d".into();
    let texts = [
        plan_for_reports(&[], &[1]),
        plan_for_reports(&[two, two], &[1, 3]),
        plan_for_reports(&[two], &[1, 2, 3]),
        plan_for_reports(&[two], &[3]),
        plan_text(&[report("1: 3=1,2,3@2.5"), other], &[3]),
    ];
    expect![[r#"
        there are no reports: run `onggi recover report` on each remaining machine
        there are two reports of disk 2: use one report for each disk
        disk 2 has a report and is named in --lost: a disk that can be read is not lost
        disk 1 votes in group 3, but has no report and is not named in --lost. It may have the newest data: add its report, or name it in --lost if it is permanently lost
        the reports are from two clusters, c and d
    "#]]
    .assert_eq(&texts.concat());
}

#[test]
fn a_takeover_loses_nothing_only_if_half_of_the_voters_are_left() {
    // Group 3 had three voters, and so had group 4, which was getting a fourth one. Node 2 has seen group 5 move away.
    let reports = [
        report("1: 1=1,2,3,4@2.9 2=1,3@2.9 3=1,3,4@2.9 4=1,3,4/1,2,3,4@2.9 5=1,2,3,4@2.9 6=1,2,3,4@2.9"),
        report("2: 1=1,2,3,4@2.11 4=1,3,4@2.7 5=3,4@2.12"),
    ];
    let plan = plan_without_loss(&reports, &[3, 4].into()).unwrap();
    let taken: Vec<(u32, u64)> = plan.takeovers.iter().map(|takeover| (takeover.group, takeover.node)).collect();
    assert_eq!(taken, [(1, 2), (2, 1)]);
}

#[test]
fn a_voter_that_was_leaving_may_lack_what_the_new_voters_have_committed() {
    let plan = plan_without_loss(&[report("1: 1=1,2/2@2.9 2=1,2/1@2.9")], &[2].into()).unwrap();
    assert_eq!(plan.takeovers.iter().map(|takeover| takeover.group).collect::<Vec<_>>(), [2]);
}

#[test]
fn groups_that_have_moved_to_other_machines_do_not_keep_local_groups_from_a_takeover() {
    // Group 0 has moved, group 2 is moving, and the replica of group 3 is left over.
    let mut reports = [report("2: 0=1,2,3,4@2.9 1=1,2@2.9 2=1,2/1,2,3,4@2.9 3=1,2@2.9")];
    reports[0].placed = vec![PlacedGroup { group: 3, voters: [3, 4].into() }];
    assert!(plan_without_loss(&reports, &[1].into()).is_err());
    let plan = plan_for_local_groups(&reports, &[1].into()).unwrap();
    assert_eq!(plan.takeovers.iter().map(|takeover| (takeover.group, takeover.node)).collect::<Vec<_>>(), [(1, 2)]);
}

#[test]
fn the_old_voters_may_have_gone_on_without_a_change_that_was_never_committed() {
    let plan = plan_without_loss(&[report("1: 1=1,2,3/1,2@2.9 2=2/1,2@2.9 3=1,3/1,2@2.9")], &[2, 3].into()).unwrap();
    assert_eq!(plan.takeovers.iter().map(|takeover| takeover.group).collect::<Vec<_>>(), [3]);
}

#[test]
fn the_plan_names_the_volumes_that_the_remaining_disks_cannot_read() {
    let volume = |volume, holders: &[u64], data_shards| PlacedVolume { volume, holders: holders.to_vec(), data_shards };
    let volumes =
        vec![volume(1, &[1, 2, 3], 0), volume(2, &[1, 2, 3], 2), volume(3, &[1, 2], 0), volume(4, &[3, 1, 3, 2], 2)];
    let reports = [DiskReport { volumes, ..report("3: 0=1,2,3@2.9") }];
    let plan = plan(&reports, &[1, 2].into()).unwrap();
    assert_eq!(plan.unreadable_volumes.iter().map(|volume| volume.volume).collect::<Vec<_>>(), [2, 3]);
}

#[test]
fn the_plan_has_the_level_of_a_disk_that_takes_nothing_over() {
    let reports =
        [DiskReport { level: 3, ..report("1: 1=1,2,3@2.9") }, DiskReport { level: 4, ..report("4: 0=4@2.9") }];
    assert_eq!(plan(&reports, &[2, 3].into()).unwrap().level, 4);
}

#[test]
fn a_voter_that_has_never_had_an_entry_counts_as_remaining() {
    let end = LogPosition { term: 0, leader: 0, index: 0 };
    let empty = ReplicaReport { group: 5, voters: Vec::new(), term: 3, end, is_behind: false };
    let taken = |replicas: Vec<ReplicaReport>| {
        let reports = [report("1: 5=1,2,3,4@0.1"), DiskReport { replicas, ..report("2:") }];
        let plan = plan_without_loss(&reports, &[3, 4].into()).unwrap();
        plan.takeovers.iter().map(|takeover| (takeover.node, takeover.term)).collect::<Vec<_>>()
    };
    assert_eq!(taken(vec![empty]), [(1, 4)]);
    assert_eq!(taken(Vec::new()), [], "the second disk may have lost entries");
}
