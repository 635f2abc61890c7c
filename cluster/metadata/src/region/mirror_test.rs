//! Scenarios of clusters that send each other their users. Each line of a script is one change, followed by its result.

mod news;

use std::collections::BTreeMap;

use bytes::Bytes;
use expect_test::{Expect, expect};
use sha2::{Digest, Sha256};

use crate::account::{self, PasswordHash, SetPassword, UserRecord};
use crate::id::{ClusterId, UserId};
use crate::outcome::Outcome;
use crate::region::{HomeRevision, MirrorUser, MirroredUser, NewRegion, query};
use crate::script;
use crate::system_change::SystemChange;
use crate::test_group::TestGroup;
use crate::testing::{access_key, initialization};

/// The clusters on which a script runs. Each cluster is named by a letter. All of them are connected, and send each
/// other their users.
struct World {
    clusters: BTreeMap<char, TestGroup>,
}

fn check(clusters: &str, script: &str, expected: Expect) {
    let mut world = World { clusters: clusters.chars().map(|name| (name, initialized())).collect() };
    for here in clusters.chars() {
        for there in clusters.chars().filter(|there| *there != here) {
            world.connect_region(here, there);
        }
    }
    script::check(script, expected, |line| world.run(line));
}

fn initialized() -> TestGroup {
    let mut group = TestGroup::new();
    group.commit_system(initialization());
    group
}

fn cluster(name: char) -> ClusterId {
    [name as u8; 16]
}

impl World {
    fn group(&mut self, name: char) -> &mut TestGroup {
        self.clusters.get_mut(&name).unwrap()
    }

    fn connect_region(&mut self, here: char, there: char) -> String {
        let region = NewRegion {
            name: there.to_string(),
            cluster: cluster(there),
            urls: vec!["https://x".to_owned()],
            authority: Bytes::from_static(b"a"),
        };
        self.decide(here, SystemChange::AddRegion { region });
        self.decide(here, SystemChange::AgreeAccounts { region: there.to_string(), sends: true, takes: true })
    }

    fn decide(&mut self, name: char, change: SystemChange) -> String {
        match self.group(name).commit_system(change) {
            Outcome::Refused(refusal) => format!("refused: {refusal:?}"),
            other => format!("{other:?}"),
        }
    }

    fn run(&mut self, line: &str) -> String {
        let words: Vec<&str> = line.split_whitespace().collect();
        let here = words[0].chars().next().unwrap();
        let name = || words[2].to_owned();
        let user = || account::query::user_by_name(&self.clusters[&here].records, words[2]).unwrap().unwrap().id;
        let change = match words[1] {
            "lists" => return self.list(here),
            "tells" => return self.send_users(here, words[2].chars().next().unwrap()),
            "knows" => return self.connect_region(here, words[2].chars().next().unwrap()),
            "user" => SystemChange::CreateUser { name: name(), admin: false, quota_bytes: None },
            "admin" => SystemChange::CreateUser { name: name(), admin: true, quota_bytes: None },
            "quota" => {
                let quota_bytes = Some(Some(words[3].parse().unwrap()));
                SystemChange::UpdateUser { user: user(), enabled: None, quota_bytes }
            }
            "disables" => SystemChange::UpdateUser { user: user(), enabled: Some(false), quota_bytes: None },
            "deletes" => SystemChange::DeleteUser { user: user() },
            "key" => SystemChange::CreateAccessKey { key: access_key(words[3], user()) },
            "drops" => SystemChange::DeleteAccessKey { access_key: name() },
            "password" => SystemChange::SetPassword(SetPassword {
                user: user(),
                hash: PasswordHash { phc: words[3].to_owned() },
                ends_app_passwords: false,
                expected: None,
            }),
            "bucket" => SystemChange::ReserveBucketName {
                name: words[3].to_owned(),
                owner: user(),
                location: String::new(),
                object_lock: false,
                spreads: false,
                settings: None,
            },
            "removes" => SystemChange::RemoveRegion { name: name() },
            "takes" => SystemChange::AgreeAccounts { region: name(), sends: true, takes: words[3] == "yes" },
            other => panic!("no such verb: {other}"),
        };
        let outcome = self.decide(here, change);
        if outcome.starts_with("refused") { outcome } else { String::new() }
    }

    /// Sends the existing and the deleted users of one cluster to another, like the real sender and receiver. Returns
    /// the refusals.
    fn send_users(&mut self, here: char, there: char) -> String {
        let records = &self.clusters[&here].records;
        let from = HomeRevision { home: cluster(here), revision: query::accounts_revision(records).unwrap() };
        let existing = query::users_between(records, 0..=99).unwrap();
        let follows = |user: &&UserRecord| query::is_mirrored(records, user).unwrap();
        let told: Vec<MirroredUser> = existing.iter().filter(follows).map(|user| mirrored(records, user)).collect();
        let known = query::mirrored_users(&self.clusters[&there].records, &cluster(here), 0..=99).unwrap();
        let gone = known.iter().filter(|(number, _)| existing.iter().all(|user| user.id != *number));
        let mut changes: Vec<_> = gone.map(|(number, _)| SystemChange::ForgetUser { from, number: *number }).collect();
        changes.extend(told.into_iter().map(|user| SystemChange::MirrorUser(MirrorUser { from, user })));
        let outcomes = changes.into_iter().map(|change| {
            let shown = match &change {
                SystemChange::MirrorUser(change) => change.user.name.clone(),
                _ => "gone".to_owned(),
            };
            (shown, self.decide(there, change))
        });
        let quiet = ["Done", "UserMirrored { keys_taken: [] }"];
        let outcomes = outcomes.filter(|(_, outcome)| !quiet.contains(&outcome.as_str()));
        outcomes.map(|(name, outcome)| format!("{name}: {outcome}")).collect::<Vec<_>>().join("\n")
    }

    fn list(&self, name: char) -> String {
        let records = &self.clusters[&name].records;
        let users = account::query::users(records).unwrap().into_iter().filter(|user| user.id != UserId::ROOT);
        let lines = users.map(|user| {
            let keys = account::query::access_keys(records, user.id).unwrap();
            let keys: Vec<_> = keys.into_iter().map(|key| key.access_key).collect();
            let password = account::query::password(records, user.id).unwrap().map(|password| password.hash.phc);
            let home = query::home_of(records, user.id).unwrap().map_or('-', |home| char::from(home[0]));
            let state = if user.enabled { "" } else { " disabled" };
            let password = password.unwrap_or_default();
            let quota = user.quota_bytes.unwrap_or(0);
            format!("{} from {home}{state} keys {keys:?} password {password:?} quota {quota}", user.name)
        });
        lines.collect::<Vec<_>>().join("\n")
    }
}

fn mirrored(records: &crate::view::MemoryView, user: &UserRecord) -> MirroredUser {
    let mut told = MirroredUser {
        number: user.id,
        name: user.name.clone(),
        enabled: user.enabled,
        quota_bytes: user.quota_bytes,
        password: account::query::password(records, user.id).unwrap().map(|password| password.hash),
        keys: account::query::access_keys(records, user.id).unwrap(),
        digest: [0; 32],
    };
    let phc = told.password.as_ref().map(|hash| hash.phc.clone());
    told.digest = Sha256::digest(format!("{told:?}{phc:?}")).into();
    told
}

#[test]
fn a_mirrored_user_equals_the_user_in_the_home_region() {
    check(
        "ab",
        "
        a user ann
        a key ann K1
        a password ann one
        a admin boss
        a tells b
        b lists
        a disables ann
        a key ann K2
        a drops K1
        a tells b
        b lists
        a deletes ann
        a tells b
        b lists
        ",
        expect![[r#"
            a user ann
            a key ann K1
            a password ann one
            a admin boss
            a tells b
            b lists
                ann from a keys ["K1"] password "one" quota 0
            a disables ann
            a key ann K2
            a drops K1
            a tells b
            b lists
                ann from a disabled keys ["K2"] password "one" quota 0
            a deletes ann
            a tells b
            b lists
        "#]],
    );
}

#[test]
fn a_change_to_a_mirrored_user_lasts_until_the_home_region_changes_the_user() {
    check(
        "ab",
        "
        a user ann
        a key ann K1
        a password ann one
        a tells b
        b password ann fail-over
        b key ann MADE-THERE
        b drops K1
        a user other
        a tells b
        b lists
        a quota ann 5
        a tells b
        b lists
        b deletes other
        a tells b
        b lists
        a quota other 6
        a tells b
        b lists
        ",
        expect![[r#"
            a user ann
            a key ann K1
            a password ann one
            a tells b
            b password ann fail-over
            b key ann MADE-THERE
            b drops K1
            a user other
            a tells b
            b lists
                ann from a keys ["MADE-THERE"] password "fail-over" quota 0
                other from a keys [] password "" quota 0
            a quota ann 5
            a tells b
            b lists
                ann from a keys ["K1", "MADE-THERE"] password "one" quota 5
                other from a keys [] password "" quota 0
            b deletes other
            a tells b
            b lists
                ann from a keys ["K1", "MADE-THERE"] password "one" quota 5
            a quota other 6
            a tells b
            b lists
                ann from a keys ["K1", "MADE-THERE"] password "one" quota 5
                other from a keys [] password "" quota 6
        "#]],
    );
}

/// The password may have been changed because a program leaked an app password.
#[test]
fn a_new_password_in_the_home_region_revokes_app_passwords_in_the_mirror() {
    let mut world = World { clusters: [('a', initialized()), ('b', initialized())].into() };
    world.connect_region('b', 'a');
    for line in ["a user ann", "a tells b"] {
        world.run(line);
    }
    let mut app_passwords_after = |change: &str| {
        world.run(change);
        world.run("a tells b");
        let records = &world.clusters[&'b'].records;
        let ann = account::query::user_by_name(records, "ann").unwrap().unwrap();
        account::query::password(records, ann.id).unwrap().unwrap().app_passwords
    };
    let first = app_passwords_after("a password ann one");
    assert_eq!(app_passwords_after("a quota ann 5"), first);
    assert_eq!(app_passwords_after("a password ann two"), first + 1);
}

#[test]
fn mirroring_does_not_take_over_a_local_user() {
    check(
        "ab",
        "
        b user ann
        b key ann THERE
        b user bob
        b key bob BOBS
        b admin boss
        a user ann
        a user boss
        a user carl
        a key carl BOBS
        a key carl ROOT
        a key carl OWN
        a tells b
        b lists
        a tells b
        b drops BOBS
        b password carl fail-over
        a tells b
        b lists
        ",
        expect![[r#"
            b user ann
            b key ann THERE
            b user bob
            b key bob BOBS
            b admin boss
            a user ann
            a user boss
            a user carl
            a key carl BOBS
            a key carl ROOT
                refused: AccessKeyExists
            a key carl OWN
            a tells b
                ann: refused: UserExists
                boss: refused: UserExists
                carl: UserMirrored { keys_taken: ["BOBS"] }
            b lists
                ann from - keys ["THERE"] password "" quota 0
                bob from - keys ["BOBS"] password "" quota 0
                boss from - keys [] password "" quota 0
                carl from a keys ["OWN"] password "" quota 0
            a tells b
                ann: refused: UserExists
                boss: refused: UserExists
                carl: UserMirrored { keys_taken: ["BOBS"] }
            b drops BOBS
            b password carl fail-over
            a tells b
                ann: refused: UserExists
                boss: refused: UserExists
            b lists
                ann from - keys ["THERE"] password "" quota 0
                bob from - keys [] password "" quota 0
                boss from - keys [] password "" quota 0
                carl from a keys ["BOBS", "OWN"] password "fail-over" quota 0
        "#]],
    );
}

#[test]
fn a_user_deleted_in_the_home_region_keeps_the_buckets_in_the_mirror() {
    check(
        "ab",
        "
        a user ann
        a key ann K1
        a tells b
        b key ann MADE-THERE
        b bucket ann photos
        a deletes ann
        a tells b
        b lists
        b tells a
        a lists
        a user ann
        a tells b
        ",
        expect![[r#"
            a user ann
            a key ann K1
            a tells b
            b key ann MADE-THERE
            b bucket ann photos
            a deletes ann
            a tells b
            b lists
                ann from a disabled keys ["MADE-THERE"] password "" quota 0
            b tells a
            a lists
            a user ann
            a tells b
                ann: refused: UserExists
        "#]],
    );
}

#[test]
fn users_are_not_mirrored_in_a_cycle() {
    check(
        "abc",
        "
        a user ann
        b user bob
        a tells b
        b tells a
        b tells c
        c tells a
        a tells c
        c tells b
        a lists
        b lists
        c lists
        a deletes ann
        a tells b
        a tells c
        b tells a
        c tells a
        c tells b
        a lists
        b lists
        c lists
        ",
        expect![[r#"
            a user ann
            b user bob
            a tells b
            b tells a
            b tells c
            c tells a
            a tells c
            c tells b
            a lists
                ann from - keys [] password "" quota 0
                bob from b keys [] password "" quota 0
            b lists
                bob from - keys [] password "" quota 0
                ann from a keys [] password "" quota 0
            c lists
                bob from b keys [] password "" quota 0
                ann from a keys [] password "" quota 0
            a deletes ann
            a tells b
            a tells c
            b tells a
            c tells a
            c tells b
            a lists
                bob from b keys [] password "" quota 0
            b lists
                bob from - keys [] password "" quota 0
            c lists
                bob from b keys [] password "" quota 0
        "#]],
    );
}

#[test]
fn users_of_a_region_that_is_lost_follow_to_a_new_one() {
    check(
        "abn",
        "
        a user ann
        a key ann K1
        a tells b
        b tells n
        n lists
        b removes a
        a tells b
        b tells n
        n lists
        b knows a
        a tells b
        b lists
        ",
        expect![[r#"
            a user ann
            a key ann K1
            a tells b
            b tells n
            n lists
            b removes a
            a tells b
                ann: refused: AccountsNotTaken
            b tells n
            n lists
                ann from b keys ["K1"] password "" quota 0
            b knows a
                Done
            a tells b
            b lists
                ann from a keys ["K1"] password "" quota 0
        "#]],
    );
}

#[test]
fn users_are_accepted_only_from_permitted_regions() {
    check(
        "ab",
        "
        a user ann
        b takes a no
        a tells b
        b takes a yes
        a tells b
        b removes a
        a tells b
        ",
        expect![[r#"
            a user ann
            b takes a no
            a tells b
                ann: refused: AccountsNotTaken
            b takes a yes
            a tells b
            b removes a
            a tells b
                ann: refused: AccountsNotTaken
        "#]],
    );
}

/// Messages may be delayed.
#[test]
fn an_older_update_changes_nothing_after_a_newer_one() {
    let mut world = World { clusters: [('a', initialized()), ('b', initialized())].into() };
    world.connect_region('b', 'a');
    let user = |enabled| MirroredUser {
        number: UserId(2),
        name: "ann".to_owned(),
        enabled,
        quota_bytes: None,
        password: None,
        keys: Vec::new(),
        digest: [u8::from(enabled); 32],
    };
    let from = |revision| HomeRevision { home: cluster('a'), revision };
    let mirror = |revision, enabled| SystemChange::MirrorUser(MirrorUser { from: from(revision), user: user(enabled) });
    assert!(world.decide('b', mirror(7, true)).starts_with("UserMirrored"));
    assert_eq!(world.decide('b', SystemChange::HearAccounts { from: from(9) }), "Done");
    assert_eq!(world.decide('b', mirror(8, false)), "refused: StaleAccounts");
    let forget = |revision| SystemChange::ForgetUser { from: from(revision), number: UserId(2) };
    assert_eq!(world.decide('b', forget(8)), "refused: StaleAccounts");
    assert!(account::query::user_by_name(&world.clusters[&'b'].records, "ann").unwrap().unwrap().enabled);
    assert_eq!(world.decide('b', forget(9)), "Done");
}
