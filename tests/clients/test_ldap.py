"""Sign-in, teams, lock-outs and S3 credentials against OpenLDAP and Samba, with minio-py as the client of STS."""

import json
import os
import socket
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

import boto3
import pytest
import requests
import urllib3
from botocore.exceptions import ClientError
from minio import Minio, MinioAdmin, S3Error
from minio.credentials import LdapIdentityProvider

import drive_user
import minio_hosts
from ldap_servers import BASE, PASSWORD, Samba, Slapd
from password_doors import CLIENT
from server import Server
from test_iam import code_of
from test_iam_limits import policy
from test_mail import Relay
from test_replication import wait_until

BINARY = Path(os.environ.get("ONGGI_BIN", ""))


class Company:
    """A server that asks the directory about its people every second."""

    def __init__(self, folder: Path, stack: ExitStack, directory, others=(), **settings):
        ldap = {
            "servers": directory.tls_url, "ca": directory.ca, "base": f"ou=people,{BASE}", "group_base": f"ou=groups,{BASE}",
            "bind_dn": Slapd.reader, "bind_password_file": directory.password_file, "allowed_groups": "*", "check_interval": "1s",
        } | settings  # fmt: skip
        (folder / "onggi").mkdir()
        self.server = Server.start(BINARY, folder / "onggi", tls=True, settings=[*others, *(f"ldap.{name}={value}" for name, value in ldap.items())])
        stack.callback(self.server.stop)
        self.ca = str(self.server.endpoint.ca_file)

    def admin(self, *command: str, input=None) -> str:
        return drive_user.administer(BINARY, self.server, *command, input=input)

    def refusal(self, *command: str, input=None) -> str:
        with pytest.raises(subprocess.CalledProcessError) as failed:
            self.admin(*command, input=input)
        return failed.value.stdout + failed.value.stderr

    def users(self) -> dict[str, dict]:
        return {user["name"]: user for user in json.loads(self.admin("--json", "user", "list"))["users"]}

    def members(self, team: str) -> list[str]:
        return [member["user"] for member in json.loads(self.admin("--json", "team", "list", team))["members"] if member["from_group"]]

    def wait_for(self, name: str, **state) -> None:
        wait_until(f"{name} has {state}", lambda: state.items() <= self.users()[name].items())

    def wait_for_log(self, text: str) -> None:
        """The second line is from a check that began after the first one had ended."""
        before = self.server.log.read_text().count(text)
        wait_until(text, lambda: self.server.log.read_text().count(text) >= before + 2)

    def call(self, method: str, path: str, **more):
        return requests.request(method, self.server.web + path, verify=self.ca, timeout=60, **more)

    def sign_in(self, name: str, password=PASSWORD):
        return self.call("POST", "/console/session", json={"user": name, "password": password})

    def bearer(self, name: str) -> dict[str, str]:
        answer = self.call("POST", "/oauth2/token", data={"grant_type": "password", "username": name, "password": PASSWORD, "device": "d"})
        return {"Authorization": f"Bearer {answer.json()['access_token']}"}

    def assume(self, name: str, password=PASSWORD) -> int:
        """As minio-go sends it."""
        form = {"Action": "AssumeRoleWithLDAPIdentity", "Version": "2011-06-15", "LDAPUsername": name, "LDAPPassword": password}
        return requests.post(self.server.endpoint.url, data=form, verify=self.ca, timeout=60).status_code

    def minio(self, name: str, **more) -> Minio:
        pool = urllib3.PoolManager(ca_certs=self.ca)
        credentials = LdapIdentityProvider(self.server.endpoint.url, name, PASSWORD, http_client=pool, **more)
        return Minio(endpoint=self.server.endpoint.host, credentials=credentials, http_client=pool, region="us-east-1")


def test_the_directory_decides_who_gets_in(tmp_path, stack, slapd):
    ana, ben, _, dan, root = (slapd.hire(name) for name in ["ana", "ben", "cho", "dan", "root"])
    potters = slapd.group("potters", ana)
    staff = slapd.group("staff", potters, ben, dan, root)
    slapd.change(potters, "add", "member", staff)
    ops = slapd.add(f"cn=ops,ou=groups,{BASE}", objectClass="posixGroup", gidNumber=7, memberUid=["ben", "potters"])
    # The first server takes connections, and never answers.
    silent = f"ldap://127.0.0.1:{stack.enter_context(socket.create_server(('127.0.0.1', 0))).getsockname()[1]}"
    groups = {"allowed_groups": "Staff", "admin_groups": "ops", "team_groups": "pot*"}
    by_mail = "(&(objectClass=person)(|(uid=%s)(mail=%s)))"
    company = Company(tmp_path, stack, slapd, servers=f"{silent},{slapd.url}", timeout="3s", user_filter=by_mail, **groups)
    company.admin("user", "create", "dan", "--password-stdin", input=drive_user.PASSWORD)

    assert [company.sign_in(name).status_code for name in ["ANA", "ben"]] == [200, 200]
    assert [company.users()[name]["admin"] for name in ["ana", "ben"]] == [False, True]
    assert [team["name"] for team in json.loads(company.admin("--json", "team", "list"))["teams"]] == ["potters"]
    assert company.members("potters") == ["ana", "ben"], "ben is in it through staff"
    for name, password in [("ana", "wrong"), ("ana", ""), ("ana", "\0"), ("an*", PASSWORD), ("x)(uid=ana", PASSWORD), (ana, PASSWORD)]:
        assert company.sign_in(name, password).status_code == 401, (name, password)
    assert company.sign_in("cho").status_code == company.assume("cho") == 403
    for local in ["dan", "root"]:
        assert [company.sign_in(local).status_code, company.sign_in(f"{local}@kiln.test").status_code, company.assume(local)] == [401, 403, 403]
    assert company.assume("dan", drive_user.PASSWORD) == 403
    assert sorted(company.users()) == ["ana", "ben", "dan", "root"]
    assert "change it there" in company.refusal("user", "set-password", "ana", "--password-stdin", input=drive_user.PASSWORD)
    told = company.refusal("ldap", "check", "ana")
    assert all(part in told for part in [f"{silent}: no answer", f"{slapd.url}: works", "potters, staff", "ana@kiln.test"]), told

    company.minio("ana").make_bucket(bucket_name="of-ana")
    with pytest.raises(Exception, match="AccessDenied"):
        company.minio("ana", policy=policy({"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"})).remove_bucket(bucket_name="of-ana")
    slapd.change(ops, "delete", "memberUid", "ben")
    slapd.change(potters, "delete", "member", staff)
    company.wait_for("ben", admin=False)
    wait_until("ben has left the team", lambda: company.members("potters") == ["ana"])
    slapd.change(ana, "replace", "uid", "anna")
    assert [company.sign_in(name).status_code for name in ["anna", "ana"]] == [200, 200] and "anna" not in company.users()

    # All names of a person share one budget, at both doors.
    wait_until("the attempts are used up", lambda: company.assume("ben@kiln.test", "wrong") == 429)
    assert company.sign_in("ben").status_code == company.assume("ben") == 429
    assert "pass+word" not in company.server.log.read_text() and "LDAPPassword" not in company.server.log.read_text()


def test_the_page_for_apps_refuses_in_korean(tmp_path, stack, slapd):
    slapd.hire("cho")
    slapd.group("staff", slapd.hire("ana"), slapd.hire("dan"))
    company = Company(tmp_path, stack, slapd, allowed_groups="staff", user_filter="(&(objectClass=person)(|(uid=%s)(mail=%s)))")
    company.admin("user", "create", "dan", "--password-stdin", input=drive_user.PASSWORD)

    def page(name: str, **more) -> str:
        form = CLIENT | {"redirect_uri": "", "username": name, "password": PASSWORD} | more
        return company.call("POST", "/oauth2/authorize", data=form, headers={"Accept-Language": "ko-KR,en;q=0.8"}).text

    assert '<main lang="ko"><h1>거의 끝났습니다</h1>' in page("ana")
    assert ">이 서버를 사용할 수 있는 그룹에 속해 있지 않습니다.<" in page("cho")
    assert ">이 서버에서 다른 사용자가 같은 이름을 쓰고 있습니다. 관리자에게 문의하세요.<" in page("dan@kiln.test")
    broken = page("ana", response_type="token")
    assert "<h1>로그인할 수 없습니다</h1>" in broken and ">요청이 올바르지 않습니다. (response_type must be code)<" in broken
    slapd.stop()
    assert ">지금은 서버를 사용할 수 없습니다. 잠시 후 다시 시도하세요.<" in page("ana")


def test_a_new_person_cannot_take_the_title_of_a_space(tmp_path, stack, slapd):
    slapd.hire("billing")
    company = Company(tmp_path, stack, slapd)
    company.admin("space", "create", "first-name")
    company.admin("space", "rename", "first-name", "Billing")
    assert "somebody else has your name" in company.sign_in("billing").text
    assert "billing" not in company.users()


def test_groups_become_teams_before_anybody_signs_in(tmp_path, stack, slapd):
    slapd.group("team-kiln", slapd.hire("ana"))
    for name in ["staff", "team-not valid!"]:
        slapd.group(name)
    slapd.add(f"cn=team-lead,ou=groups,{BASE}", objectClass="person", sn="no group")
    company = Company(tmp_path, stack, slapd, team_groups="Team-*,ops")

    def teams() -> list[tuple]:
        return [(team["name"], team["from_group"]) for team in json.loads(company.admin("--json", "team", "list"))["teams"]]

    wait_until("the group is a team", lambda: teams() == [("team-kiln", True)])
    company.admin("space", "create", "market")
    company.admin("space", "add", "market", "team-kiln", "--team", "--role", "editor")
    assert company.sign_in("ana").ok and company.members("team-kiln") == ["ana"]
    slapd.group("ops")
    wait_until("a later group is a team", lambda: teams() == [("ops", True), ("team-kiln", True)])
    wait_until("only these two checks wrote", lambda: company.server.log.read_text().count("have become teams") == 2)


def test_who_leaves_is_locked_out_but_a_fault_locks_nobody_out(tmp_path, stack, slapd):
    ana, ben, cho = (slapd.hire(name) for name in ["ana", "ben", "cho"])
    staff = slapd.group("staff", ana, ben, cho)
    company = Company(tmp_path, stack, slapd, allowed_groups="staff", adopt_users="true")
    for local in ["cho", "eve"]:
        company.admin("user", "create", local, "--password-stdin", input=drive_user.PASSWORD)
    number = company.users()["cho"]["id"]
    attempts = [("cho", drive_user.PASSWORD), ("cho", PASSWORD), ("cho", drive_user.PASSWORD), ("ben", PASSWORD)]
    assert [company.sign_in(*attempt).status_code for attempt in attempts] == [200, 200, 401, 200]
    assert company.users()["cho"]["id"] == number

    bearer, session, s3 = company.bearer("ana"), company.minio("ana"), drive_user.s3_of(BINARY, company.server, "ana")
    app_password = company.call("POST", "/account/app_passwords", headers=bearer, json={"name": "phone"}).json()["password"]

    def doors() -> list[int]:
        token = company.call("GET", "/account/sessions", headers=bearer)
        return [token.status_code, company.call("PROPFIND", "/remote.php/webdav/", auth=("ana", app_password), headers={"Depth": "0"}).status_code]

    assert doors() == [200, 207] and session.list_buckets() is not None and s3.list_buckets()
    slapd.change(ana, "add", "pwdAccountLockedTime", "000001010000Z")
    wait_until("ana is locked out", lambda: doors() == [401, 401])
    wait_until("her key is refused", lambda: fails(s3.list_buckets))
    assert fails(session.list_buckets) and not company.sign_in("ana").ok and company.assume("ana") == 403
    slapd.change(ana, "delete", "pwdAccountLockedTime")
    wait_until("ana is back, without her sign-ins", lambda: doors() == [401, 207])

    def enabled() -> list[bool]:
        return [company.users()[name]["enabled"] for name in ["ana", "ben", "cho"]]

    slapd.tool("ldapmodrdn", "-r", staff, "cn=crew")
    company.wait_for_log("too many people are missing")
    assert enabled() == [True] * 3
    slapd.tool("ldapmodrdn", "-r", staff.replace("staff", "crew"), "cn=staff")
    slapd.stop()
    company.wait_for_log("cannot ask the directory about")
    assert enabled() == [True] * 3
    assert [company.sign_in("ana").status_code, company.assume("ana"), company.sign_in("eve", drive_user.PASSWORD).status_code] == [503, 503, 200]
    wait_until("guesses still count", lambda: company.sign_in("eve", "wrong").status_code == 429)
    slapd.start()

    slapd.tool("ldapdelete", ben)
    slapd.hire("ben")
    company.wait_for("ben", enabled=False)
    assert "somebody else has your name" in company.sign_in("ben").text
    slapd.change(staff, "delete", "member", cho)
    company.wait_for("cho", enabled=False)
    assert enabled() == [True, False, False]


def test_when_everybody_is_missing_only_those_who_have_left_are_locked_out(tmp_path, stack, slapd):
    names = ["ana", "ben", "cho", "dan"]
    ana, ben, cho, dan = (slapd.hire(name) for name in names)
    staff, people = slapd.group("staff", ana, ben, cho, dan), f"ou=people,{BASE}"
    company = Company(tmp_path, stack, slapd, allowed_groups="staff")
    assert [company.sign_in(name).status_code for name in names] == [200] * 4

    def staying() -> list[str]:
        company.wait_for_log("too many people are missing")
        return [name for name in names if company.users()[name]["enabled"]]

    # The base is wrong now: it is there, but the people are elsewhere.
    slapd.tool("ldapmodrdn", "-r", people, "ou=moved")
    slapd.add(people, objectClass="organizationalUnit")
    assert staying() == names
    slapd.tool("ldapdelete", ana.replace("ou=people", "ou=moved"))
    slapd.change(ben.replace("ou=people", "ou=moved"), "add", "pwdAccountLockedTime", "000001010000Z")
    company.wait_for("ana", enabled=False)
    company.wait_for("ben", enabled=False)
    assert staying() == ["cho", "dan"]

    slapd.tool("ldapdelete", people)
    slapd.tool("ldapmodrdn", "-r", f"ou=moved,{BASE}", "ou=people")
    # The last two leave the group in one step.
    slapd.change(staff, "replace", "member", slapd.admin)
    company.wait_for("cho", enabled=False)
    company.wait_for("dan", enabled=False)


def test_mail_and_second_factors(tmp_path, stack, slapd):
    ana, _, _ = (slapd.hire(name) for name in ["ana", "ben", "cho"])
    relay = Relay(tmp_path, stack)
    company = Company(tmp_path, stack, slapd, relay.settings, adopt_users="true")
    for local in ["ben", "eve"]:
        company.admin("user", "create", local, "--password-stdin", input=drive_user.PASSWORD)
    assert company.sign_in("ana").ok and company.admin("mail", "address", "ana").strip() == "ana@kiln.test"
    slapd.change(ana, "replace", "mail", "ana@example.com")
    wait_until("the address follows", lambda: company.admin("mail", "address", "ana").strip() == "ana@example.com")
    assert [company.sign_in("Ana@example.com", password).status_code for password in (PASSWORD, "wrong")] == [200, 401]
    company.admin("mail", "address", "eve", "eve@example.com")
    assert [company.call("POST", "/account/mail/forgotten", json={"user": name}).status_code for name in ["ana", "eve"]] == [204, 204]
    relay.token("eve", 1)
    wait_until("the outbox is sent", lambda: json.loads(company.admin("--json", "mail", "status"))["waiting"] == 0)
    assert not relay.of("ana")
    slapd.change(ana, "delete", "mail")
    wait_until("the address is gone", lambda: company.admin("mail", "address", "ana").strip() == "none")

    session = company.minio("ana")
    assert not fails(session.list_buckets)
    slapd.change(ana, "replace", "uid", "anna")
    for name in ["ana", "ben"]:
        company.admin("user", "second-factor", "require", name)
    # By her name here, by her name there, and as a user who is adopted.
    assert [company.assume(name) for name in ["ana", "anna", "ben"]] == [403] * 3
    assert fails(session.list_buckets) and not company.sign_in("anna").ok
    for name in ["ana", "ben"]:
        company.admin("user", "second-factor", "waive", name)
    assert [company.assume(name) for name in ["ana", "anna", "ben"]] == [200] * 3
    company.admin("user", "second-factor", "require", "--all")
    assert company.assume("cho") == 403, "a new person"


def fails(call) -> bool:
    try:
        call()
    except (ClientError, S3Error) as error:
        assert "AccessDenied" in str(error) or "InvalidAccessKeyId" in str(error), error
        return True
    return False


def test_an_unknown_certificate_gets_no_password(tmp_path, stack, slapd):
    slapd.hire("ana")
    company = Company(tmp_path, stack, slapd, servers=f"{slapd.url},{slapd.tls_url}", ca="")
    assert company.sign_in("ana").status_code == 503
    assert company.refusal("ldap", "check").count("UnknownIssuer") == 2


def test_minios_variables_give_only_the_policies_of_groups(hosts, slapd):
    slapd.group("readers", slapd.hire("ana"))
    ben = slapd.hire("ben")
    variables = {
        "SERVER_ADDR": slapd.url.removeprefix("ldap://"), "SERVER_INSECURE": "on", "LOOKUP_BIND_DN": slapd.reader,
        "LOOKUP_BIND_PASSWORD": PASSWORD, "USER_DN_SEARCH_BASE_DN": f"ou=former,{BASE};ou=people,{BASE}",
        "USER_DN_SEARCH_FILTER": "(mail=%s)", "GROUP_SEARCH_BASE_DN": BASE, "GROUP_SEARCH_FILTER": "(&(objectclass=groupOfNames)(member=%d))",
    }  # fmt: skip
    hosts.start(0, listed=1, **{f"MINIO_IDENTITY_LDAP_{name}": value for name, value in variables.items()})
    hosts.wait(lambda: hosts.health(0) == 200)
    hosts.s3(0).create_bucket(Bucket="kept")
    hosts.s3(0).put_object(Bucket="kept", Key="a", Body=b"a")
    iam = boto3.Session(minio_hosts.USER, minio_hosts.PASSWORD, region_name="us-east-1").client("iam", endpoint_url=hosts.url(0))
    iam.create_group(GroupName="readers")
    iam.attach_group_policy(GroupName="readers", PolicyArn="arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess")

    keys = LdapIdentityProvider(hosts.url(0), "ana@kiln.test", PASSWORD).retrieve()
    s3 = boto3.Session(keys.access_key, keys.secret_key, keys.session_token, region_name="us-east-1").client("s3", endpoint_url=hosts.url(0))
    assert s3.get_object(Bucket="kept", Key="a")["Body"].read() == b"a"
    assert code_of(s3.delete_object, Bucket="kept", Key="a") == code_of(s3.create_bucket, Bucket="own") == "AccessDenied"
    with pytest.raises(ValueError, match="403"):
        LdapIdentityProvider(hosts.url(0), "ben@kiln.test", PASSWORD).retrieve()

    # The policies of a DN, in another spelling than the directory's.
    iam.create_group(GroupName=ben.upper())
    iam.attach_group_policy(GroupName=ben.upper(), PolicyArn="arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess")
    provider = LdapIdentityProvider(hosts.url(0), "ben@kiln.test", PASSWORD)
    as_ben = MinioAdmin(endpoint=hosts.url(0).removeprefix("http://"), credentials=provider, secure=False)
    as_ben.add_service_account(access_key="of-ben", secret_key="a-password")
    iam.create_user(UserName="built-in")
    iam.attach_user_policy(UserName="built-in", PolicyArn="arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess")
    built_in = iam.create_access_key(UserName="built-in")["AccessKey"]
    of_ben, of_built_in = (
        boto3.Session(*pair, region_name="us-east-1").client("s3", endpoint_url=hosts.url(0))
        for pair in [("of-ben", "a-password"), (built_in["AccessKeyId"], built_in["SecretAccessKey"])]
    )
    assert of_ben.get_object(Bucket="kept", Key="a")["Body"].read() == b"a"
    assert code_of(of_ben.delete_object, Bucket="kept", Key="a") == code_of(of_built_in.get_object, Bucket="kept", Key="a") == "AccessDenied"


def test_credentials_in_an_account_end_with_a_group_or_the_person(tmp_path, stack, slapd):
    ana, ben, cho = (slapd.hire(name) for name in ["ana", "ben", "cho"])
    _, writers, choir = slapd.group("readers", ana, ben, cho), slapd.group("writers", ana), slapd.group("choir", cho)
    company = Company(tmp_path, stack, slapd, account="root")
    company.server.endpoint.boto3().create_bucket(Bucket="kept")
    iam = company.server.endpoint.boto3("iam")
    for group, rights in [("readers", "ReadOnly"), ("writers", "Full")]:
        iam.create_group(GroupName=group)
        iam.attach_group_policy(GroupName=group, PolicyArn=f"arn:aws:iam::aws:policy/AmazonS3{rights}Access")
    sessions = {name: company.minio(name) for name in ["ana", "ben", "cho"]}

    def working() -> list[str]:
        return [name for name, session in sessions.items() if not fails(session.list_buckets)]

    assert working() == ["ana", "ben", "cho"]
    sessions["ana"].make_bucket(bucket_name="written")
    # A group without a policy gave nothing, and a further group takes nothing away.
    slapd.change(choir, "delete", "member", cho)
    slapd.change(writers, "add", "member", cho)
    slapd.change(ben, "add", "pwdAccountLockedTime", "000001010000Z")
    wait_until("the credentials of ben have ended", lambda: working() == ["ana", "cho"])
    slapd.change(writers, "delete", "member", ana)
    wait_until("the credentials of ana have ended", lambda: working() == ["cho"])

    renewed = company.minio("ana")
    assert not fails(renewed.list_buckets) and fails(lambda: renewed.remove_bucket(bucket_name="written"))
    company.minio("cho").remove_bucket(bucket_name="written")
    assert working() == ["cho"]


@pytest.mark.skipif(os.geteuid() != 0, reason="NOT TESTED: Active Directory (Samba needs root)")
def test_active_directory(tmp_path, stack):
    samba = Samba(tmp_path)
    stack.callback(samba.stop)
    samba.start()
    ana, ben, cho = (samba.hire(name) for name in ["ana", "ben", "cho"])
    samba.group("ops", samba.group("potters", ana))
    groups = {"allowed_groups": "Domain Users", "admin_groups": "ops"}
    company = Company(tmp_path, stack, samba, servers=samba.url, bind_dn=samba.hire("reader"), base=BASE, group_base="", **groups)
    assert [company.sign_in(name).status_code for name in ["ana@kiln.test", "BEN", "cho"]] == [200] * 3
    assert [company.sign_in("ana", password).status_code for password in ["", "wrong"]] == [401, 401]
    assert [company.users()[name]["admin"] for name in ["ana", "ben"]] == [True, False]
    assert "works" in company.admin("ldap", "check", "ana")

    samba.tool("ldapmodrdn", "-r", ana, "CN=Anna")
    samba.change(ben, "replace", "userAccountControl", 514)
    samba.change(cho, "replace", "accountExpires", 126444736000000000)
    company.wait_for("ben", enabled=False)
    company.wait_for("cho", enabled=False)
    assert company.users()["ana"]["enabled"] and "disabled or has expired" in company.refusal("ldap", "check", "ben")
    samba.tool("ldapdelete", f"CN=Anna,CN=Users,{BASE}")
    company.wait_for("ana", enabled=False)


def test_a_clock_that_goes_back_revives_no_expired_account(tmp_path, stack, slapd, monkeypatch):
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
    if not library:
        pytest.skip("NOT TESTED: wrong clocks need libfaketime")
    ana, offset, day = slapd.hire("ana"), tmp_path / "offset", 24 * 60 * 60
    slapd.change(ana, "add", "objectClass", "shadowAccount")
    slapd.change(ana, "add", "shadowExpire", int(time.time()) // day - 1)
    offset.write_text("+0\n")
    with monkeypatch.context() as patch:
        faked = {"FAKETIME_TIMESTAMP_FILE": offset, "FAKETIME_DONT_FAKE_MONOTONIC": 1, "FAKETIME_CACHE_DURATION": 1, "NO_FAKE_STAT": 1}
        for name, value in (faked | {"LD_PRELOAD": library}).items():
            patch.setenv(name, str(value))
        # Its certificate is not valid yet at the wrong date.
        company = Company(tmp_path, stack, slapd, servers=slapd.url, start_tls="false")
    (tmp_path / "next").write_text(f"-{3 * day}\n")
    (tmp_path / "next").replace(offset)

    def is_back():
        company.sign_in("nobody")
        return time.strftime("\n%Y-%m-%dT", time.gmtime(time.time() - 3 * day)) in company.server.log.read_text()

    wait_until("the clock is back", is_back)
    assert company.sign_in("ana").status_code == 403
