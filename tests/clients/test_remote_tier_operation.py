"""What an operator meets with tiers: copies of the store, alarms, backups, disks of both kinds, wrong clocks and full disks."""

import re
import shutil
import subprocess
import time

import pytest
import requests

from divided_buckets import not_in_divided_buckets
from faulty_proxy import Fault
from payload import MIB, payload
from remotes import Place, Remote, admin, try_admin
from test_backup import backup, successor
from test_expiry import HOUR, LIBRARY
from test_minio_freeing import small_disk  # noqa: F401
from test_named_keys import start
from test_remote_tiers import COLD, SETTINGS, is_for_blob, new_tier  # noqa: F401
from test_replication import wait_until

A_DAY_OF_DELAY = "storage.tier_delete_delay=1d"


def tier_alarms(server):
    return [alarm["name"] for alarm in admin(server, "status")["alarms"] if "Tier" in alarm["name"]]


def metric(server, name):
    text = requests.get(f"{server.web}/metrics", verify=str(server.endpoint.ca_file), timeout=60).text
    found = re.search(rf'^onggi_tier_{name}{{class="{COLD}"}} (\d+)$', text, re.MULTILINE)
    return int(found[1]) if found else None


def blobs_on(place):
    """Leaves out the notes of delayed deletes."""
    return [key for key in place.list_keys() if "." not in key]


def restore_for_days(here, key, days=1000):
    here.s3.restore_object(**here.name(key), RestoreRequest={"Days": days})
    wait_until("the copy is back", lambda: 'ongoing-request="false"' in here.head(key)["Restore"])


def kill(server):
    server.process.kill()
    server.process.wait()


def damage_local_copy(server, body):
    """Changes a byte in the latest copy of the body on the disk."""
    kill(server)
    sample = body[1000:1064]
    path = max((path for path in (server.data_dir / "extents").rglob("*") if path.is_file() and sample in path.read_bytes()), key=str)
    stored = bytearray(path.read_bytes())
    stored[stored.rindex(sample)] ^= 1
    path.write_bytes(stored)
    server.restart()


def restore_and_damage(tier, key, body):
    """Returns a new bucket with one object on the tier, whose restored copy is damaged."""
    here = Place.create(tier.server.endpoint)
    here.put(key, body, StorageClass=COLD)
    tier.wait_for_blobs(1)
    restore_for_days(here, key)
    damage_local_copy(tier.server, body)
    return here


def test_a_trial_with_a_copy_deletes_nothing_from_the_tier_of_the_stopped_original(new_tier):  # noqa: F811
    tier = new_tier("minio")
    server, there = tier.server, tier.remote.place
    here, original = Place.create(server.endpoint), server.data_dir.with_name("original")
    here.put_all({"deleted": payload(MIB, 1), "drained": payload(MIB, 2)}, StorageClass=COLD)
    tier.wait_for_blobs(2)
    names = there.list_keys()

    kill(server)
    server.data_dir.rename(original)
    subprocess.run(["cp", "-a", original, server.data_dir], check=True)
    server.restart()
    here.delete("deleted")
    admin(server, "tier", "drain", COLD)
    wait_until("the trial needs no blob", lambda: tier.status()["blobs"] == 0)
    wait_until("the trial has tried to delete", lambda: "cannot delete from a remote tier" in server.log.read_text())
    wait_until("the trial warns", lambda: tier_alarms(server) == ["OnggiTierShared"])
    server.restart()
    assert "copy of its data directories" in try_admin(server, "tier", "scan", COLD).stderr
    assert there.list_keys() == names

    kill(server)
    shutil.rmtree(server.data_dir)
    original.rename(server.data_dir)
    server.restart()
    assert [here.get("deleted"), here.get("drained")] == [payload(MIB, 1), payload(MIB, 2)]
    wait_until("the original warns", lambda: tier_alarms(server) == ["OnggiTierShared"])
    assert "another copy" in admin(server, "tier", "list")["tiers"][0]["problem"]
    admin(server, "tier", "claim", COLD)
    here.delete("deleted")
    tier.wait_for_blobs(1)
    wait_until("the alarm has ended", lambda: not tier_alarms(server))


def test_a_start_that_may_be_that_of_a_snapshot_delays_the_deletes_of_older_blobs(new_tier):  # noqa: F811
    tier = new_tier("minio", A_DAY_OF_DELAY)
    server, there = tier.server, tier.remote.place
    here = Place.create(server.endpoint)
    here.put_all({"a": payload(MIB, 1), "b": payload(MIB, 2)}, StorageClass=COLD)
    tier.wait_for_blobs(2)
    older = there.list_keys()
    server.restart()
    here.put("newer", payload(MIB, 3), StorageClass=COLD)
    tier.wait_for_blobs(3)
    for key in ["a", "b", "newer"]:
        here.delete(key)
    wait_until("the older blobs have notes", lambda: blobs_on(there) == older and len(there.list_keys()) == 4)
    wait_until("they count as waiting", lambda: metric(server, "deletes_waiting") == 2)
    assert not tier.status()["needs_claim"]

    # The delay counts from the note, and not from the latest start.
    note = there.list_keys()[1]
    blob, _, noted_ms = note.partition(".")
    there.put(f"{blob}.{int(noted_ms) - 25 * HOUR * 1000}", b"")
    wait_until("one blob is gone with its notes", lambda: blobs_on(there) == older[1:] and len(there.list_keys()) == 2)
    admin(server, "tier", "drain", COLD)
    assert "tier_delete_delay" in try_admin(server, "tier", "remove", COLD).stderr
    admin(server, "tier", "claim", COLD)
    tier.empty_and_remove()


@not_in_divided_buckets
def test_the_status_names_what_depends_on_a_tier_and_alarms_tell_its_faults(new_tier):  # noqa: F811
    tier = new_tier("minio")
    server, there, proxy = tier.server, tier.remote.place, tier.remote.proxy
    large, small = Place.create(server.endpoint), Place.create(server.endpoint)
    large.put_in_parts("parts", payload(6 * MIB), StorageClass=COLD)
    large.put_all({"z": payload(MIB), "inline": b"jar"}, StorageClass=COLD)
    large.put("standard", payload(MIB))
    small.put("k", payload(MIB), StorageClass=COLD)
    expected = [{"bucket": large.bucket, "objects": 2, "bytes": 7 * MIB}, {"bucket": small.bucket, "objects": 1, "bytes": MIB}]
    wait_until("the buckets are named", lambda: tier.status()["buckets"] == expected)
    admin(server, "bucket", "split", large.bucket, "--at", "s")
    wait_until("both key ranges count", lambda: (tier.status()["buckets"], tier.status()["waiting"]) == (expected, 0))
    wait_until("the metrics have them", lambda: (metric(server, "objects"), metric(server, "object_bytes")) == (3, 8 * MIB))
    assert not tier_alarms(server)

    proxy.go_down()
    large.put("waits", payload(MIB), StorageClass=COLD)
    small.delete("k")
    wait_until("the tier is reported", lambda: tier_alarms(server) == ["OnggiTierUnreachable"])
    assert all(metric(server, name) > 0 for name in ["unreachable", "moves_waiting", "deletes_waiting"])
    # A stall takes two looks that find the same queue, and the first look after the outage may have come before the writes.
    wait_until("the queue has stalled", lambda: metric(server, "stalled_seconds") > 0)
    proxy.rule = lambda request: Fault.DENY if is_for_blob(request, "DELETE") else None
    proxy.come_up()
    wait_until("the refused delete is reported", lambda: tier_alarms(server) == ["OnggiTierStuck"])
    proxy.heal()
    tier.wait_for_blobs(4)
    wait_until("all is well", lambda: not tier_alarms(server))
    assert [bucket["bucket"] for bucket in tier.status()["buckets"]] == [large.bucket]

    there.delete(there.list_keys()[0])
    try_admin(server, "lost", "list")
    wait_until("the loss is reported", lambda: tier_alarms(server) == ["OnggiTierDataLost"])


def test_a_backup_needs_no_tier_for_a_restored_object_and_stores_it_once(new_tier, stack, tmp_path):  # noqa: F811
    tier = new_tier("minio")
    server, proxy, place = tier.server, tier.remote.proxy, tmp_path / "backups"
    here = Place.create(server.endpoint)
    bodies = {"whole": payload(2 * MIB, 1), "parts": payload(6 * MIB, 2)}
    here.put("whole", bodies["whole"], StorageClass=COLD)
    here.put_in_parts("parts", bodies["parts"], StorageClass=COLD)
    tier.wait_for_blobs(3)
    for key in bodies:
        restore_for_days(here, key)
    proxy.go_down()
    assert 8 * MIB < backup(server, "create", place)["bytes"] < 9 * MIB
    backup(server, "check", place)
    proxy.heal()

    # The copies expire in the restored store too, which has nothing else.
    other = successor(stack, tmp_path / "restored", server, *SETTINGS)
    backup(other, "restore", place)
    for store in [Place(other.endpoint, here.bucket), here]:
        for key, body in bodies.items():
            store.s3.restore_object(**store.name(key), RestoreRequest={"Days": 1})
            wait_until("the copy has expired", lambda store=store, key=key: "Restore" not in store.head(key))
            assert store.get(key) == body
    assert backup(server, "create", place, "--keep", "1")["bytes"] > 8 * MIB
    backup(server, "check", place)


@pytest.mark.parametrize("ending", ["drain", "restore for good"])
def test_a_damaged_restored_copy_does_not_cost_the_tier_its_blob(new_tier, ending):  # noqa: F811
    tier = new_tier("minio")
    server, body = tier.server, payload(MIB)
    here = restore_and_damage(tier, "k", body)
    if ending == "drain":
        admin(server, "tier", "drain", COLD)
    else:
        here.s3.restore_object(**here.name("k"), RestoreRequest={})
    tier.wait_for_blobs(0)
    assert here.get("k") == body
    assert "fetched from its tier again" in server.log.read_text()
    server.expects_errors = True


def restore_and_damage_two(tier, here):
    """Writes a whole object and one in parts, and damages the ends of their restored copies. Returns their bodies."""
    bodies = {"whole": payload(3 * MIB, 1), "parts": payload(8 * MIB, 2)}
    here.put("whole", bodies["whole"], StorageClass=COLD)
    here.put_in_parts("parts", bodies["parts"], StorageClass=COLD)
    tier.wait_for_blobs(3)
    for key, body in bodies.items():
        restore_for_days(here, key)
        damage_local_copy(tier.server, body[-MIB // 2 :])
    return bodies


def test_an_object_whose_restored_copy_is_damaged_is_read_from_its_tier_and_is_not_lost(new_tier):  # noqa: F811
    tier = new_tier("minio")
    server, here, there = tier.server, Place.create(tier.server.endpoint), tier.remote.place
    bodies = restore_and_damage_two(tier, here)
    for key, body in bodies.items():
        assert here.get(key) == body
        assert here.get(key, Range=f"bytes={MIB + 1}-") == body[MIB + 1 :]
    assert admin(server, "lost", "list")["lost"] == []

    for blob in blobs_on(there):
        there.delete(blob)
    assert sorted(item["name"] for item in admin(server, "lost", "list")["lost"]) == sorted(bodies)
    server.expects_errors = True


def test_an_object_whose_restored_copy_is_damaged_is_replicated_and_mirrored_from_its_tier(new_tier, stack, other_store):  # noqa: F811
    tier = new_tier("minio")
    server, here, replica = tier.server, Place.create(tier.server.endpoint), Place.create(tier.server.endpoint)
    for place in (here, replica):
        place.s3.put_bucket_versioning(Bucket=place.bucket, VersioningConfiguration={"Status": "Enabled"})
    bodies = restore_and_damage_two(tier, here)
    # The bytes for a divided bucket are read and sent, as for another region.
    admin(server, "bucket", "split", replica.bucket, "--at", "t")
    rule = {
        "Priority": 0, "Status": "Enabled", "Filter": {}, "DeleteMarkerReplication": {"Status": "Enabled"},
        "ExistingObjectReplication": {"Status": "Enabled"},
        "Destination": {"Bucket": f"arn:aws:s3:::{replica.bucket}", "StorageClass": "STANDARD"},
    }  # fmt: skip
    role = "arn:aws:iam::000000000001:role/service-role/replication"
    mirror = Remote.add(stack, server, other_store("minio"))
    tier.remote.proxy.go_down()
    here.s3.put_bucket_replication(Bucket=here.bucket, ReplicationConfiguration={"Role": role, "Rules": [rule]})
    admin(server, "remote", "mirror", here.bucket, mirror.name)

    def awaits_tier():
        outboxes = admin(server, "remote", "status")["outboxes"]
        return ["a tier that does not answer" in outbox["refusal"] for outbox in outboxes]

    wait_until("both wait for the tier instead of giving up", lambda: awaits_tier() == [True, True])
    tier.remote.proxy.come_up()
    for place in (replica, mirror.place):
        wait_until("the objects have arrived", lambda place=place: sorted(place.list_keys()) == sorted(bodies))
        assert {key: place.get(key) for key in bodies} == bodies
    server.expects_errors = True


def test_a_backup_takes_an_object_from_its_tier_if_the_restored_copy_is_damaged(new_tier, stack, tmp_path):  # noqa: F811
    tier = new_tier("minio")
    server, here, place = tier.server, Place.create(tier.server.endpoint), tmp_path / "backups"
    bodies = restore_and_damage_two(tier, here)
    backup(server, "create", place)
    backup(server, "check", place)
    other = successor(stack, tmp_path / "restored", server, *SETTINGS)
    backup(other, "restore", place)
    restored = Place(other.endpoint, here.bucket)
    assert admin(other, "lost", "list")["lost"] == []
    for key, body in bodies.items():
        assert restored.get(key) == body
        restored.s3.restore_object(**restored.name(key), RestoreRequest={"Days": 1})
        wait_until("the copy has expired", lambda key=key: "Restore" not in restored.head(key))
        assert restored.get(key) == body

    for blob in blobs_on(tier.remote.place):
        tier.remote.place.delete(blob)
    failed = try_admin(server, "backup", "create", tmp_path / "later")
    assert failed.returncode == 1 and all(key in failed.stdout + failed.stderr for key in bodies), failed
    server.expects_errors = True
    other.expects_errors = True


@pytest.mark.parametrize("new_class", ["STANDARD", COLD])
def test_a_copy_onto_itself_does_not_lose_an_object_whose_restored_copy_is_damaged(new_tier, new_class):  # noqa: F811
    tier = new_tier("minio")
    server, body = tier.server, payload(MIB)
    here = restore_and_damage(tier, "k", body)
    here.s3.copy_object(**here.name("k"), CopySource=here.name("k"), StorageClass=new_class, MetadataDirective="REPLACE")
    wait_until("the damage is found", lambda: "fetched from its tier again" in server.log.read_text())
    wait_until("the version has moved", lambda: tier.status()["objects"] == int(new_class == COLD))
    tier.wait_for_blobs(int(new_class == COLD))
    assert here.get("k") == body
    server.expects_errors = True


def test_the_bytes_of_a_class_lie_on_its_kind_of_disks(stack, tmp_path):
    folder = tmp_path / "server"
    more = [folder / "hdd2", folder / "hdd3", *(folder / "ssd" / str(number) for number in range(3))]
    disks = [f"storage.more_data_dirs={','.join(map(str, more))}", f"storage.hdd_dirs={folder}", f"storage.ssd_dirs={folder / 'ssd'}"]
    server = start(stack, folder, *SETTINGS, *disks, "storage.detect_devices=false")
    here, body = Place.create(server.endpoint), payload(4 * MIB)

    def kinds_with_bytes():
        drives = admin(server, "status")["drives"]
        return {"ssd" if "/ssd/" in drive["data_dir"] else "hdd" for drive in drives if drive["chunks"]["live_bytes"] > 0}

    def objects():
        return [tier["objects"] for tier in admin(server, "tier", "list")["tiers"]]

    wait_until("the disks have joined", lambda: len(admin(server, "status")["drives"]) == 6)
    for name, kind in [("FAST", "ssd"), ("GLACIER", "hdd")]:
        wait_until("the tier is set", lambda name=name, kind=kind: try_admin(server, "tier", "set", name, "--disks", kind).returncode == 0)
    wait_until("the tiers have volumes", lambda: all(tier["reachable"] for tier in admin(server, "tier", "list")["tiers"]))
    here.put("k", body, StorageClass="FAST")
    wait_until("it is counted", lambda: objects() == [1, 0])
    assert kinds_with_bytes() == {"ssd"}
    has_sample = [path for path in folder.rglob("extents/**/*") if path.is_file() and body[1000:1064] in path.read_bytes()]
    assert has_sample and all(path.is_relative_to(folder / "ssd") for path in has_sample)

    here.s3.copy_object(**here.name("k"), CopySource=here.name("k"), StorageClass="GLACIER")
    wait_until("it has moved to the hard disks", lambda: (objects(), kinds_with_bytes()) == ([0, 1], {"hdd"}))
    assert here.get("k") == body


@pytest.mark.skipif(not LIBRARY, reason="NOT TESTED: wrong clocks need libfaketime")
def test_a_clock_that_jumps_forward_moves_and_deletes_nothing_early(new_tier, other_store, tmp_path, monkeypatch):  # noqa: F811
    offset = tmp_path / "offset"
    offset.write_text("+0\n")
    faked = {"LD_PRELOAD": str(LIBRARY), "FAKETIME_TIMESTAMP_FILE": str(offset), "FAKETIME_DONT_FAKE_MONOTONIC": "1", "FAKETIME_CACHE_DURATION": "1", "NO_FAKE_STAT": "1"}
    # Garage takes requests from a clock that is some hours off, so only Onggi can hold them back.
    other_store("garage")
    with monkeypatch.context() as patch:
        for name, value in faked.items():
            patch.setenv(name, value)
        tier = new_tier("garage", "storage.tier_delete_delay=2h")
    server, there = tier.server, tier.remote.place
    here = Place.create(server.endpoint)
    here.put_all({"deleted": payload(MIB, 1), "restored": payload(MIB, 2)}, StorageClass=COLD)
    here.put("aging", payload(MIB, 3))
    tier.wait_for_blobs(2)
    # A day has two seconds here.
    restore_for_days(here, "restored", days=HOUR)
    rule = {"Status": "Enabled", "Filter": {"Prefix": "aging"}, "Transitions": [{"Days": HOUR, "StorageClass": COLD}]}
    here.s3.put_bucket_lifecycle_configuration(Bucket=here.bucket, LifecycleConfiguration={"Rules": [rule]})
    server.restart()
    here.delete("deleted")
    wait_until("the delete is delayed", lambda: len(there.list_keys()) == 3)
    before = there.list_keys()

    def local_bytes():
        return admin(server, "status", **faked)["chunks"]["live_bytes"]

    offset.with_suffix(".new").write_text(f"+{5 * HOUR}\n")
    offset.with_suffix(".new").replace(offset)
    time.sleep(2)
    wait_until("the jump is noticed", lambda: "OnggiClockJumped" in str(admin(server, "status", **faked)["alarms"]))
    # The scan and the lifecycle rules run several times meanwhile.
    time.sleep(8)
    assert admin(server, "tier", "scan", COLD, **faked)["delayed"] == 1
    assert there.list_keys() == before and local_bytes() >= 2 * MIB

    admin(server, "clock", "confirm", **faked)
    wait_until("all three are due", lambda: local_bytes() == 0 and len(set(before) - set(there.list_keys())) == 2)


def test_a_full_disk_pauses_a_drain_and_a_restore_and_loses_nothing(small_disk, new_tier):  # noqa: F811
    tier = new_tier("minio", "storage.reserve_bytes=512MiB", folder=small_disk)
    server, there = tier.server, tier.remote.place
    here = Place.create(server.endpoint)
    bodies = {key: payload(4 * MIB, seed) for seed, key in enumerate(["for days", "for good", "drained"])}
    here.put_all(bodies, StorageClass=COLD)
    tier.wait_for_blobs(3)
    names = there.list_keys()
    subprocess.run(["mount", "-o", f"remount,size={shutil.disk_usage(small_disk).used + 400 * MIB}", small_disk], check=True)
    wait_until("the disk is full", lambda: not admin(server, "status")["drive"]["takes_objects"])

    here.s3.restore_object(**here.name("for days"), RestoreRequest={"Days": 1000})
    here.s3.restore_object(**here.name("for good"), RestoreRequest={})
    admin(server, "tier", "drain", COLD)
    wait_until("the moves are reported", lambda: metric(server, "moves_waiting") == 3 and metric(server, "stalled_seconds") > 0)
    assert "could not move the bytes" in server.log.read_text()
    assert (tier.status()["objects"], there.list_keys()) == (3, names)
    assert try_admin(server, "tier", "remove", COLD).returncode != 0
    assert {key: here.get(key) for key in bodies} == bodies

    subprocess.run(["mount", "-o", "remount,size=2g", small_disk], check=True)
    tier.empty_and_remove()
    assert {key: here.get(key) for key in bodies} == bodies
