//! Finds the folder of the drive that a local folder is synced with, and follows it if it was given to another owner.
//! The folder and its entries have new IDs then, so the synced state is rewritten.
//!
//! Invariant: a sync continues with another folder only if the server says that it is the same one.

use std::path::Path;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::disk::HIDDEN;
use super::remote::RemoteTree;
use super::state::{self, Pair, State};
use super::tree::{Remote, Synced, SyncedItem, Tree};
use crate::client::{DriveClient, Entry, Folder, Refused, is_missing, is_retryable};
use crate::sharing;
use crate::sync::excluded::Excluded;
use crate::upload::existing;

/// A folder of a drive as the command line names it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    /// The value of `--in`.
    pub share: Option<String>,
    pub path: String,
}

/// The drive or shared folder to sync with, and the path of the folder in it.
pub struct Place {
    pub client: DriveClient,
    pub path: String,
}

#[derive(Deserialize)]
struct Followed {
    root: Option<String>,
    entry: Folder,
}

/// Returns the place that `dir` is to be synced with. `own` is a client for the user's own drive.
pub async fn find_place(own: &DriveClient, dir: &Path, address: &Address) -> Result<Place> {
    let named = match sharing::enter(own, address.share.as_deref()).await {
        Err(error) if is_retryable(&error) => return Err(error),
        named => named.map(|client| Place { client, path: address.path.clone() }),
    };
    let file = dir.join(HIDDEN).join(state::FILE);
    let Some((state, known)) = State::open_existing(&file)? else { return named };
    if known.endpoint != own.endpoint() || known.user != own.user() {
        return named;
    }
    let named_pair = match &named {
        Ok(place) => pair_at(place).await?,
        Err(_) => None,
    };
    if named_pair.as_ref() == Some(&known) {
        return named;
    }
    let Some(Followed { root, entry }) = follow(own, &known).await? else {
        if named_pair.is_some() || state.former_address()?.as_ref() != Some(address) {
            return named;
        }
        // The command still has the name from before the folder was given away.
        let client = own.in_root(known.root, address.share.as_deref());
        let folder: Entry = client.call("/files/metadata", &json!({ "id": known.folder })).await?;
        return Ok(Place { client, path: folder.path().to_owned() });
    };
    let place = match named_pair {
        None => Place { client: own.in_root(root, address.share.as_deref()), path: entry.path },
        Some(pair) if pair.folder == entry.id && owner_of(pair.root.as_deref()) == owner_of(root.as_deref()) => named?,
        Some(_) => return named,
    };
    let mut remote = RemoteTree::open(&place.client, &place.path, Excluded::new(&[], true)?).await?;
    let mut entries = Tree::new();
    remote.refresh(&place.client, &mut entries).await?;
    let synced = state.synced()?.into_iter().map(|(key, synced)| {
        let synced = with_new_id(synced, entries.get(&key));
        (key, synced)
    });
    state.rebind(&Pair::new(&place.client, remote.id), address, &synced.collect())?;
    eprintln!(
        "{}",
        say!(
            "the folder in the drive has a new owner; the sync of {} continues there",
            "드라이브 폴더의 소유자가 바뀌었습니다. {} 폴더의 동기화를 새 위치에서 계속합니다",
            dir.display()
        )
    );
    Ok(place)
}

/// Returns whether the folder has been given to another owner, and the user still has access to it.
pub async fn was_given_away(own: &DriveClient, pair: &Pair) -> bool {
    matches!(follow(own, pair).await, Ok(Some(_)))
}

async fn follow(own: &DriveClient, pair: &Pair) -> Result<Option<Followed>> {
    match own.call("/transfers/follow", &json!({ "root": pair.root, "from": pair.folder })).await {
        Err(error) if error.downcast_ref::<Refused>().is_some_and(|refused| is_missing(refused.status)) => Ok(None),
        followed => followed.map(Some),
    }
}

async fn pair_at(place: &Place) -> Result<Option<Pair>> {
    Ok(match existing(&place.client, place.path.trim_end_matches('/')).await? {
        Some(Entry::Folder(folder)) => Some(Pair::new(&place.client, folder.id)),
        _ => None,
    })
}

/// Returns the owner's part of a root ID.
fn owner_of(root: Option<&str>) -> Option<&str> {
    root?.split('-').next()
}

/// Returns the synced state of an entry for the new drive, where `remote` is at its path. Old IDs and revisions must
/// not stay, because they mean other things there.
fn with_new_id(mut synced: Synced, remote: Option<&Remote>) -> Synced {
    synced.id = remote.map_or_else(|| format!("former {}", synced.remote_path), |remote| remote.id.clone());
    if let SyncedItem::File { rev, local } = &mut synced.item {
        let unchanged = remote.and_then(Remote::file).filter(|file| file.hash.as_ref() == Some(&local.hash));
        *rev = unchanged.map(|file| file.rev.clone()).unwrap_or_default();
    }
    synced
}
