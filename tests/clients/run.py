#!/usr/bin/env python3
"""Runs the client suites: real, unmodified S3 clients with default options against the real `onggi` binary.

    ONGGI_BIN=target/debug/onggi tests/clients/run.py            everything
    ONGGI_BIN=target/debug/onggi tests/clients/run.py -k restic  the tests that pytest's -k selects
    ONGGI_BIN=target/debug/onggi tests/clients/run.py -n 0       in one process instead of three, for pytest's --pdb
    tests/clients/run.py --endpoint URL [--ca FILE]              a running server
    ONGGI_BIN=target/debug/onggi tests/clients/run.py --key-ranges  the suites of S3, on buckets that are divided into key ranges

With --endpoint, the keys are those in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
The clients are installed into ${XDG_CACHE_HOME:-~/.cache}/onggi-clients; nothing is written to the tree.
The last line is `N passed, N failed`; the exit status is not 0 when a test failed or none ran.
"""

import argparse
import os
import re
import subprocess
import sys
import tempfile
import xml.etree.ElementTree as xml
from pathlib import Path

sys.dont_write_bytecode = True
HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE))

from install import Clients, InstallError, default_root, install

# The suites of `--key-ranges`: those that store and list objects, and are short. ONGGI_TEST_KEY_RANGES=1 runs any other so.
S3_SUITES = [
    "acls", "aws_cli", "boto3_objects", "boto3_presigned", "boto3_settings", "encryption", "iam_limits", "javascript", "lifecycle",
    "minio_py", "object_store", "policies", "rclone", "replication", "restic", "s3cmd",
]
# Of the message of a failed test, at the end of `make test`.
MESSAGE_LINES_MAX = 5


def main() -> int:
    arguments, pytest_arguments = parse_arguments()
    try:
        clients = install(default_root(), arguments.refresh)
    except InstallError as error:
        print(f"clients: {error}", file=sys.stderr)
        return report(passed=0, failed=1)
    if arguments.install_only:
        return 0
    environment = client_environment(clients, arguments)
    if environment is None:
        return report(passed=0, failed=1)
    show_versions(clients)
    with tempfile.TemporaryDirectory(prefix="onggi-clients-") as scratch:
        results = Path(scratch) / "results.xml"
        divided = Path(scratch) / "divided.txt"
        suites = [str(HERE)]
        if arguments.key_ranges:
            divided.touch()
            environment |= {"ONGGI_TEST_KEY_RANGES": "1", "ONGGI_TEST_DIVIDED_BUCKETS": str(divided)}
            suites = [str(HERE / f"test_{suite}.py") for suite in S3_SUITES]
        command = [
            str(clients.python), "-m", "pytest", "-c", str(HERE / "pytest.ini"), "--rootdir", str(HERE),
            "--basetemp", str(Path(scratch) / "pytest"), "--junitxml", str(results), *pytest_arguments, *suites,
        ]
        status = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, check=False).returncode
        passed, failed = count(results)
        list_skipped(results)
        list_failed(results)
        if arguments.key_ranges:
            failed += not were_enough_divided(divided, tests=passed + failed)
    if status != 0 and failed == 0:
        # Pytest itself failed: a suite could not be imported, or no test was selected.
        failed = 1
    return report(passed, failed)


def parse_arguments() -> tuple[argparse.Namespace, list[str]]:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--endpoint", help="test this running server instead of starting one")
    parser.add_argument("--ca", help="the certificate authority of that server")
    parser.add_argument("--key-ranges", action="store_true", help="run the suites of S3 on divided buckets; fail if too few are")
    parser.add_argument("--refresh", action="store_true", help="install every client anew")
    parser.add_argument("--install-only", action="store_true", help="install the clients and stop")
    return parser.parse_known_args()


def client_environment(clients: Clients, arguments: argparse.Namespace) -> dict[str, str] | None:
    environment = dict(os.environ) | {
        "PATH": clients.path,
        "ONGGI_CLIENTS_MAESTRAL": str(clients.maestral_python),
        "NODE_PATH": str(clients.node_modules),
        "PYTHONDONTWRITEBYTECODE": "1",
    }
    if arguments.endpoint:
        trust = {"ONGGI_CLIENTS_CA": arguments.ca} if arguments.ca else {}
        return environment | trust | {"ONGGI_CLIENTS_ENDPOINT": arguments.endpoint}
    binary = Path(os.environ.get("ONGGI_BIN", ""))
    if not os.environ.get("ONGGI_BIN") or not os.access(binary, os.X_OK):
        print("clients: set ONGGI_BIN to the onggi binary (cargo build makes target/debug/onggi)", file=sys.stderr)
        return None
    return environment | {"ONGGI_BIN": str(binary.resolve())}


def show_versions(clients: Clients) -> None:
    """Prints the versions of the clients."""
    freeze = subprocess.run([str(clients.python), "-m", "pip", "freeze"], capture_output=True, text=True, check=False).stdout
    wanted = ("awscli==", "boto3==", "botocore==", "minio==", "s3cmd==")
    versions = [line for line in freeze.splitlines() if line.startswith(wanted)]
    for package in ("client-s3", "lib-storage", "s3-request-presigner"):
        manifest = clients.node_modules / "@aws-sdk" / package / "package.json"
        version = [line for line in manifest.read_text().splitlines() if '"version"' in line]
        versions.append(f"@aws-sdk/{package} {version[0].split(chr(34))[3]}")
    for command in (["rclone", "version"], ["restic", "version"]):
        output = subprocess.run(command, env=dict(os.environ) | {"PATH": clients.path}, capture_output=True, text=True, check=False).stdout
        versions.append(output.splitlines()[0])
    print("clients: " + ", ".join(versions), flush=True)


def count(results: Path) -> tuple[int, int]:
    """Returns passed and failed tests of a JUnit file. Failures of set-up and tear-down count as failed."""
    if not results.exists():
        return 0, 0
    suites = list(xml.parse(results).getroot().iter("testsuite"))
    tests, failed, skipped = (
        sum(int(suite.get(name, 0)) for suite in suites for name in names)
        for names in (["tests"], ["failures", "errors"], ["skipped"])
    )
    return max(tests - failed - skipped, 0), failed


def were_enough_divided(listed: Path, tests: int) -> bool:
    """Most tests make a bucket. Many of them store a single object, or delete their objects."""
    kinds = [line.split()[0] for line in listed.read_text().splitlines()]
    divided, straddling = kinds.count("divided"), kinds.count("straddling")
    print(f"clients: {divided} buckets were divided into key ranges, and {straddling} ended with entries in several ranges")
    is_enough = divided > tests // 2 and straddling >= tests // 5
    if not is_enough:
        print(f"clients: that is too few for {tests} tests")
    return is_enough


def list_skipped(results: Path) -> None:
    """Adds the tests that could not run to the list that `make test` prints at its end."""
    listed = os.environ.get("ONGGI_NOT_TESTED")
    if not listed or not results.exists():
        return
    with open(listed, "a") as lines:
        for case in xml.parse(results).getroot().iter("testcase"):
            for skipped in case.findall("skipped[@type='pytest.skip']"):
                reason = skipped.get("message", "").removeprefix("NOT TESTED: ")
                print(f"NOT TESTED: {case.get('name')}: {reason}", file=lines)


def list_failed(results: Path) -> None:
    """Adds the failed tests to the list that `make test` prints at its end. Pytest's own summary may have thousands of lines."""
    listed = os.environ.get("ONGGI_FAILED_TESTS")
    if not listed or not results.exists():
        return
    with open(listed, "a") as lines:
        for case in xml.parse(results).getroot().iter("testcase"):
            for failure in [*case.findall("failure"), *case.findall("error")]:
                places = re.findall(r"\btest_\w+\.py:\d+", failure.text or "")
                message = [line for line in failure.get("message", "").splitlines() if line.strip()]
                print(f"FAILED: {case.get('name')}", *places[-1:], file=lines)
                print(*message[:MESSAGE_LINES_MAX], sep="\n", file=lines)


def report(passed: int, failed: int) -> int:
    print(f"{passed} passed, {failed} failed", flush=True)
    return 0 if passed > 0 and failed == 0 else 1


if __name__ == "__main__":
    sys.exit(main())
