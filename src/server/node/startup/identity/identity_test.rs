//! Tests the identity of a data directory after a clean start, a crash, the loss of a file and a mistake.

use std::os::unix::fs::PermissionsExt;

use onggi_cluster::id::{ClusterId, DiskId, HostId};
use onggi_cluster::metadata::membership::{NodeRecord, NodeState};

use super::*;

const CLUSTER: ClusterId = [0xC1; 16];
const NOW_MS: u64 = 1_790_000_000_000;

fn no_records() -> MembershipRecords {
    MembershipRecords { master_keys: None, authority: None, node: None, nodes: Vec::new() }
}

fn run(data_dir: &Path, disk: DiskId, recorded: MembershipRecords, now_ms: u64) -> Result<EstablishedIdentity, String> {
    run_in(CLUSTER, data_dir, disk, recorded, now_ms)
}

fn run_in(
    cluster: ClusterId,
    data_dir: &Path,
    disk: DiskId,
    recorded: MembershipRecords,
    now_ms: u64,
) -> Result<EstablishedIdentity, String> {
    let identity = disk::Identity { disk, cluster };
    let disk = OpenDisk { identity: &identity, recorded, master_key: &MasterKeys::from(&[7; 32]), now_ms };
    establish(data_dir, &disk).map_err(|error| format!("{error:#}"))
}

#[test]
fn a_founder_keeps_its_identity() {
    let directory = tempfile::tempdir().unwrap();
    let first = run(directory.path(), [1; 16], no_records(), NOW_MS).unwrap();
    assert_eq!(first.identity.node, NodeId(1));
    let again = run(directory.path(), [1; 16], no_records(), NOW_MS + 1).unwrap();
    assert_eq!(again.identity.credentials, first.identity.credentials);
    assert_eq!(again.founding_authority, first.founding_authority);
    for file in std::fs::read_dir(directory.path().join("peer")).unwrap() {
        let file = file.unwrap();
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600, "{:?}", file.path());
    }
}

#[test]
fn an_interrupted_bootstrap_resumes_with_the_same_authority() {
    let directory = tempfile::tempdir().unwrap();
    let first = run(directory.path(), [1; 16], no_records(), NOW_MS).unwrap();
    std::fs::remove_file(directory.path().join("peer/node.json")).unwrap();
    let again = run(directory.path(), [1; 16], no_records(), NOW_MS).unwrap();
    assert_eq!(again.founding_authority, first.founding_authority);
    assert_eq!(again.identity.credentials.key, first.identity.credentials.key);
}

#[test]
fn a_certificate_is_renewed_after_two_thirds_of_its_life() {
    let directory = tempfile::tempdir().unwrap();
    let first = run(directory.path(), [1; 16], no_records(), NOW_MS).unwrap();
    let recorded = || MembershipRecords { authority: first.founding_authority.clone(), ..no_records() };
    let certificate_at = |days: u64| {
        let now_ms = NOW_MS + days * 24 * 60 * 60 * 1000;
        run(directory.path(), [1; 16], recorded(), now_ms).unwrap().identity.credentials.certificate
    };
    assert_eq!(certificate_at(240), first.identity.credentials.certificate);
    let renewed = certificate_at(250);
    assert_ne!(renewed, first.identity.credentials.certificate);
    assert_eq!(certificate_at(250 + 240), renewed, "counted from the renewal");
}

#[test]
fn lost_files_are_made_again_from_the_records() {
    let directory = tempfile::tempdir().unwrap();
    let authority = run(directory.path(), [1; 16], no_records(), NOW_MS).unwrap().founding_authority;
    std::fs::remove_dir_all(directory.path().join("peer")).unwrap();
    let nodes = vec![node(1, [9; 16], NodeState::Removed), node(5, [1; 16], NodeState::Active)];
    let recorded =
        MembershipRecords { master_keys: None, authority: authority.clone(), node: Some(nodes[1].clone()), nodes };
    let again = run(directory.path(), [1; 16], recorded, NOW_MS).unwrap();
    assert_eq!((again.identity.node, again.founding_authority), (NodeId(5), None));
    assert_eq!(again.peers.into_keys().collect::<Vec<_>>(), [NodeId(5)]);
    assert_eq!(again.identity.credentials.authority, authority.unwrap().certificate);
}

fn node(node: u64, disk: DiskId, state: NodeState) -> NodeRecord {
    NodeRecord {
        node: NodeId(node),
        host: HostId(node),
        disk,
        peer_address: format!("n{node}:1"),
        web_address: "a:2".to_owned(),
        s3_address: "a:3".to_owned(),
        zone: String::new(),
        weight: 100,
        state,
        joined_ms: 1,
        release: "1".to_owned(),
    }
}

/// The file is written at every change, while the records may be as old as the last flush. The records are therefore
/// used only for nodes that have joined after those in the file.
#[test]
fn peers_are_known_before_the_records_have_arrived() {
    let directory = tempfile::tempdir().unwrap();
    run(directory.path(), [1; 16], no_records(), NOW_MS).unwrap();
    let told = [node(2, [2; 16], NodeState::Active), node(3, [3; 16], NodeState::Active)];
    PeerFiles::new(directory.path()).save_nodes(peer_entries(&told)).unwrap();
    let before = NodeRecord { peer_address: "before:1".to_owned(), ..node(2, [2; 16], NodeState::Active) };
    let recorded = MembershipRecords { nodes: vec![before, node(4, [4; 16], NodeState::Active)], ..no_records() };
    let peers = run(directory.path(), [1; 16], recorded, NOW_MS).unwrap().peers;
    let shown: Vec<_> = peers.iter().map(|(node, entry)| format!("{} {}", node.0, entry.address)).collect();
    assert_eq!(shown, ["2 n2:1", "3 n3:1", "4 n4:1"]);
}

#[test]
fn old_records_do_not_bring_back_a_removed_peer() {
    let directory = tempfile::tempdir().unwrap();
    run(directory.path(), [1; 16], no_records(), NOW_MS).unwrap();
    PeerFiles::new(directory.path()).save_nodes(peer_entries(&[node(3, [3; 16], NodeState::Active)])).unwrap();
    let recorded = MembershipRecords { nodes: vec![node(2, [2; 16], NodeState::Active)], ..no_records() };
    let peers = run(directory.path(), [1; 16], recorded, NOW_MS).unwrap().peers;
    assert_eq!(peers.into_keys().collect::<Vec<_>>(), [NodeId(3)]);
}

#[test]
fn a_refused_start_gives_the_reason() {
    let directory = tempfile::tempdir().unwrap();
    let data_dir = directory.path();
    run(data_dir, [1; 16], no_records(), NOW_MS).unwrap();
    let refused = |disk, recorded| run(data_dir, disk, recorded, NOW_MS).err().unwrap();
    let gone = node(1, [1; 16], NodeState::Removed);
    let removed = refused([1; 16], MembershipRecords { node: Some(gone.clone()), nodes: vec![gone], ..no_records() });
    assert!(removed.contains("disk 1 was removed"), "{removed}");
    let wiped = refused([2; 16], no_records());
    assert!(wiped.contains("has the identity of disk 1 but not its data"), "{wiped}");
    // At its first start, a new disk gets a new cluster id, to which no node belongs yet.
    let of_another = |recorded| run_in([0xC2; 16], data_dir, [2; 16], recorded, NOW_MS).err().unwrap();
    let new_disk = of_another(no_records());
    assert!(new_disk.contains("this disk is empty") && new_disk.contains("drain and remove disk 1"), "{new_disk}");
    let mixed = of_another(MembershipRecords { nodes: vec![node(1, [2; 16], NodeState::Active)], ..no_records() });
    assert!(mixed.contains("mixes two clusters"), "{mixed}");
    std::fs::set_permissions(data_dir.join("peer/node-key.pem"), PermissionsExt::from_mode(0o644)).unwrap();
    let open = refused([1; 16], no_records());
    assert!(open.contains("chmod 600"), "{open}");
    std::fs::remove_file(data_dir.join("peer/node-key.pem")).unwrap();
    let lost = refused([1; 16], no_records());
    assert!(lost.contains("node-key.pem is missing"), "{lost}");

    std::fs::remove_dir_all(data_dir.join("peer")).unwrap();
    let stranger =
        refused([1; 16], MembershipRecords { nodes: vec![node(2, [2; 16], NodeState::Active)], ..no_records() });
    assert!(stranger.contains("of which it is not a member"), "{stranger}");
    PeerFiles::new(data_dir).begin_join(&CLUSTER).unwrap();
    let unfinished = refused([1; 16], no_records());
    assert!(unfinished.contains("a join was begun"), "{unfinished}");
}
