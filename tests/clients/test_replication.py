"""boto3: copies in a second bucket are what clients see in the first. Between regions, see tests/server/regions."""

import os
import time

from botocore.exceptions import ClientError

from payload import MIB, payload

COPY_SECONDS_MAX = 120


def wait_until(what, holds):
    """Waits until `holds` returns a true value, and returns it."""
    end = time.monotonic() + COPY_SECONDS_MAX
    while time.monotonic() < end:
        before = seconds_of_commands()
        if answer := holds():
            return answer
        # A check that runs commands gets a tenth of a core.
        time.sleep(min(max(10 * (seconds_of_commands() - before), 0.2), 1))
    raise AssertionError(f"not within {COPY_SECONDS_MAX} s: {what}")


def seconds_of_commands():
    """Returns the processor time of all child processes that have ended."""
    times = os.times()
    return times.children_user + times.children_system


def head(s3, **target):
    try:
        return s3.head_object(**target)
    except ClientError as error:
        assert error.response["Error"]["Code"] == "404", error
        return None


def copy_of(s3, bucket, there, key):
    """Returns the HEAD of the copy, which must match the latest version of the source in all that clients see."""
    source = s3.head_object(Bucket=bucket, Key=key)
    copy = wait_until(f"a copy of {key}", lambda: head(s3, Bucket=there, Key=key, VersionId=source["VersionId"]))
    wait_until(f"{key} is COMPLETED", lambda: s3.head_object(Bucket=bucket, Key=key)["ReplicationStatus"] == "COMPLETED")
    assert copy["ReplicationStatus"] == "REPLICA"
    for same in ("VersionId", "ETag", "LastModified", "ContentLength", "ContentType", "Metadata"):
        assert copy[same] == source[same], same
    return copy


def test_a_copy_is_the_version(s3, bucket, tmp_path):
    there = f"{bucket}-there"
    s3.create_bucket(Bucket=there)
    for versioned in (bucket, there):
        s3.put_bucket_versioning(Bucket=versioned, VersioningConfiguration={"Status": "Enabled"})
    s3.put_object(Bucket=bucket, Key="before", Body=b"x")
    rule = {
        "Priority": 0, "Status": "Enabled", "Filter": {}, "DeleteMarkerReplication": {"Status": "Enabled"},
        "ExistingObjectReplication": {"Status": "Enabled"}, "Destination": {"Bucket": f"arn:aws:s3:::{there}"},
    }  # fmt: skip
    role = "arn:aws:iam::000000000001:role/service-role/replication"
    s3.put_bucket_replication(Bucket=bucket, ReplicationConfiguration={"Role": role, "Rules": [rule]})

    copy_of(s3, bucket, there, "before")
    for size in (0, 1000, 40 * MIB):
        s3.put_object(Bucket=bucket, Key="k", Body=payload(size), ContentType="text/x-jar", Metadata={"k": "v"}, Tagging="team=kiln")
        assert copy_of(s3, bucket, there, "k")["TagCount"] == 1
        assert s3.get_object(Bucket=there, Key="k")["Body"].read() == payload(size)
        # The copy is a single object without parts, however it was sent.
        assert "PartsCount" not in s3.head_object(Bucket=there, Key="k", PartNumber=1)
    s3.put_object_tagging(Bucket=bucket, Key="k", Tagging={"TagSet": [{"Key": "team", "Value": "glaze"}]})
    wait_until("the new tag", lambda: s3.get_object_tagging(Bucket=there, Key="k")["TagSet"][0]["Value"] == "glaze")

    (tmp_path / "file").write_bytes(payload(20 * MIB))
    s3.upload_file(str(tmp_path / "file"), bucket, "parts")
    copy_of(s3, bucket, there, "parts")
    assert [s3.head_object(Bucket=name, Key="parts", PartNumber=1)["PartsCount"] for name in (bucket, there)] == [3, 3]
    assert s3.get_object(Bucket=there, Key="parts")["Body"].read() == payload(20 * MIB)

    marker = s3.delete_object(Bucket=bucket, Key="k")["VersionId"]
    wait_until("the delete marker", lambda: head(s3, Bucket=there, Key="k") is None)
    assert [row["VersionId"] for row in s3.list_object_versions(Bucket=there)["DeleteMarkers"]] == [marker]
