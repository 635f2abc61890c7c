"""Encryption with keys of the client (SSE-C), as boto3, its transfer manager and aws-cli send them over TLS."""

import io
import os
from pathlib import Path

import pytest
import requests
from botocore.exceptions import ClientError

from drive_user import PASSWORD, s3_of, sign_up
from payload import MIB, payload

KEY, OTHER_KEY = os.urandom(32), os.urandom(32)


def sse_c(key, prefix=""):
    """boto3 adds the MD5."""
    return {f"{prefix}SSECustomerAlgorithm": "AES256", f"{prefix}SSECustomerKey": key}


def code(call, **arguments):
    with pytest.raises(ClientError) as refused:
        call(**arguments)
    return refused.value.response["Error"]["Code"]


def test_boto3(s3, bucket):
    data = payload(20 * MIB)
    # In parts, which are downloaded at the same time.
    s3.upload_fileobj(io.BytesIO(data), bucket, "large", ExtraArgs=sse_c(KEY))
    received = io.BytesIO()
    s3.download_fileobj(bucket, "large", received, ExtraArgs=sse_c(KEY))
    assert received.getvalue() == data
    s3.copy(
        {"Bucket": bucket, "Key": "large"}, bucket, "copy", SourceClient=s3,
        ExtraArgs=sse_c(OTHER_KEY) | sse_c(KEY, "CopySource"),
    )  # fmt: skip
    assert s3.get_object(Bucket=bucket, Key="copy", Range="bytes=9000000-9000009", **sse_c(OTHER_KEY))["Body"].read() == data[9000000:9000010]
    assert code(s3.get_object, Bucket=bucket, Key="copy", **sse_c(KEY)) == "AccessDenied"
    assert code(s3.get_object, Bucket=bucket, Key="copy") == "InvalidRequest"


def test_the_page_restores_a_version_without_its_key(https_server):
    binary = Path(os.environ["ONGGI_BIN"])
    user, s3 = sign_up(binary, https_server, "restorer"), s3_of(binary, https_server, "restorer")
    s3.create_bucket(Bucket="restored")
    s3.put_bucket_versioning(Bucket="restored", VersioningConfiguration={"Status": "Enabled"})
    version = s3.put_object(Bucket="restored", Key="k", Body=b"jar", **sse_c(KEY))["VersionId"]
    s3.put_object(Bucket="restored", Key="k")
    page = requests.Session()
    page.trust_env, page.verify = False, str(https_server.endpoint.ca_file)
    page.headers["X-Onggi-Csrf"] = page.post(f"{https_server.web}/console/session", json={"user": user.name, "password": PASSWORD}).json()["csrf"]
    page.post(f"{https_server.web}/account/buckets/restored/restore", json={"key": "k", "version": version}).raise_for_status()
    assert s3.get_object(Bucket="restored", Key="k", **sse_c(KEY))["Body"].read() == b"jar"


def test_aws_cli(run, endpoint, bucket, tmp_path):
    def aws(*arguments):
        return run("aws", "s3", "cp", *arguments, **endpoint.trust("AWS_CA_BUNDLE"))

    (tmp_path / "key").write_bytes(KEY)
    (tmp_path / "backup").write_bytes(payload(9 * MIB))
    with_key = ["--sse-c", "AES256", "--sse-c-key", f"fileb://{tmp_path / 'key'}"]
    aws(tmp_path / "backup", f"s3://{bucket}/", *with_key)
    aws(f"s3://{bucket}/backup", tmp_path / "restored", *with_key)
    assert (tmp_path / "restored").read_bytes() == payload(9 * MIB)


def test_plain_http(http_server, bucket, s3):
    """boto3 sends the key over plain HTTP, too, if nobody stops it."""
    plain = http_server.endpoint.boto3()
    plain.create_bucket(Bucket=f"{bucket}-plain")
    assert code(plain.put_object, Bucket=f"{bucket}-plain", Key="a", Body=b"a", **sse_c(KEY)) == "InvalidArgument"
