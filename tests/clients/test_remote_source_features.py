"""A bucket with a source meets the other features: the doors to an object, replication, named keys and backups."""

import json
import ssl
import urllib.request

import pytest
from botocore.exceptions import BotoCoreError

from faulty_proxy import Fault
from payload import KIB, MIB, payload
from remotes import ON_LOOPBACK, Place, Remote, admin, try_admin
from test_backup import successor
from test_named_keys import replicate, set_default, start
from test_remote_source import Move, patiently, status_of
from test_replication import wait_until


@pytest.fixture
def move(stack, tmp_path, other_store):
    server = start(stack, tmp_path / "onggi", ON_LOOPBACK, "s3.website_domains=site.example")
    return Move(server, Place.create(server.endpoint), Remote.add(stack, server, other_store("minio")))


def test_every_door_reaches_the_source(move):
    here, s3 = move.here, move.here.s3
    body = payload(100 * KIB)
    move.remote.place.put_all(dict.fromkeys(["docs/index.html", "presigned", "described", "part", "tagged", "deleted"], body))
    move.begin_on_demand()
    trust = ssl.create_default_context(cafile=here.endpoint.ca_file)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=trust))

    assert opener.open(s3.generate_presigned_url("get_object", Params=here.name("presigned"))).read() == body
    s3.put_bucket_website(Bucket=here.bucket, WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})
    public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{here.bucket}/*"}
    s3.put_bucket_policy(Bucket=here.bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [public]}))
    page = urllib.request.Request(f"{here.endpoint.url}/docs/", headers={"Host": f"{here.bucket}.site.example"})
    assert opener.open(page).read() == body
    assert s3.get_object_attributes(**here.name("described"), ObjectAttributes=["ObjectSize"])["ObjectSize"] == len(body)
    upload = here.name("joined") | {"UploadId": s3.create_multipart_upload(**here.name("joined"))["UploadId"]}
    part = s3.upload_part_copy(**upload, PartNumber=1, CopySource=here.name("part"), CopySourceRange="bytes=10-19")
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["CopyPartResult"]["ETag"]}]})
    assert here.get("joined") == body[10:20]
    s3.put_object_tagging(**here.name("tagged"), Tagging={"TagSet": [{"Key": "set", "Value": "here"}]})
    s3.delete_objects(Bucket=here.bucket, Delete={"Objects": [{"Key": "deleted"}, {"Key": "part"}]})
    move.finish()
    assert here.tags("tagged") == {"set": "here"}
    assert here.list_keys() == ["described", "docs/index.html", "joined", "presigned", "tagged"]


def test_a_large_object_streams_while_it_is_fetched_and_damage_ends_its_download(move):
    here, remote = move.here, move.remote
    body = payload(16 * MIB)
    remote.place.put_all({"slow": body, "damaged": body[: 3 * MIB]})
    move.begin_on_demand()
    remote.proxy.fail_next(Fault.FLIP_RESPONSE, lambda request: request.method == "GET" and not request.query)
    with pytest.raises(BotoCoreError):
        here.get("damaged")
    assert patiently(lambda: here.get("damaged")) == body[: 3 * MIB]

    remote.proxy.limit_link(1e6, 0)
    download = here.s3.get_object(**here.name("slow"))["Body"]
    assert download.read(64 * KIB) == body[: 64 * KIB]
    remote.proxy.go_down()
    assert status_of(lambda: here.get("slow", Range="bytes=-1")) == 503, "the end of the object was not here yet"
    download.close()


def test_fetched_objects_get_the_named_key_of_the_bucket_and_are_replicated(move):
    here, there = move.here, move.remote.place
    bodies = {"empty": b"", "small": b"jar", "large": payload(20 * MIB)}
    there.put_all(bodies)
    bodies["parts"] = payload(11 * MIB)
    there.put_in_parts("parts", bodies["parts"])
    copies = Place.create(here.endpoint)
    for place in (here, copies):
        place.enable_versioning()
    replicate(here.s3, here.bucket, f"arn:aws:s3:::{copies.bucket}")
    admin(move.server, "encryption-key", "create", "glaze")
    set_default(here.s3, here.bucket, "glaze")
    move.begin_on_demand()
    move.finish()
    wait_until("everything is replicated", lambda: copies.list_keys() == sorted(bodies))
    for key, body in bodies.items():
        assert here.get(key) == copies.get(key) == body, key
        assert here.head(key)["ServerSideEncryption"] == "aws:kms"


def test_a_store_that_is_restored_from_an_early_backup_fetches_the_rest(move, stack, tmp_path):
    here, remote = move.here, move.remote
    remote.place.put_all({key: key.encode() for key in ("fetched", "adopted", "unread", "deleted")})
    move.begin_on_demand()
    assert here.get("fetched") == b"fetched"
    here.delete("deleted")
    remote.proxy.rule = lambda request: Fault.DENY if request.method == "GET" and request.key and not request.query else None
    here.head("adopted")
    made = try_admin(move.server, "backup", "create", tmp_path / "backups")
    assert made.returncode != 0 and here.bucket in made.stdout + made.stderr
    remote.proxy.heal()

    server = successor(stack, tmp_path / "restored", move.server, ON_LOOPBACK)
    restore = try_admin(server, "backup", "restore", tmp_path / "backups")
    assert here.bucket in restore.stdout + restore.stderr
    restored = Move(server, Place(server.endpoint, here.bucket), remote)
    restored.finish()
    assert {key: restored.here.get(key) for key in restored.here.list_keys()} == {
        key: key.encode() for key in ("fetched", "adopted", "unread")
    }
