//! Admin commands end to end: the command line, the admin API, and the effects on S3 clients.

mod history;
mod removal;

use http::{Method, StatusCode};
use serde_json::json;

use crate::accounts::web::{PASSWORD, Page, Proof, call, create_user, get, sign_in};
use crate::http::{s3, send, signed, signed_for, unsigned_payload_for};
use crate::node::{Node, error_of, onggi};

#[tokio::test]
async fn a_user_lives_from_creation_to_deletion() {
    let node = Node::start(&[]);
    let created = node.admin_json(&["user", "create", "ana", "--quota", "1MiB"]);
    assert_eq!(created["users"][0]["name"], "ana");
    assert_eq!(created["users"][0]["quota_bytes"], 1 << 20);
    let table = node.admin_ok(&["user", "list"]);
    assert!(table.starts_with("NAME") && table.contains("\nana ") && table.contains("1MiB"), "{table}");

    let key = node.admin_json(&["key", "create", "ana", "--description", "laptop"]);
    let access_key = key["access_key"].as_str().unwrap();
    let secret_key = key["secret_key"].as_str().unwrap();
    let as_ana = async |method, path: &str, body: &[u8]| {
        let request = signed(method, &format!("{}{path}", node.s3), body, access_key, secret_key);
        send(&[], request).await.unwrap().status()
    };
    assert_eq!(as_ana(Method::PUT, "/anas", b"").await, StatusCode::OK);
    assert_eq!(as_ana(Method::PUT, "/anas/one", b"12345").await, StatusCode::OK);
    assert_eq!(as_ana(Method::PUT, "/anas/big", &vec![0; 2 << 20]).await, StatusCode::FORBIDDEN, "over the quota");
    assert_eq!(
        s3(&node, Method::GET, "/anas/one", b"").await.status(),
        StatusCode::FORBIDDEN,
        "root has no access either"
    );

    let buckets = node.admin_json(&["bucket", "list", "--user", "ana"]);
    assert_eq!(buckets["buckets"][0]["name"], "anas");
    assert_eq!((&buckets["buckets"][0]["objects"], &buckets["buckets"][0]["bytes"]), (&1.into(), &5.into()));

    node.admin_ok(&["key", "disable", access_key]);
    assert_eq!(as_ana(Method::GET, "/anas/one", b"").await, StatusCode::FORBIDDEN);
    node.admin_ok(&["key", "enable", access_key]);
    assert_eq!(as_ana(Method::GET, "/anas/one", b"").await, StatusCode::OK);
    node.admin_ok(&["user", "disable", "ana"]);
    assert_eq!(as_ana(Method::GET, "/anas/one", b"").await, StatusCode::FORBIDDEN);
    node.admin_ok(&["user", "enable", "ana"]);
    node.admin_ok(&["user", "quota", "ana", "none"]);
    assert_eq!(as_ana(Method::PUT, "/anas/big", &vec![0; 2 << 20]).await, StatusCode::OK);

    let refused = node.admin(&["user", "delete", "ana"]);
    assert!(!refused.status.success());
    assert!(error_of(&refused).contains("owns buckets"), "{}", error_of(&refused));
    for path in ["/anas/one", "/anas/big", "/anas"] {
        assert_eq!(as_ana(Method::DELETE, path, b"").await, StatusCode::NO_CONTENT, "{path}");
    }
    node.admin_ok(&["user", "delete", "ana"]);
    assert_eq!(as_ana(Method::GET, "/", b"").await, StatusCode::FORBIDDEN);
}

#[tokio::test]
async fn only_admins_get_in() {
    let node = Node::start(&[]);
    node.admin_ok(&["user", "create", "guest"]);
    let key = node.admin_json(&["key", "create", "guest"]);
    let access_key = key["access_key"].as_str().unwrap();
    let secret_key = key["secret_key"].as_str().unwrap();
    for (access_key, secret_key) in
        [(access_key, secret_key), (crate::node::ACCESS_KEY, "wrong-secret"), ("nobody", "12345678")]
    {
        for command in [["user", "list"].as_slice(), &["user", "create", "eve"], &["status"], &["scrub", "start"]] {
            let output = node.admin_as(access_key, secret_key, command);
            assert!(!output.status.success(), "{access_key} {command:?}");
        }
    }
    let users = node.admin_json(&["user", "list"]);
    assert_eq!(users["users"].as_array().unwrap().len(), 2, "eve was not created: {users}");

    node.admin_ok(&["user", "create", "second", "--admin"]);
    let key = node.admin_json(&["key", "create", "second"]);
    let output =
        node.admin_as(key["access_key"].as_str().unwrap(), key["secret_key"].as_str().unwrap(), &["user", "list"]);
    assert!(output.status.success(), "{}", error_of(&output));
}

/// Root's first password is the secret of root's first key.
#[tokio::test]
async fn an_admin_gets_in_by_the_web_page() {
    let node = Node::start(&[]);
    let page = Page::open(&node, "root", crate::node::SECRET_KEY).await;
    assert!(page.admin);
    let made = call(&node, page.proof(), Method::POST, "/admin/v1/users", Some(json!({"name": "ana"}))).await;
    assert_eq!((made.status, made.header("cache-control")), (StatusCode::OK, "no-store"), "{}", made.text());
    let listed = get(&node, page.forged(), "/admin/v1/users").await;
    assert_eq!(listed.json()["users"].as_array().map(Vec::len), Some(2), "{}", listed.text());
    node.admin_with_input(&["user", "set-password", "root", "--password-stdin"], PASSWORD);
    assert_eq!(get(&node, page.proof(), "/admin/v1/users").await.status, StatusCode::UNAUTHORIZED);
}

/// The secret of a deleted key is not accepted as a password either.
#[tokio::test]
async fn the_first_password_is_revoked_with_the_first_key() {
    let node = Node::start(&[]);
    let new = node.admin_json(&["key", "create", "root"]);
    let access_key = new["access_key"].as_str().unwrap();
    let secret = new["secret_key"].as_str().unwrap();
    let page = Page::open(&node, "root", crate::node::SECRET_KEY).await;
    let path = format!("/account/access_keys/{}", crate::node::ACCESS_KEY);
    let refused = call(&node, page.proof(), Method::DELETE, &path, None).await;
    assert_eq!(refused.status, StatusCode::FORBIDDEN, "the key is root's only password: {}", refused.text());
    assert!(refused.text().contains("choose another password first"), "{}", refused.text());

    let deleted = node.admin_as(access_key, secret, &["key", "delete", crate::node::ACCESS_KEY]);
    assert!(deleted.status.success(), "{}", error_of(&deleted));
    assert_eq!(sign_in(&node, "root", crate::node::SECRET_KEY).await.status, StatusCode::BAD_REQUEST);
    assert_eq!(get(&node, page.proof(), "/admin/v1/users").await.status, StatusCode::UNAUTHORIZED);

    // A password that was set does not depend on keys.
    let mut set = node.admin_command(access_key, secret, &["user", "set-password", "root", "--password-stdin"]);
    let mut child = set.stdin(std::process::Stdio::piped()).spawn().unwrap();
    std::io::Write::write_all(&mut child.stdin.take().unwrap(), PASSWORD.as_bytes()).unwrap();
    assert!(child.wait().unwrap().success());
    let third = node.admin_as(access_key, secret, &["key", "create", "root", "--json"]);
    let third: serde_json::Value = serde_json::from_slice(&third.stdout).unwrap();
    assert!(
        node.admin_as(access_key, secret, &["key", "disable", third["access_key"].as_str().unwrap()]).status.success()
    );
    assert_eq!(sign_in(&node, "root", PASSWORD).await.status, StatusCode::OK);
}

/// Returns the method and path of every declared route, and of one that does not exist. The paths lack the prefix, and
/// name root and root's key, so that a request that got through would do visible harm.
fn routes() -> Vec<(Method, String)> {
    fn example(part: &str) -> &str {
        match part {
            "{name}" | "{user}" => "root",
            "{access_key}" => crate::node::ACCESS_KEY,
            _ if part.starts_with('{') => "1",
            _ => part,
        }
    }
    let document = onggi_admin::description::document();
    let mut routes = vec![(Method::GET, "/no-such-route".to_owned())];
    for (path, methods) in document["paths"].as_object().unwrap() {
        let parts: Vec<&str> = path.strip_prefix("/admin/v1").unwrap().split('/').map(example).collect();
        for method in methods.as_object().unwrap().keys() {
            routes.push((method.to_uppercase().parse().unwrap(), parts.join("/")));
        }
    }
    assert!(routes.len() > 92, "released routes are missing: {routes:?}");
    routes
}

#[tokio::test]
async fn every_route_is_for_admins() {
    let node = Node::start(&[]);
    create_user(&node, "guest");
    let (root_page, guest_page) =
        futures::join!(Page::open(&node, "root", crate::node::SECRET_KEY), Page::open(&node, "guest", PASSWORD));
    assert!(!guest_page.admin);
    let token = sign_in(&node, "root", crate::node::SECRET_KEY).await.text_of("access_token");
    let named = Some(json!({"name": "a program"}));
    let made = call(&node, root_page.proof(), Method::POST, "/account/app_passwords", named).await;
    let app_password = made.text_of("password");
    let guest = node.admin_json(&["key", "create", "guest"]);
    let guest = (guest["access_key"].as_str().unwrap(), guest["secret_key"].as_str().unwrap());
    let root = (crate::node::ACCESS_KEY, crate::node::SECRET_KEY);
    for (method, path) in &routes() {
        let url = format!("{}/admin/v1{path}", node.web);
        let status = async |request| send(&[&node.authority()], request).await.unwrap().status();
        let unsigned = http::Request::builder().method(method.clone()).uri(&url).body(Default::default()).unwrap();
        assert_eq!(status(unsigned).await, StatusCode::UNAUTHORIZED, "{method} {path} unsigned");
        // The backup routes stream their bodies, so the signature does not cover the body.
        let is_streamed = path.starts_with("/backup/") || path.starts_with("/restores/");
        let sign = if is_streamed { unsigned_payload_for } else { signed_for };
        for (service, (access_key, secret_key), refused) in [
            ("s3", root, StatusCode::BAD_REQUEST),
            ("onggi-admin", (root.0, guest.1), StatusCode::FORBIDDEN),
            ("onggi-admin", ("nobody", root.1), StatusCode::FORBIDDEN),
            ("onggi-admin", guest, StatusCode::FORBIDDEN),
        ] {
            let request = sign(service, method.clone(), &url, b"{}", access_key, secret_key);
            assert_eq!(status(request).await, refused, "{method} {path} for {service} by {access_key}");
        }
        let by = async |proof| call(&node, proof, method.clone(), &format!("/admin/v1{path}"), None).await.status;
        // The backup routes do not accept a session of the web page at all.
        let page_refused = if is_streamed { StatusCode::UNAUTHORIZED } else { StatusCode::FORBIDDEN };
        assert_eq!(by(guest_page.proof()).await, page_refused, "{method} {path} on the page of a guest");
        if method != Method::GET {
            assert_eq!(by(root_page.forged()).await, page_refused, "{method} {path} by a page of another site");
        }
        for program in [Proof::Bearer(&token), Proof::Basic("root", &app_password)] {
            let refused = by(program).await;
            assert!([400, 401, 403].contains(&refused.as_u16()), "{method} {path} by a program of root's: {refused}");
        }
    }
    let url = format!("{}/admin/v1/no-such-route", node.web);
    let request = signed_for("onggi-admin", Method::GET, &url, b"", root.0, root.1);
    assert_eq!(send(&[&node.authority()], request).await.unwrap().status(), StatusCode::NOT_FOUND);
    assert_eq!(node.admin_json(&["user", "list"])["users"].as_array().unwrap().len(), 2);
    assert_eq!(node.admin_json(&["key", "list", "root"])["keys"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn a_body_that_is_not_the_signed_one_is_refused() {
    let node = Node::start(&[]);
    let url = format!("{}/admin/v1/users", node.web);
    let access_key = crate::node::ACCESS_KEY;
    let secret_key = crate::node::SECRET_KEY;
    let signed = signed_for("onggi-admin", Method::POST, &url, br#"{"name":"ana"}"#, access_key, secret_key);
    let forged = signed.map(|_| br#"{"name":"eve"}"#.as_slice().to_vec().into());
    assert_eq!(send(&[&node.authority()], forged).await.unwrap().status(), StatusCode::BAD_REQUEST);
    assert_eq!(node.admin_json(&["user", "list"])["users"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn status_scrub_and_authority() {
    let node = Node::start(&["--cluster-name", "jar"]);
    let status = node.admin_json(&["status"]);
    assert_eq!((&status["cluster"], &status["ready"]), (&"jar".into(), &true.into()));
    assert_eq!(status["groups"].as_array().unwrap().len(), 17);
    assert!(node.admin_ok(&["status"]).starts_with("state     ready"));

    node.admin_ok(&["scrub", "start"]);
    node.wait_until("an empty disk is scrubbed", &["scrub", "status"], |scrub| scrub["finished_ms"] != 0);
    assert!(node.admin_ok(&["status"]).contains("scrub     finished at"));
    assert_eq!(node.admin_ok(&["ca"]).trim(), node.authority().to_str().unwrap());
}

#[test]
fn errors_say_what_to_do() {
    let node = Node::start(&[]);
    let cases: [(&[&str], &str); 7] = [
        (&["user", "create", "a b"], "not a valid user name"),
        (&["user", "create", "ana", "--password-stdin"], "standard input is empty"),
        (&["user", "create", "root"], "a user with this name"),
        (&["user", "disable", "root"], "root user"),
        (&["user", "quota", "nobody", "1GiB"], "no such user"),
        (&["key", "delete", crate::node::ACCESS_KEY], "signs the request"),
        (&["key", "disable", "nobody"], "no such access key"),
    ];
    for (command, expected) in cases {
        let output = node.admin(command);
        assert!(!output.status.success(), "{command:?}");
        assert!(error_of(&output).contains(expected), "{command:?}: {}", error_of(&output));
    }
    let nowhere = onggi()
        .args(["admin", "--endpoint", "https://127.0.0.1:1", "status", "--ca"])
        .arg(node.authority())
        .env("ONGGI_ROOT_ACCESS_KEY", "someone")
        .env("ONGGI_ROOT_SECRET_KEY", "some-secret")
        .output()
        .unwrap();
    assert!(error_of(&nowhere).contains("is the server running"), "{}", error_of(&nowhere));
    let stranger = onggi()
        .args(["admin", "--endpoint", &node.web, "--data-dir", "/nonexistent", "status"])
        .env("ONGGI_ROOT_ACCESS_KEY", crate::node::ACCESS_KEY)
        .env("ONGGI_ROOT_SECRET_KEY", crate::node::SECRET_KEY)
        .output()
        .unwrap();
    assert!(error_of(&stranger).contains("`onggi admin ca`"), "{}", error_of(&stranger));
    let no_keys = onggi().args(["admin", "--data-dir", "/nonexistent", "status"]).output().unwrap();
    assert!(error_of(&no_keys).contains("ONGGI_ROOT_ACCESS_KEY"), "{}", error_of(&no_keys));
    let plain = onggi().args(["admin", "--endpoint", "http://127.0.0.1:1", "status"]).output().unwrap();
    assert!(error_of(&plain).contains("https://"), "{}", error_of(&plain));
}
