"""Onggi, MinIO, SeaweedFS and Garage as processes in one network namespace.

Owns: the command lines of the stores, and knowing when a store is ready. A "machine" is a process, and a "disk" is a directory.
"""

import argparse
import itertools
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
import urllib.request
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, ClassVar

ACCESS_KEY = "bench"
SECRET_KEY = "bench-secret-key"
# Garage takes only keys of this form.
GARAGE_ACCESS_KEY = "GK" + "be" * 12
GARAGE_SECRET_KEY = "5e" * 32
BUCKET = "bench"
LOOPBACK = "127.0.0.1"
# In a container, MinIO refuses loopback addresses for a cluster. This address exists only in the namespace.
MINIO_HOST = "10.77.0.1"
# Holds the ID of the process that has entered the namespace.
NAMESPACE_VARIABLE = "ONGGI_BENCH_NAMESPACE"
START_SECONDS_MAX = 300
# Longer than the interval of 5 s in which Onggi's disks hand over groups.
STABLE_SECONDS = 6
# Longer than Onggi keeps a shard that has moved.
SWEEP_SECONDS = 15

# Nothing else listens in the namespace. SeaweedFS also takes each of its ports plus 10,000.
ports = itertools.count(11000)
http = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class MeasurementFailed(SystemExit):
    """Ends a script with its message, unless the script goes on with another measurement."""


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def program(name: str) -> Path:
    """Finds a program that an argument names, by its path or on the PATH."""
    if found := shutil.which(name):
        return Path(found).absolute()
    raise argparse.ArgumentTypeError(f"{name} is not a program, and is not on the PATH")


def enter_network_namespace() -> None:
    """Starts this script again in a new network namespace, and returns there. Without root, a user namespace holds it."""
    if os.environ.get(NAMESPACE_VARIABLE) != str(os.getpid()):
        if not (shutil.which("unshare") and shutil.which("ip")):
            sys.exit("The stores run in a network namespace. Install `unshare` and `ip` (Debian: util-linux and iproute2).")
        unshare = ["unshare", "--net"] if os.geteuid() == 0 else ["unshare", "--map-root-user", "--net"]
        trial = subprocess.run([*unshare, "ip", "link", "set", "lo", "up"], capture_output=True, text=True, check=False)
        if trial.returncode != 0:
            sys.exit(
                f"The stores run in a network namespace, but `{' '.join(unshare)}` failed: {trial.stderr.strip()}\n"
                "Run this command as root, or allow user namespaces. A container needs CAP_SYS_ADMIN and CAP_NET_ADMIN."
            )
        os.execvpe("unshare", [*unshare, sys.executable, *sys.argv], os.environ | {NAMESPACE_VARIABLE: str(os.getpid())})
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["ip", "address", "add", f"{MINIO_HOST}/32", "dev", "lo"], check=True)
    # The stores are stopped while the exception unwinds.
    signal.signal(signal.SIGTERM, signal.default_int_handler)


def fetch(address: str, path: str) -> str:
    with http.open(f"http://{address}{path}", timeout=5) as response:
        return response.read().decode()


@dataclass
class Store(ABC):
    product: ClassVar[str]
    conda_package: ClassVar[str | None] = None
    version_argument: ClassVar[str] = "--version"

    name: str
    binary: Path
    machines: int = 1
    # A command that runs the server, such as valgrind.
    wrapper: tuple[str, ...] = field(default=(), kw_only=True)
    home: Path = field(init=False)
    # The addresses and the processes of the machines that are up.
    s3_addresses: list[str] = field(init=False, default_factory=list)
    processes: list[subprocess.Popen] = field(init=False, default_factory=list)

    def version(self) -> str:
        """Returns the product's name and version."""
        # Some builds of conda-forge do not know their own version.
        if self.conda_package:
            for record in self.binary.resolve().parent.parent.glob(f"conda-meta/{self.conda_package}-[0-9]*.json"):
                return f"{self.product} {json.loads(record.read_text())['version']}"
        output = subprocess.run([self.binary, self.version_argument], capture_output=True, text=True, check=False).stdout
        version = re.search(r"RELEASE\S+|\d+\.\d+\S*|git:\S+", output.partition("\n")[0])
        return f"{self.product} {version[0] if version else 'of an unknown version'}"

    @abstractmethod
    def start(self, home: Path) -> None:
        """Starts an empty store, with its data and its log in `home`."""

    @abstractmethod
    def wait_until_ready(self) -> None:
        """Returns when the store uses all machines and disks that are up."""

    def stored_bytes(self) -> int:
        """Returns the size of the large objects on the machines that are up, with their copies and parity."""
        raise NotImplementedError

    def client_arguments(self, machine: int) -> list[str]:
        """Returns the arguments with which `bench s3` reaches this machine."""
        return ["--endpoint", f"http://{ACCESS_KEY}:{SECRET_KEY}@{self.s3_addresses[machine]}"]

    def kill_last_machine(self) -> None:
        process = self.processes.pop()
        process.kill()
        process.wait()
        self.s3_addresses.pop()

    def stop(self) -> None:
        while self.processes:
            process = self.processes.pop()
            process.kill()
            process.wait()

    def processor_seconds(self) -> float:
        """Returns the processor time that the machines that are up have used."""
        stats = [Path(f"/proc/{process.pid}/stat").read_text() for process in self.processes if process.poll() is None]
        # These are utime and stime. The name in parentheses before them may contain spaces.
        return sum(int(ticks) for stat in stats for ticks in stat.rpartition(")")[2].split()[11:13]) / os.sysconf("SC_CLK_TCK")

    def data_dir(self, machine: int, disk: int) -> Path:
        return self.home / f"machine{machine}-disk{disk}"

    def log_tail(self) -> str:
        return "\n".join((self.home / "log").read_text(errors="replace").splitlines()[-40:])

    def spawn(self, arguments: list[str], variables: dict[str, str]) -> None:
        environment = {"HOME": str(self.home), "PATH": os.environ["PATH"]} | variables
        with (self.home / "log").open("a") as log:
            command = [*self.wrapper, self.binary, *arguments]
            process = subprocess.Popen(command, cwd=self.home, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
            self.processes.append(process)

    def wait_for(self, condition: Callable[[], Any]) -> Any:
        """Returns the first result of `condition` that is true."""
        deadline = time.monotonic() + START_SECONDS_MAX
        last_error = None
        while time.monotonic() < deadline and all(process.poll() is None for process in self.processes):
            try:
                if result := condition():
                    return result
            except (OSError, subprocess.CalledProcessError) as error:
                last_error = f"{error} {getattr(error, 'stderr', '')}"
            time.sleep(0.25)
        exit_codes = [process.poll() for process in self.processes]
        raise MeasurementFailed(f"{self.name} did not become ready (exit codes {exit_codes}, last error {last_error}):\n{self.log_tail()}")


@dataclass
class Onggi(Store):
    product = "Onggi"

    disks: int = 1
    settings: tuple[str, ...] = ()
    uses_tls: bool = False
    # The codes that the status must show before a measurement: with all machines, and with one machine down.
    codes: tuple[str, ...] = ()
    web_addresses: list[str] = field(init=False)

    def start(self, home: Path) -> None:
        self.home = home.absolute()
        self.s3_addresses = []
        self.web_addresses = []
        first_peer_address = ""
        for machine in range(self.machines):
            s3, web, peer = (f"{LOOPBACK}:{next(ports)}" for _ in range(3))
            self.s3_addresses.append(s3)
            self.web_addresses.append(web)
            arguments = ["server", "--s3-listen", s3, "--web-listen", web, "--peer-listen", peer]
            arguments += [f"--data-dir={self.data_dir(machine, disk)}" for disk in range(self.disks)]
            # Otherwise all directories would count as one disk.
            arguments += [f"--set={setting}" for setting in ("storage.detect_devices=false", *self.settings)]
            if self.uses_tls:
                arguments.append("--tls")
            if machine == 0:
                first_peer_address = peer
            else:
                token = self.wait_for(lambda: self.admin("token", "create"))["token"]
                arguments += ["--join", first_peer_address, "--join-token", token]
            self.spawn(arguments, self.keys())

    def wait_until_ready(self) -> None:
        self.wait_for(lambda: self.admin("status"))
        if self.machines * self.disks == 1:
            return
        # Moves that involve a machine that is down may never finish.
        is_machine_down = len(self.processes) < self.machines
        leaders = None
        while True:
            self.wait_for(lambda: (is_machine_down or self.has_all_replicas()) and self.uses_expected_code())
            previous_leaders = leaders
            leaders = [group["leader"] for group in self.wait_for(lambda: self.admin("group", "list"))["groups"]]
            if leaders == previous_leaders:
                return
            time.sleep(STABLE_SECONDS)

    def has_all_replicas(self) -> bool:
        status = self.admin("cluster", "status")
        replicas = 5 if self.machines * self.disks >= 6 else 3
        is_moving = status["moves"]["groups_left"] or status["moves"]["volumes_left"]
        has_all_disks = len(status["nodes"]) == self.machines * self.disks
        return has_all_disks and not is_moving and all(len(group["voters"]) >= replicas for group in status["groups"])

    def uses_expected_code(self) -> bool:
        if not self.codes:
            return True
        code = self.codes[self.machines - len(self.processes)]
        return all(status["safety"]["code"] == code for status in self.statuses())

    def stored_bytes(self) -> int:
        # A shard that moves to an emptier disk is stored twice for some seconds.
        previous = None
        while (current := self.live_bytes()) != previous and self.machines * self.disks > 1:
            previous = current
            time.sleep(SWEEP_SECONDS)
        return current

    def live_bytes(self) -> int:
        # The sizes of the files would include preallocated space.
        return sum(status["chunks"]["live_bytes"] for status in self.statuses())

    def statuses(self) -> list[dict]:
        return [self.admin("status", machine=machine) for machine in range(len(self.processes))]

    def client_arguments(self, machine: int) -> list[str]:
        if not self.uses_tls:
            return super().client_arguments(machine)
        endpoint = f"https://{ACCESS_KEY}:{SECRET_KEY}@{self.s3_addresses[machine]}"
        return ["--endpoint", endpoint, "--ca", str(self.data_dir(machine, 0) / "tls/ca.pem")]

    def has_setting(self, name: str) -> bool:
        reference = subprocess.run([self.binary, "config-reference"], stdout=subprocess.PIPE, text=True, check=True).stdout
        return f"`ONGGI_{name.upper().replace('.', '_')}`" in reference

    def keys(self) -> dict[str, str]:
        return {"ONGGI_ROOT_ACCESS_KEY": ACCESS_KEY, "ONGGI_ROOT_SECRET_KEY": SECRET_KEY}

    def admin(self, *arguments: str, machine: int = 0) -> dict:
        command = [self.binary, "admin", "--endpoint", f"https://{self.web_addresses[machine]}", "--data-dir", self.data_dir(machine, 0)]
        result = subprocess.run([*command, *arguments, "--json"], cwd=self.home, env=self.keys(), capture_output=True, check=True)
        return json.loads(result.stdout)


@dataclass
class Minio(Store):
    product = "MinIO"
    conda_package = "minio-server"

    disks: int = 1

    def start(self, home: Path) -> None:
        self.home = home.absolute()
        self.s3_addresses = [f"{MINIO_HOST}:{next(ports)}" for _ in range(self.machines)]
        disks = []
        for machine, address in enumerate(self.s3_addresses):
            origin = f"http://{address}" if self.machines > 1 else ""
            disks += [f"{origin}{self.data_dir(machine, disk)}" for disk in range(self.disks)]
        variables = {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
        # Otherwise MinIO refuses directories on the disk of the root file system.
        variables["MINIO_CI_CD"] = "1"
        for address in self.s3_addresses:
            self.spawn(["server", "--address", address, *disks], variables)

    def wait_until_ready(self) -> None:
        # The plain check passes with a quorum. With this query, a machine answers only if the others have a quorum without it.
        query = "?maintenance=true" if 1 < self.machines == len(self.processes) else ""
        self.wait_for(lambda: [fetch(address, f"/minio/health/cluster{query}") for address in self.s3_addresses])

    def stored_bytes(self) -> int:
        buckets = [self.data_dir(machine, disk) / BUCKET for machine in range(len(self.processes)) for disk in range(self.disks)]
        sizes = subprocess.run(["du", "--summarize", "--bytes", *buckets], stdout=subprocess.PIPE, text=True, check=True).stdout
        return sum(int(line.split()[0]) for line in sizes.splitlines())


@dataclass
class Seaweedfs(Store):
    """Each machine runs a master, a volume server, a filer with LevelDB, and an S3 gateway."""

    product = "SeaweedFS"
    conda_package = "seaweedfs"
    version_argument = "version"

    # SeaweedFS 4.18 has no setting that syncs an S3 upload: its gateway ignores `fs.configure -fsync`. With `chattr +S`
    # on its directory, each of its writes returns only when it is on the disk.
    is_synced: bool = False
    master_addresses: list[str] = field(init=False)
    used_ports: list[int] = field(init=False, default_factory=list)

    def start(self, home: Path) -> None:
        self.home = home.absolute()
        master_ports = [next(ports) for _ in range(self.machines)]
        self.master_addresses = [f"{LOOPBACK}:{port}" for port in master_ports]
        self.s3_addresses = []
        self.used_ports = []
        for machine, master_port in enumerate(master_ports):
            data_dir = self.home / f"machine{machine}"
            data_dir.mkdir()
            if self.is_synced and not (shutil.which("chattr") and subprocess.call(["chattr", "+S", data_dir]) == 0):
                raise MeasurementFailed("Synced SeaweedFS needs `chattr +S`. Install e2fsprogs, and use a directory on ext4 or XFS.")
            volume_port, filer_port, s3_port = itertools.islice(ports, 3)
            self.used_ports += [master_port, volume_port, filer_port, s3_port]
            self.s3_addresses.append(f"{LOOPBACK}:{s3_port}")
            arguments = ["-logtostderr", "server", f"-ip={LOOPBACK}", f"-dir={data_dir}", "-master.telemetry=false"]
            arguments += [f"-master.port={master_port}", f"-volume.port={volume_port}", "-volume.max=100"]
            arguments += [f"-filer.port={filer_port}", f"-filer.localSocket=filer{machine}.sock"]
            arguments += ["-s3", f"-s3.port={s3_port}", "-s3.port.iceberg=0", f"-s3.localSocket=s3{machine}.sock"]
            if self.machines == 1:
                arguments.append("-master.peers=none")
            else:
                # 001 stores two copies, on two machines. The short timeout only speeds up the first election.
                arguments += [f"-master.peers={','.join(self.master_addresses)}", "-master.defaultReplication=001"]
                arguments.append("-master.electionTimeout=2s")
            self.spawn(arguments, {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY})

    def wait_until_ready(self) -> None:
        self.wait_for(lambda: fetch(self.master_addresses[0], "/dir/status").count('"PublicUrl"') == self.machines)
        self.wait_for(lambda: [fetch(address, "/healthz") for address in self.s3_addresses])
        # The master would create these volumes during the first uploads, and would stall them for many seconds.
        volumes = 7 if self.machines == 1 else 6
        self.wait_for(lambda: fetch(self.master_addresses[0], f"/vol/grow?collection={BUCKET}&count={volumes}"))

    def stop(self) -> None:
        super().stop()
        # SeaweedFS has no option for the place of these sockets.
        for port in self.used_ports:
            for socket in Path("/tmp").glob(f"seaweedfs-*-grpc-{port + 10_000}.sock"):
                socket.unlink()


@dataclass
class Garage(Store):
    """Each machine stores a copy of everything, and syncs its data and its metadata."""

    product = "Garage"
    conda_package = "garage"

    def start(self, home: Path) -> None:
        self.home = home.absolute()
        self.s3_addresses = []
        for machine in range(self.machines):
            s3, rpc = (f"{LOOPBACK}:{next(ports)}" for _ in range(2))
            self.s3_addresses.append(s3)
            settings = {
                "metadata_dir": str(self.data_dir(machine, 0) / "metadata"),
                "data_dir": str(self.data_dir(machine, 0) / "data"),
                "metadata_fsync": True,
                "data_fsync": True,
                "replication_factor": self.machines,
                "rpc_bind_addr": rpc,
                "rpc_public_addr": rpc,
                "rpc_secret": GARAGE_SECRET_KEY,
                "s3_api.api_bind_addr": s3,
                "s3_api.s3_region": "us-east-1",
            }
            lines = [f"{key} = {json.dumps(value, ensure_ascii=False)}\n" for key, value in settings.items()]
            (self.home / f"garage{machine}.toml").write_text("".join(lines))
            # By default, it logs each request.
            self.spawn(["--config", f"garage{machine}.toml", "server"], {"RUST_LOG": "warn"})
        self.form_cluster()

    def form_cluster(self) -> None:
        for machine in range(self.machines):
            self.admin("status", machine=machine)
            node = self.admin("node", "id", "--quiet", machine=machine).strip()
            if machine > 0:
                self.admin("node", "connect", node)
            self.admin("layout", "assign", "--zone", f"zone{machine}", "--capacity", "1T", node.partition("@")[0])
        self.admin("layout", "apply", "--version", "1")
        self.admin("key", "import", "--yes", GARAGE_ACCESS_KEY, GARAGE_SECRET_KEY)
        self.admin("bucket", "create", BUCKET)
        self.admin("bucket", "allow", "--read", "--write", "--key", GARAGE_ACCESS_KEY, BUCKET)

    def wait_until_ready(self) -> None:
        for machine in range(len(self.processes)):
            self.wait_for(partial(self.knows_key, machine))

    def knows_key(self, machine: int) -> bool:
        return GARAGE_ACCESS_KEY in self.admin("bucket", "info", BUCKET, machine=machine)

    def client_arguments(self, machine: int) -> list[str]:
        return ["--endpoint", f"http://{GARAGE_ACCESS_KEY}:{GARAGE_SECRET_KEY}@{self.s3_addresses[machine]}"]

    def admin(self, *arguments: str, machine: int = 0) -> str:
        """Repeats a command until it succeeds, because the machines learn of each other and of the layout with a delay."""
        command = [self.binary, "--config", f"garage{machine}.toml", *arguments]
        return self.wait_for(lambda: subprocess.run(command, cwd=self.home, env={}, capture_output=True, text=True, check=True)).stdout
