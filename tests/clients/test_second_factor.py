"""Second factors at every door that takes a password, with codes from `oathtool`. Real passkeys need tests/console."""

import base64
import hashlib
import json
import os
import re
import ssl
import subprocess
import threading
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace

import pytest
import requests
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from cluster import Cluster
from contract import Contract
from drive_user import PASSWORD, administer, s3_of, sign_up
from ldap_servers import PASSWORD as DIRECTORY_PASSWORD
from ldap_servers import Slapd, run
from password_doors import BEGIN, CHANGE, CLIENT, Doors, error_of, oathtool
from server import Server, ca_file
from test_backup import backup, refusal, successor
from test_ldap import Company
from test_mail import Office
from test_named_keys import start

BINARY = Path(os.environ["ONGGI_BIN"])


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    server = Server.start(BINARY, tmp_path_factory.mktemp("factors"), tls=True)
    yield server
    server.stop()


def person(server, name):
    user = sign_up(BINARY, server, name)
    return user, Doors(server.web, user.ca_file, name)


def admin(server, *command):
    return json.loads(administer(BINARY, server, "--json", "user", "second-factor", *command))


def test_the_password_alone_opens_no_door(server, tmp_path):
    user, ann = person(server, "ann")
    app = {"auth": ("ann", ann.ask("post", "/account/app_passwords", json={"name": "a"}, headers=user.headers).json()["password"])}
    s3, cookies, early = s3_of(BINARY, server, "ann"), ann.page().cookies, ann.page(BEGIN).json()
    assert ann.opens(headers=user.headers) and ann.opens(cookies=cookies)
    assert ann.change(early, "add_authenticator", otp=oathtool(early["secret"], 120)).status_code == 400
    secret, codes = ann.enrol()

    ann.check_closed("second_factor_required")
    assert error_of(ann.page(BEGIN)) == error_of(ann.token()) == "second_factor_required"
    assert error_of(ann.change(early, "add_authenticator", otp=oathtool(early["secret"]))) == "begin_again"
    assert not ann.opens(headers=user.headers) and not ann.opens(cookies=cookies)
    assert ann.opens(**app) and "Buckets" in s3.list_buckets()
    assert ann.ask("get", "/account/second_factor", **app).status_code == 403
    assert error_of(Doors(ann.url, ann.ca_file, "ann", "not the password").page(otp=codes[0])) == "unauthenticated"

    assert error_of(ann.page(otp=oathtool(secret, 120))) == "wrong_second_factor"
    code = oathtool(secret, 30)
    login = [BINARY, "drive", "--home", tmp_path, "login", ann.url, "--user", "ann", "--ca", ann.ca_file, "--password-stdin"]
    for lines, succeeds in [([PASSWORD], False), ([PASSWORD, code], True), ([PASSWORD, code], False)]:
        done = subprocess.run(login, input="\n".join(lines), text=True, capture_output=True, timeout=60, check=False)
        assert (done.returncode == 0) == succeeds, done.stderr

    sealed = re.search(r'name="sealed_password" value="([^"]+)"', ann.authorize().text)[1]
    form = CLIENT | {"username": "ann", "sealed_password": sealed}
    assert ann.ask("post", "/oauth2/authorize", data=form).status_code == 401
    assert "code=onc_" in ann.ask("post", "/oauth2/authorize", data=form | {"otp": codes[0].upper()}).headers["Location"]
    assert error_of(ann.page(otp=codes[0])) == "wrong_second_factor"

    headers = {"Authorization": f"Bearer {ann.token(otp=codes[1]).json()['access_token']}"}
    removal = {"address": "", "password": PASSWORD}
    assert error_of(ann.ask("post", "/account/mail/address", json=removal, headers=headers)) == "second_factor_required"
    assert ann.ask("post", "/account/mail/address", json=removal | {"otp": codes[3]}, headers=headers).ok
    change = {"old": PASSWORD, "new": "another password"}
    assert error_of(ann.ask("post", "/account/password", json=change, headers=headers)) == "second_factor_required"
    assert ann.ask("post", "/account/password", json=change | {"otp": codes[2]}, headers=headers).ok

    for file in [server.log, *(file for file in server.data_dir.rglob("*.log") if file.is_file())]:
        stored = file.read_bytes()
        for plain in [secret.encode(), base64.b32decode(secret), codes[9].encode(), codes[9].replace("-", "").encode()]:
            assert plain not in stored, file


def test_changes_take_a_fresh_proof_and_are_as_described(server):
    user, ben = person(server, "ben")
    api = Contract(ben.ask("get", "/docs/openapi.json").json(), user)
    _, codes = ben.enrol()
    proof = {"user": "ben", "password": PASSWORD}
    assert api.ask("post", BEGIN, token=None, json=proof).status_code == 401
    ticket = api.ask("post", BEGIN, token=None, json=proof | {"otp": codes[0]}).json()
    renewal = {"ticket": ticket["ticket"], "action": "new_recovery_codes"}
    new = api.ask("post", CHANGE, token=None, json=renewal).json()["recovery_codes"]
    assert error_of(ben.change(ticket, "remove_authenticator")) == error_of(ben.change({"ticket": "x"}, "remove_authenticator")) == "begin_again"
    assert error_of(ben.page(otp=codes[1])) == "wrong_second_factor"
    listed = api.ask("get", "/account/second_factor", token=ben.token(otp=new[0]).json()["access_token"]).json()
    assert listed == {"required": False, "authenticator": True, "passkeys": [], "recovery_codes": 9, "password": "local"}
    api.covers("factors")
    assert ben.change(ben.page(BEGIN, otp=new[1]).json(), "remove_authenticator").ok
    assert ben.page().ok


def test_the_command_line_sets_up_and_changes_factors(server, tmp_path):
    _, eve = person(server, "eve")
    admin(server, "require", "eve")
    command, where = [BINARY, "drive", "--home", tmp_path, "--json"], [eve.url, "--user", "eve", "--ca", eve.ca_file, "--password-stdin"]

    def drive(*arguments, code=""):
        return subprocess.run([*command, *arguments], input=f"{PASSWORD}\n{code}", text=True, capture_output=True, timeout=60, check=False)

    pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
    with subprocess.Popen([*command, "second-factor", "add-app", *where], text=True, **pipes) as adding:
        print(PASSWORD, file=adding.stdin, flush=True)
        secret = adding.stderr.readline().split()[-1]
        codes = json.loads(adding.communicate(oathtool(secret), timeout=60)[0])["recovery_codes"]
    assert drive("login", *where, code=codes[0]).returncode == 0
    assert "wrong_second_factor" in drive("second-factor", "new-codes", "--password-stdin", code=codes[0]).stderr
    new = json.loads(drive("second-factor", "new-codes", "--password-stdin", code=codes[1]).stdout)["recovery_codes"]
    admin(server, "waive", "eve")
    assert json.loads(drive("second-factor", "list").stdout)["recovery_codes"] == 10
    assert drive("second-factor", "remove-app", "--password-stdin", code=new[0]).returncode == 0
    assert eve.page().ok


@pytest.mark.parametrize(("name", "whom"), [("cy", "cy"), ("dee", "--all")])
def test_admins_demand_and_reset(server, name, whom):
    user, doors = person(server, name)
    admin(server, "require", whom)
    try:
        assert not doors.opens(headers=user.headers)
        doors.check_closed("enrolment_required")
        _, codes = doors.enrol()
        cookies = doors.page(otp=codes[0]).cookies
        assert doors.opens(cookies=cookies)
        assert doors.change(doors.page(BEGIN, otp=codes[1]).json(), "remove_authenticator").status_code == 403
        assert [one["recovery_codes"] for one in admin(server, "list")["users"] if one["name"] == name] == [8]
        admin(server, "reset", name)
        assert not doors.opens(cookies=cookies)
        assert error_of(doors.page(otp=codes[2])) == "enrolment_required"
    finally:
        admin(server, "waive", whom)
    assert doors.page().ok


def test_a_mailed_link_sets_the_password_and_keeps_the_factor(tmp_path):
    with ExitStack() as stack:
        office = Office(tmp_path, stack)
        fay = Doors(office.server.web, office.hire("fay").ca_file, "fay")
        _, codes = fay.enrol()
        office.forget("fay")
        fay.password = "chosen by the link"
        assert office.use(office.relay.token("fay", 1), fay.password) == 204
        fay.check_closed("second_factor_required")
        assert fay.page(otp=codes[0]).ok


def test_the_password_of_a_directory_is_not_enough_either(tmp_path):
    with ExitStack() as stack:
        slapd = Slapd(tmp_path)
        stack.callback(slapd.stop)
        slapd.found()
        slapd.group("staff", slapd.hire("gus"))
        company = Company(tmp_path, stack, slapd)
        admin(company.server, "require", "--all")
        gus = Doors(company.server.web, company.ca, "gus", DIRECTORY_PASSWORD)
        gus.check_closed("enrolment_required")
        _, codes = gus.enrol()
        gus.check_closed("second_factor_required")
        assert company.assume("gus") == 403
        assert gus.page(otp=codes[0]).ok


def stops_after_accounts(stack, server, certificate):
    """Returns the server behind a proxy that refuses the step of a restore that follows the accounts."""

    class Proxy(BaseHTTPRequestHandler):
        def forward(self):
            status, body = 400, b""
            sent = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            if "/buckets?" not in self.path:
                more = {"headers": dict(self.headers), "data": sent, "verify": str(server.endpoint.ca_file)}
                answer = requests.request(self.command, server.web + self.path, timeout=60, **more)
                status, body = answer.status_code, answer.content
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_PUT = do_POST = forward

    key, context = certificate.with_suffix(".key"), ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=proxy"]
    run(*new, "-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate)
    context.load_cert_chain(certificate, key)
    proxy = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Proxy))
    proxy.socket = context.wrap_socket(proxy.socket, server_side=True)
    threading.Thread(target=proxy.serve_forever, daemon=True).start()
    stack.callback(proxy.shutdown)
    return SimpleNamespace(web=f"https://127.0.0.1:{proxy.server_port}", endpoint=server.endpoint, data_dir=server.data_dir)


def test_no_password_signs_in_during_an_interrupted_restore(tmp_path):
    with ExitStack() as stack:
        old, place = start(stack, tmp_path / "old"), tmp_path / "backups"
        _, codes = person(old, "ann")[1].enrol()
        # To the server, a user whose factor has not arrived yet looks like ben, who has none.
        person(old, "ben")
        backup(old, "create", place)
        new = successor(stack, tmp_path / "new", old)
        certificate = tmp_path / "proxy.pem"
        assert "400" in refusal(stops_after_accounts(stack, new, certificate), "restore", place, "--ca", certificate)
        new.restart()

        ann, ben = (Doors(new.web, new.endpoint.ca_file, name) for name in ["ann", "ben"])
        for refused in [ben.page(), ben.page(BEGIN), ben.token(), ben.authorize(), ann.page(otp=codes[0])]:
            assert refused.status_code >= 400 and "until the restore" in refused.text and not refused.cookies, refused.text
        backup(new, "restore", place)
        assert ben.page().ok and error_of(ann.page()) == "second_factor_required" and ann.page(otp=codes[0]).ok


def test_root_parts_its_password_from_its_key_and_can_be_recovered(server):
    root = Doors(server.web, server.endpoint.ca_file, server.endpoint.access_key, server.endpoint.secret_key)
    ticket = root.page(BEGIN).json()
    for same in [{}, {"new_password": root.password}]:
        assert error_of(root.change(ticket, "add_authenticator", otp=oathtool(ticket["secret"]), **same)) == "password_rule"
    root.enrol(new_password=PASSWORD)
    root.password = PASSWORD
    root.check_closed("second_factor_required")

    server.stop()
    subprocess.run([BINARY, "recover", "root", "--data-dir", server.data_dir], capture_output=True, timeout=60, check=True)
    server.restart()
    password = re.search(r"SECRET_KEY=(\S+)", (server.data_dir / "root-credentials").read_text())[1]
    assert Doors(root.url, root.ca_file, "root", password).page().json()["admin"]


def check_passkey(one, other, code):
    """Each challenge is answered at the other node, as behind a load balancer."""
    key, number, site = Ed25519PrivateKey.generate(), bytes(16), hashlib.sha256(b"localhost").digest()

    def post(doors, path, **asked):
        return doors.ask("post", path, json=asked, headers={"Host": "localhost"})

    def text(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=").decode()

    def client(kind, options):
        return json.dumps({"type": f"webauthn.{kind}", "origin": "https://localhost", "challenge": json.loads(options)["challenge"]}).encode()

    def answer(**response):
        return json.dumps({"rawId": text(number), "response": {name: text(data) for name, data in response.items()}})

    account = {"user": one.name, "password": one.password}
    ticket = post(one, BEGIN, **account, otp=code).json()
    # WebAuthn §6.1 and §6.5, with the key and the attestation in CBOR.
    data = site + b"\x41" + bytes(20) + b"\x00\x10" + number + bytes.fromhex("a4010103272006215820") + key.public_key().public_bytes_raw()
    attestation = b"\xa3\x63fmt\x64none\x67attStmt\xa0\x68authData\x58" + bytes([len(data)]) + data
    made = answer(clientDataJSON=client("create", ticket["passkey_options"]), attestationObject=attestation)
    post(other, CHANGE, ticket=ticket["ticket"], action="add_passkey", name="phone", passkey=made).raise_for_status()

    # Its counter stays 0, like that of a synced passkey, so only the cluster can tell a replay.
    data, said = site + b"\x01" + bytes(4), client("get", post(one, "/console/session", **account).json()["error"]["passkey_options"])
    signed = answer(clientDataJSON=said, authenticatorData=data, signature=key.sign(data + hashlib.sha256(said).digest()))
    assert post(other, "/console/session", **account, passkey=signed).ok
    assert error_of(post(one, "/console/session", **account, passkey=signed)) == "wrong_second_factor"


def test_nodes_share_tickets_used_codes_and_the_budget_of_wrong_ones(tmp_path):
    cluster = Cluster(BINARY, tmp_path)
    try:
        one, other = (
            Doors(f"https://127.0.0.1:{member.web_port}", ca_file(BINARY, member.data_dir), "root", cluster.keys[1])
            for member in [cluster.add_member(), cluster.add_member()]
        )
        ticket = one.page(BEGIN).json()
        secret = ticket["secret"]
        first = oathtool(secret)
        codes = other.change(ticket, "add_authenticator", otp=first, new_password=PASSWORD).json()["recovery_codes"]
        one.password = other.password = PASSWORD
        check_passkey(one, other, codes[1])
        for doors in [one, other] * 5:
            assert error_of(doors.page(otp=first)) == "wrong_second_factor"
        for doors in [one, other]:
            assert doors.page(otp=oathtool(secret, 30)).status_code == 429
        assert one.page(otp=codes[0]).ok and not other.page(otp=codes[0]).ok
    finally:
        cluster.kill()
