"""Fixtures of all suites: an endpoint over plain HTTP and one over TLS, a bucket for each test, client processes."""

import fcntl
import functools
import itertools
import os
import re
import ssl
import threading
import urllib.error
import urllib.request
from contextlib import ExitStack
from pathlib import Path

import pytest

from divided_buckets import record_straddling
from drive_user import sign_up
from endpoint import Endpoint
from ldap_servers import Slapd
from minio_hosts import Hosts
from other_stores import run_store
from payload import build_tree
from server import Server

bucket_numbers = itertools.count(1)


# A running server to test instead of one that is started here; see run.py --endpoint.
GIVEN_ENDPOINT = os.environ.get("ONGGI_CLIENTS_ENDPOINT")

# Files that take minutes. The processes share the files and begin with these, so that none has a long one left at the end.
LONG = ("test_load_balancer.py", "test_key_ranges.py", "test_drive_maestral.py", "test_remote_tiers.py")


set_alpn_protocols = ssl.SSLContext.set_alpn_protocols
alpn_lock = threading.Lock()


def set_alpn_protocols_once(context, protocols):
    """urllib3 sets the protocols of its shared context again for each connection. OpenSSL then frees the list that
    another thread may be copying, and that thread sends a malformed ClientHello."""
    with alpn_lock:
        if getattr(context, "last_alpn_protocols", None) != list(protocols):
            set_alpn_protocols(context, protocols)
            context.last_alpn_protocols = list(protocols)


ssl.SSLContext.set_alpn_protocols = set_alpn_protocols_once


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    items.sort(key=lambda item: item.path.name not in LONG)


@pytest.hookimpl(wrapper=True)
def pytest_runtestloop():
    """Under `make test`, the third process takes the browser's place when the tests of the web page release their lock."""
    lock = os.environ.get("ONGGI_BROWSER_LOCK")
    if lock and os.environ.get("PYTEST_XDIST_WORKER") == "gw2":
        with open(lock, "a") as held:
            fcntl.flock(held, fcntl.LOCK_SH)
    return (yield)


def server_fixture(name, tls):
    """A server that starts when a test first uses it and runs until the end of the session, for all test files."""

    @pytest.fixture(scope="session", name=name)
    def run_server(tmp_path_factory):
        server = Server.start(Path(os.environ["ONGGI_BIN"]), tmp_path_factory.mktemp(name), tls)
        try:
            yield server
            record_straddling(server.endpoint.url)
        finally:
            server.stop()

    return run_server


http_server = server_fixture("http_server", tls=False)
https_server = server_fixture("https_server", tls=True)
# The drive has a server of its own. Test files share it when they run in one process, so each needs its own user names.
drive_server = server_fixture("drive_server", tls=True)


def pytest_generate_tests(metafunc):
    """Tests use TLS. Those with the mark `http_and_https` also run over plain HTTP, where SDKs frame and sign bodies
    differently.
    """
    if "endpoint" in metafunc.fixturenames:
        both = metafunc.definition.get_closest_marker("http_and_https") and not GIVEN_ENDPOINT
        metafunc.parametrize("endpoint", ["http", "https"] if both else ["https"], indirect=True, scope="session")


@pytest.fixture(scope="session")
def endpoint(request):
    """The server under test."""
    if GIVEN_ENDPOINT:
        ca_file = os.environ.get("ONGGI_CLIENTS_CA")
        keys = os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"]
        return Endpoint(GIVEN_ENDPOINT, *keys, Path(ca_file) if ca_file else None)
    return request.getfixturevalue(f"{request.param}_server").endpoint


@pytest.fixture(scope="session")
def drive_user(drive_server):
    """A user with a drive."""
    return sign_up(Path(os.environ["ONGGI_BIN"]), drive_server, "ana")


@pytest.fixture(scope="module", params=[False, True], ids=["drive", "space"])
def in_a_space(request):
    """Runs a test twice: in a user's own drive, and in a team space. `sign_up_in` makes the user."""
    return request.param


@pytest.fixture(scope="session")
def dropbox_sdk(drive_user):
    """The Dropbox SDK. It reads its hosts when it is imported, so tests must import it only here."""
    for host in ["API_HOST", "API_CONTENT_HOST", "API_NOTIFY_HOST", "WEB_HOST"]:
        os.environ[f"DROPBOX_{host}"] = drive_user.host
    import dropbox.session

    assert dropbox.session.API_HOST == drive_user.host, "the SDK was imported before it was told the host"
    return dropbox


@pytest.fixture(scope="session")
def s3(endpoint):
    """A boto3 client with default settings."""
    return endpoint.boto3()


@pytest.fixture
def bucket(request, s3):
    """A new bucket, named after the test. It is deleted with the server's data."""
    test = re.sub(r"[^a-z0-9]+", "-", request.node.originalname.removeprefix("test_").lower())
    name = f"{test[:40].strip('-')}-{next(bucket_numbers)}-{os.getpid()}"
    s3.create_bucket(Bucket=name)
    return name


@pytest.fixture
def run(endpoint, tmp_path):
    """Runs a client process against the endpoint."""
    return endpoint.runner(tmp_path)


@pytest.fixture
def fetch(endpoint):
    """Requests a URL as a program without an S3 client does. Every status counts as an answer."""
    context = ssl.create_default_context(cafile=str(endpoint.ca_file)) if endpoint.secure else None

    def fetch_url(url, method="GET", body=None, headers=None):
        # Without this, urllib adds the Content-Type of a form to every body, which the signature does not cover.
        request = urllib.request.Request(url, data=body, method=method, headers={"Content-Type": "", **(headers or {})})
        try:
            with urllib.request.urlopen(request, context=context, timeout=120) as answer:
                return answer.status, answer.read(), answer.headers
        except urllib.error.HTTPError as error:
            return error.code, error.read(), error.headers

    return fetch_url


@pytest.fixture(scope="session")
def tree(tmp_path_factory) -> Path:
    """A tree of real files, which suites must not change."""
    return build_tree(tmp_path_factory.mktemp("tree") / "tree")


@pytest.fixture
def hosts(tmp_path):
    hosts = Hosts(tmp_path)
    yield hosts
    for host in list(hosts.processes):
        hosts.kill(host)


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture(scope="module")
def other_store(tmp_path_factory):
    """Returns a function that gives the endpoint of MinIO, SeaweedFS or Garage, and starts the store at its first use."""
    with ExitStack() as stack:
        yield functools.cache(lambda name: stack.enter_context(run_store(name, tmp_path_factory.mktemp(name))))


@pytest.fixture
def slapd(tmp_path, stack):
    slapd = Slapd(tmp_path)
    stack.callback(slapd.stop)
    slapd.found()
    return slapd
