"""Runs real S3 stores of other makers: MinIO, SeaweedFS and Garage, each as one process on loopback, without telemetry.

Owns: their processes, settings, keys and logs.
Does not own: the way to them (faulty_proxy.py), their buckets.
"""

import os
import secrets
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from botocore.exceptions import BotoCoreError, ClientError

from endpoint import Endpoint
from server import free_ports

STORES = ["minio", "seaweedfs", "garage"]
START_SECONDS_MAX = 120


@contextmanager
def run_store(name: str, folder: Path) -> Iterator[Endpoint]:
    """Runs one of `STORES` in `folder`. It has stored an object when this returns. Its key may create buckets."""
    folder.mkdir(parents=True, exist_ok=True)
    start = {"minio": _minio, "seaweedfs": _seaweedfs, "garage": _garage}[name]
    with start(folder) as endpoint:
        s3 = endpoint.boto3(retries={"total_max_attempts": 1})
        _retry(folder, s3.list_buckets)
        s3.create_bucket(Bucket="started")
        _retry(folder, lambda: s3.put_object(Bucket="started", Key="started", Body=bytes(10_000)))
        yield endpoint


@contextmanager
def _minio(folder: Path) -> Iterator[Endpoint]:
    port, console_port = free_ports(2)
    endpoint = Endpoint(f"http://127.0.0.1:{port}", "other-store", secrets.token_hex(20))
    command = ["minio", "server", "--address", endpoint.host, "--console-address", f"127.0.0.1:{console_port}", folder / "data"]
    settings = {"MINIO_ROOT_USER": endpoint.access_key, "MINIO_ROOT_PASSWORD": endpoint.secret_key}
    with _process(folder, command, settings | {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_CALLHOME_ENABLE": "off"}):
        yield endpoint


@contextmanager
def _seaweedfs(folder: Path) -> Iterator[Endpoint]:
    roles = [f"{role}.port{protocol}" for role in ("s3", "master", "volume", "filer") for protocol in ("", ".grpc")]
    ports = dict(zip(roles, free_ports(len(roles)), strict=True))
    endpoint = Endpoint(f"http://127.0.0.1:{ports['s3.port']}", "other-store", secrets.token_hex(20))
    command = ["weed", "-logtostderr", "server", "-s3", f"-dir={folder}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3.ip.bind=127.0.0.1"]
    command += ["-master.telemetry=false", "-master.peers=none", "-s3.port.iceberg=0"]
    # Each bucket takes volumes of its own.
    command += ["-volume.max=1000", "-master.volumeSizeLimitMB=256", "-volume.minFreeSpace=100MiB"]
    command += ["-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock", *(f"-{role}={port}" for role, port in ports.items())]
    settings = {"AWS_ACCESS_KEY_ID": endpoint.access_key, "AWS_SECRET_ACCESS_KEY": endpoint.secret_key}
    with _process(folder, command, settings | {"WEED_MASTER_VOLUME_GROWTH_COPY_1": "1"}):
        yield endpoint


@contextmanager
def _garage(folder: Path) -> Iterator[Endpoint]:
    port, rpc_port = free_ports(2)
    endpoint = Endpoint(f"http://127.0.0.1:{port}", f"GK{secrets.token_hex(12)}", secrets.token_hex(32), region="garage")
    settings = f"""metadata_dir = "{folder}/meta"
        data_dir = "{folder}/data"
        replication_factor = 1
        rpc_bind_addr = "127.0.0.1:{rpc_port}"
        rpc_public_addr = "127.0.0.1:{rpc_port}"
        rpc_secret = "{secrets.token_hex(32)}"
        s3_api = {{ s3_region = "{endpoint.region}", api_bind_addr = "{endpoint.host}" }}"""
    (folder / "garage.toml").write_text(settings)
    program = ["garage", "--config", folder / "garage.toml"]

    def garage(*words: str) -> str:
        return subprocess.run([*program, *words], capture_output=True, text=True, timeout=60, check=True).stdout

    with _process(folder, [*program, "server"], {}):
        _retry(folder, lambda: garage("status"))
        garage("layout", "assign", "--zone", "a", "--capacity", "1G", garage("node", "id", "--quiet")[:16])
        garage("layout", "apply", "--version", "1")
        garage("key", "import", "--yes", endpoint.access_key, endpoint.secret_key)
        garage("key", "allow", "--create-bucket", endpoint.access_key)
        yield endpoint


@contextmanager
def _process(folder: Path, command: list, settings: dict[str, str]) -> Iterator[None]:
    environment = settings | {"HOME": str(folder), "PATH": os.environ["PATH"]}
    with (folder / "store.log").open("w") as log:
        process = subprocess.Popen(command, env=environment, cwd=folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    try:
        yield
    finally:
        process.kill()
        process.wait()


def _retry(folder: Path, attempt: Callable[[], object]) -> None:
    deadline = time.monotonic() + START_SECONDS_MAX
    while True:
        try:
            attempt()
            return
        except (BotoCoreError, ClientError, subprocess.CalledProcessError) as error:
            assert time.monotonic() < deadline, f"the store has not started: {error}\n{(folder / 'store.log').read_text()[-4000:]}"
            time.sleep(0.1)
