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


@pytest.mark.http_and_https
def test_django_storages_publishes_an_upload(run, endpoint, bucket, fetch, tmp_path):
    (tmp_path / "upload").write_bytes(payload(9 * MIB))
    status, body, headers = fetch(run("python", "-c", DJANGO, bucket, **endpoint.trust("AWS_CA_BUNDLE")).strip())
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
