"""Cases of keys, headers, checksums, uploads, copies, versions and listings."""

import hashlib
import io
import zipfile
import zlib
from collections.abc import Iterator
from random import Random
from urllib.parse import quote
from xml.sax.saxutils import escape

from differential.steps import (
    Case,
    Step,
    content_md5,
    create_bucket,
    element,
    encoded,
    get,
    get_setting,
    list_versions,
    put,
    put_setting,
    set_versioning,
    tag,
    tagging,
)

KEYS = [
    "/lead/1.png", "//twice", "in//side", "folder/", "a/./b", "a/../b", "back\\slash", " space ", "plus+and%25", "옹기/é.txt",
    "q?x=1&y#z", "<&>\"'", "tab\there", "star*:|", "dot.", "n" * 255, "m" * 256,
]
HEADERS = [
    ("content-type", "text/x-jar; charset=UTF-8"), ("content-type", "nonsense"), ("content-type", ""),
    ("content-encoding", "gzip"), ("content-encoding", "aws-chunked,gzip"), ("content-language", "ko, en"),
    ("content-disposition", 'attachment; filename="옹기.txt"'), ("cache-control", "max-age=60,  public"),
    ("expires", "Wed, 21 Oct 2099 07:28:00 GMT"), ("expires", "0"), ("expires", "2099-01-01T00:00:00Z"),
    ("x-amz-meta-plain", "Value"), ("x-amz-meta-empty", ""), ("x-amz-meta-utf8", "옹기"), ("x-amz-meta-a_b.c", "x"),
    ("x-amz-meta-word", "=?UTF-8?B?w6k=?="), ("x-amz-meta-long", "x" * 1900), ("x-amz-meta-longer", "x" * 2100),
    ("x-minio-meta-own", "x"), ("x-amz-storage-class", "REDUCED_REDUNDANCY"), ("x-amz-storage-class", "STANDARD"),
    ("x-amz-storage-class", "NO_TIER"), ("x-amz-website-redirect-location", "elsewhere"), ("x-amz-acl", "private"),
    ("x-amz-acl", "public-read"), ("x-amz-acl", "nonsense"), ("x-amz-grant-read", "id=nobody"), ("x-amz-tagging", "a=1&b=two+words"),
    ("x-amz-tagging", "bare"), ("x-amz-tagging", "aws:own=1"), ("x-amz-tagging", "a=1&a=2"), ("x-amz-tagging", "k=%C3%A9"),
    ("x-amz-tagging", "&".join(f"k{number}=v" for number in range(11))), ("x-amz-server-side-encryption", "AES256"),
    ("x-amz-expected-bucket-owner", "123456789012"), ("x-amz-object-lock-legal-hold", "ON"), ("if-none-match", "*"),
    ("content-md5", "nonsense"), ("content-md5", content_md5(b"other")), ("x-amz-checksum-crc32", "AAAAAA=="),
]
READS = [
    ("range", "bytes=1-2"), ("range", "bytes=-2"), ("range", "bytes=2-"), ("range", "bytes=9-"), ("range", "bytes=2-1"),
    ("range", "bytes=0-0,2-3"), ("range", "lines=1-2"), ("range", "bytes=-0"), ("if-match", "other"), ("if-match", "*"),
    ("if-none-match", "*"), ("if-none-match", hashlib.md5(b"clay").hexdigest()), ("if-modified-since", "nonsense"),
    ("if-modified-since", "Wed, 21 Oct 2099 07:28:00 GMT"), ("if-unmodified-since", "Sun, 21 Oct 2001 07:28:00 GMT"),
]
CHECKSUMS = {
    "crc32": lambda body: zlib.crc32(body).to_bytes(4, "big"),
    "sha1": lambda body: hashlib.sha1(body).digest(),
    "sha256": lambda body: hashlib.sha256(body).digest(),
}
WITH_CHECKSUM = {"x-amz-checksum-mode": "ENABLED"}


def cases(random: Random) -> Iterator[Case]:
    yield Case("requests", "buckets for objects", [create_bucket(name) for name in ("keys", "headers", "uploads")])
    for generate in (bucket_names, keys, headers, uploads, listings, histories, features):
        yield from generate(random)


def bucket_names(_: Random) -> Iterator[Case]:
    for name in ["xn--jar", "sthree-jar", "jar-s3alias", "a.b.c", "ab", "Upper", "1.2.3.4", "a..b", "minio"]:
        steps = [create_bucket(name), create_bucket(name), put(f"/{name}/k")]
        yield Case("requests", f"bucket {name}", steps, [get(f"/{name}/k"), Step("DeleteBucket", "DELETE", f"/{name}")])


def keys(random: Random) -> Iterator[Case]:
    for number, key in enumerate(KEYS):
        path = f"/keys/{key}"
        copy = Step("CopyObject", "PUT", f"/uploads/copy-{number}", headers={"x-amz-copy-source": quote(path)})
        listing = Step("ListObjectsV2", "GET", "/keys", {"list-type": "2", "encoding-type": "url", "prefix": key.lstrip("/")})
        delete = element("Delete", element("Object", element("Key", escape(key))))
        look = [get(path), get(f"/keys/{key.lstrip('/')}"), listing, copy]
        look += [Step("DeleteObjects", "POST", "/keys", {"delete": ""}, body=delete), get(path)]
        yield Case("requests", f"key {key[:20]!r} of {len(key)}", [put(path, b"" if key.endswith("/") else random.randbytes(9))], look)


def headers(random: Random) -> Iterator[Case]:
    for number, (name, value) in enumerate(HEADERS):
        path = f"/headers/{number}"
        directive = {"x-amz-metadata-directive": random.choice(["COPY", "REPLACE"])}
        copy = Step("CopyObject", "PUT", f"{path}-copy", headers={"x-amz-copy-source": path} | directive)
        look = [get(path), copy, Step("HeadObject", "HEAD", f"{path}-copy")]
        look += [get_setting(path, "tagging")] if name == "x-amz-tagging" else []
        look += [Step("GetObject", "GET", path, keys=None), get_setting(path, "acl")] if name == "x-amz-acl" else []
        yield Case("requests", f"{name}: {value[:30]}", [put(path, headers={name: value})], look)
    yield Case("requests", "object to read", [put("/headers/read")])
    for name, value in READS:
        yield Case("requests", f"{name}: {value}", look=[get("/headers/read", {name: value})])
    for query in [{"partNumber": "1"}, {"partNumber": "2"}, {"versionId": "null"}, {"versionId": "x"}, {"response-expires": "0"}]:
        yield Case("requests", f"read with {query}", look=[get("/headers/read", **query)])
    for name, checksum in CHECKSUMS.items():
        path, body = f"/headers/{name}", random.randbytes(random.choice([1, 5000, 200_000]))
        fill = [put(path, body, {f"x-amz-checksum-{name}": encoded(checksum(body))})]
        yield Case("requests", f"checksum {name}", fill, [get(path, WITH_CHECKSUM), get(path), attributes(path)])
    fill = [put("/headers/tagged"), put_setting("/headers/tagged", "tagging", tagging(tag("a b", "c/d"), tag("empty", "")))]
    onto_itself = Step("CopyObject", "PUT", "/headers/tagged", headers={"x-amz-copy-source": "headers/tagged"})
    yield Case("requests", "tags", fill, [get_setting("/headers/tagged", "tagging"), onto_itself])
    look = [get("/headers/mirrored", {"x-amz-tagging-directive": "ACCESS"}), get("/headers/mirrored")]
    yield Case("requests", "tags as `mc mirror` reads them", [put("/headers/mirrored", headers={"x-amz-tagging": "a=1&b=c+d"})], look)


def attributes(path: str) -> Step:
    wanted = {"x-amz-object-attributes": "ETag,Checksum,ObjectParts,StorageClass,ObjectSize"}
    return Step("GetObjectAttributes", "GET", path, {"attributes": ""}, wanted)


def uploads(random: Random) -> Iterator[Case]:
    shapes = [({1: 10}, ""), ({3: 10}, "sha256"), ({1: 5 << 20, 2: 7}, "crc32"), ({1: 10, 2: 10}, "")]
    for number, (sizes, algorithm) in enumerate(shapes):
        path, name = f"/uploads/parts-{number}", f"upload-{number}"
        upload = {"uploadId": f"<{name}>"}
        wishes = {"x-amz-meta-a": "b", "x-amz-tagging": "c=d"} | ({"x-amz-checksum-algorithm": algorithm.upper()} if algorithm else {})
        fill, parts = [Step("CreateMultipartUpload", "POST", path, {"uploads": ""}, wishes, name=name)], []
        for part, size in sizes.items():
            body = random.randbytes(size)
            checksum = encoded(CHECKSUMS[algorithm](body)) if algorithm else ""
            sent = {f"x-amz-checksum-{algorithm}": checksum} if algorithm else {}
            fill.append(Step("UploadPart", "PUT", path, upload | {"partNumber": str(part)}, sent, body))
            listed = element(f"Checksum{algorithm.upper()}", checksum) if algorithm else ""
            parts.append(element("Part", element("PartNumber", part), element("ETag", hashlib.md5(body).hexdigest()), listed))
        fill.append(Step("ListParts", "GET", path, upload))
        fill.append(Step("CompleteMultipartUpload", "POST", path, upload, body=element("CompleteMultipartUpload", *parts)))
        fill.append(Step("AbortMultipartUpload", "DELETE", path, upload))
        look = [get(path, WITH_CHECKSUM), get(path, partNumber=str(len(sizes))), get(path, {"range": "bytes=-9"}), attributes(path)]
        yield Case("requests", f"upload of {sizes} {algorithm}", fill, look)
    begin = Step("CreateMultipartUpload", "POST", "/uploads/open", {"uploads": ""}, name="upload-open")
    part = {"uploadId": "<upload-open>", "partNumber": "1"}
    source = {"x-amz-copy-source": "/headers/read", "x-amz-copy-source-range": "bytes=1-2"}
    yield Case("requests", "unfinished upload", [begin], [Step("UploadPartCopy", "PUT", "/uploads/open", part, source)])


def listings(random: Random) -> Iterator[Case]:
    names = ["a/1", "a/2", "a/b/3", "a-1", "b c/+", "c", "d/", "é"]
    described = {"x-amz-meta-potter": "ann", "x-amz-tagging": "a=1", "content-type": "text/plain"}
    fill = [create_bucket("listed"), *(put(f"/listed/{name}", b"", random.choice([described, {}])) for name in names)]
    operations = {"ListObjects": {}, "ListObjectsV2": {"list-type": "2"}, "ListObjectVersions": {"versions": ""}}
    options = {
        "prefix": ["a", "a/", "/a/", "b c", "none"], "delimiter": ["/", "/", "-"], "max-keys": ["0", "2", "5000"],
        "encoding-type": ["url"], "fetch-owner": ["true"], "metadata": ["true"],
    }
    look = [Step("ListObjectsV2", "GET", "/listed", {"list-type": "2", "metadata": "true"})]
    for _ in range(24):
        operation = random.choice(list(operations))
        query = {name: random.choice(values) for name, values in options.items() if random.random() < 0.35}
        if random.random() < 0.25 and "prefix" not in query:
            query[{"ListObjects": "marker", "ListObjectsV2": "start-after"}.get(operation, "key-marker")] = random.choice(names[:6])
        look.append(Step(operation, "GET", "/listed", operations[operation] | query))
    yield Case("requests", "listings", fill, look)


def histories(random: Random) -> Iterator[Case]:
    excluded = element("ExcludedPrefixes", element("Prefix", "tmp/")) + element("ExcludedPrefixes", element("Prefix", "*/cache/"))
    for number, (subject, more) in enumerate([("versions", ""), ("excluded prefixes", excluded + element("ExcludeFolders", "true"))]):
        bucket = f"history-{number}"
        paths = [f"/{bucket}/{key}" for key in (["k", "tmp/k", "a/cache/k"] if more else ["k", "l"])]
        steps, versions = [create_bucket(bucket), put(paths[0]), set_versioning(bucket, "Enabled", more)], []
        for count in range(30):
            path, name, choice = random.choice(paths), f"version-{number}-{count}", random.random()
            if choice < 0.45:
                steps.append(put(path, random.randbytes(count), name=name))
                versions.append((path, f"<{name}>"))
            elif choice < 0.65:
                steps.append(Step("DeleteObject", "DELETE", path, name=name))
                versions.append((path, f"<{name}>"))
            elif choice < 0.8 and versions:
                path, version = random.choice(versions)
                steps.append(Step("DeleteObject", "DELETE", path, {"versionId": version}))
            elif choice < 0.9 and not more:
                steps.append(set_versioning(bucket, random.choice(["Enabled", "Suspended"])))
            else:
                steps.append(get(path))
        look = [get_setting(f"/{bucket}", "versioning"), list_versions(bucket), *(get(path) for path in paths)]
        look += [get(path, versionId=version) for path, version in versions[-6:]]
        look += [put(path, name=f"version-{number}-last-{index}") for index, path in enumerate(paths)]
        yield Case("rules" if more else "requests", subject, steps, [*look, list_versions(bucket)])
    deletions = [Step("DeleteObject", "DELETE", f"/deleted/{key}", name=f"marker-{key}") for key in ("never", "k", "k")]
    fill = [create_bucket("deleted"), set_versioning("deleted"), put("/deleted/k", name="version-deleted"), *deletions]
    yield Case("requests", "deletions without an object", fill, [list_versions("deleted")])


def features(_: Random) -> Iterator[Case]:
    csv = element("CSV")
    parts = [element("Expression", "select * from S3Object"), element("ExpressionType", "SQL")]
    query = element("SelectObjectContentRequest", *parts, element("InputSerialization", csv), element("OutputSerialization", csv))
    select = Step("SelectObjectContent", "POST", "/headers/read", {"select": "", "select-type": "2"}, body=query)
    yield Case("requests", "S3 Select", look=[select])
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w") as writer:
        writer.writestr(zipfile.ZipInfo("inner"), "clay")
    look = [get("/uploads/a.zip/inner", {"x-minio-extract": "true"})]
    yield Case("requests", "inside a ZIP file", [put("/uploads/a.zip", archive.getvalue())], look)
    yield Case("requests", "key below an object", [put("/uploads/file"), put("/uploads/file/below")], [get("/uploads/file/below")])
    until = {"x-amz-object-lock-mode": "GOVERNANCE", "x-amz-object-lock-retain-until-date": "2099-01-01T00:00:00Z"}
    fill = [create_bucket("locked", {"x-amz-bucket-object-lock-enabled": "true"})]
    fill.append(put("/locked/k", headers=until | {"content-md5": content_md5(b"clay")}, name="version-locked"))
    look = [get("/locked/k"), get_setting("/locked/k", "retention"), get_setting("/locked/k", "legal-hold")]
    for bypass in [{}, {"x-amz-bypass-governance-retention": "true"}]:
        look.append(Step("DeleteObject", "DELETE", "/locked/k", {"versionId": "<version-locked>"}, bypass))
    yield Case("requests", "object lock", fill, [*look, set_versioning("locked", "Suspended")])
