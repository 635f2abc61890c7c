"""WebDAV with litmus, rclone and Nextcloud's sync client, and the requests that these do not send."""

import hashlib
import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from urllib.parse import parse_qsl, urlsplit

import pytest
import requests

from drive_pair import Drive
from drive_user import PASSWORD, endpoint_of, sign_up
from payload import MIB, describe_tree, payload
from test_named_keys import BINARY, start
from test_replication import wait_until


def browser(user):
    session = requests.Session()
    session.trust_env, session.verify = False, str(user.ca_file)
    return session


class Dav:
    """A new user, who has got an app password as Nextcloud's apps do."""

    def __init__(self, server, name):
        self.user, self.server = sign_up(BINARY, server, name), server
        self.drive, self.session = Drive(self.user), browser(self.user)
        self.url = f"{server.web}/remote.php/dav/files/{name}"
        flow = self.session.post(f"{server.web}/index.php/login/v2", headers={"User-Agent": "Laptop (Desktop)"}).json()

        def poll(token=flow["poll"]["token"]):
            return self.session.post(flow["poll"]["endpoint"], data={"token": token})

        assert poll().status_code == 404
        assert "Laptop (Desktop)" in self.session.get(flow["login"]).text
        form = dict(parse_qsl(urlsplit(flow["login"]).query)) | {"username": name, "password": PASSWORD}
        assert "go back to the app" in self.session.post(f"{server.web}/oauth2/authorize", data=form).text
        assert poll(form["code_challenge"]).status_code == 404
        login = poll().json()
        assert (login["server"], login["loginName"], poll().status_code) == (server.web, name, 404)
        self.password = login["appPassword"]
        self.session.auth = name, self.password

    def ask(self, method, path, data=None, **headers):
        url = path if "://" in path else self.url + path
        return self.session.request(method, url, data=data, headers={name.replace("_", "-"): value for name, value in headers.items()})

    def status(self, *arguments, **headers):
        return self.ask(*arguments, **headers).status_code


@pytest.fixture
def dav(drive_server, request):
    return Dav(drive_server, request.node.name.removeprefix("test_").replace("_", "-")[:30].strip("-"))


def test_litmus(dav, tmp_path):
    command = ["litmus", "-k", f"{dav.url}/", dav.user.name, dav.password]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert re.findall(r"of \d+ tests run: \d+ passed, (\d+) failed", done.stdout) == ["0"] * 5, done.stdout


def test_two_nextcloud_clients_follow_each_other(dav, tmp_path):
    first, second = tmp_path / "first", tmp_path / "second"
    for folder in (first / "a/empty", second):
        folder.mkdir(parents=True)

    def sync(folder):
        """Returns the requests that it took."""
        before = len(dav.server.log.read_text())
        command = ["nextcloudcmd", "--trust", "--non-interactive", "-u", dav.user.name, "-p", dav.password, folder, dav.server.web]
        environment = {"HOME": str(tmp_path), "LANG": "C.UTF-8", "OWNCLOUD_CHUNK_SIZE": str(5 * MIB), "PATH": os.environ["PATH"]}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=300, check=False)
        assert done.returncode == 0, done.stderr[-4000:]
        return re.findall(rf'user="{dav.user.name}" .*method=(\w+) path="/remote', dav.server.log.read_text()[before:])

    def files(folder):
        found = [file for file in folder.rglob("*") if not file.name.startswith(".sync_")]
        return {str(file.relative_to(folder)): file.is_file() and (file.read_bytes(), int(file.stat().st_mtime)) for file in found}

    def write(file, data, time):
        file.write_bytes(data)
        os.utime(file, (time, time))

    for name, data in {"a/옹기 100% #&+.txt": b"jar", "nothing": b"", "large": payload(12 * MIB), "gone": b"x", "both": b"old"}.items():
        write(first / name, data, 1_600_000_000)
    assert "MOVE" in sync(first), "the large file goes in chunks"
    sync(second)
    assert files(first) == files(second) and dav.drive.get("/large") == payload(12 * MIB)

    (second / "a").rename(second / "b")
    (second / "gone").unlink()
    write(second / "large", payload(11 * MIB, 1), 1_600_000_100)
    write(second / "both", b"of the second", 1_600_000_100)
    write(first / "both", b"of the first", 1_600_000_200)
    sync(second)
    assert sync(first).count("GET") == 2, "a folder that was moved is not fetched again"
    (conflict,) = first.glob("both (conflicted*")
    assert conflict.read_bytes() == b"of the first"
    conflict.unlink()
    assert files(first) == files(second) and "b/empty" in files(first) and "gone" not in files(first)
    assert set(sync(second)) == {"PROPFIND"}


def test_rclone_syncs_a_tree_with_its_times(dav, tmp_path):
    source = tmp_path / "source"
    (source / "sub folder").mkdir(parents=True)
    for name, size in {"empty": 0, "sub folder/한글 %41.txt": 100, "large": 25 * MIB}.items():
        (source / name).write_bytes(payload(size))
        os.utime(source / name, (1_500_000_000, 1_500_000_000))
    secret = subprocess.run(["rclone", "obscure", dav.password], capture_output=True, text=True, check=True).stdout.strip()
    settings = {"TYPE": "webdav", "URL": dav.url, "VENDOR": "nextcloud", "USER": dav.user.name, "PASS": secret}
    environment = {f"RCLONE_CONFIG_DAV_{name}": value for name, value in settings.items()}
    run = dav.server.endpoint.runner(tmp_path)

    def rclone(*arguments):
        return run("rclone", "--ca-cert", dav.user.ca_file, "--retries", "1", *arguments, **environment)

    rclone("sync", source, "dav:tree")
    os.utime(source / "empty", (1_400_000_000, 1_400_000_000))
    rclone("sync", source, "dav:tree")
    rclone("move", "dav:tree", "dav:moved")
    rclone("sync", "dav:moved", tmp_path / "back")
    assert describe_tree(tmp_path / "back") == describe_tree(source)
    assert [(tmp_path / "back" / name).stat().st_mtime for name in ("empty", "large")] == [1_400_000_000, 1_500_000_000]


def test_conditions_and_checksums_hold(dav):
    tag = dav.ask("PUT", "/a", b"first", If_None_Match="*").headers["ETag"]
    assert dav.status("PUT", "/a", b"other", If_None_Match="*") == 412
    assert dav.status("PUT", "/a", b"second", If_Match=tag) == 204
    for method, more in [("PUT", {}), ("GET", {}), ("DELETE", {}), ("MOVE", {"Destination": f"{dav.url}/b"})]:
        assert dav.status(method, "/a", b"third" if method == "PUT" else None, If_Match=tag, **more) == 412, method
    for kind in ("md5", "sha1"):
        assert dav.status("PUT", "/a", b"damaged", OC_Checksum=f"{kind.upper()}:{hashlib.new(kind, b'whole').hexdigest()}") == 400
    assert dav.status("PUT", "/a", iter([b"cut"]), X_Expected_Entity_Length="100") == 400
    assert dav.ask("GET", "/a").content == b"second"

    assert [dav.status("MKCOL", path) for path in ("/f", "/f/g")] == [201, 201]
    assert dav.status("MOVE", "/f/g", Destination=f"{dav.url}/F") == 403, "it would delete its source"
    assert dav.status("MOVE", "/a", Destination=f"{dav.url}/A") == 201
    assert [entry["name"] for entry in dav.drive.call("list", path="/")["entries"]] == ["A", "f"]
    assert dav.status("PROPFIND", "/", Depth="infinity") == 403


def test_a_lock_and_a_property_survive_a_restart_and_the_lock_ends_by_itself(tmp_path):
    with ExitStack() as stack:
        dav = Dav(start(stack, tmp_path / "onggi"), "ann")
        info = '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'
        assert dav.status("MKCOL", "/f") == 201
        token = f"({dav.ask('LOCK', '/f/Report', info).headers['Lock-Token']})"
        update = '<propertyupdate xmlns="DAV:"><set><prop><glaze xmlns="urn:kiln">ash &amp; iron</glaze></prop></set></propertyupdate>'
        assert dav.status("PROPPATCH", "/f/Report", update, If=token) == 207
        dav.server.restart()
        assert "ash &amp; iron" in dav.ask("PROPFIND", "/f", Depth="1").text
        assert [dav.status("PUT", "/F/report", b"x"), dav.status("DELETE", "/f"), dav.status("PUT", "/f/Report", b"x", If=token)] == [423, 423, 204]
        assert dav.status("LOCK", "/f/Report", If=token, Timeout="Second-1") == 200
        wait_until("the lock has ended", lambda: dav.status("DELETE", "/f") == 204)


def test_chunks_may_come_at_once_and_again(dav):
    transfer = f"{dav.server.web}/remote.php/dav/uploads/{dav.user.name}/t1"
    chunks = [payload(MIB, number) for number in range(3)]
    stale = dav.ask("PUT", "/file", b"old").headers["ETag"]
    current = dav.ask("PUT", "/file", b"newer").headers["ETag"]
    assert dav.status("MKCOL", transfer) == 201
    assert dav.status("PUT", f"{transfer}/00001", b"of an attempt that was given up") == 201
    assert dav.status("PUT", f"{transfer}/00001", chunks[0]) == 201
    with ThreadPoolExecutor(2) as pool:
        assert list(pool.map(lambda number: dav.status("PUT", f"{transfer}/{number:05}", chunks[number - 1]), [3, 2])) == [201, 201]
    assert dav.status("PUT", f"{transfer}/00003", chunks[2]) == 201
    assert dav.status("PUT", f"{transfer}/00001", chunks[0]) == 409, "a late retry drops no chunks"

    def finish(tag, size):
        return dav.status("MOVE", f"{transfer}/.file", Destination=f"{dav.url}/file", If=f"<{dav.url}/file> ([{tag}])", OC_Total_Length=str(size))

    assert [finish(stale, 3 * MIB), finish(current, 4 * MIB), finish(current, 3 * MIB), finish(current, 3 * MIB)] == [412, 400, 204, 201]
    assert dav.drive.get("/file") == b"".join(chunks)


def test_a_long_listing_is_whole(dav):
    assert dav.status("MKCOL", "/many") == 201
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda number: dav.drive.put(f"/many/{number}", b""), range(1100)))
    listed = re.findall(r"/many/(\d+)</d:href>", dav.ask("PROPFIND", "/many", Depth="1").text)
    assert sorted(map(int, listed)) == list(range(1100))


def test_only_an_app_password_or_a_token_of_the_owner_gets_in(dav, drive_server):
    other, name = sign_up(BINARY, drive_server, "dav-stranger"), dav.user.name
    key, stranger = endpoint_of(BINARY, drive_server, name), browser(other)
    assert dav.status("PUT", "/private", b"private") == 201
    page = browser(other)
    page.post(f"{other.url}/console/session", json={"user": name, "password": PASSWORD}).raise_for_status()
    for session, how, status in [
        (stranger, {}, 401),
        (page, {}, 401),
        (stranger, {"auth": (name, PASSWORD)}, 401),
        (stranger, {"auth": (key.access_key, key.secret_key)}, 401),
        (stranger, {"headers": other.headers}, 403),
    ]:
        assert session.get(f"{dav.url}/private", **how).status_code == status, how
    assert dav.status("COPY", "/private", Destination=f"{other.url}/remote.php/dav/files/dav-stranger/gift") == 403
    assert len(dav.drive.sign_ins()) == 2, "of the test and of the page; that of the app has become an app password"
