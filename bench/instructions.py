#!/usr/bin/env python3
"""Counts the instructions of Onggi's server for one GET and one PUT of 4 KiB, with valgrind's callgrind.

Owns: the counted intervals, and taking out the work of an idle server. Does not own: starting the server (`stores.py`).
"""

import argparse
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import stores
from stores import MeasurementFailed, Onggi

REQUESTS = 500
# Objects for the GETs. The warm-up reads nearly all of them.
OBJECTS = 50
WARM_UP_REQUESTS = 200
IDLE_SECONDS = 3
# The number of requests ends a run. This only bounds the wait for a server that hangs.
RUN_SECONDS_MAX = 3600


@dataclass(frozen=True)
class Interval:
    """What all threads of the server did between two moments."""

    instructions: int
    seconds: float


@dataclass(frozen=True)
class Count:
    load: str
    # For each request: its own instructions, and those of timers and background jobs that were subtracted.
    instructions: float
    idle_instructions: float


def count_per_request(load: str, busy: Interval, idle: Interval, requests: int) -> Count:
    idle_instructions = idle.instructions / idle.seconds * busy.seconds
    return Count(load, (busy.instructions - idle_instructions) / requests, idle_instructions / requests)


def total_instructions(profile: str) -> int:
    totals = re.search(r"^totals: (\d+)", profile, re.MULTILINE)
    if not totals:
        raise MeasurementFailed("callgrind wrote a profile without totals.")
    return int(totals[1])


class CountedServer:
    """A server under callgrind."""

    def __init__(self, onggi: Path, bench: Path, disks: int, home: Path, settings: tuple[str, ...]) -> None:
        self.bench = bench
        self.home = home
        self.vgdb_prefix = f"--vgdb-prefix={home}/vgdb"
        # Without instrumentation, the start is several times faster. Valgrind runs one thread at a time, so they must take turns.
        valgrind = ("valgrind", "--tool=callgrind", "--instr-atstart=no", "--fair-sched=yes", self.vgdb_prefix)
        wrapper = (*valgrind, f"--callgrind-out-file={home}/callgrind.out")
        self.store = Onggi("Onggi under callgrind", onggi, disks=disks, settings=settings, wrapper=wrapper)

    def control(self, *command: str) -> None:
        vgdb = ["vgdb", self.vgdb_prefix, f"--pid={self.store.processes[0].pid}", *command]
        result = subprocess.run(vgdb, capture_output=True, text=True, check=False)
        if result.returncode != 0:
            raise MeasurementFailed(f"{' '.join(vgdb)} failed:\n{result.stderr}\n{self.store.log_tail()}")

    def try_requests(self, operation: str, requests: int, clients: int, *arguments: str) -> subprocess.CompletedProcess:
        command = [self.bench, "s3", *self.store.client_arguments(0), "--bucket", stores.BUCKET, "--operation", operation, *arguments]
        command += ["--size", "4KiB", "--objects", OBJECTS, "--concurrency", clients, "--count", requests, "--duration", RUN_SECONDS_MAX]
        return subprocess.run([str(word) for word in command], capture_output=True, text=True, check=False)

    def send(self, operation: str, requests: int, clients: int, prefix: str) -> None:
        # With `--reuse-objects`, the client sends nothing but the requests that are counted.
        result = self.try_requests(operation, requests, clients, "--prefix", prefix, "--reuse-objects")
        if result.returncode != 0:
            raise MeasurementFailed(f"{operation.upper()} failed under callgrind:\n{result.stdout}{result.stderr}\n{self.store.log_tail()}")

    def count(self, work: Callable[[], None], profile: Path) -> Interval:
        """Counts the instructions while `work` runs, and writes their profile."""
        self.control("zero")
        start = time.monotonic()
        work()
        seconds = time.monotonic() - start
        self.control("dump")
        (dump,) = self.home.glob("callgrind.out.*")
        shutil.move(dump, profile)
        return Interval(total_instructions(profile.read_text(errors="replace")), seconds)

    def count_requests(self, operation: str, prefix: str, requests: int, clients: int, profiles: Path) -> Count:
        busy = self.count(lambda: self.send(operation, requests, clients, prefix), profiles / f"callgrind.{operation}")
        idle = self.count(lambda: time.sleep(IDLE_SECONDS), profiles / f"callgrind.idle-after-{operation}")
        return count_per_request(f"{operation.upper()} 4 KiB", busy, idle, requests)


def measure(
    onggi: Path,
    bench: Path,
    directory: Path,
    profiles: Path | None,
    disks: int = 1,
    requests: int = REQUESTS,
    clients: int = 1,
    settings: tuple[str, ...] = (),
) -> list[Count]:
    with tempfile.TemporaryDirectory(prefix="instructions-", dir=directory) as name:
        home = Path(name).absolute()
        profiles = profiles or home / "profiles"
        profiles.mkdir(parents=True, exist_ok=True)
        server = CountedServer(onggi, bench, disks, home, settings)
        try:
            server.store.start(home)
            server.store.wait_until_ready()
            server.control("instrumentation", "on")
            # Valgrind now translates all code again, which can stall the server for so long that a request fails.
            server.store.wait_for(lambda: server.try_requests("get", WARM_UP_REQUESTS, clients, "--prefix", "read").returncode == 0)
            server.send("put", WARM_UP_REQUESTS, clients, "warm")
            server.store.wait_until_ready()
            return [
                server.count_requests("get", "read", requests, clients, profiles),
                server.count_requests("put", "save", requests, clients, profiles),
            ]
        finally:
            server.store.stop()


def missing_requirement() -> str | None:
    if shutil.which("valgrind") and shutil.which("vgdb"):
        return None
    return "Counting instructions needs valgrind, which is not on the PATH."


def print_counts(counts: list[Count]) -> None:
    for count in counts:
        print(f"{count.load}: {count.instructions:,.0f} instructions, without {count.idle_instructions:,.0f} of idle work", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--onggi", type=stores.program, default="onggi")
    parser.add_argument("--bench", type=stores.program, default="bench")
    parser.add_argument("--disks", type=stores.positive, default=1)
    parser.add_argument("--profiles", type=Path, help="directory that keeps callgrind.get, callgrind.put and the idle profiles")
    parser.add_argument("--requests", type=stores.positive, default=REQUESTS, help="requests of each kind that are counted")
    parser.add_argument("--clients", type=stores.positive, default=1, help="several share wake-ups and syncs, so the count varies more")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of the server; may be repeated")
    parser.add_argument("--dir", type=Path, default=tempfile.gettempdir(), help="directory for the server's data")
    options = parser.parse_args()
    if reason := missing_requirement():
        sys.exit(reason)
    stores.enter_network_namespace()
    counts = measure(
        options.onggi, options.bench, options.dir, options.profiles, options.disks, options.requests, options.clients, tuple(options.set)
    )
    print_counts(counts)


if __name__ == "__main__":
    main()
