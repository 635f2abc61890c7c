//! Tests `onggi admin plan` from its options to its report, and generates the table in docs/operate/disks.md.

use clap::Parser;
use expect_test::expect_file;
use onggi_admin::message::InventoryDisk;

use super::*;

const TB: u64 = 1_000_000_000_000;

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    arguments: PlanArguments,
}

fn parse(options: &str) -> Result<PlanArguments> {
    Ok(Line::try_parse_from(["plan"].into_iter().chain(options.split_whitespace()))?.arguments)
}

fn plan(options: &str) -> Report {
    parse(options).unwrap().plan_new_cluster().unwrap()
}

fn may_fail(report: &Report) -> [u64; 3] {
    [report.disks_may_fail, report.hosts_may_fail, report.zones_may_fail]
}

/// Plans a change to four machines with two disks each, which have stored 30 TB. Disk 8 is down.
fn change(options: &str) -> Result<Report> {
    let disk = |id: u64| InventoryDisk {
        id,
        host: (id - 1) / 2 * 2 + 1,
        zone: String::new(),
        kind: "hdd".into(),
        bytes: (id != 8).then_some(6 * TB),
    };
    parse(options)?.plan_change(&Inventory {
        disks: (1..=8).map(disk).collect(),
        stored_bytes: 30 * TB,
        code: "auto".into(),
        failures_to_tolerate: "auto".into(),
        repair_bytes_per_second: 1 << 25,
        spans_hosts: true,
    })
}

/// After a change: `UPDATE_EXPECT=1 cargo test -p onggi --bin onggi plan`.
#[test]
fn the_table_in_the_manual_is_up_to_date() {
    const HEAD: &str = "| Setup | May fail at once | Metadata replicas | Large objects | Disk space per byte |\n";
    let setups = [
        ("1 disk", "--disks 1x8TB"),
        ("2 disks", "--disks 2x8TB"),
        ("3 disks", "--disks 3x8TB"),
        ("4 disks", "--disks 4x8TB"),
        ("6 disks", "--disks 6x8TB"),
        ("8 disks", "--disks 8x8TB"),
        ("12 disks", "--disks 12x8TB"),
        ("2 machines with 1 disk each", "--machines 2 --disks 1x8TB"),
        ("2 machines with 2 disks each", "--machines 2 --disks 2x8TB"),
        ("2 machines with 4 disks each", "--machines 2 --disks 4x8TB"),
        ("2 machines with 1 disk each, and a tiebreaker", "--machine 1x8TB,1x8TB,1x1TB@metadata"),
        ("2 machines with 4 disks each, and a tiebreaker", "--machine 4x8TB,4x8TB,1x1TB@metadata"),
        ("3 machines with 1 disk each", "--machines 3 --disks 1x8TB"),
        ("4 machines with 1 disk each", "--machines 4 --disks 1x8TB"),
        ("5 machines with 1 disk each", "--machines 5 --disks 1x8TB"),
        ("3 machines with 4 disks each", "--machines 3 --disks 4x8TB"),
        ("4 machines with 4 disks each", "--machines 4 --disks 4x8TB"),
        ("5 machines with 4 disks each", "--machines 5 --disks 4x8TB"),
        ("6 machines with 4 disks each", "--machines 6 --disks 4x8TB"),
        ("8 machines with 4 disks each", "--machines 8 --disks 4x8TB"),
        ("9 machines with 1 disk each, in 3 zones", "--machines 9 --disks 1x8TB --zones 3"),
    ];
    let mut table = format!("{HEAD}| --- | --- | --- | --- | --- |\n");
    for (setup, options) in setups {
        let report = plan(options);
        let mut losses = report.survived_losses().unwrap_or_else(|| "nothing".into());
        if report.mirror.is_some_and(|mirror| !mirror.has_tiebreaker) {
            losses.push_str("; 1 machine with `onggi recover survivor`");
        }
        let Report { metadata_replicas, code, bytes_per_byte, .. } = report;
        table.push_str(&format!("| {setup} | {losses} | {metadata_replicas} | {code} | {bytes_per_byte:.2} |\n"));
    }
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/operate/disks.md")).unwrap();
    let (before, rest) = page.split_once(HEAD).unwrap();
    let (_, after) = rest.split_once("\n\n").unwrap();
    expect_file!["../../../docs/operate/disks.md"].assert_eq(&format!("{before}{table}\n{after}"));
}

#[test]
fn four_machines_with_four_disks_use_three_quarters_of_their_space() {
    let report = plan("--machines 4 --disks 4x8TB");
    assert_eq!((report.code.as_str(), may_fail(&report)), ("6+2 shards", [2, 1, 0]));
    assert!(report.usable_bytes.abs_diff(96 * TB) < TB && report.unusable_bytes < TB, "{report}");
    assert!(report.warnings.is_empty(), "{report}");
    let alone = 8 * TB / report.repair_bytes_per_second;
    let rebuild = report.disk_rebuild.unwrap();
    assert!(!rebuild.needs_replacement && rebuild.seconds < alone, "several disks share the work: {report}");
}

#[test]
fn a_rebuild_without_a_spare_disk_waits_for_the_replacement() {
    let rebuild = plan("--machines 3 --disks 1TiB --repair-bytes-per-second 1GiB").host_rebuild.unwrap();
    assert_eq!((rebuild.seconds, rebuild.needs_replacement), (1024, true));
    assert!(plan("--disks 1TiB").disk_rebuild.is_none());
}

#[test]
fn a_rebuild_that_goes_in_batches_needs_no_replacement() {
    let report = plan("--machine 3x1TB,3x1TB,3x16TB");
    assert!(!report.host_rebuild.unwrap().needs_replacement, "{report}");
}

#[test]
fn two_machines_are_a_mirror_that_needs_both_unless_it_has_a_tiebreaker() {
    let alone = plan("--machines 2 --disks 4x8TB");
    assert_eq!((alone.code.as_str(), alone.hosts_may_fail), ("2+2 shards", 0), "{alone}");
    assert!(alone.to_string().contains("has everything. Reads and writes need both machines"), "{alone}");
    let with_tiebreaker = plan("--machine 4x8TB,4x8TB,1x1TB@metadata");
    assert_eq!(with_tiebreaker.hosts_may_fail, 1, "{with_tiebreaker}");
    assert!(with_tiebreaker.to_string().contains("A tiebreaker decides"), "{with_tiebreaker}");
}

#[test]
fn a_second_machine_stays_empty_if_a_mirror_would_tolerate_fewer_disks() {
    let idle = plan("--machine 6x8TB,2x8TB");
    assert_eq!((idle.mirror, idle.disks_may_fail), (None, 2), "{idle}");
    assert!(idle.warnings.iter().any(|warning| warning.contains("each machine has 3 data disks")), "{idle}");
    for options in ["--machine 6x8TB,3x8TB", "--machine 6x8TB,2x8TB --failures-to-tolerate 1"] {
        assert!(plan(options).mirror.is_some(), "{options}");
    }
    let shrunk = change("--remove-machine 5 --remove-machine 7 --failures-to-tolerate 2 --add-disks 1:4x6TB").unwrap();
    assert!(shrunk.mirror.is_some(), "the rest of a cluster is a mirror in any case: {shrunk}");
}

#[test]
fn a_machine_that_is_too_large_is_named() {
    let report = plan("--machine 2x1TB,9x1TB,2x1TB");
    assert!(report.unusable_bytes >= 4 * TB, "{report}");
    assert!(report.warnings.iter().any(|warning| warning.contains("machine 2 is larger")), "{report}");
}

#[test]
fn zones_that_protect_nothing_are_explained() {
    assert_eq!(may_fail(&plan("--machines 9 --disks 8TB --zones 3")), [2, 2, 1]);
    for (options, reason) in [
        ("--machines 4 --disks 8TB --zones 2", "a third zone"),
        ("--machine a:8TB,a:8TB,b:8TB,8TB,a:8TB,a:8TB", "machine 4 has no zone"),
        ("--machine a:8TB,a:8TB,a:8TB,a:8TB,b:8TB,c:8TB", "the zone of machine 5"),
    ] {
        let report = plan(options);
        assert_eq!(report.zones_may_fail, 0, "{report}");
        assert!(report.warnings.iter().any(|warning| warning.contains(reason)), "{report}");
    }
}

#[test]
fn the_settings_of_the_operator_apply() {
    let report = plan("--machines 7 --disks 2x8TB --code 4+3 --failures-to-tolerate 3");
    assert_eq!((report.code.as_str(), may_fail(&report)), ("4+3 shards", [3, 3, 0]));
    assert!(plan("--machines 3 --disks 8TB --code 8+4").warnings[0].contains("`storage.code` is 8+4"));
}

#[test]
fn a_change_starts_from_the_running_cluster() {
    let replaced = change("--remove-disk 8 --add-disks 7:6TB --add-machine 2x6TB").unwrap();
    assert_eq!((replaced.hosts, replaced.disks, replaced.code.as_str()), (5, 10, "8+2 shards"));
    assert!(replaced.warnings.is_empty(), "{replaced}");
    assert!(change("--remove-machine 7").unwrap().warnings[0].contains("does not fit"));
    for (options, refusal) in [
        ("", "disk 8 is down"),
        ("--remove-disk 9", "no active disk 9"),
        ("--remove-machine 2", "no active machine 2"),
        ("--remove-machine 7 --add-disks 7:1TB", "no active machine 7"),
        ("--remove-machine 1,3,5,7", "at least one disk"),
    ] {
        let error = change(options).unwrap_err().to_string();
        assert!(error.contains(refusal), "{options}: {error}");
    }
}

#[test]
fn what_cannot_be_planned_is_refused() {
    for (options, refusal) in [
        ("--disks 4", "like `4x8TB`"),
        ("--disks 0x8TB", "like `4x8TB`"),
        ("--disks 4x8TB@tape", "the kind of a disk"),
        ("--disks 99999999999x8TB", "at most 512 disks"),
        ("--machines 200 --disks 4x8TB", "at most 512 disks"),
        ("--disks 2000TB", "at most 1 PiB"),
        ("--disks 1TB@metadata", "at least one disk"),
        ("--machines 3", "--disks"),
        ("--machines 2 --zones 3 --disks 8TB", "more zones than machines"),
        ("--machine a*b:8TB", "a zone has"),
        ("--disks 8TB --remove-disk 1", "cannot be used with"),
        ("--disks 8TB --code 13+4", "`12+4`"),
        ("--disks 8TB --repair-bytes-per-second 0B", "at least 1MiB"),
    ] {
        let error = parse(options).and_then(|arguments| arguments.plan_new_cluster()).unwrap_err().to_string();
        assert!(error.contains(refusal), "{options}: {error}");
    }
}
