"""Started in MinIO's way, nobody gets more than MinIO or Onggi's own APIs would give."""

import json

import pytest
import requests
from minio import MinioAdmin
from minio.credentials import StaticProvider
from minio.error import MinioAdminException

from minio_start import PASSWORD, USER, MinioStart


@pytest.fixture(scope="module")
def minio(tmp_path_factory):
    with MinioStart(tmp_path_factory.mktemp("minio"), MINIO_DEFAULT_BUCKETS="jars") as started:
        yield started


def admin_of(minio, access_key=USER, secret_key=PASSWORD):
    return MinioAdmin(endpoint=minio.endpoint.host, credentials=StaticProvider(access_key, secret_key), secure=False)


def test_no_user_gets_the_owners_name(minio):
    for name in ["root", USER]:
        minio.mc("admin", "user", "add", "s", name, "a-password", status=1)


def test_a_user_with_the_name_of_its_service_account_does_not_free_it(minio):
    admin, own = admin_of(minio), minio.folder / "own.json"
    admin.user_add("boss", "a-password")
    admin.policy_set("consoleAdmin", user="boss")
    statement = {"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::jars/*"]}
    own.write_text(json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    minio.mc("admin", "user", "svcacct", "add", "s", "boss", "--access-key", "robot", "--secret-key", "a-password", "--policy", own)
    minio.endpoint.boto3("iam").update_user(UserName="boss", NewUserName="robot")
    with pytest.raises(MinioAdminException, match="AccessDenied"):
        admin_of(minio, "robot", "a-password").user_list()


def test_a_presigned_url_is_no_call_of_the_admin_api(minio):
    target = {"Bucket": "minio", "Key": "admin/v3/groups"}
    url = minio.endpoint.boto3(signature_version="s3v4").generate_presigned_url("get_object", target)
    assert requests.get(url, timeout=60).json()["Code"] == "AccessDenied"


def test_plain_http_serves_no_bucket_of_a_drive_and_no_app_password(minio):
    for method, path in [("GET", "buckets/root--drive/list"), ("POST", "app_passwords")]:
        assert requests.request(method, f"{minio.console}/account/{path}", timeout=60).json()["error"]["code"] == "needs_https"
