"""`onggi admin import --from-directory`, from the disks of a real MinIO that has stopped."""

import base64
import hashlib
import io
import json
import os
import shutil
import subprocess
from contextlib import ExitStack, contextmanager
from dataclasses import replace

import pytest
import requests

from drive_user import administer
from payload import MIB, payload
from server import free_ports
from test_iam import code_of
from test_iam_limits import enable_versioning, policy
from test_import import IN_PARTS, TOMORROW, Move, contents, ids
from test_named_keys import BINARY, read, start, under
from test_replication import wait_until

ROOT = {"MINIO_ROOT_USER": "minio", "MINIO_ROOT_PASSWORD": "minio-secret"}
SECRETS = ROOT | {"MINIO_KMS_SECRET_KEY": f"kiln:{base64.b64encode(bytes(32)).decode()}"}
RULES = [{"ID": "year", "Status": "Enabled", "Filter": {"Prefix": "logs/"}, "Expiration": {"Days": 365}}]
READING = {"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::plain/*"]}
BUCKETS = ["plain", "history", "locked"]


@pytest.fixture
def server(tmp_path):
    with ExitStack() as stack:
        yield start(stack, tmp_path / "onggi")


@contextmanager
def minio(disks, server, folder, *pools, **variables):
    port, console = free_ports(2)
    settings = SECRETS | {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_CI_CD": "1", "HOME": str(folder), "PATH": os.environ["PATH"]}
    settings |= {"MINIO_COMPRESSION_ENABLE": "on", "MINIO_COMPRESSION_ALLOW_ENCRYPTION": "on"}
    settings |= {"MINIO_COMPRESSION_EXTENSIONS": ".log", "MINIO_COMPRESSION_MIME_TYPES": "none/none"} | variables
    command = ["minio", "server", "--address", f"127.0.0.1:{port}", "--console-address", f"127.0.0.1:{console}", disks, *pools]
    url = f"http://127.0.0.1:{port}"
    with (folder / "minio.log").open("w") as log, subprocess.Popen(command, env=settings, stdout=log, stderr=log) as process:
        try:
            wait_until("MinIO has started", lambda: "API:" in (folder / "minio.log").read_text())
            wait_until("MinIO is ready", lambda: requests.get(f"{url}/minio/health/cluster", timeout=60).ok)
            yield Move(replace(server.endpoint, url=url, ca_file=None, access_key="minio", secret_key="minio-secret"), server)
        finally:
            process.kill()


def take_over(server, directories, *options, secrets=SECRETS):
    places = ["--endpoint", server.web, "--ca", server.endpoint.ca_file, "--to", server.endpoint.url]
    keys = {"ONGGI_ROOT_ACCESS_KEY": server.endpoint.access_key, "ONGGI_ROOT_SECRET_KEY": server.endpoint.secret_key}
    command = [BINARY, "admin", "import", "--json", *places, *(f"--from-directory={path}" for path in directories), *options]
    done = subprocess.run(command, env=keys | secrets, capture_output=True, text=True, timeout=120, check=False)
    assert done.stdout, done.stderr
    report = json.loads(done.stdout)
    assert done.returncode == min(report["failed"], 1), done.stderr
    return report


def fill(move):
    old, admin, plain = move.old, move.minio_admin(), {"Bucket": "plain"}
    for bucket in ("plain", "history", "sealed"):
        old.create_bucket(Bucket=bucket)
    for key in ("empty", "folder/", "folder-", "folder/옹기 100%+&<>?.txt"):
        old.put_object(**plain, Key=key)
    old.put_object(**plain, Key="small", Body=b"jar", Tagging="a+b=c%2Fd", Metadata={"potter": "ann"}, ContentType="text/x-jar")
    old.put_object(**plain, Key="blocks", Body=payload(2 * MIB + 1))
    old.put_object(**plain, Key="encrypted", Body=payload(MIB + 1), ServerSideEncryption="AES256")
    old.upload_fileobj(io.BytesIO(payload(6 * MIB)), "plain", "parts", Config=IN_PARTS)
    lines = b"".join(b"line %d of the kiln's log\n" % number for number in range(220_000))
    old.upload_fileobj(io.BytesIO(lines), "plain", "compressed.log", {"ServerSideEncryption": "AES256"}, Config=IN_PARTS)
    old.put_bucket_lifecycle_configuration(**plain, LifecycleConfiguration={"Rules": RULES})
    old.put_bucket_tagging(**plain, Tagging={"TagSet": [{"Key": "team", "Value": "kiln"}]})
    admin.bucket_quota_set("plain", 1024 * MIB)

    old.put_object(Bucket="history", Key="k", Body=b"from before versioning")
    enable_versioning(old, "history")
    old.put_object(Bucket="history", Key="k", Body=b"second")
    old.delete_object(Bucket="history", Key="k")
    old.put_object(Bucket="history", Key="k", Body=b"third")
    old.put_bucket_policy(Bucket="history", Policy=policy(READING | {"Principal": "*", "Resource": "arn:aws:s3:::history/*"}))
    old.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    old.put_object(Bucket="locked", Key="held", ObjectLockLegalHoldStatus="ON")
    old.put_object(Bucket="locked", Key="kept", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=TOMORROW)
    old.upload_fileobj(io.BytesIO(payload(6 * MIB)), "sealed", "parts", under("kiln"), Config=IN_PARTS)

    admin.user_add("ann", "ann-secret")
    admin.attach_policy(["readonly"], user="ann")
    admin.add_service_account(access_key="of-root", secret_key="of-root-secret", policy=json.loads(policy(READING)))


def damage(disk):
    (shard,) = disk.glob("plain/blocks/*/part.1")
    with shard.open("r+b") as file:
        file.seek(-100, os.SEEK_END)
        file.write(bytes(100))


def files_in(folder):
    return {path: path.stat().st_mtime_ns for path in folder.rglob("*")}


@pytest.mark.parametrize("names", ["d1", "d{1...4}"])
def test_it_serves_what_minio_served(server, tmp_path, names):
    disks, new = tmp_path / "disks", server.endpoint.boto3()
    with minio(disks / names, server, tmp_path) as move:
        fill(move)
        served = [(contents(move.old, bucket), ids(move.old, bucket)) for bucket in BUCKETS]
    if names != "d1":
        shutil.rmtree(disks / "d2")
        damage(disks / "d3")
    before = files_in(disks)

    report = take_over(server, [disks / names], secrets=ROOT)
    assert {failure.split(":")[0] for failure in report["failures"]} == {"plain/compressed.log", "plain/encrypted", "sealed/parts"}
    assert all("MINIO_KMS_SECRET_KEY" in failure for failure in report["failures"])
    assert code_of(new.get_object, Bucket="plain", Key="encrypted") == "InvalidObjectState"
    assert "plain: its quota waits for a run with no failure" in report["notes"]
    assert any("lacks 1 of its 4 disks" in note for note in report["notes"]) == (names != "d1")
    report = take_over(server, [disks / names], "--with-users", "--with-lifecycle")
    assert [report[name] for name in ("failures", "copied", "unchanged", "access_keys")] == [[], 3, 13, 2]
    assert files_in(disks) == before

    assert [(contents(new, bucket), ids(new, bucket)) for bucket in BUCKETS] == served
    assert read(new, "sealed", "parts") == (payload(6 * MIB), "kiln")
    for bucket in ("plain", "sealed"):
        assert new.head_object(Bucket=bucket, Key="parts", PartNumber=2)["ContentLength"] == MIB
    assert new.get_bucket_lifecycle_configuration(Bucket="plain")["Rules"] == RULES
    assert new.get_bucket_tagging(Bucket="plain")["TagSet"] == [{"Key": "team", "Value": "kiln"}]
    assert requests.get(f"{server.endpoint.url}/history/k", verify=server.endpoint.ca_file, timeout=60).content == b"third"
    buckets = json.loads(administer(BINARY, server, "--json", "bucket", "list"))["buckets"]
    assert [bucket["quota_bytes"] for bucket in buckets if bucket["name"] == "plain"] == [1024 * MIB]
    for name in ("ann", "of-root"):
        client = replace(server.endpoint, access_key=name, secret_key=f"{name}-secret").boto3()
        assert client.get_object(Bucket="plain", Key="small")["Body"].read() == b"jar"
        assert code_of(client.put_object, Bucket="plain", Key="small") == "AccessDenied"

    # More damage than parity: the object is named, and no piece of it is stored.
    new.delete_object(Bucket="plain", Key="blocks")
    damage(disks / "d1")
    (failure,) = take_over(server, disks.iterdir(), "--bucket", "plain")["failures"]
    assert failure.startswith("plain/blocks: part 1 is damaged")
    assert code_of(new.get_object, Bucket="plain", Key="blocks") == "InvalidObjectState"
    assert new.head_object(Bucket="plain", Key="blocks")["ContentLength"] == 0
    # What cannot be read there is not taken for deleted.
    assert take_over(server, [disks / names], "--bucket", "sealed", "--delete", secrets=ROOT)["deleted"] == 0


def test_plain_files(server, tmp_path):
    """No MinIO that can be installed writes this layout any more."""
    notes = {"version": "1.0.2", "meta": {"etag": hashlib.md5(b"jar").hexdigest(), "content-type": "text/x-jar"}}
    files = {".minio.sys/format.json": '{"version":"1","format":"fs"}', "jars/a/intact": "jar", "jars/changed": "pot", "jars/by-hand.html": "<p>"}
    files |= {f".minio.sys/buckets/jars/{key}/fs.json": json.dumps(notes) for key in ("a/intact", "changed")}
    for name, text in files.items():
        (tmp_path / "data" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "data" / name).write_text(text)
        os.utime(tmp_path / "data" / name, (1000, 1000))
    report = take_over(server, [tmp_path / "data"])
    assert (report["copied"], [note.split(":")[0] for note in report["notes"]]) == (3, ["jars/changed"])
    assert take_over(server, [tmp_path / "data"])["unchanged"] == 3
    for key, kind in [("a/intact", "text/x-jar"), ("by-hand.html", "text/html")]:
        got = server.endpoint.boto3().get_object(Bucket="jars", Key=key)
        assert (got["Body"].read().decode(), got["ContentType"], got["LastModified"].timestamp()) == (files[f"jars/{key}"], kind, 1000)
