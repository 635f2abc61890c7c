//! Tests the ways to find files: activity, stars, and the conditions of a search.

use http::Method;
use serde_json::{Value, json};

use super::client::{Client, path_of};
use crate::drive::place::also_in_a_space;
use crate::node::Node;

/// Follows the cursor in pages of two, and returns the items of the field `list`.
async fn all(client: &Client<'_>, operation: &str, mut asked: Value, list: &str) -> Vec<Value> {
    let mut items = Vec::new();
    asked["limit"] = json!(2);
    loop {
        let page = client.call(operation, asked.clone()).await.ok();
        items.extend(page[list].as_array().unwrap().clone());
        if page["cursor"].is_null() {
            return items;
        }
        asked["cursor"] = page["cursor"].clone();
    }
}

async fn activity(client: &Client<'_>, query: &str, asked: Value) -> Vec<String> {
    let line = |event: &Value| {
        let words = [&event["action"], &event["entry"]["path"], &event["former_name"], &event["author"]];
        words.into_iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" ")
    };
    all(client, &format!("/files/activity{query}"), asked, "events").await.iter().map(line).collect()
}

#[tokio::test]
async fn activity_lists_the_changes_in_a_folder_and_nothing_else() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let ben = Client::for_user(&node, "ben").await;
    let go = async |from: &str, to: &str| ana.call("/files/move", json!({ "from": from, "to": to })).await.ok();
    let delete = async |path: &str| ana.call("/files/delete", json!({ "path": path })).await.ok();
    for path in ["/in/a", "/in/b", "/in/c", "/in/d", "/in/e", "/in/f", "/in/g", "/out/secret", "/out/hidden", "/other"]
    {
        ana.put(path, "", b"first").await.ok();
    }
    ana.call("/members/set", json!({ "path": "/in", "user": "ben", "role": "editor" })).await.ok();
    let root = ben.call("/shared/list", json!({})).await.ok()["folders"][0]["root"].clone();
    let root = format!("root={}", root.as_str().unwrap());
    go("/out/secret", "/out/plain").await;
    delete("/out/hidden").await;
    go("/out", "/in/sub").await;
    ben.put("/b", &format!("&mode=overwrite&{root}"), b"second").await.ok();
    go("/in/c", "/in/c2").await;
    go("/in/d", "/d").await;
    delete("/in/e").await;
    ana.call("/files/undelete", json!({ "trashed": delete("/in/f").await["trashed"] })).await.ok();
    ana.call("/files/purge", json!({ "trashed": delete("/in/g").await["trashed"] })).await.ok();

    let expected = [
        "restored /f ana",
        "deleted /e ana",
        "moved_out /d ana",
        "renamed /c2 c ana",
        "changed /b ben",
        "moved /sub ana",
        "renamed /sub/plain ana",
        "added /a ana",
    ];
    assert_eq!(activity(&ben, &format!("?{root}"), json!({})).await, expected);
    assert_eq!(
        activity(&ana, "", json!({ "path": "/in" })).await,
        expected.map(|line| line.replacen(" /", " /in/", 1))
    );
    let recent = activity(&ana, "", json!({ "files_only": true })).await;
    let recent: Vec<&str> = recent.iter().map(|line| line.split(' ').nth(1).unwrap()).collect();
    assert_eq!(recent, ["/in/f", "/d", "/in/c2", "/in/b", "/in/sub/plain", "/other", "/in/a"]);

    ana.call("/members/set", json!({ "path": "/in", "user": "ben", "role": "viewer" })).await.ok();
    assert_eq!(ben.call(&format!("/files/activity?{root}"), json!({})).await.error(), (403, "denied".into()));
}

#[tokio::test]
async fn a_star_stays_with_its_entry() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    let star = async |path: &str, on: bool| ana.call("/files/star", json!({ "path": path, "starred": on })).await.ok();
    let starred =
        async || all(&ana, "/files/list_starred", json!({}), "entries").await.iter().map(path_of).collect::<Vec<_>>();
    for path in ["/f/a", "/b", "/c", "/d"] {
        ana.put(path, "", b"first").await.ok();
    }
    for (path, on) in [("/f", true), ("/f/a", true), ("/b", true), ("/b", true), ("/c", true), ("/c", false)] {
        star(path, on).await;
    }
    ana.call("/files/move", json!({ "from": "/f", "to": "/g" })).await.ok();
    ana.put("/b", "&mode=overwrite", b"second").await.ok();
    assert_eq!(starred().await, ["/g/", "/g/a", "/b"]);
    let deleted = ana.call("/files/delete", json!({ "path": "/g" })).await.ok();
    assert_eq!(starred().await, ["/b"]);
    ana.call("/files/undelete", json!({ "trashed": deleted["trashed"] })).await.ok();
    assert_eq!(starred().await, ["/g/", "/g/a", "/b"]);

    // Nextcloud's clients call a star a favourite.
    let dav = async |method: &str, name: &str, element: &str, inner: &str| {
        let body = format!(r#"<{element} xmlns="DAV:" xmlns:oc="http://owncloud.org/ns">{inner}</{element}>"#);
        let method = Method::from_bytes(method.as_bytes()).unwrap();
        let path = format!("/remote.php/dav/files/ana/{name}");
        ana.send(method, &path, &[], body.into()).await.text().to_owned()
    };
    for (name, before, after) in [("b", 1, 0), ("d", 0, 1)] {
        let found = dav("PROPFIND", name, "propfind", "<prop><oc:favorite/></prop>").await;
        assert!(found.contains(&format!("<oc:favorite>{before}<")), "{found}");
        dav(
            "PROPPATCH",
            name,
            "propertyupdate",
            &format!("<set><prop><oc:favorite>{after}</oc:favorite></prop></set>"),
        )
        .await;
    }
    assert_eq!(starred().await, ["/g/", "/g/a", "/d"]);
}

#[tokio::test]
async fn a_search_takes_kinds_and_dates() {
    let node = Node::start(&[]);
    let ana = Client::for_user(&node, "ana").await;
    for (path, year) in
        [("/jar/a.jpg", 2001), ("/jar.png", 2002), ("/jar.mp4", 2003), ("/jar.docx", 2004), ("/jar.pdf", 2005)]
    {
        ana.put(path, &format!("&client_modified={year}-01-01T00:00:00Z"), b"x").await.ok();
    }
    for (asked, expected) in [
        (json!({ "query": "", "kinds": ["image", "video"] }), "/jar.mp4 /jar.png /jar/a.jpg"),
        (json!({ "query": "jar", "kinds": ["image"] }), "/jar.png"),
        (json!({ "query": "jar", "kinds": ["folder", "document"] }), "/jar.docx /jar/"),
        (
            json!({ "query": "", "modified_from": "2002-01-01T00:00:00Z", "modified_before": "2004-01-01T00:00:00Z" }),
            "/jar.mp4 /jar.png",
        ),
    ] {
        let found = all(&ana, "/files/search", asked.clone(), "entries").await;
        assert_eq!(found.iter().map(path_of).collect::<Vec<_>>().join(" "), expected, "{asked}");
    }
    for wrong in [
        json!({ "query": " " }),
        json!({ "query": "a", "kinds": ["x"] }),
        json!({ "query": "a", "modified_from": "x" }),
    ] {
        assert_eq!(ana.call("/files/search", wrong).await.error(), (400, "invalid".into()));
    }
}

also_in_a_space!(
    activity_lists_the_changes_in_a_folder_and_nothing_else,
    a_star_stays_with_its_entry,
    a_search_takes_kinds_and_dates,
);
