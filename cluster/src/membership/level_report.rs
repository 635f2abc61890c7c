//! Records which formats this node can write, and reads which ones the cluster writes (docs/internals/data-layout.md).
//!
//! Invariant: the job commits only if the record is wrong, so it can resume after a crash at any point.

use std::time::Duration;

use onggi_types::format::Level;
use tokio_util::sync::CancellationToken;

use crate::client::MetadataClient;
use crate::error::Result;
use crate::format_level::FormatLevel;
use crate::id::NodeId;
use crate::metadata::command::Change;
use crate::metadata::membership::{self, NodeState};
use crate::metadata::system_change::SystemChange;
use crate::metadata::view::MetadataView;

/// Interval for reading the system group while it changes. In a newly founded cluster, new kinds of requests wait for
/// its level.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(crate) struct LevelReport {
    pub node: NodeId,
    pub metadata: MetadataClient,
    pub level: FormatLevel,
}

/// The levels in the system group, as far as its log is applied here.
struct RecordedLevels {
    cluster: Level,
    /// The recorded level of this node, or `None` if it is not a member, or not yet.
    node: Option<Level>,
}

impl LevelReport {
    /// Runs until `stop`, or until the cluster writes formats that this node does not know. That happens if an older
    /// release was installed while the last other node became able to write newer formats.
    pub async fn run(self, stop: CancellationToken) {
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            outgrown = self.level.wait_until_unsupported() => tracing::error!(error = %outgrown, "this release is too old"),
            () = self.report_loop() => {}
        }
    }

    async fn report_loop(&self) {
        let mut read_index = None;
        loop {
            let applied = self.metadata.wait_for_system_index_after(read_index).await;
            match self.update_record().await {
                Ok(()) => read_index = Some(applied),
                Err(error) => tracing::warn!(%error, "cannot record which formats this disk can write; trying again"),
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn update_record(&self) -> Result<()> {
        let node = self.node;
        let recorded_levels = self.metadata.read_own_copy(move |view| read_levels(view, node)).await?;
        let newest = self.level.newest();
        // A level that is too new ends `run`.
        let is_known = self.level.observe(recorded_levels.cluster).is_ok();
        if is_known && recorded_levels.node.is_some_and(|recorded| recorded != newest) {
            // A refusal means that the node has left the cluster, which the next check shows.
            self.metadata.commit(Change::System(SystemChange::ReportLevel { node, newest })).await?;
        }
        Ok(())
    }
}

fn read_levels(view: &dyn MetadataView, node: NodeId) -> Result<RecordedLevels> {
    let levels = membership::query::levels(view)?;
    let member = membership::query::node(view, node)?.filter(|record| record.state != NodeState::Removed);
    Ok(RecordedLevels { cluster: levels.cluster, node: member.map(|_| levels.newest_level(node)) })
}
