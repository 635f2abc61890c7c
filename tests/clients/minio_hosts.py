"""Runs Onggi with MinIO's list of hosts, as processes on one machine."""

import json
import os
import subprocess
import time
from pathlib import Path

import boto3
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
        self.region = "us-east-1"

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
        return boto3.client("s3", endpoint_url=self.url(host), region_name=self.region, config=config, **keys)

    def has_object(self, host: int, password=PASSWORD) -> bool:
        try:
            return self.s3(host, password).get_object(Bucket="kept", Key="a")["Body"].read() == b"a" * 100_000
        except (BotoCoreError, ClientError):
            return False

    def admin(self, host: int, console: str, *arguments: str) -> dict:
        """`console`: the host's MINIO_CONSOLE_ADDRESS."""
        places = ["--endpoint", f"https://{console}", "--data-dir", self.folder / f"data{host}" / ".onggi"]
        keys = {"ONGGI_ROOT_ACCESS_KEY": USER, "ONGGI_ROOT_SECRET_KEY": PASSWORD}
        command = [BINARY, "admin", *places, "--json", *arguments]
        return json.loads(subprocess.check_output(command, env=keys, timeout=WAIT_SECONDS_MAX))

    def spread_buckets(self, host: int, console: str) -> list[str]:
        groups = self.admin(host, console, "group", "list")["groups"]
        return sorted(name for group in groups for name in group.get("spread_buckets", []))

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
