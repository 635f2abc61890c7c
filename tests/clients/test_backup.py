"""`onggi admin backup` into a folder and into an S3 store, and back into machines of another shape."""

import json
import os
import shutil
import socket
import socketserver
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import replace
from types import SimpleNamespace

import pytest
import requests

import divided_buckets
from drive_pair import Drive
from drive_user import administer, endpoint_of, sign_up
from payload import KIB, MIB, payload
from released import ROOT_KEY, extract, look
from server import Server
from test_encryption import KEY, sse_c
from test_iam import code_of
from test_iam_limits import enable_versioning
from test_import import TOMORROW, contents
from test_named_keys import BINARY, manage, start, under
from test_released import RELEASES
from test_replication import wait_until

CANARY = b"a canary in the jar. "


def begin(server, *command, store=None):
    keys = {"ONGGI_ROOT_ACCESS_KEY": server.endpoint.access_key, "ONGGI_ROOT_SECRET_KEY": server.endpoint.secret_key}
    if store:
        keys |= {"BACKUP_ACCESS_KEY": store.access_key, "BACKUP_SECRET_KEY": store.secret_key}
    command = [BINARY, "admin", "--endpoint", server.web, "--data-dir", server.data_dir, "--json", "backup", *command]
    return subprocess.Popen(command, env=keys, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def backup(server, *command, store=None):
    process = begin(server, *command, store=store)
    printed, complaints = process.communicate()
    assert process.returncode == 0, complaints
    return json.loads(printed)


def refusal(server, *command):
    process = begin(server, *command)
    complaints = process.communicate()[1]
    assert process.returncode == 1
    return complaints


def admin(server, *command):
    return json.loads(administer(BINARY, server, "--json", *command))


def successor(stack, folder, old, *settings):
    return start(stack, folder, *settings, master_key=(old.data_dir / "master-key").read_text().strip())


def moved(endpoint, server):
    """Returns a client of the new server with a key of the old one."""
    return replace(endpoint, url=server.endpoint.url, ca_file=server.endpoint.ca_file).boto3()


def files_in(place):
    return sorted(path for path in place.rglob("*") if path.is_file())


def fill(s3):
    s3.create_bucket(Bucket="jars", ObjectLockEnabledForBucket=True)
    s3.put_bucket_tagging(Bucket="jars", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
    for size in (0, 100, 200 * KIB, 9 * MIB):
        s3.put_object(Bucket="jars", Key="k", Body=payload(size), Tagging=f"size={size}")
    s3.delete_object(Bucket="jars", Key="k")
    s3.put_object(Bucket="jars", Key="locked", Body=b"x", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=TOMORROW)
    for name, how in [("s3", {"ServerSideEncryption": "AES256"}), ("kms", under("payroll"))]:
        for times in (10, 500_000):
            s3.put_object(Bucket="jars", Key=f"{name}/{times}", Body=CANARY * times, **how)
    for key in ("kms/10", "kms/500000"):
        s3.copy_object(Bucket="jars", Key=f"copy of {key}", CopySource=f"jars/{key}")
    s3.create_bucket(Bucket="plain")
    s3.put_object(Bucket="plain", Key="own key", Body=CANARY * 10_000, **sse_c(KEY))
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda number: s3.put_object(Bucket="plain", Key=f"small/{number}", Body=payload(20 * KIB, number)), range(300)))
    upload = {"Bucket": "plain", "Key": "unfinished"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    return upload, s3.upload_part(**upload, PartNumber=1, Body=payload(6 * MIB))["ETag"]


def test_everything_comes_back_on_six_disks_after_breaks(tmp_path):
    place = tmp_path / "backups"
    with ExitStack() as stack:
        old = start(stack, tmp_path / "old")
        manage(old, "create", "payroll")
        ann = sign_up(BINARY, old, "ann")
        keys, drive = endpoint_of(BINARY, old, "ann"), Drive(ann)
        upload, etag = fill(keys.boto3())
        for path, size in [("/a/notes", 10), ("/a/notes", MIB), ("/gone", 300 * KIB)]:
            drive.put(path, payload(size))
        trashed = drive.call("delete", path="/gone")
        link = drive.session.post(f"{ann.url}/links/create", json={"path": "/a"}, timeout=60).json()["url"]

        interrupted = begin(old, "create", place)
        while interrupted.poll() is None and not list(place.glob("large/*/*")):
            time.sleep(0.002)
        interrupted.kill()
        interrupted.communicate()
        backup(old, "create", place)
        unchanged = backup(old, "create", place)["bytes"]
        keys.boto3().put_object(Bucket="plain", Key="small/150", Body=b"changed")
        changed = backup(old, "create", place, "--keep", "1")["bytes"]
        # Small objects that have moved to another key range are stored again.
        if not divided_buckets.IS_ON:
            assert unchanged == 0 and 0 < changed < 5 * MIB
        assert len(backup(old, "list", place)["backups"]) == 1
        assert backup(old, "check", place)["bytes"] > 40 * MIB
        secrets = [CANARY, keys.secret_key.encode(), KEY, (old.data_dir / "master-key").read_bytes().strip()]
        assert not [file for file in files_in(place) if any(secret in file.read_bytes() for secret in secrets)]
        assert "has had users" in refusal(old, "restore", place)

        disks = ",".join(str(tmp_path / "new" / f"disk{number}") for number in range(5))
        new = successor(stack, tmp_path / "new", old, f"storage.more_data_dirs={disks}", "cluster.groups=3")
        wait_until("large objects get shards", lambda: "shards" in admin(new, "status")["safety"]["code"])
        interrupted = begin(new, "restore", place)
        while interrupted.poll() is None and "/blobs/" not in new.log.read_text():
            time.sleep(0.002)
        interrupted.kill()
        interrupted.communicate()
        new.restart()
        with pytest.raises(subprocess.CalledProcessError) as refused:
            admin(new, "user", "create", "bob")
        assert "is being restored" in refused.value.stderr
        backup(new, "restore", place)

        s3, before = moved(keys, new), keys.boto3()
        assert contents(s3, "jars") == contents(before, "jars")
        assert s3.list_object_versions(Bucket="jars")["Versions"] == before.list_object_versions(Bucket="jars")["Versions"]
        assert s3.get_bucket_tagging(Bucket="jars")["TagSet"] == [{"Key": "a", "Value": "b"}]
        assert s3.get_object(Bucket="plain", Key="own key", **sse_c(KEY))["Body"].read() == CANARY * 10_000
        for number in range(300):
            expected = b"changed" if number == 150 else payload(20 * KIB, number)
            assert s3.get_object(Bucket="plain", Key=f"small/{number}")["Body"].read() == expected
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
        assert s3.get_object(Bucket="plain", Key="unfinished")["Body"].read() == payload(6 * MIB)
        there = Drive(replace(ann, url=new.web, ca_file=new.endpoint.ca_file))
        assert there.call("list_revisions", path="/a/notes") == drive.call("list_revisions", path="/a/notes")
        there.call("undelete", trashed=trashed["trashed"])
        assert (there.get("/a/notes"), there.get("/gone")) == (payload(MIB), payload(300 * KIB))
        assert "notes" in requests.post(f"{link.replace(old.web, new.web)}/list", verify=str(new.endpoint.ca_file), timeout=60).text
        assert admin(new, "user", "create", "bob")["users"][0]["id"] == 3
        assert code_of(new.endpoint.boto3().create_bucket, Bucket="jars") == "BucketAlreadyExists"
        # The new machine goes on in the same place, and has the bytes there already.
        assert backup(new, "create", place, "--take-over")["bytes"] < 8 * MIB

        # The counts of names came along: a copy outlives its source, and the bytes go with the last one.
        for key, has_names_left in [("kms/500000", True), ("copy of kms/500000", False)]:
            s3.delete_object(Bucket="jars", Key=key, VersionId=s3.head_object(Bucket="jars", Key=key)["VersionId"])
            if divided_buckets.IS_ON and not has_names_left:
                wait_until("the range has returned its loan", lambda: admin(new, "status")["sweep"]["waiting"] > 0)
            assert (admin(new, "status")["sweep"]["waiting"] == 0) == has_names_left


def breaks_once(stack, server, after_bytes):
    """Returns the server behind a relay that drops the first connection which sends this much, and an event for that."""
    broken, target = threading.Event(), ("127.0.0.1", int(server.web.rsplit(":", 1)[1]))

    def relay(source, sink, limit):
        with suppress(OSError):
            while data := source.recv(64 * KIB):
                limit -= len(data)
                if limit < 0 and not broken.is_set():
                    broken.set()
                    break
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def serve(client, *_):
        with socket.create_connection(target) as upstream:
            back = threading.Thread(target=relay, args=(upstream, client, float("inf")))
            back.start()
            relay(client, upstream, after_bytes)
            back.join()

    listener = stack.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), serve))
    threading.Thread(target=listener.serve_forever, daemon=True).start()
    stack.callback(listener.shutdown)
    return SimpleNamespace(web=f"https://127.0.0.1:{listener.server_address[1]}", endpoint=server.endpoint, data_dir=server.data_dir), broken


def test_bytes_that_are_sent_again_count_once(tmp_path):
    with ExitStack() as stack:
        old = start(stack, tmp_path / "old")
        old.endpoint.boto3().create_bucket(Bucket="jars")
        old.endpoint.boto3().put_object(Bucket="jars", Key="k", Body=payload(9 * MIB))
        backup(old, "create", tmp_path / "backups")
        new, broken = breaks_once(stack, successor(stack, tmp_path / "new", old), 2 * MIB)
        restored = backup(new, "restore", tmp_path / "backups")
        assert (broken.is_set(), restored["bytes"] // MIB) == (True, 9)


def test_a_busy_cluster_goes_to_an_s3_store_and_old_backups_are_deleted(tmp_path, http_server):
    store = http_server.endpoint
    store.boto3().create_bucket(Bucket="backups")
    place = f"{store.url}/backups/of onggi"
    with ExitStack() as stack:
        old = start(stack, tmp_path / "old")
        s3, stop = old.endpoint.boto3(), threading.Event()
        s3.create_bucket(Bucket="busy")
        s3.put_object(Bucket="busy", Key="early", Body=payload(9 * MIB))
        backup(old, "create", place, store=store)
        s3.delete_object(Bucket="busy", Key="early")

        def overwrite(size):
            number = 0
            while not stop.is_set():
                number += 1
                s3.put_object(Bucket="busy", Key=f"{size}/{number % 5}", Body=payload(size, number), Metadata={"seed": str(number)})

        with ThreadPoolExecutor(2) as pool:
            writers = [pool.submit(overwrite, size) for size in (KIB, 100 * KIB)]
            try:
                wait_until("all keys are there", lambda: s3.list_objects_v2(Bucket="busy")["KeyCount"] == 10)
                assert backup(old, "create", place, "--keep", "1", store=store)["deleted_backups"] == 1
            finally:
                stop.set()
            assert [writer.result() for writer in writers] == [None, None]
        assert sum(file["Size"] for file in store.boto3().list_objects_v2(Bucket="backups")["Contents"]) < MIB

        new = successor(stack, tmp_path / "new", old)
        too_early = begin(new, "create", place, "--keep", "1", store=store)
        assert "--take-over" in too_early.communicate()[1]
        backup(new, "restore", place, store=store)
        restored = new.endpoint.boto3()
        listed = restored.list_objects_v2(Bucket="busy")["Contents"]
        for entry in listed:
            got = restored.get_object(Bucket="busy", Key=entry["Key"])
            assert got["Body"].read() == payload(entry["Size"], int(got["Metadata"]["seed"]))
        assert (len(listed), admin(new, "bucket", "list")["buckets"][0]["bytes"]) == (10, 505 * KIB)


def test_damage_is_named_and_a_lost_master_key_costs_only_secrets(tmp_path):
    place = tmp_path / "backups"
    with ExitStack() as stack:
        old = start(stack, tmp_path / "old")
        admin(old, "user", "create", "ann")
        keys = endpoint_of(BINARY, old, "ann")
        s3 = keys.boto3()
        s3.create_bucket(Bucket="jars")
        enable_versioning(s3, "jars")
        s3.put_object(Bucket="jars", Key="hurt", Body=payload(9 * MIB))
        s3.put_object(Bucket="jars", Key="whole", Body=payload(MIB))
        backup(old, "create", place)
        second_piece = next(place.glob("large/*/*.1"))
        os.truncate(second_piece, 1000)
        assert "ann: the object `hurt`" in refusal(old, "check", place)
        shutil.copytree(place, tmp_path / "damaged")
        backup(old, "create", place, "--full")
        backup(old, "check", place)

        # It logs an error for the bytes that it lacks.
        (tmp_path / "new").mkdir()
        new = Server.start(BINARY, tmp_path / "new", tls=True)
        stack.enter_context(new.process)
        stack.callback(new.process.kill)
        assert "another cluster" in refusal(new, "create", place)
        restore = ["restore", tmp_path / "damaged", "--without-master-key"]
        assert "another master key" in refusal(new, *restore[:2])
        assert "--skip-damaged" in refusal(new, *restore)
        assert "ann: the object `hurt`" in refusal(new, *restore, "--skip-damaged")
        assert code_of(moved(keys, new).list_buckets) == "InvalidAccessKeyId"
        s3 = endpoint_of(BINARY, new, "ann").boto3()
        assert s3.get_object(Bucket="jars", Key="whole")["Body"].read() == payload(MIB)
        assert "has lost the bytes of the object `hurt`" in refusal(new, "create", tmp_path / "of the new one")
        s3.delete_object(Bucket="jars", Key="hurt", VersionId=s3.head_object(Bucket="jars", Key="hurt")["VersionId"])


def test_data_of_the_first_release_is_backed_up_and_restored(tmp_path):
    extract(RELEASES / "0d1ef5e/stopped.tar.xz", tmp_path)
    with ExitStack() as stack:
        old = Server.start(BINARY, tmp_path, tls=True)
        stack.callback(old.stop)
        old.endpoint = replace(old.endpoint, **ROOT_KEY)
        backup(old, "create", tmp_path / "backups")
        new = successor(stack, tmp_path / "new", old)
        backup(new, "restore", tmp_path / "backups")
        assert look(moved(old.endpoint, new)) == json.loads((RELEASES / "0d1ef5e/found.json").read_text())


def test_a_team_space_comes_back_with_its_files_and_members(tmp_path):
    place = tmp_path / "backups"
    with ExitStack() as stack:
        old = start(stack, tmp_path / "old")
        for command in ("user create ann", "team create sales", "team add sales ann", "space create market", "space add market sales --team"):
            admin(old, *command.split())
        keys = endpoint_of(BINARY, old, "ann")
        for size in (100, MIB):
            keys.boto3().put_object(Bucket="market--drive", Key="plans/budget", Body=payload(size))
        backup(old, "create", place)
        backup(old, "check", place)
        listed = backup(old, "list", place)["backups"][0]
        assert (listed["users"], listed["spaces"]) == (2, 1)

        new = successor(stack, tmp_path / "new", old)
        backup(new, "restore", place)
        assert admin(new, "space", "list", "market") == admin(old, "space", "list", "market")
        assert look(moved(keys, new))["market--drive"] == look(keys.boto3())["market--drive"]


def test_a_backup_of_a_release_that_left_out_spaces_says_so_and_restores_the_rest(tmp_path):
    """Ann had a bucket, and managed the space `market`, which had a file."""
    recorded = json.loads((RELEASES / "b2f29ef3/backup/found.json").read_text())
    extract(RELEASES / "b2f29ef3/backup/backup.tar.xz", tmp_path)
    with ExitStack() as stack:
        new = start(stack, tmp_path / "new", master_key=recorded["master_key"])
        for command in ("check", "restore"):
            assert "market: the files and members of this team space are not in the backup" in refusal(new, command, tmp_path / "backup")
        s3 = replace(new.endpoint, **recorded["key"]).boto3()
        assert look(s3) == recorded["found"]
        admin(new, "space", "add", "market", "ann")
        s3.put_object(Bucket="market--drive", Key="new", Body=b"The space can be used again.")
