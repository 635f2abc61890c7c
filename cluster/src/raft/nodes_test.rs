//! Tests of one group on several nodes, under kills, partitions, message loss and changes of its members.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use onggi_storage_engine::log_store::LogState;
use onggi_types::format::Record;
use openraft::raft::VoteRequest;
use tokio::time::Instant;

use super::group_keys::GroupKeys;
use super::message::{VoteAnswer, VoteMessage};
use super::test_nodes::{ALL, ANNA, BERTA, CLARA, Nodes, create_user, create_users_somewhere, user_names};
use crate::error::ErrorKind;
use crate::id::GroupId;
use crate::metadata::membership::partition_map::PartitionMap;
use crate::peer::Method;
use crate::peer::memory::NetworkOptions;
use crate::raft::options::{LeaderId, LogId, Vote};
use crate::testing::simulate;

const LIMIT: Duration = Duration::from_secs(5);

fn names(prefix: &str, count: usize) -> BTreeSet<String> {
    (0..count).map(|number| format!("{prefix}-{number:04}")).collect()
}

#[test]
fn a_group_of_one_grows_to_three_which_all_have_everything() {
    simulate(1, async || {
        let nodes = Nodes::start(NetworkOptions::default()).await;
        let early = names("early", 20);
        join_all(early.iter().map(|name| create_user(nodes.system(ANNA), name))).await;
        assert!(nodes.system(ANNA).linearizable_view().await.is_ok(), "alone it asks nobody");
        nodes.make_voters(&ALL).await;
        let leader = nodes.system(ANNA);
        assert_eq!(leader.voters(), BTreeSet::from(ALL));
        assert!(leader.members_are_settled() && leader.learners().is_empty());
        let late = names("late", 200);
        join_all(late.iter().map(|name| async { create_user(leader, name).await.expect("commits") })).await;
        let all = early.union(&late).cloned().collect();
        nodes.until_all_have(&ALL, &all).await;
        assert_eq!(nodes.records(ANNA, &GroupKeys::system()).len(), nodes.records(BERTA, &GroupKeys::system()).len());
        assert!(leader.entries_behind(BERTA).is_some());
        for follower in [BERTA, CLARA] {
            let follower = nodes.system(follower);
            assert_eq!(follower.leader_hint(), Some(ANNA));
            assert_eq!(follower.propose(bytes::Bytes::new()).await.expect_err("refuses").kind(), ErrorKind::NotLeader);
            assert_eq!(follower.read_index().await.expect_err("refuses").kind(), ErrorKind::NotLeader);
            assert_eq!(follower.add_learner(ANNA).await.expect_err("refuses").kind(), ErrorKind::NotLeader);
        }
        leader.add_learner(BERTA).await.expect("is a member already");
        leader.change_voters(BTreeSet::from(ALL)).await.expect("are the voters already");
    });
}

#[test]
fn a_follower_answers_a_read_with_everything_acknowledged_before() {
    simulate(1, async || {
        let nodes = Nodes::start_as_voters().await;
        for name in names("user", 50) {
            create_user(nodes.system(ANNA), &name).await.expect("commits");
            let index = nodes.system(ANNA).read_index().await.expect("leads");
            let follower = nodes.system(CLARA);
            follower.wait_applied(index, LIMIT).await.expect("catches up");
            assert!(user_names(&follower.local_view().expect("whole")).contains(&name));
        }
        let far = nodes.system(CLARA).wait_applied(1 << 40, Duration::from_millis(20)).await;
        assert_eq!(far.expect_err("never comes").kind(), ErrorKind::Unavailable);
    });
}

#[test]
fn waiters_for_a_later_applied_index_are_woken() {
    simulate(1, async || {
        let nodes = Nodes::start_as_voters().await;
        create_user(nodes.system(ANNA), "before").await.expect("commits");
        let index = nodes.system(ANNA).read_index().await.expect("leads");
        let follower = nodes.system(CLARA);
        assert!(follower.wait_applied_beyond(None).await <= index, "something is there already");
        let more = follower.wait_applied_beyond(Some(index));
        let (more, created) = tokio::join!(tokio::time::timeout(LIMIT, more), async {
            tokio::time::sleep(Duration::from_millis(50)).await;
            create_user(nodes.system(ANNA), "after").await
        });
        created.expect("commits");
        assert!(more.expect("woken") > index);
    });
}

#[test]
fn when_the_leader_is_killed_another_takes_over_with_all_that_was_acknowledged() {
    simulate(1, async || {
        let mut nodes = Nodes::start_as_voters().await;
        let mut users = names("before", 50);
        join_all(users.iter().map(|name| create_user(nodes.system(ANNA), name))).await;
        nodes.kill(ANNA).await;
        let start = Instant::now();
        let leader = nodes.leader_among(&[BERTA, CLARA]).await;
        println!("a leader after {:?}", start.elapsed());
        create_user(leader, "after").await.expect("commits");
        users.insert("after".to_owned());
        assert_eq!(user_names(&leader.linearizable_view().await.expect("leads")), users);
        nodes.run(ANNA).await;
        nodes.until_all_have(&ALL, &users).await;
    });
}

#[test]
fn a_leader_that_is_cut_off_commits_nothing_and_answers_no_read() {
    simulate(1, async || {
        let nodes = Nodes::start_as_voters().await;
        let mut users = names("before", 5);
        join_all(users.iter().map(|name| create_user(nodes.system(ANNA), name))).await;
        nodes.network.isolate(ANNA, [BERTA, CLARA]);
        let start = Instant::now();
        let refused = create_user(nodes.system(ANNA), "never").await.expect_err("cannot commit");
        assert!(matches!(refused.kind(), ErrorKind::Unavailable | ErrorKind::OutcomeUnknown), "{refused}");
        let read = nodes.system(ANNA).linearizable_view().await;
        assert!(
            read.is_err_and(|error| error.kind() == ErrorKind::Unavailable || error.kind() == ErrorKind::NotLeader)
        );
        assert!(start.elapsed() < Duration::from_secs(1), "{:?}", start.elapsed());

        create_users_somewhere(&nodes, &[BERTA, CLARA], ["meanwhile".to_owned()]).await;
        users.insert("meanwhile".to_owned());
        let read = nodes.system(ANNA).linearizable_view().await;
        assert!(read.is_err(), "a stale read");
        nodes.network.heal_all();
        nodes.until_all_have(&ALL, &users).await;
    });
}

/// The peers still count as up, so the proposal is made, but no response arrives.
#[test]
fn a_proposal_whose_majority_goes_away_has_an_unknown_outcome_soon() {
    simulate(1, async || {
        let mut nodes = Nodes::start_as_voters().await;
        nodes.network.set_lost_per_mille(1000);
        let leader = nodes.system(ANNA).clone();
        let proposal = tokio::spawn(async move { create_user(&leader, "open").await });
        tokio::time::sleep(Duration::from_millis(20)).await;
        nodes.kill(BERTA).await;
        nodes.kill(CLARA).await;
        let outcome = tokio::time::timeout(Duration::from_secs(1), proposal).await.expect("in time").expect("ends");
        assert_eq!(outcome.expect_err("no majority").kind(), ErrorKind::OutcomeUnknown);
    });
}

#[test]
fn a_follower_that_does_not_hear_its_leader_disturbs_nobody() {
    simulate(1, async || {
        let nodes = Nodes::start_as_voters().await;
        let term = nodes.system(ANNA).status().term;
        nodes.network.cut(ANNA, CLARA);
        for number in 0..20 {
            create_user(nodes.system(ANNA), &format!("user-{number}")).await.expect("commits");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(nodes.system(ANNA).status().term, term, "its pre-votes are refused by those who hear the leader");
        nodes.network.heal_all();
        nodes.until("Clara follows again", |test| test.users(CLARA).len() == 20).await;
        assert_eq!(nodes.leader().await.status().term, term);
    });
}

/// Nothing else makes a learner call the voters, and a peer that is never called counts as up.
#[test]
fn a_learner_that_hears_no_leader_looks_for_the_voters() {
    simulate(1, async || {
        let nodes = Nodes::start(NetworkOptions::default()).await;
        nodes.make_voters(&[ANNA, BERTA]).await;
        nodes.leader().await.add_learner(CLARA).await.expect("adds");
        let voters = BTreeSet::from([ANNA, BERTA]);
        nodes.until("Clara knows the voters", |test| test.system(CLARA).voters() == voters).await;
        assert!(nodes.system(CLARA).majority_is_up());
        nodes.network.isolate(CLARA, voters.iter().copied());
        assert!(!nodes.system(CLARA).majority_is_up());
        let asked = |voter| nodes.network.calls().get(&(CLARA, voter, Method::PING.0)).map_or(0, |(calls, _)| *calls);
        let before = [asked(ANNA), asked(BERTA)];
        nodes.until("both are asked", |_| asked(ANNA) > before[0] && asked(BERTA) > before[1]).await;
    });
}

#[test]
fn a_follower_behind_the_purged_log_gets_a_snapshot() {
    simulate(1, async || {
        let mut nodes = Nodes::start_as_voters().await;
        nodes.kill(CLARA).await;
        let users = names("user", 1500);
        for some in users.iter().collect::<Vec<_>>().chunks(250) {
            join_all(some.iter().map(|name| create_user(nodes.system(ANNA), name))).await;
        }
        nodes.engine(ANNA).metadata_store().flush().await.expect("flushes");
        nodes.system(ANNA).purge_flushed().await.expect("purges");
        nodes.until("the log is purged", |test| test.system(ANNA).status().purged_index > Some(100)).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let written = nodes.system(ANNA).network.snapshots_sent.load(Ordering::Relaxed);
        assert_eq!(written, 0, "the state was read for a node that is down");
        nodes.run(CLARA).await;
        nodes.until_all_have(&ALL, &users).await;
        let keys = GroupKeys::system();
        nodes.until("same state", |test| test.records(ANNA, &keys) == test.records(CLARA, &keys)).await;
        assert!(nodes.system(CLARA).status().purged_index.is_some(), "the log starts behind the snapshot");
        create_user(nodes.system(ANNA), "after").await.expect("commits");
        nodes.until("it follows on", |test| test.users(CLARA).contains("after")).await;
        for node in ALL {
            let engine = nodes.engine(node);
            let snapshots = engine.environment().fs.list(engine.snapshots_directory()).expect("lists");
            assert!(snapshots.is_empty(), "files are left");
        }
        nodes.kill(CLARA).await;
        nodes.run(CLARA).await;
        nodes.until("also after a kill", |test| test.users(CLARA).len() == 1501).await;
    });
}

/// The snapshot is measured only once, and sent as soon as the follower is back.
#[test]
fn a_snapshot_is_offered_until_a_follower_that_was_away_is_back() {
    simulate(1, async || {
        let mut nodes = Nodes::start(NetworkOptions::default()).await;
        let leader = nodes.system(ANNA).clone();
        create_user(&leader, "early").await.expect("commits");
        leader.purge_through(leader.status().applied_index.expect("has applied"), LIMIT).await.expect("purges");
        let sending = &leader.network.snapshot_permits;
        let held_up = sending.acquire_many(sending.available_permits() as u32).await.expect("is open");
        leader.add_learner(BERTA).await.expect("adds");
        let asked = |test: &Nodes| test.network.calls().contains_key(&(ANNA, BERTA, Method::RAFT_SNAPSHOT_BEGIN.0));
        nodes.until("Berta is asked", asked).await;
        // Berta has responded that she would accept a snapshot. The snapshot is measured after she was killed, and
        // offered until she is back.
        tokio::time::sleep(Duration::from_millis(100)).await;
        nodes.kill(BERTA).await;
        drop(held_up);
        tokio::time::sleep(Duration::from_millis(300)).await;
        nodes.run(BERTA).await;
        nodes.until("Berta has all", |test| test.users(BERTA).len() == 1).await;
        assert_eq!(leader.network.snapshots_sent.load(Ordering::Relaxed), 1);
    });
}

#[test]
fn a_snapshot_is_not_sent_again_because_its_last_answer_was_lost() {
    simulate(1, async || {
        let delay = Duration::from_millis(20);
        let nodes = Nodes::start(NetworkOptions { delay: delay..=delay, ..NetworkOptions::default() }).await;
        let leader = nodes.system(ANNA);
        create_user(leader, "early").await.expect("commits");
        leader.purge_through(leader.status().applied_index.expect("has applied"), LIMIT).await.expect("purges");
        leader.add_learner(BERTA).await.expect("adds");
        let end = (ANNA, BERTA, Method::RAFT_SNAPSHOT_END.0);
        let ends = |test: &Nodes| test.network.calls().get(&end).map_or(0, |(calls, _)| *calls);
        nodes.until("the end is on its way", |test| ends(test) == 1).await;
        nodes.network.cut(BERTA, ANNA);
        nodes.until("Anna asks again", |test| ends(test) > 1).await;
        nodes.network.heal_all();
        nodes.until("Berta has said that she has all", |_| leader.entries_behind(BERTA) == Some(0)).await;
        assert_eq!(nodes.users(BERTA).len(), 1);
        assert_eq!(leader.network.snapshots_sent.load(Ordering::Relaxed), 1);
    });
}

/// If the log were purged during a transfer, the snapshot would be too old when it is installed, and another one would
/// be needed. The leader's disk is nearly full, as when it gives its groups away.
#[test]
fn one_snapshot_is_enough_however_much_is_written_meanwhile() {
    simulate(1, async || {
        let nodes = Nodes::start(NetworkOptions::default()).await;
        nodes.set_free_bytes(ANNA, 2 << 30);
        let leader = nodes.system(ANNA);
        create_user(leader, "early").await.expect("commits");
        let early = leader.status().applied_index.expect("has applied");
        leader.purge_through(early, LIMIT).await.expect("purges");
        let sending = &leader.network.snapshot_permits;
        let held_up = sending.acquire_many(sending.available_permits() as u32).await.expect("is open");
        leader.add_learner(BERTA).await.expect("adds");
        let asked = |test: &Nodes| test.network.calls().contains_key(&(ANNA, BERTA, Method::RAFT_SNAPSHOT_BEGIN.0));
        nodes.until("a snapshot is on its way", asked).await;
        // Write far more entries than the log keeps if no member needs them.
        let late = names("late", 2000);
        for some in late.iter().collect::<Vec<_>>().chunks(250) {
            join_all(some.iter().map(|name| create_user(leader, name))).await;
            nodes.engine(ANNA).metadata_store().flush().await.expect("flushes");
            leader.purge_flushed().await.expect("looks");
        }
        let split = leader.status().applied_index.expect("has applied");
        leader.purge_for_new_members(split, LIMIT).await.expect("waits for the snapshot");
        assert_eq!(leader.status().purged_index, Some(early));
        assert!(leader.is_lagging(BERTA) && leader.is_rebuilding_member());
        drop(held_up);
        nodes.until("Berta has all", |test| test.users(BERTA).len() == 1 + late.len()).await;
        assert_eq!(leader.network.snapshots_sent.load(Ordering::Relaxed), 1);
        nodes.until("Berta has said so", |test| test.system(ANNA).entries_behind(BERTA) == Some(0)).await;
        assert!(!leader.is_lagging(BERTA) && !leader.is_rebuilding_member());
        leader.purge_flushed().await.expect("purges");
        nodes.until("the log is purged", |test| test.system(ANNA).status().purged_index > Some(early)).await;
    });
}

#[test]
fn a_leader_with_little_space_keeps_its_log_only_while_a_snapshot_is_recent() {
    simulate(1, async || {
        let nodes = Nodes::start(NetworkOptions::default()).await;
        let leader = nodes.system(ANNA);
        create_user(leader, "early").await.expect("commits");
        let early = leader.status().applied_index.expect("has applied");
        leader.purge_through(early, LIMIT).await.expect("purges");
        leader.add_learner(BERTA).await.expect("adds");
        nodes.until("Berta has the snapshot", |_| leader.entries_behind(BERTA) == Some(0)).await;
        nodes.set_free_bytes(ANNA, 2 << 30);
        // Berta is up, and takes no entries.
        nodes.set_free_bytes(BERTA, 64 << 20);
        for some in names("late", 2000).iter().collect::<Vec<_>>().chunks(250) {
            join_all(some.iter().map(|name| create_user(leader, name))).await;
        }
        nodes.engine(ANNA).metadata_store().flush().await.expect("flushes");
        leader.purge_flushed().await.expect("looks");
        tokio::time::sleep(Duration::from_mins(10)).await;
        assert_eq!(leader.status().purged_index, Some(early));
        leader.purge_flushed().await.expect("purges");
        nodes.until("the log is purged", |_| leader.status().purged_index > Some(early)).await;
    });
}

#[test]
fn a_postponed_purge_is_completed_after_the_leader_has_stepped_down() {
    simulate(1, async || {
        let nodes = Nodes::start_as_voters().await;
        let anna = nodes.system(ANNA);
        nodes.until("Clara has all", |_| anna.entries_behind(CLARA) == Some(0)).await;
        nodes.network.isolate(CLARA, [ANNA, BERTA]);
        create_user(anna, "late").await.expect("commits with Berta");
        let last = anna.status().last_log_index.expect("has a log");
        let postponed = anna.purge_through(last, Duration::from_millis(50)).await;
        assert_eq!(postponed.expect_err("the entry is in flight to Clara").kind(), ErrorKind::Unavailable);
        anna.transfer_leader(BERTA, LIMIT).await.expect("hands over");
        assert!(anna.status().purged_index < Some(last), "the append to Clara ended before the hand-over");
        anna.purge_through(last, LIMIT).await.expect("purges");
    });
}

#[test]
fn all_three_are_killed_and_start_again_with_everything() {
    simulate(1, async || {
        let mut nodes = Nodes::start_as_voters().await;
        let mut users = names("user", 100);
        join_all(users.iter().map(|name| create_user(nodes.system(ANNA), name))).await;
        for node in ALL {
            nodes.kill(node).await;
        }
        for node in ALL {
            nodes.run(node).await;
        }
        create_users_somewhere(&nodes, &ALL, ["after".to_owned()]).await;
        users.insert("after".to_owned());
        nodes.until_all_have(&ALL, &users).await;
        assert_eq!(nodes.leader().await.voters(), BTreeSet::from(ALL));
    });
}

#[test]
fn a_voter_leaves_and_another_leaves_and_the_last_reads_alone() {
    simulate(1, async || {
        let nodes = Nodes::start_as_voters().await;
        let leader = nodes.system(ANNA);
        leader.change_voters(BTreeSet::from([ANNA, BERTA])).await.expect("removes one");
        create_user(leader, "two").await.expect("commits");
        leader.change_voters(BTreeSet::from([ANNA])).await.expect("removes another");
        create_user(leader, "one").await.expect("commits");
        nodes.network.isolate(ANNA, [BERTA, CLARA]);
        let view = leader.linearizable_view().await.expect("asks nobody");
        assert_eq!(user_names(&view), BTreeSet::from(["one".to_owned(), "two".to_owned()]));
        assert!(leader.voters() == BTreeSet::from([ANNA]) && leader.members_are_settled());
    });
}

#[test]
fn a_leader_that_leaves_hands_over() {
    simulate(1, async || {
        let nodes = Nodes::start_as_voters().await;
        nodes.system(ANNA).change_voters(BTreeSet::from([BERTA, CLARA])).await.expect("removes itself");
        create_users_somewhere(&nodes, &[BERTA, CLARA], ["after".to_owned()]).await;
        assert_eq!(nodes.leader_among(&[BERTA, CLARA]).await.voters(), BTreeSet::from([BERTA, CLARA]));
        nodes.until("Anna has stopped leading", |test| !test.system(ANNA).is_leader()).await;
    });
}

#[test]
fn leadership_goes_where_it_is_sent() {
    simulate(1, async || {
        let nodes = Nodes::start_as_voters().await;
        for (from, to) in [(ANNA, CLARA), (CLARA, BERTA), (BERTA, ANNA)] {
            let start = Instant::now();
            nodes.system(from).transfer_leader(to, LIMIT).await.expect("hands over");
            println!("from {} to {} in {:?}", from.0, to.0, start.elapsed());
            nodes.until("it leads", |test| test.system(to).is_leader()).await;
            create_users_somewhere(&nodes, &[to], [format!("of-{}", to.0)]).await;
        }
        assert_eq!(nodes.users(ANNA).len(), 3);
    });
}

#[test]
fn a_follower_knows_when_it_is_joining_overdue_or_leaving() {
    simulate(1, async || {
        let nodes = Nodes::start_as_voters().await;
        let map = PartitionMap::even(4);
        nodes.groups(ANNA).bootstrap_all(&map).await.expect("founds");
        let at_anna = nodes.groups(ANNA).get(GroupId(1)).expect("open");
        let keys = GroupKeys::for_owner_group(GroupId(1), &map);
        let at_berta = nodes.groups(BERTA).open_member(keys).await.expect("opens");
        at_anna.add_learner(BERTA).await.expect("adds");
        nodes.until("Berta is up to date", |_| at_berta.applied_index() == at_anna.applied_index()).await;
        assert!(at_berta.is_joining() && !at_berta.is_leaving() && !at_berta.is_overdue());

        at_berta.record_overdue(at_berta.applied_index().expect("has entries") + 1);
        assert!(at_berta.is_overdue());
        at_anna.change_voters(BTreeSet::from([ANNA, BERTA])).await.expect("promotes");
        nodes.until("the entry has arrived", |_| !at_berta.is_overdue()).await;
        assert!(!at_berta.is_joining() && !at_berta.is_leaving());

        at_anna.change_voters(BTreeSet::from([ANNA])).await.expect("removes");
        nodes.until("she knows that she leaves", |_| at_berta.is_leaving()).await;
        assert!(!at_berta.is_catching_up() && !at_anna.is_leaving());
    });
}

/// One of two voters may take over alone, if its log says that the other cannot have committed anything without it.
#[test]
fn a_third_voter_is_added_only_with_both_old_voters() {
    simulate(1, async || {
        let mut nodes = Nodes::start_as_voters().await;
        let leader = nodes.leader().await.clone();
        let others: Vec<_> = ALL.into_iter().filter(|node| *node != leader.node).collect();
        leader.change_voters(BTreeSet::from([leader.node, others[0]])).await.expect("removes");
        leader.add_learner(others[1]).await.expect("adds");
        nodes.kill(others[0]).await;
        let _ = tokio::time::timeout(LIMIT, leader.change_voters(BTreeSet::from(ALL))).await;
        assert_eq!(leader.membership().await.expect("runs").membership().get_joint_config().len(), 2);
        assert!(!leader.members_are_settled());
    });
}

#[test]
fn a_group_is_retired_and_comes_back() {
    simulate(1, async || {
        let mut nodes = Nodes::start_as_voters().await;
        let map = PartitionMap::even(4);
        let keys = || GroupKeys::for_owner_group(GroupId(1), &map);
        nodes.groups(ANNA).bootstrap_all(&map).await.expect("founds");
        let at_anna = nodes.groups(ANNA).get(GroupId(1)).expect("open");
        let at_berta = nodes.groups(BERTA).open_member(keys()).await.expect("opens");
        assert!(at_berta.is_catching_up() && !at_anna.is_catching_up(), "her reads go to Anna");
        at_anna.add_learner(BERTA).await.expect("adds");
        nodes.until("Berta follows", |_| at_anna.entries_behind(BERTA) == Some(0)).await;
        nodes.until("she has caught up", |_| !at_berta.is_catching_up()).await;
        assert!(!nodes.records(BERTA, &keys()).is_empty());
        at_anna.change_voters(BTreeSet::from([ANNA, BERTA])).await.expect("promotes");
        at_anna.change_voters(BTreeSet::from([ANNA])).await.expect("removes");

        // A crash during the retirement leaves the state without its log.
        nodes.engine(BERTA).log_store().forget(1, None).await.expect("forgets");
        assert!(nodes.groups(BERTA).has_leftovers(GroupId(1)).await.expect("looks"));
        nodes.groups(BERTA).retire(keys()).await.expect("retires");
        assert!(!nodes.groups(BERTA).has_leftovers(GroupId(1)).await.expect("looks"));
        assert!(nodes.groups(BERTA).find(GroupId(1)).is_none());
        assert!(nodes.records(BERTA, &keys()).is_empty());
        let log = nodes.engine(BERTA).log_store().state(1).expect("state");
        assert!(matches!(log, LogState { first: None, last: None, purged: None, committed: None, .. }), "{log:?}");
        assert!(at_berta.propose(bytes::Bytes::new()).await.is_err(), "callers that still hold it get errors");
        assert!(at_berta.local_view().is_err(), "and no state without records");
        nodes.groups(BERTA).retire(keys()).await.expect("once more, after a crash in between");

        drop(at_berta);
        nodes.kill(BERTA).await;
        nodes.run(BERTA).await;
        let at_berta = nodes.groups(BERTA).open_member(keys()).await.expect("opens again");
        at_anna.add_learner(BERTA).await.expect("adds");
        at_anna.change_voters(BTreeSet::from([ANNA, BERTA])).await.expect("promotes");
        let index = at_anna.read_index().await.expect("leads");
        at_berta.wait_applied(index, LIMIT).await.expect("catches up");
    });
}

/// A replica can lag so far behind that it still counts former voters. A node that has left the group and deleted its
/// log must not help to elect it.
#[test]
fn a_voter_that_left_and_rejoined_votes_for_no_shorter_log() {
    simulate(1, async || {
        let mut nodes = Nodes::start_as_voters().await;
        let map = PartitionMap::even(4);
        let keys = || GroupKeys::for_owner_group(GroupId(1), &map);
        nodes.groups(ANNA).bootstrap_all(&map).await.expect("founds");
        let at_anna = nodes.groups(ANNA).get(GroupId(1)).expect("open");
        nodes.groups(BERTA).open_member(keys()).await.expect("opens");
        at_anna.add_learner(BERTA).await.expect("adds");
        at_anna.change_voters(BTreeSet::from([ANNA, BERTA])).await.expect("promotes");
        let had = nodes.engine(BERTA).log_store().state(1).expect("state").last.expect("has entries");
        at_anna.change_voters(BTreeSet::from([ANNA])).await.expect("removes");
        nodes.groups(BERTA).retire(keys()).await.expect("retires");
        nodes.kill(BERTA).await;
        nodes.run(BERTA).await;
        nodes.groups(BERTA).open_member(keys()).await.expect("opens again");

        for method in [Method::RAFT_PRE_VOTE, Method::RAFT_VOTE] {
            for (last, is_owed_more) in [(None, true), (Some(log_id(1, had - 1)), true), (Some(log_id(9, 1)), false)] {
                let request = VoteRequest {
                    vote: Vote { leader_id: LeaderId { term: 10, node_id: CLARA.0 }, committed: false },
                    last_log_id: last,
                    leadership_transfer_from: None,
                };
                let message = VoteMessage::new(GroupId(1), request).to_bytes();
                let answer =
                    nodes.network.peers(CLARA).call(BERTA, method, vec![message], LIMIT).await.expect("answers");
                let VoteAnswer(answer) = VoteAnswer::from_bytes(&answer).expect("is an answer");
                // The only log position that the node can report is the one that it had when it left.
                assert_eq!(answer.last_log_id.is_some(), is_owed_more, "{method:?} {last:?}");
                assert!(!(answer.vote_granted && is_owed_more), "{method:?} {last:?}");
            }
        }
    });
}

fn log_id(term: u64, index: u64) -> LogId {
    LogId { leader_id: LeaderId { term, node_id: ANNA.0 }, index }
}

#[test]
fn on_a_bad_network_the_nodes_still_agree() {
    simulate(1, async || {
        let delay = Duration::ZERO..=Duration::from_millis(5);
        let nodes = Nodes::start(NetworkOptions { seed: 11, delay, ..NetworkOptions::default() }).await;
        nodes.make_voters(&ALL).await;
        nodes.network.set_lost_per_mille(30);
        let users = names("user", 60);
        create_users_somewhere(&nodes, &ALL, users.clone()).await;
        nodes.network.set_lost_per_mille(0);
        nodes.until_all_have(&ALL, &users).await;
        let keys = GroupKeys::system();
        for node in [BERTA, CLARA] {
            nodes.until("same state", |test| test.records(ANNA, &keys) == test.records(node, &keys)).await;
        }
    });
}

#[test]
fn an_idle_group_keeps_its_leader() {
    simulate(1, async || {
        let nodes = Nodes::start_as_voters().await;
        create_user(nodes.system(ANNA), "before").await.expect("commits");
        let term = nodes.system(ANNA).status().term;
        // Wait for ten times the longest election timeout.
        tokio::time::sleep(Duration::from_secs(3)).await;
        for node in ALL {
            assert_eq!((nodes.system(node).status().term, nodes.system(node).leader_hint()), (term, Some(ANNA)));
        }
        create_user(nodes.system(ANNA), "after").await.expect("commits");
    });
}

#[test]
fn a_follower_of_an_idle_group_learns_what_was_committed_while_it_was_away() {
    simulate(1, async || {
        let mut nodes = Nodes::start_as_voters().await;
        let users = names("user", 20);
        join_all(users.iter().map(|name| create_user(nodes.system(ANNA), name))).await;
        nodes.until_all_have(&ALL, &users).await;
        nodes.kill(BERTA).await;
        nodes.run(BERTA).await;
        // Nothing else is proposed, so only heartbeats tell Berta what is committed.
        nodes.until_all_have(&ALL, &users).await;
    });
}

#[test]
fn a_leader_that_transferred_leadership_to_a_dead_node_is_replaced() {
    simulate(1, async || {
        let mut nodes = Nodes::start_as_voters().await;
        nodes.kill(CLARA).await;
        let sent = nodes.system(ANNA).transfer_leader(CLARA, Duration::from_millis(100)).await;
        assert_eq!(sent.expect_err("she is not there").kind(), ErrorKind::Unavailable);
        create_users_somewhere(&nodes, &[ANNA, BERTA], ["after".to_owned()]).await;
        nodes.until("both have it", |test| [ANNA, BERTA].iter().all(|node| test.users(*node).len() == 1)).await;
    });
}
