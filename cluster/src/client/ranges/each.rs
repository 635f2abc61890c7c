//! Makes one change in many key ranges, as far as their groups are available.

use std::collections::BTreeSet;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};

use crate::client::MetadataClient;
use crate::client::ranges::{RANGES_AT_ONCE, unexpected};
use crate::error::Result;
use crate::metadata::key::BucketSpace;
use crate::metadata::outcome::Outcome;

impl MetadataClient {
    /// Goes on after a range that fails, and returns the first error. A failure may take seconds, so the further ranges of
    /// its group are skipped.
    pub(super) async fn change_each_range<F: Future<Output = Result<Outcome>>>(
        &self,
        ranges: Vec<BucketSpace>,
        change: impl Fn(BucketSpace) -> F,
    ) -> Result<()> {
        let mut waiting = ranges.into_iter();
        let mut running = FuturesUnordered::new();
        let mut failed_groups = BTreeSet::new();
        let mut result = Ok(());
        loop {
            if running.len() < RANGES_AT_ONCE
                && let Some(range) = waiting.find(|range| !failed_groups.contains(&self.group_of(range.owner)))
            {
                running.push(change(range).map(move |outcome| (range, outcome)));
                continue;
            }
            match running.next().await {
                None => return result,
                Some((_, Ok(Outcome::Done))) => {}
                Some((_, Ok(refused))) => result = result.and(Err(unexpected(&refused))),
                Some((range, Err(error))) => {
                    failed_groups.insert(self.group_of(range.owner));
                    result = result.and(Err(error));
                }
            }
        }
    }
}
