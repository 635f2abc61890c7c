//! Copies of folders with more entries than one command can copy.

use bytes::Bytes;
use http::Method;
use serde_json::json;
use tempfile::TempDir;

use super::client::{Client, path_of};
use crate::drive::place::also_in_a_space;
use crate::node::Node;
use crate::until::until;

/// The number of entries below `/big`: six folders, each with twelve folders of twelve folders of twelve files.
const ENTRIES: usize = 6 * (1 + 12 * (1 + 12 * 13));
const FILES: usize = 6 * 12 * 12 * 12;

/// Builds `/big` from copies of copies, so that few files are uploaded.
async fn big_folder(client: &Client<'_>) {
    for number in 0..12 {
        client.put(&format!("/one/{number}.txt"), "", number.to_string().as_bytes()).await.ok();
    }
    for (from, to, copies) in [("/one", "/two", 12), ("/two", "/three", 12), ("/three", "/big", 6)] {
        for number in 0..copies {
            client.call("/files/copy", json!({ "from": from, "to": format!("{to}/{number}") })).await.ok();
        }
    }
}

/// All paths below a folder, relative to it.
async fn paths_below(client: &Client<'_>, folder: &str) -> Vec<String> {
    let mut page = client.call("/files/list", json!({ "path": folder, "recursive": true })).await.ok();
    let mut entries = Vec::new();
    loop {
        let paths = page["entries"].as_array().unwrap().iter().map(path_of);
        entries.extend(paths.map(|path| path.strip_prefix(folder).unwrap().to_owned()));
        if page["has_more"] == false {
            return entries;
        }
        page = client.call("/files/list/continue", json!({ "cursor": page["cursor"] })).await.ok();
    }
}

async fn exists(client: &Client<'_>, path: &str) -> bool {
    client.call("/files/metadata", json!({ "path": path })).await.status == 200
}

async fn used_bytes(client: &Client<'_>) -> u64 {
    let account = client.send(Method::GET, "/account", &[], Bytes::new()).await.ok();
    account["quota"]["used"].as_u64().unwrap()
}

/// Requests a copy, and disconnects as soon as the used space shows that the copy has begun. Returns the path of the
/// copy.
async fn start_copy_and_disconnect(client: &Client<'_>, name: &str) -> String {
    // A copy may be complete before this test sees that it began. Then try again.
    for number in 0..100 {
        let to = format!("/{name} {number}");
        let before = used_bytes(client).await;
        let under_way = async { while used_bytes(client).await == before {} };
        tokio::select! {
            answer = client.call("/files/copy", json!({ "from": "/big", "to": to })) => drop(answer.ok()),
            () = under_way => return to,
        }
    }
    panic!("every copy was complete before it was seen in progress");
}

#[tokio::test]
async fn a_folder_of_any_size_is_copied() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    big_folder(&ana).await;
    let big = paths_below(&ana, "/big").await;
    assert_eq!(big.len(), ENTRIES);

    let top = ana.call("/files/list", json!({ "path": "" })).await.ok();
    let copied = ana.call("/files/copy", json!({ "from": "/big", "to": "/copy" })).await.ok();
    assert_eq!((&copied["path"], copied["files"].as_u64()), (&json!("/copy"), Some(FILES as u64)));
    assert_eq!(paths_below(&ana, "/copy").await, big);
    assert_eq!(&ana.get("/copy/5/11/3/7.txt").await.body[..], b"7");
    let changes = ana.call("/files/list/continue", json!({ "cursor": top["cursor"] })).await.ok();
    let changes: Vec<String> = changes["entries"].as_array().unwrap().iter().map(path_of).collect();
    assert_eq!(changes, ["/copy/"], "one change");

    let taken = ana.call("/files/copy", json!({ "from": "/big", "to": "/copy" })).await;
    assert_eq!(taken.error(), (409, "exists".into()));
    let inside = ana.call("/files/copy", json!({ "from": "/big", "to": "/big/0/copy" })).await;
    assert_eq!(inside.error(), (409, "into_itself".into()));
    let beside = json!({ "from_path": "/big", "to_path": "/copy", "autorename": true });
    assert_eq!(ana.call("/2/files/copy_v2", beside).await.ok()["metadata"]["path_display"], "/copy (1)");
    let batch = json!({ "entries": [{ "from_path": "/big", "to_path": "/batch" }] });
    assert_eq!(ana.call("/2/files/copy_batch_v2", batch).await.ok()["entries"][0][".tag"], "success");
    for copy in ["/copy (1)", "/batch"] {
        assert_eq!(paths_below(&ana, copy).await, big, "{copy}");
    }
}

#[tokio::test]
async fn a_copy_is_atomic() {
    let directory = TempDir::new().unwrap();
    let node = Node::start_in(directory.path(), &[]);
    let mut ana = Client::for_user(&node, "ana").await;
    big_folder(&ana).await;
    let left = start_copy_and_disconnect(&ana, "left").await;
    until("the copy is complete", async || exists(&ana, &left).await).await;
    assert_eq!(paths_below(&ana, &left).await.len(), ENTRIES, "an incomplete copy is not visible");

    let killed = start_copy_and_disconnect(&ana, "killed").await;
    let token = std::mem::take(&mut ana.token);
    node.kill();
    let node = Node::start_in(directory.path(), &[]);
    let ana = Client { node: &node, token };
    if !exists(&ana, &killed).await {
        ana.call("/files/copy", json!({ "from": "/big", "to": killed })).await.ok();
    }
    assert_eq!(paths_below(&ana, &killed).await.len(), ENTRIES);
}

also_in_a_space!(a_folder_of_any_size_is_copied, a_copy_is_atomic,);
