//! A cluster for tests: starting it, adding and removing nodes, waiting for a state.

use std::path::PathBuf;
use std::sync::Arc;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use crate::alarms::alarms;
use crate::member::{FleetOptions, Member, Site};
use crate::network::Network;

/// The limit for any wait. Joining, electing and moving all groups takes seconds, but longer on a busy machine.
pub const WAIT_MAX: Duration = Duration::from_secs(240);
const POLL: Duration = Duration::from_millis(250);

pub struct Fleet {
    // Declared first, so that processes end before their network.
    pub members: Vec<Member>,
    pub network: Option<Arc<Network>>,
    /// The last node number. Numbers are never reused.
    joined: usize,
    options: FleetOptions,
    directory: TempDir,
}

impl Fleet {
    /// Starts a cluster of one node.
    pub fn bootstrap(options: FleetOptions) -> Self {
        Self::bootstrap_in(Network::new().map(Arc::new), options)
    }

    /// Starts a cluster of one node whose network cannot be cut, which needs no privileges.
    pub fn bootstrap_on_loopback(options: FleetOptions) -> Self {
        Self::bootstrap_in(None, options)
    }

    /// Starts another cluster of one node, which `other` can reach.
    pub fn bootstrap_beside(other: &Self, options: FleetOptions) -> Self {
        Self::bootstrap_in(other.network.clone(), options)
    }

    fn bootstrap_in(network: Option<Arc<Network>>, options: FleetOptions) -> Self {
        let joined = network.as_ref().map_or(0, |network| network.last_node());
        let mut fleet = Self { members: Vec::new(), network, joined, options, directory: TempDir::new().unwrap() };
        let mut first = fleet.new_member(options);
        first.start(None);
        fleet.members.push(first);
        fleet
    }

    pub fn three_nodes(options: FleetOptions) -> Self {
        Self::bootstrap(options).grown_to_three()
    }

    /// Grows a cluster of one node to three nodes. Returns when every group has its replicas.
    pub fn grown_to_three(mut self) -> Self {
        (1..3).for_each(|_| self.join());
        self.wait_until_settled();
        self
    }

    /// Adds a node.
    pub fn join(&mut self) {
        let member = self.new_member(self.options);
        self.join_with(member, &["token", "create"]);
    }

    pub fn join_in(&mut self, zone: &str) {
        let member = self.new_member(self.options);
        self.join_with(member, &["token", "create", "--zone", zone]);
    }

    /// Adds a machine that has only a metadata disk.
    pub fn join_tiebreaker(&mut self) {
        let mut member = self.new_member(FleetOptions { disks: 1, ..self.options });
        member.is_tiebreaker = true;
        self.join_with(member, &["token", "create"]);
    }

    fn join_with(&mut self, mut member: Member, token_command: &[&str]) {
        let created = self.admin(token_command);
        member.start(Some((created["join"].as_str().unwrap(), created["token"].as_str().unwrap())));
        self.members.push(member);
    }

    fn new_member(&mut self, options: FleetOptions) -> Member {
        self.joined += 1;
        let directory = self.directory.path().to_path_buf();
        Member::new(self.joined, Site { directory, network: self.network.clone(), options })
    }

    pub fn numbers(&self) -> Vec<usize> {
        self.members.iter().map(|member| member.number).collect()
    }

    pub fn member(&mut self, number: usize) -> &mut Member {
        self.members.iter_mut().find(|member| member.number == number).unwrap()
    }

    /// Runs an admin command through the first member that answers.
    pub fn admin(&self, arguments: &[&str]) -> Value {
        let begun = Instant::now();
        loop {
            let mut errors = Vec::new();
            for member in self.members.iter().filter(|member| member.is_running() && !member.is_paused) {
                match member.admin(arguments) {
                    Ok(answer) => return answer,
                    Err(error) => errors.push(error),
                }
            }
            assert!(begun.elapsed() < WAIT_MAX, "no answer to {arguments:?}: {errors:?}");
            sleep(POLL);
        }
    }

    /// Waits until no group or volume moves, every owner group has all its voters, and as many disks may fail as the
    /// cluster tolerates by default.
    pub fn wait_until_settled(&self) {
        let machines = self.members.len();
        let disks = if machines < 3 { self.options.disks } else { machines * self.options.disks.min(2) };
        let failures: u64 = if disks < 6 { 1 } else { 2 };
        let voters = 2 * failures as usize + 1;
        self.wait(&format!("every group has {voters} voters and none moves"), |status| {
            let mut owners = groups(status).filter(|group| group["id"] != 0);
            status["moves"]["groups_left"] == 0
                && owners.all(|group| group["voters"].as_array().unwrap().len() == voters)
        });
        // Volumes move independently of the groups.
        self.wait_for(&format!("{failures} disks may fail and no volume moves"), &["status"], |status| {
            let safety = &status["safety"];
            safety["disks_may_fail"].as_u64() >= Some(failures) && safety["volumes_moving"] == 0
        });
    }

    pub fn wait_until_available(&self) {
        self.wait("every group is available", |status| {
            groups(status).all(|group| group["available"] == true)
                && status["nodes"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .all(|node| node["state"] == "removed" || node["up"] == true)
        });
    }

    /// Drains a node, which may be dead, and waits until it is empty.
    pub fn drain(&mut self, number: usize) {
        self.admin(&["node", "drain", &number.to_string()]);
        self.wait(&format!("node {number} is empty"), |status| {
            let node = status["nodes"].as_array().unwrap().iter().find(|node| node["id"] == number).unwrap();
            node["groups"] == 0 && node["groups_to_come"] == 0 && status["moves"]["groups_left"] == 0
        });
    }

    /// Returns the groups with their numbers of users, once all members report the same. A member that was down may
    /// briefly report the users of a group before a split.
    pub fn groups(&self) -> Vec<(u64, u64)> {
        let begun = Instant::now();
        loop {
            let awake = self.members.iter().filter(|member| member.is_running() && !member.is_paused);
            let counts: Vec<_> = awake.map(counted_groups).collect();
            if let Some(Some(first)) = counts.first()
                && counts.iter().all(|count| count.as_ref() == Some(first))
            {
                return first.clone();
            }
            assert!(begun.elapsed() < WAIT_MAX, "members report different numbers of users: {counts:?}");
            sleep(POLL);
        }
    }

    /// Returns the index of the member that leads the group with most users, or `None` if it has no leader. Only
    /// correct while no member has been removed.
    pub fn leader(&self) -> Option<usize> {
        let list = self.admin(&["group", "list"]);
        let largest = list["groups"].as_array().unwrap().iter().max_by_key(|group| group["users"].as_u64());
        Some(largest?["leader"].as_u64()? as usize - 1)
    }

    /// Starts a split through one node, which may fail during the split. `groups` shows the result.
    pub fn begin_split(&self, group: u64, through: usize) {
        let mut command = self.members[through].admin_command(&["group", "split", &group.to_string()]);
        std::thread::spawn(move || command.output());
    }

    pub fn wait_until_split(&self, group: u64, count: usize) {
        let begun = Instant::now();
        let mut answer = None;
        while self.groups().len() < count {
            assert!(begun.elapsed() < WAIT_MAX, "group {group} is not split: {answer:?}");
            // The request is refused while the split is running.
            answer = Some(self.members[0].admin(&["group", "split", &group.to_string()]));
            sleep(POLL);
        }
    }

    /// Removes an empty node from the cluster and kills it.
    pub fn remove(&mut self, number: usize) {
        self.admin(&["node", "remove", &number.to_string()]);
        self.member(number).kill();
        self.members.retain(|member| member.number != number);
    }

    pub fn wait(&self, what: &str, is_so: impl Fn(&Value) -> bool) {
        self.wait_for(what, &["cluster", "status"], is_so);
    }

    /// Repeats an admin command until `is_so` accepts its answer.
    pub fn wait_for(&self, what: &str, arguments: &[&str], is_so: impl Fn(&Value) -> bool) {
        let begun = Instant::now();
        loop {
            let status = self.admin(arguments);
            if is_so(&status) {
                return;
            }
            assert!(begun.elapsed() < WAIT_MAX, "not reached within {WAIT_MAX:?}: {what}\n{status:#}");
            sleep(POLL);
        }
    }

    /// Cuts the connections between both clusters. Does nothing without a test network.
    pub fn cut_off(&self, other: &Self) {
        for (here, there) in self.members.iter().flat_map(|here| other.members.iter().map(move |there| (here, there))) {
            self.cut(here.number, there.number);
            self.cut(there.number, here.number);
        }
    }

    /// Drops packets from one node to another. Does nothing without a test network.
    pub fn cut(&self, from: usize, to: usize) {
        if let Some(network) = &self.network {
            network.cut(from, to);
        }
    }

    /// Ends all faults: restores connections, disk space and clocks, and starts members that are down.
    pub fn heal(&mut self) {
        if let Some(network) = &self.network {
            network.heal();
        }
        self.members.iter_mut().for_each(Member::heal);
        // Start all at once, because a node is ready only when a majority is up.
        scope(|scope| {
            for member in self.members.iter_mut().filter(|member| !member.is_running()) {
                scope.spawn(move || member.start(None));
            }
        });
    }

    /// Checks the logs of all members, including removed ones.
    pub fn assert_no_alarms(&self) {
        let found: Vec<String> = self
            .logs()
            .flat_map(|path| {
                let log = std::fs::read_to_string(&path).unwrap();
                alarms(&log).map(|line| format!("{}: {line}", path.display())).collect::<Vec<_>>()
            })
            .collect();
        assert!(found.is_empty(), "{} alarms:\n{}", found.len(), found[..found.len().min(40)].join("\n"));
    }

    fn logs(&self) -> impl Iterator<Item = PathBuf> {
        let entries = std::fs::read_dir(self.directory.path()).unwrap().flatten();
        entries.map(|entry| entry.path()).filter(|path| path.extension().is_some_and(|kind| kind == "log"))
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        let name = self.directory.path().file_name().unwrap().to_string_lossy().into_owned();
        let place = std::env::temp_dir().join(format!("onggi-proof{name}"));
        let _ = std::fs::create_dir_all(&place);
        for path in self.logs() {
            let _ = std::fs::copy(&path, place.join(path.file_name().unwrap()));
        }
        println!("the nodes' logs are in {}", place.display());
    }
}

fn groups(status: &Value) -> impl Iterator<Item = &Value> {
    status["groups"].as_array().unwrap().iter()
}

/// Returns `None` if the member does not know the number of users of every group.
fn counted_groups(member: &Member) -> Option<Vec<(u64, u64)>> {
    let list = member.admin(&["group", "list"]).ok()?;
    let groups = list["groups"].as_array().unwrap().iter();
    groups.map(|group| Some((group["id"].as_u64()?, group["users"].as_u64()?))).collect()
}
