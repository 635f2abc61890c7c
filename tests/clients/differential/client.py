"""Sends steps to one server, and reduces each answer to the fields that two servers can agree on."""

import hashlib
import hmac
import http.client
import json
import re
import threading
from contextlib import closing
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import quote
from xml.etree import ElementTree

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from differential.steps import Step, content_md5

Answer = dict[str, object]

EVENT_SECONDS_MAX = 15
HEADERS = re.compile(
    r"etag|expires|cache-control|content-(range|encoding|disposition|language)|x-minio-meta-.*"
    r"|x-amz-(meta-.*|checksum-.*|.*version-id|delete-marker|tagging(-count)?|storage-class|mp-parts-count|expiration"
    r"|server-side-encryption.*|object-lock-.*|website-redirect-location)"
)
# Fields whose values differ between two runs of MinIO, or are only words for people. Only their presence is compared.
VOLATILE = re.compile(
    r"(?i).*[./](LastModified|Initiated|CreationDate|Location|NextContinuationToken|updatedAt|eventTime|sequencer"
    r"|x-amz-request-id|x-amz-id-2|x-minio-deployment-id|x-minio-origin-endpoint|port|UserMetadata/expires|Error/Message)"
    r"|/(Owner|Initiator)/DisplayName"
)
# Fields that describe MinIO's own storage, that it fills from a cache, or that are the same for all delete markers.
# Clients only send `NextVersionIdMarker` back, and MinIO leaves it out after a null version.
IGNORED = re.compile(
    r".*/(Internal|UserMetadata/X-Minio-Internal-).*|.*ExpiryUpdatedAt|/DeleteMarker/(Size|StorageClass)|/NextVersionIdMarker"
)
UNORDERED = re.compile(r"json\..*|.*/Tag/.*")
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


class Webhook(ThreadingHTTPServer):
    """Collects the events of one server."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), EventHandler)
        self.events: list[dict] = []
        self.arrival = threading.Condition()
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def take(self, bucket: str, count: int) -> list[dict]:
        def of_bucket():
            return [event for event in self.events if event["Records"][0]["s3"]["bucket"]["name"] == bucket]

        with self.arrival:
            self.arrival.wait_for(lambda: len(of_bucket()) >= count, EVENT_SECONDS_MAX)
            taken = of_bucket()
            self.events = [event for event in self.events if event not in taken]
            return taken


class EventHandler(BaseHTTPRequestHandler):
    def do_POST(self):
        event = json.loads(self.rfile.read(int(self.headers["Content-Length"] or 0)) or "{}")
        if event.get("Records"):
            with self.server.arrival:
                self.server.events.append(event | {"Authorization": self.headers["Authorization"]})
                self.server.arrival.notify_all()
        self.do_HEAD()

    def do_HEAD(self):
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


class Client:
    def __init__(self, port: int, webhook: Webhook, ids: dict[str, str]):
        self.port, self.webhook = port, webhook
        # The ids of versions and uploads, by the names that steps use for them.
        self.ids = ids

    def send(self, step: Step, expected: Answer | None) -> Answer:
        """`expected` is MinIO's answer, which says how many events to wait for."""
        if step.operation == "events":
            return self.events(step.path, expected["count"] if expected else 0)
        body = self.with_ids(step.body).encode() if isinstance(step.body, str) else step.body
        if step.is_sealed:
            body = seal(body, step.keys[1])
        query = "&".join(f"{quote(name, safe='')}={quote(self.with_ids(value), safe='')}" for name, value in sorted(step.query.items()))
        headers = {"host": f"127.0.0.1:{self.port}", "user-agent": "differential"}
        if isinstance(step.body, str) and body:
            headers["content-md5"] = content_md5(body)
        headers |= {name: self.with_ids(value) for name, value in step.headers.items()}
        path = quote(step.path)
        if step.keys:
            headers = signed(step.method, path, query, headers, body, step.keys)
        # A server may close the connection after a refusal, so each request has its own.
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=120)) as connection:
            try:
                connection.request(step.method, f"{path}?{query}" if query else path, body, {n: v.encode() for n, v in headers.items()})
                response = connection.getresponse()
                return self.answer(step, response, response.read())
            except (ConnectionError, http.client.HTTPException):
                return {"status": "no answer"}

    def with_ids(self, text: str) -> str:
        return re.sub(r"<([a-z]+-[\w-]+)>", lambda found: self.ids.get(found[1], "00000000-0000-4000-8000-000000000000"), text)

    def answer(self, step: Step, response: http.client.HTTPResponse, body: bytes) -> Answer:
        if step.is_probe:
            is_denied = response.status == 403 or b"<Code>AccessDenied<" in body
            return {"status": "denied" if is_denied else "allowed" if response.status < 500 else str(response.status)}
        if response.status >= 400:
            code = re.search(rb'<Code>(.*?)</Code>|"Code": ?"(.*?)"', body)
            return {"status": f"{response.status} {(code[1] or code[2] or b'').decode() if code else ''}".strip()}
        fields = [(name.lower(), value) for name, value in response.getheaders() if HEADERS.fullmatch(name.lower())]
        if step.operation in ("GetObject", "HeadObject"):
            fields.append(("body", hashlib.md5(body).hexdigest()))
            if response.status != 304:
                fields += [(name, response.getheader(name)) for name in ("content-type", "content-length")]
        elif step.is_sealed:
            # The answer is sealed, too, and its random salt may begin like XML or JSON.
            pass
        elif body.lstrip().startswith(b"<"):
            fields += xml_fields(ElementTree.fromstring(body.strip()), "")
        elif body.startswith(b"{"):
            fields += json_fields(json.loads(body), "json")
        for name, value in fields:
            if step.name and name in ("x-amz-version-id", "/UploadId"):
                self.ids[step.name] = value
        return {"status": str(response.status)} | self.normalised(fields)

    def events(self, bucket: str, count: int) -> Answer:
        events = self.webhook.take(bucket, count)
        records = [(event["Records"][0]["s3"]["object"]["key"], event["Records"][0]["eventName"], event) for event in events]
        records.sort(key=lambda record: record[:2])
        for _, name, event in records:
            if name == "s3:ObjectCreated:Copy":
                # This is the length of the server's own answer.
                event["Records"][0]["responseElements"].pop("content-length", None)
        answer = {"status": " ".join(f"{key}={name}" for key, name, _ in records), "count": len(events)}
        return answer | self.normalised([field for *_, event in records for field in json_fields(event, "event")])

    def normalised(self, fields: list[tuple[str, object]]) -> Answer:
        names = {value: f"<{name}>" for name, value in self.ids.items() if value != "null"}
        answer: dict[str, list] = {}
        for name, value in fields:
            if IGNORED.fullmatch(name):
                continue
            text = "present" if VOLATILE.fullmatch(name) else names.get(value, str(value))
            text = UUID.sub("<id>", text)
            # MinIO's markers carry a note for its cache of listings.
            text = re.sub(r"\[minio_cache:.*\]|%5Bminio_cache.*%5D", "", text)
            # Two servers may be asked on different sides of midnight.
            text = re.sub(r'expiry-date="[^"]*"', "expiry-date", text)
            if name.endswith(("UserTags", "policyName", "x-amz-tagging")):
                text = "&".join(sorted(re.split("[&,]", text)))
            answer.setdefault(name, []).append(text)
        return {name: sorted(values) if UNORDERED.fullmatch(name) else values for name, values in answer.items()}


def xml_fields(parent: ElementTree.Element, path: str) -> list[tuple[str, object]]:
    """The texts by their paths. An empty element is the same to clients as a missing one."""
    if len(parent) == 0:
        return [(path or "/", parent.text)] if parent.text else []
    return [field for child in parent for field in xml_fields(child, f"{path}/{child.tag.rpartition('}')[2]}")]


def json_fields(value: object, path: str) -> list[tuple[str, object]]:
    if isinstance(value, dict):
        return [field for name, child in value.items() for field in json_fields(child, f"{path}.{name}")]
    if isinstance(value, list):
        return [field for child in value for field in json_fields(child, path)]
    return [] if value in (None, "") else [(path, value)]


def signed(method: str, path: str, query: str, headers: dict[str, str], body: bytes, keys: tuple[str, str]) -> dict[str, str]:
    """Signature version 4. SDKs would refuse or repair the odd requests."""
    time, digest = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ"), hashlib.sha256(body).hexdigest()
    headers = headers | {"x-amz-date": time, "x-amz-content-sha256": digest}
    names = sorted(headers.keys() - {"user-agent"})
    lines = [f"{name}:{' '.join(headers[name].split())}" for name in names]
    request = "\n".join([method, path, query, *lines, "", ";".join(names), digest])
    scope = f"{time[:8]}/us-east-1/s3/aws4_request"
    signature = f"AWS4{keys[1]}".encode()
    for part in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{time}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"]:
        signature = hmac.digest(signature, part.encode(), "sha256")
    fields = f"Credential={keys[0]}/{scope}, SignedHeaders={';'.join(names)}, Signature={signature.hex()}"
    return headers | {"authorization": f"AWS4-HMAC-SHA256 {fields}"}


def seal(body: bytes, secret: str) -> bytes:
    """One fragment in the admin API's format with PBKDF2, which takes a fraction of the time of Argon2."""
    salt, nonce = hashlib.sha256(body).digest(), bytes(8)
    cipher = AESGCM(hashlib.pbkdf2_hmac("sha256", secret.encode(), salt, 8192))
    last_fragment = b"\x80" + cipher.encrypt(nonce + bytes(4), b"", None)
    return salt + b"\x02" + nonce + cipher.encrypt(nonce + (1).to_bytes(4, "little"), body, last_fragment)
