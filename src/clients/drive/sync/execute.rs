//! Executes one operation of a plan, on the local disk and in the drive. The steps of an operation are ordered so that
//! it can be interrupted between any two of them (docs/files/clients.md, "Folder sync").

use std::fs::FileTimes;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use onggi_formats::percent::segment;
use onggi_tasks::spawn_blocking;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::delta::{self, Chunks};
use super::disk::{Changed, DOWN, Disk, UP};
use super::plan::{Action, Operation};
use super::remote::{RemoteTree, remote_file};
use super::scan::{now_ns, stamp};
use super::state::{Change, State};
use super::tree::{
    Local, LocalFile, LocalItem, Remote, RemoteFile, RemoteItem, Synced, Tree, Trees, below, key, name_of, parent_of,
};
use crate::attributes::{make_private, rfc3339, set_executable};
use crate::client::{DriveClient, Entry, File, Refused, is_retryable};
use crate::download::{DownloadTarget, fetch_part};
use crate::entries;
use crate::session::{Base, PIECE_BYTES, SessionKind, UploadSession};

/// Everything that an operation needs.
pub struct OperationContext<'a> {
    pub client: &'a DriveClient,
    pub disk: &'a Disk,
    pub state: &'a State,
    pub remote: &'a RemoteTree,
    pub trees: &'a Trees,
}

impl OperationContext<'_> {
    /// Returns the changes for the state database, or `Changed` if one side has changed since the plan was made.
    pub async fn execute(&self, operation: &Operation) -> Result<Vec<Change>> {
        let key = &operation.key;
        match &operation.action {
            Action::MoveLocal { to } => self.move_local(key, to),
            Action::MoveRemote { to } => self.move_remote(key, to).await,
            Action::SetAside => self.set_aside(key),
            Action::Remember => {
                let local = self.local(key)?;
                self.apply_read_only(&local.path);
                Ok(self.record_synced(key, local, self.remote(key)?))
            }
            Action::Adjust => self.adjust_attributes(key),
            Action::Forget | Action::RemoveLocal => self.remove_local(key),
            Action::MakeLocal => self.make_local(key),
            Action::MakeRemote => self.make_remote(key).await,
            Action::Download => self.download(key, false).await,
            Action::Resolve => self.download(key, true).await,
            Action::Upload { base_rev } => self.upload(key, base_rev.as_deref()).await,
            Action::RemoveRemote => self.remove_remote(key).await,
        }
        .map_err(|error| if is_outdated(&error) { error.context(Changed) } else { error })
    }

    fn local(&self, key: &str) -> Result<&Local> {
        self.trees.local.get(key).with_context(|| format!("{key} does not exist in the local folder"))
    }

    fn remote(&self, key: &str) -> Result<&Remote> {
        self.trees.remote.get(key).with_context(|| format!("{key} does not exist in the drive"))
    }

    fn record_synced(&self, key: &str, local: &Local, remote: &Remote) -> Vec<Change> {
        Synced::new(local, remote).map(|synced| Change::Put(key.to_owned(), Box::new(synced))).into_iter().collect()
    }

    /// Makes a file read-only if the share is.
    fn apply_read_only(&self, path: &str) {
        if self.trees.is_read_only {
            self.disk.set_writable(path, false);
        }
    }

    fn adjust_attributes(&self, key: &str) -> Result<Vec<Change>> {
        let local = self.local(key)?;
        let remote = self.remote(key)?;
        let (local_side, remote_side) = local.file().zip(remote.file()).context("only files can be adjusted")?;
        let opened = self.disk.open_file(&local.path, &local_side.stamp)?;
        remote_side.date.map_or(Ok(()), |date| opened.set_modified(date))?;
        if remote_side.private {
            make_private(&opened)?;
        }
        set_executable(&opened, remote_side.executable)?;
        // Another program may have just written to the file, so the new stamp proves nothing until the file is read
        // again.
        let item = LocalItem::File(LocalFile {
            stamp: stamp(&opened.metadata()?),
            hash: local_side.hash.clone(),
            hashed_ns: 0,
        });
        Ok(self.record_synced(key, &Local { item, ..local.clone() }, remote))
    }

    /// Returns the local path of an entry in the drive. Parent folders keep their local spelling.
    fn local_path(&self, remote: &Remote) -> String {
        let parent = parent_of(&remote.path).and_then(|parent| self.trees.local.get(&key(parent)));
        parent.map_or_else(|| remote.path.clone(), |parent| format!("{}/{}", parent.path, name_of(&remote.path)))
    }

    fn move_local(&self, key: &str, to: &str) -> Result<Vec<Change>> {
        let synced = self.trees.synced.get(key).context("the moved entry was never synced")?;
        let moved = self.trees.remote.values().find(|remote| remote.id == synced.id);
        self.disk.relocate(&self.local(key)?.path, to)?;
        Ok(self.relocated(key, to, moved.map_or(to, |moved| &moved.path)))
    }

    async fn move_remote(&self, from: &str, to: &str) -> Result<Vec<Change>> {
        let argument = json!({ "from": self.remote(from)?.id, "to": self.remote.absolute(to) });
        let moved: Entry = self.client.call("/files/move", &argument).await?;
        let path = self.remote.relative_path(moved.path())?.unwrap_or_default();
        let local_side = self.trees.local.get(&key(to)).map_or(to, |local| &local.path);
        Ok(self.relocated(from, local_side, &path))
    }

    fn relocated(&self, from: &str, local: &str, remote: &str) -> Vec<Change> {
        let rows = below(&self.trees.synced, from).map(|(key, synced)| (key.clone(), synced.clone()));
        let root = self.trees.synced.get(from).map(|synced| (from.to_owned(), synced.clone()));
        let mut subtree: Tree<Synced> = rows.chain(root).collect();
        let keys = crate::sync::tree::relocate(&mut subtree, from, local, remote);
        let change = |(from, to): (String, String)| {
            let synced = Box::new(subtree.get(&to)?.clone());
            Some(Change::Relocate { from, to, synced })
        };
        keys.into_iter().filter_map(change).collect()
    }

    fn set_aside(&self, key: &str) -> Result<Vec<Change>> {
        let forget = self.forget_synced(key);
        set_aside(self.disk, self.state, &self.local(key)?.path, &forget)?;
        Ok(forget)
    }

    fn forget_synced(&self, key: &str) -> Vec<Change> {
        let gone = below(&self.trees.synced, key).map(|(key, _)| key.clone()).chain([key.to_owned()]);
        gone.map(Change::Remove).collect()
    }

    fn remove_local(&self, key: &str) -> Result<Vec<Change>> {
        match self.trees.local.get(key) {
            None => {}
            Some(Local { path, item: LocalItem::File(file), .. }) => self.disk.remove_file(path, &file.stamp)?,
            Some(folder) => self.disk.remove_folder(&folder.path)?,
        }
        Ok(self.forget_synced(key))
    }

    fn make_local(&self, key: &str) -> Result<Vec<Change>> {
        let remote = self.remote(key)?;
        let path = self.local_path(remote);
        // The drive stores no permissions for folders, but all files of a 0700 folder are marked private.
        let files = || below(&self.trees.remote, key).filter_map(|(at, entry)| Some((at, entry.file()?)));
        let is_private = files().all(|(_, file)| file.private) && files().any(|(at, _)| parent_of(at) == Some(key));
        let identity = if is_private { self.disk.make_private_folder(&path)? } else { self.disk.make_folder(&path)? };
        Ok(self.record_synced(key, &Local { path, identity, item: LocalItem::Folder }, remote))
    }

    async fn make_remote(&self, key: &str) -> Result<Vec<Change>> {
        let local = self.local(key)?;
        let argument = json!({ "path": self.remote.absolute(&local.path) });
        let created: Entry = self.client.call("/files/create_folder", &argument).await?;
        let Entry::Folder(folder) = created else { bail!("the server's response is not a folder") };
        let path = self.remote.relative_path(&folder.path)?.unwrap_or_default();
        Ok(self.record_synced(key, local, &Remote { path, id: folder.id, item: RemoteItem::Folder }))
    }

    /// Downloads a file. `has_conflict` means that the local file has changed since the last sync and must be kept.
    async fn download(&self, key: &str, has_conflict: bool) -> Result<Vec<Change>> {
        let remote = self.remote(key)?;
        let file = remote.file().context("only files can be downloaded")?;
        let existing = self.trees.local.get(key);
        let (part, hash) = self.fetch(remote, file).await?;
        let remote = Remote {
            item: RemoteItem::File(RemoteFile { hash: Some(hash.clone()), ..file.clone() }),
            ..remote.clone()
        };
        let mut changes = Vec::new();
        let mut old = None;
        match existing.map(|local| (local, local.file())) {
            Some((local, Some(local_side))) if local_side.hash == hash => {
                std::fs::remove_file(&part)?;
                return Ok(self.record_synced(key, local, &remote));
            }
            Some(_) if has_conflict => changes = self.set_aside(key)?,
            Some((_, Some(local_side))) => old = Some(local_side.stamp),
            _ => {}
        }
        let path = existing.map_or_else(|| self.local_path(&remote), |local| local.path.clone());
        let hashed_ns = now_ns();
        let chunks = self.compute_chunks(part.clone(), file.bytes, &hash).await?;
        let (stamp, identity) = self.disk.place(&part, &path, old.as_ref(), file.executable, file.private)?;
        self.apply_read_only(&path);
        let item = LocalItem::File(LocalFile { stamp, hash, hashed_ns });
        changes.extend(self.record_synced(key, &Local { path, identity, item }, &remote));
        changes.extend(chunks.map(|chunks| Change::PutChunks(key.to_owned(), chunks)));
        Ok(changes)
    }

    /// Downloads a file to the hidden directory and sets its date. Returns its path and content hash.
    async fn fetch(&self, remote: &Remote, file: &RemoteFile) -> Result<(PathBuf, String)> {
        let part = self.disk.hidden(&format!("{DOWN}{}-{}", remote.id.trim_start_matches("id:"), file.rev));
        let wanted = DownloadTarget {
            id: remote.id.clone(),
            rev: file.rev.clone(),
            bytes: file.bytes,
            hash: file.hash.clone(),
            private: file.private,
        };
        let hash = fetch_part(self.client, &wanted, &part, &mut |_| {}).await?;
        if let Some(date) = file.date {
            std::fs::File::options().write(true).open(&part)?.set_times(FileTimes::new().set_modified(date))?;
        }
        Ok((part, hash))
    }

    async fn compute_chunks(&self, path: PathBuf, bytes: u64, hash: &str) -> Result<Option<Chunks>> {
        if bytes < delta::FILE_BYTES_MIN {
            return Ok(None);
        }
        let hash = hash.to_owned();
        let cut = move || delta::split_into_chunks(&mut std::fs::File::open(path)?, &hash);
        spawn_blocking(cut).await?.map(Some)
    }

    /// Uploads a file. `base_rev` is the revision that it replaces.
    async fn upload(&self, key: &str, base_rev: Option<&str>) -> Result<Vec<Change>> {
        let local = self.local(key)?;
        let file = local.file().context("only files can be uploaded")?;
        // The file that was at this path may have been moved. The new identity is recorded first, so that after an
        // interruption the upload does not look like a change to the moved file.
        if let Some(synced) = self.trees.synced.get(key).filter(|synced| synced.identity != local.identity) {
            let synced = Synced { identity: local.identity, ..synced.clone() };
            self.state.commit(&[Change::Put(key.to_owned(), Box::new(synced))])?;
        }
        let opened = self.disk.open_file(&local.path, &file.stamp)?;
        let chunks = self.compute_chunks(self.disk.dir().join(&local.path), file.stamp.bytes, &file.hash).await?;
        // A file system without permissions must not change the executable bit with each edit.
        let previous = self.trees.synced.get(key).and_then(Synced::file).map(|(_, previous)| previous.stamp.executable);
        let remote_side =
            self.trees.remote.get(key).and_then(Remote::file).and_then(|remote_side| remote_side.executable);
        let executable = match remote_side {
            Some(remote_side) if previous == Some(file.stamp.executable) => remote_side,
            _ => file.stamp.executable,
        };
        let mut argument = new_revision(&self.remote.absolute(&local.path), file, base_rev, executable)?;
        // The drive's file stops being private only if the user has changed the permissions here.
        let was_private = |(_, previous): (&str, &LocalFile)| previous.stamp.private == Some(true);
        let stays_private =
            self.trees.remote.get(key).and_then(Remote::file).is_some_and(|remote_side| remote_side.private)
                && !self.trees.synced.get(key).and_then(Synced::file).is_some_and(was_private);
        let is_private = file.stamp.private == Some(true) || self.disk.is_in_private_folder(&local.path);
        argument["private"] = json!(is_private || stays_private);
        let created = match &chunks {
            Some(chunks) => self.send_pieces(key, file, opened, chunks, base_rev, &argument).await?,
            None => self.send_whole(file, opened, &argument).await?,
        };
        let path = self.remote.relative_path(&created.path)?.unwrap_or_default();
        let remote = Remote { path, id: created.id.clone(), item: RemoteItem::File(remote_file(&created)) };
        let mut changes = self.record_synced(key, local, &remote);
        changes.extend(chunks.map(|chunks| Change::PutChunks(key.to_owned(), chunks)));
        Ok(changes)
    }

    async fn send_whole(&self, file: &LocalFile, mut opened: std::fs::File, argument: &Value) -> Result<File> {
        let mut bytes = Vec::with_capacity(usize::try_from(file.stamp.bytes)?);
        std::io::Read::read_to_end(&mut opened, &mut bytes)?;
        if stamp(&opened.metadata()?) != file.stamp {
            return Err(Changed.into());
        }
        let fields = argument.as_object().into_iter().flatten();
        let fields = fields.filter(|(_, value)| !value.is_null());
        let pairs = fields.map(|(name, value)| format!("&{name}={}", segment(&entries::text(value))));
        let target = format!("/files/upload?uploadType=media{}", pairs.collect::<String>());
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"))]);
        self.client.json(Method::POST, &target, headers, Bytes::from(bytes)).await
    }

    async fn send_pieces(
        &self,
        key: &str,
        file: &LocalFile,
        opened: std::fs::File,
        chunks: &Chunks,
        base_rev: Option<&str>,
        argument: &Value,
    ) -> Result<File> {
        // The known chunks are those of the revision that was synced last, so only this revision can be copied from.
        let synced = self.trees.synced.get(key);
        let base =
            synced.and_then(|synced| Some((synced, synced.file()?))).filter(|(_, (rev, _))| base_rev == Some(*rev));
        let base =
            base.map(|(synced, (rev, previous))| (Base { id: synced.id.clone(), rev: rev.to_owned() }, previous));
        let known = match &base {
            Some((_, previous)) => self.state.chunks(key)?.filter(|known| known.hash == previous.hash),
            None => None,
        };
        let runs = delta::runs(known.as_ref(), chunks);
        if file.stamp.bytes <= PIECE_BYTES && runs.iter().all(|run| run.stored_offset.is_none()) {
            return self.send_whole(file, opened, argument).await;
        }
        let name =
            hex::encode(&Sha256::digest(format!("{key}\n{}\n{}", file.hash, base_rev.unwrap_or_default()))[..16]);
        let state_file = self.disk.hidden(&format!("{UP}{name}"));
        let session =
            UploadSession::open(self.client, &state_file, SessionKind::Sequential, argument, file.stamp.bytes).await?;
        let opened = Arc::new(opened);
        let seen = file.stamp;
        let read = async |at: u64, bytes: usize| {
            let opened = opened.clone();
            let read = move || -> Result<Bytes> {
                let mut piece = vec![0; bytes];
                // The stamp is checked before a read error, because a file that was truncated has a new stamp, too.
                let read = opened.read_exact_at(&mut piece, at);
                if stamp(&opened.metadata()?) != seen {
                    return Err(Changed.into());
                }
                Ok(read.map(|()| piece.into())?)
            };
            spawn_blocking(read).await?
        };
        let sent = session.send(read, &runs, base.as_ref().map(|(base, _)| base), &mut |_| {}).await;
        match &sent {
            // The next pass continues the upload.
            Err(error) if is_retryable(error) => {}
            // The server would refuse the same upload again.
            Err(_) => {
                session.abort().await;
                std::fs::remove_file(&state_file).ok();
            }
            Ok(_) => drop(std::fs::remove_file(&state_file)),
        }
        sent
    }

    async fn remove_remote(&self, key: &str) -> Result<Vec<Change>> {
        let remote = self.remote(key)?;
        let rev = match remote.file() {
            Some(file) => file.rev.clone(),
            None => match self.etag_if_unchanged(key, remote).await? {
                Some(etag) => etag,
                // The folder then looks new in the drive. The next plan deletes only what was synced of its contents.
                None => return Ok(vec![Change::Remove(key.to_owned())]),
            },
        };
        // If the deletion is interrupted and the local file reappears, it must not look as if the drive had deleted the
        // file.
        let leaving = self
            .trees
            .synced_subtree(key)
            .map(|(key, synced)| Change::Put(key.clone(), Box::new(synced.pending_removal())));
        self.state.commit(&leaving.collect::<Vec<_>>())?;
        let argument = json!({ "id": remote.id, "rev": rev });
        let _: Value = self.client.call("/files/delete", &argument).await?;
        Ok(self.forget_synced(key))
    }

    /// Returns the etag of a folder, or `Changed` if it contains anything that the plan did not know of. Returns
    /// `None` if it has entries that the user has excluded, which must stay.
    async fn etag_if_unchanged(&self, key: &str, folder: &Remote) -> Result<Option<String>> {
        let metadata: Value = self.client.call("/files/metadata", &json!({ "id": folder.id })).await?;
        let etag = metadata["etag"].as_str().context("the server's response contains no etag")?.to_owned();
        // The folder is listed after its etag was read. If the etag is still valid when the folder is deleted,
        // nothing else is deleted with it.
        let mut listed = Tree::new();
        for entry in entries::list_all(self.client, &folder.id, true).await? {
            if self
                .remote
                .relative_path(entry.path())?
                .is_some_and(|path| self.remote.excluded().is_excluded_by_user(&path))
            {
                return Ok(None);
            }
            self.remote.apply_entry(&mut listed, entry)?;
        }
        let seen = below(&self.trees.remote, key).map(|(key, remote)| (key.clone(), remote.clone())).collect();
        if is_unchanged(&listed, &seen) { Ok(Some(etag)) } else { Err(Changed.into()) }
    }
}

/// Returns the argument of an upload. The server only replaces the revision `base_rev`, and only stores data with the
/// given hash.
fn new_revision(path: &str, file: &LocalFile, base_rev: Option<&str>, executable: bool) -> Result<Value> {
    Ok(json!({
        "path": path,
        "mode": if base_rev.is_some() { "update" } else { "add" },
        "rev": base_rev,
        "content_hash": file.hash,
        "client_modified": rfc3339(file.stamp.modified_ns.into())?,
        "executable": executable,
    }))
}

/// Renames a file to a conflicted copy. Its synced state is removed first, because after a crash between both steps
/// the new name would look like a move.
fn set_aside(disk: &Disk, state: &State, path: &str, forget: &[Change]) -> Result<()> {
    state.commit(forget)?;
    disk.set_aside(path)
}

/// Returns whether all listed entries were known and are unchanged. Entries that were deleted meanwhile are ignored.
fn is_unchanged(listed: &Tree<Remote>, seen: &Tree<Remote>) -> bool {
    listed.iter().all(|(key, now)| {
        let rev = |remote: &Remote| remote.file().map(|file| file.rev.clone());
        seen.get(key).is_some_and(|previous| previous.id == now.id && rev(previous) == rev(now))
    })
}

/// Returns whether the server refused an operation because one side has changed, so that a new plan may succeed.
fn is_outdated(error: &anyhow::Error) -> bool {
    let Some(refused) = error.downcast_ref::<Refused>() else { return false };
    match refused.status {
        StatusCode::NOT_FOUND | StatusCode::RANGE_NOT_SATISFIABLE => true,
        // If the server has blocked a mass deletion from this device, the user has to allow it, so a new plan does not
        // help.
        StatusCode::CONFLICT => refused.code != "mass_delete_held",
        _ => refused.fields["reason"] == "digest_mismatch",
    }
}

#[cfg(test)]
mod execute_test;
