"""MinIO's own clients use its extensions of S3: tags in listings, and snowball uploads."""

import io

import pytest
from minio import Minio
from minio.commonconfig import SnowballObject

from minio_start import PASSWORD, USER, MinioStart


@pytest.fixture(scope="module")
def minio(tmp_path_factory):
    with MinioStart(tmp_path_factory.mktemp("requests")) as started:
        yield started


def test_mc_finds_and_mirrors_tags(minio):
    s3 = minio.endpoint.boto3()
    minio.mc("mb", "s/tagged", "s/mirrored")
    s3.put_object(Bucket="tagged", Key="glazed", Body=b"a", Tagging="glaze=ash")
    s3.put_object(Bucket="tagged", Key="plain", Body=b"b")
    assert minio.mc("find", "s/tagged", "--tags", "glaze=ash").split() == ["s/tagged/glazed"]
    # Within one alias, `mc` would have the server copy the objects.
    minio.mc("alias", "set", "other", minio.endpoint.url, USER, PASSWORD)
    minio.mc("mirror", "--preserve", "s/tagged", "other/mirrored")
    assert s3.get_object_tagging(Bucket="mirrored", Key="glazed")["TagSet"] == [{"Key": "glaze", "Value": "ash"}]


@pytest.mark.parametrize("is_compressed", [False, True])
def test_a_snowball_upload_stores_its_entries(minio, is_compressed):
    client = Minio(minio.endpoint.host, access_key=USER, secret_key=PASSWORD, secure=False)
    bucket = "compressed" if is_compressed else "plain"
    client.make_bucket(bucket)
    bodies = {"a": b"clay", "folder/b": bytes(100_000)}
    entries = [SnowballObject(key, data=io.BytesIO(body), length=len(body)) for key, body in bodies.items()]
    client.upload_snowball_objects(bucket, entries, compression=is_compressed)
    s3 = minio.endpoint.boto3()
    keys = [listed["Key"] for listed in s3.list_objects_v2(Bucket=bucket)["Contents"]]
    assert {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys} == bodies
