"""Named keys (SSE-KMS) with boto3: under the master key, under a real Vault, and between regions."""

import base64
import itertools
import json
import os
import subprocess
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path

import pytest
import requests

from drive_user import administer, endpoint_of
from payload import MIB, payload
from server import Server, free_ports
from test_encryption import KEY, sse_c
from test_iam import code_of
from test_iam_limits import EVERYTHING, enable_versioning, iam_user, policy
from test_replication import copy_of, wait_until

BINARY = Path(os.environ.get("ONGGI_BIN", ""))
NUMBERS = itertools.count()


def manage(server, *command):
    return json.loads(administer(BINARY, server, "--json", "encryption-key", *command))


def refusal(server, *command):
    with pytest.raises(subprocess.CalledProcessError) as refused:
        manage(server, *command)
    return refused.value.stderr


def under(key):
    return {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": key}


def key_of(answer):
    """Returns the name of the key in a reply, or else the kind of encryption."""
    return answer.get("SSEKMSKeyId", "").removeprefix("arn:aws:kms:::key/") or answer.get("ServerSideEncryption")


def set_default(s3, bucket, key, **more):
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": key}, **more}
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
    return rule


def read(s3, bucket, key, **more):
    answer = s3.get_object(Bucket=bucket, Key=key, **more)
    return answer["Body"].read(), key_of(answer)


def replicate(s3, bucket, arn):
    rule = {"Status": "Enabled", "Prefix": "", "Destination": {"Bucket": arn}}
    s3.put_bucket_replication(Bucket=bucket, ReplicationConfiguration={"Role": "arn:aws:iam::000000000001:role/any", "Rules": [rule]})


@pytest.fixture
def new_key(https_server):
    return lambda *options: manage(https_server, "create", f"key-{next(NUMBERS)}", *options)["name"]


def test_every_way_to_write_and_read(s3, bucket, new_key, tmp_path):
    key = new_key()
    for size in (0, 100, 9 * MIB):
        assert key_of(s3.put_object(Bucket=bucket, Key="k", Body=payload(size), **under(f"alias/{key}"))) == key
        assert read(s3, bucket, "k") == (payload(size), key)
    (tmp_path / "parts").write_bytes(payload(17 * MIB))
    s3.upload_file(str(tmp_path / "parts"), bucket, "parts", ExtraArgs=under(key))
    assert read(s3, bucket, "parts", Range="bytes=8000000-8999999") == (payload(17 * MIB)[8000000:9000000], key)
    context = base64.b64encode(b'{"team": "kiln"}').decode()
    put = s3.put_object(Bucket=bucket, Key="c", Body=b"jar", ServerSideEncryption="aws:kms", SSEKMSEncryptionContext=context)
    assert (put["SSEKMSEncryptionContext"], read(s3, bucket, "c")) == (context, (b"jar", "default"))
    for wrong, code in [
        (under("missing"), "KMS.NotFoundException"),
        ({"SSEKMSKeyId": key}, "InvalidArgument"),
        (under(key) | {"SSEKMSEncryptionContext": "WzFd"}, "InvalidArgument"),
        (under(key) | sse_c(KEY), "InvalidArgument"),
    ]:
        assert code_of(s3.put_object, Bucket=bucket, Key="k", **wrong) == code


def test_copies_between_all_kinds(s3, bucket, new_key):
    one, two, data = new_key(), new_key(), payload(200_000)
    kinds = {None: {}, "AES256": {"ServerSideEncryption": "AES256"}, one: under(one), two: under(two), "own": sse_c(KEY)}
    for (source, written), (target, asked) in itertools.product(kinds.items(), repeat=2):
        s3.put_object(Bucket=bucket, Key="source", Body=data, **written)
        copied = {"CopySource": f"{bucket}/source", **(sse_c(KEY, "CopySource") if source == "own" else {})}
        own = asked if target == "own" else {}
        s3.copy_object(Bucket=bucket, Key="copy", **copied, **asked)
        kept = "AES256" if source == "own" else source
        assert read(s3, bucket, "copy", **own) == (data, None if own else target or kept), (source, target)
        upload = {"Bucket": bucket, "Key": "parts", "UploadId": s3.create_multipart_upload(Bucket=bucket, Key="parts", **asked)["UploadId"]}
        part = s3.upload_part_copy(**upload, **copied, **own, PartNumber=1, CopySourceRange="bytes=70000-150000")["CopyPartResult"]
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]})
        assert read(s3, bucket, "parts", **own) == (data[70000:150001], None if own else target), (source, target)


def test_the_life_of_a_key(https_server, s3, bucket, new_key):
    key, other = new_key(), new_key()
    rule = set_default(s3, bucket, f"arn:aws:kms:{key}", BucketKeyEnabled=True, BlockedEncryptionTypes={"EncryptionType": ["SSE-C"]})
    assert s3.get_bucket_encryption(Bucket=bucket)["ServerSideEncryptionConfiguration"]["Rules"] == [rule]
    assert code_of(s3.put_object, Bucket=bucket, Key="k", **sse_c(KEY)) == "AccessDenied"
    assert code_of(set_default, s3=s3, bucket=bucket, key="missing") == "KMS.NotFoundException"
    s3.put_object(Bucket=bucket, Key="old", Body=b"old")
    assert manage(https_server, "rotate", key)["versions"] == 2
    s3.put_object(Bucket=bucket, Key="new", Body=b"new")
    s3.copy_object(Bucket=bucket, Key="moved", CopySource=f"{bucket}/old", **under(other))
    assert "disable it first" in refusal(https_server, "delete", key)

    upload = {"Bucket": bucket, "Key": "parts", "UploadId": s3.create_multipart_upload(Bucket=bucket, Key="parts")["UploadId"]}
    parts = {"Parts": [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1)["ETag"]}]}
    manage(https_server, "disable", key)
    assert code_of(s3.complete_multipart_upload, **upload, MultipartUpload=parts) == "KMS.DisabledException"
    assert [code_of(call, Bucket=bucket, Key="old") for call in (s3.get_object, s3.put_object)] == ["KMS.DisabledException"] * 2
    manage(https_server, "enable", key)
    assert [read(s3, bucket, name) for name in ("old", "new")] == [(b"old", key), (b"new", key)]

    for command in ("disable", "delete", "create"):
        manage(https_server, command, key)
    assert code_of(s3.get_object, Bucket=bucket, Key="old") == "KMS.NotFoundException", "another key of the same name"
    assert read(s3, bucket, "moved") == (b"old", other)


FAR_AHEAD = datetime(2100, 1, 1, tzinfo=UTC)


def test_a_key_stays_while_a_locked_version_needs_it(https_server, new_key):
    administer(BINARY, https_server, "user", "create", "archivist")
    s3, key, other = endpoint_of(BINARY, https_server, "archivist").boto3(), new_key(), new_key()
    s3.create_bucket(Bucket="archive", ObjectLockEnabledForBucket=True)
    ledger = {"Bucket": "archive", "Key": "ledger"}
    s3.put_object(Bucket="archive", Key="deed", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=FAR_AHEAD, **under(other))
    put = s3.put_object(**ledger, Body=b"jar", ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=FAR_AHEAD, **under(key))
    s3.delete_object(**ledger)
    ledger["VersionId"] = put["VersionId"]
    for name in (key, other):
        manage(https_server, "disable", name)

    def why_kept(name):
        return json.loads(refusal(https_server, "delete", name))["error"]["message"]

    assert '"deed" in the bucket `archive`' in why_kept(other)
    obstacle = f'version {put["VersionId"]} of the object "ledger" in the bucket `archive`'
    assert obstacle in why_kept(key)

    s3.put_object_legal_hold(**ledger, LegalHold={"Status": "ON"})
    s3.put_object_retention(**ledger, Retention={}, BypassGovernanceRetention=True)
    assert obstacle in why_kept(key), "a hold can be placed while the key is disabled"
    manage(https_server, "enable", key)
    assert s3.get_object(**ledger)["Body"].read() == b"jar"

    s3.put_object_legal_hold(**ledger, LegalHold={"Status": "OFF"})
    for command in ("disable", "delete"):
        manage(https_server, command, key)


def test_nothing_is_locked_after_its_key_was_deleted(https_server, s3, bucket, new_key):
    key, lost = new_key(), {"Bucket": bucket, "Key": "lost"}
    enable_versioning(s3, bucket)
    s3.put_object(**lost, Body=b"jar", **under(key))
    upload = {**lost, "UploadId": s3.create_multipart_upload(**lost, **under(key))["UploadId"]}
    parts = {"Parts": [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1)["ETag"]}]}
    rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}
    s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})
    for command in ("disable", "delete", "create"):
        manage(https_server, command, key)
    for call, parameters in [
        (s3.put_object_legal_hold, {**lost, "LegalHold": {"Status": "ON"}}),
        (s3.put_object_retention, {**lost, "Retention": {"Mode": "COMPLIANCE", "RetainUntilDate": FAR_AHEAD}}),
        (s3.complete_multipart_upload, {**upload, "MultipartUpload": parts}),
        (s3.rename_object, {"Bucket": bucket, "Key": "renamed", "RenameSource": f"/{bucket}/lost"}),
    ]:
        assert code_of(call, **parameters) == "KMS.NotFoundException", call
    s3.put_object_legal_hold(**lost, LegalHold={"Status": "OFF"})
    (version,) = s3.list_object_versions(Bucket=bucket)["Versions"]
    s3.delete_object(**lost, VersionId=version["VersionId"])


def test_who_may_use_a_key(https_server, endpoint, s3, bucket, new_key, fetch):
    administer(BINARY, https_server, "user", "create", "keyholder")
    key, theirs = new_key(), new_key("--user", "keyholder")
    assert code_of(s3.put_object, Bucket=bucket, Key="k", **under(theirs)) == "KMS.NotFoundException"
    holder = endpoint_of(BINARY, https_server, "keyholder").boto3()
    holder.create_bucket(Bucket="keyholder")
    holder.put_object(Bucket="keyholder", Key="k", **under(theirs))

    set_default(s3, bucket, key)
    s3.put_object(Bucket=bucket, Key="k", Body=b"jar", ACL="public-read")
    assert fetch(f"{endpoint.url}/{bucket}/k")[0] == 403
    upload = s3.create_multipart_upload(Bucket=bucket, Key="k")["UploadId"]
    with iam_user(endpoint, EVERYTHING) as limited:
        for call, more in [
            (limited.get_object, {}),
            (limited.get_object_attributes, {"ObjectAttributes": ["ETag"]}),
            (limited.put_object, {}),
            (limited.create_multipart_upload, {}),
            (limited.upload_part, {"UploadId": upload, "PartNumber": 1}),
            (limited.copy_object, {"CopySource": f"{bucket}/k", "ServerSideEncryption": "AES256"}),
        ]:
            assert code_of(call, Bucket=bucket, Key="k", **more) == "AccessDenied", call
        limited.put_object(Bucket=bucket, Key="usual", ServerSideEncryption="aws:kms")
    reading = {"Effect": "Allow", "Action": ["kms:Decrypt", "kms:DescribeKey"], "Resource": f"arn:aws:kms:us-east-1:000000000001:key/{key}"}
    with iam_user(endpoint, EVERYTHING, reading) as limited:
        assert read(limited, bucket, "k") == (b"jar", key)
        assert code_of(limited.put_object, Bucket=bucket, Key="k") == "AccessDenied"


def test_a_policy_demands_one_key(s3, bucket, new_key, tmp_path):
    key, other = new_key(), new_key()
    condition = {"ArnNotEquals": {"s3:x-amz-server-side-encryption-aws-kms-key-id": f"arn:aws:kms:::key/{key}"}}
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{bucket}/*", "Condition": condition}
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(deny))
    (tmp_path / "parts").write_bytes(payload(9 * MIB))
    s3.upload_file(str(tmp_path / "parts"), bucket, "parts", ExtraArgs=under(f"alias/{key}"))
    assert code_of(s3.put_object, Bucket=bucket, Key="k", **under(other)) == "AccessDenied"


def test_a_replica_in_the_cluster_keeps_the_key(s3, bucket, new_key):
    key, there = new_key(), f"{bucket}-there"
    s3.create_bucket(Bucket=there)
    for name in (bucket, there):
        enable_versioning(s3, name)
    replicate(s3, bucket, f"arn:aws:s3:::{there}")
    s3.put_object(Bucket=bucket, Key="k", Body=b"jar", **under(key))
    copy_of(s3, bucket, there, "k")
    assert read(s3, there, "k") == (b"jar", key)


def start(stack, folder, *settings, master_key=""):
    folder.mkdir()
    server = Server.start(BINARY, folder, tls=True, settings=settings, master_key=master_key)
    stack.callback(server.stop)
    return server


def test_another_region_uses_its_own_key_and_no_disk_has_the_bytes(tmp_path):
    canary = b"a canary in the jar. "
    bodies = {"inline": canary * 10, "chunk": canary * 10_000, "pieces": canary * 900_000}
    with ExitStack() as stack:
        berlin, paris = (start(stack, tmp_path / name, "regions.allowed_networks=127.0.0.0/8") for name in ("berlin", "paris"))
        token = json.loads(administer(BINARY, berlin, "--json", "region", "token", "create"))["token"]
        administer(BINARY, paris, "region", "add", "berlin", berlin.web, "--as", "paris", "--reachable-at", paris.web, "--token", token)
        here, there = berlin.endpoint.boto3(), paris.endpoint.boto3()
        for server, s3, key in [(berlin, here, "spree"), (paris, there, "seine")]:
            manage(server, "create", key)
            s3.create_bucket(Bucket="jars")
            enable_versioning(s3, "jars")
            set_default(s3, "jars", key)
        replicate(here, "jars", "arn:aws:s3:paris::jars")
        for name, body in bodies.items():
            here.put_object(Bucket="jars", Key=name, Body=body)
        (tmp_path / "parts").write_bytes(bodies["pieces"])
        here.upload_file(str(tmp_path / "parts"), "jars", "parts")
        wait_until("all have arrived", lambda: there.list_objects_v2(Bucket="jars")["KeyCount"] == 4)
        paris.restart()
        for name, body in (bodies | {"parts": bodies["pieces"]}).items():
            assert read(there, "jars", name) == (body, "seine"), name
    files = [path for name in ("berlin", "paris") for path in (tmp_path / name).rglob("*") if path.is_file()]
    assert len(files) > 10
    assert [path for path in files if canary in path.read_bytes()] == []


def start_vault(stack, folder):
    """Returns its address, and a function that posts to it as its operator."""
    url = f"http://127.0.0.1:{free_ports(1)[0]}"
    command = ["vault", "server", "-dev", "-dev-no-store-token", "-dev-root-token-id=root", f"-dev-listen-address={url.removeprefix('http://')}"]
    output = stack.enter_context((folder / "vault.log").open("w"))
    process = stack.enter_context(subprocess.Popen(command, stdout=output, stderr=output))
    stack.callback(process.kill)
    wait_until("Vault has started", lambda: "Root Token" in (folder / "vault.log").read_text())

    def post(path, **body):
        answer = requests.post(f"{url}/v1/{path}", json=body, headers={"X-Vault-Token": "root"}, timeout=60)
        assert answer.ok, answer.text
        return answer

    return url, post


def test_vault(tmp_path):
    with ExitStack() as stack:
        url, vault = start_vault(stack, tmp_path)
        # As in the manual.
        vault("sys/mounts/transit", type="transit")
        vault("transit/keys/onggi")
        rights = "\n".join(f'path "transit/{action}/onggi" {{ capabilities = ["update"] }}' for action in ("encrypt", "decrypt"))
        vault("sys/policies/acl/onggi", policy=rights)
        token_file = tmp_path / "token"

        def renew_token():
            token_file.write_text(vault("auth/token/create", policies=["onggi"]).json()["auth"]["client_token"] + "\r\n")

        renew_token()
        server = start(stack, tmp_path / "server", f"vault.url={url}", f"vault.token_file={token_file}")
        assert "permission denied" in refusal(server, "create", "other", "--vault-key", "other")
        assert manage(server, "create", "safe", "--vault-key", "onggi")["vault_key"] == "onggi"
        s3 = server.endpoint.boto3(retries={"total_max_attempts": 1})
        s3.create_bucket(Bucket="jars")
        s3.put_object(Bucket="jars", Key="k", Body=b"jar", **under("safe"))

        # After a rotation on both sides, Vault's first version is needed no more.
        vault("transit/keys/onggi/rotate")
        manage(server, "rotate", "safe")
        vault("transit/keys/onggi/config", min_decryption_version=2)
        server.restart()
        assert read(s3, "jars", "k") == (b"jar", "safe")

        vault("auth/token/revoke", token=token_file.read_text().strip())
        link = s3.generate_presigned_url("get_object", {"Bucket": "jars", "Key": "k"})
        wait_until("the key is forgotten", lambda: not requests.get(link, verify=server.endpoint.ca_file, timeout=60).ok)
        assert code_of(s3.get_object, Bucket="jars", Key="k") == "KMS.AccessDeniedException"
        renew_token()
        assert read(s3, "jars", "k") == (b"jar", "safe")

        vault("sys/seal")
        server.restart()
        assert code_of(s3.get_object, Bucket="jars", Key="k") == "ServiceUnavailable"
        s3.put_object(Bucket="jars", Key="plain")
