//! IAM lists: pages of the identities of an account, without their policies.
//! Cost: the page. It ends early after `ROWS_MAX` records or `PAGE_BYTES_MAX`, so it may be empty although more follows.

use std::ops::ControlFlow;

use onggi_types::format::Record;

use super::index::{self, Term};
use super::{GROUP, IamUserRecord, MANAGED_POLICY, ROLE, iam_user};
use crate::error::Result;
use crate::id::UserId;
use crate::key::SystemSpace;
use crate::view::{KeyRange, MetadataView};

/// The most records that one page reads. This is the largest page size of AWS.
const ROWS_MAX: usize = 1_000;
/// The size at which a page ends early. An identity may have 100 KB of tags and trust policy.
const PAGE_BYTES_MAX: usize = 2 << 20;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ListIdentities {
    /// The prefix of the stored names: `ROLE`, `GROUP` or `MANAGED_POLICY`, and empty for users.
    pub kind: &'static str,
    pub path_prefix: String,
    /// The page begins after this name, which is given without the prefix of its kind.
    pub after: String,
    pub limit: usize,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct IdentityPage {
    /// The identities, without their `policies`.
    pub identities: Vec<IamUserRecord>,
    /// `after` for the next page. `None`: this page is the last.
    pub next: Option<String>,
    bytes: usize,
}

impl IdentityPage {
    fn is_full(&self, limit: usize) -> bool {
        self.identities.len() >= limit || self.bytes >= PAGE_BYTES_MAX
    }

    fn add(&mut self, identity: IamUserRecord) {
        let identity = IamUserRecord { policies: Vec::new(), ..identity };
        self.bytes += identity.to_bytes().len();
        self.identities.push(identity);
    }
}

/// Lists the identities of one kind, by name.
pub fn list_identities(view: &dyn MetadataView, account: UserId, list: &ListIdentities) -> Result<IdentityPage> {
    let after = SystemSpace.iam_user(account, &format!("{}{}", list.kind, list.after));
    let mut page = IdentityPage::default();
    let mut last = None;
    let mut rows = 0;
    let mut read = Ok(());
    for range in ranges_of(account, list.kind) {
        view.scan(range.after(after.clone()).bounds(), &mut |_, value| {
            if page.is_full(list.limit) || rows == ROWS_MAX {
                page.next.clone_from(&last);
                return ControlFlow::Break(());
            }
            rows += 1;
            read = IamUserRecord::from_bytes(value).map(|identity| {
                last = Some(identity.shown_name().to_owned());
                if identity.path.starts_with(&list.path_prefix) {
                    page.add(identity);
                }
            });
            if read.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        if page.next.is_some() || read.is_err() {
            break;
        }
    }
    read?;
    Ok(page)
}

/// Returns the key ranges of one kind of identity. Users have no prefix, so they lie around the ranges of the other
/// kinds.
fn ranges_of(account: UserId, kind: &str) -> Vec<KeyRange> {
    let prefix_range = |kind| KeyRange::from_prefix(SystemSpace.iam_user(account, kind));
    if !kind.is_empty() {
        return vec![prefix_range(kind)];
    }
    let all = prefix_range(kind);
    let groups = prefix_range(GROUP);
    let policies = prefix_range(MANAGED_POLICY);
    let roles = prefix_range(ROLE);
    let ends = [(all.from, groups.from), (groups.to, policies.from), (policies.to, roles.from), (roles.to, all.to)];
    ends.into_iter().map(|(from, to)| KeyRange { from, to }).collect()
}

/// Lists the members of a group, or the identities to which a managed policy is attached. `name` and `after` are stored
/// names.
pub fn list_linked(
    view: &dyn MetadataView,
    account: UserId,
    name: &str,
    after: &str,
    limit: usize,
) -> Result<IdentityPage> {
    let mut page = IdentityPage::default();
    for linked in index::find(view, account, Term::LinkedTo(name), after, limit.saturating_add(1))? {
        if page.is_full(limit) {
            page.next = page.identities.last().map(|last| last.name.clone());
            break;
        }
        if let Some(identity) = iam_user(view, account, &linked)? {
            page.add(identity);
        }
    }
    Ok(page)
}
