"""A remote for the tests of mirrors, sources and tiers: a bucket in another maker's store, behind a proxy with faults.

Owns: the bucket, its proxy, the commands that name it, and the comparison of two buckets.
Does not own: the stores (other_stores.py), the faults (faulty_proxy.py).
"""

import io
import itertools
import json
import os
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import trustme
from boto3.s3.transfer import TransferConfig

from endpoint import Endpoint
from faulty_proxy import FaultyProxy, Request
from payload import AWKWARD_KEYS, KIB, MIB, PART_BYTES_MIN, payload
from server import NO_SYSTEM_CERTIFICATES

BINARY = Path(os.environ.get("ONGGI_BIN", ""))
SEED = int(os.environ.get("ONGGI_TEST_SEED", "1"))
# The proxies are on this machine.
ON_LOOPBACK = "remotes.allowed_networks=127.0.0.1/32"
PREFIX = "of onggi/"
IN_PARTS = TransferConfig(multipart_threshold=PART_BYTES_MIN, multipart_chunksize=PART_BYTES_MIN)
# Keys that all three stores keep as they are, and that rclone takes for files.
ODD_KEYS = [key for key in AWKWARD_KEYS if not ("\\" in key or "//" in key or key.endswith("/"))]
# SeaweedFS lists these in another order than S3.
NEIGHBOURS = ["a b/c", "a-b", "a.txt", "a/b", "a/c/d", "a0"]
HEADERS = {
    "ContentType": "text/x-jar",
    "CacheControl": "max-age=60",
    "ContentDisposition": 'attachment; filename="jar"',
    "ContentLanguage": "ko",
    "Metadata": {"potter": "ann", "glaze": "ash and clay"},
}
bucket_numbers = itertools.count(1)


@dataclass
class Place:
    """The objects of a bucket below a prefix. Its client talks to the store directly."""

    endpoint: Endpoint
    bucket: str
    prefix: str = ""

    def __post_init__(self):
        self.s3 = self.endpoint.boto3(retries={"total_max_attempts": 1}, max_pool_connections=16)

    @classmethod
    def create(cls, endpoint: Endpoint, prefix: str = "", **options) -> "Place":
        place = cls(endpoint, f"jars-{next(bucket_numbers)}", prefix)
        place.s3.create_bucket(Bucket=place.bucket, **options)
        return place

    def name(self, key: str) -> dict[str, str]:
        return {"Bucket": self.bucket, "Key": self.prefix + key}

    def put(self, key: str, body: bytes, **options) -> dict:
        return self.s3.put_object(**self.name(key), Body=body, **options)

    def put_in_parts(self, key: str, body: bytes, **options) -> None:
        self.s3.upload_fileobj(io.BytesIO(body), **self.name(key), ExtraArgs=options, Config=IN_PARTS)

    def put_all(self, bodies: dict[str, bytes], **options) -> None:
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda key: self.put(key, bodies[key], **options), bodies))

    def head(self, key: str, **options) -> dict:
        return self.s3.head_object(**self.name(key), **options)

    def get(self, key: str, **options) -> bytes:
        return self.s3.get_object(**self.name(key), **options)["Body"].read()

    def find(self, key: str) -> bytes | None:
        try:
            return self.get(key)
        except self.s3.exceptions.NoSuchKey:
            return None

    def delete(self, key: str, **options) -> None:
        self.s3.delete_object(**self.name(key), **options)

    def tags(self, key: str) -> dict[str, str]:
        return {tag["Key"]: tag["Value"] for tag in self.s3.get_object_tagging(**self.name(key))["TagSet"]}

    def list_keys(self, **options) -> list[str]:
        """Returns the keys of all pages in the order of the listing. It leaves out emptied folders and the marks of tiers."""
        pages = self.s3.get_paginator("list_objects_v2").paginate(Bucket=self.bucket, Prefix=self.prefix, **options)
        keys = (entry["Key"] for page in pages for entry in page.get("Contents", []))
        return [key.removeprefix(self.prefix) for key in keys if not key.endswith("/") and "-marks/" not in key]

    def uploads(self) -> list[str]:
        """Returns the keys of the open uploads. Without a prefix, MinIO also lists those of other buckets."""

        def listed(prefix: str) -> list[str]:
            return [upload["Key"] for upload in self.s3.list_multipart_uploads(Bucket=self.bucket, Prefix=prefix).get("Uploads", [])]

        return [key for key in listed("") if key in listed(key)]

    def enable_versioning(self) -> None:
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})


@dataclass
class Remote:
    """Onggi reaches `place` only through `proxy`."""

    name: str
    place: Place
    proxy: FaultyProxy

    @classmethod
    def add(cls, stack: ExitStack, server, store: Endpoint, ca_file: Path | None = None) -> "Remote":
        """With `ca_file`, the proxy uses TLS, and the certificate of its authority is written to that file."""
        place = Place.create(store, PREFIX)
        options, tls = ["--region", store.region], None
        if ca_file:
            authority, tls = trustme.CA(), ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
            authority.issue_cert("127.0.0.1").configure_cert(tls)
            authority.cert_pem.write_to_path(ca_file)
            options += ["--remote-ca", ca_file]
        proxy = stack.enter_context(FaultyProxy(int(store.host.rpartition(":")[2]), SEED, tls))
        keys = {"REMOTE_ACCESS_KEY": store.access_key, "REMOTE_SECRET_KEY": store.secret_key}
        url = f"{proxy.url}/{place.bucket}/{PREFIX}"
        admin(server, "remote", "add", place.bucket, url, *options, **keys)
        proxy.requests.clear()
        return cls(place.bucket, place, proxy)

    def requests(self, method: str, key: str) -> list[Request]:
        """Returns the requests for the bytes of one object."""
        named = (request for request in self.proxy.requests if request.key == PREFIX + key)
        return [request for request in named if request.method == method and "tagging" not in request.query]

    def changes(self) -> list[Request]:
        return [request for request in self.proxy.requests if request.method not in ("GET", "HEAD")]


def sample_bodies() -> dict[str, bytes]:
    """Returns odd keys with bodies that are too large to be inline, a text that is compressed, and small bodies."""
    bodies = {key: payload(40 * KIB, seed) for seed, key in enumerate(ODD_KEYS + NEIGHBOURS)}
    return bodies | {"empty": b"", "tiny": b"1", "text": b"a line of a log\n" * 100_000, "large": payload(17 * MIB + 1)}


def try_admin(server, *words, **environment) -> subprocess.CompletedProcess:
    keys = {"ONGGI_ROOT_ACCESS_KEY": server.endpoint.access_key, "ONGGI_ROOT_SECRET_KEY": server.endpoint.secret_key}
    command = [BINARY, "admin", "--endpoint", server.web, "--data-dir", server.data_dir, "--json", *words]
    return subprocess.run(command, env=NO_SYSTEM_CERTIFICATES | keys | environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120, check=False)


def admin(server, *words, **environment):
    done = try_admin(server, *words, **environment)
    assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"
    return json.loads(done.stdout) if done.stdout.strip() else None


def rclone_check(one: Place, other: Place, count: int) -> None:
    """Fails unless rclone downloads the same `count` files from both places."""
    environment = {"PATH": os.environ["PATH"], "RCLONE_CONFIG": os.devnull}
    command = ["rclone", "check", "--download", "--retries", "1"]
    for name, place in [("one", one), ("other", other)]:
        endpoint = place.endpoint
        settings = {"TYPE": "s3", "PROVIDER": "Minio", "ENDPOINT": endpoint.url, "REGION": endpoint.region}
        settings |= {"ACCESS_KEY_ID": endpoint.access_key, "SECRET_ACCESS_KEY": endpoint.secret_key}
        environment |= {f"RCLONE_CONFIG_{name.upper()}_{setting}": value for setting, value in settings.items()}
        command.append(f"{name}:{place.bucket}/{place.prefix}")
        if endpoint.ca_file:
            command += ["--ca-cert", endpoint.ca_file]
    done = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0 and f" {count} matching files" in done.stderr, done.stderr


def assert_secret_is_nowhere(remote: Remote, folder: Path) -> None:
    """Searches all files below `folder`. The access key is not sealed, so finding it shows that the search can succeed."""
    endpoint, has_access_key = remote.place.endpoint, False
    for path in folder.rglob("*"):
        try:
            stored = path.read_bytes() if path.is_file() else b""
        except FileNotFoundError:
            continue
        assert endpoint.secret_key.encode() not in stored, path
        has_access_key |= endpoint.access_key.encode() in stored
    assert has_access_key
