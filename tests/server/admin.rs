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
async fn the_first_password_ends_with_the_first_key() {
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

const ROUTES: &[(Method, &str)] = &[
    (Method::GET, "/users"),
    (Method::POST, "/users"),
    (Method::PATCH, "/users/root"),
    (Method::DELETE, "/users/root"),
    (Method::GET, "/users/root/keys"),
    (Method::POST, "/users/root/keys"),
    (Method::PATCH, "/keys/test-root"),
    (Method::DELETE, "/keys/test-root"),
    (Method::POST, "/users/root/handover"),
    (Method::GET, "/users/root/second-factor"),
    (Method::PATCH, "/users/root/second-factor"),
    (Method::DELETE, "/users/root/second-factor"),
    (Method::GET, "/second-factor"),
    (Method::PATCH, "/second-factor"),
    (Method::GET, "/teams"),
    (Method::POST, "/teams"),
    (Method::DELETE, "/teams/staff"),
    (Method::GET, "/teams/staff/members"),
    (Method::POST, "/teams/staff/members"),
    (Method::DELETE, "/teams/staff/members/root"),
    (Method::GET, "/spaces"),
    (Method::POST, "/spaces"),
    (Method::PATCH, "/spaces/sales"),
    (Method::DELETE, "/spaces/sales"),
    (Method::GET, "/spaces/sales/members"),
    (Method::POST, "/spaces/sales/members"),
    (Method::DELETE, "/spaces/sales/members/root"),
    (Method::DELETE, "/spaces/sales/teams/staff"),
    (Method::GET, "/buckets"),
    (Method::POST, "/buckets"),
    (Method::DELETE, "/buckets/first"),
    (Method::POST, "/setup"),
    (Method::GET, "/rate-limits"),
    (Method::POST, "/rate-limits"),
    (Method::GET, "/tokens"),
    (Method::POST, "/tokens"),
    (Method::DELETE, "/tokens/00000000000000000000000000000000"),
    (Method::GET, "/nodes"),
    (Method::PATCH, "/nodes/1"),
    (Method::POST, "/region-tokens"),
    (Method::GET, "/regions"),
    (Method::POST, "/regions"),
    (Method::PATCH, "/regions/north"),
    (Method::DELETE, "/regions/north"),
    (Method::GET, "/mail"),
    (Method::POST, "/mail/test"),
    (Method::POST, "/mail/invitations"),
    (Method::GET, "/users/root/mail"),
    (Method::POST, "/users/root/mail"),
    (Method::GET, "/groups"),
    (Method::POST, "/groups/1/split"),
    (Method::GET, "/outboxes"),
    (Method::POST, "/outboxes/first/resync"),
    (Method::POST, "/outboxes/first/replay"),
    (Method::POST, "/outboxes/first/compare"),
    (Method::GET, "/cluster"),
    (Method::GET, "/traffic"),
    (Method::GET, "/usage"),
    (Method::GET, "/ldap"),
    (Method::POST, "/ldap/check"),
    (Method::POST, "/ldap/link"),
    (Method::GET, "/lost"),
    (Method::GET, "/lost/owners"),
    (Method::POST, "/lost/declare"),
    (Method::POST, "/clock/confirm"),
    (Method::GET, "/status"),
    (Method::GET, "/scrub"),
    (Method::POST, "/scrub"),
    (Method::PATCH, "/buckets/first"),
    (Method::GET, "/encryption-keys"),
    (Method::POST, "/encryption-keys"),
    (Method::PATCH, "/encryption-keys/payroll"),
    (Method::DELETE, "/encryption-keys/payroll"),
    (Method::POST, "/encryption-keys/payroll/rotate"),
    (Method::GET, "/notification-targets"),
    (Method::POST, "/notification-targets"),
    (Method::DELETE, "/notification-targets/hook"),
    (Method::GET, "/users/root/usage"),
    (Method::GET, "/hosts"),
    (Method::GET, "/requests"),
    (Method::GET, "/backup"),
    (Method::POST, "/backup/packs"),
    (Method::GET, "/backup/blobs/0"),
    (Method::PUT, "/restores/1"),
    (Method::DELETE, "/restores/1"),
    (Method::POST, "/restores/1/missing"),
    (Method::PUT, "/restores/1/blobs/0"),
    (Method::POST, "/restores/1/packs"),
    (Method::POST, "/restores/1/buckets"),
    (Method::GET, "/master-key"),
    (Method::POST, "/master-key"),
    (Method::POST, "/master-key/finish"),
    (Method::GET, "/no-such-route"),
];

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
    for (method, path) in ROUTES {
        let url = format!("{}/admin/v1{path}", node.web);
        let status = async |request| send(&[&node.authority()], request).await.unwrap().status();
        let unsigned = http::Request::builder().method(method.clone()).uri(&url).body(Default::default()).unwrap();
        assert_eq!(status(unsigned).await, StatusCode::UNAUTHORIZED, "{method} {path} unsigned");
        // The routes of backups stream their bodies, so they take no signature of the body.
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
        // The routes of backups take no session of the web page at all.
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
    assert!(error_of(&nowhere).contains("is the node running"), "{}", error_of(&nowhere));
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
