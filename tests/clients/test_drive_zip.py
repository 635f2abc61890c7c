"""Folders as ZIP archives, opened with common programs: Python's zipfile and Info-ZIP's unzip."""

import datetime
import os
import struct
import subprocess
import unicodedata
import zipfile
import zlib
from pathlib import Path

import pytest
import requests

from drive_user import sign_up, sign_up_in
from payload import KIB, MIB, describe_tree, payload

# Around 64 KiB, which are sent together, the size that is stored inline in a record, and the size of a chunk.
SIZES = [0, 1, 8 * KIB, 64 * KIB - 1, 64 * KIB, 64 * KIB + 1, MIB, 4 * MIB - 1, 4 * MIB, 4 * MIB + 1, 20 * MIB + 7]
# Names that the drive accepts, but that a program could misinterpret.
AWKWARD_NAMES = ["-rf", "~", "$(reboot)", "...a", "%2e%2e%2f", "한글 🏺.txt", "e\u0301.txt", "#;&'`.txt", "x" * 255]
REFUSED_NAMES = ["..", ".", "a\\..\\b", "C:", "C:\\x", "a\0b", "a\nb"]
# More entries than the 16-bit counter of the original ZIP format can hold.
MANY = 65_536
# Limit of entries in one archive.
ENTRIES_MAX = 100_000


@pytest.fixture(scope="module")
def user(drive_server, in_a_space):
    return sign_up_in(in_a_space, Path(os.environ["ONGGI_BIN"]), drive_server, "zoe", "editor")


@pytest.fixture
def ask(user):
    return asking_as(user)


def asking_as(user):
    def ask_drive(operation, document, **request):
        address = user.address(f"/files/{operation}")
        return requests.post(address, json=document, headers=user.headers, verify=str(user.ca_file), timeout=300, **request)

    return ask_drive


@pytest.fixture
def put(user):
    def put_file(path, data, **said):
        address, query = user.address("/files/upload"), {"path": path} | said
        return requests.post(address, params=query, data=data, headers=user.headers, verify=str(user.ca_file), timeout=300)

    return put_file


def download(ask, path, into: Path) -> Path:
    with ask("download_zip", {"path": path}, stream=True) as answer:
        answer.raise_for_status()
        with into.open("wb") as file:
            for piece in answer.iter_content(MIB):
                file.write(piece)
        assert into.stat().st_size == int(answer.headers["Content-Length"])
    return into


def read_from_the_start(archive: bytes) -> dict[str, bytes]:
    """Reads files without the directory at the end, by the rules of Java's ZipInputStream."""
    files, at = {}, 0
    while archive.startswith(b"PK\3\4", at):
        flags, method, name_bytes, extra_bytes = struct.unpack_from("<6xHH16xHH", archive, at)
        name = archive[at + 30 : at + 30 + name_bytes].decode()
        at += 30 + name_bytes + extra_bytes
        if name.endswith("/"):
            assert not flags & 8, "only deflated entries may have their sizes after them"
            continue
        assert method == zipfile.ZIP_DEFLATED
        inflate = zlib.decompressobj(-15)
        data = files[name] = inflate.decompress(memoryview(archive)[at:])
        end = len(archive) - len(inflate.unused_data)
        assert struct.unpack_from("<4xIII", archive, end) == (zlib.crc32(data), end - at, len(data))
        at = end + 16
    return files


def test_every_size_and_name_comes_out_as_it_went_in(ask, put, tmp_path):
    expected = tmp_path / "expected" / "zip"
    files = {f"sizes/{size}": payload(size) for size in SIZES} | {f"names/{name}": name.encode() for name in AWKWARD_NAMES}
    modified = datetime.datetime(2020, 2, 29, 12, 30, 59, tzinfo=datetime.UTC)
    for path, data in files.items():
        assert put(f"/zip/{path}", data, client_modified="2020-02-29T12:30:59Z").status_code == 200, path
        file = expected / unicodedata.normalize("NFC", path)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(data)
    ask("create_folder", {"path": "/zip/empty/inside"}).raise_for_status()

    archive = download(ask, "/zip", tmp_path / "zip.zip")
    assert read_from_the_start(archive.read_bytes()) == {unicodedata.normalize("NFC", f"zip/{path}"): data for path, data in files.items()}
    with zipfile.ZipFile(archive) as opened:
        assert opened.testzip() is None
        assert "zip/empty/inside/" in opened.namelist()
        opened.extractall(tmp_path / "zipfile")
    environment = os.environ | {"LC_ALL": "C.UTF-8", "TZ": "Asia/Seoul"}
    subprocess.run(["unzip", "-q", archive, "-d", tmp_path / "unzip"], env=environment, check=True, timeout=300)
    for program in ["zipfile", "unzip"]:
        assert describe_tree(tmp_path / program / "zip") == describe_tree(expected), program
        assert (tmp_path / program / "zip/empty/inside").is_dir()
    assert (tmp_path / "unzip/zip/sizes/1").stat().st_mtime == modified.timestamp(), "wherever it is opened"


@pytest.mark.parametrize("name", REFUSED_NAMES)
def test_no_name_leads_out_of_an_archive(put, name):
    """The drive refuses these names, so no archive contains them."""
    assert put(f"/hostile/{name}", b"x").status_code == 422


def test_more_entries_than_sixteen_bits_count(drive_server, tmp_path):
    """Creates the entries by copying folders: first in tens, then 1,111 entries at a time."""
    ask = asking_as(sign_up(Path(os.environ["ONGGI_BIN"]), drive_server, "zeno"))
    for number in range(10):
        ask("create_folder", {"path": f"/many/0/{number}"}).raise_for_status()
    copies = [(f"/many/{power}", f"/many/{power + 1}/{number}") for power in range(2) for number in range(10)]
    copies += [("/many/2", f"/many/3/{number}") for number in range(MANY // 1111 + 1)]
    for source, target in copies:
        ask("copy", {"from": source, "to": target}).raise_for_status()
    with zipfile.ZipFile(download(ask, "/many", tmp_path / "many.zip")) as opened:
        names = opened.namelist()
    folders = ask("metadata", {"path": "/many"}).json()["folders"]
    assert len(set(names)) == folders + 1 > MANY
    for number in range((ENTRIES_MAX - folders) // 1111 + 1):
        ask("copy", {"from": "/many/2", "to": f"/many/4/{number}"}).raise_for_status()
    refused = ask("download_zip", {"path": "/many"})
    assert (refused.status_code, refused.json()["error"]["limit"]) == (409, ENTRIES_MAX)
