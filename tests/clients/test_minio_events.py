"""Started as MinIO: watching events, events of reads, and requests that MinIO accepts and Amazon S3 refuses."""

import io
import json
import queue
import select
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlencode

import boto3
import minio
import pytest
import requests
import urllib3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

from minio_start import MinioStart

ROOT, PASSWORD = "minio", "a-password"
PATIENCE = 30
CHANGES = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]
posted = queue.Queue()


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self):
        posted.put(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    with ThreadingHTTPServer(("127.0.0.1", 0), Webhook) as webhook:
        threading.Thread(target=webhook.serve_forever, daemon=True).start()
        environment = {
            "MINIO_ROOT_USER": ROOT,
            "MINIO_ROOT_PASSWORD": PASSWORD,
            "MINIO_NOTIFY_WEBHOOK_ENABLE_ORDERS": "on",
            "MINIO_NOTIFY_WEBHOOK_ENDPOINT_ORDERS": f"http://127.0.0.1:{webhook.server_port}/",
        }
        with MinioStart(tmp_path_factory.mktemp("events"), **environment) as started:
            yield started
        webhook.shutdown()


def client(store, user=ROOT):
    address = f"http://{store.endpoint.host}"
    return boto3.client("s3", "us-east-1", endpoint_url=address, aws_access_key_id=user, aws_secret_access_key=PASSWORD)


def add_user(store, folder, name, *statements):
    file = folder / f"{name}.json"
    file.write_text(json.dumps({"Version": "2012-10-17", "Statement": statements}))
    store.mc("admin", "user", "add", "s", name, PASSWORD)
    store.mc("admin", "policy", "create", "s", name, str(file))
    store.mc("admin", "policy", "attach", "s", name, "--user", name)


def said(effect, action, resource, **more):
    return {"Effect": effect, "Action": [action], "Resource": [f"arn:aws:s3:::{resource}"], **more}


def watch(store, bucket, user=ROOT, **parameters):
    """Returns once the watch has begun. The SDKs do not say when that is."""
    request = AWSRequest("GET", f"http://{store.endpoint.host}/{bucket}?{urlencode(parameters, doseq=True)}")
    S3SigV4Auth(Credentials(user, PASSWORD), "s3", "us-east-1").add_auth(request)
    options = {"headers": dict(request.headers), "preload_content": False, "timeout": PATIENCE, "retries": False}
    return urllib3.PoolManager().request("GET", request.url, **options)


def events(answer, count):
    found = []
    for line in answer:
        for record in json.loads(line)["Records"] or []:
            found.append((record["eventName"], record["s3"]["bucket"]["name"], record["s3"]["object"]["key"]))
        if len(found) >= count:
            break
    answer.close()
    return found


def test_mc_watches_with_its_default_events(store, tmp_path):
    s3 = client(store)
    s3.create_bucket(Bucket="by-mc")
    alias = store.endpoint.environment(tmp_path) | {"MC_HOST_s": f"http://{ROOT}:{PASSWORD}@{store.endpoint.host}"}
    with subprocess.Popen(["mc", "watch", "--json", "s/by-mc"], env=alias, stdout=subprocess.PIPE) as watching:
        # mc does not say when its watch has begun.
        while not select.select([watching.stdout], [], [], 0.3)[0]:
            s3.put_object(Bucket="by-mc", Key="seen", Body=b"x")
        event = json.loads(watching.stdout.readline() or "{}").get("events", {})
        watching.kill()
    assert (event.get("type"), event.get("size")) == ("s3:ObjectCreated:Put", 1)


def test_a_watch_has_its_filters(store):
    s3 = client(store)
    s3.create_bucket(Bucket="watched")
    answer = watch(store, "watched", events=CHANGES, prefix="in/", suffix=".jpg")
    for key in ["out/a.jpg", "in/a.png", "in/a b+.jpg"]:
        s3.put_object(Bucket="watched", Key=key, Body=b"x")
    s3.head_object(Bucket="watched", Key="in/a b+.jpg")
    s3.copy_object(Bucket="watched", Key="in/c.jpg", CopySource="watched/in/a.png")
    s3.delete_object(Bucket="watched", Key="in/c.jpg")
    assert events(answer, 3) == [
        ("s3:ObjectCreated:Put", "watched", "in/a b+.jpg"),
        ("s3:ObjectCreated:Copy", "watched", "in/c.jpg"),
        ("s3:ObjectRemoved:Delete", "watched", "in/c.jpg"),
    ]


def test_a_watch_of_all_buckets_leaves_out_a_denied_one(store, tmp_path):
    denied = said("Deny", "s3:ListenBucketNotification", "hidden")
    add_user(store, tmp_path, "all", said("Allow", "s3:ListenNotification", "*"), denied)
    s3, answer = client(store), watch(store, "", "all", events=["s3:BucketCreated:*", "s3:ObjectAccessed:*"])
    for bucket in ["hidden", "shown"]:
        s3.create_bucket(Bucket=bucket)
        s3.put_object(Bucket=bucket, Key="k", Body=b"x")
        s3.get_object(Bucket=bucket, Key="k")["Body"].read()
    assert events(answer, 2) == [("s3:BucketCreated:*", "shown", ""), ("s3:ObjectAccessed:Get", "shown", "k")]


def test_a_watch_sees_a_bucket_that_the_web_page_deletes(store):
    client(store).create_bucket(Bucket="on-the-page")
    answer = watch(store, "", events=["s3:BucketRemoved:*"])
    page = requests.Session()
    opened = page.post(f"{store.console}/console/session", json={"user": ROOT, "password": PASSWORD})
    page.delete(f"{store.console}/account/buckets/on-the-page", headers={"X-Onggi-Csrf": opened.json()["csrf"]}).raise_for_status()
    assert events(answer, 1) == [("s3:BucketRemoved:*", "on-the-page", "")]


def test_a_watch_needs_its_right_as_long_as_it_lasts(store, tmp_path):
    client(store).create_bucket(Bucket="guarded")
    add_user(store, tmp_path, "watcher", said("Allow", "s3:ListenBucketNotification", "guarded"))
    assert [watch(store, bucket, "watcher", events=CHANGES).status for bucket in ["", "another"]] == [403, 403]
    assert watch(store, "missing", events=CHANGES).status == 404
    answer = watch(store, "guarded", "watcher", events=CHANGES, ping=1)
    assert answer.status == 200
    store.mc("admin", "user", "disable", "s", "watcher")
    with pytest.raises(urllib3.exceptions.ProtocolError):
        for _ in zip(range(PATIENCE), answer, strict=False):
            pass


def test_a_bucket_policy_can_let_everybody_watch(store):
    s3, url = client(store), f"http://{store.endpoint.host}/open?{urlencode({'events': CHANGES}, doseq=True)}"
    s3.create_bucket(Bucket="open")
    assert urllib3.request("GET", url, preload_content=False).status == 403
    everybody = said("Allow", "s3:ListenBucketNotification", "open", Principal="*")
    s3.put_bucket_policy(Bucket="open", Policy=json.dumps({"Version": "2012-10-17", "Statement": [everybody]}))
    answer = urllib3.request("GET", url, preload_content=False, timeout=PATIENCE)
    s3.put_object(Bucket="open", Key="k", Body=b"x")
    assert events(answer, 1) == [("s3:ObjectCreated:Put", "open", "k")]


def test_minio_py_listens(store):
    sdk = minio.Minio(store.endpoint.host, access_key=ROOT, secret_key=PASSWORD, secure=False)
    sdk.make_bucket("listened")
    heard = queue.Queue()

    def listen():
        with sdk.listen_bucket_notification("listened") as messages:
            heard.put(next(messages))

    listener = threading.Thread(target=listen, daemon=True)
    listener.start()
    for _ in range(PATIENCE * 5):
        sdk.put_object("listened", "k", io.BytesIO(b"x"), 1)
        listener.join(0.2)
        if not listener.is_alive():
            break
    assert heard.get_nowait()["Records"][0]["s3"]["object"]["size"] == 1


def test_the_default_events_of_mc_include_reads(store):
    s3 = client(store)
    s3.create_bucket(Bucket="orders")
    store.mc("event", "add", "s/orders", "arn:minio:sqs::ORDERS:webhook")
    s3.put_object(Bucket="orders", Key="k", Body=b"x")
    s3.head_object(Bucket="orders", Key="k")
    s3.get_object(Bucket="orders", Key="k")["Body"].read()
    names = {posted.get(timeout=PATIENCE)["EventName"] for _ in range(3)}
    assert names == {"s3:ObjectCreated:Put", "s3:ObjectAccessed:Head", "s3:ObjectAccessed:Get"}


def test_an_event_names_its_request(store):
    s3 = client(store)
    s3.create_bucket(Bucket="traced")
    store.mc("event", "add", "s/traced", "arn:minio:sqs::ORDERS:webhook")
    everybody = said("Allow", "s3:PutObject", "traced/*", Principal="*")
    s3.put_bucket_policy(Bucket="traced", Policy=json.dumps({"Version": "2012-10-17", "Statement": [everybody]}))
    upload = {"Bucket": "traced", "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    parts = [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}]
    watched = watch(store, "traced", events=CHANGES)
    answers = [
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts}),
        s3.copy_object(Bucket="traced", Key="copy", CopySource="traced/parts"),
        s3.head_object(Bucket="traced", Key="copy"),
        s3.delete_object(Bucket="traced", Key="copy"),
    ]
    senders = {answer["ResponseMetadata"]["RequestId"]: ROOT for answer in answers}
    anonymous = urllib3.request("PUT", f"http://{store.endpoint.host}/traced/dropped", body=b"x")
    senders[anonymous.headers["x-amz-request-id"]] = ""

    records = [posted.get(timeout=PATIENCE)["Records"][0] for _ in senders]
    records.append(next(record for line in watched for record in json.loads(line)["Records"] or []))
    watched.close()
    assert {one["responseElements"]["x-amz-request-id"]: one["userIdentity"]["principalId"] for one in records} == senders
    assert {one["requestParameters"]["sourceIPAddress"] for one in records} == {"127.0.0.1"}


def test_events_have_the_fields_and_names_of_minio(store):
    s3, named = client(store), {"Bucket": "fields", "Key": "d/a b"}
    s3.create_bucket(Bucket="fields")
    overlapping = [["s3:ObjectCreated:*", "s3:Replication:*"], ["s3:ObjectCreated:Put", "s3:ObjectRemoved:*"]]
    rules = [{"QueueArn": "arn:minio:sqs::ORDERS:webhook", "Events": names} for names in overlapping]
    s3.put_bucket_notification_configuration(Bucket="fields", NotificationConfiguration={"QueueConfigurations": rules})
    s3.put_object(**named, Body=b"x", ContentType="a/b", Metadata={"my-key": "v"})
    s3.put_object_tagging(**named, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    s3.delete_object(Bucket="fields", Key="missing")
    records = {one["eventName"]: one for one in [posted.get(timeout=PATIENCE)["Records"][0] for _ in range(3)]}
    assert set(records) == {"s3:ObjectCreated:Put", "s3:ObjectCreated:PutTagging", "s3:ObjectRemoved:NoOP"}
    put = records["s3:ObjectCreated:Put"]
    assert (put["eventSource"], put["s3"]["object"]["key"]) == ("minio:s3", "d%2Fa+b")
    assert put["s3"]["object"]["userMetadata"] == {"X-Amz-Meta-My-Key": "v", "content-type": "a/b"}
    assert put["source"]["userAgent"].startswith("Boto3")


def test_a_user_sees_the_buckets_that_it_may_list(store, tmp_path):
    for bucket in ["whole", "homes", "unlisted"]:
        client(store).create_bucket(Bucket=bucket)
    top = {"StringEquals": {"s3:prefix": ["", "home/"], "s3:delimiter": ["/"]}}
    statements = [said("Allow", "s3:*", "whole/*"), said("Allow", "s3:ListBucket", "homes", Condition=top)]
    add_user(store, tmp_path, "lister", said("Deny", "s3:ListAllMyBuckets", "*"), *statements)
    s3 = client(store, "lister")
    assert [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]] == ["homes", "whole"]
    s3.get_bucket_location(Bucket="whole")


def test_parts_may_repeat_the_encryption_of_their_upload(store):
    s3, repeated = client(store), {}
    s3.create_bucket(Bucket="parts")
    s3.put_object(Bucket="parts", Key="source", Body=b"x")
    upload = {"Bucket": "parts", "Key": "k"}
    upload["UploadId"] = s3.create_multipart_upload(**upload, ServerSideEncryption="AES256")["UploadId"]
    s3.meta.events.register("before-call.s3.*", lambda params, **_: params["headers"].update(repeated))
    repeated["x-amz-server-side-encryption"] = "AES256"
    s3.upload_part_copy(**upload, PartNumber=2, CopySource="parts/source")
    parts = {"Parts": [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}]}

    repeated["x-amz-server-side-encryption"] = "aws:kms"
    for operation, arguments in [
        (s3.upload_part, {"PartNumber": 1, "Body": b"y"}),
        (s3.upload_part_copy, {"PartNumber": 1, "CopySource": "parts/source"}),
        (s3.complete_multipart_upload, {"MultipartUpload": parts}),
    ]:
        with pytest.raises(ClientError, match="encryption headers differ"):
            operation(**upload, **arguments)
    repeated["x-amz-server-side-encryption"] = "AES256"
    assert s3.complete_multipart_upload(**upload, MultipartUpload=parts)["ServerSideEncryption"] == "AES256"
