#!/usr/bin/env python3
"""Starts the image for MinIO's files in the ways that compose files do, as root with a network of its own (run.sh).
Each container is a process in a copy of the unpacked image: as_minio.py BUNDLE."""

import json
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

BUNDLE = Path(sys.argv[1])
PROCESS = json.loads((BUNDLE / "config.json").read_text())["process"]
ENTRYPOINT, USER, PASSWORD = PROCESS["args"][0], "keeper", "a-pass:word@"
ROOT = {"MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": PASSWORD}
# The shell stays the first process: one that changes its user would not end with `unshare`.
START = 'mount --rbind /dev "$0/dev"; mount -t proc proc "$0/proc"; "$@"; exit'


def expect(what, found, expected):
    if found != expected:
        sys.exit(f"FAILED: {what}: expected {expected!r}, got {found!r}")
    print(f"ok: {what}")


class Container:
    """`volume` is a directory of root, as an engine makes it. `files` are written into the container before its start."""

    def __init__(self, command, variables=ROOT, volume=None, user=PROCESS["user"]["uid"], files=()):
        self.folder = Path(tempfile.mkdtemp(dir=BUNDLE))
        self.root, self.log = self.folder / "root", self.folder / "log"
        subprocess.run(["cp", "-al", BUNDLE / "rootfs", self.root], check=True)
        for name in ["dev", "proc", *([volume] if volume else [])]:
            (self.root / name).mkdir(exist_ok=True)
            (self.root / name).chmod(0o755)
        for name, text in [("etc/hosts", "127.0.0.1 localhost\n"), *files]:
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text)
        variables = [*PROCESS["env"], *map("=".join, variables.items())]
        self.jail = ["chroot", f"--userspec={user}:{user}", self.root, "/usr/bin/env", "-i", *variables]
        apart = ["unshare", "--mount", "--propagation=unchanged", "--pid", "--fork", "--kill-child"]
        with self.log.open("w") as log:
            self.process = subprocess.Popen([*apart, "sh", "-euc", START, self.root, *self.jail, *command], stdout=log, stderr=log)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        self.wait_until("its end", lambda: status_of("") == "000", may_end=True)
        shutil.rmtree(self.folder, ignore_errors=True)

    def run(self, script):
        """Like `docker exec`."""
        # Without --root, entering the mounts would leave the folder in which the tests run.
        at = f"/proc/{self.process.pid}"
        enter = ["nsenter", f"--mount={at}/ns/mnt", f"--pid={at}/ns/pid_for_children", f"--root={at}/root", f"--wd={at}/root"]
        return subprocess.run([*enter, *self.jail, "sh", "-ec", script], check=False, capture_output=True, text=True)

    def wait_until(self, what, holds, may_end=False):
        end = time.monotonic() + 180
        while not holds():
            if time.monotonic() > end or (self.process.poll() is not None and not may_end):
                sys.exit(f"FAILED: waiting for {what}:\n{self.log.read_text()[-3000:]}")
            time.sleep(0.2)

    def serves(self, what, check, buckets=()):
        # Entering earlier would keep the container from getting its first process.
        self.wait_until("the port", lambda: status_of("") != "000")
        self.wait_until(check, lambda: self.run(check).returncode == 0)
        expect(f"{what}: mc ready", self.run("mc ready local").returncode, 0)
        listed = self.run("onggi admin --json bucket list")
        expect(f"{what}: onggi admin needs no arguments", (listed.returncode, listed.stderr), (0, ""))
        expect(f"{what}: its buckets", [bucket["name"] for bucket in json.loads(listed.stdout)["buckets"]], list(buckets))
        statuses = [status_of(path, "-X", method, *signed()) for method, path in [("PUT", "new"), ("PUT", "new/a"), ("GET", "new/a")]]
        expect(f"{what}: stores and reads", statuses, ["200"] * 3)

    def owner_of(self, name):
        return (self.root / name).stat().st_uid


def signed():
    return ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{USER}:{PASSWORD}", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]


def status_of(path, *options):
    body = ["--data", ""] if "PUT" in options else []
    command = ["curl", "-s", *body, "-o", "/dev/null", "-w", "%{http_code}", *options, f"http://127.0.0.1:9000/{path}"]
    return subprocess.run(command, check=False, capture_output=True, text=True).stdout


def starts():
    live = "curl -f http://localhost:9000/minio/health/live"
    with Container([ENTRYPOINT, "minio", "server", "/export", "--console-address", ":8900"], volume="export") as one:
        one.serves("a volume of root", live)
    with Container(["sh", "-euc", "mkdir -p /data/first && silo server /data"], volume="data") as one:
        one.serves("an entry script", "timeout 5s bash -c ':> /dev/tcp/127.0.0.1/9000'", ["first"])
    secrets = [("run/secrets/access_key", f"{USER}\n"), ("run/secrets/secret_key", f"{PASSWORD}\n")]
    with Container(PROCESS["args"], variables={}, user=4321, files=secrets) as one:
        one.serves("any user, with Docker's secrets", "mc ping local --count 1")
        expect("it runs as that user", one.owner_of("data/.onggi"), 4321)
    named = {"MINIO_USERNAME": "store", "MINIO_GROUPNAME": "store", "MINIO_UID": "1234", "MINIO_GID": "1234"}
    settings = [("etc/settings", f"export MINIO_ROOT_USER={USER}\nMINIO_ROOT_PASSWORD='{PASSWORD}'\n")]
    with Container(PROCESS["args"], variables=named | {"MINIO_CONFIG_ENV_FILE": "/etc/settings"}, files=settings) as one:
        one.serves("variables in a file", "wget -q --spider http://localhost:9000/minio/health/live")
        expect("it runs as MINIO_UID", one.owner_of("data/.onggi"), 1234)


def client():
    script = """docker-entrypoint.sh server /data &
        until mc alias set here http://localhost:9000 "$MINIO_ROOT_USER" "$MINIO_ROOT_PASSWORD"; do sleep 1; done
        mc mb here/open here/part; mc mb -p here/open; mc mb --with-lock here/locked
        mc anonymous set download here/open; mc anonymous set public here/part/in/; touch /tmp/done; wait"""
    with Container(["sh", "-ec", script]) as one:
        one.serves("mc beside the server", "test -e /tmp/done", ["locked", "open", "part"])
        expect("mc mb --with-lock", status_of("locked?object-lock=", *signed()), "200")
        status_of("open/a", "-X", "PUT", *signed())
        asked = [("GET", "open/a"), ("PUT", "open/b"), ("PUT", "part/in/a"), ("PUT", "part/out")]
        expect("mc anonymous set", [status_of(path, "-X", method) for method, path in asked], ["200", "403", "200", "403"])
        expect("and takes it back", (one.run("mc anonymous set none here/open").returncode, status_of("open/a")), (0, "403"))
        for command, said in [
            ("mc mb here/Open", "InvalidBucketName"),
            ("mc mb nowhere/open", "no alias"),
            (f"mc alias set other http://localhost:9000 {USER} not-the-password", "SignatureDoesNotMatch"),
            ("mc cp /etc/hosts here/open", "not implemented"),
            ("mc mb --with-versioning here/more", "not implemented"),
            ("mc anonymous set download here/part/other", "not implemented"),
        ]:
            done = one.run(command)
            expect(f"{command} fails", (done.returncode, said in done.stderr), (1, True))


starts()
client()
