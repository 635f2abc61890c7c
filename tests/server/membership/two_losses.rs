//! Tests a machine that loses two disks at once, and continues with every object.

use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use super::disks::{Place, hide, wait};
use super::users::Users;
use crate::node::Node;
use crate::s3_client::{pattern, with_retries};

const SIX: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
const LARGE_BYTES: usize = (1 << 20) + 1;
const LARGE_OBJECTS: u64 = 6;

fn start(place: &Place, with: impl FnOnce(&mut Command) -> &mut Command) -> Node {
    let mut command = place.command();
    with(command.args(["--set", "cluster.groups=4", "--set", "storage.sweep_grace=3s"]));
    Node::run(command, &place.data_dirs[0])
}

/// Returns the status, or JSON null while the process is restarting itself.
fn status(node: &Node) -> Value {
    serde_json::from_slice(&node.admin(&["status", "--json"]).stdout).unwrap_or_default()
}

fn wait_until_survives(node: &Node, disks: u64) {
    wait(&format!("the loss of {disks} disks is survived"), || {
        let safety = &status(node)["safety"];
        safety["disks_may_fail"] == disks && safety["volumes_moving"] == 0
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_one_disk_stored_is_recoded_on_six_and_survives_the_loss_of_two() {
    let directory = TempDir::new().unwrap();
    let one = Place::new(&directory, &SIX[..1]);
    let six = Place::new(&directory, &SIX);
    let node = start(&one, |command| command);
    let client = with_retries(&node.s3_client());
    client.create_bucket().bucket("large").send().await.unwrap();
    for number in 0..LARGE_OBJECTS {
        let put = client.put_object().bucket("large").key(number.to_string());
        put.body(pattern(LARGE_BYTES, number).into()).send().await.unwrap();
    }
    assert_eq!(node.terminate().code(), Some(0));

    let node = start(&six, |command| command);
    let coded_bytes = LARGE_OBJECTS * 5 * LARGE_BYTES.div_ceil(3) as u64;
    wait("only 3+2 shards are left", || {
        let live_bytes = status(&node)["chunks"]["live_bytes"].as_u64();
        // The padding of an earlier code and the frames add a little.
        live_bytes.is_some_and(|bytes| (coded_bytes..coded_bytes + coded_bytes / 50).contains(&bytes))
    });
    wait_until_survives(&node, 2);
    assert!(node.admin_ok(&["status"]).contains("Survives the loss of 2 disks\n"));
    let users = Users::create(&node).await;
    users.put(&node, "before").await;

    // Kill the node at once, so that no data has time to reach further disks.
    drop(node);
    six.data_dirs[..2].iter().for_each(|data_dir| drop(hide(data_dir)));
    let mut command = six.command();
    command.args(["--set", "cluster.groups=4"]);
    let node = Node::run(command, &six.data_dirs[2]);
    users.verify(&node, "before").await;
    for number in 0..LARGE_OBJECTS {
        let got =
            with_retries(&node.s3_client()).get_object().bucket("large").key(number.to_string()).send().await.unwrap();
        assert!(got.body.collect().await.unwrap().into_bytes() == pattern(LARGE_BYTES, number)[..], "{number}");
    }
    users.put(&node, "after").await;
    wait_until_survives(&node, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_of_four_disks_take_over_by_themselves_or_when_the_others_are_declared_lost() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &SIX[..4]);
    let code = ["--set", "storage.code=2+2"];
    let node = start(&place, |command| command.args(code));
    wait_until_survives(&node, 2);
    let users = Users::create(&node).await;
    users.put(&node, "first").await;

    let hidden = [2, 3].map(|disk| hide(&place.data_dirs[disk]));
    wait("the two others go on", || status(&node)["drives"].as_array().is_some_and(|disks| disks.len() == 2));
    users.verify(&node, "first").await;
    users.put(&node, "second").await;
    wait("the takeover has ended", || place.data_dirs[..2].iter().all(|disk| !disk.join("peer/lost.json").exists()));

    // The disks return with old contents, and catch up.
    assert_eq!(node.terminate().code(), Some(0));
    hidden.iter().zip(&place.data_dirs[2..]).for_each(|(from, to)| std::fs::rename(from, to).unwrap());
    let node = start(&place, |command| command.args(code));
    wait_until_survives(&node, 2);
    drop(node);

    let lost = [&place.data_dirs[0], &place.data_dirs[1]];
    lost.iter().for_each(|data_dir| drop(hide(data_dir)));
    let log = directory.path().join("log");
    let mut command = place.command_with_log("info");
    command.stderr(std::fs::File::create(&log).unwrap());
    lost.iter().for_each(|data_dir| _ = command.arg("--replace-drive").arg(data_dir));
    let node = Node::run(command, &place.data_dirs[2]);
    for name in ["first", "second"] {
        users.verify(&node, name).await;
    }
    // Disks that are declared lost may have been ahead, so the groups record a loss, which starts a reconciliation.
    wait("the key ranges are reconciled", || {
        std::fs::read_to_string(&log).unwrap().contains("the key ranges are reconciled after a recovery")
    });
}

/// Both cases spend most of their time waiting for the same timers, so they run side by side.
#[test]
fn half_of_the_disks_continue_after_a_power_cut_unless_they_are_the_stale_half() {
    std::thread::scope(|scope| {
        for disks in [2, 4] {
            scope.spawn(move || start_with_each_half(disks));
        }
    });
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn start_with_each_half(disks: usize) {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &SIX[..disks]);
    let (older, newer) = place.data_dirs.split_at(disks / 2);
    let command = || {
        let mut command = place.command();
        command.args(["--set", "cluster.groups=4", "--set", "storage.code=2+2"]);
        command
    };
    let node = Node::run(command(), &newer[0]);
    wait_until_survives(&node, disks as u64 / 2);
    let users = Users::create(&node).await;
    users.put(&node, "first").await;
    node.kill();

    let hidden: Vec<_> = older.iter().map(|data_dir| hide(data_dir)).collect();
    let node = Node::run(command(), &newer[0]);
    users.verify(&node, "first").await;
    users.put(&node, "second").await;
    node.kill();

    hidden.iter().zip(older).for_each(|(from, to)| std::fs::rename(from, to).unwrap());
    newer.iter().for_each(|data_dir| drop(hide(data_dir)));
    let log = directory.path().join("log");
    let mut waiting = command().stderr(std::fs::File::create(&log).unwrap()).spawn().unwrap();
    let said = |words| std::fs::read_to_string(&log).unwrap().contains(words);
    wait("it waits, or goes on", || said("waits for its place") || said("goes on alone"));
    waiting.kill().unwrap();
    waiting.wait().unwrap();
    assert!(!said("goes on alone") && said("may be the older half"));
}

#[test]
fn directories_on_one_disk_are_one_disk() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &SIX[..2]);
    let node = start(&place, |command| command);
    wait_until_survives(&node, 1);
    assert_eq!(node.terminate().code(), Some(0));

    let node = start(&place, |command| command.env_remove("ONGGI_STORAGE_DETECT_DEVICES"));
    wait("both directories are counted", || status(&node)["safety"]["code"] == "2 copies");
    let status = status(&node);
    assert_eq!(status["safety"]["disks_may_fail"], 0, "{status}");
    assert!(status["warnings"].to_string().contains("are on one disk"), "{status}");
    let free = |of: &Value| of["drive"]["free_bytes"].as_u64().unwrap();
    assert_eq!(free(&status), free(&status["drives"][0]));
    assert!(status["safety"]["room_bytes"].as_u64().unwrap() < free(&status) * 2 / 3, "{status}");
}
