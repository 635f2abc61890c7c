"""An S3 endpoint under test, and the configuration of clients for it.

Owns: address, credentials, certificate authority; clients that run as processes, and their environment.
Does not own: the server behind it (server.py).
"""

import os
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

import boto3
from botocore.config import Config

import divided_buckets

PROCESS_SECONDS_MAX = 540


@dataclass(frozen=True)
class Endpoint:
    url: str
    access_key: str
    secret_key: str
    ca_file: Path | None = None
    region: str = "us-east-1"

    @property
    def secure(self) -> bool:
        return self.url.startswith("https:")

    @property
    def host(self) -> str:
        """Host and port, for clients that do not take URLs."""
        return urlsplit(self.url).netloc

    def boto3(self, service="s3", **config):
        """A boto3 client as users create it: endpoint and credentials; other options only if a test needs them."""
        client = boto3.client(
            service,
            endpoint_url=self.url,
            aws_access_key_id=self.access_key,
            aws_secret_access_key=self.secret_key,
            region_name=self.region,
            verify=str(self.ca_file) if self.ca_file else None,
            config=Config(**config) if config else None,
        )
        if divided_buckets.IS_ON:
            divided_buckets.watch(client, self.url)
        return client

    def boto3_control(self):
        """A client of S3 Control. It removes the account id that the SDK adds to the host, which DNS does not know."""

        def leave_out_account(request, **_):
            request.url = request.url.replace("//000000000000.", "//")

        control = self.boto3("s3control")
        control.meta.events.register("before-sign.s3-control", leave_out_account)
        return control

    def trust(self, variable: str) -> dict[str, str]:
        """Returns the environment variable that names the certificate authority; nothing for plain HTTP."""
        return {variable: str(self.ca_file)} if self.ca_file else {}

    def environment(self, home: Path) -> dict[str, str]:
        """Returns the environment of a client process, without the user's own configuration."""
        kept = {name: os.environ[name] for name in ("PATH", "LANG", "TMPDIR", "NODE_PATH") if name in os.environ}
        return kept | {
            "HOME": str(home),
            "XDG_CACHE_HOME": str(home / ".cache"),
            "LC_ALL": "C.UTF-8",
            "AWS_ACCESS_KEY_ID": self.access_key,
            "AWS_SECRET_ACCESS_KEY": self.secret_key,
            "AWS_REGION": self.region,
            "AWS_DEFAULT_REGION": self.region,
            "AWS_ENDPOINT_URL": self.url,
            "AWS_EC2_METADATA_DISABLED": "true",
        }

    def runner(self, folder: Path) -> Callable[..., str]:
        """Returns a function that runs clients in `folder`. A wrong exit status fails the test and shows the output."""
        home = folder / "home"
        home.mkdir()

        def run_client(*command, status=0, **environment):
            done = subprocess.run(
                [str(word) for word in command],
                env=self.environment(home) | environment,
                cwd=folder,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=PROCESS_SECONDS_MAX,
                check=False,
            )
            output = (done.stdout + done.stderr).decode(errors="replace")
            assert done.returncode == status, f"{command[0]} ended with {done.returncode}:\n{output[-4000:]}"
            return done.stdout.decode(errors="replace")

        return run_client
