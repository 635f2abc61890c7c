//! Fills the tables of the system group.

use std::net::SocketAddr;

use bytes::Bytes;
use onggi_cluster::id::{BucketId, EntryId, GrantId, LinkId, NodeId, UserId};
use onggi_cluster::metadata::account::factor::FactorChange;
use onggi_cluster::metadata::account::iam::{IamChange, IamKind};
use onggi_cluster::metadata::account::person::PersonChange;
use onggi_cluster::metadata::account::team::{self, TeamChange};
use onggi_cluster::metadata::account::{GrantKind, GrantRecord, PasswordHash, SetPassword};
use onggi_cluster::metadata::dialect::Dialect;
use onggi_cluster::metadata::mail::{AnnounceFullSpace, Fullness, MailChange, MailKind, MailNote};
use onggi_cluster::metadata::membership::disk_kind::{DiskKind, DiskKindRecord};
use onggi_cluster::metadata::owner_change::OwnerChange;
use onggi_cluster::metadata::remote::{RemoteChange, RemoteUse, remote_by_name};
use onggi_cluster::metadata::system_change::SystemChange;
use onggi_cluster::metadata::transfer::{TransferChange, TransferRecord, TransferState};
use onggi_cluster::metadata::tree::Totals;
use onggi_cluster::remote::memory::MemoryRemote;

use crate::drives::entry_name;
use crate::store::{Store, eventually};

pub const TARGET: &str = "webhook";

pub struct Owners {
    /// The user who owns the buckets, and who is replicated to the other region.
    pub ann: UserId,
    /// A team space.
    pub market: UserId,
}

impl Owners {
    pub fn delete(&self, home: &Store) {
        for user in ["ann", "ben", "cem", "visitor"] {
            home.admin(&["user", "delete", user, "--with-files"]);
        }
        home.admin(&["space", "delete", "market", "--with-files"]);
    }
}

pub fn password() -> PasswordHash {
    let phc = "$argon2id$v=19$m=19456,t=2,p=1$c2FsdHNhbHRzYWx0c2FsdA$c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2U";
    PasswordHash { phc: phc.to_owned() }
}

pub async fn fill(home: &Store, other: &Store, webhook: SocketAddr) -> Owners {
    let commands = [
        "user create ann --quota 1GiB",
        "user create ben",
        "user limit ann --requests 1000",
        "team create sales",
        "team add sales ben",
        "space create market",
        "space rename market Marketplace",
        "space add market ann --role manager",
        "space add market sales --team --role viewer",
        "encryption-key create payroll",
        "token create",
        &format!("notification-target add {TARGET} http://{webhook}/"),
    ];
    for command in commands {
        home.admin(&command.split(' ').collect::<Vec<_>>());
    }
    let ann = home.user("ann").await.unwrap();
    let ben = home.user("ben").await.unwrap();
    let market = home.user("market").await.unwrap();
    for user in [ann, ben] {
        let set = SetPassword { user, hash: password(), ends_app_passwords: false, expected: None };
        home.commit_system(SystemChange::SetPassword(set)).await;
    }
    fill_sign_ins(home, ann, ben).await;
    fill_departures(home, ben, market).await;
    fill_mail(home, ben, market).await;
    fill_remotes(home, ben).await;
    fill_transfers(home, ann, ben).await;
    home.commit_system(SystemChange::SetTolerance { failures: 1 }).await;
    home.commit_system(SystemChange::SetDialect { dialect: Dialect::Onggi, expected: Dialect::Onggi }).await;
    home.commit_system(SystemChange::ReportDiskKind(DiskKindRecord {
        node: NodeId(1),
        kind: DiskKind::Ssd,
        free_bytes_needed: None,
    }))
    .await;

    connect_regions(home, other).await;
    // These keys are the last changes of the accounts, so they alone must trigger a comparison between the regions.
    let key = home.admin(&["key", "create", "ann"]);
    home.admin(&["key", "limit", key["access_key"].as_str().unwrap(), "--requests", "1000"]);
    home.admin(&["key", "create", "ann", "--read-only"]);
    Owners { ann, market }
}

pub async fn demand_second_factors(home: &Store) {
    home.commit_system(SystemChange::ChangeFactors(FactorChange::RequireOfAll { is_required: true })).await;
}

async fn connect_regions(home: &Store, other: &Store) {
    other.admin(&["user", "create", "visitor"]);
    let token = home.admin(&["region", "token", "create"]);
    other.admin(&["region", "add", "home", &home.url, "--as", "other", "--token", token["token"].as_str().unwrap()]);
    other.admin(&["region", "accounts", "home", "both"]);
    home.admin(&["region", "accounts", "other", "both"]);
    eventually("the regions have each other's users", async || {
        let mut problems = Vec::new();
        for store in [home, other] {
            let accounts = &store.admin(&["region", "list"])["regions"][0]["accounts"];
            if accounts["in_step"] != true {
                problems.push(accounts.to_string());
            }
        }
        problems
    })
    .await;
}

async fn fill_sign_ins(home: &Store, ann: UserId, ben: UserId) {
    let create = IamChange::Create {
        path: "/".to_owned(),
        id: "AIDAEXAMPLEEXAMPLE00".to_owned(),
        tags: Vec::new(),
        description: String::new(),
        kind: IamKind::User,
        policies: Vec::new(),
    };
    home.commit_system(SystemChange::ChangeIamUser { account: ann, name: "robot".to_owned(), change: create }).await;
    home.commit_system(SystemChange::ChangeFactors(FactorChange::Require { user: ben, is_required: true })).await;
    let vouched = PersonChange::SignedIn {
        subject: "https://provider.example cem".to_owned(),
        name: "cem".to_owned(),
        quota_bytes: None,
        adopts: false,
        admin: None,
        sealed_token: None,
        issued_ms: home.now_ms(),
    };
    home.commit_system(SystemChange::ChangePerson(vouched)).await;
    let grant = GrantRecord {
        grant: GrantId(7),
        kind: GrantKind::AppPassword,
        name: "phone".to_owned(),
        client: String::new(),
        created_ms: home.now_ms(),
        used_ms: home.now_ms(),
        expires_ms: None,
        under: 0,
        token: [1; 32],
        lineage: [2; 32],
        replaced: None,
        access: Vec::new(),
    };
    home.commit(ann.owner_key(), OwnerChange::CreateGrant { grant }).await;
}

/// Records a departure from a team. The record is kept, because the user is still in the team.
async fn fill_departures(home: &Store, user: UserId, space: UserId) {
    let team = home.read_system(|view| team::team_by_key(view, "sales")).await.unwrap().id;
    home.commit_system(SystemChange::ChangeTeam(TeamChange::NoteDepartures { space, team, users: vec![user] })).await;
}

/// Queues mail, which stays in the queue because no mail server is configured.
async fn fill_mail(home: &Store, user: UserId, space: UserId) {
    let address = "ben@example.com".to_owned();
    let changes = [
        MailChange::SetMailAddress { user, address: Some(address.clone()), is_managed: false },
        MailChange::SendMailLink {
            user,
            kind: MailKind::Password,
            address,
            sign_ins: Some(2),
            token: [3; 32],
            sealed: Bytes::from_static(b"a link"),
        },
        MailChange::ReportMailProblem { problem: "no mail server is set".to_owned() },
    ];
    for change in changes {
        home.commit_system(SystemChange::ChangeMail(change)).await;
    }
    let fullness = Fullness { quota_bytes: 1, is_nearly_full: true };
    let note = MailNote { by: String::new(), sealed: Bytes::from_static(b"a notice") };
    home.commit_system(SystemChange::AnnounceFullSpace(AnnounceFullSpace { space, fullness, to: vec![user], note }))
        .await;
}

async fn fill_transfers(home: &Store, from: UserId, to: UserId) {
    let offer = TransferRecord {
        id: 1,
        step: 1,
        giver: from,
        from,
        to,
        folder: EntryId(2),
        name: entry_name("photos"),
        totals: Totals::default(),
        bytes_max: Some(1 << 20),
        state: TransferState::Offered,
        run: 0,
        copy: None,
        created_ms: home.now_ms(),
        changed_ms: home.now_ms(),
    };
    home.commit_system(SystemChange::Transfer(TransferChange::Create(offer))).await;
    let links = vec![LinkId([4; 16])];
    home.commit_system(SystemChange::Transfer(TransferChange::ForwardLinks { from, to, links })).await;
}

/// Adds a remote without a key, which is therefore never called.
async fn fill_remotes(home: &Store, user: UserId) {
    home.commit_system(MemoryRemote::add_change("idle")).await;
    let remote = home.read_system(|view| remote_by_name(view, "idle")).await.unwrap().id;
    let used_by = RemoteUse::SourceOf { user, bucket: BucketId(1), name: "moving".to_owned() };
    home.commit_system(SystemChange::ChangeRemote(RemoteChange::AddRemoteUse { remote, used_by })).await;
}
