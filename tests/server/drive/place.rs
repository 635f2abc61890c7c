//! Runs a test of the drive a second time in a team space. There, ana manages a space, and her clients send every
//! request for her drive to that space. Other users stay in their own drives, so what she shares comes from the space.

use std::cell::RefCell;
use std::collections::HashMap;

use serde_json::json;

use super::client::Client;
use crate::node::Node;

/// The user who works in a space.
const MANAGER: &str = "ana";

/// The routes that take `root`.
const ROOTED: [&str; 5] = ["/files/", "/links/", "/members/", "/transfers/create", "/account?"];
/// The exceptions among them, which concern no single drive.
const UNROOTED: [&str; 2] = ["/files/office/types", "/members/suggest"];

thread_local! {
    /// The user and the root of their space, by access token. It is `None` in a test of the user's own drive. A test runs
    /// on one thread.
    static SPACES: RefCell<Option<HashMap<String, (String, String)>>> = const { RefCell::new(None) };
}

/// Adds the module `in_a_space`, which repeats these tests.
macro_rules! also_in_a_space {
    ($($test:ident),+ $(,)?) => {
        mod in_a_space {
            $(
                #[test]
                fn $test() {
                    crate::drive::place::run_in_a_space(super::$test);
                }
            )+
        }
    };
}
pub(crate) use also_in_a_space;

pub fn run_in_a_space(test: fn()) {
    SPACES.set(Some(HashMap::new()));
    test();
    SPACES.set(None);
}

/// Returns the name of the space in which a user works, if the test runs in a space.
pub fn space_of(user: &str) -> Option<String> {
    (user == MANAGER && SPACES.with_borrow(Option::is_some)).then(|| format!("of-{user}"))
}

/// Returns the owner of the drive in which a user works, as other people see it.
pub fn owner_of(user: &str) -> String {
    space_of(user).unwrap_or_else(|| user.to_owned())
}

/// Returns the name under which a user's device appears in the history.
pub fn device_of(user: &str, device: &str) -> String {
    space_of(user).map_or_else(|| device.to_owned(), |_| format!("{user}'s {device}"))
}

pub fn set_quota(node: &Node, user: &str, quota: &str) {
    match space_of(user) {
        Some(space) => node.admin_ok(&["space", "quota", &space, quota]),
        None => node.admin_ok(&["user", "quota", user, quota]),
    };
}

/// Makes the drive in which a user works unavailable to everybody. A space cannot be disabled, so it is deleted.
pub fn close_drive(node: &Node, user: &str) {
    match space_of(user) {
        Some(space) => node.admin_ok(&["space", "delete", &space, "--with-files"]),
        None => node.admin_ok(&["user", "disable", user]),
    };
}

pub(super) fn create_space(node: &Node, user: &str) {
    if let Some(space) = space_of(user) {
        node.admin_ok(&["space", "create", &space]);
        node.admin_ok(&["space", "add", &space, user, "--role", "manager"]);
    }
}

pub(super) async fn enter_space(client: &Client<'_>, user: &str) {
    let Some(space) = space_of(user) else { return };
    let shared = client.call("/shared/list", json!({})).await.ok();
    let found = shared["folders"].as_array().unwrap().iter().find(|folder| folder["name"] == space).unwrap();
    let place = (user.to_owned(), found["root"].as_str().unwrap().to_owned());
    SPACES.with_borrow_mut(|spaces| spaces.as_mut().unwrap().insert(client.token.clone(), place));
}

/// Returns an address of the user's own drive as the same address in their space.
pub fn address(token: &str, path: &str) -> String {
    let Some((user, root)) = place_of(token) else { return path.to_owned() };
    if path.contains("/drive/v3/files/") {
        return path.replacen("/id:", &format!("/id:{}-", namespace(&root)), 1);
    }
    let with_query = if path.contains('?') { format!("{path}&") } else { format!("{path}?") };
    let takes_root = ROOTED.iter().any(|route| with_query.starts_with(route)) && !UNROOTED.contains(&path);
    if takes_root && !path.contains("root=") {
        return format!("{with_query}root={root}");
    }
    let drive = format!("/remote.php/dav/files/{user}/");
    path.replacen(&drive, &format!("{drive}Shared%20with%20me/of-{user}/"), 1)
}

/// Returns the header that sends a request of Dropbox's API to the user's space, if they work in one.
pub fn dropbox_header(token: &str, path: &str) -> Option<(&'static str, String)> {
    let (_, root) = place_of(token)?;
    let path_root = json!({ ".tag": "namespace_id", "namespace_id": namespace(&root) });
    path.starts_with("/2/").then(|| ("dropbox-api-path-root", path_root.to_string()))
}

/// Returns the id of the space in which the holder of the token works, if they do.
pub fn space_id(token: &str) -> Option<String> {
    place_of(token).map(|(_, root)| namespace(&root).to_owned())
}

fn place_of(token: &str) -> Option<(String, String)> {
    SPACES.with_borrow(|spaces| spaces.as_ref()?.get(token).cloned())
}

fn namespace(root: &str) -> &str {
    root.split_once('-').unwrap().0
}
