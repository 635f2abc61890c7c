//! Commands for files, folders and revisions: list, create, move, copy, delete and restore.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use onggi_cli_support::language::pick;
use onggi_cli_support::output;
use onggi_cli_support::progress::{self, Line};
use onggi_formats::drive_name;
use serde_json::{Value, json};

use super::client::{DriveClient, Entry, Page, Revision, Revisions};
use super::sharing;
use super::upload::existing;

/// The maximum number of entries that the server returns in one page.
pub const PAGE_ENTRIES: u32 = 2000;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// Requests all entries of a folder, page by page.
pub async fn list_all(client: &DriveClient, path: &str, recursive: bool) -> Result<Vec<Entry>> {
    let path = if path == "/" { "" } else { path };
    let mut page: Page =
        client.call("/files/list", &json!({ "path": path, "recursive": recursive, "limit": PAGE_ENTRIES })).await?;
    let mut listed = Listed::default();
    loop {
        page.entries.into_iter().for_each(|entry| listed.insert(entry));
        if !page.has_more {
            return Ok(listed.into_entries());
        }
        page = client.call("/files/list/continue", &json!({ "cursor": page.cursor, "limit": PAGE_ENTRIES })).await?;
    }
}

/// The entries of a listing so far. An entry that changes during the listing is returned again with its new state,
/// which replaces the earlier one.
#[derive(Default)]
struct Listed {
    /// The entries by case-folded path, each with its position in the listing.
    by_path: BTreeMap<String, (usize, Entry)>,
    next_position: usize,
}

impl Listed {
    fn insert(&mut self, entry: Entry) {
        let path = drive_name::folded(entry.path());
        if !matches!(entry, Entry::Folder(_)) {
            // `0` is the next character after `/`.
            self.by_path.extract_if(format!("{path}/")..format!("{path}0"), |_, _| true).for_each(drop);
        }
        self.next_position += 1;
        match entry {
            Entry::Removed { .. } => self.by_path.remove(&path),
            entry => self.by_path.insert(path, (self.next_position, entry)),
        };
    }

    fn into_entries(self) -> Vec<Entry> {
        let mut entries: Vec<_> = self.by_path.into_values().collect();
        entries.sort_by_key(|(position, _)| *position);
        entries.into_iter().map(|(_, entry)| entry).collect()
    }
}

pub async fn list(client: &DriveClient, path: &str, recursive: bool, json: bool) -> Result<()> {
    let entries = list_all(client, path, recursive).await?;
    if json {
        return output::print_json(&entries);
    }
    let row = |entry: &Entry| match entry {
        Entry::File(file) => vec![
            output::bytes(file.size),
            file.modified.clone(),
            author_label(&file.author, file.author_deleted, file.by_visitor),
            file.comments.map(|count| count.to_string()).unwrap_or_default(),
            file.rev.clone(),
            file.path.clone(),
        ],
        Entry::Folder(folder) => vec![
            output::bytes(folder.bytes),
            String::new(),
            String::new(),
            String::new(),
            output::files(folder.files),
            format!("{}/", folder.path),
        ],
        Entry::Removed { path } => [vec![String::new(); 5], vec![path.clone()]].concat(),
    };
    let rows: Vec<_> = entries.iter().map(row).collect();
    let headings = pick(
        ["SIZE", "MODIFIED", "BY", "COMMENTS", "REV", "PATH"],
        ["크기", "수정한 날짜", "수정한 사람", "댓글", "버전", "경로"],
    );
    print!("{}", output::table(&headings, &rows));
    Ok(())
}

fn author_label(author: &str, is_deleted: bool, is_visitor: bool) -> String {
    if is_visitor {
        pick("(link visitor)", "(링크 방문자)").to_owned()
    } else if is_deleted {
        deleted_user()
    } else {
        author.to_owned()
    }
}

fn deleted_user() -> String {
    pick("(deleted user)", "(삭제된 사용자)").to_owned()
}

pub async fn create_folder(client: &DriveClient, path: &str, json: bool) -> Result<()> {
    let entry: Value = client.call("/files/create_folder", &json!({ "path": path })).await?;
    print_entry(&entry, pick("created", "만들었습니다:"), json)
}

/// Returns the new path of a moved or copied entry. If `to` ends with a slash (as the root does) and is another folder
/// that exists, the entry is placed in it and keeps its name.
async fn destination(client: &DriveClient, from: &str, to: &str) -> Result<String> {
    let from = from.trim_end_matches('/');
    if let Some(folder) = to.strip_suffix('/')
        && let Some((_, own_name)) = from.rsplit_once('/')
        && drive_name::folded(from) != drive_name::folded(folder)
        && matches!(existing(client, folder).await?, Some(Entry::Folder(_)))
    {
        return Ok(format!("{folder}/{own_name}"));
    }
    Ok(to.to_owned())
}

#[derive(Debug, Args)]
pub struct RelocateArguments {
    from: String,
    to: String,
    /// Team space or shared folder that the new path is in, named as `shared` lists it
    #[arg(long, value_name = "OWNER/FOLDER")]
    into: Option<String>,
    /// The new path is in your own drive, and not in the folder that --in names
    #[arg(long, conflicts_with = "into")]
    into_own: bool,
}

impl RelocateArguments {
    fn is_across(&self) -> bool {
        self.into.is_some() || self.into_own
    }

    /// Moves or copies the entry to another drive or shared folder.
    async fn run_across(&self, client: &DriveClient, own: &DriveClient, operation: &str) -> Result<Value> {
        let target = sharing::enter(own, self.into.as_deref()).await?;
        let own_name = self.from.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
        let to = match self.to.strip_suffix('/') {
            Some(folder) if matches!(existing(&target, folder).await?, Some(Entry::Folder(_))) => {
                format!("{folder}/{own_name}")
            }
            _ => self.to.clone(),
        };
        let argument = json!({ "from": self.from, "to_path": to, "to_root": root_argument(&target) });
        client.waiting_for_copies().call(operation, &argument).await
    }
}

/// Returns the `to_root` for the drive or shared folder that a client is in.
pub fn root_argument(client: &DriveClient) -> &str {
    client.root().unwrap_or("own")
}

pub async fn relocate(client: &DriveClient, own: &DriveClient, arguments: RelocateArguments, json: bool) -> Result<()> {
    let entry: Value = if arguments.is_across() {
        arguments.run_across(client, own, "/files/move").await?
    } else {
        let to = destination(client, &arguments.from, &arguments.to).await?;
        client.call("/files/move", &json!({ "from": arguments.from, "to": to })).await?
    };
    print_entry(&entry, pick("moved to", "이동했습니다:"), json)
}

pub async fn copy(client: &DriveClient, own: &DriveClient, arguments: RelocateArguments, json: bool) -> Result<()> {
    let copied_to = pick("copied to", "복사했습니다:");
    if arguments.is_across() {
        return print_entry(&arguments.run_across(client, own, "/files/copy").await?, copied_to, json);
    }
    let to = destination(client, &arguments.from, &arguments.to).await?;
    let argument = json!({ "from": arguments.from, "to": to });
    let mut line = Line::default();
    let entry = tokio::select! {
        entry = client.call::<Value>("/files/copy", &argument) => entry?,
        never = show_progress(client, &to, &mut line), if !json => match never {},
    };
    // The last figure is outdated, so the line is erased.
    drop(line);
    print_entry(&entry, copied_to, json)
}

async fn show_progress(client: &DriveClient, to: &str, line: &mut Line) -> ! {
    let target = drive_name::folded(to.trim_matches('/'));
    loop {
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        // Errors are ignored: this operation does not exist on an older server or in a shared folder.
        let answer: Value = client.call("/files/list_copies", &json!({})).await.unwrap_or_default();
        let mut copies = answer["copies"].as_array().into_iter().flatten();
        if let Some(copy) = copies.find(|copy| drive_name::folded(text(&copy["to"]).trim_matches('/')) == target) {
            let [done, all] = ["entries_done", "entries"].map(|field| copy[field].as_u64().unwrap_or(0));
            line.show(say!(
                "{} {done} of {all} files and folders",
                "{} 파일과 폴더 {all}개 중 {done}개",
                progress::bar(done, all)
            ));
        }
    }
}

pub async fn delete(client: &DriveClient, path: &str, json: bool) -> Result<()> {
    let answer: Value = client.call("/files/delete", &json!({ "path": path })).await?;
    if json {
        return output::print_json(&answer);
    }
    if answer["trashed"].is_null() {
        println!(
            "{}",
            say!(
                "{path} was deleted; helper files are not kept in the trash",
                "{path} 항목을 삭제했습니다. 보조 파일은 휴지통에 보관하지 않습니다"
            )
        );
        return Ok(());
    }
    println!(
        "{}",
        say!(
            "{path} was moved to the trash; run `onggi drive undelete {}` to restore it",
            "{path} 항목을 휴지통으로 옮겼습니다. 복원하려면 `onggi drive undelete {}` 명령을 실행하세요",
            text(&answer["trashed"])
        )
    );
    Ok(())
}

pub async fn trash(client: &DriveClient, json: bool) -> Result<()> {
    let answer: Value = client.call("/files/list_trash", &json!({ "limit": 1000 })).await?;
    if json {
        return output::print_json(&answer);
    }
    let items = answer["items"].as_array().cloned().unwrap_or_default();
    let row = |item: &Value| {
        let by = match item.get("deleted_by") {
            Some(Value::Null) => deleted_user(),
            Some(name) => text(name),
            // Older servers do not say.
            None => String::new(),
        };
        vec![text(&item["trashed"]), text(&item["deleted"]), by, text(&item["path"])]
    };
    let rows: Vec<_> = items.iter().map(row).collect();
    let headings = pick(["ITEM", "DELETED", "BY", "PATH"], ["항목", "삭제한 날짜", "삭제한 사람", "경로"]);
    print!("{}", output::table(&headings, &rows));
    Ok(())
}

pub async fn undelete(client: &DriveClient, item: &str, to: Option<String>, json: bool) -> Result<()> {
    let entry: Value = client.call("/files/undelete", &json!({ "trashed": item, "to": to })).await?;
    print_entry(&entry, pick("restored to", "복원했습니다:"), json)
}

fn print_entry(entry: &Value, verb: &str, json: bool) -> Result<()> {
    if json {
        return output::print_json(entry);
    }
    println!("{verb} {}", text(&entry["path"]));
    Ok(())
}

pub fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

pub async fn list_revisions(client: &DriveClient, path: &str, limit: u32, json: bool) -> Result<()> {
    let revisions: Revisions = client.call("/files/list_revisions", &json!({ "path": path, "limit": limit })).await?;
    if json {
        return output::print_json(&revisions);
    }
    let row = |revision: &Revision| {
        let mark = match (revision.is_head, revision.keep_forever) {
            (true, _) => pick("current", "현재"),
            (false, true) => pick("kept", "영구 보관"),
            (false, false) => "",
        };
        let reason = match revision.reason.as_str() {
            reason @ "upload" => pick(reason, "업로드"),
            reason @ "copy" => pick(reason, "복사"),
            reason @ "restore" => pick(reason, "복원"),
            reason => reason,
        };
        vec![
            revision.rev.clone(),
            output::bytes(revision.size),
            revision.modified.clone(),
            author_label(&revision.author, revision.author_deleted, revision.by_visitor),
            revision.device.clone(),
            reason.to_owned(),
            mark.to_owned(),
            revision.label.clone(),
        ]
    };
    let rows: Vec<_> = revisions.entries.iter().map(row).collect();
    let headings = pick(
        ["REV", "SIZE", "MODIFIED", "AUTHOR", "DEVICE", "REASON", "", "LABEL"],
        ["버전", "크기", "수정한 날짜", "작성자", "기기", "사유", "", "라벨"],
    );
    print!("{}", output::table(&headings, &rows));
    Ok(())
}

pub async fn restore_revision(client: &DriveClient, path: &str, rev: &str, json: bool) -> Result<()> {
    let entry: Value = client.call("/files/restore", &json!({ "path": path, "rev": rev })).await?;
    if json {
        return output::print_json(&entry);
    }
    println!(
        "{}",
        say!(
            "{} was restored to revision {rev}; the new revision is {}",
            "{} 파일을 {rev} 버전으로 복원했습니다. 새 버전은 {}입니다",
            text(&entry["path"]),
            text(&entry["rev"])
        )
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Folder;

    #[test]
    fn a_listing_ends_with_the_last_state() {
        let folder = |path: &str| Entry::Folder(Folder { id: String::new(), path: path.into(), files: 0, bytes: 0 });
        let mut listed = Listed::default();
        ["/z", "/a", "/a/b", "/a b", "/c", "/C"].into_iter().for_each(|path| listed.insert(folder(path)));
        listed.insert(Entry::Removed { path: "/A".into() });
        assert_eq!(listed.into_entries().iter().map(Entry::path).collect::<Vec<_>>(), ["/z", "/a b", "/C"]);
    }
}
