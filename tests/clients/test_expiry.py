"""What grants access expires by the latest time that it may be: after downtime, and after the clock was set back."""

import json
import os
import time
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from pathlib import Path

import boto3
import pytest
import requests

from drive_user import PASSWORD, administer, sign_in, sign_up
from server import Server
from test_replication import wait_until

BINARY = Path(os.environ.get("ONGGI_BIN", ""))
LIBRARY = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
HOUR = 3600

pytestmark = pytest.mark.skipif(not LIBRARY, reason="NOT TESTED: wrong clocks need libfaketime")


class Machine:
    """A server whose clock differs from the real one by so many hours."""

    def __init__(self, folder: Path, stack: ExitStack, monkeypatch, hours: int):
        self.offset = folder / "offset"
        self.set_clock(hours)
        self.faked = {"LD_PRELOAD": LIBRARY, "FAKETIME_TIMESTAMP_FILE": self.offset, "FAKETIME_DONT_FAKE_MONOTONIC": 1, "FAKETIME_CACHE_DURATION": 1, "NO_FAKE_STAT": 1}
        self.monkeypatch = monkeypatch
        self.server = self.with_its_clock(lambda: Server.start(BINARY, folder, tls=True))
        stack.callback(self.server.stop)
        self.ca = str(self.server.endpoint.ca_file)
        wait_until("the time is saved", (self.server.data_dir / "clock").exists)

    def set_clock(self, hours: int) -> None:
        self.offset.with_suffix(".new").write_text(f"{hours * HOUR:+}\n")
        self.offset.with_suffix(".new").replace(self.offset)

    def with_its_clock(self, start):
        with self.monkeypatch.context() as patch:
            for name, value in self.faked.items():
                patch.setenv(name, str(value))
            return start()

    def admin(self, *command: str) -> dict:
        return json.loads(self.with_its_clock(lambda: administer(BINARY, self.server, "--json", *command)))

    def comes_back_at(self, hours: int) -> None:
        self.server.process.kill()
        self.server.process.wait()
        self.set_clock(hours)
        self.server.restart()

    def status(self, method: str, url: str, **more) -> int:
        return requests.request(method, url, verify=self.ca, timeout=60, **more).status_code


def test_links_and_tokens_expire_while_the_machine_is_off(tmp_path, stack, monkeypatch):
    machine = Machine(tmp_path, stack, monkeypatch, hours=-8 * 24)

    def invite(name: str) -> dict:
        return {"token": machine.admin("mail", "invite", f"{name}@example.com")["link"].split("#")[1], "password": PASSWORD}

    old = invite("ana")
    machine.admin("token", "create")
    machine.comes_back_at(0)
    new = invite("ben")
    token = machine.admin("token", "create")
    assert [machine.status("POST", f"{machine.server.web}/account/mail/link/use", json=link) for link in (old, new)] == [400, 204]
    assert token["expires_ms"] > time.time() * 1000
    assert sorted(one["state"] for one in machine.admin("token", "list")["tokens"]) == ["expired", "unused"]


def test_an_offered_folder_expires_while_the_machine_is_off(tmp_path, stack, monkeypatch):
    machine = Machine(tmp_path, stack, monkeypatch, hours=-15 * 24)

    def post(sender, route: str, **asked) -> requests.Response:
        return requests.post(machine.server.web + route, json=asked, headers=sender.headers, verify=machine.ca, timeout=60)

    def offer(user, path: str) -> str:
        post(user, "/files/create_folder", path=path).raise_for_status()
        return post(user, "/transfers/create", path=path, user="ben").json()["id"]

    ana, _ = (machine.with_its_clock(lambda name=name: sign_up(BINARY, machine.server, name)) for name in ("ana", "ben"))
    old = offer(ana, "/old")
    machine.comes_back_at(0)
    ana, ben = (sign_in(machine.server, name) for name in ("ana", "ben"))
    new = offer(ana, "/new")
    assert [post(ben, "/transfers/accept", transfer=transfer).status_code for transfer in (old, new)] == [409, 200]


def test_a_clock_that_is_set_back_revives_nothing(tmp_path, stack, monkeypatch):
    machine = Machine(tmp_path, stack, monkeypatch, hours=0)
    server, s3 = machine.server, machine.server.endpoint.boto3(signature_version="s3v4")
    ana = sign_up(BINARY, server, "ana")
    s3.create_bucket(Bucket="kept")
    s3.put_object(Bucket="kept", Key="k")
    url = s3.generate_presigned_url("get_object", {"Bucket": "kept", "Key": "k"}, ExpiresIn=HOUR)
    form = s3.generate_presigned_post("kept", "posted", ExpiresIn=HOUR)
    keys = server.endpoint.boto3("sts").get_session_token(DurationSeconds=HOUR)["Credentials"]
    temporary = boto3.Session(keys["AccessKeyId"], keys["SecretAccessKey"], keys["SessionToken"], "us-east-1").client("s3", endpoint_url=server.endpoint.url, verify=machine.ca)

    def post(route: str, **asked) -> dict:
        return requests.post(server.web + route, json=asked, headers=ana.headers, verify=machine.ca, timeout=60).json()

    assert machine.status("POST", f"{server.web}/files/upload?path=/a.txt", headers=ana.headers, data=b"a") < 300
    link = post("/links/create", path="/a.txt", expires=(datetime.now(UTC) + timedelta(hours=1)).strftime("%Y-%m-%dT%H:%M:%SZ"))["url"]

    def works(call) -> bool:
        try:
            return bool(call())
        except temporary.exceptions.ClientError:
            return False

    def open_doors() -> dict[str, bool]:
        return {
            "access token": machine.status("GET", f"{server.web}/account", headers=ana.headers) == 200,
            "share link": machine.status("GET", f"{link}/download") == 200,
            "presigned URL": machine.status("GET", url) == 200,
            "form": machine.status("POST", form["url"], data=form["fields"], files={"file": b"a"}) == 204,
            "temporary credentials": works(temporary.list_buckets),
        }

    assert all(open_doors().values()), open_doors()
    # Five hours pass. Then the clock is set back, to the time that these clients have.
    machine.set_clock(5)
    wait_until("the clock has jumped", lambda: not works(s3.list_buckets))
    machine.admin("clock", "confirm")
    machine.set_clock(0)
    wait_until("the clock is back", lambda: works(s3.list_buckets))
    assert not any(open_doors().values()), open_doors()
    assert machine.status("GET", f"{server.web}/account", headers=sign_in(server, "ana").headers) == 200
