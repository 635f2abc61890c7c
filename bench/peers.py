#!/usr/bin/env python3
"""Measures Onggi beside its peers in one setup with `bench s3`, and prints the rates and the factors.

Owns: the setups, the loads and their order. Does not own: starting the stores (`stores.py`), or writing the manual (`manual.py`).
"""

import argparse
import itertools
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

import pages
import stores
from pages import Row
from stores import Garage, MeasurementFailed, Minio, Onggi, Seaweedfs, Store

# One round adds several GiB.
FREE_BYTES_MIN = 20 << 30
WARM_UP_SECONDS = 0.3
PROBE_SECONDS = 0.1
IDLE_WAIT_SECONDS_MAX = 3
# A store that uses this many cores without requests is waited for. SeaweedFS 4.18 can stay in a busy loop for good.
BUSY_CORES = 0.5
# Far longer than the work that a run leaves, such as a compaction.
BUSY_SECONDS_MAX = 60
SAMPLE_SECONDS = 0.5
OPAQUE_SETTING = "s3.etag=opaque"
# The program of each peer.
PEERS = {"minio": "minio", "seaweedfs": "weed", "garage": "garage", "unsynced-seaweedfs": "weed"}
DURABLE_PEERS = ("minio", "seaweedfs", "garage")


@dataclass(frozen=True)
class Load:
    name: str
    operation: str
    size: str
    clients: int
    # Objects that are stored beforehand.
    objects: int = 0
    content: str = "random"
    # Each run reads objects that it has just stored, so the first GET of each may find no cache.
    reads_new_objects: bool = False

    @property
    def is_write(self) -> bool:
        return self.operation not in ("get", "list")

    @property
    def shared_prefix(self) -> str | None:
        """The prefix of the objects that are stored once, and that all runs read."""
        if self.is_write or self.reads_new_objects:
            return None
        return f"{self.operation}-{self.size}-{self.content}"


SMALL_PUT = Load("PUT 4 KiB", "put", "4KiB", 32)
# Writes and reads an object.
PROBE = Load("probe", "get", "1MiB", 1, objects=1)
MEDIUM_PUT = Load("PUT 1 MiB", "put", "1MiB", 8)
LARGE_PUT = Load("PUT 64 MiB", "put", "64MiB", 2)
LARGE_GET = Load("GET 64 MiB", "get", "64MiB", 2, objects=4)
LARGE_LOADS = [LARGE_PUT, LARGE_GET]
MEDIUM_LOADS = [MEDIUM_PUT, Load("GET 1 MiB", "get", "1MiB", 8, objects=64)]
OBJECT_LOADS = [SMALL_PUT, Load("GET 4 KiB", "get", "4KiB", 32, objects=1000), *MEDIUM_LOADS, *LARGE_LOADS]
# These are also measured with OPAQUE_SETTING, in the same rounds.
OPAQUE_LOADS = [MEDIUM_PUT, LARGE_PUT]
# On sixteen disks, storing all the objects for a GET would take many times as long as the runs.
FEW_OBJECT_LOADS = [replace(load, objects=min(load.objects, load.clients)) for load in OBJECT_LOADS]
COMPRESSION_LOADS = [
    replace(load, name=f"{load.name}, {content}", content=content) for content in ("text", "random") for load in MEDIUM_LOADS + LARGE_LOADS
]
OTHER_LOADS = [
    Load("multipart PUT 256 MiB", "multipart", "256MiB", 4),
    Load("LIST", "list", "4KiB", 16, objects=3000),
    Load("DELETE", "delete", "4KiB", 32, objects=320),
]
ALL_LOADS = [*OBJECT_LOADS, replace(LARGE_GET, name="GET 64 MiB, just written", reads_new_objects=True), *OTHER_LOADS]


@dataclass(frozen=True)
class Setup:
    title: str
    loads: list[Load]
    # Makes the store whose rate is divided by the others', from the binary.
    onggi: Callable[[Path], Onggi]
    # Onggi with other settings, which takes the place of the peers.
    variants: list[Callable[[Path], Onggi]] = field(default_factory=list)
    measures_opaque: bool = False
    # Also measures the bytes that Onggi keeps for each byte of each PUT.
    shows_stored_ratio: bool = False
    # Repeats the loads with one machine of each store killed, and compares the space of large objects in both states.
    kills_machine: bool = False


onggi = partial(Onggi, "Onggi")
SETUPS = {
    "one-disk": Setup("One SSD", ALL_LOADS, onggi, measures_opaque=True),
    "six-directories": Setup(
        "Six directories", OBJECT_LOADS + OTHER_LOADS, partial(onggi, disks=6, codes=("3+2 shards",)), measures_opaque=True
    ),
    "three-machines": Setup("Three machines", OBJECT_LOADS, partial(onggi, machines=3, codes=("2+1 shards",)), measures_opaque=True),
    "three-copies": Setup(
        "Three machines with copies", OBJECT_LOADS, partial(onggi, machines=3, settings=("storage.code=copies",), codes=("3 copies",))
    ),
    "four-machines": Setup(
        "Four machines",
        FEW_OBJECT_LOADS,
        # A rebuild would end the state that is measured with one machine down.
        partial(onggi, machines=4, disks=4, settings=("cluster.repair_after=24h",), codes=("6+2 shards", "4+2 shards")),
        kills_machine=True,
    ),
    "encryption": Setup(
        "Encryption",
        LARGE_LOADS,
        onggi,
        [partial(Onggi, "Onggi with TLS", uses_tls=True), partial(Onggi, "Onggi encrypted", settings=("storage.encrypt=true",))],
    ),
    "compression": Setup(
        "Compression",
        COMPRESSION_LOADS,
        partial(onggi, settings=("storage.compression=on",)),
        [partial(Onggi, "Onggi without compression", settings=("storage.compression=off",))],
        shows_stored_ratio=True,
    ),
}


def peer_stores(binaries: dict[str, Path], machines: int, disks: int) -> list[Store]:
    makers: dict[str, Callable[[Path], Store]] = {"minio": partial(Minio, "MinIO", machines=machines, disks=disks)}
    # Only MinIO protects an object against the loss of one of a machine's disks.
    if disks == 1:
        makers["seaweedfs"] = partial(Seaweedfs, "synced SeaweedFS", machines=machines, is_synced=True)
        makers["garage"] = partial(Garage, "synced Garage", machines=machines)
        makers["unsynced-seaweedfs"] = partial(Seaweedfs, "SeaweedFS", machines=machines)
    return [make(binaries[peer]) for peer, make in makers.items() if peer in binaries]


class StaysBusy(MeasurementFailed):
    """A store takes the processor from the others, so their rates would be wrong."""

    def __init__(self, store_name: str) -> None:
        super().__init__(f"Without requests, {store_name} kept the processor busy for {BUSY_SECONDS_MAX} s.")
        self.store_name = store_name


class Comparison:
    """The stores of one setup, and their results."""

    def __init__(self, setup: Setup, options: argparse.Namespace, load_names: list[str] | None = None) -> None:
        self.setup = setup
        self.options = options
        self.loads = [load for load in setup.loads if not load_names or load.name in load_names]
        self.own = setup.onggi(options.onggi)
        self.peers: list[Store] = [variant(options.onggi) for variant in setup.variants]
        if not setup.variants:
            self.peers = peer_stores(options.peers, self.own.machines, self.own.disks)
        self.opaque = self.opaque_store()
        self.running = ExitStack()
        self.free_at_start = 0
        self.is_machine_down = False
        self.stored_prefixes: set[str] = set()
        self.small_puts_per_second: dict[str, float] = {}
        self.rows: list[Row] = []
        # Sentences about the peers that are left out, and about the space that the stores take.
        self.notes: list[str] = []

    @property
    def compared(self) -> list[Store]:
        return [self.own, *self.peers]

    @property
    def started(self) -> list[Store]:
        return [*self.compared, self.opaque] if self.opaque else self.compared

    def opaque_store(self) -> Onggi | None:
        if not (self.setup.measures_opaque and any(load in OPAQUE_LOADS for load in self.loads)):
            return None
        if not self.own.has_setting("s3.etag"):
            print(f"This build of Onggi has no setting s3.etag, so the rows for {OPAQUE_SETTING} are left out.", flush=True)
            return None
        return replace(self.setup.onggi(self.options.onggi), name=f"Onggi with {OPAQUE_SETTING}", settings=(OPAQUE_SETTING,))

    def run_setup(self) -> None:
        """Fills `rows` and `notes`, and prints each as soon as it is known. Begins again without a peer that stays busy."""
        left_out: list[str] = []
        while True:
            self.rows, self.notes, self.is_machine_down = [], [*left_out], False
            try:
                return self.measure_setup()
            except StaysBusy as busy:
                others = [peer for peer in self.peers if peer.name != busy.store_name]
                # Neither Onggi nor the last peer can be left out.
                if len(others) == len(self.peers) or not others:
                    raise
                self.peers = others
                left_out.append(f"{busy} It is left out.")
                print(f"{left_out[-1]} The figures above are dropped, and the setup begins again.", flush=True)

    def measure_setup(self) -> None:
        with self.running:
            self.start_empty_stores()
            print(pages.progress_heading([peer.name for peer in self.peers]), flush=True)
            self.measure_loads("")
            if self.setup.kills_machine:
                self.note_space(self.compared, LARGE_PUT, LARGE_PUT.name)
                self.kill_machine()
                self.measure_loads(", one machine down")
                self.note_space(self.compared, LARGE_PUT, f"{LARGE_PUT.name} with one machine down")
            if self.setup.shows_stored_ratio:
                for load in self.loads:
                    if load.is_write:
                        self.note_space([self.own], load, load.name)

    def measure_loads(self, suffix: str) -> None:
        for load in self.loads:
            opaque = [self.opaque] if self.opaque and load in OPAQUE_LOADS else []
            rates = self.measure(load, self.compared + opaque)
            peer_rates = {peer.name: rates[peer.name] for peer in self.peers}
            rows = [Row(load.name + suffix, load.clients, rates[self.own.name], peer_rates)]
            rows += [Row(f"{load.name}, `{OPAQUE_SETTING}`", load.clients, rates[store.name], peer_rates) for store in opaque]
            for row in rows:
                print(pages.progress_line(row), flush=True)
            self.rows += rows

    def note_space(self, measured: list[Store], load: Load, description: str) -> None:
        ratios = ", ".join(f"{store.name} {self.stored_ratio(store, load):.3f}" for store in measured)
        self.notes.append(f"Bytes stored for each byte of {description}: {ratios}.")
        print(self.notes[-1], flush=True)

    def start_empty_stores(self) -> None:
        self.running.close()
        self.stored_prefixes.clear()
        self.free_at_start = shutil.disk_usage(self.options.dir).free
        if self.free_at_start < FREE_BYTES_MIN:
            raise MeasurementFailed(f"The stores need {FREE_BYTES_MIN >> 30} GiB of free space in {self.options.dir}.")
        for store in self.started:
            home = self.running.enter_context(tempfile.TemporaryDirectory(prefix="peers-", dir=self.options.dir))
            self.running.callback(store.stop)
            store.start(Path(home))
        for store in self.started:
            store.wait_until_ready()
            store.wait_for(partial(self.is_serving, store))
            self.small_puts_per_second[store.name] = rate(self.run(store, SMALL_PUT, WARM_UP_SECONDS, machine=0))
        if self.is_machine_down:
            self.kill_machine()

    def kill_machine(self) -> None:
        """Kills one machine of each store, and returns when all other machines serve requests again."""
        # The GETs must read objects that have lost shards.
        for load in self.loads:
            self.store_shared_objects(load)
        self.is_machine_down = True
        for store in self.compared:
            store.kill_last_machine()
        for store in self.compared:
            store.wait_until_ready()
            store.wait_for(partial(self.is_serving, store))

    def store_shared_objects(self, load: Load) -> None:
        """Stores what the runs of a load read, unless it is there. A run that is not counted then warms the caches."""
        prefix = load.shared_prefix
        if prefix and prefix not in self.stored_prefixes:
            for store in self.compared:
                self.run(store, load, self.options.seconds, machine=0, arguments=("--prefix", prefix))
            self.stored_prefixes.add(prefix)

    def is_serving(self, store: Store) -> bool:
        machines = range(len(store.s3_addresses))
        return all(self.run_bench(store, PROBE, PROBE_SECONDS, machine).returncode == 0 for machine in machines)

    def measure(self, load: Load, contenders: list[Store]) -> dict[str, list[float]]:
        """Returns the rate of each store in each round. Every other round reverses the order, so that drift favours no store."""
        rates: dict[str, list[float]] = {store.name: [] for store in contenders}
        arguments = ("--prefix", load.shared_prefix, "--reuse-objects") if load.shared_prefix else ()
        for round_number in range(self.options.rounds):
            if load.shared_prefix not in self.stored_prefixes and shutil.disk_usage(self.options.dir).free < self.free_at_start / 2:
                self.start_empty_stores()
            self.store_shared_objects(load)
            for store in contenders[::-1] if round_number % 2 else contenders:
                # The machines take turns, because a request is faster on the machine that leads its bucket.
                machine = round_number % len(store.s3_addresses)
                report = self.run(store, load, self.options.seconds, machine, arguments)
                with self.options.raw.open("a") as raw:
                    print(json.dumps({"setup": self.setup.title, "store": store.name, "load": load.name, "report": report}), file=raw)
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
        require_rest(cores_in_use(self.started))
        result = self.run_bench(store, load, seconds, machine, arguments)
        if result.returncode != 0:
            raise MeasurementFailed(f"{load.name} failed on {store.name}:\n{result.stdout}{result.stderr}\n{store.log_tail()}")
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
        return subprocess.run([str(word) for word in command], capture_output=True, text=True, check=False)


def rate(report: dict) -> float:
    return report["kinds"][0]["operations_per_second"]


def wait_until_idle() -> bool:
    """Waits for the work that the previous run left, which would count against the next store. Returns whether it ended."""
    os.sync()
    deadline = time.monotonic() + IDLE_WAIT_SECONDS_MAX
    while time.monotonic() < deadline:
        idle_before, total_before = processor_ticks()
        time.sleep(0.1)
        idle, total = processor_ticks()
        if idle - idle_before >= 0.75 * (total - total_before):
            return True
    return False


def cores_in_use(watched: list[Store]) -> Iterator[dict[str, float]]:
    """Yields how many cores each store uses: first during `wait_until_idle`, and then in each SAMPLE_SECONDS."""
    for wait in itertools.chain([wait_until_idle], itertools.repeat(partial(time.sleep, SAMPLE_SECONDS))):
        start, before = time.monotonic(), {store.name: store.processor_seconds() for store in watched}
        wait()
        seconds = time.monotonic() - start
        yield {store.name: (store.processor_seconds() - before[store.name]) / seconds for store in watched}


def require_rest(samples: Iterable[dict[str, float]]) -> None:
    """Returns as soon as each store has rested in one of the samples. Raises StaysBusy if one has not within BUSY_SECONDS_MAX."""
    least: dict[str, float] = {}
    for cores in itertools.islice(samples, 1 + round(BUSY_SECONDS_MAX / SAMPLE_SECONDS)):
        least = {name: min(used, least.get(name, used)) for name, used in cores.items()}
        if max(least.values()) < BUSY_CORES:
            return
    raise StaysBusy(max(least, key=least.__getitem__))


def processor_ticks() -> tuple[int, int]:
    """Returns the idle ticks and all ticks of the machine."""
    ticks = [int(field) for field in Path("/proc/stat").read_text().split()[1:9]]
    return ticks[3], sum(ticks)


def find_peers(text: str) -> dict[str, Path]:
    """Returns the programs of the peers that are named, or of all durable peers on the PATH if none is named."""
    names = text.replace(",", " ").split() or [peer for peer in DURABLE_PEERS if shutil.which(PEERS[peer])]
    if names == ["none"]:
        return {}
    if unknown := [name for name in names if name not in PEERS]:
        raise argparse.ArgumentTypeError(f"{unknown[0]} is not one of {', '.join(PEERS)}")
    return {name: stores.program(PEERS[name]) for name in names}


def run_seconds(text: str) -> float:
    if not 0.1 <= float(text) <= 3600:
        raise argparse.ArgumentTypeError("must be from 0.1 to 3600")
    return float(text)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--bench", type=stores.program, default="bench")
    parser.add_argument("--onggi", type=stores.program, default="onggi")
    parser.add_argument(
        "--peers", type=find_peers, default="", help=f"some of {', '.join(PEERS)}; or none (default: the durable ones on the PATH)"
    )
    parser.add_argument("--dir", type=Path, default=".", help=f"directory for the data, on ext4 or XFS, {FREE_BYTES_MIN >> 30} GiB free")
    parser.add_argument("--rounds", type=stores.positive, default=5, help="each round measures each store once")
    parser.add_argument("--seconds", type=run_seconds, default=1, help="duration of each run")
    parser.add_argument("--raw", type=Path, default=os.devnull, help="file to which the report of each run is appended, as JSON")


def prepare_machine(options: argparse.Namespace) -> None:
    stores.enter_network_namespace()
    try:
        options.dir.mkdir(parents=True, exist_ok=True)
        tempfile.TemporaryFile(dir=options.dir).close()
    except OSError as error:
        sys.exit(f"Cannot store data in {options.dir}: {error.strerror}.")
    if not wait_until_idle():
        print("Other programs keep this machine busy. The runs will take longer, and their rates will vary more.", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("setup", choices=SETUPS)
    add_arguments(parser)
    parser.add_argument("--load", action="append", help="measure only this load, such as 'PUT 4 KiB'; may be repeated")
    options = parser.parse_args()
    setup = SETUPS[options.setup]
    load_names = [load.name for load in setup.loads]
    if not set(options.load or []) <= set(load_names):
        parser.error(f"the loads of {options.setup} are: {'; '.join(load_names)}")
    prepare_machine(options)
    Comparison(setup, options, options.load).run_setup()


if __name__ == "__main__":
    main()
