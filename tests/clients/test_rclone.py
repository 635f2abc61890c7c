"""rclone: sync and check of a real tree, and multipart uploads. Its provider "Minio" is for servers without quirks."""

import json

import pytest

from divided_buckets import divide
from payload import describe_tree, payload


@pytest.fixture
def rclone(run, endpoint):
    settings = {
        "TYPE": "s3",
        "PROVIDER": "Minio",
        "ACCESS_KEY_ID": endpoint.access_key,
        "SECRET_ACCESS_KEY": endpoint.secret_key,
        "ENDPOINT": endpoint.url,
        "REGION": endpoint.region,
    }
    environment = {f"RCLONE_CONFIG_ONGGI_{name}": value for name, value in settings.items()}
    trust = ["--ca-cert", endpoint.ca_file] if endpoint.secure else []
    # Report errors at once, instead of after rclone's default of three attempts.
    return lambda *arguments: run("rclone", *trust, "--retries", "1", *arguments, **environment)


@pytest.mark.http_and_https
def test_sync_and_check_of_a_tree(rclone, s3, bucket, tree, tmp_path):
    remote = f"onggi:{bucket}/tree"
    rclone("sync", "--s3-upload-cutoff", "16M", tree, remote)
    rclone("check", tree, remote)
    rclone("check", "--download", tree, remote)
    listed = json.loads(rclone("lsjson", "--recursive", "--files-only", remote))
    assert {entry["Path"] for entry in listed} == set(describe_tree(tree))
    rclone("sync", remote, tmp_path / "back")
    assert describe_tree(tmp_path / "back") == describe_tree(tree)
    # Server-side copy of a folder, then a sync that deletes everything.
    rclone("copy", f"{remote}/json", f"onggi:{bucket}/copy")
    rclone("check", f"{remote}/json", f"onggi:{bucket}/copy")
    (tmp_path / "nothing").mkdir()
    rclone("sync", tmp_path / "nothing", f"onggi:{bucket}")
    assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 0


def test_moves_and_links(rclone, endpoint, fetch, bucket, tmp_path):
    (tmp_path / "source").write_bytes(payload(1000))
    made = f"onggi:{bucket}-made"
    rclone("mkdir", made)
    divide(endpoint.url, f"{bucket}-made")
    rclone("copyto", tmp_path / "source", f"{made}/first")
    rclone("moveto", f"{made}/first", f"{made}/second")
    assert rclone("lsf", made).split() == ["second"]
    assert rclone("size", "--json", made).strip() == '{"count":1,"bytes":1000,"sizeless":0}'
    url = rclone("link", f"{made}/second").strip()
    assert fetch(url)[:2] == (200, payload(1000))
    rclone("purge", made)
    assert f"{bucket}-made" not in rclone("lsd", "onggi:")
