//! Damage tests: bytes of extents change without the store's knowledge.

use std::sync::Arc;

use onggi_types::error::ErrorKind;
use onggi_types::id::ChunkId;

use super::ChunkStoreOptions;
use super::index_store::MemoryIndexStore;
use super::layout::{ExtentId, frame_bytes};
use super::scrubber::{ScrubStep, Scrubber};
use super::test_bed::{Promise, TestBed, open, open_with, options, payload};
use crate::env::simulated_disk::{Crash, Fuse};
use crate::env::{FileSystem, OpenMode};

const PAYLOAD_BYTES: u32 = 70_000;

/// Returns a store with one extent, which has three chunks of two blocks each.
fn bed() -> TestBed {
    let mut bed = TestBed::new(1);
    // The garbage collector notices damage only when it copies chunks, so holes are disabled.
    bed.fs.refuse_holes();
    bed.append(&[PAYLOAD_BYTES; 3]).expect("append");
    bed.sync().expect("sync");
    bed.store.close().expect("close");
    bed
}

/// Returns offsets in every part of the file, and on both sides of each boundary.
fn offsets(file_bytes: u64) -> impl Iterator<Item = u64> {
    let frame = frame_bytes(PAYLOAD_BYTES);
    let parts = [0, 8, 40, 48, 60, 64, 70, 32_000, 65_599, 65_600, 65_603, 65_604, 70_071, 70_072, 70_075, 70_076];
    let frames = (0..3).flat_map(move |number| parts.map(|part| 4096 + number * frame + part));
    (0..60).chain([4095]).chain(frames).filter(move |offset| *offset < file_bytes)
}

#[test]
fn a_flipped_byte_is_never_served() {
    let bed = bed();
    let path = bed.extent_paths().remove(0);
    let file_bytes = bed.fs.content(&path).len() as u64;
    let mut served = 0;
    let mut refused = 0;
    for offset in offsets(file_bytes) {
        for mask in [0x01, 0x80, 0xff] {
            bed.fs.flip_bits(&path, offset, mask);
            for chunk in bed.model.keys() {
                let expected = payload(*chunk, PAYLOAD_BYTES);
                for range in [0..PAYLOAD_BYTES, 0..100, 65_536..PAYLOAD_BYTES, 65_000..66_000] {
                    match bed.store.read(*chunk, range.clone()) {
                        Ok(read) => {
                            assert_eq!(read, expected.slice(range.start as usize..range.end as usize));
                            served += 1;
                        }
                        Err(error) => {
                            assert_eq!(error.kind, ErrorKind::Corrupt, "{error}");
                            refused += 1;
                        }
                    }
                }
            }
            bed.fs.flip_bits(&path, offset, mask);
        }
    }
    assert!(served > 1000 && refused > 100, "{served} served, {refused} refused");
}

#[test]
fn a_rebuild_past_damage_gives_right_bytes_or_none() {
    let bed = bed();
    let path = bed.extent_paths().remove(0);
    let file_bytes = bed.fs.content(&path).len() as u64;
    for offset in offsets(file_bytes) {
        // Use a new index each time, so that everything must be rebuilt from the extent.
        let index = Arc::new(MemoryIndexStore::new(Fuse::never()));
        let fs = bed.fs.after_crash(Crash::Kill, &mut || 0, Fuse::never());
        fs.flip_bits(&path, offset, 0x10);
        let (store, _) = open(&fs, &index).expect("opens, damage or not");
        let mut lost = 0;
        for chunk in bed.model.keys() {
            match store.read(*chunk, 0..PAYLOAD_BYTES) {
                Ok(read) => assert_eq!(read, payload(*chunk, PAYLOAD_BYTES)),
                Err(error) => {
                    assert!(matches!(error.kind, ErrorKind::NotFound | ErrorKind::Corrupt));
                    lost += 1;
                }
            }
        }
        assert!(lost <= 1, "one flipped byte at {offset} costs one chunk at most, not {lost}");
    }
}

#[test]
fn a_scrub_finds_each_damaged_chunk_and_a_new_copy_heals_it() {
    let mut bed = bed();
    let path = bed.extent_paths().remove(0);
    assert_eq!(bed.scrub().expect("scrub"), 0);
    bed.fs.flip_bits(&path, 4096 + 64 + 500, 0x04);
    assert_eq!(bed.scrub().expect("scrub"), 1);
    let (chunk, _) = bed.model.iter().next().expect("a chunk");
    let chunk = *chunk;
    let damaged = bed.store.status().damaged;
    assert_eq!(damaged.iter().map(|damaged| damaged.chunk).collect::<Vec<_>>(), vec![chunk]);

    let again = bed.store.append(chunk, vec![payload(chunk, PAYLOAD_BYTES)]).expect("append");
    bed.store.sync(&[again]).expect("sync");
    assert!(bed.store.status().damaged.is_empty());
    assert_eq!(bed.scrub().expect("scrub"), 0, "the damaged copy is dead");
    bed.reopen().expect("reopen");
    bed.verify();
}

/// Reads the suspects, as the background work does after a start, and returns the damaged chunks.
fn damage_after_start(bed: &TestBed) -> Vec<ChunkId> {
    for chunk in bed.store.quarantine.suspects() {
        bed.store.verify_suspect(chunk).expect("reads");
    }
    bed.store.status().damaged.iter().map(|damaged| damaged.chunk).collect()
}

#[test]
fn damage_that_a_read_has_found_is_known_after_restarts_until_it_is_gone() {
    let mut bed = bed();
    let path = bed.extent_paths().remove(0);
    let chunks: Vec<ChunkId> = bed.model.keys().copied().collect();
    let offset = |number: u64| 4096 + number * frame_bytes(PAYLOAD_BYTES) + 500;
    for number in 0..3 {
        bed.fs.flip_bits(&path, offset(number), 0x04);
        bed.store.read(chunks[number as usize], 0..100).expect_err("is damaged");
    }
    // The first restart does not last long enough to read the suspects.
    bed.reopen().expect("reopen");
    bed.reopen().expect("reopen");
    assert_eq!(damage_after_start(&bed), chunks);

    bed.reopen().expect("reopen");
    bed.fs.flip_bits(&path, offset(0), 0x04);
    let again = bed.store.append(chunks[1], vec![payload(chunks[1], PAYLOAD_BYTES)]).expect("append");
    bed.store.sync(&[again]).expect("sync");
    assert_eq!(damage_after_start(&bed), [chunks[2]]);

    bed.reopen().expect("reopen");
    assert_eq!(bed.store.quarantine.suspects(), [chunks[2]]);
    bed.free(0).expect("frees");
    assert_eq!(damage_after_start(&bed), []);
    bed.reopen().expect("reopen");
    assert_eq!(bed.store.quarantine.suspects(), []);
}

#[test]
fn a_scrub_that_continues_after_a_crash_does_not_pass_over_damage() {
    let mut bed = bed();
    bed.fs.flip_bits(&bed.extent_paths().remove(0), 4096 + 64 + 500, 0x04);
    let damaged = *bed.model.keys().next().expect("a chunk");
    assert_eq!(bed.scrub().expect("scrub"), 1);
    let mut finished_scrubs = 0;
    for _ in 0..30 {
        let crashed = bed.after_crash(Crash::Kill);
        let mut scrubber = Scrubber::open(crashed.store.clone()).expect("opens");
        if scrubber.position().started_ms == 0 {
            continue;
        }
        finished_scrubs += u32::from(!scrubber.position().running);
        while scrubber.step().expect("scrub") != ScrubStep::Finished {}
        assert_eq!(damage_after_start(&crashed), [damaged]);
    }
    assert!(finished_scrubs > 0, "no crash has kept the end of the scrub");
}

#[test]
fn a_damaged_header_hides_nothing_from_scrub_and_collector() {
    let bed = bed();
    let path = bed.extent_paths().remove(0);
    bed.fs.flip_bits(&path, 4096 + frame_bytes(PAYLOAD_BYTES) + 20, 0x04);
    assert_eq!(bed.scrub().expect("scrub"), 1, "the header is an error");
    assert!(bed.store.status().damaged.is_empty(), "the chunk behind it is intact");
    bed.verify();

    // Creates enough garbage for the extent to be rewritten.
    let chunks: Vec<_> = bed.model.keys().copied().collect();
    let again: Vec<_> = [chunks[0], chunks[2]]
        .map(|chunk| bed.store.append(chunk, vec![payload(chunk, PAYLOAD_BYTES)]).expect("append"))
        .into();
    bed.store.sync(&again).expect("sync");
    bed.collect_garbage(20).expect("collect");
    assert!(!bed.extent_paths().contains(&path), "the extent was emptied and removed");
    bed.verify();
    assert_eq!(bed.scrub().expect("scrub"), 0);
}

#[test]
fn the_collector_leaves_an_extent_with_damage_alone() {
    let bed = bed();
    let path = bed.extent_paths().remove(0);
    let chunks: Vec<_> = bed.model.keys().copied().collect();
    bed.fs.flip_bits(&path, 4096 + 64 + 500, 0x04);
    let again: Vec<_> = [chunks[1], chunks[2]]
        .map(|chunk| bed.store.append(chunk, vec![payload(chunk, PAYLOAD_BYTES)]).expect("append"))
        .into();
    bed.store.sync(&again).expect("sync");
    bed.collect_garbage(20).expect("collect");
    assert!(bed.extent_paths().contains(&path), "the last copy, damaged as it is, must not be thrown away");
    assert_eq!(bed.store.status().damaged[0].chunk, chunks[0]);
    // The chunk's second block can still be read.
    let rest = bed.store.read(chunks[0], 65_536..PAYLOAD_BYTES).expect("intact block");
    assert_eq!(rest, payload(chunks[0], PAYLOAD_BYTES).slice(65_536..));
}

#[test]
fn a_missing_extent_is_reported_not_invented() {
    let mut bed = bed();
    let path = bed.extent_paths().remove(0);
    bed.fs.remove(&path).expect("remove");
    (bed.store, bed.recovery) = open(&bed.fs, &bed.index).expect("opens");
    assert_eq!(bed.recovery.extents_missing, 1);
    assert_eq!(bed.store.counters.extents_lost.get(), 1, "the status must not count its chunks as copies");
    for chunk in bed.model.keys() {
        let error = bed.store.read(*chunk, 0..1).expect_err("the bytes are gone");
        assert_eq!(error.kind, ErrorKind::Corrupt);
    }
    bed.free(0).expect("free");
    bed.collect_garbage(5).expect("collect");
    assert!(bed.model.values().all(|(_, promise)| *promise == Promise::Freed));
    assert!(bed.store.status().extents == 0, "nothing points into it any more");
}

#[test]
fn a_file_that_was_cut_stops_neither_scrub_nor_collector() {
    let mut bed = bed();
    let cut = bed.extent_paths().remove(0);
    bed.append(&[PAYLOAD_BYTES; 3]).expect("append");
    bed.sync().expect("sync");
    bed.store.close().expect("close");
    let whole = bed.extent_paths().into_iter().find(|path| *path != cut).expect("a second extent");
    let chunks: Vec<_> = bed.model.keys().copied().collect();
    // Truncate the file within the second chunk.
    let file = bed.fs.open(&cut, OpenMode::ReadWrite).expect("open");
    file.truncate(4096 + frame_bytes(PAYLOAD_BYTES) + 20_000).expect("truncate");
    bed.fs.flip_bits(&whole, 4096 + 64 + 500, 0x04);

    assert_eq!(
        bed.scrub().expect("the scrub ends"),
        3 + 1,
        "two chunks behind the cut, one of them without a header; one flipped"
    );
    let damaged: Vec<_> = bed.store.status().damaged.into_iter().map(|damaged| damaged.chunk).collect();
    assert_eq!(damaged, [chunks[1], chunks[2], chunks[3]]);

    // The first extent is garbage except for a chunk that cannot be copied. The second one can be emptied.
    repair(&bed, &[chunks[1], chunks[3], chunks[4]]);
    bed.collect_garbage(20).expect("collect");
    let left = bed.extent_paths();
    assert!(left.contains(&cut) && !left.contains(&whole), "{left:?}");
}

#[test]
fn chunks_of_a_missing_extent_are_not_stored_any_more() {
    for noticed_by_scrub in [false, true] {
        let mut bed = bed();
        let blob = bed.model.keys().next().expect("a chunk").blob();
        assert_eq!(bed.store.index.chunks_of(blob).expect("look").len(), 3);
        bed.fs.remove(&bed.extent_paths()[0]).expect("remove");
        if noticed_by_scrub {
            assert_eq!(bed.scrub().expect("scrub"), 3);
        } else {
            (bed.store, bed.recovery) = open(&bed.fs, &bed.index).expect("opens");
        }
        assert_eq!(bed.store.index.chunks_of(blob).expect("look"), [], "so that they are fetched from elsewhere");

        // Two chunks are repaired, so the missing extent is mostly garbage. That must not stop the garbage collector.
        let chunks: Vec<_> = bed.model.keys().copied().collect();
        repair(&bed, &chunks[..2]);
        assert_eq!(bed.store.index.chunks_of(blob).expect("look").len(), 2);
        bed.collect_garbage(5).expect("collect");
        repair(&bed, &chunks[2..]);
        bed.collect_garbage(5).expect("collect");
        bed.verify();
        assert_eq!(bed.store.index.records().len(), 1, "nothing points into the missing one any more");
    }
}

#[test]
fn nothing_more_is_written_to_an_open_extent_that_was_removed() {
    let mut bed = TestBed::with_options(1, 1 << 30, ChunkStoreOptions { lanes: 1, ..options() });
    bed.append(&[PAYLOAD_BYTES]).expect("append");
    bed.sync().expect("sync");
    let lost = *bed.model.keys().next().expect("a chunk");
    bed.fs.remove(&bed.store.files.path(ExtentId(1))).expect("remove");
    bed.store.find_removed_extents().expect("looks");
    assert_eq!(bed.store.index.chunks_of(lost.blob()).expect("look"), []);
    assert_eq!(bed.store.counters.extents_lost.get(), 1);
    repair(&bed, &[lost]);
    (bed.store, bed.recovery) = open(&bed.fs, &bed.index).expect("opens");
    bed.verify();
}

#[test]
fn a_chunk_that_was_repaired_is_whole_after_a_crash() {
    let bed = bed();
    let chunk = *bed.model.keys().next().expect("a chunk");
    bed.fs.flip_bits(&bed.extent_paths()[0], 4096 + 64 + 500, 0x04);
    repair(&bed, &[chunk]);
    // The index was not flushed since, so it points at the damaged copy.
    let index = Arc::new(bed.index.after_crash(0, Fuse::never()));
    let fs = bed.fs.after_crash(Crash::LoseAll, &mut || 0, Fuse::never());
    let (store, _) = open(&fs, &index).expect("opens");
    assert_eq!(store.read(chunk, 0..PAYLOAD_BYTES).expect("reads"), payload(chunk, PAYLOAD_BYTES));
}

#[test]
fn chunks_that_were_unreadable_at_a_start_are_served_once_they_are_readable() {
    let mut bed = TestBed::new(1);
    bed.append(&[PAYLOAD_BYTES; 3]).expect("append");
    bed.sync().expect("sync");
    let path = bed.extent_paths().remove(0);
    let index = Arc::new(bed.index.after_crash(0, Fuse::never()));
    let fs = bed.fs.after_crash(Crash::LoseAll, &mut || 0, Fuse::never());
    for hidden_from in [4096 + 30, 4096 + frame_bytes(PAYLOAD_BYTES) + 30, 4096 + 2 * frame_bytes(PAYLOAD_BYTES) + 5000]
    {
        fs.fail_reads_from(&path, Some(hidden_from));
        let (store, _) = open(&fs, &index).expect("opens");
        let read = bed.model.keys().filter(|chunk| store.read(**chunk, 0..PAYLOAD_BYTES).is_ok()).count() as u64;
        assert_eq!(read, (hidden_from - 4096) / frame_bytes(PAYLOAD_BYTES));
    }
    fs.fail_reads_from(&path, None);
    (bed.store, bed.recovery) = open(&fs, &index).expect("opens");
    bed.verify();
}

/// Appends intact copies of chunks, like the caller does with bytes from another replica.
fn repair(bed: &TestBed, chunks: &[ChunkId]) {
    let append = |chunk: &ChunkId| bed.store.append(*chunk, vec![payload(*chunk, PAYLOAD_BYTES)]).expect("append");
    let appended: Vec<_> = chunks.iter().map(append).collect();
    bed.store.sync(&appended).expect("sync");
}

#[test]
fn an_extent_of_another_disk_is_refused() {
    let bed = bed();
    let mut options = options();
    options.disk = *b"another drive...";
    let index = Arc::new(MemoryIndexStore::new(Fuse::never()));
    let opened = open_with(options, &bed.fs, &index);
    assert_eq!(opened.err().map(|error| error.kind), Some(ErrorKind::Corrupt));
}
