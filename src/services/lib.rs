//! The services implement the user-visible rules that are the same for all APIs: authorization, and the order of the
//! steps of every operation. The APIs implement the protocols, and the cluster applies changes to the records.

// The futures of requests are nested deeper than the default limit.
#![recursion_limit = "256"]

pub mod access;
pub mod accounts;
pub mod buckets;
pub mod cluster;
pub mod deferred;
pub mod dialect;
pub mod drive;
pub mod error;
pub mod external;
pub mod mail;
pub mod objects;
pub mod presign;
pub mod rate_limits;
pub mod remotes;
pub mod replication;
pub mod request_scope;
pub mod settings_cache;
pub mod sources;
pub mod tiers;

mod fresh;
mod lost_parts;
mod messages;
mod metadata_access;
mod name;
mod short_cache;

pub use access::credential_check::CredentialCheck;
pub use access::principal::Secret;
pub use access::principal::{Principal, account_id, federated_user_arn, iam_arn, identity_arn, parse_account_id};
pub use buckets::lifecycle::Expiry;
pub use error::{BoxError, Error, ErrorKind, Result};
pub use fresh::KeyPair;
pub use name::{BucketName, ObjectKey, ObjectTarget};
pub use objects::body::{Body, BodyClaims, BodyPiece, ChecksumClaim};
pub use objects::content_reader::ObjectBytes;
pub use objects::found::{FoundObject, RESOLVE_ATTEMPTS_MAX};

use std::sync::{Arc, Weak};
use std::time::Duration;

use access::authorization::PolicyService;
use accounts::AccountService;
use accounts::handover::HandoverService;
use accounts::identity::IdentityService;
use accounts::ldap::{LdapOptions, LdapService};
use accounts::single_sign_on::{SingleSignOn, SingleSignOnOptions};
use accounts::teams::TeamService;
use buckets::BucketService;
use buckets::access_logs::AccessLogService;
use buckets::key_ranges::KeyRangeService;
use buckets::lifecycle::LifecycleService;
use buckets::live_events::LiveEvents;
use buckets::notifications::NotificationService;
use buckets::read_events::ReadEventService;
use cluster::ClusterService;
use drive::DriveService;
use drive::shares::{ShareKey, ShareService};
use drive::transfer::TransferService;
use external::ExternalService;
use lost_parts::LostParts;
use mail::{MailOptions, MailService};
use metadata_access::MetadataAccess;
use objects::ObjectService;
use objects::encryption::EncryptionService;
use objects::listing::ListingService;
use objects::lock::ObjectLockService;
use objects::multipart::MultipartService;
use onggi_cluster::backup::Backups;
use onggi_cluster::key_ring::{KeyRing, KeyService};
use onggi_cluster::losses::Losses;
use onggi_cluster::membership::Membership;
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_cluster::metadata::object::opaque::ETagMode;
use onggi_cluster::metadata::secret_box::SecretBox;
use onggi_cluster::tiers::Tiers;
use onggi_cluster::{DataClient, MetadataClient};
use rate_limits::RateLimitService;
use remotes::RemoteService;
use replication::ReplicationService;
use replication::outbox::OutboxService;
use replication::regions::RegionService;
use settings_cache::{Machines, SettingsCache};
use sources::{SourceCalls, SourceService};
use tiers::TierService;

/// All services of a node. It is cheap to clone.
#[derive(Clone)]
pub struct Services {
    pub access_logs: AccessLogService,
    pub backups: Backups,
    pub external: ExternalService,
    pub losses: Losses,
    pub tiers: TierService,
    pub mail: MailService,
    pub master_keys: MasterKeys,
    pub objects: ObjectService,
    pub object_locks: ObjectLockService,
    pub multipart: MultipartService,
    pub buckets: BucketService,
    pub key_ranges: KeyRangeService,
    pub policies: PolicyService,
    pub outboxes: OutboxService,
    pub replication: ReplicationService,
    pub lifecycle: LifecycleService,
    pub notifications: NotificationService,
    pub live_events: Arc<LiveEvents>,
    pub read_events: ReadEventService,
    pub listing: ListingService,
    pub identity: IdentityService,
    pub teams: TeamService,
    /// `None` if no LDAP directory is configured.
    pub ldap: Option<LdapService>,
    pub handovers: HandoverService,
    pub transfers: TransferService,
    pub accounts: AccountService,
    pub cluster: ClusterService,
    pub rate_limits: RateLimitService,
    pub regions: RegionService,
    pub remotes: RemoteService,
    pub drive: DriveService,
    pub shares: ShareService,
    pub sources: SourceService,
    pub encryption: EncryptionService,
    pub single_sign_on: SingleSignOn,
}

/// The operator's settings for the services.
#[derive(Clone, Default)]
pub struct ServiceOptions {
    pub key_service: Option<Arc<dyn KeyService>>,
    pub ldap: LdapOptions,
    pub mail: MailOptions,
    pub single_sign_on: SingleSignOnOptions,
    /// Shared by the nodes of a process.
    pub live_events: Arc<LiveEvents>,
    /// Shared by the nodes of a process.
    pub dialect: Arc<dialect::DialectState>,
    /// Shared by the nodes of a process.
    pub source_calls: Arc<SourceCalls>,
    /// Shared by the nodes of a process.
    pub settings_cache: Arc<SettingsCache>,
    /// `None` in tests without a server.
    pub machines: Option<Weak<dyn Machines>>,
    /// The length of a day for new lifecycle rules, in tests.
    pub lifecycle_day: Option<Duration>,
    /// Whether new buckets start with `IgnorePublicAcls`.
    pub ignores_public_acls: bool,
    /// The ETags of new objects in buckets that have no setting of their own.
    pub etag_mode: ETagMode,
}

impl Services {
    /// Creates the services. `master_keys` are the cluster's keys, which protect the secrets of access keys and the
    /// tokens of share links.
    pub fn new(
        metadata: MetadataClient,
        data: DataClient,
        master_keys: impl Into<MasterKeys>,
        membership: Membership,
        options: ServiceOptions,
    ) -> Self {
        let master_key = &master_keys.into();
        let keys = KeyRing::new(metadata.clone(), Arc::new(SecretBox::new(master_key)), options.key_service);
        let backups = Backups::new(metadata.clone(), data.clone());
        let losses = Losses::new(metadata.clone(), data.clone());
        let lost_parts = LostParts::new(losses.clone());
        let tiers = Tiers::new(metadata.clone(), data.clone());
        let key_ranges = KeyRangeService::new(metadata.clone());
        let client = metadata.clone();
        let metadata = MetadataAccess::new(metadata, options.dialect, options.settings_cache, options.machines);
        let places = remotes::Places::new(metadata.clone(), client.remotes(), membership.cluster_id());
        let remotes = RemoteService::new(metadata.clone(), client.remotes(), places.clone(), master_key);
        let encryption = EncryptionService::new(metadata.clone(), keys);
        let live_events = options.live_events;
        let read_events = ReadEventService::new(metadata.clone(), live_events.clone());
        let external = ExternalService::new(metadata.clone(), data.clone(), encryption.key_ring(), client.remotes());
        let sources = SourceService::new(
            metadata.clone(),
            data.clone(),
            client.remotes(),
            places.clone(),
            external.clone(),
            options.source_calls,
        );
        let objects = ObjectService::new(
            metadata.clone(),
            data.clone(),
            encryption.clone(),
            external.clone(),
            sources.clone(),
            live_events.clone(),
            options.etag_mode,
        );
        let drive = DriveService::new(metadata.clone(), data.clone(), losses.clone(), master_key);
        let ldap = LdapService::new(options.ldap, metadata.clone());
        let accounts = AccountService::new(metadata.clone(), master_key).with_ldap(ldap.clone());
        let identity = IdentityService::new(metadata.clone(), master_key, accounts.clone());
        let mail = MailService::new(options.mail, metadata.clone(), accounts.clone(), master_key);
        let policies = PolicyService::new(metadata.clone());
        let buckets =
            BucketService::new(metadata.clone(), policies.clone(), sources.clone(), options.ignores_public_acls);
        Self {
            access_logs: AccessLogService::new(identity.clone(), objects.clone()),
            backups,
            external,
            losses,
            tiers: TierService::new(metadata.clone(), tiers, places.clone(), membership.cluster_id()),
            master_keys: master_key.clone(),
            shares: ShareService::new(
                drive.clone(),
                accounts.clone(),
                metadata.clone(),
                ShareKey::derive(master_key),
                mail.clone(),
            ),
            handovers: HandoverService::new(drive.clone(), buckets.clone(), identity.clone()),
            transfers: TransferService::new(drive.clone(), mail.clone()),
            mail,
            drive,
            multipart: MultipartService::new(metadata.clone(), data, objects.clone(), encryption.clone(), lost_parts),
            encryption,
            single_sign_on: SingleSignOn::new(options.single_sign_on, metadata.clone(), identity.clone(), master_key),
            object_locks: ObjectLockService::new(metadata.clone(), objects.clone()),
            objects,
            buckets,
            key_ranges,
            policies,
            outboxes: OutboxService::new(metadata.clone(), client),
            replication: ReplicationService::new(metadata.clone(), places),
            lifecycle: LifecycleService::new(metadata.clone(), options.lifecycle_day),
            notifications: NotificationService::new(metadata.clone(), master_key),
            live_events,
            read_events,
            listing: ListingService::new(metadata.clone(), sources.clone()),
            sources,
            teams: TeamService::new(metadata.clone()),
            accounts,
            identity,
            ldap,
            rate_limits: RateLimitService::new(metadata.clone()),
            remotes,
            regions: RegionService::new(metadata.clone(), membership.clone()),
            cluster: ClusterService::new(metadata, membership),
        }
    }
}

#[cfg(test)]
mod testing;
