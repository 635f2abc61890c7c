"""MinIO's OpenID variables: a token gets the policies that MinIO would give it, and nothing else."""

from contextlib import ExitStack

import boto3
import pytest
from minio import Minio
from minio.credentials import WebIdentityProvider

from test_iam import code_of
from test_single_sign_on import CLIENT, SELF, Provider

# As MinIO prints it for the client.
ROLE = "arn:minio:iam:::role/dv8jfplusNyAabsCxzIHceGelOM"


@pytest.fixture
def provider(tmp_path):
    with ExitStack() as stack:
        provider = Provider(tmp_path)
        provider.start("https://127.0.0.1:1", True, stack)
        provider.hire("ana", groups=["readonly"])
        provider.hire("ben", groups=["staff"], policy="readwrite")
        yield provider


def start(hosts, provider, **more):
    variables = {"CONFIG_URL": f"{provider.issuer}/.well-known/openid-configuration", "CLIENT_ID": CLIENT, **more}
    hosts.start(0, listed=1, **{f"MINIO_IDENTITY_OPENID_{name}_WORK": value for name, value in variables.items()})
    hosts.wait(lambda: hosts.health(0) == 200)
    hosts.s3(0).create_bucket(Bucket="kept")
    hosts.s3(0).put_object(Bucket="kept", Key="a", Body=b"a")


def client(hosts, token: str, role=None) -> Minio:
    credentials = WebIdentityProvider(jwt_provider_func=lambda: {"id_token": token}, sts_endpoint=hosts.url(0), role_arn=role)
    return Minio(endpoint=f"127.0.0.1:{hosts.ports[0]}", credentials=credentials, secure=False, region="us-east-1")


def check_only_reads(minio: Minio) -> None:
    assert minio.get_object(bucket_name="kept", object_name="a").read() == b"a"
    with pytest.raises(Exception, match="AccessDenied"):
        minio.remove_object(bucket_name="kept", object_name="a")


def test_only_the_named_claim_gives_policies(hosts, provider):
    start(hosts, provider, CLAIM_NAME="groups")
    check_only_reads(client(hosts, provider.id_token("ana")))
    sts = boto3.client("sts", endpoint_url=hosts.url(0), region_name="us-east-1")
    for role in [SELF, "arn:aws:iam:::role/claims"]:
        asked = {"RoleArn": role, "RoleSessionName": "ben", "WebIdentityToken": provider.id_token("ben")}
        assert code_of(sts.assume_role_with_web_identity, **asked) == "IDPRejectedClaim"


def test_a_role_policy_is_for_everybody_whatever_the_claims(hosts, provider):
    start(hosts, provider, ROLE_POLICY="readonly")
    check_only_reads(client(hosts, provider.id_token("ben"), ROLE))
