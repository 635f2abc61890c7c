"""A small company on three nodes: a directory, mail, a second factor and a space together, a lost node, and one who leaves."""

import json
import subprocess
from dataclasses import replace

import requests

from cluster import Cluster, Member
from endpoint import Endpoint
from ldap_servers import BASE, PASSWORD, Slapd
from password_doors import Doors
from server import ca_file
from test_iam import code_of
from test_iam_limits import policy
from test_mail import BINARY, Relay
from test_replication import wait_until


class Employee:
    """Has set up the demanded second factor, and works through one node."""

    def __init__(self, member: Member, name: str):
        self.name, authority = name, ca_file(BINARY, member.data_dir)
        self.doors = Doors(f"https://127.0.0.1:{member.web_port}", authority, name, PASSWORD)
        _, self.codes = self.doors.enrol()
        opened = self.doors.page(otp=self.codes.pop())
        self.session = {"cookies": opened.cookies, "headers": {"X-Onggi-CSRF": opened.json()["csrf"]}}
        self.app_password = self.post("/account/app_passwords", name="laptop").json()["password"]
        key = member.admin("key", "create", name)
        self.keys = Endpoint(f"http://127.0.0.1:{member.s3_port}", key["access_key"], key["secret_key"])

    def post(self, route, root=None, **asked):
        return self.doors.ask("post", route, params={"root": root}, json=asked, **self.session)

    def dav(self, method, path, data=None):
        return self.doors.ask(method, f"/remote.php/dav/files/{self.name}{path}", data=data, auth=(self.name, self.app_password))

    def finds(self, query) -> list[str]:
        return [hit["entry"]["path"] for hit in self.post("/files/search_contents", query=query).json()["hits"]]

    def statuses(self, root) -> dict[str, int]:
        """Of reading the plan of the space, at each door of the web port."""
        file = {"path": "/plans/a.txt"}
        asked = {"download": file, "list_revisions": file, "comments/list": file, "search_contents": {"query": "kiln"}, "list_trash": {}}
        return {name: self.post(f"/files/{name}", root, **fields).status_code for name, fields in asked.items()} | {
            "webdav": self.dav("GET", "/Shared with me/works/plans/a.txt").status_code,
            "bucket": self.doors.ask("get", "/account/buckets/works--drive/object?key=plans/a.txt", **self.session).status_code,
        }


def test_the_team_keeps_every_file(tmp_path, stack):
    slapd, relay, cluster = Slapd(tmp_path), Relay(tmp_path, stack), Cluster(BINARY, tmp_path)
    stack.callback(slapd.stop)
    slapd.found()
    people = {name: slapd.hire(name) for name in ("ana", "ben", "cho")}
    slapd.change(people["ana"], "replace", "mail", "ana@example.com")
    potters = slapd.group("potters", *people.values())
    ldap = {
        "servers": slapd.tls_url, "ca": slapd.ca, "base": BASE, "bind_dn": Slapd.reader, "bind_password_file": slapd.password_file,
        "allowed_groups": "*", "team_groups": "potters", "check_interval": "1s",
    }  # fmt: skip
    stack.callback(cluster.kill)
    for number in range(3):
        member = Member(BINARY, tmp_path / f"n{number}", cluster.keys)
        member.settings = [*relay.settings, *(f"ldap.{name}={value}" for name, value in ldap.items())]
        member.start(cluster.members[0].admin("token", "create") if cluster.members else None)
        cluster.members.append(member)
    first, second, third = cluster.members
    first.admin("user", "second-factor", "require", "--all")
    first.admin("space", "create", "works")
    cluster.wait_until_settled(copies=3)
    ana, ben, cho = Employee(second, "ana"), Employee(third, "ben"), Employee(third, "cho")
    first.admin("space", "add", "works", "ana", "--role", "manager")
    first.admin("space", "add", "works", "potters", "--team")
    [root] = wait_until("the space", lambda: [one["root"] for one in ben.post("/shared/list").json()["folders"]])

    assert [ben.dav("MKCOL", "/plans").status_code, ben.dav("PUT", "/plans/a.txt", b"a new kiln").status_code] == [201, 201]
    ben.post("/transfers/create", path="/plans", user="works").raise_for_status()
    wait_until("the transfer", lambda: ben.post("/transfers/list").json()["transfers"][0]["state"] == "done")
    cho.post("/files/comments/add", root, path="/plans/a.txt", text="@ana look").raise_for_status()
    wait_until("the mention", lambda: [mail for mail in relay.of("ana") if mail["Subject"] == "cho mentioned you on “a.txt”"])
    wait_until("each node's index", lambda: ana.finds("kiln") == ben.finds("kiln") == ["/plans/a.txt"])

    # A Deny of a key holds against its user's role in the space.
    plan, everything = {"Bucket": "works--drive", "Key": "plans/a.txt"}, {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}
    (tmp_path / "policy.json").write_text(policy(everything, {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::works--drive/plans/*"}))
    made = second.admin("key", "create", "ana", "--policy", str(tmp_path / "policy.json"))
    denied = replace(ana.keys, access_key=made["access_key"], secret_key=made["secret_key"]).boto3()
    assert code_of(denied.get_object, **plan) == code_of(denied.copy_object, **plan | {"Key": "b.txt"}, CopySource=plan) == "AccessDenied"

    urls = [person.keys.boto3().generate_presigned_url("get_object", Params=plan) for person in (ben, cho)]

    def presigned() -> list[int]:
        return [requests.get(url, timeout=60).status_code for url in urls]

    assert ({*ben.statuses(root).values(), *cho.statuses(root).values()}, presigned()) == ({200}, [200, 200])

    # The founder is lost. Ben leaves the company, and Cho the team.
    first.kill()
    slapd.tool("ldapdelete", people["ben"])
    slapd.change(potters, "delete", "member", people["cho"])
    wait_until("both are out", lambda: presigned() == [403, 403])
    wait_until("of the drive", lambda: set(cho.statuses(root).values()) <= {403, 404} and ben.post("/shared/list").status_code == 401)
    assert (set(ben.statuses(root).values()), cho.finds("kiln")) == ({401}, [])
    assert ben.doors.page(otp=ben.codes.pop()).status_code == 401

    drive = [BINARY, "drive", "--home", tmp_path / "home"]
    login = ["login", ana.doors.url, "--user", "ana", "--ca", ana.doors.ca_file, "--password-stdin"]
    (tmp_path / "works").mkdir()
    for command in (login, ["--in", "works", "sync", tmp_path / "works", "--once"], ["--in", "works", "--json", "comments", "/plans/a.txt"]):
        done = subprocess.run(drive + command, input=f"{PASSWORD}\n{ana.codes[0]}", capture_output=True, text=True, timeout=120, check=False)
        assert done.returncode == 0, done.stderr
    assert (tmp_path / "works" / "plans" / "a.txt").read_text() == "a new kiln"
    assert [comment["author"] for comment in json.loads(done.stdout)] == ["cho"]
