"""`onggi admin import` from a real MinIO and Garage, and from another Onggi."""

import base64
import io
import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest
import requests
from boto3.s3.transfer import TransferConfig
from minio import MinioAdmin
from minio.credentials import StaticProvider

from drive_user import administer, endpoint_of
from payload import MIB, payload
from server import free_ports
from test_iam import code_of
from test_iam_limits import EVERYTHING, enable_versioning, iam_user, policy
from test_named_keys import BINARY, manage, start
from test_replication import wait_until

IN_PARTS = TransferConfig(multipart_threshold=5 * MIB, multipart_chunksize=5 * MIB)
TOMORROW = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)


class Move:
    """The two stores."""

    def __init__(self, source, server):
        self.source, self.server = source, server
        self.old, self.new = source.boto3(), server.endpoint.boto3()

    def start(self, *options):
        places = ["--endpoint", self.server.web, "--ca", self.server.endpoint.ca_file, "--to", self.server.endpoint.url]
        keys = {"FROM_ACCESS_KEY": self.source.access_key, "FROM_SECRET_KEY": self.source.secret_key}
        keys |= {"ONGGI_ROOT_ACCESS_KEY": self.server.endpoint.access_key, "ONGGI_ROOT_SECRET_KEY": self.server.endpoint.secret_key}
        command = [BINARY, "admin", "import", self.source.url, "--json", *places, *options]
        return subprocess.Popen(command, env=keys, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def run(self, *options, failures=0):
        process = self.start(*options)
        printed, complaints = process.communicate()
        assert printed, complaints
        report = json.loads(printed)
        assert (process.returncode, report["failed"]) == (min(failures, 1), failures), complaints
        return report

    def assert_same(self, bucket):
        assert contents(self.new, bucket) == contents(self.old, bucket)

    def minio_admin(self, *keys):
        return MinioAdmin(endpoint=self.source.host, credentials=StaticProvider(*keys or ("minio", "minio-secret")), secure=False)


def contents(s3, bucket):
    """Returns what a program can see of each version and delete marker, in the order of the listing."""
    kept = ["ETag", "LastModified", "ContentType", "ContentEncoding", "Metadata", "ServerSideEncryption"]
    kept += ["ObjectLockMode", "ObjectLockRetainUntilDate", "ObjectLockLegalHoldStatus"]
    listed, seen = s3.list_object_versions(Bucket=bucket), []
    for version in listed.get("Versions", []):
        named = {"Bucket": bucket, "Key": version["Key"], "VersionId": version["VersionId"]}
        got = s3.get_object(**named)
        tags = sorted(tuple(tag.values()) for tag in s3.get_object_tagging(**named)["TagSet"])
        seen.append((version["Key"], version["IsLatest"], [got.get(name) for name in kept], tags, hash(got["Body"].read())))
    return seen + [(marker["Key"], marker["IsLatest"], int(marker["LastModified"].timestamp())) for marker in listed.get("DeleteMarkers", [])]


def ids(s3, bucket):
    listed = s3.list_object_versions(Bucket=bucket)
    return [(entry["Key"], entry["VersionId"]) for kind in ("Versions", "DeleteMarkers") for entry in listed.get(kind, [])]


@pytest.fixture(scope="module")
def move(tmp_path_factory):
    folder, (port, console) = tmp_path_factory.mktemp("import"), free_ports(2)
    with ExitStack() as stack:
        server = start(stack, folder / "onggi")
        settings = {"MINIO_ROOT_USER": "minio", "MINIO_ROOT_PASSWORD": "minio-secret", "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
        settings |= {"MINIO_KMS_SECRET_KEY": f"kiln:{base64.b64encode(bytes(32)).decode()}", "HOME": str(folder), "PATH": os.environ["PATH"]}
        log = stack.enter_context((folder / "minio.log").open("w"))
        command = ["minio", "server", "--address", f"127.0.0.1:{port}", "--console-address", f"127.0.0.1:{console}", folder / "minio"]
        stack.callback(stack.enter_context(subprocess.Popen(command, env=settings, stdout=log, stderr=log)).kill)
        wait_until("MinIO has started", lambda: "API:" in (folder / "minio.log").read_text())
        wait_until("MinIO is ready", lambda: requests.get(f"http://127.0.0.1:{port}/minio/health/cluster", timeout=60).ok)
        yield Move(replace(server.endpoint, url=f"http://127.0.0.1:{port}", ca_file=None, access_key="minio", secret_key="minio-secret"), server)


def test_versions_keep_their_times_and_later_runs_follow(move):
    old, bucket = move.old, {"Bucket": "history"}
    old.create_bucket(**bucket)
    old.put_object(**bucket, Key="k", Body=b"from before versioning")
    enable_versioning(old, "history")
    second = old.put_object(**bucket, Key="k", Body=b"second", Tagging="a+b=c%2Fd", Metadata={"potter": "ann"}, ContentType="text/x-jar")["VersionId"]
    old.delete_object(**bucket, Key="k")
    old.put_object(**bucket, Key="k", Body=b"third", ServerSideEncryption="AES256", ContentEncoding="gzip")
    for key in ("folder/", "folder/옹기 100%+&<>?.txt", "gone"):
        old.put_object(**bucket, Key=key)
    old.delete_object(**bucket, Key="gone")
    old.upload_fileobj(io.BytesIO(payload(11 * MIB)), "history", "parts", {"Tagging": "in=parts"}, Config=IN_PARTS)
    wait_until("the second has passed", lambda: datetime.now(UTC) - old.head_object(**bucket, Key="parts")["LastModified"] > timedelta(seconds=1))
    assert move.run("--bucket", "history")["copied"] == 9
    move.assert_same("history")

    old.put_object(**bucket, Key="gone", Body=b"back")
    old.delete_object(**bucket, Key="k", VersionId=second)
    old.put_object_tagging(**bucket, Key="parts", Tagging={"TagSet": [{"Key": "in", "Value": "pieces"}]})
    report = move.run("--bucket", "history")
    assert [report[name] for name in ("copied", "unchanged", "only_here", "deleted")] == [1, 8, 1, 0]
    assert move.run("--bucket", "history", "--delete", "--check")["deleted"] == 1
    move.assert_same("history")
    move.new.put_object(**bucket, Key="k", Body=b"after the switch")
    assert move.run("--bucket", "history")["copied"] == 0
    assert move.new.get_object(**bucket, Key="k")["Body"].read() == b"after the switch"


def test_without_versions_the_later_write_stays(move):
    old, new, bucket = move.old, move.new, {"Bucket": "plain"}
    old.create_bucket(**bucket)
    for key in ("there", "here"):
        old.put_object(**bucket, Key=key, Body=b"first")
    move.run("--bucket", "plain")
    old.put_object(**bucket, Key="there", Body=b"later")
    new.put_object(**bucket, Key="here", Body=b"later")
    assert move.run("--bucket", "plain")["copied"] == 1
    assert [new.get_object(**bucket, Key=key)["Body"].read() for key in ("there", "here")] == [b"later"] * 2


def test_locks_and_settings(move):
    old, new, bucket = move.old, move.new, {"Bucket": "locked"}
    old.create_bucket(**bucket, ObjectLockEnabledForBucket=True)
    old.put_object(**bucket, Key="free")
    old.put_object(**bucket, Key="held", ObjectLockLegalHoldStatus="ON")
    old.put_object(**bucket, Key="kept", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=TOMORROW)
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 30}}}
    old.put_object_lock_configuration(**bucket, ObjectLockConfiguration=lock)
    old.put_bucket_tagging(**bucket, Tagging={"TagSet": [{"Key": "team", "Value": "kiln"}]})
    old.put_bucket_policy(**bucket, Policy=policy({"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::locked/*"}))
    rules = [{"ID": "year", "Status": "Enabled", "Filter": {"Prefix": "logs/"}, "Expiration": {"Days": 365}}]
    old.put_bucket_lifecycle_configuration(**bucket, LifecycleConfiguration={"Rules": rules})
    assert any("--with-lifecycle" in note for note in move.run("--bucket", "locked")["notes"])
    assert code_of(new.get_bucket_lifecycle_configuration, **bucket) == "NoSuchLifecycleConfiguration"

    old.put_object_retention(**bucket, Key="kept", Retention={"Mode": "COMPLIANCE", "RetainUntilDate": TOMORROW + timedelta(days=1)})
    old.put_object(**bucket, Key="shorter than the default", ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=TOMORROW)
    move.run("--bucket", "locked", "--with-lifecycle")
    move.assert_same("locked")
    assert ids(move.new, "locked") == ids(move.old, "locked")
    assert new.get_object_lock_configuration(**bucket)["ObjectLockConfiguration"] == lock
    assert new.get_bucket_lifecycle_configuration(**bucket)["Rules"] == rules
    assert new.get_bucket_tagging(**bucket)["TagSet"] == [{"Key": "team", "Value": "kiln"}]
    assert requests.get(f"{move.server.endpoint.url}/locked/free", verify=move.server.endpoint.ca_file, timeout=60).ok


def test_a_failure_is_named_and_the_rest_goes_on(move):
    move.old.create_bucket(Bucket="sealed")
    move.old.put_object(Bucket="sealed", Key="a", Body=b"jar", ServerSideEncryption="aws:kms")
    move.old.put_object(Bucket="sealed", Key="b")
    report = move.run("--bucket", "missing", "--bucket", "sealed", failures=2)
    assert report["copied"] == 1
    assert "NoSuchBucket" in report["failures"][0]
    assert report["failures"][1].startswith("sealed/a: ") and "there is no encryption key `kiln`" in report["failures"][1]
    manage(move.server, "create", "kiln")
    assert move.run("--bucket", "sealed")["copied"] == 1
    assert move.run("--bucket", "sealed", "--check")["unchanged"] == 2
    assert move.new.get_object(Bucket="sealed", Key="a")["Body"].read() == b"jar"


def test_a_version_that_is_left_out_does_not_give_way_to_an_older_one(move):
    named = {"Bucket": "placeholders", "Key": "k"}
    move.old.create_bucket(Bucket="placeholders")
    enable_versioning(move.old, "placeholders")
    older = move.old.put_object(**named, Body=b"old", ChecksumAlgorithm="SHA256")
    move.old.put_object(**named, Body=b"new")
    # The bucket here has room for the older version only.
    move.new.create_bucket(Bucket="placeholders")
    administer(BINARY, move.server, "bucket", "quota", "placeholders", "4B")
    for _ in range(2):
        move.run("--bucket", "placeholders", failures=1)
        assert code_of(move.new.get_object, **named) == "InvalidObjectState"
    kept = move.new.head_object(**named, VersionId=older["VersionId"], ChecksumMode="ENABLED")
    assert kept["ChecksumSHA256"] == older["ChecksumSHA256"]
    administer(BINARY, move.server, "bucket", "quota", "placeholders", "1MiB")
    assert move.run("--bucket", "placeholders")["copied"] == 1
    move.assert_same("placeholders")


def test_it_goes_on_after_a_kill(move):
    """The first page of the listing ends among the versions of one key."""
    old, bucket = move.old, {"Bucket": "many"}
    old.create_bucket(**bucket)
    enable_versioning(old, "many")
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(lambda number: old.put_object(**bucket, Key=f"a b/{number}"), range(990)))
    for number in range(30):
        old.put_object(**bucket, Key="k+l", Body=str(number))
    old.upload_fileobj(io.BytesIO(payload(11 * MIB)), "many", "parts", Config=IN_PARTS)
    move.new.create_bucket(**bucket)
    move.new.create_multipart_upload(**bucket, Key="parts")
    with move.start("--bucket", "many", "--jobs", "1") as process:
        wait_until("it has begun", lambda: "Versions" in move.new.list_object_versions(**bucket, MaxKeys=1))
        process.kill()
    report = move.run("--bucket", "many")
    assert (report["copied"] + report["unchanged"], report["unchanged"] > 0) == (1021, True)
    assert move.run("--bucket", "many", "--delete")["unchanged"] == 1021
    versions = move.new.list_object_versions(**bucket, Prefix="k")["Versions"]
    bodies = [move.new.get_object(**bucket, Key="k+l", VersionId=version["VersionId"])["Body"].read() for version in versions]
    assert [int(body) for body in reversed(bodies)] == list(range(30))
    assert "Uploads" not in move.new.list_multipart_uploads(**bucket)


def test_programs_keep_their_keys_and_rights(move):
    admin, reading = move.minio_admin(), {"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::homes/${aws:username}/*"]}
    move.old.create_bucket(Bucket="homes")
    for key in ("ann/a", "ben/a"):
        move.old.put_object(Bucket="homes", Key=key)
    for user in ("ann", "ben", "odd"):
        admin.user_add(user, f"{user}-secret")
    admin.user_disable("ben")
    admin.policy_add("home", policy=json.loads(policy(reading)))
    admin.policy_add("odd", policy=json.loads(policy(reading | {"Effect": "Deny"})))
    # The name is taken here, by a policy that lacks the Deny.
    move.server.endpoint.boto3("iam").create_policy(PolicyName="odd", PolicyDocument=policy(reading))
    admin.attach_policy(["home", "diagnostics"], user="ann")
    admin.attach_policy(["consoleAdmin", "odd"], user="odd")
    no_deletes = {"Effect": "Deny", "Action": ["s3:DeleteObject"], "Resource": ["arn:aws:s3:::*"]}
    admin.group_add("potters", ["ann"])
    admin.policy_add("keep", policy=json.loads(policy(EVERYTHING | {"Action": ["s3:DeleteObjectVersion"], "Resource": "arn:aws:s3:::*"}, no_deletes)))
    admin.attach_policy(["writeonly", "keep"], group="potters")
    of_ben = json.loads(policy(reading | {"Resource": ["arn:aws:s3:::homes/ben/*"]}))
    admin.add_service_account(access_key="of-root", secret_key="of-root-secret", policy=of_ben)
    move.minio_admin("ann", "ann-secret").add_service_account(access_key="of-ann", secret_key="of-ann-secret")
    reads_all = json.loads(policy(reading | {"Resource": ["arn:aws:s3:::homes/*"]}))
    move.minio_admin("ann", "ann-secret").add_service_account(access_key="within", secret_key="within-secret", policy=reads_all)
    admin.policy_add("unattached", policy=reads_all)
    for made in (5, 0):
        report = move.run("--bucket", "homes", "--with-users", failures=1)
        assert (report["access_keys"], report["failures"][0].startswith("user odd: policy odd")) == (made, True)

    def client(name):
        return replace(move.server.endpoint, access_key=name, secret_key=f"{name}-secret").boto3()

    for name, own, other in [("ann", "ann/a", "ben/a"), ("of-ann", "ann/a", "ben/a"), ("within", "ann/a", "ben/a"), ("of-root", "ben/a", "ann/a")]:
        client(name).get_object(Bucket="homes", Key=own)
        assert code_of(client(name).get_object, Bucket="homes", Key=other) == "AccessDenied"
    client("ann").put_object(Bucket="homes", Key="by-her-group")
    assert code_of(client("within").put_object, Bucket="homes", Key="by-her-group") == "AccessDenied"
    assert "unattached" in [one["PolicyName"] for one in move.server.endpoint.boto3("iam").list_policies(Scope="Local")["Policies"]]
    assert code_of(client("ann").delete_object, Bucket="homes", Key="ann/a", VersionId="null") == "AccessDenied"
    admin.delete_service_account("of-ann")
    move.run("--bucket", "homes", "--with-users", failures=1)
    assert [code_of(client(name).list_buckets) for name in ("ben", "odd", "of-ann")] == ["InvalidAccessKeyId"] * 3
    administer(BINARY, move.server, "key", "create", "root", "--existing", "by-hand", input="\ufeffby-hand-secret\r\n")
    client("by-hand").get_object(Bucket="homes", Key="ben/a")


def test_from_another_onggi_and_who_may_import(move, endpoint, https_server, s3, bucket):
    enable_versioning(s3, bucket)
    for body in (b"1", b"2", b"3"):
        s3.put_object(Bucket=bucket, Key="k", Body=body)
    again = Move(endpoint, move.server)
    again.run("--bucket", bucket, "--from-ca", endpoint.ca_file)
    again.assert_same(bucket)
    itself = Move(replace(endpoint, url=endpoint.url.replace("127.0.0.1", "localhost")), https_server)
    assert "same store" in itself.run("--bucket", bucket, "--from-ca", endpoint.ca_file, "--delete", failures=1)["failures"][0]

    def with_origin(client, origin=f"1000 {1000 << 80:032x}"):
        client.meta.events.register("before-sign.s3", lambda request, **_: request.headers.add_header("x-amz-onggi-origin", origin))
        return client

    s3.put_bucket_acl(Bucket=bucket, ACL="public-read-write")
    administer(BINARY, https_server, "user", "create", "backdater")
    with iam_user(endpoint, EVERYTHING) as limited:
        for client in (with_origin(limited), with_origin(endpoint_of(BINARY, https_server, "backdater").boto3())):
            for call in (client.put_object, client.create_multipart_upload, client.delete_object):
                assert code_of(call, Bucket=bucket, Key="old") == "AccessDenied"
    with iam_user(endpoint, EVERYTHING) as limited:
        assert code_of(with_origin(limited, f"left-out why 1000 {1000 << 80:032x}").put_object, Bucket=bucket, Key="old") == "AccessDenied"
    for wrong in ("left-out why", "1000", f"1000 {'f' * 32}"):
        assert code_of(with_origin(endpoint.boto3(), wrong).put_object, Bucket=bucket, Key="old") == "InvalidArgument"
    with_origin(endpoint.boto3()).put_object(Bucket=bucket, Key="old")
    assert s3.head_object(Bucket=bucket, Key="old")["LastModified"].timestamp() == 1


def test_from_garage(move, tmp_path):
    """Garage has no versions, tags or locks, and tells its keys only to its operator."""
    port, rpc = free_ports(2)
    settings = f'''metadata_dir = "{tmp_path}/meta"
        data_dir = "{tmp_path}/data"
        replication_factor = 1
        rpc_bind_addr = "127.0.0.1:{rpc}"
        rpc_public_addr = "127.0.0.1:{rpc}"
        rpc_secret = "{os.urandom(32).hex()}"
        s3_api = {{ s3_region = "garage", api_bind_addr = "127.0.0.1:{port}" }}'''
    (tmp_path / "garage.toml").write_text(settings)
    program = ["garage", "--config", tmp_path / "garage.toml"]

    def garage(*command):
        return subprocess.run([*program, *command], capture_output=True, text=True, timeout=60, check=True).stdout

    with ExitStack() as stack:
        log = stack.enter_context((tmp_path / "garage.log").open("w"))
        stack.callback(stack.enter_context(subprocess.Popen([*program, "server"], stderr=log)).kill)
        wait_until("Garage has started", lambda: "S3 API server listening" in (tmp_path / "garage.log").read_text())
        access_key, secret_key = f"GK{os.urandom(12).hex()}", os.urandom(32).hex()
        garage("layout", "assign", "--zone", "a", "--capacity", "1G", garage("node", "id", "--quiet")[:16])
        garage("layout", "apply", "--version", "1")
        garage("key", "import", "--yes", access_key, secret_key)
        garage("key", "allow", "--create-bucket", access_key)
        source = replace(move.source, url=f"http://127.0.0.1:{port}", access_key=access_key, secret_key=secret_key, region="garage")
        move = Move(source, move.server)
        bucket = {"Bucket": "of-garage"}
        move.old.create_bucket(**bucket)
        move.old.put_object(**bucket, Key="옹기 100%+&.txt", Body=b"jar", ContentType="text/x-jar", Metadata={"potter": "ann"})
        move.old.upload_fileobj(io.BytesIO(payload(11 * MIB)), "of-garage", "parts", Config=IN_PARTS)
        move.old.put_bucket_cors(**bucket, CORSConfiguration={"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]})
        move.old.put_bucket_website(**bucket, WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})
        rule = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "logs/"}, "Expiration": {"Days": 30}}
        move.old.put_bucket_lifecycle_configuration(**bucket, LifecycleConfiguration={"Rules": [rule]})
        assert move.run("--from-region", "garage")["copied"] == 2
        assert move.run("--from-region", "garage", "--check", "--delete", "--with-lifecycle")["unchanged"] == 2
        for key, body in [("옹기 100%+&.txt", b"jar"), ("parts", payload(11 * MIB))]:
            old, new = move.old.head_object(**bucket, Key=key), move.new.get_object(**bucket, Key=key)
            kept = ["ETag", "LastModified", "Metadata"]
            assert [new["Body"].read(), *map(new.get, kept)] == [body, *map(old.get, kept)]
    assert move.new.get_bucket_cors(**bucket)["CORSRules"][0]["AllowedOrigins"] == ["*"]
    assert move.new.get_bucket_website(**bucket)["IndexDocument"] == {"Suffix": "index.html"}
    assert move.new.get_bucket_lifecycle_configuration(**bucket)["Rules"] == [rule]
