"""MinIO's list of hosts, as processes on one machine: one cluster forms, and stays one."""

import os
import shutil
import subprocess
import time
from pathlib import Path

import boto3
import pytest
import requests
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from server import free_ports

BINARY = Path(os.environ.get("ONGGI_BIN", ""))
USER, PASSWORD, NEW_PASSWORD = "operator", "the-first-password", "the-second-password"
WAIT_SECONDS_MAX = 120


class Hosts:
    """Up to four processes that are started as MinIO is."""

    def __init__(self, folder: Path):
        self.folder, self.ports, self.peer_ports, self.processes = folder, free_ports(4), free_ports(4), {}

    def url(self, host: int) -> str:
        return f"http://127.0.0.1:{self.ports[host]}"

    def start(self, host: int, listed=3, password=PASSWORD, **variables) -> None:
        volumes = [f"{self.url(other)}{self.folder}/data{other}" for other in range(listed)]
        environment = {
            "HOME": str(self.folder),
            "MINIO_ROOT_USER": USER,
            "MINIO_ROOT_PASSWORD": password,
            "ONGGI_CLUSTER_PEER_LISTEN": f"127.0.0.1:{self.peer_ports[host]}",
            "ONGGI_CLUSTER_GROUPS": "2",
        }
        command = [BINARY, "server", *volumes, "--address", f"127.0.0.1:{self.ports[host]}"]
        with (self.folder / f"{host}.log").open("ab") as log:
            self.processes[host] = subprocess.Popen(command, env=environment | variables, stdout=log, stderr=log)

    def kill(self, host: int) -> None:
        process = self.processes.pop(host)
        process.kill()
        process.wait()

    def health(self, host: int, check="cluster") -> int | None:
        try:
            return requests.get(f"{self.url(host)}/minio/health/{check}", timeout=60).status_code
        except requests.ConnectionError:
            return None

    def s3(self, host: int, password=PASSWORD):
        keys = {"aws_access_key_id": USER, "aws_secret_access_key": password}
        config = Config(retries={"total_max_attempts": 1})
        return boto3.client("s3", endpoint_url=self.url(host), region_name="us-east-1", config=config, **keys)

    def has_object(self, host: int, password=PASSWORD) -> bool:
        try:
            return self.s3(host, password).get_object(Bucket="kept", Key="a")["Body"].read() == b"a" * 100_000
        except (BotoCoreError, ClientError):
            return False

    def has_store(self, host: int) -> bool:
        return (self.folder / f"data{host}" / ".onggi" / "drive.json").exists()

    def log(self, host: int) -> str:
        return (self.folder / f"{host}.log").read_text(errors="replace")

    def wait(self, holds) -> None:
        end = time.monotonic() + WAIT_SECONDS_MAX
        while not holds():
            runs = all(process.poll() is None for process in self.processes.values())
            assert runs and time.monotonic() < end, "\n".join(self.log(host)[-3000:] for host in self.processes)
            time.sleep(0.1)


@pytest.fixture
def hosts(tmp_path):
    hosts = Hosts(tmp_path)
    yield hosts
    for host in list(hosts.processes):
        hosts.kill(host)


def test_a_list_of_hosts_forms_one_cluster_and_keeps_it(hosts):
    # Nothing is founded while a host has another password, because that host could have the cluster.
    hosts.start(2, password="not-the-password")
    hosts.start(1)
    hosts.start(0)
    hosts.wait(lambda: f"{hosts.url(2)} has other root credentials" in hosts.log(0))
    assert (hosts.health(0, "live"), hosts.health(0), hosts.has_store(0)) == (200, 503, False)
    hosts.kill(2)
    hosts.start(2)

    # Whoever is told "ready" may lose a host.
    hosts.wait(lambda: hosts.health(0) == 200)
    assert hosts.health(0, "cluster?maintenance=true") == 200
    hosts.s3(0).create_bucket(Bucket="kept")
    hosts.s3(0).put_object(Bucket="kept", Key="a", Body=b"a" * 100_000)
    mc = ["mc", "--config-dir", hosts.folder / "mc", "ready", "last"]
    alias = {"MC_HOST_last": hosts.url(2).replace("//", f"//{USER}:{PASSWORD}@")}
    subprocess.run(mc, env=os.environ | alias, check=True, timeout=WAIT_SECONDS_MAX)
    hosts.wait(lambda: hosts.has_object(1) and hosts.has_object(2))
    assert requests.get(f"{hosts.url(0)}/minio/onggi/v1/hosts", timeout=60).status_code == 403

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
