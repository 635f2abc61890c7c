//! Shared folders: what members may do there, and what they and others may not.

use std::time::Duration;

use http::Method;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::client::{Client, path_of};
use crate::answer::Answer;
use crate::drive::place::{self, also_in_a_space};
use crate::node::{Node, error_of};
use crate::s3_client::pattern;
use crate::sync::machine::Machine;
use crate::until::until;

/// A user in another user's folder.
struct Member<'c, 'n> {
    client: &'c Client<'n>,
    root: String,
}

impl Member<'_, '_> {
    async fn call(&self, operation: &str, document: Value) -> Answer {
        self.client.call(&format!("/files/{operation}?root={}", self.root), document).await
    }

    async fn put(&self, path: &str, more: &str, body: &[u8]) -> Answer {
        self.client.put(path, &format!("{more}&root={}", self.root), body).await
    }

    async fn get(&self, path: &str) -> Answer {
        self.call("download", json!({ "path": path })).await
    }

    async fn paths(&self) -> Vec<String> {
        let page = self.call("list", json!({ "recursive": true })).await.ok();
        page["entries"].as_array().unwrap().iter().map(path_of).collect()
    }
}

async fn add_member(owner: &Client<'_>, path: &str, user: &str, role: &str) {
    let member = owner.call("/members/set", json!({ "path": path, "user": user, "role": role })).await.ok();
    assert_eq!((&member["user"], &member["role"]), (&json!(user), &json!(role)));
}

async fn shared(client: &Client<'_>) -> Vec<Value> {
    client.call("/shared/list", json!({})).await.ok()["folders"].as_array().unwrap().clone()
}

async fn open_share<'c, 'n>(client: &'c Client<'n>, name: &str) -> Member<'c, 'n> {
    let folders = shared(client).await;
    let folder = folders.iter().find(|folder| folder["name"] == name).unwrap_or_else(|| panic!("{folders:?}"));
    Member { client, root: folder["root"].as_str().unwrap().to_owned() }
}

fn expected_error(status: u16, code: &str) -> (u16, String) {
    (status, code.to_owned())
}

#[tokio::test]
async fn a_shared_folder_has_what_roles_allow() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let ben = Client::for_user(&node, "ben").await;
    for (path, body) in [("/desk/plans/a.txt", "a"), ("/desk/secret.txt", "secret"), ("/b.txt", "b")] {
        ana.put(path, "", body.as_bytes()).await.ok();
    }
    assert_eq!(shared(&ben).await, Vec::<Value>::new());
    add_member(&ana, "/desk/plans", "ben", "viewer").await;
    let member = open_share(&ben, "plans").await;

    let counts = json!({ "paths": ["/desk", "/desk/plans", "/missing", "/b.txt"] });
    assert_eq!(ana.call("/members/count", counts.clone()).await.ok()["counts"], json!([0, 1, 0, 0]));
    assert_eq!(ben.call("/members/count", counts).await.ok()["counts"], json!([0, 0, 0, 0]));
    let too_many = vec!["/desk"; 101];
    assert_eq!(ana.call("/members/count", json!({ "paths": too_many })).await.error(), expected_error(400, "invalid"));

    // The member is a viewer.
    assert_eq!(member.paths().await, ["/a.txt"]);
    assert_eq!(member.get("/a.txt").await.body, "a");
    assert_eq!(member.put("/new.txt", "", b"new").await.error(), expected_error(403, "denied"));
    assert_eq!(member.call("delete", json!({ "path": "/a.txt" })).await.error(), expected_error(403, "denied"));
    let history = member.call("list_revisions", json!({ "path": "/a.txt" })).await;
    assert_eq!(history.error(), expected_error(403, "denied"));

    // The member becomes an editor.
    add_member(&ana, "/desk/plans", "ben", "editor").await;
    member.put("/a.txt", "&mode=overwrite", b"by ben").await.ok();
    member.call("create_folder", json!({ "path": "/sub" })).await.ok();
    let moved = member.call("move", json!({ "from": "/a.txt", "to": "/sub/b.txt" })).await.ok();
    assert_eq!(moved["path"], "/sub/b.txt");
    assert_eq!(ana.get("/desk/plans/sub/b.txt").await.body, "by ben");
    let revisions = member.call("list_revisions", json!({ "path": "/sub/b.txt" })).await.ok();
    assert_eq!(
        (&revisions["entries"][0]["author"], &revisions["entries"][0]["device"]),
        (&json!("ben"), &json!("ben's laptop"))
    );
    member.call("restore", json!({ "path": "/sub/b.txt", "rev": revisions["entries"][1]["rev"] })).await.ok();
    assert_eq!(member.get("/sub/b.txt").await.body, "a");
    let deleted = member.call("delete", json!({ "path": "/sub" })).await.ok();
    assert_eq!(deleted["entry"]["path"], "/sub");
    assert_eq!(member.paths().await, Vec::<String>::new());
    member.call("undelete", json!({ "trashed": deleted["trashed"] })).await.ok();
    assert_eq!(member.paths().await, ["/sub/", "/sub/b.txt"]);
    assert_eq!(ben.paths("").await, Vec::<String>::new(), "the folder is not in ben's own drive");

    // Members keep their access when the folder moves.
    ana.call("/files/move", json!({ "from": "/desk/plans", "to": "/elsewhere/plans 2" })).await.ok();
    assert_eq!(member.get("/sub/b.txt").await.body, "a");
    assert_eq!(shared(&ben).await[0]["name"], "plans 2");

    // A member leaves, and is later removed by the owner.
    ben.call("/shared/leave", json!({ "root": member.root })).await.ok();
    assert_eq!(member.get("/sub/b.txt").await.error(), expected_error(404, "not_found"));
    assert_eq!(shared(&ben).await, Vec::<Value>::new());
    add_member(&ana, "/elsewhere/plans 2", "ben", "viewer").await;
    assert_eq!(member.get("/sub/b.txt").await.body, "a");
    let argument = json!({ "path": "/elsewhere/plans 2", "user": "ben" });
    ana.call("/members/remove", argument).await.ok();
    assert_eq!(member.get("/sub/b.txt").await.error(), expected_error(404, "not_found"));
}

#[tokio::test]
async fn a_member_can_check_only_the_deleted_files_of_the_shared_folder() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let ben = Client::for_user(&node, "ben").await;
    let inside = ana.put("/plans/old/a.txt", "", b"a").await.ok();
    let outside = ana.put("/secret.txt", "", b"secret").await.ok();
    add_member(&ana, "/plans", "ben", "viewer").await;
    let member = open_share(&ben, "plans").await;
    let revisions = [&inside, &outside].map(|file| json!({ "id": file["id"], "rev": file["rev"] }));
    let states = async || member.call("check_revisions", json!({ "revisions": revisions })).await.ok();
    assert_eq!(states().await["states"], json!(["intact", "not_found"]));

    for path in ["/plans/old", "/secret.txt"] {
        ana.call("/files/delete", json!({ "path": path })).await.ok();
    }
    assert_eq!(states().await["states"], json!(["intact", "not_found"]));
    let too_many = json!({ "revisions": vec![&revisions[0]; 251] });
    assert_eq!(member.call("check_revisions", too_many).await.error(), expected_error(400, "invalid"));
}

/// Ids, roots, cursors and upload sessions are not secrets, so knowing them must not give access.
#[tokio::test]
async fn members_reach_nothing_outside_their_share() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let ben = Client::for_user(&node, "ben").await;
    let eve = Client::for_user(&node, "eve").await;
    ana.put("/in/a.txt", "", b"a").await.ok();
    ana.put("/secret.txt", "", b"secret").await.ok();
    add_member(&ana, "/in", "ben", "editor").await;
    let member = open_share(&ben, "in").await;
    let secret = ana.call("/files/metadata", json!({ "path": "/secret.txt" })).await.ok()["id"].clone();

    // An editor knows the ids of entries outside the folder.
    for (operation, argument) in [
        ("metadata", json!({ "id": secret })),
        ("download", json!({ "id": secret })),
        ("list_revisions", json!({ "id": secret })),
        ("delete", json!({ "id": secret })),
        ("move", json!({ "from": secret, "to": "/mine.txt" })),
        ("copy", json!({ "from": secret, "to": "/mine.txt" })),
        ("list", json!({ "path": "id:0000000000000001" })),
        ("search", json!({ "path": "id:0000000000000001", "query": "secret" })),
    ] {
        assert_eq!(member.call(operation, argument).await.error(), expected_error(404, "not_found"), "{operation}");
    }
    for path in ["/../secret.txt", "/in/a.txt"] {
        assert_ne!(member.get(path).await.status.as_u16(), 200, "{path}");
    }
    let beside = json!({ "from": "/a.txt", "to": "", "autorename": true });
    assert_eq!(member.call("move", beside).await.error(), expected_error(409, "into_itself"));

    // Operations for the owner only, and operations that only work on one's own drive.
    let root = &member.root;
    for (operation, argument) in [
        ("/files/list_trash", json!({})),
        ("/files/purge", json!({ "all": true })),
        ("/files/rewind", json!({ "path": "", "to": "2020-01-01T00:00:00Z" })),
        ("/files/mass_delete/allow", json!({ "device": "laptop" })),
        ("/files/delete_revision", json!({ "path": "/a.txt", "rev": "1" })),
        ("/links/create", json!({ "path": "/a.txt" })),
        ("/members/set", json!({ "path": "", "user": "eve" })),
    ] {
        let answer = ben.call(&format!("{operation}?root={root}"), argument).await;
        assert_eq!(answer.error(), expected_error(400, "invalid"), "{operation}");
    }
    let presigned = json!({ "path": "/big", "size": 1 });
    let presigned = ben.call(&format!("/files/upload?uploadType=presigned&root={root}"), presigned).await;
    assert_eq!(presigned.error(), expected_error(403, "denied"), "the URLs would be signed with ana's key");

    // A user who was never a member knows the root, a cursor and an upload session.
    let stranger = Member { client: &eve, root: root.clone() };
    let cursor = member.call("list", json!({})).await.ok()["cursor"].clone();
    let begin = format!("/files/upload?uploadType=resumable&root={root}");
    let begun = ben.send(Method::POST, &begin, &[], json!({ "path": "/up.txt" }).to_string().into()).await;
    let session = begun.header("location").to_owned();
    for (operation, argument) in
        [("list", json!({})), ("list/continue", json!({ "cursor": cursor })), ("wait", json!({ "cursor": cursor }))]
    {
        assert_eq!(stranger.call(operation, argument).await.error(), expected_error(404, "not_found"), "{operation}");
    }
    assert_eq!(eve.put_piece(&session, b"eve", 0, 3).await.error(), expected_error(404, "not_found"));
    // Without the root, the upload would go into the caller's own drive, or into the owner's root.
    let bare = session.split('?').next().unwrap();
    for client in [&ana, &ben] {
        assert_eq!(client.put_piece(bare, b"ben", 0, 3).await.error(), expected_error(404, "not_found"));
    }
    assert_eq!(
        ben.call("/files/list/continue", json!({ "cursor": cursor })).await.error(),
        expected_error(410, "cursor_reset")
    );

    // An editor loses the role in the middle of an upload.
    add_member(&ana, "/in", "eve", "editor").await;
    assert_eq!(
        eve.put_piece(&session, b"eve", 0, 3).await.error(),
        expected_error(404, "not_found"),
        "the upload belongs to another member"
    );
    add_member(&ana, "/in", "ben", "viewer").await;
    assert_eq!(ben.put_piece(&session, b"ben", 0, 3).await.error(), expected_error(403, "denied"));
    add_member(&ana, "/in", "ben", "editor").await;
    let stored = ben.put_piece(&session, b"ben", 0, 3).await.ok();
    assert_eq!(stored["path"], "/up.txt");
    assert_eq!(ana.get("/in/up.txt").await.body, "ben");
    assert_eq!(ben.put_piece(&session, b"ben", 0, 3).await.ok()["path"], "/up.txt", "a repeated request");

    // The folders of a disabled owner are not shared.
    place::close_drive(&node, "ana");
    until("ana's folders are not shared", async || member.get("/a.txt").await.status == 404).await;
    assert_eq!(shared(&ben).await, Vec::<Value>::new());
}

#[tokio::test]
async fn members_see_changes_in_the_share_and_nothing_else() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let ben = Client::for_user(&node, "ben").await;
    ana.put("/in/a.txt", "", b"a").await.ok();
    add_member(&ana, "/in", "ben", "viewer").await;
    let member = open_share(&ben, "in").await;
    let cursor = member.call("list", json!({ "recursive": true })).await.ok()["cursor"].clone();
    ana.put("/out.txt", "", b"out").await.ok();
    let (waited, _) = futures::join!(member.call("wait", json!({ "cursor": cursor })), ana.put("/in/b.txt", "", b"b"));
    assert_eq!(waited.ok()["changes"], true);
    ana.call("/files/move", json!({ "from": "/in/a.txt", "to": "/a.txt" })).await.ok();
    let changes = member.call("list/continue", json!({ "cursor": cursor })).await.ok();
    let changes: Vec<_> =
        changes["entries"].as_array().unwrap().iter().map(|entry| (&entry["type"], &entry["path"])).collect();
    assert_eq!(changes, [(&json!("file"), &json!("/b.txt")), (&json!("removed"), &json!("/a.txt"))]);

    // Once a subfolder has been moved out of the shared folder, its changes are not reported either. The request fails
    // without waiting for a change.
    ana.put("/in/sub/deep/c.txt", "", b"c").await.ok();
    let cursor = member.call("list", json!({ "path": "/sub/deep" })).await.ok()["cursor"].clone();
    ana.call("/files/move", json!({ "from": "/in/sub", "to": "/sub" })).await.ok();
    let waited = member.call("wait", json!({ "cursor": cursor, "timeout": 300 }));
    let waited = timeout(Duration::from_secs(60), waited).await.expect("a response at once");
    assert_eq!(waited.error(), expected_error(404, "not_found"));
}

#[tokio::test]
async fn a_shared_file_opens_nothing_beside_it() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let ben = Client::for_user(&node, "ben").await;
    let first = ana.put("/desk/plan.txt", "", b"first").await.ok();
    let secret = ana.put("/desk/secret.txt", "", b"secret").await.ok();
    ana.put("/desk/old.txt", "", b"old").await.ok();
    ana.call("/files/delete", json!({ "path": "/desk/old.txt" })).await.ok();
    add_member(&ana, "/desk/plan.txt", "ben", "viewer").await;
    let listed = ben.call("/shared/list", json!({})).await.ok();
    let file = &listed["files"][0];
    assert_eq!(
        (&listed["folders"], &file["owner"], &file["entry"]["path"]),
        (&json!([]), &json!(place::owner_of("ana")), &json!("/plan.txt"))
    );
    let member = Member { client: &ben, root: file["root"].as_str().unwrap().to_owned() };
    assert_eq!(member.get("/plan.txt").await.body, "first");
    assert_eq!(member.put("/plan.txt", "&mode=overwrite", b"x").await.error(), expected_error(403, "denied"));

    add_member(&ana, "/desk/plan.txt", "ben", "editor").await;
    assert_eq!(member.put("/plan.txt", "&mode=overwrite", b"second").await.ok()["path"], "/plan.txt");
    member.call("restore", json!({ "path": "/plan.txt", "rev": first["rev"] })).await.ok();
    let in_pieces = async |argument| {
        let session = ben.begin_upload(&format!("resumable&root={}", member.root), 5, argument).await;
        ben.put_piece(&session, b"third", 0, 5).await
    };
    assert_eq!(
        in_pieces(json!({ "path": "/plan.txt", "autorename": true })).await.error(),
        expected_error(409, "exists")
    );
    assert_eq!(in_pieces(json!({ "path": "/new.txt" })).await.error(), expected_error(403, "denied"));
    assert_eq!(in_pieces(json!({ "path": "/plan.txt", "mode": "overwrite" })).await.ok()["path"], "/plan.txt");
    assert_eq!(member.put("/plan.txt", "&autorename=true", b"x").await.error(), expected_error(409, "exists"));
    for path in ["/secret.txt", "/new.txt", "/plan.txt/below"] {
        assert_eq!(member.put(path, "&mode=overwrite", b"x").await.error(), expected_error(403, "denied"), "{path}");
    }
    for (operation, argument, status) in [
        ("download", json!({ "path": "/secret.txt" }), 404),
        ("download", json!({ "id": secret["id"] }), 404),
        ("list_revisions", json!({ "path": "/old.txt" }), 404),
        ("list", json!({}), 409),
        ("activity", json!({}), 409),
        ("download_zip", json!({ "path": "" }), 409),
        ("delete", json!({ "path": "/plan.txt" }), 403),
        ("move", json!({ "from": "/plan.txt", "to": "/b.txt" }), 403),
        ("copy", json!({ "from": "/plan.txt", "to": "/b.txt" }), 403),
        ("create_folder", json!({ "path": "/plan.txt", "autorename": true }), 403),
    ] {
        assert_eq!(member.call(operation, argument).await.error().0, status, "{operation}");
    }
    let found = member.call("search", json!({ "query": "txt" })).await.ok();
    assert_eq!((found["entries"].as_array().unwrap().len(), &found["entries"][0]["path"]), (1, &json!("/plan.txt")));
    assert_eq!(member.call("search", json!({ "query": "secret" })).await.ok()["entries"], json!([]));
    assert_eq!(ana.paths("").await, ["/desk/", "/desk/plan.txt", "/desk/secret.txt"]);

    ana.call("/files/move", json!({ "from": "/desk/plan.txt", "to": "/done.txt" })).await.ok();
    assert_eq!(member.get("/done.txt").await.body, "third");
    ana.call("/files/delete", json!({ "path": "/done.txt" })).await.ok();
    assert_eq!(member.get("/done.txt").await.error(), expected_error(404, "not_found"));
    assert_eq!(ben.call("/shared/list", json!({})).await.ok()["files"], json!([]));
}

#[tokio::test]
async fn other_users_are_suggested_unless_the_operator_disables_it() {
    for (setting, expected) in [("true", json!(["Anton"])), ("false", json!([]))] {
        let node = Node::start(&["--set", &format!("drive.suggest_users={setting}")]);
        let ana = Client::for_user(&node, "ana").await;
        for arguments in [["create", "Anton"], ["create", "ivan"], ["create", "andy"], ["disable", "andy"]] {
            node.admin_ok(&["user", arguments[0], arguments[1]]);
        }
        assert_eq!(ana.call("/members/suggest", json!({ "query": "aN" })).await.ok()["users"], expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shared_folder_from_a_terminal() {
    let node = Node::start(&[]);
    let _users = (Client::for_user(&node, "ana").await, Client::for_user(&node, "ben").await);
    let ana = Machine::for_user(&node, "ana", "laptop");
    let ben = Machine::for_user(&node, "ben", "desk");
    let run = |machine: &Machine, arguments: &[&str]| {
        let output = machine.command().args(arguments).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {}", error_of(&output));
        String::from_utf8(output.stdout).unwrap()
    };
    let owner = place::owner_of("ana");
    let photos = format!("{owner}/Photos");
    let bytes = pattern((16 << 20) + 5, 7);
    ben.write("big.bin", &bytes);
    run(&ana, &["mkdir", "/Photos"]);
    run(&ana, &["share", "/Photos", "--with", "ben", "--role", "editor"]);
    let shared: Value = serde_json::from_str(&run(&ben, &["shared"])).unwrap();
    assert_eq!((&shared[0]["owner"], &shared[0]["name"]), (&json!(owner), &json!("Photos")));
    run(&ben, &["--in", &photos, "put", ben.at("big.bin").to_str().unwrap(), "--to", "/new"]);
    assert!(run(&ben, &["--in", &photos, "ls", "/new"]).contains("/new/big.bin"));
    run(&ben, &["--in", &photos, "get", "/new", "--to", ben.at("back").to_str().unwrap()]);
    assert!(std::fs::read(ben.at("back/new/big.bin")).unwrap() == bytes);
    run(&ana, &["unshare", "/Photos", "--with", "ben"]);
    assert!(!run(&ben, &["shared"]).contains("Photos"));

    run(&ana, &["share", "/Photos/new/big.bin", "--with", "ben"]);
    let shared: Value = serde_json::from_str(&run(&ben, &["shared"])).unwrap();
    assert_eq!((&shared[0]["type"], &shared[0]["name"]), (&json!("file"), &json!("big.bin")));
    run(&ben, &["--in", &format!("{owner}/big.bin"), "get", "/big.bin", "--to", ben.at("back").to_str().unwrap()]);
    assert!(std::fs::read(ben.at("back/big.bin")).unwrap() == bytes);
}

also_in_a_space!(
    a_shared_folder_has_what_roles_allow,
    a_member_can_check_only_the_deleted_files_of_the_shared_folder,
    members_reach_nothing_outside_their_share,
    members_see_changes_in_the_share_and_nothing_else,
    a_shared_file_opens_nothing_beside_it,
    a_shared_folder_from_a_terminal,
);
