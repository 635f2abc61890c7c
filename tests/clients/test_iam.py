"""IAM and STS, as boto3, aws-cli and Terraform's provider call them, and what the keys that they make can do."""

import json

import boto3
import pytest
from botocore.exceptions import ClientError

NAME = "deploy@ci"


def code_of(call, **parameters):
    with pytest.raises(ClientError) as refused:
        call(**parameters)
    return refused.value.response["Error"]["Code"]


def with_key(endpoint, key, service="s3"):
    return boto3.client(
        service, endpoint_url=endpoint.url, region_name=endpoint.region,
        aws_access_key_id=key["AccessKeyId"], aws_secret_access_key=key["SecretAccessKey"],
        verify=str(endpoint.ca_file) if endpoint.ca_file else None,
    )  # fmt: skip


@pytest.mark.http_and_https
def test_a_user_whose_key_reaches_one_bucket(endpoint, s3, bucket):
    iam = endpoint.boto3("iam")
    user = iam.create_user(UserName=NAME, Path="/ci/", Tags=[{"Key": "team", "Value": "한글 & more"}])["User"]
    assert user["Arn"] == f"arn:aws:iam::000000000001:user/ci/{NAME}"
    assert iam.get_user(UserName=NAME)["User"]["Tags"] == [{"Key": "team", "Value": "한글 & more"}]
    assert code_of(iam.create_user, UserName=NAME) == "EntityAlreadyExists"
    assert iam.list_groups_for_user(UserName=NAME)["Groups"] == []

    key = iam.create_access_key(UserName=NAME)["AccessKey"]
    limited = with_key(endpoint, key)
    assert code_of(limited.put_object, Bucket=bucket, Key="a", Body=b"a") == "AccessDenied"
    document = {"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Action": ["s3:PutObject", "s3:GetObject"], "Resource": f"arn:aws:s3:::{bucket}/${{aws:username}}/*"},
        {"Effect": "Allow", "Action": "s3:ListBucket", "Resource": f"arn:aws:s3:::{bucket}"},
    ]}  # fmt: skip
    iam.put_user_policy(UserName=NAME, PolicyName="home", PolicyDocument=json.dumps(document))
    assert iam.get_user_policy(UserName=NAME, PolicyName="home")["PolicyDocument"] == document
    assert iam.list_user_policies(UserName=NAME)["PolicyNames"] == ["home"]
    limited.put_object(Bucket=bucket, Key=f"{NAME}/a", Body=b"a")
    assert limited.get_object(Bucket=bucket, Key=f"{NAME}/a")["Body"].read() == b"a"
    assert code_of(limited.put_object, Bucket=bucket, Key="b", Body=b"b") == "AccessDenied"
    assert code_of(limited.delete_object, Bucket=bucket, Key=f"{NAME}/a") == "AccessDenied"
    assert [shown["Name"] for shown in limited.list_buckets()["Buckets"]] == [bucket]

    # It can make no key, neither for itself nor for others.
    own = with_key(endpoint, key, "iam")
    assert own.get_user()["User"]["UserName"] == NAME
    assert code_of(own.create_access_key) == code_of(own.create_user, UserName="more") == "AccessDenied"
    assert code_of(iam.delete_user, UserName=NAME) == "DeleteConflict"

    iam.update_access_key(UserName=NAME, AccessKeyId=key["AccessKeyId"], Status="Inactive")
    assert [shown["Status"] for shown in iam.list_access_keys(UserName=NAME)["AccessKeyMetadata"]] == ["Inactive"]
    assert code_of(limited.list_objects_v2, Bucket=bucket) == "InvalidAccessKeyId"
    iam.delete_access_key(UserName=NAME, AccessKeyId=key["AccessKeyId"])
    iam.delete_user_policy(UserName=NAME, PolicyName="home")
    iam.delete_user(UserName=NAME)
    assert code_of(iam.get_user, UserName=NAME) == "NoSuchEntity"


def test_who_calls(run, endpoint):
    trust = endpoint.trust("AWS_CA_BUNDLE")
    identity = json.loads(run("aws", "sts", "get-caller-identity", "--endpoint-url", endpoint.url, **trust))
    assert identity == {"UserId": "000000000001", "Account": "000000000001", "Arn": "arn:aws:iam::000000000001:user/root"}
    names = ["alpha", "beta", "gamma"]
    iam = endpoint.boto3("iam")
    for name in names:
        iam.create_user(UserName=name)
    listed = run("aws", "iam", "list-users", "--page-size", "2", "--endpoint-url", endpoint.url, **trust)
    assert [user["UserName"] for user in json.loads(listed)["Users"]] == names
    for name in names:
        iam.delete_user(UserName=name)


def test_what_is_refused(endpoint):
    iam = endpoint.boto3("iam")
    iam.create_user(UserName="strict")
    put = {"UserName": "strict", "PolicyName": "p"}
    for document in ["{", '{"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "*", "Principal": "*"}}']:
        assert code_of(iam.put_user_policy, PolicyDocument=document, **put) == "MalformedPolicyDocument"
    assert code_of(iam.create_user, UserName="b", PermissionsBoundary="arn:aws:iam::1:policy/p") == "NotImplemented"
    assert code_of(iam.create_role, RoleName="r", AssumeRolePolicyDocument="{}") == "MalformedPolicyDocument"
    assert code_of(iam.create_login_profile, UserName="strict", Password="a password") == "NotImplemented"
    assert code_of(iam.create_policy, PolicyName="p", PolicyDocument="{") == "MalformedPolicyDocument"
    assert code_of(iam.attach_user_policy, UserName="strict", PolicyArn="arn:aws:iam::aws:policy/ReadOnlyAccess") == "NoSuchEntity"
    assert code_of(iam.create_user, UserName="root") == "EntityAlreadyExists"
    assert code_of(iam.create_access_key) == "AccessDenied"
    forged = with_key(endpoint, {"AccessKeyId": endpoint.access_key, "SecretAccessKey": "wrong"}, "iam")
    assert code_of(forged.get_user) == "SignatureDoesNotMatch"
    iam.delete_user(UserName="strict")


def test_groups_and_managed_policies(endpoint, s3, bucket):
    """In the order in which Terraform makes, changes and removes them."""
    iam = endpoint.boto3("iam")

    def allow(*actions):
        return json.dumps({"Statement": {"Effect": "Allow", "Action": actions, "Resource": f"arn:aws:s3:::{bucket}*"}})

    policy = iam.create_policy(PolicyName="write", Path="/ci/", PolicyDocument=allow("s3:PutObject"), Description="in")["Policy"]
    arn = policy["Arn"]
    assert (arn, policy["DefaultVersionId"]) == ("arn:aws:iam::000000000001:policy/ci/write", "v1")
    group = iam.create_group(GroupName="builders")["Group"]
    assert group["Arn"] == "arn:aws:iam::000000000001:group/builders"
    iam.attach_group_policy(GroupName="builders", PolicyArn=arn)
    iam.create_user(UserName="builder")
    limited = with_key(endpoint, iam.create_access_key(UserName="builder")["AccessKey"])
    assert code_of(limited.put_object, Bucket=bucket, Key="a", Body=b"a") == "AccessDenied"
    iam.add_user_to_group(GroupName="builders", UserName="builder")
    limited.put_object(Bucket=bucket, Key="a", Body=b"a")
    assert code_of(limited.get_object, Bucket=bucket, Key="a") == "AccessDenied"

    second = iam.create_policy_version(PolicyArn=arn, PolicyDocument=allow("s3:GetObject"), SetAsDefault=True)["PolicyVersion"]
    assert (second["VersionId"], second["IsDefaultVersion"]) == ("v2", True)
    assert limited.get_object(Bucket=bucket, Key="a")["Body"].read() == b"a"
    assert code_of(limited.put_object, Bucket=bucket, Key="a", Body=b"a") == "AccessDenied"
    versions = iam.list_policy_versions(PolicyArn=arn)["Versions"]
    assert [(version["VersionId"], version["IsDefaultVersion"]) for version in versions] == [("v1", False), ("v2", True)]
    assert iam.get_policy_version(PolicyArn=arn, VersionId="v1")["PolicyVersion"]["Document"] == json.loads(allow("s3:PutObject"))
    assert iam.get_policy(PolicyArn=arn)["Policy"]["AttachmentCount"] == 1
    assert [listed["PolicyName"] for listed in iam.list_policies(Scope="Local")["Policies"]] == ["write"]

    read_only = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
    iam.attach_user_policy(UserName="builder", PolicyArn=read_only)
    assert [listed["Key"] for listed in limited.list_objects_v2(Bucket=bucket)["Contents"]] == ["a"]
    attached = iam.list_attached_user_policies(UserName="builder")["AttachedPolicies"]
    assert attached == [{"PolicyName": "AmazonS3ReadOnlyAccess", "PolicyArn": read_only}]
    assert iam.list_attached_group_policies(GroupName="builders")["AttachedPolicies"][0]["PolicyArn"] == arn
    assert [listed["GroupName"] for listed in iam.list_groups_for_user(UserName="builder")["Groups"]] == ["builders"]
    assert [user["UserName"] for user in iam.get_group(GroupName="builders")["Users"]] == ["builder"]

    assert code_of(iam.delete_policy, PolicyArn=arn) == code_of(iam.delete_group, GroupName="builders") == "DeleteConflict"
    assert code_of(iam.delete_policy_version, PolicyArn=arn, VersionId="v2") == "DeleteConflict"
    iam.remove_user_from_group(GroupName="builders", UserName="builder")
    iam.detach_user_policy(UserName="builder", PolicyArn=read_only)
    assert code_of(limited.get_object, Bucket=bucket, Key="a") == "AccessDenied"
    iam.detach_group_policy(GroupName="builders", PolicyArn=arn)
    iam.delete_group(GroupName="builders")
    iam.delete_policy_version(PolicyArn=arn, VersionId="v1")
    iam.delete_policy(PolicyArn=arn)
    for key in iam.list_access_keys(UserName="builder")["AccessKeyMetadata"]:
        iam.delete_access_key(UserName="builder", AccessKeyId=key["AccessKeyId"])
    iam.delete_user(UserName="builder")


def with_session(endpoint, credentials, service="s3"):
    return boto3.client(
        service, endpoint_url=endpoint.url, region_name=endpoint.region,
        aws_access_key_id=credentials["AccessKeyId"], aws_secret_access_key=credentials["SecretAccessKey"],
        aws_session_token=credentials["SessionToken"], verify=str(endpoint.ca_file) if endpoint.ca_file else None,
    )  # fmt: skip


@pytest.mark.http_and_https
def test_a_role_is_assumed_for_a_while(endpoint, s3, bucket, fetch):
    iam, sts = endpoint.boto3("iam"), endpoint.boto3("sts")
    iam.create_user(UserName="backup")
    key = iam.create_access_key(UserName="backup")["AccessKey"]
    user = "arn:aws:iam::000000000001:user/backup"
    trust = {"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Principal": {"AWS": "000000000001"}, "Action": "sts:AssumeRole"}]}  # fmt: skip
    created = iam.create_role(RoleName="reader", AssumeRolePolicyDocument=json.dumps(trust), Description="reads")["Role"]
    arn = created["Arn"]
    assert (arn, created["AssumeRolePolicyDocument"]) == ("arn:aws:iam::000000000001:role/reader", trust)
    reads = {"Statement": {"Effect": "Allow", "Action": ["s3:GetObject", "s3:ListBucket"], "Resource": "arn:aws:s3:::*"}}
    iam.put_role_policy(RoleName="reader", PolicyName="read", PolicyDocument=json.dumps(reads))

    of_user = with_key(endpoint, key, "sts")
    assert code_of(of_user.assume_role, RoleArn=arn, RoleSessionName="night") == "AccessDenied"
    trust["Statement"][0]["Principal"]["AWS"] = ["000000000001", user]
    iam.update_assume_role_policy(RoleName="reader", PolicyDocument=json.dumps(trust))
    assumed = of_user.assume_role(RoleArn=arn, RoleSessionName="night")
    assert assumed["AssumedRoleUser"]["Arn"] == "arn:aws:sts::000000000001:assumed-role/reader/night"
    s3.put_object(Bucket=bucket, Key="a", Body=b"jar")
    reader = with_session(endpoint, assumed["Credentials"])
    assert reader.get_object(Bucket=bucket, Key="a")["Body"].read() == b"jar"
    assert code_of(reader.put_object, Bucket=bucket, Key="b", Body=b"") == "AccessDenied"
    assert fetch(reader.generate_presigned_url("get_object", Params={"Bucket": bucket, "Key": "a"}))[:2] == (200, b"jar")
    who = with_session(endpoint, assumed["Credentials"], "sts")
    assert who.get_caller_identity()["Arn"] == assumed["AssumedRoleUser"]["Arn"]
    assert code_of(who.get_session_token) == "AccessDenied"

    # A policy limits the session further, and never widens it.
    narrow = {"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": f"arn:aws:s3:::{bucket}/b"}}
    assumed = sts.assume_role(RoleArn=arn, RoleSessionName="narrow", Policy=json.dumps(narrow))["Credentials"]
    assert code_of(with_session(endpoint, assumed).get_object, Bucket=bucket, Key="a") == "AccessDenied"
    assert code_of(with_session(endpoint, assumed).put_object, Bucket=bucket, Key="b", Body=b"") == "AccessDenied"

    # The token belongs to its key, and the session ends with the role.
    own = sts.get_session_token(DurationSeconds=900)["Credentials"]
    with_session(endpoint, own).put_object(Bucket=bucket, Key="b", Body=b"")
    mixed = with_session(endpoint, own | {"SessionToken": assumed["SessionToken"]})
    assert code_of(mixed.list_buckets) == "InvalidAccessKeyId"
    assert code_of(with_key(endpoint, own).list_buckets) == "InvalidAccessKeyId"
    iam.delete_role_policy(RoleName="reader", PolicyName="read")
    iam.delete_role(RoleName="reader")
    assert code_of(reader.get_object, Bucket=bucket, Key="a") == "InvalidAccessKeyId"
    iam.create_role(RoleName="reader", AssumeRolePolicyDocument=json.dumps(trust))
    assert code_of(reader.get_object, Bucket=bucket, Key="a") == "InvalidAccessKeyId", "a new role of the same name"
    iam.delete_role(RoleName="reader")
    iam.delete_access_key(UserName="backup", AccessKeyId=key["AccessKeyId"])
    iam.delete_user(UserName="backup")


def test_a_federated_user_may_do_what_its_caller_and_its_policies_allow(endpoint, s3, bucket):
    iam = endpoint.boto3("iam")
    iam.create_user(UserName="broker")
    key = iam.create_access_key(UserName="broker")["AccessKey"]
    broker = with_key(endpoint, key, "sts")
    assert code_of(broker.get_federation_token, Name="bob") == "AccessDenied"
    rights = [
        {"Effect": "Allow", "Action": "sts:GetFederationToken", "Resource": "arn:aws:sts::000000000001:federated-user/b*"},
        {"Effect": "Allow", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": f"arn:aws:s3:::{bucket}/*"},
    ]
    iam.put_user_policy(UserName="broker", PolicyName="p", PolicyDocument=json.dumps({"Statement": rights}))
    assert code_of(broker.get_federation_token, Name="ann") == "AccessDenied"
    assert code_of(broker.get_federation_token, Name="bob", Tags=[{"Key": "a", "Value": "b"}]) == "AccessDenied"

    own = {
        "Effect": "Allow", "Action": "s3:*", "Resource": f"arn:aws:s3:::{bucket}/${{aws:userid}}",
        "Condition": {"StringEquals": {"aws:PrincipalType": "FederatedUser"}},
    }  # fmt: skip
    token = broker.get_federation_token(Name="bob", Policy=json.dumps({"Version": "2012-10-17", "Statement": own}))
    user = {"FederatedUserId": "000000000001:bob", "Arn": "arn:aws:sts::000000000001:federated-user/bob"}
    assert token["FederatedUser"] == user
    bob, sts = with_session(endpoint, token["Credentials"]), with_session(endpoint, token["Credentials"], "sts")
    home = {"Bucket": bucket, "Key": user["FederatedUserId"]}
    bob.put_object(**home, Body=b"jar")
    assert code_of(bob.put_object, Bucket=bucket, Key="other") == "AccessDenied", "its policy does not allow it"
    assert code_of(bob.delete_object, **home) == "AccessDenied", "its caller may not"
    assert sts.get_caller_identity()["Arn"] == user["Arn"]
    assert code_of(sts.get_federation_token, Name="bea") == "AccessDenied"

    def federated(**policies):
        return with_session(endpoint, endpoint.boto3("sts").get_federation_token(Name="bea", **policies)["Credentials"])

    assert code_of(federated().get_object, **home) == "AccessDenied"
    reader = federated(PolicyArns=[{"arn": "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"}])
    assert reader.get_object(**home)["Body"].read() == b"jar"
    assert code_of(reader.put_object, **home) == "AccessDenied"
    assert code_of(federated, PolicyArns=[{"arn": "arn:aws:iam::000000000001:policy/missing"}]) == "NoSuchEntity"

    iam.delete_access_key(UserName="broker", AccessKeyId=key["AccessKeyId"])
    assert code_of(bob.get_object, **home) == "InvalidAccessKeyId"
    iam.delete_user_policy(UserName="broker", PolicyName="p")
    iam.delete_user(UserName="broker")
