//! Tests of the whole chunk store, on a real file system and RocksDB.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use onggi_types::error::ErrorKind;
use onggi_types::id::{BlobId, OwnerKey};
use tokio_util::sync::CancellationToken;

use super::index_store::{IndexStore, IndexWrite, RocksIndexStore};
use super::reader::Caching;
use super::{ChunkStore, ChunkStoreOptions};
use crate::disk::{Health, Poison, Reserve};
use crate::env::Environment;
use crate::rocks::{Rocks, RocksOptions};

const DISK: [u8; 16] = *b"drive under test";

fn rocks(directory: &Path) -> Rocks {
    Rocks::open(&directory.join("rocks"), &RocksOptions::default(), Poison::default()).expect("rocks opens")
}

fn open(directory: &Path, rocks: Rocks) -> (ChunkStore, super::Recovery) {
    open_on(directory, rocks, false)
}

fn open_on(directory: &Path, rocks: Rocks, rotates: bool) -> (ChunkStore, super::Recovery) {
    let mut options = ChunkStoreOptions::new(directory.join("extents"), DISK);
    options.is_rotational = rotates;
    options.reserve_bytes = 0;
    options.extent_bytes_max = 8 << 20;
    options.preallocation_bytes = 1 << 20;
    let environment = Environment::real();
    let health = Health::new(environment.fs.clone(), directory.to_owned(), Reserve::default()).expect("is there");
    ChunkStore::open(options, environment, Arc::new(health), rocks).expect("chunk store opens")
}

fn payload(seed: u32, bytes: usize) -> Bytes {
    (0..bytes).map(|at| (at as u32).wrapping_mul(2_654_435_761).wrapping_add(seed) as u8).collect::<Vec<u8>>().into()
}

fn blob(number: u64) -> BlobId {
    BlobId::new(OwnerKey::for_user(1), 1_790_000_000_000 + number, number)
}

#[tokio::test]
async fn synced_chunks_are_read_back_after_a_restart() {
    let directory = tempfile::tempdir().expect("directory");
    let rocks = rocks(directory.path());
    let (store, _) = open(directory.path(), rocks.clone());
    let mut appended = Vec::new();
    for number in 0..20 {
        let bytes = payload(number, 1_000_000);
        let pieces = bytes.chunks(100_003).map(Bytes::copy_from_slice).collect();
        appended.push(store.append(blob(1).chunk(number), pieces).await.expect("append"));
    }
    store.sync(&appended).await.expect("sync");
    store.free(blob(2)).await.expect("free of nothing");
    // Simulates a kill: the store is not closed, and a second one opens the same files.
    drop(store);
    let (store, recovery) = open(directory.path(), rocks);
    assert_eq!(recovery.extents_scanned, 1, "{recovery:?}");
    for number in 0..20 {
        let read = store.read(blob(1).chunk(number), 0..1_000_000).await.expect("read");
        assert_eq!(read, payload(number, 1_000_000));
        let part = store.read(blob(1).chunk(number), 65_530..131_080).await.expect("read part");
        assert_eq!(part, payload(number, 1_000_000).slice(65_530..131_080));
    }
    assert_eq!(store.blobs(None, 10).await.expect("blobs"), vec![(blob(1), 20_000_000)]);
    store.free(blob(1)).await.expect("free");
    let error = store.read(blob(1).chunk(0), 0..1).await.expect_err("freed");
    assert_eq!(error.kind, ErrorKind::NotFound);
    assert_eq!(store.status().live_bytes, 0);
}

#[tokio::test]
async fn a_lost_index_is_rebuilt_from_the_extents() {
    let directory = tempfile::tempdir().expect("directory");
    let rocks = rocks(directory.path());
    let (store, _) = open(directory.path(), rocks.clone());
    for number in 0..30 {
        let one = store.append(blob(number).chunk(0), vec![payload(number as u32, 700_000)]).await.expect("append");
        store.sync(&[one]).await.expect("sync");
    }
    store.close().await.expect("close");
    drop(store);
    ChunkStore::erase_index(rocks.clone()).expect("erase");
    let (store, recovery) = open(directory.path(), rocks);
    assert_eq!(recovery.chunks_found, 30);
    assert!(store.store.index.has_volume_index());
    assert_eq!(store.list_volumes([None].into(), None, |_| true).await.expect("lists").blobs.len(), 30);
    for number in 0..30 {
        let read = store.read(blob(number).chunk(0), 0..700_000).await.expect("read");
        assert_eq!(read, payload(number as u32, 700_000));
    }
}

#[tokio::test]
async fn a_disk_of_an_earlier_release_gets_the_volume_index_in_the_background() {
    let directory = tempfile::tempdir().expect("directory");
    let rocks = rocks(directory.path());
    let (store, _) = open(directory.path(), rocks.clone());
    let mut appended = Vec::new();
    for number in 0..1200 {
        appended.push(store.append(blob(number % 10).chunk(number as u32), vec![payload(1, 9)]).await.expect("append"));
    }
    store.sync(&appended).await.expect("sync");
    store.close().await.expect("close");
    let list = async |store: &ChunkStore| store.list_volumes([None].into(), None, |_| true).await.expect("lists");
    let expected = list(&store).await;
    assert_eq!(expected.blobs.values().map(Vec::len).sum::<usize>(), 1200);
    drop(store);

    // Up to format level 3, there is no record of extent 0, and no table after 0x12.
    let index = RocksIndexStore::new(rocks.clone());
    let mut deletes = vec![IndexWrite::Delete { key: vec![2, 0, 0, 0, 0, 0, 0, 0, 0] }];
    let mut delete = |key: &[u8], _: &[u8]| {
        deletes.push(IndexWrite::Delete { key: key.to_vec() });
        ControlFlow::Continue(())
    };
    index.scan(&[0x13], &[0xFF], &mut delete).expect("scans");
    index.write(deletes).expect("writes");

    let (store, _) = open(directory.path(), rocks.clone());
    assert!(!store.store.index.has_volume_index());
    assert_eq!(list(&store).await, expected);
    let stop = CancellationToken::new();
    let background = tokio::spawn(store.background().run(stop.clone()));
    while !store.store.index.has_volume_index() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    stop.cancel();
    background.await.expect("stops");
    store.close().await.expect("close");
    drop(store);

    let (store, _) = open(directory.path(), rocks);
    assert!(store.store.index.has_volume_index());
    assert_eq!(list(&store).await, expected);
}

#[tokio::test]
async fn a_closed_store_opens_without_a_scan() {
    let directory = tempfile::tempdir().expect("directory");
    let rocks = rocks(directory.path());
    let (store, _) = open(directory.path(), rocks.clone());
    let one = store.append(blob(1).chunk(0), vec![payload(1, 100)]).await.expect("append");
    store.sync(&[one]).await.expect("sync");
    store.close().await.expect("close");
    drop(store);
    let (_, recovery) = open(directory.path(), rocks);
    assert_eq!((recovery.extents, recovery.extents_scanned), (1, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn waiters_share_syncs() {
    let directory = tempfile::tempdir().expect("directory");
    let (store, _) = open(directory.path(), rocks(directory.path()));
    let store = Arc::new(store);
    let mut clients = tokio::task::JoinSet::new();
    for client in 0..64 {
        let store = store.clone();
        clients.spawn(async move {
            for number in 0..8 {
                let chunk = blob(client).chunk(number);
                let one = store.append(chunk, vec![payload(number, 40_000)]).await.expect("append");
                store.sync(&[one]).await.expect("sync");
            }
        });
    }
    while let Some(ended) = clients.join_next().await {
        ended.expect("client");
    }
    let status = store.status();
    assert_eq!(status.appends, 512);
    assert!(status.syncs < status.appends, "{status:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_background_job_reclaims_space_and_stops_on_request() {
    let directory = tempfile::tempdir().expect("directory");
    let (store, _) = open(directory.path(), rocks(directory.path()));
    let stop = CancellationToken::new();
    let background = tokio::spawn(store.background().run(stop.clone()));
    for number in 0..40 {
        let one = store.append(blob(number).chunk(0), vec![payload(number as u32, 1_000_000)]).await.expect("append");
        store.sync(&[one]).await.expect("sync");
    }
    for number in 1..40 {
        store.free(blob(number)).await.expect("free");
    }
    store.scrub_now();
    let settled = |status: &super::Status| status.dead_bytes < 9 << 20 && status.scrub.finished_ms > 0;
    for _ in 0..1200 {
        if settled(&store.status()) {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let status = store.status();
    assert!(settled(&status), "{status:?}");
    assert!(status.extents_removed > 0 && status.scrub.errors == 0, "{status:?}");
    let read = store.read(blob(0).chunk(0), 0..1_000_000).await.expect("read");
    assert_eq!(read, payload(0, 1_000_000));
    stop.cancel();
    background.await.expect("ends");
    store.close().await.expect("close");
}

#[tokio::test(start_paused = true)]
async fn a_stop_begins_no_scrub_that_is_due() {
    let directory = tempfile::tempdir().expect("directory");
    let (store, _) = open(directory.path(), rocks(directory.path()));
    for (seconds, is_begun) in [(1, false), (61, true)] {
        let stop = CancellationToken::new();
        let background = tokio::spawn(store.background().run(stop.clone()));
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        stop.cancel();
        background.await.expect("ends");
        assert_eq!(store.status().scrub.started_ms > 0, is_begun, "after {seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_scrub_yields_to_repairs_and_still_ends() {
    let directory = tempfile::tempdir().expect("directory");
    let (store, _) = open(directory.path(), rocks(directory.path()));
    tokio::spawn(store.background().run(CancellationToken::new()));
    // The scrub needs half a second for these chunks, in four steps.
    for number in 0..4 {
        let one = store.append(blob(number).chunk(0), vec![vec![7; 3 << 20].into()]).await.expect("append");
        store.sync(&[one]).await.expect("sync");
    }
    for (is_repairing, expected) in [(true, 30..45), (false, 5..8)] {
        store.scrub_now();
        let mut tenths = 0;
        while tenths == 0 || store.status().scrub.running {
            tokio::time::sleep(Duration::from_millis(100)).await;
            tenths += 1;
            if is_repairing {
                store.read_from(blob(0).chunk(0), (3 << 20) - 1).await.expect("read");
            }
        }
        assert!(expected.contains(&tenths), "{tenths} tenths of a second on the paused clock");
    }
}

#[tokio::test(start_paused = true)]
async fn a_scrub_yields_to_clients_only_on_a_hard_disk() {
    for (rotates, is_read, expected) in [(true, true, 9..14), (true, false, 1..4), (false, true, 1..4)] {
        let directory = tempfile::tempdir().expect("directory");
        let (store, _) = open_on(directory.path(), rocks(directory.path()), rotates);
        // The scrub needs an eighth of a second for this chunk.
        let one = store.append(blob(1).chunk(0), vec![vec![7; 3 << 20].into()]).await.expect("append");
        store.sync(&[one]).await.expect("sync");
        let stop = CancellationToken::new();
        let background = tokio::spawn(store.background().run(stop.clone()));
        let _reading = is_read.then(|| store.store.poison.track_read());
        store.scrub_now();
        let mut tenths = 0;
        while tenths == 0 || store.status().scrub.running {
            tokio::time::sleep(Duration::from_millis(100)).await;
            tenths += 1;
        }
        assert!(expected.contains(&tenths), "{rotates}, {is_read}: {tenths} tenths of a second on the paused clock");
        stop.cancel();
        background.await.expect("ends");
    }
}

#[tokio::test]
async fn damage_is_found_in_bytes_that_were_read_from_the_cache_before() {
    let directory = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).expect("directory");
    let (store, _) = open(directory.path(), rocks(directory.path()));
    let chunk = blob(1).chunk(0);
    let body = payload(1, 300_000);
    let appended = store.append(chunk, vec![body.clone()]).await.expect("append");
    store.sync(&[appended]).await.expect("sync");
    for _ in 0..3 {
        assert_eq!(store.read(chunk, 7..300_000).await.expect("read"), body.slice(7..));
    }
    assert_eq!(store.read(chunk, 7..300_001).await.expect_err("beyond the end").kind, ErrorKind::Internal);
    if store.store.read_cached(chunk, 7..300_000).is_none() {
        onggi_not_tested::not_tested!("the file system has no reads that do not wait");
    }
    for extent in std::fs::read_dir(directory.path().join("extents")).expect("lists") {
        let file = std::fs::File::options().write(true).open(extent.expect("lists").path()).expect("opens");
        std::os::unix::fs::FileExt::write_all_at(&file, b"damage", 200_000).expect("writes");
    }
    assert_eq!(store.read(chunk, 7..300_000).await.expect_err("is damaged").kind, ErrorKind::Corrupt);
    assert_eq!(store.damaged().len(), 1);
}

#[tokio::test]
async fn direct_reads_return_any_range_and_find_damage_in_its_blocks() {
    let directory = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).expect("directory");
    let (store, _) = open(directory.path(), rocks(directory.path()));
    // Unlike `payload`, this does not repeat within a block.
    let body: Bytes = (0..1_500_000_u32).map(|at| (at.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
    let chunk = blob(1).chunk(1);
    let appended = store.append(chunk, vec![body.clone()]).await.expect("append");
    store.sync(&[appended]).await.expect("sync");
    let direct = |range| store.store.read_with(chunk, range, Caching::Bypass).map_err(|error| error.kind);
    for range in [0..1 << 20, 0..1_500_000, 65_535..400_000, 1 << 20..1_500_000, 70_000..(1 << 20) + 1] {
        assert!(direct(range.clone()) == Ok(body.slice(range.start as usize..range.end as usize)), "{range:?}");
    }
    for extent in std::fs::read_dir(directory.path().join("extents")).expect("lists") {
        let file = std::fs::File::options().write(true).open(extent.expect("lists").path()).expect("opens");
        std::os::unix::fs::FileExt::write_all_at(&file, b"damage", 1_490_000).expect("writes");
    }
    assert_eq!(direct(1 << 20..1_500_000).map(drop), Err(ErrorKind::Corrupt));
    assert!(direct(0..1 << 20) == Ok(body.slice(..1 << 20)));
}

#[tokio::test]
async fn a_hard_disk_prefetches_the_chunks_of_a_run_and_no_others() {
    let directory = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).expect("directory");
    let (store, _) = open_on(directory.path(), rocks(directory.path()), true);
    for number in 0..4 {
        let one = store.append(blob(1).chunk(number), vec![vec![7; 1_500_000].into()]).await.expect("append");
        store.sync(&[one]).await.expect("sync");
    }
    let cached = || [0, 1, 2, 3].map(|number| store.store.seems_cached(blob(1).chunk(number)));
    let written = cached();
    let forget = || {
        for extent in std::fs::read_dir(directory.path().join("extents")).expect("lists") {
            let file = std::fs::File::open(extent.expect("lists").path()).expect("opens");
            rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).expect("forgets");
        }
    };
    forget();
    if written != [true; 4] || cached() != [false; 4] {
        onggi_not_tested::not_tested!("the file system does not forget, or does not say what is cached");
        return;
    }
    store.prefetch(blob(1), 1..3).await;
    // A disk may complete its requests in any order.
    for _ in 0..1000 {
        if cached()[1..3] == [true; 2] {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(cached(), [false, true, true, false]);
    store.prefetch(blob(2), 0..u32::MAX).await;
    assert_eq!(store.damaged(), [], "chunks that do not exist are no damage");
}
