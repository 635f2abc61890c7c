//! Tests access to the drive: every route is requested by everybody who must not use it. The routes are read from the
//! API's description and from the routing tables of the compatible protocols. Expiry is tested with the code that
//! checks credentials (`services::accounts::access`), and the routes of accounts in `accounts::matrix`.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode};
use serde_json::{Map, Value, json};

use super::client::Client;
use super::description::{Operation, operations};
use crate::accounts::web::form;
use crate::drive::place::{self, also_in_a_space};
use crate::node::Node;

const DROPBOX: &str = include_str!("../../../src/api/drive/compat/dropbox.rs");
const GOOGLE: &str = include_str!("../../../src/api/drive/compat/google.rs");
/// The routes that need no token, because their responses are public or because the URL or cursor is the credential.
const OPEN: [&str; 3] = ["/discovery/v1/apis/drive/v3/rest", "/t/{link}", "/2/files/list_folder/longpoll"];
/// The operations that cannot refer to anything of another user.
const SELF_ONLY_OPERATIONS: [(Method, &str); 13] = [
    (Method::GET, "/account"),
    (Method::POST, "/files/comments/mentions"),
    (Method::POST, "/files/create_folder"),
    (Method::POST, "/files/list_copies"),
    (Method::POST, "/files/list_starred"),
    (Method::POST, "/files/list_trash"),
    (Method::POST, "/files/recent"),
    (Method::POST, "/files/upload"),
    (Method::POST, "/members/count"),
    (Method::POST, "/members/suggest"),
    (Method::POST, "/shared/list"),
    (Method::POST, "/shared/starred"),
    (Method::POST, "/transfers/list"),
];
/// The optional fields that requests set. The last two give an update something to change.
const SET_IF_OPTIONAL: [&str; 4] = ["id", "trashed", "label", "password"];
const SECRET: &[u8] = b"of ana alone";

/// A method and a path with placeholders, such as `/files/upload/{session}`.
type Route = (Method, String);

/// Extracts the routes from source text like `.route("/drive/v3/files", get(files::list).post(files::create))`.
fn parse_routes(source: &str) -> Vec<Route> {
    let methods = [("get(", Method::GET), ("post(", Method::POST), ("put(", Method::PUT), ("patch(", Method::PATCH)];
    let methods = methods.into_iter().chain([("delete(", Method::DELETE)]);
    let mut routes = Vec::new();
    for route in source.split(".route(").skip(1) {
        let (path, handlers) = route.trim_start().trim_start_matches('"').split_once('"').unwrap();
        let served = methods.clone().filter(|(name, _)| handlers.contains(name));
        routes.extend(served.map(|(_, method)| (method, path.to_owned())));
    }
    routes.retain(|(_, path)| !OPEN.contains(&path.as_str()));
    routes
}

/// Everything that ana has, with all its ids that another user could know.
struct OwnedResources {
    file: Value,
    trashed: Value,
    session: String,
    presigned: Value,
    link: Value,
    offer: Value,
    cursor: Value,
    /// The root of a folder that is shared with another user.
    root: String,
    /// The root of the whole drive, as a space has one.
    top: String,
}

impl OwnedResources {
    async fn for_owner(ana: &Client<'_>) -> Self {
        let file = ana.put("/secret.txt", "", SECRET).await.ok();
        ana.call("/files/create_folder", json!({ "path": "/folder" })).await.ok();
        ana.put("/old.txt", "", b"thrown away").await.ok();
        let deleted = ana.call("/files/delete", json!({ "path": "/old.txt" })).await.ok();
        let begun = ana.begin_upload("resumable", 10, json!({ "path": "/more.txt" })).await;
        let presigned = json!({ "path": "/parts.txt", "size": 10 });
        let presigned = ana.call("/files/upload?uploadType=presigned", presigned).await.ok();
        ana.call("/members/set", json!({ "path": "/folder", "user": "root", "role": "editor" })).await.ok();
        ana.node.admin_ok(&["team", "create", "staff"]);
        ana.call("/members/set_team", json!({ "path": "/folder", "team": "staff", "role": "editor" })).await.ok();
        let folder = ana.call("/files/metadata", json!({ "path": "/folder" })).await.ok();
        let users = ana.node.admin_json(&["user", "list"]);
        let ana_herself = users["users"].as_array().unwrap().iter().find(|user| user["name"] == "ana").unwrap();
        let owner = place::space_id(&ana.token).unwrap_or_else(|| ana_herself["id"].to_string());
        Self {
            trashed: deleted["trashed"].clone(),
            session: begun.split('?').next().unwrap().rsplit_once('/').unwrap().1.to_owned(),
            presigned: presigned["upload"].clone(),
            link: ana.call("/links/create", json!({ "path": "/secret.txt" })).await.ok(),
            offer: ana.call("/transfers/create", json!({ "path": "/folder", "user": "root" })).await.ok(),
            cursor: ana.call("/files/list", json!({ "path": "" })).await.ok()["cursor"].clone(),
            root: format!("{owner}-{}", &folder["id"].as_str().unwrap()["id:".len()..]),
            top: format!("{owner}-0000000000000001"),
            file,
        }
    }

    /// Replaces the placeholders of a path with ids.
    fn fill_placeholders(&self, path: &str) -> String {
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        path.replace("{session}", &self.session)
            .replace("{upload}", &text(&self.presigned))
            .replace("{id}", &text(&self.file["id"]))
            .replace("{rev}", &text(&self.file["rev"]))
    }

    /// Returns the path with its query, and the document, of a request that refers to something that ana owns.
    /// Documents refer to an entry by its id if they can, and queries refer to it by its path.
    fn request(&self, operation: &Operation) -> (String, Map<String, Value>) {
        let has_id = operation.document.iter().any(|field| field.name == "id");
        let in_query = operation.query.iter().filter(|field| field.is_required || field.name == "path");
        let in_document = operation.document.iter().filter(|field| match field.name.as_str() {
            "path" => !has_id,
            name => field.is_required || SET_IF_OPTIONAL.contains(&name),
        });
        let mut path = self.fill_placeholders(&operation.path);
        assert!(!path.contains('{'), "`Things::named` needs a value for {path}");
        for (at, field) in in_query.enumerate() {
            let value = self.value(operation, &field.name);
            let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            path += &format!("{}{}={value}", if at == 0 { '?' } else { '&' }, field.name);
        }
        (path, in_document.map(|field| (field.name.clone(), self.value(operation, &field.name))).collect())
    }

    fn value(&self, operation: &Operation, field: &str) -> Value {
        let refers_to_entry = operation.document.iter().any(|field| field.name == "path");
        match (operation.path.as_str(), field) {
            ("/files/download" | "/files/text" | "/files/thumbnail", "path") => json!("/secret.txt"),
            ("/files/rewind", "to") => json!("2099-01-01T00:00:00Z"),
            ("/links/update" | "/links/revoke", "id") => self.link["id"].clone(),
            (_, "id") if refers_to_entry => self.file["id"].clone(),
            (_, "from") => self.file["id"].clone(),
            (_, "rev") => self.file["rev"].clone(),
            (_, "revisions") => json!([{ "id": self.file["id"], "rev": self.file["rev"] }]),
            (_, "path") => json!("/folder"),
            (_, "to") => json!("/mine"),
            (_, "trashed") => self.trashed.clone(),
            (_, "transfer") => self.offer["id"].clone(),
            (_, "cursor") => self.cursor.clone(),
            (_, "root") => json!(self.root),
            (_, "user") => json!("root"),
            (_, "team") => json!("staff"),
            (_, "device") => json!("laptop"),
            (_, "label" | "query" | "title") => json!("secret"),
            (_, "starred") => json!(true),
            (_, "comment" | "text") => json!("1"),
            (_, "password") => Value::Null,
            (_, "first" | "at") => json!(0),
            (_, "bytes" | "version") => json!(1),
            (_, "stamp") => json!("1"),
            (path, _) => panic!("`Things::value` needs a value for `{field}` of {path}"),
        }
    }

    /// Checks that nothing has changed.
    async fn check(&self, ana: &Client<'_>) {
        assert_eq!(ana.paths("").await, ["/folder/", "/secret.txt"]);
        assert_eq!(&ana.get("/secret.txt").await.body[..], SECRET);
        let file = ana.call("/files/metadata", json!({ "path": "/secret.txt" })).await.ok();
        assert_eq!((&file["id"], &file["rev"]), (&self.file["id"], &self.file["rev"]));
        let trash = ana.call("/files/list_trash", json!({})).await.ok();
        assert_eq!((trash["items"].as_array().unwrap().len(), &trash["items"][0]["trashed"]), (1, &self.trashed));
        let links = ana.call("/links/list", json!({})).await.ok();
        assert_eq!((links["links"].as_array().unwrap().len(), &links["links"][0]["id"]), (1, &self.link["id"]));
        for path in ["/files/upload/{session}", "/files/upload/presigned/{upload}/parts"] {
            ana.send(Method::GET, &self.fill_placeholders(path), &[], Bytes::new()).await.ok();
        }
    }
}

#[tokio::test]
async fn every_route_needs_authentication() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let over = Client::sign_in(&node, "ana").await;
    form(&node, "/oauth2/revoke", &[("token", &over.token)]).await;
    let dropbox = parse_routes(DROPBOX);
    let google = parse_routes(GOOGLE);
    assert!(dropbox.len() > 30 && google.len() > 10, "the format of the tables has changed: {dropbox:?} {google:?}");
    let described = operations(&node, "token", false).await;
    let mut routes: Vec<Route> = described.into_iter().map(|operation| (operation.method, operation.path)).collect();
    routes.extend(dropbox.into_iter().chain(google));
    routes.extend([Method::PATCH, Method::DELETE, Method::POST].map(|method| (method, "/files/tus/x".to_owned())));
    routes.push((Method::POST, "/files/tus".to_owned()));

    let forged = [
        ("a forged token", format!("{}x", ana.token)),
        ("a revoked token", over.token.clone()),
        ("a token of nobody", "ona_nobody".to_owned()),
    ];
    // Try only one of the forged tokens for each route, because clients that send many wrong tokens are throttled.
    for ((method, path), forged) in routes.iter().zip(forged.iter().cycle()) {
        for (name, token) in [&("nobody", String::new()), forged] {
            let stranger = Client { node: &node, token: token.clone() };
            let path = path.replace(['{', '}'], "");
            let ask = || stranger.send(method.clone(), &path, &[], Bytes::new());
            let mut told = ask().await;
            if told.status == StatusCode::TOO_MANY_REQUESTS {
                tokio::time::sleep(Duration::from_millis(1500)).await;
                told = ask().await;
            }
            assert_eq!(told.status, StatusCode::UNAUTHORIZED, "{method} {path} by {name}: {:?}", told.body);
        }
    }
}

#[tokio::test]
async fn nobody_reaches_the_tree_of_another_user() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let bob = Client::for_user(&node, "bob").await;
    let things = OwnedResources::for_owner(&ana).await;
    let is_of_accounts = |path: &str| path.starts_with("/account/") || path.starts_with("/console/");
    let mut described = operations(&node, "token", false).await;
    described.retain(|operation| !is_of_accounts(&operation.path));
    for (method, path) in &SELF_ONLY_OPERATIONS {
        let before = described.len();
        described.retain(|operation| (&operation.method, operation.path.as_str()) != (method, *path));
        assert_eq!(described.len(), before - 1, "`OF_ONESELF` has {method} {path}, which is not described");
    }
    assert!(described.len() > 30, "{}", described.len());

    for operation in &described {
        let method = &operation.method;
        let (path, document) = things.request(operation);
        let body = if document.is_empty() { String::new() } else { Value::from(document.clone()).to_string() };
        let told = bob.send(method.clone(), &path, &[], body.clone().into()).await;
        // A cursor gets 410, because it is not bob's.
        let expected = if path.contains("cursor=") || document.contains_key("cursor") {
            410
        } else if path == "/shared/rename" {
            // Without `root`, it names bob's own drive, which is no space.
            403
        } else if path == "/files/check_revisions" {
            // It answers for each revision separately.
            assert_eq!(told.json()["states"], json!(["not_found"]));
            200
        } else if path == "/files/check_timeline" {
            // Without `root`, it names bob's own drive.
            200
        } else {
            404
        };
        assert_eq!(
            told.status.as_u16(),
            expected,
            "{method} {path} {body}: {:?}\nA new operation may need another value in `Things::value`, or a place in \
             `OF_ONESELF` if it cannot name anything of another user.",
            told.body
        );

        for root in [&things.root, &things.top] {
            let within = format!("{path}{}root={root}", if path.contains('?') { '&' } else { '?' });
            let told = bob.send(method.clone(), &within, &[], body.clone().into()).await;
            // The status is 400 if the operation does not support shared folders.
            assert!(matches!(told.status.as_u16(), 400 | 404), "{method} {within}: {:?}", told.body);
        }
    }
    assert_eq!(bob.paths("").await, Vec::<String>::new());
    things.check(&ana).await;
}

/// In the compatible protocols, ids of ana's entries are looked up in bob's drive.
#[tokio::test]
async fn no_other_api_reaches_the_tree_of_another_user() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let bob = Client::for_user(&node, "bob").await;
    let things = OwnedResources::for_owner(&ana).await;
    let mut routes = parse_routes(GOOGLE);
    // This route would end bob's session.
    routes.extend(parse_routes(DROPBOX).into_iter().filter(|(_, path)| path != "/2/auth/token/revoke"));
    for file in [&things.file["id"], &things.file["path"]] {
        let session = json!({ "session_id": things.session, "offset": 0 });
        let entry = json!({ "path": file, "from_path": file, "to_path": "/mine" });
        let named = json!({
            "path": file, "from_path": file, "to_path": "/mine", "entries": [entry], "rev": things.file["rev"],
            "cursor": session, "commit": { "path": "/mine" }, "url": things.link["url"], "settings": {}, "query": "secret",
            "name": "mine", "keepForever": true,
        });
        let text = named.to_string();
        for (method, path) in &routes {
            let path = things.fill_placeholders(path);
            let (path, body) = match *method {
                Method::GET => (format!("{path}?alt=media"), Bytes::new()),
                _ => (path, text.clone().into()),
            };
            let told = bob.send(method.clone(), &path, &[("dropbox-api-arg", &text)], body).await;
            let holds_the_secret = told.body.windows(SECRET.len()).any(|part| part == SECRET);
            assert!(!holds_the_secret, "{method} {path}: {:?}", told.body);
        }
    }
    things.check(&ana).await;
}

#[tokio::test]
async fn a_link_with_a_password_is_closed_at_each_of_its_routes() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    ana.put("/f/a.txt", "", b"a").await.ok();
    let asked = json!({ "path": "/f", "role": "edit", "password": "open sesame" });
    let link = ana.call("/links/create", asked).await.ok();
    let token = link["url"].as_str().unwrap().rsplit_once('/').unwrap().1;
    let visitor = Client { node: &node, token: String::new() };
    let unlock = format!("/s/{token}/unlock");
    assert_eq!(visitor.call(&unlock, json!({ "password": "guess" })).await.error(), (403, "wrong_password".into()));

    let described = operations(&node, "link", true).await;
    assert!(described.len() > 5, "{}", described.len());
    let made_up = format!("__Secure-onggi-link={}", "A".repeat(54));
    let closed: [&[(&str, &str)]; 2] = [&[], &[("cookie", &made_up)]];
    for Operation { method, path, .. } in described {
        let path = path.replace("{token}", token).replace("{session}", "x");
        for headers in closed {
            let told = visitor.send(method.clone(), &path, headers, Bytes::new()).await;
            assert_eq!(told.error(), (401, "password_required".into()), "{method} {path} {headers:?}");
        }
        // The owner's token does not open the link either: it is ignored.
        let told = ana.send(method.clone(), &path, &[], Bytes::new()).await;
        assert_eq!(told.status.as_u16(), 401, "{method} {path}");
    }
}

also_in_a_space!(nobody_reaches_the_tree_of_another_user);
