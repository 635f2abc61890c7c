#!/usr/bin/env python3
"""Measures which share of a slow link a mirror uses for the bodies of objects. Run it with the Python of the client tests.

Owns: the objects and the clock. Does not own: the link and the stores, which are those of tests/clients.
"""

import argparse
import os
import shutil
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests" / "clients"))
os.environ.setdefault("ONGGI_BIN", shutil.which("onggi") or "onggi")

from faulty_proxy import Request
from install import Clients, default_root
from other_stores import STORES, run_store
from payload import KIB, MIB
from remotes import BINARY, ON_LOOPBACK, Place, Remote, admin
from server import Server

SIZES = {"16 KiB": 16 * KIB, "16 MiB": 16 * MIB}
WRITERS = 8
POLL_SECONDS = 0.05
SECONDS_MAX = 600


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--store", choices=STORES, default="minio")
    parser.add_argument("--mbits", type=float, default=100, help="the rate of the link")
    parser.add_argument("--round-trip-ms", type=float, default=100)
    parser.add_argument("--seconds", type=float, default=20, help="how long the objects of each size would take on a full link")
    arguments = parser.parse_args()
    os.environ["PATH"] = Clients(default_root()).path
    rows = [measure(label, size, arguments) for label, size in SIZES.items()]
    print("| Size | Objects | Seconds | Share of the link | Requests for each object | Cores that the proxy used |")
    print("| --- | --- | --- | --- | --- | --- |")
    print("\n".join(rows))


def measure(label: str, size: int, arguments: argparse.Namespace) -> str:
    """Fills a bucket, and times its mirror from the first request until the store has acknowledged the last object."""
    bits_per_second = arguments.mbits * 1e6
    count = max(1, round(arguments.seconds * bits_per_second / 8 / size))
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        server = Server.start(BINARY.resolve(), folder, tls=False, settings=[ON_LOOPBACK])
        stack.callback(server.stop)
        remote = Remote.add(stack, server, stack.enter_context(run_store(arguments.store, folder / "store")))
        here = Place.create(server.endpoint)
        with ThreadPoolExecutor(WRITERS) as pool:
            list(pool.map(lambda number: here.put(f"{number:07}", os.urandom(size)), range(count)))
        remote.proxy.limit_link(bits_per_second, arguments.round_trip_ms / 1000)
        arrivals, writes = [], []

        def note(request: Request) -> None:
            # The command that begins the mirror probes the remote first.
            if ".onggi-" in request.key:
                return
            arrivals.append((time.monotonic(), time.process_time()))
            is_whole_put = request.method == "PUT" and not {"partNumber", "tagging"} & request.query.keys()
            if is_whole_put or (request.method == "POST" and "uploadId" in request.query):
                writes.append(request)

        remote.proxy.rule = note
        admin(server, "remote", "mirror", here.bucket, remote.name)
        deadline = time.monotonic() + SECONDS_MAX
        while len(writes) < count or len({write.key for write in writes if write.status == 200}) < count:
            if time.monotonic() > deadline:
                sys.exit(f"the mirror has sent {len(writes)} of {count} objects in {SECONDS_MAX} s")
            time.sleep(POLL_SECONDS)
        begun, processor_before = arrivals[0]
        seconds = time.monotonic() - begun
        cores = (time.process_time() - processor_before) / seconds
        share = count * size * 8 / seconds / bits_per_second
        return f"| {label} | {count} | {seconds:.1f} | {share:.0%} | {len(arrivals) / count:.1f} | {cores:.2f} |"


if __name__ == "__main__":
    main()
