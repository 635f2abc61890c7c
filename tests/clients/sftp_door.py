"""A server with SFTP, and the ways in which its clients sign in.

Owns: the server's port, the users' credentials, and the clients' settings. Does not own: what a client does.
Invariant: every client checks the host key, and reads no configuration of the machine.
"""

import base64
import hashlib
import os
import subprocess
import time
from collections.abc import Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import paramiko

from server import Server, free_ports

BINARY = Path(os.environ["ONGGI_BIN"])
HOST = "127.0.0.1"


@dataclass
class Door:
    server: Server
    port: int
    folder: Path

    @classmethod
    def start(cls, folder: Path, settings: Sequence[str] = (), master_key: str = "") -> "Door":
        (port,) = free_ports(1)
        server = Server.start(BINARY, folder, tls=True, settings=[f"sftp.listen={HOST}:{port}", *settings], master_key=master_key)
        door = cls(server, port, folder)
        door.known_hosts.write_text(scan_keys(port))
        return door

    @property
    def known_hosts(self) -> Path:
        return self.folder / "known_hosts"


@dataclass(frozen=True)
class Login:
    door: Door
    user: str
    password: str = ""
    key_file: Path | None = None

    @contextmanager
    def ssh(self):
        with paramiko.SSHClient() as client:
            client.load_host_keys(str(self.door.known_hosts))
            proof = {"pkey": paramiko.PKey.from_path(self.key_file)} if self.key_file else {"password": self.password}
            client.connect(HOST, self.door.port, self.user, allow_agent=False, look_for_keys=False, timeout=60, **proof)
            yield client

    @contextmanager
    def sftp(self):
        with self.ssh() as client:
            yield client.open_sftp()

    def options(self) -> list[str]:
        """Returns the options of OpenSSH's programs and of sshfs."""
        proof = f"IdentityFile={self.key_file}" if self.key_file else "PubkeyAuthentication=no"
        settings = [f"Port={self.door.port}", f"UserKnownHostsFile={self.door.known_hosts}", "BatchMode=no", proof]
        return ["-F", "/dev/null", *(word for setting in settings for word in ("-o", setting))]

    def remote(self, path: str = "") -> str:
        return f"{self.user}@{HOST}:{path}"

    def environment(self) -> dict[str, str]:
        ask = self.door.folder / "ask-password"
        if not ask.exists():
            ask.write_text('#!/bin/sh\nprintf "%s\\n" "$TEST_PASSWORD"\n')
            ask.chmod(0o700)
        password = {"SSH_ASKPASS": str(ask), "SSH_ASKPASS_REQUIRE": "force", "TEST_PASSWORD": self.password}
        return {"PATH": os.environ["PATH"], "HOME": str(self.door.folder), "LC_ALL": "C.UTF-8"} | password

    def run(self, *command, input: str = "", fails: bool = False) -> str:
        words = [str(word) for word in command]
        done = subprocess.run(words, input=input, env=self.environment(), capture_output=True, text=True, timeout=300, check=False)
        assert (done.returncode != 0) == fails, f"{words[0]} ended with {done.returncode}:\n{(done.stdout + done.stderr)[-4000:]}"
        return done.stdout + done.stderr

    def batch(self, *lines: str, fails: bool = False) -> str:
        """Runs OpenSSH's sftp, which stops at the first error."""
        return self.run("sftp", *self.options(), "-b", "-", f"{self.user}@{HOST}", input="\n".join(lines), fails=fails)


def scan_keys(port: int) -> str:
    """Returns the server's keys as lines of `known_hosts`. It waits until the server answers."""
    for _ in range(20):
        scan = subprocess.run(["ssh-keyscan", "-p", str(port), HOST], capture_output=True, text=True, timeout=60, check=False)
        if scan.stdout:
            return "".join(sorted(scan.stdout.splitlines(keepends=True)))
        time.sleep(0.5)
    raise AssertionError(f"no host key at port {port}: {scan.stderr}")


def fingerprints(known_hosts: str) -> set[str]:
    digests = (hashlib.sha256(base64.b64decode(line.split()[2])).digest() for line in known_hosts.splitlines())
    return {"SHA256:" + base64.b64encode(digest).decode().rstrip("=") for digest in digests}


def new_key(file: Path, *options: str) -> str:
    """Makes a private key, and returns the public one."""
    command = ["ssh-keygen", "-q", "-N", "", "-C", file.name, "-f", str(file), *(options or ["-t", "ed25519"])]
    subprocess.run(command, check=True, timeout=60)
    return Path(f"{file}.pub").read_text()
