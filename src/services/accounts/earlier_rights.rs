//! The rights of a store that ran in MinIO's place below format level 4: which keys have more than MinIO gave them, and
//! the adoption of MinIO's rights (docs/internals/minio-dialect.md).
//!
//! Invariant: the adoption first takes rights away, then rewrites policies, and changes the dialect last. Each step
//! finds its own work, so repeating an interrupted adoption completes it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::iam::{
    self, GROUP, IamChange, IamKind, IamPolicy, IamUserRecord, KeyRights, LimitedKeyRecord, MANAGED_POLICY,
};
use onggi_cluster::metadata::account::{UserRecord, query};
use onggi_cluster::metadata::bucket::BucketSetting;
use onggi_cluster::metadata::dialect::Dialect;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_formats::minio_identity::{DENY_ALL, DISABLED, EXTERNAL_PATH, GROUP_PATH, IMPORTED};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::accounts::identity::{NewIamUser, all_identities};
use crate::dialect::MinioStart;
use crate::metadata_access::MetadataAccess;
use crate::{BucketName, CredentialCheck, Error, Principal, Result, Services};

const WARNING_INTERVAL: Duration = Duration::from_secs(300);
/// The most keys of each kind that the warning names.
const NAMED_KEYS_MAX: usize = 20;
/// The description of a group that the adoption creates.
const RESTORED_GROUP: &str = "disabled in MinIO";

/// What MinIO's files withhold, and an import below format level 4 did not.
#[derive(Default)]
pub struct WithheldRights {
    /// The service accounts whose policy has no statements, each with that policy in its stored form.
    pub empty_keys: BTreeMap<String, String>,
    pub disabled_groups: BTreeMap<String, DisabledGroup>,
}

pub struct DisabledGroup {
    pub members: Vec<String>,
    pub policies: Vec<String>,
}

/// The keys of root's account that have more rights than MinIO gave them.
#[derive(Default)]
pub struct WidenedKeys {
    /// Each key with the reason. The adoption takes all rights from these keys.
    pub certain: BTreeMap<String, String>,
    /// The imported keys about which only MinIO's files could tell. The adoption leaves them their rights.
    pub possible: Vec<String>,
}

#[derive(Default)]
pub struct RightsWarning(Mutex<(Option<String>, Option<Instant>)>);

impl RightsWarning {
    pub(crate) fn text(&self) -> Option<String> {
        self.0.lock().0.clone()
    }

    pub(crate) fn invalidate(&self) {
        self.0.lock().1 = None;
    }

    pub(crate) async fn refresh(&self, metadata: &MetadataAccess) -> Result<()> {
        let is_due = self.0.lock().1.is_none_or(|computed| computed.elapsed() >= WARNING_INTERVAL);
        if !is_due || !metadata.dialect().has_earlier_rights() {
            return Ok(());
        }
        let had_start = metadata.dialect_state.minio_start().is_some();
        let text = widened_keys(metadata).await?.warning();
        let mut state = self.0.lock();
        // A warning that was computed without MinIO's files must not replace one that has them.
        if had_start == metadata.dialect_state.minio_start().is_some() {
            if state.0.as_ref() != Some(&text) {
                tracing::warn!("{text}");
            }
            *state = (Some(text), Some(Instant::now()));
        }
        Ok(())
    }
}

impl WidenedKeys {
    fn warning(&self) -> String {
        let mut text = "the store has the rights of an earlier release, which differ from MinIO's".to_owned();
        let certain: Vec<String> = self.certain.keys().cloned().collect();
        for (verb, keys) in [("have", &certain), ("may have", &self.possible)] {
            if !keys.is_empty() {
                let named = keys[..keys.len().min(NAMED_KEYS_MAX)].join(", ");
                let more = if keys.len() > NAMED_KEYS_MAX { " and others" } else { "" };
                text.push_str(&format!(". These keys {verb} more rights than MinIO gave them: {named}{more}"));
            }
        }
        text + ". `onggi admin adopt-minio-rights` shows what MinIO's rights change"
    }
}

/// Returns whether an imported key still has the rights of a service account without a policy.
fn has_inherited_rights(key: &LimitedKeyRecord) -> bool {
    let everything = json!({"Effect": "Allow", "Action": ["s3:*"], "Resource": ["*"]});
    key.key.description == IMPORTED
        && match &key.rights {
            KeyRights::IamUser(_) => true,
            KeyRights::IamUserWithin { .. } => false,
            KeyRights::Policy(policy) => {
                serde_json::from_str::<Value>(policy).is_ok_and(|policy| policy["Statement"][0] == everything)
            }
        }
}

/// Returns whether a group was disabled by detaching its policies, which its tags then list.
fn is_suspended(group: &IamUserRecord) -> bool {
    group.tags.iter().any(|(name, _)| name == DISABLED)
}

/// Returns whether the group that MinIO had disabled is missing, or is one that an adoption has begun to restore.
fn is_left_out(groups: &[IamUserRecord], name: &str) -> bool {
    groups.iter().find(|group| group.shown_name() == name).is_none_or(|group| group.description == RESTORED_GROUP)
}

async fn limited_keys(metadata: &MetadataAccess, account: UserId) -> Result<Vec<LimitedKeyRecord>> {
    metadata.read_system(move |view| iam::limited_keys(view, account)).await
}

async fn widened_keys(metadata: &MetadataAccess) -> Result<WidenedKeys> {
    let start = metadata.dialect_state.minio_start();
    let withheld = start.and_then(|start| start.withheld.as_ref());
    let groups = all_identities(metadata, UserId::ROOT, GROUP, "").await?;
    let mut denied_users = BTreeMap::new();
    for (name, group) in withheld.iter().flat_map(|withheld| &withheld.disabled_groups) {
        if is_left_out(&groups, name) {
            let reason = format!("its user is in the group {name}, which is disabled in MinIO");
            denied_users.extend(group.members.iter().map(|member| (member.clone(), reason.clone())));
        }
    }
    let suspended: BTreeSet<&String> =
        groups.iter().filter(|group| is_suspended(group)).map(|group| &group.name).collect();
    for user in all_identities(metadata, UserId::ROOT, "", "").await? {
        if start.is_some_and(|start| start.has_ldap) && user.path != EXTERNAL_PATH {
            denied_users.insert(user.name, "its user is built in, and LDAP is switched on".to_owned());
        } else if let Some(group) = user.links.iter().find(|link| suspended.contains(link)) {
            denied_users
                .insert(user.name.clone(), format!("its user is in the disabled group {}", iam::shown_name(group)));
        }
    }
    let mut widened = WidenedKeys::default();
    for key in limited_keys(metadata, UserId::ROOT).await?.into_iter().filter(|key| key.key.enabled) {
        let name = key.key.access_key.clone();
        if let Some(reason) = key.rights.iam_user().and_then(|user| denied_users.get(user)) {
            widened.certain.insert(name, reason.clone());
        } else if let Some(withheld) = withheld {
            if withheld.empty_keys.contains_key(&name) && has_inherited_rights(&key) {
                widened.certain.insert(name, "its policy in MinIO has no statements".to_owned());
            }
        } else if has_inherited_rights(&key) || (key.key.description == IMPORTED && key.rights.iam_user().is_some()) {
            widened.possible.push(name);
        }
    }
    Ok(widened)
}

/// One run over the stored rights. Unless `is_confirmed`, it only reads.
pub struct Adoption<'a> {
    pub services: &'a Services,
    pub start: &'a MinioStart,
    pub is_confirmed: bool,
}

impl Adoption<'_> {
    /// Returns the keys that have too many rights, and the policies that get MinIO's meaning.
    pub async fn run(&self) -> Result<(WidenedKeys, Vec<String>)> {
        let widened = widened_keys(self.metadata()).await?;
        let mut accounts = self.services.identity.people().await?;
        // Only these accounts have MinIO's admin API and the import.
        accounts.retain(|account| account.admin || account.id == UserId::ROOT);
        if self.is_confirmed {
            if let Some(withheld) = &self.start.withheld {
                self.withhold(withheld).await?;
            }
            for account in &accounts {
                self.disable_suspended_groups(account.id).await?;
            }
        }
        let mut rewritten = Vec::new();
        for account in accounts {
            self.rewrite_policies(account.id, &mut rewritten).await?;
            self.rewrite_bucket_policies(account, &mut rewritten).await?;
        }
        if self.is_confirmed {
            let earlier = self.services.dialect();
            let adopted = Dialect::Minio { has_literal_keys: earlier.has_literal_keys(), has_earlier_rights: false };
            self.services.cluster.change_dialect(earlier, adopted).await?;
        }
        Ok((widened, rewritten))
    }

    fn metadata(&self) -> &MetadataAccess {
        &self.services.cluster.metadata
    }

    async fn withhold(&self, withheld: &WithheldRights) -> Result<()> {
        let identity = &self.services.identity;
        for key in limited_keys(self.metadata(), UserId::ROOT).await?.into_iter().filter(has_inherited_rights) {
            if let Some(policy) = withheld.empty_keys.get(&key.key.access_key) {
                self.set_key_policy(key, policy.clone()).await?;
            }
        }
        let groups = all_identities(self.metadata(), UserId::ROOT, GROUP, "").await?;
        for (name, group) in withheld.disabled_groups.iter().filter(|(name, _)| is_left_out(&groups, name)) {
            let members = identity.identities_named(UserId::ROOT, group.members.clone()).await?;
            let stored = format!("{GROUP}{name}");
            if !groups.iter().any(|group| group.name == stored) {
                let new = NewIamUser {
                    name: stored.clone(),
                    path: GROUP_PATH.to_owned(),
                    tags: Vec::new(),
                    description: RESTORED_GROUP.to_owned(),
                    kind: IamKind::Group,
                    policies: vec![disabling_policy()],
                };
                identity.create_iam_user(UserId::ROOT, new).await?;
            }
            for member in members.iter().filter(|member| member.kind == IamKind::User) {
                identity.change_iam_user(UserId::ROOT, &member.name, IamChange::Link { to: stored.clone() }).await?;
            }
            let policies = group.policies.iter().map(|policy| format!("{MANAGED_POLICY}{policy}")).collect();
            for policy in identity.identities_named(UserId::ROOT, policies).await? {
                identity.change_iam_user(UserId::ROOT, &stored, IamChange::Link { to: policy.name }).await?;
            }
        }
        Ok(())
    }

    async fn disable_suspended_groups(&self, account: UserId) -> Result<()> {
        for group in all_identities(self.metadata(), account, GROUP, "").await?.into_iter().filter(is_suspended) {
            self.services.identity.set_group_enabled(account, &group, false).await?;
        }
        Ok(())
    }

    async fn set_key_policy(&self, key: LimitedKeyRecord, policy: String) -> Result<()> {
        let rights = match key.rights.iam_user() {
            Some(name) => KeyRights::IamUserWithin { name: name.to_owned(), policy },
            None => KeyRights::Policy(policy),
        };
        self.services.identity.replace_key(key.key, None, (Some(rights), key.expires_ms)).await
    }

    async fn rewrite_policies(&self, account: UserId, rewritten: &mut Vec<String>) -> Result<()> {
        let identity = &self.services.identity;
        for listed in all_identities(self.metadata(), account, MANAGED_POLICY, "").await? {
            let policy = identity.iam_user(account, &listed.name).await?;
            let IamKind::ManagedPolicy { version } = &policy.kind else { continue };
            let current = policy.policy(version);
            let Some(document) = current.and_then(|current| (self.start.rewrite_policy)(&current.document)) else {
                continue;
            };
            rewritten.push(format!("the policy {}", policy.shown_name()));
            if self.is_confirmed {
                // The earlier versions make room, as they do for `mc admin policy create`.
                for old in policy.policies.iter().filter(|old| old.name != *version) {
                    identity
                        .change_iam_user(account, &policy.name, IamChange::DeletePolicy { policy: old.name.clone() })
                        .await?;
                }
                identity
                    .change_iam_user(account, &policy.name, IamChange::AddVersion { document, is_default: true })
                    .await?;
            }
        }
        for key in limited_keys(self.metadata(), account).await? {
            let Some(document) = key.rights.policy().and_then(self.start.rewrite_policy) else { continue };
            rewritten.push(format!("the policy of the key {}", key.key.access_key));
            if self.is_confirmed {
                self.set_key_policy(key, document).await?;
            }
        }
        Ok(())
    }

    async fn rewrite_bucket_policies(&self, account: UserRecord, rewritten: &mut Vec<String>) -> Result<()> {
        let user = account.id;
        let owner = Principal::new(account, CredentialCheck::none());
        for name in self.metadata().read_system(move |view| query::bucket_names_of(view, user, usize::MAX)).await? {
            let bucket = BucketName::parse(&name)?;
            if bucket.is_drive() {
                continue;
            }
            let stored = match self.services.policies.access(&owner, &bucket).await {
                Ok(access) if !access.document.is_empty() => access.document,
                Ok(_) | Err(Error::Refused(Refusal::NoSuchBucket)) => continue,
                Err(error) => return Err(error),
            };
            let Some(document) = (self.start.rewrite_bucket_policy)(&stored, &name) else { continue };
            rewritten.push(format!("the policy of the bucket {name}"));
            if self.is_confirmed {
                self.services.buckets.set_bucket_setting(&owner, &bucket, BucketSetting::Policy(document)).await?;
            }
        }
        Ok(())
    }
}

pub(super) fn disabling_policy() -> IamPolicy {
    IamPolicy { name: DISABLED.to_owned(), document: DENY_ALL.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::{NAMED_KEYS_MAX, WidenedKeys};

    #[test]
    fn the_warning_names_a_bounded_number_of_keys() {
        let certain = [("robot".to_owned(), String::new())].into();
        let possible = (0..=NAMED_KEYS_MAX).map(|number| format!("key-{number}")).collect();
        let warning = WidenedKeys { certain, possible }.warning();
        assert!(warning.contains("keys have more rights than MinIO gave them: robot."), "{warning}");
        assert!(warning.contains("key-19 and others"), "{warning}");
    }
}
