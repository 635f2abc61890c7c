"""Runs the real `onggi` binary, with plain HTTP or with TLS.

Owns: the processes, their data directories, their logs.
Does not own: the requests.
Invariant: a server that exits by itself, does not stop on SIGTERM, or logs an error fails the run.
"""

import http.client
import itertools
import os
import secrets
import signal
import socket
import ssl
import subprocess
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

import divided_buckets
from endpoint import Endpoint

START_SECONDS_MAX = 120
STOP_SECONDS_MAX = 120
# Buckets are host names below this domain. It has two labels, because OpenSSL accepts no wildcard below a single one.
VIRTUAL_HOST_DOMAIN = "onggi.localhost"
# Each command would parse the system's certificates, although it trusts the server through its data directory.
NO_SYSTEM_CERTIFICATES = {"SSL_CERT_FILE": os.devnull, "SSL_CERT_DIR": ""}
# Test runs at the same time begin at different ports. The three workers of one run begin about a third of the range
# apart, so that none catches up with another and takes the port of a server that is yet to start.
WORKER = os.environ.get("PYTEST_XDIST_WORKER")
PORT_OFFSET = os.getppid() * 211 + int(WORKER.removeprefix("gw")) * 6_421 if WORKER else os.getpid() * 211
NEXT_PORTS = (12_000 + (PORT_OFFSET + count) % 20_000 for count in itertools.count())


@dataclass
class Server:
    endpoint: Endpoint
    process: subprocess.Popen
    log: Path
    web: str
    data_dir: Path
    launch: Callable[[], subprocess.Popen]
    # Set by a test that has caused damage, which the server reports again after each start.
    expects_errors: bool = False

    @classmethod
    def start(cls, binary: Path, folder: Path, tls: bool, settings: Sequence[str] = (), master_key: str = "") -> "Server":
        data_dir, log = folder / "data", folder / "onggi.log"
        s3_port, web_port, peer_port = free_ports(3)
        access_key, secret_key = "client-tests", secrets.token_hex(20)
        command = [
            str(binary), "server",
            "--data-dir", str(data_dir),
            "--s3-listen", f"127.0.0.1:{s3_port}",
            "--web-listen", f"127.0.0.1:{web_port}",
            "--peer-listen", f"127.0.0.1:{peer_port}",
        ]
        if tls:
            command.append("--tls")
        for setting in settings:
            command += ["--set", setting]
        environment = server_environment() | {
            "ONGGI_ROOT_ACCESS_KEY": access_key,
            "ONGGI_ROOT_SECRET_KEY": secret_key,
            "ONGGI_S3_DOMAINS": VIRTUAL_HOST_DOMAIN,
        }
        if master_key:
            environment["ONGGI_MASTER_KEY"] = master_key

        def launch() -> subprocess.Popen:
            with log.open("ab") as output:
                return subprocess.Popen(
                    command, env=environment, cwd=folder, stdin=subprocess.DEVNULL, stdout=output, stderr=output
                )

        def admin(*words: str) -> subprocess.CompletedProcess:
            line = [str(binary), "admin", "--endpoint", web, "--data-dir", str(data_dir), *words]
            variables = environment | NO_SYSTEM_CERTIFICATES
            return subprocess.run(line, env=variables, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120, check=False)

        url, web = f"{'https' if tls else 'http'}://127.0.0.1:{s3_port}", f"https://127.0.0.1:{web_port}"
        server = cls(Endpoint(url, access_key, secret_key), launch(), log, web, data_dir, launch)
        try:
            server._wait_until_serving()
            if tls:
                server.endpoint = Endpoint(url, access_key, secret_key, ca_file(binary, data_dir))
        except BaseException:
            server.process.kill()
            server.process.wait()
            raise
        divided_buckets.admins[url] = admin
        return server

    def restart(self) -> None:
        """Kills the server, as in a power failure, and starts it again with the same data and addresses."""
        self.process.kill()
        self.process.wait()
        self.process = self.launch()
        self._wait_until_serving()

    def stop(self) -> None:
        """Stops the server as an operator does, and checks that it logged no errors."""
        divided_buckets.admins.pop(self.endpoint.url, None)
        early = self.process.poll()
        assert early is None, f"the server ended by itself with {early}:\n{self.log_tail()}"
        self.process.send_signal(signal.SIGTERM)
        try:
            status = self.process.wait(STOP_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
            raise AssertionError(f"the server did not stop on SIGTERM:\n{self.log_tail()}") from None
        assert status == 0, f"the server ended with {status}:\n{self.log_tail()}"
        complaints = [line for line in self.log.read_text(errors="replace").splitlines() if is_complaint(line)]
        if self.expects_errors:
            complaints = [line for line in complaints if "panicked" in line]
        assert not complaints, "the server logged errors:\n" + "\n".join(complaints[:20])

    def log_tail(self) -> str:
        return "\n".join(self.log.read_text(errors="replace").splitlines()[-40:])

    def _wait_until_serving(self) -> None:
        # The answer to an unsigned request shows that the S3 API is up. Only the tested clients check the certificate.
        port, tls = int(self.endpoint.host.rpartition(":")[2]), self.endpoint.secure
        context = ssl._create_unverified_context() if tls else None
        deadline = time.monotonic() + START_SECONDS_MAX
        while time.monotonic() < deadline:
            if self.process.poll() is not None:
                raise RuntimeError(f"the server ended with {self.process.returncode}:\n{self.log_tail()}")
            if tls:
                connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=5, context=context)
            else:
                connection = http.client.HTTPConnection("127.0.0.1", port, timeout=5)
            try:
                connection.request("GET", "/")
                if connection.getresponse().status == 403:
                    return
            except OSError:
                pass
            finally:
                connection.close()
            time.sleep(0.1)
        raise RuntimeError(f"the server did not serve within {START_SECONDS_MAX} s:\n{self.log_tail()}")


def server_environment() -> dict[str, str]:
    """Returns this process's environment without its settings of Onggi, except those that apply to all tests."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ONGGI_")}
    environment |= {name: value for name, value in os.environ.items() if name == "ONGGI_CLUSTER_SPREAD_BUCKETS"}
    return environment | divided_buckets.SETTINGS


def ca_file(binary: Path, data_dir: Path) -> Path:
    """Returns the file of the certificate authority that signed the server's certificate, as an operator finds it."""
    command = [str(binary), "admin", "ca", "--data-dir", str(data_dir)]
    printed = subprocess.run(command, capture_output=True, text=True, timeout=120, check=True).stdout
    return Path(printed.strip())


def free_ports(count: int) -> list[int]:
    """Returns free ports below those that the system gives to connections, so that no connection takes one meanwhile."""
    ports: list[int] = []
    while len(ports) < count:
        port = next(NEXT_PORTS)
        with socket.socket() as held:
            held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                held.bind(("127.0.0.1", port))
                ports.append(port)
            except OSError:
                continue
    return ports


def is_complaint(line: str) -> bool:
    return " ERROR " in line or '"level":"ERROR"' in line or "panicked at" in line
