//! Finds lines in a node's log that none of the injected faults explains. Such a line fails the run.

/// Log lines that the injected faults cause. A line is expected if it contains all words of one entry.
const EXPECTED: [&[&str]; 32] = [
    &["WARN", "peer::health", "a disk is down"],
    &["WARN", "peer::lane", "a disk cannot be reached"],
    // The other node was killed, paused or cut off during the handshake.
    &["WARN", "peer::", "a connection of a peer was refused", "timed out"],
    &["WARN", "peer::", "a connection of a peer was refused", "eof"],
    &["WARN", "peer::", "a connection of a peer was refused", "unexpected end of file"],
    &["WARN", "peer::", "a connection of a peer was refused", "reset by peer"],
    // The other node is listening, but has not opened its disk yet.
    &["WARN", "peer::", "a connection of a peer was refused", "the requested disk is not on this machine"],
    // The other node was killed and restarted before its old connections were found broken.
    &["WARN", "peer::", "a connection of a peer was refused", "is already running"],
    // The other node has just joined, or was just removed and is still running.
    &["WARN", "peer::", "a connection of a peer was refused", "is not a member, as far as this disk knows"],
    &["WARN", "peer::", "a connection of a peer was refused", "was removed from the cluster"],
    &["WARN", "disk::health", "disk is full: no more objects are taken"],
    // On a full disk, garbage collection cannot move the live chunks of an extent, and tries again later.
    &["WARN", "chunk_store::background", "garbage collection failed", "bytes are free on the disk"],
    // The test filled the disk while a file was being written. The disk counts as failed until the next start.
    &["No space left on device"],
    &["WARN", "data::sweep", "sweep stopped early", "read on disk"],
    &["WARN", "service_error", "the outcome of a request is not known"],
    &["WARN", "admin::error", "the outcome of an admin request is not known"],
    // The leader of the group failed during the split.
    &["WARN", "mover::splitter", "a split waits"],
    // The test removed the disk of one of several nodes of a process.
    &["Input/output error"],
    &["drive.json is gone"],
    &["WARN", "node::disks::host", "a disk is not in use", "drive.json is missing"],
    &["WARN", "node::disks::host", "a disk is not in use", "it is being added to the cluster"],
    // All nodes were killed and restart one after the other.
    &["WARN", "node::disks::local_node", "the disk waits for its place in the cluster"],
    // A node was killed between writing a spare copy and its file.
    &["WARN", "node::recovery::damage_log", "/peer/"],
    // The test changed a clock.
    &["WARN", "node::status::clock", "the clock of this machine is"],
    // A leader stepped down, or a node stopped, while a heartbeat was being sent.
    &["ERROR", "core::heartbeat::worker", "failed to send"],
    // The test sent the request to a node without a majority.
    &["WARN", "onggi::audit", "admin request refused", "ServiceUnavailable"],
    // A background task found a group without a leader or a majority, and retries later.
    &["WARN", "error=read group "],
    &["WARN", "error=read on disk "],
    &["WARN", "error=propose in group "],
    &["WARN", "sender::rows", "cannot send an outbox", " in group "],
    // This step of a start fails while other nodes are down, and is repeated later.
    &["WARN", "node::disks::registration", "the disk is not registered yet"],
    // A node that was down or has no majority cannot know where a group is.
    &["WARN", "placement::mover", "trying again"],
];

/// Returns warnings, errors and panics that are not expected.
pub fn alarms(log: &str) -> impl Iterator<Item = &str> {
    let is_grave = |line: &&str| line.contains(" WARN ") || line.contains(" ERROR ") || line.contains("panicked");
    log.lines().filter(is_grave).filter(|line| !is_expected(line))
}

fn is_expected(line: &str) -> bool {
    EXPECTED.iter().any(|words| words.iter().all(|word| line.contains(word)))
}

#[test]
fn unexpected_log_lines_are_alarms() {
    let log = "2026-01-01T00:00:00Z  WARN onggi_cluster::peer::health: a disk is down node=3\n\
               2026-01-01T00:00:00Z ERROR onggi_cluster::data::repair: no disk has an intact copy\n\
               2026-01-01T00:00:00Z  INFO onggi::node: stopping\n\
               thread 'main' panicked at src/main.rs:1:1:";
    let found: Vec<&str> = alarms(log).collect();
    assert_eq!(found.len(), 2, "{found:?}");
}
