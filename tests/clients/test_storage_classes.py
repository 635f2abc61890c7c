"""Storage classes in events, forms, policies, the setup file and an import. test_remote_tiers.py moves the bytes."""

import json
import queue
import threading
from contextlib import ExitStack
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import requests

from payload import KIB, payload
from remotes import admin
from test_import import Move
from test_named_keys import start
from test_replication import wait_until


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with ExitStack() as stack:
        yield start(stack, tmp_path_factory.mktemp("classes") / "server", "s3.lifecycle_day=2s", "notifications.allowed_networks=127.0.0.0/8")


def class_of(s3, bucket, key):
    return s3.head_object(Bucket=bucket, Key=key).get("StorageClass", "STANDARD")


def test_a_transition_and_each_step_of_a_restore_are_reported(server):
    posted = queue.Queue()

    class Webhook(BaseHTTPRequestHandler):
        def do_POST(self):
            posted.put(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["Records"][0])
            self.send_response(204)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Webhook) as webhook, ExitStack() as stack:
        threading.Thread(target=webhook.serve_forever, daemon=True).start()
        stack.callback(webhook.shutdown)
        admin(server, "notification-target", "add", "cellar", f"http://127.0.0.1:{webhook.server_port}/")
        s3 = server.endpoint.boto3()
        s3.create_bucket(Bucket="events")
        s3.put_object(Bucket="events", Key="k", Body=payload(200 * KIB, 1))
        rule = {"QueueArn": "arn:minio:sqs::cellar:webhook", "Events": ["s3:ObjectCreated:*", "s3:LifecycleTransition", "s3:ObjectRestore:*"]}
        s3.put_bucket_notification_configuration(Bucket="events", NotificationConfiguration={"QueueConfigurations": [rule]})
        rule = {"Status": "Enabled", "Filter": {}, "Transitions": [{"Date": datetime(2020, 1, 1, tzinfo=UTC), "StorageClass": "GLACIER"}]}
        s3.put_bucket_lifecycle_configuration(Bucket="events", LifecycleConfiguration={"Rules": [rule]})
        assert posted.get(timeout=120)["lifecycleEventData"] == {"transitionEventData": {"destinationStorageClass": "GLACIER"}}

        def restore(days):
            return s3.restore_object(Bucket="events", Key="k", RestoreRequest={"Days": days})["ResponseMetadata"]["HTTPStatusCode"]

        assert restore(1000) == 202
        begun, completed = posted.get(timeout=120), posted.get(timeout=120)
        assert (begun["eventName"], completed["eventName"]) == ("ObjectRestore:Post", "ObjectRestore:Completed")
        assert completed["glacierEventData"]["restoreEventData"]["lifecycleRestoreStorageClass"] == "GLACIER"
        [version] = s3.list_object_versions(Bucket="events", OptionalObjectAttributes=["RestoreStatus"])["Versions"]
        assert version["RestoreStatus"]["IsRestoreInProgress"] is False
        assert restore(1) == 200
        assert posted.get(timeout=120)["eventName"] == "ObjectRestore:Delete"


def test_a_policy_sees_the_class_of_a_put_and_of_a_form(server):
    s3 = server.endpoint.boto3()
    s3.create_bucket(Bucket="forms")
    only_cold = {"StringEquals": {"s3:x-amz-storage-class": "GLACIER_IR"}}
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::forms/*", "Condition": only_cold}
    s3.put_bucket_policy(Bucket="forms", Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    url, trust = f"{server.endpoint.url}/forms", {"verify": str(server.endpoint.ca_file), "timeout": 60}
    for name, statuses in [("STANDARD_IA", [403, 403]), ("GLACIER_IR", [200, 204])]:
        put = requests.put(f"{url}/put", data=b"x", headers={"x-amz-storage-class": name}, **trust)
        post = requests.post(url, data={"key": "form", "x-amz-storage-class": name}, files={"file": b"x"}, **trust)
        assert [put.status_code, post.status_code] == statuses
    assert [class_of(s3, "forms", key) for key in ("put", "form")] == ["GLACIER_IR"] * 2


def test_the_right_to_restore_alone_does_not_change_the_class(server):
    s3 = server.endpoint.boto3()
    s3.create_bucket(Bucket="thawed")
    s3.put_object(Bucket="thawed", Key="k", Body=b"1", StorageClass="GLACIER")
    statements = []

    def allow(action, **more):
        statements.append({"Effect": "Allow", "Principal": "*", "Action": action, "Resource": "arn:aws:s3:::thawed/*", **more})
        s3.put_bucket_policy(Bucket="thawed", Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))

    def restore(content=""):
        url, document = f"{server.endpoint.url}/thawed/k?restore", f"<RestoreRequest>{content}</RestoreRequest>"
        return requests.post(url, data=document, verify=str(server.endpoint.ca_file), timeout=60).status_code

    allow("s3:GetObject")
    assert restore("<Days>1000</Days>") == 403
    allow("s3:RestoreObject")
    assert [restore(), restore("<Days>1000</Days>")] == [403, 202]
    wait_until("the copy is back", lambda: "expiry-date" in s3.head_object(Bucket="thawed", Key="k")["Restore"])
    allow("s3:PutObject", Condition={"StringEquals": {"s3:x-amz-storage-class": "GLACIER"}})
    assert restore() == 403
    allow("s3:PutObject", Condition={"StringEquals": {"s3:x-amz-storage-class": "STANDARD"}})
    assert restore() == 202
    wait_until("the class has changed", lambda: class_of(s3, "thawed", "k") == "STANDARD")


def test_the_setup_file_sets_a_default_and_an_import_keeps_the_classes(server, https_server, tmp_path):
    setup = tmp_path / "setup.toml"
    setup.write_text('[buckets.cold-by-default]\nstorage_class = "ONEZONE_IA"\n')
    admin(server, "apply", setup)
    s3, bucket = server.endpoint.boto3(), "cold-by-default"
    s3.put_object(Bucket=bucket, Key="default", Body=b"1")
    s3.put_object(Bucket=bucket, Key="standard", Body=b"2", StorageClass="STANDARD")
    s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/standard")
    expected = {"default": "ONEZONE_IA", "standard": "STANDARD", "copy": "ONEZONE_IA"}
    assert {key: class_of(s3, bucket, key) for key in expected} == expected
    Move(server.endpoint, https_server).run("--bucket", bucket, "--from-ca", server.endpoint.ca_file)
    assert {key: class_of(https_server.endpoint.boto3(), bucket, key) for key in expected} == expected
