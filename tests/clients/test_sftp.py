"""SFTP's files, in a drive, a space and a bucket: OpenSSH, sshfs, lftp, rclone and paramiko with their defaults."""

import itertools
import os
import random
import shutil
import subprocess
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
from paramiko import SFTPAttributes, SFTPFile
from paramiko.sftp import CMD_EXTENDED, CMD_OPEN, SFTP_FLAG_CREATE, SFTP_FLAG_TRUNC, SFTP_FLAG_WRITE

from drive_user import endpoint_of, sign_up, with_space
from payload import KIB, MIB, payload
from sftp_door import BINARY, HOST, Door, Login, new_key
from test_drive_webdav import browser
from test_replication import wait_until

TIME = 1_600_000_000
NAMES = ["plain.txt", "a b+c%20&#.txt", "한글.txt", "sub/deep/er.bin"]
numbers = itertools.count()


@pytest.fixture(scope="module")
def door(tmp_path_factory):
    door = Door.start(tmp_path_factory.mktemp("sftp"))
    yield door
    door.server.stop()


@pytest.fixture(scope="module")
def tops(door):
    """Returns the login and the top folder for each kind of place."""
    ana = sign_up(BINARY, door.server, "ana")
    with_space(BINARY, door.server, ana, "sales", "editor")
    key = {"key": new_key(door.folder / "ana")}
    browser(ana).post(f"{ana.url}/account/ssh_keys", json=key, headers=ana.headers).raise_for_status()
    person = Login(door, "ana", key_file=door.folder / "ana")
    endpoint = endpoint_of(BINARY, door.server, "ana")
    endpoint.boto3().create_bucket(Bucket="jars")
    program = Login(door, endpoint.access_key, endpoint.secret_key)
    return {"drive": (person, ""), "space": (person, "/Shared with me/sales"), "bucket": (program, "/jars")}


@dataclass
class Place:
    login: Login
    folder: str

    @contextmanager
    def sftp(self):
        with self.login.sftp() as sftp:
            sftp.chdir(self.folder)
            yield sftp

    def batch(self, *lines, **more):
        return self.login.batch(f'cd "{self.folder}"', *lines, **more)

    def read(self, name):
        with self.sftp() as sftp:
            return read(sftp, name)


@pytest.fixture(params=["drive", "space", "bucket"])
def place(request, tops):
    login, top = tops[request.param]
    place = Place(login, f"{top}/test-{next(numbers)}")
    with login.sftp() as sftp:
        sftp.mkdir(place.folder)
    return place


@pytest.fixture
def local(tmp_path):
    """A small tree, with an empty file, an empty folder, and a file that is too large to be held in memory."""
    top = tmp_path / "local"
    (top / "sub" / "deep").mkdir(parents=True)
    (top / "nothing").mkdir()
    for name, size in zip(NAMES, [0, 1, 40 * KIB, 5 * MIB + 1], strict=True):
        (top / name).write_bytes(payload(size))
        os.utime(top / name, (TIME, TIME))
    return top


def files(top: Path):
    return {str(path.relative_to(top)): (path.read_bytes(), int(path.stat().st_mtime)) for path in top.rglob("*") if path.is_file()}


def read(sftp, name):
    with sftp.open(name) as file:
        file.prefetch()
        return file.read()


def write(sftp, name, data, mode="w"):
    with sftp.open(name, mode) as file:
        file.write(data)


def close(sftp, file):
    """Closes a file and raises the server's error, which paramiko's own `close` hides."""
    file.flush()
    sftp._request(4, file.handle)


def fsync(sftp, file):
    file.flush()
    sftp._request(CMD_EXTENDED, "fsync@openssh.com", file.handle)


def test_openssh_sftp(place, local, tmp_path):
    place.batch(f"put -Rp {local} up", "rename up moved", f"get -Rp moved {tmp_path}/back", "df", "chmod 600 moved/plain.txt", "chown 1 moved")
    assert files(tmp_path / "back") == files(local)
    assert (tmp_path / "back" / "nothing").is_dir()
    assert any(line.startswith("-rw") and "40960 Sep 13  2020" in line for line in place.batch("ls -l moved").splitlines())
    place.batch("rmdir moved/sub", fails=True)
    place.batch("rm moved/sub/deep/er.bin", "rmdir moved/sub/deep", "rmdir moved/sub")
    place.batch("ls moved/sub", fails=True)
    assert "unsupported" in place.batch("symlink moved/plain.txt link", fails=True)


def test_openssh_resumes_in_both_directions(place, tmp_path):
    data = payload(20 * MIB + 3)
    (tmp_path / "whole").write_bytes(data)
    (tmp_path / "part").write_bytes(data[: 3 * MIB + 1])
    place.batch(f"put {tmp_path}/part big", f"reput {tmp_path}/whole big", f"reget big {tmp_path}/part")
    assert (tmp_path / "part").read_bytes() == data == place.read("big")


def test_a_download_with_many_requests_in_flight_does_not_stall(tops, tmp_path):
    """The client adjusts its window many times while its requests wait."""
    login, data = tops["drive"][0], payload(96 * MIB)
    (tmp_path / "file").write_bytes(data)
    login.batch(f"put {tmp_path}/file /eager")
    login.run("sftp", "-R", "512", *login.options(), login.remote("/eager"), tmp_path / "back")
    assert (tmp_path / "back").read_bytes() == data


def test_scp_overwrites_with_shorter_and_longer_files(place, tmp_path):
    login, file = place.login, tmp_path / "file"
    for size in (MIB, 100, 3 * MIB, MIB + 1, 0):
        file.write_bytes(random.randbytes(size))
        login.run("scp", "-s", *login.options(), file, login.remote(place.folder))
        login.run("scp", "-s", *login.options(), login.remote(f"{place.folder}/file"), tmp_path / "back")
        assert (tmp_path / "back").read_bytes() == file.read_bytes()


def test_lftp_mirrors(place, local, tmp_path):
    login = place.login
    script = f"""
        set sftp:connect-program "ssh -a -x {" ".join(login.options())}"; set cmd:fail-exit yes; set net:max-retries 1
        open -u {login.user},{login.password} sftp://{HOST}; cd "{place.folder}"
        mirror -R {local} up; mv up/plain.txt up/other.txt; mv up/other.txt up/plain.txt; mirror up {tmp_path}/back
        pget -n 3 up/sub/deep/er.bin -o {tmp_path}/pieces; rm -r up
    """
    login.run("lftp", "--norc", "-c", script)
    assert files(tmp_path / "back") == files(local)
    assert (tmp_path / "pieces").read_bytes() == (local / NAMES[-1]).read_bytes()
    with place.sftp() as sftp:
        assert sftp.listdir() == []


def test_rclone_syncs_once(place, local, tmp_path):
    login = place.login
    obscured = login.run("rclone", "obscure", login.password or "none").strip()
    proof = f"key_file = {login.key_file}" if login.key_file else f"pass = {obscured}"
    settings = f"type = sftp\nhost = {HOST}\nport = {login.door.port}\nuser = {login.user}\nknown_hosts_file = {login.door.known_hosts}"
    (tmp_path / "rclone.conf").write_text(f"[door]\n{settings}\n{proof}\n")

    def rclone(*words):
        return login.run("rclone", "--config", tmp_path / "rclone.conf", "--retries=1", "-v", *words)

    remote = f"door:{place.folder}"
    assert "Copied (new)" in rclone("sync", local, f"{remote}/up")
    assert "nothing to transfer" in rclone("sync", local, f"{remote}/up")
    rclone("move", f"{remote}/up", f"{remote}/moved")
    rclone("sync", f"{remote}/moved", tmp_path / "back")
    assert files(tmp_path / "back") == files(local)
    assert "Free:" in rclone("about", remote)
    rclone("purge", f"{remote}/moved")


def test_sshfs(place, local, tmp_path):
    login, mount = place.login, tmp_path / "mount"
    if not os.access("/dev/fuse", os.R_OK | os.W_OK):
        pytest.skip("NOT TESTED: sshfs needs /dev/fuse")
    mount.mkdir()
    command = ["sshfs", "-f", *login.options(), login.remote(place.folder), mount]
    with subprocess.Popen(command, env=login.environment(), stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as sshfs:
        try:
            wait_until("sshfs has mounted or failed", lambda: mount.is_mount() or sshfs.poll() is not None)
            if sshfs.poll() is not None and "fuse" in (error := sshfs.stderr.read()):
                pytest.skip(f"NOT TESTED: sshfs may not mount: {error}")
            assert mount.is_mount()
            login.run("cp", "-a", local, mount / "up")
            assert files(mount / "up") == files(local)
            script = "echo one > a; echo two >> a; mv a b; sed -i s/one/1/ b; printf X | dd of=b bs=1 seek=2 conv=notrunc; truncate -s 4 b"
            login.run("sh", "-ec", f"cd {mount}; {script}; touch empty; rm -r up")
            login.run("sh", "-ec", f"(echo 1; echo 2 >&2; echo 3) >> {mount}/log 2>> {mount}/log")
            assert (sorted(os.listdir(mount)), shutil.disk_usage(mount).free > 0) == (["b", "empty", "log"], True)
        finally:
            subprocess.run(["fusermount3", "-uz", mount], check=False)
            sshfs.terminate()
    assert place.read("b") == b"1\nXw"
    wait_until("the last close has been run", lambda: place.read("log") == b"1\n2\n3\n")


def test_writes_land_in_any_order_within_the_window(place):
    data, piece = payload(20 * MIB), 32 * KIB
    offsets = list(range(0, len(data), piece))
    groups = [offsets[start : start + 128] for start in range(0, len(offsets), 128)]
    with place.sftp() as sftp, sftp.open("shuffled", "w") as file:
        file.set_pipelined()
        for offset in (offset for group in groups for offset in random.sample(group, len(group))):
            file.seek(offset)
            file.write(data[offset : offset + piece])
    with place.sftp() as sftp, sftp.open("shuffled") as file:
        ranges = [(len(data) - 5, 5), (0, 10), (9 * MIB, 100 * KIB), (9 * MIB - 1, 2)]
        assert list(file.readv(ranges)) == [data[start : start + size] for start, size in ranges]
    assert place.read("shuffled") == data


def test_a_file_is_changed_in_place_or_not_at_all(place):
    data = payload(2 * MIB)
    with place.sftp() as sftp:
        write(sftp, "file", data)
        with sftp.open("file", "r+") as file:
            file.seek(MIB)
            file.write(b"middle")
            file.seek(len(data) + 3)
            file.write(b"end")
        write(sftp, "file", b"!", "a")
        changed = data[:MIB] + b"middle" + data[MIB + 6 :] + b"\0\0\0end!"
        assert read(sftp, "file") == changed
        for offset, message in [(0, "front to back"), (1 << 40, "gaps"), (2**64 - 2, "gaps")]:
            file = sftp.open("file", "w")
            file.write(data)
            file.seek(offset)
            with pytest.raises(OSError, match=message):
                file.write(b"late")
            with pytest.raises(OSError, match=message):
                sftp._request(4, file.handle)
        assert read(sftp, "file") == changed


def test_an_append_does_not_undo_the_write_of_another(place):
    with place.sftp() as one, place.sftp() as other:
        write(one, "log", b"first")
        appended, opened = one.open("log", "a"), one.open("log")
        appended.write(b" more")
        new = one.open("new", "wx")
        write(other, "log", b"replaced")
        write(other, "new", b"theirs")
        for file in (appended, new):
            with pytest.raises(OSError):
                close(one, file)
        with pytest.raises(OSError, match="changed"):
            opened.read()
        assert [read(one, "log"), read(one, "new")] == [b"replaced", b"theirs"]


def test_a_writer_changes_only_the_version_that_it_has_opened_or_stored(place):
    with place.sftp() as one, place.sftp() as other:
        opened = {}
        for name in ("untouched", "synced", "dated"):
            write(one, name, b"first")
            opened[name] = one.open(name, "r+", bufsize=0)
        opened["synced"].write(b"F")
        fsync(one, opened["synced"])
        for name in opened:
            write(other, name, b"other")
        one.utime("dated", (TIME, TIME))
        for name, file in opened.items():
            with pytest.raises(OSError, match="changed"):
                file.write(b"!")
            with pytest.raises(OSError, match="changed"):
                close(one, file)
            assert read(one, name) == b"other"


@pytest.mark.parametrize("size", [10, MIB])
def test_open_files_follow_what_their_own_session_does(place, size):
    """sshfs has one session for all programs, and one handle for each of their open files."""
    data = payload(size)
    with place.sftp() as sftp:
        output = sftp.open("log", "a", bufsize=0)
        output.write(data)
        output.utime((TIME, TIME))
        errors = sftp.open("log", "a", bufsize=0)
        changes = [
            lambda: None, lambda: fsync(sftp, output), lambda: sftp.utime("log", (TIME + 1, TIME + 1)), lambda: sftp.rename("log", "log.1"),
        ]  # fmt: skip
        for change in changes:
            output.write(b"o")
            errors.write(b"e")
            fsync(sftp, errors)
            change()
        sftp.truncate("log.1", size + 7)
        output.write(b"!")
        close(sftp, errors)
        close(sftp, output)
        with sftp.open("log.1") as reader:
            sftp.utime("log.1", (TIME, TIME))
            assert reader.read() == data + b"oeoeoeo!"


def test_a_file_that_is_closed_before_its_announced_size_is_not_stored(place):
    """WinSCP names the size when it opens a file, and closes the file when its user cancels."""
    data = payload(MIB)
    with place.sftp() as sftp:

        def upload(announced, *pieces):
            attributes = SFTPAttributes()
            attributes.st_size = announced
            _, reply = sftp._request(CMD_OPEN, f"{place.folder}/file", SFTP_FLAG_WRITE | SFTP_FLAG_CREATE | SFTP_FLAG_TRUNC, attributes)
            file = SFTPFile(sftp, reply.get_binary(), "w")
            for offset, piece in pieces:
                file.seek(offset)
                file.write(piece)
            close(sftp, file)

        upload(MIB, (0, data))
        for pieces in ([], [(0, data[:100])], [(0, data[: MIB // 2])], [(0, data[:100]), (MIB - 100, data[:100])]):
            with pytest.raises(OSError, match="announced size"):
                upload(MIB, *pieces)
        # Random data has a line feed in every 256 bytes, but it is no text whose line ends were converted.
        with pytest.raises(OSError, match="announced size"):
            upload(MIB, (0, data[:-1000]))
        assert read(sftp, "file") == data
        windows_text = "\ufeff".encode() + b"line\r\n" * 100
        upload(len(windows_text), (0, b"line\n" * 100))
        assert read(sftp, "file") == b"line\n" * 100


def test_a_large_file_can_be_given_its_size_before_it_is_filled(tops):
    size = 65 * MIB
    with tops["bucket"][0].sftp() as sftp:
        write(sftp, "/jars/sized", b"old")
        file = sftp.open("/jars/sized", "w")
        file.truncate(size)
        file.write(b"start")
        with pytest.raises(OSError, match="gaps"):
            close(sftp, file)
        assert read(sftp, "/jars/sized") == b"old"
        file = sftp.open("/jars/sized", "w")
        file.truncate(size)
        file.write(payload(2 * MIB))
        close(sftp, file)
        assert sftp.stat("/jars/sized").st_size == size


@pytest.mark.parametrize("ending", ["connection", "channel"])
def test_a_file_that_is_not_closed_is_not_stored(place, ending):
    with place.sftp() as sftp:
        write(sftp, "old", b"old")
        unclosed = [sftp.open(name, "w") for name in ("old", "small", "large")]
        for file, size in zip(unclosed, (5 * MIB, 10, MIB), strict=True):
            file.write(payload(size))
        assert (sftp.stat("small").st_size, sorted(sftp.listdir())) == (10, ["large", "old", "small"])
        channel = sftp.get_channel()
        if ending == "channel":
            channel.shutdown_write()
            assert channel.recv_exit_status() == 0
        channel.get_transport().close()
    wait_until("the uploads have ended", lambda: 'requests_in_flight{api="sftp"} 0' in metrics(place.login.door))
    with place.sftp() as sftp:
        assert (sftp.listdir(), read(sftp, "old")) == (["old"], b"old")


def metrics(door):
    return browser(door.server.endpoint).get(f"{door.server.web}/metrics").text


def test_renames_and_folders(place):
    with place.sftp() as sftp:
        sftp.mkdir("folder")
        for name in ("a", "b", "folder/c"):
            write(sftp, name, name.encode())
        refused = [
            (sftp.rename, "a", "b"), (sftp.posix_rename, "a", "folder"), (sftp.posix_rename, "folder", "a"), (sftp.mkdir, "a"),
            (sftp.rename, "folder", "folder/inside"), (sftp.remove, "folder"), (sftp.rmdir, "folder"), (sftp.rmdir, "a"),
            (sftp.mkdir, "folder"), (sftp.open, "folder", "w"), (sftp.open, "folder"), (sftp.open, "a", "wx"), (sftp.listdir, "a"),
        ]  # fmt: skip
        for call, *arguments in refused:
            with pytest.raises(OSError):
                call(*arguments)
        for call, *arguments in [(sftp.stat, "x"), (sftp.remove, "x"), (sftp.rename, "x", "y"), (sftp.open, "x", "r+"), (sftp.listdir, "x")]:
            with pytest.raises(FileNotFoundError):
                call(*arguments)
        sftp.posix_rename("a", "b")
        with sftp.open("scan.filepart", "w") as file:
            file.write(b"scan")
            sftp.rename("scan.filepart", "folder/scan")
            file.write(b"ned")
        sftp.rename("folder", "Folder")
        assert (sorted(sftp.listdir()), read(sftp, "b"), read(sftp, "Folder/scan")) == (["Folder", "b"], b"a", b"scanned")
        with sftp.open("synced", "w") as file:
            file.write(b"kept")
            fsync(sftp, file)
            assert place.read("synced") == b"kept"


def test_a_file_moves_between_a_drive_and_a_space_and_between_buckets(tops):
    for login, source, target in [(tops["drive"][0], "/far", "/Shared with me/sales/far"), (tops["bucket"][0], "/jars/far", "/pots/far")]:
        with login.sftp() as sftp:
            if target.startswith("/pots"):
                sftp.mkdir("/pots")
            sftp.mkdir(source)
            write(sftp, f"{source}/file", payload(MIB))
            sftp.rename(source, target)
            assert read(sftp, f"{target}/file") == payload(MIB)
            with pytest.raises(FileNotFoundError):
                sftp.stat(source)


def test_a_key_works_in_the_bucket_of_a_drive(tops):
    with tops["drive"][0].sftp() as person, tops["bucket"][0].sftp() as program:
        person.mkdir("/by-key")
        program.chdir("/ana--drive/by-key")
        assert program.listdir() == []
        write(program, "a", payload(MIB))
        program.utime("a", (TIME, TIME))
        program.rename("a", "b")
        assert (read(person, "/by-key/b"), program.stat("b").st_mtime) == (payload(MIB), TIME)
        program.remove("b")
        program.mkdir("inner")
        with pytest.raises(OSError, match="not empty"):
            program.rmdir("../by-key")
        with pytest.raises(OSError, match="cannot rename"):
            program.rename("inner", "other")
        program.rmdir("inner")
        assert person.listdir("/by-key") == []


def test_a_rename_to_the_same_file_of_a_drives_bucket_deletes_nothing(tops):
    with tops["drive"][0].sftp() as person, tops["bucket"][0].sftp() as program:
        write(person, "/case", b"kept")
        with pytest.raises(OSError, match="same file"):
            program.posix_rename("/ana--drive/case", "/ana--drive/CASE")
        assert read(person, "/case") == b"kept"


@pytest.mark.parametrize("size", [1, MIB])
def test_an_append_keeps_encryption_metadata_and_tags(door, tops, size):
    s3, where = endpoint_of(BINARY, door.server, "ana").boto3(), {"Bucket": "jars", "Key": f"appended-{size}"}
    kept = {"ContentType": "text/x-kept", "ServerSideEncryption": "aws:kms"}
    s3.put_object(**where, **kept, Body=b"x", Metadata={"by": "s3", "mtime": "1", "md5chksum": "old"}, Tagging="a%20b=c%2B%3D")
    with tops["bucket"][0].sftp() as sftp:
        write(sftp, f"/jars/{where['Key']}", payload(size), "a")
    got = s3.get_object(**where)
    assert ({name: got.get(name) for name in kept}, got["Metadata"]) == (kept, {"by": "s3"})
    assert got["Body"].read() == b"x" + payload(size)
    assert s3.get_object_tagging(**where)["TagSet"] == [{"Key": "a b", "Value": "c+="}]


def test_objects_keep_their_metadata_and_long_listings_are_complete(door, tops):
    s3 = endpoint_of(BINARY, door.server, "ana").boto3()
    s3.create_bucket(Bucket="many")
    kept = {"ContentType": "text/x-kept", "CacheControl": "no-cache", "ServerSideEncryption": "AES256"}
    s3.put_object(Bucket="many", Key="kept", Body=b"x", Metadata={"by": "s3"}, Tagging="a=b", **kept)
    for key in ("odd//key", "odd/../key"):
        s3.put_object(Bucket="many", Key=key, Body=b"")
    login = tops["bucket"][0]
    names = [f"{number:04}" for number in range(1001)]
    with login.sftp() as sftp:
        sftp.utime("/many/kept", (TIME, TIME))
        for name in names:
            write(sftp, f"/many/long/{name}", b"")
        assert (sftp.listdir("/many/long"), sftp.listdir("/many/odd")) == (names, [])
        write(sftp, "/many/scan.pdf", b"%PDF")
    head = s3.head_object(Bucket="many", Key="kept")
    assert ({name: head[name] for name in kept}, head["Metadata"]) == (kept, {"by": "s3", "mtime": str(TIME)})
    assert s3.get_object_tagging(Bucket="many", Key="kept")["TagSet"] == [{"Key": "a", "Value": "b"}]
    assert s3.head_object(Bucket="many", Key="scan.pdf")["ContentType"] == "application/pdf"
