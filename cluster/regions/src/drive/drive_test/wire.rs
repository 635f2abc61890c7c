//! A simulated connection between two regions.

use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future::BoxFuture;
use onggi_cluster::data::ContentStream;
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::id::EntryId;
use onggi_metadata::tree::twins::MarkRecord;
use rand::RngExt;
use rand::rngs::StdRng;

use crate::drive::DriveAccess;
use crate::drive::drive_test::people::People;
use crate::drive::drive_test::region::Files;
use crate::message::{DriveChange, DriveChanged, DriveQuery, DriveSnapshot, DriveUpload, UploadSource};

/// A link that loses calls and responses with the probability `loss`. Users may make changes while a call is in
/// progress.
pub struct Wire<'a> {
    pub there: &'a Files,
    pub dice: Mutex<StdRng>,
    pub loss: f64,
    pub people: Option<&'a People>,
    pub calls: &'a AtomicUsize,
    pub late_file: &'a Mutex<Option<&'static str>>,
}

impl Wire<'_> {
    fn lose(&self) -> Result<()> {
        if self.dice.lock().unwrap().random_bool(self.loss) {
            Err(Error::new(ErrorKind::OutcomeUnknown, "lost"))
        } else {
            Ok(())
        }
    }

    async fn over<T>(&self, call: BoxFuture<'_, Result<T>>) -> Result<T> {
        self.calls.fetch_add(1, Ordering::Relaxed);
        self.lose()?;
        if let Some(people) = self.people {
            people.perhaps_change_something().await;
        }
        let answer = call.await;
        self.lose()?;
        answer
    }
}

impl DriveAccess for Wire<'_> {
    fn query(&self, query: DriveQuery) -> BoxFuture<'_, Result<DriveSnapshot>> {
        Box::pin(self.over(self.there.drive.query(query)))
    }

    fn leave_mark(&self, home_created_ms: u64, mark: u64) -> BoxFuture<'_, Result<MarkRecord>> {
        Box::pin(self.over(self.there.drive.leave_mark(home_created_ms, mark)))
    }

    fn change(&self, changes: Vec<DriveChange>) -> BoxFuture<'_, Result<Vec<DriveChanged>>> {
        Box::pin(async move {
            let late_file = self.late_file.lock().unwrap().take();
            if let Some(at) = late_file {
                self.there.put(at, "2", false).await;
            }
            self.over(self.there.drive.change(changes)).await
        })
    }

    fn open_upload(&self, source: UploadSource) -> BoxFuture<'_, Result<DriveUpload>> {
        Box::pin(self.over(self.there.drive.open_upload(source)))
    }

    fn put_piece(&self, at: DriveUpload, bytes: u64, pieces: ContentStream) -> BoxFuture<'_, Result<DriveUpload>> {
        Box::pin(self.over(self.there.drive.put_piece(at, bytes, pieces)))
    }

    fn read(&self, entry: EntryId, rev: u64, range: Range<u64>) -> BoxFuture<'_, Result<ContentStream>> {
        Box::pin(self.over(self.there.drive.read(entry, rev, range)))
    }
}
