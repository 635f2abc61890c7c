//! Tests the download of a folder as an archive, which is either a complete snapshot or visibly incomplete.

use bytes::Bytes;
use http::Method;
use http_body_util::BodyExt;
use serde_json::json;

use super::client::Client;
use super::links::{Visitor, share};
use crate::answer::Answer;
use crate::drive::place::also_in_a_space;
use crate::node::Node;

/// A size that exceeds all sockets and buffers between a disk and a client.
const LARGE_BYTES: usize = 48 << 20;
/// More files than the server opens ahead of sending them.
const SMALL_FILES: usize = 20;

/// Returns the name and the beginning of each member of an archive, in order.
fn members(archive: &[u8]) -> Vec<(String, String)> {
    let archive = rawzip::ZipArchive::from_slice(archive).unwrap();
    let mut entries = archive.entries();
    let mut found = Vec::new();
    while let Some(entry) = entries.next_entry().unwrap() {
        let name = String::from_utf8(entry.file_path().as_ref().to_vec()).unwrap();
        let data = archive.get_entry(entry.wayfinder()).unwrap().data();
        let data = if entry.is_dir() { data.to_vec() } else { miniz_oxide::inflate::decompress_to_vec(data).unwrap() };
        assert_eq!(
            (rawzip::crc32(&data), data.len() as u64),
            (entry.crc32(), entry.uncompressed_size_hint()),
            "{name}"
        );
        found.push((name, String::from_utf8_lossy(&data[..data.len().min(20)]).into_owned()));
    }
    found
}

fn pairs(of: &[(&str, &str)]) -> Vec<(String, String)> {
    of.iter().map(|&(name, text)| (name.to_owned(), text.to_owned())).collect()
}

async fn large_folder(client: &Client<'_>) {
    client.put("/f/0", "", &vec![b'0'; LARGE_BYTES]).await.ok();
    for number in 1..SMALL_FILES {
        client.put(&format!("/f/1/{number:02}"), "", b"small").await.ok();
    }
    client.put("/f/z", "", b"as it was").await.ok();
}

#[tokio::test]
async fn a_folder_is_one_archive() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    ana.put("/A/b/c.txt", "", b"text").await.ok();
    ana.call("/files/create_folder", json!({ "path": "/A/empty" })).await.ok();
    let expected = [("A/", ""), ("A/b/", ""), ("A/b/c.txt", "text"), ("A/empty/", "")];
    let answer = ana.call("/files/download_zip", json!({ "path": "/A" })).await;
    assert_eq!(members(&answer.body), pairs(&expected));
    assert_eq!(answer.header("content-disposition"), "attachment; filename*=UTF-8''A.zip");
    assert!(answer.header("onggi-entry").contains(r#""path":"/A""#));
    let whole = ana.send(Method::GET, "/files/download_zip?path=", &[], Bytes::new()).await;
    assert_eq!(members(&whole.body)[2].0, "Drive/A/b/");
    ana.put("/at%2010:30/at%2010:31", "", b"time").await.ok();
    let with_colons = ana.call("/files/download_zip", json!({ "path": "/at 10:30" })).await;
    assert_eq!(members(&with_colons.body), pairs(&[("at 10：30/", ""), ("at 10：30/at 10：31", "time")]));
    let file = ana.call("/files/download_zip", json!({ "path": "/A/b/c.txt" })).await;
    assert_eq!(file.error(), (409, "not_a_folder".into()));
}

#[tokio::test]
async fn an_archive_is_a_snapshot_of_the_time_of_its_request() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    large_folder(&ana).await;
    let archive = ana.begin_download("/files/download_zip?path=/f").await;
    ana.put("/f/z", "&mode=overwrite", b"new").await.ok();
    ana.put("/f/new", "", b"new").await.ok();
    ana.call("/files/delete", json!({ "path": "/f/1/19" })).await.ok();
    ana.call("/files/move", json!({ "from": "/f/1", "to": "/elsewhere" })).await.ok();
    let members = members(&archive.collect().await.unwrap().to_bytes());
    assert_eq!(members.len(), 3 + SMALL_FILES);
    assert_eq!(members[1 + SMALL_FILES..], pairs(&[("f/1/19", "small"), ("f/z", "as it was")]));
}

#[tokio::test]
async fn a_permanently_deleted_file_aborts_an_archive() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    large_folder(&ana).await;
    let archive = ana.begin_download("/files/download_zip?path=/f").await;
    let trashed = ana.call("/files/delete", json!({ "path": "/f/z" })).await.ok();
    ana.call("/files/purge", json!({ "trashed": trashed["trashed"] })).await.ok();
    assert!(archive.collect().await.is_err());
}

#[tokio::test]
async fn a_visitor_gets_a_folder_as_one_download() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    ana.put("/f/sub/a.txt", "", b"a").await.ok();
    ana.put("/private.txt", "", b"private").await.ok();
    let zip = async |visitor: &Visitor<'_>, path: &str| -> Answer {
        visitor.send(Method::GET, &format!("/download_zip?path={path}"), &[], Bytes::new()).await
    };
    let visitor = Visitor::for_link(&node, &share(&ana, json!({ "path": "/f", "max_downloads": 2 })).await);
    assert_eq!(members(&zip(&visitor, "").await.body), pairs(&[("f/", ""), ("f/sub/", ""), ("f/sub/a.txt", "a")]));
    assert_eq!(members(&zip(&visitor, "/sub").await.body), pairs(&[("sub/", ""), ("sub/a.txt", "a")]));
    assert_eq!(zip(&visitor, "").await.error(), (410, "link_expired".into()));
    let dropper = Visitor::for_link(&node, &share(&ana, json!({ "path": "/f", "role": "drop" })).await);
    assert_eq!(zip(&dropper, "").await.error(), (403, "denied".into()));
}

#[tokio::test]
async fn chosen_entries_are_one_archive() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    for path in ["/f/a.txt", "/f/b.txt", "/f/Sub/c.txt", "/f/other/d.txt", "/f/other/e.txt", "/private.txt"] {
        ana.put(path, "", b"x").await.ok();
    }
    let expected = pairs(&[("f/", ""), ("f/a.txt", "x"), ("f/Sub/", ""), ("f/Sub/c.txt", "x"), ("f/other/d.txt", "x")]);
    let only = ["sub/c.txt", "a.txt", "A.TXT", "sub", "other/d.txt"];
    assert_eq!(members(&ana.call("/files/download_zip", json!({ "path": "/f", "only": only })).await.body), expected);
    let query = only.map(|path| format!("&only={path}")).concat();
    let got = ana.send(Method::GET, &format!("/files/download_zip?path=/f{query}"), &[], Bytes::new()).await;
    assert_eq!(members(&got.body), expected);
    let of_root = ana.call("/files/download_zip", json!({ "path": "", "only": ["f/b.txt"] })).await;
    assert_eq!(members(&of_root.body), pairs(&[("Drive/", ""), ("Drive/f/b.txt", "x")]));

    let visitor = Visitor::for_link(&node, &share(&ana, json!({ "path": "/f" })).await);
    let zip =
        async |query: &str| visitor.send(Method::GET, &format!("/download_zip?path={query}"), &[], Bytes::new()).await;
    assert_eq!(members(&zip(&query).await.body), expected);
    assert_eq!(zip("&only=a.txt&only=private.txt").await.error(), (404, "not_found".into()));
    assert_eq!(zip("&only=../private.txt").await.error(), (422, "name_invalid".into()));
}

also_in_a_space!(
    a_folder_is_one_archive,
    an_archive_is_a_snapshot_of_the_time_of_its_request,
    a_permanently_deleted_file_aborts_an_archive,
    a_visitor_gets_a_folder_as_one_download,
    chosen_entries_are_one_archive,
);
