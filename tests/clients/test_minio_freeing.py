"""The takeover of a disk that is too full for two copies, whose files are freed as they are copied."""

import os
import shutil
import subprocess
from contextlib import ExitStack

import pytest

from payload import MIB, payload
from test_import_directory import SECRETS, minio
from test_minio_takeover import RATE, bodies, launch, on, remove_files
from test_replication import wait_until

# The store's smallest reserve, and what the copier leaves to clients. Only the rest of a disk counts as its size here.
KEPT_FREE = (512 + 64) * MIB
OBJECT_BYTES, VERSIONS, KEYS = 8 * MIB, 12, 20
# Copies that a kill interrupts can take most of the free space. By default, the sweep frees them only after hours.
QUICK_SWEEP = {"ONGGI_STORAGE_SWEEP_GRACE": "20s", "ONGGI_STORAGE_SWEEP_INTERVAL": "2s"}


@pytest.fixture
def small_disk(tmp_path):
    disk = tmp_path / "disk"
    disk.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2g", "tmpfs", disk], capture_output=True, check=False).returncode != 0:
        pytest.skip("NOT TESTED: the takeover of a full disk (needs root and mounts)")
    yield disk
    subprocess.run(["umount", "--lazy", disk], check=True)


def body(number):
    return bytes([number]) + payload(OBJECT_BYTES - 1)


def test_a_disk_that_is_85_percent_full_is_taken_over_in_place_despite_kills(tmp_path, small_disk):
    disk, variables = small_disk, SECRETS | QUICK_SWEEP | {"ONGGI_STORAGE_RESERVE_BYTES": "512MiB"}
    paused, start = on(tmp_path, disk, **variables, **{RATE: "0B"}), on(tmp_path, disk, **variables)
    # The versions of one key are larger than the free space.
    keys = ["history"] * VERSIONS + [f"folder/{number}" for number in range(KEYS)]
    with minio(disk, start, tmp_path, MINIO_COMPRESSION_ENABLE="off") as move:
        move.old.create_bucket(Bucket="jars")
        move.old.put_bucket_versioning(Bucket="jars", VersioningConfiguration={"Status": "Enabled"})
        ids = [move.old.put_object(Bucket="jars", Key=key, Body=body(number))["VersionId"] for number, key in enumerate(keys)]
        move.old.put_object(Bucket="jars", Key="empty", Body=b"")
        move.old.create_bucket(Bucket="gone")
        move.old.put_object(Bucket="gone", Key="k", Body=payload(MIB))
        move.old.create_multipart_upload(Bucket="jars", Key="unfinished")
    (disk / "jars/notes.txt").write_text("foreign")

    with paused:
        paused.mc("rb", "--force", "s/gone")
        size = shutil.disk_usage(disk).used + KEPT_FREE + len(keys) * OBJECT_BYTES * 15 // 85
        subprocess.run(["mount", "-o", f"remount,size={size}", disk], check=True)
    refused = remove_files(disk, "--as-copied")
    assert refused.returncode != 0 and "ends the way back" in refused.stderr
    assert not list(disk.glob(".minio.sys/onggi-*"))

    with ExitStack() as stack:
        launch(stack, start)
        wait_until("the status names the command", lambda: "--as-copied" in (bodies(disk)["obstacle"] or ""))
        assert (disk / ".minio.sys").is_dir()
        assert remove_files(disk, "--as-copied", "--yes").returncode == 0
        wait_until("MinIO is locked out", (disk / ".minio.sys").is_file)
    with ExitStack() as stack:
        launch(stack, start)
        wait_until("a key is freed", lambda: not (disk / "jars/folder/2").exists())
    assert (disk / "jars/history").exists()

    with start:
        wait_until("all is freed", lambda: sorted(os.listdir(disk)) == [".onggi", "jars"])
        assert os.listdir(disk / "jars") == ["notes.txt"]
        new = start.endpoint.boto3()
        for number, (key, version) in enumerate(zip(keys, ids, strict=True)):
            assert new.get_object(Bucket="jars", Key=key, VersionId=version)["Body"].read() == body(number)
        assert new.get_object(Bucket="jars", Key="empty")["Body"].read() == b""
