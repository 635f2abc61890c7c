//! The disks of the cluster, and the tokens with which machines join.

use std::time::{Duration, Instant};

use axum::Json;
use axum::extract::{Path, State};
use bytes::Bytes;
use http::StatusCode;
use onggi_cluster::id::{NodeId, TokenId};
use onggi_cluster::membership::check_zone;
use onggi_cluster::metadata::expiry::LatestTime;
use onggi_cluster::metadata::membership::{GroupRecord, JoinTokenRecord, NodeRecord, NodeState, NodeUpdate};
use onggi_cluster::metadata::volume::domains_missing;
use onggi_cluster::placement::{CopyProgress, GroupProgress, Progress};
use onggi_config::setting::Setting;
use onggi_services::ErrorKind;
use onggi_services::cluster::Layout;
use onggi_web_middleware::routes;

use crate::AdminApi;
use crate::error::{AdminError, Result};
use crate::message::{
    ClusterGroup, ClusterStatus, Copy, CreateToken, CreatedToken, Inventory, InventoryDisk, Moves, Node, Nodes, Token,
    Tokens, UpdateNode,
};
use crate::operations::{Subject, wire};

const WEIGHT_MAX: u32 = 10_000;

const LOST_VOLUMES_WAIT: Duration = Duration::from_secs(15);
const LOST_VOLUMES_POLL: Duration = Duration::from_millis(200);

pub fn subject() -> Subject {
    Subject {
        name: "Disks and join tokens",
        description: "The disks are the members of the cluster. A new machine joins with a token.",
        routes: vec![
            routes!(cluster_status),
            routes!(list_nodes),
            routes!(update_node),
            routes!(get_inventory),
            routes!(list_tokens, create_token),
            routes!(revoke_token),
        ],
    }
}

/// Change, drain or remove a disk
///
/// A disk cannot remove itself, so send a removal to another machine.
#[utoipa::path(
    patch, path = "/nodes/{id}", request_body = UpdateNode,
    params(("id" = u64, Path, description = "The ID of the disk.")), responses((status = 200, body = Node)),
)]
pub async fn update_node(State(api): State<AdminApi>, Path(id): Path<String>, body: Bytes) -> Result<Json<Node>> {
    let id: u64 = id.parse().map_err(|_| AdminError::invalid("a disk ID must be a number".into()))?;
    let UpdateNode { zone, weight, state, whole_host } = wire::parse(&body)?;
    if let Some(zone) = &zone {
        check_zone(zone).map_err(AdminError::invalid)?;
    }
    if weight.is_some_and(|weight| weight > WEIGHT_MAX) {
        return Err(AdminError::invalid(format!("a weight is between 0 and {WEIGHT_MAX}; 100 is normal")));
    }
    let state = state.as_deref().map(parse_state).transpose()?;
    let node = NodeId(id);
    let service = &api.services.cluster;
    let this_node = api.system.node();
    let host = service.node(node).await?.host;
    let removes_itself = node == this_node || (whole_host && service.node(this_node).await?.host == host);
    if state == Some(NodeState::Removed) && removes_itself {
        return Err(AdminError::invalid(
            "a disk does not remove itself: send the request to another machine (--endpoint)".into(),
        ));
    }
    if state == Some(NodeState::Removed) {
        wait_for_lost_volumes(&api, |record| record.node == node || (whole_host && record.host == host)).await?;
    }
    let update = NodeUpdate { zone, weight, state, ..NodeUpdate::default() };
    if whole_host {
        service.update_host(host, update).await?
    } else {
        service.update_node(node, update).await?
    }
    let progress = api.progress().await?;
    let nodes = nodes(&service.layout().await?, &progress, |node| api.system.is_up(node));
    nodes.into_iter().find(|listed| listed.id == id).map(Json).ok_or_else(|| AdminError::not_found("such disk"))
}

/// Waits until no volume lists the nodes that are being removed, so that they can be removed right after the drain.
/// Nodes that are drained and down lose their volumes within seconds, because nothing can be copied from them.
async fn wait_for_lost_volumes(api: &AdminApi, is_leaving: impl Fn(&NodeRecord) -> bool) -> Result<()> {
    let deadline = Instant::now() + LOST_VOLUMES_WAIT;
    while Instant::now() < deadline {
        let layout = api.services.cluster.layout().await?;
        let is_lost = |record: &&NodeRecord| {
            is_leaving(record) && record.state == NodeState::Draining && !api.system.is_up(record.node)
        };
        let lost: Vec<NodeId> = layout.nodes.iter().filter(is_lost).map(|record| record.node).collect();
        if !layout.volumes.iter().any(|volume| volume.nodes().any(|node| lost.contains(&node))) {
            break;
        }
        tokio::time::sleep(LOST_VOLUMES_POLL).await;
    }
    Ok(())
}

fn parse_state(text: &str) -> Result<NodeState> {
    match text {
        "active" => Ok(NodeState::Active),
        "draining" => Ok(NodeState::Draining),
        "removed" => Ok(NodeState::Removed),
        _ => Err(AdminError::invalid("the state must be `active`, `draining` or `removed`".into())),
    }
}

/// List disks
#[utoipa::path(get, path = "/nodes", responses((status = 200, body = Nodes)))]
pub async fn list_nodes(State(api): State<AdminApi>) -> Result<Json<Nodes>> {
    let layout = api.services.cluster.layout().await?;
    let progress = api.progress().await?;
    Ok(Json(Nodes { nodes: nodes(&layout, &progress, |node| api.system.is_up(node)) }))
}

/// List the sizes of the disks, and the settings that decide how data is placed
#[utoipa::path(get, path = "/inventory", responses((status = 200, body = Inventory)))]
pub async fn get_inventory(State(api): State<AdminApi>) -> Result<Json<Inventory>> {
    let inventory = api.system.inventory().ok_or_else(|| AdminError::unavailable("no disk is in service"))?;
    let disks = inventory.disks.into_iter().map(|disk| InventoryDisk {
        id: disk.node.0,
        host: disk.host.0,
        zone: disk.zone,
        kind: disk.kind.name().to_owned(),
        bytes: disk.bytes,
    });
    Ok(Json(Inventory {
        disks: disks.collect(),
        stored_bytes: inventory.stored_bytes,
        code: inventory.options.code.text(),
        failures_to_tolerate: inventory.options.tolerance.text(),
        repair_bytes_per_second: inventory.options.repair_bytes_per_second,
        spans_hosts: inventory.spans_hosts,
    }))
}

const LIFETIME_DEFAULT: Duration = Duration::from_secs(60 * 60);

/// Anyone who finds a token can join the cluster with it, so its lifetime is limited.
const LIFETIME_MAX: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Create a join token
#[utoipa::path(post, path = "/tokens", request_body = CreateToken, responses((status = 200, body = CreatedToken)))]
pub async fn create_token(State(api): State<AdminApi>, body: Bytes) -> Result<Json<CreatedToken>> {
    let CreateToken { lifetime_seconds, zone } = wire::parse(&body)?;
    let lifetime = lifetime_seconds.map_or(LIFETIME_DEFAULT, Duration::from_secs);
    if lifetime.is_zero() || lifetime > LIFETIME_MAX {
        return Err(AdminError::invalid(
            "the lifetime of a join token must be at least a second and at most 7 days".into(),
        ));
    }
    if let Some(zone) = &zone {
        check_zone(zone).map_err(AdminError::invalid)?;
    }
    let service = &api.services.cluster;
    let join = service.node(api.system.node()).await?.peer_address;
    let invitation = service.invite(lifetime, zone.clone()).await?;
    Ok(Json(CreatedToken {
        id: invitation.token.token.to_string(),
        token: invitation.token.to_text(),
        expires_ms: invitation.expires_ms,
        zone,
        join,
    }))
}

/// List join tokens
#[utoipa::path(get, path = "/tokens", responses((status = 200, body = Tokens)))]
pub async fn list_tokens(State(api): State<AdminApi>) -> Result<Json<Tokens>> {
    let now = api.services.accounts.latest_time();
    let records = api.services.cluster.join_tokens().await?;
    Ok(Json(Tokens { tokens: records.into_iter().map(|record| token(record, now)).collect() }))
}

fn token(record: JoinTokenRecord, now: LatestTime) -> Token {
    let state = match record.used_by {
        Some(_) => "used",
        None if !now.is_between(record.created_ms, record.expires_ms) => "expired",
        None => "unused",
    };
    Token {
        id: record.token.to_string(),
        state: state.to_string(),
        created_ms: record.created_ms,
        expires_ms: record.expires_ms,
        zone: record.zone,
        used_by: record.used_by.map(|node| node.0),
    }
}

/// Revoke a join token
#[utoipa::path(
    delete, path = "/tokens/{id}", params(("id" = String, Path, description = "The ID of the token.")),
    responses((status = 204)),
)]
pub async fn revoke_token(State(api): State<AdminApi>, Path(id): Path<String>) -> Result<StatusCode> {
    let token = TokenId::parse(&id).ok_or_else(|| {
        AdminError::invalid("a token ID must have 32 hex digits: run `onggi admin token list` to see all tokens".into())
    })?;
    api.services.cluster.revoke_token(token).await?;
    Ok(StatusCode::NO_CONTENT)
}

// Converts records of nodes and groups to messages for operators.

pub fn nodes(layout: &Layout, progress: &Progress, is_up: impl Fn(NodeId) -> bool) -> Vec<Node> {
    layout.nodes.iter().map(|record| node(record, layout, progress, is_up(record.node))).collect()
}

pub fn status(layout: &Layout, progress: &Progress, is_up: impl Fn(NodeId) -> bool) -> ClusterStatus {
    let groups: Vec<_> = layout.groups.iter().map(|record| group(record, progress, &is_up)).collect();
    let moves = Moves {
        groups_left: progress.groups.len() as u64,
        volumes_left: layout.volumes.iter().filter(|volume| !volume.is_settled()).count() as u64,
        disks_missing: domains_missing(&layout.nodes, &layout.volumes, &is_up),
        bytes_left: progress.groups.iter().map(GroupProgress::bytes_left).sum(),
        seconds_left: progress.seconds_left,
        bytes: progress.groups.iter().map(GroupProgress::bytes).sum(),
        bytes_per_second: progress.bytes_per_second,
    };
    let problems = Vec::new();
    let outdated = false;
    ClusterStatus {
        name: layout.name.clone(),
        problems,
        outdated,
        nodes: nodes(layout, progress, is_up),
        groups,
        moves,
    }
}

fn node(record: &NodeRecord, layout: &Layout, progress: &Progress, is_up: bool) -> Node {
    let held = layout.groups.iter().filter(|group| group.voters.contains(&record.node)).count() as u64;
    let copies = progress.groups.iter().flat_map(|group| &group.copies);
    let incoming: Vec<_> = copies.filter(|copy| copy.node == record.node).collect();
    let outgoing: Vec<_> = progress.groups.iter().filter(|group| group.leaving.contains(&record.node)).collect();
    let state = match record.state {
        NodeState::Active => "active",
        NodeState::Draining => "draining",
        NodeState::Removed => "removed",
    };
    Node {
        id: record.node.0,
        host: record.host.0,
        state: state.to_string(),
        up: is_up && record.state != NodeState::Removed,
        zone: record.zone.clone(),
        weight: record.weight,
        release: record.release.clone(),
        clock_ahead_ms: None,
        peer_address: record.peer_address.clone(),
        web_address: record.web_address.clone(),
        s3_address: record.s3_address.clone(),
        drive: hex::encode(record.disk),
        joined_ms: record.joined_ms,
        groups: held,
        volumes: layout.volumes.iter().filter(|volume| volume.nodes().any(|node| node == record.node)).count() as u64,
        groups_to_come: incoming.len() as u64,
        groups_to_go: outgoing.len() as u64,
        bytes_to_come: incoming.iter().map(|copy| copy.bytes_left).sum(),
        bytes_to_go: outgoing.iter().map(|group| group.bytes_left()).sum(),
    }
}

fn group(record: &GroupRecord, progress: &Progress, is_up: impl Fn(NodeId) -> bool) -> ClusterGroup {
    let numbers = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
    let up = record.voters.iter().filter(|node| is_up(**node)).count();
    let copies = progress.groups.iter().filter(|group| group.group == record.group).flat_map(|group| &group.copies);
    let copy = |copy: &CopyProgress| Copy { node: copy.node.0, bytes: copy.bytes, bytes_left: copy.bytes_left };
    ClusterGroup {
        id: record.group.0,
        voters: numbers(&record.voters),
        target: numbers(&record.target),
        moving: !record.is_settled(),
        up: up as u64,
        available: 2 * up > record.voters.len(),
        copies: copies.map(copy).collect(),
    }
}

/// Get the state of the cluster
#[utoipa::path(get, path = "/cluster", operation_id = "get_cluster", responses((status = 200, body = ClusterStatus)))]
pub async fn cluster_status(State(api): State<AdminApi>) -> Result<Json<ClusterStatus>> {
    let cluster = &api.services.cluster;
    let current = if api.system.is_cut_off() { None } else { Some(cluster.layout().await) };
    let (layout, outdated) = match current {
        Some(Ok(layout)) => (layout, false),
        Some(Err(error)) if error.kind() != ErrorKind::Unavailable => return Err(error.into()),
        _ => (cluster.layout_from_local_copy().await?, true),
    };
    let progress = if outdated { Progress::default() } else { api.progress().await? };
    let mut status = status(&layout, &progress, |node| api.system.is_up(node));
    status.nodes.iter_mut().for_each(|node| node.clock_ahead_ms = api.system.clock_ahead_ms(NodeId(node.id)));
    Ok(Json(ClusterStatus { problems: api.system.problems(), outdated, ..status }))
}

#[cfg(test)]
mod tests {
    use onggi_cluster::id::{GroupId, HostId, NodeId};
    use onggi_cluster::metadata::membership::{GroupRecord, NodeRecord, NodeState};
    use onggi_cluster::placement::{CopyProgress, GroupProgress, Progress};

    use crate::message::{Copy, Moves};
    use crate::operations::nodes::{nodes, status};
    use onggi_services::cluster::Layout;

    fn layout() -> Layout {
        let record = |node: u64, state| NodeRecord {
            node: NodeId(node),
            host: HostId(node),
            disk: [node as u8; 16],
            peer_address: "p:1".to_owned(),
            web_address: "w:1".to_owned(),
            s3_address: "s:1".to_owned(),
            zone: String::new(),
            weight: 100,
            state,
            joined_ms: 1,
            release: "1".to_owned(),
        };
        let group = |group, voters: &[u64], target: &[u64]| {
            let nodes = |numbers: &[u64]| numbers.iter().copied().map(NodeId).collect();
            GroupRecord { target: nodes(target), step: 1, ..GroupRecord::settled(GroupId(group), nodes(voters)) }
        };
        Layout {
            name: "jar".to_owned(),
            nodes: vec![
                record(1, NodeState::Active),
                record(2, NodeState::Active),
                record(3, NodeState::Draining),
                record(4, NodeState::Removed),
            ],
            groups: vec![group(0, &[1, 2, 3], &[1, 2, 3]), group(1, &[1, 3], &[1, 2])],
            volumes: Vec::new(),
        }
    }

    fn progress() -> Progress {
        let copies = vec![CopyProgress { node: NodeId(2), bytes: Some(100), bytes_left: Some(30) }];
        let groups = vec![GroupProgress { group: GroupId(1), copies, leaving: vec![NodeId(3)] }];
        Progress { groups, bytes_per_second: 10, seconds_left: Some(3) }
    }

    #[test]
    fn copies_are_counted_by_current_and_target_placement() {
        let nodes = nodes(&layout(), &progress(), |_| true);
        let counts: Vec<_> =
            nodes.iter().map(|node| (node.id, node.groups, node.groups_to_come, node.groups_to_go, node.up)).collect();
        assert_eq!(counts, [(1, 2, 0, 0, true), (2, 1, 1, 0, true), (3, 2, 0, 1, true), (4, 0, 0, 0, false)]);
        let bytes: Vec<_> = nodes.iter().map(|node| (node.bytes_to_come, node.bytes_to_go)).collect();
        assert_eq!(bytes, [(Some(0), Some(0)), (Some(30), Some(0)), (Some(0), Some(30)), (Some(0), Some(0))]);
    }

    #[test]
    fn a_group_without_a_majority_is_not_available() {
        let listed = status(&layout(), &progress(), |node| node != NodeId(3));
        let groups: Vec<_> = listed.groups.iter().map(|group| (group.up, group.available, group.moving)).collect();
        assert_eq!(groups, [(2, true, false), (1, false, true)]);
        let groups_left = 1;
        let bytes_left = Some(30);
        let seconds_left = Some(3);
        assert_eq!(
            listed.moves,
            Moves { groups_left, bytes_left, seconds_left, bytes: Some(100), bytes_per_second: 10, ..Moves::default() }
        );
        assert_eq!(listed.groups[1].copies, [Copy { node: 2, bytes: Some(100), bytes_left: Some(30) }]);
        let still = Progress { seconds_left: Some(0), ..Progress::default() };
        assert_eq!(status(&layout(), &still, |_| true).moves.bytes_left, Some(0));
    }
}
