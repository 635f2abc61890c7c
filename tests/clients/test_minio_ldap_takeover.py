"""The access keys and policies of LDAP users keep their rights when Onggi takes over from a real MinIO."""

import json

from botocore.exceptions import ClientError
from minio import MinioAdmin
from minio.credentials import LdapIdentityProvider

from endpoint import Endpoint
from ldap_servers import BASE, PASSWORD
from test_iam_limits import policy
from test_import_directory import SECRETS, minio
from test_minio_takeover import on
from test_replication import wait_until

SECRET = "a-password"
OF_OWN_FOLDER = {"Effect": "Allow", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": ["arn:aws:s3:::jars/${ldap:username}/*"]}
READING = {"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::jars/*"]}
# Ana has a policy through her group, and Ben has one of his own. Each key has an owner, terms, and the rights that result.
KEYS = {
    "of-ana": ("ana", {}, {"get ana/a", "get ben/a"}),
    "of-ben": ("ben", {}, {"get ben/a", "put ben/a"}),
    "limited": ("ben", {"policy": json.loads(policy(READING))}, {"get ben/a"}),
    "disabled": ("ben", {}, set()),
}


def variables(slapd) -> dict[str, str]:
    ldap = {
        "SERVER_ADDR": slapd.url.removeprefix("ldap://"), "SERVER_INSECURE": "on", "LOOKUP_BIND_DN": slapd.reader,
        "LOOKUP_BIND_PASSWORD": PASSWORD, "USER_DN_SEARCH_BASE_DN": f"ou=people,{BASE}", "USER_DN_SEARCH_FILTER": "(uid=%s)",
        "GROUP_SEARCH_BASE_DN": f"ou=groups,{BASE}", "GROUP_SEARCH_FILTER": "(&(objectclass=groupOfNames)(member=%d))",
    }  # fmt: skip
    return {f"MINIO_IDENTITY_LDAP_{name}": value for name, value in ldap.items()}


def admin_as(endpoint: Endpoint, name: str) -> MinioAdmin:
    return MinioAdmin(endpoint=endpoint.host, credentials=LdapIdentityProvider(endpoint.url, name, PASSWORD), secure=False)


def rights(endpoint: Endpoint, access_key: str) -> set[str]:
    s3, allowed = Endpoint(endpoint.url, access_key, SECRET).boto3(), set()
    for verb, call in [("get", s3.get_object), ("put", s3.put_object)]:
        for key in ["ana/a", "ben/a"]:
            try:
                call(Bucket="jars", Key=key)
                allowed.add(f"{verb} {key}")
            except ClientError as error:
                assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, error
    return allowed


def check(endpoint: Endpoint):
    assert {key: rights(endpoint, key) for key in KEYS} == {key: expected for key, (_, _, expected) in KEYS.items()}


def fill(move, slapd, run) -> dict[str, str]:
    """Returns the DNs. Ana's has characters that need escaping."""
    ben = slapd.add(f"uid=ben,ou=people,{BASE}", objectClass="inetOrgPerson", cn="Ben", sn="ben", userPassword=PASSWORD)
    dns = {"ana": slapd.hire("ana"), "ben": ben}
    dns["readers"] = slapd.group("readers", dns["ana"])
    move.old.create_bucket(Bucket="jars")
    for key in ["ana/a", "ben/a"]:
        move.old.put_object(Bucket="jars", Key=key)
    run("mc", "alias", "set", "old", move.source.url, move.source.access_key, move.source.secret_key)
    for name, statement, holder in [("reading", READING, f"--group={dns['readers']}"), ("own", OF_OWN_FOLDER, f"--user={ben}")]:
        move.minio_admin().policy_add(name, policy=json.loads(policy(statement)))
        run("mc", "idp", "ldap", "policy", "attach", "old", name, holder)
    for key, (owner, terms, _) in KEYS.items():
        admin_as(move.source, owner).add_service_account(access_key=key, secret_key=SECRET, **terms)
    run("mc", "admin", "user", "svcacct", "disable", "old", "disabled")
    return dns


def test_the_keys_of_ldap_users_keep_their_rights_and_follow_the_directory(tmp_path, slapd):
    disk = tmp_path / "disks" / "d1"
    start = on(tmp_path, disk, **SECRETS, **variables(slapd), ONGGI_LDAP_CHECK_INTERVAL="1s")
    with minio(disk, start, tmp_path, **variables(slapd)) as move:
        dns = fill(move, slapd, start.run)
        check(move.source)

    with start:
        check(start.endpoint)
        # People still sign in, and get the policies of their DN.
        admin_as(start.endpoint, "ben").add_service_account(access_key="new", secret_key=SECRET)
        assert rights(start.endpoint, "new") == {"get ben/a", "put ben/a"}

        slapd.change(dns["readers"], "add", "member", dns["ben"])
        wait_until("Ben's key has the rights of his new group", lambda: "get ana/a" in rights(start.endpoint, "of-ben"))
        # A check of the directory has run by now, and must have found Ana under her DN too.
        assert rights(start.endpoint, "of-ana") == {"get ana/a", "get ben/a"}
        slapd.tool("ldapdelete", dns["ana"])
        wait_until("Ana's key has no rights", lambda: not rights(start.endpoint, "of-ana"))
        assert rights(start.endpoint, "limited") == {"get ana/a", "get ben/a"}
