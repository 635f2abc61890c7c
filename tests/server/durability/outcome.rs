//! What a client knows about a request after its reply, or without one.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aws_sdk_s3::config::http::HttpResponse;
use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};

const REPLY_MAX: Duration = Duration::from_secs(120);

#[derive(Debug)]
pub enum Outcome<T> {
    Done(T),
    /// The request had no effect.
    Refused(u16),
    /// The request was applied completely or not at all.
    Unknown,
}

/// Flags with which the test announces a fault of the node before it begins.
#[derive(Clone, Default)]
pub struct FaultFlags(Arc<Flags>);

#[derive(Default)]
struct Flags {
    has_begun: AtomicBool,
    has_no_power: AtomicBool,
}

impl FaultFlags {
    /// Announces a fault. From now on, requests may fail.
    pub fn begin(&self) {
        self.0.has_begun.store(true, Ordering::SeqCst);
    }

    /// Announces a power loss. Later replies do not count, because a machine without power sends none. The node's
    /// process keeps running, and the kernel reports success for a sync that is in progress when ext4 is shut down,
    /// although its data is lost (docs/internals/testing.md).
    pub fn cut_power(&self) {
        self.0.has_no_power.store(true, Ordering::SeqCst);
    }

    /// Waits for the reply. A healthy node may refuse a request only with an error that the caller expects (412, 404).
    pub async fn await_outcome<T: Debug, E: ProvideErrorMetadata + Debug>(
        &self,
        what: &str,
        request: impl Future<Output = Result<T, SdkError<E, HttpResponse>>>,
    ) -> Outcome<T> {
        let Ok(result) = tokio::time::timeout(REPLY_MAX, request).await else {
            assert!(self.has_begun(), "{what}: no reply within {REPLY_MAX:?}");
            return Outcome::Unknown;
        };
        if self.0.has_no_power.load(Ordering::SeqCst) {
            return Outcome::Unknown;
        }
        let error = match result {
            Ok(done) => return Outcome::Done(done),
            Err(error) => error,
        };
        let status = error.as_service_error().and(error.raw_response()).map(|reply| reply.status().as_u16());
        let outcome = match status {
            Some(status @ (404 | 412)) => return Outcome::Refused(status),
            Some(status @ (503 | 507)) => Outcome::Refused(status),
            // A long request gets status 200, to keep the connection alive, before its outcome is known.
            Some(200 | 500) | None => Outcome::Unknown,
            Some(status) => panic!("{what}: {status} {error:?}"),
        };
        assert!(self.has_begun(), "{what} failed at a healthy node: {error:?}");
        outcome
    }

    pub fn has_begun(&self) -> bool {
        self.0.has_begun.load(Ordering::SeqCst)
    }
}
