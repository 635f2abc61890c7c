"""What changes in a directory, or only seems to: hidden entries, ended accounts, spellings, namesakes and bad answers."""

import json
import socket
import socketserver
import threading
from contextlib import suppress

import drive_user
from ldap_servers import BASE, PASSWORD
from test_iam_limits import policy
from test_ldap import BINARY, Company, fails
from test_replication import wait_until

PEOPLE, GROUPS = f"ou=people,{BASE}", f"ou=groups,{BASE}"


def test_hidden_people_and_members_lock_nobody_out(tmp_path, stack, slapd):
    names = ["ana", "ben"]
    people = [slapd.hire(name) for name in names]
    slapd.group("staff", *people)
    slapd.add(f"uid=backup,{BASE}", objectClass="inetOrgPerson", cn="backup", sn="backup")
    company = Company(tmp_path, stack, slapd, base=BASE, allowed_groups="staff")
    assert [company.sign_in(name).status_code for name in names] == [200] * 2
    for hidden in [f"dn.children={PEOPLE}", "attrs=member"]:
        slapd.start(hidden)
        company.wait_for_log("too many people are missing")
        assert all(user["enabled"] for user in company.users().values()), hidden

    slapd.start(f"dn.children={PEOPLE}")
    slapd.hire("cho")
    slapd.tool("ldapdelete", *people)
    slapd.start()
    for name in names:
        company.wait_for(name, enabled=False)


def test_hidden_groups_take_nothing_away(tmp_path, stack, slapd):
    ana, ben = slapd.hire("ana"), slapd.hire("ben")
    team, ops = slapd.group("team-kiln", ana, ben), slapd.group("ops", ana)
    company = Company(tmp_path, stack, slapd, team_groups="team-*", admin_groups="ops")
    assert company.sign_in("ana").ok and company.sign_in("ben").ok
    slapd.start(f"dn.children={GROUPS}")
    company.wait_for_log("the directory shows no groups")
    assert company.sign_in("ana").ok
    assert company.members("team-kiln") == ["ana", "ben"] and company.users()["ana"]["admin"]

    slapd.start()
    slapd.tool("ldapdelete", team)
    wait_until("a deleted group has no members", lambda: company.members("team-kiln") == [])
    slapd.tool("ldapdelete", ops)
    company.wait_for("ana", admin=False)


def test_a_group_that_alone_is_hidden_keeps_its_members_and_its_deny(tmp_path, stack, slapd):
    ana, ben, mia = slapd.hire("ana"), slapd.hire("ben"), slapd.hire("mia")
    secret = slapd.add(f"ou=secret,{GROUPS}", objectClass="organizationalUnit")
    potters = slapd.add(f"cn=potters,{secret}", objectClass="groupOfNames", cn=["potters", "contractors", "ops"], member=[ana, ben])
    slapd.group("team-kiln", potters)
    slapd.group("readers", ana, ben, mia)
    company = Company(tmp_path, stack, slapd, allowed_groups="readers", team_groups="team-*", admin_groups="ops", account="root")
    iam = company.server.endpoint.boto3("iam")
    for group, effect in [("readers", "Allow"), ("contractors", "Deny")]:
        iam.create_group(GroupName=group)
        iam.put_group_policy(GroupName=group, PolicyName="all", PolicyDocument=policy({"Effect": effect, "Action": "s3:*", "Resource": "*"}))
    assert all(company.sign_in(name).ok for name in ["ana", "ben", "mia"])

    def alarms() -> list[str]:
        return [alarm["text"] for alarm in json.loads(company.admin("--json", "status"))["alarms"] if alarm["name"] == "OnggiLdapGroupsHidden"]

    entry = f"dn.exact={potters}"
    for hidden, access in [(entry, "auth"), (entry, "none"), (f"{entry} attrs=member", "none"), (f"{entry} attrs=cn", "none"), (f"dn.subtree={secret}", "none")]:
        slapd.start(hidden, access=access)
        company.wait_for_log("the directory hides groups")
        assert company.sign_in("ana").ok and company.users()["ana"]["admin"], hidden
        assert company.members("team-kiln") == ["ana", "ben"], hidden
        assert fails(company.minio("ana").list_buckets) and not fails(company.minio("mia").list_buckets), hidden
    wait_until("an alarm names the groups", lambda: any("contractors, ops, team-kiln" in text for text in alarms()))

    def stays_out() -> bool:
        """A check that has begun before the removal may add him again."""
        company.admin("team", "remove", "team-kiln", "ben")
        company.wait_for_log("the directory hides groups")
        return company.members("team-kiln") == ["ana"]

    wait_until("a hidden group adds nobody", stays_out)
    slapd.start()
    slapd.change(potters, "delete", "member", ana)
    wait_until("she has left, and he is back", lambda: company.members("team-kiln") == ["ben"])
    slapd.tool("ldapdelete", potters, secret)
    wait_until("a deleted group has no members", lambda: company.members("team-kiln") == [])
    wait_until("the alarm is over", lambda: alarms() == [])
    assert not fails(company.minio("ben").list_buckets)


def test_groups_are_left_while_others_are_hidden(tmp_path, stack, slapd):
    ana = slapd.hire("ana")
    staff, deleted = slapd.group("staff", ana), slapd.group("team-deleted", ana)
    emptied = slapd.add(f"cn=team-emptied,{GROUPS}", objectClass="posixGroup", gidNumber=7, memberUid="ana")
    company = Company(tmp_path, stack, slapd, allowed_groups="staff,guests", team_groups="team-*")
    assert company.sign_in("ana").ok
    slapd.start(f"dn.exact={staff}", "attrs=uniqueMember", access="none")
    slapd.tool("ldapdelete", deleted)
    slapd.change(emptied, "delete", "memberUid")
    wait_until("she has left both teams", lambda: company.members("team-deleted") == company.members("team-emptied") == [])
    assert company.users()["ana"]["enabled"]
    slapd.tool("ldapdelete", staff)
    company.wait_for("ana", enabled=False)


def test_shares_inside_a_space_end_with_the_last_group(tmp_path, stack, slapd):
    ana, _ = slapd.hire("ana"), slapd.hire("mia")
    first, second = slapd.group("team-a", ana), slapd.group("team-b")
    company = Company(tmp_path, stack, slapd, team_groups="team-*")
    of_ana, of_mia = company.bearer("ana"), company.bearer("mia")
    wait_until("both groups are teams", lambda: len(json.loads(company.admin("--json", "team", "list"))["teams"]) == 2)
    company.admin("space", "create", "market")
    for member in (["mia", "--role", "manager"], ["team-a", "--team"], ["team-b", "--team"]):
        company.admin("space", "add", "market", *member)

    def shared() -> dict[str, str]:
        return {one["name"]: one["root"] for one in company.call("POST", "/shared/list", headers=of_ana, json={}).json()["folders"]}

    for route, asked in [("/files/create_folder", {}), ("/members/set", {"user": "ana"})]:
        company.call("POST", route, headers=of_mia, params={"root": shared()["market"]}, json={"path": "/in"} | asked).raise_for_status()
    # She moves to the other group in one step.
    slapd.tool("ldapmodrdn", "-r", second, "cn=former")
    slapd.tool("ldapmodrdn", "-r", first, "cn=team-b")
    wait_until("she has moved", lambda: company.members("team-b") == ["ana"] and company.members("team-a") == [])
    assert sorted(shared()) == ["in", "market"]
    slapd.change(second, "delete", "member", ana)
    wait_until("nothing is left", lambda: shared() == {})


def test_an_account_ends_and_all_values_count(tmp_path, stack, slapd):
    person = {"objectClass": "inetOrgPerson", "cn": "Ana", "sn": "Lee", "userPassword": PASSWORD}
    ana = slapd.add(f"uid=ana,{PEOPLE}", uid=["a.lee", "ana"], mail=["z@kiln.test", "not an address"], **person)
    staff = slapd.add(f"cn=staff,{GROUPS}", objectClass="posixGroup", cn=["crew", "staff"], gidNumber=7, memberUid="a.lee")
    team = slapd.group("team-kiln", ana)
    company = Company(tmp_path, stack, slapd, allowed_groups="staff", team_groups="team-*", admin_groups="ops", adopt_users="true")
    company.admin("user", "create", "Ana", "--password-stdin", input=drive_user.PASSWORD)
    assert company.sign_in("a.lee").ok and sorted(company.users()) == ["Ana", "root"]

    slapd.tool("ldapmodrdn", "-r", team, "cn=TEAM-Kiln")
    slapd.change(ana, "add", "mail", "b@kiln.test")
    slapd.change(staff, "add", "cn", "ops")
    company.wait_for("Ana", admin=True)
    assert company.members("team-kiln") == ["Ana"] and company.admin("mail", "address", "Ana").strip() == "z@kiln.test"

    slapd.tool("ldapmodify", "-e", "relax", input=f"dn: {ana}\nchangetype: modify\nadd: pwdEndTime\npwdEndTime: 202001010900+0900\n")
    company.wait_for("Ana", enabled=False)


def test_a_deny_holds_under_any_spelling_and_for_credentials_from_before(tmp_path, stack, slapd):
    ana = slapd.hire("ana")
    slapd.group("Readers", ana)
    company = Company(tmp_path, stack, slapd, account="root")
    iam = company.server.endpoint.boto3("iam")
    for group, effect in [("readers", "Allow"), ("contractors", "Deny")]:
        iam.create_group(GroupName=group)
        iam.put_group_policy(GroupName=group, PolicyName="all", PolicyDocument=policy({"Effect": effect, "Action": "s3:*", "Resource": "*"}))
    earlier = company.minio("ana")
    assert not fails(earlier.list_buckets)
    slapd.group("Contractors", ana)
    wait_until("the credentials have ended", lambda: fails(earlier.list_buckets))
    assert fails(company.minio("ana").list_buckets) and fails(earlier.list_buckets)


def test_namesakes_and_entries_that_are_created_again(tmp_path, stack, slapd):
    ana, ben = slapd.hire("ana"), slapd.hire("ben")
    company = Company(tmp_path, stack, slapd)
    assert company.sign_in("ana").ok and company.sign_in("ben").ok
    slapd.change(ana, "replace", "uid", "anna")
    slapd.add(f"uid=ana,{PEOPLE}", objectClass="inetOrgPerson", cn="Ana", sn="Park", userPassword="of the namesake")
    assert "somebody else has your name" in company.sign_in("ana", "of the namesake").text
    assert [company.sign_in(name).status_code for name in ["ana", "anna"]] == [401, 200]
    company.admin("user", "create", "ana.park", "--password-stdin", input=drive_user.PASSWORD)
    company.admin("ldap", "link", "ana.park", "ana")
    assert company.sign_in("ana", "of the namesake").json()["user"] == "ana.park"
    assert company.sign_in("ana.park", drive_user.PASSWORD).status_code == 401

    s3 = drive_user.s3_of(BINARY, company.server, "ben")
    s3.create_bucket(Bucket="of-ben")
    slapd.tool("ldapdelete", ben)
    company.wait_for("ben", enabled=False)
    slapd.hire("ben")
    for command, why in [(["ben", "anna"], "another user"), (["ben", "nobody"], "nobody with this name"), (["root", "ben"], "root cannot")]:
        assert why in company.refusal("ldap", "link", *command)
    assert json.loads(company.admin("--json", "ldap", "link", "ben"))["user"] == "ben"
    assert company.sign_in("ben").ok
    wait_until("his key works again", lambda: not fails(lambda: s3.list_objects_v2(Bucket="of-ben")))


def test_the_checks_go_on_after_a_refusal_in_latin_1(tmp_path, stack, slapd):
    refuses = threading.Event()

    class Front(socketserver.BaseRequestHandler):
        """Refuses the first bind of a connection itself, or passes all bytes on."""

        def handle(self):
            if refuses.is_set():
                self.request.recv(4096)
                self.request.sendall(b"\x30\x10\x02\x01\x01\x61\x0b\x0a\x01\x34\x04\x00\x04\x04sp\xe4t")
                return
            with socket.create_connection((slapd.host, slapd.ports[0])) as behind:
                threading.Thread(target=pass_on, args=(behind, self.request), daemon=True).start()
                pass_on(self.request, behind)

    front = stack.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Front))
    threading.Thread(target=front.serve_forever, daemon=True).start()
    stack.callback(front.shutdown)
    ana = slapd.hire("ana")
    company = Company(tmp_path, stack, slapd, servers=f"ldap://127.0.0.1:{front.server_address[1]}", start_tls="false")
    assert company.sign_in("ana").ok
    refuses.set()
    company.wait_for_log("the bind was refused: rc=52")
    refuses.clear()
    slapd.tool("ldapdelete", ana)
    company.wait_for("ana", enabled=False)


def pass_on(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
        target.shutdown(socket.SHUT_RDWR)
