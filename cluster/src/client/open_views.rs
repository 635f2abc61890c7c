//! Open views: states of this node's groups that other nodes read from. An open view keeps deleted data on the disk.
//!
//! Invariant: there are at most `VIEWS_MAX`, and a view that is not read for `IDLE_MAX` is closed soon afterwards.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::error::{Error, ErrorKind, Result};
use crate::store_view::StoreView;

/// Enough for a thousand running queries, and for the views that wait to be closed at 60,000 reads a second.
const VIEWS_MAX: usize = 4096;

const IDLE_MAX: Duration = Duration::from_secs(30);

const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);

/// All clones share one table.
#[derive(Clone, Default)]
pub(crate) struct OpenViews {
    table: Arc<Mutex<ViewTable>>,
}

struct ViewTable {
    views: HashMap<u64, OpenView>,
    last_id: u64,
}

impl Default for ViewTable {
    /// The ids begin at a random number. Otherwise a reader that has outlasted a restart of this node would read, or
    /// close, the view of somebody else.
    fn default() -> Self {
        Self { views: HashMap::new(), last_id: rand::random() }
    }
}

struct OpenView {
    view: Arc<StoreView>,
    last_used_at: Instant,
}

impl OpenViews {
    pub fn open(&self, view: StoreView) -> Result<u64> {
        let mut table = self.table.lock();
        if table.views.len() >= VIEWS_MAX {
            return Err(Error::new(ErrorKind::Overloaded, "too many views are open on this disk"));
        }
        table.last_id = table.last_id.wrapping_add(1);
        let id = table.last_id;
        table.views.insert(id, OpenView { view: Arc::new(view), last_used_at: Instant::now() });
        Ok(id)
    }

    pub fn get(&self, id: u64) -> Result<Arc<StoreView>> {
        let mut table = self.table.lock();
        let Some(open) = table.views.get_mut(&id) else {
            return Err(Error::new(ErrorKind::Unavailable, "the view is no longer open"));
        };
        open.last_used_at = Instant::now();
        Ok(open.view.clone())
    }

    pub fn close(&self, id: u64) {
        self.table.lock().views.remove(&id);
    }

    /// Closes the views that their readers have left open. Never returns.
    pub async fn run_expiry(self) {
        loop {
            tokio::time::sleep(EXPIRY_INTERVAL).await;
            self.table.lock().views.retain(|_, open| open.last_used_at.elapsed() < IDLE_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use onggi_storage_engine::StorageEngine;

    use super::{EXPIRY_INTERVAL, IDLE_MAX, OpenViews};
    use crate::store_view::StoreView;
    use crate::testing::TestEngine;

    fn open(views: &OpenViews, engine: &StorageEngine) -> u64 {
        views.open(StoreView::new(engine.metadata_store().snapshot())).unwrap()
    }

    #[tokio::test]
    async fn the_id_of_a_view_names_no_other_view_after_a_restart() {
        let directory = TestEngine::new();
        let engine = directory.open().await;
        let before = open(&OpenViews::default(), &engine);
        let restarted = OpenViews::default();
        let after = open(&restarted, &engine);
        assert!(restarted.get(before).is_err());
        restarted.close(before);
        assert!(restarted.get(after).is_ok());
    }

    #[tokio::test]
    async fn only_an_idle_view_expires_even_if_no_other_is_opened() {
        let directory = TestEngine::new();
        let engine = directory.open().await;
        tokio::time::pause();
        let views = OpenViews::default();
        let idle = open(&views, &engine);
        let used = open(&views, &engine);
        let run_for = async |time| tokio::time::timeout(time, views.clone().run_expiry()).await.unwrap_err();
        run_for(IDLE_MAX - EXPIRY_INTERVAL / 2).await;
        assert!(views.get(used).is_ok());
        run_for(EXPIRY_INTERVAL * 3 / 2).await;
        assert!(views.get(idle).is_err());
        assert!(views.get(used).is_ok());
    }
}
