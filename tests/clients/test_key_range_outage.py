"""What an operator sees of a divided bucket while the group of one range has no majority, on five machines."""

import itertools
import json
import os
from pathlib import Path

import pytest

from cluster import Cluster
from released import client
from test_replication import wait_until

# The system group has five voters, and the others three.
SETTINGS = ["cluster.range_entries_max=0", "storage.failures_to_tolerate=1"]


@pytest.fixture
def cluster(tmp_path):
    cluster = Cluster(Path(os.environ["ONGGI_BIN"]), tmp_path, SETTINGS)
    try:
        for _ in range(5):
            cluster.add_member()
        yield cluster
    finally:
        cluster.kill()


def test_the_ranges_of_a_group_without_a_majority_are_shown_with_their_names(cluster):
    admin = cluster.members[0].admin
    s3 = client(cluster.members[0], cluster.keys)
    s3.create_bucket(Bucket="logs")
    for name in "anz":
        s3.put_object(Bucket="logs", Key=name)
    for boundary in "hp":
        admin("bucket", "split", "logs", "--at", boundary)
    cluster.members[0].admin_text("cluster", "rebalance", "--wait")
    before = admin("bucket", "ranges", "logs")["ranges"]

    def settled_voters():
        groups = admin("cluster", "status")["groups"]
        is_settled = all(group["voters"] == group["target"] and len(group["voters"]) == (3 if group["id"] else 5) for group in groups)
        return is_settled and {group["id"]: set(group["voters"]) for group in groups}

    voters = wait_until("the groups are in their places", settled_voters)

    def surviving(lost):
        return [len(voters[each["group"]] - set(lost)) >= 2 for each in before]

    # Without its home, a bucket must also be found through its other ranges.
    lost = max(itertools.combinations(voters[before[0]["group"]], 2), key=lambda pair: sum(surviving(pair)))
    assert any(surviving(lost)), voters
    for disk in lost:
        cluster.members[disk - 1].kill()

    survivor = next(member for member in cluster.members if member.is_running())
    unknown = {"available": False, "objects": None, "entries": None, "bytes": None}
    expected = [each if survives else each | unknown for each, survives in zip(before, surviving(lost), strict=True)]

    def shown():
        return json.loads(survivor.run_admin("bucket", "ranges", "logs", "--json").stdout or "{}").get("ranges")

    wait_until("the ranges are shown as they are", lambda: shown() == expected)
    done = survivor.run_admin("bucket", "ranges", "logs")
    assert done.returncode == 1
    assert done.stdout.splitlines()[1].split()[:3] == ["-", '"h"', "unavailable"] and "cluster status" in done.stderr
