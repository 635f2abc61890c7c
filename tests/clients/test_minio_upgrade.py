"""A store that an earlier release took over from MinIO keeps its keys and its rights, until the operator adopts MinIO's."""

import json
from dataclasses import replace

from drive_user import administer
from minio_start import MinioStart
from released import extract
from released_minio import objects, rights
from test_backup import backup
from test_named_keys import BINARY
from test_released import RELEASES
from test_replication import wait_until

RECORDED = RELEASES / "b2f29ef3/minio"


def over_tls(start):
    return replace(start.server, web=start.console.replace("http:", "https:"))


def admin(start, *command) -> str:
    return administer(BINARY, over_tls(start), *command)


def test_the_upgrade_gives_no_right_and_the_adoption_gives_those_of_minio(tmp_path):
    found = json.loads((RECORDED / "found.json").read_text())
    extract(RECORDED / "stopped.tar.xz", tmp_path / "old")
    with MinioStart(tmp_path / "old") as old:
        warning = "These keys have more rights than MinIO gave them: empty-key, member."
        wait_until("the status warns", lambda: warning in admin(old, "status"))
        assert warning in old.server.log.read_text()
        preview = admin(old, "adopt-minio-rights")
        for change in ["empty-key: its policy", "member: its user", "the policy reading", "the policy of the bucket public"]:
            assert change in preview
        assert (objects(old), rights(old)) == (found["objects"], found["release"])
        # MinIO wrote this object, so it is stored without the slash.
        assert old.endpoint.boto3().get_object(Bucket="jars", Key="/k")["Body"].read() == b"clay"
        old.endpoint.boto3().create_bucket(Bucket="jars")

        admin(old, "adopt-minio-rights", "--yes")
        assert (objects(old), rights(old)) == (found["objects"], found["minio"])
        assert "earlier release" not in admin(old, "status")
        old.endpoint.boto3().create_bucket(Bucket="jars")
        backup(over_tls(old), "create", tmp_path / "backup")

    (tmp_path / "new").mkdir()
    with MinioStart(tmp_path / "new", ONGGI_MASTER_KEY=(old.server.data_dir / "master-key").read_text().strip()) as new:
        backup(over_tls(new), "restore", tmp_path / "backup")
        s3 = new.endpoint.boto3()
        wait_until("keys are literal", lambda: s3.get_object(Bucket="jars", Key="/a")["Body"].read() == b"/a")
        assert objects(new) == found["objects"]
        assert "no rights from an earlier release" in admin(new, "adopt-minio-rights")
