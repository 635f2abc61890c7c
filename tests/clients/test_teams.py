"""Teams: shared folders at each door, buckets, leaving, deleting, other nodes, a restore, and the groups of single sign-on."""

import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from cluster import Cluster
from drive_pair import Drive
from drive_user import PASSWORD, administer, endpoint_of, s3_of, sign_in, sign_up
from endpoint import Endpoint
from server import Server, ca_file
from test_backup import backup, moved, successor
from test_drive_webdav import Dav, browser
from test_iam import code_of, with_session
from test_iam_limits import policy
from test_named_keys import start
from test_replication import wait_until
from test_single_sign_on import BINARY, Company

ALL = ["s3:GetObject", "s3:PutObject"]


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    server = Server.start(BINARY, tmp_path_factory.mktemp("teams"), tls=True)
    yield server
    server.stop()


@pytest.fixture(scope="module")
def people(server):
    return [Dav(server, name) for name in ("ana", "ben", "eve")]


def team(server, *command):
    return json.loads(administer(BINARY, server, "--json", "team", *command))


def found(server, name, *members):
    team(server, "create", name)
    for member in members:
        team(server, "add", name, member)


def post(person, route, root=None, **asked):
    return person.session.post(person.server.web + route, params={"root": root}, json=asked, timeout=60)


def shared(person, name):
    return [one for one in post(person, "/shared/list").json()["folders"] if one["name"] == name]


def upload(person, root, data=b"new"):
    query = {"root": root, "uploadType": "media", "path": "/new.txt", "mode": "overwrite"}
    return person.session.post(f"{person.server.web}/files/upload", params=query, data=data, timeout=60)


def test_the_best_role_wins_and_ends_at_each_door(server, people):
    ana, ben, eve = people
    found(server, "R&D / Seoul", "ana", "ben")
    found(server, "all", "ben")
    ana.drive.put("/plans/a.txt", b"plan")
    post(ana, "/members/set_team", path="/plans", team="ALL").raise_for_status()
    root, mounted = shared(ben, "plans")[0]["root"], "/Shared with me/ana/plans"
    assert ben.ask("GET", f"{mounted}/a.txt").content == b"plan"
    assert [upload(ben, root).status_code, upload(eve, root).status_code, post(eve, "/files/list", root).status_code] == [403, 404, 404]
    assert ben.session.post(f"{server.web}/shared/leave", json={"root": root}).status_code == 403

    ana.share("/plans", ben, "viewer")
    post(ana, "/members/set_team", path="/plans", team="R&D / Seoul", role="editor").raise_for_status()
    assert [(one["role"], one["team"]) for one in shared(ben, "plans")] == [("editor", "R&D / Seoul")]
    assert shared(ana, "plans") == [], "an owner is no guest"
    assert upload(ben, root).ok and ben.status("PUT", f"{mounted}/b.txt", b"b") == 201
    assert post(ana, "/members/count", paths=["/plans"]).json()["counts"] == [3]
    ana.share("/plans", ben, None)

    def body():
        yield b"begun"
        team(server, "remove", "R&D / Seoul", "ben")
        yield b" and ended"

    assert upload(ben, root, body()).status_code in (403, 404)
    assert (ana.drive.get("/plans/new.txt"), shared(ben, "plans")[0]["role"]) == (b"new", "viewer")

    cursor = post(ben, "/files/list", root).json()["cursor"]
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(post, ben, "/files/wait", root, cursor=cursor)
        team(server, "remove", "all", "ben")
        ana.drive.put("/plans/secret.txt", b"secret")
        assert waiting.result().status_code == 404
    assert (shared(ben, "plans"), post(ben, "/files/list", root).status_code, ben.status("GET", f"{mounted}/a.txt")) == ([], 404, 404)


def test_a_namesake_inherits_nothing(server, people, tmp_path):
    ana, ben, _ = people

    def drive(*command, text=None):
        environment = os.environ | {"ONGGI_DRIVE_HOME": str(tmp_path)}
        return subprocess.run([BINARY, "drive", *command], input=text, env=environment, capture_output=True, text=True, check=True).stdout

    (tmp_path / "setup.toml").write_text('[teams.choir]\nmembers = ["ben"]\n')
    changes = [json.loads(administer(BINARY, server, "--json", "apply", str(tmp_path / "setup.toml")))["changes"] for _ in range(2)]
    assert changes == [["create team choir", "add user ben to team choir"], []]
    ana.drive.put("/songs/a.txt", b"la")
    drive("login", server.web, "--user", "ana", "--password-stdin", "--ca", str(server.endpoint.ca_file), text=PASSWORD)
    for command, count in [("share", 1), ("unshare", 0), ("share", 1)]:
        drive(command, "/songs", "--with-team", "choir")
        assert len(shared(ben, "songs")) == count == drive("members", "/songs").count("team choir")
    root = shared(ben, "songs")[0]["root"]
    team(server, "delete", "choir")
    found(server, "choir", "ben")
    assert (shared(ben, "songs"), post(ben, "/files/list", root).status_code) == ([], 404)
    assert post(ana, "/members/list", path="/songs").json() == {"members": [], "teams": []}


def test_nextcloud_shares_with_groups(server, people):
    ana, ben, _ = people
    found(server, "board", "ben")
    ana.drive.put("/minutes/a.txt", b"a")

    def call(person, method, rest="/shares", **fields):
        url = f"{server.web}/ocs/v2.php/apps/files_sharing/api/v1{rest}"
        return person.ask(method, url, fields, OCS_APIRequest="true", Accept="application/json").json()["ocs"]["data"]

    assert call(ana, "GET", "/sharees?search=boa")["groups"] == [{"label": "board", "value": {"shareType": 1, "shareWith": "board"}}]
    share = call(ana, "POST", path="/minutes", shareType=1, shareWith="board")
    assert call(ana, "PUT", f"/shares/{share['id']}", permissions=15)["share_type"] == 1
    received = call(ben, "GET", "/shares?shared_with_me=true&path=/Shared with me/ana/minutes")
    assert [(one["share_type"], one["share_with"], one["permissions"]) for one in received] == [(1, "board", 15)]
    asked = '<propfind xmlns="DAV:"><prop><share-types xmlns="http://owncloud.org/ns"/></prop></propfind>'
    assert "<oc:share-type>1<" in ana.ask("PROPFIND", "/minutes", asked, Depth="0").text
    assert (call(ana, "DELETE", f"/shares/{share['id']}"), shared(ben, "minutes")) == ([], [])


def test_a_bucket_is_opened_to_a_team(server, people):
    ana, ben, eve = (s3_of(BINARY, server, person.user.name) for person in people)
    found(server, "lab", "ben")
    ana.create_bucket(Bucket="lab")
    ana.put_object(Bucket="lab", Key="a", Body=b"a")
    ana.put_public_access_block(Bucket="lab", PublicAccessBlockConfiguration={"BlockPublicPolicy": True, "RestrictPublicBuckets": True})

    def said(effect, name="lab", element="Principal", actions=ALL):
        return {"Effect": effect, element: {"AWS": f"arn:aws:iam:::team/{name}"}, "Action": actions, "Resource": "arn:aws:s3:::lab/*"}

    def reads(client):
        return client.get_object(Bucket="lab", Key="a")["Body"].read() == b"a"

    def is_denied(call):
        return code_of(call, Bucket="lab", Key="a") == "AccessDenied"

    assert code_of(ana.put_bucket_policy, Bucket="lab", Policy=policy(said("Allow", "nobody"))) == "MalformedPolicy"
    assert code_of(ana.put_bucket_policy, Bucket="lab", Policy=policy(said("Deny", "lab\n"))) == "MalformedPolicy"
    ana.put_bucket_policy(Bucket="lab", Policy=policy(said("Allow"), said("Deny", actions="s3:PutObject")))
    assert reads(ben) and is_denied(ben.put_object) and is_denied(eve.get_object)
    ana.put_bucket_policy(Bucket="lab", Policy=policy(said("Allow"), said("Deny", element="NotPrincipal")))
    assert reads(ben) and is_denied(ana.get_object)
    team(server, "add", "lab", "ana")
    team(server, "remove", "lab", "ben")
    assert reads(ana) and is_denied(ben.get_object)
    team(server, "delete", "lab")
    found(server, "lab", "ben")
    assert is_denied(ben.get_object)
    assert "team/#" in ana.get_bucket_policy(Bucket="lab")["Policy"]


def open_to_lab(server, ana):
    """Opens a folder with a comment and a bucket of ana to the team of ben."""
    found(server, "lab", "ben")
    drive, s3 = Drive(ana), s3_of(BINARY, server, "ana")
    drive.put("/plans/a.txt", b"plan")
    drive.call("comments/add", path="/plans/a.txt", text="Look")
    drive.session.post(f"{ana.url}/members/set_team", json={"path": "/plans", "team": "lab", "role": "editor"}).raise_for_status()
    s3.create_bucket(Bucket="lab")
    s3.put_object(Bucket="lab", Key="a", Body=b"a")
    said = {"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam:::team/lab"}, "Action": ALL, "Resource": "arn:aws:s3:::lab/*"}
    s3.put_bucket_policy(Bucket="lab", Policy=policy(said))


def as_person(server, name):
    return SimpleNamespace(server=server, session=Drive(sign_in(server, name)).session)


def test_who_leaves_through_one_node_is_out_on_another(tmp_path):
    def as_server(member):
        endpoint = Endpoint(f"http://127.0.0.1:{member.s3_port}", *member.keys, ca_file(BINARY, member.data_dir))
        return SimpleNamespace(endpoint=endpoint, web=f"https://127.0.0.1:{member.web_port}", data_dir=member.data_dir)

    with ExitStack() as stack:
        cluster = Cluster(BINARY, tmp_path)
        stack.callback(cluster.kill)
        here, there = (as_server(cluster.add_member()) for _ in range(2))
        ana, user = (sign_up(BINARY, here, name) for name in ("ana", "ben"))
        open_to_lab(here, ana)
        ben, keys, anybody = as_person(there, "ben"), endpoint_of(BINARY, there, "ben"), browser(user)
        root, file, target = shared(ben, "plans")[0]["root"], {"path": "/a.txt"}, {"Bucket": "lab", "Key": "a"}
        session = keys.boto3("sts").get_session_token()["Credentials"]
        temporary = with_session(keys, session)
        urls = [s3.generate_presigned_url("get_object", Params=target) for s3 in (keys.boto3(), temporary)]

        def statuses():
            asked = {"download": file, "download_zip": {"path": "/"}, "list_revisions": file, "comments/list": file}
            asked |= {"comments/add": file | {"text": "Seen"}, "search": {"query": "txt"}, "search_contents": {"query": "plan"}}
            of_drive = {name: post(ben, f"/files/{name}", root, **fields).status_code for name, fields in asked.items()}
            return set(of_drive.values()) | {upload(ben, root).status_code}, {anybody.get(url).status_code for url in urls}

        assert statuses() == ({200}, {200})
        assert anybody.get(f"{keys.url}/lab/a").status_code == 403
        query = {"root": root, "cursor": post(ben, "/files/list", root).json()["cursor"]}
        with ben.session.get(f"{there.web}/files/events", params=query, stream=True, timeout=60) as events:
            assert events.ok
            team(here, "remove", "lab", "ben")
            Drive(ana).put("/plans/secret.txt", b"secret")
            assert "change" not in events.text
        wait_until("the cache has expired", lambda: statuses() == ({404}, {403}))
        team(here, "add", "lab", "ben")
        assert post(ben, "/files/list", root).ok


def test_a_restore_brings_back_teams_shares_and_comments(tmp_path):
    with ExitStack() as stack:
        old, place = start(stack, tmp_path / "old"), tmp_path / "backups"
        ana, _, _ = (sign_up(BINARY, old, name) for name in ("ana", "ben", "eve"))
        open_to_lab(old, ana)
        keys = endpoint_of(BINARY, old, "ben")
        # Its member record stays in the tree, under the highest number.
        found(old, "gone", "eve")
        post(as_person(old, "ana"), "/members/set_team", path="/plans", team="gone").raise_for_status()
        team(old, "delete", "gone")
        backup(old, "create", place)
        new = successor(stack, tmp_path / "new", old)
        backup(new, "restore", place)

        assert team(new, "list") == team(old, "list")
        ben, s3, target = as_person(new, "ben"), moved(keys, new), {"Bucket": "lab", "Key": "a"}
        [plans] = shared(ben, "plans")
        assert [one["text"] for one in post(ben, "/files/comments/list", plans["root"], path="/a.txt").json()["comments"]] == ["Look"]
        assert upload(ben, plans["root"]).ok and s3.get_object(**target)["Body"].read() == b"a"
        found(new, "gone", "eve")
        team(new, "remove", "lab", "ben")
        assert [post(person, "/files/list", plans["root"]).status_code for person in (ben, as_person(new, "eve"))] == [404, 404]
        assert code_of(s3.get_object, **target) == "AccessDenied"


def test_only_admins_manage_teams(server, people):
    _, ben, _ = people
    opened = ben.session.post(f"{server.web}/console/session", json={"user": "ben", "password": PASSWORD}, auth=lambda request: request)
    headers = {"X-Onggi-CSRF": opened.json()["csrf"]}
    routes = ("/shared/list", "/admin/v1/teams")
    answers = [ben.session.post(server.web + route, json={"name": "mine"}, headers=headers, auth=lambda request: request) for route in routes]
    ben.session.cookies.clear()
    assert [answer.status_code for answer in answers] == [200, 403]
    for command in (["create", "a\nb"], ["add", "none", "ben"]):
        with pytest.raises(subprocess.CalledProcessError):
            team(server, *command)


def test_groups_become_teams(tmp_path):
    with ExitStack() as stack:
        company = Company(tmp_path, stack, claims_in_token=False, allowed_groups="*", team_groups="eng*,board")

        def teams():
            return {one["name"]: one["member_count"] for one in team(company.server, "list")["teams"]}

        team(company.server, "create", "board")
        company.provider.hire("ann", ["staff", "/eng/web", "board", "eng\n<b>", "eng" * 500])
        assert company.session(company.sign_in("ann")[0])["user"] == "ann"
        assert teams() == {"board": 0, "eng/web": 1}
        team(company.server, "add", "board", "ann")
        company.provider.hire("ann", ["staff", "eng-ops"])
        wait_until("the next check", lambda: teams() == {"board": 1, "eng/web": 0, "eng-ops": 1})

        # A refresh that brings neither an ID token nor groups changes nothing.
        omitted = company.provider.file.with_suffix(".json.omitted")
        company.provider.change(omits_id_token=True)
        wait_until("a refresh without an ID token", omitted.exists)
        company.provider.hire("ann", None)
        before = omitted.stat().st_size
        wait_until("a whole check", lambda: omitted.stat().st_size >= before + 2)
        assert teams()["eng-ops"] == 1
        company.provider.hire("ann", [])
        wait_until("an empty claim counts", lambda: teams()["eng-ops"] == 0)
