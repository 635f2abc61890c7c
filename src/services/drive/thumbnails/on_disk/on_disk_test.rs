use std::num::NonZeroUsize;
use std::path::Path;

use futures::{StreamExt, stream};
use onggi_cluster::Cluster;
use onggi_cluster::metadata::tree::command::{At, WriteMode};

use super::*;
use crate::accounts::identity::NewUser;
use crate::drive::actor::Actor;
use crate::drive::name;
use crate::drive::new_file::{FileClaims, FileTarget};
use crate::drive::slots::Slots;
use crate::drive::thumbnails::{ThumbnailRequest, Thumbnails};
use crate::{CredentialCheck, testing};

const PICTURE: Bytes = Bytes::from_static(b"a picture that no disk may show");

fn on_disk(parent: &Path, bytes_max: u64, free_bytes_min: u64) -> ThumbnailDiskCache {
    ThumbnailDiskCache::new(parent.join("thumbnails"), DiskBudget { bytes_max, free_bytes_min })
}

fn listed(on_disk: &ThumbnailDiskCache) -> Vec<String> {
    let entries = fs::read_dir(&on_disk.0.path).unwrap();
    let mut names: Vec<String> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

async fn drive_of_ana() -> (Cluster, DriveService, Actor) {
    let (cluster, services) = testing::start().await;
    let ana = services.identity.create_user(NewUser { name: "ana".into(), admin: false, quota_bytes: None }).await;
    let ana = services.accounts.principal(ana.unwrap(), CredentialCheck::none()).await.unwrap().unwrap();
    (cluster, services.drive, Actor::new(ana, String::new()))
}

async fn upload(drive: &DriveService, actor: &Actor, path: &str, body: &'static str) -> StoredFile {
    let target = FileTarget {
        path: name::tree_path(path).unwrap(),
        revises: None,
        mode: WriteMode::Overwrite,
        autorename: false,
        client_modified_ms: None,
        media_type: None,
        attributes: Default::default(),
    };
    let stored = drive.put_file(actor, target, FileClaims::default(), stream::iter([Ok(body.into())]).boxed()).await;
    drive.file(actor, At::Entry(stored.unwrap().entry.id), None).await.unwrap()
}

#[tokio::test]
async fn thumbnails_are_encrypted_and_last_as_long_as_their_revisions() {
    let parent = tempfile::tempdir().unwrap();
    let (cluster, drive, ana) = drive_of_ana().await;
    let before = on_disk(parent.path(), 1 << 20, 0);
    let mut files = Vec::new();
    for (path, body) in [("/a", "old"), ("/a", "removed"), ("/a", "new"), ("/trashed", "t"), ("/purged", "p")] {
        let file = upload(&drive, &ana, path, body).await;
        before.put(&drive, &file, ThumbnailSource::Picture, 480, &PICTURE).await;
        files.push(file);
    }
    let path_of = |file| before.0.path.join(names(file, ThumbnailSource::Picture, 480).0);
    assert!(!fs::read(path_of(&files[0])).unwrap().windows(8).any(|part| PICTURE.windows(8).any(|of| of == part)));

    // The files are not pictures, so a thumbnail can only come from the disk cache.
    let after = on_disk(parent.path(), 1 << 20, 0);
    let thumbnails = Thumbnails::new(Slots::new(NonZeroUsize::MIN, u64::MAX), 1 << 20).with_disk_cache(after.clone());
    let wanted = ThumbnailRequest { owner: ana.principal.user, file: &files[0], media_type: "image/png", edge: 480 };
    assert_eq!(thumbnails.get(&drive, wanted).await.unwrap(), PICTURE);
    fs::copy(path_of(&files[0]), path_of(&files[2])).unwrap();
    assert_eq!(
        after.get(&drive, &files[2], ThumbnailSource::Picture, 480).await,
        None,
        "it is that of another revision"
    );

    drive.remove_revision(&ana, files[1].entry.record.id, files[1].revision.rev).await.unwrap();
    drive.trash_entry(&ana, At::Entry(files[3].entry.record.id), None).await.unwrap();
    let purged = drive.trash_entry(&ana, At::Entry(files[4].entry.record.id), None).await.unwrap();
    drive.purge(&ana, purged.trashed.unwrap()).await.unwrap();
    after.sweep(&drive).await.unwrap();
    assert_eq!(files.iter().map(|file| path_of(file).exists()).collect::<Vec<_>>(), [true, false, true, true, false]);
    cluster.stop().await;
}

#[tokio::test]
async fn a_disk_that_hangs_keeps_few_threads_and_no_request() {
    let parent = tempfile::tempdir().unwrap();
    let (cluster, drive, ana) = drive_of_ana().await;
    let hanging = on_disk(parent.path(), 1 << 20, 0);
    let file = upload(&drive, &ana, "/a", "a").await;
    // Opening a pipe for reading blocks until the pipe is opened for writing.
    let pipe = hanging.0.path.join(names(&file, ThumbnailSource::Picture, 480).0);
    fs::create_dir(&hanging.0.path).unwrap();
    rustix::fs::mknodat(rustix::fs::CWD, &pipe, rustix::fs::FileType::Fifo, rustix::fs::Mode::RWXU, 0).unwrap();
    let gets = (0..3 * THREADS_MAX).map(|_| hanging.get(&drive, &file, ThumbnailSource::Picture, 480));
    let found = timeout(30 * WAIT_MAX, futures::future::join_all(gets)).await;
    let next = timeout(WAIT_MAX / 2, hanging.get(&drive, &file, ThumbnailSource::Picture, 480)).await;
    let threads = Arc::strong_count(&hanging.0) - 1;
    let writer = File::options().read(true).write(true).open(&pipe).unwrap();
    fs::remove_file(pipe).unwrap();
    drop(writer);
    assert_eq!((found, threads), (Ok(vec![None; 3 * THREADS_MAX]), THREADS_MAX));
    assert_eq!(next, Ok(None), "later requests do not wait again");
    cluster.stop().await;
}

#[test]
fn the_least_recently_used_thumbnail_is_evicted() {
    let parent = tempfile::tempdir().unwrap();
    let of_three = on_disk(parent.path(), 3 * BLOCK_BYTES, 0);
    for number in 1..=3 {
        let name = format!("1-1-1-{number}");
        of_three.0.write(&name, b"small").unwrap();
        let file = File::open(of_three.0.path.join(name)).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(number)).unwrap();
    }
    of_three.0.read("1-1-1-1").unwrap();
    of_three.0.write("1-1-1-4", b"small").unwrap();
    of_three.0.write("1-1-1-5", &[0; 4 * BLOCK_BYTES as usize]).unwrap();
    on_disk(parent.path(), 1 << 20, u64::MAX).0.write("1-1-1-6", b"on a full disk").unwrap();
    assert_eq!(listed(&of_three), ["1-1-1-1", "1-1-1-3", "1-1-1-4"]);

    // The operator has turned the disk cache off.
    fs::write(of_three.0.path.join("notes"), "not ours").unwrap();
    on_disk(parent.path(), 0, 0).0.trim(&mut None, 0).unwrap();
    assert_eq!(listed(&of_three), ["notes"]);
}
