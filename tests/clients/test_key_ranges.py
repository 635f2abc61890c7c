"""Buckets that an operator divides into key ranges, on three machines. The ranges lie in different groups."""

import itertools
import json
import os
import random
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
import requests
from botocore.exceptions import BotoCoreError, ClientError, FlexibleChecksumError

from cluster import Cluster
from divided_buckets import not_in_divided_buckets
from drive_user import administer
from endpoint import Endpoint
from payload import KIB, MIB, PART_BYTES_MIN
from released import OWN_KEY, client, look_into
from test_iam import code_of
from test_iam_limits import enable_versioning
from test_named_keys import BINARY, start
from test_replication import wait_until

SETTINGS = ["cluster.range_entries_max=0", "s3.lifecycle_day=2s", "notifications.allowed_networks=127.0.0.0/8"]
BOUNDARIES = ["h", "p"]
# One name in each range.
NAMES = ["a", "n", "z"]
NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    cluster = Cluster(Path(os.environ["ONGGI_BIN"]), tmp_path_factory.mktemp("key-ranges"), SETTINGS)
    try:
        for _ in range(3):
            cluster.add_member()
        cluster.wait_until_settled(copies=3)
        yield cluster
        cluster.stop()
    finally:
        cluster.kill()


@pytest.fixture(scope="module")
def clients(cluster):
    """A client of each machine."""
    return [client(member, cluster.keys) for member in cluster.members]


@pytest.fixture(scope="module")
def admin(cluster):
    return cluster.members[0].admin


@pytest.fixture
def divided(clients, admin):
    """An empty bucket of three ranges, in two groups."""
    bucket = f"divided-{next(NUMBERS)}"
    clients[0].create_bucket(Bucket=bucket)
    for name in NAMES:
        clients[0].put_object(Bucket=bucket, Key=name)
    split(admin, bucket, BOUNDARIES)

    def groups():
        return {each["group"] for each in admin("bucket", "ranges", bucket)["ranges"]}

    def is_split(*where):
        # The size of a group is unknown for a moment after its own split.
        with suppress(AssertionError):
            return admin("group", "split", str(min(groups())), *where)

    wait_until("the bucket has a group of its own", lambda: is_split("--at-bucket", bucket))
    wait_until("the ranges are in two groups", lambda: len(groups()) > 1 or is_split() and len(groups()) > 1)
    for name in NAMES:
        clients[0].delete_object(Bucket=bucket, Key=name)
    return bucket


def split(admin, bucket, boundaries):
    for boundary in boundaries:
        admin("bucket", "split", bucket, "--at", boundary)


def merge(admin, bucket, boundaries):
    for boundary in boundaries:
        admin("bucket", "merge", bucket, "--at", boundary)


def ranges_by_group(admin, bucket):
    return Counter(each["group"] for each in admin("bucket", "ranges", bucket)["ranges"])


def body(key, size):
    return random.Random(key).randbytes(size)


def read(s3, bucket, key, **more):
    return s3.get_object(Bucket=bucket, Key=key, **more)["Body"].read()


def listed(s3, bucket, call="list_objects_v2", member="Contents", field="Key", page=1000, **more):
    pages = s3.get_paginator(call).paginate(Bucket=bucket, PaginationConfig={"PageSize": page}, **more)
    return [entry[field] for each in pages for entry in each.get(member, [])]


def refusal(admin, *command):
    with pytest.raises(AssertionError) as refused:
        admin(*command)
    return str(refused.value)


def test_an_operator_lists_splits_and_merges(clients, admin):
    s3 = clients[0]
    s3.create_bucket(Bucket="operated")
    assert "too few objects" in refusal(admin, "bucket", "split", "operated")
    for key in "abcdefgh":
        s3.put_object(Bucket="operated", Key=key, Body=b"12345")

    def run(*command):
        answer = admin("bucket", command[0], "operated", *command[1:])
        assert answer["moves"] == []
        return [(each["from"], each["to"], each["objects"], each["bytes"]) for each in answer["ranges"]]

    assert run("ranges") == [("", None, 8, 40)]
    assert run("split") == [("", "e", 4, 20), ("e", None, 4, 20)]
    escape = "f\x1b[2J\n"
    assert run("split", "--at", escape) == [("", "e", 4, 20), ("e", escape, 2, 10), (escape, None, 2, 10)]
    held = {group["id"]: each for group in admin("group", "list")["groups"] for each in group["key_ranges"] if each["bucket"] == "operated"}
    assert held == {group: {"bucket": "operated", "ranges": count, "all_ranges": 3} for group, count in ranges_by_group(admin, "operated").items()}
    assert [(each["objects"], each["bytes"]) for each in admin("bucket", "list")["buckets"] if each["name"] == "operated"] == [(8, 40)]
    for command, message in [
        (["split", "operated", "--at", "e"], "already begins"),
        (["split", "operated", "--at", ""], "Invalid"),
        (["split", "operated", "--at", "x" * 1025], "Invalid"),
        (["merge", "operated", "--at", "b"], "no two key ranges meet"),
        (["merge", "operated", "--at", ""], "no two key ranges meet"),
        (["split", "root--drive", "--at", "e"], "never divided"),
        (["ranges", "no-such-bucket"], "NotFound"),
    ]:
        assert message in refusal(admin, "bucket", *command), command
    assert run("merge", "--at", "e") == [("", escape, 6, 30), (escape, None, 2, 10)]
    assert run("merge", "--at", escape) == [("", None, 8, 40)]


@not_in_divided_buckets
def test_a_range_with_ascending_names_is_cut_at_its_end(stack, tmp_path):
    settings = ["cluster.range_entries_max=600", "cluster.group_entries_max=10000", "cluster.range_check_interval=50ms"]
    server = start(stack, tmp_path / "server", *settings)
    s3, keys = server.endpoint.boto3(), []
    s3.create_bucket(Bucket="log")

    def append(count):
        for _ in range(count):
            keys.append(f"{len(keys):04}")
            s3.put_object(Bucket="log", Key=keys[-1], Body=keys[-1].encode())

    def sizes():
        """Returns the objects of each range, or nothing during a move."""
        found = json.loads(administer(BINARY, server, "--json", "bucket", "ranges", "log"))
        return [] if found["moves"] else [each["objects"] for each in found["ranges"]]

    append(601)
    wait_until("the bucket is halved", lambda: sizes() == [301, 300])
    while len(sizes()) == 2:
        assert len(keys) < 880, "the last range is about to be halved"
        append(20)
    wait_until("the last range is cut", lambda: len(sizes()) == 3)
    # The last range has the eight names of the cut, and those that were written before the test has seen it.
    assert 8 <= sizes()[-1] <= 8 + 20 and sum(sizes()) == len(keys)
    assert listed(s3, "log") == keys
    assert [read(s3, "log", key).decode() for key in keys[-30:]] == keys[-30:]


def test_a_boundary_stays_text_in_a_terminal(cluster, clients, admin):
    clients[0].create_bucket(Bucket="shown")
    split(admin, "shown", ["a\x1b[2J\nb"])
    table = cluster.members[0].admin_text("bucket", "ranges", "shown")
    assert r'"a\u001b[2J\nb"' in table and "\x1b" not in table and len(table.splitlines()) == 3
    rows = {row.split()[0]: row for row in cluster.members[0].admin_text("group", "list").splitlines() if row}
    for group, count in ranges_by_group(admin, "shown").items():
        assert f"shown ({count} of 2 ranges)" in rows[str(group)]


def test_every_kind_of_object_is_moved_copied_and_renamed(clients, admin, divided):
    s3, other, third = clients
    encryptions = {"plain": {}, "sealed": {"ServerSideEncryption": "AES256"}, "named": {"ServerSideEncryption": "aws:kms"}}
    stored = {}
    for kind, encryption in encryptions.items():
        for size in (0, 100, 300 * KIB):
            key = f"a/{kind}/{size}"
            stored[key] = body(key, size)
            s3.put_object(Bucket=divided, Key=key, Body=stored[key], Tagging="a=b", **encryption)
        # The first part is written before the upload moves to a new range, and the second one after it.
        key = f"a/{kind}/parts"
        stored[key] = body(key, PART_BYTES_MIN + 100)
        upload = {"Bucket": divided, "Key": key}
        upload["UploadId"] = s3.create_multipart_upload(**upload, **encryption)["UploadId"]
        first = s3.upload_part(**upload, PartNumber=1, Body=stored[key][:PART_BYTES_MIN])
        split(admin, divided, [f"a/{kind}"])
        second = other.upload_part(**upload, PartNumber=2, Body=stored[key][PART_BYTES_MIN:])
        parts = [{"PartNumber": number, "ETag": part["ETag"]} for number, part in [(1, first), (2, second)]]
        third.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        merge(admin, divided, [f"a/{kind}"])

    for key in stored:
        etag = s3.head_object(Bucket=divided, Key=key)["ETag"]
        copied = other.copy_object(Bucket=divided, Key=f"n/{key}", CopySource=f"{divided}/{key}", **encryptions[key.split("/")[1]])
        if "plain" in key:
            assert copied["CopyObjectResult"]["ETag"] == etag, key
        assert code_of(third.rename_object, Bucket=divided, Key=f"n/{key}", RenameSource=key, DestinationIfNoneMatch="*") == "PreconditionFailed"
        third.rename_object(Bucket=divided, Key=f"z/{key}", RenameSource=key)
        assert code_of(s3.get_object, Bucket=divided, Key=key) == "NoSuchKey"
        assert s3.head_object(Bucket=divided, Key=f"z/{key}")["ETag"] == etag, key

    def check(*folders):
        assert listed(other, divided) == sorted(f"{folder}/{key}" for folder in folders for key in stored)
        for folder, key in itertools.product(folders, stored):
            assert read(other, divided, f"{folder}/{key}") == stored[key], (folder, key)

    check("n", "z")
    # The copies outlive the objects whose bytes they share, and the ranges in which those were written.
    s3.delete_objects(Bucket=divided, Delete={"Objects": [{"Key": f"z/{key}"} for key in stored]})
    check("n")
    merge(admin, divided, BOUNDARIES)
    check("n")


def test_objects_with_a_key_of_the_client_move(clients, admin, divided):
    s3, other, _ = clients
    sizes = {"a/inline": 100, "a/chunks": MIB}
    for key, size in sizes.items():
        s3.put_object(Bucket=divided, Key=key, Body=body(key, size), **OWN_KEY)
    for change in (split, merge):
        change(admin, divided, ["a"])
        for key, size in sizes.items():
            assert read(other, divided, key, **OWN_KEY) == body(key, size)


def test_listings_cross_the_ranges(clients, admin, divided):
    s3, other, _ = clients
    enable_versioning(s3, divided)
    keys = sorted(["a", "dir/1", "dir/2", "dir/3", "dir/sub/4", "h", "h/5", "n", "z/6", "한글"])
    for key in keys:
        for version in (b"old", b"new"):
            s3.put_object(Bucket=divided, Key=key, Body=version)
        upload = s3.create_multipart_upload(Bucket=divided, Key=key)["UploadId"]
        s3.upload_part(Bucket=divided, Key=key, UploadId=upload, PartNumber=1, Body=key.encode())
    s3.delete_object(Bucket=divided, Key="n")
    before = look_into(s3, divided)
    # One folder lies in three ranges, and one range has no names.
    split(admin, divided, ["dir/2", "dir/sub/", "e", "f"])
    assert look_into(other, divided) == before
    live = [key for key in keys if key != "n"]
    for page in (1, 2, 1000):
        assert listed(other, divided, page=page) == live
        assert listed(other, divided, "list_objects", page=page) == live
        assert listed(other, divided, page=page, StartAfter="dir/2") == live[3:]
        assert listed(other, divided, page=page, Prefix="dir/", Delimiter="/") == ["dir/1", "dir/2", "dir/3"]
        assert listed(other, divided, "list_object_versions", "Versions", page=page) == sorted(2 * keys)
        assert listed(other, divided, "list_object_versions", "DeleteMarkers", page=page) == ["n"]
        assert listed(other, divided, "list_multipart_uploads", "Uploads", page=page) == keys
        for call in ("list_objects_v2", "list_object_versions", "list_multipart_uploads"):
            assert listed(other, divided, call, "CommonPrefixes", "Prefix", page, Delimiter="/") == ["dir/", "h/", "z/"], call


def test_settings_hold_in_every_range_right_after_their_reply(cluster, clients, admin, divided):
    s3, other, _ = clients
    for name in NAMES:
        s3.put_object(Bucket=divided, Key=name, Body=b"1")

    def anonymous_reads():
        return [requests.get(f"http://127.0.0.1:{cluster.members[1].s3_port}/{divided}/{name}", timeout=60).status_code for name in NAMES]

    public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{divided}/*"}
    assert anonymous_reads() == [403] * 3
    s3.put_bucket_policy(Bucket=divided, Policy=json.dumps({"Version": "2012-10-17", "Statement": [public]}))
    assert anonymous_reads() == [200] * 3
    s3.delete_bucket_policy(Bucket=divided)
    assert anonymous_reads() == [403] * 3

    # Each range has a third of the quota.
    admin("bucket", "quota", divided, "3B")
    assert [code_of(other.put_object, Bucket=divided, Key=f"{name}2", Body=b"1") for name in NAMES] == ["QuotaExceeded"] * 3
    admin("bucket", "quota", divided, "none")

    enable_versioning(s3, divided)
    assert all(other.put_object(Bucket=divided, Key=name).get("VersionId", "null") != "null" for name in reversed(NAMES))
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 3650}}}
    s3.put_object_lock_configuration(Bucket=divided, ObjectLockConfiguration=lock)
    for name in reversed(NAMES):
        version = other.put_object(Bucket=divided, Key=name)["VersionId"]
        assert code_of(other.delete_object, Bucket=divided, Key=name, VersionId=version) == "AccessDenied"


def test_a_policy_holds_for_the_owner_on_every_machine_right_after_its_reply(clients, divided):
    s3, other, _ = clients
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{divided}/*"}
    for name in NAMES:
        s3.put_object(Bucket=divided, Key=name, Body=b"1")
        # Each read leaves the present policy in the cache of the other machine.
        assert read(other, divided, name) == b"1"
        s3.put_bucket_policy(Bucket=divided, Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
        assert code_of(other.get_object, Bucket=divided, Key=name) == "AccessDenied"
        s3.delete_bucket_policy(Bucket=divided)
        assert read(other, divided, name) == b"1"


def test_a_new_bucket_does_not_get_the_cached_policy_of_its_name(clients):
    s3, other, _ = clients
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::again/*"}
    s3.create_bucket(Bucket="again")
    s3.put_bucket_policy(Bucket="again", Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
    assert code_of(other.put_object, Bucket="again", Key="a") == "AccessDenied"
    s3.delete_bucket(Bucket="again")
    s3.create_bucket(Bucket="again")
    for each in (s3, other):
        each.put_object(Bucket="again", Key="a")


def test_a_bucket_is_deleted_only_if_every_range_allows_it(clients, admin, divided):
    s3, other, _ = clients
    enable_versioning(s3, divided)
    s3.put_object_lock_configuration(Bucket=divided, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
    s3.put_object(Bucket=divided, Key="z", Body=b"held", ObjectLockLegalHoldStatus="ON")
    assert code_of(other.delete_bucket, Bucket=divided) == "BucketNotEmpty"
    assert "a legal hold keeps versions" in refusal(admin, "bucket", "delete", divided, "--with-objects")
    assert read(other, divided, "z") == b"held"
    s3.put_object_legal_hold(Bucket=divided, Key="z", LegalHold={"Status": "OFF"})
    admin("bucket", "delete", divided, "--with-objects")
    assert code_of(other.get_object, Bucket=divided, Key="z") == "NoSuchBucket"

    s3.create_bucket(Bucket=divided)
    assert listed(other, divided) == []
    split(admin, divided, BOUNDARIES)
    other.delete_bucket(Bucket=divided)
    assert code_of(s3.put_object, Bucket=divided, Key="z") == "NoSuchBucket"


def test_lifecycle_rules_reach_every_range(clients, divided):
    s3 = clients[0]
    for name, life in itertools.product(NAMES, ["short", "long"]):
        s3.put_object(Bucket=divided, Key=f"{name}/{life}", Tagging=f"life={life}")
        s3.create_multipart_upload(Bucket=divided, Key=f"{name}/{life}")
    rules = [
        {"Status": "Enabled", "Filter": {"Tag": {"Key": "life", "Value": "short"}}, "Expiration": {"Days": 1}},
        {"Status": "Enabled", "Filter": {"Prefix": ""}, "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 1}},
    ]
    s3.put_bucket_lifecycle_configuration(Bucket=divided, LifecycleConfiguration={"Rules": rules})
    wait_until("only what lives long is left", lambda: listed(s3, divided) == [f"{name}/long" for name in NAMES])
    wait_until("the uploads are aborted", lambda: listed(s3, divided, "list_multipart_uploads", "Uploads") == [])


def test_waiting_events_move_with_their_names_and_keep_their_order(clients, admin, divided, stack):
    s3 = clients[0]
    is_open, received = threading.Event(), []

    class Webhook(BaseHTTPRequestHandler):
        def do_POST(self):
            message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            accepts = is_open.is_set()
            if accepts:
                received.extend((record["s3"]["object"]["key"], record["s3"]["object"]["size"]) for record in message.get("Records", []))
            self.send_response(204 if accepts else 503)
            self.end_headers()

        def log_message(self, *_):
            pass

    webhook = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Webhook))
    threading.Thread(target=webhook.serve_forever, daemon=True).start()
    stack.callback(webhook.shutdown)
    admin("notification-target", "add", "hook", f"http://127.0.0.1:{webhook.server_port}/")
    rule = {"QueueArn": "arn:minio:sqs::hook:webhook", "Events": ["s3:ObjectCreated:*"]}
    s3.put_bucket_notification_configuration(Bucket=divided, NotificationConfiguration={"QueueConfigurations": [rule]})

    def put_all(size):
        for name in NAMES:
            s3.put_object(Bucket=divided, Key=name, Body=bytes(size))

    put_all(1)
    merge(admin, divided, BOUNDARIES)
    put_all(2)
    split(admin, divided, BOUNDARIES)
    put_all(3)
    is_open.set()
    wait_until("all events have arrived", lambda: set(received) == set(itertools.product(NAMES, [1, 2, 3])))
    for name in NAMES:
        # An event may arrive more than once.
        assert list(dict.fromkeys(size for key, size in received if key == name)) == [1, 2, 3], received


class Load:
    """Writes new objects among the existing ones, and deletes some of those, through whichever machine answers."""

    def __init__(self, cluster, bucket, stored):
        addresses = [f"http://127.0.0.1:{member.s3_port}" for member in cluster.members]
        self.clients = [Endpoint(address, *cluster.keys).boto3(retries={"total_max_attempts": 1}) for address in addresses]
        self.bucket, self.stored, self.keys = bucket, stored, sorted(stored)
        self.doomed = self.keys[::20]
        self.is_done = threading.Event()

    def anywhere(self, call):
        def attempt():
            try:
                return [call(random.choice(self.clients))]
            except FlexibleChecksumError:
                # A killed machine does not explain wrong bytes.
                raise
            except BotoCoreError:
                return None
            except ClientError as error:
                assert error.response["ResponseMetadata"]["HTTPStatusCode"] in (500, 503), error
                return None

        return wait_until("a machine answers", attempt)[0]

    def write(self, writer):
        for number in itertools.count():
            if self.is_done.is_set():
                return
            key = f"{random.choice(self.keys)}/{writer}-{number}"
            size = 100 * KIB if number % 4 == 0 else 100
            self.anywhere(lambda s3, key=key, size=size: s3.put_object(Bucket=self.bucket, Key=key, Body=body(key, size)))
            self.stored[key] = size
            assert self.anywhere(lambda s3, key=key: read(s3, self.bucket, key)) == body(key, size), key
            if writer == 0 and number % 5 == 0 and self.doomed:
                doomed = self.doomed.pop(random.randrange(len(self.doomed)))
                self.anywhere(lambda s3, key=doomed: s3.delete_object(Bucket=self.bucket, Key=key))
                del self.stored[doomed]


def move_and_kill(cluster, threads, verb, bucket, boundary):
    """Kills the leader of the move's source once names have moved. Returns `False` if the move was over before that."""
    ranges = cluster.members[0].admin("bucket", "ranges", bucket)["ranges"]
    source = [each for each in ranges if each["from"] <= boundary][-1]

    def leader_of_source():
        return {group["id"]: group["leader"] for group in cluster.members[0].admin("group", "list")["groups"]}[source["group"]]

    leader = wait_until("the group of the source has a leader", leader_of_source)
    victim, survivor = cluster.members[leader - 1], cluster.members[leader % 3]
    command = threads.submit(survivor.admin, "bucket", verb, bucket, "--at", boundary)
    while not command.done() and victim.is_running():
        if any(move["moved_entries"] > 0 for move in survivor.admin("bucket", "ranges", bucket)["moves"]):
            victim.kill()
    command.result()
    if victim.is_running():
        return False
    victim.start()
    cluster.wait_until_settled(copies=3)
    return True


def test_nothing_is_lost_when_a_machine_is_killed_in_a_split_and_in_a_merge(cluster, clients, admin, divided):
    # A parcel takes about 30 of these. The first range is the home, so the upper one moves in the merge too.
    stored = {f"b/{number:04}": 100 * KIB if number % 50 == 0 else 30 * KIB for number in range(900)}
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(lambda key: clients[0].put_object(Bucket=divided, Key=key, Body=body(key, stored[key])), stored))
        load = Load(cluster, divided, stored)
        writers = [threads.submit(load.write, writer) for writer in range(3)]
        try:
            interrupted = set()
            for verb in 5 * ["split", "merge"]:
                if move_and_kill(cluster, threads, verb, divided, "b/0100"):
                    interrupted.add(verb)
                if len(interrupted) == 2:
                    break
            assert interrupted == {"split", "merge"}
        finally:
            load.is_done.set()
        for writer in writers:
            writer.result()
        for s3 in clients:
            assert listed(s3, divided) == sorted(stored)
        is_whole = threads.map(lambda key: read(random.choice(clients), divided, key) == body(key, stored[key]), stored)
        assert [key for key, whole in zip(stored, is_whole, strict=True) if not whole] == []
    ranges = admin("bucket", "ranges", divided)["ranges"]
    assert (sum(each["objects"] for each in ranges), sum(each["bytes"] for each in ranges)) == (len(stored), sum(stored.values()))
