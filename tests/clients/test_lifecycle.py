"""Lifecycle rules at work, with days of two seconds."""

from contextlib import ExitStack

from test_iam_limits import enable_versioning
from test_named_keys import start
from test_replication import wait_until


def test_rules_expire_versions_markers_and_uploads(tmp_path):
    with ExitStack() as stack:
        s3 = start(stack, tmp_path / "server", "s3.lifecycle_day=2s").endpoint.boto3()
        s3.create_bucket(Bucket="logs")
        enable_versioning(s3, "logs")
        rules = [
            {
                "Status": "Enabled", "Filter": {"Prefix": prefix}, "Expiration": {"Days": days},
                "NoncurrentVersionExpiration": {"NoncurrentDays": days}, "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": days},
            }
            for prefix, days in [("short", 1), ("long", 3650)]
        ]  # fmt: skip
        s3.put_bucket_lifecycle_configuration(Bucket="logs", LifecycleConfiguration={"Rules": rules})
        for key in ("short", "long"):
            s3.put_object(Bucket="logs", Key=key)
            s3.create_multipart_upload(Bucket="logs", Key=key)

        def left():
            listed = s3.list_object_versions(Bucket="logs") | s3.list_multipart_uploads(Bucket="logs")
            return [[entry["Key"] for entry in listed.get(kind, [])] for kind in ("Versions", "DeleteMarkers", "Uploads")]

        wait_until("only what lives long is left", lambda: left() == [["long"], [], ["long"]])
