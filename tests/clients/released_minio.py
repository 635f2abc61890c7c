"""Records a store that a release took over from the real MinIO, for `test_minio_upgrade.py`:
ONGGI_BIN=BINARY released_minio.py tests/released/VERSION/minio. `minio` and `mc` must be on the path.

Owns: what MinIO and the release store, and what clients are asked to see of it.
"""

import json
import os
import shutil
import sys
import tarfile
import tempfile
from pathlib import Path

import requests
from minio import MinioAdmin
from minio.credentials import StaticProvider
from minio.error import MinioAdminException

from minio_start import PASSWORD, USER, MinioStart
from released import setting

SECRET = "a-secret-key"
KEYS = ["writer", "member", "boss", "reader", "empty-key", "inheriting-key", "deputy"]
READING = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::jars/*"]}]}


def record(target):
    with tempfile.TemporaryDirectory() as scratch:
        folder, binary = Path(scratch), os.environ["ONGGI_BIN"]
        program = folder / "minio"
        program.symlink_to(shutil.which("minio"))
        with MinioStart(folder, MINIO_UPDATE="off", MINIO_BROWSER="off") as start:
            fill(start)
            found = {"minio": rights(start)}
        program.unlink()
        program.symlink_to(Path(binary).resolve())
        with MinioStart(folder) as start:
            for key in ("/a", "a", "/only"):
                start.endpoint.boto3().put_object(Bucket="jars", Key=key, Body=key.encode())
            found |= {"release": rights(start), "objects": objects(start)}
        target.mkdir(parents=True)
        (target / "found.json").write_text(json.dumps(found, sort_keys=True) + "\n")
        with tarfile.open(target / "stopped.tar.xz", "w:xz") as packed:
            packed.add(folder / "data", "data")


def admin_of(start, access_key=USER, secret_key=PASSWORD):
    return MinioAdmin(endpoint=start.endpoint.host, credentials=StaticProvider(access_key, secret_key), secure=False)


def fill(start):
    s3, admin = start.endpoint.boto3(), admin_of(start)
    for bucket in ("jars", "public"):
        s3.create_bucket(Bucket=bucket)
        s3.put_object(Bucket=bucket, Key="k", Body=b"clay")
    start.mc("anonymous", "set", "download", "s/public")
    admin.policy_add("reading", policy=READING)
    for user, policy in {"writer": "readwrite", "member": "readwrite", "boss": "consoleAdmin", "reader": "reading"}.items():
        admin.user_add(user, SECRET)
        admin.policy_set(policy, user=user)
    admin.group_add("paused", ["member"])
    admin.policy_set("readonly", group="paused")
    admin.group_disable("paused")
    writer = admin_of(start, "writer", SECRET)
    writer.add_service_account(access_key="empty-key", secret_key=SECRET, policy=READING | {"Statement": []})
    writer.add_service_account(access_key="inheriting-key", secret_key=SECRET)
    admin_of(start, "boss", SECRET).add_service_account(access_key="deputy", secret_key=SECRET)


def rights(start):
    """Returns the names of the requests that each key may make."""
    allowed = {}
    for name in KEYS:
        s3 = start.keys(name, SECRET).boto3()
        calls = {
            "get": (s3.get_object, "jars", {"Key": "k"}),
            "get a version": (s3.get_object, "jars", {"Key": "k", "VersionId": "null"}),
            "miss": (s3.get_object, "jars", {"Key": "none"}),
            "get public": (s3.get_object, "public", {"Key": "k"}),
            "list": (s3.list_objects_v2, "jars", {}),
            "put": (s3.put_object, "public", {"Key": "new"}),
        }
        answers = {call: setting(send, bucket, "", **more) for call, (send, bucket, more) in calls.items()}
        allowed[name] = [call for call, code in answers.items() if code in (None, "NoSuchKey")]
        try:
            admin_of(start, name, SECRET).user_info("writer" if name != "writer" else "boss")
            allowed[name].append("administer")
        except MinioAdminException as error:
            assert "Status: 403" in str(error), error
    paths = ["public/k", "public/k?versionId=null", "public", "public?versions", "jars/k", "jars"]
    allowed["anonymous"] = [path for path in paths if requests.get(f"{start.endpoint.url}/{path}", timeout=60).ok]
    return allowed


def objects(start):
    s3 = start.endpoint.boto3()
    keys = [listed["Key"] for listed in s3.list_objects_v2(Bucket="jars")["Contents"]]
    return {key: s3.get_object(Bucket="jars", Key=key)["Body"].read().decode() for key in keys}


if __name__ == "__main__":
    record(Path(sys.argv[1]))
