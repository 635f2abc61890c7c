//! Two machines cannot reach each other, and both reach all others. Both still read and write every group.

use std::time::Duration;

use tokio::time::sleep;

use super::{Machines, disks_of, machine_of};
use crate::client::Route;
use crate::id::{NodeId, UserId};
use crate::metadata::command::Change;
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::metadata::view::MetadataView;
use crate::metadata::{account, bucket};
use crate::peer::Method;
use crate::testing::{create_user, simulate, until};

impl Machines {
    fn system_leader(&self) -> NodeId {
        let [leader] = self.leaders()[..] else { panic!("the leaders are {:?}", self.leaders()) };
        leader
    }

    fn owner_leader(&self) -> NodeId {
        let leads = |disk: &NodeId| {
            let cluster = self.on(*disk);
            let group = cluster.metadata().group_of(UserId::ROOT.owner_key());
            cluster.groups().find(group).is_some_and(|replica| replica.is_leader())
        };
        self.running.keys().copied().find(leads).expect("the group has a leader")
    }

    /// Breaks the link between `machine` and the machine of `leader`, and waits until all replicas have noticed that.
    async fn break_link(&self, machine: u64, leader: NodeId) {
        for disk in disks_of(machine) {
            self.network.isolate(disk, disks_of(machine_of(leader)));
        }
        sleep(Duration::from_secs(5)).await;
    }

    /// Writes to the system group and to root's group through each disk, and reads the changes on all disks.
    async fn check_all_serve(&mut self) {
        let owner = UserId::ROOT.owner_key();
        for (disk, cluster) in &self.running {
            let name = format!("round{}-disk{}", self.users, disk.0);
            create_user(cluster, &name).await;
            let change = OwnerChange::create_bucket(name.clone(), String::new());
            let created = cluster.metadata().commit(Change::Owner { owner, change }).await.unwrap();
            assert!(matches!(created, Outcome::BucketCreated { .. }), "{created:?} through {disk:?}");
            for (reader, cluster) in &self.running {
                let name = name.clone();
                let find = move |view: &dyn MetadataView| bucket::query::bucket(view, owner, &name);
                assert!(cluster.metadata().read(Route::Owner(owner), find).await.unwrap().is_some(), "{reader:?}");
            }
        }
        self.check_all_follow().await;
        // Jobs and the master key rely on the machine's own copy.
        let name = format!("user{}", self.users);
        for (disk, cluster) in &self.running {
            until(&format!("the own copy of {disk:?} has {name}"), async || {
                let users = cluster.metadata().read_own_copy(|view| account::query::users(view)).await.unwrap();
                users.iter().any(|user| user.name == name)
            })
            .await;
        }
    }

    fn relayed_proposals(&self) -> u64 {
        self.calls(Method::RELAY_PROPOSAL).values().sum()
    }

    /// Cuts each of these machines off from each leader in turn.
    async fn check_broken_links(&mut self, machines: &[u64]) {
        for find_leader in [Self::system_leader, Self::owner_leader] {
            for &machine in machines {
                let leader = find_leader(self);
                if machine == machine_of(leader) {
                    continue;
                }
                self.break_link(machine, leader).await;
                let relayed = self.relayed_proposals();
                self.check_all_serve().await;
                assert!(self.relayed_proposals() > relayed, "machine {machine} has not used a relay to {leader:?}");

                self.network.heal_all();
                sleep(Duration::from_secs(5)).await;
                let relayed = self.relayed_proposals();
                self.check_all_serve().await;
                assert_eq!(self.relayed_proposals(), relayed, "machine {machine} still uses a relay");
            }
        }
    }
}

#[test]
fn a_voter_that_is_cut_off_from_a_leader_reads_and_writes_through_another_voter() {
    simulate(1, async || {
        let mut machines = Machines::start(3).await;
        sleep(Duration::from_secs(60)).await;
        machines.check_broken_links(&[1, 2, 3]).await;
        assert!(machines.running.keys().all(|disk| !machines.own_replica(*disk).uses_feed()));
    });
}

#[test]
fn with_the_feed_any_machine_that_is_cut_off_from_a_leader_reads_and_writes_through_a_voter() {
    simulate(2, async || {
        let mut machines = Machines::start(5).await;
        machines.wait_for_feed().await;
        sleep(Duration::from_secs(60)).await;
        machines.check_broken_links(&[1, 2, 5]).await;
    });
}
