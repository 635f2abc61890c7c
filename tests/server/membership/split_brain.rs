//! Tests that two disks which have each continued alone refuse to start together, and that following the error's advice
//! gives a working store.

use std::fs;

use tempfile::TempDir;

use super::disks::{Place, hide, wait};
use crate::node::{Node, error_of};
use crate::place::wait_until_safe;

#[test]
fn the_start_says_which_half_to_keep_and_how() {
    let directory = TempDir::new().unwrap();
    let place = Place::new(&directory, &["a", "b"]);
    let [first, second] = &place.data_dirs[..] else { unreachable!("there are two disks") };
    let command = || {
        let mut command = place.command();
        command.args(["--set", "cluster.groups=2"]);
        command
    };
    let node = Node::run(command(), first);
    wait_until_safe(&node);
    assert!(node.terminate().success());

    // A snapshot of the system disk restores a state file that lists both disks as current.
    let state = directory.path().join("state/onggi");
    let files = fs::read_dir(&state).unwrap().map(|entry| entry.unwrap().path());
    let saved: Vec<_> = files.filter_map(|path| Some((fs::read(&path).ok()?, path))).collect();
    for (there, away, users) in [(second, first, 1), (first, second, 30)] {
        saved.iter().for_each(|(bytes, path)| fs::write(path, bytes).unwrap());
        let hidden = hide(away);
        let node = Node::run(command(), there);
        for user in 0..users {
            node.admin_ok(&["user", "create", &format!("one-of-{users}-{user}")]);
        }
        node.kill();
        fs::rename(hidden, away).unwrap();
    }

    let said = error_of(&command().output().unwrap());
    assert!(said.contains(&format!("Keep {}", first.display())) && said.contains("LOSES"), "{said}");
    assert!(said.contains(&format!("`--replace-drive {}`", second.display())), "{said}");

    hide(second);
    let mut advised = command();
    advised.arg("--replace-drive").arg(second);
    let node = Node::run(advised, first);
    wait("the writes of that half are there", || {
        String::from_utf8_lossy(&node.admin(&["user", "list"]).stdout).contains("one-of-30-29")
    });
}
