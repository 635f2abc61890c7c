"""The clients of the other files, with their default settings, on a store with `s3.etag = "opaque"`."""

import base64
import os
import re
import zlib
from pathlib import Path

import pytest

import test_applications
import test_aws_cli
import test_javascript
import test_minio_py
import test_object_store
import test_rclone
import test_restic
import test_s3cmd
from drive_user import administer, s3_of, sign_up
from payload import MIB, SIZES, md5, payload
from server import Server

aws = test_aws_cli.aws
rclone = test_rclone.rclone
restic = test_restic.restic
s3cmd = test_s3cmd.s3cmd
store = test_object_store.store
http = test_minio_py.http
client = test_minio_py.client

test_django_and_ruby_upload = test_applications.test_an_upload_is_published
test_aws_cli_syncs = test_aws_cli.test_sync_of_a_tree
test_aws_cli_streams_and_moves = test_aws_cli.test_streams_moves_and_links
test_rclone_syncs_and_checks = test_rclone.test_sync_and_check_of_a_tree
test_restic_backs_up_and_restores = test_restic.test_backup_check_restore
test_s3cmd_syncs = test_s3cmd.test_sync_of_a_tree
test_s3cmd_continues_an_upload = test_s3cmd.test_interrupted_multipart_is_continued
test_minio_py_stores_every_size = test_minio_py.test_every_size
test_object_store_loses_no_update = test_object_store.test_compare_and_swap_loses_no_update
test_object_store_uploads_parts = test_object_store.test_an_object_in_parts_comes_back

OPAQUE = re.compile(f'"[0-9a-f]{{20}}{b"opaque".hex()}-[0-9]+"')


def serve(folder, tls):
    binary = Path(os.environ["ONGGI_BIN"])
    server = Server.start(binary, folder, tls, ["s3.etag=opaque"])
    try:
        # The second command waits until the new store has reached its format level.
        administer(binary, server, "bucket", "create", "first", "--owner", "root")
        administer(binary, server, "bucket", "etag", "first", "default")
        yield server
    finally:
        server.stop()


@pytest.fixture(scope="session")
def opaque_http(tmp_path_factory):
    yield from serve(tmp_path_factory.mktemp("opaque-http"), tls=False)


@pytest.fixture(scope="session")
def opaque_https(tmp_path_factory):
    yield from serve(tmp_path_factory.mktemp("opaque-https"), tls=True)


@pytest.fixture(scope="session")
def endpoint(request):
    return request.getfixturevalue(f"opaque_{request.param}").endpoint


@pytest.fixture(scope="session")
def s3(endpoint):
    """Replaces the fixture of all files, which may have cached a client of another server."""
    return endpoint.boto3()


def test_boto3_transfers_and_copies(s3, bucket, tmp_path):
    for size in (1, MIB, 20 * MIB):
        (tmp_path / "source").write_bytes(payload(size))
        s3.upload_file(str(tmp_path / "source"), bucket, "object")
        s3.copy({"Bucket": bucket, "Key": "object"}, bucket, "copy")
        for key in ("object", "copy"):
            assert OPAQUE.fullmatch(s3.head_object(Bucket=bucket, Key=key)["ETag"])
            s3.download_file(bucket, key, str(tmp_path / "back"))
            assert (tmp_path / "back").read_bytes() == payload(size)


def test_the_javascript_sdk(run, endpoint, bucket):
    run("node", test_javascript.SCRIPT, bucket, *SIZES, OPAQUE_ETAGS="1", **endpoint.trust("NODE_EXTRA_CA_CERTS"))


def test_version_2_of_the_java_sdk_gets_an_md5_unless_it_names_an_algorithm(endpoint, bucket):
    java = endpoint.boto3(user_agent="aws-sdk-java/2.20.0 Linux/6.1", request_checksum_calculation="when_required")
    assert java.put_object(Bucket=bucket, Key="k", Body=b"body")["ETag"].strip('"') == md5(b"body")
    crc32 = base64.b64encode(zlib.crc32(b"body").to_bytes(4, "big")).decode()
    assert java.put_object(Bucket=bucket, Key="k", Body=b"body", ChecksumCRC32=crc32)["ETag"].strip('"') == md5(b"body")
    assert OPAQUE.fullmatch(java.put_object(Bucket=bucket, Key="k", Body=b"body", ChecksumAlgorithm="CRC32")["ETag"])


def test_files_of_a_drive_get_an_md5(opaque_https):
    binary = Path(os.environ["ONGGI_BIN"])
    sign_up(binary, opaque_https, "ana")
    ana = s3_of(binary, opaque_https, "ana")
    ana.create_bucket(Bucket="ana--drive")
    assert ana.put_object(Bucket="ana--drive", Key="file", Body=b"body")["ETag"].strip('"') == md5(b"body")
