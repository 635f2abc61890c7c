"""Cases of bucket settings: lifecycle rules, notifications with their events, and the smaller documents."""

from collections.abc import Iterator
from random import Random

from differential.steps import WEBHOOK, Case, Step, create_bucket, element, get, get_setting, put, put_setting, set_versioning, tag, tagging

DAYS = element("Days", 30)
EXPIRATION = element("Expiration", DAYS)
PREFIX = element("Prefix", "logs/")
FILTERS = {
    "no filter": "",
    "empty filter": element("Filter"),
    "old prefix": PREFIX,
    "prefix": element("Filter", PREFIX),
    "tag": element("Filter", tag("a", "1")),
    "and": element("Filter", element("And", PREFIX, tag("a", "1"), element("ObjectSizeLessThan", 100))),
    "and of one": element("Filter", element("And", PREFIX)),
    "size": element("Filter", element("ObjectSizeGreaterThan", 1)),
    "prefix and tag without and": element("Filter", PREFIX, tag("a", "1")),
}
ACTIONS = {
    "days": EXPIRATION,
    "zero days": element("Expiration", element("Days", 0)),
    "date": element("Expiration", element("Date", "2099-01-01T00:00:00Z")),
    "noon": element("Expiration", element("Date", "2099-01-01T12:00:00Z")),
    "markers": element("Expiration", element("ExpiredObjectDeleteMarker", "true")),
    "days and markers": element("Expiration", DAYS, element("ExpiredObjectDeleteMarker", "true")),
    "all versions": element("Expiration", DAYS, element("ExpiredObjectAllVersions", "true")),
    "old markers": element("DelMarkerExpiration", DAYS),
    "noncurrent": element("NoncurrentVersionExpiration", element("NoncurrentDays", 3)),
    "newer versions": element("NoncurrentVersionExpiration", element("NewerNoncurrentVersions", 200)),
    "abort": EXPIRATION + element("AbortIncompleteMultipartUpload", element("DaysAfterInitiation", 2)),
    "transition": element("Transition", DAYS, element("StorageClass", "COLD")),
    "nothing": "",
}
EVENTS = [
    "s3:ObjectCreated:Put", "s3:ObjectCreated:PutTagging", "s3:ObjectAccessed:*", "s3:ObjectRemoved:NoOP", "s3:Replication:*",
    "s3:ObjectTransition:*", "s3:Scanner:ManyVersions", "s3:ObjectRestore:*", "s3:BucketCreated:*", "s3:Nonsense",
]


def cases(random: Random) -> Iterator[Case]:
    for generate in (lifecycles, notifications, documents):
        yield from generate(random)


def lifecycles(random: Random) -> Iterator[Case]:
    pairs = [(name, "days") for name in FILTERS] + [("prefix", name) for name in ACTIONS if name != "days"]
    pairs += [(random.choice(list(FILTERS)), random.choice(list(ACTIONS))) for _ in range(4)]
    for number, (selection, action) in enumerate(pairs):
        bucket = f"lifecycle-{number}"
        rule = element("Rule", element("ID", "rule"), element("Status", "Enabled"), FILTERS[selection], ACTIONS[action])
        fill = [create_bucket(bucket), put_setting(f"/{bucket}", "lifecycle", element("LifecycleConfiguration", rule))]
        look = [get_setting(f"/{bucket}", "lifecycle"), put(f"/{bucket}/logs/k", headers={"x-amz-tagging": "a=1"})]
        yield Case("rules", f"lifecycle: {selection}, {action}", fill, look)


def notify(bucket: str, events: list[str], *more: str, target: str = WEBHOOK) -> Step:
    queue = element("QueueConfiguration", element("Id", "hook"), element("Queue", target), *(element("Event", e) for e in events), *more)
    return put_setting(f"/{bucket}", "notification", element("NotificationConfiguration", queue))


def notifications(random: Random) -> Iterator[Case]:
    for number, event in enumerate(EVENTS):
        bucket = f"notified-{number}"
        rule = element("FilterRule", element("Name", random.choice(["prefix", "suffix"])), element("Value", random.choice(["a/", ".png"])))
        fill = [create_bucket(bucket), notify(bucket, [event], element("Filter", element("S3Key", rule)))]
        yield Case("rules", f"notification of {event}", fill, [get_setting(f"/{bucket}", "notification")])
    unknown = notify("unnotified", ["s3:ObjectCreated:*"], target="arn:minio:sqs::OTHER:webhook")
    yield Case("rules", "unknown webhook", [create_bucket("unnotified"), unknown])
    for bucket in ("events", "versioned-events"):
        fill = [create_bucket(bucket), *([set_versioning(bucket)] if bucket != "events" else [])]
        fill.append(notify(bucket, ["s3:ObjectCreated:*", "s3:ObjectRemoved:*", "s3:ObjectAccessed:*"]))
        path = f"/{bucket}/a b/é+.txt"
        look = [
            put(path, headers={"content-type": "text/plain", "x-amz-meta-potter": "ann"}, name=f"version-{bucket}"),
            Step("CopyObject", "PUT", f"/{bucket}/copy", headers={"x-amz-copy-source": "/headers/read"}, name=f"copy-{bucket}"),
            get(path),
            Step("HeadObject", "HEAD", path),
            put_setting(path, "tagging", tagging(tag("a", "1"))),
            Step("DeleteObject", "DELETE", path, name=f"marker-{bucket}"),
            Step("events", "POST", bucket),
        ]
        yield Case("rules", bucket, fill, look)


def documents(_: Random) -> Iterator[Case]:
    default = element("Rule", element("ApplyServerSideEncryptionByDefault", element("SSEAlgorithm", "AES256")))
    cors = element("CORSRule", element("AllowedOrigin", "*"), element("AllowedMethod", "GET"))
    settings = {
        "tagging": tagging(tag("team", "kiln"), tag("aws:own", "")),
        "encryption": element("ServerSideEncryptionConfiguration", default),
        "cors": element("CORSConfiguration", cors),
        "website": element("WebsiteConfiguration", element("IndexDocument", element("Suffix", "index.html"))),
    }
    for name, document in settings.items():
        fill = [create_bucket(f"with-{name}"), put_setting(f"/with-{name}", name, document)]
        yield Case("rules", f"bucket with {name}", fill, [get_setting(f"/with-{name}", name)])
    unset = [*settings, "lifecycle", "notification", "versioning", "policy", "policyStatus", "object-lock"]
    unset += ["replication", "location", "acl"]
    yield Case("requests", "settings that were never set", [create_bucket("unset")], [get_setting("/unset", name) for name in unset])
