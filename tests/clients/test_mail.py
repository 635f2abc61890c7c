"""Mail against a real SMTP server (aiosmtpd), which demands TLS and a password, and is stopped and started."""

import email
import email.policy
import json
import os
import re
import ssl
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
import requests
import trustme
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult

from cluster import Cluster, Member
from contract import Contract
from drive_user import PASSWORD, administer, sign_in, sign_up
from password_doors import Doors, error_of
from server import Server, free_ports
from test_replication import wait_until

BINARY = Path(os.environ.get("ONGGI_BIN", ""))
ORIGIN, SECRET, NEW = "https://drive.example", "the password of the relay", "another password of these tests"


class Relay:
    """Refuses mail for gone@, defers that for full@, and does not relay that for far@. It refuses the sender of
    mail for picky@ only after the content."""

    def __init__(self, folder: Path, stack: ExitStack, security="starttls"):
        self.port, self.security, self.mails, self.controller = free_ports(1)[0], security, [], None
        authority, self.password_file = trustme.CA(), folder / "relay-password"
        authority.cert_pem.write_to_path(folder / "relay.pem")
        self.password_file.write_text(SECRET + "\n")
        self.context = self.context_of(authority)
        mail = {
            "server": f"127.0.0.1:{self.port}", "security": security, "ca": folder / "relay.pem", "user": "onggi",
            "password_file": self.password_file, "from": "Onggi <onggi@drive.example>", "web_origin": ORIGIN, "alarm_delay": "3s",
        }  # fmt: skip
        self.settings = [f"mail.{name}={value}" for name, value in mail.items()]
        self.start(self.context)
        stack.callback(self.stop)

    @staticmethod
    def context_of(authority) -> ssl.SSLContext:
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        authority.issue_cert("127.0.0.1").configure_cert(context)
        return context

    def start(self, context) -> None:
        """Without a context, it offers no TLS and takes the password all the same."""
        self.stop()
        starts = context is not None and self.security == "starttls"
        tls = {"tls_context": context, "require_starttls": True} if starts else {"ssl_context": context, "auth_require_tls": False}
        self.controller = Controller(self, "127.0.0.1", self.port, server_hostname="relay", authenticator=self.admit, auth_required=True, **tls)
        self.controller.start()

    def stop(self) -> None:
        if self.controller:
            self.controller.stop()
        self.controller = None

    def admit(self, server, session, envelope, mechanism, login):
        return AuthResult(success=(login.login, login.password) == (b"onggi", SECRET.encode()), handled=False)

    async def handle_RCPT(self, server, session, envelope, address, options):
        envelope.rcpt_tos.append(address)
        answers = {"gone": "550 no such mailbox", "full": "452 the mailbox is full", "far": "554 5.7.1 Relay access denied"}
        return answers.get(address.split("@")[0], "250 OK")

    async def handle_DATA(self, server, session, envelope):
        if envelope.rcpt_tos == ["picky@example.com"]:
            return "554 Message rejected: the address is not verified"
        self.mails.append((envelope.rcpt_tos, envelope.content, email.message_from_bytes(envelope.content, policy=email.policy.default)))
        return "250 OK"

    def of(self, name: str) -> list:
        return [mail for to, _, mail in self.mails if to == [f"{name}@example.com"]]

    def mail(self, name: str, number: int):
        """Waits for the mail with this number, from 1."""
        return wait_until(f"mail {number} for {name}", lambda: self.of(name)[number - 1 :])[0]

    def token(self, name: str, number: int) -> str:
        return re.search(rf"^{ORIGIN}/mail#(\S+)", self.mail(name, number).get_content(), re.MULTILINE)[1]


class Office:
    def __init__(self, folder: Path, stack: ExitStack):
        self.relay = Relay(folder, stack)
        self.server = Server.start(BINARY, folder, tls=True, settings=self.relay.settings)
        stack.callback(self.server.stop)
        self.owner = sign_up(BINARY, self.server, "owner")
        document = requests.get(f"{self.server.web}/docs/openapi.json", verify=str(self.owner.ca_file), timeout=60).json()
        self.api = Contract(document, self.owner)

    def admin(self, *command: str) -> dict:
        return json.loads(administer(BINARY, self.server, "--json", *command))

    def refusal(self, *command: str) -> str:
        with pytest.raises(subprocess.CalledProcessError) as failed:
            self.admin(*command)
        return failed.value.stderr

    def hire(self, name: str):
        user = sign_up(BINARY, self.server, name)
        self.admin("mail", "address", name, f"{name}@example.com")
        return user

    def post(self, user, path: str, /, **body):
        return self.api.ask("post", path, token=user and user.token, json=body)

    def use(self, token: str, password=NEW) -> int:
        return self.post(None, "/account/mail/link/use", token=token, password=password).status_code

    def forget(self, name: str):
        return self.api.ask("post", "/account/mail/forgotten", token=None, json={"user": name}, headers={"Host": "127.0.0.1:1"})

    def share(self, path: str, name: str, role="viewer") -> None:
        self.post(self.owner, "/files/create_folder", path=path)
        self.post(self.owner, "/members/set", path=path, user=name, role=role).raise_for_status()

    def settles(self, waiting=0) -> None:
        wait_until("the outbox is sent", lambda: self.admin("mail", "status")["waiting"] == waiting)


@pytest.fixture(scope="module")
def office(tmp_path_factory):
    with ExitStack() as stack:
        yield Office(tmp_path_factory.mktemp("office"), stack)


def test_nothing_is_sent_without_tls_trust_or_the_password(office):
    relay, test = office.relay, ("mail", "test", "ops@example.com")
    for context, why in [(None, "STARTTLS"), (Relay.context_of(trustme.CA()), "certificate")]:
        relay.start(context)
        assert why in office.refusal(*test)
    relay.start(relay.context)
    relay.password_file.write_text("wrong")
    assert "535" in office.refusal(*test)
    relay.password_file.write_text(SECRET)
    assert "not a mail address" in office.refusal("mail", "test", "ops@example.com\r\nRCPT TO:<b@example.com>")
    office.admin(*test)
    [mail] = relay.of("ops")
    assert (mail["Auto-Submitted"], mail.get_content_type()) == ("auto-generated", "text/plain")
    assert mail["Date"] and mail["Message-ID"].endswith("@drive.example>")


def test_an_invitation_and_a_forgotten_password(office):
    assert office.admin("mail", "invite", "ann@example.com", "--name", "ann") == {"name": "ann", "link": None}
    token = office.relay.token("ann", 1)
    opened = office.post(None, "/account/mail/link", token=token).json()
    assert opened == {"kind": "invitation", "user": "ann", "address": "ann@example.com", "display_address": "ann@example.com"}
    guessed = ("B" if token[0] == "A" else "A") + token[1:]
    assert [office.use(guessed), office.use(token, "short"), office.use(token, PASSWORD), office.use(token)] == [400, 400, 204, 400]
    ann = sign_in(office.server, "ann")
    assert "already a user" in office.refusal("mail", "invite", "other@example.com", "--name", "ANN")

    office.admin("user", "create", "program")
    office.admin("mail", "address", "program", "program@example.com")
    office.admin("mail", "address", "root", "root@example.com")
    answers = [office.forget(name) for name in ("nobody", "program", "owner", "root", "Ann")]
    assert {(answer.status_code, answer.text) for answer in answers} == {(204, "")}
    ended = office.relay.token("ann", 2)
    office.admin("mail", "address", "ann", "anna@example.com")
    assert office.use(ended) == 400
    office.forget("ann")
    used = office.post(None, "/account/mail/link/use", token=office.relay.token("anna", 1), password=NEW)
    assert (used.status_code, used.text, used.headers.get("Set-Cookie")) == (204, "", None)
    assert office.api.ask("get", "/account", token=ann.token).status_code == 401
    assert office.post(None, "/console/session", user="ann", password=NEW).status_code == 200
    office.settles()
    assert not office.relay.of("program")
    assert not [mail for mail in office.relay.of("root") if "/mail#" in mail.get_content()]
    office.admin("mail", "address", "root", "none")
    assert office.relay.mail("anna", 2)["Subject"] == "Your password was changed"


def test_mailed_links_on_the_command_line(office, tmp_path):
    def drive(verb, *flags, user="ivo", lines=()) -> str:
        typed = [BINARY, "drive", "--home", tmp_path, verb, office.server.web, "--user", user, "--ca", office.owner.ca_file, *flags]
        done = subprocess.run(typed, input="\n".join(lines), capture_output=True, text=True, timeout=60, check=False)
        return done.stdout if done.returncode == 0 else f"failed: {done.stderr}"

    def use(number, *password, user="ivo", to="ivo") -> str:
        return drive("use-link", "--password-stdin", user=user, lines=[f"{ORIGIN}/mail#{office.relay.token(to, number)}", *password])

    office.admin("mail", "invite", "ivo@example.com", "--name", "ivo")
    assert "this link is for the user ivo" in use(1, NEW, user="owner")
    assert use(1, NEW, user="Ivo") == "the password is set\n"
    assert "the link has expired" in use(1, NEW)
    assert drive("forgot-password") == drive("forgot-password", user="nobody")
    assert use(2, PASSWORD) == "the password is set\n"
    office.post(sign_in(office.server, "ivo"), "/account/mail/address", address="ivan@example.com", password=PASSWORD).raise_for_status()
    assert use(1, to="ivan") == "the address is confirmed\n"
    office.settles()


def test_mail_is_no_way_round_a_second_factor(office, tmp_path):
    fay = office.hire("fay")
    doors = Doors(fay.url, fay.ca_file, "fay")
    _, codes = doors.enrol()

    def drive(code, *command):
        typed = [BINARY, "drive", "--home", tmp_path, *command, "--password-stdin"]
        return subprocess.run(typed, input=f"{PASSWORD}\n{code}", capture_output=True, text=True, timeout=60, check=False).returncode == 0

    assert drive(codes[0], "login", fay.url, "--user", "fay", "--ca", fay.ca_file)
    assert [drive(code, "mail", "--address", "faye@example.com") for code in ("", codes[0], codes[1])] == [False, False, True]
    pending = office.relay.token("faye", 1)
    office.forget("fay")
    assert [office.use(office.relay.token("fay", 1)), office.use(pending)] == [204, 400]
    doors.password = NEW
    assert error_of(doors.page()) == "second_factor_required"


def test_people_change_their_address_with_the_password_and_a_confirmation(office, tmp_path):
    ben = office.hire("ben")

    def drive(*command):
        typed = [BINARY, "drive", "--home", tmp_path, "--json", *command]
        return json.loads(subprocess.run(typed, input=PASSWORD, capture_output=True, text=True, timeout=60, check=True).stdout)

    change = {"address": "benny@example.com", "password": PASSWORD}
    assert office.post(ben, "/account/mail/address", **change | {"password": "wrong"}).status_code == 401
    program = {"token": None, "auth": ("ben", office.post(ben, "/account/app_passwords", name="scanner").json()["password"])}
    for path, body in [("/account/mail/address", change), ("/account/mail", {"muted": []})]:
        assert office.api.ask("post", path, json=body, **program).status_code == 403
    drive("login", office.server.web, "--user", "ben", "--password-stdin", "--ca", ben.ca_file)
    asked = drive("mail", "--address", "benny@example.com", "--password-stdin", "--off", "shares,mentions")
    assert (asked["address"], asked["pending_address"], asked["muted"]) == ("ben@example.com", "benny@example.com", ["shares", "mentions"])
    assert office.use(office.relay.token("benny", 1)) == 204
    assert office.api.ask("get", "/account/mail", token=ben.token).json()["address"] == "benny@example.com"
    sign_in(office.server, "ben")
    assert [office.post(ben, "/account/mail/address", **change).status_code for _ in range(3)] == [200, 200, 429]
    office.settles()

    before = len(office.relay.mails)
    office.share("/muted", "ben")
    office.settles()
    assert len(office.relay.mails) == before
    assert office.post(ben, "/account/mail", muted=[]).json()["muted"] == []
    assert office.api.ask("get", "/account/mail/server", token=None).json() == {"available": True}


def test_a_share_is_told_once_and_its_name_stays_text(office):
    office.post(office.hire("cleo"), "/account/mail", language="ko")
    name = "\u202e" + "옹기 " * 30 + "jar"
    office.share(f"/{name}", "cleo")
    mail = office.relay.mail("cleo", 1)
    assert mail["Subject"] == f"owner 님이 “\ufffd{name[1:]}” 항목을 공유했습니다"
    assert f"{ORIGIN}/with-me" in mail.get_content()
    assert all(raw.isascii() and max(map(len, raw.splitlines())) <= 998 for _, raw, _ in office.relay.mails)
    office.share(f"/{name}", "cleo", role="editor")
    office.settles()
    assert len(office.relay.of("cleo")) == 1


def test_mail_is_in_the_language_of_the_page_until_one_is_chosen(office):
    hana = office.hire("hana")
    doors, account = Doors(hana.url, hana.ca_file, "hana"), {"user": "hana", "password": PASSWORD}
    cookies = doors.ask("post", "/console/session", json=account, headers={"Accept-Language": "fi, ko-KR;q=0.9, en;q=0.8"}).cookies
    office.share("/jars", "hana")
    assert office.relay.mail("hana", 1)["Subject"] == "owner 님이 “jars” 항목을 공유했습니다"

    def after_page(language) -> str:
        doors.ask("get", "/console/session", cookies=cookies, headers={"Accept-Language": language}).raise_for_status()
        return office.api.ask("get", "/account/mail", token=hana.token).json()["language"]

    assert [after_page(language) for language in (None, "fi", "ko")] == ["ko", "en", "ko"]
    office.post(hana, "/account/mail", language="ko")
    assert after_page("en") == "ko"


def test_a_server_that_is_down_loses_nothing(office, tmp_path):
    dora, _ = office.hire("dora"), office.hire("leaver")
    office.post(dora, "/files/create_folder", path="/inbox")
    link = {"token": office.post(dora, "/links/create", path="/inbox", role="drop").json()["url"].rsplit("/", 1)[1]}
    office.relay.stop()
    for number in range(25):
        office.api.ask("post", "/s/{token}/upload", token=None, into=link, params={"path": f"/{number}.txt"}, data=b"a").raise_for_status()
    office.share("/plans", "leaver")
    office.admin("user", "disable", "leaver")
    office.admin("mail", "invite", "emil@example.com")
    wait_until("the status says why", lambda: str(office.relay.port) in (office.admin("mail", "status")["problem"] or ""))
    metrics = f"{office.server.web}/metrics"
    wait_until("a metric", lambda: re.search(r"^onggi_mail_late_seconds\S* [1-9]", requests.get(metrics, verify=str(dora.ca_file), timeout=60).text, re.MULTILINE))
    (tmp_path / "key").write_text("5e" * 32)
    office.admin("master-key", "change", str(tmp_path / "key"))
    office.admin("master-key", "finish")
    office.server.restart()
    office.relay.start(office.relay.context)
    office.settles()
    [digest] = office.relay.of("dora")
    assert digest["Subject"] == "New upload in “inbox” (and 24 more)" and f"{ORIGIN}/drive/inbox" in digest.get_content()
    assert not office.relay.of("leaver")
    token = office.relay.token("emil", 1)
    assert office.use(token) == 204
    files = [path for path in office.server.data_dir.rglob("*") if path.is_file()]
    for path in [office.server.log, *files]:
        # The search index replaces its files meanwhile.
        with suppress(FileNotFoundError):
            assert path.stat().st_size >= 1 << 27 or token.encode() not in path.read_bytes(), path


def test_a_refusal_is_shown_and_blocks_nothing(office):
    for name in ("gone", "full", "finn"):
        office.admin("mail", "invite", f"{name}@example.com")
    office.relay.mail("finn", 1)
    office.settles(waiting=1)
    status = office.admin("mail", "status")
    assert status["refused"] == 1 and re.match("gone@example.com: .*550.*no such mailbox", status["refusals"][0]["problem"])
    assert "the mailbox is full" in status["problem"]
    office.admin("user", "delete", "full@example.com")
    assert office.admin("mail", "status")["waiting"] == 0


def test_mail_that_is_not_relayed_waits_and_blocks_nothing(office):
    for name in ("far", "picky", "near"):
        office.admin("mail", "invite", f"{name}@example.com")
    office.relay.mail("near", 1)
    wait_until("the status says why", lambda: "Relay access denied" in (office.admin("mail", "status")["problem"] or ""))
    office.settles(waiting=2)
    for name in ("far", "picky"):
        office.admin("user", "delete", f"{name}@example.com")


def test_without_a_server_the_admin_passes_the_link_on(drive_server):
    def invite() -> str:
        link = json.loads(administer(BINARY, drive_server, "--json", "mail", "invite", "gina@example.com", "--name", "invited"))["link"]
        assert link.startswith(f"{drive_server.web}/mail#")
        return link.split("#")[1]

    def post(path, **body) -> int:
        return requests.post(f"{drive_server.web}/account/mail{path}", json=body, verify=str(drive_server.endpoint.ca_file), timeout=60).status_code

    assert [post("/link/use", token=token, password=PASSWORD) for token in (invite(), invite())] == [400, 204]
    sign_in(drive_server, "invited")
    assert post("/forgotten", user="invited") == 400


def test_a_cluster_tells_its_admins_once_and_also_without_a_majority(tmp_path):
    with ExitStack() as stack:
        relay, cluster = Relay(tmp_path, stack, security="tls"), Cluster(BINARY, tmp_path)
        for number in range(3):
            member = Member(BINARY, tmp_path / f"n{number}", cluster.keys)
            member.settings = relay.settings
            member.start(cluster.members[0].admin("token", "create") if cluster.members else None)
            stack.callback(member.kill)
            cluster.members.append(member)
        cluster.wait_until_settled(copies=3)
        first, second, third = cluster.members
        second.admin("mail", "address", "root", "root@example.com")

        def told(news: str) -> set[str]:
            """Returns the times of this news. A mail may be sent twice, but then with the same time."""
            return {time for mail in relay.of("root") for time in re.findall(rf"^Alarm {news}: OnggiNodeDown\s+(\S+)", mail.get_content(), re.MULTILINE)}

        # It never comes back, so no stall of the machine can end its alarm.
        first.kill()
        wait_until("the alarm", lambda: told("on machine 1"))
        wait_until("it has left the outbox", lambda: second.admin("mail", "status")["waiting"] == 0)
        before = told("on machine 3")
        third.kill()
        wait_until("an alarm that cannot be stored", lambda: told("on machine 3") - before)
        assert (len(told("on machine 1")), told("over on machine 1")) == (1, set())
        before = told("over on machine 3")
        third.start()
        wait_until("its end", lambda: told("over on machine 3") - before)
