"""Each command of `onggi drive` that concerns a drive, in a user's own drive and with `--in` in a space."""

import json
import subprocess

from drive_user import PASSWORD, administer, sign_up, sign_up_in
from test_named_keys import BINARY


def test_every_command(drive_server, in_a_space, tmp_path):
    user = sign_up_in(in_a_space, BINARY, drive_server, "typist")
    friend = sign_up(BINARY, drive_server, f"friend-of-{user.name}").name
    administer(BINARY, drive_server, "team", "create", friend)

    def drive(*words, input=None):
        command = [BINARY, "drive", "--json", "--home", tmp_path / "home", *user.in_option, *words]
        done = subprocess.run(command, input=input, text=True, capture_output=True, timeout=120, check=False)
        assert done.returncode == 0, f"{words}: {done.stderr}"
        return json.loads(done.stdout)

    def has(value, *words):
        return json.dumps(value) in json.dumps(drive(*words))

    drive("login", user.url, "--user", user.name, "--ca", user.ca_file, "--password-stdin", input=PASSWORD)
    assert drive("account")["user"] == user.owner
    assert [shared["name"] for shared in drive("shared")] == ([user.space] if in_a_space else [])
    drive("mkdir", "/f")
    for contents in ("first", "second"):
        (tmp_path / "a.txt").write_text(contents)
        drive("put", tmp_path / "a.txt", "--to", "/f", "--overwrite")
    drive("restore", "/f/a.txt", drive("versions", "/f/a.txt")["entries"][1]["rev"])
    drive("cp", "/f", "/g")
    drive("mv", "/g/a.txt", "/g/b.txt")
    drive("get", "/g/b.txt", "--to", tmp_path / "got")
    assert (tmp_path / "got/b.txt").read_text() == "first"
    trashed = drive("rm", "/g")["trashed"]
    assert has("/g", "trash") and not has("/g", "ls")
    drive("undelete", trashed)
    assert has("/g", "ls") and drive("rewind", "--to", "2099-01-01T00:00:00Z")["lost"] == 0

    link = drive("share", "/f")["id"]
    assert has(link, "links")
    drive("unshare", link)
    for option in ("--with", "--with-team"):
        drive("share", "/f", option, friend)
        assert has(friend, "members", "/f")
        drive("unshare", "/f", option, friend)
    assert not has(link, "links") and not has(friend, "members", "/f")

    drive("comment", "/f/a.txt", "A note")
    assert has("A note", "comments", "/f/a.txt") and not has("A note", "mentions")
    drive("uncomment", "/f/a.txt", "1")
    assert drive("comments", "/f/a.txt") == []

    offer = drive("give", "/g", "--to", friend)["id"]
    assert has(offer, "transfers")
    assert drive("cancel", offer)["state"] == "cancelled"
    drive("mail")
    drive("logout")
