//! Checks the parts of a long upload before it is completed. If disks were lost since a part arrived, the client must not
//! be told that its object is stored, because it may then delete the only intact copy.

use std::time::Duration;

use onggi_cluster::losses::Losses;
use onggi_cluster::metadata::upload::PartRecord;

use crate::error::Result;
use crate::fresh;

/// The age from which an upload is checked. A quicker upload would notice the time that it takes to ask the disks.
const UNCHECKED_AGE_MAX: Duration = Duration::from_secs(10 * 60);
/// After this time the upload is completed unchecked, so that a disk that hangs cannot make it fail.
const CHECK_TIME_MAX: Duration = Duration::from_secs(15);

#[derive(Clone)]
pub(crate) struct LostParts {
    losses: Losses,
    started_ms: u64,
}

impl LostParts {
    pub fn new(losses: Losses) -> Self {
        Self { losses, started_ms: fresh::unix_ms() }
    }

    /// Returns whether an upload is old enough to be checked, or has survived a restart of this machine.
    pub fn should_check(&self, began_ms: u64) -> bool {
        began_ms < self.started_ms
            || Duration::from_millis(fresh::unix_ms().saturating_sub(began_ms)) > UNCHECKED_AGE_MAX
    }

    /// Returns the number of the first lost part. Fails if a part cannot be read at present.
    pub async fn find(&self, parts: &[PartRecord]) -> Result<Option<u16>> {
        let found = tokio::time::timeout(CHECK_TIME_MAX, Box::pin(self.losses.first_lost_part(parts))).await;
        Ok(found.unwrap_or(Ok(None))?)
    }
}
