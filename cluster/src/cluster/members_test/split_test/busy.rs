//! Tests that a busy group is split at the key that halves its load, not its records.

use futures::future::join_all;
use tokio::time::Instant;

use super::{ALL, FIRST, LIMIT, Nodes, OWNERS, PARENT, find, others, owner, put_change, put_if};
use crate::error::ErrorKind;
use crate::id::{BucketId, GroupId, VersionId};
use crate::metadata::object::command::WriteCondition;
use crate::metadata::outcome::Outcome;
use crate::placement::{LoadReporter, SplitPoint};

/// The last four owners overwrite one object each, until the group has done this many operations. Returns the last
/// versions.
async fn write_until(
    nodes: &Nodes,
    buckets: &[BucketId],
    load_reporter: &LoadReporter,
    (group, operations): (GroupId, u64),
) -> Vec<VersionId> {
    let write = async |number: usize| {
        let put = put_if(WriteCondition::None, owner(number as u64), buckets[number], "hot");
        match nodes.on(ALL[number % ALL.len()]).metadata().commit(put).await.unwrap() {
            Outcome::ObjectWritten(object) => object.version,
            other => panic!("{other:?}"),
        }
    };
    let deadline = Instant::now() + LIMIT;
    loop {
        let versions = join_all((buckets.len() - 4..buckets.len()).map(write)).await;
        let work = load_reporter.work(group).await;
        if work.as_ref().is_ok_and(|work| work.operations >= operations) {
            return versions;
        }
        assert!(Instant::now() < deadline, "{work:?}, not {operations} operations");
    }
}

/// The first two owners have nearly all objects, the last four cause nearly all of the work.
#[tokio::test(flavor = "multi_thread")]
async fn a_busy_group_is_split_in_the_middle_of_its_work() {
    let (nodes, buckets) = Nodes::three_with_buckets().await;
    for number in 0..12 {
        let put = put_change(owner(number % 2), buckets[number as usize % 2], &format!("{number}"));
        nodes.on(FIRST).metadata().commit(put).await.unwrap();
    }
    // A new leader would not know the work that was done before.
    nodes.wait_for_planned_leaders().await;
    // This node is not the leader, so it has to ask the leader.
    let follower = others(nodes.wait_for_leader(PARENT).await)[0];
    let load_reporter = nodes.on(follower).load_reporter();
    // There are so few operations that all of them are in the sample.
    write_until(&nodes, &buckets, load_reporter, (PARENT, 200)).await;
    let by_entries = load_reporter.survey(PARENT).await.unwrap().load.middle.unwrap().boundary;
    assert_eq!(by_entries, owner(1));

    let child = load_reporter.begin_split(PARENT, SplitPoint::Work).await.unwrap().unwrap();
    nodes.until_split(child).await;
    assert_eq!(nodes.on(FIRST).placement().map.range_of(child).unwrap().first, owner(OWNERS - 2));
    let versions = write_until(&nodes, &buckets, load_reporter, (child, 1)).await;
    for (number, version) in (OWNERS - 4..).zip(versions) {
        for node in ALL {
            let found = find(nodes.on(node), owner(number), buckets[number as usize], "hot").await.unwrap();
            assert_eq!(found, Some(version), "owner {number}");
        }
    }
    let without_those_that_left = load_reporter.work(PARENT).await.unwrap().operations;
    assert!(without_those_that_left < 200, "{without_those_that_left}");
    let too_early = load_reporter.begin_split(GroupId(2), SplitPoint::Work).await.unwrap_err();
    assert_eq!(too_early.kind(), ErrorKind::Conflict, "{too_early}");
}
