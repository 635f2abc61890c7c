"""A start with MinIO's arguments on the directories that a real MinIO has filled."""

import fcntl
import json
import os
import shutil
import signal
import subprocess
from contextlib import ExitStack, contextmanager, suppress

import pytest
import requests
from botocore.exceptions import ClientError

from minio_start import MinioStart
from payload import MIB, payload
from server import free_ports
from test_iam import code_of
from test_import import contents, ids
from test_import_directory import BUCKETS, ROOT, RULES, SECRETS, damage, files_in, fill, minio
from test_named_keys import BINARY, read
from test_replication import wait_until

RATE = "ONGGI_STORAGE_IMPORT_BYTES_PER_SECOND"


def on(folder, disks, **variables) -> MinioStart:
    (folder / "onggi").mkdir(exist_ok=True)
    return MinioStart(folder / "onggi", [str(disks)], **variables)


def minios_files(disks):
    return {path: time for path, time in files_in(disks).items() if ".onggi" not in path.parts and path.parent != disks}


def remove_files(disks, *options):
    command = [BINARY, "admin", "remove-minio-files", str(disks), *options]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


def names_of(s3):
    return [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]]


def launch(stack, start):
    server = start.launch()
    stack.callback(server.process.wait)
    stack.callback(server.process.kill)
    return server


def problems(start) -> str:
    with suppress(requests.ConnectionError):
        return " ".join(requests.get(f"{start.console}/readyz", timeout=60).json()["problems"])
    return ""


def bodies(disk):
    """Returns what the record of the takeover says of the bodies that are not copied."""
    return json.loads((disk / ".onggi/minio-takeover.json").read_text())["bodies"]


def wait_for_copy(disk):
    def is_copied():
        counted = bodies(disk)
        return counted["waiting"] == 0 and not counted.get("is_in_doubt")

    wait_until("all bodies are copied", is_copied)


def failure(start, bucket, key):
    s3 = start.endpoint.boto3(retries={"total_max_attempts": 1})
    with pytest.raises(ClientError) as failed:
        s3.get_object(Bucket=bucket, Key=key)
    assert failed.value.response["ResponseMetadata"]["HTTPStatusCode"] != 404
    return failed.value.response


@contextmanager
def held(path):
    """Makes other processes wait when they open the file. Yields a function that tells whether one waits."""
    with path.open("rb") as file:
        # The default signal for a waiting process would end this one.
        fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        yield lambda: fcntl.fcntl(file, fcntl.F_GETLEASE) != fcntl.F_WRLCK


def test_an_interrupted_takeover_goes_on_and_happens_once(tmp_path):
    disk = tmp_path / "disks" / "d1"
    start = on(tmp_path, disk, **SECRETS, MINIO_DEFAULT_BUCKETS="locked:public,declared")
    with minio(disk, start, tmp_path) as move:
        fill(move)
        served = [contents(move.old, bucket) for bucket in BUCKETS]

    # The takeover is held in its third bucket.
    metadata = disk / "plain/blocks/xl.meta"
    with held(metadata) as is_waiting, ExitStack() as stack:
        server, url = launch(stack, start), start.endpoint.url
        wait_until("two buckets are here", lambda: is_waiting() and "names of 6 versions" in problems(start))
        for check, status in [("live", 200), ("ready", 503), ("cluster", 503)]:
            assert requests.get(f"{url}/minio/health/{check}", timeout=60).status_code == status
        public = requests.get(f"{url}/history/k", timeout=60)
        assert (public.status_code, "names of 6 versions" in public.text) == (503, True)
        assert "onggi ready" not in server.log.read_text()
    with ExitStack() as stack:
        with held(metadata) as is_waiting:
            server = launch(stack, start)
            wait_until("it has gone on after the kill", lambda: is_waiting() and "names of 6 versions" in problems(start))
            server.process.terminate()
            wait_until("it has stopped", lambda: "onggi_node: stopped" in server.log.read_text())
        assert server.process.wait(120) == 0
    assert "complete takeover" in remove_files(disk, "--force").stderr

    before = minios_files(disk.parent)
    start = on(tmp_path, disk, **start.variables | {"MINIO_ROOT_PASSWORD": "another password"})
    with start:
        new = start.endpoint.boto3()
        assert [contents(new, bucket) for bucket in BUCKETS] == served
        assert read(new, "sealed", "parts") == (payload(6 * MIB), "kiln")
        assert new.get_bucket_lifecycle_configuration(Bucket="plain")["Rules"] == RULES
        assert start.keys("ann", "ann-secret").boto3().get_object(Bucket="plain", Key="small")["Body"].read() == b"jar"
        assert code_of(new.get_bucket_policy, Bucket="locked") == "NoSuchBucketPolicy"
        new.delete_object(Bucket="plain", Key="small")
        start.mc("rb", "--force", "s/sealed")
        wait_for_copy(disk)
    assert minios_files(disk.parent) == before

    with minio(disk, start, tmp_path) as move:
        assert [contents(move.old, bucket) for bucket in BUCKETS] == served
    with start:
        assert "MinIO has run on its directories after the takeover" in start.server.log.read_text()
        assert names_of(new) == ["declared", "history", "locked", "plain"]
        assert code_of(new.get_object, Bucket="plain", Key="small") == "NoSuchKey"
        assert "MinIO has run" in remove_files(disk).stderr
        assert remove_files(disk, "--force").returncode == 0
        assert os.listdir(disk) == [".onggi"]
        assert contents(new, "history") == served[1]


def test_clients_are_served_before_the_bodies_are_copied_and_the_copy_survives_a_kill(tmp_path):
    disk = tmp_path / "disks" / "d1"
    start = on(tmp_path, disk, **SECRETS, **{RATE: "0B"})
    with minio(disk, start, tmp_path) as move:
        fill(move)
        move.old.put_object(Bucket="plain", Key="odd", Body=b"first", Metadata={"long": "v" * 2000}, StorageClass="REDUCED_REDUNDANCY")
        served = [(contents(move.old, bucket), ids(move.old, bucket)) for bucket in BUCKETS]
        sealed_etag = move.old.head_object(Bucket="sealed", Key="parts")["ETag"]
    new, plain = start.endpoint.boto3(), {"Bucket": "plain"}

    def body(key, **more):
        return new.get_object(**plain, Key=key, **more)["Body"].read()

    with start:
        assert [(contents(new, bucket), ids(new, bucket)) for bucket in BUCKETS] == served
        assert new.head_object(Bucket="sealed", Key="parts")["ETag"] == sealed_etag
        assert new.head_object(**plain, Key="odd")["StorageClass"] == "REDUCED_REDUNDANCY"
        assert body("parts", Range=f"bytes={5 * MIB - 3}-{5 * MIB + 3}") == payload(6 * MIB)[5 * MIB - 3 : 5 * MIB + 4]
        assert body("parts", PartNumber=2) == payload(6 * MIB)[5 * MIB :]
        assert body("encrypted", Range="bytes=-2") == payload(MIB + 1)[-2:]
        new.copy_object(**plain, Key="copy", CopySource="plain/blocks")
        new.delete_object(**plain, Key="blocks")
        new.put_object(**plain, Key="small", Body=b"replaced")
        assert "storage.import_bytes_per_second" in remove_files(disk, "--force").stderr
    assert "start the server" in remove_files(disk, "--force").stderr
    own = [BINARY, "server", "--data-dir", disk / ".onggi", *(f"--{name}-listen=127.0.0.1:0" for name in ("s3", "web", "peer"))]
    own = subprocess.run(own, env={}, capture_output=True, text=True, timeout=120, check=False)
    assert "start with `minio server" in own.stderr

    with minio(disk, start, tmp_path) as move:
        move.old.put_object(**plain, Key="odd", Body=b"other")
    (disk / ".minio.sys").rename(tmp_path / "away")
    with start:
        assert failure(start, "plain", "parts")["ResponseMetadata"]["HTTPStatusCode"] == 503
        assert body("small") == b"replaced"
    (tmp_path / "away").rename(disk / ".minio.sys")

    all_bytes = bodies(disk)["waiting_bytes"]
    with ExitStack() as stack:
        launch(stack, on(tmp_path, disk, **SECRETS, **{RATE: "1MiB"}))
        wait_until("the copy has begun", lambda: bodies(disk)["waiting_bytes"] < all_bytes)
    assert bodies(disk)["waiting"] > 0

    del start.variables[RATE]
    with start:
        assert "1 item could not be taken over" in remove_files(disk).stderr
        assert "replaced or deleted" in failure(start, "plain", "odd")["Error"]["Message"]
        assert remove_files(disk, "--force").returncode == 0
        assert [body(key) for key in ("copy", "small", "parts")] == [payload(2 * MIB + 1), b"replaced", payload(6 * MIB)]
        assert code_of(new.get_object, **plain, Key="blocks") == "NoSuchKey"
        assert [(contents(new, bucket), ids(new, bucket)) for bucket in BUCKETS[1:]] == served[1:]
        assert read(new, "sealed", "parts") == (payload(6 * MIB), "kiln")


def test_an_erasure_set_that_lacks_a_disk_is_taken_over_and_what_is_lost_is_named(tmp_path):
    disks = tmp_path / "disks"
    start = on(tmp_path, disks / "d{1...4}", **SECRETS)
    with minio(disks / "d{1...4}", start, tmp_path) as move:
        move.old.create_bucket(Bucket="plain")
        for key in ("blocks", "intact"):
            move.old.put_object(Bucket="plain", Key=key, Body=payload(2 * MIB + 1))
        move.old.put_bucket_lifecycle_configuration(Bucket="plain", LifecycleConfiguration={"Rules": RULES})
    shutil.rmtree(disks / "d1")
    damage(disks / "d2")
    damage(disks / "d3")
    with start:
        new = start.endpoint.boto3()
        wait_until("the loss is named", lambda: "1 item of MinIO's data could not be taken over" in start.server.log.read_text())
        assert "damaged" in failure(start, "plain", "blocks")["Error"]["Message"]
        assert [listed["Key"] for listed in new.list_objects_v2(Bucket="plain")["Contents"]] == ["blocks", "intact"]
        assert new.get_object(Bucket="plain", Key="intact")["Body"].read() == payload(2 * MIB + 1)
        assert new.get_bucket_lifecycle_configuration(Bucket="plain")["Rules"] == RULES
        wait_for_copy(disks / "d4")
    report = (disks / "d1/.onggi/minio-takeover.log").read_text()
    assert "not taken over: plain/blocks: " in report and "part 1 is damaged" in report
    assert "--force" in remove_files(disks / "d{1...4}").stderr
    assert (disks / "d4/plain/blocks").exists()


def test_pools_are_taken_over_with_settings_and_notifications(tmp_path):
    pools, origin = [str(tmp_path / f"{pool}{{1...2}}") for pool in "ab"], "https://app.example"
    webhook = {"MINIO_NOTIFY_WEBHOOK_ENABLE_one": "on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_one": f"http://127.0.0.1:{free_ports(1)[0]}"}
    rule = {"QueueArn": "arn:minio:sqs::one:webhook", "Events": ["s3:ObjectRemoved:*"]}
    (tmp_path / "onggi").mkdir()
    start = MinioStart(tmp_path / "onggi", pools, **SECRETS, **webhook)
    with minio(pools[0], start, tmp_path, pools[1], **webhook) as move:
        move.old.create_bucket(Bucket="plain")
        for key in range(12):
            move.old.put_object(Bucket="plain", Key=str(key), Body=b"jar")
        move.old.put_bucket_notification_configuration(Bucket="plain", NotificationConfiguration={"QueueConfigurations": [rule]})
        move.minio_admin().config_set("api", {"cors_allow_origin": origin})
        served = contents(move.old, "plain")
    with start:
        new = start.endpoint.boto3()
        assert contents(new, "plain") == served
        (taken,) = new.get_bucket_notification_configuration(Bucket="plain")["QueueConfigurations"]
        assert taken.items() >= rule.items()
        for asking, allowed in [(origin, origin), ("https://other.example", None)]:
            answer = requests.get(f"{start.endpoint.url}/plain/0", headers={"Origin": asking}, timeout=60)
            assert answer.headers.get("Access-Control-Allow-Origin") == allowed
        wait_for_copy(tmp_path / "a1")
    assert "name all directories" in remove_files(pools[0]).stderr
    assert "MINIO_API_CORS_ALLOW_ORIGIN" in remove_files(*pools).stderr


def test_an_etag_that_is_no_md5_is_kept_and_so_are_the_files_of_a_bucket_named_like_a_drive(tmp_path):
    disk, etag = tmp_path / "disks" / "d1", "0123456789abcdef" * 2
    start = on(tmp_path, disk, **SECRETS, ONGGI_STORAGE_FREE_MINIO_FILES_AS_COPIED="true")

    def as_replica(request, **_):
        request.headers["X-Minio-Source-Etag"] = etag

    with minio(disk, start, tmp_path, MINIO_COMPRESSION_ENABLE="off") as move:
        move.old.meta.events.register("before-sign.s3.PutObject", as_replica)
        for bucket in ("plain", "root--drive"):
            move.old.create_bucket(Bucket=bucket)
            assert move.old.put_object(Bucket=bucket, Key="k", Body=payload(MIB))["ETag"] == f'"{etag}"'
        move.old.meta.events.unregister("before-sign.s3.PutObject", as_replica)
        move.old.put_object(Bucket="plain", Key="verified", Body=b"jar")
    with start:
        wait_for_copy(disk)
        wait_until("the verified object is freed", lambda: not (disk / "plain/verified").exists())
    assert "plain/k: unverified" in (disk / ".onggi/minio-takeover.log").read_text()
    assert list(disk.glob("plain/k/*/part.1"))
    assert "--unverified" in remove_files(disk, "--force").stderr
    assert "1 item could not be taken over" in remove_files(disk, "--as-copied", "--unverified", "--yes").stderr
    with start:
        wait_until("the copied object is freed", lambda: not (disk / "plain/k").exists())
        copied = start.endpoint.boto3().get_object(Bucket="plain", Key="k")
        assert (copied["ETag"], copied["Body"].read()) == (f'"{etag}"', payload(MIB))
        assert "1 item could not be taken over" in remove_files(disk).stderr
    assert "not taken over: root--drive: " in (disk / ".onggi/minio-takeover.log").read_text()
    assert list(disk.glob("root--drive/k/*/part.1"))


def test_plain_files_are_served_without_space_for_their_copies(tmp_path):
    data = tmp_path / "data"
    for name, text in {".minio.sys/format.json": '{"version":"1","format":"fs"}', "jars/small": "jar", "jars/huge": ""}.items():
        (data / name).parent.mkdir(parents=True, exist_ok=True)
        (data / name).write_text(text)
    os.truncate(data / "jars/huge", 4 << 40)
    start = on(tmp_path, data, **ROOT)
    with start:
        new = start.endpoint.boto3()
        assert new.get_object(Bucket="jars", Key="huge", Range="bytes=-3")["Body"].read() == bytes(3)
        refusal = remove_files(data).stderr
        assert all(text in refusal for text in ("4.0 TiB", f"free at {data}", "remove-minio-files --as-copied")), refusal
        new.delete_object(Bucket="jars", Key="huge")
        assert remove_files(data).returncode == 0
        assert os.listdir(data) == [".onggi"]
        assert new.get_object(Bucket="jars", Key="small")["Body"].read() == b"jar"
