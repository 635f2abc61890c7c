//! A recovery continues the system group from a replica without a vote, if the surviving voter is behind it.

use super::*;
use crate::recovery::{self, DiskReport};

#[test]
fn a_learner_that_is_ahead_of_the_last_voter_continues_the_system_group() {
    recover_from_a_replica_without_a_vote(FEED_MACHINES_MIN - 1);
}

#[test]
fn a_fed_replica_that_is_ahead_of_the_last_voter_continues_the_system_group() {
    recover_from_a_replica_without_a_vote(FEED_MACHINES_MIN + 1);
}

fn recover_from_a_replica_without_a_vote(count: u64) {
    simulate(14, async move || {
        let mut machines = Machines::start(count).await;
        if count >= FEED_MACHINES_MIN {
            machines.wait_for_feed().await;
        }
        machines.kill_machine(VOTER_MACHINES).await;
        sleep(Duration::from_secs(5)).await;
        // The voter that is down misses this user.
        machines.check_all_follow().await;
        for machine in (1..=count).filter(|machine| *machine != VOTER_MACHINES) {
            machines.kill_machine(machine).await;
        }

        let remaining: Vec<NodeId> = (VOTER_MACHINES..=count).flat_map(disks_of).collect();
        let mut engines = Vec::new();
        let mut reports = Vec::new();
        for disk in &remaining {
            let engine = machines.open_engine(*disk).await;
            // Each simulated disk has a cluster id of its own.
            reports.push(DiskReport { cluster: String::new(), ..DiskReport::read(&engine, *disk).await.unwrap() });
            engines.push(engine);
        }
        let lost = (1..VOTER_MACHINES).flat_map(disks_of).map(|disk| disk.0).collect();
        let plan = recovery::plan(&reports, &lost).unwrap();
        let system = plan.takeovers.iter().find(|takeover| takeover.group == GroupId::SYSTEM.0).unwrap();
        assert!(machine_of(NodeId(system.node)) > VOTER_MACHINES, "{plan:?}");
        for (disk, engine) in remaining.iter().zip(engines) {
            recovery::apply_with_loss(&plan, *disk, &engine).await.unwrap();
            engine.close().await.unwrap();
        }

        machines.run(&remaining).await;
        for (disk, cluster) in &machines.running {
            assert!(user_names(cluster).await.contains(&"user1".to_owned()), "{disk:?}");
        }
        machines.check_all_follow().await;
    });
}
