"""The sync clients of Nextcloud and ownCloud, and the requests of their apps for trash, versions and shares."""

import functools
import os
import re
import shutil
import sqlite3
import subprocess
import tempfile
import time
from contextlib import ExitStack, closing
from email.utils import parsedate_to_datetime
from pathlib import Path
from xml.etree import ElementTree

import pytest

from payload import MIB, payload
from test_drive_webdav import Dav, also_in_a_space, browser, dav_for_test
from test_named_keys import start

CLIENTS = ["nextcloudcmd", "owncloudcmd"]
CHUNKS = 40


@pytest.fixture
def dav(drive_server, request):
    return dav_for_test(drive_server, request)


@functools.cache
def preloaded_folder():
    """Compiles `keep_openssl.c`, which says why the clients need it. The folder is removed when Python exits."""
    folder = tempfile.TemporaryDirectory(prefix="onggi-preloaded-")
    source = Path(__file__).with_name("keep_openssl.c")
    subprocess.run(["cc", "-shared", "-fPIC", "-o", "keep_openssl.so", source, "-l:libcrypto.so.3"], cwd=folder.name, check=True)
    return folder


class SyncClient:
    def __init__(self, program, dav, home):
        self.program, self.dav, self.home = program, dav, home

    def begin(self, folder):
        self.logged = len(self.dav.server.log.read_text())
        # Debian's owncloudcmd comes without the list that it needs.
        (self.home / "excluded").write_text("*.~*\n")
        command = [self.program, "--exclude", self.home / "excluded", "--trust", "--non-interactive"]
        command += ["-u", self.dav.user.name, "-p", self.dav.password, folder, self.dav.server.web]
        environment = {"HOME": str(self.home), "LANG": "C.UTF-8", "PATH": os.environ["PATH"]}
        environment |= {"OWNCLOUD_CHUNK_SIZE": str(MIB), "OWNCLOUD_TARGET_CHUNK_UPLOAD_DURATION": "0"}
        environment["LD_PRELOAD"] = f"{preloaded_folder().name}/keep_openssl.so"
        with (self.home / "client.log").open("w") as log:
            return subprocess.Popen(command, env=environment, stdout=log, stderr=log)

    def requests(self):
        """Returns the methods of the requests since it began."""
        return re.findall(rf'user="{self.dav.user.name}" .*method=(\w+) path="/remote', self.dav.server.log.read_text()[self.logged :])

    def sync(self, folder):
        assert self.begin(folder).wait(300) == 0, (self.home / "client.log").read_text()[-4000:]
        return self.requests()

    def interrupt(self, folder, method, count, kills_server):
        """Kills the client after some requests, and before it the server, so that the client sees that."""
        process = self.begin(folder)
        while self.requests().count(method) < count:
            assert process.poll() is None, (self.home / "client.log").read_text()[-4000:]
            time.sleep(0.01)
        if kills_server:
            self.dav.server.restart()
        process.kill()
        process.wait()
        forget_errors(folder)
        remove_unrecorded_downloads(folder)


def open_journal(folder):
    (journal,) = folder.glob(".*sync_*.db")
    return closing(sqlite3.connect(journal))


def forget_errors(folder):
    """After an error the client would skip the file for a while, unless its user asks it to try again."""
    with open_journal(folder) as journal, journal:
        journal.execute("DELETE FROM blacklist")


def remove_unrecorded_downloads(folder):
    """The client creates a temporary file, records it in its journal, and only then sends the GET. If it is killed between
    the first two steps, it never looks at that file again."""
    with open_journal(folder) as journal:
        recorded = {folder / name for (name,) in journal.execute("SELECT tmpfile FROM downloadinfo")}
    for file in set(folder.rglob(".*.~*")) - recorded:
        assert file.stat().st_size == 0, f"{file} has bytes from the server"
        file.unlink()


def files(folder):
    found = [file for file in folder.rglob("*") if not file.name.startswith((".sync_", "._sync_"))]
    return {str(file.relative_to(folder)): file.is_file() and (file.read_bytes(), int(file.stat().st_mtime)) for file in found}


def write(file, data, time):
    file.write_bytes(data)
    os.utime(file, (time, time))


@pytest.mark.parametrize("program", CLIENTS)
def test_two_clients_follow_each_other(drive_server, program, tmp_path, in_a_space):
    dav = Dav(drive_server, f"{'in' if in_a_space else 'two'}-of-{program}")
    if in_a_space:
        dav.enter_space("editor")
    client = SyncClient(program, dav, tmp_path)
    synced = {tmp_path / f"{name}{dav.top}": tmp_path / name for name in ("first", "second")}
    first, second = synced

    def sync(folder):
        return client.sync(synced[folder])

    for folder in (first / "a/empty", second):
        folder.mkdir(parents=True)
    for name, data in {"a/옹기 100% #&+.txt": b"jar", "nothing": b"", "large": payload(4 * MIB), "gone": b"x", "both": b"old"}.items():
        write(first / name, data, 1_600_000_000)
    if program == "nextcloudcmd":
        # owncloudcmd leaves out a name with a colon by itself.
        write(first / "at 10:30", b"time", 1_600_000_000)
    assert "MOVE" in sync(first), "the large file goes in chunks"
    sync(second)
    assert files(first) == files(second) and dav.drive.get("/large") == payload(4 * MIB)

    (second / "a").rename(second / "b")
    (second / "gone").unlink()
    write(second / "large", payload(3 * MIB, 1), 1_600_000_100)
    write(second / "both", b"of the second", 1_600_000_100)
    write(first / "both", b"of the first", 1_600_000_200)
    sync(second)
    assert sync(first).count("GET") == 2, "a folder that was moved is not fetched again"
    (conflict,) = first.glob("both (conflicted*")
    assert conflict.read_bytes() == b"of the first"
    conflict.unlink()
    assert files(first) == files(second) and "b/empty" in files(first) and "gone" not in files(first)
    assert set(sync(second)) == {"PROPFIND"}


@pytest.mark.parametrize("program", CLIENTS)
def test_a_sync_goes_on_after_kills(program, tmp_path):
    first, second = tmp_path / "first", tmp_path / "second"
    first.mkdir()
    second.mkdir()
    with ExitStack() as stack:
        dav = Dav(start(stack, tmp_path / "onggi"), "ann")
        client = SyncClient(program, dav, tmp_path)
        write(first / "large", payload(CHUNKS * MIB), 1_600_000_000)
        client.interrupt(first, "PUT", 5, kills_server=False)
        client.interrupt(first, "PUT", 5, kills_server=True)
        assert client.sync(first).count("PUT") <= CHUNKS - 8, "stored chunks are not sent again"
        assert dav.drive.get("/large") == payload(CHUNKS * MIB)

        for number in range(60):
            dav.drive.put(f"/many/{number}", payload(1000, number))
        client.interrupt(second, "GET", 3, kills_server=False)
        client.interrupt(second, "GET", 3, kills_server=True)
        before = dav.drive.tree()
        client.sync(second)
        client.sync(first)
        assert files(first) == files(second) and dav.drive.tree() == before and len(files(first)) == 62


def test_a_sync_follows_what_others_share(drive_server, tmp_path):
    ana, ben = Dav(drive_server, "sharing-ana"), Dav(drive_server, "sharing-ben")
    local, client = tmp_path / "local", SyncClient("nextcloudcmd", ben, tmp_path)
    shared = local / "Shared with me/sharing-ana"
    (local / "own").mkdir(parents=True)
    write(local / "own/mine", b"mine", 1_600_000_000)
    for path in ("/desk/team/sub/a", "/desk/team/b", "/desk/news/c", "/desk/plan", "/desk/secret"):
        ana.drive.put(path, path.encode())
    for path, role in [("/desk/team", "editor"), ("/desk/news", "viewer"), ("/desk/plan", "editor")]:
        ana.share(path, ben, role)
    client.sync(local)
    assert sorted(files(shared)) == ["news", "news/c", "plan", "team", "team/b", "team/sub", "team/sub/a"]
    # The client first looks into the folder that it has made.
    client.sync(local)
    assert client.sync(local) == ["PROPFIND"]

    ana.drive.put("/desk/team/sub/a", b"by ana")
    write(shared / "team/large", payload(3 * MIB), 1_600_000_000)
    write(shared / "plan", b"by ben", 1_600_000_000)
    (shared / "team/b").rename(local / "b")
    (local / "own").rename(shared / "team/given")
    (shared / "news/c").unlink()
    client.begin(local).wait(300)
    client.sync(local)
    assert [(shared / name).read_bytes() for name in ("team/sub/a", "news/c")] == [b"by ana", b"/desk/news/c"]
    assert [ana.drive.get(f"/desk/{name}") for name in ("team/large", "plan", "team/given/mine")] == [payload(3 * MIB), b"by ben", b"mine"]
    assert list(ben.drive.tree()) == ["/b"] and "/desk/team/b" not in ana.drive.tree()
    assert (shared / "team/given/mine").stat().st_mtime == 1_600_000_000

    # The client takes back what is done to the shares as a whole, and the owner loses nothing.
    before, whole = ana.drive.tree(), sorted(files(local))
    for change in (lambda: (shared / "team").rename(local / "moved"), lambda: shutil.rmtree(shared.parent)):
        change()
        client.begin(local).wait(300)
        forget_errors(local)
        assert sorted(files(local)) == whole
    shutil.rmtree(shared / "team")
    ana.share("/desk/news", ben, None)
    client.sync(local)
    assert os.listdir(shared) == ["plan"] and ben.status("PROPFIND", "/Shared with me/sharing-ana/team", Depth="0") == 404
    ana.share("/desk/plan", ben, None)
    client.sync(local)
    assert list(files(local)) == ["b"] and ana.drive.tree() == before


def listed(dav, url):
    """Returns the properties of each member, by its address."""
    answer = dav.ask("PROPFIND", url, Depth="1")
    assert answer.status_code == 207, answer.text
    rows = list(ElementTree.fromstring(answer.content))[1:]
    return {dav.server.web + row[0].text: {one.tag.partition("}")[2]: one.text for one in row[1][0]} for row in rows}


@also_in_a_space()
def test_an_app_continues_numbered_chunks(dav):
    transfer, target = f"{dav.server.web}/remote.php/dav/uploads/{dav.user.name}/t", {"Destination": f"{dav.url}/file"}
    steps = [("MKCOL", "", None), ("PUT", "/000001", b"one"), ("PUT", "/000002", b", two"), ("MKCOL", "", None)]
    assert [dav.status(method, transfer + name, data, **target) for method, name, data in steps] == [201, 201, 201, 405]
    chunks = {url.removeprefix(transfer): chunk["getcontentlength"] for url, chunk in listed(dav, transfer).items()}
    assert chunks == {"/000001": "3", "/000002": "5"}
    assert [dav.status("PUT", f"{transfer}/000003", b", three"), dav.status("MOVE", f"{transfer}/.file", **target)] == [201, 201]
    assert dav.drive.get("/file") == b"one, two, three"
    assert dav.status("MKCOL", transfer, **target) == 201 and listed(dav, transfer) == {}


@also_in_a_space("manager")
def test_the_trash_bin(dav):
    bin = f"{dav.server.web}/remote.php/dav/trashbin/{dav.user.name}"
    for path, data in [("/f/a & b.txt", b"first"), ("/f/other", b"other"), ("/g/inside", b"inside")]:
        dav.drive.put(path, data)
    assert [dav.status("DELETE", path) for path in ("/f/a & b.txt", "/f/other", "/g")] == [204] * 3
    items = listed(dav, f"{bin}/trash")
    shown = [(item["trashbin-filename"], item["trashbin-original-location"], item["size"]) for item in items.values()]
    top = f"{dav.top}/".lstrip("/")
    assert shown == [("g", f"{top}g", "6"), ("other", f"{top}f/other", "5"), ("a & b.txt", f"{top}f/a & b.txt", "5")]
    folder, other, file = items
    assert abs(int(items[file]["trashbin-deletion-time"]) - time.time()) < 600
    assert dav.ask("GET", file).content == b"first"
    assert [dav.status("MOVE", file, Destination=to) for to in (f"{dav.url}/elsewhere", f"{bin}/restore/a", f"{bin}/restore/a")] == [403, 201, 404]
    assert dav.drive.get("/f/a & b.txt") == b"first"
    assert [dav.status("DELETE", other), dav.status("DELETE", other), list(listed(dav, f"{bin}/trash"))] == [204, 404, [folder]]
    assert dav.status("DELETE", f"{bin}/trash") == 204
    assert len(dav.drive.call("list_trash")["items"]) == (1 if dav.top else 0), "emptying it leaves the items of spaces"


@also_in_a_space("manager")
def test_a_deleted_folder_is_opened(dav):
    names = [f"{number:03} & co" for number in range(101)]
    for name in names:
        dav.drive.put(f"/g/sub/{name}", name.encode())
    assert dav.status("DELETE", "/g") == 204
    dav.drive.put(f"/g/sub/{names[0]}", b"a new file at the old place")
    (folder,) = listed(dav, f"{dav.server.web}/remote.php/dav/trashbin/{dav.user.name}/trash")
    (sub,) = listed(dav, folder)
    files = listed(dav, sub)
    assert [file["trashbin-original-location"] for file in files.values()] == [f"{dav.top}/g/sub/{name}".lstrip("/") for name in names]
    first = next(iter(files))
    assert (dav.ask("GET", first).content, dav.status("GET", f"{first}x"), dav.status("GET", f"{first}/x")) == (names[0].encode(), 404, 404)
    assert (dav.status("DELETE", first), len(listed(dav, sub))) == (501, len(names))


@also_in_a_space("manager")
def test_versions(dav):
    for data in (b"1", b"22", b"333"):
        dav.drive.put("/a.txt", data)
    asked = '<propfind xmlns="DAV:"><prop><fileid xmlns="http://owncloud.org/ns"/></prop></propfind>'
    (number,) = re.findall(r"fileid>(\d+)<", dav.ask("PROPFIND", "/a.txt", asked).text)
    base = f"{dav.server.web}/remote.php/dav/versions/{dav.user.name}"
    versions = listed(dav, f"{base}/versions/{number}")
    assert [dav.ask("GET", url).content for url in versions] == [b"333", b"22", b"1"]
    current, middle, oldest = versions
    second = int(parsedate_to_datetime(versions[oldest]["getlastmodified"]).timestamp())
    assert oldest == f"{base}/versions/{number}/{second}", "the app for Android works the name out"
    assert [dav.status("DELETE", current), dav.status("DELETE", middle)] == [403, 204]
    assert dav.status("MOVE", oldest, Destination=f"{base}/restore/target") == 204
    assert dav.drive.get("/a.txt") == b"1"
    assert [version["getcontentlength"] for version in listed(dav, f"{base}/versions/{number}").values()] == ["1", "3", "1"]


@also_in_a_space("manager")
def test_links(dav):
    shares, visitor = f"{dav.server.web}/ocs/v2.php/apps/files_sharing/api/v1/shares", browser(dav.user)
    dav.drive.put("/f/a.txt", b"shared")

    def call(method, rest="", **fields):
        answer = dav.ask(method, shares + rest, fields, OCS_APIRequest="true", Accept="application/json")
        return answer.json()["ocs"]["data"] if answer.ok else answer.status_code

    assert dav.status("POST", shares, {"path": f"{dav.top}/f", "shareType": 3}) == 403, "a form of another site makes no link"
    assert [call("POST", path=f"{dav.top}/f", shareType=4, shareWith="a@example.com"), call("POST", path=f"{dav.top}/none", shareType=3)] == [501, 404]
    assert call("POST", path=f"{dav.top}/f", shareType=1, shareWith="no team") == 404
    link = call("POST", path=f"{dav.top}/f/a.txt", shareType=3, expireDate="2099-01-02")
    assert (link["expiration"], link["permissions"], int(link["id"]) < 1 << 31) == ("2099-01-02 00:00:00", 1, True)
    assert visitor.get(f"{link['url']}/download").content == b"shared"
    queries = (f"?path={dav.top}/f/a.txt", f"?path={dav.top}/f&subfiles=true", f"?path={dav.top}/f", "")
    assert [call("GET", query) for query in queries] == [[link], [link], [], [link]]
    assert [share["path"] for share in call("GET", "?shared_with_me=true")] == ([dav.top] if dav.top else [])
    assert ElementTree.fromstring(dav.ask("GET", f"{shares}/{link['id']}").content).findtext("data/element/url") == link["url"]
    asked = '<propfind xmlns="DAV:"><prop><share-types xmlns="http://owncloud.org/ns"/></prop></propfind>'
    assert dav.ask("PROPFIND", "/f", asked, Depth="1").text.count("<oc:share-type>3<") == 1

    one = f"/{link['id']}"
    assert [call("PUT", one, **fields) for fields in ({"hideDownload": "true"}, {"permissions": 3}, {"expireDate": "soon"})] == [501, 501, 400]
    assert call("PUT", one, password="a secret word", expireDate="", note="", permissions=17)["expiration"] is None
    assert visitor.get(f"{link['url']}/download").status_code == 401
    assert [call("DELETE", one), call("DELETE", one), visitor.get(f"{link['url']}/download").status_code] == [[], 404, 404]


@also_in_a_space("manager")
def test_people(dav):
    api, other = f"{dav.server.web}/ocs/v2.php/apps/files_sharing/api/v1", Dav(dav.server, f"friend-{dav.user.name}")
    dav.drive.put("/f/a.txt", b"shared")

    def call(method, rest="/shares", **fields):
        answer = dav.ask(method, api + rest, fields, OCS_APIRequest="true", Accept="application/json")
        return answer.json()["ocs"]["data"] if answer.ok else answer.status_code

    def roles():
        shared = browser(other.user).post(f"{dav.server.web}/shared/list", auth=(other.user.name, other.password)).json()
        return [(one["name"], one["role"]) for one in shared["folders"] + shared["files"]]

    name = other.user.name
    found = [{"label": name, "value": {"shareType": 0, "shareWith": name}}]
    assert call("GET", f"/sharees?search={name[:-2]}&itemType=file&page=1")["users"] == found
    assert call("GET", f"/sharees?search={name}")["exact"]["users"] == found
    asked = {"path": f"{dav.top}/f", "shareType": 0, "shareWith": name}
    refused = ({"shareWith": "nobody"}, {"expireDate": "2099-01-02"}, {"permissions": 7})
    assert ([call("POST", **asked | more) for more in refused], roles()) == ([404, 501, 501], [])

    folder, file = call("POST", **asked), call("POST", **asked | {"path": f"{dav.top}/f/a.txt", "permissions": 19})
    assert (folder["share_with"], folder["permissions"], file["permissions"]) == (name, 1, 3)
    assert roles() == [("f", "viewer"), ("a.txt", "editor")]
    queries = (f"?path={dav.top}/f", f"?path={dav.top}/f&subfiles=true", "", f"/{file['id']}")
    assert [call("GET", f"/shares{query}") for query in queries] == [[folder], [file], [folder, file], [file]]
    wanted = '<propfind xmlns="DAV:"><prop><share-types xmlns="http://owncloud.org/ns"/></prop></propfind>'
    assert dav.ask("PROPFIND", "/f", wanted, Depth="1").text.count("<oc:share-type>0<") == 2
    assert other.status("DELETE", f"{api}/shares/{file['id']}", OCS_APIRequest="true") == 404
    assert call("PUT", f"/shares/{folder['id']}", permissions=31)["permissions"] == 15
    assert [call("DELETE", f"/shares/{file['id']}") for _ in range(2)] == [[], 404]
    assert roles() == [("f", "editor")]
