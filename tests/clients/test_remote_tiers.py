"""A storage class that lies in MinIO, SeaweedFS or Garage, behind a link that fails."""

import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from faulty_proxy import UNRELIABLE, Fault
from other_stores import STORES
from payload import KIB, MIB, payload
from remotes import HEADERS, ON_LOOPBACK, Place, Remote, admin, assert_secret_is_nowhere, rclone_check, sample_bodies, try_admin
from server import Server, is_complaint
from test_backup import backup, successor
from test_encryption import KEY, sse_c
from test_iam import code_of
from test_import import TOMORROW, contents
from test_named_keys import start
from test_remote_source import patiently, status_of
from test_replication import wait_until

COLD = "GLACIER_IR"
INLINE_BYTES_MAX = 32 * KIB
SETTINGS = [ON_LOOPBACK, "storage.sweep_grace=6s", "storage.sweep_interval=2s", "storage.tier_delete_delay=0s", "s3.lifecycle_day=2s"]
# Compression cannot hide it, because the bytes around it are random.
CANARY = payload(64, seed=66)
SECRET = payload(200 * KIB, 1) + CANARY + payload(200 * KIB, 2)


@dataclass
class Tier:
    server: Server
    remote: Remote

    def status(self):
        [tier] = admin(self.server, "tier", "list")["tiers"]
        return tier

    def wait_for_blobs(self, count):
        """Waits until the records name this many blobs on the tier, and the remote has nothing else."""
        there = self.remote.place
        wait_until(f"the tier has {count} blobs", lambda: self.status()["blobs"] == count)
        wait_until(f"the remote has {count} objects and no upload", lambda: len(there.list_keys()) == count and not there.uploads())

    def transition(self, here):
        transition = {"Date": datetime(2020, 1, 1, tzinfo=UTC), "StorageClass": COLD}
        rule = {"Status": "Enabled", "Filter": {"ObjectSizeGreaterThan": INLINE_BYTES_MAX}, "Transitions": [transition]}
        here.s3.put_bucket_lifecycle_configuration(Bucket=here.bucket, LifecycleConfiguration={"Rules": [rule]})

    def empty_and_remove(self):
        admin(self.server, "tier", "drain", COLD)
        wait_until("the tier is removed", lambda: try_admin(self.server, "tier", "remove", COLD).returncode == 0)
        assert self.remote.place.list_keys() == []
        admin(self.server, "remote", "remove", self.remote.name)
        self.remote.proxy.go_down()


@pytest.fixture
def new_tier(stack, tmp_path, other_store):
    def set_tier(store, *settings, folder=tmp_path):
        changed = {setting.partition("=")[0]: setting for setting in [*SETTINGS, *settings]}
        server = start(stack, folder / store, *changed.values())
        remote = Remote.add(stack, server, other_store(store))
        admin(server, "remote", "tier", COLD, remote.name)
        return Tier(server, remote)

    return set_tier


def is_for_blob(request, method):
    """Leaves out the requests for parts, for listings, and for the marks that a cluster keeps writing."""
    return request.method == method and not request.query and "-marks/" not in request.key


def identity(here, key):
    head = here.head(key)
    return [head.get(name) for name in ["ETag", "LastModified", "VersionId", "ObjectLockMode", "ObjectLockRetainUntilDate", *HEADERS]]


def assert_read_fails(read):
    """The status says that the server has failed, or the body breaks off."""
    with pytest.raises((ClientError, BotoCoreError)) as failed:
        read()
    assert not isinstance(failed.value, ClientError) or failed.value.response["ResponseMetadata"]["HTTPStatusCode"] >= 500


@pytest.mark.parametrize("store", STORES)
def test_objects_go_to_the_tier_and_come_back_despite_faults_and_a_crash(new_tier, other_store, store):
    tier = new_tier(store)
    there, proxy = tier.remote.place, tier.remote.proxy
    here, reference = Place.create(tier.server.endpoint, ObjectLockEnabledForBucket=True), Place.create(other_store("garage"))
    bodies = sample_bodies()
    here.put_all(bodies)
    here.put("locked", payload(MIB), **HEADERS, ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=TOMORROW, Tagging="team=kiln")
    here.put_in_parts("parts", payload(6 * MIB), ServerSideEncryption="AES256")
    bodies |= {"locked": payload(MIB), "parts": payload(6 * MIB)}
    reference.put_all(bodies)
    before = {key: identity(here, key) for key in bodies}
    moving = [key for key, body in bodies.items() if len(body) > INLINE_BYTES_MAX]

    proxy.fail_randomly(0.15, (*UNRELIABLE, Fault.LATE, Fault.REPEAT, Fault.FLIP_REQUEST))
    tier.transition(here)
    wait_until("something was sent", lambda: sum(is_for_blob(request, "PUT") for request in proxy.requests) >= 5)
    tier.server.restart()
    wait_until("all have the class", lambda: all(here.head(key).get("StorageClass") == COLD for key in moving))
    assert patiently(lambda: here.get("parts", Range="bytes=5000000-5999999")) == bodies["parts"][5_000_000:6_000_000]
    assert patiently(lambda: here.get("text", Range="bytes=1000000-1000099")) == bodies["text"][1_000_000:1_000_100]
    assert any(request.fault for request in proxy.requests)
    proxy.heal()
    # One object has two parts.
    tier.wait_for_blobs(len(moving) + 1)
    rclone_check(here, reference, count=len(bodies))
    assert {key: identity(here, key) for key in bodies} == before
    assert here.tags("locked") == {"team": "kiln"}
    assert code_of(here.s3.delete_object, **here.name("locked"), VersionId=here.head("locked")["VersionId"]) == "AccessDenied"

    # A tier that is down fails reads of its own bytes only, and gets the deletes later.
    proxy.go_down()
    assert status_of(lambda: here.get("a0")) == 503
    here.delete("a0", VersionId=here.head("a0")["VersionId"])
    reference.delete("a0")
    for place, options in [(here, {"StorageClass": COLD}), (reference, {})]:
        place.put("meanwhile", payload(MIB, 1), **options)
    assert here.get("meanwhile") == payload(MIB, 1)
    assert try_admin(tier.server, "tier", "remove", COLD).returncode != 0
    assert try_admin(tier.server, "remote", "remove", tier.remote.name).returncode != 0
    stored = set(there.list_keys())
    tier.server.restart()
    proxy.heal()
    wait_until("one object has come, and one has gone", lambda: len(stored ^ set(there.list_keys())) == 2)

    tier.empty_and_remove()
    rclone_check(here, reference, count=len(bodies))
    assert identity(here, "locked") == before["locked"]


def test_no_read_fails_while_its_object_moves(new_tier):
    tier = new_tier("minio")
    here = Place.create(tier.server.endpoint)
    bodies = {str(number): payload(2 * MIB, number) for number in range(4)}
    here.put_all(bodies)
    here.put("slow", payload(40 * MIB))
    has_moved = threading.Event()

    def read(key):
        while not has_moved.is_set():
            assert here.get(key) == bodies[key]

    def slowly(move):
        """The body is larger than the buffers, so the server is still reading it when its bytes move."""
        body = here.s3.get_object(**here.name("slow"))["Body"]
        first = body.read(KIB)
        move()
        assert first + body.read() == payload(40 * MIB)

    def move_there():
        tier.transition(here)
        tier.wait_for_blobs(5)
        wait_until("the other local bytes are freed", lambda: admin(tier.server, "status")["sweep"]["waiting"] <= 1)

    def move_back():
        admin(tier.server, "tier", "drain", COLD)
        wait_until("the tier is empty", lambda: tier.status()["blobs"] == 0)
        wait_until("the other objects of the remote are deleted", lambda: len(tier.remote.place.list_keys()) <= 1)

    with ThreadPoolExecutor(len(bodies)) as pool:
        readers = [pool.submit(read, key) for key in list(bodies)[:2]]
        try:
            slowly(move_there)
            slowly(move_back)
        finally:
            has_moved.set()
        for reader in readers:
            reader.result()


def test_a_crash_at_any_step_leaves_no_loss_and_no_orphan(new_tier):
    tiers = [new_tier(store) for store in STORES]
    steps = {
        "part": (17 * MIB, lambda request: "partNumber" in request.query),
        "put": (MIB, lambda request: is_for_blob(request, "PUT")),
        "read back": (MIB, lambda request: is_for_blob(request, "GET")),
    }

    def crash_at_each_step(tier):
        here, proxy = Place.create(tier.server.endpoint), tier.remote.proxy
        for count, (step, (size, matches)) in enumerate(steps.items(), start=1):
            hit = proxy.fail_next(Fault.HOLD_AFTER, matches)
            here.put(step, payload(size), StorageClass=COLD)
            wait_until(f"the remote has answered the {step}", lambda hit=hit: hit and hit[0].status)
            tier.server.restart()
            proxy.heal()
            wait_until("the object has moved", lambda count=count: tier.status()["blobs"] == count)
        hit = proxy.fail_next(Fault.HOLD_BEFORE, lambda request: is_for_blob(request, "DELETE"))
        here.delete("put")
        wait_until("a delete is on its way", hit.copy)
        tier.server.process.kill()
        proxy.go_down()
        proxy.heal()
        tier.server.restart()
        tier.wait_for_blobs(2)
        assert [here.get("part"), here.get("read back")] == [payload(17 * MIB), payload(MIB)]

    with ThreadPoolExecutor(len(tiers)) as pool:
        list(pool.map(crash_at_each_step, tiers))


def test_wrong_bytes_of_the_tier_never_reach_a_client(new_tier):
    tier = new_tier("seaweedfs")
    here, there, proxy = Place.create(tier.server.endpoint), tier.remote.place, tier.remote.proxy
    # Without a checksum, the client cannot notice wrong bytes by itself.
    here.s3 = here.endpoint.boto3(retries={"total_max_attempts": 1}, response_checksum_validation="when_required")
    body = payload(MIB)

    # The local bytes stay as long as the copy cannot be verified.
    proxy.rule = lambda request: Fault.FLIP_RESPONSE if is_for_blob(request, "GET") else None
    here.put("k", body, StorageClass=COLD)
    wait_until("a second copy was sent", lambda: sum(is_for_blob(request, "PUT") for request in proxy.requests) >= 2)
    assert (tier.status()["blobs"], here.get("k")) == (0, body)
    proxy.heal()
    tier.wait_for_blobs(1)

    [name] = there.list_keys()
    stored = there.get(name)
    middle = len(stored) // 2
    for damaged in (stored[:middle] + bytes([stored[middle] ^ 1]) + stored[middle + 1 :], stored[:middle], stored[::-1]):
        there.put(name, damaged)
        assert_read_fails(lambda: here.get("k"))
    there.delete(name)
    assert status_of(lambda: here.get("k")) >= 500
    there.put(name, stored)
    assert here.get("k") == body

    errors = [line for line in tier.server.log.read_text().splitlines() if is_complaint(line)]
    assert errors and all("remote tier" in line for line in errors), errors
    tier.server.expects_errors = True


def test_encrypted_objects_stay_encrypted_and_can_be_copied_and_restored(new_tier):
    tier = new_tier("minio")
    here, there, proxy = Place.create(tier.server.endpoint), tier.remote.place, tier.remote.proxy
    long = SECRET * 14
    here.put("managed", SECRET, ServerSideEncryption="AES256", StorageClass=COLD)
    here.put_in_parts("own key", long, **sse_c(KEY), StorageClass=COLD)
    here.put("plain", SECRET, StorageClass=COLD)
    tier.wait_for_blobs(4)
    assert sum(CANARY in there.get(name) for name in there.list_keys()) == 1
    assert here.get("own key", **sse_c(KEY)) == long

    # A copy outlives its source, and is not on the tier unless it asks for the class.
    here.s3.copy_object(**here.name("copy"), CopySource=here.name("managed"), ServerSideEncryption="AES256")
    here.delete("managed")
    assert here.get("copy") == SECRET
    here.s3.restore_object(**here.name("plain"), RestoreRequest={})
    tier.wait_for_blobs(2)
    wait_until("the class is STANDARD", lambda: "StorageClass" not in here.head("plain"))

    # A restore needs no key. When it expires, only the local copy goes.
    names = there.list_keys()
    here.s3.restore_object(**here.name("own key"), RestoreRequest={"Days": 1000})
    wait_until("the copy is back", lambda: 'ongoing-request="false"' in here.head("own key", **sse_c(KEY))["Restore"])
    proxy.go_down()
    assert [here.get("own key", **sse_c(KEY)), here.get("copy"), here.get("plain")] == [long, SECRET, SECRET]
    assert here.list_keys() == ["copy", "own key", "plain"]
    proxy.heal()
    here.s3.restore_object(**here.name("own key"), RestoreRequest={"Days": 1})
    wait_until("the copy has expired", lambda: "Restore" not in here.head("own key", **sse_c(KEY)))
    assert (there.list_keys(), here.get("own key", **sse_c(KEY))) == (names, long)

    # An overwrite reaches the tier too.
    here.put("own key", b"small")
    tier.wait_for_blobs(0)


def test_a_copy_that_expires_while_its_tier_is_down_does_not_cost_the_tier_its_blob(new_tier):
    tier = new_tier("minio")
    here, there, proxy = Place.create(tier.server.endpoint), tier.remote.place, tier.remote.proxy
    here.put("k", SECRET, StorageClass=COLD)
    tier.wait_for_blobs(1)
    names = there.list_keys()
    here.s3.restore_object(**here.name("k"), RestoreRequest={"Days": 1000})
    wait_until("the copy is back", lambda: 'ongoing-request="false"' in here.head("k")["Restore"])

    proxy.go_down()
    here.s3.restore_object(**here.name("k"), RestoreRequest={"Days": 1})
    wait_until("the job has found the tier down", lambda: "could not move the bytes" in tier.server.log.read_text())
    assert (tier.status()["blobs"], here.get("k")) == (1, SECRET)
    proxy.heal()
    wait_until("the copy has expired", lambda: "Restore" not in here.head("k"))
    assert (there.list_keys(), here.get("k")) == (names, SECRET)


def test_a_backup_stays_whole_and_a_trial_restore_leaves_the_tier_alone(new_tier, stack, tmp_path):
    tier = new_tier("garage")
    live, there, place = tier.server, tier.remote.place, tmp_path / "backups"
    here = Place.create(live.endpoint, ObjectLockEnabledForBucket=True)
    here.put("dropped", payload(MIB, 1), StorageClass=COLD)
    here.put("kept", SECRET, StorageClass=COLD, ServerSideEncryption="AES256", ObjectLockLegalHoldStatus="ON")
    here.put_in_parts("parts", payload(6 * MIB), StorageClass=COLD)
    tier.wait_for_blobs(4)
    expected = contents(here.s3, here.bucket)
    backup(live, "create", place)
    # A backup keeps blobs from being freed for another minute, unless the server restarts.
    live.restart()
    here.delete("dropped", VersionId=here.head("dropped")["VersionId"])
    tier.wait_for_blobs(3)
    backup(live, "check", place)
    names = there.list_keys()

    trial = successor(stack, tmp_path / "trial", live, *SETTINGS)
    backup(trial, "restore", place)
    restored = Place(trial.endpoint, here.bucket)
    assert contents(restored.s3, here.bucket) == expected
    assert restored.head("kept")["StorageClass"] == COLD
    # Even an operator who gives the trial the same tier cannot harm the live store.
    admin(trial, "remote", "update", tier.remote.name, "--writable")
    admin(trial, "remote", "tier", COLD, tier.remote.name)
    wait_until("the trial uses the tier", lambda: Tier(trial, tier.remote).status()["blobs"] == 4)
    restored.delete("parts", VersionId=restored.head("parts")["VersionId"])
    admin(trial, "tier", "drain", COLD)
    wait_until("the trial's tier is removed", lambda: try_admin(trial, "tier", "remove", COLD).returncode == 0)
    assert there.list_keys() == names
    assert [here.get("kept"), here.get("parts")] == [SECRET, payload(6 * MIB)]
    assert_secret_is_nowhere(tier.remote, tmp_path)
