//! Tests shares in WebDAV: the matrix of who may do what, and the behaviour that sync clients rely on.

use bytes::Bytes;
use http::Method;
use serde_json::json;

use super::client::Client;
use crate::answer::Answer;
use crate::drive::place::{self, also_in_a_space};
use crate::node::Node;

const SHARED: &str = "/Shared%20with%20me";
const LOCK: &str =
    r#"<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>"#;
const OWNCLOUD: &str = "http://owncloud.org/ns";
/// The part of a `fileid` that names the entry. The rest names the share or the space.
const ENTRY_BITS: u64 = (1 << 40) - 1;

struct Dav<'n> {
    name: &'static str,
    client: Client<'n>,
}

impl<'n> Dav<'n> {
    async fn for_user(node: &'n Node, name: &'static str) -> Self {
        Self { name, client: Client::for_user(node, name).await }
    }

    /// Expands a path into a URL. `~` stands for the folder with ana's shares, and `@` for the collections beside
    /// `files`.
    fn url(&self, path: &str) -> String {
        let (kind, path) =
            path.strip_prefix('@').map_or(("files", path), |path| path.split_at(path.find('/').unwrap()));
        let of_ana = format!("{SHARED}/{}", place::owner_of("ana"));
        format!("/remote.php/dav/{kind}/{}{}", self.name, path.replace('~', &of_ana))
    }

    /// Sends a request. `line` has a method, a path, and optionally a destination.
    async fn with(&self, line: &str, headers: &[(&str, &str)], body: &str) -> Answer {
        let words: Vec<&str> = line.split(' ').collect();
        let to = words.get(2).map(|to| self.url(to));
        let mut headers = headers.to_vec();
        headers.extend(to.as_deref().map(|to| ("destination", to)));
        let method = Method::from_bytes(words[0].as_bytes()).unwrap();
        self.client.send(method, &self.url(words[1]), &headers, Bytes::from(body.to_owned())).await
    }

    async fn ask(&self, line: &str) -> Answer {
        let set =
            r#"<propertyupdate xmlns="DAV:"><set><prop><glaze xmlns="k">ash</glaze></prop></set></propertyupdate>"#;
        match line.split(' ').next().unwrap() {
            "PUT" => self.with(line, &[], self.name).await,
            "LOCK" => self.with(line, &[], LOCK).await,
            "PROPPATCH" => self.with(line, &[], set).await,
            _ => self.with(line, &[("depth", if line.starts_with("PROPFIND") { "1" } else { "infinity" })], "").await,
        }
    }

    async fn status(&self, line: &str) -> u16 {
        self.ask(line).await.status.as_u16()
    }

    /// Returns the values of a property for an entry and for its children.
    async fn values(&self, path: &str, name: &str) -> Vec<String> {
        let (space, prefix) = if ["getetag", "displayname"].contains(&name) { ("DAV:", "d") } else { (OWNCLOUD, "oc") };
        let asked = format!(r#"<propfind xmlns="DAV:"><prop><{name} xmlns="{space}"/></prop></propfind>"#);
        let answer = self.with(&format!("PROPFIND {path}"), &[("depth", "1")], &asked).await;
        assert_eq!(answer.status, 207, "{path}");
        let begin = format!("<{prefix}:{name}>");
        let values = answer.text().split(&begin).skip(1);
        values.map(|rest| rest.split('<').next().unwrap().to_owned()).collect()
    }

    async fn share(&self, path: &str, with: &str, role: &str) {
        self.client.call("/members/set", json!({ "path": path, "user": with, "role": role })).await.ok();
    }

    async fn has(&self, files: &[&str]) {
        for path in files {
            self.client.put(path, "&mode=overwrite", path.as_bytes()).await.ok();
        }
    }
}

#[tokio::test]
async fn the_matrix_of_roles() {
    let node = Node::start(&[]);
    let ana = Dav::for_user(&node, "ana").await;
    ana.has(&["/desk/in/a", "/desk/in/sub/b", "/desk/one", "/desk/secret"]).await;
    let mut users = Vec::new();
    for (name, role) in
        [("stranger", None), ("former", Some("editor")), ("viewer", Some("viewer")), ("editor", Some("editor"))]
    {
        let user = Dav::for_user(&node, name).await;
        user.has(&["/own"]).await;
        for (path, role) in ["/desk/in", "/desk/one"].into_iter().zip(role.into_iter().cycle()) {
            ana.share(path, name, role).await;
        }
        users.push(user);
    }
    let file = users[3].values("~/in/a", "fileid").await.remove(0);
    let secret = ana.values("/desk/secret", "fileid").await[0].parse::<u64>().unwrap();
    let beside = (file.parse::<u64>().unwrap() & !ENTRY_BITS) | (secret & ENTRY_BITS);
    for path in ["/desk/in", "/desk/one"] {
        ana.client.call("/members/remove", json!({ "path": path, "user": "former" })).await.ok();
    }

    // The statuses are for a non-member or former member, a viewer, and an editor.
    for (line, [outsider, viewer, editor]) in [
        ("PROPFIND ~", [404, 207, 207]),
        ("PROPFIND ~/in", [404, 207, 207]),
        ("GET ~/in/sub/b", [404, 200, 200]),
        ("GET ~/one", [404, 200, 200]),
        ("GET ~/secret", [404, 404, 404]),
        ("GET ~/one/secret", [404, 404, 404]),
        ("GET ~/in/%2E%2E/secret", [404, 404, 404]),
        ("COPY ~/in /copy", [404, 201, 201]),
        ("MKCOL ~/in", [403, 405, 405]),
        ("MKCOL ~/new", [403, 403, 403]),
        ("MKCOL ~/in/new", [403, 403, 201]),
        ("PUT ~/secret", [403, 403, 403]),
        ("PUT ~/in/new/c", [403, 403, 201]),
        ("PUT ~/in/a", [403, 403, 204]),
        ("PUT ~/one", [403, 403, 204]),
        ("MKCOL @uploads/t ~/in/large", [403, 403, 201]),
        ("PROPPATCH ~/in/a", [404, 403, 207]),
        (&format!("PROPFIND @versions/versions/{file}"), [404, 403, 207]),
        (&format!("PROPFIND @versions/versions/{beside}"), [404, 403, 404]),
        ("COPY /own ~/in/copied", [403, 403, 201]),
        ("COPY /own ~/one", [403, 403, 204]),
        ("COPY /own ~/in", [403, 403, 403]),
        ("COPY /own ~/beside", [403, 403, 403]),
        ("COPY ~/in/a ~/in/twin", [404, 403, 201]),
        ("MOVE ~/in/twin ~/in/sub/twin", [404, 403, 201]),
        ("MOVE ~/in/sub /taken", [404, 403, 201]),
        ("MOVE /own ~/in/given", [403, 403, 201]),
        ("MOVE ~/in /mine", [404, 403, 403]),
        ("MOVE ~/one /mine", [404, 403, 403]),
        ("MOVE ~ /mine", [404, 403, 403]),
        ("DELETE ~/in/a", [404, 403, 204]),
        ("LOCK ~/one", [403, 403, 200]),
        ("DELETE ~", [404, 403, 403]),
        ("DELETE ~/in", [404, 204, 204]),
        ("PROPFIND ~/in", [404, 404, 404]),
    ] {
        for (user, expected) in users.iter().zip([outsider, outsider, viewer, editor]) {
            assert_eq!(user.status(line).await, expected, "{line} by {}", user.name);
        }
    }
    let left = ["/", "/in/", "/in/copied", "/in/given", "/in/new/", "/in/new/c", "/one", "/secret"];
    assert_eq!(ana.client.paths("").await, left.map(|path| format!("/desk{path}")), "leaving deletes nothing");
    assert_eq!(ana.client.get("/desk/one").await.body, "/own");
    assert_eq!(users[2].client.paths("").await, ["/copy/", "/copy/a", "/copy/sub/", "/copy/sub/b", "/own"]);
    assert_eq!(users[3].client.get("/taken/b").await.body, "/desk/in/sub/b");
    assert_eq!(users[3].status("GET /own").await, 404);
    let trash = users[3].ask("PROPFIND @trashbin/trash").await.text().to_owned();
    assert!(trash.contains("own.d") && !trash.contains("desk"), "{trash}");
}

#[tokio::test]
async fn a_save_through_other_names_keeps_the_file_and_its_members() {
    let node = Node::start(&[]);
    let ana = Dav::for_user(&node, "ana").await;
    let ben = Dav::for_user(&node, "ben").await;
    ana.has(&["/own.txt", "/in/a.txt", "/one.txt"]).await;
    for path in ["/own.txt", "/in", "/one.txt"] {
        ana.share(path, "ben", "editor").await;
    }
    let ways = [
        "PUT T, MOVE T F",
        "PUT T, COPY T F, DELETE T",
        "PUT T, DELETE F, MOVE T F",
        "PUT T, MOVE F B, MOVE T F, DELETE B",
        "MOVE F B, PUT F, DELETE B",
    ];
    for (user, folder, name, path) in
        [(&ana, "", "own.txt", "/own.txt"), (&ben, "~/in", "a.txt", "/in/a.txt"), (&ben, "~", "one.txt", "/one.txt")]
    {
        let id = ana.values(path, "fileid").await;
        let [file, draft, backup] = [name, "next.tmp", "old.bak"].map(|name| format!("{folder}/{name}"));
        for way in ways {
            for step in way.split(", ") {
                let line = step.replace(" F", &format!(" {file}")).replace(" T", &format!(" {draft}"));
                let line = line.replace(" B", &format!(" {backup}"));
                let status = user.with(&line, &[], if step.starts_with("PUT") { way } else { "" }).await.status;
                assert!(status.is_success(), "{line} of {way}: {status}");
                if ["DELETE F", "MOVE F B"].contains(&step) {
                    assert_eq!(user.status(&format!("PROPFIND {file}")).await, 404, "after {line}");
                }
            }
            assert_eq!(ana.values(path, "fileid").await, id, "{way} of {file}");
            assert_eq!(user.ask(&format!("GET {file}")).await.body, way);
        }
        let history = ana.client.call("/files/list_revisions", json!({ "path": path })).await.ok();
        assert_eq!(history["entries"].as_array().unwrap().len(), 1 + ways.len(), "{file}");
    }
    assert_eq!(ben.values("~", "displayname").await.len(), 4, "the three shares stay");
    assert!(ben.client.paths("").await.is_empty());
    for user in [&ana, &ben] {
        assert_eq!(user.client.call("/files/list_trash", json!({})).await.ok()["items"], json!([]));
    }
}

#[tokio::test]
async fn a_save_through_a_random_name_keeps_the_file_in_each_api() {
    let node = Node::start(&[]);
    let ana = Dav::for_user(&node, "ana").await;
    let ben = Dav::for_user(&node, "ben").await;
    let client = &ana.client;
    let id = client.put("/a.txt", "", b"first").await.ok()["id"].as_str().unwrap().to_owned();
    ana.share("/a.txt", "ben", "editor").await;
    for api in ["own", "dropbox", "google", "webdav"] {
        let draft = match api {
            "webdav" => {
                assert_eq!(ben.with("PUT ~/x7Qp2k", &[], api).await.status, 201);
                String::new()
            }
            _ => client.put("/x7Qp2k", "", api.as_bytes()).await.ok()["id"].as_str().unwrap().to_owned(),
        };
        let (deleted, moved) = match api {
            "own" => (
                client.call("/files/delete", json!({ "path": "/a.txt" })).await,
                client.call("/files/move", json!({ "from": "/x7Qp2k", "to": "/a.txt" })).await,
            ),
            "dropbox" => (
                client.call("/2/files/delete_v2", json!({ "path": "/a.txt" })).await,
                client.call("/2/files/move_v2", json!({ "from_path": "/x7Qp2k", "to_path": "/a.txt" })).await,
            ),
            "google" => {
                let name = Bytes::from(r#"{"name":"a.txt"}"#);
                let headers = [("content-type", "application/json")];
                (
                    client.send(Method::DELETE, &format!("/drive/v3/files/{id}"), &[], Bytes::new()).await,
                    client.send(Method::PATCH, &format!("/drive/v3/files/{draft}"), &headers, name).await,
                )
            }
            _ => (ben.ask("DELETE ~/a.txt").await, ben.ask("MOVE ~/x7Qp2k ~/a.txt").await),
        };
        assert!(deleted.status.is_success() && moved.status.is_success(), "{api}: {} {}", deleted.status, moved.status);
        assert_eq!(ben.ask("GET ~/a.txt").await.body, api);
    }
    let history = client.call("/files/list_revisions", json!({ "path": "/a.txt" })).await.ok();
    assert_eq!(history["entries"].as_array().unwrap().len(), 5);
}

#[tokio::test]
async fn a_date_that_is_set_after_the_upload_is_the_date_of_the_file() {
    let node = Node::start(&[]);
    let ana = Dav::for_user(&node, "ana").await;
    let ben = Dav::for_user(&node, "ben").await;
    ana.has(&["/one"]).await;
    ana.share("/one", "ben", "editor").await;
    let windows = "Sat, 14 Jul 2012 10:00:00 GMT";
    for (user, path, space, name, value, year) in [
        (&ana, "/one", "urn:schemas-microsoft-com:", "Win32LastModifiedTime", windows, "2012"),
        (&ana, "/one", "DAV:", "lastmodified", "Tue, 06 Nov 2018 11:07:03 GMT", "2018"),
        (&ben, "~/one", "DAV:", "lastmodified", "1000000000", "2001"),
    ] {
        let etag = ana.values("/one", "getetag").await;
        let property = format!(r#"<{name} xmlns="{space}">{value}</{name}>"#);
        let update = format!(r#"<propertyupdate xmlns="DAV:"><set><prop>{property}</prop></set></propertyupdate>"#);
        assert!(user.with(&format!("PROPPATCH {path}"), &[], &update).await.text().contains("200 OK"));
        let history = ana.client.call("/files/list_revisions", json!({ "path": "/one" })).await.ok();
        assert_eq!(history["entries"].as_array().unwrap().len(), 1);
        assert!(history["entries"][0]["client_modified"].as_str().unwrap().starts_with(year), "{history}");
        assert_eq!(ana.values("/one", "getetag").await == etag, value == windows, "only Windows ends an upload so");
    }
    assert!(!ana.ask("PROPFIND /one").await.text().contains(windows), "Explorer sees the later date, too");
}

#[tokio::test]
async fn the_root_reflects_each_change_in_a_share_and_no_other() {
    let node = Node::start(&[]);
    let ana = Dav::for_user(&node, "ana").await;
    let ben = Dav::for_user(&node, "ben").await;
    ana.has(&["/x/in/sub/a", "/y/IN/b"]).await;
    let owner = &place::owner_of("ana");
    let mut last = String::new();
    let mut has_changed = async || {
        let tag = ben.values("/", "getetag").await.remove(0);
        assert!(ben.with("PROPFIND /", &[("depth", "0")], "").await.text().contains(&tag), "at both depths");
        std::mem::replace(&mut last, tag.clone()) != tag
    };
    has_changed().await;
    assert_eq!(ben.values("/", "displayname").await, [""]);
    ana.share("/x/in", "ben", "viewer").await;
    assert!(has_changed().await);
    assert_eq!(ben.values("/", "size").await, ["11", "11"], "what a sync will download");
    assert_eq!(ben.values("~", "owner-id").await, ["ben", owner.as_str()]);
    assert_eq!(ben.values("~/in", "permissions").await, ["SGDNV", "SG"]);
    ana.has(&["/x/beside"]).await;
    assert!(!has_changed().await);
    ana.has(&["/x/in/sub/c"]).await;
    assert!(has_changed().await);
    ana.share("/x/in", "ben", "editor").await;
    assert!(has_changed().await);
    assert_eq!(ben.values("~/in/sub", "permissions").await, ["SGDNVCK", "SGDNVW", "SGDNVW"]);

    // Share a second entry with the same name, and a file that is already inside a share.
    ana.share("/y/IN", "ben", "viewer").await;
    ana.share("/x/in/sub/a", "ben", "editor").await;
    let second = format!("IN ({})", ana.values("/y/IN", "fileid").await[0].parse::<u64>().unwrap() & ENTRY_BITS);
    assert_eq!(ben.values("~", "displayname").await, [owner.as_str(), "in", &second, "a"]);
    assert_eq!(ben.ask(&format!("GET ~/{}/b", second.replace(' ', "%20"))).await.body, "/y/IN/b");
    assert_ne!(ben.values("~/a", "id").await, ben.values("~/in/sub/a", "id").await);
    assert_eq!(ben.status("MOVE ~/in/sub/a ~/a").await, 403, "it would delete the file");
    let received = "/ocs/v2.php/apps/files_sharing/api/v1/shares?format=json&shared_with_me=true";
    let received = &ben.client.send(Method::GET, received, &[], Bytes::new()).await.ok()["ocs"]["data"][2];
    assert_eq!(received["path"], format!("/Shared with me/{owner}/a"));
    assert_eq!(received["uid_owner"], *owner);

    // No entry of the user's own can take the place of the folder of shares.
    assert_eq!(ben.client.put("/shared%20with%20me/mine", "", b"mine").await.status, 422);
    assert_eq!(ben.values("/", "displayname").await, ["", "Shared with me"]);
    has_changed().await;
    ana.client.call("/files/delete", json!({ "path": "/y" })).await.ok();
    assert!(has_changed().await);
}

#[tokio::test]
async fn locks_bind_owner_and_members_and_reveal_nothing_outside_the_share() {
    let node = Node::start(&[]);
    let ana = Dav::for_user(&node, "ana").await;
    let ben = Dav::for_user(&node, "ben").await;
    ana.has(&["/desk/in/a", "/desk/one", "/desk/other"]).await;
    ana.share("/desk/in", "ben", "editor").await;
    ana.share("/desk/one", "ben", "editor").await;
    let unlock = async |user: &Dav<'_>, path: &str, token: &str| {
        user.with(&format!("UNLOCK {path}"), &[("lock-token", token)], "").await.status
    };
    let other = ana.ask("LOCK /desk/other").await.header("lock-token").to_owned();
    for (of_ben, of_ana) in [("~/in/a", "/desk/in/a"), ("~/one", "/desk/one")] {
        let lock = ben.ask(&format!("LOCK {of_ben}")).await;
        assert!(lock.text().contains(&format!("<d:lockroot><d:href>{}<", ben.url(of_ben))), "{}", lock.text());
        let token = lock.header("lock-token");
        let put = format!("PUT {of_ben}");
        assert_eq!([ana.status(&format!("PUT {of_ana}")).await, ben.status(&put).await], [423, 423]);
        assert_eq!(ben.with(&put, &[("if", &format!("<{}> ({token})", ben.url(of_ben)))], "").await.status, 204);
        assert_eq!(unlock(&ben, of_ben, &other).await, 409);
        assert_eq!(unlock(&ben, of_ben, token).await, 204);
    }
    assert_eq!(unlock(&ana, "/desk/other", &other).await, 204, "it has outlived the changes of the member");

    let of_ana = ana.ask("LOCK /desk/one").await.header("lock-token").to_owned();
    let with_token = format!("<{}> ({of_ana})", ben.url("~/one"));
    assert_eq!(ben.with("PUT ~/one", &[("if", &with_token)], "").await.status, 423, "the token is not his");
    assert_eq!([unlock(&ben, "~/one", &of_ana).await, unlock(&ana, "/desk/one", &of_ana).await], [403, 204]);
    let of_ben = ben.ask("LOCK ~/one").await.header("lock-token").to_owned();
    assert_eq!(unlock(&ana, "/desk/one", &of_ben).await, 204, "the drive is hers");

    let above = ana.ask("LOCK /desk").await.header("lock-token").to_owned();
    assert_eq!(ben.status("PUT ~/in/a").await, 423);
    assert_eq!(unlock(&ben, "~/in", &above).await, 403);
    assert_eq!(unlock(&ana, "/desk/in", "<other>").await, 409);
    ana.client.call("/files/star", json!({ "path": "/desk/in/a", "starred": true })).await.ok();
    let listed = ben.ask("PROPFIND ~/in").await.text().to_owned();
    assert!(listed.contains("activelock") && !listed.contains("desk") && !listed.contains("favorite"), "{listed}");
}

#[tokio::test]
async fn an_infinite_depth_goes_into_shares() {
    let node = Node::start(&[]);
    let ana = Dav::for_user(&node, "ana").await;
    let ben = Dav::for_user(&node, "ben").await;
    ana.has(&["/in/sub/a", "/secret"]).await;
    ana.share("/in", "ben", "viewer").await;
    ben.has(&["/own/deep/b"]).await;
    let names = async |path: &str, headers: &[(&str, &str)]| {
        let answer = ben.with(&format!("PROPFIND {path}"), headers, "").await;
        let names = answer.text().split("<d:displayname>").skip(1).map(|rest| rest.split('<').next().unwrap());
        names.collect::<Vec<_>>().join(",")
    };
    let owner = place::owner_of("ana");
    let infinity = [("depth", "infinity")];
    assert_eq!(names("/", &infinity).await, format!(",Shared with me,{owner},in,sub,a,own,deep,b"));
    assert_eq!(names("~", &infinity).await, format!("{owner},in,sub,a"));
    assert_eq!(names("~/in/sub", &infinity).await, "sub,a");
    assert_eq!(names("/own", &[]).await, "own,deep,b");
}

#[tokio::test]
async fn a_failed_date_condition_or_a_foreign_destination_stops_a_change() {
    let node = Node::start(&[]);
    let ana = Dav::for_user(&node, "ana").await;
    assert_eq!(ana.with("PUT /a", &[("x-oc-mtime", "1000000000")], "first").await.status, 201);
    assert_eq!([ana.status("MKCOL @uploads/t").await, ana.status("PUT @uploads/t/1").await], [201; 2]);
    let before = [("if-unmodified-since", "Sun, 09 Sep 2001 01:46:39 GMT")];
    for (line, body) in [
        ("GET /a", ""),
        ("PUT /a", "second"),
        ("DELETE /a", ""),
        ("MOVE /a /b", ""),
        ("COPY /a /b", ""),
        ("LOCK /a", LOCK),
        ("PROPPATCH /a", r#"<propertyupdate xmlns="DAV:"/>"#),
        ("MOVE @uploads/t/.file /a", ""),
    ] {
        assert_eq!(ana.with(line, &before, body).await.status, 412, "{line}");
    }
    let elsewhere = format!("https://other.example{}", ana.url("/b"));
    let here = format!("{}{}", node.web, ana.url("/b"));
    assert_eq!(ana.with("MOVE /a", &[("destination", elsewhere.as_str())], "").await.status, 502);
    let in_time = [("if-unmodified-since", "Sun, 09 Sep 2001 01:46:40 GMT"), ("destination", here.as_str())];
    assert_eq!(ana.with("MOVE /a", &in_time, "").await.status, 201);
    assert_eq!(ana.client.get("/b").await.body, "first");
    // Behind a proxy that replaces Host, the destination has a name that the server does not know.
    let public = format!("https://drive.example{}", ana.url("/c"));
    assert_eq!(ana.with("MOVE @uploads/t/.file", &[("destination", public.as_str())], "").await.status, 201);
}

#[tokio::test]
async fn chunks_and_moves_respect_the_owner() {
    let node = Node::start(&[]);
    let ana = Dav::for_user(&node, "ana").await;
    let ben = Dav::for_user(&node, "ben").await;
    place::set_quota(&node, "ana", "1MiB");
    ana.has(&["/in/sub/a"]).await;
    ana.share("/in", "ben", "editor").await;
    ana.share("/in/sub", "ben", "editor").await;
    let send = async |begin: &str| {
        let begun =
            [ben.status(begin).await, ben.status("PUT @uploads/t/1").await, ben.status("PUT @uploads/t/2").await];
        assert_eq!(begun, [201; 3], "{begin}");
    };
    let used = async || ben.client.send(Method::GET, "/ocs/v2.php/cloud/user", &[], Bytes::new()).await.ok();
    for (begin, name) in [("MKCOL @uploads/t", "old"), ("MKCOL @uploads/t ~/in/new", "new")] {
        send(begin).await;
        assert_eq!(ben.status(&format!("MOVE @uploads/t/.file ~/in/{name}")).await, 201);
        assert_eq!(ana.client.get(&format!("/in/{name}")).await.body, "benben");
        assert_eq!(used().await["ocs"]["data"]["quota"]["used"], 0);
    }

    // The copy would be inside the source, so deleting the source would delete both.
    let before = ana.client.paths("").await;
    assert_eq!(ben.status("MOVE ~/in/sub ~/sub/deeper").await, 412);
    ben.has(&["/mine/small"]).await;
    ben.client.put("/mine/large", "", &vec![7; 2 << 20]).await.ok();
    assert_eq!(ben.status("MOVE /mine/large ~/in/sub/a").await, 507);
    assert_eq!(ben.status("MOVE /mine ~/in/mine").await, 507);
    assert_eq!(ben.client.paths("").await, ["/mine/", "/mine/large", "/mine/small"]);

    assert_eq!(ben.status("MKCOL @uploads/u ~/in/late").await, 201);
    assert_eq!(ben.status("PUT @uploads/u/1").await, 201);
    ana.share("/in", "ben", "viewer").await;
    assert_eq!(ben.status("PUT @uploads/u/2").await, 404);
    assert_eq!(ben.status("MOVE @uploads/u/.file ~/in/late").await, 404);
    send("MKCOL @uploads/t").await;
    assert_eq!(ben.status("MOVE @uploads/t/.file ~/in/late").await, 403);
    assert_eq!(ana.client.paths("").await, before);
}

also_in_a_space!(
    the_matrix_of_roles,
    a_save_through_other_names_keeps_the_file_and_its_members,
    a_save_through_a_random_name_keeps_the_file_in_each_api,
    a_date_that_is_set_after_the_upload_is_the_date_of_the_file,
    the_root_reflects_each_change_in_a_share_and_no_other,
    locks_bind_owner_and_members_and_reveal_nothing_outside_the_share,
    an_infinite_depth_goes_into_shares,
    a_failed_date_condition_or_a_foreign_destination_stops_a_change,
    chunks_and_moves_respect_the_owner,
);
