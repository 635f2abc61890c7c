use expect_test::expect;

use super::{Line, Scenario, check};
use crate::bucket::BucketSetting;
use crate::object::command::VersionSelector;
use crate::object::lock::{DefaultRetention, ObjectLock, Retention, RetentionMode, RetentionPeriod};
use crate::owner_change::OwnerChange;

/// Parses a retention such as `governance:100`, which ends at second 100. Scripts begin at second 1.
fn retention(text: &str) -> Retention {
    let (mode, until_s) = text.split_once(':').unwrap();
    Retention { mode: mode_of(mode), until_s: until_s.parse().unwrap() }
}

fn mode_of(name: &str) -> RetentionMode {
    match name {
        "governance" => RetentionMode::Governance,
        "compliance" => RetentionMode::Compliance,
        other => panic!("no such mode: {other}"),
    }
}

impl Line<'_> {
    pub(super) fn new_lock(&self) -> ObjectLock {
        let retention = self.named("retain").map(|text| retention(&text));
        ObjectLock { retention, legal_hold: self.named("hold").map(|status| status == "on") }
    }
}

impl Scenario {
    /// Parses `lock b governance` (a default retention of one day), `retain b/k version=v1 governance:100` and `hold
    /// b/k version=v1 on`.
    pub(super) fn change_lock(&self, line: &Line<'_>) -> OwnerChange {
        if line.word(0) == "lock" {
            let default = |mode: &&str| DefaultRetention { mode: mode_of(mode), period: RetentionPeriod::Days(1) };
            let default_retention = line.words.get(2).map(default);
            return OwnerChange::SetBucketSetting {
                bucket: self.bucket(line.word(1)),
                setting: BucketSetting::ObjectLock(default_retention),
            };
        }
        let (bucket, key) = self.place(line.word(1));
        let VersionSelector::Id(version) = self.selector(line) else { panic!("a lock needs a version id") };
        match line.word(0) {
            "hold" => OwnerChange::SetLegalHold { bucket, key, version, is_on: line.word(2) == "on" },
            _ => OwnerChange::SetRetention {
                bucket,
                key,
                version,
                retention: line.words.get(2).map(|text| retention(text)),
                bypass_governance: line.named("bypass").is_some(),
            },
        }
    }
}

pub(super) fn show(lock: &ObjectLock) -> String {
    let retention = lock.retention.map(|Retention { mode, until_s }| format!(" {mode:?} until {until_s}"));
    let hold = lock.legal_hold.map(|is_on| if is_on { " held" } else { " released" });
    retention.unwrap_or_default() + hold.unwrap_or_default()
}

#[test]
fn nothing_deletes_a_locked_version_before_its_retention_ends() {
    check(
        "create b locked
         put b/k 1 etag=a retain=compliance:1000
         delete b/k version=v1
         delete b/k version=v1 bypass=yes
         delete b/k
         put b/k 2 etag=b
         copy b/k b/k
         rename b k other
         versioning b suspended
         drop b
         get b/k version=v1
         wait 998
         delete b/k version=v1
         wait 1
         delete b/k version=v1",
        expect![[r#"
            create b locked
                BucketCreated { bucket: BucketId(1) }
            put b/k 1 etag=a retain=compliance:1000
                v1 versioned etag=a 1 bytes
            delete b/k version=v1
                refused: VersionLocked
            delete b/k version=v1 bypass=yes
                refused: VersionLocked
            delete b/k
                v2 delete marker
            put b/k 2 etag=b
                v3 versioned etag=b 2 bytes
            copy b/k b/k
                v4 versioned etag=b 2 bytes
            rename b k other
                v5 versioned etag=b 2 bytes
            versioning b suspended
                refused: ObjectLockStands
            drop b
                refused: BucketNotEmpty
            get b/k version=v1
                v1 etag=a 1 Compliance until 1000
            wait 998
                later
            delete b/k version=v1
                refused: VersionLocked
            wait 1
                later
            delete b/k version=v1
                v1
        "#]],
    );
}

#[test]
fn governance_can_be_bypassed_with_permission_and_a_legal_hold_cannot() {
    check(
        "create b locked
         put b/k 1 etag=a retain=governance:1000
         put b/k 1 etag=b retain=governance:1000 hold=on
         delete b/k version=v1
         delete b/k version=v1 bypass=yes
         delete b/k version=v2 bypass=yes
         hold b/k version=v2 off
         get b/k
         delete b/k version=v2 bypass=yes
         put b/k 1 etag=c
         hold b/k version=v3 on
         delete b/k version=v3
         versions b",
        expect![[r#"
            create b locked
                BucketCreated { bucket: BucketId(1) }
            put b/k 1 etag=a retain=governance:1000
                v1 versioned etag=a 1 bytes
            put b/k 1 etag=b retain=governance:1000 hold=on
                v2 versioned etag=b 1 bytes
            delete b/k version=v1
                refused: VersionLocked
            delete b/k version=v1 bypass=yes
                v1
            delete b/k version=v2 bypass=yes
                refused: VersionLocked
            hold b/k version=v2 off
                Done
            get b/k
                v2 etag=b 1 Governance until 1000 released latest
            delete b/k version=v2 bypass=yes
                v2
            put b/k 1 etag=c
                v3 versioned etag=c 1 bytes
            hold b/k version=v3 on
                Done
            delete b/k version=v3
                refused: VersionLocked
            versions b
                k v3 etag=c 1 held latest
        "#]],
    );
}

#[test]
fn retention_becomes_weaker_only_by_a_bypass_of_governance() {
    check(
        "create b locked
         put b/c 1 etag=a retain=compliance:1000
         retain b/c version=v1 compliance:999 bypass=yes
         retain b/c version=v1 governance:2000 bypass=yes
         retain b/c version=v1 bypass=yes
         retain b/c version=v1 compliance:2000
         put b/g 1 etag=a retain=governance:1000
         retain b/g version=v2 governance:999
         retain b/g version=v2 compliance:1000
         retain b/g version=v2
         retain b/g version=v2 governance:2000
         retain b/g version=v2 governance:500 bypass=yes
         retain b/g version=v2 compliance:500 bypass=yes
         versions b
         wait 2000
         retain b/c version=v1
         retain b/g version=v2 governance:3000
         versions b",
        expect![[r#"
            create b locked
                BucketCreated { bucket: BucketId(1) }
            put b/c 1 etag=a retain=compliance:1000
                v1 versioned etag=a 1 bytes
            retain b/c version=v1 compliance:999 bypass=yes
                refused: VersionLocked
            retain b/c version=v1 governance:2000 bypass=yes
                refused: VersionLocked
            retain b/c version=v1 bypass=yes
                refused: VersionLocked
            retain b/c version=v1 compliance:2000
                Done
            put b/g 1 etag=a retain=governance:1000
                v2 versioned etag=a 1 bytes
            retain b/g version=v2 governance:999
                refused: VersionLocked
            retain b/g version=v2 compliance:1000
                refused: VersionLocked
            retain b/g version=v2
                refused: VersionLocked
            retain b/g version=v2 governance:2000
                Done
            retain b/g version=v2 governance:500 bypass=yes
                Done
            retain b/g version=v2 compliance:500 bypass=yes
                Done
            versions b
                c v1 etag=a 1 Compliance until 2000 latest
                g v2 etag=a 1 Compliance until 500 latest
            wait 2000
                later
            retain b/c version=v1
                Done
            retain b/g version=v2 governance:3000
                Done
            versions b
                c v1 etag=a 1 latest
                g v2 etag=a 1 Governance until 3000 latest
        "#]],
    );
}

#[test]
fn new_versions_get_the_default_of_the_bucket() {
    check(
        "create b locked
         put b/before 1 etag=a
         lock b compliance
         get b/before
         put b/k 1 etag=a
         put b/own 1 etag=a retain=governance:5 hold=on
         upload b/parts u1
         part b/parts u1 1 10 etag=p
         upload b/own-parts u2 retain=governance:7
         part b/own-parts u2 1 10 etag=p
         wait 100
         complete b/parts u1 1:p
         complete b/own-parts u2 1:p
         copy b/own b/copy
         rename b own renamed
         lock b
         put b/last 1 etag=a
         versions b",
        expect![[r#"
            create b locked
                BucketCreated { bucket: BucketId(1) }
            put b/before 1 etag=a
                v1 versioned etag=a 1 bytes
            lock b compliance
                Done
            get b/before
                v1 etag=a 1 latest
            put b/k 1 etag=a
                v2 versioned etag=a 1 bytes
            put b/own 1 etag=a retain=governance:5 hold=on
                v3 versioned etag=a 1 bytes
            upload b/parts u1
                u1
            part b/parts u1 1 10 etag=p
                Done
            upload b/own-parts u2 retain=governance:7
                u2
            part b/own-parts u2 1 10 etag=p
                Done
            wait 100
                later
            complete b/parts u1 1:p
                v4 versioned etag=5be3…-1 10 bytes
            complete b/own-parts u2 1:p
                v5 versioned etag=5be3…-1 10 bytes
            copy b/own b/copy
                v6 versioned etag=a 1 bytes
            rename b own renamed
                v7 versioned etag=a 1 bytes
            lock b
                Done
            put b/last 1 etag=a
                v8 versioned etag=a 1 bytes
            versions b
                before v1 etag=a 1 latest
                copy v6 etag=a 1 Compliance until 86502 latest
                k v2 etag=a 1 Compliance until 86402 latest
                last v8 etag=a 1 latest
                own v? delete marker latest
                own v3 etag=a 1 Governance until 5 held
                own-parts v5 etag=5be3…-1 10 Governance until 7 latest
                parts v4 etag=5be3…-1 10 Compliance until 86502 latest
                renamed v7 etag=a 1 Compliance until 86502 latest
        "#]],
    );
}

#[test]
fn object_lock_needs_versioning_and_cannot_be_disabled() {
    check(
        "create b
         put b/k 1 etag=a
         put b/k 1 etag=b retain=governance:1000
         put b/k 1 etag=b hold=off
         upload b/k u1 hold=on
         hold b/k version=v1 on
         lock b
         versioning b enabled
         lock b governance
         hold b/k version=v1 on
         put b/k 1 etag=b
         delete b/k version=null
         versioning b suspended
         versioning b enabled
         versions b",
        expect![[r#"
            create b
                BucketCreated { bucket: BucketId(1) }
            put b/k 1 etag=a
                v1 etag=a 1 bytes
            put b/k 1 etag=b retain=governance:1000
                refused: NoObjectLock
            put b/k 1 etag=b hold=off
                refused: NoObjectLock
            upload b/k u1 hold=on
                refused: NoObjectLock
            hold b/k version=v1 on
                refused: NoObjectLock
            lock b
                refused: LockNeedsVersioning
            versioning b enabled
                Done
            lock b governance
                Done
            hold b/k version=v1 on
                Done
            put b/k 1 etag=b
                v2 versioned etag=b 1 bytes
            delete b/k version=null
                refused: VersionLocked
            versioning b suspended
                refused: ObjectLockStands
            versioning b enabled
                Done
            versions b
                k v2 etag=b 1 Governance until 86402 latest
                k v1 null etag=a 1 held
        "#]],
    );
}
