//! Decides which policy of a bucket is sent to other regions and, for the status, asks the regions whether they apply
//! it. `TranslatePolicy` decides what a policy means in another region.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use futures::{StreamExt, stream};
use onggi_cluster::client::Route;
use onggi_cluster::{ErrorKind, Result};
use onggi_metadata::bucket::{self, BucketPolicyRecord};
use onggi_metadata::id::{BucketId, UserId};
use onggi_metadata::replication::{self, Destination};
use onggi_metadata::view::MetadataView;
use onggi_types::format::Record;
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use crate::comparison::RegionComparison;
use crate::fault::RegionFault;
use crate::link::{RegionCall, RegionMethod};
use crate::message::{CheckPolicy, Target};
use crate::sender::BucketList;

/// The time for all checks together. It is short, because an operator waits for the result.
const CHECKS_TIME_MAX: Duration = Duration::from_secs(5);

const CHECKS_AT_ONCE: usize = 8;

/// Why a destination is not known to have the policy of its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PolicyProblem {
    /// The destination allows nothing that the policy allows, and denies at least what the policy denies.
    Replaced(String),
    /// The destination takes no settings from this bucket.
    Refused(String),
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

impl RegionComparison {
    /// Asks each destination that gets the settings of a bucket with a policy whether it applies the policy.
    pub async fn verify_policies(&self) -> Result<PolicyProblems> {
        let list = self.metadata.read(Route::System, |view| BucketList::read(view, |_| true)).await?;
        let mut checks = Vec::new();
        for &(user, bucket) in &list.buckets {
            let Some(owner) = list.owners.get(&user).filter(|owner| !owner.mirror_regions.is_empty()) else { continue };
            let read = move |view: &dyn MetadataView| policy_and_destinations(view, user, bucket);
            let (policy, destinations) = self.metadata.read(Route::Owner(user.key_of(bucket)), read).await?;
            for destination in destinations {
                if !policy.is_empty() && owner.mirror_regions.contains_key(&destination.region) {
                    let target = Target { owner: owner.name.clone(), bucket: destination.bucket.clone() };
                    checks.push(((user, bucket), destination, CheckPolicy { target, policy: policy.clone() }));
                }
            }
        }
        let deadline = Instant::now() + CHECKS_TIME_MAX;
        let problems = stream::iter(checks).map(|(numbers, destination, check)| async move {
            let problem = self.check_policy(&destination.region, &check, deadline).await?;
            Some(((numbers, destination), problem))
        });
        Ok(problems.buffer_unordered(CHECKS_AT_ONCE).filter_map(std::future::ready).collect().await)
    }

    async fn check_policy(&self, region: &str, check: &CheckPolicy, deadline: Instant) -> Option<PolicyProblem> {
        let call = RegionCall { method: RegionMethod::CheckPolicy, head: check.to_bytes(), body: None };
        let Ok(answer) = timeout_at(deadline, self.link.call(region, call)).await else {
            return Some(PolicyProblem::Unknown("the region does not respond".to_owned()));
        };
        let error = answer.err()?;
        Some(match RegionFault::find(&error) {
            Some(RegionFault::PolicyReplaced) => PolicyProblem::Replaced(error.to_string()),
            Some(RegionFault::UnknownMethod) => PolicyProblem::Unknown("the region runs an older release".to_owned()),
            _ if error.kind() == ErrorKind::Conflict => PolicyProblem::Refused(error.to_string()),
            _ => PolicyProblem::Unknown(error.to_string()),
        })
    }
}

fn policy_and_destinations(
    view: &dyn MetadataView,
    user: UserId,
    bucket: BucketId,
) -> Result<(String, HashSet<Destination>)> {
    let owner = user.key_of(bucket);
    let policy = bucket::query::bucket_policy(view, owner, bucket)?.map_or_else(String::new, sent_policy);
    let rules = replication::query::replication(view, owner, bucket)?.unwrap_or_default();
    Ok((policy, rules.destinations.into_iter().map(|known| known.destination).collect()))
}

#[cfg(test)]
mod tests {
    use onggi_metadata::bucket::PublicAccessBlock;

    use super::*;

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
