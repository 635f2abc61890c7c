#!/usr/bin/env python3
"""Compares the rate of one large file over SFTP with that of OpenSSH's server. Run it with the Python of the client tests.

Owns: OpenSSH's server, the file and the clock. Does not own: Onggi's server, which is that of tests/clients.
Both servers sync the file before the upload counts as done, and the client is OpenSSH's `sftp` with its defaults.
"""

import argparse
import filecmp
import getpass
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests" / "clients"))
os.environ.setdefault("ONGGI_BIN", shutil.which("onggi") or "onggi")

from drive_user import sign_up
from payload import MIB
from server import free_ports
from sftp_door import BINARY, HOST, Door, Login, new_key, scan_keys
from test_drive_webdav import browser

SSHD = shutil.which("sshd", path=f"{os.environ['PATH']}:/usr/sbin")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mib", type=int, default=1024, help="the size of the file")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--cipher", help="a cipher instead of the client's first choice, like aes128-gcm@openssh.com")
    parser.add_argument("--folder", help="where both servers store the file")
    arguments = parser.parse_args()
    if not SSHD:
        sys.exit("sshd is missing: install openssh-server")
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=arguments.folder)))
        with (folder / "file").open("wb") as file:
            for _ in range(arguments.mib):
                file.write(os.urandom(MIB))
        os.sync()
        targets = start_openssh(stack, folder / "openssh") | start_onggi(stack, folder / "onggi")
        seconds = {name: [] for name in targets}
        for number in range(arguments.rounds):
            for name in list(targets)[:: -1 if number % 2 else 1]:
                seconds[name].append(transfer(*targets[name], folder, arguments.cipher))
    print("| Server | Upload, MiB/s | ÷ OpenSSH | Download, MiB/s | ÷ OpenSSH |")
    print("| --- | --- | --- | --- | --- |")
    for name, rounds in seconds.items():
        cells = [name]
        for direction in (0, 1):
            ratios = [theirs[direction] / own[direction] for theirs, own in zip(seconds["OpenSSH"], rounds, strict=True)]
            rate = arguments.mib / statistics.median(own[direction] for own in rounds)
            cells += [f"{rate:.0f}", f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"]
        print(f"| {' | '.join(cells)} |")


def transfer(login: Login, remote: str, folder: Path, cipher: str | None) -> tuple[float, float]:
    """Returns the seconds of the upload and of the download."""
    command = ["sftp", *(["-c", cipher] if cipher else []), *login.options(), "-b", "-", login.remote()]
    seconds = []
    for line in (f"put -f {folder}/file {remote}", f"get {remote} {folder}/back"):
        began = time.monotonic()
        login.run(*command, input=line)
        seconds.append(time.monotonic() - began)
    assert filecmp.cmp(folder / "file", folder / "back", shallow=False)
    (folder / "back").unlink()
    login.batch(f"rm {remote}")
    return seconds[0], seconds[1]


def start_onggi(stack: ExitStack, folder: Path) -> dict[str, tuple[Login, str]]:
    folder.mkdir()
    door = Door.start(folder)
    stack.callback(door.server.stop)
    user = sign_up(BINARY, door.server, "ana")
    browser(user).post(f"{user.url}/account/ssh_keys", json={"key": new_key(folder / "key")}, headers=user.headers).raise_for_status()
    endpoint = door.server.endpoint
    endpoint.boto3().create_bucket(Bucket="bench")
    return {
        "Onggi, drive": (Login(door, "ana", key_file=folder / "key"), "/file"),
        "Onggi, bucket": (Login(door, endpoint.access_key, endpoint.secret_key), "/bench/file"),
    }


def start_openssh(stack: ExitStack, folder: Path) -> dict[str, tuple[Login, str]]:
    """Starts a server on the loopback address that lets the current user in with a new key, for SFTP only."""
    folder.mkdir()
    new_key(folder / "host")
    new_key(folder / "key")
    (port,) = free_ports(1)
    settings = [
        f"ListenAddress {HOST}:{port}", f"HostKey {folder}/host", f"AuthorizedKeysFile {folder}/key.pub", "StrictModes no", "PidFile none",
        "AuthenticationMethods publickey", "Subsystem sftp internal-sftp", "ForceCommand internal-sftp", "DisableForwarding yes",
    ]  # fmt: skip
    (folder / "config").write_text("\n".join(settings) + "\n")
    if os.geteuid() == 0:
        Path("/run/sshd").mkdir(exist_ok=True)
    sshd = stack.enter_context(subprocess.Popen([SSHD, "-D", "-E", folder / "log", "-f", folder / "config"]))
    stack.callback(sshd.terminate)
    door = Door(None, port, folder)
    door.known_hosts.write_text(scan_keys(port))
    return {"OpenSSH": (Login(door, getpass.getuser(), key_file=folder / "key"), f"{folder}/stored")}


if __name__ == "__main__":
    main()
