"""Team spaces: what each role may do at each door, that nobody becomes a space, and what stays when people leave."""

import json
import os
import re
import shutil
import subprocess
from dataclasses import replace
from urllib.parse import unquote

import pytest

from drive_user import PASSWORD, administer, s3_of
from server import Server
from test_drive_nextcloud import SyncClient
from test_drive_webdav import Dav, browser
from test_iam import code_of
from test_replication import wait_until
from test_single_sign_on import BINARY


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    server = Server.start(BINARY, tmp_path_factory.mktemp("spaces"), tls=True)
    yield server
    server.stop()


@pytest.fixture(scope="module")
def people(server):
    return [Dav(server, name) for name in ("mia", "ed", "vic", "eve")]


def admin(server, *command, **more):
    return json.loads(administer(BINARY, server, "--json", *command, **more))


def post(person, route, root=None, **asked):
    """With the token of a sign-in, because an app password is not sufficient for everything."""
    url, headers = person.server.web + route, person.user.headers
    return person.session.post(url, params={"root": root}, json=asked, headers=headers, auth=lambda request: request, timeout=60)


def found(server, people, name, *flags):
    """Returns the root of a space that mia manages, ed edits through a team, and vic views."""
    admin(server, "space", "create", name, *flags)
    admin(server, "team", "create", name)
    admin(server, "team", "add", name, "ed")
    for member in (["mia", "--role", "manager"], [name, "--team"], ["vic", "--role", "viewer"]):
        admin(server, "space", "add", name, *member)
    return next(one["root"] for one in post(people[0], "/shared/list").json()["folders"] if one["name"] == name and one["space"])


def at(space, path):
    return f"/Shared with me/{space}{path}"


def visit(person, link):
    """Returns the status that somebody without an account gets."""
    return browser(person.user).get(f"{link['url']}/download").status_code


def test_roles_in_the_drive(server, people):
    mia, ed, vic, eve = people
    root = found(server, people, "sales", "--quota", "1MiB")

    def statuses(route, **asked):
        return [post(person, route, root, **asked).status_code for person in (eve, vic, ed, mia)]

    assert [person.status("PUT", at("sales", "/a.txt"), b"one") for person in (ed, vic)] == [201, 403]
    assert ed.status("PUT", at("sales", "/big"), bytes((1 << 20) + 1)) == 507
    assert [vic.ask("GET", at("sales", "/a.txt")).content, eve.status("GET", at("sales", "/a.txt"))] == [b"one", 404]
    assert statuses("/files/list_trash") == [404, 403, 200, 200]
    post(ed, "/files/create_folder", root, path="/open").raise_for_status()
    for route, asked in [
        ("/links/create", {"path": "/a.txt"}),
        ("/links/list", {}),
        ("/members/list", {"path": ""}),
        ("/files/purge", {"all": True}),
        ("/members/set", {"path": "/open", "user": "eve"}),
        ("/members/remove", {"path": "/open", "user": "eve"}),
    ]:
        assert statuses(route, **asked) == [404, 403, 403, 200], route
    for route, asked in [
        ("/files/rewind", {"to": "2020-01-01T00:00:00Z", "preview": True}),
        ("/files/delete_revision", {"path": "/a.txt", "rev": "1"}),
        ("/files/mass_delete/allow", {"device": "laptop"}),
        ("/transfers/create", {"path": "/a.txt", "user": "eve"}),
    ]:
        assert statuses(route, **asked)[:3] == [404, 403, 403], route
    assert post(mia, "/members/set", root, path="/open", user="eve", role="manager").status_code == 400
    assert post(mia, "/members/set", path="", user="eve", role="manager").status_code == 400

    comment = post(vic, "/files/comments/add", root, path="/a.txt", text="why?").json()["comment"]
    assert [post(person, "/files/comments/delete", root, path="/a.txt", comment=comment).status_code for person in (ed, mia)] == [403, 200]
    quota = vic.session.get(f"{server.web}/account", params={"root": root}).json()["quota"]
    assert (quota["limit"], quota["live"]) == (1 << 20, 3)
    wait_until("the index", lambda: post(vic, "/files/search_contents", query="one").json()["hits"])
    assert post(eve, "/files/search_contents", query="one").json()["hits"] == []


def test_webdav_shows_a_space_once_and_with_its_quota(server, people):
    mia, ed, vic, eve = people
    root = found(server, people, "shop", "--quota", "1MiB")
    assert [ed.status("MKCOL", at("shop", "/open")), ed.status("PUT", at("shop", "/open/a"), b"jar")] == [201, 201]
    for name in ("vic", "eve"):
        post(mia, "/members/set", root, path="/open", user=name, role="editor").raise_for_status()

    def listed(person, depth):
        text = person.ask("PROPFIND", "/Shared with me", Depth=depth).text
        return sorted(unquote(path) for path in re.findall(r"/Shared%20with%20me/(shop[^<]*)</d:href>", text))

    whole = ["shop/", "shop/open/", "shop/open/a"]
    assert (listed(ed, "1"), listed(ed, "infinity"), listed(eve, "infinity")) == (["shop/"], whole, whole)
    assert listed(vic, "1") == ["shop (shared)/", "shop/"]
    asked = '<propfind xmlns="DAV:"><prop><quota-available-bytes/></prop></propfind>'
    left = f"<d:quota-available-bytes>{(1 << 20) - 3}<"
    assert [left in person.ask("PROPFIND", at("shop", "/open"), asked, Depth="0").text for person in (vic, eve)] == [True, False]
    assert [vic.status("PUT", at(name, "/open/b"), b"two") for name in ("shop", "shop (shared)")] == [403, 201]
    assert [person.status("GET", at("shop (shared)", "/open/b")) for person in (ed, eve)] == [404, 404]


def test_roles_in_s3(server, people):
    root, bucket = found(server, people, "lab"), "lab--drive"
    mia, ed, vic, eve = (s3_of(BINARY, server, person.user.name) for person in people)
    key = {"Bucket": bucket, "Key": "a"}

    def is_listed(client):
        return bucket in [one["Name"] for one in client.list_buckets()["Buckets"]]

    old = key | {"VersionId": mia.put_object(**key, Body=b"old")["VersionId"]}
    ed.put_object(**key, Body=b"new")
    assert [one["author"] for one in post(people[0], "/files/list_revisions", root, path="/a").json()["entries"]] == ["ed", "mia"]
    assert (vic.get_object(**key)["Body"].read(), ed.get_object(**old)["Body"].read()) == (b"new", b"old")
    assert [is_listed(client) for client in (ed, vic, eve)] == [True, True, False]
    page = browser(people[2].user)
    page.post(f"{server.web}/console/session", json={"user": "vic", "password": PASSWORD}).raise_for_status()

    def is_on_vics_page():
        listed = page.get(f"{server.web}/account/buckets").json()
        assert bucket not in [one["name"] for one in listed["buckets"]]
        return bucket in listed.get("of_spaces", [])

    assert is_on_vics_page()
    made = admin(server, "key", "create", "mia", "--bucket", "other")
    limited = replace(server.endpoint, access_key=made["access_key"], secret_key=made["secret_key"]).boto3()
    refused = [(eve.get_object, key), (vic.put_object, key), (vic.delete_object, key), (vic.get_object, old), (ed.delete_object, old)]
    whole, copy = {"Bucket": bucket}, {"Key": "a", "CopySource": key}
    refused += [(mia.delete_bucket, whole), (mia.delete_bucket_policy, whole), (mia.put_object_acl, key | {"ACL": "public-read"})]
    refused += [(vic.list_object_versions, whole), (vic.copy_object, key | {"CopySource": key})]
    vic.create_bucket(Bucket="vics")
    eve.create_bucket(Bucket="eves")
    vic.copy_object(Bucket="vics", **copy)
    refused += [(eve.copy_object, copy | {"Bucket": "eves"}), (vic.copy_object, copy | {"Bucket": "vics", "CopySource": old})]
    for call, asked in [*refused, (limited.get_object, key)]:
        assert code_of(call, **asked) == "AccessDenied", (call, asked)
    mia.delete_object(**old)

    admin(server, "team", "remove", "lab", "ed")
    admin(server, "space", "remove", "lab", "vic")
    assert not is_on_vics_page()
    for client, person in [(ed, people[1]), (vic, people[2])]:
        assert (code_of(client.get_object, **key), is_listed(client)) == ("AccessDenied", False)
        assert (post(person, "/files/list", root).status_code, person.status("GET", at("lab", "/a"))) == (404, 404)


def test_a_space_is_no_person(server, people):
    mia = people[0]
    found(server, people, "board")
    for command in [
        ["user", "set-password", "board", "--password-stdin"],
        ["user", "create", "Board"],
        ["user", "delete", "board"],
        ["key", "create", "board"],
        ["team", "add", "board", "board"],
        ["space", "add", "board", "board"],
        ["space", "create", "mia"],
        ["space", "delete", "mia", "--with-files"],
    ]:
        with pytest.raises(subprocess.CalledProcessError):
            admin(server, *command, input=PASSWORD)
    assert "board" not in administer(BINARY, server, "user", "list")
    assert post(mia, "/members/suggest", query="boa").json() == {"users": [], "teams": ["board"]}


def test_folders_are_given_and_files_outlive_people(server, people, tmp_path):
    mia, ed, vic, eve = people
    root, leo = found(server, people, "works"), Dav(server, "leo")
    for person in (ed, vic, eve):
        person.drive.put("/plans/a.txt", b"plan")
    assert [post(person, "/transfers/create", path="/plans", user="works").status_code for person in (eve, vic, ed)] == [404, 403, 200]
    wait_until("the transfer", lambda: post(ed, "/transfers/list").json()["transfers"][0]["state"] == "done")
    offer = post(mia, "/transfers/create", root, path="/plans", user="eve").json()
    admin(server, "space", "remove", "works", "mia")
    assert post(eve, "/transfers/accept", transfer=offer["id"]).status_code == 409

    def drive(*command, text=None):
        environment = os.environ | {"ONGGI_DRIVE_HOME": str(tmp_path / "home")}
        return subprocess.run([BINARY, "drive", *command], input=text, env=environment, capture_output=True, text=True, check=True).stdout

    admin(server, "space", "add", "works", "leo", "--role", "manager")
    drive("login", server.web, "--user", "leo", "--password-stdin", "--ca", str(server.endpoint.ca_file), text=PASSWORD)
    (tmp_path / "works").mkdir()
    (tmp_path / "works" / "b.txt").write_text("by leo")
    drive("--in", "works", "sync", str(tmp_path / "works"), "--once")
    assert (tmp_path / "works" / "plans" / "a.txt").read_text() == "plan"
    leo.drive.put("/notes.txt", b"left behind")
    # S3 stores longer media types than the drive accepts.
    s3_of(BINARY, server, "leo").put_object(Bucket="leo--drive", Key="typed", Body=b"long type", ContentType="text/" + "x" * 300)
    admin(server, "user", "delete", "leo", "--give-files-to", "works")
    assert vic.ask("GET", at("works", "/Files of leo/typed")).content == b"long type"
    assert vic.ask("GET", at("works", "/Files of leo/notes.txt")).content == b"left behind"
    assert leo.status("GET", at("works", "/b.txt")) == 401

    admin(server, "space", "add", "works", "vic", "--role", "manager")
    revision = post(vic, "/files/list_revisions", root, path="/b.txt").json()["entries"][0]
    assert revision["device"].startswith("leo")
    assert revision["author_deleted"] is True
    with pytest.raises(subprocess.CalledProcessError):
        admin(server, "space", "delete", "works")
    assert vic.ask("GET", at("works", "/b.txt")).content == b"by leo"
    admin(server, "space", "delete", "works", "--with-files")
    admin(server, "space", "create", "works")
    assert (post(vic, "/files/list", root).status_code, admin(server, "space", "list", "works")) == (404, {"members": []})


def test_managers_share_with_nextclouds_apps(server, people):
    mia, ed, vic, eve = people
    root, file = found(server, people, "press"), at("press", "/a.txt")
    found(server, people, "print")
    assert [ed.status("PUT", at(name, "/a.txt"), b"news") for name in ("press", "print")] == [201, 201]

    def call(person, method, rest="", **fields):
        url = f"{server.web}/ocs/v2.php/apps/files_sharing/api/v1/shares{rest}"
        answer = person.ask(method, url, fields, OCS_APIRequest="true", Accept="application/json")
        return answer.json()["ocs"]["data"] if answer.ok else answer.status_code

    assert [call(person, "POST", path=file, shareType=3) for person in (ed, vic, eve)] == [403] * 3
    link = call(mia, "POST", path=file, shareType=3)
    assert (link["path"], link["uid_owner"], link["uid_file_owner"], visit(eve, link)) == (file, "mia", "press", 200)
    assert [one["url"] for one in post(mia, "/links/list", root).json()["links"]] == [link["url"]]
    share, other = (call(mia, "POST", path=at(name, "/a.txt"), shareType=0, shareWith="eve") for name in ("press", "print"))
    assert [call(person, "GET", f"?path={file}") for person in (mia, ed, eve)] == [[share, link], [], []]
    assert call(mia, "GET", f"?path={at('press', '')}&subfiles=true") == [share, link]
    asked = '<propfind xmlns="DAV:" xmlns:o="http://owncloud.org/ns"><prop><o:share-types/><o:permissions/></prop></propfind>'
    told = [person.ask("PROPFIND", file, asked, Depth="0").text for person in (mia, ed)]
    assert [(text.count("<oc:share-type>"), ">SRG" in text) for text in told] == [(2, True), (0, False)]
    for one in (link, share):
        assert [call(person, method, f"/{one['id']}") for person in (ed, eve) for method in ("GET", "PUT", "DELETE")] == [404] * 6

    own = next(one for one in call(mia, "GET", f"?path={at('press', '')}") if one["share_with"] == "mia")
    assert call(mia, "PUT", f"/{own['id']}", permissions=own["permissions"]) == own
    assert call(mia, "PUT", f"/{share['id']}", permissions=3)["permissions"] == 3
    assert [call(mia, "DELETE", f"/{one['id']}") for one in (link, share)] == [[], []]
    assert [visit(eve, link), eve.status("GET", file), eve.status("GET", at("print", "/a.txt"))] == [404, 404, 200]
    admin(server, "space", "add", "print", "mia", "--role", "editor")
    assert call(mia, "DELETE", f"/{other['id']}") == 404


def test_deleting_the_top_folder_keeps_the_member_and_the_files(server, people, tmp_path):
    ed, ida, folder = people[1], Dav(server, "ida"), tmp_path / "synced"
    found(server, people, "attic")
    admin(server, "space", "add", "attic", "ida", "--role", "manager")
    assert [ida.status("PUT", path, b"kept") for path in ("/own", at("attic", "/old"))] == [201, 201]
    assert [person.status("DELETE", at("attic", "")) for person in (ida, *people)] == [403, 403, 403, 403, 404]
    client, local = SyncClient("nextcloudcmd", ida, tmp_path), folder / "Shared with me" / "attic"
    folder.mkdir()
    client.sync(folder)
    shutil.rmtree(local)
    assert "DELETE" in client.sync(folder)
    assert ed.status("PUT", at("attic", "/new"), b"added") == 201
    client.sync(folder)
    assert sorted(path.name for path in local.iterdir()) == ["new", "old"]


def test_only_a_manager_brings_links_and_members_into_a_space(server, people):
    mia, ed, vic, eve = people
    root, links = found(server, people, "depot"), []
    for person in (ed, mia):
        folder = f"/of-{person.user.name}"
        person.drive.put(f"{folder}/a.txt", b"a")
        person.share(folder, eve, "viewer")
        links.append(post(person, "/links/create", path=f"{folder}/a.txt").json())
        post(person, "/transfers/create", path=folder, user="depot").raise_for_status()
    for person in (ed, mia):
        wait_until("the transfer", lambda person=person: post(person, "/transfers/list").json()["transfers"][-1]["state"] == "done")
    givers = ("ed", "mia")
    assert [vic.status("GET", at("depot", f"/of-{name}/a.txt")) for name in givers] == [200, 200]
    # A share that moves along keeps its path under the giver's name.
    assert [eve.status("GET", at(name, f"/of-{name}/a.txt")) for name in givers] == [404, 200]
    assert eve.status("GET", at("depot", "/of-ed/a.txt")) == 404
    assert [visit(eve, link) for link in links] == [404, 200]
    assert [one["url"] for one in post(mia, "/links/list", root).json()["links"]] == [links[1]["url"]]


def test_a_removed_manager_keeps_only_links_that_others_can_revoke(server, people):
    mia, vic, eve = people[0], people[2], people[3]
    root, file = found(server, people, "vault"), at("vault", "/open/a.txt")
    admin(server, "space", "add", "vault", "vic", "--role", "manager")
    assert [mia.status("MKCOL", at("vault", "/open")), mia.status("PUT", file, b"a")] == [201, 201]
    assert post(mia, "/members/set", root, path="/open", user="mia").status_code == 400
    for name in ("mia", "eve"):
        post(vic, "/members/set", root, path="/open", user=name).raise_for_status()
    link = post(mia, "/links/create", root, path="/open/a.txt").json()

    assert [post(vic, "/members/remove", root, path="", user=name).status_code for name in ("mia", "eve")] == [200, 404]
    assert [mia.status("GET", file), eve.status("GET", file), visit(mia, link)] == [404, 200, 200]
    assert [post(mia, route, root, id=link["id"]).status_code for route in ("/links/update", "/links/revoke")] == [404, 404]
    assert [one["url"] for one in post(vic, "/links/list", root).json()["links"]] == [link["url"]]
    post(vic, "/links/revoke", root, id=link["id"]).raise_for_status()
    assert visit(mia, link) == 404

    admin(server, "space", "add", "vault", "eve", "--role", "viewer")
    eve.session.post(server.web + "/shared/leave", json={"root": root}, headers=eve.user.headers, auth=lambda request: request, timeout=60).raise_for_status()
    assert eve.status("GET", file) == 404, "who leaves first keeps no more than who is removed"


def test_who_loses_a_space_with_a_team_loses_the_shares_inside(server, people):
    mia, ed, vic, eve = people
    root, file = found(server, people, "annex"), at("annex", "/open/a.txt")
    assert [mia.status("MKCOL", at("annex", "/open")), mia.status("PUT", file, b"a")] == [201, 201]
    admin(server, "team", "add", "annex", "vic")

    def keeps(person) -> bool:
        return any(one["name"] == "open" and one["owner"] == "annex" for one in post(person, "/shared/list").json()["folders"])

    for name in ("vic", "eve"):
        post(mia, "/members/set", root, path="/open", user=name).raise_for_status()
    with pytest.raises(subprocess.CalledProcessError):
        admin(server, "team", "remove", "annex", "eve")
    for way_out in (["team", "remove", "annex", "ed"], ["space", "remove", "annex", "annex", "--team"], ["team", "delete", "annex"]):
        admin(server, "team", "add", "annex", "ed")
        admin(server, "space", "add", "annex", "annex", "--team")
        post(mia, "/members/set", root, path="/open", user="ed").raise_for_status()
        if way_out[0] == "space":
            post(mia, "/members/set_team", root, path="/open", team="annex").raise_for_status()
        assert keeps(ed)
        admin(server, *way_out)
        assert (keeps(ed), ed.status("GET", file)) == (False, 404), way_out
    assert keeps(vic) and keeps(eve), "a member in person, and a guest"
