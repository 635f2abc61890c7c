//! Queries of the system group for nodes, join tokens, the certificate authority, and the nodes that hold each group.
//! Cost: lists are linear in what they return.

use std::ops::ControlFlow;

use onggi_types::format::Record;

use crate::error::Result;
use crate::id::{DiskId, GroupId, NodeId, TokenId};
use crate::key::SystemSpace;
use crate::membership::{AuthorityRecord, GroupRecord, JoinTokenRecord, LevelsRecord, NodeRecord, SplitRecord};
use crate::view::{KeyRange, MetadataView, record};

/// Returns every node that is or was a member, ordered by number.
pub fn nodes(view: &dyn MetadataView) -> Result<Vec<NodeRecord>> {
    records(view, &SystemSpace.nodes())
}

pub fn node(view: &dyn MetadataView, node: NodeId) -> Result<Option<NodeRecord>> {
    record(view, &SystemSpace.node(node))
}

pub fn node_of_disk(view: &dyn MetadataView, disk: &DiskId) -> Result<Option<NodeRecord>> {
    match record::<NodeId>(view, &SystemSpace.node_disk(disk))? {
        Some(found) => node(view, found),
        None => Ok(None),
    }
}

pub(crate) fn last_node(view: &dyn MetadataView) -> Result<Option<NodeRecord>> {
    let mut last = None;
    view.scan_reverse(SystemSpace.nodes().bounds(), &mut |_, value| {
        last = Some(NodeRecord::from_bytes(value));
        ControlFlow::Break(())
    })?;
    Ok(last.transpose()?)
}

pub fn join_tokens(view: &dyn MetadataView) -> Result<Vec<JoinTokenRecord>> {
    records(view, &SystemSpace.join_tokens())
}

pub fn join_token(view: &dyn MetadataView, token: TokenId) -> Result<Option<JoinTokenRecord>> {
    record(view, &SystemSpace.join_token(token))
}

/// Returns the certificate authority, or `None` if no node of this cluster was started by a release that supports
/// several nodes.
pub fn authority(view: &dyn MetadataView) -> Result<Option<AuthorityRecord>> {
    record(view, &SystemSpace.authority())
}

pub fn levels(view: &dyn MetadataView) -> Result<LevelsRecord> {
    Ok(record(view, &SystemSpace.levels())?.unwrap_or_default())
}

/// Returns every group that has a record, ordered by number. The system group is the first.
pub fn groups(view: &dyn MetadataView) -> Result<Vec<GroupRecord>> {
    records(view, &SystemSpace.groups_nodes())
}

pub fn group(view: &dyn MetadataView, group: GroupId) -> Result<Option<GroupRecord>> {
    record(view, &SystemSpace.group_nodes(group))
}

/// Returns every split that was ever begun, ordered by the number of the new group.
pub fn splits(view: &dyn MetadataView) -> Result<Vec<SplitRecord>> {
    records(view, &SystemSpace.splits())
}

pub(crate) fn records<R: Record>(view: &dyn MetadataView, range: &KeyRange) -> Result<Vec<R>> {
    let mut records = Vec::new();
    view.scan(range.bounds(), &mut |_, value| {
        records.push(R::from_bytes(value));
        ControlFlow::Continue(())
    })?;
    Ok(records.into_iter().collect::<Result<_, _>>()?)
}
