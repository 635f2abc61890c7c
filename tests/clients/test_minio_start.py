"""Onggi in MinIO's place: its command line and variables, and `mc admin` and minio-py's admin client."""

import base64
import json
import os
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import requests
from minio import MinioAdmin
from minio.credentials import StaticProvider
from minio.error import MinioAdminException

from minio_start import PASSWORD, USER, MinioStart
from test_iam import code_of, with_session
from test_replication import wait_until

KMS_KEY = "my-key:" + base64.b64encode(b"k" * 32).decode()


@pytest.fixture(scope="module")
def minio(tmp_path_factory):
    folder = tmp_path_factory.mktemp("minio")
    (folder / "data" / "by-mkdir").mkdir(parents=True)
    (folder / "data" / "tls").mkdir()
    (folder / "file").write_text("hello")
    with MinioStart(folder, MINIO_DEFAULT_BUCKETS="uploads,other,open:download", MINIO_SCANNER_SPEED="slow") as started:
        yield started


def admin_of(minio, access_key=USER, secret_key=PASSWORD):
    return MinioAdmin(endpoint=minio.endpoint.host, credentials=StaticProvider(access_key, secret_key), secure=False)


def policy_file(minio, name, *statements):
    path = minio.folder / f"{name}.json"
    path.write_text(json.dumps({"Version": "2012-10-17", "Statement": statements}))
    return str(path)


def everything_in(*buckets):
    return {"Effect": "Allow", "Action": ["s3:*"], "Resource": [f"arn:aws:s3:::{bucket}/*" for bucket in buckets]}


def writable(keys):
    s3 = keys.boto3()

    def may_write(bucket):
        try:
            return bool(s3.put_object(Bucket=bucket, Key="probe", Body=b""))
        except s3.exceptions.ClientError as error:
            assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403
            return False

    return [bucket for bucket in ["uploads", "other"] if may_write(bucket)]


def is_denied(call, *arguments, **options):
    with pytest.raises(MinioAdminException) as refused:
        call(*arguments, **options)
    return "AccessDenied" in str(refused.value)


def test_health_checks_and_what_the_environment_declares(minio):
    minio.mc("ready", "s")
    assert minio.answers("admin", "info", "s")[0]["info"]["backend"]["onlineDisks"] == 1
    assert "1 drive online" in minio.mc("admin", "info", "s")
    s3, url = minio.endpoint.boto3(), minio.endpoint.url
    assert {"by-mkdir", "open", "other", "tls", "uploads"} <= {bucket["Name"] for bucket in s3.list_buckets()["Buckets"]}
    for bucket in ["open", "other"]:
        s3.put_object(Bucket=bucket, Key="a", Body=b"a", ACL="public-read")
    assert [requests.get(f"{url}/{bucket}/a").status_code for bucket in ["open", "other"]] == [200, 403]
    preflight = requests.options(f"{url}/other/a", headers={"Origin": "http://app", "Access-Control-Request-Method": "PUT"})
    assert preflight.headers["Access-Control-Allow-Origin"] == "*"
    assert minio.server.log.read_text().count("MINIO_SCANNER_SPEED") == 1
    assert "not implemented" in json.dumps(minio.answers("admin", "config", "history", "s", status=1))


def test_metrics_need_their_token(minio):
    url = f"{minio.endpoint.url}/minio/v2/metrics/cluster"
    online = f'minio_cluster_drive_online_total{{server="127.0.0.1:{minio.port}"}} 1\n'
    token = minio.mc("admin", "prometheus", "generate", "s").split("bearer_token: ")[1].split()[0]
    assert online in requests.get(url, headers={"Authorization": f"Bearer {token}"}).text
    signed, signature = token.rsplit(".", 1)
    for headers in [{}, {"Authorization": f"Bearer {signed}."}, {"Authorization": f"Bearer {signed}.{signature[::-1]}"}]:
        assert requests.get(url, headers=headers).status_code == 403


def test_signature_version_2_in_headers(minio):
    minio.mc("alias", "set", "old", minio.endpoint.url, USER, PASSWORD, "--api", "S3v2")
    minio.mc("cp", minio.folder / "file", "old/other/by version 2")
    s3 = minio.endpoint.boto3(signature_version="s3")
    assert s3.get_object(Bucket="other", Key="by version 2")["Body"].read() == b"hello"
    wrong = minio.keys(USER, "another secret").boto3(signature_version="s3")
    assert code_of(wrong.get_object, Bucket="other", Key="by version 2") == "SignatureDoesNotMatch"


def test_users_groups_and_policies_are_those_of_iam(minio):
    app, document = minio.keys("app", "app-password"), policy_file(minio, "uploads", everything_in("uploads"))
    # Compose files run their set-up at each start.
    for _ in range(2):
        minio.mc("admin", "user", "add", "s", "app", "app-password")
        minio.mc("admin", "policy", "create", "s", "uploads", document)
        minio.mc("admin", "policy", "attach", "s", "uploads", "--user", "app")
    assert writable(app) == ["uploads"]
    assert minio.answers("admin", "policy", "info", "s", "uploads")[0]["policyInfo"]["Policy"]["Statement"] == [everything_in("uploads")]
    attached = minio.endpoint.boto3("iam").list_attached_user_policies(UserName="app")["AttachedPolicies"]
    assert [policy["PolicyName"] for policy in attached] == ["uploads"]
    minio.mc("admin", "policy", "rm", "s", "uploads", status=1)

    minio.mc("admin", "group", "add", "s", "staff", "app")
    minio.mc("admin", "policy", "attach", "s", "readwrite", "--group", "staff")
    assert writable(app) == ["uploads", "other"]
    minio.mc("admin", "group", "disable", "s", "staff")
    assert writable(app) == []
    minio.mc("admin", "group", "enable", "s", "staff")
    assert writable(app) == ["uploads", "other"]
    minio.mc("admin", "group", "rm", "s", "staff", "app")
    minio.mc("admin", "group", "rm", "s", "staff")

    minio.mc("admin", "policy", "create", "s", "uploads", policy_file(minio, "changed", everything_in("other")))
    minio.mc("admin", "user", "add", "s", "app", "new-password")
    assert (writable(app), writable(minio.keys("app", "new-password"))) == ([], ["other"])
    minio.mc("admin", "user", "rm", "s", "app")
    minio.mc("admin", "policy", "rm", "s", "uploads")
    assert writable(minio.keys("app", "new-password")) == []


def test_a_service_account_has_no_more_than_its_policy_and_its_user(minio):
    admin, robot = admin_of(minio), minio.keys("robot", "robot-password")
    admin.user_add("parent", "parent-password")
    admin.policy_add("parents", policy_file(minio, "parents", everything_in("uploads", "other")))
    admin.policy_set("parents", user="parent")
    own = policy_file(minio, "own", everything_in("other"))
    minio.mc("admin", "user", "svcacct", "add", "s", "parent", "--access-key", "robot", "--secret-key", "robot-password", "--policy", own)
    assert writable(robot) == ["other"]
    assert is_denied(admin_of(minio, "robot", "robot-password").add_service_account)
    for status, buckets in [("disable", []), ("enable", ["other"])]:
        minio.mc("admin", "user", status, "s", "parent")
        assert writable(robot) == buckets
    minio.mc("admin", "accesskey", "edit", "s", "robot", "--policy", policy_file(minio, "wide", everything_in("*")), "--name", "ci")
    admin.policy_add("parents", policy_file(minio, "parents", everything_in("uploads")))
    assert writable(robot) == ["uploads"]
    [listed] = minio.answers("admin", "accesskey", "ls", "s", "parent")[0]["svcaccs"]
    assert (listed["accessKey"], listed["name"]) == ("robot", "ci")

    expiry = (datetime.now(UTC) + timedelta(seconds=4)).strftime("%Y-%m-%dT%H:%M:%SZ")
    made = json.loads(admin_of(minio, "parent", "parent-password").add_service_account(expiration=expiry))["credentials"]
    wait_until("the key expires", lambda: writable(minio.keys(made["accessKey"], made["secretKey"])) == [])
    admin.user_remove("parent")
    assert writable(robot) == []


def test_only_policies_that_name_the_admin_api_open_it(minio):
    admin = admin_of(minio)
    for user, policy in [("writer", "readwrite"), ("boss", "consoleAdmin")]:
        admin.user_add(user, "a-password")
        admin.policy_set(policy, user=user)
    writer, boss = admin_of(minio, "writer", "a-password"), admin_of(minio, "boss", "a-password")
    assert is_denied(writer.user_add, "boss", "taken-over")
    assert is_denied(writer.policy_set, "consoleAdmin", user="writer")
    assert is_denied(writer.list_service_account, "boss")
    assert is_denied(writer.info)
    assert json.loads(boss.user_list())["writer"]["policyName"] == "readwrite"
    assert is_denied(writer.list_service_account, USER)
    admin.add_service_account(access_key="unlimited", secret_key="a-password")
    assert is_denied(boss.update_service_account, access_key="unlimited", secret_key="taken-over")
    with pytest.raises(MinioAdminException, match="in use"):
        boss.user_add(USER, "taken-over")
    with pytest.raises(MinioAdminException, match="does not exist"):
        admin.delete_service_account(USER)
    assert requests.get(f"{minio.endpoint.url}/minio/admin/v3/list-users").status_code == 403


def test_a_quota_holds(minio):
    minio.mc("quota", "set", "s/by-mkdir", "--size", "1KiB")
    assert minio.answers("quota", "info", "s/by-mkdir")[0]["quota"] == 1024
    s3 = minio.endpoint.boto3()
    assert code_of(s3.put_object, Bucket="by-mkdir", Key="a", Body=bytes(2000)) == "QuotaExceeded"
    minio.mc("quota", "clear", "s/by-mkdir")
    s3.put_object(Bucket="by-mkdir", Key="a", Body=bytes(2000))


def test_a_role_session_of_a_service_account_ends_when_its_user_is_disabled(minio):
    admin_of(minio).user_add("leaver", "leaver-password")
    minio.mc("admin", "user", "svcacct", "add", "s", "leaver", "--access-key", "nightly", "--secret-key", "nightly-password")
    iam = minio.endpoint.boto3("iam")
    trust = {"Statement": {"Effect": "Allow", "Principal": {"AWS": iam.get_user(UserName="leaver")["User"]["Arn"]}, "Action": "sts:AssumeRole"}}
    role = iam.create_role(RoleName="writer", AssumeRolePolicyDocument=json.dumps(trust))["Role"]["Arn"]
    iam.put_role_policy(RoleName="writer", PolicyName="write", PolicyDocument=json.dumps({"Statement": everything_in("other")}))
    assumed = minio.keys("nightly", "nightly-password").boto3("sts").assume_role(RoleArn=role, RoleSessionName="night")
    s3 = with_session(minio.endpoint, assumed["Credentials"])
    s3.put_object(Bucket="other", Key="by a role", Body=b"")
    minio.mc("admin", "user", "disable", "s", "leaver")
    assert code_of(s3.put_object, Bucket="other", Key="by a role", Body=b"") == "InvalidAccessKeyId"


def test_onggi_admin_takes_a_password_with_spaces(minio):
    connection = ["--endpoint", minio.console.replace("http", "https"), "--data-dir", str(minio.server.data_dir)]
    keys = {"ONGGI_ROOT_ACCESS_KEY": USER, "ONGGI_ROOT_SECRET_KEY": PASSWORD}
    assert "uploads" in minio.run(str(Path(os.environ["ONGGI_BIN"]).resolve()), "admin", *connection, "bucket", "list", **keys)


def test_plain_http_serves_the_console_but_no_drive(minio):
    browser = requests.Session()
    assert browser.post(f"{minio.console}/console/session", json={"user": USER, "password": PASSWORD}).json()["user"] == "root"
    assert browser.get(f"{minio.console}/account/buckets").status_code == 200
    for path in ["/files/download", "/remote.php/dav/files/root", "/s/token"]:
        assert browser.get(minio.console + path).json()["error"]["code"] == "needs_https"
    authority = minio.server.data_dir / "tls" / "ca.pem"
    assert requests.post(minio.console.replace("http", "https") + "/files/list", verify=authority).status_code == 401


def test_the_default_password_is_warned_of_and_ends_at_the_next_start(tmp_path):
    keys = {"MINIO_KMS_SECRET_KEY": KMS_KEY}
    with MinioStart(tmp_path, ["d{1...4}"], MINIO_ROOT_USER="", MINIO_ROOT_PASSWORD="", **keys) as first:
        s3 = first.endpoint.boto3()
        s3.create_bucket(Bucket="kept")
        s3.put_object(Bucket="kept", Key="a", Body=b"a", ServerSideEncryption="aws:kms", SSEKMSKeyId="my-key")
    assert "default password" in first.server.log.read_text()
    assert not list(tmp_path.glob("d?/.onggi/master-key")) + list(tmp_path.glob("d?/.onggi/root-credentials"))
    with MinioStart(tmp_path, ["d{1...4}"], **keys) as second:
        assert second.endpoint.boto3().get_object(Bucket="kept", Key="a")["Body"].read() == b"a"
        assert code_of(second.keys("minioadmin", "minioadmin").boto3().list_buckets) == "InvalidAccessKeyId"
        for password, status in [("minioadmin", 401), (PASSWORD, 200)]:
            assert requests.post(f"{second.console}/console/session", json={"user": "root", "password": password}).status_code == status
