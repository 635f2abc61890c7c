//! Scenarios of format levels: the levels that the nodes can write, and the resulting level of the cluster.

use std::fmt::Write as _;

use expect_test::{Expect, expect};
use onggi_types::format::Level;

use crate::id::{NodeId, TokenId};
use crate::key::GroupSpace;
use crate::membership::{NewNode, NodeAddresses, NodeState, NodeUpdate, query};
use crate::outcome::Outcome;
use crate::owner_change::OwnerChange;
use crate::system_change::SystemChange;
use crate::test_group::{GROUP, TestGroup};
use crate::view::MetadataView;

/// Runs a script with lines like `joins 2`, `removed 2` or `2 writes 3`. The output has the cluster's level after each
/// line, and the levels that nodes have reported.
fn check(script: &str, expected: Expect) {
    let mut group = TestGroup::new();
    let mut out = String::new();
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let outcome = match words[..] {
            ["joins", node] => joins(&mut group, node.parse().unwrap()),
            ["removed", node] => {
                let update = NodeUpdate { state: Some(NodeState::Removed), ..NodeUpdate::default() };
                group.commit_system(SystemChange::UpdateNode { node: NodeId(node.parse().unwrap()), update })
            }
            [node, "writes", newest] => {
                let node = NodeId(node.parse().unwrap());
                let newest = Level(newest.parse().unwrap());
                group.commit_system(SystemChange::ReportLevel { node, newest })
            }
            _ => panic!("{line}"),
        };
        let refused = match outcome {
            Outcome::Refused(refusal) => format!(" refused: {refusal:?}"),
            _ => String::new(),
        };
        let levels = query::levels(&group.records).unwrap();
        let nodes: Vec<String> =
            levels.nodes.iter().map(|(node, newest)| format!("{}: {}", node.0, newest.0)).collect();
        writeln!(out, "{line} → {} ({}){refused}", levels.cluster.0, nodes.join(", ")).unwrap();
    }
    expected.assert_eq(&out);
}

fn joins(group: &mut TestGroup, node: u8) -> Outcome {
    let address = |port: u16| format!("node{node}:{port}");
    let new = NewNode {
        disk: [node; 16],
        addresses: NodeAddresses { peer: address(2), web: address(1), s3: address(0) },
        zone: String::new(),
        weight: 100,
        release: "0.1.0".to_owned(),
    };
    if node == 1 {
        return group.commit_system(SystemChange::RegisterFounder { founder: new });
    }
    let token = TokenId([node; 16]);
    group.commit_system(SystemChange::CreateJoinToken { token, expires_ms: u64::MAX, zone: None });
    group.commit_system(SystemChange::AdmitNode { token, node: new })
}

#[test]
fn the_upgrade_of_the_last_member_raises_the_level_and_nothing_lowers_it() {
    check(
        "
        joins 1
        joins 2
        joins 3
        1 writes 2
        2 writes 3
        3 writes 2
        3 writes 1
        joins 4
        1 writes 3
        3 writes 3
        4 writes 3
        ",
        expect![[r#"
            joins 1 → 1 ()
            joins 2 → 1 ()
            joins 3 → 1 ()
            1 writes 2 → 1 (1: 2)
            2 writes 3 → 1 (1: 2, 2: 3)
            3 writes 2 → 2 (1: 2, 2: 3, 3: 2)
            3 writes 1 → 2 (1: 2, 2: 3, 3: 1)
            joins 4 → 2 (1: 2, 2: 3, 3: 1)
            1 writes 3 → 2 (1: 3, 2: 3, 3: 1)
            3 writes 3 → 2 (1: 3, 2: 3, 3: 3)
            4 writes 3 → 3 (1: 3, 2: 3, 3: 3, 4: 3)
        "#]],
    );
}

#[test]
fn a_removed_member_does_not_hold_back_the_level() {
    check(
        "
        joins 1
        joins 2
        1 writes 2
        removed 2
        2 writes 2
        3 writes 2
        ",
        expect![[r#"
            joins 1 → 1 ()
            joins 2 → 1 ()
            1 writes 2 → 1 (1: 2)
            removed 2 → 2 (1: 2)
            2 writes 2 → 2 (1: 2) refused: NodeRemoved
            3 writes 2 → 2 (1: 2) refused: NoSuchNode
        "#]],
    );
}

/// Tested with the decisions record, whose newer form contains the level.
#[test]
fn a_group_writes_at_the_highest_format_level_of_any_command_in_its_log() {
    let mut group = TestGroup::new();
    let mut version_after = |level| {
        group.level = level;
        let create = OwnerChange::create_bucket(format!("bucket-{}", group.time_ms), String::new());
        assert!(matches!(group.commit(create), Outcome::BucketCreated { .. }));
        group.reopen();
        group.records.get(&GroupSpace(GROUP).decisions()).unwrap().unwrap()[0]
    };
    assert_eq!(version_after(Level(1)), 1);
    assert_eq!(version_after(Level(2)), 2);
    assert_eq!(version_after(Level(1)), 2, "a proposer at an older level does not lower it");
}
