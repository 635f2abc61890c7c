"""What is particular to team spaces in Dropbox's and Google's APIs: finding them, roles, and IDs of several drives.

The other tests of these APIs run in a space too (test_drive_dropbox.py, test_drive_google.py).
"""

import itertools
from types import SimpleNamespace

import pytest
import requests
from googleapiclient.errors import HttpError

from drive_pair import Drive
from drive_user import administer, s3_of, sign_up, with_space
from test_drive_google import FOLDER, client_of, follow, read, text
from test_named_keys import BINARY

numbers = itertools.count()


@pytest.fixture(scope="module")
def people(drive_server):
    return {role: sign_up(BINARY, drive_server, f"api-{role}") for role in ("manager", "editor", "viewer", "stranger")}


@pytest.fixture
def space(drive_server, people):
    """A new space with a file of two revisions. The editor is a member through a team."""
    name = f"api-space-{next(numbers)}"
    manager = with_space(BINARY, drive_server, people["manager"], name)

    def admin(*command):
        administer(BINARY, drive_server, *command)

    admin("team", "create", name)
    admin("team", "add", name, "api-editor")
    admin("space", "add", name, name, "--team", "--role", "editor")
    admin("space", "add", name, "api-viewer", "--role", "viewer")
    drive = Drive(manager)
    for data in (b"old", b"new"):
        drive.put("/f/a.txt", data)
    yield SimpleNamespace(name=name, drive=drive, admin=admin, namespace=manager.root.split("-")[0], id=f"id:{manager.root}")
    admin("space", "delete", name, "--with-files")


@pytest.fixture
def dropbox(dropbox_sdk, people, monkeypatch):
    """Returns a function that gives the client of a role, in a namespace or without one."""
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(people["manager"].ca_file))

    def client(role, namespace=None):
        own = dropbox_sdk.Dropbox(oauth2_access_token=people[role].token)
        return own.with_path_root(dropbox_sdk.common.PathRoot.namespace_id(namespace)) if namespace else own

    return client


@pytest.fixture
def refusal(dropbox_sdk):
    def error_of(call, *arguments):
        with pytest.raises(dropbox_sdk.exceptions.DropboxException) as refused:
            call(*arguments)
        return refused.value.error

    return error_of


def status_of(request) -> int:
    with pytest.raises(HttpError) as refused:
        request.execute()
    return refused.value.status_code


def test_members_find_their_spaces(space, people, dropbox, drive_server):
    space.admin("space", "rename", space.name, "Sales Team of the APIs")
    Drive(people["manager"]).put("/folder/a.txt", b"")
    Drive(people["manager"]).session.post(f"{drive_server.web}/members/set", json={"path": "/folder", "user": "api-stranger"}).raise_for_status()
    for role, access in [("manager", "is_owner"), ("editor", "is_editor"), ("viewer", "is_viewer")]:
        (folder,) = dropbox(role).sharing_list_folders().entries
        assert (folder.name, folder.shared_folder_id, getattr(folder.access_type, access)()) == ("Sales Team of the APIs", space.namespace, True)
        drives = client_of(people[role]).drives()
        (drive,) = drives.list().execute()["drives"]
        assert (drive["name"], drive["id"], drive["capabilities"]["canEdit"]) == (folder.name, space.id, role != "viewer")
        assert drives.get(driveId=space.id).execute() == drive
    assert dropbox("stranger").sharing_list_folders().entries == client_of(people["stranger"]).drives().list().execute()["drives"] == []

    with_space(BINARY, drive_server, people["manager"], "api-second")
    first = dropbox("manager").sharing_list_folders(limit=1)
    second = dropbox("manager").sharing_list_folders_continue(first.cursor)
    assert ([folder.name for folder in first.entries + second.entries], second.cursor) == (["Sales Team of the APIs", "api-second"], None)
    drives = client_of(people["manager"]).drives()
    request = drives.list(pageSize=1)
    last = drives.list_next(request, request.execute()).execute()
    assert ([drive["name"] for drive in last["drives"]], last.get("nextPageToken")) == (["api-second"], None)
    space.admin("space", "delete", "api-second", "--with-files")


def test_roles_in_dropboxs_api(space, dropbox, refusal, drive_server):
    viewer, editor = (dropbox(role, space.namespace) for role in ("viewer", "editor"))
    # A file from S3 gets its content hash when it is first asked for, here by somebody who may not write.
    s3_of(BINARY, drive_server, "api-manager").put_object(Bucket=f"{space.name}--drive", Key="s3.txt", Body=b"s3")
    assert viewer.files_get_metadata("/s3.txt").content_hash
    assert viewer.files_download("/f/a.txt")[1].content == b"new"
    old, before = editor.files_list_revisions("/f/a.txt").entries[1].rev, space.drive.tree()
    write_errors = [
        refusal(viewer.files_upload, b"x", "/b.txt").get_path().reason,
        refusal(viewer.files_create_folder_v2, "/g").get_path(),
        refusal(viewer.files_delete_v2, "/f").get_path_write(),
        refusal(viewer.files_move_v2, "/f", "/g").get_to(),
        refusal(viewer.files_copy_v2, "/f", "/g").get_to(),
        refusal(viewer.files_restore, "/f/a.txt", old).get_path_write(),
        refusal(editor.files_permanently_delete, "/f").get_path_write(),
    ]
    assert all(error.is_no_write_permission() for error in write_errors)
    assert refusal(editor.sharing_create_shared_link_with_settings, "/f").is_access_denied()
    assert refusal(editor.sharing_list_shared_links).is_permission_denied()
    assert space.drive.tree() == before

    editor.files_upload(b"by the editor", "/b.txt")
    assert space.drive.call("list_revisions", path="/b.txt")["entries"][0]["author"] == "api-editor"
    editor.files_delete_v2("/b.txt")
    assert editor.files_get_metadata("/b.txt", include_deleted=True).name == "b.txt"
    assert refusal(lambda: viewer.files_get_metadata("/b.txt", include_deleted=True)).get_path().is_not_found()
    for namespace in (space.namespace, "1234567"):
        assert refusal(dropbox("stranger", namespace).files_list_folder, "").is_no_permission()


def test_a_former_member_gets_nothing_from_a_cursor_or_a_temporary_link(space, people, dropbox, refusal):
    viewer = dropbox("viewer", space.namespace)
    cursor, link = viewer.files_list_folder("", recursive=True).cursor, viewer.files_get_temporary_link("/f/a.txt").link
    space.drive.put("/b.txt", b"")
    assert viewer.files_list_folder_longpoll(cursor).changes and requests.get(link, timeout=60).content == b"new"
    assert refusal(dropbox("viewer").files_list_folder_continue, cursor).is_reset(), "it is not a cursor of the own drive"
    space.admin("space", "remove", space.name, "api-viewer")
    assert refusal(viewer.files_list_folder_longpoll, cursor).is_reset()
    assert refusal(viewer.files_list_folder_continue, cursor).is_no_permission()
    assert requests.get(link, timeout=60).status_code == 404


def test_an_id_names_nothing_in_another_drive(space, drive_server, dropbox, people, refusal):
    """Both drives number their entries alike."""
    people["twin"] = sign_up(BINARY, drive_server, "api-twin")
    space.admin("space", "add", space.name, "api-twin", "--role", "editor")
    own = Drive(people["twin"])
    assert own.put("/f/a.txt", b"own")["id"] == space.drive.call("metadata", path="/f/a.txt")["id"]
    at_home, in_space = dropbox("twin"), dropbox("twin", space.namespace)
    own_id, space_id = (client.files_get_metadata("/f/a.txt").id for client in (at_home, in_space))
    for client, other in [(at_home, space_id), (in_space, own_id)]:
        assert refusal(client.files_delete_v2, other).get_path_lookup().is_not_found()
    files = client_of(people["twin"]).files()
    assert [read(files.get_media(fileId=id)) for id in (own_id, space_id)] == [b"own", b"new"]
    assert status_of(files.update(fileId=own_id, addParents=space.id)) == status_of(files.update(fileId=space_id, addParents="root")) == 501
    assert list(own.tree()) == list(space.drive.tree()) == ["/f", "/f/a.txt"]

    listed = files.list(q=f"'{space.id}' in parents").execute()["files"]
    assert [(file["name"], file["driveId"], file["parents"]) for file in listed] == [("f", space.id, [space.id])]
    for order in ({}, {"orderBy": "name"}):
        for size in (1, 2, 3, 100):
            found, request = [], files.list(corpora="allDrives", includeItemsFromAllDrives=True, pageSize=size, **order)
            while request is not None:
                page = request.execute()
                assert len(page["files"]) <= size
                found += [(file.get("driveId", ""), file["path"]) for file in page["files"]]
                request = files.list_next(request, page)
            assert sorted(found) == [(drive, path) for drive in ("", space.id) for path in ("/f", "/f/a.txt")]
    assert [file["id"] for file in files.list(q="name = 'a.txt'").execute()["files"]] == [own_id]
    assert status_of(files.list(q="'root' in parents", corpora="drive", driveId=space.id)) == 404
    assert status_of(files.list(corpora="drive")) == 400


def test_roles_in_googles_api(space, people):
    viewer, editor, stranger = (client_of(people[role]) for role in ("viewer", "editor", "stranger"))
    (file,) = viewer.files().list(q="name = 'a.txt'", corpora="drive", driveId=space.id).execute()["files"]
    id, before = file["id"], space.drive.tree()
    old = editor.revisions().list(fileId=id).execute()["revisions"][1]["id"]
    assert viewer.files().get(fileId=id).execute()["path"] == "/f/a.txt" and read(viewer.files().get_media(fileId=id)) == b"new"

    def needs_an_editor(client):
        files, parents = client.files(), [space.id]
        return [
            files.create(body={"name": "g", "mimeType": FOLDER, "parents": parents}),
            files.create(body={"name": "b.txt", "parents": parents}, media_body=text("b")),
            files.create(body={"name": "b.txt", "parents": parents}, media_body=text("b", in_pieces=True)),
            files.update(fileId=id, media_body=text("b")),
            files.update(fileId=id, body={"name": "b.txt"}),
            files.update(fileId=id, body={"trashed": False}),
            files.delete(fileId=id),
            files.list(q="trashed = true", driveId=space.id),
            client.revisions().list(fileId=id),
            client.revisions().get_media(fileId=id, revisionId=old),
        ]

    assert {status_of(request) for request in needs_an_editor(viewer)} == {403}
    assert status_of(editor.revisions().update(fileId=id, revisionId=old, body={"keepForever": True})) == 403
    reads = [stranger.files().get(fileId=id), stranger.drives().get(driveId=space.id), stranger.changes().getStartPageToken(driveId=space.id)]
    assert {status_of(request) for request in needs_an_editor(stranger) + reads} == {404}
    assert space.drive.tree() == before
    assert client_of(people["manager"]).revisions().update(fileId=id, revisionId=old, body={"keepForever": True}).execute()["keepForever"]

    editor.files().update(fileId=id, media_body=text("by the editor", in_pieces=True)).execute()
    assert space.drive.call("list_revisions", path="/f/a.txt")["entries"][0]["author"] == "api-editor"

    token = viewer.changes().getStartPageToken(driveId=space.id).execute()["startPageToken"]
    editor.files().delete(fileId=id).execute()
    of_viewer, of_editor = (follow(client, token, driveId=space.id)[0][id] for client in (viewer, editor))
    assert (of_viewer["removed"], "file" in of_viewer, of_editor["file"]["trashed"]) == (True, False, True), "a viewer sees no trash"
    for client, trash in [(viewer, []), (editor, [id])]:
        assert [file["id"] for file in client.files().list(q="trashed = true", corpora="allDrives").execute()["files"]] == trash
    assert status_of(viewer.changes().list(pageToken=token)) == 410
    assert editor.files().update(fileId=id, body={"trashed": False}).execute()["path"] == "/f/a.txt"
