//! Tests office files: what an editor can do with its token, and that its saves overwrite nothing that it has not seen.

use std::collections::HashMap;

use bytes::Bytes;
use http::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::client::Client;
use crate::accounts::web::form;
use crate::answer::Answer;
use crate::drive::place::{self, also_in_a_space};
use crate::node::Node;

const COLLABORA: &str = "x-cool-wopi-timestamp";
const ONLYOFFICE: &str = "x-lool-wopi-timestamp";
const DISCOVERY: &str = r#"<wopi-discovery><net-zone><app>
    <action name="edit" ext="odt" urlsrc="https://office.example/edit?"/>
    <action name="view" ext="pages" urlsrc="https://office.example/view?"/>
    </app></net-zone></wopi-discovery>"#;

/// Starts a node with a mock editor that serves only its discovery document.
async fn with_editor() -> Node {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let setting = format!("office.url=http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(socket.read_u8().await.unwrap());
            }
            assert!(request.starts_with(b"GET /hosting/discovery "));
            let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{DISCOVERY}", DISCOVERY.len());
            socket.write_all(answer.as_bytes()).await.unwrap();
        }
    });
    Node::start(&["--set", &setting])
}

async fn get(client: &Client<'_>, address: &str) -> Answer {
    client.send(Method::GET, address, &[], Bytes::new()).await
}

/// A document in an editor.
struct Open<'n> {
    editor: Client<'n>,
    source: String,
    token: String,
    timestamp: String,
}

impl<'n> Open<'n> {
    async fn new(user: &Client<'n>, query: &str) -> Self {
        let page = get(user, &format!("/files/office?{query}")).await;
        assert_eq!(page.status, 200, "{}", page.text());
        let after =
            |start: &str| page.text().split_once(start).unwrap().1.split('"').next().unwrap().replace("&amp;", "&");
        let action = after("action=\"");
        let fields: HashMap<_, _> = form_urlencoded::parse(action.split_once('?').unwrap().1.as_bytes()).collect();
        let source = fields["WOPISrc"].to_string();
        let token = after("name=\"access_token\" value=\"");
        let editor = Client { node: user.node, token: String::new() };
        let mut open = Self { editor, source, token, timestamp: String::new() };
        open.timestamp = open.get("").await.text_of("LastModifiedTime");
        open
    }

    async fn get(&self, rest: &str) -> Answer {
        get(&self.editor, &format!("{}{rest}?access_token={}", self.source, self.token)).await
    }

    /// Saves the document and returns the status. `header` carries the timestamp of the revision that the editor has.
    async fn save(&mut self, header: &str, text: &'static str) -> u16 {
        let address = format!("{}/contents?access_token={}", self.source, self.token);
        let headers = [("x-wopi-override", "PUT"), (header, &self.timestamp)];
        let answer = self.editor.send(Method::POST, &address, &headers, text.into()).await;
        if answer.status == 200 {
            self.timestamp = answer.text_of("LastModifiedTime");
        }
        answer.status.as_u16()
    }
}

/// Returns the contents of all files, sorted.
async fn contents(client: &Client<'_>) -> Vec<String> {
    let mut all = Vec::new();
    for path in client.paths("").await.into_iter().filter(|path| !path.ends_with('/')) {
        let mark = if path.contains("(conflicted copy ") { "copy: " } else { "" };
        all.push(format!("{mark}{}", client.get(&path).await.text()));
    }
    all.sort();
    all
}

async fn share(owner: &Client<'_>, member: &Client<'_>, path: &str, role: &str) -> String {
    owner.call("/members/set", json!({ "path": path, "user": "ben", "role": role })).await.ok();
    let shared = member.call("/shared/list", json!({})).await.ok();
    let first: &Value = shared["files"].get(0).unwrap_or(&shared["folders"][0]);
    first["root"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn a_save_replaces_only_what_the_editor_has_seen() {
    let node = with_editor().await;
    let ana = Client::for_user(&node, "ana").await;
    assert_eq!(get(&ana, "/files/office/types").await.ok(), json!({ "endings": ["odt", "pages"] }));
    ana.put("/a.ODT", "", b"first").await.ok();
    let mut open = Open::new(&ana, "path=/a.ODT").await;
    let info = open.get("").await.ok();
    assert_eq!(
        (&info["BaseFileName"], &info["Size"], &info["UserCanWrite"]),
        (&json!("a.ODT"), &json!(5), &json!(true))
    );
    assert_eq!(open.get("/contents").await.text(), "first");
    assert_eq!(open.save(COLLABORA, "second").await, 200);
    ana.call("/files/move", json!({ "from": "/a.ODT", "to": "/f/b.odt" })).await.ok();
    let before = open.timestamp.clone();
    assert_eq!(open.save(ONLYOFFICE, "third").await, 200);
    assert_eq!(open.get("").await.text_of("LastModifiedTime"), open.timestamp);
    // Repeat the save as if its response had been lost.
    open.timestamp = before;
    assert_eq!(open.save(ONLYOFFICE, "third").await, 200);
    assert_eq!(contents(&ana).await, ["third"]);
    let history = ana.call("/files/list_revisions", json!({ "path": "/f/b.odt" })).await.ok().to_string();
    assert_eq!(
        history.matches(&format!(r#""device":"{}""#, place::device_of("ana", "office"))).count(),
        2,
        "{history}"
    );

    ana.put("/f/b.odt", "&mode=overwrite", b"of the laptop").await.ok();
    assert_eq!([open.save(COLLABORA, "fourth").await, open.save(COLLABORA, "fifth").await], [200; 2]);
    assert_eq!(contents(&ana).await, ["copy: fifth", "of the laptop"]);
    assert_eq!(open.save("x-no-time", "forced").await, 200);
    assert_eq!(contents(&ana).await, ["copy: fifth", "copy: forced", "of the laptop"]);

    // OnlyOffice saves into an empty file before it knows a timestamp.
    ana.put("/new.odt", "", b"").await.ok();
    assert_eq!(Open::new(&ana, "path=/new.odt").await.save("x-no-time", "blank").await, 200);
    assert_eq!(ana.get("/new.odt").await.text(), "blank");
    let address = format!("{}?access_token={}", open.source, open.token);
    assert_eq!(
        open.editor.send(Method::POST, &address, &[("x-wopi-override", "LOCK")], Bytes::new()).await.status,
        501
    );
}

#[tokio::test]
async fn a_token_opens_one_file_and_ends_with_the_rights_of_its_user() {
    let node = with_editor().await;
    let ana = Client::for_user(&node, "ana").await;
    let ben = Client::for_user(&node, "ben").await;
    for path in ["/f/a.odt", "/f/b.pages", "/f/c.zip", "/secret.odt"] {
        ana.put(path, "", b"text").await.ok();
    }
    let own = Open::new(&ana, "path=/f/a.odt").await;
    let secret = Open::new(&ana, "path=/secret.odt").await;
    let page = get(&ana, "/files/office?path=/f/a.odt").await;
    let policy = page.header("content-security-policy");
    assert!(
        policy.contains("form-action https://office.example;") && policy.ends_with("frame-src https://office.example")
    );
    assert_eq!(get(&own.editor, "/files/office?path=/f/a.odt").await.status, 401);
    assert_eq!(get(&own.editor, "/files/office/types").await.status, 401);
    assert_eq!(get(&ana, "/files/office?path=/f/c.zip").await.status, 400);
    assert_eq!(Open::new(&ana, "path=/f/b.pages").await.save(COLLABORA, "x").await, 403, "it is opened to be read");
    for token in [own.token.as_str(), &secret.token[1..], &ana.token, ""] {
        assert_eq!(get(&own.editor, &format!("{}/contents?access_token={token}", secret.source)).await.status, 401);
    }
    assert_eq!(Client { node: &node, token: own.token.clone() }.get("/f/a.odt").await.status, 401);

    let root = share(&ana, &ben, "/f", "editor").await;
    let id = ana.call("/files/metadata", json!({ "path": "/secret.odt" })).await.text_of("id");
    assert_eq!(get(&ben, &format!("/files/office?id={id}&root={root}")).await.status, 404);
    let mut open = Open::new(&ben, &format!("path=/a.odt&root={root}")).await;
    assert_eq!(open.source, own.source, "both edit together");
    assert_eq!(open.save(COLLABORA, "of ben").await, 200);
    share(&ana, &ben, "/f", "viewer").await;
    assert_eq!((open.save(COLLABORA, "more").await, &open.get("").await.ok()["UserCanWrite"]), (403, &json!(false)));
    ana.call("/members/remove", json!({ "path": "/f", "user": "ben" })).await.ok();
    assert_eq!(open.get("/contents").await.status, 404);
    assert_eq!(own.get("/contents").await.text(), "of ben");

    let root = share(&ana, &ben, "/secret.odt", "editor").await;
    let mut open = Open::new(&ben, &format!("path=/secret.odt&root={root}")).await;
    assert_eq!(open.save(COLLABORA, "one").await, 200);
    assert_eq!(ana.get("/secret.odt").await.text(), "one");
    ana.put("/secret.odt", "&mode=overwrite", b"of ana").await.ok();
    assert_eq!([open.save(COLLABORA, "two").await, open.save(COLLABORA, "three").await], [200; 2]);
    assert_eq!((ana.get("/secret.odt").await.text(), contents(&ben).await), ("of ana", vec!["three".to_owned()]));
    node.admin_ok(&["user", "disable", "ben"]);
    assert_eq!(open.get("").await.status, 401);

    ana.call("/files/delete", json!({ "path": "/secret.odt" })).await.ok();
    assert_eq!(secret.get("/contents").await.status, 404);
    form(&node, "/oauth2/revoke", &[("token", &ana.token)]).await;
    assert_eq!(own.get("/contents").await.status, 401);
}

#[tokio::test]
async fn without_an_editor_nothing_is_offered() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    ana.put("/a.odt", "", b"text").await.ok();
    assert_eq!(get(&ana, "/files/office/types").await.ok(), json!({ "endings": [] }));
    assert_eq!(get(&ana, "/files/office?path=/a.odt").await.status, 501);
}

also_in_a_space!(
    a_save_replaces_only_what_the_editor_has_seen,
    a_token_opens_one_file_and_ends_with_the_rights_of_its_user,
);
