//! Checks of the source tree: layers, dependencies, names confined to one folder, file headers, file lengths, links
//! in the docs. Each rule is a pure function from a file to its problems, so that it is also tested on planted
//! lines.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

const LINES_MAX: usize = 600;

/// A file of the tree: its path from the root, with slashes, and its text.
struct Source {
    path: String,
    text: String,
}

/// The layers of the cluster crate, from the lowest to the highest. Each layer may use only the layers before it.
const CLUSTER_LAYERS: [&str; 14] = [
    "blocking",
    "store_view",
    "format_level",
    "peer",
    "data",
    "raft",
    "client",
    "backup",
    "key_ring",
    "placement",
    "membership",
    "recovery",
    "notification",
    "jobs",
];

/// The crates that make a server. Neither a client nor the foundation may depend on them, even indirectly.
const SERVER_CRATES: [&str; 4] = ["rocksdb", "onggi-storage-engine", "onggi-cluster", "onggi-services"];

/// The files of the server that start tasks or threads without `Jobs`, with the number of places in each file. These
/// tasks end with their request, call or connection, or a job supervises them. Every other task must be a job
/// (docs/internals/jobs.md).
const UNSUPERVISED_TASKS: &[(&str, usize)] = &[
    ("cluster/regions/src/drive/sync_job.rs", 3),
    ("cluster/regions/src/mirror/sender.rs", 1),
    ("cluster/regions/src/sender/offsite.rs", 1),
    ("cluster/regions/src/sender/tasks.rs", 1),
    ("cluster/src/client.rs", 1),
    ("cluster/src/client/bucket_steps.rs", 1),
    ("cluster/src/client/remote_view.rs", 1),
    ("cluster/src/data/disks/latency.rs", 4),
    ("cluster/src/data/read.rs", 1),
    ("cluster/src/data/write/local_blob.rs", 1),
    ("cluster/src/data/write/write_rates.rs", 1),
    ("cluster/src/data/write/replicated_blob.rs", 5),
    ("cluster/src/notification.rs", 1),
    ("cluster/src/peer/incoming.rs", 1),
    ("cluster/src/peer/lane.rs", 1),
    ("cluster/src/peer/memory.rs", 2),
    ("cluster/src/peer/memory/process.rs", 1),
    ("cluster/src/peer/mesh.rs", 1),
    ("cluster/src/peer/in_process.rs", 1),
    ("cluster/src/peer/server.rs", 1),
    ("cluster/src/placement/mover/local_groups.rs", 1),
    ("cluster/src/raft/group_set.rs", 1),
    ("cluster/src/raft/heartbeats.rs", 3),
    ("cluster/src/raft/peer_service.rs", 1),
    ("cluster/src/raft/slow_disk.rs", 1),
    // Each belongs to one transfer. The timer that discards an idle one ends at most five minutes after its last block.
    ("cluster/src/raft/snapshot_receive.rs", 3),
    ("src/foundation/admission/ticket.rs", 1),
    ("src/api/drive/compat/webdav/chunks.rs", 1),
    // One at a time. It may outlast its scrape, and its reads fail once the disk stops.
    ("src/api/minio/survey/usage.rs", 1),
    ("src/api/sftp/ssh.rs", 1),
    ("src/api/sftp/writer/upload.rs", 1),
    ("src/server/gateway/listener.rs", 1),
    ("src/server/gateway/body/unread.rs", 1),
    ("src/adapters/ldap/transport.rs", 1),
    ("src/adapters/minio-data/walk.rs", 1),
    ("src/api/minio/takeover/remote_files.rs", 1),
    ("src/clients/import/tiers.rs", 1),
    ("src/server/node/disks/closing.rs", 1),
    ("src/server/node/disks/host.rs", 4),
    ("src/server/node/startup/late_disks.rs", 1),
    ("src/services/accounts/access.rs", 1),
    ("src/services/accounts/handover.rs", 1),
    ("src/services/drive/concatenation.rs", 1),
    ("src/services/drive/content_hash.rs", 2),
    ("src/services/drive/copy.rs", 1),
    ("src/services/drive/session.rs", 1),
    ("src/services/drive/shares/team_mail.rs", 1),
    ("src/services/drive/transfer/job.rs", 1),
    ("src/services/mail/links.rs", 1),
    ("storage-engine/src/log_store/queue.rs", 1),
    ("storage-engine/src/log_store/simulated_queue.rs", 1),
    ("storage-engine/src/md5.rs", 1),
];

#[test]
fn the_tree_is_tidy() {
    let tree = tree();
    assert!(tree.len() > 50, "the source tree was not found");
    let problems: Vec<String> = tree.iter().flat_map(problems_of).chain(missing_operations(&tree)).collect();
    assert!(problems.is_empty(), "{} problem(s):\n{}", problems.len(), problems.join("\n"));
}

#[test]
fn clients_and_the_foundation_do_not_depend_on_the_server() {
    let crates = workspace_crates();
    let is_checked = |folder: &str| folder.starts_with("src/clients/") || folder.starts_with("src/foundation/");
    let checked: Vec<&String> = crates.keys().filter(|name| is_checked(&crates[*name].folder)).collect();
    assert!(checked.len() > 10, "the crates were not found");
    for name in checked {
        assert_eq!(path_to_server_crate(name, &crates), None);
    }
    assert!(path_to_server_crate("onggi-vault", &crates).is_some(), "the rule finds nothing");
}

/// A crate of the workspace, with its dependencies other than those of its tests.
struct Crate {
    folder: String,
    dependencies: Vec<String>,
}

fn workspace_crates() -> BTreeMap<String, Crate> {
    let manifest = |folder: &str| -> toml::Table {
        let text = fs::read_to_string(root().join(folder).join("Cargo.toml")).unwrap_or_default();
        text.parse().unwrap_or_else(|error| panic!("{folder}/Cargo.toml: {error}"))
    };
    let workspace = manifest("");
    let mut crates = BTreeMap::new();
    for (name, entry) in workspace["workspace"]["dependencies"].as_table().into_iter().flatten() {
        let Some(folder) = entry.get("path").and_then(toml::Value::as_str) else { continue };
        let member = manifest(folder);
        let table = member.get("dependencies").and_then(toml::Value::as_table);
        let dependencies = table.into_iter().flat_map(|table| table.keys().cloned()).collect();
        crates.insert(name.clone(), Crate { folder: folder.to_owned(), dependencies });
    }
    crates
}

/// Returns a chain of dependencies that leads from a crate to one of `SERVER_CRATES`.
fn path_to_server_crate(name: &str, crates: &BTreeMap<String, Crate>) -> Option<String> {
    if SERVER_CRATES.contains(&name) {
        return Some(name.to_owned());
    }
    let rest = crates.get(name)?.dependencies.iter().find_map(|below| path_to_server_crate(below, crates))?;
    Some(format!("{name} -> {rest}"))
}

fn problems_of(source: &Source) -> Vec<String> {
    let mut problems = Vec::new();
    if source.path.ends_with(".rs") {
        problems.extend(header(source));
        problems.extend(length(source));
        problems.extend(name(source));
        problems.extend(globs(source));
        problems.extend(confined_paths(source));
        problems.extend(http_clients(source));
        problems.extend(layers(source));
        problems.extend(environment_bypasses(source));
        problems.extend(nondeterminism(source));
        problems.extend(unsupervised_tasks(source));
        problems.extend(undescribed_routes(source));
    }
    if source.path.ends_with(".md") {
        problems.extend(dead_links(source));
    }
    problems
}

/// Checks that a file begins with a header. Test files are exempt, because their name says what they test.
fn header(source: &Source) -> Option<String> {
    (!is_test_code(&source.path) && !source.text.starts_with("//! "))
        .then(|| format!("{}: begins without a `//! ` header", source.path))
}

fn length(source: &Source) -> Option<String> {
    let lines = source.text.lines().count();
    (lines > LINES_MAX).then(|| format!("{}: {lines} lines, more than {LINES_MAX}: split the file", source.path))
}

fn name(source: &Source) -> Option<String> {
    let rooms = ["utils", "util", "common", "helpers", "helper", "misc"];
    let parts = source.path.trim_end_matches(".rs").split('/');
    let bad: Vec<&str> = parts.filter(|part| rooms.contains(part) || *part == "mod").collect();
    (!bad.is_empty()).then(|| format!("{}: `{}` does not say what the file is about", source.path, bad.join("/")))
}

fn globs(source: &Source) -> Vec<String> {
    // Proptest's prelude is meant for globs, and only tests use it.
    if is_test_code(&source.path) {
        return Vec::new();
    }
    code_lines(source)
        .filter(|(_, line)| {
            line.trim_start().starts_with("use ") && line.contains("::*") && !line.contains("proptest::prelude")
        })
        .map(|(at, _)| format!("{}:{at}: `use …::*` hides where names come from", source.path))
        .collect()
}

/// Checks the Rust paths that may be used in only one folder.
fn confined_paths(source: &Source) -> Vec<String> {
    let rules = [
        ("rocksdb::", "storage-engine/src/rocks"),
        ("use rocksdb", "storage-engine/src/rocks"),
        ("openraft::", "cluster/src/raft"),
        ("use openraft", "cluster/src/raft"),
    ];
    let mut problems = Vec::new();
    for (word, place) in rules {
        if source.path.starts_with(place) || source.path == "tests/tidy.rs" {
            continue;
        }
        let found = code_lines(source).filter(|(_, line)| line.contains(word));
        problems.extend(found.map(|(at, _)| format!("{}:{at}: `{word}` belongs to {place}", source.path)));
    }
    problems
}

/// The product builds its HTTP clients in one place, where each must say which addresses it may call.
fn http_clients(source: &Source) -> Vec<String> {
    let builder = "src/foundation/outbound/client.rs";
    if !source.path.starts_with("src/") || source.path == builder || is_test_code(&source.path) {
        return Vec::new();
    }
    let found = code_lines(source).filter(|(_, line)| line.contains("client::legacy"));
    found.map(|(at, _)| format!("{}:{at}: HTTP clients are built by {builder}", source.path)).collect()
}

fn layers(source: &Source) -> Vec<String> {
    let mut problems = Vec::new();
    for (at, layer) in CLUSTER_LAYERS.iter().enumerate() {
        let above = &CLUSTER_LAYERS[at + 1..];
        let is_inside = source.path.starts_with(&format!("cluster/src/{layer}/"))
            || source.path == format!("cluster/src/{layer}.rs");
        if !is_inside || is_test_code(&source.path) {
            continue;
        }
        for upper in above {
            let name = format!("crate::{upper}");
            let found = code_lines(source).filter(|(_, line)| mentions_path(line, &name));
            problems.extend(
                found.map(|(at, _)| format!("{}:{at}: {layer} is below {upper} and must not name it", source.path)),
            );
        }
    }
    if source.path.starts_with("cluster/metadata/src/") {
        let found = code_lines(source).filter(|(_, line)| line.contains("onggi_storage_engine"));
        problems.extend(found.map(|(at, _)| format!("{}:{at}: metadata uses no disk", source.path)));
    }
    problems
}

/// Returns whether a line contains this whole path. For example, `crate::node_id` does not count as `crate::node`.
fn mentions_path(line: &str, path: &str) -> bool {
    line.match_indices(path).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        let after = line[at + path.len()..].chars().next();
        let part_of_name = |c: char| c.is_alphanumeric() || c == '_';
        !before.is_some_and(part_of_name) && (path.ends_with(':') || !after.is_some_and(part_of_name))
    })
}

/// Checks that the storage engine uses the clock, random numbers and the disk through traits, so that tests can make
/// them fail. RocksDB is exempt, because it accesses its files itself.
fn environment_bypasses(source: &Source) -> Vec<String> {
    let inside = source.path.starts_with("storage-engine/src/");
    let room = ["storage-engine/src/env", "storage-engine/src/rocks"];
    let exempt = room.iter().any(|room| source.path.starts_with(room)) || is_test_code(&source.path);
    if !inside || exempt {
        return Vec::new();
    }
    let words = ["SystemTime::now", "rand::random", "rand::rng", "std::fs", "tokio::fs", "File::open"];
    // Tokio's clock is allowed: tests can pause it.
    let clock = code_lines(source).filter(|(_, line)| line.contains("std::time") && line.contains("Instant"));
    let mut problems: Vec<String> =
        clock.map(|(at, _)| format!("{}:{at}: std's clock bypasses storage-engine/src/env", source.path)).collect();
    for word in words {
        let found = code_lines(source).filter(|(_, line)| line.contains(word));
        problems.extend(found.map(|(at, _)| format!("{}:{at}: `{word}` bypasses storage-engine/src/env", source.path)));
    }
    problems
}

/// The simulation must be repeatable: blocking work goes through `onggi_tasks::spawn_blocking`, and no `select!` chooses at
/// random between branches that are ready.
fn nondeterminism(source: &Source) -> Vec<String> {
    if !["cluster/src/", "cluster/regions/"].iter().any(|code| source.path.starts_with(code))
        || is_test_code(&source.path)
    {
        return Vec::new();
    }
    let lines: Vec<(usize, &str)> = code_lines(source).collect();
    let words = ["task::spawn_blocking", "thread::spawn", "block_in_place"];
    let threads = lines.iter().filter(|(_, line)| words.iter().any(|word| line.contains(word)));
    let mut problems: Vec<String> = threads
        .map(|(at, _)| format!("{}:{at}: blocking work goes through onggi_tasks::spawn_blocking", source.path))
        .collect();
    let choices = lines.windows(2).filter(|pair| pair[0].1.ends_with("select! {") && pair[1].1.trim() != "biased;");
    problems.extend(choices.map(|pair| format!("{}:{}: this `select!` is not `biased`", source.path, pair[0].0)));
    problems
}

/// Finds background tasks that are not jobs, because nobody would notice if such a task ended.
fn unsupervised_tasks(source: &Source) -> Option<String> {
    let server = ["src/", "cluster/", "storage-engine/"];
    let exempt = [
        "cluster/examples/",
        "cluster/src/simulation",
        "src/clients/cli-support/",
        "src/clients/drive/",
        "src/foundation/tasks/",
    ];
    let is_in = |folders: &[&str]| folders.iter().any(|folder| source.path.starts_with(folder));
    if !is_in(&server) || is_in(&exempt) || is_test_code(&source.path) {
        return None;
    }
    let lines: Vec<&str> = code_lines(source).map(|(_, line)| line).collect();
    let code = lines.join(" ");
    let is_task = |(at, call): &(usize, &str)| {
        let is_longer_name = code[..*at].ends_with(|c: char| c.is_alphanumeric() || c == '_');
        // Skip jobs, whose first argument is their name, and child processes, whose `spawn` has no argument.
        !is_longer_name && !code[at + call.len()..].trim_start().starts_with(['"', ')'])
    };
    let found = code.match_indices("spawn(").filter(is_task).count();
    let listed = UNSUPERVISED_TASKS.iter().find(|(path, _)| *path == source.path).map_or(0, |(_, places)| *places);
    (found > listed).then(|| {
        let advice = "start it with `Jobs`, or list it in UNSUPERVISED_TASKS if it ends with a request";
        format!("{}: starts a task that is not supervised: {advice}", source.path)
    })
}

/// Operations of the files API and the admin API are defined in tables, which also make their OpenAPI documents. Only
/// the protocols of others (Dropbox, Google, tus) and the pages of the description have separate routes.
fn undescribed_routes(source: &Source) -> Vec<String> {
    // Third-party protocols have their own specifications.
    let exempt = [
        "src/api/drive/compat/dropbox.rs",
        "src/api/drive/compat/google.rs",
        "src/api/drive/compat/tus.rs",
        "src/api/drive/compat/webdav.rs",
        "src/api/drive/compat/webdav/nextcloud.rs",
        "src/api/drive/compat/wopi.rs",
        "src/api/accounts/login_flow.rs",
        // This file turns the tables of the admin API into routes.
        "src/api/admin/router.rs",
    ];
    let is_api = ["src/api/drive/", "src/api/accounts/", "src/api/admin/", "src/api/console/buckets"]
        .iter()
        .any(|api| source.path.starts_with(api));
    let is_inside = is_api && !exempt.contains(&source.path.as_str());
    let found = code_lines(source).filter(|(_, line)| is_inside && line.contains(".route("));
    found.map(|(at, _)| format!("{}:{at}: this route is not described: list it with `routes!`", source.path)).collect()
}

fn is_test_code(path: &str) -> bool {
    path.ends_with("_test.rs")
        || path.ends_with("/tests.rs")
        || path.contains("/test_")
        || path.contains("_test/")
        || path.ends_with("/test_bed.rs")
}

/// Returns the numbered lines of a file, without comments and without the tests at its end.
fn code_lines(source: &Source) -> impl Iterator<Item = (usize, &str)> {
    let lines = source.text.lines().enumerate().map(|(index, line)| (index + 1, line));
    lines.take_while(|(_, line)| *line != "#[cfg(test)]").filter(|(_, line)| !line.trim_start().starts_with("//"))
}

/// Finds the links of a page to files that do not exist.
fn dead_links(source: &Source) -> Vec<String> {
    let mut problems = Vec::new();
    for target in links(&source.text) {
        let path = target.split('#').next().unwrap_or("");
        if path.is_empty() || path.contains("://") || path.starts_with("mailto:") {
            continue;
        }
        let folder = Path::new(&source.path).parent().unwrap_or(Path::new(""));
        if !root().join(folder).join(path).exists() {
            problems.push(format!("{}: the link to {target} is dead", source.path));
        }
    }
    problems
}

fn links(text: &str) -> Vec<&str> {
    let mut links = Vec::new();
    let mut in_code = false;
    for line in text.lines() {
        if line.starts_with("```") {
            in_code = !in_code;
        }
        if !in_code {
            links.extend(line.split("](").skip(1).filter_map(|rest| rest.split(')').next()));
        }
    }
    links
}

/// Finds the operations of the S3 router that have no row in docs/s3/compatibility.md.
fn missing_operations(tree: &[Source]) -> Vec<String> {
    let page = tree.iter().find(|source| source.path == "docs/s3/compatibility.md");
    let Some(page) = page else { return vec!["docs/s3/compatibility.md is missing".into()] };
    onggi_s3::router::Operation::TABLE
        .iter()
        .map(|row| row.operation.name())
        .filter(|name| !has_row(&page.text, name))
        .map(|name| format!("docs/s3/compatibility.md: no row for {name}"))
        .collect()
}

fn has_row(page: &str, operation: &str) -> bool {
    let cells = page.lines().filter(|line| line.starts_with('|')).filter_map(|line| line.split('|').nth(2));
    cells.flat_map(|cell| cell.split(',')).any(|name| name.trim() == operation)
}

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// Every Rust file and every page of the repository.
fn tree() -> Vec<Source> {
    let mut files = Vec::new();
    for folder in ["src", "storage-engine", "cluster", "bench", "tests", "docs"] {
        walk(&root().join(folder), &mut files);
    }
    files.extend(["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"].map(|name| root().join(name)));
    files.iter().filter_map(|path| read(path)).collect()
}

fn walk(folder: &Path, files: &mut Vec<PathBuf>) {
    let Ok(entries) = fs::read_dir(folder) else { return };
    for entry in entries.flatten() {
        let path = entry.path();
        let skipped = ["target", "node_modules", "fixtures", "corpus"].iter().any(|name| path.ends_with(name));
        if path.is_dir() && !skipped {
            walk(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs" || extension == "md") {
            files.push(path);
        }
    }
}

fn read(path: &Path) -> Option<Source> {
    let text = fs::read_to_string(path).ok()?;
    let path = path.strip_prefix(root()).ok()?.to_str()?.to_string();
    Some(Source { path, text })
}

#[test]
fn every_rule_finds_its_violation() {
    let planted = [
        ("src/server/gateway/a.rs", "fn no_header() {}", "header"),
        ("cluster/src/data/a.rs", "//! A.\nuse crate::raft::Group;", "data is below raft"),
        ("cluster/metadata/src/a.rs", "//! A.\nuse onggi_storage_engine::rocks::Rocks;", "uses no disk"),
        ("cluster/metadata/src/a.rs", "//! A.\nuse openraft::Vote;", "belongs to cluster/src/raft"),
        ("cluster/src/data/a.rs", "//! A.\ntokio::task::spawn_blocking(work);", "onggi_tasks::spawn_blocking"),
        ("cluster/src/data/a.rs", "//! A.\ntokio::select! {\n    () = done => {}\n}", "not `biased`"),
        ("src/node.rs", "//! A.\nuse rocksdb::DB;", "belongs to storage-engine/src/rocks"),
        ("storage-engine/src/chunk_store/a.rs", "//! A.\nuse std::time::{Duration, Instant};", "bypasses"),
        ("src/api/drive/a.rs", "//! A.\nlet x = router.route(path, get(page));", "not described"),
        ("src/api/admin/a.rs", "//! A.\nlet x = router.route(path, get(page));", "not described"),
        ("src/services/a.rs", "//! A.\ntokio::spawn(sender.run(stop));", "not supervised"),
        ("cluster/regions/src/a.rs", "//! A.\nspawn(\n    async move { loop {} }\n);", "not supervised"),
        ("src/api/s3/a.rs", "//! A.\nuse hyper_util::client::legacy::Client;", "HTTP clients are built by"),
        ("src/utils.rs", "//! A.", "does not say"),
        ("src/server/gateway/mod.rs", "//! A.", "does not say"),
        ("src/a.rs", "//! A.\nuse std::io::*;", "hides"),
        ("docs/a.md", "see [the page](no-such-page.md)", "is dead"),
    ];
    for (path, text, expected) in planted {
        let problems = problems_of(&Source { path: path.into(), text: text.into() });
        assert!(problems.iter().any(|problem| problem.contains(expected)), "{path}: {problems:?}");
    }
    let long = Source { path: "src/a.rs".into(), text: format!("//! A.\n{}", "\n".repeat(LINES_MAX)) };
    assert_eq!(problems_of(&long).len(), 1);
}

#[test]
fn clean_code_passes() {
    let fine = [
        ("cluster/src/data/a.rs", "//! A.\n// like crate::raft\nuse crate::peer::Peers;\nlet x = crate::raft_id;"),
        ("src/server/node/a.rs", "//! A.\njobs.spawn(\n    \"name\", state, run);\ncommand.spawn()?;"),
        ("cluster/src/raft/a.rs", "//! A.\nuse openraft::Vote;"),
        (
            "cluster/src/data/a.rs",
            "//! A.\nspawn_blocking(work);\ntokio::select! {\n    biased;\n    () = done => {}\n}",
        ),
        ("storage-engine/src/a.rs", "//! A.\n#[cfg(test)]\nmod tests { use std::fs; }"),
        ("docs/a.md", "see [the page](reference/performance.md#parts), [that](https://example.com)\n```\n[x](y)\n```"),
    ];
    for (path, text) in fine {
        assert_eq!(problems_of(&Source { path: path.into(), text: text.into() }), Vec::<String>::new(), "{path}");
    }
}

#[test]
fn a_row_must_name_the_operation_exactly() {
    let page = "| answer | operations |\n| --- | --- |\n| enforced | GetObject, PutObject |";
    assert!(has_row(page, "GetObject") && has_row(page, "PutObject"));
    assert!(!has_row(page, "GetObjectAcl") && !has_row(page, "Object"));
}
