//! Tests that systemd finds no fault in the documented service units, and that the command of the user unit works.

use std::process::{Command, Stdio};

use crate::drive::client::Client;
use crate::node::{Node, onggi};
use crate::sync::machine::{Machine, Running};
use crate::until::until;

const UNIT: &str = include_str!("../../docs/operate/examples/onggi.service");
const SYNC_UNIT: &str = include_str!("../../docs/operate/examples/onggi-drive-sync.service");
const DOCUMENTED_BINARY: &str = "/usr/bin/onggi";

#[test]
fn systemd_has_no_warnings_about_the_units() {
    [UNIT, SYNC_UNIT].into_iter().for_each(check);
}

#[tokio::test]
async fn the_command_of_the_users_unit_syncs_a_new_home() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    ana.put("/a.txt", "", b"a").await.ok();
    let machine = Machine::for_user(&node, "ana", "laptop");
    let home = tempfile::tempdir().unwrap();
    std::fs::create_dir(home.path().join(".config")).unwrap();
    std::fs::rename(machine.home(), home.path().join(".config/onggi-drive")).unwrap();
    let line = SYNC_UNIT.lines().find_map(|line| line.strip_prefix("ExecStart=")).unwrap();
    let mut command = onggi();
    command.args(line.split(' ').skip(1).map(|word| word.replace("%h", home.path().to_str().unwrap())));
    command.env("HOME", home.path()).env_remove("XDG_CONFIG_HOME").stdout(Stdio::null());
    let _running = Running(command.spawn().unwrap());
    until("the file arrives", async || home.path().join("Drive/a.txt").exists()).await;
}

fn check(unit: &str) {
    let binary = onggi().get_program().to_str().unwrap().to_owned();
    assert!(unit.contains(DOCUMENTED_BINARY));
    let unit = unit.replace(DOCUMENTED_BINARY, &binary);
    let Some(found) = analyzer_warnings(&unit) else {
        onggi_not_tested::not_tested!("the systemd unit (systemd-analyze is in Debian's package systemd)");
        return;
    };
    assert!(found.is_empty(), "{found:#?}");
    let misspelt = unit.replace("RestartSec=", "RestartSeconds=");
    assert_eq!(analyzer_warnings(&misspelt).unwrap().len(), 1);
}

/// Returns the warnings of systemd-analyze about a unit, or `None` if it is not installed.
fn analyzer_warnings(unit: &str) -> Option<Vec<String>> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("onggi.service");
    std::fs::write(&path, unit).unwrap();
    let output = Command::new("systemd-analyze").arg("verify").arg(&path).output().ok()?;
    // systemd-analyze also reports this machine's own units, and exits with 0 whatever it finds.
    let text = String::from_utf8_lossy(&output.stderr);
    Some(text.lines().filter(|line| line.contains("onggi.service")).map(str::to_owned).collect())
}
