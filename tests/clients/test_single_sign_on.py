"""Single sign-on against a certified provider (oidc-provider): browsers, OAuth clients, and STS as SDKs call it."""

import base64
import hashlib
import json
import os
import subprocess
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import boto3
import pytest
import requests
import urllib3
from minio.credentials import WebIdentityProvider

from drive_user import administer
from server import Server, free_ports
from test_iam import code_of
from test_iam_limits import policy
from test_replication import wait_until

BINARY = Path(os.environ.get("ONGGI_BIN", ""))
CLIENT, SECRET = "onggi", "a secret: with+signs"
# Where the provider sends the tokens that the tests ask for themselves.
PROGRAM = "http://127.0.0.1:1/program"
VERIFIER = "v" * 43
CHALLENGE = base64.urlsafe_b64encode(hashlib.sha256(VERIFIER.encode()).digest()).decode().rstrip("=")
PKCE = {"code_challenge": CHALLENGE, "code_challenge_method": "S256"}
SELF = "arn:aws:iam:::role/self"


class Provider:
    def __init__(self, folder: Path):
        self.port = free_ports(1)[0]
        self.issuer, self.file = f"http://localhost:{self.port}", folder / f"provider-{self.port}.json"
        self.settings = {"people": {}}

    def start(self, web: str, claims_in_token: bool, stack: ExitStack) -> None:
        client = {"client_id": CLIENT, "client_secret": SECRET, "redirect_uris": [f"{web}/oauth2/provider/callback", PROGRAM]}
        self.change(client=client, claims_in_token=claims_in_token)
        script = Path(__file__).parent / "javascript" / "provider.cjs"
        process = stack.enter_context(subprocess.Popen(["node", script, str(self.port), self.file], stdout=subprocess.PIPE, text=True))
        stack.callback(process.kill)
        assert "listening\n" in process.stdout

    def change(self, **settings) -> None:
        self.settings |= settings
        self.file.with_suffix(".new").write_text(json.dumps(self.settings))
        self.file.with_suffix(".new").replace(self.file)

    def hire(self, name: str, groups=("staff",), subject=None, **claims) -> None:
        person = {"preferred_username": name, "groups": groups, **claims}
        self.change(people=self.settings["people"] | {subject or name: person})

    def fire(self, name: str) -> None:
        self.change(people=self.settings["people"] | {name: None})

    def visit(self, browser, url: str, person: str) -> str:
        """Signs in at the provider, and returns where it sends the browser."""
        answer = browser.post(browser.get(url).url, data={"person": person}, allow_redirects=False)
        return browser.get(answer.headers["Location"], allow_redirects=False).headers["Location"]

    def id_token(self, person: str) -> str:
        asked = {"client_id": CLIENT, "response_type": "code", "scope": "openid profile groups", "redirect_uri": PROGRAM}
        url = requests.Request("GET", f"{self.issuer}/auth", params=asked | PKCE).prepare().url
        grant = {"grant_type": "authorization_code", "redirect_uri": PROGRAM, "code_verifier": VERIFIER}
        grant["code"] = parameter(self.visit(requests.Session(), url, person), "code")
        return requests.post(f"{self.issuer}/token", data=grant, auth=(CLIENT, requests.utils.quote(SECRET)), timeout=60).json()["id_token"]


class Company:
    """A server, the provider of its people, and one of its programs."""

    def __init__(self, folder: Path, stack: ExitStack, claims_in_token: bool, **settings):
        self.provider, self.programs = Provider(folder), Provider(folder)
        # As Notepad saves it.
        (folder / "secret").write_bytes(f"\ufeff{SECRET}\r\n".encode())
        oidc = {
            "issuer": self.provider.issuer, "client_id": CLIENT, "client_secret_file": folder / "secret", "name": "Kiln <Inc>",
            "allowed_groups": "staff", "admin_groups": "ops", "parameters": "prompt=consent", "check_interval": "1s",
            "account": "root", "role_issuers": self.programs.issuer, "audiences": CLIENT, "quota": "1GiB", **settings,
        }  # fmt: skip
        self.server = Server.start(BINARY, folder, tls=True, settings=[f"oidc.{name}={value}" for name, value in oidc.items()])
        stack.callback(self.server.stop)
        for provider in (self.provider, self.programs):
            provider.start(self.server.web, claims_in_token, stack)
        self.web, self.endpoint = self.server.web, self.server.endpoint

    def browser(self):
        browser = requests.Session()
        browser.trust_env, browser.verify = False, str(self.endpoint.ca_file)
        return browser

    def way_back(self, browser, person: str, page="/") -> str:
        begun = browser.get(f"{self.web}/oauth2/provider/sign-in", params={"next": page}, allow_redirects=False)
        return self.provider.visit(browser, begun.headers["Location"], person)

    def sign_in(self, person: str, page="/"):
        """Returns the browser, and the last answer of the sign-in."""
        browser = self.browser()
        return browser, browser.get(self.way_back(browser, person, page), allow_redirects=False)

    def session(self, browser) -> dict | None:
        answer = browser.get(f"{self.web}/console/session")
        return answer.json() if answer.ok else None

    def user(self, name: str) -> dict | None:
        users = json.loads(administer(BINARY, self.server, "--json", "user", "list"))["users"]
        return next((user for user in users if user["name"] == name), None)

    def assume(self, role: str, token: str, service="s3", **more):
        sts = self.endpoint.boto3("sts")
        keys = sts.assume_role_with_web_identity(RoleArn=role, RoleSessionName="test", WebIdentityToken=token, **more)["Credentials"]
        return self.client(service, keys["AccessKeyId"], keys["SecretAccessKey"], keys["SessionToken"])

    def client(self, service: str, *keys: str):
        return boto3.Session(*keys, region_name="us-east-1").client(service, endpoint_url=self.endpoint.url, verify=str(self.endpoint.ca_file))


def parameter(url: str, name: str) -> str:
    return parse_qs(urlsplit(url).query)[name][0]


@pytest.fixture(scope="module")
def company(tmp_path_factory):
    with ExitStack() as stack:
        yield Company(tmp_path_factory.mktemp("company"), stack, claims_in_token=True)


def test_the_first_sign_in_makes_the_user(company):
    company.provider.hire("ann", ["staff", "ops"], subject="7")
    browser, answer = company.sign_in("7", page="/drive/plans?view=grid")
    assert (answer.status_code, answer.headers["Location"]) == (303, "/drive/plans?view=grid")
    assert [company.session(browser)[field] for field in ("user", "admin")] == ["ann", True]
    assert company.user("ann")["quota_bytes"] == 1 << 30
    assert browser.get(f"{company.web}/account/second_factor").json()["password"] == "provider"
    # The subject counts, not the name.
    company.provider.hire("anna", subject="7")
    browser, answer = company.sign_in("7", page="//elsewhere.example")
    assert answer.headers["Location"] == "/"
    assert [company.session(browser)[field] for field in ("user", "admin")] == ["ann", False]


def test_only_a_verified_address_is_taken_and_the_person_cannot_change_it(company):
    for claims, expected in [({}, None), ({"email_verified": False}, None), ({"email_verified": True}, "ida@example.com")]:
        company.provider.hire("ida", email="ida@example.com", **claims)
        browser, _ = company.sign_in("ida")
        assert browser.get(f"{company.web}/account/mail").json()["address"] == expected
    csrf = {"X-Onggi-CSRF": company.session(browser)["csrf"]}
    assert browser.post(f"{company.web}/account/mail/address", json={"address": ""}, headers=csrf).status_code == 403


def test_who_is_turned_away(company):
    company.provider.hire("guest", ["visitors"])
    company.provider.hire("root", ["staff", "ops"])
    company.provider.hire("<b>", subject="odd")
    for person, why in [("guest", "no group that may"), ("root", "has the name root"), ("odd", "`&lt;b&gt;` is not a valid user name")]:
        browser, answer = company.sign_in(person)
        assert (answer.status_code, company.session(browser)) == (403, None)
        assert why in answer.text
    assert company.user("guest") is None


def test_a_sign_in_ends_in_the_browser_that_began_it(company):
    company.provider.hire("ben")
    own, without, other = company.browser(), company.browser(), company.browser()
    other.get(f"{company.web}/oauth2/provider/sign-in", allow_redirects=False)
    way_back = company.way_back(own, "ben")
    for browser in (without, other):
        assert (browser.get(way_back).status_code, company.session(browser)) == (400, None)
    own.get(way_back)
    assert company.session(own)["user"] == "ben"


@pytest.mark.parametrize("leaving", ["deleted", "moved"])
def test_people_are_out_when_the_provider_says_so(company, leaving):
    company.provider.hire(leaving)
    browser, _ = company.sign_in(leaving)
    key = json.loads(administer(BINARY, company.server, "--json", "key", "create", leaving))
    token = company.provider.id_token(leaving)
    clients = [company.client("s3", key["access_key"], key["secret_key"]), company.assume(SELF, token)]
    # Two checks, so the second one has used the refresh token that the first one got.
    for groups in (["staff", "ops"], ["staff"]):
        company.provider.hire(leaving, groups)
        wait_until(f"in {groups}", lambda groups=groups: company.user(leaving)["admin"] == ("ops" in groups))
    assert all(client.list_buckets() for client in clients)

    company.provider.fire(leaving) if leaving == "deleted" else company.provider.hire(leaving, ["alumni"])
    wait_until("the session ends", lambda: company.session(browser) is None)
    assert [code_of(client.list_buckets) for client in clients] == ["InvalidAccessKeyId"] * 2
    for role in (SELF, "arn:aws:iam:::role/claims"):
        assert code_of(company.assume, role=role, token=token) == "IDPRejectedClaim", "a token from before"

    company.provider.hire(leaving)
    assert company.session(company.sign_in(leaving)[0])["user"] == leaving
    assert clients[0].list_buckets()
    assert company.session(browser) is None, "old sessions do not come back"


def test_nobody_is_out_because_the_provider_is_down(company):
    company.provider.hire("cleo")
    browser, _ = company.sign_in("cleo")
    warning = f"user={int(company.user('cleo')['id'])} why="
    company.provider.change(is_down=True)
    try:
        wait_until("two checks fail", lambda: company.server.log.read_text().count(warning) >= 2)
    finally:
        company.provider.change(is_down=False)
    assert company.session(browser)["user"] == "cleo"


def test_no_sign_in_undoes_what_an_operator_did(company):
    company.provider.hire("dora")
    company.sign_in("dora")
    administer(BINARY, company.server, "user", "disable", "dora")
    assert company.sign_in("dora")[1].status_code == 403


def test_a_new_person_cannot_take_the_title_of_a_space(company):
    administer(BINARY, company.server, "space", "create", "first-name")
    administer(BINARY, company.server, "space", "rename", "first-name", "Billing")
    company.provider.hire("billing")
    assert company.sign_in("billing")[1].status_code == 403
    assert "billing" not in administer(BINARY, company.server, "user", "list")


def test_a_program_signs_in_through_the_provider(company):
    company.provider.hire("emil")
    browser, asked = company.browser(), {"response_type": "code", "client_id": "sync", "redirect_uri": PROGRAM, "state": "a&b"} | PKCE
    assert "Sign in with Kiln &lt;Inc&gt; and allow" in browser.get(f"{company.web}/oauth2/authorize", params=asked).text
    agree = {"url": f"{company.web}/oauth2/authorize", "data": asked | {"provider": "1"}}
    assert browser.post(**agree, headers={"Sec-Fetch-Site": "cross-site"}).status_code == 403
    korean = {"Accept-Language": "ko"}
    assert "로그인 계속하기" in company.browser().post(**agree, headers=korean).text
    assert "다른 브라우저에서 시작되었습니다" in company.browser().get(f"{company.web}/oauth2/provider/callback", headers=korean).text
    way_back = company.provider.visit(browser, browser.post(**agree).headers["Refresh"].removeprefix("0; url="), "emil")
    granted = browser.get(way_back, allow_redirects=False).headers["Location"]
    assert (granted.split("?")[0], parameter(granted, "state"), company.session(browser)) == (PROGRAM, "a&b", None)
    grant = {"grant_type": "authorization_code", "code": parameter(granted, "code"), "code_verifier": VERIFIER}
    token = browser.post(f"{company.web}/oauth2/token", data=grant | {"client_id": "sync", "redirect_uri": PROGRAM}).json()["access_token"]
    assert "emil" in browser.get(f"{company.web}/account", headers={"Authorization": f"Bearer {token}"}).text


def test_aws_cli_gets_the_persons_own_buckets(company, tmp_path):
    company.provider.hire("finn", ["staff", "ops"])
    token = company.provider.id_token("finn")
    (tmp_path / "token").write_text(token + "\n")
    by_token = {"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": "", "AWS_ROLE_ARN": SELF, "AWS_WEB_IDENTITY_TOKEN_FILE": str(tmp_path / "token")}
    company.endpoint.runner(tmp_path)("aws", "s3", "mb", "s3://of-finn", **by_token, **company.endpoint.trust("AWS_CA_BUNDLE"))
    assert "of-finn" in [bucket["Name"] for bucket in company.assume(SELF, token).list_buckets()["Buckets"]]
    assert code_of(company.endpoint.boto3().list_objects_v2, Bucket="of-finn") == "AccessDenied"
    assert code_of(company.assume(SELF, token, "iam").create_user, UserName="lasting") == "AccessDenied"
    reading = company.assume(SELF, token, Policy=policy({"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}))
    assert code_of(reading.put_object, Bucket="of-finn", Key="k") == "AccessDenied"


def writing(bucket: str) -> str:
    return policy({"Effect": "Allow", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{bucket}/*"})


def test_claims_name_groups_and_policies(company):
    s3, iam = company.endpoint.boto3(), company.endpoint.boto3("iam")
    for bucket in ("by-group", "by-policy", "by-nothing"):
        s3.create_bucket(Bucket=bucket)
    iam.create_group(GroupName="potters")
    iam.put_group_policy(GroupName="potters", PolicyName="write", PolicyDocument=writing("by-group"))
    iam.create_policy(PolicyName="glaze", PolicyDocument=writing("by-policy"))
    company.provider.hire("gil", ["staff", "/potters"], policy="unknown, glaze")
    # As MinIO's SDK asks: without a role.
    jwt = {"id_token": company.provider.id_token("gil"), "expires_in": "900"}
    pool = urllib3.PoolManager(ca_certs=str(company.endpoint.ca_file))
    keys = WebIdentityProvider(jwt_provider_func=lambda: jwt, sts_endpoint=company.endpoint.url, http_client=pool).retrieve()
    session = company.client("s3", keys.access_key, keys.secret_key, keys.session_token)
    for bucket in ("by-group", "by-policy"):
        session.put_object(Bucket=bucket, Key="k")
    assert code_of(session.put_object, Bucket="by-nothing", Key="k") == "AccessDenied"
    # Another spelling of a group gets its Deny, and none of its rights.
    mixed = [{"Effect": effect, "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{bucket}/*"} for effect, bucket in [("Deny", "by-policy"), ("Allow", "by-nothing")]]
    iam.create_group(GroupName="temps")
    iam.put_group_policy(GroupName="temps", PolicyName="mixed", PolicyDocument=policy(*mixed))
    company.provider.hire("ida", ["staff", "potters", "Temps"], policy="glaze")
    temp = company.assume("arn:aws:iam:::role/claims", company.provider.id_token("ida"))
    temp.put_object(Bucket="by-group", Key="k")
    assert [code_of(temp.put_object, Bucket=bucket, Key="k") for bucket in ("by-policy", "by-nothing")] == ["AccessDenied"] * 2
    iam.delete_group_policy(GroupName="potters", PolicyName="write")
    assert code_of(session.put_object, Bucket="by-group", Key="k") == "AccessDenied"
    company.provider.hire("hal", policy="unknown,aws/AmazonS3FullAccess")
    assert code_of(company.assume, role="arn:aws:iam:::role/claims", token=company.provider.id_token("hal")) == "IDPRejectedClaim"


def test_claims_are_variables(company):
    s3, iam = company.endpoint.boto3(), company.endpoint.boto3("iam")
    s3.create_bucket(Bucket="homes")
    iam.create_group(GroupName="tenants")
    homes = ["arn:aws:s3:::homes/${jwt:preferred_username}/*", "arn:aws:s3:::homes/${aws:username}/*"]
    iam.put_group_policy(GroupName="tenants", PolicyName="home", PolicyDocument=json.dumps(
        {"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "s3:PutObject", "Resource": homes}}
    ))  # fmt: skip
    company.provider.hire("joy", ["/staff", "/tenants"])
    session = company.assume("arn:aws:iam:::role/claims", company.provider.id_token("joy"), DurationSeconds=43200)
    session.put_object(Bucket="homes", Key="joy/a")
    assert code_of(session.put_object, Bucket="homes", Key="root/a") == "AccessDenied"


def test_a_role_trusts_tokens_by_their_claims(company):
    name, iam = company.programs.issuer.removeprefix("http://"), company.endpoint.boto3("iam")
    trust = {
        "Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity", "Condition": {"StringLike": {f"{name}:sub": "job:*"}},
        "Principal": {"Federated": f"arn:aws:iam::000000000001:oidc-provider/{name}"},
    }  # fmt: skip
    role = iam.create_role(RoleName="jobs", AssumeRolePolicyDocument=policy(trust))["Role"]["Arn"]
    iam.put_role_policy(RoleName="jobs", PolicyName="write", PolicyDocument=writing("results"))
    company.endpoint.boto3().create_bucket(Bucket="results")
    for provider, subject in [(company.programs, "job:1"), (company.programs, "other"), (company.provider, "job:1")]:
        provider.hire("job", subject=subject)
    token = company.programs.id_token("job:1")
    session = company.assume(role, token)
    session.put_object(Bucket="results", Key="k")
    assert code_of(session.get_object, Bucket="results", Key="k") == "AccessDenied"
    assert company.assume(role, token, "sts").get_caller_identity()["Arn"] == "arn:aws:sts::000000000001:assumed-role/jobs/test"

    header, _, signature = token.split(".")
    for asked, wrong, code in [
        (role, company.programs.id_token("other"), "AccessDenied"),
        (role, company.provider.id_token("job:1"), "AccessDenied"),
        (role, f"{header}.{company.programs.id_token('other').split('.')[1]}.{signature}", "InvalidIdentityToken"),
        (SELF, token, "IDPRejectedClaim"),
    ]:
        assert code_of(company.assume, role=asked, token=wrong) == code
    assert code_of(company.endpoint.boto3("sts").assume_role, RoleArn=role, RoleSessionName="test") == "AccessDenied"


def test_a_provider_that_tells_claims_only_when_asked(tmp_path):
    with ExitStack() as stack:
        company = Company(tmp_path, stack, claims_in_token=False)
        company.provider.hire("ida", subject="9")
        browser, _ = company.sign_in("9")
        company.provider.hire("ida", ["staff", "ops"], subject="9")
        wait_until("a check has asked for the groups", lambda: company.session(browser)["admin"])
