"""Requests as data, so that every server gets the same ones."""

import base64
import hashlib
from dataclasses import dataclass, field

from minio_start import PASSWORD, USER

ROOT = (USER, PASSWORD)
ANONYMOUS = None
WEBHOOK = "arn:minio:sqs::HOOK:webhook"


@dataclass
class Step:
    """One request. `<NAME>` in its query, headers or XML stands for the id that the step with that `name` received."""

    operation: str
    method: str
    path: str
    query: dict[str, str] = field(default_factory=dict)
    headers: dict[str, str] = field(default_factory=dict)
    body: bytes | str = b""
    keys: tuple[str, str] | None = ROOT
    name: str = ""
    # MinIO's admin API takes bodies with secrets only if they are encrypted with the caller's secret key.
    is_sealed: bool = False
    # Only whether the request is allowed is compared. The contents depend on what other identities were allowed.
    is_probe: bool = False

    def __str__(self) -> str:
        parts = [self.method, repr(self.path[:120]), self.query, self.headers, self.body[:700]]
        return " ".join(f"{part!s:.700}" for part in parts if part) + f" by {self.keys[0] if self.keys else 'anonymous'}"


@dataclass
class Case:
    """Steps that depend on each other. `fill` runs before a takeover, and `look` after it."""

    area: str
    subject: str
    fill: list[Step] = field(default_factory=list)
    look: list[Step] = field(default_factory=list)
    # What a reader needs to understand a difference, such as the policies of the caller.
    context: str = ""


def element(name: str, *children: object) -> str:
    return f"<{name}>{''.join(map(str, children))}</{name}>"


def tag(key: str, value: str) -> str:
    return element("Tag", element("Key", key), element("Value", value))


def tagging(*tags: str) -> str:
    return element("Tagging", element("TagSet", *tags))


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


def content_md5(body: bytes) -> str:
    return encoded(hashlib.md5(body).digest())


def create_bucket(bucket: str, headers: dict[str, str] | None = None) -> Step:
    return Step("CreateBucket", "PUT", f"/{bucket}", headers=headers or {})


def put(path: str, body: bytes = b"clay", headers: dict[str, str] | None = None, **more) -> Step:
    return Step("PutObject", "PUT", path, headers=headers or {}, body=body, **more)


def get(path: str, headers: dict[str, str] | None = None, **query: str) -> Step:
    return Step("GetObject", "GET", path, query, headers or {})


def put_setting(path: str, setting: str, document: str) -> Step:
    return Step(f"PUT ?{setting}", "PUT", path, {setting: ""}, body=document)


def get_setting(path: str, setting: str) -> Step:
    return Step(f"GET ?{setting}", "GET", path, {setting: ""})


def set_versioning(bucket: str, status: str = "Enabled", *more: str) -> Step:
    return put_setting(f"/{bucket}", "versioning", element("VersioningConfiguration", element("Status", status), *more))


def list_versions(bucket: str, **query: str) -> Step:
    return Step("ListObjectVersions", "GET", f"/{bucket}", {"versions": ""} | query)


def admin(method: str, route: str, query: dict[str, str], body: str = "", **more) -> Step:
    return Step(route, method, f"/minio/admin/v3/{route}", query, body=body, **more)
