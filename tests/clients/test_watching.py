"""What operators see of requests: the audit log, traces for OpenTelemetry, the live trace, the dashboard."""

import base64
import json
import re
import subprocess
import threading
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import requests
from google.protobuf.json_format import ParseDict
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

from cluster import Member
from drive_pair import Drive
from drive_user import PASSWORD, administer, sign_up
from endpoint import Endpoint
from server import free_ports
from test_iam import code_of
from test_named_keys import BINARY, start
from test_replication import wait_until

DASHBOARD = Path(__file__).parents[2] / "docs/operate/examples/dashboard.json"


def receiver(stack, failures=0):
    """Returns the address of a server that refuses so many requests first, and the list of those that it took."""
    taken, refused = [], iter(range(failures))

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            document = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            is_refused = next(refused, None) is not None
            if not is_refused:
                taken.append((self.path, self.headers["Authorization"], document))
            self.send_response(503 if is_refused else 200)
            self.end_headers()

        def log_message(self, *_):
            pass

    server = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    stack.callback(server.shutdown)
    return f"http://127.0.0.1:{server.server_port}", taken


def test_the_audit_log_says_who_did_what_in_its_file_and_at_its_webhook(tmp_path):
    file, rotated = tmp_path / "audit.log", tmp_path / "audit.log.1"
    (tmp_path / "token").write_text("\ufeffa-token\r\n")
    with ExitStack() as receivers:
        url, taken = receiver(receivers, failures=1)
        with ExitStack() as stack:
            settings = [f"audit.file={file}", f"audit.webhook={url}/in", f"audit.token_file={tmp_path / 'token'}"]
            server = start(stack, tmp_path / "onggi", *settings, "observability.log=error")
            s3, drive = server.endpoint.boto3(), Drive(sign_up(BINARY, server, "ann"))
            s3.create_bucket(Bucket="jars")
            s3.put_object(Bucket="jars", Key='a\n"b', Body=b"a secret of the body")
            wait_until("the file has entries", lambda: "PutObject" in file.read_text())
            file.rename(rotated)
            s3.get_object(Bucket="jars", Key='a\n"b')["Body"].read()
            s3.delete_objects(Bucket="jars", Delete={"Objects": [{"Key": "x"}, {"Key": "y"}]})
            drive.put("/old", b"text")
            drive.move("/old", "/new")
            drive.call("list", path="/")
            assert code_of(s3.get_object, Bucket="ann--drive", Key="new") == "AccessDenied"
        text = rotated.read_text() + file.read_text()
    entries = [json.loads(line) for line in text.splitlines()]
    assert entries == [entry for _, _, batch in taken for entry in batch]
    assert {(path, token) for path, token, _ in taken} == {("/in", "Bearer a-token")}
    requested = [entry for entry in entries if entry["event"] == "request" and entry["objects"]]
    assert [(entry["user"], entry["operation"], entry["status"], entry["objects"]) for entry in requested] == [
        ("root", "CreateBucket", 200, ["jars"]),
        ("root", "PutObject", 200, ['jars/a\n"b']),
        ("root", "DeleteObjects", 200, ["jars", "jars/x", "jars/y"]),
        ("ann", "files", 200, ["drive of ann:/old"]),
        ("ann", "files", 200, ["drive of ann:/old", "drive of ann:/new"]),
        ("root", "GetObject", 403, ["ann--drive/new"]),
    ]
    assert [entry["user"] for entry in entries if entry["event"] == "signed in" and entry["request_id"]] == ["ann"]
    assert not any(secret in text for secret in ("a secret of the body", PASSWORD, server.endpoint.secret_key))
    assert "signed in" not in server.log.read_text()


def test_the_audit_log_says_what_was_changed_and_has_no_secret(tmp_path):
    file, read_only = tmp_path / "audit.log", "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
    with ExitStack() as stack:
        url, _ = receiver(stack)
        server = start(stack, tmp_path / "onggi", f"audit.file={file}", "notifications.allowed_networks=127.0.0.0/8")
        ann, ben = (Drive(sign_up(BINARY, server, name)) for name in ("ann", "ben"))
        ann.put("/plans/kiln", b"text")
        offer = ann.session.post(f"{ann.url}/transfers/create", json={"path": "/plans", "user": "ben"}, timeout=60).json()
        ben.session.post(f"{ben.url}/transfers/accept", json={"transfer": offer["id"]}, timeout=60).raise_for_status()
        for command in [
            "user second-factor require ben",
            "user second-factor waive ben",
            "mail address ben ben@example.com",
            f"notification-target add hook {url}/hidden-path?hidden-query",
            "space create market",
            "space add market ann --role manager",
            "space remove market ann",
        ]:
            administer(BINARY, server, *command.split())
        key = json.loads(administer(BINARY, server, "--json", "key", "create", "ann", "--bucket", "jars", "--read-only"))
        iam = server.endpoint.boto3("iam")
        iam.create_user(UserName="ci")
        iam.attach_user_policy(UserName="ci", PolicyArn=read_only)
        of_ci = iam.create_access_key(UserName="ci")["AccessKey"]
        session = server.endpoint.boto3("sts").assume_role(RoleArn="arn:aws:iam:::role/any", RoleSessionName="job", ExternalId="hidden-id")
        wait_until("the transfer has ended", lambda: "end a transfer" in file.read_text())
    text = file.read_text()
    entries = [json.loads(line) for line in text.splitlines()]

    def details(**fields):
        return [entry["details"] for entry in entries if "details" in entry and fields.items() <= entry.items()]

    assert details(path="/admin/v1/users")[0] == {"name": "ann", "admin": False, "quota_bytes": None, "password": "(redacted)"}
    assert details(path="/admin/v1/users/ben/second-factor") == [{"required": True}, {"required": False}]
    assert details(path="/admin/v1/users/ben/mail") == [{"address": "ben@example.com"}]
    assert details(path="/admin/v1/notification-targets") == [{"name": "hook", "host": "127.0.0.1", "token": None}]
    (limited,) = details(path="/admin/v1/users/ann/keys")
    assert (limited["buckets"], limited["read_only"], limited["new_keys"][0]["access_key"]) == (["jars"], True, key["access_key"])
    assert [entry["PolicyArn"] for entry in details(operation="AttachUserPolicy")] == [read_only]
    assert [entry["new_keys"][0]["access_key"] for entry in details(operation="CreateAccessKey")] == [of_ci["AccessKeyId"]]
    assert [entry["RoleSessionName"] for entry in details(operation="AssumeRole")] == ["job"]
    assert [(entry["user"], entry["space"]) for entry in entries if entry["event"] == "shared folder"] == [("root", "market")] * 2
    transfers = [entry for entry in entries if entry["event"] == "transfer"]
    assert {(entry["from_name"], entry["to_name"], entry["folder_name"]) for entry in transfers} == {("ann", "ben", "plans")}
    assert {entry["action"]: entry.get("outcome") for entry in transfers} == {"give a folder": None, "accept a folder": None, "end a transfer": "Done"}
    secrets = [PASSWORD, "hidden-", key["secret_key"], of_ci["SecretAccessKey"], session["Credentials"]["SecretAccessKey"]]
    assert [secret for secret in secrets if secret in text] == []


def test_a_configuration_is_checked_with_its_files_and_nothing_is_started(tmp_path):
    def check(text):
        (tmp_path / "onggi.toml").write_text(text)
        done = subprocess.run([BINARY, "config", "check"], cwd=tmp_path, env={}, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout + done.stderr

    assert check('\ufeff[audit]\r\nfile = "audit.log"\r\n') == (0, "audit.file = audit.log\nthe configuration is valid\n")
    for text, cause in [
        ('[audit]\nfiles = "audit.log"', "did you mean `audit.file`"),
        ('[audit]\nfile = "missing/audit.log"', "does not exist"),
        ('[traces]\ntoken_file = "missing"', "cannot read missing"),
        ('[tls]\ncertificate = "missing.pem"\nprivate_key = "missing.key"', "missing.pem"),
    ]:
        status, said = check(text)
        assert status == 1 and cause in said, said
    assert [path.name for path in tmp_path.iterdir()] == ["onggi.toml"]


def as_base64(found):
    """OTLP writes ids in hex, where the JSON of Protobuf has Base64."""
    return f'{found[1]}"{base64.b64encode(bytes.fromhex(found[2])).decode()}"'


def test_a_request_joins_the_trace_of_its_client(tmp_path):
    trace, parent = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
    with ExitStack() as receivers:
        url, taken = receiver(receivers)
        with ExitStack() as stack:
            s3 = start(stack, tmp_path / "onggi", f"traces.url={url}", "traces.one_in=4000000000").endpoint.boto3()
            s3.create_bucket(Bucket="jars")
            s3.meta.events.register("before-send", lambda request, **_: request.headers.update(traceparent=f"00-{trace}-{parent}-01"))
            request_id = s3.put_object(Bucket="jars", Key="k", Body=b"jar")["ResponseMetadata"]["RequestId"]
    spans = []
    for path, _, document in taken:
        document = json.loads(re.sub(r'("(?:traceId|spanId|parentSpanId)": )"(\w*)"', as_base64, json.dumps(document)))
        assert path == "/v1/traces"
        spans += ParseDict(document, ExportTraceServiceRequest()).resource_spans[0].scope_spans[0].spans
    whole, *steps = spans
    assert (whole.name, whole.trace_id.hex(), whole.parent_span_id.hex()) == ("s3 PutObject", trace, parent)
    attributes = {pair.key: pair.value.string_value or pair.value.int_value for pair in whole.attributes}
    assert attributes.items() >= {"onggi.request_id": request_id, "http.response.status_code": 200, "user.name": "root"}.items()
    assert "commit" in [step.name for step in steps]
    for step in steps:
        assert step.parent_span_id == whole.span_id
        assert whole.start_time_unix_nano <= step.start_time_unix_nano <= step.end_time_unix_nano <= whole.end_time_unix_nano


def test_one_machine_shows_the_requests_of_another(tmp_path):
    keys = "client-tests", "a-secret-of-the-client-tests"
    with ExitStack() as stack:
        first, second = (Member(BINARY, tmp_path / name, keys) for name in ("first", "second"))
        first.start()
        stack.callback(first.kill)
        second.start(first.admin("token", "create"))
        stack.callback(second.kill)
        command = [BINARY, "admin", "--endpoint", f"https://127.0.0.1:{first.web_port}", "--data-dir", first.data_dir, "--json", "trace"]
        environment = {"ONGGI_ROOT_ACCESS_KEY": keys[0], "ONGGI_ROOT_SECRET_KEY": keys[1]}
        live = tmp_path / "live"
        stack.callback(stack.enter_context(subprocess.Popen(command, env=environment, stdout=stack.enter_context(live.open("w")))).kill)
        stranger = Endpoint(f"http://127.0.0.1:{second.s3_port}", "stranger", "not a secret").boto3()
        wait_until("the request is shown", lambda: code_of(stranger.list_buckets) and live.read_text().endswith("\n"))
        notable = subprocess.run([*command, "--notable"], env=environment, capture_output=True, text=True, check=True).stdout
        for lines in (live.read_text(), notable):
            seen = [(one["host"], one["status"], one["access_key"]) for one in map(json.loads, lines.splitlines())]
            assert (2, 403, "stranger") in seen


def test_every_query_of_the_dashboard_has_an_answer_in_prometheus(tmp_path):
    with ExitStack() as stack:
        server, url = start(stack, tmp_path / "onggi"), f"127.0.0.1:{free_ports(1)[0]}"
        administer(BINARY, server, "bucket", "create", "jars", "--owner", "root")
        job = {"job_name": "onggi", "scheme": "https", "tls_config": {"ca_file": str(server.endpoint.ca_file)}}
        job |= {"scrape_interval": "1s", "static_configs": [{"targets": [server.web.removeprefix("https://")]}]}
        (tmp_path / "prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
        command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=series", f"--web.listen-address={url}"]
        log = stack.enter_context((tmp_path / "prometheus.log").open("w"))
        stack.callback(stack.enter_context(subprocess.Popen(command, cwd=tmp_path, stderr=log)).kill)
        wait_until("Prometheus is ready", lambda: "ready to receive" in (tmp_path / "prometheus.log").read_text())
        s3 = server.endpoint.boto3()

        def has_answer(query):
            s3.put_object(Bucket="jars", Key="k", Body=b"jar")
            code_of(s3.get_object, Bucket="jars", Key="missing")
            query = query.replace("$__rate_interval", "1m").replace("$instance", ".*")
            answer = requests.get(f"http://{url}/api/v1/query", params={"query": query}, timeout=60)
            assert answer.ok, answer.text
            return answer.json()["data"]["result"]

        queries = [target["expr"] for panel in json.loads(DASHBOARD.read_text())["panels"] for target in panel.get("targets", [])]
        assert len(queries) > 20
        for query in queries:
            wait_until(query, lambda query=query: has_answer(query))
