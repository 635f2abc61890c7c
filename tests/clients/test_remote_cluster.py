"""A source, a mirror and a tier for one bucket at once, over TLS, on three machines of which one dies."""

from types import SimpleNamespace

from cluster import Cluster
from endpoint import Endpoint
from payload import MIB
from remotes import BINARY, Place, Remote, admin, assert_secret_is_nowhere, rclone_check, sample_bodies, try_admin
from test_remote_mirror import Mirror
from test_remote_source import Move, patiently
from test_remote_tiers import COLD, INLINE_BYTES_MAX, SETTINGS, Tier
from test_replication import wait_until


def test_objects_come_from_one_store_and_go_to_two_others(stack, tmp_path, other_store):
    cluster = Cluster(BINARY, tmp_path, SETTINGS)
    stack.callback(cluster.kill)
    members = [cluster.add_member() for _ in range(3)]
    cluster.wait_until_settled(copies=3)
    servers = [
        SimpleNamespace(
            endpoint=Endpoint(f"http://127.0.0.1:{member.s3_port}", *cluster.keys),
            web=f"https://127.0.0.1:{member.web_port}",
            data_dir=member.data_dir,
        )
        for member in members
    ]
    server = servers[2]
    remotes = [Remote.add(stack, server, other_store(store), tmp_path / f"{store}.pem") for store in ("seaweedfs", "minio", "garage")]
    here = Place.create(server.endpoint)
    move, mirror, tier = Move(server, here, remotes[0]), Mirror(server, here, remotes[1]), Tier(server, remotes[2])

    # A remote whose certificate is not trusted is refused.
    store = remotes[1].place.endpoint
    keys = {"REMOTE_ACCESS_KEY": store.access_key, "REMOTE_SECRET_KEY": store.secret_key}
    refused = try_admin(server, "remote", "add", "untrusted", f"{remotes[1].proxy.url}/started", **keys)
    assert refused.returncode != 0 and "certificate" in refused.stderr

    bodies = sample_bodies()
    move.remote.place.put_all(bodies)
    admin(server, "remote", "tier", COLD, tier.remote.name)
    mirror.begin("--deletes")
    tier.transition(here)
    move.begin_on_demand()
    for remote in remotes:
        remote.proxy.fail_randomly(0.1)
    for other, key in zip(servers, ["a-b", "a/b", "text"], strict=True):
        place = Place(other.endpoint, here.bucket)
        assert patiently(lambda place=place, key=key: place.get(key)) == bodies[key]
    move.command("--resume")
    wait_until("the mirror has begun", mirror.remote.changes)
    members[0].kill()
    wait_until("the others have taken over", lambda: try_admin(server, "remote", "source", here.bucket).returncode == 0)
    move.finish()
    mirror.wait_until_sent()
    members[0].start()
    tier.wait_for_blobs(sum(len(body) > INLINE_BYTES_MAX for body in bodies.values()))
    assert tier.status()["bytes"] > 17 * MIB
    for remote in remotes[1:]:
        remote.proxy.heal()

    rclone_check(Place(servers[0].endpoint, here.bucket), move.remote.place, count=len(bodies))
    rclone_check(mirror.remote.place, move.remote.place, count=len(bodies))
    assert_secret_is_nowhere(tier.remote, tmp_path)
    assert [line for member in members for line in member.complaints()] == []
