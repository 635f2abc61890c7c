"""The mode ONGGI_TEST_KEY_RANGES=1, in which suites that know nothing of key ranges run on divided buckets.

Owns: the boundaries of new buckets, and the list of divided buckets that `run.py --key-ranges` checks.
Does not own: the tests of splits and merges (test_key_ranges.py).
"""

import json
import os
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

IS_ON = os.environ.get("ONGGI_TEST_KEY_RANGES") == "1"
# Variables for servers, so that they also split and merge by themselves while a test runs.
SETTINGS = {"ONGGI_CLUSTER_RANGE_ENTRIES_MAX": "4", "ONGGI_CLUSTER_RANGE_CHECK_INTERVAL": "100ms"} if IS_ON else {}
# They lie between the names that the suites use together, such as `copy` and `source`. The splits of one step are in
# different ranges, so they can run at the same time.
BOUNDARY_STEPS = [["k"], ["d", "s"], ["b", "o"]]

not_in_divided_buckets = pytest.mark.skipif(IS_ON, reason="it chooses the key ranges of its buckets itself")

# For the S3 URL of each running server: a function that runs `onggi admin`.
admins: dict[str, Callable[..., subprocess.CompletedProcess]] = {}


def watch(s3, url: str) -> None:
    """Makes a boto3 client divide each bucket that it creates, before the call returns."""

    def remember(params, context, **_):
        context["created_bucket"] = params.get("Bucket")

    def divide_created(http_response, context, **_):
        if http_response.status_code == 200:
            divide(url, context["created_bucket"])

    s3.meta.events.register("before-parameter-build.s3.CreateBucket", remember)
    s3.meta.events.register("after-call.s3.CreateBucket", divide_created)


def divide(url: str, bucket: str) -> None:
    """In this mode, splits a new bucket at all boundaries. Drives are never divided."""
    if not IS_ON or url not in admins or bucket.endswith("--drive"):
        return
    # The owner of a bucket may create it again.
    if len(ask(url, "bucket", "ranges", bucket)["ranges"]) == 1:
        with ThreadPoolExecutor() as threads:
            for boundaries in BOUNDARY_STEPS:
                list(threads.map(lambda boundary: ask(url, "bucket", "split", bucket, "--at", boundary), boundaries))
        record("divided", bucket)


def record_straddling(url: str) -> None:
    """Records the buckets of a server that have entries in several ranges."""
    if IS_ON:
        for bucket in ask(url, "bucket", "list")["buckets"]:
            if sum(each["entries"] > 0 for each in ask(url, "bucket", "ranges", bucket["name"])["ranges"]) > 1:
                record("straddling", bucket["name"])


def ask(url: str, *command: str):
    done = admins[url]("--json", *command)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return json.loads(done.stdout)


def record(kind: str, bucket: str) -> None:
    if path := os.environ.get("ONGGI_TEST_DIVIDED_BUCKETS"):
        with open(path, "a") as lines:
            lines.write(f"{kind} {bucket}\n")
