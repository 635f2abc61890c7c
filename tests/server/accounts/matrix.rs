//! Authorisation matrix: every route of accounts is requested by everybody who must not use it.

use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::web::{PASSWORD, Page, Proof, call, create_user, form, get, sign_in};
use crate::node::Node;

/// Routes that need credentials. `{app}`, `{session}`, `{key}` and `{bucket}` are ana's.
fn routes() -> Vec<(Method, &'static str, Option<Value>)> {
    vec![
        (Method::GET, "/account/app_passwords", None),
        (Method::POST, "/account/app_passwords", Some(json!({"name": "x"}))),
        (Method::DELETE, "/account/app_passwords/{app}", None),
        (Method::GET, "/account/ssh_keys", None),
        (
            Method::POST,
            "/account/ssh_keys",
            Some(json!({"key": format!("ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI{}", "A".repeat(43))})),
        ),
        (Method::DELETE, "/account/ssh_keys/{app}", None),
        (Method::GET, "/account/access_keys", None),
        (Method::POST, "/account/access_keys", Some(json!({"name": "x"}))),
        (Method::DELETE, "/account/access_keys/{key}", None),
        (Method::GET, "/account/buckets", None),
        (Method::GET, "/account/usage", None),
        (Method::POST, "/account/iam", None),
        (Method::POST, "/account/buckets", Some(json!({"name": "new-bucket"}))),
        (Method::DELETE, "/account/buckets/{bucket}?with_objects=true", None),
        (Method::GET, "/account/buckets/{bucket}/settings/versioning", None),
        (Method::PUT, "/account/buckets/{bucket}/settings/policy", Some(json!({"Statement": []}))),
        (Method::DELETE, "/account/buckets/{bucket}/settings/policy", None),
        (Method::GET, "/account/buckets/{bucket}/rights", None),
        (Method::POST, "/account/buckets/{bucket}/list", Some(json!({}))),
        (Method::POST, "/account/buckets/{bucket}/versions", Some(json!({"key": "a"}))),
        (Method::GET, "/account/buckets/{bucket}/object?key=a", None),
        (Method::POST, "/account/buckets/{bucket}/delete", Some(json!({"objects": [{"key": "a"}]}))),
        (Method::POST, "/account/buckets/{bucket}/restore", Some(json!({"key": "a"}))),
        (Method::POST, "/account/buckets/{bucket}/link", Some(json!({"key": "a", "seconds": 60}))),
        (Method::POST, "/account/buckets/{bucket}/upload?key=a&if_exists=replace", Some(json!("b"))),
        (Method::PUT, "/account/buckets/{bucket}/upload/{upload}?key=a&size=1&piece=1&new=false", Some(json!("b"))),
        (Method::DELETE, "/account/buckets/{bucket}/upload/{upload}?key=a&size=1&piece=1&new=false", None),
        (Method::GET, "/account/sessions", None),
        (Method::DELETE, "/account/sessions/{session}", None),
        (Method::POST, "/account/password", Some(json!({"old": PASSWORD, "new": "a new password"}))),
        (Method::GET, "/console/session", None),
        (Method::DELETE, "/console/session", None),
    ]
}

#[tokio::test]
async fn nobody_reaches_the_account_of_another_user() {
    let node = Node::start(&[]);
    create_user(&node, "ana");
    create_user(&node, "bob");
    let ana = sign_in(&node, "ana", PASSWORD).await;
    let access = ana.text_of("access_token");
    let owner = Proof::Bearer(&access);
    let made = call(&node, owner, Method::POST, "/account/app_passwords", Some(json!({"name": "a"}))).await;
    let app = made.text_of("id");
    let app_password = made.text_of("password");
    let sessions = get(&node, owner, "/account/sessions").await.json();
    let session = sessions["sessions"][0]["id"].as_str().unwrap().to_owned();
    let page = Page::open(&node, "ana", PASSWORD).await;
    let made = call(&node, page.proof(), Method::POST, "/account/access_keys", Some(json!({"name": "a"}))).await;
    let key = made.text_of("access_key");
    let bucket = "of-ana";
    call(&node, page.proof(), Method::POST, "/account/buckets", Some(json!({"name": bucket}))).await.ok();
    let upload = format!("/account/buckets/{bucket}/upload?key=a");
    call(&node, page.proof(), Method::POST, &upload, Some(json!("a"))).await.ok();
    let path_of = |path: &str| {
        let path = path.replace("{app}", &app).replace("{session}", &session);
        path.replace("{key}", &key).replace("{bucket}", bucket).replace("{upload}", &"0".repeat(32))
    };

    let revoked = sign_in(&node, "ana", PASSWORD).await;
    form(&node, "/oauth2/revoke", &[("token", &revoked.text_of("access_token"))]).await;
    let revoked = revoked.text_of("access_token");
    let refresh = ana.text_of("refresh_token");
    let flipped = if access.ends_with('A') { "B" } else { "A" };
    let guessed = format!("{}{flipped}", &access[..access.len() - 1]);
    let strangers = [
        ("anonymous", Proof::None),
        ("revoked", Proof::Bearer(&revoked)),
        ("guessed", Proof::Bearer(&guessed)),
        ("a refresh token", Proof::Bearer(&refresh)),
        ("a cookie as a token", Proof::Bearer(&page.cookie)),
        ("an access token as a cookie", Proof::Page(&access, Some("x"))),
        ("the password", Proof::Basic("ana", PASSWORD)),
        ("an app password of another", Proof::Basic("bob", &app_password)),
    ];
    for (method, path, body) in routes() {
        // Clients that send many wrong tokens are throttled, and the routes of buckets and of SSH keys check tokens
        // in the same place as others, so one caller is enough for them.
        let needs_one = path.starts_with("/account/buckets") || path.starts_with("/account/ssh_keys");
        let tried = if needs_one { &strangers[..1] } else { &strangers[..] };
        for &(name, stranger) in tried {
            let answer = call(&node, stranger, method.clone(), &path_of(path), body.clone()).await;
            assert_eq!(answer.status, StatusCode::UNAUTHORIZED, "{method} {path} by {name}: {}", answer.text());
            assert_eq!(answer.json()["error"]["code"], "unauthenticated");
        }
        if path.starts_with("/account/") {
            let program = Proof::Basic("ana", &app_password);
            let answer = call(&node, program, method.clone(), &path_of(path), body.clone()).await;
            assert_eq!(answer.status, StatusCode::FORBIDDEN, "{method} {path} by a program: {}", answer.text());
        }
        if path.starts_with("/account/access_keys") || path.starts_with("/account/buckets") {
            let answer = call(&node, owner, method.clone(), &path_of(path), body.clone()).await;
            assert_eq!(answer.status, StatusCode::FORBIDDEN, "{method} {path} by a program that signed in");
        }
        if method != Method::GET {
            let answer = call(&node, page.forged(), method.clone(), &path_of(path), body.clone()).await;
            assert_eq!(answer.status, StatusCode::FORBIDDEN, "{method} {path} by another page: {}", answer.text());
        }
    }
    let bob = Page::open(&node, "bob", PASSWORD).await;
    for (method, path, body) in routes().into_iter().filter(|(_, path, _)| path.contains('{')) {
        let answer = call(&node, bob.proof(), method.clone(), &path_of(path), body).await;
        let refusal = if path.contains("{bucket}") { StatusCode::FORBIDDEN } else { StatusCode::NOT_FOUND };
        assert_eq!(answer.status, refusal, "{method} {path} by another user: {}", answer.text());
    }
    let object = format!("/account/buckets/{bucket}/object?key=a");
    assert_eq!(get(&node, page.proof(), &object).await.text(), "\"a\"", "the object is unchanged");
    assert_eq!(get(&node, owner, "/account/app_passwords").await.json()["app_passwords"].as_array().unwrap().len(), 1);
    assert_eq!(
        get(&node, page.proof(), "/account/access_keys").await.json()["access_keys"].as_array().unwrap().len(),
        1
    );
    assert_eq!(sign_in(&node, "ana", PASSWORD).await.status, StatusCode::OK, "the password is unchanged");
}
