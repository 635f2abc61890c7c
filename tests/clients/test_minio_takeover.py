"""A start with MinIO's arguments on the directories that a real MinIO has filled."""

import os
import shutil
import subprocess
from contextlib import ExitStack, suppress

import requests

from minio_start import MinioStart
from payload import MIB, payload
from server import free_ports
from test_iam import code_of
from test_import import contents
from test_import_directory import BUCKETS, ROOT, RULES, SECRETS, damage, files_in, fill, minio
from test_named_keys import BINARY, read
from test_replication import wait_until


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


def test_an_interrupted_takeover_goes_on_and_happens_once(tmp_path):
    disk = tmp_path / "disks" / "d1"
    start = on(tmp_path, disk, **SECRETS, MINIO_DEFAULT_BUCKETS="locked:public,declared")
    with minio(disk, start, tmp_path) as move:
        fill(move)
        served = [contents(move.old, bucket) for bucket in BUCKETS]

    # Reading a pipe holds the takeover in its third bucket.
    (shard,) = disk.glob("plain/blocks/*/part.1")
    shard.rename(tmp_path / "shard")
    os.mkfifo(shard)
    with ExitStack() as stack:
        server, url = launch(stack, start), start.endpoint.url
        wait_until("all else of three buckets is here", lambda: "14 of 16 versions" in problems(start))
        for check, status in [("live", 200), ("ready", 503), ("cluster", 503)]:
            assert requests.get(f"{url}/minio/health/{check}", timeout=60).status_code == status
        public = requests.get(f"{url}/history/k", timeout=60)
        assert (public.status_code, "14 of 16 versions" in public.text) == (503, True)
        assert "onggi ready" not in server.log.read_text()
    with ExitStack() as stack:
        server = launch(stack, start)
        wait_until("it has gone on after the kill", lambda: "14 of 16 versions" in problems(start))
        server.process.terminate()
        wait_until("it has stopped", lambda: "onggi_node: stopped" in server.log.read_text())
        wait_until("it has ended", lambda: os.close(os.open(shard, os.O_RDWR)) or server.process.poll() is not None)
        assert server.process.returncode == 0
    assert "complete takeover" in remove_files(disk, "--force").stderr
    (tmp_path / "shard").rename(shard)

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


def test_an_erasure_set_that_lacks_a_disk_is_taken_over_and_what_is_lost_is_named(tmp_path):
    disks = tmp_path / "disks"
    start = on(tmp_path, disks / "d{1...4}", **SECRETS)
    with minio(disks / "d{1...4}", start, tmp_path) as move:
        move.old.create_bucket(Bucket="plain")
        for key in ("blocks", "intact"):
            move.old.put_object(Bucket="plain", Key=key, Body=payload(2 * MIB + 1))
        served = contents(move.old, "plain")
    shutil.rmtree(disks / "d1")
    damage(disks / "d2")
    damage(disks / "d3")
    with start:
        assert contents(start.endpoint.boto3(), "plain") == served[1:]
        assert "1 item of MinIO's data could not be taken over" in start.server.log.read_text()
    assert "not taken over: plain/blocks: part 1 is damaged" in (disks / "d1/.onggi/minio-takeover.log").read_text()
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
    assert "name all directories" in remove_files(pools[0]).stderr
    assert "MINIO_API_CORS_ALLOW_ORIGIN" in remove_files(*pools).stderr


def test_plain_files_are_taken_over_once_there_is_space(tmp_path):
    data = tmp_path / "data"
    for name, text in {".minio.sys/format.json": '{"version":"1","format":"fs"}', "jars/small": "jar", "jars/huge": ""}.items():
        (data / name).parent.mkdir(parents=True, exist_ok=True)
        (data / name).write_text(text)
    os.truncate(data / "jars/huge", 8 << 40)
    start = on(tmp_path, data, **ROOT)
    with ExitStack() as stack:
        server = launch(stack, start)
        assert server.process.wait(120) == 1
    assert "MinIO has 8.0 TiB in 2 versions" in server.log.read_text()
    assert f"free at {data}" in server.log.read_text()
    (data / "jars/huge").unlink()
    with start:
        assert remove_files(data).returncode == 0
        assert os.listdir(data) == [".onggi"]
        assert start.endpoint.boto3().get_object(Bucket="jars", Key="small")["Body"].read() == b"jar"
