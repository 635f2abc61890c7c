"""The command line as people type it: in Korean, and with a folder as the target of `put`, `mv` and `cp`."""

import json
import pty
import subprocess
from functools import partial

import pytest

from drive_user import PASSWORD, sign_up
from server import Server
from test_single_sign_on import BINARY

KOREAN = {"ONGGI_LANGUAGE": "ko"}
LOCALE = {"LANG": "ko_KR.UTF-8"}


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    server = Server.start(BINARY, tmp_path_factory.mktemp("command-line"), tls=True)
    yield server
    server.stop()


def onggi(*command, variables, stdout=subprocess.PIPE, text=""):
    streams = {"input": text, "stdout": stdout, "stderr": subprocess.PIPE}
    return subprocess.run([BINARY, *command], env=variables, encoding="utf-8", timeout=60, check=False, **streams)


def administer(server, variables, *command, **more):
    keys = {"ONGGI_ROOT_ACCESS_KEY": server.endpoint.access_key, "ONGGI_ROOT_SECRET_KEY": server.endpoint.secret_key}
    return onggi("admin", "--endpoint", server.web, "--data-dir", server.data_dir, *command, variables=keys | variables, **more)


def log_in(server, home, name):
    login = ["login", server.web, "--user", name, "--password-stdin", "--ca", server.endpoint.ca_file]
    return onggi("drive", "--home", home, *login, variables=KOREAN, text=PASSWORD)


def signed_in(server, home, name):
    """Returns a function that runs `onggi drive` in Korean as a new user."""
    sign_up(BINARY, server, name)
    assert log_in(server, home, name).returncode == 0
    return lambda *command: onggi("drive", "--home", home, *command, variables=KOREAN)


def test_korean_is_for_people_and_english_for_programs(server):
    admin = partial(administer, server)

    def at_terminal(variables, *command):
        screen, terminal = pty.openpty()
        with open(screen, "rb", buffering=0) as reader, open(terminal, "wb") as writer:
            assert admin(variables, *command, stdout=writer).returncode == 0
            return reader.read(4096).decode(errors="replace")

    sign_up(BINARY, server, "ana")
    assert admin(KOREAN, "team", "create", "choir").stdout.startswith("이름   구성원")
    assert admin(KOREAN, "team", "add", "choir", "ana").stdout == "ana 님은 choir 팀의 구성원입니다\n"
    assert json.loads(admin(KOREAN, "team", "remove", "choir", "ana", "--json").stdout) == {"done": "ana was removed from team choir"}
    assert "사용법: onggi admin team" in admin(KOREAN, "team", "--help").stdout

    refused = ["user", "disable", "nobody"]
    korean, english = admin(KOREAN, *refused).stderr, admin({}, *refused).stderr
    assert not korean.isascii() and korean.endswith(" (NotFound)\n") and "no such user" in english
    assert admin(KOREAN, *refused, "--json").stderr == admin({}, *refused, "--json").stderr
    assert admin(KOREAN, "user", "limit", "ana", "--requests", "100").stdout.split() == [
        "종류", "이름", "요청/초", "바이트/초", "사용자", "ana", "100", "없음",
    ]  # fmt: skip
    assert admin(KOREAN, "limits").stdout.startswith("KIND"), "the other commands of operators stay English"

    assert admin(LOCALE, "team", "list").stdout.startswith("NAME")
    assert at_terminal(LOCALE, "team", "list").startswith("이름")
    assert at_terminal(LOCALE | {"ONGGI_LANGUAGE": "en"}, "team", "list").startswith("NAME")


def test_the_root_and_folders_with_a_slash_are_targets(server, tmp_path):
    ben = signed_in(server, tmp_path / "home", "ben")

    def drive(*command):
        done = ben(*command)
        assert done.returncode == 0, done.stderr
        return done.stdout

    (tmp_path / "a.txt").write_text("a")
    assert drive("put", tmp_path / "a.txt", "/") == "파일 1개, 1 B\n"
    drive("put", tmp_path / "a.txt", "--to", "/one/")
    drive("mkdir", "/two")
    for command, source, target, path in [
        ("mv", "/a.txt", "/two/", "/two/a.txt"),
        ("cp", "/one/a.txt", "/", "/a.txt"),
        ("mv", "/one/", "/two/", "/two/one"),
        ("mv", "/two/one", "/", "/one"),
        ("mv", "/one/", "/new/", "/new"),
        ("mv", "/new/", "/New/", "/New"),
    ]:
        assert json.loads(drive("--json", command, source, target))["path"] == path


def test_a_bad_name_is_explained_in_korean(server, tmp_path):
    drive = signed_in(server, tmp_path / "home", "cho")
    assert drive("mkdir", "/a.").stderr == "onggi: 이름은 공백이나 마침표로 끝날 수 없습니다. (name_invalid)\n"
    assert drive("mkdir", "a").stderr == "onggi: 경로는 “/”로 시작해야 합니다. (name_invalid)\n"
    (tmp_path / "local").mkdir()
    (tmp_path / "local" / "a.").touch()
    assert "동기화 안 됨: a.: 이름은 공백이나 마침표로 끝날 수 없습니다.\n" in drive("sync", tmp_path / "local", "--once").stderr


def test_a_refused_sign_in_and_a_wrong_key_are_explained_in_korean(server, tmp_path):
    sign_up(BINARY, server, "dan")
    administer(server, {}, "user", "second-factor", "require", "dan")
    assert log_in(server, tmp_path, "dan").stderr.startswith("onggi: 2단계 인증이 필요합니다.")
    wrong = KOREAN | {"ONGGI_ROOT_SECRET_KEY": "not-the-secret-of-this-key"}
    assert administer(server, wrong, "team", "list").stderr.startswith("onggi: 서명이 맞지 않습니다.")


def test_refusals_about_a_space_name_the_space(server, tmp_path):
    drive = signed_in(server, tmp_path / "home", "eve")
    administer(server, {}, "space", "create", "kiln")
    administer(server, {}, "space", "add", "kiln", "eve", "--role", "editor")
    (tmp_path / "a.txt").write_text("a")
    assert drive("--in", "kiln", "put", tmp_path / "a.txt").returncode == 0
    for command, english, code in [
        (["create", "kiln"], "there is already a user or space", "AlreadyExists"),
        (["remove", "kiln", "root"], "there is no such member of the space", "NotFound"),
        (["delete", "kiln"], "the space has files", "Conflict"),
    ]:
        assert english in administer(server, {}, "space", *command).stderr
        korean = administer(server, KOREAN, "space", *command).stderr
        assert "팀 공간" in korean and korean.endswith(f"({code})\n")
