//! Decides which policy of a bucket is sent to other regions and, for the status, asks the regions whether they apply
//! it. It withholds the settings that an older release cannot read. `TranslatePolicy` decides what a policy means in
//! another region.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use futures::{StreamExt, stream};
use onggi_cluster::client::Route;
use onggi_cluster::{ErrorKind, Result};
use onggi_metadata::bucket::{self, BucketPolicyRecord};
use onggi_metadata::field::Field;
use onggi_metadata::id::{BucketId, UserId};
use onggi_metadata::lifecycle;
use onggi_metadata::region::MirroredSettings;
use onggi_metadata::replication::{self, Destination};
use onggi_metadata::view::MetadataView;
use onggi_types::format::{Level, Record};
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use crate::comparison::RegionComparison;
use crate::fault::RegionFault;
use crate::link::{RegionCall, RegionLink, RegionMethod};
use crate::marks::read_marks;
use crate::message::{CheckPolicy, Target};
use crate::sender::BucketList;

/// The time for all checks together. It is short, because an operator waits for the result.
const CHECKS_TIME_MAX: Duration = Duration::from_secs(5);

const CHECKS_AT_ONCE: usize = 8;

pub const WITHHELD_TEXT: &str = "lifecycle rules with transitions, and rules and policies with MinIO's meaning, do not \
    apply there until all machines of the region are upgraded";

/// Why a destination is not known to have the policy of its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PolicyProblem {
    /// The destination allows nothing that the policy allows, and denies at least what the policy denies.
    Replaced(String),
    /// The destination takes no settings from this bucket.
    Refused(String),
    /// The destination runs an older release, and has only the settings that it can read.
    Withheld(String),
    /// The region could not be asked.
    Unknown(String),
}

/// The problems, keyed by the numbers of a bucket's owner and of the bucket, and by its destination.
pub type PolicyProblems = HashMap<((UserId, BucketId), Destination), PolicyProblem>;

/// Returns the policy to replicate. If public access is blocked here, the policy loses what it allows, because the block
/// is not replicated.
pub fn sent_policy(access: BucketPolicyRecord) -> String {
    let is_restricted = access.public_access_block.is_some_and(|block| block.restrict_public_buckets);
    if is_restricted { denials(&access.document).unwrap_or_default() } else { access.document }
}

/// Returns a stored policy with only its Deny statements, or `None` if it has none.
pub fn denials(stored: &str) -> Option<String> {
    // The ids of IAM users and teams follow the document after a NUL.
    let (document, pins) = stored.split_at(stored.find('\0').unwrap_or(stored.len()));
    let mut policy: Value = serde_json::from_str(document).ok()?;
    let statements = policy.get_mut("Statement")?;
    let mut denials = match statements.take() {
        Value::Array(all) => all,
        single => vec![single],
    };
    denials.retain(|statement| statement["Effect"] == "Deny");
    if denials.is_empty() {
        return None;
    }
    *statements = Value::Array(denials);
    Some(format!("{policy}{pins}"))
}

/// Returns the settings without what a release of format level 3 cannot read, or `None` if it can read all of them.
/// What remains deletes no more, and allows no more: a policy with MinIO's meaning denies only what it allows itself.
fn for_older_release(settings: &MirroredSettings) -> Option<MirroredSettings> {
    let mut reduced = settings.clone();
    reduced.lifecycle.rules.retain(|rule| rule.needed_level() <= Level(3));
    if serde_json::from_str::<Value>(&settings.policy).is_ok_and(|policy| policy.get("MinIO").is_some()) {
        reduced.policy.clear();
    }
    (reduced != *settings).then_some(reduced)
}

/// Returns the settings to send instead, if the region cannot read all of these.
pub async fn reduced_settings(
    link: &dyn RegionLink,
    region: &str,
    settings: &MirroredSettings,
) -> Result<Option<MirroredSettings>> {
    let Some(reduced) = for_older_release(settings) else { return Ok(None) };
    // A region knows this call once all of its machines have format level 4.
    match read_marks(link, region, Vec::new()).await {
        Ok(_) => Ok(None),
        Err(error) if RegionFault::UnknownMethod.is_cause_of(&error) => Ok(Some(reduced)),
        Err(error) => Err(error),
    }
}

impl RegionComparison {
    /// Asks each destination that gets the settings of a bucket whether it applies the policy, and can read the
    /// lifecycle rules.
    pub async fn verify_policies(&self) -> Result<PolicyProblems> {
        let list = self.metadata.read(Route::System, |view| BucketList::read(view, |_| true)).await?;
        let mut checks = Vec::new();
        for &(user, bucket) in &list.homes {
            let Some(owner) = list.owners.get(&user).filter(|owner| !owner.mirror_regions.is_empty()) else { continue };
            let read = move |view: &dyn MetadataView| settings_and_destinations(view, user, bucket);
            let (settings, destinations) = self.metadata.read(Route::Owner(user.key_of(bucket)), read).await?;
            let needs_check = !settings.policy.is_empty() || for_older_release(&settings).is_some();
            for destination in destinations {
                if needs_check && owner.mirror_regions.contains_key(&destination.region) {
                    let target = Target { owner: owner.name.clone(), bucket: destination.bucket.clone() };
                    checks.push(((user, bucket), destination, target, settings.clone()));
                }
            }
        }
        let deadline = Instant::now() + CHECKS_TIME_MAX;
        let problems = stream::iter(checks).map(|(numbers, destination, target, settings)| async move {
            let problem = timeout_at(deadline, self.check_settings(&destination.region, target, settings))
                .await
                .unwrap_or_else(|_| Some(PolicyProblem::Unknown("the region does not respond".to_owned())))?;
            Some(((numbers, destination), problem))
        });
        Ok(problems.buffer_unordered(CHECKS_AT_ONCE).filter_map(std::future::ready).collect().await)
    }

    async fn check_settings(&self, region: &str, target: Target, settings: MirroredSettings) -> Option<PolicyProblem> {
        match reduced_settings(&*self.link, region, &settings).await {
            Ok(Some(_)) => return Some(PolicyProblem::Withheld(WITHHELD_TEXT.to_owned())),
            Ok(None) if settings.policy.is_empty() => return None,
            Ok(None) => {}
            Err(error) => return Some(PolicyProblem::Unknown(error.to_string())),
        }
        let check = CheckPolicy { target, policy: settings.policy };
        let call = RegionCall { method: RegionMethod::CheckPolicy, head: check.to_bytes(), body: None };
        let error = self.link.call(region, call).await.err()?;
        Some(match RegionFault::find(&error) {
            Some(RegionFault::PolicyReplaced) => PolicyProblem::Replaced(error.to_string()),
            Some(RegionFault::UnknownMethod) => PolicyProblem::Unknown("the region runs an older release".to_owned()),
            _ if error.kind() == ErrorKind::Conflict => PolicyProblem::Refused(error.to_string()),
            _ => PolicyProblem::Unknown(error.to_string()),
        })
    }
}

/// Of the settings, it reads only the policy and the lifecycle rules.
fn settings_and_destinations(
    view: &dyn MetadataView,
    user: UserId,
    bucket: BucketId,
) -> Result<(MirroredSettings, HashSet<Destination>)> {
    let owner = user.key_of(bucket);
    let policy = bucket::query::bucket_policy(view, owner, bucket)?.map_or_else(String::new, sent_policy);
    let rules = replication::query::replication(view, owner, bucket)?.unwrap_or_default();
    let lifecycle = lifecycle::query::lifecycle(view, owner, bucket)?.unwrap_or_default();
    let settings = MirroredSettings { policy, lifecycle, ..MirroredSettings::default() };
    Ok((settings, rules.destinations.into_iter().map(|known| known.destination).collect()))
}

#[cfg(test)]
mod tests {
    use onggi_metadata::bucket::PublicAccessBlock;
    use onggi_metadata::lifecycle::minio::MinioExpiration;
    use onggi_metadata::lifecycle::{Expiration, LifecycleFilter, LifecycleRecord, LifecycleRule};

    use super::*;

    #[test]
    fn an_older_release_gets_nothing_that_has_minios_meaning() {
        let rule = |expiration| LifecycleRule {
            id: String::new(),
            enabled: true,
            filter: LifecycleFilter::default(),
            expiration: Some(expiration),
            noncurrent: None,
            upload_days: None,
            transitions: Vec::new(),
        };
        let settings = |policy: &str, rules| MirroredSettings {
            policy: policy.to_owned(),
            lifecycle: LifecycleRecord { rules, ..LifecycleRecord::default() },
            ..MirroredSettings::default()
        };
        let usual = rule(Expiration::Days(1));
        assert_eq!(for_older_release(&settings(r#"{"Statement":[]}"#, vec![usual.clone()])), None);
        let rules = vec![rule(Expiration::Minio(MinioExpiration::default())), usual.clone()];
        let reduced = for_older_release(&settings(r#"{"MinIO":{"Statement":[]}}"#, rules));
        assert_eq!(reduced, Some(settings("", vec![usual])));
    }

    #[test]
    fn a_locally_restricted_policy_grants_nothing_remotely_and_keeps_its_denials() {
        let restricted = |document: &str| {
            let access = BucketPolicyRecord { document: document.to_owned(), ..BucketPolicyRecord::default() };
            assert_eq!(sent_policy(access.clone()), document);
            let block = PublicAccessBlock { restrict_public_buckets: true, ..PublicAccessBlock::default() };
            sent_policy(BucketPolicyRecord { public_access_block: Some(block), ..access })
        };
        let denial = r#"{"Statement":[{"Effect":"Deny"}]}"#;
        assert_eq!(restricted("{}"), "");
        assert_eq!(restricted(r#"{"Statement": {"Effect": "Allow"}}"#), "");
        assert_eq!(restricted(r#"{"Statement": [{"Effect": "Allow"}, {"Effect": "Deny"}]}"#), denial);
        assert_eq!(restricted(&format!("{denial}\0pin 1\n")), format!("{denial}\0pin 1\n"));
    }
}
