//! Listings and the changes that follow them.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use http_body_util::BodyExt;
use serde_json::json;
use tokio::time::timeout;

use super::client::{Client, path_of};
use crate::drive::place::also_in_a_space;
use crate::node::Node;

const PATIENCE: Duration = Duration::from_secs(120);

/// Applying the pages of a listing, between which the drive changes, and then the later changes must give the final
/// state.
#[tokio::test]
async fn a_listing_and_its_changes_are_the_state() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    for number in 0..20 {
        ana.put(&format!("/F{}/{number}.txt", number % 3), "", b"x").await.ok();
    }
    let mut seen = BTreeSet::new();
    let mut page = ana.call("/files/list", json!({ "recursive": true, "limit": 3 })).await.ok();
    let mut step = 0;
    loop {
        for entry in page["entries"].as_array().unwrap() {
            match entry["type"].as_str().unwrap() {
                "removed" => {
                    let gone = entry["path"].as_str().unwrap();
                    seen.retain(|path: &String| {
                        path.trim_end_matches('/') != gone && !path.starts_with(&format!("{gone}/"))
                    });
                }
                _ => drop(seen.insert(path_of(entry))),
            }
        }
        match step {
            0 => drop(ana.call("/files/move", json!({ "from": "/F0", "to": "/Moved" })).await.ok()),
            1 => drop(ana.call("/files/delete", json!({ "path": "/F1/4.txt" })).await.ok()),
            2 => drop(ana.put("/F2/new.txt", "", b"y").await.ok()),
            _ => {}
        }
        step += 1;
        // The changes follow the listing, and end with an empty page.
        if page["entries"] == json!([]) && page["has_more"] == false {
            break;
        }
        page = ana.call("/files/list/continue", json!({ "cursor": page["cursor"], "limit": 3 })).await.ok();
    }
    assert_eq!(seen.into_iter().collect::<Vec<_>>(), {
        let mut paths = ana.paths("").await;
        paths.sort();
        paths
    });
}

#[tokio::test]
async fn a_first_page_is_whole_while_the_folder_changes() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    ana.put("/kept/file", "", b"x").await.ok();
    let is_done = Cell::new(false);
    let changing = async {
        for number in 0..30 {
            ana.put("/kept/file", "&mode=overwrite", &[number]).await.ok();
            ana.call("/files/create_folder", json!({ "path": "/passing" })).await.ok();
            ana.call("/files/delete", json!({ "path": "/passing" })).await.ok();
        }
        is_done.set(true);
    };
    let listing = async || {
        while !is_done.get() {
            assert_eq!(ana.paths("/kept").await, ["/kept/file"]);
            let status = ana.call("/files/list", json!({ "path": "/passing" })).await.status;
            assert!(matches!(status.as_u16(), 200 | 404), "{status}");
        }
    };
    tokio::join!(changing, listing(), listing(), listing());
}

#[tokio::test]
async fn a_long_poll_is_woken_by_a_change() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let cursor = ana.call("/files/list/latest_cursor", json!({})).await.ok()["cursor"].clone();
    let begun = Instant::now();
    assert_eq!(ana.call("/files/wait", json!({ "cursor": cursor, "timeout": 1 })).await.ok()["changes"], false);
    assert!(begun.elapsed() >= Duration::from_secs(1));
    let later = async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        ana.put("/new", "", b"x").await.ok();
    };
    let begun = Instant::now();
    let (woken, ()) = tokio::join!(ana.call("/files/wait", json!({ "cursor": cursor, "timeout": 300 })), later);
    assert_eq!(woken.ok()["changes"], true);
    assert!(begun.elapsed() < PATIENCE);
}

#[tokio::test]
async fn a_cursor_is_for_one_user() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let bob = Client::for_user(&node, "bob").await;
    let cursor = ana.call("/files/list", json!({})).await.ok()["cursor"].clone();
    for call in ["/files/list/continue", "/files/wait"] {
        assert_eq!(bob.call(call, json!({ "cursor": cursor })).await.error(), (410, "cursor_reset".into()));
        assert_eq!(ana.call(call, json!({ "cursor": "AAAA" })).await.error(), (410, "cursor_reset".into()));
    }
}

/// The stream of events ends when its token becomes invalid.
#[tokio::test]
async fn a_disabled_user_gets_no_more_changes() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let cursor = ana.call("/files/list/latest_cursor", json!({})).await.ok()["cursor"].as_str().unwrap().to_owned();
    let mut events = ana.begin_download(&format!("/files/events?cursor={cursor}")).await;
    ana.put("/seen", "", b"x").await.ok();
    let told = events.frame().await.unwrap().unwrap().into_data().unwrap();
    assert!(told.starts_with(b"event: change\n"), "{told:?}");
    node.admin_ok(&["user", "disable", "ana"]);
    // Otherwise the stream would end after a quarter of an hour.
    timeout(PATIENCE, events.collect()).await.expect("the stream ends").unwrap();
}

also_in_a_space!(
    a_listing_and_its_changes_are_the_state,
    a_first_page_is_whole_while_the_folder_changes,
    a_long_poll_is_woken_by_a_change,
    a_cursor_is_for_one_user,
    a_disabled_user_gets_no_more_changes,
);
