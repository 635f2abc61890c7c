//! Tests that remotes are recognised by where they lead, and not by how their address is written.

use http::{Method, StatusCode};
use tempfile::TempDir;

use super::{BUCKET, Store};
use crate::http::s3;

/// Returns the URL of a bucket with another name of its host.
fn alias(store: &Store, path: &str) -> String {
    format!("{}/{path}", store.node.s3.replace("127.0.0.1", "localhost"))
}

#[tokio::test]
async fn a_second_host_name_does_not_hide_an_overlap() {
    let old = Store::with_keys(&["only"]).await;
    let new = Store::with_keys(&[]).await.take_from(&old);
    new.add_url("below", &alias(&old, "jars/below"), &[]);
    let mirror = ["remote", "mirror", BUCKET, "below"];
    assert!(new.refusal(&mirror).contains("same place as the remote old, which is the source of the bucket jars"));
    new.source(&["--end", "--force"]);
    new.node.admin_ok(&mirror);
    assert!(new.refusal(&["remote", "source", BUCKET, "old"]).contains("the mirror of the bucket jars"));
    new.add_remote_with("cold", &old, &[]);
    assert!(new.refusal(&["remote", "tier", "COLD", "cold"]).contains("the mirror of the bucket jars"));
    assert_eq!(old.list(None, 10).await, ["only"]);

    // Another store may have a bucket of the same name, but the remote cannot move from there into the overlap.
    let other = Store::with_keys(&[]).await;
    new.add_remote_with("apart", &other, &[]);
    new.node.admin_ok(&["remote", "tier", "COLD", "apart"]);
    let url = format!("{}/{BUCKET}", old.node.s3);
    let moved = ["remote", "update", "apart", "--url", &url, "--skip-comparison"];
    assert!(new.refusal(&moved).contains("the mirror of the bucket jars"));
}

#[tokio::test]
async fn this_cluster_is_recognised_and_a_refused_source_leaves_no_trace() {
    let old = Store::with_keys(&["only"]).await;
    let new = Store::with_keys(&[]).await;
    assert!(new.add_url("itself", &alias(&new, "jars/below"), &[]).contains("this very cluster"));
    assert!(new.refusal(&["remote", "source", BUCKET, "itself"]).contains("this very bucket"));
    assert!(new.refusal(&["remote", "mirror", BUCKET, "itself"]).contains("this very bucket"));
    assert!(new.refusal(&["remote", "tier", "COLD", "itself"]).contains("this very cluster"));

    // A setup file skips a bucket that has had a source.
    new.add_remote("old", &old);
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("setup.toml");
    std::fs::write(&file, "[buckets.jars]\nsource = \"old\"\n").unwrap();
    new.node.admin_ok(&["apply", file.to_str().unwrap()]);
    assert_eq!(new.get("only").await, b"only");
}

#[tokio::test]
async fn a_loop_through_other_buckets_is_refused() {
    let one = Store::with_keys(&[]).await;
    let other = Store::with_keys(&[]).await;
    other.s3.create_bucket().bucket("between").send().await.unwrap();
    one.add_url("between", &alias(&other, "between"), &[]);
    other.add_remote_with("jars", &other, &[]);
    other.add_remote_with("back", &one, &[]);

    one.source(&["between", "--paused"]);
    other.node.admin_ok(&["remote", "source", "between", "jars", "--paused"]);
    assert!(other.refusal(&["remote", "source", BUCKET, "back"]).contains("has it as a source"));
    one.source(&["--end", "--force"]);
    other.node.admin_ok(&["remote", "source", "between", "--end", "--force"]);

    one.node.admin_ok(&["remote", "mirror", BUCKET, "between"]);
    other.node.admin_ok(&["remote", "mirror", "between", "jars"]);
    assert!(other.refusal(&["remote", "mirror", BUCKET, "back"]).contains("mirrored back"));
}

#[tokio::test]
async fn a_mirror_at_a_new_address_is_filled_again() {
    let here = Store::with_keys(&["kept"]).await;
    let arrives = async |store: &Store| {
        for _ in 0..600 {
            if s3(&store.node, Method::HEAD, "/jars/kept", b"").await.status() == StatusCode::OK {
                return;
            }
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
        panic!("the mirror has not got the object");
    };
    let first = Store::with_keys(&[]).await;
    here.add_remote_with("far", &first, &[]);
    here.node.admin_ok(&["remote", "mirror", BUCKET, "far"]);
    arrives(&first).await;
    let second = Store::with_keys(&[]).await;
    here.node.admin_ok(&["remote", "update", "far", "--url", &format!("{}/{BUCKET}", second.node.s3)]);
    arrives(&second).await;
}
