#!/usr/bin/env python3
"""Runs the container image, alone and as the Helm chart and compose.yaml do, as root of a Debian folder (run.sh).
There is no engine: each container is a process in the files of the image, with the user, variables, mounts and command
that an engine would give it, and with an address of its own on loopback instead of a network."""

import base64
import json
import os
import re
import subprocess
import sys
import time
from pathlib import Path

# The unpacked image, and what kubernetes.sh and `docker compose config` print.
IMAGE, KUBERNETES, COMPOSE = Path("/container"), Path("/test/kubernetes.json"), Path("/test/compose.json")
USER = 1000
ROOT = {"ONGGI_ROOT_ACCESS_KEY": "root", "ONGGI_ROOT_SECRET_KEY": "a-secret-of-the-tests"}
STORED = Path("/etc/os-release").read_text()
START = """
hostname "$0"; root=$1; shift; mount --bind "$root" "$root"
mount --rbind /dev "$root/dev"; mount --rbind /proc "$root/proc"; mount --bind /etc/hosts "$root/etc/hosts"
while [ "$1" != -- ]; do mount --bind "$1" "$root$2"; shift 2; done; shift
mount -o remount,bind,ro "$root"
exec "$@"
"""
# Embeds no font, so its word needs the character maps of poppler-data.
WORD = "청자"
PDF = f"""%PDF-1.4
1 0 obj<</Type/Catalog/Pages 2 0 R>>endobj
2 0 obj<</Type/Pages/Kids[3 0 R]/Count 1>>endobj
3 0 obj<</Type/Page/Parent 2 0 R/MediaBox[0 0 300 200]/Contents 4 0 R/Resources<</Font<</F1 5 0 R>>>>>>endobj
4 0 obj<</Length 39>>stream\nBT /F1 12 Tf 20 100 Td <{WORD.encode("utf-16-be").hex()}> Tj ET\nendstream endobj
5 0 obj<</Type/Font/Subtype/Type0/BaseFont/HYSMyeongJo-Medium/Encoding/UniKS-UCS2-H/DescendantFonts[6 0 R]>>endobj
6 0 obj<</Type/Font/Subtype/CIDFontType0/BaseFont/HYSMyeongJo-Medium
/CIDSystemInfo<</Registry(Adobe)/Ordering(Korea1)/Supplement 1>>>>endobj
trailer<</Root 1 0 R>>
%%EOF
"""


class Container:
    def __init__(self, host, number, command, variables, mounts):
        self.name, self.host, self.address = host.split(".")[0], host, f"127.0.0.{10 + number}"
        self.command, self.mounts, self.problem = command, mounts, "not asked"
        self.log = Path(f"/tmp/{self.name}.log")
        process = json.loads((IMAGE / "config.json").read_text())["process"]
        assert process["user"] == {"uid": USER, "gid": USER}, process["user"]
        variables = dict(variable.split("=", 1) for variable in process["env"]) | variables
        variables["ONGGI_ENDPOINT"] = f"https://{host}:9001"
        self.variables = [f"{name}={value.replace('0.0.0.0', self.address)}" for name, value in variables.items()]

    def inside(self, *command):
        root = IMAGE / "rootfs"
        mounts = [str(path) for mount in self.mounts for path in mount]
        for target in ["/dev", "/proc", "/etc/hosts", *mounts[1::2]]:
            path = root / target[1:]
            path.parent.mkdir(parents=True, exist_ok=True)
            path.touch() if target == "/etc/hosts" else path.mkdir(exist_ok=True)
        jail = ["chroot", f"--userspec={USER}:{USER}", f"--groups={USER}", root, "/usr/bin/env", "-i", *self.variables]
        apart = ["unshare", "--mount", "--propagation=unchanged", "--uts"]
        return [*apart, "sh", "-euc", START, self.name, root, *mounts, "--", *jail, *command]

    def start(self):
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.inside(*self.command), stdout=log, stderr=log)

    def is_ready(self):
        if self.process.poll() is not None:
            sys.exit(f"FAILED: {self.name} ended:\n{self.log.read_text()[-3000:]}")
        done = subprocess.run(self.probe, check=False, capture_output=True, text=True)
        self.problem = done.stderr
        return done.returncode == 0

    def s3(self, path, *options):
        url = f"http://{self.address}:9000/{path}"
        signed = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", ":".join(ROOT.values()), "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        return subprocess.run(["curl", "-fsS", "--retry", "9", *signed, *options, url], check=True, capture_output=True, text=True).stdout

    def nodes(self, expected):
        """The number of disks of the cluster, of which some may still be joining."""
        for _ in range(60):
            listed = subprocess.run(self.inside("onggi", "admin", "--json", "node", "list"), check=True, capture_output=True)
            found = len(json.loads(listed.stdout)["nodes"])
            if found == expected:
                break
            time.sleep(0.5)
        return found


def name_hosts(containers):
    hosts = [f"{container.address} {container.host} {container.name}\n" for container in containers]
    Path("/etc/hosts").write_text("".join(["127.0.0.1 localhost\n", *hosts]))


def run(containers):
    for container in containers:
        container.start()
    end = time.monotonic() + 180
    while not all(container.is_ready() for container in containers):
        if time.monotonic() > end:
            logs = [f"{one.name}: {one.problem}\n{one.log.read_text()[-2000:]}" for one in containers]
            sys.exit("FAILED: not ready:\n" + "\n".join(logs))
        time.sleep(0.5)


def stop(containers):
    # The second signal ends the time that a node gives to load balancers.
    for _ in range(2):
        for container in containers:
            container.process.terminate()
        time.sleep(0.5)
    for container in containers:
        container.process.wait(timeout=120)


def expect(what, found, expected):
    if found != expected:
        sys.exit(f"FAILED: {what}: expected {expected!r}, got {found!r}")
    print(f"ok: {what}")


def named_volume(folder, target):
    """A new volume gets what the image has at its place, and the owner of that."""
    in_image = IMAGE / "rootfs" / target[1:]
    if in_image.exists() and not folder.exists():
        folder.parent.mkdir(parents=True, exist_ok=True)
        subprocess.run(["cp", "-a", in_image, folder], check=True)
    folder.mkdir(parents=True, exist_ok=True)
    return folder


def search_in_pdf(one):
    def output(*command, given=""):
        return subprocess.run(one.inside(*command), input=given, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout

    expect("the image reads a Korean PDF", output("pdftotext", "-q", "-", "-", given=PDF).strip(), WORD)
    drive, password = ["onggi", "drive", "--home", "/data/client", "--json"], "a password of the tests"
    endpoint = f"https://{one.host}:9001"
    output("onggi", "admin", "--endpoint", endpoint, "user", "create", "ana", "--password-stdin", given=password)
    output(*drive, "login", endpoint, "--user", "ana", "--password-stdin", given=password)
    output("sh", "-c", "cat > /data/korean.pdf", given=PDF)
    output(*drive, "put", "/data/korean.pdf")
    for _ in range(120):
        if is_found := "korean.pdf" in output(*drive, "search", WORD):
            break
        if "only with Landlock" in one.log.read_text():
            print("NOT TESTED: search in PDFs, which needs Landlock")
            return
        time.sleep(0.5)
    expect("its server finds the PDF by its text", is_found, True)


def image(work):
    command = json.loads((IMAGE / "config.json").read_text())["process"]["args"]
    one = Container("image", 0, command, ROOT, [(named_volume(work / "data", "/data"), "/data")])
    one.probe = ["curl", "-fsSk", f"https://{one.address}:9001/readyz"]
    name_hosts([one])
    run([one])
    one.s3("first", "-X", "PUT")
    one.s3("first/object", "-T", "/etc/os-release")
    expect("the image stores and reads an object", one.s3("first/object"), STORED)
    search_in_pdf(one)
    stop([one])


def kubernetes(installed, work):
    objects = {(item["kind"], item["metadata"]["name"]): item for item in installed["items"]}
    secrets = {
        name: {key: base64.b64decode(value) for key, value in item["data"].items()}
        for (kind, name), item in objects.items() if kind == "Secret"
    }  # fmt: skip

    def claim(pod, volume):
        """As the kubelet gives volumes to `fsGroup`: the first time, or at each start."""
        security = pod["spec"]["securityContext"]
        folder = work / pod["metadata"]["name"] / volume
        is_new = not folder.exists()
        folder.mkdir(parents=True, exist_ok=True)
        if is_new or security.get("fsGroupChangePolicy") != "OnRootMismatch":
            for path in [folder, *folder.rglob("*")]:
                os.chown(path, -1, security["fsGroup"])
                path.chmod(path.stat().st_mode | (0o2770 if path.is_dir() else 0o660))
        return folder

    def secret(name, mode):
        folder = work / name
        folder.mkdir(exist_ok=True)
        for key, value in secrets[name].items():
            (folder / key).write_bytes(value)
            (folder / key).chmod(mode)
            os.chown(folder / key, 0, USER)
        return folder

    def container(number):
        pod = objects["Pod", f"onggi-{number}"]
        (spec,) = pod["spec"]["containers"]
        assert pod["spec"]["enableServiceLinks"] is False, "the variable ONGGI_PORT would be refused"
        variables = {key: value.decode() for source in spec["envFrom"] for key, value in secrets[source["secretRef"]["name"]].items()}
        for variable in spec["env"]:
            field = variable.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath")
            text = pod["metadata"]["name"] if field == "metadata.name" else variable.get("value", "")
            variables[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], text)
        volumes = {
            volume["name"]: secret(volume["secret"]["secretName"], volume["secret"]["defaultMode"])
            if "secret" in volume else claim(pod, volume["name"])
            for volume in pod["spec"]["volumes"]
        }  # fmt: skip
        mounts = [(volumes[mount["name"]], mount["mountPath"]) for mount in spec["volumeMounts"]]
        one = Container(f"onggi-{number}.onggi-nodes.default.svc", number, spec["command"], variables, mounts)
        probe = spec["readinessProbe"]["httpGet"]
        port = next(port["containerPort"] for port in spec["ports"] if port["name"] == probe["port"])
        one.probe = ["curl", "-fsSk", f"{probe['scheme'].lower()}://{one.address}:{port}{probe['path']}"]
        return one

    pods = [container(number) for number in range(3)]
    name_hosts(pods)
    run(pods)
    pods[0].s3("first", "-X", "PUT")
    pods[1].s3("first/object", "-T", "/etc/os-release")
    expect("the pods of the chart form a cluster of all their disks", pods[2].nodes(6), 6)
    stop(pods)

    pods = [container(number) for number in range(3)]
    run(pods)
    expect("they start again", pods[2].s3("first/object"), STORED)

    # Also as long as it may begin a cluster.
    subprocess.run(pods[0].inside("onggi", "admin", "cluster", "rebalance", "--wait"), check=True, capture_output=True)
    stop(pods[:1])
    subprocess.run(["rm", "-r", work / "onggi-0"], check=True)
    pods[0] = container(0)
    run(pods[:1])
    expect("pod 0 joins the others when its disks are lost", pods[0].s3("first/object"), STORED)
    stop(pods)


def compose(services, work):
    def volume(mount):
        folder = work / mount["source"].strip("/")
        if mount["type"] == "volume":
            return named_volume(folder, mount["target"])
        folder.mkdir(parents=True, exist_ok=True)
        os.chown(folder, USER, USER)
        return folder

    def container(number, name):
        service = services["services"][name]
        mounts = [(volume(mount), mount["target"]) for mount in service["volumes"]]
        command = service["entrypoint"] or ["onggi", "server"]
        one = Container(service.get("hostname", name), number, command, service["environment"], mounts)
        one.probe = one.inside("/bin/sh", "-c", service["healthcheck"]["test"][1])
        return one

    nodes = [container(number, f"node{number}") for number in (1, 2, 3)]
    name_hosts(nodes)
    run(nodes)
    nodes[0].s3("first", "-X", "PUT")
    nodes[1].s3("first/object", "-T", "/etc/os-release")
    expect("the nodes of compose.yaml form a cluster", (nodes[2].nodes(3), nodes[2].s3("first/object")), (3, STORED))
    stop(nodes)

    one = container(0, "onggi")
    name_hosts([one])
    run([one])
    one.s3("first", "-X", "PUT")
    expect("its single node uses three disks", one.nodes(3), 3)
    stop([one])


def main():
    work = Path("/tmp/containers")
    image(work / "image")
    if KUBERNETES.exists():
        kubernetes(json.loads(KUBERNETES.read_text()), work / "kubernetes")
        compose(json.loads(COMPOSE.read_text()), work / "compose")


main()
