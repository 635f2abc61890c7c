"""Cases of users, groups, service accounts and policies, and what each identity may do."""

import json
from collections.abc import Iterator
from dataclasses import replace
from random import Random

from differential.steps import (
    ANONYMOUS,
    ROOT,
    Case,
    Step,
    admin,
    create_bucket,
    get,
    get_setting,
    put,
    put_setting,
    set_versioning,
    tagging,
)

ACTIONS = [
    "s3:*", "s3:Get*", "s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:ListBucket", "s3:GetObjectVersion", "s3:DeleteObjectVersion",
    "s3:ListBucketVersions", "s3:PutObjectTagging", "s3:GetObjectTagging", "s3:GetBucketLocation", "s3:ListBucketMultipartUploads",
]
RESOURCES = ["{}", "{}/*", "{}*", "{}/open/*", "{}/op?n/k", "{}/home/${{aws:username}}/*", "{}/home/${{aws:userid}}/*"]
CONDITIONS = [
    {"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}, {"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}},
    {"Bool": {"aws:SecureTransport": "false"}}, {"StringLike": {"aws:UserAgent": "diff*"}}, {"StringLike": {"aws:username": "user-*"}},
    {"StringEquals": {"aws:principaltype": "User"}}, {"StringNotEquals": {"aws:Referer": "x"}}, {"Null": {"aws:Referer": "true"}},
    {"DateGreaterThan": {"aws:CurrentTime": "2020-01-01T00:00:00Z"}}, {"StringLike": {"s3:prefix": "open/*"}},
    {"StringEquals": {"s3:ExistingObjectTag/a": "1"}}, {"ForAnyValue:StringEquals": {"s3:RequestObjectTagKeys": "a"}},
]
SECRET = "a-secret-key"


def cases(random: Random) -> Iterator[Case]:
    for generate in (users, bucket_policies, fixed_identities):
        yield from generate(random)


def statement(random: Random, bucket: str) -> dict:
    effect = "Deny" if random.random() < 0.2 else "Allow"
    resources = [f"arn:aws:s3:::{pattern.format(bucket)}" for pattern in random.sample(RESOURCES, random.randint(1, 3))]
    drawn = {"Effect": effect, "Action": random.sample(ACTIONS, random.randint(1, 4)), "Resource": resources}
    return drawn | ({"Condition": random.choice(CONDITIONS)} if random.random() < 0.35 else {})


def policy(*statements: dict) -> dict:
    return {"Version": "2012-10-17", "Statement": list(statements)}


def allow(actions: str, *resources: str) -> dict:
    named = {"Resource": [f"arn:aws:s3:::{resource}" for resource in resources]} if resources else {}
    return {"Effect": "Allow", "Action": actions.split()} | named


def add_user(name: str, secret: str = SECRET) -> Step:
    return admin("PUT", "add-user", {"accessKey": name}, json.dumps({"secretKey": secret, "status": "enabled"}), is_sealed=True)


def grant(name: str, document: dict, is_group: bool = False) -> list[Step]:
    attachment = {"policyName": f"of-{name}", "userOrGroup": name, "isGroup": json.dumps(is_group)}
    creation = admin("PUT", "add-canned-policy", {"name": f"of-{name}"}, json.dumps(document))
    return [creation, admin("PUT", "set-user-or-group-policy", attachment)]


def join(group: str, user: str) -> Step:
    return admin("PUT", "update-group-members", {}, json.dumps({"group": group, "members": [user], "isRemove": False}))


def add_key(name: str, parent: str, document: dict | None, secret: str = SECRET) -> Step:
    request = {"targetUser": parent, "accessKey": name, "secretKey": secret} | ({"policy": document} if document else {})
    return admin("PUT", "add-service-account", {}, json.dumps(request), is_sealed=True)


def probes(bucket: str, keys: tuple[str, str] | None, user: str) -> list[Step]:
    path = f"/{bucket}/open/k"
    steps = [
        get(path),
        replace(get(path, versionId="null"), operation="GetObject of a version"),
        replace(get(f"/{bucket}/home/{user}/k"), operation="GetObject of a missing key"),
        get_setting(path, "tagging"),
        get_setting(f"/{bucket}", "location"),
        Step("HeadBucket", "HEAD", f"/{bucket}"),
        Step("ListBuckets", "GET", "/"),
        Step("ListObjects", "GET", f"/{bucket}", {"prefix": "open/"}),
        Step("ListObjectVersions", "GET", f"/{bucket}", {"versions": ""}),
        Step("ListMultipartUploads", "GET", f"/{bucket}", {"uploads": ""}),
        put(f"/{bucket}/home/{user}/new"),
        replace(put(f"/{bucket}/open/new", headers={"x-amz-tagging": "a=1", "x-amz-acl": "private"}), operation="PutObject with tags"),
        Step("CopyObject", "PUT", f"/{bucket}/open/copy", headers={"x-amz-copy-source": path}),
        put_setting(f"/{bucket}/open/other", "tagging", tagging()),
        Step("DeleteObject", "DELETE", f"/{bucket}/open/none"),
        Step("DeleteObject of a version", "DELETE", f"/{bucket}/open/none", {"versionId": "null"}),
        admin("GET", "list-canned-policies", {}),
    ]
    return [replace(step, keys=keys, is_probe=True) for step in steps]


def filled(bucket: str) -> list[Step]:
    objects = [put(f"/{bucket}/open/k", headers={"x-amz-tagging": "a=1"}), put(f"/{bucket}/open/other")]
    return [create_bucket(bucket), *objects, set_versioning(bucket)]


def users(random: Random) -> Iterator[Case]:
    yield Case("rights", "bucket for users", filled("shared"))
    for number in range(10):
        user, group, key = f"user-{number}", f"group-{number}", f"key-{number}"
        documents = {user: policy(*(statement(random, "shared") for _ in range(random.randint(1, 3))))}
        fill = [add_user(user), *grant(user, documents[user])]
        look = probes("shared", (user, SECRET), user)
        if random.random() < 0.4:
            documents[group] = policy(statement(random, "shared"))
            fill += [join(group, user), *grant(group, documents[group], is_group=True)]
        if number % 3 == 0:
            documents[key] = random.choice([None, policy(statement(random, "shared"), statement(random, "shared"))])
            fill.append(add_key(key, user, documents[key]))
            look += probes("shared", (key, SECRET), user)
        yield Case("rights", "random policies", fill, look, json.dumps(documents))


def bucket_policies(random: Random) -> Iterator[Case]:
    yield Case("rights", "user without a policy", [add_user("visitor")])
    principals = ["*", {"AWS": ["*"]}, {"AWS": ["*", "visitor"]}, {"AWS": ["arn:aws:iam::123456789012:user/visitor"]}]
    for number in range(6):
        bucket = f"public-{number}"
        statements = [statement(random, bucket) for _ in range(random.randint(1, 2))]
        # MinIO refuses a bucket policy whose actions do not fit its resources, as most random ones do.
        if number > 0:
            for drawn in statements:
                drawn["Resource"] += [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/open/*"]
            statements.append(allow("s3:GetObject s3:PutObject", random.choice(RESOURCES[1:]).format(bucket)))
        document = policy(*(drawn | {"Principal": random.choice(principals)} for drawn in statements))
        fill = [*filled(bucket), put_setting(f"/{bucket}", "policy", json.dumps(document))]
        look = [get_setting(f"/{bucket}", "policy"), *probes(bucket, ANONYMOUS, "visitor")]
        look += probes(bucket, ("visitor", SECRET), "visitor")[:3]
        yield Case("rights", "random bucket policy", fill, look, json.dumps(document))


def fixed_identities(_: Random) -> Iterator[Case]:
    writer = policy(allow("s3:GetObject s3:PutObject s3:DeleteObject", "shared/*"))

    def case(subject: str, name: str, fill: list[Step], *more: Step, secret: str = SECRET, area: str = "identities") -> Case:
        return Case(area, subject, fill, [*probes("shared", (name, secret), name), *more])

    def info(name: str) -> Step:
        return admin("GET", "user-info", {"accessKey": name})

    stored = admin("GET", "info-canned-policy", {"name": "of-writer"})
    yield case("get, put and delete", "writer", [add_user("writer"), *grant("writer", writer)], info("writer"), stored, area="rights")
    yield case("key of root", "root-key", [add_key("root-key", ROOT[0], None)])
    yield case("key without statements", "empty-key", [add_key("empty-key", "writer", policy())])
    disable = admin("POST", "update-service-account", {"accessKey": "off-key"}, json.dumps({"newStatus": "off"}), is_sealed=True)
    yield case("disabled key", "off-key", [add_key("off-key", "writer", None), disable])
    disable = admin("PUT", "set-user-status", {"accessKey": "off-user", "status": "disabled"})
    yield case("disabled user", "off-user", [add_user("off-user"), *grant("off-user", writer), disable], info("off-user"))
    fill = [add_user("member"), *grant("member", writer), join("off-group", "member"), *grant("off-group", writer, is_group=True)]
    fill.append(admin("PUT", "set-group-status", {"group": "off-group", "status": "disabled"}))
    yield case("disabled group", "member", fill, info("member"), admin("GET", "group", {"group": "off-group"}))
    odd_keys = [("spaced", "a secret with spaces"), ("ann@example.org", "비밀-secret"), ("in side", SECRET)]
    for number, (name, secret) in enumerate(odd_keys):
        attach = admin("PUT", "set-user-or-group-policy", {"policyName": "readonly", "userOrGroup": name, "isGroup": "false"})
        look = [replace(get("/shared/open/k"), keys=(name, secret), is_probe=True), info(name)]
        yield Case("identities", f"odd name or secret {number}", [add_user(name, secret), attach], look)
    refused = {"short name": add_user("ab"), "short secret": add_user("short", "1234567"), "root's name": add_user(ROOT[0])}
    for subject, step in refused.items():
        yield Case("identities", subject, [step])
    yield Case("identities", "unknown user", look=[info("nobody"), join("some-group", "nobody")])
    for keys in [("nobody", SECRET), ("writer", "a wrong secret")]:
        yield Case("identities", f"wrong keys of {keys[0]}", look=[replace(get("/shared/open/k"), keys=keys)])
