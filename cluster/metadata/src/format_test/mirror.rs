//! Samples of users and buckets that are mirrored to other regions.

use bytes::Bytes;

use super::{OWNER, REQUEST, Sample, pairs, samples_of};
use crate::account::{AccessKeyRecord, PasswordHash};
use crate::command::{Change, Command};
use crate::id::{BucketId, UserId};
use crate::lifecycle::LifecycleRecord;
use crate::outcome::{Outcome, Refusal};
use crate::owner_change::OwnerChange;
use crate::region::{
    AccountsRecord, AccountsReport, HomeRevision, MirrorBucket, MirrorUser, MirroredBucketRecord, MirroredSettings,
    MirroredUser, MirroredUserRecord, RegionAccountsRecord, UserHomeRecord,
};
use crate::system_change::SystemChange;
use onggi_types::format::Level;

const TIME_MS: u64 = 1_790_000_000_000;
const DIGEST: [u8; 32] = [0x77; 32];

pub(super) fn samples() -> Vec<Sample> {
    let accounts = RegionAccountsRecord { sends: true, takes: false, agreement: 300, report: report(), heard: 301 };
    let user = MirroredUserRecord {
        user: UserId(300),
        digest: DIGEST,
        keys: vec!["OGKEY".to_owned()],
        keys_taken: vec!["ROOT".to_owned()],
    };
    let records = vec![
        Sample::from_record("accounts", &AccountsRecord { revision: 300 }),
        Sample::from_record("region accounts", &accounts),
        Sample::from_record("mirrored user", &user),
        Sample::from_record("user home", &UserHomeRecord { cluster: [0x99; 16] }),
        Sample::from_record("mirrored bucket", &MirroredBucketRecord { digest: DIGEST }),
    ];
    let outcomes = vec![
        Outcome::UserMirrored { keys_taken: vec!["ROOT".to_owned()] },
        Outcome::Refused(Refusal::AccountsNotTaken),
        Outcome::Refused(Refusal::StaleAccounts),
        Outcome::Refused(Refusal::StaleTwins),
    ];
    samples_of(records, outcomes, commands())
}

fn report() -> AccountsReport {
    AccountsReport { sent_revision: 300, refusal: "no".to_owned(), left_out: pairs(), left_out_count: 2 }
}

fn commands() -> Vec<Command> {
    let region = || "eu-2".to_owned();
    let from = HomeRevision { home: [0x99; 16], revision: 300 };
    let key = AccessKeyRecord {
        access_key: "OGKEY".to_owned(),
        user: UserId(300),
        created_ms: TIME_MS,
        enabled: true,
        description: "laptop".to_owned(),
        sealed_secret: Bytes::from_static(b"sealed"),
    };
    let user = MirroredUser {
        number: UserId(300),
        name: "ann".to_owned(),
        enabled: true,
        quota_bytes: Some(300),
        password: Some(PasswordHash { phc: "$argon2id$".to_owned() }),
        keys: vec![key],
        digest: DIGEST,
    };
    let settings = MirroredSettings {
        tags: pairs(),
        cors: Bytes::from_static(b"<cors/>"),
        policy: "{}".to_owned(),
        lifecycle: LifecycleRecord::default(),
    };
    let bucket = MirrorBucket { bucket: BucketId(3), settings, digest: DIGEST };
    let changes = [
        Change::System(SystemChange::AgreeAccounts { region: region(), sends: true, takes: false }),
        Change::System(SystemChange::ReportAccounts { region: region(), agreement: 300, report: report() }),
        Change::System(SystemChange::HearAccounts { from }),
        Change::System(SystemChange::MirrorUser(MirrorUser { from, user })),
        Change::System(SystemChange::ForgetUser { from, number: UserId(300) }),
        Change::Owner {
            owner: OWNER,
            change: OwnerChange::MirrorBucket { mirror: bucket, policy_level: Level::FIRST },
        },
    ];
    let command = |change| Command::new(REQUEST, TIME_MS, change);
    changes.into_iter().map(command).collect()
}
