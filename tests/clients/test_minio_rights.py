"""Started in MinIO's way, nobody gets more than MinIO or Onggi's own APIs would give."""

import json

import pytest
import requests
from minio import MinioAdmin
from minio.credentials import StaticProvider
from minio.error import MinioAdminException

from minio_start import PASSWORD, USER, MinioStart
from test_iam import code_of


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


def statement_for(actions, resource, **more):
    return {"Effect": "Allow", "Action": actions.split(), "Resource": [f"arn:aws:s3:::{resource}"], **more}


def document(*statements):
    return {"Version": "2012-10-17", "Statement": list(statements)}


def test_get_put_and_delete_suffice_for_tags_acls_and_versions(minio):
    admin, root = admin_of(minio), minio.endpoint.boto3()
    root.create_bucket(Bucket="work")
    root.put_bucket_versioning(Bucket="work", VersioningConfiguration={"Status": "Enabled"})
    admin.user_add("app", "a-password")
    admin.policy_add("app", policy=document(statement_for("s3:GetObject s3:PutObject s3:DeleteObject", "work/${aws:userid}/*")))
    admin.policy_set("app", user="app")
    s3, target = minio.keys("app", "a-password").boto3(), {"Bucket": "work", "Key": "app/a"}
    version = s3.put_object(**target, Body=b"x", Tagging="a=b", ACL="public-read")["VersionId"]
    assert requests.get(f"{minio.endpoint.url}/work/app/a", timeout=60).status_code == 403
    s3.copy_object(Bucket="work", Key="app/copy", CopySource="work/app/a")
    s3.delete_object(**target, VersionId=version, BypassGovernanceRetention=True)
    assert code_of(s3.get_object, **target) == "NoSuchKey"
    assert code_of(s3.put_object, Bucket="work", Key="other/a") == "AccessDenied"
    assert code_of(s3.put_object_acl, Bucket="work", Key="app/copy", ACL="public-read") == "AccessDenied"
    assert code_of(s3.list_buckets) == "AccessDenied"


def test_a_bucket_policy_admits_only_anonymous_requests(minio):
    root, url = minio.endpoint.boto3(), f"{minio.endpoint.url}/public/a"
    root.create_bucket(Bucket="public")
    root.put_object(Bucket="public", Key="a", Body=b"x")
    admin_of(minio).user_add("visitor", "a-password")
    policy = document(
        statement_for("s3:GetObject", "public*", Principal={"AWS": ["*"]}),
        statement_for("s3:PutObject", "public/*", Principal={"AWS": ["visitor"]}),
    )
    root.put_bucket_policy(Bucket="public", Policy=json.dumps(policy))
    assert json.loads(root.get_bucket_policy(Bucket="public")["Policy"]) == policy
    assert [requests.request(method, url, timeout=60).status_code for method in ["GET", "PUT"]] == [200, 403]
    visitor = minio.keys("visitor", "a-password").boto3()
    assert [code_of(call, Bucket="public", Key="a") for call in [visitor.get_object, visitor.put_object]] == ["AccessDenied"] * 2


def test_an_anonymous_caller_who_may_only_list_is_denied_a_missing_key(minio):
    s3 = minio.endpoint.boto3()
    s3.create_bucket(Bucket="listed")
    listing = statement_for("s3:ListBucket", "listed", Principal="*")
    reading = statement_for("s3:GetObject", "listed/open/*", Principal="*")
    s3.put_bucket_policy(Bucket="listed", Policy=json.dumps(document(listing, reading)))
    for key, status in [("open/none", 404), ("none", 403)]:
        assert requests.get(f"{minio.endpoint.url}/listed/{key}", timeout=60).status_code == status
