//! Delivers the messages from one owner key to another. Any node may do that at any time, also several at once.

use crate::client::ranges::unexpected;
use crate::client::{MetadataClient, Route};
use crate::error::{Error, ErrorKind, Result};
use crate::id::OwnerKey;
use crate::metadata::bucket_range::{RangeChange, query};
use crate::metadata::outcome::{Outcome, Refusal};

impl MetadataClient {
    /// Delivers and acknowledges all messages that were waiting at the call.
    pub async fn deliver_messages(&self, from: OwnerKey, to: OwnerKey) -> Result<()> {
        let mut last = None;
        loop {
            let (link, messages) =
                self.read(Route::Owner(from), move |view| query::waiting_messages(view, from, to)).await?;
            let last = *last.get_or_insert(link.sent);
            if link.acknowledged >= last {
                return Ok(());
            }
            if messages.is_empty() {
                return Err(Error::new(ErrorKind::Corrupt, "a message between two key ranges is missing"));
            }
            let deliver = RangeChange::Deliver { from, first: link.acknowledged + 1, messages };
            let through = match self.commit_range(to, deliver).await? {
                Outcome::Delivered { through } => through,
                // The delivery was retried for too long. Repeating it is harmless.
                Outcome::Refused(Refusal::RequestTooOld) => continue,
                other => return Err(unexpected(&other)),
            };
            let acknowledged = self.commit_range(from, RangeChange::Acknowledge { to, through }).await?;
            if through >= last && acknowledged == Outcome::Done {
                return Ok(());
            }
        }
    }
}
