"""Applications that need ACLs or encryption, by their own programs and libraries."""

import json
import os
from pathlib import Path

import pytest

from drive_user import administer
from payload import MIB, payload

DJANGO = """
import sys, django
from django.conf import settings
options = {"bucket_name": sys.argv[1], "default_acl": "public-read", "querystring_auth": False,
           "object_parameters": {"ServerSideEncryption": "AES256"}}
settings.configure(STORAGES={"default": {"BACKEND": "storages.backends.s3.S3Storage", "OPTIONS": options}})
from django.core.files.storage import default_storage
print(default_storage.url(default_storage.save("media/a picture.jpg", open("upload", "rb"))))
"""
AWS_SDK_RUBY = """
require "aws-sdk-s3"
object = Aws::S3::Object.new(ARGV[0], "media/a picture.jpg", endpoint: ENV["AWS_ENDPOINT_URL"], force_path_style: true)
object.upload_file("upload", acl: "public-read", server_side_encryption: "AES256", multipart_threshold: 5 << 20)
puts object.public_url
"""
FOG = """
require "fog/aws"
storage = Fog::Storage.new(provider: "AWS", endpoint: ENV["AWS_ENDPOINT_URL"], path_style: true,
                           aws_access_key_id: ENV["AWS_ACCESS_KEY_ID"], aws_secret_access_key: ENV["AWS_SECRET_ACCESS_KEY"])
files = storage.directories.new(key: ARGV[0]).files
puts files.create(key: "media/a picture.jpg", body: File.open("upload"), public: true, encryption: "AES256").public_url
"""
UPLOADS = {"django-storages": ["python", "-c", DJANGO], "aws-sdk-ruby": ["ruby", "-e", AWS_SDK_RUBY], "fog-aws": ["ruby", "-e", FOG]}


@pytest.mark.http_and_https
@pytest.mark.parametrize("library", UPLOADS)
def test_an_upload_is_published(run, endpoint, bucket, fetch, library, tmp_path):
    (tmp_path / "upload").write_bytes(payload(9 * MIB))
    status, body, headers = fetch(run(*UPLOADS[library], bucket, **endpoint.trust("AWS_CA_BUNDLE"), **endpoint.trust("SSL_CERT_FILE")).strip())
    assert (status, body, headers["x-amz-server-side-encryption"]) == (200, payload(9 * MIB), "AES256")


@pytest.mark.parametrize("key", [None, "state"])
def test_opentofu_keeps_its_state_encrypted(run, endpoint, https_server, s3, bucket, key, tmp_path):
    backend = {"bucket": bucket, "key": "state", "encrypt": True, "use_lockfile": True, "use_path_style": True}
    if key:
        administer(Path(os.environ["ONGGI_BIN"]), https_server, "encryption-key", "create", key)
        backend["kms_key_id"] = f"alias/{key}"
    configuration = {"terraform": {"backend": {"s3": backend}}, "output": {"jar": {"value": "kimchi"}}}
    (tmp_path / "main.tf.json").write_text(json.dumps(configuration))
    for command in (["init"], ["apply", "-auto-approve"], ["output", "jar"]):
        printed = run("tofu", *command, **endpoint.trust("AWS_CA_BUNDLE"))
    assert printed.strip() == '"kimchi"'
    assert s3.head_object(Bucket=bucket, Key="state")["ServerSideEncryption"] == ("aws:kms" if key else "AES256")
