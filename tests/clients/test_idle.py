"""A store that nobody uses writes nothing, so that its hard disks can sleep."""

import os
import time
from pathlib import Path
from types import SimpleNamespace

from cluster import Member
from drive_pair import Drive
from drive_user import sign_up
from endpoint import Endpoint
from server import ca_file

# The jobs that run every hour or less often by default.
SETTINGS = ["storage.repair_interval=2s", "storage.sweep_interval=2s", "storage.sweep_grace=5s"]
# Several rounds of those, and many of the jobs that look for work every second.
QUIET_SECONDS = 12
SECONDS_MAX = 180


def files_of(folders):
    """Returns the size and the time of change of each file."""
    found = {}
    for path in (path for folder in folders for path in folder.rglob("*")):
        try:
            status = path.stat()
        except FileNotFoundError:
            continue
        found[path] = (status.st_size, status.st_mtime_ns)
    return found


def test_an_idle_store_stops_writing_to_its_disks(tmp_path):
    binary = Path(os.environ["ONGGI_BIN"])
    member = Member(binary, tmp_path, ("client-tests", "secret-of-the-client-tests"))
    member.more_data_dirs = [tmp_path / "second", tmp_path / "third"]
    disks = [member.data_dir, *member.more_data_dirs]
    member.settings = [*SETTINGS, f"storage.hdd_dirs={tmp_path}"]
    member.start()
    try:
        deadline = time.monotonic() + SECONDS_MAX
        while member.admin("status")["safety"]["disks_may_fail"] < 1:
            assert time.monotonic() < deadline, "the disks have not joined"
            time.sleep(0.5)
        endpoint = Endpoint(f"http://127.0.0.1:{member.s3_port}", *member.keys, ca_file(binary, member.data_dir))
        server = SimpleNamespace(web=f"https://127.0.0.1:{member.web_port}", data_dir=member.data_dir, endpoint=endpoint)
        ida = Drive(sign_up(binary, server, "ida"))
        ida.put("/a.txt", b"celadon " * 50_000)
        while not ida.call("search_contents", query="celadon")["hits"]:
            assert time.monotonic() < deadline, "the file is not indexed"
            time.sleep(0.5)
        before, since = {}, time.monotonic()
        while True:
            now = files_of(disks)
            changed = sorted(str(path) for path, _ in now.items() ^ before.items())
            if changed:
                assert time.monotonic() < deadline, f"these files still change: {changed}"
                before, since = now, time.monotonic()
            elif time.monotonic() - since >= QUIET_SECONDS:
                break
            time.sleep(0.5)
        assert all(any(path.is_relative_to(disk) for path in before) for disk in disks)
        assert member.admin("status")["sweep"]["passes"] > 0
    finally:
        member.kill()
