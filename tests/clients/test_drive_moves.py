"""Moves and copies between drives, shared folders and spaces, through the API, WebDAV, the command line and the sync."""

import json
import os
import re
import subprocess
import threading
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace
from itertools import count

import pytest
import requests
from botocore.exceptions import ClientError

from drive_pair import Drive
from drive_user import PASSWORD, administer, s3_of, sign_in, with_space
from payload import MIB, payload
from server import Server
from test_backup import backup, successor
from test_drive_webdav import Dav, browser
from test_named_keys import BINARY, start
from test_replication import wait_until

NUMBERS = count()


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    """A server of its own, because a test kills it."""
    server = Server.start(BINARY, tmp_path_factory.mktemp("moves"), tls=True, settings=["storage.encrypt=true"])
    yield server
    server.stop()


class Place(Drive):
    """A drive, shared folder or space, as one user sees it."""

    def __init__(self, user):
        super().__init__(user)
        self.user = user

    def post(self, route, **asked):
        return self.session.post(self.url + route, json=asked, timeout=120)

    def send(self, verb, path, target, to, **more):
        return self.post(f"/files/{verb}", **{"from": path, "to": to, "to_root": target.user.root or "own"}, **more)

    def history(self, path):
        kept = ("author", "modified", "content_hash", "label")
        return [[revision[field] for field in kept] for revision in self.call("list_revisions", path=path)["entries"]]

    def comments(self, path):
        return [(comment["author"], comment["text"]) for comment in self.call("comments/list", path=path)["comments"]]

    def trash(self):
        return {item["path"]: item["trashed"] for item in self.call("list_trash")["items"]}

    def used(self):
        return self.session.get(f"{self.url}/account", timeout=60).json()["quota"]["used"]

    def fill(self, path):
        """Makes a file with two revisions, a label and a comment."""
        first = self.put(path, b"first")
        self.put(path, path.encode())
        self.call("update_revision", path=path, rev=first["rev"], label="signed")
        self.call("comments/add", path=path, text="fine")
        return self.history(path), self.comments(path)

    def share(self, path, other, role):
        """Returns the folder as the other user sees it."""
        self.post("/members/set", path=path, user=other.user.name, role=role).raise_for_status()
        shared = Place(replace(other.user, root=None)).post("/shared/list").json()
        root = next(one["root"] for one in shared["folders"] + shared["files"] if path.endswith(f"/{one['name']}"))
        return Place(replace(other.user, root=root))


class Person:
    """A user with a space in which they may edit."""

    def __init__(self, server, role="editor"):
        self.server, self.name = server, f"user{next(NUMBERS)}"
        self.dav = Dav(server, self.name)
        self.user, self.space_name = self.dav.user, f"of-{self.name}"
        self.own, self.space = Place(self.user), Place(with_space(BINARY, server, self.user, self.space_name, role))
        self.mount = f"/Shared%20with%20me/{self.space_name}"

    def sign_in(self, home):
        self.command = [BINARY, "drive", "--json", "--home", home]
        self.run("login", self.server.web, "--user", self.name, "--password-stdin", "--ca", self.user.ca_file, input=PASSWORD)

    def run(self, *words, input=None, status=0):
        done = subprocess.run([*self.command, *words], input=input, text=True, capture_output=True, timeout=120, check=False)
        assert done.returncode == status, done.stderr
        return done.stderr if status else json.loads(done.stdout)

    def sync(self, folder, *words):
        """Returns what was done."""
        return {what: number for what, number in self.run("sync", folder, *words, "--once")["done"].items() if number}


def test_a_move_takes_history_and_comments_along_and_ends_links_and_members(server):
    ana, ben = Person(server), Person(server)
    file, inside = ana.own.fill("/a.txt"), ana.own.fill("/plans/sub/b.txt")
    ana.own.put("/plans/large", payload(5 * MIB))
    link = ana.own.post("/links/create", path="/a.txt").json()["url"]
    shared = ana.own.share("/plans/sub", ben, "editor")
    assert ana.own.send("move", "/a.txt", ana.space, "/new/A.txt").json()["path"] == "/new/A.txt"
    assert ana.own.send("move", "/plans", ana.space, "/new", autorename=True).json()["path"] == "/new (1)"
    for path, before in [("/new/A.txt", file), ("/new (1)/sub/b.txt", inside)]:
        assert (ana.space.history(path), ana.space.comments(path)) == before
    assert ana.space.get("/new (1)/large") == payload(5 * MIB)
    assert (ana.own.tree(), sorted(ana.own.trash())) == ({}, ["/a.txt", "/plans"])
    assert (browser(ana.user).get(f"{link}/download").status_code, shared.post("/files/list").status_code) == (404, 404)

    assert {event["action"] for event in ana.space.call("activity")["events"]} == {"added"}

    def hits():
        return [hit["entry"]["path"] for hit in ana.space.call("search_contents", query="plans")["hits"]]

    wait_until("the search has followed", lambda: hits() == ["/new (1)/sub/b.txt"])

    # An editor moves it on into a folder of another drive, and a later revision comes after those that arrived.
    ben.own.call("create_folder", path="/private/inbox")
    inbox = ben.own.share("/private/inbox", ana, "editor")
    assert ana.space.send("move", "/new/A.txt", inbox, "/A.txt").json()["path"] == "/A.txt"
    ben.own.put("/private/inbox/A.txt", b"third")
    assert (ben.own.history("/private/inbox/A.txt")[1:], ben.own.comments("/private/inbox/A.txt")) == file
    assert list(ana.space.trash()) == ["/new/A.txt"]


def test_nobody_takes_out_or_brings_in_more_than_their_role_allows(server):
    ana, ben = Person(server, "viewer"), Person(server)
    history, _ = ben.own.fill("/news/a.txt")
    ben.own.fill("/work/a.txt"), ben.own.put("/one.txt", b"one"), ana.own.put("/mine", b"mine")
    secret = ben.own.put("/secret", b"secret")["id"]
    gone = ben.own.put("/gone", b"secret")["id"]
    ben.own.call("delete", path="/gone")
    news, work, one = (ben.own.share(path, ana, role) for path, role in [("/news", "viewer"), ("/work", "editor"), ("/one.txt", "editor")])

    for path, to in [("/a.txt", "/seen.txt"), ("/", "/seen")]:
        news.send("copy", path, ana.own, to).raise_for_status()
    for path in ("/seen.txt", "/seen/a.txt"):
        [[author, _, content_hash, label]] = ana.own.history(path)
        assert (author, content_hash, label, ana.own.comments(path)) == (ana.name, history[0][2], "", [])
    work.send("copy", "/a.txt", ana.own, "/edited.txt").raise_for_status()
    assert (ana.own.history("/edited.txt"), ana.own.comments("/edited.txt")) == (ben.own.history("/work/a.txt"), [])

    before = ana.own.tree(), ben.own.tree(), ben.own.used()
    for status, source, verb, path, target, to, more in [
        (403, news, "move", "/a.txt", ana.own, "/x", {}),
        (403, work, "move", "/", ana.own, "/x", {}),
        (403, one, "move", "/one.txt", ana.own, "/x", {}),
        (403, ana.own, "copy", "/mine", news, "/x", {}),
        (403, ana.own, "move", "/mine", ana.space, "/x", {}),
        (403, ana.own, "move", "/mine", one, "/x", {}),
        (404, ana.own, "move", "/mine", ben.space, "/x", {}),
        (404, work, "copy", secret, ana.own, "/x", {}),
        (404, work, "move", gone, ana.own, "/x", {"include_trash": True}),
        (409, ana.own, "move", "/mine", work, "/A.TXT", {}),
        (409, ana.own, "move", "/mine", work, "/a.txt/below", {}),
        (400, ana.own, "copy", "/mine", work, "/x", {"rev": "000000001"}),
    ]:
        assert source.send(verb, path, target, to, **more).status_code == status, (verb, path, to)
    assert (ana.own.tree(), ben.own.tree(), ben.own.used()) == before


def test_another_region_follows_a_move_into_a_space_and_back(tmp_path):
    with ExitStack() as stack:
        berlin, paris = (start(stack, tmp_path / name, "regions.allowed_networks=127.0.0.0/8") for name in ("berlin", "paris"))
        token = json.loads(administer(BINARY, berlin, "--json", "region", "token", "create"))["token"]
        administer(BINARY, paris, "region", "add", "berlin", berlin.web, "--token", token, "--as", "paris")
        ana = Person(berlin)
        ana.own.fill("/plans/sub/a"), ana.own.fill("/b")
        before = ana.own.tree()
        administer(BINARY, berlin, "region", "accounts", "paris", "send")
        administer(BINARY, paris, "region", "accounts", "berlin", "take")
        wait_until("ana is in Paris", lambda: ana.name in administer(BINARY, paris, "user", "list"))
        there = Place(sign_in(paris, ana.name))
        wait_until("her files are in Paris", lambda: there.tree() == before)
        for source, target, expected in [(ana.own, ana.space, {}), (ana.space, ana.own, before)]:
            for path in ("/plans", "/b"):
                source.send("move", path, target, path).raise_for_status()
            wait_until("Paris has followed", lambda expected=expected: there.tree() == expected)
        there.put("/b", b"from Paris")
        wait_until("Berlin has followed", lambda: ana.own.get("/b") == b"from Paris")
        assert (len(ana.own.history("/b")), sorted(ana.own.tree())) == (3, sorted(before))


def test_the_quota_counts_the_history_and_a_refused_move_leaves_nothing(server):
    ana = Person(server)
    administer(BINARY, server, "space", "quota", ana.space_name, "1MiB")
    for seed in (1, 2):
        ana.own.put("/a", payload(600_000, seed))
    wait_until("the quota applies", lambda: ana.space.session.get(f"{server.web}/account", timeout=60).json()["quota"]["limit"])
    assert ana.own.send("move", "/a", ana.space, "/a").status_code == 507
    assert (len(ana.own.history("/a")), ana.space.tree(), ana.space.trash(), ana.space.used()) == (2, {}, {}, 0)


def test_what_is_written_during_a_move_arrives_or_the_move_is_refused(server):
    ana = Person(server)
    for number in range(40):
        ana.own.put(f"/busy/{number}", payload(50_000, number))
    file = ana.own.put("/busy/0", b"discussed")["id"]
    written, has_begun = [], threading.Event()

    def write():
        for number in range(30):
            if not ana.own.post("/files/comments/add", id=file, text=str(number)).ok:
                return
            written.append((ana.name, str(number)))
            has_begun.set()

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        has_begun.wait(60)
        moved = Place(ana.user).send("move", "/busy", ana.space, "/busy")
        writing.result()
    assert moved.status_code in (200, 409), moved.text
    there, not_there = (ana.space, ana.own) if moved.ok else (ana.own, ana.space)
    assert (there.comments("/busy/0"), len(there.tree()), not_there.tree()) == (written, 41, {})


def fill_with_many_files(place):
    place.put("/many/file", payload(20_000))
    for number in range(8):
        place.copy("/many", "/half"), place.move("/half", f"/many/{number}")


def wait_for_first_bytes(target, moving):
    while not target.used():
        assert not moving.done(), moving.result().text


def test_a_crash_during_a_move_loses_nothing_and_shows_no_half_folder(server):
    ana = Person(server)
    fill_with_many_files(ana.own)
    before = ana.own.tree()
    with ThreadPoolExecutor(1) as pool:
        moving = pool.submit(Place(ana.user).send, "move", "/many", ana.space, "/many")
        wait_for_first_bytes(ana.space, moving)
        server.restart()
        assert moving.exception() is None or isinstance(moving.exception(), requests.ConnectionError)
    trees = ana.own.tree(), ana.space.tree()
    assert trees in [(before, {}), (before, before), ({}, before)]
    if not trees[1]:
        ana.own.send("move", "/many", ana.space, "/many").raise_for_status()
        assert (ana.own.tree(), ana.space.tree()) == ({}, before)


def test_a_backup_during_a_move_has_the_whole_folder(tmp_path):
    with ExitStack() as stack:
        server = start(stack, tmp_path / "first")
        ana = Person(server)
        fill_with_many_files(ana.own)
        before = ana.own.tree()
        with ThreadPoolExecutor(1) as pool:
            moving = pool.submit(Place(ana.user).send, "move", "/many", ana.space, "/many")
            wait_for_first_bytes(ana.space, moving)
            backup(server, "create", tmp_path / "backups")
            moving.result().raise_for_status()
        restored = successor(stack, tmp_path / "restored", server)
        backup(restored, "restore", tmp_path / "backups")
        user = sign_in(restored, ana.name)
        own, space = Place(user), Place(replace(user, root=ana.space.user.root))
        if not own.tree() and not space.tree():
            own.call("undelete", trashed=own.trash()["/many"])
        if not space.tree():
            own.send("move", "/many", space, "/many").raise_for_status()
        assert space.tree() == before and own.tree() in ({}, before)


def test_webdav_and_the_command_line_use_the_same_service(server, tmp_path):
    ana = Person(server)
    before = ana.own.fill("/plans/a.txt")
    update = '<propertyupdate xmlns="DAV:"><set><prop><glaze xmlns="urn:kiln">celadon</glaze></prop></set></propertyupdate>'
    assert ana.dav.status("PROPPATCH", "/plans/a.txt", update) == 207
    assert ana.dav.status("MOVE", "/plans", Destination=f"{ana.dav.url}{ana.mount}/plans") == 201
    assert ana.dav.status("MOVE", f"{ana.mount}/plans/a.txt", Destination=f"{ana.dav.url}/a.txt") == 201
    assert "celadon" in ana.dav.ask("PROPFIND", "/a.txt", Depth="0").text
    ana.sign_in(tmp_path)
    assert ana.run("mv", "/a.txt", "/plans/", "--into", ana.space_name)["path"] == "/plans/a.txt"
    assert (ana.space.history("/plans/a.txt"), ana.space.comments("/plans/a.txt")) == before
    ana.run("--in", ana.space_name, "cp", "/plans", "/copy", "--into-own")
    assert ana.own.history("/copy/a.txt") == before[0]


def test_a_webdav_move_over_a_file_brings_its_history_unless_it_is_a_save(server):
    ana = Person(server)

    def move(path, **headers):
        return ana.dav.status("MOVE", path, Destination=f"{ana.dav.url}{ana.mount}/a.txt", **headers)

    file = ana.space.put("/a.txt", b"of the team")["id"]
    ana.own.put("/plain.txt", b"no history"), ana.own.fill("/a.txt.tmp")
    assert [move("/plain.txt"), move("/a.txt.tmp")] == [204, 204]
    assert (ana.space.call("metadata", path="/a.txt")["id"], len(ana.space.history("/a.txt"))) == (file, 3)

    before = ana.own.fill("/a.txt")
    etag = ana.dav.ask("HEAD", "/a.txt").headers["ETag"]
    assert [move("/a.txt", Overwrite="F"), move("/a.txt")] == [412, 204]
    assert (ana.space.history("/a.txt"), ana.space.comments("/a.txt")) == before
    assert (list(ana.space.trash()), ana.own.tree()) == (["/a.txt"], {})
    assert ana.dav.ask("HEAD", f"{ana.mount}/a.txt").headers["ETag"] == etag
    date = '<propertyupdate xmlns="DAV:"><set><prop><lastmodified>1600000000</lastmodified></prop></set></propertyupdate>'
    assert ana.dav.status("PROPPATCH", f"{ana.mount}/a.txt", date) == 207
    assert ana.dav.ask("HEAD", f"{ana.mount}/a.txt").headers["ETag"] != etag


def test_a_lock_on_either_side_holds_a_webdav_move(server):
    ana, ben = Person(server), Person(server)
    administer(BINARY, server, "space", "add", ana.space_name, ben.name, "--role", "editor")
    ana.space.put("/plans/a.txt", b"locked"), ana.own.fill("/mine.txt")
    wish = '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'
    assert ben.dav.status("LOCK", f"{ana.mount}/plans/a.txt", wish) == 200
    for source, target in [(f"{ana.mount}/plans", "/plans"), ("/mine.txt", f"{ana.mount}/plans/a.txt")]:
        assert ana.dav.status("MOVE", source, Destination=ana.dav.url + target) == 423
    assert (list(ana.own.tree()), ana.space.trash()) == (["/mine.txt"], {})


@pytest.mark.parametrize("where", ["drive", "space", "shared folder"])
def test_a_file_is_restored_after_its_folder_was_deleted(server, where):
    ana = Person(server, "manager")
    place = ana.space if where == "space" else ana.own
    if where == "shared folder":
        ana.own.call("create_folder", path="/secret/team")
        place = ana.own.share("/secret/team", Person(server), "editor")
    items = {}
    for name in ("a", "b", "c"):
        place.put(f"/old/sub/{name}", name.encode())
        items[name] = place.call("delete", path=f"/old/sub/{name}")["trashed"]
    folder = place.call("delete", path="/old")["trashed"]
    assert place.call("undelete", trashed=items["a"])["path"] == "/old/sub/a"
    if where != "shared folder":
        place.call("purge", trashed=folder)
    assert place.call("undelete", trashed=items["b"], to="/chosen/b")["path"] == "/chosen/b"
    place.call("delete", path="/old"), place.put("/old", b"a file has the name now")
    assert place.call("undelete", trashed=items["c"])["path"] == "/c"


def test_nextclouds_trash_bin_has_the_items_of_spaces(server):
    ana = Person(server)
    for place, path in [(ana.own, "/a.txt"), (ana.space, "/a.txt")]:
        place.put(path, str(place.user.root).encode()), place.call("delete", path=path)
    trash = f"{server.web}/remote.php/dav/trashbin/{ana.name}"
    listed = ana.dav.ask("PROPFIND", f"{trash}/trash", Depth="1").text
    assert f">Shared with me/{ana.space_name}/a.txt<" in listed
    _, of_space = (f"{trash}/trash/{name}" for name in re.findall(r"/trash/([^<]+)</d:href>", listed))
    assert (ana.dav.ask("GET", of_space).text, ana.dav.status("DELETE", of_space)) == (ana.space.user.root, 403)
    assert ana.dav.status("DELETE", f"{trash}/trash") == 204
    assert ana.dav.status("MOVE", of_space, Destination=f"{trash}/restore/a.txt") == 201
    assert (list(ana.space.tree()), ana.own.tree(), ana.own.trash()) == (["/a.txt"], {}, {})


def test_no_client_makes_a_real_folder_of_shares(server, tmp_path):
    ana = Person(server)
    administer(BINARY, server, "space", "remove", ana.space_name, ana.name)
    assert ana.dav.status("MKCOL", "/mine") == 201
    for name in ("/Shared%20with%20me", "/SHARED%20with%20me%20(2)"):
        assert [ana.dav.status(method, name) for method in ("PROPFIND", "MKCOL", "PUT")] == [404, 403, 403]
        assert ana.dav.status("MOVE", "/mine", Destination=ana.dav.url + name) == 403
    assert ana.dav.status("MKCOL", "/Shared%20with%20me%20once") == 201
    ana.sign_in(tmp_path / "home")
    (tmp_path / "synced/Shared with me").mkdir(parents=True)
    (tmp_path / "synced/Shared with me/a").write_text("for the team")
    assert "reserved" in ana.run("sync", tmp_path / "synced", "--once", status=1)
    assert list(ana.own.tree()) == ["/Shared with me once", "/mine"]


@pytest.mark.parametrize("moved", ["folder", "file"])
def test_a_refused_move_does_not_stop_the_rest_of_a_sync(server, tmp_path, moved):
    ana = Person(server)
    ana.sign_in(tmp_path / "home")
    history, _ = ana.own.fill("/plans/a")
    local = tmp_path / "synced"
    ana.sync(local)
    reserved = local / "Shared with me"
    if moved == "folder":
        (local / "plans").rename(reserved)
    else:
        reserved.mkdir()
        (local / "plans/a").rename(reserved / "a")
    (local / "up").write_text("up")
    ana.own.put("/down", b"down")
    assert "reserved" in ana.run("sync", local, "--once", status=1)
    assert (sorted(ana.own.tree()), ana.own.trash()) == (["/down", "/plans", "/plans/a", "/up"], {})
    assert ((local / "down").read_text(), (local / "plans/a").exists()) == ("down", False)
    reserved.rename(local / "free")
    ana.sync(local)
    assert ana.own.history("/free/a") == history


@pytest.mark.parametrize("name", ["Shared with me", "\N{LATIN SMALL LETTER LONG S}hared WITH me (2)"], ids=["plain", "folded"])
def test_no_other_protocol_makes_a_real_folder_of_shares(server, name):
    ana = Person(server)
    ana.own.put("/mine/a", b"a"), ana.space.put("/ours/a", b"a"), ana.own.put("/gone", b"gone")
    trashed = ana.own.call("delete", path="/gone")["trashed"]
    path, session, web = f"/{name}/a", ana.own.session, server.web
    for answer in [
        ana.own.post("/files/create_folder", path=f"/{name}"),
        ana.own.post("/files/undelete", trashed=trashed, to=path),
        session.post(f"{web}/files/upload", params={"path": path}, data=b"a"),
        *(place.send(verb, top, ana.own, f"/{name}") for place, top in [(ana.own, "/mine"), (ana.space, "/ours")] for verb in ("move", "copy")),
    ]:
        assert (answer.status_code, answer.json()["error"]["reason"]) == (422, "name_reserved")

    tus = {"Tus-Resumable": "1.0.0", "Upload-Length": "1", "Content-Type": "application/offset+octet-stream"}
    tus["Upload-Metadata"] = f"path {b64encode(path.encode()).decode()}"
    assert session.post(f"{web}/files/tus/", headers=tus, data=b"a").status_code == 422
    dropbox = session.post(f"{web}/2/files/create_folder_v2", json={"path": f"/{name}"})
    assert (dropbox.status_code, dropbox.json()["error_summary"].split("/")[:2]) == (409, ["path", "disallowed_name"])
    google = session.post(f"{web}/drive/v3/files", json={"name": name, "mimeType": "application/vnd.google-apps.folder"})
    assert google.json()["name"] == f"{name} (1)"
    s3 = s3_of(BINARY, server, ana.name)
    for key in (f"{name}/", f"{name}/a"):
        with pytest.raises(ClientError, match="reserved"):
            s3.put_object(Bucket=f"{ana.name}--drive", Key=key, Body=b"")
    assert sorted(ana.own.tree()) == sorted([f"/{name} (1)", "/mine", "/mine/a"])
    assert (sorted(ana.space.tree()), list(ana.own.trash())) == (["/ours", "/ours/a"], ["/gone"])


@pytest.mark.parametrize("deletes_first", [False, True])
def test_what_is_moved_between_synced_folders_is_moved_on_the_server(server, tmp_path, deletes_first):
    ana = Person(server)
    ana.sign_in(tmp_path / "home")
    before = {path: ana.own.fill(path) for path in ("/a.txt", "/edited.txt", "/plans/sub/b.txt")}
    own, team = tmp_path / "own", tmp_path / "team"
    ana.sync(own), ana.sync(team, "--in", ana.space_name)
    (team / "new").mkdir()
    for name, to in [("a.txt", "a.txt"), ("edited.txt", "edited.txt"), ("plans", "new/plans")]:
        (own / name).rename(team / to)
    (team / "edited.txt").write_text("edited after the move")
    if deletes_first:
        ana.sync(own)
    assert ana.sync(team, "--in", ana.space_name) == {"moved": 3, "folders_made": 1, "uploaded": 1}
    assert (ana.sync(own), ana.own.tree()) == ({}, {})
    for path, old in [("/a.txt", "/a.txt"), ("/new/plans/sub/b.txt", "/plans/sub/b.txt")]:
        assert (ana.space.history(path), ana.space.comments(path)) == before[old]
    assert ana.space.history("/edited.txt")[1:] == before["/edited.txt"][0]

    # A file goes there and back while only the other sync runs.
    (team / "a.txt").rename(own / "a.txt")
    assert ana.sync(own) == {"moved": 1}
    (own / "a.txt").rename(team / "a.txt")
    ana.sync(own)
    assert ana.sync(team, "--in", ana.space_name) == {"moved": 1}
    assert (ana.space.history("/a.txt"), (team / "a.txt").read_text()) == (before["/a.txt"][0], "/a.txt")


@pytest.mark.parametrize("deletes_first", [False, True])
@pytest.mark.parametrize("left_out", ["deleted", "renamed", "excluded"])
def test_a_folder_that_a_sync_moves_brings_only_what_it_holds(server, tmp_path, left_out, deletes_first):
    ana = Person(server)
    ana.sign_in(tmp_path / "home")
    history, _ = ana.own.fill("/plans/a.txt")
    ana.own.put("/plans/salaries", b"private")
    own, team = tmp_path / "own", tmp_path / "team"
    options = ["--exclude", "salaries"] if left_out == "excluded" else []
    ana.sync(own, *options), ana.sync(team, "--in", ana.space_name)
    if left_out == "deleted":
        (own / "plans/salaries").unlink()
    if left_out == "renamed":
        (own / "plans/salaries").rename(own / "plans/figures")
    (own / "plans").rename(team / "plans")
    if deletes_first:
        ana.sync(own, *options)
    ana.sync(team, "--in", ana.space_name), ana.sync(own, *options)
    expected = ["/plans", "/plans/a.txt"] + ["/plans/figures"] * (left_out == "renamed")
    assert (sorted(ana.space.tree()), ana.space.trash(), ana.space.history("/plans/a.txt")) == (expected, {}, history)
    assert ("/plans/salaries" in ana.own.tree()) == (left_out == "excluded")


def test_a_star_stays_with_its_person_when_a_file_changes_drives(server):
    ana, ben = Person(server), Person(server)
    ben.own.call("create_folder", path="/inbox")
    inbox = ben.own.share("/inbox", ana, "editor")
    ana.own.put("/plans/a.txt", b"a")
    ana.own.call("star", path="/plans/a.txt", starred=True)

    def stars(place):
        return [entry["path"] for entry in place.call("list_starred")["entries"]]

    ana.own.send("move", "/plans", inbox, "/plans").raise_for_status()
    assert (stars(inbox), stars(ben.own)) == (["/plans/a.txt"], [])
    inbox.send("move", "/plans/a.txt", ana.own, "/a.txt").raise_for_status()
    assert stars(ana.own) == ["/a.txt"]


def test_a_restored_original_that_is_deleted_again_is_not_followed(server):
    ana, ben = Person(server), Person(server)
    folder = ana.own.call("create_folder", path="/given")["id"]
    offer = ana.own.post("/transfers/create", path="/given", user=ben.name).json()
    ben.own.post("/transfers/accept", transfer=offer["id"]).raise_for_status()
    wait_until("it is given", lambda: ben.own.post("/transfers/list").json()["transfers"][0]["state"] == "done")
    ben.own.share("/given", ana, "editor")
    assert ana.own.post("/transfers/follow", **{"from": folder}).status_code == 200
    ana.own.call("undelete", trashed=ana.own.trash()["/given"])
    ana.own.call("delete", path="/given")
    assert ana.own.post("/transfers/follow", **{"from": folder}).status_code == 404


def test_a_sync_goes_on_after_its_folder_was_given_away(server, tmp_path):
    ana, ben, eve = Person(server), Person(server), Person(server)
    for name in ("kept", "edited", "deleted", "changed there", "deleted there"):
        ana.own.put(f"/given/team/{name}", name.encode())
    for person in (ben, eve):
        ana.own.share("/given/team", person, "editor")
        person.sign_in(tmp_path / f"home of {person.name}")
        person.sync(tmp_path / person.name, "--in", f"{ana.name}/team")
    old = ["sync", tmp_path / eve.name, "--in", f"{ana.name}/team"]
    with subprocess.Popen([*eve.command, *old], stdout=subprocess.DEVNULL) as running:
        try:
            ana.own.put("/given/team/runs", b"runs")
            wait_until("the sync runs", (tmp_path / eve.name / "runs").exists)
            offer = ana.own.post("/transfers/create", path="/given", user=ben.name).json()
            ben.own.post("/transfers/accept", transfer=offer["id"]).raise_for_status()
            wait_until("it is given", lambda: ben.own.post("/transfers/list").json()["transfers"][0]["state"] == "done")
            ben.own.put("/given/team/changed there", b"changed"), ben.own.call("delete", path="/given/team/deleted there")
            (tmp_path / eve.name / "new").write_text("new")
            wait_until("her sync has followed", lambda: "/given/team/new" in ben.own.tree())
            wait_until("it has fetched the changes", lambda: not (tmp_path / eve.name / "deleted there").exists())
        finally:
            running.terminate()

    # The new owner names the new place, and what he did meanwhile is no conflict.
    (tmp_path / ben.name / "edited").write_text("by ben")
    os.remove(tmp_path / ben.name / "deleted")
    assert ben.sync(tmp_path / ben.name, "/given/team") == {"uploaded": 1, "downloaded": 3, "removed_here": 1, "removed_there": 1}
    for name in (f"{ana.name}/team", f"{ben.name}/team"):
        eve.sync(tmp_path / eve.name, "--in", name)
    assert sorted(os.listdir(tmp_path / eve.name)) == [".onggi-sync", "changed there", "edited", "kept", "new", "runs"]
    assert "another folder" in eve.run("sync", tmp_path / eve.name, "--in", eve.space_name, "--once", status=1)
