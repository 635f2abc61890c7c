//! Tests the requests of Nextcloud's phone apps: previews, the gallery's search, and favourites.

use std::io::Cursor;

use bytes::Bytes;
use http::Method;
use image::{ImageFormat, RgbImage};
use serde_json::json;

use super::client::Client;
use crate::answer::Answer;
use crate::drive::place::{self, also_in_a_space};
use crate::node::Node;

const SPACES: &str = r#"xmlns:d="DAV:" xmlns:oc="http://owncloud.org/ns" xmlns:nc="http://nextcloud.org/ns""#;
const PROPS: &str = "<d:prop><d:displayname/><oc:fileid/><oc:favorite/><nc:has-preview/></d:prop>";

async fn send_request(
    client: &Client<'_>,
    method: &str,
    address: &str,
    headers: &[(&str, &str)],
    body: Vec<u8>,
) -> Answer {
    client.send(Method::from_bytes(method.as_bytes()).unwrap(), address, headers, Bytes::from(body)).await
}

async fn search(client: &Client<'_>, scope: &str, rest: &str) -> Answer {
    let address = place::address(&client.token, &format!("/remote.php/dav/files/{scope}/"));
    let scope = address.trim_start_matches("/remote.php/dav").trim_end_matches('/');
    let from = format!("<d:from><d:scope><d:href>{scope}</d:href><d:depth>infinity</d:depth></d:scope></d:from>");
    let search = format!("<d:basicsearch><d:select>{PROPS}</d:select>{from}{rest}</d:basicsearch>");
    send_request(
        client,
        "SEARCH",
        "/remote.php/dav",
        &[],
        format!("<d:searchrequest {SPACES}>{search}</d:searchrequest>").into(),
    )
    .await
}

fn clause(operator: &str, property: &str, literal: &str) -> String {
    format!(
        "<d:where><d:{operator}><d:prop><{property}/></d:prop><d:literal>{literal}</d:literal></d:{operator}></d:where>"
    )
}

/// Finds a property by its prefix, as the app for iOS does.
fn values(answer: &Answer, name: &str) -> String {
    assert_eq!(answer.status, 207, "{}", answer.text());
    let begin = format!("<{name}>");
    answer.text().split(&begin).skip(1).map(|rest| rest.split('<').next().unwrap()).collect::<Vec<_>>().join(",")
}

/// Creates two users. Ana has three pictures from the years 2001 to 2008 and a text file, and shares `/trip` with ben.
async fn ana_and_ben(node: &Node) -> (Client<'_>, Client<'_>) {
    let ana = Client::for_user(node, "ana").await;
    let ben = Client::for_user(node, "ben").await;
    let mut picture = Cursor::new(Vec::new());
    RgbImage::new(200, 100).write_to(&mut picture, ImageFormat::Png).unwrap();
    ana.put("/trip/notes.txt", "", b"notes").await.ok();
    for (path, time) in [("trip/Sea.png", "1100000000"), ("old.png", "1000000000"), ("new.png", "1200000000")] {
        let address = format!("/remote.php/dav/files/ana/{path}");
        assert_eq!(
            send_request(&ana, "PUT", &address, &[("x-oc-mtime", time)], picture.get_ref().clone()).await.status,
            201
        );
    }
    ana.call("/members/set", json!({ "path": "/trip", "user": "ben" })).await.ok();
    (ana, ben)
}

#[tokio::test]
async fn the_gallery_finds_what_the_user_may_list() {
    let node = Node::start(&[]);
    let (ana, ben) = ana_and_ben(&node).await;
    let newest = "<d:orderby><d:order><d:prop><d:getlastmodified/></d:prop><d:descending/></d:order></d:orderby>";
    let pictures = clause("like", "d:getcontenttype", "image/%") + newest;
    let owner = place::owner_of("ana");
    let id = values(&search(&ana, "ana", &clause("eq", "d:displayname", "old.png")).await, "oc:fileid");
    for (client, scope, rest, expected) in [
        (&ana, "ana", pictures.clone(), "new.png,Sea.png,old.png"),
        (&ana, "ana", format!("{pictures}<d:limit><d:nresults>1</d:nresults></d:limit>"), "new.png"),
        (&ana, "ana/trip", pictures.clone(), "Sea.png"),
        (&ana, "ana", clause("lt", "d:getlastmodified", "2005-01-01T00:00:00Z") + newest, "Sea.png,old.png"),
        (&ana, "ana", clause("like", "d:displayname", "%sEa%"), "Sea.png"),
        (&ana, "ana", clause("eq", "oc:fileid", &id), "old.png"),
        (&ana, "ana/trip", clause("eq", "oc:fileid", &id), ""),
        (&ben, "ben", pictures.clone(), "Sea.png"),
        (&ben, format!("ben/Shared with me/{owner}").as_str(), pictures.clone(), "Sea.png"),
        (&ben, format!("ben/Shared%20with%20me/{owner}/trip").as_str(), pictures.clone(), "Sea.png"),
    ] {
        assert_eq!(values(&search(client, scope, &rest).await, "d:displayname"), expected, "{scope} {rest}");
    }
    assert_eq!(search(&ben, "ana", &pictures).await.status, 403);
    assert_eq!(search(&Client { node: &node, token: String::new() }, "ana", &pictures).await.status, 401);
    assert_eq!(search(&ana, "ana", &clause("eq", "nc:system-tags", "a")).await.status, 501);
}

#[tokio::test]
async fn favourites_are_the_stars() {
    let node = Node::start(&[]);
    let (ana, ben) = ana_and_ben(&node).await;
    let report = async |client: &Client<'_>, folder: &str, rule: &str| {
        let body =
            format!("<oc:filter-files {SPACES}>{PROPS}<oc:filter-rules>{rule}</oc:filter-rules></oc:filter-files>");
        send_request(client, "REPORT", &format!("/remote.php/dav/files/{folder}"), &[], body.into()).await
    };
    for (path, value) in [("trip/Sea.png", 1), ("old.png", 1), ("new.png", 1), ("new.png", 0)] {
        let set = format!("<d:set><d:prop><oc:favorite>{value}</oc:favorite></d:prop></d:set>");
        let body = format!("<d:propertyupdate {SPACES}>{set}</d:propertyupdate>");
        assert_eq!(
            send_request(&ana, "PROPPATCH", &format!("/remote.php/dav/files/ana/{path}"), &[], body.into())
                .await
                .status,
            207
        );
    }
    let rule = "<oc:favorite>1</oc:favorite>";
    assert_eq!(values(&report(&ana, "ana/", rule).await, "d:displayname"), "Sea.png,old.png");
    assert_eq!(values(&report(&ana, "ana/trip", rule).await, "d:displayname"), "Sea.png");
    assert_eq!(values(&search(&ana, "ana", &clause("eq", "oc:favorite", "yes")).await, "oc:favorite"), "1,1");
    assert_eq!(values(&report(&ben, "ben", rule).await, "d:displayname"), "");
    assert_eq!(report(&ben, "ana", rule).await.status, 403);
    assert_eq!(report(&ana, "ana/", "<oc:systemtag>1</oc:systemtag>").await.status, 501);
}

#[tokio::test]
async fn a_preview_needs_the_rights_of_its_file() {
    let node = Node::start(&[]);
    let (ana, ben) = ana_and_ben(&node).await;
    let get = async |client: &Client<'_>, rest: &str| {
        send_request(client, "GET", &format!("/index.php/{rest}"), &[], Vec::new()).await
    };
    let named = async |client: &Client<'_>, user: &str, name: &str| {
        search(client, user, &clause("eq", "d:displayname", name)).await
    };
    assert_eq!(values(&named(&ana, "ana", "notes.txt").await, "nc:has-preview"), "false");
    let own = named(&ana, "ana", "old.png").await;
    let shared = named(&ben, "ben", "Sea.png").await;
    assert_eq!(values(&own, "nc:has-preview"), "true");
    let own = values(&own, "oc:fileid");
    let shared = values(&shared, "oc:fileid");
    let by_id = |id: &str| format!("core/preview?fileId={id}&x=128&y=100&a=1&mode=cover");
    let owner = place::owner_of("ana");
    let top = place::space_of("ana").map_or_else(String::new, |space| format!("/Shared%20with%20me/{space}"));
    ana.call("/files/delete", json!({ "path": "/old.png" })).await.ok();
    for (client, address) in [
        (&ben, by_id(&shared)),
        (&ben, format!("core/preview.png?file=%2FShared%20with%20me%2F{owner}%2Ftrip%2FSea.png&x=128&y=-1")),
        (&ana, format!("apps/files/api/v1/thumbnail/128/128{top}/trip/Sea.png")),
        (&ana, format!("apps/files_trashbin/preview?fileId={own}&x=128&y=128")),
    ] {
        let answer = get(client, &address).await;
        assert_eq!(answer.status, 200, "{address}");
        assert_eq!(image::load_from_memory(&answer.body).unwrap().width(), 128);
        assert_eq!(get(&Client { node: &node, token: String::new() }, &address).await.status, 401);
    }
    let private: u64 = values(&named(&ana, "ana", "new.png").await, "oc:fileid").parse().unwrap();
    let beside = (shared.parse::<u64>().unwrap() >> 40 << 40) | (private % (1 << 40));
    assert_eq!(get(&ben, &by_id(&beside.to_string())).await.status, 404);
    assert_eq!(get(&ana, &by_id(&own)).await.status, 404);
    assert_eq!(get(&ana, &format!("core/preview.png?file={top}/trip/notes.txt")).await.status, 404);
    ana.call("/members/remove", json!({ "path": "/trip", "user": "ben" })).await.ok();
    assert_eq!(get(&ben, &by_id(&shared)).await.status, 404);
}

#[tokio::test]
async fn strangers_and_former_members_get_nothing() {
    let node = Node::start(&[]);
    let (ana, ben) = ana_and_ben(&node).await;
    let cy = Client::for_user(&node, "cy").await;
    let everything = clause("like", "d:displayname", "%");
    ana.put("/trip/gone.png", "", &ana.get("/old.png").await.body).await.ok();
    let own = values(&search(&ana, "ana", &clause("like", "d:displayname", "%.png")).await, "oc:fileid");
    let shared = values(&search(&ben, "ben", &clause("like", "d:displayname", "%.png")).await, "oc:fileid");
    assert_eq!(shared.split(',').count(), 2);
    ana.call("/files/delete", json!({ "path": "/trip/gone.png" })).await.ok();
    let by_id = async |client: &Client<'_>, route: &str, id: &str| {
        send_request(client, "GET", &format!("/index.php/{route}/preview?fileId={id}"), &[], Vec::new()).await.status
    };
    // The trash belongs to the owner, so even a member cannot use it.
    for id in shared.split(',') {
        assert_eq!(by_id(&ben, "apps/files_trashbin", id).await, 403);
    }
    ana.call("/members/set", json!({ "path": "/trip", "user": "ben", "role": "editor" })).await.ok();
    let set = "<d:set><d:prop><oc:favorite>1</oc:favorite></d:prop></d:set>";
    let star = format!("<d:propertyupdate {SPACES}>{set}</d:propertyupdate>");
    let owner = place::owner_of("ana");
    let sea = format!("/remote.php/dav/files/ben/Shared%20with%20me/{owner}/trip/Sea.png");
    assert_eq!(send_request(&ben, "PROPPATCH", &sea, &[], star.into()).await.status, 207);
    for (client, name, stars) in [(&ben, "ben", "1"), (&ana, "ana", "")] {
        assert_eq!(values(&search(client, name, &clause("eq", "oc:favorite", "yes")).await, "oc:favorite"), stars);
    }

    ana.call("/members/remove", json!({ "path": "/trip", "user": "ben" })).await.ok();
    for (client, name) in [(&ben, "ben"), (&cy, "cy")] {
        for id in own.split(',').chain(shared.split(',')) {
            assert_eq!(by_id(client, "core", id).await, 404, "{name} {id}");
            assert_eq!(by_id(client, "apps/files_trashbin", id).await, 404, "{name} {id}");
            assert_eq!(values(&search(client, name, &clause("eq", "oc:fileid", id)).await, "d:href"), "");
        }
        assert_eq!(values(&search(client, name, &everything).await, "d:href"), "");
        assert_eq!(search(client, &format!("{name}/Shared with me/{owner}/trip"), &everything).await.status, 404);
        assert_eq!(search(client, "ana", &everything).await.status, 403);
        let by_path = format!("/index.php/apps/files/api/v1/thumbnail/64/64/Shared%20with%20me/{owner}/trip/Sea.png");
        assert_eq!(send_request(client, "GET", &by_path, &[], Vec::new()).await.status, 404);
        let root = format!("/remote.php/dav/files/{name}");
        let listed = send_request(client, "PROPFIND", &root, &[("depth", "infinity")], Vec::new()).await;
        assert_eq!(values(&listed, "d:href"), format!("{root}/"));
    }
}

also_in_a_space!(
    the_gallery_finds_what_the_user_may_list,
    favourites_are_the_stars,
    a_preview_needs_the_rights_of_its_file,
    strangers_and_former_members_get_nothing,
);
