"""Folders that are given to another owner, and the progress of large copies, through the described API."""

import json
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import requests

from contract import Contract
from drive_user import PASSWORD, administer, sign_up
from payload import MIB
from server import Server

OPEN = ("copying", "switching", "stopping")


class Person(Contract):
    def post(self, route, **body):
        answer = self.ask("post", route, **({"json": body} if body else {}))
        assert answer.ok, f"{route}: {answer.text}"
        return answer.json()

    def status(self, route, **body):
        return self.ask("post", route, json=body).status_code

    def put(self, path, data):
        return self.ask("post", "/files/upload", params={"path": path, "mode": "overwrite"}, data=data)

    def get(self, path, **more):
        return self.ask("get", "/files/download", params={"path": path, **more})

    def fill(self, folder, doublings):
        """Makes 2 ** doublings small files."""
        self.put(f"{folder}/file", b"x").raise_for_status()
        for number in range(doublings):
            self.post("/files/copy", **{"from": folder, "to": "/half"})
            self.post("/files/move", **{"from": "/half", "to": f"{folder}/{number}"})

    def until(self, transfer, is_reached=lambda now: now["state"] not in OPEN):
        deadline = time.monotonic() + 300
        while True:
            now = next(now for now in self.post("/transfers/list")["transfers"] if now["id"] == transfer["id"])
            if is_reached(now):
                return now
            assert now["state"] in OPEN and time.monotonic() < deadline, now
            time.sleep(0.02)


@pytest.fixture(scope="module")
def binary():
    return Path(os.environ["ONGGI_BIN"])


@pytest.fixture(scope="module")
def server(binary, tmp_path_factory):
    """A server of its own, because a test kills it."""
    server = Server.start(binary, tmp_path_factory.mktemp("transfers"), tls=True)
    yield server
    server.stop()


@pytest.fixture(scope="module")
def people(binary, server):
    document = requests.get(f"{server.web}/docs/openapi.json", verify=str(server.endpoint.ca_file), timeout=60).json()
    return lambda *names: [Person(document, sign_up(binary, server, name)) for name in names]


def visit(person, link, **request):
    return person.ask("get", "/s/{token}/download", token=None, into={"token": link["url"].rsplit("/", 1)[1]}, **request)


def history(person, path):
    return [{**revision, "rev": None} for revision in person.post("/files/list_revisions", path=path)["entries"]]


def test_history_links_and_members_go_along(binary, server, people):
    ana, ben, eve, tom = people("ana", "ben", "eve", "tom")
    first = ana.put("/plans/sub/a.txt", b"first").json()
    large = os.urandom(5 * MIB)
    ana.put("/plans/sub/a.txt", large)
    ana.post("/files/update_revision", path="/plans/sub/a.txt", rev=first["rev"], label="signed")
    link = ana.post("/links/create", path="/plans/sub/a.txt", password="open sesame", max_downloads=3, expires="2099-01-01T00:00:00Z")
    token = {"token": link["url"].rsplit("/", 1)[1]}
    cookies = ana.ask("post", "/s/{token}/unlock", token=None, into=token, json={"password": "open sesame"}).cookies
    assert visit(ana, link, cookies=cookies).content == large
    for user in ["ben", "eve"]:
        ana.post("/members/set", path="/plans/sub", user=user, role="editor")
    for team in ["crew", "former"]:
        administer(binary, server, "team", "create", team)
        ana.post("/members/set_team", path="/plans", team=team, role="viewer")
    administer(binary, server, "team", "add", "crew", "tom")
    administer(binary, server, "team", "delete", "former")
    ana.post("/files/comments/add", path="/plans/sub/a.txt", text="signed today")
    before = history(ana, "/plans/sub/a.txt")
    shared_before = eve.post("/shared/list")["folders"][0]["root"]

    for path, user, status in [("/plans/sub/a.txt", "ben", 409), ("/plans", "ana", 400), ("/plans", "nobody", 404), ("/", "ben", 400)]:
        assert ana.status("/transfers/create", path=path, user=user) == status, (path, user)
    assert ben.post("/transfers/decline", transfer=ana.post("/transfers/create", path="/plans", user="ben")["id"])["state"] == "declined"
    withdrawn = ana.post("/transfers/cancel", transfer=ana.post("/transfers/create", path="/plans", user="ben")["id"])
    assert ben.status("/transfers/accept", transfer=withdrawn["id"]) == 409
    offer = ana.post("/transfers/create", path="/plans", user="ben")
    assert (offer["state"], offer["bytes"]) == ("offered", len(large) + 5)
    assert ana.status("/transfers/create", path="/plans", user="eve") == 409
    assert ana.status("/transfers/accept", transfer=offer["id"]) == 403
    assert [eve.status(f"/transfers/{verb}", transfer=offer["id"]) for verb in ["accept", "decline", "cancel"]] == [404] * 3
    assert eve.post("/transfers/list")["transfers"] == []

    ben.post("/transfers/accept", transfer=offer["id"])
    assert ben.until(offer)["state"] == "done"
    assert history(ben, "/plans/sub/a.txt") == before
    assert ben.get("/plans/sub/a.txt", rev=ben.post("/files/list_revisions", path="/plans/sub/a.txt")["entries"][1]["rev"]).content == b"first"
    assert [member["user"] for member in ben.post("/members/list", path="/plans/sub")["members"]] == ["eve"]
    assert [(folder["owner"], folder["role"]) for folder in eve.post("/shared/list")["folders"]] == [("ben", "editor")]
    assert [(folder["owner"], folder["team"]) for folder in tom.post("/shared/list")["folders"]] == [("ben", "crew")]
    [comment] = ben.post("/files/comments/list", path="/plans/sub/a.txt")["comments"]
    assert (comment["author"], comment["text"]) == ("ana", "signed today")
    assert [item["path"] for item in ana.post("/files/list_trash", limit=9)["items"]] == ["/plans"]
    assert ana.post("/links/list", limit=9)["links"] == []
    followed = ben.post("/transfers/follow", root=shared_before, **{"from": first["id"]})
    assert (followed["root"], followed["entry"]["path"]) == (None, "/plans/sub/a.txt")
    assert eve.post("/transfers/follow", root=shared_before, **{"from": first["id"]})["entry"]["path"] == "/a.txt"
    assert ana.status("/transfers/follow", **{"from": first["id"]}) == 404, "she has no access there"
    ana.done |= ben.done
    ana.covers("transfers")

    # The link outlives its first owner, and goes along a second time.
    administer(binary, server, "user", "delete", "ana", "--with-files")
    assert visit(ben, link).status_code == 401
    assert visit(ben, link, cookies=cookies).content == large
    assert eve.until(eve.post("/transfers/accept", transfer=ben.post("/transfers/create", path="/plans", user="eve")["id"]))["state"] == "done"
    [moved] = eve.post("/links/list", limit=9)["links"]
    assert (moved["url"], moved["expires"], moved["downloads"]) == (link["url"], link["expires"], 2)
    assert visit(eve, link, cookies=cookies).content == large
    eve.post("/links/revoke", id=link["id"])
    assert visit(eve, link, cookies=cookies).status_code == 404


def test_a_crash_and_writes_meanwhile_lose_nothing(server, people):
    cem, dua = people("cem", "dua")
    cem.fill("/plans/many", 9)
    cem.put("/plans/removed", b"old")
    offer = dua.post("/transfers/accept", transfer=cem.post("/transfers/create", path="/plans", user="dua")["id"])
    dua.until(offer, lambda now: now["files_done"] > 0)
    server.restart()

    # These are refused once the folder is sealed or gone.
    many, acknowledged = cem.ask("post", "/files/metadata", json={"path": "/plans/many"}), None
    is_removed = cem.status("/files/delete", path="/plans/removed") == 200
    for number in range(3):
        if many.ok and cem.status("/files/move", **{"from": many.json()["id"], "to": f"/plans/many {number}"}) == 200:
            acknowledged = f"many {number}"
    assert dua.until(offer)["state"] == "done"
    names = {entry["name"]: entry for entry in dua.post("/files/list", path="/plans")["entries"]}
    assert set(names) == {acknowledged or "many"} | (set() if is_removed else {"removed"})
    assert names[acknowledged or "many"]["files"] == 512
    assert [entry["name"] for entry in dua.post("/files/list", path="")["entries"]] == ["plans"]


def test_a_full_quota_or_a_cancel_leaves_the_source_as_it_was(binary, server, people):
    fay, gil = people("fay", "gil")
    fay.put("/box/a", b"a")
    link = fay.post("/links/create", path="/box/a")
    offer = fay.post("/transfers/create", path="/box", user="gil")
    administer(binary, server, "user", "quota", "gil", "100")
    fay.put("/box/b", b"b" * 200)
    gil.post("/transfers/accept", transfer=offer["id"])
    assert gil.until(offer)["reason"] == "quota_exceeded"
    offer = fay.post("/transfers/create", path="/box", user="gil")
    assert gil.status("/transfers/accept", transfer=offer["id"]) == 507

    administer(binary, server, "user", "quota", "gil", "none")
    fay.fill("/box/many", 12)
    gil.post("/transfers/accept", transfer=offer["id"])
    gil.until(offer, lambda now: now["files_done"] > 0)
    fay.post("/transfers/cancel", transfer=offer["id"])
    assert gil.until(offer)["state"] == "cancelled"
    assert gil.post("/files/list", path="")["entries"] == [] and gil.post("/links/list", limit=9)["links"] == []
    administer(binary, server, "user", "quota", "gil", "100")
    assert gil.put("/fits", b"f" * 100).ok, "the hidden copy still takes quota"
    assert visit(fay, link).content == b"a" and fay.put("/box/c", b"c").ok

    # A large copy shows its progress.
    with ThreadPoolExecutor() as pool:
        copy, seen = pool.submit(fay.post, "/files/copy", **{"from": "/box", "to": "/twice"}), []
        while not seen and not copy.done():
            seen = fay.post("/files/list_copies")["copies"]
        copied = copy.result()
    assert [(one["to"], one["entries"]) for one in seen] == [("/twice", copied["files"] + copied["folders"])]
    assert fay.post("/files/list_copies")["copies"] == []


def test_an_admin_needs_no_offer_on_the_command_line(binary, server, people, tmp_path):
    [ivy] = people("ivy")
    administer(binary, server, "user", "create", "hal", "--admin", "--password-stdin", input=PASSWORD)

    def drive(*command, **more):
        command = [binary, "drive", "--home", tmp_path, "--json", *command]
        return subprocess.run(command, capture_output=True, text=True, timeout=300, check=True, **more).stdout

    drive("login", server.web, "--user", "hal", "--password-stdin", "--ca", server.endpoint.ca_file, input=PASSWORD)
    drive("mkdir", "/notes")
    assert json.loads(drive("cp", "/notes", "/taken"))["path"] == "/taken"
    ivy.post("/files/create_folder", path="/taken")
    assert json.loads(drive("give", "/taken", "--to", "ivy"))["state"] == "done"
    assert sorted(entry["name"] for entry in ivy.post("/files/list", path="")["entries"]) == ["taken", "taken (1)"]
    offer = ivy.post("/transfers/create", path="/taken", user="hal")
    assert [one["state"] for one in json.loads(drive("transfers"))] == ["done", "offered"]
    assert json.loads(drive("accept", offer["id"]))["state"] == "done"
