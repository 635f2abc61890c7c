//! Samples of lifecycle rules.

use super::{OWNER, REQUEST, Sample, pairs, samples_of, version_id};
use crate::command::{Change, Command};
use crate::id::{BucketId, UserId};
use crate::lifecycle::{
    Expiration, ExpireVersions, FilterForm, LifecycleFilter, LifecycleMarkRecord, LifecycleOptions, LifecycleRecord,
    LifecycleRule, NoncurrentExpiration, SetLifecycle, SmallObjects,
};
use crate::owner_change::OwnerChange;
use crate::system_change::SystemChange;

const TIME_MS: u64 = 1_790_000_000_000;

pub(super) fn samples() -> Vec<Sample> {
    let bare = LifecycleRecord {
        rules: vec![rule(FilterForm::OfRule, None)],
        options: LifecycleOptions::Usual { small_objects: SmallObjects::VaryByClass },
    };
    let records = vec![
        Sample::from_record("lifecycle", &lifecycle()),
        Sample::from_record("lifecycle: first form", &bare),
        Sample::from_record("lifecycle mark", &LifecycleMarkRecord { clock: 300 }),
    ];
    samples_of(records, Vec::new(), commands())
}

fn commands() -> Vec<Command> {
    let user = UserId(300);
    let bucket = BucketId(3);
    let versions = vec![("a/ключ".to_owned(), version_id())];
    let of_owner = [
        OwnerChange::SetLifecycle(SetLifecycle { bucket, lifecycle: lifecycle() }),
        OwnerChange::ExpireVersions(ExpireVersions { bucket, versions }),
    ];
    let of_system = [
        SystemChange::MarkLifecycle { user, bucket, has_changed: true },
        SystemChange::UnmarkLifecycle { user, bucket },
    ];
    let changes = of_owner.map(|change| Change::Owner { owner: OWNER, change }).into_iter();
    let changes = changes.chain(of_system.map(Change::System));
    changes.map(|change| Command::new(REQUEST, TIME_MS, change)).collect()
}

fn lifecycle() -> LifecycleRecord {
    let expirations = [Expiration::Days(300), Expiration::Date(TIME_MS), Expiration::DeleteMarkers(true)];
    let forms = [FilterForm::Filter, FilterForm::And, FilterForm::Filter];
    let rules = forms.into_iter().zip(expirations).map(|(form, expiration)| rule(form, Some(expiration)));
    LifecycleRecord {
        rules: rules.collect(),
        options: LifecycleOptions::Usual { small_objects: SmallObjects::StayInEveryClass },
    }
}

fn rule(form: FilterForm, expiration: Option<Expiration>) -> LifecycleRule {
    let filter = LifecycleFilter {
        form,
        prefix: Some("logs/".to_owned()),
        tags: pairs(),
        larger_than_bytes: Some(300),
        smaller_than_bytes: None,
    };
    LifecycleRule {
        id: "rule".to_owned(),
        enabled: true,
        filter,
        expiration,
        noncurrent: Some(NoncurrentExpiration { days: 300, kept: Some(5) }),
        upload_days: Some(7),
        transitions: Vec::new(),
    }
}
