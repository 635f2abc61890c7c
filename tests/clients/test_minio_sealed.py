"""Objects that a real MinIO has encrypted with keys of the client (SSE-C), before and after their bodies are copied."""

import base64
import hashlib
import shutil
import subprocess
from contextlib import contextmanager, suppress
from dataclasses import replace

import requests

from payload import MIB, payload
from test_iam import code_of
from test_iam_limits import enable_versioning
from test_import_directory import ROOT
from test_minio_takeover import RATE, bodies, on, remove_files, wait_for_copy
from test_replication import wait_until

BUCKET = {"Bucket": "work"}
LINES = b"".join(b"line %d of the kiln's log\n" % number for number in range(220_000))
SINGLE = {"empty": b"", "small": b"new", "blocks": payload(MIB + 1), "single.log": LINES}
IN_PARTS = {"parts": payload(5 * MIB + 70_000), "parts.log": LINES}


def key(letter, prefix=""):
    return {f"{prefix}SSECustomerAlgorithm": "AES256", f"{prefix}SSECustomerKey": letter * 32}


def encoded_key(letter):
    """boto3 does not encode the key for GetObjectAttributes."""
    raw = letter.encode() * 32
    md5 = base64.b64encode(hashlib.md5(raw).digest()).decode()
    return key(letter) | {"SSECustomerKey": base64.b64encode(raw).decode(), "SSECustomerKeyMD5": md5}


def certify(certs):
    certs.mkdir(parents=True)
    command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=own", "-addext", "subjectAltName=IP:127.0.0.1"]
    subprocess.run([*command, "-keyout", certs / "private.key", "-out", certs / "public.crt"], check=True, capture_output=True)


def is_ready(endpoint):
    with suppress(requests.ConnectionError):
        return requests.get(f"{endpoint.url}/minio/health/cluster", verify=endpoint.ca_file, timeout=60).ok
    return False


@contextmanager
def minio(start, disk):
    settings = ROOT | {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_CI_CD": "1", "HOME": str(start.folder)}
    settings |= {"MINIO_COMPRESSION_ENABLE": "on", "MINIO_COMPRESSION_ALLOW_ENCRYPTION": "on"}
    settings |= {"MINIO_COMPRESSION_EXTENSIONS": ".log", "MINIO_COMPRESSION_MIME_TYPES": "none/none"}
    command = [shutil.which("minio"), "server", "--address", f"127.0.0.1:{start.port}", disk]
    with subprocess.Popen(command, env=settings, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            wait_until("MinIO is ready", lambda: is_ready(start.endpoint))
            yield start.endpoint.boto3()
        finally:
            process.kill()


@contextmanager
def onggi(start):
    server = start.launch()
    try:
        wait_until("Onggi is ready", lambda: is_ready(start.endpoint))
        yield start.endpoint.boto3()
    finally:
        server.process.kill()
        server.process.wait()


def fill(s3):
    s3.create_bucket(**BUCKET)
    enable_versioning(s3, "work")
    s3.put_object(**BUCKET, Key="small", Body=b"old and plain")
    for name, body in SINGLE.items():
        s3.put_object(**BUCKET, Key=name, Body=body, ChecksumAlgorithm="SHA256", **key("k"))
    for name, body in IN_PARTS.items():
        named = BUCKET | {"Key": name} | key("k")
        named["UploadId"] = s3.create_multipart_upload(**named, ChecksumAlgorithm="CRC32")["UploadId"]
        parts = []
        for number, piece in [(1, body[: 5 * MIB]), (2, body[5 * MIB :])]:
            part = s3.upload_part(**named, PartNumber=number, Body=piece, ChecksumAlgorithm="CRC32")
            parts.append({"PartNumber": number, "ETag": part["ETag"], "ChecksumCRC32": part["ChecksumCRC32"]})
        s3.complete_multipart_upload(**named, MultipartUpload={"Parts": parts})


def observe(s3):
    """Checks the bytes, and returns what else a client sees."""
    seen = [(listed["Key"], listed["Size"], listed["ETag"]) for listed in s3.list_objects_v2(**BUCKET)["Contents"]]
    for name, body in (SINGLE | IN_PARTS).items():
        named = BUCKET | {"Key": name}
        got = s3.get_object(**named, **key("k"), ChecksumMode="ENABLED")
        assert got["Body"].read() == body, name
        seen.append([got.get(field) for field in ("ETag", "ContentLength", "ChecksumSHA256", "ChecksumCRC32", "SSECustomerKeyMD5")])
        seen.append([code_of(s3.get_object, **named), code_of(s3.get_object, **named, **key("x"))] if body else None)
        for first, last in [(1, 1), (65_535, 65_537), (5 * MIB - 3, 5 * MIB + 3), (5 * MIB + 66_000, 5 * MIB + 66_001)]:
            if last < len(body):
                assert s3.get_object(**named, **key("k"), Range=f"bytes={first}-{last}")["Body"].read() == body[first : last + 1]
    for name, body in IN_PARTS.items():
        assert s3.get_object(**BUCKET, Key=name, **key("k"), PartNumber=2)["Body"].read() == body[5 * MIB :]
    source = {"CopySource": BUCKET | {"Key": "small"}} | key("x", "CopySource")
    return [*seen, code_of(s3.copy_object, **BUCKET, Key="never", **source)]


def test_sealed_objects_are_served_and_need_minios_files_only_until_they_are_copied(tmp_path):
    disk = tmp_path / "disks" / "d1"
    start = on(tmp_path, disk, **ROOT, **{RATE: "0B"})
    certs = start.folder / ".minio/certs"
    certify(certs)
    start.endpoint = replace(start.endpoint, url=f"https://127.0.0.1:{start.port}", ca_file=certs / "public.crt")
    with minio(start, disk) as s3:
        fill(s3)
        served = observe(s3)

    with onggi(start) as s3:
        assert observe(s3) == served
        assert bodies(disk)["waiting"] > 0
    del start.variables[RATE]
    with onggi(start):
        wait_for_copy(disk)
    assert bodies(disk)["left_out"] == 0
    assert "(SSE-C)" in (disk / ".onggi/minio-takeover.log").read_text()
    assert "--unverified" in remove_files(disk).stderr
    removed = remove_files(disk, "--unverified")
    assert removed.returncode == 0, removed.stderr

    with onggi(start) as s3:
        assert observe(s3) == served
        parts = s3.get_object_attributes(**BUCKET, Key="parts", **encoded_key("k"), ObjectAttributes=["ObjectParts"])["ObjectParts"]["Parts"]
        assert [(part["Size"], "ChecksumCRC32" in part) for part in parts] == [(5 * MIB, True), (70_000, True)]
        source = {"CopySource": BUCKET | {"Key": "parts.log"}} | key("k", "CopySource")
        upload = BUCKET | {"Key": "joined"}
        upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
        part = s3.upload_part_copy(**upload, PartNumber=1, **source, CopySourceRange="bytes=5-14")["CopyPartResult"]
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]})
        assert s3.get_object(**BUCKET, Key="joined")["Body"].read() == LINES[5:15]
        for target, new_key in [("same key", key("k")), ("no key", {}), ("parts.log", key("n"))]:
            s3.copy_object(**BUCKET, Key=target, **source, **new_key)
            assert s3.get_object(**BUCKET, Key=target, **new_key)["Body"].read() == LINES
