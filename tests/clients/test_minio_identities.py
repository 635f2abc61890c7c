"""In MinIO's dialect, users, service accounts and sessions have the names and the rights that they have in MinIO."""

import json

import pytest
import requests
from botocore.exceptions import ClientError
from minio import MinioAdmin
from minio.credentials import StaticProvider
from minio.error import MinioAdminException

from minio_start import PASSWORD, USER, MinioStart

SECRET = "a pass word"
READING = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::*"]}]}


@pytest.fixture(scope="module")
def minio(tmp_path_factory):
    with MinioStart(tmp_path_factory.mktemp("minio"), MINIO_DEFAULT_BUCKETS="jars") as started:
        started.endpoint.boto3().put_object(Bucket="jars", Key="a")
        yield started


def admin_of(minio, access_key=USER, secret_key=PASSWORD, token=None):
    return MinioAdmin(endpoint=minio.endpoint.host, credentials=StaticProvider(access_key, secret_key, token), secure=False)


def add_user(minio, name, policy):
    admin_of(minio).user_add(name, SECRET)
    admin_of(minio).policy_set(policy, user=name)


def reads(minio, access_key):
    try:
        minio.keys(access_key, SECRET).boto3().get_object(Bucket="jars", Key="a")
    except ClientError:
        return False
    return True


@pytest.mark.parametrize("name", ["a b c", "a/b/c", "a<&'>", "x" * 200])
def test_an_odd_name_signs_requests(minio, name):
    add_user(minio, name, "readwrite")
    assert reads(minio, name) and name in json.loads(admin_of(minio).user_list())


def test_a_policy_without_statements_allows_nothing(minio):
    admin_of(minio).add_service_account(access_key="nothing", secret_key=SECRET, policy={"Version": "2012-10-17", "Statement": []})
    assert not reads(minio, "nothing")


def test_service_accounts_and_sessions_administer_within_their_policy(minio):
    add_user(minio, "boss", "consoleAdmin")
    boss, sts = admin_of(minio, "boss", SECRET), minio.keys("boss", SECRET).boto3("sts")
    boss.add_service_account(access_key="deputy", secret_key=SECRET)
    boss.add_service_account(access_key="reader", secret_key=SECRET, policy=READING)

    def session(**terms):
        keys = sts.assume_role(RoleArn="arn:xxx:xxx:xxx:xxxx", RoleSessionName="any", DurationSeconds=604800, **terms)["Credentials"]
        return admin_of(minio, keys["AccessKeyId"], keys["SecretAccessKey"], keys["SessionToken"])

    for inheriting in [admin_of(minio, "deputy", SECRET), session()]:
        assert "boss" in json.loads(inheriting.user_list())
    for limited in [admin_of(minio, "reader", SECRET), session(Policy=json.dumps(READING))]:
        for call in [limited.user_list, limited.add_service_account]:
            with pytest.raises(MinioAdminException, match="AccessDenied"):
                call()


def test_a_service_account_scrapes_metrics_within_its_policy(minio):
    add_user(minio, "watcher", "diagnostics")
    for name, terms, status in [("scraper", {}, 200), ("no-scraper", {"policy": READING}, 403)]:
        admin_of(minio, "watcher", SECRET).add_service_account(access_key=name, secret_key=SECRET, **terms)
        minio.mc("alias", "set", name, minio.endpoint.url, name, SECRET, "--api", "S3v4")
        token = minio.mc("admin", "prometheus", "generate", name).split("bearer_token: ")[1].split()[0]
        answer = requests.get(f"{minio.endpoint.url}/minio/v2/metrics/cluster", headers={"Authorization": f"Bearer {token}"}, timeout=60)
        assert answer.status_code == status


def test_a_service_account_does_not_change_another(minio):
    add_user(minio, "parent", "readwrite")
    for name in ["first", "second"]:
        admin_of(minio, "parent", SECRET).add_service_account(access_key=name, secret_key=SECRET)
    with pytest.raises(MinioAdminException, match="AccessDenied"):
        admin_of(minio, "first", SECRET).update_service_account(access_key="second", secret_key="taken-over")


def test_a_service_account_does_not_escape_a_deny_on_claims(minio):
    iam = minio.endpoint.boto3("iam")
    iam.create_user(UserName="openid:ana", Path="/minio/external/")
    key = iam.create_access_key(UserName="openid:ana")["AccessKey"]
    s3 = minio.keys(key["AccessKeyId"], key["SecretAccessKey"]).boto3()
    allow = READING["Statement"][0]
    deny = allow | {"Effect": "Deny", "Condition": {"StringEquals": {"jwt:sub": ["ana"]}}}
    iam.put_user_policy(UserName="openid:ana", PolicyName="only", PolicyDocument=json.dumps(READING | {"Statement": [allow, deny]}))
    with pytest.raises(ClientError, match="AccessDenied"):
        s3.get_object(Bucket="jars", Key="a")
