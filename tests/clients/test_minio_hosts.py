"""MinIO's list of hosts, as processes on one machine: one cluster forms, and stays one."""

import os
import re
import shutil
import subprocess

import requests

from minio_hosts import NEW_PASSWORD, PASSWORD, USER, WAIT_SECONDS_MAX
from server import free_ports


def mc(hosts, host: int, *arguments: str) -> str:
    """Runs `mc`, whose alias "host" is that host."""
    alias = {"MC_HOST_host": hosts.url(host).replace("//", f"//{USER}:{PASSWORD}@")}
    command = ["mc", "--config-dir", hosts.folder / "mc", *arguments]
    return subprocess.check_output(command, env=os.environ | alias, text=True, timeout=WAIT_SECONDS_MAX)


def gauge(hosts, name: str) -> float:
    """Returns a figure of the first host's page for the cluster."""
    generated = mc(hosts, 0, "admin", "prometheus", "generate", "host")
    token = generated.split("bearer_token: ")[1].split()[0]
    answer = requests.get(f"{hosts.url(0)}/minio/v2/metrics/cluster", headers={"Authorization": f"Bearer {token}"}, timeout=60)
    assert answer.status_code == 200, answer.text
    return float(re.search(rf"^minio_{name}\b\S* (\S+)$", answer.text, re.MULTILINE)[1])


def test_a_list_of_hosts_forms_one_cluster_and_keeps_it(hosts):
    # Nothing is founded while a host has another password, because that host could have the cluster.
    hosts.start(2, password="not-the-password")
    hosts.start(1)
    console = f"127.0.0.1:{free_ports(1)[0]}"
    hosts.start(0, MINIO_CONSOLE_ADDRESS=console, MINIO_DEFAULT_BUCKETS="declared")
    hosts.wait(lambda: f"{hosts.url(2)} has other root credentials" in hosts.log(0))
    assert (hosts.health(0, "live"), hosts.health(0), hosts.has_store(0)) == (200, 503, False)
    hosts.kill(2)
    hosts.start(2)

    # Whoever is told "ready" may lose a host.
    hosts.wait(lambda: hosts.health(0) == 200)
    assert hosts.health(0, "cluster?maintenance=true") == 200
    hosts.s3(0).create_bucket(Bucket="kept")
    hosts.s3(0).put_object(Bucket="kept", Key="a", Body=b"a" * 100_000)
    mc(hosts, 2, "ready", "host")
    hosts.wait(lambda: hosts.has_object(1) and hosts.has_object(2))
    assert requests.get(f"{hosts.url(0)}/minio/onggi/v1/hosts", timeout=60).status_code == 403

    # The first host created its declared bucket while it had the only disk.
    assert hosts.spread_buckets(0, console) == ["declared", "kept"]

    # The first host gets an empty volume, and a further pool is appended.
    hosts.kill(0)
    shutil.rmtree(hosts.folder / "data0")
    hosts.start(0, listed=4)
    hosts.start(3, listed=4)
    hosts.wait(lambda: hosts.has_object(0) and hosts.has_object(3))

    # One host brings a new password, and another restarts with the old one.
    hosts.kill(0)
    hosts.start(0, listed=4, password=NEW_PASSWORD)
    hosts.wait(lambda: hosts.has_object(0, NEW_PASSWORD))
    hosts.kill(3)
    hosts.start(3, listed=4)
    hosts.wait(lambda: hosts.health(3) == 200 and hosts.has_object(3, NEW_PASSWORD))
    assert not hosts.has_object(3)


def test_a_list_of_two_hosts_is_ready_once_it_is_a_mirror(hosts):
    console = f"127.0.0.1:{free_ports(1)[0]}"
    hosts.start(0, listed=2, MINIO_CONSOLE_ADDRESS=console)
    hosts.start(1, listed=2)
    hosts.wait(lambda: hosts.health(0) == 200)
    assert hosts.admin(0, console, "status")["safety"]["mirror"]["has_tiebreaker"] is False
    hosts.s3(0).create_bucket(Bucket="kept")
    hosts.s3(0).put_object(Bucket="kept", Key="a", Body=b"a" * 100_000)
    hosts.wait(lambda: hosts.has_object(1))
    hosts.wait(lambda: hosts.admin(0, console, "status")["safety"]["mirror"]["is_complete"])

    # Requests need both hosts, so neither may be stopped.
    hosts.wait(lambda: hosts.health(0, "cluster?maintenance=true") == 412)

    # The metrics report the outage, and keep the last sizes.
    hosts.wait(lambda: gauge(hosts, "cluster_usage_total_bytes") == 100_000)
    hosts.kill(1)
    hosts.wait(lambda: gauge(hosts, "cluster_nodes_offline_total") == 1 and gauge(hosts, "cluster_health_status") == 0)
    assert gauge(hosts, "cluster_usage_total_bytes") == 100_000
