//! Tests accounts end to end: who gets access, with which credentials and for how long, and that no credentials are on
//! disk in plain text.

mod authorize;
mod buckets;
mod matrix;
mod minio_users;
mod terminal;
pub mod web;

use std::fs;

use http::{Method, StatusCode};
use serde_json::json;
use tempfile::TempDir;

use crate::http::{send, signed};
use crate::node::{Node, error_of};
use crate::place::three_nodes;
use crate::secrets::{find_secret, list};
use crate::until::until;
use web::{PASSWORD, Page, Proof, call, create_user, form, get, is_authenticated, refresh, sign_in};

#[tokio::test]
async fn a_sign_in_lives_from_refresh_to_refresh() {
    let node = Node::start(&[]);
    create_user(&node, "ana");
    let first = sign_in(&node, "ana", PASSWORD).await;
    assert_eq!((first.status, first.header("cache-control")), (StatusCode::OK, "no-store"), "{}", first.text());
    assert_eq!((first.text_of("token_type"), &first.json()["expires_in"]), ("bearer".into(), &14400.into()));
    assert_eq!(first.text_of("account_id").len(), 40);
    let access = first.text_of("access_token");
    let token = first.text_of("refresh_token");
    let sessions = get(&node, Proof::Bearer(&access), "/account/sessions").await.json();
    let session = &sessions["sessions"][0];
    assert_eq!((&session["device"], &session["current"]), (&json!("laptop"), &json!(true)), "{sessions}");

    let made_up = format!("{}{}", &token[..30], "A".repeat(38));
    assert_eq!(refresh(&node, &made_up).await.status, StatusCode::BAD_REQUEST);
    form(&node, "/oauth2/revoke", &[("token", &made_up)]).await;
    let second = refresh(&node, &token).await;
    let newer_access = second.text_of("access_token");
    let newer = second.text_of("refresh_token");
    assert_ne!((&newer_access, &newer), (&access, &token));
    assert!(is_authenticated(&node, Proof::Bearer(&access)).await, "an access token is valid for four hours");
    assert!(is_authenticated(&node, Proof::Bearer(&newer_access)).await);
    // In case the response was lost, the old token stays valid for a moment. Using it again invalidates the token that
    // had replaced it.
    let again = refresh(&node, &token).await;
    assert_eq!(again.status, StatusCode::OK, "{}", again.text());
    let reused = refresh(&node, &newer).await;
    assert_eq!((reused.status, reused.text_of("error")), (StatusCode::BAD_REQUEST, "invalid_grant".into()));
    assert!(!is_authenticated(&node, Proof::Bearer(&newer_access)).await, "reuse ends the whole session");
    assert_eq!(refresh(&node, &again.text_of("refresh_token")).await.status, StatusCode::BAD_REQUEST);

    let third = sign_in(&node, "ana", PASSWORD).await;
    let access = third.text_of("access_token");
    for _ in 0..2 {
        let revoked = form(&node, "/oauth2/revoke", &[("token", &third.text_of("refresh_token"))]).await;
        assert_eq!(revoked.status, StatusCode::OK, "revoking twice is no error");
    }
    assert!(!is_authenticated(&node, Proof::Bearer(&access)).await);
}

#[tokio::test]
async fn a_user_name_is_the_same_in_any_case() {
    let node = Node::start(&[]);
    create_user(&node, "ana");
    create_user(&node, "Ben");
    let access = sign_in(&node, "Ana ", PASSWORD).await.text_of("access_token");
    let post = async |path: &str, body| call(&node, Proof::Bearer(&access), Method::POST, path, Some(body)).await;
    post("/files/create_folder", json!({ "path": "/Team" })).await;
    let shared = post("/members/set", json!({ "path": "/Team", "user": "ben", "role": "viewer" })).await;
    assert_eq!(shared.text_of("user"), "Ben");
    assert!(!node.admin(&["user", "create", "ANA"]).status.success());
    for command in [
        &["user", "delete", "ben"][..],
        &["user", "delete", "ben", "--give-files-to", "ana"],
        &["user", "delete", "ana", "--give-files-to", "ben"],
    ] {
        let refused = crate::node::error_of(&node.admin(command));
        assert!(refused.contains("if you mean `Ben`"), "{refused}");
    }
}

#[tokio::test]
async fn invalid_token_requests_get_distinct_errors() {
    let node = Node::start(&[]);
    create_user(&node, "ana");
    let cases: [(&[(&str, &str)], &str); 7] = [
        (&[], "invalid_request"),
        (&[("grant_type", "client_credentials")], "unsupported_grant_type"),
        (&[("grant_type", "password"), ("username", "ana")], "invalid_request"),
        (
            &[("grant_type", "password"), ("username", "ana"), ("username", "ana"), ("password", PASSWORD)],
            "invalid_request",
        ),
        (&[("grant_type", "password"), ("username", "nobody"), ("password", PASSWORD)], "invalid_grant"),
        (&[("grant_type", "refresh_token"), ("refresh_token", "onr_nonsense")], "invalid_grant"),
        (&[("grant_type", "authorization_code"), ("code", "onc_x"), ("client_id", "c")], "invalid_request"),
    ];
    for (fields, code) in cases {
        let answer = form(&node, "/oauth2/token", fields).await;
        assert_eq!((answer.status, answer.text_of("error").as_str()), (StatusCode::BAD_REQUEST, code), "{fields:?}");
        assert_eq!(answer.header("cache-control"), "no-store");
    }
}

#[tokio::test]
async fn an_app_password_works_until_it_is_revoked() {
    let node = Node::start(&[]);
    create_user(&node, "ana");
    create_user(&node, "bob");
    let access = sign_in(&node, "ana", PASSWORD).await.text_of("access_token");
    let owner = Proof::Bearer(&access);
    let made = call(&node, owner, Method::POST, "/account/app_passwords", Some(json!({"name": "backup"}))).await;
    let id = made.text_of("id");
    let password = made.text_of("password");
    assert!(is_authenticated(&node, Proof::Basic("ana", &password)).await);
    assert!(!is_authenticated(&node, Proof::Basic("bob", &password)).await, "under another name");
    assert!(
        !is_authenticated(&node, Proof::Basic("ana", PASSWORD)).await,
        "the account's password is only for signing in"
    );
    assert!(!is_authenticated(&node, Proof::Bearer(&password)).await, "an app password is not a token");

    let listed = get(&node, owner, "/account/app_passwords").await;
    assert!(!listed.text().contains(&password), "it is shown only once");
    assert_eq!(listed.json()["app_passwords"][0]["name"], "backup");
    let as_app = Proof::Basic("ana", &password);
    let refused = call(&node, as_app, Method::POST, "/account/app_passwords", Some(json!({"name": "more"}))).await;
    assert_eq!(refused.status, StatusCode::FORBIDDEN, "{}", refused.text());
    let by_bob = sign_in(&node, "bob", PASSWORD).await.text_of("access_token");
    let path = format!("/account/app_passwords/{id}");
    assert_eq!(call(&node, Proof::Bearer(&by_bob), Method::DELETE, &path, None).await.status, StatusCode::NOT_FOUND);
    assert!(is_authenticated(&node, as_app).await);
    assert_eq!(call(&node, owner, Method::DELETE, &path, None).await.status, StatusCode::NO_CONTENT);
    assert!(!is_authenticated(&node, as_app).await);
    assert_eq!(call(&node, owner, Method::DELETE, &path, None).await.status, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn an_access_key_that_a_user_made_opens_their_buckets_until_it_is_deleted() {
    let node = Node::start(&[]);
    create_user(&node, "ana");
    let page = Page::open(&node, "ana", PASSWORD).await;
    let owner = page.proof();
    let made = call(&node, owner, Method::POST, "/account/access_keys", Some(json!({"name": "backup"}))).await;
    let access_key = made.text_of("access_key");
    let secret_key = made.text_of("secret_key");
    let account = get(&node, owner, "/account").await;
    assert_eq!(account.text_of("s3"), node.s3, "the S3 address is shown");
    let bucket = async |method| {
        let request = signed(method, &format!("{}/anas", node.s3), b"", &access_key, &secret_key);
        send(&[], request).await.unwrap().status()
    };
    assert_eq!(bucket(Method::PUT).await, StatusCode::OK);
    let listed = get(&node, owner, "/account/access_keys").await;
    assert!(!listed.text().contains(&secret_key), "it is shown only once");
    assert_eq!(listed.json()["access_keys"][0]["name"], "backup");
    let path = format!("/account/access_keys/{access_key}");
    assert_eq!(call(&node, owner, Method::DELETE, &path, None).await.status, StatusCode::NO_CONTENT);
    assert_eq!(bucket(Method::GET).await, StatusCode::FORBIDDEN);
    let long = Some(json!({"name": "x".repeat(257)}));
    let refused = call(&node, owner, Method::POST, "/account/access_keys", long).await;
    assert_eq!(refused.status, StatusCode::BAD_REQUEST, "{}", refused.text());
}

#[tokio::test]
async fn a_browser_session_needs_its_cookie_and_csrf_token() {
    let node = Node::start(&[]);
    create_user(&node, "ana");
    let credentials = Some(json!({"user": "ana", "password": PASSWORD}));
    let opened = call(&node, Proof::None, Method::POST, "/console/session", credentials).await;
    assert_eq!(opened.status, StatusCode::OK, "{}", opened.text());
    let attributes = opened.header("set-cookie");
    for attribute in ["Path=/", "Secure", "HttpOnly", "SameSite=Strict"] {
        assert!(attributes.contains(attribute), "{attributes}");
    }
    let cookie = opened.cookie();
    let csrf = opened.text_of("csrf");
    assert!(!opened.text().contains(&cookie), "scripts never see the cookie");
    let shown = get(&node, Proof::Page(&cookie, None), "/console/session").await;
    assert_eq!((shown.text_of("user"), shown.text_of("csrf")), ("ana".into(), csrf.clone()));
    assert_eq!(shown.cookie(), cookie);

    let make = Some(json!({"name": "x"}));
    for wrong in [None, Some(""), Some("wrong"), Some(cookie.as_str())] {
        let page = Proof::Page(&cookie, wrong);
        let refused = call(&node, page, Method::POST, "/account/app_passwords", make.clone()).await;
        assert_eq!(refused.status, StatusCode::FORBIDDEN, "{wrong:?}");
        assert_eq!(call(&node, page, Method::DELETE, "/console/session", None).await.status, StatusCode::FORBIDDEN);
    }
    let page = Proof::Page(&cookie, Some(&csrf));
    assert_eq!(call(&node, page, Method::POST, "/account/app_passwords", make).await.status, StatusCode::OK);
    let closed = call(&node, page, Method::DELETE, "/console/session", None).await;
    assert!(closed.status == StatusCode::NO_CONTENT && closed.header("set-cookie").contains("Max-Age=0"));
    assert_eq!(get(&node, page, "/console/session").await.status, StatusCode::UNAUTHORIZED);
    let wrong = Some(json!({"user": "ana", "password": "wrong"}));
    assert_eq!(
        call(&node, Proof::None, Method::POST, "/console/session", wrong).await.status,
        StatusCode::UNAUTHORIZED
    );
}

#[tokio::test]
async fn a_new_password_revokes_credentials_obtained_with_the_old_one() {
    let node = Node::start(&[]);
    create_user(&node, "ana");
    let one = sign_in(&node, "ana", PASSWORD).await;
    let other = sign_in(&node, "ana", PASSWORD).await;
    let one = one.text_of("access_token");
    let other = other.text_of("access_token");
    let asking = Proof::Bearer(&one);
    let elsewhere = Proof::Bearer(&other);
    let made = call(&node, asking, Method::POST, "/account/app_passwords", Some(json!({"name": "a"}))).await;
    let app_password = made.text_of("password");
    let change = async |old: &str, new: &str| {
        let body = Some(json!({"old": old, "new": new}));
        call(&node, asking, Method::POST, "/account/password", body).await
    };
    assert_eq!(change("wrong", "another password").await.status, StatusCode::UNAUTHORIZED);
    let short = change(PASSWORD, "short").await;
    assert_eq!(
        (short.status, short.text().contains("8 characters")),
        (StatusCode::BAD_REQUEST, true),
        "{}",
        short.text()
    );
    assert!(is_authenticated(&node, elsewhere).await);
    assert_eq!(change(PASSWORD, "another password").await.status, StatusCode::NO_CONTENT);
    assert!(is_authenticated(&node, asking).await, "the session that changed the password continues");
    assert!(!is_authenticated(&node, elsewhere).await);
    assert!(is_authenticated(&node, Proof::Basic("ana", &app_password)).await);
    assert_eq!(sign_in(&node, "ana", PASSWORD).await.status, StatusCode::BAD_REQUEST);

    node.admin_with_input(&["user", "set-password", "ana", "--password-stdin"], "by the operator\n");
    assert_gone_soon(&node, &[asking, Proof::Basic("ana", &app_password)]).await;
    assert_eq!(sign_in(&node, "ana", "by the operator").await.status, StatusCode::OK);
    let refused = node.admin_input(&["user", "create", "eve", "--password-stdin"], "eve");
    assert!(error_of(&refused).contains("8 characters"), "{}", error_of(&refused));
    let users = node.admin_json(&["user", "list"]);
    assert!(!users.to_string().contains("eve"), "a user with a refused password is not created");
}

/// This applies to every node, whichever node ran the command.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disabled_user_soon_loses_access_everywhere() {
    let directory = TempDir::new().unwrap();
    let (_, [first, second, third]) = three_nodes(&directory);
    create_user(&first, "ana");
    let signed_in = sign_in(&second, "ana", PASSWORD).await;
    let access = signed_in.text_of("access_token");
    let token = signed_in.text_of("refresh_token");
    let proof = Proof::Bearer(&access);
    let made = call(&third, proof, Method::POST, "/account/app_passwords", Some(json!({"name": "a"}))).await;
    let password = made.text_of("password");
    let proofs = [proof, Proof::Basic("ana", &password)];
    for node in [&first, &second, &third] {
        assert!(is_authenticated(node, proofs[0]).await && is_authenticated(node, proofs[1]).await);
    }
    third.admin_ok(&["user", "disable", "ana"]);
    futures::join!(
        assert_gone_soon(&first, &proofs),
        assert_gone_soon(&second, &proofs),
        assert_gone_soon(&third, &proofs)
    );
    assert_eq!(refresh(&first, &token).await.status, StatusCode::BAD_REQUEST);
    assert_eq!(sign_in(&first, "ana", PASSWORD).await.status, StatusCode::BAD_REQUEST);
    first.admin_ok(&["user", "enable", "ana"]);
    assert!(is_authenticated(&second, proof).await, "a session is valid again when its user is enabled");
    first.admin_ok(&["user", "delete", "ana"]);
    futures::join!(assert_gone_soon(&first, &proofs), assert_gone_soon(&second, &proofs));
}

#[tokio::test]
async fn too_many_failed_sign_ins_are_throttled() {
    let node = Node::start(&[]);
    create_user(&node, "ana");
    create_user(&node, "bob");
    let before = sign_in(&node, "ana", PASSWORD).await.text_of("access_token");
    for attempt in 0..10 {
        assert_eq!(sign_in(&node, "ana", "wrong").await.status, StatusCode::BAD_REQUEST, "attempt {attempt}");
    }
    // One more attempt is allowed every thirty seconds, so on a slow machine the next attempt may still be allowed.
    until("ana has to wait", async || sign_in(&node, "ana", "wrong").await.status == StatusCode::TOO_MANY_REQUESTS)
        .await;
    let refused = sign_in(&node, "ana", PASSWORD).await;
    assert_eq!(refused.status, StatusCode::TOO_MANY_REQUESTS, "{}", refused.text());
    let wait: u64 = refused.header("retry-after").parse().unwrap();
    assert!((1..=30).contains(&wait), "{wait}");
    assert!(is_authenticated(&node, Proof::Bearer(&before)).await, "existing sessions continue");
    assert_eq!(sign_in(&node, "bob", PASSWORD).await.status, StatusCode::OK, "other users can sign in");
    // Send many requests at once, because one wrong token per second is allowed.
    until("an address that guesses tokens is slowed down", async || {
        let guesses = (0..30).map(|_| get(&node, Proof::Bearer("ona_guess"), "/account/sessions"));
        let answers = futures::future::join_all(guesses).await;
        answers.iter().any(|answer| answer.status == StatusCode::TOO_MANY_REQUESTS)
    })
    .await;
    assert!(is_authenticated(&node, Proof::Bearer(&before)).await, "a valid token is still accepted");
}

#[tokio::test]
async fn no_credential_is_on_the_disk_or_in_the_log() {
    let directory = TempDir::new().unwrap();
    let data_dir = directory.path().join("data");
    let log = directory.path().join("log");
    let mut command = crate::node::server(&data_dir);
    command.args(["--log", "trace,openraft=error"]).stderr(fs::File::create(&log).unwrap());
    command.env("ONGGI_ROOT_ACCESS_KEY", crate::node::ACCESS_KEY);
    command.env("ONGGI_ROOT_SECRET_KEY", crate::node::SECRET_KEY);
    let node = Node::run(command, &data_dir);
    create_user(&node, "ana");
    let signed_in = sign_in(&node, "ana", PASSWORD).await;
    let access = signed_in.text_of("access_token");
    let renewed = refresh(&node, &signed_in.text_of("refresh_token")).await;
    let made =
        call(&node, Proof::Bearer(&access), Method::POST, "/account/app_passwords", Some(json!({"name": "a"}))).await;
    let credentials = Some(json!({"user": "ana", "password": PASSWORD}));
    let page = call(&node, Proof::None, Method::POST, "/console/session", credentials).await;
    let code = authorize::code(&node, "ana", &[]).await;
    assert!(is_authenticated(&node, Proof::Basic("ana", &made.text_of("password"))).await);
    sign_in(&node, "ana", "a wrong canary password").await;
    assert!(node.terminate().success());

    let secrets = [
        PASSWORD.to_owned(),
        "a wrong canary password".to_owned(),
        access,
        signed_in.text_of("refresh_token"),
        renewed.text_of("access_token"),
        renewed.text_of("refresh_token"),
        made.text_of("password"),
        page.cookie(),
        code,
    ];
    // Search only for the secret part of each token, without its prefix and ids.
    let secrets: Vec<&[u8]> =
        secrets.iter().map(|secret| if secret.len() == 68 { &secret[30..] } else { secret }.as_bytes()).collect();
    let mut files = vec![log];
    list(&data_dir, &mut files);
    assert!(files.len() > 5, "{files:?}");
    for path in files {
        let found = find_secret(&fs::read(&path).unwrap(), &secrets);
        assert_eq!(found, None, "secret {found:?} in {}", path.display());
    }
}

async fn assert_gone_soon(node: &Node, proofs: &[Proof<'_>]) {
    for proof in proofs {
        until(&format!("{proof:?} is refused"), async || !is_authenticated(node, *proof).await).await;
    }
}

/// This also holds for an admin's limited key, which could otherwise create keys with more rights.
#[test]
fn a_limited_key_does_not_manage_the_cluster() {
    let node = Node::start(&[]);
    let created = node.admin_json(&["key", "create", "root", "--bucket", "jars", "--expires", "1d"]);
    let of = |name: &str| created[name].as_str().unwrap().to_owned();
    for command in [&["user", "list"][..], &["key", "create", "root"], &["status"]] {
        let refused = node.admin_as(&of("access_key"), &of("secret_key"), command);
        assert!(!refused.status.success());
        assert!(error_of(&refused).contains("limited access key"), "{command:?}: {}", error_of(&refused));
    }
    let keys = node.admin_json(&["key", "list", "root"]);
    let limited = &keys["keys"][1];
    assert!(limited["policy"].as_str().unwrap().contains("arn:aws:s3:::jars") && limited["expires_ms"].is_u64());
    assert!(node.admin(&["key", "create", "root", "--prefix", "a/"]).status.code() != Some(0), "no bucket is named");
}
