//! Tests `onggi drive put` and `get` with files that change during the transfer, have their own modification times,
//! exist already, or cannot be stored.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, PermissionsExt, symlink};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::client::Client;
use crate::drive::place::also_in_a_space;
use crate::node::{Node, error_of};
use crate::sync::machine::Machine;

const BYTES: u64 = 20 << 20;

struct Done {
    result: Value,
    /// `null` if the command succeeded.
    error: Value,
}

fn run(machine: &Machine, arguments: &[&str]) -> Done {
    let output = machine.command().args(arguments).output().unwrap();
    let error = error_of(&output);
    let last = error.lines().last().unwrap_or_default();
    let error = if output.status.success() {
        Value::Null
    } else {
        serde_json::from_str::<Value>(last).unwrap_or_else(|_| panic!("no JSON: {error}"))["error"].take()
    };
    Done { result: serde_json::from_slice(&output.stdout).unwrap_or_default(), error }
}

pub fn date_of(told: &Value) -> SystemTime {
    OffsetDateTime::parse(told.as_str().unwrap(), &Rfc3339).unwrap().into()
}

/// Runs the command while `write` is called repeatedly.
fn run_while(machine: &Machine, arguments: &[&str], mut write: impl FnMut(u64) + Send) -> Done {
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| (1..).take_while(|_| !is_over.load(Ordering::Relaxed)).for_each(&mut write));
        let done = run(machine, arguments);
        is_over.store(true, Ordering::Relaxed);
        done
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upload_stores_the_contents_of_a_file_at_one_moment() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let machine = Machine::for_user(&node, "ana", "laptop");
    let image = machine.at("machine.img");
    let log = machine.at("all.log");
    // Both ends of the file have the same number, except for the moment between two writes.
    let file = File::create(&image).unwrap();
    file.set_len(BYTES).unwrap();
    for end in [BYTES, 5 << 20] {
        file.set_len(end).unwrap();
        file.write_all_at(&[0; 8], 0).unwrap();
        ana.put("/machine.img", "&mode=overwrite", b"of yesterday").await.ok();
        let put = ["put", image.to_str().unwrap(), "--overwrite"];
        let done = run_while(&machine, &put, |number| {
            file.write_all_at(&number.to_be_bytes(), 0).unwrap();
            file.write_all_at(&number.to_be_bytes(), end - 8).unwrap();
        });
        let stored = ana.get("/machine.img").await.body;
        if done.error.is_null() {
            let number = |at: usize| u64::from_be_bytes(stored[at..at + 8].try_into().unwrap());
            assert!(number(0) - number(stored.len() - 8) <= 1, "these contents never existed");
        } else {
            assert_eq!(stored, "of yesterday");
            assert!(done.error["message"].as_str().unwrap().contains("keeps changing"), "{}", done.error);
        }
    }
    // No temporary files remain, which would take space that another upload needs.
    assert_eq!(fs::read_dir(machine.home()).unwrap().count(), 1, "only the sign-in remains");

    let mut written = vec![b'-'; BYTES as usize];
    fs::write(&log, &written).unwrap();
    let file = File::options().append(true).open(&log).unwrap();
    let done = run_while(&machine, &["put", log.to_str().unwrap()], |number| {
        let line = format!("{number}\n");
        std::io::Write::write_all(&mut &file, line.as_bytes()).unwrap();
        written.extend(line.bytes());
        std::thread::sleep(Duration::from_millis(1));
    });
    assert_eq!(done.error, Value::Null, "a log that grows is stored as it was");
    let stored = ana.get("/all.log").await.body;
    assert!(stored.len() >= BYTES as usize && written.starts_with(&stored));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sync_stores_no_mixture_of_a_file_that_is_being_written() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let machine = Machine::for_user(&node, "ana", "laptop");
    let file = File::create(machine.at("machine.img")).unwrap();
    file.set_len(BYTES).unwrap();
    // Sync waits up to a minute for a file to stop changing, so the writes end before that.
    let done = run_while(&machine, &["sync", machine.dir().to_str().unwrap(), "/Docs", "--once"], |number| {
        if number <= 1000 {
            file.write_all_at(&number.to_be_bytes(), 0).unwrap();
            file.write_all_at(&number.to_be_bytes(), BYTES - 8).unwrap();
        }
        std::thread::sleep(Duration::from_millis(1));
    });
    assert_eq!(done.error, Value::Null);
    machine.sync();
    assert!(ana.get("/Docs/machine.img").await.body == machine.read("machine.img"), "at rest, it is stored");
    let history = ana.call("/files/list_revisions", json!({ "path": "/Docs/machine.img" })).await.ok();
    for revision in history["entries"].as_array().unwrap() {
        let stored =
            ana.call("/files/download", json!({ "path": "/Docs/machine.img", "rev": revision["rev"] })).await.body;
        let number = |at: usize| u64::from_be_bytes(stored[at..at + 8].try_into().unwrap());
        assert!(number(0).abs_diff(number(stored.len() - 8)) <= 1, "these contents never existed");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_download_has_its_own_date_and_replaces_nothing_unasked() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let machine = Machine::for_user(&node, "ana", "laptop");
    let then = SystemTime::UNIX_EPOCH + Duration::from_secs(1_100_000_000);
    machine.write("photo.jpg", b"picture");
    File::options().write(true).open(machine.at("photo.jpg")).unwrap().set_modified(then).unwrap();
    let photo = machine.at("photo.jpg");
    assert_eq!(run(&machine, &["put", photo.to_str().unwrap()]).result["files"], 1);

    let to = machine.at("got");
    let get = ["get", "/photo.jpg", "--to", to.to_str().unwrap()];
    let got = to.join("photo.jpg");
    assert_eq!(run(&machine, &get).error, Value::Null);
    assert_eq!(got.metadata().unwrap().modified().unwrap(), then);
    assert_eq!(run(&machine, &get).error, Value::Null, "the same file is there already");

    fs::write(&got, "my own").unwrap();
    fs::set_permissions(&got, fs::Permissions::from_mode(0o600)).unwrap();
    let refused = run(&machine, &get);
    assert!(refused.error["message"].as_str().unwrap().contains("--overwrite"), "{}", refused.error);
    assert_eq!(fs::read(&got).unwrap(), b"my own");
    assert_eq!(run(&machine, &[&get[..], &["--overwrite"]].concat()).error, Value::Null);
    assert_eq!(fs::read(&got).unwrap(), b"picture");
    assert_eq!(got.metadata().unwrap().permissions().mode() & 0o777, 0o600);

    // A file without its own modification time gets the time of its upload. An old revision keeps its own time.
    let revision = ana.call("/files/metadata", json!({ "path": "/photo.jpg" })).await.text_of("rev");
    let stored = ana.put("/photo.jpg", "&mode=overwrite", b"another").await.ok();
    assert_eq!(run(&machine, &[&get[..], &["--overwrite", "--rev", &revision]].concat()).error, Value::Null);
    assert_eq!((fs::read(&got).unwrap(), got.metadata().unwrap().modified().unwrap()), (b"picture".to_vec(), then));
    fs::remove_file(&got).unwrap();
    assert_eq!(run(&machine, &get).error, Value::Null);
    assert_eq!(got.metadata().unwrap().modified().unwrap(), date_of(&stored["modified"]));
    assert_eq!(fs::read_dir(&to).unwrap().count(), 1, "no partial file remains");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_failed_file_does_not_stop_a_folder() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let machine = Machine::for_user(&node, "ana", "laptop");
    let long = "가".repeat(83) + ".txt";
    for path in
        ["music/1/a.mp3", "music/1/Who Are You?.mp3", "music/con/b.mp3", "music/2/c.mp3", &format!("music/{long}")]
    {
        machine.write(path, path.as_bytes());
    }
    symlink(".", machine.at("music/loop")).unwrap();
    symlink("/nowhere/at/all", machine.at("music/gone")).unwrap();
    let music = machine.at("music");
    let done = run(&machine, &["put", music.to_str().unwrap()]);
    let of = |list: &Value, name: &str| {
        let mut texts: Vec<_> =
            list.as_array().unwrap().iter().map(|one| one[name].as_str().unwrap().to_owned()).collect();
        texts.sort();
        texts
    };
    let at = |path: &str| music.join(path).display().to_string();
    assert_eq!(of(&done.error["failed"], "path"), [at("1/Who Are You?.mp3"), at("con")]);
    assert_eq!(of(&done.error["failed"], "code"), ["name_invalid", "name_invalid"]);
    assert_eq!((&done.error["code"], &done.result["files"]), (&json!("incomplete"), &json!(3)));
    assert_eq!(of(&done.result["left_out"], "path"), [at("gone"), at("loop")]);
    let long = format!("/music/{long}");
    let all = ["/music/", "/music/1/", "/music/1/a.mp3", "/music/2/", "/music/2/c.mp3", &long];
    let mut paths = ana.paths("").await;
    paths.sort();
    assert_eq!(paths, all);

    // In the other direction, a local folder has the name of a file.
    let to = machine.at("got");
    fs::create_dir_all(to.join("music/1/a.mp3")).unwrap();
    let done = run(&machine, &["get", "/music", "--to", to.to_str().unwrap()]);
    assert_eq!(of(&done.error["failed"], "path"), ["/music/1/a.mp3"]);
    assert_eq!(fs::read(to.join("music/2/c.mp3")).unwrap(), b"music/2/c.mp3");
    assert!(to.join(&long[1..]).exists());
}

also_in_a_space!(
    an_upload_stores_the_contents_of_a_file_at_one_moment,
    sync_stores_no_mixture_of_a_file_that_is_being_written,
    a_download_has_its_own_date_and_replaces_nothing_unasked,
    one_failed_file_does_not_stop_a_folder,
);
