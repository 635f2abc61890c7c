"""`onggi admin import` from a stand-in that answers as the gateway of Ceph 16.2 does, with its peculiarities."""

import json
import threading
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from hashlib import md5
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, quote, unquote, urlsplit

import pytest
import requests

from drive_user import administer
from payload import MIB, payload
from test_iam import code_of
from test_iam_limits import policy
from test_import import Move
from test_named_keys import BINARY, start

EVERYBODY = ("<URI>http://acs.amazonaws.com/groups/global/AllUsers</URI>", "READ")
BLOCKS = ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"]


@dataclass
class Stored:
    body: bytes = b"jar"
    grants: list = field(default_factory=list)
    part_bytes: int = 0

    def etag(self):
        if not self.part_bytes:
            return md5(self.body).hexdigest()
        parts = [md5(self.body[at : at + self.part_bytes]).digest() for at in range(0, len(self.body), self.part_bytes)]
        return f"{md5(b''.join(parts)).hexdigest()}-{len(parts)}"


@dataclass
class Bucket:
    owner: str
    objects: dict
    grants: list = field(default_factory=list)
    policy: str = ""
    blocks: tuple = ()
    rules: str = ""


def user(uid, *subusers, **others):
    """`subusers`: the permissions of each. A key is named for its user, or for the permissions."""
    holders = {uid: uid.split("$")[-1]} | {f"{uid}:{permissions}": permissions for permissions in subusers}
    return {
        "suspended": 0,
        "subusers": [{"id": f"{uid}:{permissions}", "permissions": permissions} for permissions in subusers],
        "keys": [{"user": holder, "access_key": f"{name}-key", "secret_key": f"{name}-secret"} for holder, name in holders.items()],
        "swift_keys": [],
        "op_mask": "read, write, delete",
        "user_quota": {"enabled": False, "check_on_raw": False, "max_size": -1, "max_size_kb": 0, "max_objects": -1},
    } | others


class Gateway(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def do_GET(self):
        address = urlsplit(self.path)
        status, body, *headers = self.answer(unquote(address.path), dict(parse_qsl(address.query, keep_blank_values=True)))
        body = body.encode() if isinstance(body, str) else body
        self.send_response(status)
        for name, value in [("Content-Length", len(body)), *headers]:
            self.send_header(name, value)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    def do_HEAD(self):
        self.do_GET()

    def answer(self, path, query):
        users, buckets = self.server.users, self.server.buckets
        if path == "/admin/user":
            return 200, json.dumps(users[query["uid"]])
        if path.startswith("/admin/metadata/"):
            return 200, json.dumps(list(users) if path.endswith("user") else [name.replace(":", "/") for name in buckets])
        name, _, key = path[1:].partition("/")
        bucket = buckets[name]
        if "acl" in query:
            grants = [(f"<ID>{bucket.owner}</ID>", "FULL_CONTROL"), *(bucket.objects[key] if key else bucket).grants]
            grants = "".join(f"<Grant><Grantee>{grantee}</Grantee><Permission>{permission}</Permission></Grant>" for grantee, permission in grants)
            return 200, f"<AccessControlPolicy><Owner><ID>{bucket.owner}</ID></Owner><AccessControlList>{grants}</AccessControlList></AccessControlPolicy>"
        return self.of_object(bucket.objects[key], query) if key else self.of_bucket(bucket, query)

    def of_object(self, stored, query):
        """The number of a part is ignored, and the tags of an upload in parts are lost."""
        if "tagging" in query:
            return 200, "" if stored.part_bytes else "<Tagging><TagSet></TagSet></Tagging>"
        if "Range" in self.headers:
            first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
            return 206, stored.body[first : last + 1], ("Content-Range", f"bytes {first}-{last}/{len(stored.body)}")
        return 200, stored.body, ("ETag", f'"{stored.etag()}"')

    def of_bucket(self, bucket, query):
        blocks = "".join(f"<{name}>{str(name in bucket.blocks).lower()}</{name}>" for name in BLOCKS)
        settings = {
            "versioning": "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
            "notification": "<NotificationConfiguration></NotificationConfiguration>",
            "replication": "<ReplicationConfiguration><Role></Role></ReplicationConfiguration>",
            "publicAccessBlock": f"<BlockPublicAccessBlockConfiguration>{blocks}</BlockPublicAccessBlockConfiguration>",
            "encryption": "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>",
            "policy": bucket.policy,
            "lifecycle": bucket.rules and f"<LifecycleConfiguration>{bucket.rules}</LifecycleConfiguration>",
        }
        if "versions" not in query:
            document = settings.get(next(iter(query)))
            return (200, document) if document else (404, "<Error><Code>NoSuchConfiguration</Code></Error>")
        # A page has one key, which is encoded, while the marker is not.
        key, *more = sorted(key for key in bucket.objects if key > query.get("key-marker", ""))
        stored = bucket.objects[key]
        version = f"<Key>{quote(key, safe='')}</Key><VersionId>v.1</VersionId><IsLatest>true</IsLatest><Size>{len(stored.body)}</Size>"
        version += f"<LastModified>2024-05-01T08:44:25.183Z</LastModified><ETag>&quot;{stored.etag()}&quot;</ETag>"
        page = f"<IsTruncated>{str(bool(more)).lower()}</IsTruncated><NextKeyMarker>{key}</NextKeyMarker><Version>{version}</Version>"
        return 200, f"<ListVersionsResult><EncodingType>url</EncodingType>{page}</ListVersionsResult>"


class FromCeph(Move):
    def client(self, name):
        return replace(self.server.endpoint, access_key=f"{name}-key", secret_key=f"{name}-secret").boto3()

    def is_public(self, path):
        return requests.get(f"{self.server.endpoint.url}/{path}", verify=self.server.endpoint.ca_file, timeout=60).ok

    def admin(self, *command):
        return json.loads(administer(BINARY, self.server, "--json", *command))


@pytest.fixture(scope="module")
def move(tmp_path_factory):
    with ExitStack() as stack:
        server = start(stack, tmp_path_factory.mktemp("ceph") / "onggi")
        gateway = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Gateway))
        threading.Thread(target=gateway.serve_forever, daemon=True).start()
        stack.callback(gateway.shutdown)
        move = FromCeph(replace(server.endpoint, url=f"http://127.0.0.1:{gateway.server_port}", ca_file=None), server)
        move.gateway = gateway
        yield move


def test_users_keep_their_buckets_keys_and_grants(move):
    ceph, parts = move.gateway, Stored(payload(11 * MIB), part_bytes=5 * MIB)
    quota = {"enabled": True, "max_size": 1 << 30}
    ceph.users = {"ann": user("ann", "read", "read-write", "write", user_quota=quota), "acme$ben": user("acme$ben"), "gone": user("gone", suspended=1)}
    objects = {"%7A": Stored(), "open": Stored(grants=[EVERYBODY]), "parts": parts}
    objects["shown"] = Stored(grants=[("<ID>acme$ben</ID>", "READ"), ("<ID>deleted</ID>", "READ")])
    allow = {"Effect": "Allow", "Principal": {"AWS": ["arn:aws:iam:::user/ann"]}, "Action": "s3:GetObject", "Resource": "arn:aws:s3:::notes/*"}
    ceph.buckets = {"jars": Bucket("ann", objects, [EVERYBODY]), "acme:notes": Bucket("acme$ben", {"k": Stored()}, policy=policy(allow))}
    report = move.run()
    waiting = [f"{name}: its access control lists wait for a run with --with-acls" for name in ("acme:notes", "jars")]
    assert (report["copied"], report["notes"]) == (5, [waiting[0], "jars/parts: the source cannot read its tags, which are left out", waiting[1]])
    assert not move.is_public("jars/open")
    assert [key["enabled"] for key in move.admin("key", "list", "ann")["keys"]] == [False]

    report = move.run("--with-acls", "--with-users", failures=1)
    assert (report["acls"], report["access_keys"], report["failures"][0].startswith("access key write-key: ")) == (3, 4, True)
    assert "jars/shown: the grant of READ to the user deleted is left out" in report["notes"]
    assert [move.is_public(path) for path in ("jars", "jars/open", "jars/shown", "notes")] == [True, True, False, False]
    ann, ben = move.client("ann"), move.client("ben")
    assert [bucket["Name"] for bucket in ben.list_buckets()["Buckets"]] == ["notes"]
    assert ann.head_object(Bucket="jars", Key="parts")["ETag"] == f'"{parts.etag()}"'
    ann.get_object(Bucket="notes", Key="k")
    ben.get_object(Bucket="jars", Key="shown")
    move.client("read").get_object(Bucket="jars", Key="parts")
    move.client("read-write").put_object(Bucket="jars", Key="new")
    assert code_of(ben.get_object, Bucket="jars", Key="parts") == "AccessDenied"
    assert code_of(move.client("read").put_object, Bucket="jars", Key="k") == "AccessDenied"
    assert code_of(move.client("read-write").put_object_acl, Bucket="jars", Key="new", ACL="public-read") == "AccessDenied"
    assert code_of(move.client("gone").list_buckets) == "InvalidAccessKeyId"
    assert {one["name"]: one["quota_bytes"] for one in move.admin("user", "list")["users"]}["ann"] == 1 << 30

    objects["open"].grants, ceph.users["ann"] = [], user("ann")
    for name, which in [("all", "<Prefix></Prefix>"), ("logs", "<Filter><Prefix>logs/</Prefix></Filter>")]:
        ceph.buckets["jars"].rules += f"<Rule><ID>{name}</ID>{which}<Status>Enabled</Status><Expiration><Days>9000</Days></Expiration></Rule>"
    assert move.run("--with-acls", "--with-users", "--with-lifecycle", "--delete")["acls"] == 1
    assert [rule["Filter"] for rule in ann.get_bucket_lifecycle_configuration(Bucket="jars")["Rules"]] == [{"Prefix": ""}, {"Prefix": "logs/"}]
    assert not move.is_public("jars/open")
    assert code_of(move.client("read").list_buckets) == "InvalidAccessKeyId"


def test_nothing_is_opened_that_was_closed(move):
    ceph, public = move.gateway, {"k": Stored(grants=[EVERYBODY])}
    deny = {"Effect": "Deny", "Principal": {"AWS": "000000000002"}, "Action": "s3:GetObject", "Resource": "arn:aws:s3:::denied/*"}
    ceph.users = {"cat": user("cat"), "root": user("root")}
    ceph.buckets = {"blocked": Bucket("cat", public, blocks=BLOCKS), "denied": Bucket("cat", public, policy=policy(deny)), "of-root": Bucket("root", public)}
    report = move.run("--with-acls", "--with-users", failures=3)
    assert [failure.split(": ")[0] for failure in report["failures"]] == ["denied", "of-root", "user root"]
    assert "a user root is here already" in report["failures"][2]
    assert (report["acls"], move.is_public("blocked/k"), move.is_public("denied/k")) == (1, False, False)
    assert move.client("cat").get_public_access_block(Bucket="blocked")["PublicAccessBlockConfiguration"] == dict.fromkeys(BLOCKS, True)
    assert code_of(move.client("root").list_buckets) == "InvalidAccessKeyId"

    administer(BINARY, move.server, "key", "create", "root", "--description", "Ceph user root")
    assert move.run("--bucket", "of-root")["copied"] == 1
