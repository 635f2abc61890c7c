"""Clients behind HAProxy and nginx: requests reach nodes as they were signed, and failing nodes cause at most retries.

The clients are boto3 and aws-cli with default settings, including their own retries. Only HAProxy checks whether nodes
are ready, so that clients behind it need no retries when a node stops.
"""

import http.client
import json
import os
import random
import socket
import time
import urllib.error
import urllib.request
from pathlib import Path
from types import SimpleNamespace

import pytest

from balancer import Balancer, ConnectionHAProxy
from cluster import Cluster
from load import SECONDS_BEFORE, Load
from payload import AWKWARD_KEYS, MIB
from server import Server

pytestmark = pytest.mark.skipif("ONGGI_CLIENTS_ENDPOINT" in os.environ, reason="needs nodes that it may kill")

SECONDS_AFTER = 10


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    cluster = Cluster(Path(os.environ["ONGGI_BIN"]), tmp_path_factory.mktemp("cluster"))
    try:
        cluster.start()
        yield cluster
        cluster.stop()
    finally:
        cluster.kill()


@pytest.fixture(params=["haproxy", "nginx"])
def balancer(request, cluster) -> Balancer:
    return cluster.balancers[request.param]


def new_bucket(balancer: Balancer, what: str) -> str:
    name = f"{what}-{balancer.program}"
    balancer.endpoint.boto3().create_bucket(Bucket=name)
    return name


def load(balancer: Balancer, tmp_path: Path, what: str) -> Load:
    return Load(balancer, new_bucket(balancer, what), tmp_path)


def test_a_large_body_goes_through_and_ranges_come_back(balancer):
    s3, bucket, body = balancer.endpoint.boto3(), new_bucket(balancer, "large"), random.Random(1).randbytes(100 * MIB)
    s3.put_object(Bucket=bucket, Key="large", Body=body)
    for wanted, expected in [("bytes=5000000-9999999", body[5_000_000:10_000_000]), ("bytes=-70000", body[-70_000:])]:
        answer = s3.get_object(Bucket=bucket, Key="large", Range=wanted)
        assert answer["ResponseMetadata"]["HTTPStatusCode"] == 206
        assert answer["Body"].read() == expected, wanted
    assert s3.get_object(Bucket=bucket, Key="large")["Body"].read() == body


def test_keys_arrive_as_they_were_signed(balancer):
    s3, bucket = balancer.endpoint.boto3(), new_bucket(balancer, "keys")
    for key in AWKWARD_KEYS:
        s3.put_object(Bucket=bucket, Key=key, Body=key.encode())
        assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == key.encode(), key
    listed = s3.list_objects_v2(Bucket=bucket)["Contents"]
    assert {entry["Key"] for entry in listed} == set(AWKWARD_KEYS)


def test_presigned_urls_work_also_for_who_asks_before_sending(balancer):
    s3, bucket = balancer.endpoint.boto3(signature_version="s3v4"), new_bucket(balancer, "presigned")
    names, body = {"Bucket": bucket, "Key": "asked first"}, random.Random(2).randbytes(300_000)
    put, get = (s3.generate_presigned_url(operation, names) for operation in ("put_object", "get_object"))
    target = put.removeprefix(balancer.endpoint.url)
    with socket.create_connection(("127.0.0.1", balancer.port), timeout=120) as connection:
        head = f"PUT {target} HTTP/1.1\r\nHost: {balancer.endpoint.host}\r\nContent-Length: {len(body)}\r\n"
        connection.sendall(f"{head}Expect: 100-continue\r\nConnection: close\r\n\r\n".encode())
        answers = connection.makefile("rb")
        assert answers.readline() == b"HTTP/1.1 100 Continue\r\n"
        connection.sendall(body)
        while answers.readline().strip():
            pass
        assert answers.readline().split()[1] == b"200"
    with urllib.request.urlopen(get, timeout=120) as answer:
        assert answer.read() == body
    with pytest.raises(urllib.error.HTTPError, match="403"):
        urllib.request.urlopen(get.replace("asked%20first", "another"), timeout=120)


GUEST = "127.0.0.2"


def open_to_guest(s3, bucket: str) -> None:
    """Creates a bucket that anyone can read from the address of the guest."""
    s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="key", Body=b"x")
    statement = {
        "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*",
        "Condition": {"IpAddress": {"aws:SourceIp": f"{GUEST}/32"}},
    }
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))


def status_from(address: str, port: int, bucket: str, headers: dict[str, str] | None = None) -> int:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=120, source_address=(address, 0))
    try:
        connection.request("GET", f"/{bucket}/key", headers=headers or {})
        return connection.getresponse().status
    finally:
        connection.close()


def test_nodes_go_by_the_address_of_the_client(cluster, balancer):
    bucket, made_up = f"guests-{balancer.program}", {"X-Forwarded-For": GUEST, "Forwarded": f"for={GUEST}"}
    open_to_guest(balancer.endpoint.boto3(), bucket)
    assert status_from(GUEST, balancer.port, bucket) == 200
    assert status_from("127.0.0.3", balancer.port, bucket, made_up) == 403
    assert status_from("127.0.0.3", cluster.members[0].s3_port, bucket, made_up) == 403
    logged = [line for member in cluster.members for line in member.log.read_text().splitlines() if f"/{bucket}/key" in line]
    assert any(f"client={GUEST} peer=127.0.0.1:" in line and "status=200" in line for line in logged), logged


@pytest.fixture(scope="module")
def announced_server(tmp_path_factory):
    settings = [f"gateway.trusted_proxies={ConnectionHAProxy.ADDRESS}", "s3.proxy_protocol=true"]
    server = Server.start(Path(os.environ["ONGGI_BIN"]), tmp_path_factory.mktemp("announced"), tls=False, settings=settings)
    try:
        yield server
    finally:
        server.stop()


@pytest.mark.parametrize("announcement", ["send-proxy", "send-proxy-v2"])
def test_a_balancer_of_connections_names_the_client(announced_server, announcement, tmp_path):
    endpoint, bucket = announced_server.endpoint, f"guests-{announcement}"
    node = SimpleNamespace(s3_port=int(endpoint.host.rpartition(":")[2]))
    keys = endpoint.access_key, endpoint.secret_key
    balancer = ConnectionHAProxy(tmp_path / "haproxy", keys, [node], announcement)
    try:
        balancer.start()
        open_to_guest(balancer.endpoint.boto3(), bucket)
        assert status_from(GUEST, balancer.port, bucket) == 200
        assert status_from("127.0.0.3", balancer.port, bucket, {"X-Forwarded-For": GUEST}) == 403
    finally:
        balancer.kill()


def failed_requests(cluster, bucket: str) -> str:
    lines = [line for member in cluster.members for line in member.log.read_text().splitlines() if f"/{bucket}" in line]
    return "\n".join(line for line in lines if " status=5" in line or "complete=false" in line) or "no node logged a failure"


def test_one_of_three_nodes_is_killed(cluster, balancer, tmp_path):
    with load(balancer, tmp_path, "killed") as running:
        cluster.members[1].kill()
        time.sleep(SECONDS_AFTER)
        cluster.members[1].start()
        time.sleep(SECONDS_BEFORE)
    running.check(f"kill -9 of one of three behind {balancer.program}")


def test_one_of_three_nodes_is_stopped(cluster, tmp_path):
    """The node reports that it is not ready before it refuses any request, so that no client has to retry."""
    with load(cluster.balancers["haproxy"], tmp_path, "stopped") as running:
        cluster.members[2].stop()
        time.sleep(SECONDS_AFTER)
        cluster.members[2].start()
        time.sleep(SECONDS_BEFORE)
    running.check("a stop of one of three")
    assert running.retries == 0, failed_requests(cluster, running.bucket)


def test_a_node_is_drained(cluster, tmp_path):
    """A fourth node takes over the replicas. The balancer uses the other two of the nodes that it knows."""
    cluster.add_member()
    cluster.wait_until_settled(copies=3)
    with load(cluster.balancers["haproxy"], tmp_path, "drained") as running:
        cluster.members[0].admin("node", "drain", "1", "--wait")
        cluster.wait_until_settled(copies=3, asked=1)
        time.sleep(SECONDS_BEFORE)
        cluster.members[0].stop()
        time.sleep(SECONDS_BEFORE)
    running.check("a drain of one of four")
    assert running.retries == 0, failed_requests(cluster, running.bucket)
