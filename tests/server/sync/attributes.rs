//! Tests modification times and the executable bit, which are synced with files and can also change without their
//! contents.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use serde_json::json;
use time::OffsetDateTime;

use super::machine::{Machine, random_bytes};
use crate::drive::client::Client;
use crate::drive::place::also_in_a_space;
use crate::node::Node;

fn set(path: &Path, (seconds, is_executable): (i64, bool)) {
    File::open(path).unwrap().set_modified(OffsetDateTime::from_unix_timestamp(seconds).unwrap().into()).unwrap();
    fs::set_permissions(path, Permissions::from_mode(if is_executable { 0o755 } else { 0o644 })).unwrap();
}

fn attributes_of(path: &Path) -> (i64, bool) {
    let found = path.metadata().unwrap();
    (found.mtime(), found.mode() & 0o100 != 0)
}

#[tokio::test]
async fn a_date_and_the_executable_bit_follow_without_new_contents() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let one = Machine::for_user(&node, "ana", "one");
    let two = Machine::for_user(&node, "ana", "two");
    // The large file goes through an upload session when it changes.
    let names = ["small", "large"];
    one.write("small", b"#!/bin/sh");
    one.write("large", &random_bytes(1, 5 << 20));
    for (from, to, wanted) in
        [(&one, &two, (1_100_000_000, true)), (&two, &one, (-400_000_000, true)), (&one, &two, (-400_000_000, false))]
    {
        names.iter().for_each(|name| set(&from.at(name), wanted));
        from.sync();
        to.sync();
        assert_eq!(names.map(|name| attributes_of(&to.at(name))), [wanted; 2]);
    }
    one.sync();
    two.sync();
    assert_eq!(ana.call("/files/metadata", json!({ "path": "/Docs/large" })).await.ok()["revisions"], 3);

    // A client that does not know about the executable bit does not clear it.
    set(&one.at("small"), (1_100_000_000, true));
    one.sync();
    ana.put("/Docs/small", "&mode=overwrite", b"edited on the page").await.ok();
    one.sync();
    assert_eq!((one.read("small"), attributes_of(&one.at("small")).1), (b"edited on the page".to_vec(), true));
}

#[tokio::test]
async fn put_and_get_carry_the_date_and_the_executable_bit() {
    let node = Node::start(&[]);
    let _ana = Client::for_user(&node, "ana").await;
    let one = Machine::for_user(&node, "ana", "one");
    one.write("tool", b"#!/bin/sh");
    set(&one.at("tool"), (-400_000_000, true));
    assert!(one.command().arg("put").arg(one.at("tool")).output().unwrap().status.success());
    assert!(one.command().args(["get", "/tool", "--to"]).arg(one.at("got")).output().unwrap().status.success());
    assert_eq!(attributes_of(&one.at("got/tool")), (-400_000_000, true));
}

#[tokio::test]
async fn a_private_file_stays_private() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let one = Machine::for_user(&node, "ana", "one");
    let two = Machine::for_user(&node, "ana", "two");
    one.write("key", b"secret");
    fs::set_permissions(one.at("key"), Permissions::from_mode(0o600)).unwrap();
    one.write("ssh/key", b"secret");
    fs::set_permissions(one.at("ssh"), Permissions::from_mode(0o700)).unwrap();
    one.sync();
    ana.put("/Docs/key", "&mode=overwrite", b"edited on the page").await.ok();
    two.sync();
    assert!(one.command().arg("put").arg(one.at("key")).output().unwrap().status.success());
    assert!(two.command().args(["get", "/key", "--to"]).arg(two.at("got")).output().unwrap().status.success());
    assert_eq!(["key", "ssh/key", "got/key"].map(|name| two.at(name).metadata().unwrap().mode() & 0o777), [0o600; 3]);
    assert_eq!(two.at("ssh").metadata().unwrap().mode() & 0o777, 0o700);
    // Only a client that knows about permissions can make the file non-private.
    fs::set_permissions(two.at("key"), Permissions::from_mode(0o644)).unwrap();
    two.sync();
    assert!(ana.call("/files/metadata", json!({ "path": "/Docs/key" })).await.ok()["private"].is_null());
}

also_in_a_space!(
    a_date_and_the_executable_bit_follow_without_new_contents,
    put_and_get_carry_the_date_and_the_executable_bit,
    a_private_file_stays_private,
);
