//! Tests a drive in its home region and its replica in another region, in one process. Both are changed, and reconciled
//! over a link that loses responses.

mod people;
mod region;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use expect_test::{Expect, expect};
use futures::{StreamExt, stream};
use onggi_cluster::Result;
use onggi_cluster::testing::start;
use onggi_metadata::tree::command::{At, TreeChange};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::drive::drive_test::people::People;
use crate::drive::drive_test::region::{Region, new_cluster, path};
use crate::drive::drive_test::wire::Wire;
use crate::drive::reconciliation::{Reconciled, Reconciliation};

/// Number of files for a new region, in three folders.
const FILES: usize = 600;

struct Regions {
    home: Region,
    away: Region,
    /// Number of calls from home to the other region.
    calls: AtomicUsize,
    /// Path at which a file is created in the other region, just before the next changes arrive there.
    late_file: Mutex<Option<&'static str>>,
}

impl Regions {
    async fn new() -> Self {
        Self::from_regions(Region::new().await, Region::new().await)
    }

    fn from_regions(home: Region, away: Region) -> Self {
        Self { home, away, calls: AtomicUsize::new(0), late_file: Mutex::default() }
    }

    /// Runs one reconciliation, during which `people` make changes.
    async fn run(&self, seed: u64, loss: f64, people: Option<&People>) -> Result<Reconciled> {
        let dice = Mutex::new(StdRng::seed_from_u64(seed));
        let wire = Wire { there: &self.away, dice, loss, people, calls: &self.calls, late_file: &self.late_file };
        let reconciliation = Reconciliation { here: &self.home.drive, there: &wire, cluster: [2; 16], region: "eu" };
        reconciliation.run(true).await
    }

    /// Reconciles until there is nothing left to do.
    async fn settle(&self) {
        for _ in 0..20 {
            let reconciled = self.run(0, 0.0, None).await.unwrap();
            assert_eq!(reconciled.problems, Vec::<String>::new());
            if !reconciled.has_more {
                return;
            }
        }
        panic!("the reconciliation does not finish: {:#?} {:#?}", self.home.tree().await, self.away.tree().await);
    }

    async fn check(&self, expected: Expect) {
        self.settle().await;
        let tree = self.home.tree().await;
        assert_eq!(tree, self.away.tree().await);
        let lines = tree.iter().map(|(path, text)| match text {
            Some(text) => format!("{path}: {text}\n"),
            None => format!("{path}/\n"),
        });
        expected.assert_eq(&lines.collect::<String>());
    }

    async fn stop(self) {
        self.home.stop().await;
        self.away.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_on_one_side_are_applied_on_the_other() {
    let regions = Regions::new().await;
    let Regions { home, away, .. } = &regions;
    home.put("a/b/c", "1", false).await;
    home.put("large", "2", true).await;
    away.put("d", "3", false).await;
    away.make_folder("empty").await;
    regions
        .check(expect![[r#"
        a/
        a/b/
        a/b/c: 1
        d: 3
        empty/
        large: 2
    "#]])
        .await;
    home.relocate("a/b", "moved").await;
    home.put("d", "4", false).await;
    away.put("large", "5", true).await;
    let trashed = away.trash("empty").await;
    regions
        .check(expect![[r#"
        a/
        d: 4
        large: 5
        moved/
        moved/c: 1
    "#]])
        .await;
    away.check_contents().await;
    away.change(TreeChange::Untrash { trashed: trashed.unwrap(), to: None, rename: None }).await.unwrap();
    home.trash("moved").await;
    // Two files swap places, and a folder is copied. The feed has a row only for the top of the copy.
    away.relocate("d", "tmp").await;
    away.relocate("large", "d").await;
    away.relocate("tmp", "large").await;
    home.change(TreeChange::Copy { from: At::Path(path("a")), rev: None, to: path("x"), rename: None }).await.unwrap();
    regions
        .check(expect![[r#"
        a/
        d: 5
        empty/
        large: 4
        x/
    "#]])
        .await;
    regions.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_changes_of_both_sides_are_kept() {
    let regions = Regions::new().await;
    let Regions { home, away, .. } = &regions;
    for (at, text) in [("f", "1"), ("gone/kept", "2"), ("gone/lost", "4"), ("one/x", "5"), ("two/y", "6"), ("m", "7")] {
        home.put(at, text, false).await;
    }
    regions.settle().await;
    // Both sides change the contents of one file.
    home.put("f", "10", false).await;
    away.put("f", "11", false).await;
    // One side deletes a folder in which the other side edits a file.
    home.trash("gone").await;
    away.put("gone/kept", "12", false).await;
    // Each side moves one of two folders into the other.
    home.relocate("one", "two/one").await;
    away.relocate("two", "one/two").await;
    // Both sides move one file, and both create files with the same name.
    home.relocate("m", "m1").await;
    away.relocate("m", "m2").await;
    home.put("new", "13", false).await;
    away.put("new", "14", false).await;
    home.put("both/a", "15", false).await;
    away.put("both/b", "16", false).await;
    regions
        .check(expect![[r#"
        both/
        both/a: 15
        both/b: 16
        f: 10
        f (eu): 11
        gone/
        gone/kept: 12
        gone/lost: 4
        m1: 7
        new: 13
        new (eu): 14
        two/
        two/one/
        two/one/x: 5
        two/y: 6
    "#]])
        .await;
    regions.stop().await;
}

/// The deletion was planned before the new file was visible.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_file_keeps_its_folder_from_a_concurrent_delete() {
    let regions = Regions::new().await;
    regions.home.put("gone/old", "1", false).await;
    regions.settle().await;
    regions.home.trash("gone").await;
    *regions.late_file.lock().unwrap() = Some("gone/late");
    regions
        .check(expect![[r#"
        gone/
        gone/late: 2
        gone/old: 1
    "#]])
        .await;
    regions.stop().await;
}

/// Entries that the restored region lacks were lost, not deleted.
#[tokio::test(flavor = "multi_thread")]
async fn a_region_that_was_restored_from_a_backup_gets_everything_again() {
    let mut regions = Regions::new().await;
    regions.home.put("a/old", "1", false).await;
    regions.home.put("moved/old", "8", false).await;
    regions.home.put("gone", "9", false).await;
    regions.settle().await;
    let backup = regions.away.engine.killed();
    regions.home.put("a/new", "2", false).await;
    regions.home.put("b/new", "4", false).await;
    regions.home.put("a/old", "5", false).await;
    regions.home.make_folder("c").await;
    regions.home.relocate("moved", "c/moved").await;
    regions.home.put("c/moved/new", "10", false).await;
    regions.settle().await;
    let cluster = start(&backup).await;
    let lost = std::mem::replace(&mut regions.away, Region::from_cluster(backup, cluster).await);
    lost.stop().await;
    assert_eq!(texts(&regions.away.tree().await), BTreeSet::from(["1", "8", "9"].map(str::to_owned)));
    // Users change the restored region before the restore is detected. They make more changes than were lost, to
    // entries that reuse the ids of lost entries.
    for number in 0..20 {
        regions.away.put("passing", &number.to_string(), false).await;
        regions.away.trash("passing").await;
        regions.away.put(&format!("own/{number}"), "7", false).await;
    }
    for number in 1..20 {
        regions.away.delete_permanently(&format!("own/{number}")).await;
    }
    let expected = expect![[r#"
        a/
        a/new: 2
        a/old: 5
        a/old (eu): 1
        b/
        b/new: 4
        c/
        c/moved/
        c/moved/new: 10
        c/moved/old: 8
        gone: 9
        own/
        own/0: 7
    "#]];
    regions.check(expected).await;
    // Later deletions are replicated.
    regions.home.trash("gone").await;
    regions.away.trash("own").await;
    regions.home.trash("a").await;
    regions.home.trash("b").await;
    let expected = expect![[r#"
        c/
        c/moved/
        c/moved/new: 10
        c/moved/old: 8
    "#]];
    regions.check(expected).await;
    regions.stop().await;
}

/// The files existed in both regions. A region in which a file was permanently deleted does not fetch it again.
#[tokio::test(flavor = "multi_thread")]
async fn permanently_deleted_entries_do_not_come_back() {
    let regions = Regions::new().await;
    let Regions { home, away, .. } = &regions;
    for (at, text) in [("a/b/c", "1"), ("f", "2"), ("g/h", "4"), ("i", "5"), ("stays", "6")] {
        home.put(at, text, false).await;
    }
    regions.settle().await;
    home.delete_permanently("a").await;
    home.delete_permanently("f").await;
    away.delete_permanently("g").await;
    away.delete_permanently("i").await;
    regions.check(expect!["stays: 6\n"]).await;
    regions.stop().await;
}

/// Throughput must not depend on latency: 200 files take a few concurrent calls, and four sequential round trips.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_region_is_filled_in_few_calls() {
    let regions = Regions::new().await;
    let files = (0..FILES).map(|number| format!("{}/{number}", number % 3));
    let home = &regions.home;
    let put = |at: String| async move { home.put(&at, &at, false).await };
    assert!(stream::iter(files).map(put).buffer_unordered(64).all(std::future::ready).await);
    regions.settle().await;
    assert_eq!(regions.away.tree().await, regions.home.tree().await);
    let calls = regions.calls.load(Ordering::Relaxed);
    assert!(calls < 60, "{calls} calls for {FILES} files");
    regions.stop().await;
}

/// Other files are not affected, and the large file is replicated once there is space.
#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_does_not_fit_holds_up_no_other() {
    let home = Region::new().await;
    let (engine, cluster) = new_cluster().await;
    let away = Region::with_quota(engine, cluster, Some(1 << 20)).await;
    let regions = Regions::from_regions(home, away);
    regions.home.put("large", "1", true).await;
    regions.home.put("before", "2", false).await;
    let reconciled = regions.run(0, 0.0, None).await.unwrap();
    assert_eq!(reconciled.problems.first().map(String::as_str), Some("the quota is used up"));
    regions.home.put("after", "4", false).await;
    regions.home.trash("before").await;
    regions.away.put("there", "5", false).await;
    regions.run(0, 0.0, None).await.unwrap();
    let expected = BTreeSet::from(["4".to_owned(), "5".to_owned()]);
    assert_eq!(texts(&regions.away.tree().await), expected);
    regions.home.trash("large").await;
    regions.check(expect!["after: 4\nthere: 5\n"]).await;
    regions.stop().await;
}

fn texts(tree: &BTreeMap<String, Option<String>>) -> BTreeSet<String> {
    tree.values().flatten().cloned().collect()
}

/// `ONGGI_TEST_SEED` repeats a run, `ONGGI_TEST_ROUNDS` sets the number of runs.
#[tokio::test(flavor = "multi_thread")]
async fn any_changes_converge_and_nothing_is_lost() {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let seeds = match number("ONGGI_TEST_SEED") {
        Some(seed) => seed..seed + 1,
        None => 1..number("ONGGI_TEST_ROUNDS").unwrap_or(6) + 1,
    };
    for seed in seeds {
        let regions = Regions::new().await;
        let mut dice = StdRng::seed_from_u64(seed);
        let people = People::new(regions.home.files.clone(), regions.away.files.clone(), seed);
        for stretch in 0..12 {
            for _ in 0..dice.random_range(1..12) {
                people.change_something().await;
            }
            let home = regions.home.tree().await;
            let away = regions.away.tree().await;
            // Lost calls interrupt these runs. In every second phase, users make changes during the runs.
            let busy = (stretch % 2 == 1).then_some(&people);
            for attempt in 0..dice.random_range(0..4) {
                regions.run(seed * 1_000 + stretch * 10 + attempt, 0.1, busy).await.ok();
            }
            let changes = people.history().await;
            regions.settle().await;
            let now = regions.home.tree().await;
            let happened = format!(
                "ONGGI_TEST_SEED={seed}, stretch {stretch}\n{changes:#?}\nhome {home:?}\naway {away:?}\nnow {now:?}"
            );
            assert_eq!(now, regions.away.tree().await, "{happened}");
            let lost: Vec<String> = people.kept().await.difference(&texts(&now)).cloned().collect();
            assert!(lost.is_empty(), "{lost:?} is lost: {happened}");
        }
        regions.home.check_contents().await;
        regions.away.check_contents().await;
        regions.stop().await;
    }
}
