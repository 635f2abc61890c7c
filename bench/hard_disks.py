"""Runs `bench hard-disks`, and turns its report into rows.

Owns: knowing whether model disks can run on this machine. Does not own: the model and the loads (`src/hard_disks.rs`).
"""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pages
from pages import Row
from stores import MeasurementFailed

# A shorter run would complete too few requests for large objects.
SECONDS_MIN = 3
IMAGES_DIR = Path("/dev/shm")
IMAGES_BYTES = 4 << 30
# The peers that `bench hard-disks` can start, and their columns.
PEERS = {"minio": "MinIO", "seaweedfs": "synced SeaweedFS"}


def missing_requirement() -> str | None:
    for device in (Path("/dev/loop-control"), Path("/dev/fuse")):
        if not device.exists():
            return f"Model hard disks need {device}, which this machine does not have."
        # In a user namespace, the machine's devices belong to nobody.
        if device.stat().st_uid != os.geteuid():
            return "Model hard disks are mounted loop devices, which need root."
    if missing := [name for name in ("mkfs.ext4", "losetup", "mount") if not shutil.which(name)]:
        return f"Model hard disks need {pages.listed(missing)} on the PATH."
    if not IMAGES_DIR.is_dir() or shutil.disk_usage(IMAGES_DIR).free < IMAGES_BYTES:
        return f"Model hard disks need {IMAGES_BYTES >> 30} GiB of free space in {IMAGES_DIR}."
    return None


def measure(bench: Path, onggi: Path, peers: dict[str, Path], seconds: int) -> list[dict]:
    """Returns the figures of each load."""
    command = [bench, "hard-disks", "--json", f"--binary={onggi}", f"--dir={IMAGES_DIR}", f"--seconds={seconds}"]
    command += [f"--{peer}={binary}" for peer, binary in peers.items()]
    # The server would take the variables of `make` and of these scripts for settings, and refuse them.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ONGGI_")}
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            output, _ = process.communicate()
        except KeyboardInterrupt:
            # If it were killed, its server would keep running.
            process.terminate()
            process.wait()
            raise
    if process.returncode != 0:
        raise MeasurementFailed("`bench hard-disks` failed, for the reason above.")
    return json.loads(output)["rows"]


def load_and_clients(figures: dict) -> tuple[str, int]:
    load, clients = re.fullmatch(r"(.+), (\d+) at once", figures["load"]).groups()
    return load.replace("first GET", "uncached GET"), int(clients)


def rows(report: list[dict], peers: list[str]) -> list[Row]:
    return [
        Row(*load_and_clients(figures), [figures["onggi"]["per_second"]], {PEERS[peer]: [figures[peer]["per_second"]] for peer in peers})
        for figures in report
    ]


def seeks_table(report: list[dict], peers: list[str]) -> str:
    lines = []
    for figures in report:
        load, clients = load_and_clients(figures)
        counts = ["seeks_per_request", "flushes_per_request"] if load.startswith("PUT") else ["seeks_per_request"]
        cells = [" and ".join(pages.figure(figures[store][count]) for count in counts) for store in ["onggi", *peers]]
        lines.append([load, str(clients), *cells])
    return pages.table(["Load", "Clients", "Onggi", *(PEERS[peer] for peer in peers)], lines)
