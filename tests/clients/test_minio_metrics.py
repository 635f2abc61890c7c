"""The metrics of requests have the names, types, labels and figures that the real MinIO gives for the same requests."""

import re
import socket
from contextlib import contextmanager
from urllib.parse import urlsplit

import pytest
import requests

from minio_start import MinioStart
from test_iam import code_of
from test_import_directory import ROOT, RULES, minio
from test_minio_takeover import launch
from test_replication import wait_until

PUBLIC = {"MINIO_PROMETHEUS_AUTH_TYPE": "public"}
JARS = {"Bucket": "jars"}
# Each page, and the names on it that are compared.
PAGES = {
    "v2/metrics/bucket": "minio_bucket_(requests|traffic)_",
    "metrics/v3/bucket/api/jars": "minio_bucket_api_",
    "v2/metrics/node": "minio_s3_requests_(total|4xx|inflight|ttfb)",
    "metrics/v3/api/requests": "minio_api_requests_(total|4xx|inflight|ttfb)",
}


@pytest.fixture
def start(tmp_path, stack):
    """Has had no S3 request yet, not even that of `mc alias set`."""
    start = MinioStart(tmp_path, **ROOT, **PUBLIC)
    server = launch(stack, start)
    wait_until("it has started", lambda: "API:" in server.log.read_text())
    wait_until("it is ready", lambda: requests.get(f"{start.endpoint.url}/minio/health/ready", timeout=60).ok)
    return start


def scrape(s3, path: str) -> dict[str, float]:
    """Returns the figures by type, name and labels. The server's address is left out."""
    answer = requests.get(f"{s3.meta.endpoint_url}/minio/{path}", timeout=60)
    assert answer.status_code == 200, answer.text
    types = dict(re.findall(r"^# TYPE (\S+) (\S+)", answer.text, re.MULTILINE))
    series = re.findall(r"^(\w+)(\{.*\}) (\S+)$", re.sub('server="[^"]+"', "server", answer.text), re.MULTILINE)
    return {f"{types[name]} {name}{labels}": float(value) for name, labels, value in series if re.match(PAGES[path], name)}


def comparable(s3) -> dict[str, float | None]:
    """Times and the lengths of documents differ, so only the names of those series are compared."""
    figures = {}
    for path in PAGES:
        for series, value in scrape(s3, path).items():
            # MinIO does not count the request that creates a bucket for that bucket.
            if not re.search('minio_bucket_.*"putbucket"', series, re.IGNORECASE):
                figures[series] = None if re.search(r'le="\d|traffic', series) else value
    return figures


def use(s3):
    s3.create_bucket(**JARS)
    s3.put_object(**JARS, Key="a", Body=b"a" * 1000)
    for _ in range(3):
        s3.get_object(**JARS, Key="a")["Body"].read()
    assert code_of(s3.get_object, **JARS, Key="missing") == "NoSuchKey"
    assert code_of(s3.get_object, Bucket="invented", Key="a") == "NoSuchBucket"
    assert requests.get(f"{s3.meta.endpoint_url}/jars/a", timeout=60).status_code == 403
    upload = JARS | {"Key": "parts", "UploadId": s3.create_multipart_upload(**JARS, Key="parts")["UploadId"]}
    s3.upload_part(**upload, PartNumber=1, Body=b"b")
    s3.upload_part_copy(**upload, PartNumber=2, CopySource="jars/a")
    s3.list_parts(**upload)
    s3.abort_multipart_upload(**upload)
    s3.put_bucket_lifecycle_configuration(**JARS, LifecycleConfiguration={"Rules": RULES})
    for read in [s3.list_objects, s3.list_objects_v2, s3.head_bucket, s3.get_bucket_acl, s3.get_bucket_lifecycle_configuration]:
        read(**JARS)
    s3.delete_objects(**JARS, Delete={"Objects": [{"Key": "a"}]})


@contextmanager
def unfinished_upload(s3):
    url = urlsplit(s3.generate_presigned_url("put_object", JARS | {"Key": "slow"}))
    with socket.create_connection((url.hostname, url.port), timeout=60) as connection:
        connection.sendall(f"PUT {url.path}?{url.query} HTTP/1.1\r\nHost: {url.netloc}\r\nContent-Length: 10\r\n\r\nabc".encode())
        yield


def figures_after_use(s3):
    use(s3)
    with unfinished_upload(s3):
        expected = ['gauge minio_bucket_api_inflight_total{bucket="jars",name="PutObject",server,type="s3"}']
        page = "metrics/v3/bucket/api/jars"
        wait_until("only the upload is in flight", lambda: [series for series in scrape(s3, page) if "inflight" in series] == expected)
        return comparable(s3)


def test_requests_are_counted_as_in_minio(start, tmp_path):
    (tmp_path / "real").mkdir()
    with minio(tmp_path / "real/d1", start, tmp_path / "real", **PUBLIC) as move:
        expected = figures_after_use(move.old)
    assert expected['counter minio_bucket_requests_4xx_errors_total{api="getobject",bucket="jars",server}'] == 2
    assert figures_after_use(start.endpoint.boto3()) == expected


def test_traffic_is_that_of_the_bodies_and_ends_with_the_bucket(start):
    s3, url = start.endpoint.boto3(), start.endpoint.url
    for bucket in ["jars", "other"]:
        s3.create_bucket(Bucket=bucket)
        s3.put_object(Bucket=bucket, Key="a", Body=b"a" * 1000)
    for _ in range(3):
        s3.get_object(**JARS, Key="a")["Body"].read()
    for path, sent in [
        ("v2/metrics/bucket", 'gauge minio_bucket_traffic_sent_bytes{bucket="jars",server}'),
        ("metrics/v3/bucket/api/jars", 'counter minio_bucket_api_traffic_sent_bytes{bucket="jars",server,type="s3"}'),
    ]:
        wait_until("the downloads are counted", lambda path=path, sent=sent: scrape(s3, path).get(sent) == 3000)
        assert scrape(s3, path)[sent.replace("sent", "received")] == 1000
    assert not any("other" in series for series in scrape(s3, "metrics/v3/bucket/api/jars"))
    assert "minio_bucket_api_" not in requests.get(f"{url}/minio/metrics/v3", timeout=60).text

    s3.delete_object(**JARS, Key="a")
    s3.delete_bucket(**JARS)
    wait_until("the series are gone", lambda: not any("jars" in series for series in scrape(s3, "v2/metrics/bucket")))
    assert any("other" in series for series in scrape(s3, "v2/metrics/bucket"))
