"""SFTP for its operator: little memory, a load balancer, a backup, another region, and a cluster that loses a machine."""

import json
import socket
from contextlib import ExitStack
from dataclasses import replace

import paramiko
import pytest

from cluster import Cluster
from drive_user import endpoint_of
from payload import KIB, MIB, payload
from server import Server, free_ports
from sftp_door import BINARY, HOST, Door, Login, new_key, scan_keys
from test_backup import backup
from test_replication import wait_until
from test_sftp import close, metrics, read, write
from test_sftp_access import ENDED, account, admin, audited, person, signs_in


def start(stack, folder, *settings, **more):
    folder.mkdir()
    door = Door.start(folder, settings, **more)
    stack.callback(door.server.stop)
    return door


def person_with_key(door, name):
    dav, _ = person(door, name)
    account(dav, "POST", "ssh_keys", key=new_key(door.folder / name)).raise_for_status()
    return Login(door, name, key_file=door.folder / name)


def test_a_user_who_holds_many_small_files_is_refused_and_starves_nobody(stack, tmp_path):
    """The sessions have 48 MiB, and each of these connections takes 9 MiB."""
    door = start(stack, tmp_path / "small", "memory_bytes=512MiB")
    (_, greedy), (_, modest) = person(door, "greedy"), person(door, "modest")
    with ExitStack() as connections:
        held = []
        with pytest.raises(OSError, match="no memory"):
            for _ in range(6):
                sftp = connections.enter_context(greedy.sftp())
                for _ in range(16):
                    held.append(sftp.open(f"{len(held)}", "w", bufsize=0))
                    held[-1].write(payload(KIB))
        assert 'reason="memory"} 1' in metrics(door)
        with modest.sftp() as sftp:
            for file in [sftp.open(f"{number}", "w") for number in range(16)]:
                file.write(payload(KIB))
                close(sftp, file)
            write(sftp, "large", payload(3 * MIB))
            assert read(sftp, "large") == payload(3 * MIB)

    # A session that has ended holds nothing, although its connection stays.
    with modest.ssh() as ssh:
        for _ in range(50):
            channel = ssh.open_sftp().get_channel()
            channel.shutdown_write()
            assert channel.recv_exit_status() == 0 and channel.recv(1) == b""
            channel.close()


def test_the_proxy_protocol_names_the_client(stack, tmp_path):
    (port,) = free_ports(1)
    settings = [f"sftp.listen={HOST}:{port}", "sftp.proxy_protocol=true", f"gateway.trusted_proxies={HOST}", f"audit.file={tmp_path}/audit.log"]
    door = Door(Server.start(BINARY, tmp_path, tls=True, settings=settings), port, tmp_path)
    stack.callback(door.server.stop)
    _, login = person(door, "far")

    def sign_in_after(header):
        with socket.create_connection((HOST, port), timeout=60) as connection:
            connection.sendall(header)
            with paramiko.Transport(connection) as transport:
                transport.connect(username=login.user, password=login.password)
                transport.open_sftp_client().listdir()

    addresses = socket.inet_aton("192.0.2.2") + socket.inet_aton(HOST) + b"\x01\x01\x00\x16"
    sign_in_after(f"PROXY TCP4 192.0.2.1 {HOST} 257 22\r\n".encode())
    sign_in_after(b"\r\n\r\n\0\r\nQUIT\n\x21\x11\x00\x0c" + addresses)
    with pytest.raises(ENDED):
        sign_in_after(b"")
    wait_until("both are audited", lambda: len(audited(door, action="SFTP with app password")) == 2)
    assert [entry["address"] for entry in audited(door, action="SFTP with app password")] == ["192.0.2.1", "192.0.2.2"]


def test_public_keys_and_host_keys_come_back_from_a_backup(stack, tmp_path):
    old = start(stack, tmp_path / "old")
    login = person_with_key(old, "ana")
    with login.sftp() as sftp:
        write(sftp, "file", b"kept")
    backup(old.server, "create", tmp_path / "backups")
    new = start(stack, tmp_path / "new", master_key=(old.server.data_dir / "master-key").read_text().strip())
    assert not signs_in(replace(login, door=new))
    backup(new.server, "restore", tmp_path / "backups")
    assert scan_keys(new.port) == old.known_hosts.read_text().replace(f":{old.port} ", f":{new.port} ")
    with replace(login, door=new).sftp() as sftp:
        assert read(sftp, "file") == b"kept"


def test_access_keys_follow_a_user_to_another_region_and_public_keys_do_not(stack, tmp_path):
    berlin, paris = (start(stack, tmp_path / name, "regions.allowed_networks=127.0.0.0/8") for name in ("berlin", "paris"))
    token = json.loads(admin(berlin, "region", "token", "create"))["token"]
    admin(paris, "region", "add", "berlin", berlin.server.web, "--as", "paris", "--reachable-at", paris.server.web, "--token", token)
    admin(berlin, "region", "accounts", "paris", "send")
    admin(paris, "region", "accounts", "berlin", "take")
    login = person_with_key(berlin, "ana")
    key = endpoint_of(BINARY, berlin.server, "ana")
    wait_until("the key has arrived", lambda: '"ana"' in admin(paris, "user", "list") and key.access_key in admin(paris, "key", "list", "ana"))
    assert not signs_in(replace(login, door=paris))
    with Login(paris, key.access_key, key.secret_key).ssh() as ssh:
        ssh.open_sftp().listdir()
        admin(berlin, "user", "disable", "ana")
        wait_until("the idle session has ended", lambda: not ssh.get_transport().is_active())


def test_uploads_outlast_the_loss_of_another_machine_and_leave_nothing_on_the_lost_one(stack, tmp_path):
    cluster = Cluster(BINARY, tmp_path)
    stack.callback(cluster.kill)
    logins = []
    for port in free_ports(3):
        cluster.settings = [f"sftp.listen={HOST}:{port}"]
        door = Door(None, port, cluster.add_member().log.parent)
        door.known_hosts.write_text(scan_keys(port))
        logins.append(Login(door, *cluster.keys))
    assert len({tuple(login.door.known_hosts.read_text().split()[2::3]) for login in logins}) == 1
    cluster.wait_until_settled(copies=3)
    data = payload(12 * MIB)
    with ExitStack() as connections:
        sessions = [connections.enter_context(login.sftp()) for login in logins]
        sessions[0].mkdir("/jars")
        uploads = []
        for number, sftp in enumerate(sessions):
            write(sftp, f"/jars/{number}", b"old")
            uploads.append(sftp.open(f"/jars/{number}", "w"))
            uploads[-1].write(data[: 6 * MIB])
        cluster.members[0].kill()
        for sftp, file in zip(sessions[1:], uploads[1:], strict=True):
            file.write(data[6 * MIB :])
            close(sftp, file)
        assert [read(sessions[2], f"/jars/{number}") for number in range(3)] == [b"old", data, data]
