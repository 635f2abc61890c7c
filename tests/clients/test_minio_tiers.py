"""MinIO's tiers: the takeover and the import of what a real MinIO has transitioned, and `mc ilm tier`."""

import io
import json
import os
import shutil
import subprocess
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from endpoint import Endpoint
from faulty_proxy import Fault, FaultyProxy
from minio_start import MinioStart
from other_stores import run_store
from payload import MIB, payload
from test_import import IN_PARTS, contents
from test_import_directory import SECRETS, minio, take_over
from test_minio_freeing import KEPT_FREE, small_disk  # noqa: F401
from test_minio_takeover import RATE, bodies, failure, on, remove_files, wait_for_copy
from test_named_keys import start as start_onggi
from test_replication import wait_until

TEXT = b"".join(b"line %d\n" % number for number in range(900_000))
ENCRYPTED = {"ServerSideEncryption": "AES256"}
# The body and the options of each key. Those above 5 MiB have parts, and `.log` is compressed.
OBJECTS = {
    "cold/empty": (b"", {}),
    "cold/small": (b"jar", {}),
    "cold/plain": (payload(MIB + 1), {}),
    "cold/parts": (payload(6 * MIB), {}),
    "cold/compressed.log": (TEXT, {}),
    "cold/encrypted": (payload(6 * MIB, 1), ENCRYPTED),
    "cold/both.log": (TEXT[:MIB], ENCRYPTED),
    "cold/restored": (payload(MIB, 2), {}),
    "warm/plain": (payload(MIB, 3), {}),
    "local": (payload(MIB, 4), {}),
}


@dataclass
class Tier:
    """A bucket of another MinIO, behind a proxy."""

    store: Endpoint
    proxy: FaultyProxy
    bucket: str

    def options(self, prefix, secret=None):
        keys = ["--access-key", self.store.access_key, "--secret-key", secret or self.store.secret_key]
        return ["--endpoint", self.proxy.url, "--bucket", self.bucket, "--prefix", prefix, *keys]

    def objects(self, of_onggi):
        listed = self.store.boto3().list_objects_v2(Bucket=self.bucket).get("Contents", [])
        return {entry["Key"]: entry["Size"] for entry in listed if ("/onggi-" in entry["Key"]) == of_onggi}


@pytest.fixture(scope="module")
def other_store(tmp_path_factory):
    with run_store("minio", tmp_path_factory.mktemp("tier")) as store:
        yield store


@pytest.fixture
def tier(other_store):
    bucket = f"tier-{os.urandom(4).hex()}"
    other_store.boto3().create_bucket(Bucket=bucket)
    with FaultyProxy(int(other_store.url.rpartition(":")[2])) as proxy:
        yield Tier(other_store, proxy, bucket)


def classes(s3):
    return {entry["Key"]: entry["StorageClass"] for entry in s3.list_objects_v2(Bucket="jars")["Contents"]}


def body_of(s3, key, **options):
    return s3.get_object(Bucket="jars", Key=key, **options)["Body"].read()


@contextmanager
def transitioned(disks, start, folder: Path, tier, objects):
    """Runs a MinIO that has moved the keys below `cold/` and `warm/` to two tiers. Yields its client and its `mc`."""
    with minio(disks, start, folder) as move:
        (folder / "mc").mkdir()
        run, old = move.source.runner(folder / "mc"), move.old
        run("mc", "alias", "set", "m", move.source.url, move.source.access_key, move.source.secret_key)
        old.create_bucket(Bucket="jars")
        old.put_bucket_versioning(Bucket="jars", VersioningConfiguration={"Status": "Enabled"})
        for kind, name, prefix in [("minio", "COLD", "far/away/"), ("s3", "WARM", "near")]:
            run("mc", "ilm", "tier", "add", kind, "m", name, *tier.options(prefix))
            run("mc", "ilm", "rule", "add", "m/jars", "--prefix", f"{name.lower()}/", "--transition-days", "0", "--transition-tier", name)
        for key, (body, options) in objects.items():
            old.upload_fileobj(io.BytesIO(body), "jars", key, ExtraArgs=options, Config=IN_PARTS)
        expected = {key: key.partition("/")[0].upper() if "/" in key else "STANDARD" for key in objects}
        wait_until("MinIO has transitioned all", lambda: classes(old) == expected)
        yield old, lambda *arguments: run("mc", *arguments)


def test_a_takeover_keeps_transitioned_objects_and_never_changes_minios_copies(tmp_path, tier):
    disks, disk = tmp_path / "disks" / "d{1...4}", tmp_path / "disks" / "d1"
    tier.store.boto3().put_bucket_versioning(Bucket=tier.bucket, VersioningConfiguration={"Status": "Enabled"})
    paused, start = on(tmp_path, disks, **SECRETS, **{RATE: "0B"}), on(tmp_path, disks, **SECRETS)
    with transitioned(disks, start, tmp_path, tier, OBJECTS) as (old, mc):
        mc("ilm", "restore", "--days", "2", "m/jars/cold/restored")
        served, listed = contents(old, "jars"), classes(old)
        rules = json.loads(mc("ilm", "rule", "export", "m/jars"))
    of_minio = tier.objects(of_onggi=False)

    tier.proxy.go_down()
    with paused:
        new = paused.endpoint.boto3()
        assert classes(new) == listed
        assert json.loads(paused.mc("ilm", "rule", "export", "s/jars")) == rules
        refused = failure(paused, "jars", "cold/plain")
        assert refused["ResponseMetadata"]["HTTPStatusCode"] == 503 and "127.0.0.1" not in refused["Error"]["Message"]
        assert body_of(new, "cold/restored") == OBJECTS["cold/restored"][0]
        assert "not empty" in "".join(map(str, paused.answers("ilm", "tier", "rm", "s", "COLD", status=1)))
        tier.proxy.come_up()
        # A restored copy that is gone does not hide the tier's.
        for part in disks.parent.glob("d*/jars/cold/restored/*/part.1"):
            part.write_bytes(b"")
        assert contents(new, "jars") == served
        for key, (body, _) in OBJECTS.items():
            for first in (first for first in (70_000, 5 * MIB - 2) if first < len(body)):
                assert body_of(new, key, Range=f"bytes={first}-{first + 4}") == body[first : first + 5], key
        tier.proxy.fail_next(Fault.FLIP_RESPONSE, lambda request: request.method == "GET" and "near/" in request.key)
        assert "ETag" in failure(paused, "jars", "warm/plain")["Error"]["Message"]

    tier.proxy.go_down()
    with start:
        new = start.endpoint.boto3()
        wait_until("the status names the tier", lambda: "the tier " in (bodies(disk)["obstacle"] or ""))
        assert bodies(disk)["left_out"] == 0
        tier.proxy.come_up()
        wait_for_copy(disk)
        assert bodies(disk)["left_out"] == 0
        # The test has damaged MinIO's files.
        assert remove_files(disks, "--force").returncode == 0
        assert tier.objects(of_onggi=False) == of_minio
        report = (disk / ".onggi/minio-takeover.log").read_text()
        assert "unverified" not in report and "not taken over" not in report
        for key in of_minio:
            assert f"the folder {key.split('/')[-4]}/" in report
            version = tier.store.boto3().head_object(Bucket=tier.bucket, Key=key)["VersionId"]
            tier.store.boto3().delete_object(Bucket=tier.bucket, Key=key, VersionId=version)
        assert (contents(new, "jars"), classes(new)) == (served, listed)
        assert sum(tier.objects(of_onggi=True).values()) > 15 * MIB
        new.put_object(Bucket="jars", Key="cold/new", Body=payload(MIB))
        start.mc("ilm", "rule", "add", "s/jars", "--prefix", "other/", "--expire-days", "9")
        wait_until("MinIO's rule moves a new object", lambda: classes(new)["cold/new"] == "COLD")


def test_a_tier_that_is_larger_than_the_disk_is_taken_over_while_minios_files_are_freed(tmp_path, tier, small_disk):  # noqa: F811
    disk, variables = small_disk, SECRETS | {"ONGGI_STORAGE_RESERVE_BYTES": "512MiB"}
    paused, start = on(tmp_path, disk, **variables, **{RATE: "0B"}), on(tmp_path, disk, **variables)
    objects = {f"cold/{number}": (bytes([number]) + payload(4 * MIB), {}) for number in range(24)}
    with transitioned(disk, start, tmp_path, tier, objects):
        pass
    shutil.rmtree(disk / ".minio.sys/tmp/.trash")
    with paused:
        size = shutil.disk_usage(disk).used + KEPT_FREE + 48 * MIB
        subprocess.run(["mount", "-o", f"remount,size={size}", disk], check=True)
    assert remove_files(disk, "--as-copied", "--yes").returncode == 0
    tier.proxy.go_down()
    with start:
        wait_until("MinIO is locked out", (disk / ".minio.sys").is_file)
        assert len(list(disk.glob("jars/cold/*/xl.meta"))) == len(objects)
        tier.proxy.come_up()
        wait_until("all is freed", lambda: os.listdir(disk) == [".onggi"])
        new = start.endpoint.boto3()
        assert all(body_of(new, key) == body for key, (body, _) in objects.items())
    assert len(tier.objects(of_onggi=False)) == len(objects)


def test_a_takeover_survives_a_lost_object_an_odd_name_and_a_tier_that_takes_no_copy(tmp_path, tier):
    disk = tmp_path / "d1"
    start = on(tmp_path, disk, **SECRETS)
    objects = {"cold/kept": (payload(MIB), {}), "cold/lost": (payload(MIB + 1), {})}
    with transitioned(disk, start, tmp_path, tier, objects) as (old, mc):
        mc("ilm", "tier", "add", "minio", "m", "NO CLASS", *tier.options("odd/"))
        mc("ilm", "rule", "add", "m/jars", "--prefix", "odd/", "--transition-days", "0", "--transition-tier", "NO CLASS", "--expire-days", "9")
        old.put_object(Bucket="jars", Key="odd/k", Body=payload(MIB, 1))
        wait_until("MinIO has transitioned it", lambda: classes(old)["odd/k"] == "NO CLASS")
    [lost] = [key for key, size in tier.objects(of_onggi=False).items() if size == MIB + 1]
    tier.store.boto3().delete_object(Bucket=tier.bucket, Key=lost)

    tier.proxy.rule = lambda request: Fault.DENY if request.method == "PUT" else None
    with start:
        new = start.endpoint.boto3()
        wait_for_copy(disk)
        assert (body_of(new, "cold/kept"), body_of(new, "odd/k")) == (payload(MIB), payload(MIB, 1))
        assert "the tier COLD does not have its object" in failure(start, "jars", "cold/lost")["Error"]["Message"]
        assert "could not be taken over" in remove_files(disk).stderr
        rule = new.get_bucket_lifecycle_configuration(Bucket="jars")["Rules"][-1]
        assert rule["Expiration"] == {"Days": 9} and "Transitions" not in rule
        assert not tier.objects(of_onggi=True)
        tier.proxy.heal()
        wait_until("the copy has followed its class", lambda: sum(tier.objects(of_onggi=True).values()) > MIB)


def test_damage_on_minios_tier_reaches_no_client_in_a_range_or_in_parts(tmp_path, tier):
    disk, store = tmp_path / "d1", tier.store.boto3()
    paused, start = on(tmp_path, disk, **SECRETS, **{RATE: "0B"}), on(tmp_path, disk, **SECRETS)
    sizes = {"cold/whole": 3 * MIB, "cold/parts": 6 * MIB, "cold/later": 6 * MIB + 1, "cold/intact": 6 * MIB + 2}
    with transitioned(disk, start, tmp_path, tier, {key: (payload(size), {}) for key, size in sizes.items()}):
        pass

    def flip(key):
        [name] = [name for name, size in tier.objects(of_onggi=False).items() if size == sizes[key]]
        body = bytearray(payload(sizes[key]))
        body[100] ^= 1
        store.put_object(Bucket=tier.bucket, Key=name, Body=bytes(body))

    def assert_refused(s3, key, **options):
        with pytest.raises(ClientError, match="do not match its ETag"):
            s3.get_object(Bucket="jars", Key=key, **options)

    flip("cold/whole")
    flip("cold/parts")
    with paused:
        new = paused.endpoint.boto3()
        assert body_of(new, "cold/later", Range="bytes=90-109") == payload(sizes["cold/later"])[90:110]
        flip("cold/later")
        for key in ["cold/whole", "cold/parts", "cold/later"]:
            for options in [{"Range": "bytes=90-109"}, {"PartNumber": 1}, {}]:
                assert_refused(new, key, **options)
    with start:
        new = start.endpoint.boto3()
        wait_for_copy(disk)
        assert_refused(new, "cold/parts", Range="bytes=90-109")
        assert body_of(new, "cold/intact") == payload(sizes["cold/intact"])


def test_an_import_from_directories_reads_the_tiers(tmp_path, tier):
    disk = tmp_path / "d1"
    with ExitStack() as stack:
        server = start_onggi(stack, tmp_path / "onggi")
        with transitioned(disk, server, tmp_path, tier, OBJECTS) as (old, _):
            served = contents(old, "jars")
        tier.proxy.requests.clear()
        assert take_over(server, [disk])["failed"] == 0
        assert contents(server.endpoint.boto3(), "jars") == served
        assert {request.method for request in tier.proxy.requests} == {"GET"}

        # The ETag of a multipart object may differ for other reasons, but not on a tier.
        [name] = [name for name, size in tier.objects(of_onggi=False).items() if size == 6 * MIB]
        tier.store.boto3().put_object(Bucket=tier.bucket, Key=name, Body=payload(6 * MIB, 9))
        other = start_onggi(stack, tmp_path / "other")
        assert take_over(other, [disk])["failed"] == 1


def test_mc_manages_tiers_and_transitions_and_restores(tmp_path, tier):
    with MinioStart(tmp_path, ONGGI_REMOTES_ALLOWED_NETWORKS="127.0.0.0/8") as start:
        s3 = start.endpoint.boto3()

        def refusal(*arguments):
            return start.answers("ilm", "tier", *arguments, status=1)[0]["error"]["cause"]["error"]["Code"]

        assert refusal("add", "minio", "s", "COLD", *tier.options("far/", "a wrong secret")) == "XMinioAdminTierInvalidConfig"
        assert refusal("add", "minio", "s", "STANDARD", *tier.options("far/")) == "XMinioAdminTierReserved"
        assert refusal("add", "azure", "s", "BLOB", "--account-name", "a", "--account-key", "a2V5", "--bucket", "b") == "NotImplemented"
        assert refusal("add", "s3", "s", "IA", *tier.options("ia/"), "--storage-class", "STANDARD_IA") == "NotImplemented"
        assert refusal("check", "s", "COLD") == "XMinioAdminTierNotFound"
        start.mc("ilm", "tier", "add", "minio", "s", "COLD", *tier.options("far/"))
        start.mc("ilm", "tier", "add", "s3", "s", "SPARE", *tier.options("spare"))
        assert refusal("add", "minio", "s", "COLD", *tier.options("other/")) == "XMinioAdminTierAlreadyExists"
        start.mc("ilm", "tier", "rm", "s", "SPARE")
        start.mc("ilm", "tier", "add", "s3", "s", "SPARE", *tier.options("another"))
        start.mc("ilm", "tier", "rm", "s", "SPARE")
        [listed] = start.answers("ilm", "tier", "ls", "s")[0]["tiers"]
        place = {"Endpoint": tier.proxy.url, "Bucket": tier.bucket, "Prefix": "far/", "SecretKey": "REDACTED"}
        assert listed["Name"] == "COLD" and place.items() <= listed["S3"].items()
        start.mc("ilm", "tier", "check", "s", "COLD")
        update = ["update", "s", "COLD", "--access-key", tier.store.access_key, "--secret-key"]
        assert refusal(*update, "a wrong secret") == "XMinioAdminTierInvalidConfig"
        start.mc("ilm", "tier", *update, tier.store.secret_key)

        start.mc("mb", "--with-versioning", "s/jars")
        first = s3.put_object(Bucket="jars", Key="k", Body=payload(MIB, 1))["VersionId"]
        s3.put_object(Bucket="jars", Key="k", Body=payload(MIB))
        start.mc("ilm", "rule", "add", "s/jars", "--transition-days", "0", "--transition-tier", "NOPE", status=1)
        noncurrent = ["--noncurrent-transition-days", "0", "--noncurrent-transition-tier", "COLD"]
        start.mc("ilm", "rule", "add", "s/jars", "--transition-days", "0", "--transition-tier", "COLD", *noncurrent)

        def usage():
            return start.answers("ilm", "tier", "info", "s")[0]["tiers"][-1]["Stats"]

        wait_until("both versions are on the tier", lambda: usage()["numVersions"] == 2)
        assert usage()["totalSize"] >= 2 * MIB and "COLD" in start.mc("ilm", "tier", "info", "s", "COLD")
        assert "COLD" in start.mc("ls", "s/jars") and body_of(s3, "k", VersionId=first) == payload(MIB, 1)
        assert refusal("rm", "s", "COLD") == "XMinioAdminTierBackendNotEmpty"
        assert "1/1 object(s) successfully restored" in start.mc("ilm", "restore", "--days", "2", "s/jars/k")
        tier.proxy.go_down()
        assert body_of(s3, "k") == payload(MIB)
        assert refusal("check", "s", "COLD") == "XMinioAdminTierInvalidConfig"
