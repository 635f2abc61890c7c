"""aws-cli: the s3 commands, with only keys and endpoint configured. Its s3api commands are calls of boto3's library."""

import pytest

from divided_buckets import divide
from payload import MIB, describe_tree, payload


@pytest.fixture
def aws(run, endpoint):
    return lambda *arguments, **options: run("aws", *arguments, **endpoint.trust("AWS_CA_BUNDLE"), **options)


def test_sync_of_a_tree(aws, bucket, tree, tmp_path):
    aws("s3", "sync", tree, f"s3://{bucket}/tree", "--no-progress")
    # Nothing changed, so nothing is sent.
    assert aws("s3", "sync", tree, f"s3://{bucket}/tree", "--no-progress") == ""
    aws("s3", "sync", f"s3://{bucket}/tree", tmp_path / "back", "--no-progress")
    assert describe_tree(tmp_path / "back") == describe_tree(tree)
    listed = aws("s3", "ls", f"s3://{bucket}/tree/", "--recursive").splitlines()
    assert len(listed) == len(describe_tree(tree))
    # Server-side copies, then a sync that deletes.
    aws("s3", "sync", f"s3://{bucket}/tree/json", f"s3://{bucket}/copy", "--no-progress")
    (tmp_path / "nothing").mkdir()
    aws("s3", "sync", "--delete", tmp_path / "nothing", f"s3://{bucket}/copy", "--no-progress")
    aws("s3", "rm", f"s3://{bucket}/tree", "--recursive", "--only-show-errors")
    assert aws("s3", "ls", f"s3://{bucket}/", "--recursive") == ""


def test_the_upload_after_an_empty_file_needs_no_second_attempt(aws, bucket, tmp_path):
    files = tmp_path / "files"
    files.mkdir()
    for name, content in {"a": b"", "b": b"x"}.items():
        (files / name).write_bytes(content)
    # Both uploads use the same connection.
    config = tmp_path / "one-at-a-time"
    config.write_text("[default]\ns3 =\n  max_concurrent_requests = 1\n")
    aws("s3", "cp", files, f"s3://{bucket}/", "--recursive", AWS_CONFIG_FILE=str(config), AWS_MAX_ATTEMPTS="1")
    assert len(aws("s3", "ls", f"s3://{bucket}/").splitlines()) == 2


def test_streams_moves_and_links(aws, run, endpoint, fetch, bucket, tmp_path):
    (tmp_path / "file").write_bytes(payload(9 * MIB))
    name = f"{bucket}-made"
    aws("s3", "mb", f"s3://{name}")
    divide(endpoint.url, name)
    aws("s3", "mv", tmp_path / "file", f"s3://{name}/first")
    aws("s3", "mv", f"s3://{name}/first", f"s3://{name}/second")
    pipe = f"aws s3 cp s3://{name}/second - | aws s3 cp - 's3://{name}/with space.txt'"
    run("sh", "-c", pipe, **endpoint.trust("AWS_CA_BUNDLE"))
    assert fetch(aws("s3", "presign", f"s3://{name}/with space.txt").strip())[:2] == (200, payload(9 * MIB))
    assert len(aws("s3", "ls", f"s3://{name}").splitlines()) == 2
    aws("s3", "rb", "--force", f"s3://{name}")
    assert name not in aws("s3", "ls")
