//! Damage in any file of RocksDB is found, and a new database keeps the chunks.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use onggi_types::error::DiskFault;
use onggi_types::id::{BlobId, ChunkId, OwnerKey};

use crate::env::Environment;
use crate::log_store::LostLog;
use crate::rocks::{remove_replaced, replaced_database_bytes};
use crate::{EngineOptions, StorageEngine};

fn chunk() -> ChunkId {
    BlobId::new(OwnerKey(1), 1, 1).chunk(0)
}

async fn open(options: &EngineOptions) -> StorageEngine {
    StorageEngine::open(options.clone(), Environment::real()).await.expect("opens")
}

/// Creates a closed disk whose largest SST file contains only metadata records.
async fn create_filled_disk(directory: &Path) -> EngineOptions {
    let options = EngineOptions::new(directory.to_owned());
    let engine = open(&options).await;
    engine.log_store().append(1, vec![(0, Bytes::from_static(b"entry"))], |result| result.expect("ok")).await;
    let mut batch = engine.metadata_store().batch();
    for number in 0..2000_u32 {
        batch.put(&number.to_be_bytes(), &rand::random::<[u8; 32]>());
    }
    engine.metadata_store().apply(batch).expect("applies");
    let appended = engine.chunk_store().append(chunk(), vec![Bytes::from_static(b"chunk")]).await.expect("appends");
    engine.chunk_store().sync(&[appended]).await.expect("syncs");
    engine.close().await.expect("closes");
    options
}

fn flip(directory: &Path, part_of_name: &str) {
    let files = std::fs::read_dir(directory.join("rocks")).expect("lists").map(|file| file.expect("file").path());
    let named = files.filter(|path| path.file_name().expect("name").to_string_lossy().contains(part_of_name));
    // Choose the largest SST file, or the last manifest.
    let rank =
        |path: &PathBuf| (if part_of_name == ".sst" { path.metadata().expect("size").len() } else { 0 }, path.clone());
    let path = named.max_by_key(rank).expect("has such a file");
    let mut bytes = std::fs::read(&path).expect("reads");
    let at = if part_of_name == "MANIFEST" { 10 } else { bytes.len() / 3 };
    bytes[at] ^= 1;
    std::fs::write(path, bytes).expect("writes");
}

async fn scrub(engine: &StorageEngine) -> u64 {
    engine.chunk_store().scrub_now();
    while engine.chunk_store().scrub_status().finished_ms == 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    engine.chunk_store().scrub_status().errors
}

#[tokio::test]
async fn the_scrub_finds_a_flipped_bit_and_the_disk_still_takes_writes() {
    for name in [None, Some(".sst"), Some("MANIFEST"), Some("CURRENT")] {
        let directory = tempfile::tempdir().expect("directory");
        let engine = open(&create_filled_disk(directory.path()).await).await;
        let has_digests = async || engine.chunk_store().digests(Vec::new()).await.expect("reads").is_some();
        assert!(has_digests().await);
        name.iter().for_each(|name| flip(directory.path(), name));
        assert_eq!(scrub(&engine).await, u64::from(name.is_some()), "{name:?}");
        let poison = engine.disk().poison();
        assert_eq!((poison.damage().is_some(), poison.check().is_ok()), (name.is_some(), true), "{name:?}");
        assert_eq!(has_digests().await, name.is_none(), "{name:?}");
        engine.close().await.expect("closes");
    }
}

#[tokio::test]
async fn after_a_scrub_a_crash_needs_nothing_from_a_damaged_write_ahead_log() {
    let crashed = tempfile::tempdir().expect("directory");
    let directory = tempfile::tempdir().expect("directory");
    let engine = open(&create_filled_disk(directory.path()).await).await;
    let (done, synced) = tokio::sync::oneshot::channel();
    let entry = Bytes::from(vec![7; 3000]);
    engine.log_store().append(1, vec![(1, entry)], move |result| drop(done.send(result))).await;
    synced.await.expect("completes").expect("syncs");
    flip(directory.path(), ".log");
    assert_eq!(scrub(&engine).await, 0);

    // RocksDB removes obsolete files meanwhile, which `cp` reports.
    let copy = std::process::Command::new("cp").arg("-R").arg(directory.path().join(".")).arg(crashed.path()).output();
    copy.expect("copies");
    let restarted = open(&EngineOptions::new(crashed.path().to_owned())).await;
    assert_eq!(restarted.log_store().state(1).expect("has a state").last, Some(1));
    for engine in [engine, restarted] {
        engine.close().await.expect("closes");
    }
}

#[tokio::test]
async fn a_new_database_has_the_promises_and_the_chunks() {
    for name in [".sst", "MANIFEST", "CURRENT", "all"] {
        let directory = tempfile::tempdir().expect("directory");
        let options = create_filled_disk(directory.path()).await;
        match name {
            "all" => std::fs::remove_dir_all(directory.path().join("rocks")).expect("removes"),
            _ => flip(directory.path(), name),
        }
        if name != ".sst" {
            let refused = StorageEngine::open(options.clone(), Environment::real()).await.err().expect("is refused");
            assert_eq!(refused.fault(), Some(DiskFault::DamagedDatabase), "{name}: {refused}");
        }
        let lost = [LostLog { group: 1, vote: "vote".into(), promised: "promise".into() }];
        let intent = options.data_dir.join("snapshots/group-1.install");
        std::fs::write(&intent, "install\n").expect("writes");
        StorageEngine::replace_database(&options, &Environment::real(), &lost).expect("replaces");
        assert!(!intent.exists(), "the new database has no install to complete");

        let engine = open(&options).await;
        let state = engine.log_store().state(1).expect("has a state");
        assert_eq!((state.vote, state.promised, state.last), (Some("vote".into()), Some("promise".into()), None));
        assert_eq!(engine.metadata_store().get(&[0; 4]).await.expect("reads"), None);
        assert_eq!(engine.chunk_store().read(chunk(), 0..5).await.expect("reads"), "chunk");
        assert!(StorageEngine::replace_database(&options, &Environment::real(), &lost).is_err(), "it is open");
        assert_eq!(replaced_database_bytes(directory.path()).is_some(), name != "all");
        remove_replaced(directory.path()).expect("removes");
        assert_eq!(replaced_database_bytes(directory.path()), None);
        engine.close().await.expect("closes");
    }
}
