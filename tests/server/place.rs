//! The data directory, addresses and flags of a cluster's node, which it keeps when it restarts.

use std::path::PathBuf;

use tempfile::TempDir;

use crate::clock::Clock;
use crate::node::{ACCESS_KEY, Node, SECRET_KEY, free_address, onggi};

#[derive(Clone)]
pub struct Place {
    pub data_dir: PathBuf,
    /// The peer address, which the other nodes have recorded.
    pub peer: String,
    /// The web address, which is known before the node is ready.
    pub web: String,
    flags: Vec<String>,
    clock: Option<Clock>,
}

impl Place {
    pub fn new(directory: &TempDir, name: &str) -> Self {
        let peer = free_address();
        let web = free_address();
        Self { data_dir: directory.path().join(name), peer, web, flags: Vec::new(), clock: None }
    }

    /// Sets the flags for every start.
    pub fn with_flags(self, flags: &[&str]) -> Self {
        Self { flags: flags.iter().map(ToString::to_string).collect(), ..self }
    }

    pub fn with_clock(self, clock: &Clock) -> Self {
        Self { clock: Some(clock.clone()), ..self }
    }

    /// Chooses a new peer address, which takes effect at the next start.
    pub fn change_address(&mut self) {
        self.peer = free_address();
    }

    pub fn start(&self) -> Node {
        self.run(|command| command)
    }

    pub fn start_with_master_key(&self, key: &str) -> Node {
        self.run(|command| command.env("ONGGI_MASTER_KEY", key))
    }

    /// Starts the node and joins the cluster of `member` with a new token.
    pub fn join(&self, member: &Node) -> Node {
        let created = member.admin_json(&["token", "create"]);
        let of = |name: &str| created[name].as_str().unwrap().to_owned();
        self.run(|command| command.args(["--join", &of("join")]).env("ONGGI_JOIN_TOKEN", of("token")))
    }

    /// Starts the node. If the start fails, the error contains its log.
    pub fn try_start(&self) -> Result<Node, String> {
        let log = self.data_dir.with_extension("log");
        let mut command = self.command();
        command.stderr(std::fs::File::create(&log).unwrap());
        Node::try_run(command, &self.data_dir).map_err(|_| std::fs::read_to_string(&log).unwrap())
    }

    /// The error output of a start that must fail.
    pub fn start_error(&self) -> String {
        self.error_of(self.command())
    }

    /// The error output of a join at this address, which must fail.
    pub fn join_error(&self, member: &str, token: &str) -> String {
        let mut command = self.command();
        command.args(["--join", member]).env("ONGGI_JOIN_TOKEN", token);
        self.error_of(command)
    }

    fn error_of(&self, mut command: std::process::Command) -> String {
        let output = command.output().unwrap();
        assert!(!output.status.success());
        crate::node::error_of(&output)
    }

    fn run(&self, with: impl FnOnce(&mut std::process::Command) -> &mut std::process::Command) -> Node {
        let mut command = self.command();
        with(&mut command);
        Node::run(command, &self.data_dir)
    }

    fn command(&self) -> std::process::Command {
        let mut command = onggi();
        command.arg("server").arg("--data-dir").arg(&self.data_dir);
        command.args(["--s3-listen", "127.0.0.1:0", "--web-listen", &self.web, "--peer-listen", &self.peer]);
        command.args(["--log", "warn", "--set", "observability.access_log=false"]).args(&self.flags);
        command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
        if let Some(clock) = &self.clock {
            clock.apply_to(&mut command);
        }
        command
    }
}

/// The flags of a founder whose test does not need the default of 16 groups. Only a few groups move at a time, so the
/// cluster settles much sooner.
pub const FEW_GROUPS: [&str; 2] = ["--set", "cluster.groups=4"];

/// The flags of a founder whose test needs a second machine that holds nothing, however slowly the test runs.
pub const NO_MIRROR: [&str; 2] = ["--set", "cluster.mirror_after=1h"];

/// Starts three nodes, each with a replica of every group.
pub fn three_nodes(directory: &TempDir) -> ([Place; 3], [Node; 3]) {
    let places = ["first", "second", "third"].map(|name| Place::new(directory, name).with_flags(&FEW_GROUPS));
    let first = places[0].start();
    let second = places[1].join(&first);
    let third = places[2].join(&first);
    wait_for_copies(&first, 3);
    (places, [first, second, third])
}

/// Waits until every group has `copies` voters. If that is more than one, also waits for the replicas of larger
/// objects.
pub fn wait_for_copies(node: &Node, copies: usize) {
    node.wait_until(&format!("every group has {copies} replicas"), &["cluster", "status"], |status| {
        status["groups"].as_array().unwrap().iter().all(|group| group["voters"].as_array().unwrap().len() == copies)
    });
    if copies > 1 {
        wait_until_safe(node);
    }
}

/// Waits until any disk may fail and no volume moves.
pub fn wait_until_safe(node: &Node) {
    node.wait_until("any disk may fail and no volume moves", &["status"], |status| {
        let safety = &status["safety"];
        safety["disks_may_fail"].as_u64() >= Some(1) && safety["volumes_moving"] == 0
    });
}
