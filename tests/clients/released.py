"""Records what a release stores, for `test_released.py`: released.py BINARY tests/released/VERSION/shards.

Owns: what is stored, on six disks of a machine that is then killed, and what clients are asked to see of it.
"""

import hashlib
import json
import sys
import tarfile
import tempfile
import time
from pathlib import Path
from types import SimpleNamespace

from botocore.exceptions import ClientError

from cluster import MOVE_SECONDS_MAX, Member
from drive_pair import Drive
from drive_user import sign_in, sign_up
from endpoint import Endpoint
from payload import KIB, MIB, payload

ROOT_KEY = {"access_key": "TESTACCESSKEY000001", "secret_key": "testsecrettestsecrettestsecret0001"}
SETTINGS = {
    "get_bucket_versioning": "Status",
    "get_bucket_policy": "Policy",
    "get_bucket_tagging": "TagSet",
    "get_bucket_cors": "CORSRules",
    "get_bucket_lifecycle_configuration": "Rules",
    "get_object_lock_configuration": "ObjectLockConfiguration",
}
SETTINGS_SINCE_0_2 = {
    "get_bucket_acl": "Grants",
    "get_bucket_encryption": "ServerSideEncryptionConfiguration",
    "get_bucket_website": "IndexDocument",
    "get_bucket_logging": "LoggingEnabled",
    "get_bucket_ownership_controls": "OwnershipControls",
}
OWN_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": b"0123456789abcdef" * 2}


def record(binary, target):
    with tempfile.TemporaryDirectory() as scratch:
        machine = machine_in(binary, Path(scratch))
        machine.start()
        try:
            deadline = time.monotonic() + MOVE_SECONDS_MAX
            while "shards" not in (safety := machine.admin("status")["safety"])["code"] or safety["disks_may_fail"] < 1:
                assert time.monotonic() < deadline, safety
                time.sleep(0.5)
            keys = fill(machine)
            found = look_everywhere(machine, keys)
        finally:
            machine.kill()
        target.mkdir(parents=True)
        (target / "found.json").write_text(json.dumps({"keys": keys, "found": found}, sort_keys=True) + "\n")
        with tarfile.open(target / "killed.tar.xz", "w:xz") as packed:
            for disk in [machine.data_dir, *machine.more_data_dirs]:
                packed.add(disk, disk.name)


def machine_in(binary, folder):
    machine = Member(binary, folder, tuple(ROOT_KEY.values()))
    machine.data_dir, *machine.more_data_dirs = [folder / f"disk{number}" for number in range(1, 7)]
    # The data is opened years later.
    machine.settings = ["drive.trash_retention=36500d", "drive.revision_retention=36500d"]
    return machine


def server_of(machine):
    endpoint = Endpoint(f"http://127.0.0.1:{machine.s3_port}", **ROOT_KEY, ca_file=machine.data_dir / "tls/ca.pem")
    return SimpleNamespace(web=f"https://127.0.0.1:{machine.web_port}", data_dir=machine.data_dir, endpoint=endpoint)


def client(machine, key, service="s3"):
    made = Endpoint(f"http://127.0.0.1:{machine.s3_port}", *key).boto3(service)
    # As a load balancer says it. Keys of clients are refused without TLS.
    made.meta.events.register("before-send", lambda request, **_: request.headers.update({"X-Forwarded-Proto": "https"}))
    return made


def body(size, seed):
    """Returns bytes that pack well, and whose shards all differ."""
    return b"".join(bytes([(seed + 7 * number) % 251]) * 9001 for number in range(size // 9001 + 1))[:size]


def noise(size):
    """Returns bytes that the server cannot compress, because they repeat only after more than a block. xz packs them well."""
    period = payload(65 * KIB + 1)
    return (period * (size // len(period) + 1))[:size]


def fill(machine):
    """Returns the access keys that it made."""
    ann, _ = (sign_up(machine.binary, server_of(machine), name) for name in ("ann", "ben"))
    key = machine.admin("key", "create", "ann")
    keys = {"ann": [key["access_key"], key["secret_key"]]}
    machine.admin("encryption-key", "create", "payroll")
    s3, iam = client(machine, keys["ann"]), client(machine, keys["ann"], "iam")

    for bucket in ("jars", "logs", "site"):
        s3.create_bucket(Bucket=bucket, ObjectOwnership="ObjectWriter", ObjectLockEnabledForBucket=bucket == "jars")
    for seed, size in enumerate([0, 100, 40 * KIB, 300 * KIB, 5 * MIB + 1]):
        s3.put_object(Bucket="jars", Key="versions", Body=body(size, seed), Tagging=f"size={size}", Metadata={"a": "b"})
    s3.copy_object(Bucket="jars", Key="copy", CopySource="jars/versions")
    s3.delete_object(Bucket="jars", Key="versions")
    s3.put_object(Bucket="jars", Key="held", Body=b"x", ObjectLockLegalHoldStatus="ON")
    for key in ("parts", "unfinished"):
        upload = {"Bucket": "jars", "Key": key, "UploadId": s3.create_multipart_upload(Bucket="jars", Key=key)["UploadId"]}
        parts = [
            {"PartNumber": number, "ETag": s3.upload_part(**upload, PartNumber=number, Body=body(size, number))["ETag"]}
            for number, size in [(1, 5 * MIB), (2, 1000)]
        ]
        if key == "parts":
            s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    s3.put_object(Bucket="jars", Key="uncompressed", Body=noise(5 * MIB + 1))
    s3.put_object(Bucket="jars", Key="plain prefix", Body=noise(2 * MIB) + body(3 * MIB, 8))
    s3.put_object(Bucket="jars", Key="encrypted shards", Body=body(192 * KIB, 9), ServerSideEncryption="AES256")
    for version in (1, 2):
        s3.put_object(Bucket="jars", Key=f"named {version}", Body=b"pay", ServerSideEncryption="aws:kms", SSEKMSKeyId="payroll")
        machine.admin("encryption-key", "rotate", "payroll")
    s3.put_object(Bucket="logs", Key="own key", Body=b"mine", **OWN_KEY)

    default = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
    s3.put_bucket_encryption(Bucket="site", ServerSideEncryptionConfiguration={"Rules": [default]})
    s3.put_bucket_website(Bucket="site", WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})
    s3.put_bucket_acl(Bucket="site", ACL="public-read")
    s3.put_object(Bucket="site", Key="index.html", Body=b"<p>", ContentType="text/html", ACL="public-read")
    s3.put_bucket_logging(Bucket="site", BucketLoggingStatus={"LoggingEnabled": {"TargetBucket": "logs", "TargetPrefix": "s/"}})

    reads = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::jars/c*"}]}
    iam.create_user(UserName="deploy")
    iam.create_group(GroupName="readers")
    iam.add_user_to_group(GroupName="readers", UserName="deploy")
    policy = iam.create_policy(PolicyName="reads", PolicyDocument=json.dumps(reads))["Policy"]
    iam.attach_group_policy(GroupName="readers", PolicyArn=policy["Arn"])
    key = iam.create_access_key(UserName="deploy")["AccessKey"]
    keys["deploy"] = [key["AccessKeyId"], key["SecretAccessKey"]]

    drive = Drive(ann)
    for seed, (path, size) in enumerate([("/trip/notes", 10), ("/trip/notes", MIB), ("/single", 5), ("/gone", 300 * KIB)]):
        drive.put(path, body(size, seed))
    drive.call("delete", path="/gone")
    drive.call("star", path="/trip", starred=True)
    for path in ("/trip", "/single"):
        post(drive, "members/set", path=path, user="ben")

    for command in ("team create sales", "team add sales ben", "space create market", "space add market sales --team"):
        machine.admin(*command.split())
    machine.admin("space", "add", "market", "ann", "--role", "manager")
    for seed, size in enumerate([100, 300 * KIB]):
        s3.put_object(Bucket="market--drive", Key="plans/budget", Body=body(size, seed))
    return keys


def post(drive, route, **asked):
    answer = drive.session.post(f"{drive.url}/{route}", json=asked, timeout=60)
    assert answer.ok, answer.text
    return answer.json()


def extract(archive: Path, target: Path) -> None:
    with tarfile.open(archive) as packed:
        # The Python of Debian 12 has no filters.
        packed.extraction_filter = getattr(tarfile, "data_filter", None)
        packed.extractall(target)


def look_everywhere(machine, keys):
    s3, limited = client(machine, keys["ann"]), client(machine, keys["deploy"])
    ann, ben = (Drive(sign_in(server_of(machine), name)) for name in ("ann", "ben"))
    spaces = [f"{space['name']}--drive" for space in machine.admin("space", "list")["spaces"]]
    return {
        # Access logs come into the other bucket.
        "buckets": {bucket: look_into(s3, bucket) for bucket in ("jars", "site", "ann--drive", *spaces)},
        "settings": {call: setting(getattr(s3, call), "site", member) for call, member in SETTINGS_SINCE_0_2.items()},
        "grants": s3.get_object_acl(Bucket="site", Key="index.html")["Grants"],
        "own key": s3.get_object(Bucket="logs", Key="own key", **OWN_KEY)["Body"].read().decode(),
        "limited": {key: setting(limited.head_object, "jars", "ETag", Key=key) for key in ("copy", "parts")},
        "files": ann.tree(),
        "starred": [entry["path"] for entry in ann.call("list_starred")["entries"]],
        "trash": [item["path"] for item in ann.call("list_trash")["items"]],
        "shared": [[each["name"], each["role"]] for kind in ("folders", "files") for each in post(ben, "shared/list")[kind]],
    }


def look(s3):
    return {bucket["Name"]: look_into(s3, bucket["Name"]) for bucket in s3.list_buckets()["Buckets"]}


def look_into(s3, bucket):
    found = {call: setting(getattr(s3, call), bucket, member) for call, member in SETTINGS.items()}
    for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket):
        for marker in page.get("DeleteMarkers", []):
            found[f"{marker['Key']}?{marker['VersionId']}"] = ["deleted", marker["IsLatest"], marker["LastModified"].isoformat()]
        for version in page.get("Versions", []):
            place = {"Bucket": bucket, "Key": version["Key"], "VersionId": version["VersionId"]}
            got = s3.get_object(**place)
            found[f"{version['Key']}?{version['VersionId']}"] = [
                hashlib.sha256(got["Body"].read()).hexdigest(),
                version["IsLatest"],
                version["LastModified"].isoformat(),
                version["ETag"],
                got["ContentType"],
                got["Metadata"],
                got.get("ObjectLockLegalHoldStatus"),
                s3.get_object_tagging(**place)["TagSet"],
            ]
    for upload in s3.list_multipart_uploads(Bucket=bucket).get("Uploads", []):
        parts = s3.list_parts(Bucket=bucket, Key=upload["Key"], UploadId=upload["UploadId"])["Parts"]
        found[f"upload of {upload['Key']}"] = [[part["PartNumber"], part["ETag"], part["Size"]] for part in parts]
    return found


def setting(call, bucket, member, **more):
    try:
        return call(Bucket=bucket, **more).get(member)
    except ClientError as error:
        return error.response["Error"]["Code"]


if __name__ == "__main__":
    record(Path(sys.argv[1]).resolve(), Path(sys.argv[2]))
