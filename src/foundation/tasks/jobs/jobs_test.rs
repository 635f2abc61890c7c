use std::future::pending;
use std::time::Duration;

use tokio::sync::mpsc::unbounded_channel;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::{BACKOFF_MAX, BACKOFF_MIN, HEALTHY_RUN, Jobs, count_panic, failures, supervise};

/// Returns the number of failures of a job. All tests share the record of failures, so each job needs a unique name.
fn count(name: &str) -> u64 {
    failures()[name].count
}

#[tokio::test(start_paused = true)]
async fn a_job_that_panics_is_restarted_with_a_bounded_backoff_and_counted() {
    let jobs = Jobs::default();
    let (sender, mut starts) = unbounded_channel();
    jobs.spawn_resumable("always panics", sender, |sender| async move {
        sender.send(Instant::now()).unwrap();
        panic!("injected by the test");
    });
    let mut last_start = starts.recv().await.unwrap();
    let mut pauses = Vec::new();
    for _ in 0..10 {
        let start = starts.recv().await.unwrap();
        pauses.push((start - last_start).as_millis());
        last_start = start;
    }
    assert_eq!(pauses, [250, 500, 1000, 2000, 4000, 8000, 16_000, 32_000, 60_000, 60_000]);
    assert_eq!(count("always panics"), 11);
    jobs.stop().await;
    assert!(last_start.elapsed() < BACKOFF_MAX, "the stop waited for the backoff");
    assert_eq!(starts.recv().await, None);
}

#[tokio::test(start_paused = true)]
async fn the_backoff_begins_again_after_a_long_run() {
    let jobs = Jobs::default();
    let (sender, mut starts) = unbounded_channel();
    jobs.spawn_resumable("ends now and then", sender, |sender| async move {
        sender.send(Instant::now()).unwrap();
        sleep(HEALTHY_RUN).await;
    });
    let first = starts.recv().await.unwrap();
    for round in 1..=3 {
        assert_eq!(starts.recv().await.unwrap() - first, (HEALTHY_RUN + BACKOFF_MIN) * round);
    }
    assert_eq!(count("ends now and then"), 3);
}

#[tokio::test(start_paused = true)]
async fn a_finite_job_is_restarted_after_a_panic_but_not_when_it_is_done() {
    let jobs = Jobs::default();
    let (sender, mut runs) = unbounded_channel();
    jobs.spawn_finite("finite", sender, |sender, _stop| {
        sender.send(()).unwrap();
        assert!(count("finite") > 0, "injected by the test, before there is a future");
        async {}
    });
    assert_eq!([runs.recv().await, runs.recv().await, runs.recv().await], [Some(()), Some(()), None]);
    assert_eq!(count("finite"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_stop_lets_jobs_finish_and_is_no_failure() {
    let jobs = Jobs::default();
    let (sender, mut finished) = unbounded_channel();
    jobs.spawn("finishes its step", sender, |sender, stop| async move {
        stop.cancelled().await;
        sleep(Duration::from_secs(5)).await;
        sender.send(()).unwrap();
    });
    jobs.spawn_resumable("is dropped", (), |()| pending());
    jobs.spawn_vital("listens", CancellationToken::cancelled_owned);
    jobs.stop().await;
    assert_eq!(finished.try_recv(), Ok(()));
    assert_eq!(["finishes its step", "is dropped", "listens"].map(count), [0, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn the_owner_learns_of_a_vital_job_that_panics_or_ends() {
    let jobs = Jobs::default();
    jobs.spawn_vital("vital panic", |_stop| async { panic!("injected by the {}", String::from("test")) });
    assert!(jobs.vital_failure().await.ends_with("cannot be started again: it panicked: injected by the test"));
    let jobs = Jobs::default();
    jobs.spawn_vital("vital end", |_stop| async {});
    assert!(jobs.vital_failure().await.ends_with("it ended unexpectedly"));
    assert_eq!(["vital panic", "vital end"].map(count), [1, 1]);
}

#[tokio::test(start_paused = true)]
async fn one_loop_of_a_job_fails_without_the_others() {
    let stop = CancellationToken::new();
    let failing = supervise("failing loop", &stop, || async { panic!("injected by the test") });
    let working = supervise("working loop", &stop, || async {
        sleep(Duration::from_secs(1)).await;
        stop.cancel();
    });
    tokio::join!(failing, working);
    assert_eq!(["failing loop", "working loop"].map(count), [3, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_a_task_of_a_job_is_counted_and_passed_on() {
    let task = tokio::spawn(count_panic::<()>("has tasks", async { panic!("injected by the test") }));
    assert!(task.await.unwrap_err().is_panic());
    assert_eq!(count_panic("has tasks", async { 7 }).await, 7);
    assert_eq!(count("has tasks"), 1);
}

#[tokio::test(start_paused = true)]
async fn dropping_jobs_aborts_them_unless_they_are_detached() {
    for (jobs, expected) in [(Jobs::default(), None), (Jobs::detached(), Some(()))] {
        let (sender, mut sent) = unbounded_channel();
        jobs.spawn_finite("outlives", sender, |sender, _stop| async move {
            sleep(Duration::from_secs(1)).await;
            sender.send(()).unwrap();
        });
        drop(jobs);
        assert_eq!(sent.recv().await, expected);
    }
}
