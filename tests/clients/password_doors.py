"""Every way to sign in with a password, and the codes of an authenticator app."""

import base64
import hashlib
import os
import subprocess
from pathlib import Path

import requests

from drive_user import PASSWORD

BINARY = Path(os.environ["ONGGI_BIN"])
VERIFIER = "v" * 43
CHALLENGE = base64.urlsafe_b64encode(hashlib.sha256(VERIFIER.encode()).digest()).rstrip(b"=").decode()
CLIENT = {"response_type": "code", "client_id": "app", "redirect_uri": "http://127.0.0.1:1/"}
CLIENT |= {"code_challenge": CHALLENGE, "code_challenge_method": "S256"}
BEGIN, CHANGE = "/account/second_factor/begin", "/account/second_factor/change"


def oathtool(secret, seconds=0):
    """Returns the code of this many seconds from now. That of the next step is still unused after one of now."""
    command = ["oathtool", "--totp", "--base32", "--now", f"now + {seconds} seconds", secret]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout.strip()


def error_of(answer):
    error = answer.json()["error"]
    return error if isinstance(error, str) else error["code"]


class Doors:
    """The web port of a node, for one user."""

    def __init__(self, url, authority, name, password=PASSWORD):
        self.url, self.ca_file, self.name, self.password = url, str(authority), name, password

    def ask(self, method, path, **request):
        return requests.request(method, self.url + path, verify=self.ca_file, timeout=60, allow_redirects=False, **request)

    def page(self, path="/console/session", **second):
        return self.ask("post", path, json={"user": self.name, "password": self.password} | second)

    def token(self, **second):
        return self.ask("post", "/oauth2/token", data={"grant_type": "password", "username": self.name, "password": self.password} | second)

    def authorize(self):
        return self.ask("post", "/oauth2/authorize", data=CLIENT | {"username": self.name, "password": self.password})

    def change(self, ticket, action, **more):
        return self.ask("post", CHANGE, json={"ticket": ticket["ticket"], "action": action} | more)

    def enrol(self, **more):
        """Returns the app's secret and the recovery codes."""
        ticket = self.page(BEGIN).json()
        changed = self.change(ticket, "add_authenticator", otp=oathtool(ticket["secret"]), **more)
        assert not changed.cookies, "only a browser gets a session"
        return ticket["secret"], changed.json()["recovery_codes"]

    def opens(self, **proof):
        return self.ask("get", "/account", **proof).ok

    def check_closed(self, code):
        page, token, authorize = self.page(), self.token(), self.authorize()
        assert error_of(page) == code and not page.cookies
        assert token.status_code == 400
        assert authorize.status_code in (401, 403) and "onc_" not in authorize.text and self.password not in authorize.text
        for method, path in [("get", "/account"), ("propfind", f"/remote.php/dav/files/{self.name}/")]:
            assert self.ask(method, path, auth=(self.name, self.password)).status_code == 401
