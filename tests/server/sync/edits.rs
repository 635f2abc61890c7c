//! Two machines with random edits in their folders, and syncs that are killed at any moment. They converge, and nothing
//! is lost.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::machine::Machine;
use crate::drive::client::Client;
use crate::drive::place::also_in_a_space;
use crate::node::Node;

const ROUNDS: usize = 25;
const EDITS: usize = 6;
const SETTLE_ROUNDS_MAX: usize = 10;
/// File sizes. Some are above the threshold for sending files in pieces.
const SIZES: [usize; 6] = [0, 1, 10, 5000, 300_000, 6 << 20];

/// Random numbers that depend on the seed only.
struct SeededRandom(u64);

impl SeededRandom {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    fn path(&mut self) -> String {
        let depth = 1 + self.below(3);
        let names: Vec<&str> = (0..depth).map(|_| ["a", "b", "c.txt"][self.below(3)]).collect();
        names.join("/")
    }
}

/// The files that users wrote, and those that they deleted or overwrote themselves.
#[derive(Default)]
struct Written {
    last: u64,
    all: BTreeSet<u64>,
    given_up: BTreeSet<u64>,
}

/// Returns contents that begin with the number of the write.
fn contents(number: u64, bytes: usize) -> Vec<u8> {
    let mut contents = number.to_be_bytes().to_vec();
    contents.extend(super::machine::random_bytes(number, bytes));
    contents
}

fn rename(from: &Path, to: &Path, flags: RenameFlags) -> rustix::io::Result<()> {
    renameat_with(CWD, from, CWD, to, flags)
}

fn number(contents: &[u8]) -> u64 {
    u64::from_be_bytes(contents[..8].try_into().unwrap())
}

impl Written {
    /// Makes a random edit. It moves files out of the folder before it reads or deletes them, because a sync may change
    /// them at the same moment.
    fn edit(&mut self, random: &mut SeededRandom, machine: &Machine) {
        let aside = machine.dir().with_extension("aside");
        let tree: Vec<String> = machine.tree().into_keys().collect();
        let some = |random: &mut SeededRandom| (!tree.is_empty()).then(|| tree[random.below(tree.len())].clone());
        match random.below(10) {
            0..5 => {
                let path = machine.at(&random.path());
                let _ = fs::create_dir_all(path.parent().unwrap());
                self.last += 1;
                fs::write(&aside, contents(self.last, SIZES[random.below(SIZES.len())])).unwrap();
                let replaces = path.is_file();
                let flags = if replaces { RenameFlags::EXCHANGE } else { RenameFlags::NOREPLACE };
                if rename(&aside, &path, flags).is_ok() {
                    self.all.insert(self.last);
                }
                if replaces {
                    self.record_discarded(&aside);
                }
            }
            5 => drop(fs::create_dir(machine.at(&random.path()))),
            6..8 => {
                let Some(path) = some(random).map(|path| machine.at(&path)) else { return };
                if rename(&path, &aside, RenameFlags::NOREPLACE).is_ok() {
                    self.record_discarded(&aside);
                }
            }
            _ => {
                let (Some(from), to) = (some(random), machine.at(&random.path())) else { return };
                // This may fail, as it does for users: a folder cannot move into itself, and the target folder may be
                // missing.
                let _ = rename(&machine.at(&from), &to, RenameFlags::NOREPLACE);
            }
        }
        let _ = if aside.is_dir() { fs::remove_dir_all(&aside) } else { fs::remove_file(&aside) };
    }

    fn record_discarded(&mut self, path: &Path) {
        if path.is_dir() {
            for child in fs::read_dir(path).unwrap() {
                self.record_discarded(&child.unwrap().path());
            }
        } else if let Ok(contents) = fs::read(path) {
            self.given_up.insert(number(&contents));
        }
    }
}

#[tokio::test]
async fn two_machines_converge_and_nothing_is_lost() {
    let seed = std::env::var("ONGGI_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("seed {seed} (ONGGI_TEST_SEED)");
    let mut random = SeededRandom(seed);
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let machines = [Machine::for_user(&node, "ana", "one"), Machine::for_user(&node, "ana", "two")];
    let mut written = Written::default();
    let mut kills = 0;
    for _ in 0..ROUNDS {
        let machine = &machines[random.below(2)];
        let mut running = machine.sync_command().arg("--once").spawn().unwrap();
        // Users edit files while the sync is running.
        for _ in 0..random.below(EDITS) {
            written.edit(&mut random, machine);
        }
        if random.below(3) > 0 {
            std::thread::sleep(Duration::from_millis(random.below(80) as u64));
            kills += usize::from(running.try_wait().unwrap().is_none());
            running.kill().unwrap();
        }
        running.wait_with_output().unwrap();
        for _ in 0..random.below(EDITS) {
            let machine = &machines[random.below(2)];
            written.edit(&mut random, machine);
        }
    }
    println!(
        "{kills} syncs killed, {} files written, {} deleted or overwritten",
        written.all.len(),
        written.given_up.len()
    );
    for _ in 0..SETTLE_ROUNDS_MAX {
        machines.iter().for_each(|machine| drop(machine.sync()));
        if machines[0].tree() == machines[1].tree() {
            break;
        }
    }
    let tree = machines[0].tree();
    assert_eq!(tree.keys().collect::<Vec<_>>(), machines[1].tree().keys().collect::<Vec<_>>());
    assert!(tree == machines[1].tree(), "the contents differ");
    let paths = tree.iter().map(|(path, contents)| match contents {
        Some(_) => format!("/Docs/{path}"),
        None => format!("/Docs/{path}/"),
    });
    let there: BTreeSet<String> = ana.paths("/Docs").await.into_iter().collect();
    assert_eq!(there, paths.collect::<BTreeSet<_>>());
    let kept: BTreeSet<u64> = tree.values().flatten().map(|contents| number(contents)).collect();
    let lost: Vec<u64> =
        written.all.iter().copied().filter(|n| !written.given_up.contains(n) && !kept.contains(n)).collect();
    assert!(lost.is_empty(), "lost: {lost:?}");
}

also_in_a_space!(two_machines_converge_and_nothing_is_lost,);
