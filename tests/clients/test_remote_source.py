"""A bucket whose objects still lie in MinIO, SeaweedFS or Garage, behind a link that fails."""

import gzip
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from faulty_proxy import Fault
from other_stores import STORES
from payload import KIB, MIB, payload
from remotes import (
    HEADERS,
    NEIGHBOURS,
    ON_LOOPBACK,
    PREFIX,
    Place,
    Remote,
    admin,
    assert_secret_is_nowhere,
    rclone_check,
    sample_bodies,
    try_admin,
)
from server import Server
from test_iam import code_of
from test_named_keys import start
from test_replication import wait_until


@dataclass
class Move:
    server: Server
    here: Place
    remote: Remote

    def command(self, *words):
        return admin(self.server, "remote", "source", self.here.bucket, *words)

    def begin_on_demand(self):
        self.command(self.remote.name, "--paused")

    def finish(self):
        """Fetches the rest, ends the source, and takes it away."""
        if self.command()["paused"]:
            self.command("--resume")
        status = wait_until("the source can go", lambda: (status := self.command())["state"] == "complete" and status)
        assert status["objects_failed"] == 0, status
        self.command("--end")
        self.remote.proxy.go_down()
        assert self.remote.changes() == []


@pytest.fixture
def new_move(stack, tmp_path, other_store):
    server = start(stack, tmp_path / "onggi", ON_LOOPBACK)
    return lambda store: Move(server, Place.create(server.endpoint), Remote.add(stack, server, other_store(store)))


def patiently(call):
    """Repeats a request after a server's error or a broken body, as an application does."""

    def attempt():
        try:
            return [call()]
        except ClientError as error:
            assert error.response["ResponseMetadata"]["HTTPStatusCode"] >= 500, error
        except BotoCoreError:
            pass
        return None

    return wait_until("the request succeeds", attempt)[0]


def status_of(call):
    with pytest.raises(ClientError) as refused:
        call()
    return refused.value.response["ResponseMetadata"]["HTTPStatusCode"]


@pytest.mark.parametrize("store", STORES)
def test_applications_switch_first_and_the_data_follows_despite_faults_and_a_crash(new_move, store, tmp_path):
    move = new_move(store)
    here, there, proxy = move.here, move.remote.place, move.remote.proxy
    bodies = sample_bodies()
    there.put_all(bodies)
    there.put("described", b"jar", **HEADERS, Tagging="team=kiln")
    there.put_in_parts("parts", payload(11 * MIB))
    move.begin_on_demand()
    assert try_admin(move.server, "remote", "source", here.bucket, "--end").returncode != 0
    proxy.fail_randomly(0.15)

    for key in list(bodies)[::2]:
        assert patiently(lambda key=key: here.get(key)) == bodies[key], key
    assert patiently(lambda: here.get("parts", Range="bytes=5000000-5999999")) == payload(11 * MIB)[5_000_000:6_000_000]
    assert patiently(lambda: here.get("large", Range="bytes=-10")) == bodies["large"][-10:]
    patiently(lambda: here.s3.copy_object(**here.name("copy"), CopySource=here.name("a-b")))
    for key in ("a/b", "new"):
        here.put(key, b"written here")
    here.delete("a0")
    move.command("--resume")
    wait_until("the job has begun", lambda: move.command()["state"] != "counting")
    move.server.restart()
    move.finish()
    assert any(request.fault for request in proxy.requests)

    for key in ("described", "parts", "empty"):
        same = ["ETag", "LastModified", "ContentLength", *HEADERS]
        old, new = there.head(key), here.head(key)
        old["Metadata"] = {name.lower(): value for name, value in old["Metadata"].items()}
        assert [new.get(name) for name in same if name in old] == [old[name] for name in same if name in old]
    assert here.tags("described") == ({} if store == "garage" else {"team": "kiln"})
    there.put_all({"copy": bodies["a-b"], "a/b": b"written here", "new": b"written here"})
    there.delete("a0")
    rclone_check(here, there, count=len(bodies) + 3)
    assert_secret_is_nowhere(move.remote, tmp_path)


@pytest.mark.parametrize("store", STORES)
def test_listings_show_both_and_conditions_count_the_source(new_move, store):
    move = new_move(store)
    here, there = move.here, move.remote.place
    there.put_all(dict.fromkeys([*NEIGHBOURS, "both", "gone/1", "z"], b"there"))
    move.begin_on_demand()
    here.put_all(dict.fromkeys(["a!", "a/a", "both", "y/1"], b"here"))
    here.delete("gone/1")
    expected = sorted([*NEIGHBOURS, "a!", "a/a", "both", "y/1", "z"])
    for page_size in (1, 2, 1000):
        assert here.list_keys(PaginationConfig={"PageSize": page_size}) == expected
        for version in ("list_objects", "list_objects_v2"):
            pages = here.s3.get_paginator(version).paginate(Bucket=here.bucket, Delimiter="/", PaginationConfig={"PageSize": page_size})
            listed = pages.build_full_result()
            assert [folder["Prefix"] for folder in listed["CommonPrefixes"]] == ["a b/", "a/", "y/"]
            assert [(entry["Key"], entry["Size"]) for entry in listed["Contents"]] == [
                ("a!", 4), ("a-b", 5), ("a.txt", 5), ("a0", 5), ("both", 4), ("z", 5),
            ]  # fmt: skip
    assert here.list_keys(StartAfter="a-b") == expected[expected.index("a-b") + 1 :]

    etag = there.head("z")["ETag"]
    assert status_of(lambda: here.put("a-b", b"new", IfNoneMatch="*")) == 412
    assert status_of(lambda: here.put("a.txt", b"new", IfMatch='"00000000000000000000000000000000"')) == 412
    assert status_of(lambda: here.get("z", IfNoneMatch=etag)) == 304
    here.put("a0", b"new", IfMatch=etag)
    here.put("gone/1", b"new", IfNoneMatch="*")
    # SeaweedFS answers a GET of a folder with 200.
    assert [here.find(key) for key in ("a", "a/c", "a/c/", "nowhere")] == [None] * 4
    assert code_of(here.s3.delete_bucket, Bucket=here.bucket) == "BucketNotEmpty"


def test_a_source_that_cannot_be_reached_gives_an_error_and_never_404(new_move):
    move = new_move("minio")
    here, there, proxy = move.here, move.remote.place, move.remote.proxy
    there.put_all(dict.fromkeys(["kept", "missed", "deleted", "overwritten"], b"there"))
    move.begin_on_demand()
    assert here.get("kept") == b"there"
    calls = [lambda: here.get("missed"), lambda: here.head("nowhere"), here.list_keys, lambda: here.put("missed", b"1", IfNoneMatch="*")]

    def assert_errors():
        with ThreadPoolExecutor(len(calls)) as pool:
            assert list(pool.map(status_of, calls)) == [503] * len(calls)

    for fault in (Fault.DENY, Fault.THROTTLE, Fault.DROP_BEFORE):
        proxy.rule = lambda request, fault=fault: fault
        assert_errors()
    proxy.go_down()
    assert_errors()
    assert here.get("kept") == b"there"
    here.delete("deleted")
    here.put("overwritten", b"here")
    proxy.heal()
    assert patiently(here.list_keys) == ["kept", "missed", "overwritten"]
    assert [here.find(key) for key in ("deleted", "overwritten")] == [None, b"here"]

    # A HEAD in a missing bucket gets the same 404 as a HEAD of a missing key.
    for key in there.list_keys():
        there.delete(key)
    there.s3.delete_bucket(Bucket=there.bucket)
    assert [status_of(lambda: here.head("unasked")), status_of(lambda: here.get("unasked too")), status_of(here.list_keys)] == [503] * 3


def test_concurrent_misses_share_one_fetch(new_move):
    move = new_move("minio")
    body = payload(2 * MIB)
    move.remote.place.put("wanted", body)
    move.begin_on_demand()
    move.remote.proxy.limit_link(20e6, 0.1)
    with ThreadPoolExecutor(12) as pool:
        assert list(pool.map(move.here.get, ["wanted"] * 12)) == [body] * 12
    assert move.here.get("wanted") == body
    assert sum(request.response_bytes for request in move.remote.requests("GET", "wanted")) == len(body)


@pytest.mark.parametrize("is_versioned", [False, True])
def test_a_write_or_delete_during_a_fetch_wins(new_move, is_versioned):
    move = new_move("garage")
    here, remote = move.here, move.remote
    if is_versioned:
        here.enable_versioning()
    keys = ["overwritten", "deleted", "written and deleted"]
    remote.place.put_all(dict.fromkeys(keys, payload(100 * KIB)))
    held = [PREFIX + key for key in keys]
    remote.proxy.rule = lambda request: Fault.HOLD_AFTER if request.method == "GET" and request.key in held and not request.query else None
    move.command(remote.name)
    wait_until("the fetches are under way", lambda: all(remote.requests("GET", key) for key in keys))
    here.put_all(dict.fromkeys(["overwritten", "written and deleted"], b"here"))
    here.delete("deleted")
    here.delete("written and deleted")
    remote.proxy.heal()
    move.finish()
    assert [here.find(key) for key in keys] == [b"here", None, None]
    assert here.list_keys() == ["overwritten"]


@pytest.mark.parametrize("store", STORES)
def test_damaged_or_changed_bytes_are_neither_served_nor_kept(new_move, store):
    move = new_move(store)
    here, there, proxy = move.here, move.remote.place, move.remote.proxy
    bodies = {fault.name: payload(MIB, fault.value) for fault in (Fault.CUT_RESPONSE, Fault.FLIP_RESPONSE)}
    packed = gzip.compress(b"a line of a log\n" * 100_000)
    there.put_all(bodies | {"changed": payload(MIB), "removed": payload(MIB)})
    there.put("packed", packed, ContentEncoding="gzip")
    move.begin_on_demand()

    def fetches(key):
        return lambda request: request.method == "GET" and request.key == PREFIX + key and not request.query

    for key, body in bodies.items():
        hit = proxy.fail_next(Fault[key], fetches(key))
        assert patiently(lambda key=key: here.get(key)) == body, key
        assert hit
    assert here.get("packed") == packed

    # An application that has not switched yet changes the source between Onggi's HEAD and its GET.
    for key, change, allowed in [
        ("changed", lambda: there.put("changed", payload(2 * MIB)), payload(2 * MIB)),
        ("removed", lambda: there.delete("removed"), None),
    ]:
        hit = proxy.fail_next(Fault.HOLD_BEFORE, fetches(key))
        with ThreadPoolExecutor(1) as pool:
            read = pool.submit(patiently, lambda key=key: here.find(key))
            wait_until("the fetch has begun", hit.copy)
            change()
            proxy.release()
            assert read.result() == allowed, key
    move.finish()
    assert {key: here.get(key) for key in here.list_keys()} == bodies | {"changed": payload(2 * MIB), "packed": packed}


@pytest.mark.parametrize("store", STORES)
def test_damaged_bytes_of_a_multipart_object_are_neither_served_nor_kept(new_move, store):
    move = new_move(store)
    there, parts = move.remote.place, [payload(5 * MIB, 1), payload(6 * MIB, 2), payload(7, 3)]
    upload = there.name("parts") | {"UploadId": there.s3.create_multipart_upload(**there.name("parts"))["UploadId"]}
    sent = [{"PartNumber": n, "ETag": there.s3.upload_part(**upload, PartNumber=n, Body=part)["ETag"]} for n, part in enumerate(parts, 1)]
    there.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": sent})
    move.begin_on_demand()
    move.remote.proxy.rule = lambda request: Fault.FLIP_RESPONSE if request.key == PREFIX + "parts" and not request.query else None
    with pytest.raises((BotoCoreError, ClientError)):
        move.here.get("parts")
    move.remote.proxy.heal()
    move.finish()
    assert move.here.get("parts") == b"".join(parts)


@pytest.mark.parametrize("store", STORES)
def test_an_object_below_the_key_of_another_is_not_lost(new_move, store, tmp_path):
    """SeaweedFS lists `a` as `a/` or not at all, and has no ranges of it. No listing of MinIO shows the keys below `a/`."""
    move = new_move(store)
    bodies = {"a": payload(50 * KIB), "a/b": b"text" * MIB, "a/b/c": b"c", "a/empty": b"", "a/empty/d": b"d", "z": b"z"}
    for key, body in bodies.items():
        move.remote.place.put(key, body)
    status = move.command(move.remote.name, "--wait")
    assert (status["warning"] is not None) == (store == "minio")
    if store == "minio":
        assert "--fetch" in status["warning"] and move.here.list_keys() == ["a", "z"]
        (tmp_path / "keys").write_text("".join(f"{key}\n" for key in [*bodies, "nowhere"]))
        move.command("--fetch", tmp_path / "keys")
    move.finish()
    listed = [entry["Key"] for entry in move.here.s3.list_objects_v2(Bucket=move.here.bucket)["Contents"]]
    assert {key: move.here.get(key) for key in listed} == bodies


def test_an_import_names_what_minio_hides_and_does_not_delete_it(new_move):
    move = new_move("minio")
    there, store = Place.create(move.remote.place.endpoint), move.remote.place.endpoint
    words = ["import", store.url, "--bucket", there.bucket, "--to", move.server.endpoint.url, "--ca", move.server.endpoint.ca_file, "--delete"]
    for key in ("a/b", "a"):
        there.put(key, b"clay")
        report = admin(move.server, *words, FROM_ACCESS_KEY=store.access_key, FROM_SECRET_KEY=store.secret_key)
    assert Place(move.server.endpoint, there.bucket).list_keys() == ["a", "a/b"]
    assert any("lists no key below" in note for note in report["notes"])


def test_no_key_reads_another_object_of_the_source(new_move):
    """SeaweedFS takes keys for paths. The key of the remote may read more than the bucket's users should."""
    move = new_move("seaweedfs")
    there = move.remote.place
    there.s3.put_object(Bucket=there.bucket, Key="outside", Body=b"private")
    there.put("a/b", b"ordinary")
    move.begin_on_demand()
    for key in ("../outside", "x/../../outside", "..\\outside", "x/../a/b", "./a/b", "a//b", "a\\b", "/a/b"):
        assert status_of(lambda key=key: move.here.get(key)) in (400, 404), key
    move.finish()
    assert move.here.list_keys() == ["a/b"]


def test_the_job_finds_every_page_of_a_listing_that_is_out_of_order(new_move):
    move = new_move("seaweedfs")
    keys = [f"{folder}/{number}" for folder, count in [("a", 600), ("a-b", 450), ("a b", 5)] for number in range(count)]
    move.remote.place.put_all(dict.fromkeys(keys, b"1"))
    move.command(move.remote.name)
    move.finish()
    assert move.here.list_keys() == sorted(keys)
