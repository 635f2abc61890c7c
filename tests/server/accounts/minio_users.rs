//! Tests MinIO's users on the web page: they get what S3 gives their key, and nothing of root's account.

use aws_sdk_s3::primitives::ByteStream;
use http::{Method, StatusCode};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::web::{Page, Proof, call, get, transmit};
use crate::answer::Answer;
use crate::http::get as fetch;
use crate::node::{ACCESS_KEY, Node, SECRET_KEY, onggi};

const ADMIN_API: &str = include_str!("../../../docs/reference/admin-openapi.json");

/// The only operations that accept the session of a MinIO user.
const OPEN_TO_USERS: [&str; 13] = [
    "show_console",
    "close_console",
    "list_buckets",
    "get_bucket_rights",
    "list_objects",
    "list_object_versions",
    "download_object",
    "delete_objects",
    "link_to_object",
    "upload_object",
    "resume_object",
    "cancel_object",
    "text_encoding",
];

struct Store {
    node: Node,
    root: Page,
    _directory: TempDir,
}

impl Store {
    async fn start_as_minio() -> Self {
        let directory = TempDir::new().unwrap();
        let data = directory.path().join("data");
        let mut command = onggi();
        command.args(["minio", "server"]).arg(&data);
        command.args(["--address", "127.0.0.1:0", "--console-address", "127.0.0.1:0"]);
        command.env("MINIO_ROOT_USER", ACCESS_KEY).env("MINIO_ROOT_PASSWORD", SECRET_KEY).env("HOME", directory.path());
        let node = Node::run(command, &data.join(".onggi"));
        let root = Page::open(&node, "root", SECRET_KEY).await;
        Self { node, root, _directory: directory }
    }

    async fn iam(&self, action: &str, fields: &[(&str, &str)]) -> String {
        let form =
            form_urlencoded::Serializer::new(String::new()).append_pair("Action", action).extend_pairs(fields).finish();
        let answer = transmit(&self.node, self.root.proof(), Method::POST, "/account/iam", &[], form).await;
        assert_eq!(answer.status, StatusCode::OK, "{}", answer.text());
        answer.text().to_owned()
    }

    async fn create_key(&self, user: &str) -> (String, String) {
        let created = self.iam("CreateAccessKey", &[("UserName", user)]).await;
        let field = |tag: &str| created.split_once(tag).unwrap().1.split('<').next().unwrap().to_owned();
        (field("<AccessKeyId>"), field("<SecretAccessKey>"))
    }

    /// Creates what MinIO calls a user: an IAM user who has the name of their key.
    async fn create_user(&self) -> (String, String) {
        self.iam("CreateUser", &[("UserName", "new")]).await;
        let (name, secret) = self.create_key("new").await;
        self.iam("UpdateUser", &[("UserName", "new"), ("NewUserName", &name)]).await;
        (name, secret)
    }

    async fn set_policy(&self, user: &str, statement: Value) {
        let document = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
        self.iam("PutUserPolicy", &[("UserName", user), ("PolicyName", "only"), ("PolicyDocument", &document)]).await;
    }

    async fn sign_in(&self, user: &str, password: &str) -> Answer {
        let credentials = json!({"user": user, "password": password});
        call(&self.node, Proof::None, Method::POST, "/console/session", Some(credentials)).await
    }

    async fn is_signed_in(&self, page: &Page) -> bool {
        let status = get(&self.node, page.proof(), "/console/session").await.status;
        assert!([StatusCode::OK, StatusCode::UNAUTHORIZED].contains(&status), "{status}");
        status == StatusCode::OK
    }

    async fn require_second_factor(&self) {
        let body = Some(json!({"required": true}));
        let answer = call(&self.node, self.root.proof(), Method::PATCH, "/admin/v1/second-factor", body).await;
        assert!(answer.status.is_success(), "{}", answer.text());
    }
}

#[tokio::test]
async fn a_minio_user_has_the_rights_of_their_key_for_as_long_as_it_lasts() {
    let store = Store::start_as_minio().await;
    let node = &store.node;
    let s3 = node.s3_client();
    for bucket in ["jars", "ledgers"] {
        s3.create_bucket().bucket(bucket).send().await.unwrap();
        s3.put_object().bucket(bucket).key("a").body(ByteStream::from_static(b"ash")).send().await.unwrap();
    }
    let (name, secret) = store.create_user().await;
    let (service_account, its_secret) = store.create_key(&name).await;
    assert_eq!(store.sign_in(&service_account, &its_secret).await.status, StatusCode::UNAUTHORIZED);
    assert_eq!(store.sign_in(&name, SECRET_KEY).await.status, StatusCode::UNAUTHORIZED);
    let page = Page::open(node, &name, &secret).await;
    assert!(!page.admin);
    assert_eq!(get(node, page.proof(), "/account/buckets").await.ok(), json!({"buckets": []}));

    let allow = |actions: &[&str]| json!({"Effect": "Allow", "Action": actions, "Resource": ["arn:aws:s3:::jars", "arn:aws:s3:::jars/*"]});
    store.set_policy(&name, allow(&["s3:ListBucket", "s3:GetObject", "s3:PutObject"])).await;
    assert_eq!(get(node, page.proof(), "/account/buckets").await.ok(), json!({"buckets": [], "permitted": ["jars"]}));
    assert_eq!(get(node, page.proof(), "/account/buckets/jars/object?key=a").await.text(), "ash");
    assert_eq!(get(node, page.proof(), "/account/buckets/ledgers/object?key=a").await.status, StatusCode::FORBIDDEN);
    let objects = Some(json!({"objects": [{"key": "a"}]}));
    call(node, page.proof(), Method::POST, "/account/buckets/jars/delete", objects).await;
    s3.head_object().bucket("jars").key("a").send().await.expect("the policy does not allow deleting");

    // As with S3, a multipart upload needs only PutObject.
    let begin = "/account/buckets/jars/upload?uploadType=resumable&key=b";
    let size = [("x-upload-content-length", "4")];
    assert_eq!(transmit(node, page.forged(), Method::POST, begin, &size, "").await.status, StatusCode::FORBIDDEN);
    let begun = transmit(node, page.proof(), Method::POST, begin, &size, "").await;
    let range = [("content-range", "bytes 0-3/4")];
    transmit(node, page.proof(), Method::PUT, begun.header("location"), &range, "clay").await.ok();

    let wish = Some(json!({"key": "b", "seconds": 600}));
    let link = call(node, page.proof(), Method::POST, "/account/buckets/jars/link", wish).await.text_of("url");
    assert!(link.contains(&name), "{link}");
    assert_eq!(fetch(node, &link).await.unwrap().into_body(), "clay");
    store.set_policy(&name, allow(&["s3:ListBucket"])).await;
    assert_eq!(fetch(node, &link).await.unwrap().status(), StatusCode::FORBIDDEN);

    let other = Page::open(node, &name, &secret).await;
    assert_eq!(
        call(node, other.proof(), Method::DELETE, "/console/session", None).await.status,
        StatusCode::NO_CONTENT
    );
    assert!(!store.is_signed_in(&other).await && store.is_signed_in(&page).await);

    store.set_policy(&name, json!({"Effect": "Deny", "Action": "*", "Resource": "*"})).await;
    assert!(!store.is_signed_in(&page).await, "this policy disables a user");
    assert_eq!(store.sign_in(&name, &secret).await.status, StatusCode::FORBIDDEN);
    store.set_policy(&name, allow(&["s3:GetObject"])).await;
    assert_eq!(fetch(node, &link).await.unwrap().status(), StatusCode::OK);

    store.iam("DeleteAccessKey", &[("UserName", &name), ("AccessKeyId", &name)]).await;
    assert!(!store.is_signed_in(&page).await);
    assert_eq!(fetch(node, &link).await.unwrap().status(), StatusCode::FORBIDDEN);

    let (name, secret) = store.create_user().await;
    let page = Page::open(node, &name, &secret).await;
    store.require_second_factor().await;
    assert!(!store.is_signed_in(&page).await);
    assert_eq!(store.sign_in(&name, &secret).await.status, StatusCode::FORBIDDEN);
}

#[tokio::test]
async fn every_other_route_refuses_a_minio_user() {
    let store = Store::start_as_minio().await;
    let node = &store.node;
    let (name, secret) = store.create_user().await;
    store.set_policy(&name, json!({"Effect": "Allow", "Action": "*", "Resource": "*"})).await;
    let page = Page::open(node, &name, &secret).await;
    let sessions = get(node, store.root.proof(), "/account/sessions").await.ok();
    assert_eq!(sessions["sessions"].as_array().unwrap().len(), 1, "the session is not one of root's");

    let as_roots = page.cookie.replacen("onk_", "ons_", 1);
    for proof in [Proof::Page(&as_roots, None), Proof::Bearer(&page.cookie), Proof::Basic("root", &page.cookie)] {
        assert_eq!(get(node, proof, "/account").await.status, StatusCode::UNAUTHORIZED);
    }
    let mut statuses = Vec::new();
    for _ in 0..20 {
        statuses.push(store.sign_in(&name, "not the secret").await.status);
        if statuses.contains(&StatusCode::TOO_MANY_REQUESTS) {
            break;
        }
    }
    assert_eq!(statuses.last(), Some(&StatusCode::TOO_MANY_REQUESTS), "{statuses:?}");

    let mut walked = 0;
    for api in [get(node, Proof::None, "/docs/openapi.json").await.ok(), serde_json::from_str(ADMIN_API).unwrap()] {
        for (path, methods) in api["paths"].as_object().unwrap() {
            for (method, operation) in methods.as_object().unwrap() {
                let is_for_users = path.starts_with("/account/") || path == "/console/session";
                let is_for_users = is_for_users && OPEN_TO_USERS.iter().any(|id| operation["operationId"] == *id);
                let ways = operation.get("security").unwrap_or(&api["security"]).as_array().unwrap();
                if is_for_users || ways.iter().any(|way| way.as_object().unwrap().is_empty()) {
                    continue;
                }
                let steps: Vec<&str> =
                    path.split('/').map(|step| if step.contains('{') { "1" } else { step }).collect();
                assert_refused(node, &page, &method.to_uppercase(), &steps.join("/")).await;
                walked += 1;
            }
        }
    }
    assert!(walked > 150, "{walked}");
    assert_refused(node, &page, "PROPFIND", "/remote.php/dav/files/root/").await;
    assert!(store.is_signed_in(&page).await);
}

/// Asserts that the session counts as a wrong token, or gets the error that a request without credentials gets.
async fn assert_refused(node: &Node, page: &Page, method: &str, path: &str) {
    let method: Method = method.parse().unwrap();
    let status = call(node, page.proof(), method.clone(), path, None).await.status;
    if ![StatusCode::UNAUTHORIZED, StatusCode::TOO_MANY_REQUESTS].contains(&status) {
        let anonymous = call(node, Proof::None, method.clone(), path, None).await.status;
        assert!(status.is_client_error() && status == anonymous, "{method} {path}: {status}, anonymous {anonymous}");
    }
}
