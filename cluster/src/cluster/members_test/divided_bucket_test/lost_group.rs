//! What goes on while all disks of one group are lost and drained: reconciliations, the lists of buckets and of losses, the
//! settings and the removal of other ranges, and the spreading of leaders.

use std::time::Duration;

use super::{ALL, FIRST, NAME, Nodes, SMALL, TestBucket, assert_written, large, split_group, three_nodes};
use crate::client::Route;
use crate::client::bucket_steps::NewBucket;
use crate::client::user_keys::ListBuckets;
use crate::error::ErrorKind;
use crate::id::{BlobId, GroupId, NodeId, TokenId, UserId};
use crate::losses::{Losses, LostKind};
use crate::metadata::bucket::{BucketSetting, Ownership, Versioning, query};
use crate::metadata::bucket_range::recovery::loans::LoanCount;
use crate::metadata::bucket_range::recovery::{RecoveryChange, Repair};
use crate::metadata::bucket_range::{Edge, Goal, RangeChange};
use crate::metadata::command::{Change, GroupChange};
use crate::metadata::key::BucketSpace;
use crate::metadata::membership::{GroupRecord, NewNode, NodeState, NodeUpdate};
use crate::metadata::object::ReferenceRecord;
use crate::metadata::object::command::NewContent;
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::system_change::SystemChange;
use crate::placement::planner;
use crate::testing::{create_user, new_node, until};

/// The voters of the lost group. They have no weight, so they hold nothing else. Only the first one ever runs.
const LOST_DISKS: [NodeId; 2] = [NodeId(4), NodeId(5)];

async fn commit_system(nodes: &Nodes, change: SystemChange) -> Outcome {
    nodes.on(FIRST).metadata().commit(Change::System(change)).await.unwrap()
}

/// Returns the bucket of a new user who has no key in the group `avoided`.
async fn bucket_of_other_user(nodes: &Nodes, avoided: GroupId) -> TestBucket {
    let cluster = nodes.on(FIRST).clone();
    let mut number = 0;
    let user = loop {
        number += 1;
        let created = create_user(&cluster, &format!("user{number}")).await;
        let Outcome::UserCreated { user } = created else { panic!("{created:?}") };
        if cluster.placement().group_of(user.owner_key()) != avoided {
            break user;
        }
    };
    let created = cluster.metadata().create_bucket(user, "other".to_owned(), String::new()).await.unwrap();
    let Outcome::BucketCreated { bucket } = created else { panic!("{created:?}") };
    TestBucket { cluster, home: BucketSpace::for_user(user, bucket) }
}

async fn admit_lost_disks(nodes: &Nodes) {
    for node in LOST_DISKS {
        let token = TokenId([node.0 as u8; 16]);
        let create = SystemChange::CreateJoinToken { token, expires_ms: u64::MAX, zone: None };
        assert_eq!(commit_system(nodes, create).await, Outcome::Done);
        let admit = SystemChange::AdmitNode { token, node: NewNode { weight: 0, ..new_node(node) } };
        assert_eq!(commit_system(nodes, admit).await, Outcome::NodeAdmitted { node });
    }
}

async fn drain_lost_disks(nodes: &Nodes) {
    for node in LOST_DISKS {
        let update = NodeUpdate { state: Some(NodeState::Draining), ..NodeUpdate::default() };
        assert_eq!(commit_system(nodes, SystemChange::UpdateNode { node, update }).await, Outcome::Done);
    }
    let is_drained = |node: &NodeId| {
        nodes.on(FIRST).placement().nodes.get(node).is_some_and(|record| record.state == NodeState::Draining)
    };
    nodes.wait("the first node knows of the drains", || LOST_DISKS.iter().all(is_drained)).await;
}

/// Records `LOST_DISKS` as the voters of a group, which makes the other nodes delete their replicas, and drains them.
pub(super) async fn strand_on_drained_disks(nodes: &mut Nodes, group: GroupId) {
    admit_lost_disks(nodes).await;
    nodes.run(LOST_DISKS[0]).await;
    let nodes = &*nodes;
    until("the replicas are deleted", async || {
        let current = nodes.on(FIRST).placement().groups.get(&group).unwrap().clone();
        // The rebalancer may call the group back before all replicas are gone.
        if current.target != LOST_DISKS {
            let record = GroupRecord::settled(group, LOST_DISKS.to_vec());
            commit_system(nodes, SystemChange::SetGroup { record, expected_step: current.step }).await;
        }
        ALL.iter().all(|node| nodes.on(*node).groups().find(group).is_none())
    })
    .await;
    drain_lost_disks(nodes).await;
    assert_eq!(nodes.on(FIRST).placement().voters(group), LOST_DISKS);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_round_ends_without_a_group_that_is_given_up_and_keeps_borrowed_blobs() {
    let mut nodes = three_nodes().await;
    nodes.wait_for_three_holders().await;
    let bucket = TestBucket::create(&nodes).await;
    let home = bucket.home;
    bucket.split("m").await;
    let lost_range = bucket.split("t").await;
    // The middle range borrows from the home and from the lost range, and the lost range borrows from the home.
    for (source, target) in [("a", "n"), ("y", "o"), ("b", "x")] {
        bucket.put(source, &large()).await;
        assert_written(&bucket.copy(source, target).await);
    }
    let lent_to_survivor = bucket.blob_of("a").await;
    let lent_to_lost_range = bucket.blob_of("b").await;
    let lost_group = split_group(&nodes, lost_range.owner).await;
    let other = bucket_of_other_user(&nodes, lost_group).await;
    let other_move = other.move_names(other.home, Edge::Upper, Goal::Boundary("m".to_owned())).await;

    strand_on_drained_disks(&mut nodes, lost_group).await;
    let metadata = bucket.cluster.metadata();
    assert!(metadata.check_reconciled().await.is_err(), "a group was given up although one of its voters is up");

    // Both homes are recovered, and the first one has lost a loan. No round can begin yet.
    for owner in [home.owner, other.home.owner] {
        let change = GroupChange::Recovery(RecoveryChange::EntriesDiscarded);
        let recorded = metadata.commit(Change::Group { group: metadata.group_of(owner), change }).await;
        assert_eq!(recorded.unwrap(), Outcome::Done);
    }
    let round = metadata.recovery_state(metadata.group_of(home.owner)).await.unwrap().round;
    let repair = Repair::SetLoans(vec![LoanCount { blob: lent_to_survivor, lent: 0 }]);
    assert_eq!(metadata.commit_range(home.owner, RangeChange::Repair { round, repair }).await.unwrap(), Outcome::Done);
    assert_eq!(bucket.reference(home, lent_to_survivor).await, Some(ReferenceRecord::own(1)));

    nodes.stop(LOST_DISKS[0]).await;
    metadata.request_reconciliation().await.unwrap();
    until("the round ends", async || metadata.check_reconciled().await.is_ok()).await;

    for (range, key) in [(other.home, "a"), (other.home.sibling(other_move.target), "x")] {
        let content = other.store(range, &SMALL, false).await;
        assert_written(&other.commit_put(range, key, content).await);
    }
    // Neither a delete nor the sweep frees a blob that has a reference under the key in its id.
    for (key, blob) in [("a", lent_to_survivor), ("b", lent_to_lost_range)] {
        bucket.delete(key).await;
        let loan = ReferenceRecord { count: 1, lender: None, lent: 1 };
        assert_eq!(bucket.reference(home, blob).await, Some(loan), "the blob of {key}");
    }
    for key in ["n", "o"] {
        assert_eq!(bucket.get(key).await, large(), "{key}");
    }
    drop((bucket, other, metadata));
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn buckets_are_listed_without_a_group_that_holds_only_a_range() {
    let mut nodes = three_nodes().await;
    nodes.wait_for_three_holders().await;
    let bucket = TestBucket::create_with(&nodes, NewBucket::default(), true).await;
    let metadata = bucket.cluster.metadata();
    let lost_range = bucket.split("m").await;
    let created = metadata.create_bucket_steps(UserId::ROOT, "later".to_owned(), NewBucket::default(), true).await;
    let Ok(Outcome::BucketCreated { bucket: later }) = created else { panic!("{created:?}") };
    let lost_group = split_group(&nodes, lost_range.owner).await;
    split_group(&nodes, UserId::ROOT.key_of(later)).await;
    strand_on_drained_disks(&mut nodes, lost_group).await;

    let list = ListBuckets { prefix: String::new(), after: None, limit: 10 };
    let buckets = metadata.read_buckets(UserId::ROOT, list, |_, _, _| Ok(())).await.unwrap();
    let names: Vec<String> = buckets.into_iter().map(|(record, ())| record.name).collect();
    assert_eq!(names, [NAME, "later"]);
    drop((bucket, metadata));
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_of_losses_names_a_range_without_a_majority_and_goes_on() {
    let mut nodes = three_nodes().await;
    nodes.wait_for_three_holders().await;
    let bucket = TestBucket::create(&nodes).await;
    bucket.set(BucketSetting::Versioning(Versioning::Enabled)).await;
    bucket.split("t").await;
    let lost_range = bucket.split("m").await;
    for key in ["a", "n", "z"] {
        let range = bucket.find(key).await.space();
        // No disk has ever had this blob.
        let content = NewContent::in_volume(BlobId::new(range.owner, 1, 0).without_volume(), 100, 10);
        assert_written(&bucket.commit_put(range, key, content).await);
    }
    assert_written(&bucket.copy("n", "y").await);
    bucket.put("z", &SMALL).await;
    let lost_group = split_group(&nodes, lost_range.owner).await;
    strand_on_drained_disks(&mut nodes, lost_group).await;

    let losses = Losses::new(bucket.cluster.metadata(), bucket.cluster.data());
    let mut listed = Vec::new();
    let mut from = Some(Vec::new());
    while from.is_some() {
        let (lost, next) = losses.page(UserId::ROOT, from).await.unwrap();
        listed.extend(lost.into_iter().map(|item| match item.kind {
            LostKind::KeyRange { to } => format!("{} to {}", item.name, to.unwrap()),
            LostKind::OlderVersion(_) => format!("older {}", item.name),
            _ => item.name,
        }));
        from = next;
    }
    assert_eq!(listed, ["a", "m to t", "y", "m to t", "older z"]);
    drop((bucket, losses));
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_reach_all_other_ranges_although_the_first_has_no_majority() {
    let mut nodes = three_nodes().await;
    nodes.wait_for_three_holders().await;
    let bucket = TestBucket::create(&nodes).await;
    let mut others = Vec::new();
    for number in (11..30).rev() {
        others.push(bucket.split(&number.to_string()).await);
    }
    let lost_group = split_group(&nodes, bucket.split("10").await.owner).await;
    strand_on_drained_disks(&mut nodes, lost_group).await;

    let metadata = bucket.cluster.metadata();
    let setting = BucketSetting::Versioning(Versioning::Enabled);
    let change = OwnerChange::SetBucketSetting { bucket: bucket.home.bucket, setting };
    let changed = metadata.commit(Change::Owner { owner: bucket.home.owner, change }).await;
    assert_eq!(changed.unwrap_err().kind(), ErrorKind::OutcomeUnknown);
    for range in others {
        assert_eq!(metadata.bucket_record(range).await.unwrap().unwrap().versioning, Versioning::Enabled);
    }
    drop((bucket, metadata));
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_range_of_a_dropped_bucket_is_removed_although_many_before_it_have_no_majority() {
    let mut nodes = three_nodes().await;
    nodes.wait_for_three_holders().await;
    let bucket = TestBucket::create(&nodes).await;
    let home = bucket.home;
    let last = bucket.split("30").await;
    let first_lost = bucket.split("29").await;
    for number in (10..29).rev() {
        bucket.split(&number.to_string()).await;
    }
    let lost_group = split_group(&nodes, first_lost.owner).await;
    let metadata = bucket.cluster.metadata();
    strand_on_drained_disks(&mut nodes, lost_group).await;

    assert!(metadata.remove_ranges(home).await.is_err());
    assert!(metadata.bucket_record(last).await.unwrap().is_none());
    drop((bucket, metadata));
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_has_left_its_drained_disks_unrecorded_is_not_given_up() {
    let nodes = three_nodes().await;
    nodes.wait_for_three_holders().await;
    let bucket = TestBucket::create(&nodes).await;
    let group = split_group(&nodes, bucket.split("m").await.owner).await;
    // Its leader would record the move.
    for node in ALL {
        nodes.on(node).groups().find(group).unwrap().stop().await;
    }
    admit_lost_disks(&nodes).await;
    let expected_step = nodes.on(FIRST).placement().groups.get(&group).unwrap().step;
    let record = GroupRecord { voters: LOST_DISKS.to_vec(), ..GroupRecord::settled(group, ALL.to_vec()) };
    assert_eq!(commit_system(&nodes, SystemChange::SetGroup { record, expected_step }).await, Outcome::Done);
    drain_lost_disks(&nodes).await;

    let metadata = bucket.cluster.metadata();
    for refused in [metadata.check_reconciled().await, metadata.reconcile().await] {
        let error = refused.unwrap_err().to_string();
        assert!(error.contains("may have moved to disk"), "{error}");
    }
    drop((bucket, metadata));
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_creation_that_has_reserved_its_name_does_not_claim_to_have_failed() {
    let mut nodes = three_nodes().await;
    nodes.wait_for_three_holders().await;
    let bucket = TestBucket::create(&nodes).await;
    let last_group = split_group(&nodes, bucket.split("m").await.owner).await;
    strand_on_drained_disks(&mut nodes, last_group).await;

    let metadata = bucket.cluster.metadata();
    let new = NewBucket { ownership: Ownership::BucketOwnerEnforced, ..NewBucket::default() };
    let created = metadata.create_bucket_steps(UserId::ROOT, "later".to_owned(), new, true).await;
    assert_eq!(created.unwrap_err().kind(), ErrorKind::OutcomeUnknown);
    let reserved = metadata.read(Route::System, |view| query::bucket_name(view, "later")).await.unwrap().unwrap();
    assert_eq!(reserved.settings.map(|settings| settings.ownership), Some(Ownership::BucketOwnerEnforced));
    drop((bucket, metadata));
    nodes.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leaders_are_spread_although_a_group_without_a_majority_is_moving() {
    let mut nodes = three_nodes().await;
    nodes.wait_for_three_holders().await;
    let bucket = TestBucket::create(&nodes).await;
    let lost_group = split_group(&nodes, bucket.split("m").await.owner).await;
    strand_on_drained_disks(&mut nodes, lost_group).await;
    nodes.stop(LOST_DISKS[0]).await;
    let is_moving = |node: &NodeId| nodes.on(*node).placement().has_moves();
    nodes.wait("the lost group should leave its disks", || ALL.iter().all(is_moving)).await;

    let group = bucket.cluster.placement().group_of(bucket.home.owner);
    let planned = planner::planned_leaders(&bucket.cluster.placement())[&group];
    until("another node leads", async || {
        let led = nodes.on(planned).groups().find(group).unwrap();
        let _ = led.transfer_leader(NodeId(planned.0 % 3 + 1), Duration::from_secs(2)).await;
        nodes.leader_of(group).is_some_and(|leader| leader != planned)
    })
    .await;
    nodes.wait("the planned node leads again", || nodes.leader_of(group) == Some(planned)).await;
    drop(bucket);
    nodes.stop_all().await;
}
