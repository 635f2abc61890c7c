"""A bucket that is mirrored to MinIO, SeaweedFS and Garage, over a link that fails."""

import gzip
import itertools
import json
import re
from collections import Counter
from dataclasses import dataclass

import pytest
import requests

from faulty_proxy import UNRELIABLE, Fault
from other_stores import STORES
from payload import MIB, payload
from remotes import HEADERS, ON_LOOPBACK, PREFIX, Place, Remote, admin, assert_secret_is_nowhere, rclone_check, sample_bodies, try_admin
from server import Server
from test_backup import backup, successor
from test_encryption import KEY, sse_c
from test_iam import code_of
from test_named_keys import start, under
from test_replication import wait_until

EXPIRY_SECONDS = 4
SETTINGS = (ON_LOOPBACK, f"remotes.write_expiry={EXPIRY_SECONDS}s")


@dataclass
class Mirror:
    server: Server
    here: Place
    remote: Remote

    def begin(self, *options):
        admin(self.server, "remote", "mirror", self.here.bucket, self.remote.name, *options)

    def status(self):
        outboxes = admin(self.server, "remote", "status")["outboxes"]
        return next((outbox for outbox in outboxes if outbox["bucket"] == self.here.bucket), None)

    def wait_until_sent(self):
        def is_sent():
            status = self.status()
            return status["versions_behind"] == 0 and status["resync"] is None

        wait_until("the mirror has no queue", is_sent)

    def metric(self, name):
        text = requests.get(f"{self.server.web}/metrics", verify=str(self.server.endpoint.ca_file), timeout=60).text
        found = re.search(rf'^onggi_replication_{name}\S*region="remote:{self.remote.name}"\S* (\d+)', text, re.MULTILINE)
        return found and int(found[1])

    def is_verified(self):
        return try_admin(self.server, "remote", "verify", self.here.bucket).returncode == 0


@pytest.fixture
def new_mirror(stack, tmp_path, other_store):
    server = start(stack, tmp_path / "onggi", *SETTINGS)
    return lambda store: Mirror(server, Place.create(server.endpoint), Remote.add(stack, server, other_store(store)))


@pytest.mark.parametrize("store", STORES)
def test_the_remote_gets_the_latest_of_everything_despite_faults_and_a_crash(new_mirror, store, tmp_path):
    mirror = new_mirror(store)
    here, there, proxy = mirror.here, mirror.remote.place, mirror.remote.proxy
    bodies = sample_bodies()
    here.put_all(bodies)
    here.put("described", b"jar", **HEADERS, Tagging="team=kiln&a%2Bb=c%20d")
    here.put("encrypted", bodies["text"], ServerSideEncryption="AES256")
    here.put_in_parts("parts", payload(11 * MIB))
    proxy.fail_randomly(0.2, (*UNRELIABLE, Fault.FLIP_REQUEST))
    mirror.begin("--deletes")
    for turn in range(6):
        here.put_all({f"busy/{number}": payload(1000, turn * 10 + number) for number in range(5)})
        here.delete(f"busy/{turn % 5}")
        if turn == 3:
            wait_until("something was sent", mirror.remote.changes)
            mirror.server.restart()
    here.s3.delete_objects(Bucket=here.bucket, Delete={"Objects": [{"Key": "a0"}, {"Key": "never there"}]})
    here.s3.copy_object(**here.name("copy"), CopySource=here.name("described"))
    mirror.wait_until_sent()
    assert any(request.fault for request in proxy.requests)
    proxy.heal()

    rclone_check(here, there, count=len(bodies) + 7)
    for key in ("described", "copy"):
        head = there.head(key)
        head["Metadata"] = {name.lower(): value for name, value in head["Metadata"].items() if not name.lower().startswith("onggi-")}
        assert {name: head.get(name) for name in HEADERS} == HEADERS
        assert here.head(key)["ReplicationStatus"] == "COMPLETED"
    assert mirror.is_verified()
    wait_until("no upload is left", lambda: not there.uploads())
    assert_secret_is_nowhere(mirror.remote, tmp_path)

    # Garage has no tags, which must not hold up the queue.
    has_tags = store != "garage"
    assert not has_tags or there.tags("described") == {"team": "kiln", "a+b": "c d"}
    here.s3.delete_object_tagging(**here.name("described"))
    packed = gzip.compress(bodies["text"])
    here.put("packed", packed, ContentEncoding="gzip")
    mirror.wait_until_sent()
    assert not has_tags or there.tags("described") == {}
    assert (there.head("packed")["ContentEncoding"], there.head("packed")["ContentLength"]) == ("gzip", len(packed))


def test_an_older_request_never_lands_last(new_mirror):
    mirrors = [new_mirror(store) for store in STORES]
    for mirror in mirrors:
        here, proxy = mirror.here, mirror.remote.proxy
        mirror.begin("--deletes")
        here.put("written again", b"old")
        mirror.wait_until_sent()
        proxy.holds_late_requests = True
        faults = {"overwritten": Fault.LATE, "repeated": Fault.REPEAT, "deleted": Fault.LATE, "written again": Fault.LATE}
        proxy.rule = lambda request, faults=faults: (
            faults.pop(request.key.removeprefix(PREFIX), None) if request.method in ("PUT", "DELETE") else None
        )
        here.put_all(dict.fromkeys(["overwritten", "repeated", "deleted"], b"old"))
        here.delete("written again")
        wait_until("the old requests are on their way", lambda faults=faults: not faults)
    for mirror in mirrors:
        mirror.here.put_all(dict.fromkeys(["overwritten", "repeated", "written again"], b"new"))
        mirror.here.delete("deleted")
    for mirror in mirrors:
        mirror.wait_until_sent()
        mirror.remote.proxy.heal()
    # Each store has refused the old requests, so there is nothing to repair.
    expected = {"overwritten": b"new", "repeated": b"new", "written again": b"new", "deleted": None}
    for store, mirror in zip(STORES, mirrors, strict=True):
        there = mirror.remote.place
        assert {key: there.find(key) for key in expected} == expected, store
        late = [request.status for request in mirror.remote.proxy.requests if request.fault is Fault.LATE]
        assert late in ([403] * 3, [400] * 3), store


def test_a_restored_store_replaces_newer_objects_only_at_an_admins_word(new_mirror, stack, tmp_path):
    live = new_mirror("garage")
    there = live.remote.place
    live.here.put_all(dict.fromkeys(["changed", "same"], b"old"))
    live.begin("--deletes")
    live.wait_until_sent()
    backup(live.server, "create", tmp_path / "backups")
    live.here.put("changed", b"newer")
    live.wait_until_sent()
    server = successor(stack, tmp_path / "restored", live.server, *SETTINGS)
    live.begin("--stop")
    backup(server, "restore", tmp_path / "backups")
    restored = Mirror(server, Place(server.endpoint, live.here.bucket), live.remote)
    admin(server, "remote", "update", live.remote.name, "--writable")
    admin(server, "remote", "resync", live.here.bucket)
    restored.wait_until_sent()
    assert there.get("changed") == b"newer"
    assert [letter["key"] for letter in restored.status()["letters"]] == ["changed"]
    verified = try_admin(server, "remote", "verify", live.here.bucket)
    assert verified.returncode != 0 and "--replace-newer" in verified.stderr
    assert [version["key"] for version in json.loads(verified.stdout)[0]["newer"]] == ["changed"]

    admin(server, "remote", "resync", live.here.bucket, "--replace-newer")
    restored.wait_until_sent()
    assert there.get("changed") == b"old"
    assert restored.is_verified() and restored.status()["dead_letters"] == 0


def test_deleting_a_bucket_drops_no_delete_and_leaves_no_upload(new_mirror):
    emptied, dropped = new_mirror("garage"), new_mirror("garage")
    emptied.begin("--deletes")
    emptied.here.put("k", b"1")
    emptied.wait_until_sent()
    emptied.here.delete("k")
    emptied.here.s3.delete_bucket(Bucket=emptied.here.bucket)
    assert emptied.remote.place.list_keys() == []

    dropped.remote.proxy.rule = lambda request: Fault.FULL if "partNumber" in request.query else None
    dropped.begin()
    dropped.here.put("large", payload(17 * MIB))
    wait_until("a part is refused", lambda: any(request.fault for request in dropped.remote.proxy.requests))
    assert dropped.remote.place.uploads()
    admin(dropped.server, "bucket", "delete", dropped.here.bucket, "--with-objects")
    assert not dropped.remote.place.uploads()


@pytest.mark.parametrize("store", ["minio", "seaweedfs"])
def test_retries_add_no_versions_and_deleting_an_old_version_hides_nothing(new_mirror, store):
    mirror = new_mirror(store)
    here, there = mirror.here, mirror.remote.place
    here.enable_versioning()
    there.enable_versioning()
    attempts = Counter()

    def lose_first_response(request):
        if request.method in ("GET", "HEAD") or "partNumber" in request.query or "uploads" in request.query:
            return None
        attempts[request.method, request.key] += 1
        return Fault.DROP_AFTER if attempts[request.method, request.key] == 1 else None

    def count_versions():
        listed = there.s3.list_object_versions(Bucket=there.bucket)
        return [Counter(entry["Key"].removeprefix(PREFIX) for entry in listed.get(kind, [])) for kind in ("Versions", "DeleteMarkers")]

    old = here.put("kept", b"old")["VersionId"]
    here.put_all({"kept": b"new", "large": payload(17 * MIB), "deleted": b"1", "reverted": b"old"})
    mirror.remote.proxy.rule = lose_first_response
    mirror.begin("--deletes")
    mirror.wait_until_sent()
    here.delete("kept", VersionId=old)
    here.delete("deleted")
    mistake = here.put("reverted", b"mistake")["VersionId"]
    mirror.wait_until_sent()
    here.delete("reverted", VersionId=mistake)
    mirror.wait_until_sent()
    admin(mirror.server, "remote", "resync", here.bucket)
    mirror.wait_until_sent()
    assert count_versions() == [{"kept": 1, "large": 1, "deleted": 1, "reverted": 3}, {"deleted": 1}]
    rclone_check(here, there, count=3)


@pytest.mark.parametrize("store", STORES)
def test_a_large_object_resumes_after_a_crash(new_mirror, store):
    mirror = new_mirror(store)
    remote = mirror.remote
    mirror.here.put("large", payload(33 * MIB))
    parts = itertools.count()
    remote.proxy.rule = lambda request: Fault.HOLD_BEFORE if "partNumber" in request.query and next(parts) >= 2 else None
    mirror.begin()
    wait_until("two parts have arrived", lambda: sum(request.status == 200 for request in remote.requests("PUT", "large")) == 2)
    mirror.server.process.kill()
    remote.proxy.go_down()
    remote.proxy.heal()
    mirror.server.restart()
    mirror.wait_until_sent()
    assert sum(request.body_bytes for request in remote.requests("PUT", "large") if request.status) < 34 * MIB
    rclone_check(mirror.here, remote.place, count=1)
    assert not remote.place.uploads()


def test_a_remote_that_refuses_blocks_no_client_and_loses_nothing(new_mirror):
    faults = [None, Fault.FULL, Fault.THROTTLE, Fault.DENY, Fault.HOLD_BEFORE]
    mirrors = [new_mirror("minio") for _ in faults]
    bodies = {str(number): payload(1000, number) for number in range(20)}
    for mirror in mirrors:
        mirror.begin()
    for mirror, fault in zip(mirrors, faults, strict=True):
        mirror.wait_until_sent()
        mirror.remote.proxy.rule = lambda request, fault=fault: fault
        if fault is None:
            mirror.remote.proxy.go_down()
        mirror.here.put_all(bodies)
    for mirror, fault in zip(mirrors, faults, strict=True):
        wait_until(f"the status shows {fault}", lambda mirror=mirror, fault=fault: fault is Fault.HOLD_BEFORE or mirror.status()["refusal"])
        assert mirror.status()["versions_behind"] == len(bodies)
        assert mirror.here.head("0")["ReplicationStatus"] == "PENDING"
    assert not mirrors[0].is_verified()

    # A rule can be removed while its queue waits.
    removed = mirrors.pop(1)
    removed.here.s3.delete_bucket_replication(Bucket=removed.here.bucket)
    wait_until("the queue is gone", lambda: removed.status() is None)
    for mirror in mirrors:
        mirror.remote.proxy.heal()
    for mirror in mirrors:
        mirror.wait_until_sent()
        rclone_check(mirror.here, mirror.remote.place, count=len(bodies))
    assert removed.remote.place.list_keys() == []


@pytest.mark.parametrize("store", STORES)
def test_verify_finds_what_resync_mends_and_deletes_follow_only_by_rule(new_mirror, store):
    # Each damage has its own mirror. After a resync, a mirror checks its keys again, and could mend one before `verify` sees it.
    for damage in (lambda there: there.delete("a/b"), lambda there: there.put("a-b", b"wrong")):
        mirror = new_mirror(store)
        here, there = mirror.here, mirror.remote.place
        here.put_all(dict.fromkeys(["a-b", "a/b", "a0", "deleted"], b"right"))
        mirror.begin()
        mirror.wait_until_sent()
        assert mirror.is_verified()
        damage(there)
        assert not mirror.is_verified()
        admin(mirror.server, "remote", "resync", here.bucket)
        mirror.wait_until_sent()
        rclone_check(here, there, count=4)
    here.delete("deleted")
    here.put("later", b"1")
    admin(mirror.server, "remote", "resync", here.bucket)
    mirror.wait_until_sent()
    assert (there.find("later"), there.find("deleted")) == (b"1", b"right")


def test_keys_that_a_store_rewrites_harm_no_other_object(new_mirror):
    """SeaweedFS takes keys for paths, and MinIO refuses some. Such a key may fail, but must not be reported as copied."""
    odd = ["../outside", "x/../a/b", "./a/b", "a//b", "a\\b", "/a/b", "n" * 300]
    mirrors = [new_mirror(store) for store in STORES]
    for mirror in mirrors:
        mirror.remote.place.s3.put_object(Bucket=mirror.remote.place.bucket, Key="outside", Body=b"not Onggi's")
        mirror.begin("--deletes")
        mirror.wait_until_sent()
        mirror.here.put("a/b", b"ordinary")
        mirror.wait_until_sent()
        mirror.here.put_all({key: key.encode() for key in odd})

    def assert_unharmed(there):
        assert there.find("a/b") == b"ordinary"
        assert there.s3.get_object(Bucket=there.bucket, Key="outside")["Body"].read() == b"not Onggi's"

    for mirror in mirrors:
        mirror.wait_until_sent()
        assert_unharmed(mirror.remote.place)
        copied = {key for key in odd if mirror.here.head(key)["ReplicationStatus"] != "FAILED"}
        assert copied <= set(mirror.remote.place.list_keys())
    for mirror in mirrors:
        for key in odd:
            mirror.here.delete(key)
    for mirror in mirrors:
        mirror.wait_until_sent()
        assert_unharmed(mirror.remote.place)


def test_encrypted_and_locked_objects_arrive_and_the_metrics_show_what_does_not(new_mirror):
    mirror = new_mirror("minio")
    mirror.here = here = Place.create(mirror.server.endpoint, ObjectLockEnabledForBucket=True)
    there, proxy = mirror.remote.place, mirror.remote.proxy
    bodies = {"small": payload(100), "parts": payload(17 * MIB), "locked": payload(200)}
    here.put("small", bodies["small"], **under("default"))
    here.put_in_parts("parts", bodies["parts"], **under("default"))
    here.put("own key", b"secret", **sse_c(KEY))
    mirror.begin("--deletes")
    assert code_of(here.put, key="refused", body=b"secret", **sse_c(KEY)) == "NotImplemented"
    here.put("locked", bodies["locked"], ObjectLockLegalHoldStatus="ON")
    mirror.wait_until_sent()
    assert {key: there.get(key) for key in there.list_keys()} == bodies
    assert here.head("own key", **sse_c(KEY))["ReplicationStatus"] == "FAILED"
    wait_until("the failed object is counted", lambda: mirror.metric("given_up") == 1)

    proxy.go_down()
    here.delete("own key")
    wait_until("the alarm has its metrics", lambda: mirror.metric("refused") == 1 and mirror.metric("lag_seconds"))
    proxy.heal()
    wait_until("the alarm ends", lambda: [mirror.metric(name) for name in ("refused", "given_up", "versions_behind")] == [0, 0, 0])
