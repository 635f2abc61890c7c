"""Google's unmodified clients with the drive: resumable media on /files/upload, and the Drive v3 client with our
discovery document.
"""

import functools
import io
import os
import time
from pathlib import Path

import httplib2
import pytest
import requests
from google.oauth2.credentials import Credentials
from google.resumable_media.requests import (
    ChunkedDownload,
    MultipartUpload,
    ResumableUpload,
    SimpleUpload,
)
from google_auth_httplib2 import AuthorizedHttp
from googleapiclient.discovery import build_from_document
from googleapiclient.errors import HttpError
from googleapiclient.http import MediaIoBaseDownload, MediaIoBaseUpload

from drive_user import sign_up_in

CHUNK = 256 * 1024
FOLDER = "application/vnd.google-apps.folder"


@pytest.fixture(scope="module")
def user(drive_server, in_a_space):
    return sign_up_in(in_a_space, Path(os.environ["ONGGI_BIN"]), drive_server, "gina")


@pytest.fixture
def session(user, monkeypatch):
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(user.ca_file))
    session = requests.Session()
    session.headers.update(user.headers)
    return session


def client_of(user):
    http = httplib2.Http(ca_certs=str(user.ca_file))
    # As googleapiclient.http.build_http does: 308 is an answer of resumable uploads, not a redirect.
    http.redirect_codes = http.redirect_codes - {308}
    _, document = http.request(f"{user.url}/discovery/v1/apis/drive/v3/rest")
    return build_from_document(document.decode(), http=AuthorizedHttp(Credentials(user.token), http=http))


@pytest.fixture
def drive(user):
    """In a space, the client names the shared drive wherever no file's ID does."""
    client = client_of(user)
    if not user.space:
        return client
    (space,) = client.drives().list().execute()["drives"]
    files, changes = client.files(), client.changes()
    create, shared = files.create, {"driveId": space["id"], "supportsAllDrives": True}
    files.create = lambda body, **more: create(body={"parents": [space["id"]]} | body, supportsAllDrives=True, **more)
    files.list = functools.partial(files.list, corpora="drive", includeItemsFromAllDrives=True, **shared)
    changes.list = functools.partial(changes.list, includeItemsFromAllDrives=True, **shared)
    changes.getStartPageToken = functools.partial(changes.getStartPageToken, **shared)
    client.files, client.changes = lambda: files, lambda: changes
    return client


def resumable(user, session, stream, path, checksum=None, **more):
    upload = ResumableUpload(user.address("/files/upload?uploadType=resumable"), CHUNK, checksum=checksum)
    upload.initiate(session, stream, {"path": path}, "application/x-test", **more)
    while not upload.finished:
        answer = upload.transmit_next_chunk(session)
    return answer.json()


@pytest.mark.parametrize("checksum", ["md5", "crc32c", None])
def test_resumable_media_compares_what_was_stored(user, session, checksum):
    data = os.urandom(1_000_000)
    made = resumable(user, session, io.BytesIO(data), f"/media/{checksum}.bin", checksum)
    assert (made["size"], made["mimeType"]) == (len(data), "application/x-test")
    stored = io.BytesIO()
    download = ChunkedDownload(user.address(f"/files/download?path={made['path']}"), 300_000, stored)
    while not download.finished:
        download.consume_next_chunk(session)
    assert stored.getvalue() == data


@pytest.mark.parametrize("size", [0, 1, CHUNK, 2 * CHUNK, 2 * CHUNK + 1])
def test_a_stream_whose_length_nobody_knows(user, session, size):
    data = os.urandom(size)
    made = resumable(user, session, io.BytesIO(data), f"/streams/{size}.bin", stream_final=False)
    assert made["size"] == size


def test_in_one_request(user, session):
    upload = MultipartUpload(user.address("/files/upload?uploadType=multipart"))
    made = upload.transmit(session, b"two parts", {"path": "/one/multipart.txt"}, "text/plain").json()
    assert (made["path"], made["size"]) == ("/one/multipart.txt", 9)
    upload = SimpleUpload(user.address("/files/upload?uploadType=media&path=/one/simple.txt"))
    assert upload.transmit(session, b"simple", "text/plain").json()["path"] == "/one/simple.txt"


@pytest.mark.parametrize("in_pieces", [False, True])
def test_the_drive_client_uploads_and_reads_revisions(drive, in_pieces):
    folder = drive.files().create(body={"name": f"Folder {in_pieces}", "mimeType": FOLDER}).execute()
    data = os.urandom(1_000_000)
    media = MediaIoBaseUpload(io.BytesIO(data), "application/octet-stream", chunksize=CHUNK, resumable=in_pieces)
    made = drive.files().create(body={"name": "a.bin", "parents": [folder["id"]]}, media_body=media).execute()
    assert (made["path"], made["size"]) == (f"/Folder {in_pieces}/a.bin", str(len(data)))
    media = MediaIoBaseUpload(io.BytesIO(b"second"), "text/plain", resumable=in_pieces)
    updated = drive.files().update(fileId=made["id"], media_body=media).execute()
    assert (updated["id"], updated["size"]) == (made["id"], "6")

    revisions = drive.revisions().list(fileId=made["id"]).execute()["revisions"]
    assert [revision["id"] for revision in revisions] == [updated["headRevisionId"], made["headRevisionId"]]
    old = drive.revisions().get_media(fileId=made["id"], revisionId=made["headRevisionId"])
    assert read(old) == data
    assert read(drive.files().get_media(fileId=made["id"])) == b"second"


@pytest.mark.parametrize("in_pieces", [False, True])
def test_new_contents_and_a_new_name_are_one_update(drive, in_pieces):
    folder = drive.files().create(body={"name": f"Renamed {in_pieces}", "mimeType": FOLDER}).execute()
    made = {}
    for name in ["a.txt", "b.txt"]:
        body = {"name": name, "parents": [folder["id"]]}
        made[name] = drive.files().create(body=body, media_body=text(name, in_pieces)).execute()["id"]
    # If another file has the name, that file keeps it and the updated one gets a number.
    for name, expected in [("b.txt", "b (1).txt"), ("c.txt", "c.txt")]:
        request = drive.files().update(fileId=made["a.txt"], body={"name": name}, media_body=text("new", in_pieces))
        updated = request.execute()
        assert (updated["id"], updated["name"]) == (made["a.txt"], expected)
    assert read(drive.files().get_media(fileId=made["a.txt"])) == b"new"
    assert read(drive.files().get_media(fileId=made["b.txt"])) == b"b.txt"
    listed = drive.files().list(q=f"'{folder['id']}' in parents").execute()["files"]
    assert [file["name"] for file in listed] == ["b.txt", "c.txt"]


def test_a_file_that_is_moved_while_its_new_contents_come(drive, user, session):
    made = drive.files().create(body={"path": "/Moving/moving.txt"}, media_body=text("old")).execute()
    begin = f"{user.url}/upload/drive/v3/files/{made['id']}?uploadType=resumable"
    address = session.patch(begin, json={}, timeout=60).headers["Location"]
    drive.files().update(fileId=made["id"], body={"path": "/Moved/b.txt"}).execute()
    for _ in range(2):
        finished = session.put(address, data=b"new", timeout=60).json()
        assert (finished["id"], finished["path"]) == (made["id"], "/Moved/b.txt")
    assert read(drive.files().get_media(fileId=made["id"])) == b"new"
    assert drive.files().list(q="name = 'moving.txt'").execute()["files"] == []


def test_a_file_that_is_moved_while_new_contents_come_in_one_request(drive, user, session):
    made = drive.files().create(body={"path": "/Streamed/a.txt"}, media_body=text("old")).execute()
    other = []

    def contents():
        yield b"n"
        # After this time, the server has looked up the path of the file.
        time.sleep(1)
        drive.files().update(fileId=made["id"], body={"path": "/Streamed on/b.txt"}).execute()
        other.append(drive.files().create(body={"path": "/Streamed/a.txt"}, media_body=text("other")).execute()["id"])
        yield b"ew"

    address = f"{user.url}/upload/drive/v3/files/{made['id']}?uploadType=media"
    updated = session.patch(address, data=contents(), timeout=60).json()
    assert (updated["id"], updated["path"]) == (made["id"], "/Streamed on/b.txt")
    assert read(drive.files().get_media(fileId=made["id"])) == b"new"
    assert read(drive.files().get_media(fileId=other[0])) == b"other"


@pytest.mark.parametrize("is_taken", [False, True])
def test_a_file_that_is_deleted_while_its_new_contents_come(drive, user, session, is_taken):
    path = f"/Deleted {is_taken}/a.txt"
    made = drive.files().create(body={"path": path}, media_body=text("old")).execute()
    begin = f"{user.url}/upload/drive/v3/files/{made['id']}?uploadType=resumable"
    address = session.patch(begin, json={}, timeout=60).headers["Location"]
    drive.files().delete(fileId=made["id"]).execute()
    if is_taken:
        other = drive.files().create(body={"path": path, "mimeType": FOLDER}).execute()
    finished = session.put(address, data=b"new", timeout=60).json()
    assert read(drive.files().get_media(fileId=finished["id"])) == b"new"
    if is_taken:
        assert finished["name"] == "a (1).txt"
        assert drive.files().get(fileId=other["id"]).execute()["path"] == path
    else:
        assert (finished["id"], finished["path"]) == (made["id"], path)
        assert len(drive.revisions().list(fileId=made["id"]).execute()["revisions"]) == 2


def test_who_asks_again_for_the_end_does_not_undo_a_later_move(drive, user, session):
    made = drive.files().create(body={"path": "/Again/a.txt"}, media_body=text("old")).execute()
    begin = f"{user.url}/upload/drive/v3/files/{made['id']}?uploadType=resumable"
    address = session.patch(begin, json={"name": "b.txt"}, timeout=60).headers["Location"]
    assert session.put(address, data=b"new", timeout=60).json()["path"] == "/Again/b.txt"
    drive.files().update(fileId=made["id"], body={"name": "c.txt"}).execute()
    assert session.put(address, data=b"new", timeout=60).json()["path"] == "/Again/c.txt"


def test_the_drive_client_lists_renames_and_deletes(drive):
    folder = drive.files().create(body={"name": "Listed", "mimeType": FOLDER}).execute()
    names = [f"{number}.txt" for number in range(5)]
    for name in names:
        media = MediaIoBaseUpload(io.BytesIO(name.encode()), "text/plain")
        drive.files().create(body={"name": name, "parents": [folder["id"]]}, media_body=media).execute()
    found, request = [], drive.files().list(q=f"'{folder['id']}' in parents and trashed = false", pageSize=2)
    while request is not None:
        page = request.execute()
        found += page["files"]
        request = drive.files().list_next(request, page)
    assert [file["name"] for file in found] == names
    renamed = drive.files().update(fileId=found[0]["id"], body={"name": "renamed.txt"}).execute()
    assert renamed["path"] == "/Listed/renamed.txt"
    drive.files().delete(fileId=found[0]["id"]).execute()
    with pytest.raises(HttpError) as refused:
        drive.files().get(fileId=found[0]["id"]).execute()
    assert refused.value.status_code == 404


def test_the_drive_client_lists_the_trash_and_takes_out_of_it(drive):
    folder = drive.files().create(body={"name": "Thrown", "mimeType": FOLDER}).execute()
    made = []
    for number in range(3):
        body = {"name": f"thrown {number}.txt", "parents": [folder["id"]]}
        made.append(drive.files().create(body=body, media_body=text(str(number))).execute()["id"])
        drive.files().delete(fileId=made[-1]).execute()
    found, request = [], drive.files().list(q=f"'{folder['id']}' in parents and trashed = true", pageSize=2)
    while request is not None:
        page = request.execute()
        found += page["files"]
        request = drive.files().list_next(request, page)
    assert [file["id"] for file in found] == made[::-1]
    assert all(file["trashed"] and file["parents"] == [folder["id"]] for file in found)
    back = drive.files().update(fileId=made[0], body={"trashed": False}).execute()
    assert (back["path"], back["trashed"]) == ("/Thrown/thrown 0.txt", False)
    left = drive.files().list(q="name contains 'thrown' and trashed = true").execute()["files"]
    assert [file["id"] for file in left] == [made[2], made[1]]


def test_the_drive_client_follows_changes(drive, user, session):
    def folder(name, parent=None):
        body = {"name": name, "mimeType": FOLDER} | ({"parents": [parent]} if parent else {})
        return drive.files().create(body=body).execute()["id"]

    top = folder("Followed")
    moved, old = (drive.files().create(body={"name": n, "parents": [top]}).execute()["id"] for n in ["a.txt", "old.txt"])
    replaced = folder("Place", top)
    token = drive.changes().getStartPageToken().execute()["startPageToken"]
    assert follow(drive, token)[0] == {}

    made = drive.files().create(body={"name": "new.txt", "parents": [top]}, media_body=text("new")).execute()["id"]
    target = folder("Target", top)
    drive.files().update(fileId=moved, addParents=target, removeParents=top).execute()
    drive.files().delete(fileId=old).execute()
    # Another folder uses the same path for a while. The deletion of the first one must still be reported.
    drive.files().delete(fileId=replaced).execute()
    second = folder("Place", top)
    drive.files().delete(fileId=second).execute()
    changes, token = follow(drive, token, pageSize=2)
    assert changes.keys() == {made, target, moved, old, replaced, second}
    assert not any(change["removed"] for change in changes.values())
    assert {id for id, change in changes.items() if change["file"]["trashed"]} == {old, replaced, second}
    assert changes[moved]["file"]["parents"] == [target] and changes[made]["file"]["name"] == "new.txt"

    lost = drive.files().list(q="name = 'old.txt' and trashed = true").execute()["files"]
    assert [file["id"] for file in lost] == [old]
    trash = session.post(user.address("/files/list_trash"), json={}, timeout=60).json()["items"]
    number = next(item["trashed"] for item in trash if item["path"] == "/Followed/old.txt")
    session.post(user.address("/files/purge"), json={"trashed": number}, timeout=60).raise_for_status()
    assert follow(drive, token)[0] == {}, "what was in the trash is told once"
    drive.files().update(fileId=made, body={"name": "newer.txt"}).execute()
    assert [change["file"]["name"] for change in follow(drive, token)[0].values()] == ["newer.txt"]
    with pytest.raises(HttpError) as refused:
        drive.changes().list(pageToken="of nobody").execute()
    assert refused.value.status_code == 410


def test_queries_as_programs_write_them(drive):
    folder = drive.files().create(body={"name": "Asked", "mimeType": FOLDER}).execute()["id"]
    for name, kind in [("a.png", "image/png"), ("b.mp4", "video/mp4"), ("c.txt", "text/plain")]:
        drive.files().create(body={"name": name, "parents": [folder], "mimeType": kind}).execute()

    def found(query):
        listed = drive.files().list(q=f"'{folder}' in parents and {query}", spaces="drive", fields="files(id, name)")
        return [file["name"] for file in listed.execute()["files"]]

    assert found("(mimeType contains 'image/' or mimeType contains 'video/') and trashed = false") == ["a.png", "b.mp4"]
    assert found("not name contains 'c' and name != 'b.mp4'") == ["a.png"]
    assert found("modifiedTime > '2012-06-04T12:00:00'") == ["a.png", "b.mp4", "c.txt"]
    assert found("modifiedTime < '2012-06-04T12:00:00'") == []
    file = drive.files().list(q="name = 'a.png' and mimeType = 'image/png'").execute()["files"][0]
    assert drive.files().get(fileId=file["id"], fields="parents").execute()["parents"] == [folder]


def test_a_slash_in_a_name_makes_no_folder(drive):
    made = drive.files().create(body={"name": "Invoice.bin"}, media_body=text("1")).execute()
    requests = [
        drive.files().update(fileId=made["id"], body={"name": "Invoice 3/4.bin"}),
        drive.files().update(fileId=made["id"], body={"name": "Invoice 3/4.bin"}, media_body=text("2")),
        drive.files().create(body={"name": "Invoice 3/4.bin"}),
        drive.files().create(body={"name": "Invoice 3/4.bin"}, media_body=text("2", in_pieces=True)),
        drive.files().create(body={"name": "Invoices/", "mimeType": FOLDER}),
    ]
    for request in requests:
        with pytest.raises(HttpError) as refused:
            request.execute()
        assert (refused.value.status_code, refused.value.reason) == (422, "a name must not contain `/`")
    standing = drive.files().get(fileId=made["id"]).execute()
    assert (standing["path"], standing["headRevisionId"]) == ("/Invoice.bin", made["headRevisionId"])


def test_what_a_drive_cannot_keep_is_refused(drive):
    made = drive.files().create(body={"name": "kept.txt"}, media_body=text("kept")).execute()
    day = "2020-01-01T00:00:00.000Z"
    cannot = [{"description": "x"}, {"starred": True}, {"appProperties": {"a": "b"}}, {"id": made["id"]}, {"createdTime": day}]
    for body in cannot:
        for request in [drive.files().create(body=body), drive.files().update(fileId=made["id"], body=body)]:
            with pytest.raises(HttpError) as refused:
                request.execute()
            assert refused.value.status_code == 501, body
            assert next(iter(body)) in refused.value.reason
    with pytest.raises(HttpError):
        drive.files().update(fileId=made["id"], body={"modifiedTime": day}).execute()
    with pytest.raises(HttpError):
        drive.files().create(body={"name": "b", "trashed": True}).execute()
    same = {"modifiedTime": made["modifiedTime"], "mimeType": "text/plain", "starred": False, "properties": {}}
    assert drive.files().update(fileId=made["id"], body=same).execute()["headRevisionId"] == made["headRevisionId"]
    dated = drive.files().update(fileId=made["id"], body={"modifiedTime": day}, media_body=text("new")).execute()
    assert dated["modifiedTime"] == day
    thrown = drive.files().update(fileId=made["id"], body={"name": "thrown.txt", "trashed": True}).execute()
    assert (thrown["name"], thrown["trashed"]) == ("thrown.txt", True)


def test_files_in_the_order_that_is_asked_for(drive, user, session):
    folder = drive.files().create(body={"name": "Ordered", "mimeType": FOLDER}).execute()["id"]
    for day, name in enumerate(["b.txt", "c.txt", "a.txt"], start=1):
        body = {"name": name, "parents": [folder], "modifiedTime": f"2020-01-0{day}T00:00:00Z"}
        drive.files().create(body=body, media_body=text(name * day)).execute()
    drive.files().create(body={"name": "d", "parents": [folder], "mimeType": FOLDER}).execute()

    def listed(order):
        names, request = [], drive.files().list(q=f"'{folder}' in parents", orderBy=order, pageSize=3, spaces="drive")
        while request is not None:
            page = request.execute()
            names += [file["name"] for file in page["files"]]
            request = drive.files().list_next(request, page)
        return names

    assert listed("folder,modifiedTime") == ["d", "b.txt", "c.txt", "a.txt"]
    assert listed("folder,name desc") == ["d", "c.txt", "b.txt", "a.txt"]
    assert listed("quotaBytesUsed desc") == ["a.txt", "c.txt", "b.txt", "d"]
    # Sent without the client, which refuses parameters that our discovery document does not have.
    for more, status in [("orderBy=starred", 400), ("spaces=appDataFolder", 501), ("corpora=domain", 501), ("colour=red", 400)]:
        assert session.get(f"{user.url}/drive/v3/files?{more}", timeout=60).status_code == status, more


def test_what_is_not_there_is_said(user, session):
    for path in ["about?fields=user", "files/root/permissions", "teamdrives"]:
        answer = session.get(f"{user.url}/drive/v3/{path}", timeout=60)
        assert (answer.status_code, answer.json()["error"]["errors"][0]["reason"]) == (501, "notImplemented"), path


def test_a_query_that_is_too_long_for_an_address(drive):
    drive.files().create(body={"path": "/long.txt"}, media_body=text("long")).execute()
    listed = drive.files().list(q=" and ".join(["name = 'long.txt'"] * 200)).execute()
    assert [file["path"] for file in listed["files"]] == ["/long.txt"]


def test_an_empty_file_comes_and_goes(drive):
    media = MediaIoBaseUpload(io.BytesIO(b""), "text/plain", resumable=True)
    made = drive.files().create(body={"path": "/empty.txt"}, media_body=media).execute()
    assert made["size"] == "0"
    assert read(drive.files().get_media(fileId=made["id"])) == b""


def follow(drive, token: str, **options) -> tuple[dict, str]:
    """Returns the changes since a token, by file id, and the token for later changes."""
    changes, request = {}, drive.changes().list(pageToken=token, **options)
    while request is not None:
        page = request.execute()
        changes |= {change["fileId"]: change for change in page["changes"]}
        request = drive.changes().list_next(request, page)
    return changes, page["newStartPageToken"]


def text(body: str, in_pieces: bool = False) -> MediaIoBaseUpload:
    return MediaIoBaseUpload(io.BytesIO(body.encode()), "text/plain", resumable=in_pieces)


def read(request) -> bytes:
    stored = io.BytesIO()
    download, done = MediaIoBaseDownload(stored, request, chunksize=CHUNK), False
    while not done:
        _, done = download.next_chunk()
    return stored.getvalue()
