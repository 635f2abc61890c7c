"""The description of the drive API: it is valid for other tools, and matches real requests."""

import base64
import hashlib
import json
import os
import re
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import pytest
import requests
from openapi_spec_validator import validate

from contract import Contract
from drive_user import PASSWORD, administer, sign_up, sign_up_in, with_space
from payload import MIB, payload
from test_single_sign_on import Company


@pytest.fixture(scope="module")
def user(drive_server):
    """A separate user, because these tests count sign-ins and items in the trash."""
    return sign_up(Path(os.environ["ONGGI_BIN"]), drive_server, "carla")


@pytest.fixture(scope="module")
def document(user):
    answer = requests.get(f"{user.url}/docs/openapi.json", verify=str(user.ca_file), timeout=60)
    answer.raise_for_status()
    return answer.json()


@pytest.fixture
def api(document, user):
    return Contract(document, user)


@pytest.fixture(scope="module")
def worker(drive_server, in_a_space):
    return sign_up_in(in_a_space, Path(os.environ["ONGGI_BIN"]), drive_server, "cleo")


@pytest.fixture
def drive(document, worker):
    """Like `api`, for the operations on one drive. In a space, it sends `root` with each that takes it."""
    return Contract(document, worker)


def test_the_document_is_sound(document):
    validate(document)


def test_types_are_made_of_it(document, tmp_path):
    (tmp_path / "openapi.json").write_text(json.dumps(document))
    programs = Path(os.environ["NODE_PATH"]) / ".bin"
    (tmp_path / "use.ts").write_text(
        "import type { components, operations } from './types'\n"
        "export const size = (entry: components['schemas']['EntryJson']): number => (entry.type === 'file' ? entry.size : 0)\n"
        "export const asked: operations['create_folder']['requestBody']['content']['application/json'] = { path: '/a' }\n"
    )
    for command in (["openapi-typescript", "openapi.json", "--output", "types.d.ts"], ["tsc", "--strict", "--noEmit", "use.ts"]):
        done = subprocess.run([programs / command[0], *command[1:]], cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
        assert done.returncode == 0, done.stdout + done.stderr


def test_people_read_it_without_scripts(document, user):
    answer = requests.get(f"{user.url}/docs", verify=str(user.ca_file), timeout=60)
    policy = answer.headers["Content-Security-Policy"]
    assert policy.startswith("default-src 'none'; style-src 'sha256-") and "<script" not in answer.text
    ids = re.findall(r' id="([^"]+)"', answer.text)
    assert len(ids) == len(set(ids))
    assert not set(re.findall(r'href="#([^"]+)"', answer.text)) - set(ids), "links lead nowhere"
    for name in [operation["operationId"] for item in document["paths"].values() for operation in item.values()]:
        assert name in ids


def test_whoever_shows_nothing_comes_in_only_where_it_says_so(document, api):
    for path, item in document["paths"].items():
        for method, operation in item.items():
            into = {name: "0" * 16 for name in re.findall(r"\{(\w+)\}", path)}
            answer = api.ask(method, path, token=None, into=into)
            needs_proof = {} not in operation.get("security", document["security"])
            is_refused = answer.status_code == 401
            assert is_refused == needs_proof, f"{method} {path}: {answer.status_code} {answer.text}"


@pytest.fixture
def company(tmp_path):
    with ExitStack() as stack:
        yield Company(tmp_path, stack, claims_in_token=True)


def test_sign_in(document, company):
    api = Contract(document, sign_up(Path(os.environ["ONGGI_BIN"]), company.server, "carla"))
    form = {"grant_type": "password", "username": "carla", "password": PASSWORD, "client_id": "contract"}
    tokens = api.ask("post", "/oauth2/token", token=None, data=form).json()
    assert api.ask("post", "/oauth2/token", token=None, data=form | {"password": "x"}).status_code == 400
    renewal = {"grant_type": "refresh_token", "refresh_token": tokens["refresh_token"], "client_id": "contract"}
    tokens = api.ask("post", "/oauth2/token", token=None, data=renewal).json()
    api.ask("post", "/oauth2/revoke", token=None, data={"token": tokens["access_token"]})

    verifier = "v" * 43
    challenge = base64.urlsafe_b64encode(hashlib.sha256(verifier.encode()).digest()).rstrip(b"=").decode()
    asked = {"response_type": "code", "client_id": "contract", "redirect_uri": "http://127.0.0.1:1/"}
    asked |= {"code_challenge": challenge, "code_challenge_method": "S256"}
    api.ask("get", "/oauth2/authorize", token=None, params=asked)
    let_in = api.ask("post", "/oauth2/authorize", token=None, data=asked | {"username": "carla", "password": PASSWORD})
    code = re.search(r"[?&]code=([^&]+)", let_in.headers["Location"])[1]
    redeem = {"grant_type": "authorization_code", "code": code, "code_verifier": verifier, "client_id": "contract"}
    api.ask("post", "/oauth2/token", token=None, data=redeem | {"redirect_uri": asked["redirect_uri"]})

    company.provider.hire("dora")
    api.ask("get", "/oauth2/provider", token=None)
    begun = api.ask("get", "/oauth2/provider/sign-in", token=None, params={"next": "/"})
    back = dict(parse_qsl(urlsplit(company.provider.visit(company.browser(), begun.headers["Location"], "dora")).query))
    api.ask("get", "/oauth2/provider/callback", token=None, params={name: back[name] for name in ("code", "state")}, cookies=begun.cookies)
    api.covers("sign-in")


def test_console(api):
    opened = api.ask("post", "/console/session", token=None, json={"user": "carla", "password": PASSWORD})
    api.ask("get", "/console/session", token=None, cookies=opened.cookies)
    csrf = {"X-Onggi-CSRF": opened.json()["csrf"]}
    api.ask("delete", "/console/session", token=None, cookies=opened.cookies, headers=csrf)
    api.covers("console")


def test_account(api, drive_server):
    api.ask("get", "/account")
    made = api.ask("post", "/account/app_passwords", json={"name": "scanner"}).json()
    listed = api.ask("get", "/account/app_passwords").json()["app_passwords"]
    assert [password["name"] for password in listed] == ["scanner"]
    basic = base64.b64encode(f"carla:{made['password']}".encode()).decode()
    api.ask("get", "/account", token=None, headers={"Authorization": f"Basic {basic}"})
    api.ask("delete", "/account/app_passwords/{id}", into={"id": made["id"]})
    public_key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + "A" * 43
    added = api.ask("post", "/account/ssh_keys", json={"key": public_key, "name": "laptop"}).json()
    assert api.ask("get", "/account/ssh_keys").json() == {"ssh_keys": [added], "sftp": None}
    api.ask("delete", "/account/ssh_keys/{id}", into={"id": added["id"]})

    opened = api.ask("post", "/console/session", token=None, json={"user": "carla", "password": PASSWORD})
    page = {"token": None, "cookies": opened.cookies, "headers": {"X-Onggi-CSRF": opened.json()["csrf"]}}
    key = api.ask("post", "/account/access_keys", json={"name": "backups"}, **page).json()["access_key"]
    listed = api.ask("get", "/account/access_keys", **page).json()["access_keys"]
    assert "backups" in [found["name"] for found in listed]
    api.ask("delete", "/account/access_keys/{access_key}", into={"access_key": key}, **page)

    form = {"grant_type": "password", "username": "carla", "password": PASSWORD, "device": "old phone"}
    api.ask("post", "/oauth2/token", token=None, data=form)
    others = [found for found in api.ask("get", "/account/sessions").json()["sessions"] if found["device"] == "old phone"]
    api.ask("delete", "/account/sessions/{id}", into={"id": others[0]["id"]})

    other = sign_up(Path(os.environ["ONGGI_BIN"]), drive_server, "carla-2")
    api.ask("post", "/account/password", token=other.token, json={"old": PASSWORD, "new": "another password of these tests"})
    api.covers("account")


def test_buckets(api):
    opened = api.ask("post", "/console/session", token=None, json={"user": "carla", "password": PASSWORD})
    csrf = {"X-Onggi-CSRF": opened.json()["csrf"]}

    def ask(method, rest="/{bucket}", headers=None, **request):
        into = {"bucket": "of-carla"} | request.pop("into", {})
        page = {"token": None, "cookies": opened.cookies, "headers": csrf | (headers or {})}
        return api.ask(method, f"/account/buckets{rest}", into=into, **page, **request)

    ask("post", "", json={"name": "of-carla", "versioning": True})
    page = {"token": None, "cookies": opened.cookies, "headers": csrf}
    assert "of-carla" in [bucket["name"] for bucket in api.ask("get", "/account/usage", **page).json()["buckets"]]
    assert api.ask("post", "/account/encoding", data="氏名,請求金額".encode("cp932"), **page).json() == {"encoding": "Shift_JIS"}
    assert "<UserName>app<" in api.ask("post", "/account/iam", data={"Action": "CreateUser", "UserName": "app"}, **page).text
    assert "of-carla" in [bucket["name"] for bucket in ask("get", "").json()["buckets"]]
    assert ask("get", "/{bucket}/settings/{setting}", into={"setting": "lifecycle"}).status_code == 404
    tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"
    ask("put", "/{bucket}/settings/{setting}", into={"setting": "tagging"}, data=tags)
    assert "<Key>a</Key>" in ask("get", "/{bucket}/settings/{setting}", into={"setting": "tagging"}).text
    ask("delete", "/{bucket}/settings/{setting}", into={"setting": "tagging"})

    assert ask("post", "/{bucket}/upload", params={"key": "a/b.txt"}, data=b"text").json() == {"key": "a/b.txt"}
    begin = {"params": {"uploadType": "resumable", "key": "c.bin"}, "headers": {"X-Upload-Content-Length": "3"}}
    for ends_well in [False, True]:
        location = urlsplit(ask("post", "/{bucket}/upload", **begin).headers["Location"])
        session = {"into": {"upload": location.path.rsplit("/", 1)[1]}, "params": dict(parse_qsl(location.query))}
        if ends_well:
            ask("put", "/{bucket}/upload/{upload}", headers={"Content-Range": "bytes 0-2/3"}, data=b"abc", **session)
        else:
            asked = ask("put", "/{bucket}/upload/{upload}", headers={"Content-Range": "bytes */3"}, **session)
            assert asked.status_code == 308
            ask("delete", "/{bucket}/upload/{upload}", **session)

    assert all(ask("get", "/{bucket}/rights", params={"folder": "a/"}).json().values())
    assert ask("post", "/{bucket}/list", json={"prefix": ""}).json()["folders"] == ["a/"]
    part = ask("get", "/{bucket}/object", params={"key": "a/b.txt"}, headers={"Range": "bytes=1-2"})
    assert part.status_code == 206 and part.content == b"ex"
    assert ask("post", "/{bucket}/link", json={"key": "a/b.txt", "seconds": 60}).json()["url"]
    assert ask("post", "/{bucket}/delete", json={"objects": [{"key": "a/b.txt"}]}).json()["results"][0]["mark"]
    ask("post", "/{bucket}/restore", json={"key": "a/b.txt"})
    assert len(ask("post", "/{bucket}/versions", json={"key": "a/b.txt"}).json()["versions"]) == 1
    ask("delete", params={"with_objects": "true"})
    api.covers("buckets")


def session_of(begun):
    return urlsplit(begun.headers["Location"]).path.rsplit("/", 1)[1]


def test_uploads(drive):
    upload, session = "/files/upload", "/files/upload/{session}"
    stored = drive.ask("post", upload, params={"uploadType": "media", "path": "/up/a.txt"}, data=b"a").json()
    assert stored["path"] == "/up/a.txt" and stored["size"] == 1
    refused = drive.ask("post", upload, params={"uploadType": "media", "path": "/up/a.txt"}, data=b"b")
    assert refused.status_code == 409 and refused.json()["error"]["what"] == "file"
    stale = {"path": "/up/a.txt", "mode": "update", "rev": "1"}
    assert "head_rev" in drive.ask("post", upload, params=stale, data=b"b").json()["error"]

    begin = {"path": "/up/b.bin", "mode": "add", "client_modified": "2026-11-22T20:00:00Z"}
    begun = drive.ask("post", upload, params={"uploadType": "resumable"}, json=begin)
    into = {"session": session_of(begun)}
    data = payload(MIB)
    first = drive.ask("put", session, into=into, headers={"Content-Range": f"bytes 0-99/{MIB}"}, data=data[:100])
    assert first.status_code == 308 and first.headers["Range"] == "bytes=0-99"
    assert drive.ask("get", session, into=into).json()["received"] == 100
    gap = drive.ask("put", session, into=into, headers={"Content-Range": f"bytes 200-299/{MIB}"}, data=data[200:300])
    assert gap.json()["error"]["expected_offset"] == 100
    last = drive.ask("put", session, into=into, headers={"Content-Range": f"bytes 100-{MIB - 1}/{MIB}"}, data=data[100:])
    assert last.json()["size"] == MIB
    assert drive.ask("get", session, into=into).json()["entry"]["path"] == "/up/b.bin"
    stored = {"path": "/up/b.bin", "rev": last.json()["rev"]}
    begun = drive.ask("post", upload, params={"uploadType": "resumable"}, json=begin | {"path": "/up/copy.bin"})
    into = {"session": session_of(begun)}
    copied = drive.ask("post", session + "/copy", into=into, json=stored | {"first": 100, "bytes": 50, "at": 0})
    assert copied.status_code == 308 and copied.headers["Range"] == "bytes=0-49"
    behind = drive.ask("post", session + "/copy", into=into, json=stored | {"first": MIB, "bytes": 1, "at": 50})
    assert behind.status_code == 416
    given_up = drive.ask("post", upload, params={"uploadType": "resumable"}, json=begin)
    drive.ask("delete", session, into={"session": session_of(given_up)})

    parts = "/files/upload/presigned/{upload}"
    begin = {"path": "/up/c.bin", "size": 6 * MIB, "part_size": 5 * MIB}
    begun = drive.ask("post", upload, params={"uploadType": "presigned"}, json=begin).json()
    into = {"upload": begun["upload"]}
    number, address = begun["missing"][0]["number"], begun["missing"][0]["url"]
    requests.put(address, data=payload(5 * MIB), verify=str(drive.user.ca_file), timeout=60).raise_for_status()
    state = drive.ask("get", parts + "/parts", into=into).json()
    assert [part["number"] for part in state["stored"]] == [number]
    address = state["missing"][0]["url"]
    requests.put(address, data=payload(MIB), verify=str(drive.user.ca_file), timeout=60).raise_for_status()
    assert drive.ask("post", parts + "/complete", into=into).json()["size"] == 6 * MIB
    given_up = drive.ask("post", upload, params={"uploadType": "presigned"}, json=begin | {"path": "/up/d.bin"}).json()
    drive.ask("delete", parts, into={"upload": given_up["upload"]})
    drive.covers("uploads")


# A PNG of one pixel.
DOT = base64.b64decode("iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mP8z8BQDwAEhQGAhKmMIQAAAABJRU5ErkJggg==")


def store(drive, path, data=b"text", **said):
    return drive.ask("post", "/files/upload", params={"path": path} | said, data=data).json()


def test_entries(drive):
    stored = store(drive, "/entries/a.txt")
    drive.ask("post", "/files/create_folder", json={"path": "/entries/folder", "autorename": True})
    drive.ask("post", "/files/create_folder", json={"path": "/entries/a:b"})
    assert drive.ask("post", "/files/metadata", json={"id": stored["id"]}).json()["type"] == "file"
    assert drive.ask("post", "/files/metadata", json={"path": "/entries"}).json()["type"] == "folder"
    assert drive.ask("post", "/files/metadata", json={"path": "/nowhere"}).status_code == 404
    assert drive.ask("post", "/files/check", json={"id": stored["id"]}).json() == {"intact": True}
    drive.ask("post", "/files/copy", json={"from": "/entries/a.txt", "to": "/entries/b.txt", "rev": stored["rev"]})
    assert drive.ask("post", "/files/list_copies").json() == {"copies": []}
    drive.ask("post", "/files/move", json={"from": "/entries/b.txt", "to": "/entries/folder/b.txt"})
    drive.ask("get", "/files/download", params={"path": "/entries/a.txt", "inline": "1"})
    part = drive.ask("post", "/files/download", json={"path": "/entries/a.txt"}, headers={"Range": "bytes=1-2"})
    assert part.status_code == 206 and part.content == b"ex"
    entry = {"schema": {"$ref": "#/components/schemas/EntryJson"}}
    drive.check(entry, json.loads(part.headers["Onggi-Entry"]), "the header Onggi-Entry")
    assert drive.ask("get", "/files/download", params={"path": "/entries/a.txt"}, headers={"Range": "bytes=9-"}).status_code == 416
    drive.ask("post", "/files/download_zip", json={"path": "/entries"})
    drive.ask("get", "/files/download_zip", params={"id": drive.ask("post", "/files/metadata", json={"path": "/entries"}).json()["id"]})
    assert drive.ask("post", "/files/download_zip", json={"path": "/entries/a.txt"}).status_code == 409
    store(drive, "/entries/dot.png", DOT)
    assert drive.ask("get", "/files/thumbnail", params={"path": "/entries/dot.png", "size": "large"}).status_code == 200
    assert drive.ask("get", "/files/thumbnail", params={"path": "/entries/a.txt"}).status_code == 409
    assert drive.ask("get", "/files/text", params={"path": "/entries/dot.png"}).json()["format"] == "binary"
    drive.ask("post", "/files/star", json={"id": stored["id"], "starred": True})
    assert drive.ask("post", "/files/list_starred", json={}).json()["entries"][0]["id"] == stored["id"]
    drive.covers("entries")


def test_listing(drive):
    store(drive, "/listing/a.txt")
    page = drive.ask("post", "/files/list", json={"path": "/listing", "recursive": True, "limit": 10}).json()
    cursor = page["cursor"]
    assert not page["has_more"] and [entry["name"] for entry in page["entries"]] == ["a.txt"]
    assert drive.ask("post", "/files/list/latest_cursor", json={"path": "/listing"}).json()["cursor"]
    assert not drive.ask("post", "/files/wait", json={"cursor": cursor, "timeout": 1}).json()["changes"]
    drive.ask("post", "/files/delete", json={"path": "/listing/a.txt"})
    assert drive.ask("post", "/files/wait", json={"cursor": cursor, "timeout": 30}).json()["changes"]
    seen = {"version": page["timeline"]["version"], "stamp": page["timeline"]["stamp"]}
    assert drive.ask("post", "/files/check_timeline", json=seen).json()["continues"]
    assert not drive.ask("post", "/files/check_timeline", json=seen | {"stamp": "0"}).json()["continues"]
    told = drive.ask("get", "/files/events", params={"cursor": cursor}, stream=True)
    event = next(line for line in told.iter_lines() if line.startswith(b"data: "))
    told.close()
    assert json.loads(event.removeprefix(b"data: "))["cursor"]
    changes = drive.ask("post", "/files/list/continue", json={"cursor": cursor}).json()["entries"]
    assert "removed" in [entry["type"] for entry in changes]
    assert drive.ask("post", "/files/list/continue", json={"cursor": "x"}).status_code == 410
    store(drive, "/listing/quarterly report.txt")
    assert drive.ask("post", "/files/search", json={"query": "report", "path": "/listing"}).json()["entries"]
    deadline, asked = time.monotonic() + 120, {"query": "text", "path": "/listing"}
    while not drive.ask("post", "/files/search_contents", json=asked).json()["hits"]:
        assert time.monotonic() < deadline, "the file is not indexed"
        time.sleep(0.1)
    events = drive.ask("post", "/files/activity", json={"path": "/listing"}).json()["events"]
    assert [event["action"] for event in events] == ["added", "deleted"]
    assert drive.ask("post", "/files/recent", json={"limit": 5}).json()["items"][0]["root"] == drive.user.root
    drive.covers("listing")


def test_revisions(drive):
    old = store(drive, "/revisions/a.txt", b"old")
    store(drive, "/revisions/a.txt", b"new", mode="overwrite")
    marked = {"path": "/revisions/a.txt", "rev": old["rev"], "keep_forever": True, "label": "ü" * 200}
    assert drive.ask("post", "/files/update_revision", json=marked).json()["label"] == "ü" * 200
    too_long = json.dumps(marked | {"label": "ü" * 201})
    assert drive.ask("post", "/files/update_revision", data=too_long).status_code == 400
    drive.ask("post", "/files/restore", json={"path": "/revisions/a.txt", "rev": old["rev"]})
    found = drive.ask("post", "/files/list_revisions", json={"path": "/revisions/a.txt", "limit": 5}).json()
    assert [revision["reason"] for revision in found["entries"]] == ["restore", "upload", "upload"]
    removed = drive.ask("post", "/files/delete_revision", json={"path": "/revisions/a.txt", "rev": old["rev"]})
    assert removed.json()["revisions"] == 2
    revisions = [{"id": old["id"], "rev": rev} for rev in (removed.json()["rev"], old["rev"])]
    checked = drive.ask("post", "/files/check_revisions", json={"revisions": revisions})
    assert checked.json() == {"states": ["intact", "not_found"]}
    drive.covers("revisions")


def test_trash(drive):
    store(drive, "/trash/a.txt")
    deleted = drive.ask("post", "/files/delete", json={"path": "/trash"}).json()
    assert deleted["trashed"] in [item["trashed"] for item in drive.ask("post", "/files/list_trash", json={"limit": 5}).json()["items"]]
    drive.ask("post", "/files/undelete", json={"trashed": deleted["trashed"], "to": "/back"})
    deleted = drive.ask("post", "/files/delete", json={"path": "/back"}).json()
    rewound = drive.ask("post", "/files/rewind", json={"path": "/trash", "to": "2099-01-01T00:00:00Z", "preview": True})
    assert rewound.status_code == 404
    rewound = drive.ask("post", "/files/rewind", json={"to": "2099-01-01T00:00:00Z", "preview": True}).json()
    assert rewound == {"restored": 0, "moved": 0, "removed": 0, "reset": 0, "lost": 0, "cursor": None}
    for operation in ["allow", "undo"]:
        assert drive.ask("post", f"/files/mass_delete/{operation}", json={"device": "none is held"}).status_code == 404
    too_far = drive.ask("post", "/files/rewind", json={"to": "2000-01-01T00:00:00Z"})
    assert too_far.status_code == 409 and "earliest" in too_far.json()["error"]
    drive.ask("post", "/files/purge", json={"trashed": deleted["trashed"]})
    drive.ask("post", "/files/purge", json={"all": True})
    held = held_device(drive)
    assert drive.ask("post", "/files/mass_delete/undo", json={"device": held}).json()["entries"] > 1000
    held = held_device(drive)
    drive.ask("post", "/files/mass_delete/allow", json={"device": held})
    drive.ask("post", "/files/delete", json={"path": "/mass"})
    drive.covers("trash")


def held_device(drive):
    """Deletes folders of 51 entries each until the drive holds back the deletes, and returns the device."""
    for number in range(50):
        drive.ask("post", "/files/create_folder", json={"path": f"/mass/0/{number}"})
    for number in range(1, 30):
        drive.ask("post", "/files/copy", json={"from": "/mass/0", "to": f"/mass/{number}"})
    answers = (drive.ask("post", "/files/delete", json={"path": f"/mass/{number}"}) for number in range(30))
    refused = next(answer for answer in answers if answer.status_code != 200)
    assert refused.status_code == 409 and refused.json()["error"]["code"] == "mass_delete_held"
    return drive.ask("get", "/account").json()["held"][0]["device"]


def test_links(drive):
    store(drive, "/links/a.txt")
    asked = {"path": "/links", "role": "edit", "expires": "2099-01-01T00:00:00Z", "max_downloads": 3}
    made = drive.ask("post", "/links/create", json=asked).json()
    changed = drive.ask("post", "/links/update", json={"id": made["id"], "expires": None, "password": "open sesame"}).json()
    assert changed["has_password"] and changed["expires"] is None
    listed = drive.ask("post", "/links/list", json={"path": "/links", "limit": 10}).json()["links"]
    assert [link["id"] for link in listed] == [made["id"]]
    drive.ask("post", "/links/revoke", json={"id": made["id"]})
    drive.covers("links")


def test_members(drive, document, drive_server):
    emil = f"emil-{drive.user.name}"
    other = Contract(document, sign_up(Path(os.environ["ONGGI_BIN"]), drive_server, emil))
    store(drive, "/members/a.txt")
    assert drive.ask("post", "/members/suggest", json={"query": emil[:-1]}).json()["users"] == [emil]
    for path in ["/members", "/members/a.txt"]:
        drive.ask("post", "/members/set", json={"path": path, "user": emil})
    for command in (["create", f"{emil} and friends"], ["add", f"{emil} and friends", emil]):
        administer(Path(os.environ["ONGGI_BIN"]), drive_server, "team", *command)
    with_team = {"path": "/members/a.txt", "team": f"{emil} and friends"}
    drive.ask("post", "/members/set_team", json=with_team | {"role": "editor"})
    assert drive.ask("post", "/members/list", json={"path": "/members/a.txt"}).json()["members"]
    assert drive.ask("post", "/members/count", json={"paths": ["/members"]}).json()["counts"] == [1]
    shared = other.ask("post", "/shared/list").json()
    assert [shared["folders"][0]["name"], shared["files"][0]["entry"]["name"]] == ["members", "a.txt"]
    drive.ask("post", "/members/remove_team", json=with_team)
    other.ask("post", "/shared/leave", json={"root": shared["files"][0]["root"]})
    drive.ask("post", "/members/remove", json={"path": "/members", "user": emil})
    root = with_space(Path(os.environ["ONGGI_BIN"]), drive_server, other.user, f"of-{emil}").root
    other.ask("post", "/shared/rename", params={"root": root}, json={"title": f"{emil}'s Space"})
    other.ask("post", "/files/star", params={"root": root}, json={"path": "", "starred": True})
    assert other.ask("post", "/shared/starred", json={}).json()["items"][0]["place"] == f"{emil}'s Space"
    drive.done |= other.done
    drive.covers("members")


def test_shared(drive):
    store(drive, "/shared/dot.png", DOT)
    store(drive, "/shared/folder/a.txt")
    made = drive.ask("post", "/links/create", json={"path": "/shared", "role": "edit", "password": "open sesame"}).json()
    visitor = {"token": None, "into": {"token": made["url"].rsplit("/", 1)[1]}}
    assert drive.ask("post", "/s/{token}/list", json={}, **visitor).status_code == 401
    assert drive.ask("post", "/s/{token}/unlock", json={"password": "x"}, **visitor).status_code == 403
    visitor["cookies"] = drive.ask("post", "/s/{token}/unlock", json={"password": "open sesame"}, **visitor).cookies
    drive.ask("post", "/s/{token}/list", json={}, **visitor)
    drive.ask("post", "/s/{token}/list", json={"path": "/folder"}, **visitor)
    drive.ask("get", "/s/{token}/download", params={"path": "/folder/a.txt"}, **visitor)
    drive.ask("get", "/s/{token}/thumbnail", params={"path": "/dot.png"}, **visitor)
    assert drive.ask("post", "/s/{token}/encoding", data="Größe".encode("latin-1"), **visitor).json() == {"encoding": "windows-1252"}
    drive.ask("get", "/s/{token}/download_zip", params={"path": "/folder"}, **visitor)
    drive.ask("post", "/s/{token}/upload", params={"path": "/b.txt"}, data=b"b", **visitor)
    begin = {"uploadType": "resumable", "path": "/big.bin"}
    for ends_well in [True, False]:
        begun = drive.ask("post", "/s/{token}/upload", params=begin, headers={"X-Upload-Content-Length": "6"}, **visitor)
        session = visitor | {"into": visitor["into"] | {"session": session_of(begun)}}
        first = drive.ask("put", "/s/{token}/upload/{session}", headers={"Content-Range": "bytes 0-2/6"}, data=b"abc", **session)
        assert first.status_code == 308 and first.headers["Range"] == "bytes=0-2"
        if ends_well:
            last = drive.ask("put", "/s/{token}/upload/{session}", headers={"Content-Range": "bytes 3-5/6"}, data=b"def", **session)
            assert last.json()["size"] == 6
        else:
            drive.ask("delete", "/s/{token}/upload/{session}", **session)

    drop = drive.ask("post", "/links/create", json={"path": "/shared", "role": "drop"}).json()
    visitor = {"token": None, "into": {"token": drop["url"].rsplit("/", 1)[1]}}
    assert drive.ask("post", "/s/{token}/list", json={}, **visitor).json()["entry"]["type"] == "folder"
    assert drive.ask("post", "/s/{token}/upload", params={"path": "/c.txt"}, data=b"c", **visitor).json() == {}
    drive.covers("shared")
