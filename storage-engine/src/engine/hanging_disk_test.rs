//! Tests that a disk whose sync hangs counts as failed, and that callers stop waiting for it. The thread that is
//! blocked in the sync is abandoned.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use onggi_types::error::{Error, ErrorKind, Result};
use onggi_types::id::{BlobId, OwnerKey};
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::{Instant, advance, timeout};

use crate::disk::threads::THREADS_MAX;
use crate::env::simulated_disk::{Fuse, SimulatedDisk};
use crate::env::{Clock, Environment, SystemClock};
use crate::rocks::MemoryDatabase;
use crate::{EngineOptions, StorageEngine};

/// A clock that follows tokio's time, which the test advances.
struct TokioClock;

impl Clock for TokioClock {
    fn unix_ms(&self) -> u64 {
        SystemClock.unix_ms()
    }

    fn now(&self) -> std::time::Instant {
        Instant::now().into_std()
    }
}

struct Bench {
    engine: Arc<StorageEngine>,
    fs: SimulatedDisk,
    /// While this is set, syncs of the log do not return.
    log_hangs: Arc<AtomicBool>,
}

impl Bench {
    async fn new() -> Self {
        let fs = SimulatedDisk::new(1 << 40, Fuse::never());
        let database = MemoryDatabase::default();
        let log_hangs = Arc::<AtomicBool>::default();
        let hangs = log_hangs.clone();
        database.listener.set_callback(move |step| {
            while step == "sync the log" && hangs.load(Ordering::SeqCst) {
                std::thread::sleep(Duration::from_millis(1));
            }
        });
        let environment = Environment { fs: Arc::new(fs.clone()), clock: Arc::new(TokioClock), ..Environment::real() };
        let options = EngineOptions::new(PathBuf::from("/disk"));
        let engine = StorageEngine::open_simulated(options, environment, database).await.expect("opens");
        engine.disk().health().set_has_other_disks(true);
        Self { engine: Arc::new(engine), fs, log_hangs }
    }

    fn append(&self, index: u64) -> oneshot::Receiver<Result<()>> {
        let (done, result) = oneshot::channel();
        let engine = self.engine.clone();
        let entry = Bytes::from_static(b"entry");
        tokio::spawn(async move {
            engine.log_store().append(1, vec![(index, entry)], |result| done.send(result).expect("is awaited")).await;
        });
        result
    }

    fn failure(&self) -> Option<String> {
        self.engine.disk().health().status().failure
    }

    /// Unblocks the hanging threads, because the runtime waits for them.
    fn release(&self) {
        self.fs.hold_syncs.store(false, Ordering::SeqCst);
        self.log_hangs.store(false, Ordering::SeqCst);
    }
}

/// Advances the clock. Paused time does not advance by itself while a thread waits for the disk.
async fn advance_clock(time: Duration) {
    let end = Instant::now() + time;
    while Instant::now() < end {
        advance(Duration::from_millis(50)).await;
        tokio::task::yield_now().await;
        // The threads that monitor the disk run in real time.
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn is_disk_error(error: &Error) -> bool {
    error.kind == ErrorKind::DiskFailed && error.to_string().contains("has not ended a write or sync")
}

#[tokio::test(start_paused = true)]
async fn waiters_for_the_log_get_an_error() {
    let bench = Bench::new().await;
    bench.log_hangs.store(true, Ordering::SeqCst);
    let mut first = bench.append(0);
    let mut second = bench.append(1);
    advance_clock(Duration::from_secs(25)).await;
    assert_eq!(bench.failure(), None, "it is only slow");
    assert!(first.try_recv().is_err() && second.try_recv().is_err());
    advance_clock(Duration::from_secs(10)).await;
    for result in [first, second] {
        assert!(is_disk_error(&result.await.expect("is told").expect_err("is not durable")));
    }
    assert!(bench.failure().is_some_and(|why| why.contains("30 seconds")));
    assert!(bench.append(2).await.expect("is told").is_err());
    assert!(is_disk_error(&bench.engine.close().await.expect_err("cannot be closed")));
    bench.release();
}

#[tokio::test(start_paused = true)]
async fn a_disk_may_return_from_a_hang_unless_a_sync_fails() {
    let bench = Bench::new().await;
    let poison = bench.engine.disk().poison();
    bench.log_hangs.store(true, Ordering::SeqCst);
    let _result = bench.append(0);
    while bench.failure().is_none() {
        advance_clock(Duration::from_secs(1)).await;
    }
    assert!(poison.has_only_hung() && poison.has_pending_calls());
    bench.release();
    while poison.has_pending_calls() {
        advance_clock(Duration::from_millis(50)).await;
    }
    poison.set(poison.check().expect_err("has failed"));
    assert!(poison.has_only_hung(), "a write that was refused is no new error");
    poison.set(Error::new(ErrorKind::DiskFailed, "sync extent"));
    assert!(!poison.has_only_hung());
}

#[tokio::test(start_paused = true)]
async fn the_only_disk_may_take_any_time() {
    let bench = Bench::new().await;
    bench.engine.disk().health().set_has_other_disks(false);
    bench.log_hangs.store(true, Ordering::SeqCst);
    let result = bench.append(0);
    advance_clock(Duration::from_secs(60)).await;
    assert_eq!(bench.failure(), None);
    bench.release();
    result.await.expect("is told").expect("is durable");
}

#[tokio::test(start_paused = true)]
async fn waiters_for_a_chunk_get_an_error() {
    let bench = Bench::new().await;
    let chunks = bench.engine.chunk_store();
    let chunk = BlobId::new(OwnerKey(1), 1, 1).chunk(0);
    let appended = chunks.append(chunk, vec![Bytes::from_static(b"chunk")]).await.expect("appends");
    bench.fs.hold_syncs.store(true, Ordering::SeqCst);
    let waiters: Vec<_> = (0..2)
        .map(|_| {
            let chunks = chunks.clone();
            let appended = appended.clone();
            tokio::spawn(async move { chunks.sync(&[appended]).await })
        })
        .collect();
    advance_clock(Duration::from_secs(35)).await;
    for waiter in waiters {
        assert!(is_disk_error(&waiter.await.expect("ends").expect_err("is not durable")));
    }
    assert!(bench.append(0).await.expect("is told").is_err(), "all stores on the disk have failed");
    bench.release();
}

#[test]
fn callers_that_give_up_do_not_take_the_threads_of_other_disks() {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().max_blocking_threads(2 * THREADS_MAX).build();
    runtime.expect("a runtime").block_on(async {
        let hanging = Bench::new().await;
        let other = Bench::new().await;
        let payload = vec![Bytes::from_static(b"chunk")];
        let chunk = BlobId::new(OwnerKey(1), 1, 1).chunk(0);
        let appended = [hanging.engine.chunk_store().append(chunk, payload.clone()).await.expect("appends")];
        hanging.fs.hold_syncs.store(true, Ordering::SeqCst);
        for _ in 0..3 * THREADS_MAX {
            let _given_up = timeout(Duration::ZERO, hanging.engine.chunk_store().sync(&appended)).await;
        }
        let elsewhere = timeout(Duration::from_secs(20), other.engine.chunk_store().append(chunk, payload)).await;
        hanging.release();
        elsewhere.expect("gets a thread").expect("appends");
    });
}

/// The limit applies to each sync, so a series of syncs may take longer in total.
#[tokio::test(start_paused = true)]
async fn a_disk_that_is_only_slow_has_not_failed() {
    let bench = Bench::new().await;
    for index in 0..4 {
        bench.log_hangs.store(true, Ordering::SeqCst);
        let mut result = bench.append(index);
        advance_clock(Duration::from_secs(20)).await;
        bench.log_hangs.store(false, Ordering::SeqCst);
        // Awaiting the result would also advance the paused clock.
        let durable = loop {
            match result.try_recv() {
                Err(TryRecvError::Empty) => tokio::task::yield_now().await,
                told => break told.expect("is told"),
            }
        };
        durable.expect("is durable");
    }
    assert_eq!(bench.failure(), None);
    bench.engine.close().await.expect("closes");
}
