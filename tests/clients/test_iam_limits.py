"""An IAM user cannot get round a Deny, or beyond its buckets, by another operation that has the same effect."""

import json
import os
import ssl
from contextlib import closing, contextmanager
from datetime import UTC, datetime, timedelta
from http.client import HTTPSConnection
from pathlib import Path

from drive_user import administer, endpoint_of
from test_iam import code_of, with_key, with_session

EVERYTHING = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def deny(action, resource, **more):
    return {"Effect": "Deny", "Action": action, "Resource": f"arn:aws:s3:::{resource}", **more}


@contextmanager
def iam_user(endpoint, *statements, name="limited"):
    iam = endpoint.boto3("iam")
    iam.create_user(UserName=name)
    iam.put_user_policy(UserName=name, PolicyName="rights", PolicyDocument=policy(*statements))
    key = iam.create_access_key(UserName=name)["AccessKey"]
    try:
        yield with_key(endpoint, key)
    finally:
        iam.delete_access_key(UserName=name, AccessKeyId=key["AccessKeyId"])
        iam.delete_user_policy(UserName=name, PolicyName="rights")
        iam.delete_user(UserName=name)


def enable_versioning(s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})


def test_bypass_of_a_lock_is_asked_for_each_key(endpoint, s3, bucket):
    enable_versioning(s3, bucket)
    s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
    lock = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": datetime.now(UTC) + timedelta(days=1)}
    versions = [{"Key": key, "VersionId": s3.put_object(Bucket=bucket, Key=key, **lock)["VersionId"]} for key in ("kept/a", "b")]
    with iam_user(endpoint, EVERYTHING, deny("s3:BypassGovernanceRetention", f"{bucket}/kept/*")) as limited:
        answer = limited.delete_objects(Bucket=bucket, Delete={"Objects": versions}, BypassGovernanceRetention=True)
    assert [(error["Key"], error["Code"]) for error in answer.get("Errors", [])] == [("kept/a", "AccessDenied")]
    assert [version["Key"] for version in s3.list_object_versions(Bucket=bucket)["Versions"]] == ["kept/a"]


def test_a_bucket_is_not_deleted_with_its_objects(endpoint, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a")
    with iam_user(endpoint, EVERYTHING, deny("s3:DeleteObject", f"{bucket}/*")) as limited:
        limited.meta.events.register("before-sign.s3", lambda request, **_: request.headers.add_header("x-minio-force-delete", "true"))
        assert code_of(limited.delete_bucket, Bucket=bucket) == "AccessDenied"


def test_a_rename_does_not_show_what_is_hidden(endpoint, s3, bucket):
    for key in ("secret/a", "b"):
        s3.put_object(Bucket=bucket, Key=key)
    with iam_user(endpoint, EVERYTHING, deny("s3:GetObject", f"{bucket}/secret/*")) as limited:
        assert code_of(limited.rename_object, Bucket=bucket, Key="a", RenameSource="secret/a") == "AccessDenied"
        limited.rename_object(Bucket=bucket, Key="c", RenameSource="b")


def test_replication_stays_within_the_keys_buckets(endpoint, s3, bucket):
    other = f"{bucket}-to"
    s3.create_bucket(Bucket=other)
    for name in (bucket, other):
        enable_versioning(s3, name)
    rule = {"Status": "Enabled", "Prefix": "", "Destination": {"Bucket": f"arn:aws:s3:::{other}"}}
    rules = {"Bucket": bucket, "ReplicationConfiguration": {"Role": "arn:aws:iam::000000000001:role/any", "Rules": [rule]}}
    with iam_user(endpoint, EVERYTHING, deny("s3:PutObject", f"{other}/*")) as limited:
        assert code_of(limited.put_bucket_replication, **rules) == "AccessDenied"
    with iam_user(endpoint, EVERYTHING) as limited:
        limited.put_bucket_replication(**rules)


def test_only_the_owner_deletes_a_policy_that_denies_it(endpoint, s3, bucket):
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(deny("s3:*", bucket, Principal="*")))
    with iam_user(endpoint, EVERYTHING) as limited:
        assert code_of(limited.delete_bucket_policy, Bucket=bucket) == "AccessDenied"
    s3.delete_bucket_policy(Bucket=bucket)


def test_pages_of_buckets_name_no_others(endpoint, s3, bucket):
    for name in (f"{bucket}-a", f"{bucket}-b", f"{bucket}-c"):
        s3.create_bucket(Bucket=name)
    allowed = [f"arn:aws:s3:::{bucket}-b", f"arn:aws:s3:::{bucket}-c"]
    with iam_user(endpoint, EVERYTHING | {"Resource": allowed}) as limited:
        pages = limited.get_paginator("list_buckets").paginate(MaxBuckets=1)
        assert [[shown["Name"] for shown in page["Buckets"]] for page in pages] == [[f"{bucket}-b"], [f"{bucket}-c"]]


def test_parts_meet_a_demand_for_encryption(s3, bucket):
    plain = s3.create_multipart_upload(Bucket=bucket, Key="a")["UploadId"]
    condition = {"StringNotEquals": {"s3:x-amz-server-side-encryption": "AES256"}}
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(deny("s3:PutObject", f"{bucket}/*", Principal="*", Condition=condition)))
    assert code_of(s3.upload_part, Bucket=bucket, Key="a", UploadId=plain, PartNumber=1, Body=b"a") == "AccessDenied"
    upload = {"Bucket": bucket, "Key": "a"}
    upload["UploadId"] = s3.create_multipart_upload(**upload, ServerSideEncryption="AES256")["UploadId"]
    etag = s3.upload_part(**upload, PartNumber=1, Body=b"a")["ETag"]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})


def test_another_account_cannot_choose_its_user_name(https_server):
    binary, s3 = Path(os.environ["ONGGI_BIN"]), https_server.endpoint.boto3()
    administer(binary, https_server, "user", "create", "bob")
    s3.create_bucket(Bucket="homes")
    own_home = {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::homes/${aws:username}/*"}
    s3.put_bucket_policy(Bucket="homes", Policy=policy(own_home))
    with iam_user(endpoint_of(binary, https_server, "bob"), EVERYTHING, name="ana") as of_bob:
        assert code_of(of_bob.put_object, Bucket="homes", Key="ana/a") == "AccessDenied"
        of_bob.put_object(Bucket="homes", Key="bob/a")


def test_a_policy_decides_by_the_tags_of_an_object(endpoint, s3, bucket, fetch):
    enable_versioning(s3, bucket)
    shown = s3.put_object(Bucket=bucket, Key="a", Tagging="Open=yes")["VersionId"]
    for key, tags in [("a", "Open=no"), ("b", "Open=yes"), ("c", "")]:
        s3.put_object(Bucket=bucket, Key=key, Tagging=tags)
    tagged = {"Effect": "Allow", "Resource": f"arn:aws:s3:::{bucket}/*", "Condition": {"StringEquals": {"s3:ExistingObjectTag/Open": "yes"}}}
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(tagged | {"Principal": "*", "Action": ["s3:GetObject", "s3:GetObjectVersion"]}))
    paths = ["a", f"a?versionId={shown}", "b", "c", "missing"]
    assert [fetch(f"{endpoint.url}/{bucket}/{path}")[0] for path in paths] == [403, 200, 200, 403, 403]
    with iam_user(endpoint, tagged | {"Action": "s3:GetObject*"}, EVERYTHING | {"Action": "s3:PutObject*"}) as limited:
        limited.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/b")
        assert code_of(limited.copy_object, Bucket=bucket, Key="b", CopySource=f"{bucket}/a") == "AccessDenied"
    with iam_user(endpoint, EVERYTHING, tagged | {"Effect": "Deny", "Action": "s3:GetObject"}) as limited:
        assert code_of(limited.rename_object, Bucket=bucket, Key="free", RenameSource="b") == "AccessDenied"
    deleting = policy(tagged | {"Principal": "*", "Effect": "Deny", "Action": "s3:DeleteObject"})
    assert code_of(s3.put_bucket_policy, Bucket=bucket, Policy=deleting) == "NotImplemented"


def test_a_policy_demands_a_version_of_tls(endpoint, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a", ACL="public-read")
    old = deny("s3:GetObject", f"{bucket}/*", Principal="*", Condition={"NumericLessThan": {"s3:TlsVersion": 1.3}})
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(old))
    for version, status in [(ssl.TLSVersion.TLSv1_2, 403), (ssl.TLSVersion.TLSv1_3, 200)]:
        context = ssl.create_default_context(cafile=str(endpoint.ca_file))
        context.maximum_version = version
        with closing(HTTPSConnection(endpoint.host, context=context, timeout=60)) as connection:
            connection.request("GET", f"/{bucket}/a")
            assert connection.getresponse().status == status


def test_a_federated_session_escapes_no_deny_of_its_caller(endpoint, s3, bucket):
    iam = endpoint.boto3("iam")
    broker = iam.create_user(UserName="minter", Tags=[{"Key": "staff", "Value": "temporary"}])["User"]
    key = iam.create_access_key(UserName="minter")["AccessKey"]
    conditions = {
        "name": {"StringEquals": {"aws:username": "minter"}},
        "arn": {"ArnEquals": {"aws:PrincipalArn": broker["Arn"]}},
        "id": {"StringEquals": {"aws:userid": broker["UserId"]}},
        "type": {"StringEquals": {"aws:PrincipalType": "User"}, "StringLike": {"aws:PrincipalArn": "*/minter"}},
        "tag": {"StringEquals": {"aws:PrincipalTag/staff": "temporary"}},
    }

    def denies(place, **whom):
        by_condition = [deny("s3:PutObject", f"{bucket}/{place}/{name}", Condition=test, **whom) for name, test in conditions.items()]
        return [*by_condition, deny("s3:PutObject", f"{bucket}/{place}/${{aws:username}}", **whom)]

    anything = {"Effect": "Allow", "Action": "*", "Resource": "*"}
    iam.put_user_policy(UserName="minter", PolicyName="rights", PolicyDocument=policy(anything, *denies("user")))
    by_principal = deny("s3:PutObject", f"{bucket}/principal", Principal={"AWS": broker["Arn"]})
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(by_principal, *denies("bucket", Principal="*")))

    def federated(sts, *statements, **more):
        token = sts.get_federation_token(Name="guest", Policy=policy(EVERYTHING, *statements), **more)
        return with_session(endpoint, token["Credentials"])

    sts = with_key(endpoint, key, "sts")
    guest = federated(sts, Tags=[{"Key": "staff", "Value": "permanent"}])
    for name in ["principal", *(f"{place}/{name}" for place in ("user", "bucket") for name in [*conditions, "minter"])]:
        assert code_of(guest.put_object, Bucket=bucket, Key=name) == "AccessDenied", name
    guest.put_object(Bucket=bucket, Key="open")
    of_owner = federated(endpoint.boto3("sts"))
    assert code_of(of_owner.put_object, Bucket=bucket, Key="bucket/root") == "AccessDenied"
    of_owner.put_object(Bucket=bucket, Key="bucket/name")

    # The policy of the session is about the session alone.
    only_at_home = {"Effect": "Deny", "Action": "s3:*", "NotResource": f"arn:aws:s3:::{bucket}/${{aws:userid}}"}
    federated(sts, only_at_home).put_object(Bucket=bucket, Key="000000000001:guest")

    iam.delete_access_key(UserName="minter", AccessKeyId=key["AccessKeyId"])
    iam.delete_user_policy(UserName="minter", PolicyName="rights")
    iam.delete_user(UserName="minter")
