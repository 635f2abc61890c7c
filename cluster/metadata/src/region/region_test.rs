//! Scenarios of regions. Each line of a script is one change, followed by its result.

use bytes::Bytes;
use expect_test::{Expect, expect};

use crate::id::TokenId;
use crate::outcome::Outcome;
use crate::region::{NewRegion, RegionUpdate, query};
use crate::script;
use crate::system_change::SystemChange;
use crate::test_group::TestGroup;

/// Runs a script and compares the transcript, in which each line is followed by its result, with `expected`. Tokens,
/// clusters and authorities are named by one letter.
fn check(script: &str, expected: Expect) {
    let mut group = TestGroup::new();
    script::check(script, expected, |line| run(&mut group, line));
}

fn run(group: &mut TestGroup, line: &str) -> String {
    let words: Vec<&str> = line.split_whitespace().collect();
    let named = |name: &str| words.iter().find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
    let name = || words[1].to_owned();
    let region = || NewRegion {
        name: name(),
        cluster: letter(named("cluster").unwrap()),
        urls: vec![format!("https://{}", named("at").unwrap_or("x"))],
        authority: Bytes::from(named("authority").unwrap_or("a").to_owned()),
    };
    let update = |update| SystemChange::UpdateRegion { name: name(), update };
    let change = match words[0] {
        "list" => return list(group),
        "wait" => {
            group.time_ms += words[1].parse::<u64>().unwrap();
            return String::new();
        }
        "token" => {
            SystemChange::CreateRegionToken { token: TokenId(letter(words[1])), expires_ms: group.time_ms + 1_000 }
        }
        "admit" => SystemChange::AdmitRegion { token: TokenId(letter(named("token").unwrap())), region: region() },
        "add" => SystemChange::AddRegion { region: region() },
        "pause" => update(RegionUpdate { paused: Some(true), ..RegionUpdate::default() }),
        "limit" => {
            let limit = Some(words[2].parse().ok());
            update(RegionUpdate { bytes_per_second: limit, ..RegionUpdate::default() })
        }
        "remove" => SystemChange::RemoveRegion { name: name() },
        other => panic!("no such verb: {other}"),
    };
    match group.commit_system(change) {
        Outcome::Refused(refusal) => format!("refused: {refusal:?}"),
        other => format!("{other:?}"),
    }
}

fn list(group: &TestGroup) -> String {
    let regions = query::regions(&group.records).unwrap();
    let tokens = query::region_tokens(&group.records).unwrap();
    let regions = regions.iter().map(|record| {
        let cluster = char::from(record.region.cluster[0]);
        let urls = record.region.urls.join(",");
        let limit = record.bytes_per_second;
        let paused = record.paused;
        format!("{} cluster {cluster} at {urls} limit {limit:?} paused {paused}", record.name())
    });
    let tokens = tokens.iter().map(|token| {
        let used_by = token.used_by.map(|cluster| char::from(cluster[0]));
        format!("token {} used by {used_by:?}", char::from(token.token.0[0]))
    });
    regions.chain(tokens).collect::<Vec<_>>().join("\n")
}

fn letter(text: &str) -> [u8; 16] {
    [text.as_bytes()[0]; 16]
}

#[test]
fn a_token_registers_one_region_once() {
    check(
        "
        admit eu cluster=e token=t
        token t
        token t
        admit eu cluster=e token=t at=first
        admit eu cluster=e token=t at=second
        admit us cluster=u token=t
        admit other cluster=e token=t
        list
        remove eu
        admit eu cluster=e token=t
        token v
        wait 1000
        admit eu cluster=e token=v
        list
        wait 700000000
        token w
        list
        ",
        expect![[r#"
            admit eu cluster=e token=t
                refused: NoSuchRegionToken
            token t
                Done
            token t
                refused: TokenExists
            admit eu cluster=e token=t at=first
                Done
            admit eu cluster=e token=t at=second
                Done
            admit us cluster=u token=t
                refused: RegionTokenUsed
            admit other cluster=e token=t
                refused: RegionTokenUsed
            list
                eu cluster e at https://first limit None paused false
                token t used by Some('e')
            remove eu
                Done
            admit eu cluster=e token=t
                refused: RegionTokenUsed
            token v
                Done
            wait 1000
            admit eu cluster=e token=v
                refused: RegionTokenExpired
            list
                token t used by Some('e')
                token v used by None
            wait 700000000
            token w
                Done
            list
                token w used by None
        "#]],
    );
}

#[test]
fn a_region_is_one_cluster_under_one_name() {
    check(
        "
        add eu cluster=e at=first
        pause eu
        limit eu 300
        add eu cluster=e at=second
        add eu cluster=u
        add eu cluster=e authority=forged
        add us cluster=e
        add us cluster=u
        limit eu none
        list
        remove us
        remove us
        pause us
        limit us 1
        list
        ",
        expect![[r#"
            add eu cluster=e at=first
                Done
            pause eu
                Done
            limit eu 300
                Done
            add eu cluster=e at=second
                Done
            add eu cluster=u
                refused: RegionExists
            add eu cluster=e authority=forged
                refused: RegionExists
            add us cluster=e
                refused: RegionKnown { name: "eu" }
            add us cluster=u
                Done
            limit eu none
                Done
            list
                eu cluster e at https://second limit None paused true
                us cluster u at https://x limit None paused false
            remove us
                Done
            remove us
                refused: NoSuchRegion
            pause us
                refused: NoSuchRegion
            limit us 1
                refused: NoSuchRegion
            list
                eu cluster e at https://second limit None paused true
        "#]],
    );
}
