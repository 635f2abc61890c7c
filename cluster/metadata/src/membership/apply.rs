//! Decides how nodes join the cluster, change and leave it.
//! Cost: changes of nodes and levels are linear in the nodes. Removing a node is also linear in groups and volumes, and
//! creating a token is linear in the tokens of a week.
//! Invariant: a node's number and its disk belong together for ever, and neither is reused. A node's host never
//! changes, and all nodes of a host are in one zone.

use std::collections::BTreeSet;

use onggi_types::format::Level;

use crate::apply::{Decision, Draft};
use crate::id::{DiskId, GroupId, HostId, NodeId, TokenId};
use crate::key::SystemSpace;
use crate::membership::disk_kind::{DiskKind, disk_kinds};
use crate::membership::{
    AuthorityRecord, HOSTS_MIN, JoinTokenRecord, LevelsRecord, MIRROR_HOSTS, NewNode, NodeAddresses, NodeRecord,
    NodeState, NodeUpdate, query,
};
use crate::outcome::{Outcome, Refusal};
use crate::system_change::SystemChange;
use crate::volume;

pub(crate) fn register_founder(draft: &mut Draft<'_>, founder: &NewNode) -> Decision<Outcome> {
    match node_of_disk(draft, &founder.disk)? {
        Some(node) => return Ok(Outcome::NodeAdmitted { node }),
        None if last_node(draft)?.is_some() => return Err(Refusal::FounderKnown.into()),
        None => {}
    }
    let host = HostId::from_first_node(NodeId::FOUNDER);
    put_new(draft, NodeId::FOUNDER, NodeLocation { host, zone: founder.zone.clone() }, founder);
    Ok(Outcome::NodeAdmitted { node: NodeId::FOUNDER })
}

pub(crate) fn admit_node(draft: &mut Draft<'_>, token: TokenId, new: &NewNode) -> Decision<Outcome> {
    let token = existing_token(draft, token)?;
    if let Some(node) = node_of_disk(draft, &new.disk)? {
        // The node joined before, but the answer was lost, or the node crashed.
        let is_same_join = token.used_by == Some(node) && member(draft, node)?.state != NodeState::Removed;
        return if is_same_join { Ok(Outcome::NodeAdmitted { node }) } else { Err(Refusal::DiskKnown { node }.into()) };
    }
    // Before there is a founder, there is no cluster to join.
    let NodeId(last) = last_node(draft)?.ok_or(Refusal::NoSuchNode)?;
    let node = NodeId(last + 1);
    let zone = token.zone.clone().unwrap_or_else(|| new.zone.clone());
    consume_token(draft, token, node)?;
    put_new(draft, node, NodeLocation { host: HostId::from_first_node(node), zone }, new);
    Ok(Outcome::NodeAdmitted { node })
}

/// Admits a further disk on the host of the node `beside`. It needs no token, because the caller holds the certificate
/// of a member.
pub(crate) fn admit_disk(draft: &mut Draft<'_>, beside: NodeId, new: &NewNode) -> Decision<Outcome> {
    let NodeRecord { host, zone, state, .. } = member(draft, beside)?;
    if let Some(node) = node_of_disk(draft, &new.disk)? {
        let known = member(draft, node)?;
        let is_same_admission = known.host == host && known.state != NodeState::Removed;
        return if is_same_admission {
            Ok(Outcome::NodeAdmitted { node })
        } else {
            Err(Refusal::DiskKnown { node }.into())
        };
    }
    if state == NodeState::Removed {
        return Err(Refusal::NodeRemoved.into());
    }
    let NodeId(last) = last_node(draft)?.ok_or(Refusal::NoSuchNode)?;
    let node = NodeId(last + 1);
    put_new(draft, node, NodeLocation { host, zone }, new);
    Ok(Outcome::NodeAdmitted { node })
}

pub(crate) fn update_node(draft: &mut Draft<'_>, node: NodeId, update: &NodeUpdate) -> Decision<Outcome> {
    let record = member(draft, node)?;
    let host = record.host;
    update_all(draft, vec![record], update)?;
    if let Some(zone) = &update.zone {
        let others = query::nodes(draft.view())?.into_iter().filter(|other| other.host == host && other.node != node);
        for other in others {
            draft.put(SystemSpace.node(other.node), &NodeRecord { zone: zone.clone(), ..other });
        }
    }
    Ok(Outcome::Done)
}

pub(crate) fn update_host(draft: &mut Draft<'_>, host: HostId, update: &NodeUpdate) -> Decision<Outcome> {
    let nodes = query::nodes(draft.view())?;
    let host_nodes: Vec<NodeRecord> =
        nodes.into_iter().filter(|record| record.host == host && record.state != NodeState::Removed).collect();
    if host_nodes.is_empty() {
        return Err(Refusal::NoSuchNode.into());
    }
    update_all(draft, host_nodes, update)?;
    Ok(Outcome::Done)
}

fn update_all(draft: &mut Draft<'_>, records: Vec<NodeRecord>, update: &NodeUpdate) -> Decision<()> {
    if records.iter().any(|record| record.state == NodeState::Removed) {
        return Err(Refusal::NodeRemoved.into());
    }
    if let Some(state) = update.state {
        check_leaving(draft, &records, state)?;
    }
    for mut record in records {
        if let Some(NodeAddresses { peer, web, s3 }) = update.addresses.clone() {
            (record.peer_address, record.web_address, record.s3_address) = (peer, web, s3);
        }
        record.state = update.state.unwrap_or(record.state);
        record.zone = update.zone.clone().unwrap_or(record.zone);
        record.weight = update.weight.unwrap_or(record.weight);
        record.release = update.release.clone().unwrap_or(record.release);
        draft.put(SystemSpace.node(record.node), &record);
    }
    if update.state == Some(NodeState::Removed) { update_level_after_removal(draft) } else { Ok(()) }
}

/// Checks that nodes may be drained or removed. Refused if the remaining hosts, or disks, could not hold all replicas.
/// It is decided here, because two drains could race.
fn check_leaving(draft: &Draft<'_>, leaving: &[NodeRecord], state: NodeState) -> Decision<()> {
    if state == NodeState::Active || leaving.iter().all(|record| record.state == state) {
        return Ok(());
    }
    let is_leaving = |node: &NodeId| leaving.iter().any(|record| record.node == *node);
    let groups = query::groups(draft.view())?;
    if leaving.iter().any(|record| record.state == NodeState::Active) {
        let nodes = query::nodes(draft.view())?;
        let takes_replicas = |node: &NodeRecord| node.state == NodeState::Active && node.weight > 0;
        let others: Vec<&NodeRecord> =
            nodes.iter().filter(|other| takes_replicas(other) && !is_leaving(&other.node)).collect();
        let all: Vec<&NodeRecord> = nodes.iter().collect();
        let kinds = disk_kinds(draft.view())?;
        let takes_volumes =
            |other: &&NodeRecord| !kinds.iter().any(|disk| disk.node == other.node && disk.kind == DiskKind::Metadata);
        let for_volumes: Vec<&NodeRecord> = others.iter().copied().filter(takes_volumes).collect();
        // The system group adapts its number of voters to the number of hosts.
        let owner_groups = groups.iter().filter(|group| group.group != GroupId::SYSTEM);
        let copies = owner_groups.map(|group| group.voters.len().max(group.target.len())).max().unwrap_or(0);
        // The groups of a machine with two disks can go back to one voter, and those with four or five to three.
        let copies = if copies <= 2 { 1 } else { 3 };
        let volumes = volume::volumes(draft.view())?;
        let volume_domains = if draft.level >= SystemChange::DOMAINS_LEVEL && is_cluster(&all) {
            volume::hosts_needed(&volumes)
        } else {
            volume::domains_needed(&volumes)
        };
        // The record has figures for each kind of domain only from format level 4 on.
        let spans_hosts =
            volume::recorded_tolerance(draft.view())?.by_domain.is_some_and(|recorded| recorded.hosts > 0);
        let data_hosts: BTreeSet<HostId> = for_volumes.iter().map(|other| other.host).collect();
        let is_mirror_left =
            spans_hosts && data_hosts.len() == MIRROR_HOSTS && volumes.iter().all(volume::can_be_mirrored);
        // When a mirror ends, its groups get as many voters as the remaining host has disks.
        let copies = if spans_hosts && !is_cluster(&all) { 1 } else { copies };
        for (remaining, needed) in [(&others, volume_domains.max(copies)), (&for_volumes, volume_domains.max(1))] {
            if !is_mirror_left && replica_capacity(&all, remaining) < needed {
                return Err(Refusal::TooFewNodes { needed: u32::try_from(needed).unwrap_or(u32::MAX) }.into());
            }
        }
    }
    if state != NodeState::Removed {
        return Ok(());
    }
    let held = groups.iter().filter(|group| group.nodes().iter().any(is_leaving));
    match u32::try_from(held.count()).unwrap_or(u32::MAX) {
        0 => {}
        groups => return Err(Refusal::NodeHoldsGroups { groups }.into()),
    }
    match volume::held_by(draft, &leaving.iter().map(|record| record.node).collect())? {
        0 => Ok(()),
        volumes => Err(Refusal::NodeHoldsVolumes { volumes }.into()),
    }
}

/// Returns whether there are enough hosts to spread data over hosts, instead of over the disks of one host.
pub(crate) fn is_cluster(nodes: &[&NodeRecord]) -> bool {
    let members = nodes.iter().filter(|node| node.state != NodeState::Removed);
    members.map(|node| node.host).collect::<BTreeSet<_>>().len() >= HOSTS_MIN
}

/// Returns how many replicas of a group fit on `others`: one on each host, or on each disk of a host while there are
/// few hosts.
pub(crate) fn replica_capacity(nodes: &[&NodeRecord], others: &[&NodeRecord]) -> usize {
    let hosts: BTreeSet<HostId> = others.iter().map(|other| other.host).collect();
    if is_cluster(nodes) {
        return hosts.len();
    }
    let disks = |host: &HostId| others.iter().filter(|other| other.host == *host).count();
    hosts.iter().map(disks).max().unwrap_or(0)
}

fn member(draft: &Draft<'_>, node: NodeId) -> Decision<NodeRecord> {
    Ok(draft.get(&SystemSpace.node(node))?.ok_or(Refusal::NoSuchNode)?)
}

fn node_of_disk(draft: &Draft<'_>, disk: &DiskId) -> Decision<Option<NodeId>> {
    Ok(draft.get(&SystemSpace.node_disk(disk))?)
}

/// Returns the highest node number. Node records are never deleted, so the next number was never used.
fn last_node(draft: &Draft<'_>) -> Decision<Option<NodeId>> {
    Ok(query::last_node(draft.view())?.map(|record| record.node))
}

struct NodeLocation {
    host: HostId,
    zone: String,
}

fn put_new(draft: &mut Draft<'_>, node: NodeId, location: NodeLocation, new: &NewNode) {
    let NodeAddresses { peer, web, s3 } = new.addresses.clone();
    let NodeLocation { host, zone } = location;
    let record = NodeRecord {
        node,
        host,
        disk: new.disk,
        peer_address: peer,
        web_address: web,
        s3_address: s3,
        zone,
        weight: new.weight,
        state: NodeState::Active,
        joined_ms: draft.time_ms,
        release: new.release.clone(),
    };
    draft.put(SystemSpace.node(node), &record);
    draft.put(SystemSpace.node_disk(&new.disk), &node);
}

// Join tokens: each admits one node, until it expires.

/// How long an expired token stays listed, so that an operator can see what became of it.
const EXPIRED_TOKEN_KEPT_MS: u64 = 7 * 24 * 60 * 60 * 1000;

pub(crate) fn create_token(
    draft: &mut Draft<'_>,
    token: TokenId,
    expires_ms: u64,
    zone: Option<&String>,
) -> Decision<Outcome> {
    if draft.exists(&SystemSpace.join_token(token))? {
        return Err(Refusal::TokenExists.into());
    }
    delete_old_tokens(draft)?;
    let created_ms = draft.latest.unix_ms;
    let record = JoinTokenRecord { token, created_ms, expires_ms, zone: zone.cloned(), used_by: None };
    draft.put(SystemSpace.join_token(token), &record);
    Ok(Outcome::Done)
}

pub(crate) fn revoke_token(draft: &mut Draft<'_>, token: TokenId) -> Decision<Outcome> {
    match existing_token(draft, token)?.used_by {
        Some(by) => Err(Refusal::TokenUsed { by }.into()),
        None => {
            draft.delete(SystemSpace.join_token(token));
            Ok(Outcome::Done)
        }
    }
}

pub(crate) fn existing_token(draft: &Draft<'_>, token: TokenId) -> Decision<JoinTokenRecord> {
    Ok(draft.get(&SystemSpace.join_token(token))?.ok_or(Refusal::NoSuchToken)?)
}

/// Marks the token as used by `node`. Refused if the token was used or has expired.
pub(crate) fn consume_token(draft: &mut Draft<'_>, token: JoinTokenRecord, node: NodeId) -> Decision<()> {
    if let Some(by) = token.used_by {
        return Err(Refusal::TokenUsed { by }.into());
    }
    if !draft.is_between(token.created_ms, token.expires_ms) {
        return Err(Refusal::TokenExpired.into());
    }
    draft.put(SystemSpace.join_token(token.token), &JoinTokenRecord { used_by: Some(node), ..token });
    Ok(())
}

fn delete_old_tokens(draft: &mut Draft<'_>) -> Decision<()> {
    let forgotten_before = draft.earliest_ms.saturating_sub(EXPIRED_TOKEN_KEPT_MS);
    for token in query::join_tokens(draft.view())? {
        if token.expires_ms < forgotten_before {
            draft.delete(SystemSpace.join_token(token.token));
        }
    }
    Ok(())
}

pub(crate) fn report_level(draft: &mut Draft<'_>, node: NodeId, newest: Level) -> Decision<Outcome> {
    let member = query::node(draft.view(), node)?.ok_or(Refusal::NoSuchNode)?;
    if member.state == NodeState::Removed {
        return Err(Refusal::NodeRemoved.into());
    }
    let mut levels: LevelsRecord = draft.get(&SystemSpace.levels())?.unwrap_or_default();
    levels.nodes.retain(|(other, _)| *other != node);
    levels.nodes.push((node, newest));
    levels.nodes.sort();
    update_cluster_level(draft, levels)?;
    Ok(Outcome::Done)
}

// The cluster's format level rises when all members can write a newer one (docs/internals/data-layout.md).
// Invariant: the level is raised only if every member has last reported that it can write it, and it is never lowered.

/// Recomputes the cluster's format level after the removal of a member, which may have held the level back.
pub(crate) fn update_level_after_removal(draft: &mut Draft<'_>) -> Decision<()> {
    match draft.get(&SystemSpace.levels())? {
        Some(levels) => update_cluster_level(draft, levels),
        None => Ok(()),
    }
}

fn update_cluster_level(draft: &mut Draft<'_>, mut levels: LevelsRecord) -> Decision<()> {
    let nodes = query::nodes(draft.view())?.into_iter().filter(|record| record.state != NodeState::Removed);
    let members: BTreeSet<NodeId> = nodes.map(|record| record.node).collect();
    levels.nodes.retain(|(node, _)| members.contains(node));
    let common = members.iter().map(|node| levels.newest_level(*node)).min().unwrap_or_default();
    levels.cluster = levels.cluster.max(common);
    draft.put(SystemSpace.levels(), &levels);
    Ok(())
}

pub(crate) fn set_authority(draft: &mut Draft<'_>, authority: &AuthorityRecord) -> Decision<Outcome> {
    if draft.exists(&SystemSpace.authority())? {
        return Err(Refusal::AuthorityExists.into());
    }
    draft.put(SystemSpace.authority(), authority);
    Ok(Outcome::Done)
}
