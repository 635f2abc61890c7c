"""`onggi admin master-key`: a change in a running cluster, with a node that is away, one that joins later, and a restore."""

from contextlib import ExitStack, suppress

import pytest
import requests

from cluster import Cluster
from drive_user import endpoint_of, sign_up
from endpoint import Endpoint
from payload import MIB, payload
from test_backup import admin, backup, moved, refusal
from test_iam import code_of, with_session
from test_named_keys import BINARY, manage, start, under
from test_replication import wait_until

ENCRYPTED = {"ServerSideEncryption": "AES256"}


def write(s3, era):
    for size in (10, 2 * MIB):
        s3.put_object(Bucket="jars", Key=f"{era}/{size}", Body=payload(size), **ENCRYPTED)


def check(s3, *eras):
    for era in eras:
        for size in (10, 2 * MIB):
            assert s3.get_object(Bucket="jars", Key=f"{era}/{size}")["Body"].read() == payload(size)


@pytest.mark.parametrize("tries_old_key", [True, False])
def test_a_cluster_changes_its_key_while_a_node_is_away(tmp_path, tries_old_key):
    cluster, new = Cluster(BINARY, tmp_path), tmp_path / "new-key"
    try:
        first, second, away = (cluster.add_member() for _ in range(3))
        cluster.wait_until_settled(copies=3)

        def client(member):
            return Endpoint(f"http://127.0.0.1:{member.s3_port}", *cluster.keys).boto3()

        def key_of(member):
            return (member.data_dir / "master-key").read_text()

        client(first).create_bucket(Bucket="jars")
        write(client(first), "before")
        away.kill()
        assert first.admin("master-key", "change", str(new)) == {"earlier_keys": 1, "changing": True}
        wait_until("the other node has the key", lambda: key_of(second) == new.read_text())
        wait_until("the node is down", lambda: not all(node["up"] for node in first.admin("cluster", "status")["nodes"]))
        with pytest.raises(AssertionError, match="is down"):
            first.admin("master-key", "finish")
        assert second.admin("master-key", "finish", "--force") == {"earlier_keys": 1, "changing": False}
        write(client(second), "after")
        first.kill()
        first.start()
        check(client(first), "before", "after")

        if tries_old_key:
            # It starts, learns that its key was replaced, and is refused when it starts again.
            with suppress(AssertionError):
                away.start()
            assert away.process.wait(120) != 0 and "has been replaced" in away.log_tail()
        (away.data_dir / "master-key").write_text(new.read_text())
        away.start()
        for member in (away, cluster.add_member()):
            check(client(member), "before", "after")
        assert {key_of(member) for member in cluster.members} == {new.read_text()}
        assert not list(tmp_path.glob("*/data/master-key.*")), "no disk keeps the old key"
    finally:
        cluster.kill()


def test_what_was_stored_stays_and_what_was_signed_ends(tmp_path):
    place, new = tmp_path / "backups", tmp_path / "new-key"
    with ExitStack() as stack:
        server = start(stack, tmp_path / "old")
        s3, old_key = server.endpoint.boto3(), (server.data_dir / "master-key").read_text().strip()
        manage(server, "create", "payroll")
        s3.create_bucket(Bucket="jars")
        write(s3, "before")
        s3.put_object(Bucket="jars", Key="named", Body=b"pay", **under("payroll"))
        ann, browser = sign_up(BINARY, server, "ann"), requests.Session()
        of_ann = endpoint_of(BINARY, server, "ann")
        browser.trust_env, browser.verify = False, str(ann.ca_file)
        browser.post(f"{ann.url}/files/upload?path=/a", data=b"shared", headers=ann.headers).raise_for_status()
        link = browser.post(f"{ann.url}/links/create", json={"path": "/a"}, headers=ann.headers).json()["url"]
        session = with_session(server.endpoint, server.endpoint.boto3("sts").get_session_token()["Credentials"])
        backup(server, "create", place)

        # As Notepad saves it.
        new.write_text(f"{'5e' * 32}\r\n", encoding="utf-16")
        admin(server, "master-key", "change", str(new))
        check(session, "before")
        admin(server, "master-key", "finish")
        assert code_of(session.list_buckets) == "InvalidAccessKeyId"
        write(s3, "after")
        s3.copy_object(Bucket="jars", Key="before/10", CopySource="jars/before/10", **ENCRYPTED)
        server.restart()
        check(s3, "before", "after")
        assert browser.get(f"{link}/download").content == b"shared"
        backup(server, "create", place)

        assert "another master key" in refusal(start(stack, tmp_path / "stale", master_key=old_key), "restore", place)
        restored = start(stack, tmp_path / "new", master_key="5e" * 32)
        backup(restored, "restore", place)
        moved(of_ann, restored).list_buckets()
        wait_until("the earlier keys are on the disk", lambda: (restored.data_dir / "earlier-keys").exists())
        for _ in range(2):
            moved(of_ann, restored).list_buckets()
            check(restored.endpoint.boto3(), "before", "after")
            assert restored.endpoint.boto3().get_object(Bucket="jars", Key="named")["Body"].read() == b"pay"
            restored.restart()
