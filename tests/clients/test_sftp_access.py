"""SFTP's door: who gets in, what they may do there, when their session ends, and what the operator sees."""

import json
import signal
import socket
import struct
from dataclasses import replace

import paramiko
import pytest

from drive_user import PASSWORD, administer, endpoint_of, sign_in, with_space
from password_doors import Doors
from payload import MIB, payload
from sftp_door import BINARY, HOST, Door, Login, fingerprints, new_key, scan_keys
from test_drive_webdav import Dav, browser
from test_replication import wait_until
from test_sftp import close, metrics, read, write
from test_watching import receiver

ENDED = (OSError, EOFError, paramiko.SSHException)
LOCK = '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'


@pytest.fixture(scope="module")
def door(tmp_path_factory):
    folder = tmp_path_factory.mktemp("sftp-access")
    door = Door.start(folder, [f"audit.file={folder / 'audit.log'}", "notifications.allowed_networks=127.0.0.1/32"])
    yield door
    door.server.stop()


def admin(door, *command, **more):
    return administer(BINARY, door.server, "--json", *command, **more)


def person(door, name):
    dav = Dav(door.server, name)
    return dav, Login(door, name, dav.password)


def account(dav, method, route, **asked):
    return browser(dav.user).request(method, f"{dav.server.web}/account/{route}", headers=dav.user.headers, json=asked or None)


def key_with(door, user, *statements):
    policy = json.dumps({"Version": "2012-10-17", "Statement": list(statements)})
    key = json.loads(admin(door, "key", "create", user, "--policy", "-", input=policy))
    return Login(door, key["access_key"], key["secret_key"])


def allow(actions, resource, **more):
    return {"Effect": "Allow", "Action": [f"s3:{action}" for action in actions.split()], "Resource": f"arn:aws:s3:::{resource}"} | more


def signs_in(login):
    try:
        with login.sftp():
            return True
    except paramiko.AuthenticationException:
        return False


def denied(call, *arguments):
    with pytest.raises(PermissionError):
        call(*arguments)


def audited(door, **fields):
    entries = [json.loads(line) for line in (door.folder / "audit.log").read_text().splitlines(keepends=True) if line.endswith("\n")]
    return [entry for entry in entries if fields.items() <= entry.items()]


def test_only_the_users_own_app_passwords_and_keys_sign_in(door, tmp_path):
    (ana, login), (_, ben) = person(door, "ana"), person(door, "ben")
    kinds = {"ed25519": ["-t", "ed25519"], "ecdsa": ["-t", "ecdsa"], "rsa": ["-t", "rsa", "-b", "2048"]}
    for name, options in kinds.items():
        public, with_key = new_key(tmp_path / name, *options), Login(door, "ana", key_file=tmp_path / name)
        assert not signs_in(with_key)
        assert account(ana, "POST", "ssh_keys", key=public).json()["name"] == name
        assert [signs_in(with_key), signs_in(replace(with_key, user="ben"))] == [True, False]
        with_key.batch("pwd")
    tries = [login, replace(login, password=PASSWORD), replace(login, password=ben.password), replace(login, user="nobody")]
    assert [signs_in(one) for one in tries] == [True, False, False, False]

    weak = new_key(tmp_path / "weak", "-t", "rsa", "-b", "1024")
    for key in (public, weak, f'from="10.0.0.1" {public}', public + public, (tmp_path / "rsa").read_text(), ""):
        assert account(ana, "POST", "ssh_keys", key=key).status_code == 400
    assert ana.session.post(f"{door.server.web}/account/ssh_keys", json={"key": new_key(tmp_path / "more")}).status_code == 403
    assert len(account(ana, "GET", "app_passwords").json()["app_passwords"]) == 1
    admin(door, "user", "set-password", "ana", "--password-stdin", input=PASSWORD)
    assert [signs_in(login), signs_in(with_key)] == [False, False]

    def drive(*words, **more):
        return login.run(BINARY, "drive", "--home", tmp_path / "home", *words, **more)

    drive("login", door.server.web, "--user", "ana", "--ca", door.server.endpoint.ca_file, "--password-stdin", input=PASSWORD)
    assert "private key" in drive("ssh-key", "add", tmp_path / "rsa", fails=True)
    drive("ssh-key", "add", tmp_path / "rsa.pub", "--name", "scanner")
    listed = json.loads(drive("--json", "ssh-key", "list"))
    assert (listed["sftp"]["port"], set(listed["sftp"]["host_keys"])) == (door.port, fingerprints(door.known_hosts.read_text()))
    (key,) = listed["ssh_keys"]
    assert key["fingerprint"] in login.run("ssh-keygen", "-lf", tmp_path / "rsa.pub") and key["id"] in drive("ssh-key", "list")
    assert signs_in(with_key)
    drive("ssh-key", "remove", key["id"])
    assert not signs_in(with_key)


def test_wrong_secrets_are_throttled_and_audited(door):
    key = json.loads(admin(door, "key", "create", "root"))
    login = Login(door, key["access_key"], key["secret_key"])
    assert signs_in(login)
    assert not any(signs_in(replace(login, password=f"guess {number}")) for number in range(10))
    assert not signs_in(login)
    wait_until("the refusals are audited", lambda: len(audited(door, event="sign-in refused", user=login.user)) == 11)
    assert "guess" not in (door.folder / "audit.log").read_text() + door.server.log.read_text()


def test_wrong_passwords_at_sftp_do_not_lock_a_person_out_of_the_web_page(door):
    _, login = person(door, "guessed")
    assert not any(signs_in(replace(login, password=PASSWORD)) for _ in range(11))
    assert sign_in(door.server, "guessed").name == "guessed"


def test_the_password_of_an_account_with_a_second_factor_does_not_sign_in(door, tmp_path):
    dav, login = person(door, "careful")
    account(dav, "POST", "ssh_keys", key=new_key(tmp_path / "key")).raise_for_status()
    _, codes = Doors(door.server.web, dav.user.ca_file, "careful").enrol()
    assert not any(signs_in(replace(login, password=password)) for password in (PASSWORD, PASSWORD + codes[0], codes[0], dav.user.token))
    assert signs_in(login) and signs_in(Login(door, "careful", key_file=tmp_path / "key"))


def test_a_public_key_signs_in_by_mail_address(door, tmp_path):
    dav, _ = person(door, "mailed")
    admin(door, "mail", "address", "mailed", "mailed@example.com")
    account(dav, "POST", "ssh_keys", key=new_key(tmp_path / "key")).raise_for_status()
    assert signs_in(Login(door, "mailed@example.com", key_file=tmp_path / "key"))


def namesakes(door, holder):
    """Returns two people: the name of the first is the address of the second."""
    text = f"{holder}@example.com"
    (first, _), (second, _) = person(door, text), person(door, holder)
    admin(door, "mail", "address", holder, text)
    return text, first, second


def test_a_copied_public_key_does_not_lead_its_owner_into_another_drive(door, tmp_path):
    text, former, pat = namesakes(door, "pat")
    key, by_address = new_key(tmp_path / "key"), Login(door, text, key_file=tmp_path / "key")
    account(pat, "POST", "ssh_keys", key=key).raise_for_status()
    assert signs_in(by_address)
    account(former, "POST", "ssh_keys", key=key).raise_for_status()
    assert not signs_in(by_address)
    assert signs_in(replace(by_address, user="pat"))


def test_a_sign_in_by_address_is_not_audited_as_that_of_another_user(door, tmp_path):
    text, _, kim = namesakes(door, "kim")
    account(kim, "POST", "ssh_keys", key=new_key(tmp_path / "key")).raise_for_status()
    assert signs_in(Login(door, text, kim.password)) and signs_in(Login(door, text, key_file=tmp_path / "key"))

    def sign_ins():
        entries = [entry for user in ("kim", text) for entry in audited(door, event="signed in", user=user)]
        return [entry["user"] for entry in entries if entry["action"].startswith("SFTP")]

    wait_until("both are audited", lambda: len(sign_ins()) == 2)
    assert sign_ins() == ["kim", "kim"]


def test_a_rename_by_copy_keeps_the_storage_class_and_the_encryption(door):
    s3 = door.server.endpoint.boto3()
    s3.create_bucket(Bucket="copied")
    kept = {"StorageClass": "STANDARD_IA", "WebsiteRedirectLocation": "/b", "ServerSideEncryption": "AES256", "Metadata": {"by": "s3"}}
    s3.put_object(Bucket="copied", Key="a", Body=b"a", **kept)
    with key_with(door, "root", allow("GetObject PutObject DeleteObject", "copied/*")).sftp() as sftp:
        sftp.rename("/copied/a", "/copied/b")
    head = s3.head_object(Bucket="copied", Key="b")
    assert {name: head.get(name) for name in kept} == kept


def test_the_sessions_of_a_connection_share_its_open_files(door):
    with person(door, "greedy")[1].ssh() as ssh:
        one, other = ssh.open_sftp(), ssh.open_sftp()
        held = [one.open(f"{number}", "w") for number in range(16)]
        with pytest.raises(OSError, match="too many"):
            other.open("more", "w")
        held.pop().close()
        other.open("more", "w").close()


def test_a_stop_lets_an_upload_finish_and_does_not_wait_for_a_busy_client(tmp_path):
    door = Door.start(tmp_path)
    try:
        _, login = person(door, "busy")
        with login.sftp() as writer, login.sftp() as poller:
            file = writer.open("large", "w")
            file.write(payload(MIB))
            door.server.process.send_signal(signal.SIGTERM)
            with pytest.raises(ENDED):
                while True:
                    poller.stat("/")
            close(writer, file)
        assert door.server.process.wait(60) == 0
        assert "did not finish in time" not in door.server.log.read_text()
    finally:
        door.server.process.kill()


@pytest.mark.parametrize("revoked", ["password", "ssh-key", "access-key", "user"])
def test_a_revocation_ends_the_session_and_its_upload(door, tmp_path, revoked):
    name = f"without-{revoked}"
    dav, login = person(door, name)
    s3, top = endpoint_of(BINARY, door.server, name).boto3(), ""
    if revoked == "ssh-key":
        added = account(dav, "POST", "ssh_keys", key=new_key(tmp_path / "key")).json()
        login = Login(door, name, key_file=tmp_path / "key")
    if revoked == "access-key":
        key = json.loads(admin(door, "key", "create", name))
        s3.create_bucket(Bucket=name)
        login, top = Login(door, key["access_key"], key["secret_key"]), f"/{name}"
    with login.sftp() as sftp:
        file = sftp.open(f"{top}/late", "w")
        file.write(payload(MIB))
        if revoked == "password":
            account(dav, "DELETE", f"app_passwords/{account(dav, 'GET', 'app_passwords').json()['app_passwords'][0]['id']}")
        elif revoked == "ssh-key":
            account(dav, "DELETE", f"ssh_keys/{added['id']}")
        else:
            admin(door, *(["user", "disable", name] if revoked == "user" else ["key", "delete", login.user]))

        def has_ended():
            try:
                sftp.normalize(".")
            except ENDED:
                return True
            return False

        wait_until("the session has ended", has_ended)
        with pytest.raises(ENDED):
            close(sftp, file)
    assert not signs_in(login)
    admin(door, "user", "enable", name)
    assert "Contents" not in s3.list_objects_v2(Bucket=name if top else f"{name}--drive")


def test_shares_roles_locks_and_quota(door):
    (mia, mia_login), (vic, vic_login) = person(door, "mia"), person(door, "vic")
    for folder, role in [("seen", "viewer"), ("edited", "editor"), ("private", None)]:
        assert [mia.status("MKCOL", f"/{folder}"), mia.status("PUT", f"/{folder}/a", b"mia")] == [201, 201]
        if role:
            mia.share(f"/{folder}", vic, role)
    with_space(BINARY, door.server, vic.user, "board", "editor")
    assert mia.status("LOCK", "/edited/a", LOCK) == 200
    with vic_login.sftp() as sftp:
        assert (sftp.listdir("/"), sorted(sftp.listdir("/Shared with me"))) == (["Shared with me"], ["board", "mia"])
        sftp.chdir("/Shared with me/mia")
        assert (sorted(sftp.listdir()), read(sftp, "seen/a")) == (["edited", "seen"], b"mia")
        for call in [(sftp.open, "seen/b", "w"), (sftp.remove, "seen/a"), (sftp.rename, "seen/a", "/a"), (sftp.utime, "seen/a", (1, 1))]:
            denied(*call)
        for call in [(sftp.mkdir, "seen/c"), (sftp.open, "new", "w"), (sftp.rename, "edited", "/mine"), (sftp.rmdir, "../board")]:
            denied(*call)
        with pytest.raises(FileNotFoundError):
            sftp.stat("seen/../private/a")
        with pytest.raises(OSError, match="lock"):
            sftp.open("edited/a", "w")
        write(sftp, "edited/b", b"vic")
        late = sftp.open("edited/late", "w")
        late.write(payload(MIB))
        mia.share("/edited", vic, None)
        with pytest.raises(OSError):
            close(sftp, late)
    assert [mia.ask("GET", "/edited/b").content, mia.status("GET", "/edited/late")] == [b"vic", 404]
    (entry,) = wait_until("the write is audited", lambda: audited(door, operation="Write", user="vic", status=200))
    assert (entry["api"], entry["path"], entry["client"]) == ("sftp", "/Shared%20with%20me/mia/edited/b", HOST)
    assert audited(door, operation="Remove", user="vic", status=403)

    admin(door, "user", "quota", "mia", "1MiB")
    assert mia_login.batch("df").splitlines()[-1].split()[0] == "1024"
    with mia_login.sftp() as sftp:
        file = sftp.open("big", "w")
        with pytest.raises(OSError, match="quota"):
            file.write(payload(2 * MIB))
            close(sftp, file)
    assert mia.status("GET", "/big") == 404


def test_a_quota_that_fills_during_an_upload_keeps_the_old_file(door):
    dav, login = person(door, "tight")
    admin(door, "user", "quota", "tight", "3MiB")
    with login.sftp() as sftp:
        write(sftp, "file", b"old")
        file = sftp.open("file", "w")
        file.write(payload(2 * MIB))
        assert dav.status("PUT", "/other", payload(2 * MIB)) == 201
        with pytest.raises(OSError, match="quota"):
            close(sftp, file)
        assert read(sftp, "file") == b"old"


def test_the_policy_of_a_key_decides(door, tmp_path):
    s3 = door.server.endpoint.boto3()
    s3.create_bucket(Bucket="inbox")
    s3.put_object(Bucket="inbox", Key="other/secret", Body=b"secret")
    (tmp_path / "scan").write_bytes(payload(MIB))
    encrypted = {"Bool": {"aws:SecureTransport": "true"}, "IpAddress": {"aws:SourceIp": HOST}}
    scanner = key_with(door, "root", allow("PutObject", "inbox/scans/*", Condition=encrypted))
    scanner.batch(f"put {tmp_path}/scan /inbox/scans/one")
    scanner.run("scp", "-s", *scanner.options(), tmp_path / "scan", scanner.remote("/inbox/scans/two"))
    with scanner.sftp() as sftp:
        for call in [(sftp.open, "/inbox/scans/one"), (sftp.listdir, "/inbox"), (sftp.open, "/inbox/x", "w"), (sftp.mkdir, "/mine")]:
            denied(*call)
        denied(sftp.remove, "/inbox/scans/one")
        # The key cannot see that the file exists, so an append must not replace it.
        file = sftp.open("/inbox/scans/one", "a")
        file.write(b"more")
        with pytest.raises(OSError):
            close(sftp, file)
    listing = allow("ListBucket", "inbox", Condition={"StringLike": {"s3:prefix": "acme/*"}})
    partner = key_with(door, "root", allow("GetObject PutObject DeleteObject", "inbox/acme/*"), allow("GetObject", "inbox/scans/*"), listing)
    with partner.sftp() as sftp:
        sftp.put(str(tmp_path / "scan"), "/inbox/acme/a.filepart")
        sftp.rename("/inbox/acme/a.filepart", "/inbox/acme/a")
        assert (sftp.listdir("/inbox/acme"), read(sftp, "/inbox/scans/one")) == (["a"], payload(MIB))
        for call in [(sftp.stat, "/inbox/acme/../other/secret"), (sftp.listdir, "/inbox/other"), (sftp.utime, "/inbox/scans/one", (1, 1))]:
            denied(*call)
        for source, target in [("other/secret", "acme/b"), ("acme/a", "other/a"), ("scans/one", "acme/c")]:
            denied(sftp.rename, f"/inbox/{source}", f"/inbox/{target}")
    assert [one["Key"] for one in s3.list_objects_v2(Bucket="inbox")["Contents"]] == ["acme/a", "other/secret", "scans/one", "scans/two"]
    (entry,) = wait_until("the rename is audited", lambda: audited(door, operation="Rename", access_key=partner.user, status=200))
    assert {"inbox/acme/a.filepart", "inbox/acme/a"} <= set(entry["objects"])


def test_an_upload_sends_one_event_when_it_is_closed(door, stack):
    url, taken = receiver(stack)
    admin(door, "notification-target", "add", "orders", url)
    s3 = door.server.endpoint.boto3()
    s3.create_bucket(Bucket="orders")
    rule = {"QueueArn": "arn:minio:sqs::orders:webhook", "Events": ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]}
    s3.put_bucket_notification_configuration(Bucket="orders", NotificationConfiguration={"QueueConfigurations": [rule]})

    def events():
        records = [record for _, _, document in taken for record in document.get("Records", [])]
        return [(record["eventName"].split(":")[-1], record["s3"]["object"].get("size", 0)) for record in records]

    with Login(door, door.server.endpoint.access_key, door.server.endpoint.secret_key).sftp() as sftp:
        write(sftp, "/orders/a", payload(MIB))
        sftp.remove("/orders/a")
    wait_until("the deletion is reported", lambda: ("Delete", 0) in events())
    assert events() == [("Put", MIB), ("Delete", 0)]


def test_a_rate_limit_slows_a_client_down_and_does_not_fail_it(door):
    _, login = person(door, "hasty")
    admin(door, "user", "limit", "hasty", "--requests", "10")
    with login.sftp() as sftp:

        def is_limited():
            for _ in range(15):
                sftp.stat("/")
            return any('reason="rate"' in line and not line.endswith(" 0") for line in metrics(door).splitlines())

        wait_until("the limit applies", is_limited)


def test_nothing_but_sftp_runs_and_bad_packets_store_nothing(door):
    dav, login = person(door, "eve")
    with login.ssh() as ssh, socket.create_server((HOST, 0)) as target:
        transport = ssh.get_transport()
        refused = [
            lambda: ssh.exec_command("id"), lambda: transport.open_session().invoke_shell(),
            lambda: transport.open_session().invoke_subsystem("netconf"), lambda: transport.request_port_forward(HOST, 0),
            lambda: transport.open_channel("direct-tcpip", target.getsockname(), (HOST, 1)),
        ]  # fmt: skip
        for ask in refused:
            with pytest.raises(paramiko.SSHException):
                ask()
        sftp = ssh.open_sftp()
        with pytest.raises(OSError, match="UTF-8"):
            sftp.open(b"caf\xe9", "w")
        file = sftp.open("torn", "w")
        file.write(b"half")
        with pytest.raises(OSError, match="too short"):
            sftp._request(6, file.handle)
        with pytest.raises(OSError, match="too short"):
            close(sftp, file)
        with pytest.raises(OSError, match="too many"):
            _held = [sftp.open(f"{number}", "w") for number in range(17)]
        sftp.get_channel().sendall(struct.pack(">I", 1 << 30))
        wait_until("the connection is closed", lambda: not transport.is_active())
    assert dav.status("GET", "/torn") == 404


def test_the_host_keys_outlast_a_restart_and_a_change_of_the_master_key(tmp_path):
    door = Door.start(tmp_path)
    try:
        keys = door.known_hosts.read_text()
        assert [line.split()[1] for line in keys.splitlines()] == ["ecdsa-sha2-nistp256", "ssh-ed25519"]
        admin(door, "master-key", "change", str(tmp_path / "new-key"))
        admin(door, "master-key", "finish")
        door.server.restart()
        assert scan_keys(door.port) == keys
    finally:
        door.server.stop()


def test_old_algorithms_and_an_own_host_key_need_their_settings(door, tmp_path):
    old = ["-oHostKeyAlgorithms=ssh-rsa", "-oKexAlgorithms=diffie-hellman-group14-sha1", "-oMACs=hmac-sha1", "-caes128-ctr"]
    public = new_key(tmp_path / "host", "-t", "rsa", "-b", "2048", "-m", "PEM")
    own = Door.start(tmp_path, [f"sftp.host_key_files={tmp_path / 'host'}", "sftp.legacy_algorithms=true"])
    login = Login(own, own.server.endpoint.access_key, own.server.endpoint.secret_key)
    try:
        assert own.known_hosts.read_text().split()[1:] == public.split()[:2]
        assert not fingerprints(own.known_hosts.read_text()) & fingerprints(door.known_hosts.read_text())
        login.run("sftp", *old, *login.options(), "-b", "-", login.remote(), input="ls")
        login = replace(login, door=door)
        assert "no matching" in login.run("sftp", *old, *login.options(), "-b", "-", login.remote(), input="ls", fails=True)
    finally:
        own.server.stop()
