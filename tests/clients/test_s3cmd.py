"""s3cmd: put, get, sync, multipart and signed URLs. It has no default endpoint, so a configuration file sets it."""

import pytest

from divided_buckets import divide
from payload import MIB, describe_tree, payload


@pytest.fixture
def s3cmd(run, endpoint, tmp_path):
    config = tmp_path / "s3cfg"
    settings = {
        "access_key": endpoint.access_key,
        "secret_key": endpoint.secret_key,
        "host_base": endpoint.host,
        "host_bucket": endpoint.host,
        "use_https": endpoint.secure,
        "signurl_use_https": endpoint.secure,
    }
    if endpoint.ca_file:
        settings["ca_certs_file"] = endpoint.ca_file
    config.write_text("[default]\n" + "".join(f"{name} = {value}\n" for name, value in settings.items()))
    return lambda *arguments, **options: run("s3cmd", "--config", config, "--no-progress", *arguments, **options)


def test_sync_of_a_tree(s3cmd, s3, bucket, tree, tmp_path):
    s3cmd("sync", f"{tree}/", f"s3://{bucket}/tree/")
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket)
    stored = {entry["Key"].removeprefix("tree/") for page in pages for entry in page["Contents"]}
    assert stored == set(describe_tree(tree))
    assert "upload:" not in s3cmd("sync", f"{tree}/", f"s3://{bucket}/tree/")
    (tmp_path / "back").mkdir()
    s3cmd("sync", f"s3://{bucket}/tree/", f"{tmp_path / 'back'}/")
    assert describe_tree(tmp_path / "back") == describe_tree(tree)
    s3cmd("del", "--recursive", f"s3://{bucket}/tree/")
    assert s3cmd("ls", f"s3://{bucket}/tree/") == ""


def test_interrupted_multipart_is_continued(s3cmd, s3, bucket, tmp_path):
    """`--upload-id` asks ListParts for the existing parts and sends the others."""
    data = payload(33 * MIB)
    (tmp_path / "source").write_bytes(data)
    upload = s3.create_multipart_upload(Bucket=bucket, Key="resumed")["UploadId"]
    s3.upload_part(Bucket=bucket, Key="resumed", UploadId=upload, PartNumber=1, Body=data[: 15 * MIB])
    assert upload in s3cmd("multipart", f"s3://{bucket}")
    said = s3cmd("put", "--upload-id", upload, tmp_path / "source", f"s3://{bucket}/resumed")
    assert s3.get_object(Bucket=bucket, Key="resumed")["Body"].read() == data, said
    assert "Uploads" not in s3.list_multipart_uploads(Bucket=bucket)


def test_copy_move_and_sign(s3cmd, endpoint, fetch, s3, bucket, tmp_path):
    (tmp_path / "source").write_bytes(b"jar")
    name = f"{bucket}-made"
    s3cmd("mb", f"s3://{name}")
    divide(endpoint.url, name)
    s3cmd("put", tmp_path / "source", f"s3://{name}/first")
    s3cmd("cp", f"s3://{name}/first", f"s3://{name}/second")
    s3cmd("mv", f"s3://{name}/second", f"s3://{name}/third")
    s3cmd("modify", "--add-header=Content-Type:text/x-jar", f"s3://{name}/third")
    assert s3.head_object(Bucket=name, Key="third")["ContentType"] == "text/x-jar"
    assert [entry["Key"] for entry in s3.list_objects_v2(Bucket=name)["Contents"]] == ["first", "third"]
    url = s3cmd("signurl", f"s3://{name}/third", "+600").strip()
    assert fetch(url)[:2] == (200, b"jar")
    s3cmd("rb", "--recursive", f"s3://{name}")
    assert name not in s3cmd("ls")
