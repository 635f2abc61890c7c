"""A list of hosts takes over an erasure set that a real MinIO has filled, one disk on each host."""

import os
import shutil
import subprocess
from contextlib import ExitStack, suppress

import requests
from botocore.exceptions import BotoCoreError, ClientError

from minio_hosts import PASSWORD, USER, Hosts
from payload import MIB, payload
from test_iam_limits import enable_versioning
from test_import import contents
from test_minio_takeover import RATE, held, remove_files, wait_for_copy
from test_replication import wait_until

BUCKETS = ["history", "large"]
REGION = "eu-jar-1"
WEBHOOK = f"arn:minio:sqs:{REGION}:x:webhook"


def fill_with_minio(hosts):
    """Returns what it served. One process writes the set, because in a container MinIO refuses hosts on loopback."""
    settings = {"MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": PASSWORD, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
    settings |= {"MINIO_CI_CD": "1", "HOME": str(hosts.folder), "PATH": os.environ["PATH"]}
    # With these variables, MinIO needs no restart for the settings that it stores. No event is sent to the webhook.
    endpoint = f"{hosts.url(0)}/events"
    settings |= {"MINIO_SITE_REGION": REGION, "MINIO_NOTIFY_WEBHOOK_ENABLE_x": "on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_x": endpoint}
    client = {"MC_HOST_s": f"http://{USER}:{PASSWORD}@127.0.0.1:{hosts.ports[0]}", "MC_UPDATE": "off"}
    client |= {"HOME": str(hosts.folder), "PATH": os.environ["PATH"]}
    hosts.region = REGION
    s3 = hosts.s3(0)

    command = ["minio", "server", "--address", f"127.0.0.1:{hosts.ports[0]}", f"{hosts.folder}/data{{0...3}}"]
    with ExitStack() as stack:
        log = stack.enter_context((hosts.folder / "minio.log").open("w"))
        stack.callback(stack.enter_context(subprocess.Popen(command, env=settings, stdout=log, stderr=log)).kill)
        wait_until("MinIO has started", lambda: "API:" in (hosts.folder / "minio.log").read_text())
        wait_until("MinIO is ready", lambda: hosts.health(0) == 200)
        for bucket in BUCKETS:
            s3.create_bucket(Bucket=bucket)
        s3.put_object(Bucket="large", Key="small", Body=b"jar")
        enable_versioning(s3, "history")
        for body in (b"first", b"second"):
            s3.put_object(Bucket="history", Key="a/k", Body=body)
        s3.delete_object(Bucket="history", Key="a/k")
        for key in range(6):
            s3.put_object(Bucket="large", Key=str(key), Body=payload(MIB + key))
        for words in (["site", f"region={REGION}"], ["notify_webhook:x", f"endpoint={endpoint}"]):
            subprocess.run(["mc", "admin", "config", "set", "s", *words], env=client, check=True, timeout=60)
        rules = {"QueueConfigurations": [{"QueueArn": WEBHOOK, "Events": ["s3:ObjectRemoved:*"]}]}
        s3.put_bucket_notification_configuration(Bucket="history", NotificationConfiguration=rules)
        return [contents(s3, bucket) for bucket in BUCKETS]


def refusal(hosts, host) -> str:
    with suppress(requests.ConnectionError):
        answer = requests.get(f"{hosts.url(host)}/history/a/k", timeout=60)
        assert answer.status_code == 503
        return answer.text
    return ""


def serves(hosts, host, served) -> bool:
    with suppress(BotoCoreError, ClientError):
        assert [contents(hosts.s3(host), bucket) for bucket in BUCKETS] == served
        return True
    return False


def test_the_takeover_does_without_an_empty_disk_and_waits_for_a_host(hosts: Hosts):
    served = fill_with_minio(hosts)
    shutil.rmtree(hosts.folder / "data3")
    paused = {RATE: "0B"}
    # The takeover is held in its second bucket.
    with held(hosts.folder / "data0/large/0/xl.meta") as is_waiting:
        for host in range(4):
            hosts.start(host, listed=4, **paused)
        hosts.wait(lambda: is_waiting() and all("names of 3 versions" in refusal(hosts, host) for host in range(4)))
        assert [hosts.health(host, "ready") for host in range(4)] == [503] * 4
        hosts.kill(2)
    hosts.wait(lambda: "the takeover waits for a machine" in hosts.log(0))
    hosts.start(2, listed=4, **paused)
    hosts.wait(lambda: all(hosts.health(host) == 200 for host in range(4)))
    # No host has variables for the region and the webhook.
    for host in range(4):
        assert hosts.s3(host).head_bucket(Bucket="large")["BucketRegion"] == REGION
        assert hosts.s3(host).get_bucket_location(Bucket="large")["LocationConstraint"] == REGION
    rules = hosts.s3(3).get_bucket_notification_configuration(Bucket="history")["QueueConfigurations"]
    assert [rule["QueueArn"] for rule in rules] == [WEBHOOK]
    # No body is copied, so the host without MinIO's files reads those of the others, and parity for an absent host.
    assert serves(hosts, 3, served)
    hosts.kill(2)
    hosts.wait(lambda: serves(hosts, 3, served))
    for host in (0, 1, 3):
        hosts.kill(host)
    for host in range(4):
        hosts.start(host, listed=4)
    hosts.wait(lambda: serves(hosts, 1, served))
    assert hosts.log(0).count("the machines restart with the settings") == 1
    wait_for_copy(hosts.folder / "data2")
    removed = remove_files(hosts.folder / "data2")
    assert (removed.returncode, os.listdir(hosts.folder / "data2")) == (0, [".onggi"]), removed.stderr
