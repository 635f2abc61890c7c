//! Converts the configuration to the options of each component.

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use onggi_admission::Shares;
use onggi_admission::memory::MemoryPlan;
use onggi_cluster::data::CompressionMode;
use onggi_cluster::jobs::trees::TreeRetention;
use onggi_cluster::membership::NodeIdentity;
use onggi_cluster::metadata::bucket::Ownership;
use onggi_cluster::metadata::lifecycle::DAY_MS;
use onggi_cluster::metadata::membership::NodeAddresses;
use onggi_cluster::metadata::membership::disk_kind::DiskKind;
use onggi_cluster::{ClusterOptions, DataKey, EncryptionOptions, RepairOptions, ThisHost};
use onggi_config::Config;
use onggi_config::cluster::ClusterConfig;
use onggi_config::setting::ByteSize;
use onggi_config::storage::Compression;
use onggi_drive::compat::wopi::editor::Editor;
use onggi_drive::router::DriveOptions;
use onggi_region_api::Endpoints;
use onggi_s3::S3Options;
use onggi_s3::auth::AuthOptions;
use onggi_services::ServiceOptions;
use onggi_services::accounts::ldap::LdapOptions;
use onggi_services::accounts::single_sign_on::SingleSignOnOptions;
use onggi_services::buckets::live_events::LiveEvents;
use onggi_services::drive::contents::{ContentSearch, SearchOptions};
use onggi_services::drive::slots::Slots;
use onggi_services::drive::thumbnails::Thumbnails;
use onggi_services::drive::thumbnails::on_disk::{DiskBudget, ThumbnailDiskCache};
use onggi_services::mail::MailOptions;
use onggi_services::presign::Presigner;
use onggi_storage_engine::EngineOptions;
use onggi_storage_engine::rocks::BlockCache;
use onggi_vault::Vault;

/// The number of indexing jobs. With two, one slow file does not hold up all other drives.
const SEARCH_JOBS: NonZeroUsize = NonZeroUsize::MIN.saturating_add(1);

/// Builds the options of the drive API. The disks of a process share the result, so that its limits apply to the whole
/// machine.
pub fn drive(config: &Config, plan: &MemoryPlan, shares: Arc<Shares>) -> DriveOptions {
    let drive = &config.drive;
    let (count, job_bytes) = plan.thumbnail_jobs(drive.thumbnail_jobs.unwrap_or(SEARCH_JOBS));
    let slots = Slots::new(count, job_bytes);
    let thumbnails = drive.thumbnail_jobs.map(|_| Thumbnails::new(slots.clone(), plan.thumbnail_cache_bytes));
    // Thumbnails and search indexes must not take the last space from uploads.
    let free_bytes_min = config.storage.reserve_bytes.0.saturating_mul(2);
    let budget = DiskBudget { bytes_max: drive.thumbnail_disk_bytes.0, free_bytes_min };
    let on_disk = ThumbnailDiskCache::new(config.node.data_dir.join("thumbnails"), budget);
    let thumbnails = thumbnails.map(|thumbnails| thumbnails.with_disk_cache(on_disk));
    let search = SearchOptions {
        data_dirs: config.data_dirs(),
        free_bytes_min,
        cache_bytes: plan.search_cache_bytes,
        commit_bytes: plan.index_commit_bytes(),
        shares,
        jobs: SEARCH_JOBS.min(count),
        slots,
    };
    DriveOptions {
        thumbnails,
        contents: drive.search_contents.then(|| ContentSearch::new(search)),
        suggests_users: drive.suggest_users,
        trash_retention: drive.trash_retention,
        editor: Editor::new(&config.office),
    }
}

/// Memory that the disks of a process share, so that more disks need no more memory.
pub struct SharedMemory {
    block_cache: BlockCache,
    /// The write buffer of each disk. Each disk has its own share, because RocksDB instances cannot agree on which of
    /// them flushes a common buffer.
    write_buffer_bytes: usize,
    /// The memory for the tail of the Raft log, per disk.
    log_tail_bytes: usize,
}

/// The smallest write buffer of a disk. With less memory, RocksDB flushes constantly.
const WRITE_BUFFER_BYTES_MIN: usize = 8 << 20;

impl SharedMemory {
    pub fn new(config: &Config, plan: &MemoryPlan) -> Self {
        let disks = config.data_dirs().len();
        let block_cache = BlockCache::growing(memory(plan.block_cache_bytes), memory(plan.block_cache_bytes_max));
        let total = memory(plan.write_buffer_bytes);
        let write_buffer_bytes = (total / disks).max(WRITE_BUFFER_BYTES_MIN.min(total));
        Self { block_cache, write_buffer_bytes, log_tail_bytes: memory(plan.log_tail_bytes) }
    }
}

pub fn engine(config: &Config, data_dir: &Path, memory: &SharedMemory) -> EngineOptions {
    let storage = &config.storage;
    let mut options = EngineOptions::new(data_dir.to_path_buf());
    options.is_rotational = match storage.kind_of(data_dir) {
        Some(kind) => Some(kind == DiskKind::Hdd),
        None if storage.detect_devices => None,
        None => Some(false),
    };
    options.reserve.store_bytes = storage.reserve_bytes.0;
    options.reserve.change_bytes = storage.reserve_bytes.0 / 2;
    options.rocks.block_cache = memory.block_cache.clone();
    options.rocks.write_buffer_bytes = memory.write_buffer_bytes;
    options.log_store.tail_bytes_max = memory.log_tail_bytes;
    options.chunk_store.reserve_bytes = storage.reserve_bytes.0;
    options.chunk_store.extent_bytes_max = storage.extent_bytes_max.0;
    options.chunk_store.garbage_bytes_per_second = storage.garbage_bytes_per_second.0;
    options.chunk_store.scrub_bytes_per_second = storage.scrub_bytes_per_second.0;
    options.chunk_store.scrub_interval = storage.scrub_interval;
    options
}

fn memory(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

pub fn cluster(config: &Config, identity: &NodeIdentity, host: ThisHost, data_key: DataKey) -> ClusterOptions {
    let bytes = |size: ByteSize| u32::try_from(size.0).unwrap_or(u32::MAX);
    ClusterOptions {
        name: config.cluster.name.clone(),
        node: identity.node,
        host,
        groups: config.cluster.groups.get(),
        group_entries_max: config.cluster.group_entries_max.get().into(),
        group_operations_max: config.cluster.group_operations_max.get().into(),
        split_after: config.cluster.split_after,
        range_entries_max: config.cluster.range_entries_max,
        range_check_interval: config.cluster.range_check_interval,
        spread_buckets: config.cluster.spread_buckets,
        inline_bytes_max: bytes(config.storage.inline_bytes_max),
        chunk_bytes: bytes(config.storage.chunk_bytes),
        compression: match config.storage.compression {
            Compression::Off => CompressionMode::Off,
            Compression::On => CompressionMode::Unencrypted,
            Compression::All => CompressionMode::All,
        },
        code: config.storage.code,
        tolerance: config.storage.failures_to_tolerate,
        sweep_grace: config.storage.sweep_grace,
        sweep_interval: config.storage.sweep_interval,
        gone_after: config.cluster.repair_after,
        mirror_after: config.cluster.mirror_after,
        copies_system_to_every_disk: true,
        repair: RepairOptions {
            bytes_per_second: config.storage.repair_bytes_per_second.0,
            idle_bytes_per_second: config.storage.repair_idle_bytes_per_second.0,
            is_adaptive: config.storage.repair_adaptive,
            pass_interval: config.storage.repair_interval,
        },
        encryption: Some(EncryptionOptions { key: data_key, encrypts_all: config.storage.encrypt }),
        trees: TreeRetention {
            trash: config.drive.trash_retention,
            revisions: config.drive.revision_retention,
            ..TreeRetention::default()
        },
        ..ClusterOptions::default()
    }
}

pub fn services(config: &Config, live_events: Arc<LiveEvents>) -> anyhow::Result<ServiceOptions> {
    let vault = Vault::new(&config.vault).context("set up `[vault]`")?;
    Ok(ServiceOptions {
        key_service: vault.map(|vault| Arc::new(vault) as _),
        ldap: LdapOptions::new(&config.ldap).context("set up `[ldap]`")?,
        mail: MailOptions::new(&config.mail).context("set up `[mail]`")?,
        single_sign_on: SingleSignOnOptions::new(&config.oidc).context("set up `[oidc]`")?,
        live_events,
        dialect: Arc::default(),
        source_calls: Arc::default(),
        settings_cache: Arc::default(),
        machines: None,
        lifecycle_day: Some(config.s3.lifecycle_day).filter(|day| *day < Duration::from_millis(DAY_MS)),
        ignores_public_acls: !config.s3.public_acls,
        etag_mode: config.s3.etag,
    })
}

pub fn endpoints(config: &Config) -> Endpoints {
    Endpoints::new(&config.regions.allowed_networks, "regions.allowed_networks")
}

/// Returns the networks that notification targets may be in.
pub fn target_endpoints(config: &Config) -> Endpoints {
    Endpoints::new(&config.notifications.allowed_networks, "notifications.allowed_networks")
}

/// Returns the signer of the URLs that send clients to S3.
pub fn presigner(config: &Config, bound: BoundAddresses) -> Presigner {
    Presigner {
        public_url: Some(config.s3.public_url.clone()).filter(|url| !url.is_empty()),
        scheme: if config.s3.tls { "https" } else { "http" },
        port: bound.s3.port(),
        region: s3(config).region,
    }
}

pub fn s3(config: &Config) -> S3Options {
    let region = Some(config.s3.region.clone()).filter(|region| !region.is_empty());
    let auth = AuthOptions {
        region: region.clone(),
        sigv2_presigned: config.s3.sigv2,
        sigv2_headers: config.s3.sigv2_headers,
        ..AuthOptions::default()
    };
    let defaults = S3Options::default();
    let ownership = if config.s3.acls { Ownership::Unset } else { Ownership::BucketOwnerEnforced };
    S3Options {
        domains: config.s3.domains.clone(),
        website_domains: config.s3.website_domains.clone(),
        region: region.unwrap_or(defaults.region),
        ownership,
        auth,
        always_lists_buckets: config.s3.always_list_buckets,
        cors_origins: config.s3.cors_origins.clone(),
    }
}

// Addresses at which other nodes and clients reach this node, as recorded in the cluster.

/// Addresses that the listeners are bound to.
#[derive(Clone, Copy, Debug)]
pub struct BoundAddresses {
    pub peer: SocketAddr,
    pub web: SocketAddr,
    pub s3: SocketAddr,
}

impl BoundAddresses {
    /// Returns the addresses to record. A listener on all addresses is recorded with the host at which peers reach the
    /// node.
    pub fn advertised_addresses(&self, config: &ClusterConfig) -> NodeAddresses {
        let advertised = config.peer_advertise.as_ref();
        let peer = advertised.map_or_else(|| self.peer.to_string(), |address| address.0.clone());
        let host = advertised.map_or_else(|| host_of(self.peer), |address| address.host().to_string());
        let reachable_address = |bound: SocketAddr| {
            if bound.ip().is_unspecified() { format!("{host}:{}", bound.port()) } else { bound.to_string() }
        };
        NodeAddresses { peer, web: reachable_address(self.web), s3: reachable_address(self.s3) }
    }
}

fn host_of(address: SocketAddr) -> String {
    match address {
        SocketAddr::V4(address) => address.ip().to_string(),
        SocketAddr::V6(address) => format!("[{}]", address.ip()),
    }
}

#[cfg(test)]
mod tests {
    use onggi_cluster::metadata::membership::NodeAddresses;

    use crate::startup::options::BoundAddresses;
    use onggi_config::cluster::ClusterConfig;
    use onggi_config::setting::HostPort;

    #[test]
    fn wildcard_listeners_are_advertised_with_the_peer_host() {
        let bound = |ip: &str| BoundAddresses {
            peer: format!("{ip}:9002").parse().unwrap(),
            web: format!("{ip}:9001").parse().unwrap(),
            s3: "0.0.0.0:9000".parse().unwrap(),
        };
        let on_record = |ip: &str, advertise: Option<&str>| {
            let peer_advertise = advertise.map(|text| HostPort(text.to_string()));
            let NodeAddresses { peer, web, s3 } =
                bound(ip).advertised_addresses(&ClusterConfig { peer_advertise, ..ClusterConfig::default() });
            format!("{peer} {web} {s3}")
        };
        assert_eq!(on_record("10.0.0.1", None), "10.0.0.1:9002 10.0.0.1:9001 10.0.0.1:9000");
        assert_eq!(on_record("[fd00::1]", None), "[fd00::1]:9002 [fd00::1]:9001 [fd00::1]:9000");
        assert_eq!(on_record("0.0.0.0", Some("n1.example:19002")), "n1.example:19002 n1.example:9001 n1.example:9000");
        assert_eq!(on_record("10.0.0.1", Some("n1:9002")), "n1:9002 10.0.0.1:9001 n1:9000");
    }
}
