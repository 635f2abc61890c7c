//! Runs a whole server in the test's own process, so that the test can commit any command and read every record. Admin
//! commands are run with the real binary.

use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use bytes::Bytes;
use md5::{Digest, Md5};
use onggi_cluster::id::{OwnerKey, UserId};
use onggi_cluster::metadata::command::Change;
use onggi_cluster::metadata::object::ETag;
use onggi_cluster::metadata::object::command::NewContent;
use onggi_cluster::metadata::outcome::Outcome;
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::view::MetadataView;
use onggi_cluster::metadata::{account, membership};
use onggi_cluster::{Cluster, Result, Route};
use onggi_config::{Config, Inputs};
use onggi_node::Node;
use onggi_types::format::Level;
use serde_json::Value;
use tempfile::TempDir;

/// The limit for waits that normally take a second or two. It is long because the machine may be busy.
const WAIT_MAX: Duration = Duration::from_secs(120);

/// The size of a body that is stored with its record.
pub const SMALL: usize = 100;
/// The size of a body that is stored in a volume.
pub const LARGE: usize = 100_000;
/// The size of such a body that is compressed, as all large bodies of an odd size are.
pub const COMPRESSED: usize = LARGE + 7;

pub struct Store {
    node: Node,
    pub cluster: Cluster,
    pub url: String,
    data_dir: PathBuf,
    _directory: TempDir,
}

impl Store {
    pub async fn start(name: &str, master_key: Option<&str>) -> Self {
        let directory = TempDir::new().unwrap();
        let data_dir = directory.path().join("data");
        if let Some(key) = master_key {
            std::fs::create_dir(&data_dir).unwrap();
            onggi_config::private_file::create(&data_dir.join("master-key"), key).unwrap();
        }
        let settings = [
            ("data_dir", data_dir.to_str().unwrap()),
            ("s3.listen", "127.0.0.1:0"),
            ("web.listen", "127.0.0.1:0"),
            ("cluster.peer_listen", "127.0.0.1:0"),
            ("cluster.name", name),
            ("cluster.groups", "1"),
            ("cluster.spread_buckets", "always"),
            // The tests divide buckets themselves, and small ranges must not be merged between two comparisons.
            ("cluster.range_entries_max", "0"),
            ("storage.compression", "all"),
            ("regions.allowed_networks", "127.0.0.0/8"),
            ("notifications.allowed_networks", "127.0.0.0/8"),
            // The search workers run the current executable, which here is the test.
            ("drive.search_contents", "false"),
        ];
        let flags = settings.map(|(path, value)| (path.to_owned(), path.to_owned(), value.to_owned())).into();
        let config = Config::load(&Inputs { flags, ..Inputs::default() }).unwrap();
        let node = Node::start(config, None, &[], None).await.unwrap();
        let cluster = node.cluster().unwrap();
        assert!(cluster.metadata().has_reached_level(Level::NEWEST).await);
        let nodes = cluster.metadata().read(Route::System, membership::query::nodes).await.unwrap();
        let url = format!("https://{}", nodes[0].web_address);
        Self { node, cluster, url, data_dir, _directory: directory }
    }

    pub async fn stop(self) {
        self.node.stop().await;
    }

    pub fn master_key(&self) -> String {
        std::fs::read_to_string(self.data_dir.join("master-key")).unwrap()
    }

    pub fn try_admin(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_onggi"));
        command.env_clear().current_dir(&self.data_dir).stdin(Stdio::null());
        command.args(["admin", "--json", "--endpoint", &self.url, "--data-dir"]).arg(&self.data_dir);
        command.args(arguments).output().unwrap()
    }

    /// Runs `onggi admin …`, which must succeed, and returns its output.
    pub fn admin(&self, arguments: &[&str]) -> Value {
        let output = self.try_admin(arguments);
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        serde_json::from_slice(&output.stdout).unwrap()
    }

    pub async fn commit_system(&self, change: SystemChange) -> Outcome {
        self.commit_unrefused(Change::System(change)).await
    }

    pub async fn commit(&self, owner: OwnerKey, change: OwnerChange) -> Outcome {
        self.commit_unrefused(Change::Owner { owner, change }).await
    }

    async fn commit_unrefused(&self, change: Change) -> Outcome {
        let outcome = self.cluster.metadata().commit(change.clone()).await.unwrap();
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}: {change:?}");
        outcome
    }

    pub async fn read_system<T: Send + 'static>(
        &self,
        query: impl Fn(&dyn MetadataView) -> Result<T> + Send + Sync + 'static,
    ) -> T {
        self.cluster.metadata().read(Route::System, query).await.unwrap()
    }

    pub async fn user(&self, name: &'static str) -> Option<UserId> {
        let user = self.read_system(move |view| account::query::user_by_name(view, name)).await;
        user.map(|user| user.id)
    }

    pub async fn last_user(&self) -> u64 {
        self.read_system(account::query::cluster).await.unwrap().last_user
    }

    pub fn now_ms(&self) -> u64 {
        self.cluster.metadata().now_ms()
    }

    /// Stores a body, encrypted under the master key. It is random, and repeats itself if its size is odd.
    pub async fn body(&self, owner: OwnerKey, bytes: usize) -> (NewContent, ETag) {
        let period = if bytes.is_multiple_of(2) { bytes } else { 50 };
        let random: Vec<u8> = (0..period).map(|_| rand::random()).collect();
        let body: Bytes = random.into_iter().cycle().take(bytes).collect();
        let etag = ETag { md5: Md5::digest(&body).into(), parts: None };
        let mut writer = self.cluster.data().blob_writer(owner, true);
        writer.push(body).await.unwrap();
        (writer.finish().await.unwrap(), etag)
    }
}

/// Waits until `problems` returns an empty list.
pub async fn eventually(what: &str, mut problems: impl AsyncFnMut() -> Vec<String>) {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        let left = problems().await;
        if left.is_empty() {
            return;
        }
        assert!(Instant::now() < deadline, "timed out: {what}: {:#?}", &left[..left.len().min(30)]);
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
}
