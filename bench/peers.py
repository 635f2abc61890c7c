#!/usr/bin/env python3
"""Measures Onggi beside MinIO and SeaweedFS with `bench s3`, and prints the tables of docs/reference/performance.md.

Owns: the loads, their order, and the factors. Does not own: starting the stores (`stores.py`).
Needs root, because it runs everything in a network namespace of its own.
"""

import argparse
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial
from itertools import product
from pathlib import Path
from typing import TextIO

import stores
from stores import Minio, Onggi, Seaweedfs, Store

# Before a round, the stores are replaced by empty ones if they hold more than this. One round adds several GiB.
STORED_BYTES_MAX = 20 << 30
WARM_UP_SECONDS = 0.3
PROBE_SECONDS = 0.1
IDLE_WAIT_SECONDS_MAX = 3


@dataclass(frozen=True)
class Load:
    name: str
    operation: str
    size: str
    clients: int
    # Objects that are stored before each run.
    objects: int = 0
    content: str = "random"

    @property
    def is_write(self) -> bool:
        return self.operation not in ("get", "list")


SMALL_PUT = Load("PUT 4 KiB", "put", "4KiB", 32)
# Writes and reads an object.
PROBE = Load("probe", "get", "1MiB", 1, objects=1)
LARGE_PUT = Load("PUT 64 MiB", "put", "64MiB", 2)
LARGE_LOADS = [LARGE_PUT, Load("GET 64 MiB", "get", "64MiB", 2, objects=4)]
MEDIUM_LOADS = [Load("PUT 1 MiB", "put", "1MiB", 8), Load("GET 1 MiB", "get", "1MiB", 8, objects=64)]
OBJECT_LOADS = [SMALL_PUT, Load("GET 4 KiB", "get", "4KiB", 32, objects=1000), *MEDIUM_LOADS, *LARGE_LOADS]
# On sixteen disks, storing all the objects for a GET would take many times as long as the run.
FEW_OBJECT_LOADS = [replace(load, objects=min(load.objects, load.clients)) for load in OBJECT_LOADS]
COMPRESSION_LOADS = [
    replace(load, name=f"{load.name}, {content}", content=content) for content in ("text", "random") for load in MEDIUM_LOADS + LARGE_LOADS
]
ALL_LOADS = [
    *OBJECT_LOADS,
    Load("multipart PUT 256 MiB", "multipart", "256MiB", 4),
    Load("LIST", "list", "4KiB", 16, objects=3000),
    Load("DELETE", "delete", "4KiB", 32, objects=1000),
]


@dataclass(frozen=True)
class Setup:
    loads: list[Load]
    # A factor is the rate of the first store divided by the rate of another store.
    stores: Callable[[argparse.Namespace], list[Store]]
    # Adds a column with the bytes that the first store keeps for each byte.
    shows_stored_ratio: bool = False
    # Repeats the loads with one machine of each store killed, and compares the space of large objects in both states.
    kills_machine: bool = False


def all_products(binaries: argparse.Namespace, machines: int, codes: tuple[str, ...] = ()) -> list[Store]:
    products = [Onggi("Onggi", binaries.onggi, machines, codes=codes), Minio("MinIO", binaries.minio, machines)]
    if not binaries.without_seaweedfs:
        products.append(Seaweedfs("synced SeaweedFS", binaries.seaweedfs, machines, is_synced=True))
        products.append(Seaweedfs("SeaweedFS", binaries.seaweedfs, machines))
    return products


def four_machines(binaries: argparse.Namespace) -> list[Store]:
    # A rebuild would end the state that is measured with one machine down.
    settings = ("cluster.repair_after=24h",)
    return [
        Onggi("Onggi", binaries.onggi, machines=4, disks=4, settings=settings, codes=("6+2 shards", "4+2 shards")),
        Minio("MinIO", binaries.minio, machines=4, disks=4),
    ]


def six_directories(binaries: argparse.Namespace) -> list[Store]:
    return [Onggi("Onggi", binaries.onggi, disks=6, codes=("3+2 shards",)), Minio("MinIO", binaries.minio, disks=6)]


def encryption(binaries: argparse.Namespace) -> list[Store]:
    return [
        Onggi("Onggi", binaries.onggi),
        Onggi("Onggi with TLS", binaries.onggi, uses_tls=True),
        Onggi("Onggi encrypted", binaries.onggi, settings=("storage.encrypt=true",)),
    ]


def compression(binaries: argparse.Namespace) -> list[Store]:
    return [Onggi(f"compression {mode}", binaries.onggi, settings=(f"storage.compression={mode}",)) for mode in ("on", "off")]


SETUPS = {
    "one-disk": Setup(ALL_LOADS, lambda binaries: all_products(binaries, machines=1)),
    "cluster": Setup(OBJECT_LOADS, lambda binaries: all_products(binaries, machines=3, codes=("2+1 shards",))),
    "four-machines": Setup(FEW_OBJECT_LOADS, four_machines, kills_machine=True),
    "six-directories": Setup(ALL_LOADS, six_directories),
    "encryption": Setup(LARGE_LOADS, encryption),
    "compression": Setup(COMPRESSION_LOADS, compression, shows_stored_ratio=True),
}


class Comparison:
    """The running stores of one setup."""

    def __init__(self, options: argparse.Namespace, loads: list[Load], raw: TextIO) -> None:
        self.options = options
        self.loads = loads
        self.raw = raw
        self.stores = SETUPS[options.setup].stores(options)
        self.running = ExitStack()
        self.used_at_start = 0
        self.is_machine_down = False
        self.small_puts_per_second: dict[str, float] = {}

    def start_empty_stores(self) -> None:
        self.running.close()
        self.used_at_start = shutil.disk_usage(self.options.dir).used
        for store in self.stores:
            home = self.running.enter_context(tempfile.TemporaryDirectory(prefix="peers-", dir=self.options.dir))
            self.running.callback(store.stop)
            store.start(Path(home))
        for store in self.stores:
            store.wait_until_ready()
            self.small_puts_per_second[store.name] = rate(self.run(store, SMALL_PUT, WARM_UP_SECONDS, machine=0))
        if self.is_machine_down:
            self.kill_machine()

    def kill_machine(self) -> None:
        """Kills one machine of each store, and returns when all other machines serve requests again."""
        self.store_objects_for_reads()
        self.is_machine_down = True
        for store in self.stores:
            store.kill_last_machine()
        for store in self.stores:
            store.wait_until_ready()
            store.wait_for(partial(self.is_serving, store))

    def store_objects_for_reads(self) -> None:
        """Stores what is read with a machine down. Each run gets its own objects, so that no run warms a cache for another."""
        reads = [load for load in self.loads if not load.is_write]
        for store, load, run_number in product(self.stores, reads, range(2 * self.options.rounds)):
            arguments = ("--prefix", key_prefix(load, run_number), "--count", "0")
            self.run(store, load, self.options.seconds, machine=0, arguments=arguments)
        wait_until_idle()

    def is_serving(self, store: Store) -> bool:
        machines = range(len(store.s3_addresses))
        return all(self.run_bench(store, PROBE, PROBE_SECONDS, machine).returncode == 0 for machine in machines)

    def measure(self, load: Load) -> dict[str, list[float]]:
        """Returns the rates of each store. Each round has the order A B C C B A, so that drift favours no store."""
        contenders = [store for store in self.stores if load.is_write or store.is_measured_for_reads]
        rates: dict[str, list[float]] = {store.name: [] for store in contenders}
        for round_number in range(self.options.rounds):
            if shutil.disk_usage(self.options.dir).used - self.used_at_start > STORED_BYTES_MAX:
                self.start_empty_stores()
            for store in contenders + contenders[::-1]:
                arguments: tuple[str, ...] = ()
                if self.is_machine_down and not load.is_write:
                    arguments = ("--prefix", key_prefix(load, run_number=len(rates[store.name])), "--reuse-objects")
                # The machines take turns, because a request is faster on the machine that leads its bucket.
                machine = round_number % len(store.s3_addresses)
                report = self.run(store, load, self.options.seconds, machine, arguments)
                print(json.dumps({"store": store.name, "load": load.name, "report": report}), file=self.raw, flush=True)
                rates[store.name].append(rate(report))
        return rates

    def stored_ratio(self, store: Store, load: Load) -> float:
        """Returns how many bytes a store keeps for each byte of one more run of a load that writes."""
        wait_until_idle()
        before = store.stored_bytes()
        report = self.run(store, load, WARM_UP_SECONDS, machine=0)
        wait_until_idle()
        return (store.stored_bytes() - before) / (report["kinds"][0]["operations"] * report["size"])

    def run(self, store: Store, load: Load, seconds: float, machine: int, arguments: tuple[str, ...] = ()) -> dict:
        wait_until_idle()
        result = self.run_bench(store, load, seconds, machine, arguments)
        if result.returncode != 0:
            sys.exit(f"{load.name} failed on {store.name}:\n{result.stdout}\n{store.log_tail()}")
        return json.loads(result.stdout)

    def run_bench(
        self, store: Store, load: Load, seconds: float, machine: int, arguments: tuple[str, ...] = ()
    ) -> subprocess.CompletedProcess:
        objects = load.objects
        if load.operation == "delete":
            # A fixed number would last a fast store only a moment, or take a slow store too long to prepare.
            objects = max(objects, int(self.small_puts_per_second[store.name] * seconds))
        command = [self.options.bench, "s3", "--json", *store.client_arguments(machine), "--operation", load.operation]
        command += ["--bucket", stores.BUCKET, "--content", load.content, *arguments]
        command += ["--size", load.size, "--concurrency", load.clients, "--objects", objects, "--duration", seconds]
        return subprocess.run([str(word) for word in command], stdout=subprocess.PIPE, text=True, check=False)


def key_prefix(load: Load, run_number: int) -> str:
    return f"{load.operation}-{load.size}-{load.content}-{run_number}"


def rate(report: dict) -> float:
    return report["kinds"][0]["operations_per_second"]


def wait_until_idle() -> None:
    """Waits for the work that the previous run left, which would count against the next store."""
    os.sync()
    deadline = time.monotonic() + IDLE_WAIT_SECONDS_MAX
    while time.monotonic() < deadline:
        idle_before, total_before = processor_ticks()
        time.sleep(0.1)
        idle, total = processor_ticks()
        if idle - idle_before >= 0.75 * (total - total_before):
            return


def processor_ticks() -> tuple[int, int]:
    """Returns the idle ticks and all ticks of the machine."""
    ticks = [int(field) for field in Path("/proc/stat").read_text().split()[1:9]]
    return ticks[3], sum(ticks)


def figure(value: float) -> str:
    if value >= 10:
        return f"{value:,.0f}"
    return f"{value:.1f}" if value >= 1.1 else f"{value:.2f}"


def factor_cell(own_rates: list[float], peer_rates: list[float] | None) -> str:
    """The median and the range of the factors. Each half of a round gives one pair of rates."""
    if peer_rates is None:
        return ""
    factors = [own / peer for own, peer in zip(own_rates, peer_rates, strict=True)]
    return f"{figure(statistics.median(factors))} × ({figure(min(factors))} to {figure(max(factors))})"


def print_row(cells: list[str]) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


def print_loads(comparison: Comparison, setup: Setup, loads: list[Load]) -> None:
    own, *peers = comparison.stores
    heading = ["Load", "Clients", f"{own.name}, requests per second", *(f"Beside {peer.name}" for peer in peers)]
    if setup.shows_stored_ratio:
        heading.append("Bytes stored for each byte")
    print_row(heading)
    print_row(["---"] * len(heading))
    for load in loads:
        rates = comparison.measure(load)
        factors = [factor_cell(rates[own.name], rates.get(peer.name)) for peer in peers]
        cells = [load.name, str(load.clients), figure(statistics.median(rates[own.name])), *factors]
        if setup.shows_stored_ratio:
            cells.append(f"{comparison.stored_ratio(own, load):.3f}" if load.is_write else "")
        print_row(cells)


def print_space(comparison: Comparison) -> None:
    ratios = ", ".join(f"{store.name} {comparison.stored_ratio(store, LARGE_PUT):.3f}" for store in comparison.stores)
    print(f"\nBytes stored for each byte of new large objects: {ratios}.\n", flush=True)


def parse_arguments() -> argparse.Namespace:
    def program(name: str) -> Path:
        return Path(shutil.which(name) or name).absolute()

    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("setup", choices=SETUPS)
    parser.add_argument("--bench", type=program, default="bench")
    parser.add_argument("--onggi", type=program, default="onggi")
    parser.add_argument("--minio", type=program, default="minio", help="conda-forge has it in the package minio-server")
    parser.add_argument("--seaweedfs", type=program, default="weed", help="conda-forge has it in the package seaweedfs")
    parser.add_argument("--without-seaweedfs", action="store_true", help="compare with MinIO only")
    parser.add_argument("--dir", type=Path, default=".", help="directory for the data, on ext4 or XFS with 35 GB free")
    parser.add_argument("--rounds", type=int, default=3, help="each round measures each store twice")
    parser.add_argument("--seconds", type=float, default=1, help="duration of each run")
    load_names = [load.name for load in ALL_LOADS + COMPRESSION_LOADS]
    parser.add_argument("--load", action="append", choices=load_names, help="measure only this load; may be repeated")
    parser.add_argument("--raw", type=Path, default=os.devnull, help="file to which the report of each run is appended, as JSON")
    return parser.parse_args()


def main() -> None:
    options = parse_arguments()
    stores.enter_network_namespace()
    setup = SETUPS[options.setup]
    loads = [load for load in setup.loads if not options.load or load.name in options.load]
    with options.raw.open("a") as raw:
        comparison = Comparison(options, loads, raw)
        with comparison.running:
            comparison.start_empty_stores()
            print_loads(comparison, setup, loads)
            if setup.kills_machine:
                print_space(comparison)
                comparison.kill_machine()
                print_loads(comparison, setup, [replace(load, name=f"{load.name}, one machine down") for load in loads])
                print_space(comparison)


if __name__ == "__main__":
    main()
