//! Classifies the data directories of this process before any of them is changed.
//!
//! This module refuses what would mix data: a directory that is given twice, or that belongs to another host or
//! cluster. An empty directory in place of a known disk is left alone. `identity` and `join` turn a directory into a
//! node.
//!
//! Invariant: an empty directory is accepted as a new disk only if this host had no disk there, or that disk's node was
//! removed. Data without a node identity is accepted only in the first directory, and only if no other directory is a
//! node.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use onggi_cluster::id::{ClusterId, DiskId, HostId, NodeId};
use onggi_cluster::metadata::membership::disk_kind::DiskKind;
use onggi_config::private_file;
use serde::{Deserialize, Serialize};

use crate::disks::roster::idle::IdleReason;
use crate::recovery::spare_copies;
use crate::startup::identity::PeerFiles;
use crate::startup::mounts::Mounts;

#[derive(Debug, Default, PartialEq)]
pub struct Directories {
    /// Directories that are members of a cluster, in the order given.
    pub members: Vec<PathBuf>,
    /// Directories that become disks of this host. If there are no members, the first one creates a cluster or joins
    /// one.
    pub new: Vec<PathBuf>,
    /// Directories that cannot be used, each with the reason. At least one directory is always usable.
    pub failed: Vec<(PathBuf, IdleReason)>,
    /// The directories in `failed` that are empty, each with the node that it used to hold. The cluster may have
    /// removed these nodes since.
    pub emptied: Vec<(PathBuf, NodeId)>,
    /// The host that the members belong to. `None` if there are no members.
    pub host: Option<HostId>,
    pub disks: Vec<KnownDisk>,
    /// Nodes whose disk the operator has declared lost, now or earlier.
    pub declared_lost: BTreeSet<NodeId>,
}

struct Member {
    node: NodeId,
    disk: DiskId,
    cluster: ClusterId,
    host: HostId,
    known_disks: Vec<KnownDisk>,
    declared_lost: Vec<u64>,
}

enum Kind {
    Member(Member),
    /// A join to this cluster was begun.
    JoinBegun(ClusterId),
    /// Data without an identity: the first start was interrupted, or the identity files are lost.
    DataWithoutIdentity,
    Empty,
}

/// Classifies the directories in `given`. `replaced` lists the directories whose disk is lost, so that their present
/// content counts as a new disk. A lost disk may also be named by its last directory, if that directory is no longer
/// given.
pub fn classify(given: &[PathBuf], replaced: &[PathBuf]) -> Result<Directories> {
    let all = absolute(given)?;
    let replaced = absolute(replaced)?;
    refuse_duplicates(&all)?;
    let mut classified = Directories::default();
    let mut members: Vec<(PathBuf, Member)> = Vec::new();
    let mut others = Vec::new();
    for path in all.iter().cloned() {
        match inspect(&path) {
            Ok(Kind::Member(member)) => members.push((path, member)),
            Ok(kind) => others.push((path, kind)),
            Err(error) => classified.failed.push((path, IdleReason::from(&error))),
        }
    }
    refuse_mixed_clusters(&members)?;
    let vacant = others.iter().map(|(path, _)| path).chain(classified.failed.iter().map(|(path, _)| path));
    classified.declared_lost =
        members.iter().flat_map(|(_, member)| &member.declared_lost).copied().map(NodeId).collect();
    let known = locate(&members, vacant.cloned().collect(), &replaced, &classified.declared_lost)?;
    let cluster = members.first().map(|(_, member)| member.cluster);
    for path in replaced.iter().filter(|path| !all.contains(path)) {
        match known.get(path) {
            Some(disk) => drop(classified.declared_lost.insert(NodeId(disk.node))),
            None => {
                tracing::warn!(disk = %path.display(), "`--replace-drive` names no disk of this machine, and has no effect")
            }
        }
    }
    for (path, kind) in others {
        match known.get(&path) {
            Some(disk) if replaced.contains(&path) => drop(classified.declared_lost.insert(NodeId(disk.node))),
            Some(disk) => {
                classified.failed.push((path.clone(), IdleReason::new(missing_disk_message(&path, disk))));
                if matches!(kind, Kind::Empty) {
                    classified.emptied.push((path, NodeId(disk.node)));
                }
                continue;
            }
            None => {}
        }
        let is_first = members.is_empty() && classified.new.is_empty();
        match kind {
            Kind::JoinBegun(join_cluster) if !is_first && cluster != Some(join_cluster) => {
                bail!("a join to another cluster was begun in {}: use an empty directory", path.display())
            }
            Kind::DataWithoutIdentity if !is_first => bail!(
                "{} holds the data of another store, which cannot be added to this machine: use an empty directory",
                path.display()
            ),
            _ => classified.new.push(path),
        }
    }
    if members.is_empty()
        && let Some((path, idle)) = classified.failed.first()
    {
        bail!("{}: {}", path.display(), idle.message);
    }
    warn_of_former_disks(&members);
    classified.host = members.first().map(|(_, member)| member.host);
    classified.disks = known.into_values().collect();
    classified.members = members.into_iter().map(|(path, _)| path).collect();
    Ok(classified)
}

impl Directories {
    /// Leaves out new directories whose disk is not mounted, unless they are in `replaced`. Fails instead if no
    /// directory is a member, because a new store would then be created on the system disk.
    pub fn leave_out_unmounted(&mut self, mounts: &Mounts, replaced: &[PathBuf]) -> Result<()> {
        let replaced = absolute(replaced)?;
        for path in std::mem::take(&mut self.new) {
            let is_empty = |_: &PathBuf| !replaced.contains(&path) && matches!(inspect(&path), Ok(Kind::Empty));
            let Some(point) = mounts.missing_above(&path).filter(is_empty) else {
                self.new.push(path);
                continue;
            };
            let message = format!(
                "it is empty, and no disk is mounted at {}: mount it. To use the directory as it is, start once with \
                 `--replace-drive {}`",
                point.display(),
                path.display()
            );
            ensure!(!self.members.is_empty(), "{}: {message}", path.display());
            self.failed.push((path, IdleReason::new(message)));
        }
        Ok(())
    }

    /// Returns the number of SSDs and metadata disks, including those that are yet to be added.
    pub fn fast_disks(&self, kind_of: impl Fn(&Path) -> DiskKind) -> usize {
        let all = self.members.iter().chain(&self.new).chain(self.emptied.iter().map(|(path, _)| path));
        all.filter(|path| matches!(kind_of(path), DiskKind::Ssd | DiskKind::Metadata)).count()
    }

    /// Sorts the new directories so that hard disks are added first. Disks are added one by one, and SSDs count as
    /// failure domains while they outnumber the hard disks. The erasure code and the number of failures to tolerate
    /// that result from such a moment would persist. The directory that creates the host stays first.
    pub fn put_hard_disks_first(&mut self, kind_of: impl Fn(&Path) -> DiskKind) {
        let Some(added) = self.new.get_mut(usize::from(self.members.is_empty())..) else { return };
        added.sort_by_cached_key(|path| match kind_of(path) {
            DiskKind::Hdd => 0,
            DiskKind::Unknown => 1,
            DiskKind::Ssd | DiskKind::Metadata => 2,
        });
    }
}

/// Returns the disks of the host by their directories. A disk that is present is recognized by its identity.
///
/// A missing disk is expected in one of the `vacant` directories, which hold no member. That is its own directory if it
/// is still given, or another directory if disks have changed places or the operator has named it in `replaced`.
/// Otherwise the disk keeps its last directory.
fn locate(
    members: &[(PathBuf, Member)],
    mut vacant: Vec<PathBuf>,
    replaced: &[PathBuf],
    declared_lost: &BTreeSet<NodeId>,
) -> Result<BTreeMap<PathBuf, KnownDisk>> {
    let listed = members.iter().flat_map(|(_, member)| &member.known_disks);
    let previous: BTreeMap<PathBuf, &KnownDisk> = listed.map(|disk| (PathBuf::from(&disk.path), disk)).collect();
    let mut located = BTreeMap::new();
    let mut have_moved = false;
    for (path, member) in members.iter().filter(|(_, member)| previous.values().any(|disk| disk.node == member.node.0))
    {
        have_moved |= previous.get(path).is_none_or(|disk| disk.node != member.node.0);
        located.insert(path.clone(), KnownDisk::new(member.node, member.disk, path));
    }
    // A disk that was absent while disks changed places still lists the other disks at their former directories.
    let mut missing: Vec<(&PathBuf, &KnownDisk)> = previous.iter().map(|(path, disk)| (path, *disk)).collect();
    missing.retain(|(_, disk)| members.iter().all(|(_, member)| member.node.0 != disk.node));
    missing.sort_by_key(|(path, disk)| (disk.node, !vacant.contains(path)));
    missing.dedup_by_key(|(_, disk)| disk.node);

    let is_in_place = |(path, disk): &(&PathBuf, &KnownDisk)| {
        let is_settled = replaced.contains(path) || declared_lost.contains(&NodeId(disk.node));
        vacant.contains(path) || is_settled && !located.contains_key(*path)
    };
    let (in_place, mut displaced): (Vec<_>, Vec<_>) = missing.into_iter().partition(is_in_place);
    located.extend(in_place.into_iter().map(|(path, disk)| (path.clone(), disk.clone())));
    // A missing disk whose directory another disk has taken cannot keep that directory, so it is placed first.
    displaced.sort_by_key(|(path, _)| !located.contains_key(*path));
    let is_taken = displaced.first().is_some_and(|(path, _)| located.contains_key(*path));
    vacant.retain(|path| !located.contains_key(path) && (have_moved || is_taken || replaced.contains(path)));
    // Directories that a disk has left are preferred, because the other vacant directories may be new disks.
    vacant.sort_by_key(|path| (!previous.contains_key(path), !replaced.contains(path)));
    let replaced_count = vacant.iter().filter(|path| replaced.contains(path)).count();
    if (1..displaced.len()).contains(&replaced_count) {
        let missing: Vec<String> =
            displaced.iter().map(|(_, disk)| format!("disk {} at {}", disk.node, disk.path)).collect();
        bail!(
            "several disks are missing, so it is unclear which one `--replace-drive` means: {}. Mount those that still \
             work, or name the lost one by its last directory",
            missing.join(", ")
        );
    }
    let mut vacant = vacant.into_iter();
    for (last, disk) in displaced {
        let unused = || [last].into_iter().chain(previous.keys()).find(|path| !located.contains_key(*path)).cloned();
        if let Some(path) = vacant.next().or_else(unused) {
            located.insert(path.clone(), KnownDisk { path: path.display().to_string(), ..disk.clone() });
        }
    }
    Ok(located)
}

pub fn absolute(paths: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let absolute = |path: &PathBuf| std::path::absolute(path).with_context(|| format!("find {}", path.display()));
    paths.iter().map(absolute).collect()
}

fn inspect(data_dir: &Path) -> Result<Kind> {
    let files = PeerFiles::new(data_dir);
    if let Some(stored) = files.load()? {
        let identity = stored.identity;
        let file = HostFile::load(data_dir)?;
        let host = file.as_ref().map_or(HostId::from_first_node(identity.node), HostFile::host);
        let (known_disks, declared_lost) = file.map(|file| (file.disks, file.declared_lost)).unwrap_or_default();
        let node = identity.node;
        let disk = identity.disk;
        let cluster = identity.cluster;
        return Ok(Kind::Member(Member { node, disk, cluster, host, known_disks, declared_lost }));
    }
    if let Some(cluster) = files.join_begun()? {
        return Ok(Kind::JoinBegun(cluster));
    }
    let mut in_use = false;
    for name in ["drive.json", "rocks", "extents"] {
        let path = data_dir.join(name);
        in_use |= path.try_exists().with_context(|| format!("look for {}", path.display()))?;
    }
    Ok(if in_use { Kind::DataWithoutIdentity } else { Kind::Empty })
}

fn refuse_duplicates(all: &[PathBuf]) -> Result<()> {
    // Resolve symbolic links if the path exists.
    let real = |path: &PathBuf| path.canonicalize().unwrap_or_else(|_| path.clone());
    for (index, one) in all.iter().enumerate() {
        for other in &all[index + 1..] {
            ensure!(
                !real(one).starts_with(real(other)) && !real(other).starts_with(real(one)),
                "the data directories {} and {} are the same, or one is in the other",
                one.display(),
                other.display()
            );
        }
    }
    Ok(())
}

fn refuse_mixed_clusters(members: &[(PathBuf, Member)]) -> Result<()> {
    // The cluster and host that most disks belong to are taken as the right ones.
    let count_same_host = |member: &Member| {
        members.iter().filter(|(_, other)| (other.cluster, other.host) == (member.cluster, member.host)).count()
    };
    let Some((first_path, first)) = members.iter().rev().max_by_key(|(_, member)| count_same_host(member)) else {
        return Ok(());
    };
    for (index, (path, member)) in members.iter().enumerate() {
        let path = path.display();
        let first_path = first_path.display();
        ensure!(
            member.cluster == first.cluster,
            "{path} belongs to another cluster than {first_path}: unmount it, or leave it out"
        );
        let duplicate =
            members[..index].iter().find(|(_, other)| other.node == member.node || other.disk == member.disk);
        if let Some((other, _)) = duplicate {
            bail!(
                "{path} and {} are both disk {}: one is a copy. Unmount the copy, or leave it out",
                other.display(),
                member.node.0
            );
        }
        ensure!(
            member.host == first.host,
            "{path} is a disk of machine {} and {first_path} of machine {}: a disk cannot move to another machine",
            member.host.0,
            first.host.0
        );
    }
    Ok(())
}

/// Warns if a disk that was replaced long ago is mounted again, in the place of its successor.
fn warn_of_former_disks(members: &[(PathBuf, Member)]) {
    for (path, member) in members {
        let listed = || members.iter().filter(|(other, _)| other != path).flat_map(|(_, other)| &other.known_disks);
        let is_present = |disk: &KnownDisk| members.iter().any(|(_, member)| member.node.0 == disk.node);
        if !listed().any(|disk| disk.node == member.node.0)
            && let Some(expected) =
                listed().find(|disk| Path::new(&disk.path) == path && disk.node > member.node.0 && !is_present(disk))
        {
            let disk = path.display();
            let node = member.node.0;
            let successor = expected.node;
            tracing::warn!(%disk, node, successor, "this disk was replaced: mount its successor. Emptying it and using `--replace-drive` instead LOSES any write that only the successor has");
        }
    }
}

/// Returns the message for a known disk whose directory is empty. A disk that is not mounted looks like an empty, new
/// disk.
fn missing_disk_message(path: &Path, disk: &KnownDisk) -> String {
    format!(
        "it was disk {} and is empty: is the disk mounted? If it is lost for good, start with \
         `--replace-drive {}` to use what is there as a new disk. That LOSES any write that only the old disk has",
        disk.node,
        path.display()
    )
}

// The host file `<data-dir>/peer/host.json` lists the disks of a process and their directories, and is the same on
// every disk. It distinguishes a disk that is not mounted from a new, empty directory.

const FORMAT: u32 = 1;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HostFile {
    format: u32,
    host: u64,
    #[serde(rename = "drives")]
    pub disks: Vec<KnownDisk>,
    /// Nodes whose disk was declared lost with `--replace-drive`, until they are removed from the cluster.
    #[serde(rename = "given_up", default, skip_serializing_if = "Vec::is_empty")]
    declared_lost: Vec<u64>,
}

/// A disk of the host. It is listed until its node is removed from the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KnownDisk {
    pub node: u64,
    #[serde(rename = "drive")]
    disk: String,
    pub path: String,
}

impl HostFile {
    pub fn new(host: HostId, disks: Vec<KnownDisk>, declared_lost: impl Iterator<Item = NodeId>) -> Self {
        Self { format: FORMAT, host: host.0, disks, declared_lost: declared_lost.map(|node| node.0).collect() }
    }

    pub fn host(&self) -> HostId {
        HostId(self.host)
    }

    /// Returns `None` if the directory was never used, or if the file could not be written at its first start.
    pub fn load(data_dir: &Path) -> Result<Option<Self>> {
        let path = path(data_dir);
        let text = private_file::read(&path).with_context(|| format!("read {}", path.display()))?;
        let Some(text) = text else { return Ok(None) };
        let file: Self = serde_json::from_str(&text).with_context(|| format!("{} is damaged", path.display()))?;
        ensure!(file.format == FORMAT, "{} was written by another release", path.display());
        Ok(Some(file))
    }

    pub fn save(&self, data_dir: &Path) -> Result<()> {
        let path = path(data_dir);
        let text = serde_json::to_string_pretty(self)? + "\n";
        spare_copies::write(data_dir, "peer/host.json", &text).with_context(|| format!("write {}", path.display()))
    }
}

/// Returns whether the directory belongs to a disk that its own host file does not list, as after its removal.
pub fn is_former_disk(data_dir: &Path) -> bool {
    matches!(inspect(data_dir), Ok(Kind::Member(member)) if member.known_disks.iter().all(|disk| disk.node != member.node.0))
}

impl KnownDisk {
    pub fn new(node: NodeId, disk: DiskId, data_dir: &Path) -> Self {
        Self { node: node.0, disk: hex::encode(disk), path: data_dir.display().to_string() }
    }
}

fn path(data_dir: &Path) -> std::path::PathBuf {
    data_dir.join("peer").join("host.json")
}

#[cfg(test)]
mod directories_test;
