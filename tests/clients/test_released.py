"""This version opens all data that a released version stored.

`tests/released/0d1ef5e` has data directories of a node of that commit, one after a normal stop and one after a kill, and
`found.json`, everything that an S3 client saw in them. Files of the drive are included as versions in its bucket.
Its folders `disks` and `cluster` have one machine with three disks and three machines, both killed, with several users.
Later releases have a folder `shards`, which `released.py` wrote.
"""

import json
import os
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from cluster import MOVE_SECONDS_MAX, Member
from endpoint import Endpoint
from released import ROOT_KEY, client, extract, look, look_everywhere, machine_in
from server import Server
from test_replication import wait_until

RELEASES = Path(__file__).resolve().parent.parent / "released"


@pytest.mark.parametrize("archive", sorted(RELEASES.glob("*/*.tar.xz")), ids=lambda path: f"{path.parent.name}-{path.name[:-7]}")
def test_data_of_a_release_opens_whole(archive, tmp_path):
    extract(archive, tmp_path)
    server = Server.start(Path(os.environ["ONGGI_BIN"]), tmp_path, tls=False)
    try:
        assert look(replace(server.endpoint, **ROOT_KEY).boto3()) == json.loads((archive.parent / "found.json").read_text())
    finally:
        server.stop()


@pytest.fixture
def members():
    members = []
    yield members
    for member in members:
        if member.is_running():
            member.kill()


@pytest.mark.parametrize("folder", sorted(RELEASES.glob("*/disks")), ids=lambda path: path.parent.name)
def test_several_disks_of_a_release_get_copies_and_survive_the_loss_of_one(folder, members, tmp_path):
    users = unpack(folder, tmp_path)
    machine = Member(Path(os.environ["ONGGI_BIN"]), tmp_path, tuple(ROOT_KEY.values()))
    machine.data_dir, *machine.more_data_dirs = sorted(tmp_path.glob("disk*"))
    members.append(machine)
    # Extents end in zeros.
    fullest = max(machine.more_data_dirs, key=lambda disk: sum(len(file.read_bytes().rstrip(b"\0")) for file in disk.glob("extents/*")))
    machine.start()
    # The old bytes are on their way to other disks, or about to be.
    check(machine, users)
    machine.kill()
    machine.start()
    wait_until_safe(members, "disks_may_fail")
    machine.kill()
    shutil.rmtree(fullest)
    machine.start()
    check(machine, users)


@pytest.mark.parametrize("folder", sorted(RELEASES.glob("*/cluster")), ids=lambda path: path.parent.name)
def test_a_cluster_of_a_release_gets_volumes_and_survives_the_loss_of_a_machine(folder, members, tmp_path):
    users = unpack(folder, tmp_path)
    for number in (1, 2, 3):
        member = Member(Path(os.environ["ONGGI_BIN"]), tmp_path / f"n{number}", tuple(ROOT_KEY.values()))
        # The nodes find each other at the addresses in their records.
        member.peer_address = f"127.0.19.{number}:9002"
        members.append(member)
    with ThreadPoolExecutor() as threads:
        list(threads.map(Member.start, members))
    check(members[0], users)
    wait_until_safe(members, "hosts_may_fail")
    members[0].kill()
    check(members[1], users)


@pytest.mark.parametrize("folder", sorted(RELEASES.glob("*/shards")), ids=lambda path: path.parent.name)
def test_shards_keys_and_shares_of_a_release_open_and_are_brought_up_to_survive_two_losses(folder, members, tmp_path):
    recorded = unpack(folder, tmp_path)
    machine = machine_in(Path(os.environ["ONGGI_BIN"]), tmp_path)
    members.append(machine)
    machine.start()
    assert look_everywhere(machine, recorded["keys"]) == recorded["found"]
    deadline = time.monotonic() + MOVE_SECONDS_MAX
    while (safety := machine.admin("status")["safety"])["disks_may_fail"] < 2:
        assert time.monotonic() < deadline, f"{safety}\n{machine.log_tail()}"
        time.sleep(0.5)
    machine.kill()
    for lost in machine.more_data_dirs[-2:]:
        shutil.rmtree(lost)
    machine.start()
    assert look_everywhere(machine, recorded["keys"]) == recorded["found"]


def test_buckets_of_the_first_release_are_divided_and_merged(members, tmp_path):
    found = unpack(RELEASES / "0d1ef5e", tmp_path)
    machine = Member(Path(os.environ["ONGGI_BIN"]), tmp_path, tuple(ROOT_KEY.values()))
    members.append(machine)
    divide_and_merge(machine, machine.keys, ["locked", "plain", "versions"], lambda: look(client(machine, machine.keys)), found)


@pytest.mark.parametrize("folder", sorted(RELEASES.glob("*/shards")), ids=lambda path: path.parent.name)
def test_buckets_with_shards_and_keys_of_a_release_are_divided_and_merged(folder, members, tmp_path):
    recorded = unpack(folder, tmp_path)
    keys = recorded["keys"]
    machine = machine_in(Path(os.environ["ONGGI_BIN"]), tmp_path)
    members.append(machine)
    divide_and_merge(machine, keys["ann"], ["jars", "site"], lambda: look_everywhere(machine, keys), recorded["found"])


def divide_and_merge(machine, key, buckets, look_at_all, found):
    """Gives each name a range of its own, and then merges all ranges again. Clients must see no difference."""
    machine.settings.append("cluster.range_entries_max=0")
    machine.start()
    s3, boundaries = client(machine, key), []
    for bucket in buckets:
        listed = s3.list_object_versions(Bucket=bucket) | s3.list_multipart_uploads(Bucket=bucket)
        names = {entry["Key"] for kind in ("Versions", "Uploads") for entry in listed.get(kind, [])}
        boundaries += [(bucket, "--at", name) for name in sorted(names)]

    def try_first_split():
        with suppress(AssertionError):
            return machine.admin("bucket", "split", *boundaries[0])

    wait_until("the store has the format level of key ranges, and is split", try_first_split)
    for boundary in boundaries[1:]:
        machine.admin("bucket", "split", *boundary)
    assert look_at_all() == found
    machine.kill()
    machine.start()
    assert look_at_all() == found
    for boundary in boundaries:
        machine.admin("bucket", "merge", *boundary)
    assert look_at_all() == found
    assert machine.complaints() == []


def unpack(folder, target):
    extract(folder / "killed.tar.xz", target)
    return json.loads((folder / "found.json").read_text())


def check(member, users):
    for user in users:
        s3 = Endpoint(f"http://127.0.0.1:{member.s3_port}", user["access_key"], user["secret_key"]).boto3()
        assert look(s3) == user["found"]


def wait_until_safe(members, may_fail):
    member, deadline = members[-1], time.monotonic() + MOVE_SECONDS_MAX
    while True:
        safety = member.admin("status")["safety"]
        has_volumes = any("creating volumes" in each.log.read_text(errors="replace") for each in members)
        if has_volumes and safety[may_fail] >= 1 and safety["volumes_moving"] == 0:
            return
        assert time.monotonic() < deadline, f"{safety}\n{member.log_tail()}"
        time.sleep(0.5)
