//! The IAM groups that a session gets for the groups of a directory or an identity provider.
//! Invariant: no spelling of a group's name escapes the Deny of an IAM group.

use std::collections::BTreeSet;

use onggi_cluster::Result;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::account::iam::{self, GROUP, IamChange, IamPolicy, IamUserRecord, ListIdentities};
use onggi_cluster::metadata::view::MetadataView;
use onggi_formats::minio_policy::{marked, unmarked};
use serde_json::{Value, json};

/// The prefix of a link that gives only the Deny statements of the stored name that follows. Older releases ignore such
/// a link.
pub(crate) const DENY_ONLY_PREFIX: &str = "deny:";

/// Returns the stored names of the account's IAM groups that have one of these names, in any case.
pub(crate) fn groups_named(view: &dyn MetadataView, account: UserId, names: &[String]) -> Result<Vec<String>> {
    let wanted: BTreeSet<String> = names.iter().map(|name| name.to_lowercase()).collect();
    groups_matching(view, account, |group| wanted.contains(&group.shown_name().to_lowercase()))
}

/// Returns the stored names of the account's IAM groups that pass a test.
pub(crate) fn groups_matching(
    view: &dyn MetadataView,
    account: UserId,
    is_wanted: impl Fn(&IamUserRecord) -> bool,
) -> Result<Vec<String>> {
    let mut list = ListIdentities { kind: GROUP, limit: usize::MAX, ..ListIdentities::default() };
    let mut found = Vec::new();
    loop {
        let page = iam::list_identities(view, account, &list)?;
        let named = page.identities.into_iter().filter(&is_wanted);
        found.extend(named.map(|group| group.name));
        let Some(next) = page.next else { return Ok(found) };
        list.after = next;
    }
}

/// Returns the changes that give a user exactly these links. The new links come first, because one may deny something.
pub(crate) fn changes_to(user: &IamUserRecord, links: &[String]) -> Vec<IamChange> {
    let added = links.iter().filter(|link| !user.links.contains(link)).map(|to| IamChange::Link { to: to.clone() });
    let removed = user.links.iter().filter(|link| !links.contains(link));
    added.chain(removed.map(|from| IamChange::Unlink { from: from.clone() })).collect()
}

/// Returns the policies that the links of a session give.
pub(crate) fn policies(view: &dyn MetadataView, account: UserId, links: &[String]) -> Result<Vec<IamPolicy>> {
    let full_links = links.iter().filter(|link| !link.starts_with(DENY_ONLY_PREFIX)).cloned().collect();
    let deny_only_links =
        links.iter().filter_map(|link| link.strip_prefix(DENY_ONLY_PREFIX)).map(String::from).collect();
    let mut policies = iam::linked_policies(view, account, full_links)?;
    policies.extend(iam::linked_policies(view, account, deny_only_links)?.into_iter().filter_map(denials));
    Ok(policies)
}

/// Returns whether any of `groups` that is not in `held` has a Deny.
pub(crate) fn lacks_denial(
    view: &dyn MetadataView,
    account: UserId,
    groups: &[String],
    held: &[String],
) -> Result<bool> {
    let others = groups.iter().filter(|group| !held.contains(group)).cloned().collect();
    Ok(iam::linked_policies(view, account, others)?.into_iter().any(|policy| denials(policy).is_some()))
}

/// Returns the Deny statements of a policy, if it has any. A policy that cannot be parsed denies everything.
fn denials(policy: IamPolicy) -> Option<IamPolicy> {
    let of_minio = unmarked(&policy.document);
    let is_marked = of_minio.is_some();
    let Ok(Value::Object(mut document)) = serde_json::from_str(of_minio.unwrap_or(&policy.document)) else {
        let document = json!({"Statement": {"Effect": "Deny", "Action": "*", "Resource": "*"}});
        return Some(IamPolicy { document: document.to_string(), ..policy });
    };
    let mut statements = match document.remove("Statement")? {
        Value::Array(statements) => statements,
        statement => vec![statement],
    };
    statements.retain(|statement| statement["Effect"] == "Deny");
    if statements.is_empty() {
        return None;
    }
    document.insert("Statement".to_owned(), Value::Array(statements));
    let document = Value::Object(document).to_string();
    Some(IamPolicy { document: if is_marked { marked(&document) } else { document }, ..policy })
}
