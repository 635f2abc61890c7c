//! Commands for sharing: links, the members of a folder, and the folders that others share with the user.

use std::collections::HashMap;

use anyhow::{Result, bail};
use clap::{Args, ValueEnum};
use onggi_formats::drive_name::folded;
use onggi_formats::user_name;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::client::DriveClient;
use super::entries::text;
use crate::rewind;
use onggi_cli_support::language::{self, pick};
use onggi_cli_support::{output, password};

#[derive(Debug, Args)]
pub struct ShareArguments {
    /// File or folder in the drive
    path: String,
    /// Share it with this user, instead of creating a link
    #[arg(long, value_name = "USER", conflicts_with_all = ["expires", "password", "password_stdin", "max_downloads"])]
    with: Option<String>,
    /// Share it with everybody in this team
    #[arg(long, value_name = "TEAM", conflicts_with_all = ["with", "expires", "password", "password_stdin", "max_downloads"])]
    with_team: Option<String>,
    /// Permission to grant. A link takes view, edit or drop (upload only). A user or team takes viewer, editor or
    /// manager
    #[arg(long, value_enum, default_value_t = Role::View)]
    role: Role,
    /// Expiry of the link: a duration like 7d, or a time like 2026-12-24T18:00:00Z
    #[arg(long, value_name = "TIME", value_parser = rewind::parse_future_time)]
    expires: Option<String>,
    /// Ask for a password that protects the link
    #[arg(long)]
    password: bool,
    /// Read the password for the link from standard input
    #[arg(long)]
    password_stdin: bool,
    /// Maximum number of downloads
    #[arg(long, value_name = "NUMBER")]
    max_downloads: Option<u64>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Role {
    #[value(alias = "viewer")]
    View,
    #[value(alias = "editor")]
    Edit,
    Drop,
    Manager,
}

pub async fn share(client: &DriveClient, arguments: ShareArguments, json: bool) -> Result<()> {
    let ShareArguments { path, with, with_team, role, expires, password, password_stdin, max_downloads } = arguments;
    if let Some(user) = with {
        return add_member(client, &path, &user, member_role(role)?, json).await;
    }
    if let Some(team) = with_team {
        return add_team(client, &path, &team, member_role(role)?, json).await;
    }
    let mut request = json!({ "path": path, "role": role.to_possible_value().map(|role| role.get_name().to_owned()) });
    if let Some(expires) = expires {
        request["expires"] = json!(expires);
    }
    if password || password_stdin {
        request["password"] = json!(password::read_new(password_stdin, pick("the link", "링크의"))?);
    }
    if let Some(max_downloads) = max_downloads {
        request["max_downloads"] = json!(max_downloads);
    }
    let link: Value = client.call("/links/create", &request).await?;
    if json {
        return output::print_json(&link);
    }
    println!("{}", text(&link["url"]));
    Ok(())
}

fn member_role(role: Role) -> Result<&'static str> {
    match role {
        Role::View => Ok("viewer"),
        Role::Edit => Ok("editor"),
        Role::Manager => Ok("manager"),
        Role::Drop => bail!(pick(
            "the role `drop` is only for links: share with a user or team as viewer or editor",
            "`drop` 권한은 링크에만 쓸 수 있습니다. 사용자나 팀과는 viewer 또는 editor로 공유하세요"
        )),
    }
}

/// Lists the links of one entry, or all links.
pub async fn list_links(client: &DriveClient, path: Option<String>, json: bool) -> Result<()> {
    let mut links = Vec::new();
    let mut cursor = Value::Null;
    loop {
        let page: Value = client.call("/links/list", &json!({ "path": path, "cursor": cursor })).await?;
        links.extend(page["links"].as_array().cloned().unwrap_or_default());
        cursor = page["cursor"].clone();
        if cursor.is_null() {
            break;
        }
    }
    if json {
        return output::print_json(&links);
    }
    let or_none = |value: &Value| if value.is_null() { String::new() } else { text(value) };
    let row = |link: &Value| {
        let password = if link["has_password"] == true { pick("password", "비밀번호") } else { "" };
        let downloads = match link["max_downloads"].as_u64() {
            Some(max) => say!("{} of {max}", "{max}회 중 {}회", text(&link["downloads"])),
            None => text(&link["downloads"]),
        };
        let fields = [&link["id"], &link["role"], &link["expires"]].map(or_none);
        let more = [downloads, password.to_owned(), or_none(&link["path"]), or_none(&link["url"])];
        fields.into_iter().chain(more).collect()
    };
    let rows: Vec<Vec<String>> = links.iter().map(row).collect();
    let headings = pick(
        ["LINK", "ROLE", "EXPIRES", "DOWNLOADS", "", "PATH", "URL"],
        ["링크", "권한", "만료", "다운로드", "", "경로", "URL"],
    );
    print!("{}", output::table(&headings, &rows));
    Ok(())
}

pub async fn revoke_link(client: &DriveClient, id: &str, json: bool) -> Result<()> {
    let _: Value = client.call("/links/revoke", &json!({ "id": id })).await?;
    output::done(json, pick("the link was revoked", "링크를 해제했습니다"))
}

#[derive(Deserialize)]
struct SharedFolders {
    folders: Vec<SharedFolder>,
    /// Missing on older servers, which cannot share single files.
    #[serde(default)]
    files: Vec<SharedFolder>,
}

#[derive(Deserialize, Serialize)]
struct SharedFolder {
    root: String,
    name: String,
    owner: String,
    /// The titles differ from the names after a space was renamed. Older servers send none.
    #[serde(skip_serializing_if = "Option::is_none")]
    title: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner_title: Option<String>,
    #[serde(default, skip_serializing)]
    space: bool,
    role: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    team: Option<String>,
    since: String,
    /// `space`, `folder` or `file`.
    #[serde(rename = "type", skip_deserializing)]
    kind: &'static str,
}

impl SharedFolder {
    /// Returns the name by which `--in` selects it.
    fn label(&self) -> String {
        self.label_with(self.owner_title.as_deref().unwrap_or(&self.owner))
    }

    fn label_with(&self, owner: &str) -> String {
        if self.space { owner.to_owned() } else { format!("{owner}/{}", self.name) }
    }
}

async fn shared_with_me(client: &DriveClient) -> Result<Vec<SharedFolder>> {
    let SharedFolders { folders, files } = client.call("/shared/list", &json!({})).await?;
    let (spaces, folders): (Vec<SharedFolder>, Vec<SharedFolder>) = folders.into_iter().partition(|one| one.space);
    let of_kind = |all: Vec<SharedFolder>, kind| all.into_iter().map(move |shared| SharedFolder { kind, ..shared });
    Ok(of_kind(spaces, "space").chain(of_kind(folders, "folder")).chain(of_kind(files, "file")).collect())
}

/// Returns `OWNER/NAME` for the root ID of each shared folder and file.
pub async fn names_of_roots(client: &DriveClient) -> Result<HashMap<String, String>> {
    let shared = shared_with_me(client).await?;
    Ok(shared.into_iter().map(|shared| (shared.root.clone(), shared.label())).collect())
}

/// Returns whether the client is in a shared folder that the user may only read.
pub async fn is_read_only(client: &DriveClient) -> Result<bool> {
    let Some(root) = client.root() else { return Ok(false) };
    let SharedFolders { folders, .. } = client.call_outside("/shared/list", &json!({})).await?;
    Ok(folders.iter().any(|shared| shared.root == root && shared.role == "viewer"))
}

/// Shares a folder with a user. `role` is "viewer", "editor" or "manager".
async fn add_member(client: &DriveClient, path: &str, user: &str, role: &str, json: bool) -> Result<()> {
    let member: Value = client.call("/members/set", &json!({ "path": path, "user": user, "role": role })).await?;
    if json {
        return output::print_json(&member);
    }
    println!(
        "{}",
        say!(
            "{path} is shared with {user}, who can see it with `onggi drive shared`",
            "{path} 항목을 {user} 님과 공유했습니다. 상대는 `onggi drive shared`로 볼 수 있습니다"
        )
    );
    Ok(())
}

async fn add_team(client: &DriveClient, path: &str, team: &str, role: &str, json: bool) -> Result<()> {
    let member: Value = client.call("/members/set_team", &json!({ "path": path, "team": team, "role": role })).await?;
    if json {
        return output::print_json(&member);
    }
    println!(
        "{}",
        say!(
            "{path} is shared with team {team}, whose members can see it with `onggi drive shared`",
            "{path} 항목을 {team} 팀과 공유했습니다. 구성원은 `onggi drive shared`로 볼 수 있습니다"
        )
    );
    Ok(())
}

/// Lists the users, and then the teams.
pub async fn list_members(client: &DriveClient, path: &str, json: bool) -> Result<()> {
    let answer: Value = client.call("/members/list", &json!({ "path": path })).await?;
    let members: Vec<&Value> =
        ["members", "teams"].iter().filter_map(|list| answer[*list].as_array()).flatten().collect();
    if json {
        return output::print_json(&members);
    }
    let row = |member: &Value| {
        let name =
            member["team"].as_str().map_or_else(|| text(&member["user"]), |team| say!("team {team}", "{team} 팀"));
        vec![name, text(&member["role"]), text(&member["since"])]
    };
    let rows: Vec<_> = members.into_iter().map(row).collect();
    let headings = pick(["USER", "ROLE", "SINCE"], ["사용자", "권한", "공유한 날짜"]);
    print!("{}", output::table(&headings, &rows));
    Ok(())
}

pub async fn remove_team(client: &DriveClient, path: &str, team: &str, json: bool) -> Result<()> {
    let _: Value = client.call("/members/remove_team", &json!({ "path": path, "team": team })).await?;
    output::done(
        json,
        &say!("{path} is not shared with team {team} any more", "{path} 항목을 더 이상 {team} 팀과 공유하지 않습니다"),
    )
}

pub async fn remove_member(client: &DriveClient, path: &str, user: &str, json: bool) -> Result<()> {
    let _: Value = client.call("/members/remove", &json!({ "path": path, "user": user })).await?;
    output::done(
        json,
        &say!("{user} has no access to {path} any more", "{user} 님은 더 이상 {path} 항목에 접근할 수 없습니다"),
    )
}

pub async fn rename_space(client: &DriveClient, title: &str, json: bool) -> Result<()> {
    if client.root().is_none() {
        bail!(say!("name the space with `--in`", "`--in` 옵션으로 팀 공간을 지정하세요"));
    }
    let renamed: Value = client.call("/shared/rename", &json!({ "title": title })).await?;
    if json {
        return output::print_json(&renamed);
    }
    println!("{}", say!("the space is now called {}", "팀 공간의 이름을 바꿨습니다: {}", text(&renamed["title"])));
    Ok(())
}

/// Lists the folders and files that other users share with this one.
pub async fn shared(client: &DriveClient, json: bool) -> Result<()> {
    let folders = shared_with_me(client).await?;
    if json {
        return output::print_json(&folders);
    }
    let row = |folder: &SharedFolder| {
        let name = folder.label();
        vec![name, language::kind(folder.kind), folder.role.clone(), folder.since.clone(), folder.root.clone()]
    };
    let rows: Vec<_> = folders.iter().map(row).collect();
    let headings = pick(["NAME", "TYPE", "ROLE", "SINCE", "ROOT"], ["이름", "종류", "권한", "공유한 날짜", "루트"]);
    print!("{}", output::table(&headings, &rows));
    Ok(())
}

/// Returns a client for the shared folder or file of this name, or for the user's own drive. `own` must be in that drive.
pub async fn enter(own: &DriveClient, folder: Option<&str>) -> Result<DriveClient> {
    let root = match folder {
        Some(folder) => Some(resolve_root(own, folder).await?),
        None => None,
    };
    Ok(own.in_root(root, folder))
}

/// Returns the root ID of a shared folder or file. `folder` is `OWNER/NAME`, as listed by `shared`, or the root ID itself.
async fn resolve_root(client: &DriveClient, folder: &str) -> Result<String> {
    let folders = shared_with_me(client).await?;
    let (owner, name) = folder.split_once('/').unwrap_or_default();
    let is_alike = |shared: &SharedFolder, its_owner: &str| {
        if shared.space {
            user_name::is_same(its_owner, folder)
        } else {
            user_name::is_same(its_owner, owner) && folded(&shared.name) == folded(name)
        }
    };
    // Names never change, so they come before titles.
    let mut named: Vec<&SharedFolder> =
        folders.iter().filter(|shared| shared.root == folder || shared.label_with(&shared.owner) == folder).collect();
    if named.is_empty() {
        named = folders.iter().filter(|shared| is_alike(shared, &shared.owner)).collect();
    }
    if named.is_empty() {
        let has_title =
            |shared: &&SharedFolder| shared.owner_title.as_ref().is_some_and(|title| is_alike(shared, title));
        named = folders.iter().filter(has_title).collect();
    }
    match named[..] {
        [one] => Ok(one.root.clone()),
        [] => bail!(say!(
            "no folder or file `{folder}` is shared with you: run `onggi drive shared` to list what is",
            "공유받은 폴더나 파일 중에 `{folder}` 항목이 없습니다. `onggi drive shared`로 목록을 확인하세요"
        )),
        _ => bail!(say!(
            "`{folder}` is ambiguous: use the ROOT that `onggi drive shared` shows instead",
            "`{folder}` 이름의 항목이 여러 개입니다. `onggi drive shared`에 표시되는 루트를 대신 쓰세요"
        )),
    }
}
