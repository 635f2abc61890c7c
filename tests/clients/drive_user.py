"""A signed-in user of the drive, for the clients of other drives.

Owns: the account and its token. Does not own: what a client does with it.
"""

import json
import os
import ssl
import subprocess
import urllib.parse
import urllib.request
from dataclasses import dataclass, replace
from pathlib import Path

from endpoint import Endpoint
from server import NO_SYSTEM_CERTIFICATES, Server

PASSWORD = "a password of the client tests"


@dataclass(frozen=True)
class DriveUser:
    name: str
    url: str
    token: str
    ca_file: Path
    # The root and the name of the space in which the user works instead of their own drive.
    root: str | None = None
    space: str | None = None

    @property
    def host(self) -> str:
        return self.url.removeprefix("https://")

    @property
    def headers(self) -> dict[str, str]:
        return {"Authorization": f"Bearer {self.token}"}

    @property
    def owner(self) -> str:
        """The name of the drive in which the user works."""
        return self.space or self.name

    @property
    def in_option(self) -> list[str]:
        """The option that takes `onggi drive` to the drive in which the user works."""
        return ["--in", self.space] if self.space else []

    def address(self, route: str) -> str:
        """Returns the URL of a route of the drive's own API, in the drive in which the user works."""
        root = f"{'&' if '?' in route else '?'}root={self.root}" if self.root else ""
        return self.url + route + root

    def trust(self) -> ssl.SSLContext:
        return ssl.create_default_context(cafile=str(self.ca_file))


def sign_up(binary: Path, server: Server, name: str) -> DriveUser:
    administer(binary, server, "user", "create", name, "--password-stdin", input=PASSWORD)
    return sign_in(server, name)


def sign_up_in(in_a_space: bool, binary: Path, server: Server, name: str, role: str = "manager") -> DriveUser:
    """Creates a user who works in their own drive, or else a user of another name who works in a new space."""
    if not in_a_space:
        return sign_up(binary, server, name)
    return with_space(binary, server, sign_up(binary, server, f"in-{name}"), f"of-{name}", role)


def sign_in(server: Server, name: str) -> DriveUser:
    form = {"grant_type": "password", "username": name, "password": PASSWORD, "device": "tests"}
    context = ssl.create_default_context(cafile=str(server.endpoint.ca_file))
    request = urllib.request.Request(f"{server.web}/oauth2/token", data=urllib.parse.urlencode(form).encode())
    with urllib.request.urlopen(request, context=context, timeout=60) as answer:
        return DriveUser(name, server.web, json.load(answer)["access_token"], server.endpoint.ca_file)


def with_space(binary: Path, server: Server, user: DriveUser, space: str, role: str = "manager") -> DriveUser:
    """Creates a space, and returns the user as its member."""
    administer(binary, server, "space", "create", space)
    administer(binary, server, "space", "add", space, user.name, "--role", role)
    request = urllib.request.Request(f"{user.url}/shared/list", data=b"{}", headers=user.headers)
    with urllib.request.urlopen(request, context=user.trust(), timeout=60) as answer:
        root = next(one["root"] for one in json.load(answer)["folders"] if one["name"] == space)
    return replace(user, root=root, space=space)


def endpoint_of(binary: Path, server: Server, name: str) -> Endpoint:
    """Returns the server's endpoint with an access key of the user."""
    key = json.loads(administer(binary, server, "--json", "key", "create", name))
    return replace(server.endpoint, access_key=key["access_key"], secret_key=key["secret_key"])


def s3_of(binary: Path, server: Server, name: str):
    """Returns a boto3 client with an access key of the user."""
    return endpoint_of(binary, server, name).boto3()


def administer(binary: Path, server: Server, *command: str, input: str | None = None) -> str:
    keys = {"ONGGI_ROOT_ACCESS_KEY": server.endpoint.access_key, "ONGGI_ROOT_SECRET_KEY": server.endpoint.secret_key}
    admin = [str(binary), "admin", "--endpoint", server.web, "--data-dir", str(server.data_dir), *command]
    done = subprocess.run(admin, input=input, text=True, env=os.environ | NO_SYSTEM_CERTIFICATES | keys, capture_output=True, timeout=60, check=True)
    return done.stdout
