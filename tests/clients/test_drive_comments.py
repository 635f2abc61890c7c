"""Comments on files, through the described API and the command line: who reads and writes them, and until when."""

import json
import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
import requests

from contract import Contract
from drive_user import PASSWORD, administer, sign_up, with_space
from server import Server
from test_mail import ORIGIN, Office


@pytest.fixture(scope="module")
def server(tmp_path_factory, in_a_space):
    """A server for each kind of drive, so that the people have the same names in both."""
    started = Server.start(Path(os.environ["ONGGI_BIN"]), tmp_path_factory.mktemp("comments"), tls=True)
    yield started
    started.stop()


@pytest.fixture(scope="module")
def people(server, in_a_space):
    """An owner or the manager of a space, a viewer of what they share, and a stranger."""
    users = [sign_up(Path(os.environ["ONGGI_BIN"]), server, name) for name in ("kim.o", "kim.v", "kim.s")]
    if in_a_space:
        users[0] = with_space(Path(os.environ["ONGGI_BIN"]), server, users[0], "talks")
    document = requests.get(f"{users[0].url}/docs/openapi.json", verify=str(users[0].ca_file), timeout=60).json()
    return [Contract(document, user) for user in users]


def store(owner, path):
    return owner.ask("post", "/files/upload", params={"path": path}, data=path.encode()).json()["id"]


def share(owner, member, path):
    """Returns the root under which the member, a viewer, finds it."""
    owner.ask("post", "/members/set", json={"path": path, "user": member.user.name})
    shared = member.ask("post", "/shared/list").json()
    return next(one["root"] for one in shared["folders"] + shared["files"] if path.endswith(f"/{one['name']}"))


def ask(who, operation, root=None, **fields):
    return who.ask("post", f"/files/comments/{operation}", params={"root": root} if root else {}, json=fields)


def statuses(who, root, file):
    """Of every operation, on the first comment of the file."""
    text, comment = {"text": "a"}, {"comment": "1"}
    fields = {"list": {}, "suggest": {"query": "k"}, "add": text, "edit": text | comment, "delete": comment}
    return {ask(who, operation, root, id=file, **more).status_code for operation, more in fields.items()}


def test_a_conversation(people):
    owner, viewer, _ = people
    file = store(owner, "/private/talk/a.txt")
    root = share(owner, viewer, "/private/talk")
    assert ask(owner, "suggest", id=file, query="KIM").json()["users"] == ["kim.v"]
    assert ask(viewer, "suggest", root, id=file, query="kim").json()["users"] == ["kim.o"]

    asked = {"id": file, "text": "<b>See</b> @Kim.V, @kim.s and @nobody.", "request_id": "one"}
    first = ask(owner, "add", **asked).json()
    assert (first["text"], first["not_notified"]) == (asked["text"], ["kim.s", "nobody"])
    assert ask(owner, "add", **asked).json() == first
    answer = ask(viewer, "add", root, path="/a.txt", text="Seen").json()["comment"]
    edited = ask(viewer, "edit", root, id=file, comment=answer, text="Seen, @kim.o @kim.s").json()
    assert edited["edited"] and edited["not_notified"] == ["kim.s"]

    owner.ask("post", "/files/move", json={"from": file, "to": "/private/talk/b.txt"})
    page = ask(viewer, "list", root, path="/b.txt", limit=1).json()
    rest = ask(viewer, "list", root, path="/b.txt", limit=1, cursor=page["cursor"]).json()
    shown = [(one["author"], one["may_edit"], one["may_delete"]) for one in page["comments"] + rest["comments"]]
    assert (shown, rest["cursor"]) == ([("kim.o", False, False), ("kim.v", True, True)], None)

    assert ask(viewer, "edit", root, id=file, comment=first["comment"], text="forged").status_code == 403
    assert ask(viewer, "delete", root, id=file, comment=first["comment"]).status_code == 403
    assert ask(owner, "edit", id=file, comment=answer, text="forged").status_code == 403
    assert [ask(owner, "delete", id=file, comment=answer).status_code for _ in range(2)] == [200, 404]
    for text in (" ", "a\x1b", " ".join(f"@u{number}" for number in range(21))):
        assert ask(owner, "add", id=file, text=text).status_code == 400
    assert ask(owner, "add", path="/private", text="a").json()["error"]["code"] == "not_a_file"
    assert [one["text"] for one in ask(viewer, "mentions").json()["mentions"]] == [asked["text"]]
    owner.done |= viewer.done
    owner.covers("comments")


def test_only_who_sees_the_file_now(people, server):
    owner, viewer, stranger = people
    inside, outside = store(owner, "/open/a.txt"), store(owner, "/closed/b.txt")
    root = share(owner, viewer, "/open")
    assert ask(viewer, "add", root, id=inside, text="mine").status_code == 200
    assert ask(owner, "add", id=outside, text="@kim.v").json()["not_notified"] == ["kim.v"]
    assert statuses(viewer, root, outside) == statuses(stranger, root, inside) == statuses(stranger, None, inside) == {404}
    link = owner.ask("post", "/links/create", json={"path": "/open", "role": "edit"}).json()["url"].rsplit("/", 1)[1]
    assert owner.ask("post", "/files/comments/list", token=link, json={"id": inside}).status_code == 401

    trashed = owner.ask("post", "/files/delete", json={"id": inside}).json()["trashed"]
    assert statuses(viewer, root, inside) == {404}
    owner.ask("post", "/files/undelete", json={"trashed": trashed})
    assert len(ask(viewer, "list", root, id=inside).json()["comments"]) == 1
    owner.ask("post", "/members/remove", json={"path": "/open", "user": "kim.v"})
    assert statuses(viewer, root, inside) == {404}
    assert ask(owner, "add", id=inside, text="@kim.v").json()["not_notified"] == ["kim.v"]
    assert [one["text"] for one in ask(owner, "list", id=inside).json()["comments"]] == ["mine", "@kim.v"]

    leaver = Contract(owner.document, sign_up(Path(os.environ["ONGGI_BIN"]), server, "leaver"))
    ask(leaver, "add", share(owner, leaver, "/closed/b.txt"), path="/b.txt", text="bye")
    administer(Path(os.environ["ONGGI_BIN"]), server, "user", "delete", "leaver")
    assert [one["author"] for one in ask(owner, "list", id=outside).json()["comments"]] == ["kim.o", None]


def test_a_team_is_told_of_a_share_and_only_its_members_of_a_mention(tmp_path):
    with ExitStack() as stack:
        office = Office(tmp_path, stack)
        owner, relay = office.api, office.relay
        office.admin("mail", "address", "owner", "owner@example.com")
        ben, _ = (Contract(owner.document, office.hire(name)) for name in ("ben", "eve"))
        office.admin("team", "create", "lab")
        for name in ("owner", "ben", "eve"):
            office.admin("team", "add", "lab", name)
        file = store(owner, "/private/plans/old/a.txt")
        for role in ("editor", "viewer"):
            owner.ask("post", "/members/set_team", json={"path": "/private/plans", "team": "lab", "role": role}).raise_for_status()
        assert {relay.mail(name, 1)["Subject"] for name in ("ben", "eve")} == {"owner shared “plans” with you"}

        office.admin("team", "remove", "lab", "eve")
        root = ben.ask("post", "/shared/list").json()["folders"][0]["root"]
        asked = {"id": file, "text": "@ben @eve look", "request_id": "one"}
        assert [ask(owner, "add", **asked).json()["not_notified"] for _ in range(2)] == [["eve"], ["eve"]]
        ask(owner, "edit", id=file, comment="1", text="@ben again").raise_for_status()
        ask(ben, "add", root, id=file, text="Seen, @owner").raise_for_status()
        office.settles()
        mail = relay.mail("ben", 2)
        assert mail["Subject"] == "owner mentioned you on “a.txt”" and "private" not in mail.get_content()
        assert {"> @ben @eve look", f"{ORIGIN}/with-me?comments&preview=/:{root}{file}"} <= set(mail.get_content().splitlines())
        assert f"{ORIGIN}/drive?comments&preview={file}" in relay.mail("owner", 1).get_content()
        assert [len(relay.of(name)) for name in ("owner", "ben", "eve")] == [1, 2, 1]


def test_the_command_line(people, tmp_path):
    owner, viewer, _ = people
    store(owner, "/terminal/a.txt")
    inside = ["--in", share(owner, viewer, "/terminal")]

    def drive(*arguments, input=None):
        command = [os.environ["ONGGI_BIN"], "drive", "--home", str(tmp_path), *arguments]
        return subprocess.run(command, input=input, text=True, capture_output=True, timeout=120, check=True)

    drive("login", viewer.user.url, "--user", "kim.v", "--ca", str(viewer.user.ca_file), "--password-stdin", input=PASSWORD)
    assert "not notified: kim.s " in drive(*inside, "comment", "/a.txt", "@kim.o @kim.s").stderr
    drive(*inside, "comment", "/a.txt", "one\ntwo\u202e", "--edit", "1")
    head, *lines = drive(*inside, "comments", "/a.txt").stdout.splitlines()
    assert head.startswith("1  kim.v  ") and lines == ["    one", "    two\\u202e"]
    drive(*inside, "uncomment", "/a.txt", "1")
    assert json.loads(drive(*inside, "--json", "comments", "/a.txt").stdout) == []
