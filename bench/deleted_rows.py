#!/usr/bin/env python3
"""Times reads that step over deleted rows: right after the deletes, and after some seconds of reading. Needs boto3.

Owns: the rows that are deleted, and the reads. Does not own: starting the server (`stores.py`).
"""

import argparse
import statistics
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path

import boto3
import stores
from botocore.config import Config
from stores import MeasurementFailed, Onggi

WRITERS = 16
READS = 100
# The most keys that one DeleteObjects request takes.
DELETES_PER_REQUEST = 1000


class Client:
    """Sends the timed requests with presigned URLs, because a call of boto3 takes longer than the server's work."""

    def __init__(self, address: str) -> None:
        self.address = address
        keys = {"aws_access_key_id": stores.ACCESS_KEY, "aws_secret_access_key": stores.SECRET_KEY}
        config = Config(signature_version="s3v4", proxies={})
        self.s3 = boto3.client("s3", endpoint_url=f"http://{address}", region_name="us-east-1", config=config, **keys)

    def sign(self, operation: str, **parameters: str) -> str:
        return self.s3.generate_presigned_url(operation, parameters).removeprefix(f"http://{self.address}")

    def put_and_delete(self, bucket: str, keys: list[str]) -> None:
        paths = {key: self.sign("put_object", Bucket=bucket, Key=key) for key in set(keys)}

        def put(share: list[str]) -> list[dict[str, str]]:
            connection = HTTPConnection(self.address)
            return [{"Key": key, "VersionId": send(connection, "PUT", paths[key], b"x") or "null"} for key in share]

        with ThreadPoolExecutor(WRITERS) as pool:
            versions = [version for share in pool.map(put, (keys[at::WRITERS] for at in range(WRITERS))) for version in share]
        for at in range(0, len(versions), DELETES_PER_REQUEST):
            reply = self.s3.delete_objects(Bucket=bucket, Delete={"Objects": versions[at : at + DELETES_PER_REQUEST], "Quiet": True})
            if reply.get("Errors"):
                raise MeasurementFailed(f"A delete failed: {reply['Errors'][0]}")

    def median_microseconds(self, path: str, status: int) -> float:
        connection = HTTPConnection(self.address)
        times = []
        for _ in range(READS):
            start = time.perf_counter()
            send(connection, "GET", path, status=status)
            times.append(time.perf_counter() - start)
        return statistics.median(times) * 1e6


def send(connection: HTTPConnection, method: str, path: str, body: bytes | None = None, status: int = 200) -> str | None:
    """Returns the version ID of the reply."""
    connection.request(method, path, body)
    response = connection.getresponse()
    text = response.read()
    if response.status != status:
        raise MeasurementFailed(f"{method} answered {response.status}: {text.decode()}")
    return response.getheader("x-amz-version-id")


def measure(client: Client, rows: int, seconds: int) -> None:
    def report(name: str, path: str, status: int) -> None:
        at_once = client.median_microseconds(path, status)
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            client.median_microseconds(path, status)
        later = client.median_microseconds(path, status)
        print(f"{name}, {rows:,} deleted: {at_once:,.0f} µs at once, {later:,.0f} µs after {seconds} s", flush=True)

    client.s3.create_bucket(Bucket="versions")
    client.s3.put_bucket_versioning(Bucket="versions", VersioningConfiguration={"Status": "Enabled"})
    client.put_and_delete("versions", ["key"] * rows)
    report("GET of a key", client.sign("get_object", Bucket="versions", Key="key"), 404)
    client.s3.create_bucket(Bucket="folders")
    client.put_and_delete("folders", [f"folder/{number}" for number in range(rows)])
    report("listing of a folder", client.sign("list_objects_v2", Bucket="folders", Prefix="folder/"), 200)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--onggi", type=stores.program, default="onggi")
    parser.add_argument("--rows", type=stores.positive, nargs="+", default=[1, 900, 1000, 10000], help="each number gets a new server")
    parser.add_argument("--seconds", type=stores.positive, default=5, help="time of reading between the two measurements")
    parser.add_argument("--dir", type=Path, default=tempfile.gettempdir(), help="directory for the server's data")
    options = parser.parse_args()
    stores.enter_network_namespace()
    for rows in options.rows:
        with tempfile.TemporaryDirectory(prefix="deleted-rows-", dir=options.dir) as home:
            store = Onggi("Onggi", options.onggi)
            try:
                store.start(Path(home))
                store.wait_until_ready()
                measure(Client(store.s3_addresses[0]), rows, options.seconds)
            finally:
                store.stop()


if __name__ == "__main__":
    main()
