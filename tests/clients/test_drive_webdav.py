"""WebDAV with litmus, rclone, cadaver and mounts, and the requests that these do not send."""

import hashlib
import http.client
import os
import pty
import re
import shutil
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import parse_qsl, unquote, urlsplit

import pytest
import requests

from drive_pair import Drive
from drive_user import PASSWORD, endpoint_of, sign_up, with_space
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
        # The folder at `url`, as Nextcloud's apps name it.
        self.top = ""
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

    def enter_space(self, role):
        """From now on, all paths are in a new space."""
        space = f"of-{self.user.name}"
        self.user = with_space(BINARY, self.server, self.user, space, role)
        self.drive, self.url = Drive(self.user), f"{self.url}/Shared%20with%20me/{space}"
        self.top = f"/Shared with me/{space}"

    def ask(self, method, path, data=None, **headers):
        url = path if "://" in path else self.url + path
        return self.session.request(method, url, data=data, headers={name.replace("_", "-"): value for name, value in headers.items()})

    def status(self, *arguments, **headers):
        return self.ask(*arguments, **headers).status_code

    def share(self, path, other, role):
        """Without a role, it ends the share."""
        member = {"path": path, "user": other.user.name} | ({"role": role} if role else {})
        self.session.post(f"{self.server.web}/members/{'set' if role else 'remove'}", json=member).raise_for_status()


def dav_for_test(drive_server, request):
    """With a role as the fixture's parameter, the user works in a space."""
    role = getattr(request, "param", None)
    name = request.node.originalname.removeprefix("test_").replace("_", "-")
    dav = Dav(drive_server, (f"in-{name}" if role else name)[:30].strip("-"))
    if role:
        dav.enter_space(role)
    return dav


@pytest.fixture
def dav(drive_server, request):
    return dav_for_test(drive_server, request)


def also_in_a_space(role="editor"):
    return pytest.mark.parametrize("dav", [None, role], ids=["drive", "space"], indirect=True)


@also_in_a_space()
def test_litmus(dav, tmp_path):
    command = ["litmus", "-k", f"{dav.url}/", dav.user.name, dav.password]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert re.findall(r"of \d+ tests run: \d+ passed, (\d+) failed", done.stdout) == ["0"] * 5, done.stdout


def rclone_remote(dav):
    """Returns the variables that define the remote `dav:`."""
    secret = subprocess.run(["rclone", "obscure", dav.password], capture_output=True, text=True, check=True).stdout.strip()
    settings = {"TYPE": "webdav", "URL": dav.url, "VENDOR": "nextcloud", "USER": dav.user.name, "PASS": secret}
    return {f"RCLONE_CONFIG_DAV_{name}": value for name, value in settings.items()}


@also_in_a_space()
def test_rclone_syncs_a_tree_with_its_times(dav, tmp_path):
    source = tmp_path / "source"
    (source / "sub folder").mkdir(parents=True)
    for name, size in {"empty": 0, "sub folder/한글 %41.txt": 100, "large": 25 * MIB}.items():
        (source / name).write_bytes(payload(size))
        os.utime(source / name, (1_500_000_000, 1_500_000_000))
    environment, run = rclone_remote(dav), dav.server.endpoint.runner(tmp_path)

    def rclone(*arguments):
        return run("rclone", "--ca-cert", dav.user.ca_file, "--retries", "1", *arguments, **environment)

    rclone("sync", source, "dav:tree")
    os.utime(source / "empty", (1_400_000_000, 1_400_000_000))
    rclone("sync", source, "dav:tree")
    rclone("move", "dav:tree", "dav:moved")
    rclone("sync", "dav:moved", tmp_path / "back")
    assert describe_tree(tmp_path / "back") == describe_tree(source)
    assert [(tmp_path / "back" / name).stat().st_mtime for name in ("empty", "large")] == [1_400_000_000, 1_500_000_000]


def test_rclone_works_in_what_others_share(dav, tmp_path):
    owner, shared, source = Dav(dav.server, "rclone-owner"), "dav:Shared with me/rclone-owner", tmp_path / "source"
    for path, role in [("/team", "editor"), ("/news", "viewer")]:
        owner.drive.put(f"{path}/a", b"of the owner")
        owner.share(path, dav, role)
    (source / "sub").mkdir(parents=True)
    (source / "sub/large").write_bytes(payload(12 * MIB))
    environment, run = rclone_remote(dav), dav.server.endpoint.runner(tmp_path)

    def rclone(*arguments):
        return run("rclone", "--ca-cert", dav.user.ca_file, "--retries", "1", *arguments, **environment)

    rclone("sync", source, f"{shared}/team")
    rclone("copy", f"{shared}/news", f"{shared}/team/copied")
    rclone("move", f"{shared}/team/sub", "dav:taken/sub")
    rclone("copy", "dav:", tmp_path / "back")
    assert describe_tree(tmp_path / "back/taken") == describe_tree(source)
    assert (tmp_path / "back/Shared with me/rclone-owner/team/copied/a").read_bytes() == b"of the owner"
    assert list(owner.drive.tree()) == ["/news", "/news/a", "/team", "/team/copied", "/team/copied/a"]


@also_in_a_space()
def test_cadaver(dav, tmp_path):
    (tmp_path / "jar.txt").write_text("glaze")
    (tmp_path / ".netrc").write_text(f"machine 127.0.0.1 login {dav.user.name} password {dav.password}\n")
    steps = ["mkcol kiln", "cd kiln", "put jar.txt", "lock jar.txt", "propset jar.txt colour brown", "put jar.txt", "unlock jar.txt"]
    steps += ["copy jar.txt copy.txt", "move copy.txt lid.txt", "delete jar.txt", "ls", "get lid.txt back.txt"]
    # It asks whether to trust a certificate only at a terminal.
    keyboard, terminal = pty.openpty()
    os.write(keyboard, "\n".join(["y", *steps, "quit", ""]).encode())
    environment = {"HOME": str(tmp_path), "PATH": os.environ["PATH"]}
    done = subprocess.run(["cadaver", dav.url], stdin=terminal, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=120, check=True)
    os.close(keyboard)
    os.close(terminal)
    assert done.stdout.count("succeeded.") == len(steps) - 1, done.stdout
    assert (tmp_path / "back.txt").read_text() == "glaze" and list(dav.drive.tree()) == ["/kiln", "/kiln/lid.txt"]


def need_fuse(what):
    with tempfile.TemporaryDirectory() as folder:
        may_mount = subprocess.run(["mount", "-t", "tmpfs", "probe", folder], capture_output=True, check=False).returncode == 0
        if may_mount:
            subprocess.run(["umount", folder], check=True)
    try:
        os.close(os.open("/dev/fuse", os.O_RDWR))
    except OSError:
        may_mount = False
    if not may_mount:
        pytest.skip(f"NOT TESTED: {what} (needs root, mounts and /dev/fuse)")


def work_in(dav, mounted):
    assert (mounted / "there/large").read_bytes() == payload(3 * MIB)
    (mounted / "new folder").mkdir()
    (mounted / "new folder/옹기.txt").write_bytes(b"jar")
    wait_until("the file has arrived", lambda: dav.ask("GET", "/new folder/옹기.txt").content == b"jar")
    (mounted / "there/large").rename(mounted / "new folder/moved")
    (mounted / "there").rmdir()
    assert list(dav.drive.tree()) == ["/new folder", "/new folder/moved", "/new folder/옹기.txt"]


@also_in_a_space()
def test_rclone_mount(dav, tmp_path):
    need_fuse("rclone mount")
    dav.drive.put("/there/large", payload(3 * MIB))
    mounted = tmp_path / "mounted"
    mounted.mkdir()
    command = ["rclone", "mount", "--ca-cert", dav.user.ca_file, "--vfs-cache-mode", "writes", "--vfs-write-back", "0s", "dav:", mounted]
    with subprocess.Popen(command, env=rclone_remote(dav) | {"HOME": str(tmp_path), "PATH": os.environ["PATH"]}) as rclone:
        try:
            wait_until("it is mounted", mounted.is_mount)
            work_in(dav, mounted)
            assert sorted(os.listdir(mounted / "new folder")) == ["moved", "옹기.txt"]
        finally:
            rclone.terminate()


@also_in_a_space()
def test_davfs2(dav):
    need_fuse("davfs2")
    dav.drive.put("/there/large", payload(3 * MIB))
    # Its daemon runs as a user of its own, who must reach the cache.
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        folder.chmod(0o755)
        mounted, cache = folder / "mounted", folder / "cache"
        mounted.mkdir()
        cache.mkdir()
        shutil.chown(cache, "root", "davfs2")
        cache.chmod(0o775)
        shutil.copy(dav.user.ca_file, folder / "ca.pem")
        (folder / "ca.pem").chmod(0o644)
        (folder / "conf").write_text(f"trust_ca_cert {folder / 'ca.pem'}\ncache_dir {cache}\ndelay_upload 0\nbuf_size 256\n")
        # It encodes the path itself.
        command = ["mount", "-t", "davfs", "-o", f"conf={folder / 'conf'},username={dav.user.name}", unquote(dav.url), mounted]
        subprocess.run(command, input=f"{dav.password}\n", text=True, timeout=120, check=True)
        try:
            work_in(dav, mounted)
            assert sorted(os.listdir(mounted / "new folder")) == ["moved", "옹기.txt"]
        finally:
            subprocess.run(["umount", mounted], timeout=120, check=True)


@also_in_a_space()
def test_curl_sees_the_refusal_of_a_large_upload_over_http2(dav, tmp_path):
    def curl(size, *more):
        (tmp_path / "large").write_bytes(payload(size))
        command = ["curl", "-sS", "--http2", "--noproxy", "*", "--cacert", dav.user.ca_file, "-o", os.devnull, "-w", "%{http_version} %{http_code}"]
        command += ["-m", "60", "-T", tmp_path / "large", f"{dav.url}/large", *more]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    login = f"{dav.user.name}:{dav.password}"
    assert [curl(20 * MIB, "-u", f"{login}wrong"), curl(20 * MIB, "-u", login, "-H", 'If-Match: "other"')] == ["2 401", "2 412"]
    assert [curl(3 * MIB), curl(20 * MIB, "--anyauth", "-u", login)] == ["2 401", "2 201"]


@also_in_a_space()
def test_what_the_file_managers_of_kde_and_gnome_need(dav):
    """KDE sends a whole file before it learns that it needs a password. GNOME takes a negative number for free space."""
    connection = http.client.HTTPSConnection(dav.user.host, context=dav.user.trust(), timeout=60)
    connection.request("PUT", f"{urlsplit(dav.url).path}/large", bytes(64 * MIB))
    assert connection.getresponse().status == 401
    connection.close()
    asked = '<propfind xmlns="DAV:"><prop><quota-available-bytes/></prop></propfind>'
    answers = [dav.ask("PROPFIND", "/", asked, Depth="0", User_Agent=agent).text for agent in ("gvfs/1.50.3", "Mozilla/5.0 (Linux) mirall/3.7.3")]
    assert [">-3<" in answer for answer in answers] == [False, True]


@also_in_a_space()
def test_a_move_with_a_condition_takes_no_newer_contents(dav):
    """Each round lets an upload and a move race. Whichever wins, the move must not take what it has not seen."""
    with ThreadPoolExecutor(4) as pool:
        for number in range(40):
            tag = dav.ask("PUT", f"/{number}", b"seen").headers["ETag"]
            dav.status("PUT", f"/to {number}", b"replaced first, which takes a while")
            upload = pool.submit(dav.drive.put, f"/{number}", b"newer")
            status = dav.status("MOVE", f"/{number}", Destination=f"{dav.url}/to%20{number}", If_Match=tag)
            upload.result()
            assert (status, dav.drive.get(f"/to {number}")[:8]) in [(204, b"seen"), (412, b"replaced")]
    tag = dav.ask("HEAD", "/0").headers["ETag"]
    assert dav.status("MOVE", "/0", Destination=f"{dav.url}/moved", If_Match=tag) == 201


@also_in_a_space()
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
    assert "/f/g/</d:href>" in dav.ask("PROPFIND", "/", Depth="infinity").text


def test_a_lock_and_a_property_survive_a_restart_and_the_lock_ends_by_itself(tmp_path, in_a_space):
    with ExitStack() as stack:
        dav = Dav(start(stack, tmp_path / "onggi"), "ann")
        if in_a_space:
            dav.enter_space("editor")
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


@also_in_a_space()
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
    assert dav.status("PUT", f"{transfer}/00001", chunks[0]) == 201, "a late retry drops no chunks"

    def finish(tag, size):
        return dav.status("MOVE", f"{transfer}/.file", Destination=f"{dav.url}/file", If=f"<{dav.url}/file> ([{tag}])", OC_Total_Length=str(size))

    assert [finish(stale, 3 * MIB), finish(current, 4 * MIB), finish(current, 3 * MIB), finish(current, 3 * MIB)] == [412, 400, 204, 201]
    assert dav.drive.get("/file") == b"".join(chunks)


@also_in_a_space()
def test_the_name_of_a_transfer_may_be_used_again(dav):
    """rclone names a transfer by the path of its file, and the app for Android by its contents."""
    transfer = f"{dav.server.web}/remote.php/dav/uploads/{dav.user.name}/same"
    for name in ("first", "second", None):
        assert dav.status("MKCOL", transfer) == 201
        assert [dav.status("PUT", f"{transfer}/{number}", f"{name} {number};") for number in (1, 2)] == [201, 201]
        if name:
            assert dav.status("MOVE", f"{transfer}/.file", Destination=f"{dav.url}/{name}") == 201
    assert dav.status("DELETE", transfer) == 204
    assert [dav.drive.get("/first"), dav.drive.get("/second")] == [b"first 1;first 2;", b"second 1;second 2;"]


@also_in_a_space()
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
