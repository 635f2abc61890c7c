"""Sync clients and WebDAV programs whose files change their owner."""

import json
from contextlib import ExitStack
from dataclasses import replace

import pytest

from drive_user import administer, sign_in
from released import ROOT_KEY, extract
from server import Server
from test_drive_moves import Person, Place
from test_drive_nextcloud import CLIENTS, SyncClient, files, write
from test_drive_webdav import rclone_remote
from test_named_keys import BINARY
from test_released import RELEASES
from test_replication import wait_until


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    server = Server.start(BINARY, tmp_path_factory.mktemp("handover"), tls=True)
    yield server
    server.stop()


def give(giver, path, recipient):
    """Both are places."""
    offer = giver.post("/transfers/create", path=path, user=recipient.user.name).json()
    recipient.post("/transfers/accept", transfer=offer["id"]).raise_for_status()
    wait_until("it is given", lambda: recipient.post("/transfers/list").json()["transfers"][-1]["state"] == "done")


def delete(person):
    administer(BINARY, person.server, "user", "delete", person.name, "--with-files")


@pytest.mark.parametrize("program", CLIENTS)
def test_a_sync_client_downloads_nothing_again_and_sends_its_edits(server, program, tmp_path):
    ana, ben, cem, eve = (Person(server) for _ in range(4))
    for path in ("/plans/kept", "/plans/sub/edited", "/plans/sub/deleted", "/plans/changed there"):
        ana.own.put(path, path.encode())
    team = f"team-of-{eve.name}"
    administer(BINARY, server, "team", "create", team)
    administer(BINARY, server, "team", "add", team, eve.name)
    ana.own.post("/members/set_team", path="/plans", team=team, role="editor").raise_for_status()
    local, client = tmp_path / "local", SyncClient(program, eve.dav, tmp_path)
    # Without a file that stays, nextcloudcmd would ask before it deletes, and nobody answers.
    eve.own.put("/own", b"own")
    local.mkdir()
    client.sync(local)
    shared = local / "Shared with me" / ana.name
    write(shared / "plans/sub/edited", b"unsent", 1_600_000_000)
    (shared / "plans/sub/deleted").unlink()

    give(ana.own, "/plans", ben.own)
    delete(ana)
    ben.own.put("/plans/changed there", b"by ben")
    assert client.sync(local).count("GET") == 1
    assert sorted(files(shared)) == ["plans", "plans/changed there", "plans/kept", "plans/sub", "plans/sub/edited"]
    assert (ben.own.get("/plans/sub/edited"), list(ben.own.trash())) == (b"unsent", ["/plans/sub/deleted"])

    # The next owner has a folder of that name, so the client renames its own.
    before = files(shared / "plans")
    cem.own.call("create_folder", path="/plans")
    give(ben.own, "/plans", cem.own)
    assert "GET" not in client.sync(local)
    assert (files(shared / "plans (1)"), (shared / "plans").exists()) == (before, False)


def test_a_file_that_a_sync_client_has_moved_to_a_space_is_edited_without_a_conflict(server, tmp_path):
    ana = Person(server)
    ana.own.put("/plans/edited", b"old"), ana.own.put("/plans/kept", b"kept"), ana.space.put("/there", b"there")
    local, client = tmp_path / "local", SyncClient("nextcloudcmd", ana.dav, tmp_path)
    local.mkdir()
    client.sync(local)
    moved = (local / "plans").rename(local / "Shared with me" / ana.space_name / "plans")
    assert "MOVE" in client.sync(local)
    write(moved / "edited", b"new", 1_600_000_000)
    assert "GET" not in client.sync(local)
    assert (ana.space.get("/plans/edited"), sorted(files(moved))) == (b"new", ["edited", "kept"])


def test_rclone_keeps_its_path(server, tmp_path):
    ana, ben, eve = (Person(server) for _ in range(3))
    ana.own.put("/plans/sub/a", b"a"), ana.own.put("/other/b", b"b")
    ana.own.share("/plans/sub", eve, "viewer"), ana.own.share("/other", eve, "viewer")
    run = server.endpoint.runner(tmp_path)

    def downloads():
        logged = len(server.log.read_text())
        run("rclone", "--ca-cert", eve.user.ca_file, "sync", "dav:Shared with me", tmp_path / "mirror", **rclone_remote(eve.dav))
        return server.log.read_text()[logged:].count('method=GET path="/remote')

    assert downloads() == 2
    give(ana.own, "/plans", ben.own)
    # Another role leaves the share where it is.
    ben.own.share("/plans/sub", eve, "editor")
    assert (downloads(), sorted(files(tmp_path / "mirror" / ana.name))) == (0, ["other", "other/b", "sub", "sub/a"])

    # A restored original does not push the share aside, and what the new owner shares is under his name.
    ana.own.call("undelete", trashed=ana.own.trash()["/plans"])
    assert eve.dav.status("PUT", f"/Shared%20with%20me/{ana.name}/sub/new", b"new") == 201
    assert ben.own.get("/plans/sub/new") == b"new"
    ben.own.share("/plans", eve, "viewer")
    assert eve.dav.ask("GET", f"/Shared%20with%20me/{ben.name}/plans/sub/new").content == b"new"


def test_the_sync_finds_a_subfolder_that_the_new_owner_has_renamed(server, tmp_path):
    ana, ben, eve = (Person(server) for _ in range(3))
    ana.own.put("/plans/2026/a", b"a")
    ana.own.share("/plans", eve, "editor")
    eve.sign_in(tmp_path / "home")
    address = ["/2026", "--in", f"{ana.name}/plans"]
    eve.sync(tmp_path / "local", *address)
    give(ana.own, "/plans", ben.own)
    ben.own.move("/plans/2026", "/plans/archive")
    ben.own.put("/plans/2026/other", b"another folder")
    (tmp_path / "local/new").write_text("new")
    assert eve.sync(tmp_path / "local", *address) == {"uploaded": 1}
    assert ben.own.get("/plans/archive/new") == b"new"


def test_the_sync_finds_its_share_after_the_giver_was_deleted(server, tmp_path):
    ana, ben, eve = (Person(server) for _ in range(3))
    ana.own.put("/projects/team/a", b"a")
    ana.own.share("/projects/team", eve, "editor")
    eve.sign_in(tmp_path / "home")
    eve.sync(tmp_path / "local", "--in", f"{ana.name}/team")
    give(ana.own, "/projects", ben.own)
    delete(ana)
    (tmp_path / "local/new").write_text("new")
    assert eve.sync(tmp_path / "local", "--in", f"{ana.name}/team") == {"uploaded": 1}
    assert ben.own.get("/projects/team/new") == b"new"


def test_the_folders_and_shares_of_an_earlier_release_keep_their_paths(tmp_path):
    """In the data of b2f29ef3, ben has the real file `/shared with me/mine`, and ana shares `/plans` with him."""
    recorded = RELEASES / "b2f29ef3/drives"
    extract(recorded / "stopped.tar.xz", tmp_path)
    with ExitStack() as stack:
        server = Server.start(BINARY, tmp_path, tls=True)
        stack.callback(server.stop)
        server.endpoint = replace(server.endpoint, **ROOT_KEY)
        ana, ben = (Place(sign_in(server, name)) for name in ("ana", "ben"))
        cem = Person(server)
        wait_until("the store has the new format level", lambda: ana.send("copy", "/plans", cem.own, "/x").status_code != 503)

        def ask(method, path, data=None):
            return ben.session.request(method, f"{server.web}/remote.php/dav/files/ben{path}", data=data, timeout=60)

        give(ana, "/plans", cem.own)
        assert ask("GET", "/Shared with me (2)/ana/plans/a").headers["ETag"] == json.loads((recorded / "found.json").read_text())["etag"]
        assert (ask("GET", "/Shared with me/mine").text, ask("PUT", "/Shared with me/new", b"new").status_code) == ("of ben", 201)
        ben.put("/SHARED WITH ME/sub/more", b"more")
        assert ben.post("/files/create_folder", path="/Shared with me (2)").status_code == 422
        ben.call("undelete", trashed=ben.call("delete", path="/shared with me")["trashed"])
        assert ben.get("/shared with me (1)/mine") == b"of ben"
        assert ask("GET", "/Shared with me/ana/plans/a").text == "of ana"
