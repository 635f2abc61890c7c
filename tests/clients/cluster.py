"""Runs three nodes with load balancers in front of them, as real processes.

Owns: the nodes' processes, their ports, their data directories.
Does not own: the balancers (balancer.py), the requests.
"""

import json
import secrets
import signal
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

from balancer import HAProxy, Nginx
from server import NO_SYSTEM_CERTIFICATES, free_ports, is_complaint, server_environment

START_SECONDS_MAX = 120
# Joining, electing and moving groups takes seconds, but longer on a busy machine.
MOVE_SECONDS_MAX = 240
STOP_SECONDS_MAX = 120


class Member:
    """A node, which can be started several times."""

    def __init__(self, binary: Path, folder: Path, keys: tuple[str, str]):
        self.binary, self.data_dir, self.log, self.keys = binary, folder / "data", folder / "onggi.log", keys
        self.s3_port, self.web_port, peer_port = free_ports(3)
        self.peer_address = f"127.0.0.1:{peer_port}"
        self.more_data_dirs: list[Path] = []
        self.settings: list[str] = []
        self.process = None

    def start(self, invitation: dict | None = None) -> None:
        """Starts the node and returns when it is ready. `invitation` is needed at the first start only."""
        command = [
            str(self.binary), "server",
            "--data-dir", str(self.data_dir),
            "--s3-listen", f"127.0.0.1:{self.s3_port}",
            "--web-listen", f"127.0.0.1:{self.web_port}",
            "--peer-listen", self.peer_address,
            "--set", "cluster.groups=4",
            # Longer than the default, because load balancers may stall for a moment on a busy machine.
            "--set", "gateway.stop_grace=12s",
            # The address of the balancers.
            "--set", "gateway.trusted_proxies=127.0.0.1",
        ]
        for data_dir in self.more_data_dirs:
            command += ["--data-dir", str(data_dir)]
        for setting in self.settings:
            command += ["--set", setting]
        environment = self._environment()
        if invitation:
            command += ["--join", invitation["join"]]
            environment["ONGGI_JOIN_TOKEN"] = invitation["token"]
        self.log.parent.mkdir(parents=True, exist_ok=True)
        with self.log.open("ab") as output:
            self.process = subprocess.Popen(
                command, env=environment, cwd=self.log.parent, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=output
            )
        deadline = time.monotonic() + START_SECONDS_MAX
        # Ends with the ready line, or with the process.
        for line in self.process.stdout:
            if line.startswith(b"onggi ready "):
                return
            assert time.monotonic() < deadline, f"the node is not ready:\n{self.log_tail()}"
        raise AssertionError(f"the node ended with {self.process.wait()}:\n{self.log_tail()}")

    def kill(self) -> None:
        """Kills the process, as in a crash: nothing is flushed or announced."""
        self.process.kill()
        self.process.wait()

    def stop(self) -> None:
        """Stops the process as an operator does."""
        self.process.send_signal(signal.SIGTERM)
        assert self.process.wait(STOP_SECONDS_MAX) == 0, self.log_tail()

    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def admin(self, *arguments: str) -> dict:
        return json.loads(self.admin_text(*arguments, "--json"))

    def admin_text(self, *arguments: str) -> str:
        done = self.run_admin(*arguments)
        assert done.returncode == 0, f"{arguments}: {done.stderr}"
        return done.stdout

    def run_admin(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [
            str(self.binary), "admin", "--endpoint", f"https://127.0.0.1:{self.web_port}", "--data-dir", str(self.data_dir),
            *arguments,
        ]
        environment = self._environment() | NO_SYSTEM_CERTIFICATES
        try:
            return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=MOVE_SECONDS_MAX, check=False)
        except subprocess.TimeoutExpired as expired:
            where = "" if "status" in arguments else f"\n{self.admin('cluster', 'status')}"
            raise AssertionError(f"{arguments} takes more than {expired.timeout} s{where}\n{self.log_tail()}") from None

    def log_tail(self) -> str:
        return "\n".join(self.log.read_text(errors="replace").splitlines()[-40:])

    def complaints(self) -> list[str]:
        return [line for line in self.log.read_text(errors="replace").splitlines() if is_complaint(line)]

    def _environment(self) -> dict[str, str]:
        environment = server_environment()
        # The directories of a test stand for disks.
        environment["ONGGI_STORAGE_DETECT_DEVICES"] = "false"
        return environment | {"ONGGI_ROOT_ACCESS_KEY": self.keys[0], "ONGGI_ROOT_SECRET_KEY": self.keys[1]}


class Cluster:
    """Three members with a replica of every group on each, and one balancer of each kind."""

    def __init__(self, binary: Path, folder: Path, settings: Sequence[str] = ()):
        self.binary, self.folder, self.settings = binary, folder, settings
        self.keys = "client-tests", secrets.token_hex(20)
        self.members = []
        self.balancers = {}

    def start(self) -> None:
        for _ in range(3):
            self.add_member()
        self.wait_until_settled(copies=3)
        for kind in (HAProxy, Nginx):
            balancer = kind(self.folder / kind.program, self.keys, self.members)
            self.balancers[kind.program] = balancer
            balancer.start()

    def add_member(self) -> Member:
        member = Member(self.binary, self.folder / f"n{len(self.members) + 1}", self.keys)
        member.settings += self.settings
        member.start(self.members[0].admin("token", "create") if self.members else None)
        self.members.append(member)
        return member

    def wait_until_settled(self, copies: int, asked: int = 0) -> None:
        deadline = time.monotonic() + MOVE_SECONDS_MAX
        while True:
            status = self.members[asked].admin("cluster", "status")
            settled = status["moves"]["groups_left"] == 0 and all(len(group["voters"]) >= copies for group in status["groups"])
            # Larger objects are in volumes, which move by themselves.
            safety = self.members[asked].admin("status")["safety"]
            if settled and safety["disks_may_fail"] >= 1 and safety["volumes_moving"] == 0:
                return
            assert time.monotonic() < deadline, f"the groups have not settled: {status}, {safety}"
            time.sleep(0.5)

    def stop(self) -> None:
        """Stops all processes. Fails if a node logged an error."""
        for balancer in self.balancers.values():
            balancer.stop()
        # The second signal, from `member.stop`, ends the time that a node gives to load balancers.
        for member in self.members:
            if member.is_running():
                member.process.terminate()
        time.sleep(0.5)
        for member in self.members:
            if member.is_running():
                member.stop()
        complaints = [f"{member.data_dir}: {line}" for member in self.members for line in member.complaints()]
        assert not complaints, "nodes logged errors:\n" + "\n".join(complaints[:20])

    def kill(self) -> None:
        for balancer in self.balancers.values():
            balancer.kill()
        for member in self.members:
            if member.is_running():
                member.kill()
