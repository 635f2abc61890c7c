"""An imported bucket policy answers as it did in the real MinIO."""

import requests

from test_iam_limits import enable_versioning, policy
from test_import_directory import minio, server, take_over  # noqa: F401

OF_OBJECTS = ["s3:GetObject", "s3:GetObjectTagging", "s3:DeleteObjectTagging", "s3:DeleteObject"]


def statement(effect, actions, *resources, element="Resource"):
    return {"Effect": effect, "Principal": "*", "Action": actions, element: [f"arn:aws:s3:::{name}" for name in resources]}


POLICIES = {
    "allowed": [statement("Allow", OF_OBJECTS, "allowed/*"), statement("Allow", "s3:ListBucket", "allowed")],
    "denied": [statement("Allow", "s3:*", "denied", "denied/*"), statement("Deny", OF_OBJECTS, "denied/*")],
    "excepted": [statement("Allow", "s3:*", "excepted", "excepted/*"), statement("Deny", "s3:*", "excepted/*", element="NotResource")],
    "versions": [statement("Allow", "s3:GetObjectVersion", "versions/*")],
}


def answers(endpoint, bucket):
    """Returns which anonymous requests succeed. Root's must."""
    root = endpoint.boto3()
    version = root.put_object(Bucket=bucket, Key="k", Body=b"jar")["VersionId"]
    assert root.get_object(Bucket=bucket, Key="k", VersionId=version)["Body"].read() == b"jar"
    assert root.list_objects_v2(Bucket=bucket)["KeyCount"] == 1
    asked = ["GET ", "GET ?versions", "GET /k", "GET /k?versionId=V", "GET /k?tagging&versionId=V"]
    asked += ["DELETE /k?tagging&versionId=V", "DELETE /k?versionId=V"]

    def succeeds(method, path):
        url = f"{endpoint.url}/{bucket}{path.replace('=V', f'={version}')}"
        return requests.request(method, url, verify=endpoint.ca_file, timeout=60).ok

    return [request for request in asked if succeeds(*request.split(" "))]


def test_bucket_policies_keep_their_meaning(server, tmp_path):  # noqa: F811
    def stored():
        return [server.endpoint.boto3().get_bucket_policy(Bucket=bucket)["Policy"] for bucket in POLICIES]

    with minio(tmp_path / "disk", server, tmp_path) as move:
        for bucket, statements in POLICIES.items():
            move.old.create_bucket(Bucket=bucket)
            enable_versioning(move.old, bucket)
            move.old.put_bucket_policy(Bucket=bucket, Policy=policy(*statements))
        move.run()
        first = stored()
        for bucket in POLICIES:
            assert answers(server.endpoint, bucket) == answers(move.source, bucket), bucket
    take_over(server, [tmp_path / "disk"], "--delete")
    assert stored() == first
