"""A drive as an S3 bucket: aws-cli and boto3 see the same files as the drive's own command line."""

import io
import json
import os
import subprocess
import time
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from drive_pair import Drive
from drive_user import PASSWORD, endpoint_of, s3_of, sign_up_in
from payload import MIB, backdate, describe_tree, payload

BINARY = Path(os.environ["ONGGI_BIN"])


@pytest.fixture(scope="module")
def user(drive_server, in_a_space):
    return sign_up_in(in_a_space, BINARY, drive_server, "sam")


@pytest.fixture(scope="module")
def bucket(user):
    return f"{user.owner}--drive"


@pytest.fixture(scope="module")
def drive(user, tmp_path_factory):
    """Runs `onggi drive …`, signed in."""
    home = tmp_path_factory.mktemp("drive-home")

    def run_drive(*arguments, input=None):
        command = [BINARY, "drive", "--home", home, *user.in_option, *(str(word) for word in arguments)]
        done = subprocess.run(command, input=input, text=True, capture_output=True, timeout=120, check=False)
        assert done.returncode == 0, done.stderr[-4000:]
        return done.stdout

    run_drive("login", user.url, "--user", user.name, "--ca", user.ca_file, "--password-stdin", input=PASSWORD)
    return run_drive


@pytest.fixture(scope="module")
def endpoint_of_user(drive_server, user):
    """The server's endpoint with an access key of the drive's owner, or of the space's manager."""
    return endpoint_of(BINARY, drive_server, user.name)


@pytest.fixture(scope="module")
def s3_of_user(endpoint_of_user):
    return endpoint_of_user.boto3()


@pytest.fixture
def aws(endpoint_of_user, tmp_path):
    run = endpoint_of_user.runner(tmp_path)
    return lambda *arguments: run("aws", *arguments, **endpoint_of_user.trust("AWS_CA_BUNDLE"))


def keys(s3, bucket, prefix):
    return [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket, Prefix=prefix).get("Contents", [])]


def test_what_s3_deleted_comes_back_from_a_terminal(drive, s3_of_user, bucket):
    drive("ls")
    for name in ["kept", "gone"]:
        s3_of_user.put_object(Bucket=bucket, Key=f"rewound/{name}", Body=b"then")
    time.sleep(0.1)
    then = str(int(time.time() * 1000))
    time.sleep(0.1)
    s3_of_user.delete_object(Bucket=bucket, Key="rewound/gone")
    s3_of_user.put_object(Bucket=bucket, Key="rewound/kept", Body=b"now")
    s3_of_user.put_object(Bucket=bucket, Key="rewound/new/file", Body=b"now")
    expected = {"restored": 1, "moved": 0, "removed": 2, "reset": 1, "lost": 0}
    assert json.loads(drive("--json", "rewind", "/rewound", "--to", then, "--preview")) == expected
    assert "rewound/new/file" in keys(s3_of_user, bucket, "rewound/")
    assert json.loads(drive("--json", "rewind", "/rewound", "--to", then)) == expected
    assert keys(s3_of_user, bucket, "rewound/") == ["rewound/gone", "rewound/kept"]
    assert s3_of_user.get_object(Bucket=bucket, Key="rewound/kept")["Body"].read() == b"then"


def test_what_one_writes_the_other_reads(drive, s3_of_user, tmp_path, bucket):
    tree = tmp_path / "tree"
    for name, size in [("a.txt", 5), ("sub/B.bin", 70_000), ("sub/deep/ü.dat", 20 * MIB)]:
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        (tree / name).write_bytes(payload(size))
    drive("put", tree, "--to", "/both")
    assert keys(s3_of_user, bucket, "both/") == ["both/tree/a.txt", "both/tree/sub/B.bin", "both/tree/sub/deep/ü.dat"]
    for name in ["a.txt", "sub/B.bin", "sub/deep/ü.dat"]:
        got = s3_of_user.get_object(Bucket=bucket, Key=f"both/tree/{name}")["Body"].read()
        assert got == (tree / name).read_bytes()

    large = tmp_path / "large"
    large.write_bytes(payload(20 * MIB, seed=1))
    s3_of_user.upload_file(str(large), bucket, "both/tree/sub/large")
    drive("get", "/both/tree", "--to", tmp_path / "back")
    (tree / "sub/large").write_bytes(large.read_bytes())
    assert describe_tree(tmp_path / "back/tree") == describe_tree(tree)


def test_aws_cli_on_a_drive(aws, drive, tmp_path, bucket):
    drive("ls")
    source, folder = tmp_path / "source", f"s3://{bucket}/cli"
    for name, size in [("a.txt", 5), ("sub/b.bin", 70_000), ("sub/large.bin", 20 * MIB)]:
        (source / name).parent.mkdir(parents=True, exist_ok=True)
        (source / name).write_bytes(payload(size))
    backdate(source)
    aws("s3", "sync", source, folder, "--no-progress")
    assert aws("s3", "sync", source, folder, "--no-progress") == "", "nothing changed, so nothing is sent"
    listed = aws("s3", "ls", f"{folder}/").split()
    assert ("PRE", "sub/") == tuple(listed[:2]) and listed[-1] == "a.txt"
    aws("s3", "sync", folder, tmp_path / "back", "--no-progress")
    assert describe_tree(tmp_path / "back") == describe_tree(source)

    aws("s3", "cp", f"{folder}/a.txt", f"{folder}/copy.txt")
    (tmp_path / "newer").write_bytes(b"newer")
    aws("s3", "cp", tmp_path / "newer", f"{folder}/copy.txt")
    about = ["--bucket", bucket, "--output", "json"]
    versions = json.loads(aws("s3api", "list-object-versions", "--prefix", "cli/copy.txt", *about))["Versions"]
    assert [version["IsLatest"] for version in versions] == [True, False]
    oldest = ["--key", "cli/copy.txt", "--version-id", versions[1]["VersionId"], tmp_path / "oldest"]
    aws("s3api", "get-object", *about, *oldest)
    assert (tmp_path / "oldest").read_bytes() == payload(5)

    aws("s3", "rm", f"{folder}/copy.txt")
    assert "/cli/copy.txt" in drive("trash")
    aws("s3", "rm", f"{folder}/sub", "--recursive")
    left = aws("s3", "ls", f"{folder}/", "--recursive").split()
    assert left[3::4] == ["cli/a.txt"]


def test_aws_cli_copies_large_files_within_a_drive(aws, drive, s3_of_user, bucket):
    drive("ls")
    folder, body = f"s3://{bucket}/copies", payload(20 * MIB, seed=2)
    # Version 2 of aws-cli reads the tags of the source, and sends them when it starts the multipart upload.
    s3_of_user.upload_fileobj(io.BytesIO(body), bucket, "copies/tagged", ExtraArgs={"Tagging": "kind=large"})
    tags = s3_of_user.get_object_tagging(Bucket=bucket, Key="copies/tagged")["TagSet"]
    assert tags == [{"Key": "kind", "Value": "large"}]
    aws("s3", "cp", f"{folder}/tagged", f"{folder}/copy")
    aws("s3", "mv", f"{folder}/copy", f"{folder}/sub/moved")
    assert keys(s3_of_user, bucket, "copies/") == ["copies/sub/moved", "copies/tagged"]
    assert s3_of_user.get_object(Bucket=bucket, Key="copies/sub/moved")["Body"].read() == body


def test_versions_are_revisions(drive, s3_of_user, bucket):
    for text in [b"one", b"two"]:
        s3_of_user.put_object(Bucket=bucket, Key="versions/f.txt", Body=text)
    listed = s3_of_user.list_object_versions(Bucket=bucket, Prefix="versions/")["Versions"]
    revisions = json.loads(drive("--json", "versions", "/versions/f.txt"))["entries"]
    assert [version["VersionId"][1:16] for version in listed] == [revision["rev"] for revision in revisions]
    drive("restore", "/versions/f.txt", revisions[1]["rev"])
    assert s3_of_user.get_object(Bucket=bucket, Key="versions/f.txt")["Body"].read() == b"one"
    oldest = s3_of_user.get_object(Bucket=bucket, Key="versions/f.txt", VersionId=listed[1]["VersionId"])
    assert oldest["Body"].read() == b"one"


def test_a_save_through_a_temporary_key_keeps_the_history(s3_of_user, bucket):
    s3_of_user.put_object(Bucket=bucket, Key="saved/f.txt", Body=b"one")
    s3_of_user.put_object(Bucket=bucket, Key="saved/f.txt.tmp", Body=b"two")
    s3_of_user.delete_object(Bucket=bucket, Key="saved/f.txt")
    s3_of_user.copy_object(Bucket=bucket, Key="saved/f.txt", CopySource=f"{bucket}/saved/f.txt.tmp")
    s3_of_user.delete_object(Bucket=bucket, Key="saved/f.txt.tmp")
    listed = s3_of_user.list_object_versions(Bucket=bucket, Prefix="saved/")["Versions"]
    assert [version["Key"] for version in listed].count("saved/f.txt") == 2


def test_a_rename_shows_in_s3(drive, s3_of_user, bucket):
    s3_of_user.put_object(Bucket=bucket, Key="before/x", Body=b"x")
    drive("mv", "/before", "/after")
    assert keys(s3_of_user, bucket, "before/") == [] and keys(s3_of_user, bucket, "after/") == ["after/x"]
    folders = s3_of_user.list_objects_v2(Bucket=bucket, Delimiter="/")["CommonPrefixes"]
    assert {"Prefix": "after/"} in folders and {"Prefix": "before/"} not in folders


def test_delete_goes_to_the_trash_and_its_marker_brings_it_back(drive, s3_of_user, bucket):
    s3_of_user.put_object(Bucket=bucket, Key="trash/x", Body=b"x")
    marker = s3_of_user.delete_object(Bucket=bucket, Key="trash/x")
    assert marker["DeleteMarker"]
    with pytest.raises(ClientError, match="NoSuchKey"):
        s3_of_user.get_object(Bucket=bucket, Key="trash/x")
    assert "/trash/x" in drive("trash")
    s3_of_user.delete_object(Bucket=bucket, Key="trash/x", VersionId=marker["VersionId"])
    assert s3_of_user.get_object(Bucket=bucket, Key="trash/x")["Body"].read() == b"x"


def test_conditions_and_names_hold_as_in_the_drive(s3_of_user, bucket):
    first = s3_of_user.put_object(Bucket=bucket, Key="locks/one", Body=b"1", IfNoneMatch="*")
    for condition in [{"IfNoneMatch": "*"}, {"IfMatch": '"0123456789abcdef0123456789abcdef"'}]:
        with pytest.raises(ClientError, match="PreconditionFailed"):
            s3_of_user.put_object(Bucket=bucket, Key="locks/ONE", Body=b"2", **condition)
    s3_of_user.put_object(Bucket=bucket, Key="locks/one", Body=b"2", IfMatch=first["ETag"])
    with pytest.raises(ClientError, match="InvalidArgument"):
        s3_of_user.put_object(Bucket=bucket, Key="names/con.txt", Body=b"")
    with pytest.raises(ClientError, match="InvalidRequest"):
        s3_of_user.put_object(Bucket=bucket, Key="locks/one/below", Body=b"")


def test_what_deletes_most_of_a_drive_is_held(drive_server, in_a_space):
    """Mass deletions are held back for access keys, too: over 1,000 entries and half of the drive (see sharing.md)."""
    user = sign_up_in(in_a_space, BINARY, drive_server, "sweeper")
    owner, s3, bucket = Drive(user), s3_of(BINARY, drive_server, user.name), f"{user.owner}--drive"
    for number in range(60):
        owner.put(f"/0/{number}", b"x")
    for number in range(1, 20):
        owner.copy("/0", f"/{number}")
    names = [f"{folder}/{number}" for folder in range(20) for number in range(60)]
    delete = lambda some: s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": name} for name in some]})
    assert "Errors" not in delete(names[:1000])
    later = delete(names[1000:])
    # The limit is 1,000 entries without the largest deletion, which is a single entry here.
    assert len(later["Deleted"]) == 1
    assert {error["Code"] for error in later["Errors"]} == {"AccessDenied"} and len(later["Errors"]) == 199
    with pytest.raises(ClientError, match="AccessDenied"):
        s3.delete_object(Bucket=bucket, Key=names[-1])
    assert len(s3.list_objects_v2(Bucket=bucket, Prefix="19/")["Contents"]) == 60
    s3.put_object(Bucket=bucket, Key="goes on", Body=b"x")
    (held,) = owner.session.get(f"{user.url}/account", timeout=60).json()["held"]
    assert held["device"].endswith("S3")
    undone = []
    while not undone or undone[-1]["has_more"]:
        undone.append(owner.call("mass_delete/undo", device=held["device"]))
    assert sum(step["entries"] for step in undone) == 1001
    assert sum(kind != "folder" for kind in owner.tree().values()) == 1201
    s3.delete_object(Bucket=bucket, Key=names[-1])


def test_what_a_drive_has_not_is_said(s3_of_user, bucket, in_a_space):
    # Only an administrator may delete a space.
    with pytest.raises(ClientError, match="AccessDenied" if in_a_space else "NotImplemented"):
        s3_of_user.delete_bucket(Bucket=bucket)
    with pytest.raises(ClientError, match="InvalidBucketName"):
        s3_of_user.create_bucket(Bucket="somebody--drive")
