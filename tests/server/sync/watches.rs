//! Tests a running sync on a system that has too few inotify watches or instances. The limits are lowered in a separate
//! user namespace, so the machine's own limits do not change.

use std::fs::{self, File};
use std::process::{Command, Stdio};

use super::machine::{Machine, Running};
use crate::drive::client::Client;
use crate::node::Node;
use crate::until::until;

const FOLDERS: usize = 40;

fn in_a_namespace(script: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--user", "--map-root-user", "sh", "-c", script, "sh"]);
    command
}

fn set_limit(what: &str, limit: usize) -> String {
    format!("echo {limit} > /proc/sys/user/max_inotify_{what}")
}

fn watches(sync: &Running) -> usize {
    let files = fs::read_dir(format!("/proc/{}/fdinfo", sync.0.id())).unwrap().flatten();
    files.map(|file| fs::read_to_string(file.path()).unwrap_or_default().matches("inotify wd:").count()).sum()
}

async fn check_exhaustion(what: &str, limit: usize, held: usize) {
    if !in_a_namespace(&set_limit(what, limit)).status().is_ok_and(|status| status.success()) {
        return onggi_not_tested::not_tested!("a sync without inotify {what} (needs user namespaces)");
    }
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let laptop = Machine::for_user(&node, "ana", "laptop");
    (1..=FOLDERS).for_each(|number| fs::create_dir(laptop.at(&format!("{number:02}"))).unwrap());
    let plain = laptop.sync_command();
    let log = laptop.home().join("log");
    let mut command = in_a_namespace(&format!("{}; exec \"$@\"", set_limit(what, limit)));
    command.arg(plain.get_program()).args(plain.get_args());
    let sync = Running(command.stdout(Stdio::null()).stderr(File::create(&log).unwrap()).spawn().unwrap());
    let told = || fs::read_to_string(&log).unwrap().matches(&format!("increase fs.inotify.max_user_{what}")).count();
    until("the user is told", async || told() > 0).await;
    assert_eq!(watches(&sync), held, "other programs can still watch");

    // Write two files, because a scan that was already running could find the first one but not the second.
    for name in ["first", "second"] {
        laptop.write(&format!("{FOLDERS}/{name}"), b"not watched");
        until("a scan finds it", async || ana.get(&format!("/Docs/{FOLDERS}/{name}")).await.status == 200).await;
    }

    let mut raise = Command::new("nsenter");
    raise.args(["--user", "--preserve-credentials", "--target", &sync.0.id().to_string()]);
    assert!(raise.args(["sh", "-c", &set_limit(what, 100)]).status().unwrap().success());
    until("all folders are watched", async || watches(&sync) == FOLDERS + 1).await;
    assert_eq!(told(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sync_goes_on_when_watches_run_out() {
    check_exhaustion("watches", 20, 10).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sync_goes_on_without_inotify() {
    check_exhaustion("instances", 0, 0).await;
}
