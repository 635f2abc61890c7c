"""What operators and their scripts do with MinIO: wait for its lines, set its settings, restart, trace and scrape it."""

import json

import pytest
import requests
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from minio_start import PASSWORD, USER, MinioStart
from server import free_ports
from test_replication import wait_until


@pytest.fixture(scope="module")
def minio(tmp_path_factory):
    variables = {"MINIO_PROMETHEUS_AUTH_TYPE": "public", "MINIO_API_REQUESTS_MAX": "200"}
    with MinioStart(tmp_path_factory.mktemp("operator"), **variables) as start:
        start.mc("mb", "s/jars")
        yield start


def starts(minio) -> int:
    return minio.server.log.read_text().count(f"API: {minio.endpoint.url} \n")


def test_an_init_script_adds_a_webhook_and_restarts(minio):
    wait_until("the first start", lambda: starts(minio) == 1)
    endpoint = f"endpoint=http://127.0.0.1:{free_ports(1)[0]}/events"
    assert "restart" in minio.mc("admin", "config", "set", "s", "notify_webhook:x", endpoint, "auth_token=hush-hush")
    minio.answers("admin", "service", "restart", "s")
    wait_until("the second start", lambda: starts(minio) == 2)
    minio.mc("event", "add", "s/jars", "arn:minio:sqs::x:webhook", "--event", "delete")
    shown = minio.mc("admin", "config", "get", "s", "notify_webhook:x")
    assert endpoint in shown
    stored = (minio.folder / "data/.onggi/minio-config").read_text()
    assert "hush-hush" not in shown + stored + minio.server.log.read_text()
    minio.mc("event", "rm", "s/jars", "--force")
    minio.mc("admin", "config", "reset", "s", "notify_webhook:x")
    minio.mc("event", "add", "s/jars", "arn:minio:sqs::x:webhook", "--event", "delete", status=1)


def test_origins_change_at_once_and_tuning_is_kept(minio):
    minio.mc("admin", "config", "set", "s", "api", "cors_allow_origin=https://app.example", "list_quorum=optimal")
    for origin, allowed in [("https://app.example", "https://app.example"), ("https://other.example", None)]:
        answer = requests.get(f"{minio.endpoint.url}/jars/a", headers={"Origin": origin}, timeout=60)
        assert answer.headers.get("Access-Control-Allow-Origin") == allowed
    shown = minio.mc("admin", "config", "get", "s", "api")
    for part in ["list_quorum=optimal", "has no effect", "# MINIO_API_REQUESTS_MAX=200"]:
        assert part in shown


def test_settings_that_would_not_hold_are_refused(minio):
    for words in ["api root_access=off", "storage_class standard=EC:2", "notify_webhook:y endpoint=ftp://a", "audit_kafka topic=a"]:
        minio.mc("admin", "config", "set", "s", *words.split(), status=1)
    assert "root_access=on" in minio.mc("admin", "config", "get", "s", "api")


def test_a_trace_is_filtered_and_has_no_query(minio):
    request = AWSRequest("GET", f"{minio.endpoint.url}/minio/admin/v3/trace?err=true&s3=true&threshold=0s")
    S3SigV4Auth(Credentials(USER, PASSWORD), "s3", "us-east-1").add_auth(request)
    assert requests.get(request.url, timeout=60).status_code == 403
    with requests.get(request.url, headers=dict(request.headers), stream=True, timeout=60) as trace:
        minio.endpoint.boto3().put_object(Bucket="jars", Key="a", Body=b"a")
        requests.get(f"{minio.endpoint.url}/jars/a?token=hush-hush", timeout=60)
        line = next(trace.iter_lines(chunk_size=1)).decode()
    entry = json.loads(line)
    assert (entry["path"], entry["http"]["response"]["statuscode"]) == ("/jars/a", 403)
    assert "hush-hush" not in line


def test_metrics_have_minios_names_in_both_versions(minio):
    minio.endpoint.boto3().put_object(Bucket="jars", Key="b", Body=b"b")
    server = f'server="127.0.0.1:{minio.port}"'
    for path, start in [
        ("v2/metrics/cluster", f'minio_s3_requests_total{{api="putobject",{server}}} '),
        ("v2/metrics/cluster", f'minio_cluster_health_erasure_set_healing_drives{{pool="0",{server},set="0"}} 0\n'),
        ("v2/metrics/cluster", f"minio_usage_last_activity_nano_seconds{{{server}}} "),
        ("v2/metrics/node", f'minio_s3_requests_ttfb_seconds_distribution{{api="putobject",le="1.000",{server}}} '),
        ("metrics/v3/api", 'minio_api_requests_ttfb_seconds_distribution{le="+Inf",name="PutObject",'),
        ("metrics/v3/cluster/usage", "minio_cluster_usage_buckets_since_last_update_seconds "),
        ("v2/metrics/cluster", f"minio_node_go_routine_total{{{server}}} "),
        ("metrics/v3/system/process", f"minio_system_process_go_routine_total{{{server}}} "),
        ("v2/metrics/node", "minio_node_drive_free_bytes{drive="),
        ("v2/metrics/bucket", f'minio_bucket_usage_object_total{{bucket="jars",{server}}} '),
        ("v2/metrics/resource", f"minio_node_mem_total{{{server}}} "),
        ("metrics/v3", "minio_cluster_health_drives_online_count 1\n"),
        ("metrics/v3/api", f'minio_api_requests_total{{name="PutObject",{server},type="s3"}} '),
    ]:
        assert start in requests.get(f"{minio.endpoint.url}/minio/{path}", timeout=60).text
    assert "minio_api_" not in requests.get(f"{minio.endpoint.url}/minio/metrics/v3/system", timeout=60).text
