"""Unmodified tuspy with the drive."""

import base64
import io
import os

import pytest
import requests
from tusclient.client import TusClient

from drive_user import sign_up_in
from test_named_keys import BINARY

PIECE = 1 << 20


@pytest.fixture(scope="module")
def drive_user(drive_server, in_a_space):
    return sign_up_in(in_a_space, BINARY, drive_server, "tus", "editor")


def collection(user):
    return user.address("/files/tus/")


@pytest.fixture
def tus(drive_user, monkeypatch):
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(drive_user.ca_file))
    return TusClient(collection(drive_user), headers=drive_user.headers)


@pytest.mark.parametrize("checksum", [False, True])
def test_an_upload_in_pieces(drive_user, tus, checksum):
    data = os.urandom(5_000_000)
    metadata = {"path": "/tus/", "filename": f"{checksum}.bin"}
    uploader = tus.uploader(file_stream=io.BytesIO(data), chunk_size=PIECE, metadata=metadata, upload_checksum=checksum)
    uploader.upload()
    assert uploader.offset == len(data)
    assert stored(drive_user, f"/tus/{checksum}.bin") == data


def test_an_upload_goes_on_where_it_stopped(drive_user, tus):
    data = os.urandom(5_000_000)
    begun = tus.uploader(file_stream=io.BytesIO(data), chunk_size=PIECE, metadata={"path": "/tus/stopped.bin"})
    begun.upload(stop_at=2 * PIECE)
    again = tus.uploader(file_stream=io.BytesIO(data), chunk_size=PIECE, url=begun.url)
    assert again.offset == 2 * PIECE
    again.upload()
    assert stored(drive_user, "/tus/stopped.bin") == data


def test_a_length_that_is_said_before_the_last_piece(drive_user, monkeypatch):
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(drive_user.ca_file))
    headers = drive_user.headers | {"Tus-Resumable": "1.0.0"}
    path = base64.b64encode(b"/tus/deferred.txt").decode()
    begin = headers | {"Upload-Defer-Length": "1", "Upload-Metadata": f"path {path}"}
    begun = requests.post(collection(drive_user), headers=begin, timeout=60)
    address = begun.headers["Location"]
    for offset, piece, more in [(0, b"one ", {}), (4, b"two ", {"Upload-Length": "13"}), (8, b"three", {})]:
        piece_headers = headers | more | {"Upload-Offset": str(offset), "Content-Type": "application/offset+octet-stream"}
        answer = requests.patch(address, data=piece, headers=piece_headers, timeout=60)
        assert (answer.status_code, answer.headers["Upload-Offset"]) == (204, str(offset + len(piece)))
        known = requests.head(address, headers=headers, timeout=60).headers.get("Upload-Length")
        assert known == ("13" if offset else None)
    assert stored(drive_user, "/tus/deferred.txt") == b"one two three"


def stored(drive_user, path) -> bytes:
    answer = requests.get(
        f"{drive_user.url}/files/download", params={"path": path, "root": drive_user.root}, headers=drive_user.headers, timeout=60
    )
    answer.raise_for_status()
    return answer.content


@pytest.mark.parametrize("is_chunked", [False, True])
def test_more_than_was_announced_is_refused_and_the_upload_goes_on(drive_user, monkeypatch, is_chunked):
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(drive_user.ca_file))
    headers = drive_user.headers | {"Tus-Resumable": "1.0.0"}
    path = f"/tus/long {is_chunked}.txt"
    metadata = f"path {base64.b64encode(path.encode()).decode()},is_secret"
    begin = headers | {"Upload-Length": "5", "Upload-Metadata": metadata}
    address = requests.post(collection(drive_user), headers=begin, timeout=60).headers["Location"]

    def patch(offset, data):
        body = iter([data[:3], data[3:]]) if is_chunked else data
        piece = headers | {"Upload-Offset": str(offset), "Content-Type": "application/offset+octet-stream"}
        return requests.patch(address, data=body, headers=piece, timeout=60).status_code

    assert patch(0, b"ab") == 204
    assert patch(2, b"cdef") == 413
    standing = requests.head(address, headers=headers, timeout=60).headers
    assert (standing["Upload-Offset"], standing["Upload-Metadata"]) == ("2", metadata)
    assert patch(2, b"cde") == 204
    assert stored(drive_user, path) == b"abcde"


def test_what_the_protocol_does_not_know_is_refused(drive_user, monkeypatch):
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(drive_user.ca_file))
    headers = drive_user.headers | {"Tus-Resumable": "1.0.0", "Upload-Length": "5"}
    name = base64.b64encode(b"3/4.txt").decode()
    for more, status in [({"Upload-Priority": "1"}, 400), ({"Upload-Metadata": f"filename {name}"}, 422)]:
        assert requests.post(collection(drive_user), headers=headers | more, timeout=60).status_code == status
