//! A machine and the leader of the system group find each other although an address book is outdated.

use super::*;
use crate::peer::PeerEntry;

impl Machines {
    /// Returns what the address book of a running disk has now.
    fn addresses(&self) -> BTreeMap<NodeId, PeerEntry> {
        let placement = self.any().placement();
        let records = placement.nodes.values();
        records
            .map(|record| (record.node, PeerEntry { address: record.peer_address.clone(), disk: record.disk }))
            .collect()
    }

    /// Sets the addresses with which a machine starts, and makes the network honour them.
    fn save_addresses(&mut self, machine: u64, addresses: &BTreeMap<NodeId, PeerEntry>) {
        for disk in disks_of(machine) {
            let book = AddressBook::new(addresses.clone());
            self.network.use_address_book(disk, book.clone());
            self.books.insert(disk, book);
        }
    }

    /// Gives all running disks a new address.
    async fn move_all(&self, domain: &str) {
        for disk in self.running.keys().copied() {
            let peer = format!("node{}.{domain}:9002", disk.0);
            self.network.set_address(disk, peer.clone());
            let addresses = NodeAddresses { peer, ..new_node(disk).addresses };
            let update = NodeUpdate { addresses: Some(addresses), ..NodeUpdate::default() };
            self.commit(SystemChange::UpdateNode { node: disk, update }).await;
        }
        sleep(Duration::from_secs(1)).await;
    }

    /// Gives a machine that is down a new address, which only its announcement tells the running disks.
    fn move_unnoticed(&mut self, machine: u64, peer: &str) {
        for (disk, cluster) in &self.running {
            self.network.use_address_book(*disk, cluster.inner.addresses.clone());
        }
        self.save_addresses(machine, &self.addresses());
        for node in disks_of(machine) {
            self.network.set_address(node, peer.to_owned());
            let NewNode { disk, addresses, release, .. } = new_node(node);
            let addresses = NodeAddresses { peer: peer.to_owned(), ..addresses };
            self.announcements.insert(node, Announcement { disk, addresses, release });
        }
    }
}

#[test]
fn a_machine_starts_although_the_leader_has_joined_while_it_was_down() {
    simulate(11, async || {
        let mut machines = Machines::start(VOTER_MACHINES).await;
        // The first of these machines is a learner, and the second is fed.
        for machine in [FEED_MACHINES_MIN - 1, FEED_MACHINES_MIN] {
            machines.add(machine).await;
            sleep(Duration::from_secs(5)).await;
            machines.kill_machine(machine).await;
            let leading = machine_of(machines.leaders()[0]);
            let mut addresses = machines.addresses();
            addresses.retain(|disk, _| machine_of(*disk) != leading);
            machines.save_addresses(machine, &addresses);
            machines.run(&disks_of(machine)).await;
            machines.check_all_follow().await;
        }
    });
}

#[test]
fn a_machine_joins_a_cluster_with_the_feed_although_its_founder_is_down() {
    simulate(14, async || {
        let mut machines = Machines::start(FEED_MACHINES_MIN).await;
        machines.kill_machine(machine_of(FIRST)).await;
        sleep(Duration::from_secs(5)).await;
        let new = FEED_MACHINES_MIN + 1;
        machines.save_addresses(new, &machines.addresses());
        machines.add(new).await;
        machines.check_all_follow().await;
    });
}

#[test]
fn a_running_machine_admits_a_leader_that_has_joined_while_it_was_cut_off() {
    simulate(13, async || {
        let mut machines = Machines::start(4).await;
        sleep(Duration::from_secs(5)).await;
        let leading = machine_of(machines.leaders()[0]);
        let mut addresses = machines.addresses();
        machines.kill_machine(4).await;
        machines.save_addresses(4, &addresses);
        machines.run(&disks_of(4)).await;
        sleep(Duration::from_secs(5)).await;
        addresses.retain(|disk, _| machine_of(*disk) != leading);
        disks_of(4).iter().for_each(|disk| machines.books[disk].replace(addresses.clone()));
        sleep(Duration::from_secs(10)).await;
        machines.check_all_follow().await;
    });
}

#[test]
fn a_machine_starts_although_all_others_have_moved_while_it_was_down() {
    simulate(12, async || {
        let mut machines = Machines::start(4).await;
        machines.kill_machine(4).await;
        let outdated = machines.addresses();
        machines.move_all("first.example").await;
        machines.save_addresses(4, &outdated);
        machines.run(&disks_of(4)).await;
        machines.check_all_follow().await;

        // An old replica does not overwrite newer addresses, even if nobody answers at them.
        machines.kill_machine(4).await;
        machines.move_all("second.example").await;
        let current = machines.addresses();
        machines.save_addresses(4, &current);
        let disks = disks_of(4);
        for disk in disks {
            machines.network.isolate(disk, machines.running.keys().copied());
        }
        let network = machines.network.clone();
        let changes = machines.books[&disks[0]].subscribe();
        let heal = async {
            sleep(Duration::from_secs(4)).await;
            assert_eq!(*changes.borrow(), current);
            network.heal_all();
        };
        tokio::join!(machines.run(&disks), heal);
    });
}

/// A disk that lacks no entry can read although nobody can call it, so its start does not wait for the announcement.
#[test]
fn a_disk_announces_its_new_address_even_after_it_has_started() {
    simulate(15, async || {
        let mut machines = Machines::start(4).await;
        sleep(Duration::from_secs(15)).await;
        let disks = disks_of(4);
        for disk in disks {
            machines.on(disk).engine().metadata_store().flush().await.unwrap();
        }
        machines.kill_machine(4).await;
        machines.move_unnoticed(4, "new.example:9002");
        // The first announcement fails, and a read is retried sooner.
        for disk in disks {
            machines.network.isolate(disk, machines.running.keys().copied());
        }
        let network = machines.network.clone();
        let heal = async {
            sleep(Duration::from_millis(100)).await;
            network.heal_all();
        };
        tokio::join!(machines.run(&disks), heal);
        assert_ne!(machines.addresses()[&disks[0]].address, "new.example:9002", "the start has waited");
        machines.check_all_follow().await;
        assert!(disks.iter().all(|disk| machines.addresses()[disk].address == "new.example:9002"));
    });
}

#[test]
fn a_disk_takes_back_its_address_from_a_late_announcement_of_an_earlier_start() {
    simulate(16, async || {
        let mut machines = Machines::start(4).await;
        let [node, _] = disks_of(4);
        machines.kill_machine(4).await;
        machines.move_unnoticed(4, "new.example:9002");
        machines.run(&disks_of(4)).await;
        sleep(Duration::from_secs(10)).await;
        let update = NodeUpdate { addresses: Some(new_node(node).addresses), ..NodeUpdate::default() };
        machines.commit(SystemChange::UpdateNode { node, update }).await;
        sleep(Duration::from_secs(15)).await;
        assert_eq!(machines.addresses()[&node].address, "new.example:9002");
        machines.check_all_follow().await;
    });
}

#[test]
fn a_voter_admits_another_that_has_joined_while_it_was_down_although_there_is_no_leader_without_them() {
    simulate(17, async || {
        let mut machines = Machines::start(VOTER_MACHINES).await;
        let mut addresses = machines.addresses();
        addresses.retain(|disk, _| machine_of(*disk) != 3);
        machines.kill_machine(2).await;
        machines.check_all_follow().await;
        let placement = machines.any().placement();
        let voter = placement.voters(GroupId::SYSTEM).iter().find(|voter| machine_of(**voter) == 1);
        machines.kill(*voter.unwrap()).await;
        machines.save_addresses(2, &addresses);
        machines.run(&disks_of(2)).await;
        machines.check_all_follow().await;
    });
}

#[test]
fn voters_that_have_all_moved_find_each_other_through_a_machine_that_has_not() {
    simulate(18, async || {
        let mut machines = Machines::start(4).await;
        sleep(Duration::from_secs(5)).await;
        for machine in 1..=VOTER_MACHINES {
            machines.kill_machine(machine).await;
        }
        for machine in 1..=VOTER_MACHINES {
            machines.move_unnoticed(machine, &format!("machine{machine}.example:9002"));
        }
        machines.run(&(1..=VOTER_MACHINES).flat_map(disks_of).collect::<Vec<_>>()).await;
        machines.check_all_follow().await;
    });
}
